/* `snapshot install`: puts a restored member in the place of a stopped one, whose files are set
 * aside (swap.h). Thread: one at a time. */
#ifndef OFFLINE_INSTALL_H
#define OFFLINE_INSTALL_H

#include "offline/db_file.h"
#include "offline/swap.h"

enum { OFFLINE_NAME_BYTES = 256 };

struct offline_install {
    const struct offline_opts *opts;
    const char *source; /* a data directory that a restore has made; "-": a tar archive of one */
    unsigned undo;      /* not 0: the generation to bring back, instead of `source` */
    const char *data_dir;
    const char *wal_dir; /* "": member/wal */
    const char *name;    /* of the member; "": the one in the old store, if that can be read */
    bool empty;          /* the directories need not hold a member */
};

struct offline_installed {
    struct offline_swap swap;
    unsigned aside;                /* the generation of the old files; 0: there is none */
    char name[OFFLINE_NAME_BYTES]; /* these two not after an undo */
    uint64_t cluster_id;
};

/* Finishes an interrupted installation first. Installing what is in place already changes nothing.
 *
 * Errors: E_LOCKED the member, or another installation, is running; E_CONFIG the source or the
 *         directories are not the right ones; E_CORRUPT the source is damaged; E_NOSPACE. The
 *         member is as before after these. E_NOMEM, those of the disk: a repeat finishes it. */
int offline_install(const struct offline_install *job, struct offline_installed *out,
                    struct errmsg *em);

#endif
