/* The decisions of a member that waits in the lobby (health/lobby.h). */
#include "health/lobby.h"

#include "base/assert.h"
#include "health/verdict.h"

#define REPEAT_NS INT64_C(30000000000)

#define NO_ACTION "none; it continues by itself", "wait"
#define MAJORITY                                                                                   \
    "start the members that have their data; if they are too few for a quorum, see \"Losing the "  \
    "majority\" in recovery.md",                                                                   \
        "keep,start-peers,force,restore"

static const struct health_lobby_reason REASONS[HEALTH_REJOIN_VERDICTS] = {
    [HEALTH_REJOIN_SILENT] = {"silent", "a member of --initial-cluster does not respond",
                              "start it; a new cluster needs all of its members", "start-peers"},
    [HEALTH_REJOIN_PLAIN] = {"no_flag", "the leader is upstream's, or lacks --auto-rejoin",
                             "give the flag to all members, or run `etcd-ctl member remove` and "
                             "`member add` for this one; see \"One member has lost its data\" "
                             "in recovery.md",
                             "replace"},
    [HEALTH_REJOIN_OTHER_FLAGS] =
        {"other_flags", "a member waits to bootstrap another cluster",
         "give all the same --initial-cluster and --initial-cluster-token", "found"},
    [HEALTH_REJOIN_EMPTY] = {"no_cluster", "no member of --initial-cluster has data", MAJORITY},
    [HEALTH_REJOIN_LOST] = {"no_majority", "another member has lost its data too", MAJORITY},
    [HEALTH_REJOIN_FOLLOWS] = {"no_leader", "the other members have no leader", MAJORITY},
    [HEALTH_REJOIN_JOIN] = {"has_run", "a member knows that the ID on offer has run", NO_ACTION},
    [HEALTH_REJOIN_TICKET] = {"ticket", "the leader has agreed to a replacement", NO_ACTION},
    [HEALTH_REJOIN_WORKING] = {"working", "the leader is changing the members", NO_ACTION},
    [HEALTH_REJOIN_ALIVE] = {"alive", "the old ID has not been silent for long enough",
                             "if this lasts, stop the other process with this name and peer URL",
                             "wait"},
    [HEALTH_REJOIN_UNHEALTHY] = {"unhealthy", "the healthy voters are not a quorum",
                                 "run `etcd-ctl doctor` for the other members", "wait"},
    [HEALTH_REJOIN_BUSY] = {"busy", "another member is being replaced",
                            "if this lasts, start or remove the learner in `etcd-ctl member list`",
                            "wait"},
    [HEALTH_REJOIN_LEARNERS] = {"learner_limit", "the cluster cannot take another learner",
                                "promote or remove a learner, or raise --max-learners everywhere",
                                "promote"},
    [HEALTH_REJOIN_BACKS_OFF] = {"backs_off",
                                 "this member or another was replaced only a short time ago",
                                 "check why the volumes are missing or lose data", "wait"},
    [HEALTH_REJOIN_UNLISTED] = {"removed",
                                "the cluster has no member with this name and peer URL: it was "
                                "removed, or never added",
                                "run `etcd-ctl member add` for it, and start it again", "replace"},
    [HEALTH_REJOIN_FOREIGN] =
        {"other_history", "its data is of another cluster or lineage, and may be the only copy",
         "keep or discard the data directory, and start with an empty one", "keep,empty"},
    [HEALTH_REJOIN_ELSEWHERE] = {
        "elsewhere", "the leader does not reach this process at the member's peer URLs",
        "if this process is a copy of that member, stop it; otherwise check --listen-peer-urls, "
        "DNS and the firewall",
        "wait"}};

const struct health_lobby_reason *health_lobby_reason(enum health_rejoin_verdict reason)
{
    ASSERT(reason < HEALTH_REJOIN_VERDICTS);
    return &REASONS[reason];
}

void health_lobby_init(struct health_lobby *l, const struct health_lobby_opts *opts,
                       const struct health_rejoin_question *question)
{
    ASSERT(opts->peer_count < RAFT_MEMBERS_MAX);
    *l = (struct health_lobby){.question = *question, .opts = *opts};
    l->question.lost = opts->has_data;
}

/* --- answers ---------------------------------------------------------------------------------- */

static bool leads(const struct health_rejoin_answer *a)
{
    return a->verdict > HEALTH_REJOIN_FOLLOWS;
}

static bool runs(const struct health_rejoin_answer *a)
{
    return a->verdict == HEALTH_REJOIN_PLAIN || a->verdict >= HEALTH_REJOIN_FOLLOWS;
}

/* A founder asks all peers before it founds. So if a peer has run, and this process has never seen
 * that peer empty, the peer may have run together with an earlier process of this member. */
void health_lobby_hear(struct health_lobby *l, size_t peer, const struct health_rejoin_answer *a)
{
    ASSERT(peer <= l->opts.peer_count);
    l->answers[peer] = *a;
    l->seen_successor |= a->named && a->listed.id != l->question.ran_id;
    if (peer == l->opts.peer_count) return;
    l->seen_empty[peer] |= a->verdict == HEALTH_REJOIN_EMPTY;
    l->question.lost |= a->ran || a->restored || (a->cluster_ran && !l->seen_empty[peer]);
}

struct health_rejoin_answer health_lobby_answer(struct health_lobby *l, size_t peer,
                                                const struct health_rejoin_question *q)
{
    if (peer < l->opts.peer_count) l->seen_empty[peer] |= !q->lost;
    return (struct health_rejoin_answer){.verdict = l->question.lost ? HEALTH_REJOIN_LOST
                                                                     : HEALTH_REJOIN_EMPTY};
}

/* Returns true if `a` knows the leader better than `b`. A restored or forced peer may lead a
 * cluster of its own, whose terms cannot be compared, so a peer that lists this member wins. */
static bool knows_better(const struct health_rejoin_answer *a, const struct health_rejoin_answer *b)
{
    if (a->lead == 0 || b->lead == 0) return a->lead != 0;
    if (a->lead != b->lead && (a->listed.id == 0) != (b->listed.id == 0)) return a->listed.id != 0;
    return a->term > b->term || (a->term == b->term && leads(a));
}

/* Returns the peer that leads this member's cluster, or else one that names its leader. */
static size_t best_informed(const struct health_lobby *l)
{
    size_t best = 0;
    for (size_t i = 1; i <= l->opts.peer_count; i++) {
        if (knows_better(&l->answers[i], &l->answers[best])) best = i;
    }
    return best;
}

raft_id health_lobby_leader_to_ask(const struct health_lobby *l)
{
    const struct health_rejoin_answer *a = &l->answers[best_informed(l)];
    return leads(a) ? 0 : a->lead;
}

/* --- the cases -------------------------------------------------------------------------------- */

/* Returns true if the verdict lets a member begin on an empty directory under an ID. */
static bool may_begin(bool id_has_run)
{
    const struct health_facts facts = {.blank = true, .id_has_run = id_has_run};
    return health_permits(health_judge(&facts), HEALTH_MAY_FOUND);
}

/* Returns true if any peer knows that `id` has run, and passes that on in the next question. */
static bool has_run(struct health_lobby *l, uint64_t id)
{
    ASSERT(id != 0);
    for (size_t i = 0; i <= l->opts.peer_count; i++) {
        if (l->answers[i].ran && l->answers[i].listed.id == id) l->question.ran_id = id;
    }
    return l->question.ran_id == id;
}

static struct health_lobby_step step_by(const struct health_lobby *l,
                                        enum health_lobby_action action, size_t peer)
{
    const struct health_rejoin_answer *a = &l->answers[peer];
    return (struct health_lobby_step){.action = action,
                                      .peer = peer,
                                      .member = a->listed,
                                      .reason = a->verdict,
                                      .wait_ns = a->wait_ns};
}

/* Returns true if all peers have answered, and none has run without this process. The peers that
 * already run decide the IDs. */
static bool takes_part_in_founding(const struct health_lobby *l, struct health_lobby_step *out)
{
    size_t running = l->opts.peer_count;
    if (!may_begin(l->question.lost)) return false;
    for (size_t i = 0; i < l->opts.peer_count; i++) {
        const struct health_rejoin_answer *a = &l->answers[i];
        if (a->verdict == HEALTH_REJOIN_EMPTY) continue;
        if (!runs(a) || a->listed.id == 0) return false;
        if (running < i && l->answers[running].listed.id != a->listed.id) return false;
        running = i;
    }
    const struct health_rejoin_answer *a = &l->answers[running];
    bool any = running < l->opts.peer_count;
    bool same = !any || (a->listed.id == l->opts.member_id && a->cluster_id == l->opts.cluster_id);
    *out = step_by(l, same ? HEALTH_LOBBY_FOUND : HEALTH_LOBBY_JOIN, running);
    return any || l->opts.member_id != 0;
}

/* Returns true if all peers have answered, one was restored, and none has seen an election since.
 * Then no ID has voted, whatever happened before the restore. A peer that has just joined lists no
 * member yet. */
static bool completes_restore(const struct health_lobby *l, struct health_lobby_step *out)
{
    bool found = false;
    for (size_t i = 0; i < l->opts.peer_count && !l->opts.has_data; i++) {
        const struct health_rejoin_answer *a = &l->answers[i];
        const bool may_have_run = a->ran || (a->cluster_ran && !a->restored);
        if (a->verdict == HEALTH_REJOIN_SILENT || !may_begin(may_have_run)) return false;
        if (!a->restored || a->listed.id == 0 || a->other_voters > l->opts.peer_count) continue;
        found = true;
        *out = step_by(l, HEALTH_LOBBY_JOIN, i);
    }
    return found;
}

/* Returns true if enough peers list this member as added by an operator. It joins without a
 * leader's answer, since its vote may be needed to elect one. After --force-new-cluster, fewer
 * members than --initial-cluster names can confirm that. */
static bool was_added(struct health_lobby *l, struct health_lobby_step *out)
{
    uint64_t id = 0;
    size_t witnesses = 0;
    uint64_t voters = 0;
    for (size_t i = 0; i < l->opts.peer_count && !l->opts.has_data; i++) {
        const struct health_rejoin_answer *a = &l->answers[i];
        if (a->listed.id == 0 || a->named || (id != 0 && a->listed.id != id)) continue;
        id = a->listed.id;
        witnesses++;
        if (a->other_voters > voters) voters = a->other_voters;
        *out = step_by(l, HEALTH_LOBBY_JOIN, i);
    }
    if (voters == 0 || voters > l->opts.peer_count) voters = l->opts.peer_count;
    return id != 0 && 2 * witnesses >= voters && may_begin(has_run(l, id));
}

static struct health_lobby_step follow_leader(struct health_lobby *l, size_t peer)
{
    const struct health_rejoin_answer *a = &l->answers[peer];
    enum health_lobby_action action = HEALTH_LOBBY_WAIT;
    if (a->verdict == HEALTH_REJOIN_JOIN && may_begin(has_run(l, a->listed.id)))
        action = HEALTH_LOBBY_JOIN;
    if (a->verdict == HEALTH_REJOIN_TICKET) action = HEALTH_LOBBY_TICKET;
    l->question.lost |= action == HEALTH_LOBBY_TICKET; /* the old ID may be removed at any time */
    if (a->verdict == HEALTH_REJOIN_UNLISTED || a->verdict == HEALTH_REJOIN_FOREIGN)
        action = HEALTH_LOBBY_STOP;
    return step_by(l, action, peer);
}

/* Returns the peer whose answer best explains why no leader has answered. */
static size_t obstacle(const struct health_lobby *l)
{
    static const enum health_rejoin_verdict order[] = {
        HEALTH_REJOIN_PLAIN,  HEALTH_REJOIN_OTHER_FLAGS, HEALTH_REJOIN_FOLLOWS,
        HEALTH_REJOIN_SILENT, HEALTH_REJOIN_LOST,        HEALTH_REJOIN_EMPTY};
    /* Other flags matter only for a founding, so they are not the obstacle for a member that has
     * run. */
    const bool founds = !l->question.lost;
    for (size_t k = 0; k < sizeof order / sizeof *order; k++) {
        if (order[k] == HEALTH_REJOIN_OTHER_FLAGS && !founds) continue;
        for (size_t i = 0; i < l->opts.peer_count; i++) {
            if (l->answers[i].verdict == order[k]) return i;
        }
    }
    return 0;
}

static struct health_lobby_step decide(struct health_lobby *l)
{
    struct health_lobby_step step;
    size_t informed = best_informed(l);
    /* A removal holds, unless the member has been replaced under its own name, as when it has
     * started once without its volume. */
    if (l->opts.removed && !l->seen_successor)
        return (struct health_lobby_step){.action = HEALTH_LOBBY_STOP,
                                          .reason = HEALTH_REJOIN_UNLISTED};
    if (completes_restore(l, &step) || takes_part_in_founding(l, &step)) return step;
    if (leads(&l->answers[informed])) return follow_leader(l, informed);
    if (was_added(l, &step)) return step;
    /* If an answer names a leader, the driver has asked that leader too. */
    bool asked = l->answers[informed].lead != 0;
    step = step_by(l, HEALTH_LOBBY_WAIT, asked ? l->opts.peer_count : obstacle(l));
    /* To a member that has run, a peer that waits to found another cluster is just empty. */
    if (step.reason == HEALTH_REJOIN_OTHER_FLAGS && l->question.lost)
        step.reason = HEALTH_REJOIN_EMPTY;
    /* While a cluster is being founded or restored, the only obstacle is a silent peer. */
    if (runs(&l->answers[step.peer]) && (!l->question.lost || l->answers[step.peer].restored)) {
        for (size_t i = 0; i < l->opts.peer_count; i++) {
            if (l->answers[i].verdict == HEALTH_REJOIN_SILENT)
                step = step_by(l, HEALTH_LOBBY_WAIT, i);
        }
    }
    return step;
}

struct health_lobby_step health_lobby_decide(struct health_lobby *l, int64_t now_ns)
{
    struct health_lobby_step step = decide(l);
    ASSERT(now_ns > 0);
    step.is_news = l->told_ns == 0 || step.reason != l->told || now_ns - l->told_ns >= REPEAT_NS;
    if (step.is_news) {
        l->told = step.reason;
        l->told_ns = now_ns;
    }
    memset(l->answers, 0, sizeof l->answers);
    return step;
}
