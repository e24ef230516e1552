/* A live store becomes a row stream, and the stream another store. Each check of the transfer has a
 * case in which it alone can find the fault. */
#include "fixture.h"

#include "backend/backend.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "convert/convert_stream.h"
#include "realdisk.h"

enum { VALUE_BYTES_MAX = 150000, FEW = 9, MANY = 1500, TAG_AT = 8, CHECKSUM_AT = 9 };

static const struct row_stream_settings SETTINGS = {BACKEND_COMPRESSION_AUTO, 1 << 30};

struct transfer {
    struct world w; /* the receiver's */
    struct test_heap heap;
    char folder[REALDISK_PATH_BYTES_MAX], path[REALDISK_PATH_BYTES_MAX + 8];
    struct backend_lmdb *store;
    struct backend face;
    struct row_stream_settings settings; /* the sender's */
    struct buf stream;
    size_t at, piece_bytes;
};

/* --- the sender ------------------------------------------------------------------------------- */

static struct bytes revision_of(size_t i, uint8_t out[ROW_REVISION_BYTES])
{
    memset(out, 0, ROW_REVISION_BYTES);
    endian_store_be64(out, i + 2);
    out[8] = '_';
    return bytes_of(out, ROW_REVISION_BYTES);
}

/* Returns a KeyValue with a value and a lease. Every third one is noise. */
static struct bytes value_of(size_t i, size_t len)
{
    static uint8_t kv[VALUE_BYTES_MAX + 6];
    struct prng p;
    prng_init(&p, i);
    memcpy(kv, (uint8_t[]){5 << 3 | 2, 0x80 | len % 128, 0x80 | len / 128 % 128, len >> 14}, 4);
    for (size_t at = 0; at < len; at++)
        kv[4 + at] = i % 3 == 0 || at % 64 < 16 ? (uint8_t)prng_below(&p, 256) : 'a';
    memcpy(kv + 4 + len, (uint8_t[]){6 << 3, 1}, 2);
    return bytes_of(kv, len + 6);
}

static void fill(struct transfer *t, size_t rows)
{
    static uint8_t name[700];
    uint8_t key[ROW_REVISION_BYTES];
    struct backend_tx *tx = NULL;
    assert_int_equal(t->face.begin(t->face.arg, &tx, NULL), 0);
    for (size_t i = 0; i < rows; i++) {
        const size_t len = i % 100 == 98 ? VALUE_BYTES_MAX : i < FEW ? 100 * i : i * 997 % 9000;
        assert_int_equal(t->face.put(tx, TABLE_KEY, revision_of(i, key), value_of(i, len), NULL),
                         0);
    }
    for (size_t len = 500; rows > FEW && len < sizeof name; len += 50) {
        const struct bytes user = bytes_of(memset(name, 'u', len), len);
        assert_int_equal(t->face.put(tx, TABLE_AUTH_USERS, user, bytes_str("user"), NULL), 0);
    }
    assert_int_equal(t->face.put(tx, TABLE_META, bytes_str("empty"), bytes_str(""), NULL), 0);
    assert_int_equal(t->face.commit(tx, NULL), 0);
}

static int send_with(struct transfer *t, const struct alloc *alloc)
{
    struct backend_read *read = NULL;
    struct row_stream_writer *writer = NULL;
    struct bytes piece = bytes_str("first");
    buf_reset(&t->stream);
    assert_int_equal(t->face.read_begin(t->face.arg, &read, NULL), 0);
    int rc = row_stream_writer_new(alloc, read, t->settings, &writer, &t->w.em);
    while (rc == 0 && piece.len > 0) {
        rc = row_stream_write(writer, &piece, &t->w.em);
        if (rc == 0) assert_int_equal(buf_put_bytes(&t->stream, piece), 0);
    }
    row_stream_writer_free(writer);
    t->face.read_end(read);
    return rc;
}

static void open_sender(struct transfer *t, struct backend_encoding encoding, size_t rows)
{
    *t = (struct transfer){.piece_bytes = 3000};
    world_init(&t->w);
    test_heap_init(&t->heap);
    buf_init(&t->stream, &t->heap.alloc, INT32_MAX);
    realdisk_folder("rows", t->folder);
    (void)snprintf(t->path, sizeof t->path, "%s/db", t->folder);
    const struct backend_lmdb_opts o = {.alloc = &t->heap.alloc,
                                        .disk = realdisk(),
                                        .path = t->path,
                                        .create = true,
                                        .map_bytes = 64 << 20,
                                        .encoding = encoding};
    assert_int_equal(backend_lmdb_open(&o, &t->store, NULL), 0);
    t->face = backend_lmdb_face(t->store);
    t->w.o.arg = t;
    t->w.o.compression = encoding.compression;
    t->w.o.dense_bytes = SETTINGS.dense_bytes;
    t->settings = (struct row_stream_settings){encoding.compression, SETTINGS.dense_bytes};
    fill(t, rows);
}

static void begin(struct transfer *t, size_t rows)
{
    open_sender(t, (struct backend_encoding){3, SETTINGS.compression}, rows);
    assert_int_equal(send_with(t, &t->heap.alloc), 0);
}

static void end(struct transfer *t)
{
    buf_deinit(&t->stream);
    backend_lmdb_close(t->store);
    realdisk_remove(t->folder);
    test_heap_check_empty(&t->heap);
    world_deinit(&t->w);
}

/* --- the receiver ----------------------------------------------------------------------------- */

static int next_piece(void *arg, uint64_t unwritten_bytes, struct bytes *piece)
{
    struct transfer *t = arg;
    const size_t left = t->stream.len - t->at;
    *piece = bytes_of(t->stream.data + t->at, left < t->piece_bytes ? left : t->piece_bytes);
    t->at += piece->len;
    return 0;
}

static int receive(struct transfer *t)
{
    t->at = 0;
    (void)t->w.o.disk->unlink(t->w.o.disk->arg, "to");
    return convert_rows_to_lmdb(&t->w.o, "to", &t->w.em, next_piece);
}

/* Returns the size of the received store, which has the sender's rows. */
static size_t expect_received(struct transfer *t)
{
    struct world sender = {.o = {.disk = realdisk(), .alloc = &t->heap.alloc}};
    struct digest sent;
    size_t bytes = 0;
    if (receive(t) != 0) fail_msg("%s", t->w.em.text);
    assert_int_equal(digest_of(&sender, t->path, CONVERT_LMDB, &sent), 0);
    expect_digest(&t->w, "to", CONVERT_LMDB, &sent);
    free(simdisk_get_file(t->w.disk, "to", &bytes));
    return bytes;
}

static void expect_refused(struct transfer *t, int rc, const char *why)
{
    assert_int_equal(receive(t), rc);
    if (strstr(t->w.em.text, why) == NULL) fail_msg("no \"%s\" in: %s", why, t->w.em.text);
    assert_int_not_equal(kind_of_file(&t->w, "to"), CONVERT_LMDB);
}

enum receiver { EQUAL, SMALLER_QUOTA, UNCOMPRESSED, RECEIVERS };

static void choose_receiver(struct transfer *t, enum receiver r)
{
    t->w.o.compression = r == UNCOMPRESSED ? BACKEND_COMPRESSION_NONE : SETTINGS.compression;
    t->w.o.dense_bytes = SETTINGS.dense_bytes - (r == SMALLER_QUOTA);
}

/* --- frames ----------------------------------------------------------------------------------- */

static size_t frame_bytes(const uint8_t *frame)
{
    return (size_t)ROW_STREAM_FRAME_BYTES + endian_load_le32(frame) + endian_load_le32(frame + 4);
}

static uint8_t *payload_of(uint8_t *frame)
{
    return frame + ROW_STREAM_FRAME_BYTES + endian_load_le32(frame);
}

static uint8_t *last_frame_of(const struct transfer *t, enum row_kind kind)
{
    uint8_t *found = NULL;
    for (size_t at = ROW_STREAM_HEAD_BYTES; at < t->stream.len;
         at += frame_bytes(t->stream.data + at)) {
        if (t->stream.data[at + TAG_AT] == row_tag(TABLE_KEY, kind)) found = t->stream.data + at;
    }
    assert_non_null(found);
    return found;
}

/* Flips bits, as if before the sender computed the frame's checksum. */
static void flip_at_the_sender(uint8_t *frame, size_t at, uint8_t bits)
{
    frame[at] ^= bits;
    const struct bytes key = bytes_of(frame + ROW_STREAM_FRAME_BYTES, endian_load_le32(frame));
    const uint32_t crc = crc32c(bytes_of(payload_of(frame), endian_load_le32(frame + 4)));
    endian_store_le32(frame + CHECKSUM_AT, row_checksum(crc, frame[TAG_AT], key));
}

/* --- cases ------------------------------------------------------------------------------------ */

static void any_pieces_give_the_senders_rows(void **state)
{
    static const size_t PIECES[] = {SIZE_MAX, 5000, ROW_STREAM_FRAME_BYTES, 1};
    struct transfer t;
    begin(&t, 100);
    for (size_t i = 0; i < sizeof PIECES / sizeof *PIECES; i++) {
        t.piece_bytes = PIECES[i];
        (void)expect_received(&t);
    }
    assert_int_equal(backend_lmdb_decompressed_bytes(t.store), 0);
    end(&t);
}

static void a_store_takes_no_more_than_at_the_sender(void **state)
{
    for (enum backend_compression c = 0; c <= BACKEND_COMPRESSION_NONE; c++) {
        struct transfer t;
        struct backend_size size;
        bool must_end = false;
        open_sender(&t, (struct backend_encoding){3, c}, MANY);
        for (int defragmented = 0; defragmented < 2; defragmented++) {
            assert_int_equal(send_with(&t, &t.heap.alloc), 0);
            assert_int_equal(t.face.size(t.face.arg, &size), 0);
            assert_in_range(t.stream.len, 1, size.in_use_bytes);
            assert_in_range(expect_received(&t), size.in_use_bytes / 20 * 19, size.in_use_bytes);
            assert_int_equal(backend_lmdb_compact(t.store, &must_end, NULL), 0);
        }
        end(&t);
    }
}

static void damage_to_any_byte_on_the_way_is_found(void **state)
{
    struct transfer t;
    begin(&t, FEW);
    for (size_t at = 0; at < t.stream.len; at++) {
        t.stream.data[at] ^= (uint8_t)(1U << at % 8);
        expect_refused(&t, E_PROTO, "the received store is damaged");
        t.stream.data[at] ^= (uint8_t)(1U << at % 8);
    }
    (void)expect_received(&t);
    end(&t);
}

static void a_stream_that_is_cut_or_goes_on_makes_no_store(void **state)
{
    struct transfer t;
    begin(&t, FEW);
    const size_t whole = t.stream.len;
    assert_int_equal(buf_put_u8(&t.stream, 0), 0);
    expect_refused(&t, E_PROTO, "bytes follow its end");
    for (t.stream.len = 0; t.stream.len < whole; t.stream.len++)
        expect_refused(&t, E_PROTO, "it ends early");
    end(&t);
}

static unsigned three_cores(void)
{
    return 3;
}

struct late_work {
    void (*run)(void *arg);
    void *arg;
};

static void *start_late(void (*run)(void *arg), void *arg)
{
    struct late_work *work = test_malloc(sizeof *work);
    *work = (struct late_work){run, arg};
    return work;
}

static void join_late(void *handle)
{
    const struct late_work *work = handle;
    work->run(work->arg);
    test_free(handle);
}

/* The last row is in a batch that only the end of the stream starts. */
static void a_value_that_only_decompression_shows_damaged_is_found(void **state)
{
    struct transfer t;
    begin(&t, MANY);
    const struct parallel parallel = {t.w.o.alloc, three_cores, start_late, join_late};
    uint8_t *frame = last_frame_of(&t, ROW_FIRST);
    for (int turn = 0; turn < 2 * RECEIVERS; turn++) {
        t.w.o.parallel = turn % 2 ? &parallel : NULL;
        choose_receiver(&t, (enum receiver)(turn / 2));
        (void)expect_received(&t);
        flip_at_the_sender(frame, frame_bytes(frame) - 1, 1);
        expect_refused(&t, E_CORRUPT, "1500,0: the value does not decompress");
        flip_at_the_sender(frame, frame_bytes(frame) - 1, 1);
    }
    end(&t);
}

static void another_value_fails_the_digest(void **state)
{
    struct transfer t;
    begin(&t, FEW);
    uint8_t *frame = last_frame_of(&t, ROW_WHOLE);
    flip_at_the_sender(frame, frame_bytes(frame) - 9, 1);
    expect_refused(&t, E_CORRUPT, "digest mismatch");
    end(&t);
}

static void a_missing_row_fails_the_count(void **state)
{
    struct transfer t;
    begin(&t, FEW);
    uint8_t *frame = last_frame_of(&t, ROW_FIRST);
    const size_t bytes = frame_bytes(frame);
    t.stream.len -= bytes;
    memmove(frame, frame + bytes, t.stream.len - (size_t)(frame - t.stream.data));
    expect_refused(&t, E_CORRUPT, "has 8 rows, but 9 were committed");
    end(&t);
}

static void no_change_of_tag_key_or_head_makes_a_store(void **state)
{
    struct transfer t;
    begin(&t, FEW);
    uint8_t *frame = last_frame_of(&t, ROW_FIRST);
    for (size_t at = TAG_AT; frame + at < payload_of(frame) + ROW_HEAD_BYTES; at++) {
        if (at >= CHECKSUM_AT && at < ROW_STREAM_FRAME_BYTES) continue;
        for (uint8_t bits = 1; bits < 4; bits++) {
            flip_at_the_sender(frame, at, bits);
            expect_refused(&t, E_CORRUPT, "damaged");
            flip_at_the_sender(frame, at, bits);
        }
    }
    end(&t);
}

static void the_sender_stops_at_a_damaged_record(void **state)
{
    struct transfer t;
    begin(&t, FEW);
    const struct bytes part = value_of(3, 300);
    static uint8_t content[1 << 16];
    FILE *file = fopen(t.path, "r+b");
    const uint8_t *at = memmem(content, fread(content, 1, sizeof content, file), part.data, 99);
    assert_non_null(at);
    assert_int_equal(fseek(file, at - content + 50, SEEK_SET), 0);
    assert_int_not_equal(fputc(at[50] ^ 1, file), EOF);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(send_with(&t, &t.heap.alloc), E_CORRUPT);
    assert_non_null(strstr(t.w.em.text, "revision 5,0: checksum mismatch"));
    end(&t);
}

static void only_format_3_is_sent(void **state)
{
    struct transfer t;
    open_sender(&t, (struct backend_encoding){.format = 2}, FEW);
    assert_int_equal(send_with(&t, &t.heap.alloc), E_UNSUPPORTED);
    end(&t);
}

static void the_receiver_encodes_rows_by_its_own_settings(void **state)
{
    enum { AUTO = BACKEND_COMPRESSION_AUTO, ZSTD, NONE, KINDS };
    size_t bytes[KINDS][KINDS]; /* by sender and receiver */
    size_t smaller_quota = 0;
    for (enum backend_compression from = 0; from <= BACKEND_COMPRESSION_NONE; from++) {
        struct transfer t;
        open_sender(&t, (struct backend_encoding){3, from}, 300);
        assert_int_equal(send_with(&t, &t.heap.alloc), 0);
        for (enum backend_compression to = 0; to <= BACKEND_COMPRESSION_NONE; to++) {
            t.w.o.compression = to;
            bytes[from][to] = expect_received(&t);
        }
        choose_receiver(&t, SMALLER_QUOTA);
        if (from == BACKEND_COMPRESSION_AUTO) smaller_quota = expect_received(&t);
        end(&t);
    }
    assert_true(bytes[ZSTD][ZSTD] < bytes[AUTO][AUTO]);
    assert_in_range(smaller_quota, 1, bytes[ZSTD][ZSTD]);
    assert_in_range(bytes[AUTO][ZSTD], 1, bytes[ZSTD][ZSTD]);
    assert_in_range(bytes[NONE][AUTO], 1, bytes[ZSTD][ZSTD]);
    assert_int_equal(bytes[AUTO][NONE], bytes[NONE][NONE]);
}

static void a_head_of_another_format_is_not_known(void **state)
{
    uint8_t raw[ROW_STREAM_HEAD_BYTES];
    const struct bytes head = row_stream_head(SETTINGS, raw);
    enum { HEAD_FORMAT_AT = 8 };
    const size_t sum_at = sizeof raw - sizeof(uint32_t);
    assert_int_equal(raw[HEAD_FORMAT_AT], 3);
    for (uint8_t format = 2; format <= 4; format++) {
        raw[HEAD_FORMAT_AT] = format;
        endian_store_le32(raw + sum_at, crc32c(bytes_of(raw, sum_at)));
        assert_true(row_stream_begins(head));
        assert_int_equal(row_stream_is_known(head), format == 3);
    }
}

static void each_failed_write_is_an_error(void **state)
{
    const unsigned kinds = 1U << SIMDISK_WRITE | 1U << SIMDISK_SYNC;
    struct transfer t;
    unsigned step = 0;
    int rc = 0;
    begin(&t, FEW);
    do {
        simdisk_set_fault(t.w.disk, (struct simdisk_fault){++step, E_IO, .kinds = kinds});
        rc = receive(&t);
    } while (rc == E_IO);
    assert_int_equal(rc, 0);
    assert_int_equal(step, 5); /* the pages and the meta pages, each with a sync */
    end(&t);
}

static void one_run(struct test_heap *heap, void *arg)
{
    struct transfer *t = arg;
    t->w.o.alloc = &heap->alloc;
    int rc = send_with(t, &heap->alloc);
    if (rc == 0) rc = receive(t);
    assert_true(rc == 0 || rc == E_NOMEM);
}

static void each_failed_allocation_is_an_error(void **state)
{
    struct transfer t;
    begin(&t, 20);
    for (enum receiver r = 0; r < RECEIVERS; r++) {
        choose_receiver(&t, r);
        assert_true(test_heap_every_failure(one_run, &t) > 8);
    }
    end(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_pieces_give_the_senders_rows),
        cmocka_unit_test(a_store_takes_no_more_than_at_the_sender),
        cmocka_unit_test(damage_to_any_byte_on_the_way_is_found),
        cmocka_unit_test(a_stream_that_is_cut_or_goes_on_makes_no_store),
        cmocka_unit_test(a_value_that_only_decompression_shows_damaged_is_found),
        cmocka_unit_test(another_value_fails_the_digest),
        cmocka_unit_test(a_missing_row_fails_the_count),
        cmocka_unit_test(no_change_of_tag_key_or_head_makes_a_store),
        cmocka_unit_test(the_sender_stops_at_a_damaged_record),
        cmocka_unit_test(only_format_3_is_sent),
        cmocka_unit_test(the_receiver_encodes_rows_by_its_own_settings),
        cmocka_unit_test(a_head_of_another_format_is_not_known),
        cmocka_unit_test(each_failed_write_is_an_error),
        cmocka_unit_test(each_failed_allocation_is_an_error),
    };
    return cmocka_run_group_tests_name("convert_row_stream", tests, NULL, NULL);
}
