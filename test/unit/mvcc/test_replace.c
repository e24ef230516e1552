/* Replacing the store while other threads read it. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
/* cmocka wants these before it. */
#include <cmocka.h>

#include "base/err.h"
#include "fake_backend.h"
#include "mvcc/replace.h"
#include "mvcc/view.h"
#include "plain_heap.h"

enum { STORES = 200, READERS = 2 };

static void lock(void *arg)
{
    pthread_mutex_lock(arg);
}

static void unlock(void *arg)
{
    pthread_mutex_unlock(arg);
}

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static const struct rwlock index_lock = {lock, unlock, lock, unlock, &mutex};
static struct fake_backend backend;
static struct mvcc *stores[STORES];
static atomic_bool done;
static atomic_uint wrong;

/* Store number `n` has the key "a" at revision n + 2. */
static struct mvcc *store_of(int n)
{
    const struct mvcc_opts opts = {
        .alloc = &plain_heap, .index_lock = &index_lock, .backend = &backend.face};
    struct mvcc *m = NULL;
    assert_int_equal(mvcc_open(&opts, &m, NULL), 0);
    for (int i = 0; i <= n; i++) {
        mvcc_entry_begin(m);
        assert_int_equal(mvcc_write_put(m, bytes_str("a"), bytes_str("v"), 0, NULL), 0);
        mvcc_entry_seal(m, (uint64_t)i + 1, 1);
    }
    return m;
}

static void *read_on(void *arg)
{
    int64_t last = 0;
    while (!atomic_load(&done)) {
        struct mvcc_view view;
        struct mvcc_row row;
        struct bytes kv;
        if (mvcc_view_open(stores[0], 0, &view) < 0) abort();
        bool right = mvcc_view_get(&view, bytes_str("a"), &row) == 0 && row.mod == view.rev &&
                     mvcc_view_kv(&view, &row, &kv, NULL) == 0 && view.rev >= last;
        atomic_fetch_add(&wrong, !right);
        last = view.rev;
        mvcc_view_close(&view);
    }
    return NULL;
}

static void readers_see_each_store_whole_and_in_order(void **state)
{
    pthread_t readers[READERS];
    bool released[STORES] = {false};
    fake_backend_init(&backend);
    stores[0] = store_of(0);
    for (int i = 0; i < READERS; i++)
        assert_int_equal(pthread_create(&readers[i], NULL, read_on, NULL), 0);
    for (int n = 1; n < STORES; n++) {
        stores[n] = store_of(n);
        mvcc_replace(stores[0], stores[n]);
        for (int old = 0; old < n; old++) {
            if (released[old] || !mvcc_unused(stores[old])) continue;
            mvcc_release(stores[old]);
            released[old] = true;
        }
    }
    atomic_store(&done, true);
    for (int i = 0; i < READERS; i++)
        pthread_join(readers[i], NULL);
    assert_int_equal(atomic_load(&wrong), 0);
    assert_int_equal(mvcc_revision(stores[0]), STORES + 1);
    for (int n = 0; n < STORES; n++)
        mvcc_free(stores[n]);
    fake_backend_deinit(&backend);
}

static void a_hold_keeps_its_store_in_use(void **state)
{
    struct mvcc_hold hold;
    fake_backend_init(&backend);
    struct mvcc *old = store_of(0);
    struct mvcc *fresh = store_of(1);
    assert_int_equal(mvcc_hold_open(old, &hold), 0);
    mvcc_replace(old, fresh);
    assert_false(mvcc_unused(old));
    mvcc_hold_close(&hold);
    assert_int_equal(mvcc_hold_open(old, &hold), 0); /* on the new one */
    assert_true(mvcc_unused(old));
    mvcc_hold_close(&hold);
    mvcc_free(old);
    mvcc_free(fresh);
    fake_backend_deinit(&backend);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(readers_see_each_store_whole_and_in_order),
        cmocka_unit_test(a_hold_keeps_its_store_in_use),
    };
    return cmocka_run_group_tests_name("mvcc replacement", tests, NULL, NULL);
}
