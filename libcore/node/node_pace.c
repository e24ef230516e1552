/* Pacing a transfer by what it does to the WAL's syncs (node/node_transfer.h). */
#include "base/assert.h"
#include "base/pace.h"
#include "node/node_transfer.h"

enum {
    SLICE_NS = 10 * 1000 * 1000,   /* of work between two decisions */
    NOISE_NS = 1000 * 1000,        /* by which a sync may be late for other reasons */
    SERVES_NS = 1000 * 1000 * 1000 /* after a commit; longer than a sync that is merely slow */
};

bool node_pace_by_device(const struct raft_conf_state *conf, raft_id id)
{
    ASSERT(id != 0);
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        if (conf->voters[i] == id) return false;
    }
    return true;
}

void node_pace_init(struct node_pace *p, uint64_t now_ns, struct node_syncs syncs)
{
    ASSERT(p != NULL);
    *p = (struct node_pace){.usual_ns = syncs.count == 0 ? 0 : syncs.total_ns / syncs.count,
                            .seen = syncs,
                            .resumed_ns = now_ns};
}

bool node_pace_yields(const struct node_pace *p)
{
    ASSERT(p != NULL);
    return p->serves_until_ns != 0;
}

uint64_t node_pace_pause_ns(struct node_pace *p, uint64_t now_ns, struct node_syncs syncs)
{
    ASSERT(syncs.count >= p->seen.count);
    if (now_ns < p->resumed_ns + SLICE_NS) return 0;
    uint64_t count = syncs.count - p->seen.count;
    uint64_t mean_ns = count == 0 ? 0 : (syncs.total_ns - p->seen.total_ns) / count;
    bool delays = p->usual_ns != 0 && mean_ns > 2 * p->usual_ns + NOISE_NS;
    if (syncs.commit > p->seen.commit) p->serves_until_ns = now_ns + SERVES_NS;
    bool serves = now_ns < p->serves_until_ns;
    uint64_t pause_ns = delays && serves ? pace_pause_ns(PACE_TRANSFER, now_ns - p->resumed_ns) : 0;
    p->seen = syncs;
    p->resumed_ns = now_ns + pause_ns;
    return pause_ns;
}
