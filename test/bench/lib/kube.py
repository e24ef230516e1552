"""Kubernetes' load on a group of members, and what it costs them.

kubernetes.pb.xz is a RangeResponse with 48 running pods, 8 node leases and 16 events, exactly as
kube-apiserver 1.34.3 stored them. `test/bench/kubernetes-apiserver FILE` makes such a file.
"""
import collections
import contextlib
import glob
import itertools
import lzma
import mmap
import os
import re
import sys
import tempfile
import threading
import time

from lib.cluster_rows import Group
from lib.server import BUILD, ENV, PROGRAMS, TOP, Fault, Job, MemoryWatch, end_all, memory, tool

FIXTURE = os.path.join(TOP, "test/bench/kubernetes.pb.xz")
RATE = int(ENV("KUBE_RATE", "1000"))
# By members. Three of upstream's fall behind at RATE on two cores, and then batch more.
RATES = {1: RATE, 3: int(ENV("KUBE_RATE", "300"))}
POD_BYTES = 7762  # on average
LISTS = {"pages": "--limit 500", "stream": "--stream 1", "keys_only": "--keys-only 1",
         "keys_only_stream": "--keys-only 1 --stream 1"}
THREADS = ("io", "wal", "store", "peer")
SECTOR_BYTES = 512
MAP_LOCKED, LOCK_EVERY_S = 0x2000, 2


def text_of(path):
    with open(path) as f:
        return f.read()


def device_bytes(folder):
    """Returns what the folder's device has written for all processes, or None without a device.
    A process's own counter has a whole large folio for each write into it."""
    os.sync()
    device = os.stat(folder).st_dev
    path = f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat"
    return int(text_of(path).split()[6]) * SECTOR_BYTES if os.path.exists(path) else None


def read_bytes(members):
    """Returns what the members have read from their devices."""
    return sum(int(re.search(r"^read_bytes: (\d+)", text_of(f"/proc/{m.pid}/io"), re.M)[1])
               for m in members)


def slow_syncs(member):
    """Returns how many syncs of its WAL have taken more than 32 ms."""
    numbers, name = member.numbers(), "etcd_disk_wal_fsync_duration_seconds"
    return numbers[f"{name}_count"] - numbers[f'{name}_bucket{{le="0.032"}}']


def use_of(members):
    """Returns what the members have used so far. Threads that have ended count only in the sums."""
    use = collections.Counter(read=read_bytes(members), slow=sum(map(slow_syncs, members)))
    for member in members:
        fields = text_of(f"/proc/{member.pid}/stat").rpartition(")")[2].split()
        user, kernel = map(int, fields[11:13])
        use.update(ticks=user + kernel, kernel_ticks=kernel)
        for task in glob.glob(f"/proc/{member.pid}/task/*"):
            with contextlib.suppress(OSError):
                status = text_of(f"{task}/status")
                use["switches"] += sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", status)))
                use[status.split()[1]] += int(text_of(f"{task}/schedstat").split()[0])
    return use


class Meter:
    """What a group uses from now on."""

    def __init__(self, group):
        self.group, self.device = group, device_bytes(group.folder)
        self.use, self.cpu_s = use_of(group.members), group.cpu_seconds()
        self.watches = [MemoryWatch(m.pid) for m in group.members]

    def per_write(self, writes):
        members, cpu_s = self.group.members, self.group.cpu_seconds() - self.cpu_s
        use = use_of(members) - self.use
        seen = {"cpu_us": cpu_s * 1e6 / writes, "switches": use["switches"] / writes,
                "read_kb": use["read"] / 1e3 / writes, "slow_syncs": use["slow"],
                "kernel_percent": 100 * use["kernel_ticks"] / max(use["ticks"], 1),
                "anon_mib": max(memory(m.pid, "RssAnon") for m in members),
                "anon_peak_mib": max(w.growth()[0] + w.first["RssAnon"] for w in self.watches),
                "store_mb": max(m.numbers()["etcd_mvcc_db_total_size_in_bytes"]
                                for m in members) / 1e6}
        seen |= {f"{name}_thread_us": use[name] / 1e3 / writes for name in THREADS if use[name]}
        if self.device is not None:
            seen["device_kb"] = (device_bytes(self.group.folder) - self.device) / 1e3 / writes
        return seen


@contextlib.contextmanager
def locked_stores(members):
    """Keeps their growing stores in the page cache, also on a machine that evicts idle pages."""
    def lock_the_new_pages():
        try:
            for member in members:
                with open(os.path.join(member.data, "member/snap/db"), "rb") as store:
                    start, end = sum(map(len, pieces[member])), os.fstat(store.fileno()).st_size
                    if (length := end - end % mmap.PAGESIZE - start) > 0:
                        pieces[member].append(mmap.mmap(store.fileno(), length, offset=start,
                                                        flags=mmap.MAP_SHARED | MAP_LOCKED,
                                                        prot=mmap.PROT_READ))
        except OSError as error:
            print(f"  the stores are not locked in memory; see ulimit -l: {error}", file=sys.stderr)
            over.set()

    def follow():
        while not over.wait(LOCK_EVERY_S):
            lock_the_new_pages()
    pieces = collections.defaultdict(list)
    over, thread = threading.Event(), threading.Thread(target=follow)
    lock_the_new_pages()
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
        for piece in itertools.chain(*pieces.values()):
            piece.close()


def unpack_fixture(folder):
    with lzma.open(FIXTURE) as packed, open(os.path.join(folder, "objects"), "wb") as out:
        out.write(packed.read())


def latencies(trace, began):
    """Returns (seconds after `began` at which it was due, ms of latency) of each write."""
    with open(trace) as lines:
        return [(int(due) / 1e9 - began, int(ns) / 1e6) for due, ns in map(str.split, lines)]


@contextlib.contextmanager
def scratch():
    """A directory with the fixture. The members end with it."""
    with tempfile.TemporaryDirectory(prefix="etcd-bench-", dir=ENV("BENCH_DIR") or BUILD) as folder:
        unpack_fixture(folder)
        try:
            yield folder
        finally:
            end_all()


def floor(size, seconds):
    writes = int(RATES[size] * seconds)
    options = f"--members {size} --rate {RATES[size]} --count {writes}".split()
    with scratch() as folder:
        device = device_bytes(folder)
        seen = Job([tool("kube_floor"), "--objects", f"{folder}/objects", "--dir", folder,
                    *options]).result()
        if device is not None:
            seen["device_kb"] = (device_bytes(folder) - device) / 1e3 / writes
        return seen


class Cluster:
    """A group with `pods` pods, and the leases of their nodes or of `nodes`. It creates them unless
    the folder has them already. `options` are those of Group."""

    def __init__(self, side, folder, size, pods, encrypted=False, nodes=0, **options):
        self.group, self.pods = Group(side, PROGRAMS[side], folder, size, **options), pods
        self.rate = RATES[size]
        self.options = {"objects": f"{folder}/objects", "state": f"{folder}/state", "pods": pods,
                        "nodes": nodes, "encrypted": int(encrypted),
                        "ports": ",".join(str(m.port) for m in self.group.members)}
        if not os.path.exists(self.options["state"]):
            self.checked(self.write().result())

    def write(self, **options):
        """Starts kube_write. The load ends with the members."""
        words = (word for name, value in (self.options | options).items()
                 for word in ("--" + name.replace("_", "-"), str(value)))
        return Job([tool("kube_write"), *words], self.group.members[0].load_env)

    def checked(self, result):
        if result["failed"] or result["conflicts"] or result["overloaded"]:
            raise Fault(f"{self.group.side} did not take every write: {result}")
        return result

    def begin(self, rate, seconds, compact_s):
        """Starts the load. Each resource is counted three times between two compactions."""
        ms = max(int(compact_s * 1000), 1)
        return self.write(rate=rate, count=int(rate * seconds), compact_ms=ms, poll_ms=ms)

    def interval(self, seconds):
        """Runs the load with one compaction. The first after the pods' creation removes nothing."""
        return self.begin(self.rate, seconds, seconds).result()

    def list(self, name, member=None):
        """Returns the milliseconds of a list, and those of the members' CPU time."""
        before, member = self.group.cpu_seconds(), member or self.group.members[0]
        result = Job([tool("kube_list"), "--port", str(member.port), *LISTS[name].split()],
                     member.load_env).result()
        if result["keys"] != self.pods:
            raise Fault(f"{self.group.side} listed {result['keys']} of {self.pods} pods")
        return result["ms"], (self.group.cpu_seconds() - before) * 1e3

    def run(self, seconds, compact_s, jobs):
        """Runs the load for at least `seconds`, and each of the jobs once, evenly spaced."""
        meter = Meter(self.group)
        load, began = self.begin(self.rate, 10**6, compact_s), time.monotonic()
        try:
            for turn, job in enumerate((*jobs, lambda: None), 1):
                time.sleep(max(began + seconds * turn / (len(jobs) + 1) - time.monotonic(), 0))
                job()
        finally:
            result = load.finish()
        if self.group.side == "ours":  # the peer's failures are reported as a figure
            self.checked(result)
        return meter.per_write(result["requests"]) | {
            name: result[name]
            for name in ("requests", "failed", "overloaded", "p50_ms", "p99_ms", "max_ms")}
