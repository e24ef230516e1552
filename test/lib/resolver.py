"""Name servers for a suite's own network namespace, which no query can leave."""
import functools
import os
import shutil
import subprocess
import tempfile

import namespace
from pki import write
from process import Process

DOMAIN = "etcd.test"
RESOLV_CONF = f"nameserver 127.0.0.1\nsearch {DOMAIN}\n"
HOSTS = "127.0.0.1 localhost\n::1 localhost\n"


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)


@functools.cache
def private_files():
    """Covers the resolver's files with copies, and returns them open, by name. Also hides the local
    daemons to which the C library could pass a query over a unix socket."""
    namespace.require()
    files = {}
    with tempfile.TemporaryDirectory() as folder:
        for name in ("resolv.conf", "nsswitch.conf", "hosts"):
            files[name] = os.open(write(f"{folder}/{name}", b""), os.O_WRONLY)
            if os.path.exists(f"/etc/{name}"):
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
