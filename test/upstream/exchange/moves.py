"""A cluster moves from upstream to us and back under load, by each way of doc/migration.md.

The seed chooses the order of the ways and of the members, and what happens between two steps. After
each move the cluster is used further, its tables are compared, and all acknowledged keys are read.
"""
import contextlib
import os
import random
import shutil
import socket
import threading

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, upstream
from handover import OURS, change, compact_and_defragment, go_on, join, leave
from harness import expect, fresh_seed, until
from helpers import UTL, output
from logs import CHEAP_LOGINS, await_storage_version, downgrade, move
from raw import Raw, kvs

SIZE = 3
PAUSE_S = 0.02  # between two writes of the load
WRITES_PER_CONNECTION = 20
VALUE_BYTES = (1, 30, 300, 900, 900, 5000)


class Load:
    """Writes to any member. Keys below kept/ are written once, and `kept` has those that were
    acknowledged. The others are overwritten and deleted, which gives compactions their work."""

    def __init__(self, cluster, seed):
        self.cluster, self.dice, self.kept, self.sent = cluster, random.Random(seed), {}, 0
        self.lock, self.ended = threading.Lock(), threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.thread.join()

    def write(self, raw):
        self.sent += 1
        key = f"kept/{self.sent:07}"
        value = self.dice.randbytes(self.dice.choice(VALUE_BYTES) // 2).hex()
        if self.dice.random() < 0.6:
            key = f"changed/{self.dice.randrange(8)}"
            return (raw.delete(key) if self.dice.random() < 0.3 else raw.put(key, value)).code == 0
        acknowledged = raw.put(key, value).code == 0
        if acknowledged:
            self.kept[key] = value
        return acknowledged

    def write_to(self, member):
        socket.create_connection(("127.0.0.1", member.port)).close()  # else Raw would complain
        with Raw(member.endpoint) as raw:
            for _ in range(WRITES_PER_CONNECTION):
                with self.lock:
                    if not self.write(raw):
                        return
                self.ended.wait(PAUSE_S)

    def run(self):
        while not self.ended.wait(PAUSE_S):
            with contextlib.suppress(AssertionError, OSError):  # the member is down
                self.write_to(self.dice.choice(list(self.cluster.members)))

    def idle(self):
        return self.lock

    def advance(self, writes=10):
        wanted = len(self.kept) + writes
        until(lambda: len(self.kept) >= wanted, "acknowledged writes")

    def check(self):
        with self.lock:
            for member in self.cluster.members:
                member.insist("get", "no-key")
                with Raw(member.endpoint) as raw:
                    stored = {kv[0]: kv[1] for kv in kvs(raw.range("kept/", "kept0").body)}
                lost = [key for key, value in self.kept.items() if stored.get(key) != value]
                expect(lost, [], f"acknowledged writes that {member} lacks")


class Story:
    def __init__(self, cluster, load, dice, theirs, is_36):
        self.cluster, self.load, self.dice = cluster, load, dice
        self.theirs, self.is_36 = theirs, is_36

    # What happens between two steps.

    def move_the_leader(self):
        self.cluster.make_leader(self.dice.choice(self.cluster.members))

    def fall_behind(self):
        member = self.dice.choice(self.cluster.members)
        member.kill()
        self.load.advance(SNAPSHOT_LAG // 2)
        member.start()

    def compact(self):
        compact_and_defragment(self.cluster)

    def add_a_role_and_a_lease(self):
        member = self.dice.choice(self.cluster.members)
        change(member, f"role add r{self.dice.getrandbits(32)}", "already exists")
        member.insist("lease", "grant", "100000")

    def each_member(self):
        for member in self.dice.sample(self.cluster.members, SIZE):
            yield member
            self.load.advance()
            event = self.dice.choice((self.move_the_leader, self.fall_behind, self.compact,
                                      self.add_a_role_and_a_lease))
            print(f"#   {member} has moved; {event.__name__}", flush=True)
            event()

    def lower_for(self, program):
        if self.is_36 and program != OURS:
            downgrade(self.cluster)

    def await_the_downgrade(self):
        until(lambda: not any((m.status() or {}).get("downgradeInfo", {}).get("enabled")
                              for m in self.cluster.members), "the downgrade ends")

    # The ways.

    def in_place(self, program):
        self.lower_for(program)
        for member in self.each_member():
            if self.dice.random() < 0.5:
                member.kill()
            move(member, program)
        self.await_the_downgrade()

    def by_removing_and_adding(self, program):
        """3.6 does not join during a downgrade, so one member goes back in place and keeps the
        version down."""
        if self.is_36 and program != OURS:
            downgrade(self.cluster)
            move(self.dice.choice(self.cluster.members), program)
            self.cluster.leader().insist("downgrade", "cancel")
        for member in self.each_member():
            if member.program != program:
                leave(self.cluster, member)
                join(self.cluster, program)

    def as_a_single_member(self, program):
        for member in self.dice.sample(self.cluster.members, SIZE - 1):
            leave(self.cluster, member)
        move(self.cluster[0], program, *(("--target-version", "3.6") if self.is_36 else ()))
        for _ in range(SIZE - 1):
            join(self.cluster, program)

    def through_a_snapshot(self, program):
        self.lower_for(program)
        backup, saved = os.path.join(self.cluster.folder, "backup.db"), dict(self.load.kept)
        source = self.dice.choice(self.cluster.members)
        source.insist("get", "no-key")
        source.insist("snapshot", "save", backup)
        for member in self.cluster.members:
            member.kill()
        with self.load.idle():
            self.load.kept = saved
        tool = UTL if program == OURS else os.path.join(os.path.dirname(program), "etcdutl")
        for member in self.cluster.members:
            shutil.rmtree(member.data)
            output(tool, "snapshot", "restore", "--bump-revision=0", backup,
                   f"--data-dir={member.data}",
                   f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer_url}",
                   f"--initial-cluster={self.cluster.initial_cluster()}")
            member.program, member.known_id = program, None
        self.cluster.start()
        self.await_the_downgrade()

    def move_all(self, way, program):
        print(f"# to {'us' if program == OURS else 'upstream'} {way.__name__}", flush=True)
        way(program)
        lowered = self.is_36 and program != OURS
        await_storage_version(self.cluster.members, "3.6.0" if lowered else "3.7.0")
        joiners = [OURS] if self.is_36 and not lowered else [OURS, self.theirs]
        go_on(self.cluster, self.dice.choice(joiners), self.load.idle)
        self.load.check()

    def tell(self):
        ways = (self.in_place, self.by_removing_and_adding, self.as_a_single_member,
                self.through_a_snapshot)
        for there, back in zip(*(self.dice.sample(ways, len(ways)) for _ in range(2))):
            self.move_all(there, OURS)
            self.move_all(back, self.theirs)


def back_and_forth(folder, variable):
    theirs, seed = upstream(variable), int(fresh_seed())
    print(f"# SEED={seed}", flush=True)
    cluster = Cluster(folder, CHEAP_LOGINS, *EARLY_SNAPSHOTS, programs=[theirs] * SIZE).start()
    with Load(cluster, seed) as load:
        load.advance()
        try:
            Story(cluster, load, random.Random(seed), theirs, variable == "ETCD_36").tell()
        except AssertionError as error:
            raise AssertionError(cluster.log_tails(10)) from error
    print(f"# {len(load.kept)} acknowledged keys were kept, of {load.sent} writes")


def register(tap):
    for variable, name in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        tap.long_case(f"moves: back and forth with {name}, by each way", back_and_forth, variable)
