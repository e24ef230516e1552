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
 * What goes wrong is told by its line. A batch that the server refuses was not applied at all; it
 * is then sent in smaller pieces, which finds the server's limit or the key that is to blame. Where
 * nobody can know whether a batch was applied (the connection broke under it), this is said, and
 * nothing is sent twice: somebody else may have written meanwhile. */
#include "bulk.h"

#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "../key_call.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/map.h"
#include "bulk_op.h"
#include "os/clock.h"
#include "os/heap.h"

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

enum { MEMORY_PAUSE_MS = 20, MEMORY_PAUSES_MAX = 100 /* for one key */ };

struct bulk;

struct batch;

/* One txn of a batch. No key is in two parts. */
struct part {
    struct batch *k;
    struct bytes ops;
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
    struct bulk_result *result;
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
    errmsg_set(b->em, "%s", text);
    if (b->o->sorted == NULL) errmsg_prefix(b->em, "%s %llu", record(b), (unsigned long long)line);
}

/* Consecutive operations of a batch. */
struct piece {
    struct bytes ops;
    size_t first, count;
};

/* As fail_at(), for a piece that has failed with `st`. `sure`: it has not been applied. */
static void fail_request(const struct batch *k, struct piece piece, int rc,
                         const struct client_status *st, bool sure)
{
    struct bulk *b = k->b;
    struct errmsg later = {""};
    struct errmsg *em = b->failed ? &later : b->em;
    (void)ctl_fail(b->ctl, rc, st, em);
    if (b->o->sorted != NULL) {
        key_blame(em, bulk_op_key(b->o, piece.ops));
    } else if (!sure) {
        errmsg_set(em, "%.512s (records up to %s %llu may or may not have been written)", em->text,
                   record(b), (unsigned long long)line_of(k, piece.first + piece.count - 1));
    }
    fail_at(b, line_of(k, piece.first), CLI_ERROR, em->text);
}

/* --- batches ------------------------------------------------------------------------------------------- */

/* Returns whether `op`, an operation of a batch, is the last put of its key so far. */
static bool is_latest(const struct bulk *b, struct bytes op, struct bytes *key)
{
    *key = bulk_op_key(b->o, op);
    return map_bytes_get(&b->keys, *key) == op.data + op.len;
}

/* Fills `distinct`, which add() has reserved. */
static void drop_replaced(struct batch *k)
{
    struct bytes key;
    for (struct bytes rest = buf_bytes(&k->body); k->replaced > 0 && rest.len > 0;) {
        const struct bytes op = bulk_op_take(&rest, 1);
        int rc = is_latest(k->b, op, &key) ? buf_put_bytes(&k->distinct, op) : 0;
        ASSERT(rc == 0);
    }
}

static void batch_reset(struct batch *k)
{
    struct bytes key;
    for (struct bytes rest = buf_bytes(&k->body); k->b->keys.count > 0 && rest.len > 0;) {
        if (is_latest(k->b, bulk_op_take(&rest, 1), &key)) (void)map_bytes_remove(&k->b->keys, key);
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

/* --- sending ------------------------------------------------------------------------------------------- */

/* Of the failures of several parts, one that leaves the outcome unknown counts. */
static void note_failure(struct batch *k, int rc, const struct client_status *st, bool unprocessed)
{
    if (k->rc != 0 && !k->unprocessed && !key_write_refused(k->st.code)) return;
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
    bulk_op_count(k->b->ctl, k->b->o, part->ops, r->answer, k->b->result);
}

/* Starts the parts that have not been applied. What cannot be started fails as a call would. */
static void send(struct batch *k)
{
    struct bulk *b = k->b;
    struct bytes rest = buf_bytes(k->replaced > 0 ? &k->distinct : &k->body);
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
        part->ops = bulk_op_take(&rest, k->follows ? k->part_keys : k->count);
        if (part->applied) continue;
        const struct client_request req = bulk_op_request(b->ctl, b->o, part->ops);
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

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static int send_piece(struct bulk *b, struct piece piece, struct client_status *st)
{
    const struct client_request req = bulk_op_request(b->ctl, b->o, piece.ops);
    struct buf answer;
    buf_init(&answer, &os_heap, BODY_BYTES_MAX);
    int rc = client_unary(b->ctl->client, &req, &answer, st);
    /* A member with a memory limit refuses a large value until it has stored the earlier ones. */
    for (int i = 0; rc == E_MEMORY_LIMIT && piece.count == 1 && i < MEMORY_PAUSES_MAX; i++) {
        if (b->failed || bulk_signals_caught()) break;
        (void)poll(NULL, 0, MEMORY_PAUSE_MS);
        rc = client_unary(b->ctl->client, &req, &answer, st);
    }
    if (rc == 0) {
        bulk_op_count(b->ctl, b->o, piece.ops, buf_bytes(&answer), b->result);
        b->written += piece.count;
    }
    buf_deinit(&answer);
    return rc;
}

/* Sends a refused batch in order, up to the first key that fails. A refused piece is halved. */
static void send_in_pieces(struct batch *k)
{
    struct bulk *b = k->b;
    struct bytes rest = buf_bytes(&k->body);
    struct piece piece = {.count = k->count};
    while (rest.len > 0 && !bulk_signals_caught()) {
        struct client_status st;
        struct bytes after = rest;
        piece.count = smaller(smaller(piece.count, b->batch_max), k->count - piece.first);
        piece.ops = bulk_op_take(&after, piece.count);
        int rc = send_piece(b, piece, &st);
        if (rc == 0) {
            rest = after;
            piece.first += piece.count;
            piece.count *= 2;
        } else if (piece.count > 1 && key_write_refused(st.code)) {
            piece.count = (piece.count + 1) / 2;
            if (rc == E_TOO_MANY_OPS) b->batch_max = piece.count;
        } else {
            fail_request(k, piece, rc, &st, key_write_refused(st.code));
            return;
        }
    }
    if (rest.len > 0) fail_at(b, line_of(k, piece.first), CLI_INTERRUPTED, "interrupted");
}

static void failed(struct batch *k)
{
    bool sure = !k->partly && (k->unsent || k->unprocessed || key_write_refused(k->st.code));
    fail_request(k, (struct piece){buf_bytes(&k->body), 0, k->count}, k->rc, &k->st, sure);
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
    } else if (k->rc == E_MEMORY_LIMIT || (k->count > 1 && key_write_refused(k->st.code))) {
        send_in_pieces(k);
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
    size_t bytes = bulk_op_size(b->o, p);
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
    if (rc == 0) rc = bulk_op_put(b->o, p, &k->body);
    if (rc < 0) return rc;
    k->count++;
    const struct bytes op = bytes_of(k->body.data + k->body.len - bytes, bytes);
    if (!b->o->keys_only || b->o->condition != BULK_ALWAYS)
        note_put(b, k, bulk_op_key(b->o, op), replaces);
    return 0;
}

/* --- the whole ----------------------------------------------------------------------------------------------- */

static void read_all(struct bulk *b)
{
    struct errmsg why = {""};
    struct cli_pair pair = {.lease = 0};
    int rc = 0;
    while (!b->failed && (rc = bulk_next(&b->in, &pair, &why)) > 0) {
        if (b->o->condition != BULK_ALWAYS && map_bytes_get(&b->keys, pair.key) != NULL) {
            if (!b->o->lists_conflicts) continue;
            /* The condition of a repeated key depends on the outcome of its earlier record. */
            send_filling(b);
            drain(b);
        }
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

static const char *done_with(const struct bulk_opts *o)
{
    if (o->keys_only) return "submitted for deletion";
    if (o->condition == BULK_IF_ABSENT) return "written or present";
    return o->condition == BULK_ALWAYS ? "written" : "written or in conflict";
}

/* `next` is the first record that may not have been written. */
static void tell_failure(struct ctl *ctl, const struct bulk_in *in, uint64_t written, uint64_t next)
{
    if (in->o->sorted != NULL) {
        cli_printf(&ctl->err, "at least %llu key(s) were %s; run the import again to finish it\n",
                   (unsigned long long)written, done_with(in->o));
        (void)cli_out_flush(&ctl->err);
        return;
    }
    if (next <= in->o->skip) next = in->o->skip + 1;
    cli_printf(&ctl->err, "%llu %s %s, including all before %s %llu; continue with --skip %llu\n",
               (unsigned long long)written, written == 1 ? "key was" : "keys were",
               done_with(in->o), bulk_record_name(in), (unsigned long long)next,
               (unsigned long long)next - 1);
    (void)cli_out_flush(&ctl->err);
}

int bulk_report(struct ctl *ctl, const struct bulk_result *written,
                const struct bulk_result *deleted, struct errmsg *em)
{
    const struct bulk_result w = written != NULL ? *written : (struct bulk_result){0};
    const struct bulk_result d = deleted != NULL ? *deleted : (struct bulk_result){0};
    const int64_t revision = w.revision > d.revision ? w.revision : d.revision;
    struct cli_out *out = &ctl->out;
    if (ctl->printer.format == CLI_SIMPLE) {
        cli_printf(out, "%" PRIu64 "\n", w.changed + d.changed);
    } else if (ctl->printer.format == CLI_FIELDS) {
        if (written != NULL) cli_printf(out, "\"Written\" : %" PRIu64 "\n", w.changed);
        if (deleted != NULL) cli_printf(out, "\"Deleted\" : %" PRIu64 "\n", d.changed);
        cli_printf(out, "\"Revision\" : %" PRId64 "\n", revision);
    } else {
        struct json_writer json = cli_json_begin(out);
        if (written != NULL) json_put_uint(&json, "written", w.changed);
        if (deleted != NULL) json_put_uint(&json, "deleted", d.changed);
        json_put_int(&json, "revision", revision);
        cli_json_end(out, &json);
    }
    if (w.conflicts + d.conflicts == 0) return CLI_OK;
    return cli_fail(em, CLI_CONDITION_FALSE,
                    "%" PRIu64 " key(s) had a conflict, and were left as they are",
                    w.conflicts + d.conflicts);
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

int bulk_check_format(const struct ctl *ctl, struct errmsg *em)
{
    if (ctl->printer.format != CLI_PROTOBUF && ctl->printer.format != CLI_TABLE) return CLI_OK;
    return cli_fail(em, CLI_BAD_FEATURE, "this output format is not supported with keys in bulk");
}

int bulk_send(struct ctl *ctl, const struct bulk_opts *o, struct bulk_result *result,
              struct errmsg *em)
{
    if (ctl->globals.command_timeout_ns <= 0) {
        tell_failure(ctl, &(struct bulk_in){.o = o}, 0, 1);
        return ctl_fail_as(ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, em);
    }
    struct bulk *b = arena_zero(&ctl->arena, sizeof *b);
    if (b == NULL) return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
    b->ctl = ctl;
    b->o = o;
    b->em = em;
    b->result = result;
    bulk_init(b);
    bulk_signals_catch(ctl->client);
    read_all(b);
    if (b->shows) cli_put(&ctl->err, "\r");
    /* A put that a later one has replaced counts too. */
    if (!o->keys_only && o->condition == BULK_ALWAYS) result->changed = b->written;
    if (stopped(b)) tell_failure(ctl, &b->in, b->written, b->first_unsure);
    bulk_signals_release();
    bulk_deinit(b);
    return b->status;
}

int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em)
{
    struct bulk_result result = {0};
    int status = ctl->client == NULL ? ctl_connect(ctl, call, em) : CLI_OK;
    if (status != CLI_OK) tell_failure(ctl, &(struct bulk_in){.o = o}, 0, 1);
    if (status == CLI_OK) status = bulk_check_format(ctl, em);
    if (status == CLI_OK) status = bulk_send(ctl, o, &result, em);
    if (status != CLI_OK) return status;
    return o->keys_only ? bulk_report(ctl, NULL, &result, em) : bulk_report(ctl, &result, NULL, em);
}

static enum bulk_condition condition_of(const struct cli_bulk_values *v)
{
    return v->if_absent ? BULK_IF_ABSENT : v->if_unchanged ? BULK_IF_UNCHANGED : BULK_ALWAYS;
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
        return cli_fail(
            em, CLI_BAD_ARGS,
            "with keys from stdin, %s accepts only %s`--if-unchanged`, `--batch` and `--skip`",
            name,
            out->keys_only
                ? ""
                : "`--lease`, `--ignore-lease`, `--no-leases`, `--ttl`, `--if-absent`, ");
    if (v->batch < 1 || v->batch > BATCH_KEYS_MAX)
        return cli_fail(em, CLI_BAD_ARGS, "`--batch` must be from 1 to %d", (int)BATCH_KEYS_MAX);
    if (v->skip < 0) return cli_fail(em, CLI_BAD_ARGS, "`--skip` must not be negative");
    out->form = v->stdin0   ? BULK_NULS
                : v->escape ? BULK_ESCAPED
                : v->lines  ? BULK_LINES
                            : BULK_JSONL;
    out->condition = condition_of(v);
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
