/* Compares a member's tables with the model's state at the same index, and its hashes with those
 * that any member has had at the same revision. */
#include <inttypes.h>

#include "alarm/alarm.h"
#include "sim.h"

enum { AUDIT_EVERY_REVISIONS = 32 };

raft_index host_index(const struct host *h)
{
    return apply_index(node_apply_core(h->p->apply));
}

static void differs(struct host *h, const char *what)
{
    world_fail(&h->sim->world, "state: member %" PRIu64 " has the wrong %s at entry %" PRIu64,
               h->id, what, host_index(h));
}

static bool audit_numbers(struct host *h)
{
    const struct ref *r = &h->sim->ref;
    const struct auth *auth = apply_auth(node_apply_core(h->p->apply));
    if (h->id == h->sim->odd_one) return false;
    if (host_index(h) > r->index) {
        differs(h, "index");
        return false;
    }
    const struct ref_state *state = &r->states[host_index(h)];
    if (mvcc_revision(h->p->mvcc) != state->revision) differs(h, "revision");
    if (mvcc_compacted(h->p->mvcc) != state->compacted) differs(h, "compacted revision");
    if (auth_revision(auth) != state->auth.revision || auth_enabled(auth) != state->auth.enabled)
        differs(h, "auth state");
    return !h->sim->world.failed;
}

static void audit_keys(struct host *h)
{
    const struct ref *r = &h->sim->ref;
    struct mvcc_view view;
    if (mvcc_view_open(h->p->mvcc, 0, &view) < 0) {
        differs(h, "view");
        return;
    }
    for (size_t i = 0; i < r->key_count; i++) {
        const struct bytes key = bytes_of(r->keys[i].name, r->keys[i].len);
        const struct ref_change *c = ref_get(r, &r->keys[i], view.rev);
        struct mvcc_row row;
        struct bytes kv = BYTES_EMPTY;
        int rc = mvcc_view_get(&view, key, &row);
        if (rc == 0) rc = mvcc_view_kv(&view, &row, &kv, NULL);
        if (c == NULL ? rc != E_NOTFOUND : !ref_change_is(c, kv)) differs(h, "keys");
        if (lease_of_key(h->p->tables->leases, key) != (c == NULL ? 0 : c->lease))
            differs(h, "keys of a lease");
    }
    mvcc_view_close(&view);
}

static void audit_tables(struct host *h)
{
    const struct ref *r = &h->sim->ref;
    const struct apply *apply = node_apply_core(h->p->apply);
    const struct ref_state *state = &r->states[host_index(h)];
    struct raft_conf_state conf;
    uint32_t nospace = 0;
    for (int64_t id = 1; id <= h->sim->last_lease; id++) {
        if (lease_find(h->p->tables->leases, id, NULL) != ref_lease_exists(r, id, host_index(h)))
            differs(h, "leases");
    }
    (void)node_conf_of_members(apply_members(apply), &conf);
    if (!model_eq(model_of(&conf), state->conf)) differs(h, "members");
    for (size_t i = 0; i < alarm_count(apply_alarms(apply)); i++)
        nospace |= model_bit(alarm_at(apply_alarms(apply), i).member_id);
    if (nospace != state->nospace) differs(h, "alarms");
}

/* The hash that a compaction leaves follows other rules, so it is compared only with its kind. */
static void compare_hash(struct host *h, const struct mvcc_hash_answer *a, bool remembered)
{
    struct sim *s = h->sim;
    uint64_t key = (uint64_t)(a->compact_rev + 1) << 32 | (uint64_t)a->hash_rev << 1 | remembered;
    uint32_t *known = map_u64_get(&s->hashes, key);
    if (known == NULL) {
        known = alloc_new(&s->region.alloc, sizeof *known);
        *known = a->hash;
        (void)map_u64_put(&s->hashes, key, known);
        return;
    }
    s->counts[COUNT_HASHES]++;
    if (*known == a->hash) return;
    world_fail(&s->world,
               "hash: member %" PRIu64 " has another hash of the revisions %" PRId64 " to %" PRId64,
               h->id, a->compact_rev, a->hash_rev);
}

static void audit_hashes(struct host *h)
{
    struct mvcc_hash_answer remembered[MVCC_HASHES_KEPT];
    struct mvcc_hash hash;
    for (size_t n = mvcc_hash_remembered(h->p->mvcc, remembered); n > 0; n--)
        compare_hash(h, &remembered[n - 1], true);
    int rc = mvcc_hash_open(h->p->mvcc, 0, &hash);
    if (rc < 0 && rc != E_COMPACTED) differs(h, "view for a hash");
    if (rc < 0) return;
    while ((rc = mvcc_hash_step(&hash, 1000, NULL)) > 0) {}
    if (rc < 0)
        differs(h, "rows for a hash");
    else
        compare_hash(h, &hash.answer, false);
    mvcc_hash_close(&hash);
}

void audit_all(struct host *h)
{
    if (!audit_numbers(h)) return;
    audit_keys(h);
    audit_tables(h);
    audit_hashes(h);
}

void audit_entry(struct host *h)
{
    if (!audit_numbers(h)) return;
    const struct ref_state *state = &h->sim->ref.states[host_index(h)];
    if (state->revision % AUDIT_EVERY_REVISIONS == 0 && state[-1].revision < state->revision)
        audit_all(h);
}
