/* The state that the steps of a member's start share.
 *
 * Thread: the control thread. */
#ifndef SERVER_BOOT_H
#define SERVER_BOOT_H

#include "server/server_int.h"
#include "storage/start.h"

/* The contents of the data directory, as far as the start has read them. */
struct start {
    bool wal_exists;
    bool forced; /* by this start's flag, or by that of an interrupted one */
    struct storage_start files;
    struct store_start store;
    struct first_cluster first;
    struct boot_undo undo;
    struct arena arena;
};

/* Blocks, and logs why, while another process holds the lock of the store or of the WAL.
 * Errors: as datadir_check_restored(), if that process has left a restore unfinished. */
int server__boot_await_locks(const struct server *s, struct errmsg *em);

/* Takes the steps of storage/force.h and storage/raise.h on the opened files. Returns 1 if it has
 * closed them, so that they must be opened again, and otherwise 0. Errors: those of the steps. */
int server__boot_force(struct server *s, struct start *st, struct errmsg *em);

/* Creates the raft half and the apply half of the node from the opened files.
 * Errors: E_NOMEM, E_CONFIG, E_CORRUPT, and those of the WAL. */
int server__boot_node(struct server *s, struct start *st, struct errmsg *em);

/* Adds the operator's next step to `em` after a start has failed with `rc`, if the files are
 * damaged or the store is a copied backup. */
void server__boot_advise(struct server *s, const struct start *st, int rc, struct errmsg *em);
/* For a start that has found no WAL. Returns 0 if there is no store with data either. Errors:
 * E_EXIST, with the operator's next step in `em`; those of the disk. */
int server__boot_refuse_lone_store(struct server *s, struct errmsg *em);
/* Logs a warning if the store is a copied backup. Must be called before the conversion, because a
 * backup is recognized by its original bytes. */
void server__boot_warn_of_backup(const struct server *s);
/* Warns that --force-new-cluster, if set, must not stay in the settings, and that the
 * old peer URLs remain if the settings name others. Called after a successful start. */
void server__boot_warn_of_force(const struct server *s, const struct start *st);

#endif
