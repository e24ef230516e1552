"""Name servers for a suite's own network namespace, which no query can leave."""
import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import namespace
from pki import write
from process import Process

DOMAIN = "etcd.test"
FILES = ("resolv.conf", "nsswitch.conf", "hosts")
RESOLV_CONF = f"nameserver 127.0.0.1\nsearch {DOMAIN}\n"
HOSTS = "127.0.0.1 localhost\n::1 localhost\n"


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)


def copy_etc():
    """Covers /etc with a copy in which the files can be created, since a chroot may lack some."""
    with tempfile.TemporaryDirectory() as folder:
        mount("-t", "tmpfs", "none", folder)
        # A user cannot read all of it.
        subprocess.run(["cp", "-a", "/etc/.", folder], capture_output=True, check=False)
        for name in FILES:
            Path(folder, name).unlink(missing_ok=True)
            Path(folder, name).touch()
        mount("--bind", folder, "/etc")
        subprocess.run(["umount", folder], check=True)


@functools.cache
def private_files():
    """Covers the resolver's files with copies, and returns them open, by name. Also hides the local
    daemons to which the C library could pass a query over a unix socket."""
    namespace.require()
    if not all(os.path.exists(f"/etc/{name}") for name in FILES):
        copy_etc()
    files = {}
    with tempfile.TemporaryDirectory() as folder:
        for name in FILES:
            files[name] = os.open(write(f"{folder}/{name}", b""), os.O_WRONLY)
            mount("--bind", f"{folder}/{name}", f"/etc/{name}")
    if os.path.isdir("/var/run/nscd"):
        mount("-t", "tmpfs", "none", "/var/run/nscd")
    return files


def configure(resolv_conf=RESOLV_CONF, hosts=""):
    """Sets what programs in the namespace read as /etc/resolv.conf and /etc/hosts."""
    for name, text in (("resolv.conf", resolv_conf), ("hosts", HOSTS + hosts),
                       ("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")):
        os.pwrite(private_files()[name], text.encode(), 0)
        os.ftruncate(private_files()[name], len(text))


def name_server(folder, *records):
    """Serves the records. m0 to m2 are loopback; other hosts of the domain do not exist."""
    configure()
    program = shutil.which("dnsmasq", path=os.environ["PATH"] + ":/usr/sbin") or "dnsmasq"
    hosts = [f"--host-record=m{i}.{DOMAIN},127.0.0.1" for i in range(3)]
    return Process(folder, "dnsmasq", [
        program, "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
        "--listen-address=127.0.0.1", "--bind-interfaces", f"--local=/{DOMAIN}/short/", *hosts,
        *records]).start("started")
