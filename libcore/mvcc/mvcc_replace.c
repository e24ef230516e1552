/* Replacing the store (mvcc/replace.h).
 *
 * The protocol is that of compaction. A reader takes its pin and then checks for a successor under
 * the index lock; the writer sets the successor under the lock and then checks the pins. So either
 * the reader moves on to the successor, or the old store is seen to be in use. */
#include "mvcc/mvcc_int.h"
#include "mvcc/replace.h"

/* Above every revision, so that a hold never blocks a compaction. */
#define HOLD_REV (INT64_MAX / 2)

void mvcc_replace(struct mvcc *first, struct mvcc *fresh)
{
    struct mvcc *old = mvcc__newest(first);
    ASSERT(!old->in_entry);
    ASSERT(old->job == NULL);
    ASSERT(fresh->load == NULL);
    ASSERT(fresh->lock.arg == old->lock.arg);
    mvcc__write_lock(old);
    atomic_store(&old->successor, fresh);
    atomic_store(&first->successor, fresh);
    mvcc__write_unlock(old);
}

bool mvcc_unused(struct mvcc *old)
{
    ASSERT(atomic_load(&old->successor) != NULL);
    return !mvcc__pins_taken(old);
}

void mvcc_release(struct mvcc *old)
{
    ASSERT(atomic_load(&old->successor) != NULL);
    ASSERT(old->read == NULL);
    mvcc__tree_free(&old->tree);
    mvcc__sums_free(old);
    mvcc__stretches_deinit(&old->stretches);
    mvcc__pair_unref(old->pair);
    mvcc__pair_unref(old->next_pair);
    old->pair = NULL;
    old->next_pair = NULL;
}

int mvcc_hold_open(struct mvcc *m, struct mvcc_hold *out)
{
    ASSERT(out != NULL);
    for (;;) {
        m = mvcc__newest(m);
        struct mvcc_pin *pin = mvcc__pin_take(m, HOLD_REV);
        if (pin == NULL) return E_NOMEM;
        mvcc__read_lock(m);
        bool replaced = atomic_load(&m->successor) != NULL;
        mvcc__read_unlock(m);
        if (!replaced) {
            *out = (struct mvcc_hold){m->backend, pin, m};
            return 0;
        }
        mvcc__pin_drop(pin);
    }
}

int mvcc_hold_keep(struct mvcc *m, int64_t rev, struct mvcc_hold *h)
{
    ASSERT(rev >= -1);
    if (h->pin == NULL || h->store != mvcc__newest(m) || mvcc__pin_broken(h->pin)) {
        mvcc_hold_close(h);
        int rc = mvcc_hold_open(m, h);
        if (rc < 0) return rc;
    }
    mvcc__pin_move(h->pin, rev);
    return 0;
}

const void *mvcc_identity(const struct mvcc *m)
{
    return mvcc__newest(m);
}

void mvcc_hold_close(struct mvcc_hold *h)
{
    ASSERT(h != NULL);
    if (h->pin != NULL) mvcc__pin_drop(h->pin);
    h->pin = NULL;
}
