/* --bootstrap-defrag-threshold-megabytes: the store is defragmented before anything runs, when enough comes back. */
#include "server/server_int.h"

#include <inttypes.h>

#include "base/err.h"
#include "base/err_kind.h"

enum { MEGABYTE = 1024 * 1024 };

int server__boot_defragment(struct server *s, struct errmsg *em)
{
    uint64_t threshold = s->config->bootstrap_defrag_threshold_megabytes;
    struct backend_size size = {0, 0};
    bool must_end = false;
    if (threshold == 0) return 0;
    if (threshold > UINT64_MAX / MEGABYTE) threshold = UINT64_MAX / MEGABYTE;
    int rc = s->store.backend.size(s->store.backend.arg, &size);
    if (rc < 0) return rc;
    uint64_t free_bytes = size.total_bytes - size.in_use_bytes;
    if (free_bytes < threshold * MEGABYTE) {
        LOG(s->log, LOG_INFO, "Skipping defragmentation",
            LOGF_UINT("current-db-size-bytes", size.total_bytes),
            LOGF_UINT("current-db-size-in-use-bytes", size.in_use_bytes),
            LOGF_UINT("bootstrap-defrag-threshold-bytes", threshold * MEGABYTE));
        return 0;
    }
    rc = backend_lmdb_compact(s->store.lmdb, &must_end, em);
    if (err_kind(rc) == E_NOSPACE && !must_end) {
        LOG(s->log, LOG_WARN, "not enough disk space to defragment; starting without",
            LOGF_STR("error", em->text));
        em->text[0] = '\0';
        return 0;
    }
    if (rc < 0) {
        errmsg_prefix(em, "cannot defragment the store %s", s->dir.db);
        return rc;
    }
    uint64_t before = size.total_bytes;
    rc = s->store.backend.size(s->store.backend.arg, &size);
    if (rc < 0) return rc;
    atomic_store(&s->store.db_bytes, size.total_bytes);
    atomic_store(&s->store.db_in_use_bytes, size.in_use_bytes);
    LOG(s->log, LOG_INFO, "finished defragmenting directory", LOGF_STR("path", s->dir.db),
        LOGF_INT("current-db-size-bytes-diff", (int64_t)(size.total_bytes - before)),
        LOGF_UINT("current-db-size-bytes", size.total_bytes));
    return 0;
}
