/* Restores: clusters from flags, and that a failure takes back all that was made. */
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "backend/build.h"
#include "base/err.h"
#include "convert/convert.h"
#include "offline/db_rows.h"
#include "offline/db_status.h"
#include "offline/restore.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/sha256.h"
#include "realdisk.h"
#include "test_heap.h"

struct world {
    char folder[REALDISK_PATH_BYTES_MAX];
    char store[REALDISK_PATH_BYTES_MAX + 16];
    char dir[2][REALDISK_PATH_BYTES_MAX + 16];
    struct arena arena;
    struct config_cluster cluster;
    struct errmsg em;
};

static struct world world;

/* --- the cluster ------------------------------------------------------------------------------------------- */

static int parse(const char *text)
{
    world.em.text[0] = '\0';
    return config_cluster_parse(text, "golden3", &world.arena, &world.cluster, &world.em);
}

/* The example of disk-format.md 6. */
static void ids_are_upstreams(void **state)
{
    (void)state;
    assert_int_equal(
        parse("n1=http://127.0.0.1:22201,n2=http://127.0.0.1:22203,n3=http://127.0.0.1:22205"), 0);
    assert_int_equal(world.cluster.count, 3);
    assert_true(world.cluster.id == UINT64_C(13025966124242316322));
    assert_true(world.cluster.members[0].id == UINT64_C(7135781855441868016));
    assert_true(world.cluster.members[1].id == UINT64_C(7562143637537945398));
    assert_true(world.cluster.members[2].id == UINT64_C(11427897810101880175));
    assert_non_null(config_cluster_named(&world.cluster, bytes_str("n2")));
    assert_null(config_cluster_named(&world.cluster, bytes_str("n4")));
}

static void a_member_may_have_many_urls(void **state)
{
    (void)state;
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2,a=http://1.2.3.4:3"), 0);
    assert_int_equal(world.cluster.count, 2);
    assert_int_equal(config_cluster_named(&world.cluster, bytes_str("a"))->peer_url_count, 2);
}

static void bad_clusters_are_refused(void **state)
{
    (void)state;
    assert_int_equal(parse("foo"), E_CONFIG);
    assert_string_equal(world.em.text, "URL scheme must be http, https, unix, or unixs: ");
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:1"), E_CONFIG);
    assert_int_equal(parse("a=http://1.2.3.4"), E_CONFIG);
    assert_int_equal(parse(""), E_CONFIG);
}

static int check_urls(const char *one)
{
    const struct bytes url = bytes_str(one);
    return config_cluster_check_urls(config_cluster_named(&world.cluster, bytes_str("a")), &url, 1,
                                     &world.em);
}

static void urls_are_compared_by_address(void **state)
{
    (void)state;
    assert_int_equal(parse("a=http://localhost:2380"), 0);
    assert_int_equal(check_urls("http://localhost:2380"), 0);
    assert_int_equal(check_urls("http://127.0.0.1:2380"), 0);
    assert_int_equal(check_urls("http://127.0.0.1:2381"), E_CONFIG);
    assert_int_equal(check_urls("https://127.0.0.1:2380"), E_CONFIG);
    assert_non_null(strstr(world.em.text, "--initial-cluster has a=http://localhost:2380"));
}

/* --- directories ---------------------------------------------------------------------------------------------- */

static int nothing_there(void *arg, const char *name)
{
    (void)arg;
    if (strcmp(name, "store") != 0) fail_msg("%s stayed behind", name);
    return 0;
}

static void expect_nothing(void)
{
    const struct disk *d = os_disk();
    assert_int_equal(d->list(d->arg, world.folder, nothing_there, NULL), 0);
}

static int read_and_write(struct offline_restore *r, const struct offline_restore_source *source,
                          uint64_t bump, struct errmsg *em)
{
    const struct offline_restore_plan plan = {&world.cluster, world.cluster.members, bump};
    struct offline_restore_content content;
    const int rc = offline_restore_read(r, source, &content, em);
    return rc < 0 ? rc : offline_restore_write(r, &plan, em);
}

static int restore_all(const struct offline_opts *o, bool skip_hash_check, bool dry_run)
{
    const struct offline_restore_source source = {.snapshot = world.store,
                                                  .skip_hash_check = skip_hash_check};
    char wal[sizeof world.dir[1] + 8];
    (void)snprintf(wal, sizeof wal, "%s/l/wal", world.folder);
    const struct offline_restore_target targets[2] = {{world.dir[0], NULL}, {world.dir[1], wal}};
    struct offline_restore *r = NULL;
    int rc = offline_restore_new(o, (struct offline_restore_mode){.dry_run = dry_run}, &r);
    if (rc == 0) rc = offline_restore_mark(r, targets, world.cluster.count, &world.em);
    if (rc == 0) rc = read_and_write(r, &source, 10, &world.em);
    return offline_restore_end(r, rc, &world.em);
}

static int restore_both_on(const struct disk *disk, const struct alloc *alloc, bool dry_run)
{
    const struct offline_opts o = {.disk = disk, .alloc = alloc, .temp_dir = world.folder};
    return restore_all(&o, true, dry_run);
}

static int restore_both(const struct alloc *alloc, bool dry_run)
{
    return restore_both_on(os_disk(), alloc, dry_run);
}

static int remove_one(const char *path, const struct stat *st, int kind, struct FTW *at)
{
    (void)st;
    (void)kind;
    (void)at;
    return strcmp(path, world.folder) == 0 || strcmp(path, world.store) == 0 ? 0 : remove(path);
}

/* All but the store. */
static void remove_both(void)
{
    assert_int_equal(nftw(world.folder, remove_one, 16, FTW_DEPTH | FTW_PHYS), 0);
}

static void all_members_are_restored(void **state)
{
    (void)state;
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2"), 0);
    assert_int_equal(restore_both(&os_heap, true), 0);
    expect_nothing();
    if (restore_both(&os_heap, false) < 0) fail_msg("%s", world.em.text);
    uint32_t hash[2];
    for (unsigned i = 0; i < 2; i++) {
        const struct offline_opts o = {.disk = os_disk(), .alloc = &os_heap};
        struct offline_db *db = NULL;
        struct offline_status st;
        assert_int_equal(offline_db_open(&o, world.dir[i], &db, &world.em), 0);
        assert_int_equal(offline_db_status(db, &st, &world.em), 0);
        assert_int_equal(st.row_count[TABLE_MEMBERS], 2);
        assert_int_equal(st.revision, 10);
        assert_int_equal(st.consistent_index, 2);
        hash[i] = st.hash;
        offline_db_close(db);
    }
    assert_int_equal(hash[0], hash[1]);
    assert_int_equal(restore_both(&os_heap, false), E_EXIST);
    remove_both();
}

/* A dry run that hashes the store, whose last 32 bytes are `trailer`. */
static int hash_beside(const struct alloc *alloc, const uint8_t trailer[SHA256_BYTES])
{
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct disk_stat st;
    assert_int_equal(d->stat(d->arg, world.store, &st), 0);
    assert_int_equal(d->open(d->arg, world.store, DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->write(d->arg, f, st.size_bytes, bytes_of(trailer, SHA256_BYTES)), 0);
    const struct offline_opts o = {.disk = d, .alloc = alloc, .temp_dir = world.folder};
    world.em.text[0] = '\0';
    int rc = restore_all(&o, false, true);
    assert_int_equal(d->truncate(d->arg, f, st.size_bytes), 0);
    d->close(d->arg, f);
    return rc;
}

static void digest_of_store(uint8_t out[SHA256_BYTES])
{
    const struct disk *d = os_disk();
    struct sha256 *sha = sha256_new();
    struct disk_file *f = NULL;
    uint8_t piece[4096];
    size_t got = 0;
    assert_non_null(sha);
    assert_int_equal(d->open(d->arg, world.store, DISK_READ, 0, &f), 0);
    for (uint64_t at = 0; d->read(d->arg, f, at, piece, sizeof piece, &got) == 0 && got > 0;
         at += got)
        sha256_put(sha, bytes_of(piece, got));
    d->close(d->arg, f);
    sha256_end(sha, out);
    sha256_free(sha);
}

/* A thread counts the hash. */
static void a_hash_that_differs_is_a_fault(void **state)
{
    (void)state;
    uint8_t digest[SHA256_BYTES];
    assert_int_equal(parse("a=http://1.2.3.4:1"), 0);
    digest_of_store(digest);
    if (hash_beside(&os_heap, digest) < 0) fail_msg("%s", world.em.text);
    digest[31] ^= 1;
    assert_int_equal(hash_beside(&os_heap, digest), E_SNAP_HASH);
    assert_non_null(strstr(world.em.text, "expected sha256 ["));
    expect_nothing();
}

static void hash_in(struct test_heap *heap, void *arg)
{
    int rc = hash_beside(&heap->alloc, arg);
    if (rc != 0 && rc != E_NOMEM) fail_msg("%s", world.em.text);
}

static void running_out_of_memory_ends_the_hash(void **state)
{
    (void)state;
    uint8_t digest[SHA256_BYTES];
    assert_int_equal(parse("a=http://1.2.3.4:1"), 0);
    digest_of_store(digest);
    assert_true(test_heap_every_failure(hash_in, digest) > 5);
}

/* Leaves a hole. On tmpfs, a real allocation clears the 64 MB of each WAL segment. */
static int allocate_sparsely(void *arg, struct disk_file *f, uint64_t size_bytes)
{
    struct disk_stat st = {0};
    const int rc = os_disk()->file_stat(arg, f, &st);
    return rc < 0 || st.size_bytes >= size_bytes ? rc : os_disk()->truncate(arg, f, size_bytes);
}

static void restore_in(struct test_heap *heap, void *arg)
{
    (void)arg;
    struct disk disk = *os_disk();
    disk.allocate = allocate_sparsely;
    int rc = restore_both_on(&disk, &heap->alloc, false);
    if (rc == 0)
        remove_both();
    else if (rc != E_NOMEM)
        fail_msg("%s", world.em.text);
    expect_nothing();
}

static void running_out_of_memory_leaves_nothing(void **state)
{
    (void)state;
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2"), 0);
    assert_true(test_heap_every_failure(restore_in, NULL) > 30);
}

static void a_second_restore_into_a_directory_is_refused(void **state)
{
    struct errmsg em = {""};
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2"), 0);
    const struct offline_opts o = {.disk = os_disk(), .alloc = &os_heap};
    const struct offline_restore_source source = {.snapshot = world.store, .skip_hash_check = true};
    const struct offline_restore_target t = {.data_dir = world.dir[0]};
    struct offline_restore *r = NULL;
    assert_int_equal(offline_restore_new(&o, (struct offline_restore_mode){0}, &r), 0);
    assert_int_equal(offline_restore_mark(r, &t, 1, &em), 0);
    assert_int_equal(restore_both(&os_heap, false), E_LOCKED);
    if (offline_restore_end(r, read_and_write(r, &source, 0, &em), &em) < 0)
        fail_msg("%s", em.text);
    remove_both();
}

/* Replaces the store by a bbolt file that also has a row with this key. */
static void add_to_backup(struct bytes key)
{
    const struct bbolt_overlay row = {TABLE_KEY, key, bytes_str("\x0a\x01k")};
    const struct convert_opts o = {
        .disk = os_disk(), .alloc = &os_heap, .overlay = &row, .overlay_count = 1};
    assert_int_equal(convert_to_bbolt(&o, world.store, world.dir[0], NULL, &world.em), 0);
    assert_int_equal(rename(world.dir[0], world.store), 0);
}

static void a_backup_is_bumped_from_its_last_revision(void **state)
{
    static const struct offline__rev revisions[] = {
        {2, 0, false}, {255, 3, true}, {256, 0, false}, {INT64_MAX - 10, 0, false}};
    const struct offline_opts o = {.disk = os_disk(), .alloc = &os_heap};
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2"), 0);
    for (size_t i = 0; i < sizeof revisions / sizeof *revisions; i++) {
        uint8_t key[OFFLINE_REV_TOMB_BYTES];
        struct offline_db *db = NULL;
        struct offline_status st;
        add_to_backup(offline__rev_key(&revisions[i], key));
        if (restore_both(&os_heap, false) < 0) fail_msg("%s", world.em.text);
        assert_int_equal(offline_db_open(&o, world.dir[0], &db, &world.em), 0);
        assert_int_equal(offline_db_status(db, &st, &world.em), 0);
        assert_int_equal(st.revision, revisions[i].main + 10);
        offline_db_close(db);
        remove_both();
    }
}

static void a_backup_with_a_key_that_is_no_revision_is_refused(void **state)
{
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2"), 0);
    add_to_backup(bytes_of("\0", 1));
    assert_int_equal(restore_both(&os_heap, false), E_CORRUPT);
    assert_non_null(strstr(world.em.text, "store is damaged: a key is not a valid revision"));
    expect_nothing();
}

static void damage_to_a_backups_members_is_named(void **state)
{
    enum { FILE_BYTES_MAX = 1 << 20 };
    static const char bucket[] = "members_removed"; /* its root's page number follows */
    static char data[FILE_BYTES_MAX];
    assert_int_equal(parse("a=http://1.2.3.4:1,b=http://1.2.3.4:2"), 0);
    FILE *f = fopen(world.store, "r+");
    assert_non_null(f);
    const char *name = memmem(data, fread(data, 1, sizeof data, f), bucket, strlen(bucket));
    assert_non_null(name);
    assert_int_equal(pwrite(fileno(f), "\xff\xff", 2, name + strlen(bucket) - data), 2);
    assert_int_equal(restore_both(&os_heap, false), E_CORRUPT);
    assert_non_null(strstr(world.em.text, "store is damaged: page "));
    expect_nothing();
    assert_int_equal(pwrite(fileno(f), name + strlen(bucket), 2, name + strlen(bucket) - data), 2);
    assert_int_equal(fclose(f), 0);
}

static int set_up(void **state)
{
    (void)state;
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct backend_build *b = NULL;
    arena_init(&world.arena, &os_heap, SIZE_MAX / 2);
    realdisk_folder("restore", world.folder);
    (void)snprintf(world.store, sizeof world.store, "%s/store", world.folder);
    (void)snprintf(world.dir[0], sizeof world.dir[0], "%s/one", world.folder);
    (void)snprintf(world.dir[1], sizeof world.dir[1], "%s/deep/two", world.folder);
    if (d->open(d->arg, world.store, DISK_WRITE | DISK_CREATE, 0600, &f) < 0) return 1;
    int rc = backend_build_new(&os_heap, d, f, (struct backend_encoding){.format = 3}, &b);
    if (rc == 0)
        rc =
            backend_build_put(b, TABLE_MEMBERS, bytes_str("1"), bytes_str("{\"id\":1}"), &world.em);
    if (rc == 0) rc = backend_build_end(b, &world.em);
    backend_build_free(b);
    d->close(d->arg, f);
    return rc < 0 || os_rand_init() < 0;
}

static int tear_down(void **state)
{
    (void)state;
    remove_both();
    arena_deinit(&world.arena);
    realdisk_remove(world.folder);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ids_are_upstreams),
        cmocka_unit_test(a_member_may_have_many_urls),
        cmocka_unit_test(bad_clusters_are_refused),
        cmocka_unit_test(urls_are_compared_by_address),
        cmocka_unit_test(all_members_are_restored),
        cmocka_unit_test(running_out_of_memory_leaves_nothing),
        cmocka_unit_test(a_hash_that_differs_is_a_fault),
        cmocka_unit_test(running_out_of_memory_ends_the_hash),
        cmocka_unit_test(a_second_restore_into_a_directory_is_refused),
        cmocka_unit_test(a_backup_is_bumped_from_its_last_revision),
        cmocka_unit_test(damage_to_a_backups_members_is_named),
        cmocka_unit_test(a_backup_with_a_key_that_is_no_revision_is_refused),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
