/* Every interleaving of a reader with a defragmentation, commits and a compaction, over the real store: the steps of
 * mvcc/interleave.h with those of backend/defrag.h among them, one thread, step by step.
 *
 * At the exchange all rows of both files are compared too, by the hash over all tables. */
#include "../mvcc/interleave.h"
#include "backend/defrag.h"
#include "realdisk.h"
#include "test_heap.h"

enum {
    STEP_HOLD = STEP_OTHER_1,     /* begins */
    STEP_COPY = STEP_OTHER_2,     /* the held state is in the copy */
    STEP_ROUND = STEP_OTHER_3,    /* holds what was committed since, and puts it in */
    STEP_EXCHANGE = STEP_OTHER_4, /* the rest, and the copy is the store */
    MAP_BYTES = 16 << 20,
    IMAGE_BYTES_MAX = 1 << 16
};

static struct {
    char folder[REALDISK_PATH_BYTES_MAX];
    char path[REALDISK_PATH_BYTES_MAX + 8];
    uint8_t empty[IMAGE_BYTES_MAX]; /* the file of a new store */
    size_t empty_bytes;
    struct test_heap heap; /* reuses the large blocks that each defragmentation takes */
    struct backend_lmdb *lmdb;
    struct backend_defrag *defrag;
    size_t exchanges;
} store;

/* --- the store ------------------------------------------------------------------------------------------------ */

static void lmdb_open(struct kit *k)
{
    const struct backend_lmdb_opts o = {.alloc = &store.heap.alloc,
                                        .disk = realdisk(),
                                        .path = store.path,
                                        .create = true,
                                        .map_bytes = MAP_BYTES,
                                        .reader_count_max = 8};
    int rc = backend_lmdb_open(&o, &store.lmdb, &k->em);
    if (rc < 0) fail_msg("open: %s", k->em.text);
    k->backend.face = backend_lmdb_face(store.lmdb);
}

static void drop(void)
{
    backend_defrag_drop(store.defrag);
    store.defrag = NULL;
}

static void file_write(void)
{
    FILE *f = fopen(store.path, "wb");
    assert_non_null(f);
    assert_int_equal(fwrite(store.empty, 1, store.empty_bytes, f), store.empty_bytes);
    (void)fclose(f);
}

static void other_open(struct kit *k)
{
    if (store.empty_bytes > 0) file_write();
    lmdb_open(k);
}

static void other_close(struct kit *k)
{
    (void)k;
    drop();
    backend_lmdb_close(store.lmdb);
    store.lmdb = NULL;
}

static void other_crash(struct kit *k)
{
    other_close(k);
    lmdb_open(k);
}

/* --- its steps -------------------------------------------------------------------------------------------------- */

static void must(const struct kit *k, int rc)
{
    if (rc >= 0) return;
    print_error("%s\n", k->em.text);
    wrong("a step fails");
}

/* To the end of a phase. */
static void copy_on(struct kit *k)
{
    int rc = 1;
    while (rc == 1)
        rc = backend_defrag_step(store.defrag, 2, &k->em);
    must(k, rc);
}

static uint32_t hash_of_all(const struct kit *k)
{
    struct backend face = backend_lmdb_face(store.lmdb);
    struct backend_read *r = NULL;
    struct errmsg em = {""};
    uint32_t hash = 0;
    assert_int_equal(face.read_begin(face.arg, &r, &em), 0);
    struct mvcc_hash_all all = {.backend = &k->backend.face, .read = r};
    assert_int_equal(mvcc_hash_all_step(&all, SIZE_MAX), 0);
    hash = all.crc;
    face.read_end(r);
    return hash;
}

static void exchange(struct kit *k)
{
    bool must_end = false;
    copy_on(k);
    uint32_t before = hash_of_all(k);
    int rc = backend_defrag_swap(store.defrag, &must_end, &k->em);
    store.defrag = NULL;
    must(k, rc);
    if (rc == 0 && hash_of_all(k) != before) wrong("the copy is another state");
    store.exchanges++;
}

static void other_step(struct kit *k, enum step s)
{
    if ((int)s == STEP_HOLD) {
        must(k, backend_defrag_begin(store.lmdb, NULL, &store.defrag, &k->em));
        return;
    }
    if (store.defrag == NULL) return;
    if ((int)s == STEP_COPY) {
        copy_on(k);
    } else if ((int)s == STEP_ROUND) {
        copy_on(k);
        must(k, backend_defrag_next(store.defrag, &k->em));
        copy_on(k);
    } else {
        exchange(k);
    }
}

static const struct rig_other lmdb = {other_open, other_crash, other_close, other_step};

/* --- scripts ------------------------------------------------------------------------------------------------------- */

#define STEP(name) ((enum step)STEP_##name)

/* The exchange between a commit and the retirement of its run, with an entry beside it. */
static const enum step before_retirement[] = {STEP_SWAP,      STEP(HOLD),  STEP_STORE,
                                              STEP(EXCHANGE), STEP_RETIRE, STEP_END};
static const enum step entry_beside[] = {STEP(HOLD),  STEP_BEGIN_A, STEP_B,         STEP_SEAL,
                                         STEP_COMMIT, STEP(ROUND),  STEP(EXCHANGE), STEP_END};
static const enum step next_run[] = {STEP_SWAP,      STEP(HOLD),  STEP_STORE, STEP_RETIRE,
                                     STEP(EXCHANGE), STEP_COMMIT, STEP_END};
static const enum step commit_behind[] = {STEP(HOLD), STEP(COPY), STEP(EXCHANGE), STEP_BEGIN_A,
                                          STEP_B,     STEP_SEAL,  STEP_COMMIT,    STEP_END};
/* A compaction whose portion was under way when the copy began, or comes behind it. */
static const enum step portion_beside[] = {STEP_COMMIT,    STEP_MARK,  STEP_COMMIT, STEP_LIST,
                                           STEP(HOLD),     STEP(COPY), STEP_REMOVE, STEP_FINISH,
                                           STEP(EXCHANGE), STEP_END};
static const enum step portion_behind[] = {STEP_MARK,   STEP_COMMIT, STEP(HOLD),
                                           STEP_LIST,   STEP(ROUND), STEP(EXCHANGE),
                                           STEP_REMOVE, STEP_FINISH, STEP_END};

static const struct {
    const enum step *steps;
    size_t places; /* fewer for the long ones: the ways to spread them are many */
} scripts[] = {{before_retirement, 5}, {entry_beside, 5},   {next_run, 5},
               {commit_behind, 5},     {portion_beside, 4}, {portion_behind, 4}};

static size_t try_all(size_t *runs)
{
    size_t bad = 0;
    rig.other = &lmdb;
    rig.hash_count = 0;
    for (size_t s = 0; s < sizeof scripts / sizeof *scripts; s++) {
        bad += try_crashes(scripts[s].steps);
        rig.places = form_pick(2, scripts[s].places);
        for (int who = 0; who < READER_COUNT && bad == 0; who++)
            bad += try_script(scripts[s].steps, (enum reader)who, runs);
    }
    return bad;
}

static void all_interleavings_read_right(void **state)
{
    (void)state;
    size_t runs = 0;
    assert_int_equal(try_all(&runs), 0);
    assert_true(store.exchanges > runs / 8);
    print_message("%zu interleavings, %zu exchanges\n", runs, store.exchanges);
}

/* --- birth and end --------------------------------------------------------------------------------------------------- */

static int make(void **state)
{
    (void)state;
    struct kit k;
    kit_prepare(&k);
    test_heap_init(&store.heap);
    realdisk_folder("defrag", store.folder);
    (void)snprintf(store.path, sizeof store.path, "%s/db", store.folder);
    lmdb_open(&k);
    other_close(&k);
    fake_backend_deinit(&k.backend);
    FILE *f = fopen(store.path, "rb");
    if (f == NULL) return -1;
    store.empty_bytes = fread(store.empty, 1, sizeof store.empty, f);
    (void)fclose(f);
    return store.empty_bytes < sizeof store.empty ? 0 : -1;
}

static int unmake(void **state)
{
    (void)state;
    realdisk_remove(store.folder);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_interleavings_read_right),
    };
    return cmocka_run_group_tests_name("defragmentation interleavings", tests, make, unmake);
}
