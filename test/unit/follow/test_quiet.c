/* The reads that show a range to be unchanged, against every short history of two keys. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "follow/quiet.h"
#include "pb/pack.h"

enum { KEYS = 2, LAST = 5, LONG_LAST = 1000 };
enum { KEEP, PUT, DELETE, ACTIONS };

struct store {
    int64_t mods[LONG_LAST + 1][KEYS]; /* of each key at each revision; 0: it is absent */
    int64_t last_change;
    size_t ops_max, requests;
    bool is_slow;
};

/* The digits of `story` are the actions on each key at each revision. */
static void write_story(struct store *s, unsigned story)
{
    for (int64_t revision = 2; revision <= LAST; revision++) {
        for (size_t k = 0; k < KEYS; k++, story /= ACTIONS) {
            const int64_t before = s->mods[revision - 1][k];
            const int64_t outcomes[] = {[KEEP] = before, [PUT] = revision, [DELETE] = 0};
            s->mods[revision][k] = outcomes[story % ACTIONS];
            if (s->mods[revision][k] != before) s->last_change = revision;
        }
    }
}

static bool asks_for_the_newest_key(const Etcdserverpb__RangeRequest *read)
{
    return read->limit == 1 && read->keys_only &&
           read->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD &&
           read->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
}

static int respond(struct store *s, struct follow_quiet *q, const Etcdserverpb__TxnRequest *t)
{
    Etcdserverpb__RangeResponse ranges[FOLLOW_QUIET_READS_MAX];
    Etcdserverpb__ResponseOp ops[FOLLOW_QUIET_READS_MAX];
    Etcdserverpb__ResponseOp *list[FOLLOW_QUIET_READS_MAX];
    Mvccpb__KeyValue newest = MVCCPB__KEY_VALUE__INIT;
    Mvccpb__KeyValue *kvs = &newest;
    s->requests++;
    assert_true(protobuf_c_message_check(&t->base));
    if (t->n_success > s->ops_max) return follow_quiet_narrow(q) ? 0 : E_TOO_MANY_OPS;
    for (size_t i = 0; i < t->n_success; i++) {
        const Etcdserverpb__RangeRequest *read = t->success[i]->request_range;
        assert_in_range(read->revision, 1, q->last);
        assert_true(read->key.data == q->key.data && read->range_end.data == q->end.data);
        assert_true(read->count_only || asks_for_the_newest_key(read));
        const int64_t *mods = s->mods[read->revision];
        newest.mod_revision = mods[0] > mods[1] ? mods[0] : mods[1];
        ranges[i] =
            (Etcdserverpb__RangeResponse){.count = (mods[0] != 0) + (mods[1] != 0),
                                          .n_kvs = !read->count_only && newest.mod_revision != 0,
                                          .kvs = &kvs};
        ops[i] = (Etcdserverpb__ResponseOp){
            .response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE,
            .response_range = &ranges[i]};
        list[i] = &ops[i];
    }
    const Etcdserverpb__TxnResponse r = {.n_responses = t->n_success, .responses = list};
    return follow_quiet_response(q, &r, s->is_slow);
}

static int decide(struct store *s, struct follow_quiet *q, int64_t position)
{
    const Etcdserverpb__TxnRequest *t = NULL;
    int rc = 0;
    while (rc == 0 && (t = follow_quiet_request(q, position)) != NULL)
        rc = respond(s, q, t);
    return rc;
}

static void a_range_is_quiet_exactly_if_no_change_follows(void **state)
{
    unsigned stories = 1;
    for (int i = 0; i < KEYS * (LAST - 1); i++)
        stories *= ACTIONS;
    for (unsigned story = 0; story < stories; story++) {
        struct store s = {.ops_max = FOLLOW_QUIET_READS_MAX};
        struct follow_quiet q = {.last = LAST};
        write_story(&s, story);
        for (int64_t position = 1; position < LAST; position++)
            assert_int_equal(decide(&s, &q, position), s.last_change <= position);
    }
}

static size_t requests_of(struct store s)
{
    struct follow_quiet q = {.key = bytes_str("a"), .end = bytes_str("c"), .last = LONG_LAST};
    assert_int_equal(decide(&s, &q, 1), 1);
    return s.requests;
}

static void requests_grow_within_the_limit_unless_they_are_slow(void **state)
{
    assert_in_range(requests_of((struct store){.ops_max = FOLLOW_QUIET_READS_MAX}), 8, 16);
    assert_in_range(requests_of((struct store){.ops_max = 10}), 100, 140);
    assert_int_equal(requests_of((struct store){.ops_max = 10, .is_slow = true}), LONG_LAST + 1);
}

static void a_server_that_does_not_read_is_an_error(void **state)
{
    struct follow_quiet q = {.last = LAST};
    assert_int_equal(decide(&(struct store){.ops_max = 0}, &q, 1), E_TOO_MANY_OPS);
    assert_int_equal(follow_quiet_response(&q, &(Etcdserverpb__TxnResponse){0}, false), E_PROTO);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_range_is_quiet_exactly_if_no_change_follows),
        cmocka_unit_test(requests_grow_within_the_limit_unless_they_are_slow),
        cmocka_unit_test(a_server_that_does_not_read_is_an_error)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
