/* Finding the files that export knows nothing of; see export_strays.h. */
#include "export_strays.h"

#include <errno.h>
#include <fts.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/heap.h"
#include "os/seed.h"

void export_strays_init(struct export_strays *s)
{
    map_bytes_init(&s->names, &os_heap, os_seed());
    arena_init(&s->arena, &os_heap, EXPORT_LIST_BYTES_MAX);
}

void export_strays_deinit(struct export_strays *s)
{
    map_bytes_deinit(&s->names);
    arena_deinit(&s->arena);
}

/* Returns the path of an entry below the top of its walk. */
static struct bytes name_of(const FTSENT *e)
{
    const FTSENT *top = e;
    while (top->fts_level > FTS_ROOTLEVEL + 1)
        top = top->fts_parent;
    return bytes_str(e->fts_path + top->fts_pathlen - top->fts_namelen);
}

static bool is_skipped(const FTSENT *e, const struct keytext_filter *filter)
{
    return keytext_is_reserved(bytes_str(e->fts_name)) || keytext_excludes(filter, name_of(e));
}

static int take_entry(struct export_strays *s, const FTSENT *e, const struct export_list *list)
{
    if (e->fts_info == FTS_DNR || e->fts_info == FTS_NS || e->fts_info == FTS_ERR)
        return e->fts_errno == ENOENT || e->fts_errno == EACCES ? 0 : err_from_errno(e->fts_errno);
    if (e->fts_info != FTS_F || e->fts_level == FTS_ROOTLEVEL) return 0;
    if (map_bytes_get(&list->entries, name_of(e)) != NULL) return 0;
    const struct bytes name = arena_copy(&s->arena, name_of(e));
    return name.data == NULL ? E_NOMEM : map_bytes_put(&s->names, name, s);
}

int export_strays_find(struct export_strays *s, const char *path, const struct export_list *list,
                       const struct keytext_filter *filter, struct errmsg *em)
{
    char *const roots[] = {(char *)(uintptr_t)path, NULL};
    FTS *walk = fts_open(roots, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    int rc = walk == NULL ? err_from_errno(errno) : 0;
    for (bool ended = rc < 0; !ended;) {
        errno = 0;
        FTSENT *e = fts_read(walk);
        if (e == NULL) {
            rc = errno != 0 ? err_from_errno(errno) : 0;
        } else if (e->fts_level > FTS_ROOTLEVEL && is_skipped(e, filter)) {
            (void)fts_set(walk, e, FTS_SKIP);
        } else {
            rc = take_entry(s, e, list);
        }
        ended = e == NULL || rc < 0;
    }
    if (walk != NULL) (void)fts_close(walk);
    if (rc < 0) errmsg_set(em, "cannot list the files of %s: %s", path, err_text(rc));
    return rc;
}

void export_strays_describe(const struct export_strays *s, const char *path, struct errmsg *em)
{
    struct bytes first = BYTES_EMPTY;
    struct bytes name;
    void *item = NULL;
    ASSERT(s->names.count > 0);
    for (size_t at = 0; map_bytes_next(&s->names, &at, &name, &item);) {
        if (first.len == 0 || bytes_cmp(name, first) < 0) first = name;
    }
    errmsg_set(em,
               "%s has %zu file(s) without a key that export has not written there, such as "
               "\"%.*s\"; remove those of deleted keys, and name your own with --exclude",
               path, s->names.count, (int)first.len, (const char *)first.data);
}
