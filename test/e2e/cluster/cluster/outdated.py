"""Starts from files that a crash, a copy or a rollback has left behind the cluster's state."""
import base64
import glob
import json
import os
import shutil
import struct
import urllib.request

from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, last_release, upstream
from corrections import corrects, judge
from divergence import expect_aside, mark, start
from harness import DEADLINE_S, SERVER, expect, expect_in, until
from ports import free_port
from recovery import LAX


def segments(member):
    return sorted(glob.glob(os.path.join(member.data, "member/wal/*.wal")))


def put_keys(member, prefix, count):
    def put(body):
        try:
            return urllib.request.urlopen(f"http://{member.endpoint}/v3/kv/put", body,
                                          timeout=DEADLINE_S).read()
        except OSError:
            return None
    for number in range(count):
        key = base64.b64encode(f"{prefix}{number}".encode()).decode()
        until(lambda k=key: put(json.dumps({"key": k}).encode()), f"a put at {member}")


def end_wal_after_last(member, text):
    """Leaves of the WAL what a kill would, after the write of the last record with that text."""
    with open(segments(member)[-1], "r+b") as segment:
        data, offset, end = segment.read(1 << 20), 0, None
        while word := struct.unpack_from("<Q", data, offset)[0]:
            size = 8 + (word & (1 << 56) - 1) + (word >> 56 & 7)
            offset += size
            end = offset if text in data[offset - size:offset] else end
        segment.seek(end)
        segment.write(bytes(offset - end))


@corrects("A minority can elect a leader")
def two_of_five_elect_no_leader(folder, program=None):
    """`torn` has two promotions in its WAL, but not their commit. `behind` lacks a later put."""
    cluster = Cluster(folder, LAX, "--max-learners=2", "--pre-vote=false",
                      programs=[SERVER, program() if program else SERVER, None]).start()
    first, behind, torn = cluster.members
    granted = f"received MsgVoteResp from {behind.hex_id}"
    cluster.make_leader(first)
    learners = [cluster.add(learner=True, program=SERVER).start() for _ in range(2)]
    cluster.expect_equal_hashes()
    torn.stop()
    store, saved = os.path.join(torn.data, "member/snap"), os.path.join(folder, "snap")
    shutil.copytree(store, saved)
    for learner in learners:
        first.insist("member", "promote", learner.hex_id)
    behind.stop()
    first.insist("put", "a", "acknowledged")
    torn.start().kill()
    shutil.rmtree(store)
    shutil.copytree(saved, store)
    end_wal_after_last(torn, b'"isPromote":true')
    for member in cluster.others(behind, torn):
        member.pause()
    behind.flags += ("--election-timeout=50000", "--initial-election-tick-advance=false")
    torn.flags += QUICK_ELECTIONS
    behind.spawn()
    torn.spawn()
    until(lambda: torn.log().count(granted) > 1 or "became leader" in torn.log(), "two elections")
    judge("became leader" in torn.log(), False, "two of five voters elect a leader")
    torn.kill()
    torn.flags = torn.flags[:-len(QUICK_ELECTIONS)]
    behind.kill()
    behind.flags = behind.flags[:-2]
    for member in cluster.others(behind, torn):
        member.resume()
    expect(cluster.start()[2].insist("get", "a", "--print-value-only"), "acknowledged\n")
    cluster.expect_equal_hashes()


@corrects("A new member that loses its WAL")
def a_new_member_does_not_forget_that_it_served(folder):
    member = Cluster(folder, "--backend-batch-interval=1h", size=1).start()[0]
    member.insist("put", "a", "1")
    member.kill()
    shutil.rmtree(os.path.join(member.data, "member/wal"))
    member.spawn()
    until(lambda: not member.running or "ready to serve" in member.log(), "the start's outcome")
    if member.running:
        judge(member.insist("get", "a"), "a\n1\n", "the key")
    expect_in("If the WAL is lost", member.log())


@corrects("A purged WAL segment")
def purged_segments_come_back(folder):
    """The segment gets the name of a later one, which saves writing those in between."""
    member = Cluster(folder, size=1).start()[0]
    segment, = segments(member)
    wal = os.path.dirname(segment)
    member.stop()
    with open(segment, "rb") as source:
        early = source.read(1 << 16)
    member.start().insist("put", "a", "1")
    member.kill()
    os.rename(segment, os.path.join(wal, f"{5:016x}-{0:016x}.wal"))
    member.start().kill()
    for number in (2, 4):
        with open(os.path.join(wal, f"{number:016x}-{0:016x}.wal"), "wb") as stray:
            stray.write(early)
        member.spawn()
        until(lambda: not member.running or "ready to serve" in member.log(), "the start's outcome")
        judge(not member.running and "crc mismatch" in member.log(), False, "a refused start")
        expect(member.running, True, member.log())
        expect(member.insist("get", "a", "--print-value-only"), "1\n")
        expect_in("ignoring old WAL segments before a gap", member.log())
        member.kill()


def save_volumes(members):
    for member in members:
        shutil.copytree(member.data, member.data + ".saved", copy_function=copy_used)


def copy_used(source, target):
    """Leaves out the reserved space."""
    with open(source, "rb") as old, open(target, "wb") as new:
        new.write(old.read(4 << 20))


@corrects("After most volumes are rolled back")
def a_snapshot_spares_the_last_copy(folder, restarted):
    """If the cluster was `restarted` after the copy, both branches begin a term at one index."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS).start()
    *rewound, ahead = cluster.members
    cluster.expect_equal_hashes()
    for member in cluster.members if restarted else rewound:
        member.kill() if restarted else member.pause()
    save_volumes(rewound)
    for member in () if restarted else rewound:
        member.resume()
    cluster.start()
    ahead.insist("put", "only", "copy")
    ahead.stop()
    for member in rewound:
        member.kill()
    for member in rewound:
        shutil.rmtree(member.data)
        os.rename(member.data + ".saved", member.data)
    start(*rewound)
    put_keys(rewound[0], "new", SNAPSHOT_LAG)
    ahead.spawn()
    until(lambda: mark(ahead) or "applied snapshot" in ahead.log(), "the snapshot's outcome")
    judge("applied snapshot" in ahead.log(), False, "the snapshot has replaced the store")
    expect_aside(ahead, "data")
    expect_in("they have committed different entries", ahead.log())
    rewound[0].insist("put", "still", "serving")
    ahead.stop()
    with open(os.path.join(ahead.data, "member/snap/db"), "rb") as store:
        expect(b"only" in store.read(), True, "the store has the write")


def snapshots_pass_between_programs(folder, program):
    """The other program gets terms in a message, and sends a snapshot without."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS,
                      programs=[None, program(), None]).start()
    ours, other, third = cluster.members
    for sender, receiver in ((ours, other), (other, third), (third, ours)):
        receiver.stop()
        cluster.make_leader(sender)
        put_keys(sender, receiver.name, 2 * SNAPSHOT_LAG)
        receiver.start()
        cluster.expect_equal_hashes()
        expect_in("applied snapshot", receiver.log())
        expect(mark(receiver), None)


def a_forced_start_forgets_what_it_replaces(folder: str) -> None:
    """The removal, of a later term, replaces a change whose commit the survivor has not written."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS, "--pre-vote=false",
                      size=2).start()
    survivor, lost = cluster.members
    survivor.stop()
    store, saved = os.path.join(survivor.data, "member/snap"), os.path.join(folder, "snap")
    shutil.copytree(store, saved)
    url = f"http://127.0.0.1:{free_port()}"
    survivor.start().insist("member", "update", lost.hex_id, f"--peer-urls={lost.peer_url},{url}")
    lost.kill()
    survivor.kill()
    shutil.rmtree(store)
    shutil.copytree(saved, store)
    end_wal_after_last(survivor, url.encode())
    survivor.spawn()
    until(lambda: survivor.log().count("became candidate") > 1, "two elections")
    survivor.stop()
    cluster.members.remove(lost)
    survivor.flags += ("--force-new-cluster",)
    survivor.start()
    joiner = cluster.add(learner=True).start()
    cluster.expect_equal_hashes()
    joiner.stop()
    put_keys(survivor, "new", SNAPSHOT_LAG)
    joiner.spawn()
    until(lambda: mark(joiner) or "applied snapshot" in joiner.log(), "the snapshot's outcome")
    expect(mark(joiner), None, "a healthy follower has stepped aside")
    cluster.expect_equal_hashes()


def register(tap):
    tap.case("outdated: a forced start forgets what it replaces",
             a_forced_start_forgets_what_it_replaces)
    tap.long_case("outdated: two of five voters elect no leader", two_of_five_elect_no_leader)
    tap.long_case("outdated: two of five, of which one is upstream's", two_of_five_elect_no_leader,
                  upstream)
    tap.case("outdated: a new member does not forget that it served",
             a_new_member_does_not_forget_that_it_served)
    tap.case("outdated: purged segments come back", purged_segments_come_back)
    tap.case("outdated: a snapshot spares the last copy", a_snapshot_spares_the_last_copy, False)
    tap.long_case("outdated: a snapshot spares it after a restart", a_snapshot_spares_the_last_copy,
                  True)
    tap.long_case("outdated: snapshots pass to and from upstream", snapshots_pass_between_programs,
                  upstream)
    tap.long_case("outdated: snapshots pass to and from the last release",
                  snapshots_pass_between_programs, last_release)
