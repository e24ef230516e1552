"""Reading backups: compressed files, directories, and restores to a time."""
import datetime
import os
import shutil
import subprocess
import time
from pathlib import Path

from cluster import Cluster
from harness import BIN, expect, expect_in, until
from kit import add_cases, backup, flip, newest_file, restored
from tool_runs import Background, member, put, refused, run


def every_tool_reads_a_compressed_file(folder):
    server, backups, plain = member(folder), f"{folder}/backups", f"{folder}/plain.db"
    put(server, "key")
    backup(server, backups)
    packed = newest_file(backups)
    subprocess.run(["zstd", "-q", "-d", packed, "-o", plain], check=True)
    for program, *command in (("etcd-ctl", "snapshot", "status"), ("etcd-utl", "export"),
                              ("etcd-snap", "hashkv")):
        expected = run(program, *command, plain).stdout
        expect(run(program, *command, packed).stdout, expected)
        with open(packed, "rb") as file:
            expect(run(program, *command, "-", stdin=file).stdout, expected)
    with open(packed, "rb") as file:
        expect(restored(folder, "-", stdin=file)[0], {"key": "v"})
    content = Path(packed).read_bytes()
    refused(1, "decompress it first", "etcd-utl", "compact", packed, "--rev", "2")
    expect(Path(packed).read_bytes(), content)
    Path(f"{folder}/cut.zst").write_bytes(content[:-2])
    refused(1, "it is truncated", "etcd-utl", "snapshot", "restore", f"{folder}/cut.zst",
            "--data-dir", f"{folder}/none")
    run("etcd-snap", "verify", f"{folder}/cut.zst", status=3)


def a_directory_stands_for_its_newest_intact_backup(folder):
    server, backups = member(folder), f"{folder}/backups"
    for value in "123":
        revision = put(server, "key", value)
        backup(server, backups)
    expect(restored(folder, backups)[0], {"key": "3"})
    keys, log = restored(folder, backups, "--replay", server.data, "--to-revision", revision - 1)
    expect((keys, "-000002.db.zst" in log), ({"key": "2"}, True))
    expect(len(run("etcd-snap", "list", backups, "-w", "json").stdout.splitlines()), 3)
    expect(run("etcd-snap", "verify", backups).stdout.count(": ok\n"), 3)
    flip(newest_file(backups))
    expect_in("SHA-256 differs", run("etcd-snap", "verify", backups, status=3).stdout)
    keys, log = restored(folder, backups)
    expect((keys, "warning: skipping" in log), ({"key": "2"}, True))
    os.mkdir(f"{folder}/fetched")
    shutil.move(newest_file(backups), f"{folder}/fetched")
    run("etcd-snap", "verify", f"{folder}/fetched", status=3)
    expect_in("the file is missing", run("etcd-snap", "verify", backups, status=2).stdout)
    restore = ("etcd-utl", "snapshot", "restore", "--data-dir", f"{folder}/none")
    refused(1, "no intact backup", *restore, backups, "--replay", server.data, "--to-revision", 1)
    os.makedirs(f"{backups}/member")
    refused(1, "has both backups and a member's data", *restore, backups)


def what_is_skipped_is_named(folder):
    server, backups = member(folder), f"{folder}/backups"
    for value in "123":
        put(server, "key", value)
        backup(server, backups)
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    os.remove(newest_file(backups).replace(".db.zst", ".json"))
    log = restored(folder, backups, "--replay", f"{backups}/wal", "--to-revision=2")[1]
    expect_in("-000002.db.zst: it is after the target", log)
    expect_in("-000003.db.zst: it has no manifest", log)
    expect_in("skipping 1 later entries", restored(folder, backups)[1])
    backup(member(folder, "other"), backups, status=9)
    expect_in("-000004.db.zst: it is of another lineage, whose", restored(folder, backups)[1])


def two_clusters_in_one_directory_need_a_choice(folder):
    one, two, backups = member(folder), member(folder, "two"), f"{folder}/backups"
    for server in (one, two, one):
        backup(server, backups)
    log = refused(1, "either may be the current one", "etcd-utl", "snapshot", "restore", backups,
                  "--all", "--output-dir", "a b", cwd=folder).stderr
    expect(log.count(".db.zst --all --output-dir 'a b'\n"), 2, log)


def an_alarm_is_reported(folder):
    server, backups = member(folder, "default", "--quota-backend-bytes=1"), f"{folder}/backups"
    until(lambda: server.ctl("put", "k", "v", check=False) and server.ctl("alarm", "list"),
          "NOSPACE")
    backup(server, backups)
    expect_in("warning: the data has a NOSPACE alarm", restored(folder, backups)[1])


def the_store_can_be_upstreams(folder):
    """Upstream's server starts on it in the model's stories."""
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key")
    backup(server, backups)
    for storage, magic, hints in (("lmdb", "dec0efbe", 1), ("bbolt", "edda0ced", 0)):
        keys, log = restored(folder, backups, "--to-storage", storage)
        store = Path(f"{folder}/restored/member/snap/db").read_bytes()
        expect((keys, store[16:20].hex(), log.count("--to-storage bbolt")),
               ({"key": "v"}, magic, hints))
    refused(128, "must be bbolt or lmdb", "etcd-utl", "snapshot", "restore", backups,
            "--to-storage=", cwd=folder)


def await_next_millisecond():
    """Backups and archives record whole milliseconds."""
    start_ms = time.time_ns() // 1_000_000
    until(lambda: time.time_ns() // 1_000_000 > start_ms + 1, "the clock advances", pause_s=0.001)


def now():
    """Returns a time that differs from those of the events before and after it."""
    await_next_millisecond()
    zone = datetime.timezone(datetime.timedelta(hours=5, minutes=30))
    moment = datetime.datetime.now(zone).isoformat()
    await_next_millisecond()
    return moment


def a_time_restores_nothing_that_came_after_it(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"
    backup(server, backups)
    moments = [now()]
    for value in "12":
        put(server, "key", value)
        run("etcd-wal", "archive", server.data, archive)
        moments.append(now())
    backup(server, backups)
    flags = ("--replay", archive, "--to-time")
    keys, log = restored(folder, backups, *flags, moments[1])
    expect((keys, "may lack those of the" in log), ({"key": "1"}, True), log)
    keys, log = restored(folder, backups, *flags, moments[2])
    expect((keys, "is the end of the archive" in log), ({"key": "2"}, True), log)
    restore = ("etcd-utl", "snapshot", "restore", backups, "--data-dir", f"{folder}/none")
    refused(1, "begin at", *restore, *flags, moments[0])
    refused(1, "has no times", *restore, "--replay", server.data, "--to-time", moments[1])
    refused(128, "and a zone", *restore, *flags, "2020-01-01 12:00:00")
    refused(128, "in the future", *restore, *flags, "2999-01-01T12:00:00Z")
    refused(128, "needs --replay", *restore, "--to-time", moments[1])


def the_last_write_of_an_idle_cluster_reaches_every_archive(folder):
    cluster, backups = Cluster(folder).start(), f"{folder}/backups"
    backup(cluster, backups)
    for server in cluster.members:
        Background("etcd-wal", "archive", "--follow", server.data, f"{server.folder}/archive")
    cluster.leader().insist("put", "key", "last")

    def restores(server):
        return subprocess.run([f"{BIN}/etcd-utl", "snapshot", "restore", backups, "--dry-run",
                               "--replay", f"{server.folder}/archive", "--to-revision=2",
                               "--data-dir", f"{folder}/none"], capture_output=True,
                              check=False).returncode == 0
    until(lambda: all(map(restores, cluster.members)), "the archives have it", pause_s=0.2)


def add(tap):
    add_cases(tap, "restoring",
              [every_tool_reads_a_compressed_file, a_directory_stands_for_its_newest_intact_backup,
               what_is_skipped_is_named, two_clusters_in_one_directory_need_a_choice,
               an_alarm_is_reported, the_store_can_be_upstreams,
               a_time_restores_nothing_that_came_after_it,
               the_last_write_of_an_idle_cluster_reaches_every_archive])
