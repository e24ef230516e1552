/* Stores and snapshots of etcd 3.6 and 3.7, against what upstream's own tools say about them. */
#include <json-c/json.h>

#include "fixture.h"
#include "golden.h"
#include "shared.h"

static struct json_object *get(struct json_object *o, const char *key)
{
    struct json_object *v = NULL;
    return json_object_object_get_ex(o, key, &v) ? v : NULL;
}

static uint64_t get_u64(struct json_object *o, const char *key)
{
    return json_object_get_uint64(get(o, key));
}

static void check_meta(struct bbolt *b, struct json_object *want)
{
    const struct bbolt_info *info = bbolt_info(b);
    const struct bbolt_meta *m = &info->meta[info->current];
    assert_int_equal(info->page_bytes, get_u64(want, "ps"));
    assert_int_equal(info->txn_id, get_u64(want, "txid"));
    assert_int_equal(m->root, get_u64(want, "root"));
    assert_int_equal(m->page_count, get_u64(want, "hwm"));
    assert_int_equal(m->free_list, get_u64(want, "free"));
}

static void check_counts(const struct bbolt_stats *s, struct json_object *want)
{
    for (unsigned t = 0; t < TABLE_COUNT; t++) {
        assert_true(s->bucket_met[t]);
        assert_int_equal(s->row_count[t], get_u64(want, table_name((enum table)t)));
    }
    assert_int_equal(s->bucket_count, TABLE_COUNT);
    assert_int_equal(s->other_row_count, 0);
}

static void check_db(struct world *w, const char *path, struct json_object *expected)
{
    struct json_object *db = get(expected, "db"), *status = get(db, "snapshot_status");
    for (int short_spans = 0; short_spans < 2; short_spans++) {
        struct bbolt *b = NULL;
        struct digest walked, read;
        struct bbolt_stats stats;
        assert_int_equal(world_open(w, path, short_spans != 0, &b), 0);
        check_meta(b, get(db, "bbolt_meta"));
        assert_int_equal(walk_digest(w, b, &walked, &stats), 0);
        check_counts(&stats, get(db, "buckets"));
        assert_int_equal(walked.crc, get_u64(status, "hash"));
        assert_int_equal(bbolt_info(b)->total_bytes, get_u64(status, "totalSize"));
        assert_int_equal(face_digest(w, b, &read), 0);
        assert_int_equal(read.crc, walked.crc);
        assert_int_equal(read.rows, walked.rows);
        struct backend_size size;
        struct backend face = bbolt_face(b);
        assert_int_equal(face.size(face.arg, &size), 0);
        assert_int_equal(size.total_bytes - size.in_use_bytes,
                         stats.free_count * bbolt_info(b)->page_bytes);
        bbolt_close(b);
    }
}

/* Upstream maps a file that ends inside of its last page and reads zeros for the rest. Here it is what it is. */
static void check_cut(struct world *w, const char *path)
{
    struct bbolt *b = NULL;
    assert_int_equal(world_open(w, path, false, &b), E_CORRUPT);
    assert_non_null(strstr(w->em.text, "the file is shorter than its page count"));
}

static void check_file(struct world *w, const char *path, struct json_object *expected)
{
    struct json_object *status = get(get(expected, "db"), "snapshot_status");
    if (get_u64(expected, "file_size") < get_u64(status, "totalSize"))
        check_cut(w, path);
    else
        check_db(w, path, expected);
}

static void snapshots_have_the_status_that_upstream_names(void **state)
{
    (void)state;
    struct golden_dirs g;
    golden_find(&g, "snapshot");
    if (g.count == 0) {
        print_message("SKIP: no golden data in $SHARED\n");
        skip();
    }
    for (size_t i = 0; i < g.count; i++) {
        struct world w;
        char name[SHARED_PATH_BYTES_MAX], path[SHARED_PATH_BYTES_MAX];
        world_init(&w);
        snprintf(name, sizeof name, "%s/snapshot.db", g.path[i]);
        if (shared_find(name, path)) {
            struct json_object *expected = golden_expected(g.path[i]);
            simdisk_load(w.disk, path, DB);
            check_file(&w, DB, expected);
            json_object_put(expected);
        }
        world_deinit(&w);
    }
}

static void data_dirs_have_the_status_that_upstream_names(void **state)
{
    (void)state;
    struct golden_dirs g;
    golden_find(&g, "datadir");
    if (g.count == 0) {
        print_message("SKIP: no golden data in $SHARED\n");
        skip();
    }
    for (size_t i = 0; i < g.count; i++) {
        struct world w;
        world_init(&w);
        golden_unpack(w.disk, g.path[i], "/snap/db");
        struct json_object *expected = golden_expected(g.path[i]);
        check_db(&w, "data/member/snap/db", expected);
        json_object_put(expected);
        world_deinit(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(snapshots_have_the_status_that_upstream_names),
        cmocka_unit_test(data_dirs_have_the_status_that_upstream_names),
    };
    return cmocka_run_group_tests_name("bbolt_golden", tests, NULL, NULL);
}
