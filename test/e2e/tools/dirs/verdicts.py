"""What the readers and `check` make of directories that are unfinished, mixed up or in use."""

import glob
import hashlib
import json
import os
import shutil
import subprocess
from pathlib import Path

from disks import copy_tree
from harness import BIN, DEADLINE_S, expect, expect_in, tree, until
from kit import add_cases, db, exported, keys, single, utl
from ports import free_ports
from raw import Raw, fields
from tool_runs import CRC, ENTRY, METADATA, Wal, overwrite, records, refused, run, segments


def a_wal_dir_without_a_wal_is_an_error(folder):
    member = single(folder)
    member.kill()
    words = ("snapshot", "save", f"{folder}/s.db", "--data-dir", member.data)
    for wal in (f"{folder}/absent", folder):
        refused(1, "no WAL found", "etcd-utl", *words, "--wal-dir", wal)
    expect(os.path.exists(f"{folder}/s.db"), False)


def a_tool_waits_for_a_member_that_stops(folder):
    member = single(folder)
    with subprocess.Popen([f"{BIN}/etcd-utl", "defrag", member.data, "--quiet"]) as tool:
        stat = Path(f"/proc/{tool.pid}/stat")
        until(lambda: stat.read_text().split()[2] in "SZ", "the tool sleeps or has ended")
        member.kill()
        expect(tool.wait(DEADLINE_S), 0)


def restore(member, backup, data, *flags):
    names = (f"--name={member.name}", f"--initial-cluster={member.cluster.initial_cluster()}")
    url = f"--initial-advertise-peer-urls={member.peer_url}"
    utl("snapshot", "restore", "--bump-revision=0", backup, "--data-dir", data, *names, url, *flags)


def with_a_backup(folder, *flags):
    """Returns a stopped member and its backup, which lacks the key "mistake"."""
    member, backup = single(folder, *flags), f"{folder}/backup.db"
    member.ctl("snapshot", "save", backup)
    member.ctl("put", "mistake", "1")
    member.stop()
    return member, backup


def a_restored_store_is_refused_beside_the_old_wal(folder, *flags):
    member, backup = with_a_backup(folder, *flags)
    restore(member, backup, f"{folder}/new")
    shutil.copy(f"{folder}/new/member/snap/db", db(member))
    cause = "is not that of the restore"
    expect_in(cause, utl("check", member.data, status=3).stdout)
    refused(1, cause, "etcd-utl", "export", member.data)
    expect(keys(member.data, "--store-only"), ["old"])
    expect_in(cause, member.fails()[1])


def a_restored_wal_competes_with_the_old_one(folder):
    wal = f"{folder}/wal"
    member, backup = with_a_backup(folder, "--wal-dir", wal)
    own = f"{member.data}/member/wal"
    for _ in ("beside the first WAL", "beside that of the same restore"):
        shutil.rmtree(member.data)
        restore(member, backup, member.data)
        both = f"restored with the WAL in {own}, but --wal-dir {wal} has another"
        expect_in(both, member.fails()[1])
        expect_in(both, utl("check", member.data, "--wal-dir", wal, status=3).stdout)
        shutil.rmtree(wal)
        expect_in(own, member.fails()[1])
        copy_tree(own, wal)
        expect(member.start().ctl("get", "mistake"), "")
        member.ctl("put", "mistake", "2")
        member.kill()
        expect(member.start().ctl("get", "mistake"), "mistake\n2\n", "a leftover is harmless")
        member.stop()


def only_an_unused_restore_is_compacted_without_its_wal(folder):
    wal = f"{folder}/wal"
    member, backup = with_a_backup(folder, "--wal-dir", wal)
    for place in (member.data, wal):
        shutil.rmtree(place)
    restore(member, backup, member.data, "--wal-dir", wal)
    utl("compact", member.data, "--rev", 5)
    member.start().ctl("put", "a", "1")
    member.kill()
    refused(1, "--wal-dir", "etcd-utl", "compact", member.data, "--rev", 8)


def a_later_version_is_reported(folder):
    member = single(folder)
    member.stop()
    utl("migrate", "--data-dir", member.data, "--target-version=3.8", "--force")
    expect_in('version "3.8.0" is not supported', utl("check", member.data, status=3).stdout)
    expect(keys(member.data), ["old"])


def a_bucket_that_the_server_cannot_convert_is_a_fault(folder):
    member = single(folder)
    member.ctl("role", "add", "any")
    member.stop()
    utl("migrate", member.data, "--to-storage=bbolt")
    with open(db(member), "rb") as store:
        overwrite(db(member), store.read().index(b"authRoles"), b"authRolez")
    expect_in("authRolez", member.fails()[1])
    expect_in("authRolez", utl("check", member.data, status=3).stdout)


def expect_unfinished(member, cause, content):
    before = tree(member.data)
    expect_in(f"warning: member: {cause}", utl("check", member.data).stdout)
    expect(exported(member.data), content)
    utl("hashkv", member.data)
    run("etcd-snap", "dump", member.data)
    run("etcd-wal", "verify", member.data)
    refused(1, "start and stop the member once", "etcd-utl", "compact", member.data, "--rev", 9)
    expect(tree(member.data), before)
    member.start().stop()
    expect(exported(db(member)), content)


def an_interrupted_conversion_is_read(folder):
    member = single(folder)
    member.kill()
    content = exported(member.data)
    utl("migrate", "--data-dir", member.data, "--to-storage=bbolt")
    os.rename(db(member), db(member) + ".upstream")
    expect_unfinished(member, "the conversion", content)


def a_store_that_waits_for_its_installation_is_read(folder):
    member = single(folder)
    shutil.copy(db(member), f"{folder}/old")
    member.ctl("put", "new", "1")
    member.stop()
    utl("compact", member.data, "--rev", 8)
    content = exported(member.data)
    index = max(glob.glob(f"{member.data}/member/snap/*.snap"))[-len(".snap") - 16 :]
    os.rename(db(member), f"{member.data}/member/snap/{index}.db")
    shutil.copy(f"{folder}/old", db(member))
    expect_unfinished(member, "a store from the leader", content)


def tear_a_batch_with_its_commit(folder, member):
    """The batch's first sector is lost, and the state at its end commits its entries."""
    member.stop()
    batch = Wal(folder, 1).put(99, 9, "a").put(100, 9, "b").commit(100, 9)
    segment = segments(member.data)[-1]
    overwrite(segment, sum(map(len, records(segment))) + 512, b"".join(records(batch.path)[2:]))


def a_torn_batch_that_others_have_committed_is_no_fault(folder):
    member = single(folder)
    tear_a_batch_with_its_commit(f"{folder}/alone", member)
    expect_in("fault: wal", utl("check", member.data, status=3).stdout)
    (port,) = free_ports(1)
    member.start().ctl("member", "add", "other", f"--peer-urls=http://127.0.0.1:{port}")
    tear_a_batch_with_its_commit(f"{folder}/shared", member)
    expect_in("the next start truncates it", utl("check", member.data).stdout)
    member.spawn()
    until(lambda: "serving peer traffic" in member.log(), "a start")


def a_snapshot_whose_installation_was_cut_short_commits_nothing(folder):
    wal = Wal(f"{folder}/wal", 1).snapshot(0, 0).put(1, 1, "a").commit(1, 1)
    wal.snapshot(50, 2).put(2, 3, "b").commit(2, 3)
    run("etcd-wal", "verify", wal.folder)


def an_interrupted_rebuild_is_read(folder):
    member = single(folder, "--snapshot-count=5")
    member.stop()
    shutil.copy(db(member), f"{folder}/old")
    for number in range(12):
        (member if number else member.start()).ctl("put", "new", str(number))
    member.stop()
    content = exported(member.data)
    shutil.copy(f"{folder}/old", db(member))
    expect_in("older than the newest snapshot", utl("check", member.data, status=3).stdout)
    expect(exported(member.data), content)
    open(f"{member.data}/member/rebuilding", "w").close()
    refused(1, "rebuild", "etcd-utl", "migrate", "--data-dir", member.data, "--to-storage=bbolt")
    expect_unfinished(member, "the rebuild", content)


def a_reader_notices_a_server(folder):
    member = single(folder)
    with Raw(member.endpoint) as client:
        for number in range(40):
            client.put(f"large{number}", os.urandom(100_000))
    member.stop()
    for program, *words in (
        ("etcd-utl", "snapshot", "save", "-", "--data-dir", member.data),
        ("etcd-utl", "export", member.data),
        ("etcd-snap", "extract", db(member)),
    ):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen([f"{BIN}/{program}", *words], **pipes) as reader:
            reader.stdout.read(1)
            revision = json.loads(member.start().ctl("put", "a", "1", "-w", "json"))
            member.ctl("compaction", str(revision["header"]["revision"]), "--physical")
            member.stop()
            said = reader.communicate(timeout=DEADLINE_S)[1].decode()
        expect(reader.returncode > 0, True, words)
        expect_in("while it was being read", said)


def a_damaged_snapshot_is_not_read_in_silence(folder):
    member, good, bad = single(folder), f"{folder}/good.db", f"{folder}/bad.db"
    member.ctl("put", "key", "the value")
    member.ctl("snapshot", "save", good)
    member.stop()
    with open(good, "rb") as file:
        whole = file.read()
    changed = whole.replace(b"the value", b"the valve")
    for content in (changed, changed + b"\n", whole[:-1], whole + whole):
        with open(bad, "wb") as file:
            file.write(content)
        expect_in("SHA-256", utl("check", bad, status=3).stdout)
        expect_in("SHA-256", run("etcd-snap", "verify", bad, status=3).stdout)
        refused(3, "SHA-256", "etcd-snap", "extract", bad)
        refused(1, "SHA-256", "etcd-utl", "snapshot", "save", f"{folder}/again.db", bad)
        refused(2, "SHA-256", "etcd-utl", "diff", good, bad)
        for words in (("get", bad, "key"), ("export", bad), ("du", bad)):
            expect(refused(1, "SHA-256", "etcd-utl", *words).stdout, "")
        with open(bad, "rb") as file:
            advice = refused(1, "head -c", "etcd-snap", "export", "-", stdin=file).stderr
        for words in (("snapshot", "status"), ("hashkv",)):
            refused(1, "SHA-256", "etcd-utl", *words, bad)
            expect(utl(*words, good).stderr, "")
        os.truncate(bad, int(advice.split("head -c ")[1].split("`")[0]))
        expect(keys(bad), ["key", "old"])
    with open(db(member), "wb") as file:
        file.write(changed)
    refused(1, "SHA-256", "etcd-utl", "snapshot", "save", f"{folder}/again.db", member.data)


def set_transactions(path, *numbers):
    """Leaves the meta pages as bbolt does after commits that change nothing."""
    for page, number in enumerate(numbers):
        with open(path, "rb") as file:
            at = page * int.from_bytes(file.read(28)[24:], "little") + 16
            file.seek(at)
            meta = file.read(48) + number.to_bytes(8, "little")
        fnv = 0xCBF29CE484222325
        for byte in meta:
            fnv = (fnv ^ byte) * 0x100000001B3 % 2**64
        overwrite(path, at, meta + fnv.to_bytes(8, "little"))


def a_snapshot_that_upstream_has_opened_is_read(folder):
    member, good, opened = single(folder), f"{folder}/good.db", f"{folder}/opened.db"
    member.ctl("snapshot", "save", good)
    member.stop()
    # As after `etcdutl hashkv` of 3.6 and of 3.7, or after a server's clean stop.
    for numbers in ((2, 3), (4, 3), (6, 5), (24, 23), (24, 22), (24, 25)):
        set_transactions(shutil.copy(good, opened), *numbers)
        for words in (("get", opened, "old"), ("export", opened), ("du", opened)):
            expect_in("SHA-256", utl(*words).stderr)
        utl("diff", good, opened)
        expect_in("SHA-256", utl("check", opened, status=3).stdout)  # no restore takes it
        shutil.copy(opened, db(member))
        utl("snapshot", "save", f"{folder}/again.db", member.data)
        utl("defrag", member.data)
    set_transactions(opened, 23, 22)  # no commit leaves these
    refused(1, "SHA-256", "etcd-utl", "export", opened)


def a_damaged_snapshot_of_upstream_is_refused(folder):
    """Half of them have transaction numbers that two commits would leave too."""
    member, path = single(folder), f"{folder}/upstream.db"
    member.ctl("put", "key", "the value")
    member.ctl("snapshot", "save", path)
    set_transactions(path, 24, 23)
    with open(path, "rb") as file:
        pages = file.read()[:-32]
    overwrite(path, len(pages), hashlib.sha256(pages).digest())
    expect(utl("get", path, "key").stderr, "")
    after_hashkv = [(24 + 2 * runs, 23 + 2 * runs) for runs in (1, 5, 200)]
    for numbers in after_hashkv:
        set_transactions(path, *numbers)
        expect_in("SHA-256", utl("get", path, "key").stderr)
    overwrite(path, pages.index(b"the value"), b"the valve")
    for numbers in ((24, 23), *after_hashkv, (10**9, 10**9 - 1)):
        set_transactions(path, *numbers)
        expect(refused(1, "SHA-256", "etcd-utl", "get", path, "key").stdout, "")


def a_wal_dir_beside_a_store_is_not_ignored_in_silence(folder):
    member = single(folder)
    member.kill()
    words = (db(member), "--wal-dir", f"{member.data}/member/wal")
    for command in ("export", "check"):
        refused(1, "--wal-dir needs a data directory", "etcd-utl", command, *words)
    expect("--wal-dir" in utl("export", db(member)).stderr, False)


def dumped(folder, start, status=0):
    done = run("etcd-wal", "dump", "-wjson", f"--start-index={start}", folder, status=status)
    rows = map(json.loads, done.stdout.splitlines())
    return [row["request"]["put"]["key"] for row in rows if row.get("kind") == "put"]


def a_dump_from_any_index_is_the_rest_of_the_log(folder):
    wal = Wal(f"{folder}/member/wal", 1).snapshot(0, 0)
    for index in range(1, 8):
        wal.put(index, 1, f"old{index}")
    wal.put(3, 2, "new3").put(4, 2, "new4").commit(4, 2).snapshot(2, 1)
    log = ["old1", "old2", "new3", "new4"]
    for start in range(1, 9):
        expect(dumped(folder, start), log[start - 1 :], f"from {start}")


def a_dump_fails_after_a_short_segment(folder):
    wal = Wal(f"{folder}/member/wal", 1).snapshot(0, 0).put(1, 1, "a").put(2, 1, "b")
    wal.rotate(3).put(3, 1, "c").put(4, 1, "d")
    first, last = segments(folder)
    os.truncate(last, os.path.getsize(last) - 12)
    expect(dumped(folder, 1), ["a", "b", "c"])
    os.truncate(first, os.path.getsize(first) - 12)
    expect(dumped(folder, 1, status=1), ["a"])


def a_repair_leaves_a_whole_header(folder):
    """Upstream would append without one, and fail at a start from a snapshot in that segment."""
    wal = Wal(f"{folder}/member/wal", 1).snapshot(0, 0).put(1, 1, "a").commit(1, 1)
    wal.rotate(2).put(2, 1, "b")
    first, last = segments(folder)
    header = [(body[1], body[2]) for body in bodies_of(last)[:2]]  # types and checksums
    for at in (len(records(last)[0]) + 11, 11):
        overwrite(last, at, bytes([b"".join(records(last))[at] ^ 1]))
        run("etcd-wal", "repair", "--force", folder)
        expect([(body[1], body[2]) for body in bodies_of(last)], header)
        run("etcd-wal", "verify", folder)
    os.remove(last)
    crc, metadata = records(first)[:2]
    overwrite(first, len(crc) + 11, bytes([metadata[11] ^ 1]))
    before = tree(folder)
    run("etcd-wal", "repair", "--force", folder, status=3)
    expect(tree(folder), before)


def a_second_repair_writes_the_header_that_the_first_did_not(folder):
    Wal(f"{folder}/member/wal", 1).snapshot(0, 0).put(1, 1, "a").commit(1, 1).rotate(2)
    last = segments(folder)[-1]
    crc = records(last)[0]
    for left in (b"", bytes(4096), crc):
        os.truncate(last, 0)
        overwrite(last, 0, left)
        for flags, count in ((["--dry-run"], 0), ([], 1), ([], 1)):
            run("etcd-wal", "repair", folder, *flags)
            expect([body[1] for body in bodies_of(last)].count(METADATA), count)
        run("etcd-wal", "verify", folder)


def with_half_a_header(folder):
    """Returns a stopped member whose snapshots are in a segment without the metadata record, as
    after `repair --force` of release 0.3.0, and its ID. Its backup is from that segment too."""
    member = single(folder, "--snapshot-count=5")
    member.ctl("snapshot", "save", f"{folder}/backup.db")
    member.ctl("put", "key", "v")
    own = member.id
    member.stop()
    (first,) = segments(member.data)
    frames, bodies = records(first), bodies_of(first)
    at = next(i for i, b in enumerate(bodies) if b[1] == ENTRY and dict(fields(b[3]))[3] == 3)
    os.truncate(first, sum(map(len, frames[:at])))
    wal = Wal.__new__(Wal)
    wal.path, wal.crc = f"{os.path.dirname(first)}/{1:016x}-{3:016x}.wal", bodies[at - 1][2]
    wal.record(CRC, b"")
    with open(wal.path, "ab") as segment:
        segment.write(b"".join(frames[at:]))
    return member, own


def a_segment_with_half_a_header_is_opened(folder):
    member, own = with_half_a_header(folder)
    run("etcd-wal", "verify", member.data)
    utl("check", member.data)
    replay = ("--replay", member.data, "--data-dir", f"{folder}/new")
    utl("snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db", *replay)
    expect(keys(f"{folder}/new"), ["key", "old"])
    for _ in range(2):  # the first start completes the header, so a purge does no harm
        header = json.loads(member.start().ctl("put", "key", "later", "-wjson"))["header"]
        expect(header["member_id"], own)
        member.stop()
        for path in segments(member.data)[:-1]:
            os.remove(path)


def bodies_of(path):
    return [dict(fields(f[8 : 8 + int.from_bytes(f[:7], "little")])) for f in records(path)]


def upstream_gets_no_segment_without_a_header(folder):
    """It would append to it, and panic at a start from a snapshot in it."""
    member, _ = with_half_a_header(folder)
    half = segments(member.data)[-1]
    last = max(dict(fields(b[3]))[3] for b in bodies_of(half) if b[1] == ENTRY)
    for path in (half, f"{os.path.dirname(half)}/{2:016x}-{last + 1:016x}.wal"):
        open(path, "ab").close()  # a repair can also leave an empty one
        for flags, count in ((["--dry-run"], 0), ([], 1), ([], 1)):
            utl("migrate", member.data, "--to-storage=bbolt", *flags)
            expect([b[1] for b in bodies_of(path)].count(METADATA), count, path)
    expect(member.start().ctl("get", "key"), "key\nv\n")


def upstream_gets_the_header_after_a_torn_write_too(folder):
    member, _ = with_half_a_header(folder)
    path = segments(member.data)[-1]
    overwrite(path, os.path.getsize(path), max(records(path), key=len)[:-9])
    utl("migrate", member.data, "--to-storage=bbolt")
    expect([b[1] for b in bodies_of(path)].count(METADATA), 1)


def a_repair_keeps_the_entries_after_half_a_header(folder):
    member, _ = with_half_a_header(folder)
    path = segments(member.data)[-1]
    size, entry = os.path.getsize(path), max(records(path), key=len)
    overwrite(path, size, entry[:-9])
    run("etcd-wal", "repair", member.data)
    expect(os.path.getsize(path), size)


def a_wal_without_any_metadata_is_an_error(folder):
    member, _ = with_half_a_header(folder)
    os.remove(segments(member.data)[0])
    run("etcd-wal", "verify", member.data, status=3)
    status, log = member.fails()
    expect(status, 1, log)
    expect_in("--store-only", log)
    utl("snapshot", "save", f"{folder}/store.db", member.data, "--store-only")
    expect(keys(f"{folder}/store.db"), ["key", "old"])


def a_repair_says_that_the_store_is_ahead_of_it(folder):
    member = single(folder)
    member.ctl("put", "key", "applied")
    member.stop()
    with open(segments(member.data)[0], "rb") as segment:
        overwrite(segment.name, segment.read(2**20).index(b"applied"), b"A")
    expect_in("will not start", run("etcd-wal", "repair", "--force", member.data).stderr)
    member.fails()
    utl("snapshot", "save", f"{folder}/store.db", member.data, "--store-only")
    expect(keys(f"{folder}/store.db"), ["key", "old"])


def add(tap):
    add_cases(
        tap.case,
        a_wal_dir_without_a_wal_is_an_error,
        a_restored_store_is_refused_beside_the_old_wal,
        a_restored_wal_competes_with_the_old_one,
        only_an_unused_restore_is_compacted_without_its_wal,
        a_later_version_is_reported,
        a_bucket_that_the_server_cannot_convert_is_a_fault,
        an_interrupted_conversion_is_read,
        a_store_that_waits_for_its_installation_is_read,
        a_torn_batch_that_others_have_committed_is_no_fault,
        a_snapshot_whose_installation_was_cut_short_commits_nothing,
        an_interrupted_rebuild_is_read,
        a_reader_notices_a_server,
        a_tool_waits_for_a_member_that_stops,
        a_damaged_snapshot_is_not_read_in_silence,
        a_snapshot_that_upstream_has_opened_is_read,
        a_damaged_snapshot_of_upstream_is_refused,
        a_wal_dir_beside_a_store_is_not_ignored_in_silence,
        a_dump_from_any_index_is_the_rest_of_the_log,
        a_dump_fails_after_a_short_segment,
        a_repair_leaves_a_whole_header,
        a_second_repair_writes_the_header_that_the_first_did_not,
        a_segment_with_half_a_header_is_opened,
        upstream_gets_no_segment_without_a_header,
        upstream_gets_the_header_after_a_torn_write_too,
        a_repair_keeps_the_entries_after_half_a_header,
        a_wal_without_any_metadata_is_an_error,
        a_repair_says_that_the_store_is_ahead_of_it,
    )
    tap.case(
        "a restored store is refused beside an old WAL with snapshots",
        a_restored_store_is_refused_beside_the_old_wal,
        "--snapshot-count=5",
    )
