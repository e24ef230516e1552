/* Sending a snapshot, over a connection of its own. The window is emptied into the connection
 * whenever the connection has sent everything before. */
#include "peer/window_int.h"

enum state { STATE_NEW, STATE_SENDING, STATE_AWAITING, STATE_DONE };

struct peer_snapshot_out {
    struct peer_window window;
    raft_id to;
    raft_index index;
    const char *path;
    peer_snapshot_done_fn done;
    void *arg;
    /* The peer thread's, once the transfer is posted. */
    enum state state;
    struct buf frame; /* the MsgSnap */
    struct list link;
    struct peer_member *member; /* NULL until the transfer has begun */
    char url[PEER_URL_BYTES_MAX];
    struct peer_link *conn;
    uint64_t began_ns;
    uint64_t sent_bytes;
};

static struct peer_snapshot_out *transfer_of(struct peer_window *w)
{
    return LIST_OBJECT(w, struct peer_snapshot_out, window);
}

static void count_outcome(struct peer_snapshot_out *s, int rc)
{
    struct peer_counts *counts = &s->member->counts;
    atomic_fetch_sub(&counts->snapshots_sending, 1);
    counter_add_own(rc == 0 ? &counts->snapshots_sent : &counts->snapshot_send_failures, 1);
    if (rc < 0) return;
    counter_add_own(&counts->sent_bytes, s->sent_bytes);
    histogram_add_own(&counts->snapshot_send, &HISTOGRAM_100MS_10, peer__mono_ns() - s->began_ns);
}

static void conclude(struct peer_snapshot_out *s, int rc, const char *why)
{
    ASSERT(s->state != STATE_DONE);
    const struct log *log = s->window.t->opts.log;
    s->state = STATE_DONE;
    list_remove(&s->link);
    if (rc == 0) {
        LOG(log, LOG_INFO, "sent database snapshot", LOGF_UINT("snapshot-index", s->index),
            LOGF_HEX("remote-peer-id", s->to), LOGF_UINT("bytes", s->sent_bytes));
    } else {
        LOG(log, LOG_WARN, "failed to send database snapshot",
            LOGF_UINT("snapshot-index", s->index), LOGF_HEX("remote-peer-id", s->to),
            LOGF_STR("error", why));
    }
    peer__link_close(s->conn);
    if (s->member != NULL) count_outcome(s, rc);
    peer__window_fail(&s->window);
    s->done(s->arg, s->to, rc);
    peer__window_unref(&s->window);
}

static void send_chunk(struct peer_snapshot_out *s, struct bytes data)
{
    struct net_conn *net = peer__link_net(s->conn);
    char head[HTTP1_CHUNK_HEAD_BYTES_MAX];
    (void)net_send(net, http1_chunk_head(data.len, head));
    if (data.len > 0) (void)net_send(net, data);
    (void)net_send(net, bytes_str("\r\n"));
    s->sent_bytes += data.len;
    peer__link_deadline(s->conn, PEER_SNAPSHOT_STALL_MS);
}

/* Moves the window's bytes to the connection if that has sent everything before. */
static void pump(struct peer_snapshot_out *s)
{
    struct peer_window *w = &s->window;
    bool drained = net_queued(peer__link_net(s->conn)) == 0;
    /* While the owner produces nothing, it is not the receiver that stalls. */
    if (drained) {
        peer__link_deadline(s->conn, s->state == STATE_AWAITING ? PEER_SNAPSHOT_RESPONSE_MS : 0);
    }
    mutex_lock(&w->lock);
    bool aborted = w->failed;
    if (drained && !aborted && s->state == STATE_SENDING) {
        if (w->bytes.len > 0) send_chunk(s, buf_bytes(&w->bytes));
        buf_reset(&w->bytes);
        cond_broadcast(&w->changed);
        if (w->ended) send_chunk(s, BYTES_EMPTY);
        if (w->ended) s->state = STATE_AWAITING;
    }
    mutex_unlock(&w->lock);
    if (aborted) conclude(s, E_INTR, "the database could not be read");
}

static void on_drained(void *arg)
{
    pump(arg);
}

static void on_response(void *arg, const struct peer_response *resp)
{
    struct peer_snapshot_out *s = arg;
    struct errmsg em;
    if (!peer__post_succeeded(s->member, s->url, resp, &em)) {
        conclude(s, resp->rc < 0 ? resp->rc : E_PROTO, em.text);
    } else if (s->state != STATE_AWAITING) {
        conclude(s, E_PROTO, "the receiver responded before the end of the database");
    } else {
        conclude(s, 0, "");
    }
}

static int begin(struct peer_snapshot_out *s, struct errmsg *em)
{
    static const struct peer_link_handler EVENTS = {.done = on_response, .drained = on_drained};
    struct peer_transport *t = s->window.t;
    struct peer_member *m = peer__member_find(t, s->to);
    if (t->down || m == NULL || m->role == PEER_ROLE_NONE || m->role == PEER_ROLE_REMOVED) {
        errmsg_set(em, "%s", t->down ? "the peer transport has stopped" : "unknown member");
        return t->down ? E_CLOSED : E_NOTFOUND;
    }
    s->state = STATE_SENDING;
    s->member = m;
    s->began_ns = peer__mono_ns();
    list_push_back(&t->snapshots_out, &s->link);
    counter_add_own(&m->counts.snapshot_sends, 1);
    counter_add_own(&m->counts.snapshots_sending, 1);
    LOG(t->opts.log, LOG_INFO, "sending database snapshot", LOGF_UINT("snapshot-index", s->index),
        LOGF_HEX("remote-peer-id", s->to));
    peer__member_url(m, m->url_index, s->url);
    struct http1_field fields[PEER_FIELDS_MAX];
    const struct http1_request_head head = {
        .method = "POST",
        .target = s->path,
        .fields = fields,
        .field_count = peer__fields(t, "Content-Type", "application/octet-stream", fields),
        .body_bytes = HTTP1_CHUNKED};
    int rc = peer__link_open(&t->dialer, s->url, &EVENTS, s, &s->conn, em);
    if (rc == 0) rc = peer__link_request(s->conn, head);
    if (rc == 0) send_chunk(s, buf_bytes(&s->frame));
    return rc;
}

static void on_woken(struct peer_window *w)
{
    struct peer_snapshot_out *s = transfer_of(w);
    struct errmsg em;
    int rc = s->state == STATE_NEW ? begin(s, &em) : 0;
    if (rc < 0) conclude(s, rc, em.text);
    if (s->state != STATE_DONE) pump(s);
}

static void on_free(struct peer_window *w)
{
    struct peer_snapshot_out *s = transfer_of(w);
    buf_deinit(&s->frame);
    alloc_free(w->t->opts.alloc, s, sizeof *s);
}

static void cancel_all(struct peer_transport *t, raft_id id, const char *why)
{
    struct list *at;
    struct list *spare;
    LIST_EACH_SAFE(&t->snapshots_out, at, spare)
    {
        struct peer_snapshot_out *s = LIST_OBJECT(at, struct peer_snapshot_out, link);
        if (s->to == id) conclude(s, E_CLOSED, why);
    }
}

void peer__snapshots_cancel(struct peer_transport *t, raft_id id)
{
    cancel_all(t, id, "the connections to the member were closed");
}

struct cancel {
    struct task task;
    struct peer_transport *t;
    raft_id to;
    const char *why;
};

static void on_cancel(struct task *task)
{
    struct cancel *c = LIST_OBJECT(task, struct cancel, task);
    cancel_all(c->t, c->to, c->why);
    alloc_free(c->t->opts.alloc, c, sizeof *c);
}

/* --- the owner's side ------------------------------------------------------------------------- */

int peer_snapshot_send(struct peer_transport *t, const struct raft_message *m, const char *path,
                       struct peer_snapshot_out **out, peer_snapshot_done_fn done, void *arg)
{
    static const struct peer_window_ops OPS = {.woken = on_woken, .free = on_free};
    ASSERT(m->type == RAFT_MSG_SNAP);
    struct peer_snapshot_out *s = alloc_new(t->opts.alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    *s = (struct peer_snapshot_out){
        .to = m->to, .index = m->snapshot->meta.index, .path = path, .done = done, .arg = arg};
    struct peer_window *w = &s->window;
    peer__window_init(w, t, &OPS);
    list_init(&s->link);
    buf_init(&s->frame, t->opts.alloc, PEER_SNAP_MESSAGE_BYTES_MAX);
    int rc = peer_snap_frame_put(m, &s->frame);
    if (rc == 0) rc = buf_reserve(&w->bytes, PEER_SNAPSHOT_WINDOW_BYTES);
    mutex_lock(&w->lock);
    if (rc == 0 && !peer__window_wake(w)) rc = E_CLOSED;
    if (rc == 0) {
        w->refs++; /* the peer thread's, until conclude() */
        *out = s;
    }
    mutex_unlock(&w->lock);
    if (rc < 0) peer__window_unref(w);
    return rc;
}

int peer_snapshot_cancel(struct peer_transport *t, raft_id to, const char *why)
{
    struct cancel *c = alloc_new(t->opts.alloc, sizeof *c);
    if (c == NULL) return E_NOMEM;
    *c = (struct cancel){.task.run = on_cancel, .t = t, .to = to, .why = why};
    if (!peer__post(t, &c->task)) alloc_free(t->opts.alloc, c, sizeof *c);
    return 0;
}

int peer_snapshot_write(struct peer_snapshot_out *s, struct bytes data)
{
    struct peer_window *w = &s->window;
    mutex_lock(&w->lock);
    while (data.len > 0 && !w->failed) {
        size_t space = PEER_SNAPSHOT_WINDOW_BYTES - w->bytes.len;
        if (space == 0) {
            cond_wait(&w->changed, &w->lock);
            continue;
        }
        size_t n = data.len < space ? data.len : space;
        if (w->bytes.len == 0) (void)peer__window_wake(w);
        int rc = buf_put(&w->bytes, data.data, n);
        ASSERT(rc == 0);
        data = bytes_of(data.data + n, data.len - n);
    }
    int rc = w->failed ? E_CLOSED : 0;
    mutex_unlock(&w->lock);
    return rc;
}

void peer_snapshot_out_finish(struct peer_snapshot_out *s, int rc)
{
    struct peer_window *w = &s->window;
    mutex_lock(&w->lock);
    w->ended = true;
    w->failed |= rc < 0;
    (void)peer__window_wake(w);
    mutex_unlock(&w->lock);
    peer__window_unref(w);
}
