"""An empty store never passes for the data, and a forced member leaves no second cluster."""
import json
import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

from cluster import QUICK_ELECTIONS, READY, WITH_MAJORITY, Cluster, upstream
from disks import utl
from divergence import (DIVERGED, backup, cluster_with_a_backup, expect_aside, lineage, lineage_id,
                        mark, restore)
from harness import BIN, DEADLINE_S, expect, expect_in, tree, until
from ports import free_port
from recovery import LAX

FORCE = "--force-new-cluster"


def expect_finding(member, *texts):
    """Waits until doctor says all that about the member's lineage; it may be slow to answer."""
    def found():
        report = json.loads(member.cluster.ctl("doctor", "-w", "json").stdout)
        return any((f["check"], f.get("member")) == ("history", member.name) and
                   all(text in json.dumps(f) for text in texts) for f in report["findings"])
    until(found, f"doctor's finding about {member}: {texts}")


def expect_logged(member, text):
    until(lambda: text in member.log(), f"{member} logs {text}")


def holding(member):
    """A put that was repeated may have counted twice."""
    return f"revision {lineage(member)['header']['revision']} and 1 key"


def start_once_with(member, flag):
    flags = member.flags
    member.flags += (flag,)
    member.start().flags = flags
    return member


def founded(member):
    return Path(member.data, "member/founded")


# --- the first member of a grown cluster ----------------------------------------------------------

def grown(folder, *flags, others=None, size=3):
    cluster = Cluster(folder, LAX, *flags, size=1)
    first = cluster[0]
    first.initial_cluster = cluster.initial_cluster()
    first.start().insist("put", "a", "real")
    until(founded(first).exists, "the record of the founding")
    for _ in range(size - 1):
        cluster.add(program=others).start()
    until(lambda: not founded(first).exists(), "the record ends with the first addition")
    return cluster, first


def wipe(member):
    member.kill()
    shutil.rmtree(member.data)


def the_first_member_is_wiped(folder):
    cluster, first = grown(folder, *QUICK_ELECTIONS)
    lineage_id(*cluster.members)
    wipe(first)
    expect_aside(first.spawn(), "refounded")
    expect(cluster[1].insist("get", "a"), "a\nreal\n")
    expect_logged(first, f'"remote-peer-data":"{holding(cluster[1])}"')
    expect_finding(first, "the leader of a larger cluster lists it", "cluster-state=existing")
    for member in cluster.members:
        member.kill()
    expect_aside(first.spawn(), "refounded")  # it remembers without the others
    first.kill()
    start_once_with(first, FORCE).insist("put", "a", "new")
    until(lambda: mark(first) is None and not founded(first).exists(), "the marks are removed")
    lineage_id(first)
    first.kill()
    cluster.start()
    until(lambda: first.metric("etcd_server_other_history_peers") == 1, "the metric")
    expect(first.insist("get", "a"), "a\nnew\n")


def the_first_of_two_is_wiped(folder, others=lambda: None):
    """The other cannot lead. The way out is the one that the log advises."""
    cluster, first = grown(folder, *QUICK_ELECTIONS, others=others(), size=2)
    second = cluster[1]
    second.insist("get", "a")
    wipe(first)
    second.kill()
    second.spawn()
    expect_logged(first.spawn(), "a member of a larger cluster calls it")
    until(lambda: DIVERGED in lineage(first).get("errors", ()) and
          first.refuses_json(), "it refuses clients")
    expect(mark(first), None)
    first.kill()
    second.kill()
    expect(start_once_with(second, FORCE).insist("get", "a"), "a\nreal\n")


def the_wiped_first_member_is_forced(folder):
    cluster, first = grown(folder, *QUICK_ELECTIONS)
    wipe(first)
    first.flags += (FORCE,)
    expect_aside(first.spawn(), "refounded")
    expect(cluster[1].insist("get", "a"), "a\nreal\n")


def the_second_is_wiped(folder):
    """Its --initial-cluster is from before the third member."""
    cluster, first = grown(folder, *QUICK_ELECTIONS)
    second = cluster[1]
    first.insist("get", "a")
    wipe(second)
    second.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in (first, second))
    expect(second.spawn().child.wait(DEADLINE_S), 1)
    expect_in("has already been bootstrapped", second.log())


def cover(member):
    """Its volume appears while it runs."""
    os.rename(member.data, f"{member.data}.beneath")
    os.rename(f"{member.data}.volume", member.data)


def expect_end_for_the_volume(member):
    expect(member.child.wait(DEADLINE_S), 1)
    expect_in("has appeared after the start", member.log())


def its_volume_is_late(folder):
    _, first = grown(folder, *QUICK_ELECTIONS)
    first.kill()
    os.rename(first.data, f"{first.data}.volume")
    expect_aside(first.spawn(), "refounded")
    cover(first)
    expect_end_for_the_volume(first)
    expect(first.start().insist("get", "a"), "a\nreal\n")


def it_never_serves(folder, others):
    """It leads at first, so the others need an election. They must call while it listens."""
    cluster, first = grown(folder, others=others())
    cluster.make_leader(first)
    for _ in range(7):
        wipe(first)
        expect_aside(first.spawn(), "refounded")
        expect((READY in first.log(), "became leader" in first.log()), (False, False))
    expect(holding(cluster[1]) in first.log(), others() is None, "the leader's data is known")
    cluster[1].insist("member", "remove", first.hex_id)
    wipe(first)
    cluster[1].insist("member", "add", first.name, f"--peer-urls={first.peer_url}")
    first.initial_cluster, first.state = None, "existing"
    expect(first.start().insist("get", "a"), "a\nreal\n")


def it_awaits_a_silent_caller(folder):
    """The heartbeat interval leaves this case time to connect."""
    port = free_port()
    member = Cluster(folder, "--heartbeat-interval=1000", "--election-timeout=50000",
                     f"--listen-metrics-urls=http://127.0.0.1:{port}", size=1)[0].spawn()
    expect_logged(member, "serving peer traffic")
    with socket.create_connection(("127.0.0.1", member.peer_port), DEADLINE_S):
        until(lambda: re.search(r"tick_late_seconds_count [5-9]",
                                member.http("/metrics", port=port)[2]), "five ticks")
        expect("became leader" in member.log(), False)
    member.wait_ready()


def the_others_return_later(folder, established):
    cluster, first = grown(folder)
    lineage_id(*cluster.members)
    for member in cluster.members:
        member.stop()
    os.rename(first.data, f"{folder}/volume")
    first.start()
    for _ in range(40):  # more entries than the others have
        first.insist("put", "a", "new")
    lineage_id(first)
    if established:
        first.kill()
        founded(first).write_text(f"{int(founded(first).read_text()) - 60000}\n")
    cluster.start()
    if not established:
        expect_aside(first, "refounded")
        cluster.leader(cluster.members[1:])
        expect_finding(first, "started on an empty or outdated directory")
        expect(cluster.ctl("backup", f"{folder}/backups").returncode, 0, "a backup of the others")
        first.kill()
        for part in ("member/snap", "member/wal"):  # the marks stay
            shutil.rmtree(f"{first.data}/{part}")
            os.rename(f"{folder}/volume/{part}", f"{first.data}/{part}")
        expect(first.start().insist("get", "a"), "a\nreal\n")
        lineage_id(*cluster.members)
        expect((mark(first), founded(first).exists()), (None, False))
        return
    expect_logged(first, "both accept writes")
    expect((first.metric("etcd_server_other_history_peers"), mark(first)), (1, None))
    expect_finding(first, "both accept writes")
    expect([m.insist("get", "a") for m in cluster[:2]], ["a\nnew\n", "a\nreal\n"])
    apart = f"{first.endpoint}: it has the cluster's ID"
    expect_in(apart, cluster.ctl("backup", folder).stderr)
    done = cluster[1].ctl("backup", f"{folder}/backups", check=False)
    expect((done.returncode, apart in done.stderr), (0, True), done.stderr)

    first.stop()
    first.peer_port = free_port()  # so that it does not learn of the others
    expect_finding(first.start(), "belongs to lineage")

    for _ in range(60):  # once neither side lists the other, the one with more entries counts
        cluster[1].insist("put", "a", "real")
    cluster[1].insist("member", "remove", first.hex_id)
    until(lambda: all(first.hex_id not in m.insist("member", "list") for m in cluster[1:]),
          "the removal")
    expect_in(apart, cluster.ctl("backup", folder).stderr)


# --- a majority that returns empty ----------------------------------------------------------------

def two_return_empty(folder, way_out):
    cluster, _ = cluster_with_a_backup(folder)
    lineage_id(*cluster.members)
    *empty, survivor = cluster.members
    for member in cluster.members:
        member.stop()
    for member in empty:
        os.rename(member.data, f"{member.data}.volume")
        member.env |= WITH_MAJORITY
        member.spawn()
    lineage_id(*empty)
    expect_aside(survivor.spawn(), "history")
    data = holding(survivor)
    for member in empty:
        until(lambda m=member: DIVERGED in lineage(m).get("errors", ()) and
              m.refuses_json(), f"{member} stops")
        expect_logged(member, f'"remote-peer-data":"{data}"')
    expect_finding(empty[0], "keep the peer's data directory")
    advice = "keep this member's data directory; first stop the empty members"
    expect_finding(survivor, advice,
                   f"has {data}, and a peer of another lineage has revision 1 and 0 keys")
    expect_logged(survivor, advice)
    way_out(survivor, empty)


def the_volumes_return(survivor, empty):
    for member in empty:
        wipe(member)
        os.rename(f"{member.data}.volume", member.data)
    for member in survivor.cluster.start().members:
        expect(member.insist("get", "a"), "a\nlost\n")
    until(lambda: mark(survivor) is None, "the mark is removed")


def the_volumes_appear(survivor, empty):
    for member in empty:
        cover(member)
    for member in empty:
        expect_end_for_the_volume(member)
    for member in survivor.cluster.start().members:
        expect(member.insist("get", "a"), "a\nlost\n")


def the_survivor_is_forced(survivor, empty):
    survivor.kill()
    expect(start_once_with(survivor, FORCE).insist("get", "a"), "a\nlost\n")
    until(lambda: mark(survivor) is None, "the mark is removed")
    survivor.await_ticks(70)
    for member in empty:
        until(lambda m=member: DIVERGED in lineage(m).get("errors", ()), f"{member} stays aside")


def the_survivor_is_stopped(survivor, empty):
    survivor.kill()
    empty[0].await_ticks(100)
    expect_in(DIVERGED, lineage(empty[0]).get("errors", ()))  # it may only be restarting
    for member in empty:
        expect(member.insist("get", "a"), "")
    utl("snapshot", "save", f"{survivor.folder}/aside.db", f"--data-dir={survivor.data}")


def all_founders_return_empty(folder, *flags):
    """They do not list the added member, which lacks the last write."""
    cluster = Cluster(folder, LAX, "--initial-election-tick-advance=false", *flags).start()
    founders = list(cluster.members)
    for member in founders:
        member.initial_cluster = cluster.initial_cluster()
    added = cluster.add().start()
    added.insist("put", "a", "outdated")
    added.stop()
    founders[0].insist("put", "a", "lost")
    for member in founders:
        member.kill()
        os.rename(member.data, f"{member.data}.volume")
    added.spawn()
    for member in [m.spawn() for m in founders]:
        until(lambda m=member: DIVERGED in lineage(m).get("errors", ()), f"{member} stops")
    expect_logged(founders[0], "check --data-dir and its volume")
    founders[0].await_ticks(40)
    expect([m.name for m in cluster.members if "became leader" in m.log()], [])
    the_volumes_appear(added, founders)


# --- a forced copy --------------------------------------------------------------------------------

def a_forced_copy_without_its_lineage(folder, *flags):
    cluster, _ = cluster_with_a_backup(folder)
    lineage_id(*cluster.members)
    *removed, forced = cluster.members
    for member in cluster.members:
        member.stop()
        member.flags += flags
    os.remove(f"{forced.data}/member/history")
    lineage_id(start_once_with(forced, FORCE))
    forced.kill()
    forced.start()
    for member in [m.spawn() for m in removed]:
        until(lambda m=member: not m.running, f"{member} exits")
        expect_in("permanently removed from the cluster", member.log())
        expect(os.listdir(member.data), ["member"])
    expect(forced.insist("get", "a"), "a\nlost\n")
    expect(len(forced.insist("member", "list").splitlines()), 1)


def the_removed_acknowledge_nothing_while_they_stop(folder):
    """They are a majority of their own list. A third refusal shows that one has arrived."""
    cluster = Cluster(folder).start()
    leader = cluster.leader()
    forced = cluster.others(leader)[0]
    refusal = f'"remote-peer-id-from":"{leader.hex_id}"'
    forced.insist("put", "a", "kept")
    forced.kill()
    start_once_with(forced, FORCE)
    until(lambda: forced.log().count(refusal) > 2 or not leader.running, "the refusals")
    expect(leader.ctl("put", "a", "lost", "--command-timeout=1s", check=False).stdout, "")
    until(lambda: not leader.running, f"{leader} exits")


def the_removed_are_restored_beside_a_forced_member(folder):
    cluster, path = cluster_with_a_backup(folder)
    lineage_id(*cluster.members)
    *removed, forced = cluster.members
    for member in cluster.members:
        member.stop()
    start_once_with(forced, FORCE)
    plain = removed[1].flags
    removed[1].flags += ("--auto-rejoin",)
    for member in removed:
        restore(member, path)
        expect(member.spawn().child.wait(DEADLINE_S), 1)
        expect_in("stop the members of the old one", member.log())
    removed[1].flags = plain
    forced.kill()
    lineage_id(*[member.spawn() for member in removed])
    forced.start()  # now it is a stray, and closes nothing
    for member in cluster.members:
        until(lambda m=member: m.metric("etcd_server_other_history_peers") == 1, "the metric")
    expect(removed[0].insist("get", "a"), "a\nold\n")


# --- an unfinished restore ------------------------------------------------------------------------

def a_restore_is_killed(folder, signum):
    """It has not read a byte of the snapshot yet."""
    member = Cluster(folder, *QUICK_ELECTIONS, size=1).start()[0]
    member.insist("put", "a", "saved")
    path = backup(member)
    wipe(member)
    restore = ("snapshot", "restore", f"--data-dir={member.data}")
    with subprocess.Popen([f"{BIN}/etcd-utl", *restore, "-"], stdin=subprocess.PIPE) as job:
        until(Path(member.data, "member.restore/snap").exists, "the mark")
        job.send_signal(signum)
        expect(job.wait(DEADLINE_S), -signum)
    utl(*restore, f"{folder}/mistyped.db", status=1)
    before = tree(member.data)
    expect_in("has not finished", member.fails()[1])
    expect(tree(member.data), before)
    utl(*restore, path)
    expect(member.start().insist("get", "a"), "a\nsaved\n")
    lineage_id(member)
    expect((os.listdir(member.data), founded(member).exists()), (["member"], False))


def register(tap):
    tap.case("empty: a restore is killed", a_restore_is_killed, signal.SIGKILL)
    tap.long_case("empty: a restore is ended in its input", a_restore_is_killed, signal.SIGTERM)
    tap.case("empty: the first member of a grown cluster is wiped", the_first_member_is_wiped)
    tap.case("empty: the wiped first member is forced", the_wiped_first_member_is_forced)
    tap.case("empty: the volume of the first member is late", its_volume_is_late)
    tap.case("empty: two return empty, then their volumes", two_return_empty, the_volumes_return)
    tap.case("empty: a forced copy stops the others", a_forced_copy_without_its_lineage)
    tap.case("empty: the removed acknowledge nothing",
             the_removed_acknowledge_nothing_while_they_stop)
    tap.case("empty: the second member of a grown cluster is wiped", the_second_is_wiped)
    tap.case("empty: the first of two is wiped", the_first_of_two_is_wiped)
    tap.case("empty: a forced member stops a restore of the others",
             the_removed_are_restored_beside_a_forced_member)
    for name, *case in (
            ("the first of two is wiped beside upstream's", the_first_of_two_is_wiped, upstream),
            ("the wiped first member never serves", it_never_serves, lambda: None),
            ("nor beside upstream's members", it_never_serves, upstream),
            ("a founder awaits a caller that has only connected", it_awaits_a_silent_caller),
            ("a young founder yields in spite of writes", the_others_return_later, False),
            ("an established founder only reports", the_others_return_later, True),
            ("two run beneath their volumes", two_return_empty, the_volumes_appear),
            ("two return empty, and the third is forced", two_return_empty, the_survivor_is_forced),
            ("two return empty, and the third leaves", two_return_empty, the_survivor_is_stopped),
            ("all founders return empty", all_founders_return_empty),
            ("all founders return to the lobby", all_founders_return_empty, "--auto-rejoin"),
            ("the removed do not rejoin", a_forced_copy_without_its_lineage, "--auto-rejoin")):
        tap.long_case(f"empty: {name}", *case)
