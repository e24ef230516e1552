/* What the lines of the audit log say, and what they leave out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "audit/audit.h"
#include "audit/audit_keys.h"
#include "etcdserverpb.pb-c.h"
#include "os/heap.h"
#include "tempdir.h"

#define WIRE(text) bytes_of(text, sizeof(text) - 1)

enum { TEXT_BYTES_MAX = 1024 };

static struct tempdir dir;
static struct audit *audit;
static char path[TEMPDIR_PATH_BYTES_MAX];

static int64_t wall(void *arg)
{
    return INT64_C(86400000123456);
}

static int setup(void **state)
{
    static const struct clock CLOCK = {.wall_ns = wall};
    tempdir_init(&dir);
    const struct audit_opts opts = {.path = tempdir_path(&dir, "audit.log", path), .clock = &CLOCK};
    return audit_open(&opts, &audit, NULL);
}

static int teardown(void **state)
{
    audit_close(audit);
    tempdir_deinit(&dir);
    return 0;
}

/* Closes the log, and returns what it holds. */
static const char *written(void)
{
    static char text[TEXT_BYTES_MAX];
    audit_close(audit);
    audit = NULL;
    FILE *file = fopen(path, "re");
    assert_non_null(file);
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    assert_int_equal(fclose(file), 0);
    return text;
}

static void test_a_name_cannot_forge_a_line(void **state)
{
    audit_write(audit, &(struct audit_record){.user = bytes_str("a\"}\n{"),
                                              .address = "h:1",
                                              .method = "Put",
                                              .outcome = AUDIT_DENIED,
                                              .error = "no",
                                              .revision = 7});
    assert_string_equal(written(),
                        "{\"time\":\"1970-01-02T00:00:00.000123Z\",\"user\":\"a\\\"}\\n{\","
                        "\"address\":\"h:1\",\"method\":\"Put\",\"keys\":[],"
                        "\"outcome\":\"denied\",\"error\":\"no\",\"revision\":7}\n");
}

static void test_requests_lose_their_passwords(void **state)
{
    audit_write(audit,
                &(struct audit_record){.method = "UserAdd",
                                       .type = &etcdserverpb__auth_user_add_request__descriptor,
                                       .request = WIRE("\x0a\x01u\x12\x06secret\x22\x06secret")});
    audit_write(audit, &(struct audit_record){.method = "MemberAdd",
                                              .type = &etcdserverpb__member_add_request__descriptor,
                                              .request = WIRE("\x0a\x13http://u:secret@h:1")});
    const char *text = written();
    assert_non_null(strstr(text, "\"request\":\"name:\\\"u\\\"\""));
    assert_non_null(strstr(text, "http://u:xxxxxx@h:1"));
    assert_null(strstr(text, "secret"));
}

static void test_own_entries_are_chosen(void **state)
{
    const struct bytes alarm = WIRE("\x52\x02\x08\x02");
    audit_write_own(audit, &(struct audit_own){.entry = WIRE("\x4a\x02\x08\x01")}); /* an expiry */
    audit_write_own(audit, &(struct audit_own){.entry = alarm});
    audit_write_own(audit, &(struct audit_own){.entry = alarm, .alarms_changed = true});
    const char *text = written();
    assert_non_null(strstr(text, "\"address\":\"self\",\"method\":\"Alarm\""));
    assert_non_null(strstr(text, "action:DEACTIVATE"));
    assert_string_equal(strchr(text, '\n'), "\n");
}

static void test_a_key_that_is_sent_twice_is_named_as_it_is_served(void **state)
{
    static const char WANTED[] = "{\"op\":\"put\",\"key\":\"y\"}";
    struct audit_keys k;
    audit_keys_init(&k, &os_heap);
    assert_true(audit_keys_add_request(&k, &etcdserverpb__put_request__descriptor,
                                       WIRE("\x0a\x01x\x12\x06secret\x0a\x01y"), NULL));
    assert_true(bytes_eq(buf_bytes(&k.json), bytes_str(WANTED)));
    assert_true(k.writes && !k.deletes_range);
    audit_keys_deinit(&k);
}

static void test_keys_beyond_the_limit_are_counted_and_still_judged(void **state)
{
    enum { COUNT = 100 };
    uint8_t worst[2 * AUDIT_KEY_BYTES_MAX];
    memset(worst, 1, sizeof worst); /* six bytes of JSON each */
    const struct bytes key = bytes_of(worst, sizeof worst);
    struct audit_keys k;
    audit_keys_init(&k, &os_heap);
    for (int i = 0; i < COUNT; i++)
        audit_keys_add(&k, &(struct audit_key){.op = AUDIT_GET, .key = key, .range_end = key});
    assert_false(k.writes);
    audit_keys_add(&k, &(struct audit_key){.op = AUDIT_DELETE, .key = key, .range_end = key});
    assert_int_equal(k.writer.rc, 0);
    assert_int_equal(k.omitted, COUNT + 1 - 3);
    assert_true(k.deletes_range);
    audit_keys_deinit(&k);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_name_cannot_forge_a_line), TEST(test_requests_lose_their_passwords),
        TEST(test_own_entries_are_chosen),
        cmocka_unit_test(test_a_key_that_is_sent_twice_is_named_as_it_is_served),
        cmocka_unit_test(test_keys_beyond_the_limit_are_counted_and_still_judged)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
