"""The test volume itself."""

import errno
import mmap
import os
import random
import subprocess
import sys
import threading
import time
from pathlib import Path

from emulated import Profile, Volume, formatted, mounted, outer_namespace
from harness import expect, until

BLOCK = 4096


def write(path, data, sync=True):
    with open(path, "r+b" if os.path.exists(path) else "wb", buffering=0) as file:
        file.write(data)
        if sync:
            os.fsync(file.fileno())


def write_directly(path, data, times=1):
    """Each write is one request, without a flush."""
    fd, aligned = os.open(path, os.O_WRONLY | os.O_DIRECT), mmap.mmap(-1, len(data))
    aligned.write(data)
    for _ in range(times):
        os.pwrite(fd, aligned, 0)
    os.close(fd)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return None


def counts_and_limits_requests(folder):
    with Volume(folder) as volume:
        path = f"{volume.path}/file"
        write(path, bytes(1 << 20))
        # The profile, the size and number of writes, their requests, and the least time.
        for profile, size, times, requests, least_s in (
                (Profile(200, 0, 0), BLOCK, 100, 100, 0.4), (Profile(0, 0, 20), BLOCK, 10, 10, 0.2),
                (Profile(0, 10e6, 0), 1 << 20, 3, 12, 0.2)):
            volume.remount()
            volume.limit(profile)
            before, began = volume.counts(), time.monotonic()
            write_directly(path, bytes(size), times)
            assert time.monotonic() - began >= least_s, profile
            used = volume.counts() - before
            assert used.writes >= requests and used.written_bytes >= size * times, used


def a_flush_may_cost_a_request(folder):
    with Volume(folder, Profile(0, 0, 200, flush_costs=True)) as volume:
        with open(volume.device, "rb") as device:
            before, began = volume.counts(), time.monotonic()
            os.fsync(device.fileno())
        assert time.monotonic() - began >= 0.2
        assert (volume.counts() - before).flushes >= 1


def fails_the_chosen_request(folder):
    with Volume(folder) as volume:
        path = f"{volume.path}/file"
        volume.fail("write", after=1, containing=b"chosen")
        expect([error_of(write, path, data) for data in (b"chosen", b"others") * 3],
               [None, None, errno.EIO, None, None, None])
        volume.remount()
        volume.fail("read", times=100, containing=b"others")
        expect(error_of(Path(path).read_bytes), errno.EIO)
        volume.heal()
        expect(Path(path).read_bytes(), b"others")


def stalls(folder):
    with Volume(folder) as volume:
        volume.stall()
        writer = threading.Thread(target=write, args=(f"{volume.path}/file", b"x"))
        writer.start()
        before = until(lambda: (counts := volume.counts()).waiting and counts, "a request waits")
        expect((writer.is_alive(), volume.counts().writes), (True, before.writes))
        volume.stall(0)
        writer.join()
        assert volume.counts().writes > before.writes


def a_crash_keeps_what_was_flushed_and_tears_the_rest(folder, kind):
    with Volume(folder, image=formatted(kind), record=True) as volume:
        path = f"{volume.path}/file"
        write(path, b"")
        subprocess.run(["chattr", "+C", path], capture_output=True)  # btrfs then overwrites
        write(path, b"a" * BLOCK)
        write_directly(path, b"b" * BLOCK)
        position = volume.position()
    seen = set()
    for rng in (None, *map(random.Random, range(20))):
        with mounted(volume.crash_image(position, rng), volume.path):
            seen.add(bytes(sorted(set(Path(path).read_bytes()))))
        if rng is None:
            expect(seen, {b"a"})
    expect(seen, {b"a", b"ab", b"b"})


KILLED = """
import emulated, os, sys
with emulated.Volume(sys.argv[1], emulated.SLOW) as v:
    print(v.device, v.child.pid, flush=True)
    sys.stdin.readline()
    with open(v.path + "/dirty", "wb") as file:
        file.write(bytes(1 << 20))
    v.stall(1)
    os.kill(os.getpid(), 9)
"""


def text_of(path):
    try:
        return Path(path).read_text()
    except OSError:
        return ""


def a_killed_test_leaves_nothing(folder):
    outer_namespace()
    with subprocess.Popen([sys.executable, "-c", KILLED, folder], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as test:
        device, pid = test.stdout.readline().split()
        # The kernel gives the device a new number when it is detached.
        sequence = f"/sys/block/{os.path.basename(device)}/diskseq"
        attached = text_of(sequence)
    until(lambda: text_of(sequence) != attached, "the loop device is detached")
    until(lambda: not text_of(f"/proc/{pid}/cmdline"), "the device's program ends")
    assert folder not in text_of("/proc/self/mounts")


CASES = [counts_and_limits_requests, a_flush_may_cost_a_request, fails_the_chosen_request, stalls,
         *((a_crash_keeps_what_was_flushed_and_tears_the_rest, kind)
           for kind in ("ext4", "xfs", "btrfs")),
         a_killed_test_leaves_nothing]
