/* A source around a pinning source, which can copy what is not read yet; see rpc_spool.h. */
#include "rpc/rpc_spool.h"

#include "base/assert.h"
#include "base/limits.h"
#include "os/meter.h"
#include "rpc/rpc_int.h"
#include "rpc/rpc_spool_file.h"

enum {
    CHECK_MS = 100,
    COPY_MS = 1,              /* between two turns of a thread's copying */
    TURN_NS = 500 * 1000,     /* a turn copies pieces for this long, or until its chunk is full */
    PIECE_BYTES = 64 * 1024,  /* as much as the client's connection pulls at once */
    CHUNK_BYTES = 512 * 1024, /* of large rows, it takes about one turn */
    SLOW_MS = READ_PIN_MAX_MS / 2
};

struct chunk {
    struct list link;
    size_t at, len, cap;
    uint8_t data[];
};

struct spool {
    struct list link;
    struct rpc_thread *t;
    const struct rpc_transport *transport;
    void *call;               /* the transport's */
    struct grpc_source inner; /* `pull` is NULL once it is released */
    int64_t revision;
    uint64_t unmade_bytes;   /* that `inner` has yet to give */
    uint64_t reserved_bytes; /* of the member's limit; not 0: it is being copied, or has been */
    struct list chunks;
    struct rpc_spool_file *file; /* in place of the chunks; may be NULL */
    int error;
    bool pulled;         /* since the last check */
    int64_t pulled_ms;   /* when that was last so */
    int64_t passed_ms;   /* since when it is below the compacted revision; -1: it is not */
    int64_t turn_end_ns; /* of the copying; 0: the turn is over */
};

static struct chunk *chunk_of(struct list *link)
{
    return LIST_OBJECT(link, struct chunk, link);
}

static void free_first_chunk(struct spool *s)
{
    struct chunk *c = chunk_of(list_pop_front(&s->chunks));
    alloc_free(s->t->alloc, c, sizeof *c + c->cap);
}

static void release_inner(struct spool *s)
{
    if (s->inner.pull != NULL) s->inner.release(s->inner.arg);
    s->inner.pull = NULL;
}

/* Frees all but `s` itself. */
static void empty(struct spool *s)
{
    release_inner(s);
    while (!list_empty(&s->chunks))
        free_first_chunk(s);
    if (s->reserved_bytes > 0) atomic_fetch_sub(s->t->member->spooled_bytes, s->reserved_bytes);
    s->reserved_bytes = 0;
    rpc__spool_file_free(s->file);
    s->file = NULL;
    list_remove(&s->link);
}

/* The call may be waiting for the inner source, which will not wake it any more. */
static void fail(struct spool *s, int error)
{
    empty(s);
    s->error = error;
    s->transport->wake_source(s->t, s->call);
}

/* --- the source --- */

static int pull_inner(struct spool *s, uint8_t *out, size_t cap)
{
    ASSERT(cap <= s->unmade_bytes);
    const struct meter outer = meter_enter(METER_FRAME);
    int rc = s->inner.pull(s->inner.arg, out, cap);
    meter_leave(outer);
    if (rc > 0) s->unmade_bytes -= (uint64_t)rc;
    if (s->unmade_bytes == 0) release_inner(s);
    return rc;
}

static int pull(void *arg, uint8_t *out, size_t cap)
{
    struct spool *s = arg;
    s->pulled = true;
    if (s->error < 0) return s->error;
    if (s->file != NULL && rpc__spool_file_has_begun(s->file))
        return rpc__spool_file_pull(s->file, out, cap);
    while (!list_empty(&s->chunks)) {
        struct chunk *c = chunk_of(s->chunks.next);
        const size_t n = c->len - c->at < cap ? c->len - c->at : cap;
        memcpy(out, c->data + c->at, n);
        c->at += n;
        if (c->at == c->len) free_first_chunk(s);
        if (n > 0) return (int)n;
    }
    return pull_inner(s, out, cap < s->unmade_bytes ? cap : (size_t)s->unmade_bytes);
}

static void release(void *arg)
{
    struct spool *s = arg;
    empty(s);
    grpc_pool_put(s->t->pool, s, sizeof *s);
}

/* --- copying --- */

static bool is_read(const struct spool *s)
{
    return s->pulled_ms > s->passed_ms;
}

static bool reserve(struct spool *s)
{
    const struct rpc_member *m = s->t->member;
    if (m->spooled_bytes == NULL) return false;
    if (m->shed != NULL && atomic_load(m->shed) != RPC_SHED_NOTHING) return false;
    const uint64_t bytes = s->unmade_bytes;
    const uint64_t bytes_max = is_read(s) ? m->spooled_bytes_max : m->spooled_bytes_max / 2;
    if (atomic_fetch_add(m->spooled_bytes, bytes) + bytes <= bytes_max) {
        s->reserved_bytes = bytes;
        return true;
    }
    atomic_fetch_sub(m->spooled_bytes, bytes);
    return false;
}

/* A chunk of small rows takes many milliseconds, so the clock is read after each piece. Returns
 * E_AGAIN once the turn is over. */
static int pull_piece(void *arg, uint8_t *out, size_t cap)
{
    struct spool *s = arg;
    if (s->turn_end_ns == 0) return E_AGAIN;
    const int rc = pull_inner(s, out, cap < PIECE_BYTES ? cap : PIECE_BYTES);
    if (rpc__clock(s->t) >= s->turn_end_ns) s->turn_end_ns = 0;
    return rc;
}

/* Returns the chunk that is being filled, or NULL without memory. */
static struct chunk *open_chunk(struct spool *s)
{
    struct chunk *c = list_empty(&s->chunks) ? NULL : chunk_of(s->chunks.prev);
    if (c != NULL && c->len < c->cap) return c;
    const size_t cap = s->unmade_bytes < CHUNK_BYTES ? (size_t)s->unmade_bytes : CHUNK_BYTES;
    c = alloc_new(s->t->alloc, sizeof *c + cap);
    if (c == NULL) return NULL;
    *c = (struct chunk){.cap = cap};
    list_push_back(&s->chunks, &c->link);
    return c;
}

/* An inner source that has to wait wakes the call later, so nobody needs waking here. */
static void copy_chunk(struct spool *s)
{
    struct chunk *c = open_chunk(s);
    int rc = c == NULL ? E_AGAIN : 1;
    while (rc > 0 && c->len < c->cap) {
        rc = pull_piece(s, c->data + c->len, c->cap - c->len);
        if (rc > 0) c->len += (size_t)rc;
    }
    if (rc <= 0 && rc != E_AGAIN) fail(s, rc == 0 ? E_IO : rc);
}

static void copy_to_file(struct spool *s)
{
    const struct grpc_source rest = {.len = s->unmade_bytes, .pull = pull_piece, .arg = s};
    int rc = rpc__spool_file_fill(s->file, &rest);
    if (rc < 0) fail(s, rc);
}

/* --- checking --- */

/* Returns true if the response is being copied. */
static bool check(struct spool *s, int64_t now_ms)
{
    const struct rpc_member *m = s->t->member;
    if (s->pulled) s->pulled_ms = now_ms;
    s->pulled = false;
    if (s->revision >= mvcc_compacted(m->mvcc)) return false;
    if (s->passed_ms < 0) s->passed_ms = now_ms;
    if (now_ms - s->pulled_ms > READ_PIN_MAX_MS) {
        fail(s, E_INTR);
        return false;
    }
    if (s->inner.pull == NULL) return false;
    const bool awaited = m->node != NULL && atomic_load(&m->node->compaction_awaited);
    const bool slow = now_ms - s->passed_ms >= SLOW_MS && is_read(s);
    if (s->reserved_bytes > 0) return true;
    if (s->file != NULL && rpc__spool_file_is_usable(s->file)) return true;
    if (!awaited && !slow) return false;
    if (reserve(s)) return true;
    if (s->file != NULL) return false; /* it could not be created, and is not tried again */
    s->file = rpc__spool_file_new(s->t, s->unmade_bytes, s->transport->wake_source, s->call);
    return s->file != NULL;
}

static void on_tick(void *arg)
{
    struct rpc_thread *t = arg;
    struct spool *copied = NULL;
    struct list *at = NULL;
    struct list *spare = NULL;
    t->now_ns = 0;
    const int64_t now_ms = rpc__now(t) / 1000000;
    LIST_EACH_SAFE(&t->spools.all, at, spare)
    {
        struct spool *s = LIST_OBJECT(at, struct spool, link);
        if (check(s, now_ms) && copied == NULL) copied = s;
    }
    if (copied != NULL) {
        copied->turn_end_ns = rpc__clock(t) + TURN_NS;
        (copied->reserved_bytes > 0 ? copy_chunk : copy_to_file)(copied);
    }
    t->spools.ticking = !list_empty(&t->spools.all);
    if (t->spools.ticking)
        loop_timer_start(t->spools.timer, copied != NULL ? COPY_MS : CHECK_MS, 0);
}

int rpc__send_pinned(struct rpc_call *c, const struct grpc_source *source, int64_t revision)
{
    struct rpc_thread *t = c->t;
    struct spool *s = grpc_pool_get(t->pool, sizeof *s);
    if (s == NULL) return E_NOMEM;
    *s = (struct spool){.t = t,
                        .transport = c->transport,
                        .call = c->call,
                        .inner = *source,
                        .revision = revision,
                        .unmade_bytes = source->len,
                        .pulled = true,
                        .passed_ms = -1};
    list_init(&s->chunks);
    list_push_back(&t->spools.all, &s->link);
    int rc = rpc__send_source(c, &(struct grpc_source){source->len, pull, release, s});
    if (rc < 0) {
        s->inner.pull = NULL;
        release(s);
        return rc;
    }
    if (!t->spools.ticking) loop_timer_start(t->spools.timer, CHECK_MS, 0);
    t->spools.ticking = true;
    return 0;
}

int rpc__spools_init(struct rpc_thread *t)
{
    list_init(&t->spools.all);
    return loop_timer_open(t->loop, on_tick, t, &t->spools.timer);
}

void rpc__spools_deinit(struct rpc_thread *t)
{
    if (t->spools.timer == NULL) return;
    ASSERT(list_empty(&t->spools.all));
    loop_timer_close(t->spools.timer);
}
