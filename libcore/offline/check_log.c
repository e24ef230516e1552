/* The log's and the .snap files' part of check.h. The log is judged by the rules of `etcd-wal verify`. */
#include <inttypes.h>

#include "base/err.h"
#include "offline/check_int.h"
#include "offline/wal_check.h"
#include "offline/wal_voters.h"
#include "snap/snap.h"
#include "wal/wal_fs.h"

struct log_check {
    struct offline__check *c;
    struct wal_opts o;
    struct wal_snapshot *snapshots; /* the committed records, in log order */
    size_t snapshot_count;
};

/* --- .snap files -------------------------------------------------------------------------------------------------- */

static bool named(const struct log_check *l, const struct snap_name *n)
{
    for (size_t i = 0; i < l->snapshot_count; i++) {
        if (l->snapshots[i].index == n->index && l->snapshots[i].term == n->term) return true;
    }
    return false;
}

static int check_snap_files(struct log_check *l, const char *dir, struct errmsg *em)
{
    const struct snap_opts o = {.disk = l->o.disk, .alloc = l->o.alloc};
    struct snap_list list = {.alloc = NULL};
    int rc = snap_list(&o, dir, &list, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < list.count && rc == 0; i++) {
        struct snap s = SNAP_EMPTY;
        struct wal_path path;
        struct errmsg why = {{0}};
        rc = wal_fs_join(dir, list.names[i].text, &path, em);
        if (rc < 0) break;
        int read = snap_read(&o, path.text, &s, &why);
        if (read < 0) {
            offline__check_say(l->c, OFFLINE_FAULT, "snap", "%s: %s", list.names[i].text,
                               why.text[0] != '\0' ? why.text : err_text(read));
        } else if (s.index != list.names[i].index || s.term != list.names[i].term) {
            offline__check_say(l->c, OFFLINE_FAULT, "snap",
                               "%s contains a different snapshot than the one in its name",
                               list.names[i].text);
        } else if (l->c->has_log && !named(l, &list.names[i])) {
            offline__check_say(l->c, OFFLINE_WARNING, "snap", "%s: no WAL record refers to it",
                               list.names[i].text);
        }
        snap_deinit(&s);
    }
    offline__check_say(l->c, OFFLINE_SOUND, "snap", "checked: %zu files", list.count);
    snap_list_deinit(&list);
    return rc;
}

/* --- in order -------------------------------------------------------------------------------------------------------- */

/* Others may commit entries before this member has synced them, so a torn batch can end in a state
 * that commits what it has lost. A sole voter commits only what it has synced. */
static int is_torn(const struct log_check *l, const struct offline_dir *d,
                   const struct offline_wal_report *r, bool *torn, struct errmsg *em)
{
    const struct offline_wal_fix log = {
        .wal = &l->o, .dir = d->paths.wal, .members = d->state.members};
    size_t voters = 1;
    const int rc = r->fault == OFFLINE_WAL_LOST ? offline_wal_voters(&log, r, &voters, em) : 0;
    *torn = r->fault == OFFLINE_WAL_TORN || voters != 1;
    return rc;
}

static void sum_up(struct offline__check *c, const struct offline_wal_report *r, bool torn)
{
    if (r->fault != OFFLINE_WAL_SOUND) {
        offline__check_say(c, torn ? OFFLINE_WARNING : OFFLINE_FAULT, "wal",
                           "%s, offset %" PRIu64 ": %s: %s%s", r->file, r->offset,
                           offline_wal_fault_name(r->fault), r->words,
                           torn ? "; the next start truncates it" : "");
    }
    offline__check_say(c, OFFLINE_SOUND, "wal",
                       "checked: %" PRIu64 " records, entries %" PRIu64 " to %" PRIu64
                       ", term %" PRIu64 ", commit %" PRIu64,
                       r->all.records, r->all.first_index, r->last_index, r->state.term,
                       r->state.commit);
    c->has_log = torn || r->fault == OFFLINE_WAL_SOUND;
}

int offline__check_log(struct offline__check *c, const struct offline_dir *d, struct errmsg *em)
{
    const char *wal_dir = d->paths.wal;
    bool torn = false;
    struct log_check l = {.c = c, .o = {.disk = c->c->opts->disk, .alloc = c->c->opts->alloc}};
    struct offline_wal_report report;
    int rc = offline_wal_check(&l.o, wal_dir, 0, NULL, NULL, &report, em);
    if (rc == 0) rc = is_torn(&l, d, &report, &torn, em);
    if (rc < 0) return rc;
    sum_up(c, &report, torn);
    if (c->has_log) rc = wal_snapshots(&l.o, wal_dir, &l.snapshots, &l.snapshot_count, em);
    if (rc == 0) rc = check_snap_files(&l, d->paths.snap, em);
    wal_snapshots_free(&l.o, l.snapshots, l.snapshot_count);
    return rc;
}
