/* When the cluster began on restored data whose revision was not raised (health/lineage.h).
 *
 * Only the restored members see that at their start. They keep the time on disk, and their reports
 * carry it to the members that join. */
#include "health/health_int.h"

enum { LATELY_MS = 60 * 60 * 1000 };

static void publish(struct health *h, int64_t wall_ms)
{
    atomic_store(&h->opts.status->lineage.restored_ms, wall_ms);
}

static void record(struct health *h, int64_t wall_ms)
{
    h->lineage.wanted.restored_ms = wall_ms;
    publish(h, wall_ms);
}

/* The log of a restored member begins with a snapshot. */
void health__restore_start(struct health *h, const struct health_lineage_start *start)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    h->lineage.resumes = health_past(h) == HEALTH_PAST_BEGINNING && st.floor != 0 && !start->raised;
    record(h, h->lineage.resumes ? start->wall_ms : start->marks.restored_ms);
}

/* The other members may be restored much later, and no client is served before the first leader. */
void health__restore_tick(struct health *h)
{
    if (!h->lineage.resumes) return;
    const int64_t now_ms = atomic_load(&h->opts.status->lineage.restored_ms) +
                           h->opts.tick_ns / 1000000;
    h->lineage.resumes = !h->seen.had_leader;
    publish(h, now_ms);
    if (h->seen.had_leader) record(h, now_ms);
}

void health__restore_hear(struct health *h, int64_t restored_ms)
{
    if (h->lineage.wanted.restored_ms == 0 && restored_ms > 0) record(h, restored_ms);
}

/* The time may come from a clock that is ahead of this member's. */
bool health_revision_fell_lately(const struct health_status *status, int64_t wall_ms)
{
    const int64_t restored_ms = atomic_load(&status->lineage.restored_ms);
    return restored_ms != 0 && restored_ms > wall_ms - LATELY_MS &&
           restored_ms < wall_ms + LATELY_MS;
}
