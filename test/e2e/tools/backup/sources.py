"""What a restore accepts: data with faults, a member's store, and its data directory."""
import hashlib
import os
import re
import shutil
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster
from harness import expect, expect_in, tree
from installing import INSTALL, keys, prepare
from kit import add_cases, backup, flip, newest_file, restored
from raw import message
from restore_guards import traced
from tool_runs import last_entry, member, put, records, refused, reopen_wal, run, segments

HARMLESS = "warning: the data has a fault that does not prevent a start"
RESTORE = ("etcd-utl", "snapshot", "restore")
NO_HASH = "--skip-hash-check"
TWO = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381"
RECREATED = b"\n\x03key\x10\x04\x18\x04\x20\x01"  # created and modified at revision 4, version 1


def saved_with(folder, old, new):
    """Returns a stopped member, and its snapshot with other bytes and a fitting SHA-256."""
    server, path = member(folder), Path(folder, "saved.db")
    put(server, "key")
    server.ctl("del", "key")
    put(server, "key")
    server.ctl("snapshot", "save", str(path))
    server.stop()
    pages = path.read_bytes()[:-32]
    expect(pages.count(old), 1)
    pages = pages.replace(old, new)
    path.write_bytes(pages + hashlib.sha256(pages).digest())
    return server, path


def a_lost_first_version_stops_nothing(folder):
    server, saved = saved_with(folder, RECREATED, RECREATED[:-1] + b"\x02")
    expect_in("fault: db:", run("etcd-utl", "check", saved, status=3).stdout)
    expect_in(HARMLESS, run(*RESTORE, saved, "--dry-run").stderr)
    expect_in(HARMLESS, run(*RESTORE, saved, "--all", f"--output-dir={folder}/out",
                            "--initial-cluster-token=new", "--bump-revision=0").stderr)
    expect_in(HARMLESS, run(*INSTALL, f"{folder}/out/default", "--data-dir", server.data).stderr)
    expect_in(HARMLESS, backup(server.start(), f"{folder}/backups").stderr)
    run("etcd-snap", "verify", newest_file(f"{folder}/backups"), status=3)
    expect(restored(folder, f"{folder}/backups")[0], {"key": "v"})


def what_prevents_a_start_stops_the_first_step(folder):
    _, saved = saved_with(folder, RECREATED, b"\n\x7f" + RECREATED[2:])
    for flag in ("--dry-run", "--to-storage=bbolt", "--to-storage=lmdb"):
        refused(1, "not a valid KeyValue", *RESTORE, saved, f"--data-dir={folder}/new", flag)
        expect(os.path.exists(f"{folder}/new"), False)


def a_fault_in_the_old_members_stops_no_restore(folder):
    _, saved = saved_with(folder, b'{"id":', b'["id":')
    run("etcd-utl", "check", saved, status=3)
    refused(1, "unless that row is of a member", *RESTORE, saved, "--dry-run")
    expect(restored(folder, saved)[0], {"key": "v"})


def a_later_storage_version_is_saved_but_not_restored(folder):
    _, saved = saved_with(folder, b"storageVersion3.7.0", b"storageVersion3.8.0")
    text = 'version "3.8.0" is not supported'
    expect_in(text, run("etcd-utl", "check", saved, status=3).stdout)
    for flag in ("--dry-run", "--to-storage=bbolt", "--to-storage=lmdb"):
        refused(1, text, *RESTORE, saved, f"--data-dir={folder}/new", flag)
        expect(os.path.exists(f"{folder}/new"), False)
    with saved.open() as file:  # as `etcd-ctl backup` checks what it has received
        run("etcd-utl", "__inspect", stdin=file)


def a_member_among_the_backups_is_not_taken_for_them(folder):
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key", "good")
    backup(server, backups)
    put(server, "key", "spoiled")
    server.stop()
    shutil.move(f"{server.data}/member", backups)
    text = "has both backups and a member's data"
    refused(1, text, *RESTORE, backups, f"--data-dir={folder}/new")
    for command in ("list", "verify"):
        refused(2, text, "etcd-snap", command, backups)
    expect(restored(folder, newest_file(backups))[0], {"key": "good"})
    expect(restored(folder, f"{backups}/member")[0], {"key": "spoiled"})


def behind_its_wal(folder):
    """Returns a stopped member whose store lacks its key, as after a crash, and that store."""
    server = member(folder)
    store = Path(server.data, "member/snap/db")
    server.stop()
    earlier = store.read_bytes()
    put(server.start(), "key")
    server.stop()
    expect("warning" in restored(folder, store, NO_HASH)[1], False)
    expect(run("etcd-utl", "export", store).stderr, "")
    store.write_bytes(earlier)
    return server, store


def a_members_store_lacks_its_wal(folder):
    server, store = behind_its_wal(folder)
    warning = f"lacks the last writes of its member's WAL; .* name the directory {server.data} "
    for command in ("etcd-utl export {0}", "etcd-utl get {0} key", "etcd-utl hashkv {0}",
                    "etcd-utl snapshot status {0}", "etcd-utl du {0}", "etcd-utl diff {0} {0}",
                    "etcd-utl check {0}", "etcd-utl snapshot save copy.db {0}",
                    "etcd-snap dump {0}", "etcd-snap verify {0}",
                    "etcd-snap extract {0} --output copy.db"):
        done = run(*command.format(store).split())
        assert re.search(warning, done.stdout + done.stderr), (command, done)
    expect(run("etcd-utl", "export", store, "--store-only").stderr, "")


def a_members_store_is_restored_with_its_wal(folder):
    server, store = behind_its_wal(folder)
    found, log = restored(folder, store, NO_HASH)
    expect((found, "warning" in log), ({"key": "v"}, False), log)
    run(*RESTORE, store, NO_HASH, "--all", f"--output-dir={folder}/all", TWO)
    expect(run("etcd-utl", "get", f"{folder}/all/b", "key").stdout, "key\nv\n")
    refused(1, "in one run with --all", *RESTORE, store, NO_HASH, TWO, f"--data-dir={folder}/one")
    expect(os.path.exists(f"{folder}/one"), False)
    expect(restored(folder, shutil.copy(store, folder), NO_HASH, TWO)[0], {})
    run("etcd-utl", "snapshot", "save", f"{folder}/all.db", server.data)
    os.rename(f"{server.data}/member/wal", f"{folder}/wal")
    expect_in("may lack the last writes", restored(folder, store, NO_HASH, TWO)[1])
    os.rename(f"{folder}/all.db", store)
    expect("warning" in restored(folder, store)[1], False)


def a_start_is_not_a_later_write(folder):
    server = member(folder)
    put(server, "key")
    server.stop()
    store = Path(server.data, "member/snap/db")
    earlier = store.read_bytes()
    server.start().stop()
    store.write_bytes(earlier)
    expect(restored(folder, store, NO_HASH, TWO)[0], {"key": "v"})


def a_damaged_wal_is_applied_as_far_as_it_is_readable(folder):
    server, store = behind_its_wal(folder)
    earlier = store.read_bytes()
    put(server.start(), "damaged")
    put(server, "last")
    server.stop()
    store.write_bytes(earlier)
    segment = segments(server.data)[0]
    flip(segment, b"".join(records(segment)).index(b"damaged"))
    found, log = restored(folder, store, NO_HASH)
    expect((found, "writes may be missing" in log), ({"key": "v"}, True), log)
    refused(1, "in one run with --all", *RESTORE, store, NO_HASH, TWO, f"--data-dir={folder}/one")
    flip(segment, 120)
    found, log = restored(folder, store, NO_HASH)
    expect((found, "is restored alone" in log), ({}, True), log)


def the_wal_of_another_store_is_not_applied(folder):
    """As after a restore without the member's --wal-dir."""
    server, store = behind_its_wal(folder)
    new = f"{folder}/new/member"
    run(*RESTORE, store, NO_HASH, "--bump-revision=0", f"--data-dir={folder}/new")
    put(server.start(), "abandoned")
    server.stop()
    shutil.rmtree(f"{new}/wal")
    shutil.copytree(f"{server.data}/member/wal", f"{new}/wal")
    found, log = restored(folder, f"{new}/snap/db", NO_HASH)
    expect((found, "is restored alone" in log), ({"key": "v"}, True), log)


def a_data_directory_is_restored_with_its_wal(folder):
    server, _ = behind_its_wal(folder)
    before = tree(server.data)
    expect_in("all members need the same source", prepare(server.data, f"{folder}/out").stderr)
    expect(tree(server.data), before)
    run(*INSTALL, f"{folder}/out/default", "--data-dir", server.data)
    expect(keys(server), ["key"])
    aside = f"{server.data}/member.replaced.1"
    expect_in(f"name the directory {aside} ", run("etcd-utl", "export", f"{aside}/snap/db").stderr)
    expect(restored(folder, aside, "--to-storage=bbolt")[0], {"key": "v"})
    shutil.move(f"{aside}/wal", f"{folder}/wal")
    refused(1, "with the member's --wal-dir", *RESTORE, aside)
    expect(restored(folder, aside, "--replay", f"{folder}/wal")[0], {"key": "v"})


def stopped_member_of_three(folder):
    """Returns its data directory, and the ID of another member."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    other = cluster[2].id
    cluster[0].insist("put", "known", "v")
    cluster[0].stop()
    cluster.kill()
    return cluster[0].data, other


def writes_that_may_have_been_acknowledged_are_restored(folder):
    """A member of three has them in its WAL, but has not recorded that they are committed."""
    data, other = stopped_member_of_three(folder)
    store, before = f"{data}/member/snap/db", f"{folder}/before.db"
    removal = message((2, 1), (3, other))
    run("etcd-utl", "snapshot", "save", before, data)
    at, term = last_entry(data)
    intact = shutil.copytree(f"{data}/member/wal", f"{folder}/wal")
    wal = reopen_wal(data)[0].put(at + 1, term, "one").entry(at + 2, term, removal, 1)
    wal.put(at + 3, term, "two")
    everything = {"known": "v", "one": "v", "two": "v"}
    for source in ([data], [store, NO_HASH]):
        found, log = restored(folder, *source)
        expect((found, "are included" in log, "left out" in log), (everything, True, False), log)
    refused(1, "in one run with --all", *RESTORE, store, NO_HASH, TWO, f"--data-dir={folder}/one")
    run("etcd-utl", "snapshot", "save", f"{folder}/saved.db", data)
    expect(restored(folder, f"{folder}/saved.db")[0], everything)
    run("etcd-utl", "diff", f"{folder}/saved.db", data)
    expect(restored(folder, data, "--replay", intact)[0], {"known": "v"})
    wal.entry(at + 4, term, b"\xff").put(at + 5, term, "after the failure")
    found, log = restored(folder, data)
    expect(found, everything)
    expect_in(f"cannot apply entry {at + 4}", log)
    expect_in("are left out (2)", log)
    found, log = restored(folder, before, "--replay", data)
    # A member that hands over at its stop may have an uncommitted entry of its own.
    own = re.search(r"are included \((\d+)\)", restored(folder, before, "--replay", intact)[1])
    included = f"are included ({3 + int(own[1]) if own else 3})"
    expect((found, included in log), (everything, True), log)


def a_long_uncommitted_tail_takes_few_syncs(folder):
    data, _ = stopped_member_of_three(folder)
    at, term = last_entry(data)
    wal = reopen_wal(data)[0]
    for n in range(100):
        wal.put(at + 1 + n, term, f"key{n}")
    done = traced(["-f", "-einject=fdatasync:error=EIO:when=20"], "etcd-utl", "get", data, "key99")
    expect(done.stdout, "key99\nv\n", done.stderr)


def uncommitted_entries_before_a_gap_are_left_out(folder):
    """Here, a snapshot of the next leader has replaced them."""
    data, _ = stopped_member_of_three(folder)
    at, term = last_entry(data)
    wal = reopen_wal(data)[0].put(at + 1, term, "stale")
    wal.snapshot(at + 9, term + 1).commit(at + 9, term + 1)
    found, log = restored(folder, f"{data}/member/snap/db", NO_HASH)
    expect(found, {"known": "v"}, log)
    expect_in("it is usable only up to index", log)


def add(tap):
    add_cases(tap, "sources",
              [a_lost_first_version_stops_nothing, what_prevents_a_start_stops_the_first_step,
               a_fault_in_the_old_members_stops_no_restore, a_members_store_lacks_its_wal,
               a_members_store_is_restored_with_its_wal, a_start_is_not_a_later_write,
               a_damaged_wal_is_applied_as_far_as_it_is_readable,
               the_wal_of_another_store_is_not_applied,
               a_data_directory_is_restored_with_its_wal,
               writes_that_may_have_been_acknowledged_are_restored,
               uncommitted_entries_before_a_gap_are_left_out,
               a_later_storage_version_is_saved_but_not_restored,
               a_member_among_the_backups_is_not_taken_for_them],
              [a_long_uncommitted_tail_takes_few_syncs])
