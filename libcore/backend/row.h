/* Rows, and the LMDB records that hold them. doc/formats/lmdb.md has the layout.
 *
 * In format 1 a row is one record with the same bytes. In format 2 every record ends with a tag and
 * a checksum, and a revision may be compressed and split into records of at most one page. A longer
 * record needs adjacent pages, and LMDB finds those by searching its free list. Format 3
 * only adds two codecs, so what this module says of format 2 holds for it too.
 *
 * Keys and values here are the stored ones of backend_key.h. Thread: one at a time per object. */
#ifndef BACKEND_ROW_H
#define BACKEND_ROW_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "backend/encoding.h"
#include "base/buf.h"
#include "base/errmsg.h"
#include "env/backend.h"

enum {
    ROW_PAGE_ROOM = 4096 -
                    16,    /* of a page after its header; also the longest record of a revision */
    ROW_TRAILER_BYTES = 5, /* the tag and the checksum */
    ROW_HEAD_BYTES = 21,   /* struct row_head */
    ROW_REVISION_BYTES = 17,
    ROW_PIECE_KEY_BYTES = ROW_REVISION_BYTES + 5,
    ROW_ONE_BLOCK_BYTES_MAX = 1024, /* a glance would save too little of such a middle */
    ROW_PIECE_MARK = '+'            /* sorts before the 't' of a tombstone */
};

/* The low four bits of a record's tag. The high four are the table. */
enum row_kind { ROW_WHOLE = 1, ROW_FIRST = 2, ROW_PIECE = 3 };

/* The last two exist only in format 3, and use the dictionary of backend/dictionary.h. */
enum row_codec { ROW_CODEC_NONE, ROW_CODEC_ZSTD, ROW_CODEC_LZ4, ROW_CODEC_ZSTD_DICTIONARY };

/* One key and value of an LMDB table. */
struct record {
    struct bytes key, bytes;
};

/* The start of a ROW_FIRST record. The value is front, middle, back; the body that follows the head
 * is front, back, and the middle as the codec has written it. */
struct row_head {
    uint8_t codec;
    uint32_t value_bytes, value_crc;
    uint32_t front_bytes, back_bytes, body_bytes;
};

struct row {
    struct bytes key;
    struct backend_brief value; /* format 2: with `whole_crc` also if it is in place */
    uint32_t sum; /* format 2: the checksum that it has, or would have, as a ROW_WHOLE record */
};

/* Returns true if a row that was read with ROW_WANT_PACKED has its body in place of its value. */
static inline bool row_is_packed(const struct row *row)
{
    return row->value.bytes.len < row->value.whole_bytes;
}

/* --- tally.c: what a table must add up to ----------------------------------------------------- */

/* The key of the tally in LMDB's main table. A store without it has format 1. */
#define TALLY_KEY "format"

/* Does not depend on the order of the rows, on compression, or on where they are split. */
struct table_tally {
    uint64_t rows;
    uint64_t bytes;  /* that they take in a backup, about */
    uint64_t digest; /* of the rows' sums */
};

struct tally {
    unsigned format; /* of the store: 2 or later */
    struct table_tally table[TABLE_COUNT];
};

enum { TALLY_BYTES = 4 + 8 + 24 * TABLE_COUNT + 4 };

void tally_add(struct table_tally *t, const struct row *row);
void tally_subtract(struct table_tally *t, const struct row *row);

/* Writes the record that transaction `txn_id` commits. */
void tally_write(const struct tally *t, uint64_t txn_id, uint8_t out[TALLY_BYTES]);

/* Reads the record of transaction `txn_id`. `em` does not name the file.
 * Errors: E_CORRUPT; E_UNSUPPORTED a later format. */
int tally_read(struct bytes record, uint64_t txn_id, struct tally *out, struct errmsg *em);

/* Compares the rows that were `seen` in `table` with the committed tally. Errors: E_CORRUPT. */
int tally_check(enum table table, const struct table_tally *committed,
                const struct table_tally *seen, struct errmsg *em);

/* Returns about how large the rows of all tables are as a bbolt file. */
uint64_t tally_plain_bytes(const struct tally *t);

/* --- row_write.c ------------------------------------------------------------------------------ */

/* Returns true if `key` in table `t` is that of a row that may be compressed and split. */
static inline bool row_is_revision(enum table t, struct bytes key)
{
    return t == TABLE_KEY && key.len == ROW_REVISION_BYTES && key.data[8] == '_';
}

/* Returns true if format 2 reserves `key` in table `t`: it is that of a ROW_PIECE record, or would
 * sort between a revision and its pieces. */
static inline bool row_is_piece(enum table t, struct bytes key)
{
    return t == TABLE_KEY && key.len > ROW_REVISION_BYTES && key.data[8] == '_' &&
           key.data[ROW_REVISION_BYTES] <= ROW_PIECE_MARK;
}

/* Returns the key, in `out`, of the piece that starts `offset` bytes into head and body. */
struct bytes row_piece_key(const uint8_t *revision, uint32_t offset,
                           uint8_t out[ROW_PIECE_KEY_BYTES]);

uint8_t row_tag(enum table t, enum row_kind kind);

/* Returns the checksum of a record that is not a piece, from the CRC-32C of its payload. */
uint32_t row_checksum(uint32_t payload_crc, uint8_t tag, struct bytes key);

/* Returns the sum of a row whose value has the CRC-32C `value_crc`. */
uint32_t row_sum(enum table t, struct bytes key, uint32_t value_crc);

/* Returns a revision as ROW_WANT_BODY gives it. It borrows both spans. */
struct row row_of_body(struct bytes revision, const struct row_head *head, struct bytes body);

void row_write_head(const struct row_head *h, uint8_t out[ROW_HEAD_BYTES]);

/* Returns the bytes that a record takes in its leaf, with its offset. */
size_t row_leaf_bytes(struct record r);

/* Returns the length of the longest record of `key` that stays in its leaf. It takes half of it. */
size_t row_inline_bytes_max(struct bytes key);

/* Where records go, in key order. */
struct record_sink {
    int (*put)(void *arg, struct record r); /* borrows `r`; an error ends the row */
    size_t (*room)(void *arg);              /* free bytes of the leaf that is being filled, or 0 */
    void *arg;
};

struct row_writer {
    struct backend_encoding encoding; /* may be changed between rows */
    enum backend_effort effort;       /* likewise */
    enum backend_effort retry_effort; /* replaces it in row_pack_again() */
    struct ZSTD_CCtx_s *zstd;         /* these three are NULL until needed */
    struct ZSTD_CDict_s *zstd_dictionary;
    struct row_lz4 *lz4;
    /* May be set. Values use it up. Until then, short and long ones stay uncompressed, and LZ4
     * is not compared with zstd. */
    uint64_t spare_bytes;
    enum row_codec codec; /* of `packed` */
    struct buf packed, record;
};

void row_writer_init(struct row_writer *w, const struct alloc *alloc, struct backend_encoding e);
void row_writer_deinit(struct row_writer *w); /* all zeros is allowed */

/* Gives the records of a row to `sink`, and adds the row to `tally`. Borrows all.
 * Errors: E_INVAL the key is reserved; E_TOOBIG; E_NOMEM; those of the sink. */
int row_write(struct row_writer *w, enum table t, struct record row, const struct record_sink *sink,
              struct table_tally *tally);

/* Returns true if `row` is a revision that is long enough to be compressed. */
bool row_may_shrink(enum table t, struct record row);

/* Compresses the value `kv` of such a row for row_write_body(): sets `*head`, and appends the body
 * to `body`. Does neither if the value does not shrink. Errors: E_TOOBIG, E_NOMEM. */
int row_pack(struct row_writer *w, struct bytes kv, struct row_head *head, struct buf *body);

/* Gives the records of a row that was read with ROW_WANT_BODY to `sink`. Borrows all.
 * Errors: E_NOMEM; those of the sink. */
int row_write_body(struct row_writer *w, struct bytes revision, const struct row_head *head,
                   struct bytes body, const struct record_sink *sink);

/* --- row_compress.c --------------------------------------------------------------------------- */

/* Below this, compression costs as much as the rest of the put, and saves little. */
enum { ROW_COMPRESS_BYTES_MIN = 512 };

/* Chooses `w->codec` for the middle of a value. Unless that is ROW_CODEC_NONE, `w->packed` holds
 * the middle in at most seven eighths of its size. Errors: E_NOMEM. */
int row_compress(struct row_writer *w, struct bytes middle);

/* Frees the compressors that row_compress() has made. */
void row_compress_deinit(struct row_writer *w);

/* Returns the codecs, as bits, whose rows a copy in `to` can take as they are. */
unsigned row_kept_codecs(struct backend_encoding to);

/* Returns true if BACKEND_DENSE and BACKEND_TIGHT differ in this encoding. */
bool row_effort_matters(struct backend_encoding e);

/* Returns those of them that the copy should try to compress better: all if the format changes,
 * and with `densely` those that BACKEND_DENSE may make smaller. */
unsigned row_retried_codecs(unsigned from_format, struct backend_encoding to, bool densely);

/* --- row_read.c ------------------------------------------------------------------------------- */

enum row_want {
    ROW_WANT_VALUE,    /* verifies every record, and decompresses */
    ROW_WANT_SHORT,    /* becomes ROW_WANT_BRIEF for a row of several parts, else ROW_WANT_VALUE */
    ROW_WANT_PACKED,   /* as ROW_WANT_BODY for a row of `kept_codecs`, else as ROW_WANT_VALUE */
    ROW_WANT_BODY,     /* verifies every record, and gives the body of a row with a head */
    ROW_WANT_VERIFIED, /* verifies every record, and gives the brief value */
    ROW_WANT_BRIEF,    /* gives the brief value as soon as it is complete */
    ROW_WANT_FIRST_ONLY, /* gives only the length and the sum, from the first record */
    ROW_WANT_LENGTH,     /* gives only the length, and does not verify a ROW_WHOLE revision */
};

/* Returns true if the caller is given the bytes of all of a row's records. */
static inline bool row_wants_all(enum row_want want)
{
    return want == ROW_WANT_VALUE || want == ROW_WANT_PACKED || want == ROW_WANT_BODY;
}

static inline enum row_want row_want_of(enum backend_need need)
{
    if (need == BACKEND_NEED_LENGTH) return ROW_WANT_LENGTH;
    return need == BACKEND_NEED_VERIFIED ? ROW_WANT_VERIFIED : ROW_WANT_BRIEF;
}

/* At most this much is reserved for a body before its records are verified. */
enum { ROW_RESERVED_BYTES_MAX = 2 * 1024 * 1024 };

struct row_reader {
    unsigned format; /* these four may be changed between rows */
    enum table table;
    enum row_want want;
    unsigned kept_codecs;     /* from row_kept_codecs() */
    struct ZSTD_DCtx_s *zstd; /* NULL until needed */
    struct buf body, value, frame, window;
    _Atomic uint64_t *decompressed_bytes; /* is counted up, unless NULL */
    const uint8_t *next_page; /* is prefetched while a record is verified, unless NULL */
    /* The last row that began with a ROW_FIRST record. */
    bool open; /* it needs more records */
    uint8_t key[ROW_REVISION_BYTES];
    struct row_head head;
    uint32_t first_checksum;
    struct bytes first_body; /* lies in that record */
    uint32_t body_seen;
};

void row_reader_init(struct row_reader *r, const struct alloc *alloc);
void row_reader_deinit(struct row_reader *r); /* all zeros is allowed */
/* Frees the buffers if a large value has grown them. */
void row_reader_trim(struct row_reader *r);

/* Takes the next record of the table. Returns 1 when `*out` is a row, and 0 when the row needs more
 * records. The spans of `*out` lie in `rec`, or in `r` until the next call. After an error the next
 * record must begin a row.
 * Errors: E_CORRUPT, `em` names table and row, but not the file; E_NOMEM. */
int row_read(struct row_reader *r, struct record rec, struct row *out, struct errmsg *em);

/* Reads the head at the start of `payload`. Returns NULL, or what is wrong with it. */
const char *row_read_head(unsigned format, struct bytes payload, struct row_head *h);

/* Verifies that `rec` is the piece of the last row with a head that starts `body_at` bytes into its
 * body. Returns NULL and sets `*payload`, which lies in `rec`, or returns what is wrong. */
const char *row_verify_piece(const struct row_reader *r, struct record rec, size_t body_at,
                             struct bytes *payload);

/* Decompresses whole frames of the last row with a head to exactly `len` bytes, and may overwrite
 * BACKEND_SLACK_BYTES after them. Errors: E_CORRUPT; E_NOMEM. */
int row_decompress(struct row_reader *r, struct bytes packed, uint8_t *to, size_t len);

/* Writes the value of the last row with a head to `to`, from the two halves of its verified body.
 * Slack and errors are as above. */
int row_expand(struct row_reader *r, const uint8_t *brief, struct bytes stored, uint8_t *to);

/* The same from the complete body, and into `r`, where `*out` lies until the next call, unless it
 * is the body itself. */
int row_expand_body(struct row_reader *r, struct bytes body, struct bytes *out);

/* Decompresses what is cheap to get from a frame's beginning, until `len` bytes are out. Returns
 * their number, which is 0 after any error. */
size_t row_decompress_start(struct row_reader *r, struct bytes packed, void *to, size_t len);

/* Reports that the table has no further record. Errors: E_CORRUPT a row is incomplete. */
int row_read_end(struct row_reader *r, struct errmsg *em);

#define ROW_UNREADABLE "the value does not decompress"

/* Describes damage to the row of `rec` in table `t`, and returns E_CORRUPT. */
int row_damaged(enum table t, struct record rec, const char *why, struct errmsg *em);

/* --- row_fix.c -------------------------------------------------------------------------------- */

/* Returns true if changing exactly one byte of `rec.bytes` makes it pass its checksum, and writes
 * the changed bytes to `out`. Not for a piece. Wider damage is taken for such a byte about once in
 * 4,000 records of a full page, so the result may tell whose row it is, but is never served. */
bool row_fix_byte(struct record rec, uint8_t out[ROW_PAGE_ROOM]);

#endif
