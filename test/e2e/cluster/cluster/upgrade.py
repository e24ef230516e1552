"""The steps of doc/upgrading.md between two releases: swap the program of one member at a time,
and wait until all are healthy. The suite `store` has the change from format 1."""
import json
import os
import random

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, last_release, release
from divergence import expect_agreement, lineage_id
from faults import stop
from harness import BIN, expect, until
from raw import Raw
from workload import CONTENDED, Workload

VALUE_BYTES = 200_000  # this release compresses it in several frames, and 0.2.0 in one
QUOTA_BYTES = 16 << 20  # below an eighth of it, long values are not compressed


def roll(cluster, program, work):
    """After each swap, the swapped member leads and then follows, while `work` runs."""
    for member in cluster.members:
        stop(member)
        member.program = program
        cluster.start()
        until(lambda: cluster.ctl("endpoint", "health").returncode == 0, "all are healthy")
        for leader in (member, cluster.others(member)[-1]):
            cluster.make_leader(leader)
            work()


def old_cluster(folder, version, *flags):
    """Returns the cluster, and the programs that take it forward, back and forward again. Without
    a version, it is of the last release."""
    old, new = release(version) if version else last_release(), f"{BIN}/etcd-server"
    return Cluster(folder, *EARLY_SNAPSHOTS, *flags, programs=[old] * 3).start(), (new, old, new)


def under_load(folder, version):
    cluster, programs = old_cluster(folder, version)
    load = Workload(cluster, env={"LOAD_LEASES": "1"})
    load.wait_for_progress()
    lineage = lineage_id(*cluster.members)
    for program in programs:
        backup = cluster.ctl("backup", f"{folder}/backups", "--accept-shrink")
        expect(backup.returncode, 0, backup.stderr)
        roll(cluster, program, lambda: load.wait_for_progress(writes=SNAPSHOT_LAG))
        expect(lineage_id(*cluster.members), lineage)
        with load.paused():
            cluster.expect_equal_hashes()
    print(f"# {load.finish()}", flush=True)
    expect_agreement(cluster)
    expect(cluster.leader().insist("alarm", "list"), "")


def through_format_3(folder):
    cluster, (new, old, _) = old_cluster(folder, "0.5.0")
    key, value = f"{CONTENDED}compressed", "text" * 500  # every format compresses it
    cluster.leader().insist("put", key, input=value)
    load = Workload(cluster, env={"LOAD_LEASES": "1"})
    for program, asked, expected in ((new, "auto", 2), (new, "3", 3), (new, "2", 2), (old, "2", 2)):
        for member in cluster.members:
            member.env["ETCD_STORE_FORMAT"] = asked
        roll(cluster, program, lambda: load.wait_for_progress(writes=SNAPSHOT_LAG))
        for member in cluster.members:
            until(lambda m=member, number=expected: m.metric("etcd_mvcc_db_format") == number,
                  f"{member} has format {expected}", pause_s=0.1)
            expect(member.insist("get", key, "--print-value-only"), value + "\n")
        with load.paused():
            cluster.expect_equal_hashes()
    print(f"# {load.finish()}", flush=True)
    expect_agreement(cluster)


def with_quota_compaction(folder):
    """0.6.0 ignores the variable. The load compacts by itself, so only after its end can one new
    member show that it compacts for all, a minute after its start."""
    old, new, quota = release("0.6.0"), f"{BIN}/etcd-server", 8 * QUOTA_BYTES
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, f"--quota-backend-bytes={quota}",
                      programs=[old] * 3, env={"ETCD_QUOTA_COMPACTION": "50"}).start()
    load = Workload(cluster, env={"LOAD_LEASES": "1"})
    for program in (new, old):
        roll(cluster, program, lambda: load.wait_for_progress(writes=SNAPSHOT_LAG))
    print(f"# {load.finish()}", flush=True)
    loaded = cluster.leader().metric("etcd_debugging_mvcc_current_revision")
    with Raw(cluster.leader().endpoint) as raw:
        for _ in range(quota * 55 // 100 // VALUE_BYTES):
            expect(raw.put("history", os.urandom(VALUE_BYTES)).status, (0, ""))
    stop(cluster[0])
    cluster[0].program = new
    cluster.start()
    until(lambda: all(m.metric("etcd_debugging_mvcc_compact_revision") > loaded
                      for m in cluster.members), "a compaction of all members", 180, pause_s=1)
    cluster.expect_equal_hashes()
    expect_agreement(cluster)
    expect(cluster.leader().insist("alarm", "list"), "")


def with_long_values(folder, version):
    cluster, programs = old_cluster(folder, version, f"--quota-backend-bytes={QUOTA_BYTES}")
    values, draw = [], random.Random(1)
    for key in "abcde":
        cluster.leader().insist("put", key, input=draw.randbytes(QUOTA_BYTES // 32).hex())

    def put_one_and_read_all():
        values.append(json.dumps(draw.choices(range(1000), k=VALUE_BYTES // 5)))
        cluster.leader().insist("put", f"long/{len(values):02}", input=values[-1])
        for member in cluster.members:
            read = member.insist("get", "long/", "--prefix", "--print-value-only")
            expect(read.splitlines(), values, f"the values at {member}")

    put_one_and_read_all()
    for program in programs:
        roll(cluster, program, put_one_and_read_all)
        cluster.expect_equal_hashes()


def register(tap):
    name = "upgrade: a cluster of 0.2.0 rolls forward and back"
    tap.long_case(f"{name} under load", under_load, "0.2.0")
    tap.long_case(f"{name} with long values", with_long_values, "0.2.0")
    tap.long_case("upgrade: a cluster of 0.3.0 rolls forward and back under load", under_load,
                  "0.3.0")
    tap.long_case("upgrade: a cluster of 0.4.0 rolls forward and back under load", under_load,
                  "0.4.0")
    tap.long_case("upgrade: a cluster of 0.5.0 rolls to format 3 and back under load",
                  through_format_3)
    tap.long_case("upgrade: a cluster of 0.6.0 rolls forward and back with ETCD_QUOTA_COMPACTION",
                  with_quota_compaction)
    name = "upgrade: a cluster of the last release rolls forward and back"
    tap.long_case(f"{name} under load", under_load, None)
    tap.long_case(f"{name} with long values", with_long_values, None)
