/* The schedule of automatic compaction. The noted revisions are a queue, whose front is the one
 * that is old enough. */
#include "maintenance/compaction.h"

#include <string.h>

#include "base/assert.h"
#include "base/err.h"

#define REVISION_NS    INT64_C(300000000000) /* between two checks by revision */
#define REVS_BYTES_MAX ((size_t)64 << 20)    /* 8 million checks: a century of them */

enum { CHECKS_PER_PERIOD = 10 };

static int64_t hour_at_most(int64_t ns)
{
    return ns < HOUR_NS ? ns : HOUR_NS;
}

void maintenance_compaction_init(struct maintenance_compaction *a, const struct alloc *alloc,
                                 enum maintenance_compaction_mode mode, int64_t retention,
                                 int64_t now_ns)
{
    ASSERT(retention > 0);
    *a = (struct maintenance_compaction){
        .mode = mode, .retention = retention, .interval_ns = REVISION_NS, .last_ns = now_ns};
    buf_init(&a->revs, alloc, REVS_BYTES_MAX);
    if (mode == MAINTENANCE_REVISION) return;
    a->wait_ns = retention;
    a->interval_ns = hour_at_most(retention) / CHECKS_PER_PERIOD;
    if (a->interval_ns == 0) a->interval_ns = 1;
    a->keep = (size_t)(retention / a->interval_ns) + 1;
}

void maintenance_compaction_deinit(struct maintenance_compaction *a)
{
    buf_deinit(&a->revs);
}

static size_t noted(const struct maintenance_compaction *a)
{
    return a->revs.len / sizeof(int64_t);
}

/* Drops the front once it is the larger half. */
static void forget(struct maintenance_compaction *a)
{
    if (noted(a) - a->first > a->keep) a->first++;
    if (a->first <= noted(a) / 2) return;
    size_t left = a->revs.len - a->first * sizeof(int64_t);
    memmove(a->revs.data, a->revs.data + a->first * sizeof(int64_t), left);
    a->revs.len = left;
    a->first = 0;
}

int maintenance_compaction_note(struct maintenance_compaction *a, int64_t rev)
{
    if (a->mode == MAINTENANCE_REVISION) return 0;
    int rc = buf_put(&a->revs, &rev, sizeof rev);
    if (rc == 0) forget(a);
    return rc;
}

int64_t maintenance_compaction_check(struct maintenance_compaction *a, int64_t rev, int64_t now_ns)
{
    if (a->mode == MAINTENANCE_REVISION) {
        int64_t at = rev - a->retention;
        return at <= 0 || at == a->last_rev ? 0 : at;
    }
    if (noted(a) == a->first) return 0;
    int64_t at;
    memcpy(&at, a->revs.data + a->first * sizeof at, sizeof at);
    if (now_ns - a->last_ns < a->wait_ns || at == a->last_rev) return 0;
    a->wait_ns = hour_at_most(a->retention);
    return at;
}

void maintenance_compaction_done(struct maintenance_compaction *a, int64_t rev, int64_t now_ns)
{
    a->last_rev = rev;
    a->last_ns = now_ns;
}
