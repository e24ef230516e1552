/* put and del in bulk: batches, several under way at once.
 *
 * A batch is one txn, so that many keys share a revision and a sync of the WAL; several batches are
 * in flight while the next is read. Of a key given twice the later value counts. A txn cannot put a
 * key twice, so within a batch only its last put is sent. Servers may apply calls in any order, so
 * a batch that repeats a key of a batch in flight waits until those have been answered. Such a
 * batch takes up to WINDOW times as many keys, and is sent as that many txns at once: otherwise an
 * input that cycles through a few hundred keys would wait for a sync after every txn.
 *
 * While there is nothing to read, answers are taken, so that none runs into its time behind a slow producer; and once all are there
 * and the producer pauses, a batch that is not full goes out, too: who pipes in single keys now and then sees them arrive.
 *
 * What goes wrong is told by its line. A batch that the server refuses was not applied at all; its keys are then sent one by
 * one, which finds the one that is to blame. Where nobody can know whether a batch was applied (the connection broke
 * under it), this is said, and nothing is sent twice: somebody else may have written meanwhile. */
#include "bulk.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/map.h"
#include "os/clock.h"
#include "os/heap.h"
#include "pb/wire.h"

enum {
    WINDOW = 16,                 /* batches under way */
    BATCH_BYTES = 512 * 1024,    /* of a batch of more than one key; servers take 1.5 MiB */
    BATCH_KEYS_MAX = 100 * 1000, /* --batch; servers take 128 unless told otherwise */
    BODY_BYTES_MAX = INT32_MAX,
    PAUSE_MS = 10,             /* of the producer, after which a batch goes out that is not full */
    LOOK_NS = 5 * 1000 * 1000, /* between two looks at the input, while answers are to come */
    SIGNAL_POLL_MS = 100,      /* longest wait for input without a check for signals */
    GRACE_NS = 2000 * 1000 * 1000, /* for the responses in flight after a signal */
    SHOW_NS = 500 * 1000 * 1000    /* between two looks at the progress, on a terminal */
};

/* Field numbers of the messages that are written here. */
enum {
    TXN_COMPARE = 1,
    TXN_SUCCESS = 2,
    COMPARE_TARGET = 2,
    COMPARE_KEY = 3,
    COMPARE_CREATE_REVISION = 5,
    OP_TXN = 4,
    OP_PUT = 2,
    OP_DELETE = 3,
    KEY = 1,
    VALUE = 2,
    LEASE = 3,
    IGNORE_LEASE = 6
};

struct bulk;

struct batch;

/* One txn of a batch. No key is in two parts. */
struct part {
    struct batch *k;
    bool applied;
};

struct batch {
    uint64_t login; /* client_login_count() when it was sent */
    struct bulk *b;
    struct buf body;     /* a TxnRequest; never moved while it has keys */
    struct buf lines;    /* uint64_t: the record of each key */
    struct buf distinct; /* `body` without the replaced puts, when there are any */
    size_t count;
    size_t replaced; /* puts that a later one of this batch replaces */
    bool follows;    /* it has a key of an earlier batch that was in flight */
    struct part parts[WINDOW];
    size_t part_keys; /* the most keys of a part */
    size_t calls;     /* parts that await their answer */
    bool partly;      /* a part has been applied */
    bool under_way, answered;
    bool unsent; /* could not even be started */
    struct client_retry retry;
    int rc;
    struct client_status st;
    bool unprocessed;
};

struct bulk {
    struct ctl *ctl;
    const struct bulk_opts *o;
    struct bulk_in in;
    struct batch batches[WINDOW];
    struct batch *filling;
    struct map_bytes keys; /* of unanswered puts, to the end of the key's last put */
    size_t under_way;
    size_t batch_max;
    uint64_t written; /* puts, or delete requests, that are done */
    int64_t changed;  /* keys that were deleted, or with --if-absent created */
    int64_t revision;
    bool failed;
    uint64_t first_unsure; /* the first record that may not be written, once failed */
    int status;
    struct errmsg *em;
    bool shows;
    uint64_t shown_ns;
    uint64_t signal_ns; /* when a signal was noticed; 0: none */
};

/* --- failing ------------------------------------------------------------------------------------------ */

static const char *record(const struct bulk *b)
{
    return bulk_record_name(&b->in);
}

static uint64_t line_of(const struct batch *k, size_t i)
{
    uint64_t line = 0;
    ASSERT(i < k->count);
    memcpy(&line, k->lines.data + i * sizeof line, sizeof line);
    return line;
}

/* Notes the first failure; of further ones only how early they are. */
static void fail_at(struct bulk *b, uint64_t line, int status, const char *text)
{
    if (!b->failed || line < b->first_unsure) b->first_unsure = line;
    if (b->failed) return;
    b->failed = true;
    b->status = status;
    errmsg_set(b->em, "%s %llu: %s", record(b), (unsigned long long)line, text);
}

/* As fail_at(), for a request that has failed with `st`; `remark` follows its text. */
static void fail_request(struct bulk *b, uint64_t line, int rc, const struct client_status *st,
                         const char *remark)
{
    struct errmsg later = {""};
    struct errmsg *em = b->failed ? &later : b->em;
    (void)ctl_fail(b->ctl, rc, st, em);
    errmsg_set(em, "%.512s%s", em->text, remark);
    fail_at(b, line, CLI_ERROR, em->text);
}

/* --- batches ------------------------------------------------------------------------------------------- */

/* Returns whether `op`, an operation of a batch, is the last put of its key so far. */
static bool is_latest(const struct bulk *b, struct bytes op, struct bytes *key)
{
    struct pb_reader in = pb_reader_of(op);
    struct pb_field f;
    if (pb_next(&in, &f) <= 0) return false;
    in = pb_reader_of(f.data);
    if (pb_next(&in, &f) <= 0) return false;
    if (b->o->if_absent) in = pb_reader_of(f.data); /* the comparison, which begins with the key */
    if (b->o->if_absent && pb_next(&in, &f) <= 0) return false;
    *key = f.data;
    return map_bytes_get(&b->keys, *key) == op.data + op.len;
}

/* Fills `distinct`, which add() has reserved. */
static void drop_replaced(struct batch *k)
{
    struct pb_reader r = pb_reader_of(buf_bytes(&k->body));
    struct pb_field op;
    struct bytes key;
    while (k->replaced > 0 && pb_next(&r, &op) > 0) {
        int rc = is_latest(k->b, op.data, &key) ? pb_put_bytes(&k->distinct, TXN_SUCCESS, op.data)
                                                : 0;
        ASSERT(rc == 0);
    }
}

static void batch_reset(struct batch *k)
{
    struct pb_reader r = pb_reader_of(buf_bytes(&k->body));
    struct pb_field op;
    struct bytes key;
    while (k->b->keys.count > 0 && pb_next(&r, &op) > 0) {
        if (is_latest(k->b, op.data, &key)) (void)map_bytes_remove(&k->b->keys, key);
    }
    buf_reset(&k->distinct);
    k->replaced = 0;
    k->follows = k->partly = false;
    memset(k->parts, 0, sizeof k->parts);
    buf_reset(&k->body);
    buf_reset(&k->lines);
    k->count = 0;
    k->retry = (struct client_retry){.repeat = CLIENT_REPEAT_REFUSED};
    k->under_way = k->answered = false;
}

static size_t request_size(const struct bulk *b, const struct cli_pair *p, int64_t lease)
{
    size_t n = pb_len_size(KEY, p->key.len);
    if (b->o->keys_only) return n;
    if (p->value.len > 0) n += pb_len_size(VALUE, p->value.len);
    if (lease != 0) n += pb_uint_size(LEASE, (uint64_t)lease);
    if (b->o->ignore_lease) n += pb_uint_size(IGNORE_LEASE, 1);
    return n;
}

static int64_t lease_of(const struct bulk *b, const struct cli_pair *p)
{
    if (b->o->lease != 0) return b->o->lease;
    return b->o->no_leases || b->o->ignore_lease ? 0 : p->lease;
}

static size_t compare_size(struct bytes key)
{
    return pb_len_size(COMPARE_KEY, key.len) + pb_uint_size(COMPARE_TARGET, 1) +
           pb_uint_size(COMPARE_CREATE_REVISION, 0);
}

/* Returns the size of the txn that runs an operation of `op_bytes` if `key` is absent. */
static size_t guard_size(struct bytes key, size_t op_bytes)
{
    return pb_len_size(TXN_COMPARE, compare_size(key)) + pb_len_size(TXN_SUCCESS, op_bytes);
}

/* Writes that txn, up to the operation. */
static int put_guard(struct buf *body, struct bytes key, size_t op_bytes)
{
    size_t size = guard_size(key, op_bytes);
    int rc = pb_put_len(body, TXN_SUCCESS, pb_len_size(OP_TXN, size));
    if (rc == 0) rc = pb_put_len(body, OP_TXN, size);
    if (rc == 0) rc = pb_put_len(body, TXN_COMPARE, compare_size(key));
    if (rc == 0) rc = pb_put_bytes(body, COMPARE_KEY, key);
    if (rc == 0)
        rc = pb_put_uint(body, COMPARE_TARGET, ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE);
    return rc == 0 ? pb_put_uint(body, COMPARE_CREATE_REVISION, 0) : rc;
}

/* Writes the pair behind the others; there is room. */
static int put_op(const struct bulk *b, struct buf *body, const struct cli_pair *p,
                  struct bytes *key)
{
    int64_t lease = lease_of(b, p);
    size_t size = request_size(b, p, lease);
    uint32_t kind = b->o->keys_only ? OP_DELETE : OP_PUT;
    int rc = b->o->if_absent ? put_guard(body, p->key, pb_len_size(kind, size)) : 0;
    if (rc == 0) rc = pb_put_len(body, TXN_SUCCESS, pb_len_size(kind, size));
    if (rc == 0) rc = pb_put_len(body, kind, size);
    size_t start = body->len;
    if (rc == 0) rc = pb_put_bytes(body, KEY, p->key);
    *key = bytes_of(body->data + body->len - p->key.len, p->key.len);
    if (rc < 0 || b->o->keys_only) return rc;
    if (p->value.len > 0) rc = pb_put_bytes(body, VALUE, p->value);
    if (rc == 0 && lease != 0) rc = pb_put_uint(body, LEASE, (uint64_t)lease);
    if (rc == 0 && b->o->ignore_lease) rc = pb_put_uint(body, IGNORE_LEASE, 1);
    ASSERT(rc < 0 || body->len - start == size);
    return rc;
}

static size_t op_size(const struct bulk *b, const struct cli_pair *p)
{
    size_t size = request_size(b, p, lease_of(b, p));
    if (b->o->if_absent) size = guard_size(p->key, pb_len_size(OP_PUT, size));
    return pb_len_size(TXN_SUCCESS, pb_len_size(OP_PUT, size));
}

/* --- sending ------------------------------------------------------------------------------------------- */

/* One key is sent as the request it is, more as a txn. */
static struct bytes inner_of(struct bytes op)
{
    struct pb_reader r = pb_reader_of(op);
    struct pb_field request = {.number = 0};
    return pb_next(&r, &request) > 0 ? request.data : BYTES_EMPTY;
}

static struct client_request single(const struct bulk *b, struct bytes op)
{
    return (struct client_request){.path = b->o->keys_only   ? "/etcdserverpb.KV/DeleteRange"
                                           : b->o->if_absent ? ctl_rpc_txn.path
                                                             : "/etcdserverpb.KV/Put",
                                   .body = inner_of(op),
                                   .timeout_ns = (uint64_t)b->ctl->globals.command_timeout_ns};
}

static struct client_request request_of(const struct batch *k)
{
    struct pb_reader r = pb_reader_of(buf_bytes(&k->body));
    struct pb_field op = {.number = 0};
    if (k->count == 1 && pb_next(&r, &op) > 0) return single(k->b, op.data);
    return (struct client_request){.path = "/etcdserverpb.KV/Txn",
                                   .body = buf_bytes(k->replaced > 0 ? &k->distinct : &k->body),
                                   .timeout_ns = (uint64_t)k->b->ctl->globals.command_timeout_ns};
}

/* Takes the operations of the next part off `rest`. */
static struct bytes next_part(const struct batch *k, struct bytes *rest)
{
    struct bytes part = *rest;
    if (k->follows && k->count > 1) {
        struct pb_reader r = pb_reader_of(*rest);
        struct pb_field op;
        for (size_t i = 0; i < k->part_keys && pb_next(&r, &op) > 0; i++)
            part.len = (size_t)(op.data.data + op.data.len - part.data);
    }
    *rest = bytes_of(rest->data + part.len, rest->len - part.len);
    return part;
}

static bool refused(const struct client_status *st);
static void count_changed(struct bulk *b, struct bytes answer, uint32_t field);

/* Reads revision and numbers of deleted keys: field 1 is the header everywhere, its field 3 the revision. */
static void take_answer(struct bulk *b, struct bytes answer, bool txn)
{
    struct pb_reader r = pb_reader_of(answer);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number == 1 && f.wire == PB_WIRE_LEN) {
            struct pb_reader h = pb_reader_of(f.data);
            struct pb_field in;
            while (pb_next(&h, &in) > 0) {
                if (in.number == 3 && (int64_t)in.value > b->revision)
                    b->revision = (int64_t)in.value;
            }
        } else if (txn && f.number == 3 && f.wire == PB_WIRE_LEN) {
            count_changed(b, f.data, b->o->if_absent ? OP_TXN : OP_DELETE);
        }
    }
    if (!txn) count_changed(b, answer, 0);
}

/* `field`: the answer lies in this field of a ResponseOp; 0: it is the answer. Its field 2 is
 * `deleted` of a delete, and `succeeded` of a txn. */
static void count_changed(struct bulk *b, struct bytes answer, uint32_t field)
{
    struct pb_reader r = pb_reader_of(answer);
    struct pb_field f;
    if (!b->o->keys_only && !b->o->if_absent) return;
    if (field != 0) {
        if (pb_next(&r, &f) <= 0 || f.number != field) return;
        r = pb_reader_of(f.data);
    }
    while (pb_next(&r, &f) > 0) {
        if (f.number == 2 && f.wire == PB_WIRE_VARINT) b->changed += (int64_t)f.value;
    }
}

/* Of the failures of several parts, one that leaves the outcome unknown counts. */
static void note_failure(struct batch *k, int rc, const struct client_status *st, bool unprocessed)
{
    if (k->rc != 0 && !k->unprocessed && !refused(&k->st)) return;
    k->rc = rc;
    k->st = *st;
    k->unprocessed = unprocessed;
}

static void on_done(void *arg, const struct client_result *r)
{
    struct part *part = arg;
    struct batch *k = part->k;
    k->answered = --k->calls == 0;
    if (r->rc != 0) {
        note_failure(k, r->rc, &r->st, r->unprocessed);
        return;
    }
    part->applied = k->partly = true;
    take_answer(k->b, r->answer, k->count > 1);
}

/* Starts the parts that have not been applied. What cannot be started fails as a call would. */
static void send(struct batch *k)
{
    struct bulk *b = k->b;
    struct client_request req = request_of(k);
    struct bytes rest = req.body;
    size_t i = 0;
    k->login = client_login_count(b->ctl->client);
    k->under_way = k->unsent = true;
    k->rc = 0;
    k->calls = 1; /* this function's own, so that an early answer does not end the batch */
    b->under_way++;
    do {
        ASSERT(i < WINDOW);
        struct part *part = &k->parts[i++];
        struct client_status st = {GRPC_OK, ""};
        req.body = next_part(k, &rest);
        if (part->applied) continue;
        part->k = k;
        k->calls++;
        int rc = client_start(b->ctl->client, &req, on_done, part, &st);
        if (rc != 0) {
            k->calls--;
            note_failure(k, rc, &st, rc == E_CLOSED);
            break;
        }
        k->unsent = false;
    } while (rest.len > 0);
    k->answered = --k->calls == 0;
}

/* --- judging answers -------------------------------------------------------------------------------------- */

/* The server has looked at it and said no: nothing of it was done. */
static bool refused(const struct client_status *st)
{
    switch (st->code) {
    case GRPC_INVALID_ARGUMENT:
    case GRPC_NOT_FOUND:
    case GRPC_ALREADY_EXISTS:
    case GRPC_PERMISSION_DENIED:
    case GRPC_RESOURCE_EXHAUSTED:
    case GRPC_FAILED_PRECONDITION:
    case GRPC_OUT_OF_RANGE:
    case GRPC_UNIMPLEMENTED:
    case GRPC_UNAUTHENTICATED: return true;
    case GRPC_OK:
    case GRPC_CANCELED:
    case GRPC_UNKNOWN:
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_ABORTED:
    case GRPC_INTERNAL:
    case GRPC_UNAVAILABLE:
    case GRPC_DATA_LOSS: return false;
    }
    return false;
}

/* Sends the keys of a batch one by one, up to the first that fails. */
static void one_by_one(struct batch *k)
{
    struct bulk *b = k->b;
    struct pb_reader r = pb_reader_of(buf_bytes(&k->body));
    struct pb_field op;
    struct buf answer;
    buf_init(&answer, &os_heap, BODY_BYTES_MAX);
    for (size_t i = 0; i < k->count && pb_next(&r, &op) > 0; i++) {
        const struct client_request req = single(b, op.data);
        struct client_status st;
        if (bulk_signals_caught()) {
            fail_at(b, line_of(k, i), CLI_INTERRUPTED, "interrupted");
            break;
        }
        buf_reset(&answer);
        int rc = client_unary(b->ctl->client, &req, &answer, &st);
        if (rc < 0) {
            fail_request(b, line_of(k, i), rc, &st, "");
            break;
        }
        take_answer(b, buf_bytes(&answer), false);
        b->written++;
    }
    buf_deinit(&answer);
}

static void failed(struct batch *k)
{
    char doubt[128];
    snprintf(doubt, sizeof doubt, " (records up to %s %llu may or may not have been written)",
             record(k->b), (unsigned long long)line_of(k, k->count - 1));
    bool sure = !k->partly && (k->unsent || k->unprocessed || refused(&k->st));
    fail_request(k->b, line_of(k, 0), k->rc, &k->st, sure ? "" : doubt);
}

/* Returns whether the batch should be sent again. One login serves all batches in flight. */
static bool may_send_again(struct batch *k)
{
    struct client *c = k->b->ctl->client;
    struct client_status st = k->st;
    if (k->b->failed) return false;
    if (client_needs_login(c, k->rc) && k->login != client_login_count(c)) return true;
    k->retry.unprocessed = k->unprocessed;
    return client_retry(c, &k->retry, k->rc, &st) == 0;
}

static void judge(struct batch *k)
{
    struct bulk *b = k->b;
    b->under_way--;
    if (k->rc == 0) {
        b->written += k->count;
    } else if (may_send_again(k)) {
        send(k);
        return;
    } else if (k->count > 1 && refused(&k->st)) {
        if (k->rc == E_TOO_MANY_OPS && b->batch_max > 1) b->batch_max = (b->batch_max + 1) / 2;
        one_by_one(k);
    } else {
        failed(k);
    }
    batch_reset(k);
}

static void show(struct bulk *b)
{
    uint64_t now = os_clock.mono_ns(os_clock.arg);
    if (!b->shows || now - b->shown_ns < SHOW_NS) return;
    b->shown_ns = now;
    cli_printf(&b->ctl->err, "\r%llu", (unsigned long long)b->written);
    (void)cli_out_flush(&b->ctl->err);
}

/* Whether there were any. */
static bool judge_answered(struct bulk *b)
{
    bool any = false;
    for (size_t i = 0; i < WINDOW; i++) {
        struct batch *k = &b->batches[i];
        if (!k->under_way || !k->answered) continue;
        any = true;
        judge(k);
    }
    return any;
}

/* Judges what has been answered; waits for an answer when there is none, for so long (0: for ever). */
static void pump(struct bulk *b, uint64_t timeout_ns)
{
    if (b->under_way > 0 && !judge_answered(b)) {
        (void)client_run(b->ctl->client, timeout_ns);
        (void)judge_answered(b);
    }
    show(b);
}

/* Notes a signal as a failure at the record being read. Returns whether the command has failed. */
static bool stopped(struct bulk *b)
{
    if (b->signal_ns == 0 && bulk_signals_caught()) {
        b->signal_ns = os_clock.mono_ns(os_clock.arg);
        fail_at(b, b->in.number, CLI_INTERRUPTED, "interrupted");
    }
    return b->failed;
}

/* Gives up on the batches in flight: they count as not written. */
static void abandon(struct bulk *b)
{
    for (size_t i = 0; i < WINDOW; i++) {
        if (b->batches[i].under_way) fail_at(b, line_of(&b->batches[i], 0), CLI_INTERRUPTED, "");
    }
    b->under_way = 0;
}

static void drain(struct bulk *b)
{
    while (b->under_way > 0) {
        (void)stopped(b);
        if (b->signal_ns != 0 && os_clock.mono_ns(os_clock.arg) - b->signal_ns > GRACE_NS) {
            abandon(b);
        } else {
            pump(b, b->signal_ns != 0 ? LOOK_NS : 0);
        }
    }
}

/* After a failure the batch stays in `filling`, unsent. */
static void send_filling(struct bulk *b)
{
    struct batch *k = b->filling;
    if (k != NULL && k->follows) drain(b);
    if (stopped(b)) return;
    b->filling = NULL;
    if (k == NULL || k->count == 0) return;
    drop_replaced(k);
    /* batch_max may have been lowered since the batch was filled. */
    size_t least = (k->count - k->replaced + WINDOW - 1) / WINDOW;
    k->part_keys = least > b->batch_max ? least : b->batch_max;
    send(k);
    /* The others would wait as long for a server that is not there. */
    if (k->unsent) (void)judge_answered(b);
}

/* Of struct input: while there is nothing to read. */
static bool wait_for_input(void *arg)
{
    struct bulk *b = arg;
    while (!stopped(b) && !input_ready(0)) {
        /* A producer that is only a little slower than the server shall not make many small batches. */
        if (b->under_way == 0 && !input_ready(b->filling != NULL ? PAUSE_MS : 0)) send_filling(b);
        if (b->under_way > 0) {
            pump(b, LOOK_NS);
        } else if (b->filling == NULL && input_ready(SIGNAL_POLL_MS)) {
            /* Whether the connection has ended meanwhile is seen before it is written to. */
            (void)client_run(b->ctl->client, LOOK_NS);
        }
    }
    return !b->failed;
}

/* A batch to fill, of which the first key needs `bytes`. NULL without memory, or when something failed meanwhile. */
static struct batch *free_batch(struct bulk *b, size_t bytes)
{
    for (;;) {
        for (size_t i = 0; i < WINDOW && !b->failed; i++) {
            struct batch *k = &b->batches[i];
            if (k->under_way || k->count > 0) continue;
            size_t need = bytes > BATCH_BYTES ? bytes : BATCH_BYTES;
            if (buf_reserve(&k->body, need) < 0) return NULL;
            return k;
        }
        if (stopped(b)) return NULL;
        pump(b, 0);
    }
}

static bool is_full(const struct bulk *b, const struct batch *k, size_t bytes)
{
    size_t len = k->body.len + bytes;
    size_t keys_max = k->follows && b->batch_max > 1 ? WINDOW * b->batch_max : b->batch_max;
    return k->count - k->replaced >= keys_max || len > k->body.cap || len > BATCH_BYTES;
}

/* Notes that the put which ends the body of `k` is the latest of `key`. Cannot fail after
 * map_bytes_reserve(). */
static void note_put(struct bulk *b, struct batch *k, struct bytes key, bool replaces)
{
    k->follows |= !replaces && map_bytes_get(&b->keys, key) != NULL;
    k->replaced += replaces ? 1 : 0;
    int rc = map_bytes_put(&b->keys, key, k->body.data + k->body.len);
    ASSERT(rc == 0);
}

static int add(struct bulk *b, const struct cli_pair *p)
{
    struct bytes key = BYTES_EMPTY;
    size_t bytes = op_size(b, p);
    if (b->filling != NULL && is_full(b, b->filling, bytes)) send_filling(b);
    if (b->filling == NULL) b->filling = free_batch(b, bytes);
    struct batch *k = b->filling;
    if (b->failed || k == NULL) return b->failed ? 0 : E_NOMEM;
    uintptr_t earlier = (uintptr_t)map_bytes_get(&b->keys, p->key);
    bool replaces = earlier > (uintptr_t)k->body.data &&
                    earlier <= (uintptr_t)k->body.data + k->body.len;
    int rc = map_bytes_reserve(&b->keys, 1);
    if (rc == 0 && replaces) rc = buf_reserve(&k->distinct, BATCH_BYTES);
    if (rc == 0) rc = buf_put(&k->lines, &b->in.number, sizeof b->in.number);
    if (rc == 0) rc = put_op(b, &k->body, p, &key);
    if (rc < 0) return rc;
    k->count++;
    if (!b->o->keys_only) note_put(b, k, key, replaces);
    return 0;
}

/* --- the whole ----------------------------------------------------------------------------------------------- */

static void read_all(struct bulk *b)
{
    struct errmsg why = {""};
    struct cli_pair pair = {.lease = 0};
    int rc = 0;
    while (!b->failed && (rc = bulk_next(&b->in, &pair, &why)) > 0) {
        if (b->o->if_absent && map_bytes_get(&b->keys, pair.key) != NULL) continue;
        rc = add(b, &pair);
        if (rc < 0) break;
        /* It was read and is not in a batch. */
        if (b->failed) fail_at(b, b->in.number, CLI_ERROR, "");
    }
    if (rc < 0 && !b->failed) {
        /* All before it goes out first. */
        send_filling(b);
        drain(b);
        fail_at(b, b->in.number, CLI_BAD_INPUT, why.text[0] != '\0' ? why.text : err_text(rc));
    }
    if (!b->failed) send_filling(b);
    if (b->filling != NULL && b->filling->count > 0)
        fail_at(b, line_of(b->filling, 0), CLI_ERROR, "");
    drain(b);
}

/* `next` is the first record that may not have been written. */
static void tell_failure(struct ctl *ctl, const struct bulk_in *in, uint64_t written, uint64_t next)
{
    if (next <= in->o->skip) next = in->o->skip + 1;
    cli_printf(&ctl->err, "%llu %s %s, including all before %s %llu; continue with --skip %llu\n",
               (unsigned long long)written, written == 1 ? "key was" : "keys were",
               in->o->keys_only   ? "submitted for deletion"
               : in->o->if_absent ? "written or present"
                                  : "written",
               bulk_record_name(in), (unsigned long long)next, (unsigned long long)next - 1);
    (void)cli_out_flush(&ctl->err);
}

static int tell(struct bulk *b)
{
    struct cli_out *out = &b->ctl->out;
    const char *name = b->o->keys_only ? "deleted" : "written";
    unsigned long long count = b->o->keys_only || b->o->if_absent ? (unsigned long long)b->changed
                                                                  : b->written;
    switch (b->ctl->printer.format) {
    case CLI_SIMPLE: cli_printf(out, "%llu\n", count); return CLI_OK;
    case CLI_JSON:
    case CLI_JSONL: cli_put_count(out, name, (int64_t)count, b->revision); return CLI_OK;
    case CLI_FIELDS:
        cli_printf(out, "\"%s\" : %llu\n\"Revision\" : %lld\n",
                   b->o->keys_only ? "Deleted" : "Written", count, (long long)b->revision);
        return CLI_OK;
    case CLI_PROTOBUF:
    case CLI_TABLE: break;
    }
    return CLI_BAD_FEATURE;
}

static void bulk_init(struct bulk *b)
{
    bulk_in_init(&b->in, b->o, &b->ctl->err);
    b->in.input.wait = wait_for_input;
    b->in.input.wait_arg = b;
    map_bytes_init(&b->keys, &os_heap, os_clock.mono_ns(os_clock.arg));
    for (size_t i = 0; i < WINDOW; i++) {
        struct batch *k = &b->batches[i];
        k->b = b;
        buf_init(&k->body, &os_heap, BODY_BYTES_MAX);
        buf_init(&k->distinct, &os_heap, BODY_BYTES_MAX);
        buf_init(&k->lines, &os_heap, BODY_BYTES_MAX);
    }
    b->batch_max = b->o->batch;
    b->shows = isatty(STDERR_FILENO) == 1;
    b->shown_ns = os_clock.mono_ns(os_clock.arg);
}

static void bulk_deinit(struct bulk *b)
{
    for (size_t i = 0; i < WINDOW; i++) {
        buf_deinit(&b->batches[i].body);
        buf_deinit(&b->batches[i].distinct);
        buf_deinit(&b->batches[i].lines);
    }
    map_bytes_deinit(&b->keys);
    bulk_in_deinit(&b->in);
}

int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em)
{
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) {
        tell_failure(ctl, &(struct bulk_in){.o = o}, 0, 1);
        return status;
    }
    if (ctl->printer.format == CLI_PROTOBUF || ctl->printer.format == CLI_TABLE)
        return cli_fail(em, CLI_BAD_FEATURE,
                        "this output format is not supported with keys from stdin");
    if (ctl->globals.command_timeout_ns <= 0) {
        tell_failure(ctl, &(struct bulk_in){.o = o}, 0, 1);
        return ctl_fail_as(ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, em);
    }
    struct bulk *b = arena_zero(&ctl->arena, sizeof *b);
    if (b == NULL) return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
    b->ctl = ctl;
    b->o = o;
    b->em = em;
    bulk_init(b);
    bulk_signals_catch(ctl->client);
    read_all(b);
    if (b->shows) cli_put(&ctl->err, "\r");
    if (b->failed) {
        tell_failure(ctl, &b->in, b->written, b->first_unsure);
        status = b->status;
    } else {
        status = tell(b);
    }
    (void)cli_out_flush(&ctl->out);
    bulk_signals_release();
    bulk_deinit(b);
    return status;
}

int bulk_opts_of(const struct cli_bulk_values *v, const struct cli_words *args, const char *name,
                 bool other, struct bulk_opts *out, struct errmsg *em)
{
    if (v->stdin0 + (v->jsonl || v->base64) + (v->lines || v->escape) > 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "standard input has one format: choose `--jsonl` (and `--base64`), "
                        "`--stdin0`, `--escape` or `--lines`");
    if (args->count > 0)
        return cli_fail(em, CLI_BAD_ARGS, "%s takes no arguments when keys come from stdin", name);
    if (other)
        return cli_fail(em, CLI_BAD_ARGS,
                        "with keys from stdin, %s accepts only %s`--batch` and `--skip`", name,
                        out->keys_only ? "" : "`--lease`, `--ignore-lease`, `--no-leases`, ");
    if (v->batch < 1 || v->batch > BATCH_KEYS_MAX)
        return cli_fail(em, CLI_BAD_ARGS, "`--batch` must be from 1 to %d", (int)BATCH_KEYS_MAX);
    if (v->skip < 0) return cli_fail(em, CLI_BAD_ARGS, "`--skip` must not be negative");
    out->form = v->stdin0   ? BULK_NULS
                : v->escape ? BULK_ESCAPED
                : v->lines  ? BULK_LINES
                            : BULK_JSONL;
    out->base64 = v->base64;
    out->no_leases = v->no_leases;
    out->batch = (size_t)v->batch;
    out->skip = (uint64_t)v->skip;
    return CLI_OK;
}

bool bulk_wanted(const struct cli_bulk_values *v)
{
    return v->stdin0 || v->jsonl || v->base64 || v->lines || v->escape;
}
