/* ConfState and the messages around it: Snapshot, and the snapshot record of a WAL. */
#include "pb/pack.h"
#include "pb/raftpb.h"
#include "pb/unpack.h"
#include "walpb.pb-c.h"

/* The caller's arena bounds the memory. */
static const struct pb_unpack_opts UNPACK = {.bounds = &pb_bounds_own, .alias = true};

/* ---- raftpb.ConfState --------------------------------------------------------------------------- */

static size_t lend_ids(struct pb_ids ids, uint64_t **out)
{
    *out = (uint64_t *)(uintptr_t)ids.data;
    return ids.count;
}

static Raftpb__ConfState conf_message(const struct pb_conf_state *cs)
{
    Raftpb__ConfState m = RAFTPB__CONF_STATE__INIT;
    m.n_voters = lend_ids(cs->voters, &m.voters);
    m.n_learners = lend_ids(cs->learners, &m.learners);
    m.n_voters_outgoing = lend_ids(cs->voters_outgoing, &m.voters_outgoing);
    m.n_learners_next = lend_ids(cs->learners_next, &m.learners_next);
    m.has_auto_leave = !cs->auto_leave_unset;
    m.auto_leave = cs->auto_leave;
    return m;
}

/* `m` may be NULL. */
static struct pb_conf_state conf_state_of(const Raftpb__ConfState *m)
{
    if (m == NULL) return (struct pb_conf_state){.auto_leave_unset = true};
    return (struct pb_conf_state){.voters = {m->voters, m->n_voters},
                                  .learners = {m->learners, m->n_learners},
                                  .voters_outgoing = {m->voters_outgoing, m->n_voters_outgoing},
                                  .learners_next = {m->learners_next, m->n_learners_next},
                                  .auto_leave = m->auto_leave,
                                  .auto_leave_unset = !m->has_auto_leave};
}

int pb_conf_state_decode(struct bytes in, struct arena *arena, struct pb_conf_state *out)
{
    ProtobufCMessage *m = NULL;
    int rc = pb_unpack_opts(&raftpb__conf_state__descriptor, in, &UNPACK, arena, &m, NULL);
    if (rc == 0) *out = conf_state_of((const Raftpb__ConfState *)m);
    return rc;
}

/* ---- raftpb.Snapshot ---------------------------------------------------------------------------- */

int pb_snapshot_put(const struct pb_snapshot *s, struct buf *out)
{
    Raftpb__ConfState conf = conf_message(&s->conf_state);
    Raftpb__SnapshotMetadata meta = RAFTPB__SNAPSHOT_METADATA__INIT;
    Raftpb__Snapshot m = RAFTPB__SNAPSHOT__INIT;
    meta.conf_state = &conf;
    meta.has_index = meta.has_term = true;
    meta.index = s->index;
    meta.term = s->term;
    m.has_data = s->data.len > 0;
    m.data = pb_binary(s->data);
    m.metadata = &meta;
    return pb_pack(&m.base, out);
}

int pb_snapshot_decode(struct bytes in, struct arena *arena, struct pb_snapshot *out)
{
    static const Raftpb__SnapshotMetadata ABSENT = RAFTPB__SNAPSHOT_METADATA__INIT;
    ProtobufCMessage *unpacked = NULL;
    int rc = pb_unpack_opts(&raftpb__snapshot__descriptor, in, &UNPACK, arena, &unpacked, NULL);
    if (rc < 0) return rc;
    const Raftpb__Snapshot *m = (const Raftpb__Snapshot *)unpacked;
    const Raftpb__SnapshotMetadata *meta = m->metadata != NULL ? m->metadata : &ABSENT;
    *out = (struct pb_snapshot){bytes_of(m->data.data, m->data.len),
                                conf_state_of(meta->conf_state), meta->index, meta->term};
    return 0;
}

/* ---- walpb.Snapshot ----------------------------------------------------------------------------- */

int pb_wal_snapshot_put(const struct pb_wal_snapshot *s, struct buf *out)
{
    Raftpb__ConfState conf = conf_message(&s->conf_state);
    Walpb__Snapshot m = WALPB__SNAPSHOT__INIT;
    m.has_index = m.has_term = true;
    m.index = s->index;
    m.term = s->term;
    if (s->has_conf_state) m.conf_state = &conf;
    return pb_pack(&m.base, out);
}

int pb_wal_snapshot_decode(struct bytes in, struct arena *arena, struct pb_wal_snapshot *out)
{
    ProtobufCMessage *unpacked = NULL;
    int rc = pb_unpack_opts(&walpb__snapshot__descriptor, in, &UNPACK, arena, &unpacked, NULL);
    if (rc < 0) return rc;
    const Walpb__Snapshot *m = (const Walpb__Snapshot *)unpacked;
    *out = (struct pb_wal_snapshot){m->index, m->term, m->conf_state != NULL,
                                    conf_state_of(m->conf_state)};
    return 0;
}
