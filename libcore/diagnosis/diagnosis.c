/* Runs the checks in their order, and collects their findings. */
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "diagnosis/diagnosis_int.h"

enum { FINDINGS_MAX = (32 + DIAGNOSIS_MEMBERS_MAX) * DIAGNOSIS_MEMBERS_MAX };

/* What a check needs from at least one endpoint. A proxy gives no DIRECT_STATUS. */
enum knowledge { NOTHING, ANY_STATUS, FULL_STATUS, DIRECT_STATUS };

static const struct check {
    const char *name, *entry;
    enum knowledge needs;
    void (*judge)(struct diagnosis *d); /* NULL if it has `step` */
    enum diagnosis_query (*step)(struct diagnosis *d);
} CHECKS[] = {
    {"reachability", "a-member-is-down", NOTHING, diagnosis__reachability, NULL},
    {"leader", "there-is-no-leader", ANY_STATUS, diagnosis__leader, NULL},
    {"versions", "members-run-different-versions", FULL_STATUS, diagnosis__versions, NULL},
    {"raft-lag", "a-member-lags-behind", FULL_STATUS, diagnosis__lag, NULL},
    {"history", "members-have-diverged", FULL_STATUS, diagnosis__lineage, NULL},
    {"hashes", "the-members-data-differs", DIRECT_STATUS, NULL, diagnosis__hashes},
    {"auth-revision", "the-auth-revisions-differ", DIRECT_STATUS, NULL, diagnosis__auth_revisions},
    {"alarms", "an-alarm-is-active", FULL_STATUS, diagnosis__alarms, NULL},
    {"condition", "a-member-has-stepped-aside", ANY_STATUS, diagnosis__condition, NULL},
    {"quota", "the-quota-is-full", FULL_STATUS, diagnosis__quota, NULL},
    {"memory", "memory-is-short", ANY_STATUS, diagnosis__memory, NULL},
    {"reclaimable", "the-store-is-mostly-free-pages", FULL_STATUS, diagnosis__reclaimable, NULL},
    {"sync-latency", "requests-are-slow-or-the-leader-keeps-changing", ANY_STATUS,
     diagnosis__sync_latency, NULL},
    {"peer-urls", "nothing-listens-at-a-peer-url", DIRECT_STATUS, NULL, diagnosis__peer_urls},
    {"peer-latency", "requests-are-slow-or-the-leader-keeps-changing", ANY_STATUS,
     diagnosis__peer_latency, NULL},
    {"certificates", "a-certificate-expires", NOTHING, NULL, diagnosis__certificates},
    {"member-list", "the-member-lists-differ", DIRECT_STATUS, NULL, diagnosis__member_lists},
    {"root-password", "root-has-an-empty-password", NOTHING, NULL, diagnosis__root_password},
};
enum { CHECK_COUNT = sizeof CHECKS / sizeof *CHECKS };
_Static_assert((int)CHECK_COUNT <= (int)DIAGNOSIS_CHECKS_MAX, "each may be skipped");

/* --- for the checks --------------------------------------------------------------------------- */

void diagnosis__skip(struct diagnosis *d)
{
    const char *name = CHECKS[d->state->check].name;
    if (d->skipped_count > 0 && d->skipped[d->skipped_count - 1] == name) return;
    ASSERT(d->skipped_count < DIAGNOSIS_CHECKS_MAX);
    d->skipped[d->skipped_count++] = name;
}

void diagnosis__find(struct diagnosis *d, enum diagnosis_severity severity,
                     const struct diagnosis_member *p, const char *next_step, const char *format,
                     ...)
{
    const struct check *check = &CHECKS[d->state->check];
    ASSERT((next_step == NULL) == (severity == DIAGNOSIS_OK));
    if (severity == DIAGNOSIS_SKIPPED) diagnosis__skip(d);
    if (severity == DIAGNOSIS_SKIPPED && d->limits->strict) severity = DIAGNOSIS_WARNING;
    struct diagnosis_finding f = {check->name, check->entry, severity, p, next_step, {""}};
    va_list args;
    va_start(args, format);
    (void)vsnprintf(f.message.text, sizeof f.message.text, format, args);
    va_end(args);
    if (d->rc == 0) d->rc = buf_put(&d->findings, &f, sizeof f);
}

bool diagnosis__found_nothing(const struct diagnosis *d)
{
    return d->findings.len == d->state->first_finding;
}

void diagnosis__report_agreement(struct diagnosis *d, size_t known, const char *what)
{
    if (known > 1) {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "%zu members agree", known);
    } else if (d->cluster->count == 1 && d->cluster->has_members) {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "a single member has nothing to compare with");
    } else {
        diagnosis__find(d, DIAGNOSIS_SKIPPED, NULL,
                        "start or reconnect the other members; this check needs two that respond",
                        "there are not two %s to compare", what);
    }
}

const struct diagnosis_member *diagnosis__next_up(const struct diagnosis *d, size_t *i)
{
    while (*i < d->cluster->count) {
        const struct diagnosis_member *p = d->cluster->members[(*i)++];
        if (p->status != NULL) return p;
    }
    return NULL;
}

bool diagnosis__reaches_a_member(const struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        if (!p->proxy) return true;
    }
    return false;
}

const char *diagnosis__name_of(const struct diagnosis *d, uint64_t id)
{
    for (size_t i = 0; i < d->cluster->count; i++) {
        if (id != 0 && d->cluster->members[i]->id == id) return d->cluster->members[i]->name;
    }
    return "an unknown member";
}

uint64_t diagnosis__committed(const struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    uint64_t highest = 0;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        if (!diagnosis_is_closed(p) && p->status->raftindex > highest)
            highest = p->status->raftindex;
    }
    return highest;
}

/* --- the run ---------------------------------------------------------------------------------- */

static bool knows(const struct diagnosis *d, enum knowledge needed)
{
    const struct diagnosis_member *p = diagnosis_newest(d->cluster, false);
    if (p == NULL) return needed == NOTHING;
    if (needed == FULL_STATUS) return !diagnosis_is_brief(p->status);
    return needed != DIRECT_STATUS || diagnosis__reaches_a_member(d);
}

static enum diagnosis_query run_check(struct diagnosis *d, const struct check *check)
{
    if (d->state->round == 0) d->state->first_finding = d->findings.len;
    if (d->state->round == 0 && !knows(d, check->needs)) {
        diagnosis__skip(d);
        return DIAGNOSIS_DONE;
    }
    if (check->step != NULL) return check->step(d);
    check->judge(d);
    return DIAGNOSIS_DONE;
}

enum diagnosis_query diagnosis_next(struct diagnosis *d)
{
    struct diagnosis__state *s = d->state;
    for (size_t i = 0; i < d->cluster->count; i++) {
        if (s->check == 0 && d->asked[i]) s->applied[i] = d->answers[i].earlier->raftappliedindex;
        d->asked[i] = d->cluster->members[i]->status != NULL;
    }
    if (!s->sampled) {
        s->sampled = true;
        s->committed = diagnosis__committed(d);
        return DIAGNOSIS_SAMPLE;
    }
    for (; s->check < CHECK_COUNT; s->check++, s->round = 0) {
        const enum diagnosis_query query = run_check(d, &CHECKS[s->check]);
        s->round++;
        if (query != DIAGNOSIS_DONE) return query;
    }
    return DIAGNOSIS_DONE;
}

struct block {
    struct diagnosis d;
    struct diagnosis__state state;
};

struct diagnosis *diagnosis_new(const struct alloc *alloc, const struct diagnosis_cluster *cluster,
                                const struct diagnosis_limits *limits)
{
    ASSERT(cluster->count <= DIAGNOSIS_MEMBERS_MAX);
    struct block *b = alloc_zero(alloc, sizeof *b);
    if (b == NULL) return NULL;
    b->d.cluster = cluster;
    b->d.limits = limits;
    b->d.alloc = alloc;
    b->d.state = &b->state;
    buf_init(&b->d.findings, alloc, FINDINGS_MAX * sizeof(struct diagnosis_finding));
    return &b->d;
}

void diagnosis_free(struct diagnosis *d)
{
    if (d == NULL) return;
    buf_deinit(&d->findings);
    alloc_free(d->alloc, d, sizeof(struct block));
}
