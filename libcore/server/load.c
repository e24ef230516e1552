/* Rows on their way from the walk to the index; see load.h. */
#include "server/load.h"

#include <stdatomic.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/log_limit.h"
#include "os/thread.h"

#define PROGRESS_NS (LOAD_PROGRESS_MS * UINT64_C(1000000))

enum {
    TIMED_BYTES = 128 * 1024, /* of the file, between two looks at the clock */
    ROW_BYTES = 32,           /* there, beside its value */
    BATCHES = 16,
    BATCH_ROWS = 2048,
    BATCH_KEY_BYTES = 64 * 1024, /* it is full then; one long key may exceed it */
    BATCH_KEY_BYTES_MAX = (1 << 30) + BATCH_KEY_BYTES /* the longest key behind what came before */
};

struct batch {
    struct list link; /* first; of the queue that it is in */
    size_t count;
    struct buf keys; /* of the rows, one behind the other; spans in `rows` have no address yet */
    struct mvcc_load_change rows[BATCH_ROWS];
};

struct load {
    struct mvcc *mvcc;
    const struct alloc *alloc;
    const struct clock *clock;
    const struct log *log;
    struct log_limit progress;
    uint64_t start_ns;
    uint64_t rows;
    size_t untimed_bytes;
    struct batch *filling;
    struct list empty; /* batches that came back; the walk's */
    struct batch *all[BATCHES];
    size_t made;
    struct thread_queue full, back;
    struct thread thread;
    bool running;
    atomic_bool failed; /* the three below stand */
    int rc;
    struct errmsg em;
};

/* --- the index's side ------------------------------------------------------------------------------- */

static int add_rows(struct load *l, struct batch *b, struct errmsg *em)
{
    const uint8_t *key = b->keys.data;
    int rc = 0;
    for (size_t i = 0; i < b->count && rc == 0; i++) {
        struct mvcc_load_change row = b->rows[i];
        row.key.data = key;
        key += row.key.len;
        rc = mvcc_load_add(l->mvcc, &row, em);
    }
    b->count = 0;
    buf_reset(&b->keys);
    return rc;
}

static void run(void *arg)
{
    struct load *l = arg;
    struct list batches;
    list_init(&batches);
    while (thread_queue_take(&l->full, &batches) > 0) {
        while (!list_empty(&batches)) {
            struct batch *b = (struct batch *)(void *)list_pop_front(&batches);
            if (l->rc == 0) l->rc = add_rows(l, b, &l->em);
            if (l->rc < 0) atomic_store(&l->failed, true);
            (void)thread_queue_put(&l->back, &b->link);
        }
    }
    if (l->rc == 0) l->rc = mvcc_load_build(l->mvcc);
}

/* --- the walk's side -------------------------------------------------------------------------------- */

static int batch_new(struct load *l)
{
    struct batch *b = alloc_new(l->alloc, sizeof *b);
    if (b == NULL) return E_NOMEM;
    b->count = 0;
    buf_init(&b->keys, l->alloc, BATCH_KEY_BYTES_MAX);
    l->all[l->made++] = b;
    list_push_back(&l->empty, &b->link);
    return 0;
}

static struct batch *take_empty(struct load *l)
{
    if (list_empty(&l->empty)) (void)thread_queue_take(&l->back, &l->empty);
    return (struct batch *)(void *)list_pop_front(&l->empty);
}

static int start_thread(struct load *l, struct errmsg *em)
{
    int rc = 0;
    while (l->made < BATCHES && rc == 0)
        rc = batch_new(l);
    if (rc == 0) rc = thread_start(&l->thread, "index", run, l, em);
    l->running = rc == 0;
    return rc;
}

static void tell_progress(struct load *l)
{
    uint64_t now = l->clock->mono_ns(l->clock->arg);
    l->untimed_bytes = 0;
    if (!log_limit_admit(&l->progress, now, PROGRESS_NS, 1)) return;
    LOG(l->log, LOG_INFO, "reading the store", LOGF_UINT("rows", l->rows),
        LOGF_DURATION("took", (int64_t)(now - l->start_ns)));
}

static int hand_over(struct load *l, struct errmsg *em)
{
    int rc = l->running ? 0 : start_thread(l, em);
    if (rc < 0) return rc;
    bool open = thread_queue_put(&l->full, &l->filling->link);
    ASSERT(open);
    l->filling = take_empty(l);
    if (!atomic_load(&l->failed)) return 0;
    errmsg_set(em, "%s", l->em.text);
    return l->rc;
}

int load_row(struct load *l, struct bytes rev_key, const struct backend_brief *kv,
             struct errmsg *em)
{
    bool full = l->filling->count == BATCH_ROWS || l->filling->keys.len >= BATCH_KEY_BYTES;
    int rc = full ? hand_over(l, em) : 0;
    if (rc < 0) return rc;
    struct batch *b = l->filling;
    rc = mvcc_load_parse(rev_key, kv->bytes, &b->rows[b->count], em);
    if (rc == 0) rc = buf_put_bytes(&b->keys, b->rows[b->count].key);
    if (rc < 0) return rc;
    b->rows[b->count].kv_bytes = (uint32_t)kv->whole_bytes;
    b->rows[b->count++].crc = kv->whole_crc;
    l->rows++;
    l->untimed_bytes += ROW_BYTES + kv->whole_bytes;
    if (l->untimed_bytes >= TIMED_BYTES) tell_progress(l);
    return 0;
}

/* --- life ------------------------------------------------------------------------------------------- */

int load_new(struct mvcc *m, const struct alloc *alloc, const struct clock *clock,
             const struct log *log, struct load **out)
{
    struct load *l = alloc_zero(alloc, sizeof *l);
    if (l == NULL) return E_NOMEM;
    l->mvcc = m;
    l->alloc = alloc;
    l->clock = clock;
    l->log = log;
    l->start_ns = clock->mono_ns(clock->arg);
    l->progress.paid_until_ns = l->start_ns + PROGRESS_NS;
    list_init(&l->empty);
    if (batch_new(l) < 0) {
        alloc_free(alloc, l, sizeof *l);
        return E_NOMEM;
    }
    thread_queue_init(&l->full);
    thread_queue_init(&l->back);
    l->filling = take_empty(l);
    *out = l;
    return 0;
}

void load_close(struct load *l)
{
    if (l->running && thread_queue_put(&l->full, &l->filling->link)) thread_queue_close(&l->full);
}

static int finish(struct load *l, struct errmsg *em)
{
    if (!l->running) return add_rows(l, l->filling, em);
    load_close(l);
    thread_join(&l->thread);
    if (l->rc < 0) errmsg_set(em, "%s", l->em.text);
    return l->rc;
}

int load_end(struct load *l, struct errmsg *em)
{
    if (l == NULL) return 0;
    struct list gone;
    int rc = finish(l, em);
    list_init(&gone);
    if (thread_queue_count(&l->back) > 0) (void)thread_queue_take(&l->back, &gone);
    for (size_t i = 0; i < l->made; i++) {
        buf_deinit(&l->all[i]->keys);
        alloc_free(l->alloc, l->all[i], sizeof *l->all[i]);
    }
    thread_queue_deinit(&l->full);
    thread_queue_deinit(&l->back);
    alloc_free(l->alloc, l, sizeof *l);
    return rc;
}
