"""A member that catches up by entries keeps a quota that the others have kept."""
import itertools
import os

from cluster import Cluster, upstream
from harness import expect, until
from kit import KIB, MIB, SIZE
from raw import Raw, op_put

VALUE_BYTES, PUTS_PER_TXN = 4 * KIB, 16
CYCLES_MISSED = 2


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
        def write(share):
            for _ in range(int(quota * share) // (VALUE_BYTES * PUTS_PER_TXN)):
                done = raw.txn(success=[op_put(f"k{next(keys)}", os.urandom(VALUE_BYTES))
                                        for _ in range(PUTS_PER_TXN)])
                expect(done.status, (0, ""))
            return done.header[3]

        revision = write(0.65)
        away.insist("get", "k0", "--keys-only")
        away.stop()
        for _ in range(CYCLES_MISSED):
            expect(raw.compact(revision, True).status, (0, ""))
            revision = write(0.25)
    away.start()
    until(lambda: away.metric("etcd_debugging_mvcc_current_revision") == revision, "it catches up")
    expect(away.insist("alarm", "list"), "")
    away.stop()
    percent = 100 * away.start().metric(SIZE) / quota
    print(f"# its file has {percent:.0f} % of the quota, and the leader's "
          f"{100 * leader.metric(SIZE) / quota:.0f} %")
    expect(percent < 100, True)
    expect("receiving database snapshot" in away.log(), False)
    cluster.expect_equal_hashes()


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


def register(tap):
    tap.case("returning: a member that keeps up does not wait",
             a_member_that_keeps_up_does_not_wait)
    name = "returning: a member raises no alarm"
    tap.case(f"{name} at 16 MiB", a_returning_member_raises_no_alarm, 16 * MIB)
    tap.long_case(f"{name} at 256 MiB", a_returning_member_raises_no_alarm, 256 * MIB)
    tap.long_case(f"{name} among upstream", a_returning_member_raises_no_alarm, 32 * MIB, True)
