/* What make-mirror must know of its destination: whether that is the source, and whether it has
 * been restored. A cluster ID shows neither. Two clusters have the same ID if they were
 * bootstrapped with the same flags, and a restore may keep it.
 *
 * The mirror compares reads of both sides, then checks whether the source knows a lease of the
 * destination, and only then writes a key. No read can replace that write: two namespaces that are
 * both empty, or that the user may not read, respond exactly as one does.
 *
 * Rejected:
 * - Only waiting until a mirror's own write comes back as an event. That write may already have
 *   replaced a newer value, or brought back a deleted key.
 * - Probing with a put that keeps an existing key's value. It raises that key's version, and
 *   upstream's leasing proxy then serves an empty value.
 * - Logging in at the destination as the source's user, who may read. That would send the source's
 *   password to another address. */
#include <inttypes.h>
#include <stdio.h>

#include "../following.h"
#include "../keys/call.h"
#include "mirror.h"
#include "os/seed.h"
#include "pb/pack.h"

enum { PROBE_TTL_S = 60 };

/* Whether the destination's keys are among the source's. Functions return this, or an error. */
enum { APART, SAME, UNDECIDED };

static struct ctl_rpc at_dest(const struct mirror *m)
{
    return (struct ctl_rpc){.client = m->dest, .no_timeout = true};
}

/* Forgets the error of a call that was not needed to succeed, and returns `result`. */
static int tolerate(struct mirror *m, int result)
{
    ctl_forget_error(m->ctl, m->em);
    return result;
}

/* Returns a pager of the keys that the source has under the destination's prefix. */
static struct key_pager source_view(const struct mirror *m)
{
    struct key_pager source = mirror_keys(m, false, 0);
    source.prefix = m->rules.prefix;
    source.keys_only = true;
    return source;
}

/* --- by reading ------------------------------------------------------------------------------- */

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

/* Compares the cluster IDs. An empty transaction needs no permission. */
static int compare_ids(struct mirror *m)
{
    const Etcdserverpb__TxnRequest empty = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct ctl_rpc dest = at_dest(m);
    struct key_pager source = source_view(m);
    dest.repeats = true;
    const Etcdserverpb__TxnResponse *r = ctl_call(m->ctl, &dest, &empty.base, m->em);
    if (r == NULL) return dest.rc;
    const int rc = key_pager_peek(&source, m->em);
    if (rc < 0) return rc;
    m->checked_id = r->header != NULL ? r->header->cluster_id : source.cluster_id;
    return m->checked_id != source.cluster_id ? APART : UNDECIDED;
}

/* Reads the destination's keys through both connections. Equal keys decide nothing: a restored copy
 * of the source has them too, and so do two namespaces that one transaction has filled. */
static int compare_views(struct mirror *m)
{
    struct key_pager dest = mirror_keys(m, true, 0);
    struct key_pager source = source_view(m);
    dest.keys_only = true;
    int rc = key_pager_open(&dest, m->em);
    m->checked_id = dest.cluster_id;
    source.revision = dest.revision;
    if (rc == 0) rc = key_pager_open(&source, m->em);
    if (rc == 0) rc = begin_alike(&source, &dest, m->em);
    key_pager_close(&source);
    key_pager_close(&dest);
    if (rc == E_FUTURE_REV) return tolerate(m, APART);
    if (rc == E_NOTFOUND) return UNDECIDED; /* both are empty */
    if (rc != E_COMPACTED && rc != E_PERMISSION_DENIED) return rc > 0 ? UNDECIDED : rc;
    ctl_forget_error(m->ctl, m->em);
    return compare_ids(m);
}

/* --- by writing ------------------------------------------------------------------------------- */

/* Puts a key with a new name at the destination, looks for it at the source at that revision, and
 * deletes it. If the mirror dies meanwhile, `lease` deletes it. */
static int put_probe_key(struct mirror *m, int64_t lease)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest del = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct ctl_rpc dest = at_dest(m);
    struct pb_kv seen;
    char name[sizeof "make-mirror-probe-0123456789abcdef"];
    (void)snprintf(name, sizeof name, "make-mirror-probe-%016" PRIx64, os_seed());
    buf_reset(&m->key);
    if (buf_put_bytes(&m->key, m->rules.prefix) < 0 || buf_put_bytes(&m->key, bytes_str(name)) < 0)
        return E_NOMEM;
    put.key = del.key = pb_binary(buf_bytes(&m->key));
    put.lease = lease;
    const Etcdserverpb__PutResponse *r = ctl_call(m->ctl, &dest, &put.base, m->em);
    if (r == NULL) return dest.rc;
    const int64_t revision = r->header != NULL ? r->header->revision : 0;
    int rc = key_read(m->ctl, buf_bytes(&m->key), revision, &seen, m->em);
    if (rc == E_COMPACTED) rc = key_read(m->ctl, buf_bytes(&m->key), 0, &seen, m->em);
    if (rc == 0 || rc == E_FUTURE_REV) rc = tolerate(m, seen.mod_revision > 0 ? SAME : APART);
    return ctl_call(m->ctl, &dest, &del.base, m->em) == NULL ? dest.rc : rc;
}

/* Tells one namespace from two. */
static int look_for_own_write(struct mirror *m, int64_t lease)
{
    const int rc = put_probe_key(m, lease);
    if (rc < 0) errmsg_prefix(m->em, "cannot learn whether the destination is the source");
    return rc;
}

/* --- by a lease ------------------------------------------------------------------------------- */

/* Every user of etcd may use leases, but a gateway can refuse the calls. */
static bool is_refused(const struct ctl_rpc *rpc)
{
    return rpc->code == GRPC_PERMISSION_DENIED || rpc->code == GRPC_UNIMPLEMENTED;
}

/* Returns SAME if the source knows a lease of the destination, so that both are one cluster. */
static int look_for_lease(struct mirror *m, int64_t lease)
{
    Etcdserverpb__LeaseTimeToLiveRequest find = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    struct ctl_rpc source = {.no_timeout = true};
    find.id = lease;
    const Etcdserverpb__LeaseTimeToLiveResponse *r = ctl_call(m->ctl, &source, &find.base, m->em);
    if (r == NULL) return is_refused(&source) ? tolerate(m, UNDECIDED) : source.rc;
    return r->grantedttl > 0 ? SAME : APART;
}

/* Returns whether both sides are one cluster, or with `by_write` one namespace too. */
static int decide_with_lease(struct mirror *m, bool by_write)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct ctl_rpc dest = at_dest(m);
    grant.id = revoke.id = (int64_t)(os_seed() >> 1 | 1);
    grant.ttl = PROBE_TTL_S;
    if (ctl_call(m->ctl, &dest, &grant.base, m->em) == NULL) {
        if (!is_refused(&dest)) return dest.rc;
        ctl_forget_error(m->ctl, m->em);
        return by_write ? look_for_own_write(m, 0) : UNDECIDED;
    }
    int rc = look_for_lease(m, grant.id);
    if (by_write && (rc == SAME || rc == UNDECIDED)) rc = look_for_own_write(m, grant.id);
    if (rc < 0) return rc;
    (void)ctl_call(m->ctl, &dest, &revoke.base, m->em); /* or else it expires */
    return tolerate(m, rc);
}

static int refuse_if_same(struct mirror *m, int rc)
{
    if (rc != SAME) return rc < 0 ? rc : 0;
    return CLI_INVALID(m->em, "the mirror would read its own writes, since both sides are one "
                              "cluster, as after a failover; correct the endpoints, or choose a "
                              "--dest-prefix outside --prefix");
}

int mirror_check_loop(struct mirror *m)
{
    m->own_revision = 0;
    if (m->v->once || !key_has_prefix(m->rules.prefix, m->v->prefix)) return 0;
    const int rc = compare_views(m);
    return refuse_if_same(m, rc == UNDECIDED ? decide_with_lease(m, true) : rc);
}

/* In one cluster, only the mirror's own write can have that revision. */
int mirror_check_event(struct mirror *m, int64_t revision)
{
    if (revision != m->own_revision) return 0;
    const int rc = decide_with_lease(m, false);
    /* Two clusters in step would get here at every write. After an error, as of a full destination
     * that still takes deletions, the next put checks again. */
    m->own_revision = rc < 0 ? 0 : INT64_MAX;
    return rc < 0 && rc != E_INTR ? tolerate(m, 0) : refuse_if_same(m, rc);
}

/* --- restores --------------------------------------------------------------------------------- */

bool mirror_dest_was_restored(struct mirror *m)
{
    const uint64_t before = m->lineages.dest;
    uint64_t now = 0;
    if (m->hides_lineage) return false;
    const int rc = follow_ask_lineage(ctl_follow_call(m->ctl, m->dest), &now);
    m->hides_lineage = rc == E_PERMISSION_DENIED;
    if (now != 0) m->lineages.dest = now;
    return before != 0 && before != m->lineages.dest; /* a needless copy does no harm */
}
