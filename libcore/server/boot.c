/* The start, step by step as upstream's (walkthroughs.md 1 and 3): folders, log, store, raft.
 * storage/start.h decides what the files mean. */
#include "server/server_int.h"

#include "alarm/alarm.h"
#include "base/err.h"
#include "os/heap.h"
#include "os/writable.h"
#include "server/boot.h"
#include "server/convert_check.h"
#include "server/role.h"
#include "storage/force.h"
#include "storage/rejoin.h"
#include "wal/wal_fs.h"

enum { ARENA_BYTES_MAX = 16 * 1024 * 1024 };

static int look(struct server *s, struct start *st, struct errmsg *em)
{
    struct snap_opts so = {.disk = s->disk, .alloc = s->alloc, .log = s->log};
    int rc = datadir_look(&s->dir, &so, em);
    if (rc == 0) rc = wal_exists(&s->wal.opts, s->dir.wal, &st->wal_exists, em);
    if (rc < 0) return rc;
    /* Discovery would have replaced --initial-cluster by now. */
    if (st->wal_exists || (s->checking && config_discovers(s->config))) return 0;
    if (s->peers.joined != NULL) {
        st->first = (struct first_cluster){.own_id = s->member_id, .cluster_id = s->cluster_id};
        return 0;
    }
    return server__first_cluster(s, &st->arena, &st->first, em);
}

struct opener {
    struct server *s;
    struct store_start *store;
};

static int open_store(void *arg, bool create, int (*walked)(void *walked_arg), void *walked_arg,
                      struct errmsg *em)
{
    const struct opener *o = arg;
    return server__store_open(o->s, create, o->store, walked, walked_arg, em);
}

static int open_stand_in(void *arg, struct errmsg *em)
{
    const struct opener *o = arg;
    return server__store_stand_in(o->s, o->store, em);
}

static int open_damaged(void *arg, struct errmsg *em)
{
    const struct opener *o = arg;
    return server__store_open_damaged(o->s, o->store, em);
}

static int open_files(struct server *s, struct start *st, struct errmsg *em)
{
    struct opener opener = {s, &st->store};
    const struct storage_open_opts o = {
        .wal_exists = st->wal_exists,
        .member_id = st->first.own_id,
        .cluster_id = st->first.cluster_id,
        .open_store = open_store,
        .open_damaged = open_damaged,
        .open_stand_in = s->config->force_new_cluster ? NULL : open_stand_in,
        .arg = &opener,
        .state = &st->store.state};
    server__undo_note(s, &st->undo);
    int rc = storage_open(&st->files, &o, em);
    s->wal.writer.wal = st->files.wal;
    if (rc < 0) return rc;
    s->member_id = st->files.member_id;
    s->cluster_id = st->files.cluster_id;
    s->store.rebuilt_at = st->files.rebuilt_at;
    return 0;
}

static int open_and_force(struct server *s, struct start *st, struct errmsg *em)
{
    int rc = open_files(s, st, em);
    if (rc < 0 && !st->wal_exists) server__undo(s, &st->undo);
    if (rc == 0) rc = server__boot_force(s, st, em);
    return rc > 0 ? open_files(s, st, em) : rc;
}

static int boot(struct server *s, struct start *st, struct errmsg *em)
{
    int rc = server__boot_await_locks(s, em);
    if (rc < 0) return rc;
    server__space_before_boot(s);
    rc = look(s, st, em);
    if (rc == 0 && st->wal_exists) server__boot_warn_of_backup(s);
    if (rc == 0 && st->wal_exists) rc = server__convert(s, em);
    if (rc < 0) return rc;
    rc = open_and_force(s, st, em);
    if (rc < 0) return rc;
    rc = server__boot_defragment(s, em);
    if (rc == 0) rc = server__store_lock(s, em);
    if (rc == 0) rc = server__boot_node(s, st, em);
    if (rc == 0) rc = storage_note_start(&st->files.storage, s->config->force_new_cluster, em);
    if (rc == 0) rc = server__watch_files(s, em);
    if (rc == 0) server__space_start(s);
    return rc;
}

int server__boot(struct server *s, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct start st = {.files = {.storage = server__storage(s)}};
    arena_init(&st.arena, s->alloc, ARENA_BYTES_MAX);
    int rc = boot(s, &st, em);
    if (rc == 0) server__boot_warn_of_force(s, &st);
    if (rc == 0) server__rejoin_after_boot(s);
    if (st.wal_exists && storage_is_beyond_repair(&st.files, rc))
        server__rejoin_after_damage(s, em);
    if (rc < 0) server__boot_advise(s, &st, rc, em);
    storage_start_deinit(&st.files);
    server__store_start_deinit(&st.store);
    arena_deinit(&st.arena);
    return rc;
}

static int check_writable(const struct server *s, struct errmsg *em)
{
    const char *const paths[] = {s->dir.root, s->dir.member, s->dir.snap, s->dir.wal, s->dir.db};
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        const int rc = writable_check(paths[i], paths[i] == s->dir.db ? WRITABLE_FILE_AND_PARENTS
                                                                      : WRITABLE_DIRECTORY);
        if (rc < 0) return wal_fs_fail(em, rc, "write to", paths[i]);
    }
    return 0;
}

static struct bytes without_final_slashes(const char *path)
{
    struct bytes text = bytes_str(path);
    while (text.len > 0 && text.data[text.len - 1] == '/')
        text.len--;
    return text;
}

/* A start would create the directory `member` first, and then find it in the way of the WAL. */
static int check_wal_is_apart(const struct datadir *d, struct errmsg *em)
{
    if (!bytes_eq(without_final_slashes(d->wal), without_final_slashes(d->root))) return 0;
    errmsg_set(em, "%s is the data directory; give --wal-dir a directory of its own", d->wal);
    return E_CONFIG;
}

/* A wrong --wal-dir makes a member look new. With --auto-rejoin, the lobby decides about that. */
static int check_without_wal(struct server *s, struct errmsg *em)
{
    const struct storage storage = server__storage(s);
    struct disk_stat st;
    raft_index applied = 0;
    if (s->rejoin.may_ask) return 0;
    const int rc = server__convert_applied(s, &applied, em);
    if (rc < 0) return rc;
    if (applied > 0) return storage_refuse_without_wal(&storage, em);
    if (s->disk->stat(s->disk->arg, s->dir.wal, &st) == E_NOENT) return 0;
    return wal_check_reusable(&s->wal.opts, s->dir.wal, em);
}

int server__boot_check(struct server *s, struct errmsg *em)
{
    struct start st = {.wal_exists = false};
    arena_init(&st.arena, s->alloc, ARENA_BYTES_MAX);
    int rc = check_writable(s, em);
    if (rc == 0) rc = look(s, &st, em);
    if (rc == 0 && !st.wal_exists) rc = check_without_wal(s, em);
    if (rc == 0 && !st.wal_exists) rc = check_wal_is_apart(&s->dir, em);
    if (rc == 0 && !s->rejoin.may_ask) rc = server__check_peers_named(s, &st.first, em);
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
