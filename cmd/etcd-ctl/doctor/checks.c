/* Runs the checks of doctor, and has those that need no file of their own (exam.h). */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"
#include "exam.h"
#include "health/condition.h"
#include "node/node_repair.h"
#include "os/clock.h"
#include "tls/tls.h"

enum {
    QUOTA_WARNING_PERCENT = 80,
    RECLAIMABLE_WARNING_PERCENT = 50,
    FULL_DISK_BYTES = 4 << 20, /* room for one more large request */
    SYNCS_MIN = 100,           /* with fewer, the 99th percentile is a single sync */
    NS_PER_S = 1000 * 1000 * 1000
};

static void note_skipped(struct exam *x)
{
    struct doctor *d = x->d;
    if (d->skipped_count > 0 && d->skipped[d->skipped_count - 1] == x->check) return;
    ASSERT(d->skipped_count < DOCTOR_CHECKS_MAX);
    d->skipped[d->skipped_count++] = x->check;
}

void exam_find(struct exam *x, enum doctor_severity severity, const struct probe *p,
               const char *next_step, const char *format, ...)
{
    if (severity == DOCTOR_SKIPPED) note_skipped(x);
    if (severity == DOCTOR_SKIPPED && x->d->limits->strict) severity = DOCTOR_WARNING;
    struct doctor_finding f = {x->check, severity, p, next_step, {""}};
    va_list args;
    va_start(args, format);
    (void)vsnprintf(f.message.text, sizeof f.message.text, format, args);
    va_end(args);
    if (x->d->rc == 0) x->d->rc = buf_put(&x->d->findings, &f, sizeof f);
}

bool exam_found_nothing(const struct exam *x)
{
    return x->d->findings.len == x->first_finding;
}

const struct probe *exam_next_up(const struct exam *x, size_t *i)
{
    while (*i < x->s->count) {
        const struct probe *p = x->s->probes[(*i)++];
        if (p->status != NULL) return p;
    }
    return NULL;
}

struct size_text {
    char text[TEXT_SIZE_BYTES_MAX];
};

static struct size_text size_of(int64_t bytes)
{
    struct size_text t;
    text_size(bytes < 0 ? 0 : (uint64_t)bytes, t.text);
    return t;
}

static double percent(int64_t part, int64_t whole)
{
    return whole > 0 ? 100 * (double)part / (double)whole : 0;
}

#define WITHOUT_QUORUM                                                                             \
    "start or reconnect members until a quorum (a majority of the voters) is back; if they are "   \
    "lost for good, follow \"Losing the majority\" in recovery.md to choose a survivor, and "      \
    "start it once with --force-new-cluster; restore a backup only if none is left"
#define TWO_CLUSTERS                                                                               \
    "keep all data directories, since either side may have the only copy of the data; find out "   \
    "which side has your keys, and follow \"A member has other data\" in recovery.md"
#define WITH_CREDENTIALS "give --user and the password of a user with the root role"

/* --- reachability, leader, versions, lag ------------------------------------------------------ */

static bool is_denial(int rc)
{
    return rc == E_PERMISSION_DENIED || rc == E_USER_EMPTY || rc == E_AUTH_FAILED ||
           rc == E_INVALID_AUTH_TOKEN;
}

/* A member that exits for a cluster ID mismatch never serves clients, so only its peers know. */
static bool is_foreign_to_a_peer(const struct exam *x, const struct probe *p)
{
    char to[sizeof "To=\"\"" + 16];
    const struct probe *peer = NULL;
    (void)snprintf(to, sizeof to, "To=\"%" PRIx64 "\"", p->id);
    for (size_t i = 0; (peer = exam_next_up(x, &i)) != NULL;) {
        if (metrics_sum(&peer->metrics, "etcd_network_peer_cluster_id_mismatch", to) > 0)
            return true;
    }
    return false;
}

/* `member add` records no name; --initial-cluster and a restore do. */
static bool is_founder(const struct exam *x, const struct probe *p)
{
    const Etcdserverpb__Member *m = survey_member(x->s, p);
    return m != NULL && m->name[0] != '\0';
}

static void report_down(struct exam *x, const struct probe *p)
{
    enum doctor_severity severity = survey_newest(x->s) == NULL ? DOCTOR_BROKEN : DOCTOR_WARNING;
    if (p->foreign) {
        exam_find(x, DOCTOR_BROKEN, p, "correct --endpoints; if they are correct, " TWO_CLUSTERS,
                  "%s", p->why.text);
    } else if (is_foreign_to_a_peer(x, p)) {
        exam_find(x, DOCTOR_BROKEN, p, TWO_CLUSTERS,
                  "belongs to another cluster than the members that respond (cluster ID mismatch)");
    } else if (p->endpoint[0] == '\0' && is_founder(x, p)) {
        exam_find(x, severity, p,
                  "start it; if it has run before, keep its data directory, which may be the only "
                  "copy: the members that respond were restored, or started on empty directories",
                  "has never served together with the members that respond");
    } else if (p->endpoint[0] == '\0') {
        exam_find(
            x, severity, p,
            "start it with --initial-cluster-state=existing, or undo the addition with `member "
            "remove`",
            "was added but has never started");
    } else if (p->rc == E_NOT_SUPPORTED_FOR_LEARNER) {
        exam_find(x, DOCTOR_SKIPPED, p, "check it when it has been promoted",
                  "is a learner that accepts no logins, and was skipped");
    } else if (is_denial(p->rc)) {
        exam_find(x, severity, p, WITH_CREDENTIALS, "is running, but refuses the request: %s",
                  p->why.text);
    } else if (p->login_stalls) {
        exam_find(x, severity, p, WITHOUT_QUORUM,
                  "is running, but cannot complete a login, which needs a leader: %s", p->why.text);
    } else {
        exam_find(x, severity, p,
                  "check that it runs, its log, the network, and the TLS flags of this command",
                  "does not respond: %s", p->why.text);
    }
}

static void check_reachability(struct exam *x)
{
    for (size_t i = 0; i < x->s->count; i++) {
        if (x->s->probes[i]->status == NULL) report_down(x, x->s->probes[i]);
    }
    if (!x->s->has_members && survey_newest(x->s) != NULL) {
        exam_find(x, DOCTOR_WARNING, NULL, "give the endpoint of a voting member",
                  "the member list cannot be read, so only the given endpoints were checked");
    }
    EXAM_PASS(x, "%zu of %zu members respond", x->s->count, x->s->count);
}

void exam_report_agreement(struct exam *x, size_t known, const char *what)
{
    if (known > 1) {
        exam_find(x, DOCTOR_OK, NULL, NULL, "%zu members agree", known);
    } else if (x->s->count == 1 && x->s->has_members) {
        exam_find(x, DOCTOR_OK, NULL, NULL, "a single member has nothing to compare with");
    } else {
        exam_find(x, DOCTOR_SKIPPED, NULL,
                  "start or reconnect the other members; this check needs two that respond",
                  "there are not two %s to compare", what);
    }
}

const char *exam_name_of(const struct exam *x, uint64_t id)
{
    for (size_t i = 0; i < x->s->count; i++) {
        if (id != 0 && x->s->probes[i]->id == id) return x->s->probes[i]->name;
    }
    return "an unknown member";
}

static void report_no_read(struct exam *x)
{
    const struct probe *p = NULL;
    size_t closed = 0;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        closed += probe_is_closed(p);
        if (!is_denial(p->read_rc) || p->status->leader == 0) continue;
        exam_find(x, DOCTOR_WARNING, NULL, WITH_CREDENTIALS,
                  "%s is reported to lead, but a read needs credentials: %s",
                  exam_name_of(x, p->status->leader), p->why.text);
        return;
    }
    exam_find(x, DOCTOR_BROKEN, NULL,
              closed > 0 ? "start the stopped members that have data; then follow the findings of "
                           "the check `condition`"
                         : WITHOUT_QUORUM,
              "there is no working leader: no member can serve a linearizable read");
}

static void check_leader(struct exam *x)
{
    const struct probe *p = NULL;
    uint64_t leader = 0;
    bool has_quorum = false;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        if (p->serves || (p->status->islearner && !x->s->has_members && p->status->leader != 0)) {
            has_quorum = true;
            leader = p->status->leader;
        }
    }
    if (!has_quorum) {
        report_no_read(x);
        return;
    }
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        if (probe_is_closed(p)) continue; /* its condition says why */
        if (p->status->leader == 0) {
            exam_find(
                x, DOCTOR_WARNING, p,
                "check its peer URLs, its peer certificates and the network to the other members",
                "has no leader");
        } else if (!p->serves && !p->status->islearner) {
            exam_find(x, DOCTOR_WARNING, p,
                      "check its disk, its load and the network to the leader",
                      "cannot serve a linearizable read: %s", p->why.text);
        }
    }
    EXAM_PASS(x, "%s leads", exam_name_of(x, leader));
}

enum { RELEASES_TEXT_BYTES = 400 };

/* Members of different releases work together, so that alone is not a problem. */
static void report_releases(struct exam *x, const char *version)
{
    char first[METRICS_BUILD_TEXT_BYTES] = "";
    char list[RELEASES_TEXT_BYTES] = "";
    size_t len = 0;
    bool equal = true;
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        char text[METRICS_BUILD_TEXT_BYTES];
        const struct metrics_build build = metrics_build(&p->metrics);
        metrics_build_text(&build, text);
        if (len == 0) memcpy(first, text, sizeof first);
        equal = equal && strcmp(text, first) == 0;
        if (len >= sizeof list) continue;
        len += (size_t)snprintf(list + len, sizeof list - len, "%s%s %s", len > 0 ? ", " : "",
                                p->name, text);
    }
    exam_find(x, DOCTOR_OK, NULL, NULL, "all serve etcd %s; %s %s", version,
              equal ? "release" : "releases:", equal ? first : list);
}

static void check_versions(struct exam *x)
{
    const struct probe *first = NULL;
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        if (status_is_brief(p->status)) continue;
        if (first == NULL) first = p;
        if (strcmp(p->status->version, first->status->version) == 0) continue;
        exam_find(x, DOCTOR_WARNING, p, "finish the upgrade or downgrade, one member at a time",
                  "runs %s, but %s runs %s", p->status->version, first->name,
                  first->status->version);
    }
    if (first != NULL && exam_found_nothing(x)) report_releases(x, first->status->version);
}

static void check_lag(struct exam *x)
{
    const struct probe *p = NULL;
    uint64_t worst = 0;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        uint64_t lag = x->committed > x->applied[i - 1] ? x->committed - x->applied[i - 1] : 0;
        if (probe_is_closed(p)) continue;
        if (lag > worst) worst = lag;
        if (lag <= (uint64_t)x->d->limits->lag_entries) continue;
        exam_find(x, DOCTOR_WARNING, p,
                  "if the lag does not shrink within a minute, check the member's disk and the "
                  "network to the leader",
                  "is %" PRIu64 " entries behind", lag);
    }
    EXAM_PASS(x, "at most %" PRIu64 " entries behind", worst);
}

/* --- alarms ----------------------------------------------------------------------------------- */

#define FREE_QUOTA                                                                                 \
    "see with `du` how much the current keys take; delete keys, run `compaction` and `defrag`, "   \
    "or raise --quota-backend-bytes"

static int64_t quota_of(const struct probe *p)
{
    if (p->status->dbsizequota != 0) return p->status->dbsizequota;
    return (int64_t)metrics_sum(&p->metrics, "etcd_server_quota_backend_bytes", "");
}

/* A member that raises NOSPACE for its disk does not step aside. */
static bool has_full_disk(const struct probe *p)
{
    struct metrics_sample room;
    size_t at = 0;
    return probe_has_reason(p, HEALTH_DISK_FULL) ||
           (metrics_next(&p->metrics, "etcd_server_disk_room_bytes", &at, &room) &&
            room.value < FULL_DISK_BYTES);
}

static void report_nospace(struct exam *x, uint64_t id)
{
    const char *name = exam_name_of(x, id);
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL && p->id != id;) {}
    const double used = p == NULL ? 0 : percent(p->status->dbsize, quota_of(p));
    if (p == NULL) {
        exam_find(x, DOCTOR_BROKEN, NULL,
                  "check that member's disk and quota; then run `alarm disarm`",
                  "NOSPACE on %s: puts are refused", name);
    } else if (has_full_disk(p)) {
        exam_find(x, DOCTOR_BROKEN, NULL,
                  "free space on its disk, or enlarge it; if the alarm stays, run `alarm disarm`",
                  "NOSPACE on %s: puts are refused, because its disk is full", name);
    } else { /* an alarm does not record its cause */
        exam_find(x, DOCTOR_BROKEN, NULL,
                  used >= QUOTA_WARNING_PERCENT
                      ? FREE_QUOTA "; then run `alarm disarm`"
                      : "run `alarm disarm`; if the alarm returns, check whether the largest "
                        "writes fit into the rest of the quota",
                  "NOSPACE on %s: puts are refused; its store is at %.0f%% of the quota of %s",
                  name, used, size_of(quota_of(p)).text);
    }
}

/* A status lists the alarms as "memberID:N alarm:NAME", even without a quorum. */
static void check_alarms(struct exam *x)
{
    const Etcdserverpb__StatusResponse *status = survey_newest(x->s)->status;
    for (size_t i = 0; i < status->n_errors; i++) {
        const char *text = status->errors[i];
        const char *id = strstr(text, "memberID:");
        const uint64_t member = id == NULL ? 0 : strtoull(id + strlen("memberID:"), NULL, 10);
        if (strstr(text, "NOSPACE") != NULL) {
            report_nospace(x, member);
        } else if (strstr(text, "CORRUPT") != NULL) {
            exam_find(x, DOCTOR_BROKEN, NULL,
                      "save a snapshot of each member; replace the one that differs from the "
                      "majority, or restore all members from one backup; then run "
                      "`alarm disarm`",
                      "CORRUPT on %s: writes are refused", exam_name_of(x, member));
        }
    }
    EXAM_PASS(x, "none is active");
}

/* --- disk ------------------------------------------------------------------------------------- */

static void judge_reason(struct exam *x, const struct probe *p, const char *name)
{
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        const struct health_reason_row *row = health_reason_row(r);
        if (strcmp(row->name, name) != 0) continue;
        exam_find(x, row->check != NULL ? DOCTOR_BROKEN : DOCTOR_WARNING, p, row->advice,
                  "has stepped aside: %s", row->text);
        return;
    }
    exam_find(x, DOCTOR_WARNING, p, "read that member's log", "has stepped aside: %s", name);
}

/* Releases that do not repair their store have only the counter. */
static bool has_damage(const struct probe *p)
{
    struct metrics_sample gauge;
    size_t at = 0;
    if (metrics_next(&p->metrics, "etcd_mvcc_db_damaged", &at, &gauge)) return gauge.value > 0;
    return metrics_sum(&p->metrics, "etcd_mvcc_db_damaged_reads_total", "") > 0;
}

static void check_condition(struct exam *x)
{
    const size_t prefix_len = strlen(HEALTH_REASON_PREFIX);
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        for (size_t k = 0; k < p->status->n_errors; k++) {
            const char *text = p->status->errors[k];
            if (strncmp(text, HEALTH_REASON_PREFIX, prefix_len) == 0)
                judge_reason(x, p, text + prefix_len);
        }
        if (metrics_sum(&p->metrics, "etcd_server_scrub_wal_damaged", "") > 0) {
            exam_find(x, DOCTOR_WARNING, p, "save a backup, and check its disk",
                      "a segment of its WAL is damaged, so it may not start again");
        }
        if (has_damage(p) && !probe_has_reason(p, HEALTH_STORE_DAMAGED)) {
            exam_find(
                x, DOCTOR_BROKEN, p,
                "if other members serve, replace this one; otherwise " HEALTH_SOLE_DAMAGE_ADVICE,
                "its store is damaged; its log names the rows");
        }
    }
    EXAM_PASS(x, "no member has stepped aside");
}

/* Returns true if --quota-reserve refuses writes at the member. */
static bool check_reserve(struct exam *x, const struct probe *p, double used)
{
    const double stage = metrics_sum(&p->metrics, "etcd_server_quota_reserve_stage", "");
    const char *refused = stage < 2 ? "large writes" : "large writes and new keys";
    if (stage < 1) return false;
    exam_find(x, stage < 2 ? DOCTOR_WARNING : DOCTOR_BROKEN, p,
              "find the largest keys with `du`, delete them, and compact; writes return after "
              "the next defragmentation",
              "%s are refused: at %.0f%% of the quota, its store is within --quota-reserve",
              stage < 3 ? refused : "nearly all writes", used);
    return true;
}

struct history_text {
    char text[sizeof "; history:  revisions" + 20];
};

/* Returns a clause with the number of uncompacted revisions, or "" if no member has metrics. */
static struct history_text history_left(const struct exam *x)
{
    struct history_text t = {""};
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        const struct metrics *m = &p->metrics;
        const double revision = metrics_sum(m, "etcd_debugging_mvcc_current_revision", "");
        const double compacted = metrics_sum(m, "etcd_debugging_mvcc_compact_revision", "");
        if (revision < 1 || revision < compacted || probe_is_closed(p)) continue;
        const double count = compacted > 0 ? revision - compacted : revision;
        (void)snprintf(t.text, sizeof t.text, "; history: %.0f revision%s", count,
                       (int64_t)count == 1 ? "" : "s");
        if (p->serves) break; /* it has applied all earlier writes */
    }
    return t;
}

/* Returns true if --quota-compaction has nothing more to discard at the member. */
static bool check_exhaustion(struct exam *x, const struct probe *p, const char *left)
{
    if (metrics_sum(&p->metrics, "etcd_server_quota_compaction_exhausted", "") < 1) return false;
    exam_find(x, DOCTOR_WARNING, p,
              "find the largest keys with `du` and delete them, or raise --quota-backend-bytes",
              "it uses %.0f%% of the quota of %s, and --quota-compaction has left only the last "
              "minute of history%s",
              percent(p->status->dbsizeinuse, quota_of(p)), size_of(quota_of(p)).text, left);
    return true;
}

static void check_quota(struct exam *x)
{
    const struct history_text left = history_left(x);
    const struct probe *p = NULL;
    double fullest = 0;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        int64_t quota = quota_of(p);
        double used = percent(p->status->dbsize, quota);
        if (used > fullest) fullest = used;
        if (quota > 0 && p->status->dbsizeuncompressed > quota) {
            exam_find(x, DOCTOR_WARNING, p,
                      "raise --quota-backend-bytes before you go back to upstream",
                      "its store takes %s uncompressed, more than the quota of %s",
                      size_of(p->status->dbsizeuncompressed).text, size_of(quota).text);
        }
        const bool exhausted = check_exhaustion(x, p, left.text);
        if (check_reserve(x, p, used) || exhausted || used < QUOTA_WARNING_PERCENT) continue;
        exam_find(x, DOCTOR_WARNING, p, FREE_QUOTA,
                  "its store of %s is %.0f%% of the quota of %s%s", size_of(p->status->dbsize).text,
                  used, size_of(quota).text, left.text);
    }
    EXAM_PASS(x, "the fullest store is at %.0f%% of its quota%s", fullest, left.text);
}

static void check_memory(struct exam *x)
{
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        const struct metrics *m = &p->metrics;
        const double stage = metrics_sum(m, "etcd_server_memory_shedding", "");
        if (stage < 1) continue;
        char use[MEMORY_USE_TEXT_BYTES];
        memory_use_text(m, use);
        exam_find(x, stage < 2 ? DOCTOR_WARNING : DOCTOR_BROKEN, p,
                  "raise --memory-limit, or delete keys, compact and defragment, or close watchers",
                  "%s are refused at its memory limit of %s; it %s",
                  stage < 2 ? "large requests and new watchers" : "writes, ranges and new watchers",
                  size_of((int64_t)metrics_sum(m, "etcd_server_memory_limit_bytes", "")).text, use);
    }
    EXAM_PASS(x, "no member reports that it is short of memory");
}

static void check_reclaimable(struct exam *x)
{
    const struct probe *p = NULL;
    int64_t most = 0;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        int64_t unused = p->status->dbsize - p->status->dbsizeinuse;
        if (unused > most) most = unused;
        if (unused <= x->d->limits->reclaimable_bytes ||
            percent(unused, p->status->dbsize) < RECLAIMABLE_WARNING_PERCENT)
            continue;
        exam_find(x, DOCTOR_WARNING, p,
                  "run `defrag --cluster --min-free-percent 50` with a long --command-timeout",
                  "%s of its store of %s are free pages", size_of(unused).text,
                  size_of(p->status->dbsize).text);
    }
    EXAM_PASS(x, "at most %s of a store are free pages", size_of(most).text);
}

static void check_sync_latency(struct exam *x)
{
    const struct probe *p = NULL;
    double slowest_s = -1;
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        double syncs = metrics_sum(&p->metrics, "etcd_disk_wal_fsync_duration_seconds_count", "");
        if (p->metrics.text.len == 0) {
            exam_find(x, DOCTOR_SKIPPED, p,
                      "read etcd_disk_wal_fsync_duration_seconds at its metrics URL",
                      "does not serve /metrics at this endpoint");
        }
        if (syncs < SYNCS_MIN) continue;
        double p99_s = metrics_sum(&p->metrics, "etcd_disk_wal_fsync_recent_p99_seconds", "");
        const bool recent = p99_s > 0; /* upstream has only the histogram */
        if (!recent) {
            p99_s = metrics_at_rank(&p->metrics, "etcd_disk_wal_fsync_duration_seconds_bucket",
                                    0.99 * syncs);
        }
        if (p99_s > slowest_s) slowest_s = p99_s;
        if (p99_s * NS_PER_S <= (double)x->d->limits->sync_ns) continue;
        exam_find(
            x, DOCTOR_WARNING, p,
            "give the WAL a fast disk of its own with --wal-dir, or move other load off this disk",
            "the 99th percentile of its %s is %.1f ms",
            recent ? "recent WAL syncs" : "WAL syncs since it started", p99_s * 1000);
    }
    if (!exam_found_nothing(x)) return;
    if (slowest_s < 0) {
        exam_find(x, DOCTOR_SKIPPED, NULL,
                  "none; this check runs once the cluster has had more writes",
                  "no member has synced its WAL %d times yet", SYNCS_MIN);
    } else {
        exam_find(x, DOCTOR_OK, NULL, NULL, "the 99th percentile is at most %.1f ms",
                  slowest_s * 1000);
    }
}

/* --- certificates ----------------------------------------------------------------------------- */

/* The certificate of a set that expires first. */
struct expiry {
    bool found;
    bool of_client;
    int64_t at_s;
    struct errmsg which;
};

static void note_expiry(struct expiry *e, int64_t at_s, struct bytes which)
{
    if (e->found && at_s >= e->at_s) return;
    e->found = true;
    e->at_s = at_s;
    errmsg_set(&e->which, "%.*s", (int)which.len, (const char *)which.data);
}

static int note_certificate(void *arg, const struct tls_certificate *cert)
{
    struct errmsg which;
    errmsg_set(&which, "%s%s%s", cert->subject, cert->file != NULL ? " in " : "",
               cert->file != NULL ? cert->file : "");
    note_expiry(arg, cert->expires_s, bytes_str(which.text));
    return 0;
}

/* Every member sends its certificate to clients; ours also list all of theirs as metrics. */
static struct expiry member_expiry(const struct probe *p)
{
    struct expiry e = {.found = false};
    struct tls_certificate cert;
    struct metrics_sample sample;
    if (client_server_certificate(p->client, &cert)) (void)note_certificate(&e, &cert);
    for (size_t at = 0; metrics_next(
             &p->metrics, "etcd_server_tls_certificate_expiry_timestamp_seconds", &at, &sample);)
        note_expiry(&e, (int64_t)sample.value, sample.labels);
    return e;
}

/* Of --cert and --cacert. */
static struct expiry own_expiry(const struct exam *x)
{
    struct expiry e = {.found = false};
    struct tls_opts opts;
    struct tls_context *tls = NULL;
    (void)ctl_tls_settings(&x->s->ctl->globals, &opts);
    if ((opts.cert_file != NULL || opts.ca_file != NULL) &&
        tls_context_new(&opts, &tls, NULL) == 0 && tls_context_load(tls, NULL) == 0)
        (void)tls_context_certificates(tls, note_certificate, &e);
    tls_context_free(tls);
    return e;
}

static void judge_expiry(struct exam *x, const struct probe *p, const struct expiry *e,
                         struct expiry *first)
{
    int64_t left_s = e->at_s - (int64_t)(os_clock.wall_ns(os_clock.arg) / NS_PER_S);
    char date[TLS_TIME_BYTES] = "";
    time_t at = (time_t)e->at_s;
    struct tm parts;
    if (!e->found) return;
    if (gmtime_r(&at, &parts) != NULL) (void)strftime(date, sizeof date, "%F", &parts);
    note_expiry(first, e->at_s, bytes_str(date));
    if (left_s > x->d->limits->certificate_ns / NS_PER_S) return;
    if (e->of_client) { /* the cluster itself works, also after that date */
        exam_find(x, DOCTOR_WARNING, p, "renew that client's certificate, and have it reconnect",
                  "a client's certificate %s on %s: %s", left_s < 0 ? "expired" : "expires", date,
                  e->which.text);
        return;
    }
    exam_find(x, left_s < 0 ? DOCTOR_BROKEN : DOCTOR_WARNING, p,
              "issue a new certificate and replace the file; new connections will use it",
              "a certificate %s on %s: %s", left_s < 0 ? "expired" : "expires", date,
              e->which.text);
}

static void judge_clients(struct exam *x, const struct probe *p, struct expiry *first)
{
    static const char NAME[] = "etcd_server_tls_client_certificate_expiry_timestamp_seconds";
    struct metrics_sample sample;
    for (size_t at = 0; metrics_next(&p->metrics, NAME, &at, &sample);) {
        struct expiry e = {.of_client = true};
        note_expiry(&e, (int64_t)sample.value, sample.labels);
        judge_expiry(x, p, &e, first);
    }
}

static void check_certificates(struct exam *x)
{
    const struct probe *p = NULL;
    struct expiry first = {.found = false};
    struct expiry e = own_expiry(x);
    judge_expiry(x, NULL, &e, &first);
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        e = member_expiry(p);
        judge_expiry(x, p, &e, &first);
        judge_clients(x, p, &first);
    }
    if (!exam_found_nothing(x) || survey_newest(x->s) == NULL) return;
    exam_find(x, DOCTOR_OK, NULL, NULL, "%s%s",
              first.found ? "the first expires on " : "none was seen", first.which.text);
}

/* --- all checks ------------------------------------------------------------------------------- */

static void sample_member(void *arg, struct probe *p, size_t index)
{
    struct exam *x = arg;
    probe_update_status(p);
    x->applied[index] = p->status->raftappliedindex;
    (void)probe_read(p);
    if (p->serves) probe_update_status(p); /* the read has waited for all earlier writes */
    probe_fetch_metrics(p);
}

/* What the most informative member has told. */
enum knowledge { NOTHING, ANY_STATUS, FULL_STATUS };

static enum knowledge knowledge_of(const struct survey *s)
{
    const struct probe *p = survey_newest(s);
    if (p == NULL) return NOTHING;
    return status_is_brief(p->status) ? ANY_STATUS : FULL_STATUS;
}

void doctor_examine(struct doctor *d)
{
    static const struct {
        const char *name;
        void (*run)(struct exam *x);
        enum knowledge needs;
    } CHECKS[] = {{"reachability", check_reachability, NOTHING},
                  {"leader", check_leader, ANY_STATUS},
                  {"versions", check_versions, FULL_STATUS},
                  {"raft-lag", check_lag, FULL_STATUS},
                  {"history", exam_lineage, FULL_STATUS},
                  {"hashes", exam_hashes, ANY_STATUS},
                  {"auth-revision", exam_auth_revisions, ANY_STATUS},
                  {"alarms", check_alarms, FULL_STATUS},
                  {"condition", check_condition, ANY_STATUS},
                  {"quota", check_quota, FULL_STATUS},
                  {"memory", check_memory, ANY_STATUS},
                  {"reclaimable", check_reclaimable, FULL_STATUS},
                  {"sync-latency", check_sync_latency, ANY_STATUS},
                  {"peer-urls", exam_peer_urls, ANY_STATUS},
                  {"peer-latency", exam_peer_latency, ANY_STATUS},
                  {"certificates", check_certificates, NOTHING},
                  {"member-list", exam_member_lists, ANY_STATUS}};
    _Static_assert(sizeof CHECKS / sizeof *CHECKS <= DOCTOR_CHECKS_MAX, "each may be skipped");
    struct exam x = {.d = d, .s = &d->survey};
    const struct probe *p = NULL;
    for (size_t i = 0; (p = exam_next_up(&x, &i)) != NULL;) {
        if (!probe_is_closed(p) && p->status->raftindex > x.committed)
            x.committed = p->status->raftindex;
    }
    survey_each(x.s, sample_member, &x);
    for (size_t i = 0; i < sizeof CHECKS / sizeof *CHECKS; i++) {
        x.check = CHECKS[i].name;
        x.first_finding = d->findings.len;
        if (CHECKS[i].needs <= knowledge_of(x.s)) {
            CHECKS[i].run(&x);
        } else {
            note_skipped(&x);
        }
    }
}
