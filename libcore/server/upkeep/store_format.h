/* Which format the member's store gets, and how hard it is compressed.
 *
 * With --store-format=auto, a store that replaces the member's own keeps its format: format 2 so
 * that a rollback stays possible, and format 3 so that the data still fits the quota. A lost or
 * damaged store cannot show its format, so an empty marker exists while that is 3. */
#ifndef SERVER_UPKEEP_STORE_FORMAT_H
#define SERVER_UPKEEP_STORE_FORMAT_H

#include <stdint.h>

#include "backend/encoding.h"
#include "backend/quota.h"

struct server;

/* Returns the encoding that the member's store, or one that replaces it, should have. Any thread.
 * Until a store is open, it reads the data directory. */
struct backend_encoding server__store_encoding(const struct server *s);

/* Returns the encoding of a store that is converted from upstream's. Any thread. */
struct backend_encoding server__new_store_encoding(const struct server *s);

/* Returns true if a defragmentation would leave compressed rows uncompressed. Any thread. */
bool server__store_expands(const struct server *s);

/* Returns true if a tool has just built the store for the default quota, and the member's smaller
 * one needs denser rows. Thread: the one that opens the store. */
bool server__store_needs_recompression(const struct server *s);

/* Returns the member's quota and its reserve. Any thread. */
struct backend_quota server__store_quota(const struct server *s);

/* Records the size of a copy that the quota has refused, or with 0 that a copy has become the
 * store. `converts`: the copy had another format. Store thread. */
void server__store_note_copy(struct server *s, bool converts, uint64_t refused_bytes);

/* Returns true if the last such copy was refused, and one of the present store would be too. The
 * member then does not try again by itself. Any thread. */
bool server__store_outgrows_quota(const struct server *s, bool converts);

/* Returns the size above which space counts for more than quick reads. Any thread. */
uint64_t server__dense_bytes(const struct server *s);

#endif
