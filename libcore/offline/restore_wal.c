/* The restore of a member's own store, member/snap/db, together with the WAL beside it.
 *
 * A WAL that the member could start on is applied as for a data directory. Any other is replayed
 * up to its damage, with the checks of --replay that it continues the store. */
#include <inttypes.h>

#include "base/err.h"
#include "offline/dir/dir.h"
#include "offline/dir/dir_int.h"
#include "offline/replay/evidence.h"
#include "offline/restore_int.h"

static bool has_writes(const struct offline_dir *d, raft_index from, raft_index to)
{
    return to > from && !offline_wal_is_quiet(&d->wal, d->paths.wal, from, to);
}

static void warn_of_store_alone(const struct offline_dir *d, const char *cause)
{
    offline_dir_warn(d, "%s; %s is restored alone, and may lack the last writes", cause,
                     d->paths.db);
}

static int apply_whole(struct offline_dir *d, struct offline__own_store *s, struct errmsg *em)
{
    const struct offline_catch_up how = {.takes_all = true, .skips_v2 = true, .corrects = true};
    const int rc = offline_dir_catch_up(d, how, em);
    if (rc < 0) return rc;
    offline__dir_warn_of_rest(d);
    s->has_later_writes = d->work == OFFLINE_DIR_INSTALLING ||
                          has_writes(d, d->stored.index, d->applied.index);
    s->knows_members = d->members_error.rc == 0;
    offline_db_close(s->db);
    s->db = offline_dir_take(d);
    return 0;
}

static int apply_readable(const struct offline_dir *d, struct offline__own_store *s,
                          struct errmsg *em)
{
    struct offline_restore_replay replay = {
        .wal_dir = d->paths.wal, .ends_at_gap = true, .refuses_doubt = true};
    int64_t latest = 0;
    int rc = offline__scan_latest(s->db, &latest, em);
    if (rc < 0) return rc;
    rc = offline__restore_replay(&replay, &s->db, &latest, em);
    if (rc == E_INVAL || rc == E_WAL_FILE_NOT_FOUND) {
        warn_of_store_alone(d, d->tail_error.em.text);
        em->text[0] = '\0';
        return 0;
    }
    if (rc < 0) return rc;
    s->has_later_writes = has_writes(d, replay.from_index, replay.index);
    offline_dir_warn(d, "%s; it is usable only up to index %" PRIu64 ", so writes may be missing",
                     d->tail_error.em.text, replay.index);
    return 0;
}

static int apply(struct offline_dir *d, struct offline__own_store *s, struct errmsg *em)
{
    offline_dir_warn_of_marks(d);
    if (d->tail_error.rc == 0 && d->has_wal) return apply_whole(d, s, em);
    if (d->tail_error.rc < 0 && !d->start.foreign) return apply_readable(d, s, em);
    struct errmsg cause = d->tail_error.em;
    if (d->tail_error.rc == 0) errmsg_set(&cause, "no WAL found in %s", d->paths.wal);
    warn_of_store_alone(d, cause.text);
    return 0;
}

int offline__restore_own_wal(const char *root, struct offline__own_store *s, struct errmsg *em)
{
    struct offline_dir d;
    int rc = offline_dir_open(&d, offline_db_opts(s->db), root, NULL, OFFLINE_DIR_READ, em);
    if (rc == 0) rc = apply(&d, s, em);
    if (rc < 0 && rc != E_INTR && rc != E_LOCKED)
        errmsg_set(em, "%s; to restore the store without its WAL, copy it elsewhere first",
                   em->text);
    offline_dir_close(&d);
    return rc;
}
