"""Each long-running command of etcd-ctl against each disturbance, with and without authentication.

A case is one column of the table: all commands run at once, and the disturbance hits every member
in turn. Each command must then continue with nothing lost, or end as ENDINGS allows.
"""
import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import urllib.request

import harness
from bad_disk import fault, with_shim
from cluster import Cluster, upstream
from condition import ASIDE, MEGABYTE
from harness import BIN, DEADLINE_S, LONG, Member, expect, expect_in, until
from pki import read, write
from tls_cluster import SecureCluster
from tls_members import authority, identity

TTL_S = 15 if LONG else 21
ADMIN, USER = "root:secret", "app:secret"
COMPACTED = "required revision has been compacted"
# (disturbance, command): the exit code and the message with which the command may end.
ENDINGS = {
    ("compaction", "watch"): (5, COMPACTED),
    ("compaction", "watch_command"): (8, COMPACTED),
    ("compaction", "mirror_from"): (1, COMPACTED),
    # A write that a frozen member may still apply cannot be repeated.
    ("freeze", "mirror_to"): (1, "keepalive ping failed|request timed out"),
}


class Ended(Exception):
    pass


class Program:
    """etcd-ctl in a process group of its own, with its output in files."""

    def __init__(self, folder, name, command):
        self.path = os.path.join(folder, name)
        with open(self.path, "w") as out, open(f"{self.path}.err", "w") as err:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=err,
                                          cwd=folder, start_new_session=True)
        harness.RUNNING.append(self)

    def output(self):
        return read(self.path).decode()

    def errors(self):
        return read(f"{self.path}.err").decode()

    def until(self, condition, about):
        """As harness.until(), but raises Ended if the program ends first."""
        def holds():
            if self.child.poll() is not None:
                raise Ended
            return condition()
        return until(holds, f"{os.path.basename(self.path)}: {about}", pause_s=0.05)

    def end(self):
        self.child.terminate()
        return self.child.wait(DEADLINE_S)

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        self.child.stdin.close()
        harness.RUNNING.remove(self)


class Scene:
    """The cluster, a member beside it for the mirrors, and the commands."""

    def __init__(self, folder, auth, flags=(), tls=False, program=None, bad_disks=False):
        self.folder, self.auth, self.round, self.programs = folder, auth, 0, {}
        kind = SecureCluster if tls else Cluster
        self.cluster = kind(folder, "--bcrypt-cost=4", "--unsafe-no-fsync", *flags,
                            programs=[program] * 3)
        for member in self.cluster.members if bad_disks else ():
            with_shim(member)
        self.cluster.start()
        self.aside = Member(folder, "--unsafe-no-fsync").start()
        self.options = {}
        if tls:
            self.install("first")
            self.options = {"cacert": authority().cert, "cert": f"{folder}/client.crt",
                            "key": f"{folder}/client.key"}
        if auth:
            for command in (f"user add {ADMIN}", "user grant-role root root", f"user add {USER}",
                            "role add app", "role grant-permission app readwrite a z",
                            "user grant-role app app",
                            "user add good --no-password", "user grant-role good root"):
                self.ctl(*command.split())
            self.ctl("auth", "enable")
            self.options["user"] = USER
            for member in self.cluster.members:
                member.status = lambda m=member: self.status(m)

    def install(self, name):
        write(f"{self.folder}/client.key", read(identity(name).key))
        write(f"{self.folder}/client.crt", read(identity(name).cert))

    def flags(self, prefix=""):
        return [f"--{prefix}{name}={value}" for name, value in self.options.items()]

    def command(self, *arguments, endpoints=None):
        return [os.path.join(BIN, "etcd-ctl"), f"--endpoints={endpoints or self.cluster.endpoints}",
                *self.flags(), *([] if LONG else [f"--dial-timeout={DEADLINE_S}s"]), *arguments]

    def attempt(self, *arguments, **options):
        command = self.command(*([f"--user={ADMIN}"] if self.auth else []), *arguments, **options)
        return subprocess.run(command, capture_output=True, text=True, timeout=2 * DEADLINE_S,
                              check=False)

    def ctl(self, *arguments):
        def succeeds():
            done = self.attempt(*arguments)
            return done.returncode == 0 and done
        return until(succeeds, f"etcd-ctl {arguments}").stdout

    def status(self, member):
        done = self.attempt("endpoint", "status", "-w", "json", endpoints=member.endpoint)
        return json.loads(done.stdout)[0]["Status"] if done.returncode == 0 else None

    def start(self, name, *arguments):
        self.programs[name] = Program(self.folder, name, self.command(*arguments))
        return self.programs[name]

    def start_holder(self, name, *arguments):
        """Starts a contender, and finds its lease."""
        before = set(self.ctl("get", "--keys-only", "--prefix", "held/").split())
        program = self.start(name, *arguments)
        key = program.until(lambda: set(self.ctl("get", "--keys-only", "--prefix", "held/").split())
                            - before, "a key").pop()
        program.lease = key.rsplit("/", 1)[1]

    def start_commands(self):
        self.start_holder("lock", "lock", f"--ttl={TTL_S}", "held/lock", "--", "sleep", "3600")
        self.start_holder("waiter", "lock", f"--ttl={TTL_S}", "held/lock", "--", "echo", "my turn")
        if LONG:  # its lease is renewed only every 20 s
            self.start_holder("elect", "elect", "held/election", "me")
        self.start("listen", "elect", "--listen", "listened")
        lease = self.ctl("lease", "grant", str(TTL_S)).split()[1]
        self.ctl("put", "leased", "1", f"--lease={lease}")  # or its renewal needs no permission
        self.start("keep_alive", "lease", "keep-alive", lease).lease = lease
        self.start("watch", "watch", "--prefix", "from/", "--rev=1", "-w", "jsonl")
        self.start("watch_command", "watch", "--prefix", "from/", "--rev=1", "--resume-file=rev",
                   "--", "sh", "-c", 'echo "ran $ETCD_WATCH_VALUE_RAW"')
        self.start("mirror_from", "make-mirror", "--prefix=from/", self.aside.endpoint)
        self.programs["mirror_to"] = Program(self.folder, "mirror_to", [
            os.path.join(BIN, "etcd-ctl"), f"--endpoints={self.aside.endpoint}", "make-mirror",
            f"--dial-timeout={2 if LONG else DEADLINE_S}s", "--prefix=to/", *self.flags("dest-"),
            self.cluster.endpoints])
        self.start("top", "top", "--interval=500ms", "--command-timeout=3s", "-w", "jsonl")
        self.start("txn", "txn")

    def settle(self):
        """Waits until writes are accepted again."""
        self.cluster.leader()
        self.ctl("put", "other", "1")

    # Each of these waits until its command has handled the present round of writes.

    def follows_watch(self, program):
        program.until(lambda: f'"from/{self.round}"' in program.output(), "the last event")
        keys = [int(n) for n in re.findall(r'"key":"from/(\d+)"', program.output())]
        expect(keys, self.written, "the events")

    def follows_watch_command(self, program):
        program.until(lambda: f"ran {self.round}\n" in program.output(), "the last run")
        expect([int(n) for n in re.findall(r"ran (\d+)", program.output())], self.written)

    def follows_listen(self, program):
        program.until(lambda: program.output().endswith(f"\n{self.round}\n"), "the last proposal")

    def follows_mirror_from(self, program):
        source = self.ctl("get", "--prefix", "from/")
        program.until(lambda: self.aside.ctl("get", "--prefix", "from/") == source, "equal keys")

    def follows_mirror_to(self, program):
        source = self.aside.ctl("get", "--prefix", "to/")
        program.until(lambda: self.ctl("get", "--prefix", "to/") == source, "equal keys")

    def follows_top(self, program):
        seen = len(program.output())
        up = sum(m.running and not m.paused for m in self.cluster.members)

        def shows_all():
            samples = [json.loads(line) for line in program.output()[seen:].split("\n")[1:-1]]
            return len({s["name"] for s in samples if s["role"] != "down"}) >= up
        program.until(shows_all, f"{up} members")

    def check(self, disturbance):
        """Writes, and waits until each command has followed."""
        self.round += 1
        self.ctl("put", f"from/{self.round}", str(self.round))
        self.ctl("put", "listened/1", str(self.round))
        self.aside.ctl("put", f"to/{self.round}", "v")
        # A put that was repeated may have been applied twice.
        pairs = [json.loads(line) for line in self.ctl("get", "--prefix", "from/", "-w", "jsonl",
                                                       "--sort-by=CREATE").splitlines()]
        self.written = [int(pair["value"]) for pair in pairs for _ in range(pair["version"])]
        for name, program in list(self.programs.items()):
            try:
                getattr(self, f"follows_{name}", lambda p: p.until(lambda: True, "runs"))(program)
            except Ended:
                status, message = ENDINGS.get((disturbance, name), (None, ""))
                expect(program.child.returncode, status, f"{name} has ended: {program.errors()}")
                expect(bool(re.search(message, program.errors())), True, program.errors())
                print(f"# {name} has ended with {status}: {program.errors().splitlines()[-1]}")
                del self.programs[name]

    def await_renewals(self):
        """A lease was renewed if its remaining time has grown under one leader."""
        last = {name: None for name, p in self.programs.items() if hasattr(p, "lease")}

        def renewed():
            for name in list(last):
                program = self.programs[name]
                expect(program.child.poll(), None, f"{name} has ended: {program.errors()}")
                lease = json.loads(self.ctl("lease", "timetolive", program.lease, "-w", "json"))
                before, last[name] = last[name], (lease["raft_term"], lease["ttl"])
                if before and before[0] == last[name][0] and before[1] < last[name][1]:
                    del last[name]
            return not last
        until(renewed, f"renewals of {list(last)}", pause_s=0.5)

    def finish(self, disturbance):
        txn, lock, waiter = (self.programs[name] for name in ("txn", "lock", "waiter"))
        self.check(disturbance)
        self.await_renewals()
        txn.child.stdin.write(b"\nput late input\n\n\n")
        txn.child.stdin.close()
        expect(txn.child.wait(DEADLINE_S), 0, txn.errors())
        expect(self.ctl("get", "late"), "late\ninput\n")
        expect(waiter.output(), "", "the waiter has run under the holder's lock")
        expect((lock.end(), lock.errors().splitlines()[-1]), (255, "Error: signal: terminated"))
        expect((waiter.child.wait(DEADLINE_S), waiter.output()), (0, "my turn\n"), waiter.errors())
        if "elect" in self.programs:
            expect(self.programs["elect"].end(), 0, self.programs["elect"].errors())
        expect(self.ctl("get", "--prefix", "held/"), "", "keys of contenders that have ended")


def restart(scene):
    for member in scene.cluster.members:
        member.stop()
        member.start()
        scene.settle()


def kill(scene):
    for member in scene.cluster.members:
        member.kill()
        scene.settle()
        scene.check("kill")
        member.start()


def freeze(scene):
    for member in scene.cluster.members:
        member.pause()
        scene.settle()
        lease = scene.ctl("lease", "grant", str(TTL_S)).split()[1]
        scene.check("freeze")
        until(lambda lease=lease: lease not in scene.ctl("lease", "list"),
              "a lease that is not renewed expires", pause_s=0.5)
        if member.program.startswith(BIN):
            member.resume()
        else:  # upstream's former leader may revoke, as it wakes, the leases that it last saw
            member.kill()
            member.start()
        scene.settle()


def stepping_aside(scene):
    """A member whose store hangs serves until its write buffers are full."""
    for member in scene.cluster.members:
        def refuses(member=member):
            scene.cluster.others(member)[0].insist("put", "large", input=MEGABYTE)
            return ASIDE[1] in scene.attempt("put", "small", "1", "--command-timeout=1s",
                                             endpoints=member.endpoint).stderr
        with fault("hung-store", member):
            expect(any(refuses() for _ in range(300)), True, f"{member} refuses within 300 MB")
            scene.check("stepping aside")
            scene.await_renewals()
        scene.settle()


def leader_change(scene):
    for member in scene.cluster.members:
        scene.ctl("move-leader", member.name)
        scene.settle()
        scene.check("leader change")


def no_quorum(scene):
    """Long enough for the last member to end the streams that require a leader."""
    last = scene.cluster.leader()
    for member in scene.cluster.others(last):
        member.kill()
    last.await_ticks(50)  # two election timeouts to step down, and three without a leader
    scene.cluster.start()
    scene.settle()


def await_expiry(scene):
    """Waits until a new token has expired, and with it all that are older."""
    if not scene.auth:
        return
    member = scene.cluster[0]
    login = dict(zip(("name", "password"), ADMIN.split(":")))
    with urllib.request.urlopen(f"http://{member.endpoint}/v3/auth/authenticate",
                                json.dumps(login).encode(), DEADLINE_S) as response:
        headers = {"Authorization": json.load(response)["token"]}
    until(lambda: "invalid auth token" in member.http("/v3/auth/user/list", "POST",
                                                      headers=headers)[2],
          "a token expires", pause_s=0.2)


def expired_token(scene):
    await_expiry(scene)
    scene.check("expired token")
    await_expiry(scene)
    restart(scene)  # so that the watches need a token


def changed_user(scene):
    scene.ctl("user", "add", "other:secret")
    if LONG:
        scene.check("changed user")
        scene.ctl("user", "delete", "other")
        restart(scene)


def idle_ping(scene):
    """Waits, twice, until each member has closed a connection that ignores its pings."""
    preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
    for _ in range(2):
        links = [socket.create_connection(("127.0.0.1", m.port), DEADLINE_S)
                 for m in scene.cluster.members]
        for link in links:
            link.sendall(preface_and_settings)
        for link in links:
            with link, contextlib.suppress(ConnectionResetError):
                while link.recv(4096):
                    pass


def renewed_certificate(scene):
    scene.install("second")
    for member in scene.cluster.members:
        member.install(identity(f"{member.name}-renewed"))
        member.reload()
    scene.check("renewed certificate")
    restart(scene)


def compaction(scene):
    for _ in range(3):
        revision = json.loads(scene.ctl("put", "other", "1", "-w", "json"))["header"]["revision"]
    scene.ctl("compaction", str(revision))
    scene.check("compaction while connected")
    for _ in range(3):
        revision = json.loads(scene.ctl("put", "other", "1", "-w", "json"))["header"]["revision"]
    scene.ctl("compaction", str(revision))
    restart(scene)


DISTURBANCES = (restart, kill, freeze, leader_change, no_quorum, expired_token, changed_user,
                idle_ping, renewed_certificate, compaction)
IN_THE_GATE = ((restart, True), (changed_user, True))


def column(folder, disturb, auth, variable=None):
    key = write(os.path.join(folder, "key"), b"shared")
    jwt = f"--auth-token=jwt,sign-method=HS256,priv-key={key}"
    flags = {expired_token: [f"{jwt},ttl=3s"], changed_user: [f"{jwt},ttl=1h"],
             idle_ping: ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=1s"]}
    scene = Scene(folder, auth, flags.get(disturb, ()), tls=disturb is renewed_certificate,
                  program=variable and upstream(variable), bad_disks=disturb is stepping_aside)
    scene.start_commands()
    scene.check("nothing")
    disturb(scene)
    scene.finish(disturb.__name__)


def holders_say_why_they_end(folder, cause):
    scene = Scene(folder, auth=True)
    scene.start_holder("lock", "lock", "--ttl=4", "held/lock", "--", "sleep", "3600")
    lease = scene.ctl("lease", "grant", "4").split()[1]
    scene.ctl("put", "leased", "1", f"--lease={lease}")
    lock = scene.programs["lock"]
    keeper = scene.start("keeper", "--strict-exit", "lease", "keep-alive", lease)
    keeper.until(keeper.output, "a renewal")
    if cause == "no quorum":
        for member in scene.cluster.followers():
            member.kill()
        status, reason = 2, "context deadline exceeded"
    else:
        scene.ctl("user", "passwd", "app", "--new-password-file", write(f"{folder}/new", b"new"))
        status, reason = 7, "authentication failed"
    expect(lock.child.wait(DEADLINE_S), 1)
    expect(bool(re.search(f"could not be renewed: .*{reason}", lock.errors())), True, lock.errors())
    expect_in("Error: session expired", lock.errors())
    expect(keeper.child.wait(DEADLINE_S), status, keeper.errors())
    expect_in(reason, keeper.errors())


def quiet_commands_outlive_a_compaction(folder):
    os.mkdir(f"{folder}/aside")
    member, mirror = (Member(at, "--unsafe-no-fsync").start() for at in (folder, f"{folder}/aside"))
    ctl = [os.path.join(BIN, "etcd-ctl"), f"--endpoints={member.endpoint}"]
    member.ctl("put", "quiet", "first")
    follower = Program(folder, "mirror", [*ctl, "make-mirror", "--prefix=quiet", mirror.endpoint])
    follower.until(lambda: "first" in mirror.ctl("get", "quiet"), "the first value")
    watch = Program(folder, "watch", [*ctl, "watch", "quiet", "--rev=1", "--resume-file=rev"])
    watch.until(watch.output, "the first event")
    for _ in range(3):
        revision = json.loads(member.ctl("put", "other", "1", "-w", "json"))["header"]["revision"]
    member.ctl("compaction", str(revision))
    # The mirror, which shows nothing, asks five times as often.
    watch.until(lambda: os.path.exists(f"{folder}/rev") and int(read(f"{folder}/rev")) == revision,
                "progress")
    member.stop()
    member.start()
    member.ctl("put", "quiet", "second")
    follower.until(lambda: "second" in mirror.ctl("get", "quiet"), "the second value")
    watch.until(lambda: "second" in watch.output(), "the second event")
    expect(watch.output(), "PUT\nquiet\nfirst\nPUT\nquiet\nsecond\n")


def register(tap):
    tap.case("endurance: quiet commands outlive a compaction", quiet_commands_outlive_a_compaction)
    for disturb in DISTURBANCES:
        name = "endurance: " + disturb.__name__.replace("_", " ")
        for auth in (False, True):
            add = tap.case if (disturb, auth) in IN_THE_GATE else tap.long_case
            add(f"{name}, {'with' if auth else 'without'} auth", column, disturb, auth)
    for disturb in (restart, freeze, expired_token, changed_user):
        tap.long_case(f"endurance: upstream's members, {disturb.__name__.replace('_', ' ')}",
                      column, disturb, True, "ETCD_PEER")
    tap.long_case("endurance: stepping aside", column, stepping_aside, False)
    for cause in ("no quorum", "a changed password"):
        tap.long_case(f"endurance: holders end after {cause}", holders_say_why_they_end, cause)
