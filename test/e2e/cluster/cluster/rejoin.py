"""--auto-rejoin: the three causes, each refusal, and kills of either side at each step."""
import contextlib
import glob
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path

from cluster import (EARLY_SNAPSHOTS, QUICK_ELECTIONS, READY, SNAPSHOT_LAG, Cluster, last_release,
                     upstream)
from disks import utl, volume
from divergence import (backup, changed_leader, cluster_with_a_backup, expect_aside, lineage_id,
                        restore, start)
from harness import expect, expect_in, tree, until
from ports import free_ports
from workload import Workload

FLAG = "--auto-rejoin"
JOINS = "auto-rejoin: joining the cluster"
PATIENT_TICKS = 70  # seven election timeouts; a replacement begins after three


def started(folder, *flags, **options):
    cluster = Cluster(folder, FLAG, *QUICK_ELECTIONS, *flags, **options).start()
    cluster[0].insist("put", "key", "value")
    for member in cluster.members:  # nobody can join a restore of a backup that lacks it
        until(member.has_cluster_version, "the cluster's version")
    return cluster


def listed(member):
    """Returns name -> (ID, is a learner), as the member sees it."""
    found = json.loads(member.insist("member", "list", "-w", "json"))["members"]
    return {m.get("name"): (m["ID"], m.get("isLearner", False)) for m in found}


def wipe(member):
    """Kills the member and deletes its data; returns its ID."""
    old = member.id
    member.kill()
    shutil.rmtree(member.data)
    return old


def expect_back(cluster, member, old, learner=False):
    """Waits until the running member serves the cluster's data under a new ID."""
    member.wait_ready().known_id = None
    assert member.id != old, f"{member} is back under its old ID"
    witness = cluster.others(member)[0]
    expect(listed(witness)[member.name], (member.id, learner))
    expect(len(listed(witness)), len(cluster.members))
    if not learner:
        expect(member.insist("get", "key"), "key\nvalue\n")
        cluster.expect_equal_hashes()


def waits_for(member, reason):
    line = f'"msg":"auto-rejoin: waiting","reason":"{reason}"'
    until(lambda: line in member.log() or not member.running, f"{member} logs {line}")
    expect_in(line, member.log())


def expect_idle(member):
    """The member runs, but has written nothing and serves nobody."""
    expect((member.running, tree(member.data), READY in member.log()), (True, {}, False))
    expect(member.ctl("get", "key", "--consistency=s", "--dial-timeout=200ms",
                      "--command-timeout=200ms", check=False).stdout, "")


def await_requests(member, count):
    """Waits until the member has polled the others `count` times more, by the kernel's counters."""
    sent = {}

    def total():
        sockets = subprocess.check_output(["ss", "-HOtinp", "state", "established"], text=True)
        for line in sockets.splitlines():
            if found := re.search(rf"(\S+ +\S+) +users:.*pid={member.child.pid},"
                                  r".*data_segs_out:(\d+)", line):
                sent[found[1]] = int(found[2])
        return sum(sent.values())

    end = total() + count
    until(lambda: total() >= end, f"{count} requests of {member}", pause_s=0.5)


def stays(member, reason, requests=60):
    """Waits for the reason, and then for the timers that could lead to a replacement."""
    waits_for(member, reason)
    if reason in ("silent", "other_flags", "no_leader"):
        await_requests(member, requests)
    else:
        others = member.cluster.others(member)
        clocks = [member.cluster.leader(among=others), *others]
        next(m for m in clocks if m.ticks()).await_ticks(PATIENT_TICKS)  # upstream counts none
    expect_idle(member)


# --- the causes -----------------------------------------------------------------------------------

def wiped(folder, *flags):
    cluster = started(folder, *flags)
    member = cluster.followers()[0]
    for i in range(SNAPSHOT_LAG if flags else 0):
        member.insist("put", f"k{i}", "v")
    old = wipe(member)
    expect_back(cluster, member.spawn(), old)
    expect(os.listdir(member.data), ["member"])
    member.stop()
    expect_back(cluster, member.spawn(), old)


def no_write_fails(folder):
    cluster = Cluster(folder, FLAG).start()
    load = Workload(cluster)
    load.wait_for_progress()
    member = cluster.followers()[0]
    old = wipe(member)
    member.spawn().wait_ready().known_id = None
    load.wait_for_progress()
    print(f"# {load.finish()}")
    assert member.id != old
    gone = str(cluster.members.index(member))
    lines = [line.split() for line in Path(load.journal).read_text().splitlines()]
    # Writers with an even number give up after 250 ms, which a busy machine may take.
    puts = [p for p in lines if p[0] == "put" and p[1] != gone and int(p[5].split(".")[1]) % 2]
    expect((len(puts) > 20, [p for p in puts if p[-1] == "0"]), (True, []), "failed puts")


def the_leader_is_wiped(folder):
    cluster = started(folder)
    for member in cluster.members:
        member.state = "existing"
    for _ in cluster.members:  # in the end, none has the ID of --initial-cluster
        member = next(m for m in cluster.members if JOINS not in m.whole_log())
        cluster.make_leader(member)
        old = wipe(member)
        expect_back(cluster, member.spawn(), old)


def damage(wal_dir):
    segment = sorted(glob.glob(f"{wal_dir}/*.wal"))[0]
    with open(segment, "r+b") as file:
        at = file.read(1 << 20).index(b"value")
        file.seek(at)
        file.write(b"VALUE")


def damaged_wal(folder, apart):
    cluster = Cluster(folder, FLAG, *QUICK_ELECTIONS)
    member = cluster[2]
    wal_dir = f"{member.folder}/wal" if apart else f"{member.data}/member/wal"
    member.flags += (f"--wal-dir={wal_dir}",) * apart
    cluster.start()[0].insist("put", "key", "value")
    member.insist("put", "later", "entry")
    old = member.id
    member.stop()
    damage(wal_dir)
    before = tree(f"{member.data}/member")
    segments = {name: content for name, content in tree(wal_dir).items() if name.endswith(".wal")}
    expect_back(cluster, member.spawn(), old)
    expect_in("crc mismatch", member.log())
    expect("replace this one" in member.log(), False, "advice for an operator")
    kept = tree(f"{member.data}/member.replaced.1")
    for name in [name for name in before if name.endswith((".wal", "snap/db"))]:
        expect(kept[name], before[name], name)
    for name in segments if apart else ():
        expect(tree(wal_dir)[f"{name}.replaced.1"], segments[name], name)
    member.stop()
    expect([line for line in member.start().log().splitlines() if ".replaced." in line], [])


def one_of_two_volumes(folder, lost):
    cluster = Cluster(folder, FLAG, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS, "--max-wals=1")
    member = cluster[2]
    member.flags += (f"--wal-dir={member.folder}/wal",)
    cluster.start()[0].insist("put", "key", "value")
    member.insist("get", "key")
    old = member.id
    member.stop()
    shutil.rmtree(f"{member.folder}/{lost}")
    member.spawn().wait_ready()
    expect(member.insist("get", "key"), "key\nvalue\n")
    if lost == "wal":
        expect_in("the store has data, but there is no WAL", member.log())
        expect_back(cluster, member, old)


def rolled_back(folder):
    """The volume returns to an earlier state, which only the leader can tell."""
    cluster = Cluster(folder, FLAG).start()
    member = cluster.followers()[0]
    old = member.id
    member.stop()
    shutil.copytree(member.data, f"{folder}/earlier")
    member.start().insist("put", "key", "value")
    member.insist("put", "later", "entry")
    wipe(member)
    os.rename(f"{folder}/earlier", member.data)
    until(lambda: not member.running, f"{member.spawn()} ends")
    expect((member.child.returncode, "this member has lost data" in member.log()), (1, True))
    expect_back(cluster, member.spawn(), old)


def a_ticket_does_not_outlast_a_forced_start(folder):
    """The majority is lost while the survivor is being replaced."""
    cluster = started(folder)
    survivor = cluster[0]
    ticket = f"voter {survivor.id:016x}\n"
    for member in cluster.members:
        member.kill()
    Path(survivor.data, "member/rejoin").write_text(ticket)
    waits_for(survivor.spawn(), "silent")
    survivor.kill()
    flags = survivor.flags
    for extra in (("--force-new-cluster",), ()):
        survivor.flags = (*flags, *extra)
        until(lambda: READY in survivor.log() or "auto-rejoin: waiting" in survivor.log(),
              f"{survivor.spawn()} serves or waits")
        expect(READY in survivor.log(), True, "it serves")
        expect(survivor.insist("get", "key"), "key\nvalue\n")
        survivor.stop()


def diverged(folder):
    """It is found out while it runs, and no supervisor restarts it."""
    cluster, changed = changed_leader(folder, FLAG)
    old = changed.id
    for member in cluster.members:
        member.spawn()
    until(lambda: READY in changed.log().partition(JOINS)[2], f"{changed} serves again")
    cluster[1].insist("put", "key", "value")
    expect_back(cluster, changed, old)
    expect(changed.insist("get", "a"), "a\nright-value\n")
    expect(b"wrong-value" in Path(changed.data, "member.replaced.1/snap/db").read_bytes(), True)
    expect(changed.stop(), -signal.SIGTERM)


def after_a_restore(folder, size, state):
    """The others have been waiting since before the restore, and one of them is late."""
    cluster = started(folder, size=size)
    restored, *early, late = cluster.members
    path = backup(restored)
    for member in cluster.others(restored):
        wipe(member)
        member.state = state
    for member in [m.spawn() for m in early]:
        waits_for(member, "no_leader")
    restore(restored, path)
    restored.spawn()
    until(lambda: "starting a new election" in restored.log(), f"{restored} campaigns")
    for member in early:
        stays(member, "silent")
    late.spawn()
    for member in cluster.members:
        expect(member.wait_ready().insist("get", "key"), "key\nvalue\n")


def killed_after_joining_a_restored_member(folder):
    """No election has reached it, and its flags would found a cluster with the same IDs."""
    cluster = started(folder, size=2)
    restored, joiner = cluster.members
    path, flags = backup(restored), restored.flags
    wipe(joiner)
    restore(restored, path)
    restored.flags += ("--election-timeout=50000", "--initial-election-tick-advance=false")
    restored.spawn().flags = flags
    joiner.spawn()
    until(lambda: "became follower" in joiner.log(), f"{joiner} joins")
    for member in cluster.members:
        member.kill()
    expect(cluster.start()[1].insist("get", "key"), "key\nvalue\n")


def a_restore_into_a_waiting_member(folder):
    cluster = started(folder)
    member, path = cluster[0], backup(cluster[0])
    for each in cluster.members:
        wipe(each)
    waits_for(member.spawn(), "silent")
    os.makedirs(f"{member.data}/member.restore")
    waits_for(member, "restore")
    for other in [m.spawn() for m in cluster[1:]]:
        stays(other, "silent", requests=10)
    utl("snapshot", "restore", "--bump-revision=0", path, f"--name={member.name}",
        f"--data-dir={member.data}",
        f"--initial-cluster={cluster.initial_cluster()}",
        f"--initial-advertise-peer-urls={member.peer_url}")
    for each in cluster.members:
        expect(each.wait_ready().insist("get", "key"), "key\nvalue\n")


def a_restore_replaces_the_data_of_a_waiting_member(folder):
    cluster = started(folder, size=2)
    member, other = cluster.members
    lineage_id(member)
    path, ticket = backup(member), f"voter {member.id:016x}\n"
    member.kill()
    restore(other, path)
    Path(member.data, "member/rejoin").write_text(ticket)
    waits_for(member.spawn(), "silent")
    os.rename(f"{member.data}/member", f"{folder}/old")
    utl("snapshot", "restore", "--bump-revision=0", path, f"--name={member.name}",
        f"--data-dir={member.data}",
        f"--initial-cluster={cluster.initial_cluster()}",
        f"--initial-advertise-peer-urls={member.peer_url}")
    other.spawn()
    supervise(member)
    expect((member.insist("get", "key"), os.listdir(member.data)), ("key\nvalue\n", ["member"]))


def unmount(member):
    old = member.id
    member.kill()
    os.rename(member.data, f"{member.folder}/volume")
    return old


def supervise(member):
    until(lambda: READY in (member if member.running else member.spawn()).log(), f"{member} serves")


def two_volumes_are_late(folder, *flags):
    cluster = started(folder, *flags)
    before = listed(cluster[0])
    for member in cluster[1:]:
        unmount(member)
    for member in [m.spawn() for m in cluster[1:]]:
        waits_for(member, "no_leader")
    for member in cluster[1:]:
        member.pause()  # or the first could help to replace the second
    for member in cluster[1:]:
        os.rename(f"{member.folder}/volume", member.data)
        member.resume()
    for member in cluster[1:]:
        supervise(member.wait_ready() if flags else member)
        expect(member.insist("get", "key"), "key\nvalue\n")
    expect(listed(cluster[0]), before)


def once_without_the_volume(folder, restarted):
    cluster = started(folder)
    member = cluster[2]
    old = unmount(member)
    expect_back(cluster, member.spawn(), old)
    old = member.id
    if restarted:
        member.kill()
    os.rename(member.data, f"{member.folder}/beneath")
    os.rename(f"{member.folder}/volume", member.data)
    until(lambda: not member.running, f"{member} ends")
    supervise(member)  # it exits as removed if no peer answers its question in time
    expect_back(cluster, member, old)
    expect(sorted(os.listdir(member.data)), ["member", "member.replaced.1"])


def all_are_forced(folder, size):
    cluster = started(folder, "--strict-reconfig-check=false", size=size)
    survivor, *lost = cluster.members
    survivor.stop()
    for member in lost:
        wipe(member)
    for member in cluster.members:
        member.env["ETCD_FORCE_NEW_CLUSTER"] = "true"
    survivor.start()
    for member in lost:
        expect_out(member)
        expect(tree(member.data), {})
    for member in lost:
        del member.env["ETCD_FORCE_NEW_CLUSTER"]
        survivor.insist("member", "add", member.name, f"--peer-urls={member.peer_url}")
        if member is lost[0]:
            until(lambda: not survivor.status().get("leader"), "the survivor lacks a quorum")
        expect(member.start().insist("get", "key"), "key\nvalue\n")


def on_another_disk(folder, part, mounted):
    cluster = Cluster(folder, FLAG, *QUICK_ELECTIONS)
    member = cluster[2]
    path = Path(member.data, part)
    path.parent.mkdir(parents=True)
    if not mounted:
        os.mkdir(f"{folder}/disk")
        path.symlink_to(f"{folder}/disk")
    with volume(path.parent, "tmpfs", 400, path.name) if mounted else contextlib.nullcontext():
        cluster.start()[0].insist("put", "key", "value")
        member.insist("put", "later", "entry")
        old, place, before = member.id, path.stat(), listed(member)
        member.stop()
        damage(f"{member.data}/member/wal")
        obstacle = Path(member.data, "member/wal/notes")
        obstacle.touch()
        expect_in("cannot create a WAL", member.fails()[1])
        obstacle.unlink()
        with socket.create_server(("127.0.0.1", member.port)):
            expect_in("address already in use", member.fails()[1])
        expect(listed(cluster[0]), before)
        expect_back(cluster, member.spawn(), old)
        expect((os.path.samestat(path.stat(), place), os.listdir(member.data)), (True, ["member"]))
        (segment,) = Path(member.data, "member/wal").glob("*.wal.replaced.1")
        expect(b"VALUE" in segment.read_bytes(), True, "the old WAL is kept")
        member.stop()
        expect(".replaced." in member.start().log(), False, "warnings about old data")
        expect(Path(member.data, "member/snap/db.replaced.1").exists(), True)


def a_learner_stays_one(folder):
    cluster = started(folder, "--strict-reconfig-check=false")
    member = cluster.add(learner=True)
    member.state = "new"  # the flag finds out that it was added
    old = wipe(member.start())
    expect_back(cluster, member.spawn(), old, learner=True)
    cluster.leader().await_ticks(PATIENT_TICKS)
    expect(listed(cluster[0])[member.name], (member.id, True))


def two_of_five(folder):
    cluster = started(folder, "--max-learners=2", size=5)
    old = {member: wipe(member) for member in cluster.followers()[:2]}
    for member in [member.spawn() for member in old]:
        member.wait_ready().known_id = None
    for member, old_id in old.items():
        expect_back(cluster, member, old_id)
    steps = [json.loads(line) for m in cluster.members for line in m.whole_log().splitlines()
             if "health_rejoin_leader.c" in line]
    expect([step["msg"].split()[1] for step in sorted(steps, key=lambda step: step["ts"])],
           ["removing", "adding", "promoting"] * 2, "one at a time")


# --- founding and refusals ------------------------------------------------------------------------

def founding_needs_everybody(folder):
    cluster = Cluster(folder, FLAG, *QUICK_ELECTIONS)
    for member in [m.spawn() for m in cluster.members[:2]]:
        stays(member, "silent")
    cluster.start()
    for member in cluster.members:
        expect_in("bootstrapping the cluster", member.wait_ready().log())


def founding_with_others(folder, program):
    cluster = Cluster(folder, programs=[None, None, program()])
    for member in cluster.members[:2]:
        member.flags += (FLAG,)
    cluster.start()[0].insist("put", "key", "value")
    cluster.expect_equal_hashes()


def founding_with_other_flags(folder):
    cluster = Cluster(folder, FLAG, *QUICK_ELECTIONS, size=2)
    cluster[1].flags += ("--initial-cluster-token=other",)
    for member in [m.spawn() for m in cluster.members]:
        stays(member, "other_flags")


def two_of_three(folder, thorough):
    cluster = started(folder)
    survivor, *lost = cluster.members
    survivor.insist("get", "key")
    for member in cluster.members:
        member.known_id = member.id
    survivor.stop()
    before = tree(survivor.data)
    for member in lost:
        wipe(member)
    for member in [m.spawn() for m in lost]:
        (stays if thorough else waits_for)(member, "silent")
    expect(tree(survivor.data), before)
    survivor.spawn()
    for member in lost:
        (stays if thorough else waits_for)(member, "no_leader")
        expect_in('"keep,start-peers,force,restore"', member.log())
        expect_idle(member)
    if not thorough:
        return
    # The way out that the advice names.
    survivor.stop()
    survivor.flags += ("--force-new-cluster",)
    expect(survivor.start().insist("get", "key"), "key\nvalue\n")
    for member in lost:
        until(lambda m=member: not m.running, f"{member} stays out")
        survivor.insist("member", "add", "--wait", member.name, f"--peer-urls={member.peer_url}")
        expect(member.start().insist("get", "key"), "key\nvalue\n")


def all_peers_unreachable(folder):
    cluster = started(folder)
    member = cluster[0]
    old = wipe(member)
    for other in cluster.others(member):
        other.pause()
    stays(member.spawn(), "silent", requests=4)  # each waits for its timeout
    for other in cluster.others(member):
        other.resume()
    expect_back(cluster, member, old)


def the_old_process_is_alive(folder):
    cluster = started(folder)
    before = listed(cluster[0])
    for alive in (cluster.leader(), cluster.followers()[0]):
        twin = cluster.new_member()
        cluster.members.remove(twin)
        twin.name, twin.advertised_port = alive.name, alive.peer_port
        twin.port, twin.peer_port = free_ports(2)
        stays(twin.spawn(), "alive")
        twin.kill()
    expect(listed(cluster[0]), before)


def expect_out(member):
    status, log = member.fails()
    expect(status, 1, log)
    expect_in("the cluster has no member with this name and peer URL", log)


def a_removed_member(folder, keeps_data):
    cluster = started(folder, "--strict-reconfig-check=false")
    member = cluster[2]
    member.insist("put", "later", "entry")
    hex_id = member.hex_id
    member.kill()
    cluster[0].insist("member", "remove", hex_id)
    if keeps_data:
        damage(f"{member.data}/member/wal")
    else:
        shutil.rmtree(member.data)
    expect_out(member)
    expect(glob.glob(f"{member.data}/*"), [f"{member.data}/member"] * keeps_data)
    expect(sorted(listed(cluster[0])), ["m1", "m2"])
    cluster[0].insist("member", "add", member.name, f"--peer-urls={member.peer_url}")
    expect(member.start().insist("get", "key"), "key\nvalue\n")


def another_cluster(folder):
    """A damaged directory of an earlier cluster is not set aside."""
    cluster = started(folder)
    member = cluster[2]
    member.insist("put", "later", "entry")
    member.stop()
    os.rename(member.data, f"{folder}/earlier")
    damage(f"{folder}/earlier/member/wal")
    for other in cluster.others(member):
        wipe(other)
    for each in cluster.members:
        each.flags += ("--initial-cluster-token=later",)
    wipe(cluster.start()[2])
    os.rename(f"{folder}/earlier", member.data)
    status, log = member.fails()
    expect((status, os.listdir(member.data)), (1, ["member"]), log)
    expect_in("its data is of another cluster or lineage", log)


def another_lineage(folder, known):
    """The third member has missed a restore. `known`: it finds that out before its WAL fails."""
    cluster, path = cluster_with_a_backup(folder)
    member = cluster[2]
    lineage_id(*cluster.members)
    member.insist("put", "key", "value")
    member.insist("put", "later", "entry")
    member.stop()
    for other in cluster.members:
        other.flags += (FLAG,)
    for other in cluster.others(member):
        restore(other, path)
    for other in [m.spawn() for m in cluster.others(member)]:
        other.wait_ready()
    lineage_id(*cluster.others(member))
    before = listed(cluster[0])
    if known:
        expect_aside(member.spawn(), "history")
        cluster.leader(among=cluster.others(member)).await_ticks(PATIENT_TICKS)
        expect_aside(member, "history")
        member.stop()
    damage(f"{member.data}/member/wal")
    status, log = member.fails()
    expect((status, os.listdir(member.data), listed(cluster[0])), (1, ["member"], before), log)
    expect_in("its data is of another cluster or lineage", log)


def a_replaced_member_is_restored(folder, alone):
    """A restore brings its first ID back. If all were restored, its volume was only late."""
    cluster = started(folder)
    member, path = cluster[2], backup(cluster[0])
    others, old = cluster.others(member), wipe(member)
    if not alone:
        for other in others:
            restore(other, path)
        start(*others)
    lineage_id(*others)
    expect_back(cluster, member.spawn(), old)
    if alone:  # with a second new ID, too few of the members that it lists can outvote it
        old = wipe(cluster[1])
        expect_back(cluster, cluster[1].spawn(), old)
    before, old = listed(cluster[0]), member.id
    restore(member, path)
    if alone:
        status, log = member.fails()
        expect((status, os.listdir(member.data), listed(cluster[0])), (1, ["member"], before), log)
        expect_in("its data is of another cluster or lineage", log)
    else:
        expect_back(cluster, member.spawn(), old)


def the_leader_lacks_the_flag(folder, program):
    cluster = Cluster(folder, programs=[program(), None, None])
    for member in cluster.members[1:]:
        member.flags += (FLAG,)
    cluster.start()[0].insist("put", "key", "value")
    cluster.make_leader(cluster[0])
    before = listed(cluster[0])
    old = wipe(cluster[2])
    stays(cluster[2].spawn(), "no_flag")
    expect(listed(cluster[0]), before)
    cluster[0].insist("move-leader", cluster[1].hex_id)
    expect_back(cluster, cluster[2], old)


def promoted_by_hand(folder):
    """The leadership goes to a member without the flag before the promotion."""
    cluster = Cluster(folder)
    for member in cluster.members[1:]:
        member.flags += (FLAG,)
    cluster.start()[0].insist("put", "key", "value")
    cluster.make_leader(cluster[1])
    member = cluster[2]
    old = wipe(member)
    member.spawn()
    until(lambda: JOINS in member.log(), JOINS, pause_s=0.0005)
    member.pause()
    cluster.make_leader(cluster[0])
    member.resume()
    until(lambda: "clients are served after the promotion" in member.log(), "the advice")
    expect((listed(cluster[0])[member.name][1], READY in member.log()), (True, False))
    cluster[0].insist("member", "promote", "--wait", member.name)
    expect_back(cluster, member, old)


def without_the_flag(folder):
    cluster = Cluster(folder).start()
    wipe(cluster[2])
    expect_in("replace the member with `etcd-ctl member remove`", cluster[2].fails()[1])


def the_learner_limit(folder):
    cluster = started(folder, "--strict-reconfig-check=false")
    for member in cluster.members:
        member.initial_cluster = cluster.initial_cluster()
    learner = cluster.add(learner=True)
    cluster.members.remove(learner)
    before = listed(cluster[0])
    old = wipe(cluster[2])
    stays(cluster[2].spawn(), "learner_limit")
    expect(listed(cluster[0]), before, "nothing is removed")
    cluster[0].insist("member", "remove", learner.hex_id)
    expect_back(cluster, cluster[2], old)


def a_volume_fails_again_and_again(folder):
    cluster = started(folder)
    member, times = cluster[2], []
    for _ in range(4):
        old = wipe(member)
        member.spawn().wait_ready().known_id = None
        times.append(time.monotonic())
        assert member.id != old
        cluster.make_leader(cluster[len(times) % 2])
    expect_in('"reason":"backs_off"', member.log())
    gaps = [later - earlier for earlier, later in zip(times, times[1:], strict=False)]
    print(f"# seconds between the replacements: {[round(gap, 1) for gap in gaps]}")
    expect(gaps[-1] > 10, True, "the third pause is 40 election timeouts")


# --- kills ----------------------------------------------------------------------------------------

STEPS = ("waiting", "asking", "removing", "adding", "joining", "set old data aside", "promoting")


def killed(folder, side, step):
    cluster = started(folder)
    leader = cluster.leader()
    member = cluster.others(leader)[0]
    member.insist("put", "later", "entry")
    old = member.id
    member.kill()
    damage(f"{member.data}/member/wal")
    member.spawn()
    line = f"auto-rejoin: {step}"
    until(lambda: any(line in m.log() for m in cluster.members), line, pause_s=0.0005)
    victim = {"requester": member, "leader": leader}[side]
    victim.kill()
    victim.spawn()
    leader.wait_ready()
    expect_back(cluster, member, old)
    (segment,) = Path(member.data).glob("member.replaced.*/wal/*.wal")
    expect(b"VALUE" in segment.read_bytes(), True, "the old WAL is kept")


def register(tap):
    tap.case("rejoin: a wiped member becomes a voter again under a new ID", wiped)
    tap.case("rejoin: two of three wiped members wait", two_of_three, False)
    tap.case("rejoin: two volumes are late", two_volumes_are_late)
    tap.case("rejoin: one start without the volume", once_without_the_volume, True)
    tap.case("rejoin: a restore replaces the data of a waiting member",
             a_restore_replaces_the_data_of_a_waiting_member)
    tap.case("rejoin: all three are forced", all_are_forced, 3)
    for name, *case in (
            ("by a snapshot", wiped, *EARLY_SNAPSHOTS),
            ("no write fails meanwhile", no_write_fails),
            ("the leader is wiped, three times, with the state existing", the_leader_is_wiped),
            ("a damaged WAL", damaged_wal, False),
            ("a damaged WAL in --wal-dir", damaged_wal, True),
            ("only the WAL's volume is lost", one_of_two_volumes, "wal"),
            ("only the store's volume is lost", one_of_two_volumes, "data"),
            ("a volume that was rolled back", rolled_back),
            ("a ticket does not outlast a forced start", a_ticket_does_not_outlast_a_forced_start),
            ("a diverged member", diverged),
            ("a restore of a replaced member is kept", a_replaced_member_is_restored, True),
            ("a restored volume is late", a_replaced_member_is_restored, False),
            ("a restore into a waiting member", a_restore_into_a_waiting_member),
            ("a kill after joining a restored member", killed_after_joining_a_restored_member),
            ("one of two is restored", after_a_restore, 2, "new"),
            ("one of three is restored", after_a_restore, 3, "existing"),
            ("one of five is restored", after_a_restore, 5, "new"),
            ("late volumes need no restart without the sandbox", two_volumes_are_late,
             "--sandbox=off"),
            ("a volume appears after the replacement", once_without_the_volume, False),
            ("all five are forced", all_are_forced, 5),
            *((f"{part} is a {kind}", on_another_disk, part, kind == "mount point")
              for part in ("member", "member/wal", "member/snap")
              for kind in ("link", "mount point")),
            ("a learner stays a learner", a_learner_stays_one),
            ("two of five, one at a time", two_of_five),
            ("founding needs every member", founding_needs_everybody),
            ("founding with upstream", founding_with_others, upstream),
            ("founding with the last release", founding_with_others, last_release),
            ("founding with different flags waits", founding_with_other_flags),
            ("refuses two of three, until the survivor is forced", two_of_three, True),
            ("refuses while all peers are unreachable", all_peers_unreachable),
            ("refuses while the old process is alive", the_old_process_is_alive),
            ("refuses a removed member", a_removed_member, False),
            ("refuses a removed member with damaged data", a_removed_member, True),
            ("refuses the data of another cluster", another_cluster),
            ("refuses a member that knows of its other history", another_lineage, True),
            ("refuses a damaged member of another lineage", another_lineage, False),
            ("refuses under a leader without the flag", the_leader_lacks_the_flag, lambda: None),
            ("refuses under upstream's leader", the_leader_lacks_the_flag, upstream),
            ("an operator can do the promotion", promoted_by_hand),
            ("refuses at the learner limit", the_learner_limit),
            ("backs off from a volume that keeps failing", a_volume_fails_again_and_again),
            ("without the flag, the error names it", without_the_flag)):
        tap.long_case(f"rejoin: {name}", *case)
    for side in ("requester", "leader"):
        for step in STEPS:
            tap.long_case(f"rejoin: kill the {side} at: {step}", killed, side, step)
