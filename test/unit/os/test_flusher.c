/* Early syncs of a stream (os/flusher.h), through the disk that uses them. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/flusher.h"

static atomic_int syncs, failing_sync;

/* Takes the place of the C library's. */
int fdatasync(int fildes)
{
    errno = EIO;
    return ++syncs == failing_sync ? -1 : 0;
}

/* Returns the result of the sync after a write that ends at `bytes`. */
static int write_and_sync(unsigned flags, uint64_t bytes)
{
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    syncs = 0;
    assert_int_equal(d->open(d->arg, "/dev/null", DISK_WRITE | flags, 0, &f), 0);
    assert_int_equal(d->write(d->arg, f, bytes - 1, bytes_str("x")), 0);
    int rc = d->datasync(d->arg, f);
    d->close(d->arg, f);
    return rc;
}

static void only_a_long_stream_is_synced_early(void **state)
{
    failing_sync = 0;
    assert_int_equal(write_and_sync(DISK_STREAM, FLUSHER_STEP_BYTES), 0);
    assert_int_equal(syncs, 2);
    assert_int_equal(write_and_sync(DISK_STREAM, FLUSHER_STEP_BYTES - 1), 0);
    assert_int_equal(syncs, 1);
    assert_int_equal(write_and_sync(0, FLUSHER_STEP_BYTES), 0);
    assert_int_equal(syncs, 1);
}

static void a_failed_early_sync_fails_the_last_one(void **state)
{
    failing_sync = 1;
    assert_int_equal(write_and_sync(DISK_STREAM, FLUSHER_STEP_BYTES), err_from_errno(EIO));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_a_long_stream_is_synced_early),
                                       cmocka_unit_test(a_failed_early_sync_fails_the_last_one)};
    return cmocka_run_group_tests_name("os/flusher", tests, NULL, NULL);
}
