/* What the message of a snapshot says about the store that follows it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/endian.h"
#include "base/err.h"
#include "fake_backend.h"
#include "storage/transfer.h"
#include "test_heap.h"

static void set_number(struct fake_backend *b, const char *name, uint64_t value)
{
    uint8_t data[8];
    endian_store_be64(data, value);
    fake_backend_set(b, TABLE_META, bytes_str(name), bytes_of(data, sizeof data));
}

static void a_store_of_a_later_term_than_the_leaders_is_not_sent(void **state)
{
    struct test_heap heap;
    struct fake_backend b;
    struct backend_read *read = NULL;
    struct raft_snapshot snapshot = {.meta = {.index = 10, .term = 2}};
    struct raft_message m = {.type = RAFT_MSG_SNAP, .term = 2, .snapshot = &snapshot};
    test_heap_init(&heap);
    fake_backend_init(&b);
    set_number(&b, "consistent_index", 12);
    set_number(&b, "term", 3);
    assert_int_equal(b.face.read_begin(b.face.arg, &read, NULL), 0);
    assert_int_equal(storage_describe(&b.face, read, &heap.alloc, &m, NULL), E_AGAIN);
    m.term = 3;
    assert_int_equal(storage_describe(&b.face, read, &heap.alloc, &m, NULL), 0);
    assert_int_equal(snapshot.meta.index, 12);
    assert_int_equal(snapshot.meta.term, 3);
    rcbuf_unref(snapshot.data);
    b.face.read_end(read);
    fake_backend_deinit(&b);
    test_heap_check_empty(&heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_store_of_a_later_term_than_the_leaders_is_not_sent),
    };
    return cmocka_run_group_tests_name("storage transfer", tests, NULL, NULL);
}
