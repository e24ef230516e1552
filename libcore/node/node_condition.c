/* The table of reasons, and a condition in the forms in which it leaves the raft half. */
#include "node/node_condition.h"

#include "node/node_condition_int.h"
#include "node/node_space.h"
#include "pb/wire.h"

static const struct node_reason_row REASONS[NODE_REASONS] = {
    [NODE_DISK_SLOW] = {.name = "disk_slow",
                        .text = "its WAL syncs take far longer than the other members'",
                        .advice = "look for other programs that use the disk, or replace it"},
    [NODE_WAL_HUNG] = {.name = "wal_hung",
                       .text = "a write to its WAL has not returned",
                       .advice = "check the disk of the WAL and the kernel's log",
                       .check = "disk_io"},
    [NODE_STORE_HUNG] = {.name = "store_hung",
                         .text = "a read or write of its store has not returned",
                         .advice = "check the disk of the data directory and the kernel's log",
                         .check = "disk_io"},
    [NODE_DISK_FULL] = {.name = "disk_full",
                        .text = "its disk is full",
                        .advice = "free space on that disk; the member then returns by itself",
                        .check = "disk_space",
                        .alarm = "NOSPACE"},
    [NODE_STORE_DAMAGED] = {.name = "store_damaged",
                            .text = "its store is damaged",
                            .advice =
                                "it repairs itself from a healthy member, and logs the next step "
                                "if there is none; check its disk",
                            .check = "data_integrity"},
    [NODE_DIVERGED] = {.name = "diverged",
                       .text = "its data differs from that of the other members",
                       .advice = "keep its data directory, which may be the only copy; its log and "
                                 "`etcd-ctl doctor` compare both sides and name the next step",
                       .check = "data_integrity"},
    [NODE_FILES_GONE] = {
        .name = "files_gone",
        .text = "its files were deleted, moved or replaced",
        .advice = "the process may hold the last copy of the data, so run `etcd-ctl snapshot save` "
                  "against it before you stop it; it resumes if the files return",
        .check = "data_files"}};

const struct node_reason_row *node_reason_row(enum node_reason reason)
{
    ASSERT(reason < NODE_REASONS);
    return &REASONS[reason];
}

bool node_is_ready(struct node_condition c)
{
    for (enum node_reason r = 0; r < NODE_REASONS; r++) {
        if (node_is_impaired_by(c, r) && REASONS[r].check != NULL) return false;
    }
    return true;
}

bool node_disk_alarm_may_end(const struct node_status *status, int64_t room)
{
    const struct node_condition c = node_condition(status);
    const bool has_room = room >= NODE_BALLAST_BYTES && !node_has_reason(c, NODE_DISK_FULL);
    return atomic_load(&status->disk_alarm) && !c.refuses && (has_room || c.consent);
}

/* A hung, full or damaged member still votes, but only until its WAL or its backlog is full. */
struct node_standing node_standing(uint32_t reasons)
{
    const struct node_condition c = {.reasons = reasons};
    return (struct node_standing){.votes = node_is_ready(c), .sound = !node_is_closed(c)};
}

static const struct node_peer_status *peer_of(const struct node_status *status, raft_id id)
{
    for (size_t i = 0; i < sizeof status->peers / sizeof *status->peers; i++) {
        if (atomic_load(&status->peers[i].id) == id) return &status->peers[i];
    }
    return NULL;
}

struct node_standing node_standing_of(const struct node_status *status, raft_id id)
{
    const struct node_peer_status *p = peer_of(status, id);
    return node_standing(p != NULL ? atomic_load(&p->reasons) : 0);
}

bool node__has_left_alarm(const struct node_status *status, raft_id id)
{
    const struct node_peer_status *p = peer_of(status, id);
    return p != NULL && atomic_load(&p->left_alarm);
}

/* --- in node_status: one word, so that a reader sees a whole condition ------------------------ */

enum { REFUSES_BIT = 32, GOES_ON_BIT, CONSENT_BIT, BLOCKED_BIT, NO_DONOR_BIT };

void node__condition_publish(struct node_status *status, struct node_condition c)
{
    ASSERT(c.reasons != 0 || !c.refuses);
    atomic_store(&status->condition, c.reasons | (uint64_t)c.refuses << REFUSES_BIT |
                                         (uint64_t)c.goes_on << GOES_ON_BIT |
                                         (uint64_t)c.consent << CONSENT_BIT |
                                         (uint64_t)c.no_donor << NO_DONOR_BIT);
}

void node_condition_stall(struct node_status *status, struct node_stall stall, int64_t timeout_ns)
{
    ASSERT(stall.all_ns <= stall.longest_ns);
    uint64_t word = 0;
    if (stall.all_ns >= NODE__HUNG_NS_MIN) word |= UINT64_C(1) << BLOCKED_BIT;
    if (word != 0 || stall.longest_ns >= timeout_ns) word |= 1U << NODE_STORE_HUNG;
    atomic_store(&status->stalled, word);
}

struct node_condition node_condition(const struct node_status *status)
{
    uint64_t word = atomic_load(&status->condition) | atomic_load(&status->stalled);
    return (struct node_condition){.reasons = (uint32_t)word,
                                   .refuses = (word >> REFUSES_BIT & 1) != 0,
                                   .blocked = (word >> BLOCKED_BIT & 1) != 0,
                                   .goes_on = (word >> GOES_ON_BIT & 1) != 0,
                                   .no_donor = (word >> NO_DONOR_BIT & 1) != 0,
                                   .consent = (word >> CONSENT_BIT & 1) != 0};
}

/* --- on the wire ------------------------------------------------------------------------------ */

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
    COMPACTED, /* 19; the evidence follows */
    FIELDS
};

_Static_assert(FIELDS * 12 + NODE__EVIDENCE_BYTES_MAX <= NODE_REPORT_BYTES_MAX,
               "a tag and a varint for each field");

struct bytes node_report_encode(const struct node_report *r, uint8_t out[NODE_REPORT_BYTES_MAX])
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
    at = node__evidence_write(at, &r->evidence);
    return bytes_of(out, (size_t)(at - out));
}

/* Bounded, so that a multiple of it cannot overflow. */
static int64_t duration_of(uint64_t ns)
{
    const int64_t hour_ns = INT64_C(3600000000000);
    return ns < (uint64_t)hour_ns ? (int64_t)ns : hour_ns;
}

int node_report_decode(struct bytes wire, struct node_report *out)
{
    struct pb_reader r = pb_reader_of(wire);
    struct pb_field f;
    uint64_t values[FIELDS] = {0};
    int rc = 0;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.number < FIELDS && f.wire == PB_WIRE_VARINT) values[f.number] = f.value;
    }
    if (rc < 0 || values[FROM] == 0 || values[TO] == 0) return E_PROTO;
    *out = (struct node_report){.from = values[FROM],
                                .to = values[TO],
                                .reasons = (uint32_t)values[REASON_BITS],
                                .low = values[LOW] != 0,
                                .disk_alarm = values[DISK_ALARM] != 0,
                                .ample = values[AMPLE] != 0,
                                .consent = values[CONSENT] != 0,
                                .wal_ns = duration_of(values[WAL_NS]),
                                .store_ns = duration_of(values[STORE_NS]),
                                .evidence = node__evidence_read(wire),
                                .commit = values[COMMIT],
                                .led = values[LED] <= NODE_ISOLATED ? (enum node_led)values[LED]
                                                                    : NODE_LED_UNKNOWN,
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
