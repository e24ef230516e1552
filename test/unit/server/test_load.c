/* The index is built in a thread of its own while rows are read; nothing of that shows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/endian.h"
#include "base/err.h"
#include "fake_backend.h"
#include "mvcc/view.h"
#include "os/heap.h"
#include "os/thread.h" /* the code under test starts one: this test is for TSan, too */
#include "pb/kv.h"
#include "server/load.h"

enum { FEW = 100, MANY = 20000, LONG_KEY_BYTES = 100 * 1024, SECOND_NS = 1000000000 };

struct world {
    struct fake_backend store;
    struct mvcc *mvcc;
    struct load *load;
    struct clock clock;
    struct log log;
    uint64_t now_ns, step_ns;
    unsigned lines;
};

static void no_lock(void *arg)
{
    (void)arg;
}

static const struct rwlock NO_LOCK = {no_lock, no_lock, no_lock, no_lock, NULL};

static uint64_t mono_ns(void *arg)
{
    struct world *w = arg;
    w->now_ns += w->step_ns;
    return w->now_ns;
}

static void emit(void *arg, const struct log_event *event)
{
    struct world *w = arg;
    assert_string_equal(event->msg, "reading the store");
    assert_string_equal(event->fields[0].name, "rows");
    assert_true(event->fields[0].v.u > 0);
    w->lines++;
}

static void setup(struct world *w, uint64_t step_ns)
{
    memset(w, 0, sizeof *w);
    w->step_ns = step_ns;
    w->clock = (struct clock){.mono_ns = mono_ns, .arg = w};
    w->log = (struct log){.emit = emit, .arg = w};
    fake_backend_init(&w->store);
    struct mvcc_opts o = {.alloc = &os_heap, .index_lock = &NO_LOCK, .backend = &w->store.face};
    assert_int_equal(mvcc_load_begin(&o, &w->mvcc), 0);
    assert_int_equal(load_new(w->mvcc, &os_heap, &w->clock, &w->log, &w->load), 0);
}

static void teardown(struct world *w)
{
    mvcc_free(w->mvcc);
    fake_backend_deinit(&w->store);
}

/* Row i: revision i + 2 of the key of that number, which has `key_bytes` bytes. */
static int row(struct world *w, int64_t rev, int number, size_t key_bytes, struct errmsg *em)
{
    static uint8_t kv[LONG_KEY_BYTES + 64], key[LONG_KEY_BYTES + 1];
    uint8_t name[17] = {0};
    memset(key, '0', key_bytes);
    snprintf((char *)key + key_bytes - 8, 9, "%08u", (unsigned)number % 100000000u);
    endian_store_be64(name, (uint64_t)rev);
    name[8] = '_';
    struct pb_kv d = {
        .key = bytes_of(key, key_bytes), .create_revision = rev, .mod_revision = rev, .version = 1};
    uint8_t *end = pb_kv_write(&d, kv);
    const struct backend_brief row = backend_brief_of(bytes_of(kv, (size_t)(end - kv)));
    return load_row(w->load, bytes_of(name, 17), &row, em);
}

static void rows(struct world *w, int count)
{
    for (int i = 0; i < count; i++)
        assert_int_equal(row(w, i + 2, i, 8, NULL), 0);
}

static void check_index(struct world *w, int count)
{
    struct mvcc_meta meta = {0};
    struct mvcc_view v;
    assert_int_equal(mvcc_load_end(w->mvcc, &meta, NULL), 0);
    assert_int_equal(mvcc_revision(w->mvcc), count + 1);
    assert_int_equal(mvcc_live_count(w->mvcc), count);
    assert_int_equal(mvcc_view_open(w->mvcc, 0, &v), 0);
    for (int i = 0; i < count; i++) {
        char key[12];
        struct mvcc_row found;
        snprintf(key, sizeof key, "%08d", i);
        assert_int_equal(mvcc_view_get(&v, bytes_of(key, 8), &found), 0);
        assert_int_equal(found.mod, i + 2);
    }
    mvcc_view_close(&v);
}

static void loads(int count)
{
    struct world w;
    setup(&w, 0);
    rows(&w, count);
    assert_int_equal(load_end(w.load, NULL), 0);
    check_index(&w, count);
    assert_int_equal(w.lines, 0);
    teardown(&w);
}

static void few_and_many_rows_are_in_the_index(void **state)
{
    (void)state;
    loads(0);
    loads(FEW);
    loads(MANY);
}

static void long_keys_go_through(void **state)
{
    (void)state;
    struct world w;
    struct mvcc_meta meta = {0};
    setup(&w, 0);
    for (int i = 0; i < FEW; i++)
        assert_int_equal(row(&w, i + 2, i, LONG_KEY_BYTES, NULL), 0);
    assert_int_equal(load_end(w.load, NULL), 0);
    assert_int_equal(mvcc_load_end(w.mvcc, &meta, NULL), 0);
    assert_int_equal(mvcc_live_count(w.mvcc), FEW);
    teardown(&w);
}

/* Found by the other thread, whenever that is; told at the latest at the end. */
static void a_row_out_of_order_is_told(int behind)
{
    struct world w;
    struct errmsg em = {""};
    setup(&w, 0);
    rows(&w, FEW);
    int rc = row(&w, 5, FEW, 8, &em);
    for (int i = 0; i < behind && rc == 0; i++)
        rc = row(&w, FEW + 2 + i, i, 8, &em);
    if (rc == 0) {
        rc = load_end(w.load, &em);
    } else {
        (void)load_end(w.load, NULL);
    }
    assert_int_equal(rc, E_CORRUPT);
    assert_string_equal(em.text, "table \"key\": revision 5,0 is out of order");
    teardown(&w);
}

static void a_row_out_of_order_is_told_with_and_without_a_thread(void **state)
{
    (void)state;
    a_row_out_of_order_is_told(0);
    a_row_out_of_order_is_told(MANY);
}

static void a_row_that_is_none_is_told_at_once(void **state)
{
    (void)state;
    struct world w;
    struct errmsg em = {""};
    setup(&w, 0);
    assert_int_equal(load_row(w.load, bytes_str("x"), &(struct backend_brief){0}, &em), E_CORRUPT);
    assert_int_equal(load_end(w.load, NULL), 0);
    teardown(&w);
}

/* A clock by which each 128 KiB take 0.6 s: a line behind every second look at it. */
static void a_long_load_tells_how_far_it_is(void **state)
{
    (void)state;
    struct world w;
    setup(&w, SECOND_NS / 10 * 6);
    rows(&w, MANY);
    assert_int_equal(load_end(w.load, NULL), 0);
    assert_in_range(w.lines, 3, 6);
    check_index(&w, MANY);
    teardown(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(few_and_many_rows_are_in_the_index),
        cmocka_unit_test(long_keys_go_through),
        cmocka_unit_test(a_row_out_of_order_is_told_with_and_without_a_thread),
        cmocka_unit_test(a_row_that_is_none_is_told_at_once),
        cmocka_unit_test(a_long_load_tells_how_far_it_is),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
