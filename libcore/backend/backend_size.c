/* The size of the store, as quotas and status see it.
 *
 * LMDB counts pages up to the last one used, and those of each table; the rest are free. The free
 * list is not read, since every commit asks. The answer is kept for the transaction it belongs
 * to. */
#include "backend/backend_int.h"
#include "base/assert.h"
#include "base/err.h"

enum { META_PAGES = 2 };

static int add_pages(MDB_txn *txn, MDB_dbi dbi, uint64_t *pages)
{
    MDB_stat st;
    int rc = mdb_stat(txn, dbi, &st);
    if (rc == 0) *pages += st.ms_branch_pages + st.ms_leaf_pages + st.ms_overflow_pages;
    return rc;
}

int backend__count_used(MDB_txn *txn, const MDB_dbi dbi[TABLE_COUNT], uint64_t *pages)
{
    *pages = META_PAGES;
    int rc = add_pages(txn, BACKEND_FREE_DBI, pages);
    if (rc == 0) rc = add_pages(txn, BACKEND_MAIN_DBI, pages);
    for (unsigned t = 0; rc == 0 && t < TABLE_COUNT; t++)
        rc = add_pages(txn, dbi[t], pages);
    return rc;
}

static bool cached(struct backend_lmdb *b, uint64_t txn_id, struct backend_size *out)
{
    if (atomic_flag_test_and_set_explicit(&b->size_busy, memory_order_acquire)) return false;
    bool hit = b->size_txn_id == txn_id;
    if (hit) *out = b->size;
    atomic_flag_clear_explicit(&b->size_busy, memory_order_release);
    return hit;
}

static void keep(struct backend_lmdb *b, uint64_t txn_id, const struct backend_size *s)
{
    if (atomic_flag_test_and_set_explicit(&b->size_busy, memory_order_acquire)) return;
    b->size_txn_id = txn_id;
    b->size = *s;
    atomic_flag_clear_explicit(&b->size_busy, memory_order_release);
}

void backend__size_forget(struct backend_lmdb *b)
{
    while (atomic_flag_test_and_set_explicit(&b->size_busy, memory_order_acquire)) {}
    b->size_txn_id = 0;
    atomic_flag_clear_explicit(&b->size_busy, memory_order_release);
}

static int measure(struct backend_read *r, uint64_t last_page, struct backend_size *out)
{
    MDB_stat st;
    struct tally tally = {0};
    uint64_t used = 0;
    int rc = mdb_env_stat(r->env, &st);
    if (rc == 0) rc = backend__count_used(r->txn, r->store->dbi, &used);
    if (rc != 0) return backend__error(rc, "backend size", NULL);
    if (used > last_page + 1) return E_CORRUPT;
    if (backend__env_format(r->env) >= 2 && backend__read_tally(r, &tally) < 0) return E_CORRUPT;
    uint64_t plain = tally_plain_bytes(&tally);
    out->total_bytes = (last_page + 1) * st.ms_psize;
    out->in_use_bytes = used * st.ms_psize;
    out->plain_bytes = plain > out->in_use_bytes ? plain : out->in_use_bytes;
    return 0;
}

/* One attempt: E_AGAIN when a commit came between the two looks at the state. */
static int size_once(struct backend_lmdb *b, struct backend_size *out)
{
    struct backend_read *r = NULL;
    int rc = backend__read_begin(b, &r, NULL);
    if (rc < 0) return rc;
    uint64_t txn_id = mdb_txn_id(r->txn);
    if (!cached(b, txn_id, out)) {
        MDB_envinfo info;
        rc = backend__error(mdb_env_info(r->env, &info), "backend size", NULL);
        if (rc == 0 && info.me_last_txnid != txn_id) rc = E_AGAIN;
        if (rc == 0) rc = measure(r, info.me_last_pgno, out);
        if (rc == 0) keep(b, txn_id, out);
    }
    backend__read_end(r);
    return rc;
}

int backend__size(void *arg, struct backend_size *out)
{
    struct backend_lmdb *b = arg;
    struct backend_size s;
    int rc = E_AGAIN;
    while (rc == E_AGAIN)
        rc = size_once(b, &s); /* commits are milliseconds apart, this is not */
    if (rc == 0) *out = s;
    return rc;
}
