"""An emulated volume: a real file system on a loop device, whose requests programs/volume.c serves.

    with Volume(folder, P10, record=True) as volume:
        member = disks.member_on(folder, volume.path).start()
        member.ctl("put", "a", "1")
        image = volume.crash_image()
    with mounted(image, volume.path):
        member.start()

It needs root, FUSE and loop devices, so only long cases and benchmarks use it. The first volume
moves the calling thread into a mount namespace of its own; start threads and programs after that.

Nothing outlives a test that is killed. Images are anonymous files in memory, the mounts end with
the namespace, a loop device detaches itself, and the device's program ends with its input. That
program runs in the outer namespace: as the last process of the inner one, it would wait for itself
to unmount the file system.
"""
import collections
import contextlib
import ctypes
import errno
import fcntl
import functools
import os
import struct
import subprocess
import threading
from pathlib import Path

import foreign
import harness
from harness import ROOT, Skip

Profile = collections.namedtuple("Profile", "iops bytes_per_s latency_ms flush_costs",
                                 defaults=[False])
UNLIMITED = Profile(0, 0, 0)
GP3, P10, SLOW = Profile(3000, 125e6, 1), Profile(500, 100e6, 3), Profile(150, 30e6, 4)
PROFILES = {"gp3": GP3, "P10": P10, "slow": SLOW}
QUEUE = {"nr_requests": 64, "max_sectors_kb": 256, "read_ahead_kb": 128, "wbt_lat_usec": 0}
# A process that waits for a stalled device cannot be killed, so every stall ends.
STALL_S_MAX = 120
SECTOR_BYTES = 512

PROGRAM = os.path.join(os.environ.get("BUILD", f"{ROOT}/build/gcc"), "test/lib/programs/volume")
MKFS = {"ext4": "-m 0 -b 4096 -i 262144 -E lazy_itable_init=0,lazy_journal_init=0".split(),
        "xfs": [], "btrfs": []}
MOUNT = {"ext4": "", "xfs": "nouuid", "btrfs": "nodiscard"}
# The offsets and lengths of writes that a device must not tear: btrfs overwrites its superblock in
# place, under one checksum, and mounts only from the first copy.
ATOMIC = {"btrfs": {(64 << 10, 4096)}}
RECORD = struct.Struct("QQ")
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x20000, 0x4000, 0x40000, 2
LOOP_CTL_GET_FREE, LOOP_CONFIGURE, LO_FLAGS_AUTOCLEAR, LO_FLAGS_DIRECT_IO = 0x4C82, 0x4C0A, 4, 16


class Counts(collections.namedtuple(
        "Counts", "reads writes flushes read_bytes written_bytes failed waiting")):
    """What a device has completed, what it has failed, and what is in its queue."""

    def __sub__(self, earlier):
        return Counts(*(a - b for a, b in zip(self, earlier)))

    @property
    def requests(self):
        return self.reads + self.writes


def checked(result, what):
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{what}: {os.strerror(ctypes.get_errno())}")


@functools.cache
def outer_namespace():
    """Enters a new mount namespace, once. Returns a descriptor of the one before."""
    if os.geteuid() != 0:
        raise Skip("needs root")
    outer = os.open("/proc/self/ns/mnt", os.O_RDONLY)
    devices = os.path.exists("/dev/fuse") and os.path.exists("/dev/loop-control")
    if not devices or LIBC.unshare(CLONE_NEWNS) != 0:
        raise Skip("needs root that may mount FUSE and loop devices")
    checked(LIBC.mount(None, b"/", None, MS_REC | MS_PRIVATE, None), "make mounts private")
    return outer


def memory_file():
    return open(os.memfd_create("volume"), "r+b", buffering=0)


def extents(fd):
    """Yields the start and the end of each part of a file that is not a hole."""
    end = 0
    while True:
        try:
            at = os.lseek(fd, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        end = os.lseek(fd, at, os.SEEK_HOLE)
        yield at, end


def copy_sparse(source_fd, target_fd):
    os.ftruncate(target_fd, os.fstat(source_fd).st_size)
    for at, end in extents(source_fd):
        os.lseek(target_fd, at, os.SEEK_SET)
        while at < end:
            at += os.sendfile(target_fd, source_fd, at, end - at)


class Image:
    """The content of a device. Other programs, such as e2fsck, can open `path`."""

    def __init__(self, kind, size):
        self.kind, self.size, self.file = kind, size, memory_file()
        self.fd = self.file.fileno()
        self.path = f"/proc/{os.getpid()}/fd/{self.fd}"
        self.file.truncate(size)

    def copy(self):
        twin = Image(self.kind, self.size)
        copy_sparse(self.fd, twin.fd)
        return twin


def formatted(kind="ext4", megabytes=1024, mkfs=()):
    """Returns the image of an empty file system. XFS needs 300 MB."""
    image, env = Image(kind, megabytes << 20), None
    if kind == "xfs":
        root = foreign.unpacked("xfsprogs")
        env = {**foreign.environment(root), "PATH": f"{root}/usr/sbin:{root}/sbin"}
    subprocess.run([f"mkfs.{kind}", "-q", *MKFS[kind], *mkfs, image.path], check=True,
                   capture_output=True, env=env)
    subprocess.run(["fallocate", "--dig-holes", image.path], check=True)
    return image


@contextlib.contextmanager
def loop_device(fd, flags=0, block_bytes=SECTOR_BYTES):
    """Yields the path of a loop device on the file. It detaches itself after its last use."""
    config = struct.pack("II52xI240x", fd, block_bytes, flags | LO_FLAGS_AUTOCLEAR)
    with open("/dev/loop-control", "rb") as control:
        for attempts_left in reversed(range(100)):  # Another process may take the same one.
            path = f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}"
            device = open(path, "r+b", buffering=0)
            try:
                fcntl.ioctl(device, LOOP_CONFIGURE, config)
                break
            except OSError:
                device.close()
                if not attempts_left:
                    raise
    with device:
        yield path


def mount(device, path, kind, options):
    options = ",".join(filter(None, (MOUNT[kind], options)))
    checked(LIBC.mount(device.encode(), path.encode(), kind.encode(), 0, options.encode()),
            f"mount {kind}")


@contextlib.contextmanager
def mount_point(device, path, kind, options):
    """At the end, kills the members that were started meanwhile, and unmounts."""
    os.makedirs(path, exist_ok=True)
    mount(device, path, kind, options)
    older = list(harness.RUNNING)
    try:
        yield path
    finally:
        for member in [m for m in reversed(harness.RUNNING) if m not in older]:
            member.kill()
        checked(LIBC.umount2(path.encode(), MNT_DETACH), f"unmount {path}")


@contextlib.contextmanager
def mounted(image, path, options=""):
    """Mounts an image, without limits or counts, as a machine does after a power loss."""
    outer_namespace()
    with loop_device(image.fd) as device, mount_point(device, path, image.kind, options):
        yield path


class Volume:
    """A file system at `path`, which is FOLDER/NAME. It is new, or that of `image`, which it then
    changes. `record` keeps every write in memory, for crash images."""

    def __init__(self, folder, profile=UNLIMITED, image=None, name="volume", options="",
                 record=False):
        self.outer = outer_namespace()
        self.path, self.profile, self.options = os.path.join(folder, name), profile, options
        self.image = image or formatted()
        self.first, self.log = (self.image.copy(), memory_file()) if record else (None, None)
        self.durable, self.durable_position = None, 0
        self.lock = threading.Lock()

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            with self.served_file(stack) as file:
                self.device = stack.enter_context(loop_device(file.fileno(), LO_FLAGS_DIRECT_IO))
            queue = Path(f"/sys/block/{os.path.basename(self.device)}/queue")
            for name in filter(lambda name: (queue / name).exists(), QUEUE):
                stack.callback((queue / name).write_text, (queue / name).read_text())
                (queue / name).write_text(str(QUEUE[name]))
            stack.enter_context(mount_point(self.device, self.path, self.image.kind, self.options))
            stack.callback(self.heal)
            self.limit(self.profile)
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self.stack.close()

    def served_file(self, stack):
        """Starts the device's program, and returns its one file, which then has no name."""
        point = Path(self.path + ".device")
        point.touch()
        with open("/dev/fuse", "r+b", buffering=0) as fuse:
            options = f"fd={fuse.fileno()},rootmode=100000,user_id=0,group_id=0"
            checked(LIBC.mount(b"volume", bytes(point), b"fuse", 0, options.encode()), "mount FUSE")
            stack.callback(point.unlink)
            fds = [fuse.fileno(), self.image.fd, *([self.log.fileno()] if self.log else [])]
            command = ["nsenter", f"--mount=/proc/{os.getpid()}/fd/{self.outer}",
                       os.path.abspath(PROGRAM), *map(str, fds)]
            self.child = stack.enter_context(subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, pass_fds=fds,
                process_group=0))
        try:
            return open(point, "r+b", buffering=0)
        finally:
            LIBC.umount2(bytes(point), MNT_DETACH)

    def command(self, *words):
        with self.lock:
            self.child.stdin.write(" ".join(map(str, words)).strip().encode() + b"\n")
            return Counts(*map(int, os.read(self.child.stdout.fileno(), 4096).split()))

    def counts(self):
        return self.command("count")

    def limit(self, profile):
        """With `flush_costs`, a flush is a request, and the loop device starts none meanwhile."""
        self.command("limit", profile.iops, int(profile.bytes_per_s),
                     int(profile.latency_ms * 1000), int(profile.flush_costs))

    def fail(self, kind, after=0, times=1, containing=b""):
        """Lets `after` requests of a kind ("read", "write" or "flush") pass, then fails `times` of
        them with EIO. Only those count whose data has the bytes `containing`, at most 64."""
        self.command("fail", ("read", "write", "flush").index(kind), after, times,
                     containing.hex(" "))

    def stall(self, seconds=STALL_S_MAX):
        """Completes no request for that long; stall(0) ends it."""
        assert seconds <= STALL_S_MAX
        self.command("stall", int(seconds * 1000))

    def heal(self):
        """Ends all limits, failures and stalls."""
        self.limit(UNLIMITED)
        self.fail("write", times=0)
        self.stall(0)

    def remount(self):
        """Empties the volume's page cache, as a clean reboot does. Nothing may be using it."""
        checked(LIBC.umount2(self.path.encode(), 0), f"unmount {self.path}")
        mount(self.device, self.path, self.image.kind, self.options)

    def position(self):
        """Returns the present moment, as a number that rises with each write and flush."""
        return os.fstat(self.log.fileno()).st_size

    def recorded(self, start, end):
        """Yields (position of the data, offset, length) of each record. A flush has no length."""
        while start + RECORD.size <= end:
            offset, length = RECORD.unpack(os.pread(self.log.fileno(), RECORD.size, start))
            start += RECORD.size + length
            if start <= end:
                yield start - length, offset, length

    def flushes(self, start=0):
        """Returns the position just before each flush after `start`: there, most is at risk."""
        return [at - RECORD.size for at, _, length in self.recorded(0, self.position())
                if length == 0 and at > start]

    def crash_image(self, position=None, rng=None):
        """Returns what a power loss at `position`, or now, may leave: all writes before the last
        flush and, with a random generator, any sectors of the later ones. It also works after the
        volume's end, and is fastest with rising positions."""
        position = self.position() if position is None else position
        if self.durable is None or position < self.durable_position:
            self.durable, self.durable_position = self.first.copy(), 0
        unflushed = []
        for at, offset, length in self.recorded(self.durable_position, position):
            if length > 0:
                unflushed.append((at, offset, length))
                continue
            self.replay(self.durable, unflushed)
            unflushed, self.durable_position = [], at
        image = self.durable.copy()
        if rng:
            self.replay(image, survivors(unflushed, rng, ATOMIC.get(image.kind, ())))
        return image

    def replay(self, image, writes):
        for at, offset, length in writes:
            os.pwrite(image.fd, os.pread(self.log.fileno(), length, at), offset)


def survivors(writes, rng, atomic=()):
    """Yields some of the writes whole, and single sectors of some others, except of `atomic`."""
    kept, torn = rng.choice((0.1, 0.5, 0.9, 1)), rng.choice((0, 0.2, 1))
    for at, offset, length in writes:
        if rng.random() < torn:
            sectors = [(at + i, offset + i, SECTOR_BYTES) for i in range(0, length, SECTOR_BYTES)
                       if rng.random() < kept]
            whole = sectors and (offset, length) in atomic
            yield from [(at, offset, length)] if whole else sectors
        elif rng.random() < kept:
            yield at, offset, length
