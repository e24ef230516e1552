/* An old data directory: its v2 keys and its members. The input is the JSON of a .snap file, a NUL,
 * and then entries of the WAL, each after a byte with its length. An entry that begins with a zero
 * byte is a configuration change. The last byte of the input also makes one allocation fail, and
 * the one before it has the commit index and the store's index, four bits each. Nothing may leak.
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "base/err.h"
#include "os/heap.h"
#include "simdisk.h"
#include "snap/snap.h"
#include "test_heap.h"
#include "v2/legacy.h"
#include "v2/legacy_store.h"
#include "wal_frames.h"

#define ROOT    "data"
#define SEGMENT ROOT "/member/wal/0000000000000000-0000000000000000.wal"
#define SNAP    ROOT "/member/snap/0000000000000001-0000000000000001.snap"

enum { FILE_BYTES_MAX = 1 << 26, ENTRY_BYTES_MAX = 512 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void put_entry(struct buf *file, raft_index index, struct bytes data, uint32_t *crc)
{
    const bool is_change = data.len > 0 && data.data[0] == 0;
    const struct pb_entry e = {is_change ? PB_ENTRY_CONF_CHANGE : PB_ENTRY_NORMAL, 1, index,
                               bytes_of(data.data + is_change, data.len - is_change)};
    uint8_t record[ENTRY_BYTES_MAX];
    put_record(file, WAL_ENTRY, bytes_of(record, (size_t)(pb_entry_write(&e, record) - record)),
               crc);
#ifdef PLANT_OVERFLOW
    struct v2_store_request request;
    if (v2__store_decode(v2_legacy_request(data), &request) < 0) return;
    uint8_t room[8]; /* the bug: a path is taken to be short */
    if (request.path.len > 0) memcpy(room, request.path.data, request.path.len);
    ASSERT(request.path.len == 0 || room[0] == request.path.data[0]);
#endif
}

static void put_wal(struct simdisk *d, struct bytes in, size_t at, raft_index commit)
{
    uint8_t state[PB_HARD_STATE_BYTES_MAX];
    const uint8_t *end = pb_hard_state_write(&(struct pb_hard_state){1, 0, commit}, state);
    struct buf file;
    uint32_t crc = 0;
    raft_index index = 1;
    buf_init(&file, &os_heap, FILE_BYTES_MAX);
    put_record(&file, WAL_CRC, BYTES_EMPTY, &crc);
    put_record(&file, WAL_METADATA, bytes_str("\x08\x01"), &crc);
    put_entry(&file, index, bytes_str(""), &crc);
    for (; at < in.len && in.data[at] < in.len - at; at += 1 + (size_t)in.data[at])
        put_entry(&file, ++index, bytes_of(in.data + at + 1, in.data[at]), &crc);
    put_record(&file, WAL_STATE, bytes_of(state, (size_t)(end - state)), &crc);
    simdisk_put_file(d, SEGMENT, buf_bytes(&file));
    buf_deinit(&file);
}

static void put_snap(struct simdisk *d, struct bytes json)
{
    const struct raft_conf_state conf = {0};
    const struct snap_content content = {.index = 1, .term = 1, .conf = &conf, .data = json};
    struct buf file;
    buf_init(&file, &os_heap, FILE_BYTES_MAX);
    must(snap_encode(&content, &file));
    simdisk_put_file(d, json.len > 0 ? SNAP : SNAP ".broken", buf_bytes(&file));
    buf_deinit(&file);
}

/* The store lists the members that all entries lead to. */
static void find_members(const struct v2_legacy_dir *dir, raft_index applied)
{
    struct membership *none = NULL, *stored = NULL, *real = NULL;
    int rc = membership_new(dir->alloc, &(struct membership_content){0}, &none);
    if (rc == 0) rc = v2_legacy_members(dir, none, UINT64_MAX, &stored, NULL);
    if (rc == 0) (void)v2_legacy_members(dir, stored, applied, &real, NULL);
    membership_unref(none);
    membership_unref(stored);
    membership_unref(real);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    const raft_index commit = data[size - 2] >> 4, applied = data[size - 2] & 15;
    const size_t json_bytes = strnlen((const char *)data, size);
    struct simdisk *d = simdisk_new();
    struct test_heap heap;
    struct datadir paths;
    struct v2_legacy keys;
    test_heap_init(&heap);
    heap.fail_at = data[size - 1];
    must(datadir_init(&paths, ROOT, NULL));
    put_snap(d, bytes_of(data, json_bytes));
    put_wal(d, bytes_of(data, size), json_bytes + 1, commit);
    const struct v2_legacy_dir dir = {simdisk_face(d), &heap.alloc, &paths};
    (void)v2_legacy_scan(&dir, true, applied, &keys, NULL);
    v2_legacy_deinit(&keys);
    find_members(&dir, applied);
    simdisk_free(d);
    ASSERT(heap.live_blocks == 0);
    return 0;
}
