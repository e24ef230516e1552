"""Elections that must happen, and elections that must not."""
import os
import subprocess
import time

import kinds
from bad_disk import fault, with_shim
from cluster import Cluster
from harness import BIN, expect, until
from raw import varint
from removal import LAX, SLOW_ELECTIONS, expect_stop, wal_holds
from unsynced import start_with_disks


def term_of(member):
    return until(member.status, f"the status of {member}")["raftTerm"]


@kinds.timing
def slow_disks_elect_and_keep_a_leader(folder):
    cluster, disks = start_with_disks(folder)
    old = cluster.leader()
    term = term_of(old)
    for disk in disks.values():
        disk.slow(1200)
    for _ in range(5):
        old.ctl("put", "a", "1")
    expect(term_of(old), term, "an election while the leader lives")
    began = time.monotonic()
    old.kill()
    new = cluster.leader()
    print(f"# a leader after {time.monotonic() - began:.1f} s and {term_of(new) - term} terms")
    term = term_of(new)
    for _ in range(5):
        new.ctl("put", "a", "2")
    expect(term_of(new), term, "an election while the new leader lives")


def a_port_that_is_away_deposes_no_leader(folder):
    # A sole member elects itself at once, and no election timer fires before the case ends.
    cluster = Cluster(folder, SLOW_ELECTIONS, LAX, size=1, proxied=True).start()
    leader = cluster[0]
    followers = [cluster.add().start() for _ in range(2)]
    term = term_of(leader)

    def streams():
        return [(m.log().count('"established TCP'), m.log().count('"lost TCP')) for m in followers]

    for _ in range(3):
        until(lambda: all(up - down >= 8 for up, down in streams()), "all streams are open")
        cluster.network.refuse(leader)
        cluster.network.reset(leader, dialled_by_it=False)
        for member in followers * 2:
            member.insist("put", "a", "1")
        cluster.network.listen(leader)
    expect([term_of(m) for m in cluster.members], [term] * 3)
    leader.kill()
    until(lambda: term_of(followers[0]) > term, "an early election", deadline_s=45)


@kinds.timing
def flaps_in_both_directions_cost_few_elections(folder):
    cluster = Cluster(folder, proxied=True).start()
    term = term_of(cluster.leader())
    for _ in range(10):
        leader = cluster.leader()
        lost = {m: m.log().count('"lost TCP') for m in cluster.others(leader)}
        cluster.network.refuse(leader)
        cluster.network.reset(leader)
        until(lambda lost=lost: all(m.log().count('"lost TCP') > n for m, n in lost.items()),
              "the followers lose their streams")
        cluster.network.listen(leader)
        leader.await_ticks(20)  # the longest election timeout
    elections = term_of(cluster.leader()) - term
    print(f"# {elections} elections in 10 flaps")
    expect(elections <= 3, True)


def in_background(member, *arguments):
    return subprocess.Popen([os.path.join(BIN, "etcd-ctl"), f"--endpoints={member.endpoint}",
                             *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def the_longest_log_misses_the_leaders_removal(folder):
    cluster = Cluster(folder, LAX, "--election-timeout=2000", size=4, proxied=True)
    for member in cluster.members:
        with_shim(member)
    leader = cluster.start().leader()
    longest, other, down = cluster.others(leader)
    entry = b"\x10\x01\x18" + varint(leader.id)
    down.kill()
    block = cluster.network.block
    # The read before the change needs the member's answer, but not its disk.
    with fault("hung-wal", longest):
        remove = in_background(leader, "member", "remove", leader.hex_id)
        until(lambda: wal_holds(leader, entry), f"{leader} has written the removal")
        block([(longest, leader)])
    with remove:
        until(lambda: wal_holds(longest, entry) and wal_holds(other, entry), "the removal arrives")
        block([(longest, leader), (leader, other)])
        with in_background(leader, "--command-timeout=1s", "put", "a", "one more"):
            until(lambda: wal_holds(longest, b"one more"), f"{longest} has the longest log")
            block([(leader, longest), (leader, other)])
            expect(remove.wait(), 0, "the status of member remove")
    cluster.isolate(leader)
    until(lambda: not (leader.status() or {"leader": 1}).get("leader"), f"{leader} steps down")
    end = leader.ticks() + 20  # what the leader has sent is lost, and so is what it has queued
    until(lambda: cluster.network.reset(leader) or leader.ticks() >= end, "an election timeout")
    cluster.isolate(longest)
    expect_stop(leader)  # it has told the other of the commit, and is refused
    cluster.network.reset(longest)
    expect(wal_holds(other, b"one more"), False, f"{other} has as long a log")
    cluster.heal()
    cluster.leader(among=[longest, other]).insist("put", "a", "2")


def register(tap):
    tap.long_case("elections: every sync takes 1.2 s", slow_disks_elect_and_keep_a_leader)
    tap.case("elections: none while the leader's port is away",
             a_port_that_is_away_deposes_no_leader)
    tap.long_case("elections: few when flaps reset the leader's own connections too",
                  flaps_in_both_directions_cost_few_elections)
    tap.long_case("elections: the longest log misses the removal of the leader of four",
                  the_longest_log_misses_the_leaders_removal)
