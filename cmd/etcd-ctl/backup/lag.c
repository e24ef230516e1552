/* How far the archive of --archive is behind the backup that has just been taken. */
#include <inttypes.h>
#include <time.h>

#include "backup.h"
#include "backup/archive.h"
#include "backup/clock.h"
#include "backup/lineage.h"
#include "backup/origin.h"
#include "backup/times.h"

enum {
    /* An archiver that has recorded something this recently gets as long to reach the backup. */
    ALIVE_MS = 2000,
    POLL_MS = 100,
    WARN_AFTER_MS = 60 * 1000
};

struct latest {
    int64_t seen_ms;             /* of the last sighting */
    int64_t current_ms;          /* of the last check that found the member, or else of the first */
    enum backup_check_kind kind; /* of the last check; 0: an earlier release wrote the archive */
};

static void on_sighting(void *arg, const struct backup_sighting *s)
{
    struct latest *l = arg;
    l->seen_ms = s->seen_ms;
}

static void on_check(void *arg, const struct backup_check *c)
{
    struct latest *l = arg;
    if (c->kind != BACKUP_CHECK_CLOCK || l->kind == 0) l->current_ms = c->at_ms;
    l->kind = c->kind;
}

static int64_t await_end(const struct backup_dir *archive, int64_t end, int64_t wanted)
{
    for (int i = 0; i < ALIVE_MS / POLL_MS && end < wanted; i++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
        (void)backup_archive_end(archive, &end, NULL);
    }
    return end;
}

/* After a restore, the archiver needs a moment to set the old archive aside and begin the next. */
static void await_lineage(const struct backup_dir *archive, const struct backup_manifest *m)
{
    for (int i = 0; i < ALIVE_MS / POLL_MS; i++) {
        const struct backup_origin origin = backup_origin_read(archive);
        const bool is_whole = origin.cluster_id != 0 && (origin.count > 0 || m->lineage_id == 0);
        if ((i == 0 || is_whole) && backup_origin_match(&origin, m) != BACKUP_MATCH_NO) return;
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
    }
}

/* An archiver without --follow, or of upstream's member, looks current beside a member that is
 * stuck. The archive has been behind at least since the first backup whose entries it lacks. */
static void extend_by_backups(struct backup_run *b)
{
    const struct backup_manifest *m = &b->manifest;
    struct backup_catalog c;
    const int rc = backup_catalog_read(&b->dir, &c, NULL);
    for (size_t i = 0; rc == 0 && i < c.count; i++) {
        const struct backup_manifest *earlier = &c.v[i].manifest;
        const int64_t age_ms = m->taken.time_ms - earlier->taken.time_ms;
        if (backup_same_branch(earlier, m) &&
            earlier->content.index > m->content.index - b->lag.entries && age_ms > b->lag.ms)
            b->lag.ms = age_ms;
    }
    backup_catalog_deinit(&c);
}

/* Returns NULL, or why the archive cannot continue the backup. */
static const char *measure(const struct backup_dir *archive, const struct backup_manifest *m,
                           struct backup_lag *lag)
{
    const struct backup_origin origin = backup_origin_read(archive);
    struct latest l = {0};
    int64_t end = 0;
    const int rc = backup_archive_end(archive, &end, NULL);
    const struct backup_times_reader reader = {on_sighting, on_check, &l, (uint64_t)end};
    if (rc < 0 || backup_times_read(archive, &reader, NULL) < 0 || l.seen_ms + l.current_ms == 0)
        return "it is missing, empty or unreadable";
    if (backup_origin_match(&origin, m) == BACKUP_MATCH_NO) return "it is of another lineage";
    const int64_t age_ms = backup_time_now_ms() - (l.kind != 0 ? l.current_ms : l.seen_ms);
    if (age_ms < ALIVE_MS && l.kind != BACKUP_CHECK_ONCE)
        end = await_end(archive, end, m->content.index);
    if (end > m->content.index && !backup_archive_holds(archive, &m->content))
        return "it lacks the backup's last entry";
    lag->entries = end < m->content.index ? m->content.index - end : 0;
    /* Without checks, an idle archive cannot be told from a dead one. */
    lag->ms = age_ms > 0 && (l.kind != 0 || lag->entries > 0) ? age_ms : 0;
    return NULL;
}

void backup_report_lag(struct backup_run *b)
{
    const struct backup_dir archive = {b->dir.disk, b->dir.alloc, cli_text(b->v->archive)};
    struct backup_lag *lag = &b->lag;
    struct errmsg text;
    if (b->manifest.accepted) await_lineage(&archive, &b->manifest);
    const char *problem = measure(&archive, &b->manifest, lag);
    if (lag->entries > 0) extend_by_backups(b);
    lag->measured = true;
    lag->usable = problem == NULL;
    errmsg_set(&text, "%s is %" PRId64 " %s and %.1f s behind", archive.path, lag->entries,
               lag->entries == 1 ? "entry" : "entries", (double)lag->ms / 1e3);
    if (problem != NULL) {
        cli_warn(&b->ctl->err, "the archive %s cannot continue this backup: %s", archive.path,
                 problem);
    } else if (lag->entries > 0 || lag->ms > WARN_AFTER_MS) {
        cli_warn(&b->ctl->err, "the archive %s; check that `etcd-wal archive` and its member run",
                 text.text);
    } else if (b->ctl->printer.format == CLI_SIMPLE) {
        cli_printf_visible(&b->ctl->out, "The archive %s\n", text.text);
    }
}
