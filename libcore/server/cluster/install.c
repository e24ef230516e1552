/* Steps 5 to 7 of installing a snapshot (server/cluster/install.h). */
#include "server/cluster/install.h"

#include "base/assert.h"
#include "base/err.h"
#include "mvcc/replace.h"
#include "server/role.h"
#include "server/server_int.h"

void server__install_begin(struct server *s)
{
    ASSERT(server__has_role(ROLE_APPLY));
    ASSERT(s->install.store.tables != NULL);
    LOG(s->log, LOG_INFO, "applying snapshot",
        LOGF_UINT("current-applied-index", atomic_load(&s->status.applied)),
        LOGF_UINT("incoming-leader-snapshot-index", s->install.store.state.consistent_index));
    atomic_store(&s->install.switching, true);
    struct store_item *item = server__need(s, sizeof *item);
    *item = (struct store_item){.installs = true, .s = s};
    if (!thread_queue_put(&s->store.queue, &item->link)) alloc_free(s->alloc, item, sizeof *item);
}

/* A crash before the new store is in place leaves none, and the next start repairs that too. */
static void keep_damaged(struct server *s)
{
    struct disk_stat st;
    struct errmsg em = {""};
    if (s->disk->stat(s->disk->arg, s->dir.db, &st) < 0) return;
    if (atomic_load(&s->space.room) < (int64_t)st.size_bytes) return;
    if (storage_keep_broken(&s->install.files.storage, &em) < 0) return;
    LOG(s->log, LOG_INFO, "kept the damaged store as db.broken; it may be deleted",
        LOGF_STR("dir", s->dir.snap));
}

/* Freeing a large file at once stalls every sync on its file system. So the saved body, or without
 * one the replaced store, shrinks in steps, unless its space may soon be needed. */
static void hold_for_shrinking(struct server *s, struct old_store *old)
{
    const struct disk *d = s->disk;
    struct disk_stat st;
    const char *path = s->install.files.body;
    if (d->stat(d->arg, path, &st) < 0) path = s->dir.db;
    if (d->stat(d->arg, path, &st) == 0 && atomic_load(&s->space.room) > (int64_t)st.size_bytes)
        (void)d->open(d->arg, path, DISK_WRITE, 0, &old->file);
}

/* Returns false if the member stops before its files have returned. */
static bool await_own_files(struct server *s)
{
    enum { PAUSE_NS = 100 * 1000 * 1000 };
    while (disk_guard_check(&s->guard)) {
        if (atomic_load(&s->phase) >= SERVER_STOPPING) return false;
        thread_pause(PAUSE_NS);
    }
    return true;
}

enum store_next server__install_step(struct server *s, struct store_item *item,
                                     struct old_store *old)
{
    ASSERT(server__has_role(ROLE_STORE));
    const struct store_start *store = &s->install.store;
    FAILPOINT("applyBeforeOpenSnapshot");
    if (!await_own_files(s)) return STORE_ENDS;
    server__old_store_drop(s, old);
    server__disk_enter(s, &s->store.calls);
    if (server__store_is_damaged(s)) keep_damaged(s);
    hold_for_shrinking(s, old);
    atomic_fetch_add(&s->install.unreleased, 1);
    int rc = backend_lmdb_rename(store->tables->lmdb, s->install.files.store, s->dir.db, &item->em);
    server__disk_leave(&s->store.calls);
    if (rc < 0) {
        server__old_store_drop(s, old); /* a power cut may bring it back */
        errmsg_prefix(&item->em, "cannot install the leader's snapshot");
        server__fatal(s, &item->em);
        return STORE_ENDS;
    }
    LOG(s->log, LOG_INFO, "applySnapshot: opened snapshot backend");
    FAILPOINT("applyAfterOpenSnapshot");
    server__store_use(s, store);
    server__note_size(s, item);
    storage_incoming_placed(&s->install.files, store->state.consistent_index);
    return STORE_GIVES;
}

void server__installed(struct server *s, struct store_item *item)
{
    ASSERT(server__has_role(ROLE_APPLY));
    struct store_start *store = &s->install.store;
    const struct node_store tables = {.mvcc = store->tables->mvcc,
                                      .leases = store->tables->leases,
                                      .start = storage_apply_start(&store->state),
                                      .storage_version = storage_version(&store->state)};
    if (node_apply_installed(s->apply.node, &tables) < 0) (void)server__need(s, SIZE_MAX);
    apply_set_store_bytes(node_apply_core(s->apply.node), item->store_bytes);
    const struct node_peers peers = server__peers(s);
    node_peers_reload(&peers, store->state.members);
    LOG(s->log, LOG_INFO, "applied snapshot",
        LOGF_UINT("incoming-leader-snapshot-index", store->state.consistent_index),
        LOGF_UINT("incoming-leader-snapshot-term", store->state.consistent_term));
    if (atomic_load(&s->apply.tables->damaged)) {
        atomic_fetch_add(&s->store.repairs, 1);
        LOG(s->log, LOG_INFO, "repaired the store", LOGF_STR("path", s->dir.db));
    }
    store->tables->older = s->apply.tables;
    s->apply.tables = store->tables;
    store->tables = NULL;
    server__store_start_deinit(store);
    alloc_free(s->alloc, item, sizeof *item);
    atomic_store(&s->install.switching, false);
    storage_incoming_end(&s->install.files);
}

static void release_tables(struct work *w)
{
    struct store_tables *t = LIST_OBJECT(w, struct store_tables, release);
    mvcc_release(t->mvcc);
    lease_free(t->leases);
    backend_lmdb_close(t->lmdb);
    t->s->disk->close(t->s->disk->arg, t->locked);
    t->locked = NULL;
    t->leases = NULL;
    t->lmdb = NULL;
    atomic_fetch_sub(&t->s->install.unreleased, 1);
}

void server__release_replaced(struct server *s)
{
    ASSERT(server__has_role(ROLE_APPLY));
    if (atomic_load(&s->phase) >= SERVER_STOPPING) return;
    for (struct store_tables *t = s->apply.tables->older; t != NULL; t = t->older) {
        if (t->release.run != NULL || !mvcc_unused(t->mvcc)) continue;
        t->release.run = release_tables;
        workers_put(s->workers, &t->release);
    }
}
