"""The rows of `run` about clusters. CPU is that of all members together."""
import contextlib
import json
import os
import signal
import subprocess
import time

from lib.figures import at_least, at_most, below, line
from lib.server import (BUILD, RUNNING, START_S, Fault, MemoryWatch, Server, cpu_seconds, end_all,
                        free_ports, memory, tool, until)

WIDE = "--conns 100 --inflight 10"
GET = f"--op get {WIDE} --keys 100000 --shuffled"
# members, name, whom the load goes to, its options, count at scale 1, least rate and greatest CPU
LOADS = [
    (3, "put to the leader 100x10", "leader", f"--op put {WIDE}", 100000, 5, 1 / 7),
    (3, "put to a follower 100x10", "follower", f"--op put {WIDE}", 100000, 5, 1 / 7),
    (3, "put to the leader 1x100", "leader", "--op put --inflight 100", 50000, 4, 1 / 6),
    (3, "txn of 8 puts 100x10", "leader", f"--op txn {WIDE} --shuffled", 20000, 4, 1 / 6),
    (3, "put to the leader 1x1", "leader", "--op put", 3000, 1.4, 1 / 2.5),
    (3, "get l from the leader 100x10", "leader", GET, 200000, 4, 1 / 7),
    (3, "get l from a follower 100x10", "follower", GET, 200000, 4, 1 / 7),
    (5, "put to the leader 100x10", "leader", f"--op put {WIDE}", 100000, 5, 1 / 7),
]
# name, signal, greatest ratio of the longest gap in acknowledged writes
FAILOVERS = [("3 members: leader killed", signal.SIGKILL, 1 / 5),
             ("3 members: leader stopped", signal.SIGTERM, 1)]
IDLE = "3 members: idle"
CATCH_UP = "3 members: a new member catches up"
IDLE_S = 10
CATCH_UP_S = 1800


def peer_entry(member):
    return f"{member.name}={member.scheme}://127.0.0.1:{member.advertised_port}"


class Delay:
    """A proxy that adds a round trip in front of a port, and ends with the members."""

    def __init__(self, target_port, round_trip_ms):
        self.port = free_ports(1)[0]
        self.child = subprocess.Popen(
            [tool("delay"), str(self.port), str(target_port), str(int(round_trip_ms * 500))])
        RUNNING.append(self)

    def kill(self):
        self.child.kill()
        self.child.wait()
        RUNNING.remove(self)


class Group:
    """The members of one side. With `round_trip_ms`, their peer traffic goes through a proxy.
    Members whose directories exist need the `peer_ports` that they had."""

    def __init__(self, side, program, folder, size, round_trip_ms=0, flags=(), secure=False,
                 peer_ports=()):
        self.side, self.program, self.folder, self.members = side, program, folder, []
        self.round_trip_ms, self.flags = round_trip_ms, flags
        self.secure, self.peer_ports = secure, iter(peer_ports)
        for _ in range(size):
            self.new_member()
        self.start(self.members, "new")

    def new_member(self):
        name = f"m{len(self.members)}"
        member = Server(self.side, self.program, os.path.join(self.folder, name), *self.flags)
        self.members.append(member)
        member.peer_port = next(self.peer_ports, member.peer_port)
        member.name, member.advertised_port = name, member.peer_port
        if self.secure:
            member.secure()
        if self.round_trip_ms:
            member.advertised_port = Delay(member.peer_port, self.round_trip_ms).port
            member.flags += ("--initial-advertise-peer-urls", peer_entry(member).partition("=")[2])
        return member

    def start(self, members, state):
        for member in members:
            member.flags += ("--initial-cluster", ",".join(map(peer_entry, self.members)),
                             "--initial-cluster-state", state)
            member.spawn()
        for member in members:
            until(lambda m=member: "ready to serve" in m.log() or m.child.poll() is not None,
                  "a member that serves", CATCH_UP_S if state == "existing" else START_S)
            if member.child.poll() is not None:
                raise Fault(f"{member.program} does not start:\n{member.log()[-2000:]}")

    def find(self, role):
        def found():
            for member in self.members:
                status = member.status()
                leader = status.get("leader")
                if leader and (leader == status["header"]["member_id"]) == (role == "leader"):
                    return member
            return None
        return until(found, f"a {role}")

    def cpu_seconds(self):
        return sum(cpu_seconds(m.pid) for m in self.members)

    def term(self):
        return self.find("leader").status()["raftTerm"]

    def settle(self):
        """Waits until every member has applied what is committed."""
        def reads(member):
            with contextlib.suppress(Fault):
                return member.revision()
            return None
        for member in self.members:
            until(lambda m=member: reads(m), "a linearizable read", CATCH_UP_S)

    def add_learner(self):
        """Returns a new member that the others know, and that has not been started."""
        return self.announce(self.find("leader"), self.new_member())

    @staticmethod
    def announce(leader, new):
        def added():  # refused until the members have been connected for some seconds
            try:
                return leader.ctl("member", "add", new.name, "--learner",
                                  "--peer-urls", peer_entry(new).partition("=")[2])
            except Fault:
                return None
        until(added, "a learner is added", pause_s=0.1)
        return new

    def remove_learner(self):
        learner = self.members.pop()
        status = learner.status()
        learner.end()
        self.find("leader").ctl("member", "remove", f"{status['header']['member_id']:x}")

    @staticmethod
    def await_revision(learner, revision):
        def caught_up():
            read = learner.ctl("get", "absent", "--consistency=s", "-w", "json")
            return json.loads(read)["header"]["revision"] >= revision
        until(caught_up, "the learner has caught up", CATCH_UP_S)

    def catch_up(self, new, revision):
        self.start([new], "existing")
        self.await_revision(new, revision)


def measure_loads(groups, loads, scaled, figures):
    for group in groups:
        group.find("leader").load("--op put --conns 10 --inflight 20 --keys 100000 --shuffled",
                                  scaled(100000))
    for size, name, role, options, count, *_ in loads:
        for group in groups:
            target, before = group.find(role), group.cpu_seconds()
            result = target.load(options, scaled(count))
            result["cpu"] = (group.cpu_seconds() - before) * 100000 / scaled(count)
            for figure in ("rate", "cpu", "p50_us", "p99_us"):
                figures.add(f"{size} members: {name}", figure, group.side, result[figure])


def measure_idle(group, seconds, figures):
    before = group.cpu_seconds()
    time.sleep(seconds)
    figures.add(IDLE, "cpu_percent", group.side, (group.cpu_seconds() - before) / seconds / 3 * 100)
    figures.add(IDLE, "anon_mib", group.side, max(memory(m.pid, "RssAnon") for m in group.members))


def fail_over(group, signum, writes_around=200, seconds_after=0):
    """Writes to the two followers, and returns the times of the acknowledgements in ns after the
    signal. A lost proposal is given up after 250 ms at the earliest."""
    leader, journal = group.find("leader"), os.path.join(group.folder, "journal")
    command = [os.path.join(BUILD, "test/lib/programs/load"), journal, "1", "1000",
               *(m.endpoint for m in group.members if m is not leader)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
        def writes():
            load.stdin.write(b"\n")
            load.stdin.flush()
            return sum(map(int, load.stdout.readline().split()[::2]))
        try:
            until(lambda: writes() > writes_around, "writes before the failover")
            signalled_ns = time.monotonic_ns()
            leader.end(signum)
            enough = writes() + writes_around
            end_ns = signalled_ns + seconds_after * 10**9
            until(lambda: writes() > enough and time.monotonic_ns() > end_ns,
                  "writes after the failover")
            load.stdin.close()
            load.wait(START_S)
        finally:
            load.kill()
    with open(journal) as lines:
        ends = sorted(int(w[3]) for w in map(str.split, lines) if w[0] == "put" and w[6] != "0")
    leader.start()
    return [end - signalled_ns for end in ends]


def measure_failover(group, row, signum, figures):
    ends = fail_over(group, signum)
    figures.add(row, "gap_ms", group.side, max(b - a for a, b in zip(ends, ends[1:])) / 1e6)


def measure_catch_up(group, keys, figures):
    leader = group.find("leader")
    leader.load("--op put --conns 10 --inflight 100 --shuffled", keys, keys=keys)
    puts, revision = "--op put --conns 10 --inflight 10 --rate 1000 --prefix p", leader.revision()
    before = leader.load(puts, max(keys // 300, 100))
    new = group.add_learner()
    load, watch = leader.begin("load", puts, count=10**9), MemoryWatch(leader.pid)
    try:
        began = time.monotonic()
        until(lambda: leader.revision() > revision + before["requests"], "the load has begun")
        group.catch_up(new, revision)
        figures.add(CATCH_UP, "seconds", group.side, time.monotonic() - began)
    finally:
        growth, during = watch.growth()[0], load.finish()
    figures.add(CATCH_UP, "sender_growth_mib", group.side, growth)
    figures.add(CATCH_UP, "p99_ratio", group.side, during["p99_us"] / before["p99_us"])


def measure(folder, programs, settings, figures):
    """`programs` is a list of (side, server); `settings` has rows, scale, scaled() and keys."""
    def groups(name, size):
        end_all()
        return [Group(*side, os.path.join(folder, name), size) for side in programs]
    for size in (3, 5):
        loads = [row for row in LOADS
                 if row[0] == size and settings.rows.search(f"{size} members: {row[1]}")]
        if loads:
            measure_loads(groups(f"loads{size}", size), loads, settings.scaled, figures)
    failovers = [row for row in FAILOVERS if settings.rows.search(row[0])]
    for group in groups("failover", 3) if failovers or settings.rows.search(IDLE) else ():
        measure_idle(group, IDLE_S * min(settings.scale, 1), figures)
        for name, signum, _ in failovers:
            measure_failover(group, name, signum, figures)
    for group in groups("join", 3) if settings.keys > 0 and settings.rows.search(CATCH_UP) else ():
        measure_catch_up(group, settings.keys, figures)
    end_all()


def show(f):
    for size, name, *_, rate, cpu in LOADS:
        row = f"{size} members: {name}"
        if f.get(row, "rate", "ours"):
            at_least(f, row, "rate", rate)
            at_most(f, row, "cpu", cpu)
            line(f, row, "p50_us")
            line(f, row, "p99_us")
    ratios = [(name, "gap_ms", ratio) for name, _, ratio in FAILOVERS]
    ratios += [(IDLE, "cpu_percent", 1 / 4), (IDLE, "anon_mib", 1 / 4),
               (CATCH_UP, "seconds", 1 / 2)]
    for row, figure, ratio in ratios:
        if f.get(row, figure, "ours"):
            at_most(f, row, figure, ratio)
    if f.get(CATCH_UP, "seconds", "ours"):
        below(f, CATCH_UP, "p99_ratio", 2)
        below(f, CATCH_UP, "sender_growth_mib", 32)
