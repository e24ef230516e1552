/* The entries that a directory's store lacks: finding them, and applying them to a copy (dir.h). */
#include <inttypes.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "offline/dir/dir_int.h"
#include "offline/replay/replay.h"
#include "offline/wal_check.h"
#include "pb/raftpb.h"
#include "v2/legacy.h"
#include "v2/takeover.h"

/* --- finding them ----------------------------------------------------------------------------- */

/* A reader takes some damage for a torn write and stops there; the check finds what follows it. */
static int check_end(const struct offline_dir *d, struct errmsg *em)
{
    struct offline_wal_report report;
    int rc = offline_wal_check(&d->wal, d->paths.wal, d->stored.index, NULL, NULL, &report, em);
    if (rc < 0) return rc;
    bool stopped_early = report.fault == OFFLINE_WAL_SHORT && d->start.contents.torn;
    if (report.fault != OFFLINE_WAL_LOST && !stopped_early) return 0;
    errmsg_set(em, "%s: %s", report.file, report.words);
    return E_CORRUPT;
}

static int check_continues(const struct offline_dir *d, struct errmsg *em)
{
    const struct wal_contents *c = &d->start.contents;
    const raft_index last = d->stored.index + c->entry_count;
    if (!c->start_found && c->last_index < d->stored.index) {
        errmsg_set(em, "it ends at index %" PRIu64 ", but the store has applied index %" PRIu64,
                   c->last_index, d->stored.index);
        return E_CORRUPT;
    }
    if (c->hard_state.commit <= last) return 0;
    errmsg_set(em, "it has committed index %" PRIu64 ", but its entries end at index %" PRIu64,
               c->hard_state.commit, last);
    return E_CORRUPT;
}

/* The server may refuse for a cause that leaves the tail intact, such as a damaged old segment. */
static int read_in_spite_of_refusal(struct offline_dir *d, struct errmsg *em)
{
    struct wal_contents *c = &d->start.contents;
    struct pb_metadata meta = {0};
    if (d->start.foreign || d->state.members == NULL) {
        *em = d->refusal.em;
        return d->refusal.rc;
    }
    wal_contents_deinit(c);
    int rc = wal_read(&d->wal, d->paths.wal, d->stored, c, em);
    if (rc == E_WAL_SNAPSHOT_NOT_FOUND) rc = 0; /* the index need not be that of a snapshot */
    if (rc == 0) rc = check_continues(d, em);
    if (rc < 0) return rc;
    if (pb_metadata_decode(bytes_of(c->metadata, c->metadata_len), &meta) < 0) {
        errmsg_set(em, "its metadata does not parse");
        return E_CORRUPT;
    }
    d->member_id = meta.node_id;
    d->tail = c->entries;
    d->tail_count = c->entry_count;
    return 0;
}

/* The term is the WAL's, since stores of etcd 3.4 have none. */
static void take_from_start(struct offline_dir *d)
{
    const struct wal_contents *c = &d->start.contents;
    /* storage_inspect() has refused a WAL that does not span the store's index. */
    ASSERT(d->stored.index >= d->start.snapshot.index);
    const size_t applied = (size_t)(d->stored.index - d->start.snapshot.index);
    ASSERT(applied <= c->entry_count);
    d->stored.term = applied == 0 ? d->start.snapshot.term : c->entries[applied - 1].term;
    d->member_id = d->start.member_id;
    d->tail_count = c->entry_count - applied;
    d->tail = d->tail_count > 0 ? c->entries + applied : NULL;
}

void offline__dir_find_tail(struct offline_dir *d, bool named)
{
    struct errmsg *em = &d->tail_error.em;
    int rc = d->tail_error.rc;
    d->stored = (struct wal_snapshot){d->state.consistent_index, d->state.consistent_term};
    if (rc == 0 && !d->has_wal) {
        if (!named) return;
        errmsg_set(em, "no WAL found in %s; check --wal-dir and its volume", d->paths.wal);
        d->tail_error.rc = E_NOENT;
        return;
    }
    if (rc == 0 && d->refusal.rc == 0) take_from_start(d);
    if (rc == 0 && d->refusal.rc < 0) rc = read_in_spite_of_refusal(d, em);
    if (rc == 0) rc = check_end(d, em);
    if (rc == 0) return;
    if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    if (!d->start.foreign) errmsg_prefix(em, "cannot read the WAL in %s", d->paths.wal);
    d->tail_error.rc = rc;
    d->tail_count = 0;
}

size_t offline_dir_requests_after(const struct offline_dir *d, raft_index index)
{
    size_t count = 0;
    for (size_t i = 0; i < d->tail_count; i++)
        count += d->tail[i].index > index && rcbuf_bytes(d->tail[i].data).len > 0;
    return count;
}

/* --- applying them ---------------------------------------------------------------------------- */

struct cursor {
    const struct offline_dir *d;
    bool skips_v2;
    size_t at;
};

static int next_entry(void *arg, struct apply_entry *out, struct errmsg *em)
{
    struct cursor *c = arg;
    if (c->at == c->d->tail_count) return E_NOTFOUND;
    const struct raft_entry *e = &c->d->tail[c->at++];
    *out = (struct apply_entry){e->index, e->term, (int32_t)e->type, rcbuf_bytes(e->data)};
    if (c->skips_v2 && e->type == RAFT_ENTRY_NORMAL && v2_legacy_request(out->data).len > 0)
        out->data = BYTES_EMPTY;
    return 0;
}

static void rewind_tail(void *arg)
{
    struct cursor *c = arg;
    c->at = 0;
}

static int replay(struct offline_dir *d, struct offline_catch_up how, struct offline_db **out,
                  struct errmsg *em)
{
    struct cursor cursor = {d, how.skips_v2, 0};
    const struct offline__replay r = {.next = next_entry,
                                      .rewind = rewind_tail,
                                      .arg = &cursor,
                                      .commit = d->start.contents.hard_state.commit,
                                      .member_id = d->member_id,
                                      .overlay = d->correction.rows,
                                      .overlay_count = d->correction.row_count,
                                      .takes_all = how.takes_all,
                                      .keeps_kind = how.keeps_kind};
    struct offline__replayed done;
    int rc = offline__replay(d->store.db, &r, &done, out, em);
    if (rc == 0) d->in_doubt = done.in_doubt;
    if (rc == 0 || rc == E_INTR || rc == E_LOCKED) return rc;
    errmsg_prefix(em, "cannot apply the WAL to a temporary copy of the store");
    if (!done.copied || err_kind(rc) == E_NOSPACE)
        errmsg_set(em, "%s; set TMPDIR to a directory with enough space", em->text);
    return rc;
}

void offline__dir_use_store(struct offline_dir *d)
{
    if (d->current != d->store.db) offline_db_close(d->current);
    membership_unref(d->members);
    d->current = d->store.db;
    d->members = d->state.members != NULL ? membership_ref(d->state.members) : NULL;
    d->applied = d->stored;
    d->in_doubt = 0;
}

static int check_old_txns(const struct offline_dir *d, struct errmsg *em)
{
    const struct convert_dir_opts o = {.base = {.disk = d->o->disk, .alloc = d->o->alloc},
                                       .dir = &d->paths};
    if (offline_db_info(d->store.db)->kind != OFFLINE_BBOLT) return 0;
    return v2_takeover_check_txns(&o, d->store_path, em);
}

int offline_dir_catch_up(struct offline_dir *d, struct offline_catch_up how, struct errmsg *em)
{
    static const struct convert_scan all = {.row = NULL};
    struct storage_state after = {.members = NULL};
    struct offline_db *copy = NULL;
    offline__dir_assert_with_wal(d);
    offline__dir_use_store(d);
    if (d->tail_error.rc < 0) {
        *em = d->tail_error.em;
        return d->tail_error.rc;
    }
    const bool corrects = how.corrects && d->correction.row_count > 0;
    if (!corrects && offline_dir_requests_after(d, 0) == 0) return 0;
    int rc = offline__target_check(&d->store, &all, em);
    if (rc == 0) rc = check_old_txns(d, em);
    if (rc == 0) rc = replay(d, how, &copy, em);
    if (rc == 0) rc = offline_dir_read_state(copy, &after, em);
    const bool advanced = rc == 0 && after.consistent_index > d->stored.index;
    if (advanced) d->applied = (struct wal_snapshot){after.consistent_index, after.consistent_term};
    if (advanced || (rc == 0 && corrects)) {
        membership_unref(d->members);
        d->members = membership_ref(after.members);
        d->current = copy;
        copy = NULL;
    }
    offline_db_close(copy);
    storage_state_deinit(&after);
    return rc;
}

void offline_dir_warn_of_uncommitted(const struct offline_dir *d)
{
    const size_t uncommitted = offline_dir_requests_after(d, d->applied.index - d->in_doubt);
    const size_t left_out = offline_dir_requests_after(d, d->applied.index);
    offline__warn_of_uncommitted(d->o, d->paths.root, uncommitted - left_out, left_out);
}

size_t offline_dir_member_count(const struct offline_dir *d)
{
    ASSERT(d->members != NULL);
    bool unlisted = d->member_id != 0 && membership_find(d->members, d->member_id) == NULL;
    return membership_count(d->members) + unlisted;
}

struct offline_db *offline_dir_take(struct offline_dir *d)
{
    ASSERT(d->store.db != NULL);
    struct offline_db *db = d->current != NULL ? d->current : d->store.db;
    if (db == d->store.db) d->store.db = NULL;
    d->current = NULL;
    return db;
}
