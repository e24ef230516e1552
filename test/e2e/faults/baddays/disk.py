"""A full disk or quota never ends a member, prevents a start, or loses an acknowledged write."""

import contextlib
import glob
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bad_disk import fault, with_shim
from disks import (MB, NO_SPACE, content, fill, fill_under, free_bytes, logged, member_on, revision,
                   status, tool, utl, volume)
from harness import BIN, Member, expect, expect_in, until
from manual import Page
from raw import KV, Raw, message
from reformat import set_format

REFUSED = (8, NO_SPACE)

# These need more than the others for their own structures.
SMALL_VOLUME_MB = {"xfs": 320, "btrfs": 320}


def value_of(key, size):
    return (key * (size // len(key) + 1))[:size]


def put_until_refused(member, size, writers=1, prefix="k"):
    """Puts new keys until each writer is refused for lack of space; returns the acknowledged."""

    def write(number):
        keys = []
        with Raw(member.endpoint) as raw:
            while True:
                key = f"{prefix}{len(keys):06}-{number:02}"
                answer = raw.put(key, value_of(key, size))
                if answer.code != 0:
                    expect(answer.status, REFUSED, member.log()[-3000:])
                    return keys
                keys.append(key)

    with ThreadPoolExecutor(writers) as pool:
        return sorted(key for keys in pool.map(write, range(writers)) for key in keys)


def expect_holds(source, keys, size):
    """A member or a snapshot file has these keys with their values."""
    words = ("", "--prefix")
    text = utl("get", source, *words).stdout if isinstance(source, str) else None
    lines = (source.ctl("get", *words) if text is None else text).split()
    held = dict(zip(lines[::2], lines[1::2], strict=True))
    expect([key for key in keys if held.get(key) != value_of(key, size)], [], "lost keys")


def run_documented_steps(member, heading):
    """Runs the shell blocks under a heading of doc/troubleshooting.md as they are written."""
    steps = Page("troubleshooting").steps(heading)
    env = {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}"}
    env.update(ETCDCTL_ENDPOINTS=member.endpoint)
    done = subprocess.run(["sh", "-ec", steps], env=env, capture_output=True, text=True)
    expect(done.returncode, 0, done.stdout + done.stderr + member.log()[-3000:])
    return done.stdout


def a_full_quota_is_recovered_by_the_documented_steps(folder):
    """The pauses keep each compaction running when the defragmentation is requested."""
    slow = ("--compaction-batch-limit", "10", "--compaction-sleep-interval", "20ms")
    member = Member(folder, "--quota-backend-bytes", str(4 * MB), *slow).start()
    for _ in range(3):
        with Raw(member.endpoint) as raw:
            until(lambda r=raw: r.put("k", "v" * 50000).status == REFUSED, "a full quota", 60, 0)
        run_documented_steps(member, "The quota is full")
        expect(status(member)["dbSize"] < MB, True, "the file has shrunk")
        member.ctl("put", "k", "again")


def a_new_store_fits_into_13_pages(folder):
    """That is the quota of upstream's TestAlarm. A backup waits for the store's commit."""
    member = Member(folder, f"--quota-backend-bytes={13 * 4096}").start()
    member.ctl("snapshot", "save", f"{folder}/backup.db")
    expect(member.ctl("put", "a", "b"), "OK\n")


def a_compaction_is_logged_once(folder):
    member = Member(folder).start()
    for value in "abc":
        member.ctl("put", "k", value)
    member.ctl("compaction", "--physical", "4")
    member.stop()
    (line,) = logged(member, "finished scheduled compaction")
    expect((line["compact-revision"], line["number-of-keys-compacted"]), (4, 2))
    sizes = [f"current-db-size{part}" for part in ("-bytes", "", "-in-use-bytes", "-in-use")]
    expect(list(line)[5:], ["took", "number-of-keys-compacted", "hash", *sizes, "paused"])


def back_up_and_recover(folder, member, keys, size):
    """With NOSPACE raised: a backup, a restart, deletes, the documented steps, and a restart."""
    if "NOSPACE" not in member.ctl("alarm", "list"):  # its WAL has freed enough
        until(lambda: logged(member, "cleared this member's NOSPACE alarm"), "an alarm")
    member.ctl("snapshot", "save", folder + "/backup.db")
    expect_holds(folder + "/backup.db", keys, size)
    member.kill()
    expect_holds(member.start(), keys, size)
    kept = keys[: len(keys) // 10]
    member.ctl("del", keys[len(kept)], "--from-key")
    run_documented_steps(member, "The disk is full")
    if subprocess.check_output(["stat", "-f", "-c%T", member.data]) == b"btrfs\n":
        # It reports the freed space only after its next transaction.
        subprocess.run(["sync", "--file-system", member.data], check=True)
        until(lambda: member.ctl("put", "after", "sync", check=False).returncode == 0, "space")
    member.ctl("put", "after", "recovery")
    held = content(member)
    expect(len(held[1]), len(kept) + 1)
    expect(member.stop(), -15)
    expect(content(member.start()), held)
    expect_holds(member, kept, size)
    member.stop()
    utl("check", member.data, *member.flags[:2] if "--wal-dir" in member.flags else ())


def writes_fill_the_disk(folder, kind, megabytes, size, writers):
    with volume(folder, kind, megabytes) as path:
        member = member_on(folder, path).start()
        keys = put_until_refused(member, size, writers)
        expect(len(keys) * size > MB, True, "some writes fit")
        expect(member.http("/readyz")[0], 200)
        back_up_and_recover(folder, member, keys, size)


def writes_fill_the_disk_of_the_wal(folder):
    with volume(folder, "tmpfs", 65) as wal:
        member = Member(folder, "--wal-dir", wal).start()
        with Raw(member.endpoint) as raw:
            for i in range(100):
                if raw.put("k", bytes([i]) * 1000000).code != 0:
                    member.ctl("alarm", "disarm")
        expect_in("disk space is short", member.log())
        fill_under(member, wal)
        keys = put_until_refused(member, 1400000, 8)
        member.ctl("del", "k")
        os.unlink(wal + "/filler")
        member.ctl("alarm", "disarm")
        member.ctl("put", "k", "v")
        member.kill()
        expect_holds(member.start(), keys, 1400000)


def another_program_fills_the_disk(folder, kind, leave_kb):
    """The WAL segment is near its end, and there is no next one."""
    size = 100000
    with volume(folder, kind, SMALL_VOLUME_MB.get(kind, 160)) as path:
        member = member_on(folder, path).start()
        with Raw(member.endpoint) as raw:
            for _ in range(62):
                revision_now = raw.put("old", bytes(1000000)).header[3]
                expect(raw.compact(revision_now, physical=True).code, 0)
            keys = [f"a{i:03}" for i in range(10)]
            for key in keys:
                expect(raw.put(key, value_of(key, size)).code, 0)
            raw.delete("old")
        fill_under(member, path, leave_kb * 1024)
        back_up_and_recover(folder, member, keys + put_until_refused(member, size, 4), size)


def another_program_fills_the_disk_of_a_young_member(folder, kind):
    with volume(folder, kind, SMALL_VOLUME_MB.get(kind, 160)) as path:
        member = member_on(folder, path).start()
        keys = [f"a{i:03}" for i in range(10)]
        for key in keys:
            member.ctl("put", key, value_of(key, 100000))
        fill_under(member, path)
        back_up_and_recover(folder, member, keys + put_until_refused(member, 100000, 4), 100000)


def a_wal_without_a_spare_segment_makes_room(folder, kind):
    """Its only segment has far more space than the next one needs."""
    with volume(folder, kind, 160) as path:
        member = member_on(folder, path).start()
        with Raw(member.endpoint) as raw:
            expect({raw.put("a", bytes(MB)).code for _ in range(14)}, {0})
        (segment,) = Path(member.data, "member/wal").iterdir()
        until(lambda: segment.stat().st_size >= 32000000, "a segment that has grown")
        fill_under(member, path)
        until(lambda: logged(member, "created a new WAL segment"), "a short segment")
        until(lambda: member.ctl("put", "a", "b", check=False).returncode == 0, "a put")
        until(lambda: not segment.exists(), "the purge of the long one")


def a_young_wal_goes_on_in_the_space_that_it_has(folder):
    """An old segment goes once the new one has an entry. Each large put waits for that."""

    def is_purged(raw):
        expect(raw.put("b", "1").code, 0, member.log()[-3000:])
        return len(glob.glob(f"{wal}/*.wal")) == 1

    with volume(folder, "tmpfs", 160) as wal:
        member = Member(folder, "--wal-dir", wal).start()
        member.ctl("put", "a", "1")
        fill_under(member, wal)
        with Raw(member.endpoint) as raw:
            for _ in range(100):
                expect(raw.put("a", bytes(MB // 4)).code, 0, member.log()[-3000:])
                until(lambda: is_purged(raw), "a purge")


def a_young_member_fits_into_32_mb(folder):
    """The WAL thread tends its space before it takes the next write."""
    member = Member(folder).start()
    for value in "12":
        member.ctl("put", "a", value)
    used = sum(file.stat().st_blocks for file in Path(member.data).rglob("*")) * 512
    expect(used <= 32000000, True, f"{used} bytes")
    (segment,) = Path(member.data, "member/wal").iterdir()
    with Raw(member.endpoint) as raw:
        expect({raw.put("a", bytes(MB)).code for _ in range(5)}, {0})
    until(lambda: segment.stat().st_size >= 24000000, "a segment that grows before it is full")


def another_program_fills_the_disk_during_an_import(folder):
    """Nothing commits by time, so the store lacks much of what was acknowledged."""
    with volume(folder, "tmpfs", 100) as path:
        flags = ("--wal-dir", folder + "/wal", "--backend-batch-interval", "1h")
        member = member_on(folder, path, *flags).start()
        keys = [f"a{i:04}" for i in range(6000)]
        with Raw(member.endpoint) as raw:
            for key in keys:
                expect(raw.put(key, value_of(key, 2100)).code, 0)
        fill_under(member, path)
        put_until_refused(member, 2100)
        member.ctl("snapshot", "save", folder + "/backup.db")
        expect_holds(folder + "/backup.db", keys, 2100)


def btrfs_copies_only_backups_on_write(folder):
    def in_place(pattern):
        lines = subprocess.check_output(["lsattr", "-d", *glob.glob(pattern)], text=True)
        return {"C" in line.split()[0] for line in lines.splitlines()}

    with volume(folder, "btrfs", 500) as path:
        os.mkdir(f"{path}/data")
        os.mkdir(f"{path}/wal")
        member = member_on(folder, path, f"--wal-dir={path}/wal").start()
        member.ctl("backup", f"{path}/data/backups")
        member.stop()
        member_on(folder, f"{path}/new", f"--wal-dir={path}/new/wal/", "--sandbox=off").start()
        utl("snapshot", "restore", f"{path}/data/backups", f"--data-dir={path}/restored/data",
            f"--wal-dir={path}/restored/wal")
        for top in (".", "new", "restored"):
            for files in ("data/member/snap/db", "wal/*.wal"):
                expect(in_place(f"{path}/{top}/{files}"), {True}, f"{top}/{files}")
        for files in ("data", "data/backups/*", "new", "restored", "*/data"):
            expect(in_place(f"{path}/{files}"), {False}, files)
        expect(member.log().count("btrfs copies"), 0, "warnings")
        store = f"{path}/data/member/snap/db"
        subprocess.run(["cp", "--reflink=never", store, f"{path}/copy"], check=True)
        os.rename(f"{path}/copy", store)
        expect(member.start().log().count("btrfs copies"), 1, "warnings")


def a_part_of_the_ballast_frees_space_on_btrfs(folder):
    with volume(folder, "btrfs", SMALL_VOLUME_MB["btrfs"]) as path:
        member = member_on(folder, path).start()
        member.stop()
        fill(path)
        ballast = f"{member.data}/member/ballast"
        for _ in range(4):
            subprocess.run(["sync", "--file-system", path], check=True)
            before = free_bytes(path)
            os.truncate(ballast, os.path.getsize(ballast) - MB // 2)
            subprocess.run(["sync", "--file-system", path], check=True)
            expect(free_bytes(path) - before, MB // 2, "the freed space")


def tear(wal):
    """Appends the start of a record, as a power loss leaves it."""
    with open(max(glob.glob(wal + "/*.wal")), "r+b") as segment:
        segment.seek((len(segment.read(MB).rstrip(b"\0")) + 7) // 8 * 8)
        segment.write((4096).to_bytes(8, "little") + b"torn")


def a_start_and_a_repair_need_no_free_space(folder, kind):
    with volume(folder, kind, SMALL_VOLUME_MB.get(kind, 160)) as path:
        member = member_on(folder, path).start()
        member.ctl("put", "a", "1")
        for end, torn, repair in (
            (member.kill, False, False),
            (member.stop, False, False),
            (member.kill, True, False),
            (member.stop, True, True),
        ):
            end()
            if torn:
                tear(member.data + "/member/wal")
            fill(path)
            if repair:
                tool("etcd-wal", "repair", member.data)
            expect(member.start().ctl("get", "a"), "a\n1\n")
            member.ctl("del", "b")


def a_first_start_without_space_is_an_error(folder, kind):
    with volume(folder, kind, 16) as path:
        member = member_on(folder, path)
        for leave in [0, *range(4096, 160 * 1024, 8192)]:
            filler = fill(path, leave)
            code, log = member.fails()
            expect(code, 1, log)
            expect_in("no space left on device", log.lower())
            os.unlink(filler)


def a_defragmentation_without_space_is_an_error(folder):
    """Around the size of the copy, and around what the reserves add to it."""
    with volume(folder, "tmpfs", 100) as path:
        member = member_on(folder, path, "--wal-dir", folder + "/wal").start()
        keys = [f"k{i:03}" for i in range(20)]
        with Raw(member.endpoint) as raw:
            for key in keys:
                raw.put(key, value_of(key, 1000000))
        member.ctl("defrag")
        copy = status(member)["dbSize"]
        outcomes = set()
        for leave in (0, *(copy - 12 * MB + i * MB // 4 for i in range(6)), copy, copy + 4096):
            until(lambda: free_bytes(path) > 60 * MB, "the old file is gone")
            filler = fill_under(member, path, leave)
            done = member.ctl("defrag", check=False)
            outcomes.add(done.returncode)
            if done.returncode != 0:
                expect_in("no space left on device", done.stderr)
            os.unlink(filler)
            member.ctl("defrag")
        expect(outcomes, {0, 1})
        member.ctl("put", "still", "serving")
        expect_holds(member, keys, 1000000)


def a_conversion_of_the_format_waits_for_space(folder):
    def has_format(number):
        return f"\netcd_mvcc_db_format {number}\n" in member.http("/metrics")[2]

    with volume(folder, "tmpfs", 150) as path:
        member = member_on(folder, path, "--wal-dir", folder + "/wal").start()
        keys = [f"k{i:03}" for i in range(40)]
        with Raw(member.endpoint) as raw:
            for key in keys:
                raw.put(key, value_of(key, 1000000))
        member.stop()
        set_format(member.data, 2)
        filler = fill(path, 50 * MB)  # enough for the copy, but not for its margin
        member.start()
        line = until(lambda: logged(member, "the store keeps its format"), "a warning")[0]
        expect_in("bytes of free disk space", line["error"])
        member.ctl("put", "still", "serving")
        expect(has_format(2), True)
        os.unlink(filler)
        until(lambda: has_format(3), "a conversion")
        expect_holds(member, keys, 1000000)


@contextlib.contextmanager
def greedy_program(path):
    """Takes every byte that becomes free, and returns them all at the end."""
    done = threading.Event()

    def take():
        while not done.wait(0.02):
            fill(path)

    thread = threading.Thread(target=take)
    filler = fill(path)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
        os.unlink(filler)


def spend_reserve(through, member):
    """Sends large deletes, which NOSPACE does not refuse, until `member` is not ready."""

    def spent(raw):
        raw.delete(bytes(1400000))
        return "the reserve is spent" in member.log()

    with Raw(through.endpoint) as raw:
        until(lambda: spent(raw), "the reserve is spent", 600, 0)
    code, _, body = member.http("/readyz")
    expect(code, 503)
    expect_in("[-]disk_space failed", body)


def a_member_without_reserve_waits_for_space(folder):
    with volume(folder, "tmpfs", 70) as wal:
        member = Member(folder, "--wal-dir", wal, "--max-wals", "0").start()
        member.ctl("put", "a", "1")
        with greedy_program(wal):
            spend_reserve(member, member)
            expect(member.ctl("get", "a"), "a\n1\n")
            expect_in(NO_SPACE, member.ctl("del", "a", check=False).stderr)
            member.ctl("snapshot", "save", folder + "/backup.db")
        until(lambda: member.http("/readyz")[0] == 200, "the member is ready again")
        member.ctl("alarm", "disarm")
        member.ctl("put", "b", "2")
        held = content(member)
        member.kill()
        expect(content(member.start()), held)
        expect(revision(member), 3)


def without_fallocate_segments_grow_in_steps(folder):
    """On ext3, each reserved byte is a zero that the WAL's thread has written."""
    keys, size = [f"k{n:02}" for n in range(72)], 1000000
    with volume(folder, "ext3", 400) as path:
        member = member_on(folder, path).start()
        wal = f"{member.data}/member/wal"
        with Raw(member.endpoint) as raw:
            expect({raw.put(key, value_of(key, size)).code for key in keys}, {0})
        until(lambda: [*map(os.path.getsize, glob.glob(f"{wal}/*.tmp"))] >= [4 * MB], "a spare")
        member.kill()
        sizes = sorted(map(os.path.getsize, glob.glob(f"{wal}/*")))
        expect([each < 12 * MB for each in sizes], [True, True, False], sizes)
        expect_holds(member.start(), keys, size)


def takes_writes_across_a_restart(folder, path):
    """The 8 MB are more than a segment has while space is short."""
    keys, size = [f"k{n:02}" for n in range(80)], 100000
    member = member_on(folder, path).start()
    for part in (keys[:60], keys[60:]):
        with Raw(member.endpoint) as raw:
            expect({raw.put(key, value_of(key, size)).code for key in part}, {0}, member.log())
        member.kill()
        member.start()
    expect_holds(member, keys, size)
    expect(member.ctl("alarm", "list"), "")


def a_tmpfs_that_barely_holds_a_segment(folder, megabytes):
    with volume(folder, "tmpfs", megabytes) as path:
        takes_writes_across_a_restart(folder, path)


def root_uses_the_reserve_of_ext4(folder):
    with volume(folder, "ext4", 500, reserved_percent=40) as path:
        with open(f"{path}/filler", "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, free_bytes(path) + MB)
        expect(free_bytes(path), 0)
        takes_writes_across_a_restart(folder, path)


def root_fills_ext4_with_bigalloc(folder, reserved_percent):
    """The kernel keeps 2 % for itself here, which is far more than 4,096 blocks."""
    bigalloc = ("-O", "bigalloc", "-C", "65536")
    with volume(folder, "ext4", 8000, reserved_percent=reserved_percent, mkfs=bigalloc) as path:
        with open(f"{path}/filler", "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, free_bytes(path) - 150 * MB)
        member = member_on(folder, path).start()
        keys = put_until_refused(member, 100000, 16)
        expect(member.http("/readyz")[0], 200)
        back_up_and_recover(folder, member, keys, 100000)


def puts_that_have_timed_out_still_count(folder):
    """They wait for the hung WAL. One wave has room, but all of them together do not."""
    def put(n):
        with Raw(member.endpoint) as raw:
            return raw.call(KV + "Put", message((1, f"k{n}"), (2, os.urandom(MB)))).status
    with volume(folder, "tmpfs", 40) as path, ThreadPoolExecutor(5) as pool:
        member = with_shim(member_on(folder, path)).start()
        with fault("hung-wal", member):
            assert REFUSED not in list(pool.map(put, range(5)))
            assert any(REFUSED in list(pool.map(put, range(5))) for _ in range(5))
        until(lambda: member.ctl("del", "k0", check=False).returncode == 0, "a deletion")


CASES = [a_full_quota_is_recovered_by_the_documented_steps, a_compaction_is_logged_once,
         a_young_member_fits_into_32_mb]
LONG = [
    *((writes_fill_the_disk, "tmpfs", mb, 100000, 16) for mb in (90, 120, 145, 170, 200, 230, 300)),
    (writes_fill_the_disk, "tmpfs", 170, 1400000, 32),
    (writes_fill_the_disk, "tmpfs", 160, 2100, 8),
    (writes_fill_the_disk, "tmpfs", 200, 30000, 1),
    *((writes_fill_the_disk, kind, 220, 100000, 16) for kind in ("ext3", "ext4")),
    writes_fill_the_disk_of_the_wal,
    a_young_wal_goes_on_in_the_space_that_it_has,
    *((another_program_fills_the_disk, "tmpfs", kb) for kb in (0, 64, 1000, 3000, 10000, 30000)),
    *((another_program_fills_the_disk, kind, 0) for kind in ("ext3", "ext4")),
    *((another_program_fills_the_disk, kind, 0) for kind in SMALL_VOLUME_MB),
    *((another_program_fills_the_disk_of_a_young_member, kind) for kind in ("tmpfs", "ext4")),
    *((a_wal_without_a_spare_segment_makes_room, kind) for kind in ("tmpfs", "ext4")),
    *((writes_fill_the_disk, kind, 320, 100000, 16) for kind in SMALL_VOLUME_MB),
    *((a_start_and_a_repair_need_no_free_space, kind) for kind in SMALL_VOLUME_MB),
    btrfs_copies_only_backups_on_write,
    a_part_of_the_ballast_frees_space_on_btrfs,
    *((a_tmpfs_that_barely_holds_a_segment, mb) for mb in (64, 80)),
    root_uses_the_reserve_of_ext4,
    *((root_fills_ext4_with_bigalloc, percent) for percent in (0, 1)),
    puts_that_have_timed_out_still_count,
    without_fallocate_segments_grow_in_steps,
    a_new_store_fits_into_13_pages,
    another_program_fills_the_disk_during_an_import,
    *((a_start_and_a_repair_need_no_free_space, kind) for kind in ("tmpfs", "ext3", "ext4")),
    *((a_first_start_without_space_is_an_error, kind) for kind in ("tmpfs", "ext3")),
    a_defragmentation_without_space_is_an_error,
    a_conversion_of_the_format_waits_for_space,
    a_member_without_reserve_waits_for_space,
]
