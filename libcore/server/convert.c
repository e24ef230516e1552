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
#include "base/log_limit.h"
#include "convert/publish.h"
#include "health/verdict.h"
#include "os/filelock.h"
#include "os/parallel.h"
#include "preflight/preflight.h"
#include "server/cluster/peer_call.h"
#include "server/convert_check.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"
#include "storage/force.h"
#include "v2/legacy.h"
#include "v2/takeover.h"
#include "wal/wal_read.h"

#define PROGRESS_NS (5 * UINT64_C(1000000000))

struct conversion {
    struct server *s;
    uint64_t start_ns;
    struct log_limit progress;
};

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

static int on_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct conversion *c = arg;
    if (!log_limit_admit(&c->progress, now_ns(c->s), PROGRESS_NS, 1)) return 0;
    LOG(c->s->log, LOG_INFO, "converting the store from bbolt to LMDB",
        LOGF_UINT("done-bytes", done_bytes), LOGF_UINT("total-bytes", total_bytes));
    return 0;
}

/* etcd 3.6 and later have no v2 keys in their WAL. */
static int keep_v2_keys(struct server *s, struct errmsg *em)
{
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    const struct v2_legacy_dir dir = {s->disk, s->alloc, &s->dir};
    struct convert_peek peek;
    struct errmsg text = {""};
    bool unapplied = false;
    int rc = convert_peek(&o, s->dir.db, &peek, em);
    if (rc < 0) return rc;
    const bool is_old = v2_takeover_is_old(peek.storage_version, bytes_str(peek.cluster_version));
    rc = v2_legacy_keep(&dir, is_old, peek.consistent_index, &unapplied, &text);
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

static void warn_of_members(const struct server *s, const struct errmsg *doubt)
{
    if (doubt->text[0] == '\0') return;
    LOG(s->log, LOG_WARN, V2_TAKEOVER_DOUBT, LOGF_STR("error", doubt->text),
        LOGF_STR("remedy", V2_TAKEOVER_REMEDY));
}

static int convert(struct server *s, bool fresh, struct errmsg *em)
{
    struct conversion c = {
        .s = s, .start_ns = now_ns(s), .progress.paid_until_ns = now_ns(s) + PROGRESS_NS};
    struct convert_dir_opts o = {.base = {.disk = s->disk,
                                          .alloc = s->alloc,
                                          .parallel = &os_parallel,
                                          .progress = on_progress,
                                          .arg = &c,
                                          .compression = server__store_compression(s),
                                          .dense_bytes = server__dense_bytes(s)},
                                 .dir = &s->dir};
    struct convert_result result = {.bytes = 0};
    struct errmsg doubt = {""};
    bool changed = false;
    int rc = fresh ? server__convert_check(s, s->dir.db, em) : 0;
    if (rc == 0 && fresh) rc = keep_v2_keys(s, em);
    if (rc == 0) rc = v2_takeover(&o, &changed, &result, &doubt, em);
    if (rc < 0) {
        errmsg_prefix(em, "cannot convert the store from bbolt to LMDB");
        return rc;
    }
    if (!changed) return 0;
    warn_of_members(s, &doubt);
    LOG(s->log, LOG_INFO, "converted the store from bbolt to LMDB", LOGF_STR("path", s->dir.db),
        LOGF_UINT("revisions", result.row_count[TABLE_KEY]), LOGF_UINT("bytes", result.bytes),
        LOGF_DURATION("took", (int64_t)(now_ns(s) - c.start_ns)));
    return 0;
}

/* --- a store that a leader has sent ---------------------------------------------------------------------- */

static int stage_corrected(struct server *s, const struct convert_opts *o, const char *from,
                           const char *to, struct errmsg *em)
{
    const struct convert_dir_opts in_dir = {.base = *o, .dir = &s->dir};
    struct v2_correction c;
    struct errmsg doubt;
    int rc = v2_takeover_members(&in_dir, from, &c, &doubt, em);
    const struct convert_opts corrected = v2_corrected(&c, *o);
    if (rc == 0) rc = convert_stage_lmdb(&corrected, from, to, em);
    if (rc == 0) warn_of_members(s, &doubt);
    v2_correction_deinit(&c);
    return rc;
}

static int convert_received(void *arg, const char *from, const char *to, struct errmsg *em)
{
    struct server *s = arg;
    const struct convert_opts o = {.disk = s->disk,
                                   .alloc = s->alloc,
                                   .compression = server__store_compression(s),
                                   .dense_bytes = server__dense_bytes(s)};
    enum convert_kind kind = CONVERT_OTHER;
    int rc = server__convert_check(s, from, em);
    if (rc == 0) rc = convert_kind(s->disk, from, &kind, em);
    if (rc < 0) return rc;
    if (kind != CONVERT_LMDB) return stage_corrected(s, &o, from, to, em);
    rc = backend_walk(s->disk, from, s->alloc, NULL, NULL, em);
    return rc < 0 ? rc : 1;
}

static int adopt(struct server *s, struct errmsg *em)
{
    const struct storage storage = server__storage(s);
    const struct storage_format format = {server__convert_applied, convert_received, s};
    return storage_finish_install(&storage, &format, em);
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

static int check_peers(struct server *s, const struct membership *members, struct pb_metadata own,
                       struct errmsg *em)
{
    const struct preflight_opts o = {.alloc = s->alloc,
                                     .log = s->log,
                                     .members = members,
                                     .own_id = own.node_id,
                                     .listening = s->net.tls.peer,
                                     .dialing = s->net.tls.peer_dial,
                                     .source = s->peers.source};
    int rc = preflight_check(&o, em);
    if (rc < 0 || !v2_members_are_old(members)) return rc;
    for (size_t i = 0; rc == 0 && i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (m->id != own.node_id) rc = server__check_peer_release(s, m, own.cluster_id, em);
    }
    if (rc < 0) errmsg_prefix(em, "the store was not converted");
    return rc;
}

/* The start checks again with the WAL's entries, which the store may lack. */
static int check_force(struct server *s, const struct membership *members, struct pb_metadata own,
                       struct errmsg *em)
{
    const struct storage_identity self = {own.cluster_id, own.node_id,
                                          bytes_str(s->config->initial_cluster_token)};
    const struct storage storage = server__storage(s);
    const struct node_disk_state without_log = {.entry_count = 0};
    if (s->config->allow_repeated_force) return 0;
    const int rc = storage_check_force(&storage, self, members, &without_log, em);
    if (rc < 0) server__advise(s, health_cause_text(HEALTH_FORCED_BEFORE)->code);
    return rc;
}

/* The later steps of the start that could still refuse it, and the peers. Files that cannot be read
 * pass; the conversion reports those. */
static int check_start(struct server *s, struct errmsg *em)
{
    const struct convert_opts o = {.disk = s->disk, .alloc = s->alloc};
    const struct v2_legacy_dir dir = {s->disk, s->alloc, &s->dir};
    struct v2_correction c;
    struct pb_metadata own;
    struct errmsg ignored = {""};
    int rc = server__descriptors_start(s, em);
    if (rc < 0) return rc;
    if (v2_correction_read(&c, &o, s->dir.db, &ignored) == 0) {
        c.index = UINT64_MAX; /* the store's own can be from before any peer was added */
        (void)v2_correct_by_wal(&c, &dir, &ignored);
    }
    if (c.members != NULL && wal_read_owner(&s->wal.opts, s->dir.wal, &own) == 0) {
        rc = s->config->force_new_cluster ? check_force(s, c.members, own, em)
                                          : check_peers(s, c.members, own, em);
    }
    v2_correction_deinit(&c);
    return rc;
}

static int convert_if_needed(struct server *s, struct errmsg *em)
{
    char upstream[DATADIR_PATH_BYTES_MAX + 16];
    enum convert_kind db = CONVERT_OTHER, left = CONVERT_OTHER;
    struct filelock lock = FILELOCK_NONE;
    const struct storage storage = server__storage(s);
    bool any = false;
    snprintf(upstream, sizeof upstream, "%s.upstream", s->dir.db);
    int rc = convert_kind(s->disk, s->dir.db, &db, em);
    if (rc == 0) rc = convert_kind(s->disk, upstream, &left, em);
    if (rc == 0) rc = storage_has_received(&storage, &any);
    if (rc < 0 || (db != CONVERT_BBOLT && left != CONVERT_BBOLT && !any)) return rc;
    rc = filelock_take(s->dir.db, &lock);
    if (rc == E_LOCKED)
        errmsg_set(em, "%s is in use by another process; stop it, or use another --data-dir",
                   s->dir.db);
    else if (rc < 0 && rc != E_NOENT)
        errmsg_set(em, "cannot lock %s: %s", s->dir.db, err_text(rc));
    if (rc == E_NOENT) rc = 0;
    if (rc == 0 && db == CONVERT_BBOLT) rc = check_start(s, em);
    if (rc == 0) rc = convert_and_adopt(s, left, em);
    filelock_drop(&lock);
    return rc;
}

int server__convert(struct server *s, struct errmsg *em)
{
    int rc = convert_if_needed(s, em);
    if (rc == 0) warn_of_v2_keys(s);
    return rc;
}
