/* Lists the portions of a compaction on a worker, and pauses between them. The store thread commits
 * them. */
#include "server/server_int.h"

#include "base/err.h"
#include "base/pace.h"
#include "node/node_repair.h"
#include "os/proc.h"
#include "server/role.h"

enum {
    COMPACT_LIST_ROWS = 8192, /* rows of one portion: a few ms of a commit */
    NS_PER_MS = 1000 * 1000
};

void server__compact_note_wait(struct server *s, uint64_t queued_before_ns)
{
    const uint64_t queued_ns = proc_thread_queued_ns();
    /* Either reading is 0 if the process has had no free descriptor. */
    if (queued_before_ns != 0 && queued_ns > queued_before_ns)
        atomic_fetch_add(&s->store.compaction_queued_ns, queued_ns - queued_before_ns);
}

static void work_compact(struct work *w)
{
    struct compact_item *item =
        (struct compact_item *)(void *)((char *)w - offsetof(struct compact_item, work));
    struct server *s = item->s;
    struct errmsg em = {""};
    struct server_job job;
    const uint64_t queued_ns = proc_thread_queued_ns();
    int rc = 1;
    server__job_begin(s, &job, NULL);
    while (rc > 0 && item->portion == NULL) {
        rc = mvcc_compact_list(item->job, COMPACT_LIST_ROWS, &item->portion, &em);
    }
    server__job_end(&job);
    server__compact_note_wait(s, queued_ns);
    if (rc == E_CORRUPT) {
        LOG(s->log, LOG_ERROR, "cannot compact a damaged store", LOGF_STR("error", em.text),
            LOGF_STR("advice", HEALTH_RESCUE_ADVICE), LOGF_STR("advice-code", "keep,rescue"));
        server__store_damaged(s->store.tables, em.text);
    } else if (rc < 0) {
        errmsg_prefix(&em, "cannot list the revisions to compact");
        server__fatal(s, &em);
        return;
    }
    server__apply_post(s, &item->input, APPLY_IN_PORTION, false);
}

void server__compact_unpause(void *arg)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct server *s = arg;
    struct compact_item *item = s->control.compact_paused;
    s->control.compact_paused = NULL;
    if (item != NULL) workers_put(s->workers, &item->work);
}

/* During a stop, its poll ends the pause instead of the timer. */
static void on_pause(struct task *t)
{
    struct compact_item *item = LIST_OBJECT(t, struct compact_item, pause);
    struct server *s = item->s;
    s->control.compact_paused = item;
    if (atomic_load(&s->phase) < SERVER_STOPPING)
        loop_timer_start(s->control.pause_timer, item->pause_ms, 0);
}

static int64_t counted_bytes(const struct server *s)
{
    return (int64_t)(atomic_load(&s->store.db_in_use_bytes) + mvcc_run_bytes(s->mvcc));
}

/* Until its history has gone, the file and the index grow. An automatic defragmentation, and the
 * entries of a member that catches up, then wait for the compaction too. */
static bool is_cramped(const struct server *s)
{
    const int64_t quota = server__quota_bytes(s);
    const int64_t bytes = counted_bytes(s);
    return (quota > 0 && bytes > quota / 2) || bytes > atomic_load(&s->space.room) ||
           atomic_load(&s->pressure.shed) != RPC_SHED_NOTHING;
}

/* A later compaction shows that the pauses have used up a whole interval. */
static bool is_urgent(const struct server *s, const struct mvcc_compact *job)
{
    return server__hurries(s) || atomic_load(&s->status.compaction_awaited) ||
           mvcc_compacted(s->mvcc) > mvcc_compact_rev(job) || is_cramped(s);
}

static uint64_t pause_ms(const struct server *s, const struct mvcc_compact *job, uint64_t queued_ns)
{
    const int64_t interval_ns = s->config->compaction_sleep_interval;
    const int64_t quota = server__quota_bytes(s);
    /* All entries then wait for the compaction, and with them the linearizable reads. */
    if (quota > 0 && counted_bytes(s) > quota) return 0;
    if (interval_ns > 0) return interval_ns < NS_PER_MS ? 1 : (uint64_t)interval_ns / NS_PER_MS;
    const struct pace_portion portion = {.queued_ns = queued_ns, .is_urgent = is_urgent(s, job)};
    return pace_compaction_pause_ns(&s->pace, s->clock.mono_ns(s->clock.arg), portion) / NS_PER_MS;
}

void server__compact_begin(struct server *s, struct mvcc_compact *job, bool first)
{
    ASSERT(server__has_role(ROLE_APPLY));
    const uint64_t queued_ns = atomic_exchange(&s->store.compaction_queued_ns, 0);
    struct compact_item *item = server__need(s, sizeof *item);
    *item = (struct compact_item){.s = s,
                                  .job = job,
                                  .work = {.run = work_compact},
                                  .pause = {.run = on_pause},
                                  .pause_ms = first ? 0 : pause_ms(s, job, queued_ns)};
    s->apply.compaction.paused_ns += item->pause_ms * NS_PER_MS;
    if (item->pause_ms == 0) {
        workers_put(s->workers, &item->work);
    } else {
        loop_post(s->control.loop, &item->pause);
    }
}
