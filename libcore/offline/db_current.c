/* Reads the tail of the WAL and decides whether the store needs it; see db_current.h. */
#include "offline/db_current.h"

#include <inttypes.h>

#include "base/err.h"
#include "base/err_kind.h"
#include "offline/db_replace.h"
#include "offline/db_replay.h"
#include "offline/db_rows.h"
#include "offline/wal_check.h"
#include "pb/raftpb.h"
#include "snap/datadir.h"

struct tail {
    const struct offline_opts *o;
    struct wal_opts wal;
    struct datadir dir;
    struct wal_snapshot applied; /* the store's consistent index and its term */
    struct wal_contents contents;
    size_t taken; /* of its entries, by the replay */
    uint64_t member_id;
};

static void warn(const struct tail *t, const struct errmsg *text)
{
    if (t->o->warn != NULL) t->o->warn(t->o->warn_arg, text->text);
}

/* --- the WAL ---------------------------------------------------------------------------------- */

/* A reader takes some damage for a torn write and stops there; the check finds what follows it. */
static int check_last_segment(struct tail *t, struct errmsg *em)
{
    struct offline_wal_report report;
    int rc = offline_wal_check(&t->wal, t->dir.wal, t->applied.index, NULL, NULL, &report, em);
    if (rc < 0) return rc;
    if (report.fault != OFFLINE_WAL_LOST) return 0;
    errmsg_set(em, "%s: %s", report.file, report.words);
    return E_CORRUPT;
}

static int check_continues(const struct tail *t, struct errmsg *em)
{
    const struct wal_contents *c = &t->contents;
    uint64_t last = t->applied.index + c->entry_count;
    if (!c->start_found && c->last_index < t->applied.index) {
        errmsg_set(em, "it ends at index %" PRIu64 ", but the store has applied index %" PRIu64,
                   c->last_index, t->applied.index);
        return E_CORRUPT;
    }
    if (c->hard_state.commit <= last) return 0;
    errmsg_set(em, "it has committed index %" PRIu64 ", but its entries end at index %" PRIu64,
               c->hard_state.commit, last);
    return E_CORRUPT;
}

static int read_tail(struct tail *t, struct errmsg *em)
{
    struct pb_metadata meta = {0};
    int rc = wal_read(&t->wal, t->dir.wal, t->applied, &t->contents, em);
    if (rc == E_WAL_SNAPSHOT_NOT_FOUND) rc = 0; /* the index need not be that of a snapshot */
    if (rc == 0) rc = check_last_segment(t, em);
    if (rc == 0) rc = check_continues(t, em);
    if (rc < 0) return rc;
    if (pb_metadata_decode(bytes_of(t->contents.metadata, t->contents.metadata_len), &meta) < 0) {
        errmsg_set(em, "its metadata does not parse");
        return E_CORRUPT;
    }
    t->member_id = meta.node_id;
    return 0;
}

/* Leaves `t->contents` empty when there is no WAL. */
static int find_tail(struct tail *t, struct errmsg *em)
{
    struct errmsg why = {""};
    bool exists = false;
    int rc = wal_exists(&t->wal, t->dir.wal, &exists, &why);
    if (rc == 0 && !exists) {
        errmsg_set(&why,
                   "no WAL found in %s, so the latest writes may be missing; name its directory "
                   "with --wal-dir",
                   t->dir.wal);
        warn(t, &why);
        return 0;
    }
    if (rc == 0) rc = read_tail(t, &why);
    if (rc == 0) return 0;
    errmsg_set(em, "cannot read the WAL in %s: %s; use --store-only to read the store without it",
               t->dir.wal, why.text[0] != '\0' ? why.text : err_text(rc));
    return rc;
}

/* Counts the entries from position `from` on that carry a request. */
static size_t count_requests(const struct wal_contents *c, size_t from)
{
    size_t count = 0;
    for (size_t i = from; i < c->entry_count; i++)
        count += rcbuf_bytes(c->entries[i].data).len > 0;
    return count;
}

/* --- the temporary copy ----------------------------------------------------------------------- */

static void warn_of_rest(const struct tail *t, size_t applied_count)
{
    struct errmsg text;
    size_t rest = count_requests(&t->contents, applied_count);
    if (rest == 0) return;
    errmsg_set(&text,
               "%s: entries that this member does not know to be committed are left out (%zu); "
               "another member may have committed them",
               t->dir.root, rest);
    warn(t, &text);
}

static int next_entry(void *arg, struct apply_entry *out, struct errmsg *em)
{
    struct tail *t = arg;
    if (t->taken == t->contents.entry_count) return E_NOTFOUND;
    const struct raft_entry *e = &t->contents.entries[t->taken++];
    *out = (struct apply_entry){e->index, e->term, (int32_t)e->type, rcbuf_bytes(e->data)};
    return 0;
}

static int open_replayed(struct tail *t, struct offline_db *store, struct offline_db **out,
                         struct errmsg *em)
{
    static const struct convert_scan all = {.row = NULL};
    struct offline__target source = {.db = store, .path = t->dir.db};
    const struct offline__replay replay = {.next = next_entry,
                                           .arg = t,
                                           .commit = t->contents.hard_state.commit,
                                           .member_id = t->member_id};
    struct offline__replayed done;
    int rc = offline__target_check(&source, &all, em);
    if (rc < 0) return rc;
    rc = offline__replay(store, &replay, &done, out, em);
    if (rc == 0) warn_of_rest(t, (size_t)(done.index - t->applied.index));
    if (rc == 0 || rc == E_INTR) return rc;
    struct errmsg why = *em;
    errmsg_set(em, "cannot apply the WAL to a temporary copy of the store: %s; %s", why.text,
               !done.copied || err_kind(rc) == E_NOSPACE
                   ? "set TMPDIR to a directory with enough space"
                   : "use --store-only to read the store without it");
    return rc;
}

/* --- interface -------------------------------------------------------------------------------- */

/* Replaces `*db` when the WAL adds to it. */
static int bring_up_to_date(struct tail *t, struct offline_db **db, struct errmsg *em)
{
    struct offline_db *current = NULL;
    int rc = offline__meta_u64(*db, "consistent_index", &t->applied.index, em);
    if (rc == 0) rc = offline__meta_u64(*db, "term", &t->applied.term, em);
    if (rc == 0) rc = find_tail(t, em);
    if (rc < 0 || count_requests(&t->contents, 0) == 0) return rc;
    rc = open_replayed(t, *db, &current, em);
    if (rc < 0) return rc;
    offline_db_close(*db);
    *db = current;
    return 0;
}

int offline_db_open_current(const struct offline_opts *o, const char *path, struct offline_db **out,
                            struct errmsg *em)
{
    struct tail t = {.o = o, .wal = {.disk = o->disk, .alloc = o->alloc}};
    struct offline_db *db = NULL;
    struct disk_stat st;
    if (o->store_only || o->disk->stat(o->disk->arg, path, &st) < 0 || !st.is_dir)
        return offline_db_open(o, path, out, em);
    if (datadir_init(&t.dir, path, o->wal_dir) < 0) {
        errmsg_set(em, "the path is too long: %s", path);
        return E_TOOBIG;
    }
    int rc = offline_db_open(o, path, &db, em);
    if (rc == 0) rc = bring_up_to_date(&t, &db, em);
    wal_contents_deinit(&t.contents);
    if (rc < 0) {
        offline_db_close(db);
        return rc;
    }
    *out = db;
    return 0;
}
