/* Finding the files that export knows nothing of; see strays.h. */
#include "keyfiles/strays.h"

#include <errno.h>
#include <fts.h>

#include "base/err.h"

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

static int take_entry(const FTSENT *e, const struct keyfiles_list *list, struct arena *arena,
                      struct map_bytes *names)
{
    if (e->fts_info == FTS_DNR || e->fts_info == FTS_NS || e->fts_info == FTS_ERR)
        return e->fts_errno == ENOENT || e->fts_errno == EACCES ? 0 : err_from_errno(e->fts_errno);
    if (e->fts_info != FTS_F || e->fts_level == FTS_ROOTLEVEL) return 0;
    if (map_bytes_get(&list->entries, name_of(e)) != NULL) return 0;
    const struct bytes name = arena_copy(arena, name_of(e));
    return name.data == NULL ? E_NOMEM : map_bytes_put(names, name, names);
}

int keyfiles_find_strays(const char *path, const struct keyfiles_list *list,
                         const struct keytext_filter *filter, struct arena *arena,
                         struct map_bytes *names, struct errmsg *em)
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
            rc = take_entry(e, list, arena, names);
        }
        ended = e == NULL || rc < 0;
    }
    if (walk != NULL) (void)fts_close(walk);
    if (rc < 0) errmsg_set(em, "cannot list the files of %s: %s", path, err_text(rc));
    return rc;
}
