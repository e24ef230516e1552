/* Maintenance.Snapshot: the store as a bbolt file, as a stream, with its SHA-256 at the end.
 *
 * While the cluster is known to have a leader, a linearizable read comes first, so that the file
 * has every acknowledged write. Without one, a recovery needs the member's copy as it is.
 *
 * What was applied is committed first; then one read transaction is the state that is sent, however long that takes. The
 * file is planned and made piece by piece on a worker (bbolt/bbolt_write.h), each piece a job of its own, so that other jobs
 * have their turn; the io thread only cuts a piece into messages and hands them out as the client reads. While a piece
 * waits to be sent no other is made, so a stream holds one piece and what its call has queued.
 *
 * An open read transaction keeps the pages it sees from being used again. A client is slow once it
 * has taken less than WINDOW_BYTES in a window of time in which there was something to read, and
 * send/reader.h decides how long it keeps the transaction then. */
#include "rpc/rpc_int.h"

#include "base/assert.h"
#include "os/sha256.h"
#include "rpc/send/reader.h"
#include "rpc/store_image.h"

enum {
    MESSAGE_BYTES = 32 * 1024,        /* of a blob, as upstream's */
    PIECE_BYTES = 32 * MESSAGE_BYTES, /* fewer turns between the threads */
    PLAN_ROWS = 65536,                /* of one job: some ms */
    VERSION_BYTES = 32,
    WINDOW_BYTES = 512 * 1024,
    WINDOW_MS = 30000,
    FIELD_REMAINING = 2,
    FIELD_BLOB = 3,
    FIELD_VERSION = 4
};

/* One stream. It belongs to a worker while a job is out, else to the io thread. */
struct snapshot {
    struct store_image image;
    struct sha256 *sha;
    bool planned;
    char version[VERSION_BYTES];
    uint64_t total_bytes;
    struct rcbuf *piece; /* being sent: from `at` on */
    size_t at;
    uint64_t sent_bytes;
    uint64_t start_ns;
    int rc;           /* of the last job */
    struct errmsg em; /* of the plan */

    struct rpc_call *call;
    struct loop_timer *timer;
    struct rpc_reader reader;
    int64_t window_ms;     /* the start of this window */
    uint64_t window_bytes; /* sent at the start of this window */
    bool stalled;          /* it has waited for the client since then */
};

static void next_piece(struct rpc_call *c);

void rpc__snapshot_drop(struct rpc_call *c)
{
    struct snapshot *s = c->state;
    const struct rpc_member *m = c->t->member;
    if (s == NULL) return;
    if (s->timer != NULL) loop_timer_close(s->timer);
    store_image_close(&s->image);
    rpc__reader_release(&s->reader);
    sha256_free(s->sha);
    rcbuf_unref(s->piece);
    if (s->planned) {
        histogram_add(&m->times->snapshot, &HISTOGRAM_10MS_17,
                      m->clock->mono_ns(m->clock->arg) - s->start_ns);
    }
    grpc_pool_put(c->t->pool, s, sizeof *s);
}

/* --- on a worker ------------------------------------------------------------------------------------ */

/* The version is at most a few bytes; a longer one is none. */
static void read_version(struct snapshot *s)
{
    struct bytes v = store_image_meta(&s->image, "storageVersion");
    if (v.len > 0 && v.len < sizeof s->version) memcpy(s->version, v.data, v.len);
}

static int open_store(struct snapshot *s, const struct rpc_member *m, const struct alloc *alloc)
{
    struct errmsg em = {""};
    s->sha = sha256_new();
    if (s->sha == NULL) return E_NOMEM;
    int rc = store_image_open(&s->image, m->mvcc, alloc, &em);
    if (rc == 0) read_version(s);
    return rc;
}

static void work_plan(struct rpc_job *job)
{
    struct rpc_call *c = (struct rpc_call *)job;
    struct snapshot *s = c->state;
    s->rc = s->image.writer != NULL ? 0 : open_store(s, c->t->member, c->t->alloc);
    if (s->rc == 0) s->rc = bbolt_writer_plan(store_image_writer(&s->image), PLAN_ROWS, &s->em);
    if (s->rc == 0) s->total_bytes = bbolt_writer_bytes(s->image.writer);
}

static void work_piece(struct rpc_job *job)
{
    struct rpc_call *c = (struct rpc_call *)job;
    struct snapshot *s = c->state;
    struct errmsg em = {""};
    uint64_t left = s->total_bytes - s->sent_bytes;
    size_t want = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES, got = 0;
    struct rcbuf *piece = rcbuf_new(c->t->alloc, want);
    s->rc = piece == NULL
                ? E_NOMEM
                : bbolt_writer_read(store_image_writer(&s->image), piece->data, want, &got, &em);
    if (s->rc < 0) {
        rcbuf_unref(piece);
        return;
    }
    ASSERT(got == want);
    sha256_put(s->sha, rcbuf_bytes(piece));
    s->piece = piece;
    s->at = 0;
}

/* --- sending ------------------------------------------------------------------------------------------ */

/* Remaining bytes, blob, version, as fields 2 to 4; a field with its default value is left out. */
static int send_message(struct rpc_call *c, struct bytes blob, struct rcbuf *shared,
                        uint64_t remaining)
{
    const struct snapshot *s = c->state;
    uint8_t head[2 * (2 + PB_VARINT_BYTES_MAX)], tail[VERSION_BYTES + 4];
    uint8_t *at = head, *end = tail;
    if (remaining != 0) at = pb_write_uint(at, FIELD_REMAINING, remaining);
    if (blob.len != 0) at = pb_write_len(at, FIELD_BLOB, blob.len);
    if (s->version[0] != '\0') end = pb_write_bytes(end, FIELD_VERSION, bytes_str(s->version));
    const struct grpc_part parts[] = {{bytes_of(head, (size_t)(at - head)), NULL},
                                      {blob, shared},
                                      {bytes_of(tail, (size_t)(end - tail)), NULL}};
    rpc__output(c);
    int rc = rpc__send_parts(c, parts, sizeof parts / sizeof *parts);
    if (rc == 0) rpc__count_sent(c, parts[0].bytes.len + blob.len + parts[2].bytes.len);
    return rc;
}

static void send_sum(struct rpc_call *c)
{
    struct snapshot *s = c->state;
    uint8_t sum[SHA256_BYTES];
    if (!rpc__writable(c)) {
        s->stalled = true;
        c->on_writable = send_sum;
        return;
    }
    sha256_end(s->sha, sum);
    int rc = send_message(c, bytes_of(sum, sizeof sum), NULL, 0);
    LOG(c->t->member->log, LOG_INFO, "successfully sent database snapshot to client",
        LOGF_UINT("total-bytes", s->total_bytes), LOGF_STR("storage-version", s->version));
    rpc__finish(c, rc);
}

/* Hands out what there is of the piece while the client takes it. */
static void send_piece(struct rpc_call *c)
{
    struct snapshot *s = c->state;
    while (s->at < s->piece->len) {
        if (!rpc__writable(c)) {
            s->stalled = true;
            c->on_writable = send_piece;
            return;
        }
        size_t n = s->piece->len - s->at;
        if (n > MESSAGE_BYTES) n = MESSAGE_BYTES;
        uint64_t remaining = s->total_bytes - s->sent_bytes - n;
        int rc = send_message(c, bytes_of(s->piece->data + s->at, n), s->piece, remaining);
        if (rc < 0) {
            rpc__fail(c, rc);
            return;
        }
        s->at += n;
        s->sent_bytes += n;
    }
    rcbuf_unref(s->piece);
    s->piece = NULL;
    if (s->sent_bytes == s->total_bytes) {
        send_sum(c);
    } else {
        next_piece(c);
    }
}

static void piece_made(struct rpc_call *c)
{
    const struct snapshot *s = c->state;
    if (s->rc < 0) {
        rpc__fail(c, s->rc);
    } else {
        ASSERT(s->piece->len > 0);
        send_piece(c);
    }
}

static void next_piece(struct rpc_call *c)
{
    rpc__work(c, work_piece, piece_made);
}

/* --- time ------------------------------------------------------------------------------------------------ */

static bool is_slow(struct snapshot *s, int64_t now_ms)
{
    const bool took_little = s->sent_bytes - s->window_bytes < WINDOW_BYTES;
    const bool waits = s->call->on_writable != NULL;
    if (now_ms - s->window_ms < WINDOW_MS) return s->reader.slow && took_little && waits;
    const bool slow = s->stalled && took_little && waits;
    s->window_ms = now_ms;
    s->window_bytes = s->sent_bytes;
    s->stalled = waits;
    return slow;
}

/* The call is dropped with a reset: who does not read would not read a status either. */
static void look_at_pace(void *arg)
{
    struct snapshot *s = arg;
    struct rpc_call *c = s->call;
    if (c->call == NULL) return;
    if (!rpc__reader_must_end(&s->reader, is_slow(s, rpc__clock(c->t) / 1000000))) return;
    rpc__output(c);
    rpc__finish(c, E_INTR);
}

static int watch_pace(struct rpc_call *c)
{
    struct snapshot *s = c->state;
    s->window_ms = rpc__clock(c->t) / 1000000;
    int rc = loop_timer_open(c->t->loop, look_at_pace, s, &s->timer);
    if (rc == 0) loop_timer_start(s->timer, RPC_READER_CHECK_MS, RPC_READER_CHECK_MS);
    return rc;
}

/* --- the start --------------------------------------------------------------------------------------------- */

static void planned_some(struct rpc_call *c)
{
    struct snapshot *s = c->state;
    int rc = s->rc;
    if (rc > 0) {
        rpc__work(c, work_plan, planned_some);
        return;
    }
    if (rc == E_TOOBIG && s->em.text[0] != '\0') {
        rpc__fail_text(c, GRPC_FAILED_PRECONDITION, s->em.text);
        return;
    }
    s->planned = rc == 0;
    if (rc == 0) rc = rpc__permit_root(c); /* the data may be newer than the gate's users */
    if (rc == 0) rc = watch_pace(c);
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    LOG(c->t->member->log, LOG_INFO, "sending database snapshot to client",
        LOGF_UINT("total-bytes", s->total_bytes), LOGF_STR("storage-version", s->version));
    next_piece(c);
}

static void committed(struct rpc_call *c)
{
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else {
        rpc__work(c, work_plan, planned_some);
    }
}

static void begin(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    struct snapshot *s = grpc_pool_get(c->t->pool, sizeof *s);
    if (s == NULL) {
        rpc__fail(c, E_NOMEM);
        return;
    }
    *s = (struct snapshot){
        .call = c, .reader.member = m, .start_ns = m->clock->mono_ns(m->clock->arg)};
    c->state = s;
    c->job.background = true;
    rpc__set_queue(c, PIECE_BYTES); /* one piece travels while the next is made */
    if (rpc__reader_take(&s->reader, RPC_HOLDS_SNAPSHOT, 1, RPC_TAKE_FROM_SLOW)) {
        rpc__ask(c, RPC_ASK_COMMIT, NULL, 0, committed);
    } else {
        rpc__fail(c, E_TOO_MANY_REQUESTS);
    }
}

/* A backup is the only way to save files that are gone, so that member always gives its copy. */
static bool may_lack_writes(const struct node_status *node)
{
    if (node == NULL || node_reads_alone(node)) return false;
    if (health_has_reason(health_condition(&node->health), HEALTH_FILES_GONE)) return false;
    const struct health_isolation i = health_isolation(&node->health);
    if (i.led_elsewhere) return true;
    /* A member that has stepped aside can make no read. A learner never forgets a silent leader. */
    return !health_condition(&node->health).refuses && atomic_load(&node->lead) != 0 &&
           (!i.isolated || i.slow);
}

static void catch_up(struct rpc_call *c);

static void caught_up(struct rpc_call *c)
{
    const int rc = c->job.wait.rc;
    if (rc == 0 || !may_lack_writes(c->t->member->node)) {
        begin(c);
    } else if (rc == E_LEADER_CHANGED) {
        catch_up(c);
    } else if (rc == E_TIMEOUT) {
        rpc__fail_text(c, GRPC_UNAVAILABLE,
                       "etcdserver: this member cannot catch up with the leader, so its snapshot "
                       "would lack writes; use another endpoint");
    } else {
        rpc__fail(c, rc);
    }
}

static void catch_up(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), caught_up);
    c->job.wait.waiter.punctual = true;
}

void rpc__snapshot(struct rpc_call *c, struct bytes msg)
{
    if (rpc__unpack(c, &etcdserverpb__snapshot_request__descriptor, msg) == NULL) return;
    if (may_lack_writes(c->t->member->node)) {
        catch_up(c);
    } else {
        begin(c);
    }
}
