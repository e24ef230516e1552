/* Defragmentation that nobody waits for; see defragment.c. */
#ifndef SERVER_DEFRAGMENT_H
#define SERVER_DEFRAGMENT_H

#include "server/item.h"

struct server;

/* Carries out a DEFRAGMENT, whose waiter is that of `w`. Apply actor. */
void server__defragment(struct server *s, struct rpc_wait *w);
/* Reports its end to node; takes `item`. Apply actor. */
void server__defragmented(struct server *s, struct store_item *item);

/* A replaced store or an installed snapshot's file, while its space is freed piece by piece. Of the
 * store thread; zero is none. */
struct old_store {
    struct disk_file *file;
    uint64_t due_ns; /* of the next piece */
};

/* Gives a piece back if one is due and no read is left in the file. Between two commits. */
void server__old_store_step(struct server *s, struct old_store *old);
/* Lets go of it at once. */
void server__old_store_drop(struct server *s, struct old_store *old);

/* Works on `item` between two commits. Store thread. */
enum store_next server__defragment_step(struct server *s, struct store_item *item,
                                        struct old_store *old);

#endif
