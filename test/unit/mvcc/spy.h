/* Lies between a kit and its backend: notes the searches, leaves the values out of brief rows as a
 * store does that compresses, and plays the faults of a disk. */
#ifndef TEST_UNIT_MVCC_SPY_H
#define TEST_UNIT_MVCC_SPY_H

#include "mvcc_kit.h"

#include "base/crc32c.h"

#define APPEND(text, ...)                                                                          \
    (void)snprintf((text) + strlen(text), sizeof(text) - strlen(text), __VA_ARGS__)

static struct spy {
    struct backend inner;
    char calls[128];                     /* such as "verified seek8 " */
    char damage[128];                    /* that was reported */
    size_t steps;                        /* of cursors */
    int64_t damaged_from, damaged_until; /* rows of these revisions are E_CORRUPT */
    int64_t misleads_from, misleads_to;  /* where a search for such a revision ends */
    int64_t outdated;                    /* a cursor finds the revision before in its place */
    bool is_brief;
    struct bytes whole; /* of the latest row */
    struct backend_brief row;
    uint8_t fields[64];
} spy;

static inline int64_t spy_rev(struct bytes key)
{
    return key.len < REV_KEY_BYTES ? 0 : (int64_t)endian_load_be64(key.data);
}

static inline int spy_row(int rc, const struct bytes *key, struct bytes *value, bool brief)
{
    struct pb_kv kv;
    if (rc < 0) return rc;
    if (spy_rev(*key) >= spy.damaged_from && spy_rev(*key) < spy.damaged_until) return E_CORRUPT;
    spy.whole = *value;
    spy.row = backend_brief_of(*value);
    if (!brief || pb_kv_decode(*value, &kv) < 0 || kv.value.len == 0) return 0;
    kv.value = BYTES_EMPTY;
    *value = spy.row.bytes =
        bytes_of(spy.fields, (size_t)(pb_kv_write(&kv, spy.fields) - spy.fields));
    spy.row.whole_crc = crc32c(spy.whole);
    spy.row.in_place = false;
    return 0;
}

static inline int spy_seek(struct backend_cursor *c, struct bytes at, struct bytes *k,
                           struct bytes *v)
{
    uint8_t room[REV_KEY_TOMB_BYTES];
    APPEND(spy.calls, "seek%d ", (int)spy_rev(at));
    if (spy_rev(at) >= spy.misleads_from) at = mvcc__rev_key(spy.misleads_to, 0, false, room);
    return spy_row(spy.inner.seek(c, at, k, v), k, v, spy.is_brief);
}

static inline int spy_next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    uint8_t room[REV_KEY_TOMB_BYTES];
    struct bytes unwanted[2];
    k = k != NULL ? k : &unwanted[0];
    v = v != NULL ? v : &unwanted[1];
    spy.steps++;
    int rc = spy.inner.next(c, k, v);
    if (rc == 0 && spy_rev(*k) == spy.outdated)
        rc = spy.inner.seek(c, mvcc__rev_key(spy.outdated - 1, 0, false, room), k, v);
    return spy_row(rc, k, v, spy.is_brief);
}

static inline int spy_get_brief(struct backend_read *r, struct bytes key, enum backend_need need,
                                struct backend_brief *out)
{
    struct bytes value = BYTES_EMPTY;
    const int rc = spy_row(spy.inner.get(r, TABLE_KEY, key, &value), &key, &value, true);
    if (rc == 0) *out = spy.row;
    return rc;
}

static inline int spy_cursor_open(struct backend_read *r, enum table t, struct backend_cursor **out)
{
    spy.is_brief = false;
    return spy.inner.cursor_open(r, t, out);
}

static inline void spy_cursor_brief(struct backend_cursor *c, enum backend_need need,
                                    const struct backend_brief **current)
{
    APPEND(spy.calls, need == BACKEND_NEED_VERIFIED ? "verified " : "brief ");
    spy.is_brief = true;
    *current = &spy.row;
}

static inline void spy_damaged(struct backend_read *r, const char *what)
{
    APPEND(spy.damage, "%s", what);
}

static inline void spy_on(struct kit *k)
{
    struct backend *b = &k->backend.face;
    spy = (struct spy){.inner = *b, .misleads_from = INT64_MAX, .outdated = -1};
    b->seek = spy_seek;
    b->next = spy_next;
    b->get_brief = spy_get_brief;
    b->cursor_open = spy_cursor_open;
    b->cursor_brief = spy_cursor_brief;
    b->damaged = spy_damaged;
}

/* Removes a row behind the store's back. */
static inline void lose_row(struct kit *k, int64_t main, uint32_t sub, bool tomb)
{
    const struct backend *b = &k->backend.face;
    struct backend_tx *tx = NULL;
    uint8_t room[REV_KEY_TOMB_BYTES];
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    assert_int_equal(b->del(tx, TABLE_KEY, mvcc__rev_key(main, sub, tomb, room), NULL), 0);
    assert_int_equal(b->commit(tx, NULL), 0);
}

#endif
