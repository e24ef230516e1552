/* Decides the member's condition, and steps aside by it (doc/decisions/condition.md). */
#include "node/node_raft_int.h"
#include "node/node_space.h"

enum {
    FACTOR = 4,   /* by which a disk call must exceed the usual ones to be slow or hung */
    BYTE_NS = 30, /* that a sync may take for each of its bytes: 33 MB/s */
    /* In election timeouts. */
    SLOW_ENDS_AFTER = 5,       /* of quick syncs */
    SLOW_FORGOTTEN_AFTER = 30, /* without any sync */
    HUNG_AFTER = 2,
    HOLD_BACK_FOR = 2,
    HAND_OVER_AGAIN_AFTER = 5 /* a transfer that fails has stopped writes for one */
};

#define LOW_ENDS_BYTES (8 * NODE_MIB) /* of room; more than a frugal member's WAL swings by */
#define HUNG_BYTES_MAX ((size_t)64 * 1024 * 1024)

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t most(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static bool has(const struct node_raft *n, enum node_reason reason)
{
    return node_has_reason(n->condition.now, reason);
}

static void set_reason(struct node_raft *n, enum node_reason reason, bool present)
{
    const struct node_reason_row *row = node_reason_row(reason);
    if (has(n, reason) == present) return;
    n->condition.now.reasons ^= 1U << reason;
    const struct node_disks *d = &n->condition.disks;
    bool of_wal = reason == NODE_DISK_SLOW || reason == NODE_WAL_HUNG;
    const char *path = of_wal || (reason == NODE_DISK_FULL && d->wal_stalled) ? n->opts.wal_path
                                                                              : n->opts.store_path;
    if (!present) {
        LOG(n->opts.log, LOG_INFO, "a reason to step aside is gone", LOGF_STR("reason", row->name));
        return;
    }
    if (reason == NODE_DIVERGED && node__verdict_is_tentative(n)) return;
    LOG(n->opts.log, row->check != NULL ? LOG_ERROR : LOG_WARN, "this member steps aside",
        LOGF_STR("reason", row->name), LOGF_STR("cause", row->text),
        LOGF_STR("path", path != NULL ? path : ""), LOGF_STR("advice", row->advice));
}

/* --- slow and hung ---------------------------------------------------------------------------- */

/* The driver measures in real time. In awake time, a call gets one tick older at each tick. */
static void pace_tick(struct node__pace *p, const struct node_disk_calls *calls, int64_t tick_ns)
{
    const int64_t awake_ns = p->running_ns + tick_ns;
    ASSERT(calls->count >= p->seen.count);
    int64_t count = (int64_t)(calls->count - p->seen.count);
    p->running_ns = least(calls->running_ns, awake_ns);
    p->spent_ns = p->last_ns = 0;
    if (count == 0) return;
    p->spent_ns = least(calls->total_ns - p->seen.total_ns, awake_ns);
    p->last_ns = most(p->spent_ns / count, 1);
    p->peak_ns = most(p->last_ns, p->peak_ns - p->peak_ns / 8);
    p->seen = *calls;
}

/* A disk becomes slow with an election timeout of slow syncs in a row. It stays so until all syncs
 * have been below half that limit for a while. */
static bool is_slow(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    const struct node__pace *p = &c->wal;
    int64_t election_ns = node__raft_election_ns(n);
    int64_t others_ns = node__others_pace_ns(n, true);
    int64_t limit_ns = others_ns < 0 ? INT64_MAX : most(NODE__SLOW_NS_MIN, FACTOR * others_ns);
    if (has(n, NODE_DISK_SLOW)) limit_ns /= 2;
    int64_t allowed_ns = (int64_t)c->tick_bytes * BYTE_NS;
    int64_t running_ns = p->running_ns - allowed_ns >= limit_ns ? p->running_ns : 0;
    bool ended_slowly = p->last_ns - allowed_ns >= limit_ns;
    if (p->last_ns > 0) c->slow_spent_ns = ended_slowly ? c->slow_spent_ns + p->spent_ns : 0;
    if (running_ns > 0 || ended_slowly) c->slow_seen_ns = n->now_ns;
    int64_t quiet_ns = n->now_ns - c->slow_seen_ns;
    if (quiet_ns >= SLOW_FORGOTTEN_AFTER * election_ns) c->slow_spent_ns = 0;
    if (!has(n, NODE_DISK_SLOW))
        return quiet_ns == 0 && c->slow_spent_ns + running_ns >= election_ns;
    return c->slow_spent_ns > 0 || quiet_ns < SLOW_ENDS_AFTER * election_ns;
}

/* A call that is no longer than those before it, or than the others', may just be a slow one. A
 * sole voter has nobody to compare with, and nobody to step aside for. */
static bool is_hung(const struct node_raft *n, const struct node__pace *p, enum node_reason reason)
{
    ASSERT(p->running_ns >= 0);
    if (p->running_ns >= n->timeout_ns) return true;
    if (p->running_ns < most(NODE__HUNG_NS_MIN, HUNG_AFTER * node__raft_election_ns(n)))
        return false;
    if (has(n, reason) && p->last_ns == 0) return true;
    int64_t usual_ns = most(p->peak_ns, node__others_pace_ns(n, reason == NODE_WAL_HUNG));
    return !raft_is_sole_voter(n->core) && p->running_ns >= FACTOR * usual_ns;
}

static void judge_pace(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    pace_tick(&c->wal, &c->disks.wal, n->opts.tick_ns);
    pace_tick(&c->store, &c->disks.store, n->opts.tick_ns);
    set_reason(n, NODE_DISK_SLOW, is_slow(n));
    set_reason(n, NODE_WAL_HUNG, is_hung(n, &c->wal, NODE_WAL_HUNG));
    set_reason(n, NODE_STORE_HUNG, is_hung(n, &c->store, NODE_STORE_HUNG));
    c->tick_bytes = c->unsynced_bytes;
}

/* --- full ------------------------------------------------------------------------------------- */

/* A sole member raises the alarm when it first refuses a request. In a cluster the others accept
 * requests too, so it is raised ahead of them, and again if the log grows after it was disarmed. */
static void raise_alarm(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    const struct node_disks *d = &c->disks;
    bool ahead = d->room <= 0 && !d->lent && node__follower_count(n) > 0;
    bool needed = !c->now.consent && (ahead || d->store_stalled);
    raft_index last = atomic_load(&n->opts.status->last);
    bool again = d->store_stalled ? n->now_ns - c->raised_ns >= node__raft_election_ns(n)
                                  : last != c->raised_index;
    if (needed && (!c->needs_alarm || again)) {
        if (node__out_reserve(n, 1) < 0) return;
        node__out_note(n, (struct node_to_apply){.kind = NODE_NO_SPACE});
        c->raised_index = last;
        c->raised_ns = n->now_ns;
    }
    c->needs_alarm = needed;
}

static void judge_space(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    const struct node_disks *d = &c->disks;
    bool stalled = d->wal_stalled || d->store_stalled;
    if (!d->lent) c->low = d->room <= (c->low ? LOW_ENDS_BYTES : 0);
    c->low |= stalled;
    c->now.consent = node__has_consent(n);
    set_reason(n, NODE_DISK_FULL, stalled || (c->low && c->now.consent));
    if (!n->stopping) raise_alarm(n);
}

/* --- serving ---------------------------------------------------------------------------------- */

/* A member keeps up if it applies within an election timeout what the cluster has committed. */
static void judge_lag(struct node_raft *n, const struct raft_status *st)
{
    struct node__condition *c = &n->condition;
    c->behind = n->now_ns - c->mark_ns > node__raft_election_ns(n) && c->mark_index != 0;
    if (st->applied < c->mark_index) return;
    c->mark_index = c->leader_commit > st->hard_state.commit ? c->leader_commit
                                                             : st->hard_state.commit;
    if (c->mark_index <= st->applied) c->mark_index = 0;
    c->mark_ns = n->now_ns;
}

/* The clients of a sole voter have nowhere else to go. */
static void judge_service(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    bool cut_off = c->disks.wal_stalled && c->now.consent;
    bool refuses = !node_is_ready(c->now) && (c->behind || cut_off) && !raft_is_sole_voter(n->core);
    const bool must_refuse = node_is_closed(c->now) || has(n, NODE_FILES_GONE);
    refuses |= must_refuse;
    if (refuses != c->now.refuses && !must_refuse) {
        LOG(n->opts.log, refuses ? LOG_WARN : LOG_INFO,
            refuses ? "this member cannot keep up; sending its clients to the other members"
                    : "serving client requests again");
    }
    c->now.refuses = refuses;
    node__condition_publish(n->opts.status, c->now);
}

bool node__condition_admits(struct node_raft *n, size_t bytes)
{
    struct node__condition *c = &n->condition;
    bool piles_up = n->leading && (has(n, NODE_WAL_HUNG) || has(n, NODE_STORE_HUNG) ||
                                   node_is_impaired_by(c->now, NODE_STORE_DAMAGED));
    if (!piles_up) c->hung_bytes = 0;
    if (c->hung_bytes > HUNG_BYTES_MAX) return false;
    c->hung_bytes += bytes + sizeof(struct raft_entry);
    return true;
}

/* --- leadership ------------------------------------------------------------------------------- */

void node__condition_hear(struct node_raft *n, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_APP && m->type != RAFT_MSG_HEARTBEAT) return;
    if (m->term < atomic_load_explicit(&n->opts.status->term, memory_order_relaxed)) return;
    n->condition.silent_ticks = 0;
    /* A heartbeat names only what this member has acknowledged. */
    if (m->type == RAFT_MSG_APP) n->condition.leader_commit = m->commit;
}

bool node__holds_back(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    if (n->now_ns < n->yielding.rests_until_ns) return true;
    if (!n->leading && !node__may(n, NODE_MAY_CAMPAIGN)) return true;
    if (n->leading || c->now.reasons == 0) return false;
    if (node__abstains(n)) return true;
    return n->disk_full || c->silent_ticks < HOLD_BACK_FOR * n->opts.election_ticks;
}

bool node__step_aside(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    if (n->now_ns < c->hand_over_ns) return false;
    raft_id to = node__sound_successor(n);
    if (to == 0 || raft_transfer_leader(n->core, to) < 0) return false;
    c->hand_over_ns = n->now_ns + HAND_OVER_AGAIN_AFTER * node__raft_election_ns(n);
    LOG(n->opts.log, LOG_WARN, "stepping aside; transferring leadership",
        LOGF_HEX("transferee-member-id", to));
    return true;
}

static void lead_tick(struct node_raft *n, const struct raft_status *st)
{
    struct node__condition *c = &n->condition;
    bool leads = st->state == RAFT_LEADER;
    c->silent_ticks = leads ? 0 : c->silent_ticks + (c->silent_ticks < UINT32_MAX);
    /* Its election timer stands still, and would keep it from voting for a successor. */
    if (node__holds_back(n) && st->lead != 0 && c->silent_ticks >= n->opts.election_ticks)
        (void)raft_forget_leader(n->core);
    /* node_raft_yield.c decides for a disk that is only slow. */
    const bool urgent = (c->now.reasons & ~(1U << NODE_DISK_SLOW)) != 0;
    if (leads && urgent && st->transferee == 0) (void)node__step_aside(n);
}

/* A leader whose files are gone gets an election timeout to bring its successor up to date. */
bool node__abstains(const struct node_raft *n)
{
    if (has(n, NODE_DIVERGED)) return true;
    return has(n, NODE_FILES_GONE) &&
           !(n->leading && n->now_ns - n->condition.gone_ns < node__raft_election_ns(n));
}

/* --- the others ------------------------------------------------------------------------------- */

/* The reports of another history are dropped, and so are its votes. */
static uint32_t known_reasons(const struct node_raft *n, raft_id id)
{
    if (id == n->opts.id) return n->condition.now.reasons;
    return node__is_foreign(n, id) ? 1U << NODE_DIVERGED : node__reasons_of(n, id);
}

struct node_standing node__standing_of(const struct node_raft *n, raft_id id)
{
    return node_standing(known_reasons(n, id));
}

/* If it returns with a disk that is still full, it raises the alarm again. */
static bool has_left_alarm(const struct node_raft *n, const struct node__reporter *r)
{
    if (r->heard.from == 0) return true;
    const bool clears_it = r->heard.disk_alarm && node__standing_of(n, r->id).votes;
    return !clears_it && (!r->heard.low || r->told.consent);
}

/* Places after the last member may keep old rows. A reader finds the present one first. */
static void publish_others(struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    for (size_t i = 0; i < c->other_count; i++) {
        struct node_peer_status *p = &n->opts.status->peers[i];
        atomic_store(&p->reasons, known_reasons(n, c->others[i].id));
        atomic_store(&p->left_alarm, has_left_alarm(n, &c->others[i]));
        atomic_store(&p->id, c->others[i].id);
    }
}

/* --- inputs ----------------------------------------------------------------------------------- */

void node_raft_disks(struct node_raft *n, const struct node_disks *disks)
{
    ASSERT(disks->wal.running_ns >= 0 && disks->store.running_ns >= 0);
    n->condition.disks = *disks;
    n->disk_full = disks->wal_stalled;
    judge_space(n);
    judge_service(n);
    if (disks->files_gone == has(n, NODE_FILES_GONE)) return;
    n->condition.gone_ns = n->now_ns;
    node__condition_set(n, NODE_FILES_GONE, disks->files_gone);
}

void node__condition_set(struct node_raft *n, enum node_reason reason, bool present)
{
    set_reason(n, reason, present);
    judge_service(n);
    if (!n->condition.now.refuses || node__out_reserve(n, n->read_count) < 0) return;
    node__reads_fail_list(n, &n->round, E_STEPPED_ASIDE);
    node__reads_fail_list(n, &n->next_round, E_STEPPED_ASIDE);
}

bool node__is_diverged(const struct node_raft *n)
{
    return has(n, NODE_DIVERGED);
}

/* A successor that lacks entries does not get them, and the others then wait for their timeout. */
void node_raft_diverged(struct node_raft *n, bool diverged)
{
    raft_id to = diverged && n->leading ? node__sound_successor(n) : 0;
    if (to != 0) (void)raft_transfer_leader(n->core, to);
    node__condition_set(n, NODE_DIVERGED, diverged);
}

void node__condition_tick(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.applied <= st.hard_state.commit);
    node__reports_tick(n);
    publish_others(n);
    judge_pace(n);
    judge_lag(n, &st);
    judge_service(n);
    lead_tick(n, &st);
}
