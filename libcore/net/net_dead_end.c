/* The targets for which the proxy has opened a tunnel that led nowhere. A proxy may confirm a
 * tunnel and then lose it, or intercept TLS; and a member refuses a peer's certificate that comes
 * from the proxy's address. */
#include "base/crc32c.h"
#include "net/route_int.h"

enum { DEAD_ENDS_MAX = 64 }; /* then the oldest is replaced */

static const uint64_t MEMORY_NS = 10ULL * 60 * 1000 * 1000 * 1000;

struct dead_end {
    uint32_t target;
    uint64_t until_ns;
};

/* Process-wide, because a member dials the same peer from several loops, some of them brief. */
static struct mutex lock = {PTHREAD_MUTEX_INITIALIZER};
static struct dead_end dead_ends[DEAD_ENDS_MAX];

/* Returns the entry of `target`, or else the oldest. */
static struct dead_end *entry_of(uint32_t target)
{
    struct dead_end *oldest = dead_ends;
    for (struct dead_end *e = dead_ends; e < dead_ends + DEAD_ENDS_MAX; e++) {
        if (e->target == target) return e;
        if (e->until_ns < oldest->until_ns) oldest = e;
    }
    return oldest;
}

uint32_t net__target_of(const struct net_address *address)
{
    return crc32c(bytes_str(address->place));
}

bool net__is_dead_end(const struct net_conn *c)
{
    mutex_lock(&lock);
    const struct dead_end e = *entry_of(c->route.target);
    mutex_unlock(&lock);
    return e.target == c->route.target && e.until_ns > loop_now_ns(c->net->loop);
}

bool net_blame_route(struct net_conn *c)
{
    if (c->route.kind == NET_ROUTE_NO_CHOICE) return false;
    bool tunnel = c->route.kind == NET_ROUTE_TUNNEL;
    mutex_lock(&lock);
    struct dead_end *e = entry_of(c->route.target);
    if (tunnel || e->target == c->route.target)
        *e = (struct dead_end){c->route.target, tunnel ? loop_now_ns(c->net->loop) + MEMORY_NS : 0};
    mutex_unlock(&lock);
    return tunnel;
}

void net__judge_route(struct net_conn *c)
{
    if (c->route.kind == NET_ROUTE_NO_CHOICE || c->has_input) return;
    uint64_t waited_ms = (loop_now_ns(c->net->loop) - c->route.opened_ns) / 1000000;
    if (c->error != 0 || waited_ms >= NET_HEAD_START_MS) (void)net_blame_route(c);
}
