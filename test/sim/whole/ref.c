/* The model's entries: leases, compactions, alarms and members; keys are in ref_kv.c. */
#include "ref.h"

#include <inttypes.h>

#include "base/assert.h"
#include "pb/raftpb.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "sim.h"

enum { SCRATCH_BYTES_MAX = 1 << 20 };

typedef Etcdserverpb__InternalRaftRequest request_msg;

static void keep_state(struct ref *r)
{
    if (r->index >= r->state_cap) {
        size_t cap = 2 * r->state_cap + 256;
        r->states = r->alloc->resize(r->alloc->arg, r->states, r->state_cap * sizeof r->now,
                                     cap * sizeof r->now);
        r->state_cap = cap;
    }
    r->now.at_us = r->w->now_us;
    r->states[r->index] = r->now;
}

void ref_init(struct ref *r, struct world *w, const struct alloc *alloc, uint64_t *counts)
{
    *r = (struct ref){.w = w, .alloc = alloc, .counts = counts, .change_count = 1};
    r->now = (struct ref_state){.revision = 1, .compacted = -1, .auth = {.revision = 1}};
    arena_init(&r->scratch, alloc, SCRATCH_BYTES_MAX);
    map_u64_init(&r->answers, alloc, 0);
    map_u64_init(&r->refused, alloc, 0);
    keep_state(r);
}

/* --- leases ----------------------------------------------------------------------------------- */

static void check_promise(struct ref *r, int64_t id)
{
    const struct ref_lease *l = &r->leases[id];
    if (l->revoked == 0 || l->given_up || l->revoked_us >= l->promised_us) return;
    world_fail(r->w, "lease: lease %" PRId64 " was revoked %" PRId64 " ms early, at entry %" PRIu64,
               id, (l->promised_us - l->revoked_us) / WORLD_MS, l->revoked);
}

void ref_promise(struct ref *r, int64_t lease, int64_t until_us)
{
    if (until_us > r->leases[lease].promised_us) r->leases[lease].promised_us = until_us;
    check_promise(r, lease);
}

static int grant(struct ref *r, int64_t id)
{
    if (r->now.nospace != 0) return E_QUOTA;
    r->leases[id].granted = r->index;
    r->lease_count++;
    return 0;
}

static int revoke_lease(struct ref *r, const struct auth_caller *who, int64_t id)
{
    struct ref_lease *l = &r->leases[id];
    if (!ref_lease_exists(r, id, r->index)) return E_LEASE_NOT_FOUND;
    if (!ref__may_lease(r, who, id)) return E_PERMISSION_DENIED;
    ref__delete_leased(r, id);
    l->revoked = r->index;
    l->revoked_us = r->w->now_us;
    r->lease_count--;
    r->counts[COUNT_EXPIRED_LEASES] += !l->given_up;
    world_note(r->w, "lease ends", 0, (uint64_t)id, r->index);
    check_promise(r, id);
    return 0;
}

static bool leases_are(const struct ref *r, raft_index index, struct bytes list)
{
    bool listed[REF_LEASES_MAX] = {false};
    for (size_t at = 0; at < list.len; at += sizeof(struct node_lease_item)) {
        struct node_lease_item item;
        memcpy(&item, list.data + at, sizeof item);
        if (listed[item.id]) return false;
        listed[item.id] = true;
    }
    for (int64_t id = 0; id < REF_LEASES_MAX; id++) {
        if (listed[id] != ref_lease_exists(r, id, index)) return false;
    }
    return true;
}

bool ref_list_is(const struct ref *r, raft_index index, int64_t lease, struct bytes list)
{
    struct pb_reader reader = pb_reader_of(list);
    struct pb_field f;
    if (lease == 0) return leases_are(r, index, list);
    for (size_t i = 0; i < r->key_count; i++) {
        const struct ref_change *c = ref_get(r, r->sorted[i], r->states[index].revision);
        if (c == NULL || c->lease != lease) continue;
        if (pb_next(&reader, &f) != 1 || !ref_key_in(c->key, f.data, BYTES_EMPTY)) return false;
    }
    return pb_next(&reader, &f) == 0;
}

/* --- requests --------------------------------------------------------------------------------- */

static bool is_no_put(const void *arg, const Etcdserverpb__Compare *c,
                      const Etcdserverpb__RequestOp *op)
{
    return op == NULL || op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
}

/* A put, a range or a delete is executed as a transaction of one operation. */
static struct ref_answer change_keys(struct ref *r, const struct auth_caller *who,
                                     const request_msg *req)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops = &op;
    Etcdserverpb__TxnRequest single = ETCDSERVERPB__TXN_REQUEST__INIT;
    single.success = &ops;
    single.n_success = 1;
    if (req->put != NULL) {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op.request_put = req->put;
    } else if (req->range != NULL) {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        op.request_range = req->range;
    } else {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        op.request_delete_range = req->delete_range;
    }
    const Etcdserverpb__TxnRequest *txn = req->txn != NULL ? req->txn : &single;
    if (r->now.nospace != 0 && !ref__every_part(txn, is_no_put, NULL))
        return (struct ref_answer){.error = E_QUOTA};
    if (!ref_may_txn(r, &r->now.auth, who, txn))
        return (struct ref_answer){.error = E_PERMISSION_DENIED};
    return ref__txn(r, &r->now, txn, req->txn == NULL);
}

static int compact(struct ref *r, int64_t revision)
{
    if (revision <= r->now.compacted) return E_COMPACTED;
    if (revision > r->now.revision) return E_FUTURE_REV;
    r->now.compacted = revision;
    r->counts[COUNT_COMPACTIONS]++;
    return 0;
}

static int set_alarm(struct ref *r, const Etcdserverpb__AlarmRequest *q)
{
    r->now.nospace &= ~model_bit(q->memberid);
    if (q->action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE) return 0;
    r->now.nospace |= model_bit(q->memberid);
    r->nospace_raised = true;
    r->counts[COUNT_ALARMS]++;
    return 0;
}

static struct ref_answer execute(struct ref *r, const request_msg *req)
{
    const struct auth_caller who = {pb_string(req->header->username), req->header->auth_revision};
    if (req->put != NULL || req->range != NULL || req->delete_range != NULL || req->txn != NULL)
        return change_keys(r, &who, req);
    int rc = req->compaction != NULL     ? compact(r, req->compaction->revision)
             : req->lease_grant != NULL  ? grant(r, req->lease_grant->id)
             : req->lease_revoke != NULL ? revoke_lease(r, &who, req->lease_revoke->id)
             : req->alarm != NULL        ? set_alarm(r, req->alarm)
                                         : ref__change_auth(r, &who, req);
    if (req->cluster_version_set != NULL &&
        strcmp(req->cluster_version_set->ver, REF_DOWNGRADE) == 0) {
        r->lowered_at = r->index;
        r->counts[COUNT_DOWNGRADES]++;
    }
    r->counts[COUNT_CHECKPOINTS] += req->lease_checkpoint != NULL;
    return (struct ref_answer){.error = rc, .digest = world_mix(0, (uint64_t)r->now.revision)};
}

static void keep_answer(struct ref *r, uint64_t request_id, struct ref_answer answer)
{
    if (map_u64_get(&r->refused, request_id) != NULL)
        world_fail(r->w, "isolation: a request that was refused is committed");
    if (map_u64_get(&r->answers, request_id) != NULL)
        world_fail(r->w, "once: entry %" PRIu64 " repeats a request", r->index);
    struct ref_answer *kept = alloc_new(r->alloc, sizeof *kept);
    *kept = answer;
    kept->index = r->index;
    (void)map_u64_put(&r->answers, request_id, kept);
}

static void apply_request(struct ref *r, struct bytes data)
{
    ProtobufCMessage *message = NULL;
    arena_reset(&r->scratch);
    int rc = pb_unpack(&etcdserverpb__internal_raft_request__descriptor, data, &r->scratch,
                       &message, NULL);
    ASSERT(rc == 0);
    const request_msg *req = (const request_msg *)message;
    coverage_fields(r->counts, req);
    /* A member publishes its attributes under one ID until that succeeds. */
    if (req->cluster_member_attr_set == NULL)
        keep_answer(r, req->id != 0 ? req->id : req->header->id, execute(r, req));
}

/* --- members ---------------------------------------------------------------------------------- */

static int learner_limit(struct bytes context)
{
    static const char name[] = "\"maxLearners\":";
    const char *at = memmem(context.data, context.len, name, sizeof name - 1);
    return at == NULL ? REF_LEARNERS_MAX : at[sizeof name - 1] - '0';
}

static bool is_valid(struct model_conf conf, const struct pb_conf_change *cc)
{
    static const char promotes[] = "\"isPromote\":true";
    uint32_t bit = model_bit(cc->node_id);
    if (cc->type == PB_REMOVE_NODE) return (model_members(conf) & bit) != 0;
    if (memmem(cc->context.data, cc->context.len, promotes, sizeof promotes - 1) != NULL)
        return (conf.learners & bit) != 0;
    if (((model_members(conf) | conf.removed) & bit) != 0) return false;
    return cc->type == PB_ADD_NODE ||
           __builtin_popcount(conf.learners) < learner_limit(cc->context);
}

static void apply_conf_change(struct ref *r, const struct raft_entry *e)
{
    struct pb_conf_change cc;
    struct raft_conf_change change;
    int rc = pb_conf_change_decode(rcbuf_bytes(e->data), &cc);
    if (rc == 0) rc = raft_conf_change_decode(e, &change);
    ASSERT(rc == 0);
    bool valid = is_valid(r->now.conf, &cc);
    r->counts[COUNT_REFUSED_LEARNERS] += !valid && cc.type == PB_ADD_LEARNER_NODE;
    if (valid) {
        r->previous_conf = r->now.conf;
        r->now.conf = model_apply(r->now.conf, &change);
        if (cc.type == PB_REMOVE_NODE) r->removed_at[cc.node_id] = r->index;
        r->counts[COUNT_MEMBERSHIP_CHANGES] += cc.id != 0;
        world_note(r->w, "voters, learners", 0, r->now.conf.voters, r->now.conf.learners);
    }
    const struct ref_answer answer = {.error = valid ? 0 : E_INVAL,
                                      .digest = world_mix(0, (uint64_t)r->now.revision)};
    if (cc.id != 0) keep_answer(r, cc.id, answer);
}

void ref_apply(struct ref *r, const struct raft_entry *e)
{
    ASSERT(e->index == r->index + 1);
    r->index++;
    if (e->type != RAFT_ENTRY_NORMAL)
        apply_conf_change(r, e);
    else if (rcbuf_bytes(e->data).len > 0)
        apply_request(r, rcbuf_bytes(e->data));
    keep_state(r);
    world_note(r->w, "committed", 0, r->index, (uint64_t)r->now.revision);
}
