"""Followers that are behind: from the WAL, by a snapshot, after a restore, and with crashes."""
import json
import os
import pathlib
import re
import subprocess

from background import watch_key
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, flavour
from harness import BIN, Skip, expect, expect_in, until
from lag import outrun, write

RECEIVED = "etcd_network_snapshot_receive_success"
# In the order in which a member that receives a snapshot passes them.
FAILPOINTS = ["raftBeforeSaveSnap", "raftBeforeWALSaveSnaphot", "raftAfterSaveSnap",
              "raftBeforeApplySnap", "applyBeforeOpenSnapshot", "applyAfterOpenSnapshot",
              "raftAfterApplySnap", "raftAfterWALRelease"]


def from_the_wal(folder):
    """The leader has restarted, so it has the entries only on disk."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    cluster[0].kill()
    write(cluster[1], 30)
    for member in cluster.members[1:]:
        member.kill()
    cluster.start().expect_equal_hashes()
    expect(cluster[0].metric(RECEIVED), 0)


def while_serving(folder):
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, proxied=True).start()
    leader = cluster.leader()
    behind = cluster.others(leader)[0]
    watch = watch_key(behind, "w")
    leader.insist("put", "w", "before")
    watch.wait_for("before")
    behind.pause()  # if it ran without a leader, it would cancel the watch
    cluster.isolate(behind)
    lease = leader.insist("lease", "grant", "600").split()[1]
    leader.insist("put", "w", "meanwhile", "--lease", lease)
    outrun(cluster.others(behind))
    cluster.network.reset(behind)
    cluster.heal()
    behind.resume()
    until(lambda: "meanwhile" in behind.ctl("get", "w", "--consistency=s"), "reads go on")
    leader.insist("lease", "revoke", lease)
    watch.wait_for("DELETE\nw\n\n")
    expect(watch.output(), "PUT\nw\nbefore\nPUT\nw\nmeanwhile\nDELETE\nw\n\n")
    until(lambda: behind.metric(RECEIVED) > 0 and "applied snapshot" in behind.log(), "a snapshot")
    cluster.expect_equal_hashes()


def files_of_a_transfer(folder, as_rows):
    """Freeing a file at once would stall the syncs of the WAL."""
    if subprocess.run(["strace", "-o", os.devnull, "true"], check=False).returncode != 0:
        raise Skip("strace may not trace")
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, proxied=not as_rows).start()
    calls = pathlib.Path(folder, "calls")
    behind = cluster.others(cluster.leader())[0]
    if not as_rows:  # as upstream, it does not know the offer
        cluster.network.replacements[behind] = (b"/etcd-c/rows", b"/etcd-c/none")
    behind.kill()
    outrun(cluster.others(behind))
    behind.wrap = ("strace", "-Dfy", "-e", "trace=ftruncate,fdatasync", "-o", str(calls))
    behind.start()
    freed = "/db" if as_rows else "/db.tmp.incoming"
    until(lambda: re.search(rf"{freed}\W+deleted\W+0\b", calls.read_text()), "an empty file")
    expect("db.tmp.incoming" in calls.read_text(), not as_rows)
    cluster.expect_equal_hashes()


def after_a_restore(folder):
    """A restored WAL starts at entry 1 but holds none of the keys."""
    source = Cluster(os.path.join(folder, "source"), size=1).start()[0]
    source.ctl("put", "restored", "yes")
    source.ctl("snapshot", "save", os.path.join(folder, "saved.db"))
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--strict-reconfig-check=false")
    subprocess.run([os.path.join(BIN, "etcd-utl"), "snapshot", "restore", "--bump-revision=0",
                    "saved.db", "--all",
                    "--output-dir=restored", "--initial-cluster", cluster.initial_cluster()],
                   cwd=folder, check=True, capture_output=True)
    for member in cluster.members:
        member.data = os.path.join(folder, "restored", member.name)
    cluster.start()
    new = cluster.add().start()
    for member in cluster.members:
        expect(member.insist("get", "restored"), "restored\nyes\n")
    until(lambda: new.metric(RECEIVED) > 0, "the new member has received a snapshot")
    cluster.expect_equal_hashes()


def crash_while_receiving(folder, failpoint):
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS).start()
    victim = cluster[0]
    victim.kill()
    outrun(cluster.others(victim))
    victim.program = flavour("failpoints")
    # Only a received snapshot may reach the failpoint, not one that the member makes itself.
    victim.flags += ("--snapshot-count=100000",)
    victim.env["GOFAIL_FAILPOINTS"] = f"{failpoint}=panic"
    victim.spawn()
    until(lambda: not victim.running, f"the member reaches {failpoint}")
    expect_in("receiving database snapshot", victim.log())
    del victim.env["GOFAIL_FAILPOINTS"]
    cluster.start().expect_equal_hashes()
    victim.insist("put", "after", "1")
    victim.kill()
    cluster.start().expect_equal_hashes()


def crash_during_the_transfer(folder, who):
    """Kills one side while the file is on its way."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS, proxied=True).start()
    receiver = cluster[0]
    receiver.kill()
    outrun(cluster.others(receiver), "big", 200000)
    receiver.spawn()
    until(lambda: "receiving database snapshot" in receiver.log(), "a transfer", pause_s=0.001)
    cluster.isolate(receiver)
    (receiver if who == "receiver" else cluster.leader(among=cluster.members[1:])).kill()
    cluster.network.reset(receiver)
    cluster.heal()
    cluster.start().expect_equal_hashes()
    count = json.loads(receiver.insist("get", "big", "--prefix", "--limit=1", "--keys-only",
                                       "-w", "json"))["count"]
    expect(count, SNAPSHOT_LAG)


def register(tap):
    tap.case("catch-up: from the WAL", from_the_wal)
    tap.case("catch-up: by a snapshot, while serving reads and a watch", while_serving)
    tap.case("catch-up: the store is written once, and the old one freed in steps",
             files_of_a_transfer, True)
    tap.case("catch-up: a bbolt file is saved, and freed in steps",
             files_of_a_transfer, False)
    tap.case("catch-up: a member that joins a restored cluster gets a snapshot", after_a_restore)
    for failpoint in FAILPOINTS:
        tap.long_case(f"catch-up: a crash at {failpoint}", crash_while_receiving, failpoint)
    for who in ("receiver", "sender"):
        tap.long_case(f"catch-up: the {who} dies during the transfer", crash_during_the_transfer,
                      who)
