"""What the cases of this suite share: tools, small file systems, and the content of a member."""

import contextlib
import json
import os
import shutil
import signal
import subprocess

import foreign
from harness import BIN, Member, Skip, end_all, expect

MB = 1 << 20
NO_SPACE = "etcdserver: mvcc: database space exceeded"


def tool(program, *arguments, status=0, wrap=(), **options):
    """Runs one of the programs; returns the finished process."""
    command = [*wrap, os.path.join(BIN, program), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, **options)
    if status is not None:
        expect(done.returncode, status, f"{program} {' '.join(arguments)}: {done.stderr}")
    return done


def utl(*arguments, **options):
    return tool("etcd-utl", *arguments, **options)


def copy_tree(source, target):
    """Replaces `target`. The zeros of a WAL become holes, which are quick to copy."""
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def copy_without_ballast(data, target):
    copy_tree(data, target)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(f"{target}/member/ballast")


def content(member):
    """The revision and all keys of a running member."""
    result = json.loads(member.ctl("get", "", "--prefix", "-w", "json"))
    return result["header"]["revision"], result.get("kvs", [])


def revision(member):
    return json.loads(member.ctl("get", "-", "-w", "json"))["header"]["revision"]


def status(member):
    return json.loads(member.ctl("endpoint", "status", "-w", "json"))[0]["Status"]


def logged(member, message):
    """The member's log lines with this message, parsed."""
    lines = member.log().split("\n")[:-1]
    return [json.loads(line) for line in lines if f'"msg":"{message}' in line]


def needs_root():
    if os.geteuid() != 0:
        raise Skip("needs root")


@contextlib.contextmanager
def volume(folder, kind, megabytes, name="volume", reserved_percent=0, mkfs=()):
    """Mounts a new tmpfs, ext3, ext4, XFS or btrfs file system; yields its path."""
    needs_root()
    path = os.path.join(folder, name)
    os.mkdir(path)
    if kind == "tmpfs":
        source = ["-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs"]
    else:
        image = path + ".image"
        with open(image, "wb") as file:
            file.truncate(megabytes * MB)
        options = ["-m", str(reserved_percent), "-b", "4096"] if kind.startswith("ext") else []
        make = [f"mkfs.{kind}", "-q", *options, *mkfs, image]
        env = None
        if kind == "xfs":
            root = foreign.unpacked("xfsprogs")
            env = {**foreign.environment(root), "PATH": f"{root}/usr/sbin:{root}/sbin"}
        subprocess.run(make, check=True, capture_output=True, env=env)
        source = ["-o", "loop", image]
    if subprocess.run(["mount", *source, path], capture_output=True).returncode != 0:
        raise Skip(f"cannot mount {kind} here")
    try:
        yield path
    finally:
        end_all()
        subprocess.run(["umount", path], check=True)


def member_on(folder, path, *flags, **options):
    """A member with its data directory in `path` and its log output in `folder`."""
    member = Member(folder, *flags, **options)
    member.data = os.path.join(path, "data")
    return member


def free_bytes(path):
    stat = os.statvfs(path)
    return stat.f_bavail * stat.f_frsize


def fill(path, leave=0):
    """Takes all free space of a file system but `leave` bytes; returns the file that holds it."""
    filler = os.path.join(path, "filler")
    fd = os.open(filler, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    for step in (MB, 4096):
        with contextlib.suppress(OSError):
            while leave == 0 or free_bytes(path) >= leave + step:
                os.write(fd, bytes(step))
        os.fsync(fd)
    os.close(fd)
    return filler


def fill_under(member, path, leave=0):
    """Fills the disk while the member is paused, so that it does not lose what it releases."""
    member.child.send_signal(signal.SIGSTOP)
    filler = fill(path, leave)
    member.child.send_signal(signal.SIGCONT)
    return filler
