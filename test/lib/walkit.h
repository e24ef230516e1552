/* Logs made record by record on a simulated disk, for the tests of what judges and mends logs. */
#ifndef TEST_OFFLINE_WALKIT_H
#define TEST_OFFLINE_WALKIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "offline/wal_check.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "pb_put.h"
#include "simdisk.h"
#include "test_heap.h"
#include "wal/wal.h"

#define DIR "data/member/wal"

enum { NODE = 0xa1, CLUSTER = 0xc1 };

struct kit {
    struct test_heap heap;
    struct simdisk *disk;
    struct wal_opts o;
    struct buf file; /* the segment being made */
    uint32_t crc;
    size_t last_at; /* offset of the last record */
};

static inline void kit_init(struct kit *k)
{
    *k = (struct kit){.disk = simdisk_new()};
    test_heap_init(&k->heap);
    k->o = (struct wal_opts){.disk = simdisk_face(k->disk), .alloc = &k->heap.alloc};
    buf_init(&k->file, &k->heap.alloc, 1 << 24);
}

static inline void kit_deinit(struct kit *k)
{
    buf_deinit(&k->file);
    test_heap_check_empty(&k->heap);
    simdisk_free(k->disk);
}

static inline void kit_zeros(struct kit *k, size_t n)
{
    assert_int_equal(buf_reserve(&k->file, n), 0);
    memset(k->file.data + k->file.len, 0, n);
    k->file.len += n;
}

/* Appends a record to the segment being made. */
static inline void kit_record(struct kit *k, int64_t type, struct bytes data)
{
    if (type != WAL_CRC) k->crc = crc32c_update(k->crc, data.data, data.len);
    struct pb_wal_record rec = {type, k->crc, data};
    size_t n = pb_wal_record_size(&rec);
    size_t pad = (8 - n % 8) % 8;
    uint8_t word[8];
    endian_store_le64(word, pad == 0 ? n : n | (uint64_t)(0x80 | pad) << 56);
    k->last_at = k->file.len;
    assert_int_equal(buf_put(&k->file, word, sizeof word), 0);
    assert_int_equal(pb_wal_record_put(&rec, &k->file), 0);
    kit_zeros(k, pad);
}

static inline void kit_member(struct kit *k, uint64_t node)
{
    uint8_t text[PB_METADATA_BYTES_MAX];
    struct pb_metadata m = {node, CLUSTER};
    kit_record(k, WAL_CRC, BYTES_EMPTY);
    kit_record(k, WAL_METADATA, bytes_of(text, (size_t)(pb_metadata_write(&m, text) - text)));
}

static inline void kit_head(struct kit *k)
{
    kit_member(k, NODE);
}

static inline void kit_entry(struct kit *k, uint64_t term, uint64_t index, const char *data)
{
    uint8_t text[512];
    struct pb_entry e = {PB_ENTRY_NORMAL, term, index, bytes_str(data)};
    assert_true(pb_entry_size(&e) <= sizeof text);
    kit_record(k, WAL_ENTRY, bytes_of(text, (size_t)(pb_entry_write(&e, text) - text)));
}

static inline void kit_state(struct kit *k, uint64_t term, uint64_t vote, uint64_t commit)
{
    uint8_t text[PB_HARD_STATE_BYTES_MAX];
    struct pb_hard_state s = {term, vote, commit};
    kit_record(k, WAL_STATE, bytes_of(text, (size_t)(pb_hard_state_write(&s, text) - text)));
}

static inline void kit_snapshot(struct kit *k, uint64_t term, uint64_t index)
{
    uint8_t text[64];
    const uint8_t *end = pb_write_uint(pb_write_uint(text, 1, index), 2, term);
    kit_record(k, WAL_SNAPSHOT, bytes_of(text, (size_t)(end - text)));
}

/* Puts the segment in place and begins the next one. */
static inline void kit_segment(struct kit *k, uint64_t seq, uint64_t first)
{
    char path[128];
    (void)snprintf(path, sizeof path, DIR "/%016llx-%016llx.wal", (unsigned long long)seq,
                   (unsigned long long)first);
    simdisk_put_file(k->disk, path, buf_bytes(&k->file));
    buf_reset(&k->file);
}

static inline struct offline_wal_report kit_check_known(struct kit *k, uint64_t committed)
{
    struct offline_wal_report r;
    struct errmsg em = {""};
    int rc = offline_wal_check(&k->o, DIR, committed, NULL, NULL, &r, &em);
    if (rc != 0) fail_msg("check: %s: %s", err_symbol(rc), em.text);
    return r;
}

static inline struct offline_wal_report kit_check(struct kit *k)
{
    return kit_check_known(k, 0);
}

/* The check finds this fault there. */
static inline void kit_expect(struct kit *k, enum offline_wal_fault fault, const char *file,
                              uint64_t offset)
{
    struct offline_wal_report r = kit_check(k);
    if (r.fault != fault)
        fail_msg("expected %s, seen %s: %s", offline_wal_fault_name(fault),
                 offline_wal_fault_name(r.fault), r.words);
    if (fault == OFFLINE_WAL_SOUND) return;
    assert_string_equal(r.file, file);
    assert_int_equal(r.offset, offset);
    assert_true(r.words[0] != '\0');
}

#define SEG0 "0000000000000000-0000000000000000.wal"
#define SEG1 "0000000000000001-0000000000000003.wal"

#endif
