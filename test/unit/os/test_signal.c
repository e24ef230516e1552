/* How signals end a program, what it cleans up first, and how a loop receives them. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "os/heap.h"
#include "os/signal.h"
#include "tempdir.h"

static char part[TEMPDIR_PATH_BYTES_MAX];
static const char *const PARTS[] = {part};

/* Runs `job` in a process of its own, and expects the signal that ends it and the file's fate. */
static void expect_end(void (*job)(void), int signum, bool file_stays)
{
    struct tempdir dir;
    int status = 0;
    tempdir_init(&dir);
    tempdir_path(&dir, "part", part);
    assert_int_equal(close(creat(part, 0600)), 0);
    const pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        (void)signal(SIGINT, SIG_DFL); /* the test may have inherited them as ignored */
        (void)signal(SIGTERM, SIG_DFL);
        job();
        _exit(0);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), signum);
    assert_int_equal(access(part, F_OK) == 0, file_stays);
    tempdir_deinit(&dir);
}

static void stop_after_a_guarded_child(void)
{
    signals_guard_files(PARTS, 1);
    signals_guard_child(getpid());
    signals_guard_child(0);
    (void)raise(SIGINT);
}

static void a_file_stays_guarded_after_a_child_has_ended(void **state)
{
    expect_end(stop_after_a_guarded_child, SIGINT, false);
}

static void stop_after_the_guard(void)
{
    (void)signal(SIGHUP, SIG_IGN);
    signals_guard_files(PARTS, 1);
    (void)raise(SIGHUP);
    signals_guard_files(NULL, 0);
    (void)raise(SIGHUP);
    (void)raise(SIGTERM);
}

static void an_ignored_or_later_signal_removes_nothing(void **state)
{
    expect_end(stop_after_the_guard, SIGTERM, true);
}

static void stop_with_a_child(void)
{
    const pid_t child = fork();
    if (child < 0) return;
    if (child == 0) {
        (void)sleep(60); /* so that a failure leaves no process behind */
        return;
    }
    signals_guard_child(child);
    (void)raise(SIGINT);
}

static void a_guarded_child_gets_sigterm(void **state)
{
    int status = 0;
    assert_int_equal(prctl(PR_SET_CHILD_SUBREAPER, 1), 0);
    expect_end(stop_with_a_child, SIGINT, true);
    assert_true(wait(&status) > 0);
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), SIGTERM);
}

static void remove_part(int signum)
{
    (void)unlink(part);
}

static void catch_and_release(void)
{
    signals_catch_stop(remove_part);
    signals_catch_stop(remove_part);
    (void)raise(SIGINT);
    signals_release_stop(remove_part);
    (void)signals_mask(SIG_BLOCK, SIGNALS(SIGNALS_STOP));
    signals_deliver(SIGTERM);
}

static void a_released_signal_ends_the_program_even_if_it_was_blocked(void **state)
{
    expect_end(catch_and_release, SIGTERM, false);
}

struct caught {
    struct loop *loop;
    int signums[4];
    unsigned count;
};

static void on_signal(void *arg, int signum)
{
    struct caught *c = arg;
    c->signums[c->count++] = signum;
    loop_stop(c->loop);
}

static void signals_become_calls_in_the_loop(void **state)
{
    struct caught c = {.count = 0};
    struct signals *s = NULL;
    assert_int_equal(loop_new(&os_heap, &c.loop, NULL), 0);
    assert_int_equal(signals_open(c.loop, on_signal, &c, &s, NULL), 0);
    assert_int_equal(kill(getpid(), SIGTERM), 0);
    assert_int_equal(c.count, 0);
    loop_run(c.loop);
    assert_int_equal(kill(getpid(), SIGINT), 0);
    loop_run(c.loop);
    assert_int_equal(c.count, 2);
    assert_int_equal(c.signums[0], SIGTERM);
    assert_int_equal(c.signums[1], SIGINT);
    signals_close(s);
    loop_free(c.loop);
}

static void a_file_that_may_not_grow_kills_nobody(void **state)
{
    struct tempdir dir;
    char path[TEMPDIR_PATH_BYTES_MAX];
    struct rlimit old;
    signals_ignore_pipe();
    tempdir_init(&dir);
    tempdir_path(&dir, "file", path);
    int fd = open(path, O_WRONLY | O_CREAT, 0600);
    assert_true(fd >= 0);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &old), 0);
    struct rlimit none = {.rlim_cur = 0, .rlim_max = old.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &none), 0);
    ssize_t n = write(fd, "x", 1);
    int errno_value = errno;
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &old), 0);
    assert_int_equal(n, -1);
    assert_int_equal(errno_value, EFBIG);
    (void)close(fd);
    tempdir_deinit(&dir);
}

static void a_broken_pipe_kills_nobody(void **state)
{
    int fds[2];
    signals_ignore_pipe();
    assert_int_equal(pipe(fds), 0);
    (void)close(fds[0]);
    assert_int_equal(write(fds[1], "x", 1), -1);
    (void)close(fds[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_file_stays_guarded_after_a_child_has_ended),
        cmocka_unit_test(an_ignored_or_later_signal_removes_nothing),
        cmocka_unit_test(a_guarded_child_gets_sigterm),
        cmocka_unit_test(a_released_signal_ends_the_program_even_if_it_was_blocked),
        cmocka_unit_test(signals_become_calls_in_the_loop),
        cmocka_unit_test(a_file_that_may_not_grow_kills_nobody),
        cmocka_unit_test(a_broken_pipe_kills_nobody),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
