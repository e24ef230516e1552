/* Every interleaving of a reader with the server around it (interleave.h). */
#include "interleave.h"

/* The life of a run, with an entry beside it. */
static const enum step run_life[] = {STEP_SWAP,   STEP_BEGIN_A, STEP_STORE, STEP_B,
                                     STEP_RETIRE, STEP_SEAL,    STEP_END};
static const enum step two_runs[] = {STEP_BEGIN_A, STEP_B,      STEP_SEAL, STEP_SWAP,
                                     STEP_STORE,   STEP_RETIRE, STEP_END};
/* Commits are tried in the middle of an entry. */
static const enum step mid_entry[] = {STEP_BEGIN_A, STEP_SWAP, STEP_STORE, STEP_RETIRE,
                                      STEP_B,       STEP_SEAL, STEP_END};
/* Removal is tried too early, and in time. */
static const enum step compaction[] = {STEP_SWAP, STEP_STORE,  STEP_RETIRE, STEP_MARK,
                                       STEP_LIST, STEP_SWAP,   STEP_STORE,  STEP_RETIRE,
                                       STEP_LIST, STEP_REMOVE, STEP_FINISH, STEP_END};
static const enum step early[] = {STEP_MARK, STEP_LIST,   STEP_REMOVE, STEP_COMMIT,
                                  STEP_LIST, STEP_REMOVE, STEP_FINISH, STEP_END};

static const enum step *const scripts[] = {run_life, two_runs, mid_entry, early};

static size_t try_all(size_t *runs)
{
    rig.places = form_pick(7, 13);
    size_t bad = try_crashes(compaction);
    rig.hash_count = 0;
    for (size_t s = 0; s < sizeof scripts / sizeof *scripts; s++) {
        bad += try_crashes(scripts[s]);
        for (int who = 0; who < READER_COUNT && bad == 0; who++) {
            bad += try_script(scripts[s], (enum reader)who, runs);
        }
    }
    return bad;
}

static void all_interleavings_read_right(void **state)
{
    (void)state;
    size_t runs = 0;
    assert_int_equal(try_all(&runs), 0);
    print_message("%zu interleavings\n", runs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_interleavings_read_right),
    };
    return cmocka_run_group_tests_name("mvcc interleavings", tests, NULL, NULL);
}
