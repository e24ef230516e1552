/* The verification of a data directory; see check.h. */
#include "offline/check.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/err.h"
#include "offline/check_int.h"
#include "offline/dir/backups.h"
#include "offline/dir/current.h"
#include "offline/dir/dir_int.h"
#include "offline/dir/paths.h"

void offline__check_say(struct offline__check *c, enum offline_finding kind, const char *part,
                        const char *format, ...)
{
    char text[ERRMSG_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    c->faults += kind == OFFLINE_FAULT;
    c->flaws += kind == OFFLINE_FLAW;
    if (c->watched != NULL && offline_db_outcome(c->watched, 0, NULL) < 0) return;
    c->c->finding(c->c->arg, kind, part, text);
}

/* --- a data directory ------------------------------------------------------------------------- */

static void check_marks(struct offline__check *c, const struct offline_dir *d)
{
    if (d->diverged) {
        offline__check_say(c, OFFLINE_FAULT, "member",
                           OFFLINE__DIVERGED
                           "; replace it, or see its log and the file diverged or emptied in %s",
                           d->paths.member);
    }
    if (d->rejoining) offline__check_say(c, OFFLINE_WARNING, "member", OFFLINE__REJOINING);
    if (d->work != OFFLINE_DIR_SETTLED) {
        offline__check_say(c, OFFLINE_WARNING, "member", "%s; the next start finishes that",
                           offline_dir_work_text(d));
    }
}

/* An entry that cannot or must not be applied ends the server. A tail that only the tools distrust
 * does not. */
static int check_together(struct offline__check *c, struct offline_dir *d, struct errmsg *em)
{
    struct errmsg why = d->refusal.em;
    int rc = d->refusal.rc;
    if (rc == 0) rc = offline_dir_catch_up(d, (struct offline_catch_up){.skips_v2 = false}, &why);
    if (rc == E_NOMEM || rc == E_IO || rc == E_LOCKED) {
        *em = why;
        return rc;
    }
    const bool stops_at_entry = (rc == E_CORRUPT || rc == E_UNSUPPORTED) && d->tail_error.rc == 0;
    if (d->refusal.rc < 0 || stops_at_entry) {
        offline__check_say(c, OFFLINE_FAULT, "together", "the server does not start: %s", why.text);
        return 0;
    }
    if (rc < 0) offline__check_say(c, OFFLINE_WARNING, "together", "%s", why.text);
    offline__check_say(c, OFFLINE_SOUND, "together",
                       "consistent index %" PRIu64 ", %zu entries to apply at the next start",
                       d->stored.index, d->tail_count);
    return 0;
}

static int check_without_wal(struct offline__check *c, const struct offline_dir *d,
                             struct errmsg *em)
{
    if (d->refusal.rc < 0) {
        *em = d->refusal.em;
        return d->refusal.rc;
    }
    offline__check_say(c, OFFLINE_WARNING, "wal",
                       "there is no WAL in %s and the store is empty; the next start creates one",
                       d->paths.wal);
    return 0;
}

static int check_open_dir(struct offline__check *c, struct offline_dir *d, struct errmsg *em)
{
    const bool opened = d->store.db != NULL;
    check_marks(c, d);
    const unsigned before = c->faults;
    int rc = opened || d->work != OFFLINE_DIR_REBUILDING ? offline__check_db(c, d->store_path, em)
                                                         : 0;
    const bool intact = opened && c->faults == before;
    if (rc < 0) return rc;
    if (opened && !d->has_wal) return check_without_wal(c, d, em);
    rc = offline__check_log(c, d, em);
    return rc == 0 && intact && c->has_log ? check_together(c, d, em) : rc;
}

static int check_dir(struct offline__check *c, struct errmsg *em)
{
    struct offline_dir d;
    struct errmsg why = {""};
    int rc = offline_dir_open(&d, c->c->opts, c->c->path, c->c->wal_dir, OFFLINE_DIR_READ, &why);
    c->watched = d.store.db;
    c->for_start = true;
    if (rc == E_EXIST) {
        offline__check_say(c, OFFLINE_FAULT, "db", "%s", why.text);
        rc = 0;
    } else if (rc == 0 || offline__check_is_damage(rc) || d.work == OFFLINE_DIR_REBUILDING) {
        rc = check_open_dir(c, &d, em);
    } else {
        *em = why;
    }
    if (d.store.db != NULL) rc = offline_db_outcome(d.store.db, rc, em);
    c->watched = NULL;
    offline_dir_close(&d);
    return rc;
}

static void say_of_wal(void *check, const char *text)
{
    offline__check_say(check, OFFLINE_WARNING, "wal", "%s", text);
}

static int check_file(struct offline__check *c, struct errmsg *em)
{
    struct offline_opts o = *c->c->opts;
    o.warn = say_of_wal;
    o.warn_arg = c;
    c->checks_version = true;
    int rc = offline_check_no_wal_dir(c->c->path, c->c->wal_dir, em);
    if (rc == 0) rc = offline__check_db(c, c->c->path, em);
    if (rc == 0) offline_warn_of_wal(&o, c->c->path);
    return rc;
}

static void say_of_backup(void *check, const char *text)
{
    offline__check_say(check, OFFLINE_SOUND, "backup", "%s", text);
}

/* A newest backup that its manifest disowns is a fault. */
static int check_any_dir(struct offline__check *c, struct offline_check *job, struct errmsg *em)
{
    struct offline_opts o = *job->opts;
    struct errmsg why = {""};
    struct wal_path backup;
    o.takes_newest = true;
    o.note = say_of_backup;
    o.warn_arg = c;
    int rc = offline_find_backup(&o, job->path, &backup, &why);
    if (rc == 0) return check_dir(c, em);
    if (rc == E_CORRUPT) {
        offline__check_say(c, OFFLINE_FAULT, "backup", "%s", why.text);
        return 0;
    }
    if (rc < 0) {
        *em = why;
        return rc;
    }
    const char *dir = job->path;
    job->path = backup.text;
    rc = check_file(c, em);
    job->path = dir;
    return rc;
}

int offline_check(const struct offline_check *given, unsigned *faults, struct errmsg *em)
{
    char root[DATADIR_PATH_BYTES_MAX];
    struct offline_check job = *given;
    job.path = offline_generation_or_file(job.path, job.wal_dir, root);
    const struct offline_check *o = &job;
    struct offline__check c = {.c = o};
    const struct disk *d = o->opts->disk;
    struct disk_stat st;
    int rc = d->stat(d->arg, o->path, &st);
    if (rc < 0) {
        errmsg_set(em, "stat %s: %s", o->path, err_text(rc));
        return rc;
    }
    rc = st.is_dir ? check_any_dir(&c, &job, em) : check_file(&c, em);
    *faults = c.faults + c.flaws;
    return rc;
}
