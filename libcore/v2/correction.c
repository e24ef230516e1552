/* The real members of upstream's store; correction.h explains why they can differ from its rows.
 *
 * Each source yields a list of members and of removed IDs. adopt() makes that list the correction's
 * members, and keeps a row for each difference from the store. */
#include "v2/correction.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/err.h"
#include "convert/publish.h"
#include "snap/snap_tree.h"

enum { ROWS_BYTES_MAX = 16 * 1024 * 1024 };

bool v2_members_are_old(const struct membership *stored)
{
    const etcd_version version = etcd_version_parse(membership_version(stored));
    return version != 0 && version <= ETCD_VERSION_UNSTORED;
}

void v2_correction_init(struct v2_correction *c, const struct alloc *alloc,
                        struct membership *stored, raft_index index)
{
    *c = (struct v2_correction){.members = membership_ref(stored), .index = index};
    arena_init(&c->arena, alloc, ROWS_BYTES_MAX);
}

int v2_correction_read(struct v2_correction *c, const struct convert_opts *o, const char *path,
                       struct errmsg *em)
{
    struct convert_source s = {.o = o, .path = path};
    struct convert_peek peek = {.consistent_index = 0};
    struct backend_read *read = NULL;
    int rc = convert_peek(o, path, &peek, em);
    v2_correction_init(c, o->alloc, NULL, peek.consistent_index);
    if (rc == 0) rc = convert_source_open(&s, em);
    if (rc == 0) rc = s.face.read_begin(s.face.arg, &read, em);
    if (rc == 0) rc = membership_load(o->alloc, &s.face, read, &c->members, em);
    if (read != NULL) s.face.read_end(read);
    convert_source_close(&s);
    return rc;
}

void v2_correction_deinit(struct v2_correction *c)
{
    membership_unref(c->members);
    if (c->arena.alloc != NULL) arena_deinit(&c->arena);
    *c = (struct v2_correction){.members = NULL};
}

struct convert_opts v2_corrected(const struct v2_correction *c, struct convert_opts o)
{
    ASSERT(o.overlay_count == 0);
    if (c->row_count == 0) return o;
    o.intent = convert_intent_of(0, c->members);
    o.overlay = c->rows;
    o.overlay_count = c->row_count;
    return o;
}

/* --- the rows --------------------------------------------------------------------------------- */

/* A value without data deletes the row. */
static int add_row(struct v2_correction *c, enum table t, uint64_t id, struct bytes value)
{
    char *key = arena_new(&c->arena, MEMBER_ID_TEXT_BYTES);
    if (key == NULL) return E_NOMEM;
    c->rows[c->row_count++] =
        (struct bbolt_overlay){t, bytes_of(key, member_id_text(id, key)), value};
    return 0;
}

static int add_member_if_changed(struct v2_correction *c, const struct member *m)
{
    const struct alloc alloc = arena_alloc(&c->arena);
    const struct member *stored = membership_find(c->members, m->id);
    struct buf before;
    struct buf after;
    buf_init(&before, &alloc, ROWS_BYTES_MAX);
    buf_init(&after, &alloc, ROWS_BYTES_MAX);
    int rc = member_put_json(m, &after);
    if (rc == 0 && stored != NULL) rc = member_put_json(stored, &before);
    if (rc < 0 || bytes_eq(buf_bytes(&before), buf_bytes(&after))) return rc;
    return add_row(c, TABLE_MEMBERS, m->id, buf_bytes(&after));
}

/* Adds a row with `value` for each ID that is removed in `from` and not in `unless`. */
static int add_removals(struct v2_correction *c, const struct membership *from,
                        const struct membership *unless, struct bytes value)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < membership_removed_count(from); i++) {
        const uint64_t id = membership_removed_at(from, i);
        if (!membership_is_removed(unless, id)) rc = add_row(c, TABLE_MEMBERS_REMOVED, id, value);
    }
    return rc;
}

static int add_rows(struct v2_correction *c, const struct membership *real)
{
    const struct membership *stored = c->members;
    const size_t rows_max = membership_count(real) + membership_removed_count(real) +
                            membership_count(stored) + membership_removed_count(stored);
    c->rows = arena_new(&c->arena, (rows_max + 1) * sizeof *c->rows);
    int rc = c->rows == NULL ? E_NOMEM : 0;
    for (size_t i = 0; rc == 0 && i < membership_count(real); i++)
        rc = add_member_if_changed(c, membership_at(real, i));
    for (size_t i = 0; rc == 0 && i < membership_count(stored); i++) {
        const uint64_t id = membership_at(stored, i)->id;
        if (membership_find(real, id) == NULL) rc = add_row(c, TABLE_MEMBERS, id, BYTES_EMPTY);
    }
    if (rc == 0) rc = add_removals(c, real, stored, bytes_str("removed"));
    return rc < 0 ? rc : add_removals(c, stored, real, BYTES_EMPTY);
}

static int by_table_and_key(const void *a, const void *b)
{
    const struct bbolt_overlay *x = a;
    const struct bbolt_overlay *y = b;
    if (x->table != y->table) return x->table < y->table ? -1 : 1;
    return bytes_cmp(x->key, y->key);
}

/* Replaces the store's members by `list`, and its removed IDs by those of `removals`. */
static int adopt(struct v2_correction *c, const struct member *list, size_t count,
                 const struct membership *removals)
{
    ASSERT(c->row_count == 0);
    const size_t removed_count = membership_removed_count(removals);
    uint64_t *removed = arena_new(&c->arena, (removed_count + 1) * sizeof *removed);
    if (removed == NULL) return E_NOMEM;
    for (size_t i = 0; i < removed_count; i++)
        removed[i] = membership_removed_at(removals, i);
    const struct membership_content content = {.members = list,
                                               .member_count = count,
                                               .removed = removed,
                                               .removed_count = removed_count,
                                               .version = membership_version(c->members),
                                               .downgrade = membership_downgrade(c->members)};
    struct membership *real = NULL;
    int rc = membership_new(c->arena.alloc, &content, &real);
    if (rc == 0) rc = add_rows(c, real);
    if (rc < 0) {
        c->row_count = 0;
        membership_unref(real);
        return rc;
    }
    qsort(c->rows, c->row_count, sizeof *c->rows, by_table_and_key);
    membership_unref(c->members);
    c->members = real;
    return 0;
}

/* --- the sources ------------------------------------------------------------------------------ */

/* A store with a member's client URLs keeps what that member has published up to date. It also has
 * what a member of 3.6 or later has published, which the v2 requests of a WAL lack. */
static struct member with_published(struct member m, const struct membership *stored)
{
    const struct member *row = membership_find(stored, m.id);
    if (row == NULL || (row->client_url_count == 0 && m.name.len > 0)) return m;
    m.name = row->name;
    m.client_urls = row->client_urls;
    m.client_url_count = row->client_url_count;
    return m;
}

static int adopt_logged(struct v2_correction *c, const struct membership *logged)
{
    const size_t count = membership_count(logged);
    struct member *list = arena_new(&c->arena, (count + 1) * sizeof *list);
    if (list == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++)
        list[i] = with_published(*membership_at(logged, i), c->members);
    return adopt(c, list, count, logged);
}

int v2_correct_by_wal(struct v2_correction *c, const struct v2_legacy_dir *dir, struct errmsg *em)
{
    struct membership *logged = NULL;
    struct errmsg why = {""};
    if (!v2_members_are_old(c->members)) return 0;
    int rc = v2_legacy_members(dir, c->members, c->index, &logged, &why);
    if (rc == 0) rc = adopt_logged(c, logged);
    if (rc < 0) errmsg_set(em, "%s", why.text[0] != '\0' ? why.text : err_text(rc));
    membership_unref(logged);
    return rc;
}

/* The ConfState has only IDs and roles. `known` has the URLs and the names. */
static int adopt_conf(struct v2_correction *c, const struct raft_conf_state *conf,
                      const struct membership *known)
{
    struct member list[2 * RAFT_MEMBERS_MAX];
    size_t count = 0;
    for (uint32_t i = 0; i < conf->voter_count + conf->learner_count; i++) {
        const bool learns = i >= conf->voter_count;
        const raft_id id = learns ? conf->learners[i - conf->voter_count] : conf->voters[i];
        const struct member *m = membership_find(known, id);
        if (m == NULL) m = membership_find(c->members, id);
        if (m == NULL) continue;
        list[count] = *m;
        list[count++].is_learner = learns;
    }
    return adopt(c, list, count, known);
}

int v2_correct_by_snapshot(struct v2_correction *c, const struct raft_snapshot *snapshot,
                           struct errmsg *em)
{
    const bool is_old = v2_members_are_old(c->members);
    struct membership *tree = NULL;
    if (is_old && c->index > snapshot->meta.index) {
        errmsg_set(em, "the leader still replays its WAL, so the members of its store are "
                       "unknown; it will send the store again");
        return E_AGAIN;
    }
    if (c->index != snapshot->meta.index) return 0;
    /* The snapshot's data is the v2 store, from which an old server takes the URLs. */
    int rc = is_old ? snap_tree_read(c->arena.alloc, rcbuf_bytes(snapshot->data), &tree, NULL) : 0;
    if (rc != E_NOMEM) rc = adopt_conf(c, &snapshot->meta.conf, tree != NULL ? tree : c->members);
    membership_unref(tree);
    return rc;
}
