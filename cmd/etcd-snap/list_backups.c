/* list, for a directory of `etcd-ctl backup`: what the manifests record. */
#include <inttypes.h>
#include <stdio.h>

#include "backup/clock.h"
#include "snap.h"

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

int snap_list_backups(struct snap_tool *t, const struct backup_catalog *c,
                      const struct cli_rows *like)
{
    struct cli_rows rows;
    int rc = 0;
    cli_rows_begin(&rows, &t->out, &t->arena, CELLS, COLUMNS);
    rows.format = like->format;
    rows.null = like->null;
    for (size_t i = 0; i < c->count && rc == 0; i++)
        rc = show(&rows, &c->v[i]);
    cli_rows_end(&rows);
    return rc;
}
