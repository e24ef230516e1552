"""Runs a suite in network and mount namespaces of its own, where only loopback exists.

    namespace.enter()      # first; starts the suite again inside, if the machine allows it
    tap = namespace.tap()  # its cases may then run side by side, each in namespaces of its own
    namespace.require()    # in a case that must not run outside
"""
import os
import socket
import subprocess
import sys

from harness import Skip, Tap

OUTSIDE = "ETCD_TEST_OUTER_NAMESPACES"
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000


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


def renew():
    import ctypes  # slow to import, and the gate does not need it
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot make namespaces for a case")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def tap():
    return Tap(isolate=renew) if is_inside() else Tap(parallel=False)


def require():
    if not is_inside():
        raise Skip("needs root that may mount and make a network namespace")
    assert "lo" in [name for _, name in socket.if_nameindex()]
