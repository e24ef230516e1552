/* Finds the old store in a data directory, and saves its keys; see legacy.h. */
#include "v2/legacy.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/upstream.h"
#include "membership/membership.h"
#include "os/file_util.h"
#include "pb/wire.h"
#include "v2/legacy_members.h"
#include "v2/legacy_store.h"
#include "wal/wal_read.h"

#define KEYS_ROOT bytes_str("/1")

enum { FILE_BYTES_MAX = INT32_MAX };
enum { ENTRY_V2 = 2, REQUEST_PATH = 3 }; /* fields of InternalRaftRequest and of Request */
enum { SAVED_INDEX = 1, SAVED_HAS_USERS = 2, SAVED_NODE = 3, SAVED_CRC_BYTES = 4 };

struct path {
    char text[DATADIR_PATH_BYTES_MAX + SNAP_NAME_BYTES_MAX];
};

static struct path path_in(const char *dir, const char *name)
{
    struct path p;
    (void)snprintf(p.text, sizeof p.text, "%s/%s", dir, name);
    return p;
}

/* --- the result ------------------------------------------------------------------------------- */

static int by_creation(const void *a, const void *b)
{
    const struct v2_legacy_node *x = a;
    const struct v2_legacy_node *y = b;
    if (x->record.created != y->record.created) {
        return x->record.created < y->record.created ? -1 : 1;
    }
    return bytes_cmp(x->path, y->path);
}

static int list_keys(struct v2_legacy *l)
{
    struct v2_store *s = l->store;
    const struct v2_store_node *auth = map_bytes_get(&s->nodes, bytes_str("/2/enabled"));
    l->index = s->index;
    l->has_users |= auth != NULL && bytes_eq(auth->record.value, bytes_str("true"));
    l->nodes = alloc_new(s->alloc, (s->nodes.count + 1) * sizeof *l->nodes);
    if (l->nodes == NULL) return E_NOMEM;
    struct bytes path;
    void *node = NULL;
    for (size_t at = 0; map_bytes_next(&s->nodes, &at, &path, &node);) {
        if (!v2_path_below(path, KEYS_ROOT)) continue;
        l->nodes[l->node_count++] =
            (struct v2_legacy_node){bytes_of(path.data + KEYS_ROOT.len, path.len - KEYS_ROOT.len),
                                    ((const struct v2_store_node *)node)->record};
    }
    qsort(l->nodes, l->node_count, sizeof *l->nodes, by_creation);
    return 0;
}

void v2_legacy_deinit(struct v2_legacy *l)
{
    struct v2_store *s = l->store;
    if (s != NULL) alloc_free(s->alloc, l->nodes, (s->nodes.count + 1) * sizeof *l->nodes);
    v2__store_free(s);
    *l = (struct v2_legacy){.store = NULL};
}

/* --- replaying -------------------------------------------------------------------------------- */

/* A v2 request is the whole entry, or field 2 of an InternalRaftRequest, which has no path. */
struct bytes v2_legacy_request(struct bytes entry)
{
    struct pb_reader r = pb_reader_of(entry);
    struct pb_field f;
    struct bytes request = BYTES_EMPTY;
    while (pb_next(&r, &f) == 1) {
        if (f.number == ENTRY_V2) request = f.data;
        if (f.number == REQUEST_PATH && request.len > 0) return entry;
    }
    return request;
}

/* The old store also held the members: a change took one index, and a removal two. */
static int replay_change(struct v2_store *s, struct membership **members, struct bytes data)
{
    struct pb_conf_change cc;
    if (pb_conf_change_decode(data, &cc) < 0) return E_CORRUPT;
    int rc = v2__members_change(members, &cc, MEMBERSHIP_LEARNERS_MAX_DEFAULT);
    if (rc > 0) s->index += cc.type == PB_REMOVE_NODE ? 2 : 1;
    if (rc > 0 && cc.type == PB_UPDATE_NODE && !s->is_3_5)
        rc = v2__members_promote(members, cc.node_id);
    return rc < 0 ? rc : 0;
}

static int replay_request(struct v2_legacy *l, const struct membership *members,
                          const struct raft_entry *e)
{
    struct v2_store_request q;
    const struct bytes request = v2_legacy_request(rcbuf_bytes(e->data));
    if (request.len == 0) return 0;
    int rc = v2__store_decode(request, &q);
    if (rc < 0 || membership_is_removed(members, v2__id_below(q.path, "/0/members"))) return rc;
    if (!v2_path_below(q.path, bytes_str("/0"))) l->last_request = e->index;
    if (v2_path_depth(q.path) > 0 && bytes_eq(v2_path_prefix(q.path, 1), KEYS_ROOT))
        l->store->written |= !bytes_eq(q.method, bytes_str("QGET"));
    return v2__store_apply(l->store, &q);
}

/* Returns the last cluster version that a v2 request has set. At its start, a release executes all
 * requests after the snapshot again, so the last release decides all their results. */
static etcd_version last_version(const struct v2_store *s, const struct wal_contents *wal)
{
    const struct bytes path = bytes_str("/0/version");
    for (size_t i = wal->entry_count; i > 0; i--) {
        const struct raft_entry *e = &wal->entries[i - 1];
        struct v2_store_request q;
        if (e->type == RAFT_ENTRY_NORMAL &&
            v2__store_decode(v2_legacy_request(rcbuf_bytes(e->data)), &q) == 0 &&
            bytes_eq(q.path, path))
            return etcd_version_parse(q.record.value);
    }
    const struct v2_store_node *n = map_bytes_get(&s->nodes, path);
    return n != NULL ? etcd_version_parse(n->record.value) : 0;
}

/* The commit index is not synced, so the store may have applied more. A sole member commits
 * whatever it writes. */
static int replay(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
                  raft_index applied, struct v2_legacy *l, struct errmsg *em)
{
    struct wal_contents wal = WAL_CONTENTS_EMPTY;
    struct membership *members = NULL;
    int rc = v2__members_of(l->store, &members);
    if (rc == 0) rc = wal_read(o, dir, start, &wal, em);
    if (rc == E_WAL_SNAPSHOT_NOT_FOUND) rc = 0;
    if (rc == 0) l->store->is_3_5 = last_version(l->store, &wal) >= ETCD_VERSION(3, 5);
    const raft_index commit = wal.hard_state.commit > applied ? wal.hard_state.commit : applied;
    for (size_t i = 0; rc == 0 && i < wal.entry_count; i++) {
        const struct raft_entry *e = &wal.entries[i];
        if (l->store->index >= l->store->index_max) break;
        if (e->index > commit && membership_count(members) > 1) break;
        rc = e->type == RAFT_ENTRY_NORMAL ? replay_request(l, members, e)
                                          : replay_change(l->store, &members, rcbuf_bytes(e->data));
        if (rc < 0) errmsg_set(em, "cannot replay entry %" PRIu64 ": %s", e->index, err_text(rc));
    }
    membership_unref(members);
    wal_contents_deinit(&wal);
    return rc;
}

/* A file with many keys exceeds the limit of snap_read(). */
static int load_snap(const struct v2_legacy_dir *d, const struct snap_name *name,
                     struct v2_store *s, struct errmsg *em)
{
    const struct path path = path_in(d->dir->snap, name->text);
    struct buf file;
    struct snap snap;
    buf_init(&file, d->alloc, FILE_BYTES_MAX);
    int rc = file_read_all(d->disk, path.text, &file, em);
    if (rc == 0) {
        rc = snap_decode(buf_bytes(&file), &snap, NULL);
        if (rc == 0) rc = v2__store_load(s, snap.data);
        if (rc < 0) errmsg_set(em, "%s: %s", path.text, err_text(rc));
    }
    buf_deinit(&file);
    return rc;
}

/* A .snap file holds applied state, so it is valid even if the WAL has no record of it yet. */
static int load_newest_snap(const struct v2_legacy_dir *d, struct v2_store *s,
                            struct wal_snapshot *start, struct errmsg *em)
{
    const struct snap_opts snap = {.disk = d->disk, .alloc = d->alloc};
    struct snap_list list = {.names = NULL};
    *start = (struct wal_snapshot){0, 0};
    int rc = s == NULL ? E_NOMEM : snap_list(&snap, d->dir->snap, &list, em);
    if (rc == 0 && list.count > 0) {
        *start = (struct wal_snapshot){list.names[0].index, list.names[0].term};
        rc = load_snap(d, &list.names[0], s, em);
    }
    snap_list_deinit(&list);
    return rc;
}

/* Replays until the old store has reached `index_max`; with 0, the WAL is not read. */
static int scan(const struct v2_legacy_dir *d, uint64_t index_max, raft_index applied,
                struct v2_legacy *out, struct errmsg *em)
{
    const struct wal_opts wal = {.disk = d->disk, .alloc = d->alloc};
    struct wal_snapshot start;
    *out = (struct v2_legacy){.store = v2__store_new(d->alloc)};
    int rc = load_newest_snap(d, out->store, &start, em);
    if (rc == 0) out->store->index_max = index_max;
    if (rc == 0 && index_max > 0) rc = replay(&wal, d->dir->wal, start, applied, out, em);
    if (rc == 0) rc = list_keys(out);
    if (rc == E_NOMEM) errmsg_set(em, "%s", err_text(rc));
    return rc;
}

int v2_legacy_scan(const struct v2_legacy_dir *d, bool with_wal, raft_index applied,
                   struct v2_legacy *out, struct errmsg *em)
{
    return scan(d, with_wal ? UINT64_MAX : 0, applied, out, em);
}

int v2_legacy_members(const struct v2_legacy_dir *d, const struct membership *stored,
                      raft_index applied, struct membership **out, struct errmsg *em)
{
    const struct wal_opts o = {.disk = d->disk, .alloc = d->alloc};
    struct wal_contents wal = WAL_CONTENTS_EMPTY;
    struct wal_snapshot start;
    struct v2_store *s = v2__store_new(d->alloc);
    struct membership *first = NULL;
    *out = NULL;
    int rc = load_newest_snap(d, s, &start, em);
    if (rc == 0) rc = v2__members_of(s, &first);
    if (rc == 0 && start.index > 0 && (start.index > applied || membership_count(first) == 0)) {
        errmsg_set(em, "the newest .snap file %s",
                   start.index > applied ? "is ahead of the store" : "lists no member");
        rc = E_NOTFOUND;
    }
    if (rc == 0) rc = wal_read(&o, d->dir->wal, start, &wal, em);
    if (rc == E_WAL_SNAPSHOT_NOT_FOUND) rc = 0;
    if (rc == 0) rc = v2__members_at(first, &wal, stored, applied, out);
    if (rc == 0) rc = v2__members_publish(out, s, &wal, applied);
    membership_unref(first);
    wal_contents_deinit(&wal);
    v2__store_free(s);
    return rc;
}

/* --- the saved keys --------------------------------------------------------------------------- */

static struct path saved_path(const struct v2_legacy_dir *d)
{
    return path_in(d->dir->member, "v2-keys");
}

static int encode_saved(const struct v2_legacy *l, struct buf *node, struct buf *out)
{
    int rc = pb_put_uint(out, SAVED_INDEX, l->index);
    if (rc == 0) rc = pb_put_uint(out, SAVED_HAS_USERS, l->has_users);
    for (size_t i = 0; rc == 0 && i < l->node_count; i++) {
        const struct bytes path = l->nodes[i].path; /* the end of the store's own */
        buf_reset(node);
        rc = v2__store_encode(bytes_of(path.data - KEYS_ROOT.len, path.len + KEYS_ROOT.len),
                              &l->nodes[i].record, node);
        if (rc == 0) rc = pb_put_bytes(out, SAVED_NODE, buf_bytes(node));
    }
    uint8_t crc[SAVED_CRC_BYTES];
    endian_store_be32(crc, crc32c(buf_bytes(out)));
    return rc < 0 ? rc : buf_put(out, crc, sizeof crc);
}

int v2_legacy_save(const struct v2_legacy_dir *d, const struct v2_legacy *l, struct errmsg *em)
{
    if (l->node_count == 0) return 0;
    const struct path path = saved_path(d);
    struct buf node;
    struct buf file;
    buf_init(&node, d->alloc, FILE_BYTES_MAX);
    buf_init(&file, d->alloc, FILE_BYTES_MAX);
    int rc = encode_saved(l, &node, &file);
    if (rc < 0) errmsg_set(em, "%s", err_text(rc));
    if (rc == 0) rc = file_write_atomic(d->disk, path.text, buf_bytes(&file), 0600, em);
    if (rc < 0) errmsg_prefix(em, "cannot save the v2 keys");
    buf_deinit(&node);
    buf_deinit(&file);
    return rc;
}

int v2_legacy_keep(const struct v2_legacy_dir *d, bool with_wal, raft_index applied,
                   bool *unapplied, struct errmsg *em)
{
    struct v2_legacy l;
    int rc = v2_legacy_scan(d, with_wal, applied, &l, em) < 0 ? 1 : 0;
    if (unapplied != NULL) *unapplied = rc == 0 && l.last_request > applied;
    if (rc == 0 && (unapplied == NULL || !*unapplied)) rc = v2_legacy_save(d, &l, em);
    v2_legacy_deinit(&l);
    return rc;
}

static int decode_saved(struct bytes file, struct v2_legacy *l)
{
    if (file.len < SAVED_CRC_BYTES) return E_CORRUPT;
    file.len -= SAVED_CRC_BYTES;
    if (crc32c(file) != endian_load_be32(file.data + file.len)) return E_CORRUPT;
    struct pb_reader r = pb_reader_of(file);
    struct pb_field f;
    int rc = v2__store_add(l->store, KEYS_ROOT, &(struct v2_record){.dir = true}, 0);
    while (rc == 0 && pb_next(&r, &f) == 1) {
        struct v2_store_request q;
        if (f.number == SAVED_INDEX) l->store->index = f.value;
        if (f.number == SAVED_HAS_USERS) l->has_users = f.value != 0;
        if (f.number != SAVED_NODE) continue;
        rc = v2__store_decode(f.data, &q);
        if (rc == 0) rc = v2__store_add(l->store, q.path, &q.record, 0);
    }
    return rc < 0 ? rc : list_keys(l);
}

static int load_saved(const struct v2_legacy_dir *d, struct v2_legacy *out, struct errmsg *em)
{
    const struct path path = saved_path(d);
    struct buf file;
    *out = (struct v2_legacy){.store = v2__store_new(d->alloc)};
    buf_init(&file, d->alloc, FILE_BYTES_MAX);
    int rc = file_read_all(d->disk, path.text, &file, em);
    if (rc == 0) {
        rc = out->store == NULL ? E_NOMEM : decode_saved(buf_bytes(&file), out);
        if (rc < 0) errmsg_set(em, "%s: %s", path.text, err_text(rc));
    }
    buf_deinit(&file);
    return rc;
}

/* `then` is a replay up to the saved index. It is past that if its snapshot is a later one. */
static bool covers(const struct v2_legacy *then, const struct v2_legacy *saved)
{
    if (then->index > saved->index) return then->node_count > 0;
    if (then->node_count != saved->node_count) return false;
    for (size_t i = 0; i < saved->node_count; i++) {
        if (!bytes_eq(then->nodes[i].path, saved->nodes[i].path)) return false;
    }
    return true;
}

/* Our snapshots have no v2 keys, so a replay from one has only what old members wrote afterwards.
 * The saved keys lack the modified indexes that a replay on top of them would need. */
static int check_replay(const struct v2_legacy_dir *d, raft_index applied, struct errmsg *em)
{
    struct v2_legacy saved;
    struct v2_legacy then = {.store = NULL};
    int rc = load_saved(d, &saved, em);
    if (rc == 0) rc = scan(d, saved.index, applied, &then, em);
    if (rc == 0 && !covers(&then, &saved)) {
        errmsg_set(em,
                   "the v2 writes in the WAL cannot be combined with the keys in %s; import from a "
                   "member that has run only the old release, or from the copy of this directory",
                   saved_path(d).text);
        rc = E_UNSUPPORTED;
    }
    v2_legacy_deinit(&saved);
    v2_legacy_deinit(&then);
    return rc;
}

int v2_legacy_load(const struct v2_legacy_dir *d, raft_index applied, struct v2_legacy *out,
                   struct errmsg *em)
{
    int rc = v2_legacy_scan(d, true, applied, out, em);
    if (!v2_legacy_pending(d, NULL)) return rc;
    if (rc == 0 && out->store->written) return check_replay(d, applied, em);
    if (rc == 0 && out->node_count > 0) return 0;
    v2_legacy_deinit(out);
    return load_saved(d, out, em);
}

void v2_legacy_command(const struct v2_legacy_dir *d, struct errmsg *out)
{
    bool own_wal = strcmp(d->dir->wal, path_in(d->dir->member, "wal").text) != 0;
    errmsg_set(out, "etcd-utl import-v2 --data-dir %s%s%s", d->dir->root,
               own_wal ? " --wal-dir " : "", own_wal ? d->dir->wal : "");
}

bool v2_legacy_pending(const struct v2_legacy_dir *d, struct errmsg *advice)
{
    const struct path path = saved_path(d);
    struct disk_stat st;
    struct errmsg command;
    if (d->disk->stat(d->disk->arg, path.text, &st) < 0) return false;
    v2_legacy_command(d, &command);
    errmsg_set(advice, "stop the member and run `%s`, or delete %s to discard the keys",
               command.text, path.text);
    return true;
}

int v2_legacy_retire(const struct v2_legacy_dir *d, struct errmsg *em)
{
    if (!v2_legacy_pending(d, NULL)) return 0;
    const struct path path = saved_path(d);
    int rc =
        d->disk->rename(d->disk->arg, path.text, path_in(d->dir->member, "v2-keys.imported").text);
    if (rc == 0) rc = d->disk->sync_dir(d->disk->arg, d->dir->member);
    if (rc < 0) errmsg_set(em, "cannot rename %s: %s", path.text, err_text(rc));
    return rc;
}
