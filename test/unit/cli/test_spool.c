/* The spool: records keep their order through memory and the file, whatever the consumer does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/err.h"
#include "cli/out.h"
#include "cli/spool.h"
#include "os/heap.h"
#include "test_heap.h"

enum { RECORD_BYTES = 100003, RECORDS = 40, RING_RECORDS = 30 };

enum { FREE_MIB = 17, MIB = 1024 * 1024 };

/* Replaces the C library's function. As on btrfs, the free space does not show recent writes. */
int fstatvfs(int fd, struct statvfs *out)
{
    *out = (struct statvfs){.f_frsize = MIB, .f_blocks = FREE_MIB, .f_bavail = FREE_MIB};
    return 0;
}

/* Takes one record for each permit. */
struct consumer {
    sem_t permits;
    unsigned count;
    int result;
};

static struct bytes record_of(unsigned number, uint8_t out[RECORD_BYTES])
{
    for (unsigned i = 0; i < RECORD_BYTES; i++)
        out[i] = (uint8_t)(number + i);
    return bytes_of(out, RECORD_BYTES - number);
}

static int consume(void *arg, struct bytes record)
{
    static uint8_t expected[RECORD_BYTES];
    struct consumer *c = arg;
    (void)sem_wait(&c->permits);
    return bytes_eq(record, record_of(c->count++, expected)) ? c->result : E_CORRUPT;
}

static int put(struct cli_spool *s, unsigned number)
{
    static uint8_t data[RECORD_BYTES];
    struct buf record;
    buf_init(&record, &os_heap, RECORD_BYTES);
    assert_int_equal(buf_put_bytes(&record, record_of(number, data)), 0);
    const int rc = cli_spool_put(s, &record);
    buf_deinit(&record);
    return rc;
}

/* The consumer stays `lag` records behind until all are put. */
static void pass_records(unsigned lag, rlim_t file_bytes)
{
    struct consumer c = {.count = 0};
    struct rlimit old;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &old), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){file_bytes, old.rlim_max}), 0);
    (void)sem_init(&c.permits, 0, 0);
    struct cli_spool *s = cli_spool_new(&os_heap, consume, &c);
    for (unsigned i = 0; i < 2 * RECORDS + lag; i++) {
        if (i < 2 * RECORDS) (void)put(s, i);
        if (i >= lag) (void)sem_post(&c.permits);
    }
    const int rc = cli_spool_drain(s);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &old), 0);
    assert_int_equal(rc, 0);
    assert_int_equal(c.count, 2 * RECORDS);
    cli_spool_free(s);
}

static void a_blocked_consumer_does_not_block_the_receiver(void **state)
{
    pass_records(2 * RECORDS, CLI_SPOOL_FILE_BYTES_MAX);
}

static void the_limit_counts_only_what_waits(void **state)
{
    pass_records(RING_RECORDS - 2, (rlim_t)RING_RECORDS * RECORD_BYTES);
}

static void without_a_file_the_receiver_waits(void **state)
{
    pass_records(2, 0);
}

static void the_file_takes_half_of_the_space_at_its_start(void **state)
{
    static uint8_t data[RECORD_BYTES];
    struct cli_spool *s = cli_spool_new(&os_heap, consume, NULL);
    size_t held = 0;
    while (cli_spool_hold(s, record_of(0, data)))
        held += RECORD_BYTES;
    cli_spool_free(s);
    assert_in_range(held, (FREE_MIB / 2 - 1) * MIB, FREE_MIB * MIB / 2);
}

static void an_error_ends_the_deliveries(void **state)
{
    struct consumer c = {.result = E_CLOSED};
    (void)sem_init(&c.permits, 0, 0);
    struct cli_spool *s = cli_spool_new(&os_heap, consume, &c);
    for (unsigned i = 0; i < RECORDS; i++)
        assert_int_equal(put(s, i), 0);
    (void)sem_post(&c.permits);
    assert_int_equal(cli_spool_drain(s), E_CLOSED);
    assert_int_equal(put(s, 0), E_CLOSED);
    assert_int_equal(cli_spool_drain(s), E_CLOSED);
    assert_int_equal(c.count, 1);
    cli_spool_free(s);
}

static void hold_and_flush(struct test_heap *h, void *arg)
{
    static uint8_t data[RECORD_BYTES];
    struct cli_out out;
    FILE *file = tmpfile();
    assert_non_null(file);
    cli_out_init(&out, &h->alloc, fileno(file));
    out.closer = "}";
    cli_out_hold(&out);
    cli_put_bytes(&out, record_of(0, data));
    const int rc = cli_out_flush(&out);
    assert_true(rc == E_NOMEM || (rc == 0 && lseek(out.fd, 0, SEEK_END) == RECORD_BYTES));
    cli_out_deinit(&out);
    (void)fclose(file);
}

static void held_output_is_whole_or_reports_a_failed_allocation(void **state)
{
    assert_true(test_heap_every_failure(hold_and_flush, NULL) > 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_blocked_consumer_does_not_block_the_receiver),
        cmocka_unit_test(the_limit_counts_only_what_waits),
        cmocka_unit_test(without_a_file_the_receiver_waits),
        cmocka_unit_test(the_file_takes_half_of_the_space_at_its_start),
        cmocka_unit_test(an_error_ends_the_deliveries),
        cmocka_unit_test(held_output_is_whole_or_reports_a_failed_allocation),
    };
    return cmocka_run_group_tests_name("cli_spool", tests, NULL, NULL);
}
