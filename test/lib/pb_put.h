/* Appends to a buffer the messages that the programs only write in place, with their writers.
 * Errors as buf_reserve(). */
#ifndef TEST_LIB_PB_PUT_H
#define TEST_LIB_PB_PUT_H

#include "pb/kv.h"
#include "pb/pb_int.h"
#include "pb/raftpb.h"

static inline size_t pb_entry_size(const struct pb_entry *e)
{
    size_t type = e->type == PB_ENTRY_NORMAL ? 0 : pb_uint_size(1, (uint64_t)(int64_t)e->type);
    size_t data = e->data.len == 0 ? 0 : pb_len_size(4, e->data.len);
    return type + pb_uint_size(2, e->term) + pb_uint_size(3, e->index) + data;
}

static inline size_t pb_wal_record_size(const struct pb_wal_record *r)
{
    uint8_t head[PB_WAL_RECORD_HEAD_BYTES_MAX];
    return (size_t)(pb_wal_record_write_head(r, head) - head) + r->data.len;
}

static inline int pb_wal_record_put(const struct pb_wal_record *r, struct buf *out)
{
    uint8_t head[PB_WAL_RECORD_HEAD_BYTES_MAX];
    int rc = buf_put(out, head, (size_t)(pb_wal_record_write_head(r, head) - head));
    return rc < 0 ? rc : buf_put_bytes(out, r->data);
}

static inline int pb_kv_put(const struct pb_kv *kv, struct buf *out)
{
    size_t size = pb_kv_size(kv);
    int rc = buf_reserve(out, size);
    if (rc < 0 || size == 0) return rc;
    pb__put_done(out, pb_kv_write(kv, out->data + out->len), size);
    return 0;
}

static inline int pb_alarm_put(const struct pb_alarm *alarm, struct buf *out)
{
    uint8_t row[PB_ALARM_BYTES_MAX];
    return buf_put(out, row, (size_t)(pb_alarm_write(alarm, row) - row));
}

static inline int pb_lease_put(const struct pb_lease *lease, struct buf *out)
{
    uint8_t row[PB_LEASE_BYTES_MAX];
    return buf_put(out, row, (size_t)(pb_lease_write(lease, row) - row));
}

static inline int pb_entry_put(const struct pb_entry *e, struct buf *out)
{
    size_t size = pb_entry_size(e);
    int rc = buf_reserve(out, size);
    if (rc < 0) return rc;
    pb__put_done(out, pb_entry_write(e, out->data + out->len), size);
    return 0;
}

static inline int pb_hard_state_put(const struct pb_hard_state *s, struct buf *out)
{
    uint8_t text[PB_HARD_STATE_BYTES_MAX];
    return buf_put(out, text, (size_t)(pb_hard_state_write(s, text) - text));
}

static inline int pb_metadata_put(const struct pb_metadata *m, struct buf *out)
{
    uint8_t text[PB_METADATA_BYTES_MAX];
    return buf_put(out, text, (size_t)(pb_metadata_write(m, text) - text));
}

#endif
