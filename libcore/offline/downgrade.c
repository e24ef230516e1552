/* The checks of a migration, and a lower version; see downgrade.h. */
#include "offline/downgrade.h"

#include "base/assert.h"
#include "base/err.h"
#include "offline/dir/dir_int.h"

static bool is_above(struct bytes version, etcd_version to)
{
    return to != 0 && etcd_version_parse(version) > to;
}

static bool cluster_is_above(const struct membership *members, etcd_version to)
{
    return members != NULL && is_above(membership_version(members), to);
}

static bool lowers(const struct offline_dir *d, etcd_version to)
{
    return is_above(bytes_str(d->state.storage_version), to) ||
           cluster_is_above(d->state.members, to) || cluster_is_above(d->members, to);
}

/* --- checking --------------------------------------------------------------------------------- */

/* Returns `rc`, or with `goes_on` turns it into a warning. */
static int tolerate(const struct offline_dir *d, bool goes_on, int rc, struct errmsg *em)
{
    if (rc == 0 || rc == E_INTR || !goes_on) return rc;
    offline_dir_warn(d, "%s", em->text);
    em->text[0] = '\0';
    return 0;
}

/* Upstream neither reads the mark nor continues a rebuild, and a new version would be set in a file
 * that the next start replaces. */
static int check_unfinished(const struct offline_dir *d, const struct offline_migration *m,
                            struct errmsg *em)
{
    if (d->diverged && m->to_upstream && !m->force) {
        errmsg_set(em,
                   "%s: " OFFLINE__DIVERGED ", and upstream would serve it; replace the member "
                   "with `etcd-ctl member remove` and `member add`, or use --force; "
                   "see \"Members have diverged\" in troubleshooting.md",
                   d->paths.root);
        return E_UNSUPPORTED;
    }
    offline_dir_warn_of_marks(d);
    bool matters = m->target != 0 ? d->work != OFFLINE_DIR_SETTLED
                                  : m->to_upstream && d->work == OFFLINE_DIR_REBUILDING;
    if (!matters) return 0;
    errmsg_set(em, "%s: %s; " OFFLINE__START_ONCE, d->paths.root, offline_dir_work_text(d));
    return tolerate(d, m->force, E_UNSUPPORTED, em);
}

/* A conversion alone leaves the entries to upstream, and only looks at their outcome. */
static int look_ahead(struct offline_dir *d, const struct offline_migration *m, struct errmsg *em)
{
    const struct offline_catch_up how = {.skips_v2 = false};
    if (m->target != 0 && m->target < ETCD_VERSION_OWN) {
        int rc = offline_dir_prepare(d, how, em);
        return tolerate(d, m->force || !lowers(d, m->target), rc, em);
    }
    offline__dir_use_store(d);
    if (!m->to_upstream || offline_db_info(d->store.db)->kind != OFFLINE_LMDB) return 0;
    int rc = offline_dir_catch_up(d, how, em);
    if (rc == 0) rc = offline__dir_need_wal(d, em);
    if (rc < 0) errmsg_prefix(em, "only the store is checked");
    return tolerate(d, true, rc, em);
}

/* Upstream knows a store of 3.5 by its term. But applying the WAL adds a term to a store of 3.4,
 * and nothing else that 3.6 needs. Every new cluster begins at version 3.0. */
static int check_not_before_35(const struct offline_dir *d, struct errmsg *em)
{
    const bool lacks_term = offline_db_info(d->store.db)->kind == OFFLINE_BBOLT &&
                            d->state.consistent_term == 0 && d->state.storage_version[0] == '\0';
    if (lacks_term) {
        errmsg_set(em, "cannot detect storage schema version: missing term information, as in "
                       "etcd 3.4 or older");
    } else if (cluster_is_above(d->members, ETCD_VERSION_MIN) &&
               !cluster_is_above(d->members, ETCD_VERSION_UNSTORED - 1)) {
        errmsg_set(em, "%s belongs to a cluster of etcd 3.4 or older", d->paths.root);
    } else {
        return 0;
    }
    errmsg_advise(em, E_UNSUPPORTED, "first run the member on etcd 3.5, or on etcd-server");
    return E_UNSUPPORTED;
}

int offline_migration_check(struct offline_dir *d, const struct offline_migration *m,
                            struct errmsg *em)
{
    int rc = check_unfinished(d, m, em);
    if (rc < 0 || d->store.db == NULL) return rc;
    if (m->to_lmdb && d->is_old && (!d->has_wal || d->tail_error.rc < 0)) {
        *em = d->members_error.em;
        return d->members_error.rc;
    }
    rc = look_ahead(d, m, em);
    if (rc == 0 && m->target != 0) rc = check_not_before_35(d, em);
    if (rc < 0 || !m->to_upstream || !cluster_is_above(d->members, m->target)) return rc;
    if (offline_dir_member_count(d) <= 1) return 0;
    errmsg_set(em,
               "%s belongs to a cluster of %zu members, which share one version: downgrade the "
               "running cluster (etcdctl downgrade)",
               d->store.path, offline_dir_member_count(d));
    return E_UNSUPPORTED;
}

/* --- writing ---------------------------------------------------------------------------------- */

static int set_cluster_version(struct offline_dir *d, struct bytes version, struct errmsg *em)
{
    struct membership_change set = {.next = NULL};
    int rc = membership_set_version(d->members, version, &set);
    if (rc < 0) return rc;
    ASSERT(set.row_count == 1);
    const struct bbolt_overlay row = {set.rows[0].table, set.rows[0].key, set.rows[0].value};
    struct offline_change change = {
        .copy = offline__target_copy(&d->store), .members = set.next, .name = "migrate"};
    change.copy.from = offline_db_source(d->current);
    change.copy.overlay = &row;
    change.copy.overlay_count = 1;
    rc = offline_dir_change(d, &change, NULL, em);
    membership_unref(set.next);
    return rc;
}

int offline_downgrade(struct offline_dir *d, const struct offline_migration *m, struct errmsg *em)
{
    char text[ETCD_VERSION_TEXT_BYTES];
    if (!lowers(d, m->target)) return 0;
    if (!m->to_upstream || !cluster_is_above(d->members, m->target))
        return offline_dir_apply(d, em);
    etcd_version_text(m->target, text);
    return set_cluster_version(d, bytes_str(text), em);
}
