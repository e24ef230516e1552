"""Which writes were acknowledged, where their copies are, and which an action has destroyed.

Copies are found by searching the files for the values, so no program under test is trusted.
"""
import collections
import contextlib
import itertools
import re

from clients import ORIGIN
from volume import read_tree

VALUE = re.compile(rb"<<(w/\w+)>>")
ANY_FILE = re.compile("")
ANY_STORE = re.compile(r"(^|/)db[^/]*$|\.db$")  # also one that was set aside
STORE = re.compile(r"member/snap/db$")
WAL = re.compile(r"(^|member/)wal/.*\.wal$")


def keys_in(files, kind):
    return {key.decode() for path, (content, _) in files.items() if kind.search(path)
            for key in VALUE.findall(content)}


def visible(machine, kind=STORE):
    return keys_in(read_tree(machine.volume.path), kind)


def trees(machine):
    volume = machine.volume
    with machine.frozen():
        return [read_tree(volume.device), *([] if volume.mounted else [read_tree(volume.path)])]


def usable(files):
    """Returns the writes that a member can start from: without a WAL, it counts as new."""
    return keys_in(files, STORE) | keys_in(files, WAL) if any(map(WAL.search, files)) else set()


def held(machine):
    """Returns the writes that its store or its WAL has, whether or not it can start from them."""
    files = read_tree(machine.volume.path)
    return keys_in(files, STORE) | keys_in(files, WAL)


class Ledger:
    def __init__(self, machines):
        self.machines = machines
        self.attempted, self.acknowledged, self.forfeited = set(), set(), set()
        self.destroyed = collections.defaultdict(set)  # by machine: the copies that actions took
        self.stored = collections.defaultdict(set)  # by machine: in its store since the last action
        self.last_stored = {}  # those of them that the last stock-taking found
        self.outcasts = set()  # the machines that a forced member has left behind
        self.since_force = set()  # the writes that they cannot have
        self.refounded = set()  # the writes that a store without the origin has acknowledged
        self.kept = set()  # the writes in directories that the operator has moved away
        self.sent = collections.defaultdict(set)  # by machine: the writes of its client
        self.shadowed = set()  # on a late volume, in whose place an action has put older data
        self.unguarded = set()  # restored machines that no lineage separates from the others
        self.ahead = {}  # by machine, at the others' rollback: its given-up writes and snapshots
        self.origin_exists = True

    def attempt(self, key, machine):
        self.attempted.add(key)
        self.sent[machine].add(key)
        if machine in self.outcasts:
            self.forfeited.add(key)
        elif self.outcasts:
            self.since_force.add(key)

    def acknowledge(self, key, has_origin):
        if not has_origin and self.origin_exists:  # checks.py decides whether it may serve at all
            self.forfeited.add(key)
        if not has_origin:
            self.refounded.add(key)
        self.acknowledged.add(key)

    def owed(self):
        """Returns the writes that must not be lost."""
        return self.acknowledged - self.forfeited

    def take_stock(self):
        """Returns the usable copies of each machine."""
        copies = {}
        for machine in self.machines:
            found = trees(machine)
            copies[machine] = set().union(*map(usable, found))
            if machine.version == "upstream":  # it accepts the snapshot of any lineage
                self.stored[machine] -= self.last_stored.get(machine, set())
            self.last_stored[machine] = set().union(*(keys_in(files, STORE) for files in found))
            self.stored[machine] |= self.last_stored[machine]
        return copies

    @contextlib.contextmanager
    def destroying(self, victims, unseen=False):
        """Surrounds an action on files. `unseen`: the victims may have written to deleted files."""
        before = self.take_stock()
        yield
        for machine in victims:
            self.destroyed[machine] |= self.attempted if unseen else before[machine]
            self.stored[machine].clear()
        copies = self.take_stock()
        self.origin_exists = any(ORIGIN in keys for keys in copies.values())
        for machine in (m for m in self.machines if not m.volume.mounted):
            if ORIGIN in (shown := usable(read_tree(machine.volume.path))):  # it votes with these
                hidden = (copies[machine] & self.destroyed[machine]) - shown
                copies[machine] -= hidden
                self.shadowed |= hidden
        voters = [m for m in self.machines if not m.removed and m not in self.outcasts]
        for key in self.attempted - self.forfeited:
            left = sum(key in copies[m] for m in voters)
            gone = sum(key in self.destroyed[m] and key not in copies[m] for m in voters)
            if gone >= max(left, 1):
                self.forfeited.add(key)

    def leave_ahead(self, victims):
        """Follows their rollback. To upstream, a member with newer data may seem behind."""
        for machine in set(self.machines) - set(victims):
            if not any(map(machine.is_foreign_to, victims)):
                self.settle_rollback([machine])
                keys = self.stored[machine] & self.forfeited
                self.ahead[machine] = keys, machine.snapshots_applied()

    def settle_rollback(self, machines):
        """Excuses what their snapshots have replaced so far. A later snapshot excuses nothing."""
        for machine in machines:
            self.stored[machine] = self.must_keep(machine)
            self.ahead.pop(machine, None)

    def forget_lineages(self, victims):
        """Precedes the deletion of their records, after which they match any lineage."""
        for machine, other in itertools.permutations(self.machines, 2):
            if (machine.restored_in or 0) > (other.restored_in or 0) and ORIGIN in held(other) \
                    and machine.token == other.token and machine.is_foreign_to(other) \
                    and (machine in victims or other in victims):
                self.unguarded.add(machine)

    def unguarded_writes(self):
        """Returns the writes that the leader of the others may replace, since they lack them."""
        return set().union(*(self.sent[m] - m.restored_keys for m in self.unguarded)).difference(
            *(self.stored[m] for m in self.machines if m not in self.unguarded))

    def force(self, survivors):
        """Forcing a new cluster gives up every copy but what the survivors have applied."""
        self.settle_rollback(self.machines)
        self.outcasts = set(self.machines) - set(survivors)
        self.forfeited |= self.attempted - set().union(*map(visible, survivors))

    def set_aside(self, machine, served):
        """The operator moves its data away, and so gives up what the cluster does not serve."""
        keys = held(machine)
        self.kept |= keys
        self.forfeited |= keys.difference(served)
        self.stored[machine].clear()

    def continue_from(self, keys):
        """The operator begins a cluster from one copy, all of which is owed."""
        self.settle_rollback(self.machines)
        self.forfeited = self.attempted - keys
        replaced, self.unguarded = self.unguarded_writes() - keys, set()
        for stored in self.stored.values():
            stored.difference_update(replaced)
        self.outcasts, self.since_force, self.origin_exists = set(), set(), ORIGIN in keys

    def must_keep(self, machine):
        """Returns the writes of its store, less those that upstream's snapshot may take."""
        keys, snapshots = self.ahead.get(machine, (set(), 0))
        compared = not any("upstream" in m.suffered for m in self.machines)
        replaced = not compared and machine.snapshots_applied() > snapshots
        return self.stored[machine] - (keys if replaced else set())

    def overwritten(self):
        """Returns the acknowledged writes whose last copy is gone, and not through an action."""
        owed = self.owed()
        stored = set().union(*map(self.must_keep, self.machines)) & self.acknowledged
        for files in (files for machine in self.machines for files in trees(machine)):
            owed -= keys_in(files, ANY_FILE)
            stored -= keys_in(files, ANY_STORE)
        return (owed | stored) - (self.shadowed & self.forfeited) - self.unguarded_writes()
