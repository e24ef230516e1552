/* Loading a store into memory, at a start or after it was received from a leader.
 *
 * The caller walks the store in whatever way suits its format:
 *
 *      storage_load_begin(); storage_load_row() for each row; storage_load_end();
 *      storage_load_deinit(), also after an error
 *
 * Thread: any, one at a time. */
#ifndef STORAGE_TABLES_H
#define STORAGE_TABLES_H

#include "auth/auth.h"
#include "lease/lease.h"
#include "mvcc/mvcc.h"
#include "node/node_apply.h"

/* The tables whose rows storage_load_row() needs, as a set of 1 << table. */
#define STORAGE_LOADED_TABLES (1U << TABLE_KEY | 1U << TABLE_LEASE | 1U << TABLE_META)

/* What a store holds beside keys and leases. */
/* The next step for the data of a later version of etcd. */
#define STORAGE_DOWNGRADE_ADVICE                                                                   \
    "keep the data directory, start it with the etcd that wrote it, and run `etcdctl downgrade "   \
    "enable` for one minor version at a time, down to " UPSTREAM_API_VERSION

struct storage_state {
    uint64_t consistent_index;
    uint64_t consistent_term;
    bool has_keys; /* a key was ever written */
    struct membership *members;
    struct alarms *alarms;
    struct auth *auth;
    struct buf conf_state;
    char storage_version[16];
};

/* A zeroed state is allowed. */
void storage_state_deinit(struct storage_state *state);

/* Checks that this version can use the store. Errors: E_UNSUPPORTED. */
int storage_state_check(const struct storage_state *state, struct errmsg *em);
/* The same for the texts of a store's two versions, which are empty if it has none. */
int storage_check_versions(struct bytes storage, struct bytes cluster, struct errmsg *em);

/* Return parts of `state` as node takes them; they borrow from it. */
struct apply_start storage_apply_start(const struct storage_state *state);
etcd_version storage_version(const struct storage_state *state);

/* The lock of tables that only one thread uses. It does nothing. */
extern const struct rwlock storage_unshared;

struct storage_load_opts {
    struct mvcc_opts mvcc;      /* `on_lease` and `arg` are set here */
    struct lease_config leases; /* likewise `ttl_s_min` and `retry_ns` */
    uint64_t heartbeat_ms;
    uint64_t election_ms;
};

/* In the caller's storage, not to be moved. The caller frees `mvcc` and `leases`, also after an
 * error; it may give rows of TABLE_KEY to `mvcc` directly. */
struct storage_load {
    struct mvcc *mvcc;
    struct lease_table *leases;
    /* private */
    struct mvcc_opts opts;
    struct storage_state *state;
    struct buf scheduled, finished, index, term;
    int attach_rc;
};

/* Begins to fill `*state`, for which storage_state_deinit() follows. Errors: E_NOMEM. */
int storage_load_begin(struct storage_load *l, const struct storage_load_opts *opts,
                       struct storage_state *state);

/* Takes in one borrowed row; those of a table come in order. Errors: E_NOMEM, E_CORRUPT. */
int storage_load_row(struct storage_load *l, enum table t, struct bytes key, struct bytes value,
                     struct errmsg *em);

/* Builds the index and reads the small tables from `opts->mvcc.backend`, which is open by now.
 * Errors: E_NOMEM, E_CORRUPT, those of the backend. */
int storage_load_end(struct storage_load *l, struct errmsg *em);

void storage_load_deinit(struct storage_load *l);

/* The last step of storage_load_end() alone: reads the members, alarms and users into `state`.
 * Errors: as above. */
int storage_load_small(const struct alloc *alloc, const struct backend *b,
                       struct backend_read *read, struct storage_state *state, struct errmsg *em);

#endif
