/* The memory limit. Every block of the proxy comes from one allocator that counts it, so that no
 * buffer can be forgotten. As the count grows:
 *
 *    75 %  new calls, requests and watchers are refused, and stalled responses are cancelled
 *    90 %  large blocks are refused, which fails the one call that needs such a block
 *   100 %  all blocks are refused, which may also cost a connection
 *
 * Each client connection has at most 128 ranges, transactions and writes with prev_kv in flight,
 * and none begins while 16 MiB of responses are unread. Streams, and range responses above 4 MiB,
 * pass at the client's pace; one that is not read takes about 1.5 MiB. */
#include "proxy/proxy_int.h"

#include "base/assert.h"

enum {
    DEFAULT_LIMIT_BYTES = 512 * 1024 * 1024,
    /* The default grows with the connections, whose number has a limit of its own. */
    DEFAULT_CONNECTION_BYTES = 64 * 1024,
    TLS_SESSION_BYTES = 32 * 1024, /* an estimate; the TLS library has its own allocator */
    BUSY_PERCENT = 75,
    LARGE_PERCENT = 90,
    LARGE_BYTES = 64 * 1024,
    STORE_SHARE = 8, /* the cache, leased values and watch positions each take an eighth at most */
    SHED_MS = 250,
    STALLED_MS = 2000, /* as at a member */
    WARNING_S = 10
};

size_t proxy__memory_used(const struct proxy *p)
{
    return atomic_load_explicit(&p->memory.used, memory_order_relaxed);
}

size_t proxy__memory_limit(const struct proxy *p)
{
    return atomic_load_explicit(&p->memory.limit, memory_order_relaxed);
}

size_t proxy__memory_share(const struct proxy *p, size_t most)
{
    size_t share = proxy__memory_limit(p) / STORE_SHARE;
    return share < most ? share : most;
}

static bool fits(const struct proxy *p, size_t more, unsigned percent)
{
    size_t bound = proxy__memory_limit(p) / 100 * percent;
    size_t used = proxy__memory_used(p);
    return used <= bound && more <= bound - used;
}

static void *resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    struct proxy *p = arg;
    const struct alloc *system = p->memory.system;
    if (new_bytes > old_bytes &&
        !fits(p, new_bytes - old_bytes, new_bytes >= LARGE_BYTES ? LARGE_PERCENT : 100))
        return NULL;
    void *block = system->resize(system->arg, old, old_bytes, new_bytes);
    if (block != NULL || new_bytes == 0) /* the difference wraps around for a block that shrinks */
        atomic_fetch_add_explicit(&p->memory.used, new_bytes - old_bytes, memory_order_relaxed);
    return block;
}

void *proxy__hold(struct proxy *p, size_t bytes, size_t zero_bytes)
{
    ASSERT(zero_bytes <= bytes);
    void *block = fits(p, bytes, BUSY_PERCENT) ? alloc_new(p->alloc, bytes) : NULL;
    return block == NULL ? NULL : memset(block, 0, zero_bytes);
}

void proxy__release(struct proxy *p, void *block, size_t bytes)
{
    alloc_free(p->alloc, block, bytes);
}

bool proxy__memory_busy(const struct proxy *p)
{
    return !fits(p, 0, BUSY_PERCENT);
}

void proxy__count_connection(struct proxy *p, bool tls, int by)
{
    p->conn_count += (size_t)by;
    if (tls) atomic_fetch_add(&p->memory.used, (size_t)by * TLS_SESSION_BYTES);
    if (p->opts.memory_limit == 0)
        p->memory.limit = DEFAULT_LIMIT_BYTES + p->conn_count * DEFAULT_CONNECTION_BYTES;
}

static void on_timer(void *arg)
{
    struct proxy *p = arg;
    uint64_t now = proxy__now();
    p->memory.armed_ns = GRPC_NEVER;
    if (!proxy__memory_busy(p)) return;
    if (log_limit_admit(&p->memory.warnings, now, WARNING_S * PROXY_SECOND_NS, 1)) {
        LOG(p->opts.log, LOG_WARN,
            "memory use is near the limit; rejecting new calls and cancelling unread responses",
            LOGF_UINT("used-bytes", proxy__memory_used(p)),
            LOGF_UINT("limit-bytes", proxy__memory_limit(p)),
            LOGF_STR("advice", "raise --memory-limit, or add proxies"));
    }
    proxy__conns_shed(p, STALLED_MS * PROXY_MS_NS);
    proxy__memory_check(p);
}

void proxy__memory_check(struct proxy *p)
{
    if (p->memory.armed_ns == GRPC_NEVER && proxy__memory_busy(p))
        proxy__arm(p->memory.timer, &p->memory.armed_ns, proxy__now() + SHED_MS * PROXY_MS_NS);
}

int proxy__memory_open(struct proxy *p)
{
    struct memory *m = &p->memory;
    m->system = p->opts.alloc;
    m->counted = (struct alloc){.resize = resize, .arg = p};
    m->limit = p->opts.memory_limit > 0 ? p->opts.memory_limit : DEFAULT_LIMIT_BYTES;
    m->armed_ns = GRPC_NEVER;
    p->opts.alloc = &m->counted;
    return loop_timer_open(p->loop, on_timer, p, &m->timer);
}

void proxy__memory_close(struct proxy *p)
{
    ASSERT(proxy__memory_used(p) == 0);
    if (p->memory.timer != NULL) loop_timer_close(p->memory.timer);
    p->opts.alloc = p->memory.system;
}
