"""Every offline reader takes a directory of backups, and etcd-wal takes an archive."""
import glob
import json
import os
import re
import shutil
from pathlib import Path

from harness import expect, expect_in
from kit import add_cases, backup, flip, newest_file, restored
from tool_runs import Wal, member, put, refused, run, segments

STATUS = ("etcd-utl", "snapshot", "status")


def two_backups(folder):
    """Returns a stopped member, its backups with an archive, and the files of both backups."""
    server, backups, files = member(folder), f"{folder}/backups", []
    for value in ("older", "newer"):
        put(server, "key", value)
        backup(server, backups)
        files.append(newest_file(backups))
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    server.stop()
    return server, backups, files


def a_newer_file_of_snapshot_save_is_named_and_verified(folder):
    server, backups, (_, newest) = two_backups(folder)
    saved = f"{backups}/before-the-upgrade"
    server.start().ctl("snapshot", "save", saved)
    os.utime(shutil.copy(saved, f"{backups}/old.db"), (1, 1))
    for ignored in ("next.db.part", "before-the-upgrade.sha256"):
        Path(backups, ignored).write_text("unfinished")
    log = restored(folder, backups)[1]
    expect(re.findall(r"warning: skipping (.*): it has no manifest", log), ["before-the-upgrade"])
    expect_in(newest, log)
    expect(run("etcd-snap", "list", backups).stdout.count("no manifest"), 2)
    expect_in(f"{saved}: ok", run("etcd-snap", "verify", backups).stdout)
    os.truncate(saved, 10000)
    expect_in(f"{saved}: corrupt", run("etcd-snap", "verify", backups, status=3).stdout)
    os.remove(saved)
    os.utime(f"{backups}/old.db")  # as after a copy that does not keep the times
    os.truncate(newest, 100)
    refused(1, newest, *STATUS, backups)
    os.truncate(f"{backups}/old.db", 0)
    expect_in("old.db: corrupt", run("etcd-snap", "verify", backups, status=3).stdout)


def each_reader_names_the_backup_that_it_takes(folder):
    _, backups, (older, newer) = two_backups(folder)
    for command, rest in ((STATUS, ()), (("etcd-utl", "get"), ("key",)),
                          (("etcd-utl", "export"), ()), (("etcd-utl", "du"), ()),
                          (("etcd-utl", "hashkv"), ()), (("etcd-utl", "diff"), (newer,)),
                          (("etcd-ctl", "diff"), (newer,))):
        done = run(*command, backups, *rest)
        expect_in(f"reading the backup {newer}", done.stderr)
        expect(done.stdout, run(*command, newer, *rest).stdout, command)
    for command in (("dump",), ("extract", "-o", f"{folder}/db")):
        expect_in(newer, run("etcd-snap", *command, backups).stderr)
    expect_in(newer, run("etcd-utl", "check", backups).stdout)
    refused(1, "--wal-dir needs a data directory", "etcd-utl", "export", backups,
            f"--wal-dir={backups}/wal")
    refused(1, "is a WAL archive", "etcd-utl", "check", f"{backups}/wal")
    listed = run("etcd-snap", "verify", *sorted(glob.glob(f"{backups}/*"))).stdout
    expect(listed.count(": ok"), 5, listed)
    restore = ("etcd-utl", "snapshot", "restore", backups, f"--replay={backups}/wal", "--dry-run",
               "--to-revision=2", f"--data-dir={folder}/restored")
    expect_in("after the target", run(*restore).stderr)
    expect("after the target" in run(*restore, "--quiet").stderr, False)

    flip(newer)
    done = run("etcd-utl", "get", backups, "key")
    expect((done.stdout, older in done.stderr), ("key\nolder\n", True))
    expect_in("skipping", done.stderr)
    manifest = newer.replace(".db.zst", ".json")
    expect_in("corrupt", run("etcd-snap", "verify", manifest, status=3).stdout)
    for _ in ("damaged", "missing"):
        refused(1, newer, *STATUS, backups)
        expect_in(newer, run("etcd-utl", "check", backups, status=3).stdout)
        if os.path.exists(newer):
            os.unlink(newer)


def a_member_among_backups_is_refused(folder):
    server, backups, _ = two_backups(folder)
    plain = f"{folder}/plain"
    os.mkdir(plain)
    run("etcd-utl", "snapshot", "save", f"{plain}/monday", server.data)
    refused(1, "name a file", *STATUS, plain)
    for mixed in (backups, plain):
        shutil.copytree(f"{server.data}/member", f"{mixed}/member")
        for command in (STATUS, ("etcd-utl", "check"), ("etcd-utl", "export"),
                        ("etcd-utl", "compact", "--rev=2"), ("etcd-utl", "snapshot", "restore")):
            refused(1, f"name {mixed}/member", *command, mixed)
        run(*STATUS, f"{mixed}/member")
        run(*STATUS, "--data-dir", mixed)


def status_fails_for_a_wrong_checksum(folder):
    server, saved = member(folder), f"{folder}/saved.db"
    server.ctl("snapshot", "save", saved)
    flip(saved, -1)
    refused(1, "checksum mismatch", *STATUS, saved)
    refused(1, "checksum mismatch", "etcd-utl", "hashkv", saved)
    os.truncate(saved, os.path.getsize(saved) - 32)
    run(*STATUS, saved)


def etcd_wal_reads_a_pruned_archive(folder):
    wal, archive = Wal(f"{folder}/wal", 1), f"{folder}/backups/wal"
    wal.snapshot(0, 0).put(1, 1, "a").put(2, 1, "b").commit(2, 1)
    wal.rotate(3).commit(2, 1).put(3, 1, "c").put(4, 1, "d").commit(4, 1)
    run("etcd-wal", "archive", wal.folder, archive)
    os.unlink(segments(archive)[0])
    for path in (archive, f"{folder}/backups"):
        for command in ("verify", "stat", "tail"):
            expect("store" in run("etcd-wal", command, path).stderr, False, command)
        _, *entries = map(json.loads, run("etcd-wal", "dump", "-w=json", path).stdout.splitlines())
        expect([entry["index"] for entry in entries], [3, 4])


def add(tap):
    add_cases(tap, "reading",
              [each_reader_names_the_backup_that_it_takes, a_member_among_backups_is_refused,
               status_fails_for_a_wrong_checksum, etcd_wal_reads_a_pruned_archive,
               a_newer_file_of_snapshot_save_is_named_and_verified])
