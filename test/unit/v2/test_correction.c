/* The members of a received store are corrected by the raft snapshot that came with it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "os/heap.h"
#include "snap/snap_v2.h"
#include "test_heap.h"
#include "v2/correction.h"

enum { INDEX = 9 };

/* Member 1 votes, and those from 2 to `count` are learners. */
static struct membership *members_of(size_t count, const char *url, const char *version)
{
    const struct bytes urls[] = {bytes_str(url)};
    struct member list[4];
    struct membership *m = NULL;
    for (size_t i = 0; i < count; i++)
        list[i] = (struct member){
            .id = i + 1, .peer_urls = urls, .peer_url_count = 1, .is_learner = i > 0};
    const struct membership_content content = {
        .members = list, .member_count = count, .version = bytes_str(version)};
    assert_int_equal(membership_new(&os_heap, &content, &m), 0);
    return m;
}

/* In the snapshot, member 2 is promoted, 3 is still a learner, 4 is absent, and all have moved. */
static int correct(struct v2_correction *c, const struct alloc *alloc, const char *version,
                   raft_index index)
{
    struct membership *stored = members_of(4, "http://old:1", version);
    struct membership *tree = members_of(3, "http://new:1", version);
    struct raft_snapshot s = {
        .meta = {
            .index = INDEX,
            .conf = {.voters = {1, 2}, .voter_count = 2, .learners = {3}, .learner_count = 1}}};
    struct buf json;
    buf_init(&json, &os_heap, SNAP_JSON_BYTES_MAX);
    assert_int_equal(snap_v2_encode_membership(tree, &json), 0);
    s.data = rcbuf_copy(&os_heap, buf_bytes(&json));
    v2_correction_init(c, alloc, stored, index);
    const int rc = v2_correct_by_snapshot(c, &s, NULL);
    rcbuf_unref(s.data);
    buf_deinit(&json);
    membership_unref(tree);
    membership_unref(stored);
    return rc;
}

static void correct_old(struct test_heap *heap, void *arg)
{
    struct v2_correction c;
    const int rc = correct(&c, &heap->alloc, "3.5.0", INDEX);
    assert_true(rc == 0 || rc == E_NOMEM);
    assert_int_equal(c.row_count, rc == 0 ? 4 : 0);
    assert_int_equal(membership_voter_count(c.members), rc == 0 ? 2 : 1);
    assert_int_equal(bytes_eq(membership_at(c.members, 0)->peer_urls[0], bytes_str("http://new:1")),
                     rc == 0);
    assert_true(v2_members_are_old(c.members));
    v2_correction_deinit(&c);
}

static void an_old_store_gets_roles_and_urls_or_stays_as_it_is(void **state)
{
    assert_true(test_heap_every_failure(correct_old, NULL) > 2);
}

static void only_wrong_rows_change(void **state)
{
    struct v2_correction c;
    assert_int_equal(correct(&c, &os_heap, "3.6.0", INDEX), 0);
    assert_int_equal(c.row_count, 2);
    assert_true(bytes_eq(c.rows[0].key, bytes_str("2")));
    assert_true(bytes_eq(c.rows[1].key, bytes_str("4")));
    assert_null(c.rows[1].value.data);
    assert_true(membership_find(c.members, 3)->is_learner);
    v2_correction_deinit(&c);
}

static void an_earlier_conf_state_corrects_nothing(void **state)
{
    struct v2_correction c;
    assert_int_equal(correct(&c, &os_heap, "3.6.0", INDEX + 1), 0);
    assert_int_equal(c.row_count, 0);
    v2_correction_deinit(&c);
    assert_int_equal(correct(&c, &os_heap, "3.5.0", INDEX + 1), E_AGAIN);
    v2_correction_deinit(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_old_store_gets_roles_and_urls_or_stays_as_it_is),
        cmocka_unit_test(only_wrong_rows_change),
        cmocka_unit_test(an_earlier_conf_state_corrects_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
