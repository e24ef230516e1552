"""--auto-defrag and --auto-disarm in real members. test/unit/maintenance has the exact times."""

import json
import os
import subprocess
from base64 import b64encode

from bad_disk import SHIM, fault, with_shim
from cluster import Cluster
from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from raw import Raw, op_put
from sample import db, get_all, metric, noise, put_all, text

MB = 1 << 20
QUICK = "--auto-defrag-delay=1s"
QUOTA = f"--quota-backend-bytes={4 * MB}"
SIZE = "etcd_mvcc_db_total_size_in_bytes"
IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes"
DEFRAGS = "etcd_server_auto_defrags_total"


def fill_quota(member):
    """Overwrites one key until NOSPACE is raised. A row counts in full until it is committed, so
    with compressible values the file could stay below the 80 % that call for a defragmentation."""
    row = {"key": b"/hot", "value": noise(100000)}
    lines = 4 * (json.dumps({name: b64encode(data).decode() for name, data in row.items()}) + "\n")

    def refused():
        done = member.ctl("import", "--base64", "--batch=1", input=lines, check=False)
        return "database space exceeded" in done.stderr

    until(refused, "a full quota")


def compact(member):
    revision = json.loads(member.ctl("get", "/hot", "--keys-only", "-w", "json"))["header"]
    member.ctl("compaction", "--physical", str(revision["revision"]))


def alarms(member):
    return member.ctl("alarm", "list")


def a_cluster_that_filled_its_quota_with_history_recovers(folder):
    """The first start does not compact, so that the quota fills however slow the machine is."""
    cluster = Cluster(folder, QUOTA, QUICK, "--auto-disarm").start()
    cluster[0].ctl("put", "/kept", "1")
    fill_quota(cluster[0])
    expect_in("NOSPACE", alarms(cluster[0]))
    for member in cluster.members:
        member.kill()
        member.flags += ("--auto-compaction-retention=1s",)
    cluster.start()
    until(lambda: cluster[0].insist("alarm", "list") == "", "the alarm is cleared", pause_s=0.1)
    for member in cluster.members:
        until(lambda m=member: m.metric(DEFRAGS) >= 1, f"{member} defragments")
        assert os.stat(db(member)).st_blocks * 512 < 2 * MB
    cluster[1].insist("put", "/after", "2")
    expect(get_all(cluster[2])["/kept"], b"1")
    until(lambda: cluster[0].metric("etcd_server_auto_disarms_total") >= 1, "the count")
    for line in ("starting auto defragmentation", "cleared this member's NOSPACE alarm"):
        until(lambda line=line: line in cluster[0].log(), line)
    cluster.expect_equal_hashes()


def it_waits_for_disk_space_and_leaves_the_alarm_without_the_flag(folder):
    m = with_shim(Member(folder, QUOTA, QUICK)).start()
    fill_quota(m)
    with fault("full", m):
        until(lambda: "the disk is nearly full" in m.log(), "the member sees the full disk")
        compact(m)
        until(lambda: metric(m, "etcd_server_auto_defrag_blocked") == 1, "it is due")
        until(lambda: "auto defragmentation waits for disk space" in m.log(), "the warning")
        assert metric(m, SIZE) > 3 * MB
    until(lambda: metric(m, DEFRAGS) == 1, "the defragmentation")
    assert metric(m, SIZE) < 2 * MB
    expect(metric(m, "etcd_server_auto_defrag_blocked"), 0)
    expect_in("NOSPACE", alarms(m))
    expect(m.stop(), -15)


def a_delay_out_of_range_is_refused(folder):
    _, log = Member(folder, "--auto-defrag-delay=0s").fails()
    expect_in("--auto-defrag-delay must be between 1s and 8760h", log)


def a_large_store_shrinks_and_a_clients_defrag_succeeds_beside_an_old_read(folder):
    """A backup that nobody reads keeps the file from before the automatic defragmentation open."""
    m = Member(folder, "--auto-defrag=false", QUICK).start()
    for turn in range(28):
        put_all(m, {f"/{n}": noise(MB, turn + n) for n in range(12)}, "--batch=1")
    compact(m)
    m.stop()
    assert os.path.getsize(db(m)) > 300 * MB
    m.flags = (QUICK,)
    with fault("full", with_shim(m)):
        m.start()
        save = [os.path.join(BIN, "etcd-ctl"), "--endpoints", m.endpoint, "snapshot", "save", "-"]
        backup = subprocess.Popen(save, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        backup.stdout.read(1)
    until(lambda: metric(m, DEFRAGS) == 1, "the defragmentation")
    assert os.stat(db(m)).st_blocks * 512 < 20 * MB
    m.ctl("defrag")
    backup.communicate(timeout=DEADLINE_S)
    expect(backup.returncode, 0)


def a_request_and_a_stop_cancel_the_automatic_copy(folder):
    """Slow syncs make the copy of 30 MB last for about ten seconds."""
    shim = os.path.join(os.path.dirname(SHIM), "slowsync.so")
    slow = os.path.join(folder, "slow")
    m = Member(folder, "--auto-defrag=false").start()
    for turn in range(3):
        put_all(m, {f"/{n}": noise(MB, turn + n) for n in range(30)}, "--batch=1")
    compact(m)
    m.stop()
    m.flags = (QUICK, f"--quota-backend-bytes={100 * MB}")
    m.env.update(LD_PRELOAD=shim, SLOWSYNC_FILE=slow, SLOWSYNC_MS="300")
    for cancel in (m.stop, lambda: m.ctl("defrag")):
        with open(slow, "w"):
            m.start()
        until(lambda: '"defragmenting"' in m.log(), "the copy")
        cancel()
        expect_in("auto defragmentation has given way", m.log())
    assert metric(m, SIZE) < 40 * MB
    expect((metric(m, DEFRAGS), metric(m, "etcd_server_auto_defrag_failures_total")), (0, 0))


def with_the_real_times_it_recovers_within_two_minutes(folder):
    cluster = Cluster(folder, QUOTA, "--auto-disarm", "--auto-compaction-retention=20s").start()
    fill_quota(cluster[0])
    until(lambda: cluster[0].metric(IN_USE) < 3 * MB, "the compaction", 120, 0.5)
    until(lambda: alarms(cluster[0]) == "", "the alarm is cleared", 120, 0.5)
    for member in cluster.members:
        member.ctl("put", "/after", "1")
    expect(alarms(cluster[0]), "")


def kubernetes_cycle_leaves_less_than_half_free(folder):
    """The policy's thresholds against real pages: each cycle compacts at the revision of the one
    before. A fifth of a cycle stands for the minute that suffices near the quota."""
    m = Member(folder, "--auto-defrag=false").start()
    previous = 0
    for cycle in range(8):
        for fifth in range(5):
            seed = 5 * cycle + fifth
            put_all(m, {f"/pod/{n}": text(6000, seed) + noise(500, n) for n in range(400)})
            if cycle > 1:
                until(lambda: 2 * metric(m, IN_USE) > metric(m, SIZE), "more than half in use")
        if previous:
            m.ctl("compaction", "--physical", str(previous))
        previous = json.loads(m.ctl("get", "none", "-w", "json"))["header"]["revision"]


def an_emptied_member_leaves_its_memory_limit(folder):
    """LMDB keeps the pages of one commit that is larger than the limit. The member would refuse
    that transaction, so it comes through one without a limit."""
    cluster = Cluster(folder, QUICK, size=1)
    m = cluster.new_member("--memory-limit=64MiB")
    cluster.start()
    keys, value, ignore_value = [f"/{n}" for n in range(70)], noise(MB), (5, True)
    with Raw(cluster[0].endpoint) as raw:
        for key in keys:
            until(lambda key=key: raw.put(key, value).status == (0, ""), "an accepted put")
        rewrites = [op_put(key, "", ignore_value) for key in keys]
        until(lambda: raw.txn(success=rewrites).status == (0, ""), "an accepted transaction")
    until(lambda: metric(m, "etcd_server_memory_shedding") > 0, "a member at its limit")
    m.ctl("del", "/", "--prefix")
    compact(m)
    until(lambda: metric(m, "etcd_server_memory_shedding") == 0, "a member below its limit")


def register(tap):
    for case in (
        a_cluster_that_filled_its_quota_with_history_recovers,
        it_waits_for_disk_space_and_leaves_the_alarm_without_the_flag,
        a_delay_out_of_range_is_refused,
    ):
        tap.case(f"automatic: {case.__name__.replace('_', ' ')}", case)
    for case in (
        a_large_store_shrinks_and_a_clients_defrag_succeeds_beside_an_old_read,
        a_request_and_a_stop_cancel_the_automatic_copy,
        an_emptied_member_leaves_its_memory_limit,
        with_the_real_times_it_recovers_within_two_minutes,
        kubernetes_cycle_leaves_less_than_half_free,
    ):
        tap.long_case(f"automatic: {case.__name__.replace('_', ' ')}", case)
