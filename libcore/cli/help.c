/* Help, usage and the manual page, all from the tables. */
#include <stdlib.h>
#include <string.h>

#include "cli/command.h"

enum { ROWS_MAX = CLI_FLAGS_MAX + 1, COMMANDS_MAX = 64, FLAG_TEXT_MAX = 96 };
enum { MARGIN_COLUMNS = 8 };
enum { HELP_COLUMNS = 100, DEFAULT_TEXT_COLUMNS = sizeof " (default \"\")" - 1 };

/* Prints one line of text that starts at column `indent`, breaking it at spaces so that it fits
 * HELP_COLUMNS. Returns the column at which it ends. */
static size_t put_wrapped(struct bytes text, size_t indent, struct cli_out *to)
{
    size_t column = indent;
    for (size_t at = 0; at < text.len;) {
        size_t end = at + 1;
        while (end < text.len && text.data[end] != ' ')
            end++;
        if (column > indent && column + (end - at) > HELP_COLUMNS) {
            cli_printf(to, "\n%*s", (int)indent, "");
            column = indent;
            at++; /* the space at the break */
        }
        cli_put_bytes(to, bytes_of(text.data + at, end - at));
        column += end - at;
        at = end;
    }
    return column;
}

/* Prints a command's description. Indented lines, such as examples, are never broken. */
static void put_description(const char *text, const char *end, struct cli_out *to)
{
    while (text < end) {
        struct bytes line = bytes_of(text, strcspn(text, "\n"));
        if (text[0] == ' ') {
            cli_put_bytes(to, line);
        } else {
            (void)put_wrapped(line, 0, to);
        }
        cli_put(to, "\n");
        text += line.len + (text[line.len] == '\n');
    }
}

/* --- flags ------------------------------------------------------------------------------------------- */

/* What stands in the left column: "  -w, --write-out string". */
static int flag_text(const struct cli_flag *row, char out[FLAG_TEXT_MAX])
{
    char letter[8] = "    ";
    if (row->letter != '\0') snprintf(letter, sizeof letter, "-%c, ", row->letter);
    const char *kind = cli_kind_name(row->kind);
    return snprintf(out, FLAG_TEXT_MAX, "  %s--%s%s%s", letter, row->name, *kind == '\0' ? "" : " ",
                    kind);
}

static void put_default(const struct cli_flag *row, struct cli_out *to)
{
    if (row->def == NULL || *row->def == '\0') return;
    if (row->kind == CLI_STRING) {
        cli_put(to, " (default ");
        cli_put_quoted(to, bytes_str(row->def));
        cli_put(to, ")");
    } else {
        cli_printf(to, row->kind == CLI_LIST ? " (default [%s])" : " (default %s)", row->def);
    }
}

static void put_rows(const struct cli_flag *const *rows, size_t count, struct cli_out *to)
{
    char text[FLAG_TEXT_MAX];
    int width = 0;
    for (size_t i = 0; i < count; i++) {
        int len = flag_text(rows[i], text);
        if (len > width) width = len;
    }
    for (size_t i = 0; i < count; i++) {
        (void)flag_text(rows[i], text);
        cli_printf(to, "%-*s   ", width, text);
        size_t column = put_wrapped(bytes_str(rows[i]->help), (size_t)width + 3, to);
        size_t def_len = rows[i]->def == NULL ? 0 : strlen(rows[i]->def);
        if (def_len > 0 && column + DEFAULT_TEXT_COLUMNS + def_len > HELP_COLUMNS)
            cli_printf(to, "\n%*s", width + 2, "");
        put_default(rows[i], to);
        cli_put(to, "\n");
    }
}

/* For qsort(): pointers to flags or commands, which both begin with their name. */
static int by_name(const void *a, const void *b)
{
    return strcmp(**(const char *const *const *)a, **(const char *const *const *)b);
}

static void put_flags(const char *heading, const struct cli_flag *rows, size_t count,
                      const struct cli_flag *extra, struct cli_out *to)
{
    const struct cli_flag *sorted[ROWS_MAX];
    size_t n = 0;
    for (size_t i = 0; i < count; i++)
        sorted[n++] = &rows[i];
    if (extra != NULL) sorted[n++] = extra;
    if (n == 0) return;
    qsort((void *)sorted, n, sizeof *sorted, by_name);
    cli_put(to, heading);
    put_rows(sorted, n, to);
}

/* --- commands ------------------------------------------------------------------------------------------ */

/* The visible subs of `c` in the order of their names. */
static size_t sorted_subs(const struct cli_command *c, const struct cli_command *out[COMMANDS_MAX])
{
    size_t n = 0;
    for (size_t i = 0; i < c->sub_count && n < COMMANDS_MAX; i++) {
        if (!c->subs[i].hidden) out[n++] = &c->subs[i];
    }
    qsort((void *)out, n, sizeof *out, by_name);
    return n;
}

/* Lists the commands of a group, or all if `group` < 0. `margin` is printed left of the first. */
static void put_subs(const struct cli_command *c, int group, const char *margin, struct cli_out *to)
{
    int indent = *margin == '\0' ? 0 : MARGIN_COLUMNS;
    const struct cli_command *subs[COMMANDS_MAX];
    size_t n = sorted_subs(c, subs);
    int width = 11;
    for (size_t i = 0; i < n; i++) {
        int len = (int)strlen(subs[i]->name);
        if (len > width) width = len;
    }
    for (size_t i = 0; i < n; i++) {
        if (group >= 0 && subs[i]->group != (unsigned)group) continue;
        cli_printf(to, "%-*s  %-*s %s\n", indent, margin, width, subs[i]->name, subs[i]->brief);
        margin = "";
    }
}

static bool group_has_any(const struct cli_command *c, unsigned group)
{
    for (size_t i = 0; i < c->sub_count; i++) {
        if (!c->subs[i].hidden && c->subs[i].group == group) return true;
    }
    return false;
}

static void put_name(const struct cli_program *p, const struct cli_command *group,
                     const struct cli_command *command, struct cli_out *to)
{
    cli_put(to, p->name);
    if (group != NULL) cli_printf(to, " %s", group->name);
    if (command != p->root) cli_printf(to, " %s", command->name);
}

static void put_index(const struct cli_program *p, struct cli_out *to)
{
    if (p->groups_in_margin) cli_put(to, "\n");
    for (unsigned g = 0; g < p->group_count; g++) {
        if (!group_has_any(p->root, g)) continue;
        if (!p->groups_in_margin) cli_printf(to, "\n%s\n", p->groups[g]);
        put_subs(p->root, (int)g, p->groups_in_margin ? p->groups[g] : "", to);
    }
}

void cli_usage(const struct cli_program *p, const struct cli_command *group,
               const struct cli_command *command, struct cli_out *to)
{
    cli_put(to, "Usage:\n  ");
    put_name(p, group, command, to);
    if (command->sub_count > 0) {
        cli_put(to, " [command]\n");
    } else {
        if (command->usage != NULL) cli_printf(to, " %s", command->usage);
        cli_put(to, " [flags]\n");
    }
    if (command == p->root) {
        put_index(p, to);
        return;
    }
    if (command->sub_count > 0) {
        cli_put(to, "\nAvailable Commands:\n");
        put_subs(command, -1, "", to);
    }
    char text[FLAG_TEXT_MAX];
    snprintf(text, sizeof text, "help for %s", command->name);
    const struct cli_flag help = {"help", CLI_BOOL, 'h', 0, NULL, text, NULL};
    put_flags("\nFlags:\n", command->rows, command->row_count, &help, to);
    if (group != NULL) put_flags("\nGlobal Flags:\n", group->rows, group->row_count, NULL, to);
}

void cli_help(const struct cli_program *p, const struct cli_command *group,
              const struct cli_command *command, struct cli_out *to)
{
    const char *text = command->details != NULL ? command->details : command->brief;
    const char *examples = strstr(text, "\n\nExamples:\n");
    put_description(text, examples != NULL ? examples : text + strlen(text), to);
    cli_put(to, "\n");
    cli_usage(p, group, command, to);
    if (examples != NULL) cli_printf(to, "%s\n", examples + 1);
    cli_put(to, "\n");
    if (command->sub_count > 0) {
        cli_put(to, "Use \"");
        put_name(p, group, command, to);
        cli_put(to, " [command] --help\" for more information about a command.\n");
    }
    if (p->row_count > 0)
        cli_printf(to, "Use \"%s options\" for a list of global flags.\n", p->name);
}

void cli_hint(const struct cli_program *p, const struct cli_command *group,
              const struct cli_command *command, struct cli_out *to)
{
    cli_put(to, "Run '");
    put_name(p, group, command, to);
    cli_put(to, " --help' for usage.\n");
}

void cli_options(const struct cli_program *p, struct cli_out *to)
{
    cli_put(to, "The following options can be passed to any command:\n");
    put_flags("\n", p->rows, p->row_count, NULL, to);
}

/* --- the manual page ----------------------------------------------------------------------------------- */

/* Text for scdoc, which takes some characters for markup. */
static void put_plain_bytes(struct bytes text, struct cli_out *to)
{
    for (size_t i = 0; i < text.len; i++) {
        if (memchr("_*\\#`", text.data[i], 5) != NULL) cli_put(to, "\\");
        cli_put_bytes(to, bytes_of(text.data + i, 1));
    }
}

static void put_plain(const char *text, struct cli_out *to)
{
    put_plain_bytes(bytes_str(text), to);
}

/* Lines of text; those that are indented are shown as they are. */
static void put_paragraphs(const char *text, struct cli_out *to)
{
    bool literal = false;
    while (*text != '\0') {
        size_t n = strcspn(text, "\n");
        bool indented = text[0] == ' ';
        if (n > 0 && indented != literal) cli_put(to, literal ? "```\n\n" : "\n```\n");
        if (n > 0) literal = indented;
        if (literal) {
            cli_put_bytes(to, bytes_of(text, n));
        } else {
            /* At the start of a line, these begin a list, a table or a comment. */
            if (strchr("-[|];", text[0]) != NULL) cli_put(to, "\\");
            put_plain_bytes(bytes_of(text, n), to);
        }
        cli_put(to, "\n");
        text += n + (text[n] == '\n');
    }
    if (literal) cli_put(to, "```\n");
}

static void manual_flags(const struct cli_flag *rows, size_t count, struct cli_out *to)
{
    for (size_t i = 0; i < count; i++) {
        const char *kind = cli_kind_name(rows[i].kind);
        cli_put(to, "\n*");
        if (rows[i].letter != '\0') cli_printf(to, "-%c*, *", rows[i].letter);
        cli_printf(to, "--%s*", rows[i].name);
        if (*kind != '\0') cli_printf(to, " _%s_", kind);
        cli_put(to, "\n\t");
        put_plain(rows[i].help, to);
        put_default(&rows[i], to);
        cli_put(to, "\n");
    }
}

static void manual_command(const struct cli_command *group, const struct cli_command *c,
                           struct cli_out *to)
{
    cli_put(to, "\n## ");
    if (group != NULL) cli_printf(to, "%s ", group->name);
    cli_put(to, c->name);
    cli_put(to, " ");
    put_plain(c->usage == NULL ? "" : c->usage, to);
    cli_put(to, "\n\n");
    put_paragraphs(c->details != NULL ? c->details : c->brief, to);
    manual_flags(c->rows, c->row_count, to);
}

void cli_manual(const struct cli_program *p, struct cli_out *to)
{
    cli_printf(to, "%s(1)\n\n# NAME\n\n%s - %s\n\n# SYNOPSIS\n\n", p->name, p->name,
               p->root->brief);
    cli_printf(to, "*%s* [flags] _command_ [flags] [arguments]++\n", p->name);
    cli_printf(to, "*%s* --version\n\n# COMMANDS\n", p->name);
    const struct cli_command *subs[COMMANDS_MAX];
    size_t n = sorted_subs(p->root, subs);
    for (size_t i = 0; i < n; i++) {
        manual_command(NULL, subs[i], to);
        for (size_t k = 0; k < subs[i]->sub_count; k++)
            manual_command(subs[i], &subs[i]->subs[k], to);
    }
    if (p->row_count == 0) return;
    cli_put(to, "\n"
                "# GLOBAL FLAGS\n");
    manual_flags(p->rows, p->row_count, to);
}
