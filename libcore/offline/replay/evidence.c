/* Reading requests without applying them; see evidence.h. */
#include "offline/replay/evidence.h"

#include "alarm/alarm.h"
#include "auth/auth.h"
#include "base/err.h"
#include "offline/db_rows.h"
#include "offline/replay/log.h"
#include "pb/raftpb.h"
#include "pb/wire.h"

/* Field numbers of InternalRaftRequest, TxnRequest, RequestOp, PutRequest and RangeRequest. */
enum { REQUEST_ID = 1, HEADER = 100, CLUSTER_VERSION = 1300, MEMBER_ATTRIBUTES = 1301 };
enum { PUT = 4, DELETE = 5, TXN = 6, GRANT = 8, REVOKE = 9, CHECKPOINT = 11, LOGIN = 1012 };
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3 };
enum { OP_RANGE = 1, OP_PUT = 2, OP_DELETE = 3, OP_TXN = 4 };
enum { PUT_KEY = 1, PUT_VALUE = 2, PUT_PREV_KV = 4, PUT_IGNORE_VALUE = 5, PUT_IGNORE_LEASE = 6 };
enum { RANGE_REVISION = 4 };
enum { HEADER_USER = 2, DELETE_KEY = 1, DELETE_END = 2 };
enum { TXN_DEPTH_MAX = 32 };

/* Returns the field that holds a client's request; its number is 0 if the entry has none. */
static struct pb_field request_of(int64_t type, struct bytes data)
{
    struct pb_reader r = pb_reader_of(data);
    struct pb_field f;
    while (type == PB_ENTRY_NORMAL && pb_next(&r, &f) > 0) {
        if (f.number != REQUEST_ID && f.number != HEADER && f.number != CLUSTER_VERSION &&
            f.number != MEMBER_ATTRIBUTES)
            return f;
    }
    return (struct pb_field){.number = 0};
}

bool offline_wal_is_quiet(const struct wal_opts *o, const char *dir, raft_index from, raft_index to)
{
    struct offline__replay_log rl;
    struct pb_entry e = {.index = from};
    struct errmsg ignored = {""};
    bool quiet = offline__replay_log_open(&rl, o, dir, from, &ignored) == 0 && rl.start_term != 0 &&
                 (to <= from || to <= rl.last);
    if (quiet) wal_log_rewind(&rl.reader, from);
    while (quiet && e.index < to)
        quiet = wal_log_next(&rl.reader, &e, NULL, NULL) == 0 &&
                request_of(e.type, e.data).number == 0;
    offline__replay_log_close(&rl);
    return quiet;
}

bool offline_wal_has_gap(const struct wal_opts *o, const char *dir, raft_index from)
{
    struct offline__replay_log rl;
    struct errmsg ignored = {""};
    const bool has_gap = offline__replay_log_open(&rl, o, dir, from, &ignored) == 0 &&
                         rl.gap.text[0] != '\0';
    offline__replay_log_close(&rl);
    return has_gap;
}

/* --- who has requested what ------------------------------------------------------------------- */

static struct bytes bytes_field(struct bytes message, uint32_t number)
{
    struct pb_reader r = pb_reader_of(message);
    struct pb_field f;
    struct bytes last = BYTES_EMPTY;
    while (pb_next(&r, &f) > 0) {
        if (f.number == number && f.wire == PB_WIRE_LEN) last = f.data;
    }
    return last;
}

struct bytes offline_wal_user(struct bytes data)
{
    return bytes_field(bytes_field(data, HEADER), HEADER_USER);
}

bool offline_wal_ends_lease(struct bytes data)
{
    return request_of(PB_ENTRY_NORMAL, data).number == REVOKE;
}

int offline_wal_deletions(struct bytes data,
                          int (*each)(void *arg, struct bytes key, struct bytes end), void *arg)
{
    struct pb_reader txns[TXN_DEPTH_MAX] = {pb_reader_of(bytes_field(data, TXN))};
    struct bytes deletion = bytes_field(data, DELETE);
    int rc = 0;
    for (size_t depth = 1; rc == 0 && depth > 0;) {
        struct pb_field op;
        if (deletion.len > 0)
            rc = each(arg, bytes_field(deletion, DELETE_KEY), bytes_field(deletion, DELETE_END));
        deletion = BYTES_EMPTY;
        if (pb_next(&txns[depth - 1], &op) <= 0) {
            depth--;
        } else if (op.number != TXN_COMPARE && op.wire == PB_WIRE_LEN) {
            if (depth == TXN_DEPTH_MAX) return E_UNSUPPORTED;
            deletion = bytes_field(op.data, OP_DELETE);
            txns[depth++] = pb_reader_of(bytes_field(op.data, OP_TXN));
        }
    }
    return rc;
}

/* --- whether a transaction depends on the keys ------------------------------------------------ */

static bool has_field(struct bytes message, uint32_t number)
{
    return pb_first(message, number).number != 0;
}

static bool op_is_conditional(struct bytes message)
{
    const struct pb_field op = pb_first(message, 0);
    if (op.wire != PB_WIRE_LEN) return false;
    if (op.number == OP_RANGE) return has_field(op.data, RANGE_REVISION);
    if (op.number != OP_PUT) return op.number == OP_TXN;
    return has_field(op.data, PUT_IGNORE_VALUE) || has_field(op.data, PUT_IGNORE_LEASE);
}

bool offline_wal_is_conditional(int64_t type, struct bytes data)
{
    const struct pb_field request = request_of(type, data);
    struct pb_field f;
    if (request.number != TXN || request.wire != PB_WIRE_LEN) return false;
    for (struct pb_reader r = pb_reader_of(request.data); pb_next(&r, &f) > 0;) {
        if (f.number == TXN_COMPARE) return true;
        if (f.number == TXN_SUCCESS && f.wire == PB_WIRE_LEN && op_is_conditional(f.data))
            return true;
    }
    return false;
}

/* --- whether the WAL has made the snapshot's last revision ------------------------------------ */

struct inquiry {
    const struct pb_kv *newest; /* the first change of that revision; NULL unless it is a put */
    bool auth;                  /* any request may have been denied */
    bool explained;             /* some entry may have made that revision */
    enum offline_wal_fit fit;
};

struct effect {
    bool explains; /* the request may have made the last revision */
    bool puts;     /* it has a put that needs neither a lease nor the key */
    bool may_fail;
};

static void weigh_put(const struct inquiry *q, struct bytes request, struct effect *e)
{
    struct pb_kv put = {.lease = 0};
    struct pb_field f;
    bool plain = true;
    bool keeps_value = false;
    for (struct pb_reader r = pb_reader_of(request); pb_next(&r, &f) > 0;) {
        if (f.number <= PUT_VALUE && f.wire == PB_WIRE_LEN) {
            *(f.number == PUT_KEY ? &put.key : &put.value) = f.data;
        } else {
            plain &= f.number == PUT_PREV_KV;
            keeps_value |= f.number == PUT_IGNORE_VALUE;
        }
    }
    e->explains |= q->newest != NULL && bytes_eq(put.key, q->newest->key) &&
                   (keeps_value || bytes_eq(put.value, q->newest->value));
    e->puts |= plain;
    e->may_fail |= !plain;
}

static void weigh_txn(const struct inquiry *q, struct bytes request, struct effect *e)
{
    struct pb_field f;
    struct pb_field op;
    for (struct pb_reader r = pb_reader_of(request); pb_next(&r, &f) > 0;) {
        e->may_fail |= f.number != TXN_SUCCESS;
        if ((f.number != TXN_SUCCESS && f.number != TXN_FAILURE) || f.wire != PB_WIRE_LEN) continue;
        for (struct pb_reader ops = pb_reader_of(f.data); pb_next(&ops, &op) > 0;) {
            if (op.number == OP_PUT && op.wire == PB_WIRE_LEN) weigh_put(q, op.data, e);
            e->explains |= op.number >= OP_TXN || (op.number == OP_DELETE && q->newest == NULL);
            e->may_fail |= op.number != OP_PUT && op.number != OP_DELETE;
        }
    }
}

static void weigh_entry(struct inquiry *q, const struct pb_entry *entry)
{
    const struct pb_field request = request_of(entry->type, entry->data);
    struct effect e = {.may_fail = q->auth};
    if (request.number == 0 || request.wire != PB_WIRE_LEN) return;
    switch (request.number) {
    case PUT: weigh_put(q, request.data, &e); break;
    case TXN: weigh_txn(q, request.data, &e); break;
    case DELETE:
    case REVOKE: e.explains = q->newest == NULL; break;
    case GRANT:
    case CHECKPOINT:
    case LOGIN: break;
    /* Earlier puts may have met an alarm or authentication, or are compacted away. */
    default: q->fit = OFFLINE_WAL_MAY_FIT;
    }
    if (e.explains) {
        q->explained = true;
        q->fit = OFFLINE_WAL_MAY_FIT;
    } else if (e.puts && q->fit != OFFLINE_WAL_DIFFERS && !(e.may_fail && q->explained)) {
        q->fit = e.may_fail ? OFFLINE_WAL_DOUBTFUL : OFFLINE_WAL_DIFFERS;
    }
}

static enum offline_wal_fit inquire(struct inquiry *q, struct offline__replay_log *rl,
                                    raft_index index)
{
    struct pb_entry e = {.index = rl->reader.log.first - 1};
    wal_log_rewind(&rl->reader, e.index);
    while (e.index < index) {
        if (wal_log_next(&rl->reader, &e, NULL, NULL) < 0) return OFFLINE_WAL_MAY_FIT;
        weigh_entry(q, &e);
        /* A tool may have changed the store at a snapshot. */
        if (e.index == rl->snapshot) q->fit = OFFLINE_WAL_MAY_FIT;
    }
    return q->fit;
}

static bool accepts_puts(const struct alloc *a, const struct backend *b, struct backend_read *read,
                         bool *with_auth)
{
    struct alarms *alarms = NULL;
    struct auth *auth = NULL;
    struct errmsg ignored = {""};
    const bool accepts = alarm_load(a, b, read, &alarms, &ignored) == 0 &&
                         auth_load(a, b, read, &auth, &ignored) == 0 && alarm_count(alarms) == 0;
    *with_auth = accepts && auth_enabled(auth);
    alarm_unref(alarms);
    auth_unref(auth);
    return accepts;
}

enum offline_wal_fit offline_wal_fit(struct offline__replay_log *rl, struct offline_db *snapshot,
                                     raft_index index, int64_t latest)
{
    const struct offline_opts *o = offline_db_opts(snapshot);
    const struct backend *b = offline_db_face(snapshot);
    const struct offline__rev revision = {.main = latest};
    uint8_t key[OFFLINE_REV_TOMB_BYTES];
    struct backend_read *read = NULL;
    struct errmsg ignored = {""};
    struct pb_kv newest = {.lease = 0};
    struct inquiry q = {.fit = OFFLINE_WAL_MAY_FIT};
    struct bytes row;
    if (b->read_begin(b->arg, &read, &ignored) < 0) return OFFLINE_WAL_MAY_FIT;
    int rc = accepts_puts(o->alloc, b, read, &q.auth) ? 0 : E_UNSUPPORTED;
    if (rc == 0) rc = b->get(read, TABLE_KEY, offline__rev_key(&revision, key), &row);
    if (rc == 0) rc = pb_kv_decode(row, &newest);
    if (rc == 0) q.newest = &newest;
    /* No entry makes the first revision, or the empty row of --bump-revision. */
    q.explained = latest <= 1 || (rc == 0 && newest.key.len == 0);
    if (rc == 0 || rc == E_NOTFOUND) q.fit = inquire(&q, rl, index);
    b->read_end(read);
    return q.fit;
}
