"""Bare Debian systems and private networks. They need root, and mount only in their own namespaces.

The results of debootstrap and the downloaded packages are kept in $PACKAGING_CACHE. Packages come
from $DEBIAN_MIRROR, or else from the Debian mirror that this machine's apt uses.
"""
import os
import platform
import shutil
import subprocess

import harness
from builds import CACHE, Background, call, read, write
from foreign import mirror
from harness import DEADLINE_S, Skip, until

ENVIRONMENT = ["env", "-i", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root",
               "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive",
               f"ETCDCTL_COMMAND_TIMEOUT={DEADLINE_S}s", f"ETCDCTL_DIAL_TIMEOUT={DEADLINE_S}s"]
SHELL = [*ENVIRONMENT, "bash", "-euo", "pipefail", "-c"]
# When the first process of the PID namespace ends, so does everything that it has started.
UNSHARE = ["unshare", "--mount", "--pid", "--fork", "--kill-child"]
ENTER = """root=$1 downloads=$2; shift 2
mount --bind "$root" "$root"; mount -t proc proc "$root/proc"; mount --rbind /dev "$root/dev"
mount --bind "$downloads" "$root/var/cache/apt/archives"; exec chroot "$root" "$@"
"""
DOMAIN = "etcd.test"


def needs_root():
    if subprocess.run([*UNSHARE, "--net", "true"], capture_output=True).returncode != 0:
        raise Skip("needs root that may mount")


def bootstrap(suite):
    """Returns the cached directory of a minimal system."""
    base = f"{CACHE}/{suite}"
    os.makedirs(f"{base}.debs/partial", exist_ok=True)
    if not os.path.exists(base):
        shutil.rmtree(f"{base}.new", ignore_errors=True)
        call(*UNSHARE, "--mount-proc", "debootstrap", "--variant=minbase",
             f"--cache-dir={base}.debs", suite, f"{base}.new", mirror())
        os.rename(f"{base}.new", base)
    return base


def child_of(pid):
    return int(until(lambda: call("pgrep", "-P", str(pid), code=None), f"a child of {pid}"))


def serve_names(folder, pid, *options):
    """Starts a DNS server in the network of a process. All names below DOMAIN are 127.0.0.1."""
    Background(f"{folder}/dns.log", "nsenter", f"--target={pid}", "--net", "dnsmasq", "--no-daemon",
               "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--listen-address=127.0.0.1",
               f"--local=/{DOMAIN}/", f"--address=/{DOMAIN}/127.0.0.1", *options
               ).wait_for("started")


class Network:
    """A network with only a loopback interface. Processes that enter it end with the case."""

    def __init__(self, folder):
        needs_root()
        holder = Background(f"{folder}/network.log", *UNSHARE, "--net", "sh", "-c",
                            "ip link set lo up && echo ready && exec sleep infinity")
        self.pid = child_of(holder.wait_for("ready").child.pid)
        self.enter = ["nsenter", f"--target={self.pid}", "--net", "--pid"]


class Machine:
    """A fresh minimal Debian; by default the release of this machine, which runs its builds."""

    def __init__(self, folder, suite=None):
        needs_root()
        suite = suite or platform.freedesktop_os_release()["VERSION_CODENAME"]
        self.folder, self.root, self.init = folder, f"{folder}/root", None
        self.downloads = bootstrap(suite) + ".debs"
        call("cp", "-a", bootstrap(suite), self.root)
        shutil.copy("/etc/resolv.conf", f"{self.root}/etc/resolv.conf")
        # Whether the mirror may be a snapshot of an earlier day is this machine's setting.
        dates = call("apt-config", "dump", "Acquire::Check-Valid-Until", "Acquire::Check-Date")
        self.write("/etc/apt/apt.conf.d/90test", f'Acquire::Retries "5";\n{dates}')
        self.write("/etc/dpkg/dpkg.cfg.d/test", "force-unsafe-io\n")
        os.chmod(self.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n"), 0o755)
        self.run("apt-get update")

    def write(self, path, text):
        return write(self.root + path, text)

    def put(self, *paths):
        """Copies files into /root, where commands start."""
        call("cp", "-r", *paths, f"{self.root}/root/")

    def command(self, script):
        if self.init:
            enter = ["nsenter", f"--target={self.init}", "--mount", "--pid", "--net", "--uts"]
        else:
            enter = [*UNSHARE, "sh", "-ec", ENTER, "-", self.root, self.downloads]
        return [*enter, *SHELL, f"cd; {script}"]

    def run(self, script, code=0):
        return call(*self.command(script), code=code)

    def install(self, packages):
        return self.run(f"apt-get install -qy --no-install-recommends {packages}")

    def boot(self):
        """Starts systemd in a private network. Later commands run there."""
        os.remove(f"{self.root}/usr/sbin/policy-rc.d")
        self.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        self.init = Container(self.folder, self.root).init
        until(lambda: self.run("systemctl is-active multi-user.target", code=None) == "active\n",
              "systemd has started", pause_s=0.2)


class Container:
    """systemd-nspawn in a cgroup of its own, which also works where the host has no systemd."""

    def __init__(self, folder, root):
        self.cgroups = [f"/sys/fs/cgroup/{tree}/etcd-test-{os.getpid()}-{id(self)}"
                        for tree in (".", "systemd", "unified")
                        if os.path.exists(f"/sys/fs/cgroup/{tree}/cgroup.procs")]
        harness.RUNNING.append(self)
        self.nspawn = self.init = None
        for cgroup in self.cgroups:
            os.mkdir(cgroup)
        join = "".join(f"echo $$ >{cgroup}/cgroup.procs; " for cgroup in self.cgroups)
        self.nspawn = Background(
            f"{folder}/boot.log", "unshare", "--mount", "sh", "-ec",
            join + 'mount -t tmpfs none /run; exec "$@"', "-", "systemd-nspawn", "--register=no",
            "--keep-unit", "--private-network", "--resolv-conf=off", "--link-journal=no",
            "--console=read-only", "--machine=etcd-test", f"--directory={root}", "--boot",
            "--system-call-filter=@memlock")
        harness.RUNNING.remove(self.nspawn)
        self.init = child_of(self.nspawn.wait_for("Welcome to").child.pid)

    def kill(self):
        if self.nspawn:
            if self.init:
                call("kill", "-9", str(self.init), code=None)
            else:
                self.nspawn.child.terminate()
            self.nspawn.child.wait()
        for cgroup in self.cgroups:
            for path, _, _ in os.walk(cgroup, topdown=False):
                until(lambda path=path: not read(f"{path}/cgroup.procs"), f"{path} is empty")
                os.rmdir(path)
        harness.RUNNING.remove(self)
