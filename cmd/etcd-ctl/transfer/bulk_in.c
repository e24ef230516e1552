/* Records from standard input, in each of the forms of enum bulk_form. */
#include <inttypes.h>

#include "../keys/call.h"
#include "base/err.h"
#include "base/text.h"
#include "bulk.h"
#include "cli/cut.h"
#include "os/heap.h"

void bulk_in_init(struct bulk_in *in, const struct bulk_opts *o, struct cli_out *warnings)
{
    *in = (struct bulk_in){
        .o = o, .warnings = {.out = warnings, .file = o->file}, .json.base64 = o->base64};
    input_init(&in->input, INPUT_RECORD_BYTES_MAX);
    buf_init(&in->json.scratch, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&in->mapped, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
}

void bulk_in_deinit(struct bulk_in *in)
{
    input_deinit(&in->input);
    buf_deinit(&in->json.scratch);
    buf_deinit(&in->mapped);
}

const char *bulk_record_name(const struct bulk_in *in)
{
    if (in->o->form == BULK_NULS) return in->o->keys_only ? "key" : "pair";
    return in->had_list ? "record" : "line";
}

/* Each of the take functions returns 1 for a record, 0 for input that holds none, or an error. */

static int begin_list(struct bulk_in *in, bool skipped, struct errmsg *em)
{
    if (!in->json.list_has_values && !in->o->keys_only && !in->o->base64 && !skipped)
        return CLI_INVALID(
            em,
            "no key has a value, as with `get --keys-only`; to write empty values, add --base64");
    in->listing = in->had_list = true;
    in->number--; /* the pairs are counted instead of the line */
    return 0;
}

static bool contains(struct bytes line, const char *text)
{
    return memmem(line.data, line.len, text, strlen(text)) != NULL;
}

/* A bad line can be skipped, but not the mark of a producer that has failed: a last line that is
 * cut, or CLI_JSONL_INCOMPLETE. */
static bool may_skip(const struct bulk_in *in, struct bytes line)
{
    return in->number <= in->o->skip && !in->input.unterminated &&
           !(in->o->form == BULK_JSONL && contains(line, "\"incomplete\"") &&
             !contains(line, "\"key"));
}

/* Input that does not even begin as JSON needs the flag of its format. */
static int fail_json(const struct bulk_in *in, struct bytes line, int rc, struct errmsg *em)
{
    if (!in->had_pair && !in->o->keys_only && line.data[0] != '{' && line.data[0] != '[')
        errmsg_set(em, "%s; for NAME=VALUE lines, use `import --env --prefix P`", em->text);
    return rc;
}

static int take_json(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    /* Of skipped lines only lists are parsed, to count their pairs. */
    const bool skipped = in->number <= in->o->skip;
    if (may_skip(in, line) && !contains(line, "kvs\"")) return 0;
    if (line.len == 0 || (line.data[0] != '{' && text_trim(line).len == 0)) return 0;
    int kind = cli_jsonl_line(&in->json, line, out, em);
    if (kind < 0) return may_skip(in, line) ? 0 : fail_json(in, line, kind, em);
    if (kind == CLI_JSONL_NOTHING) return 0;
    if (kind == CLI_JSONL_LIST) return begin_list(in, skipped, em);
    if (!in->had_pair && !skipped && cli_jsonl_looks_base64(&in->json, out))
        input_warn_once(&in->warnings, in->number,
                        "the keys look like the base64 of `get -w json`, and are used as they are; "
                        "add --base64 to decode them");
    if (!in->o->keys_only && cli_jsonl_looks_consul(&in->json, out))
        input_warn_once(
            &in->warnings, in->number,
            "the values look like the base64 of `consul kv export`, and are stored as they "
            "are; to decode them, convert the export with " CLI_JSONL_CONSUL_FILTER);
    in->had_pair |= !skipped;
    return 1;
}

static int take_key(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    if (memchr(line.data, '\0', line.len) != NULL)
        return CLI_INVALID(em, "the key contains NUL; for NUL-terminated keys use --null");
    if (text_trim(line).len != line.len)
        input_warn_once(&in->warnings, in->number, "white space around a key is part of it");
    *out = (struct cli_pair){.key = line};
    return 1;
}

int bulk_check_end(const struct bulk_in *in, size_t record_bytes, struct errmsg *em)
{
    if (!in->input.unterminated ||
        !cli_may_be_cut(record_bytes + in->input.had_cr, in->input.read_bytes))
        return 0;
    return CLI_INVALID(em, "the input ends inside this line, as if its producer was killed; if it "
                           "is complete, end it with a newline");
}

static int take_line(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    if (in->o->form == BULK_JSONL) return take_json(in, line, out, em);
    if (line.len == 0 || may_skip(in, line)) return 0;
    if (in->o->form == BULK_ENV) return bulk_env_take(in, line, out, em);
    if (bulk_check_end(in, line.len, em) < 0) return E_INVAL;
    if (in->o->form == BULK_LINES) return take_key(in, line, out, em);
    int rc = cli_escaped_pair(line, &in->json.scratch, out, em);
    if (rc == 0 && !out->has_value && !in->o->keys_only)
        return CLI_INVALID(em, "no tab between key and value");
    return rc < 0 ? rc : 1;
}

/* As the take functions, but E_EOF stands for the end of the input. */
static int take_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    struct bytes parts[2] = {BYTES_EMPTY, BYTES_EMPTY};
    int rc = 0;
    in->number += 1 + in->continued;
    in->continued = 0;
    if (in->listing) {
        rc = cli_jsonl_listed(&in->json, out, em);
        in->listing = rc != 0;
        if (rc == 0) in->number--;
        return rc < 0 && in->number <= in->o->skip ? 0 : rc;
    }
    if (in->o->form != BULK_NULS) {
        rc = input_line(&in->input, parts, em);
        return rc > 0 ? take_line(in, parts[0], out, em) : rc == 0 ? E_EOF : rc;
    }
    rc = input_fields(&in->input, in->o->keys_only ? 1 : 2, parts, em);
    *out = (struct cli_pair){.key = parts[0], .value = parts[1], .has_value = !in->o->keys_only};
    return rc == 0 ? E_EOF : rc;
}

/* Splits `text` at its first = that is not escaped, into `copy`, which is as long. Returns the
 * number of such signs. */
static size_t split_rule(const char *text, char *copy, struct bulk_rule *rule)
{
    size_t len = 0;
    size_t signs = 0;
    *rule = (struct bulk_rule){.from = bytes_of(copy, 0)};
    for (const char *at = text; *at != '\0'; at++) {
        if (at[0] == '=' && signs++ == 0) {
            rule->from.len = len;
            continue;
        }
        if (at[0] == '\\' && at[1] == '=') at++;
        copy[len++] = *at;
    }
    rule->to = bytes_of(copy + rule->from.len, len - rule->from.len);
    return signs;
}

int bulk_parse_prefix_map(struct ctl *ctl, const struct cli_words *map, struct bulk_opts *o,
                          struct errmsg *em)
{
    struct bulk_rule *rules = arena_new(&ctl->arena, (map->count + 1) * sizeof *rules);
    for (size_t i = 0; i < map->count; i++) {
        const char *text = cli_text(map->items[i]);
        const char *sign = strchr(text, '=');
        char *copy = arena_new(&ctl->arena, strlen(text) + 1);
        if (rules == NULL || copy == NULL) return cli_fail_rc(em, E_NOMEM);
        if (sign == NULL)
            return cli_fail(em, CLI_BAD_ARGS, "`--prefix-map` needs OLD=NEW, not \"%s\"", text);
        const size_t signs = split_rule(text, copy, &rules[i]);
        /* Without another sign, a\=b has an OLD that ends with a backslash. */
        if (signs == 0)
            rules[i] =
                (struct bulk_rule){bytes_of(text, (size_t)(sign - text)), bytes_str(sign + 1)};
        if (signs > 1)
            return cli_fail(em, CLI_BAD_ARGS,
                            "`--prefix-map` \"%s\" has more than one =; write \\= for one that is "
                            "part of a prefix",
                            text);
    }
    o->rules = rules;
    o->rule_count = map->count;
    return CLI_OK;
}

/* Applies the first rule of --prefix-map that matches `*key`. */
static int map_prefix(struct bulk_in *in, struct bytes *key, struct errmsg *em)
{
    for (size_t i = 0; i < in->o->rule_count; i++) {
        const struct bulk_rule *rule = &in->o->rules[i];
        const size_t len = rule->from.len;
        if (!key_has_prefix(*key, rule->from)) continue;
        in->old_key = *key;
        buf_reset(&in->mapped);
        int rc = buf_put_bytes(&in->mapped, rule->to);
        if (rc == 0 && key->len > len) rc = buf_put(&in->mapped, key->data + len, key->len - len);
        *key = buf_bytes(&in->mapped);
        return rc;
    }
    if (in->o->rule_count == 0 || in->o->keeps_unmapped) return 0;
    errmsg_set(em, "no --prefix-map matches it; correct the map, or add --keep-unmapped to write "
                   "such keys under their old names");
    key_blame(em, *key);
    return E_INVAL;
}

int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    int rc = 0;
    while (rc == 0 || (rc > 0 && in->number <= in->o->skip))
        rc = take_next(in, out, em);
    if (rc == E_EOF && in->number <= in->o->skip)
        return CLI_INVALID(em, "the input ends here, before --skip %" PRIu64 "; omit that flag",
                           in->o->skip);
    if (rc < 0) return rc == E_EOF ? 0 : rc;
    in->old_key = BYTES_EMPTY;
    if (!in->o->keys_only && !out->has_value) return CLI_INVALID(em, "no \"value\"");
    if (in->o->plan.condition == PLAN_IF_UNCHANGED && !out->has_mod_revision && !in->o->takes_new)
        return CLI_INVALID(em, "--if-unchanged needs a number in \"mod_revision\"; 0 means absent");
    rc = map_prefix(in, &out->key, em);
    if (rc < 0) return rc;
    if (key_has_prefix(out->key, in->o->plan.prefix)) return 1;
    errmsg_set(em, "it does not begin with --prefix; --prefix-map renames keys");
    key_blame(em, out->key);
    return E_INVAL;
}
