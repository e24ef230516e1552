/* What the member asks of its cluster by itself: publishing its attributes and alarms (leases and
 * versions have their own files). Such requests have an id
 * and nobody who waits; each is asked again until it has
 * happened. */
#include "alarm/alarm.h"
#include "auth/auth.h"
#include "base/arena.h"
#include "base/buf.h"
#include "env/failpoint.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_apply_int.h"
#include "pb/pack.h"

typedef Etcdserverpb__InternalRaftRequest request_msg;
typedef Etcdserverpb__RequestHeader header_msg;

enum { REPORTED_AFTER = 3 /* election timeouts; every member reports within two */ };

static struct rcbuf *entry_of(const struct alloc *alloc, request_msg *req, header_msg *header)
{
    ASSERT(header->id != 0);
    req->header = header;
    struct buf data;
    buf_init(&data, alloc, MAX_REQUEST_BYTES_DEFAULT);
    struct rcbuf *entry = NULL;
    if (pb_pack(&req->base, &data) == 0) entry = rcbuf_copy(alloc, buf_bytes(&data));
    buf_deinit(&data);
    req->header = NULL;
    return entry;
}

static uint64_t propose(struct node_apply *n, request_msg *req, uint64_t id, raft_term term)
{
    ASSERT(n->opts.ids != NULL);
    if (node__apply_reserve(n, 1) < 0) return 0;
    header_msg header;
    etcdserverpb__request_header__init(&header);
    header.id = id != 0 ? id : node_ids_next(n->opts.ids);
    char root[] = "root";
    const struct auth *auth = apply_auth(n->core);
    if (req->lease_revoke != NULL && auth_enabled(auth)) {
        header.username = root;
        header.auth_revision = auth_revision(auth);
    }
    struct rcbuf *entry = entry_of(n->alloc, req, &header);
    if (entry == NULL) return 0;
    node__apply_note(n, (struct node_to_raft){.kind = NODE_PROPOSE, .data = entry, .term = term});
    return header.id;
}

uint64_t node__propose_as_leader(struct node_apply *n, request_msg *req)
{
    ASSERT(n->lead_term != 0);
    return propose(n, req, 0, n->lead_term);
}

/* --- publishing ---------------------------------------------------------------------------------- */

static char *text_copy(struct arena *a, struct bytes s)
{
    ASSERT(s.len < MAX_REQUEST_BYTES_DEFAULT);
    /* Upstream panics at an entry with a string that is not UTF-8. */
    return (char *)(uintptr_t)member_valid_text(a, s).data;
}

static int fill_attributes(const struct node_apply *n, struct arena *a,
                           Membershippb__Attributes *out)
{
    size_t count = n->opts.client_url_count;
    ASSERT(count < SIZE_MAX / sizeof(char *));
    out->name = text_copy(a, n->opts.name);
    out->client_urls = arena_new(a, (count + 1) * sizeof(char *));
    if (out->name == NULL || out->client_urls == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++) {
        out->client_urls[i] = text_copy(a, n->opts.client_urls[i]);
        if (out->client_urls[i] == NULL) return E_NOMEM;
    }
    out->n_client_urls = count;
    return 0;
}

static void publish(struct node_apply *n)
{
    ASSERT(!n->published);
    FAILPOINT("beforePublishing");
    struct arena a;
    arena_init(&a, n->alloc, MAX_REQUEST_BYTES_DEFAULT);
    Membershippb__Attributes attributes;
    membershippb__attributes__init(&attributes);
    if (fill_attributes(n, &a, &attributes) == 0) {
        Membershippb__ClusterMemberAttrSetRequest set =
            MEMBERSHIPPB__CLUSTER_MEMBER_ATTR_SET_REQUEST__INIT;
        set.member_id = n->opts.apply.member_id;
        set.member_attributes = &attributes;
        request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
        req.cluster_member_attr_set = &set;
        /* Every attempt has the same ID, so whichever is applied first counts. */
        uint64_t id = propose(n, &req, n->publish_id, 0);
        if (id != 0) {
            n->publish_id = id;
            n->publish_due_ns = n->now_ns + node__election_ns(n);
        }
    }
    arena_deinit(&a);
}

static void publish_step(struct node_apply *n)
{
    ASSERT(n->timeout_ns > 0);
    if (n->published && n->durable == 0 && !n->commit.open) n->commit.wanted = true;
    if (n->published) return;
    if (n->publish_id == 0 || (n->lead != 0 && n->now_ns >= n->publish_due_ns)) publish(n);
}

/* Until its first commit, the store looks like that of a member that has never run. If the WAL were
 * lost then, the next start would bootstrap again, without the writes of clients.
 *
 * The commit waits up to a tick for the cluster's first version. Another commit for that would add
 * three free pages to a new store. */
static void ready_step(struct node_apply *n)
{
    ASSERT(n->published || !n->ready);
    if (n->ready || !n->published) return;
    if (n->durable == 0) {
        n->commit.wanted |= !n->commit.open && membership_version(apply_members(n->core)).len > 0;
    } else if (node__apply_reserve(n, 1) == 0) {
        n->ready = true;
        node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_READY});
    }
}

/* --- alarms -------------------------------------------------------------------------------------- */

static struct rcbuf *plain_entry(const struct alloc *alloc, request_msg *req, uint64_t request_id)
{
    header_msg header;
    etcdserverpb__request_header__init(&header);
    header.id = request_id;
    return entry_of(alloc, req, &header);
}

static struct rcbuf *alarm_entry(const struct alloc *alloc, struct pb_alarm alarm, bool raises,
                                 uint64_t request_id)
{
    ASSERT(alarm.type != ALARM_NONE);
    Etcdserverpb__AlarmRequest change = ETCDSERVERPB__ALARM_REQUEST__INIT;
    change.action = raises ? ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE
                           : ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    change.memberid = alarm.member_id;
    change.alarm = (Etcdserverpb__AlarmType)alarm.type;
    request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    req.alarm = &change;
    return plain_entry(alloc, &req, request_id);
}

struct rcbuf *node_alarm_entry(const struct alloc *alloc, struct pb_alarm alarm,
                               uint64_t request_id)
{
    return alarm_entry(alloc, alarm, true, request_id);
}

struct rcbuf *node_disarm_entry(const struct alloc *alloc, struct pb_alarm alarm,
                                uint64_t request_id)
{
    return alarm_entry(alloc, alarm, false, request_id);
}

struct rcbuf *node_compaction_entry(const struct alloc *alloc, int64_t revision,
                                    uint64_t request_id)
{
    ASSERT(revision > 0);
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    compaction.revision = revision;
    request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    req.compaction = &compaction;
    return plain_entry(alloc, &req, request_id);
}

static uint64_t raise_nospace(struct node_apply *n, bool for_disk)
{
    const struct pb_alarm alarm = {.member_id = n->opts.apply.member_id, .type = ALARM_NOSPACE};
    ASSERT(alarm.member_id != 0);
    if (node__apply_reserve(n, 1) < 0) return 0;
    uint64_t id = node_ids_next(n->opts.ids);
    if (for_disk) id = node_ids_for_disk(id);
    struct rcbuf *entry = node_alarm_entry(n->alloc, alarm, id);
    if (entry == NULL) return 0;
    node__apply_note(n, (struct node_to_raft){.kind = NODE_PROPOSE, .data = entry});
    return id;
}

uint64_t node__raise_nospace(struct node_apply *n)
{
    return raise_nospace(n, false);
}

/* Keeps `only_disk` for the member's own alarm, or for those of all others. Once the quota or an
 * operator has asked for an alarm too, the disk is not its only cause. */
static void note_cause(struct node_apply *n, const struct apply_output *out, bool own,
                       _Atomic bool *only_disk)
{
    const struct alarms *alarms = apply_alarms(n->core);
    const uint64_t self = n->opts.apply.member_id;
    bool for_disk = atomic_load(only_disk);
    size_t active = 0;
    for (size_t i = 0; i < alarm_count(alarms); i++) {
        const struct pb_alarm a = alarm_at(alarms, i);
        active += a.type == ALARM_NOSPACE && a.member_id != 0 && (a.member_id == self) == own;
    }
    if (out->nospace_of != 0 && (out->nospace_of == self) == own) {
        for_disk = (for_disk || (out->alarms_changed && active == 1)) &&
                   node_ids_is_for_disk(n->opts.ids, out->request_id);
    }
    atomic_store(only_disk, for_disk && active > 0);
}

void node__note_alarm(struct node_apply *n, const struct apply_output *out)
{
    note_cause(n, out, true, &n->opts.status->health.disk_alarm);
    note_cause(n, out, false, &n->opts.status->others_disk_alarms);
    if (out->nospace_of != 0) n->alarms_due_ns = 0;
}

static void nospace_step(struct node_apply *n)
{
    ASSERT(n->core != NULL);
    if (!n->nospace_wanted) return;
    struct pb_alarm own = {.member_id = n->opts.apply.member_id, .type = ALARM_NOSPACE};
    if (alarm_find(apply_alarms(n->core), own) || raise_nospace(n, true) != 0)
        n->nospace_wanted = false;
}

/* --- the whole ----------------------------------------------------------------------------------- */

/* The first publishing waits for no tick: it is queued before the first election is won. */
void node__own_start(struct node_apply *n)
{
    ASSERT(n->opts.ids != NULL);
    if (n->publish_id == 0 && !n->published && !n->stopping) publish(n);
    ready_step(n);
}

void node__own_tick(struct node_apply *n)
{
    int64_t gap_ns = n->now_ns - n->tick_last_ns;
    ASSERT(gap_ns >= 0);
    n->tick_last_ns = n->now_ns;
    if (n->stopping) return;
    publish_step(n);
    nospace_step(n);
    if (n->alarms_due_ns == 0) n->alarms_due_ns = n->now_ns + REPORTED_AFTER * node__election_ns(n);
    if (n->lead_term == 0) return;
    if (n->primary) node__upkeep_step(n);
    node__lease_tick(n, gap_ns);
}

void node__own_applied(struct node_apply *n, const struct apply_output *out)
{
    ASSERT(out->index > 0);
    if (out->request_id != 0 && out->request_id == n->publish_id) n->published = true;
    ready_step(n);
    /* A downgrade takes effect after one interval, so that a prompt cancel changes nothing. */
    if (out->members_changed) {
        bool downgrading = membership_downgrade(apply_members(n->core)).enabled;
        n->version_due_ns = n->now_ns + (downgrading ? NODE__VERSION_CHECK_NS : 0);
    }
    if (n->lead_term != 0) node__lease_applied(n, out->request_id);
    /* Leases begin to run when all of earlier terms is applied, if nobody took over since (design, "Between the
     * two actors"). */
    if (!out->empty || out->replayed || n->lead_term == 0 || out->term != n->lead_term) return;
    /* raft also replaces a refused change of members by an empty entry. A second promotion would
     * revive leases whose revocation is in flight. */
    if (n->primary) return;
    n->primary = true;
    n->promoting = true;
    n->version_proposed = 0;
    n->unconfirmed = false;
    n->version_due_ns = n->now_ns;
    /* A leader that was given up early may be alive; upstream's renews for two election
     * timeouts. */
    lease_promote(n->leases, node__election_ns(n) * (n->elected_early ? 2 : 1), n->now_ns);
    node__upkeep_step(n);
}
