/* One run of the whole-member simulator: a plan drawn from the seed, hosts, clients and faults. */
#ifndef TEST_SIM_SIM_H
#define TEST_SIM_SIM_H

#include "check.h"
#include "clients.h"
#include "coverage.h"
#include "health/isolation.h"
#include "host.h"
#include "lasting.h"
#include "missed.h"
#include "ref.h"
#include "rejoin.h"
#include "runner.h"

enum fault_kind {
    FAULT_CRASH,
    FAULT_CRASH_IN_IO, /* between two operations on the disk */
    FAULT_STOP,
    FAULT_PAUSE,
    FAULT_SKEW,
    FAULT_PARTITION,
    FAULT_ONE_WAY,
    FAULT_WEATHER,
    FAULT_SLOW_LINK,
    FAULT_REJECT, /* a firewall refuses the leader's connections */
    FAULT_RUMOUR, /* a member is told that a live one is gone */
    FAULT_TRANSFER,
    FAULT_SLOW_LANE,
    FAULT_SLOW_APPLY,
    FAULT_BAD_DISK,
    FAULT_FULL_DISK,
    FAULT_DEFRAGMENT,
    FAULT_RESETS, /* used alone: the leader must survive them */
    FAULT_KINDS
};

enum { SIM_MEMBERS_MAX = 7, SIM_CLIENTS_MAX = 12 };

struct plan {
    int64_t duration_us; /* of the phase with faults */
    uint32_t founders;   /* the first members have the IDs 1 to this */
    uint32_t joiners;    /* so many of them, from ID 1 on, join instead of bootstrapping */
    uint32_t strangers;  /* a set of members that run upstream, or an earlier release */
    bool upgrades;       /* a restart may make them ours */
    bool swaps;          /* each start decides whether a member knows marked proposals */

    /* Settings of the members. */
    int64_t tick_us;
    uint32_t election_ticks;
    bool pre_vote;
    bool rejoins; /* --auto-rejoin; see rejoin.h */
    uint64_t snapshot_count;
    uint64_t catchup_entries;
    uint64_t transfer_bytes; /* that a snapshot is said to be; 0: `catchup_entries` alone decides */
    int64_t commit_interval_us;
    int64_t checkpoint_us; /* 0: no lease checkpoints */
    size_t run_bytes_max;
    size_t portion_rows;
    size_t ring_bytes_max;
    size_t expired_per_scan;
    int64_t reserve_bytes;  /* of the quota */
    int64_t maintenance_us; /* --auto-defrag-delay, with --auto-disarm; 0: both are off */
    uint32_t quota_percent; /* --quota-compaction; 0: off */
    int64_t quota_rows;     /* that fill the quota */
    int64_t kept_us;        /* its "last minute" */

    /* Their speed. */
    int64_t delay_us[LANE_COUNT];
    uint32_t budget;
    struct net_weather weather;

    /* Clients. */
    uint32_t writers, watchers, lessees;
    uint32_t keys_per_area; /* from CLIENT_KEYS_FEW to CLIENT_KEYS_MAX */
    uint32_t txn_ops_max;
    int64_t think_us;    /* at most, between two steps of a writer */
    int64_t patience_us; /* after which a client may cancel its call */
    bool locks, auth, compacts, reconfigures;
    bool damages;    /* stores */
    uint32_t misses; /* so many voters are added while one is down; see missed.h */

    /* Faults. */
    uint32_t faults;        /* a set of 1 << enum fault_kind */
    int64_t fault_every_us; /* on average */
    int64_t fault_lasts_us; /* at most */

    const struct lasting_kind *lasting; /* NULL: the run has no lasting fault */
    enum lasting_occasion occasion;
};

struct sim {
    struct world world;
    struct plan plan;
    struct net net;
    struct check check;
    struct ref ref;
    struct region region; /* of all that outlives a crash */
    uint64_t *counts;
    struct host hosts[NET_HOSTS]; /* by member ID */
    struct client clients[SIM_CLIENTS_MAX];
    size_t client_count;
    struct backend_memory **stores;
    size_t store_count;
    struct buf totals;       /* for each committed entry, a uint64_t: the bytes up to it */
    raft_index changed_at;   /* the last committed entry that changes the members, or tries to */
    struct map_u64 hashes;   /* by compacted revision and revision */
    struct map_u64 unwanted; /* by request ID: the flag of a write's waiter */
    struct buf scratch;      /* for encoding a request */
    struct arena arena;
    struct lasting lasting;
    struct rejoins rejoins;
    struct missed missed;
    int64_t last_lease;
    raft_id odd_one;       /* not 0: a fault has given it other data than the cluster's */
    raft_term steady_term; /* not 0: no leader of a later term may appear */
    bool healing;          /* the faults have stopped */
};

void sim_run(const struct runner_seed *seed, uint64_t *counts, struct runner_outcome *out);

/* Returns a random host that runs, or NULL. */
struct host *sim_any_host(struct sim *s);
/* Returns the host that considers itself the leader of the highest term, or NULL. */
struct host *sim_leader(struct sim *s);
/* Returns true if the two hosts can exchange messages now. */
bool sim_connected(const struct sim *s, raft_id a, raft_id b);

struct bytes sim_peer_url(raft_id id);

void plan_draw(struct plan *p, struct world *w);
void faults_begin(struct sim *s);
/* If the plan has that kind of fault, with this chance: strikes the host now. */
void faults_aim(struct host *h, enum fault_kind kind, uint64_t percent);

#endif
