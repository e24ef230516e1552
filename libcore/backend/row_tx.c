/* A write transaction of LMDB in terms of rows; see row_tx.h. */
#include "backend/row_tx.h"

#include <errno.h>

#include "backend/backend_int.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

void row_tx_init(struct row_tx *x, const struct alloc *alloc)
{
    *x = (struct row_tx){.txn = NULL};
    row_writer_init(&x->writer, alloc, (struct backend_encoding){.format = 1});
    row_reader_init(&x->reader, alloc);
    x->reader.want = ROW_WANT_FIRST_ONLY;
}

void row_tx_deinit(struct row_tx *x)
{
    ASSERT(x->txn == NULL);
    row_writer_deinit(&x->writer);
    row_reader_deinit(&x->reader);
}

int row_tx_read_tally(MDB_txn *txn, uint64_t txn_id, struct tally *out, struct errmsg *damage)
{
    MDB_val k = backend__val(bytes_str(TALLY_KEY));
    MDB_val v = {0, NULL};
    int rc = mdb_get(txn, BACKEND_MAIN_DBI, &k, &v);
    if (rc == 0) return tally_read(backend__bytes(&v), txn_id, out, damage) < 0 ? MDB_CORRUPTED : 0;
    errmsg_set(damage, "the format record is missing");
    return rc == MDB_NOTFOUND ? MDB_CORRUPTED : rc;
}

int row_tx_begin(struct row_tx *x, MDB_env *env, const MDB_dbi *dbi,
                 enum backend_compression compression)
{
    ASSERT(x->txn == NULL);
    MDB_txn *txn = NULL;
    x->damage.text[0] = '\0';
    x->reader.format = backend__env_format(env);
    x->writer.encoding = (struct backend_encoding){x->reader.format, compression};
    int rc = mdb_txn_begin(env, NULL, 0, &txn);
    if (rc != 0) return rc;
    if (x->reader.format >= 2)
        rc = row_tx_read_tally(txn, mdb_txn_id(txn) - 1, &x->tally, &x->damage);
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    x->txn = txn;
    x->dbi = dbi;
    x->append = x->deleter = NULL;
    x->changed = false;
    return 0;
}

/* --- removing --------------------------------------------------------------------------------- */

static void stop_appending(struct row_tx *x)
{
    if (x->append != NULL) mdb_cursor_close(x->append);
    x->append = NULL;
}

void row_tx_stop_deleting(struct row_tx *x)
{
    if (x->deleter != NULL) mdb_cursor_close(x->deleter);
    x->deleter = NULL;
}

/* Reads the length and the sum that a damaged revision claims to have. If the damage has hit those
 * too, the table no longer matches its tally, and so the store remains known as damaged. */
static int read_claims(struct row_tx *x, struct record rec, struct row *row)
{
    uint8_t copy[ROW_PAGE_ROOM];
    if (rec.bytes.len < ROW_TRAILER_BYTES || rec.bytes.len > sizeof copy) return E_CORRUPT;
    if (!row_fix_byte(rec, copy)) memcpy(copy, rec.bytes.data, rec.bytes.len);
    const size_t covered = rec.bytes.len - sizeof(uint32_t);
    const uint32_t claimed = endian_load_le32(copy + covered);
    endian_store_le32(copy + covered,
                      crc32c_update(crc32c(bytes_of(copy, covered)), rec.key.data, rec.key.len));
    int rc = row_read(&x->reader, (struct record){rec.key, bytes_of(copy, rec.bytes.len)}, row,
                      &x->damage);
    if (rc < 0) return rc;
    x->damage.text[0] = '\0';
    row->value.bytes = BYTES_EMPTY;
    if (row->value.in_place) row->sum = claimed;
    return rc;
}

/* Takes the row that begins with `rec` out of the tally. Only a revision may be damaged. */
static int subtract(struct row_tx *x, enum table t, struct record rec, struct row *row)
{
    x->reader.table = t;
    int rc = row_read(&x->reader, rec, row, &x->damage);
    if (rc == E_CORRUPT && t == TABLE_KEY) rc = read_claims(x, rec, row);
    ASSERT(rc != 0);
    if (rc < 0) return MDB_CORRUPTED;
    tally_subtract(&x->tally.table[t], row);
    return 0;
}

/* Deletes the pieces of the row whose first record the reader has just seen. */
static int del_pieces(struct row_tx *x)
{
    const struct row_reader *r = &x->reader;
    const size_t end = (size_t)ROW_HEAD_BYTES + r->head.body_bytes;
    int rc = 0;
    for (size_t at = (size_t)ROW_HEAD_BYTES + r->body_seen; rc == 0 && at < end;) {
        uint8_t name[ROW_PIECE_KEY_BYTES];
        const struct bytes key = row_piece_key(r->key, (uint32_t)at, name);
        MDB_val k = backend__val(key);
        MDB_val v = {0, NULL};
        rc = mdb_cursor_get(x->deleter, &k, &v, MDB_SET);
        if (rc == MDB_NOTFOUND || (rc == 0 && v.mv_size <= ROW_TRAILER_BYTES)) {
            (void)row_damaged(TABLE_KEY, (struct record){key, BYTES_EMPTY},
                              "a part of the row is missing", &x->damage);
            return MDB_CORRUPTED;
        }
        at += v.mv_size - ROW_TRAILER_BYTES;
        if (rc == 0) rc = mdb_cursor_del(x->deleter, 0);
    }
    return rc;
}

int row_tx_del(struct row_tx *x, enum table t, struct bytes key)
{
    ASSERT(x->txn != NULL);
    MDB_val k = backend__val(key);
    MDB_val v = {0, NULL};
    struct row row;
    if (x->reader.format >= 2 && row_is_piece(t, key)) return MDB_NOTFOUND;
    if (t == TABLE_KEY) stop_appending(x);
    if (t != TABLE_KEY) row_tx_stop_deleting(x);
    int rc = x->deleter == NULL ? mdb_cursor_open(x->txn, x->dbi[t], &x->deleter) : 0;
    if (rc == 0) rc = mdb_cursor_get(x->deleter, &k, &v, MDB_SET);
    if (rc == 0) rc = subtract(x, t, (struct record){key, backend__bytes(&v)}, &row);
    if (rc == 0) rc = mdb_cursor_del(x->deleter, 0);
    if (rc == 0 && !row.value.in_place) rc = del_pieces(x);
    if (rc != 0 || t != TABLE_KEY) row_tx_stop_deleting(x);
    if (rc != 0) return rc;
    x->changed = true;
    x->deleted_compressed = !row.value.in_place && x->reader.head.codec != ROW_CODEC_NONE;
    return 0;
}

/* --- putting ---------------------------------------------------------------------------------- */

static size_t count_leaves(const struct row_tx *x)
{
    MDB_stat stat = {0};
    (void)mdb_stat(x->txn, x->dbi[TABLE_KEY], &stat);
    return stat.ms_leaf_pages;
}

/* Revisions grow, so they go after the last record. That needs no search, and LMDB starts a new
 * leaf with the record that does not fit, which shows how much room the last leaf has. */
static int append(struct row_tx *x, struct record r)
{
    MDB_val k = backend__val(r.key);
    MDB_val v = backend__val(r.bytes);
    if (x->append == NULL) {
        int opened = mdb_cursor_open(x->txn, x->dbi[TABLE_KEY], &x->append);
        if (opened != 0) return opened;
        x->leaf_count = count_leaves(x);
    }
    int rc = mdb_cursor_put(x->append, &k, &v, MDB_APPEND);
    if (rc != 0) return rc;
    const size_t leaves = count_leaves(x);
    const size_t used = row_leaf_bytes(r);
    if (leaves != x->leaf_count) x->leaf_room = ROW_PAGE_ROOM;
    x->leaf_count = leaves;
    x->leaf_room = x->leaf_room > used ? x->leaf_room - used : 0;
    return 0;
}

/* Makes way for a row of `key` in the table at hand. */
static int displace(struct row_tx *x, struct bytes key)
{
    MDB_val k = backend__val(key);
    MDB_val v = {0, NULL};
    struct row row;
    int rc = 0;
    if (x->table == TABLE_KEY) {
        rc = row_tx_del(x, TABLE_KEY, key);
        row_tx_stop_deleting(x);
    } else if (x->reader.format >= 2) {
        rc = mdb_get(x->txn, x->dbi[x->table], &k, &v);
        if (rc == 0) rc = subtract(x, x->table, (struct record){key, backend__bytes(&v)}, &row);
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static int put_record(struct row_tx *x, struct record r)
{
    if (x->appends) {
        int rc = append(x, r);
        if (rc != MDB_KEYEXIST) return rc;
        /* Only a row's first record can be refused: its pieces sort directly after it. */
        x->appends = false;
        rc = displace(x, r.key);
        if (rc != 0) return rc;
    }
    MDB_val k = backend__val(r.key);
    MDB_val v = backend__val(r.bytes);
    return mdb_put(x->txn, x->dbi[x->table], &k, &v, 0);
}

static int sink_put(void *arg, struct record r)
{
    struct row_tx *x = arg;
    x->sink_rc = put_record(x, r);
    return x->sink_rc == 0 ? 0 : E_IO;
}

static size_t sink_room(void *arg)
{
    const struct row_tx *x = arg;
    return x->appends ? x->leaf_room : 0;
}

int row_tx_put(struct row_tx *x, enum table t, struct record row)
{
    ASSERT(x->txn != NULL);
    const struct record_sink sink = {sink_put, sink_room, x};
    row_tx_stop_deleting(x);
    x->table = t;
    x->appends = t == TABLE_KEY;
    x->changed = true;
    x->sink_rc = x->appends ? 0 : displace(x, row.key);
    if (x->sink_rc != 0) return x->sink_rc;
    int rc = row_write(&x->writer, t, row, &sink, &x->tally.table[t]);
    if (rc == 0 || x->sink_rc != 0) return x->sink_rc;
    if (rc == E_NOMEM) return ENOMEM;
    return rc == E_TOOBIG ? MDB_BAD_VALSIZE : EINVAL;
}

/* --- ending ----------------------------------------------------------------------------------- */

static int put_tally(struct row_tx *x)
{
    uint8_t raw[TALLY_BYTES];
    tally_write(&x->tally, mdb_txn_id(x->txn), raw);
    MDB_val k = backend__val(bytes_str(TALLY_KEY));
    MDB_val v = backend__val(bytes_of(raw, sizeof raw));
    return mdb_put(x->txn, BACKEND_MAIN_DBI, &k, &v, 0);
}

int row_tx_commit(struct row_tx *x)
{
    ASSERT(x->txn != NULL);
    int rc = x->changed && x->reader.format >= 2 ? put_tally(x) : 0;
    /* A transaction ID without its tally would be damage, so one that changed nothing is
     * dropped. */
    if (rc != 0 || !x->changed) {
        row_tx_abort(x);
        return rc;
    }
    MDB_txn *txn = x->txn;
    x->txn = NULL;
    return mdb_txn_commit(txn);
}

void row_tx_abort(struct row_tx *x)
{
    ASSERT(x->txn != NULL);
    mdb_txn_abort(x->txn);
    x->txn = NULL;
}
