/* Keeps a restored store together with the WAL of its restore (storage/start.h).
 *
 * A restore, ours or upstream's, writes one entry of term 1 for each member, and a snapshot and a
 * store at the last of them. Any other store with keys has applied an entry of a later term. */
#include "base/err.h"
#include "snap/marker.h"
#include "storage/rejoin.h"
#include "storage/start.h"
#include "wal/wal_fs.h"

enum { RESTORE_TERM = 1 };

static bool is_at_first_entries(const struct storage_state *state)
{
    return state->consistent_term == RESTORE_TERM &&
           state->consistent_index == membership_count(state->members);
}

bool storage_is_unused_restore(const struct storage *s, const struct storage_state *state)
{
    return is_at_first_entries(state) &&
           !snap_marker_exists(s->opts->disk, s->dir->member, SNAP_MARKER_LOG_FLOOR);
}

static bool has_snapshot(const struct wal_survey *survey, raft_index index)
{
    for (size_t i = 0; i < survey->snapshot_count; i++) {
        const struct wal_snapshot s = survey->snapshots[i];
        if (s.index == index && s.term == RESTORE_TERM) return true;
    }
    return false;
}

static bool is_of_a_member(const struct storage *s, const struct membership *members)
{
    struct health_rejoin_question identity = {.ran_id = 0};
    storage_read_identity(s, &identity);
    return identity.ran_id == 0 || membership_find(members, identity.ran_id) != NULL;
}

/* Returns true if the member does not use member/wal, which it names in `own`, and that is as a
 * restore at `index` has left it. */
static bool has_unused_wal(const struct storage *s, raft_index index, struct wal_path *own)
{
    const struct wal_opts o = {.disk = s->opts->disk, .alloc = s->opts->alloc};
    struct wal_survey survey;
    if (wal_fs_join(s->dir->member, "wal", own, NULL) < 0) return false;
    if (strcmp(own->text, s->dir->wal) == 0) return false;
    if (wal_survey(&o, own->text, NULL, &survey, NULL) < 0) return false;
    bool unused = survey.last_index == index && has_snapshot(&survey, index);
    wal_survey_deinit(&survey);
    return unused;
}

/* The WAL of an earlier restore with the same token differs only by its later entries. A copy of
 * this restore's WAL has those too, but only after a start, which leaves member/log-floor. */
int storage_check_restored(struct storage_start *st, const struct storage_state *state,
                           struct errmsg *em)
{
    const struct storage *s = &st->storage;
    const raft_index index = state->consistent_index;
    if (!is_at_first_entries(state)) return 0;
    struct wal_path own;
    const bool fits = has_snapshot(&st->survey, index) && is_of_a_member(s, state->members);
    const bool ran = !storage_is_unused_restore(s, state);
    if (fits && (ran || st->survey.last_index == index)) return 0;
    if (has_unused_wal(s, index, &own)) {
        errmsg_set(em,
                   "the store was restored with the WAL in %s, but --wal-dir %s has another WAL, "
                   "which would undo the restore; move the files in %s away, and then those in %s "
                   "there",
                   own.text, s->dir->wal, s->dir->wal, own.text);
    } else if (!fits && state->has_keys) {
        errmsg_set(em,
                   "%s was restored, but the WAL in %s is not that of the restore; move that WAL "
                   "and the data directory away, and restore again with the member's --data-dir "
                   "and --wal-dir",
                   s->dir->db, s->dir->wal);
    } else {
        return 0;
    }
    st->foreign = true;
    return E_CONFIG;
}

int storage_refuse_without_wal(const struct storage *s, struct errmsg *em)
{
    struct wal_path own;
    bool exists = false;
    if (wal_fs_join(s->dir->member, "wal", &own, NULL) == 0)
        (void)wal_exists(s->opts, own.text, &exists, NULL);
    errmsg_set(em, "%s contains data, but there is no WAL in %s; check --wal-dir and its volume",
               s->dir->db, s->dir->wal);
    if (exists) errmsg_set(em, "%s. If the member's WAL is in %s, move it", em->text, own.text);
    return E_EXIST;
}
