"""Random stories: a member crashes, the tools work on its directory, and the cluster grows.

The model is a server that starts on a copy of the directory. Each command agrees with it or
refuses. For those that only read, its last entry counts as committed.
A search draws STORIES of each kind from SEED.
"""

import base64
import collections
import glob
import json
import os
import random
import re
import shutil
import signal
import subprocess
from unittest import mock
from zlib import crc32

import sizes
from auth_api import CHEAP, ROOT, Api
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, READY, Cluster, flavour, upstream
from disks import copy_tree
from harness import BIN, DEADLINE_S, RUNNING, Member, expect, expect_in, until
from harness import ROOT as SOURCES
from kit import NEVER_COMMITS, db, utl
from load import Load
from ports import free_port
from raw import all_of, fields, one
from tool_runs import last_entry, set_commit

BUILD = os.environ.get("BUILD", os.path.dirname(BIN))
GATE_SEEDS = (9, 12, 14)
# Together these have each plot with each of its sizes, and stories with users and with --wal-dir.
RELEASE_SEEDS = (1, 2, 3, 4, 5, 8, 20)
# The only causes for which a command may refuse a directory on which the server starts.
REFUSALS = re.compile("a cluster of|start and stop the member once|no such file|upstream's store")

# What the member has to do in its last run, and about how many writes and renames that takes.
PLOTS = {"serving": (200, 0), "converting": (12, 3), "installing": (30, 4), "rebuilding": (40, 2)}

State = collections.namedtuple("State", "revision keys hash leases auth")


def killer(rng, place, writes, renames):
    """Returns the variables that kill a program before one of its first writes or renames."""
    if renames and rng.random() < 0.6:
        shim = f"{BUILD}/test/e2e/tools/dirs/renames.so"
        return {"LD_PRELOAD": shim, "KILL_AT_RENAME": str(rng.randint(1, renames))}
    settings = {"FILE": f"{place}.trace", "DIR": place, "FAIL_SIGNAL": "KILL"}
    settings["FAIL"] = str(rng.randint(1, writes))
    shim = f"{BUILD}/test/lib/programs/iotrace.so"
    return {"LD_PRELOAD": shim, **{f"IOTRACE_{name}": text for name, text in settings.items()}}


def state_of(server):
    with Api(server) as api:
        login = api.try_login("root").messages
        api.token = one(login[0], 2).decode() if login else None
        found = api.range("\0", "\0")
        rows = [dict(fields(row)) for row in all_of(found.body, 2)]
        keys = [(r[1], crc32(r.get(5, b"")), r[2], r[3], r[4], r.get(6, 0)) for r in rows]
        leases = sorted(all_of(api.lease("Leases").body, 2))
        calls = [("AuthStatus",), ("UserList",), ("RoleGet", (1, "alice"))]
        auth = [[fields(m)[1:] for m in api.auth(*call).messages] for call in calls]
    return State(found.header[3], keys, server.hash_kv()[0], leases, auth)


def has_caught_up(server, port):
    expect(server.child.poll(), None, server.log())
    try:
        text = server.http("/metrics", port=port)[2]
    except OSError:
        return False
    found = dict(re.findall(r"^etcd_server_proposals_(\w+)_total (\S+)", text, re.M))
    commit = int(found["committed"])
    # The other metric stays 0 until an entry after the snapshot is applied.
    at_snapshot = glob.glob(f"{server.data}/member/snap/*-{commit:016x}.snap")
    return (commit == int(found["applied"]) or at_snapshot) and commit


def apply_committed(server, port):
    """Starts and stops the server; returns its commit index."""
    server.spawn()
    commit = until(lambda: has_caught_up(server, port), "the committed entries")
    server.stop()
    return commit


def parse_export(text):
    def data(row, name):
        plain = row.get(name, "").encode()
        return base64.b64decode(row[f"{name}_b64"]) if f"{name}_b64" in row else plain

    head, *rows = map(json.loads, text.splitlines())
    numbers = ("create_revision", "mod_revision", "version")
    return head["revision"], [
        (
            data(r, "key"),
            crc32(data(r, "value")),
            *map(r.get, numbers),
            int(r.get("lease", "0"), 16),
        )
        for r in rows
    ]


class Story:
    def __init__(self, folder, seed, program, failpoints):
        self.folder, self.program, self.failpoints = folder, program, failpoints
        self.rng = rng = random.Random(seed)
        self.plot = list(PLOTS)[seed % len(PLOTS)]
        self.told = [f"seed {seed}, {self.plot}"]
        size = {"installing": 3, "rebuilding": 1}.get(self.plot) or rng.choice([1, 1, 3])
        # How many requests get through varies, and must not change the other choices.
        self.load = Load(random.Random(-seed - 1), with_auth=rng.random() < 0.5)
        self.cluster = Cluster(
            folder,
            *(QUICK_ELECTIONS if size == 1 else ()),
            CHEAP,
            "--strict-reconfig-check=false",
            *(EARLY_SNAPSHOTS if self.plot == "installing" or rng.random() < 0.5 else ()),
            programs=[program, None, None][:size],
        )
        self.member = self.cluster[0]
        self.home = f"{self.member.folder}/files"  # holds the data directory and any --wal-dir
        os.mkdir(self.home)
        self.member.data = f"{self.home}/data"
        self.own_wal = rng.random() < 0.3
        self.member.flags += self.wal_flags(self.home)
        self.state, self.has_uncommitted = None, False

    def wal_flags(self, home):
        return (f"--wal-dir={home}/wal",) * self.own_wal

    # --- the crash ---

    def arm(self):
        """Makes the next run of the member end by itself, at some point."""
        if self.failpoints:
            with open(f"{SOURCES}/libcore/os/failpoint.def") as text:
                names = re.findall(r"^FAILPOINT_NAME\((\w+)\)", text.read(), re.M)
            on_disk = [n for n in names if re.search("(?i)commit|compact|raft[AB]|wal|apply", n)]
            if self.plot == "installing":
                on_disk = [name for name in on_disk if "Snap" in name]
            terms = self.rng.choice(["", "", "1*sleep(0)->", "10*sleep(0)->"])
            self.member.env = {"GOFAIL_FAILPOINTS": f"{self.rng.choice(on_disk)}={terms}panic"}
        elif self.program is None:
            self.member.env = killer(self.rng, self.home, *PLOTS[self.plot])
        self.told.append(str(self.member.env))

    def crash(self):
        rng, member, flags = self.rng, self.member, self.member.flags
        self.cluster.start().leader()
        # Until then, upstream's store looks like one of 3.5, whose txns can stop a conversion.
        until(lambda: '"storage":"3.7' in member.http("/version")[2], "the store's version")
        self.load.prepare(member)
        self.load.send(member, rng.randrange(10, 60))
        member.stop()
        copy_tree(self.home, f"{self.folder}/earlier")
        if len(self.cluster.members) > 1:
            self.load.send(self.cluster.leader(), 300 if self.plot == "installing" else 5)
        if self.plot == "rebuilding" and self.program is None:
            os.unlink(db(member))
        if self.plot == "converting":
            utl(
                "migrate",
                "--data-dir",
                member.data,
                *self.wal_flags(self.home),
                "--to-storage=bbolt",
            )
        member.flags += (rng.choice([NEVER_COMMITS, "--backend-batch-interval=5ms"]),)
        self.arm()
        member.spawn()
        until(lambda: READY in member.log() or not member.running, "a start or a crash")
        if member.running:
            self.load.send(member, rng.randrange(1, 100))
        expect(member.child.poll() != -signal.SIGSEGV, True, "only the planned crash")
        for running in [m for m in self.cluster.members if m in RUNNING]:
            running.kill()
        member.flags, member.env = flags, {}

    # --- the model ---

    def copy(self, home, *flags):
        """Returns a server for a copy of the files."""
        target = f"{self.folder}/model"
        copy_tree(home, target)
        server = Member(self.folder, *QUICK_ELECTIONS, *flags, *self.wal_flags(target), name="copy")
        server.data = f"{target}/data"
        return server

    def restored(self, path, *flags):
        server = Member(self.folder, *QUICK_ELECTIONS)
        shutil.rmtree(server.data, ignore_errors=True)
        utl("snapshot", "restore", "--bump-revision=0", path, "--data-dir", server.data, *flags)
        return server

    def model(self, compact_at=None, commits_all=False):
        server = self.copy(self.home)
        if len(self.cluster.members) > 1:
            # Without its peers it applies what it knows to be committed, but serves nothing.
            port = free_port()
            server.flags += (f"--listen-metrics-urls=http://127.0.0.1:{port}",)
            wal = f"{self.folder}/model/wal" if self.own_wal else server.data
            commit = apply_committed(server, port)
            last = last_entry(wal)[0]
            self.has_uncommitted = last > commit
            if commits_all:
                set_commit(wal, last)
                apply_committed(server, port)
            server = self.restored(shutil.copy(db(server), server.folder), "--skip-hash-check")
        server.start()
        if compact_at is not None:
            server.ctl("compaction", str(compact_at), "--physical", check=False)
        state = state_of(server)
        server.kill()
        return state

    def readable(self):
        return self.model(commits_all=True) if self.has_uncommitted else self.state

    # --- the commands ---

    def tool(self, program, *words, env=None):
        self.told.append(" ".join(map(str, (program, *words, env or ""))))
        command = [f"{BIN}/{program}", *map(str, words)]
        return subprocess.run(
            command,
            capture_output=True,
            text=True,
            timeout=2 * DEADLINE_S,
            env={**os.environ, **(env or {})},
            check=False,
        )

    def read(self, program, *words):
        """Returns the output, or None after a refusal."""
        done = self.tool(program, *words, *self.wal_flags(self.home))
        if done.returncode != 0:
            expect_in("start and stop the member once", done.stderr)
        return done.stdout if done.returncode == 0 else None

    def expect_file(self, path, state):
        expect(parse_export(utl("export", path).stdout), state[:2], path)
        expect(json.loads(utl("hashkv", path, "-w", "json").stdout)["hash"], state.hash, path)

    def query(self):
        program, data = self.rng.choice(["etcd-utl", "etcd-snap"]), self.member.data
        state = self.readable()
        if text := self.read(program, "export", data):
            expect(parse_export(text), state[:2], "export")
        if text := self.read(program, "hashkv", data, "-w", "json"):
            expect(json.loads(text)["hash"], state.hash, "hashkv")
        if text := self.read("etcd-snap", "dump", data, "-w", "json"):
            expect(json.loads(text)["revision"], state.revision, "dump")

    def extract(self):
        path = f"{self.folder}/extracted"
        if self.read("etcd-snap", "extract", self.member.data, "--force", "-o", path) is not None:
            self.expect_file(path, self.readable())

    def save(self):
        path = f"{self.folder}/saved"
        if self.read("etcd-utl", "snapshot", "save", path, "--data-dir", self.member.data) is None:
            return
        state = self.readable()
        self.expect_file(path, state)
        server = self.restored(path)
        expect(state_of(server.start()), state, "a restore of the saved file")
        server.kill()

    def check(self):
        done = self.tool("etcd-utl", "check", self.member.data, *self.wal_flags(self.home))
        lost = not os.path.exists(db(self.member)) and "no such file" in done.stderr
        expect(done.returncode, int(lost), done.stdout + done.stderr)

    def check_a_mixture(self):
        """With a store or a WAL from an earlier time, `check` still agrees with the server."""
        mixed, wal = f"{self.folder}/mixed", "wal" if self.own_wal else "data/member/wal"
        copy_tree(self.home, mixed)
        part = self.rng.choice([wal, "data/member/snap"])
        copy_tree(f"{self.folder}/earlier/{part}", f"{mixed}/{part}")
        done = self.tool("etcd-utl", "check", f"{mixed}/data", *self.wal_flags(mixed))
        alone = ("--force-new-cluster",) * (len(self.cluster.members) > 1)
        server = self.copy(mixed, *alone).spawn()
        until(lambda: READY in server.log() or server.child.poll() is not None, "a start or an end")
        starts = server.child.poll() is None
        server.kill()
        if "no such file" not in done.stderr:
            expect(done.returncode == 0, starts, f"{part}: {done.stdout}{server.log()[-1000:]}")

    def write(self, program, *words, wanted=None, also_refused="^$"):
        """Runs a command that may be killed. The directory then has the old state or the wanted."""
        killed = self.rng.random() < 0.3
        env = killer(self.rng, self.home, 25, 4) if killed else None
        done = self.tool(program, *words, env=env)
        if done.returncode > 0 and not re.search(also_refused, done.stderr):
            expect(bool(REFUSALS.search(done.stderr)), True, done.stderr)
        before, wanted, self.state = self.state, wanted or self.state, self.model()
        if done.returncode >= 0 or self.state != before:
            expect(self.state, before if done.returncode > 0 else wanted, done.stderr)
        self.check()

    def compact(self):
        revision = max(1, self.state.revision + 1 - self.rng.randrange(12))
        words = ("compact", self.member.data, "--rev", revision, *self.wal_flags(self.home))
        wanted = self.model(revision)
        self.write("etcd-utl", *words, wanted=wanted, also_refused="mvcc: required revision")

    def migrate(self):
        storage = self.rng.choice([(), ("--to-storage=bbolt",), ("--to-storage=lmdb",)])
        version = self.rng.choice(["3.6", "3.6", "3.7", *[None] * 3 * len(storage)])
        words = ("--data-dir", self.member.data, *self.wal_flags(self.home), *storage)
        words += (f"--target-version={version}",) * bool(version)
        self.write("etcd-utl", "migrate", *words, also_refused="missing term information")

    def defrag(self):
        how = self.rng.choice([(), ("--store-compression=none",), ("--store-compression=zstd",)])
        self.write("etcd-utl", "defrag", "--data-dir", self.member.data, *how)

    def repair(self):
        place = f"{self.home}/wal" if self.own_wal else self.member.data
        self.write("etcd-wal", "repair", place, "--store", self.member.data)

    def import_v2(self):
        words = ("--data-dir", self.member.data, *self.wal_flags(self.home))
        self.write("etcd-utl", "import-v2", *words)

    # --- afterwards ---

    def members_agree(self):
        try:
            self.state, *others = [state_of(m)._replace(hash=0) for m in self.cluster.members]
        except AssertionError:  # there is an election
            return False
        return all(state == self.state for state in others)

    def grow(self):
        member, cluster = self.member, self.cluster
        words = ("migrate", "--data-dir", member.data, *self.wal_flags(self.home))
        if self.program and not self.failpoints and self.rng.random() < 0.5:
            utl(*words, "--to-storage=bbolt")
        else:
            member.program = f"{BIN}/etcd-server"
        cluster.start().leader()
        joiner = cluster.add().start()
        for server in (member, joiner):
            cluster.leader()
            self.load.send(server, 40)
        cluster.expect_equal_hashes()
        until(self.members_agree, "equal keys, leases and users", pause_s=0.2)
        expect(bool(self.load.acknowledged), True, "some put was acknowledged")
        present = {row[0].decode() for row in self.state.keys}
        expect([key for key in self.load.acknowledged if key not in present], [], "lost puts")

    def play(self):
        self.crash()
        self.state = self.model()
        self.check()
        readers = [self.query, self.extract, self.save, self.check_a_mixture]
        writers = (
            [self.compact] * 3 + [self.migrate] * 3 + [self.defrag, self.repair, self.import_v2]
        )
        for _ in range(sizes.size(gate=1, release=3, search=3)):
            self.rng.choice(readers)()
            self.rng.choice(writers)()
        self.query()
        self.grow()


def story(folder, seed, program=lambda: None, failpoints=False):
    played = Story(folder, seed, program(), failpoints)
    try:
        with mock.patch.dict(os.environ, {"ETCDCTL_USER": ROOT.removeprefix("--user=")}):
            played.play()
    except Exception:
        print(
            "".join(f"# {line}\n" for line in played.told + played.cluster.log_tails(5).split("\n"))
        )
        raise


def add(tap):
    for seed in GATE_SEEDS:
        tap.case(f"story {seed}", story, seed)
    first = int(os.environ.get("SEED", "100"))
    drawn = range(first, first + int(os.environ.get("STORIES", "20")))
    seeds = drawn if "STORIES" in os.environ else sizes.size(release=RELEASE_SEEDS, search=drawn)
    for seed in seeds:
        tap.long_case(f"story {seed} with a kill", story, seed)
        tap.long_case(
            f"story {seed} with a failpoint", story, seed, lambda: flavour("failpoints"), True
        )
        tap.long_case(f"story {seed} with upstream's member", story, seed, upstream)
        tap.long_case(
            f"story {seed} with upstream's failpoint",
            story,
            seed,
            lambda: upstream("GOFAIL_37"),
            True,
        )
