"""A machine: a volume, a member's settings, and a supervisor that restarts the member."""
import contextlib
import os
import signal
import subprocess
import threading

import access
import names
import programs
import sanitizers
from api import Api
from story import NAMES
from volume import Volume

# Each story has a network of its own. With fixed ports, a replay has the same member IDs.
FIRST_PORT = 12000  # below those of ports.py, which the aftermath uses
FIRST_BACKOFF_S, LAST_BACKOFF_S = 0.3, 3
STOP_LIMIT_S = 5
FLAGS = {
    "initial-check": ["--feature-gates=InitialCorruptCheck=true"],
    "periodic-check": ["--corrupt-check-time=2s"],
    "snapshots": ["--snapshot-count=20", "--snapshot-catchup-entries=5"],
    "compaction": ["--auto-compaction-retention=3s"],
    "auth": ["--bcrypt-cost=4"],
    "lax": ["--strict-reconfig-check=false"],
    "no-pre-vote": ["--pre-vote=false"],
}
OUR_FLAGS = {"rejoin": ["--auto-rejoin"], "scrub": ["--scrub-interval=2s"]}


class Machine:
    def __init__(self, name, options, version, clock):
        self.name, self.options, self.clock = name, options, clock
        self.version = version
        self.port = FIRST_PORT + 2 * NAMES.index(name)
        scheme = "https" if "tls" in options else "http"
        self.url = f"{scheme}://127.0.0.1:{self.port}"
        self.peer_url = self.listen_peer_url = f"{scheme}://127.0.0.1:{self.port + 1}"
        if "names" in options:
            self.peer_url = f"{scheme}://{names.name_of(name)}:{FIRST_PORT + 1}"
            self.listen_peer_url = f"{scheme}://{names.address_of(name)}:{FIRST_PORT + 1}"
        # The operator's forced starts are all meant. Other programs ignore the variable.
        self.env = {"GOMAXPROCS": "1", "ETCD_ALLOW_REPEATED_FORCE": "true",
                    **sanitizers.inherited()}
        self.volume = Volume(os.path.abspath(f"volumes/{name}"))
        self.data = self.volume.path + ("/data" if "wal-dir" in options else "")
        self.peers, self.state, self.token, self.forced = [self], "new", "drill", False
        self.lock = threading.RLock()
        self.child, self.enabled = None, False
        self.restart_at, self.backoff_s = 0, FIRST_BACKOFF_S
        self.log_starts = [0]  # of each run since the operator's last start
        self.crashes = []
        self.removed = False
        self.unfinished = None  # "remove", "add" or "promote": the operator has yet to succeed
        self.image = {}  # an earlier state of the volume
        self.displaced = None  # the process whose files were taken away while it ran
        self.robbed = None  # the same, unless it may not have opened them yet
        self.restored_in = None  # the number of the step that last restored it
        self.restored_keys = set()  # the writes that this backup had
        self.suffered = {version}  # the programs and verbs that have acted on its files

    def __repr__(self):
        return self.name

    @property
    def ours(self):
        """Whether it runs the program under test."""
        return self.version == "current"

    def api(self, timeout_s=2):
        return Api(self.port, timeout_s, "tls" in self.options)

    def lineage(self):
        """Returns the record of its lineage, or None while that lacks the branch."""
        with contextlib.suppress(OSError), open(f"{self.data}/member/history") as file:
            record = file.read()
            return None if f" {0:016} " in record else record
        return None

    def is_foreign_to(self, other):
        own, others = self.lineage(), other.lineage()
        return own != others if own and others else self.restored_in != other.restored_in

    def places(self, top=None):
        top = top or self.volume.path
        if "wal-dir" in self.options:
            return [f"--data-dir={top}/data", f"--wal-dir={top}/wal"]
        return [f"--data-dir={top}"]

    def identity(self):
        return [f"--name={self}", f"--initial-advertise-peer-urls={self.peer_url}",
                "--initial-cluster=" + ",".join(f"{m}={m.peer_url}" for m in self.peers),
                f"--initial-cluster-token={self.token}"]

    def command(self):
        known = FLAGS if self.version == "upstream" else FLAGS | OUR_FLAGS
        return [programs.server(self.version), *self.places(), *self.identity(),
                f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}",
                f"--listen-peer-urls={self.listen_peer_url}",
                f"--initial-cluster-state={self.state}",
                "--heartbeat-interval=80", "--election-timeout=400",
                *(flag for option in self.options for flag in known.get(option, [])),
                *(access.server_flags() if "tls" in self.options else []),
                *(["--force-new-cluster"] if self.forced else [])]

    def convert_for_upstream(self):
        return programs.run(programs.ours("etcd-utl"), "migrate", "--to-storage=bbolt",
                            *self.places())

    def supervise(self):
        with self.lock:
            if self.child and self.child.poll() is not None:
                self.reap()
            if self.enabled and not self.child and self.clock.now >= self.restart_at:
                with open(f"{self}.log", "ab") as log:
                    self.log_starts.append(log.tell())
                    self.child = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL,
                                                  stdout=log, stderr=log, env=self.env)

    def reap(self):
        number = -self.child.returncode
        if self.ours and number > 0 and number not in (signal.SIGTERM, signal.SIGKILL):
            self.crashes.append(signal.Signals(number).name)
        self.child, self.restart_at = None, self.clock.now + self.backoff_s
        self.backoff_s = min(2 * self.backoff_s, LAST_BACKOFF_S)

    def start(self):
        with self.lock:
            if not self.child:
                self.restart_at, self.backoff_s, self.log_starts = 0, FIRST_BACKOFF_S, []
            self.enabled = True
            self.supervise()

    def send(self, number):
        """Disables the restarts, and sends a signal."""
        with self.lock:
            self.enabled = False
            if self.child:
                self.child.send_signal(number)

    def await_exit(self):
        while not self.clock.wait(lambda: not self.child, STOP_LIMIT_S):
            self.send(signal.SIGKILL)

    @contextlib.contextmanager
    def frozen(self):
        """Keeps the member from running, so that its files can be read or changed at once."""
        with self.lock:
            if self.child:
                self.child.send_signal(signal.SIGSTOP)
            if self.child and self.child.returncode is None:
                os.waitid(os.P_PID, self.child.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            yield
            if self.child:
                self.child.send_signal(signal.SIGCONT)

    def snapshots_applied(self):
        with contextlib.suppress(FileNotFoundError), open(f"{self}.log", "rb") as log:
            return log.read().count(b'"applied snapshot"')
        return 0

    def log(self, runs=1):
        """Returns the output of the latest runs."""
        with self.lock, open(f"{self}.log", "rb") as log:
            log.seek(self.log_starts[-runs:][0])
            return log.read().decode(errors="replace")
