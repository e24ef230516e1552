/* .snap files: read back as they were written, every byte and length of damage told, upstream's files as upstream describes
 * them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <json-c/json.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "form.h"
#include "golden.h"
#include "offline/snap_digest.h"
#include "offline/snap_look.h"
#include "os/sha256.h"
#include "shared.h"
#include "simdisk.h"
#include "snap/snap_tree.h"
#include "snap/snap_v2.h"
#include "test_heap.h"

#define PATH "snap/0000000000000003-000000000000002a.snap"

static struct test_heap heap;
static struct simdisk *disk;

static int set_up(void **state)
{
    (void)state;
    test_heap_init(&heap);
    disk = simdisk_new();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    test_heap_check_empty(&heap);
    simdisk_free(disk);
    return 0;
}

/* ---- the tree --------------------------------------------------------------------------------------- */

static const struct bytes PEERS[] = {{(const uint8_t *)"http://h:2380", 13},
                                     {(const uint8_t *)"http://g:2380?a=\"<&>\"", 21}};
static const struct bytes CLIENTS[] = {{(const uint8_t *)"http://h:2379", 13}};

static void put_tree(struct buf *out)
{
    const struct member members[] = {
        {.id = 1,
         .name = {(const uint8_t *)"n\\1", 3},
         .peer_urls = PEERS,
         .peer_url_count = 2,
         .client_urls = CLIENTS,
         .client_url_count = 1},
        {.id = 0xabcdef, .peer_urls = PEERS, .peer_url_count = 1, .is_learner = true}};
    const uint64_t removed[] = {7, 9};
    const struct snap_v2_store store = {.members = members,
                                        .member_count = 2,
                                        .removed = removed,
                                        .removed_count = 2,
                                        .version = bytes_str("3.7.0")};
    assert_int_equal(snap_v2_encode(&store, out), 0);
}

static void check_tree(const struct membership *m)
{
    assert_int_equal(membership_count(m), 2);
    const struct member *a = membership_find(m, 1);
    const struct member *b = membership_find(m, 0xabcdef);
    assert_non_null(a);
    assert_non_null(b);
    assert_true(bytes_eq(a->name, bytes_str("n\\1")));
    assert_int_equal(a->peer_url_count, 2);
    assert_true(bytes_eq(a->peer_urls[1], PEERS[1]));
    assert_int_equal(a->client_url_count, 1);
    assert_false(a->is_learner);
    assert_int_equal(b->client_url_count, 0);
    assert_true(b->is_learner);
    assert_int_equal(membership_removed_count(m), 2);
    assert_true(membership_is_removed(m, 9));
    assert_true(bytes_eq(membership_version(m), bytes_str("3.7.0")));
}

static void a_tree_is_read_as_it_was_written(void **state)
{
    (void)state;
    struct buf json;
    struct membership *m;
    buf_init(&json, &heap.alloc, 1 << 20);
    put_tree(&json);
    assert_int_equal(snap_tree_read(&heap.alloc, buf_bytes(&json), &m, NULL), 0);
    check_tree(m);
    membership_unref(m);
    buf_deinit(&json);
}

static void what_is_no_tree_is_told(void **state)
{
    (void)state;
    static const char *const BAD[] = {
        "",
        "x",
        "[]",
        "{}",
        "{\"Root\":1}",
        "{\"Root\":{\"Children\":{\"0\":1}}}",
        "{\"Root\":{\"Path\":\"/\"}} x",
        "{\"Root\":{\"Path\":\"/0/members/zz\"}}",
        "{\"Root\":{\"Path\":\"/0/members/1/raftAttributes\",\"Value\":\"x\"}}",
        "{\"Root\":{\"Path\":\"/0/removed_members/\"}}"};
    for (size_t i = 0; i < sizeof BAD / sizeof *BAD; i++) {
        struct membership *m;
        struct errmsg em = {""};
        int rc = snap_tree_read(&heap.alloc, bytes_str(BAD[i]), &m, &em);
        if (rc != E_CORRUPT) fail_msg("%s: %s", BAD[i], err_symbol(rc));
        assert_true(em.text[0] != '\0');
    }
}

static void deep_trees_end(void **state)
{
    (void)state;
    char json[4096];
    size_t n = 0;
    struct membership *m;
    n += (size_t)snprintf(json, sizeof json, "{\"Root\":");
    for (int i = 0; i < 100; i++)
        n += (size_t)snprintf(json + n, sizeof json - n, "{\"Children\":{\"a\":");
    assert_int_equal(snap_tree_read(&heap.alloc, bytes_of(json, n), &m, NULL), E_CORRUPT);
}

static void tree_with_heap(struct test_heap *h, void *arg)
{
    struct membership *m;
    int rc = snap_tree_read(&h->alloc, *(struct bytes *)arg, &m, NULL);
    assert_int_equal(rc, h->failure_count == 0 ? 0 : E_NOMEM);
    if (rc == 0) membership_unref(m);
}

static void each_failing_allocation_is_told(void **state)
{
    (void)state;
    struct buf json;
    buf_init(&json, &heap.alloc, 1 << 20);
    put_tree(&json);
    struct bytes text = buf_bytes(&json);
    assert_true(test_heap_every_failure(tree_with_heap, &text) > 3);
    buf_deinit(&json);
}

/* ---- the file --------------------------------------------------------------------------------------- */

/* A file of term 3 and index 42, with voter 1 and learner abcdef. */
static void put_snap(struct buf *out, uint64_t learner)
{
    struct buf json;
    struct raft_conf_state conf = {
        .voters = {1}, .voter_count = 1, .learners = {learner}, .learner_count = 1};
    buf_init(&json, &heap.alloc, 1 << 20);
    put_tree(&json);
    const struct snap_content c = {.index = 42, .term = 3, .conf = &conf, .data = buf_bytes(&json)};
    assert_int_equal(snap_encode(&c, out), 0);
    buf_deinit(&json);
}

static int read_snap(struct bytes file, struct offline_snap *s, struct errmsg *em)
{
    simdisk_put_file(disk, PATH, file);
    return offline_snap_read(simdisk_face(disk), &heap.alloc, PATH, s, em);
}

static void a_file_is_read_as_it_was_written(void **state)
{
    (void)state;
    struct buf file;
    struct offline_snap s;
    buf_init(&file, &heap.alloc, 1 << 20);
    put_snap(&file, 0xabcdef);
    assert_int_equal(read_snap(buf_bytes(&file), &s, NULL), 0);
    assert_int_equal(s.file.term, 3);
    assert_int_equal(s.file.index, 42);
    assert_int_equal(s.conf.voters.count, 1);
    assert_int_equal(s.conf.learners.data[0], 0xabcdef);
    check_tree(s.members);
    assert_true(offline_snap_named(&s, PATH));
    assert_true(offline_snap_named(&s, "x/" PATH ".broken"));
    assert_true(offline_snap_named(&s, "backup"));
    assert_false(offline_snap_named(&s, "0000000000000003-000000000000002b.snap"));
    offline_snap_deinit(&s);
    buf_deinit(&file);
}

static void members_of_another_conf_state_are_told(void **state)
{
    (void)state;
    struct buf file;
    struct offline_snap s;
    struct errmsg em = {""};
    buf_init(&file, &heap.alloc, 1 << 20);
    put_snap(&file, 0xabcdee);
    assert_int_equal(read_snap(buf_bytes(&file), &s, &em), E_CORRUPT);
    assert_string_equal(em.text, "conf state has learner abcdee, but the member list does not");
    buf_deinit(&file);
}

/* The short form takes every seventh byte between the file's two ends, which have its framing. */
static size_t next_place(size_t at, size_t len)
{
    enum { END_BYTES = 64 };
    return at + (at < END_BYTES || at + END_BYTES >= len ? 1 : form_pick(7, 1));
}

/* `fix`: with a crc that fits, so that what is behind the crc is looked at, too. */
static void damage(struct buf *file, bool fix)
{
    for (size_t i = 0; i < file->len; i = next_place(i, file->len)) {
        struct offline_snap s;
        struct errmsg em = {""};
        uint8_t was = file->data[i];
        file->data[i] ^= 0x11;
        struct pb_snap_file f;
        struct buf fixed;
        buf_init(&fixed, &heap.alloc, 1 << 20);
        int rc = E_CORRUPT;
        if (!fix) {
            rc = read_snap(buf_bytes(file), &s, &em);
        } else if (pb_snap_file_decode(buf_bytes(file), &f) == 0) {
            f.crc = crc32c(f.data);
            assert_int_equal(pb_snap_file_put(&f, &fixed), 0);
            rc = read_snap(buf_bytes(&fixed), &s, &em);
        }
        if (rc == 0) offline_snap_deinit(&s);
        if (rc == 0 && !fix) fail_msg("byte %zu changed, and nobody noticed", i);
        buf_deinit(&fixed);
        file->data[i] = was;
    }
}

static void each_changed_byte_is_told(void **state)
{
    (void)state;
    struct buf file;
    buf_init(&file, &heap.alloc, 1 << 20);
    put_snap(&file, 0xabcdef);
    damage(&file, false);
    damage(&file, true);
    buf_deinit(&file);
}

static void each_length_is_told(void **state)
{
    (void)state;
    struct buf file;
    struct offline_snap s;
    buf_init(&file, &heap.alloc, 1 << 20);
    put_snap(&file, 0xabcdef);
    for (size_t n = 0; n < file.len; n = next_place(n, file.len)) {
        struct errmsg em = {""};
        int rc = read_snap(bytes_of(file.data, n), &s, &em);
        if (rc == 0) fail_msg("%zu of %zu bytes are enough", n, file.len);
        assert_true(em.text[0] != '\0');
    }
    buf_deinit(&file);
}

static void a_kind_is_known_by_content_or_name(void **state)
{
    (void)state;
    const struct disk *d = simdisk_face(disk);
    enum offline_file_kind kind;
    struct errmsg em = {""};
    simdisk_put_file(disk, "a", bytes_str("\x08\x01"));
    simdisk_put_file(disk, "b", bytes_of("\0\0", 2));
    simdisk_put_file(disk, "c.snap", BYTES_EMPTY);
    assert_int_equal(offline_file_kind(d, "a", &kind, &em), 0);
    assert_int_equal(kind, OFFLINE_FILE_SNAP);
    assert_int_equal(offline_file_kind(d, "b", &kind, &em), 0);
    assert_int_equal(kind, OFFLINE_FILE_DB);
    assert_int_equal(offline_file_kind(d, "c.snap", &kind, &em), 0);
    assert_int_equal(kind, OFFLINE_FILE_SNAP);
    assert_int_equal(offline_file_kind(d, "d", &kind, &em), E_NOENT);
    assert_string_equal(em.text, "open d: no such file or directory");
}

/* ---- the digest ------------------------------------------------------------------------------------- */

static void a_digest_is_checked(void **state)
{
    (void)state;
    enum { CONTENT = 300000 };
    static uint8_t file[CONTENT + SHA256_BYTES];
    const struct disk *d = simdisk_face(disk);
    struct disk_file *f;
    struct sha256 *s = sha256_new();
    memset(file, 0x5a, CONTENT);
    sha256_put(s, bytes_of(file, CONTENT));
    sha256_end(s, file + CONTENT);
    sha256_free(s);
    simdisk_put_file(disk, "s", bytes_of(file, sizeof file));
    assert_int_equal(d->open(d->arg, "s", DISK_WRITE, 0, &f), 0);
    assert_int_equal(offline_snap_digest(d, &heap.alloc, f, CONTENT, NULL), 0);
    assert_int_equal(d->write(d->arg, f, CONTENT - 1, bytes_str("x")), 0);
    assert_int_equal(offline_snap_digest(d, &heap.alloc, f, CONTENT, NULL), E_CORRUPT);
    assert_int_equal(offline_snap_digest(d, &heap.alloc, f, CONTENT + 40, NULL), E_EOF);
    d->close(d->arg, f);
}

/* ---- upstream's files ------------------------------------------------------------------------------- */

static struct json_object *get(struct json_object *o, const char *key)
{
    struct json_object *v = NULL;
    return json_object_object_get_ex(o, key, &v) ? v : NULL;
}

static void compare_ids(struct json_object *want, struct pb_ids ids)
{
    size_t count = want == NULL ? 0 : json_object_array_length(want);
    assert_int_equal(ids.count, count);
    for (size_t i = 0; i < count; i++) {
        const char *text = json_object_get_string(json_object_array_get_idx(want, i));
        assert_int_equal(ids.data[i], strtoull(text, NULL, 16));
    }
}

static size_t compare_dir(const char *dir)
{
    struct json_object *e = golden_expected(dir);
    struct json_object *files = get(e, "snap_files");
    size_t count = 0;
    golden_unpack(disk, dir, "/snap/0");
    json_object_object_foreach(files, name, want)
    {
        struct offline_snap s;
        struct errmsg em = {""};
        char path[512];
        const char *slash = strrchr(name, '/');
        (void)snprintf(path, sizeof path, "data/member/snap/%s", slash == NULL ? name : slash + 1);
        int rc = offline_snap_read(simdisk_face(disk), &heap.alloc, path, &s, &em);
        if (rc < 0) fail_msg("%s: %s: %s", dir, name, em.text);
        assert_int_equal(s.file.index, json_object_get_uint64(get(want, "index")));
        assert_int_equal(s.file.term, json_object_get_uint64(get(want, "term")));
        compare_ids(get(want, "voters"), s.conf.voters);
        compare_ids(get(want, "learners"), s.conf.learners);
        assert_true(offline_snap_named(&s, path));
        offline_snap_deinit(&s);
        count++;
    }
    json_object_put(e);
    return count;
}

static void golden_files_are_as_described(void **state)
{
    (void)state;
    static struct golden_dirs g;
    char path[SHARED_PATH_BYTES_MAX];
    size_t count = 0;
    SHARED_OR_SKIP("golden/datadir", path);
    golden_find(&g, "datadir");
    for (size_t i = 0; i < g.count; i++) {
        simdisk_free(disk);
        disk = simdisk_new();
        count += compare_dir(g.path[i]);
    }
    assert_true(count > form_pick(0, 20));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_tree_is_read_as_it_was_written),
        TEST(what_is_no_tree_is_told),
        TEST(deep_trees_end),
        TEST(each_failing_allocation_is_told),
        TEST(a_file_is_read_as_it_was_written),
        TEST(members_of_another_conf_state_are_told),
        TEST(each_changed_byte_is_told),
        TEST(each_length_is_told),
        TEST(a_kind_is_known_by_content_or_name),
        TEST(a_digest_is_checked),
        TEST(golden_files_are_as_described),
    };
    shared_select_cases();
    return cmocka_run_group_tests_name("offline/snap_look", tests, NULL, NULL);
}
