/* The commit index that a log proves by itself (doc/decisions/raft.md).
 *
 * A configuration takes effect when it is applied, and the majorities of two configurations overlap
 * only if those are one change apart. So a member must not campaign with more than one change after
 * its commit index. A write that ends between the entries and the hard state can leave such a log,
 * and a leader that has started from one can pass it on. */
#include <inttypes.h>

#include "raft/raft_infer_int.h"
#include "raft/raft_int.h"

/* Returns the last change of members after the commit index and before `end`, or 0. */
static raft_index change_before(const struct raft__log *l, raft_index end)
{
    ASSERT(end <= raft__log_last(l) + 1);
    for (raft_index i = end - 1; i > l->committed; i--) {
        if (raft__log_at(l, i)->type != RAFT_ENTRY_NORMAL) return i;
    }
    return 0;
}

/* A leader appends a proposed change only after it has applied all earlier ones. */
static raft_index proven_commit(const struct raft__log *l)
{
    ASSERT(l->committed >= l->before_index);
    raft_index i = change_before(l, raft__log_last(l) + 1);
    while (i != 0 && !raft__change_was_proposed(raft__log_at(l, i)))
        i = change_before(l, i);
    return i == 0 ? 0 : change_before(l, i);
}

void raft__infer_commit(struct raft *r)
{
    ASSERT(r->state == RAFT_FOLLOWER);
    const raft_index index = r->opts.disable_conf_change_checks ? 0 : proven_commit(&r->log);
    if (index == 0) return;
    raft__log_line(r, LOG_INFO,
                   "%" PRIx64 " raised its commit index from %" PRIu64 " to %" PRIu64
                   ", since a later configuration change follows that one",
                   r->opts.id, r->log.committed, index);
    /* The write that lacks the commit index may lack the leader's term too. */
    raft_learn_commit(r, index, raft_term_of(r, index), raft__log_last_term(&r->log));
}
