/* Damaged files: each kind of damage by itself with page and reason, then every byte and every length: an answer or a clear
 * error, never more. */
#include "rows.h"

#include "bbolt/bbolt_int.h"
#include "form.h"

enum { PAGE = 4096 };

/* --- a file of known pages, to be damaged ------------------------------------------------------------- */

/* One bucket "key" with a branch above leaves, and an inline one. */
struct image {
    struct world w;
    uint8_t *data;
    size_t len;
};

static void image_init(struct image *im)
{
    static const struct shape few = {.count = 2, .key_bytes = 9, .value_bytes = 5};
    static const struct shape many = {.count = 60, .key_bytes = 17, .value_bytes = 250};
    struct made m;
    world_init(&im->w);
    made_init(&m);
    made_add(&m, "alarm", &few, 1);
    made_add(&m, "key", &many, 2);
    assert_int_equal(made_write(&im->w, &m, PAGE), 0);
    made_deinit(&m);
    im->data = simdisk_get_file(im->w.disk, DB, &im->len);
}

static void image_deinit(struct image *im)
{
    free(im->data);
    world_deinit(&im->w);
}

static uint8_t *page(struct image *im, uint64_t n)
{
    assert_true((n + 1) * PAGE <= im->len);
    return im->data + n * PAGE;
}

/* Both meta pages get what the first one says, and a right checksum. */
static void seal(struct image *im)
{
    for (unsigned i = 0; i < 2; i++) {
        uint8_t *m = page(im, i) + BBOLT_HEAD_BYTES;
        if (i == 1) memcpy(m, page(im, 0) + BBOLT_HEAD_BYTES, BBOLT_META_BYTES);
        if (i == 1) endian_store_le64(m + 48, endian_load_le64(m + 48) - 1);
        endian_store_le64(m + BBOLT_SUM_AT, bbolt__checksum(m));
    }
}

struct answer {
    int open_rc, walk_rc, face_rc[2];
};

/* Opens, walks and reads through both kinds of face. */
static struct answer ask(struct image *im)
{
    struct answer a = {0, 0, {0, 0}};
    simdisk_put_file(im->w.disk, DB, bytes_of(im->data, im->len));
    for (int short_spans = 0; short_spans < 2; short_spans++) {
        struct bbolt *b = NULL;
        struct digest d;
        a.open_rc = world_open(&im->w, DB, short_spans != 0, &b);
        if (a.open_rc < 0) return a;
        a.face_rc[short_spans] = face_digest(&im->w, b, &d);
        a.walk_rc = walk_digest(&im->w, b, &d, NULL);
        bbolt_close(b);
    }
    return a;
}

static void expect_fault(struct image *im, const char *text)
{
    struct answer a = ask(im);
    assert_int_equal(a.open_rc, 0);
    assert_int_equal(a.walk_rc, E_CORRUPT);
    if (strstr(im->w.em.text, text) == NULL) print_message("%s\n", im->w.em.text);
    assert_non_null(strstr(im->w.em.text, text));
    image_deinit(im);
    image_init(im);
}

static uint64_t root_page(struct image *im)
{
    return endian_load_le64(page(im, 0) + BBOLT_HEAD_BYTES + 16);
}

static uint64_t key_root(struct image *im)
{
    struct bbolt_element e;
    bbolt__element(page(im, root_page(im)), 1, &e);
    return endian_load_le64(e.value.data);
}

static void put_free_list(struct image *im, const uint64_t *ids, unsigned count, bool long_count)
{
    uint8_t *m = page(im, 0) + BBOLT_HEAD_BYTES;
    uint64_t at = im->len / PAGE;
    im->data = realloc(im->data, im->len + PAGE);
    assert_non_null(im->data);
    im->len += PAGE;
    m = page(im, 0) + BBOLT_HEAD_BYTES;
    uint8_t *p = page(im, at);
    memset(p, 0, PAGE);
    endian_store_le64(p, at);
    endian_store_le16(p + 8, BBOLT_PAGE_FREE_LIST);
    endian_store_le16(p + 10, (uint16_t)(long_count ? BBOLT_COUNT_IN_LIST : count));
    if (long_count) endian_store_le64(p + 16, count);
    for (unsigned i = 0; i < count; i++)
        endian_store_le64(p + 16 + 8 * (i + long_count), ids[i]);
    endian_store_le64(m + 32, at);
    endian_store_le64(m + 40, at + 1);
    seal(im);
}

/* --- kinds ------------------------------------------------------------------------------------------- */

static void damaged_pages_are_named_with_the_reason(void **state)
{
    (void)state;
    struct image im;
    image_init(&im);
    uint64_t branch = key_root(&im), leaf = 3;
    assert_int_equal(endian_load_le16(page(&im, branch) + 8), BBOLT_PAGE_BRANCH);
    page(&im, leaf)[0]++;
    expect_fault(&im, "page 3: wrong page number in the header");
    page(&im, leaf)[8] = BBOLT_PAGE_META;
    expect_fault(&im, "page 3: neither a branch nor a leaf page");
    endian_store_le16(page(&im, leaf) + 10, 300);
    expect_fault(&im, "page 3: invalid element count");
    endian_store_le16(page(&im, leaf) + 10, 0xFFFF);
    expect_fault(&im, "page 3: invalid element count");
    endian_store_le16(page(&im, leaf) + 10, 0);
    expect_fault(&im, "page 3: an empty leaf below a branch");
    endian_store_le16(page(&im, branch) + 10, 0);
    expect_fault(&im, "a branch without a child");
    endian_store_le32(page(&im, leaf) + 12, 1);
    expect_fault(&im, "page 4: page is used twice");
    endian_store_le32(page(&im, leaf) + 12, UINT32_MAX);
    expect_fault(&im, "page 3: overflow pages extend outside the file");
    endian_store_le32(page(&im, leaf) + 16 + 4, PAGE);
    expect_fault(&im, "page 3: an element extends outside the page");
    endian_store_le32(page(&im, leaf) + 16 + 12, UINT32_MAX);
    expect_fault(&im, "page 3: an element extends outside the page");
    endian_store_le32(page(&im, leaf) + 16 + 4, 8);
    expect_fault(&im, "page 3: an element overlaps the element array");
    endian_store_le32(page(&im, leaf) + 16 + 8, 0);
    expect_fault(&im, "page 3: a key is empty");
    endian_store_le32(page(&im, leaf) + 16 + 8, BBOLT_KEY_BYTES_MAX + 1);
    expect_fault(&im, "page 3: a key is too long");
    endian_store_le32(page(&im, leaf) + 16, 2);
    expect_fault(&im, "page 3: an element has unknown flags");
    endian_store_le32(page(&im, leaf) + 16, 1);
    expect_fault(&im, "page 3: a bucket inside a bucket, which etcd never creates");
    image_deinit(&im);
}

static void damaged_trees_are_named_with_the_reason(void **state)
{
    (void)state;
    struct image im;
    struct bbolt_element e;
    image_init(&im);
    uint64_t branch = key_root(&im), root = root_page(&im);
    uint8_t *first = page(&im, branch) + 16;
    endian_store_le64(first + 8, branch);
    expect_fault(&im, "page is used twice");
    endian_store_le64(page(&im, branch) + 16 + 8, 1000);
    expect_fault(&im, "refers to a page outside the file");
    endian_store_le64(page(&im, branch) + 16 + 8, 1);
    expect_fault(&im, "refers to a page outside the file");
    endian_store_le64(page(&im, branch) + 16 + 8, 3); /* the second child, out of order now */
    expect_fault(&im, "keys are out of order");
    bbolt__element(page(&im, 3), 0, &e);
    ((uint8_t *)(uintptr_t)e.key.data)[7] = 1; /* below the key that the branch has for it */
    expect_fault(&im, "page 3: keys are out of order");
    bbolt__element(page(&im, root), 0, &e);
    endian_store_le16((uint8_t *)(uintptr_t)e.value.data + 16 + 8, BBOLT_PAGE_BRANCH);
    expect_fault(&im, "an inline bucket is damaged");
    endian_store_le32(page(&im, root) + 16, 0);
    expect_fault(&im, "a row is outside any bucket");
    endian_store_le32(page(&im, root) + 16 + 16 + 12, 15);
    expect_fault(&im, "a bucket's value is too short");
    image_deinit(&im);
}

static void damaged_free_lists_are_named_with_the_reason(void **state)
{
    (void)state;
    static const uint64_t used[] = {3}, twice[] = {3, 3}, outside[] = {1000};
    struct image im;
    image_init(&im);
    put_free_list(&im, used, 1, false);
    expect_fault(&im, "page 3: page is both in use and in the free list");
    put_free_list(&im, twice, 2, true);
    expect_fault(&im, "the free list is out of order");
    put_free_list(&im, outside, 1, false);
    expect_fault(&im, "the free list refers to a page outside the file");
    put_free_list(&im, NULL, 0, false);
    endian_store_le16(page(&im, im.len / PAGE - 1) + 10, 600);
    expect_fault(&im, "the free list is longer than its pages");
    put_free_list(&im, NULL, 0, false);
    page(&im, im.len / PAGE - 1)[8] = BBOLT_PAGE_LEAF;
    expect_fault(&im, "not a free list page");
    /* A page that nothing names, while there is a list. */
    put_free_list(&im, NULL, 0, false);
    im.data = realloc(im.data, im.len + PAGE);
    assert_non_null(im.data);
    im.len += PAGE;
    uint8_t *m = page(&im, 0) + BBOLT_HEAD_BYTES;
    endian_store_le64(m + 40, endian_load_le64(m + 40) + 1);
    seal(&im);
    expect_fault(&im, "page is neither in use nor free");
    put_free_list(&im, NULL, 0, true);
    struct answer a = ask(&im);
    assert_int_equal(a.walk_rc, 0);
    image_deinit(&im);
}

static int count_fault(void *arg, uint64_t at, const char *why)
{
    (void)at;
    assert_true(why[0] != '\0');
    ++*(size_t *)arg;
    return 0;
}

/* With somebody to tell, the walk goes on beside the damage. */
static void all_faults_are_told(void **state)
{
    (void)state;
    struct image im;
    struct bbolt *b = NULL;
    struct bbolt_stats stats;
    size_t told = 0;
    image_init(&im);
    page(&im, 2)[0]++;
    page(&im, 4)[8] = BBOLT_PAGE_META;
    simdisk_put_file(im.w.disk, DB, bytes_of(im.data, im.len));
    assert_int_equal(world_open(&im.w, DB, false, &b), 0);
    struct bbolt_walk_opts o = {.fault = count_fault, .arg = &told};
    assert_int_equal(bbolt_walk(b, &o, &stats, &im.w.em), E_CORRUPT);
    assert_int_equal(told, 2);
    assert_int_equal(stats.fault_count, 2);
    assert_int_equal(stats.row_count[TABLE_ALARM], 2);
    assert_true(stats.row_count[TABLE_KEY] > 15); /* of the leaves between and behind */
    assert_non_null(strstr(im.w.em.text, "page 2"));
    bbolt_close(b);
    image_deinit(&im);
}

/* --- meta pages ---------------------------------------------------------------------------------------- */

static void one_valid_meta_page_is_enough(void **state)
{
    (void)state;
    struct image im;
    image_init(&im);
    for (unsigned i = 0; i < 2; i++) {
        page(&im, i)[BBOLT_HEAD_BYTES + 16]++;
        struct answer a = ask(&im);
        assert_int_equal(a.open_rc, 0);
        assert_int_equal(a.walk_rc, 0);
        page(&im, i)[BBOLT_HEAD_BYTES + 16]--;
    }
    page(&im, 0)[BBOLT_HEAD_BYTES + 16]++;
    page(&im, 1)[BBOLT_HEAD_BYTES + 16]++;
    assert_int_equal(ask(&im).open_rc, E_CORRUPT);
    assert_non_null(strstr(im.w.em.text, "neither meta page is valid"));
    memset(im.data, 0, 2 * PAGE);
    assert_int_equal(ask(&im).open_rc, E_UNSUPPORTED);
    assert_non_null(strstr(im.w.em.text, "not an etcd database"));
    endian_store_le32(im.data + 16, 0xBEEFC0DE);
    assert_int_equal(ask(&im).open_rc, E_UNSUPPORTED);
    assert_non_null(strstr(im.w.em.text, "LMDB"));
    im.len = 0;
    assert_int_equal(ask(&im).open_rc, E_EOF);
    im.len = PAGE;
    image_deinit(&im);
}

static void meta_pages_that_lie_are_refused(void **state)
{
    (void)state;
    /* offset in the meta page, value */
    static const struct {
        unsigned at;
        uint64_t value;
        const char *why;
    } lies[] = {
        {40, 1u << 30, "the file is shorter than its page count"},
        {40, UINT64_MAX, "the file is shorter than its page count"},
        {40, 0, "the file is shorter than its page count"},
        {16, 1, "the root page is outside the file"},
        {16, 1000, "the root page is outside the file"},
        {32, 1000, "the free list is outside the file"},
        {32, 0, "the free list is outside the file"},
    };
    struct image im;
    image_init(&im);
    for (size_t i = 0; i < sizeof lies / sizeof lies[0]; i++) {
        endian_store_le64(page(&im, 0) + BBOLT_HEAD_BYTES + lies[i].at, lies[i].value);
        seal(&im);
        assert_int_equal(ask(&im).open_rc, E_CORRUPT);
        assert_non_null(strstr(im.w.em.text, lies[i].why));
        image_deinit(&im);
        image_init(&im);
    }
    image_deinit(&im);
}

/* --- every byte, every length ---------------------------------------------------------------------------- */

static bool clear(int rc)
{
    return rc == 0 || rc == E_CORRUPT || rc == E_UNSUPPORTED || rc == E_EOF;
}

static void check_answer(struct image *im)
{
    im->w.em.text[0] = '\0';
    struct answer a = ask(im);
    assert_true(clear(a.open_rc));
    assert_true(clear(a.walk_rc));
    assert_true(clear(a.face_rc[0]));
    assert_int_equal(a.face_rc[0], a.face_rc[1]);
    if (a.open_rc == 0 && a.walk_rc == 0) assert_int_equal(a.face_rc[0], 0);
    if (a.open_rc < 0 || a.walk_rc < 0) assert_true(im->w.em.text[0] != '\0');
}

static void each_flipped_byte_gives_an_answer(void **state)
{
    (void)state;
    struct image im;
    image_init(&im);
    for (size_t i = 0; i < im.len; i += form_pick(59, 1)) {
        static const uint8_t masks[] = {0x01, 0x80, 0xff};
        for (size_t k = 0; k < sizeof masks; k++) {
            im.data[i] ^= masks[k];
            check_answer(&im);
            im.data[i] ^= masks[k];
        }
    }
    image_deinit(&im);
}

static void each_prefix_gives_an_error(void **state)
{
    (void)state;
    struct image im;
    image_init(&im);
    size_t whole = im.len;
    for (im.len = 0; im.len < whole; im.len += form_pick(29, 1)) {
        check_answer(&im);
        assert_true(ask(&im).open_rc < 0);
    }
    image_deinit(&im);
}

/* A number in the head of any page or element, set to what numbers are best at being wrong with. */
static void each_number_set_to_an_extreme_gives_an_answer(void **state)
{
    (void)state;
    static const uint32_t values[] = {0, 1, 2, 0x7fffffff, 0xfffffff0, UINT32_MAX};
    struct image im;
    image_init(&im);
    for (size_t i = 0; i + 4 <= im.len; i += 4 * form_pick(29, 1)) {
        uint32_t old = endian_load_le32(im.data + i);
        for (size_t k = 0; k < sizeof values / sizeof values[0]; k++) {
            endian_store_le32(im.data + i, values[k]);
            if (i < 2 * (size_t)PAGE) seal(&im);
            check_answer(&im);
        }
        endian_store_le32(im.data + i, old);
        if (i < 2 * (size_t)PAGE) seal(&im);
    }
    image_deinit(&im);
}

/* --- memory and reads that fail ---------------------------------------------------------------------------- */

static void one_run(struct test_heap *heap, void *arg)
{
    struct image *im = arg;
    struct bbolt_opts o = {.alloc = &heap->alloc,
                           .disk = simdisk_face(im->w.disk),
                           .path = DB,
                           .short_spans = heap->fail_at % 2 == 1};
    struct bbolt *b = NULL;
    struct errmsg em;
    struct digest d;
    struct bbolt_walk_opts wo = {.row = digest_row, .arg = &d};
    int rc = bbolt_open(&o, &b, &em);
    if (rc == 0) rc = bbolt_walk(b, &wo, NULL, &em);
    if (rc == 0) rc = face_digest(&im->w, b, &d);
    assert_true(rc == 0 || rc == E_NOMEM);
    bbolt_close(b);
}

static void the_reader_survives_each_failed_allocation(void **state)
{
    (void)state;
    struct image im;
    image_init(&im);
    assert_true(test_heap_every_failure(one_run, &im) > 5);
    image_deinit(&im);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(damaged_pages_are_named_with_the_reason),
        cmocka_unit_test(damaged_trees_are_named_with_the_reason),
        cmocka_unit_test(damaged_free_lists_are_named_with_the_reason),
        cmocka_unit_test(all_faults_are_told),
        cmocka_unit_test(one_valid_meta_page_is_enough),
        cmocka_unit_test(meta_pages_that_lie_are_refused),
        cmocka_unit_test(each_flipped_byte_gives_an_answer),
        cmocka_unit_test(each_prefix_gives_an_error),
        cmocka_unit_test(each_number_set_to_an_extreme_gives_an_answer),
        cmocka_unit_test(the_reader_survives_each_failed_allocation),
    };
    return cmocka_run_group_tests_name("bbolt_damage", tests, NULL, NULL);
}
