"""Members with different data: lineages, and the comparison of data."""
import json
import os
import shutil
import subprocess
import time
import urllib.request
from pathlib import Path

from bad_disk import fault, with_shim
from cluster import (EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, WITH_MAJORITY, Cluster,
                     upstream)
from handover import go_on
from harness import BIN, DEADLINE_S, expect, expect_in, until
from recovery import LAX, damage_a_value, put_many
from reformat import set_format

BUMP = ("--bump-revision=1000000", "--mark-compacted")
DIVERGED = "condition:diverged"
FINDINGS = ("belongs to another lineage", "data differs", '"reason":"diverged"')


def lineage(member):
    """Returns Status with the fields about the lineage, in the gateway's JSON; {} without one."""
    request = urllib.request.Request(f"http://{member.endpoint}/v3/maintenance/status",
                                     data=b'{"history":true}')
    try:
        with urllib.request.urlopen(request, timeout=DEADLINE_S) as response:
            return json.load(response)
    except OSError:
        return {}


def lineage_id(*members):
    """Waits until the members have a lineage; returns it, which must be the same."""
    ids = {until(lambda m=m: lineage(m).get("historyId"), f"a lineage at {m}") for m in members}
    expect(len(ids), 1, f"the lineages {ids}")
    return ids.pop()


def mark(member):
    try:
        with open(os.path.join(member.data, "member/diverged")) as text:
            return text.read()
    except FileNotFoundError:
        return None


def expect_agreement(cluster, members=None):
    """The members have never found a difference, and find none at the present index."""
    members = members or cluster.members
    for member in members if len(members) > 1 else ():
        applied = int(lineage(member)["raftAppliedIndex"])
        until(lambda m=member, index=applied: int(lineage(m).get("comparedIndex", 0)) >= index,
              f"{member} compares its data at index {applied}")
    lineage_id(*members)
    for member in members:
        found = [line for line in member.whole_log().splitlines()
                 if any(text in line for text in FINDINGS)]
        expect((found, mark(member)), ([], None), f"findings of {member}")


def expect_aside(member, cause):
    until(lambda: mark(member) == cause + "\n", f"{member} records that it has diverged")
    until(lambda: DIVERGED in lineage(member).get("errors", ()), f"{member} says so")
    checks = ("", "/data_corruption", "/serializable_read", "/linearizable_read")
    expect([member.http(f"/readyz{check}")[0] for check in checks], [503] * 4)
    expect(member.http("/livez/serializable_read")[0], 200)
    expect(member.refuses_json(), True)


def utl(*arguments, program=None):
    done = subprocess.run([program or os.path.join(BIN, "etcd-utl"), *arguments],
                          capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    expect(done.returncode, 0, done.stderr)


def backup(member, name="backup.db"):
    path = os.path.join(member.folder, name)
    member.insist("snapshot", "save", path)
    return path


def restore(member, path, *flags, program=None):
    if member.running:
        member.kill()
    shutil.rmtree(member.data)
    utl("snapshot", "restore", "--bump-revision=0", path, "--name", member.name, "--data-dir",
        member.data,
        "--initial-cluster", member.cluster.initial_cluster(),
        "--initial-advertise-peer-urls", member.peer_url, *flags, program=program)


def start(*members):
    for member in [m.spawn() for m in members]:
        member.wait_ready()


def cluster_with_a_backup(folder, **options):
    """The key `a` is "old" in the backup, and "lost" afterwards."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, **options).start()
    cluster[0].insist("put", "a", "old")
    path = backup(cluster[0])
    cluster[2].insist("put", "a", "lost")
    return cluster, path


def restore_without_the_third(cluster, path, *flags, program=None):
    """The third member then returns with the longest log and the highest term."""
    old = cluster[2]
    before = (lineage_id(*cluster.members), old.status()["header"]["cluster_id"], cluster[0].id)
    cluster.make_leader(old)
    old.kill()
    for member in cluster[:2]:
        restore(member, path, *flags, program=program)
    start(*cluster[:2])
    header = cluster[0].status()["header"]
    expect((header["cluster_id"], header["member_id"]), before[1:])
    expect(lineage_id(*cluster[:2]) != before[0], True, "a restore changes the lineage")
    value = cluster[0].insist("get", "a")
    expect_aside(old.spawn(), "history")
    expect(lineage_id(old), before[0])
    for member in cluster[:2]:
        until(lambda m=member: m.metric("etcd_server_other_history_peers") == 1, "the metric")
        expect_in("a peer belongs to another lineage; dropping its raft messages", member.log())
        expect((member.insist("get", "a"), mark(member)), (value, None))
    return value


def an_old_member_is_converted(folder):
    cluster, path = cluster_with_a_backup(folder)
    restore_without_the_third(cluster, path)
    old = cluster[2]
    old.stop()
    utl("migrate", "--to-storage=bbolt", "--force", f"--data-dir={old.data}")
    expect_aside(old.spawn(), "history")
    until(lambda: "it had another lineage than its peers" in old.log(), "the cause")


def an_old_member_returns(folder, *flags):
    cluster, path = cluster_with_a_backup(folder)
    expect(restore_without_the_third(cluster, path, *flags), "a\nold\n")
    old = cluster[2]
    for member in cluster.members:
        member.kill()
    expect_aside(old.spawn(), "history")  # it remembers without the others
    restore(old, path, *flags)
    cluster.start()
    lineage_id(*cluster.members)
    expect(old.insist("get", "a"), "a\nold\n")


def after_upstreams_restore(folder):
    program = os.path.join(os.path.dirname(upstream()), "etcdutl")
    cluster, path = cluster_with_a_backup(folder)
    expect(restore_without_the_third(cluster, path, program=program), "a\nold\n")
    restore(cluster[2], path)
    cluster.start()
    lineage_id(*cluster.members)


def one_backup_twice(folder):
    cluster, path = cluster_with_a_backup(folder)
    for member in cluster.members:
        restore(member, path)
    cluster.start()[2].insist("put", "a", "lost")
    expect(restore_without_the_third(cluster, path), "a\nold\n")


def after_a_replay(folder):
    cluster, path = cluster_with_a_backup(folder)
    cluster[0].insist("put", "a", "later")
    revision = json.loads(cluster[0].insist("get", "a", "-w", "json"))["header"]["revision"]
    cluster[0].stop()
    archive = shutil.copytree(os.path.join(cluster[0].data, "member/wal"), f"{folder}/archive")
    cluster.start()
    flags = ("--replay", archive, f"--to-revision={revision - 1}")
    expect(restore_without_the_third(cluster, path, *flags), "a\nlost\n")


def founded_again(folder):
    cluster, _ = cluster_with_a_backup(folder)
    lineage_id(*cluster.members)
    for member in cluster.members:
        member.kill()
    for member in cluster[:2]:
        shutil.rmtree(member.data)
        member.env |= WITH_MAJORITY
    start(*cluster[:2])
    lineage_id(*cluster[:2])
    cluster[0].insist("put", "b", "both sides have writes")
    cluster[1].insist("get", "b")
    expect_aside(cluster[2].spawn(), "history")
    expect(cluster[0].insist("get", "a"), "")
    expect_in("each may have writes that the other lacks", cluster[2].log())


def a_member_added_after_the_backup_returns(folder):
    """The restored cluster does not know it, so only its refused connections tell it."""
    cluster, path = cluster_with_a_backup(folder)
    added = cluster.add().start()
    lineage_id(*cluster.members)
    added.initial_cluster = cluster.initial_cluster()
    cluster.members.remove(added)
    for member in [added, *cluster.members]:
        member.kill()
    for member in cluster.members:
        restore(member, path)
    cluster.start()
    expect_aside(added.spawn(), "history")
    until(lambda: "a peer belongs to another lineage" in cluster[0].log(), "the line")
    expect((cluster[0].insist("get", "a"), mark(cluster[0])), ("a\nold\n", None))


def each_from_its_own_backup(folder):
    """The first two differ only in a lease."""
    cluster, first = cluster_with_a_backup(folder)
    cluster[1].insist("get", "a")
    paths = [backup(cluster[1], "second.db")]
    cluster[2].insist("lease", "grant", "1000")
    paths += [backup(cluster[2]), first]
    for member, path in zip(cluster.members, paths):
        restore(member, path)
    for member in [m.spawn() for m in cluster.members]:
        expect_aside(member, "history")
        until(lambda m=member: lineage(m).get("otherHistories") == 2, f"{member} counts them")
    restore(cluster[0], first)
    start(cluster[0])  # which gives the third its majority
    expect(cluster[2].insist("get", "a"), "a\nold\n")
    until(lambda: mark(cluster[2]) is None, "the mark is removed")
    expect_aside(cluster[1], "history")


def changed_leader(folder, *flags, programs=None):
    """Until its rivals have an election timeout, only the changed member can lead."""
    cluster = Cluster(folder, LAX, *flags, programs=programs)
    changed = cluster[0]
    changed.flags += QUICK_ELECTIONS
    cluster.start()
    changed.insist("put", "a", "right-value")
    cluster.expect_equal_hashes()
    expect(changed.id != 0, True)  # known from here on
    for member in cluster.others(changed):
        member.stop()
        member.flags += ("--heartbeat-interval=30", "--election-timeout=3000",
                         "--initial-election-tick-advance=false")
    damage_a_value(changed)
    return cluster, changed


def the_alarm_names_a_changed_leader(folder, other=None):
    """Only the changed member checks, so the alarm is from the time in which it leads."""
    cluster, changed = changed_leader(folder, programs=[None, other, other])
    changed.flags += ("--corrupt-check-time=100ms", "--election-timeout=1000")
    cluster.start()
    alarms = until(lambda: cluster[1].insist("alarm", "list"), "an alarm")
    expect(alarms.split(), [f"memberID:{changed.id}", "alarm:CORRUPT"])
    expect_in("raising the CORRUPT alarm", changed.log())


def a_changed_member_steps_aside(folder):
    cluster, changed = changed_leader(folder)
    for member in cluster.members:
        member.spawn()
    expect_aside(changed, "data")
    expect_in("this member's data differs from that of a majority", changed.log())
    for member in cluster.others(changed):
        member.insist("put", "b", "1")
        expect(member.insist("get", "a"), "a\nright-value\n")
        expect(member.insist("alarm", "list"), "")
    for member in cluster.members:
        member.kill()
    expect_aside(changed.spawn(), "data")
    changed.kill()
    changed.flags += ("--force-new-cluster",)
    expect(changed.start().insist("get", "a"), "a\nwrong-value\n")
    until(lambda: mark(changed) is None, "the mark is removed")


def misapply(cluster, victim):
    """Changes one entry on its way to a follower. The proxy may see the value in two pieces."""
    def differs():
        cluster.make_leader(cluster.others(victim)[0])
        cluster.leader().insist("put", "a", "right-value")
        return victim.insist("get", "a") == "a\nwrong-value\n"
    cluster.network.replacements[victim] = (b"right-value", b"wrong-value")
    until(differs, "a wrong apply")
    cluster.network.replacements.clear()


def a_wrong_apply_is_found(folder):
    """With the default timing and under writes, which overwrite the wrong value at once."""
    cluster = Cluster(folder, proxied=True).start()
    expect_agreement(cluster)
    misapply(cluster, cluster[2])
    began = time.monotonic()
    until(lambda: cluster[0].insist("put", "a", "later") and mark(cluster[2]), "a verdict", 60)
    print(f"# found after {time.monotonic() - began:.1f} s", flush=True)
    expect_aside(cluster[2], "data")
    expect([mark(m) for m in cluster[:2]], [None, None])


def two_members_only_report(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2, proxied=True).start()
    misapply(cluster, cluster[1])
    for member in cluster.members:
        until(lambda m=member: m.metric("etcd_server_data_differs") == 1, "the metric")
        rounds = member.metric("etcd_server_data_comparisons_total")
        until(lambda m=member, n=rounds: m.metric("etcd_server_data_comparisons_total") > n + 3,
              "more rounds than a verdict takes")
        expect_in("no majority says which is right", member.log())
        expect((lineage(member).get("dataDiffers"), mark(member)), (True, None))
        member.insist("put", "b", "1")


def stores_of_every_kind_agree(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS)
    cluster[2].flags += ("--store-compression=none", "--compaction-batch-limit=1",
                         "--compaction-sleep-interval=1h")
    first = cluster.start()[0]
    put_many(first, SNAPSHOT_LAG)
    for size in (600, 5000, 100000):
        first.insist("put", f"long{size}", "compressible " * (size // 13))
    first.insist("del", "--prefix", "k1")
    first.insist("put", "k2", "again")
    first.insist("compaction", "40")
    cluster.add(learner=True).start()
    expect_agreement(cluster)
    for member in cluster[:3]:
        member.stop()
    set_format(cluster[1].data, 1)
    with fault("hung-copy", with_shim(cluster[1])):  # so that it keeps that format
        expect_agreement(cluster.start())


def a_forced_cluster_keeps_its_lineage(folder):
    cluster, _ = cluster_with_a_backup(folder)
    before = lineage_id(*cluster.members)
    for member in cluster.members:
        member.kill()
    cluster.members = cluster[:1]
    cluster[0].flags += ("--force-new-cluster",)
    cluster.start().add().start()
    expect_agreement(cluster)
    expect(lineage_id(cluster[1]), before)


def a_damaged_restore_is_not_another_lineage(folder):
    cluster, _ = cluster_with_a_backup(folder)
    cluster[2].insist("put", "b", "right-value")
    path = backup(cluster[2])
    for member in cluster.members:
        restore(member, path)
    with open(os.path.join(cluster[2].data, "member/snap/db"), "r+b") as store:
        store.seek(store.read().index(b"right-value"))
        store.write(b"wrong")
    start(*cluster[:2])
    start(cluster[2])
    expect(cluster[2].insist("get", "b"), "b\nright-value\n")
    expect_agreement(cluster)


def run_as(member, program):
    member.stop()
    member.program = program or os.path.join(BIN, "etcd-server")
    member.start()


def an_upgraded_cluster_gets_a_lineage(folder):
    cluster, path = cluster_with_a_backup(folder, programs=[upstream()] * 3)
    for member in cluster.members:
        run_as(member, None)
    expect_agreement(cluster)
    expect(restore_without_the_third(cluster, path), "a\nold\n")


def to_upstream_and_back(folder):
    cluster, _ = cluster_with_a_backup(folder)
    before, member = lineage_id(*cluster.members), cluster[2]
    member.stop()
    utl("migrate", "--data-dir", member.data, "--to-storage", "bbolt")
    member.program = upstream()
    member.start().insist("put", "b", "1")
    expect_agreement(cluster, cluster[:2])
    run_as(member, None)
    expect_agreement(cluster)
    expect(lineage_id(member), before)
    go_on(cluster, upstream())


def start_alone(member):
    """Lets a member apply its first entries without a quorum."""
    member.spawn()
    until(lambda: "starting a new election" in member.log(), f"{member} campaigns")
    member.stop()


def founders_start_apart(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, programs=[None, upstream(), None],
                      env=WITH_MAJORITY)
    for member in cluster[:2]:
        start_alone(member)
    cluster[1].program = cluster[0].program
    start(*cluster[:2])
    put_many(cluster[0], 10)
    expect_agreement(cluster.start())


def a_crash_in_the_first_request(folder):
    """The file of the lineage is put back to its state before that request."""
    cluster, path = cluster_with_a_backup(folder)
    crashed, other, old = cluster.members
    lineage_id(*cluster.members)
    old.kill()
    for member in (crashed, other):
        restore(member, path)
    start_alone(crashed)
    record = Path(crashed.data, "member/history")
    unfinished = record.read_bytes()
    start(crashed, other)
    lineage_id(crashed, other)
    finished = record.read_bytes()
    crashed.stop()
    other.kill()
    record.write_bytes(unfinished)
    old.spawn()
    crashed.spawn()
    until(lambda: record.read_bytes() != unfinished, "the whole lineage")
    expect(record.read_bytes(), finished)
    other.spawn()
    expect_aside(old, "history")
    expect(crashed.insist("get", "a"), "a\nold\n")


def a_backup_without_keys_gives_an_origin(folder, *words):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS).start()
    cluster[0].insist(*words)
    path = backup(cluster[0])
    for member in cluster.members:
        restore(member, path)
    start_alone(cluster[0])
    expect(Path(cluster[0].data, "member/history").read_text().split()[1], "0" * 16)


def an_empty_start_leaves_no_origin(folder):
    """The cluster's own origin is not that of an empty store."""
    cluster, path = cluster_with_a_backup(folder)
    for member in cluster.members:
        restore(member, path)
    before, member = lineage_id(*cluster.start().members), cluster[2]
    for each in cluster.members:
        each.stop()
    volume = shutil.move(member.data, f"{folder}/volume")
    member.spawn()
    until(lambda: "waits for the other initial members" in member.log(), f"{member} waits")
    member.kill()
    for part in ("member/snap", "member/wal"):
        shutil.rmtree(f"{member.data}/{part}")
        os.rename(f"{volume}/{part}", f"{member.data}/{part}")
    expect(lineage_id(*cluster.start().members), before)


def restored_by_both_tools(folder):
    program = os.path.join(os.path.dirname(upstream()), "etcdutl")
    cluster, _ = cluster_with_a_backup(folder)
    for command in ("lease grant 1000", "user add root:secret", "del a", "put b 1", "compaction 4"):
        cluster[0].insist(*command.split())
    path = backup(cluster[0])
    for member, tool in zip(cluster.members, (None, program, program)):
        restore(member, path, *BUMP, program=tool)
    cluster[2].program = upstream()
    for member in cluster[::2]:
        start_alone(member)
    cluster[2].program = cluster[0].program
    expect_agreement(cluster.start())
    go_on(cluster, upstream())


def the_alarm_names_a_changed_upstream_member(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, programs=[upstream(), None, None])
    changed = cluster[0]
    for member in cluster[1:]:
        member.flags += ("--corrupt-check-time=100ms",)
    cluster.start()[0].insist("put", "a", "right-value")
    cluster.make_leader(cluster[1])
    expected = [f"memberID:{changed.id}", "alarm:CORRUPT"]
    damage_a_value(changed)
    changed.spawn()
    expect(until(lambda: cluster[1].insist("alarm", "list"), "an alarm").split(), expected)
    expect([mark(m) for m in cluster[1:]], [None, None])


def register(tap):
    tap.case("divergence: a converted member says why it stays aside", an_old_member_is_converted)
    tap.case("divergence: an old member returns after a restore", an_old_member_returns)
    tap.long_case("divergence: the same with a bump", an_old_member_returns, *BUMP)
    tap.long_case("divergence: the same after upstream's restore", after_upstreams_restore)
    tap.long_case("divergence: the same after a second restore of one backup", one_backup_twice)
    tap.long_case("divergence: the same after a replay", after_a_replay)
    tap.long_case("divergence: the same after a new founding", founded_again)
    tap.long_case("divergence: a member that was added after the backup returns",
                  a_member_added_after_the_backup_returns)
    tap.case("divergence: each member is restored from its own backup", each_from_its_own_backup)
    tap.long_case("divergence: the alarm names a changed leader", the_alarm_names_a_changed_leader)
    tap.long_case("divergence: the alarm names it among upstream's members",
                  lambda folder: the_alarm_names_a_changed_leader(folder, upstream()))
    tap.case("divergence: a changed member steps aside", a_changed_member_steps_aside)
    tap.long_case("divergence: a wrong apply is found within a minute", a_wrong_apply_is_found)
    tap.long_case("divergence: two members only report it", two_members_only_report)
    tap.long_case("divergence: stores of every kind agree", stores_of_every_kind_agree)
    tap.long_case("divergence: a forced cluster keeps its history",
                  a_forced_cluster_keeps_its_lineage)
    tap.long_case("divergence: a damaged restore is repaired, and is not another lineage",
                  a_damaged_restore_is_not_another_lineage)
    tap.long_case("divergence: an upgraded cluster gets a history",
                  an_upgraded_cluster_gets_a_lineage)
    tap.long_case("divergence: to upstream and back", to_upstream_and_back)
    tap.long_case("divergence: a restored member crashes in the first request",
                  a_crash_in_the_first_request)
    for words in (("role", "add", "r"), ("lease", "grant", "3600")):
        tap.long_case(f"divergence: a backup with only a {words[0]} gives an origin",
                      a_backup_without_keys_gives_an_origin, *words)
    tap.long_case("divergence: an empty start leaves no origin", an_empty_start_leaves_no_origin)
    tap.long_case("divergence: founders start apart", founders_start_apart)
    tap.long_case("divergence: restored by both tools", restored_by_both_tools)
    tap.long_case("divergence: the alarm names a changed member of upstream's",
                  the_alarm_names_a_changed_upstream_member)
