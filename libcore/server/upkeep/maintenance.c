/* Carries out the policies of the maintenance module, on the control loop: compaction by age and
 * at the quota, defragmentation and disarming. Each has at most one request in flight. */
#include "alarm/alarm.h"
#include "apply/result.h"
#include "base/err.h"
#include "config/compaction.h"
#include "mvcc/compact.h"
#include "os/seed.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"
#include "snap/marker.h"

static int64_t now_ns(const struct server *s)
{
    return (int64_t)s->clock.mono_ns(s->clock.arg);
}

/* Takes `entry`, if there is one. `answered` runs on the control loop. */
static void submit(struct server *s, struct rpc_wait *w, struct rcbuf *entry, uint64_t id,
                   void (*answered)(struct task *t))
{
    *w = (struct rpc_wait){.task = {.run = answered},
                           .loop = s->control.loop,
                           .ask = entry != NULL ? RPC_ASK_PROPOSE : RPC_ASK_DEFRAGMENT,
                           .entry = entry,
                           .waiter = {.request_id = id, .gives_way = entry == NULL}};
    s->face.member.submit(s->face.member.arg, w);
}

/* --- compaction: only a leader does it -------------------------------------------------------- */

static const char *line(const struct server *s, const char *periodic, const char *revision)
{
    return s->control.upkeep.compaction.mode == MAINTENANCE_PERIODIC ? periodic : revision;
}

/* The retention as upstream's lines have it. */
static struct log_field retention(const struct server *s)
{
    const struct maintenance_compaction *a = &s->control.upkeep.compaction;
    if (a->mode == MAINTENANCE_PERIODIC) return LOGF_DURATION("compact-period", a->retention);
    return LOGF_INT("revision-compaction-retention", a->retention);
}

static void compacted(struct task *t)
{
    struct server *s = LIST_OBJECT(t, struct server, control.upkeep.compact.task);
    struct upkeep *u = &s->control.upkeep;
    const int rc = u->compact.rc;
    if (rc == 0 || rc == E_COMPACTED) {
        maintenance_compaction_done(&u->compaction, u->compact_rev, now_ns(s));
        LOG(s->log, LOG_INFO,
            line(s, "completed auto periodic compaction", "completed auto revision compaction"),
            LOGF_INT("revision", u->compact_rev), retention(s),
            LOGF_DURATION("took", now_ns(s) - u->compact_start_ns));
    } else if (rc != E_STOPPED) {
        LOG(s->log, LOG_WARN,
            line(s, "failed auto periodic compaction", "failed auto revision compaction"),
            LOGF_INT("revision", u->compact_rev), retention(s),
            LOGF_DURATION("retry-interval", u->compaction.interval_ns),
            LOGF_STR("error", err_text(rc)));
    }
    apply_result_free(u->compact.result);
    u->compact_rev = 0;
}

static void compact(struct server *s, int64_t rev)
{
    struct upkeep *u = &s->control.upkeep;
    const uint64_t id = node_ids_next(&s->ids);
    struct rcbuf *entry = node_compaction_entry(s->alloc, rev, id);
    if (entry == NULL) return; /* the next check tries again */
    LOG(s->log, LOG_INFO,
        line(s, "starting auto periodic compaction", "starting auto revision compaction"),
        LOGF_INT("revision", rev), retention(s));
    u->compact_rev = rev;
    u->compact_start_ns = now_ns(s);
    submit(s, &u->compact, entry, id, compacted);
}

static void check_compaction(void *arg)
{
    struct server *s = arg;
    struct upkeep *u = &s->control.upkeep;
    if (atomic_load(&s->phase) > SERVER_SERVING || u->compact_rev != 0) return;
    const int64_t rev = mvcc_revision(s->mvcc);
    if (atomic_load(&s->status.leader)) {
        const int64_t at = maintenance_compaction_check(&u->compaction, rev, now_ns(s));
        if (at > 0) compact(s, at);
    }
    /* Without memory, the history is merely kept a little longer. */
    (void)maintenance_compaction_note(&u->compaction, rev, now_ns(s));
}

/* If this fails, a restart continues an older schedule, which keeps more history. */
static void write_schedule(struct work *w)
{
    struct server *s = LIST_OBJECT(w, struct server, control.upkeep.save);
    struct upkeep *u = &s->control.upkeep;
    (void)snap_marker_write(s->disk, s->dir.member, SNAP_MARKER_COMPACTION,
                            buf_bytes(&u->compaction.saved), NULL);
    atomic_store(&u->saving, false);
}

/* Returns true if the schedule is to be written. Without history to discard, it does not matter. */
static bool encode_schedule(struct server *s, bool stopping)
{
    struct upkeep *u = &s->control.upkeep;
    if (u->compaction.retention == 0 || atomic_load(&u->saving)) return false;
    const int64_t rev = mvcc_revision(s->mvcc);
    return mvcc_compacted(s->mvcc) != rev &&
           (stopping || maintenance_compaction_save_due(&u->compaction, rev, now_ns(s))) &&
           maintenance_compaction_save(&u->compaction, rev, now_ns(s));
}

static void save_schedule(struct server *s)
{
    struct upkeep *u = &s->control.upkeep;
    if (!encode_schedule(s, false)) return;
    atomic_store(&u->saving, true);
    u->save.run = write_schedule;
    workers_put(s->workers, &u->save);
}

void server__maintenance_stop(struct server *s)
{
    if (encode_schedule(s, true)) write_schedule(&s->control.upkeep.save);
    maintenance_compaction_deinit(&s->control.upkeep.compaction);
}

/* Continues the saved schedule if there is a usable one, and otherwise begins a new one. */
static int resume_schedule(struct server *s)
{
    struct maintenance_compaction *a = &s->control.upkeep.compaction;
    const int64_t rev = mvcc_revision(s->mvcc);
    const size_t cap = maintenance_compaction_saved_bytes_max(a);
    uint8_t *saved = alloc_new(s->alloc, cap);
    if (saved == NULL) return E_NOMEM;
    int rc = snap_marker_read(s->disk, s->dir.member, SNAP_MARKER_COMPACTION, saved, cap, NULL);
    if (rc >= 0) rc = maintenance_compaction_resume(a, bytes_of(saved, (size_t)rc), rev, now_ns(s));
    alloc_free(s->alloc, saved, cap);
    return rc < 0 ? maintenance_compaction_note(a, rev, now_ns(s)) : 0;
}

static uint64_t timer_ms(int64_t ns)
{
    return ns >= 1000000 ? (uint64_t)ns / 1000000 : 1;
}

static int start_compaction(struct server *s, struct errmsg *em)
{
    struct maintenance_compaction *a = &s->control.upkeep.compaction;
    const struct config *c = s->config;
    struct auto_compact wanted;
    int rc = auto_compact_parse(c->auto_compaction_mode, c->auto_compaction_retention, &wanted, em);
    if (rc < 0 || wanted.retention == 0) return rc;
    maintenance_compaction_init(a, s->alloc, wanted.mode, wanted.retention, now_ns(s));
    rc = loop_timer_open(s->control.loop, check_compaction, s, &s->control.compact_timer);
    if (rc == 0) rc = resume_schedule(s);
    if (rc < 0) return rc;
    loop_timer_start(s->control.compact_timer, timer_ms(a->interval_ns - (now_ns(s) - a->noted_ns)),
                     timer_ms(a->interval_ns));
    return 0;
}

/* --- compaction at the quota: any member does it ---------------------------------------------- */

static void compacted_for_quota(struct task *t)
{
    struct server *s = LIST_OBJECT(t, struct server, control.upkeep.quota_compact.task);
    struct upkeep *u = &s->control.upkeep;
    const int rc = u->quota_compact.rc;
    maintenance_quota_done(&u->quota, rc, now_ns(s));
    apply_result_free(u->quota_compact.result);
    if (rc == 0) {
        counter_add(&s->counts.quota_compactions, 1);
        LOG(s->log, LOG_INFO, "completed quota compaction", LOGF_INT("revision", u->quota_rev),
            LOGF_INT("revisions-left", mvcc_revision(s->mvcc) - u->quota_rev));
    } else if (rc == E_COMPACTED) {
        LOG(s->log, LOG_INFO, "skipped quota compaction; another compaction came first",
            LOGF_INT("revision", u->quota_rev));
    } else if (rc != E_STOPPED) {
        LOG(s->log, LOG_WARN, "failed quota compaction; will try again",
            LOGF_INT("revision", u->quota_rev), LOGF_STR("error", err_text(rc)));
    }
}

static void compact_for_quota(struct server *s, int64_t rev, int64_t in_use_bytes)
{
    struct upkeep *u = &s->control.upkeep;
    const uint64_t id = node_ids_next(&s->ids);
    struct rcbuf *entry = node_compaction_entry(s->alloc, rev, id);
    if (entry == NULL) {
        maintenance_quota_done(&u->quota, E_NOMEM, now_ns(s));
        return;
    }
    LOG(s->log, LOG_INFO, "starting quota compaction", LOGF_INT("revision", rev),
        LOGF_INT("current-db-size-in-use-bytes", in_use_bytes),
        LOGF_INT("threshold-bytes", u->quota.opts.threshold));
    u->quota_rev = rev;
    submit(s, &u->quota_compact, entry, id, compacted_for_quota);
}

/* The order of the reads matters, and that of an initializer is not defined. */
static struct maintenance_quota_facts observe_history(struct server *s)
{
    struct maintenance_quota_facts f;
    f.finished = mvcc_compact_finished(s->mvcc);
    f.store_in_use = (int64_t)atomic_load(&s->store.db_in_use_bytes);
    f.busy = atomic_load(&s->install.switching);
    f.compacted = mvcc_compacted(s->mvcc);
    f.revision = mvcc_revision(s->mvcc);
    f.now_ns = now_ns(s);
    f.serves = atomic_load(&s->status.lead) != 0 && !health_condition(&s->status.health).refuses;
    return f;
}

static void check_quota(struct server *s)
{
    struct maintenance_quota *q = &s->control.upkeep.quota;
    if (q->opts.threshold == 0) return;
    const struct maintenance_quota_facts f = observe_history(s);
    const struct maintenance_quota_action action = maintenance_quota_step(q, &f);
    atomic_store(&s->counts.history_exhausted, q->exhausted && f.store_in_use > q->opts.threshold);
    if (action.compact_at != 0) compact_for_quota(s, action.compact_at, f.store_in_use);
    if (!action.report) return;
    LOG(s->log, LOG_WARN,
        "only the last minute of history is left, and the store is still above the threshold of "
        "--quota-compaction; compacting at most once a minute",
        LOGF_INT("current-db-size-in-use-bytes", f.store_in_use),
        LOGF_INT("threshold-bytes", q->opts.threshold),
        LOGF_STR("advice", "find the largest keys with `etcd-ctl du`, or raise the quota"));
}

static void start_quota(struct server *s)
{
    const int64_t reserve = (int64_t)s->pressure.admit.opts.reserve_bytes;
    const struct maintenance_quota_opts o = {
        .threshold = maintenance_quota_threshold(server__quota_bytes(s), reserve,
                                                 s->config->quota_compaction),
        .kept_ns = MAINTENANCE_KEPT_NS,
        .seed = os_seed()};
    if (o.threshold > 0) maintenance_quota_init(&s->control.upkeep.quota, &o);
}

/* --- defragmentation and the alarm ------------------------------------------------------------ */

static struct pb_alarm own_alarm(const struct server *s)
{
    return (struct pb_alarm){.member_id = s->member_id, .type = ALARM_NOSPACE};
}

/* Makes no system call, so a hung disk does not stop the ticks. */
static struct maintenance_facts observe(struct server *s)
{
    /* These come first, so that the sizes belong to the copy that has ended. */
    const bool busy = atomic_load(&s->counts.defragmenting) || atomic_load(&s->install.switching);
    const unsigned copies = atomic_load(&s->space.readers.defragmentations);
    struct maintenance_facts f = {.now_ns = now_ns(s),
                                  .revision = mvcc_revision(s->mvcc),
                                  .store = (int64_t)atomic_load(&s->store.db_bytes),
                                  .store_in_use = (int64_t)atomic_load(&s->store.db_in_use_bytes),
                                  .quota = server__quota_bytes(s),
                                  .threshold = s->control.upkeep.quota.opts.threshold,
                                  .room = atomic_load(&s->space.store_room),
                                  .ample = atomic_load(&s->space.ample),
                                  .alarm = atomic_load(&s->space.alarm),
                                  .busy = busy,
                                  .copies = copies,
                                  .aside = health_condition(&s->status.health).reasons != 0};
    f.busy |= server__store_outgrows_quota(s, false);
    f.short_of_memory = atomic_load(&s->pressure.shed) != RPC_SHED_NOTHING;
    f.memory_limit = (int64_t)atomic_load(&s->pressure.limit);
    f.memory_kept = (int64_t)atomic_load(&s->pressure.lmdb_bytes);
    f.exhausted = atomic_load(&s->counts.history_exhausted);
    f.finished = mvcc_compact_finished(s->mvcc);
    f.keys = mvcc_key_count(s->mvcc);
    f.live_keys = mvcc_live_count(s->mvcc);
    f.copy = (int64_t)server__store_copy_bytes(s);
    if (f.alarm) {
        struct alarms *alarms = s->face.member.alarms(s);
        f.own_alarm = alarm_find(alarms, own_alarm(s));
        f.disk_relieved = node_disk_alarm_may_end(&s->status.health, atomic_load(&s->space.room));
        alarm_unref(alarms);
    }
    return f;
}

/* server/defragment.c has logged the outcome. */
static void defragmented(struct task *t)
{
    struct server *s = LIST_OBJECT(t, struct server, control.upkeep.defragment.task);
    struct upkeep *u = &s->control.upkeep;
    const int rc = u->defragment.rc;
    maintenance_reclaim_defragmented(&u->reclaim, now_ns(s));
    if (rc == E_CANCELED || rc == E_STOPPED) return;
    counter_add(rc == 0 ? &s->counts.auto_defrags : &s->counts.auto_defrags_failed, 1);
}

static void disarmed(struct task *t)
{
    struct server *s = LIST_OBJECT(t, struct server, control.upkeep.disarm.task);
    struct upkeep *u = &s->control.upkeep;
    const int rc = u->disarm.rc;
    maintenance_reclaim_disarmed(&u->reclaim);
    apply_result_free(u->disarm.result);
    if (rc == 0) {
        counter_add(&s->counts.auto_disarms, 1);
        LOG(s->log, LOG_INFO, "cleared this member's NOSPACE alarm");
    } else if (rc != E_STOPPED) {
        LOG(s->log, LOG_WARN, "failed to clear this member's NOSPACE alarm; will try again",
            LOGF_STR("error", err_text(rc)));
    }
}

static void disarm(struct server *s)
{
    struct upkeep *u = &s->control.upkeep;
    const uint64_t id = node_ids_next(&s->ids);
    struct rcbuf *entry = node_disarm_entry(s->alloc, own_alarm(s), id);
    if (entry == NULL) {
        maintenance_reclaim_disarmed(&u->reclaim);
    } else {
        submit(s, &u->disarm, entry, id, disarmed);
    }
}

void server__maintenance_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct upkeep *u = &s->control.upkeep;
    if (atomic_load(&s->phase) != SERVER_SERVING) return;
    save_schedule(s);
    check_quota(s);
    const struct maintenance_facts f = observe(s);
    atomic_store(&s->pressure.admit.stuck_revision, maintenance_needs_write(&f) ? f.revision : 0);
    const enum maintenance_action action = maintenance_reclaim_step(&u->reclaim, &f);
    atomic_store(&s->counts.auto_defrag_blocked, u->reclaim.lacks_space);
    switch (action) {
    case MAINTENANCE_NOTHING: break;
    case MAINTENANCE_DEFRAGMENT:
        LOG(s->log, LOG_INFO, "starting auto defragmentation",
            LOGF_INT("current-db-size-bytes", f.store),
            LOGF_INT("current-db-size-in-use-bytes", f.store_in_use));
        submit(s, &u->defragment, NULL, node_ids_next(&s->ids), defragmented);
        break;
    case MAINTENANCE_REPORT_SPACE:
        LOG(s->log, LOG_WARN, "auto defragmentation waits for disk space",
            LOGF_INT("needed-bytes", maintenance_reclaim_needed_bytes(f.copy)),
            LOGF_INT("available-bytes", f.room > 0 ? f.room : 0),
            LOGF_STR("advice", "free disk space, or run `etcd-ctl defrag`, which may use the "
                               "member's reserves"));
        break;
    case MAINTENANCE_DISARM: disarm(s); break;
    }
}

int server__maintenance_start(struct server *s, struct errmsg *em)
{
    const struct maintenance_reclaim_opts o = {.defragments = s->config->auto_defrag,
                                               .disarms = s->config->auto_disarm,
                                               .delay_ns = s->config->auto_defrag_delay,
                                               .seed = os_seed()};
    maintenance_reclaim_init(&s->control.upkeep.reclaim, &o);
    start_quota(s);
    return start_compaction(s, em);
}
