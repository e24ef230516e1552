/* Writes in steps (os/steps.h), into a file in memory. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "base/prng.h"
#include "os/steps.h"

enum { PAGE = 4096, FILE_BYTES = 4 << 20, FD = 7, BUFFERS_MAX = 8 };

static uint8_t source[FILE_BYTES], file[FILE_BYTES];
static struct device {
    unsigned units;
    size_t position, capacity, dirty_bytes, most_dirty_bytes;
    unsigned calls, steps;
    int step_error;
    bool refuses;
} d;

/* Takes the place of the C library's. */
int sync_file_range(int fd, off64_t offset, off64_t count, unsigned flags)
{
    errno = d.refuses ? ENOSYS : d.step_error;
    if (d.refuses || (flags != 0 && d.step_error != 0)) return -1;
    d.dirty_bytes = 0;
    return 0;
}

static ssize_t put(int fd, const struct iovec *v, int count, off_t offset)
{
    size_t at = offset < 0 ? d.position : (size_t)offset;
    const size_t from = at;
    d.calls++;
    errno = ENOSPC;
    if (at >= d.capacity) return -1;
    for (int i = 0; i < count; i++) {
        const size_t n = v[i].iov_len < d.capacity - at ? v[i].iov_len : d.capacity - at;
        memcpy(file + at, v[i].iov_base, n);
        at += n;
    }
    if (offset < 0) d.position = at;
    d.dirty_bytes += at - from;
    if (d.dirty_bytes > d.most_dirty_bytes) d.most_dirty_bytes = d.dirty_bytes;
    return (ssize_t)(at - from);
}

static unsigned units(void *arg, enum pace_io io)
{
    return d.units;
}

static void begin(void *arg)
{
}

static void end(void *arg, enum pace_io io)
{
    d.steps++;
}

static void follow(unsigned step_units)
{
    static const struct pace_steps steps = {units, begin, end, NULL};
    d = (struct device){.units = step_units, .capacity = FILE_BYTES};
    memset(file, 0, sizeof file);
    steps_follow(&steps);
}

static ssize_t write_at(size_t bytes, off_t offset)
{
    return steps_write(put, FD, &(struct iovec){source, bytes}, 1, offset);
}

static void any_write_arrives_whole_and_in_bounded_steps(void **state)
{
    struct prng dice;
    prng_init(&dice, 1);
    for (size_t i = 0; i < FILE_BYTES; i++)
        source[i] = (uint8_t)(i % 251 + 1);
    for (unsigned round = 0; round < 100; round++) {
        struct iovec v[BUFFERS_MAX];
        const int count = 1 + (int)prng_below(&dice, BUFFERS_MAX);
        size_t bytes = 0;
        for (int i = 0; i < count; i++) {
            v[i] = (struct iovec){source + bytes, PAGE + prng_below(&dice, 1000U << round % 9)};
            bytes += v[i].iov_len;
        }
        follow(1 + round % 5);
        d.position = PAGE;
        assert_int_equal(steps_write(put, FD, v, count, round % 2 == 0 ? PAGE : -1), bytes);
        assert_int_equal(memcmp(file + PAGE, source, bytes), 0);
        assert_int_equal(file[PAGE + bytes], 0);
        assert_in_range(d.most_dirty_bytes, 1, d.units * PACE_UNIT_BYTES);
    }
}

static void each_scattered_page_is_a_unit(void **state)
{
    follow(3);
    for (off_t i = 0; i < 10; i++)
        assert_int_equal(write_at(PAGE, 2 * i * PAGE), PAGE);
    assert_int_equal(d.steps, 3);
}

static void without_steps_a_write_is_one_call(void **state)
{
    follow(0);
    assert_int_equal(write_at(FILE_BYTES, 0), FILE_BYTES);
    d.units = 1;
    assert_int_equal(write_at(120, 0), 120);
    steps_follow(NULL);
    assert_int_equal(write_at(FILE_BYTES, 0), FILE_BYTES);
    assert_int_equal(d.calls, 3);
    assert_int_equal(d.steps, 0);
}

static void a_full_disk_makes_the_write_short(void **state)
{
    for (size_t extra = 0; extra <= PAGE; extra += PAGE) {
        follow(1);
        d.capacity = PACE_UNIT_BYTES + extra;
        assert_int_equal(write_at(FILE_BYTES, 0), d.capacity);
        assert_int_equal(write_at(PAGE, (off_t)d.capacity), -1);
        assert_int_equal(errno, ENOSPC);
    }
}

/* Callers repeat a write after EINTR or EINVAL, and their sync would then succeed. */
static void a_failed_step_fails_the_write_for_good(void **state)
{
    static const int errors[] = {EIO, EINTR, EINVAL, ENOSYS, ENOSPC};
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
        follow(1);
        d.step_error = errors[i];
        assert_int_equal(write_at(FILE_BYTES, 0), -1);
        assert_int_equal(errno, EIO);
    }
}

static void a_system_without_the_call_writes_all_the_same(void **state)
{
    follow(1);
    d.refuses = true;
    assert_int_equal(write_at(FILE_BYTES, 0), FILE_BYTES);
    assert_int_equal(d.steps, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_write_arrives_whole_and_in_bounded_steps),
        cmocka_unit_test(each_scattered_page_is_a_unit),
        cmocka_unit_test(without_steps_a_write_is_one_call),
        cmocka_unit_test(a_full_disk_makes_the_write_short),
        cmocka_unit_test(a_failed_step_fails_the_write_for_good),
        cmocka_unit_test(a_system_without_the_call_writes_all_the_same),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
