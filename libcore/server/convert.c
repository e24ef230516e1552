/* A data directory of upstream becomes one of ours at its first start; see convert/convert.h for the steps and what a crash between
 * them leaves.
 *
 * What could refuse the start is looked at first (convert_check.c), since upstream cannot start on the directory afterwards (etcd-utl
 * migrate leads back). While it goes on, the locks of the log and of the store are held, so that neither a member nor a tool of
 * upstream comes in between. A store that a leader has sent and a crash kept from its place, INDEX.snap.db, gets there
 * first, as at every start of upstream (walkthroughs.md 7): of both kinds, over a store of both kinds. */
#include "convert/convert.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "os/filelock.h"
#include "server/convert_check.h"
#include "server/server_int.h"
#include "snap/snap.h"
#include "v2/legacy.h"

#define PROGRESS_NS (5 * UINT64_C(1000000000))

struct conversion {
    struct server *s;
    uint64_t start_ns;
    uint64_t told_ns;
};

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

static int on_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct conversion *c = arg;
    uint64_t now = now_ns(c->s);
    if (now - c->told_ns < PROGRESS_NS) return 0;
    c->told_ns = now;
    LOG(c->s->log, LOG_INFO, "converting the store from bbolt to LMDB",
        LOGF_UINT("done-bytes", done_bytes), LOGF_UINT("total-bytes", total_bytes));
    return 0;
}

/* Stores of etcd 3.6 and later have a storage version, and no v2 keys in their WAL. */
static int keep_v2_keys(struct server *s, struct errmsg *em)
{
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    const struct v2_legacy_dir dir = {s->disk, s->alloc, &s->dir};
    struct convert_peek peek;
    struct errmsg text = {""};
    bool unapplied = false;
    int rc = convert_peek(&o, s->dir.db, &peek, em);
    if (rc < 0) return rc;
    rc = v2_legacy_keep(&dir, peek.storage_version[0] == '\0', peek.consistent_index, &unapplied,
                        &text);
    if (rc > 0) LOG(s->log, LOG_WARN, "cannot check for v2 keys", LOGF_STR("error", text.text));
    if (rc < 0) *em = text;
    if (!unapplied) return rc < 0 ? rc : 0;
    v2_legacy_command(&dir, &text);
    errmsg_set(em, "the data directory holds v2 keys or requests; run `%s` first", text.text);
    return E_UNSUPPORTED;
}

static void warn_of_v2_keys(const struct server *s)
{
    struct errmsg advice;
    if (!v2_legacy_pending(&(struct v2_legacy_dir){s->disk, s->alloc, &s->dir}, &advice)) return;
    LOG(s->log, LOG_WARN, "the data directory holds v2 keys that are not served",
        LOGF_STR("remedy", advice.text));
}

static int convert(struct server *s, bool fresh, struct errmsg *em)
{
    struct conversion c = {.s = s, .start_ns = now_ns(s), .told_ns = now_ns(s)};
    struct convert_dir_opts o = {
        .base = {.disk = s->disk, .alloc = s->alloc, .progress = on_progress, .arg = &c},
        .dir = &s->dir};
    struct convert_result result = {.bytes = 0};
    bool changed = false;
    int rc = fresh ? server__convert_check(s, s->dir.db, em) : 0;
    if (rc == 0 && fresh) rc = keep_v2_keys(s, em);
    if (rc == 0) rc = convert_dir_to_lmdb(&o, &changed, &result, em);
    if (rc < 0) {
        errmsg_prefix(em, "cannot convert the store from bbolt to LMDB");
        return rc;
    }
    if (!changed) return 0;
    LOG(s->log, LOG_INFO, "converted the store from bbolt to LMDB", LOGF_STR("path", s->dir.db),
        LOGF_UINT("revisions", result.row_count[TABLE_KEY]), LOGF_UINT("bytes", result.bytes),
        LOGF_DURATION("took", (int64_t)(now_ns(s) - c.start_ns)));
    return 0;
}

/* --- a store that a leader has sent ---------------------------------------------------------------------- */

static int found_one(void *arg, raft_index index, const char *name)
{
    (void)index;
    (void)name;
    *(bool *)arg = true;
    return 1;
}

/* Its rows go into a new file, which is synced and renamed over the old store; only then it goes itself. */
static int put_in_place(struct server *s, const char *from, struct errmsg *em)
{
    char temp[DATADIR_PATH_BYTES_MAX + 16];
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    const struct disk *d = s->disk;
    snprintf(temp, sizeof temp, "%s.tmp.received", s->dir.db);
    int rc = d->unlink(d->arg, temp);
    if (rc == 0 || rc == E_NOENT) rc = convert_to_lmdb(&o, from, temp, NULL, em);
    if (rc < 0) return rc;
    rc = d->rename(d->arg, temp, s->dir.db);
    if (rc == 0) rc = d->sync_dir(d->arg, s->dir.snap);
    if (rc < 0) {
        errmsg_set(em, "cannot rename %s to %s: %s", temp, s->dir.db, err_text(rc));
        return rc;
    }
    LOG(s->log, LOG_INFO, "installed the store received from the leader", LOGF_STR("from", from),
        LOGF_STR("path", s->dir.db));
    (void)d->unlink(
        d->arg, from); /* one that stays is behind the store now, and so never looked at again */
    return 0;
}

static int any_received(struct server *s, bool *any)
{
    const struct snap_opts so = {.disk = s->disk, .alloc = s->alloc, .log = s->log};
    *any = false;
    int rc = snap_db_each(&so, s->dir.snap, found_one, any);
    return *any || rc == E_NOENT ? 0 : rc;
}

static int adopt(struct server *s, struct errmsg *em)
{
    char path[DATADIR_PATH_BYTES_MAX + 32];
    struct disk_stat st;
    raft_index wanted = 0;
    bool any = false;
    int rc = any_received(s, &any);
    if (!any) return rc;
    rc = server__convert_wanted(s, &wanted, em);
    if (rc < 0 || wanted == 0) return rc;
    rc = snap_db_path(s->dir.snap, wanted, path, sizeof path);
    if (rc == 0) rc = s->disk->stat(s->disk->arg, path, &st);
    if (rc == E_NOENT) return 0; /* then the start is refused for what it lacks */
    if (rc == 0) rc = server__convert_check(s, path, em);
    if (rc == 0) {
        LOG(s->log, LOG_INFO, "Recovering from snapshot backend",
            LOGF_UINT("snapshot-index", wanted));
        rc = put_in_place(s, path, em);
    }
    if (rc < 0) errmsg_prefix(em, "cannot use the store received from the leader, %s", path);
    return rc;
}

/* --- in order ---------------------------------------------------------------------------------------------- */

/* The store's lock is held. `left` is db.upstream's kind. */
static int convert_and_adopt(struct server *s, enum convert_kind left, struct errmsg *em)
{
    enum convert_kind db = CONVERT_OTHER;
    int rc = 0;
    /* What a conversion that was cut short left is the store, and comes first. */
    if (left != CONVERT_BBOLT) rc = adopt(s, em);
    if (rc == 0) rc = convert_kind(s->disk, s->dir.db, &db, em);
    if (rc < 0) return rc;
    if (db == CONVERT_BBOLT || left == CONVERT_BBOLT) rc = convert(s, left != CONVERT_BBOLT, em);
    return rc == 0 && left == CONVERT_BBOLT ? adopt(s, em) : rc;
}

static int convert_if_needed(struct server *s, struct errmsg *em)
{
    char upstream[DATADIR_PATH_BYTES_MAX + 16];
    enum convert_kind db = CONVERT_OTHER, left = CONVERT_OTHER;
    struct filelock lock = FILELOCK_NONE;
    bool any = false;
    snprintf(upstream, sizeof upstream, "%s.upstream", s->dir.db);
    int rc = convert_kind(s->disk, s->dir.db, &db, em);
    if (rc == 0) rc = convert_kind(s->disk, upstream, &left, em);
    if (rc == 0) rc = any_received(s, &any);
    if (rc < 0 || (db != CONVERT_BBOLT && left != CONVERT_BBOLT && !any)) return rc;
    rc = filelock_take(s->dir.db, &lock);
    if (rc == E_LOCKED)
        errmsg_set(em, "%s is in use by another process; stop it, or use another --data-dir",
                   s->dir.db);
    else if (rc < 0 && rc != E_NOENT)
        errmsg_set(em, "cannot lock %s: %s", s->dir.db, err_text(rc));
    if (rc == 0 || rc == E_NOENT) rc = convert_and_adopt(s, left, em);
    filelock_drop(&lock);
    return rc;
}

int server__convert(struct server *s, struct errmsg *em)
{
    int rc = convert_if_needed(s, em);
    if (rc == 0) warn_of_v2_keys(s);
    return rc;
}
