/* Which gaps a follower finds, and with which queries. This file takes the place of the client and
 * of the clock, so that a test decides what the cluster responds, and how slowly. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "backup/lineage.h"
#include "follow/follower.h"
#include "os/clock.h"
#include "os/thread.h"
#include "pb/pack.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum { ID = 0xc1, LINEAGE = 0x11, START = 5, OTHER = 0x99 };

static struct cluster {
    uint64_t id, lineage;
    int64_t revision, lag; /* headers are behind by `lag` */
    int64_t put_at;        /* the last change of the key, which is a put unless `deleted` */
    bool deleted, leaderless;
    int status_rc, read_rc, mark_rc;
    uint64_t query_ns; /* that a query takes */
    enum { NOTHING, EVENT, NOTICE, CANCELLATION } due;
    bool has_stream;
    /* What it has seen: */
    struct errmsg calls;
    uint64_t now_ns, timeout_ns, wait_ns;
    bool persists, prefers_stream;
    uint8_t read_key;
} cluster;

static struct follower f;
static struct errmsg em;

/* ---- the client and the clock ---- */

static uint64_t mono_ns(void *arg)
{
    return cluster.now_ns;
}

const struct clock os_clock = {.mono_ns = mono_ns};

static void note(const char *call, int64_t revision)
{
    const struct errmsg before = cluster.calls;
    errmsg_set(&cluster.calls, "%s%s%.0lld ", before.text, call, (long long)revision);
}

void thread_pause(uint64_t ns)
{
    note("pause", 0);
    cluster.now_ns += ns;
}

int client_status_set(struct client_status *st, int rc)
{
    st->code = err_grpc_code(rc);
    return rc;
}

int client_status_error(const struct client_status *st)
{
    return E_COMPACTED;
}

void client_watch_init(struct client_watch *w, struct client *client)
{
    list_init(&w->watchers);
}

void client_watch_deinit(struct client_watch *w)
{
    cluster.has_stream = false;
}

void client_watch_add(struct client_watch *w, struct client_watcher *watcher)
{
    list_push_back(&w->watchers, &watcher->link);
}

void client_watch_prefer_endpoint(struct client_watch *w)
{
    cluster.prefers_stream = true;
}

static Mvccpb__KeyValue *last_put(void)
{
    static Mvccpb__KeyValue kv;
    kv = (Mvccpb__KeyValue){.key = pb_binary(bytes_str("k")), .mod_revision = cluster.put_at};
    return &kv;
}

int client_watch_next(struct client_watch *w, uint64_t timeout_ns, struct client_status *st)
{
    static Etcdserverpb__ResponseHeader header;
    static Etcdserverpb__WatchResponse r;
    static Mvccpb__Event event;
    static Mvccpb__Event *events[] = {&event};
    cluster.wait_ns = timeout_ns;
    if (cluster.has_stream && cluster.due == NOTHING) {
        assert_true(timeout_ns > 0);
        cluster.now_ns += timeout_ns;
        return E_AGAIN;
    }
    header.cluster_id = cluster.id;
    header.revision = cluster.revision - cluster.lag;
    event = (Mvccpb__Event){.type = cluster.deleted, .kv = last_put()};
    r = (Etcdserverpb__WatchResponse){.header = &header, .created = !cluster.has_stream};
    if (cluster.due != NOTHING) {
        r.canceled = cluster.due == CANCELLATION;
        r.events = events;
        r.n_events = cluster.due == EVENT;
    }
    if (cluster.due == EVENT) f.range.next = cluster.put_at + 1;
    w->stream_count += r.created;
    w->watcher = &f.range;
    w->response = &r;
    cluster.has_stream = true;
    cluster.due = NOTHING;
    return 0;
}

static int respond_to_status(const Etcdserverpb__StatusRequest *q, ProtobufCMessage **out)
{
    static Etcdserverpb__StatusResponse r;
    note("status", 0);
    assert_true(q->history && cluster.prefers_stream);
    cluster.prefers_stream = false;
    r = (Etcdserverpb__StatusResponse){.leader = !cluster.leaderless, .historyid = cluster.lineage};
    *out = &r.base;
    return cluster.status_rc;
}

/* A read of the mark asks for a value, or counts a deleted key. The others count "\0" or "k". */
static int respond_to_range(const Etcdserverpb__RangeRequest *q, ProtobufCMessage **out)
{
    static Etcdserverpb__ResponseHeader header;
    static Etcdserverpb__RangeResponse r;
    static Mvccpb__KeyValue *kv;
    const bool of_mark = q->key.data == f.mark.key;
    const bool exists = cluster.deleted ? q->revision < cluster.put_at : true;
    const int rc = of_mark ? cluster.mark_rc : cluster.read_rc;
    note(of_mark ? "mark" : "read", q->revision);
    assert_true(q->key.len == 1 && (of_mark || q->count_only));
    cluster.read_key = q->key.data[0];
    header.revision = cluster.revision;
    kv = last_put();
    r = (Etcdserverpb__RangeResponse){.header = &header, .kvs = &kv, .n_kvs = 1, .count = exists};
    *out = &r.base;
    return rc == 0 && q->revision > cluster.revision ? E_FUTURE_REV : rc;
}

int client_call(const struct client_call_opts *o, const ProtobufCMessage *request,
                ProtobufCMessage **response, struct client_status *st)
{
    assert_non_null(arena_new(o->arena, 1)); /* leaks, unless the caller frees it */
    cluster.timeout_ns = o->timeout_ns;
    cluster.persists = o->persists;
    cluster.now_ns += cluster.query_ns;
    const int rc = request->descriptor == &etcdserverpb__status_request__descriptor
                       ? respond_to_status((const void *)request, response)
                       : respond_to_range((const void *)request, response);
    if (rc < 0) *response = NULL;
    return rc < 0 ? client_status_set(st, rc) : 0;
}

/* ---- steps ---- */

/* Takes one response, and compares the result and all calls that it has caused. */
#define NEXT(rc, expected_gap, expected_calls)                                                     \
    do {                                                                                           \
        cluster.calls.text[0] = em.text[0] = '\0';                                                 \
        assert_int_equal(follow_next(&f, 0, &em), rc);                                             \
        assert_string_equal(cluster.calls.text, expected_calls);                                   \
        assert_int_equal(f.gap, expected_gap);                                                     \
        assert_int_equal(f.response != NULL, (rc) == 0 || (rc) == E_COMPACTED);                    \
    } while (0)

static void begin(uint64_t lineage)
{
    cluster = (struct cluster){.id = ID, .lineage = lineage, .revision = START, .now_ns = S};
    follow_init(&f, NULL, 1);
    follow_range(&f, bytes_str("k"), BYTES_EMPTY, START);
}

static void write_key(bool deleted)
{
    cluster.put_at = ++cluster.revision;
    cluster.deleted = deleted;
    cluster.due = EVENT;
}

/* Follows up to an event at revision 6, and loses the stream. */
static void begin_and_break(bool deleted)
{
    begin(LINEAGE);
    NEXT(0, FOLLOW_NO_GAP, "status ");
    write_key(deleted);
    NEXT(0, FOLLOW_NO_GAP, "");
    cluster.has_stream = false;
}

/* ---- tests ---- */

static void test_each_new_stream_is_checked_once(void **state)
{
    begin_and_break(false);
    assert_true(f.cluster_id == ID && f.lineage == LINEAGE && f.known == 6);
    assert_true(f.watch.tests_progress && f.watch.progress_interval_ns > 0);
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
    assert_int_equal(cluster.timeout_ns, 2 * S);
    cluster.now_ns += 1000 * S;
    write_key(true);
    NEXT(0, FOLLOW_NO_GAP, "");
    follow_deinit(&f);
    assert_true(f.response == NULL && f.watch.watcher == NULL);
    NEXT(0, FOLLOW_NO_GAP, "status mark7 mark6 ");
}

static void test_a_range_begins_after_its_revision_or_now(void **state)
{
    for (int64_t revision = 0; revision < 3; revision++) {
        follow_init(&f, NULL, 1);
        follow_range(&f, bytes_str("k"), BYTES_EMPTY, revision);
        assert_int_equal(f.range.next, revision == 0 ? 0 : revision + 1);
    }
}

static void test_another_cluster_is_followed_from_its_present(void **state)
{
    begin_and_break(false);
    cluster.id = cluster.lineage = OTHER;
    cluster.revision = 3;
    cluster.lag = 1;
    NEXT(E_FUTURE_REV, FOLLOW_OTHER_CLUSTER, "status read ");
    assert_string_equal(em.text, "revision 6 is of cluster c1, but this is cluster 99");
    assert_true(f.cluster_id == OTHER && f.lineage == OTHER && f.known == 3 && f.range.next == 4);
    cluster.lag = 0;
    NEXT(0, FOLLOW_NO_GAP, "status ");
}

static void test_a_response_without_a_cluster_id_changes_nothing(void **state)
{
    begin_and_break(false);
    cluster.id = 0;
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
    assert_int_equal(f.cluster_id, ID);
}

static void test_a_lower_revision_is_a_restore_unless_the_member_only_lags(void **state)
{
    begin_and_break(false);
    cluster.lag = 1;
    NEXT(0, FOLLOW_NO_GAP, "read6 status mark6 ");
    assert_int_equal(f.known, 6);
    cluster.due = NOTICE;
    cluster.read_rc = E_NOT_SUPPORTED_FOR_LEARNER;
    NEXT(0, FOLLOW_NO_GAP, "read6 ");
    assert_true(cluster.persists);
    cluster.due = NOTICE;
    cluster.read_rc = 0;
    cluster.revision = 5;
    NEXT(E_FUTURE_REV, FOLLOW_RESTORED, "read6 read ");
    assert_string_equal(em.text, "the cluster has not reached revision 6, as after a restore");
    assert_true(f.known == 5 && f.range.next == 6 && f.lineage == 0);
}

static void test_a_gap_moves_only_the_watchers_that_the_old_cluster_had_reached(void **state)
{
    static const int64_t BEFORE[] = {2, 3, 4, 7, 8};
    static const int64_t AFTER[] = {2, 3, 4, 4, 8};
    struct client_watcher others[5];
    begin_and_break(false);
    for (size_t i = 0; i < 5; i++) {
        others[i] = (struct client_watcher){.next = BEFORE[i]};
        client_watch_add(&f.watch, &others[i]);
    }
    cluster.revision = 3;
    NEXT(E_FUTURE_REV, FOLLOW_RESTORED, "read6 status read ");
    for (size_t i = 0; i < 5; i++)
        assert_int_equal(others[i].next, AFTER[i]);
}

static void test_the_event_that_shows_a_gap_is_taken_back(void **state)
{
    begin_and_break(false);
    cluster.lineage = OTHER;
    cluster.revision = 8;
    write_key(false);
    NEXT(E_FUTURE_REV, FOLLOW_OTHER_LINEAGE, "status read ");
    assert_string_equal(em.text, "the cluster has another lineage, as after a restore");
    assert_true(f.range.next == 9 && f.known == 9 && f.mark.revision == 0 && !cluster.has_stream);
}

static void test_an_unknown_or_inherited_lineage_is_no_restore(void **state)
{
    begin_and_break(false);
    cluster.lineage = 0;
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
    assert_int_equal(f.lineage, LINEAGE);
    cluster.has_stream = false;
    cluster.lineage = BACKUP_LINEAGE_INHERITED;
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
}

static void test_a_history_without_the_last_event_was_rewritten(void **state)
{
    for (int deleted = 0; deleted < 2; deleted++) {
        begin_and_break(deleted);
        cluster.put_at = 4;
        NEXT(E_FUTURE_REV, FOLLOW_REWRITTEN,
             deleted ? "status mark6 mark5 read " : "status mark6 read ");
        assert_string_equal(em.text,
                            "the event of revision 6 has left the history, as after a restore");
    }
    begin_and_break(true);
    cluster.mark_rc = E_FUTURE_REV;
    NEXT(E_FUTURE_REV, FOLLOW_REWRITTEN, "status mark6 read ");
    begin_and_break(false);
    cluster.mark_rc = E_COMPACTED;
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
}

static void test_an_unanswered_query_holds_the_event_back_and_gets_more_time(void **state)
{
    begin_and_break(false);
    cluster.leaderless = true;
    write_key(false);
    NEXT(E_AGAIN, FOLLOW_NO_GAP, "status pause ");
    assert_true(f.range.next == 7 && f.known == 6);
    cluster = (struct cluster){ID, LINEAGE, 7, .put_at = 6, .query_ns = 3 * S, .now_ns = 9 * S};
    cluster.status_rc = E_DEADLINE_EXCEEDED;
    NEXT(E_AGAIN, FOLLOW_NO_GAP, "status pause ");
    assert_int_equal(cluster.timeout_ns, 2 * S);
    cluster.status_rc = 0;
    cluster.mark_rc = E_NO_LEADER;
    cluster.query_ns = 40 * S;
    NEXT(E_AGAIN, FOLLOW_NO_GAP, "status mark6 pause ");
    assert_int_equal(cluster.timeout_ns, 6 * S);
    cluster.mark_rc = 0;
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
    assert_int_equal(cluster.timeout_ns, 120 * S);
    cluster.has_stream = false;
    NEXT(0, FOLLOW_NO_GAP, "status mark6 ");
    assert_int_equal(cluster.timeout_ns, 2 * S);
}

static void test_a_known_gap_does_not_wait_for_the_lineage(void **state)
{
    begin_and_break(false);
    cluster.id = OTHER;
    cluster.leaderless = true;
    NEXT(E_FUTURE_REV, FOLLOW_OTHER_CLUSTER, "status read ");
    assert_int_equal(f.lineage, 0);
}

static void test_a_missing_lineage_is_asked_for_ever_more_rarely(void **state)
{
    begin(0);
    cluster.leaderless = true;
    NEXT(0, FOLLOW_NO_GAP, "status ");
    for (int i = 0; i < 12; i++) {
        cluster.now_ns += 120 * S;
        cluster.due = NOTICE;
        NEXT(0, FOLLOW_NO_GAP, "status ");
    }
    cluster.now_ns += S;
    cluster.due = NOTICE;
    NEXT(0, FOLLOW_NO_GAP, "");
    cluster.has_stream = false;
    NEXT(0, FOLLOW_NO_GAP, "status ");
    cluster.now_ns += S;
    cluster.due = NOTICE;
    cluster.status_rc = E_PERMISSION_DENIED;
    NEXT(0, FOLLOW_NO_GAP, "status ");
    cluster.now_ns += 1000 * S;
    cluster.due = NOTICE;
    NEXT(0, FOLLOW_NO_GAP, "");
}

static void test_a_signal_or_a_timeout_during_a_check_is_no_gap(void **state)
{
    begin_and_break(false);
    cluster.status_rc = E_INTR;
    NEXT(E_INTR, FOLLOW_NO_GAP, "status ");
    begin_and_break(false);
    cluster.mark_rc = E_INTR;
    NEXT(E_INTR, FOLLOW_NO_GAP, "status mark6 ");
    begin_and_break(false);
    cluster.id = OTHER;
    cluster.read_rc = E_INTR;
    NEXT(E_INTR, FOLLOW_NO_GAP, "status read ");
    begin_and_break(false);
    f.impatient = true;
    cluster.lag = 1;
    cluster.read_rc = E_DEADLINE_EXCEEDED;
    NEXT(E_DEADLINE_EXCEEDED, FOLLOW_NO_GAP, "read6 ");
    assert_true(f.status.code == GRPC_DEADLINE_EXCEEDED && !cluster.persists);
}

static void test_a_wary_follower_trusts_only_one_stream_whose_revision_never_falls(void **state)
{
    for (int falls = 0; falls < 2; falls++) {
        begin(LINEAGE);
        f.wary = true;
        NEXT(0, FOLLOW_NO_GAP, "");
        cluster.due = NOTICE;
        NEXT(0, FOLLOW_NO_GAP, "");
        cluster.due = NOTICE;
        cluster.has_stream = falls;
        cluster.lag = falls;
        NEXT(E_FUTURE_REV, FOLLOW_UNSURE, "");
        assert_string_equal(em.text, "the cluster may have been restored");
        assert_int_equal(f.known, START - falls);
    }
}

static void test_a_compaction_is_a_gap(void **state)
{
    begin(LINEAGE);
    cluster.due = CANCELLATION;
    NEXT(E_COMPACTED, FOLLOW_COMPACTED, "");
    assert_false(follow_is_compacted(&f, &f.range));
    assert_int_equal(cluster.read_key, 'k');
    cluster.read_rc = E_COMPACTED;
    assert_true(follow_is_compacted(&f, &(struct client_watcher){.next = 2}));
    assert_int_equal(cluster.read_key, '\0');
    assert_string_equal(cluster.calls.text, "read6 read2 ");
}

static void test_a_wait_ends_at_its_time(void **state)
{
    begin(LINEAGE);
    assert_int_equal(follow_next(&f, FOLLOW_NEVER, &em), 0);
    assert_int_equal(cluster.wait_ns, 0);
    assert_int_equal(follow_next(&f, 13 * S, &em), E_AGAIN);
    assert_true(cluster.now_ns == 13 * S && cluster.wait_ns == 2 * S);
    assert_int_equal(follow_next(&f, 13 * S, &em), E_AGAIN);
    assert_int_equal(cluster.wait_ns, 1);
}

static void test_only_a_revision_that_was_both_received_and_reached_must_stay(void **state)
{
    begin(LINEAGE);
    f.range.next = START + 10;
    NEXT(0, FOLLOW_NO_GAP, "status ");
    f.range.next = 3;
    cluster.lag = START - 2;
    cluster.due = NOTICE;
    NEXT(0, FOLLOW_NO_GAP, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_new_stream_is_checked_once),
        cmocka_unit_test(test_a_range_begins_after_its_revision_or_now),
        cmocka_unit_test(test_another_cluster_is_followed_from_its_present),
        cmocka_unit_test(test_a_response_without_a_cluster_id_changes_nothing),
        cmocka_unit_test(test_a_lower_revision_is_a_restore_unless_the_member_only_lags),
        cmocka_unit_test(test_a_gap_moves_only_the_watchers_that_the_old_cluster_had_reached),
        cmocka_unit_test(test_the_event_that_shows_a_gap_is_taken_back),
        cmocka_unit_test(test_an_unknown_or_inherited_lineage_is_no_restore),
        cmocka_unit_test(test_a_history_without_the_last_event_was_rewritten),
        cmocka_unit_test(test_an_unanswered_query_holds_the_event_back_and_gets_more_time),
        cmocka_unit_test(test_a_known_gap_does_not_wait_for_the_lineage),
        cmocka_unit_test(test_a_missing_lineage_is_asked_for_ever_more_rarely),
        cmocka_unit_test(test_a_signal_or_a_timeout_during_a_check_is_no_gap),
        cmocka_unit_test(test_a_wary_follower_trusts_only_one_stream_whose_revision_never_falls),
        cmocka_unit_test(test_a_compaction_is_a_gap),
        cmocka_unit_test(test_a_wait_ends_at_its_time),
        cmocka_unit_test(test_only_a_revision_that_was_both_received_and_reached_must_stay),
    };
    return cmocka_run_group_tests_name("follow: gaps", tests, NULL, NULL);
}
