/* Finding the transactions that older releases check less; see old_txn.h. */
#include "v2/old_txn.h"

#include <inttypes.h>

#include "base/err.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "wal/wal_log.h"

/* Field numbers of InternalRaftRequest, RequestHeader, TxnRequest, RequestOp and PutRequest. */
enum { REQUEST_TXN = 6, REQUEST_HEADER = 100, REQUEST_AUTH_ENABLE = 1000 };
enum { HEADER_USER = 2 };
enum { TXN_SUCCESS = 2, TXN_FAILURE = 3 };
enum { OP_PUT = 2, OP_TXN = 4 };
enum { PUT_LEASE = 3, PUT_PREV_KV = 4 };

static struct bytes data_of(struct bytes message, uint32_t number)
{
    const struct pb_field f = pb_first(message, number);
    return f.number != 0 && f.wire == PB_WIRE_LEN ? f.data : BYTES_EMPTY;
}

static bool is_checked_less(struct bytes op)
{
    const struct bytes put = data_of(op, OP_PUT);
    return data_of(op, OP_TXN).len > 0 || pb_first(put, PUT_LEASE).number != 0 ||
           pb_first(put, PUT_PREV_KV).number != 0;
}

bool v2_is_old_txn(struct bytes entry)
{
    const struct bytes user = data_of(data_of(entry, REQUEST_HEADER), HEADER_USER);
    struct pb_reader r = pb_reader_of(data_of(entry, REQUEST_TXN));
    struct pb_field f;
    if (user.len == 0 || bytes_eq(user, bytes_str("root"))) return false;
    while (pb_next(&r, &f) > 0) {
        const bool is_op = f.number == TXN_SUCCESS || f.number == TXN_FAILURE;
        if (is_op && f.wire == PB_WIRE_LEN && is_checked_less(f.data)) return true;
    }
    return false;
}

struct search {
    struct v2_old_txns_opts store;
    raft_index found, commit;
};

/* Finds the first such txn that a later leader has not replaced. */
static int find(void *arg, const struct wal_step *step, struct errmsg *em)
{
    struct search *s = arg;
    const struct pb_entry *e = &step->entry;
    if (step->void_from != 0 && step->void_from <= s->found) s->found = 0;
    if (step->record.type == WAL_STATE) s->commit = step->state.commit;
    if (step->record.type != WAL_ENTRY || e->type != PB_ENTRY_NORMAL ||
        e->index <= s->store.applied || s->found != 0)
        return 0;
    s->store.auth_enabled |= pb_first(e->data, REQUEST_AUTH_ENABLE).number != 0;
    if (s->store.auth_enabled && v2_is_old_txn(e->data)) s->found = e->index;
    return 0;
}

int v2_check_old_txns(const struct v2_legacy_dir *d, struct v2_old_txns_opts store,
                      struct errmsg *em)
{
    const struct wal_opts o = {.disk = d->disk, .alloc = d->alloc};
    struct search s = {.store = store};
    struct wal_log_reader log;
    struct errmsg ignored = {""};
    if (wal_log_open(&log, &o, d->dir->wal, store.applied, &ignored) == 0)
        (void)wal_log_scan(&log, find, &s, &ignored);
    wal_log_close(&log);
    if (s.found == 0 || (store.only_committed && s.found > s.commit)) return 0;
    errmsg_set(em,
               "entry %" PRIu64 " is only in the WAL, and is a txn that etcd 3.6 or older may have "
               "permitted, but that this release may deny; stop the clients, start the same "
               "release of upstream on %s, put any key as root, and stop it with SIGTERM",
               s.found, d->dir->root);
    return E_UNSUPPORTED;
}
