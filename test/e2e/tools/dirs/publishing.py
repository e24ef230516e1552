"""Every command that writes a store reads it back, and a faulty writer leaves the old data."""

import glob
import os
import shutil
import subprocess
from pathlib import Path

from builds import BUILD
from disks import needs_root
from harness import BIN, PATIENCE, Member, expect, expect_in, tree
from kit import NEVER_COMMITS, add_cases, db, exported, is_bbolt, single, utl
from tool_runs import refused, without_privilege
from v2_api import Client, start_34

NOT_AS_MEANT = "does not read back as it was meant"


def garbling(path, text="consistent_index"):
    shim = f"{BUILD}/test/e2e/tools/dirs/garble.so"
    return {"LD_PRELOAD": shim, "GARBLE_PATH": path, "GARBLE_TEXT": text}


def expect_rejected(path, *words):
    refused(1, NOT_AS_MEANT, "etcd-utl", *words, env={**os.environ, **garbling(path)})


def stores(data):
    return {name: content for name, content in tree(data).items() if "db-lock" not in name}


def each_copy_of_a_store_is_checked(folder):
    member = single(folder)
    member.stop()
    data = member.data
    for storage, other, writers in (
        ("lmdb", "bbolt", [("defrag", "--store-compression=none")]),
        ("bbolt", "lmdb", [("migrate", "--target-version=3.6")]),
    ):
        utl("migrate", data, "--to-storage", storage)
        before = stores(data)
        for words in (("defrag",), ("compact", "--rev=5"), ("migrate", "--to-storage", other)):
            writers.append(words)
        for words in writers:
            expect_rejected("/db.tmp.", *words, data)
            expect(stores(data) == before, True, f"{words} leaves {storage} as it was")


def a_start_checks_its_conversion(folder):
    member = single(folder)
    member.stop()
    utl("migrate", member.data, "--to-storage=bbolt")
    member.env = garbling("/db.tmp.")
    expect_in(NOT_AS_MEANT, member.fails()[1])
    expect((is_bbolt(db(member)), glob.glob(f"{db(member)}.*")), (True, []))
    member.env = {}
    expect(member.start().ctl("get", "old"), "old\n9\n")


def a_version_that_is_set_in_place_is_taken_back(folder):
    member = single(folder)
    member.stop()
    status = utl("snapshot", "status", member.data).stdout
    expect_rejected("/snap/db", "migrate", member.data, "--target-version=3.6")
    utl("check", member.data)
    expect(utl("snapshot", "status", member.data).stdout, status)
    expect(member.start().ctl("get", "old"), "old\n9\n")


def both_steps_of_a_change_are_checked(folder):
    member = single(folder)
    member.ctl("put", "last", "1")
    member.kill()
    whole = exported(member.data)
    lower = ("migrate", "--target-version=3.6", "--to-storage=bbolt")
    for step, words in (
        ("apply", ("compact", "--rev=5")),
        ("compact", ("compact", "--rev=5")),
        ("migrate", lower),
    ):
        expect_rejected(f"/db.tmp.{step}", *words, member.data)
        expect((exported(member.data), glob.glob(f"{db(member)}.*")), (whole, []), step)
    expect(member.start().ctl("get", "old", "--rev=2"), "old\n0\n")


def a_snapshot_and_its_restores_are_checked(folder):
    member, snapshot = single(folder), f"{folder}/s.db"
    member.ctl("snapshot", "save", snapshot)
    shutil.copy(snapshot, f"{folder}/before")
    expect_rejected("/s.db.tmp.", "compact", snapshot, "--rev=5")
    with open(snapshot, "rb") as now, open(f"{folder}/before", "rb") as before:
        expect(now.read() == before.read(), True, "the snapshot is as it was")
    for storage in ("lmdb", "bbolt"):
        words = ("snapshot", "restore", "--bump-revision=0", snapshot, f"--data-dir={folder}/new")
        expect_rejected("/snap/db", *words, "--to-storage", storage)
        expect(os.path.exists(f"{folder}/new"), False)


def an_import_is_checked(folder):
    member = start_34(folder)
    Client(member).put("/old", "1")
    member.stop()
    expect_rejected("/out.db", "import-v2", member.data, f"--output={folder}/out.db")
    expect(os.path.exists(f"{folder}/out.db"), False)
    expect_rejected("/db.tmp.import", "import-v2", member.data)
    expect_in("Imported 1 of 1", utl("import-v2", member.data).stdout)


def a_snapshot_is_saved_into_a_drop_box(folder):
    """Such a directory cannot be opened, and so cannot be synced."""
    member = Member(folder).start()
    os.mkdir(f"{folder}/box", 0o300)
    done = without_privilege("etcd-ctl", f"--endpoints={member.endpoint}", *PATIENCE, "snapshot",
                             "save", f"{folder}/box/backup.db")
    os.chmod(f"{folder}/box", 0o700)
    expect((done.returncode, os.listdir(f"{folder}/box")), (0, ["backup.db"]), done.stderr)


def a_change_that_may_not_keep_the_owner_fails(folder):
    def without_chown(*words):
        return subprocess.run(["setpriv", "--bounding-set=-chown", f"{BIN}/etcd-utl", *words],
                              capture_output=True, text=True, check=False)

    def owners():
        return {path.stat().st_uid for path in Path(data, "member").rglob("*")}

    needs_root()
    member = single(folder)
    member.stop()
    data = member.data
    utl("snapshot", "restore", data, f"--data-dir={folder}/new")
    subprocess.run(["chown", "-R", "4321", data], check=True)
    before = stores(data)
    for words in (("defrag", data), ("compact", "--rev=5", data),
                  ("migrate", "--to-storage=bbolt", data),
                  ("migrate", "--to-storage=bbolt", "--target-version=3.6", data),
                  ("snapshot", "install", f"{folder}/new", f"--data-dir={data}", "--name=default")):
        done = without_chown(*words)
        expect((done.returncode, "run the command as that owner" in done.stderr), (1, True), done)
        expect((stores(data) == before, owners()), (True, {4321}), words)
    os.remove(f"{db(member)}-lock")
    in_place = without_chown("migrate", "--target-version=3.6", data)
    expect((in_place.returncode, owners()), (0, {4321}), in_place)


def a_directory_of_34_gets_no_storage_version(folder):
    """3.6 panics on it. The entries of a killed member must not make its store look like 3.5's."""
    member = start_34(folder, NEVER_COMMITS)
    member.stop()
    member.start().ctl("put", "last", "1")
    member.kill()
    before = stores(member.data)
    words = ("etcd-utl", "migrate", member.data, "--target-version=3.6")
    for flags in ((), ("--to-storage=bbolt",)):
        refused(1, "missing term information", *words, *flags)
    expect(stores(member.data) == before, True)
    utl("compact", member.data, "--rev=2")
    refused(1, "a cluster of etcd 3.4 or older", *words)


def add(tap):
    add_cases(
        tap.case,
        each_copy_of_a_store_is_checked,
        a_start_checks_its_conversion,
        a_version_that_is_set_in_place_is_taken_back,
        both_steps_of_a_change_are_checked,
        a_snapshot_and_its_restores_are_checked,
        an_import_is_checked,
        a_snapshot_is_saved_into_a_drop_box,
        a_change_that_may_not_keep_the_owner_fails,
        a_directory_of_34_gets_no_storage_version,
    )
