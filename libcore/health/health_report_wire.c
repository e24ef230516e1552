/* A report on the wire (health/report.h, proto/healthpb.proto). */
#include "health/report.h"

#include "base/err.h"
#include "healthpb.pb-c.h"
#include "pb/pack.h"
#include "pb/unpack.h"

struct bytes health_report_encode(const struct health_report *r,
                                  uint8_t out[HEALTH_REPORT_BYTES_MAX])
{
    const struct health_evidence *e = &r->evidence;
    const Healthpb__Report m = {PB_BASE(healthpb__report),
                                .from = r->from,
                                .to = r->to,
                                .reasons = r->reasons,
                                .low = r->low,
                                .ample = r->ample,
                                .consent = r->consent,
                                .wal_ns = (uint64_t)r->wal_ns,
                                .store_ns = (uint64_t)r->store_ns,
                                .commit = r->commit,
                                .applied = r->applied,
                                .repair_serial = r->repair_serial,
                                .repair_index = r->repair_index,
                                .disk_alarm = r->disk_alarm,
                                .term = r->term,
                                .yield_term = r->yield.term,
                                .yield_count = r->yield.count,
                                .yield_age_ns = (uint64_t)r->yield.age_ns,
                                .led = r->led,
                                .compacted = r->compacted,
                                .origin = e->lineage.origin,
                                .branch = e->lineage.branch,
                                .round = e->round,
                                .asks = e->asks,
                                .answers = e->answers,
                                .revision = e->digest.revision,
                                .digest_compacted = e->digest.compacted,
                                .live = e->digest.live,
                                .changes = e->digest.changes,
                                .held_revision = e->holding.revision,
                                .held_keys = e->holding.keys,
                                .written = e->holding.written,
                                .restored_ms = r->restored_ms};
    return pb_pack_into(&m.base, out, HEALTH_REPORT_BYTES_MAX);
}

static struct health_evidence evidence_of(const Healthpb__Report *m)
{
    return (struct health_evidence){.lineage = {m->origin, m->branch},
                                    .holding = {m->held_revision, m->held_keys, m->written},
                                    .round = m->round,
                                    .asks = m->asks,
                                    .answers = m->answers,
                                    .digest = {.revision = m->revision,
                                               .compacted = m->digest_compacted,
                                               .live = m->live,
                                               .changes = m->changes}};
}

/* Limits a reported duration, so that a multiple of it cannot overflow. */
static int64_t duration_of(uint64_t ns)
{
    const int64_t hour_ns = INT64_C(3600000000000);
    return ns < (uint64_t)hour_ns ? (int64_t)ns : hour_ns;
}

int health_report_decode(struct bytes wire, struct health_report *out)
{
    Healthpb__Report m = HEALTHPB__REPORT__INIT;
    if (pb_unpack_flat(wire, &m.base) < 0 || m.from == 0 || m.to == 0) return E_PROTO;
    *out = (struct health_report){.from = m.from,
                                  .to = m.to,
                                  .reasons = m.reasons,
                                  .low = m.low,
                                  .disk_alarm = m.disk_alarm,
                                  .ample = m.ample,
                                  .consent = m.consent,
                                  .wal_ns = duration_of(m.wal_ns),
                                  .store_ns = duration_of(m.store_ns),
                                  .evidence = evidence_of(&m),
                                  .commit = m.commit,
                                  .led = m.led <= HEALTH_ISOLATED ? (enum health_led)m.led
                                                                  : HEALTH_LED_UNKNOWN,
                                  .compacted = m.compacted,
                                  .restored_ms = m.restored_ms,
                                  .term = m.term,
                                  .yield = {.term = m.yield_term,
                                            .count = (uint16_t)m.yield_count,
                                            .age_ns = duration_of(m.yield_age_ns)},
                                  .applied = m.applied,
                                  .repair_serial = m.repair_serial,
                                  .repair_index = m.repair_index};
    return 0;
}
