/* Replaces the files of a stopped member, and keeps the old files for an undo. A server must never
 * start on a mix of both. So a crash leaves the old files, the new files, or a directory that every
 * server refuses. Each step is synced. A member that starts after it:
 *
 *   1. Create member.restore, copy the new files, and write the journal.  has the old data
 *   2. Move the old store aside, then the other files; journal that.      refuses: no store
 *   3. Move the new files in, except the store.                           refuses
 *   4. Move the new store in, and delete member.restore.                  has the new data
 *
 * A repeat continues from the journal if there is no store. Upstream's server does not know
 * member.restore, so an interrupted installation must be repeated before that server starts.
 *
 * Only files move. The directories stay, since they may be links or mount points, and have owners.
 * Thread: one at a time. The caller holds the locks against servers and other tools. */
#ifndef OFFLINE_INSTALL_SWAP_H
#define OFFLINE_INSTALL_SWAP_H

#include "snap/datadir.h"
#include "storage/rejoin.h"
#include "wal/wal_fs.h"

/* The directories with a member's files, parents first. */
enum offline_place {
    OFFLINE_MEMBER,
    OFFLINE_SNAP,
    OFFLINE_OWN_WAL,   /* member/wal */
    OFFLINE_OTHER_WAL, /* --wal-dir, if that is another directory */
    OFFLINE_PLACES
};

/* A generation is a set of a member's files that is not in use. Generation N, from 1 on, has old
 * files in NAME.replaced.N. OFFLINE_STAGED has the new files in NAME.restore. */
enum { OFFLINE_STAGED = 0 };

struct offline_swap {
    const struct disk *disk;
    const struct alloc *alloc;
    struct datadir paths;
    enum offline_place wal;     /* the place of the member's WAL; later places are unused */
    bool apart[OFFLINE_PLACES]; /* the place may be on another volume than its parent */
    struct wal_path dir[OFFLINE_PLACES];
    struct wal_path marker; /* DATADIR/member.restore */
    struct wal_path owner;  /* new files get the owner of this directory */
};

/* Names the directories, and changes nothing. `wal_dir` may be "". Errors: E_TOOBIG. */
int offline_swap_init(struct offline_swap *s, const struct snap_opts *o, const char *root,
                      const char *wal_dir, storage_fixed_fn is_fixed, struct errmsg *em);

/* Returns the directory of a generation's files for `place`. The directory is on the volume of that
 * place, so that a rename can move the files. */
struct wal_path offline_swap_path(const struct offline_swap *s, enum offline_place place,
                                  unsigned generation);

/* Returns false only if `path` is known not to exist. Any other error counts as true. */
bool offline_swap_exists(const struct offline_swap *s, const char *path);

/* Returns the place of the WAL or of the store if a generation lacks its directory, as when a
 * volume is not mounted, and otherwise OFFLINE_PLACES. Moving the rest would separate the two. */
enum offline_place offline_swap_absent(const struct offline_swap *s, unsigned generation);

/* Sets `*out` to the highest generation that has been set aside, or to 0.
 * Errors: E_NOMEM; those of listing a directory that exists. */
int offline_swap_last(const struct offline_swap *s, unsigned *out, struct errmsg *em);

/* Returns false only if a generation is known to have no file. */
bool offline_swap_has_files(const struct offline_swap *s, unsigned generation);

/* Creates the marker, durably. While the marker exists, a server that finds no store refuses to
 * start, instead of starting empty.
 * Errors of this and the following functions: E_NOMEM; those of the disk. */
int offline_swap_mark(const struct offline_swap *s, struct errmsg *em);

/* Creates empty directories for OFFLINE_STAGED. Call offline_swap_mark() first. */
int offline_swap_stage(const struct offline_swap *s, struct errmsg *em);

/* Sets the member's files aside as the next generation, and moves the files of the generation
 * `from` into their place. The caller has synced those files. After an error or a crash,
 * offline_swap_resume() finishes the run. */
int offline_swap_run(const struct offline_swap *s, unsigned from, struct errmsg *em);

/* Finishes an interrupted offline_swap_run(). Returns 1 and sets `*from` to that run's argument, or
 * returns 0 if no run is unfinished.
 * Errors: also E_CONFIG the interrupted run had another WAL directory, or a volume that is not
 * there now. */
int offline_swap_resume(const struct offline_swap *s, unsigned *from, struct errmsg *em);

/* Deletes the staged files and, if `unmarks`, the marker. Does nothing while a run is unfinished,
 * since offline_swap_resume() needs both. */
void offline_swap_clean(const struct offline_swap *s, bool unmarks);

#endif
