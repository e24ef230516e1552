/* Batches of changes; see writer.h.
 *
 * A batch is one txn, so that many keys share a revision and a sync of the WAL. The rest of this
 * comment is about WRITER_PARALLEL, where several batches are in flight while the next is filled.
 *
 * A txn cannot put a key twice, so within a batch only its last put is sent. Servers may apply
 * calls in any order, so a batch that repeats a key of a batch in flight waits for the responses.
 * Such a batch takes up to WINDOW times as many keys, and is sent as that many txns at once:
 * otherwise an input that cycles through a few hundred keys would wait for a sync after every txn.
 *
 * A refused batch was not applied at all. It is then sent in pieces, one at a time, which finds the
 * server's limit or the key that is to blame. The other modes send every batch in that way.
 *
 * A timeout starts when its request is queued, so 16 transactions of 512 KiB would all time out at
 * 8 Mbit/s. The writer starts with two, at most doubles the bytes with each round trip, and keeps
 * them to what a quarter of --command-timeout can carry. A longer timeout was rejected, since it
 * would also delay the report of a dead server. */
#include "writer.h"

#include <poll.h>

#include "../input.h"
#include "../keys/call.h"
#include "base/assert.h"
#include "client/login.h"
#include "os/heap.h"
#include "signals.h"

enum {
    WINDOW = 16,              /* batches in flight */
    BATCH_BYTES = 512 * 1024, /* of a batch of more than one key; servers accept 1.5 MiB */
    BODY_BYTES_MAX = INT32_MAX,
    PAUSE_MS = 10,                 /* of the producer, after which a batch is sent as it is */
    POLL_NS = 5 * 1000 * 1000,     /* between two polls of the input, while responses are due */
    SIGNAL_POLL_MS = 100,          /* longest wait for input without a check for signals */
    GRACE_NS = 2000 * 1000 * 1000, /* for the responses in flight after a signal */
    MEMORY_PAUSE_MS = 20,
    MEMORY_PAUSES_MAX = 100, /* for one key */
    TIMEOUT_SHARE = 4        /* the bytes in flight should take this fraction of the timeout */
};

/* One txn of a batch. No key is in two parts. */
struct part {
    struct writer_batch *k;
    struct bytes ops;
    bool applied;
};

struct writer_batch {
    struct writer *w;
    struct buf body;     /* a TxnRequest; never moved while `w->keys` points into it */
    struct buf numbers;  /* uint64_t: the record of each operation */
    struct buf distinct; /* `body` without the replaced puts, when there are any */
    size_t count;
    size_t replaced; /* puts that a later one of this batch replaces */
    bool follows;    /* it has a key of an earlier batch that was in flight */
    struct part parts[WINDOW];
    size_t part_keys; /* the most keys of a part */
    size_t calls;     /* parts that await their response */
    bool in_flight;
    bool partly; /* a part has been applied */
    /* When it was sent: client_login_count(), the time, and the bytes in flight with its own. */
    uint64_t login, sent_ns, sent_bytes;
    struct client_retry retry;
    /* Its failure: */
    int rc;
    struct client_status st;
    bool unsent, unprocessed;
};

/* Consecutive operations of a batch. */
struct piece {
    struct bytes ops;
    size_t first, count;
};

static bool is_timed(const struct writer *w)
{
    return !w->no_timeout || w->ctl->timeout_given;
}

static uint64_t timeout_ns(const struct writer *w)
{
    return is_timed(w) ? (uint64_t)w->ctl->globals.command_timeout_ns : 0;
}

static struct client_request request_of(const struct writer *w, struct bytes ops)
{
    const struct plan_op_request r = plan_op_request(ops);
    return (struct client_request){.path = r.path, .body = r.body, .timeout_ns = timeout_ns(w)};
}

/* --- failures --------------------------------------------------------------------------------- */

static uint64_t present_number(const struct writer *w)
{
    return w->number != NULL && *w->number > 0 ? *w->number : 1;
}

static uint64_t number_of(const struct writer_batch *k, size_t i)
{
    uint64_t number = 0;
    ASSERT(i < k->count);
    memcpy(&number, k->numbers.data + i * sizeof number, sizeof number);
    return number;
}

/* Notes the first failure, with `text` unless that is NULL; of a later one only its record. */
static int fail_at(struct writer *w, uint64_t number, int status, int rc, const char *text)
{
    if (w->rc == 0 || number < w->first_unsure) w->first_unsure = number;
    if (w->rc < 0) return w->rc;
    if (text != NULL) errmsg_set(w->em, "%s", text);
    w->failed_at = number;
    w->status = status;
    w->rc = rc;
    return rc;
}

int writer_fail(struct writer *w, int status, int rc)
{
    return fail_at(w, present_number(w), status, rc, w->em->text[0] == '\0' ? err_text(rc) : NULL);
}

/* `sure`: the piece has not been applied. */
static void fail_request(const struct writer_batch *k, struct piece piece, int rc,
                         const struct client_status *st, bool sure)
{
    struct writer *w = k->w;
    if (w->rc == 0) {
        (void)ctl_fail(w->ctl, rc, st, w->em);
        if (w->blames_key) key_blame(w->em, plan_op_first(piece.ops).key);
        if (!sure) w->doubt_until = number_of(k, piece.first + piece.count - 1);
    }
    (void)fail_at(w, number_of(k, piece.first), CLI_ERROR, rc, NULL);
}

/* Notes a signal as a failure at the record being read. Returns whether the writer has failed. */
static bool stopped(struct writer *w)
{
    if (w->signal_ns == 0 && signals_caught()) {
        w->signal_ns = ctl_now_ns();
        (void)fail_at(w, present_number(w), CLI_INTERRUPTED, E_INTR, "interrupted");
    }
    return w->rc < 0;
}

void writer_conflict(struct writer *w, struct bytes key)
{
    w->conflicts++;
    cli_bar_end(&w->bar);
    cli_put(&w->ctl->err, "conflict: ");
    cli_put_plain(&w->ctl->err, key);
    CLI_SAY(&w->ctl->err, "\n");
}

static void on_unmet(void *arg, const struct plan_op *op)
{
    struct writer *w = arg;
    if (!w->skips_unmet) writer_conflict(w, op->key);
    w->name_was_taken |= op->revision == 0;
}

/* --- one piece at a time ---------------------------------------------------------------------- */

static int send_piece(struct writer *w, struct piece piece, bool *applied, struct client_status *st)
{
    const struct client_request req = request_of(w, piece.ops);
    struct buf response;
    buf_init(&response, &os_heap, BODY_BYTES_MAX);
    int rc = client_unary(w->client, &req, &response, st);
    /* A member with a memory limit refuses a large value until it has stored the earlier ones. */
    for (int i = 0; rc == E_MEMORY_LIMIT && piece.count == 1 && i < MEMORY_PAUSES_MAX; i++) {
        if (w->rc < 0 || signals_caught()) break;
        (void)poll(NULL, 0, MEMORY_PAUSE_MS);
        rc = client_unary(w->client, &req, &response, st);
    }
    *applied = rc == 0 && plan_op_count(piece.ops, buf_bytes(&response), &w->counts, on_unmet, w);
    buf_deinit(&response);
    return rc;
}

/* The limit on the size is the server's, or that of a gRPC message at either end. */
static bool is_too_large(int rc, enum grpc_code code)
{
    return rc == E_REQUEST_TOO_LARGE || rc == E_TOO_MANY_OPS ||
           (code == GRPC_RESOURCE_EXHAUSTED && rc != E_QUOTA && rc != E_MEMORY_LIMIT);
}

/* A revision can have a key twice: upstream lets a txn put a key that it deletes with
 * --from-key. */
static bool may_split(const struct writer *w, int rc, enum grpc_code code)
{
    if (w->mode != WRITER_ORDERED) return w->mode == WRITER_PARALLEL && key_write_refused(code);
    return rc == E_DUPLICATE_KEY || is_too_large(rc, code);
}

/* Sends a batch in order, up to the first piece that fails. A refused piece is halved. */
static void send_in_pieces(struct writer_batch *k)
{
    struct writer *w = k->w;
    struct bytes rest = buf_bytes(&k->body);
    struct piece piece = {.count = k->count};
    while (piece.first < k->count && !signals_caught()) {
        struct client_status st = {GRPC_OK, ""};
        struct bytes after = rest;
        bool applied = false;
        piece.count = ctl_min(ctl_min(piece.count, w->keys_max), k->count - piece.first);
        piece.ops = plan_op_take(&after, piece.count);
        int rc = send_piece(w, piece, &applied, &st);
        if (applied) {
            w->done += piece.count;
            if (w->on_applied != NULL) w->on_applied(w->arg, piece.ops, piece.count);
            rest = after;
            piece.first += piece.count;
            piece.count *= 2;
        } else if (rc == 0) {
            (void)fail_at(
                w, number_of(k, piece.first), CLI_CONDITION_FALSE, E_CANCELED,
                w->mode == WRITER_ATOMIC
                    ? "another client wrote to these keys meanwhile; nothing was changed"
                    : "another client changed a key meanwhile; stop it and run this again");
            return;
        } else if (w->optional_bytes > 0 && is_too_large(rc, st.code)) {
            rest = bytes_of(rest.data + w->optional_bytes, rest.len - w->optional_bytes);
            w->optional_bytes = 0;
        } else if (piece.count > 1 && may_split(w, rc, st.code)) {
            piece.count = (piece.count + 1) / 2;
            if (rc == E_TOO_MANY_OPS && w->mode == WRITER_PARALLEL) w->keys_max = piece.count;
        } else {
            fail_request(k, piece, rc, &st, key_write_refused(st.code));
            return;
        }
    }
    if (piece.first < k->count)
        (void)fail_at(w, number_of(k, piece.first), CLI_INTERRUPTED, E_INTR, "interrupted");
}

/* --- several batches at a time ---------------------------------------------------------------- */

/* Returns whether `op`, an operation of a batch, is the last one of its key so far. */
static bool is_latest(const struct writer *w, struct bytes op, struct bytes *key)
{
    *key = plan_op_first(op).key;
    return map_bytes_get(&w->keys, *key) == op.data + op.len;
}

/* Fills `distinct`, which writer_add() has reserved. */
static void drop_replaced(struct writer_batch *k)
{
    struct bytes key;
    for (struct bytes rest = buf_bytes(&k->body); k->replaced > 0 && rest.len > 0;) {
        const struct bytes op = plan_op_take(&rest, 1);
        int rc = is_latest(k->w, op, &key) ? buf_put_bytes(&k->distinct, op) : 0;
        ASSERT(rc == 0);
    }
}

static void batch_reset(struct writer_batch *k)
{
    struct bytes key;
    for (struct bytes rest = buf_bytes(&k->body); k->w->keys.count > 0 && rest.len > 0;) {
        if (is_latest(k->w, plan_op_take(&rest, 1), &key)) (void)map_bytes_remove(&k->w->keys, key);
    }
    buf_reset(&k->body);
    buf_reset(&k->numbers);
    buf_reset(&k->distinct);
    *k = (struct writer_batch){
        .w = k->w, .body = k->body, .numbers = k->numbers, .distinct = k->distinct};
}

/* Of the failures of several parts, one that leaves the outcome unknown counts. */
static void note_failure(struct writer_batch *k, int rc, const struct client_status *st,
                         bool unprocessed)
{
    if (k->rc != 0 && !k->unprocessed && !key_write_refused(k->st.code)) return;
    k->rc = rc;
    k->st = *st;
    k->unprocessed = unprocessed;
}

static void on_done(void *arg, const struct client_result *r)
{
    struct part *part = arg;
    struct writer_batch *k = part->k;
    k->calls--;
    if (r->rc != 0) {
        note_failure(k, r->rc, &r->st, r->unprocessed);
        return;
    }
    part->applied = k->partly = true;
    (void)plan_op_count(part->ops, r->answer, &k->w->counts, on_unmet, k->w);
}

/* Starts the parts that have not been applied. What cannot be started fails as a call would. */
static void start(struct writer_batch *k)
{
    struct writer *w = k->w;
    struct bytes rest = buf_bytes(k->replaced > 0 ? &k->distinct : &k->body);
    w->flight_count++;
    k->sent_bytes = w->flight_bytes += k->body.len;
    k->sent_ns = ctl_now_ns();
    k->login = client_login_count(w->client);
    k->in_flight = k->unsent = true;
    k->rc = 0;
    for (struct part *part = k->parts; rest.len > 0; part++) {
        ASSERT(part < k->parts + WINDOW);
        struct client_status st = {GRPC_OK, ""};
        part->ops = plan_op_take(&rest, k->follows ? k->part_keys : k->count);
        if (part->applied) continue;
        const struct client_request req = request_of(w, part->ops);
        part->k = k;
        int rc = client_start(w->client, &req, on_done, part, &st);
        if (rc != 0) {
            note_failure(k, rc, &st, rc == E_CLOSED);
            return;
        }
        k->calls++;
        k->unsent = false;
    }
}

/* Returns whether the batch should be sent again. One login serves all batches in flight. */
static bool may_send_again(struct writer_batch *k)
{
    struct client *c = k->w->client;
    struct client_status st = k->st;
    if (k->w->rc < 0) return false;
    if (k->login != client_login_count(c) && client_login_cures(k->rc, k->login > 0)) return true;
    k->retry.unprocessed = k->unprocessed;
    return client_retry(c, &k->retry, k->rc, &st) == 0;
}

/* A batch's timeout also runs while it shares the link with the others. So the bytes in flight
 * follow the rate that `k` has seen, and at most double with each round trip. */
static void adapt_to_link(struct writer *w, const struct writer_batch *k)
{
    const double factor = (double)timeout_ns(w) / TIMEOUT_SHARE /
                          (double)(ctl_now_ns() - k->sent_ns + 1);
    w->flight_bytes_max = (size_t)((double)k->sent_bytes * (factor < 2 ? factor : 2));
}

static void settle(struct writer_batch *k)
{
    struct writer *w = k->w;
    w->flight_count--;
    w->flight_bytes -= k->body.len;
    if (k->rc == 0) {
        w->done += k->count;
        adapt_to_link(w, k);
    } else if (may_send_again(k)) {
        start(k);
        return;
    } else if (k->rc == E_MEMORY_LIMIT || (k->count > 1 && key_write_refused(k->st.code))) {
        send_in_pieces(k);
    } else {
        const bool sure = k->unsent || k->unprocessed || key_write_refused(k->st.code);
        fail_request(k, (struct piece){buf_bytes(&k->body), 0, k->count}, k->rc, &k->st,
                     sure && !k->partly);
    }
    batch_reset(k);
}

/* Returns whether a batch had all its responses. */
static bool settle_all(struct writer *w)
{
    bool any = false;
    for (struct writer_batch *k = w->batches; k < w->batches + WINDOW; k++) {
        if (!k->in_flight || k->calls > 0) continue;
        any = true;
        settle(k);
    }
    return any;
}

/* Settles what has its responses; otherwise waits for one, for `wait_ns` or with 0 for ever. */
static void pump(struct writer *w, uint64_t wait_ns)
{
    if (w->flight_count > 0 && !settle_all(w)) {
        (void)client_run(w->client, wait_ns);
        (void)settle_all(w);
    }
    if (w->total > 0) {
        cli_bar_tell(&w->bar, w->done, w->total);
    } else {
        cli_bar_count(&w->bar, w->done, "keys");
    }
}

/* After a signal, the batches that stay without a response count as not written. */
static void drain(struct writer *w)
{
    while (w->flight_count > 0 &&
           !(stopped(w) && w->signal_ns != 0 && ctl_now_ns() - w->signal_ns > GRACE_NS))
        pump(w, w->signal_ns != 0 ? POLL_NS : 0);
    for (size_t i = 0; w->flight_count > 0 && i < WINDOW; i++) {
        if (w->batches[i].in_flight) (void)fail_at(w, number_of(&w->batches[i], 0), 0, 0, NULL);
    }
}

/* After a failure the batch stays in `filling`, unsent. */
static void send_filling(struct writer *w)
{
    struct writer_batch *k = w->filling;
    if (k != NULL && k->follows) drain(w);
    while (!stopped(w) && w->flight_bytes >= BATCH_BYTES && w->flight_bytes >= w->flight_bytes_max)
        pump(w, 0);
    if (w->rc < 0 || k == NULL || k->count == 0) return;
    w->filling = NULL;
    if (w->mode != WRITER_PARALLEL) {
        send_in_pieces(k);
        batch_reset(k);
        return;
    }
    drop_replaced(k);
    /* keys_max may have been lowered since the batch was filled. */
    const size_t least = (k->count - k->replaced + WINDOW - 1) / WINDOW;
    k->part_keys = least > w->keys_max ? least : w->keys_max;
    start(k);
    /* The others would wait as long for a server that is not there. */
    if (k->unsent) (void)settle_all(w);
}

/* --- filling ---------------------------------------------------------------------------------- */

static bool is_full(const struct writer *w, const struct writer_batch *k, size_t bytes)
{
    const size_t keys_max = k->follows && w->keys_max > 1 ? WINDOW * w->keys_max : w->keys_max;
    return k->count - k->replaced >= keys_max ||
           (!w->any_size && k->body.len + bytes > BATCH_BYTES);
}

/* Makes `filling` a batch that has space for `bytes`. */
static int make_space(struct writer *w, size_t bytes)
{
    if (w->filling != NULL && is_full(w, w->filling, bytes)) send_filling(w);
    while (w->filling == NULL && !stopped(w)) {
        for (size_t i = 0; i < WINDOW && w->filling == NULL; i++) {
            if (!w->batches[i].in_flight) w->filling = &w->batches[i];
        }
        if (w->filling == NULL) pump(w, 0);
    }
    if (w->rc < 0 || w->filling == NULL || w->filling->count > 0) return w->rc;
    return buf_reserve(&w->filling->body, BATCH_BYTES);
}

/* Appends `op`, and notes it as the latest of its key where that matters. */
static int append(struct writer *w, const struct plan_op *op)
{
    struct writer_batch *k = w->filling;
    const size_t before = k->body.len;
    const bool parallel = w->mode == WRITER_PARALLEL;
    const uint64_t number = present_number(w);
    const bool is_noted = parallel && !(op->deletes && op->guard == PLAN_OP_ALWAYS);
    /* writer_add() has waited for the earlier operations on a guarded key. */
    const bool may_repeat = is_noted && op->guard == PLAN_OP_ALWAYS;
    const uintptr_t earlier = may_repeat ? (uintptr_t)map_bytes_get(&w->keys, op->key) : 0;
    const uintptr_t begin = (uintptr_t)k->body.data;
    const bool replaces = earlier > begin && earlier <= begin + k->body.len;
    int rc = is_noted ? map_bytes_reserve(&w->keys, 1) : 0;
    if (rc == 0 && replaces) rc = buf_reserve(&k->distinct, BATCH_BYTES);
    if (rc == 0) rc = buf_put(&k->numbers, &number, sizeof number);
    if (rc == 0) rc = plan_op_put(op, parallel, &k->body);
    if (rc < 0) return rc;
    k->count++;
    if (!is_noted) return 0;
    uint8_t *end = k->body.data + k->body.len;
    k->follows |= !replaces && earlier != 0;
    k->replaced += replaces;
    return map_bytes_put(
        &w->keys, plan_op_first(bytes_of(k->body.data + before, k->body.len - before)).key, end);
}

int writer_add(struct writer *w, const struct plan_op *op)
{
    if (op->guard != PLAN_OP_ALWAYS && map_bytes_get(&w->keys, op->key) != NULL) {
        if (w->skips_unmet) return w->rc;
        (void)writer_flush(w);
        w->key_was_repeated = true;
    }
    int rc = make_space(w, plan_op_size_max(op));
    if (rc == 0) rc = append(w, op);
    return rc < 0 ? writer_fail(w, CLI_ERROR, rc) : 0;
}

int writer_require(struct writer *w, const struct plan_op *op)
{
    ASSERT(w->mode == WRITER_ATOMIC);
    int rc = make_space(w, 0);
    if (rc == 0) rc = plan_op_put_guard(op, &w->filling->body);
    return rc < 0 ? writer_fail(w, CLI_ERROR, rc) : 0;
}

int writer_prefer(struct writer *w, const struct plan_op *op)
{
    ASSERT(w->filling == NULL || w->filling->body.len == w->optional_bytes);
    if (w->optional_bytes >= BATCH_BYTES) return w->rc;
    const int rc = writer_require(w, op);
    if (rc == 0) w->optional_bytes = w->filling->body.len;
    return rc;
}

int writer_flush(struct writer *w)
{
    send_filling(w);
    if (w->filling != NULL && w->filling->count > 0)
        (void)fail_at(w, number_of(w->filling, 0), 0, 0, NULL);
    drain(w);
    return w->rc;
}

int writer_wait(struct writer *w, int fd)
{
    while (!stopped(w) && !input_ready(fd, 0)) {
        /* A producer that is only a little slower than the server must not cause small batches. */
        if (w->flight_count == 0 && !input_ready(fd, w->filling != NULL ? PAUSE_MS : 0))
            send_filling(w);
        if (w->flight_count > 0) {
            pump(w, POLL_NS);
        } else if (w->filling == NULL && input_ready(fd, SIGNAL_POLL_MS)) {
            /* Notices that the connection has ended before it is written to. */
            client_poll(w->client);
        }
    }
    return w->rc;
}

void writer_init(struct writer *w)
{
    const bool atomic = w->mode == WRITER_ATOMIC;
    map_bytes_init(&w->keys, &os_heap, ctl_now_ns());
    if (w->keys_max == 0 || atomic) w->keys_max = INT32_MAX;
    w->any_size |= atomic;
    w->batches = alloc_zero(&os_heap, WINDOW * sizeof *w->batches);
    if (w->batches == NULL) (void)writer_fail(w, CLI_ERROR, E_NOMEM);
    for (size_t i = 0; w->batches != NULL && i < WINDOW; i++) {
        struct writer_batch *k = &w->batches[i];
        k->w = w;
        buf_init(&k->body, &os_heap, atomic ? INPUT_REQUEST_BYTES_MAX : BODY_BYTES_MAX);
        buf_init(&k->distinct, &os_heap, BODY_BYTES_MAX);
        buf_init(&k->numbers, &os_heap, BODY_BYTES_MAX);
    }
    if (is_timed(w) && w->ctl->globals.command_timeout_ns <= 0)
        (void)writer_fail(w, ctl_fail_as(w->ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, w->em),
                          E_DEADLINE_EXCEEDED);
}

void writer_deinit(struct writer *w)
{
    if (w->batches == NULL) return;
    for (size_t i = 0; i < WINDOW; i++) {
        buf_deinit(&w->batches[i].body);
        buf_deinit(&w->batches[i].distinct);
        buf_deinit(&w->batches[i].numbers);
    }
    alloc_free(&os_heap, w->batches, WINDOW * sizeof *w->batches);
    map_bytes_deinit(&w->keys);
}
