/* Corrects the rows of members during a conversion; see takeover.h. */
#include "v2/takeover.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/err.h"
#include "convert/publish.h"
#include "v2/legacy.h"

enum { ROWS_BYTES_MAX = 16 * 1024 * 1024 };

struct rows {
    struct arena arena;      /* of keys and values */
    struct buf list;         /* of struct bbolt_overlay */
    struct membership *real; /* the members that the rows make */
};

static bool cluster_is_old(struct bytes text)
{
    const etcd_version version = etcd_version_parse(text);
    return version != 0 && version <= ETCD_VERSION_UNSTORED;
}

bool v2_takeover_is_old(const char *storage_version, struct bytes cluster_version)
{
    return storage_version[0] == '\0' || cluster_is_old(cluster_version);
}

/* A value without data takes the row out. */
static int add_row(struct rows *r, enum table t, uint64_t id, struct bytes value)
{
    const struct alloc alloc = arena_alloc(&r->arena);
    char *key = alloc_new(&alloc, MEMBER_ID_TEXT_BYTES);
    if (key == NULL) return E_NOMEM;
    const struct bbolt_overlay row = {t, bytes_of(key, member_id_text(id, key)), value};
    return buf_put(&r->list, &row, sizeof row);
}

/* `stored` has what the member has published, or is NULL. */
static int add_member(struct rows *r, struct member m, const struct member *stored)
{
    const struct alloc alloc = arena_alloc(&r->arena);
    struct buf json;
    if (stored != NULL) {
        m.name = stored->name;
        m.client_urls = stored->client_urls;
        m.client_url_count = stored->client_url_count;
    }
    buf_init(&json, &alloc, ROWS_BYTES_MAX);
    int rc = member_put_json(&m, &json);
    return rc < 0 ? rc : add_row(r, TABLE_MEMBERS, m.id, buf_bytes(&json));
}

static int add_rows(struct rows *r, const struct membership *stored, const struct membership *real)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < membership_count(real); i++) {
        const struct member *m = membership_at(real, i);
        rc = add_member(r, *m, membership_find(stored, m->id));
    }
    for (size_t i = 0; rc == 0 && i < membership_removed_count(real); i++)
        rc =
            add_row(r, TABLE_MEMBERS_REMOVED, membership_removed_at(real, i), bytes_str("removed"));
    for (size_t i = 0; rc == 0 && i < membership_count(stored); i++) {
        const uint64_t id = membership_at(stored, i)->id;
        if (membership_find(real, id) == NULL) rc = add_row(r, TABLE_MEMBERS, id, BYTES_EMPTY);
    }
    for (size_t i = 0; rc == 0 && i < membership_removed_count(stored); i++) {
        const uint64_t id = membership_removed_at(stored, i);
        if (!membership_is_removed(real, id))
            rc = add_row(r, TABLE_MEMBERS_REMOVED, id, BYTES_EMPTY);
    }
    return rc;
}

static int by_table_and_key(const void *a, const void *b)
{
    const struct bbolt_overlay *x = a;
    const struct bbolt_overlay *y = b;
    if (x->table != y->table) return x->table < y->table ? -1 : 1;
    return bytes_cmp(x->key, y->key);
}

static int load_members(const struct convert_opts *o, const char *path, struct membership **out,
                        struct errmsg *em)
{
    struct convert_source s = {.o = o, .path = path};
    struct backend_read *read = NULL;
    int rc = convert_source_open(&s, em);
    if (rc == 0) rc = s.face.read_begin(s.face.arg, &read, em);
    if (rc == 0) rc = membership_load(o->alloc, &s.face, read, out, em);
    if (read != NULL) s.face.read_end(read);
    convert_source_close(&s);
    return rc;
}

static int find_rows(const struct convert_dir_opts *o, struct rows *r, struct errmsg *em)
{
    const struct v2_legacy_dir dir = {o->base.disk, o->base.alloc, o->dir};
    char path[DATADIR_PATH_BYTES_MAX + sizeof ".upstream"];
    struct convert_peek peek;
    struct membership *stored = NULL;
    enum convert_kind kind = CONVERT_OTHER;
    int rc = convert_dir_takes_leftover(o, em);
    (void)snprintf(path, sizeof path, "%s%s", o->dir->db, rc > 0 ? ".upstream" : "");
    if (rc >= 0) rc = convert_kind(o->base.disk, path, &kind, em);
    if (rc < 0 || kind != CONVERT_BBOLT) return rc;
    rc = convert_peek(&o->base, path, &peek, em);
    if (rc < 0 || !cluster_is_old(bytes_str(peek.cluster_version))) return rc;
    rc = load_members(&o->base, path, &stored, em);
    if (rc == 0) rc = v2_legacy_members(&dir, stored, peek.consistent_index, &r->real, em);
    if (rc == 0) rc = add_rows(r, stored, r->real);
    membership_unref(stored);
    return rc;
}

int v2_takeover(const struct convert_dir_opts *o, bool *changed, struct convert_result *result,
                struct errmsg *doubt, struct errmsg *em)
{
    struct convert_dir_opts corrected = *o;
    struct errmsg why = {""};
    struct rows r = {.real = NULL};
    ASSERT(o->base.overlay_count == 0);
    arena_init(&r.arena, o->base.alloc, ROWS_BYTES_MAX);
    buf_init(&r.list, o->base.alloc, ROWS_BYTES_MAX);
    int rc = find_rows(o, &r, &why);
    doubt->text[0] = '\0';
    if (rc < 0) errmsg_set(doubt, "%s", why.text[0] != '\0' ? why.text : err_text(rc));
    if (rc == 0 && r.list.len > 0) {
        corrected.base.intent = convert_intent_of(0, r.real);
        corrected.base.overlay = (const void *)r.list.data;
        corrected.base.overlay_count = r.list.len / sizeof(struct bbolt_overlay);
        qsort(r.list.data, corrected.base.overlay_count, sizeof(struct bbolt_overlay),
              by_table_and_key);
    }
    if (rc == E_NOMEM || rc == E_IO)
        errmsg_set(em, "cannot read the members in %s: %s", o->dir->root, err_text(rc));
    else
        rc = convert_dir_to_lmdb(&corrected, changed, result, em);
    membership_unref(r.real);
    buf_deinit(&r.list);
    arena_deinit(&r.arena);
    return rc;
}
