/* list, for a directory of `etcd-ctl backup`: what the manifests record. */
#include <inttypes.h>
#include <stdio.h>

#include "backup/clock.h"
#include "backup/loose.h"
#include "snap.h"
#include "wal/wal_fs.h"

enum { NAME, TIME, CLUSTER, REVISION, INDEX, KEYS, BYTES, STATE, COLUMNS };

static const struct cli_column CELLS[COLUMNS] = {
    [NAME] = {"name", "NAME", "Name", false},
    [TIME] = {"time", "TIME", "Time", false},
    [CLUSTER] = {"cluster", "CLUSTER", "Cluster", false},
    [REVISION] = {"revision", "REVISION", "Revision", true},
    [INDEX] = {"index", "INDEX", "Index", true},
    [KEYS] = {"keys", "KEYS", "Keys", true},
    [BYTES] = {"bytes", "BYTES", "Bytes", true},
    [STATE] = {"state", "STATE", "State", false}};

void snap_find_backups(const struct backup_dir *dir, struct backup_catalog *out)
{
    *out = (struct backup_catalog){.count = 0};
    if (!backup_dir_is_member(dir)) (void)backup_catalog_read(dir, out, NULL);
}

static int show(struct cli_rows *rows, const struct backup_entry *e)
{
    const struct backup_manifest *m = &e->manifest;
    const bool described = e->state != BACKUP_UNDESCRIBED;
    const struct rfc3339_text time = backup_time_text(m->taken.time_ms);
    const int64_t numbers[COLUMNS] = {[REVISION] = m->content.revision,
                                      [INDEX] = m->content.index,
                                      [KEYS] = m->content.keys,
                                      [BYTES] = m->file_bytes};
    char cells[COLUMNS][BACKUP_PROBLEM_BYTES];
    const char *texts[COLUMNS];
    for (size_t i = 0; i < COLUMNS; i++) {
        (void)snprintf(cells[i], sizeof cells[i], "%" PRId64, numbers[i]);
        texts[i] = cells[i];
    }
    (void)snprintf(cells[CLUSTER], sizeof cells[CLUSTER], "%" PRIx64 "/%" PRIx64, m->cluster_id,
                   m->lineage_id);
    (void)snprintf(cells[STATE], sizeof cells[STATE], "%s%s%s",
                   m->confirmed ? "confirmed" : "unconfirmed", m->suspect ? " suspect" : "",
                   m->filtered ? " filtered" : "");
    texts[NAME] = described ? m->file : e->name.text;
    texts[TIME] = described ? time.text : "";
    if (e->rc < 0) texts[STATE] = e->problem;
    return cli_rows_put(rows, texts);
}

static int show_loose(struct cli_rows *rows, const struct backup_dir *dir, const char *name)
{
    struct wal_path path;
    struct disk_stat st;
    char bytes[24];
    if (backup_loose_kind(dir, name) == BACKUP_NOT_LOOSE ||
        wal_fs_join(dir->path, name, &path, NULL) < 0 ||
        dir->disk->stat(dir->disk->arg, path.text, &st) < 0)
        return 0;
    (void)snprintf(bytes, sizeof bytes, "%" PRIu64, st.size_bytes);
    const struct rfc3339_text time = backup_time_text(backup_loose_time_ms(dir, name));
    const char *const texts[COLUMNS] = {
        [NAME] = name, [TIME] = time.text, [CLUSTER] = "0/0", [REVISION] = "0",
        [INDEX] = "0", [KEYS] = "0",       [BYTES] = bytes,   [STATE] = "no manifest"};
    return cli_rows_put(rows, texts);
}

int snap_list_backups(struct snap_tool *t, const struct backup_dir *dir,
                      const struct backup_catalog *c, const struct cli_rows *like)
{
    struct cli_rows rows;
    struct wal_fs_names names = {0};
    int rc = 0;
    cli_rows_begin(&rows, &t->out, &t->arena, CELLS, COLUMNS);
    rows.format = like->format;
    rows.null = like->null;
    for (size_t i = 0; i < c->count && rc == 0; i++)
        rc = show(&rows, &c->v[i]);
    if (rc == 0) rc = wal_fs_list(dir->disk, dir->alloc, dir->path, &names, NULL);
    for (size_t i = 0; i < names.count && rc == 0; i++)
        rc = show_loose(&rows, dir, names.v[i]);
    wal_fs_names_deinit(&names);
    cli_rows_end(&rows);
    return rc;
}
