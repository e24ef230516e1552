"""Compacted history raises no NOSPACE, whether a member catches up or keeps up."""
import contextlib
import itertools
import os
import socket
from collections.abc import Callable, Iterator

from bad_disk import fault, with_shim
from cluster import EARLY_SNAPSHOTS, Cluster, ClusterMember, upstream
from disks import volume
from h2 import ask
from harness import Member, expect, expect_in, until
from kit import KIB, MIB, NO_SPACE, SIZE
from lag import outrun
from raw import Raw, message, op_put

VALUE_BYTES, PUTS_PER_TXN = 4 * KIB, 16
CYCLES_MISSED = 2
COMMITTED = "etcd_server_proposals_committed_total"
REVISION = "etcd_debugging_mvcc_current_revision"


def write(raw: Raw, keys: Iterator[int], size: float) -> int:
    """Puts values of that size in total, and returns the last revision."""
    for _ in range(int(size) // (VALUE_BYTES * PUTS_PER_TXN)):
        done = raw.txn(success=[op_put(f"k{next(keys)}", os.urandom(VALUE_BYTES))
                                for _ in range(PUTS_PER_TXN)])
        expect(done.status, (0, ""))
    return done.header[3]


def a_returning_member_raises_no_alarm(folder, quota, mixed=False):
    """History grows from about 40 to 65 % of the quota, and is then compacted."""
    cluster = Cluster(folder, f"--quota-backend-bytes={quota}", "--unsafe-no-fsync",
                      "--auto-defrag=false")
    away, leader = cluster[0], cluster[1]
    for member in cluster.others(away) if mixed else ():
        member.program = upstream()
        member.flags = ("--unsafe-no-fsync",)  # its store is larger
    cluster.start().make_leader(leader)
    keys = itertools.cycle(range(quota * 4 // 10 // VALUE_BYTES))
    with Raw(leader.endpoint) as raw:
        revision = write(raw, keys, quota * 0.65)
        away.insist("get", "k0", "--keys-only")
        away.stop()
        for _ in range(CYCLES_MISSED):
            expect(raw.compact(revision, True).status, (0, ""))
            revision = write(raw, keys, quota * 0.25)
    away.start()
    until(lambda: away.metric(REVISION) == revision, "it catches up")
    expect(away.insist("alarm", "list"), "")
    away.stop()
    percent = 100 * away.start().metric(SIZE) / quota
    print(f"# its file has {percent:.0f} % of the quota, and the leader's "
          f"{100 * leader.metric(SIZE) / quota:.0f} %")
    expect(percent < 100, True)
    expect("receiving database snapshot" in away.log(), False)
    cluster.expect_equal_hashes()


@contextlib.contextmanager
def a_defragmentation(member: ClusterMember) -> Iterator[None]:
    with fault("hung-copy", member), ask(member, "Maintenance/Defragment", b""):
        until(lambda: os.path.exists(f"{member.data}/member/snap/db.tmp.defrag"), "a copy")
        yield


@contextlib.contextmanager
def an_unread_range(member: ClusterMember) -> Iterator[None]:
    with ask(member, "KV/Range", message((1, "k"), (2, "l"))) as link:
        until(lambda: len(link.recv(MIB, socket.MSG_PEEK)) > 16 * KIB, "a part of the response")
        yield


@contextlib.contextmanager
def a_backup(member: ClusterMember) -> Iterator[None]:
    with ask(member, "Maintenance/Snapshot", b""):
        until(lambda: "sending database snapshot" in member.log(), "a snapshot")
        yield


def a_busy_member_raises_no_alarm(
        folder: str, work: Callable[[ClusterMember], contextlib.AbstractContextManager]) -> None:
    """It misses more than a quota of history, and its `work` outlasts an election timeout."""
    quota = 16 * MIB
    cluster = Cluster(folder, f"--quota-backend-bytes={quota}", "--unsafe-no-fsync",
                      "--auto-defrag=false", proxied=True)
    away, leader = with_shim(cluster[0]), cluster[1]
    cluster.start().make_leader(leader)
    keys = itertools.cycle(range(quota * 4 // 10 // VALUE_BYTES))
    with Raw(leader.endpoint) as raw:
        revision = write(raw, keys, quota * 0.6)
        away.insist("get", "k0", "--keys-only")
        with work(away):
            cluster.isolate(away)
            for _ in range(6):
                expect(raw.compact(revision, True).status, (0, ""))
                revision = write(raw, keys, quota * 0.2)
            cluster.heal()
            until(lambda: away.metric(COMMITTED) >= leader.metric(COMMITTED), "it has the entries")
            away.await_ticks(15)
        until(lambda: away.metric(REVISION) == revision, "it catches up")
        write(raw, keys, quota * 0.01)
    expect(away.insist("alarm", "list"), "")
    print(f"# its file has {100 * away.metric(SIZE) / quota:.0f} % of the quota")
    expect("receiving database snapshot" in away.log(), False)
    cluster.kill()


def a_member_that_keeps_up_raises_no_alarm(
        folder: str, work: Callable[[ClusterMember], contextlib.AbstractContextManager]) -> None:
    """Two quotas of history are written and compacted during its `work`."""
    quota = 8 * MIB
    cluster = Cluster(folder, f"--quota-backend-bytes={quota}", "--unsafe-no-fsync",
                      "--auto-defrag=false", size=1)
    member = with_shim(cluster[0])
    cluster.start()
    keys = itertools.cycle(range(quota * 3 // 10 // VALUE_BYTES))
    with Raw(member.endpoint) as raw:
        revision = write(raw, keys, quota * 0.4)
        with work(member):
            for _ in range(10):
                expect(raw.compact(revision, False).status, (0, ""))
                revision = write(raw, keys, quota * 0.2)
            assert member.metric(SIZE) > quota
            member.kill()
    member.start()
    with Raw(member.endpoint) as raw:
        write(raw, keys, quota * 0.1)
        expect(member.ctl("alarm", "list"), "", "the file that was left")
        live = (raw.put(f"live{n}", os.urandom(MIB // 4)).status for n in range(32))
        assert (8, NO_SPACE) in live
    cluster.kill()


def a_member_that_keeps_up_does_not_wait(folder: str) -> None:
    """The compaction never ends, and the store grows from half of the quota to three quarters."""
    quota = 8 * MIB
    cluster = Cluster(folder, f"--quota-backend-bytes={quota}", "--unsafe-no-fsync",
                      "--compaction-batch-limit=1", "--compaction-sleep-interval=1h").start()
    keys = itertools.count()
    with Raw(cluster.followers()[0].endpoint) as raw:
        for share in (2, 4):
            for key in itertools.islice(keys, quota // share // (64 * KIB)):
                done = raw.txn(success=[op_put(f"k{key}", os.urandom(60 * KIB)), op_put("hot", "")])
                expect(done.status, (0, ""))
            expect(raw.compact(done.header[3], False).status, (0, ""))
    cluster.kill()


def a_compaction_does_not_pause_beyond_the_quota(folder: str) -> None:
    """Entries wait for it then, and its pauses would take five minutes."""
    member = Member(folder, f"--quota-backend-bytes={MIB}", "--unsafe-no-fsync",
                    "--compaction-batch-limit=1", "--compaction-sleep-interval=1s").start()
    with Raw(member.endpoint) as raw:
        for batch in range(3):
            done = raw.txn(success=[op_put(f"k{batch}/{n}") for n in range(100)])
        expect(raw.compact(done.header[3], False).status, (0, ""))
        expect(raw.put("large", os.urandom(MIB)).status, (0, ""))
    until(lambda: "finished scheduled compaction" in member.log(), "the end of the compaction")
    member.stop()


def a_slow_transfer_does_not_fill_the_disk(folder: str) -> None:
    """Compacted history takes the sender's file beyond the quota, on a disk with little space."""
    quota = 32 * MIB
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, f"--quota-backend-bytes={quota}",
                      "--unsafe-no-fsync", "--auto-defrag=false", proxied=True)
    sender, behind = cluster[0], cluster[2]
    with volume(folder, "tmpfs", 120) as path:
        sender.data = f"{path}/data"
        sender.flags += (f"--wal-dir={folder}/wal",)
        cluster.start().make_leader(sender)
        behind.stop()
        keys = itertools.cycle(range(quota * 5 // 8 // VALUE_BYTES))
        with Raw(sender.endpoint) as raw:
            revision = write(raw, keys, quota * 5 // 8)
            outrun(cluster.others(behind), "small")
            cluster.network.throttle([(sender, behind)], 150 * KIB)
            behind.spawn()
            until(lambda: "receiving database snapshot" in behind.log(), "a transfer")
            for _ in range(5):
                expect(raw.compact(revision, True).status, (0, ""))
                revision = write(raw, keys, quota / 8)
        cluster.network.throttle([], 0)
        until(lambda: behind.wait_ready().metric(REVISION) == revision, "it catches up")
        expect_in("made the store's file too large", sender.log())
        expect(sender.insist("alarm", "list"), "")
        cluster.kill()


def register(tap):
    tap.case("catch up quota: a compaction does not pause beyond the quota",
             a_compaction_does_not_pause_beyond_the_quota)
    tap.long_case("catch up quota: a slow transfer does not fill the disk",
                  a_slow_transfer_does_not_fill_the_disk)
    tap.case("catch up quota: a member that keeps up does not wait",
             a_member_that_keeps_up_does_not_wait)
    for work in (a_backup, a_defragmentation):
        tap.case(f"catch up quota: a member that keeps up raises no alarm during "
                 f"{work.__name__.replace('_', ' ')}", a_member_that_keeps_up_raises_no_alarm, work)
    name = "catch up quota: a member raises no alarm"
    tap.case(f"{name} at 16 MiB", a_returning_member_raises_no_alarm, 16 * MIB)
    for work in (a_backup, a_defragmentation, an_unread_range):
        tap.long_case(f"{name} during {work.__name__.replace('_', ' ')}",
                      a_busy_member_raises_no_alarm, work)
    tap.long_case(f"{name} at 256 MiB", a_returning_member_raises_no_alarm, 256 * MIB)
    tap.long_case(f"{name} among upstream", a_returning_member_raises_no_alarm, 32 * MIB, True)
