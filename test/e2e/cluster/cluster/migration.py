"""Runs the commands of doc/migration.md for a live cluster against upstream, with mutual TLS and
authentication, under load with leases, watches and compactions."""
import os
import re
import shlex
import subprocess

from cluster import upstream
from handover import go_on
from harness import BIN, DEADLINE_S, ROOT, expect, until
from rows import rows_of
from tls_cluster import SecureCluster
from tls_members import Http2, authority, identity
from workload import Workload

FLAGS = ("--corrupt-check-time=1s", "--compact-hash-check-time=1s", "--snapshot-count=500",
         "--feature-gates=CompactHashCheck=true,InitialCorruptCheck=true", "--bcrypt-cost=4",
         "--unsafe-no-fsync=false")
PASSWORD = "secret"
TABLES = ("lease", "auth", "authUsers", "authRoles", "alarm", "members", "members_removed")
# What a leader of either kind logs when it has compared hashes with its peers.
CHECKED = (r'finished peer corruption check","number-of-peers-checked":[1-9]',
           r'finished compaction hash check","number-of-hashes-checked":[1-9]')
OURS = os.path.join(BIN, "etcd-server")


def commands(title):
    with open(os.path.join(ROOT, "doc/migration.md")) as page:
        section = page.read().split(f"### {title}\n")[1].split("\n#")[0]
    return "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))


class Host:
    """One member's machine. The test stands in for systemd and for /usr/local/bin/etcd."""

    def __init__(self, cluster, member, theirs):
        self.cluster, self.member, self.theirs = cluster, member, theirs

    def shell(self, line):
        others = ",".join(m.endpoint for m in self.cluster.others(self.member))
        env = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "NAME": self.member.name,
               "DATA_DIR": self.member.data, "PEER_URL": self.member.peer_url,
               "ETCDCTL_ENDPOINTS": others, "ETCDCTL_CACERT": authority().cert,
               "ETCDCTL_CERT": identity().cert, "ETCDCTL_KEY": identity().key,
               "ETCDCTL_USER": f"root:{PASSWORD}", "ETCDCTL_DIAL_TIMEOUT": f"{DEADLINE_S}s",
               "ETCDCTL_COMMAND_TIMEOUT": f"{DEADLINE_S}s"}
        done = subprocess.run(["bash", "-c", line], env=env, capture_output=True, text=True,
                              timeout=2 * DEADLINE_S, check=False)
        # An operator repeats a check, or a downgrade that is refused just after a change.
        if not line.startswith(("etcd-ctl endpoint", "etcd-ctl downgrade")):
            expect(done.returncode, 0, f"{line}: {done.stderr}")
        return done.returncode == 0

    def run(self, block):
        member = self.member
        for line in block.replace(" &&\n", "\n").splitlines():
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


def enable_authentication(member):
    """The certificate of the test's own etcd-ctl names the user "good"."""
    for command in (f"user add root:{PASSWORD}", "user grant-role root root",
                    "user add good --no-password", "user grant-role good root",
                    f"user add load:{PASSWORD}", "role add load", "user grant-role load load",
                    "role grant-permission load readwrite k/ --prefix", "auth enable"):
        member.ctl(*command.split())


def start_load(cluster):
    client = identity("nobody")
    env = {"LOAD_CA": authority().cert, "LOAD_CERT": client.cert, "LOAD_KEY": client.key,
           "LOAD_PASSWORD": PASSWORD, "LOAD_LEASES": "1"}
    return Workload(cluster, pause_us=30000, env=env)


def raise_nospace(member):
    """Returns whether the alarm, which is for member ID 0, is active."""
    client = Http2(member.port)
    client.call(1, "/etcdserverpb.Maintenance/Alarm", bytes([1 << 3, 1, 3 << 3, 1]))
    while client.frame()[1] != 1:
        pass
    client.connection.close()
    return "NOSPACE" in member.insist("alarm", "list")


def expect_equal_members(cluster, load):
    with load.paused():
        cluster.expect_equal_hashes()
        leader = cluster.leader()
        expect(leader.insist("alarm", "list"), "", "a false alarm")
        until(lambda: raise_nospace(leader), "an alarm, so that its table has a row")

        def different():
            first, *others = (rows_of(member) for member in cluster.members)
            expect([t for t in TABLES[:-1] if not first[t]], [], "tables without rows")
            return {t: [rows[t] for rows in (first, *others)] for t in TABLES
                    if any(rows[t] != first[t] for rows in others)}
        try:
            until(lambda: not different(), "equal rows")  # leases are still expiring
        except AssertionError as error:
            raise AssertionError(different()) from error
        leader.insist("alarm", "disarm")


def wait_for_checks(cluster, member):
    """Lets the member run both of the leader's corruption checks."""
    start = len(member.log())

    def checked():
        cluster.make_leader(member)
        return all(re.search(line, member.log()[start:]) for line in CHECKED)
    until(checked, f"{member} compares hashes", pause_s=0.2)


def each_member(cluster, load, theirs, block):
    for member in cluster.members:
        Host(cluster, member, theirs).run(block)
        name = os.urandom(4).hex()
        for command in ("lease grant 3600", f"user add {name}:{name}", f"role add {name}",
                        f"role grant-permission {name} read {name}",
                        f"user grant-role {name} {name}"):
            member.insist(*command.split())
        load.wait_for_progress()
        wait_for_checks(cluster, member)
        expect_equal_members(cluster, load)


def wait_for_version(cluster, version):
    for member in cluster.members:
        until(lambda m=member: (m.status() or {}).get("storageVersion") == version,
              f"{member} at {version}")


def there_and_back(folder, variable, title):
    theirs = upstream(variable)
    cluster = SecureCluster(folder, *FLAGS, programs=[theirs] * 3).start()
    enable_authentication(cluster.leader())
    load = start_load(cluster)
    load.wait_for_progress()
    each_member(cluster, load, theirs, commands(title))
    wait_for_version(cluster, "3.7.0")
    if variable == "ETCD_36":
        Host(cluster, cluster[0], theirs).run(commands("Back to 3.6"))
        wait_for_version(cluster, "3.6.0")
    back = commands("Back in place" if title == "In place" or variable == "ETCD_36" else title)
    each_member(cluster, load, theirs, back.replace("make install", "install upstream"))
    print(f"# {load.finish()}")
    cluster[0].insist("auth", "disable")
    go_on(cluster, theirs)


def register(tap):
    for variable, version in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        for title in ("In place", "By removing and adding members"):
            tap.long_case(f"migration: from {version} and back, {title.lower()}", there_and_back,
                          variable, title)
