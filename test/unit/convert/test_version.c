/* The storage version: what upstream's migrate did to golden directories, on stores of both kinds. */
#include <json-c/json.h>

#include "fixture.h"

#include "realdisk.h"

static struct json_object *get(struct json_object *o, const char *key)
{
    struct json_object *v = NULL;
    return json_object_object_get_ex(o, key, &v) ? v : NULL;
}

static etcd_version version_of(const char *text)
{
    return text != NULL ? etcd_version_parse(bytes_str(text)) : ETCD_VERSION_UNSTORED;
}

/* The row of meta as text; "" when it is absent. */
static void read_stored(struct convert_opts *o, const char *path, char out[32])
{
    struct convert_source s = {.o = o, .path = path};
    struct backend_read *r = NULL;
    struct bytes v;
    struct errmsg em;
    out[0] = '\0';
    assert_int_equal(convert_source_open(&s, &em), 0);
    assert_int_equal(s.face.read_begin(s.face.arg, &r, &em), 0);
    int rc = s.face.get(r, TABLE_META, bytes_str("storageVersion"), &v);
    if (rc == 0) snprintf(out, 32, "%.*s", (int)v.len, (const char *)v.data);
    s.face.read_end(r);
    convert_source_close(&s);
}

/* One line of $SHARED/golden/migrate/expected.json. */
static void check_line(struct json_object *line, bool lmdb)
{
    struct world w;
    struct dir_job j;
    struct convert_version_result result;
    char dir[GOLDEN_PATH_BYTES_MAX], stored[32];
    const char *after = json_object_get_string(get(line, "storage_version_after"));
    const char *before = json_object_get_string(get(line, "storage_version_before"));
    etcd_version target = version_of(json_object_get_string(get(line, "target")));
    world_init(&w);
    snprintf(dir, sizeof dir, "golden/%s", json_object_get_string(get(line, "base")));
    golden_unpack(w.disk, dir, "/member/");
    dir_job_init(&j, &w);
    j.o.dry_run = lmdb; /* LMDB itself needs a real disk: see below */
    if (lmdb) {
        bool changed = false;
        j.o.dry_run = false;
        assert_int_equal(convert_dir_to_lmdb(&j.o, &changed, NULL, &w.em), 0);
        j.o.dry_run = true;
    }
    assert_int_equal(convert_set_version(&j.o, target, &result, &w.em), 0);
    assert_true(result.changed);
    etcd_version want = version_of(before);
    assert_int_equal(result.before, want);
    read_stored(&w.o, DIR_DB, stored);
    const char *expected = lmdb ? before : after;
    assert_string_equal(stored, expected == NULL ? "" : expected);
    if (!lmdb) {
        assert_int_equal(convert_set_version(&j.o, target, &result, &w.em), 0);
        assert_false(result.changed);
    }
    world_deinit(&w);
}

static void directories_go_to_the_versions_that_upstream_took_them_to(void **state)
{
    (void)state;
    char path[SHARED_PATH_BYTES_MAX];
    SHARED_OR_SKIP("golden/migrate/expected.json", path);
    struct json_object *lines = golden_expected("golden/migrate");
    for (size_t i = 0; i < json_object_array_length(lines); i++) {
        check_line(json_object_array_get_idx(lines, i), false);
        check_line(json_object_array_get_idx(lines, i), true);
    }
    json_object_put(lines);
}

static void steps_that_do_not_exist_are_refused_unless_forced(void **state)
{
    (void)state;
    char path[SHARED_PATH_BYTES_MAX], stored[32];
    struct world w;
    struct dir_job j;
    struct convert_version_result result;
    SHARED_OR_SKIP("golden/datadir/v37-fresh/data.tar.xz", path);
    world_init(&w);
    golden_unpack(w.disk, "golden/datadir/v37-fresh", "/member/");
    dir_job_init(&j, &w);
    etcd_version v38 = ETCD_VERSION(3, 8), v40 = ETCD_VERSION(4, 0);
    assert_int_equal(convert_set_version(&j.o, v38, &result, &w.em), E_UNSUPPORTED);
    assert_string_equal(w.em.text,
                        "cannot create migration plan: version \"3.8.0\" is not supported");
    assert_int_equal(convert_set_version(&j.o, v40, &result, &w.em), E_UNSUPPORTED);
    read_stored(&w.o, DIR_DB, stored);
    assert_string_equal(stored, "3.7.0");
    j.o.force = true;
    assert_int_equal(convert_set_version(&j.o, v38, &result, &w.em), 0);
    read_stored(&w.o, DIR_DB, stored);
    assert_string_equal(stored, "3.8.0");
    world_deinit(&w);
}

static void a_store_of_ours_gets_its_version_in_a_transaction(void **state)
{
    (void)state;
    char path[SHARED_PATH_BYTES_MAX], root[REALDISK_PATH_BYTES_MAX], stored[32];
    struct test_heap heap;
    struct convert_version_result result;
    struct datadir dir;
    struct errmsg em = {""};
    SHARED_OR_SKIP("golden/snapshot/v37-basic/snapshot.db", path);
    test_heap_init(&heap);
    realdisk_folder("convert", root);
    assert_int_equal(datadir_init(&dir, root, NULL), 0);
    struct convert_dir_opts o = {.base = {.disk = realdisk(), .alloc = &heap.alloc}, .dir = &dir};
    snprintf(dir.db, sizeof dir.db, "%s/db", root); /* flat, as realdisk_remove() wants it */
    snprintf(dir.wal, sizeof dir.wal, "%s", root);
    assert_int_equal(convert_to_lmdb(&o.base, path, dir.db, NULL, &em), 0);
    o.force = true;
    etcd_version v36 = ETCD_VERSION(3, 6), v35 = ETCD_VERSION(3, 5);
    /* There is no log: that is an error, and force does not hide it. */
    assert_true(convert_set_version(&o, v36, &result, &em) < 0);
    struct simdisk *log = simdisk_new();
    char archive[SHARED_PATH_BYTES_MAX];
    SHARED_OR_SKIP("golden/datadir/v37-basic/data.tar.xz", archive);
    golden_unpack(log, "golden/datadir/v37-basic", "/wal/");
    size_t len = 0;
    const char *name = "0000000000000000-0000000000000000.wal";
    char segment[REALDISK_PATH_BYTES_MAX];
    snprintf(segment, sizeof segment, "data/member/wal/%s", name);
    uint8_t *data = simdisk_get_file(log, segment, &len);
    snprintf(segment, sizeof segment, "%.400s/%s", root, name);
    FILE *f = fopen(segment, "w");
    assert_non_null(f);
    assert_int_equal(fwrite(data, 1, len, f), len);
    assert_int_equal(fclose(f), 0);
    free(data);
    simdisk_free(log);
    assert_int_equal(convert_set_version(&o, v36, &result, &em), 0);
    assert_int_equal(result.before, ETCD_VERSION(3, 7));
    read_stored(&o.base, dir.db, stored);
    assert_string_equal(stored, "3.6.0");
    assert_int_equal(convert_set_version(&o, v35, &result, &em), 0);
    read_stored(&o.base, dir.db, stored);
    assert_string_equal(stored, "");
    realdisk_remove(root);
    test_heap_check_empty(&heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(directories_go_to_the_versions_that_upstream_took_them_to),
        cmocka_unit_test(steps_that_do_not_exist_are_refused_unless_forced),
        cmocka_unit_test(a_store_of_ours_gets_its_version_in_a_transaction),
    };
    return cmocka_run_group_tests_name("convert_version", tests, NULL, NULL);
}
