/* Records from standard input, in each of the forms of enum bulk_form. */
#include "base/err.h"
#include "base/text.h"
#include "bulk.h"
#include "os/heap.h"

void bulk_in_init(struct bulk_in *in, const struct bulk_opts *o, struct cli_out *warnings)
{
    *in = (struct bulk_in){.o = o, .warnings = warnings, .json.base64 = o->base64};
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

static int invalid(struct errmsg *em, const char *cause)
{
    errmsg_set(em, "%s", cause);
    return E_INVAL;
}

static void warn_once(struct bulk_in *in, const char *text)
{
    if (in->warned) return;
    in->warned = true;
    cli_printf(in->warnings, "Warning: line %llu: %s\n", (unsigned long long)in->number, text);
    (void)cli_out_flush(in->warnings);
}

/* Each of the take functions returns 1 for a record, 0 for input that holds none, or an error. */

static int begin_list(struct bulk_in *in, bool skipped, struct errmsg *em)
{
    if (!in->json.list_has_values && !in->o->keys_only && !in->o->base64 && !skipped)
        return invalid(
            em,
            "no key has a value, as with `get --keys-only`; to write empty values, add --base64");
    in->listing = in->had_list = true;
    in->number--; /* the pairs are counted instead of the line */
    return 0;
}

static int take_json(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    /* Of skipped lines only lists are parsed, to count their pairs; a bad line can be skipped. */
    bool skipped = in->number <= in->o->skip;
    if (skipped && memmem(line.data, line.len, "kvs\"", strlen("kvs\"")) == NULL) return 0;
    if (line.len == 0 || (line.data[0] != '{' && text_trim(line).len == 0)) return 0;
    int kind = cli_jsonl_line(&in->json, line, out, em);
    if (kind < 0) return skipped ? 0 : kind;
    if (kind == CLI_JSONL_NOTHING) return 0;
    if (kind == CLI_JSONL_LIST) return begin_list(in, skipped, em);
    if (!in->had_pair && !skipped && cli_jsonl_looks_base64(&in->json, out))
        warn_once(in, "the keys look like the base64 of `get -w json`, and are used as they are; "
                      "add --base64 to decode them");
    in->had_pair |= !skipped;
    return 1;
}

static int take_key(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    if (memchr(line.data, '\0', line.len) != NULL)
        return invalid(em, "the key contains NUL; for NUL-terminated keys use --stdin0");
    if (text_trim(line).len != line.len) warn_once(in, "white space around a key is part of it");
    *out = (struct cli_pair){.key = line};
    return 1;
}

static int take_line(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    if (in->o->form == BULK_JSONL) return take_json(in, line, out, em);
    if (line.len == 0 || in->number <= in->o->skip) return 0;
    if (in->o->form == BULK_LINES) return take_key(in, line, out, em);
    int rc = cli_escaped_pair(line, &in->json.scratch, out, em);
    if (rc == 0 && !out->has_value && !in->o->keys_only)
        return invalid(em, "no tab between key and value");
    return rc < 0 ? rc : 1;
}

/* As the take functions, but E_EOF stands for the end of the input. */
static int take_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    struct bytes parts[2] = {BYTES_EMPTY, BYTES_EMPTY};
    int rc = 0;
    in->number++;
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

int bulk_check_prefix_map(const struct cli_words *map, struct errmsg *em)
{
    for (size_t i = 0; i < map->count; i++) {
        const char *rule = cli_text(map->items[i]);
        if (strchr(rule, '=') == NULL)
            return cli_fail(em, CLI_BAD_ARGS, "`--prefix-map` needs OLD=NEW, not \"%s\"", rule);
    }
    return CLI_OK;
}

/* Applies the first rule of --prefix-map that matches `*key`. Returns 1, or an error. */
static int map_prefix(struct bulk_in *in, struct bytes *key)
{
    for (size_t i = 0; i < in->o->prefix_map.count; i++) {
        const char *rule = cli_text(in->o->prefix_map.items[i]);
        size_t len = strcspn(rule, "=");
        if (key->len < len || !bytes_eq(bytes_of(key->data, len), bytes_of(rule, len))) continue;
        buf_reset(&in->mapped);
        int rc = buf_put_str(&in->mapped, rule + len + 1);
        if (rc == 0 && key->len > len) rc = buf_put(&in->mapped, key->data + len, key->len - len);
        *key = buf_bytes(&in->mapped);
        return rc < 0 ? rc : 1;
    }
    return 1;
}

int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    int rc = 0;
    while (rc == 0 || (rc > 0 && in->number <= in->o->skip))
        rc = take_next(in, out, em);
    if (rc < 0) return rc == E_EOF ? 0 : rc;
    if (!in->o->keys_only && !out->has_value) return invalid(em, "no \"value\"");
    return map_prefix(in, &out->key);
}
