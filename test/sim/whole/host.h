/* One simulated machine and the member that runs on it.
 *
 * The member is the real node, storage and watch modules. This code takes the place of the server's
 * threads: each thread or actor is a lane, a queue of jobs that runs after a random delay. It
 * carries out node's outputs and decides nothing about replication. */
#ifndef TEST_SIM_HOST_H
#define TEST_SIM_HOST_H

#include "auth/live.h"
#include "backend_memory.h"
#include "base/map.h"
#include "health/report.h"
#include "history.h"
#include "maintenance/compaction.h"
#include "maintenance/reclaim.h"
#include "net.h"
#include "node/node_admit.h"
#include "node/node_lease.h"
#include "node/node_peers.h"
#include "node/node_space.h"
#include "region.h"
#include "simdisk.h"
#include "storage/start.h"
#include "storage/transfer.h"
#include "stray.h"
#include "watch/publish.h"
#include "watch/watch.h"

struct sim;
struct host;
struct transfer;

enum { HOST_SHARDS = 2 };
enum lane_id { LANE_RAFT, LANE_APPLY, LANE_IO, LANE_WAL, LANE_STORE, LANE_WORKER, LANE_COUNT };

struct job {
    struct list link;
    void (*run)(struct host *h, struct job *job);
    union {
        void *object;
        uint64_t number;
        struct node_to_apply to_apply;
        struct node_to_raft to_raft;
        struct node_apply_output output;
        struct node_persist persist;
        struct raft_message message;
        struct health_report report;
        struct health_marks marks;
        struct {
            struct raft_load request;
            int rc;
            struct raft_entry *entries;
            size_t count;
        } load;
        struct {
            int64_t revision;
            struct watch_batch *batch;
        } news;
    } u;
    bool is_record; /* of the WAL lane: `output` is a local snapshot, and there is no `persist` */
    bool ok;
};

struct lane {
    struct list jobs;
    bool scheduled;
};

/* A request that node must reply to. It is the first member of its owner. */
struct host_wait {
    struct node_waiter waiter; /* first */
    void (*replied)(struct host *h, const struct node_reply *reply);
};

/* A store in memory with its loaded tables. */
struct tables {
    struct backend_memory *store;
    struct backend backend;
    struct mvcc *mvcc;
    struct lease_table *leases;
    struct storage_state state;
    struct tables *older; /* replaced, and not released yet */
};

/* The calls of one thread to its disk. */
struct host_calls {
    int64_t began_ns; /* 0: none is running */
    struct health_disk_calls ended;
};

/* A connection on which a peer takes marked proposals. */
struct host_stream {
    bool open;
    uint64_t reader_life;
};

/* What a crash loses. It lives in the host's region. */
struct process {
    struct lane lanes[LANE_COUNT];
    struct wal_opts wal_opts;
    struct storage storage;
    struct storage_writer writer;
    struct list unwritten; /* jobs of the WAL lane */
    struct list unsynced;
    raft_index written; /* the highest index, though a later write may have replaced it */
    raft_index written_commit, synced_commit;
    bool stalled, store_stalled; /* for lack of space, as raft is told */
    struct host_calls wal_calls, store_calls;
    struct sending {
        struct transfer *transfer; /* NULL: none is on the wire */
        raft_index match;          /* when the last one began */
        raft_term sent_term;       /* in which it began */
        raft_term failed_term;     /* not 0: the last one failed, */
        uint64_t failed_tick;      /* when `ticks` had this value */
    } sending[NET_HOSTS];
    struct host_stream streams[NET_HOSTS];
    raft_index log_from; /* the WAL's end at the start, or the last snapshot received */
    struct wal_places places;
    raft_index last_snapshot; /* the newest that it has taken itself */
    uint64_t ticks;           /* of the raft actor */
    uint64_t comparisons;     /* that were counted */
    struct storage_incoming incoming;
    struct tables *received;
    struct tables *tables;
    struct mvcc *mvcc;  /* the readers' handle */
    bool defragmenting; /* from the store thread's first step to its last */
    bool defragment_canceled;
    bool defragment_gives_way; /* the one that runs is automatic */
    struct node_admit admit;   /* unused while `opts` is zero */
    uint64_t flying_bytes;     /* that it has admitted */
    struct maintenance_reclaim reclaim;
    struct maintenance_compaction compaction;
    bool compacting; /* an automatic compaction is in flight */
    struct history history;

    struct node_ids ids;
    struct node_status status;
    struct node_raft *raft;
    struct node_apply *apply;
    struct auth_live *auth;
    struct clock clock;
    struct node_apply_observer observer;
    struct watch_shard *shards[HOST_SHARDS];
    bool in_step[HOST_SHARDS];
    struct watch_large_set large;
    struct rwlock large_lock;
    struct watch_publisher publisher;
    size_t learners_max;
    uint32_t peers;   /* that the transport can send to */
    uint32_t removed; /* that it refuses */
    size_t open_waits;
    bool raft_tick_queued, apply_tick_queued;
    bool ready;
    bool leaving;
};

struct host {
    struct sim *sim;
    raft_id id;
    bool used;       /* it has been started at least once */
    bool joins;      /* with an empty WAL it waits for a leader, instead of bootstrapping */
    bool retired;    /* it was removed, and is switched off for good */
    bool lost_power; /* at its last crash, so all that is on its disk is durable */
    struct simdisk *disk;
    struct datadir dir;
    struct region region;
    struct process *p;             /* NULL: down */
    uint64_t life;                 /* counts starts; events of an earlier life are ignored */
    raft_index synced;             /* the highest index that a sync has covered */
    raft_index applied;            /* the highest that it has ever applied */
    struct map_u64 synced_entries; /* by index and term, also those that were replaced later */
    uint64_t lineage_id;           /* the last that it has had */
    raft_index synced_snapshot;    /* the newest one that was received */
    struct stray stray;

    /* Faults. */
    int64_t tick_us;
    int64_t delay_us[LANE_COUNT]; /* at most, before a lane runs */
    uint32_t budget;              /* of one run of the apply actor */
    int64_t wal_sync_us;          /* not 0: exactly what each sync of the WAL takes */
    int64_t wal_byte_ns;          /* and so much more for each byte of its entries */
    bool paused;
    bool stays_down;
    bool dying;                      /* it exits when the running job returns */
    bool disk_fault;                 /* a fault is set on `disk` */
    bool dies_at_fault;              /* and stands for a crash in the middle of a job */
    bool hung[LANE_COUNT];           /* the thread does not return from its disk */
    int64_t free_bytes, taken_bytes; /* of each disk: at first, and what has been used since */
    bool misapplies;                 /* the next put */
    bool was_marked;                 /* as diverged, on its disk */
    const struct backend_memory *damaged_store; /* NULL once it is replaced for good */
    bool lacks_reports;                         /* as upstream's members do */
    bool wal_full, store_full, over_quota;
    bool bloated;       /* free pages fill its quota, until a defragmentation */
    int64_t file_bytes; /* of its store, under --quota-compaction; else 0 */
};

/* The simulator has one thread, so this lock does nothing. */
extern const struct rwlock host_lock;

/* --- life and lanes (host.c, host_start.c) --- */

void host_init(struct host *h, struct sim *sim, raft_id id);
void host_deinit(struct host *h);
/* Starts the member from its disk, unless it runs or is retired. Retries after a disk fault. */
void host_start(struct host *h);
void host_start_in(struct host *h, int64_t delay_us);
/* Ends the process, and restarts it later. A power loss also drops or tears unsynced writes. */
void host_crash(struct host *h, bool power_loss);
/* If the plan has such crashes, with this chance: ends the process at one of its next operations
 * on the disk, or with 0 after the running job. */
void host_crash_soon(struct host *h, uint64_t percent, int64_t operations_max);
void host_pause(struct host *h, bool paused);
/* Restores the plan's speeds and ends every fault of the host. */
void host_recover(struct host *h);
int64_t host_now_ns(const struct host *h);

/* Queues a job and returns it, for the caller to fill in. It is freed after it has run. */
struct job *host_post(struct host *h, enum lane_id lane, void (*run)(struct host *, struct job *));
/* Makes the lane run, with or without jobs. */
void host_wake(struct host *h, enum lane_id lane);
/* Likewise after exactly `delay_us`, unless it is about to run. */
void host_wake_in(struct host *h, enum lane_id lane, int64_t delay_us);
/* Makes the lane run after a pause, as a thread that waits for disk space. */
void host_retry(struct host *h, enum lane_id lane);
/* Exits the process because of `rc`, which is a violation unless a disk fault explains it. */
void host_fail(struct host *h, const char *what, int rc, const struct errmsg *em);
void host_begin_ticks(struct host *h);
/* Gives `bytes` zeroed bytes that begin with a host_wait. A run ends only when all are freed. */
void *host_wait_new(struct host *h, size_t bytes,
                    void (*replied)(struct host *h, const struct node_reply *reply));
void host_wait_free(struct host *h, void *wait, size_t bytes);
void host_replied(struct host *h, const struct node_reply *reply);

/* --- the actors (host_raft.c, host_apply.c) --- */

/* Takes the content of a message that has arrived. */
void host_receive(struct host *h, struct raft_message *m);
void host_send(struct host *h, const struct raft_message *m);
/* Replaces the message's entries by copies that outlive its sender's memory. */
void host_copy_entries(struct sim *s, struct raft_message *m);
/* Reports a broken connection to `peer`; `refused` if a new one was refused too. */
void host_lose_peer(struct host *h, raft_id peer, bool refused);
struct node_peers host_peers(struct host *h);
int host_start_watches(struct host *h);
void host_stop(struct host *h);
void host_raft_flush(struct host *h);
void host_apply_flush(struct host *h);
void host_io_flush(struct host *h);

/* --- streams (host_stream.c) --- */

void host_tend_streams(struct host *h);
void host_close_stream(struct host *h, raft_id peer);
/* Return false if the message is a marked proposal that is lost at this end. */
bool host_stream_write(const struct host *h, struct raft_message *m);
bool host_stream_read(const struct host *h, const struct raft_message *m);

/* --- files (host_wal.c, host_store.c, host_snapshot.c) --- */

void host_persist(struct host *h, const struct node_persist *p);
void host_read_back(struct host *h, const struct raft_load *load);
void host_save_snapshot(struct host *h, const struct node_apply_output *o);
void host_wal_flush(struct host *h);

/* A store file holds the number of a store in memory, so that renames and crashes act on it. */
int store_create(struct host *h, const char *path, struct backend_memory *copy_of);
int store_find(struct host *h, const char *path, struct backend_memory **out);
/* Replaces the member's store file by `from`, durably. */
int store_place(struct host *h, const char *from);
/* Returns the number of a new store, empty or a copy. */
uint64_t store_new(struct sim *s, struct backend_memory *copy_of);
int store_load(struct host *h, const char *path, struct tables **out, struct errmsg *em);
uint64_t store_bytes(const struct host *h);
void host_commit(struct host *h, const struct node_apply_output *o);
void host_compact(struct host *h, struct mvcc_compact *job);
void host_request_defragment(struct host *h);
void host_defragment(struct host *h);

void host_send_snapshot(struct host *h, const struct raft_message *m);
void host_transfer(struct host *h, const struct node_transfer *t);
void host_install(struct host *h);
int host_finish_install(struct host *h, struct errmsg *em);

/* --- what is on the disks (durability.c) --- */

void durability_synced(struct host *h, const struct raft_entry *entries, size_t count);
void durability_snapshot(struct host *h, raft_index index);
/* Checks that a quorum has synced the entry which `h` is the first to hand to apply. */
void durability_check_quorum(struct host *h, const struct raft_entry *e);
/* Checks that the member's WAL has the committed entry at `index`, before it does `act`. */
void durability_check_own(struct host *h, const char *act, raft_index index);

/* --- the rule of catching up (catch_up.c) --- */

/* Takes note of the next committed entry. */
void catch_up_committed(struct sim *s, const struct raft_entry *e);
/* Checks that a leader would send entries to the members that it owes them. */
void catch_up_check(struct host *h);
/* Purges the WAL as the server does, and checks that such entries stay. */
void catch_up_purge(struct host *h);

/* --- the member's condition (host_condition.c) --- */

/* A call to the disk begins, unless one is running, and ends. */
void host_disk_enter(struct host *h, struct host_calls *calls);
void host_disk_leave(struct host *h, struct host_calls *calls);
/* Before and after a tick of the raft half. */
void host_tell_disks(struct host *h);
void host_send_reports(struct host *h);
void host_space_changed(struct host *h);
struct node_space_facts host_space(const struct host *h);

/* --- scheduled work (host_maintenance.c), if the plan has it --- */

void host_maintenance_start(struct host *h);
void host_maintenance_tick(struct host *h);

/* --- the member's lineage (host_lineage.c) --- */

int host_open_marks(struct host *h, struct errmsg *em);
void host_save_marks(struct host *h);
void host_ask_peers(struct host *h);
/* Checks the rule `divergence`; after a tick of the raft half. */
void host_check_lineage(struct host *h);
/* Returns true if the running member has no lineage, although it could have one. */
bool host_lacks_lineage(const struct host *h);
/* --- damage to a store (damage.c) --- */

void damage_begin(struct sim *s);
bool damage_exists(const struct sim *s);
/* Returns true if a damaged member leads, and the others lack what only its store had. */
bool damage_is_beyond_repair(struct sim *s);
bool damage_is_in(const struct host *h, const struct backend_memory *store);
/* With this chance, work on a damaged store meets the damage. The apply half is then told. */
bool damage_is_met(struct host *h, uint64_t percent);
/* Before and after a store is put in place, and when a start has opened its files. */
void damage_set_aside(struct host *h);
void damage_repaired(struct host *h);
void damage_started(struct host *h, const struct storage_start *st);

/* --- checks (audit.c); between two entries --- */

raft_index host_index(const struct host *h);
/* Compares the member's revisions with the model's, and now and then everything. */
void audit_entry(struct host *h);
/* Compares keys, leases, members and alarms with the model's, and hashes with other members'. */
void audit_all(struct host *h);

#endif
