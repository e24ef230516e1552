"""The image under podman with runc, in a store of its own and without a network."""
import harness
from builds import call
from harness import DEADLINE_S, expect, until
from image import NAME, PATIENCE, READY, archive
from machine import needs_root

# podman's default limits are higher than some machines grant.
OPTIONS = ("--pull=never", "--read-only", "--user=1001", "--cap-drop=all", "--cgroups=no-conmon",
           "--ulimit=nofile=1024", "--ulimit=nproc=1024", "--log-driver=k8s-file")


class Podman:
    def __init__(self, folder):
        needs_root()
        self.folder = folder
        self.words = ["podman", f"--root={folder}/store", f"--runroot={folder}/run",
                      f"--tmpdir={folder}/tmp", "--storage-driver=vfs", "--runtime=runc",
                      "--cgroup-manager=cgroupfs", "--events-backend=none"]
        harness.RUNNING.append(self)
        call("install", "-d", "-o", "1001", f"{folder}/volume")
        self("load", "--input", archive())

    def __call__(self, *words):
        return call("sh", "-c", '"$@" 2>&1', "-", *self.words, *words)

    def start(self, name, network, ready, *command):
        self("run", "--detach", f"--name={name}", f"--network={network}", *OPTIONS,
             f"--volume={self.folder}/volume:/var/lib/etcd", NAME, *command)
        until(lambda: ready in self("logs", name), f"{name} prints '{ready}'", pause_s=0.5)

    def stop(self, name):
        """Returns the exit code, which is 137 if SIGTERM had no effect."""
        self("stop", f"--time={DEADLINE_S}", name)
        return int(self("wait", name))

    def kill(self):
        harness.RUNNING.remove(self)
        for which in ("watch", "--all"):  # it uses the network of another
            self("rm", "--force", "--ignore", "--time=0", which)


def serves_stops_and_restores(folder):
    podman, ctl = Podman(folder), ("etcdctl", *PATIENCE)
    podman.start("first", "none", READY)
    podman("exec", "first", *ctl, "put", "key", "saved")
    podman("exec", "first", *ctl, "backup", "backups")
    podman("exec", "first", "etcdutl", "snapshot", "restore", "backups", "--data-dir=restored")
    podman.start("watch", "container:first", "saved", *ctl, "watch", "key", "--rev=1")
    expect((podman.stop("watch"), podman.stop("first")), (143, 0))
    podman.start("second", "none", READY, "etcd", "--data-dir=restored", "--sandbox=required")
    expect(podman("exec", "second", *ctl, "get", "key"), "key\nsaved\n")


def add(tap):
    tap.long_case("image: under podman it serves, stops and restores", serves_stops_and_restores)
