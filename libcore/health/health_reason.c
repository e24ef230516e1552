/* The table of reasons, and the condition as other threads read it (health/condition.h). */
#include "health/condition.h"

#include "health/health_int.h"

static const struct health_reason_row REASONS[HEALTH_REASONS] = {
    [HEALTH_DISK_SLOW] = {.name = "disk_slow",
                          .text = "its WAL syncs take far longer than the other members'",
                          .advice = "look for other programs that use the disk, or replace it"},
    [HEALTH_WAL_HUNG] = {.name = "wal_hung",
                         .text = "a write to its WAL has not returned",
                         .advice = "check the disk of the WAL and the kernel's log",
                         .check = "disk_io"},
    [HEALTH_STORE_HUNG] = {.name = "store_hung",
                           .text = "a read or write of its store has not returned",
                           .advice = "check the disk of the data directory and the kernel's log",
                           .check = "disk_io"},
    [HEALTH_DISK_FULL] = {.name = "disk_full",
                          .text = "its disk is full",
                          .advice = "free space on that disk; the member then returns by itself",
                          .check = "disk_space",
                          .alarm = "NOSPACE"},
    [HEALTH_STORE_DAMAGED] = {.name = "store_damaged",
                              .text = "its store is damaged",
                              .advice =
                                  "it repairs itself from a healthy member, and logs the next step "
                                  "if there is none; check its disk",
                              .check = "data_integrity"},
    [HEALTH_DIVERGED] =
        {.name = "diverged",
         .text = "its data differs from that of the other members",
         .advice = "keep the data directories of both sides, since each may have writes that the "
                   "other lacks; see \"Members have diverged\" in troubleshooting.md",
         .check = "data_integrity"},
    [HEALTH_FILES_GONE] = {
        .name = "files_gone",
        .text = "its files were deleted, moved or replaced",
        .advice = "the process may hold the last copy of the data, so run `etcd-ctl snapshot save` "
                  "against it before you stop it; see \"Files are gone under a running member\" "
                  "in recovery.md",
        .check = "data_files"}};

const struct health_reason_row *health_reason_row(enum health_reason reason)
{
    ASSERT(reason < HEALTH_REASONS);
    return &REASONS[reason];
}

bool health_is_ready(struct health_condition c)
{
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        if (health_is_impaired_by(c, r) && REASONS[r].check != NULL) return false;
    }
    return true;
}

/* A hung, full or damaged member still votes, but only until its WAL or its backlog is full. So no
 * quorum may rely on that member. */
struct health_standing health_standing(uint32_t reasons)
{
    const struct health_condition c = {.reasons = reasons};
    return (struct health_standing){.votes = health_is_ready(c), .sound = !health_is_closed(c)};
}

static const struct health_peer_status *peer_of(const struct health_status *status, raft_id id)
{
    for (size_t i = 0; i < sizeof status->peers / sizeof *status->peers; i++) {
        if (atomic_load(&status->peers[i].id) == id) return &status->peers[i];
    }
    return NULL;
}

struct health_standing health_standing_of(const struct health_status *status, raft_id id)
{
    const struct health_peer_status *p = peer_of(status, id);
    return health_standing(p != NULL ? atomic_load(&p->reasons) : 0);
}

bool health_has_left_alarm(const struct health_status *status, raft_id id)
{
    const struct health_peer_status *p = peer_of(status, id);
    return p != NULL && atomic_load(&p->left_alarm);
}

/* --- in node_status: one word, so that a reader sees a whole condition ------------------------ */

enum { REFUSES_BIT = 32, GOES_ON_BIT, CONSENT_BIT, BLOCKED_BIT, NO_DONOR_BIT };

void health__condition_publish(struct health_status *status, struct health_condition c)
{
    ASSERT(c.reasons != 0 || !c.refuses);
    atomic_store(&status->condition, c.reasons | (uint64_t)c.refuses << REFUSES_BIT |
                                         (uint64_t)c.goes_on << GOES_ON_BIT |
                                         (uint64_t)c.consent << CONSENT_BIT |
                                         (uint64_t)c.no_donor << NO_DONOR_BIT);
}

void health_condition_stall(struct health_status *status, struct health_stall stall,
                            int64_t timeout_ns)
{
    ASSERT(stall.all_ns <= stall.longest_ns);
    uint64_t word = 0;
    if (stall.all_ns >= HEALTH__HUNG_NS_MIN) word |= UINT64_C(1) << BLOCKED_BIT;
    if (word != 0 || stall.longest_ns >= timeout_ns) word |= 1U << HEALTH_STORE_HUNG;
    atomic_store(&status->stalled, word);
}

struct health_condition health_condition(const struct health_status *status)
{
    uint64_t word = atomic_load(&status->condition) | atomic_load(&status->stalled);
    return (struct health_condition){.reasons = (uint32_t)word,
                                     .refuses = (word >> REFUSES_BIT & 1) != 0,
                                     .blocked = (word >> BLOCKED_BIT & 1) != 0,
                                     .goes_on = (word >> GOES_ON_BIT & 1) != 0,
                                     .no_donor = (word >> NO_DONOR_BIT & 1) != 0,
                                     .consent = (word >> CONSENT_BIT & 1) != 0};
}
