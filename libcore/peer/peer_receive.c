/* Incoming messages: the inbox that collects one read into a batch, and the stream readers. */
#include <stdio.h>

#include "base/text.h"
#include "env/failpoint.h"
#include "os/seed.h"
#include "peer/peer_int.h"

enum {
    INBOX_FIRST_CAP = 4,
    REDIAL_MS = 100,     /* at first; upstream stays there */
    REDIAL_MS_MAX = 500, /* below an election timeout */
    /* A dying process may close its listener a moment after its streams, so that the first dial is
     * accepted and then reset. A few quick dials find the refusal early. */
    RESET_DIALS = 4,
    RESET_REDIAL_MS = 5,
    PAUSE_POLL_MS = 2,
    BACKLOG_MS = 200, /* see in_backlog() */
    PATH_BYTES_MAX = 64
};

/* --- the inbox -------------------------------------------------------------------------------- */

struct peer_inbox {
    struct peer_batch batch;
    size_t cap;
    size_t bytes;
    struct raft_message messages[];
};

static size_t inbox_size(size_t cap)
{
    return sizeof(struct peer_inbox) + cap * sizeof(struct raft_message);
}

static bool inbox_reserve(struct peer_transport *t)
{
    const struct alloc *a = t->opts.alloc;
    struct peer_inbox *in = t->inbox;
    if (in != NULL && in->batch.count < in->cap) return true;
    size_t cap = in == NULL ? INBOX_FIRST_CAP : 2 * in->cap;
    struct peer_inbox *grown =
        a->resize(a->arg, in, in == NULL ? 0 : inbox_size(in->cap), inbox_size(cap));
    if (grown == NULL) return false;
    if (t->inbox == NULL) memset(grown, 0, sizeof *grown);
    grown->cap = cap;
    t->inbox = grown;
    return true;
}

/* A MsgSnap is valid only with its database, at /raft/snapshot. */
static bool is_for_network(enum raft_message_type type)
{
    const uint32_t types = 1U << RAFT_MSG_PROP | 1U << RAFT_MSG_APP | 1U << RAFT_MSG_APP_RESP |
                           1U << RAFT_MSG_VOTE | 1U << RAFT_MSG_VOTE_RESP |
                           1U << RAFT_MSG_HEARTBEAT | 1U << RAFT_MSG_HEARTBEAT_RESP |
                           1U << RAFT_MSG_TRANSFER_LEADER | 1U << RAFT_MSG_TIMEOUT_NOW |
                           1U << RAFT_MSG_READ_INDEX | 1U << RAFT_MSG_READ_INDEX_RESP |
                           1U << RAFT_MSG_PRE_VOTE | 1U << RAFT_MSG_PRE_VOTE_RESP;
    return (types >> type & 1U) != 0;
}

const char *peer__forbidden(struct peer_transport *t, const struct raft_message *m)
{
    if (peer__is_removed(t, m->from)) return "cannot process message from removed member";
    return m->to != t->opts.id ? "cannot process message to mismatch member" : NULL;
}

int peer__forbidden_status(struct peer_transport *t, const struct raft_message *m)
{
    return peer__is_removed(t, m->from) ? 403 : 412;
}

size_t peer__message_bytes(const struct raft_message *m)
{
    size_t bytes = sizeof *m + m->entry_count * sizeof *m->entries;
    for (size_t i = 0; i < m->entry_count; i++) {
        bytes += rcbuf_bytes(m->entries[i].data).len;
    }
    return bytes;
}

void peer__inbox_add(struct peer_transport *t, struct raft_message *m)
{
    if (!is_for_network(m->type) || !inbox_reserve(t)) {
        raft_message_deinit(m, t->opts.alloc);
        return;
    }
    t->inbox->bytes += peer__message_bytes(m);
    t->inbox->messages[t->inbox->batch.count++] = *m;
}

void peer__inbox_flush(struct peer_transport *t)
{
    struct peer_inbox *in = t->inbox;
    if (in == NULL) return;
    t->inbox = NULL;
    list_init(&in->batch.link);
    in->batch.messages = in->messages;
    atomic_fetch_add(&t->held_bytes, in->bytes);
    t->opts.handler.on_messages(t->opts.handler.arg, &in->batch);
}

void peer_batch_release(struct peer_transport *t, struct peer_batch *batch)
{
    struct peer_inbox *in = LIST_OBJECT(batch, struct peer_inbox, batch);
    for (size_t i = 0; i < batch->count; i++) {
        raft_message_deinit(&in->messages[i], t->opts.alloc);
    }
    atomic_fetch_sub(&t->held_bytes, in->bytes);
    alloc_free(t->opts.alloc, in, inbox_size(in->cap));
}

/* --- stream readers --------------------------------------------------------------------------- */

const char *peer__stream_name(enum peer_stream kind)
{
    return kind == PEER_STREAM_MSGAPP ? "stream MsgApp v2" : "stream Message";
}

static void log_reader(const struct peer_reader *r, enum log_level level, const char *text,
                       const char *why)
{
    const struct peer_transport *t = r->member->t;
    const struct log_field fields[] = {LOGF_STR("stream-reader-type", peer__stream_name(r->kind)),
                                       LOGF_HEX("local-member-id", t->opts.id),
                                       LOGF_HEX("remote-peer-id", r->member->id),
                                       LOGF_STR("error", why)};
    log_emit(t->opts.log,
             &(struct log_event){level, __FILE__, __LINE__, text, fields, why == NULL ? 3 : 4});
}

static void hang_up(struct peer_inlet *in)
{
    peer__link_close(in->link);
    if (in->timer != NULL) loop_timer_stop(in->timer);
    if (in->streaming) peer_decoder_deinit(&in->decoder);
    *in = (struct peer_inlet){.reader = in->reader, .timer = in->timer};
}

bool peer__reader_is_up(const struct peer_reader *r)
{
    return r->current != NULL && r->current->streaming;
}

static bool is_reset(int rc)
{
    return rc == E_EOF || rc == E_CLOSED;
}

static void dial_again(struct peer_reader *r, int rc, const char *why)
{
    struct peer_member *m = r->member;
    log_reader(r, LOG_WARN, "lost TCP streaming connection with remote peer", why);
    if (rc == E_PROTO || rc == E_TOOBIG) counter_add_own(&m->counts.received_failures, 1);
    /* After an orderly end, the next dial shows whether the peer is still there. */
    if (rc != E_EOF) peer__deactivate(m, "read", why);
    r->reset_dials = is_reset(rc) ? RESET_DIALS : 0;
    loop_timer_start(r->timer, is_reset(rc) ? RESET_REDIAL_MS : backoff_next_ms(&r->pauses), 0);
}

static int dial(struct peer_inlet *in, struct errmsg *em);

/* A stream ends abruptly, and loses messages, when the CA of either side's certificate is removed.
 * So it is replaced as soon as a side has a new certificate, and is read until the peer ends it. */
static void renew(struct peer_reader *r)
{
    struct errmsg em;
    if (!peer__reader_is_up(r) || r->former->link != NULL) return;
    if (!r->peer_renewed && r->renewals == peer__renewals(r->member->t)) return;
    if (dial(r->former, &em) < 0) hang_up(r->former);
}

static void swap_inlets(struct peer_reader *r)
{
    struct peer_inlet *in = r->current;
    r->current = r->former;
    r->former = in;
}

static bool dials_successor(const struct peer_reader *r)
{
    return r->former->link != NULL && !r->former->streaming;
}

static void stream_lost(struct peer_inlet *in, int rc, const char *why)
{
    struct peer_reader *r = in->reader;
    peer__inbox_flush(r->member->t);
    /* The peer ends a stream when it accepts the successor. */
    if (in == r->current && dials_successor(r)) swap_inlets(r);
    if (in == r->current) dial_again(r, rc, why);
    hang_up(in);
    renew(r);
}

static void stream_silent(struct peer_inlet *in)
{
    struct peer_reader *r = in->reader;
    if (in == r->current) {
        hang_up(r->former);
        swap_inlets(r);
        dial_again(r, E_DEADLINE_EXCEEDED, "i/o timeout");
    } else if (r->current->streaming) {
        hang_up(in);
    }
}

/* Pauses reading while the owner is behind, and otherwise restarts the read timeout. */
static void regulate(struct peer_inlet *in)
{
    struct peer_transport *t = in->reader->member->t;
    const bool appends = in->reader->kind == PEER_STREAM_MSGAPP;
    in->paused = atomic_load(&t->held_bytes) >
                 (appends ? PEER_HELD_APPEND_BYTES_MAX : PEER_HELD_BYTES_MAX);
    net_set_reading(peer__link_net(in->link), !in->paused);
    loop_timer_start_awake(in->timer, in->paused ? PAUSE_POLL_MS : t->opts.read_timeout_ms);
}

static void on_inlet_timer(void *arg)
{
    struct peer_inlet *in = arg;
    (in->paused ? regulate : stream_silent)(in);
}

/* Decides after a failed dial whether the peer's process has ended. */
static void check_death(struct peer_reader *r, int rc)
{
    struct peer_member *m = r->member;
    if (r->reset_dials == 0) return;
    bool refused = rc == E_CONNREFUSED;
    r->reset_dials = refused || is_reset(rc) ? r->reset_dials - 1 : 0;
    /* Either stream may have been the only one, because their dials back off separately. */
    struct peer_reader *other =
        &m->readers[r->kind == PEER_STREAM_MESSAGE ? PEER_STREAM_MSGAPP : PEER_STREAM_MESSAGE];
    if (!refused || peer__reader_is_up(other)) return;
    r->reset_dials = other->reset_dials = 0;
    m->refuses = true;
    peer__check_gone(m);
}

static void dial_failed(struct peer_reader *r, int rc, const char *why)
{
    peer__deactivate(r->member, "dial", why);
    hang_up(r->current);
    check_death(r, rc);
    if (r->reset_dials == 0) r->url_index++;
    /* A member that starts empty listens for its peers only briefly, and a refusal costs little. */
    if (rc == E_CONNREFUSED) backoff_reset(&r->pauses);
    loop_timer_start(r->timer, r->reset_dials > 0 ? RESET_REDIAL_MS : backoff_next_ms(&r->pauses),
                     0);
}

static bool is_foreign(const struct peer_response *resp, const char *why)
{
    return resp->rc >= 0 && resp->status == 412 && strstr(why, "cluster ID mismatch") != NULL;
}

static void note_foreign(struct peer_member *m, bool foreign)
{
    if (foreign && atomic_load(&m->foreign_since_ns) != 0) return;
    atomic_store(&m->foreign_since_ns, foreign ? peer__mono_ns() : 0);
}

/* Scripts match these fields exactly. */
static void log_foreign(const struct peer_member *m, const struct peer_response *resp)
{
    const struct peer_opts *o = &m->t->opts;
    uint64_t cluster_id = 0;
    (void)text_parse_uint(peer_response_get(resp, "X-Etcd-Cluster-ID"), 16, &cluster_id, NULL);
    LOG(o->log, LOG_WARN, "request sent was ignored by remote peer due to cluster ID mismatch",
        LOGF_HEX("remote-peer-id", m->id), LOGF_HEX("remote-peer-cluster-id", cluster_id),
        LOGF_HEX("local-member-id", o->id), LOGF_HEX("local-member-cluster-id", o->cluster_id),
        LOGF_STR("error", "cluster ID mismatch"),
        LOGF_STR("advice",
                 "keep both data directories, since either may have your keys; in a new cluster, "
                 "compare --initial-cluster and --initial-cluster-token; see \"A member has other "
                 "data\" in recovery.md"),
        LOGF_STR("advice-code", "keep,replace,replace-peer"));
}

/* Logs a refusal that will not pass by itself, once rather than at every dial. */
static void log_refusal(struct peer_reader *r, const struct peer_response *resp, const char *why)
{
    int kind = resp->rc < 0 ? resp->rc : resp->status;
    if (kind == r->logged_status) return;
    r->logged_status = kind;
    if (is_foreign(resp, why)) {
        log_foreign(r->member, resp);
    } else if (kind == 412 && strstr(why, "incompatible version") != NULL) {
        log_reader(r, LOG_WARN,
                   "request sent was ignored by remote peer due to server version incompatibility",
                   "incompatible version");
    } else if (kind == 403 || (kind == 410 && !r->member->removal_reported) || kind == 412 ||
               kind == 505 || kind == E_PROTO || kind == E_NOTFOUND) {
        log_reader(r, LOG_WARN, "failed to open a stream with remote peer", why);
    }
}

static void on_done(void *arg, const struct peer_response *resp)
{
    struct peer_inlet *in = arg;
    struct peer_reader *r = in->reader;
    if (in->streaming) {
        stream_lost(in, resp->rc < 0 ? resp->rc : E_EOF, resp->rc < 0 ? resp->error : "EOF");
        return;
    }
    struct errmsg em;
    peer__refusal(r->member, resp, 410, &em);
    log_refusal(r, resp, em.text);
    if (in != r->current) { /* the old stream stays */
        hang_up(in);
        return;
    }
    const bool foreign = is_foreign(resp, em.text);
    note_foreign(r->member, foreign);
    /* A failed dial changes nothing, because the member in the minority exits. */
    if (resp->rc >= 0) atomic_store(&r->member->counts.foreign, foreign);
    /* It waits with --auto-rejoin, and may found a cluster at any moment. */
    if (resp->rc >= 0 && resp->status == 503) backoff_reset(&r->pauses);
    dial_failed(r, resp->rc, em.text);
}

static void on_streaming(void *arg)
{
    struct peer_inlet *in = arg;
    struct peer_reader *r = in->reader;
    struct peer_member *m = r->member;
    peer_decoder_init(&in->decoder, m->t->opts.alloc, r->kind);
    in->decoder.from = m->id;
    in->decoder.to = m->t->opts.id;
    in->streaming = true;
    if (in != r->current) {
        swap_inlets(r);
        r->former->replaced = true;
    }
    peer__link_deadline(in->link, 0);
    if (r->former->streaming) regulate(r->former);
    r->reset_dials = 0;
    r->logged_status = 0;
    m->refuses = false;
    m->url_index = r->proven_index = r->url_index;
    r->may_return = true;
    backoff_reset(&r->pauses);
    note_foreign(m, false);
    atomic_store(&m->counts.foreign, 0);
    peer__activate(m);
    log_reader(r, LOG_INFO, "established TCP streaming connection with remote peer", NULL);
}

/* Returns true while a stream that had fallen silent delivers what has waited in it. */
static bool in_backlog(struct peer_inlet *in)
{
    if (in == in->reader->current || in->replaced) return false;
    if (in->woke_ns == 0) in->woke_ns = peer__mono_ns();
    return peer__mono_ns() - in->woke_ns < BACKLOG_MS * UINT64_C(1000000);
}

/* Raft repeats all other messages, and old ones would only disturb an election. */
static bool is_of_client(const struct raft_message *m)
{
    return m->type == RAFT_MSG_PROP || m->type == RAFT_MSG_READ_INDEX;
}

static void on_piece(void *arg, struct bytes piece)
{
    struct peer_inlet *in = arg;
    struct peer_reader *r = in->reader;
    struct peer_transport *t = r->member->t;
    counter_add_own(&r->member->counts.received_bytes, piece.len);
    const bool old = in_backlog(in);
    struct raft_message m;
    int rc;
    while ((rc = peer_decode(&in->decoder, &piece, &m)) > 0) {
        const char *why = peer__forbidden(t, &m);
        if (why != NULL) log_reader(r, LOG_WARN, "failed to process Raft message", why);
        if (why != NULL || (old && !is_of_client(&m)) ||
            FAILPOINT_TEXT("raftDropHeartbeat") != NULL) {
            raft_message_deinit(&m, t->opts.alloc);
        } else {
            peer__inbox_add(t, &m);
        }
    }
    if (rc < 0) stream_lost(in, rc, err_text(rc));
}

static void on_read_done(void *arg)
{
    struct peer_inlet *in = arg;
    peer__inbox_flush(in->reader->member->t);
    if (in->streaming) regulate(in);
    renew(in->reader);
}

static int dial(struct peer_inlet *in, struct errmsg *em)
{
    static const struct peer_link_handler EVENTS = {
        .done = on_done, .streaming = on_streaming, .piece = on_piece, .read_done = on_read_done};
    struct peer_reader *r = in->reader;
    struct peer_transport *t = r->member->t;
    const uint64_t renewals = peer__renewals(t);
    const bool renewed = renewals != r->renewals;
    r->renewals = renewals;
    r->peer_renewed = false;
    char url[PEER_URL_BYTES_MAX];
    peer__member_url(r->member, r->url_index, url);
    int rc = peer__link_open(&t->dialer, url, &EVENTS, in, &in->link, em);
    if (rc < 0) return rc;
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "/raft/stream/%s/%s",
                   r->kind == PEER_STREAM_MSGAPP ? "msgapp" : "message", t->id_text);
    char to[PEER_ID_TEXT_BYTES];
    peer__id_text(r->member->id, to);
    struct http1_field fields[PEER_FIELDS_MAX + 2];
    size_t count = peer__fields(t, PEER_TO_HEADER, to, fields);
    if (r->kind == PEER_STREAM_MESSAGE && t->opts.handler.on_promise != NULL) {
        fields[count++] =
            (struct http1_field){bytes_str(PEER_PROMISE_HEADER), bytes_str(PEER_PROMISE)};
    }
    if (renewed)
        fields[count++] = (struct http1_field){bytes_str(PEER_RENEWED_HEADER), bytes_str("true")};
    const struct http1_request_head head = {
        .method = "GET", .target = path, .fields = fields, .field_count = count};
    peer__link_deadline(in->link, t->opts.dial_timeout_ms + t->opts.read_timeout_ms);
    return peer__link_request(in->link, head);
}

static void on_timer(void *arg)
{
    struct peer_reader *r = arg;
    ASSERT(r->current->link == NULL);
    struct errmsg em;
    int rc = dial(r->current, &em);
    if (rc < 0) dial_failed(r, rc, em.text);
}

int peer__reader_start(struct peer_member *m, enum peer_stream kind)
{
    struct peer_reader *r = &m->readers[kind];
    *r = (struct peer_reader){
        .member = m, .kind = kind, .current = &r->inlets[0], .former = &r->inlets[1]};
    backoff_init(&r->pauses, REDIAL_MS, REDIAL_MS_MAX, os_seed());
    int rc = loop_timer_open(m->t->dialer.loop, on_timer, r, &r->timer);
    for (struct peer_inlet *in = r->inlets; rc == 0 && in < r->inlets + 2; in++) {
        in->reader = r;
        rc = loop_timer_open(m->t->dialer.loop, on_inlet_timer, in, &in->timer);
    }
    if (rc < 0) {
        peer__reader_stop(r);
    } else {
        loop_timer_start(r->timer, 0, 0);
    }
    return rc;
}

/* While a peer restarts, its URL refuses connections, so streams and posts move on to the next one.
 * If that drops packets, each visit costs a dial timeout, and forwarded renewals wait there. The
 * reader returns only once, so that a peer that keeps dialling cannot hold it at a dead URL. */
static void return_to_proven_url(struct peer_reader *r)
{
    char proven[PEER_URL_BYTES_MAX];
    char tried[PEER_URL_BYTES_MAX];
    if (!r->may_return || peer__reader_is_up(r)) return;
    peer__member_url(r->member, r->proven_index, proven);
    peer__member_url(r->member, r->url_index, tried);
    if (strcmp(proven, tried) != 0) hang_up(r->current);
    r->member->url_index = r->url_index = r->proven_index;
    r->may_return = false;
}

void peer__reader_hurry(struct peer_reader *r)
{
    backoff_reset(&r->pauses);
    if (r->timer != NULL) return_to_proven_url(r);
    if (r->timer != NULL && r->current->link == NULL) loop_timer_start(r->timer, 0, 0);
}

void peer__reader_stop(struct peer_reader *r)
{
    if (r->timer == NULL) return;
    for (struct peer_inlet *in = r->inlets; in < r->inlets + 2; in++) {
        hang_up(in);
        loop_timer_close(in->timer);
    }
    loop_timer_close(r->timer);
    r->timer = NULL;
}
