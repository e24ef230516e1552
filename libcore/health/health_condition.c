/* Decides the member's condition, and steps aside accordingly (doc/decisions/health.md).
 *
 * A member whose files are gone keeps writing to the open files, so that a backup contains all that
 * it has applied. A standby thread serves the probes if all I/O threads hang in the mapped store.
 *
 * These cases remain:
 * - A thread that waits for a page of a hung store keeps its connections, so a probe or a renewal
 *   on one of them waits until its client gives up.
 * - A store that hangs while the ballast is resized stops the WAL too, even on another disk.
 * - If the files disappear in the middle of a switch of WAL segments or stores, the process exits.
 */
#include "health/health_int.h"

enum {
    FACTOR = 4,   /* by which a disk call must exceed the usual ones to be slow or hung */
    BYTE_NS = 30, /* that a sync may take for each of its bytes: 33 MB/s */
    /* In election timeouts. */
    SLOW_ENDS_AFTER = 5,       /* of quick syncs */
    SLOW_FORGOTTEN_AFTER = 30, /* without any sync */
    HUNG_AFTER = 2,
    HOLD_BACK_FOR = 2,
    HAND_OVER_AGAIN_AFTER = 5 /* each failed transfer stops writes for one timeout */
};

#define LOW_ENDS_BYTES (INT64_C(8) << 20) /* of room; more than a frugal member's WAL swings by */
#define HUNG_BYTES_MAX ((size_t)64 * 1024 * 1024)

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t most(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static bool has(const struct health *h, enum health_reason reason)
{
    return health_has_reason(h->condition.now, reason);
}

static void set_reason(struct health *h, enum health_reason reason, bool present)
{
    const struct health_reason_row *row = health_reason_row(reason);
    if (has(h, reason) == present) return;
    h->condition.now.reasons ^= 1U << reason;
    const struct health_disks *d = &h->condition.disks;
    bool of_wal = reason == HEALTH_DISK_SLOW || reason == HEALTH_WAL_HUNG;
    const char *path = of_wal || (reason == HEALTH_DISK_FULL && d->wal_stalled)
                           ? h->opts.wal_path
                           : h->opts.store_path;
    if (!present) {
        LOG(h->opts.log, LOG_INFO, "a reason to step aside is gone", LOGF_STR("reason", row->name));
        return;
    }
    if (reason == HEALTH_DIVERGED && health__verdict_is_tentative(h)) return;
    LOG(h->opts.log, row->check != NULL ? LOG_ERROR : LOG_WARN, "this member steps aside",
        LOGF_STR("reason", row->name), LOGF_STR("cause", row->text),
        LOGF_STR("path", path != NULL ? path : ""), LOGF_STR("advice", row->advice));
}

/* --- slow and hung ---------------------------------------------------------------------------- */

/* The driver measures in real time, which includes pauses of the process. A pause must not count as
 * a slow disk, so a call gets at most one tick older at each tick. */
static void pace_tick(struct health__pace *p, const struct health_disk_calls *calls,
                      int64_t tick_ns)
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

/* A disk becomes slow after an election timeout of slow syncs in a row. To avoid flapping, the disk
 * stays slow until all syncs have been below half the limit for a while. */
static bool is_slow(struct health *h)
{
    struct health__condition *c = &h->condition;
    const struct health__pace *p = &c->wal;
    int64_t election_ns = health__election_ns(h);
    int64_t others_ns = health__others_pace_ns(h, true);
    int64_t limit_ns = others_ns < 0 ? INT64_MAX : most(HEALTH__SLOW_NS_MIN, FACTOR * others_ns);
    if (has(h, HEALTH_DISK_SLOW)) limit_ns /= 2;
    int64_t allowed_ns = (int64_t)c->tick_bytes * BYTE_NS;
    int64_t running_ns = p->running_ns - allowed_ns >= limit_ns ? p->running_ns : 0;
    bool ended_slowly = p->last_ns - allowed_ns >= limit_ns;
    if (p->last_ns > 0) c->slow_spent_ns = ended_slowly ? c->slow_spent_ns + p->spent_ns : 0;
    if (running_ns > 0 || ended_slowly) c->slow_seen_ns = h->seen.now_ns;
    int64_t quiet_ns = h->seen.now_ns - c->slow_seen_ns;
    if (quiet_ns >= SLOW_FORGOTTEN_AFTER * election_ns) c->slow_spent_ns = 0;
    if (!has(h, HEALTH_DISK_SLOW))
        return quiet_ns == 0 && c->slow_spent_ns + running_ns >= election_ns;
    return c->slow_spent_ns > 0 || quiet_ns < SLOW_ENDS_AFTER * election_ns;
}

/* A call is not hung yet while earlier calls, or the calls of the other members, take about as
 * long. A sole voter has no peer to compare with or to step aside for, so only the request timeout
 * applies to it. */
static bool is_hung(const struct health *h, const struct health__pace *p, enum health_reason reason)
{
    ASSERT(p->running_ns >= 0);
    if (p->running_ns >= h->opts.timeout_ns) return true;
    if (p->running_ns < most(HEALTH__HUNG_NS_MIN, HUNG_AFTER * health__election_ns(h)))
        return false;
    if (has(h, reason) && p->last_ns == 0) return true;
    int64_t usual_ns = most(p->peak_ns, health__others_pace_ns(h, reason == HEALTH_WAL_HUNG));
    return !raft_is_sole_voter(h->raft) && p->running_ns >= FACTOR * usual_ns;
}

static void judge_pace(struct health *h)
{
    struct health__condition *c = &h->condition;
    pace_tick(&c->wal, &c->disks.wal, h->opts.tick_ns);
    pace_tick(&c->store, &c->disks.store, h->opts.tick_ns);
    set_reason(h, HEALTH_DISK_SLOW, is_slow(h));
    set_reason(h, HEALTH_WAL_HUNG, is_hung(h, &c->wal, HEALTH_WAL_HUNG));
    set_reason(h, HEALTH_STORE_HUNG, is_hung(h, &c->store, HEALTH_STORE_HUNG));
    c->tick_bytes = c->unsynced_bytes;
}

void health_entry_appended(struct health *h, size_t bytes)
{
    h->condition.unsynced_bytes += bytes;
    h->condition.tick_bytes += bytes;
    health__yield_allow(h, bytes);
}

void health_entries_synced(struct health *h, size_t bytes)
{
    ASSERT(bytes <= h->condition.unsynced_bytes);
    h->condition.unsynced_bytes -= bytes;
}

/* --- full ------------------------------------------------------------------------------------- */

static void alarm_raised(struct health *h, const struct health_action *a, int rc)
{
    struct health__condition *c = &h->condition;
    ASSERT(a->kind == HEALTH_DO_RAISE_NOSPACE);
    if (rc < 0) return;
    c->raised_index = h->seen.last;
    c->raised_ns = h->seen.now_ns;
    c->needs_alarm = true;
}

/* A sole member raises NOSPACE when it first refuses a request. In a cluster, the peers accept
 * requests too, so the alarm is raised in advance. It is raised again if the log grows after an
 * operator has disarmed it. */
static void raise_alarm(struct health *h)
{
    struct health__condition *c = &h->condition;
    const struct health_disks *d = &c->disks;
    bool ahead = d->room <= 0 && !d->lent && raft_follower_count(h->raft) > 0;
    bool needed = !c->now.consent && (ahead || d->store_stalled);
    bool again = d->store_stalled ? h->seen.now_ns - c->raised_ns >= health__election_ns(h)
                                  : h->seen.last != c->raised_index;
    if (needed && (!c->needs_alarm || again)) {
        health__act(h, (struct health_action){.kind = HEALTH_DO_RAISE_NOSPACE}, alarm_raised);
    } else {
        c->needs_alarm = needed;
    }
}

static void judge_space(struct health *h)
{
    struct health__condition *c = &h->condition;
    const struct health_disks *d = &c->disks;
    bool stalled = d->wal_stalled || d->store_stalled;
    if (!d->lent) c->low = d->room <= (c->low ? LOW_ENDS_BYTES : 0);
    c->low |= stalled;
    c->now.consent = health__has_consent(h);
    set_reason(h, HEALTH_DISK_FULL, stalled || (c->low && c->now.consent));
    if (!h->seen.stopping) raise_alarm(h);
}

/* --- serving ---------------------------------------------------------------------------------- */

/* A member keeps up if it applies within an election timeout what the cluster has committed. */
static void judge_lag(struct health *h, const struct raft_status *st)
{
    struct health__condition *c = &h->condition;
    c->behind = h->seen.now_ns - c->mark_ns > health__election_ns(h) && c->mark_index != 0;
    if (st->applied < c->mark_index) return;
    const raft_index leader_commit = atomic_load(&h->opts.status->leader_commit);
    c->mark_index = leader_commit > st->hard_state.commit ? leader_commit : st->hard_state.commit;
    if (c->mark_index <= st->applied) c->mark_index = 0;
    c->mark_ns = h->seen.now_ns;
}

/* Decides whether clients are refused. A sole voter that lags keeps its clients, since they have no
 * other member. */
static void judge_service(struct health *h)
{
    struct health__condition *c = &h->condition;
    bool cut_off = c->disks.wal_stalled && c->now.consent;
    bool refuses = !health_is_ready(c->now) && (c->behind || cut_off) &&
                   !raft_is_sole_voter(h->raft);
    const bool must_refuse = health_is_closed(c->now) || has(h, HEALTH_FILES_GONE);
    refuses |= must_refuse;
    if (refuses != c->now.refuses && !must_refuse) {
        LOG(h->opts.log, refuses ? LOG_WARN : LOG_INFO,
            refuses ? "this member cannot keep up; sending its clients to the other members"
                    : "serving client requests again");
    }
    c->now.refuses = refuses;
    health__condition_publish(h->opts.status, c->now);
}

bool health_admits_proposal(struct health *h, size_t bytes)
{
    struct health__condition *c = &h->condition;
    bool piles_up = h->seen.leading && (has(h, HEALTH_WAL_HUNG) || has(h, HEALTH_STORE_HUNG) ||
                                        health_is_impaired_by(c->now, HEALTH_STORE_DAMAGED));
    if (!piles_up) c->hung_bytes = 0;
    if (c->hung_bytes > HUNG_BYTES_MAX) return false;
    c->hung_bytes += bytes + sizeof(struct raft_entry);
    return true;
}

/* --- leadership ------------------------------------------------------------------------------- */

void health_hear(struct health *h, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_APP && m->type != RAFT_MSG_HEARTBEAT) return;
    if (m->term < h->seen.term) return;
    h->condition.silent_ticks = 0;
    /* The commit index of a heartbeat is capped at this member's log, so it shows no lag. */
    if (m->type == RAFT_MSG_APP) atomic_store(&h->opts.status->leader_commit, m->commit);
}

bool health_holds_back(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    if (h->seen.now_ns < h->yielding.no_campaign_until_ns) return true;
    if (!h->seen.leading && !health_may(h, HEALTH_MAY_CAMPAIGN)) return true;
    if (h->seen.leading || c->now.reasons == 0) return false;
    if (health_abstains(h)) return true;
    return c->disks.wal_stalled || c->silent_ticks < HOLD_BACK_FOR * h->opts.election_ticks;
}

raft_id health_successor(const struct health *h, bool healthy, bool *any)
{
    struct raft_progress_status followers[RAFT_FOLLOWERS_MAX];
    size_t count = raft_followers(h->raft, followers);
    const struct raft_progress_status *best = NULL;
    ASSERT(any != NULL);
    *any = false;
    for (size_t i = 0; i < count; i++) {
        const struct raft_progress_status *f = &followers[i];
        if (f->learner || f->state != RAFT_REPLICATE) continue;
        *any = true;
        if (healthy && health_reported_reasons(h, f->id) != 0) continue;
        if (f->recent_active && (best == NULL || f->match > best->match)) best = f;
    }
    return best == NULL ? 0 : best->id;
}

void health__stepped_aside(struct health *h, const struct health_action *a, int rc)
{
    ASSERT(a->kind == HEALTH_DO_TRANSFER_LEADER);
    if (rc < 0) return;
    h->condition.hand_over_ns = h->seen.now_ns + HAND_OVER_AGAIN_AFTER * health__election_ns(h);
    LOG(h->opts.log, LOG_WARN, "stepping aside; transferring leadership",
        LOGF_HEX("transferee-member-id", a->member));
}

static void transfer_leadership(struct health *h, health__done_fn *done)
{
    bool any = false;
    const raft_id to = health_successor(h, true, &any);
    if (to == 0) return;
    health__act(h, (struct health_action){.kind = HEALTH_DO_TRANSFER_LEADER, .member = to}, done);
}

void health__step_aside(struct health *h, health__done_fn *done)
{
    if (h->seen.now_ns >= h->condition.hand_over_ns) transfer_leadership(h, done);
}

static void lead_tick(struct health *h, const struct raft_status *st)
{
    struct health__condition *c = &h->condition;
    bool leads = st->state == RAFT_LEADER;
    c->silent_ticks = leads ? 0 : c->silent_ticks + (c->silent_ticks < UINT32_MAX);
    /* The election timer of a member that holds back stands still. Raft would keep the old leader
     * for good, and refuse to vote for a successor. */
    if (health_holds_back(h) && st->lead != 0 && c->silent_ticks >= h->opts.election_ticks)
        health__act(h, (struct health_action){.kind = HEALTH_DO_FORGET_LEADER}, NULL);
    /* health_yield.c decides for a disk that is only slow. */
    const bool urgent = (c->now.reasons & ~(1U << HEALTH_DISK_SLOW)) != 0;
    if (leads && urgent && st->transferee == 0) health__step_aside(h, health__stepped_aside);
}

/* A leader whose files are gone gets an election timeout to bring its successor up to date. */
bool health_abstains(const struct health *h)
{
    if (has(h, HEALTH_DIVERGED)) return true;
    return has(h, HEALTH_FILES_GONE) &&
           !(h->seen.leading && h->seen.now_ns - h->condition.gone_ns < health__election_ns(h));
}

/* --- the others ------------------------------------------------------------------------------- */

/* A peer of another lineage counts as diverged, since its reports and its votes are dropped. */
static uint32_t known_reasons(const struct health *h, raft_id id)
{
    if (id == h->opts.id) return h->condition.now.reasons;
    return health__is_foreign(h, id) ? 1U << HEALTH_DIVERGED : health_reported_reasons(h, id);
}

struct health_standing health_member_standing(const struct health *h, raft_id id)
{
    return health_standing(known_reasons(h, id));
}

/* A silent member counts as having left its alarm. If that member returns with a disk that is still
 * full, it raises the alarm again. */
static bool has_left_alarm(const struct health *h, const struct health__reporter *r)
{
    if (r->heard.from == 0) return true;
    const bool clears_it = r->heard.disk_alarm && health_member_standing(h, r->id).votes;
    return !clears_it && (!r->heard.low || r->told.consent);
}

/* Rows after the last member may be outdated. Readers search from the start, so they find the
 * present row of a member first. */
static void publish_others(struct health *h)
{
    const struct health__condition *c = &h->condition;
    for (size_t i = 0; i < c->other_count; i++) {
        struct health_peer_status *p = &h->opts.status->peers[i];
        atomic_store(&p->reasons, known_reasons(h, c->others[i].id));
        atomic_store(&p->left_alarm, has_left_alarm(h, &c->others[i]));
        atomic_store(&p->id, c->others[i].id);
    }
}

/* --- inputs ----------------------------------------------------------------------------------- */

void health_observe_disks(struct health *h, const struct health_disks *disks)
{
    ASSERT(disks->wal.running_ns >= 0 && disks->store.running_ns >= 0);
    h->condition.disks = *disks;
    judge_space(h);
    judge_service(h);
    if (disks->files_gone == has(h, HEALTH_FILES_GONE)) return;
    h->condition.gone_ns = h->seen.now_ns;
    health__condition_set(h, HEALTH_FILES_GONE, disks->files_gone);
}

void health__condition_set(struct health *h, enum health_reason reason, bool present)
{
    set_reason(h, reason, present);
    judge_service(h);
    if (h->condition.now.refuses)
        health__act(h, (struct health_action){.kind = HEALTH_DO_REFUSE_READS}, NULL);
}

bool health_is_diverged(const struct health *h)
{
    return has(h, HEALTH_DIVERGED);
}

/* A diverged leader sends no entries. So the transfer fails if the successor lacks some, and the
 * peers then elect a leader after their timeout. */
void health_set_diverged(struct health *h, bool diverged)
{
    if (diverged && h->seen.leading) transfer_leadership(h, NULL);
    health__condition_set(h, HEALTH_DIVERGED, diverged);
}

void health_tick_condition(struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    ASSERT(st.applied <= st.hard_state.commit);
    health__reports_tick(h);
    publish_others(h);
    judge_pace(h);
    judge_lag(h, &st);
    judge_service(h);
    lead_tick(h, &st);
}
