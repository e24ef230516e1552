/* Comparing two sorted streams of keys; see diff.h. */
#include "tool/diff.h"

#include "base/err.h"
#include "pb/pack.h"
#include "print/value_diff.h"

/* --- comparing -------------------------------------------------------------------------------- */

static bool same(const struct pb_kv *a, const struct pb_kv *b, bool value_only)
{
    if (!bytes_eq(a->value, b->value)) return false;
    if (value_only || a->mod_revision == 0 || b->mod_revision == 0) return true;
    return a->mod_revision == b->mod_revision && a->lease == b->lease &&
           a->create_revision == b->create_revision && a->version == b->version;
}

struct side {
    const struct offline_key_stream *keys;
    struct pb_kv kv;
    bool end;
};

static int step(struct side *s, struct errmsg *em)
{
    int rc = s->keys->next(s->keys->arg, &s->kv, em);
    s->end = rc == E_NOTFOUND;
    return s->end ? 0 : rc;
}

int offline_merge(const struct offline_key_stream sides[2], offline_diff_fn each, void *arg,
                  struct errmsg *em)
{
    struct side x = {.keys = &sides[0]};
    struct side y = {.keys = &sides[1]};
    int rc = step(&x, em);
    if (rc == 0) rc = step(&y, em);
    while (rc == 0 && !(x.end && y.end)) {
        int order = x.end ? 1 : y.end ? -1 : bytes_cmp(x.kv.key, y.kv.key);
        rc = each(arg, order <= 0 ? &x.kv : NULL, order >= 0 ? &y.kv : NULL);
        if (rc == 0 && order <= 0) rc = step(&x, em);
        if (rc == 0 && order >= 0) rc = step(&y, em);
    }
    return rc;
}

struct differences {
    bool value_only;
    offline_diff_fn each;
    void *arg;
};

static int pass_difference(void *arg, const struct pb_kv *a, const struct pb_kv *b)
{
    const struct differences *d = arg;
    return a != NULL && b != NULL && same(a, b, d->value_only) ? 0 : d->each(d->arg, a, b);
}

int offline_diff(const struct offline_key_stream sides[2], bool value_only, offline_diff_fn each,
                 void *arg, struct errmsg *em)
{
    return offline_merge(sides, pass_difference, &(struct differences){value_only, each, arg}, em);
}

/* --- printing --------------------------------------------------------------------------------- */

void offline_put_pair(struct cli_out *o, const struct pb_kv *kv, bool with_value)
{
    Mvccpb__KeyValue m = MVCCPB__KEY_VALUE__INIT;
    m.key = pb_binary(kv->key);
    m.value = pb_binary(kv->value);
    m.create_revision = kv->create_revision;
    m.mod_revision = kv->mod_revision;
    m.version = kv->version;
    m.lease = kv->lease;
    cli_put_pair(o, &m, with_value);
}

int offline_check_patch(const struct offline_diff_out *d, struct errmsg *em)
{
    if (!d->patch || (d->format == CLI_SIMPLE && !d->null)) return CLI_OK;
    return cli_fail(em, CLI_BAD_FEATURE, "`-p` prints only the format simple, without `--null`");
}

static int put_patch(const struct offline_diff_out *d, const struct pb_kv *a, const struct pb_kv *b)
{
    const struct cli_value_change change = {
        a != NULL ? a->key : b->key, a != NULL ? &a->value : NULL, b != NULL ? &b->value : NULL};
    const int rc = cli_put_value_diff(d->out, &change, d->em);
    return rc < 0 ? rc : d->out->rc;
}

int offline_put_difference(void *arg, const struct pb_kv *a, const struct pb_kv *b)
{
    struct offline_diff_out *d = arg;
    struct cli_out *o = d->out;
    const char end = d->null ? '\0' : '\n';
    char sign = a == NULL ? '+' : b == NULL ? '-' : '!';
    d->different = true;
    if (d->patch && (a == NULL || b == NULL || !same(a, b, true))) return put_patch(d, a, b);
    if (d->format == CLI_SIMPLE) {
        cli_printf(o, "%c ", sign);
        (d->null ? cli_put_shown : cli_put_plain)(o, a != NULL ? a->key : b->key);
        cli_put_bytes(o, bytes_of(&end, 1));
        return o->rc;
    }
    struct json_writer w = cli_json_begin(o);
    json_put_text(&w, "op", bytes_of(&sign, 1));
    for (unsigned i = 0; i < 2; i++) {
        const struct pb_kv *kv = i == 0 ? a : b;
        if (kv == NULL) continue;
        json_put_raw(&w, i == 0 ? "a" : "b", BYTES_EMPTY);
        offline_put_pair(o, kv, true);
    }
    json_end_object(&w);
    cli_json_done(o, &w);
    cli_put_bytes(o, bytes_of(&end, 1));
    return o->rc;
}

int offline_diff_status(const struct offline_diff_out *d, int rc)
{
    const int written = cli_out_flush(d->out);
    if (written == E_CLOSED) return OFFLINE_EXIT_DIFFERENT; /* nobody reads on */
    if (rc < 0 || written < 0) return OFFLINE_EXIT_TROUBLE;
    return d->different ? OFFLINE_EXIT_DIFFERENT : CLI_OK;
}

/* --- flags ------------------------------------------------------------------------------------ */

#define DIFF(field) offsetof(struct offline_diff_values, field)

const struct cli_flag offline_diff_rows[OFFLINE_DIFF_ROWS] = {
    {"rev", CLI_INT, 0, DIFF(revision), NULL, "revision of the first side; 0 means the latest",
     NULL},
    {"rev2", CLI_INT, 0, DIFF(revision_b), NULL, "revision of the second side; 0 means the latest",
     NULL},
    {"prefix", CLI_STRING, 0, DIFF(prefix), NULL, "select only keys with this prefix", NULL},
    {"values-only", CLI_BOOL, 0, DIFF(value_only), NULL,
     "do not compare revisions, versions and leases", NULL},
    {"null", CLI_BOOL, '0', DIFF(null), NULL, "end lines with NUL instead of a newline", NULL},
    OFFLINE_PATCH_ROW(DIFF(patch)),
    OFFLINE_SOURCE_ROWS(DIFF(source)),
    {"wal-dir2", CLI_STRING, 0, DIFF(wal_dir_b), NULL,
     "directory of the second WAL, when two data directories are compared", NULL}};

struct offline_source offline_diff_source(const struct disk *d, const struct cli_call *call,
                                          unsigned side)
{
    const struct offline_diff_values *v = call->values;
    struct offline_source source = v->source;
    struct disk_stat st;
    bool first_is_dir = d->stat(d->arg, cli_text(call->args.items[0]), &st) == 0 && st.is_dir;
    if (side == 1 && (first_is_dir || v->wal_dir_b.len > 0)) source.wal_dir = v->wal_dir_b;
    if (side == 0 && !first_is_dir && v->wal_dir_b.len == 0) source.wal_dir = v->wal_dir_b;
    return source;
}
