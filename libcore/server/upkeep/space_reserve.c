/* The reserves: the ballast, and what the WAL has allocated or keeps; see space.h.
 *
 * No system call reports how many of ext4's reserved blocks root may use, so the member counts them
 * only as far as a trial allocation has reached. The ballast is allocated in pieces, because btrfs
 * frees an allocation only when none of it is left in the file.
 *
 * Rejected:
 * - Counting only the requests in flight. One that has timed out still waits for the WAL. So the
 *   count also keeps rejected requests until the WAL is idle, and a hung WAL on a nearly full disk
 *   can raise NOSPACE early.
 * - A fixed ballast. Accepted but uncommitted data reaches 64 MiB and more under a fast import. */
#include <inttypes.h>
#include <stdio.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "os/disk.h"
#include "os/disk_reserve.h"
#include "server/role.h"
#include "server/server_int.h"
#include "snap/marker.h"

#define RELEASE_BYTES (4 * NODE_MIB) /* of ballast for one more try */
#define LAST_BYTES    (4 * NODE_MIB) /* that only small entries may use */
#define MEASURE_BYTES (NODE_MIB / 4) /* written between two measurements */
#define NS_PER_MS     UINT64_C(1000000)

enum {
    SMALL_BYTES = 16 * 1024,  /* in the store, of a write that is never held back for the store */
    RECORDS_BYTES = 8 * 1024, /* a hard state and a snapshot record of the largest cluster */
    BALLAST_KEPT_MS = 10000,  /* after it was last needed, a grown ballast shrinks again */
    SNAPSHOT_AGAIN_MS = 1000
};

_Static_assert(NODE_LEFT_FREE_BYTES >= BACKEND_BALLAST_PIECE_BYTES,
               "a release of that size frees a piece of the ballast");

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

static int64_t ballast_bytes(const struct server *s)
{
    return (int64_t)atomic_load(&s->space.ballast_bytes);
}

static int64_t backlog_bytes(const struct server *s)
{
    return (int64_t)atomic_load(&s->space.backlog.bytes);
}

static bool resize_ballast(struct server *s, int64_t bytes)
{
    if (bytes < 0) bytes = 0;
    server__disk_enter(s, &s->space.resizes);
    int rc = backend_ballast_resize(s->disk, s->space.ballast_path, (uint64_t)bytes, NULL);
    server__disk_leave(&s->space.resizes);
    if (rc < 0) return false;
    atomic_store(&s->space.ballast_bytes, (uint64_t)bytes);
    return true;
}

/* The ballast is on the store's disk. If the WAL has another, it must not wait for that one. */
static bool ballast_may_block(const struct server *s)
{
    return !s->space.same_disk && server__disk_running_ns(s, &s->store.calls) > 0;
}

/* Returns false when there was nothing to release. */
static bool release_ballast(struct server *s, int64_t bytes)
{
    return ballast_bytes(s) > 0 && resize_ballast(s, ballast_bytes(s) - bytes);
}

static void note_wal_room(struct server *s)
{
    atomic_store(&s->space.wal_room, wal_room(s->wal.writer.wal));
}

/* --max-wals 0 asks for every segment to be kept. */
static size_t purge_wal(struct server *s)
{
    size_t removed = 0;
    if (s->config->max_wals > 0) (void)wal_purge(&s->wal.opts, s->dir.wal, 1, &removed, NULL);
    return removed;
}

/* Frees what the WAL can spare at once. Returns false when that is nothing. */
static bool release_wal(struct server *s)
{
    uint64_t before = wal_room(s->wal.writer.wal);
    atomic_store(&s->space.refused, true);
    wal_shrink(s->wal.writer.wal, NODE_WAL_FLOOR_BYTES);
    note_wal_room(s);
    return purge_wal(s) > 0 || wal_room(s->wal.writer.wal) < before;
}

/* --- messages to the actors ------------------------------------------------------------------- */

struct space_call {
    struct call_item call; /* first */
    raft_index index;
};

static void on_snapshot_wanted(struct server *s, struct call_item *call)
{
    struct space_call *c = (struct space_call *)(void *)call;
    node_apply_snapshot_soon(s->apply.node, c->index);
    alloc_free(s->alloc, c, sizeof *c);
}

void server__space_stall(struct server *s, bool stalled)
{
    ASSERT(server__has_role(ROLE_WAL));
    if (atomic_exchange(&s->space.wal_stalled, stalled) == stalled) return;
    if (stalled) {
        LOG(s->log, LOG_ERROR,
            "the disk is full and the reserve is spent; not acknowledging, voting or campaigning "
            "until space is freed",
            LOGF_STR("data-dir", s->dir.root), LOGF_STR("wal-dir", s->dir.wal));
    } else {
        LOG(s->log, LOG_INFO, "the WAL has space again");
    }
    server__space_changed(s);
}

/* --- reserving for a write -------------------------------------------------------------------- */

static int reserve_wal(struct server *s, uint64_t bytes, size_t count, struct errmsg *em)
{
    int rc = wal_reserve(s->wal.writer.wal, bytes, count, em);
    if (err_kind(rc) == E_NOSPACE && release_wal(s))
        rc = wal_reserve(s->wal.writer.wal, bytes, count, em);
    /* The ballast may give what the store does not need for entries that are already written. */
    int64_t wanted = (int64_t)bytes + NODE_MIB;
    if (err_kind(rc) == E_NOSPACE && s->space.same_disk &&
        ballast_bytes(s) - backlog_bytes(s) >= wanted && release_ballast(s, wanted))
        rc = wal_reserve(s->wal.writer.wal, bytes, count, em);
    return rc;
}

static bool store_can_take(struct server *s, int64_t bytes)
{
    return server__space_measure(s).store_free + ballast_bytes(s) >= bytes + LAST_BYTES;
}

/* Makes sure that the store can commit its backlog and `bytes` more. */
static bool reserve_store(struct server *s, int64_t bytes)
{
    struct space *sp = &s->space;
    int64_t total = backlog_bytes(s) + bytes;
    int64_t wanted = total + NODE_UNCOVERED_BYTES;
    if (wanted > NODE_BALLAST_BYTES) sp->ballast_needed_ns = now_ns(s);
    if (wanted <= ballast_bytes(s)) return true;
    /* In steps, and only while the store keeps space to write the backlog beside it. */
    wanted += NODE_BALLAST_BYTES - wanted % NODE_BALLAST_BYTES;
    bool may_grow = !sp->lent && !ballast_may_block(s) && !atomic_load(&sp->store_short) &&
                    server__space_measure(s).store_free >= wanted - ballast_bytes(s) + total;
    if ((may_grow && resize_ballast(s, wanted)) || bytes <= SMALL_BYTES) return true;
    return store_can_take(s, total) ||
           (sp->same_disk && release_wal(s) && store_can_take(s, total));
}

int server__space_reserve(struct server *s, const struct node_persist *p, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_WAL));
    struct space *sp = &s->space;
    size_t count = p != NULL ? p->entry_count : 0;
    uint64_t wal_bytes = RECORDS_BYTES;
    int64_t store_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        size_t len = rcbuf_bytes(p->entries[i].data).len;
        wal_bytes += len;
        store_bytes += node_space_entry_bytes(len);
    }
    /* A received snapshot also needs its .snap file. */
    if (p != NULL && p->snapshot != NULL &&
        server__space_measure(s).store_free < NODE_LEFT_FREE_BYTES)
        (void)release_ballast(s, NODE_MIB);
    if (!reserve_store(s, store_bytes)) return E_NOSPACE;
    int rc = reserve_wal(s, wal_bytes, count, em);
    if (rc < 0 || count == 0) return rc;
    server__space_written(s, p->entries[count - 1].index, (uint64_t)store_bytes);
    sp->written_bytes += (uint64_t)store_bytes;
    atomic_fetch_sub(&sp->room, store_bytes);
    if (atomic_fetch_sub(&sp->admitted, store_bytes) < store_bytes) atomic_store(&sp->admitted, 0);
    return 0;
}

/* --- maintenance ------------------------------------------------------------------------------ */

static int set_frugal(struct server *s, bool frugal, struct errmsg *em)
{
    if (atomic_exchange(&s->space.frugal, frugal) == frugal) return 0;
    LOG(s->log, frugal ? LOG_WARN : LOG_INFO,
        frugal ? "disk space is short; keeping only the newest WAL segment"
               : "disk space is plentiful again; keeping --max-wals segments");
    if (frugal) server__purge_wal(s);
    return wal_set_segment_bytes(s->wal.writer.wal, frugal ? NODE_FRUGAL_SEGMENT_BYTES : 0, em);
}

static int choose_mode(struct server *s, const struct node_space_facts *v, struct errmsg *em)
{
    bool was_short = atomic_exchange(&s->space.refused, false) || atomic_load(&s->space.frugal);
    return set_frugal(s, node_space_frugal(v, WAL_SEGMENT_BYTES, was_short), em);
}

static void tend_ballast(struct server *s, const struct node_space_facts *v)
{
    int64_t held = ballast_bytes(s);
    if (held > NODE_BALLAST_BYTES) {
        if (now_ns(s) - s->space.ballast_needed_ns > BALLAST_KEPT_MS * NS_PER_MS &&
            backlog_bytes(s) <= NODE_UNCOVERED_BYTES)
            (void)resize_ballast(s, NODE_BALLAST_BYTES);
        return;
    }
    int64_t possible = node_space_ballast_refill(v);
    if (possible > held) (void)resize_ballast(s, possible);
}

static void tend_wal(struct server *s, const struct node_space_facts *v, bool idle)
{
    struct wal *w = s->wal.writer.wal;
    if (atomic_load(&s->space.frugal)) {
        if (idle && wal_room(w) < NODE_FRUGAL_SEGMENT_BYTES) (void)wal_prepare_next(w, NULL);
        return;
    }
    const uint64_t written = wal_segment_seq(w) * WAL_SEGMENT_BYTES + wal_offset(w);
    const int64_t step = (int64_t)wal_extension_bytes(w);
    if (node_space_wal_grows(v, (int64_t)written, idle) &&
        node_space_affords_segment(v, step > 0 ? step : WAL_SEGMENT_BYTES))
        (void)(step > 0 ? wal_extend(w, NULL) : wal_prepare_next(w, NULL));
}

/* A snapshot lets the older segments go. Its commit also clears entries that changed nothing from
 * the backlog. */
static void ask_for_snapshot(struct server *s)
{
    struct space *sp = &s->space;
    raft_index index = wal_release_index(s->wal.writer.wal);
    raft_index last = wal_last_index(s->wal.writer.wal);
    if (index == 0 || last < index) {
        sp->snapshot_asked_ns = 0;
        return;
    }
    if (now_ns(s) - sp->snapshot_asked_ns < SNAPSHOT_AGAIN_MS * NS_PER_MS) return;
    sp->snapshot_asked_ns = now_ns(s);
    struct space_call *c = server__need(s, sizeof *c);
    c->index = last;
    c->call.run = on_snapshot_wanted;
    server__apply_post(s, &c->call.input, APPLY_IN_CALL, false);
}

static void report_low(struct server *s, const struct node_space_facts *v)
{
    struct space *sp = &s->space;
    bool low = node_space_room(v) <= 0 && !sp->lent;
    if (low && !sp->low) {
        LOG(s->log, LOG_WARN, "the disk is nearly full", LOGF_INT("free-bytes", v->store_free),
            LOGF_INT("wal-free-bytes", v->wal_free));
        server__space_changed(s);
    }
    sp->low = low;
}

uint64_t server__space_poll_ms(const struct server *s)
{
    return atomic_load(&s->space.room) >= NODE_PLENTY_BYTES ? SPACE_POLL_RARE_MS : SPACE_POLL_MS;
}

int server__space_tend(struct server *s, bool idle, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_WAL));
    struct space *sp = &s->space;
    uint64_t now = now_ns(s);
    note_wal_room(s);
    if (idle) atomic_store(&sp->admitted, 0);
    bool due = sp->written_bytes >= MEASURE_BYTES || atomic_load(&sp->room) <= 0 ||
               atomic_load(&sp->refused) || now - sp->measured_ns >= SPACE_POLL_MS * NS_PER_MS / 2;
    /* Another disk at the same path says nothing about this member's space. */
    if (due && !disk_guard_check(&s->guard)) {
        struct node_space_facts v = server__space_measure(s);
        report_low(s, &v);
        sp->measured_ns = now;
        sp->written_bytes = 0;
        int rc = choose_mode(s, &v, em);
        if (rc < 0) return rc;
        if (!sp->lent && !atomic_load(&sp->store_short)) {
            if (!ballast_may_block(s)) tend_ballast(s, &v);
            tend_wal(s, &v, idle);
        }
        note_wal_room(s);
    }
    if (atomic_load(&sp->frugal) && !disk_guard_is_gone(&s->guard)) ask_for_snapshot(s);
    return 0;
}

/* --- for the store ---------------------------------------------------------------------------- */

bool server__space_release(struct server *s)
{
    ASSERT(server__has_role(ROLE_STORE));
    struct space *sp = &s->space;
    mutex_lock(&sp->mutex);
    atomic_store(&sp->store_short, true);
    int64_t grown = ballast_bytes(s) - NODE_BALLAST_BYTES;
    bool released = release_ballast(s, grown > RELEASE_BYTES ? grown : RELEASE_BYTES) ||
                    (sp->same_disk && release_wal(s));
    mutex_unlock(&sp->mutex);
    atomic_store(&sp->refused, true);
    if (released) return true;
    if (!atomic_exchange(&sp->store_stalled, true)) server__space_changed(s);
    return false;
}

int server__space_lend(struct server *s, uint64_t bytes, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_STORE));
    struct space *sp = &s->space;
    int64_t wanted = (int64_t)bytes + backlog_bytes(s) + NODE_LEFT_FREE_BYTES;
    struct disk_space unused;
    /* Root may have far more of ext4's reserve than was needed so far. */
    (void)disk_reserve_space(s->dir.member, (uint64_t)wanted, &unused);
    mutex_lock(&sp->mutex);
    int64_t lacking = wanted - server__space_measure(s).store_free;
    if (lacking > 0 && sp->same_disk && release_wal(s))
        lacking = wanted - server__space_measure(s).store_free;
    int64_t spare = ballast_bytes(s) > LAST_BYTES ? ballast_bytes(s) - LAST_BYTES : 0;
    bool fits = lacking <= 0 || (lacking <= spare && release_ballast(s, lacking));
    sp->lent = fits;
    mutex_unlock(&sp->mutex);
    if (fits) return 0;
    errmsg_set(em,
               "%s: a copy of the store needs %" PRId64 " bytes, %" PRId64 " more than are free",
               err_text(E_NOSPACE), wanted, lacking - spare);
    return E_NOSPACE;
}

void server__space_repay(struct server *s)
{
    ASSERT(server__has_role(ROLE_STORE));
    mutex_lock(&s->space.mutex);
    s->space.lent = false;
    mutex_unlock(&s->space.mutex);
}

/* --- life ------------------------------------------------------------------------------------- */

void server__space_init(struct server *s)
{
    mutex_init(&s->space.mutex);
    mutex_init(&s->space.backlog.mutex);
}

void server__space_deinit(struct server *s)
{
    if (ballast_bytes(s) > NODE_BALLAST_BYTES) (void)resize_ballast(s, NODE_BALLAST_BYTES);
    mutex_deinit(&s->space.mutex);
    mutex_deinit(&s->space.backlog.mutex);
}

static int64_t ballast_on_disk(const struct server *s)
{
    struct disk_stat st = {.size_bytes = 0};
    (void)s->disk->stat(s->disk->arg, s->space.ballast_path, &st);
    return (int64_t)st.size_bytes;
}

void server__space_before_boot(struct server *s)
{
    struct space *sp = &s->space;
    struct disk_space disk;
    int n = snprintf(sp->ballast_path, sizeof sp->ballast_path, "%s/ballast", s->dir.member);
    ASSERT(n > 0);
    int64_t held = ballast_on_disk(s);
    if (held > 0 && s->disk->space(s->disk->arg, s->dir.member, &disk) == 0 &&
        disk.free_bytes < NODE_LEFT_FREE_BYTES / 2)
        (void)resize_ballast(s, held - NODE_LEFT_FREE_BYTES);
    atomic_store(&sp->ballast_bytes, 0); /* it may belong to a member that is running */
}

static void recall_alarm(struct server *s)
{
    const struct pb_alarm own = {.member_id = s->member_id, .type = ALARM_NOSPACE};
    s->space.alarm_recorded = snap_marker_exists(s->disk, s->dir.member, SNAP_MARKER_DISK_ALARM);
    atomic_store(&s->status.health.disk_alarm,
                 s->space.alarm_recorded && alarm_find(s->face.alarms, own));
    s->space.others_recorded =
        snap_marker_exists(s->disk, s->dir.member, SNAP_MARKER_OTHERS_DISK_ALARMS);
    atomic_store(&s->status.others_disk_alarms,
                 s->space.others_recorded && alarm_has(s->face.alarms, ALARM_NOSPACE));
}

/* Every write would wait while a whole segment of zeros is written, and again for its sync. */
static void limit_preallocation(struct wal *w)
{
    const char *name = NULL;
    if (os_disk_allocates_slowly(wal_tail_file(w, &name)))
        wal_limit_preallocation(w, NODE_FRUGAL_SEGMENT_BYTES);
}

void server__space_start(struct server *s)
{
    struct space *sp = &s->space;
    struct disk_space store = {0, 0};
    struct disk_space wal = {0, 0};
    (void)s->disk->space(s->disk->arg, s->dir.member, &store);
    (void)s->disk->space(s->disk->arg, s->dir.wal, &wal);
    sp->same_disk = store.device == wal.device;
    sp->ballast_needed_ns = now_ns(s);
    limit_preallocation(s->wal.writer.wal);
    /* An earlier version may have left a ballast without blocks. */
    if (!resize_ballast(s, ballast_on_disk(s))) (void)resize_ballast(s, 0);
    note_wal_room(s);
    struct node_space_facts v = server__space_measure(s);
    if (node_space_cramped(&v)) {
        wal_shrink(s->wal.writer.wal, NODE_FRUGAL_SEGMENT_BYTES);
        atomic_store(&sp->refused, true); /* so that the WAL's thread chooses to be frugal */
        note_wal_room(s);
        v = server__space_measure(s);
    }
    tend_ballast(s, &v);
    server__space_alarms(s, s->face.alarms);
    recall_alarm(s);
    (void)server__space_measure(s);
}
