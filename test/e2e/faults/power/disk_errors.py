"""Requests that fail, files that were never synced, and a file system without a journal."""

import os
import random
import re
import shutil
import subprocess

from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, Cluster
from disks import MB, free_bytes, member_on, tool, utl
from emulated import Volume, formatted, mounted
from harness import DEADLINE_S, Member, expect, tree, until
from lag import outrun
from raw import Raw

MARK = "the block that fails"


def noise(size, seed):
    return random.Random(seed).randbytes(size // 2).hex()


MARKED = noise(100000, 1) + MARK + noise(100000, 2)


def a_write_of_the_wal_fails_once(folder, kind):
    """Linux keeps the unwritten pages as clean, so only a reboot shows the hole."""
    with Volume(folder, image=formatted(kind, 512)) as volume:
        member = member_on(folder, volume.path, "--backend-batch-interval=1h").start()
        member.ctl("put", "before", "1")
        volume.fail("write", containing=MARK.encode())
        expect(member.ctl("put", "big", input=MARKED, check=False).returncode != 0, True)
        member.child.wait(DEADLINE_S)
        expect(volume.counts().failed, 1)
        member.kill()
        member.start().ctl("put", "after", "2")
        member.stop()
        volume.remount()
        expect(member.start().ctl("get", "after"), "after\n2\n")
        member.stop()
        utl("check", member.data)


def a_write_of_the_archive_fails_once(folder, kind):
    member = Member(folder).start()
    with Volume(folder, image=formatted(kind, 512)) as volume:
        archive = ("etcd-wal", "archive", member.data, f"{volume.path}/archive")
        tool(*archive)
        member.ctl("put", "big", input=MARKED)
        volume.fail("write", containing=MARK.encode())
        expect(tool(*archive, status=None).returncode != 0, True)
        member.ctl("put", "after", "2")
        tool(*archive)
        before = tree(archive[-1])
        volume.remount()
        tool("etcd-wal", "verify", archive[-1])
        expect(tree(archive[-1]), before)


def a_directory_is_unpacked_without_a_sync(folder, kind):
    source = Member(folder).start()
    source.ctl("put", "old", "1")
    source.ctl("snapshot", "save", f"{folder}/backup.db")
    source.stop()
    utl("snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db", "--data-dir",
        f"{folder}/restored")
    with Volume(folder, image=formatted(kind, 512), record=True) as volume:
        member = member_on(folder, volume.path, "--backend-batch-interval=1h")
        shutil.copytree(f"{folder}/restored", member.data)
        member.start().ctl("put", "new", "2")
        cut = volume.position()
    with mounted(volume.crash_image(cut), volume.path):
        expect(member.start().ctl("get", "", "--prefix"), "new\n2\nold\n1\n")


def commits(member):
    text = member.http("/metrics")[2]
    return int(re.search(r"^etcd_disk_backend_commit_duration_seconds_count (\d+)", text, re.M)[1])


def fragment(path):
    """Leaves free space only in pieces, so that a file's extents do not fit into its inode."""
    names = []
    while free_bytes(path) > MB:
        names.append(f"{path}/piece-{len(names)}")
        with open(names[-1], "wb") as file:
            os.posix_fallocate(file.fileno(), 0, MB // 2)
    for name in names[::2]:
        os.unlink(name)


def the_store_grows_without_a_journal(folder):
    """The WAL is on another disk, and is not allowed to make up for a damaged store."""
    image = formatted("ext4", 128, mkfs=["-O", "^has_journal"])
    with Volume(folder, image=image, record=True) as volume:
        fragment(volume.path)
        volume.remount()
        member = member_on(folder, volume.path, "--backend-batch-interval=1ms",
                           f"--wal-dir={folder}/wal").start()
        with Raw(member.endpoint) as raw:
            for number in range(100):
                expect(raw.put(f"k{number}", noise(100000, number)).code, 0)
                until(lambda n=number: commits(member) > n, "a commit")
        cuts = volume.flushes()[-100:]
    rng, damaged = random.Random(1), []
    for cut in sorted(rng.sample(cuts, 60)):
        image = volume.crash_image(cut, rng)
        subprocess.run(["e2fsck", "-fy", image.path], capture_output=True)
        with mounted(image, volume.path):
            done = utl("check", f"{member.data}/member/snap/db", status=None)
        damaged += [done.stdout + done.stderr] if done.returncode != 0 else []
    expect(damaged, [], f"{len(damaged)} of 60 images")


def check_passes_during_an_installation(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS)
    member = cluster[2]
    with Volume(folder, image=formatted("ext4", 512), record=True) as volume:
        member.data = f"{volume.path}/data"
        cluster.start().make_leader(cluster[0])
        member.stop()
        outrun(cluster.others(member))
        start = volume.position()
        member.start().insist("put", "after", "1")
        cuts = volume.flushes(start)
    rng = random.Random(1)
    for cut in cuts:
        with mounted(volume.crash_image(cut, rng), volume.path):
            done = utl("check", member.data, status=None)
            expect(done.returncode, 0, done.stdout + done.stderr)
            member.spawn()
            until(lambda: "serving peer traffic" in member.log(), "a start")
            member.kill()


CASES = [
    *((case, kind) for case in (a_write_of_the_wal_fails_once, a_write_of_the_archive_fails_once,
                                a_directory_is_unpacked_without_a_sync)
      for kind in ("ext4", "xfs", "btrfs")),
    the_store_grows_without_a_journal,
    check_passes_during_an_installation,
]
