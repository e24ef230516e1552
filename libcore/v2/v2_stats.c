/* The state that all threads share, and /v2/stats, which shows it. */
#include <math.h>
#include <stdio.h>

#include "base/text.h"
#include "membership/membership.h"
#include "os/thread.h"
#include "v2/v2_int.h"

#define NS_PER_MS 1e6

/* The MsgApp messages of one direction. */
struct traffic {
    uint64_t messages;
    uint64_t bytes; /* of their entries */
    uint64_t sampled_messages;
    uint64_t sampled_bytes;
    double messages_per_s; /* between the last two samples */
    double bytes_per_s;
};

/* One append at a time is timed, from its sending to its acknowledgement. */
struct follower {
    raft_id id;
    uint64_t sent;
    uint64_t failed;
    raft_index timed_index; /* 0: none is being timed */
    int64_t timed_ns;
    uint64_t samples;
    double current_ms;
    double minimum_ms;
    double maximum_ms;
    double sum_ms;
    double square_sum;
};

struct v2_shared {
    const struct alloc *alloc;
    const struct clock *clock;
    struct v2_peer_clocks peer_clocks;
    _Atomic raft_id timekeeper; /* the last leader whose clock was known; 0: none */
    const char *name;
    int64_t started_ns; /* wall clock */
    atomic_bool has_sweeper;
    _Atomic uint64_t sequence;
    _Atomic uint64_t counts[V2_ACTIONS][2]; /* failures, then successes */
    _Atomic int64_t watchers;

    struct mutex mutex; /* guards the rest */
    uint64_t leader;
    int64_t leader_since_ns; /* wall clock */
    int64_t sampled_ns;
    struct traffic sent;
    struct traffic received;
    raft_term led_term; /* to which `followers` belong */
    struct follower followers[RAFT_MEMBERS_MAX];
    size_t follower_count;
};

static int64_t mono_ns(const struct v2_shared *s)
{
    return (int64_t)s->clock->mono_ns(s->clock->arg);
}

static int64_t wall_ns(const struct v2_shared *s)
{
    return s->clock->wall_ns(s->clock->arg);
}

int v2_shared_new(const struct alloc *alloc, const struct clock *clock, const char *name,
                  struct v2_shared **out)
{
    struct v2_shared *s = alloc_zero(alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    s->alloc = alloc;
    s->clock = clock;
    s->name = name;
    s->started_ns = s->leader_since_ns = wall_ns(s);
    s->sampled_ns = mono_ns(s);
    mutex_init(&s->mutex);
    *out = s;
    return 0;
}

void v2_shared_set_clocks(struct v2_shared *s, struct v2_peer_clocks clocks)
{
    s->peer_clocks = clocks;
}

/* Gives this member's clock, and returns false, if that of `id` is unknown. */
static bool wall_ns_of(const struct v2 *v, raft_id id, int64_t *out)
{
    const struct v2_peer_clocks *peers = &v->opts.shared->peer_clocks;
    *out = v->opts.member->clock->wall_ns(v->opts.member->clock->arg);
    if (peers->wall_ns == NULL || id == v->opts.member->member_id) return true;
    return id != 0 && peers->wall_ns(peers->arg, id, out);
}

bool v2__leader_wall_ns(const struct v2 *v, int64_t *out)
{
    _Atomic raft_id *timekeeper = &v->opts.shared->timekeeper;
    const raft_id last = atomic_load(timekeeper);
    const raft_id leader = v2__status(v).leader;
    if (!wall_ns_of(v, leader, out)) {
        (void)wall_ns_of(v, last, out);
        return false;
    }
    if (leader != last) atomic_store(timekeeper, leader);
    return true;
}

void v2_shared_free(struct v2_shared *s)
{
    if (s == NULL) return;
    mutex_deinit(&s->mutex);
    alloc_free(s->alloc, s, sizeof *s);
}

const struct alloc *v2__shared_alloc(const struct v2_shared *s)
{
    return s->alloc;
}

bool v2__claim_sweeper(struct v2_shared *s)
{
    return !atomic_exchange(&s->has_sweeper, true);
}

uint64_t v2__next_sequence(struct v2_shared *s, uint64_t least)
{
    uint64_t last = atomic_load(&s->sequence);
    for (;;) {
        uint64_t next = last < least ? least : last + 1;
        if (atomic_compare_exchange_weak(&s->sequence, &last, next)) return next;
    }
}

/* --- counting --------------------------------------------------------------------------------- */

void v2__count(struct v2_shared *s, enum v2_action action, bool success)
{
    atomic_fetch_add_explicit(&s->counts[action][success], 1, memory_order_relaxed);
}

void v2__count_watchers(struct v2_shared *s, int by)
{
    atomic_fetch_add_explicit(&s->watchers, by, memory_order_relaxed);
}

static struct follower *find_follower(struct v2_shared *s, raft_id id)
{
    for (size_t i = 0; i < s->follower_count; i++) {
        if (s->followers[i].id == id) return &s->followers[i];
    }
    return NULL;
}

/* A full table must hold removed members; it starts again. */
static struct follower *add_follower(struct v2_shared *s, raft_id id)
{
    struct follower *f = find_follower(s, id);
    if (f != NULL) return f;
    if (s->follower_count == RAFT_MEMBERS_MAX) s->follower_count = 0;
    f = &s->followers[s->follower_count++];
    *f = (struct follower){.id = id};
    return f;
}

static void count_append(struct traffic *t, const struct raft_message *m)
{
    t->messages++;
    for (size_t i = 0; i < m->entry_count; i++)
        t->bytes += rcbuf_bytes(m->entries[i].data).len;
}

static void add_sample(struct follower *f, double ms)
{
    if (f->samples++ == 0 || ms < f->minimum_ms) f->minimum_ms = ms;
    if (ms > f->maximum_ms) f->maximum_ms = ms;
    f->current_ms = ms;
    f->sum_ms += ms;
    f->square_sum += ms * ms;
    f->timed_index = 0;
}

void v2_note_sent(struct v2_shared *s, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_APP) return;
    mutex_lock(&s->mutex);
    count_append(&s->sent, m);
    if (m->term != s->led_term) s->follower_count = 0;
    s->led_term = m->term;
    struct follower *f = add_follower(s, m->to);
    f->sent++;
    if (f->timed_index == 0 && m->entry_count > 0) {
        f->timed_index = m->index + m->entry_count;
        f->timed_ns = mono_ns(s);
    }
    mutex_unlock(&s->mutex);
}

void v2_note_received(struct v2_shared *s, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_APP && m->type != RAFT_MSG_APP_RESP) return;
    mutex_lock(&s->mutex);
    struct follower *f = find_follower(s, m->from);
    if (m->type == RAFT_MSG_APP) {
        count_append(&s->received, m);
    } else if (f != NULL && !m->reject && f->timed_index != 0 && m->index >= f->timed_index) {
        add_sample(f, (double)(mono_ns(s) - f->timed_ns) / NS_PER_MS);
    }
    mutex_unlock(&s->mutex);
}

void v2_note_unreachable(struct v2_shared *s, raft_id id)
{
    mutex_lock(&s->mutex);
    struct follower *f = add_follower(s, id);
    f->failed++;
    f->timed_index = 0;
    mutex_unlock(&s->mutex);
}

static void sample(struct traffic *t, double seconds)
{
    t->messages_per_s = (double)(t->messages - t->sampled_messages) / seconds;
    t->bytes_per_s = (double)(t->bytes - t->sampled_bytes) / seconds;
    t->sampled_messages = t->messages;
    t->sampled_bytes = t->bytes;
}

void v2__stats_tick(struct v2_shared *s, uint64_t leader)
{
    mutex_lock(&s->mutex);
    if (leader != s->leader) s->leader_since_ns = wall_ns(s);
    s->leader = leader;
    int64_t passed_ns = mono_ns(s) - s->sampled_ns;
    if (passed_ns >= V2_NS_PER_S) {
        sample(&s->sent, (double)passed_ns / V2_NS_PER_S);
        sample(&s->received, (double)passed_ns / V2_NS_PER_S);
        s->sampled_ns += passed_ns;
    }
    mutex_unlock(&s->mutex);
}

/* --- responses -------------------------------------------------------------------------------- */

static void put_real(struct json_writer *w, const char *name, double value)
{
    char text[32];
    (void)snprintf(text, sizeof text, "%.9g", value);
    json_put_raw(w, name, bytes_str(text));
}

static void put_traffic(struct json_writer *w, const struct traffic *t, const char *const names[3])
{
    json_put_uint(w, names[0], t->messages);
    if (t->messages_per_s > 0) put_real(w, names[1], t->messages_per_s);
    if (t->bytes_per_s > 0) put_real(w, names[2], t->bytes_per_s);
}

static const char *state_of(uint64_t leader, uint64_t self)
{
    if (leader == 0) return "StateCandidate";
    return leader == self ? "StateLeader" : "StateFollower";
}

void v2__serve_self_stats(struct v2_exchange *x)
{
    static const char *const RECEIVED[] = {"recvAppendRequestCnt", "recvPkgRate",
                                           "recvBandwidthRate"};
    static const char *const SENT[] = {"sendAppendRequestCnt", "sendPkgRate", "sendBandwidthRate"};
    struct v2_shared *s = x->v->opts.shared;
    const uint64_t self = x->v->opts.member->member_id;
    char uptime[TEXT_DURATION_BYTES_MAX];
    v2__stats_tick(s, v2__status(x->v).leader);
    struct json_writer w = v2__json(x->v);
    mutex_lock(&s->mutex);
    (void)text_duration(wall_ns(s) - s->leader_since_ns, uptime);
    json_begin_object(&w, NULL);
    json_put_str(&w, "name", s->name);
    json_put_hex(&w, "id", self);
    json_put_str(&w, "state", state_of(s->leader, self));
    v2__put_time(&w, "startTime", s->started_ns);
    json_begin_object(&w, "leaderInfo");
    json_put_hex(&w, "leader", s->leader);
    json_put_str(&w, "uptime", uptime);
    v2__put_time(&w, "startTime", s->leader_since_ns);
    json_end_object(&w);
    put_traffic(&w, &s->received, RECEIVED);
    put_traffic(&w, &s->sent, SENT);
    json_end_object(&w);
    mutex_unlock(&s->mutex);
    v2__reply_json(x, 200, &w);
}

static void put_follower(struct json_writer *w, const struct follower *f)
{
    char id[MEMBER_ID_TEXT_BYTES];
    const double samples = f->samples > 0 ? (double)f->samples : 1;
    const double average = f->sum_ms / samples;
    json_key(w, bytes_of(id, member_id_text(f->id, id)));
    json_begin_object(w, NULL);
    json_begin_object(w, "latency");
    put_real(w, "current", f->current_ms);
    put_real(w, "average", average);
    put_real(w, "standardDeviation", sqrt(fmax(0, f->square_sum / samples - average * average)));
    put_real(w, "minimum", f->minimum_ms);
    put_real(w, "maximum", f->maximum_ms);
    json_end_object(w);
    json_begin_object(w, "counts");
    json_put_uint(w, "fail", f->failed);
    json_put_uint(w, "success", f->sent);
    json_end_object(w);
    json_end_object(w);
}

void v2__serve_leader_stats(struct v2_exchange *x)
{
    struct v2_shared *s = x->v->opts.shared;
    const struct rpc_member *m = x->v->opts.member;
    if (v2__status(x->v).leader != m->member_id) {
        v2__reply_message(x, 403, "not current leader");
        return;
    }
    struct membership *members = m->members(m->arg);
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    json_put_hex(&w, "leader", m->member_id);
    json_begin_object(&w, "followers");
    mutex_lock(&s->mutex);
    for (size_t i = 0; i < membership_count(members); i++) {
        const raft_id id = membership_at(members, i)->id;
        if (id != m->member_id) put_follower(&w, add_follower(s, id));
    }
    mutex_unlock(&s->mutex);
    json_end_object(&w);
    json_end_object(&w);
    membership_unref(members);
    v2__reply_json(x, 200, &w);
}

void v2__serve_store_stats(struct v2_exchange *x)
{
    static const struct {
        enum v2_action action;
        const char *success;
        const char *failure;
    } COUNTS[] = {{V2_GET, "getsSuccess", "getsFail"},
                  {V2_SET, "setsSuccess", "setsFail"},
                  {V2_DELETE, "deleteSuccess", "deleteFail"},
                  {V2_UPDATE, "updateSuccess", "updateFail"},
                  {V2_CREATE, "createSuccess", "createFail"},
                  {V2_COMPARE_AND_SWAP, "compareAndSwapSuccess", "compareAndSwapFail"},
                  {V2_COMPARE_AND_DELETE, "compareAndDeleteSuccess", "compareAndDeleteFail"}};
    struct v2_shared *s = x->v->opts.shared;
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    for (size_t i = 0; i < sizeof COUNTS / sizeof *COUNTS; i++) {
        json_put_uint(&w, COUNTS[i].success, atomic_load(&s->counts[COUNTS[i].action][true]));
        json_put_uint(&w, COUNTS[i].failure, atomic_load(&s->counts[COUNTS[i].action][false]));
    }
    json_put_uint(&w, "expireCount", atomic_load(&s->counts[V2_EXPIRE][true]));
    json_put_int(&w, "watchers", atomic_load(&s->watchers));
    json_end_object(&w);
    v2__reply_json(x, 200, &w);
}
