/* What `snapshot restore` begins with: a file, standard input, or a backup of a directory; and the
 * index that --to-time stands for. */
#include "restore_source.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "backup/choose.h"
#include "backup/clock.h"
#include "backup/times.h"
#include "base/err.h"

static struct backup_dir dir_of(const struct utl *u, const char *path)
{
    return (struct backup_dir){u->tool.opts.disk, u->tool.opts.alloc, path};
}

static void warn(void *arg, const char *text)
{
    struct utl *u = arg;
    cli_printf_visible(&u->err, "warning: %s\n", text);
    (void)cli_out_flush(&u->err);
}

int restore_source_time(struct bytes text, int64_t *out_ms, struct errmsg *em)
{
    if (backup_time_parse(text, out_ms) < 0)
        return cli_fail(em, CLI_BAD_ARGS,
                        "--to-time must have a date, a time and a zone, as 2026-03-01T12:30:00Z or "
                        "2026-03-01T13:30:00+01:00");
    if (*out_ms <= backup_time_now_ms()) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "--to-time %s is in the future; check its zone",
                    backup_time_text(*out_ms).text);
}

int restore_source_cut(struct utl *u, int64_t time_ms, struct offline_restore_replay *replay,
                       struct errmsg *precision, struct errmsg *em)
{
    const struct backup_dir archive = dir_of(u, replay->wal_dir);
    struct backup_cut cut;
    int rc = backup_times_find(&archive, time_ms, &cut, em);
    if (rc < 0) return rc;
    replay->to_index = cut.index;
    replay->or_less = true;
    const struct backup_time_text complete = backup_time_text(cut.complete_ms);
    const struct backup_time_text wanted = backup_time_text(time_ms);
    struct errmsg missing = {"has every archived write before it"};
    if (cut.complete_ms == 0) {
        errmsg_set(&missing, "may lack earlier ones, since the archiver was not running then");
    } else if (cut.at_end) {
        errmsg_set(&missing, "is the end of the archive, which has seen nothing since about %s",
                   complete.text);
    } else if (cut.complete_ms < time_ms) {
        errmsg_set(&missing, "may lack those of the %.3f s before it, from %s on",
                   (double)(time_ms - cut.complete_ms) / 1e3, complete.text);
    }
    errmsg_set(precision,
               "by the archiver's clock, index %" PRIu64 " has no write after %s, and %s",
               cut.index, wanted.text, missing.text);
    return 0;
}

/* /tmp is often small, or in memory, while the target must have room for a store anyway. */
static const char *spool_dir(const struct offline_opts *o, const char *target, struct wal_path *dir)
{
    struct disk_stat st;
    if (o->temp_dir != NULL) return o->temp_dir;
    (void)snprintf(dir->text, sizeof dir->text, "%s", target);
    while (o->disk->stat(o->disk->arg, dir->text, &st) == E_NOENT) {
        const struct wal_path child = *dir;
        if (wal_fs_parent(child.text, dir, NULL) < 0 || strcmp(child.text, dir->text) == 0) break;
    }
    return access(dir->text, W_OK | X_OK) == 0 ? dir->text : NULL;
}

static int choose(struct utl *u, const struct backup_dir *dir, struct offline_restore *r,
                  struct restore_source *s, struct errmsg *em)
{
    struct backup_wish wish = {.warn = warn, .warn_arg = u};
    struct backup_dir archive;
    struct backup_manifest m;
    if (r->replay != NULL) {
        archive = dir_of(u, r->replay->wal_dir);
        wish.archive = &archive;
        wish.revision = r->replay->to_revision;
        wish.index = (int64_t)r->replay->to_index;
    }
    int rc = backup_choose(dir, &wish, &m, em);
    if (rc == 0) rc = wal_fs_join(dir->path, m.file, &s->file, em);
    if (rc < 0) return rc;
    LOG(utl_log(u), LOG_INFO, "chose backup", LOGF_STR("path", s->file.text),
        LOGF_STR("time", backup_time_text(m.taken.time_ms).text),
        LOGF_INT("revision", m.content.revision), LOGF_BOOL("confirmed", m.confirmed));
    r->snapshot = s->file.text;
    return 0;
}

int restore_source_find(struct utl *u, const char *target, struct offline_restore *r,
                        struct restore_source *s, struct errmsg *em)
{
    const struct backup_dir dir = dir_of(u, r->snapshot);
    struct disk_stat st;
    struct offline_opts spooling = u->tool.opts;
    r->spool_dir = spooling.temp_dir = spool_dir(&spooling, target, &s->spool_dir);
    if (strcmp(r->snapshot, "-") == 0) {
        r->snapshot = u->tool.input.path;
        r->name = "standard input";
        return offline_spool_stdin(&spooling, &u->tool.input, em);
    }
    bool is_dir = dir.disk->stat(dir.disk->arg, dir.path, &st) == 0 && st.is_dir;
    return is_dir && !backup_dir_is_member(&dir) ? choose(u, &dir, r, s, em) : 0;
}
