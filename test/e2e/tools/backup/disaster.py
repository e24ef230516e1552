"""A restore of a World onto machines that differ from the backup's, with a failure at any step.

The operator knows the steps of the manual, and otherwise does only what our programs print.
"""
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness import BIN, DEADLINE_S, expect, expect_in, until
from ports import free_ports
from tool_runs import run

STEPS = ("restore", "stop", "install", "start", "confirm")


@dataclass
class Plan:
    size: int  # the number of machines afterwards
    replaced: tuple = ()  # these have new addresses and empty disks
    renamed: tuple = ()
    failures: tuple = ()  # of STEPS
    reads_voters: bool = False  # the operator compares the printed voters with the machines


def draw(dice):
    size = dice.choice([1, 3, 3, 5])

    def some(items, chance):
        return tuple(item for item in items if dice.random() < chance)
    return Plan(size, some(range(size), 0.5), some(range(size), 0.1), some(STEPS, 0.4),
                dice.random() < 0.25)


def write_again(server):
    """Changes no value, so that the model's state stays as it is."""
    value = server.insist("get", "state", "--print-value-only").strip()
    server.insist("put", "state", value)


def survives_each_stop(cluster):
    """The judge: with any one member stopped, the others take a write."""
    for server in cluster.members:
        server.kill()
        if not cluster.others(server):
            cluster.start()
        write_again(cluster.leader())
        cluster.start()


def stop(server):
    if server.running:
        server.kill()


class Disaster:
    def __init__(self, world, file, plan):
        self.folder, self.cluster, self.file, self.plan = world.folder, world.cluster, file, plan
        self.out, self.voters, self.names_members, self.printed = None, "", False, {}
        self.verdict = None

    def strike(self):
        cluster, plan = self.cluster, self.plan
        for server in cluster.members[plan.size:]:
            stop(server)
        del cluster.members[plan.size:]
        while len(cluster.members) < plan.size:
            cluster.new_member()
        for server in (cluster[number] for number in plan.replaced):
            stop(server)
            shutil.rmtree(server.data, ignore_errors=True)
            server.port, server.peer_port = free_ports(2)
            server.advertised_port = server.peer_port
        for number in plan.renamed:
            cluster[number].name += "x"

    # --- the steps of the manual ---

    def prepare(self, file=None, status=0):
        """After a failure, the next attempt has the same directory."""
        if not self.out or os.listdir(self.out):
            self.out = tempfile.mkdtemp(dir=self.folder)
        members = [f"--initial-cluster={self.cluster.initial_cluster()}"] * self.names_members
        log = run("etcd-utl", "snapshot", "restore", file or self.file, "--all", "--output-dir",
                  self.out, *members, status=status).stderr
        if status == 0:
            self.voters = re.search(r"^Voters: +\d+, (.*)", log, re.M)[1]

    def send(self, server, *flags, through="cat"):
        settings = Path(server.folder, "settings")
        settings.write_text(f"ETCD_NAME={server.name}\nETCD_DATA_DIR={server.data}\n"
                            f"ETCD_INITIAL_ADVERTISE_PEER_URLS={server.peer_url}\n")
        script = (f"tar -cC {self.out}/{server.name} . | {through} | {BIN}/etcd-utl snapshot "
                  f"install - --timeout=1ms --env-file {settings} {' '.join(flags)}")
        return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False,
                              timeout=2 * DEADLINE_S)

    def install(self, server):
        done = self.send(server)
        if "is running; stop all members first" in done.stderr:
            for each in self.cluster.members:
                stop(each)
            done = self.send(server)
        if "--empty if the machine or its volume is new" in done.stderr:
            done = self.send(server, "--empty")
        expect(done.returncode, 0, done.stderr)
        self.printed[server], server.known_id = done, None

    def install_all(self):
        for server in self.cluster.members:
            self.install(server)

    def start(self, count=None):
        for server in self.cluster.members[:count]:
            if not server.running:
                server.spawn()

    def confirm(self, *flags, timeout_s=1):
        return self.cluster.ctl("snapshot", "confirm", self.out, f"--dial-timeout={timeout_s}s",
                                f"--command-timeout={timeout_s}s", *flags)

    # --- the advice ---

    def undo(self, server):
        """The operator takes the newest data that is not listed as never having served."""
        listed = self.printed[server].stdout.split("Set aside as ")[1:]
        served = [text for text in listed if "never served" not in text]
        run(*shlex.split(served[-1].splitlines()[-1]))

    def update(self, name):
        """The command is the one that `install` has printed on that machine."""
        server = next(server for server in self.cluster.members if server.name == name)
        found = re.search(r"^  etcd-ctl (member update .*)", self.printed[server].stderr, re.M)
        if found:  # otherwise the link was only slow to open
            self.cluster.ctl(*shlex.split(found[1]))

    def follows_confirm(self):
        """Returns True if it has passed and advises nothing."""
        done = self.verdict = self.confirm()
        present = {server.name for server in self.cluster.members}
        gone = set(re.findall(r"(\w+)=", self.voters)) - present
        unreached = re.findall(r"^Voter (\w+) .*cannot reach it", done.stdout, re.M)
        moved = sum("other peer URLs" in each.stderr for each in self.printed.values())
        # A majority may still form around one member that has not moved.
        hopeless = moved == len(present) > 1 or len(present) <= len(gone)
        if "member update NAME" in done.stderr:
            for name in unreached:
                self.update(name)
        elif hopeless and "new addresses or are gone, restore again" in done.stderr:
            self.names_members = True
            self.prepare()
            self.install_all()
            self.start()
        elif "start the others" in done.stderr:
            self.start()
        elif "member remove NAME" in done.stdout:
            self.start()
            for name in gone & set(re.findall(r"^Voter (\w+) is absent", done.stdout, re.M)):
                self.cluster.ctl("member", "remove", name)
        return done.returncode == 0 and "member remove NAME" not in done.stdout

    # --- the failures ---

    def fail_restore(self):
        cut = Path(self.folder, "cut.db.zst")
        cut.write_bytes(Path(self.file).read_bytes()[:-20])
        self.prepare(cut, status=1)

    def fail_install(self):
        """The last machine's copy breaks off, and the operator starts again from the first step."""
        stores = {server: os.stat(path).st_ino for server in self.cluster.members
                  if os.path.exists(path := f"{server.data}/member/snap/db")}
        for server in self.cluster.members[:-1]:
            self.install(server)
        stop(self.cluster[-1])
        expect_in("copy it again",
                  self.send(self.cluster[-1], "--empty", through="head -c 9999").stderr)
        self.prepare()
        self.install_all()
        for server in self.cluster.members:
            listed = self.printed[server].stdout
            expect(listed.count("--undo") > listed.count("never served"), server in stores)
        for server, inode in stores.items():
            self.undo(server)
            expect(os.stat(f"{server.data}/member/snap/db").st_ino, inode, "the store that served")

    def fail_confirm(self):
        """The password is wrong, and the operator starts again although clients have written."""
        server, first = self.cluster[-1], self.out
        server.insist("put", "meanwhile", "written")
        server.ctl("user", "add", "root:right", "--command-timeout=30s", check=False)  # may exist
        server.insist("user", "grant-role", "root", "root")
        server.insist("auth", "enable")
        until(lambda: "repeat only this command" in self.confirm("--user=root:wrong").stderr,
              "the advice for a wrong password")
        server.insist("--user=root:right", "auth", "disable")
        for each in self.cluster.members:  # so that each has the cluster's entries
            each.insist("get", "meanwhile")
        self.prepare()
        self.install_all()
        for each in self.cluster.members:
            self.undo(each)
        self.out = first
        self.cluster.start()
        expect(self.confirm(timeout_s=DEADLINE_S).returncode, 0)
        expect(server.insist("get", "meanwhile"), "meanwhile\nwritten\n")
        server.insist("del", "meanwhile")

    def restore(self):
        failures, cluster = self.plan.failures, self.cluster
        if "restore" in failures:
            self.fail_restore()
        self.prepare()
        differ = set(self.voters.split(",")) != set(cluster.initial_cluster().split(","))
        lacks_part = any(not os.path.isdir(f"{self.out}/{m.name}") for m in cluster.members)
        if lacks_part or (differ and self.plan.reads_voters):
            self.names_members = True
            self.prepare()
        for server in cluster.members["stop" in failures:]:
            stop(server)
        if "install" in failures:
            self.fail_install()
        self.install_all()
        self.start(len(cluster.members) // 2 if "start" in failures else None)
        try:
            until(self.follows_confirm, f"the advice leads to a cluster after {self.plan}",
                  2 * DEADLINE_S, pause_s=0.1)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.verdict}") from error
        survives_each_stop(cluster)
        if "confirm" in failures:
            self.fail_confirm()
