"""The members on which points of `shapes` run, their data, and the clients of one point.

Points with the same data share a site, which is filled once for all rounds. Every point gets new
processes, so that its memory is its own, and a fresh copy of the data if that has been changed.
"""
import contextlib
import functools
import gzip
import json
import os
import random
import shutil
import subprocess
import time
import urllib.request

from lib.server import ENV, PROGRAMS, QUOTA, Fault, MemoryWatch, cpu_seconds, memory, tool
from cluster import Cluster
from harness import until
from page_cache import drop_store
from ports import free_port
from raw import message, varint

ALL = ((1, "k/"), (2, "k0"))
AGES, STALLED_LISTS = 20, 20
# Both servers commit a burst of writes to their stores within 200 ms, and that work belongs to it.
SETTLE_S, QUIET_CPU_S = 0.22, 0.011


def key(number):
    return f"k/{number:08}"


def device_requests(folder):
    """Returns the reads and writes of the directory's device, by all processes."""
    device = os.stat(folder).st_dev
    try:
        with open(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat") as file:
            counts = file.read().split()
    except FileNotFoundError:
        return {}
    return {"reads": int(counts[0]), "writes": int(counts[4])}


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


@functools.lru_cache(maxsize=1 + AGES)  # the other side needs the same
def transactions(shape, numbers, fields):
    each = max(1, min(20, 200_000 // shape.size, len(set(numbers))))
    puts = [message((2, message((2, message((1, key(n)), (2, shape.value(i)), *fields)))))
            for i, n in enumerate(numbers)]
    return [b"".join(puts[i:i + each]) for i in range(0, len(puts), each)]


class Client:
    """A running `play`."""

    def __init__(self, command, requests, env):
        with open(os.memfd_create("requests"), "wb") as file:  # the device's requests are counted
            for request in requests:
                file.writelines((b"\x0a" + varint(len(request)), request))  # field 1
            file.flush()
            self.child = subprocess.Popen(
                [*command, "--file", f"/dev/fd/{file.fileno()}"], pass_fds=[file.fileno()],
                env={**os.environ, **env}, text=True, stdin=subprocess.PIPE,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def ready(self):
        if (line := self.child.stdout.readline()) != "ready\n":
            raise Fault(line.strip())
        return self

    def result(self):
        self.child.stdin.close()
        lines = self.child.stdout.read().splitlines()
        if self.child.wait() != 0:
            raise Fault("; ".join(lines))
        return json.loads(lines[-1])


class Site:
    def __init__(self, side, folder, shape, identity):
        flags = ENV("BENCH_FLAGS", "").split() if side == "ours" else []
        self.folder, self.identity, self.shape = folder, identity, shape
        self.cluster = Cluster(folder, f"--quota-backend-bytes={QUOTA}", *flags,
                               programs=[PROGRAMS[side]] * shape.members)
        self.target, self.tls_port = None, None
        self.clients, self.figures, self.token = [], {}, None
        self.changed, self.received = False, 0

    # --- life ---

    def start(self):
        ports = {member: free_port() for member in self.cluster if "tls" in self.shape}
        for member in self.cluster:
            member.flags = self.cluster.flags
            if ports:
                urls = f"http://{member.endpoint},https://127.0.0.1:{ports[member]}"
                member.flags += ("--listen-client-urls", urls, "--cert-file", self.identity.cert,
                                 "--key-file", self.identity.key)
        self.cluster.start()
        self.target = self.cluster[0] if self.shape.members == 1 else self.cluster.leader()
        if "follower" in self.shape:
            self.target = self.cluster.others(self.target)[0]
        self.tls_port = ports.get(self.target)

    def stop(self):
        """The leader goes last, because a hand-over takes time."""
        for member in sorted(self.cluster, key=lambda m: m is self.target):
            member.stop()

    def prepare(self, filled):
        self.start()
        shape, draw = self.shape, random.Random(1)
        if filled:
            self.write(draw.sample(range(shape.keys), shape.keys))
        for _ in range(AGES if filled and "aged" in shape else 0):
            self.write(draw.sample(range(shape.keys), max(1, shape.keys // 4)))
            self.ask("kv/compaction", revision=self.revision(), physical=True)
        self.settle()
        self.stop()
        for member in self.cluster:
            copy(member.data, member.data + ".kept")

    def run(self, shape, operation):
        """Returns the figures of one point."""
        self.shape, self.figures, self.token = shape, {}, None
        for member in self.cluster if self.changed else ():
            copy(member.data + ".kept", member.data)
        self.changed = operation.writes
        try:
            self.start()
            operation.run(self, shape)
        finally:
            while self.clients:
                with self.clients.pop().child as child:
                    child.kill()
            for member in self.cluster:
                if member.running:
                    member.kill()
        return self.figures

    # --- clients ---

    def ask(self, route, **request):
        """Makes one call through the JSON gateway."""
        with urllib.request.urlopen(f"http://{self.target.endpoint}/v3/{route}",
                                    json.dumps(request).encode(), timeout=120) as response:
            return json.load(response)

    def revision(self):
        return int(self.ask("kv/range", key="AA==")["header"]["revision"])

    def begin(self, method, requests, **options):
        """Starts a client with the point's concurrency. `options` are those of play.c."""
        shape, env = self.shape, {"BENCH_TOKEN": self.token} if self.token else {}
        options = {"count": len(requests), "conns": shape.conns, "inflight": shape.inflight,
                   "gzip": "gzip" in shape and "replies" not in options,
                   "port": self.tls_port or self.target.port, **options}
        if self.tls_port:
            env.update(BENCH_TLS_CERT=self.identity.cert, BENCH_TLS_KEY=self.identity.key)
        path = f"/{method}" if "." in method else f"/etcdserverpb.{method}"
        command = [tool("play"), "--path", path]
        for name, value in options.items():
            command += ["--" + name.replace("_", "-"), str(int(value))]
        if options["gzip"]:
            requests = [gzip.compress(request, 1) for request in requests]
        self.clients.append(Client(command, requests, env))
        return self.clients[-1]

    def finish(self, client):
        self.received += client.result()["bytes"]

    def send(self, method, requests, **options):
        self.finish(self.begin(method, requests, **options))

    def arrange(self, method, requests):
        """Sends requests in the cheapest way, for what is not measured."""
        self.send(method, requests, conns=1, inflight=32, gzip=False)

    def write(self, numbers, *fields):
        """Puts keys, up to 20 in a revision; so no key may repeat that soon."""
        self.arrange("KV/Txn", transactions(self.shape, tuple(numbers), fields))

    def stall(self):
        lists = [message(*ALL, (3, 1 + 1000_000 // self.shape.size))] * STALLED_LISTS
        options = {"inflight": 1, "stalled": True, "gzip": False}
        self.begin("KV/Range", lists, conns=STALLED_LISTS, **options).ready()
        self.begin("Watch/Watch", [message((1, message(*ALL)))] * 2, conns=2, streams=True,
                   **options).ready()

    # --- measuring ---

    def pids(self):
        return [member.child.pid for member in self.cluster if member.running]

    def cpu(self):
        return sum(map(cpu_seconds, self.pids()))

    def settle(self):
        def quiet():
            before = self.cpu()
            time.sleep(SETTLE_S)
            return self.cpu() - before < QUIET_CPU_S * self.shape.members
        until(quiet, "idle members", pause_s=0)

    @contextlib.contextmanager
    def measured(self):
        """Surrounds the work of the point."""
        if "stalled" in self.shape and self.pids():
            self.stall()
        self.settle()
        for member in self.cluster if "uncached" in self.shape else ():
            drop_store(member)
        watches = [MemoryWatch(pid) for pid in self.pids()]
        self.received, requests, cpu = 0, device_requests(self.folder), self.cpu()
        began = time.monotonic()
        try:
            yield
            self.figures["time_ms"] = (time.monotonic() - began) * 1e3
            if self.changed:
                self.settle()
        finally:
            for watch in watches:
                watch.growth()
        peaks = [w.most["RssAnon"] for w in watches] + [memory(p, "RssAnon") for p in self.pids()]
        self.figures.update(cpu_ms=(self.cpu() - cpu) * 1e3, memory_mib=max(peaks),
                            sent_mb=self.received / 1e6)
        self.figures.update({name: count - requests[name]
                             for name, count in device_requests(self.folder).items()})

    def measure(self, method, requests, **options):
        with self.measured():
            self.send(method, requests, **options)
