"""Old entries on which upstream panics never reach it, neither in a directory nor from a leader."""
import glob
import os

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, upstream
from handover import OURS, expect_equal_tables, go_on, join
from harness import expect, until
from helpers import UTL, output
from raw import Raw

CHEAP_LOGINS = "--bcrypt-cost=4"
SENT = "etcd_network_snapshot_send_success"


def move(member, program, *options):
    """Moves a running or stopped member to another server, in place."""
    if member.running:
        member.stop()
    if os.path.basename(program) == "etcd":
        output(UTL, "migrate", "--data-dir", member.data, "--to-storage", "bbolt", *options)
    member.program = program
    return member.start()


def await_storage_version(members, version):
    for member in members:
        until(lambda m=member: (m.status() or {}).get("storageVersion") == version,
              f"{member} at {version}", pause_s=0.2)


def downgrade(cluster):
    await_storage_version(cluster.members, "3.7.0")
    cluster.leader().insist("downgrade", "enable", "3.6")
    await_storage_version(cluster.members, "3.6.0")


def snapshots(member):
    return glob.glob(os.path.join(member.data, "member/snap/*.snap"))


def a_snapshot_from_before_any_user(folder, variable):
    theirs = upstream(variable)
    cluster = Cluster(folder, CHEAP_LOGINS, *EARLY_SNAPSHOTS, programs=[None, None, theirs]).start()
    cluster.make_leader(cluster[0])
    cluster[2].stop()
    with Raw(cluster[0].endpoint) as raw:
        for number in range(SNAPSHOT_LAG):
            raw.put(f"k{number}", "v" * 100)
    cluster[2].start()
    until(lambda: cluster[0].metric(SENT), "the store is sent")
    expect_equal_tables(cluster)
    go_on(cluster, theirs)


def end_in_a_downgrade(folder):
    """Returns a member that was killed with the lower version in its store, but no snapshot."""
    member = Cluster(folder, CHEAP_LOGINS, programs=[OURS]).start()[0]
    await_storage_version([member], "3.7.0")
    obstacle = os.path.join(member.data, "member/snap/snap.tmp")
    os.mkdir(obstacle)
    member.ctl("downgrade", "enable", "3.6", check=False)
    until(lambda: "failed to save snapshot" in member.log(), "the snapshot fails")
    member.kill()
    os.rmdir(obstacle)
    expect(snapshots(member), [])
    return member


def the_storage_version_waits_for_the_snapshot(folder):
    member = end_in_a_downgrade(folder).start()
    await_storage_version([member], "3.6.0")
    expect(len(snapshots(member)), 1)


def migrate_takes_the_snapshot_that_is_owed(folder):
    member = end_in_a_downgrade(folder)
    command = (UTL, "migrate", "--data-dir", member.data, "--to-storage", "bbolt")
    for options, count in ((["--dry-run"], 0), ([], 1), ([], 1)):
        output(*command, *options)
        expect(len(snapshots(member)), count, options)
    await_storage_version([member.start()], "3.6.0")


def a_kill_in_a_downgrade(folder):
    theirs = upstream("ETCD_36")
    member = end_in_a_downgrade(folder).start()
    await_storage_version([member], "3.6.0")
    until(lambda: snapshots(member), "a snapshot")
    move(member, theirs)
    until(lambda: not member.status().get("downgradeInfo", {}).get("enabled"), "the downgrade ends")
    go_on(member.cluster, theirs)


def a_joiner_gets_the_store_after_a_downgrade(folder):
    cluster = Cluster(folder, size=1).start()
    downgrade(cluster)
    cluster.add(learner=True).start()
    until(lambda: cluster[0].metric(SENT), "the store is sent")


def a_member_of_36_joins_after_a_downgrade(folder):
    theirs = upstream("ETCD_36")
    cluster = Cluster(folder, CHEAP_LOGINS, programs=[OURS] * 2).start()
    downgrade(cluster)
    move(cluster[1], theirs)
    cluster.make_leader(cluster[0])
    cluster[0].insist("downgrade", "cancel")
    join(cluster, theirs)
    go_on(cluster, theirs)


def take_over_34(folder):
    member = Cluster(folder, CHEAP_LOGINS, programs=[upstream("ETCD_34")]).start()[0]
    member.insist("put", "key", "of 3.4")
    move(member, OURS)
    await_storage_version([member], "3.7.0")
    return member


def upstream_joins_after_34(folder):
    theirs = upstream()
    member = take_over_34(folder)
    go_on(member.cluster, theirs)


def upstream_gets_a_directory_of_34(folder):
    theirs = upstream()
    member = take_over_34(folder)
    until(lambda: snapshots(member), "a snapshot")
    expect(move(member, theirs).insist("get", "key"), "key\nof 3.4\n")
    go_on(member.cluster, theirs)


def register(tap):
    for variable, name in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        tap.long_case(f"logs: {name} gets a snapshot from before any user",
                      a_snapshot_from_before_any_user, variable)
    for case in (the_storage_version_waits_for_the_snapshot,
                 migrate_takes_the_snapshot_that_is_owed,
                 a_joiner_gets_the_store_after_a_downgrade):
        tap.case(f"logs: {case.__name__.replace('_', ' ')}", case)
    for name, case in (("3.6 starts after a kill in a downgrade", a_kill_in_a_downgrade),
                       ("3.6 joins after a downgrade", a_member_of_36_joins_after_a_downgrade),
                       ("3.7 joins after a takeover from 3.4", upstream_joins_after_34),
                       ("3.7 starts after a takeover from 3.4", upstream_gets_a_directory_of_34)):
        tap.long_case(f"logs: {name}", case)
