/* The in-process transport of the call interface: `c->call` is a struct rpc_local.
 *
 * Responses wait in a queue until the client reads them. The handler never calls the client: it
 * marks the call as ready, and one task per thread notifies the clients at the end of the round.
 * Neither side can therefore be freed while it is on the stack of the other. */
#include "rpc/transport/local.h"

#include <stdio.h>

#include "base/assert.h"
#include "rpc/admit/away.h"
#include "rpc/rpc_int.h"
#include "rpc/send/reader.h"

enum {
    QUEUE_BYTES = 256 * 1024,       /* a call with more unread bytes is not writable */
    SOURCES_QUEUED_MAX = 2,         /* each may pin a view of the store */
    SOURCE_PIECE_BYTES = 48 * 1024, /* read from a source at a time */
    STATUS_BYTES_MAX = 4096         /* a longer status text is truncated */
};

/* A queued response: its bytes, or a source and the buffer for one piece of it. */
struct response {
    struct list link;
    struct grpc_source source; /* `pull` is NULL for a copied message */
    uint64_t read_bytes;
    size_t data_bytes;
    uint8_t data[];
};

struct rpc_local {
    struct list ready_link; /* in the thread's locals_ready, or empty */
    struct rpc_thread *t;
    struct rpc_call *c; /* NULL once the call has ended */
    void (*on_ready)(void *arg);
    void *arg;
    struct list responses;
    struct response *spent; /* read to its end; its last piece is still lent to the client */
    size_t queued_bytes;
    size_t queue_bytes_max;
    size_t source_count;
    int64_t copy_bytes; /* see rpc_local_hold_copy() */
    bool unwritable;    /* the handler waits for buffer space */
    bool held;
    enum grpc_code code;
    struct buf text;
    struct rpc_origin origin;
    int64_t sent_ns; /* of the last request; 0: none yet */
    bool refused, sent_away;
    bool has_common_name; /* which may be empty */
    size_t common_name_len;
    size_t address_len;
    uint8_t identity[]; /* the CommonName, then the address */
};

/* --- notifying clients ------------------------------------------------------------------------ */

static void on_locals_ready(struct task *task)
{
    struct rpc_thread *t = LIST_OBJECT(task, struct rpc_thread, locals_task);
    struct list due;
    struct list *at = NULL;
    list_init(&due);
    list_splice_back(&due, &t->locals_ready);
    t->locals_posted = false;
    while ((at = list_pop_front(&due)) != NULL) {
        struct rpc_local *l = LIST_OBJECT(at, struct rpc_local, ready_link);
        l->on_ready(l->arg);
    }
    rpc_thread_submit(t);
    rpc__pending_add(t, -1);
}

/* The task also submits what handlers have asked of the member. */
static void post_task(struct rpc_thread *t)
{
    if (t->locals_posted) return;
    t->locals_posted = true;
    rpc__pending_add(t, 1);
    loop_post_end(t->loop, &t->locals_task);
}

static void mark_ready(struct rpc_local *l)
{
    if (!list_empty(&l->ready_link)) return;
    list_push_back(&l->t->locals_ready, &l->ready_link);
    post_task(l->t);
}

void rpc__local_init(struct rpc_thread *t)
{
    list_init(&t->locals_ready);
    t->locals_task.run = on_locals_ready;
}

/* --- the queue of responses ------------------------------------------------------------------- */

static struct response *response_add(struct rpc_local *l, size_t data_bytes)
{
    struct response *r = grpc_pool_get(l->t->pool, sizeof *r + data_bytes);
    if (r == NULL) return NULL;
    *r = (struct response){.data_bytes = data_bytes};
    list_push_back(&l->responses, &r->link);
    l->queued_bytes += sizeof *r + data_bytes;
    mark_ready(l);
    return r;
}

/* Takes a response off the queue and releases its source. */
static void response_unlink(struct rpc_local *l, struct response *r)
{
    list_remove(&r->link);
    l->queued_bytes -= sizeof *r + r->data_bytes;
    if (r->source.pull == NULL) return;
    l->source_count--;
    if (r->source.release != NULL) r->source.release(r->source.arg);
}

static void free_spent(struct rpc_local *l)
{
    struct response *r = l->spent;
    if (r != NULL) grpc_pool_put(l->t->pool, r, sizeof *r + r->data_bytes);
    l->spent = NULL;
}

static void drop_responses(struct rpc_local *l)
{
    free_spent(l);
    while (!list_empty(&l->responses)) {
        l->spent = LIST_OBJECT(l->responses.next, struct response, link);
        response_unlink(l, l->spent);
        free_spent(l);
    }
}

static void set_status(struct rpc_local *l, enum grpc_code code, struct bytes text)
{
    if (text.len > STATUS_BYTES_MAX) text.len = STATUS_BYTES_MAX;
    l->c = NULL;
    l->held = false;
    l->code = code;
    buf_reset(&l->text);
    (void)buf_put_bytes(&l->text, text); /* without memory the code alone is reported */
}

/* --- the handler's side ----------------------------------------------------------------------- */

static bool writable(struct rpc_call *c)
{
    struct rpc_local *l = c->call;
    l->unwritable = l->queued_bytes > l->queue_bytes_max || l->source_count >= SOURCES_QUEUED_MAX;
    return !l->unwritable;
}

static int send_parts(struct rpc_call *c, const struct grpc_part *parts, size_t count)
{
    if (!writable(c)) return E_AGAIN;
    size_t total = 0;
    for (size_t i = 0; i < count; i++)
        total += parts[i].bytes.len;
    struct response *r = response_add(c->call, total);
    if (r == NULL) return E_NOMEM;
    uint8_t *at = r->data;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].bytes.len > 0) memcpy(at, parts[i].bytes.data, parts[i].bytes.len);
        at += parts[i].bytes.len;
    }
    return 0;
}

static int send_source(struct rpc_call *c, const struct grpc_source *source)
{
    struct rpc_local *l = c->call;
    if (!writable(c)) return E_AGAIN;
    struct response *r = response_add(l, SOURCE_PIECE_BYTES);
    if (r == NULL) return E_NOMEM;
    r->source = *source;
    l->source_count++;
    return 0;
}

static void wake_source(struct rpc_thread *t, void *call)
{
    mark_ready(call);
}

static void set_queue(struct rpc_call *c, size_t bytes)
{
    struct rpc_local *l = c->call;
    l->queue_bytes_max = bytes;
}

static void hold(struct rpc_call *c)
{
    struct rpc_local *l = c->call;
    l->held = true;
}

static void release(struct rpc_call *c)
{
    struct rpc_local *l = c->call;
    l->held = false;
    mark_ready(l);
}

static void output(struct rpc_call *c)
{
    mark_ready(c->call);
}

static void finish(struct rpc_call *c, enum grpc_code code, struct bytes text)
{
    struct rpc_local *l = c->call;
    l->refused = c->failover.refused;
    set_status(l, code, text);
    mark_ready(l);
}

static void send_away(struct rpc_call *c)
{
    struct rpc_local *l = c->call;
    l->sent_away = true;
    finish(c, err_grpc_code(E_STEPPED_ASIDE), bytes_str(err_text(E_STEPPED_ASIDE)));
}

static struct bytes interrupted_text(void)
{
    return bytes_str("etcdserver: the response could not be completed");
}

/* Responses that were queued before stay readable: unlike a stream of HTTP/2, the status that
 * follows them cannot be lost. */
static void reset(struct rpc_call *c)
{
    finish(c, GRPC_INTERNAL, interrupted_text());
}

static void address(const struct rpc_call *c, char out[RPC_REMOTE_BYTES_MAX])
{
    const struct rpc_local *l = c->call;
    if (l->address_len == 0) return;
    snprintf(out, RPC_REMOTE_BYTES_MAX, "%.*s", (int)l->address_len,
             (const char *)l->identity + l->common_name_len);
}

static struct bytes common_name(const struct rpc_call *c)
{
    const struct rpc_local *l = c->call;
    return l->has_common_name ? bytes_of(l->identity, l->common_name_len) : BYTES_EMPTY;
}

static const struct rpc_transport TRANSPORT = {
    .send_parts = send_parts,
    .send_source = send_source,
    .wake_source = wake_source,
    .writable = writable,
    .set_queue = set_queue,
    .hold = hold,
    .release = release,
    .output = output,
    .finish = finish,
    .reset = reset,
    .send_away = send_away,
    .address = address,
    .common_name = common_name,
};

/* --- the client's side ------------------------------------------------------------------------ */

size_t rpc_method_find(const char *service, const char *name)
{
    bool service_known = false;
    const struct rpc_method *m = rpc__find(bytes_str(service), bytes_str(name), &service_known);
    ASSERT(m != NULL);
    return (size_t)(m - rpc__methods);
}

int rpc_local_open(struct rpc_thread *t, const struct rpc_local_opts *opts, struct rpc_local **out)
{
    ASSERT(opts->method < rpc__method_count);
    const struct bytes name = opts->common_name;
    struct rpc_local *l = grpc_pool_get(t->pool, sizeof *l + name.len + opts->address.len);
    if (l == NULL) return E_NOMEM;
    *l = (struct rpc_local){.t = t,
                            .on_ready = opts->on_ready,
                            .arg = opts->arg,
                            .queue_bytes_max = QUEUE_BYTES,
                            .origin = opts->origin,
                            .has_common_name = name.data != NULL,
                            .common_name_len = name.len,
                            .address_len = opts->address.len};
    list_init(&l->ready_link);
    list_init(&l->responses);
    buf_init(&l->text, t->alloc, STATUS_BYTES_MAX);
    if (name.data != NULL) memcpy(l->identity, name.data, name.len);
    if (l->address_len > 0) memcpy(l->identity + name.len, opts->address.data, l->address_len);
    int rc = rpc__call_begin(t, &rpc__methods[opts->method], &opts->metadata, opts->unshed, &l->c);
    if (rc < 0) {
        rpc_local_close(l);
        return rc;
    }
    l->c->transport = &TRANSPORT;
    l->c->call = l;
    l->c->id.refusal = opts->refusal;
    l->c->id.checked_at = opts->auth_revision;
    l->c->id.login = opts->login;
    if (l->origin.method != NULL) l->c->account.origin = &l->origin;
    *out = l;
    return 0;
}

/* The call is closed before it can be ready. */
void rpc_local_refuse(struct rpc_thread *t, const struct rpc_local_opts *opts)
{
    struct rpc_local *call = NULL;
    ASSERT(opts->refusal < 0);
    if (rpc_local_open(t, opts, &call) < 0) return;
    rpc_local_send(call, BYTES_EMPTY);
    rpc_local_close(call);
}

void rpc_local_close(struct rpc_local *l)
{
    if (l == NULL) return;
    if (l->c != NULL) rpc__call_cancel(l->c, GRPC_CANCELED);
    drop_responses(l);
    rpc_local_release_copy(l);
    list_remove(&l->ready_link);
    buf_deinit(&l->text);
    grpc_pool_put(l->t->pool, l, sizeof *l + l->common_name_len + l->address_len);
}

void rpc_local_desert(struct rpc_local *l)
{
    if (l != NULL && l->c != NULL) atomic_store(&l->c->deserted, true);
}

static int64_t mono_ns(const struct rpc_local *l)
{
    const struct clock *clock = l->t->member->clock;
    return (int64_t)clock->mono_ns(clock->arg);
}

bool rpc_local_eof(struct rpc_local *l)
{
    if (l == NULL || l->sent_ns == 0) return false;
    const bool gave_up = mono_ns(l) - l->sent_ns >= l->t->member->election_ns / 10;
    if (gave_up) rpc_local_desert(l);
    return gave_up;
}

void rpc_local_wake(struct rpc_local *l)
{
    mark_ready(l);
}

bool rpc_local_sendable(const struct rpc_local *l)
{
    return !l->held;
}

void rpc_local_send(struct rpc_local *l, struct bytes msg)
{
    ASSERT(!l->held);
    l->sent_ns = mono_ns(l);
    if (l->c == NULL) return;
    post_task(l->t);
    rpc__call_message(l->c, msg);
}

void rpc_local_close_send(struct rpc_local *l)
{
    ASSERT(!l->held);
    if (l->c == NULL) return;
    post_task(l->t);
    rpc__call_half_close(l->c);
}

/* A source has failed in the middle of its message: whatever the handler said, the call fails. */
static void interrupt(struct rpc_local *l)
{
    if (l->c != NULL) rpc__call_cancel(l->c, GRPC_INTERNAL);
    drop_responses(l);
    set_status(l, GRPC_INTERNAL, interrupted_text());
}

/* Returns the number of bytes that it has put into `r->data`, or the source's error. */
static int pull_piece(struct response *r)
{
    uint64_t left = r->source.len - r->read_bytes;
    if (left == 0) return 0;
    return r->source.pull(r->source.arg, r->data, left < r->data_bytes ? left : r->data_bytes);
}

int rpc_local_read(struct rpc_local *l, struct rpc_piece *out)
{
    free_spent(l);
    if (list_empty(&l->responses)) return l->c == NULL ? 0 : E_AGAIN;
    struct response *r = LIST_OBJECT(l->responses.next, struct response, link);
    *out = (struct rpc_piece){bytes_of(r->data, r->data_bytes), r->read_bytes == 0, true};
    if (r->source.pull != NULL) {
        int n = pull_piece(r);
        if (n == E_AGAIN) return n;
        if (n < 0) {
            interrupt(l);
            return 0;
        }
        r->read_bytes += (uint64_t)n;
        out->bytes.len = (size_t)n;
        out->last = r->read_bytes == r->source.len;
    }
    if (out->last) {
        response_unlink(l, r);
        l->spent = r;
    }
    if (l->c != NULL && l->unwritable && l->queued_bytes <= l->queue_bytes_max / 2 &&
        writable(l->c)) {
        rpc__call_writable(l->c);
    }
    return 1;
}

void rpc_local_release_copy(struct rpc_local *l)
{
    if (l->copy_bytes == 0) return;
    rpc__reader_release(&(struct rpc_reader){
        .member = l->t->member, .holding = RPC_HOLDS_MEMORY, .amount = l->copy_bytes});
    l->copy_bytes = 0;
}

bool rpc_local_hold_copy(struct rpc_local *l, size_t bytes)
{
    struct rpc_reader more = {.member = l->t->member};
    if (bytes == 0) return true;
    if (!rpc__reader_take(&more, RPC_HOLDS_MEMORY, (int64_t)bytes, RPC_TAKE_HALF)) return false;
    l->copy_bytes += more.amount;
    return true;
}

int rpc_local_read_message(struct rpc_local *l, struct buf *msg)
{
    for (;;) {
        struct rpc_piece piece;
        int rc = rpc_local_read(l, &piece);
        if (rc <= 0) return rc;
        if (piece.first) buf_reset(msg);
        rc = buf_put_bytes(msg, piece.bytes);
        if (rc < 0) return rc;
        if (piece.last) return 1;
    }
}

struct rpc_local_status rpc_local_status(const struct rpc_local *l)
{
    ASSERT(l->c == NULL);
    return (struct rpc_local_status){l->code, buf_bytes(&l->text), l->refused, l->sent_away};
}
