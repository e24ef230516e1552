/* Which parts of a command line or of a text are secrets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/secret.h"
#include "test_heap.h"

enum { TEXT_BYTES_MAX = 128 };

static void test_only_the_passwords_of_urls_are_hidden(void **state)
{
    static const char *const CASES[][2] = {
        {"http://u:pw@h:1", "http://u:xx@h:1"},
        {"a=http://h:1,b=https://u:p@w/,@h:2,c=http://v:12@[::1]:3",
         "a=http://h:1,b=https://u:xxxxx@h:2,c=http://v:xx@[::1]:3"},
        {"{\"a\":\"http://u:p\\\"w@h:1\",\"b\":\"c@d\"}",
         "{\"a\":\"http://u:xxxx@h:1\",\"b\":\"c@d\"}"},
        {"http://:pw@h", "http://:xx@h"},
        {"http://u@h:1 http://h:1/a@b http://[::1]:2/a@b u:p@h http://h:1 a@b", NULL},
        {"@://", NULL},
        {"", NULL}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        char text[TEXT_BYTES_MAX];
        secret_hide_in_urls(text, (size_t)snprintf(text, sizeof text, "%s", CASES[i][0]));
        assert_string_equal(text, CASES[i][CASES[i][1] != NULL]);
    }
}

static void hide_arguments(struct test_heap *heap, void *arg)
{
    static const char *const WORDS[][2] = {{"etcd", "etcd"},
                                           {"--password=a=b", "--password=xxx"},
                                           {"-discovery-password", "-discovery-password"},
                                           {"--user", "xxxxxx"},
                                           {"u:a:b", "u:xxx"},
                                           {"--dest-user=u", "--dest-user=u"},
                                           {"--no-password", "--no-password"},
                                           {"name", "name"},
                                           {"--password-file=f", "--password-file=f"},
                                           {"--auth-token=simple", "--auth-token=simple"},
                                           {"--discovery-auth-token=t", "--discovery-auth-token=x"},
                                           {"--auth-jwt-token=t", "--auth-jwt-token=x"},
                                           {"http://u:p@h:1", "http://u:x@h:1"},
                                           {"--endpoints=u:pw@h:1", "--endpoints=u:xx@h:1"},
                                           {"h:1,u:p,w@h:2", "h:1,u:xxx@h:2"},
                                           {"--", "--"},
                                           {"--password", "--password"}};
    enum { COUNT = sizeof WORDS / sizeof *WORDS };
    char texts[COUNT][TEXT_BYTES_MAX];
    char *argv[COUNT + 1] = {NULL};
    struct arena arena;
    arena_init(&arena, &heap->alloc, 1 << 20);
    for (size_t i = 0; i < COUNT; i++) {
        argv[i] = texts[i];
        (void)snprintf(texts[i], sizeof texts[i], "%s", WORDS[i][0]);
    }
    char **copy = secret_hide_arguments(&arena, argv);
    assert_true((copy == NULL) == (heap->failure_count > 0));
    for (size_t i = 0; copy != NULL && i < COUNT; i++) {
        assert_string_equal(copy[i], WORDS[i][0]);
        assert_string_equal(argv[i], WORDS[i][1]);
    }
    assert_true(copy == NULL || copy[COUNT] == NULL);
    arena_deinit(&arena);
}

static void test_the_copy_of_the_arguments_alone_keeps_their_secrets(void **state)
{
    assert_true(test_heap_every_failure(hide_arguments, NULL) > 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_the_passwords_of_urls_are_hidden),
        cmocka_unit_test(test_the_copy_of_the_arguments_alone_keeps_their_secrets),
    };
    return cmocka_run_group_tests_name("base: secret", tests, NULL, NULL);
}
