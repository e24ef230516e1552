"""Members that apply ahead of a slow WAL, and then lose power."""
import contextlib
import os
import random
import signal
import statistics
import subprocess
import time

import foreign
import power_loss as replay
from cluster import QUICK_ELECTIONS, Cluster, last_release
from handover import go_on
from harness import BIN, LONG, expect, expect_in, fresh_seed, until
from ports import free_port
from removal import wal_holds
from sizes import size
from workload import Workload

SHIM = os.path.join(os.environ.get("BUILD", os.path.dirname(BIN)), "test/lib/programs/iotrace.so")
FOR_EVER_MS = 3600000


class Disk:
    """The disk of one member, from its next start on. Only a `traced` one can lose power."""

    def __init__(self, member, traced=False):
        self.member, self.base = member, None
        self.control = os.path.join(member.folder, "slow")
        self.trace = os.path.join(member.folder, "trace") if traced else os.devnull
        member.env.update(LD_PRELOAD=SHIM, IOTRACE_FILE=self.trace, IOTRACE_DIR=member.data,
                          IOTRACE_SLOW_WAL=self.control)

    def slow(self, ms):
        with open(self.control + ".new", "w") as control:
            control.write(str(ms))
        os.rename(self.control + ".new", self.control)

    def quick(self):
        with contextlib.suppress(FileNotFoundError):
            os.remove(self.control)

    def lose_power(self, loss="lost", seed=1):
        """Ends the member, and leaves of its unsynced writes what `loss` says."""
        self.member.kill()
        records = replay.read_trace(self.trace)
        world = replay.World(records, self.base, self.member.data)
        self.base = os.path.join(self.member.folder, "base")
        for image in (self.base, self.member.data):
            replay.Cut(world, records[-1].seq, loss, seed, False).save(image)
        os.remove(self.trace)
        self.quick()


def start_with_disks(folder, *flags, traced=False, **options):
    cluster = Cluster(folder, *flags, **options)
    disks = {member: Disk(member, traced) for member in cluster.members}
    return cluster.start(), disks


def clients_do_not_wait_for_their_members_sync(folder):
    cluster, disks = start_with_disks(folder)
    for pick in (cluster.leader, lambda: cluster.followers()[0]):
        member = pick()
        disks[member].slow(FOR_EVER_MS)
        member.insist("put", "a", member.name)
        expect(member.insist("get", "a", "--print-value-only"), member.name + "\n")
        disks[member].quick()
        cluster.expect_equal_hashes()


def a_change_is_checked_against_the_confirmed_one(folder):
    """Two voters can carry one that has not started, but not two."""
    cluster, disks = start_with_disks(folder, size=2)
    for pick in (cluster.leader, lambda: cluster.followers()[0]):
        slow = pick()
        other, = cluster.others(slow)
        first, second = (f"--peer-urls=http://127.0.0.1:{free_port()}" for _ in range(2))
        # Each member counts the other only after five seconds.
        slow.insist("member", "remove", slow.insist("member", "add", "x", first).split()[1])
        disks[slow].slow(400)
        added = other.insist("member", "add", "x", first).split()[1]
        refused = slow.ctl("member", "add", "y", second, "--command-timeout=60s", check=False)
        expect_in("not enough started members", refused.stderr, refused.stdout)
        disks[slow].quick()
        slow.insist("member", "remove", added)


def an_overwritten_entry_is_not_taken_for_committed(folder):
    """A former leader has synced other entries at the indexes that it then applies."""
    cluster, disks = start_with_disks(folder, "--backend-batch-limit=1", traced=True, proxied=True)
    old = cluster.leader()
    cluster.isolate(old)
    put = [os.path.join(BIN, "etcd-ctl"), f"--endpoints={old.endpoint}", "--command-timeout=1s",
           "put", "a", "overwritten"]
    for child in [subprocess.Popen(put, stderr=subprocess.DEVNULL) for _ in range(8)]:
        child.wait()
    if not wal_holds(old, b"overwritten"):
        print("# the leader had stepped down before the puts")
    new = cluster.leader(among=cluster.others(old))
    new.insist("put", "a", "committed")
    disks[old].slow(FOR_EVER_MS)
    cluster.network.reset(old)
    cluster.heal()
    until(lambda: "committed" in old.ctl("get", "a", "--consistency=s", check=False).stdout,
          f"{old} applies the put")
    disks[old].lose_power()
    old.start()
    expect(old.insist("get", "a", "--print-value-only"), "committed\n")
    cluster.expect_equal_hashes()


def the_last_release_opens_what_a_power_loss_leaves(folder):
    cluster, disks = start_with_disks(folder, "--snapshot-count=10", "--backend-batch-limit=1",
                                      traced=True)
    member = cluster.leader()
    for number in range(30):
        if number == 15:
            disks[member].slow(1500)
        member.insist("put", f"k{number}", "v")
    disks[member].lose_power()
    member.program, member.flags = last_release(), ()
    cluster.start().expect_equal_hashes()


def a_term_that_etcd_34_left_in_the_store_is_ignored(folder, signum):
    """It keeps the term of a newer version's backup, whatever it applies later."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=1)
    member, backup = cluster[0], folder + "/backup"
    ours = member.program
    for _ in range(4):
        member.start().stop()
    member.start().ctl("snapshot", "save", backup)
    member.stop()
    member.data += "-restored"
    subprocess.run([foreign.debians_etcdctl(), "snapshot", "restore", backup,
                    f"--data-dir={member.data}", f"--name={member.name}",
                    f"--initial-cluster={cluster.initial_cluster()}",
                    f"--initial-advertise-peer-urls={member.peer_url}"],
                   check=True, capture_output=True)
    member.program = foreign.debians_etcd()
    member.spawn().insist("put", "a", "1")
    member.ctl("snapshot", "save", backup)  # commits its store
    member.stop(signum)
    member.program = ours
    expect(member.start().ctl("get", "a"), "a\n1\n")
    go_on(cluster)


def power_losses_lose_nothing(folder, rounds):
    """One WAL is slow; then that member, one more or all three lose power under load."""
    seed = int(fresh_seed()) if LONG else 1
    dice = random.Random(seed)
    cluster, disks = start_with_disks(folder, *QUICK_ELECTIONS, "--snapshot-count=100",
                                      "--backend-batch-interval=10ms", traced=True)
    load = Workload(cluster, seed=seed, pause_us=20000)
    for number in range(rounds):
        members = dice.sample(cluster.members, 3)
        disks[members[0]].slow(400)
        load.wait_for_progress(writes=dice.randint(20, 200))
        victims = members[:3 - number % 3]
        for member in victims:
            member.child.kill()
        with load.paused():
            for member in victims:
                disks[member].lose_power(dice.choice(("lost", "torn")), seed + number)
        cluster.start()
    load.wait_for_progress()
    print(f"# seed {seed}: {load.finish()}")


def median_put_ms(member):
    def put_ms():
        began = time.monotonic()
        member.ctl("put", "a", "1")
        return (time.monotonic() - began) * 1000
    return statistics.median(put_ms() for _ in range(41))


def the_median_is_as_without_the_slow_disk(folder):
    cluster, disks = start_with_disks(folder)
    for role, pick in (("leader", cluster.leader), ("follower", lambda: cluster.followers()[0])):
        member = pick()
        before = median_put_ms(member)
        disks[member].slow(400)
        during = median_put_ms(member)
        disks[member].quick()
        print(f"# a put at the {role}: {before:.0f} ms, with syncs of 400 ms {during:.0f} ms")
        expect(during < before + 200, True, "the median includes the sync")


def register(tap):
    tap.case("unsynced: clients do not wait for their member's sync",
             clients_do_not_wait_for_their_members_sync)
    tap.case("unsynced: a power loss above an overwritten entry",
             an_overwritten_entry_is_not_taken_for_committed)
    tap.case("unsynced: a change of members is checked against the confirmed one",
             a_change_is_checked_against_the_confirmed_one)
    tap.case("unsynced: power losses under load", power_losses_lose_nothing,
             size(gate=1, release=4, search=18))
    tap.long_case("unsynced: the median with syncs of 400 ms",
                  the_median_is_as_without_the_slow_disk)
    tap.long_case("unsynced: the last release opens what a power loss leaves",
                  the_last_release_opens_what_a_power_loss_leaves)
    for signum in (signal.SIGTERM, signal.SIGKILL):
        tap.long_case(f"unsynced: a term that etcd 3.4 left is ignored, after {signum.name}",
                      a_term_that_etcd_34_left_in_the_store_is_ignored, signum)
