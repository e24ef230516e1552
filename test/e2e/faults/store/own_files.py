"""A running member's files are deleted, moved or replaced, and other programs look for its lock."""

import fcntl
import glob
import os
import shutil
import signal
import subprocess

from cluster import QUICK_ELECTIONS, Cluster
from disks import volume
from harness import Member, expect, expect_in, tree, until
from repair import ROW, expect_repaired, filled
from sample import db, flip, metric, noise, put_all, utl

GONE = 'etcd_server_condition{reason="files_gone"}'


def delete_files(member):
    """A running member may create a file meanwhile, such as a marker."""
    def is_deleted():
        shutil.rmtree(member.data, ignore_errors=True)
        return not os.path.exists(member.data)
    until(is_deleted, "the directory is deleted")


def expect_gone(member, readable=200):
    until(lambda: metric(member, GONE) == 1, "the member steps aside")
    pages = ("/livez", "/health?serializable=true", "/readyz", "/health")
    expect([member.http(page)[0] for page in pages], [200, 200, 503, 503])
    checks = ("linearizable_read", "serializable_read", "data_corruption")
    until(lambda: [member.http(f"/readyz/{check}")[0] for check in checks] == [503, readable, 200],
          "the checks of /readyz")
    until(lambda: "may hold the last copy" in member.log(), "its advice")


def expect_back(member):
    until(lambda: member.http("/readyz")[0] == 200, "the member returns")
    until(lambda: member.ctl("put", "back", "1", check=False).returncode == 0, "a put")


def expect_saved(member, key, *flags):
    member.ctl(*flags, "snapshot", "save", f"{member.folder}/last.db")
    member.ctl(*flags, "backup", f"{member.folder}/backups")
    for saved in (f"{member.folder}/last.db", max(glob.glob(f"{member.folder}/backups/*.zst"))):
        expect_in(key, utl("get", saved, key).stdout)


def a_deleted_member_takes_no_write_and_still_gives_a_backup(folder):
    m = Member(folder, "--backend-batch-interval=1h").start()
    m.ctl("put", "only-in-memory", "1")
    delete_files(m)
    expect_gone(m)
    expect(m.ctl("--command-timeout=1s", "put", "b", "2", check=False).stdout, "")
    expect(m.ctl("--command-timeout=1s", "get", "only-in-memory", check=False).stdout, "")
    expect_in("deleted, moved or replaced", m.ctl("defrag", check=False).stderr)
    expect_saved(m, "only-in-memory")
    expect((m.stop(), os.path.exists(m.data)), (-signal.SIGTERM, False))


def a_leader_hands_over_and_leaves_a_restored_directory_alone(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--scrub-interval=1s").start()
    m = cluster.leader()
    m.insist("put", "a", "1")
    m.ctl("snapshot", "save", f"{folder}/backup.db")
    utl("snapshot", "restore", f"{folder}/backup.db", f"--data-dir={folder}/new")
    utl("migrate", f"--data-dir={folder}/new", "--to-storage=bbolt")
    restored = tree(f"{folder}/new/member")
    os.rename(f"{m.data}/member", f"{folder}/own")
    os.rename(f"{folder}/new/member", f"{m.data}/member")
    expect_gone(m, readable=503)
    cluster.leader(among=cluster.others(m)).insist("put", "b", "2")
    m.await_ticks(40)
    expect_saved(m, "a")
    expect(utl("get", f"{m.folder}/last.db", "b").stdout, "")
    os.rename(f"{m.data}/member", f"{folder}/new/member")
    assert tree(f"{folder}/new/member") == restored
    os.rename(f"{folder}/own", f"{m.data}/member")
    expect_back(m)
    cluster.expect_equal_hashes()
    expect("is damaged" in m.log(), False)


def a_password_still_gives_a_backup(folder, size=1, flags=(), spared=0):
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--bcrypt-cost=4", *flags, size=size).start()
    m = cluster.leader()
    for command in ("put a 1", "user add root:pw", "user grant-role root root", "auth enable"):
        m.insist(*command.split())
    for member in [m, *cluster.others(m)[spared:]]:
        delete_files(member)
    until(lambda: metric(m, GONE) == 1, "the member steps aside")
    for member in cluster.others(m)[:spared]:
        member.insist("--user=root:pw", "put", "b", "under another leader")
    if not spared:
        m.insist("--user=root:pw", "get", "a", "--consistency=s")
    expect_saved(m, "a", "--user=root:pw")
    refused = m.ctl("--user=root:wrong", "snapshot", "save", f"{folder}/no.db", check=False)
    expect_in("authentication failed", refused.stderr)


def all_three_are_deleted_and_a_password_still_gives_a_backup(folder):
    a_password_still_gives_a_backup(folder, 3)


def one_of_three_with_jwts_gives_a_backup_for_a_password(folder):
    with open(f"{folder}/key", "w") as key:
        key.write("a secret of thirty-two characters")
    jwt = f"--auth-token=jwt,sign-method=HS256,priv-key={key.name}"
    a_password_still_gives_a_backup(folder, 3, [jwt], spared=2)


def a_later_segment_of_a_separate_wal_counts(folder):
    m = Member(folder, f"--wal-dir={folder}/wal").start()
    put_all(m, {f"/{n}": noise(1000000) for n in range(40)}, "--batch=1")
    os.unlink(until(lambda: glob.glob(f"{folder}/wal/*.tmp"), "the prepared segment")[0])
    put_all(m, {f"/{n}": noise(1000000) for n in range(40, 70)}, "--batch=1")
    _, newest = sorted(glob.glob(f"{folder}/wal/*.wal"))
    os.rename(newest, f"{folder}/away")
    expect_gone(m)
    os.rename(f"{folder}/away", newest)
    expect_back(m)


def a_volume_is_mounted_over_the_directory(folder):
    m = Member(folder).start()
    with volume(folder, "tmpfs", 1) as path:
        subprocess.run(["mount", "--bind", path, m.data], check=True)
        try:
            expect_gone(m)
        finally:
            subprocess.run(["umount", "--lazy", m.data], check=True)
        expect_back(m)
        expect(os.listdir(path), [])


def is_locked(member):
    """Tests the lock as bbolt does for reading."""
    with open(db(member), "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def the_store_is_locked_after_every_swap(folder):
    cluster, pairs = filled(folder)
    m = cluster[0]
    expect(is_locked(m), True, "a start")
    m.insist("defrag")
    expect(is_locked(m), True, "a defragmentation")
    flip(db(m), ROW)
    m.ctl("get", "/noise/1", "-w", "json", check=False)
    expect_repaired(cluster, m, pairs)
    expect(is_locked(m), True, "a received store")
    expect("files_gone" in m.log(), False)
    m.stop()
    expect(is_locked(m), False)
    utl("migrate", f"--data-dir={m.data}", "--to-storage=bbolt")
    expect(is_locked(m.start()), True, "a conversion")
    for member in cluster.members:
        member.kill()
    flip(db(m), b'"peerURLs"')
    m.spawn()
    until(lambda: "serving client traffic" in m.log(), "its client port")
    expect(is_locked(m), True, "a store that it cannot open")


def register(tap):
    for add, case in (
        (tap.case, a_deleted_member_takes_no_write_and_still_gives_a_backup),
        (tap.case, a_leader_hands_over_and_leaves_a_restored_directory_alone),
        (tap.case, a_password_still_gives_a_backup),
        (tap.case, one_of_three_with_jwts_gives_a_backup_for_a_password),
        (tap.case, the_store_is_locked_after_every_swap),
        (tap.long_case, all_three_are_deleted_and_a_password_still_gives_a_backup),
        (tap.long_case, a_later_segment_of_a_separate_wal_counts),
        (tap.long_case, a_volume_is_mounted_over_the_directory),
    ):
        add("own files: " + case.__name__.replace("_", " "), case)
