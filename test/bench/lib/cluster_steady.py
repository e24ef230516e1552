"""Heavy jobs on three members, under the puts and watchers of steadiness.py at the leader.

The jobs follow each other on one store, because loading it takes upstream minutes.
"""
import os
import sys

from lib import steadiness
from lib.figures import below, line
from lib.server import Fault

BULK = "--op put --conns 10 --inflight 100 --key-bytes 7"


class Job(steadiness.Scenario):
    def __init__(self, scale, group):
        super().__init__(scale)
        self.group, self.keys = group, self.count(1000000)

    def work(self, leader):
        """Another etcd may report a timeout and still do the job, which then lasts until every
        member serves a linearizable read."""
        try:
            self.run(leader)
        except Fault as fault:
            if leader.side == "ours":
                raise
            print(fault, file=sys.stderr)
            self.group.settle()
        return {}


class Backup(Job):
    def prepare(self, leader):
        leader.load(f"{BULK} --prefix x --shuffled", self.keys, keys=self.keys)

    def run(self, leader):
        leader.ctl("snapshot", "save", os.path.join(leader.folder, "saved.db"))


class Defragmentation(Job):
    def run(self, leader):
        for member in self.group.members:
            member.ctl("defrag")


class NewMember(Job):
    def prepare(self, leader):
        self.new = self.group.add_learner()

    def run(self, leader):
        self.group.catch_up(self.new, leader.revision())


class Deletion(Job):
    run = steadiness.Deletion.work


class Compaction(Job):
    run = steadiness.Compaction.work


class Revocation(Job):
    def prepare(self, leader):
        leader.load("--op grant --leases 1 --lease-first 1 --ttl 100000", 1)
        keys = self.count(300000)
        leader.load(f"{BULK} --prefix r --leases 1 --lease-first 1", keys, keys=keys)

    def run(self, leader):
        leader.ctl("lease", "revoke", "1")
        if leader.ctl("get", "--prefix", "r", "--limit=1", "--keys-only"):
            raise Fault("the keys of the lease are still there")


JOBS = {"backup": Backup,
        "defragmentation of each member": Defragmentation,
        "a new member catches up": NewMember,
        "deletion of a million keys": Deletion,
        "compaction": Compaction,
        "revocation of 300,000 keys": Revocation}


def measure(bench, figures):
    group = bench.group(3)
    for row, kind in JOBS.items():
        group.settle()
        term = group.term()
        seen = steadiness.measure(group.find("leader"), row, bench.scale, kind(bench.scale, group))
        seen["elections"] = group.term() - term
        if kind is NewMember:
            group.remove_learner()
        for figure in ("work_s", "p99_before_ms", "p99_ms", "longest_ms", "failed", "elections"):
            figures.add(row, figure, bench.side, seen[figure])


def show(figures):
    for row, its in figures.values.items():
        for figure in its:
            if figure in ("failed", "elections"):
                below(figures, row, figure, 0)
            else:
                line(figures, row, figure)
