/* Applies raft entries to a loaded store with the server's own apply code, but without raft,
 * threads or clients. A replay does that to a copy, and a forced start to the member's store.
 *
 * No quota is checked, and no limit of learners unless the caller sets one on `apply`.
 *
 * Thread: one at a time, which is the only user of the store. */
#ifndef STORAGE_APPLIER_H
#define STORAGE_APPLIER_H

#include "apply/apply.h"
#include "storage/tables.h"

/* All of it is borrowed until storage_applier_close(). */
struct storage_applier_opts {
    const struct alloc *alloc; /* that of `mvcc` */
    const struct backend *backend;
    struct mvcc *mvcc;
    struct lease_table *leases;
    const struct storage_state *state; /* as it was loaded; it is not updated */
    uint64_t member_id;
    /* Hashes a password that an entry of etcd 3.4 has in the clear (auth/live.h); may be NULL. */
    int (*hash)(void *arg, struct bytes password, struct buf *hash_base64);
    void *hash_arg;
    /* Otherwise a compaction is left as a scheduled one, which every reader honours. */
    bool compacts;
};

/* In the caller's storage. */
struct storage_applier {
    struct apply *apply; /* has the present index and members */
    /* private */
    struct storage_applier_opts o;
    struct auth_live *auth;
};

/* Call storage_applier_close() in any case. Errors: as apply_new(). */
int storage_applier_open(struct storage_applier *a, const struct storage_applier_opts *o,
                         struct errmsg *em);
/* Drops what is not committed. A zeroed `a` is allowed. */
void storage_applier_close(struct storage_applier *a);

/* Applies the next entry, and commits whenever the write buffer is full. After an error, the store
 * holds whole entries, and the tables in memory can only be freed.
 * Errors: E_CORRUPT the entry cannot be applied; E_NOMEM; those of the backend. */
int storage_applier_step(struct storage_applier *a, const struct apply_entry *e, struct errmsg *em);

/* Makes all applied entries durable. Errors: E_NOMEM; those of the backend. */
int storage_applier_commit(struct storage_applier *a, struct errmsg *em);

#endif
