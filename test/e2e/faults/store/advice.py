"""What a start and `etcd-utl check` tell the operator."""

import glob
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster
from harness import Member, expect, expect_in, until
from reformat import set_format
from sample import db, flip, patch, read, tool, utl

LAX = "--strict-reconfig-check=false"


def advice_of(member):
    return json.loads(member.fails()[1].splitlines()[-1])["advice"]


def damage_wal(member):
    for key in ("in-the-middle", "a", "b"):
        member.ctl("put", key, "x" * 1000)
    member.stop()
    flip(sorted(glob.glob(f"{member.data}/member/wal/*.wal"))[-1], b"in-the-middle")


def a_damaged_wal_is_restored_only_without_other_voters(folder):
    member = Cluster(folder, *QUICK_ELECTIONS, size=2).start()[0]
    member.insist("put", "a", "1")
    member.insist("put", "in-the-middle", "1")
    member.insist("put", "a", "x" * 1000)
    member.stop()
    flip(glob.glob(f"{member.data}/member/wal/*.wal")[0], b"in-the-middle")
    for _ in ("with a store", "without one"):
        advice = advice_of(member)
        expect_in("start any other members, and replace this one", advice)
        expect_in('see "A damaged WAL or store" in recovery.md', advice)
        expect("restore" in advice, False, advice)
        Path(db(member)).unlink(missing_ok=True)

    alone = Member(folder).start()
    damage_wal(alone)
    expect_in('see "Restoring a single member" in backup.md', advice_of(alone))
    expect(follow_advice(alone).ctl("get", "b", "--keys-only"), "b\n\n")


def follow_advice(member):
    """Runs the restore that a refused start names, and starts the member on its result."""
    flags = re.search(r"`etcd-utl snapshot save backup.db (.*)`", advice_of(member))[1]
    saved = f"{member.folder}/backup.db"
    utl("snapshot", "save", saved, *flags.split())
    member.data += ".new"
    utl("snapshot", "restore", "--bump-revision=0", saved, "--data-dir", member.data)
    return member.start()


def a_copy_whose_wal_is_older_or_missing_is_restored_from_its_store(folder):
    m = Member(folder).start()
    wal, data = f"{m.data}/member/wal", m.data
    subprocess.run(["cp", "-r", wal, f"{folder}/early"], check=True)
    m.ctl("put", "a", "late")
    m.stop()
    shutil.rmtree(wal)
    for step in ("missing", "older", "older than a bbolt store"):
        if step == "older":
            os.rename(f"{folder}/early", wal)
        if "bbolt" in step:
            utl("migrate", f"--data-dir={data}", "--to-storage=bbolt")
        expect(follow_advice(m).ctl("get", "a"), "a\nlate\n", step)
        m.kill()
        shutil.rmtree(m.data)
        m.data = data


def two_bad_bytes_in_an_overwritten_value_cost_no_key(folder):
    def restored(path, name):
        m.data = f"{folder}/{name}"
        m.flags = (f"--wal-dir={m.data}.wal",)
        utl("snapshot", "restore", "--bump-revision=0", path, f"--data-dir={m.data}", *m.flags)
        return m.start()

    m, backup, rescue = Member(folder).start(), f"{folder}/backup.db", f"{folder}/rescue.db"
    m.ctl("put", "a", "the-former-value")
    m.ctl("snapshot", "save", backup)
    m.kill()
    restored(backup, "without-its-first-entries").ctl("put", "a", "late")
    m.kill()
    for found in re.finditer(b"the-former-value", read(db(m))):
        patch(db(m), found.start(), b"TH")
    utl(*re.search("`etcd-utl (.*?)`", advice_of(m))[1].replace("FILE", rescue).split())
    expect(restored(rescue, "rescued").ctl("get", "a"), "a\nlate\n")


def a_later_version_is_downgraded(folder):
    m = Member(folder).start()
    m.ctl("put", "a", "1")
    m.stop()
    utl("migrate", f"--data-dir={m.data}", "--target-version=3.8", "--force")
    expect_in("downgrade enable", advice_of(m))
    utl("migrate", f"--data-dir={m.data}", "--to-storage=bbolt")
    expect_in("downgrade enable", advice_of(m))


def a_copied_backup_must_be_restored(folder):
    other = Member(folder).start()
    for n in range(10):
        other.ctl("put", "a", str(n))
    other.ctl("snapshot", "save", f"{folder}/backup.db")
    other.stop()
    shutil.copy(f"{folder}/backup.db", db(other))
    expect_in("which does not restore that backup", other.start().log())
    other.stop()
    shutil.rmtree(other.data)
    m = Member(folder).start()
    m.stop()
    for _ in ("beside a WAL", "without one"):
        shutil.copy(f"{folder}/backup.db", db(m))
        expect_in("Restoring a cluster", advice_of(m))
        expect(os.path.getsize(db(m)), os.path.getsize(f"{folder}/backup.db"))
        shutil.rmtree(f"{m.data}/member/wal", ignore_errors=True)


def force_new_cluster_warns_at_each_start(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, size=1).start()
    first = cluster[0]
    first.stop()
    first.flags += ("--force-new-cluster",)
    expect_in("--force-new-cluster is set", first.start().log())
    second = cluster.add().start()
    first.insist("put", "a", "1")
    until(lambda: second.name in first.insist("member", "list"), "the new member's name")
    first.stop()
    first.flags += ("--allow-repeated-force",)
    lines = [json.loads(line) for line in first.start().log().splitlines() if "--force" in line]
    removed = [(t["removed-member-id"], t["name"]) for t in lines if "removed-member-id" in t]
    expect(removed, [(second.hex_id, second.name)])
    expect_in("--force-new-cluster is set", first.log())
    expect("old peer URLs" in first.log(), False)


def check_accepts_a_revoked_lease(folder):
    m = Member(folder).start()
    for key in ("deleted", "rewritten", "kept"):
        lease = m.ctl("lease", "grant", "100000").split()[1]
        m.ctl("put", f"--lease={lease}", key, "1")
        if key == "rewritten":
            m.ctl("put", key, "2")
        if key != "kept":
            m.ctl("lease", "revoke", lease)
    m.stop()
    done = utl("check", m.data)
    expect("refers to lease" in done.stdout + done.stderr, False, done.stdout)
    number = int(lease, 16)
    varint = bytes(number >> shift & 127 | 128 for shift in range(0, 28, 7))
    set_format(m.data, 1)  # so that no checksum notices the change
    flip(db(m), b"\x30" + varint, 1)  # in the key's row, and not in the lease's
    done = tool("etcd-utl", "check", m.data)
    expect((done.stdout + done.stderr).count("refers to lease"), 1, done.stdout)


def register(tap):
    for case in (
        a_damaged_wal_is_restored_only_without_other_voters,
        a_copied_backup_must_be_restored,
        a_copy_whose_wal_is_older_or_missing_is_restored_from_its_store,
        two_bad_bytes_in_an_overwritten_value_cost_no_key,
        a_later_version_is_downgraded,
        force_new_cluster_warns_at_each_start,
        check_accepts_a_revoked_lease,
    ):
        tap.case(f"advice: {case.__name__.replace('_', ' ')}", case)
