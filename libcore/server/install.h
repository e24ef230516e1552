/* Installing a snapshot that the leader has sent, while the member serves.
 *
 *   1. job thread    builds the store INDEX.snap.db and loads its tables (snapshot_receive.c)
 *   2. raft actor    accepts it
 *   3. WAL thread    writes the .snap file, the snapshot record and the hard state
 *   4. apply actor   finishes with the old store
 *   5. store thread  renames that file over the store
 *   6. apply actor   switches to the new tables
 *   7. worker        frees the old ones when their last reader has finished
 *
 * storage/transfer.h describes the files, and what a crash leaves. */
#ifndef SERVER_INSTALL_H
#define SERVER_INSTALL_H

#include "server/defragment.h"
#include "server/store_open.h"
#include "storage/transfer.h"

struct install {
    struct storage_incoming files;
    struct store_start store; /* of whichever thread has the step */
    atomic_bool switching;    /* steps 5 and 6 */
    atomic_uint unreleased;   /* replaced stores, from step 5 to the end of step 7 */
};

/* Starts step 5. Apply actor. */
void server__install_begin(struct server *s);
/* Step 5. Store thread. */
enum store_next server__install_step(struct server *s, struct store_item *item,
                                     struct old_store *old);
/* Step 6; takes `item`. Apply actor. */
void server__installed(struct server *s, struct store_item *item);
/* Starts step 7 for replaced stores that are no longer read. Apply actor, at each tick. */
void server__release_replaced(struct server *s);

#endif
