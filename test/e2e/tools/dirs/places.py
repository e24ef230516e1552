"""A member's files under other names: behind links, and set aside by an installation."""

import glob
import os
import shutil

from harness import expect, expect_in, tree, until
from kit import add_cases, db, keys, single, utl
from raw import fields
from tool_runs import SNAPSHOT, records, refused, run, segments


def move_behind_link(path, volume):
    shutil.move(path, volume)
    os.symlink(volume, path)


def a_store_behind_a_link_is_still_a_members(folder):
    member = single(folder)
    member.stop()
    move_behind_link(f"{member.data}/member/snap", f"{folder}/volume")
    os.symlink(f"{folder}/volume/db", f"{folder}/alias")

    def expect_refusals():
        before = tree(f"{folder}/volume")
        for path in (f"{folder}/volume/db", f"{folder}/alias"):
            refused(1, "name its data directory", "etcd-utl", "compact", path, "--rev=5")
        expect(tree(f"{folder}/volume") == before, True, "the store is as it was")

    expect_refusals()
    utl("compact", db(member), "--rev=4")
    utl("migrate", member.data, "--to-storage=bbolt")  # upstream has only .snap files there
    expect_refusals()
    os.mkdir(f"{folder}/elsewhere")
    shutil.copy(db(member), f"{folder}/elsewhere/monday.snap")
    for copy in (f"{folder}/elsewhere/db", f"{folder}/volume/copy"):
        shutil.copy(db(member), copy)
        refused(1, "snapshot save NEW", "etcd-utl", "compact", copy, "--rev=5")
        utl("snapshot", "save", f"{copy}.db", copy)
        utl("compact", f"{copy}.db", "--rev=5")
    utl("migrate", member.data, "--to-storage=lmdb")
    shutil.move(db(member), f"{folder}/elsewhere/store")  # nothing beside it shows its member
    os.symlink(f"{folder}/elsewhere/store", db(member))
    refused(1, "name its data directory", "etcd-utl", "compact", f"{folder}/elsewhere/store",
            "--rev=5")


def a_wal_without_its_store_gets_advice(folder):
    member = single(folder)
    member.stop()
    os.unlink(db(member))
    refused(1, "start and stop the member once", "etcd-utl", "export", member.data)
    member.start().stop()
    utl("export", member.data)


def a_member_behind_a_link_gets_its_wal_applied(folder):
    member = single(folder)
    member.ctl("put", "last", "1")
    member.kill()
    move_behind_link(f"{member.data}/member", f"{folder}/volume")
    utl("compact", f"{folder}/volume/snap/db", "--rev=12")
    expect(len(glob.glob(f"{member.data}/member/snap/*.snap")), 1, "snapshots of the change")
    expect(member.start().ctl("get", "last"), "last\n1\n")


def replaced_data_opens_like_a_directory(folder, linked=None, wal_dir=False):
    flags = ("--wal-dir", f"{folder}/wal") * wal_dir
    member = single(folder, *flags)
    member.ctl("snapshot", "save", f"{folder}/s.db")
    member.ctl("put", "last", "1")
    member.kill()
    if linked is not None:
        move_behind_link(f"{member.data}/member/{linked}".rstrip("/"), f"{folder}/volume")
    utl("snapshot", "restore", f"{folder}/s.db", f"--data-dir={folder}/new", "--bump-revision=auto")
    utl("snapshot", "install", f"{folder}/new", "--data-dir", member.data, *flags)
    old = (f"{folder}/volume" if linked == "" else member.data) + "/member.replaced.1"
    expect((keys(old, *flags), keys(member.data, *flags)), (["last", "old"], ["old"]))
    expect_in("together", utl("check", old, *flags).stdout)
    expect_in('key:"last"', run("etcd-wal", "dump", old, *flags).stdout)
    expect_in("db", run("etcd-snap", "list", old).stdout)
    run("etcd-snap", "verify", old)
    utl("snapshot", "save", f"{folder}/old.db", old, *flags)
    expect(keys(f"{folder}/old.db"), ["last", "old"])
    if wal_dir:
        expect(keys(f"{old}/snap/db", *flags), ["last", "old"])
        expect_in("together", utl("check", f"{old}/snap/db", *flags).stdout)
        refused(1, "--wal-dir needs a data directory", "etcd-utl", "export", db(member), *flags)
        shutil.move(f"{folder}/wal/wal.replaced.1", folder)
        expect(keys(old, f"--wal-dir={folder}/wal.replaced.1"), ["last", "old"])
        missing = f"no WAL found in {folder}/wal/wal.replaced.1"
        refused(1, missing, "etcd-utl", "export", old, *flags)
        refused(2, "wal.replaced.1", "etcd-wal", "verify", old, *flags)
    else:
        run("etcd-wal", "verify", old)
        replay = ("snapshot", "restore", "--bump-revision=0", f"{folder}/s.db", "--replay", old)
        utl(*replay, "--data-dir", f"{folder}/replayed")
        expect(keys(f"{folder}/replayed"), ["last", "old"])


def another_directory_called_snap_hides_no_file(folder):
    os.makedirs(f"{folder}/home/snap/lxd")
    single(folder).ctl("snapshot", "save", f"{folder}/home/db")
    for command in ("list", "verify"):
        expect_in("db", run("etcd-snap", command, f"{folder}/home").stdout)


def a_snap_file_without_its_record_is_not_dumped_from(folder):
    member = single(folder, "--snapshot-count=20")
    for wanted in (1, 2):
        until(lambda n=wanted: member.ctl("put", "k", "v") and snaps(member) >= n, "a .snap file")
    member.stop()
    segment = segments(member.data)[0]
    frames = records(segment)
    at = [number for number, frame in enumerate(frames) if kind_of(frame) == SNAPSHOT]
    for end, start in ((at[-1], "index="), (at[1], "Snapshot:\nempty")):
        os.truncate(segment, sum(map(len, frames[:end])))
        done = run("etcd-wal", "dump", member.data)
        expect_in("the WAL has no committed record of it", done.stderr)
        expect_in(start, done.stdout)
        expect_in('key:"k"', done.stdout)


def kind_of(frame):
    return dict(fields(frame[8 : 8 + int.from_bytes(frame[:7], "little")]))[1]


def snaps(member):
    return len(glob.glob(f"{member.data}/member/snap/*.snap"))


def add(tap):
    add_cases(
        tap.case,
        a_store_behind_a_link_is_still_a_members,
        a_wal_without_its_store_gets_advice,
        a_member_behind_a_link_gets_its_wal_applied,
        replaced_data_opens_like_a_directory,
        another_directory_called_snap_hides_no_file,
        a_snap_file_without_its_record_is_not_dumped_from,
    )
    name, case = "replaced data opens like a directory", replaced_data_opens_like_a_directory
    tap.case(f"{name}: --wal-dir", case, None, True)
    for part in ("", "snap", "wal"):
        tap.long_case(f"{name}: linked member/{part}", case, part)
