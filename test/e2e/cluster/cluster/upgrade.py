"""The steps of doc/upgrading.md between two releases: swap the program of one member at a time,
and wait until all are healthy."""
import json
import random

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, last_release
from divergence import expect_agreement, lineage_id
from faults import stop
from harness import BIN, expect, until
from workload import Workload

VALUE_BYTES = 200_000  # it is compressed in several frames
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


def old_cluster(folder, *flags):
    """Returns the cluster, and the programs that take it forward, back and forward again."""
    old, new = last_release(), f"{BIN}/etcd-server"
    return Cluster(folder, *EARLY_SNAPSHOTS, *flags, programs=[old] * 3).start(), (new, old, new)


def under_load(folder):
    cluster, programs = old_cluster(folder)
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


def with_long_values(folder):
    cluster, programs = old_cluster(folder, f"--quota-backend-bytes={QUOTA_BYTES}")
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
    name = "upgrade: a cluster of the last release rolls forward and back"
    tap.long_case(f"{name} under load", under_load)
    tap.long_case(f"{name} with long values", with_long_values)
