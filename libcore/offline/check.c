/* The verification of a data directory; see check.h. */
#include "offline/check.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/err.h"
#include "offline/check_int.h"
#include "snap/datadir.h"

void offline__check_say(struct offline__check *c, enum offline_finding kind, const char *part,
                        const char *format, ...)
{
    char text[ERRMSG_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    c->faults += kind == OFFLINE_FAULT;
    c->c->finding(c->c->arg, kind, part, text);
}

/* What store and log say of each other (disk-format.md 2.8). */
static void check_together(struct offline__check *c)
{
    if (!c->has_index || !c->has_log) return;
    if (c->consistent_index > c->log_last) {
        offline__check_say(c, OFFLINE_FAULT, "together",
                           "the store has applied entry %" PRIu64 ", but the WAL ends at %" PRIu64,
                           c->consistent_index, c->log_last);
    } else if (c->consistent_index < c->log_snapshot) {
        offline__check_say(c, OFFLINE_FAULT, "together",
                           "the store has applied entry %" PRIu64
                           ", but the newest snapshot is at entry %" PRIu64,
                           c->consistent_index, c->log_snapshot);
    } else {
        offline__check_say(c, OFFLINE_SOUND, "together",
                           "consistent index %" PRIu64 ", %" PRIu64
                           " entries to apply at the next start",
                           c->consistent_index, c->log_last - c->consistent_index);
    }
}

int offline_check(const struct offline_check *o, unsigned *faults, struct errmsg *em)
{
    struct offline__check c = {.c = o};
    const struct disk *d = o->opts->disk;
    struct disk_stat st;
    struct datadir dir;
    int rc = d->stat(d->arg, o->path, &st);
    if (rc < 0) {
        errmsg_set(em, "stat %s: %s", o->path, err_text(rc));
        return rc;
    }
    rc = offline__check_db(&c, o->path, em);
    if (rc == 0 && st.is_dir) {
        rc = datadir_init(&dir, o->path, o->wal_dir);
        if (rc < 0)
            errmsg_set(em, "the path is too long: %s", o->path);
        else
            rc = offline__check_log(&c, dir.wal, dir.snap, em);
        if (rc == 0) check_together(&c);
    }
    *faults = c.faults;
    return rc;
}
