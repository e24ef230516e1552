/* A source around a pinning source, which can copy what is not read yet; see spool.h. */
#include "rpc/send/spool.h"

#include "base/assert.h"
#include "base/limits.h"
#include "os/meter.h"
#include "rpc/rpc_int.h"
#include "rpc/send/reader.h"
#include "rpc/send/spool_file.h"

enum {
    COPY_MS = 1,              /* between two turns of a thread's copying */
    TURN_NS = 500 * 1000,     /* a turn copies pieces for this long, or until its chunk is full */
    PIECE_BYTES = 64 * 1024,  /* as much as the client's connection pulls at once */
    CHUNK_BYTES = 512 * 1024, /* of large rows, it takes about one turn */
    /* From a compaction to the copy of a response that is being read, and of one that is not: */
    READ_DUE_MS = READ_PIN_MAX_MS / 2,
    UNREAD_DUE_MS = READ_DUE_MS + 1000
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
    uint64_t unmade_bytes;    /* that `inner` has yet to give */
    struct rpc_reader reader; /* holds an amount from the start of the copy */
    struct list chunks;
    struct rpc_spool_file *file; /* in place of the chunks; may be NULL */
    bool file_failed;            /* it could not be created, and is not tried again */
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
    rpc__reader_release(&s->reader);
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

/* Finds a place for the copy. `how` is as for rpc__reader_take(). */
static bool reserve(struct spool *s, unsigned how)
{
    const int64_t bytes = (int64_t)s->unmade_bytes;
    const unsigned share = is_read(s) ? 0 : RPC_TAKE_HALF;
    if (rpc__reader_take(&s->reader, RPC_HOLDS_MEMORY, bytes, how | share)) return true;
    if (s->file_failed || !rpc__reader_take(&s->reader, RPC_HOLDS_FILE, bytes, how)) return false;
    s->file = rpc__spool_file_new(s->t, s->transport->wake_source, s->call);
    if (s->file == NULL) rpc__reader_release(&s->reader);
    return s->file != NULL;
}

static void drop_unusable_file(struct spool *s)
{
    if (s->file == NULL || rpc__spool_file_is_usable(s->file)) return;
    rpc__spool_file_free(s->file);
    rpc__reader_release(&s->reader);
    s->file = NULL;
    s->file_failed = true;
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

static bool is_due(const struct spool *s, int64_t now_ms)
{
    const struct node_status *node = s->t->member->node;
    if (node != NULL && atomic_load(&node->compaction_awaited)) return true;
    /* A pin keeps all history, so writes could fill the quota before it is due. */
    const struct apply *a = s->t->member->apply;
    if (a != NULL && apply_quota_is_half_used(a)) return true;
    return now_ms - s->passed_ms >= (is_read(s) ? READ_DUE_MS : UNREAD_DUE_MS);
}

/* Returns true if the response is being copied. */
static bool check(struct spool *s, int64_t now_ms)
{
    const struct rpc_member *m = s->t->member;
    if (s->pulled) s->pulled_ms = now_ms;
    s->pulled = false;
    if (s->revision >= mvcc_compacted(m->mvcc)) return false;
    if (s->passed_ms < 0) s->passed_ms = now_ms;
    const bool slow = now_ms - s->pulled_ms > READ_PIN_MAX_MS;
    drop_unusable_file(s);
    if (s->reader.amount == 0) {
        if (s->inner.pull == NULL || !(slow || is_due(s, now_ms))) return false;
        if (!reserve(s, 0) && !slow) (void)reserve(s, RPC_TAKE_FROM_SLOW);
    }
    if (rpc__reader_must_end(&s->reader, slow)) {
        fail(s, E_INTR);
        return false;
    }
    return s->reader.amount > 0 && s->inner.pull != NULL;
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
        if (check(s, now_ms) && (copied == NULL || (is_read(s) && !is_read(copied)))) copied = s;
    }
    if (copied != NULL) {
        copied->turn_end_ns = rpc__clock(t) + TURN_NS;
        (copied->file == NULL ? copy_chunk : copy_to_file)(copied);
    }
    t->spools.ticking = !list_empty(&t->spools.all);
    if (t->spools.ticking)
        loop_timer_start(t->spools.timer, copied != NULL ? COPY_MS : RPC_READER_CHECK_MS, 0);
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
                        .reader.member = t->member,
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
    if (!t->spools.ticking) loop_timer_start(t->spools.timer, RPC_READER_CHECK_MS, 0);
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
