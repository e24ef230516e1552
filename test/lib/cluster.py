"""A cluster of real processes on loopback, for suites that use harness.py.

    cluster = Cluster(folder, "--snapshot-count=100", proxied=True).start()
    leader = cluster.leader()
    cluster.isolate(leader)
    cluster.leader(among=cluster.others(leader)).ctl("put", "a", "1")
    cluster.heal()
    cluster.expect_equal_hashes()

Members are harness.Member objects, and end with the case.
"""
import json
import os
import signal
import subprocess

import harness
from harness import BIN, DEADLINE_S, HELPERS, expect, until
from peer_proxy import Network
from ports import free_port

READY = "ready to serve client requests"
# For cases that go through many elections and do not mind additional ones.
QUICK_ELECTIONS = ("--heartbeat-interval=30", "--election-timeout=300")
# The environment in which a cluster bootstraps without some members. Other programs ignore it.
WITH_MAJORITY = {"ETCD_BOOTSTRAP_WITH_MAJORITY": "true"}
# A follower that misses this many entries needs a snapshot.
SNAPSHOT_LAG = 120
EARLY_SNAPSHOTS = ("--snapshot-count=40", "--snapshot-catchup-entries=10")


def upstream(variable="ETCD_PEER"):
    """Returns the path of upstream's server, or skips the case."""
    if not os.environ.get(variable):
        raise harness.Skip(f"{variable} does not name upstream's etcd")
    return os.environ[variable]


def last_release():
    """Returns the path of the server of our latest release, or skips the case."""
    if not os.environ.get("RELEASES"):
        raise harness.Skip("RELEASES does not name the programs of the last release")
    return os.path.join(os.environ["RELEASES"], "etcd-server")


def flavour(suffix):
    """Returns the server of another build: "address-undefined", "thread" or "failpoints"."""
    if suffix == "failpoints" and harness.SANITIZED:
        suffix = "address-undefined-failpoints"
    build = os.path.dirname(BIN)
    compiler = os.path.basename(build).split("-")[0]
    return os.path.join(os.path.dirname(build), f"{compiler}-{suffix}", "bin", "etcd-server")


class ClusterMember(harness.Member):
    def __init__(self, cluster, name, program, flags):
        folder = os.path.join(cluster.folder, name)
        os.makedirs(folder, exist_ok=True)
        super().__init__(folder, *cluster.flags, *flags, name=name, env=dict(cluster.env),
                         program=program)
        self.cluster = cluster
        self.advertised_port = free_port() if cluster.network else self.peer_port
        self.initial_cluster = None  # None: all members of the cluster at the time of the start
        self.state = "new"
        self.paused = False
        self.known_id = None

    def __repr__(self):
        return self.name

    @property
    def peer_url(self):
        return f"http://127.0.0.1:{self.advertised_port}"

    @property
    def running(self):
        return self.child is not None and self.child.poll() is None

    @property
    def id(self):
        """The member ID as a number. The first use needs the member to be running."""
        if self.known_id is None:
            status = until(self.status, f"the status of {self}")
            self.known_id = status["header"]["member_id"]
        return self.known_id

    @property
    def hex_id(self):
        return f"{self.id:x}"

    def command(self):
        client = f"http://{self.endpoint}"
        return [*self.wrap, self.program, "--name", self.name, "--data-dir", self.data,
                "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", f"http://127.0.0.1:{self.peer_port}",
                "--initial-advertise-peer-urls", self.peer_url,
                "--initial-cluster", self.initial_cluster or self.cluster.initial_cluster(),
                "--initial-cluster-state", self.state, *self.flags]

    def spawn(self):
        if self in harness.RUNNING:  # it has ended by itself
            self.kill()
        self.paused = False
        super().spawn()
        if self.cluster.network:
            self.cluster.network.listen(self)
        return self

    def has_cluster_version(self):
        return "not_decided" not in self.http("/version")[2]

    def wait_ready(self):
        until(lambda: READY in self.log() or not self.running, f"{self} serves")
        if not self.running:
            raise AssertionError(f"{self} ended with {self.child.returncode}:\n{self.log()}")
        return self

    def kill(self):
        self.child.kill()
        if self.cluster.network:
            self.cluster.network.refuse(self)
        super().kill()

    def stop(self, signum=signal.SIGTERM):
        status = super().stop(signum)
        if self.cluster.network:
            self.cluster.network.refuse(self)
        return status

    def pause(self):
        self.child.send_signal(signal.SIGSTOP)
        self.paused = True

    def resume(self):
        self.child.send_signal(signal.SIGCONT)
        self.paused = False

    def status(self):
        """Returns the StatusResponse as etcd-ctl prints it in JSON, or None without one."""
        if not self.running or self.paused:
            return None
        done = self.ctl("endpoint", "status", "-w", "json", check=False, programs=HELPERS)
        return json.loads(done.stdout)[0]["Status"] if done.returncode == 0 else None

    def insist(self, *arguments, **options):
        """Repeats an etcd-ctl command until it succeeds, as across an election; returns stdout."""
        def attempt():
            done = self.ctl("--command-timeout=30s", "--dial-timeout=30s", *arguments, check=False,
                            programs=HELPERS, **options)
            return done.returncode == 0 and done
        return until(attempt, f"etcd-ctl {' '.join(arguments)} at {self}").stdout

    def http_status(self, path, method="GET"):
        """Returns None if the member closes the connection instead, to send its client away."""
        try:
            return self.http(path, method)[0]
        except ConnectionResetError:
            return None

    def refuses_json(self):
        return self.http_status("/v3/kv/range", "POST") in (503, None)

    def ticks(self):
        """Returns how many heartbeat intervals raft has counted; all its timers run by them."""
        return self.metric("etcd_server_tick_late_seconds_count")

    def await_ticks(self, count):
        end = self.ticks() + count
        until(lambda: self.ticks() >= end, f"{count} ticks of {self}", pause_s=0.1)


class Cluster:
    """`programs` has one server for each member (None: ours) and overrides `size`. Partitions need
    `proxied`."""

    def __init__(self, folder, *flags, size=3, programs=None, env=None, proxied=False):
        self.folder, self.flags, self.env = folder, flags, env or {}
        self.network = Network() if proxied else None
        harness.RUNNING.append(self)  # before its members, so that it ends after them
        self.members, self.made = [], 0
        for program in programs or [None] * size:
            self.new_member(program=program)

    def __getitem__(self, index):
        return self.members[index]

    def kill(self):
        """Ends the members and the proxies."""
        for member in [m for m in harness.RUNNING if getattr(m, "cluster", None) is self]:
            member.kill()
        if self.network:
            self.network.close()
        harness.RUNNING.remove(self)

    def new_member(self, *flags, program=None):
        """Returns one more member, of which the running ones know nothing."""
        self.made += 1
        self.members.append(ClusterMember(self, f"m{self.made}", program, flags))
        return self.members[-1]

    def add(self, *flags, learner=False, program=None):
        """Adds a member with `etcd-ctl member add`; returns it, ready for its start()."""
        leader = self.leader()
        # As upstream, a member cannot join before the cluster has a version.
        until(leader.has_cluster_version, "the cluster's version")
        member = self.new_member(*flags, program=program)
        member.state = "existing"
        added = leader.insist("member", "add", member.name, f"--peer-urls={member.peer_url}",
                              f"--learner={learner}", "-w", "json")
        member.known_id = json.loads(added)["member"]["ID"]
        return member

    def initial_cluster(self):
        return ",".join(f"{m.name}={m.peer_url}" for m in self.members)

    def start(self):
        """Starts the members that are not running, and waits until they serve."""
        for member in [m.spawn() for m in self.members if not m.running]:
            member.wait_ready()
        return self

    def others(self, *members):
        return [m for m in self.members if m not in members]

    @property
    def endpoints(self):
        return ",".join(m.endpoint for m in self.members)

    def ctl_command(self, *arguments):
        """Returns the command line of etcd-ctl with all endpoints."""
        return [os.path.join(BIN, "etcd-ctl"), f"--endpoints={self.endpoints}",
                f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s", *arguments]

    def ctl(self, *arguments):
        """Runs etcd-ctl with all endpoints; returns the completed process."""
        return subprocess.run(self.ctl_command(*arguments), capture_output=True, text=True,
                              timeout=2 * DEADLINE_S, check=False)

    def leader(self, among=None):
        """Waits until the members (default: all that run) follow one of them; returns that one."""
        def agreed():
            members = among or [m for m in self.members if m.running and not m.paused]
            leaders = {(m.status() or {}).get("leader", 0) for m in members}
            return len(leaders) == 1 and next((m for m in members if m.id in leaders), None)
        return until(agreed, f"a leader among {among or self.members}")

    def followers(self):
        return self.others(self.leader())

    def make_leader(self, member):
        def moved():
            leader = self.leader()
            if leader is not member:
                leader.ctl("move-leader", member.hex_id, check=False)
            return leader is member
        until(moved, f"{member} leads")

    def isolate(self, member, sending=True, receiving=True):
        """Blocks what the member sends to its peers, what it receives from them, or both."""
        others = self.others(member)
        self.network.block([(member, m) for m in others if sending] +
                           [(m, member) for m in others if receiving])

    def heal(self):
        self.network.throttle([], 0)
        self.network.limit([], 0)
        self.network.block([])

    def expect_equal_hashes(self):
        """Waits until the running members have applied all writes so far, and compares HashKV."""
        members = [m for m in self.members if m.running]
        read = json.loads(self.leader().insist("get", "no-key", "-w", "json"))
        revision = read["header"]["revision"]

        def comparable():
            hashes = {m: m.hash_kv(revision, *harness.PATIENCE) for m in members}
            ready = all(isinstance(h, tuple) for h in hashes.values())
            return ready and len({h[1] for h in hashes.values()}) == 1 and hashes
        hashes = until(comparable, f"HashKV of revision {revision} from every member")
        expect(len(set(hashes.values())), 1, f"different hashes: {hashes}")

    def log_tails(self, lines=30):
        """Returns the end of each member's log, for a failure message."""
        tails = [(m, [t for t in m.whole_log().splitlines() if "rpc_slow.c" not in t][-lines:])
                 for m in self.members if m.child]
        return "\n".join(f"{m}: {line[:400]}" for m, tail in tails for line in tail)
