/* The pool of read transactions.
 *
 * Making one takes LMDB's reader lock, memory and, the first time, a system call. So each is reset when it ends,
 * which keeps its slot in the reader table without holding any state, and renewed when it is next used: two
 * stores and two loads. Free ones are a stack without a lock; its head carries a change count against the same
 * entry leaving and coming back in between (ABA). Last in, first out keeps the used part of the table small, which
 * the writer scans. */
#include <errno.h>
#include <sched.h>
#include <time.h>

#include "backend/backend_int.h"
#include "base/assert.h"
#include "base/err.h"

#define CURSORS_BYTES (sizeof(struct backend_cursor *) * 2 * TABLE_COUNT)

static uint64_t head_of(uint64_t old, uint64_t link)
{
    return ((old >> 32) + 1) << 32 | link;
}

static void push(struct backend_lmdb *b, struct backend_read *r)
{
    uint64_t link = (uint64_t)(r - b->readers) + 1;
    ASSERT(link <= b->reader_count);
    uint_fast64_t old = atomic_load_explicit(&b->free_readers, memory_order_relaxed);
    do {
        atomic_store_explicit(&r->next, (uint32_t)old, memory_order_relaxed);
    } while (!atomic_compare_exchange_weak_explicit(&b->free_readers, &old, head_of(old, link),
                                                    memory_order_release, memory_order_relaxed));
}

static struct backend_read *pop(struct backend_lmdb *b)
{
    uint_fast64_t old = atomic_load_explicit(&b->free_readers, memory_order_acquire);
    for (;;) {
        uint32_t link = (uint32_t)old;
        if (link == 0) return NULL;
        ASSERT(link <= b->reader_count);
        struct backend_read *r = &b->readers[link - 1];
        uint64_t next = atomic_load_explicit(&r->next, memory_order_relaxed);
        if (atomic_compare_exchange_weak_explicit(&b->free_readers, &old, head_of(old, next),
                                                  memory_order_acquire, memory_order_acquire)) {
            return r;
        }
    }
}

int backend__readers_init(struct backend_lmdb *b, unsigned count)
{
    ASSERT(count > 0 && b->readers == NULL);
    b->readers = alloc_zero(&b->alloc, count * sizeof *b->readers);
    if (b->readers == NULL) return E_NOMEM;
    b->reader_count = count;
    for (unsigned i = count; i > 0; i--) {
        b->readers[i - 1].store = b;
        push(b, &b->readers[i - 1]);
    }
    /* The first one is made now: LMDB notes the process then, in a field without a lock. */
    struct backend_read *r = NULL;
    int rc = backend__read_begin(b, &r, NULL);
    if (rc == 0) backend__read_end(r);
    return rc;
}

/* Gives up what the reader keeps for its next use. */
static void reader_reset(struct backend_lmdb *b, struct backend_read *r)
{
    ASSERT(r->cursor_count == 0);
    for (unsigned t = 0; r->spare != NULL && t < TABLE_COUNT; t++) {
        backend__cursor_free(r->spare[t]);
        backend__cursor_free(r->getter[t]);
        r->spare[t] = r->getter[t] = NULL;
    }
    if (r->txn != NULL) mdb_txn_abort(r->txn);
    r->txn = NULL;
    r->env = NULL; /* last: the environment may be closed from here on */
}

static void put_back(struct backend_lmdb *b, struct backend_read *taken)
{
    while (taken != NULL) {
        struct backend_read *r = taken;
        taken = r->next_taken;
        push(b, r);
    }
    b->refresh_count++;
}

void backend__readers_refresh(struct backend_lmdb *b)
{
    struct backend_read *taken = NULL;
    b->refresh_count++;
    for (struct backend_read *r = pop(b); r != NULL; r = pop(b)) {
        if (r->env != NULL && r->env != b->env) reader_reset(b, r);
        r->next_taken = taken;
        taken = r;
    }
    put_back(b, taken);
}

int backend__without_readers(struct backend_lmdb *b, unsigned wait_ms,
                             int (*fn)(struct backend_lmdb *b, void *arg), void *arg)
{
    const struct timespec millisecond = {.tv_nsec = 1000000};
    struct backend_read *taken = NULL;
    unsigned count = 0;
    b->refresh_count++;
    for (unsigned waited_ms = 0;; waited_ms++) {
        for (struct backend_read *r = pop(b); r != NULL; r = pop(b), count++) {
            r->next_taken = taken;
            taken = r;
        }
        if (count == b->reader_count || waited_ms == wait_ms) break;
        (void)nanosleep(&millisecond, NULL);
    }
    int rc = count == b->reader_count ? fn(b, arg) : E_BUSY;
    put_back(b, taken);
    return rc;
}

unsigned backend_lmdb_clear_stale_readers(struct backend_lmdb *b)
{
    int count = 0;
    return mdb_reader_check(b->env, &count) == 0 ? (unsigned)count : 0;
}

void backend__readers_deinit(struct backend_lmdb *b)
{
    if (b->readers == NULL) return;
    unsigned free_count = 0;
    for (struct backend_read *r = pop(b); r != NULL; r = pop(b)) {
        reader_reset(b, r);
        alloc_free(&b->alloc, r->spare, CURSORS_BYTES);
        free_count++;
    }
    ASSERT(free_count == b->reader_count); /* else a read transaction is still open */
    alloc_free(&b->alloc, b->readers, b->reader_count * sizeof *b->readers);
    b->readers = NULL;
}

/* A free reader, looked for again when the writer had taken some out meanwhile. */
static struct backend_read *take(struct backend_lmdb *b)
{
    for (;;) {
        uint32_t before = b->refresh_count;
        if (before % 2 != 0) { /* the writer collects the readers */
            (void)sched_yield();
            continue;
        }
        struct backend_read *r = pop(b);
        if (r != NULL || b->refresh_count == before) return r;
    }
}

/* Makes the reader one of the present environment, which is then not closed under it. */
static MDB_env *attach(struct backend_lmdb *b, struct backend_read *r)
{
    MDB_env *env = b->env;
    while (r->env != env) {
        if (r->env != NULL) reader_reset(b, r);
        r->env = env;
        env = b->env; /* exchanged meanwhile? */
    }
    return env;
}

int backend__read_begin(void *arg, struct backend_read **out, struct errmsg *em)
{
    struct backend_lmdb *b = arg;
    struct backend_read *r = take(b);
    if (r == NULL) {
        errmsg_set(em, "backend read: %u read transactions are open", b->reader_count);
        return E_BUSY;
    }
    ASSERT(r->cursor_count == 0);
    if (r->spare == NULL) {
        r->spare = alloc_zero(&b->alloc, CURSORS_BYTES);
        if (r->spare == NULL) {
            push(b, r);
            return backend__error(ENOMEM, "backend read", em);
        }
        r->getter = r->spare + TABLE_COUNT;
    }
    MDB_env *env = attach(b, r);
    int rc = r->txn != NULL ? mdb_txn_renew(r->txn) : mdb_txn_begin(env, NULL, MDB_RDONLY, &r->txn);
    if (rc != 0) {
        push(b, r);
        return backend__error(rc, "backend read", em);
    }
    atomic_store_explicit(&r->open, true, memory_order_relaxed);
    *out = r;
    return 0;
}

unsigned backend_lmdb_open_reads(const struct backend_lmdb *b)
{
    unsigned n = 0;
    for (unsigned i = 0; i < b->reader_count; i++)
        n += atomic_load_explicit(&b->readers[i].open, memory_order_relaxed);
    return n;
}

void backend__read_end(struct backend_read *r)
{
    ASSERT(r->cursor_count == 0);
    atomic_store_explicit(&r->open, false, memory_order_relaxed);
    if ((r->bound & 1U << TABLE_KEY) != 0) row_reader_trim(&r->getter[TABLE_KEY]->rows.reader);
    r->bound = 0;
    alloc_free(&r->store->alloc, r->fault, sizeof *r->fault);
    r->fault = NULL;
    if (r->env == r->store->env) {
        mdb_txn_reset(r->txn);
    } else {
        reader_reset(r->store, r);
    }
    push(r->store, r);
}

void backend__read_damaged(struct backend_read *r, const char *what)
{
    struct backend_lmdb *b = r->store;
    struct errmsg text;
    errmsg_set(&text, "%s is damaged: %s", b->shown_path, what);
    if (b->damaged != NULL) b->damaged(b->damaged_arg, text.text);
    if (r->fault != NULL) return;
    r->fault = alloc_new(&b->alloc, sizeof *r->fault);
    if (r->fault != NULL) *r->fault = text;
}

const char *backend__fault(struct backend_read *r)
{
    return r->fault != NULL ? r->fault->text : "";
}

int backend__read_tally(struct backend_read *r, struct tally *out)
{
    struct errmsg damage;
    if (row_tx_read_tally(r->txn, mdb_txn_id(r->txn), out, &damage) == 0) return 0;
    backend__read_damaged(r, damage.text);
    return E_CORRUPT;
}
