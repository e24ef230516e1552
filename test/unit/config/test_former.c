/* Other names of settings: as flags, variables and keys, alone and beside their successors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "config/former.h"
#include "os/heap.h"

enum { TEXT_BYTES = 256 };

static struct config c;
static struct errmsg em;

static int parse(const char *first, const char *second, const char *variable)
{
    const char *argv[] = {"etcd-server", first, second, NULL};
    const char *envp[] = {variable, NULL};
    enum config_result result = CONFIG_RUN;
    config_deinit(&c);
    return config_parse(&c, &os_heap, 1 + (first != NULL) + (second != NULL),
                        (char *const *)(uintptr_t)argv, (char *const *)(uintptr_t)envp, &result,
                        &em);
}

static int parse_file(const char *text, const char *flag)
{
    char word[] = "--config-file=/tmp/etcd-former-XXXXXX";
    char *path = strchr(word, '/');
    int fd = mkstemp(path);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(close(fd), 0);
    int rc = parse(word, flag, NULL);
    assert_int_equal(unlink(path), 0);
    return rc;
}

static void expect_warning(const char *part)
{
    for (size_t i = 0; i < c.warnings.count; i++) {
        if (strstr(c.warnings.items[i], part) != NULL) return;
    }
    fail_msg("no warning has \"%s\"", part);
}

/* Returns a value that is not the default. */
static const char *value_for(const struct config_former *f)
{
    if (f->gate != NULL && strncmp(f->gate, "Txn", 3) == 0) return "false";
    if (config__former_kind(f) == CONFIG_BOOL) return "true";
    return config__former_kind(f) == CONFIG_DURATION ? "7ns" : "7";
}

static void expect_effect(const struct config_former *f, int rc)
{
    const struct config_flag *successor = &config_flags()[f->id];
    const void *field = (const char *)&c + successor->offset;
    char advice[TEXT_BYTES];
    /* By itself this gate is refused, which shows that it was read. */
    bool needs_other = f->gate != NULL && strcmp(f->gate, "LeaseCheckpointPersist") == 0;
    assert_int_equal(rc, needs_other ? E_CONFIG : 0);
    if (f->gate != NULL) {
        assert_int_equal(config_gate(&c, f->gate), value_for(f)[0] == 't');
        expect_warning(f->gate);
    } else if (successor->kind == CONFIG_BOOL) {
        assert_true(*(const bool *)field);
    } else if (successor->kind == CONFIG_STRING) {
        assert_string_equal(*(const char *const *)field, "7");
    } else {
        assert_int_equal(*(const uint64_t *)field, 7);
    }
    /* The successor of a flag has its name without the prefix. */
    bool respelled = f->gate != NULL || strstr(f->name, "catch-up") != NULL;
    (void)snprintf(advice, sizeof advice, "--%s is deprecated; use --%s", f->name,
                   respelled ? successor->name : strchr(f->name, '-') + 1);
    expect_warning(advice);
}

static void test_each_old_flag_acts_as_flag_variable_and_key(void **state)
{
    const struct config_former *f;
    char text[TEXT_BYTES];
    for (size_t i = 0; (f = config__former_at(i)) != NULL; i++) {
        if (!config__former_is_flag(f)) continue;
        (void)snprintf(text, sizeof text, "--%s=%s", f->name, value_for(f));
        expect_effect(f, parse(text, NULL, NULL));
        (void)snprintf(text, sizeof text, "%s: %s\n", f->name, value_for(f));
        expect_effect(f, parse_file(text, NULL));
        (void)snprintf(text, sizeof text, "ETCD_%s=%s", f->name, value_for(f));
        for (char *p = text + strlen("ETCD_"); *p != '='; p++)
            *p = (char)(*p == '-' ? '_' : *p - 'a' + 'A');
        expect_effect(f, parse(NULL, NULL, text));
    }
}

static void test_only_a_boolean_takes_no_word(void **state)
{
    assert_int_equal(parse("--experimental-corrupt-check-time", "7ns", NULL), 0);
    assert_int_equal(c.corrupt_check_time, 7);
    assert_int_equal(parse("--experimental-initial-corrupt-check", "--name=n", NULL), 0);
    assert_true(config_gate(&c, "InitialCorruptCheck"));
    assert_string_equal(c.name, "n");
}

static void test_the_successor_wins_wherever_it_stands(void **state)
{
    assert_int_equal(parse("--max-learners=3", "--experimental-max-learners=2", NULL), 0);
    assert_int_equal(c.max_learners, 3);
    expect_warning("--experimental-max-learners is ignored, because --max-learners");
    assert_int_equal(parse("--experimental-max-learners=2", NULL, "ETCD_MAX_LEARNERS=3"), 0);
    assert_int_equal(c.max_learners, 3);
    assert_int_equal(parse("--feature-gates=LeaseCheckpoint=false,CompactHashCheck=true",
                           "--experimental-enable-lease-checkpoint",
                           "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true"),
                     0);
    assert_false(config_gate(&c, "LeaseCheckpoint"));
    assert_true(config_gate(&c, "CompactHashCheck"));
    assert_true(config_gate(&c, "InitialCorruptCheck"));
}

static void test_errors_name_the_old_flag(void **state)
{
    assert_int_equal(parse("--experimental-corrupt-check-time=soon", NULL, NULL), E_INVAL);
    assert_non_null(strstr(em.text, "--experimental-corrupt-check-time: invalid value \"soon\""));
    assert_int_equal(parse_file("experimental-initial-corrupt-check: 7\n", NULL), E_CONFIG);
    assert_non_null(strstr(em.text, "--experimental-initial-corrupt-check: invalid boolean"));
    assert_int_equal(parse("--experimental-memory-mlock", NULL, "ETCD_EXPERIMENTAL_MEMORY_MLOCK=1"),
                     E_CONFIG);
    assert_non_null(strstr(em.text, "shadowed"));
}

static void test_a_file_replaces_old_flags_too(void **state)
{
    assert_int_equal(parse_file("name: n\n", "--experimental-max-learners=2"), 0);
    assert_int_equal(c.max_learners, 1);
    expect_warning("ignored: --max-learners");
}

static void test_a_key_of_a_tls_struct_holds_one_name(void **state)
{
    assert_int_equal(parse_file("clienttlsinfo: {allowedcn: 'Acme, Inc.'}\n"
                                "client-transport-security: {allowed-cn: []}\n",
                                NULL),
                     0);
    assert_int_equal(c.client_cert_allowed_cn.count, 1);
    assert_string_equal(c.client_cert_allowed_cn.items[0], "Acme, Inc.");
    assert_int_equal(c.warnings.count, 0);
}

static int release(void **state)
{
    config_deinit(&c);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_old_flag_acts_as_flag_variable_and_key),
        cmocka_unit_test(test_only_a_boolean_takes_no_word),
        cmocka_unit_test(test_the_successor_wins_wherever_it_stands),
        cmocka_unit_test(test_errors_name_the_old_flag),
        cmocka_unit_test(test_a_file_replaces_old_flags_too),
        cmocka_unit_test(test_a_key_of_a_tls_struct_holds_one_name),
    };
    arena_init(&c.arena, &os_heap, 1);
    return cmocka_run_group_tests_name("config: former names", tests, NULL, release);
}
