/* Any rows in any table, loaded as a start loads them. They may be refused, but nothing may crash
 * or leak. The input is a list of rows: the table, the key and the value, the last two each after
 * a byte with its length. */
#ifndef TEST_FUZZ_STORE_ROWS_H
#define TEST_FUZZ_STORE_ROWS_H

#include "base/assert.h"
#include "base/err.h"
#include "fake_backend.h"
#include "storage/tables.h"
#include "test_heap.h"

static inline struct bytes take_counted(struct bytes *in)
{
    if (in->len == 0) return *in;
    size_t len = in->data[0] < in->len ? in->data[0] : in->len - 1;
    struct bytes taken = bytes_of(in->data + 1, len);
    *in = bytes_of(taken.data + len, in->len - 1 - len);
    return taken;
}

static inline void fill_store(struct fake_backend *store, struct bytes in)
{
    while (in.len > 0) {
        enum table t = (enum table)(in.data[0] % TABLE_COUNT);
        in = bytes_of(in.data + 1, in.len - 1);
        struct bytes key = take_counted(&in);
        struct bytes value = take_counted(&in);
        if (key.len > 0) fake_backend_set(store, t, key, value);
    }
}

static inline int load_table(struct storage_load *load, const struct backend *b, enum table t,
                             struct errmsg *em)
{
    struct backend_read *read = NULL;
    struct backend_cursor *cursor = NULL;
    struct bytes key;
    struct bytes value;
    int rc = b->read_begin(b->arg, &read, em);
    if (rc == 0) rc = b->cursor_open(read, t, &cursor);
    ASSERT(rc == 0);
    for (int at = b->seek(cursor, BYTES_EMPTY, &key, &value); at == 0 && rc == 0;
         at = b->next(cursor, &key, &value))
        rc = storage_load_row(load, t, key, value, em);
    b->cursor_close(cursor);
    b->read_end(read);
    return rc;
}

static inline void unlocked(void *arg)
{
}

static inline void check_store_rows(struct bytes in)
{
    static const struct rwlock lock = {unlocked, unlocked, unlocked, unlocked, NULL};
    struct test_heap heap;
    struct fake_backend store;
    struct storage_load load;
    struct storage_state state;
    struct errmsg em = {""};
    test_heap_init(&heap);
    fake_backend_init(&store);
    fill_store(&store, in);
    const struct storage_load_opts opts = {
        .mvcc = {.alloc = &heap.alloc, .index_lock = &lock, .backend = &store.face},
        .heartbeat_ms = 100,
        .election_ms = 1000};
    int rc = storage_load_begin(&load, &opts, &state);
    for (enum table t = 0; t < TABLE_COUNT && rc == 0; t++)
        rc = load_table(&load, &store.face, t, &em);
    if (rc == 0) rc = storage_load_end(&load, &em);
    if (rc == 0) rc = storage_state_check(&state, &em);
    ASSERT(rc == 0 || em.text[0] != '\0');
    storage_load_deinit(&load);
    storage_state_deinit(&state);
    mvcc_free(load.mvcc);
    lease_free(load.leases);
    fake_backend_deinit(&store);
    ASSERT(heap.live_blocks == 0);
}

#endif
