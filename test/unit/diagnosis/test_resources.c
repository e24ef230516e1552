/* Alarms, conditions, and the members' disks and memory. */
#include "fixture.h"

static void an_alarm_gets_its_likely_cause(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: none is active"}},
        {.name = "quota",
         .ordered = true,
         .m = {[0] = {.error = "memberID:1 alarm:NOSPACE", .size = QUOTA}},
         .findings = {"broken -: NOSPACE on m1: puts are refused; its store is at 100% of the "
                      "quota of 1.0 GB"}},
        {.name = "large put",
         .ordered = true,
         .m = {[0] = {.error = "memberID:1 alarm:NOSPACE"}},
         .findings = {"broken -: whether the largest writes fit"}},
        {.name = "disk",
         .ordered = true,
         .m = {[0] = {.error = "memberID:1 alarm:NOSPACE",
                      .metrics = "etcd_server_disk_room_bytes 1000\n"}},
         .findings = {"broken -: because its disk is full"}},
        {.name = "of a silent member",
         .ordered = true,
         .m = {[0] = {.down = E_DEADLINE_EXCEEDED}, [1] = {.error = "memberID:1 alarm:NOSPACE"}},
         .findings = {"broken -: check that member's disk and quota"}},
        {.name = "corrupt",
         .ordered = true,
         .m = {[0] = {.error = "memberID:9 alarm:CORRUPT"}},
         .findings = {"broken -: CORRUPT on an unknown member"}},
        {.name = "at the warning's limit, with just enough disk",
         .m = {{.error = "memberID:1 alarm:NOSPACE",
                .size = QUOTA / 100 * 80,
                .metrics = "etcd_server_disk_room_bytes 4194304\n"}},
         .count = 1,
         .findings = {"broken -: see with `du`"}},
        {.name = "of another member",
         .ordered = true,
         .m = {{.error = "memberID:2 alarm:NOSPACE"}, {.error = "condition:disk_full"}},
         .findings = {"broken -: NOSPACE on m2: puts are refused, because its disk"}},
        {.name = "without an ID",
         .m = {{.error = "alarm:CORRUPT"}},
         .count = 1,
         .findings = {"broken -: CORRUPT on an unknown member"}},
        {.name = "the newest member is asked",
         .m = {{.behind = 1}, {.error = "memberID:2 alarm:CORRUPT"}, {.behind = 1}},
         .findings = {"broken -: CORRUPT on m2"}},
        {.name = "a closed one is not",
         .m = {{.error = "condition:diverged"}, {.error = "memberID:2 alarm:CORRUPT", .behind = 1}},
         .count = 2,
         .findings = {"broken -: CORRUPT on m2"}},
        {.name = "two alarms",
         .m = {{.error = "memberID:1 alarm:CORRUPT", .second_error = "memberID:1 alarm:NOSPACE"}},
         .count = 1,
         .findings = {"broken -: CORRUPT on m1", "broken -: NOSPACE on m1"}},
        {.name = "the reason follows the alarm",
         .m = {{.error = "memberID:1 alarm:NOSPACE", .second_error = "condition:disk_full"}},
         .count = 1,
         .findings = {"broken -: because its disk is full"}},
        {.name = "another reason",
         .m = {{.error = "memberID:1 alarm:NOSPACE", .second_error = "condition:disk_slow"}},
         .count = 1,
         .findings = {"broken -: its store is at 1% of the quota"}},
        {.name = "a disabled quota",
         .m = {{.error = "memberID:1 alarm:NOSPACE", .quota = -1}},
         .count = 1,
         .findings = {"broken -: puts are refused | check that member's disk and quota"}},
    };
    EXPECT_ROWS("alarms", ROWS);
}

static void a_condition_is_broken_if_it_fails_probes(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: no member has stepped aside"}},
        {.name = "diverged",
         .m = {[2] = {.error = "condition:diverged", .read_rc = E_STEPPED_ASIDE}},
         .findings = {"broken m3: has stepped aside"}},
        {.name = "slow",
         .m = {[2] = {.error = "condition:disk_slow"}},
         .findings = {"warning m3: has stepped aside"}},
        {.name = "of a later release",
         .m = {[2] = {.error = "condition:new"}},
         .findings = {"warning m3: has stepped aside: new"}},
        {.name = "WAL",
         .m = {[0] = {.metrics = "etcd_server_scrub_wal_damaged 1\n"}},
         .findings = {"warning m1: its WAL is damaged"}},
        {.name = "store",
         .m = {[0] = {.metrics = "etcd_mvcc_db_damaged 1\n"}},
         .findings = {"broken m1: its store is damaged"}},
        {.name = "repaired",
         .m = {[0] = {.metrics = "etcd_mvcc_db_damaged_reads_total 1\n"
                                 "etcd_mvcc_db_damaged 0\n"}},
         .findings = {"ok -: no member"}},
        {.name = "damage is reported once",
         .m = {{.error = "condition:store_damaged", .metrics = "etcd_mvcc_db_damaged 1\n"}},
         .findings = {"broken m1: has stepped aside"}},
        {.name = "an alarm is no condition",
         .m = {{.error = "memberID:1 alarm:NOSPACE"}},
         .findings = {"ok -: no member"}},
    };
    EXPECT_ROWS("condition", ROWS);
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        const struct health_reason_row *reason = health_reason_row(r);
        struct errmsg error;
        struct errmsg finding;
        errmsg_set(&error, HEALTH_REASON_PREFIX "%s", reason->name);
        errmsg_set(&finding, "%s m1: has stepped aside: %s | %s",
                   reason->check != NULL ? "broken" : "warning", reason->text, reason->advice);
        const struct row row = {
            .name = reason->name,
            .m = {{.error = "memberID:1 alarm:NOSPACE", .second_error = error.text}},
            .count = 1,
            .findings = {finding.text}};
        expect_row("condition", &row);
    }
}

#define WARNING "etcd_server_quota_warning_percent "

static void the_quota_warns_before_it_is_full(void **state)
{
    static const struct row ROWS[] = {
        {.name = "below",
         .m = {[0] = {.size = QUOTA / 100 * 79}},
         .findings = {"ok -: at 79% of its quota |"}},
        {.name = "at the limit",
         .m = {[0] = {.size = QUOTA / 100 * 80}},
         .findings = {"warning m1: 800 MB is 80% of the quota"}},
        {.name = "free pages",
         .m = {[0] = {.size = QUOTA, .unused = QUOTA / 2, .metrics = WARNING "0\n"}},
         .findings = {"ok -: at 50% of its quota |"}},
        {.name = "free pages beside much data",
         .m = {[0] = {.size = QUOTA, .unused = QUOTA / 10, .metrics = WARNING "90\n"}},
         .findings = {"warning m1: 900 MB is 90% of the quota"}},
        {.name = "free pages that 0.8.0 or upstream counts",
         .m = {[0] = {.size = QUOTA, .unused = QUOTA / 2, .metrics = WARNING "90\n"},
               [1] = {.size = QUOTA, .unused = QUOTA / 2}},
         .findings = {"warning m1: is 100% of the quota", "warning m2: is 100% of the quota"}},
        {.name = "history",
         .m = {[0] = {.metrics = "etcd_debugging_mvcc_current_revision 3\n"}},
         .findings = {"ok -: history: 3 revisions |"}},
        {.name = "compacted",
         .m = {[0] = {.metrics = "etcd_debugging_mvcc_current_revision 3\n"
                                 "etcd_debugging_mvcc_compact_revision 2\n"}},
         .findings = {"ok -: history: 1 revision |"}},
        {.name = "uncompressed",
         .m = {[0] = {.uncompressed = QUOTA + 1}},
         .findings = {"warning m1: before you go back to upstream"}},
        {.name = "reserve",
         .m = {[0] = {.metrics = "etcd_server_quota_reserve_stage 1\n"},
               [1] = {.metrics = "etcd_server_quota_reserve_stage 2\n"},
               [2] = {.metrics = "etcd_server_quota_reserve_stage 3\n"}},
         .findings = {"warning m1: large writes are", "broken m2: and new keys are",
                      "broken m3: nearly all writes"}},
        {.name = "exhausted",
         .m = {[0] = {.metrics = "etcd_server_quota_compaction_exhausted 1\n"}},
         .findings = {"warning m1: only the last minute"}},
        {.name = "uncompressed it just fits",
         .m = {{.uncompressed = QUOTA}},
         .findings = {"ok -: at 1% of its quota |"}},
        {.name = "one finding for a full store",
         .m = {{.size = QUOTA,
                .unused = QUOTA / 4,
                .metrics = "etcd_server_quota_compaction_exhausted 1\n"},
               {.size = QUOTA, .metrics = "etcd_server_quota_reserve_stage 1\n"},
               {.size = QUOTA}},
         .findings = {"warning m1: it uses 75% of the quota of 1.0 GB",
                      "warning m2: at 100% of the quota, its", "warning m3: is 100% of the quota"}},
        {.name = "the history of the first that serves",
         .m = {{.read_rc = E_TIMEOUT, .metrics = "etcd_debugging_mvcc_current_revision 3\n"},
               {.metrics = "etcd_debugging_mvcc_current_revision 4\n"},
               {.metrics = "etcd_debugging_mvcc_current_revision 5\n"}},
         .findings = {"ok -: history: 4 revisions |"}},
        {.name = "not that of a closed one",
         .m = {{.error = "condition:diverged",
                .metrics = "etcd_debugging_mvcc_current_revision 3\n"},
               {.metrics = "etcd_debugging_mvcc_current_revision 1\n"
                           "etcd_debugging_mvcc_compact_revision 1\n"}},
         .findings = {"ok -: history: 0 revisions |"}},
        {.name = "only the metrics have the quota",
         .m = {{.quota = NO_QUOTA, .metrics = "etcd_server_quota_backend_bytes 20000000\n"}},
         .findings = {"ok -: at 50% of its quota |"}},
        {.name = "an unknown or disabled quota",
         .m = {{.quota = NO_QUOTA, .uncompressed = 1}, {.quota = -1, .uncompressed = 1}},
         .count = 2,
         .findings = {"ok -: no member reports a quota |"}},
        {.name = "one member without a quota",
         .m = {[2] = {.quota = -1}},
         .findings = {"ok -: at 1% of its quota |"}},
        {.name = "the smallest quota",
         .m = {{.quota = 1, .size = 1, .uncompressed = 2}},
         .findings = {"warning m1: takes 2 B uncompressed",
                      "warning m1: 1 B is 100% of the quota of 1 B"}},
    };
    EXPECT_ROWS("quota", ROWS);
}

static void memory_is_judged_by_its_stage(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: no member reports"}},
        {.name = "stages",
         .m = {[0] = {.metrics = "etcd_server_memory_shedding 1\n"},
               [1] = {.metrics = "etcd_server_memory_shedding 2\n"}},
         .findings = {"warning m1: large requests", "broken m2: writes, ranges"}},
        {.name = "its uses",
         .m = {[1] = {.metrics = "etcd_server_memory_shedding 1\n"
                                 "etcd_server_memory_limit_bytes 9000\n"
                                 "etcd_server_memory_resident_bytes 8000\n"
                                 "etcd_server_memory_in_use_bytes 7000\n"
                                 "etcd_server_memory_index_bytes 2000\n"
                                 "etcd_debugging_mvcc_keys_total 3\n"
                                 "etcd_debugging_mvcc_watcher_total 4\n"}},
         .findings = {"warning m2: limit of 9.0 kB; it uses 8.0 kB: 2.0 kB for the index of 3 "
                      "keys; 5.0 kB for 4 "
                      "watchers, leases, connections and requests; 1.0 kB for libraries"}},
        {.name = "no use is negative",
         .m = {{.metrics = "etcd_server_memory_shedding 1\n"
                           "etcd_server_memory_index_bytes 1\n"}},
         .findings =
             {"warning m1: limit of 0 B; it uses 0 B: 1 B for the index of 0 keys; 0 B for"}},
    };
    EXPECT_ROWS("memory", ROWS);
}

static void free_pages_must_be_many_and_half_of_the_store(void **state)
{
    static const struct row ROWS[] = {
        {.name = "few",
         .m = {[0] = {.size = QUOTA / 9, .unused = QUOTA / 10}},
         .findings = {"ok -: at most 100 MB"}},
        {.name = "less than half",
         .m = {[0] = {.size = QUOTA, .unused = QUOTA / 3}},
         .findings = {"ok -: at most 333 MB"}},
        {.name = "both",
         .m = {[0] = {.size = QUOTA, .unused = QUOTA / 2}},
         .findings = {"warning m1: 500 MB of its store of 1.0 GB"}},
        {.name = "none", .findings = {"ok -: at most 0 B"}},
    };
    EXPECT_ROWS("reclaimable", ROWS);
}

static void syncs_are_judged_by_their_99th_percentile(void **state)
{
    static const struct row ROWS[] = {
        {.name = "no metrics", .count = 1, .findings = {"skipped m1: does not serve /metrics"}},
        {.name = "few",
         .m = {[0] = {.metrics = "etcd_disk_wal_fsync_duration_seconds_count 99\n"}},
         .count = 1,
         .findings = {"skipped -: 100 times yet"}},
        {.name = "fast",
         .m = {[0] = {.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"
                                 "etcd_disk_wal_fsync_recent_p99_seconds 0.002\n"}},
         .count = 1,
         .findings = {"ok -: at most 2.0 ms"}},
        {.name = "slow",
         .m = {[0] = {.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"
                                 "etcd_disk_wal_fsync_recent_p99_seconds 0.04\n"}},
         .count = 1,
         .findings = {"warning m1: recent WAL syncs is 40.0 ms"}},
        {.name = "upstream",
         .m = {[0] = {.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"
                                 "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.01\"} 98\n"
                                 "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.03\"} 100\n"}},
         .count = 1,
         .findings = {"warning m1: since it started is 20.0 ms"}},
        {.name = "one at the limit, and one with few",
         .m = {{.metrics = "etcd_disk_wal_fsync_duration_seconds_count 1\n"},
               {.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"
                           "etcd_disk_wal_fsync_recent_p99_seconds 0.01\n"}},
         .count = 2,
         .findings = {"ok -: at most 10.0 ms"}},
        {.name = "a fast and a slow one",
         .m = {{.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"},
               {.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"
                           "etcd_disk_wal_fsync_recent_p99_seconds 2\n"}},
         .count = 2,
         .findings = {"warning m2: 2000.0 ms"}},
        {.name = "too fast to measure",
         .m = {{.metrics = "etcd_disk_wal_fsync_duration_seconds_count 100\n"}},
         .count = 1,
         .findings = {"ok -: at most 0.0 ms"}},
    };
    EXPECT_ROWS("sync-latency", ROWS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_alarm_gets_its_likely_cause),
        cmocka_unit_test(a_condition_is_broken_if_it_fails_probes),
        cmocka_unit_test(the_quota_warns_before_it_is_full),
        cmocka_unit_test(memory_is_judged_by_its_stage),
        cmocka_unit_test(free_pages_must_be_many_and_half_of_the_store),
        cmocka_unit_test(syncs_are_judged_by_their_99th_percentile),
    };
    return cmocka_run_group_tests_name("diagnosis: resources", tests, NULL, NULL);
}
