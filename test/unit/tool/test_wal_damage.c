/* Every byte of a log changed, every length of it: the check answers, and so do the dumps. Logs of upstream, whole and
 * damaged, against what is known of them. */
#include <json-c/json.h>

#include "golden.h"
#include "offline/wal_follow.h"
#include "shared.h"
#include "tool/wal_dump.h"
#include "walkit.h"

/* ---- each byte, each length ------------------------------------------------------------------------- */

/* A segment with every type of record in it, some 700 bytes. */
static void small_log(struct kit *k)
{
    kit_head(k);
    kit_snapshot(k, 0, 0);
    kit_entry(k, 1, 1, "\x22\x06\n\001k\x12\001v");
    kit_state(k, 1, NODE, 1);
    kit_entry(k, 2, 2, "");
    kit_entry(k, 2, 3,
              "a value that is long enough to reach over a sector of the disk, or nearly so");
    kit_state(k, 2, NODE, 2);
    kit_snapshot(k, 2, 2);
    kit_entry(k, 3, 3, "comes again");
    kit_state(k, 3, NODE, 3);
    kit_zeros(k, 512);
}

static uint64_t mono(void *arg)
{
    uint64_t *ns = arg;
    return *ns += UINT64_C(1000000000);
}

static int pass(void *arg, int timeout_ms)
{
    (void)arg;
    (void)timeout_ms;
    return 0;
}

static int see(void *arg, const struct wal_view *v)
{
    (void)arg;
    (void)v;
    return 0;
}

static void dump(struct kit *k, bool raw, bool json)
{
    struct cli_out out;
    struct errmsg em = {""};
    cli_out_init(&out, &k->heap.alloc, -1);
    const struct offline_wal_dump o = {.disk = k->o.disk,
                                       .alloc = k->o.alloc,
                                       .wal_dir = DIR,
                                       .from_index = true,
                                       .end_index = UINT64_MAX,
                                       .raw = raw,
                                       .json = json,
                                       .line_end = '\n'};
    int rc = offline_wal_dump(&o, &out, &em);
    /* An error has words. */
    assert_true(rc == 0 || em.text[0] != '\0');
    cli_out_deinit(&out);
}

/* All that reads logs, on the log as it is. */
static void use(struct kit *k)
{
    uint64_t ns = 1;
    bool torn;
    struct errmsg em = {""};
    const struct clock clock = {.mono_ns = mono, .arg = &ns};
    const struct offline_wal_tail t = {.wal = &k->o,
                                       .clock = &clock,
                                       .dir = DIR,
                                       .lines = 3,
                                       .follow = true,
                                       .timeout_ns = 5000000000,
                                       .record = see,
                                       .wait = pass};
    (void)kit_check(k);
    dump(k, false, false);
    dump(k, true, false);
    dump(k, true, true);
    (void)offline_wal_tail(&t, &torn, &em);
}

static void replace(struct kit *k, const uint8_t *data, size_t len)
{
    simdisk_put_file(k->disk, DIR "/" SEG0, bytes_of(data, len));
}

static void each_changed_byte_gives_an_answer(void **state)
{
    (void)state;
    static const uint8_t MASKS[] = {0x01, 0x80, 0xff};
    struct kit k;
    kit_init(&k);
    small_log(&k);
    size_t len = k.file.len - 504;
    size_t found = 0;
    for (size_t i = 0; i < len; i++) {
        for (size_t m = 0; m < sizeof MASKS; m++) {
            k.file.data[i] ^= MASKS[m];
            replace(&k, k.file.data, k.file.len);
            use(&k);
            found += kit_check(&k).fault != OFFLINE_WAL_SOUND;
            k.file.data[i] ^= MASKS[m];
        }
    }
    /* What a change cannot be seen by: the padding, and the stored crc of the first record. */
    assert_true(found > len * 5 / 2);
    kit_deinit(&k);
}

static void each_length_gives_an_answer(void **state)
{
    (void)state;
    struct kit k;
    kit_init(&k);
    small_log(&k);
    for (size_t n = 0; n < k.file.len; n++) {
        replace(&k, k.file.data, n);
        use(&k);
        struct offline_wal_report r = kit_check(&k);
        enum offline_wal_fault f = r.fault;
        bool bare = f == OFFLINE_WAL_HEAD && !r.has_metadata; /* cut in front of that record */
        if (f != OFFLINE_WAL_SOUND && f != OFFLINE_WAL_TORN && !bare)
            fail_msg("%zu bytes: %s", n, offline_wal_fault_name(f));
    }
    kit_deinit(&k);
}

/* ---- memory ------------------------------------------------------------------------------------------ */

static void check_with_heap(struct test_heap *h, void *arg)
{
    struct kit *k = arg;
    struct wal_opts o = k->o;
    struct offline_wal_report r;
    o.alloc = &h->alloc;
    int rc = offline_wal_check(&o, DIR, 0, NULL, NULL, &r, NULL);
    assert_int_equal(rc, h->failure_count == 0 ? 0 : E_NOMEM);
}

static void dump_with_heap(struct test_heap *h, void *arg)
{
    struct kit *k = arg;
    struct cli_out out;
    struct errmsg em = {""};
    cli_out_init(&out, &k->heap.alloc, -1);
    const struct offline_wal_dump o = {.disk = k->o.disk,
                                       .alloc = &h->alloc,
                                       .wal_dir = DIR,
                                       .from_index = true,
                                       .end_index = UINT64_MAX,
                                       .line_end = '\n'};
    int rc = offline_wal_dump(&o, &out, &em);
    assert_int_equal(rc, h->failure_count == 0 ? 0 : E_NOMEM);
    cli_out_deinit(&out);
}

static void each_failing_allocation_is_told(void **state)
{
    (void)state;
    struct kit k;
    kit_init(&k);
    small_log(&k);
    replace(&k, k.file.data, k.file.len);
    assert_true(test_heap_every_failure(check_with_heap, &k) > 5);
    assert_true(test_heap_every_failure(dump_with_heap, &k) > 7);
    kit_deinit(&k);
}

/* ---- upstream's logs -------------------------------------------------------------------------------- */

static struct json_object *get(struct json_object *o, const char *key)
{
    struct json_object *v = NULL;
    return json_object_object_get_ex(o, key, &v) ? v : NULL;
}

static uint64_t get_u64(struct json_object *o, const char *key)
{
    return json_object_get_uint64(get(o, key));
}

static void compare_sound(const char *dir, const struct offline_wal_report *r)
{
    struct json_object *e = golden_expected(dir);
    struct json_object *wal = get(e, "wal");
    struct json_object *types = get(wal, "record_types");
    if (r->fault != OFFLINE_WAL_SOUND)
        fail_msg("%s: %s at %s:%llu: %s", dir, offline_wal_fault_name(r->fault), r->file,
                 (unsigned long long)r->offset, r->words);
    assert_int_equal(r->all.records, get_u64(wal, "records"));
    assert_int_equal(r->last_index, get_u64(wal, "last_index"));
    assert_int_equal(r->node_id, strtoull(json_object_get_string(get(wal, "node_id")), NULL, 16));
    assert_int_equal(r->cluster_id,
                     strtoull(json_object_get_string(get(wal, "cluster_id")), NULL, 16));
    assert_int_equal(r->all.by_type[WAL_ENTRY], get_u64(types, "2"));
    assert_int_equal(r->all.by_type[WAL_SNAPSHOT], get_u64(types, "5"));
    json_object_put(e);
}

static void check_sound_under(const char *under)
{
    static struct golden_dirs g;
    golden_find(&g, under);
    for (size_t i = 0; i < g.count; i++) {
        struct kit k;
        kit_init(&k);
        golden_unpack(k.disk, g.path[i], "/wal/");
        struct offline_wal_report r = kit_check(&k);
        compare_sound(g.path[i], &r);
        kit_deinit(&k);
    }
}

static void golden_logs_are_sound(void **state)
{
    (void)state;
    char path[SHARED_PATH_BYTES_MAX];
    SHARED_OR_SKIP("golden/datadir", path);
    check_sound_under("datadir");
    check_sound_under("restore");
}

#define SEG(n, i) "000000000000000" n "-00000000000000" i ".wal"

/* What is wrong with each damaged log, and what upstream says: its kind and, where it has one, no place at all. */
static const struct {
    const char *name;
    enum offline_wal_fault fault;
    const char *file;
    uint64_t offset;
} DAMAGED[] = {
    {"wal-bad-crc-record-segment1", OFFLINE_WAL_CRC, SEG("1", "0d"), 0},
    {"wal-empty-last-segment", OFFLINE_WAL_SOUND, NULL, 0},
    {"wal-flipped-byte-last-record", OFFLINE_WAL_CRC, SEG("0", "00"), 9216},
    {"wal-flipped-byte-middle", OFFLINE_WAL_CRC, SEG("0", "00"), 1984},
    {"wal-foreign-last-segment", OFFLINE_WAL_CRC, SEG("7", "3f"), 0},
    {"wal-missing-first-segment", OFFLINE_WAL_START, SEG("1", "0d"), 0},
    {"wal-missing-last-segment", OFFLINE_WAL_SOUND, NULL, 0},
    {"wal-missing-middle-segment", OFFLINE_WAL_SEQUENCE, SEG("4", "27"), 0},
    {"wal-torn-last-record", OFFLINE_WAL_TORN, SEG("0", "00"), 9216},
    {"wal-torn-sector-last-entry", OFFLINE_WAL_TORN, SEG("7", "3f"), 27384},
    {"wal-zero-length-word-then-garbage", OFFLINE_WAL_SOUND, NULL, 0},
    {"wal-zero-sector-in-earlier-segment", OFFLINE_WAL_CRC, SEG("2", "15"), 63760},
    {"wal-zeroed-tail-at-boundary", OFFLINE_WAL_SOUND, NULL, 0},
};

/* Upstream's verdict on the same log: whether its reader takes it, for writing or after a repair. */
static bool upstream_takes(const char *dir)
{
    struct json_object *e = golden_expected(dir);
    struct json_object *after = get(get(e, "library"), "readall_write_after_repair");
    struct json_object *open = get(after, "open_error");
    const char *error = json_object_get_string(get(after, "error"));
    bool takes = open == NULL && strcmp(error, "ok") == 0;
    json_object_put(e);
    return takes;
}

static void damaged_golden_logs_are_seen_through(void **state)
{
    (void)state;
    char path[SHARED_PATH_BYTES_MAX];
    SHARED_OR_SKIP("golden/damaged", path);
    for (size_t i = 0; i < sizeof DAMAGED / sizeof *DAMAGED; i++) {
        struct kit k;
        char dir[GOLDEN_PATH_BYTES_MAX];
        kit_init(&k);
        (void)snprintf(dir, sizeof dir, "golden/damaged/%s", DAMAGED[i].name);
        golden_unpack(k.disk, dir, "/wal/");
        /* Data from `make golden` has other offsets, and records them. */
        struct json_object *expected = golden_expected(dir), *at = get(expected, "fault");
        kit_expect(&k, DAMAGED[i].fault,
                   at == NULL ? DAMAGED[i].file : json_object_get_string(get(at, "file")),
                   at == NULL ? DAMAGED[i].offset : get_u64(at, "offset"));
        json_object_put(expected);
        bool torn_at_most = DAMAGED[i].fault == OFFLINE_WAL_SOUND ||
                            DAMAGED[i].fault == OFFLINE_WAL_TORN;
        assert_int_equal(upstream_takes(dir), torn_at_most);
        kit_deinit(&k);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_changed_byte_gives_an_answer),
        cmocka_unit_test(each_length_gives_an_answer),
        cmocka_unit_test(each_failing_allocation_is_told),
        cmocka_unit_test(golden_logs_are_sound),
        cmocka_unit_test(damaged_golden_logs_are_seen_through),
    };
    shared_select_cases();
    return cmocka_run_group_tests_name("tool/wal_damage", tests, NULL, NULL);
}
