/* A report on the wire (health/report.h). Released members read these field numbers. */
#include "health/report.h"

#include "base/err.h"
#include "pb/wire.h"

/* --- the evidence ----------------------------------------------------------------------------- */

enum evidence_field {
    ORIGIN,
    BRANCH,
    ROUND,
    ASKS,
    ANSWERS,
    REVISION,
    DIGEST_COMPACTED,
    LIVE,
    CHANGES,
    HELD_REVISION,
    HELD_KEYS,
    WRITTEN,
    EVIDENCE_FIELDS
};
enum { FIRST_NUMBER = 20 };

static uint8_t *evidence_write(uint8_t *at, const struct health_evidence *e)
{
    const uint64_t values[EVIDENCE_FIELDS] = {[ORIGIN] = e->lineage.origin,
                                              [BRANCH] = e->lineage.branch,
                                              [ROUND] = e->round,
                                              [ASKS] = e->asks,
                                              [ANSWERS] = e->answers,
                                              [REVISION] = (uint64_t)e->digest.revision,
                                              [DIGEST_COMPACTED] = (uint64_t)e->digest.compacted,
                                              [LIVE] = e->digest.live,
                                              [CHANGES] = e->digest.changes,
                                              [HELD_REVISION] = (uint64_t)e->holding.revision,
                                              [HELD_KEYS] = e->holding.keys,
                                              [WRITTEN] = e->holding.written};
    for (uint32_t field = 0; field < EVIDENCE_FIELDS; field++)
        at = pb_write_uint(at, FIRST_NUMBER + field, values[field]);
    return at;
}

/* The caller has checked that `wire` is well formed. */
static struct health_evidence evidence_read(struct bytes wire)
{
    struct pb_reader r = pb_reader_of(wire);
    struct pb_field f;
    uint64_t values[EVIDENCE_FIELDS] = {0};
    while (pb_next(&r, &f) > 0) {
        bool known = f.number >= FIRST_NUMBER && f.number < FIRST_NUMBER + EVIDENCE_FIELDS;
        if (known && f.wire == PB_WIRE_VARINT) values[f.number - FIRST_NUMBER] = f.value;
    }
    return (struct health_evidence){
        .lineage = {values[ORIGIN], values[BRANCH]},
        .holding = {(int64_t)values[HELD_REVISION], values[HELD_KEYS], values[WRITTEN] != 0},
        .round = values[ROUND],
        .asks = values[ASKS],
        .answers = values[ANSWERS],
        .digest = {.revision = (int64_t)values[REVISION],
                   .compacted = (int64_t)values[DIGEST_COMPACTED],
                   .live = values[LIVE],
                   .changes = values[CHANGES]}};
}

/* --- the report ------------------------------------------------------------------------------- */

enum field {
    FROM = 1,
    TO,
    REASON_BITS,
    LOW,
    AMPLE,
    CONSENT,
    WAL_NS,
    STORE_NS,
    COMMIT,
    APPLIED,
    REPAIR_SERIAL,
    REPAIR_INDEX,
    DISK_ALARM,
    TERM,
    YIELD_TERM,
    YIELD_COUNT,
    YIELD_AGE_NS,
    LED,
    COMPACTED, /* 19; the numbers of the evidence follow */
    FIELDS
};

_Static_assert(((int)FIELDS + EVIDENCE_FIELDS) * 12 <= HEALTH_REPORT_BYTES_MAX,
               "a tag and a varint for each field");

struct bytes health_report_encode(const struct health_report *r,
                                  uint8_t out[HEALTH_REPORT_BYTES_MAX])
{
    const uint64_t values[FIELDS] = {[FROM] = r->from,
                                     [TO] = r->to,
                                     [REASON_BITS] = r->reasons,
                                     [LOW] = r->low,
                                     [DISK_ALARM] = r->disk_alarm,
                                     [AMPLE] = r->ample,
                                     [CONSENT] = r->consent,
                                     [WAL_NS] = (uint64_t)r->wal_ns,
                                     [STORE_NS] = (uint64_t)r->store_ns,
                                     [COMMIT] = r->commit,
                                     [LED] = r->led,
                                     [COMPACTED] = (uint64_t)r->compacted,
                                     [TERM] = r->term,
                                     [YIELD_TERM] = r->yield.term,
                                     [YIELD_COUNT] = r->yield.count,
                                     [YIELD_AGE_NS] = (uint64_t)r->yield.age_ns,
                                     [APPLIED] = r->applied,
                                     [REPAIR_SERIAL] = r->repair_serial,
                                     [REPAIR_INDEX] = r->repair_index};
    uint8_t *at = out;
    for (uint32_t field = FROM; field < FIELDS; field++)
        at = pb_write_uint(at, field, values[field]);
    at = evidence_write(at, &r->evidence);
    return bytes_of(out, (size_t)(at - out));
}

/* Limits a reported duration, so that a multiple of it cannot overflow. */
static int64_t duration_of(uint64_t ns)
{
    const int64_t hour_ns = INT64_C(3600000000000);
    return ns < (uint64_t)hour_ns ? (int64_t)ns : hour_ns;
}

int health_report_decode(struct bytes wire, struct health_report *out)
{
    struct pb_reader r = pb_reader_of(wire);
    struct pb_field f;
    uint64_t values[FIELDS] = {0};
    int rc = 0;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.number < FIELDS && f.wire == PB_WIRE_VARINT) values[f.number] = f.value;
    }
    if (rc < 0 || values[FROM] == 0 || values[TO] == 0) return E_PROTO;
    *out = (struct health_report){
        .from = values[FROM],
        .to = values[TO],
        .reasons = (uint32_t)values[REASON_BITS],
        .low = values[LOW] != 0,
        .disk_alarm = values[DISK_ALARM] != 0,
        .ample = values[AMPLE] != 0,
        .consent = values[CONSENT] != 0,
        .wal_ns = duration_of(values[WAL_NS]),
        .store_ns = duration_of(values[STORE_NS]),
        .evidence = evidence_read(wire),
        .commit = values[COMMIT],
        .led = values[LED] <= HEALTH_ISOLATED ? (enum health_led)values[LED] : HEALTH_LED_UNKNOWN,
        .compacted = (int64_t)values[COMPACTED],
        .term = values[TERM],
        .yield = {.term = values[YIELD_TERM],
                  .count = (uint16_t)values[YIELD_COUNT],
                  .age_ns = duration_of(values[YIELD_AGE_NS])},
        .applied = values[APPLIED],
        .repair_serial = values[REPAIR_SERIAL],
        .repair_index = values[REPAIR_INDEX]};
    return 0;
}
