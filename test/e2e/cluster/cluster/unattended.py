"""Three members with the manual's flags for an unattended cluster go through one misfortune after
another, under a load like Kubernetes'. Nobody restarts a member or sends a command to fix them."""
import contextlib
import json
import os
import random
import re
import shutil
import subprocess
import threading

from bad_disk import fault, with_shim
from cluster import Cluster
from condition import fill_under, reasons, volume
from harness import BIN, ROOT, Member, expect, until
from raw import Answer, Raw, all_of, fields, message, one, op_put, op_range

QUOTA = 96 << 20
FLAGS = ("--auto-rejoin", "--auto-disarm", "--auto-compaction-retention=10s",
         # A year's worth of waiting, shortened.
         f"--quota-backend-bytes={QUOTA}", "--auto-defrag-delay=60s", "--scrub-interval=20s")
PATIENCE_S = 300
SECRET_KEY, SECRET = "/registry/secrets/token", random.Random(0).randbytes(1000)
NOSPACE, UNAVAILABLE = 8, 14
with open(os.path.join(ROOT, "test/bench/pod.pb"), "rb") as sample:
    POD = sample.read()


def stored(range_response):
    """Returns key -> (mod revision, value)."""
    rows = [dict(fields(row)) for row in all_of(range_response, 2)]
    return {row[1].decode(): (row[3], row[5]) for row in rows}


class Connection(Raw):
    def call(self, *arguments):
        try:
            return super().call(*arguments)
        except (AssertionError, BrokenPipeError):  # its process ends if nobody listens
            return Answer(UNAVAILABLE, "", [])


class Writer(threading.Thread):
    """Updates its own objects by compare-and-swap, and moves to another member after an error.

    A swap that fails must find a write whose outcome was unknown: anything else is a lost write or
    a wrong value."""

    def __init__(self, cluster, number, ended):
        super().__init__(daemon=True)
        self.cluster, self.turn, self.ended = cluster, number, ended
        self.random = random.Random(number)
        self.keys = [f"/registry/{kind}/{number}-{i}" for kind in ("pods", "leases", "events")
                     for i in range(100)]
        self.known = {key: (0, None) for key in self.keys}
        self.unknown = {key: set() for key in self.keys}
        self.lease, self.writes, self.errors, self.failure = 0, 0, 0, None

    def accept(self, key, found):
        revision, value = found.get(key, (0, None))
        if (revision, value) != self.known[key]:
            assert revision > self.known[key][0] and value in self.unknown[key], \
                f"{key} has revision {revision}, but {self.known[key][0]} was acknowledged"
            self.known[key], self.unknown[key] = (revision, value), set()

    def swap(self, raw):
        """Returns False after an error."""
        if not self.lease:
            granted = raw.call("/etcdserverpb.Lease/LeaseGrant", message((1, 3600)))
            self.lease = granted.code == 0 and one(granted.body, 2)
            return granted.code == 0
        key = self.random.choice(self.keys)
        value = self.random.randbytes(16) + (POD if "/pods/" in key else POD[:500])
        put = op_put(key, value, (3, self.lease if "/events/" in key else 0))
        answer = raw.txn([message((2, 2), (3, key), (6, self.known[key][0]))], [put],
                         [op_range(key)])
        if answer.code != 0:
            self.unknown[key].add(value)
        elif one(answer.body, 2):
            self.known[key], self.unknown[key] = (answer.header[3], value), set()
            self.writes += 1
        else:
            self.accept(key, stored(one(one(answer.body, 3), 1)))
        return answer.code == 0

    def run(self):
        try:
            while not self.ended.wait(0.05):
                self.turn += 1
                with Connection(self.cluster[self.turn % 3].endpoint) as raw:
                    while not self.ended.wait(0.01) and self.swap(raw):
                        pass
                self.errors += not self.ended.is_set()
        except Exception as error:
            self.failure = error


class Backups(threading.Thread):
    """Stands in for the package's timer."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.directory = os.path.join(cluster.folder, "backups")
        self.cluster, self.ended, self.codes = cluster, threading.Event(), []

    def run(self):
        while not self.ended.wait(5):
            self.codes.append(self.cluster.ctl("backup", self.directory, "--keep=3").returncode)


class Scenario:
    def __init__(self, cluster):
        self.cluster, self.ended = cluster, threading.Event()
        self.writers = [Writer(cluster, number, self.ended) for number in range(3)]
        self.backups = Backups(cluster)

    def wait(self, condition, about):
        def checked():
            for failure in filter(None, (writer.failure for writer in self.writers)):
                raise failure
            expect([m for m in self.cluster.members if not m.running], [], "members have ended")
            with contextlib.suppress(OSError):  # a member that rejoins does not listen
                return condition()
        return until(checked, about, PATIENCE_S, 0.2)

    def writes_go_on(self):
        before = [writer.writes for writer in self.writers]
        self.wait(lambda: all(w.writes > n + 200 for w, n in zip(self.writers, before)), "writes")

    def all_are_healthy(self):
        def healthy(member):
            status = member.status()
            return (status and not status.get("errors") and not status.get("isLearner")
                    and member.http("/readyz")[0] == 200)
        self.wait(lambda: all(map(healthy, self.cluster.members)), "three healthy voters")
        self.writes_go_on()

    def wipe_a_disk(self):
        member = self.cluster.leader()
        old = member.id
        member.kill()
        shutil.rmtree(member.data)
        member.spawn().known_id = None  # the machine comes back with an empty disk
        self.all_are_healthy()
        assert member.id != old

    def flip_bits(self):
        """A compaction may be moving the secret's page, so one flip can miss the live copy."""
        member = self.cluster.leader()

        def is_noticed():
            # A repair replaces the file, so one that is opened before the log is read is the old.
            with open(f"{member.data}/member/snap/db", "r+b") as store:
                if "the store is damaged" in member.log():
                    return True
                for found in re.finditer(re.escape(SECRET), store.read()):
                    os.pwrite(store.fileno(), bytes([SECRET[500] ^ 4]), found.start() + 500)
            return False

        self.wait(is_noticed, f"{member} notices the damage")
        self.wait(lambda: member.metric("etcd_server_store_repairs_total") > 0, "a repair")

    def fill_a_disk(self):
        member = self.cluster.leader()
        filler = fill_under(member, os.path.dirname(member.data))
        start = len(member.log())
        # Slow writers let it get by on the space of its old WAL segments.
        self.wait(lambda: "disk_full" in reasons(member)
                  or member.log()[start:].count("created a new WAL segment") > 2,
                  f"{member} steps aside, or reuses its space")
        self.writes_go_on()
        os.unlink(filler)  # the other program is done

    def fill_the_quota(self):
        """A program floods the store until it is refused, and deletes what it has written."""
        with Raw(self.cluster.leader().endpoint) as raw:
            codes = (raw.put(f"/flood/{n}", os.urandom(1 << 20)).code for n in range(500))
            assert NOSPACE in codes, "the quota was never full"
        self.cluster[0].insist("del", "--prefix", "/flood/")

    def slow_a_disk(self):
        member = self.cluster.leader()
        with fault("slow-wal", member):
            self.wait(lambda: member.metric('etcd_server_condition{reason="disk_slow"}'),
                      f"{member} reports its slow disk")
            self.writes_go_on()

    def content(self, member):
        with Raw(member.endpoint) as raw:
            return stored(raw.range("/registry/", "/registry0").body)

    def check_the_end(self):
        self.ended.set()
        for writer in self.writers:
            writer.join()
        listed = json.loads(self.cluster[0].insist("member", "list", "-w", "json"))["members"]
        expect(sorted(m["ID"] for m in listed), sorted(m.id for m in self.cluster.members))
        self.cluster.expect_equal_hashes()
        found = self.content(self.cluster[0])
        expect(found[SECRET_KEY][1], SECRET)
        for writer in self.writers:
            for key in writer.keys:
                writer.accept(key, found)
        count = len(self.backups.codes)  # the one that runs may have begun before the last write
        self.wait(lambda: self.backups.codes[count + 1:], "another backup")
        self.backups.ended.set()
        self.backups.join()
        expect(self.backups.codes[-1], 0)
        restored = Member(self.cluster.folder, name="restored")
        peer_url = f"http://127.0.0.1:{restored.peer_port}"
        subprocess.run([f"{BIN}/etcd-utl", "snapshot", "restore", self.backups.directory,
                        f"--data-dir={restored.data}", "--name=restored",
                        f"--initial-cluster=restored={peer_url}",
                        f"--initial-advertise-peer-urls={peer_url}"], check=True)
        assert self.content(restored.start()) == found, "the newest backup has other data"

    def run(self):
        with Raw(self.cluster.leader().endpoint) as raw:
            expect(raw.put(SECRET_KEY, SECRET).code, 0)
        for thread in (*self.writers, self.backups):
            thread.start()
        self.all_are_healthy()
        for step in (self.wipe_a_disk, self.flip_bits, self.fill_a_disk, self.fill_the_quota,
                     self.slow_a_disk):
            step()
            self.all_are_healthy()
            print(f"# {step.__name__}: {sum(w.writes for w in self.writers)} writes and "
                  f"{sum(w.errors for w in self.writers)} errors so far", flush=True)
        self.check_the_end()
        codes = self.backups.codes
        print(f"# {codes.count(0)} of {len(codes)} backups succeeded", flush=True)


def one_misfortune_after_another(folder):
    cluster = Cluster(folder, *FLAGS)
    scenario = Scenario(cluster)
    with contextlib.ExitStack() as stack:
        for member in map(with_shim, cluster.members):
            member.data = stack.enter_context(volume(member.folder, "tmpfs", 1200)) + "/data"
        stack.callback(scenario.ended.set)
        stack.callback(scenario.backups.ended.set)
        cluster.start()
        try:
            scenario.run()
        except AssertionError as error:
            raise AssertionError(f"{error}\n{cluster.log_tails()}") from error


def register(tap):
    tap.long_case("unattended: one misfortune after another", one_misfortune_after_another)
