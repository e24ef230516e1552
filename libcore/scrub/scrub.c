/* A pass of the scrubber: the store, then the WAL (scrub/scrub.h). */
#include "base/assert.h"
#include "base/err.h"
#include "base/log.h"
#include "scrub/scrub_int.h"

#define SECOND_NS INT64_C(1000000000)
#define RETRY_NS  SECOND_NS /* counts as the time of a slice that has failed */

/* Of the progress. The schedule aims at the end of the interval, and the WAL ends before that. */
enum { STORE_SHARE = 700000, WAL_SHARE = 200000 };

static int64_t mono_ns(const struct scrub *s)
{
    const struct clock *c = s->opts.wal->clock;
    return (int64_t)c->mono_ns(c->arg);
}

static int64_t wall_s(const struct scrub *s)
{
    const struct clock *c = s->opts.wal->clock;
    return (int64_t)(c->wall_ns(c->arg) / SECOND_NS);
}

void scrub_init(struct scrub *s, const struct scrub_opts *opts, struct backend_lmdb *store)
{
    ASSERT(opts->interval_ns >= 0);
    *s = (struct scrub){.opts = *opts};
    if (opts->interval_ns == 0) return;
    struct maintenance_scrub_past past = {.age_ns = -1, .running = scrub__load(s)};
    const int64_t began_s = atomic_load(&s->status.began_s);
    if (began_s > 0 && began_s <= wall_s(s)) past.age_ns = (wall_s(s) - began_s) * SECOND_NS;
    /* So that a member that never gets to a pass is seen to be overdue. */
    if (began_s == 0) atomic_store(&s->status.began_s, wall_s(s));
    maintenance_scrub_init(&s->schedule, opts->interval_ns, past, mono_ns(s));
    backend_scrub_seek(store, &s->store);
}

int64_t scrub_due_ns(const struct scrub *s)
{
    return s->opts.interval_ns == 0 ? INT64_MAX : s->schedule.due_ns;
}

static void begin_pass(struct scrub *s, struct backend_lmdb *store)
{
    s->store = (struct backend_scrub_place){.table = 0};
    s->wal = (struct scrub_wal_place){.seq = 0};
    s->dirty = s->wal_dirty = false;
    backend_scrub_seek(store, &s->store);
    atomic_store(&s->status.began_s, wall_s(s));
    atomic_store(&s->status.progress, 0);
}

static void end_pass(struct scrub *s)
{
    atomic_store(&s->status.wal_damaged, s->wal_dirty);
    if (!s->dirty) atomic_store(&s->status.clean_s, wall_s(s));
    LOG(s->opts.wal->log, s->dirty ? LOG_WARN : LOG_INFO,
        s->dirty ? "finished a scrub that has found damage" : "finished a scrub; all is intact",
        LOGF_DURATION("took", mono_ns(s) - s->schedule.began_ns));
}

/* Returns true for an error that is the process's, and so says nothing about the data. */
static bool is_passing(int rc)
{
    return rc == E_NOMEM || rc == E_FILES || rc == E_FILES_GONE;
}

/* One failed read may be the fault of the path to the device, so a verdict takes two. */
static void warn_of_retry(const struct scrub *s, const struct errmsg *em)
{
    LOG(s->opts.wal->log, LOG_WARN, "a read of the scrubber has failed; reading again",
        LOGF_STR("error", em->text));
}

static int step_store(struct scrub *s, struct backend_lmdb *store, uint32_t *progress,
                      struct errmsg *em)
{
    struct backend_scrub_slice slice;
    int rc = backend_scrub(store, s->opts.reads, SCRUB__SLICE_BYTES, &slice, em);
    if (rc < 0 && !is_passing(rc)) {
        warn_of_retry(s, em);
        rc = backend_scrub(store, s->opts.reads, SCRUB__SLICE_BYTES, &slice, em);
    }
    if (rc < 0) return rc == E_IO ? E_CORRUPT : rc;
    s->store = slice.place;
    *progress = slice.place.rows >= slice.total_rows
                    ? STORE_SHARE
                    : (uint32_t)(slice.place.rows * STORE_SHARE / slice.total_rows);
    return 0;
}

static int step_wal(struct scrub *s, raft_index synced, uint32_t *progress, struct errmsg *em)
{
    const struct scrub_wal_place before = s->wal;
    uint32_t part = 0;
    int rc = scrub__wal(s, synced, &part, em);
    if (rc < 0 && !is_passing(rc)) {
        warn_of_retry(s, em);
        s->wal = before;
        rc = scrub__wal(s, synced, &part, em);
    }
    if (is_passing(rc)) {
        s->wal = before;
        return rc;
    }
    *progress = part == MAINTENANCE_SCRUB_WHOLE
                    ? part
                    : STORE_SHARE + part / (MAINTENANCE_SCRUB_WHOLE / WAL_SHARE);
    if (rc == 0) return 0;
    s->dirty = s->wal_dirty = true;
    atomic_store(&s->status.wal_damaged, true);
    LOG(s->opts.wal->log, LOG_ERROR, "the WAL is damaged", LOGF_STR("error", em->text),
        LOGF_STR("advice", "its next start may fail; check the disk, take a backup, and in a "
                           "cluster replace this member"));
    return 0;
}

/* A pass that was running goes on from where this ends. */
int scrub_recheck(struct scrub *s, struct backend_lmdb *store, bool first)
{
    struct errmsg reported_before = {""};
    uint32_t progress = 0;
    if (first) {
        s->store = (struct backend_scrub_place){.table = 0};
        backend_scrub_seek(store, &s->store);
    }
    const int rc = step_store(s, store, &progress, &reported_before);
    return rc < 0 ? rc : s->store.table < TABLE_COUNT;
}

int scrub_step(struct scrub *s, struct backend_lmdb *store, raft_index synced, struct errmsg *em)
{
    const int64_t start_ns = mono_ns(s);
    if (maintenance_scrub_begin(&s->schedule, start_ns)) begin_pass(s, store);
    uint32_t progress = atomic_load(&s->status.progress) % MAINTENANCE_SCRUB_WHOLE;
    int rc = s->store.table < TABLE_COUNT ? step_store(s, store, &progress, em)
                                          : step_wal(s, synced, &progress, em);
    const int64_t now_ns = mono_ns(s);
    maintenance_scrub_sliced(&s->schedule, progress, rc < 0 ? RETRY_NS : now_ns - start_ns, now_ns);
    if (rc == E_CORRUPT) {
        /* The store that replaces it is read from its beginning, and may well be clean. */
        s->store = (struct backend_scrub_place){.table = 0};
    } else if (rc < 0) {
        LOG(s->opts.wal->log, LOG_WARN, "the scrub cannot go on", LOGF_STR("error", em->text));
    }
    if (!s->schedule.running) end_pass(s);
    atomic_store(&s->status.progress, progress);
    if (maintenance_scrub_saves(&s->schedule, synced, s->dirty, now_ns)) scrub_save(s);
    return rc == E_CORRUPT ? rc : 0;
}
