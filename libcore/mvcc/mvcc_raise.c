/* The rows of a raised revision (mvcc/raise.h). */
#include "mvcc/mvcc_int.h"
#include "mvcc/raise.h"

int mvcc_raise_rows(int64_t revision, mvcc_raise_put put, void *arg)
{
    ASSERT(revision > 1);
    uint8_t raw[REV_KEY_TOMB_BYTES];
    const struct bytes key = mvcc__rev_key(revision, 0, false, raw);
    const int rc = put(arg, TABLE_KEY, key, bytes_str(""));
    return rc < 0 ? rc : put(arg, TABLE_META, bytes_str("scheduledCompactRev"), key);
}

struct writing {
    const struct backend *backend;
    struct backend_tx *tx;
    struct errmsg *em;
};

static int put_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    const struct writing *w = arg;
    return w->backend->put(w->tx, t, key, value, w->em);
}

int mvcc_raise(const struct backend *b, int64_t revision, struct errmsg *em)
{
    struct writing w = {.backend = b, .em = em};
    int rc = b->begin(b->arg, &w.tx, em);
    if (rc < 0) return rc;
    rc = mvcc_raise_rows(revision, put_row, &w);
    if (rc == 0) return b->commit(w.tx, em);
    b->abort(w.tx);
    return rc;
}

bool mvcc_is_freshly_raised(const struct backend *b, struct backend_read *r, int64_t revision)
{
    uint8_t raw[REV_KEY_TOMB_BYTES];
    const struct bytes key = mvcc__rev_key(revision, 0, false, raw);
    struct bytes value;
    if (b->get(r, TABLE_KEY, key, &value) < 0 || value.len > 0) return false;
    const int rc = b->get(r, TABLE_META, bytes_str("finishedCompactRev"), &value);
    return rc == E_NOTFOUND || (rc == 0 && !bytes_eq(value, key));
}
