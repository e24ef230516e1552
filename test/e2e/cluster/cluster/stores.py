"""Data directories: upstream's recorded clusters, and what upstream's tests check by opening the
live store with bbolt."""
import json
import os
import re
import subprocess

import harness
import kinds
from cluster import Cluster, ClusterMember
from handover import go_on
from harness import BIN, DEADLINE_S, expect, expect_in, shared, unpack_golden, until
from rows import Bolt

RECORDED = ("datadir/v36-cluster3", "datadir/v37-cluster3", "datadir/v36-promote",
            "datadir/v37-promote", "restore/v37-three")


class Namespace:
    """A network of its own, because the recorded members have fixed peer ports."""

    def __init__(self):
        self.child = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec cat"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        harness.RUNNING.append(self)
        if not self.child.stdout.readline():
            raise harness.Skip("needs root that may mount and make a network namespace")
        self.enter = ["nsenter", f"--net=/proc/{self.child.pid}/ns/net"]

    def kill(self):
        self.child.communicate()
        harness.RUNNING.remove(self)


class IsolatedMember(ClusterMember):
    """Clients connect through a unix socket, which is reachable from outside the namespace."""

    @property
    def endpoint(self):
        return f"unix://{self.folder}/socket"

    def command(self):
        return [*self.cluster.namespace.enter, *super().command(),
                f"--listen-client-urls={self.endpoint}", f"--advertise-client-urls={self.endpoint}"]

    def has_cluster_version(self):
        return "storageVersion" in (self.status() or {})


class RecordedCluster(Cluster):
    def __init__(self, folder, place):
        self.namespace = Namespace()
        super().__init__(folder, "--bcrypt-cost=4", size=0)
        for name in sorted(os.listdir(shared("golden", place))):
            member = self.new_member(name=name)
            member.expected = unpack_golden(member.folder, place, name)
            with open(shared("golden", place, name, "MANIFEST.md")) as manifest:
                port = re.search(r"--initial-advertise-peer-urls \S+:(\d+)", manifest.read())
            member.peer_port = member.advertised_port = int(port.group(1))

    def new_member(self, *flags, program=None, name="joiner"):
        self.members.append(IsolatedMember(self, name, program, flags))
        return self.members[-1]


@kinds.golden
def a_recorded_cluster_runs(folder, place):
    if shared("golden", place) is None:
        raise harness.Skip("needs the golden data")
    cluster = RecordedCluster(folder, place).start()
    members = cluster.members
    for member in members:
        until(lambda m=member: m.ctl("put", m.name, "v", check=False).returncode == 0, "a write")
    for member in members:
        expect(member.ctl("get", members[-1].name), f"{members[-1].name}\nv\n")
        recorded = max((h for h in member.expected["db"]["hashkv"] if "error" not in h),
                       key=lambda h: h["rev"])
        expect(member.hash_kv(recorded["rev"])[:2],
               (recorded["hash"], recorded["compactRevision"]), member.name)
    expect(len({member.ctl("member", "list") for member in members}), 1)
    go_on(cluster)


def migrate(member, *arguments):
    return subprocess.run([os.path.join(BIN, "etcd-utl"), "migrate", "--data-dir", member.data,
                           *arguments], capture_output=True, text=True, timeout=DEADLINE_S,
                          check=False)


def stored_rows(member):
    """Returns the rows of a stopped member's store, which is bbolt afterwards."""
    done = migrate(member, "--to-storage=bbolt")
    expect(done.returncode, 0, done.stderr)
    with open(os.path.join(member.data, "member/snap/db"), "rb") as store:
        return Bolt(store.read()).buckets()


def a_forced_cluster_stores_one_member(folder):
    cluster = Cluster(folder, "--strict-reconfig-check=false", size=1).start()
    survivor, voter = cluster[0], cluster.add(learner=True).start()
    survivor.insist("member", "promote", "--wait", voter.hex_id)
    learner = cluster.add(learner=True)
    survivor.insist("put", "a", "1")
    for member in (survivor, voter):
        member.kill()
    survivor.flags += ("--force-new-cluster",)
    survivor.start().stop()
    rows = stored_rows(survivor)
    expect([json.loads(row)["name"] for row in rows["members"].values()], [survivor.name])
    expect(set(rows["members_removed"]), {m.hex_id.encode() for m in (voter, learner)})


def migrate_stores_the_version(folder):
    member = Cluster(folder, "--snapshot-count=1", size=1)[0]
    for target, text, stored in (("abc", "wrong target version format", b"3.7.0"),
                                 ("3.7", "storage version up-to-date", b"3.7.0"),
                                 ("3.6", "updated storage version", b"3.6.0"),
                                 ("3.8 --force", "forcefully set storage version", b"3.8.0")):
        member.data = os.path.join(folder, target)
        member.start()
        until(lambda: member.status().get("storageVersion") == "3.7.0", "a storage version")
        for _ in range(3):
            member.ctl("put", "a", "1")
        member.stop()
        done = migrate(member, "--target-version", *target.split())
        expect_in(text, done.stdout + done.stderr)
        expect(stored_rows(member)["meta"][b"storageVersion"], stored, target)


def register(tap):
    for place in RECORDED:
        tap.long_case(f"stores: the recorded cluster {place} runs", a_recorded_cluster_runs, place)
    tap.long_case("stores: a forced cluster stores one member", a_forced_cluster_stores_one_member)
    tap.long_case("stores: migrate stores the version", migrate_stores_the_version)
