/* Entry, HardState and Record by hand, because every write has them; and the other messages without
 * lists. Those with a conf state are in raftpb_conf.c. */
#include "pb/raftpb.h"

#include "base/err.h"
#include "etcdserverpb_v2.pb-c.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "raftpb.pb-c.h"
#include "snappb.pb-c.h"

/* An enum or other signed number, as the 64 bits that go out. */
static uint64_t signed_bits(int64_t v)
{
    return (uint64_t)v;
}

/* ---- raftpb.Entry ------------------------------------------------------------------------------- */

uint8_t *pb_entry_write(const struct pb_entry *e, uint8_t *at)
{
    if (e->type != PB_ENTRY_NORMAL) at = pb_write_uint(at, 1, signed_bits(e->type));
    at = pb_write_uint(at, 2, e->term);
    at = pb_write_uint(at, 3, e->index);
    return e->data.len == 0 ? at : pb_write_bytes(at, 4, e->data);
}

int pb_entry_decode(struct bytes in, struct pb_entry *out)
{
    struct pb_entry e = {0};
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.wire == PB_WIRE_LEN && f.number == 4) e.data = f.data;
        if (f.wire != PB_WIRE_VARINT) continue;
        if (f.number == 1) e.type = (int32_t)(uint32_t)f.value;
        if (f.number == 2) e.term = f.value;
        if (f.number == 3) e.index = f.value;
    }
    if (rc == 0) *out = e;
    return rc;
}

/* ---- raftpb.HardState --------------------------------------------------------------------------- */

uint8_t *pb_hard_state_write(const struct pb_hard_state *s, uint8_t *at)
{
    at = pb_write_uint(at, 1, s->term);
    at = pb_write_uint(at, 2, s->vote);
    return pb_write_uint(at, 3, s->commit);
}

int pb_hard_state_decode(struct bytes in, struct pb_hard_state *out)
{
    struct pb_hard_state s = {0};
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.wire != PB_WIRE_VARINT) continue;
        if (f.number == 1) s.term = f.value;
        if (f.number == 2) s.vote = f.value;
        if (f.number == 3) s.commit = f.value;
    }
    if (rc == 0) *out = s;
    return rc;
}

/* ---- raftpb.ConfChange -------------------------------------------------------------------------- */

static Raftpb__ConfChange conf_change_of(const struct pb_conf_change *cc)
{
    Raftpb__ConfChange m = RAFTPB__CONF_CHANGE__INIT;
    m.has_id = cc->id != 0;
    m.has_type = m.has_node_id = true;
    m.has_context = cc->context.len > 0;
    m.id = cc->id;
    m.type = (Raftpb__ConfChangeType)cc->type;
    m.node_id = cc->node_id;
    m.context = pb_binary(cc->context);
    return m;
}

size_t pb_conf_change_size(const struct pb_conf_change *cc)
{
    const Raftpb__ConfChange m = conf_change_of(cc);
    return pb_packed_size(&m.base);
}

uint8_t *pb_conf_change_write(const struct pb_conf_change *cc, uint8_t *at)
{
    const Raftpb__ConfChange m = conf_change_of(cc);
    return at + protobuf_c_message_pack(&m.base, at);
}

int pb_conf_change_put(const struct pb_conf_change *cc, struct buf *out)
{
    const Raftpb__ConfChange m = conf_change_of(cc);
    return pb_pack(&m.base, out);
}

int pb_conf_change_decode(struct bytes in, struct pb_conf_change *out)
{
    Raftpb__ConfChange m = RAFTPB__CONF_CHANGE__INIT;
    int rc = pb_unpack_flat(in, &m.base);
    const struct bytes context = bytes_of(m.context.data, m.context.len);
    if (rc == 0) *out = (struct pb_conf_change){m.id, (int32_t)m.type, m.node_id, context};
    return rc;
}

/* ---- snappb.snapshot ---------------------------------------------------------------------------- */

int pb_snap_file_put(const struct pb_snap_file *f, struct buf *out)
{
    Snappb__Snapshot m = SNAPPB__SNAPSHOT__INIT;
    m.has_crc = m.has_data = true;
    m.crc = f->crc;
    m.data = pb_binary(f->data);
    return pb_pack(&m.base, out);
}

int pb_snap_file_decode(struct bytes in, struct pb_snap_file *out)
{
    Snappb__Snapshot m = SNAPPB__SNAPSHOT__INIT;
    int rc = pb_unpack_flat(in, &m.base);
    if (rc == 0) *out = (struct pb_snap_file){m.crc, bytes_of(m.data.data, m.data.len)};
    return rc;
}

/* ---- walpb.Record ------------------------------------------------------------------------------- */

uint8_t *pb_wal_record_write_head(const struct pb_wal_record *r, uint8_t *at)
{
    at = pb_write_uint(at, 1, signed_bits(r->type));
    at = pb_write_uint(at, 2, r->crc);
    return r->data.len == 0 ? at : pb_write_len(at, 3, r->data.len);
}

int pb_wal_record_decode(struct bytes in, struct pb_wal_record *out)
{
    struct pb_wal_record record = {0};
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.wire == PB_WIRE_LEN && f.number == 3) record.data = f.data;
        if (f.wire != PB_WIRE_VARINT) continue;
        if (f.number == 1) record.type = (int64_t)f.value;
        if (f.number == 2) record.crc = (uint32_t)f.value;
    }
    if (rc == 0) *out = record;
    return rc;
}

/* ---- etcdserverpb.Metadata ---------------------------------------------------------------------- */

uint8_t *pb_metadata_write(const struct pb_metadata *meta, uint8_t *at)
{
    Etcdserverpb__Metadata m = ETCDSERVERPB__METADATA__INIT;
    m.has_nodeid = m.has_clusterid = true;
    m.nodeid = meta->node_id;
    m.clusterid = meta->cluster_id;
    return at + protobuf_c_message_pack(&m.base, at);
}

int pb_metadata_decode(struct bytes in, struct pb_metadata *out)
{
    Etcdserverpb__Metadata m = ETCDSERVERPB__METADATA__INIT;
    int rc = pb_unpack_flat(in, &m.base);
    if (rc == 0) *out = (struct pb_metadata){m.nodeid, m.clusterid};
    return rc;
}
