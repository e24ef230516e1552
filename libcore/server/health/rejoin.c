/* --auto-rejoin in a member that starts or runs: the ways into the lobby (lobby.c), and the
 * leader's ticks (health/rejoin.h). */
#include "storage/rejoin.h"

#include "base/err.h"
#include "config/cluster.h"
#include "health/verdict.h"
#include "node/node_health.h"
#include "os/disk.h"
#include "server/role.h"
#include "server/server_int.h"

enum {
    ARENA_BYTES_MAX = 16 * 1024 * 1024,
    RESTORE_POLL_NS = 100000000,
    COVERED_ELECTION_TIMEOUTS = 5 /* by which a leader that has lost its files too is gone */
};

/* --- into the lobby --------------------------------------------------------------------------- */

static bool has_others_to_ask(const struct server *s)
{
    const struct config *c = s->config;
    struct config_cluster named;
    struct arena arena;
    struct errmsg em;
    if (config_discovers(c)) return true;
    arena_init(&arena, s->alloc, ARENA_BYTES_MAX);
    int rc = config_cluster_parse(c->initial_cluster, "", &arena, &named, &em);
    arena_deinit(&arena);
    return rc == 0 && named.count > 1;
}

/* Ends this run so that the next one begins in the lobby. */
static void start_again(struct server *s, const char *cause)
{
    s->rejoin.again = true;
    LOG(s->log, LOG_ERROR, "auto-rejoin: this member's data cannot be used; starting again",
        LOGF_STR("cause", cause));
}

bool server__has_wal(const struct server *s)
{
    bool has_wal = false;
    return wal_exists(&s->wal.opts, s->dir.wal, &has_wal, NULL) < 0 || has_wal;
}

/* In a container, the restore would end with this process. */
static void await_restore(const struct server *s)
{
    struct errmsg why = {""};
    if (datadir_check_restored(&s->dir, s->disk, &why) == 0) return;
    LOG(s->log, LOG_WARN, "auto-rejoin: waiting", LOGF_STR("reason", "restore"),
        LOGF_STR("cause", why.text));
    while (datadir_check_restored(&s->dir, s->disk, &why) < 0)
        thread_pause(RESTORE_POLL_NS);
}

static int late_data_error(const struct server *s, struct errmsg *em)
{
    errmsg_set(em, "the data in %s has appeared after the start; start the member again",
               s->dir.root);
    return E_AGAIN;
}

/* The sandbox knows a directory by its inode, and so may not cover a volume that comes later. */
static int take_late_data(struct server *s, struct errmsg *em)
{
    const struct snap_opts quiet = {.disk = s->disk, .alloc = s->alloc};
    const char *const dirs[] = {s->dir.root, s->dir.snap, s->dir.wal};
    bool usable = !s->config->force_new_cluster;
    LOG(s->log, LOG_INFO, "auto-rejoin: this member's data has appeared");
    for (size_t i = 0; i < sizeof dirs / sizeof *dirs && usable; i++)
        usable = datadir_touch(&quiet, dirs[i], NULL) == 0;
    return usable ? 0 : late_data_error(s, em);
}

int server__rejoin_start(struct server *s, bool has_wal, struct errmsg *em)
{
    const struct storage storage = server__storage(s);
    struct health_ticket ticket;
    while (!has_wal || s->rejoin.resumed) {
        int rc = server__lobby(s, em);
        if (rc <= 0) return rc;
        s->rejoin.resumed = s->rejoin.removed = false;
        await_restore(s);
        has_wal = server__has_wal(s);
        if (has_wal) rc = take_late_data(s, em);
        if (rc < 0) return rc;
    }
    if (storage_read_ticket(&storage, &ticket, NULL) < 0) return 0;
    /* This run has skipped discovery. */
    start_again(s, "a replacement has begun");
    return E_AGAIN;
}

/* One setting may reach all members, and only one that has data can be meant by it. */
void server__rejoin_init(struct server *s, const struct server_end *last)
{
    const struct config *c = s->config;
    s->rejoin.resumed = last->rejoins;
    s->rejoin.removed = last->removed;
    s->rejoin.origin = last->origin;
    s->rejoin.forces = c->force_new_cluster &&
                       (!c->auto_rejoin || (!last->rejoins && server__has_wal(s)));
    s->rejoin.may_ask = c->auto_rejoin && !s->rejoin.forces && has_others_to_ask(s);
    if (c->force_new_cluster && !s->rejoin.forces) {
        LOG(s->log, LOG_WARN, "auto-rejoin: ignoring --force-new-cluster, since there is no data",
            LOGF_STR("advice", "remove the setting, or the next start of this member is refused"));
    }
    if (!c->auto_rejoin || s->rejoin.may_ask || s->rejoin.forces) return;
    LOG(s->log, LOG_WARN, "auto-rejoin: this member has nobody to ask if it loses its data",
        LOGF_STR("advice", "list all members in --initial-cluster"));
}

void server__rejoin_after_damage(struct server *s, const struct errmsg *em)
{
    if (s->rejoin.may_ask && !s->rejoin.resumed) start_again(s, em->text);
}

/* A ticket that stayed would make a later start with the flag give up data that may by then be the
 * only copy, or bring the member back after an operator has removed it. */
void server__rejoin_after_boot(struct server *s)
{
    const struct storage storage = server__storage(s);
    struct health_ticket ticket;
    struct errmsg em = {""};
    if (storage_read_ticket(&storage, &ticket, NULL) < 0) return;
    if (storage_drop_ticket(&storage, &em) < 0) {
        LOG(s->log, LOG_ERROR, "auto-rejoin: cannot cancel the replacement",
            LOGF_STR("error", em.text));
    } else {
        LOG(s->log, LOG_WARN, "auto-rejoin: the old data is in use; canceled the replacement");
    }
}

const char *server__rejoin_advice(const struct server *s)
{
    if (!s->config->auto_rejoin) return "give all members --auto-rejoin";
    return s->rejoin.may_ask ? "start it again, and --auto-rejoin replaces it"
                             : "list all members in --initial-cluster, which --auto-rejoin asks";
}

static void advise_on_lost_log(struct server *s, struct errmsg *em)
{
    const char *with_flag = s->rejoin.may_ask ? "restart,replace" : "list-peers,replace";
    errmsg_set(em, "%s, or %s", em->text, server__rejoin_advice(s));
    server__advise(s, s->config->auto_rejoin ? with_flag : "replace,rejoin");
}

static void mark_lost_log(struct server *s)
{
    const struct storage storage = server__storage(s);
    struct errmsg em = {""};
    if (!s->rejoin.may_ask) return;
    if (storage_write_ticket(&storage, (struct health_ticket){0}, &em) < 0) {
        LOG(s->log, LOG_ERROR, "auto-rejoin: cannot mark the data", LOGF_STR("error", em.text));
    } else {
        LOG(s->log, LOG_WARN, "auto-rejoin: the next start asks for a replacement");
    }
}

int server__rejoin_end(struct server *s, int rc, struct server_end *end, struct errmsg *em)
{
    bool again = s->rejoin.again && end->stop_signal == 0;
    end->rejoins = again && !end->threads_left;
    end->removed = atomic_load(&s->peers.removed);
    if (health_holding(&s->status.health.lineage.holding).written)
        end->origin = health_lineage(&s->status.health).origin;
    if (atomic_load(&s->status.lost_log)) {
        advise_on_lost_log(s, em);
        mark_lost_log(s);
    }
    if (rc < 0 || !again || end->rejoins) return rc;
    errmsg_set(em, "this member must start again in order to rejoin its cluster");
    return E_AGAIN;
}

/* True if this run has joined a cluster that has a leader, or has founded one that it has given up
 * without a write. The latter needs no --auto-rejoin. */
static bool holds_no_last_copy(const struct server *s)
{
    const struct health_holding held = health_holding(&s->status.health.lineage.holding);
    const uint64_t lead = atomic_load(&s->status.lead);
    if (health_divergence(&s->status.health) != HEALTH_NOT_DIVERGED && held.revision != 0 &&
        !held.written)
        return true;
    return s->rejoin.may_ask && s->peers.joined != NULL && lead != 0 && lead != s->member_id &&
           health_standing_of(&s->status.health, lead).votes;
}

/* The files of a run in the directory beneath a volume that came later will not return. */
static void end_if_covered(struct server *s)
{
    const struct config *c = s->config;
    const bool gone = health_has_reason(health_condition(&s->status.health), HEALTH_FILES_GONE) &&
                      holds_no_last_copy(s);
    s->rejoin.covered_ticks = gone ? s->rejoin.covered_ticks + 1 : 0;
    if (s->rejoin.covered_ticks * c->heartbeat_interval <
        COVERED_ELECTION_TIMEOUTS * c->election_timeout)
        return;
    const struct wal_opts unguarded = {.disk = os_disk(), .alloc = s->alloc};
    struct errmsg em = {""};
    bool has_wal = false;
    s->rejoin.covered_ticks = 0;
    if (wal_exists(&unguarded, s->dir.wal, &has_wal, NULL) < 0 || !has_wal) return;
    (void)late_data_error(s, &em);
    server__fatal(s, &em);
}

bool server__rejoin_is_due(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    if (atomic_load(&s->phase) > SERVER_SERVING) return false;
    end_if_covered(s);
    if (!s->rejoin.may_ask) return false;
    if (atomic_load(&s->peers.removed) && atomic_load(&s->phase) == SERVER_STARTING) {
        start_again(s, "its ID was removed from the cluster");
        return true;
    }
    /* Without a leader nobody could replace an emptied member, and its volume may yet appear. */
    const enum health_divergence mark = health_divergence(&s->status.health);
    const bool emptied = mark == HEALTH_DIVERGED_EMPTIED && atomic_load(&s->status.lead) != 0;
    if (mark != HEALTH_DIVERGED_DATA && !emptied) return false;
    start_again(s, emptied ? health_cause_text(HEALTH_EMPTIED)->cause
                           : health_reason_row(HEALTH_DIVERGED)->text);
    return true;
}

bool server__awaits_promotion(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    if (!s->config->auto_rejoin) return false;
    struct membership *members = s->face.member.members(s);
    bool awaits = health_rejoin_stands_in(members, s->member_id, HEALTH_REJOIN_VOTER_STEP);
    membership_unref(members);
    if (awaits && !s->rejoin.said_waiting) {
        LOG(s->log, LOG_INFO, "auto-rejoin: clients are served after the promotion",
            LOGF_STR("advice", "if the leader lacks --auto-rejoin, run `etcd-ctl member promote`"),
            LOGF_STR("advice-code", "promote"));
    }
    s->rejoin.said_waiting |= awaits;
    return awaits;
}

/* --- the raft actor --------------------------------------------------------------------------- */

struct health_rejoin_view server__rejoin_view(struct server *s, struct membership **members)
{
    int64_t learners_max = s->config->max_learners;
    *members = s->face.member.members(s);
    return (struct health_rejoin_view){
        .members = *members,
        .cluster_id = s->cluster_id,
        .lineage = health_lineage_id(health_lineage(&s->status.health)),
        .learners_max = learners_max > 0 ? (size_t)learners_max : 0,
        .voter_step = HEALTH_REJOIN_VOTER_STEP,
        .now_ns = (int64_t)s->clock.mono_ns(s->clock.arg)};
}

void server__rejoin_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct membership *members = NULL;
    if (!s->config->auto_rejoin) return;
    const struct health_rejoin_view view = server__rejoin_view(s, &members);
    node_raft_rejoin_tick(s->raft.node, &view);
    membership_unref(members);
}
