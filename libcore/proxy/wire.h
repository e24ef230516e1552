/* Reads and writes the few protobuf fields that the proxy needs. Pure; any thread.
 *
 * Field numbers are those of proto/etcdserverpb.proto and proto/mvccpb.proto. */
#ifndef PROXY_WIRE_H
#define PROXY_WIRE_H

#include "pb/wire.h"
#include "pb/writer.h"

enum { HEADER_FIELD = 1, HEADER_REVISION = 3 }; /* of every response */
enum { KEY_FIELD = 1, END_FIELD = 2 };          /* of Range, DeleteRange and WatchCreate */
enum { RANGE_LIMIT = 3, RANGE_REVISION = 4, RANGE_SERIALIZABLE = 7, RANGE_KEYS_ONLY = 8 };
enum { RANGE_COUNT_ONLY = 9, RANGE_FIELDS = 14 };
enum { RANGE_KVS = 2, RANGE_MORE = 3 }; /* of the response */
enum { PUT_VALUE = 2, PUT_LEASE = 3, PUT_PREV_KV = 4, PUT_IGNORE_LEASE = 6 };
enum { DELETE_PREV_KV = 3 };
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3 };
enum { TXN_SUCCEEDED = 2, TXN_RESPONSES = 3 }; /* of the response */
enum { OP_RANGE = 1, OP_PUT = 2, OP_DELETE = 3, OP_TXN = 4 };
enum { COMPARE_KEY = 3, COMPARE_END = 64 };
enum { KV_CREATE_REVISION = 2, KV_MOD_REVISION = 3, KV_VALUE = 5, KV_LEASE = 6 };
enum { EVENT_TYPE = 1, EVENT_KV = 2, EVENT_PREV_KV = 3, EVENT_TYPE_DELETE = 1 };
enum { LEASE_ID = 2, LEASE_TTL = 3, LEASE_KEYS = 5 }; /* of the responses */
enum { WATCH_CREATE = 1, WATCH_CANCEL = 2, WATCH_PROGRESS = 3 };
enum { CREATE_START = 3, CREATE_PROGRESS = 4, CREATE_FILTERS = 5, CREATE_PREV_KV = 6 };
enum { CREATE_ID = 7 };
enum {
    WATCHED_ID = 2,
    WATCHED_CREATED = 3,
    WATCHED_CANCELED = 4,
    WATCHED_COMPACTED = 5,
    WATCHED_REASON = 6,
    WATCHED_FRAGMENT = 7,
    WATCHED_EVENTS = 11
};

/* Keys as etcd's requests give them: an empty end means one key, and "\0" means no end. */
struct key_range {
    struct bytes key;
    struct bytes end;
};

bool proxy__is_open_end(struct bytes end);
bool proxy__overlap(struct key_range a, struct key_range b);

/* --- reading ---------------------------------------------------------------------------------- */

/* Takes the next length-delimited field with this number. Returns false at the end of the
 * message, or at malformed bytes. */
bool proxy__next(struct pb_reader *r, uint32_t number, struct bytes *out);

/* Return the first field with this number, or an empty span or 0. For messages of a server, which
 * does not repeat a field that is not `repeated`. */
struct bytes proxy__field(struct bytes msg, uint32_t number);
int64_t proxy__number(struct bytes msg, uint32_t number);

/* Returns the revision in the header of a response. */
int64_t proxy__revision(struct bytes response);

struct range_request {
    struct key_range range;
    uint64_t numbers[RANGE_FIELDS]; /* by field number */
};

/* Parses a RangeRequest; `out` points into `msg`. Returns false if it is malformed or has a field
 * that we do not know. */
bool proxy__range_parse(struct bytes msg, struct range_request *out);

struct watch_request {
    uint32_t kind; /* WATCH_CREATE, WATCH_CANCEL, WATCH_PROGRESS, or 0 */
    int64_t id;
    struct key_range range;
    int64_t start;
    uint8_t filters; /* bit N: events of type N are left out */
    bool prev_kv;
    bool progress;
    bool fragment;
};

/* Parses a WatchRequest; `out` points into `msg`. Errors: those of pb_unpack(). */
int proxy__watch_parse(struct bytes msg, const struct alloc *alloc, struct watch_request *out);

/* --- writing ---------------------------------------------------------------------------------- */

/* Returns an empty writer; the caller ends it with buf_deinit() of `buf`. */
struct pb_writer proxy__writer(const struct alloc *alloc);

/* Writes a key, and an end unless it is empty, as KEY_FIELD and END_FIELD. */
void proxy__put_range(struct pb_writer *w, struct key_range range);

/* Writes the field `branch` of a TxnRequest, with one operation of the kind `op`. */
void proxy__put_op(struct pb_writer *w, uint32_t branch, uint32_t op, struct bytes request);

/* Writes `result`, the response of one operation in the TxnResponse `txn`, with the header of the
 * transaction instead of its own, which is incomplete. */
void proxy__put_unwrapped(struct pb_writer *w, struct bytes txn, struct bytes result);

#endif
