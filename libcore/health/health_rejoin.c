/* What both sides of a rejoin share: the IDs, and the messages (health/rejoin.h). */
#include "health/rejoin.h"

#include "base/assert.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/url.h"
#include "pb/wire.h"

/* --- the member table ------------------------------------------------------------------------- */

uint64_t health_rejoin_successor(struct health_ticket old, uint64_t voter_step)
{
    ASSERT(old.id != 0);
    return old.id + (old.voter ? voter_step : HEALTH_REJOIN_LEARNER_STEP);
}

bool health_rejoin_stands_in(const struct membership *members, uint64_t id, uint64_t voter_step)
{
    const struct member *m = membership_find(members, id);
    ASSERT(voter_step != 0);
    return m != NULL && m->is_learner && membership_is_removed(members, id - voter_step);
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

enum question_field {
    Q_TICKET_ID = 1,
    Q_TICKET_VOTER,
    Q_RAN_ID,
    Q_CLUSTER_ID,
    Q_LINEAGE,
    Q_LOST,
    Q_WHO, /* the member as JSON */
    Q_NONCE,
    Q_FIELDS
};

enum answer_field {
    A_VERDICT = 1,
    A_ID,
    A_VOTER,
    A_NAMED,
    A_RAN,
    A_CLUSTER_RAN,
    A_CLUSTER_ID,
    A_LEAD,
    A_TERM,
    A_WAIT_NS,
    A_RESTORED,
    A_OTHER_VOTERS,
    A_FIELDS
};

_Static_assert(A_FIELDS * 11 <= HEALTH_REJOIN_ANSWER_BYTES_MAX,
               "a tag and a varint for each field");

/* Reads the varints with numbers below `count`, and into `*text` the field Q_WHO. */
static int read_fields(struct bytes wire, uint64_t *values, uint32_t count, struct bytes *text)
{
    struct pb_reader r = pb_reader_of(wire);
    struct pb_field f;
    int rc = 0;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.number < count && f.wire == PB_WIRE_VARINT) values[f.number] = f.value;
        if (f.number == Q_WHO && f.wire == PB_WIRE_LEN) *text = f.data;
    }
    return rc;
}

int health_rejoin_question_put(const struct health_rejoin_question *q, struct buf *out)
{
    const uint64_t values[Q_WHO] = {
        [Q_TICKET_ID] = q->ticket.id,   [Q_TICKET_VOTER] = q->ticket.voter, [Q_RAN_ID] = q->ran_id,
        [Q_CLUSTER_ID] = q->cluster_id, [Q_LINEAGE] = q->lineage,           [Q_LOST] = q->lost};
    struct buf json;
    buf_init(&json, out->alloc, MAX_REQUEST_BYTES_DEFAULT);
    int rc = member_put_json(&q->who, &json);
    for (uint32_t field = Q_TICKET_ID; field < Q_WHO && rc == 0; field++)
        rc = pb_put_uint(out, field, values[field]);
    if (rc == 0) rc = pb_put_bytes(out, Q_WHO, buf_bytes(&json));
    if (rc == 0) rc = pb_put_uint(out, Q_NONCE, q->nonce);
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
    uint64_t values[Q_FIELDS] = {0};
    struct bytes json = BYTES_EMPTY;
    struct member who;
    int rc = read_fields(wire, values, Q_FIELDS, &json);
    if (rc == 0) rc = read_member(json, arena, &who);
    if (rc != 0) return rc == E_NOMEM ? rc : E_PROTO;
    *out = (struct health_rejoin_question){
        .who = who,
        .ticket = {values[Q_TICKET_ID], values[Q_TICKET_VOTER] != 0},
        .ran_id = values[Q_RAN_ID],
        .cluster_id = values[Q_CLUSTER_ID],
        .lineage = values[Q_LINEAGE],
        .lost = values[Q_LOST] != 0,
        .nonce = values[Q_NONCE],
        .unconfirmed = true};
    return 0;
}

struct bytes health_rejoin_answer_encode(const struct health_rejoin_answer *a,
                                         uint8_t out[HEALTH_REJOIN_ANSWER_BYTES_MAX])
{
    const uint64_t values[A_FIELDS] = {[A_VERDICT] = a->verdict,
                                       [A_ID] = a->listed.id,
                                       [A_VOTER] = a->listed.voter,
                                       [A_NAMED] = a->named,
                                       [A_RAN] = a->ran,
                                       [A_CLUSTER_RAN] = a->cluster_ran,
                                       [A_RESTORED] = a->restored,
                                       [A_OTHER_VOTERS] = a->other_voters,
                                       [A_CLUSTER_ID] = a->cluster_id,
                                       [A_LEAD] = a->lead,
                                       [A_TERM] = a->term,
                                       [A_WAIT_NS] = (uint64_t)a->wait_ns};
    uint8_t *at = out;
    ASSERT(a->verdict >= HEALTH_REJOIN_EMPTY);
    for (uint32_t field = A_VERDICT; field < A_FIELDS; field++)
        at = pb_write_uint(at, field, values[field]);
    return bytes_of(out, (size_t)(at - out));
}

int health_rejoin_answer_decode(struct bytes wire, struct health_rejoin_answer *out)
{
    uint64_t v[A_FIELDS] = {0};
    struct bytes unused = BYTES_EMPTY;
    if (read_fields(wire, v, A_FIELDS, &unused) < 0 || v[A_VERDICT] < HEALTH_REJOIN_EMPTY)
        return E_PROTO;
    bool needs_id = v[A_VERDICT] == HEALTH_REJOIN_JOIN || v[A_VERDICT] == HEALTH_REJOIN_TICKET;
    if (needs_id && v[A_ID] == 0) return E_PROTO;
    if (v[A_VERDICT] >= HEALTH_REJOIN_VERDICTS) v[A_VERDICT] = HEALTH_REJOIN_WORKING;
    *out = (struct health_rejoin_answer){.verdict = (enum health_rejoin_verdict)v[A_VERDICT],
                                         .listed = {v[A_ID], v[A_VOTER] != 0},
                                         .named = v[A_NAMED] != 0,
                                         .ran = v[A_RAN] != 0,
                                         .cluster_ran = v[A_CLUSTER_RAN] != 0,
                                         .restored = v[A_RESTORED] != 0,
                                         .other_voters = v[A_OTHER_VOTERS],
                                         .cluster_id = v[A_CLUSTER_ID],
                                         .lead = v[A_LEAD],
                                         .term = v[A_TERM],
                                         .wait_ns = (int64_t)(v[A_WAIT_NS] & INT64_MAX)};
    return 0;
}
