"""Bad days in a cluster: full disks on some or all members, few descriptors, offline tools."""

import contextlib
import os
import subprocess

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster
from disk import (
    expect_holds,
    greedy_program,
    put_until_refused,
    run_documented_steps,
    spend_reserve,
    value_of,
)
from disks import NO_SPACE, fill, fill_under, logged, utl, volume
from h2 import connect
from harness import expect, expect_in, until
from raw import Raw

SIZE = 100000


@contextlib.contextmanager
def cluster_on_volumes(folder, small, *flags, megabytes=110):
    """Yields a started cluster whose first `small` members have a tmpfs each, as `.volume`."""
    with contextlib.ExitStack() as volumes:
        cluster = Cluster(folder, *flags)
        for member in cluster.members[:small]:
            member.volume = volumes.enter_context(volume(member.folder, "tmpfs", megabytes))
            member.data = member.volume + "/data"
        try:
            yield cluster.start()
        except AssertionError as error:
            raise AssertionError(f"{error}\n{cluster.log_tails(12)}") from error


def put_until_the_alarm_stays(member):
    """The first alarms end by themselves, since the members then free most of their WALs."""
    keys = []
    for turn in range(20):
        keys += put_until_refused(member, SIZE, 4, f"k{turn:02}")
        member.insist("alarm", "list")  # the old segment goes once the new one has an entry
        member.await_ticks(50)
        if member.insist("alarm", "list"):
            return keys
    raise AssertionError("no alarm stays")


def writes_fill(folder, which, megabytes=110):
    """Unless all are equal, the others have more space than the first member, but not ample."""
    with cluster_on_volumes(folder, 3, megabytes=megabytes) as cluster:
        for member in cluster.others(cluster[0]) if which != "all three" else ():
            subprocess.run(["mount", "-o", "remount,size=125m", member.volume], check=True)
        cluster.make_leader(cluster[1] if which == "a follower" else cluster[0])
        leader = cluster.leader()
        keys = put_until_the_alarm_stays(leader)
        last = cluster[0].metric("etcd_server_proposals_committed_total")
        for member in cluster.members:
            expect_in(NO_SPACE, member.ctl("put", "a", "v" * SIZE, check=False).stderr)
            expect_holds(member, keys, SIZE)
            expect(member.http("/readyz")[0], 200)
        grown = cluster[0].metric("etcd_server_proposals_committed_total") - last
        expect(grown < 3 or which == "all three", True, "refused puts take no space in the WAL")
        cluster[0].kill()
        cluster.start()
        kept = keys[:10]
        cluster.leader().insist("del", keys[10], "--from-key")
        run_documented_steps(cluster.leader(), "The disk is full")
        for member in cluster.members:
            member.ctl("put", member.name, "recovered")
            expect_holds(member, kept, SIZE)
        cluster.expect_equal_hashes()


def an_idle_follower_raises_the_alarm_if_the_others_are_short_too(folder):
    with cluster_on_volumes(folder, 3, megabytes=60) as cluster:
        cluster.make_leader(cluster[1])
        fill_under(cluster[0], cluster[0].volume)
        alarm = f"memberID:{cluster[0].id} alarm:NOSPACE"
        until(lambda: alarm in cluster[1].insist("alarm", "list"), "the follower's alarm")
        cluster[0].ctl("del", "a")


def the_reserve_is_spent_on(folder, which):
    with cluster_on_volumes(folder, 1, "--max-wals=0", megabytes=90) as cluster:
        full, others = cluster[0], cluster.others(cluster[0])
        cluster.make_leader(full if which == "the leader" else others[0])
        full.ctl("put", "a", "1")
        with greedy_program(full.volume):
            spend_reserve(others[0], full)
            leader = cluster.leader(among=others)
            leader.insist("del", "a")
            # With the leader gone, an election needs the full member's vote.
            (rest,) = cluster.others(full, leader)
            term = rest.status()["raftTerm"]
            leader.kill()
            until(lambda: rest.log().count("became pre-candidate") > 3, "several campaigns")
            expect((rest.status().get("leader", 0), rest.status()["raftTerm"]), (0, term))
            spent = full.log().split("the reserve is spent")[-1]
            expect("became pre-candidate" in spent, False)
        # The WAL that it must keep may fill the volume by itself.
        subprocess.run(["mount", "-o", "remount,size=200m", full.volume], check=True)
        rest.insist("del", "b")
        cluster.start()

        def accepted():  # an alarm that was on its way can arrive after the disarming
            rest.insist("alarm", "disarm")
            return full.ctl("put", "b", "2", check=False).returncode == 0
        until(accepted, "a put at the member that was full")
        expect((full.ctl("get", "a"), full.http("/readyz")[0]), ("", 200))
        cluster.expect_equal_hashes()


def a_snapshot_that_does_not_fit(folder):
    with cluster_on_volumes(folder, 1, *EARLY_SNAPSHOTS, megabytes=200) as cluster:
        small = cluster[0]
        cluster.make_leader(cluster[1])
        small.stop()
        keys = [f"k{i:03}" for i in range(2 * SNAPSHOT_LAG)]
        with Raw(cluster[1].endpoint) as raw:
            for key in keys:
                expect(raw.put(key, value_of(key, SIZE)).code, 0)
        filler = fill(small.volume, 20 << 20)
        small.spawn()
        lines = until(lambda: logged(small, "failed to save incoming"), "a refused snapshot")
        expect_in("no space left on device", lines[0]["error"])
        cluster[1].ctl("put", "others", "continue")
        os.unlink(filler)
        expect_holds(small.wait_ready(), keys, SIZE)
        cluster.expect_equal_hashes()


def clients_leave_descriptors_for_peers(folder):
    cluster = Cluster(folder)
    cluster[0].wrap = ["prlimit", "--nofile=200"]
    cluster.start().make_leader(cluster[0])
    with Raw(cluster[0].endpoint) as raw, contextlib.ExitStack() as idle:
        raw.put("a", "1")
        for _ in range(200):
            idle.enter_context(connect(cluster[0]))
        until(lambda: logged(cluster[0], "refusing new connections"), "all are taken")
        for member in cluster.others(cluster[0]):
            member.kill()
        cluster[1].start()
        until(lambda: raw.put("a", "2").code == 0, "a quorum over new peer connections")


def a_restarted_leader_serves_entries_that_it_did_not_load(folder):
    cluster = Cluster(folder).start()
    cluster[0].stop()
    keys = [f"k{i:03}" for i in range(100)]
    with Raw(cluster.leader().endpoint) as raw:
        for key in keys:
            until(lambda k=key: raw.put(k, value_of(k, SIZE)).code == 0, "a put")
    for member in cluster.others(cluster[0]):
        member.stop()
    cluster.start()
    expect_holds(cluster[0], keys, SIZE)
    expect(logged(cluster[0], "applied snapshot"), [])


def entries_not_known_to_be_committed_are_a_warning(folder):
    cluster = Cluster(folder, "--backend-batch-interval=1h").start()
    leader = cluster.leader()
    leader.insist("put", "committed", "1")
    leader.insist("put", "also committed", "1")

    def in_wal():
        segment = f"{leader.data}/member/wal/{0:016}-{0:016}.wal"
        with open(segment, "rb") as data:
            return b"uncertain" in data.read(1 << 20)

    with Raw(leader.endpoint) as raw:
        for member in cluster.others(leader):
            member.pause()
        raw.child.stdin.write("/etcdserverpb.KV/Put " + b"\n\tuncertain".hex() + "\n")
        raw.child.stdin.flush()
        until(in_wal, "the entry is in the leader's WAL")
        leader.kill()
    done = utl("get", leader.data, "", "--prefix", "--keys-only")
    expect(done.stdout.splitlines(), ["also committed", "committed", "uncertain"])
    expect_in("does not know to be committed are included (1)", done.stderr)


CASES = [clients_leave_descriptors_for_peers]
LONG = [
    entries_not_known_to_be_committed_are_a_warning,
    a_restarted_leader_serves_entries_that_it_did_not_load,
    *((writes_fill, which) for which in ("a follower", "the leader", "all three")),
    (writes_fill, "all three", 330),  # they begin with ample space
    an_idle_follower_raises_the_alarm_if_the_others_are_short_too,
    *((the_reserve_is_spent_on, which) for which in ("a follower", "the leader")),
    a_snapshot_that_does_not_fit,
]
