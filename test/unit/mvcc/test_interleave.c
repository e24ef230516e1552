/* Every interleaving of a reader with the server around it (interleave.h); and faults planted into this copy of the
 * module, each of which some interleaving has to catch. */
#define MVCC_PLANTS 1

/* clang-format off */
#include "mvcc/mvcc_rev.c"
#include "mvcc/mvcc_item.c"
#include "mvcc/mvcc_tree.c"
#include "mvcc/mvcc_sort.c"
#include "mvcc/mvcc_run.c"
#include "mvcc/mvcc_pin.c"
#include "mvcc/mvcc_store.c"
#include "mvcc/mvcc_load.c"
#include "mvcc/mvcc_write.c"
#include "mvcc/mvcc_view.c"
#include "mvcc/mvcc_values.c"
#include "mvcc/mvcc_range.c"
#include "mvcc/mvcc_history.c"
#include "mvcc/mvcc_compact.c"
#include "mvcc/mvcc_hash.c"
/* clang-format on */

#include "interleave.h"

enum mvcc_plant_kind mvcc_plant = PLANT_NONE;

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
        for (int who = 0; who < READER_COUNT && (bad == 0 || !rig.quiet); who++) {
            bad += try_script(scripts[s], (enum reader)who, runs);
        }
    }
    return bad;
}

static void all_interleavings_read_right(void **state)
{
    (void)state;
    size_t runs = 0;
    rig.quiet = false;
    assert_int_equal(try_all(&runs), 0);
    print_message("%zu interleavings\n", runs);
}

static void is_caught(enum mvcc_plant_kind kind)
{
    size_t runs = 0;
    mvcc_plant = kind;
    rig.quiet = true;
    size_t bad = try_all(&runs);
    mvcc_plant = PLANT_NONE;
    assert_true(bad > 0);
}

static void a_pair_taken_before_the_pin_is_caught(void **state)
{
    (void)state;
    is_caught(PLANT_PAIR_BEFORE_PIN);
}

static void a_transaction_begun_before_the_pair_is_caught(void **state)
{
    (void)state;
    is_caught(PLANT_BACKEND_BEFORE_PAIR);
}

static void rows_removed_before_the_mark_is_durable_are_caught(void **state)
{
    (void)state;
    is_caught(PLANT_REMOVE_BEFORE_MARK);
}

static void a_revision_published_before_its_entry_is_done_is_caught(void **state)
{
    (void)state;
    is_caught(PLANT_PUBLISH_EARLY);
}

static void a_batch_split_in_mid_entry_is_caught(void **state)
{
    (void)state;
    is_caught(PLANT_SPLIT_ENTRY);
}

static void a_compaction_that_ignores_pins_is_caught(void **state)
{
    (void)state;
    is_caught(PLANT_IGNORE_PINS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_interleavings_read_right),
        cmocka_unit_test(a_pair_taken_before_the_pin_is_caught),
        cmocka_unit_test(a_transaction_begun_before_the_pair_is_caught),
        cmocka_unit_test(rows_removed_before_the_mark_is_durable_are_caught),
        cmocka_unit_test(a_revision_published_before_its_entry_is_done_is_caught),
        cmocka_unit_test(a_batch_split_in_mid_entry_is_caught),
        cmocka_unit_test(a_compaction_that_ignores_pins_is_caught),
    };
    return cmocka_run_group_tests_name("mvcc interleavings", tests, NULL, NULL);
}
