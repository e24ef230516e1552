/* Opening a store file and loading its tables. */
#ifndef SERVER_STORE_OPEN_H
#define SERVER_STORE_OPEN_H

#include "backend/backend.h"
#include "server/item.h"
#include "server/worker.h"
#include "storage/tables.h"

struct server;

/* One store file with its index and leases. Each installed snapshot adds one. */
struct store_tables {
    struct backend_lmdb *lmdb;
    struct backend backend;
    struct disk_file *locked; /* of a stand-in: the damaged file, or NULL */
    struct mvcc *mvcc;
    struct lease_table *leases;
    struct server *s;
    struct store_tables *older; /* the one that this has replaced */
    struct work release;
    atomic_bool damaged;
    struct call_item damage_call; /* posted once */
};

/* What the store said at start. */
struct store_start {
    struct store_tables *tables; /* owned until the server takes them */
    struct storage_state state;
};
void server__store_start_deinit(struct store_start *st);
/* Opens or creates the store, and loads every table. `walked(arg)`, unless NULL, is called after an
 * existing store was read, while its index is sorted and before anything in its directory is
 * changed; a non-zero result ends the call.
 * Errors: as backend_lmdb_open(), what `walked` returned; `*out` is then empty. */
int server__store_open(struct server *s, bool create, struct store_start *out,
                       int (*walked)(void *arg), void *arg, struct errmsg *em);
/* Opens an empty store in place of a damaged one, whose file stays. Errors: as above. */
int server__store_stand_in(struct server *s, struct store_start *out, struct errmsg *em);
/* Opens a store whose damaged rows still tell their keys. Errors: as above. */
int server__store_open_damaged(struct server *s, struct store_start *out, struct errmsg *em);
void server__store_close(struct server *s);

/* Loads the store at `path` beside the one in use. Any thread. Errors: as server__store_open(). */
int server__store_load(struct server *s, const char *path, struct store_start *out,
                       struct errmsg *em);
/* Makes `store` the one that commits go to. Store thread, or before it runs. */
void server__store_use(struct server *s, const struct store_start *store);
/* Returns true if damage was found in the store that is in use. Any thread. */
bool server__store_is_damaged(struct server *s);
/* Returns the number of open read transactions. Any thread. */
unsigned server__store_open_reads(struct server *s);
/* Returns the bytes that reads of the store in use have decompressed. Any thread. */
uint64_t server__store_decompressed_bytes(struct server *s);

#endif
