/* The leader's side of leases: answers to questions, revocations of what has run out, checkpoints.
 *
 * Only a few revocations are proposed at a time, so that other requests fit between them; a
 * proposal that was lost is made again when the table hands its lease out once more. Questions that wait are looked
 * at again in every run: what they wait for shows in the tables. */
#include "base/arena.h"
#include "base/unzeroed.h"
#include "env/failpoint.h"
#include "node/node_apply_int.h"
#include "pb/wire.h"

enum {
    RENEWALS_PER_RUN = 1024,    /* far below 200 us */
    QUESTION_STEPS = 256,       /* what any other question counts as */
    LISTING_STEPS_MIN = 16,     /* the debt for a slice of a listing, beside its items */
    LISTING_DEBT_MAX = 1024,    /* from then on no listing begins, and entries have their turn */
    CHECKPOINT_ENTRIES_MAX = 8, /* of one scan: enough for several million leases */
    KEYS_FIELD = 5              /* of LeaseTimeToLiveResponse */
};

enum { FORWARD_PAUSE_MS = 50, FORWARD_PAUSE_MS_MAX = 400 /* well below the shortest TTL */ };

#define APPLIED_WAIT_NS INT64_C(1000000000)
/* As upstream's limit of a message; a longer list is refused. */
#define LIST_KEY_BYTES_MAX ((size_t)INT32_MAX)

typedef Etcdserverpb__InternalRaftRequest request_msg;

/* --- is this member sure that it leads? ------------------------------------------------------------ */

static bool stalled(const struct node_apply *n)
{
    ASSERT(n->opts.tick_ns > 0);
    int64_t sure_ns = n->tick_last_ns > n->confirmed_ns ? n->tick_last_ns : n->confirmed_ns;
    return n->now_ns - sure_ns > 3 * n->opts.tick_ns;
}

/* The raft half repeats the round until it succeeds. */
static void ask_confirmation(struct node_apply *n)
{
    ASSERT(n->lead_term != 0);
    if (n->confirming || node__apply_reserve(n, 1) < 0) return;
    n->confirming = true;
    n->asked_ns = n->now_ns;
    node__apply_note(n, (struct node_to_raft){.kind = NODE_CONFIRM});
}

void node__lease_confirmed(struct node_apply *n)
{
    ASSERT(n->confirming);
    n->confirming = false;
    n->confirmed_ns = n->asked_ns;
    if (n->confirmed_ns >= n->doubted_ns) n->unconfirmed = false;
}

/* A leader that has not ticked for three heartbeats may have been replaced without knowing it. */
static void doubt(struct node_apply *n)
{
    ASSERT(n->lead_term != 0);
    if (!n->unconfirmed) n->doubted_ns = n->now_ns;
    n->unconfirmed = true;
}

static bool surely_primary(struct node_apply *n)
{
    ASSERT(n->leases != NULL);
    if (n->lead_term == 0 || n->promoting || !lease_is_primary(n->leases)) return false;
    if (stalled(n)) doubt(n);
    if (n->unconfirmed) ask_confirmation(n);
    return !n->unconfirmed;
}

/* The next leader extends every lease by an election timeout, and is elected after the last round
 * that confirmed this one. Renewals are therefore safe for that long after the round began, however
 * soon the election comes. The next round begins half way, so steady renewals do not wait. */
static bool may_renew(struct node_apply *n)
{
    ASSERT(n->confirmed_ns <= n->now_ns);
    if (atomic_load(&n->opts.status->reads_alone)) return true;
    int64_t age_ns = n->confirmed_ns == 0 ? INT64_MAX : n->now_ns - n->confirmed_ns;
    if (age_ns >= node__election_ns(n) / 2) ask_confirmation(n);
    return age_ns < node__election_ns(n);
}

/* With up to three voters, the one that has forwarded the question and this one are a majority.
 * Both were in this term after the client had asked, so any successor is elected later than that
 * and no round is needed. */
static bool witnessed(const struct node_apply *n, const struct node_lease_question *q)
{
    struct membership *members = apply_members(n->core);
    ASSERT(n->lead_term != 0);
    if (q->witness_term != n->lead_term || q->witness == n->opts.apply.member_id) return false;
    const struct member *witness = membership_find(members, q->witness);
    return witness != NULL && !witness->is_learner && membership_voter_count(members) <= 3 &&
           membership_find(members, n->opts.apply.member_id) != NULL &&
           atomic_load(&n->opts.status->term) == n->lead_term;
}

/* --- proposals ------------------------------------------------------------------------------------- */

static uint64_t propose_revoke(struct node_apply *n, lease_id id)
{
    ASSERT(id != LEASE_NONE);
    Etcdserverpb__LeaseRevokeRequest msg = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    msg.id = id;
    request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    req.lease_revoke = &msg;
    return node__propose_as_leader(n, &req);
}

static int pack_checkpoints(struct arena *a, const struct lease_checkpoint *list, size_t count,
                            Etcdserverpb__LeaseCheckpointRequest *out)
{
    ASSERT(count > 0 && count <= LEASE_CHECKPOINTS_PER_ENTRY_MAX);
    Etcdserverpb__LeaseCheckpoint *msgs = arena_new(a, count * sizeof *msgs);
    out->checkpoints = arena_new(a, count * sizeof *out->checkpoints);
    if (msgs == NULL || out->checkpoints == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__lease_checkpoint__init(&msgs[i]);
        msgs[i].id = list[i].id;
        msgs[i].remaining_ttl = list[i].remaining_s;
        out->checkpoints[i] = &msgs[i];
    }
    out->n_checkpoints = count;
    return 0;
}

/* Returns the request's ID, or 0. One that is lost comes again with the next checkpoint, or
 * renewal. */
static uint64_t propose_checkpoints(struct node_apply *n, const struct lease_checkpoint *list,
                                    size_t count)
{
    ASSERT(list != NULL);
    struct arena a;
    arena_init(&a, n->alloc, MAX_REQUEST_BYTES_DEFAULT);
    Etcdserverpb__LeaseCheckpointRequest msg = ETCDSERVERPB__LEASE_CHECKPOINT_REQUEST__INIT;
    request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    req.lease_checkpoint = &msg;
    bool packed = pack_checkpoints(&a, list, count, &msg) == 0;
    uint64_t id = packed ? node__propose_as_leader(n, &req) : 0;
    arena_deinit(&a);
    return id;
}

/* Renewals wait until the entry is applied. One that came before could not take it back, and the
 * next leader would continue from the older, shorter TTL. */
static void await_checkpoints(struct node_apply *n, const struct lease_checkpoint *list,
                              size_t count)
{
    ASSERT(count > 0);
    uint64_t id = propose_checkpoints(n, list, count);
    if (id == 0) return;
    n->checkpoint_id = id;
    n->checkpoint_due_ns = n->now_ns + node__election_ns(n);
}

/* --- the end of leases ------------------------------------------------------------------------------ */

static size_t scan_max(const struct node_apply *n)
{
    ASSERT(n->opts.expired_per_scan <= LEASE_EXPIRED_PER_SCAN_MAX);
    return n->opts.expired_per_scan > 0 ? n->opts.expired_per_scan : LEASE_EXPIRED_PER_SCAN_MAX;
}

/* A renewal that this member has received must not lose its lease by waiting for its turn. */
static void spare_renewed(struct node_apply *n, const struct list *questions)
{
    ASSERT(n->lead_term != 0);
    for (const struct list *at = questions->next; at != questions; at = at->next) {
        const struct node_lease_question *q =
            LIST_OBJECT(at, const struct node_lease_question, link);
        for (size_t i = q->done; q->ask == NODE_LEASE_RENEW && i < q->count; i++)
            lease_spare(n->leases, q->renewals[i].id, n->now_ns);
    }
}

static void scan_expired(struct node_apply *n)
{
    struct node__revokes *r = &n->revokes;
    ASSERT(r->at <= r->count);
    if (r->at < r->count) return; /* the last scan's are not all proposed yet */
    if (lease_next_expiry(n->leases) <= n->now_ns) {
        spare_renewed(n, &n->questions);
        spare_renewed(n, &n->waiting);
    }
    r->at = 0;
    r->count = lease_expired(n->leases, n->now_ns, r->ids, scan_max(n));
}

static void propose_revokes(struct node_apply *n)
{
    struct node__revokes *r = &n->revokes;
    while (r->at < r->count && r->flying < NODE__REVOKES_MAX + r->extra) {
        lease_id id = r->ids[r->at++];
        if (!lease_find(n->leases, id, NULL)) continue;
        uint64_t request_id = propose_revoke(n, id);
        if (request_id == 0) continue; /* no memory: the table hands it out again */
        r->flight[r->flying++] = (struct node__revoke){request_id, n->now_ns + n->timeout_ns};
    }
    ASSERT(r->flying <= sizeof r->flight / sizeof *r->flight);
}

/* Lets the places of lost proposals go. */
static void drop_overdue(struct node_apply *n)
{
    struct node__revokes *r = &n->revokes;
    ASSERT(r->flying <= sizeof r->flight / sizeof *r->flight);
    for (size_t i = r->flying; i > 0; i--) {
        if (r->flight[i - 1].due_ns <= n->now_ns) r->flight[i - 1] = r->flight[--r->flying];
    }
}

static void checkpoint(struct node_apply *n)
{
    struct lease_checkpoint due[LEASE_CHECKPOINTS_PER_ENTRY_MAX] UNZEROED;
    size_t count = LEASE_CHECKPOINTS_PER_ENTRY_MAX;
    ASSERT(lease_is_primary(n->leases));
    for (int i = 0; i < CHECKPOINT_ENTRIES_MAX && count == LEASE_CHECKPOINTS_PER_ENTRY_MAX; i++) {
        count = lease_checkpoints_due(n->leases, n->now_ns, due, LEASE_CHECKPOINTS_PER_ENTRY_MAX);
        if (count > 0) await_checkpoints(n, due, count);
    }
    /* An entry without effect takes the place of one that may have been lost. */
    if (n->checkpoint_id != 0 && n->now_ns >= n->checkpoint_due_ns)
        await_checkpoints(n, &(struct lease_checkpoint){LEASE_NONE, 0}, 1);
}

void node__lease_tick(struct node_apply *n, int64_t gap_ns)
{
    ASSERT(n->lead_term != 0);
    if (gap_ns > 3 * n->opts.tick_ns) doubt(n);
    drop_overdue(n);
    if (!surely_primary(n) || n->now_ns < n->lease_due_ns) return;
    n->lease_due_ns = n->now_ns + NODE__LEASE_SCAN_NS;
    if (n->revokes.flying == 0) n->revokes.extra = 0;
    scan_expired(n);
    propose_revokes(n);
    checkpoint(n);
}

/* Upstream revokes 1,000 leases a second, and its members may not apply many more. Among ours, each
 * revocation that is applied within a tick makes room for another, and a late one ends that. */
static void set_pace(struct node_apply *n, const struct node__revoke *applied)
{
    struct node__revokes *r = &n->revokes;
    const int64_t took_ns = n->now_ns - (applied->due_ns - n->timeout_ns);
    ASSERT(took_ns >= 0);
    if (took_ns > n->opts.tick_ns || !atomic_load(&n->opts.status->health.quick_voters)) {
        r->extra = 0;
    } else if (r->extra < NODE__REVOKES_EXTRA_MAX) {
        r->extra++;
    }
}

void node__lease_applied(struct node_apply *n, uint64_t request_id)
{
    struct node__revokes *r = &n->revokes;
    if (request_id == n->checkpoint_id) n->checkpoint_id = 0;
    if (r->flying == 0 || request_id == 0) return;
    for (size_t i = 0; i < r->flying; i++) {
        if (r->flight[i].request_id != request_id) continue;
        set_pace(n, &r->flight[i]);
        r->flight[i] = r->flight[--r->flying];
        r->done_total++;
        break;
    }
    ASSERT(n->lead_term != 0);
    if (r->extra > 0 && r->count == scan_max(n) && surely_primary(n)) scan_expired(n);
    if (!n->unconfirmed) propose_revokes(n);
}

void node__lease_lost(struct node_apply *n)
{
    ASSERT(n->leases != NULL);
    n->revokes.at = n->revokes.count = n->revokes.flying = n->revokes.extra = 0;
    n->checkpoint_id = 0;
    lease_demote(n->leases);
}

uint64_t node_apply_leases_expired(const struct node_apply *n)
{
    ASSERT(n != NULL);
    return n->revokes.done_total;
}

/* --- answers ---------------------------------------------------------------------------------------- */

/* What a step of a question came to. */
enum step { STEP_DONE, STEP_MORE, STEP_WAIT, STEP_QUEUE /* among the listings */ };

static enum step fail(struct node_lease_question *q, int error)
{
    ASSERT(error < 0);
    q->error = error;
    return STEP_DONE;
}

/* Waits, for at most `limit_ns` and then with `error`. */
static enum step wait_or(const struct node_apply *n, struct node_lease_question *q,
                         int64_t limit_ns, int error)
{
    ASSERT(q->place.start_ns <= n->now_ns);
    return n->now_ns - q->place.start_ns >= limit_ns ? fail(q, error) : STEP_WAIT;
}

static enum step wait_for_leader(const struct node_apply *n, struct node_lease_question *q)
{
    ASSERT(n->timeout_ns > 0);
    if (n->unconfirmed) return wait_or(n, q, n->timeout_ns, E_NOT_PRIMARY);
    if (n->lead_term == 0 && q->from_peer) return fail(q, E_NOT_PRIMARY);
    enum step s = wait_or(n, q, n->timeout_ns, n->lead == 0 ? E_NO_LEADER : E_TIMEOUT);
    bool other_leads = n->lead != 0 && n->lead != n->opts.apply.member_id;
    bool pausing = n->lead == q->place.failed && n->now_ns < q->place.forward_ns;
    if (s == STEP_DONE || !other_leads || q->done > 0 || pausing) return s;
    q->leader = n->lead;
    q->witness = n->opts.apply.member_id;
    q->witness_term = atomic_load(&n->opts.status->term);
    return STEP_DONE;
}

/* Whether all is applied that was committed when the question came. */
static bool caught_up(const struct node_apply *n, struct node_lease_question *q)
{
    ASSERT(n->opts.status != NULL);
    if (q->place.commit == 0) q->place.commit = atomic_load(&n->opts.status->commit);
    return n->applied >= q->place.commit;
}

/* A renewal after a checkpoint first makes the remaining TTL 0 again, for all of the batch at once. */
static void reset_remaining(struct node_apply *n, struct node_lease_question *q)
{
    struct lease_checkpoint list[LEASE_CHECKPOINTS_PER_ENTRY_MAX];
    size_t count = 0;
    ASSERT(q->done < q->count);
    if (q->place.reset_asked || node__apply_reserve(n, 1) < 0) return;
    for (size_t i = q->done; i < q->count && count < LEASE_CHECKPOINTS_PER_ENTRY_MAX; i++) {
        struct lease_info info;
        if (!lease_find(n->leases, q->renewals[i].id, &info) || info.remaining_s <= 0) continue;
        list[count++] = (struct lease_checkpoint){info.id, 0};
    }
    q->place.reset_asked = true;
    if (count > 0) (void)propose_checkpoints(n, list, count);
}

/* Returns STEP_DONE without an error once the table is current: this member has led after
 * `asked_ns`, and applied what it had committed. Until then a successor may have granted or revoked
 * any lease, and a client gives its lease up when it hears that it is gone. */
static enum step await_current(struct node_apply *n, struct node_lease_question *q,
                               int64_t asked_ns)
{
    ASSERT(asked_ns <= n->now_ns);
    if (n->confirmed_ns <= asked_ns && !atomic_load(&n->opts.status->reads_alone)) {
        ask_confirmation(n);
        return wait_or(n, q, n->timeout_ns, E_TIMEOUT);
    }
    if (caught_up(n, q)) return STEP_DONE;
    return wait_or(n, q, APPLIED_WAIT_NS, E_TIMEOUT_WAIT_APPLIED_INDEX);
}

static enum step renew_one(struct node_apply *n, struct node_lease_question *q, int64_t asked_ns)
{
    struct node_renewal *r = &q->renewals[q->done];
    if (!surely_primary(n)) return wait_for_leader(n, q);
    /* A round that began after the question suffices too, however slow the links have made it. */
    bool confirmed = witnessed(n, q) || may_renew(n) || n->confirmed_ns > asked_ns;
    if (!confirmed || n->checkpoint_id != 0) return wait_or(n, q, n->timeout_ns, E_TIMEOUT);
    if (FAILPOINT_DELAYS("beforeCheckpointInLeaseRenew", n->now_ns, &q->place.pause_ns))
        return STEP_WAIT;
    int rc = lease_renew(n->leases, r->id, n->now_ns, &r->ttl_s);
    if (rc == 0) return STEP_DONE;
    r->ttl_s = 0;
    if (rc == E_LEASE_NOT_FOUND) return await_current(n, q, asked_ns);
    ASSERT(rc == E_AGAIN || rc == E_BUSY);
    if (rc == E_BUSY) reset_remaining(n, q);
    return wait_or(n, q, n->timeout_ns, E_TIMEOUT);
}

static enum step renew(struct node_apply *n, struct node_lease_question *q, size_t *budget)
{
    int64_t asked_ns = q->place.asked_ns; /* one round serves the whole batch */
    ASSERT(q->done < q->count);
    ASSERT(*budget > 0);
    while (*budget > 0) {
        (*budget)--;
        enum step s = renew_one(n, q, asked_ns);
        if (s == STEP_WAIT && q->done > 0) return STEP_DONE;
        if (s == STEP_WAIT || q->error < 0 || q->leader != 0) return s;
        q->place = (struct node_lease_place){.asked_ns = n->now_ns, .start_ns = n->now_ns};
        if (++q->done == q->count) return STEP_DONE;
    }
    return STEP_DONE;
}

static bool is_open_listing(const struct node_apply *n, const struct node_lease_question *q)
{
    return n->listings.open && n->listings.queue.next == &q->link;
}

/* Continues after the last key of the list itself. */
static enum step list_keys(struct node_apply *n, struct node_lease_question *q)
{
    if (!is_open_listing(n, q)) return STEP_QUEUE;
    struct bytes key = BYTES_EMPTY;
    bool found = q->place.cursor == 0 ? lease_key_first(n->leases, q->id, &key)
                                      : lease_key_after(n->leases, q->id,
                                                        bytes_of(q->list.data + q->place.cursor,
                                                                 q->list.len - q->place.cursor),
                                                        &key);
    for (uint32_t i = 0; found; i++, n->listings.debt++) {
        if (i == n->slice_steps) return STEP_MORE;
        int rc = pb_put_bytes(&q->list, KEYS_FIELD, key);
        if (rc < 0) return fail(q, rc);
        q->place.cursor = q->list.len - key.len;
        found = lease_key_next(&key);
    }
    return STEP_DONE;
}

static enum step tell_left(struct node_apply *n, struct node_lease_question *q)
{
    struct lease_info info;
    FAILPOINT("beforeLookupWhenLeaseTimeToLive");
    if (n->lead_term == 0 || !lease_is_primary(n->leases)) {
        /* Keys may have been listed before leadership was lost. */
        buf_reset(&q->list);
        q->place.cursor = 0;
        return wait_for_leader(n, q);
    }
    /* A listing has passed this check, and must not wait again with half of its keys. */
    const enum step s = q->place.cursor > 0 ? STEP_DONE : await_current(n, q, q->place.asked_ns);
    if (s != STEP_DONE || q->error < 0) return s;
    int rc = lease_time_to_live(n->leases, q->id, n->now_ns, &q->left_s);
    if (rc < 0) {
        ASSERT(rc == E_LEASE_NOT_FOUND);
        q->left_s = -1;
        q->granted_s = 0;
        buf_reset(&q->list);
        return STEP_DONE;
    }
    bool known = lease_find(n->leases, q->id, &info);
    ASSERT(known);
    q->granted_s = info.ttl_s;
    return q->keys ? list_keys(n, q) : STEP_DONE;
}

static enum step list_leases(struct node_apply *n, struct node_lease_question *q)
{
    struct lease_info info;
    ASSERT(q->list.len % sizeof(struct node_lease_item) == 0);
    if (!is_open_listing(n, q)) return STEP_QUEUE;
    for (uint32_t i = 0; i < n->slice_steps; i++, n->listings.debt++) {
        if (!lease_next(n->leases, &q->place.cursor, &info)) return STEP_DONE;
        const struct node_lease_item item = {info.id, info.expiry_ns};
        int rc = buf_put(&q->list, &item, sizeof item);
        if (rc < 0) return fail(q, rc);
    }
    return STEP_MORE;
}

static enum step inspect(struct node_apply *n, struct node_lease_question *q)
{
    ASSERT(q->inspect != NULL);
    int rc = q->inspect(q, &(struct node_lease_tables){n->leases, apply_auth(n->core), n->mvcc});
    if (rc < 0) return fail(q, rc);
    return rc > 0 ? STEP_MORE : STEP_DONE;
}

static enum step step(struct node_apply *n, struct node_lease_question *q, size_t *budget)
{
    ASSERT(q->error == 0);
    if (q->place.start_ns == 0) q->place.start_ns = n->now_ns;
    if (n->stopping) return fail(q, E_STOPPED);
    if (q->ask != NODE_LEASE_RENEW) *budget -= *budget < QUESTION_STEPS ? *budget : QUESTION_STEPS;
    switch (q->ask) {
    case NODE_LEASE_RENEW: return renew(n, q, budget);
    case NODE_LEASE_LEFT: return tell_left(n, q);
    case NODE_LEASE_INSPECT: return inspect(n, q);
    case NODE_LEASE_LIST: return list_leases(n, q);
    }
    return fail(q, E_INVAL);
}

/* Whether those that wait are worth another look. */
static bool moved(struct node_apply *n)
{
    const struct node__lease_sight now = {.applied = n->applied,
                                          .tick_ns = n->tick_last_ns,
                                          .confirmed_ns = n->confirmed_ns,
                                          .lead = n->lead,
                                          .primary = lease_is_primary(n->leases),
                                          .unconfirmed = n->unconfirmed,
                                          .stopping = n->stopping};
    struct node__lease_sight *last = &n->sight;
    ASSERT(now.applied >= last->applied);
    bool same = now.applied == last->applied && now.tick_ns == last->tick_ns &&
                now.confirmed_ns == last->confirmed_ns && now.lead == last->lead &&
                now.primary == last->primary && now.unconfirmed == last->unconfirmed &&
                now.stopping == last->stopping;
    *last = now;
    return !same;
}

static struct node_lease_question *question_of(struct list *link)
{
    return LIST_OBJECT(link, struct node_lease_question, link);
}

/* An entry that waits for raft changes no lease. */
bool node__listing_has_turn(const struct node_apply *n)
{
    const struct node__listings *l = &n->listings;
    if (list_empty(&l->queue)) return false;
    if (l->open || n->stopping) return true;
    return n->entry != NODE__ENTRY_RUNNING && l->debt < LISTING_DEBT_MAX;
}

static void serve_listings(struct node_apply *n)
{
    struct node__listings *l = &n->listings;
    for (size_t budget = RENEWALS_PER_RUN; budget > 0 && node__listing_has_turn(n);) {
        l->open = true;
        l->debt += LISTING_STEPS_MIN;
        const enum step s = step(n, question_of(l->queue.next), &budget);
        ASSERT(s != STEP_QUEUE);
        if (s == STEP_MORE) return;
        l->open = false;
        list_push_back(s == STEP_DONE ? &n->answers : &n->waiting, list_pop_front(&l->queue));
    }
}

void node__lease_restart(struct node_apply *n)
{
    for (struct list *at = n->questions.next; at != &n->questions; at = at->next)
        question_of(at)->place.cursor = 0;
    if (!n->listings.open) return;
    struct node_lease_question *q = question_of(n->listings.queue.next);
    q->place.cursor = 0;
    buf_reset(&q->list);
}

bool node__lease_answer(struct node_apply *n)
{
    size_t budget = RENEWALS_PER_RUN;
    ASSERT(n->leases != NULL);
    if (!list_empty(&n->waiting) && moved(n)) list_splice_back(&n->questions, &n->waiting);
    struct list again;
    list_init(&again);
    struct list *const places[] = {[STEP_DONE] = &n->answers,
                                   [STEP_MORE] = &again,
                                   [STEP_WAIT] = &n->waiting,
                                   [STEP_QUEUE] = &n->listings.queue};
    while (!list_empty(&n->questions) && budget > 0) {
        struct list *link = list_pop_front(&n->questions);
        list_push_back(places[step(n, question_of(link), &budget)], link);
    }
    list_splice_back(&n->questions, &again);
    serve_listings(n);
    return !list_empty(&n->questions) || !list_empty(&n->listings.queue);
}

void node_apply_ask(struct node_apply *n, struct node_lease_question *q)
{
    ASSERT(q->ask != NODE_LEASE_RENEW || q->count > 0);
    if (!q->from_peer) q->witness_term = 0;
    q->error = 0;
    q->leader = 0;
    q->done = 0;
    q->left_s = 0;
    q->granted_s = 0;
    /* Its timeout begins with the next run, since `now_ns` may be from before a pause. */
    q->place = (struct node_lease_place){.asked_ns = n->now_ns};
    list_push_back(&n->questions, &q->link);
}

void node_apply_ask_again(struct node_apply *n, struct node_lease_question *q)
{
    ASSERT(q->leader != 0);
    ASSERT(q->done == 0);
    /* The same leader is tried again after a pause, a new one at once. */
    if (q->place.failed != q->leader)
        backoff_init(&q->place.pauses, FORWARD_PAUSE_MS, FORWARD_PAUSE_MS_MAX,
                     n->opts.apply.member_id ^ (uint64_t)q->place.start_ns);
    q->place.failed = q->leader;
    q->place.forward_ns = n->now_ns + (int64_t)backoff_next_ms(&q->place.pauses) * 1000000;
    q->leader = 0;
    list_push_back(&n->questions, &q->link);
}

struct node_lease_question *node_apply_answered(struct node_apply *n)
{
    ASSERT(n != NULL);
    struct list *link = list_pop_front(&n->answers);
    return link == NULL ? NULL : question_of(link);
}
