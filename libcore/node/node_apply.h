/* The apply half: turns committed entries into changes, replies, commits and snapshots.
 *
 * A driver passes notes and outcomes in, calls node_apply_run() while that returns true, and takes
 * all outputs. A run is short, so that a tick, a read or a change of leader never waits for a large
 * entry.
 *
 * When the store commits (doc/dev/design.md, rules 4 and 5): a change starts a timer of
 * `commit_interval_ns`, or a longer one in a steady flow of writes or a trickle. A write buffer
 * of a few megabytes, a scheduled compaction, a defragmentation, a snapshot, a stop and
 * node_apply_flush() commit at once. A new index and term alone wait for the next commit. No commit
 * is above the WAL's durable index, since a restart could not reconcile the two.
 *
 * Thread: one at a time (the apply actor). Other threads read only struct node_status. */
#ifndef NODE_NODE_APPLY_H
#define NODE_NODE_APPLY_H

#include "apply/apply.h"
#include "env/clock.h"
#include "mvcc/compact.h"
#include "node/node.h"
#include "node/node_version.h"

struct node_apply;

/* The outcome of an entry above the store's index, for the metrics and the log. */
struct node_apply_seen {
    int kind;                          /* apply_kind_name() */
    int error;                         /* 0, or the error of the reply */
    int64_t took_ns;                   /* from the entry's first step to its last */
    struct bytes request;              /* the entry's bytes; borrowed for the call */
    const struct apply_result *result; /* borrowed too; NULL without a waiter here */
};

struct node_apply_observer {
    const struct clock *clock;
    void (*seen)(void *arg, const struct node_apply_seen *seen);
    /* A compaction has pruned the index; `longest_ns` is the time of its longest slice. */
    void (*pruned)(void *arg, int64_t longest_ns);
    /* An entry that this process proposed has taken effect, and has no `audited` waiter that would
     * write its audit line. May be NULL. */
    void (*own)(void *arg, bool conf_change, struct bytes entry, bool alarms_changed);
    void *arg;
};

struct node_apply_opts {
    /* As in apply/apply.h, but node_apply_new() sets `waits` and `waits_arg`. */
    struct apply_config apply;
    int64_t tick_ns;                 /* the heartbeat interval */
    int64_t timeout_ns;              /* of a request; 0: 5 s and two election timeouts */
    uint32_t election_ticks;         /* the election timeout */
    int64_t commit_interval_ns;      /* --backend-batch-interval */
    int64_t rare_commit_interval_ns; /* 0: always `commit_interval_ns` */
    uint64_t commit_limit;           /* --backend-batch-limit; 0: none */
    size_t run_bytes_max;            /* of mvcc; 0: RUN_BYTES_MAX */
    size_t expired_per_scan;         /* at most LEASE_EXPIRED_PER_SCAN_MAX; 0: that */
    uint64_t snapshot_count;         /* --snapshot-count */
    uint64_t catchup_entries;        /* --snapshot-catchup-entries */
    raft_index snapshot_index;       /* of the newest snapshot record in the WAL */
    raft_index replay_index;         /* the first entry from raft follows this index */
    etcd_version storage_version;    /* of the store; 0: none is recorded */
    /* Replaces the rare interval while little is pending; 0: never. */
    int64_t trickle_commit_interval_ns;
    bool has_hazard;   /* the WAL has an applied entry that would harm upstream (apply/hazard.h) */
    bool auto_disarm;  /* a leader clears a NOSPACE alarm that names no member */
    bool damaged;      /* as if node_apply_damaged() had been called */
    bool ready;        /* for tests: serve at once, without publishing the member */
    struct bytes name; /* published; borrowed for life */
    const struct bytes *client_urls;
    size_t client_url_count;
    struct node_ids *ids;
    struct node_status *status;
    const struct node_apply_observer *observer; /* may be NULL; borrowed for life */
};

/* Gives the apply half of a member whose store holds `start`. Errors: as apply_new(). */
int node_apply_new(const struct node_apply_opts *opts, const struct apply_start *start,
                   struct node_apply **out, struct errmsg *em);
/* Frees the half before any input, after NODE_APPLY_STOPPED, or after NODE_APPLY_FATAL, whose
 * remaining waiters get no reply. NULL is allowed. */
void node_apply_free(struct node_apply *n);

/* --- inputs ------------------------------------------------------------------------------------------- */

/* Handles the next note of the raft half, and takes what the note holds. Errors: E_NOMEM, nothing
 * was taken. */
int node_apply_note(struct node_apply *n, struct node_to_apply *note);

/* To be called every `tick_ns` and at node_apply_deadline(). */
void node_apply_tick(struct node_apply *n, int64_t now_ns);

/* Works on entries for at most `budget` steps. Returns true if there is more to do now. */
bool node_apply_run(struct node_apply *n, int64_t now_ns, uint32_t budget);

/* Completes a COMMIT that is durable, and returns `run` and `portion` to this half. `store_bytes`
 * is the store's size after the commit. */
void node_apply_committed(struct node_apply *n, struct mvcc_run *run, struct mvcc_portion *portion,
                          uint64_t store_bytes);

/* Raises NOSPACE for this member, unless that alarm is active, as the note NODE_NO_SPACE does. */
void node_apply_no_space(struct node_apply *n);

/* Takes a local snapshot as soon as `index` is applied, unless a snapshot has that index. */
void node_apply_snapshot_soon(struct node_apply *n, raft_index index);

/* Queues a defragmentation: a DEFRAGMENT follows in its turn. The REPLY has its outcome, or
 * E_STOPPED if the member stops first, and `waiter` is lent until then. A defragmentation whose
 * waiter `gives_way` is canceled with E_CANCELED as soon as another is queued. */
void node_apply_defragment(struct node_apply *n, struct node_waiter *waiter);

/* Completes a DEFRAGMENT, also a canceled one, with 0 or an error. */
void node_apply_defragmented(struct node_apply *n, int error);

enum node_space {
    NODE_SPACE_OK,
    NODE_SPACE_LOW, /* old WAL segments are being given up */
    NODE_SPACE_NONE /* the WAL or the store waits for space */
};

/* Reports the state of the disk, which decides what a defragmentation waits for. */
void node_apply_space(struct node_apply *n, enum node_space space);

/* Completes a COMPACT with the rows that the job has listed. Takes `portion`. */
void node_apply_portion(struct node_apply *n, struct mvcc_portion *portion);

/* Completes a SNAPSHOT. `ok`: the .snap file and its WAL record for `index` are durable. */
void node_apply_snapshot_done(struct node_apply *n, raft_index index, bool ok);

/* Commits everything that is applied now, even if no key has changed. */
void node_apply_flush(struct node_apply *n);

/* As node_apply_flush(), before the store is hashed or sent. The REPLY comes when the commit is
 * durable. It has E_STOPPED at a stop, and E_STEPPED_ASIDE if the commit waits for a hung or full
 * WAL. `waiter` is lent until then. */
void node_apply_await_commit(struct node_apply *n, struct node_waiter *waiter);

/* Completes an ASK_VERSIONS: `versions[i]` is the server version of member i of `asked`, or 0 if
 * it did not respond. The own member's item is not read. Borrows both. */
void node_apply_versions(struct node_apply *n, const struct membership *asked,
                         const etcd_version *versions);

enum node_learner {
    NODE_LEARNER_UNKNOWN,  /* no member has answered */
    NODE_LEARNER_ACCEPTED, /* the learner is a member, or a removed one */
    NODE_LEARNER_REFUSED   /* the learner is neither */
};

/* Completes an ASK_LEARNER with the answer of a member that has applied all committed entries. */
void node_apply_learner(struct node_apply *n, enum node_learner verdict);

/* Checks the database of a received snapshot against the metadata of its message, which came in
 * `leader_term`. If the database has a higher index, `meta` is changed to describe the database.
 * Any thread. Errors: E_CORRUPT, the database is older than the snapshot; E_TOOBIG. */
int node_snapshot_check(struct raft_snapshot_meta *meta, raft_term leader_term,
                        const struct apply_start *store, struct errmsg *em);

/* A received store with its tables loaded. `mvcc` and `leases` are borrowed for life. */
struct node_store {
    struct mvcc *mvcc;
    struct lease_table *leases;
    struct apply_start start;
    etcd_version storage_version;
};

/* Completes an INSTALL: `store` is durably in place. Readers see the new store from now on
 * (mvcc/replace.h), and the old lease table is no longer used. Errors: E_NOMEM, nothing changed. */
int node_apply_installed(struct node_apply *n, const struct node_store *store);

/* --- outputs ------------------------------------------------------------------------------------------ */

enum node_apply_output_kind {
    NODE_APPLY_REPLY,
    NODE_APPLY_NOTE,
    NODE_APPLY_COMMIT,     /* one transaction: `run` (may be NULL), then `portion` (may be NULL) */
    NODE_APPLY_COMPACT,    /* list the next portion of `job` on a worker */
    NODE_APPLY_SNAPSHOT,   /* write .snap and WAL record, release WAL segments below */
    NODE_APPLY_MEMBERS,    /* a new member table; a reference is given */
    NODE_APPLY_ALARMS,     /* a new alarm table; a reference is given */
    NODE_APPLY_PEER,       /* a peer has changed: node_peers_change() */
    NODE_APPLY_INSTALL,    /* put the received store in place; no other work on the store is open */
    NODE_APPLY_DEFRAGMENT, /* copy the store into a new file, for `waiter`; commits continue */
    NODE_APPLY_CANCEL_DEFRAGMENT, /* abandon that copy, since other work waits for it */
    NODE_APPLY_ASK_VERSIONS,      /* get /version from `members`; a reference is given */
    NODE_APPLY_ASK_LEARNER,       /* did the other members accept the learner `peer.id`? */
    NODE_APPLY_STORAGE_VERSION,   /* write `version` to the store, outside raft */
    NODE_APPLY_READY,             /* published, and its store has a commit: serve clients now */
    NODE_APPLY_STOPPED,           /* after NODE_STOPPING: nothing waits or is uncommitted */
    NODE_APPLY_REMOVED,           /* this member was removed from the cluster: stop */
    NODE_APPLY_FATAL              /* exit with this message */
};

struct node_apply_output {
    enum node_apply_output_kind kind;
    union {
        struct node_reply reply;
        struct node_waiter *waiter;
        struct node_to_raft note; /* given */
        struct {
            struct mvcc_run *run;
            struct mvcc_portion *portion;
        } commit;                 /* lent until node_apply_committed() */
        struct mvcc_compact *job; /* lent until node_apply_portion() */
        struct {
            raft_index index;
            raft_term term;
            struct raft_conf_state *conf; /* given: node_conf_free() */
            struct membership *members;   /* a reference is given */
        } snapshot;
        struct membership *members;
        struct alarms *alarms;
        etcd_version version;
        struct {
            enum apply_peer_action action;
            uint64_t id;
        } peer;
        const struct errmsg *fatal; /* lent until node_apply_free() */
    } u;
};

/* Gives the next output and returns 1, or returns 0 if there is none now. */
int node_apply_take(struct node_apply *n, struct node_apply_output *out);

void node_conf_free(struct raft_conf_state *conf, const struct alloc *alloc);

/* --- state -------------------------------------------------------------------------------------------- */

/* Returns when node_apply_tick() is next due, or INT64_MAX if the next ordinary tick will do. */
int64_t node_apply_deadline(const struct node_apply *n);
/* Returns the index up to which the store is durable. */
raft_index node_apply_durable(const struct node_apply *n);
/* Lends the state of the module `apply`, to read the members, the alarms and the quota. */
struct apply *node_apply_core(const struct node_apply *n);

#endif
