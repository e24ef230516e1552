/* Which files export --dir writes and removes; see dir.h. */
#include "keyfiles/dir.h"

#include <stdlib.h>

#include "base/assert.h"
#include "keyfiles/keyfiles_int.h"
#include "keyfiles/strays.h"
#include "os/seed.h"
#include "plan/plan.h"

void keyfiles_init(struct keyfiles_dir *d, const struct keyfiles_opts *o)
{
    ASSERT(o->keeps_list || !o->removes);
    *d = (struct keyfiles_dir){
        .o = *o,
        .tree = {.alloc = o->alloc, .path = o->path, .dry_run = o->dry_run, .arg = o->arg}};
    d->o.filter.for_files = true;
    keyfiles_list_init(&d->list, o->alloc, o->prefix);
    if (o->keeps_list) d->tree.list = &d->list;
    arena_init(&d->arena, o->alloc, KEYFILES_LIST_BYTES_MAX);
    map_bytes_init(&d->unlisted, o->alloc, os_seed());
}

void keyfiles_deinit(struct keyfiles_dir *d)
{
    keyfiles_tree_close(&d->tree);
    map_bytes_deinit(&d->unlisted);
    arena_deinit(&d->arena);
}

/* Returns 1 if `name` gets a file, 0 if it is skipped, or E_INVAL. */
static int check_name(const struct keyfiles_dir *d, struct bytes name, struct errmsg *em)
{
    const bool skips = d->o.filter.skips_invalid;
    if (keytext_is_of_git(name)) return 0;
    if (keytext_check_path(name, skips ? NULL : em) == 0) return 1;
    if (!skips) errmsg_advise(em, E_INVAL, "--skip-invalid skips such keys");
    return skips ? 0 : E_INVAL;
}

/* --- all keys --------------------------------------------------------------------------------- */

static void forget_unlisted(struct keyfiles_dir *d)
{
    map_bytes_deinit(&d->unlisted);
    map_bytes_init(&d->unlisted, d->o.alloc, os_seed());
}

int keyfiles_begin(struct keyfiles_dir *d, struct errmsg *em)
{
    /* The directory may have been replaced, or an error may have kept the list unwritten. */
    keyfiles_tree_close(&d->tree);
    forget_unlisted(d);
    arena_reset(&d->arena);
    d->strays = d->extra = (struct keyfiles_names){NULL, 0};
    d->key_count = d->last_len = 0;
    const int rc = keyfiles_tree_open(&d->tree, false, em);
    if (rc < 0) d->is_whole = false;
    if (rc < 0 || !d->o.removes) return rc;
    return keyfiles_find_strays(d->o.path, &d->list, &d->o.filter, &d->arena, &d->unlisted, em);
}

/* In key order a.txt comes between a and a/b, but all that lies between them begins with a. */
static int check_parents(struct keyfiles_dir *d, struct bytes name, struct errmsg *em)
{
    size_t common = 0;
    while (common < d->last_len && common < name.len && d->last[common] == name.data[common])
        common++;
    if (common < name.len && name.data[common] == '/' && d->is_key[common])
        return KEYFILES__INVALID(
            em,
            "\"%.*s\" is a key too, and cannot be both a file and a directory; delete one of "
            "the keys, or skip both with --exclude",
            (int)common, (const char *)name.data);
    memset(d->is_key + common + 1, 0, name.len - common);
    d->is_key[name.len] = true;
    memcpy(d->last, name.data, name.len);
    d->last_len = name.len;
    return 0;
}

int keyfiles_check(struct keyfiles_dir *d, struct bytes name, struct errmsg *em)
{
    int rc = check_name(d, name, em);
    if (rc <= 0) return rc;
    struct keyfiles_entry *entry = map_bytes_get(&d->list.entries, name);
    if (entry != NULL) entry->seen = true;
    (void)map_bytes_remove(&d->unlisted, name);
    d->key_count++;
    rc = check_parents(d, name, em);
    return rc < 0 ? rc : keyfiles_tree_check(&d->tree, name, d->o.removes, em);
}

static int compare_names(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

static int gather_strays(struct keyfiles_dir *d)
{
    struct keyfiles_names *out = &d->strays;
    struct bytes name;
    void *item = NULL;
    if (d->unlisted.count == 0) return 0;
    out->items = arena_new(&d->arena, d->unlisted.count * sizeof *out->items);
    if (out->items == NULL) return E_NOMEM;
    for (size_t at = 0; map_bytes_next(&d->unlisted, &at, &name, &item);)
        out->items[out->count++] = name;
    qsort(out->items, out->count, sizeof *out->items, compare_names);
    return 0;
}

/* Copies the name, since a removal frees its entry. */
static int add_extra(struct keyfiles_dir *d, struct plan *p, struct bytes name)
{
    struct plan_step s = {.stored = &(struct pb_kv){.key = name}};
    const int rc = plan_decide(p, &s);
    if (rc < 0 || s.action != PLAN_DO_DELETE) return rc;
    d->extra.items[d->extra.count] = arena_copy(&d->arena, name);
    return d->extra.items[d->extra.count++].data == NULL ? E_NOMEM : 0;
}

static int gather_extra(struct keyfiles_dir *d, struct plan *p)
{
    struct keyfiles_names *out = &d->extra;
    struct bytes name;
    void *entry = NULL;
    if (d->list.file_count == 0) return 0;
    out->items = arena_new(&d->arena, d->list.file_count * sizeof *out->items);
    int rc = out->items == NULL ? E_NOMEM : 0;
    for (size_t at = 0; rc == 0 && map_bytes_next(&d->list.entries, &at, &name, &entry);) {
        if (!((const struct keyfiles_entry *)entry)->seen && !keytext_is_directory(name))
            rc = add_extra(d, p, name);
    }
    if (rc == 0) qsort(out->items, out->count, sizeof *out->items, compare_names);
    return rc;
}

static int plan_removals(struct keyfiles_dir *d)
{
    const struct plan_rules rules = {.command = PLAN_EXPORT,
                                     .filter = d->o.filter,
                                     .deletes = true,
                                     .allow_all = true, /* the plan gets names, not keys */
                                     .allow_empty = d->o.allows_empty};
    struct plan p;
    plan_init(&p, &rules, d->o.alloc, 0);
    p.source_count = d->key_count;
    int rc = gather_extra(d, &p);
    if (rc == 0 && plan_check(&p) != PLAN_ACCEPTED) rc = E_NOTFOUND;
    plan_deinit(&p);
    return rc;
}

/* A directory without a list may be a fresh clone, with the files of deleted keys. In one with a
 * list, a new file must not stop the updates of a running service. */
int keyfiles_decide(struct keyfiles_dir *d)
{
    if (!d->o.removes) return 0;
    int rc = gather_strays(d);
    forget_unlisted(d);
    if (rc < 0) return rc;
    return d->strays.count > 0 && !d->list.was_found ? E_EXIST : plan_removals(d);
}

int keyfiles_remove_extra(struct keyfiles_dir *d, struct errmsg *em)
{
    d->is_whole = false;
    int rc = keyfiles_tree_open(&d->tree, true, em);
    for (size_t i = 0; rc == 0 && i < d->extra.count; i++)
        rc = keyfiles_tree_remove(&d->tree, d->extra.items[i], em);
    return rc;
}

int keyfiles_put(struct keyfiles_dir *d, struct bytes name, struct bytes value, struct errmsg *em)
{
    const int rc = check_name(d, name, em);
    return rc <= 0 ? rc : keyfiles_tree_put(&d->tree, name, value, em);
}

int keyfiles_finish(struct keyfiles_dir *d, struct errmsg *em)
{
    const int rc = keyfiles_tree_flush(&d->tree, em);
    d->is_whole = rc == 0 && d->o.dry_run == NULL;
    d->kept_count = d->is_whole && d->o.removes ? d->list.file_count - d->key_count : 0;
    return rc;
}

/* --- the keys that have changed --------------------------------------------------------------- */

static bool has_put_above(const struct map_bytes *changes, struct bytes name)
{
    for (size_t len = 1; len < name.len; len++) {
        if (name.data[len] != '/') continue;
        const struct keyfiles_change *above = map_bytes_get(changes, bytes_of(name.data, len));
        if (above != NULL && !above->deleted) return true;
    }
    return false;
}

static bool removes(const struct keyfiles_dir *d, struct bytes name,
                    const struct keyfiles_change *c)
{
    return c->deleted && d->o.removes && map_bytes_get(&d->list.entries, name) != NULL;
}

/* Returns whether every change has a free place, and a key is sure to remain. */
static bool are_simple(struct keyfiles_dir *d, const struct map_bytes *changes)
{
    struct errmsg ignored = {""};
    struct bytes name;
    void *item = NULL;
    size_t removals = 0;
    for (size_t at = 0; map_bytes_next(changes, &at, &name, &item);) {
        const struct keyfiles_change *change = item;
        const int rc = change->deleted ? 0 : check_name(d, name, &ignored);
        if (rc < 0 || (rc > 0 && (has_put_above(changes, name) ||
                                  keyfiles_tree_check(&d->tree, name, false, &ignored) < 0)))
            return false;
        removals += removes(d, name, change);
    }
    return removals == 0 || removals + d->kept_count < d->list.file_count;
}

bool keyfiles_apply(struct keyfiles_dir *d, const struct map_bytes *changes)
{
    struct errmsg ignored = {""};
    struct bytes name;
    void *item = NULL;
    int rc = 0;
    if (!keyfiles_tree_in_place(&d->tree) || !are_simple(d, changes)) return false;
    for (size_t at = 0; rc >= 0 && map_bytes_next(changes, &at, &name, &item);) {
        const struct keyfiles_change *change = item;
        if (removes(d, name, change)) {
            rc = keyfiles_tree_remove(&d->tree, name, &ignored);
        } else if (!change->deleted) {
            rc = keyfiles_put(d, name, change->value, &ignored);
        }
    }
    d->is_whole = rc == 0 && keyfiles_tree_flush(&d->tree, &ignored) == 0;
    return d->is_whole;
}
