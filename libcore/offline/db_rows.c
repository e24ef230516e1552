/* Rows of table `key`; see db_rows.h. */
#include "offline/db_rows.h"

#include <sodium.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "os/rand.h"

enum { HASH_BYTES = 10, NUMBER_BYTES = 8, RECORD_BYTES = HASH_BYTES + NUMBER_BYTES };
enum { FLAG_TOMB = 1, FLAG_ENDS = 2, FLAG_BITS = 2 };

_Static_assert(sizeof(((struct offline__newest *)NULL)->secret) ==
                   crypto_shorthash_siphashx24_KEYBYTES,
               "the secret is a key of SipHash");

/* --- revisions ------------------------------------------------------------------------------------------ */

int offline__rev_parse(struct bytes key, struct offline__rev *out)
{
    bool tomb = key.len == OFFLINE_REV_TOMB_BYTES;
    if (key.len != OFFLINE_REV_BYTES && !tomb) return E_CORRUPT;
    if (key.data[8] != '_' || (tomb && key.data[17] != 't')) return E_CORRUPT;
    uint64_t main = endian_load_be64(key.data);
    if (main > INT64_MAX) return E_CORRUPT;
    *out = (struct offline__rev){(int64_t)main, endian_load_be64(key.data + 9), tomb};
    return 0;
}

struct bytes offline__rev_key(const struct offline__rev *rev, uint8_t out[OFFLINE_REV_TOMB_BYTES])
{
    endian_store_be64(out, (uint64_t)rev->main);
    out[8] = '_';
    endian_store_be64(out + 9, rev->sub);
    out[17] = 't';
    return bytes_of(out, rev->tomb ? OFFLINE_REV_TOMB_BYTES : OFFLINE_REV_BYTES);
}

int offline__row(struct bytes key, struct bytes value, struct offline__rev *rev, struct pb_kv *kv,
                 struct errmsg *em)
{
    if (offline__rev_parse(key, rev) < 0) {
        errmsg_set(em, "table key: a row's key is not a valid revision");
        return E_CORRUPT;
    }
    if (pb_kv_decode(value, kv) < 0) {
        errmsg_set(em, "table key: the row of revision %lld/%llu is not a valid KeyValue",
                   (long long)rev->main, (unsigned long long)rev->sub);
        return E_CORRUPT;
    }
    return 0;
}

/* --- table meta ------------------------------------------------------------------------------------------- */

static int meta_get(const struct offline_db *db, const char *name, uint8_t *to, size_t len,
                    bool *found, struct errmsg *em)
{
    const struct backend *b = offline_db_face(db);
    struct backend_read *r = NULL;
    struct bytes v;
    int rc = b->read_begin(b->arg, &r, em);
    if (rc < 0) return rc;
    rc = b->get(r, TABLE_META, bytes_str(name), &v);
    *found = rc == 0;
    if (rc == 0 && v.len != len) rc = E_CORRUPT;
    if (rc == 0) memcpy(to, v.data, len);
    b->read_end(r);
    if (rc < 0 && rc != E_NOTFOUND) errmsg_set(em, "table meta, %s: %s", name, err_text(rc));
    return rc == E_NOTFOUND ? 0 : rc;
}

int offline__meta_rev(const struct offline_db *db, const char *name, int64_t *out,
                      struct errmsg *em)
{
    uint8_t raw[OFFLINE_REV_BYTES] = {0};
    struct offline__rev rev = {.main = -1};
    bool found = false;
    int rc = meta_get(db, name, raw, sizeof raw, &found, em);
    if (rc == 0 && found) rc = offline__rev_parse(bytes_of(raw, sizeof raw), &rev);
    if (rc == E_CORRUPT) errmsg_set(em, "table meta: %s is not a valid revision", name);
    if (rc == 0) *out = rev.main;
    return rc;
}

int offline__meta_u64(const struct offline_db *db, const char *name, uint64_t *out,
                      struct errmsg *em)
{
    uint8_t raw[8] = {0};
    bool found = false;
    int rc = meta_get(db, name, raw, sizeof raw, &found, em);
    if (rc == 0) *out = endian_load_be64(raw);
    return rc;
}

int64_t offline__revision(const struct offline__marks *marks, int64_t last_row)
{
    const int64_t revision = marks->compacted > last_row ? marks->compacted : last_row;
    return revision > 1 ? revision : 1;
}

int offline__marks_read(const struct offline_db *db, struct offline__marks *out, struct errmsg *em)
{
    int rc = offline__meta_rev(db, "finishedCompactRev", &out->finished, em);
    if (rc == 0) rc = offline__meta_rev(db, "scheduledCompactRev", &out->scheduled, em);
    if (rc < 0) return rc;
    out->compacted = out->scheduled > out->finished ? out->scheduled : out->finished;
    return 0;
}

/* --- the newest rows ---------------------------------------------------------------------------------------- */

int offline__newest_init(struct offline__newest *n, const struct offline_opts *o, struct errmsg *em)
{
    os_rand.fill(os_rand.arg, n->secret, sizeof n->secret);
    n->sort = NULL;
    return offline_sort_new(o, 0, &n->sort, em);
}

void offline__newest_deinit(struct offline__newest *n)
{
    offline_sort_free(n->sort);
    n->sort = NULL;
}

void offline__key_hash(const struct offline__newest *n, struct bytes key, uint8_t out[16])
{
    (void)crypto_shorthash_siphashx24(out, key.data, key.len, n->secret);
}

int offline__newest_put(struct offline__newest *n, struct bytes key, uint64_t row, bool tomb,
                        bool ends, struct errmsg *em)
{
    uint8_t record[crypto_shorthash_siphashx24_BYTES + NUMBER_BYTES];
    offline__key_hash(n, key, record);
    uint64_t flags = (tomb ? FLAG_TOMB : 0) | (ends ? FLAG_ENDS : 0);
    endian_store_be64(record + HASH_BYTES, row << FLAG_BITS | flags);
    return offline_sort_put(n->sort, bytes_of(record, RECORD_BYTES), em);
}

int offline__newest_each(struct offline__newest *n, offline__newest_fn fn, void *arg,
                         struct errmsg *em)
{
    uint8_t hash[HASH_BYTES] = {0};
    uint64_t number = 0;
    bool any = false, ended = false;
    struct bytes r;
    int rc = offline_sort_end(n->sort, em);
    while (rc == 0) {
        rc = offline_sort_next(n->sort, &r, em);
        if (rc < 0) break;
        if (any && memcmp(hash, r.data, HASH_BYTES) != 0) {
            rc = fn(arg, number >> FLAG_BITS, (number & FLAG_TOMB) != 0, ended);
            ended = false;
        }
        memcpy(hash, r.data, HASH_BYTES);
        number = endian_load_be64(r.data + HASH_BYTES);
        ended = ended || (number & FLAG_ENDS) != 0;
        any = true;
    }
    if (rc != E_NOTFOUND) return rc;
    return any ? fn(arg, number >> FLAG_BITS, (number & FLAG_TOMB) != 0, ended) : 0;
}
