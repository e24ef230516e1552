"""Runs a suite in network and mount namespaces of its own, where only loopback exists.

    namespace.enter()      # first; starts the suite again inside, if the machine allows it
    tap = namespace.tap()  # its cases may then run side by side, each in namespaces of its own
    namespace.require()    # in a case that must not run outside

A case that first needs the machine's network, as for downloads, uses `with namespace.own():`.
"""
import contextlib
import os
import socket
import subprocess
import sys

from harness import Skip, Tap, end_all
from sanitizers import setting

OUTSIDE = "ETCD_TEST_OUTER_NAMESPACES"
CLONE_FS, CLONE_NEWNS, CLONE_NEWNET = 0x200, 0x20000, 0x40000000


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


def system_call(name, *arguments):
    import ctypes  # slow to import, and few cases need it
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{name}() for the namespaces of a case")


def renew():
    system_call("unshare", CLONE_NEWNS | CLONE_NEWNET)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


@contextlib.contextmanager
def own():
    """Puts this thread into new namespaces, and ends the case's processes before it returns."""
    outer, directory, root = current(), os.getcwd(), os.open("/", os.O_PATH)
    with (open("/proc/self/ns/net") as net, open("/proc/self/ns/mnt") as mounts,
          contextlib.ExitStack() as cleanup):
        cleanup.callback(os.close, root)
        try:
            renew()
        except PermissionError:
            raise Skip("needs root that may mount and make a network namespace")
        try:
            subprocess.run(["mount", "--make-rprivate", "/"], check=True)
            with setting({OUTSIDE: outer}):
                yield
        finally:
            end_all()
            system_call("unshare", CLONE_FS)  # which other threads may still share
            system_call("setns", net.fileno(), CLONE_NEWNET)
            system_call("setns", mounts.fileno(), CLONE_NEWNS)
            # Entering a mount namespace also leaves a chroot.
            os.fchdir(root)
            os.chroot(".")
            os.chdir(directory)


def tap():
    return Tap(isolate=renew) if is_inside() else Tap(parallel=False)


def require():
    if not is_inside():
        raise Skip("needs root that may mount and make a network namespace")
    assert "lo" in [name for _, name in socket.if_nameindex()]
