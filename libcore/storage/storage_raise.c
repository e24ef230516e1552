/* Raising the revision after a forced start (storage/raise.h). */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "base/text.h"
#include "mvcc/raise.h"
#include "snap/marker.h"
#include "storage/raise.h"

/* The file holds two padded decimal numbers, a space between them, and a newline. */
enum { DIGITS = 20, MARKER_BYTES = 2 * (DIGITS + 1) };
/* A hard state, and three snapshot records of a sole member. */
enum { RECORDS = 4, RECORDS_BYTES = 1024 };

static void warn_unraised(const struct storage *s, const char *why)
{
    LOG(s->opts->log, LOG_WARN, "cannot raise the revision after --force-new-cluster",
        LOGF_STR("error", why),
        LOGF_STR("advice",
                 "watchers may miss changes; restart the clients that watch or cache keys"));
}

int storage_raise_plan(const struct storage *s, struct storage_raise plan, struct errmsg *em)
{
    char text[MARKER_BYTES + 1];
    struct errmsg why = {"no higher revision is left"};
    int rc = E_NOSPACE;
    ASSERT(plan.index > 0);
    (void)snprintf(text, sizeof text, "%0*" PRIu64 " %0*" PRId64 "\n", DIGITS, plan.index, DIGITS,
                   plan.revision);
    if (plan.revision > 0)
        rc = snap_marker_write(s->opts->disk, s->dir->member, SNAP_MARKER_RAISE, bytes_str(text),
                               &why);
    if (err_kind(rc) == E_NOSPACE) {
        warn_unraised(s, why.text);
        return snap_marker_remove(s->opts->disk, s->dir->member, SNAP_MARKER_RAISE, em);
    }
    if (rc < 0) *em = why;
    return rc;
}

int storage_raise_read(const struct storage *s, struct storage_raise *out, struct errmsg *em)
{
    char text[MARKER_BYTES + 1];
    uint64_t index = 0;
    uint64_t revision = 0;
    const int got = snap_marker_read_line(s->opts->disk, s->dir->member, SNAP_MARKER_RAISE, text,
                                          sizeof text, em);
    if (got < 0 && got != E_NOENT) return got;
    const bool valid =
        got == MARKER_BYTES && text_parse_uint(bytes_of(text, DIGITS), 10, &index, NULL) == 0 &&
        text_parse_uint(bytes_of(text + DIGITS + 1, DIGITS), 10, &revision, NULL) == 0 &&
        revision <= INT64_MAX;
    *out = valid ? (struct storage_raise){index, (int64_t)revision} : (struct storage_raise){0, 0};
    return 0;
}

struct raising {
    struct storage_start *st;
    const struct storage_applier_opts *store;
    int64_t revision;
    struct storage_applier applier;
    struct raft_conf_state conf;
    struct storage_snapshot snapshot;
};

static int apply_all(struct raising *r, struct errmsg *em)
{
    const struct wal_contents *c = &r->st->contents;
    int rc = storage_applier_open(&r->applier, r->store, em);
    for (size_t i = 0; rc == 0 && i < c->entry_count; i++) {
        const struct raft_entry *e = &c->entries[i];
        const struct apply_entry next = {e->index, e->term, (int32_t)e->type, rcbuf_bytes(e->data)};
        if (e->index > r->store->state->consistent_index)
            rc = storage_applier_step(&r->applier, &next, em);
    }
    if (rc == 0) rc = storage_applier_commit(&r->applier, em);
    if (rc < 0) return rc;
    r->snapshot = (struct storage_snapshot){mvcc_applied_index(r->store->mvcc),
                                            mvcc_applied_term(r->store->mvcc), &r->conf,
                                            apply_members(r->applier.apply)};
    if (membership_count(r->snapshot.members) == 1)
        return node_conf_of_members(r->snapshot.members, &r->conf);
    errmsg_set(em, "the cluster has other members");
    return E_CORRUPT;
}

static int write_snap(void *arg, const struct snap_content *content, struct errmsg *em)
{
    const struct storage *s = arg;
    const struct snap_opts o = storage_snap_opts(s);
    return snap_write(&o, s->dir->snap, content, em);
}

/* The space for step 6 is reserved, since step 5 cannot be taken back. */
static int change_store(struct raising *r, struct errmsg *em)
{
    struct storage *s = &r->st->storage;
    struct storage_writer writer = {.wal = r->st->wal, .write_snap = write_snap, .arg = s};
    int rc = wal_reserve(writer.wal, RECORDS_BYTES, RECORDS, em);
    if (rc == 0) rc = storage_sendable_cut(s, &writer, &r->snapshot, (struct wal_change){0}, em);
    return rc < 0 ? rc : mvcc_raise(r->store->backend, r->revision, em);
}

static int record(const struct raising *r, struct errmsg *em)
{
    const struct wal_snapshot at = {r->snapshot.index, r->snapshot.term};
    int rc =
        wal_save_change(r->st->wal, at, &r->conf, (struct wal_change){.raised = r->revision}, em);
    if (rc == 0) rc = wal_sync(r->st->wal, em);
    if (rc < 0) return rc;
    LOG(r->st->storage.opts->log, LOG_WARN,
        "raised and compacted the revision, since the removed members may have had later writes",
        LOGF_INT("revision", r->revision));
    return 0;
}

static int finish(struct raising *r, struct errmsg *em)
{
    const bool was_raised = mvcc_revision(r->store->mvcc) >= r->revision;
    int rc = apply_all(r, em);
    if (rc == 0 && !was_raised) rc = change_store(r, em);
    if (rc == 0) return record(r, em);
    if (was_raised || (err_kind(rc) != E_NOSPACE && rc != E_CORRUPT)) return rc;
    warn_unraised(&r->st->storage, em->text[0] != '\0' ? em->text : err_text(rc));
    em->text[0] = '\0';
    return 0;
}

/* Another program may have run on the directory since step 1, and its log has gone on. */
static bool ends_at(const struct storage_start *st, raft_index index)
{
    return index != 0 && st->contents.hard_state.commit == index &&
           st->snapshot.index + st->contents.entry_count == index;
}

int storage_raise(struct storage_start *st, const struct storage_applier_opts *store,
                  struct errmsg *em)
{
    const struct storage *s = &st->storage;
    struct storage_raise plan;
    int rc = storage_raise_read(s, &plan, em);
    if (rc < 0) return rc;
    struct raising r = {.st = st, .store = store, .revision = plan.revision};
    const bool is_due = ends_at(st, plan.index) && !st->awaits_repair;
    if (is_due) rc = finish(&r, em);
    storage_applier_close(&r.applier);
    if (rc == 0) rc = snap_marker_remove(s->opts->disk, s->dir->member, SNAP_MARKER_RAISE, em);
    return rc < 0 ? rc : is_due;
}
