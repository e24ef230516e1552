/* A cluster of three made-up members, m1 to m3, that answers the queries of a diagnosis. A row of a
 * table says how they differ from healthy ones, and which findings follow, in any order of them. */
#ifndef TEST_UNIT_DIAGNOSIS_FIXTURE_H
#define TEST_UNIT_DIAGNOSIS_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "diagnosis/diagnosis.h"
#include "plain_heap.h"
#include "test_heap.h"

enum { SIZE = 3, APPLIED = 5000, REVISION = 100, QUOTA = 1000 * 1000 * 1000, QUERIES_MAX = 16 };
#define NO_QUOTA INT64_MIN
#define NOW_S    INT64_C(1800000000) /* 2027-01-15 */
#define DAY_S    INT64_C(86400)

enum list { RIGHT_LIST, NO_LIST, M1_AS_LEARNER, WITHOUT_M1, M1_REPLACED, LISTS };

struct fake {
    int down; /* the error of its status request */
    bool unstarted, nameless, foreign, login_stalls, learner, leaderless, brief, proxy, knows_root,
        empty_password;
    bool busy; /* it has committed more than it has applied */
    int read_rc, later_read_rc, hash_rc, dial_rc, login_rc;
    uint64_t behind;
    int64_t revision, size, unused, uncompressed, expires_s;
    int64_t compacted, later_compacted; /* "later" is from the second reading on, unless it is 0 */
    uint32_t hash, cause;
    uint64_t lineage;
    bool data_differs;
    const char *version, *error, *metrics, *later_metrics, *peer_url;
    enum list list;
    bool list_changes; /* to the right one */
    bool unpromoted;   /* it takes itself for a learner, and the lists do not */
    bool split_off;    /* with `foreign`: it has our ID */
    bool writes;       /* each status has applied one more entry than the last */
    uint32_t other_lineages;
    const char *name, *second_error, *second_peer_url;
    int second_dial_rc;
    int64_t quota; /* 0: QUOTA; NO_QUOTA: the status has none */
};

struct row {
    const char *name;
    struct fake m[SIZE];
    /* The check's findings, as "SEVERITY MEMBER: a part of the message or of the next step". The
     * member is "-" for the whole cluster. */
    const char *findings[SIZE + 1];
    size_t count; /* of members; 0 means SIZE */
    bool strict;
    bool ordered; /* in another order of the members, other ones are named */
    int64_t own_expires_s;
    const char *queries; /* NULL, or a part of the world's `trace` */
};

struct world {
    const struct row *row;
    struct diagnosis_member members[SIZE];
    struct diagnosis_cluster cluster;
    Etcdserverpb__StatusResponse statuses[SIZE][2];
    Etcdserverpb__ResponseHeader headers[SIZE];
    Etcdserverpb__HashKVResponse hashes[SIZE];
    Etcdserverpb__Member entries[LISTS][SIZE], *pointers[LISTS][SIZE];
    Etcdserverpb__MemberListResponse lists[LISTS];
    char errors[SIZE][2][64], urls[SIZE][2][32], versions[SIZE][8];
    char *errors_of[SIZE][2], *urls_of[SIZE][2], nothing[1];
    struct errmsg trace; /* each query's name and its members, as in "status12 hash2 " */
    size_t hash_rounds, logins;
    size_t turn; /* the place of m1 in the cluster and in the lists */
};

static inline struct bytes metrics_of(const char *text)
{
    return text == NULL ? BYTES_EMPTY : bytes_of(text, strlen(text) + 1);
}

static inline char *copy_of(const char *text, const char *otherwise, char *out, size_t size)
{
    (void)snprintf(out, size, "%s", text != NULL ? text : otherwise);
    return out;
}

#define COPY(text, otherwise, array) copy_of(text, otherwise, array, sizeof(array))

static inline size_t place_of(const struct world *w, size_t i)
{
    return (i + w->turn) % w->cluster.count;
}

static inline void make_list(struct world *w, enum list kind)
{
    w->lists[kind].members = w->pointers[kind];
    for (size_t place = 0; place < w->cluster.count; place++) {
        const size_t i = (place + w->cluster.count - w->turn) % w->cluster.count;
        const struct fake *f = &w->row->m[i];
        if (i == 0 && kind == WITHOUT_M1) continue;
        w->entries[kind][i] =
            (Etcdserverpb__Member){.id = i == 0 && kind == M1_REPLACED ? 9 : i + 1,
                                   .name = f->nameless ? w->nothing : w->members[i].name,
                                   .n_peerurls = f->second_peer_url != NULL ? 2 : 1,
                                   .peerurls = w->urls_of[i],
                                   .n_clienturls = !f->unstarted,
                                   .islearner = f->learner || (kind == M1_AS_LEARNER && i == 0)};
        w->pointers[kind][w->lists[kind].n_members++] = &w->entries[kind][i];
    }
}

static inline void make_status(struct world *w, size_t i)
{
    const struct fake *f = &w->row->m[i];
    const int64_t size = f->size != 0 ? f->size : QUOTA / 100;
    const int64_t quota = f->quota != 0 ? f->quota : QUOTA;
    w->errors_of[i][0] = COPY(f->error, "", w->errors[i][0]);
    w->errors_of[i][1] = COPY(f->second_error, "", w->errors[i][1]);
    (void)COPY(f->version, "3.7.1", w->versions[i]);
    w->headers[i].revision = f->revision != 0 ? f->revision : REVISION;
    w->statuses[i][0] = w->statuses[i][1] =
        (Etcdserverpb__StatusResponse){.header = &w->headers[i],
                                       .version = f->brief ? w->nothing : w->versions[i],
                                       .leader = !f->leaderless,
                                       .raftindex = APPLIED - f->behind + f->busy,
                                       .raftappliedindex = APPLIED - f->behind,
                                       .n_errors = (f->error != NULL) + (f->second_error != NULL),
                                       .errors = w->errors_of[i],
                                       .islearner = f->learner || f->unpromoted,
                                       .dbsize = size,
                                       .dbsizeinuse = size - f->unused,
                                       .dbsizequota = quota == NO_QUOTA ? 0 : quota,
                                       .dbsizeuncompressed = f->uncompressed,
                                       .historyid = f->lineage,
                                       .historycase = f->cause,
                                       .otherhistories = f->other_lineages,
                                       .datadiffers = f->data_differs};
}

static inline void make_member(struct world *w, size_t i)
{
    const struct fake *f = &w->row->m[i];
    struct diagnosis_member *m = &w->members[i];
    *m = (struct diagnosis_member){.id = i + 1,
                                   .rc = f->down,
                                   .foreign = f->foreign,
                                   .login_stalls = f->login_stalls,
                                   .why = {"why"}};
    (void)snprintf(m->name, sizeof m->name, "m%zu", i + 1);
    (void)snprintf(m->endpoint, sizeof m->endpoint, "%s", f->unstarted ? "" : "host:2379");
    if (f->name != NULL) (void)COPY(f->name, "", m->name);
    w->urls_of[i][0] = COPY(f->peer_url, "http://host:2380", w->urls[i][0]);
    w->urls_of[i][1] = COPY(f->second_peer_url, "", w->urls[i][1]);
    w->cluster.members[place_of(w, i)] = m;
    make_status(w, i);
    if (f->down < 0) m->metrics = metrics_of(f->metrics);
    if (f->split_off) m->split_off = &w->statuses[i][0];
    if (f->down < 0 || f->unstarted || f->foreign) return;
    m->status = &w->statuses[i][0];
    m->proxy = f->proxy;
    m->knows_root = f->knows_root;
    if (f->proxy) m->id = 0;
    if (!f->learner && !f->unpromoted && !f->proxy && f->list != NO_LIST)
        m->members = &w->lists[f->list];
    w->cluster.has_members |= m->members != NULL;
}

static inline size_t count_of(const struct row *row)
{
    return row->count != 0 ? row->count : SIZE;
}

static inline void make_turned_world(struct world *w, const struct row *row, size_t turn)
{
    *w = (struct world){.row = row, .cluster.count = count_of(row), .turn = turn};
    for (size_t i = 0; i < w->cluster.count; i++)
        make_member(w, i);
    for (enum list kind = 0; kind < LISTS; kind++)
        make_list(w, kind);
}

static inline void make_world(struct world *w, const struct row *row)
{
    make_turned_world(w, row, 0);
}

static inline void read_at(struct world *w, size_t i, int rc)
{
    struct diagnosis_member *m = &w->members[i];
    m->read_rc = rc;
    m->serves = !w->row->m[i].learner && (rc == 0 || rc == E_PERMISSION_DENIED);
    if (rc == 0) m->read_revision = w->headers[i].revision;
}

static inline void hash_at(struct world *w, struct diagnosis *d, size_t i)
{
    const struct fake *f = &w->row->m[i];
    const bool later = w->hash_rounds > 1 && f->later_compacted != 0;
    assert_true(w->members[i].serves);
    read_at(w, i, f->later_read_rc);
    w->members[i].serves = true;
    if (diagnosis_lacks_revision(d, &w->members[i])) return;
    w->hashes[i].hash = f->hash;
    w->hashes[i].compact_revision = later ? f->later_compacted : f->compacted;
    d->answers[place_of(w, i)].hash = f->hash_rc == 0 ? &w->hashes[i] : NULL;
    d->answers[place_of(w, i)].hash_rc = f->hash_rc;
}

static inline void answer(struct world *w, struct diagnosis *d, enum diagnosis_query query,
                          size_t i)
{
    const struct fake *f = &w->row->m[i];
    struct diagnosis_member *m = &w->members[i];
    struct diagnosis_answer *a = &d->answers[place_of(w, i)];
    if (query == DIAGNOSIS_EMPTY_LOGIN) {
        assert_int_equal(w->logins++, 0);
        a->login_rc = f->empty_password ? 0 : f->login_rc < 0 ? f->login_rc : E_AUTH_NOT_ENABLED;
        return;
    }
    assert_non_null(m->status);
    a->earlier = m->status;
    Etcdserverpb__StatusResponse *now = &w->statuses[i][m->status == &w->statuses[i][0]];
    if (f->writes) now->raftindex = now->raftappliedindex = a->earlier->raftappliedindex + 1;
    m->status = now;
    if (query == DIAGNOSIS_SAMPLE) {
        read_at(w, i, f->read_rc);
        m->metrics = metrics_of(f->metrics);
    }
    if (query == DIAGNOSIS_HASH) hash_at(w, d, i);
    if (query == DIAGNOSIS_METRICS && f->later_metrics != NULL)
        m->metrics = metrics_of(f->later_metrics);
    if (query == DIAGNOSIS_MEMBERS)
        a->members = f->list_changes ? &w->lists[RIGHT_LIST] : m->members;
    if (query == DIAGNOSIS_PEER_URLS) {
        a->dials[0] = f->dial_rc;
        a->dials[1] = f->second_peer_url != NULL ? f->second_dial_rc : E_CONNREFUSED; /* stale */
    }
    if (query == DIAGNOSIS_CERTIFICATES && f->expires_s != 0)
        diagnosis_note_expiry(&a->certificate, f->expires_s, bytes_str("CN=served"));
}

static inline void trace_query(struct world *w, const struct diagnosis *d, enum diagnosis_query q)
{
    static const char *const NAMES[] = {[DIAGNOSIS_SAMPLE] = "sample",
                                        [DIAGNOSIS_STATUS] = "status",
                                        [DIAGNOSIS_STATUS_TWICE] = "twice",
                                        [DIAGNOSIS_HASH] = "hash",
                                        [DIAGNOSIS_METRICS] = "metrics",
                                        [DIAGNOSIS_MEMBERS] = "members",
                                        [DIAGNOSIS_EMPTY_LOGIN] = "login",
                                        [DIAGNOSIS_PEER_URLS] = "dial",
                                        [DIAGNOSIS_CERTIFICATES] = "certificates"};
    const struct errmsg before = w->trace;
    char asked[SIZE + 1] = "";
    for (size_t i = 0; i < w->cluster.count; i++) {
        if (d->asked[place_of(w, i)]) asked[strlen(asked)] = (char)('1' + i);
    }
    errmsg_set(&w->trace, "%s%s%s ", before.text, NAMES[q], asked);
}

/* Answers until the diagnosis is done. Returns the number of queries. */
static inline size_t examine(struct world *w, struct diagnosis *d)
{
    size_t count = 0;
    for (enum diagnosis_query q; (q = diagnosis_next(d)) != DIAGNOSIS_DONE; count++) {
        assert_true(count < QUERIES_MAX);
        trace_query(w, d, q);
        w->hash_rounds += q == DIAGNOSIS_HASH;
        for (size_t i = 0; i < w->cluster.count; i++) {
            if (d->asked[place_of(w, i)]) answer(w, d, q, i);
        }
        if (q != DIAGNOSIS_CERTIFICATES) continue;
        d->now_s = NOW_S;
        if (w->row->own_expires_s != 0)
            diagnosis_note_expiry(&d->own_certificate, w->row->own_expires_s, bytes_str("CN=own"));
    }
    return count;
}

static inline struct diagnosis_limits limits_of(const struct row *row)
{
    const int64_t ms = INT64_C(1000000);
    return (struct diagnosis_limits){
        1000, QUOTA / 10, 10 * ms, 100 * ms, 30 * DAY_S * 1000 * ms, row->strict};
}

static inline void expect_finding(const char *row, const struct diagnosis_finding *f,
                                  const char *expected)
{
    static const char *const SEVERITIES[] = {"ok", "skipped", "warning", "broken"};
    struct errmsg head;
    struct errmsg text;
    errmsg_set(&head, "%s %s: ", SEVERITIES[f->severity],
               f->member != NULL ? f->member->name : "-");
    errmsg_set(&text, "%s | %s", f->message.text, f->next_step != NULL ? f->next_step : "");
    const size_t len = strlen(head.text);
    if (expected == NULL || strncmp(expected, head.text, len) != 0 ||
        strstr(text.text, expected + len) == NULL)
        fail_msg("%s: expected \"%s\", but found \"%s%s\"", row,
                 expected != NULL ? expected : "nothing more", head.text, text.text);
}

/* Returns a number that stands for the check's severities and members, in whatever order. */
static inline uint64_t verdicts_of(const char *check, const struct row *row, size_t turn)
{
    const struct diagnosis_limits limits = limits_of(row);
    struct world w;
    uint64_t counts = 0; /* four bits for each pair */
    make_turned_world(&w, row, turn);
    struct diagnosis *d = diagnosis_new(&plain_heap, &w.cluster, &limits);
    (void)examine(&w, d);
    const struct diagnosis_finding *findings = (const void *)d->findings.data;
    for (size_t i = 0; i < d->findings.len / sizeof *findings; i++) {
        const struct diagnosis_finding *f = &findings[i];
        const size_t who = f->member == NULL ? SIZE : (size_t)(f->member - w.members);
        if (strcmp(f->check, check) == 0) counts += UINT64_C(1) << (16 * who + 4 * f->severity);
    }
    diagnosis_free(d);
    return counts;
}

static inline void expect_row(const char *check, const struct row *row)
{
    const struct diagnosis_limits limits = limits_of(row);
    struct test_heap heap;
    struct world w;
    size_t seen = 0;
    test_heap_init(&heap);
    make_world(&w, row);
    struct diagnosis *d = diagnosis_new(&heap.alloc, &w.cluster, &limits);
    (void)examine(&w, d);
    const struct diagnosis_finding *findings = (const void *)d->findings.data;
    for (size_t i = 0; i < d->findings.len / sizeof *findings; i++) {
        if (strcmp(findings[i].check, check) != 0) continue;
        expect_finding(row->name, &findings[i], seen <= SIZE ? row->findings[seen] : NULL);
        seen++;
    }
    if (seen <= SIZE && row->findings[seen] != NULL)
        fail_msg("%s: \"%s\" is missing", row->name, row->findings[seen]);
    if (row->queries != NULL && strstr(w.trace.text, row->queries) == NULL)
        fail_msg("%s: \"%s\" is not in \"%s\"", row->name, row->queries, w.trace.text);
    diagnosis_free(d);
    test_heap_check_empty(&heap);
    for (size_t turn = 1; !row->ordered && turn < count_of(row); turn++) {
        if (verdicts_of(check, row, turn) != verdicts_of(check, row, 0))
            fail_msg("%s: the findings differ with m1 in place %zu", row->name, turn);
    }
}

#define EXPECT_ROWS(check, rows)                                                                   \
    for (size_t at = 0; at < sizeof(rows) / sizeof *(rows); at++)                                  \
    expect_row(check, &(rows)[at])

#endif
