/* Outgoing messages. A stream has no queue besides its connection's: a message is encoded into it
 * at once, as one HTTP chunk, and the connection writes everything of one round together.
 * While the peer thread waits, the sender writes small messages itself, which saves waking it. */
#include "peer/server_int.h"

enum {
    OUTBOX_BYTES_MAX = 1024 * 1024 * 1024, /* reached only if the peer thread does not run */
    PIPELINE_POSTS_MAX = 64 + 4,           /* upstream's queue and its requests in flight */
    DIRECT_MESSAGES_MAX = 16,
    DIRECT_BYTES_MAX = 64 * 1024, /* more would hold up the raft actor */
    SHARED_BYTES_MIN = 1024       /* below it a copy is cheaper than a reference */
};

#define DROP_LOG_INTERVAL_NS 1000000000ULL

static void report_unreachable(const struct peer_member *m)
{
    const struct peer_transport *t = m->t;
    if (!t->down) t->opts.handler.on_unreachable(t->opts.handler.arg, m->id);
}

/* --- stream writers --------------------------------------------------------------------------- */

static void log_writer(const struct peer_writer *w, enum log_level level, const char *text)
{
    const struct peer_transport *t = w->member->t;
    LOG(t->opts.log, level, text,
        LOGF_STR("stream-writer-type", peer__stream_name(w->encoder.kind)),
        LOGF_HEX("local-member-id", t->opts.id), LOGF_HEX("remote-peer-id", w->member->id));
}

static void put(void *arg, struct rcbuf *owner, struct bytes data)
{
    struct peer_writer *w = arg;
    w->put_bytes += data.len;
    if (owner != NULL && data.len >= SHARED_BYTES_MIN) {
        (void)net_send_shared(w->conn->net, owner, data);
    } else {
        (void)net_send(w->conn->net, data);
    }
}

static void chunk_begin(struct peer_writer *w, size_t size)
{
    char head[HTTP1_CHUNK_HEAD_BYTES_MAX];
    put(w, NULL, http1_chunk_head(size, head));
    counter_add_own(&w->member->counts.sent_bytes, size);
}

static void chunk_end(struct peer_writer *w)
{
    put(w, NULL, bytes_str("\r\n"));
}

static void set_promised(struct peer_writer *w, bool promised)
{
    const struct peer_transport *t = w->member->t;
    if (w->promised == promised || t->opts.handler.on_promise == NULL) return;
    w->promised = promised;
    if (!t->down) t->opts.handler.on_promise(t->opts.handler.arg, w->member->id, promised);
}

static void detach(struct peer_writer *w)
{
    w->conn->writer = NULL;
    w->conn = NULL;
    set_promised(w, false);
}

void peer__writer_end(struct peer_writer *w)
{
    struct peer_conn *c = w->conn;
    if (c == NULL) return;
    chunk_begin(w, 0);
    chunk_end(w);
    detach(w);
    peer__conn_retire(c);
    log_writer(w, LOG_INFO, "closed TCP streaming connection with remote peer");
}

void peer__writer_attach(struct peer_member *m, enum peer_stream kind, struct peer_conn *c)
{
    struct peer_writer *w = &m->writers[kind];
    /* What is still on its way on the old connection may never arrive. */
    if (w->conn != NULL) report_unreachable(m);
    peer__writer_end(w);
    *w = (struct peer_writer){.member = m, .conn = c, .encoder.kind = kind};
    c->writer = w;
    const struct bytes promise = http1_request_get(c->req, PEER_PROMISE_HEADER);
    set_promised(w, kind == PEER_STREAM_MESSAGE && bytes_eq(promise, bytes_str(PEER_PROMISE)));
    if (http1_request_get(c->req, PEER_RENEWED_HEADER).len > 0)
        m->readers[kind].peer_renewed = true;
    peer__reader_hurry(&m->readers[kind]);
    peer__activate(m);
    log_writer(w, LOG_INFO, "established TCP streaming connection with remote peer");
}

void peer__writer_lost(struct peer_writer *w, const char *why)
{
    detach(w);
    counter_add_own(&w->member->counts.sent_failures, 1);
    log_writer(w, LOG_WARN, "lost TCP streaming connection with remote peer");
    peer__deactivate(w->member, "write", why);
    report_unreachable(w->member);
    peer__check_gone(w->member);
}

uint64_t peer__writer_tick_ms(const struct peer_transport *t)
{
    return t->opts.read_timeout_ms / 3;
}

bool peer__writer_tick(struct peer_writer *w)
{
    size_t queued = net_queued(w->conn->net);
    w->stuck_ms += peer__writer_tick_ms(w->member->t);
    if (queued == 0 || w->put_bytes - queued != w->left_bytes) {
        w->left_bytes = w->put_bytes - queued;
        w->stuck_ms = 0;
    }
    struct bytes beat = peer_link_heartbeat(w->encoder.kind);
    chunk_begin(w, beat.len);
    put(w, NULL, beat);
    chunk_end(w);
    return w->stuck_ms < w->member->t->opts.write_timeout_ms;
}

static bool stream_send(struct peer_writer *w, const struct raft_message *m)
{
    if (net_queued(w->conn->net) > PEER_QUEUE_BYTES_MAX) return false;
    chunk_begin(w, peer_encoded_size(&w->encoder, m));
    peer_encode(&w->encoder, m, &(struct peer_sink){put, w});
    chunk_end(w);
    return true;
}

/* --- the pipeline ----------------------------------------------------------------------------- */

/* A post is its own completion argument, which gives the completion its member and size. */
static void on_posted(void *arg, const struct peer_response *resp)
{
    const struct peer_call *c = arg;
    struct peer_member *m = c->owner;
    m->pipeline_count--;
    m->pipeline_bytes -= c->request.body.len;
    struct errmsg em;
    if (peer__post_succeeded(m, c->request.url, resp, &em)) {
        counter_add_own(&m->counts.sent_bytes, c->request.body.len);
    } else {
        report_unreachable(m);
    }
}

static bool pipeline_send(struct peer_member *to, const struct raft_message *m)
{
    struct peer_transport *t = to->t;
    if (to->pipeline_count == PIPELINE_POSTS_MAX) return false;
    if (to->pipeline_bytes > PEER_QUEUE_BYTES_MAX) return false;
    struct buf body;
    buf_init(&body, t->opts.alloc, PEER_MESSAGE_BYTES_MAX);
    if (buf_reserve(&body, peer_message_size(m)) < 0) return false;
    const struct peer_sink sink = peer_sink_of_buf(&body);
    peer_message_write(m, &sink);
    char url[PEER_URL_BYTES_MAX];
    peer__member_url(to, to->url_index, url);
    struct http1_field fields[PEER_FIELDS_MAX];
    const struct peer_request req = {
        .url = url,
        .method = "POST",
        .path = "/raft",
        .fields = fields,
        .field_count = peer__fields(t, "Content-Type", "application/protobuf", fields),
        .body = buf_bytes(&body),
        .timeout_ms = t->opts.dial_timeout_ms + t->opts.write_timeout_ms,
        .to = to->id};
    struct peer_call *c = peer__call_new(t->opts.alloc, &req, on_posted, NULL);
    buf_deinit(&body);
    if (c == NULL) return false;
    c->arg = c;
    c->owner = to;
    to->pipeline_count++;
    to->pipeline_bytes += req.body.len;
    peer__pool_start(&t->pipeline, c);
    return true;
}

/* --- choosing the channel --------------------------------------------------------------------- */

static void dropped(struct peer_member *to, const struct raft_message *m)
{
    counter_add_own(&to->counts.sent_failures, 1);
    report_unreachable(to);
    if (!log_limit_admit(&to->drop_lines, peer__mono_ns(), DROP_LOG_INTERVAL_NS, 1)) return;
    LOG(to->t->opts.log, LOG_WARN,
        "dropped internal Raft message since sending buffer is full (overloaded network)",
        LOGF_STR("message-type", raft_message_name(m->type)),
        LOGF_HEX("local-member-id", to->t->opts.id), LOGF_HEX("from", m->from),
        LOGF_HEX("remote-peer-id", to->id),
        LOGF_BOOL("remote-peer-active", atomic_load(&to->active_since_ns) != 0));
}

/* Returns NULL if the message is for no peer. */
static struct peer_member *receiver_of(struct peer_transport *t, const struct raft_message *m)
{
    struct peer_member *to = peer__member_find(t, m->to);
    return to == NULL || to->role == PEER_ROLE_NONE || to->role == PEER_ROLE_REMOVED ? NULL : to;
}

static struct peer_writer *writer_of(struct peer_member *to, const struct raft_message *m)
{
    const bool overtakes = m->type == RAFT_MSG_HEARTBEAT_RESP && m->log_term != 0 &&
                           to->writers[PEER_STREAM_MESSAGE].promised;
    bool appends = (m->type == RAFT_MSG_APP || overtakes) &&
                   to->writers[PEER_STREAM_MSGAPP].conn != NULL;
    return &to->writers[appends ? PEER_STREAM_MSGAPP : PEER_STREAM_MESSAGE];
}

/* The sender of a marked proposal will repeat it, so no other receiver may ever see it. Dropping it
 * is as if it had been written to the last stream just before that was lost. */
static bool may_carry(const struct peer_writer *w, const struct raft_message *m)
{
    return w->promised || m->type != RAFT_MSG_PROP || m->log_term == 0;
}

static void route(struct peer_transport *t, const struct raft_message *m)
{
    struct peer_member *to = receiver_of(t, m);
    if (to == NULL) return;
    struct peer_writer *w = writer_of(to, m);
    if (!may_carry(w, m)) {
        counter_add_own(&to->counts.sent_failures, 1);
        return;
    }
    bool sent = w->conn != NULL ? stream_send(w, m) : pipeline_send(to, m);
    if (!sent) dropped(to, m);
}

/* Finds the messages' streams. Returns false unless each has one, with nothing queued. */
static bool find_idle_streams(struct peer_transport *t, const struct raft_message *messages,
                              size_t count, struct peer_writer **out)
{
    for (size_t i = 0; i < count; i++) {
        struct peer_member *to = t->down ? NULL : receiver_of(t, &messages[i]);
        if (to == NULL) return false;
        out[i] = writer_of(to, &messages[i]);
        if (out[i]->conn == NULL || net_queued(out[i]->conn->net) > 0) return false;
        if (!may_carry(out[i], &messages[i])) return false;
    }
    return true;
}

/* Returns false, having sent nothing, if the messages need the peer thread. */
static bool send_directly(struct peer_transport *t, const struct raft_message *messages,
                          size_t count)
{
    struct peer_writer *writers[DIRECT_MESSAGES_MAX];
    if (count > DIRECT_MESSAGES_MAX || !loop_borrow(t->dialer.loop)) return false;
    const bool idle = find_idle_streams(t, messages, count, writers);
    bool written = true;
    for (size_t i = 0; idle && i < count; i++) {
        bool queued = stream_send(writers[i], &messages[i]);
        ASSERT(queued);
    }
    for (size_t i = 0; idle && i < count; i++)
        written &= net_flush(writers[i]->conn->net);
    loop_give_back(t->dialer.loop, !written);
    return idle;
}

struct outbox {
    struct task task;
    struct peer_transport *t;
    size_t bytes;
    size_t count;
    struct raft_message messages[];
};

static void discard(struct peer_transport *t, struct raft_message *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        raft_message_deinit(&messages[i], t->opts.alloc);
    }
}

static void outbox_free(struct outbox *o)
{
    discard(o->t, o->messages, o->count);
    atomic_fetch_sub(&o->t->outbox_bytes, o->bytes);
    alloc_free(o->t->opts.alloc, o, sizeof *o + o->count * sizeof *o->messages);
}

static void on_outbox(struct task *task)
{
    struct outbox *o = LIST_OBJECT(task, struct outbox, task);
    for (size_t i = 0; i < o->count && !o->t->down; i++) {
        route(o->t, &o->messages[i]);
    }
    outbox_free(o);
}

void peer_send(struct peer_transport *t, struct raft_message *messages, size_t count)
{
    if (count == 0) return;
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        ASSERT(messages[i].type != RAFT_MSG_SNAP);
        bytes += peer__message_bytes(&messages[i]);
    }
    if (bytes <= DIRECT_BYTES_MAX && send_directly(t, messages, count)) {
        discard(t, messages, count);
        return;
    }
    bool full = atomic_load(&t->outbox_bytes) > OUTBOX_BYTES_MAX;
    struct outbox *o = full ? NULL : alloc_new(t->opts.alloc, sizeof *o + count * sizeof *messages);
    if (o == NULL) {
        discard(t, messages, count);
        return;
    }
    *o = (struct outbox){.task.run = on_outbox, .t = t, .bytes = bytes, .count = count};
    for (size_t i = 0; i < count; i++) {
        o->messages[i] = messages[i];
        messages[i] = (struct raft_message){0};
    }
    atomic_fetch_add(&t->outbox_bytes, o->bytes);
    if (!peer__post(t, &o->task)) outbox_free(o);
}
