/* Fills a new LMDB file in the pass that validates the source.
 *
 * A large bbolt file may need dense compression, which takes three times as long. It is first tried
 * without, and that attempt ends as soon as its result is likely to exceed half the quota. */
#include "apply/apply.h"
#include "backend/build.h"
#include "backend/quota.h"
#include "backend/row.h"
#include "base/err.h"
#include "convert/check.h"
#include "convert/convert_int.h"
#include "convert/packer.h"

enum { SAMPLE_PART = 32 }; /* of the source, before the size of the result is estimated */

/* Rows on their way into the new file, and those laid over them. */
struct pusher {
    const struct convert_copy *c;
    struct backend_build *build;
    struct convert__packer *packer; /* NULL: the builder compresses */
    struct convert__expected *expected;
    struct convert_result *result;
    struct errmsg *em, *source_em;
    uint32_t begun; /* tables: bits */
    bool filling;
    enum table table;
    size_t overlay_at;
    uint64_t key_rows;        /* that the source has given */
    uint64_t rows, row_bytes; /* the same, of all tables */
    uint64_t observed_rows;   /* by an earlier attempt */
    enum backend_effort effort;
    bool tentative, outgrown; /* the effort may be too small; it has proved to be */
};

static int put(struct pusher *p, struct bytes key, struct bytes value)
{
    p->result->row_count[p->table]++;
    if (p->packer != NULL) return convert__packer_put(p->packer, p->table, key, value, p->em);
    return backend_build_put(p->build, p->table, key, value, p->em);
}

/* Puts what lies over the table at hand: up to `key`, or all of it for NULL. `*hidden`: also over `key` itself. */
static int put_overlay(struct pusher *p, const struct bytes *key, bool *hidden)
{
    *hidden = false;
    for (; p->overlay_at < p->c->overlay_count; p->overlay_at++) {
        const struct bbolt_overlay *over = &p->c->overlay[p->overlay_at];
        if (over->table != p->table) break;
        int order = key == NULL ? -1 : bytes_cmp(over->key, *key);
        if (order > 0) break;
        if (order == 0) *hidden = true;
        int rc = over->value.data == NULL ? 0 : put(p, over->key, over->value);
        if (rc < 0) return rc;
    }
    return 0;
}

static int end_table(struct pusher *p)
{
    bool hidden = false;
    int rc = p->filling ? put_overlay(p, NULL, &hidden) : 0;
    p->filling = false;
    return rc;
}

static int begin_table(struct pusher *p, enum table t)
{
    int rc = end_table(p);
    if (rc < 0) return rc;
    p->filling = true;
    p->table = t;
    p->begun |= 1U << t;
    p->overlay_at = 0;
    while (p->overlay_at < p->c->overlay_count && p->c->overlay[p->overlay_at].table != t)
        p->overlay_at++;
    return 0;
}

/* Puts what comes before the source's next row. Returns 1 if that row is to be copied. */
static int reach(struct pusher *p, enum table t, struct bytes key)
{
    bool hidden = false;
    if (t == TABLE_KEY && p->c->is_revision != NULL && !p->c->is_revision(key)) {
        errmsg_set(p->source_em, "%s is damaged: a key is not a valid revision", p->c->from->path);
        return E_CORRUPT;
    }
    int rc = p->filling && t == p->table ? 0 : begin_table(p, t);
    if (rc == 0) rc = put_overlay(p, &key, &hidden);
    if (t == TABLE_KEY && convert__drops(p->c, p->key_rows++)) hidden = true;
    return rc < 0 ? rc : !hidden;
}

/* Returns how hard to compress a source whose rows take `source_bytes` uncompressed. It may come
 * from a dense store, and must fit the same quota. If that is not known, the default is assumed. */
static enum backend_effort effort_for(const struct convert_opts *o, uint64_t source_bytes)
{
    if (o->dense_bytes != 0) return source_bytes > o->dense_bytes ? BACKEND_DENSE : BACKEND_FAST;
    return source_bytes > APPLY_QUOTA_BYTES_DEFAULT / 2 ? BACKEND_DENSE : BACKEND_TIGHT;
}

/* Ends a tentative attempt if a store of `bytes` would need dense compression. */
static int check_size(struct pusher *p, uint64_t bytes)
{
    p->outgrown = p->tentative && effort_for(p->c->from->o, bytes) == BACKEND_DENSE;
    return p->outgrown ? E_CANCELED : 0;
}

static int check_estimate(struct pusher *p)
{
    const uint64_t total = p->c->from->total_bytes;
    if (!p->tentative || p->row_bytes <= total / SAMPLE_PART) return 0;
    const double ratio = (double)backend_build_bytes(p->build) / (double)p->row_bytes;
    return check_size(p, (uint64_t)(ratio * (double)total));
}

static int push(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct pusher *p = arg;
    convert__expect(p->expected, t, key, value);
    p->row_bytes += key.len + value.len;
    const bool observes = ++p->rows > p->observed_rows && p->c->observe != NULL;
    int rc = observes ? p->c->observe(p->c->observe_arg, t, key, value) : 0;
    if (rc == 0) rc = reach(p, t, key);
    if (rc > 0) rc = put(p, key, value);
    return rc < 0 ? rc : check_estimate(p);
}

static int push_packed(void *arg, const struct row *row, const struct row_head *head)
{
    struct pusher *p = arg;
    convert__expect_packed(p->expected, row);
    int rc = reach(p, TABLE_KEY, row->key);
    if (rc <= 0) return rc;
    p->result->row_count[TABLE_KEY]++;
    if (p->packer != NULL) return convert__packer_put_packed(p->packer, row, head, p->em);
    return backend_build_put_packed(p->build, row, head, p->em);
}

/* Tables that had no row of their own. */
static int push_rest(struct pusher *p)
{
    int rc = 0;
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
        if ((p->begun & 1U << t) == 0) rc = begin_table(p, (enum table)t);
    }
    return rc == 0 ? end_table(p) : rc;
}

/* Makes the builder. Unless it `keeps_rows`, a packer compresses for it on several cores. */
static int begin_build(struct pusher *p, struct disk_file *file, struct backend_encoding encoding,
                       bool keeps_rows)
{
    const struct convert_source *from = p->c->from;
    const struct convert_opts *o = from->o;
    const bool packs = o->parallel != NULL && backend_encoding_compresses(encoding) && !keeps_rows;
    const struct backend_encoding plain = {encoding.format, BACKEND_COMPRESSION_NONE};
    const enum backend_effort effort = p->tentative ? BACKEND_TIGHT : p->effort;
    /* A compressed row cannot grow, so its uncompressed size is no reason for a slower codec. */
    const enum backend_effort retry_effort = p->c->densely ? BACKEND_DENSE : BACKEND_TIGHT;
    const struct convert__packing how = {encoding, effort, retry_effort};
    const int rc = backend_build_new(o->alloc, o->disk, file, packs ? plain : encoding, &p->build);
    if (rc < 0) return rc;
    backend_build_set_effort(p->build, effort);
    if (p->c->rows == CONVERT_ROWS_SMALLEST && !packs)
        backend_build_set_retried(p->build, row_kept_codecs(encoding), retry_effort);
    return packs ? convert__packer_new(o, p->build, how, &p->packer) : 0;
}

static int check_quota(const struct convert_copy *c, uint64_t bytes, struct errmsg *em)
{
    const struct backend_quota quota = {.bytes = c->quota_bytes};
    return backend_quota_check(&quota, c->from->in_use_bytes, bytes, em);
}

static int fill(struct pusher *p, struct disk_file *file, struct backend_encoding encoding)
{
    const struct convert_copy *c = p->c;
    const bool fresh = c->rows == CONVERT_ROWS_FRESH || c->from->format < 2;
    const unsigned kept = fresh ? 0 : row_kept_codecs(encoding);
    const struct convert_scan scan = {.row = push,
                                      .packed = push_packed,
                                      .kept_codecs = kept,
                                      .arg = p,
                                      .tables = CONVERT_ALL_TABLES,
                                      .for_copy = true};
    int rc = begin_build(p, file, encoding, kept != 0 && c->rows == CONVERT_ROWS_KEPT);
    if (rc == 0) rc = convert_scan(c->from, &scan, p->source_em);
    if (rc == 0) rc = push_rest(p);
    if (rc == 0 && p->packer != NULL) rc = convert__packer_flush(p->packer, p->em);
    convert__packer_free(p->packer);
    if (rc == 0) rc = check_size(p, backend_build_bytes(p->build));
    if (rc == 0) rc = backend_build_end(p->build, p->em);
    if (rc == 0) p->result->bytes = backend_build_bytes(p->build);
    if (rc == 0) rc = check_quota(c, p->result->bytes, p->source_em);
    backend_build_free(p->build);
    return rc;
}

static unsigned format_of_copy(const struct convert_copy *c)
{
    const unsigned from = c->from->format;
    if (from == 0 || c->rows == CONVERT_ROWS_FRESH) return BACKEND_FORMAT_MAX;
    return c->rows == CONVERT_ROWS_KEPT || from == 1 ? from : BACKEND_FORMAT_MAX;
}

int convert__fill_lmdb(const struct convert_copy *c, struct disk_file *file,
                       struct convert__expected *expected, struct convert_result *result,
                       struct convert__faults *why)
{
    const struct convert_source *from = c->from;
    const struct disk *d = from->o->disk;
    const struct backend_encoding encoding = {format_of_copy(c), c->compression};
    const uint64_t bytes = from->format >= 2 ? from->plain_bytes : from->total_bytes;
    struct pusher p = {.c = c,
                       .expected = expected,
                       .result = result,
                       .em = &why->target,
                       .source_em = &why->source,
                       .effort = c->densely ? BACKEND_DENSE : effort_for(from->o, bytes)};
    struct pusher first = p;
    first.tentative = p.effort == BACKEND_DENSE && !c->densely && from->bbolt != NULL &&
                      row_effort_matters(encoding);
    int rc = fill(&first, file, encoding);
    if (!first.outgrown) return rc;
    for (enum table t = 0; t < TABLE_COUNT; t++) {
        convert__expect_again(expected, t);
        result->row_count[t] = 0;
    }
    p.observed_rows = first.rows;
    rc = d->truncate(d->arg, file, 0);
    return rc < 0 ? rc : fill(&p, file, encoding);
}
