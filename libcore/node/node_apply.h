/* The apply half: committed entries into changes, answers, commits, snapshots.
 *
 * A driver gives notes and feedback, calls node_apply_run() while it asks for more, and takes all outputs. A run is
 * short, so that a tick, a read or a change of leader between two of them never waits for a large entry.
 *
 * When the backend commits (design, rules 4 and 5): a change starts a timer of
 * `commit_interval_ns`, or in a steady flow of writes `rare_commit_interval_ns`; a run of a few
 * megabytes, a scheduled compaction, a defragmentation, a snapshot, a stop and
 * node_apply_flush() commit at once; index and term alone wait for the next commit. No commit is
 * above the WAL's durable index.
 *
 * Thread: one at a time (the apply actor), but node_status. */
#ifndef NODE_NODE_APPLY_H
#define NODE_NODE_APPLY_H

#include "apply/apply.h"
#include "env/clock.h"
#include "mvcc/compact.h"
#include "node/node.h"
#include "node/node_version.h"

struct node_apply;

/* What became of an entry beyond the store's index, for whoever counts. */
struct node_apply_seen {
    int kind;                          /* apply_kind_name() */
    int error;                         /* 0, or what the request is answered with */
    int64_t took_ns;                   /* from its begin to its end */
    struct bytes request;              /* the entry's bytes; borrowed for the call, as the next */
    const struct apply_result *result; /* NULL when nobody waits here */
};

struct node_apply_observer {
    const struct clock *clock;
    void (*seen)(void *arg, const struct node_apply_seen *seen);
    /* A compaction has pruned the index; `longest_ns` is what one go took at most. */
    void (*pruned)(void *arg, int64_t longest_ns);
    /* An entry that this run of the member proposed has taken effect, and no `audited` waiter is
     * told of it. May be NULL. */
    void (*own)(void *arg, bool conf_change, struct bytes entry, bool alarms_changed);
    void *arg;
};

struct node_apply_opts {
    /* `waits` and `waits_arg` are set here; the rest as apply.h says. */
    struct apply_config apply;
    int64_t tick_ns;                 /* H */
    int64_t timeout_ns;              /* T; 0: 5 s + 2 E */
    uint32_t election_ticks;         /* E / H */
    int64_t commit_interval_ns;      /* --backend-batch-interval */
    int64_t rare_commit_interval_ns; /* 0: always `commit_interval_ns` */
    uint64_t commit_limit;           /* --backend-batch-limit; 0: none */
    size_t run_bytes_max;            /* of mvcc; 0: RUN_BYTES_MAX */
    size_t expired_per_scan;         /* at most LEASE_EXPIRED_PER_SCAN_MAX; 0: that */
    uint64_t snapshot_count;         /* --snapshot-count */
    uint64_t catchup_entries;        /* --snapshot-catchup-entries */
    raft_index snapshot_index;       /* of the newest snapshot record in the WAL */
    raft_index replay_index;         /* entries handed out begin behind this */
    etcd_version storage_version;    /* of the store; 0: it has none */
    bool has_hazard;   /* the WAL has an applied entry that would harm upstream (apply/hazard.h) */
    bool auto_disarm;  /* as the leader, it clears a NOSPACE alarm that names no member */
    bool damaged;      /* as if node_apply_damaged() had been called */
    bool ready;        /* answer from the start: no publishing (tests) */
    struct bytes name; /* published; borrowed for life */
    const struct bytes *client_urls;
    size_t client_url_count;
    struct node_ids *ids;
    struct node_status *status;
    const struct node_apply_observer *observer; /* NULL: nobody looks; borrowed for life */
};

/* Errors: as apply_new(). */
int node_apply_new(const struct node_apply_opts *opts, const struct apply_start *start,
                   struct node_apply **out, struct errmsg *em);
/* After NODE_APPLY_STOPPED or NODE_APPLY_FATAL (who still waits then is never answered), or before any input. NULL is
 * allowed. */
void node_apply_free(struct node_apply *n);

/* --- inputs ------------------------------------------------------------------------------------------- */

/* From the raft half, in order; takes what the note holds. Errors: E_NOMEM (nothing was taken). */
int node_apply_note(struct node_apply *n, struct node_to_apply *note);

/* To be called every `tick_ns` and at node_apply_deadline(). */
void node_apply_tick(struct node_apply *n, int64_t now_ns);

/* Works on entries for at most `budget` steps; true when there is more to do now. */
bool node_apply_run(struct node_apply *n, int64_t now_ns, uint32_t budget);

/* A COMMIT is durable; `store_bytes` is the store's size then. The run and portion are node's again. */
void node_apply_committed(struct node_apply *n, struct mvcc_run *run, struct mvcc_portion *portion,
                          uint64_t store_bytes);

/* Raises NOSPACE for this member, unless it is active; as the note NODE_NO_SPACE. */
void node_apply_no_space(struct node_apply *n);

/* Takes a local snapshot as soon as `index` is applied, unless there is one of that index. */
void node_apply_snapshot_soon(struct node_apply *n, raft_index index);

/* Queues a defragmentation: a DEFRAGMENT follows in its turn, and the REPLY has its outcome, or
 * E_STOPPED if it has not begun at a stop. `waiter` is lent until then. One whose waiter
 * `gives_way` is canceled as soon as there is another: the reply is then E_CANCELED. */
void node_apply_defragment(struct node_apply *n, struct node_waiter *waiter);

/* Completes a DEFRAGMENT with 0 or an error, also a canceled one. */
void node_apply_defragmented(struct node_apply *n, int error);

enum node_space {
    NODE_SPACE_OK,
    NODE_SPACE_LOW, /* old WAL segments are being given up */
    NODE_SPACE_NONE /* the WAL or the store waits for space */
};

/* Reports the state of the disk, which decides what a defragmentation waits for. */
void node_apply_space(struct node_apply *n, enum node_space space);

/* What a COMPACT job listed; takes the portion. */
void node_apply_portion(struct node_apply *n, struct mvcc_portion *portion);

/* The .snap file and its WAL record for `index` are durable (or could not be made: false). */
void node_apply_snapshot_done(struct node_apply *n, raft_index index, bool ok);

/* Commits all that is applied now, with or without changes. */
void node_apply_flush(struct node_apply *n);

/* Likewise, before the store is hashed or sent. The REPLY comes when all that is durable, or with
 * E_STOPPED, or E_STEPPED_ASIDE if it waits for a hung or full WAL. `waiter` is lent until then. */
void node_apply_await_commit(struct node_apply *n, struct node_waiter *waiter);

/* Completes an ASK_VERSIONS: `versions[i]` is the server version of member i of `asked`, or 0 if
 * it did not respond. The own member's item is not read. Borrows both. */
void node_apply_versions(struct node_apply *n, const struct membership *asked,
                         const etcd_version *versions);

enum node_learner {
    NODE_LEARNER_UNKNOWN,  /* no member has answered */
    NODE_LEARNER_ACCEPTED, /* it is a member, or a removed one */
    NODE_LEARNER_REFUSED   /* it is neither */
};

/* Completes an ASK_LEARNER with what a member says that has applied all committed entries. */
void node_apply_learner(struct node_apply *n, enum node_learner verdict);

/* Checks the database of a received snapshot against the metadata of its message, which came in
 * `leader_term`. If the database is further, `meta` is changed to describe it. Any thread.
 * Errors: E_CORRUPT the database is older than the snapshot; E_TOOBIG. */
int node_snapshot_check(struct raft_snapshot_meta *meta, raft_term leader_term,
                        const struct apply_start *store, struct errmsg *em);

/* A received store with its tables loaded. `mvcc` and `leases` are borrowed for life. */
struct node_store {
    struct mvcc *mvcc;
    struct lease_table *leases;
    struct apply_start start;
    etcd_version storage_version;
};

/* Completes an INSTALL: `store` is durably in place. Readers see it from now on (mvcc/replace.h),
 * and the old lease table is no longer used. Errors: E_NOMEM, nothing changed. */
int node_apply_installed(struct node_apply *n, const struct node_store *store);

/* --- outputs ------------------------------------------------------------------------------------------ */

enum node_apply_output_kind {
    NODE_APPLY_REPLY,
    NODE_APPLY_NOTE,
    NODE_APPLY_COMMIT,     /* one transaction: `run` (may be NULL), then `portion` (may be NULL) */
    NODE_APPLY_COMPACT,    /* list the next portion of `job` on a worker */
    NODE_APPLY_SNAPSHOT,   /* write .snap and WAL record, release WAL segments below */
    NODE_APPLY_MEMBERS,    /* a new version; a reference is given */
    NODE_APPLY_ALARMS,     /* likewise */
    NODE_APPLY_PEER,       /* a peer has changed: node_peers_change() */
    NODE_APPLY_INSTALL,    /* put the received store in place; no other work on the store is open */
    NODE_APPLY_DEFRAGMENT, /* copy the store into a new file, for `waiter`; commits continue */
    NODE_APPLY_CANCEL_DEFRAGMENT, /* give that copy up, since other work waits for its end */
    NODE_APPLY_ASK_VERSIONS,      /* get /version from `members`; a reference is given */
    NODE_APPLY_ASK_LEARNER,       /* did the other members accept the learner `peer.id`? */
    NODE_APPLY_STORAGE_VERSION,   /* write `version` to the store, outside raft */
    NODE_APPLY_READY,             /* published: serve clients now */
    NODE_APPLY_STOPPED,           /* after NODE_STOPPING: all is answered and committed */
    NODE_APPLY_REMOVED,           /* this member was removed from the cluster: stop */
    NODE_APPLY_FATAL              /* end the process with this line */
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
        const struct errmsg *fatal; /* borrowed for the life of the half */
    } u;
};

/* Gives the next output: 1, or 0 when there is none now. */
int node_apply_take(struct node_apply *n, struct node_apply_output *out);

void node_conf_free(struct raft_conf_state *conf, const struct alloc *alloc);

/* --- state -------------------------------------------------------------------------------------------- */

/* When node_apply_tick() is next wanted; INT64_MAX: only with the next ordinary tick. */
int64_t node_apply_deadline(const struct node_apply *n);
/* Up to here the store is durable. */
raft_index node_apply_durable(const struct node_apply *n);
/* For apply's own accessors (members, alarms, quota). */
struct apply *node_apply_core(const struct node_apply *n);

#endif
