/* What the steps of a start share. Control thread. */
#ifndef SERVER_BOOT_H
#define SERVER_BOOT_H

#include "server/server_int.h"
#include "storage/start.h"

/* What is known about the directory while starting. */
struct start {
    bool wal_exists;
    struct storage_start files;
    struct store_start store;
    struct first_cluster first;
    struct boot_undo undo;
    struct arena arena;
};

/* Makes both halves of the node from the opened files. Errors: E_NOMEM, E_CONFIG, E_CORRUPT, and
 * those of the WAL. */
int server__boot_node(struct server *s, struct start *st, struct errmsg *em);

/* Gives the error of a failed start its next step, if the files are damaged or the store is a
 * copied backup. */
void server__boot_advise(struct server *s, const struct start *st, int rc, struct errmsg *em);
/* Logs a warning if the store is a copied backup. Before it is converted. */
void server__boot_warn_of_backup(const struct server *s);
/* Logs what --force-new-cluster will do and has left undone, if it is set. After a start. */
void server__boot_warn_of_force(const struct server *s, const struct start *st);

#endif
