/* A temporary working directory for each test, and its files as text. */
#ifndef TEST_KEYFILES_SCRATCH_H
#define TEST_KEYFILES_SCRATCH_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "plain_heap.h"
#include "tempdir.h"
#include "test_heap.h"

enum { TEXT_BYTES = 256 };

static inline int enter_scratch(void **state)
{
    static struct tempdir dir;
    tempdir_init(&dir);
    *state = &dir;
    return chdir(dir.path);
}

static inline int leave_scratch(void **state)
{
    const int rc = chdir("/");
    tempdir_deinit(*state);
    return rc;
}

#define SCRATCH_TEST(name) cmocka_unit_test_setup_teardown(name, enter_scratch, leave_scratch)

/* Makes the directories above the file too. */
static inline void write_file(const char *path, const char *text)
{
    char above[TEXT_BYTES];
    for (const char *at = strchr(path, '/'); at != NULL; at = strchr(at + 1, '/')) {
        (void)snprintf(above, sizeof above, "%.*s", (int)(at - path), path);
        (void)mkdir(above, S_IRWXU);
    }
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static inline void expect_file(const char *path, const char *wanted)
{
    char text[TEXT_BYTES] = "";
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    assert_true(fread(text, 1, sizeof text - 1, file) < sizeof text);
    assert_int_equal(fclose(file), 0);
    assert_string_equal(text, wanted);
}

static inline bool exists(const char *path)
{
    struct stat st;
    return lstat(path, &st) == 0;
}

#endif
