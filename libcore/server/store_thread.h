/* The store thread: it owns the backend's write transaction; its queue holds `struct
 * store_item`. */
#ifndef SERVER_STORE_THREAD_H
#define SERVER_STORE_THREAD_H

#include <stdatomic.h>

#include "backend/backend.h"
#include "os/thread.h"
#include "scrub/scrub.h"
#include "server/count.h"
#include "server/item.h"

struct server;
struct store_tables;

/* The conversion of a store with an older format; see upkeep/store_format.c. */
struct store_conversion {
    atomic_bool running;       /* its job thread, which has the next three meanwhile */
    uint64_t due_ns, pause_ns; /* of the next try, and before the one after it */
    bool lacks_space;          /* and that has been logged */
    atomic_bool allowed;       /* an automatic defragmentation shall convert */
};

struct store_thread {
    struct backend_lmdb *lmdb; /* changed under face.versions_mutex */
    struct store_tables *_Atomic tables;
    struct backend backend;
    struct thread thread;
    struct thread_queue queue;
    bool started;
    struct disk_calls calls;
    bool locks_memory;       /* --memory-mlock under a limit: only the store is locked */
    uint64_t readers_due_ns; /* of the next check for stale readers */
    _Atomic uint64_t db_bytes, db_in_use_bytes;
    _Atomic uint64_t plain_bytes; /* uncompressed: about the size of a backup */
    atomic_uint format;
    struct store_conversion conversion;
    /* Of a defragmentation, and of a conversion; see server__store_note_copy(). */
    _Atomic double refused_share[2];
    struct scrub scrub;
    struct {               /* of a damaged store, after a compaction or the scrubber's verdict */
        uint64_t due_ns;   /* of the next slice; 0: none is wanted */
        uint64_t pause_ns; /* after a recheck that has failed; 0: it is not repeated */
        bool begun;
    } recheck;
    /* How long the latest portion has waited for a processor. */
    _Atomic uint64_t compaction_queued_ns;
    raft_index synced_index;     /* the store's, and so synced in the WAL */
    raft_index rebuilt_at;       /* where a rebuild from the WAL ends, or 0 */
    atomic_bool defrag_canceled; /* the one that runs, or else the last one */
    _Atomic uint64_t damaged_reads, repairs;
    _Atomic uint64_t damage_due_ns;       /* of the next log line about one */
    _Atomic etcd_version storage_version; /* as committed; 0: none */
};

int server__store_start(struct server *s, struct errmsg *em);
void server__store_stop(struct server *s);
/* Measures the store, and publishes its sizes and its format. Store thread, or before it runs. */
struct backend_size server__store_measure(struct server *s);
/* Of the store after a commit or an exchange, for `item` and for later queries. Store thread. */
void server__note_size(struct server *s, struct store_item *item);
/* Locks the store into memory if `locks_memory`. Errors: as backend_lmdb_lock_memory(). */
int server__store_lock(struct server *s, struct errmsg *em);
void server__snapshot_begin(struct server *s, struct snapshot_item *item);

/* --- upkeep/compaction.c --- */
/* Lists the next portion of `job`; all but the first may come after a pause. Apply actor. */
void server__compact_begin(struct server *s, struct mvcc_compact *job, bool first);
/* Notes that the calling thread has finished work on a portion, before which
 * proc_thread_queued_ns() was `queued_before_ns`. */
void server__compact_note_wait(struct server *s, uint64_t queued_before_ns);
/* Of pause_timer, and of a stop: the pause is over. Control loop. */
void server__compact_unpause(void *arg);

/* --- upkeep/store_format.c --- */

/* Starts a conversion if one is needed and due. Control loop, at each tick. */
void server__store_format_tick(struct server *s);
/* Counts and logs damage in `tables`, a struct store_tables, and tells the apply half. Any
 * thread. */
void server__store_damaged(void *tables, const char *what);
/* Tells the apply half that all of the damaged store has now passed its checks. Store thread. */
void server__store_intact(struct server *s);

#endif
