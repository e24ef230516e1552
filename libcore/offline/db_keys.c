/* The keys of a store at a revision; see db_keys.h.
 *
 * Two sorts one behind the other: the first puts the rows of each key beside each other, so that its newest one can be told; the
 * second holds those only, already in order, and knows how many they are.
 *
 * A record is the key with its end marked (a zero byte becomes 00 FF, the end 00 00, which keeps the order), then main and
 * sub revision and whether it is a deletion. A payload and its length follow, and sort nothing.
 *
 * Rows are in no useful order in the file, so fetching one reads and checks a page. A short row is
 * therefore carried through the sorts as the payload. */
#include "offline/db_keys.h"

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/prefix.h"
#include "offline/db_rows.h"

enum { REV_TAIL_BYTES = 17, LENGTH_BYTES = 2, KEY_BYTES_MAX = 64 << 20 };

/* Of one carried row, and of all, which the temporary files hold. Other rows are fetched. */
enum { CARRIED_ROW_BYTES_MAX = 512, CARRIED_BYTES_MAX = 512 << 20 };

struct offline_keys {
    struct offline_db *db;
    struct backend_read *read;
    struct backend_cursor
        *cursor; /* on table key: what it gives need not stay, unlike what get() gives */
    struct offline_sort *newest;
    int64_t revision;
    uint64_t count;
};

struct pick {
    const struct offline_keys_opts *o;
    int64_t wanted, last;
    size_t carried_bytes;
    struct offline_sort *all;
    struct buf record;
    struct errmsg *em;
};

/* --- records ------------------------------------------------------------------------------------------- */

static int put_key(struct buf *b, struct bytes key)
{
    int rc = 0;
    while (key.len > 0 && rc == 0) {
        const uint8_t *zero = memchr(key.data, 0, key.len);
        size_t n = zero == NULL ? key.len : (size_t)(zero - key.data);
        rc = buf_put(b, key.data, n);
        if (rc == 0 && zero != NULL) rc = buf_put(b, "\0\xFF", 2);
        if (zero != NULL) n++;
        key = bytes_of(key.data + n, key.len - n);
    }
    return rc == 0 ? buf_put(b, "\0\0", 2) : rc;
}

static int make_record(struct buf *b, struct bytes key, const struct offline__rev *rev,
                       struct bytes payload)
{
    uint8_t tail[REV_TAIL_BYTES], length[LENGTH_BYTES];
    endian_store_be64(tail, (uint64_t)rev->main);
    endian_store_be64(tail + 8, rev->sub);
    tail[16] = rev->tomb;
    endian_store_le16(length, (uint16_t)payload.len);
    buf_reset(b);
    int rc = put_key(b, key);
    if (rc == 0) rc = buf_put(b, tail, sizeof tail);
    if (rc == 0) rc = buf_put_bytes(b, payload);
    return rc == 0 ? buf_put(b, length, sizeof length) : rc;
}

static struct bytes payload_part(struct bytes record)
{
    const uint8_t *end = record.data + record.len - LENGTH_BYTES;
    const size_t len = endian_load_le16(end);
    ASSERT(record.len >= REV_TAIL_BYTES + len + LENGTH_BYTES);
    return bytes_of(end - len, len);
}

static struct bytes key_part(struct bytes record)
{
    return bytes_of(record.data,
                    (size_t)(payload_part(record).data - record.data) - REV_TAIL_BYTES);
}

static struct offline__rev rev_part(struct bytes record)
{
    const uint8_t *tail = payload_part(record).data - REV_TAIL_BYTES;
    return (struct offline__rev){(int64_t)endian_load_be64(tail), endian_load_be64(tail + 8),
                                 tail[16] != 0};
}

/* --- opening --------------------------------------------------------------------------------------------- */

bool offline_keys_in_range(const struct offline_keys_opts *o, struct bytes key)
{
    if (key.len == 0) return false; /* of the mark that `--bump-revision` leaves */
    int order = bytes_cmp(key, o->key);
    if (o->end.len == 0) return order == 0;
    if (order < 0) return false;
    bool to_last = o->end.len == 1 && o->end.data[0] == 0;
    return to_last || bytes_cmp(key, o->end) < 0;
}

static bool carries(const struct pick *p, struct bytes row)
{
    return row.len <= CARRIED_ROW_BYTES_MAX && p->carried_bytes <= CARRIED_BYTES_MAX &&
           !offline_sort_overflows(p->all);
}

static int pick_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct pick *p = arg;
    struct offline__rev rev;
    struct pb_kv kv;
    (void)t;
    int rc = offline__row(key, value, &rev, &kv, p->em);
    if (rc < 0) return rc;
    p->last = rev.main;
    if (rev.main > p->wanted || !offline_keys_in_range(p->o, kv.key)) return 0;
    if (rev.tomb || !carries(p, value)) value = BYTES_EMPTY;
    p->carried_bytes += value.len;
    rc = make_record(&p->record, kv.key, &rev, value);
    return rc == 0 ? offline_sort_put(p->all, buf_bytes(&p->record), p->em) : rc;
}

/* Puts the newest record of each key into `k->newest`, unless it is a deletion. */
static int keep_newest(struct offline_keys *k, struct pick *p)
{
    struct bytes r = BYTES_EMPTY;
    buf_reset(&p->record);
    int rc = offline_sort_end(p->all, p->em);
    while (rc == 0) {
        rc = offline_sort_next(p->all, &r, p->em);
        bool end = rc == E_NOTFOUND;
        if (rc < 0 && !end) break;
        struct bytes held = buf_bytes(&p->record);
        if (held.len > 0 && (end || !bytes_eq(key_part(held), key_part(r))) &&
            !rev_part(held).tomb) {
            int put = offline_sort_put(k->newest, held, p->em);
            if (put < 0) return put;
        }
        if (end) break;
        buf_reset(&p->record);
        rc = buf_put_bytes(&p->record, r);
    }
    if (rc != E_NOTFOUND) return rc;
    k->count = offline_sort_count(k->newest);
    return offline_sort_end(k->newest, p->em);
}

static int settle_revision(struct offline_keys *k, const struct pick *p,
                           const struct offline__marks *marks, int64_t wanted)
{
    int64_t current = p->last > marks->compacted ? p->last : marks->compacted;
    if (current < 1) current = 1;
    if (wanted > current) {
        errmsg_set(p->em, "mvcc: required revision is a future revision");
        return E_FUTURE_REV;
    }
    k->revision = wanted > 0 ? wanted : current;
    return 0;
}

static int fill(struct offline_keys *k, const struct offline_keys_opts *o, struct errmsg *em)
{
    const struct offline_opts *opts = offline_db_opts(k->db);
    struct offline__marks marks;
    struct pick p = {.o = o, .wanted = o->revision > 0 ? o->revision : INT64_MAX, .em = em};
    const struct convert_scan scan = {.row = pick_row, .arg = &p, .tables = 1U << TABLE_KEY};
    int rc = offline__marks_read(k->db, &marks, em);
    if (rc == 0 && o->revision > 0 && o->revision < marks.compacted) {
        errmsg_set(em, "mvcc: required revision has been compacted");
        rc = E_COMPACTED;
    }
    if (rc < 0) return rc;
    buf_init(&p.record, opts->alloc, (size_t)2 * KEY_BYTES_MAX);
    rc = offline_sort_new(opts, 0, &p.all, em);
    if (rc == 0) rc = offline_db_scan(k->db, &scan, em);
    if (rc == 0) rc = settle_revision(k, &p, &marks, o->revision);
    if (rc == 0) rc = offline_sort_new(opts, 0, &k->newest, em);
    if (rc == 0) rc = keep_newest(k, &p);
    offline_sort_free(p.all);
    buf_deinit(&p.record);
    return rc;
}

int offline_keys_open(struct offline_db *db, const struct offline_keys_opts *o,
                      struct offline_keys **out, struct errmsg *em)
{
    const struct backend *b = offline_db_face(db);
    struct offline_keys *k = alloc_zero(offline_db_opts(db)->alloc, sizeof *k);
    if (k == NULL) {
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    k->db = db;
    int rc = fill(k, o, em);
    if (rc == 0) rc = b->read_begin(b->arg, &k->read, em);
    if (rc == 0) rc = b->cursor_open(k->read, TABLE_KEY, &k->cursor);
    if (rc < 0) {
        if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
        offline_keys_close(k);
        return rc;
    }
    *out = k;
    return 0;
}

void offline_keys_close(struct offline_keys *k)
{
    if (k == NULL) return;
    if (k->cursor != NULL) offline_db_face(k->db)->cursor_close(k->cursor);
    if (k->read != NULL) offline_db_face(k->db)->read_end(k->read);
    offline_sort_free(k->newest);
    alloc_free(offline_db_opts(k->db)->alloc, k, sizeof *k);
}

int64_t offline_keys_revision(const struct offline_keys *k)
{
    return k->revision;
}

uint64_t offline_keys_count(const struct offline_keys *k)
{
    return k->count;
}

static int fetch_row(struct offline_keys *k, const struct offline__rev *rev, struct bytes *value)
{
    uint8_t key[OFFLINE_REV_TOMB_BYTES];
    struct bytes found;
    const struct bytes wanted = offline__rev_key(rev, key);
    const int rc = offline_db_face(k->db)->seek(k->cursor, wanted, &found, value);
    return rc == 0 && !bytes_eq(found, wanted) ? E_NOTFOUND : rc;
}

int offline_keys_next(struct offline_keys *k, struct pb_kv *out, struct errmsg *em)
{
    struct bytes r;
    int rc = offline_sort_next(k->newest, &r, em);
    if (rc < 0) return rc;
    struct offline__rev rev = rev_part(r);
    struct bytes value = payload_part(r);
    if (value.len == 0) rc = fetch_row(k, &rev, &value);
    if (rc == 0) rc = pb_kv_decode(value, out);
    if (rc == 0) return 0;
    errmsg_set(em, "table key: the row of revision %lld/%llu: %s", (long long)rev.main,
               (unsigned long long)rev.sub, err_text(rc));
    return rc == E_NOTFOUND ? E_CORRUPT : rc;
}

/* --- sizes ------------------------------------------------------------------------------------ */

/* The payload of these records is the size of their row. */
enum { SIZE_BYTES = 8 };

static int pick_sized_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct pick *p = arg;
    struct offline__rev rev;
    struct pb_kv kv;
    uint8_t size[SIZE_BYTES];
    int rc = offline__row(key, value, &rev, &kv, p->em);
    if (rc < 0) return rc;
    p->last = rev.main;
    if (!offline_keys_in_range(p->o, kv.key)) return 0;
    endian_store_be64(size, kv.key.len + kv.value.len);
    rc = make_record(&p->record, kv.key, &rev, bytes_of(size, sizeof size));
    return rc == 0 ? offline_sort_put(p->all, buf_bytes(&p->record), p->em) : rc;
}

/* Undoes put_key() in place. */
static struct bytes unescape(uint8_t *data, size_t len)
{
    size_t kept = 0;
    for (size_t i = 0; i + 2 < len; i += data[kept - 1] == 0 ? 2 : 1)
        data[kept++] = data[i];
    return bytes_of(data, kept);
}

/* Reports the row in `p->record`, which `next` follows, and destroys the record. A compaction keeps
 * the newest row of a key, unless that is a deletion before the revision it compacts to. */
static int report_row(struct pick *p, struct bytes next, int64_t current, offline_row_fn each,
                      void *arg)
{
    const struct bytes held = buf_bytes(&p->record);
    const struct offline__rev rev = rev_part(held);
    bool newest = next.len == 0 || !bytes_eq(key_part(held), key_part(next));
    if (newest && rev.tomb && rev.main == current) return 0;
    uint64_t size = endian_load_be64(payload_part(held).data);
    return each(arg, unescape(p->record.data, key_part(held).len), size, !newest || rev.tomb);
}

static int report_rows(struct pick *p, int64_t current, offline_row_fn each, void *arg)
{
    int rc = offline_sort_end(p->all, p->em);
    buf_reset(&p->record);
    for (bool end = false; rc == 0 && !end;) {
        struct bytes next = BYTES_EMPTY;
        rc = offline_sort_next(p->all, &next, p->em);
        end = rc == E_NOTFOUND;
        if (rc < 0 && !end) break;
        rc = p->record.len > 0 ? report_row(p, end ? BYTES_EMPTY : next, current, each, arg) : 0;
        buf_reset(&p->record);
        if (rc == 0 && !end) rc = buf_put_bytes(&p->record, next);
    }
    return rc;
}

int offline_keys_rows(struct offline_db *db, struct bytes prefix, offline_row_fn each, void *arg,
                      struct errmsg *em)
{
    const struct offline_opts *opts = offline_db_opts(db);
    struct offline_keys_opts range = {.key = prefix};
    struct pick p = {.o = &range, .em = em};
    const struct convert_scan scan = {.row = pick_sized_row, .arg = &p, .tables = 1U << TABLE_KEY};
    struct offline__marks marks;
    struct buf end;
    buf_init(&end, opts->alloc, KEY_BYTES_MAX);
    buf_init(&p.record, opts->alloc, (size_t)2 * KEY_BYTES_MAX);
    int rc = prefix_put_end(&end, prefix);
    range.end = buf_bytes(&end);
    if (rc == 0) rc = offline__marks_read(db, &marks, em);
    if (rc == 0) rc = offline_sort_new(opts, 0, &p.all, em);
    if (rc == 0) rc = offline_db_scan(db, &scan, em);
    if (rc == 0)
        rc = report_rows(&p, p.last > marks.compacted ? p.last : marks.compacted, each, arg);
    offline_sort_free(p.all);
    buf_deinit(&p.record);
    buf_deinit(&end);
    return rc;
}
