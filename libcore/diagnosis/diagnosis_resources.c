/* The checks of each member's disk and memory: alarms, condition, quota, free pages and syncs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text.h"
#include "diagnosis/diagnosis_int.h"
#include "health/repair.h"

enum {
    QUOTA_WARNING_PERCENT = 80,
    QUOTA_WARNING_LAG_PERCENT = 2, /* a member's warning ends so far below its beginning */
    RECLAIMABLE_WARNING_PERCENT = 50,
    FULL_DISK_BYTES = 4 << 20, /* room for one more large request */
    SYNCS_MIN = 100,           /* with fewer, the 99th percentile is a single sync */
    NS_PER_S = 1000 * 1000 * 1000
};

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

/* --- alarms ----------------------------------------------------------------------------------- */

#define FREE_QUOTA                                                                                 \
    "see with `du` how much the current keys take; delete keys, run `compaction` and `defrag`, "   \
    "or raise --quota-backend-bytes"

static int64_t quota_of(const struct diagnosis_member *p)
{
    if (p->status->dbsizequota != 0) return p->status->dbsizequota;
    return (int64_t)prom_sum(p->metrics, "etcd_server_quota_backend_bytes", "");
}

/* Returns the size that the member compares with its quota. Upstream counts the free pages too, and
 * so does a member whose warning the pages in use do not explain, as one of release 0.8.0. */
static int64_t counted_bytes(const struct diagnosis_member *p)
{
    struct prom_sample warning;
    size_t at = 0;
    const double in_use = percent(p->status->dbsizeinuse, quota_of(p));
    const bool known = prom_next(p->metrics, "etcd_server_quota_warning_percent", &at, &warning);
    return known && warning.value <= in_use + QUOTA_WARNING_LAG_PERCENT ? p->status->dbsizeinuse
                                                                        : p->status->dbsize;
}

/* A member that raises NOSPACE for its disk does not step aside. */
static bool has_full_disk(const struct diagnosis_member *p)
{
    struct prom_sample room;
    size_t at = 0;
    return diagnosis_has_reason(p, HEALTH_DISK_FULL) ||
           (prom_next(p->metrics, "etcd_server_disk_room_bytes", &at, &room) &&
            room.value < FULL_DISK_BYTES);
}

static void report_nospace(struct diagnosis *d, uint64_t id)
{
    const char *name = diagnosis__name_of(d, id);
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL && p->id != id;) {}
    const double used = p == NULL ? 0 : percent(counted_bytes(p), quota_of(p));
    if (p != NULL && has_full_disk(p)) {
        diagnosis__find(
            d, DIAGNOSIS_BROKEN, NULL,
            "free space on its disk, or enlarge it; if the alarm stays, run `alarm disarm`",
            "NOSPACE on %s: puts are refused, because its disk is full", name);
    } else if (p == NULL || quota_of(p) <= 0) {
        diagnosis__find(d, DIAGNOSIS_BROKEN, NULL,
                        "check that member's disk and quota; then run `alarm disarm`",
                        "NOSPACE on %s: puts are refused", name);
    } else { /* an alarm does not record its cause */
        diagnosis__find(
            d, DIAGNOSIS_BROKEN, NULL,
            used >= QUOTA_WARNING_PERCENT
                ? FREE_QUOTA "; then run `alarm disarm`"
                : "run `alarm disarm`; if the alarm returns, check whether the largest "
                  "writes fit into the rest of the quota",
            "NOSPACE on %s: puts are refused; its store is at %.0f%% of the quota of %s", name,
            used, size_of(quota_of(p)).text);
    }
}

/* A status lists the alarms as "memberID:N alarm:NAME", even without a quorum. */
void diagnosis__alarms(struct diagnosis *d)
{
    const Etcdserverpb__StatusResponse *status = diagnosis_newest(d->cluster, false)->status;
    for (size_t i = 0; i < status->n_errors; i++) {
        const char *text = status->errors[i];
        const char *id = strstr(text, "memberID:");
        const uint64_t member = id == NULL ? 0 : strtoull(id + strlen("memberID:"), NULL, 10);
        if (strstr(text, "NOSPACE") != NULL) {
            report_nospace(d, member);
        } else if (strstr(text, "CORRUPT") != NULL) {
            diagnosis__find(d, DIAGNOSIS_BROKEN, NULL,
                            "save a snapshot of each member; replace the one that differs from the "
                            "majority, or restore all members from one backup; then run "
                            "`alarm disarm`",
                            "CORRUPT on %s: writes are refused", diagnosis__name_of(d, member));
        }
    }
    PASS(d, "none is active");
}

/* --- disk ------------------------------------------------------------------------------------- */

static void judge_reason(struct diagnosis *d, const struct diagnosis_member *p, const char *name)
{
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        const struct health_reason_row *row = health_reason_row(r);
        if (strcmp(row->name, name) != 0) continue;
        diagnosis__find(d, row->check != NULL ? DIAGNOSIS_BROKEN : DIAGNOSIS_WARNING, p,
                        row->advice, "has stepped aside: %s", row->text);
        return;
    }
    diagnosis__find(d, DIAGNOSIS_WARNING, p, "read that member's log", "has stepped aside: %s",
                    name);
}

void diagnosis__condition(struct diagnosis *d)
{
    const size_t prefix_len = strlen(HEALTH_REASON_PREFIX);
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        for (size_t k = 0; k < p->status->n_errors; k++) {
            const char *text = p->status->errors[k];
            if (strncmp(text, HEALTH_REASON_PREFIX, prefix_len) == 0)
                judge_reason(d, p, text + prefix_len);
        }
        if (prom_sum(p->metrics, "etcd_server_scrub_wal_damaged", "") > 0) {
            diagnosis__find(d, DIAGNOSIS_WARNING, p, "save a backup, and check its disk",
                            "a segment of its WAL is damaged, so it may not start again");
        }
        if (prom_sum(p->metrics, "etcd_mvcc_db_damaged", "") > 0 &&
            !diagnosis_has_reason(p, HEALTH_STORE_DAMAGED)) {
            diagnosis__find(
                d, DIAGNOSIS_BROKEN, p,
                "if other members serve, replace this one; otherwise " HEALTH_SOLE_DAMAGE_ADVICE,
                "its store is damaged; its log names the rows");
        }
    }
    PASS(d, "no member has stepped aside");
}

/* Returns true if --quota-reserve refuses writes at the member. */
static bool check_reserve(struct diagnosis *d, const struct diagnosis_member *p, double used)
{
    const double stage = prom_sum(p->metrics, "etcd_server_quota_reserve_stage", "");
    const char *refused = stage < 2 ? "large writes" : "large writes and new keys";
    if (stage < 1) return false;
    diagnosis__find(d, stage < 2 ? DIAGNOSIS_WARNING : DIAGNOSIS_BROKEN, p,
                    "find the largest keys with `du`, delete them, and compact",
                    "%s are refused: at %.0f%% of the quota, its store is within --quota-reserve",
                    stage < 3 ? refused : "nearly all writes", used);
    return true;
}

struct history_text {
    char text[sizeof "; history:  revisions" + 20];
};

/* Returns a clause with the number of uncompacted revisions, or "" if no member has metrics. */
static struct history_text history_left(const struct diagnosis *d)
{
    struct history_text t = {""};
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        const struct bytes m = p->metrics;
        const double revision = prom_sum(m, "etcd_debugging_mvcc_current_revision", "");
        const double compacted = prom_sum(m, "etcd_debugging_mvcc_compact_revision", "");
        if (revision < 1 || revision < compacted || diagnosis_is_closed(p)) continue;
        const double count = compacted > 0 ? revision - compacted : revision;
        (void)snprintf(t.text, sizeof t.text, "; history: %.0f revision%s", count,
                       (int64_t)count == 1 ? "" : "s");
        if (p->serves) break; /* it has applied all earlier writes */
    }
    return t;
}

/* Returns true if --quota-compaction has nothing more to discard at the member. */
static bool check_exhaustion(struct diagnosis *d, const struct diagnosis_member *p,
                             const char *left)
{
    if (prom_sum(p->metrics, "etcd_server_quota_compaction_exhausted", "") < 1) return false;
    diagnosis__find(
        d, DIAGNOSIS_WARNING, p,
        "find the largest keys with `du` and delete them, or raise --quota-backend-bytes",
        "it uses %.0f%% of the quota of %s, and --quota-compaction has left only the last "
        "minute of history%s",
        percent(p->status->dbsizeinuse, quota_of(p)), size_of(quota_of(p)).text, left);
    return true;
}

void diagnosis__quota(struct diagnosis *d)
{
    const struct history_text left = history_left(d);
    const struct diagnosis_member *p = NULL;
    double fullest = 0;
    bool has_quota = false;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        int64_t quota = quota_of(p);
        double used = percent(counted_bytes(p), quota);
        if (used > fullest) fullest = used;
        has_quota |= quota > 0;
        if (quota > 0 && p->status->dbsizeuncompressed > quota) {
            diagnosis__find(d, DIAGNOSIS_WARNING, p,
                            "raise --quota-backend-bytes before you go back to upstream",
                            "its store takes %s uncompressed, more than the quota of %s",
                            size_of(p->status->dbsizeuncompressed).text, size_of(quota).text);
        }
        const bool exhausted = check_exhaustion(d, p, left.text);
        if (check_reserve(d, p, used) || exhausted || used < QUOTA_WARNING_PERCENT) continue;
        diagnosis__find(d, DIAGNOSIS_WARNING, p, FREE_QUOTA,
                        "its store of %s is %.0f%% of the quota of %s%s",
                        size_of(counted_bytes(p)).text, used, size_of(quota).text, left.text);
    }
    if (has_quota) {
        PASS(d, "the fullest store is at %.0f%% of its quota%s", fullest, left.text);
    } else {
        PASS(d, "no member reports a quota%s", left.text);
    }
}

void diagnosis__memory(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        const struct bytes m = p->metrics;
        const double stage = prom_sum(m, "etcd_server_memory_shedding", "");
        if (stage < 1) continue;
        char use[DIAGNOSIS_MEMORY_TEXT_BYTES];
        diagnosis_memory_text(m, use);
        diagnosis__find(
            d, stage < 2 ? DIAGNOSIS_WARNING : DIAGNOSIS_BROKEN, p,
            "raise --memory-limit, or delete keys, compact and defragment, or close watchers",
            "%s are refused at its memory limit of %s; it %s",
            stage < 2 ? "large requests and new watchers" : "writes, ranges and new watchers",
            size_of((int64_t)prom_sum(m, "etcd_server_memory_limit_bytes", "")).text, use);
    }
    PASS(d, "no member reports that it is short of memory");
}

void diagnosis__reclaimable(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    int64_t most = 0;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        int64_t unused = p->status->dbsize - p->status->dbsizeinuse;
        if (unused > most) most = unused;
        if (unused <= d->limits->reclaimable_bytes ||
            percent(unused, p->status->dbsize) < RECLAIMABLE_WARNING_PERCENT)
            continue;
        diagnosis__find(
            d, DIAGNOSIS_WARNING, p,
            "run `defrag --cluster --min-free-percent 50` with a long --command-timeout",
            "%s of its store of %s are free pages", size_of(unused).text,
            size_of(p->status->dbsize).text);
    }
    PASS(d, "at most %s of a store are free pages", size_of(most).text);
}

void diagnosis__sync_latency(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    double slowest_s = -1;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        double syncs = prom_sum(p->metrics, "etcd_disk_wal_fsync_duration_seconds_count", "");
        if (p->metrics.len == 0) {
            diagnosis__find(d, DIAGNOSIS_SKIPPED, p,
                            "read etcd_disk_wal_fsync_duration_seconds at its metrics URL",
                            "does not serve /metrics at this endpoint");
        }
        if (syncs < SYNCS_MIN) continue;
        double p99_s = prom_sum(p->metrics, "etcd_disk_wal_fsync_recent_p99_seconds", "");
        const bool recent = p99_s > 0; /* upstream has only the histogram */
        if (!recent) {
            p99_s = prom_at_rank(p->metrics, "etcd_disk_wal_fsync_duration_seconds_bucket",
                                 0.99 * syncs);
        }
        if (p99_s > slowest_s) slowest_s = p99_s;
        if (p99_s * NS_PER_S <= (double)d->limits->sync_ns) continue;
        diagnosis__find(
            d, DIAGNOSIS_WARNING, p,
            "give the WAL a fast disk of its own with --wal-dir, or move other load off this disk",
            "the 99th percentile of its %s is %.1f ms",
            recent ? "recent WAL syncs" : "WAL syncs since it started", p99_s * 1000);
    }
    if (!diagnosis__found_nothing(d)) return;
    if (slowest_s < 0) {
        diagnosis__find(d, DIAGNOSIS_SKIPPED, NULL,
                        "none; this check runs once the cluster has had more writes",
                        "no member has synced its WAL %d times yet", SYNCS_MIN);
    } else {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "the 99th percentile is at most %.1f ms",
                        slowest_s * 1000);
    }
}
