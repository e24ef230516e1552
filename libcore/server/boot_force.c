/* The step of a start that carries out --force-new-cluster, or finishes an interrupted one. */
#include "auth/live.h"
#include "backup/revision.h"
#include "base/err.h"
#include "health/verdict.h"
#include "server/boot.h"
#include "storage/force.h"
#include "storage/raise.h"

static int64_t choose_revision(void *arg, int64_t highest)
{
    const struct server *s = arg;
    const int64_t now_ms = (int64_t)(s->clock.wall_ns(s->clock.arg) / 1000000);
    return backup_revision_after(highest, now_ms).revision;
}

static int hash_password(void *live, struct bytes password, struct buf *hash_base64)
{
    return auth_live_hash(live, password, hash_base64);
}

static int remove_others(struct server *s, struct start *st, struct errmsg *em)
{
    const struct storage_force_opts o = {.forced = s->rejoin.forces,
                                         .checks = !s->config->allow_repeated_force,
                                         .token = bytes_str(s->config->initial_cluster_token),
                                         .revision = mvcc_revision(s->mvcc),
                                         .choose = choose_revision,
                                         .arg = s};
    const int rc = storage_force(&st->files, &st->store.state, &o, em);
    if (rc == E_CONFIG) server__advise(s, "keep,force,restore");
    if (rc == E_EXIST) server__advise(s, health_cause_text(HEALTH_FORCED_BEFORE)->code);
    st->forced = rc > 0;
    return rc < 0 ? rc : 0;
}

/* What counts in the WAL is synced. Only a write that has found no space can fail here. */
static void close_files(struct server *s, struct start *st)
{
    (void)wal_close(st->files.wal, NULL);
    s->wal.writer.wal = NULL;
    storage_start_deinit(&st->files);
    st->files = (struct storage_start){.storage = server__storage(s)};
    server__store_start_deinit(&st->store);
    server__store_close(s);
}

int server__boot_force(struct server *s, struct start *st, struct errmsg *em)
{
    const struct storage_applier_opts store = {.alloc = s->alloc,
                                               .backend = &s->store.backend,
                                               .mvcc = s->mvcc,
                                               .leases = s->apply.tables->leases,
                                               .state = &st->store.state,
                                               .member_id = s->member_id,
                                               .hash = hash_password,
                                               .hash_arg = s->auth.shared.live};
    int rc = remove_others(s, st, em);
    if (rc == 0) rc = storage_raise(&st->files, &store, em);
    if (rc > 0) close_files(s, st);
    return rc;
}
