/* Applying entries without a running member (storage/applier.h). */
#include "storage/applier.h"

#include "auth/live.h"
#include "base/err.h"
#include "base/limits.h"
#include "mvcc/compact.h"
#include "node/node.h"
#include "wal/wal_conf.h"

enum { STEPS_PER_CALL = 4096 };

static bool nobody_waits(void *arg, uint64_t request_id)
{
    return false;
}

/* Nobody logs in, so no tokens are kept. */
int storage_applier_open(struct storage_applier *a, const struct storage_applier_opts *o,
                         struct errmsg *em)
{
    const struct auth_live_opts live = {
        .alloc = o->alloc, .lock = &storage_unshared, .hash = o->hash, .hash_arg = o->hash_arg};
    *a = (struct storage_applier){.o = *o};
    const int rc = auth_live_new(&live, &a->auth);
    const struct apply_config config = {.member_id = o->member_id,
                                        .mvcc = o->mvcc,
                                        .leases = o->leases,
                                        .quota_bytes = -1,
                                        .learners_max = RAFT_MEMBERS_MAX,
                                        .auth_live = a->auth,
                                        .waits = nobody_waits,
                                        .alloc = o->alloc};
    const struct apply_start start = storage_apply_start(o->state);
    return rc < 0 ? rc : apply_new(&config, &start, &a->apply, em);
}

void storage_applier_close(struct storage_applier *a)
{
    apply_free(a->apply);
    auth_live_free(a->auth);
    *a = (struct storage_applier){.apply = NULL};
}

static int commit_portion(struct storage_applier *a, const struct mvcc_portion *portion,
                          struct errmsg *em)
{
    struct backend_tx *tx = NULL;
    int rc = a->o.backend->begin(a->o.backend->arg, &tx, em);
    if (rc < 0) return rc;
    rc = mvcc_portion_write(portion, a->o.backend, tx, em);
    if (rc == 0) return a->o.backend->commit(tx, em);
    a->o.backend->abort(tx);
    return rc;
}

/* Frees `job` in any case. */
static int run_compaction(struct storage_applier *a, struct mvcc_compact *job, struct errmsg *em)
{
    int rc = 0;
    for (int more = 1; more > 0 && rc == 0;) {
        struct mvcc_portion *portion = NULL;
        more = mvcc_compact_list(job, STEPS_PER_CALL, &portion, em);
        if (more < 0) rc = more;
        if (rc == 0 && portion != NULL) rc = commit_portion(a, portion, em);
        mvcc_portion_free(portion);
    }
    if (rc == 0) {
        while ((rc = mvcc_compact_prune(job, STEPS_PER_CALL)) > 0)
            continue;
    }
    (rc == 0 ? mvcc_compact_end : mvcc_compact_abandon)(job);
    return rc;
}

/* Runs all compactions that are scheduled. A job covers only the oldest. */
static int compact(struct storage_applier *a, struct errmsg *em)
{
    struct mvcc_compact *job = NULL;
    int rc = 0;
    do {
        rc = mvcc_compact_begin(a->o.mvcc, &job);
        if (job != NULL) rc = run_compaction(a, job, em);
    } while (rc == 0 && job != NULL);
    return rc;
}

int storage_applier_commit(struct storage_applier *a, struct errmsg *em)
{
    struct mvcc_run *run = NULL;
    struct backend_tx *tx = NULL;
    int rc = mvcc_run_swap(a->o.mvcc, &run);
    if (rc < 0 || run == NULL) return rc;
    rc = a->o.backend->begin(a->o.backend->arg, &tx, em);
    if (rc < 0) return rc;
    rc = mvcc_run_write(run, a->o.backend, tx, em);
    if (rc < 0) {
        a->o.backend->abort(tx);
        return rc;
    }
    rc = a->o.backend->commit(tx, em);
    if (rc < 0) return rc;
    mvcc_run_retire(a->o.mvcc, run);
    return a->o.compacts ? compact(a, em) : 0;
}

/* Does raft's part of a configuration change. A change that apply has refused has node ID 0. */
static int switch_conf(struct storage_applier *a, const struct pb_conf_change *change,
                       struct errmsg *em)
{
    struct membership *members = apply_members(a->apply);
    struct membership_change after = {.next = NULL};
    struct raft_conf_state conf;
    int rc = 0;
    if (change->node_id != 0)
        rc = membership_conf_change(members, change, RAFT_MEMBERS_MAX, &after, em);
    if (rc == 0) rc = node_conf_of_members(after.next != NULL ? after.next : members, &conf);
    membership_unref(after.next);
    if (rc < 0) return rc;
    const struct pb_conf_state view = wal_conf_view(&conf);
    apply_conf_done(a->apply, &view);
    return 0;
}

int storage_applier_step(struct storage_applier *a, const struct apply_entry *e, struct errmsg *em)
{
    struct apply_output out;
    int rc = 0;
    apply_begin(a->apply, e);
    while (rc == 0) {
        uint32_t budget = STEPS_PER_CALL;
        switch (apply_step(a->apply, 0, &budget, &out)) {
        case APPLY_DONE:
            return mvcc_active_bytes(a->o.mvcc) < RUN_BYTES_MAX / 2 ? 0
                                                                    : storage_applier_commit(a, em);
        case APPLY_MORE: break;
        case APPLY_PAUSED: rc = storage_applier_commit(a, em); break;
        case APPLY_CONF: rc = switch_conf(a, &out.conf, em); break;
        case APPLY_FATAL: errmsg_set(em, "%s", out.fatal); return E_CORRUPT;
        }
    }
    return rc;
}
