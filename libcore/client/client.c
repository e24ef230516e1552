/* Calls: pick a connection, and wait for the answer. */
#include "client/client.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "client/client_int.h"
#include "grpc/grpc_failover.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "tls/tls.h"

enum {
    SEND_BYTES_MAX = 2 * 1024 * 1024,
    POOL_BYTES_MAX = 1024 * 1024,
    POLL_AFTER_NS = 10 * 1000 * 1000,         /* without running the loop */
    POLL_ROUNDS = 3,                          /* a ping, a GOAWAY and the end of the connection */
    STREAM_QUEUE_BYTES_MAX = 4 * 1024 * 1024, /* above it a stream's server has to wait */
    STREAM_SPARES_MAX = 4,                    /* buffers that wait to be used again ... */
    STREAM_SPARE_BYTES_MAX = 4 * 1024 * 1024  /* ... of up to this size */
};

/* A message of a stream. Its buffer is written where the bytes arrive, changes places with that of who asks for it, and is used
 * again: a long answer is neither copied nor made of fresh pages. */
struct message {
    struct list link; /* first */
    struct buf body;
};

/* --- life ------------------------------------------------------------------------------------------- */

static void on_wait_timer(void *arg)
{
    struct client *c = arg;
    c->timed_out = true;
    loop_stop(c->loop);
}

static struct bytes text_or_empty(const char *text)
{
    return text != NULL ? bytes_str(text) : BYTES_EMPTY;
}

int client_new(const struct client_opts *opts, struct client **out, struct errmsg *em)
{
    struct client *c = alloc_zero(opts->alloc, sizeof *c);
    if (c == NULL) return E_NOMEM;
    list_init(&c->pending);
    list_init(&c->ended);
    c->opts = *opts;
    client_user_init(&c->user, opts->alloc, text_or_empty(opts->user),
                     text_or_empty(opts->password), opts->password_file);
    if (c->opts.send_bytes_max == 0) c->opts.send_bytes_max = SEND_BYTES_MAX;
    if (c->opts.recv_bytes_max == 0) c->opts.recv_bytes_max = INT32_MAX;
    int rc = loop_new(opts->alloc, &c->loop, em);
    if (rc == 0) rc = loop_timer_open(c->loop, on_wait_timer, c, &c->wait_timer);
    if (rc == 0) rc = net_new(c->loop, opts->alloc, &c->net);
    c->pool = rc < 0 ? NULL : grpc_pool_new(opts->alloc, POOL_BYTES_MAX);
    c->pull_buffer = alloc_new(opts->alloc, GRPC_PULL_BYTES);
    if (rc == 0 && (c->pool == NULL || c->pull_buffer == NULL)) rc = E_NOMEM;
    if (rc == 0) rc = client__open_channel(c, em);
    if (rc < 0) {
        client_free(c);
        return rc;
    }
    *out = c;
    return 0;
}

void client_free(struct client *c)
{
    if (c == NULL) return;
    const struct alloc *a = c->opts.alloc;
    client__drop_pending(c);
    client_channel_close(&c->channel);
    if (c->wait_timer != NULL) loop_timer_close(c->wait_timer);
    alloc_free(a, c->pull_buffer, GRPC_PULL_BYTES);
    net_free(c->net);
    tls_context_free(c->tls);
    if (c->pool != NULL) grpc_pool_free(c->pool);
    if (c->loop != NULL) loop_free(c->loop);
    client_user_deinit(&c->user);
    alloc_free(a, c, sizeof *c);
}

/* --- waiting -------------------------------------------------------------------------------------------- */

bool client__wait(struct client *c, uint64_t deadline_ns)
{
    for (;;) {
        uint64_t now = client__now(c);
        if (now >= deadline_ns) return false;
        c->timed_out = false;
        if (deadline_ns != GRPC_NEVER)
            loop_timer_start(c->wait_timer, (deadline_ns - now) / 1000000 + 1, 0);
        loop_run(c->loop);
        loop_timer_stop(c->wait_timer);
        c->ran_ns = client__now(c);
        /* The loop's clock lags behind ours a little, so its timer may be early. */
        if (!c->timed_out) return true;
    }
}

void client_poll(struct client *c)
{
    for (int i = 0; i < POLL_ROUNDS; i++)
        loop_run_once(c->loop);
    c->ran_ns = client__now(c);
}

uint64_t client__deadline(const struct client *c, uint64_t timeout_ns)
{
    return timeout_ns == 0 ? GRPC_NEVER : client__now(c) + timeout_ns;
}

int client__interrupted(struct client *c, struct client_status *st)
{
    if (!atomic_exchange(&c->interrupted, false)) return 0;
    *st = (struct client_status){GRPC_CANCELED, "context canceled"};
    return E_INTR;
}

int client__pause(struct client *c, uint64_t until_ns, struct client_status *st)
{
    while (!c->interrupted && client__wait(c, until_ns))
        continue;
    return client__interrupted(c, st);
}

void client_forget_interrupt(struct client *c)
{
    c->interrupted = false;
}

void client_interrupt(struct client *c)
{
    c->interrupted = true;
    loop_stop(c->loop);
}

/* --- status --------------------------------------------------------------------------------------------- */

static const char *const CODE_NAMES[] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

const char *client_code_name(enum grpc_code code)
{
    return (unsigned)code < sizeof CODE_NAMES / sizeof *CODE_NAMES ? CODE_NAMES[code] : "Unknown";
}

void client_status_text(const struct client_status *st, char *out, size_t cap)
{
    bool own = st->code == GRPC_DEADLINE_EXCEEDED || st->code == GRPC_CANCELED;
    if (own || strncmp(st->text, "etcdserver: ", 12) == 0 ||
        strncmp(st->text, "etcdclient: ", 12) == 0) {
        snprintf(out, cap, "%s", st->text);
    } else {
        snprintf(out, cap, "rpc error: code = %s desc = %s", client_code_name(st->code), st->text);
    }
}

static void set_status(struct client_status *st, enum grpc_code code, struct bytes text)
{
    st->code = code;
    int len = (int)(text.len < sizeof st->text - 1 ? text.len : sizeof st->text - 1);
    snprintf(st->text, sizeof st->text, "%.*s", len, text.len == 0 ? "" : (const char *)text.data);
}

int client_status_set(struct client_status *st, int rc)
{
    set_status(st, err_grpc_code(rc), bytes_str(err_text(rc)));
    return rc;
}

/* Upstream's gRPC proxy passes a member's error on with its text, but with the code Unknown.
 * A learner of upstream 3.4 or 3.5 refuses a request with the code Unavailable. */
static bool may_have_code(int rc, enum grpc_code code)
{
    return err_grpc_code(rc) == code ||
           (code == GRPC_UNAVAILABLE && rc == E_NOT_SUPPORTED_FOR_LEARNER) ||
           (code == GRPC_UNKNOWN && strncmp(err_text(rc), "etcdserver: ", 12) == 0);
}

int client_error(enum grpc_code code, struct bytes text)
{
    if (code == GRPC_OK) return 0;
    for (int rc = -1; rc > -ERR_ORDINAL_END; rc--) {
        if (rc == E_AGAIN || rc == E_INTR || rc == E_EOF) continue; /* results of a wait */
        if (may_have_code(rc, code) && bytes_eq(bytes_str(err_text(rc)), text)) return rc;
    }
    if (code == GRPC_DEADLINE_EXCEEDED) return E_DEADLINE_EXCEEDED;
    return code == GRPC_UNAVAILABLE ? E_CLOSED : E_PROTO;
}

int client_status_error(const struct client_status *st)
{
    return client_error(st->code, bytes_str(st->text));
}

/* --- streams: what unary calls are made of, too ------------------------------------------------------------ */

static void give_up(struct client_stream *s, struct grpc_client_call *call, int rc)
{
    set_status(&s->status, GRPC_RESOURCE_EXHAUSTED, bytes_str(err_text(rc)));
    grpc_client_cancel(call);
}

/* Of a unary call: the answer is written where it will be read, so that a large one exists once. */
static void on_piece(void *arg, struct grpc_client_call *call, uint64_t len, uint64_t at,
                     struct bytes piece)
{
    struct client_stream *s = arg;
    int rc = at == 0 ? buf_reserve(s->answer, (size_t)len) : 0;
    if (rc == 0) rc = buf_put_bytes(s->answer, piece);
    if (rc < 0) give_up(s, call, rc);
}

static void on_answer(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct client_stream *s = arg;
    int rc = buf_put_bytes(s->answer, msg);
    if (rc < 0) give_up(s, call, rc);
}

static struct message *message_of(struct list *link)
{
    return (struct message *)(void *)link;
}

static void message_free(struct client_stream *s, struct message *m)
{
    if (m == NULL) return;
    buf_deinit(&m->body);
    alloc_free(s->c->opts.alloc, m, sizeof *m);
}

/* An empty message with room for `len` bytes; NULL without memory. */
static struct message *message_new(struct client_stream *s, size_t len)
{
    struct message *m = NULL;
    if (s->spare_count > 0) {
        s->spare_count--;
        m = message_of(list_pop_front(&s->spares));
    } else {
        m = alloc_new(s->c->opts.alloc, sizeof *m);
        if (m == NULL) return NULL;
        buf_init(&m->body, s->c->opts.alloc, SIZE_MAX / 2);
    }
    if (buf_reserve(&m->body, len) == 0) return m;
    message_free(s, m);
    return NULL;
}

static void message_spare(struct client_stream *s, struct message *m)
{
    if (s->spare_count == STREAM_SPARES_MAX || m->body.cap > STREAM_SPARE_BYTES_MAX) {
        message_free(s, m);
        return;
    }
    buf_reset(&m->body);
    s->spare_count++;
    list_push_front(&s->spares, &m->link);
}

/* Its bytes are all there. */
static void message_done(struct client_stream *s, struct grpc_client_call *call, struct message *m)
{
    list_push_back(&s->messages, &m->link);
    s->queued_bytes += m->body.len;
    if (s->queued_bytes > STREAM_QUEUE_BYTES_MAX && !s->held) {
        s->held = true;
        grpc_client_hold(call);
    }
    client__wake(s->c);
}

static void on_stream_piece(void *arg, struct grpc_client_call *call, uint64_t len, uint64_t at,
                            struct bytes piece)
{
    struct client_stream *s = arg;
    ASSERT((at == 0) == (s->filling == NULL));
    if (at == 0 && len > s->message_bytes_max) {
        give_up(s, call, E_TOOBIG);
        return;
    }
    if (at == 0) s->filling = message_new(s, (size_t)len);
    struct message *m = s->filling;
    if (m == NULL || buf_put_bytes(&m->body, piece) < 0) {
        give_up(s, call, E_NOMEM);
        return;
    }
    if (at + piece.len < len) return;
    s->filling = NULL;
    message_done(s, call, m);
}

/* Only gzipped ones come whole. */
static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    on_stream_piece(arg, call, msg.len, 0, msg);
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *status)
{
    struct client_stream *s = arg;
    (void)call;
    s->call = NULL;
    s->ended = true;
    s->unprocessed = client_link_note_end(s->link, status);
    if (s->notes_silence && status->code == GRPC_DEADLINE_EXCEEDED)
        client_link_note_silence(s->link);
    s->link = NULL;
    if (s->status.code == GRPC_OK) set_status(&s->status, status->code, status->text);
    if (s->c->opts.on_status != NULL) s->c->opts.on_status(s->c->opts.status_arg, status);
    client__wake(s->c);
}

static void on_async_end(void *arg, struct grpc_client_call *call, const struct grpc_status *status)
{
    on_end(arg, call, status);
    client__on_async_end(arg);
}

static const struct grpc_client_events STREAM = {
    .on_piece = on_stream_piece, .on_message = on_message, .on_end = on_end};
static const struct grpc_client_events UNARY = {
    .on_piece = on_piece, .on_message = on_answer, .on_end = on_end};
static const struct grpc_client_events ASYNC = {
    .on_piece = on_piece, .on_message = on_answer, .on_end = on_async_end};

enum { FIELDS_MAX = 4 + CLIENT_METADATA_MAX };

static size_t put_fields(const struct client *c, const struct client_request *req,
                         struct grpc_field out[FIELDS_MAX])
{
    size_t n = 0;
    const struct bytes token = c->opts.token != NULL ? bytes_str(c->opts.token)
                                                     : buf_bytes(&c->user.token);
    out[n++] =
        (struct grpc_field){bytes_str("client-api-version"), bytes_str(UPSTREAM_API_VERSION)};
    if (token.len > 0 && !c->logging_in) out[n++] = (struct grpc_field){bytes_str("token"), token};
    if (req->require_leader)
        out[n++] = (struct grpc_field){bytes_str("hasleader"), bytes_str("true")};
    const char *has_choice = c->channel.count > 1 ? "true" : "false";
    out[n++] = (struct grpc_field){bytes_str(GRPC_FAILOVER_FIELD), bytes_str(has_choice)};
    ASSERT(c->opts.metadata_count <= CLIENT_METADATA_MAX);
    for (size_t i = 0; i < c->opts.metadata_count; i++)
        out[n++] = (struct grpc_field){c->opts.metadata[i].name, c->opts.metadata[i].value};
    return n;
}

static int start_on(struct client_stream *s, const struct client_request *req, enum grpc_kind kind,
                    const struct grpc_client_events *events, uint64_t deadline_ns)
{
    struct grpc_field fields[FIELDS_MAX];
    struct grpc_client_call_opts o = {.path = req->path,
                                      .fields = fields,
                                      .field_count = put_fields(s->c, req, fields),
                                      .deadline_ns = deadline_ns,
                                      .kind = kind,
                                      .events = events,
                                      .arg = s};
    return grpc_client_start(s->link->grpc, &o, client__now(s->c), &s->call);
}

/* Finds a connection that is up, within the deadline; `*st` says why not. */
int client__find_endpoint(struct client *c, uint64_t deadline_ns, struct client_link **out,
                          struct client_status *st)
{
    if (c->channel.count == 0) {
        set_status(st, GRPC_UNAVAILABLE, bytes_str("etcdclient: no available endpoints"));
        return E_NOTFOUND;
    }
    /* A write on a connection that the server has closed meanwhile could not be repeated. */
    if (c->was_connected && client__now(c) - c->ran_ns > POLL_AFTER_NS) client_poll(c);
    client_channel_connect(&c->channel);
    for (;;) {
        *out = client_channel_pick(&c->channel);
        if (*out != NULL) return 0;
        if (client__interrupted(c, st) < 0) return E_INTR;
        /* Such a member delays the next connection, which must not hide its refusal. */
        if (c->channel.count == 1 && c->channel.endpoints[0]->sent_away) {
            if (!client__wait(c, deadline_ns)) return client_status_set(st, E_STEPPED_ASIDE);
        } else if (!client__wait_for_endpoint(c, deadline_ns)) {
            return client_status_set(st, E_DEADLINE_EXCEEDED);
        }
    }
}

int client_connect(struct client *c, uint64_t timeout_ns, struct client_status *st)
{
    struct client_link *link = NULL;
    return client__find_endpoint(c, client__deadline(c, timeout_ns), &link, st);
}

void client__stream_init(struct client_stream *s, struct client *c)
{
    *s = (struct client_stream){.c = c, .message_bytes_max = SIZE_MAX};
    list_init(&s->messages);
    list_init(&s->spares);
    buf_init(&s->received, c->opts.alloc, SIZE_MAX / 2);
    arena_init(&s->arena, c->opts.alloc, SIZE_MAX / 2);
}

void client__stream_deinit(struct client_stream *s)
{
    if (s->call != NULL) {
        grpc_client_cancel(s->call);
        client_link_flush(s->link);
        ASSERT(s->ended);
    }
    while (!list_empty(&s->messages))
        message_free(s, message_of(list_pop_front(&s->messages)));
    while (!list_empty(&s->spares))
        message_free(s, message_of(list_pop_front(&s->spares)));
    message_free(s, s->filling);
    buf_deinit(&s->received);
    arena_deinit(&s->arena);
}

/* --- unary --------------------------------------------------------------------------------------------------- */

/* Sends the one message, or ends the call with why it cannot be sent. */
static void send_one(struct client_stream *s, struct bytes body)
{
    int rc = grpc_client_send(s->call, body);
    if (rc == 0) {
        grpc_client_half_close(s->call);
        return;
    }
    char text[128];
    snprintf(text, sizeof text, "%s", err_text(rc));
    if (rc == E_TOOBIG) {
        snprintf(text, sizeof text, "trying to send message larger than max (%zu vs. %u)", body.len,
                 s->c->opts.send_bytes_max);
    }
    set_status(&s->status, GRPC_RESOURCE_EXHAUSTED, bytes_str(text));
    grpc_client_cancel(s->call);
}

int client__start_unary(struct client_stream *s, const struct client_request *req, bool async,
                        uint64_t deadline_ns, struct client_status *st)
{
    int rc = start_on(s, req, GRPC_UNARY, async ? &ASYNC : &UNARY, deadline_ns);
    if (rc < 0) {
        set_status(st, rc == E_CLOSED ? GRPC_UNAVAILABLE : GRPC_RESOURCE_EXHAUSTED,
                   bytes_str(rc == E_CLOSED ? "the connection is draining" : err_text(rc)));
        return rc;
    }
    send_one(s, req->body);
    client_link_flush(s->link);
    return 0;
}

int client__unary_once(struct client *c, const struct client_request *req, uint64_t deadline_ns,
                       struct buf *answer, struct client_status *st, bool *unprocessed)
{
    struct client_stream s;
    size_t before = answer->len;
    client__stream_init(&s, c);
    s.answer = answer;
    s.notes_silence = true;
    *unprocessed = false;
    int rc = client__find_endpoint(c, deadline_ns, &s.link, st);
    if (rc < 0) return rc;
    rc = client__start_unary(&s, req, false, deadline_ns, st);
    if (rc < 0) {
        *unprocessed = rc == E_CLOSED;
        return rc;
    }
    while (!s.ended && !c->interrupted)
        (void)client__wait(c, GRPC_NEVER);
    if (s.ended) {
        *unprocessed = s.unprocessed;
        *st = s.status;
    }
    rc = s.ended ? client_status_error(st) : client__interrupted(c, st);
    client__stream_deinit(&s);
    if (rc < 0) answer->len = before;
    return rc;
}

/* --- streams of the caller ---------------------------------------------------------------------------------------- */

int client_stream_open(struct client *c, const struct client_request *req, bool send_body,
                       struct client_stream **out, struct client_status *st)
{
    struct client_stream *s = alloc_new(c->opts.alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    client__stream_init(s, c);
    uint64_t deadline = client__deadline(c, req->timeout_ns);
    *st = (struct client_status){GRPC_OK, ""};
    int rc = client__find_endpoint(c, deadline, &s->link, st);
    if (rc == 0) {
        rc = start_on(s, req, send_body ? GRPC_SERVER_STREAM : GRPC_BIDI, &STREAM,
                      req->wait_only ? GRPC_NEVER : deadline);
    }
    if (rc == 0 && send_body) {
        rc = grpc_client_send(s->call, req->body);
        grpc_client_half_close(s->call);
    }
    if (rc < 0) {
        if (st->code == GRPC_OK) set_status(st, GRPC_UNAVAILABLE, bytes_str(err_text(rc)));
        client_stream_close(s);
        return rc;
    }
    client_link_flush(s->link);
    *out = s;
    return 0;
}

int client_stream_send(struct client_stream *s, struct bytes msg)
{
    if (s->call == NULL) return E_CLOSED;
    int rc = grpc_client_send(s->call, msg);
    while (rc == E_AGAIN && !s->ended) {
        client_link_flush(s->link);
        (void)client__wait(s->c, client__now(s->c) + 10000000ULL);
        rc = s->ended ? E_CLOSED : grpc_client_send(s->call, msg);
    }
    client_link_flush(s->link);
    return rc;
}

int client__stream_send(struct client_stream *s, const ProtobufCMessage *msg)
{
    struct buf body;
    buf_init(&body, s->c->opts.alloc, SIZE_MAX / 2);
    int rc = pb_pack(msg, &body);
    if (rc == 0) rc = client_stream_send(s, buf_bytes(&body));
    buf_deinit(&body);
    return rc == E_CLOSED ? 0 : rc;
}

/* Exchanges the contents, where both grow by the same means and the bound of `msg` allows. */
static int hand_over(struct buf *msg, struct buf *body)
{
    buf_reset(msg);
    if (msg->alloc != body->alloc || body->cap > msg->bytes_max)
        return buf_put_bytes(msg, buf_bytes(body));
    const struct buf old = *msg;
    msg->data = body->data;
    msg->len = body->len;
    msg->cap = body->cap;
    body->data = old.data;
    body->len = 0;
    body->cap = old.cap;
    return 0;
}

static int take_message(struct client_stream *s, struct buf *msg)
{
    struct message *m = message_of(list_pop_front(&s->messages));
    s->queued_bytes -= m->body.len;
    int rc = hand_over(msg, &m->body);
    message_spare(s, m);
    if (s->held && s->call != NULL && s->queued_bytes < STREAM_QUEUE_BYTES_MAX / 2) {
        s->held = false;
        grpc_client_release(s->call);
        client_link_flush(s->link);
    }
    return rc < 0 ? rc : 1;
}

int client_stream_next(struct client_stream *s, uint64_t timeout_ns, struct buf *msg,
                       struct client_status *st)
{
    uint64_t deadline = client__deadline(s->c, timeout_ns);
    s->message_bytes_max = msg->bytes_max;
    for (;;) {
        if (!list_empty(&s->messages)) return take_message(s, msg);
        if (s->ended) {
            *st = s->status;
            return client_status_error(st);
        }
        bool in_time = s->c->interrupted || client__wait(s->c, deadline);
        if (client__interrupted(s->c, st) < 0) return E_INTR;
        if (!in_time && list_empty(&s->messages) && !s->ended) return E_AGAIN;
    }
}

int client_stream_receive(struct client_stream *s, const ProtobufCMessageDescriptor *type,
                          uint64_t timeout_ns, ProtobufCMessage **msg, struct client_status *st)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    int rc = client_stream_next(s, timeout_ns, &s->received, st);
    if (rc <= 0) return rc == 0 ? E_EOF : rc;
    arena_reset(&s->arena);
    return pb_unpack_opts(type, buf_bytes(&s->received), &opts, &s->arena, msg, NULL);
}

void client_stream_close(struct client_stream *s)
{
    if (s == NULL) return;
    client__stream_deinit(s);
    alloc_free(s->c->opts.alloc, s, sizeof *s);
}
