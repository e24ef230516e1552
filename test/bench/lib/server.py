"""A server under measurement, ours or another etcd, and the loads that are put on it."""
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


class Fault(Exception):
    """A measurement that measured nothing."""


class Job:
    """A load or watchers that run beside something else."""

    def __init__(self, command):
        self.command = command
        self.child = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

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
        os.makedirs(os.path.join(folder, side))
        super().__init__(os.path.join(folder, side), "--quota-backend-bytes", str(QUOTA), *flags, name="m", env=env,
                         program=program)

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
        return Job(command)

    def load(self, options, count, **more):
        job = self.begin("load", options, count=count, **more)
        result = job.result()
        if result["failed"] or result["requests"] != count:
            raise Fault(f"{self.side}: {result['failed']} of {count} requests failed: {' '.join(job.command)}")
        return result

    def watchers(self, options, **more):
        """Watchers that stand."""
        return self.begin("watch", options, **more).ready()

    def ctl(self, *arguments, **_):
        """Our client against either server; whatever it asks for may take minutes."""
        command = [CTL, "--endpoints", self.endpoint, "--command-timeout", "600s", *arguments]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        if done.returncode != 0:
            raise Fault(f"{self.side}: {' '.join(arguments)}: {done.stderr.strip()}")
        return done.stdout

    def revision(self):
        return json.loads(self.ctl("get", "absent", "-w", "json"))["header"]["revision"]

    def numbers(self):
        """name{labels} -> number of every sample of /metrics."""
        text = self.http("/metrics")[2]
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
