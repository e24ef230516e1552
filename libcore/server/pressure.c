/* See pressure.h. */
#include "server/pressure.h"

#include "base/err.h"
#include "base/poison.h"
#include "config/size.h"
#include "os/cgroup.h"
#include "os/heap.h"
#include "os/pool.h"
#include "os/proc.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"

enum {
    LARGE_PERCENT = 90,
    GROWTH_PERCENT = 100,
    RELIEF_PERCENT = 5,    /* below where a step began it ends */
    WARNING_PERCENT = 2,   /* the same of a warning */
    RESERVE_LOG_MS = 5000, /* between two lines, since a store at a bound crosses it often */
    TIDY_MS = 5000,
    SLACK_BYTES = 4 << 20, /* and this share of what is in use, may be freed without a trim */
    SLACK_SHARE = 16,
    TRIM_MS = 1000 /* between two times that free memory is given back to the system */
};

/* --- pure ------------------------------------------------------------------------------------------- */

static bool reaches(uint64_t used, uint64_t whole, unsigned percent)
{
    return (double)used * 100 >= (double)whole * percent;
}

enum rpc_shed pressure_shed(enum rpc_shed now, uint64_t used, uint64_t limit)
{
    unsigned growth = GROWTH_PERCENT - (now >= RPC_SHED_GROWTH ? RELIEF_PERCENT : 0);
    unsigned large = LARGE_PERCENT - (now >= RPC_SHED_LARGE ? RELIEF_PERCENT : 0);
    if (reaches(used, limit, growth)) return RPC_SHED_GROWTH;
    return reaches(used, limit, large) ? RPC_SHED_LARGE : RPC_SHED_NOTHING;
}

unsigned pressure_warning(unsigned now, uint64_t used, uint64_t quota)
{
    static const unsigned AT[] = {90, 80};
    for (size_t i = 0; i < sizeof AT / sizeof *AT; i++) {
        if (reaches(used, quota, AT[i] - (now >= AT[i] ? WARNING_PERCENT : 0))) return AT[i];
    }
    return 0;
}

bool pressure_wants_trim(int64_t *least_slack, uint64_t resident, uint64_t used)
{
    const int64_t slack = (int64_t)resident - (int64_t)used;
    if (slack < *least_slack) *least_slack = slack;
    return slack - *least_slack > SLACK_BYTES + (int64_t)(used / SLACK_SHARE);
}

/* --- the store ---------------------------------------------------------------------------------------- */

int64_t server__quota_bytes(const struct server *s)
{
    return apply_quota_bytes(s->config->quota_backend_bytes);
}

void server__note_quota(struct server *s, uint64_t bytes)
{
    ASSERT(server__has_role(ROLE_STORE | ROLE_CONTROL));
    const int64_t quota = server__quota_bytes(s);
    if (quota < 0) return;
    unsigned before = (unsigned)atomic_load(&s->pressure.quota_warning);
    unsigned warning = pressure_warning(before, bytes, (uint64_t)quota);
    if (warning == before) return;
    atomic_store(&s->pressure.quota_warning, (int)warning);
    if (warning > before) {
        LOG(s->log, LOG_WARN, "the store is approaching its quota; compact and defragment it",
            LOGF_UINT("percent", warning), LOGF_UINT("bytes", bytes),
            LOGF_INT("quota-size-bytes", quota));
    }
}

/* Returns the limit for node/node_admit.h, which cannot begin or cease to have one. */
static uint64_t admitted_bytes(const struct config *c, uint64_t limit)
{
    return limit == 0 && c->memory_limit_follows ? INT64_MAX : limit;
}

struct node_admit *server__admit_init(struct server *s)
{
    const struct config *c = s->config;
    const struct backend_quota quota = server__store_quota(s);
    const uint64_t reserve = quota.reserve_bytes;
    const uint64_t memory_bytes = admitted_bytes(c, c->memory_limit);
    s->pressure.limit = c->memory_limit;
    s->pressure.cgroup_limit = c->memory_limit;
    s->pressure.admit.opts = (struct node_admit_opts){.quota_bytes = quota.bytes,
                                                      .reserve_bytes = reserve,
                                                      .memory_bytes = memory_bytes,
                                                      .apply = node_apply_core(s->apply.node),
                                                      .mvcc = s->mvcc,
                                                      .status = &s->status,
                                                      .alloc = s->alloc};
    s->pressure.admit.cgroup_bytes = config_cgroup_memory_usable();
    s->pressure.admit.store_in_memory = cgroup_charges_files(s->dir.snap);
    s->pressure.files_in_memory = s->pressure.admit.store_in_memory ||
                                  cgroup_charges_files(s->dir.wal);
    if (reserve > 0 && reserve < 4 * c->max_request_bytes) {
        LOG(s->log, LOG_WARN,
            "the quota's reserve holds fewer than four of the largest requests, which may be "
            "rejected before it begins; raise --quota-reserve or --quota-backend-bytes",
            LOGF_UINT("reserve-bytes", reserve));
    }
    return &s->pressure.admit;
}

static void note_reserve(struct server *s, uint64_t now_ns)
{
    static const char *const REJECTED[] = {
        [NODE_RESERVE_NO_LARGE] = "large writes",
        [NODE_RESERVE_NO_NEW_KEYS] = "large writes and new keys",
        [NODE_RESERVE_NO_UPDATES] = "large writes, new keys and updates"};
    struct pressure *p = &s->pressure;
    const int stage = (int)node_admit_tick(&p->admit);
    atomic_store(&p->reserve, stage);
    if (stage == p->reserve_logged) return;
    if (!log_limit_admit(&p->reserve_lines, now_ns, RESERVE_LOG_MS * UINT64_C(1000000), 1)) return;
    p->reserve_logged = stage;
    if (stage == NODE_RESERVE_UNUSED) {
        LOG(s->log, LOG_INFO, "the store has left the quota's reserve; accepting all writes");
        return;
    }
    LOG(s->log, LOG_WARN, "the store is within the quota's reserve; delete keys and compact",
        LOGF_STR("rejecting", REJECTED[stage]),
        LOGF_UINT("bytes", apply_store_bytes(p->admit.opts.apply)),
        LOGF_UINT("quota-size-bytes", p->admit.opts.quota_bytes));
}

/* --- memory ------------------------------------------------------------------------------------------- */

static void say(const struct server *s, enum rpc_shed shed, uint64_t used)
{
    static const char *const TEXT[] = {
        [RPC_SHED_NOTHING] = "memory use is well below the limit again; accepting all requests",
        [RPC_SHED_LARGE] = "memory use is approaching the limit; rejecting new streams, new "
                           "watchers, large ranges and large writes",
        [RPC_SHED_GROWTH] = "memory use has reached the limit; also rejecting requests that grow "
                            "the store, and cancelling unread responses; delete keys and compact, "
                            "then defragment"};
    LOG(s->log, shed == RPC_SHED_NOTHING ? LOG_INFO : LOG_WARN, TEXT[shed],
        LOGF_UINT("used-bytes", used), LOGF_UINT("limit-bytes", s->pressure.limit));
}

int server__memory_used(const struct server *s, uint64_t *out)
{
    const int rc = proc_anonymous_bytes(out);
    if (rc != E_UNSUPPORTED) return rc;
    *out = os_heap_used_bytes() + atomic_load(&s->pressure.lmdb_bytes);
    return 0;
}

static int counted_memory(const struct server *s, uint64_t *out)
{
    const int rc = server__memory_used(s, out);
#if POISON_ON || defined(__SANITIZE_THREAD__)
    *out = os_heap_used_bytes(); /* what the sanitizer keeps would exceed any small limit */
#endif
    return rc;
}

static void trim(struct work *w)
{
    struct server *s =
        (struct server *)(void *)((char *)w - offsetof(struct server, pressure.trim));
    struct pressure *p = &s->pressure;
    uint64_t resident = 0;
    pool_trim(s->pool);
    /* Without a free descriptor the cgroup would seem to have no limit. */
    const int rc = proc_anonymous_bytes(&resident);
    if (rc != E_IO) p->admit.cgroup_bytes = config_cgroup_memory_usable();
    if (rc != E_IO && s->config->memory_limit_follows)
        p->cgroup_limit = config_auto_memory_limit(MEMORY_LIMIT_BYTES_MIN);
    if (atomic_exchange(&p->store_closed, false) || p->urgent || rc < 0 ||
        pressure_wants_trim(&p->least_slack, resident, os_heap_used_bytes())) {
        os_heap_trim();
        if (proc_anonymous_bytes(&resident) == 0)
            p->least_slack = (int64_t)resident - (int64_t)os_heap_used_bytes();
    }
    atomic_store(&p->trimming, false);
}

/* Takes back what stalled clients hold; what was freed counts until the system has it back. */
static void reclaim_soon(struct server *s, bool urgent)
{
    uint64_t now = s->clock.mono_ns(s->clock.arg);
    if (now - s->pressure.trimmed_ns < TRIM_MS * UINT64_C(1000000)) return;
    if (atomic_exchange(&s->pressure.trimming, true)) return;
    s->pressure.trimmed_ns = now;
    if (atomic_load(&s->pressure.shed) == RPC_SHED_GROWTH)
        server__call_io(s, conn_set_shed_stalled);
    s->pressure.urgent = urgent;
    s->pressure.trim.run = trim;
    workers_put(s->workers, &s->pressure.trim);
}

/* Idle blocks count as used, so they get only a small share of a limit. */
static size_t idle_bytes_max(uint64_t limit)
{
    enum { SHARE = 64 };
    return limit == 0 ? SIZE_MAX : (size_t)(limit / SHARE);
}

static void follow_cgroup(struct server *s)
{
    struct pressure *p = &s->pressure;
    const uint64_t limit = p->cgroup_limit;
    if (limit == p->limit) return;
    LOG(s->log, LOG_INFO, "the cgroup's memory limit has changed; --memory-limit=auto follows it",
        LOGF_UINT("limit-bytes", limit), LOGF_UINT("previous-limit-bytes", p->limit));
    p->limit = limit;
    p->admit.opts.memory_bytes = admitted_bytes(s->config, limit);
    loop_timer_start(p->timer, 0, limit == 0 ? 0 : PRESSURE_LOOK_MS);
}

static void measure_for_deletions(struct server *s)
{
    struct node_admit *a = &s->pressure.admit;
    uint64_t used = 0;
    if (a->cgroup_bytes == 0 || counted_memory(s, &used) < 0) return;
    /* On tmpfs each write takes from the limit, so the figure of the last trim() is too old. */
    const uint64_t usable = s->pressure.files_in_memory ? config_cgroup_memory_usable() : 0;
    if (usable != 0) a->cgroup_bytes = usable;
    a->cgroup_used = used;
    a->reusable_bytes = atomic_load(&s->pressure.lmdb_bytes);
}

void server__pressure_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct pressure *p = &s->pressure;
    uint64_t now = s->clock.mono_ns(s->clock.arg);
    note_reserve(s, now);
    follow_cgroup(s);
    measure_for_deletions(s);
    pool_tick(s->pool, idle_bytes_max(p->limit));
    /* The heap comes a tick after the I/O threads, so that it has their blocks. */
    if (p->tidying) reclaim_soon(s, false);
    p->tidying = now - p->tidied_ns >= TIDY_MS * UINT64_C(1000000);
    if (!p->tidying) return;
    p->tidied_ns = now;
    server__call_io(s, conn_set_trim);
}

static void look(void *arg)
{
    struct server *s = arg;
    uint64_t used = 0;
    if (counted_memory(s, &used) < 0) return;
    enum rpc_shed before = (enum rpc_shed)atomic_load(&s->pressure.shed);
    enum rpc_shed shed = pressure_shed(before, used, admitted_bytes(s->config, s->pressure.limit));
    const uint64_t refused = atomic_load(&s->pressure.refused);
    atomic_store(&s->pressure.admit.memory_used, used);
    if (shed != RPC_SHED_NOTHING || refused != s->pressure.refused_seen) reclaim_soon(s, true);
    s->pressure.refused_seen = refused;
    if (shed == before) return;
    atomic_store(&s->pressure.shed, (int)shed);
    say(s, shed, used);
}

int server__pressure_start(struct server *s, struct errmsg *em)
{
    const uint64_t limit = s->config->memory_limit;
    if (limit == 0 && !s->config->memory_limit_follows) return 0;
    uint64_t used = 0;
    int rc = server__memory_used(s, &used);
    if (rc < 0 && limit > 0) {
        errmsg_set(em, "--memory-limit needs /proc/self/statm, which cannot be read");
        return rc;
    }
    rc = loop_timer_open(s->control.loop, look, s, &s->pressure.timer);
    if (rc < 0) return rc;
    if (limit > 0) loop_timer_start(s->pressure.timer, 0, PRESSURE_LOOK_MS);
    return 0;
}
