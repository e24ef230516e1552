"""How steady a server is while it does something big: what 3,000 puts a second and 1,000 watchers notice of it.

Each scenario prepares its data, then puts are measured for some seconds without (`before`) and with the work (`during`).
Puts are an open loop: one that should have been sent while the server stood still is charged with the whole stand. How
late ticks were is the server's own count (etcd_server_tick_late_seconds), where it has one. Growth of memory is from just
before the work to its highest while the work went on, anonymous pages apart from those of mapped files. `fsync_max_ms` is
the server's longest sync of its log meanwhile (the bound of a bucket): a stall that is not longer is the disk's.

A scenario is a class: prepare() brings the data, work() does the thing and returns when it is done, giving further figures.
"""
import os
import re
import subprocess
import time

from lib.server import MIB, Fault, MemoryWatch, Server, OURS, tool

RATE = 3000
WATCHERS = 1000
BEFORE_S = 5
DURING_S = 3      # at least
MEMORY_MIB = 64   # targets of all scenarios
TICK_P999_MS = 20
TICK_MAX_MS = 100  # a heartbeat
PUTS = "--op put --conns 10 --inflight 1000 --prefix w --keys 1000 --key-bytes 7"


class Scenario:
    p99 = 1.5   # greatest p99 during the work, by that before
    longest_ms = 20
    env = {}

    def __init__(self, scale):
        self.scale = scale

    def count(self, n):
        return max(int(n * self.scale), 100)

    def prepare(self, m):
        pass

    def wait(self, m):
        """Until the work is due."""

    def place(self, m):
        """What must be known of the server before it starts."""


class Compaction(Scenario):
    """800,000 revisions of 100,000 keys."""
    p99, longest_ms = 1.2, 20

    def prepare(self, m):
        m.load("--op put --conns 10 --inflight 100 --prefix c --key-bytes 7", self.count(800000),
               keys=self.count(100000))

    def work(self, m):
        m.ctl("compaction", "--physical", str(m.revision()))
        return {}


class Defragmentation(Scenario):
    """A store of 400 MB."""

    def prepare(self, m):
        m.load("--op put --conns 10 --inflight 100 --prefix d --key-bytes 7 --shuffled", self.count(1200000),
               keys=self.count(1200000))

    def work(self, m):
        before = m.db_bytes()
        m.ctl("defrag")
        return {"mb_before": before / 1e6, "mb_after": m.db_bytes() / 1e6}


class Snapshot(Defragmentation):
    """The same store, saved by a client."""

    def work(self, m):
        path = os.path.join(m.folder, "saved.db")
        m.ctl("snapshot", "save", path)
        return {"mb": os.stat(path).st_size / 1e6}


class Lists(Scenario):
    """A hundred clients that each list 1 GB at the same time, for 20 s or until all have it."""

    def prepare(self, m):
        self.values = self.count(100000)
        m.load("--op put --conns 4 --inflight 16 --prefix l --key-bytes 7 --value-bytes 10000", self.values,
               keys=self.values)

    def work(self, m):
        name = "etcd_network_client_grpc_sent_bytes_total"
        before = m.numbers()[name]
        lists = m.begin("load", "--op range --conns 100 --prefix l --key-bytes 7", count=100, keys=self.values,
                        range_keys=self.values)
        try:
            lists.child.wait(20)
        except subprocess.TimeoutExpired:
            pass
        sent = m.numbers()[name] - before
        lists.kill()
        if sent < MIB:
            raise Fault("the lists have got nothing")
        return {"listed_mb": sent / 1e6}


class Expiry(Scenario):
    """100,000 leases with a key each; all run out at about the same time."""

    def prepare(self, m):
        self.leases = self.count(100000)
        self.ttl_s = 2 if self.scale < 0.1 else 30
        lease = {"leases": self.leases, "lease_first": 1000000}
        m.load("--op grant --conns 10 --inflight 100", self.leases, ttl=self.ttl_s, **lease)
        self.granted = time.monotonic()
        m.load("--op put --conns 10 --inflight 100 --prefix e --key-bytes 7", self.leases, keys=self.leases, **lease)

    def left(self, m):
        return int(m.ctl("get", "--prefix", "e", "--count-only", "-w", "fields").split('"Count" :')[1].split()[0])

    def wait(self, m):
        while self.left(m) == self.leases and time.monotonic() < self.granted + 3 * self.ttl_s:
            time.sleep(0.05)

    def work(self, m):
        begin = time.monotonic()
        while self.left(m) > 0:
            if time.monotonic() > begin + 300:
                raise Fault(f"{self.left(m)} leases have not run out")
            time.sleep(max(self.scale, 0.05))  # each look starts a program
        return {"first_to_last_s": time.monotonic() - begin}


class Deletion(Scenario):
    """A million keys, in one request."""

    def prepare(self, m):
        self.keys = self.count(1000000)
        m.load("--op put --conns 10 --inflight 100 --prefix x --key-bytes 7 --shuffled", self.keys, keys=self.keys)

    def work(self, m):
        deleted = int(m.ctl("del", "--prefix", "x"))
        if deleted != self.keys:
            raise Fault(f"{deleted} keys deleted, not {self.keys}")
        return {}


class SlowDisk(Scenario):
    """Each sync takes 50 ms more; the time before is that of an ordinary disk."""
    p99 = longest_ms = None

    def __init__(self, scale):
        super().__init__(scale)
        self.env = {"LD_PRELOAD": tool("../lib/programs/slowsync.so"), "SLOWSYNC_MS": "50"}

    def place(self, m):
        self.switch = self.env["SLOWSYNC_FILE"] = os.path.join(m.folder, "slow")

    def work(self, m):
        with open(self.switch, "w"):
            time.sleep(max(10 * self.scale, 1))
        os.unlink(self.switch)
        return {}


SCENARIOS = {"compaction": Compaction, "defragmentation": Defragmentation, "snapshot save": Snapshot,
             "lists": Lists, "leases run out": Expiry, "deletion": Deletion, "slow disk": SlowDisk}


# --- measuring ---------------------------------------------------------------------------------------------


def look(m):
    """Of both histograms {bound in ms: how many were at most that}, of all so far; empty when there is none."""
    found = {"tick_late": {}, "disk_wal_fsync_duration": {}}
    for name, value in m.numbers().items():
        bound = re.fullmatch(r'etcd_(?:server_)?(tick_late|disk_wal_fsync_duration)_seconds_bucket{le="(.*)"}', name)
        if bound:
            found[bound.group(1)][float(bound.group(2)) * 1000] = value
    return found


def highest(before, after, share):
    """The bound that this share of what was counted between two looks does not exceed."""
    counts = {bound: after[bound] - before.get(bound, 0) for bound in sorted(after)}
    whole = max(counts.values())
    return min(bound for bound, n in counts.items() if n >= share * whole)


def counted(before, after):
    """How late ticks were and how long syncs of the log took, between two looks."""
    figures = {}
    late, sync = ((before[name], after[name]) for name in ("tick_late", "disk_wal_fsync_duration"))
    if late[1]:
        figures = {"ticks": max(late[1].values()) - max(late[0].values(), default=0),
                   "tick_p999_ms": highest(*late, 0.999), "tick_max_ms": highest(*late, 1)}
    return {**figures, "fsync_max_ms": highest(*sync, 1)}


def milliseconds(result, key):
    return result[key] / 1000


def during(m, scenario, seconds):
    """The work, under puts that go on until it is done and for at least `seconds`."""
    before, memory_watch = look(m), MemoryWatch(m.pid)
    puts = m.begin("load", PUTS, rate=RATE, count=10 ** 9)
    try:
        begin = time.monotonic()
        more = scenario.work(m)
        took = time.monotonic() - begin
        time.sleep(max(0, seconds - took))
    finally:
        result = puts.finish()
        anonymous, whole = memory_watch.growth()
    return {"work_s": took, **more, "puts": result["requests"], "failed": result["failed"], "rate": result["rate"],
            "p50_ms": milliseconds(result, "p50_us"), "p99_ms": milliseconds(result, "p99_us"),
            "longest_ms": milliseconds(result, "max_us"), "anon_growth_mib": anonymous, "rss_growth_mib": whole,
            **counted(before, look(m))}


def measure(m, name, scale, scenario=None):
    """All figures of one scenario on a server that runs. Another etcd may refuse puts and cancel
    watchers, as it does when it is overloaded or defragments; ours may not."""
    scenario = scenario or SCENARIOS[name](scale)
    seconds = max(BEFORE_S * min(scale, 1), 0.5)
    scenario.prepare(m)
    watchers = m.watchers(f"--watchers {WATCHERS} --conns 10 --streams 10 --prefix w --keys 1000 --key-bytes 7")
    # The better of two: what the preparation has left to the disk would flatter the ratio.
    quiet_runs = [m.begin("load", PUTS, count=max(int(RATE * seconds), 100), rate=RATE).result()
                  for _ in range(2 if scale >= 1 else 1)]
    quiet = min(quiet_runs, key=lambda result: result["p99_us"])
    scenario.wait(m)
    seen = during(m, scenario, max(DURING_S * min(scale, 1), 0.5))
    watched = watchers.finish()
    failed = seen["failed"] + sum(result["failed"] for result in quiet_runs)
    if m.side == "ours" and (failed or watched["cancelled"] or watched["streams_ended"]):
        raise Fault(f"{m.side}: {name}: {failed} puts failed, watchers: {watched}")
    before = milliseconds(quiet, "p99_us")
    return {"p50_before_ms": milliseconds(quiet, "p50_us"), "p99_before_ms": before,
            "longest_before_ms": milliseconds(quiet, "max_us"), **seen,
            "p99_ratio": seen["p99_ms"] / before, "events": watched["events"],
            "event_p99_ms": milliseconds(watched, "p99_us"), "event_max_ms": milliseconds(watched, "max_us")}


def start(name, folder, scale):
    """Our server, with what the scenario wants; gives both."""
    scenario = SCENARIOS[name](scale)
    m = Server("ours", OURS, folder)
    scenario.place(m)
    m.env = scenario.env
    m.start()
    return m, scenario


def bounds(scenario):
    """(figure, greatest value) of the targets."""
    return [(figure, bound) for figure, bound in
            (("p99_ratio", scenario.p99), ("longest_ms", scenario.longest_ms), ("anon_growth_mib", MEMORY_MIB),
             ("tick_p999_ms", TICK_P999_MS), ("tick_max_ms", TICK_MAX_MS)) if bound is not None]
