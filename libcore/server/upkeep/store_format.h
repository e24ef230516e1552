/* How the member's store is compressed, how large a copy of it may be, and the conversion of a
 * store with an older format. */
#ifndef SERVER_UPKEEP_STORE_FORMAT_H
#define SERVER_UPKEEP_STORE_FORMAT_H

#include <stdint.h>

#include "backend/encoding.h"
#include "backend/quota.h"

struct server;

/* Returns the setting of --store-compression. Any thread. */
enum backend_compression server__store_compression(const struct server *s);

/* Returns what a copy may take at most, as backend_defrag_bytes() does on the store thread. Any
 * thread. */
uint64_t server__store_copy_bytes(const struct server *s);

/* Measures the disk beside a running copy that no client has asked for. Any thread.
 * Errors: E_NOSPACE the copy must be given up, or writes would soon be refused. */
int server__store_check_room(struct server *s, struct errmsg *em);

/* Returns true if a tool has just built the store for the default quota, and the member's smaller
 * one needs denser rows. Thread: the one that opens the store. */
bool server__store_needs_recompression(const struct server *s);

/* Returns the member's quota and its reserve. Any thread. */
struct backend_quota server__store_quota(const struct server *s);

/* Records the size of a copy that the quota has refused, or with 0 that a copy has become the
 * store. `converts`: the copy had a newer format. Store thread. */
void server__store_note_copy(struct server *s, bool converts, uint64_t refused_bytes);

/* Returns true if the last such copy was refused, and one of the present store would be too. The
 * member then does not try again by itself. Any thread. */
bool server__store_outgrows_quota(const struct server *s, bool converts);

/* Returns the size above which space counts for more than quick reads. Any thread. */
uint64_t server__dense_bytes(const struct server *s);

#endif
