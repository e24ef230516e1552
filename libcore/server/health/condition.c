/* Carries out health/condition.h: tells the raft half about the disks, exchanges its reports
 * with the other members, and passes its verdict on to the I/O threads. */
#include "base/err.h"
#include "node/node_health.h"
#include "os/nocow.h"
#include "server/role.h"
#include "server/server_int.h"
#include "storage/marks.h"
#include "wal/wal_fs.h"

static int64_t now_ns(const struct server *s)
{
    return (int64_t)s->clock.mono_ns(s->clock.arg);
}

/* --- the disks -------------------------------------------------------------------------------- */

static void warn_of_copy_on_write(struct server *s, const char *path)
{
    if (!nocow_is_missing(path)) return;
    LOG(s->log, LOG_WARN, "btrfs copies this file on write, so a full disk can stop the member",
        LOGF_STR("path", path),
        LOGF_STR("advice", "keep free space, or replace the member on an empty directory; "
                           "`lsattr` must then show C"));
}

int server__watch_files(struct server *s, struct errmsg *em)
{
    const char *name = NULL;
    const struct disk_file *tail = wal_tail_file(s->wal.writer.wal, &name);
    struct wal_path path;
    int rc = wal_fs_join(s->dir.wal, name, &path, em);
    if (rc == 0) rc = disk_guard_watch(&s->guard, s->dir.db, path.text, tail);
    if (rc < 0) return wal_fs_fail(em, rc, "examine", s->dir.db);
    warn_of_copy_on_write(s, s->dir.db);
    warn_of_copy_on_write(s, path.text);
    return 0;
}

void server__disk_enter(struct server *s, struct disk_calls *calls)
{
    atomic_store_explicit(&calls->began_ns, now_ns(s), memory_order_relaxed);
}

void server__disk_leave(struct disk_calls *calls)
{
    atomic_store_explicit(&calls->began_ns, 0, memory_order_relaxed);
}

void server__disk_synced(struct disk_calls *calls, uint64_t took_ns)
{
    counter_add_own(&calls->total_ns, took_ns);
    counter_add_own(&calls->count, 1);
}

int64_t server__disk_running_ns(const struct server *s, const struct disk_calls *calls)
{
    int64_t began_ns = atomic_load(&calls->began_ns);
    return began_ns == 0 ? 0 : now_ns(s) - began_ns;
}

static struct health_disk_calls calls_of(const struct server *s, const struct disk_calls *calls)
{
    struct health_disk_calls seen = {.running_ns = server__disk_running_ns(s, calls)};
    seen.count = atomic_load(&calls->count);
    seen.total_ns = (int64_t)atomic_load(&calls->total_ns);
    return seen;
}

static void tell_disks(struct server *s)
{
    const struct space *sp = &s->space;
    struct health_disks disks = {.wal = calls_of(s, &s->wal.calls),
                                 .store = calls_of(s, &s->store.calls),
                                 .room = atomic_load(&sp->room),
                                 .ample = atomic_load(&sp->ample),
                                 .lent = atomic_load(&sp->lent),
                                 .files_gone = disk_guard_is_gone(&s->guard),
                                 .wal_stalled = atomic_load(&sp->wal_stalled),
                                 .store_stalled = atomic_load(&sp->store_stalled)};
    /* The WAL's thread resizes the ballast, but that is on the store's disk. */
    int64_t resize_ns = sp->same_disk ? 0 : server__disk_running_ns(s, &sp->resizes);
    if (resize_ns > 0) disks.wal.running_ns = 0;
    if (resize_ns > disks.store.running_ns) disks.store.running_ns = resize_ns;
    int64_t read_ns = atomic_load(&s->control.stalled_ns);
    if (read_ns > disks.store.running_ns) disks.store.running_ns = read_ns;
    node_raft_disks(s->raft.node, &disks);
}

/* A look at each tick gives awake time (doc/decisions/health.md). */
void server__stall_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    const int64_t tick_ns = (int64_t)s->config->heartbeat_interval * 1000000;
    struct health_stall stall = {.longest_ns = tick_ns * stall_look(&s->apply.stall),
                                 .all_ns = INT64_MAX};
    for (unsigned i = 0; i < s->net.io_regular; i++) {
        int64_t ns = tick_ns * loop_stall_look(s->net.io[i].loop);
        s->net.io[i].stalled = ns > 0;
        if (ns > stall.longest_ns) stall.longest_ns = ns;
        if (ns < stall.all_ns) stall.all_ns = ns;
    }
    atomic_store(&s->control.stalled_ns, stall.longest_ns);
    bool was_hung = health_has_reason(health_condition(&s->status.health), HEALTH_STORE_HUNG);
    health_condition_stall(&s->status.health, stall, (int64_t)server__timeout_ms(s) * 1000000);
    if (!was_hung && health_has_reason(health_condition(&s->status.health), HEALTH_STORE_HUNG)) {
        LOG(s->log, LOG_ERROR, "a read of the store has not returned", LOGF_STR("path", s->dir.db),
            LOGF_STR("advice", health_reason_row(HEALTH_STORE_HUNG)->advice));
    }
    server__unpark(s);
}

static void on_space_changed(struct server *s, struct call_item *call)
{
    tell_disks(s);
    alloc_free(s->alloc, call, sizeof *call);
}

void server__space_changed(struct server *s)
{
    struct call_item *call = server__need(s, sizeof *call);
    call->run = on_space_changed;
    server__raft_post(s, &call->input, RAFT_IN_CALL, false);
}

/* --- reports ---------------------------------------------------------------------------------- */

struct report_item {
    struct call_item call; /* first */
    struct server *s;
    struct health_report report;
    enum health_report_outcome outcome;
};

static void on_report_sent(struct server *s, struct call_item *call)
{
    struct report_item *item = (struct report_item *)(void *)call;
    node_raft_report_sent(s->raft.node, item->report.to, item->outcome);
    alloc_free(s->alloc, item, sizeof *item);
}

static void on_response(void *arg, const struct peer_response *resp)
{
    struct report_item *item = arg;
    if (resp->rc == 0 && resp->status == 204) item->outcome = HEALTH_REPORT_DELIVERED;
    if (resp->rc == 0 && resp->status == 404) item->outcome = HEALTH_REPORT_UNKNOWN;
    server__raft_call(item->s, &item->call, on_report_sent);
}

static int post_report(struct server *s, struct report_item *item)
{
    char url[PEERS_URL_BYTES_MAX];
    char cluster[MEMBER_ID_TEXT_BYTES];
    uint8_t body[HEALTH_REPORT_BYTES_MAX];
    const struct http1_field field = server__cluster_field(s, cluster);
    if (!peer_url_of(s->peers.transport, item->report.to, url, sizeof url)) return E_NOTFOUND;
    const struct peer_request req = {.url = url,
                                     .method = "POST",
                                     .path = PEERS_CONDITION_PATH,
                                     .fields = &field,
                                     .field_count = 1,
                                     .body = health_report_encode(&item->report, body),
                                     .timeout_ms = 1000 + 2 * s->config->election_timeout,
                                     .to = item->report.to};
    return peer_request(s->peers.transport, &req, on_response, item);
}

static void send_report(struct server *s, const struct health_report *report)
{
    struct report_item *item = server__need(s, sizeof *item);
    *item = (struct report_item){.s = s, .report = *report, .outcome = HEALTH_REPORT_LOST};
    if (post_report(s, item) < 0) on_report_sent(s, &item->call);
}

static void on_report(struct server *s, struct call_item *call)
{
    struct report_item *item = (struct report_item *)(void *)call;
    node_raft_report(s->raft.node, &item->report);
    alloc_free(s->alloc, item, sizeof *item);
}

void server__serve_report(struct server *s, struct peer_exchange *x,
                          const struct http1_request *req)
{
    ASSERT(server__has_role(ROLE_PEER));
    struct health_report report;
    if (health_report_decode(req->body, &report) < 0) {
        server__respond_error(s, x, 400, "error unmarshalling request");
        return;
    }
    peer_exchange_respond(x, &(struct http1_response){.status = 204});
    struct report_item *item = server__need(s, sizeof *item);
    item->report = report;
    server__raft_call(s, &item->call, on_report);
}

/* --- the marks on disk ------------------------------------------------------------------------ */

struct marks_item {
    struct call_item call; /* first */
    struct server *s;
    struct health_marks marks;
    bool saved;
};

static void on_marks_saved(struct server *s, struct call_item *call)
{
    struct marks_item *item = (struct marks_item *)(void *)call;
    node_raft_marks_saved(s->raft.node, item->saved);
    alloc_free(s->alloc, item, sizeof *item);
}

static void save_marks(void *arg)
{
    struct marks_item *item = arg;
    const struct storage storage = server__storage(item->s);
    struct errmsg em = {""};
    item->saved = storage_save_marks(&storage, item->marks, &em) == 0;
    if (!item->saved) {
        LOG(item->s->log, LOG_WARN, "cannot record the member's lineage; will try again",
            LOGF_STR("error", em.text));
    }
    server__raft_call(item->s, &item->call, on_marks_saved);
}

void server__save_marks(struct server *s)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct health_marks marks;
    if (!node_raft_next_marks(s->raft.node, &marks)) return;
    struct marks_item *item = server__need(s, sizeof *item);
    *item = (struct marks_item){.s = s, .marks = marks};
    if (job_threads_start(&s->job_threads, "marks", save_marks, item) < 0)
        on_marks_saved(s, &item->call);
}

/* --- the tick --------------------------------------------------------------------------------- */

void server__raft_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct health_report report;
    tell_disks(s);
    node_raft_compacted(s->raft.node, mvcc_compacted(s->face.member.mvcc));
    (void)node_raft_tick(s->raft.node, now_ns(s)); /* without memory, the next tick retries */
    server__rejoin_tick(s);
    while (node_raft_next_report(s->raft.node, &report))
        send_report(s, &report);
    const struct health_condition now = health_condition(&s->status.health);
    const struct health_condition told = s->raft.condition_told;
    s->raft.condition_told = now;
    bool changed = health_is_ready(now) != health_is_ready(told) || now.refuses != told.refuses ||
                   health_is_closed(now) != health_is_closed(told);
    const uint32_t isolation = atomic_load(&s->status.health.isolation);
    changed |= isolation != s->raft.isolation_told;
    s->raft.isolation_told = isolation;
    if (changed && atomic_load(&s->phase) == SERVER_SERVING)
        server__call_io(s, conn_set_health_changed);
}
