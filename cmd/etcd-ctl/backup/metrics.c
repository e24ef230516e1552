/* --metrics-file: the outcome of a backup in Prometheus's text format. */
#include <sys/stat.h>

#include "../survey/metrics.h"
#include "backup.h"
#include "backup/clock.h"
#include "backup/lineage.h"
#include "base/prom.h"
#include "os/file_util.h"

enum { PAGE_BYTES_MAX = 1024 * 1024 };

static const char LAST_SUCCESS[] = "etcd_backup_last_success_timestamp_seconds";

struct page {
    struct buf text;
    const char *dir;
    int rc;
};

static void put_gauge(struct page *p, const char *name, const char *help, double value)
{
    if (p->rc == 0) p->rc = prom_put_head(&p->text, name, "gauge", help);
    if (p->rc == 0) p->rc = prom_put_value(&p->text, name, PROM_LABELS("dir", p->dir), value);
}

/* Returns the time of the last success that the old file has, or 0. */
static double last_success_s(const struct backup_run *b)
{
    struct metrics old;
    double seconds = 0;
    metrics_init(&old);
    if (file_read_all(b->dir.disk, cli_text(b->v->metrics_file), &old.text, NULL) == 0 &&
        buf_put_u8(&old.text, 0) == 0)
        seconds = prom_sum(buf_bytes(&old.text), LAST_SUCCESS, "");
    metrics_deinit(&old);
    return seconds;
}

static void put_backups(struct page *p, const struct backup_catalog *c)
{
    const struct backup_entry *last = NULL;
    size_t count = 0;
    for (size_t i = 0; i < c->count; i++) {
        if (c->v[i].state == BACKUP_UNDESCRIBED) continue;
        if (last == NULL || backup_came_before(last, &c->v[i])) last = &c->v[i];
        count += c->v[i].state == BACKUP_PRESENT;
    }
    put_gauge(p, "etcd_backup_files", "Backups in the directory.", (double)count);
    if (last == NULL) return;
    const struct backup_manifest *newest = &last->manifest;
    put_gauge(p, "etcd_backup_revision", "Revision of the newest backup.",
              (double)newest->content.revision);
    put_gauge(p, "etcd_backup_keys", "Keys in the newest backup.", (double)newest->content.keys);
    put_gauge(p, "etcd_backup_size_bytes", "Size of the newest backup's file.",
              (double)newest->file_bytes);
    put_gauge(p, "etcd_backup_confirmed", "1 if another member had the newest backup's hash.",
              newest->confirmed);
}

static void put_lag(struct page *p, const struct backup_lag *lag)
{
    put_gauge(p, "etcd_backup_archive_usable", "1 if the WAL archive is of the backup's lineage.",
              lag->usable);
    if (!lag->usable) return;
    put_gauge(p, "etcd_backup_archive_lag_entries",
              "Entries of the backup that the archive lacked.", (double)lag->entries);
    put_gauge(p, "etcd_backup_archive_lag_seconds",
              "For how long the archive had not been current.", (double)lag->ms / 1e3);
}

/* The file has no secrets, and the exporter that reads it is another user. */
static int replace_file(const struct backup_run *b, struct bytes text, struct errmsg *em)
{
    const char *path = cli_text(b->v->metrics_file);
    struct stat st;
    if (lstat(path, &st) == 0 && !S_ISREG(st.st_mode))
        return cli_fail(em, CLI_ERROR, "%s is not a regular file", path);
    const mode_t mask = umask(0);
    int rc = file_write_atomic(b->dir.disk, path, text, 0644, em);
    (void)umask(mask);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

int backup_write_metrics(const struct backup_run *b, const char *dir, bool succeeded,
                         uint64_t duration_ns, struct errmsg *em)
{
    const double now_s = (double)backup_time_now_ms() / 1e3;
    const double success_s = succeeded ? now_s : last_success_s(b);
    struct page p = {.dir = dir};
    struct backup_catalog c;
    buf_init(&p.text, b->dir.alloc, PAGE_BYTES_MAX);
    if (success_s > 0) put_gauge(&p, LAST_SUCCESS, "When a run last succeeded.", success_s);
    put_gauge(&p, "etcd_backup_last_run_timestamp_seconds", "When the last run ended.", now_s);
    put_gauge(&p, "etcd_backup_last_run_success", "1 if the last run succeeded.", succeeded);
    put_gauge(&p, "etcd_backup_last_run_duration_seconds", "How long the last run took.",
              (double)duration_ns / 1e9);
    if (backup_catalog_read(&b->dir, &c, NULL) == 0) put_backups(&p, &c);
    backup_catalog_deinit(&c);
    if (b->lag.measured) put_lag(&p, &b->lag);
    int status = p.rc < 0 ? cli_fail_rc(em, p.rc) : replace_file(b, buf_bytes(&p.text), em);
    buf_deinit(&p.text);
    if (status != CLI_OK) errmsg_prefix(em, "--metrics-file");
    return status;
}
