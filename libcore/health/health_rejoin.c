/* What both sides of a rejoin share: the IDs, and the messages (health/rejoin.h).
 *
 * These cases remain:
 * - A member whose volume is mounted late is replaced twice. So is a replaced member that is
 *   restored from the backup with which its cluster began, since that looks the same.
 * - An operator's removal does not hold if the member already has the leader's ticket for replacing
 *   that ID. Unless either side crashes, it has that only for a moment. Removing the new ID holds.
 * - A member that restarts forgets the back-off.
 * - If a voter that an operator has added is wiped before it has published its name, only members
 *   that have heard from it since their start recognize it. */
#include "health/rejoin.h"

#include "base/assert.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/url.h"
#include "healthpb.pb-c.h"
#include "pb/pack.h"
#include "pb/unpack.h"

/* --- the member table ------------------------------------------------------------------------- */

uint64_t health_rejoin_successor(struct health_ticket old, uint64_t voter_step)
{
    ASSERT(old.id != 0);
    return old.id + (old.voter ? voter_step : HEALTH_REJOIN_LEARNER_STEP);
}

/* All releases must derive the same. It is even, and so differs from HEALTH_REJOIN_VOTER_STEP. */
static uint64_t first_id(const struct member *m)
{
    return member_id(m->peer_urls, m->peer_url_count, bytes_str("newcomer"), -1) & ~UINT64_C(1);
}

/* An ID is never used twice, so a pod that returns after its removal succeeds itself. */
struct health_ticket health_rejoin_vacancy(const struct membership *members,
                                           const struct member *who, uint64_t voter_step)
{
    uint64_t id = first_id(who);
    ASSERT(voter_step != 0);
    while (membership_is_removed(members, id))
        id += voter_step;
    return (struct health_ticket){id - voter_step, true};
}

bool health_rejoin_stands_in(const struct membership *members, uint64_t id, uint64_t voter_step)
{
    const struct member *m = membership_find(members, id);
    ASSERT(voter_step != 0);
    return m != NULL && m->is_learner &&
           (membership_is_removed(members, id - voter_step) || id == first_id(m));
}

bool health_rejoin_share_a_url(const struct member *a, const struct member *b)
{
    for (size_t i = 0; i < a->peer_url_count; i++) {
        for (size_t k = 0; k < b->peer_url_count; k++) {
            if (url_same(a->peer_urls[i], b->peer_urls[k])) return true;
        }
    }
    return false;
}

bool health_rejoin_name_fits(const struct member *listed, const struct member *who)
{
    return listed->client_url_count == 0 || bytes_eq(listed->name, who->name);
}

/* A member has client URLs from its first start on. */
struct health_rejoin_answer health_rejoin_describe(const struct membership *members,
                                                   const struct member *who)
{
    struct health_rejoin_answer a = {.verdict = HEALTH_REJOIN_PLAIN};
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (!health_rejoin_share_a_url(m, who) || !health_rejoin_name_fits(m, who)) continue;
        a.listed = (struct health_ticket){m->id, !m->is_learner};
        a.named = m->name.len > 0;
        a.ran = m->client_url_count > 0;
    }
    a.other_voters = membership_voter_count(members) - a.listed.voter;
    return a;
}

/* --- on the wire ------------------------------------------------------------------------------ */

int health_rejoin_question_put(const struct health_rejoin_question *q, struct buf *out)
{
    struct buf json;
    buf_init(&json, out->alloc, MAX_REQUEST_BYTES_DEFAULT);
    int rc = member_put_json(&q->who, &json);
    const Healthpb__RejoinQuestion m = {PB_BASE(healthpb__rejoin_question),
                                        .ticket_id = q->ticket.id,
                                        .ticket_voter = q->ticket.voter,
                                        .ran_id = q->ran_id,
                                        .cluster_id = q->cluster_id,
                                        .lineage = q->lineage,
                                        .lost = q->lost,
                                        .who = pb_binary(buf_bytes(&json)),
                                        .nonce = q->nonce,
                                        .newcomer = q->newcomer};
    if (rc == 0) rc = pb_pack(&m.base, out);
    buf_deinit(&json);
    return rc;
}

/* Validates the URLs, since they may enter the member table, and an invalid URL there stops
 * upstream's members. */
static int read_member(struct bytes json, struct arena *arena, struct member *out)
{
    struct member_context context;
    int rc = member_decode(json, arena, &context, NULL);
    if (rc < 0) return rc;
    size_t count = context.member.peer_url_count;
    if (count == 0 || context.member.name.len == 0) return E_PROTO;
    struct bytes *urls = arena_new(arena, count * sizeof *urls);
    if (urls == NULL) return E_NOMEM;
    memcpy(urls, context.member.peer_urls, count * sizeof *urls);
    *out = (struct member){.name = context.member.name, .peer_urls = urls, .peer_url_count = count};
    rc = member_check_new(out, NULL);
    return rc < 0 ? rc : url_list_clean(arena, urls, count, NULL);
}

int health_rejoin_question_decode(struct bytes wire, struct arena *arena,
                                  struct health_rejoin_question *out)
{
    Healthpb__RejoinQuestion m = HEALTHPB__REJOIN_QUESTION__INIT;
    struct member who;
    int rc = pb_unpack_flat(wire, &m.base);
    if (rc == 0) rc = read_member(bytes_of(m.who.data, m.who.len), arena, &who);
    if (rc != 0 || m.nonce == 0) return rc == E_NOMEM ? rc : E_PROTO;
    *out = (struct health_rejoin_question){.who = who,
                                           .ticket = {m.ticket_id, m.ticket_voter},
                                           .ran_id = m.ran_id,
                                           .cluster_id = m.cluster_id,
                                           .lineage = m.lineage,
                                           .lost = m.lost,
                                           .newcomer = m.newcomer,
                                           .nonce = m.nonce,
                                           .unconfirmed = true};
    return 0;
}

struct bytes health_rejoin_answer_encode(const struct health_rejoin_answer *a,
                                         uint8_t out[HEALTH_REJOIN_ANSWER_BYTES_MAX])
{
    ASSERT(a->verdict >= HEALTH_REJOIN_EMPTY);
    const Healthpb__RejoinAnswer m = {PB_BASE(healthpb__rejoin_answer),
                                      .verdict = a->verdict,
                                      .id = a->listed.id,
                                      .voter = a->listed.voter,
                                      .named = a->named,
                                      .ran = a->ran,
                                      .cluster_ran = a->cluster_ran,
                                      .cluster_id = a->cluster_id,
                                      .lead = a->lead,
                                      .term = a->term,
                                      .wait_ns = a->wait_ns,
                                      .restored = a->restored,
                                      .other_voters = a->other_voters};
    return pb_pack_into(&m.base, out, HEALTH_REJOIN_ANSWER_BYTES_MAX);
}

int health_rejoin_answer_decode(struct bytes wire, struct health_rejoin_answer *out)
{
    Healthpb__RejoinAnswer m = HEALTHPB__REJOIN_ANSWER__INIT;
    if (pb_unpack_flat(wire, &m.base) < 0 || m.verdict < HEALTH_REJOIN_EMPTY) return E_PROTO;
    bool needs_id = m.verdict == HEALTH_REJOIN_JOIN || m.verdict == HEALTH_REJOIN_TICKET;
    if (needs_id && m.id == 0) return E_PROTO;
    if (m.verdict >= HEALTH_REJOIN_VERDICTS) m.verdict = HEALTH_REJOIN_WORKING;
    *out = (struct health_rejoin_answer){.verdict = (enum health_rejoin_verdict)m.verdict,
                                         .listed = {m.id, m.voter},
                                         .named = m.named,
                                         .ran = m.ran,
                                         .cluster_ran = m.cluster_ran,
                                         .restored = m.restored,
                                         .other_voters = m.other_voters,
                                         .cluster_id = m.cluster_id,
                                         .lead = m.lead,
                                         .term = m.term,
                                         .wait_ns = m.wait_ns & INT64_MAX};
    return 0;
}
