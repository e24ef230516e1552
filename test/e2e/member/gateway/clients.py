"""Programs that reach etcd only through the gateway: Patroni and etcd3gw, installed from PyPI."""

import contextlib
import glob
import json
import os
import pwd
import signal
import subprocess
import urllib.request

import harness
from cluster import Cluster
from harness import DEADLINE_S, Member, expect, until
from ports import free_ports

HERE = os.path.dirname(os.path.abspath(__file__))
POSTGRES_BIN = max(glob.glob("/usr/lib/postgresql/*/bin"), default="")
TTL_S = 20  # of Patroni's leader key; its minimum
# PostgreSQL refuses to run as root.
USER = pwd.getpwnam("nobody") if os.getuid() == 0 else None


def install(folder):
    """Installs the clients where any user can run them; returns the directory of programs."""
    venv = os.path.join(folder, "venv")
    os.chmod(folder, 0o755)
    subprocess.run(["/usr/bin/python3", "-m", "venv", venv], check=True, umask=0o022)
    pip = [f"{venv}/bin/pip", "install", "-q", "-r", os.path.join(HERE, "requirements.txt")]
    subprocess.run(pip, check=True, umask=0o022)
    return f"{venv}/bin"


def etcd3gw_puts_watches_and_locks(folder):
    python = os.path.join(install(folder), "python")
    command = [python, os.path.join(HERE, "use_etcd3gw.py"), str(Member(folder).start().port)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * DEADLINE_S)
    expect((done.returncode, done.stdout), (0, "done\n"), done.stderr)


class Patroni:
    """One Patroni with its PostgreSQL server."""

    def __init__(self, folder, programs, name, cluster):
        self.name, self.folder = name, os.path.join(folder, name)
        self.api_port, self.port = free_ports(2)
        os.mkdir(self.folder)
        path = os.path.join(self.folder, "patroni.yml")
        with open(path, "w") as file:
            json.dump(self.settings(cluster), file)
        identity = {"user": USER.pw_uid, "group": USER.pw_gid, "extra_groups": []} if USER else {}
        for owned in (self.folder, path) if USER else ():
            os.chown(owned, USER.pw_uid, USER.pw_gid)
        with open(os.path.join(self.folder, "log"), "w") as log:
            self.child = subprocess.Popen(
                [f"{programs}/patroni", path],
                cwd=self.folder,
                env={"PATH": "/usr/bin:/bin", "HOME": self.folder},
                stdout=log,
                stderr=log,
                start_new_session=True,
                **identity,
            )
        harness.RUNNING.append(self)

    def settings(self, cluster):
        api, postgres = f"127.0.0.1:{self.api_port}", f"127.0.0.1:{self.port}"
        return {
            "scope": "test",
            "name": self.name,
            "etcd3": {"hosts": cluster.endpoints},
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": TTL_S, "loop_wait": 1, "retry_timeout": 9},
                "initdb": ["no-sync", {"auth": "trust"}],
            },
            "postgresql": {
                "listen": postgres,
                "connect_address": postgres,
                "bin_dir": POSTGRES_BIN,
                "data_dir": os.path.join(self.folder, "data"),
                "pgpass": os.path.join(self.folder, "pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator", "password": "r"},
                },
                "parameters": {"unix_socket_directories": self.folder, "fsync": "off"},
            },
        }

    def kill(self):
        """Kills Patroni, which so cannot give up its key, and then shuts PostgreSQL down."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        with contextlib.suppress(OSError), open(f"{self.folder}/data/postmaster.pid") as file:
            os.kill(int(file.readline()), signal.SIGQUIT)
        until(lambda: self.sql("select 1") is None, "the end of PostgreSQL")
        harness.RUNNING.remove(self)

    def status(self):
        url = f"http://127.0.0.1:{self.api_port}/patroni"
        try:
            with urllib.request.urlopen(url, timeout=DEADLINE_S) as response:
                return json.load(response)
        except OSError:
            return {}

    def sql(self, statement):
        """Returns the output of a statement, or None if it has failed."""
        psql = [f"{POSTGRES_BIN}/psql", "-XAtq", "-h127.0.0.1", f"-p{self.port}", "-Upostgres"]
        done = subprocess.run([*psql, "-c", statement], capture_output=True, text=True)
        return done.stdout.strip() if done.returncode == 0 else None

    def log(self):
        with open(os.path.join(self.folder, "log")) as file:
            return file.read()


def leader_key(member):
    kvs = json.loads(member.insist("get", "/service/test/leader", "-w", "json"))["kvs"]
    return kvs[0]["value"], kvs[0]["create_revision"]


def await_true(condition, about):
    until(condition, about, deadline_s=5 * DEADLINE_S, pause_s=0.3)


def exercise(cluster, nodes):
    await_true(lambda: any(n.sql("create table t as select 1") == "" for n in nodes), "a primary")
    primary, replica = sorted(nodes, key=lambda n: n.sql("select pg_is_in_recovery()") != "f")
    await_true(lambda: replica.sql("select count(*) from t") == "1", "a replica")

    key = leader_key(cluster[0])
    for member in cluster.members:  # one of them is in use by Patroni, and one is the leader
        member.kill()
        seen = primary.status()["dcs_last_seen"] + TTL_S
        await_true(lambda seen=seen: primary.status()["dcs_last_seen"] > seen, "a TTL of renewals")
        expect(leader_key(member.start()), key)
    expect("demot" in primary.log().lower(), False, "the primary was demoted")
    expect(primary.sql("insert into t values (2)"), "")
    await_true(lambda: replica.sql("select count(*) from t") == "2", "replication")

    primary.kill()
    await_true(lambda: replica.sql("insert into t values (3)") == "", "the failover")
    expect(replica.sql("select count(*) from t"), "3")
    expect(leader_key(cluster[0]) == key, False, "the leader key has changed hands")


def patroni_elects_a_primary_keeps_it_while_members_fail_and_fails_over(folder):
    programs, cluster = install(folder), Cluster(folder).start()
    nodes = [Patroni(folder, programs, name, cluster) for name in ("pg1", "pg2")]
    try:
        exercise(cluster, nodes)
    except (AssertionError, KeyError) as error:
        raise AssertionError("\n".join(node.log()[-3000:] for node in nodes)) from error


def add(tap):
    tap.long_case("etcd3gw puts, watches and locks", etcd3gw_puts_watches_and_locks)
    tap.long_case(
        "Patroni elects a primary, keeps it while members fail, and fails over",
        patroni_elects_a_primary_keeps_it_while_members_fail_and_fails_over,
    )
