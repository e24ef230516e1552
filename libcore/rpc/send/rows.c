/* The KeyValues of a response; see rows.h. */
#include "rpc/send/rows.h"

#include "base/assert.h"
#include "base/unzeroed.h"
#include "os/meter.h"
#include "pb/kv.h"
#include "rpc/rpc_int.h"
#include "rpc/send/unsent.h"

enum {
    FIELD_KEY = 1,
    FIELD_BYTES_MAX = 1 + PB_VARINT_BYTES_MAX, /* a tag with a number or a length */
    READ_BYTES_MAX = 512 * 1024,               /* in one slice of measuring */
    KEYS_AHEAD = 8                             /* are prefetched */
};

bool rpc__store_is_damaged(const struct rpc_thread *t)
{
    const struct node_status *node = t->member->node;
    return node != NULL && atomic_load(&node->damaged);
}

bool rpc__frame_take(struct rpc_frame *f, struct bytes from, size_t *at)
{
    ASSERT(*at <= from.len);
    const size_t n = from.len - *at < f->cap - f->len ? from.len - *at : f->cap - f->len;
    if (n > 0) memcpy(f->data + f->len, from.data + *at, n);
    f->len += n;
    *at += n;
    return *at == from.len;
}

int rpc__frame_pulled(const struct rpc_frame *f, int rc)
{
    return rc >= 0 || (rc == E_AGAIN && f->len > 0) ? (int)f->len : rc;
}

void rpc__place_seek(struct rpc_place *p, size_t at)
{
    ASSERT(p->prefix_at == 0 && p->fetch.job == NULL);
    p->at = at;
    p->fetch.until = 0;
}

void rpc__place_deinit(struct rpc_place *p)
{
    rpc__unsent_drop(p);
    rpc__fetch_cancel(&p->fetch);
}

/* --- rows without their values ---------------------------------------------------------------- */

/* Such a field is `prefix`, `head` and `tail`. */
struct bare {
    struct bytes prefix, head, tail;
    uint8_t prefix_room[2 * FIELD_BYTES_MAX], tail_room[4 * FIELD_BYTES_MAX];
};

/* The index knows the lease only of a key's newest row. */
static bool from_index(const struct rpc_rows *rows, size_t i)
{
    return rows->keys_only && rpc__row_at(rows, i)->kv_bytes != 0;
}

/* Of its key, only the length may be used until mvcc_view_key() has replaced it. */
static struct pb_kv kv_of(const struct mvcc_row *row)
{
    ASSERT(row->key != NULL);
    return (struct pb_kv){.key = bytes_of(row->key, row->key_len),
                          .create_revision = row->create,
                          .mod_revision = row->mod,
                          .version = row->version,
                          .lease = row->lease};
}

static int bare_from_index(const struct rpc_rows *rows, size_t i, struct bare *b)
{
    const struct mvcc_row *row = rpc__row_at(rows, i);
    struct pb_kv kv = kv_of(row);
    int rc = mvcc_view_key(rows->view, row, &kv.key);
    if (rc != 0) return rc;
    uint8_t *at = pb_write_len(b->prefix_room, rows->field, pb_kv_size(&kv));
    if (kv.key.len > 0) at = pb_write_len(at, FIELD_KEY, kv.key.len);
    b->prefix = bytes_of(b->prefix_room, (size_t)(at - b->prefix_room));
    b->head = kv.key;
    kv.key = BYTES_EMPTY;
    b->tail = bytes_of(b->tail_room, (size_t)(pb_kv_write(&kv, b->tail_room) - b->tail_room));
    return 0;
}

static int bare_read(const struct rpc_rows *rows, size_t i, struct bare *b)
{
    if (from_index(rows, i)) return bare_from_index(rows, i, b);
    struct backend_brief brief;
    int rc = mvcc_view_brief(rows->view, rpc__row_at(rows, i), BACKEND_NEED_FIELDS, &brief, NULL);
    if (rc == 0) rc = mvcc_kv_strip(brief.bytes, &b->head, &b->tail);
    if (rc != 0) return rc;
    const uint8_t *at = pb_write_len(b->prefix_room, rows->field, b->head.len + b->tail.len);
    b->prefix = bytes_of(b->prefix_room, (size_t)(at - b->prefix_room));
    return 0;
}

static void unlock_keys(const struct rpc_rows *rows, bool *locked)
{
    if (*locked) mvcc_view_unlock_keys(rows->view);
    *locked = false;
}

/* Holds the index lock if row `i` comes from the index. It is never held while a row is read. */
static int lock_keys_for(const struct rpc_rows *rows, size_t i, bool *locked)
{
    if (from_index(rows, i) == *locked) return 0;
    if (*locked) {
        unlock_keys(rows, locked);
        return 0;
    }
    const int rc = mvcc_view_lock_keys(rows->view);
    *locked = rc == 0;
    return rc;
}

/* --- lengths ---------------------------------------------------------------------------------- */

/* Reading a row twice is up to a quarter of a list's cost. It is done where damage must be found
 * before anything is sent, and for what may become one piece, which is made without fetching. */
static bool trusts_index(const struct rpc_rows *rows, const struct mvcc_row *row,
                         uint64_t bytes_before)
{
    if (row->kv_bytes == 0 || rows->verifies || rows->keys_only) return false;
    const bool in_frames = rows->in_frames ||
                           bytes_before + row->kv_bytes > RPC_ONE_PIECE_BYTES_MAX;
    return rows->were_read || (rows->may_repeat && in_frames);
}

static int measure_row(const struct rpc_rows *rows, struct rpc_place *p, size_t *len)
{
    const struct mvcc_row *row = rpc__row_at(rows, p->at);
    if (from_index(rows, p->at)) {
        const struct pb_kv kv = kv_of(row);
        *len = pb_kv_size(&kv);
        return 0;
    }
    if (rpc__fetch_waits(&p->fetch, rows, p->at)) return E_AGAIN;
    if (rows->keys_only) {
        struct bare b;
        int rc = bare_read(rows, p->at, &b);
        if (rc == 0) *len = b.head.len + b.tail.len;
        return rc;
    }
    struct backend_brief brief;
    const enum backend_need need = rows->verifies ? BACKEND_NEED_VERIFIED : BACKEND_NEED_LENGTH;
    int rc = mvcc_view_brief(rows->view, row, need, &brief, NULL);
    if (rc == 0) *len = brief.whole_bytes;
    return rc;
}

int rpc__rows_measure(const struct rpc_rows *rows, struct rpc_place *p, size_t count,
                      uint64_t *bytes)
{
    const bool reads = rows->keys_only || rows->verifies;
    const uint64_t bytes_end = reads && count != SIZE_MAX ? *bytes + READ_BYTES_MAX : UINT64_MAX;
    for (; count > 0 && p->at < rows->end && *bytes < bytes_end; count--, p->at++) {
        const struct mvcc_row *row = rpc__row_at(rows, p->at);
        size_t len = row->kv_bytes;
        int rc = trusts_index(rows, row, *bytes) ? 0 : measure_row(rows, p, &len);
        if (rc < 0) return rc;
        *bytes += pb_len_size(rows->field, len);
    }
    return 0;
}

/* --- in one piece ----------------------------------------------------------------------------- */

static int put_row(const struct rpc_rows *rows, size_t i, struct buf *out)
{
    if (!rows->keys_only) {
        struct bytes kv = BYTES_EMPTY;
        int rc = mvcc_view_kv(rows->view, rpc__row_at(rows, i), &kv, NULL);
        return rc < 0 ? rc : pb_put_bytes(out, rows->field, kv);
    }
    struct bare b;
    int rc = bare_read(rows, i, &b);
    if (rc == 0) rc = buf_put_bytes(out, b.prefix);
    if (rc == 0) rc = buf_put_bytes(out, b.head);
    return rc == 0 ? buf_put_bytes(out, b.tail) : rc;
}

int rpc__rows_put(const struct rpc_rows *rows, struct rpc_place *p, struct buf *out)
{
    if (p->at == rows->end) return 0;
    int rc = 0;
    bool locked = false;
    const struct meter outer = meter_enter(METER_FRAME);
    for (; rc == 0 && p->at < rows->end; p->at++) {
        rc = lock_keys_for(rows, p->at, &locked);
        if (rc == 0) rc = put_row(rows, p->at, out);
    }
    meter_leave(outer);
    unlock_keys(rows, &locked);
    return rc;
}

int rpc__rows_try(const struct rpc_rows *rows, struct rpc_place *p, struct buf *out)
{
    if (rows->keys_only || rows->end > RPC_ONE_PIECE_ROWS_MAX) return 1;
    for (; p->at < rows->end; p->at++) {
        struct backend_brief b;
        if (p->at == 0 ? rpc__fetch_first(&p->fetch) : rpc__fetch_is_due(&p->fetch)) return 1;
        int rc =
            mvcc_view_brief(rows->view, rpc__row_at(rows, p->at), BACKEND_NEED_FIELDS, &b, NULL);
        if (rc < 0) return rc;
        if (out->len + b.whole_bytes > RPC_ONE_PIECE_BYTES_MAX) return 1;
        if (!b.in_place && p->at + 1 < rows->end) return 1;
        rc = b.in_place ? pb_put_bytes(out, rows->field, b.bytes) : put_row(rows, p->at, out);
        if (rc < 0) return rc;
    }
    return 0;
}

/* --- frame by frame --------------------------------------------------------------------------- */

static void next_row(struct rpc_place *p)
{
    ASSERT(p->unsent == NULL);
    p->at++;
    p->prefix_at = p->kv_at = 0;
    p->part = (struct backend_part){.bytes = BYTES_EMPTY};
}

/* Writes keys from the index directly, as long as they are sure to fit. */
static int pull_whole_keys(const struct rpc_rows *rows, struct rpc_place *p, struct rpc_frame *f)
{
    for (; p->at < rows->end; p->at++) {
        const struct mvcc_row *row = rpc__row_at(rows, p->at);
        struct pb_kv kv = kv_of(row);
        const size_t len = pb_kv_size(&kv);
        if (row->kv_bytes == 0 || FIELD_BYTES_MAX + len > f->cap - f->len) return 0;
        int rc = mvcc_view_key(rows->view, row, &kv.key);
        if (rc != 0) return rc;
        if (p->at + KEYS_AHEAD < rows->end)
            __builtin_prefetch(rpc__row_at(rows, p->at + KEYS_AHEAD)->key);
        uint8_t *at = pb_write_len(f->data + f->len, rows->field, len);
        f->len = (size_t)(pb_kv_write(&kv, at) - f->data);
    }
    return 0;
}

static int pull_bare(const struct rpc_rows *rows, struct rpc_place *p, struct rpc_frame *f)
{
    const bool indexed = from_index(rows, p->at);
    if (!indexed && rpc__fetch_waits(&p->fetch, rows, p->at)) return E_AGAIN;
    struct bare b;
    int rc = bare_read(rows, p->at, &b);
    if (rc != 0 || !rpc__frame_take(f, b.prefix, &p->prefix_at)) return rc;
    if (p->kv_at < b.head.len && !rpc__frame_take(f, b.head, &p->kv_at)) return 0;
    size_t tail_at = p->kv_at - b.head.len;
    const bool ended = rpc__frame_take(f, b.tail, &tail_at);
    p->kv_at = b.head.len + tail_at;
    if (ended) next_row(p);
    return ended && indexed ? pull_whole_keys(rows, p, f) : 0;
}

static int pull_part(const struct rpc_rows *rows, struct rpc_place *p, struct rpc_frame *f)
{
    struct backend_part *part = &p->part;
    if (part->bytes.len == 0) {
        if (rpc__unsent_waits(p) || rpc__fetch_waits(&p->fetch, rows, p->at)) return E_AGAIN;
        if (p->at + 1 < rows->end) __builtin_prefetch(&rpc__row_at(rows, p->at + 1)->mod);
        const struct bytes kv = rpc__ahead_row(rows->ahead, p->at);
        int rc = kv.len > 0
                     ? backend_part_of(kv, p->kv_at, part)
                     : mvcc_view_part(rows->view, rpc__row_at(rows, p->at), p->kv_at, part, NULL);
        if (rc < 0) return rc;
    }
    uint8_t prefix[FIELD_BYTES_MAX] UNZEROED;
    const uint8_t *end = pb_write_len(prefix, rows->field, part->whole_bytes);
    size_t n = 0;
    (void)rpc__frame_take(f, bytes_of(prefix, (size_t)(end - prefix)), &p->prefix_at);
    if (rpc__frame_take(f, part->bytes, &n) || part->in_place) {
        rpc__unsent_drop(p);
    } else {
        part->bytes = bytes_of(part->bytes.data + n, part->bytes.len - n);
        rpc__unsent_keep(p);
    }
    p->kv_at += n;
    if (p->kv_at == part->whole_bytes) next_row(p);
    return 0;
}

int rpc__rows_pull(const struct rpc_rows *rows, struct rpc_place *p, struct rpc_frame *f)
{
    ASSERT(p->fetch.t != NULL);
    int rc = 0;
    bool locked = false;
    while (rc == 0 && f->len < f->cap && p->at < rows->end) {
        rc = lock_keys_for(rows, p->at, &locked);
        if (rc == 0) rc = rows->keys_only ? pull_bare(rows, p, f) : pull_part(rows, p, f);
    }
    unlock_keys(rows, &locked);
    return rc;
}
