/* What make-mirror must know of its destination: whether that is the source, and whether it has
 * been restored. A cluster ID shows neither. Two clusters have the same ID if they were
 * bootstrapped with the same flags, and a restore keeps it by default. */
#include "../follow/follower.h"
#include "../keys/call.h"
#include "mirror.h"
#include "os/seed.h"

enum { PROBE_TTL_S = 60 };

/* Returns 1 if the source knows a lease that the destination has just granted, 0, or an error. */
static int is_one_cluster(struct mirror *m)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest find = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct ctl_rpc dest = {.client = m->dest, .no_timeout = true};
    struct ctl_rpc source = {.no_timeout = true};
    grant.id = find.id = revoke.id = (int64_t)(os_seed() >> 1 | 1);
    grant.ttl = PROBE_TTL_S;
    if (ctl_call(m->ctl, &dest, &grant.base, m->em) == NULL) return dest.rc;
    const Etcdserverpb__LeaseTimeToLiveResponse *r = ctl_call(m->ctl, &source, &find.base, m->em);
    if (r == NULL) return source.rc;
    if (ctl_call(m->ctl, &dest, &revoke.base, m->em) == NULL) return dest.rc;
    return r->grantedttl > 0;
}

/* Returns 1 if both open pagers begin with the same key, written at the same revision; 0; or an
 * error. In one cluster, that tells one namespace of a proxy from two. */
static int begin_alike(struct key_pager *a, struct key_pager *b, struct errmsg *em)
{
    struct pb_kv x = {.mod_revision = 0};
    struct pb_kv y = {.mod_revision = 0};
    if (a->cluster_id != b->cluster_id || a->total != b->total) return 0;
    int rc = key_pager_next(a, &x, em);
    if (rc == 0) rc = key_pager_next(b, &y, em);
    return rc < 0 ? rc : bytes_eq(x.key, y.key) && x.mod_revision == y.mod_revision;
}

/* Reads the destination's keys through both connections. Returns as begin_alike(), or E_NOTFOUND if
 * there are none. */
static int compare_views(struct mirror *m)
{
    struct key_pager dest = mirror_keys(m, true, 0);
    struct key_pager source = mirror_keys(m, false, 0);
    source.prefix = dest.prefix;
    source.keys_only = dest.keys_only = true;
    int rc = key_pager_open(&dest, m->em);
    source.revision = dest.revision;
    if (rc == 0) rc = key_pager_open(&source, m->em);
    if (rc == 0) rc = begin_alike(&source, &dest, m->em);
    key_pager_close(&source);
    key_pager_close(&dest);
    /* The source is at other revisions, or the destination's user may only write. */
    if (rc != E_FUTURE_REV && rc != E_COMPACTED && rc != E_PERMISSION_DENIED) return rc;
    ctl_forget_error(m->ctl, m->em);
    return 0;
}

int mirror_check_loop(struct mirror *m)
{
    if (m->is_apart || m->v->once || !key_has_prefix(m->dest_prefix, m->v->prefix)) return 0;
    int rc = compare_views(m);
    if (rc == E_NOTFOUND) return 0;
    if (rc > 0) rc = is_one_cluster(m); /* a restored copy of the source looks like it so far */
    m->is_apart = rc == 0;
    if (rc <= 0) return rc;
    return CLI_INVALID(m->em, "the mirror would read its own writes, since both sides are one "
                              "cluster, as after a failover; correct the endpoints, or choose a "
                              "--dest-prefix outside --prefix");
}

bool mirror_dest_was_restored(struct mirror *m)
{
    const uint64_t before = m->lineages.dest;
    uint64_t now = 0;
    if (m->hides_lineage) return false;
    const int rc = follow_ask_lineage(m->ctl, (struct ctl_rpc){.client = m->dest}, &now);
    m->hides_lineage = rc == E_PERMISSION_DENIED;
    if (now != 0) m->lineages.dest = now;
    return before != 0 && before != m->lineages.dest; /* a needless copy does no harm */
}
