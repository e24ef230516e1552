/* Deleting what --keep, --keep-for and --archive do not keep. backup/retention.h decides. */
#include "backup.h"
#include "backup/archive.h"
#include "backup/change.h"
#include "backup/retention.h"
#include "base/assert.h"
#include "base/err.h"

static bool prints_text(const struct backup_run *b)
{
    return b->ctl->printer.format == CLI_SIMPLE;
}

/* --then may have moved or changed the new backup, which would leave an older one as the last. */
static int check_newest(const struct backup_run *b, const struct backup_catalog *c,
                        const struct backup_entry **newest, struct errmsg *em)
{
    const struct backup_name name = backup_manifest_name(&b->manifest);
    errmsg_set(em, "its manifest is missing");
    for (size_t i = c->count; i-- > 0;) {
        if (strcmp(c->v[i].name.text, name.text) != 0) continue;
        *newest = &c->v[i];
        return b->v->then.len > 0 || c->v[i].rc < 0 ? backup_file_check(&b->dir, &c->v[i], em) : 0;
    }
    return E_NOENT;
}

static int delete_expired(struct backup_run *b, const struct backup_catalog *c,
                          const struct backup_entry *newest, struct errmsg *em)
{
    size_t others = 0;
    for (const struct backup_entry *e = c->v; e < c->v + c->count; e++) {
        if (e->state == BACKUP_CHANGED || e->state == BACKUP_UNDESCRIBED) {
            cli_warn(&b->ctl->err, "%s is never deleted: %s", e->name.text, e->problem);
        } else {
            others += e->lineage != newest->lineage;
        }
        if (!e->expired) continue;
        ASSERT(e != newest);
        ASSERT(e->lineage == newest->lineage);
        ASSERT(e->state == BACKUP_PRESENT || e->state == BACKUP_MISSING);
        ASSERT(newest->state == BACKUP_PRESENT);
        if (backup_delete(&b->dir, &e->manifest, em) < 0) return CLI_ERROR;
        if (prints_text(b))
            cli_printf_visible(&b->ctl->out, "Deleted %s/%s\n", b->dir.path, e->manifest.file);
    }
    if (others > 0)
        cli_warn(&b->ctl->err,
                 "backups of other clusters or lineages are never deleted; %s has %zu", b->dir.path,
                 others);
    return CLI_OK;
}

static int prune_archive(struct backup_run *b, const struct backup_catalog *c,
                         const struct backup_entry *newest, struct errmsg *em)
{
    const struct backup_dir archive = {b->dir.disk, b->dir.alloc, cli_text(b->v->archive)};
    struct backup_pruned done;
    struct errmsg why = {""};
    int rc = backup_archive_prune(&archive, c, newest, &done, &why);
    errmsg_prefix(&why, "the archive %s was not pruned", archive.path);
    if (rc == E_NOTFOUND) cli_warn(&b->ctl->err, "%s", why.text);
    if (rc < 0) return rc == E_NOTFOUND ? CLI_OK : cli_fail(em, CLI_ERROR, "%s", why.text);
    if (done.held_by->lineage != newest->lineage)
        cli_warn(&b->ctl->err, "%s is kept from %s on, which is of another lineage", archive.path,
                 done.held_by->manifest.file);
    if (done.segments > 0 && prints_text(b))
        cli_printf_visible(&b->ctl->out, "Deleted %zu WAL segment%s from %s\n", done.segments,
                           done.segments == 1 ? "" : "s", archive.path);
    return CLI_OK;
}

static void warn_of_held(const struct backup_run *b, const struct backup_catalog *c, size_t lineage,
                         size_t count)
{
    if (count == 0) return;
    const struct backup_entry *e = backup_unaccepted(c, 0);
    if (e == NULL) e = backup_unaccepted(c, lineage);
    cli_warn(&b->ctl->err,
             "%s %s, so the backups up to it (%zu) stay until a run with --accept-shrink%s",
             e->name.text, e->manifest.suspect ? "is suspect" : "may be suspect", count,
             e->manifest.lacks_branch ? "; earlier releases did not record such runs" : "");
}

static int prune(struct backup_run *b, struct backup_catalog *c, struct errmsg *em)
{
    const struct backup_values *v = b->v;
    const struct backup_retention r = {v->keep, b->keep_for_ms};
    struct errmsg why = {""};
    const struct backup_entry *newest = NULL;
    int rc = check_newest(b, c, &newest, &why);
    if (rc < 0) errmsg_prefix(&why, "nothing was deleted: %s", b->manifest.file);
    if (rc == E_NOENT) cli_warn(&b->ctl->err, "%s", why.text);
    if (rc < 0) return rc == E_NOENT ? CLI_OK : cli_fail(em, CLI_ERROR, "%s", why.text);
    warn_of_held(b, c, newest->lineage, backup_retention_mark(c, newest, r));
    int status = delete_expired(b, c, newest, em);
    return status == CLI_OK && v->archive.len > 0 ? prune_archive(b, c, newest, em) : status;
}

int backup_prune(struct backup_run *b, struct errmsg *em)
{
    ASSERT(!b->manifest.suspect); /* the older backups may be all that is left of the data */
    struct backup_catalog c;
    if (b->v->keep == 0 && b->keep_for_ms == 0 && b->v->archive.len == 0) return CLI_OK;
    int status = backup_catalog_read(&b->dir, &c, em) < 0 ? CLI_ERROR : prune(b, &c, em);
    backup_catalog_deinit(&c);
    if (status != CLI_OK) errmsg_prefix(em, "the backup is saved, but pruning failed");
    return status;
}
