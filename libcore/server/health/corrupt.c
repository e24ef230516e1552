/* The corruption checks (server/health/corrupt.h).
 *
 * The hash must be upstream's, because members of both kinds compare it, and so it leaves out two
 * kinds of old rows: a row from before the last compaction whose key has changed since, and a row
 * that a compaction removes at exactly the revision that deleted the store's last key. A difference
 * in only such a row raises no alarm, and affects no current key. */
#include "server/health/corrupt.h"

#include <inttypes.h>
#include <stdio.h>

#include "alarm/alarm.h"
#include "base/err.h"
#include "base/text.h"
#include "node/node_corrupt.h"
#include "server/cluster/peer_call.h"
#include "server/role.h"
#include "server/server_int.h"

enum { HASH_ROWS_PER_STEP = 65536, MEMBERS_MAX = 2 * RAFT_MEMBERS_MAX };

int server__hash_kv(struct server *s, int64_t revision, struct mvcc_hash_answer *out)
{
    struct mvcc_hash hash;
    struct errmsg em = {""};
    int rc = mvcc_hash_open(s->mvcc, revision, &hash);
    if (rc < 0) return rc;
    struct server_job job;
    server__job_begin(s, &job, NULL);
    do {
        bool stopping = atomic_load(&s->phase) >= SERVER_STOPPING;
        rc = stopping ? E_STOPPED : mvcc_hash_step(&hash, HASH_ROWS_PER_STEP, &em);
    } while (rc > 0);
    server__job_end(&job);
    *out = hash.answer;
    mvcc_hash_close(&hash);
    return rc;
}

bool server__is_sound(struct server *s)
{
    return !server__store_is_damaged(s) &&
           health_standing(health_condition(&s->status.health).reasons).sound;
}

/* --- gathering -------------------------------------------------------------------------------- */

struct hashes {
    struct node_hash own;
    struct node_hash peers[MEMBERS_MAX];
    size_t count;
    size_t member_count;
    uint64_t timeout_ms; /* for each member; 0: the usual one */
};

static int64_t number_of(struct bytes json, const char *name)
{
    struct json_token token = server__json_field(json, name);
    int64_t value = 0;
    if (token.kind == JSON_NUMBER) (void)text_parse_int(token.text, 10, &value, NULL);
    return value;
}

static void ask_member(struct server *s, const struct member *m, struct hashes *h)
{
    char cluster[MEMBER_ID_TEXT_BYTES];
    char body[48];
    const struct http1_field fields[] = {
        {bytes_str("Content-Type"), bytes_str("application/json")},
        {bytes_str("X-Etcd-Cluster-ID"),
         bytes_of(cluster, member_id_text(s->cluster_id, cluster))}};
    (void)snprintf(body, sizeof body, "{\"revision\":%" PRId64 "}", h->own.answer.hash_rev);
    const struct peer_request req = {.method = "GET",
                                     .path = "/members/hashkv",
                                     .fields = fields,
                                     .field_count = 2,
                                     .body = bytes_str(body),
                                     .timeout_ms = h->timeout_ms};
    struct peer_reply reply = server__peer_call(s, m, req);
    struct bytes json = buf_bytes(&reply.body);
    if (reply.status == 200 && number_of(json, "revision") > 0) {
        /* The peer may be on the other side of a compaction at this revision. */
        uint32_t hash = (uint32_t)number_of(json, "hash");
        if (hash == h->own.answer.other_hash) hash = h->own.answer.hash;
        h->peers[h->count++] =
            (struct node_hash){m->id,
                               {.hash = hash,
                                .compact_rev = number_of(json, "compact_revision"),
                                .current_rev = number_of(json, "revision")}};
    } else {
        if (json.len > 0 && json.data[json.len - 1] == '\n') json.len--;
        if (reply.status != 0)
            errmsg_set(&reply.em, "%.*s", (int)json.len, (const char *)json.data);
        LOG(s->log, LOG_WARN, "failed hash kv request", LOGF_HEX("remote-peer-id", m->id),
            LOGF_INT("requested-revision", h->own.answer.hash_rev),
            LOGF_STR("error", reply.em.text));
    }
    buf_deinit(&reply.body);
}

/* Asks the other members for their hash at the revision of `h->own`. */
static void gather(struct server *s, struct hashes *h)
{
    struct membership *members = s->face.member.members(s);
    h->own.member_id = s->member_id;
    h->member_count = membership_count(members);
    h->count = 0;
    for (size_t i = 0; i < h->member_count; i++) {
        const struct member *m = membership_at(members, i);
        if (m->id != s->member_id && health_standing_of(&s->status.health, m->id).sound)
            ask_member(s, m, h);
    }
    membership_unref(members);
}

int server__compare_hashes(struct server *s, enum node_agreement *out)
{
    enum { SLOWER_PEER = 10, NS_PER_MS = 1000000 };
    struct membership *members = s->face.member.members(s);
    const bool alone = membership_count(members) == 1;
    const size_t voters = membership_voter_count(members);
    membership_unref(members);
    *out = NODE_HASH_AGREES;
    if (alone) return 0;
    struct hashes h = {.count = 0};
    uint64_t start_ns = s->clock.mono_ns(s->clock.arg);
    int rc = server__hash_kv(s, 0, &h.own.answer);
    if (rc < 0) return rc;
    uint64_t took_ms = (s->clock.mono_ns(s->clock.arg) - start_ns) / NS_PER_MS;
    h.timeout_ms = server__timeout_ms(s) + SLOWER_PEER * took_ms;
    gather(s, &h);
    *out = node_hash_agreement(&h.own, h.peers, h.count,
                               voters == 1 && !atomic_load(&s->status.learner));
    return 0;
}

static void raise_corrupt(struct server *s, uint64_t member_id, int64_t revision)
{
    uint64_t id = node_ids_next(&s->ids);
    const struct pb_alarm alarm = {.member_id = member_id, .type = ALARM_CORRUPT};
    struct rcbuf *entry = node_alarm_entry(s->alloc, alarm, id);
    LOG(s->log, LOG_ERROR, "detected a data inconsistency; raising the CORRUPT alarm",
        LOGF_HEX("member-id", member_id), LOGF_INT("revision", revision));
    int rc = entry == NULL ? E_NOMEM : server__await(s, RPC_ASK_PROPOSE, entry, id);
    if (rc < 0) LOG(s->log, LOG_WARN, "failed to raise the alarm", LOGF_STR("error", err_text(rc)));
}

/* --- the checks ------------------------------------------------------------------------------- */

static void check_initial(void *arg)
{
    struct server *s = arg;
    struct hashes h = {.count = 0};
    LOG(s->log, LOG_INFO, "starting initial corruption check");
    if (server__hash_kv(s, 0, &h.own.answer) == 0) gather(s, &h);
    const struct node_hash *other = node_hash_mismatch(&h.own, h.peers, h.count);
    /* No report has come, so a peer that differs from the rest may be known to have diverged. */
    if (other != NULL && node_hash_agreement(&h.own, h.peers, h.count, false) == NODE_HASH_AGREES) {
        LOG(s->log, LOG_WARN, "a peer's hash differs from that of most members",
            LOGF_HEX("remote-peer-id", other->member_id));
    } else if (other != NULL) {
        struct errmsg em = {""};
        errmsg_set(&em,
                   "%" PRIx64 " found data inconsistency with peers: its hash at revision %" PRId64
                   " differs from that of %" PRIx64 "; compare `etcd-ctl endpoint hashkv "
                   "--cluster`, replace a member only if it differs from a majority, and keep its "
                   "data; see \"The members' data differs\" in troubleshooting.md",
                   s->member_id, h.own.answer.hash_rev, other->member_id);
        server__advise(s, "keep,replace");
        server__fatal(s, &em);
        return;
    }
    LOG(s->log, LOG_INFO, "initial corruption checking passed; no corruption",
        LOGF_UINT("peers-checked", h.count));
    atomic_store(&s->corrupt.initial_pending, false);
    atomic_store(&s->corrupt.running, false);
}

static void check_periodic(void *arg)
{
    struct server *s = arg;
    struct hashes h = {.count = 0};
    struct mvcc_hash_answer later;
    int rc = server__hash_kv(s, 0, &h.own.answer);
    if (rc == 0) gather(s, &h);
    /* A member that had not reached the revision yet may be the one that decides who is right. */
    if (h.count + 1 < h.member_count && node_hash_mismatch(&h.own, h.peers, h.count) != NULL)
        gather(s, &h);
    if (rc == 0) rc = server__await(s, RPC_ASK_READ, NULL, 0);
    if (rc == 0) rc = server__hash_kv(s, 0, &later);
    uint64_t blamed[MEMBERS_MAX];
    size_t blamed_count = 0;
    if (rc == 0)
        blamed_count =
            node_periodic_verdict(&h.own, &later, h.peers, h.count, h.member_count, blamed);
    for (size_t i = 0; i < blamed_count; i++)
        raise_corrupt(s, blamed[i], h.own.answer.hash_rev);
    if (rc < 0) {
        LOG(s->log, LOG_WARN, "failed to check hash KV", LOGF_STR("error", err_text(rc)));
    } else {
        LOG(s->log, LOG_INFO, "finished peer corruption check",
            LOGF_UINT("number-of-peers-checked", h.count));
    }
    atomic_store(&s->corrupt.running, false);
}

static void check_compactions(void *arg)
{
    struct server *s = arg;
    struct mvcc_hash_answer remembered[MVCC_HASHES_KEPT];
    size_t count = mvcc_hash_remembered(s->mvcc, remembered);
    enum node_compact_verdict verdict = NODE_HASHES_INCOMPLETE;
    size_t checked = 0;
    LOG(s->log, LOG_INFO, "starting compact hash check");
    for (; checked < count && verdict == NODE_HASHES_INCOMPLETE; checked++) {
        struct hashes h = {.own = {.answer = remembered[checked]}};
        uint64_t blamed[MEMBERS_MAX];
        size_t blamed_count = 0;
        if (h.own.answer.hash_rev <= s->corrupt.checked_rev) break;
        gather(s, &h);
        verdict =
            node_compact_verdict(&h.own, h.peers, h.count, h.member_count, blamed, &blamed_count);
        if (verdict == NODE_HASHES_EQUAL) s->corrupt.checked_rev = h.own.answer.hash_rev;
        for (size_t i = 0; i < blamed_count; i++)
            raise_corrupt(s, blamed[i], h.own.answer.hash_rev);
    }
    LOG(s->log, LOG_INFO, "finished compaction hash check",
        LOGF_UINT("number-of-hashes-checked", checked));
    atomic_store(&s->corrupt.running, false);
}

/* --- scheduling ------------------------------------------------------------------------------- */

static int start_check(struct server *s, void (*check)(void *arg))
{
    atomic_store(&s->corrupt.running, true);
    int rc = job_threads_start(&s->job_threads, "corrupt-check", check, s);
    if (rc < 0) atomic_store(&s->corrupt.running, false);
    return rc;
}

static void start_if_due(struct server *s, uint64_t *due_ns, int64_t interval_ns,
                         void (*check)(void *arg))
{
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    if (*due_ns == 0 || now_ns < *due_ns || atomic_load(&s->corrupt.running)) return;
    *due_ns = now_ns + (uint64_t)interval_ns;
    if (atomic_load(&s->status.leader) && server__is_sound(s)) (void)start_check(s, check);
}

void server__corrupt_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    const struct config *c = s->config;
    if (atomic_load(&s->phase) != SERVER_SERVING) return;
    start_if_due(s, &s->corrupt.periodic_due_ns, c->corrupt_check_time, check_periodic);
    start_if_due(s, &s->corrupt.compact_due_ns, c->compact_hash_check_time, check_compactions);
}

int server__corrupt_start(struct server *s)
{
    const struct config *c = s->config;
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    if (c->corrupt_check_time > 0)
        s->corrupt.periodic_due_ns = now_ns + (uint64_t)c->corrupt_check_time;
    if (config_gate(c, "CompactHashCheck") && c->compact_hash_check_time > 0)
        s->corrupt.compact_due_ns = now_ns + (uint64_t)c->compact_hash_check_time;
    if (!config_gate(c, "InitialCorruptCheck") || membership_count(s->face.members) < 2) return 0;
    if (!server__is_sound(s)) return 0; /* it has stepped aside already */
    atomic_store(&s->corrupt.initial_pending, true);
    return start_check(s, check_initial);
}
