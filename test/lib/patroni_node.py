"""Patroni and its PostgreSQL, as a client of the JSON gateway."""
import contextlib
import glob
import json
import os
import pwd
import shutil
import signal
import subprocess
import urllib.request

import foreign
import harness
from harness import DEADLINE_S, until
from ports import free_ports

TTL_S = 20  # of Patroni's leader key; its minimum
# PostgreSQL refuses to run as root.
USER = pwd.getpwnam("nobody") if os.getuid() == 0 else None


def debians(folder, *more):
    """Returns a copy of PostgreSQL and further packages in `folder`, where USER can read it."""
    return shutil.copytree(foreign.unpacked("postgresql", *more), f"{folder}/root", symlinks=True)


def postgres_program(root, name):
    """A package that the system has already is not below `root`."""
    pattern = f"/usr/lib/postgresql/*/bin/{name}"
    return max(glob.glob(root + pattern) or glob.glob(pattern))


class Patroni:
    """One Patroni with its PostgreSQL server. `root` is a result of debians()."""

    def __init__(self, folder, root, programs, name, cluster):
        self.name, self.folder = name, os.path.join(folder, name)
        self.postgres = os.path.dirname(postgres_program(root, "initdb"))
        self.psql = postgres_program(root, "psql")
        self.environment = {"PATH": "/usr/bin:/bin", "HOME": self.folder,
                            **foreign.environment(root)}
        self.api_port, self.port = free_ports(2)
        os.mkdir(self.folder)
        path = os.path.join(self.folder, "patroni.yml")
        with open(path, "w") as file:
            json.dump(self.settings(cluster), file)
        for owned in (self.folder, path) if USER else ():
            os.chown(owned, USER.pw_uid, USER.pw_gid)
        self.command = [f"{programs}/patroni", path]
        self.spawn()
        harness.RUNNING.append(self)

    def spawn(self):
        identity = {"user": USER.pw_uid, "group": USER.pw_gid, "extra_groups": []} if USER else {}
        with open(os.path.join(self.folder, "log"), "a") as log:
            self.child = subprocess.Popen(
                self.command,
                cwd=self.folder,
                env=self.environment,
                stdout=log,
                stderr=log,
                start_new_session=True,
                **identity,
            )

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
                "bin_dir": self.postgres,
                "data_dir": os.path.join(self.folder, "data"),
                "pgpass": os.path.join(self.folder, "pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator", "password": "r"},
                },
                "parameters": {"unix_socket_directories": self.folder, "fsync": "off"},
            },
        }

    def kill_patroni(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()

    def kill(self):
        """Kills Patroni, which so cannot give up its key, and then shuts PostgreSQL down."""
        self.kill_patroni()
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
        psql = [self.psql, "-XAtq", "-h127.0.0.1", f"-p{self.port}", "-Upostgres"]
        done = subprocess.run([*psql, "-c", statement], capture_output=True, text=True,
                              env=self.environment)
        return done.stdout.strip() if done.returncode == 0 else None

    def log(self):
        with open(os.path.join(self.folder, "log")) as file:
            return file.read()


def await_true(condition, about):
    until(condition, about, deadline_s=5 * DEADLINE_S, pause_s=0.3)
