/* The start, step by step as upstream's (walkthroughs.md 1 and 3): folders, log, store, raft.
 *
 * Everything that can refuse a start is looked at before anything is changed. A lost or damaged store is built anew from the
 * log when the log provably holds all of it: every entry from index 1 on, and no snapshot before the first normal
 * entry (a restored or joined directory has one, and its log alone is not the whole story). */
#include "server/server_int.h"

#include <stdio.h>

#include "alarm/alarm.h"
#include "base/err.h"
#include "os/heap.h"
#include "pb/raftpb.h"
#include "server/boot.h"
#include "wal/wal_read.h"

/* --- the log ---------------------------------------------------------------------------------------- */

/* How far a log was seen to be whole. */
struct whole {
    uint64_t next; /* index that the next entry may have at most */
    bool normal;   /* a normal entry was met */
};

/* One record; false when the log cannot be the whole story. */
static bool whole_takes(struct whole *w, const struct wal_view *v, struct arena *arena)
{
    struct pb_wal_snapshot snap;
    struct pb_entry e;
    if (v->type == WAL_SNAPSHOT && !w->normal) {
        return pb_wal_snapshot_decode(v->data, arena, &snap) == 0 && snap.index == 0;
    }
    if (v->type != WAL_ENTRY) return true;
    if (pb_entry_decode(v->data, &e) < 0 || e.index == 0 || e.index > w->next) return false;
    w->next = e.index + 1;
    w->normal |= e.type == PB_ENTRY_NORMAL && e.data.len > 0;
    return true;
}

/* Whether the log alone can give the whole store; see the head of this file. One without any entry has nothing to
 * lose. */
static int log_is_whole(struct server *s, struct arena *arena, bool *whole, struct errmsg *em)
{
    struct wal_reader *r = NULL;
    struct whole w = {.next = 1};
    struct wal_view v;
    bool good = true;
    *whole = false;
    int rc = wal_reader_open_all(&s->wal.opts, s->dir.wal, &r, em);
    if (rc < 0) return rc;
    while (good && (rc = wal_reader_next(r, &v, em)) == 0)
        good = whole_takes(&w, &v, arena);
    wal_reader_close(r);
    *whole = good;
    return rc == E_NOTFOUND || rc == E_EOF || !good ? 0 : rc;
}

/* --- the store -------------------------------------------------------------------------------------- */

static int set_aside(struct server *s, struct errmsg *em)
{
    char to[DATADIR_PATH_BYTES_MAX + 16];
    snprintf(to, sizeof to, "%s.broken", s->dir.db);
    int rc = s->disk->rename(s->disk->arg, s->dir.db, to);
    if (rc < 0 && rc != E_NOENT)
        errmsg_set(em, "cannot rename %s to %s: %s", s->dir.db, to, err_text(rc));
    return rc == E_NOENT ? 0 : rc;
}

/* The store is absent or of no use: from the log, or not at all. */
static int rebuild_store(struct server *s, struct start *st, struct errmsg *em)
{
    struct errmsg why = *em;
    bool whole = false;
    int rc = log_is_whole(s, &st->arena, &whole, em);
    if (rc < 0) return rc;
    if (!whole) {
        errmsg_set(em,
                   "the store %s is missing or damaged (%s) and the WAL in %s is not complete "
                   "enough to rebuild it; restore a snapshot with etcd-utl snapshot restore",
                   s->dir.db, why.text[0] != '\0' ? why.text : "no such file", s->dir.wal);
        return E_CORRUPT;
    }
    rc = set_aside(s, em);
    if (rc < 0) return rc;
    LOG(s->log, LOG_WARN, "the store is missing or damaged; rebuilding it from the WAL",
        LOGF_STR("path", s->dir.db), LOGF_STR("reason", why.text));
    st->files.rebuilds = true;
    /* The first reading may have left out the entries that the damaged store claimed to hold. */
    rc = storage_survey(&st->files, 0, em);
    if (rc < 0) return rc;
    return server__store_open(s, true, &st->store, NULL, NULL, em);
}

/* A store without a log is only fit to start with when nothing was ever written to it: what a crash between the making
 * of the two leaves. */
static int open_new_store(struct server *s, struct start *st, struct errmsg *em)
{
    int rc = server__store_open(s, true, &st->store, NULL, NULL, em);
    if (rc < 0) return rc;
    bool used = st->store.state.consistent_index > 0 || mvcc_revision(s->mvcc) > 1 ||
                membership_count(st->store.state.members) > 0;
    if (!used) return 0;
    errmsg_set(
        em,
        "%s contains data, but there is no WAL in %s; move the data directory away, or restore it",
        s->dir.db, s->dir.wal);
    return E_EXIST;
}

/* The reading of the log, which is done once whatever becomes of the store. */
struct scan {
    struct start *st;
    bool done;
    int rc;
    struct errmsg em;
};

static int scan_log(void *arg)
{
    struct scan *scan = arg;
    raft_index applied = scan->st->store.state.consistent_index;
    if (!scan->done) scan->rc = storage_survey(&scan->st->files, applied, &scan->em);
    scan->done = true;
    return scan->rc;
}

/* A log and a store that are there. Each is read from end to end, which is most of what a start takes: the store while another
 * thread gathers its keys, the log while that one sorts them. What is wrong with the log is told first, and before anything is changed. */
static int open_old_store(struct server *s, struct start *st, const struct snap_opts *so,
                          struct errmsg *em)
{
    struct scan scan = {.st = st};
    int store_rc = server__store_open(s, false, &st->store, scan_log, &scan, em);
    int rc = scan_log(&scan);
    if (rc < 0) {
        *em = scan.em;
        return rc;
    }
    bool lost = store_rc == E_NOENT || store_rc == E_EOF || store_rc == E_CORRUPT;
    if (store_rc < 0 && !lost) return store_rc;
    struct errmsg why = *em;
    rc = datadir_prepare(&s->dir, so, em);
    if (rc < 0 || !lost) return rc;
    *em = why;
    return rebuild_store(s, st, em);
}

static int open_store(struct server *s, struct start *st, struct errmsg *em)
{
    struct snap_opts so = {.disk = s->disk, .alloc = s->alloc, .log = s->log};
    if (st->wal_exists) return open_old_store(s, st, &so, em);
    int rc = datadir_prepare(&s->dir, &so, em);
    return rc < 0 ? rc : open_new_store(s, st, em);
}

static int open_log(struct server *s, struct start *st, struct errmsg *em)
{
    struct storage_start *files = &st->files;
    int rc = st->wal_exists ? storage_open_wal(files, st->store.state.consistent_index, em)
                            : storage_create_wal(files, st->first.own_id, st->first.cluster_id, em);
    s->wal.writer.wal = files->wal;
    if (rc < 0) return rc;
    s->member_id = files->member_id;
    s->cluster_id = files->cluster_id;
    return 0;
}

/* --- in order ---------------------------------------------------------------------------------------- */

static int look(struct server *s, struct start *st, struct errmsg *em)
{
    struct snap_opts so = {.disk = s->disk, .alloc = s->alloc, .log = s->log};
    int rc = datadir_look(&s->dir, &so, em);
    if (rc == 0) rc = wal_exists(&s->wal.opts, s->dir.wal, &st->wal_exists, em);
    if (rc < 0) return rc;
    if (st->wal_exists) return 0;
    if (s->peers.joined != NULL) {
        st->first = (struct first_cluster){.own_id = s->member_id, .cluster_id = s->cluster_id};
        return 0;
    }
    return server__first_cluster(s->config, &st->arena, &st->first, em);
}

static int open_files(struct server *s, struct start *st, struct errmsg *em)
{
    server__undo_note(s, &st->undo);
    int rc = open_store(s, st, em);
    if (rc == 0) rc = storage_state_check(&st->store.state, em);
    return rc < 0 ? rc : open_log(s, st, em);
}

static int boot(struct server *s, struct start *st, struct errmsg *em)
{
    server__space_before_boot(s);
    int rc = look(s, st, em);
    if (rc == 0 && st->wal_exists) rc = server__convert(s, em);
    if (rc < 0) return rc;
    rc = open_files(s, st, em);
    if (rc < 0 && !st->wal_exists) server__undo(s, &st->undo);
    if (rc < 0) return rc;
    rc = server__boot_defragment(s, em);
    if (rc == 0) rc = server__store_lock(s, em);
    if (rc == 0) rc = server__boot_node(s, st, em);
    if (rc == 0) server__space_start(s);
    return rc;
}

int server__boot(struct server *s, struct errmsg *em)
{
    struct start st = {.files = {.storage = server__storage(s)}};
    arena_init(&st.arena, s->alloc, 16 * 1024 * 1024);
    int rc = boot(s, &st, em);
    storage_start_deinit(&st.files);
    server__store_start_deinit(&st.store);
    arena_deinit(&st.arena);
    return rc;
}

void server__unboot(struct server *s)
{
    if (s->raft.node != NULL) node_raft_free(s->raft.node);
    if (s->apply.node != NULL) node_apply_free(s->apply.node);
    /* Whatever was acknowledged was synced before; a failure here is worth a line, and no more. */
    struct errmsg em = {""};
    if (wal_close(s->wal.writer.wal, &em) < 0)
        LOG(s->log, LOG_ERROR, "cannot close the WAL", LOGF_STR("error", em.text));
    server__store_start_deinit(&s->install.store);
    server__store_close(s);
    membership_unref(s->face.members);
    alarm_unref(s->face.alarms);
    alloc_free(s->alloc, s->apply.client_urls,
               (s->config->advertise_client_urls.count + 1) * sizeof *s->apply.client_urls);
}
