"""Runs a suite in network and mount namespaces of its own, where only loopback exists.

    namespace.enter()      # first; starts the suite again inside, if the machine allows it
    namespace.require()    # in a case that must not run outside
"""
import os
import socket
import subprocess
import sys

from harness import Skip

OUTSIDE = "ETCD_TEST_OUTER_NAMESPACES"


def current():
    return " ".join(os.readlink(f"/proc/self/ns/{kind}") for kind in ("net", "mnt"))


def is_inside():
    outer = os.environ.get(OUTSIDE, current()).split()
    return not set(outer) & set(current().split())


def enter():
    if OUTSIDE in os.environ:
        return
    os.environ[OUTSIDE] = current()
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    unshare = ["unshare", "--net", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
    trial = "ip link set lo up && mount -t tmpfs none /tmp"
    if subprocess.run([*unshare, "sh", "-c", trial], capture_output=True, check=False).returncode:
        return
    script = 'ip link set lo up && exec "$@"'
    os.execvp("unshare", [*unshare, "sh", "-c", script, "sh", sys.executable, *sys.argv])


def require():
    if not is_inside():
        raise Skip("needs root that may mount and make a network namespace")
    assert "lo" in [name for _, name in socket.if_nameindex()]
