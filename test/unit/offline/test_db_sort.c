/* Sorting with little memory, on disk, and when memory or disk fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/prng.h"
#include "offline/db_sort.h"
#include "os/disk.h"
#include "os/rand.h"
#include "realdisk.h"
#include "test_heap.h"

enum { RECORDS = 3000, RECORD_BYTES_MAX = 40 };

struct place {
    char folder[REALDISK_PATH_BYTES_MAX];
    struct errmsg em;
};

static struct place place;

struct record {
    size_t len;
    uint8_t data[RECORD_BYTES_MAX];
};

static struct bytes span(const struct record *r)
{
    return bytes_of(r->data, r->len);
}

static int by_bytes(const void *a, const void *b)
{
    return bytes_cmp(span(a), span(b));
}

/* Records that share fronts, are each other's prefixes, are empty, or equal. */
static struct record *random_records(uint64_t seed, size_t front)
{
    struct prng g;
    struct record *r = calloc(RECORDS, sizeof *r);
    assert_non_null(r);
    prng_init(&g, seed);
    for (size_t i = 0; i < RECORDS; i++) {
        r[i].len = front + prng_below(&g, RECORD_BYTES_MAX - front);
        memset(r[i].data, 'f', front);
        for (size_t k = front; k < r[i].len; k++)
            r[i].data[k] = (uint8_t)(prng_below(&g, 3) * 127);
    }
    return r;
}

static uint64_t disk_bytes = UINT64_MAX;

static int write_until_full(void *arg, struct disk_file *file, uint64_t at, struct bytes data)
{
    return at + data.len > disk_bytes ? E_NOSPACE : os_disk()->write(arg, file, at, data);
}

static int sort_all(struct test_heap *heap, const struct record *in, size_t count, size_t memory,
                    const char *folder, struct record *out, size_t *runs)
{
    struct disk disk = *os_disk();
    disk.write = write_until_full;
    const struct offline_opts o = {.disk = &disk, .alloc = &heap->alloc, .temp_dir = folder};
    struct offline_sort *s = NULL;
    struct bytes got;
    int rc = offline_sort_new(&o, memory, &s, &place.em);
    for (size_t i = 0; i < count && rc == 0; i++)
        rc = offline_sort_put(s, span(&in[i]), &place.em);
    if (rc == 0) rc = offline_sort_end(s, &place.em);
    size_t n = 0;
    while (rc == 0 && (rc = offline_sort_next(s, &got, &place.em)) == 0) {
        assert_true(n < count && got.len <= RECORD_BYTES_MAX);
        out[n].len = got.len;
        if (got.len > 0) memcpy(out[n].data, got.data, got.len);
        n++;
    }
    if (rc == E_NOTFOUND) {
        rc = 0;
        assert_int_equal(n, count);
        assert_int_equal(offline_sort_count(s), count);
        if (runs != NULL) *runs = offline_sort_runs(s);
    }
    offline_sort_free(s);
    return rc;
}

static int nothing_there(void *arg, const char *name)
{
    (void)arg;
    fail_msg("%s stayed behind", name);
    return 0;
}

static void sorts_with_any_memory(void **state)
{
    (void)state;
    struct test_heap heap;
    struct record *out = calloc(RECORDS, sizeof *out);
    assert_non_null(out);
    test_heap_init(&heap);
    static const size_t memories[] = {0, 1 << 20, 20000, 4096, 256};
    for (size_t m = 0; m < sizeof memories / sizeof *memories; m++) {
        for (size_t front = 0; front < 20; front += 19) {
            struct record *in = random_records(m + 1, front);
            size_t runs = 99, count = memories[m] == 256 ? 300 : RECORDS;
            assert_int_equal(sort_all(&heap, in, count, memories[m], place.folder, out, &runs), 0);
            assert_true(memories[m] == 0 || memories[m] > 100000 ? runs == 0 : runs > 3);
            qsort(in, count, sizeof *in, by_bytes);
            for (size_t i = 0; i < count; i++)
                assert_true(bytes_eq(span(&in[i]), span(&out[i])));
            free(in);
        }
    }
    test_heap_check_empty(&heap);
    free(out);
    const struct disk *d = os_disk();
    assert_int_equal(d->list(d->arg, place.folder, nothing_there, NULL), 0);
}

enum { PATH_LEVELS = 13, PATHS = 1 << PATH_LEVELS, NAME_BYTES = 9 };

/* Each bit of `n` is a name that is longer than a head, so heads are equal at every level. */
static struct bytes path_of(size_t n, uint8_t out[PATH_LEVELS * NAME_BYTES])
{
    for (size_t i = 0; i < PATH_LEVELS; i++)
        memset(out + i * NAME_BYTES, (int)(n >> (PATH_LEVELS - 1 - i) & 1), NAME_BYTES);
    return bytes_of(out, (size_t)PATH_LEVELS * NAME_BYTES);
}

static void deep_paths_are_sorted_from_any_order(void **state)
{
    static const size_t steps[] = {1, PATHS - 1, 2741}; /* each is odd, and so meets every path */
    struct test_heap heap;
    uint8_t path[PATH_LEVELS * NAME_BYTES];
    struct bytes got;
    test_heap_init(&heap);
    const struct offline_opts o = {.disk = os_disk(), .alloc = &heap.alloc};
    for (size_t k = 0; k < sizeof steps / sizeof *steps; k++) {
        struct offline_sort *s = NULL;
        assert_int_equal(offline_sort_new(&o, 0, &s, NULL), 0);
        for (size_t i = 0; i < PATHS; i++)
            assert_int_equal(offline_sort_put(s, path_of(i * steps[k] % PATHS, path), NULL), 0);
        assert_int_equal(offline_sort_end(s, NULL), 0);
        for (size_t i = 0; i < PATHS; i++) {
            assert_int_equal(offline_sort_next(s, &got, NULL), 0);
            assert_true(bytes_eq(got, path_of(i, path)));
        }
        offline_sort_free(s);
    }
    test_heap_check_empty(&heap);
}

static void nothing_is_nothing(void **state)
{
    (void)state;
    struct test_heap heap;
    test_heap_init(&heap);
    assert_int_equal(sort_all(&heap, NULL, 0, 0, place.folder, NULL, NULL), 0);
    test_heap_check_empty(&heap);
}

static void a_record_that_never_fits_is_refused(void **state)
{
    (void)state;
    struct test_heap heap;
    test_heap_init(&heap);
    const struct offline_opts o = {
        .disk = os_disk(), .alloc = &heap.alloc, .temp_dir = place.folder};
    struct offline_sort *s = NULL;
    uint8_t big[300] = {0};
    struct bytes got;
    assert_int_equal(offline_sort_new(&o, 256, &s, &place.em), 0);
    assert_int_equal(offline_sort_put(s, bytes_of(big, sizeof big), &place.em), E_TOOBIG);
    assert_int_equal(offline_sort_put(s, bytes_str("fits"), &place.em), 0);
    assert_int_equal(offline_sort_end(s, &place.em), 0);
    assert_int_equal(offline_sort_next(s, &got, &place.em), 0);
    assert_true(bytes_eq(got, bytes_str("fits")));
    offline_sort_free(s);
    test_heap_check_empty(&heap);
}

static void expect_sorted(const char *folder, size_t repeats, size_t memory)
{
    const size_t count = repeats * RECORDS;
    struct test_heap heap;
    struct record *some = random_records(7, 0);
    struct record *in = calloc(count, sizeof *in), *out = calloc(count, sizeof *out);
    for (size_t i = 0; i < count; i++)
        in[i] = some[i % RECORDS];
    test_heap_init(&heap);
    assert_int_equal(sort_all(&heap, in, count, memory, folder, out, NULL), 0);
    qsort(in, count, sizeof *in, by_bytes);
    for (size_t i = 0; i < count; i++)
        assert_true(bytes_eq(span(&in[i]), span(&out[i])));
    test_heap_check_empty(&heap);
    free(some);
    free(in);
    free(out);
}

static void memory_takes_what_the_disk_does_not(void **state)
{
    expect_sorted("/nonexistent", 1, 4096);
    disk_bytes = 300000; /* ends within the first run, after its first write */
    expect_sorted(place.folder, 20, 1 << 20);
    disk_bytes = UINT64_MAX;
}

struct failing {
    const struct record *in;
    struct record *out;
    size_t memory;
};

static void sort_in(struct test_heap *heap, void *arg)
{
    const struct failing *f = arg;
    int rc = sort_all(heap, f->in, 400, f->memory, place.folder, f->out, NULL);
    assert_true(rc == 0 || rc == E_NOMEM);
}

static void running_out_of_memory_leaves_nothing(void **state)
{
    (void)state;
    struct record *in = random_records(9, 0), *out = calloc(RECORDS, sizeof *out);
    struct failing f = {in, out, 4096};
    assert_true(test_heap_every_failure(sort_in, &f) > 10);
    f.memory = 0;
    assert_true(test_heap_every_failure(sort_in, &f) > 2);
    free(in);
    free(out);
}

static int set_up(void **state)
{
    (void)state;
    realdisk_folder("sort", place.folder);
    return os_rand_init();
}

static int tear_down(void **state)
{
    (void)state;
    realdisk_remove(place.folder);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sorts_with_any_memory),
        cmocka_unit_test(deep_paths_are_sorted_from_any_order),
        cmocka_unit_test(nothing_is_nothing),
        cmocka_unit_test(a_record_that_never_fits_is_refused),
        cmocka_unit_test(memory_takes_what_the_disk_does_not),
        cmocka_unit_test(running_out_of_memory_leaves_nothing),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
