/* Inside the server: one member, wired from a struct for each of its actors and threads. */
#ifndef SERVER_SERVER_INT_H
#define SERVER_SERVER_INT_H

#include <stdatomic.h>

#include "config/config.h"
#include "env/failpoint.h"
#include "health/lineage.h"
#include "health/rejoin.h"
#include "mvcc/mvcc.h"
#include "os/disk_guard.h"
#include "os/rand.h"
#include "os/rwlock.h"
#include "server/auth.h"
#include "server/cluster/install.h"
#include "server/cluster/peers.h"
#include "server/control.h"
#include "server/count.h"
#include "server/descriptors.h"
#include "server/drive_apply.h"
#include "server/drive_raft.h"
#include "server/face.h"
#include "server/health/corrupt.h"
#include "server/health/health.h"
#include "server/job_threads.h"
#include "server/listen.h"
#include "server/pressure.h"
#include "server/server.h"
#include "server/store_thread.h"
#include "server/upkeep/pace.h"
#include "server/upkeep/space.h"
#include "server/wal_thread.h"
#include "snap/datadir.h"

struct server {
    const struct config *config;
    bool checking; /* server_check(): no step may bind, send, look up a name or write */
    struct server_build build;
    struct pool *pool;
    const struct alloc *alloc;
    const struct log *log;
    struct clock clock;
    struct datadir dir;
    struct disk_guard guard;
    const struct disk *disk; /* the guard's */

    /* identity */
    uint64_t cluster_id;
    uint64_t member_id;
    struct node_ids ids;

    /* what all threads share */
    struct os_rwlock index_lock;
    struct mvcc *mvcc; /* the first store, which forwards to the newest (mvcc/replace.h) */
    struct node_status status;
    struct server_counts counts;
    struct pace_budget pace;
    struct pressure pressure;
    struct space space;
    struct descriptors descriptors;
    struct workers *workers;
    bool actors_ready;
    _Atomic int phase; /* enum server_phase; set by the control thread, looked at by all */
    atomic_bool fatal_set;
    struct errmsg fatal;
    _Atomic(const char *) advice_code; /* of the error that ends this run */
    uint64_t start_ns;

    /* one for each actor or thread */
    struct raft_driver raft;
    struct apply_driver apply;
    struct wal_thread wal;
    struct store_thread store;
    struct control control;
    struct network net;
    struct face face;
    struct server_auth auth;
    struct job_threads job_threads;
    struct install install;
    struct peers peers;
    struct {
        bool may_ask;           /* --auto-rejoin is on, and there are other members to ask */
        bool resumed;           /* an earlier run of this process has ended with `again` */
        bool removed;           /* that run has found its ID removed */
        uint64_t origin;        /* with `removed`: as in struct server_end */
        bool forces;            /* --force-new-cluster is set, and not ignored */
        bool again;             /* this run ends so that the next one replaces the member */
        bool said_waiting;      /* it has logged that it awaits its promotion */
        uint64_t covered_ticks; /* for which its files have been gone while another member leads */
    } rejoin;
    struct corrupt_checks corrupt;
};

static inline struct storage server__storage(const struct server *s)
{
    return (struct storage){&s->dir, &s->wal.opts};
}

/* --- boot.c --- */

/* Opens or makes the data directory and everything that lives on it, up to node halves that have run nothing yet. */
int server__boot(struct server *s, struct errmsg *em);
/* Takes the steps of server__boot() that change nothing, and checks that the others could write. */
int server__boot_check(struct server *s, struct errmsg *em);
void server__unboot(struct server *s);

/* convert.c: a store of upstream etcd becomes one of ours, if it is one; also ends what a crash cut short, and puts INDEX.snap.db in the
 * store's place when the log begins behind the store. Errors: those of convert_dir_to_lmdb(), and of
 * server__convert_check(); the directory is then as before. */
int server__convert(struct server *s, struct errmsg *em);

/* --- cluster.c: --initial-cluster --- */

struct first_cluster {
    struct member *members; /* ascending id; all in `arena` */
    size_t count;
    uint64_t own_id;
    uint64_t cluster_id;
};
int server__first_cluster(const struct server *s, struct arena *arena, struct first_cluster *out,
                          struct errmsg *em);

/* --- cluster/join.c --- */

/* Returns true for --initial-cluster-state=existing. */
bool server__joins(const struct config *c);
/* Errors: E_CONFIG the member is to join a cluster, but `first` has no other member to ask. */
int server__check_peers_named(struct server *s, const struct first_cluster *first,
                              struct errmsg *em);
/* Without a WAL: checks with the other members that this one may bootstrap, or learns its IDs and
 * peers from them to join. Blocks. Errors: E_CONFIG, E_EXIST, E_UNSUPPORTED, E_NOMEM. */
int server__ask_cluster(struct server *s, struct errmsg *em);

/* Checks that the versions of the other `members` allow this one to join. Blocks.
 * Errors: E_UNSUPPORTED. */
int server__check_versions(struct server *s, const struct membership *members, struct errmsg *em);

/* --- tracing.c: --enable-distributed-tracing. Control thread. --- */

/* Starts the exporter if tracing is enabled. Call it before server__face_init(), which gives its
 * tracer to requests. Errors: those of otlp_start(). */
int server__tracing_start(struct server *s, struct errmsg *em);
/* Sends the last spans and ends the exporter, after all calls have ended. */
void server__tracing_stop(struct server *s);

/* --- boot_undo.c --- */

/* What a first start may make, as it was found. */
struct boot_undo {
    unsigned db_levels, wal_levels; /* names at the end of each path that were absent */
    bool lock_absent;
};
void server__undo_note(const struct server *s, struct boot_undo *u);
/* Closes the store and removes what was made since the note; for a start that made no log. */
void server__undo(struct server *s, const struct boot_undo *u);

/* --- shared --- */

/* Ends the process with this line: no answer leaves from now on. Any thread. */
void server__fatal(struct server *s, const struct errmsg *em);
/* Names the advice of the error that is about to end this run (doc/troubleshooting.md). `code` is
 * static, or NULL to withdraw one. Any thread. */
void server__advise(struct server *s, const char *code);
/* Returns the advice that lets --auto-rejoin replace this member, in view of its settings. */
const char *server__rejoin_advice(const struct server *s);
/* Memory that the server cannot run without; ends the process when there is none, or for SIZE_MAX. */
void *server__need(struct server *s, size_t bytes);

#endif
