"""Runs the commands of doc/migration.md for a live cluster against upstream, under load."""
import os
import re
import shlex
import subprocess

from cluster import Cluster, upstream
from harness import BIN, DEADLINE_S, ROOT, expect, until
from recovery import wait_for_version
from workload import Workload

CHECKS = ("--corrupt-check-time=1s", "--feature-gates=CompactHashCheck=true",
          "--compact-hash-check-time=1s", "--snapshot-count=500")
OURS = os.path.join(BIN, "etcd-server")


def blocks(title):
    with open(os.path.join(ROOT, "doc/migration.md")) as page:
        section = page.read().split(f"### {title}\n")[1].split("\n#")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


class Host:
    """One member's machine. The test stands in for systemd and for /usr/local/bin/etcd."""

    def __init__(self, cluster, member, theirs):
        self.cluster, self.member, self.theirs = cluster, member, theirs

    def shell(self, line):
        others = ",".join(m.endpoint for m in self.cluster.others(self.member))
        env = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "NAME": self.member.name,
               "DATA_DIR": self.member.data, "PEER_URL": self.member.peer_url,
               "ETCDCTL_ENDPOINTS": others}
        done = subprocess.run(["bash", "-c", line], env=env, capture_output=True, text=True,
                              timeout=2 * DEADLINE_S, check=False)
        # An operator repeats what a cluster refuses just after a change.
        if not line.startswith("etcd-ctl"):
            expect(done.returncode, 0, f"{line}: {done.stderr}")
        return done.returncode == 0

    def run(self, block):
        member = self.member
        for line in block.splitlines():
            words = shlex.split(line)
            if words == ["systemctl", "stop", "etcd"]:
                member.stop()
            elif words == ["systemctl", "start", "etcd"]:
                member.state, member.known_id = "existing", None
                member.start()
            elif words == ["make", "install"]:
                member.program = OURS
            elif words[0] == "install":
                member.program = self.theirs
            else:
                until(lambda line=line: self.shell(line), f"{line} for {member}", pause_s=0.2)


def replicated_state(member):
    return [sorted(member.insist(kind, "list").splitlines())
            for kind in ("lease", "alarm", "member", "role")]


def expect_equal_members(cluster):
    cluster.expect_equal_hashes()
    until(lambda: len({repr(replicated_state(m)) for m in cluster.members}) == 1, "equal tables")
    expect(cluster.leader().insist("alarm", "list"), "")


def each_member(cluster, load, theirs, block):
    for member in cluster.members:
        Host(cluster, member, theirs).run(block)
        member.insist("lease", "grant", "3600")
        member.insist("role", "add", f"role-{os.urandom(4).hex()}")
        load.wait_for_progress()
        expect_equal_members(cluster)


def there_and_back(folder, variable, title):
    theirs = upstream(variable)
    cluster = Cluster(folder, *CHECKS, programs=[theirs] * 3).start()
    load = Workload(cluster)
    load.wait_for_progress()
    commands = blocks(title)
    each_member(cluster, load, theirs, commands[0])
    wait_for_version(cluster, "3.7.0")
    if variable == "ETCD_36":
        Host(cluster, cluster[0], theirs).run(blocks("Back to 3.6")[0])
        wait_for_version(cluster, "3.6.0")
        commands = blocks("In place")
    each_member(cluster, load, theirs, commands[-1].replace("make install", "install upstream"))
    print(f"# {load.finish()}")


def register(tap):
    for variable, version in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        for title in ("In place", "By removing and adding members"):
            tap.long_case(f"migration: from {version} and back, {title.lower()}", there_and_back,
                          variable, title)
