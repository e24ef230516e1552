"""--wal-dir on a volume of its own, and the owner of what root's tools create."""

import glob
import os
import shutil

from disks import content, needs_root, tool, utl, volume
from harness import BIN, Member, expect, expect_in

NOBODY = 65534
AS_NOBODY = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")


def backup_of_one_key(folder):
    source = os.path.join(folder, "source")
    os.mkdir(source)
    member = Member(source).start()
    member.ctl("put", "a", "1")
    member.ctl("snapshot", "save", folder + "/backup.db")
    member.stop()
    os.chmod(folder + "/backup.db", 0o644)
    return folder + "/backup.db"


def serves_and_restores(folder, wal, wrap=()):
    """A first start, a restart, the tools and a restore all work inside `wal`."""
    backup = backup_of_one_key(folder)
    others = os.listdir(wal)
    inode = os.stat(wal).st_ino
    member = Member(folder, "--wal-dir", wal, wrap=wrap).start()
    member.ctl("put", "b", "2")
    held = content(member)
    member.kill()
    expect(content(member.start()), held)
    expect("lost+found" in member.log(), False, "no warning about it")
    member.stop()
    tool("etcd-wal", "verify", wal, wrap=wrap)
    utl("check", member.data, "--wal-dir", wal, wrap=wrap)
    shutil.rmtree(member.data)
    for segment in glob.glob(wal + "/*.wal"):
        os.unlink(segment)
    utl("snapshot", "restore", backup, "--data-dir", member.data, "--wal-dir", wal, wrap=wrap)
    expect(sorted(os.listdir(wal)), sorted([*others, f"{0:016}-{0:016}.wal"]))
    expect(member.start().ctl("get", "a"), "a\n1\n")
    expect(os.stat(wal).st_ino, inode, "the directory is still the one that was given")


def a_symbolic_link(folder):
    os.mkdir(folder + "/target")
    os.symlink("target", folder + "/link")
    serves_and_restores(folder, folder + "/link")
    expect(os.path.islink(folder + "/link"), True)


def a_directory_with_lost_and_found(folder):
    os.makedirs(folder + "/wal/lost+found")
    serves_and_restores(folder, folder + "/wal")


def a_restore_does_not_replace_a_wal(folder):
    backup = backup_of_one_key(folder)
    os.symlink(folder + "/source/data/member/wal", folder + "/link")
    places = ("--data-dir", folder + "/new", "--wal-dir", folder + "/link")
    expect_in("exists", utl("snapshot", "restore", backup, *places, status=1).stderr)


def a_mount_point(folder, kind):
    with volume(folder, kind, 200) as wal:
        serves_and_restores(folder, wal)


def a_parent_that_cannot_be_written(folder):
    needs_root()
    if tool("etcd-utl", "version", wrap=AS_NOBODY, status=None).returncode != 0:
        raise AssertionError(f"user {NOBODY} cannot run the programs in {BIN}")
    wal = folder + "/parent/wal"
    os.makedirs(wal)
    os.chmod(folder + "/parent", 0o711)
    for path in (folder, wal):
        os.chown(path, NOBODY, NOBODY)
    serves_and_restores(folder, wal, AS_NOBODY)


def expect_owned(*tops):
    paths = [path for top in tops for path in glob.glob(top + "/**", recursive=True)]
    expect([p for p in paths if (os.stat(p).st_uid, os.stat(p).st_gid) != (NOBODY, NOBODY)], [])


def files_that_root_creates_get_the_owner(folder):
    needs_root()
    backup = backup_of_one_key(folder)
    data, wal = folder + "/data", folder + "/wal"
    places = ("--data-dir", data, "--wal-dir", wal)
    os.mkdir(data)
    os.chown(data, NOBODY, NOBODY)
    for command in (
        ("snapshot", "restore", backup, *places, "--bump-revision=0"),
        ("migrate", *places, "--target-version", "3.6"),
        ("migrate", *places, "--to-storage", "bbolt", "--target-version", "3.6"),
        ("migrate", *places, "--to-storage", "lmdb"),
        ("defrag", "--data-dir", data),
        ("compact", data, "--rev", "2"),
    ):
        utl(*command)
        expect_owned(data, wal)
    with open(glob.glob(wal + "/*.wal")[0], "r+b") as segment:
        end = (len(segment.read(1 << 20).rstrip(b"\0")) + 7) // 8 * 8
        segment.seek(end)
        segment.write((4096).to_bytes(8, "little"))
    tool("etcd-wal", "repair", wal)
    expect(len(glob.glob(wal + "/*.broken")), 1)
    expect_owned(data, wal)


CASES = [a_symbolic_link, a_directory_with_lost_and_found, a_restore_does_not_replace_a_wal]
LONG = [
    (a_mount_point, "tmpfs"),
    (a_mount_point, "ext4"),
    a_parent_that_cannot_be_written,
    files_that_root_creates_get_the_owner,
]
