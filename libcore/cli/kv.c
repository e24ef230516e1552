/* The flags of get, put and del, and the requests they make. */
#include "cli/kv.h"

#include <string.h>
#include <strings.h>

#include "base/prefix.h"
#include "base/text.h"
#include "pb/pack.h"

#define GET(field) offsetof(struct cli_get_values, field)
#define PUT(field) offsetof(struct cli_put_values, field)
#define DEL(field) offsetof(struct cli_del_values, field)

const struct cli_flag cli_get_rows[CLI_GET_ALL_ROWS] = {
    {"consistency", CLI_STRING, 0, GET(consistency), "l", "linearizable (l) or serializable (s)",
     "l s"},
    {"count-only", CLI_BOOL, 0, GET(count_only), NULL, "print only the number of keys", NULL},
    {"from-key", CLI_BOOL, 0, GET(from_key), NULL, "select all keys from the given key onwards",
     NULL},
    {"keys-only", CLI_BOOL, 0, GET(keys_only), NULL, "omit the values", NULL},
    {"limit", CLI_INT, 0, GET(limit), NULL, "maximum number of keys; 0 means all", NULL},
    {"max-create-rev", CLI_INT, 0, GET(max_create), NULL, "maximum create revision", NULL},
    {"max-mod-rev", CLI_INT, 0, GET(max_mod), NULL, "maximum modification revision", NULL},
    {"min-create-rev", CLI_INT, 0, GET(min_create), NULL, "minimum create revision", NULL},
    {"min-mod-rev", CLI_INT, 0, GET(min_mod), NULL, "minimum modification revision", NULL},
    {"order", CLI_STRING, 0, GET(order), NULL, "sort order: ASCEND or DESCEND", "ASCEND DESCEND"},
    {"prefix", CLI_BOOL, 0, GET(prefix), NULL, "select all keys with the given prefix", NULL},
    {"print-value-only", CLI_BOOL, 0, GET(value_only), NULL, "omit the keys (format simple)", NULL},
    {"rev", CLI_INT, 0, GET(revision), NULL, "revision to read at; 0 means the latest", NULL},
    {"sort-by", CLI_STRING, 0, GET(sort_by), NULL, "sort by CREATE, KEY, MODIFY, VALUE or VERSION",
     "CREATE KEY MODIFY VALUE VERSION"},
    {"stream", CLI_BOOL, 0, GET(stream), NULL, "fetch the result in chunks (RangeStream)", NULL},
    {"escape", CLI_BOOL, 0, GET(escape), NULL,
     "print KEY<tab>VALUE lines, escaped with \\xHH \\n \\r \\t \\\\", NULL},
    {"format", CLI_STRING, 0, GET(format), NULL,
     "print a line for each key: %k key, %v value, %V version, %c create revision, %m or %r "
     "modification revision, %l lease, %%, \\t \\n \\0 \\\\",
     NULL},
    {"lines", CLI_BOOL, 0, GET(lines), NULL, "read the keys from standard input, one per line",
     NULL},
    {"must-exist", CLI_BOOL, 0, GET(must_exist), NULL, "exit with 6 if no key is found", NULL},
    {"null", CLI_BOOL, '0', GET(null), NULL, "end each key and value with NUL", NULL},
    {"raw", CLI_BOOL, 0, GET(raw), NULL,
     "print only the value of one key; exit with 6 if it is absent", NULL}};

const struct cli_flag cli_put_rows[CLI_PUT_ALL_ROWS] = {
    {"ignore-lease", CLI_BOOL, 0, PUT(ignore_lease), NULL, "keep the key's current lease", NULL},
    {"ignore-value", CLI_BOOL, 0, PUT(ignore_value), NULL, "keep the key's current value", NULL},
    {"lease", CLI_STRING, 0, PUT(lease), "0", "lease to attach to the key, in hexadecimal", NULL},
    {"prev-kv", CLI_BOOL, 0, PUT(prev_kv), NULL, "print the previous key and value", NULL},
    {"ttl", CLI_INT, 0, PUT(ttl_s), NULL,
     "attach a new lease with this TTL, such as 90 (seconds) or 1h", NULL},
    {"if-absent", CLI_BOOL, 0, PUT(bulk.if_absent), NULL, "only if the key does not exist", NULL},
    {"if-mod-rev", CLI_INT, 0, PUT(only_if.mod_revision), NULL,
     "only if the key has this modification revision; 0 means absent", NULL},
    {"if-value", CLI_STRING, 0, PUT(only_if.value), NULL, "only if the key has this value", NULL},
    {"if-unchanged", CLI_BOOL, 0, PUT(bulk.if_unchanged), NULL,
     "with --jsonl: skip each key whose mod_revision differs from the one in its line, and exit "
     "with 9",
     NULL},
    {"base64", CLI_BOOL, 0, PUT(bulk.base64), NULL, "bulk: as --jsonl, with base64 keys and values",
     NULL},
    {"batch", CLI_INT, 0, PUT(bulk.batch), "100", "bulk: keys per transaction", NULL},
    {"escape", CLI_BOOL, 0, PUT(bulk.escape), NULL, "bulk: read the output of get --escape", NULL},
    {"jsonl", CLI_BOOL, 0, PUT(bulk.jsonl), NULL, "bulk: read one JSON object per line", NULL},
    {"no-leases", CLI_BOOL, 0, PUT(bulk.no_leases), NULL, "bulk: ignore the leases in the input",
     NULL},
    {"null", CLI_BOOL, '0', PUT(bulk.null), NULL, "bulk: read NUL-terminated keys and values",
     NULL},
    {"skip", CLI_INT, 0, PUT(bulk.skip), NULL,
     "bulk: skip this many lines or pairs, to continue an interrupted run", NULL}};

const struct cli_flag cli_del_rows[CLI_DEL_ALL_ROWS] = {
    {"from-key", CLI_BOOL, 0, DEL(from_key), NULL, "select all keys from the given key onwards",
     NULL},
    {"prefix", CLI_BOOL, 0, DEL(prefix), NULL, "select all keys with the given prefix", NULL},
    {"prev-kv", CLI_BOOL, 0, DEL(prev_kv), NULL, "print the deleted keys and values", NULL},
    {"range", CLI_BOOL, 0, DEL(range), NULL,
     "delete [key, range_end) at once, without the warning and the two-second delay", NULL},
    {"dry-run", CLI_BOOL, 0, DEL(dry_run), NULL, "list the keys that would be deleted", NULL},
    {"expect", CLI_INT, 0, DEL(expect), NULL,
     "delete only if exactly this many keys match; otherwise exit with 9", NULL},
    {"if-mod-rev", CLI_INT, 0, DEL(only_if.mod_revision), NULL,
     "only if the key has this modification revision; 0 means absent", NULL},
    {"if-value", CLI_STRING, 0, DEL(only_if.value), NULL, "only if the key has this value", NULL},
    {"if-unchanged", CLI_BOOL, 0, DEL(bulk.if_unchanged), NULL,
     "with --jsonl: skip each key whose mod_revision differs from the one in its line, and exit "
     "with 9",
     NULL},
    {"base64", CLI_BOOL, 0, DEL(bulk.base64), NULL, "bulk: as --jsonl, with base64 keys", NULL},
    {"batch", CLI_INT, 0, DEL(bulk.batch), "100", "bulk: keys per transaction", NULL},
    {"escape", CLI_BOOL, 0, DEL(bulk.escape), NULL, "bulk: read the output of get --escape", NULL},
    {"jsonl", CLI_BOOL, 0, DEL(bulk.jsonl), NULL, "bulk: read one JSON object per line", NULL},
    {"lines", CLI_BOOL, 0, DEL(bulk.lines), NULL, "bulk: read one key per line", NULL},
    {"null", CLI_BOOL, '0', DEL(bulk.null), NULL, "bulk: read NUL-terminated keys", NULL},
    {"skip", CLI_INT, 0, DEL(bulk.skip), NULL,
     "bulk: skip this many lines or keys, to continue an interrupted run", NULL}};

/* --- ranges ------------------------------------------------------------------------------------------ */

static const uint8_t ZERO[2] = {0, 0};

int cli_prefix_end(struct bytes prefix, struct arena *arena, struct bytes *out)
{
    const struct alloc alloc = arena_alloc(arena);
    struct buf end;
    buf_init(&end, &alloc, prefix.len + sizeof ZERO);
    if (prefix_put_end(&end, prefix) < 0 || buf_put_u8(&end, 0) < 0) return E_NOMEM;
    *out = bytes_of(end.data, end.len - 1);
    return 0;
}

int cli_widen(struct bytes *key, bool prefix, bool from_key, struct arena *arena, struct bytes *end)
{
    if (!prefix && !from_key) return 0;
    if (prefix && key->len > 0) return cli_prefix_end(*key, arena, end);
    if (key->len == 0) *key = bytes_of(ZERO, 1);
    *end = bytes_of(ZERO, 1);
    return 0;
}

static const char BOTH[] = "`--%s` and `--%s` cannot be set at the same time, choose one";
static const char TOO_MANY[] =
    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set";

/* --- get --------------------------------------------------------------------------------------------- */

int cli_consistency(struct bytes value, bool *serializable, struct errmsg *em)
{
    *serializable = bytes_eq(value, bytes_str("s"));
    if (*serializable || bytes_eq(value, bytes_str("l"))) return CLI_OK;
    return cli_fail(em, CLI_BAD_FEATURE, "unknown consistency flag \"%s\"", cli_text(value));
}

static bool same_word(struct bytes a, const char *b)
{
    return strcasecmp(cli_text(a), b) == 0;
}

static int get_sort(const struct cli_get_values *v, Etcdserverpb__RangeRequest *out,
                    struct errmsg *em)
{
    static const struct {
        const char *name;
        Etcdserverpb__RangeRequest__SortTarget target;
    } TARGETS[] = {{"", ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY},
                   {"CREATE", ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE},
                   {"KEY", ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY},
                   {"MODIFY", ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD},
                   {"VALUE", ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE},
                   {"VERSION", ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION}};
    out->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__NONE;
    if (same_word(v->order, "ASCEND")) {
        out->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    } else if (same_word(v->order, "DESCEND")) {
        out->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    } else if (v->order.len > 0) {
        return cli_fail(em, CLI_BAD_FEATURE, "bad sort order %s", cli_text(v->order));
    }
    size_t i = 0;
    while (i < sizeof TARGETS / sizeof *TARGETS && !same_word(v->sort_by, TARGETS[i].name))
        i++;
    if (i == sizeof TARGETS / sizeof *TARGETS)
        return cli_fail(em, CLI_BAD_FEATURE, "bad sort target %s", cli_text(v->sort_by));
    out->sort_target = TARGETS[i].target;
    /* Without an order, a server applies the limit first, and sorts only what is left. */
    if (v->order.len == 0 && v->limit > 0)
        out->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    /* Keys come in ascending order anyway, and the server is quicker when it need not sort. */
    if (out->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
        out->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND) {
        out->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__NONE;
    }
    return CLI_OK;
}

static int get_revisions(const struct cli_get_values *v, Etcdserverpb__RangeRequest *out,
                         struct errmsg *em)
{
    out->revision = v->revision;
    out->min_create_revision = v->min_create;
    out->max_create_revision = v->max_create;
    out->min_mod_revision = v->min_mod;
    out->max_mod_revision = v->max_mod;
    if (v->max_create > 0 && v->min_create > v->max_create) {
        return cli_fail(em, CLI_BAD_FEATURE, "--min-create-rev=%lld is above --max-create-rev=%lld",
                        (long long)v->min_create, (long long)v->max_create);
    }
    if (v->max_mod > 0 && v->min_mod > v->max_mod) {
        return cli_fail(em, CLI_BAD_FEATURE, "--min-mod-rev=%lld is above --max-mod-rev=%lld",
                        (long long)v->min_mod, (long long)v->max_mod);
    }
    return CLI_OK;
}

/* A server counts the whole range, whatever else the request selects. */
static int check_count(const struct cli_get_values *v, struct errmsg *em)
{
    const bool filters = v->min_create > 0 || v->max_create > 0 || v->min_mod > 0 || v->max_mod > 0;
    if (!v->count_only || (!filters && v->limit <= 0)) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS,
                    "`--count-only` counts the whole range, regardless of %s; to count the "
                    "selected keys, pipe `get --keys-only -w jsonl` into `wc -l`",
                    filters ? "the `--min` and `--max` flags" : "`--limit`");
}

int cli_get_request(const struct cli_get_values *v, const struct cli_words *args,
                    struct arena *arena, Etcdserverpb__RangeRequest *out, struct errmsg *em)
{
    bool serializable = false;
    etcdserverpb__range_request__init(out);
    if (args->count == 0) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "get command needs one argument as key and an optional argument as "
                        "range_end");
    }
    if (v->prefix && v->from_key) return cli_fail(em, CLI_BAD_ARGS, BOTH, "prefix", "from-key");
    if (v->keys_only && v->count_only)
        return cli_fail(em, CLI_BAD_ARGS, BOTH, "keys-only", "count-only");
    int status = cli_consistency(v->consistency, &serializable, em);
    if (status != CLI_OK) return status;
    if (args->count > 1 && (v->prefix || v->from_key)) return cli_fail(em, CLI_BAD_ARGS, TOO_MANY);
    status = get_sort(v, out, em);
    if (status == CLI_OK) status = get_revisions(v, out, em);
    if (status == CLI_OK) status = check_count(v, em);
    if (status != CLI_OK) return status;
    struct bytes key = args->items[0];
    struct bytes end = args->count > 1 ? args->items[1] : BYTES_EMPTY;
    if (cli_widen(&key, v->prefix, v->from_key, arena, &end) < 0) return cli_fail_rc(em, E_NOMEM);
    out->key = pb_binary(key);
    out->range_end = pb_binary(end);
    out->limit = v->limit;
    out->serializable = serializable;
    out->keys_only = v->keys_only;
    out->count_only = v->count_only;
    return CLI_OK;
}

/* --- put --------------------------------------------------------------------------------------------- */

bool cli_put_wants_input(const struct cli_put_values *v, const struct cli_words *args)
{
    return args->count == 1 && !v->ignore_value;
}

int cli_parse_lease(struct bytes text, int64_t *out, struct errmsg *em)
{
    uint64_t bits = 0;
    if (text_parse_uint(text, 16, &bits, NULL) < 0) return text_parse_int(text, 16, out, em);
    *out = (int64_t)bits;
    return 0;
}

int cli_put_lease(const struct cli_put_values *v, int64_t *out, struct errmsg *em)
{
    struct errmsg cause;
    if (cli_parse_lease(v->lease, out, &cause) == 0) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "bad lease ID (%s), expecting ID in Hex", cause.text);
}

int cli_put_request(const struct cli_put_values *v, const struct cli_words *args,
                    struct bytes input, Etcdserverpb__PutRequest *out, struct errmsg *em)
{
    static const char NO_VALUE[] =
        "put command needs 1 argument and input from stdin or 2 arguments";
    etcdserverpb__put_request__init(out);
    if (args->count == 0) return cli_fail(em, CLI_BAD_ARGS, NO_VALUE);
    if (v->ignore_value && args->count > 1) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "put command needs only 1 argument when 'ignore-value' is set");
    }
    if (cli_put_wants_input(v, args) && input.len == 0) return cli_fail(em, CLI_BAD_ARGS, NO_VALUE);
    int status = cli_put_lease(v, &out->lease, em);
    if (status != CLI_OK) return status;
    out->key = pb_binary(args->items[0]);
    if (!v->ignore_value) out->value = pb_binary(args->count > 1 ? args->items[1] : input);
    out->prev_kv = v->prev_kv;
    out->ignore_value = v->ignore_value;
    out->ignore_lease = v->ignore_lease;
    return CLI_OK;
}

/* --- del --------------------------------------------------------------------------------------------- */

int cli_del_request(const struct cli_del_values *v, const struct cli_words *args,
                    struct arena *arena, Etcdserverpb__DeleteRangeRequest *out, bool *risky,
                    struct errmsg *em)
{
    etcdserverpb__delete_range_request__init(out);
    *risky = false;
    if (args->count == 0 || args->count > 2) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "del command needs one argument as key and an optional argument as "
                        "range_end");
    }
    if (v->prefix && v->from_key) return cli_fail(em, CLI_BAD_ARGS, BOTH, "prefix", "from-key");
    if (args->count > 1 && (v->prefix || v->from_key)) return cli_fail(em, CLI_BAD_ARGS, TOO_MANY);
    *risky = args->count > 1 && !v->range;
    struct bytes key = args->items[0];
    struct bytes end = args->count > 1 ? args->items[1] : BYTES_EMPTY;
    if (cli_widen(&key, v->prefix, v->from_key, arena, &end) < 0) return cli_fail_rc(em, E_NOMEM);
    out->key = pb_binary(key);
    out->range_end = pb_binary(end);
    out->prev_kv = v->prev_kv;
    return CLI_OK;
}
