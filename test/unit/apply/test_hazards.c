/* Entries that another release would apply differently, as they are recognized in a WAL. */
#include "apply_fixture.h"

#include "apply/bad_value.h"
#include "apply/hazard.h"
#include "pb/wire.h"

#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)
#define NORMAL(bytes)  (&(struct pb_entry){.type = PB_ENTRY_NORMAL, .data = (bytes)})

/* The tags of fields of an InternalRaftRequest. */
#define HEADER      "\xa2\x06"
#define PUT         "\x22"
#define ENABLE      "\xc2\x3e"
#define ROLE_ADD    "\x82\x4b"
#define VERSION_SET "\xa2\x51"

static struct world w;

static int set_up(void **state)
{
    world_init(&w);
    return 0;
}

static int tear_down(void **state)
{
    world_close(&w);
    return 0;
}

static struct bytes field(uint32_t number, struct bytes content)
{
    struct buf out;
    buf_init(&out, &w.store_heap.alloc, 1 << 20);
    assert_int_equal(pb_put_bytes(&out, number, content), 0);
    const struct bytes copy = arena_copy(&w.a, buf_bytes(&out));
    buf_deinit(&out);
    return copy;
}

static void test_a_v2_request_and_a_version_are_hazards(void **state)
{
    struct apply_hazard h = apply_hazard_of(NORMAL(BYTES(PUT "\3\n\1k" HEADER "\2\x08\1")));
    assert_true(h.only_puts && !h.always && h.version.len == 0);
    h = apply_hazard_of(NORMAL(BYTES("\x08\1\x12\3PUT")));
    assert_true(!h.only_puts && h.always && h.version.len == 0);
    h = apply_hazard_of(NORMAL(BYTES("\x10\1" VERSION_SET "\5\n\0033.7")));
    assert_true(!h.only_puts && !h.always);
    assert_span(h.version, "3.7");
    h = apply_hazard_of(&(struct pb_entry){.type = PB_ENTRY_CONF_CHANGE, .data = BYTES("\x12\0")});
    assert_true(!h.only_puts && !h.always);
}

static void test_text_of_an_auth_request_must_be_utf8(void **state)
{
    const struct {
        struct bytes data;
        bool bad;
    } rows[] = {{BYTES(ROLE_ADD "\3\n\1\xff"), true},
                {BYTES(ROLE_ADD "\3\n\1\0"), false},
                {BYTES(HEADER "\3\x12\1\xff" ENABLE "\0"), true},
                {BYTES(HEADER "\3\x12\1\xff" PUT "\0"), false}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        assert_int_equal(apply_has_bad_text(rows[i].data), rows[i].bad);
        assert_int_equal(apply_has_bad_value(NORMAL(rows[i].data), &w.heap.alloc), rows[i].bad);
    }
}

static void test_only_the_deletion_of_a_long_name_is_bad(void **state)
{
    enum {
        USER_ADD = 1100,
        USER_DELETE = 1101,
        ROLE_DELETE = 1201,
        LONG = AUTH_NAME_BYTES_MAX + 1
    };
    static const struct {
        uint32_t request, field;
        size_t len;
        bool bad;
    } ROWS[] = {{USER_DELETE, 1, LONG, true},
                {ROLE_DELETE, 1, LONG, true},
                {USER_DELETE, 1, LONG - 1, false},
                {USER_DELETE, 9, LONG, false},
                {USER_ADD, 1, LONG, false}};
    static char name[LONG];
    memset(name, 'x', sizeof name);
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        const struct bytes data =
            field(ROWS[i].request, field(ROWS[i].field, bytes_of(name, ROWS[i].len)));
        assert_int_equal(apply_has_bad_value(NORMAL(data), &w.heap.alloc), ROWS[i].bad);
    }
}

static bool has_bad_url(enum pb_conf_change_type type, const char *context)
{
    uint8_t data[100];
    const struct pb_conf_change cc = {.type = type, .node_id = 1, .context = bytes_str(context)};
    const struct pb_entry e = {
        .type = PB_ENTRY_CONF_CHANGE,
        .data = bytes_of(data, (size_t)(pb_conf_change_write(&cc, data) - data))};
    return apply_has_bad_value(&e, &w.heap.alloc);
}

static void test_a_peer_url_must_parse_unless_its_member_is_removed(void **state)
{
    static const char BAD[] = "{\"id\":1,\"peerURLs\":[\" http://a:1\"]}";
    static const char GOOD[] = "{\"id\":1,\"peerURLs\":[\"http://a:1\"]}";
    assert_true(has_bad_url(PB_ADD_NODE, BAD));
    assert_false(has_bad_url(PB_REMOVE_NODE, BAD));
    assert_false(has_bad_url(PB_ADD_NODE, GOOD));
    assert_false(has_bad_url(PB_ADD_NODE, "{"));
    w.heap.fail_at = w.heap.allocation_count + 1;
    assert_true(has_bad_url(PB_ADD_NODE, GOOD));
}

/* Each letter is an op: d deletes from "m" onwards, r deletes a range, and n nests the rest. A put
 * of "m" keeps its value (v), its lease (l) or nothing (p); b keeps the value of a lower key. */
static bool keeps_deleted(const char *ops)
{
    REQUEST(request);
    txn_request *t = request.txn = txn_new(&w.a);
    for (const char *op = ops; *op != '\0'; op++) {
        Etcdserverpb__PutRequest *p = put_of(&w.a, *op == 'b' ? "b" : "m", "\x12\x01");
        txn_request *inner = *op == 'n' ? txn_new(&w.a) : t;
        p->ignore_value = *op == 'v' || *op == 'b';
        p->ignore_lease = *op == 'l';
        request_op *next = *op == 'n' ? op_txn(&w.a, inner) : op_put(&w.a, p);
        if (*op == 'd' || *op == 'r')
            next = op_delete(&w.a, delete_of(&w.a, "m", *op == 'd' ? "0" : "z"));
        txn_success(&w.a, t, next);
        t = inner;
    }
    return apply_may_keep_deleted(NORMAL(pack_request(&w, &request)), &w.heap.alloc);
}

static void test_a_put_may_keep_what_an_earlier_op_has_deleted_onwards(void **state)
{
    static const char *const KEEP[] = {"dv", "dl", "pdpvp", "dnv", "npdv", "nnnnnnnnndv"};
    static const char *const OTHERS[] = {"", "vd", "dp", "db", "rv", "nnnnnnnnndp"};
    for (size_t i = 0; i < sizeof KEEP / sizeof *KEEP; i++) {
        assert_true(keeps_deleted(KEEP[i]));
        assert_false(keeps_deleted(OTHERS[i]));
    }
    w.heap.fail_at = w.heap.allocation_count + 1;
    assert_false(keeps_deleted("nrv")); /* which is not decoded */
    assert_false(keeps_deleted("rv"));
    assert_true(keeps_deleted("dp"));
}

/* A txn with a deletion and a put, as an encoder may write it: the range's end before its key. */
static void test_a_deletion_onwards_is_found_in_any_order_of_fields(void **state)
{
    const struct bytes txn = BYTES("\x12\x08\x1a\6\x12\1\0\n\1m\x12\7\x12\5\n\1m\x28\1");
    assert_true(apply_may_keep_deleted(NORMAL(field(6, txn)), &w.heap.alloc));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_v2_request_and_a_version_are_hazards, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_text_of_an_auth_request_must_be_utf8, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_only_the_deletion_of_a_long_name_is_bad, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_peer_url_must_parse_unless_its_member_is_removed,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_put_may_keep_what_an_earlier_op_has_deleted_onwards,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_deletion_onwards_is_found_in_any_order_of_fields,
                                        set_up, tear_down),
    };
    return cmocka_run_group_tests_name("apply: hazards", tests, NULL, NULL);
}
