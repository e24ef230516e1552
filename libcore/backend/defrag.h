/* Defragmentation while the store goes on: its content moves into a new file without free pages.
 *
 * A read transaction holds a state; that state is copied, row by row, read past LMDB and its map (backend/file.h) and written
 * as full pages (backend/build.h). What was committed meanwhile is the difference of two held states (backend/diff.h), put into
 * the copy in rounds, each of which finds less to do; no list of changes is kept. When a round was small, or there
 * were DEFRAG_ROUNDS_MAX, the writer itself puts in the last difference, makes the copy durable and lets it take the
 * place of the file by rename.
 *
 * Who waits: commits, while the writer does that. The last difference is what was committed during the last round: some
 * DEFRAG_SWAP_BYTES and a sync of so much, a few milliseconds; when commits outrun the rounds, as much as one round took.
 * Puts wait for no commit until both of the store's runs are full; reads never do.
 *
 * Memory: two caches of pages, and DEFRAG_PORTION_BYTES of changed pages; whatever the store has, and whatever is committed
 * meanwhile. Pages that are freed meanwhile cannot be used again until the end, so the old file grows by what is committed.
 *
 * Every row is verified as it is read and encoded again, so the copy may have a newer format or
 * compression, and a damaged row ends the defragmentation instead of getting a new checksum.
 *
 * Until the rename every failure, and every crash, leaves the store as it was; a left-over copy is deleted at the next
 * start. From then on commits go to the new file, so if the rename cannot be made durable the process must end. */
#ifndef BACKEND_DEFRAG_H
#define BACKEND_DEFRAG_H

#include "backend/backend.h"

enum {
    /* A round that put in less is followed by the exchange. */
    DEFRAG_SWAP_BYTES = 256 * 1024,
    /* Each takes a small part of the time of the one before, unless commits are as fast as the copying. */
    DEFRAG_ROUNDS_MAX = 8,
    /* In one transaction of the copy: bounds LMDB's list of changed pages. */
    DEFRAG_PORTION_BYTES = 1024 * 1024,
    /* Written before it is synced: what a sync of the log may have to wait for behind ours. */
    DEFRAG_SYNC_BYTES = 1024 * 1024
};

struct backend_defrag;

struct backend_defrag_opts {
    /* Asked now and then in backend_defrag_step(); true ends it with E_INTR. Any thread. May be NULL. */
    bool (*stop)(void *arg);
    void *arg;
    bool converts; /* the copy has BACKEND_FORMAT_MAX; otherwise the store's format */
    /* The member's own decision. Reads that it leaves in the old file do not make the next one
     * fail with E_BUSY, unless that is automatic too. */
    bool automatic;
};

/* Returns about how large a copy will be at most. Thread: the writer's. */
uint64_t backend_defrag_bytes(struct backend_lmdb *b);

/* Holds the last committed state and makes the file for the copy, `<path>.tmp.defrag`.
 *
 * Owner:   borrows `b` and what `o` points to until the end; gives `*out`, for backend_defrag_swap() or backend_defrag_drop().
 * Thread:  the writer's, between two write transactions. One at a time for a store.
 * Errors:  E_BUSY reads from before the last exchange are still open, or too many reads are; E_NOSPACE, E_IO, E_ACCES,
 *          E_CORRUPT, E_NOMEM. Nothing stays behind. */
int backend_defrag_begin(struct backend_lmdb *b, const struct backend_defrag_opts *o,
                         struct backend_defrag **out, struct errmsg *em);

/* Copies on, looking at no more than `rows_max` rows (but making the copy ready to be opened is one step of its own). Returns 1
 * while there is more, 0 when the copy holds the held state.
 *
 * Thread:  any one at a time; the store goes on. Errors: as above, E_INTR; backend_defrag_drop() is left. */
int backend_defrag_step(struct backend_defrag *d, size_t rows_max, struct errmsg *em);

/* After a 0 of step(): 1 when another round is worth its while, for which the last committed state is held now: go on with
 * step(); 0 when it is time for backend_defrag_swap(). Thread, errors: as backend_defrag_begin(). */
int backend_defrag_next(struct backend_defrag *d, struct errmsg *em);

/* Puts the rest into the copy, makes it durable and lets it be the store. Reads go on in the state that they began in; the
 * space of the old file comes back when those have ended. Takes `d` in any case.
 *
 * Thread:  as backend_defrag_begin(). Errors: as there, and E_TOOBIG (backend/quota.h):
 *          the store is as before and nothing stays behind, unless `*must_end`:
 *          then the exchange may not survive a power cut and the process must end. */
int backend_defrag_swap(struct backend_defrag *d, bool *must_end, struct errmsg *em);

/* Closes the file from before the last exchange if no read is left in it, as each write transaction does; true when there is none
 * any more. Thread: as backend_defrag_begin(). */
bool backend_defrag_close_old(struct backend_lmdb *b);

/* Gives up; no step may be under way. NULL is allowed. Thread: as backend_defrag_begin(). */
void backend_defrag_drop(struct backend_defrag *d);

/* Returns the size of the copy without its free pages, after a 0 of step(). */
uint64_t backend_defrag_copy_bytes(const struct backend_defrag *d);

/* Returns the number of rounds so far, for the log. */
unsigned backend_defrag_rounds(const struct backend_defrag *d);

#endif
