/* A new store is used only if it is what was meant. Each case runs for both kinds of result. */
#include "fixture.h"

#include "convert/check.h"
#include "convert/publish.h"
#include "membership/membership.h"

#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }
#define REVISION(n) TEXT("\0\0\0\0\0\0\0" n "_\0\0\0\0\0\0\0\0")
#define INDEX(n)    TEXT("consistent_index"), TEXT("\0\0\0\0\0\0\0" n)
#define MEMBER(id)  TEXT(id), TEXT("{\"id\":" id ",\"peerURLs\":[\"http://a:" id "\"]}")

static const struct bbolt_overlay ROWS[] = {{TABLE_KEY, REVISION("\2"), TEXT("\x0a\1k")},
                                            {TABLE_KEY, REVISION("\3"), TEXT("\x0a\1l")},
                                            {TABLE_MEMBERS, MEMBER("1")},
                                            {TABLE_META, INDEX("\7")}};

/* One for each part that a start loads. */
static const struct bbolt_overlay REFUSED[] = {{TABLE_KEY, REVISION("\4"), TEXT("\xff")},
                                               {TABLE_LEASE, TEXT("lease"), TEXT("\xff")},
                                               {TABLE_META, TEXT("finishedCompactRev"), TEXT("x")},
                                               {TABLE_AUTH_USERS, TEXT("user"), TEXT("\xff")}};

struct scene {
    struct world w;
    struct convert_source source;
    struct convert_copy copy;
    struct digest before;
};

static int no_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    return 0;
}

static int no_row(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    return E_NOTFOUND;
}

/* Opens the store "db", which has ROWS and, unless it is NULL, `more`. */
static void begin(struct scene *s, bool to_bbolt, const struct bbolt_overlay *more)
{
    struct world *w = &s->w;
    world_init(w);
    const struct bbolt_source none = {.rewind = no_rewind, .next = no_row};
    const struct bbolt_writer_opts empty = {.alloc = w->o.alloc, .source = &none};
    const struct disk *d = w->o.disk;
    struct convert_opts o = w->o;
    struct disk_file *f = NULL;
    assert_int_equal(d->open(d->arg, "empty", DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_int_equal(bbolt_write_file(&empty, d, f, NULL, NULL, &w->em), 0);
    d->close(d->arg, f);
    o.overlay = ROWS;
    o.overlay_count = sizeof ROWS / sizeof *ROWS;
    assert_int_equal(convert_to_lmdb(&o, "empty", "base", NULL, &w->em), 0);
    o.overlay = more;
    o.overlay_count = more != NULL;
    assert_int_equal(convert_to_lmdb(&o, "base", "db", NULL, &w->em), 0);
    assert_int_equal(digest_of(w, "db", CONVERT_LMDB, &s->before), 0);
    s->source = (struct convert_source){.o = &w->o, .path = "db"};
    assert_int_equal(convert_source_open(&s->source, &w->em), 0);
    s->copy = (struct convert_copy){.from = &s->source, .to_bbolt = to_bbolt};
}

static void end(struct scene *s)
{
    convert_source_close(&s->source);
    world_deinit(&s->w);
}

static void lay_over(struct scene *s, const struct bbolt_overlay *row)
{
    s->copy.overlay = row;
    s->copy.overlay_count = 1;
}

static int never_ready(void *arg, struct errmsg *em)
{
    fail_msg("a step was taken before the check");
    return 0;
}

static void expect_rejected(struct scene *s, const char *cause)
{
    struct convert_copy copy = s->copy;
    copy.ready = never_ready;
    assert_int_equal(convert_publish(&copy, "db", "db.tmp", NULL, &s->w.em), E_IO);
    if (strstr(s->w.em.text, cause) == NULL) fail_msg("no \"%s\" in: %s", cause, s->w.em.text);
    assert_false(simdisk_exists(s->w.disk, "db.tmp"));
    expect_digest(&s->w, "db", CONVERT_LMDB, &s->before);
}

static void expect_published(struct scene *s)
{
    if (convert_publish(&s->copy, "db", "db.tmp", NULL, &s->w.em) < 0) fail_msg("%s", s->w.em.text);
    assert_int_equal(kind_of_file(&s->w, "db"), s->copy.to_bbolt ? CONVERT_BBOLT : CONVERT_LMDB);
}

static void a_row_that_a_start_refuses_is_rejected(void **state)
{
    for (size_t i = 0; i < 2 * sizeof REFUSED / sizeof *REFUSED; i++) {
        struct scene s;
        begin(&s, i % 2, NULL);
        lay_over(&s, &REFUSED[i / 2]);
        expect_rejected(&s, "a start would refuse it");
        end(&s);
    }
}

static void a_fault_of_the_source_passes_but_hides_no_other(void **state)
{
    for (size_t i = 0; i < 2 * sizeof REFUSED / sizeof *REFUSED; i++) {
        static const struct bbolt_overlay another = {TABLE_KEY, REVISION("\5"), TEXT("\xff")};
        struct scene s;
        begin(&s, i % 2, &REFUSED[i / 2]);
        lay_over(&s, &another);
        expect_rejected(&s, "a start would refuse it");
        s.copy.overlay_count = 0;
        const struct member meant = {.id = 1};
        s.copy.intent = (struct convert_intent){7, &meant, 1};
        expect_published(&s);
        end(&s);
    }
}

static void the_index_is_the_intended_one(void **state)
{
    static const struct bbolt_overlay row = {TABLE_META, INDEX("\5")};
    for (int to_bbolt = 0; to_bbolt < 2; to_bbolt++) {
        struct scene s;
        begin(&s, to_bbolt, NULL);
        lay_over(&s, &row);
        expect_rejected(&s, "consistent index, 5,");
        s.copy.intent.index = 7;
        expect_rejected(&s, "consistent index, 5,");
        s.copy.intent.index = 5;
        expect_published(&s);
        end(&s);
    }
}

static void the_members_are_the_intended_ones(void **state)
{
    static const struct bbolt_overlay row = {TABLE_MEMBERS, MEMBER("2")};
    for (int to_bbolt = 0; to_bbolt < 2; to_bbolt++) {
        struct member meant[] = {{.id = 1}, {.id = 2, .is_learner = true}};
        struct scene s;
        begin(&s, to_bbolt, NULL);
        lay_over(&s, &row);
        expect_rejected(&s, "its members");
        s.copy.intent = (struct convert_intent){.members = meant, .member_count = 1};
        expect_rejected(&s, "its members");
        s.copy.intent.member_count = 2;
        expect_rejected(&s, "its members");
        meant[1].is_learner = false;
        expect_published(&s);
        end(&s);
    }
}

/* The writer gets other instructions than the check, so its file has valid checksums. */
static void a_writer_that_drops_the_wrong_row_is_found(void **state)
{
    static const uint8_t drops[] = {1, 2, 0, 3};
    for (size_t i = 0; i < 2 * sizeof drops; i++) {
        struct scene s;
        begin(&s, i % 2, NULL);
        s.copy.drop = &drops[0];
        s.copy.drop_rows = 2;
        struct convert__expected expected = {.copy = &s.copy};
        struct convert_copy faulty = s.copy;
        faulty.drop = &drops[i / 2];
        assert_int_equal(convert__write(&faulty, "new", &expected, NULL, &s.w.em), 0);
        assert_int_equal(convert__check(&s.w.o, "new", &expected, NULL, &s.w.em),
                         i / 2 == 0 ? 0 : E_IO);
        end(&s);
    }
}

static uint8_t digests_made;

static void *digest_begin(void)
{
    return &digests_made;
}

static void digest_put(void *state, struct bytes piece)
{
}

static void digest_end_differently(void *state, uint8_t *out)
{
    memset(out, digests_made++, BBOLT_SHA256_BYTES);
}

static void a_wrong_sha256_is_found(void **state)
{
    static const struct convert_digest trailer = {digest_begin, digest_put, digest_end_differently};
    struct scene s;
    begin(&s, true, NULL);
    s.copy.trailer = &trailer;
    expect_rejected(&s, "SHA-256");
    end(&s);
}

static void stage_with(struct test_heap *heap, void *arg)
{
    struct world *w = arg;
    const struct convert_opts o = {.disk = w->o.disk, .alloc = &heap->alloc};
    const int rc = convert_stage_lmdb(&o, "db", "new", &w->em);
    assert_true(rc == 0 || rc == E_NOMEM);
    assert_int_equal(o.disk->unlink(o.disk->arg, "new"), rc == 0 ? 0 : E_NOENT);
}

static void each_failed_allocation_is_an_error(void **state)
{
    struct scene s;
    begin(&s, false, &REFUSED[0]);
    assert_true(test_heap_every_failure(stage_with, &s.w) > 20);
    end(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_row_that_a_start_refuses_is_rejected),
        cmocka_unit_test(a_fault_of_the_source_passes_but_hides_no_other),
        cmocka_unit_test(the_index_is_the_intended_one),
        cmocka_unit_test(the_members_are_the_intended_ones),
        cmocka_unit_test(a_writer_that_drops_the_wrong_row_is_found),
        cmocka_unit_test(a_wrong_sha256_is_found),
        cmocka_unit_test(each_failed_allocation_is_an_error),
    };
    return cmocka_run_group_tests_name("convert_publish", tests, NULL, NULL);
}
