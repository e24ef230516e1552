/* Runs maintenance/compaction.h on the control loop: its timer, its proposals. Only a leader compacts. */
#include "server/server_int.h"

#include "apply/result.h"
#include "base/err.h"
#include "os/heap.h"
#include "pb/wire.h"

enum { RAFT_COMPACTION = 7, RAFT_HEADER = 100, COMPACTION_REVISION = 1, HEADER_ID = 1 };

/* One compaction that was proposed. */
struct proposal {
    struct rpc_wait wait; /* first */
    struct server *s;
    int64_t rev;
    int64_t start_ns;
};

static int64_t now_ns(const struct server *s)
{
    return (int64_t)s->clock.mono_ns(s->clock.arg);
}

/* InternalRaftRequest{compaction{revision}, header{ID}}. */
static struct rcbuf *compaction_entry(const struct server *s, int64_t rev, uint64_t id)
{
    size_t body_len = pb_uint_size(COMPACTION_REVISION, (uint64_t)rev);
    size_t header_len = pb_uint_size(HEADER_ID, id);
    struct rcbuf *entry = rcbuf_new(s->alloc, pb_len_size(RAFT_COMPACTION, body_len) +
                                                  pb_len_size(RAFT_HEADER, header_len));
    if (entry == NULL) return NULL;
    uint8_t *at = pb_write_len(entry->data, RAFT_COMPACTION, body_len);
    at = pb_write_uint(at, COMPACTION_REVISION, (uint64_t)rev);
    at = pb_write_len(at, RAFT_HEADER, header_len);
    (void)pb_write_uint(at, HEADER_ID, id);
    return entry;
}

static const char *line(const struct server *s, const char *periodic, const char *revision)
{
    return s->control.auto_compact.mode == MAINTENANCE_PERIODIC ? periodic : revision;
}

/* The retention as upstream's lines have it. */
static struct log_field retention(const struct server *s)
{
    const struct maintenance_compaction *a = &s->control.auto_compact;
    if (a->mode == MAINTENANCE_PERIODIC) return LOGF_DURATION("compact-period", a->retention);
    return LOGF_INT("revision-compaction-retention", a->retention);
}

static void answered(struct task *task)
{
    struct proposal *p = (struct proposal *)(void *)task;
    struct server *s = p->s;
    int rc = p->wait.rc;
    if (rc == 0 || rc == E_COMPACTED) {
        maintenance_compaction_done(&s->control.auto_compact, p->rev, now_ns(s));
        LOG(s->log, LOG_INFO,
            line(s, "completed auto periodic compaction", "completed auto revision compaction"),
            LOGF_INT("revision", p->rev), retention(s),
            LOGF_DURATION("took", now_ns(s) - p->start_ns));
    } else if (rc != E_STOPPED) {
        LOG(s->log, LOG_WARN,
            line(s, "failed auto periodic compaction", "failed auto revision compaction"),
            LOGF_INT("revision", p->rev), retention(s),
            LOGF_DURATION("retry-interval", s->control.auto_compact.interval_ns),
            LOGF_STR("error", err_text(rc)));
    }
    apply_result_free(p->wait.result);
    alloc_free(&os_heap, p, sizeof *p);
    s->control.auto_compacting = false;
}

static void propose(struct server *s, int64_t rev)
{
    uint64_t id = node_ids_next(&s->ids);
    struct proposal *p = alloc_zero(&os_heap, sizeof *p);
    struct rcbuf *entry = p == NULL ? NULL : compaction_entry(s, rev, id);
    if (entry == NULL) {
        alloc_free(&os_heap, p, sizeof *p); /* the next look tries again */
        return;
    }
    LOG(s->log, LOG_INFO,
        line(s, "starting auto periodic compaction", "starting auto revision compaction"),
        LOGF_INT("revision", rev), retention(s));
    p->s = s;
    p->rev = rev;
    p->start_ns = now_ns(s);
    p->wait.task.run = answered;
    p->wait.loop = s->control.loop;
    p->wait.ask = RPC_ASK_PROPOSE;
    p->wait.entry = entry;
    p->wait.waiter.request_id = id;
    s->control.auto_compacting = true;
    s->face.member.submit(s->face.member.arg, &p->wait);
}

static void on_look(void *arg)
{
    struct server *s = arg;
    if (atomic_load(&s->phase) > SERVER_SERVING || s->control.auto_compacting) return;
    int64_t rev = mvcc_revision(s->mvcc);
    if (atomic_load(&s->status.leader)) {
        int64_t at = maintenance_compaction_check(&s->control.auto_compact, rev, now_ns(s));
        if (at > 0) propose(s, at);
    }
    (void)maintenance_compaction_note(&s->control.auto_compact,
                                      rev); /* without memory: a little later */
}

int server__auto_compact_start(struct server *s, struct errmsg *em)
{
    enum maintenance_compaction_mode mode = MAINTENANCE_PERIODIC;
    int64_t retention_value = 0;
    const struct config *c = s->config;
    int rc = auto_compact_parse(c->auto_compaction_mode, c->auto_compaction_retention, &mode,
                                &retention_value, em);
    if (rc < 0 || retention_value == 0) return rc;
    maintenance_compaction_init(&s->control.auto_compact, s->alloc, mode, retention_value,
                                now_ns(s));
    rc = loop_timer_open(s->control.loop, on_look, s, &s->control.compact_timer);
    if (rc == 0) rc = maintenance_compaction_note(&s->control.auto_compact, mvcc_revision(s->mvcc));
    if (rc < 0) return rc;
    uint64_t ms = (uint64_t)s->control.auto_compact.interval_ns / 1000000;
    loop_timer_start(s->control.compact_timer, ms > 0 ? ms : 1, ms > 0 ? ms : 1);
    return 0;
}
