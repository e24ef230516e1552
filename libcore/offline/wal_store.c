/* A look at the store beside a log. */
#include "offline/wal_store.h"

#include "base/err.h"
#include "offline/db_rows.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "wal/wal_read.h"

enum { FIELD_CLUSTER_VERSION_SET = 1300 /* of InternalRaftRequest */ };

int offline_store_applied(const struct offline_opts *o, const char *data_dir, uint64_t *out,
                          uint64_t *term, struct errmsg *em)
{
    struct offline_db *db = NULL;
    uint64_t index = 0;
    uint64_t of = 0;
    int rc = offline_db_open(o, data_dir, &db, em);
    if (rc == 0) rc = offline__meta_u64(db, "consistent_index", &index, em);
    if (rc == 0) rc = offline__meta_u64(db, "term", &of, em);
    offline_db_close(db);
    if (rc == E_NOENT) rc = 0;
    if (rc == 0) *out = index;
    if (rc == 0 && term != NULL) *term = of;
    return rc;
}

static void backlog_add(struct offline_backlog *b, struct bytes request)
{
    struct pb_reader r = pb_reader_of(request);
    struct pb_field f;
    while (pb_next(&r, &f) == 1)
        b->sets_version |= f.number == FIELD_CLUSTER_VERSION_SET;
}

int offline_log_backlog(const struct offline_opts *o, const char *wal_dir, uint64_t applied,
                        struct offline_backlog *out, struct errmsg *em)
{
    const struct wal_opts wo = {.disk = o->disk, .alloc = o->alloc};
    struct offline_backlog b = {0};
    struct wal_reader *r = NULL;
    struct wal_view v;
    struct pb_entry e;
    int rc = wal_reader_open(&wo, wal_dir, applied, &r, em);
    if (rc < 0) return rc;
    while ((rc = wal_reader_next(r, &v, em)) == 0) {
        if (v.type != WAL_ENTRY || pb_entry_decode(v.data, &e) < 0) continue;
        if (e.index > applied && e.data.len > 0) backlog_add(&b, e.data);
    }
    wal_reader_close(r);
    if (rc != E_NOTFOUND && rc != E_EOF) return rc;
    *out = b;
    return 0;
}
