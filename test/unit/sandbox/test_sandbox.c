/* What a confined process can and cannot do. Each test confines a child, which exits with the line
 * of the first expectation that fails. A part that the kernel lacks is expected to deny nothing. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "sandbox/sandbox.h"
#include "tempdir.h"

#define EXPECT(condition) expect(condition, __LINE__)

static struct tempdir dir;

static int setup(void **state)
{
    tempdir_init(&dir);
    return 0;
}

static int teardown(void **state)
{
    tempdir_deinit(&dir);
    return 0;
}

static void expect(bool holds, int line)
{
    if (!holds) _exit(line);
}

static void in_child(void (*run)(struct sandbox *s))
{
    int status = 0;
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct sandbox s;
        EXPECT(chdir(dir.path) == 0);
        EXPECT(clearenv() == 0); /* a sanitizer's log_path would open a directory */
        sandbox_init(&s, SANDBOX_AUTO, false);
        run(&s);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
}

static bool can_write(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    return fd >= 0 && close(fd) == 0;
}

static void use_a_directory(struct sandbox *s)
{
    EXPECT(mkdir("data", 0700) == 0);
    sandbox_allow(s, SANDBOX_DIRECTORY, "data");
    EXPECT(sandbox_enter(s, NULL) == 0);
    EXPECT(mkdir("data/sub", 0700) == 0 && can_write("data/sub/a"));
    EXPECT(rename("data/sub/a", "data/sub/b") == 0 && rename("data/sub", "data/old") == 0);
    EXPECT(can_write("outside") != s->landlock);
    EXPECT((symlink("old", "data/link") == 0) != s->landlock);
    EXPECT((chmod("data/old/b", 0400) == 0) != s->seccomp);
    EXPECT((rename("data/old/b", "data/b") == 0) != s->landlock); /* as on Linux 5.13 */
}

static void test_only_the_directory_is_writable(void **state)
{
    in_child(use_a_directory);
}

static void rename_links(struct sandbox *s)
{
    EXPECT(mkdir("data", 0700) == 0 && mkdir("logs", 0700) == 0 && can_write("target"));
    EXPECT(symlink("../target", "data/db") == 0 && symlink("../target", "logs/log") == 0);
    sandbox_allow(s, SANDBOX_DIRECTORY, "data");
    sandbox_allow(s, SANDBOX_LINK, "data/db");
    sandbox_allow(s, SANDBOX_ROTATED, "logs/log");
    EXPECT(sandbox_enter(s, NULL) == 0);
    EXPECT(can_write("data/db") && can_write("logs/log"));
    EXPECT(rename("data/db", "data/db.old") == 0);
    EXPECT(rename("logs/log", "logs/log.old") == 0 && can_write("logs/log"));
    EXPECT(can_write("outside") != s->landlock);
}

static void test_a_linked_store_or_log_can_be_set_aside(void **state)
{
    in_child(rename_links);
}

static void log_to_a_pipe(struct sandbox *s)
{
    EXPECT(mkfifo("pipe", 0600) == 0);
    sandbox_allow(s, SANDBOX_ROTATED, "pipe");
    EXPECT(sandbox_enter(s, NULL) == 0);
    EXPECT(open("pipe", O_RDWR | O_CLOEXEC) >= 0);
    EXPECT(can_write("beside") != s->landlock);
}

static void test_a_pipe_for_a_rotated_log_opens_no_directory(void **state)
{
    in_child(log_to_a_pipe);
}

static void make_and_take_back(struct sandbox *s)
{
    sandbox_allow(s, SANDBOX_DIRECTORY, "a/b/empty");
    sandbox_allow(s, SANDBOX_DIRECTORY, "used");
    EXPECT(sandbox_enter(s, NULL) == 0);
    EXPECT(!s->landlock || (access("a/b/empty", F_OK) == 0 && can_write("used/file")));
    sandbox_deinit(s);
    EXPECT(access("a", F_OK) != 0 && errno == ENOENT);
    EXPECT((access("used/file", F_OK) == 0) == s->landlock);
}

static void test_new_directories_are_removed_if_empty(void **state)
{
    in_child(make_and_take_back);
}

/* fchmodat2, setxattrat, removexattrat, open_tree_attr and file_setattr, with invalid arguments. */
static void make_new_calls(struct sandbox *s)
{
    static const long NUMBERS[] = {452, 463, 466, 467, 469};
    EXPECT(sandbox_enter(s, NULL) == 0);
    for (size_t i = 0; i < sizeof NUMBERS / sizeof *NUMBERS && s->seccomp; i++)
        EXPECT(syscall(NUMBERS[i], -1L, 0L, -1L, 0L, 0L, 0L) == -1 && errno == EPERM);
}

static void test_calls_of_new_kernels_are_denied(void **state)
{
    in_child(make_new_calls);
}

static void test_modes_are_parsed(void **state)
{
    enum sandbox_mode mode = SANDBOX_AUTO;
    struct errmsg em = {""};
    assert_int_equal(sandbox_mode_parse("required", &mode, &em), 0);
    assert_int_equal(mode, SANDBOX_REQUIRED);
    assert_int_equal(sandbox_mode_parse("", &mode, &em), E_CONFIG);
    assert_non_null(strstr(em.text, "use auto, required or off"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(test_only_the_directory_is_writable),
                                       TEST(test_a_linked_store_or_log_can_be_set_aside),
                                       TEST(test_a_pipe_for_a_rotated_log_opens_no_directory),
                                       TEST(test_new_directories_are_removed_if_empty),
                                       TEST(test_calls_of_new_kernels_are_denied),
                                       TEST(test_modes_are_parsed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
