/* Commands by table: words to a command, its flags, and the way to its end. */
#include "cli/command.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "base/assert.h"
#include "base/err.h"
#include "cli/strict.h"
#include "os/proc.h"

/* Names that are this close to a mistyped one are suggested. */
enum { SUGGEST_DISTANCE_MAX = 2, SHORT_NAME_BYTES = 4, NAME_BYTES_MAX = 64 };

static const struct cli_flag HELP_ROW[] = {
    {"help", CLI_BOOL, 'h', offsetof(struct cli_call, help), NULL, "", NULL}};

/* --- words ---------------------------------------------------------------------------------------- */

static bool begins(struct bytes word, const char *prefix)
{
    size_t n = strlen(prefix);
    return word.len >= n && memcmp(word.data, prefix, n) == 0;
}

/* Whether `word` is a flag whose value is the next word; an unknown flag is taken for one. */
static bool takes_next(struct cli_flags *f, struct bytes word)
{
    if (!begins(word, "-") || memchr(word.data, '=', word.len) != NULL) return false;
    if (bytes_eq(word, bytes_str("--jsonl"))) return false;
    if (!begins(word, "--") && word.len != 2) return false;
    const struct cli_flag *flag = cli_flags_spelled(f, word);
    return flag == NULL || flag->kind != CLI_BOOL;
}

/* The first word that is no flag, nor the value of one, nor behind `--`; count when there is none. A flag at the very end,
 * or before the last word, hides what follows it, as in cobra. */
static size_t first_plain(struct cli_flags *f, const struct cli_words *words)
{
    for (size_t i = 0; i < words->count; i++) {
        struct bytes word = words->items[i];
        if (bytes_eq(word, bytes_str("--"))) break;
        if (takes_next(f, word)) {
            if (words->count - i <= 2) break;
            i++;
        } else if (word.len > 0 && word.data[0] != '-') {
            return i;
        }
    }
    return words->count;
}

const struct cli_command *cli_command_find(const struct cli_command *c, struct bytes word)
{
    const struct cli_command *found = NULL;
    size_t count = 0;
    for (size_t i = 0; i < c->sub_count; i++) {
        struct bytes name = bytes_str(c->subs[i].name);
        if (bytes_eq(name, word)) return &c->subs[i];
        bool prefix = name.len > word.len && memcmp(name.data, word.data, word.len) == 0;
        if (!prefix || c->subs[i].exact || begins(name, "__")) continue;
        found = &c->subs[i];
        count++;
    }
    return count == 1 ? found : NULL;
}

static void remove_word(struct cli_words *words, size_t at)
{
    memmove(&words->items[at], &words->items[at + 1],
            (words->count - at - 1) * sizeof *words->items);
    words->count--;
}

/* The tables that count while the command is looked for: those of `c` and of the program. Values are not touched. */
static struct cli_flags known_flags(const struct cli_program *p, const struct cli_command *c)
{
    struct cli_flags f = {.table_count = 3};
    f.tables[0] = (struct cli_table){c->rows, c->row_count, NULL, 0};
    f.tables[1] = (struct cli_table){p->rows, p->row_count, NULL, 0};
    f.tables[2] = (struct cli_table){HELP_ROW, 1, NULL, 0};
    return f;
}

void cli_command_resolve(const struct cli_program *p, struct cli_words *words,
                         const struct cli_command **group, const struct cli_command **command)
{
    *group = NULL;
    *command = p->root;
    while ((*command)->sub_count > 0) {
        struct cli_flags f = known_flags(p, *command);
        size_t at = first_plain(&f, words);
        if (at == words->count) break;
        const struct cli_command *sub = cli_command_find(*command, words->items[at]);
        if (sub == NULL) break;
        remove_word(words, at);
        *group = *command == p->root ? NULL : *command;
        *command = sub;
        if (sub->raw) break;
    }
}

/* --- suggestions ------------------------------------------------------------------------------------- */

static size_t least(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Levenshtein's distance, letter case ignored; row by row. */
static size_t distance(struct bytes a, const char *name)
{
    size_t row[NAME_BYTES_MAX + 1];
    size_t n = strlen(name);
    ASSERT(n <= NAME_BYTES_MAX);
    for (size_t k = 0; k <= n; k++)
        row[k] = k;
    for (size_t i = 0; i < a.len; i++) {
        size_t corner = row[0];
        row[0] = i + 1;
        for (size_t k = 0; k < n; k++) {
            bool same = tolower(a.data[i]) == tolower((uint8_t)name[k]);
            size_t best = same ? corner : 1 + least(corner, least(row[k], row[k + 1]));
            corner = row[k + 1];
            row[k + 1] = best;
        }
    }
    return row[n];
}

static bool close_to(struct bytes word, const char *name)
{
    size_t n = strlen(name);
    if (word.len <= n && strncasecmp((const char *)word.data, name, word.len) == 0) return true;
    return word.len <= n + SUGGEST_DISTANCE_MAX && distance(word, name) <= SUGGEST_DISTANCE_MAX;
}

/* Commands that upstream lacks are suggested only for near misses, which leaves its lists alone. */
static bool is_suggested(const struct cli_command *c, struct bytes word)
{
    if (c->hidden || c->run == cli_run_help || !close_to(word, c->name)) return false;
    if (!c->exact) return true;
    return word.len > SUGGEST_DISTANCE_MAX &&
           (strlen(c->name) > SHORT_NAME_BYTES || distance(word, c->name) <= 1);
}

static void suggest(struct cli_out *to, const char *command, bool *any)
{
    if (!*any) cli_put(to, "\nDid you mean this?\n");
    *any = true;
    cli_printf(to, "\t%s\n", command);
}

static void say_unknown(const struct cli_program *p, struct bytes word)
{
    struct cli_out *to = p->err;
    bool any = false;
    cli_put(to, "Error: unknown command ");
    cli_put_quoted(to, word);
    cli_printf(to, " for \"%s\"\n", p->name);
    for (size_t i = 0; i < p->synonym_count; i++) {
        const struct cli_synonym *s = &p->synonyms[i];
        if (bytes_eq(word, bytes_str(s->word))) suggest(to, s->command, &any);
    }
    const bool is_synonym = any;
    for (size_t i = 0; i < p->root->sub_count && !is_synonym; i++) {
        const struct cli_command *c = &p->root->subs[i];
        if (is_suggested(c, word)) suggest(to, c->name, &any);
    }
    if (any) cli_put(to, "\n");
}

/* Hands an unknown command to the caller. Returns whether that is all to do. */
static bool note_unknown(const struct cli_program *p, struct bytes word)
{
    errmsg_set(p->failure, "unknown command \"%s\"", cli_text(word));
    return p->quiet;
}

/* Upstream prints the group's help and exits with 0, so that a script takes a typo for success. */
static int unknown_subcommand(const struct cli_program *p, const struct cli_command *group,
                              struct bytes word)
{
    struct cli_out *to = p->err;
    bool any = false;
    if (note_unknown(p, word)) return CLI_ERROR;
    cli_put(to, "Error: unknown command ");
    cli_put_quoted(to, word);
    cli_printf(to, " for \"%s %s\"\n\nDid you mean this?\n", p->name, group->name);
    for (size_t i = 0; i < group->sub_count; i++)
        any |= close_to(word, group->subs[i].name);
    for (size_t i = 0; i < group->sub_count; i++) {
        const struct cli_command *c = &group->subs[i];
        if (!c->hidden && (!any || close_to(word, c->name))) cli_printf(to, "\t%s\n", c->name);
    }
    cli_put(to, "\n");
    cli_hint(p, NULL, group, to);
    return CLI_ERROR;
}

static int unknown_command(const struct cli_program *p, struct bytes word)
{
    if (note_unknown(p, word)) return CLI_ERROR;
    say_unknown(p, word);
    cli_hint(p, NULL, p->root, p->err);
    if (p->says_twice) say_unknown(p, word);
    return CLI_ERROR;
}

/* --- running ------------------------------------------------------------------------------------------ */

int cli_call_init(struct cli_call *call, const struct cli_program *p,
                  const struct cli_command *group, const struct cli_command *command)
{
    static const struct cli_command NONE = {0};
    const struct cli_command *above = group == NULL ? &NONE : group;
    void *own = arena_zero(p->arena, command->values_bytes + 1);
    void *shared = arena_zero(p->arena, above->values_bytes + 1);
    *call = (struct cli_call){.program = p, .group = group, .command = command};
    call->flags.arena = p->arena;
    int rc = own == NULL || shared == NULL ? E_NOMEM : 0;
    call->values = own;
    call->group_values = shared;
    if (rc == 0) rc = cli_flags_add(&call->flags, command->rows, command->row_count, own);
    if (rc == 0) rc = cli_flags_add(&call->flags, above->rows, above->row_count, shared);
    if (rc == 0) rc = cli_flags_add(&call->flags, p->rows, p->row_count, p->values);
    if (rc == 0) rc = cli_flags_add(&call->flags, HELP_ROW, 1, call);
    return rc;
}

/* Prints an error as one line: it may quote the user's text, so control characters are escaped. */
static void put_error(struct cli_out *to, const char *text)
{
    cli_put(to, "Error: ");
    cli_put_visible(to, bytes_str(text));
    cli_put(to, "\n");
}

static int end_with(const struct cli_call *call, int status, const struct errmsg *em)
{
    const struct cli_program *p = call->program;
    if (status == CLI_OK || em->text[0] == '\0') return status;
    /* What was printed so far comes before the error, as it did in time. */
    (void)cli_out_flush(p->out);
    errmsg_set(p->failure, "%s", em->text);
    if (p->quiet) return status;
    put_error(p->err, em->text);
    if (call->has_bad_flag) cli_hint(p, call->group, call->command, p->err);
    if (call->show_usage) {
        cli_usage(p, call->group, call->command, p->err);
        cli_put(p->err, "\n");
        if (p->says_twice) put_error(p->err, em->text);
    }
    return status;
}

static int run_call(struct cli_call *call, struct errmsg *em)
{
    const struct cli_program *p = call->program;
    const struct cli_command *c = call->command;
    if (!c->raw) {
        int rc = cli_flags_parse(&call->flags, &call->args, em);
        if (rc == E_NOMEM) return cli_fail_rc(em, rc);
        call->has_bad_flag = rc < 0;
        if (rc < 0) return CLI_ERROR;
    }
    if (!call->help && c->run == NULL && call->args.count > 0) {
        struct bytes word = call->args.items[0];
        return c == p->root ? unknown_command(p, word) : unknown_subcommand(p, c, word);
    }
    if (call->help || c->run == NULL) {
        cli_help(p, call->group, c, p->out);
        return CLI_OK;
    }
    const int status = p->strict ? cli_check_flags(&call->flags, em) : CLI_OK;
    return status == CLI_OK ? c->run(p->arg, call, em) : status;
}

int cli_run(const struct cli_program *p, size_t count, char *const *argv)
{
    struct errmsg em = {""};
    struct cli_call call;
    const struct cli_command *group = NULL;
    const struct cli_command *command = NULL;
    if (proc_hold_std_fds() < 0) return CLI_ERROR;
    struct cli_words words = {arena_new(p->arena, (count + 1) * sizeof *words.items), count};
    for (size_t i = 0; i < count && words.items != NULL; i++)
        words.items[i] = bytes_str(argv[i]);
    if (words.items != NULL) cli_command_resolve(p, &words, &group, &command);
    if (words.items == NULL || cli_call_init(&call, p, group, command) < 0) {
        cli_printf(p->err, "Error: %s\n", err_text(E_NOMEM));
        return CLI_ERROR;
    }
    if (command == p->root) {
        struct cli_flags f = known_flags(p, command);
        size_t at = first_plain(&f, &words);
        if (at < words.count) return unknown_command(p, words.items[at]);
    }
    call.args = words;
    int status = run_call(&call, &em);
    status = end_with(&call, status, &em);
    int rc = cli_out_flush(p->out);
    /* A program that ignores SIGPIPE ends in peace when nobody reads on. */
    if (rc < 0 && rc != E_CLOSED && em.text[0] == '\0') {
        errmsg_set(&em, "cannot write the output: %s", err_text(rc));
        call.show_usage = false;
        status = end_with(&call, status == CLI_OK ? CLI_ERROR : status, &em);
    }
    return status;
}
