/* The pool of read transactions.
 *
 * Making one takes LMDB's reader lock, memory and, the first time, a system call. So each is reset when it ends,
 * which keeps its slot in the reader table without holding any state, and renewed when it is next used: two
 * stores and two loads. Free ones are a stack without a lock; its head carries a change count against the same
 * entry leaving and coming back in between (ABA). Last in, first out keeps the used part of the table small, which
 * the writer scans.
 *
 * After a renewal LMDB looks each table up again, which is a twentieth of a small get. So the last
 * reader that ended on each processor is parked with its transaction, and serves the next read if
 * nothing has been committed since. The writer unparks all before it needs pages. */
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

static struct backend_read *_Atomic *own_parking(struct backend_lmdb *b)
{
    return &b->parked[(unsigned)sched_getcpu() % BACKEND_PARKED_MAX].reader;
}

/* Ends the transaction of a reader that was parked, which may be NULL, and returns the reader. */
static struct backend_read *unparked(struct backend_read *r)
{
    if (r == NULL) return NULL;
    mdb_txn_reset(r->txn);
    r->bound = 0;
    return r;
}

void backend__readers_unpark(struct backend_lmdb *b)
{
    for (unsigned i = 0; i < BACKEND_PARKED_MAX; i++) {
        struct backend_read *_Atomic *place = &b->parked[i].reader;
        struct backend_read *r = *place != NULL ? unparked(atomic_exchange(place, NULL)) : NULL;
        if (r != NULL) push(b, r);
    }
}

/* Returns a free reader, from the stack or else from any parking place. */
static struct backend_read *pop_any(struct backend_lmdb *b)
{
    struct backend_read *r = pop(b);
    if (r != NULL) return r;
    backend__readers_unpark(b);
    return pop(b);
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
    r->bound = 0;
    r->met_damage = false;
    r->env = NULL; /* last: the environment may be closed from here on */
}

static void put_back(struct backend_lmdb *b, struct backend_read *taken)
{
    while (taken != NULL) {
        struct backend_read *r = taken;
        taken = r->next_taken;
        push(b, r);
    }
    b->collecting = false;
}

void backend__readers_refresh(struct backend_lmdb *b)
{
    struct backend_read *taken = NULL;
    b->collecting = true;
    for (struct backend_read *r = pop_any(b); r != NULL; r = pop_any(b)) {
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
    b->collecting = true;
    for (unsigned waited_ms = 0;; waited_ms++) {
        for (struct backend_read *r = pop_any(b); r != NULL; r = pop_any(b), count++) {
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
    for (struct backend_read *r = pop_any(b); r != NULL; r = pop_any(b)) {
        reader_reset(b, r);
        alloc_free(&b->alloc, r->spare, CURSORS_BYTES);
        free_count++;
    }
    ASSERT(free_count == b->reader_count); /* else a read transaction is still open */
    alloc_free(&b->alloc, b->readers, b->reader_count * sizeof *b->readers);
    b->readers = NULL;
}

/* A free reader, looked for again while some are on their way between two places. */
static struct backend_read *take(struct backend_lmdb *b)
{
    for (;; (void)sched_yield()) {
        if (b->collecting) continue;
        struct backend_read *r = pop_any(b);
        if (r != NULL || backend_lmdb_open_reads(b) == b->reader_count) return r;
    }
}

/* Whether the transaction of `r` shows the last commit. */
static bool is_current(const struct backend_lmdb *b, const struct backend_read *r)
{
    MDB_envinfo info;
    return r->env == b->env && mdb_env_info(r->env, &info) == 0 &&
           info.me_last_txnid == mdb_txn_id(r->txn);
}

static int opened(struct backend_read *r, struct backend_read **out)
{
    atomic_store_explicit(&r->open, true, memory_order_relaxed);
    *out = r;
    return 0;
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
    struct backend_read *r = b->collecting ? NULL : atomic_exchange(own_parking(b), NULL);
    if (r != NULL && is_current(b, r)) return opened(r, out);
    r = r != NULL ? unparked(r) : take(b);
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
    return opened(r, out);
}

unsigned backend_lmdb_open_reads(const struct backend_lmdb *b)
{
    unsigned n = 0;
    for (unsigned i = 0; i < b->reader_count; i++)
        n += atomic_load_explicit(&b->readers[i].open, memory_order_relaxed);
    return n;
}

uint64_t backend_lmdb_decompressed_bytes(const struct backend_lmdb *b)
{
    uint64_t n = 0;
    for (unsigned i = 0; i < b->reader_count; i++)
        n += atomic_load_explicit(&b->readers[i].decompressed_bytes, memory_order_relaxed);
    return n;
}

void backend__read_end(struct backend_read *r)
{
    ASSERT(r->cursor_count == 0);
    atomic_store_explicit(&r->open, false, memory_order_relaxed);
    if ((r->bound & 1U << TABLE_KEY) != 0) row_reader_trim(&r->getter[TABLE_KEY]->rows.reader);
    struct backend_lmdb *b = r->store;
    alloc_free(&b->alloc, r->fault, sizeof *r->fault);
    r->fault = NULL;
    if (r->env == b->env && !r->met_damage) {
        r = unparked(atomic_exchange(own_parking(b), r));
    } else {
        reader_reset(b, r);
    }
    if (r != NULL) push(b, r);
}

void backend__read_damaged(struct backend_read *r, const char *what)
{
    struct backend_lmdb *b = r->store;
    struct errmsg text;
    errmsg_set(&text, "%s is damaged: %s", b->shown_path, what);
    r->met_damage = true;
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
