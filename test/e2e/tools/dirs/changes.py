"""Commands that change a member's store outside its log."""

import fcntl
import glob
import os
import shutil

from cluster import Cluster, upstream
from disks import copy_tree
from handover import go_on
from harness import expect, expect_in, tree, until
from kit import FLAGS, add_cases, db, exported, is_bbolt, keys, put_after_reading, single, utl
from tool_runs import (
    last_entry,
    overwrite,
    records,
    refused,
    reopen_wal,
    run,
    segments,
    set_commit,
    without_privilege,
)

OUT_OF_RANGE = 11


def compact_keeps_an_acknowledged_put(folder):
    member = single(folder)
    for number, (path, options) in enumerate(
        ((member.data, {}), ("db", {"cwd": os.path.dirname(db(member))}))
    ):
        expect(put_after_reading(member, 6 + 2 * number, f"put{number}"), 0)
        member.kill()
        utl("compact", path, "--rev", 8 + 2 * number, **options)
        expect(member.start().ctl("get", f"put{number}"), f"put{number}\nv\n")
    member.kill()
    utl("compact", member.data, "--rev", 13)


def compact_needs_the_wal(folder):
    wal = f"{folder}/wal"
    member = single(folder, "--wal-dir", wal)
    put_after_reading(member, 3, "put")
    member.kill()
    before = tree(folder)
    refused(1, "--wal-dir", "etcd-utl", "compact", member.data, "--rev", 8)
    utl("compact", member.data, "--rev", 12, "--wal-dir", wal, "--dry-run")
    expect(tree(folder), before)
    utl("compact", member.data, "--rev", 12, "--wal-dir", wal)
    expect(member.start().ctl("get", "put"), "put\nv\n")


def compact_counts_a_member_that_only_the_wal_has(folder):
    member = single(folder)
    member.cluster.add(learner=True)
    member.kill()
    refused(1, "start and stop the member once", "etcd-utl", "compact", member.data, "--rev", 8)
    member.start().stop()
    refused(1, "a cluster of 2 members", "etcd-utl", "compact", member.data, "--rev", 8)


def joiners_get_the_compaction(folder, program=None):
    member = single(folder)
    member.stop()
    utl("compact", member.data, "--rev", 8)
    if program:
        utl("migrate", "--data-dir", member.data, "--to-storage=bbolt")
        member.program = program()
    cluster = member.start().cluster
    cluster.add().start()
    expect(put_after_reading(member, 3, "refused"), OUT_OF_RANGE)
    expect(put_after_reading(cluster[1], 3, "refused"), OUT_OF_RANGE)
    cluster.expect_equal_hashes()
    if program:
        go_on(cluster, program())


def a_rebuild_does_not_undo_a_compaction(folder):
    member = single(folder)
    member.stop()
    utl("compact", member.data, "--rev", 8)
    expect(put_after_reading(member.start(), 3, "refused"), OUT_OF_RANGE)
    member.stop()
    for storage in ("bbolt", "lmdb"):
        utl("migrate", "--data-dir", member.data, "--to-storage", storage)
    os.unlink(db(member))
    expect_in("not complete enough to rebuild", member.fails()[1])
    deep = os.path.join(folder, *["d" * 100] * 4)
    os.renames(member.data, deep)
    member.data = deep
    expect_in("in recovery.md", member.fails()[1], "the end of the advice, after a long path")


def a_replay_repeats_a_compaction(folder):
    member = single(folder)
    member.ctl("snapshot", "save", f"{folder}/early.db")
    member.ctl("put", "a", "1")
    member.stop()
    for name, revision in (("before", 5), ("between", 8)):
        utl("snapshot", "save", f"{folder}/{name}.db", member.data)
        utl("compact", member.data, "--rev", revision)
    utl("snapshot", "save", f"{folder}/after.db", member.data)
    expect(put_after_reading(member.start(), 7, "refused"), OUT_OF_RANGE)
    expect(put_after_reading(member, 8, "taken"), 0)
    member.kill()
    for name in ("early", "before", "between", "after"):
        words = (f"{folder}/{name}.db", "--replay", member.data, "--data-dir", f"{folder}/{name}")
        said = utl("snapshot", "restore", "--bump-revision=0", *words).stderr
        expect(keys(f"{folder}/{name}"), ["a", "old", "taken"], name)
        expect(utl("hashkv", f"{folder}/{name}").stdout, utl("hashkv", member.data).stdout, name)
        expect("offline compaction at revision 8" in said, name != "after", said)
    words = (f"{folder}/early.db", "--replay", member.data, "--data-dir", f"{folder}/point")
    utl("snapshot", "restore", "--bump-revision=0", *words, "--to-revision=12")
    expect(utl("get", f"{folder}/point", "old", "--rev=2").stdout, "old\n0\n")


def a_version_that_stays_needs_no_write_access(folder):
    member = single(folder)
    member.stop()
    os.chmod(db(member), 0o400)
    before = tree(member.data)
    for version, status, text in (("3.7", 0, "up-to-date"), ("3.6", 1, "permission denied")):
        done = without_privilege("etcd-utl", "migrate", member.data, f"--target-version={version}")
        expect(done.returncode, status, done.stderr)
        expect_in(text, done.stderr)
    expect(tree(member.data), before)


def a_store_without_write_access_is_locked(folder):
    """A shared lock passes the check for a server, and stops only a tool that takes the lock."""
    member = single(folder)
    member.kill()
    os.chmod(db(member), 0o400)
    before = tree(member.data)
    with open(db(member), "rb") as store:
        fcntl.flock(store, fcntl.LOCK_SH)
        for flag in ("--target-version=3.6", "--to-storage=bbolt"):
            done = without_privilege("etcd-utl", "migrate", member.data, flag)
            expect((done.returncode, "is in use" in done.stderr), (1, True), done.stderr)
    expect(tree(member.data), before)


def lowering_the_version_applies_the_wal(folder, program=None):
    member = single(folder)
    expect(put_after_reading(member, 99, "refused"), OUT_OF_RANGE)
    member.ctl("put", "last", "1")
    member.kill()
    whole, copy = exported(member.data), f"{folder}/copy"
    copy_tree(member.data, copy)
    utl("migrate", "--data-dir", copy, "--target-version=3.6")
    utl("migrate", "--data-dir", member.data, "--target-version=3.6", "--to-storage=bbolt")
    for data in (copy, member.data):
        expect(exported(data, "--store-only"), whole)
    member.program = program() if program else member.program
    expect(member.start().ctl("get", "", "--prefix", "--keys-only").split(), ["last", "old"])
    if program:
        go_on(member.cluster, program())


def a_downgrade_without_its_snapshot_gets_one(folder):
    member = single(folder)
    shutil.copy(db(member), f"{folder}/before")
    until(lambda: member.ctl("downgrade", "enable", "3.6", check=False).returncode == 0, "enabled",
          pause_s=0.2)
    until(lambda: '"etcdcluster":"3.6.0"' in member.http("/version")[2], "the lower version",
          pause_s=0.05)
    member.kill()
    frames = records(segments(member.data)[0])
    last = max(at for at, frame in enumerate(frames) if b"3.6.0" in frame)
    os.truncate(segments(member.data)[0], sum(map(len, frames[: last + 1])))
    shutil.copy(f"{folder}/before", db(member))
    utl("migrate", member.data, "--to-storage=bbolt", "--target-version=3.6")
    expect("cluster_version_set" in run("etcd-wal", "dump", member.data).stdout, False)


def a_directory_is_an_argument_or_a_flag(folder):
    member = single(folder)
    member.stop()
    for command, rest in (
        (["check"], []),
        (["hashkv"], []),
        (["snapshot", "status"], []),
        (["get"], ["old"]),
        (["export"], []),
        (["du"], []),
        (["compact"], ["--rev=5", "--dry-run"]),
        (["snapshot", "save", f"{folder}/s.db"], []),
        (["defrag"], []),
        (["migrate"], ["--target-version=3.7"]),
        (["migrate"], ["--to-storage=lmdb"]),
        (["import-v2"], []),
    ):
        as_flag = utl(*command, "--data-dir", member.data, *rest).stdout
        expect(utl(*command, member.data, *rest).stdout, as_flag, command)
    refused(1, "accepts 1 arg", "etcd-utl", "check", member.data, "--data-dir", folder)


def migrate_records_what_a_sole_voter_has_committed(folder):
    """Upstream's --force-new-cluster drops the entries after the commit index."""
    member = single(folder)
    member.insist("put", "last", "1")
    member.kill()
    last = last_entry(member.data)[0]
    set_commit(member.data, last - 1)
    utl("migrate", "--data-dir", member.data, "--to-storage=bbolt")
    expect(reopen_wal(member.data)[1][3], last)


def migrate_sees_a_password_in_the_wal(folder):
    member = single(folder, "--auth-password-hash=argon2id")
    member.ctl("user", "add", "late:secret")
    member.kill()
    words = ("migrate", "--data-dir", member.data, "--to-storage=bbolt")
    before = tree(member.data)
    refused(1, 'user "late" has a password', "etcd-utl", *words)
    os.rename(f"{member.data}/member/wal", f"{folder}/wal")
    expect_in("only the store is checked", utl(*words, "--dry-run").stderr)
    os.rename(f"{folder}/wal", f"{member.data}/member/wal")
    expect(tree(member.data), before)
    member.start().stop()
    member.start().ctl("user", "delete", "late")
    member.kill()
    utl(*words)


def some_commands_work_without_the_entries(folder):
    member = single(folder)
    member.ctl("put", "last", "1")
    member.kill()
    place, no_room = ("--data-dir", member.data), {**os.environ, "TMPDIR": f"{folder}/absent"}
    lower = ("migrate", *place, "--to-storage=bbolt", "--target-version=3.6")
    before = tree(member.data)
    for words in (lower, ("compact", member.data, "--rev", 8)):
        refused(1, "set TMPDIR", "etcd-utl", *words, env=no_room)
    expect(tree(member.data), before)
    utl("defrag", *place, env=no_room)
    expect_in("warning:", utl("migrate", *place, "--to-storage=bbolt", env=no_room).stderr)
    expect_in("warning:", utl(*lower, "--force", env=no_room).stderr)
    expect((keys(db(member)), keys(member.data)), (["old"], ["last", "old"]))


def a_diverged_member_is_not_handed_over(folder):
    member = single(folder)
    member.stop()
    with open(f"{member.data}/member/diverged", "w") as mark:
        mark.write("data\n")
    expect_in("marked as diverged", utl("check", member.data, status=3).stdout)
    saved = utl("snapshot", "save", f"{folder}/s.db", "--data-dir", member.data)
    expect_in("marked as diverged", saved.stderr)
    expect(keys(f"{folder}/s.db"), ["old"])
    words = ("migrate", "--data-dir", member.data, "--to-storage=bbolt")
    refused(1, "marked as diverged", "etcd-utl", *words)
    expect(is_bbolt(db(member)), False)
    expect_in("marked as diverged", utl(*words, "--force").stderr)
    expect(is_bbolt(db(member)), True)


def repair_knows_the_voters_after_the_damage(folder):
    cluster = Cluster(folder, *FLAGS).start()
    cluster[0].insist("put", "a", "1")
    cluster[0].stop()
    data, segment = cluster[0].data, segments(cluster[0].data)[0]
    with open(segment, "rb") as file:
        first_member = file.read(4096).index(b"peerURLs")
    overwrite(segment, first_member, b"PEER")
    os.rename(db(cluster[0]), f"{folder}/db")
    refused(3, "other voters", "etcd-wal", "repair", "--force", data)
    os.rename(f"{folder}/db", db(cluster[0]))
    overwrite(segment, first_member, bytes(4096))
    refused(3, "other voters", "etcd-wal", "repair", "--force", data)
    expect(glob.glob(f"{segment}.broken"), [])


def extract_keeps_the_kind_of_the_store(folder):
    member = single(folder)
    member.ctl("put", "last", "1")
    member.kill()
    utl("migrate", "--data-dir", member.data, "--to-storage=bbolt")
    run("etcd-snap", "extract", member.data, "-o", f"{folder}/out")
    expect((is_bbolt(f"{folder}/out"), keys(f"{folder}/out")), (True, ["last", "old"]))


def a_waiting_server_does_not_get_the_replaced_store(folder):
    """bbolt opens its file before it waits for the lock, as this case does."""
    member = single(folder)
    member.stop()
    with open(db(member), "rb") as held:
        fcntl.flock(held, fcntl.LOCK_SH)  # lets a reader pass, as a server that comes later would
        refused(1, "in use", "etcd-utl", "migrate", member.data, "--to-storage=bbolt",
                "--timeout=1ms")
    utl("migrate", member.data, "--to-storage=bbolt")
    os.link(db(member), f"{folder}/link")
    utl("defrag", member.data)
    expect(keys(f"{folder}/link"), ["old"], "a file that still has a name")
    for words in (
        ("defrag",),
        ("compact", "--rev=5"),
        ("migrate", "--target-version=3.6", "--force"),
        ("migrate", "--to-storage=lmdb"),
    ):
        with open(db(member), "rb") as opened, open(f"{folder}/seen", "wb") as seen:
            utl(*words, member.data)
            shutil.copyfileobj(opened, seen)
        refused(1, "invalid database", "etcd-utl", "export", f"{folder}/seen")
        expect(keys(member.data, "--store-only"), ["old"])


def add(tap):
    add_cases(
        tap.case,
        compact_keeps_an_acknowledged_put,
        compact_needs_the_wal,
        compact_counts_a_member_that_only_the_wal_has,
        joiners_get_the_compaction,
        a_rebuild_does_not_undo_a_compaction,
        a_replay_repeats_a_compaction,
        a_version_that_stays_needs_no_write_access,
        a_store_without_write_access_is_locked,
        lowering_the_version_applies_the_wal,
        a_downgrade_without_its_snapshot_gets_one,
        a_directory_is_an_argument_or_a_flag,
        migrate_records_what_a_sole_voter_has_committed,
        migrate_sees_a_password_in_the_wal,
        some_commands_work_without_the_entries,
        a_diverged_member_is_not_handed_over,
        repair_knows_the_voters_after_the_damage,
        extract_keeps_the_kind_of_the_store,
        a_waiting_server_does_not_get_the_replaced_store,
    )
    tap.long_case("upstream's joiners get the compaction", joiners_get_the_compaction, upstream)
    tap.long_case(
        "upstream 3.6 does not apply what we have refused",
        lowering_the_version_applies_the_wal,
        lambda: upstream("ETCD_36"),
    )
