/* When a member of a cluster records in its WAL that its last entry is committed. */
#include "cluster.h"

#include "base/limits.h"

enum { RARE_TICKS = 10, TRICKLE_TICKS = 90, REST_TICKS = 3 };

static raft_index recorded_commit(struct peer *p)
{
    static struct raft_entry log[MEMBER_RECS_MAX + 1];
    struct node_disk_state disk = {.snapshot_index = 0};
    (void)member_read_log(&p->w, &disk, log);
    return disk.hard_state.commit;
}

/* Without that record, a restore from the killed member would leave the write out. */
static void a_trickle_does_not_delay_it(void **state)
{
    (void)state;
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.run_bytes_max = RUN_BYTES_MAX;
        peers[i].w.rare_commit_interval_ns = RARE_TICKS * MEMBER_TICK_NS;
        peers[i].w.trickle_commit_interval_ns = TRICKLE_TICKS * MEMBER_TICK_NS;
    }
    struct peer *first = cluster_start();
    for (int count = 0; !atomic_load(&first->w.status.trickles); count++) {
        assert_true(count < TRICKLE_TICKS);
        ticks(2 * RARE_TICKS);
        put_many(first, 1);
    }
    ticks(REST_TICKS);
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        assert_int_equal(recorded_commit(&peers[i]), atomic_load(&first->w.status.applied));
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_trickle_does_not_delay_it)};
    return cmocka_run_group_tests_name("node/commit_index", tests, NULL, NULL);
}
