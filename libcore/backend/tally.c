/* The record that names a store's format, with count, size and digest of each table (row.h).
 *
 * It is a plain row of LMDB's main table, whose one page every commit writes anyway. Releases that
 * know only format 1 take it for an unknown table, and refuse the store. */
#include <inttypes.h>

#include "backend/row.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

enum { TXN_AT = 4, TABLES_AT = 12, ENTRY_BYTES = 24 };
enum { PAGE_BYTES = 4096, BBOLT_ELEMENT_BYTES = 16 };

_Static_assert(TABLES_AT + ENTRY_BYTES * TABLE_COUNT + 4 == TALLY_BYTES, "a checksum ends it");

/* Returns a row's share of the pages of a bbolt file whose rows all have its size, and share no
 * overflow pages. The sum is stored, so the formula is part of the format. */
static uint64_t footprint(const struct row *row)
{
    const uint64_t bytes = (uint64_t)BBOLT_ELEMENT_BYTES + row->key.len + row->value.whole_bytes;
    if (bytes <= ROW_PAGE_ROOM) return PAGE_BYTES / (ROW_PAGE_ROOM / (uint32_t)bytes);
    return ((bytes - ROW_PAGE_ROOM - 1) / PAGE_BYTES + 2) * PAGE_BYTES;
}

void tally_add(struct table_tally *t, const struct row *row)
{
    t->rows++;
    t->bytes += footprint(row);
    t->digest += row->sum;
}

void tally_subtract(struct table_tally *t, const struct row *row)
{
    t->rows--;
    t->bytes -= footprint(row);
    t->digest -= row->sum;
}

void tally_write(const struct tally *t, uint64_t txn_id, uint8_t out[TALLY_BYTES])
{
    ASSERT(txn_id > 0);
    ASSERT(t->format >= 2);
    endian_store_le32(out, t->format);
    endian_store_le64(out + TXN_AT, txn_id);
    uint8_t *at = out + TABLES_AT;
    for (unsigned i = 0; i < TABLE_COUNT; i++, at += ENTRY_BYTES) {
        endian_store_le64(at, t->table[i].rows);
        endian_store_le64(at + 8, t->table[i].bytes);
        endian_store_le64(at + 16, t->table[i].digest);
    }
    endian_store_le32(at, crc32c(bytes_of(out, TALLY_BYTES - 4)));
}

static int damaged(const char *why, struct errmsg *em)
{
    errmsg_set(em, "the format record %s", why);
    return E_CORRUPT;
}

int tally_read(struct bytes record, uint64_t txn_id, struct tally *out, struct errmsg *em)
{
    if (record.len < 8 || record.len > ROW_PAGE_ROOM) return damaged("has a wrong length", em);
    const struct bytes covered = bytes_of(record.data, record.len - 4);
    if (crc32c(covered) != endian_load_le32(record.data + covered.len))
        return damaged("fails its checksum", em);
    uint32_t format = endian_load_le32(record.data);
    if (format < 2 || format > BACKEND_FORMAT_MAX) {
        errmsg_set(em, "store format %" PRIu32 " is not supported; use the release that wrote it",
                   format);
        return E_UNSUPPORTED;
    }
    if (record.len != TALLY_BYTES) return damaged("has a wrong length", em);
    if (endian_load_le64(record.data + TXN_AT) != txn_id)
        return damaged("is from another transaction", em);
    out->format = format;
    const uint8_t *at = record.data + TABLES_AT;
    for (unsigned i = 0; i < TABLE_COUNT; i++, at += ENTRY_BYTES) {
        out->table[i] = (struct table_tally){endian_load_le64(at), endian_load_le64(at + 8),
                                             endian_load_le64(at + 16)};
    }
    return 0;
}

int tally_check(enum table table, const struct table_tally *committed,
                const struct table_tally *seen, struct errmsg *em)
{
    if (seen->rows != committed->rows) {
        errmsg_set(em, "table \"%s\" has %" PRIu64 " rows, but %" PRIu64 " were committed",
                   table_name(table), seen->rows, committed->rows);
        return E_CORRUPT;
    }
    if (seen->digest == committed->digest && seen->bytes == committed->bytes) return 0;
    errmsg_set(em, "table \"%s\" has other rows than were committed (digest mismatch)",
               table_name(table));
    return E_CORRUPT;
}

uint64_t tally_plain_bytes(const struct tally *t)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < TABLE_COUNT; i++)
        bytes += t->table[i].bytes;
    return bytes;
}
