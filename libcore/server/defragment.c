/* Defragmentation that nobody waits for.
 *
 * Three threads take turns with the one item: the apply
 * actor sends it off when node says so; the store
 * thread, between two commits, holds what is committed; a worker copies that, and the store thread looks again what came
 * since (backend/defrag.h), until little is left, which it does itself. Then the apply actor hears of the new size, before the
 * caller does. The old file's space goes back between later commits.
 *
 * node decides when one begins (node/node_apply_store.c). A member that ends gives up the copy. */
#include "server/defragment.h"

#include "apply/apply.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "base/pace.h"
#include "os/clock.h"
#include "os/disk.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"

enum {
    MEGABYTE = 1024 * 1024,
    STEP_ROWS = 512,        /* between two looks whether to go on: a millisecond */
    SHRINK_BYTES = 4 << 20, /* of the old file, in one step */
};

#define READERS_POLL_NS 100000000ULL
/* For slow readers to be ended; below the default timeout of clients. */
#define READERS_WAIT_NS 3000000000ULL

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

/* --- apply actor ------------------------------------------------------------------------------------------- */

void server__defragment(struct server *s, struct rpc_wait *w)
{
    ASSERT(server__has_role(ROLE_APPLY));
    struct store_item *item = server__need(s, sizeof *item);
    *item = (struct store_item){
        .defragments = true, .automatic = w->waiter.gives_way, .s = s, .rc = E_STOPPED};
    s->apply.defrag = w;
    atomic_store(&s->store.defrag_canceled, false);
    if (thread_queue_put(&s->store.queue, &item->link)) return;
    server__defragmented(s, item);
    server__lone_post(s, &s->apply.resume, false, APPLY_IN_CONTINUE, false);
}

void server__defragmented(struct server *s, struct store_item *item)
{
    ASSERT(server__has_role(ROLE_APPLY));
    if (item->rc == 0) apply_set_store_bytes(node_apply_core(s->apply.node), item->store_bytes);
    if (item->rc < 0 && s->apply.defrag->why != NULL) *s->apply.defrag->why = item->em;
    s->apply.defrag = NULL;
    node_apply_defragmented(s->apply.node, item->rc);
    alloc_free(s->alloc, item, sizeof *item);
}

/* --- a worker ---------------------------------------------------------------------------------------------- */

static bool ending(void *arg)
{
    struct server *s = arg;
    return atomic_load(&s->phase) >= SERVER_STOPPING || atomic_load(&s->fatal_set) ||
           atomic_load(&s->store.defrag_canceled) || atomic_load(&s->space.store_stalled);
}

/* No client waits for a conversion or an automatic one, so a stop does not either. */
static bool unasked_ending(void *arg)
{
    struct server *s = arg;
    return atomic_load(&s->phase) >= SERVER_DRAINING || ending(s);
}

/* Writers get a processor for most of the time. A step that has yielded the disk owes no pause for
 * that time. */
static int step(struct server *s, struct store_item *item, const struct server_job *job)
{
    uint64_t log_bytes = counter_get(&s->counts.wal_bytes);
    uint64_t start_ns = now_ns(s);
    const uint64_t yielded_ns = job->yielded_ns;
    int rc = backend_defrag_step(item->copy, STEP_ROWS, &item->em);
    if (rc == 1 && item->automatic && server__store_check_room(s, &item->em) < 0) return E_NOSPACE;
    if (rc != 1 || counter_get(&s->counts.wal_bytes) == log_bytes || server__hurries(s)) return rc;
    const uint64_t worked_ns = now_ns(s) - start_ns - (job->yielded_ns - yielded_ns);
    thread_pause(pace_pause_ns(PACE_DEFRAGMENT, worked_ns));
    return rc;
}

static void work_copy(struct work *w)
{
    struct store_item *item = LIST_OBJECT(w, struct store_item, release);
    struct server_job job;
    item->rc = 1;
    server__job_begin(item->s, &job, NULL);
    while (item->rc == 1)
        item->rc = step(item->s, item, &job);
    server__job_end(&job);
    bool put = thread_queue_put(&item->s->store.queue, &item->link);
    ASSERT(put); /* it is closed when the workers have ended */
}

static void work_pause(struct work *w)
{
    struct store_item *item = LIST_OBJECT(w, struct store_item, release);
    thread_pause(READERS_POLL_NS);
    bool put = thread_queue_put(&item->s->store.queue, &item->link);
    ASSERT(put);
}

/* --- the store thread --------------------------------------------------------------------------------------- */

void server__old_store_drop(struct server *s, struct old_store *old)
{
    ASSERT(server__has_role(ROLE_STORE));
    if (old->file != NULL) s->disk->close(s->disk->arg, old->file);
    *old = (struct old_store){0};
}

/* A file that another program has open, or that has another name, stays whole. */
void server__old_store_step(struct server *s, struct old_store *old)
{
    ASSERT(server__has_role(ROLE_STORE));
    uint64_t start_ns = now_ns(s);
    if (old->file == NULL || start_ns < old->due_ns) return;
    if (!backend_defrag_close_old(s->store.lmdb) || atomic_load(&s->install.unreleased) > 0) {
        old->due_ns = start_ns + READERS_POLL_NS;
    } else if (os_disk_shrink_orphan(old->file, SHRINK_BYTES) == 1) {
        const uint64_t end_ns = now_ns(s);
        old->due_ns = end_ns + pace_pause_ns(PACE_RELEASE, end_ns - start_ns);
    } else {
        server__old_store_drop(s, old);
    }
}

static void set_defragmenting(struct server *s, bool on, bool asked)
{
    atomic_store(&s->counts.defragmenting, on);
    atomic_store(&s->face.defragmenting, on && asked);
    if (s->face.health_tells) server__call_io(s, conn_set_health_changed);
}

static void begin(struct server *s, struct store_item *item)
{
    item->converts = item->automatic && atomic_load(&s->store.conversion.allowed) &&
                     backend_lmdb_format(s->store.lmdb) < BACKEND_FORMAT_MAX;
    struct backend_defrag_opts o = {.stop = item->automatic ? unasked_ending : ending,
                                    .arg = s,
                                    .converts = item->converts,
                                    .automatic = item->automatic};
    if (item->start_ns == 0) {
        item->start_ns = now_ns(s);
        LOG(s->log, LOG_INFO, "defragmenting", LOGF_STR("path", s->dir.db));
    }
    item->before_bytes = atomic_load(&s->store.db_bytes);
    /* Members do these at about the same time, and must not all report NOT_SERVING. */
    set_defragmenting(s, true, !item->automatic);
    item->rc = server__space_lend(s, backend_defrag_bytes(s->store.lmdb), &item->em);
    if (item->rc == 0) item->rc = backend_defrag_begin(s->store.lmdb, &o, &item->copy, &item->em);
    if (item->rc == 0) item->rc = 1;
}

/* Returns true if the copy could not begin, but may once the slow readers of the previous file have
 * been ended (rpc/send/reader.h). */
static bool awaits_readers(struct server *s, const struct store_item *item)
{
    struct rpc_readers *readers = &s->space.readers;
    const bool awaits = item->rc == E_BUSY && item->copy == NULL && !ending(s) &&
                        now_ns(s) - item->start_ns < READERS_WAIT_NS &&
                        (atomic_load(&readers->defragmentation_blocked) ||
                         atomic_load(&readers->budgets[RPC_HOLDS_SNAPSHOT].slow) > 0);
    atomic_store(&readers->defragmentation_blocked, awaits);
    return awaits;
}

static void say_end(struct server *s, const struct store_item *item, unsigned rounds,
                    uint64_t swap_ns)
{
    uint64_t took_ns = now_ns(s) - item->start_ns;
    histogram_add_own(&s->counts.defrag, &HISTOGRAM_100MS_13, took_ns);
    if (item->automatic && (item->rc == E_CANCELED || item->rc == E_STOPPED)) {
        LOG(s->log, LOG_INFO,
            "auto defragmentation has given way to a request, a snapshot or a stop");
        return;
    }
    if (item->rc < 0) {
        LOG(s->log, LOG_ERROR, "failed to defragment", LOGF_STR("path", s->dir.db),
            LOGF_STR("error", item->em.text));
        return;
    }
    const uint64_t bytes = atomic_load(&s->store.db_bytes);
    LOG(s->log, LOG_INFO, "finished defragmenting directory", LOGF_STR("path", s->dir.db),
        LOGF_INT("current-db-size-bytes-diff", (int64_t)(bytes - item->before_bytes)),
        LOGF_UINT("current-db-size-bytes", bytes), LOGF_UINT("rounds", rounds),
        LOGF_DURATION("commits-waited", (int64_t)swap_ns), LOGF_DURATION("took", (int64_t)took_ns));
}

/* The copy becomes the store, or is given up. False: the process must end. */
static bool end(struct server *s, struct store_item *item, struct old_store *old)
{
    bool must_end = false;
    unsigned rounds = 0;
    uint64_t start_ns = now_ns(s);
    if (item->copy != NULL) rounds = backend_defrag_rounds(item->copy);
    if (item->rc == E_CORRUPT) server__store_damaged(s->store.tables, item->em.text);
    if (item->rc == 0) {
        const uint64_t bytes = backend_defrag_copy_bytes(item->copy);
        server__old_store_drop(s, old);
        (void)s->disk->open(s->disk->arg, s->dir.db, DISK_WRITE, 0, &old->file);
        struct server_job job;
        server__job_begin(s, &job, &s->store.calls);
        item->rc = backend_defrag_swap(item->copy, &must_end, &item->em);
        server__job_end(&job);
        if (item->rc == 0 || item->rc == E_TOOBIG)
            server__store_note_copy(s, item->converts, item->rc == 0 ? 0 : bytes);
        if (item->rc == 0) atomic_fetch_add(&s->space.readers.defragmentations, 1);
        if (item->rc < 0) server__old_store_drop(s, old); /* a power cut may bring it back */
    } else {
        backend_defrag_drop(item->copy);
        if (item->rc == E_INTR)
            item->rc = atomic_load(&s->store.defrag_canceled) ? E_CANCELED : E_STOPPED;
    }
    item->copy = NULL;
    /* The request after this one disarms the alarm, and the next needs the space. */
    if (atomic_load(&s->space.frugal) && backend_defrag_close_old(s->store.lmdb))
        server__old_store_drop(s, old);
    server__space_repay(s);
    uint64_t swap_ns = now_ns(s) - start_ns;
    if (item->rc == 0) server__note_size(s, item);
    set_defragmenting(s, false, false);
    say_end(s, item, rounds, swap_ns);
    if (must_end) server__fatal(s, &item->em);
    return !must_end;
}

enum store_next server__defragment_step(struct server *s, struct store_item *item,
                                        struct old_store *old)
{
    ASSERT(server__has_role(ROLE_STORE));
    if (item->start_ns == 0 || atomic_load(&s->space.readers.defragmentation_blocked)) {
        (void)backend_defrag_close_old(s->store.lmdb);
        server__old_store_drop(s, old); /* the copy may need its space */
        begin(s, item);
    } else if (item->rc == 0) {
        item->rc = backend_defrag_next(item->copy, &item->em);
    }
    if (item->rc == 1 && ending(s)) item->rc = E_INTR;
    if (awaits_readers(s, item) || item->rc == 1) {
        item->release.run = item->rc == 1 ? work_copy : work_pause;
        workers_put(s->workers, &item->release);
        return STORE_KEEPS;
    }
    return end(s, item, old) ? STORE_GIVES : STORE_ENDS;
}

/* --- at the start: --bootstrap-defrag-threshold-megabytes ------------------------------------- */

int server__boot_defragment(struct server *s, struct errmsg *em)
{
    uint64_t threshold = s->config->bootstrap_defrag_threshold_megabytes;
    struct backend_size size = {0};
    bool must_end = false;
    const bool recompresses = server__store_needs_recompression(s);
    if ((threshold == 0 && !recompresses) || server__store_is_damaged(s)) return 0;
    if (threshold > UINT64_MAX / MEGABYTE) threshold = UINT64_MAX / MEGABYTE;
    int rc = s->store.backend.size(s->store.backend.arg, &size);
    if (rc < 0) return rc;
    uint64_t free_bytes = size.total_bytes - size.in_use_bytes;
    if (recompresses) {
        LOG(s->log, LOG_INFO, "the new store takes over half its quota; compressing it harder");
    } else if (free_bytes < threshold * MEGABYTE) {
        LOG(s->log, LOG_INFO, "Skipping defragmentation",
            LOGF_UINT("current-db-size-bytes", size.total_bytes),
            LOGF_UINT("current-db-size-in-use-bytes", size.in_use_bytes),
            LOGF_UINT("bootstrap-defrag-threshold-bytes", threshold * MEGABYTE));
        return 0;
    }
    rc = backend_lmdb_compact(s->store.lmdb, &must_end, em);
    if ((err_kind(rc) == E_NOSPACE || rc == E_TOOBIG) && !must_end) {
        LOG(s->log, LOG_WARN,
            rc == E_TOOBIG ? "not enough quota to defragment; starting without"
                           : "not enough disk space to defragment; starting without",
            LOGF_STR("error", em->text));
        em->text[0] = '\0';
        return 0;
    }
    if (rc < 0) {
        errmsg_prefix(em, "cannot defragment the store %s", s->dir.db);
        return rc;
    }
    uint64_t before = size.total_bytes;
    size = server__store_measure(s);
    LOG(s->log, LOG_INFO, "finished defragmenting directory", LOGF_STR("path", s->dir.db),
        LOGF_INT("current-db-size-bytes-diff", (int64_t)(size.total_bytes - before)),
        LOGF_UINT("current-db-size-bytes", size.total_bytes));
    return 0;
}
