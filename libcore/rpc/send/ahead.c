/* See ahead.h. The worker goes backwards until it meets the I/O thread, so the two share the
 * rows by their speeds, and read at most one of them twice. */
#include "rpc/send/ahead.h"

#include "base/assert.h"
#include "rpc/rpc_int.h"

enum {
    ROW_BYTES_MIN = 1024,   /* shorter rows are found faster than they are handed over */
    BYTES_MIN = 256 * 1024, /* of all rows; less is not worth two thread switches */
    BYTES_MAX = 1024 * 1024 /* that the worker keeps */
};

struct slot {
    struct mvcc_row row;
    struct bytes kv;
};

struct rpc_ahead {
    struct rpc_job job; /* first */
    struct rpc_thread *t;
    struct mvcc *store; /* of the range's view; only compared */
    int64_t revision;
    size_t first, count; /* the slots are the rows from `first` on */
    atomic_size_t asked; /* the slots before it are of no more use */
    atomic_size_t made;  /* the slots from it on have their `kv` */
    size_t room_bytes;   /* follow the slots */
    unsigned owners;     /* the range and the job; counted by the I/O thread */
    struct slot slots[];
};

static size_t block_bytes(size_t count, size_t room_bytes)
{
    return sizeof(struct rpc_ahead) + count * sizeof(struct slot) + room_bytes;
}

/* --- on a worker ------------------------------------------------------------------------------ */

static void read_backwards(struct rpc_ahead *a, struct mvcc_view *view)
{
    uint8_t *room = (uint8_t *)(a->slots + a->count);
    size_t used = 0;
    for (size_t i = a->count; i > atomic_load_explicit(&a->asked, memory_order_relaxed); i--) {
        struct slot *slot = &a->slots[i - 1];
        struct bytes kv = BYTES_EMPTY;
        if (mvcc_view_kv(view, &slot->row, &kv, NULL) < 0 || kv.len > a->room_bytes - used) return;
        slot->kv = bytes_of(memcpy(room + used, kv.data, kv.len), kv.len);
        used += kv.len;
        atomic_store_explicit(&a->made, i - 1, memory_order_release);
    }
}

static void work(struct rpc_job *job)
{
    struct rpc_ahead *a = (struct rpc_ahead *)(void *)job;
    struct mvcc_view view;
    if (mvcc_view_open(a->t->member->mvcc, a->revision, &view) < 0) return;
    if (view.m == a->store) read_backwards(a, &view); /* else a snapshot has replaced it */
    mvcc_view_close(&view);
}

/* --- on the I/O thread ------------------------------------------------------------------------ */

static void let_go(struct rpc_ahead *a)
{
    ASSERT(a->owners > 0);
    if (--a->owners > 0) return;
    a->t->reads_ahead = false;
    alloc_free(a->t->alloc, a, block_bytes(a->count, a->room_bytes));
}

static void worked(struct task *task)
{
    struct rpc_ahead *a = (struct rpc_ahead *)(void *)task;
    rpc__pending_add(a->t, -1);
    let_go(a);
}

struct rpc_ahead *rpc__ahead_begin(struct rpc_thread *t, const struct mvcc_range *range,
                                   size_t first, uint64_t row_bytes)
{
    ASSERT(first <= mvcc_range_ready(range));
    const size_t count = mvcc_range_ready(range) - first;
    const uint64_t bytes = count * row_bytes;
    if (t->reads_ahead || count < 2 || row_bytes < ROW_BYTES_MIN || bytes < BYTES_MIN) return NULL;
    if (row_bytes > BACKEND_PART_BYTES) return NULL; /* the worker would decompress them whole */
    const size_t most = rpc_thread_budget(t->member, BYTES_MAX);
    const size_t room_bytes = bytes < most ? (size_t)bytes : most;
    struct rpc_ahead *a = alloc_new(t->alloc, block_bytes(count, room_bytes));
    if (a == NULL) return NULL;
    *a = (struct rpc_ahead){.job = {.wait = {.task.run = worked, .loop = t->loop}, .work = work},
                            .t = t,
                            .store = range->v->m,
                            .revision = range->v->rev,
                            .first = first,
                            .count = count,
                            .made = count,
                            .room_bytes = room_bytes,
                            .owners = 2};
    for (size_t i = 0; i < count; i++)
        a->slots[i].row = *mvcc_range_row(range, first + i);
    t->reads_ahead = true;
    rpc__pending_add(t, 1);
    t->member->work(t->member->arg, &a->job);
    return a;
}

struct bytes rpc__ahead_row(struct rpc_ahead *a, size_t i)
{
    if (a == NULL) return BYTES_EMPTY;
    ASSERT(i >= a->first && i - a->first < a->count);
    const size_t at = i - a->first;
    atomic_store_explicit(&a->asked, at + 1, memory_order_relaxed);
    const bool made = at >= atomic_load_explicit(&a->made, memory_order_acquire);
    return made ? a->slots[at].kv : BYTES_EMPTY;
}

void rpc__ahead_end(struct rpc_ahead *a)
{
    if (a == NULL) return;
    atomic_store_explicit(&a->asked, a->count, memory_order_relaxed);
    let_go(a);
}
