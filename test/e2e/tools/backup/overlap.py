"""Commands that save to one name at the same time."""
import contextlib
import glob
import os
import socket
import threading

from harness import DEADLINE_S, expect, expect_in, until
from kit import add_cases, flip
from tool_runs import Background, member, put, run

LARGE = "x" * 1_200_000


class HeldSave:
    """A `snapshot save` whose connection stops after `limit` bytes, until finish()."""

    def __init__(self, server, path, limit):
        self.released = threading.Event()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(DEADLINE_S)
            self.save = Background("etcd-ctl", f"--endpoints=127.0.0.1:{listener.getsockname()[1]}",
                                   f"--dial-timeout={DEADLINE_S}s",
                                   f"--keepalive-timeout={DEADLINE_S}s", "snapshot", "save", path)
            self.near = listener.accept()[0]
        self.held = threading.Event()
        far = socket.create_connection(("127.0.0.1", server.port))
        for way in ((self.near, far, float("inf")), (far, self.near, limit)):
            threading.Thread(target=self.forward, args=way, daemon=True).start()
        expect(self.held.wait(DEADLINE_S), True, "the snapshot has begun")

    def forward(self, source, sink, limit):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                limit -= len(data)
                if limit < 0:
                    self.held.set()
                    self.released.wait()
                sink.sendall(data)

    def finish(self, cut=False):
        if cut:
            self.near.shutdown(socket.SHUT_RDWR)
        self.released.set()
        return self.save.wait()


def half_saved(server, path):
    save = HeldSave(server, path, 1_150_000)
    until(lambda: os.path.getsize(f"{path}.part"), "a part is written")
    return save


def save_twice(server, path):
    """The second begins after the first, and fails after its end. The store must hold LARGE."""
    first = half_saved(server, path)
    second = HeldSave(server, path, 10_000)
    expect((first.finish()[0], second.finish(cut=True)[0]), (0, 5))


def each_save_has_a_file_of_its_own(folder):
    server, path = member(folder), f"{folder}/saved.db"
    put(server, "large", LARGE)
    save_twice(server, path)
    run("etcd-snap", "verify", path)
    save = half_saved(server, path)
    run("etcd-utl", "snapshot", "save", path, "--data-dir", path)
    run("etcd-snap", "extract", path, "--output", path, "--force")
    expect(save.finish(), (0, ""))
    run("etcd-snap", "verify", path)
    half_saved(server, path).save.kill()
    server.ctl("snapshot", "save", path)
    expect(glob.glob(f"{path}*"), [path])


def a_file_that_was_changed_does_not_get_the_name(folder):
    server, path = member(folder), f"{folder}/saved.db"
    put(server, "large", LARGE)
    for harm in (flip, os.remove):
        save = half_saved(server, path)
        harm(f"{path}.part")
        expect_in("another program has changed it", save.finish()[1])
        expect(glob.glob(f"{path}*"), [])


def add(tap):
    add_cases(tap, "overlap",
              [each_save_has_a_file_of_its_own, a_file_that_was_changed_does_not_get_the_name])
