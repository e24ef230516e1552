/* Installs a snapshot from the leader while the member keeps serving.
 *
 *   1. job thread    builds the store INDEX.snap.db and loads its tables (snapshot_receive.c)
 *   2. raft actor    accepts the snapshot
 *   3. WAL thread    writes the .snap file, the snapshot record and the hard state
 *   4. apply actor   finishes with the old store
 *   5. store thread  renames INDEX.snap.db over the old store
 *   6. apply actor   switches to the new tables
 *   7. worker        frees the old tables when their last reader has finished
 *
 * storage/transfer.h describes the files, and the state after a crash. */
#ifndef SERVER_CLUSTER_INSTALL_H
#define SERVER_CLUSTER_INSTALL_H

#include "server/defragment.h"
#include "server/store_open.h"
#include "storage/transfer.h"

struct install {
    struct storage_incoming files;
    struct store_start store; /* the new store; belongs to the thread of the current step */
    atomic_bool switching;    /* true during steps 5 and 6 */
    atomic_bool refuses_rows; /* from a sender's damaged row until a store has been received */
    atomic_uint unreleased;   /* the number of old stores between step 5 and the end of step 7 */
};

/* Starts step 5. Apply actor. */
void server__install_begin(struct server *s);
/* Performs step 5. Returns STORE_GIVES, or STORE_ENDS if the member is stopping or the rename has
 * failed, which is fatal. Store thread. */
enum store_next server__install_step(struct server *s, struct store_item *item,
                                     struct old_store *old);
/* Performs step 6. Takes `item`. Apply actor. */
void server__installed(struct server *s, struct store_item *item);
/* Starts step 7 for replaced stores that are no longer read. Apply actor, at each tick. */
void server__release_replaced(struct server *s);

#endif
