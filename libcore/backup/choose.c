/* The choice of a backup; see choose.h. */
#include "backup/choose.h"

#include <inttypes.h>

#include "backup/archive.h"
#include "backup/retention.h"
#include "base/err.h"

struct choice {
    const struct backup_dir *dir;
    const struct backup_wish *wish;
    uint64_t cluster_id; /* of the archive; 0: any */
    struct backup_catalog catalog;
};

static bool fits(const struct choice *c, const struct backup_manifest *m)
{
    const struct backup_wish *w = c->wish;
    return (c->cluster_id == 0 || m->cluster_id == c->cluster_id) &&
           (w->revision == 0 || m->content.revision <= w->revision) &&
           (w->index == 0 || m->content.index <= w->index);
}

/* Returns 0 if `e` can be restored, 1 if it is skipped, or an error. */
static int try_entry(const struct choice *c, const struct backup_entry *e, struct errmsg *em)
{
    const struct backup_manifest *m = &e->manifest;
    const bool described = e->state != BACKUP_UNDESCRIBED;
    struct errmsg why = {"its revision fell or its keys halved; to restore it, name the file"};
    if (described && !fits(c, m)) return 1;
    int rc = m->suspect ? E_INVAL : backup_file_check(c->dir, e, &why);
    if (rc == 0 && m->filtered) {
        errmsg_set(em,
                   "%s/%s is the backup to restore, but it is filtered; undo the filter, and pipe "
                   "the result into `snapshot restore -`",
                   c->dir->path, m->file);
        return E_UNSUPPORTED;
    }
    if (rc == 0) return 0;
    const char *name = described ? m->file : e->name.text;
    if (rc != E_INVAL && rc != E_CORRUPT && rc != E_NOENT) {
        errmsg_set(em, "%s/%s: %s", c->dir->path, name, why.text);
        return rc;
    }
    errmsg_prefix(&why, "skipping %s", name);
    c->wish->warn(c->wish->warn_arg, why.text);
    return 1;
}

/* An archive does not record its history, and two of them can have equal indexes and terms. */
static int check_others(const struct choice *c, const struct backup_manifest *chosen,
                        struct errmsg *em)
{
    const struct backup_dir *archive = c->wish->archive;
    for (size_t i = c->catalog.count; i-- > 0;) {
        const struct backup_manifest *m = &c->catalog.v[i].manifest;
        if (c->catalog.v[i].state != BACKUP_PRESENT || !fits(c, m)) continue;
        if (archive == NULL && m->cluster_id != chosen->cluster_id) {
            errmsg_set(em, "%s has backups of several clusters; this one is of cluster %" PRIx64,
                       c->dir->path, chosen->cluster_id);
            c->wish->warn(c->wish->warn_arg, em->text);
            em->text[0] = '\0';
            return 0;
        }
        if (archive == NULL || m->history_id == 0 || chosen->history_id == 0) continue;
        if (backup_same_history(m, chosen) || !backup_archive_holds(archive, &m->content)) continue;
        errmsg_set(em,
                   "%s and %s are of different histories, and %s may continue either; name the "
                   "file to restore",
                   chosen->file, m->file, archive->path);
        return E_INVAL;
    }
    return 0;
}

static int choose(const struct choice *c, struct backup_manifest *out, struct errmsg *em)
{
    for (size_t i = c->catalog.count; i-- > 0;) {
        int rc = try_entry(c, &c->catalog.v[i], em);
        if (rc > 0) continue;
        if (rc == 0) rc = check_others(c, &c->catalog.v[i].manifest, em);
        if (rc == 0) *out = c->catalog.v[i].manifest;
        return rc;
    }
    if (c->catalog.count == 0) {
        errmsg_set(em, "open %s: is a directory without backups of `etcd-ctl backup`; name a file",
                   c->dir->path);
    } else {
        errmsg_set(em, "%s has no intact backup%s; `etcd-snap list` shows what it has",
                   c->dir->path,
                   c->wish->archive == NULL ? "" : " of the WAL's cluster from before the target");
    }
    return E_NOTFOUND;
}

int backup_choose(const struct backup_dir *d, const struct backup_wish *wish,
                  struct backup_manifest *out, struct errmsg *em)
{
    struct choice c = {.dir = d, .wish = wish};
    if (wish->archive != NULL) c.cluster_id = backup_archive_owner(wish->archive).cluster_id;
    int rc = backup_catalog_read(d, &c.catalog, em);
    if (rc == 0) rc = choose(&c, out, em);
    backup_catalog_deinit(&c.catalog);
    return rc;
}
