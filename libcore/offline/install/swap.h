/* Exchanges the files of a stopped member for others, so that a crash leaves the old ones, the new
 * ones, or a directory on which no server starts. The steps are in doc/decisions/restore.md.
 *
 * Only files move. The directories stay, with their owners, links and mounts.
 * Thread: one at a time. The caller keeps servers and other tools away. */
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

/* A generation is a set of files beside the member's own: NAME.replaced.N, or this one, the new
 * files in NAME.restore. */
enum { OFFLINE_STAGED = 0 };

struct offline_swap {
    const struct disk *disk;
    const struct alloc *alloc;
    struct datadir paths;
    enum offline_place wal;     /* the one in use, and the last that exists */
    bool apart[OFFLINE_PLACES]; /* it may be on another volume than its parent */
    struct wal_path dir[OFFLINE_PLACES];
    struct wal_path marker; /* DATADIR/member.restore */
    struct wal_path owner;  /* new files get the owner of this directory */
};

/* Names the directories, and changes nothing. `wal_dir` may be "". Errors: E_TOOBIG. */
int offline_swap_init(struct offline_swap *s, const struct snap_opts *o, const char *root,
                      const char *wal_dir, storage_fixed_fn is_fixed, struct errmsg *em);

/* Returns the directory of a generation's files for `place`, on that place's volume. */
struct wal_path offline_swap_path(const struct offline_swap *s, enum offline_place place,
                                  unsigned generation);

/* Returns whether `path` exists, or may. */
bool offline_swap_exists(const struct offline_swap *s, const char *path);

/* Returns the highest generation that has been set aside, or 0. */
unsigned offline_swap_last(const struct offline_swap *s);

/* Returns whether a generation has any file. */
bool offline_swap_has_files(const struct offline_swap *s, unsigned generation);

/* Creates the marker, durably. From then on no server starts without a store.
 * Errors, here and below: E_NOMEM; those of the disk. */
int offline_swap_mark(const struct offline_swap *s, struct errmsg *em);

/* After that: creates empty directories for OFFLINE_STAGED. */
int offline_swap_stage(const struct offline_swap *s, struct errmsg *em);

/* Sets the member's files aside as the next generation, and puts the synced files of `from` in
 * their place. After an error, offline_swap_resume() continues. */
int offline_swap_run(const struct offline_swap *s, unsigned from, struct errmsg *em);

/* Finishes a run that was interrupted. Returns 1 and its `*from`, or 0 if there is none.
 * Errors: also E_CONFIG it had another WAL directory. */
int offline_swap_resume(const struct offline_swap *s, unsigned *from, struct errmsg *em);

/* Removes what is staged and, if `unmarks`, the marker. Does nothing while a run is unfinished. */
void offline_swap_clean(const struct offline_swap *s, bool unmarks);

#endif
