/* The cluster of cluster.h with disks that a test controls, and with the members' reports. */
#ifndef TEST_UNIT_NODE_DISKS_H
#define TEST_UNIT_NODE_DISKS_H

#include "cluster.h"
#include "health/condition.h"
#include "node/node_health.h"
#include "node/node_space.h"

#define MS        INT64_C(1000000)
#define BIT(name) (1U << HEALTH_##name)

enum { E = ELECTION_TICKS };

/* What the driver of each member sees. */
static struct sight {
    struct health_disks disks;
    int64_t sync_ns;  /* one sync follows another, and each takes this long */
    bool store_hangs; /* in a commit */
    bool mute;        /* it lacks the feature */
    unsigned reports;
} sights[CLUSTER_SIZE];

static inline struct sight *sight(const struct peer *p)
{
    return &sights[p - peers];
}

static inline struct health_condition condition(const struct peer *p)
{
    return health_condition(&p->w.status.health);
}

static inline void advance_disks(struct sight *s)
{
    struct health_disk_calls *wal = &s->disks.wal;
    wal->running_ns += MEMBER_TICK_NS;
    if (wal->running_ns >= s->sync_ns) {
        wal->count++;
        wal->total_ns += s->sync_ns < MEMBER_TICK_NS ? s->sync_ns : wal->running_ns;
        wal->running_ns = 0;
    }
    s->disks.store.running_ns = s->store_hangs ? s->disks.store.running_ns + MEMBER_TICK_NS : 0;
}

static inline void send_reports(struct peer *from)
{
    struct health_report report;
    uint8_t wire[HEALTH_REPORT_BYTES_MAX];
    while (node_raft_next_report(from->w.raft, &report)) {
        struct peer *to = peer_of(report.to);
        enum health_report_outcome outcome = !reaches(from, to) ? HEALTH_REPORT_LOST
                                             : sight(to)->mute  ? HEALTH_REPORT_UNKNOWN
                                                                : HEALTH_REPORT_DELIVERED;
        assert_int_equal(health_report_decode(health_report_encode(&report, wire), &report), 0);
        if (outcome == HEALTH_REPORT_DELIVERED) node_raft_report(to->w.raft, &report);
        node_raft_report_sent(from->w.raft, report.to, outcome);
        sight(to)->reports++;
    }
}

static inline void pass(int count)
{
    for (; count > 0; count--) {
        for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
            advance_disks(sight(p));
            if (!p->frozen) node_raft_disks(p->w.raft, &sight(p)->disks);
        }
        ticks(1);
        for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++) {
            if (!p->frozen && !sight(p)->mute) send_reports(p);
        }
    }
}

static inline struct peer *begin(void)
{
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        sights[i] =
            (struct sight){.disks = {.room = 1024 * NODE_MIB, .ample = true}, .sync_ns = MS};
    cluster_init();
    struct peer *first = cluster_start();
    pass(3);
    return first;
}

#endif
