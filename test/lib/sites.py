"""The machines of the manual's examples, at 10.0.0.1 and up, on a network that has no way out.

A Site's hosts are namespaces with their own /etc and /var/lib, and standins/ takes the place of
systemd. A SystemdSite's hosts are booted Debian containers with our packages.
"""
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import harness
from harness import BIN, DEADLINE_S, ROOT, Skip, until
from packaged import packaged

STANDINS = f"{ROOT}/test/lib/standins"
A, B, C, D = (f"10.0.0.{n}" for n in (1, 2, 3, 4))
HUB = "10.0.0.254"
BRIDGE = f"""mount -t tmpfs none /run; ip link set lo up
ip link add name hub up type bridge; ip address add {HUB}/24 dev hub"""
WIRE = f"""ip link add name to$n master hub up type veth peer name eth0 netns $host
nsenter --net=/run/netns/$host sh -ec "ip link set lo up; ip link set eth0 up
    ip address add $host/24 dev eth0; ip route add default via {HUB}"
"""
ENTER = """#!/bin/bash
exec nsenter --net=/run/netns/{host} unshare --mount sh -ec 'cd "$0"
    mount --bind etc /etc; mount --bind lib /var/lib; cd home; HOME=$PWD; exec "$@"' \\
    {root} {environment} bash -c "$1"
"""


class Site:
    """Runs commands on the operator's machine, which is the hub, or on a host."""

    NAMESPACES = ("--net", "--mount", "--pid")
    DEADLINE_S = 5 * DEADLINE_S  # of a script

    def __init__(self, folder, hosts=(A, B, C), **variables):
        self.folder, self.hosts = folder, hosts
        self.env = {"SITE": folder, "BIN": BIN, "PATH": f"{STANDINS}:{BIN}:{os.environ['PATH']}",
                    **variables}
        self.start_hub()
        self.run(BRIDGE)
        for n, host in enumerate(hosts):
            os.mkdir(f"{folder}/{host}")
            Path(f"{folder}/{host}/enter").write_text(self.add_host(host))
            os.chmod(f"{folder}/{host}/enter", 0o755)
            self.run(f"n={n} host={host}\n{WIRE}")

    def start_hub(self):
        unshare = ["unshare", *self.NAMESPACES, *(["--map-root-user"] if os.geteuid() else []),
                   "--fork", "--kill-child"]
        trial = f"{BRIDGE}; ip netns add a; ip link add type veth"
        if subprocess.run([*unshare, "sh", "-ec", trial], capture_output=True).returncode != 0:
            raise Skip("needs root that may mount and make a network namespace")
        # The hub's first process reaps orphans, and ends with the test even if that is killed.
        self.hub = subprocess.Popen([*unshare, "env", "--ignore-signal=CHLD", "cat"],
                                    stdin=subprocess.PIPE)
        harness.RUNNING.append(self)
        pid = until(lambda: subprocess.run(["pgrep", "-xP", str(self.hub.pid), "cat"],
                                           capture_output=True).stdout, "the hub")
        # Without --root, entering a mount namespace would leave a chroot.
        self.enter = ["nsenter", f"--target={int(pid)}", *self.NAMESPACES, "--root", "--wd",
                      *(["--user", "--preserve-credentials"] if os.geteuid() else [])]

    def add_host(self, host):
        """Makes the host's files and network namespace; returns the script that enters it."""
        root = Path(self.folder, host)
        for directory in ("etc/default", "etc/ssl", "lib/etcd", "home"):
            (root / directory).mkdir(parents=True)
        for name in ("ld.so.cache", "ssl/openssl.cnf"):
            shutil.copy(f"/etc/{name}", root / "etc" / name)
        (root / "etc/passwd").write_text("root:x:0:0::/:\netcd:x:0:0::/:\n")
        (root / "etc/group").write_text("root:x:0:\n")
        self.run(f"ip netns add {host}")
        environment = shlex.join(["env", "-i", f"HOME={root}/home",
                                  *(f"{name}={value}" for name, value in self.env.items())])
        return ENTER.format(host=host, root=root, environment=environment)

    def attempt(self, script, host=None):
        """Runs a script, which stops at the first error; returns the finished process."""
        script = f'set -eo pipefail; sudo() {{ "$@"; }}\n{script}'
        if host:
            script = f"ssh root@{host} {shlex.quote(script)}"
        return subprocess.run(
            [*self.enter, "bash", "-c", f"cd {self.folder}\n{script}"], env=self.env, text=True,
            stdin=subprocess.DEVNULL, capture_output=True, timeout=self.DEADLINE_S)

    def run(self, script, host=None):
        """Returns the output of a script that must succeed."""
        done = self.attempt(script, host)
        if done.returncode != 0:
            logs = "".join(f"\n{each}:\n{self.log(each)[-1500:]}" for each in self.hosts)
            raise AssertionError(f"{script}\nexit {done.returncode}\n{done.stdout[-1000:]}"
                                 f"{done.stderr[-2000:]}{logs}")
        return done.stdout

    def log(self, host):
        return self.attempt("cat /var/lib/unit.log", host).stdout

    def kill(self):
        self.hub.kill()
        self.hub.communicate()
        harness.RUNNING.remove(self)


def paste(site, script):
    """Runs commands where the manual says that its examples run."""
    return site.run(f"cd cluster; . ./env\n{script}")


class SystemdSite(Site):
    NAMESPACES = ("--net", "--mount")  # a process cannot enter a sibling of its PID namespace

    def __init__(self, folder):
        super().__init__(folder)

    def add_host(self, host):
        machine = packaged(f"{self.folder}/{host}")
        machine.run("mv later.deb etcd-c-server_*.deb")
        machine.boot()
        self.run(f"ip netns attach {host} {machine.init}")
        return (f"#!/bin/bash\nexec nsenter --target={machine.init} --mount --pid --net --uts "
                'env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin bash -c "cd; $1"\n')

    def log(self, host):
        return self.attempt("journalctl -u etcd -o cat", host).stdout
