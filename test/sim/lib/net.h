/* The network between members: it delays, loses, repeats, reorders and cuts, each direction on its own.
 *
 * A snapshot is a message like any other here, but its sender hears what became of it, as from a transport. */
#ifndef TEST_SIM_NET_H
#define TEST_SIM_NET_H

#include "raft/raft.h"
#include "world.h"

enum { NET_HOSTS = 16 }; /* ids 1 .. NET_HOSTS - 1 */

/* How links behave; a slow link adds to the delay. */
struct net_weather {
    int64_t delay_low_us;
    int64_t delay_high_us;
    uint32_t loss_percent;
    uint32_t repeat_percent;
    bool reorders; /* else each link keeps the order */
};

struct net {
    struct world *w;
    const struct alloc *alloc; /* of the messages */
    struct net_weather weather;
    bool cut[NET_HOSTS][NET_HOSTS]; /* from, to */
    int64_t slow_us[NET_HOSTS][NET_HOSTS];
    int64_t last_us[NET_HOSTS][NET_HOSTS]; /* when the last message of the link arrives */
    void (*arrive)(void *arg, struct raft_message *m);                   /* takes the content */
    bool (*snapshot_done)(void *arg, raft_id from, raft_id to, bool ok); /* false: tell it later */
    void *arg;
    uint64_t sent;
    bool proposals_once; /* never duplicates MsgProp: a server would apply it twice */
};

/* Takes the content of `m`. */
void net_send(struct net *n, struct raft_message *m);
void net_heal(struct net *n);

/* Partitions the hosts whose bits are set in `side` from the others. */
void net_partition(struct net *n, uint32_t side);
/* Blocks most of the links to `id`, or most of those from it. */
void net_one_way(struct net *n, raft_id id);
/* Draws new delays, loss, duplication and reordering for all links. */
void net_draw_weather(struct net *n);
/* Slows one of the links between the hosts 1 to `host_count`. */
void net_slow_link(struct net *n, raft_id host_count);

#endif
