"""Heavy jobs on three members, under the puts and watchers of steadiness.py at the leader."""
from lib import steadiness
from lib.figures import below, line
from lib.server import Fault

BULK = "--op put --conns 10 --inflight 100 --key-bytes 7"


class EachDefragmentation(steadiness.Defragmentation):
    def work(self, leader):
        for member in self.group.members:
            member.ctl("defrag")
        return {}


class NewMember(steadiness.Scenario):
    def prepare(self, leader):
        leader.load(f"{BULK} --prefix n --shuffled", self.count(1000000), keys=self.count(1000000))
        self.new = self.group.add_learner()

    def work(self, leader):
        self.group.catch_up(self.new, leader.revision())
        return {}


class Revocation(steadiness.Scenario):
    def prepare(self, leader):
        leader.load("--op grant --leases 1 --lease-first 1 --ttl 100000", 1)
        self.keys = self.count(300000)
        leader.load(f"{BULK} --prefix r --leases 1 --lease-first 1", self.keys, keys=self.keys)

    def work(self, leader):
        leader.ctl("lease", "revoke", "1")
        if leader.ctl("get", "--prefix", "r", "--limit=1", "--keys-only"):
            raise Fault("the keys of the lease are still there")
        return {}


SCENARIOS = {"compaction": steadiness.Compaction,
             "defragmentation of each member": EachDefragmentation,
             "backup": steadiness.Snapshot,
             "a new member catches up": NewMember,
             "deletion of a million keys": steadiness.Deletion,
             "revocation of 300,000 keys": Revocation}


def measure(bench, figures):
    for row, kind in SCENARIOS.items():
        scenario = kind(bench.scale)
        group = scenario.group = bench.group(3)
        term = group.term()
        seen = steadiness.measure(group.find("leader"), row, bench.scale, scenario)
        seen["elections"] = group.term() - term
        for figure in ("work_s", "p99_before_ms", "p99_ms", "longest_ms", "failed", "elections"):
            figures.add(row, figure, bench.side, seen[figure])


def show(figures):
    for row, its in figures.values.items():
        for figure in its:
            if figure in ("failed", "elections"):
                below(figures, row, figure, 0)
            else:
                line(figures, row, figure)
