/* Reading requests without applying them; see wal_evidence.h. */
#include "offline/wal_evidence.h"

#include "alarm/alarm.h"
#include "auth/auth.h"
#include "base/err.h"
#include "offline/db_rows.h"
#include "offline/wal_history.h"
#include "pb/raftpb.h"
#include "pb/wire.h"

/* Field numbers of InternalRaftRequest, and of PutRequest. */
enum { REQUEST_ID = 1, PUT = 4, HEADER = 100, CLUSTER_VERSION = 1300, MEMBER_ATTRIBUTES = 1301 };
enum { PUT_KEY = 1, PUT_VALUE = 2, PUT_PREV_KV = 4 };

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
    struct offline__history h;
    struct apply_entry e = {.index = from};
    struct errmsg ignored = {""};
    bool quiet = offline__history_open(&h, o, dir, from, &ignored) == 0 && h.start_term != 0;
    while (quiet && e.index < to)
        quiet = offline__history_next(&h, &e, &ignored) == 0 &&
                request_of(e.type, e.data).number == 0;
    offline__history_close(&h);
    return quiet;
}

/* A put with a lease, or one that needs the key to exist, may have failed. */
static bool is_other_put(struct pb_field request, const struct pb_kv *newest)
{
    struct pb_kv put = {.lease = 0};
    struct pb_field f;
    if (request.number != PUT || request.wire != PB_WIRE_LEN) return false;
    for (struct pb_reader r = pb_reader_of(request.data); pb_next(&r, &f) > 0;) {
        if (f.number == PUT_PREV_KV) continue;
        if (f.number > PUT_VALUE || f.wire != PB_WIRE_LEN) return false;
        *(f.number == PUT_KEY ? &put.key : &put.value) = f.data;
    }
    return !bytes_eq(put.key, newest->key) || !bytes_eq(put.value, newest->value);
}

static bool ends_with_other_put(const struct wal_opts *o, const char *dir, raft_index index,
                                const struct pb_kv *newest)
{
    struct wal_reader *r = NULL;
    struct wal_view v;
    raft_index other = 0; /* of the last request, if it is such a put */
    if (wal_reader_open(o, dir, index, &r, NULL) < 0) return false;
    raft_index last = 0;
    while (wal_reader_next(r, &v, NULL) == 0) {
        struct pb_entry e;
        struct pb_hard_state state;
        if (v.type == WAL_STATE && pb_hard_state_decode(v.data, &state) == 0 &&
            state.commit >= index && last == index)
            break;
        if (v.type == WAL_SNAPSHOT) other = 0; /* it may replace the entries */
        if (v.type != WAL_ENTRY || pb_entry_decode(v.data, &e) < 0 || e.index > index) continue;
        const struct pb_field request = request_of(e.type, e.data);
        if (e.index <= other) other = 0;
        if (request.number != 0) other = is_other_put(request, newest) ? e.index : 0;
        last = e.index;
    }
    wal_reader_close(r);
    return other != 0 && last == index;
}

static bool accepts_every_put(const struct alloc *a, const struct backend *b,
                              struct backend_read *read)
{
    struct alarms *alarms = NULL;
    struct auth *auth = NULL;
    struct errmsg ignored = {""};
    const bool accepts = alarm_load(a, b, read, &alarms, &ignored) == 0 &&
                         auth_load(a, b, read, &auth, &ignored) == 0 && alarm_count(alarms) == 0 &&
                         !auth_enabled(auth);
    alarm_unref(alarms);
    auth_unref(auth);
    return accepts;
}

bool offline_wal_contradicts(const char *dir, struct offline_db *snapshot, raft_index index,
                             int64_t latest)
{
    const struct offline_opts *o = offline_db_opts(snapshot);
    const struct wal_opts wal = {.disk = o->disk, .alloc = o->alloc};
    const struct backend *b = offline_db_face(snapshot);
    const struct offline__rev revision = {.main = latest};
    uint8_t key[OFFLINE_REV_TOMB_BYTES];
    struct backend_read *read = NULL;
    struct errmsg ignored = {""};
    struct pb_kv newest = {.lease = 0};
    struct bytes row;
    if (b->read_begin(b->arg, &read, &ignored) < 0) return false;
    int rc = accepts_every_put(o->alloc, b, read) ? 0 : E_UNSUPPORTED;
    if (rc == 0) rc = b->get(read, TABLE_KEY, offline__rev_key(&revision, key), &row);
    if (rc == 0) rc = pb_kv_decode(row, &newest);
    const bool differs = (rc == 0 || rc == E_NOTFOUND) &&
                         ends_with_other_put(&wal, dir, index, &newest);
    b->read_end(read);
    return differs;
}
