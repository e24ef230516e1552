/* The ticket of a rejoin, and setting old data aside, with a power loss after each operation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include <stdio.h>

#include "base/err.h"
#include "simdisk.h"
#include "storage/rejoin.h"
#include "test_heap.h"

static const struct health_ticket TICKET = {UINT64_C(0xfedcba9876543210), true};
static const char *const SEGMENTS[] = {"w/0.wal", "w/1.wal", "w/1.wal.broken"};

static struct test_heap heap;
static struct simdisk *disk;
static struct datadir dir;
static struct wal_opts opts;
static const struct storage storage = {&dir, &opts};

static void use(struct simdisk *d)
{
    opts = (struct wal_opts){.disk = simdisk_face(d), .alloc = &heap.alloc};
}

static int begin(void **state)
{
    test_heap_init(&heap);
    disk = simdisk_new();
    use(disk);
    return datadir_init(&dir, "var/d", "w");
}

static int end(void **state)
{
    simdisk_free(disk);
    return 0;
}

static void put_old_data(void)
{
    simdisk_settle(disk);
    simdisk_put_file(disk, dir.db, bytes_str("store"));
    for (size_t i = 0; i < sizeof SEGMENTS / sizeof *SEGMENTS; i++)
        simdisk_put_file(disk, SEGMENTS[i], bytes_str("segment"));
}

static bool is_aside(struct simdisk *d, const char *path, const char *inside)
{
    int found = 0;
    for (int generation = 1; generation <= 2; generation++) {
        char name[128];
        (void)snprintf(name, sizeof name, "%s.replaced.%d%s", path, generation, inside);
        found += simdisk_exists(d, name);
    }
    return found == 1 && !simdisk_exists(d, path);
}

static void a_ticket_is_durable_and_a_damaged_one_names_nobody(void **state)
{
    struct health_ticket read = {0};
    assert_int_equal(storage_read_ticket(&storage, &read, NULL), E_NOENT);
    assert_int_equal(storage_write_ticket(&storage, TICKET, NULL), 0);
    struct simdisk *left = simdisk_crash(disk, simdisk_op_count(disk), SIMDISK_LOST, 0);
    use(left);
    assert_int_equal(storage_read_ticket(&storage, &read, NULL), 0);
    assert_true(read.id == TICKET.id && read.voter);
    simdisk_put_file(left, "var/d/member/rejoin", bytes_str("voter fedcba987654321\n"));
    assert_int_equal(storage_read_ticket(&storage, &read, NULL), 0);
    assert_int_equal(read.id, 0);
    simdisk_free(left);
}

static void a_ticket_alone_is_deleted(void **state)
{
    assert_int_equal(storage_write_ticket(&storage, TICKET, NULL), 0);
    assert_int_equal(storage_rejoin_set_aside(&storage, NULL, NULL), 0);
    assert_false(simdisk_exists(disk, "var/d/member/rejoin"));
    assert_false(simdisk_exists(disk, "var/d/member.replaced.1"));
}

static bool snap_is_fixed(const char *path)
{
    return strcmp(path, dir.snap) == 0;
}

static void lose_power_while_setting_aside(storage_fixed_fn is_fixed)
{
    struct health_ticket read;
    put_old_data();
    assert_int_equal(storage_write_ticket(&storage, TICKET, NULL), 0);
    simdisk_settle(disk);
    assert_int_equal(storage_rejoin_set_aside(&storage, is_fixed, NULL), 0);
    for (size_t k = 0; k < 8 * (simdisk_op_count(disk) + 1); k++) {
        struct simdisk *left = simdisk_crash(disk, k / 8, SIMDISK_TORN, k);
        use(left);
        if (storage_read_ticket(&storage, &read, NULL) == 0)
            assert_int_equal(storage_rejoin_set_aside(&storage, is_fixed, NULL), 0);
        assert_true(is_fixed != NULL ? is_aside(left, dir.db, "")
                                     : is_aside(left, dir.member, "/snap/db"));
        for (size_t i = 0; i < sizeof SEGMENTS / sizeof *SEGMENTS; i++)
            assert_true(is_aside(left, SEGMENTS[i], ""));
        simdisk_free(left);
    }
}

static void after_a_power_loss_the_ticket_is_there_or_all_is_aside(void **state)
{
    lose_power_while_setting_aside(NULL);
}

static void the_same_holds_in_a_mount_point(void **state)
{
    lose_power_while_setting_aside(snap_is_fixed);
}

static void a_dead_link_and_a_strange_file_are_found_beforehand(void **state)
{
    assert_int_equal(storage_rejoin_check(&storage, snap_is_fixed, NULL), E_CONFIG);
    put_old_data();
    assert_int_equal(storage_rejoin_check(&storage, snap_is_fixed, NULL), 0);
    simdisk_settle(disk);
    simdisk_put_file(disk, "w/notes", bytes_str("text"));
    assert_int_equal(storage_rejoin_check(&storage, NULL, NULL), E_EXIST);
}

static void a_hidden_file_stays_in_the_wal_directory(void **state)
{
    put_old_data();
    simdisk_put_file(disk, "w/.keep", bytes_str("x"));
    assert_int_equal(storage_rejoin_check(&storage, NULL, NULL), 0);
    assert_int_equal(storage_rejoin_set_aside(&storage, NULL, NULL), 0);
    assert_true(simdisk_exists(disk, "w/.keep"));
}

static void neither_a_later_rejoin_nor_a_new_wal_deletes_old_data(void **state)
{
    struct storage_start st = {.storage = storage};
    struct health_rejoin_question q = {.lost = true};
    opts.segment_bytes = 4096;
    for (int round = 0; round < 2; round++) {
        put_old_data();
        assert_int_equal(storage_rejoin_set_aside(&storage, NULL, NULL), 0);
    }
    assert_int_equal(storage_create_wal(&st, 5, 6, NULL), 0);
    assert_int_equal(wal_close(st.wal, NULL), 0);
    assert_true(simdisk_exists(disk, "var/d/member.replaced.1/snap/db"));
    assert_true(simdisk_exists(disk, "var/d/member.replaced.2/snap/db"));
    assert_true(simdisk_exists(disk, "w/1.wal.broken.replaced.1"));
    assert_true(simdisk_exists(disk, "w/1.wal.broken.replaced.2"));
    storage_read_identity(&storage, &q);
    assert_true(q.ran_id == 5 && q.cluster_id == 6);
}

static void only_damage_is_beyond_repair(void **state)
{
    struct storage_start st = {.unreadable = false};
    const int others[] = {0, E_LOCKED, E_NOSPACE, E_ACCES, E_IO, E_NOMEM, E_CONFIG, E_TOOBIG};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        assert_false(storage_is_beyond_repair(&st, others[i]));
    assert_true(storage_is_beyond_repair(&st, E_WAL_CRC));
    st.unreadable = true;
    assert_true(storage_is_beyond_repair(&st, E_TOOBIG));
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {CASE(a_ticket_is_durable_and_a_damaged_one_names_nobody),
                                       CASE(a_ticket_alone_is_deleted),
                                       CASE(after_a_power_loss_the_ticket_is_there_or_all_is_aside),
                                       CASE(the_same_holds_in_a_mount_point),
                                       CASE(a_dead_link_and_a_strange_file_are_found_beforehand),
                                       CASE(a_hidden_file_stays_in_the_wal_directory),
                                       CASE(neither_a_later_rejoin_nor_a_new_wal_deletes_old_data),
                                       CASE(only_damage_is_beyond_repair)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
