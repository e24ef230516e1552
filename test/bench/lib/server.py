"""A server under measurement, ours or another etcd, and the loads that are put on it."""
import contextlib
import http.client
import json
import os
import re
import signal
import subprocess
import threading
import time

ENV = os.environ.get
TOP = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
BUILD = ENV("BUILD") or os.path.join(TOP, "build/gcc")
import tls_members as tls  # noqa: E402
from harness import RUNNING, Member, end_all, free_ports, until  # noqa: E402,F401

OURS = os.path.join(ENV("BIN") or os.path.join(BUILD, "bin"), "etcd-server")
PEER = ENV("ETCD_PEER")
PROGRAMS = {side: program for side, program
            in (("ours", OURS), ("peer", PEER), ("older", PEER and ENV("ETCD_36")))
            if program}
CTL = os.path.join(ENV("BIN") or os.path.join(BUILD, "bin"), "etcd-ctl")
QUOTA = 16 << 30
START_S = 180
MIB = 1 << 20


def in_turn(turn):
    """The sides of PROGRAMS, in the order of one round."""
    return list(PROGRAMS)[::-1 if turn % 2 else 1]


def tool(name):
    return os.path.join(BUILD, "test/bench", name)


def memory(pid, name):
    """In MiB: RssAnon, VmRSS, VmHWM."""
    with open(f"/proc/{pid}/status") as f:
        return int(re.search(rf"^{name}:\s+(\d+)", f.read(), re.M).group(1)) / 1024


def cpu_seconds(pid):
    """All threads, nanoseconds precise: clock_getcpuclockid() is this number."""
    return time.clock_gettime(~pid << 3 | 2)


@contextlib.contextmanager
def processors(seen):
    """Notes the shares of the machine's CPU time that were used, and that its host withheld."""
    def ticks():
        with open("/proc/stat") as stat:
            return [int(word) for word in stat.readline().split()[1:9]]
    before = ticks()
    yield
    spent = [now - then for now, then in zip(ticks(), before)]
    total, idle, stolen = max(sum(spent), 1), spent[3] + spent[4], spent[7]
    seen.update(busy_percent=100 * (total - idle - stolen) / total,
                steal_percent=100 * stolen / total)


class Fault(Exception):
    """A measurement that measured nothing."""


class Job:
    """A load or watchers that run beside something else."""

    def __init__(self, command, env=None):
        self.command = command
        self.child = subprocess.Popen(command, stdout=subprocess.PIPE, text=True,
                                      env=os.environ | (env or {}))

    def ready(self):
        """Waits until the watchers stand."""
        if self.child.stdout.readline() != "ready\n":
            raise Fault(f"no watchers: {' '.join(self.command)}")
        return self

    def result(self):
        """Waits for its end."""
        out = self.child.communicate()[0]
        if not out.startswith("{"):
            raise Fault(f"no figures: {' '.join(self.command)}")
        return json.loads(out)

    def finish(self):
        """Ends it, once what is under way has been answered."""
        self.child.terminate()
        return self.result()

    def kill(self):
        self.child.kill()
        self.child.communicate()


class Server(Member):
    """One server on a folder of its own; `side` is ours or peer."""

    def __init__(self, side, program, folder, *flags, env=None):
        self.side = side
        os.makedirs(os.path.join(folder, side), exist_ok=True)
        super().__init__(os.path.join(folder, side), "--quota-backend-bytes", str(QUOTA), *flags, name="m", env=env,
                         program=program)
        self.scheme, self.metrics_port, self.credentials, self.load_env = "http", None, (), {}

    def secure(self):
        """Makes it demand mutual TLS of clients and peers. A load then needs `load_env`."""
        who, ca = tls.identity(), tls.authority().cert
        self.scheme, self.metrics_port = "https", free_ports(1)[0]
        self.credentials = tls.ctl_flags(who)
        self.load_env = {"BENCH_TLS_CERT": who.cert, "BENCH_TLS_KEY": who.key}
        client, peer = (f"https://127.0.0.1:{port}" for port in (self.port, self.peer_port))
        self.flags += (f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
                       f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                       f"--listen-metrics-urls=http://127.0.0.1:{self.metrics_port}",
                       *tls.file_flags(who, ca), *tls.file_flags(who, ca, "peer-"))

    @property
    def pid(self):
        return self.child.pid

    def start(self):
        """Starts it and returns the seconds until it says that it is healthy."""
        begin = time.monotonic()
        self.spawn()
        while not self.healthy():
            if self.child.poll() is not None or time.monotonic() - begin > START_S:
                raise Fault(f"{self.program} does not start:\n{self.log()[-2000:]}")
            time.sleep(0.001)
        return time.monotonic() - begin

    def healthy(self):
        try:
            c = http.client.HTTPConnection("127.0.0.1", self.port, timeout=5)
            c.request("GET", "/health")
            return b'"true"' in c.getresponse().read()
        except OSError:
            return False

    def end(self, how=signal.SIGTERM):
        """As stop(), with the time that a large store may need."""
        self.child.send_signal(how)
        self.child.wait(START_S)
        self.kill()

    def begin(self, program, options, **more):
        command = [tool(program), *options.split(), "--port", str(self.port), "--pid", str(self.pid)]
        for key, value in more.items():
            command += ["--" + key.replace("_", "-"), str(value)]
        return Job(command, self.load_env)

    def load(self, options, count, **more):
        job = self.begin("load", options, count=count, **more)
        result = job.result()
        if result["failed"] or result["requests"] != count:
            raise Fault(f"{self.side}: {result['failed']} of {count} requests failed: {' '.join(job.command)}")
        return result

    def watchers(self, options, **more):
        """Watchers that stand."""
        return self.begin("watch", options, **more).ready()

    def ctl(self, *arguments, stdout=subprocess.PIPE, **_):
        """Our client against either server; whatever it asks for may take minutes."""
        command = [CTL, "--endpoints", self.endpoint, "--command-timeout", "1h", *self.credentials,
                   *arguments]
        done = subprocess.run(command, stdout=stdout, stderr=subprocess.PIPE, text=True)
        if done.returncode != 0:
            raise Fault(f"{self.side}: {' '.join(arguments)}: {done.stderr.strip()}")
        return done.stdout

    def status(self):
        return json.loads(self.ctl("endpoint", "status", "-w", "json"))[0]["Status"]

    def revision(self):
        return json.loads(self.ctl("get", "absent", "-w", "json"))["header"]["revision"]

    def numbers(self):
        """name{labels} -> number of every sample of /metrics."""
        text = self.http("/metrics", port=self.metrics_port)[2]
        return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1])
                for line in text.split("\n") if line and not line.startswith("#")}

    def db_bytes(self):
        return os.stat(os.path.join(self.data, "member/snap/db")).st_size


class MemoryWatch:
    """How much a process grows, seen fifty times a second."""

    def __init__(self, pid):
        self.pid, self.over = pid, threading.Event()
        self.first = {name: memory(pid, name) for name in ("RssAnon", "VmRSS")}
        self.most = dict(self.first)
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while not self.over.wait(0.02):
            try:
                for name in self.most:
                    self.most[name] = max(self.most[name], memory(self.pid, name))
            except (OSError, AttributeError):  # gone, or ended and not waited for
                return

    def growth(self):
        """MiB: (anonymous, all)."""
        self.over.set()
        self.thread.join()
        return tuple(self.most[name] - self.first[name] for name in ("RssAnon", "VmRSS"))
