/* Inside of the bbolt reader and writer. The file, all numbers little-endian:
 *
 *   page    u64 its own number; u16 flags (1 branch, 2 leaf, 4 meta, 16 free list); u16 count of elements; u32 overflow: so
 *           many pages behind it belong to it and have no head
 *   branch  element[count]: u32 pos, u32 key length, u64 child; pos counts from the element's start
 *   leaf    element[count]: u32 flags (1: the value is a bucket), u32 pos, u32 key length, u32 value length; the value
 *           follows its key
 *   bucket  u64 root page, u64 sequence; root 0: a whole leaf page (number 0) follows
 *   free    u64 page[count], rising; count 0xFFFF: the first is the true count
 *   meta    pages 0 and 1: u32 magic, u32 version, u32 page size, u32 flags, u64 root page, u64 sequence, u64 free list,
 *           u64 page count, u64 transaction, u64 FNV-1a of the 56 bytes before
 */
#ifndef BBOLT_BBOLT_INT_H
#define BBOLT_BBOLT_INT_H

#include "backend/page_reader.h"
#include "bbolt/bbolt.h"

enum {
    BBOLT_HEAD_BYTES = 16,
    BBOLT_ELEMENT_BYTES = 16,
    BBOLT_BUCKET_BYTES = 16, /* a bucket's value without an inline page */
    BBOLT_META_BYTES = 64,   /* behind the head */
    BBOLT_SUM_AT = 56,       /* of the checksum, in those */

    BBOLT_PAGE_BRANCH = 1,
    BBOLT_PAGE_LEAF = 2,
    BBOLT_PAGE_META = 4,
    BBOLT_PAGE_FREE_LIST = 16,

    BBOLT_VALUE_IS_BUCKET = 1,
    BBOLT_COUNT_IN_LIST = 0xFFFF,
    BBOLT_VERSION = 2,

    /* No row of etcd is larger than a record of its log (64 MiB); a longer run is a damaged head. */
    BBOLT_RUN_BYTES_MAX = 256 * 1024 * 1024
};

#define BBOLT_MAGIC 0xED0CDAEDu

struct bbolt {
    const struct alloc *alloc;
    const struct disk *disk;
    struct disk_file *file;
    bool own_file;
    bool short_spans;
    struct bbolt_info info;
    _Atomic uint64_t free_count; /* after a walk; 0 before */
    char path[4096];
};

uint64_t bbolt__checksum(const uint8_t *meta); /* over its first BBOLT_SUM_AT bytes */

/* --- bbolt_page.c: one page by itself ------------------------------------------------------------- */

struct bbolt_head {
    uint64_t number;
    uint16_t flags;
    uint16_t count;
    uint32_t overflow;
};

struct bbolt_element {
    struct bytes key;
    struct bytes value; /* leaf */
    bool is_bucket;     /* leaf */
    uint64_t child;     /* branch */
};

void bbolt__head(const uint8_t *page, struct bbolt_head *out);

/* Checks a branch or leaf page with all that belongs to it: `run` holds `run_bytes` bytes. `number` is what its head must say.
 * NULL when it is sound, else what is wrong. */
const char *bbolt__page_fault(struct bytes run, uint64_t number);

/* Of a page that passed. */
void bbolt__element(const uint8_t *page, unsigned i, struct bbolt_element *out);
/* The first element whose key is >= `key`; the count when there is none. */
unsigned bbolt__find(const uint8_t *page, struct bytes key);

struct bbolt_bucket {
    uint64_t root;        /* 0: inline */
    struct bytes inlined; /* its page */
};

/* What a bucket's value says. NULL when it is sound. */
const char *bbolt__bucket_fault(struct bytes value, struct bbolt_bucket *out);

#endif
