"""A cluster, its backups and its archive, and a model of what each of them holds.

Each public method of World is an action of a story, and does nothing where it makes no sense.
"""
import base64
import glob
import json
import os
import re
import shlex
import shutil
import struct
import subprocess
import tempfile
import time
import urllib.request
from dataclasses import dataclass
from pathlib import Path

import disaster
import overlap
from cluster import QUICK_ELECTIONS, Cluster
from harness import BIN, DEADLINE_S, until
from kit import arguments, flip
from tool_runs import Background, records, run, segments

KEEP = 2
HOUR_MS = 3_600_000
# An outage of less than a second only lowers the precision, unless the archiver sees it.
OUTAGE_TICKS = 50


@dataclass(eq=False)
class State:
    number: int  # orders all states
    history: int
    keys: dict
    revision: int
    began_ms: int  # by the real clock


@dataclass(eq=False)
class Backup:
    file: str
    state: State
    suspect: bool
    accepted: bool

    @property
    def manifest(self):
        return self.file.split(".")[0] + ".json"


@dataclass
class Moment:
    state: State
    time_ms: int


def machine(folder):
    """Returns the environment for a program whose clock and boot ID are those of machine.c."""
    return {**os.environ, "TEST_MACHINE": folder,
            "LD_PRELOAD": f"{os.environ['BUILD']}/test/e2e/tools/backup/machine.so"}


def real_ms():
    return time.time_ns() // 1_000_000


def call(server, path, request):
    """Repeats a request across elections; returns its revision."""
    def attempt():
        try:
            with urllib.request.urlopen(f"http://{server.endpoint}/v3/kv/{path}",
                                        json.dumps(request).encode(), DEADLINE_S) as response:
                return int(json.load(response)["header"]["revision"])
        except OSError:
            return None
    return until(attempt, f"{path} at {server}")


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def last_check_ms(archive):
    """Returns the time of the last check that found the member, or 0."""
    data = b"".join(Path(path).read_bytes() for path in sorted(glob.glob(f"{archive}/times/*es")))
    fields = struct.iter_unpack("<qqqII", data[:len(data) // 32 * 32])
    checks = [(at, kind) for at, since, _, kind, _ in fields if since > HOUR_MS]  # not an index
    return checks[-1][0] if checks and checks[-1][1] in (1, 2) else 0


class World:
    def __init__(self, folder, random, size, program=None):
        self.folder, self.random = folder, random
        self.local, self.offsite, self.archive = (f"{folder}/{name}"
                                                  for name in ("backups", "off site", "wal"))
        os.mkdir(self.offsite)
        self.env, self.is_upstream = machine(folder), bool(program)
        self.cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[program] * size).start()
        self.member, self.archiver = self.cluster[0], None
        self.states, self.backups, self.moments, self.offsets = [], [], [], []
        self.history, self.archived = 0, None
        self.damaged, self.mishaps, self.faults = set(), set(), []
        self.reboot()
        self._set_clock(0)
        self._change({}, {})
        self.start_archiver()
        self.write()
        self.backup()

    # --- the model ---

    @property
    def state(self):
        return self.states[-1]

    @property
    def now_ms(self):
        return real_ms() + self.offsets[-1]

    def _listed(self, directory):
        return [b for b in self.backups if os.path.exists(f"{directory}/{b.manifest}")]

    def _set_clock(self, offset_ms):
        Path(f"{self.folder}/offset.new").write_text(str(offset_ms))
        os.replace(f"{self.folder}/offset.new", f"{self.folder}/offset")
        self.offsets.append(offset_ms)

    def _change(self, before, after):
        """Makes one revision, which differs from all others by the key "state"."""
        after, began_ms = after | {"state": f"<{len(self.states)}>"}, real_ms()
        steps = [{"request_delete_range": {"key": encoded(key)}} for key in before.keys() - after]
        steps += [{"request_put": {"key": encoded(key), "value": encoded(value)}}
                  for key, value in after.items() if before.get(key) != value]
        revision = call(self.cluster[-1], "txn", {"success": steps})
        self.states.append(State(len(self.states), self.history, after, revision, began_ms))

    def _has_copied(self):
        try:
            copy, source = ([record for path in segments(directory) for record in records(path)]
                            for directory in (self.archive, self.member.data))
        except (OSError, struct.error, MemoryError):  # it is being moved, or a length is torn
            return False
        return copy == source and self.state.keys["state"].encode() in b"".join(copy)

    def _await_archiver(self, condition, about):
        if not self.archiver or not self.member.running or self.member.paused:
            return
        until(lambda: self.archiver.child.poll() is not None or condition(), about, pause_s=0.03)
        if self.archiver.child.poll() is None:
            self.archived = self.state
        else:
            self.faults.append(f"the archiver has ended: {self.archiver.wait()}")
            self.archiver = None
            self.mishaps.add("outage")

    def _rest(self):
        """Notes a time at which the cluster is at rest, and lets a working archiver pass it."""
        if self.is_upstream:  # upstream records a commit with the next
            self.cluster[-1].insist("alarm", "list")
        self._await_archiver(self._has_copied, "the archive has the last write")
        if self.is_upstream:  # its checks show nothing about the time before the first
            since_ms = self.now_ms
            self._await_archiver(lambda: last_check_ms(self.archive) > since_ms, "a check")
        moment = Moment(self.state, self.now_ms + 1)
        until(lambda: self.now_ms > moment.time_ms, "the clock advances", pause_s=0.001)
        self._await_archiver(lambda: moment.time_ms < last_check_ms(self.archive) <= self.now_ms,
                             "the member is known to be current")
        self.moments.append(moment)

    # --- clients ---

    def write(self, count=3):
        for _ in range(count):
            self._change(self.state.keys, self.state.keys | {f"key{len(self.states)}": "v"})
        self._rest()

    def delete_all(self):
        self.mishaps.add("shrink")
        self._change(self.state.keys, {})
        self._rest()

    def register_again(self):
        self.write(max(len(state.keys) for state in self.states) * 2 // 3)

    # --- backups ---

    def _next_name_is_new(self, directory):
        """Two directories give the same name within one second."""
        numbers = re.findall(r"Z-(\d+)", " ".join(glob.glob(f"{directory}/*")))
        number = max(map(int, numbers), default=0) + 1
        name = time.strftime(f"etcd-%Y%m%dT%H%M%SZ-{number:06}.json",
                             time.gmtime(self.now_ms // 1000))
        return all(backup.manifest != name for backup in self.backups)

    def backup(self, *flags, directory=None):
        directory = directory or self.local
        before = self._listed(directory)
        until(lambda: self._next_name_is_new(directory), "names get another time")
        if directory == self.local:
            flags += ("--then", f'cp "$1" "$2" "{self.offsite}"')
        command = [f"{BIN}/etcd-ctl", *arguments(self.cluster[-1], directory, "-w=json", *flags)]
        if self.member.paused or not self.member.running:
            command += ["--command-timeout=1s", "--dial-timeout=1s"]

        def attempt():  # an election can fail it
            done = subprocess.run(command, env=self.env, capture_output=True, text=True,
                                  check=False)
            return done.stdout and done
        done = until(attempt, "a backup")
        manifest = json.loads(done.stdout)
        taken = Backup(manifest["file"], self.state, manifest["suspect"],
                       "--accept-shrink" in flags)
        self.backups.append(taken)
        if done.returncode and not self.mishaps:
            self.faults.append(f"a backup has failed without a mishap: {done.stderr}")
        if "--archive" in flags and self.archived is not self.state and not re.search(
                "Warning: the archive .* (behind|cannot continue)", done.stderr):
            self.faults.append("no warning of the archive's lag")
        self._check_deleted([*before, taken], self._listed(directory))

    def _check_deleted(self, before, after):
        accepted = max((n for n, b in enumerate(before) if b.accepted), default=-1)
        for number, backup in enumerate(before):
            if backup in after:
                continue
            if backup.state.history != self.history:
                self.faults.append(f"deleted across histories: {backup.file}")
            elif any(b.suspect for b in before[max(number, accepted) + 1:]):
                self.faults.append(f"deleted before a suspect backup: {backup.file}")
            elif backup is before[-1] or sum(b.state.number >= backup.state.number
                                             for b in after) < KEEP:
                self.faults.append(f"deleted one of the newest: {backup.file}")
        if not self.mishaps and len(after) < len(before) and sum(
                b.state.history == self.history for b in after) != KEEP:
            self.faults.append("kept too many")

    def prune(self):
        self.backup(f"--keep={KEEP}", "--archive", self.archive)

    def prune_offsite(self):
        self.backup(f"--keep={KEEP}", directory=self.offsite)

    def accept(self):
        self.backup("--accept-shrink")

    def save_twice(self):
        keys, path = self.state.keys, f"{self.folder}/saved.db"
        self._change(keys, keys | {"large": overlap.LARGE})
        self._change(self.state.keys, keys)
        self._rest()
        overlap.save_twice(self.cluster[-1], path)
        if subprocess.run([f"{BIN}/etcd-snap", "verify", path], capture_output=True,
                          check=False).returncode:
            self.faults.append("a corrupt snapshot has got the name")

    def lose_a_file(self):
        directory = self.random.choice([self.local, self.offsite])
        for backup in self._listed(directory)[-2:][::self.random.choice([1, -1])][:1]:
            if (directory, backup) not in self.damaged:
                harm, name = self.random.choice([(flip, backup.file), (os.remove, backup.file),
                                                 (os.remove, backup.manifest)])
                harm(f"{directory}/{name}")
                self.damaged.add((directory, backup))
                self.mishaps.add("loss")

    # --- machines ---

    def reboot(self):
        Path(f"{self.folder}/boot_id").write_text(f"{self.random.getrandbits(64):x}")

    def replace_machine(self):
        self.mishaps.add("machine")
        shutil.rmtree(self.local)
        self.reboot()
        self.backup()

    def step_clock(self, step_ms=None):
        self.mishaps.add("clock")
        step_ms = step_ms or self.random.choice([-1, 1]) * self.random.randrange(HOUR_MS)
        self._set_clock(self.offsets[-1] + step_ms)
        self._rest()

    def repeat_time(self):
        self.step_clock(self.moments[-1].time_ms - self.now_ms - 500)

    def stop_member(self):
        if self.member is not self.cluster[-1] and self.member.running:
            self.mishaps.add("outage")
            self.member.kill()
            self.cluster.leader()
            if not self.is_upstream:  # which counts no ticks
                self.cluster[-1].await_ticks(OUTAGE_TICKS)

    def freeze_member(self):
        if self.member is not self.cluster[-1] and self.member.running:
            self.mishaps.add("outage")
            self.member.pause()
            self.cluster.leader()
            self.cluster[-1].await_ticks(OUTAGE_TICKS)

    def start_member(self):
        if self.member.paused:
            self.member.resume()
        self.cluster.start()
        self._rest()

    # --- the archiver ---

    def start_archiver(self):
        self.archiver = self.archiver or Background(
            "etcd-wal", "archive", "--follow", "--set-aside", self.member.data, self.archive,
            env=self.env)
        until(lambda: segments(self.archive), "the archiver has begun")
        self.start_member()

    def kill_archiver(self):
        if self.archiver:
            self.mishaps.add("outage")
            self.archiver.kill()
            self.archiver = None

    def new_archive(self):
        self.kill_archiver()
        shutil.rmtree(self.archive)
        self.start_archiver()

    # --- other histories ---

    def _begin_history(self, backup=None):
        for server in self.cluster.members:
            if server.running:
                server.kill()
            os.rename(server.data, f"{server.data}.{self.history}")
            server.known_id = None
            if backup:
                storage = ["--to-storage=bbolt"] if self.is_upstream else []
                run("etcd-utl", "snapshot", "restore", "--bump-revision=0",
                    f"{self.offsite}/{backup.file}",
                    "--data-dir", server.data, "--name", server.name, "--initial-cluster",
                    self.cluster.initial_cluster(), "--initial-advertise-peer-urls",
                    server.peer_url, *storage)
        self._run_on(backup)

    def _run_on(self, backup):
        self.history += 1
        self.cluster.start()
        keys = backup.state.keys if backup else {}
        self._change(keys, keys)
        self._rest()

    def _earliest(self):
        return next(iter(intact(self, self.offsite)), None)

    def wipe(self):
        self.mishaps.add("history")
        self._begin_history()

    def restore_with_same_ids(self):
        self.mishaps.add("history")
        self._begin_history(self._earliest())

    def _install(self, out, server):
        return run("etcd-utl", "snapshot", "install", f"{out}/{server.name}", "--data-dir",
                   server.data).stdout

    def _confirms(self, out):
        return self.cluster.ctl("snapshot", "confirm", out).returncode == 0

    def _prepare_restore(self):
        """Takes the first steps of the manual; the docs suite runs its very commands."""
        out = tempfile.mkdtemp(dir=self.folder)
        run("etcd-utl", "snapshot", "restore", f"{self.offsite}/{self._earliest().file}", "--all",
            "--output-dir", out,
            *["--to-storage=bbolt"] * self.is_upstream,
            *[f"--initial-cluster={self.cluster.initial_cluster()}"] * ("disaster" in self.mishaps))
        for server in self.cluster.members:
            if server.running:
                server.kill()
        return out

    def restore_in_vain(self):
        """Installs into directories that the members do not use."""
        if self._earliest():
            out = self._prepare_restore()
            for server in self.cluster.members:
                run("etcd-utl", "snapshot", "install", f"{out}/{server.name}", "--empty",
                    "--data-dir", tempfile.mkdtemp(dir=self.folder))
            self.mishaps.add("outage")
            self.start_member()
            if self._confirms(out):
                self.faults.append("the old cluster was confirmed")

    def restore_and_undo(self):
        if self._earliest():
            self.kill_archiver()  # it would begin another archive
            out = self._prepare_restore()
            for server in self.cluster.members:
                run(*shlex.split(self._install(out, server).splitlines()[-1]))
            self.start_archiver()

    def restore_by_the_manual(self):
        backup, highest = self._earliest(), max(state.revision for state in self.states)
        if backup:
            out = self._prepare_restore()
            for server in self.cluster.members:
                self._install(out, server)
                server.known_id = None
            self._run_on(backup)
            if not self._confirms(out) or self.state.revision <= highest:
                self.faults.append("the restore is not confirmed, or its revision has fallen")
        else:
            self._begin_history()
        self.accept()
        if self.backups[-1].suspect:
            self.faults.append("a backup is suspect after the manual's restore")

    def restore_after_disaster(self, plan=None):
        backup, archives = self._earliest(), self.archiver
        if not backup:
            return
        self.kill_archiver()  # it would archive the attempts too
        self.mishaps |= {"disaster", "outage"}
        self.start_member()
        story = disaster.Disaster(self, f"{self.offsite}/{backup.file}",
                                  plan or disaster.draw(self.random))
        story.strike()
        story.restore()
        self._run_on(backup)
        self.accept()
        if archives:
            self.start_archiver()


def intact(world, directory):
    """Returns the backups of a directory that are whole, in the order of their taking."""
    return [backup for backup in world.backups if (directory, backup) not in world.damaged and
            os.path.exists(f"{directory}/{backup.file}")]
