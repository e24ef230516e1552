/* Reading a secret from a terminal. */
#include <pty.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <unistd.h>

#include <cmocka.h>

#include "os/heap.h"
#include "os/tty.h"

enum { DEADLINE_S = 60, LINE_BYTES_MAX = 64 };

static void lines_that_were_typed_ahead_are_kept(void **state)
{
    int keyboard = -1;
    int terminal = -1;
    struct buf typed;
    buf_init(&typed, &os_heap, LINE_BYTES_MAX);
    assert_int_equal(openpty(&keyboard, &terminal, NULL, NULL, NULL), 0);
    assert_int_equal(write(keyboard, "one\rtwo\r", 8), 8);
    (void)alarm(DEADLINE_S);
    assert_int_equal(tty_read_secret(terminal, &typed), 0);
    assert_int_equal(tty_read_secret(terminal, &typed), 0);
    (void)alarm(0);
    assert_true(bytes_eq(buf_bytes(&typed), bytes_str("onetwo")));
    buf_deinit(&typed);
    (void)close(terminal);
    (void)close(keyboard);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(lines_that_were_typed_ahead_are_kept)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
