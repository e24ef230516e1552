/* Lines for what the server proposes by itself, under the names of the RPCs that do the same. */
#include "audit/audit.h"

#include "etcdserverpb.pb-c.h"
#include "membership/member.h"
#include "os/heap.h"
#include "pb/raftpb.h"
#include "pb/wire.h"

enum {
    RAFT_COMPACTION = 7, /* fields of InternalRaftRequest */
    RAFT_LEASE_REVOKE = 9,
    RAFT_ALARM = 10,
    CONTEXT_BYTES_MAX = 1024 * 1024
};

static bool is_promotion(struct bytes json)
{
    struct arena arena;
    struct member_context context;
    arena_init(&arena, &os_heap, CONTEXT_BYTES_MAX);
    bool promotes = member_decode(json, &arena, &context, NULL) == 0 && context.is_promote;
    arena_deinit(&arena);
    return promotes;
}

static void describe_change(struct bytes entry, struct audit_record *r)
{
    struct pb_conf_change change = {0};
    if (pb_conf_change_decode(entry, &change) < 0) return;
    r->member = change.node_id;
    if (change.type == PB_REMOVE_NODE) {
        r->method = "MemberRemove";
    } else if (change.type == PB_UPDATE_NODE) {
        r->method = "MemberUpdate";
    } else {
        r->method = is_promotion(change.context) ? "MemberPromote" : "MemberAdd";
    }
}

static void describe_request(const struct audit_own *own, bool writes, struct audit_record *r)
{
    struct pb_reader reader = pb_reader_of(own->entry);
    struct pb_field f;
    while (r->method == NULL && pb_next(&reader, &f) == 1) {
        if (f.number == RAFT_COMPACTION) {
            r->method = "Compact";
            r->type = &etcdserverpb__compaction_request__descriptor;
        } else if (f.number == RAFT_ALARM && own->alarms_changed) {
            r->method = "Alarm";
            r->type = &etcdserverpb__alarm_request__descriptor;
        } else if (f.number == RAFT_LEASE_REVOKE && writes) {
            r->method = "LeaseRevoke";
            r->type = &etcdserverpb__lease_revoke_request__descriptor;
        }
        r->request = f.data;
    }
}

void audit_write_own(struct audit *a, const struct audit_own *own)
{
    struct audit_record r = {.revision = own->revision};
    if (own->conf_change) {
        describe_change(own->entry, &r);
    } else {
        describe_request(own, audit_wants_writes(a), &r);
    }
    if (r.method != NULL) audit_write(a, &r);
}
