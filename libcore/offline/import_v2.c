/* The import of v2 keys; see import_v2.h.
 *
 * A temporary copy of the store gets the tail of the WAL, without its v2 requests, and then one txn
 * per node. Those txns are in no log, so the consistent index is set back, and the result is a
 * change outside the log (dir/dir.h). */
#include "offline/import_v2.h"

#include <inttypes.h>
#include <stdio.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "etcdserverpb.pb-c.h"
#include "membership/membership.h"
#include "offline/dir/dir.h"
#include "offline/replay/replay.h"
#include "offline/snap_digest.h"
#include "pb/kv.h"
#include "pb/pack.h"
#include "pb/wire.h"
#include "v2/legacy.h"
#include "v2/txn.h"

enum { RAFT_TXN = 6, RAFT_HEADER = 100 }; /* fields of InternalRaftRequest */
enum { SEQUENCE_TXNS = 2, SHOWN_PATH_BYTES_MAX = 200 };

struct import {
    const struct offline_opts *o;
    const struct offline_import *what;
    struct v2_legacy_dir dir;
    struct v2_legacy old;
    struct offline_dir member;
    size_t at; /* the next txn */
    struct buf txn;
    struct buf entry;
    struct offline_db *result; /* with the tail and the keys */
    int64_t revision;          /* of `result` */
};

/* --- checks ----------------------------------------------------------------------------------- */

static bool fits(struct bytes path)
{
    return path.len <= V2_PATH_BYTES_MAX && v2_path_depth(path) <= V2_DEPTH_MAX;
}

static int check_paths(const struct import *m, struct errmsg *em)
{
    for (size_t i = 0; !m->what->force && i < m->old.node_count; i++) {
        const struct bytes path = m->old.nodes[i].path;
        if (fits(path)) continue;
        errmsg_set(em,
                   "the v2 key %.*s exceeds %d levels or %d bytes; add --force to leave out such "
                   "keys",
                   (int)(path.len < SHOWN_PATH_BYTES_MAX ? path.len : SHOWN_PATH_BYTES_MAX),
                   (const char *)path.data, V2_DEPTH_MAX, V2_PATH_BYTES_MAX);
        return E_UNSUPPORTED;
    }
    return 0;
}

/* Under an alarm, apply would refuse the txns. */
static int check_cluster(struct import *m, struct errmsg *em)
{
    const struct backend *b = offline_db_face(m->member.current);
    const size_t members = offline_dir_member_count(&m->member);
    struct backend_read *read = NULL;
    struct alarms *alarms = NULL;
    int rc = b->read_begin(b->arg, &read, em);
    if (rc < 0) return rc;
    rc = alarm_load(m->o->alloc, b, read, &alarms, em);
    b->read_end(read);
    bool alarmed = rc == 0 && alarm_count(alarms) > 0;
    alarm_unref(alarms);
    if (alarmed) {
        errmsg_set(em, "the cluster has an alarm; start it and run `etcd-ctl alarm disarm` first");
        return E_UNSUPPORTED;
    }
    if (rc < 0 || m->what->output != NULL || members <= 1) return rc;
    errmsg_set(em,
               "%s belongs to a cluster of %zu members, whose stores must stay equal; add --output "
               "FILE, and restore every member from that snapshot",
               m->what->dir->root, members);
    return E_UNSUPPORTED;
}

/* --- the txns --------------------------------------------------------------------------------- */

/* A node that the prefix has already is kept. */
static void put_node(struct v2_txn *t, const struct v2_legacy_node *n)
{
    struct v2_key key;
    struct v2_record r = n->record;
    if (!fits(n->path)) return;
    const struct bytes parent = v2_path_prefix(n->path, v2_path_depth(n->path) - 1);
    if (parent.len > 0) v2_if_value_starts(t, v2_key(&key, V2_KEY_NODE, parent), bytes_str("d"));
    v2_if_absent(t, v2_key(&key, V2_KEY_NODE, n->path), BYTES_EMPTY);
    r.created = 0;
    v2_do_put_node(t, n->path, &r);
}

/* New names of POST must sort after the old ones. Exactly one of two txns writes the row. */
static void put_sequence(struct v2_txn *t, uint64_t index, bool first)
{
    const struct bytes key = bytes_str(V2_SEQUENCE_KEY);
    char name[V2_SEQUENCE_DIGITS + 1];
    (void)snprintf(name, sizeof name, "%020" PRIu64, index);
    if (first) {
        v2_if_value_below(t, key, bytes_str(name));
    } else {
        v2_if_absent(t, key, BYTES_EMPTY);
    }
    v2_do_put(t, key, bytes_str(name));
}

/* The entry is made in root's name, at an auth revision that is never out of date. */
static int next_txn(void *arg, struct apply_entry *out, struct errmsg *em)
{
    struct import *m = arg;
    const size_t at = m->at++;
    ASSERT(at <= SEQUENCE_TXNS + m->old.node_count);
    if (at == SEQUENCE_TXNS + m->old.node_count) return E_NOTFOUND;
    struct v2_txn t = v2_txn_begin(&m->txn);
    if (at < SEQUENCE_TXNS) {
        put_sequence(&t, m->old.index, at == 0);
    } else {
        put_node(&t, &m->old.nodes[at - SEQUENCE_TXNS]);
    }
    const Etcdserverpb__RequestHeader header = {PB_BASE(etcdserverpb__request_header), .id = 1,
                                                .username = (char[]){"root"},
                                                .auth_revision = UINT64_MAX};
    buf_reset(&m->entry);
    int rc = t.rc < 0 ? t.rc : pb_put_bytes(&m->entry, RAFT_TXN, buf_bytes(&m->txn));
    if (rc == 0) rc = pb_pack_field(RAFT_HEADER, &header.base, &m->entry);
    const struct wal_snapshot applied = m->member.applied;
    *out = (struct apply_entry){applied.index + 1 + at, applied.term, RAFT_ENTRY_NORMAL,
                                buf_bytes(&m->entry)};
    return rc;
}

/* Counts the rows of nodes, of any revision. */
static int count_node(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct pb_kv kv;
    struct v2_key path;
    if (pb_kv_decode(value, &kv) == 0) *(size_t *)arg += v2_node_key_path(&path, kv.key).len > 0;
    return 0;
}

static int build(struct import *m, size_t *carried, struct errmsg *em)
{
    size_t before = 0;
    struct convert_scan scan = {.row = count_node, .arg = &before, .tables = 1U << TABLE_KEY};
    const struct offline__replay replay = {.next = next_txn, .arg = m, .commit = UINT64_MAX};
    struct offline__replayed done = {.revision = 0};
    int rc = offline__target_check(&m->member.store, &(struct convert_scan){.row = NULL}, em);
    if (rc == 0) rc = offline_db_scan(m->member.current, &scan, em);
    scan.arg = carried;
    if (rc == 0) rc = offline__replay(m->member.current, &replay, &done, &m->result, em);
    if (rc == 0) rc = offline_db_scan(m->result, &scan, em);
    if (rc == 0) *carried -= before;
    m->revision = done.revision;
    return rc;
}

/* --- writing ---------------------------------------------------------------------------------- */

/* The keys are saved first, since the raft snapshot hides the old ones from a second run. */
static int replace_store(struct import *m, struct convert_copy *copy, struct errmsg *em)
{
    /* Only a sole member may change its store, and only with committed entries. */
    ASSERT(m->what->output == NULL);
    ASSERT(offline_dir_member_count(&m->member) <= 1);
    const struct offline_change change = {
        *copy, m->member.members, "import", {.imported = m->revision}};
    int rc = v2_legacy_save(&m->dir, &m->old, em);
    if (rc == 0) rc = offline_dir_change(&m->member, &change, NULL, em);
    return rc < 0 ? rc : v2_legacy_retire(&m->dir, em);
}

static int write_result(struct import *m, struct errmsg *em)
{
    uint8_t index[sizeof m->member.applied.index];
    endian_store_be64(index, m->member.applied.index);
    const struct bbolt_overlay row = {TABLE_META, bytes_str("consistent_index"),
                                      bytes_of(index, sizeof index)};
    struct convert_copy copy = {
        .from = offline_db_source(m->result), .overlay = &row, .overlay_count = 1};
    if (m->what->output == NULL) return replace_store(m, &copy, em);
    copy.to_bbolt = true;
    copy.trailer = &offline_snap_trailer;
    copy.intent = convert_intent_of(m->member.applied.index, m->member.members);
    return convert_stage(&copy, m->what->output, NULL, em);
}

/* An output ends the cluster, so it gets the whole log, as if this member had won the next
 * election. The WAL's commit index is not synced, and may be before acknowledged writes. */
static int run(struct import *m, struct offline_imported *out, struct errmsg *em)
{
    const struct offline_catch_up how = {.takes_all = m->what->output != NULL, .skips_v2 = true};
    const struct datadir *dir = m->what->dir;
    int rc = offline_dir_open(&m->member, m->o, dir->root, dir->wal, OFFLINE_DIR_WRITE, em);
    const raft_index committed = how.takes_all ? UINT64_MAX : m->member.stored.index;
    if (rc == 0) rc = v2_legacy_load(&m->dir, committed, &m->old, em);
    if (rc < 0) return rc;
    *out = (struct offline_imported){.found = m->old.node_count, .had_users = m->old.has_users};
    if (out->found == 0 && m->old.last_request == 0 && m->what->output == NULL) return 0;
    rc = check_paths(m, em);
    if (rc == 0) rc = offline_dir_prepare(&m->member, how, em);
    if (rc == 0) rc = check_cluster(m, em);
    if (rc == 0) offline_dir_warn_of_uncommitted(&m->member);
    if (rc == 0) offline_dir_warn_of_marks(&m->member);
    if (rc == 0) rc = build(m, &out->carried, em);
    return rc < 0 ? rc : write_result(m, em);
}

int offline_import_v2(const struct offline_opts *o, const struct offline_import *what,
                      struct offline_imported *out, struct errmsg *em)
{
    struct import m = {.o = o, .what = what, .dir = {o->disk, o->alloc, what->dir}};
    buf_init(&m.txn, o->alloc, INT32_MAX);
    buf_init(&m.entry, o->alloc, INT32_MAX);
    int rc = run(&m, out, em);
    if (rc == E_NOMEM) errmsg_set(em, "%s", err_text(rc));
    offline_db_close(m.result);
    v2_legacy_deinit(&m.old);
    buf_deinit(&m.txn);
    buf_deinit(&m.entry);
    offline_dir_close(&m.member);
    return rc;
}
