"""etcd 3.5.1 to 3.5.19 leave a promoted member a learner in their store.

Each case grows a cluster as kubeadm does, with such a release in ETCD_35, and then moves it to this
server in one of the ways that an operator may try."""
import glob
import json
import os
import shutil

from cluster import Cluster, upstream
from handover import OURS, change, go_on, join, leave
from harness import Skip, expect, expect_in, tree, until
from logs import CHEAP_LOGINS
from old_members import members_of, take_over
from rows import rows_of
from tool_runs import refused, run


def grown(folder, *flags, first=lambda founder: None):
    theirs = upstream("ETCD_35")
    cluster = Cluster(folder, CHEAP_LOGINS, "--strict-reconfig-check=false", "--unsafe-no-fsync",
                      *flags, programs=[theirs]).start()
    until(cluster[0].has_cluster_version, "the cluster's version")
    first(cluster[0])
    for _ in range(2):
        join(cluster, theirs)
    cluster[0].insist("put", "key", "of 3.5")
    if not any(b"isLearner" in row for row in rows_of(cluster[0])["members"].values()):
        raise Skip("needs a release from 3.5.1 to 3.5.19 in ETCD_35")
    return cluster


def voter_count(member):
    return sum(not learner for _, _, learner in members_of(member))


def broken_lists(cluster):
    findings = json.loads(cluster.ctl("doctor", "-w", "json").stdout)["findings"]
    return [f["member"] for f in findings
            if (f["check"], f["severity"]) == ("member-list", "broken")]


def no_conversion_or_join_beside_35(folder):
    cluster = grown(folder)
    cluster[0].stop()
    cluster[0].program = OURS
    expect_in("runs etcd 3.5, which is too old", cluster[0].fails()[1])
    cluster[0].program = upstream("ETCD_35")
    cluster[0].start()
    joiner = cluster.add(learner=True)
    expect_in("runs etcd 3.5, which is too old", joiner.fails()[1])
    cluster.members.remove(joiner)
    change(cluster[0], f"member remove {joiner.hex_id}", "member not found")
    take_over(cluster)
    expect([voter_count(member) for member in cluster.members], [3] * 3)
    go_on(cluster, upstream())


def after_a_raft_snapshot(folder):
    """Returns a cluster of 3.5 whose first member runs this server on a store from its leader."""
    cluster = grown(folder, "--snapshot-count=5")
    moved = cluster[0]
    moved.stop()
    run("etcd-utl", "migrate", moved.data, "--to-storage=lmdb")
    for member in cluster.others(moved) * 7:
        member.insist("put", "key", "missed")
    for member in cluster.others(moved):  # a start drops the entries before the last snapshot
        member.kill()
        member.start()
    moved.program = OURS
    expect_in("saved database snapshot to disk", moved.start().log())
    return cluster


def a_received_store_is_corrected(folder):
    cluster = after_a_raft_snapshot(folder)
    for _ in ("the snapshot", "a restart"):
        expect(members_of(cluster[0]), members_of(cluster[1]))
        expect(broken_lists(cluster), [])
        cluster[0].kill()
        cluster[0].start()
    take_over(cluster)
    go_on(cluster)


def a_store_that_35_had_yet_to_install_is_corrected(folder):
    cluster = grown(folder, "--snapshot-count=5")
    first, snap = cluster[0], f"{cluster[0].data}/member/snap"
    first.stop()
    shutil.copy(f"{snap}/db", f"{folder}/earlier")
    for member in [first.start()] * 14:
        member.insist("put", "key", "later")
    first.stop()
    index = max(glob.glob(f"{snap}/*.snap")).removesuffix(".snap")[-16:]
    os.rename(f"{snap}/db", f"{snap}/{index}.snap.db")
    os.rename(f"{folder}/earlier", f"{snap}/db")
    take_over(cluster)
    expect((voter_count(first), first.insist("get", "key")), (3, "key\nlater\n"))


def restore(cluster, source, *flags):
    out = f"{cluster.folder}/out"
    run("etcd-utl", "snapshot", "restore", source, "--all", "--output-dir", out,
        "--bump-revision=auto", *flags)
    for member in cluster.members:
        if member.running:
            member.stop()
        install = ("etcd-utl", "snapshot", "install", "--data-dir", member.data)
        if member is not cluster[0]:  # its store has no name for it
            refused(1, "belongs to member", *install, f"{out}/{cluster[0].name}")
        run(*install, f"{out}/{member.name}")
        member.program = OURS
    expect([voter_count(member) for member in cluster.start().members], [3] * 3)


def a_backup_needs_its_members_named(folder):
    cluster, saved = grown(folder), f"{folder}/backup.db"
    cluster[0].insist("snapshot", "save", saved)
    refused(1, "--initial-cluster", "etcd-utl", "snapshot", "restore", saved, "--all",
            f"--output-dir={folder}/out", "--bump-revision=auto")
    restore(cluster, saved, f"--initial-cluster={cluster.initial_cluster()}")
    expect(cluster[2].insist("get", "key"), "key\nof 3.5\n")


def a_replay_needs_the_added_members_named(folder):
    """The backup itself lists only the founder."""
    saved = f"{folder}/backup.db"
    cluster = grown(folder, first=lambda founder: founder.insist("snapshot", "save", saved))
    cluster[0].kill()
    replay = ("etcd-utl", "snapshot", "restore", saved, f"--replay={cluster[0].data}", "--all",
              f"--output-dir={folder}/out", "--bump-revision=auto")
    refused(1, "--initial-cluster", *replay)
    run(*replay, f"--initial-cluster={cluster.initial_cluster()}")
    expect(len(glob.glob(f"{folder}/out/*/member")), 3)


def dumped_members(path):
    dump = json.loads(run("etcd-snap", "dump", path, "-w", "json").stdout)
    return sorted((m["name"], m["learner"]) for m in dump["members"])


def the_tools_see_the_promotions(folder, snapshot_count):
    cluster = grown(folder, f"--snapshot-count={snapshot_count}")
    data, real = cluster[0].data, [(member.name, False) for member in cluster.members]
    cluster[0].stop()
    run("etcd-utl", "snapshot", "save", f"{folder}/saved.db", data)
    expect([dumped_members(path) for path in (data, f"{folder}/saved.db")], [real] * 2)

    copy = shutil.copytree(data, f"{folder}/copy", ignore=lambda *_: ["wal"])
    migrate, before = ("etcd-utl", "migrate", copy, "--to-storage=lmdb"), tree(copy)
    refused(1, "--wal-dir", *migrate)
    expect(tree(copy), before)
    damaged = f"{copy}/member/snap/{99:016x}-{9:016x}.snap"
    with open(damaged, "wb") as snap:
        snap.write(b"damaged")
    refused(1, "were promoted", *migrate, f"--wal-dir={data}/member/wal")
    os.unlink(damaged)
    run(*migrate, f"--wal-dir={data}/member/wal")
    expect(dumped_members(copy), real)
    restore(cluster, data)


def a_promoted_survivor_is_compacted(folder):
    """Its store lists no voter at all, and `compact` records a raft snapshot."""
    cluster = grown(folder)
    for _ in range(2):
        leave(cluster, cluster[0])
    survivor = cluster[0]
    survivor.stop()
    run("etcd-utl", "compact", survivor.data, "--rev=2")
    for survivor.program in (upstream("ETCD_35"), OURS):
        survivor.start().insist("put", "key", "compacted")
        survivor.stop()


def register(tap):
    for case, *arguments in (
            (no_conversion_or_join_beside_35,), (a_received_store_is_corrected,),
            (a_backup_needs_its_members_named,),
            (a_replay_needs_the_added_members_named,),
            (the_tools_see_the_promotions, 3), (the_tools_see_the_promotions, 1000),
            (a_promoted_survivor_is_compacted,),
            (a_store_that_35_had_yet_to_install_is_corrected,)):
        name = ", ".join([case.__name__.replace("_", " "), *map(str, arguments)])
        tap.long_case(f"promotions: {name}", case, *arguments)
