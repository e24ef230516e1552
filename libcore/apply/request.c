/* The bytes of a normal entry to a request.
 *
 * A put, by far the most frequent one, is decoded by hand: InternalRaftRequest {put = 4, header =
 * 100} without a copy and without a message tree. Whatever is not exactly that shape goes through
 * pb_unpack(). Both give the same for the same bytes (a test compares them). */
#include "apply/apply_int.h"
#include "apply/hazard.h"
#include "apply/walk.h"
#include "pb/unpack.h"
#include "pb/wire.h"

/* Fields of an InternalRaftRequest that are looked at by number. */
enum { FIELD_ID = 1, FIELD_V2 = 2, FIELD_PUT = 4, FIELD_TXN = 6, FIELD_HEADER = 100 };
enum { FIELD_VERSION_SET = 1300, VERSION_SET_TEXT = 1 };
enum { OP_PUT = 2 }; /* of a RequestOp */
/* Fields of a v2 Request. */
enum { V2_METHOD = 2, V2_PATH = 3 };

/* A committed request is never refused for its size: these bounds are those of memory. */
static const struct pb_bounds committed_bounds = {
    .raw_strings = true,
    .depth_max = UINT32_MAX,
    .count_max = UINT32_MAX,
    .memory_max = APPLY_ARENA_BYTES_MAX / 2,
};

void apply__put_from(const Etcdserverpb__PutRequest *p, struct apply__put *out)
{
    *out = (struct apply__put){
        .key = apply__bytes(p->key),
        .value = apply__bytes(p->value),
        .lease = p->lease,
        .prev_kv = p->prev_kv,
        .ignore_value = p->ignore_value,
        .ignore_lease = p->ignore_lease,
    };
}

/* ---- the short way: puts --------------------------------------------------------------------- */

/* One field of a PutRequest; false when it is not of the type that it should have. */
static bool put_field(const struct pb_field *f, struct apply__put *out)
{
    enum pb_wire want = f->number <= 2 ? PB_WIRE_LEN : PB_WIRE_VARINT;
    if (f->number > 6) return true; /* unknown: skipped */
    if (f->wire != want) return false;
    switch (f->number) {
    case 1: out->key = f->data; break;
    case 2: out->value = f->data; break;
    case 3: out->lease = (lease_id)f->value; break;
    case 4: out->prev_kv = f->value != 0; break;
    case 5: out->ignore_value = f->value != 0; break;
    default: out->ignore_lease = f->value != 0; break;
    }
    return true;
}

static bool put_decode(struct bytes in, struct apply__put *out)
{
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc;
    *out = (struct apply__put){0};
    while ((rc = pb_next(&r, &f)) == 1) {
        if (!put_field(&f, out)) return false;
    }
    return rc == 0;
}

/* RequestHeader {ID = 1, username = 2, auth_revision = 3}. */
static bool header_decode(struct bytes in, struct apply__request *out)
{
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&r, &f)) == 1) {
        enum pb_wire want = f.number == 2 ? PB_WIRE_LEN : PB_WIRE_VARINT;
        if (f.number <= 3 && f.wire != want) return false;
        if (f.number == 1) out->id = f.value;
        if (f.number == 2) out->caller.user = f.data;
        if (f.number == 3) out->caller.revision = f.value;
    }
    return rc == 0;
}

/* True when the entry is one put and one header and nothing else. */
static bool request_is_put(struct bytes data, struct apply__request *out)
{
    struct pb_reader r = pb_reader_of(data);
    struct pb_field f;
    bool put = false;
    bool header = false;
    int rc;
    while ((rc = pb_next(&r, &f)) == 1) {
        if (f.wire != PB_WIRE_LEN) return false;
        if (f.number == FIELD_PUT && !put) {
            put = put_decode(f.data, &out->put);
            if (!put) return false;
        } else if (f.number == FIELD_HEADER && !header) {
            header = header_decode(f.data, out);
            if (!header) return false;
        } else {
            return false;
        }
    }
    return rc == 0 && put && header;
}

/* ---- the long way ---------------------------------------------------------------------------- */

static bool is_cluster_path(struct bytes path)
{
    struct bytes head = bytes_str("/0/members/");
    struct bytes tail = bytes_str("/attributes");
    if (bytes_eq(path, bytes_str("/0/version"))) return true;
    return path.len > head.len + tail.len && bytes_eq(bytes_of(path.data, head.len), head) &&
           bytes_eq(bytes_of(path.data + path.len - tail.len, tail.len), tail);
}

/* A v2 request is the whole entry, or field 2 of an InternalRaftRequest. Its own field 2 is the
 * method, so either form has that field. */
static enum apply__v2 v2_kind(struct bytes data)
{
    struct bytes second = pb_last(data, FIELD_V2);
    if (second.data == NULL) return APPLY__V2_NONE;
    struct bytes request = pb_last(data, V2_PATH).data != NULL ? data : second;
    bool is_put = bytes_eq(pb_last(request, V2_METHOD), bytes_str("PUT"));
    return is_put && is_cluster_path(pb_last(request, V2_PATH)) ? APPLY__V2_CLUSTER
                                                                : APPLY__V2_KEYS;
}

struct apply_hazard apply_hazard_of(const struct pb_entry *e)
{
    struct apply_hazard hazard = {.always = false};
    if (e->type != PB_ENTRY_NORMAL) return hazard;
    struct pb_reader r = pb_reader_of(e->data);
    struct pb_field f;
    hazard.only_puts = true;
    while (pb_next(&r, &f) == 1) {
        hazard.only_puts &= f.number == FIELD_PUT || f.number == FIELD_HEADER;
        if (f.wire != PB_WIRE_LEN) continue;
        if (f.number == FIELD_V2) hazard.always = true;
        if (f.number == FIELD_VERSION_SET) hazard.version = pb_last(f.data, VERSION_SET_TEXT);
    }
    return hazard;
}

/* Returns 1 or 0. Errors: E_NOMEM. */
static int keeps_deleted(const Etcdserverpb__TxnRequest *txn, const struct alloc *alloc)
{
    struct apply__walk w;
    struct bytes from = BYTES_EMPTY;
    bool found = false;
    int rc = 0;
    apply__walk_init(&w, txn, alloc);
    while (!found && (rc = apply__walk_next(&w)) > 0) {
        if (rc != APPLY__OP) continue;
        if (w.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            apply__note_from_key(&from, w.op->request_delete_range);
        } else if (w.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            const Etcdserverpb__PutRequest *p = w.op->request_put;
            found = (p->ignore_value || p->ignore_lease) && from.len > 0 &&
                    bytes_cmp(from, apply__bytes(p->key)) <= 0;
        }
    }
    apply__walk_deinit(&w);
    return rc < 0 ? rc : found;
}

/* Looks for the range_end of such a deletion, so that a start decodes only few txns. */
static bool has_open_range_end(struct bytes txn)
{
    for (size_t at = 0; at + 2 < txn.len; at++) {
        const uint8_t *tag = memchr(txn.data + at, 0x12, txn.len - 2 - at);
        if (tag == NULL) return false;
        if (tag[1] == 1 && tag[2] == 0) return true;
        at = (size_t)(tag - txn.data);
    }
    return false;
}

/* The same without reading the values of puts, which are most of a WAL. */
static bool may_delete_onwards(struct bytes txn)
{
    struct pb_reader ops = pb_reader_of(txn);
    struct pb_field op;
    struct pb_field f;
    while (pb_next(&ops, &op) == 1) {
        struct pb_reader r = pb_reader_of(op.wire == PB_WIRE_LEN ? op.data : BYTES_EMPTY);
        while (pb_next(&r, &f) == 1) {
            if (f.number != OP_PUT && f.wire == PB_WIRE_LEN && has_open_range_end(f.data))
                return true;
        }
    }
    return false;
}

bool apply_may_keep_deleted(const struct pb_entry *e, const struct alloc *alloc)
{
    const struct bytes txn = e->type == PB_ENTRY_NORMAL ? pb_last(e->data, FIELD_TXN) : BYTES_EMPTY;
    if (!may_delete_onwards(txn)) return false;
    struct arena arena;
    ProtobufCMessage *base = NULL;
    arena_init(&arena, alloc, APPLY_ARENA_BYTES_MAX);
    int rc = pb_unpack_opts(&etcdserverpb__txn_request__descriptor, txn,
                            &(struct pb_unpack_opts){.bounds = &committed_bounds, .alias = true},
                            &arena, &base, NULL);
    if (rc == 0) rc = keeps_deleted((const Etcdserverpb__TxnRequest *)base, alloc);
    arena_deinit(&arena);
    return rc == 1 || rc == E_NOMEM;
}

static const void *message_at(const Etcdserverpb__InternalRaftRequest *m, size_t offset)
{
    const void *msg;
    memcpy(&msg, (const char *)m + offset, sizeof msg);
    return msg;
}

static int request_find_kind(const Etcdserverpb__InternalRaftRequest *m, struct apply__request *out)
{
    for (const struct apply__kind *k = apply__kinds; k->name != NULL; k++) {
        const void *msg = message_at(m, k->offset);
        if (msg == NULL) continue;
        out->kind = k;
        out->msg = msg;
        if (k == apply__kind_put) {
            apply__put_from(m->put, &out->put);
            out->msg = &out->put;
        }
        return 0;
    }
    return E_NOTFOUND;
}

int apply__request_decode(struct bytes data, struct arena *arena, struct apply__request *out,
                          struct errmsg *em)
{
    out->id = 0;
    out->caller = (struct auth_caller){.revision = 0};
    if (request_is_put(data, out)) {
        out->kind = apply__kind_put;
        out->msg = &out->put;
        return 0;
    }
    *out = (struct apply__request){.v2 = v2_kind(data)};
    if (out->v2 != APPLY__V2_NONE) return 0;
    ProtobufCMessage *base = NULL;
    int rc = pb_unpack_opts(&etcdserverpb__internal_raft_request__descriptor, data,
                            &(struct pb_unpack_opts){.bounds = &committed_bounds, .alias = true},
                            arena, &base, em);
    if (rc < 0) return rc == E_NOMEM ? rc : E_CORRUPT;
    const Etcdserverpb__InternalRaftRequest *m = (const Etcdserverpb__InternalRaftRequest *)base;
    if (m->id == 0 && m->header == NULL) {
        errmsg_set(em, "its request has neither an id nor a header");
        return E_CORRUPT;
    }
    out->id = m->id != 0 ? m->id : m->header->id;
    if (m->header != NULL) {
        out->caller =
            (struct auth_caller){pb_string(m->header->username), m->header->auth_revision};
    }
    /* Without a known kind it is the caller's to judge: below the consistent index that is no
     * error. */
    (void)request_find_kind(m, out);
    return 0;
}
