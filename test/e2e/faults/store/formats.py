"""Which format a store gets, and that what has fitted a quota still fits it in format 3.

member-0.5.0.tar.xz is the data directory of a member of version 0.5.0 that has stored
fixture_pairs() in each of its ways: uncompressed, and at both levels of zstd. The zeros at the end
of its WAL are cut off.
"""

import base64
import json
import os
import random
import shutil
import subprocess

import lag
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster
from harness import BIN, Member, expect, expect_in, tree, until
from sample import (
    FORMAT,
    db,
    format_of,
    get_all,
    metric,
    noise,
    patch,
    put_all,
    read,
    releases,
    start_compressing,
    text,
    tool,
    utl,
    wait_for_format,
)

HERE = os.path.dirname(os.path.abspath(__file__))
POD = read(os.path.join(HERE, "../../../bench/pod.pb"))
PODS = {f"/pod/{n}": POD for n in range(400)}
SIZE = "etcd_mvcc_db_total_size_in_bytes"


def fixture_pairs(ways=("none", "fast", "dense")):
    shapes = {"short": b"value", "pod": POD, "long": b"a long value " * 12000}
    return {f"/{way}/{name}": value for way in ways for name, value in shapes.items()}


def records(size, seed):
    numbers = random.Random(seed).choices(range(10**6), k=size // 50)
    return json.dumps([{"id": n, "name": f"user{n % 999}", "ready": n % 2 == 0}
                       for n in numbers]).encode()


def utl_with(variable, *arguments, programs=BIN):
    return subprocess.run([f"{programs}/etcd-utl", *arguments], capture_output=True, text=True,
                          env={**os.environ, "ETCD_STORE_FORMAT": variable}, check=False)


def restore(member, variable="", programs=BIN):
    """Replaces the member's directory by its backup, and returns the tool's log output."""
    shutil.rmtree(member.data)
    done = utl_with(variable, "snapshot", "restore", f"{member.folder}/backup.db",
                    f"--data-dir={member.data}", programs=programs)
    expect(done.returncode, 0, done.stderr)
    return done.stderr


def backed_up(folder, pairs, *flags, **options):
    """Returns a stopped member."""
    m = Member(folder, *flags, **options).start()
    put_all(m, pairs)
    m.ctl("snapshot", "save", f"{folder}/backup.db")
    m.stop()
    return m


def defragmented_size(member, *flags):
    member.flags = flags
    member.start().ctl("defrag")
    expect(get_all(member) == PODS, True, "the values")
    member.stop()
    return os.path.getsize(db(member))


def new_restored_and_converted_stores_follow_the_variable(folder):
    pairs = fixture_pairs()
    for variable, number, release in (("", 3, "0.6.0"), ("2", 2, "0.2.0")):
        os.mkdir(here := f"{folder}/{number}")
        m = backed_up(here, pairs, env={"ETCD_STORE_FORMAT": variable})
        expect(format_of(m), number, "new")
        log = restore(m, variable)
        expect((format_of(m), f'"{release}"' in log), (number, True), log)
        utl("migrate", m.data, "--to-storage=bbolt")
        expect(utl_with(variable, "migrate", m.data, "--to-storage=lmdb").returncode, 0)
        expect(format_of(m), number, "migrated")
        utl("migrate", m.data, "--to-storage=bbolt")
        expect((get_all(m.start()), metric(m, FORMAT)), (pairs, number), "converted at a start")
    done = utl_with("4", "snapshot", "restore", f"{here}/backup.db", f"--data-dir={folder}/never")
    expect_in('ETCD_STORE_FORMAT="4" is not supported', done.stderr)
    expect((done.returncode, os.path.exists(f"{folder}/never")), (1, False))


def a_store_of_0_5_0_keeps_its_format_until_asked(folder):
    m, pairs = Member(folder), fixture_pairs()
    shutil.unpack_archive(f"{HERE}/member-0.5.0.tar.xz", m.data)
    expect(get_all(m.start()), pairs)
    m.ctl("defrag")
    put_all(m, {"/new": POD})
    m.kill()
    utl("compact", m.data, "--rev=2")
    utl("defrag", m.data)
    expect((format_of(m), "converting" in m.log()), (2, False))
    utl("defrag", m.data, "--store-format=3")
    expect((get_all(m.start()), metric(m, FORMAT)), (pairs | {"/new": POD}, 3))


def a_rebuild_from_the_wal_keeps_the_format(folder):
    m = backed_up(folder, {"/pod": POD})
    for number, offline in ((2, False), (3, False), (2, True)):
        if offline:
            utl("defrag", m.data, f"--store-format={number}")
        else:
            m.flags = (f"--store-format={number}",)
            wait_for_format(m.start(), number)
            m.stop()
        m.flags = ()
        os.unlink(db(m))
        expect((get_all(m.start()), metric(m, FORMAT)), ({"/pod": POD}, number))
        m.stop()


def a_snapshot_and_a_repair_keep_the_format(folder, number, others):
    """A restore leaves no WAL to rebuild a store from."""
    backed_up(folder, {"/pod": POD})
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS)
    for m, variable in zip(cluster.members, f"{number}{others}{others}", strict=True):
        utl_with(variable, "snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db",
                 f"--data-dir={m.data}",
                 f"--initial-cluster={cluster.initial_cluster()}", f"--name={m.name}",
                 f"--initial-advertise-peer-urls={m.peer_url}").check_returncode()
    m = cluster.start()[0]
    m.stop()
    leader = cluster.leader(among=cluster.others(m))
    lag.write(leader, SNAPSHOT_LAG)
    cluster.start()
    until(lambda: "applied snapshot" in m.log(), "a snapshot")
    m.await_ticks(3)  # any of which would start a conversion
    m.stop()
    expect((format_of(m), "converting the store's" in m.log()), (number, False))
    patch(db(m), 8192, bytes(os.path.getsize(db(m)) - 8192))
    cluster.start()
    until(lambda: m.metric("etcd_server_store_repairs_total") == 1, "a repair")
    expect((get_all(m, "--consistency=s"), metric(m, FORMAT)), ({"/pod": POD}, number))


def a_restore_is_no_larger_than_in_format_2(folder, programs=BIN):
    for name, most, make in (
        ("base64", 1.05, lambda size, n: base64.b64encode(noise(size, n))),
        ("json", 1.05, records),
        ("text", 1.05, text),
        ("pods and digits", 1.05, lambda size, n: POD + noise(size // 4, n).hex().encode()),
        ("pods", 0.8, lambda *_: POD),
    ):
        os.mkdir(here := f"{folder}/{name}")
        pairs = {f"/{n}": make(size, n) for n, size in enumerate([700, 4500] * 50 + [100000])}
        m = backed_up(here, pairs)
        restore(m, "2", programs)
        before = os.path.getsize(db(m))
        restore(m)
        assert os.path.getsize(db(m)) <= most * before, (name, os.path.getsize(db(m)), before)


def json_fills_a_quota_no_sooner_than_in_format_2(folder):
    """Below half the quota, where LZ4 is the first choice. A stop commits the store."""
    pairs, sizes = {f"/{n}": records(4500, n) for n in range(1000)}, []
    for number in (2, 3):
        os.mkdir(here := f"{folder}/{number}")
        m = start_compressing(Member(here, f"--store-format={number}"))
        m.stop()
        put_all(m.start(), pairs)
        m.stop()
        sizes.append(metric(m.start(), "etcd_mvcc_db_total_size_in_use_in_bytes"))
    assert sizes[1] <= 1.05 * sizes[0], sizes


def a_restore_from_a_wal_or_a_directory_is_as_small(folder):
    """Both sources hold rows with LZ4, which a backup does not."""
    m, pairs = backed_up(folder, {"/0": b"old"}), {f"/{n}": records(4500, n) for n in range(100)}
    early = shutil.move(f"{folder}/backup.db", f"{folder}/early.db")
    put_all(m.start(), pairs)
    m.ctl("snapshot", "save", f"{folder}/backup.db")
    m.stop()
    sizes, old = [], m.data
    for source in ([f"{folder}/backup.db"], [old], [early, f"--replay={old}"]):
        m.data = f"{folder}/restored{len(sizes)}"
        utl("snapshot", "restore", "--bump-revision=0", *source, f"--data-dir={m.data}")
        sizes.append(os.path.getsize(db(m)))
    assert max(sizes) <= 1.05 * sizes[0], sizes
    expect(get_all(m.start()) == pairs, True, "the values")


def a_defragmentation_recompresses_above_half_the_quota(folder):
    m = backed_up(folder, PODS)
    fast = defragmented_size(m)
    saved, half_full = shutil.copy(db(m), folder), f"--quota-backend-bytes={fast * 19 // 10}"
    for flag, shrinks in ((f"--quota-backend-bytes={3 * fast}", False), (half_full, True),
                          ("--store-compression=zstd", True)):
        utl("defrag", m.data, flag)
        expect(os.path.getsize(db(m)) < 0.93 * fast, shrinks, f"offline, {flag}")
        shutil.copy(saved, db(m))
        m.flags = ()
        m.start().stop()  # a store that has had a commit is not recompressed by a start
        expect(defragmented_size(m, flag) < 0.93 * fast, shrinks, flag)
        expect("compressing it harder" in m.log(), False)
        shutil.copy(saved, db(m))


def a_backup_of_a_nearly_full_store_restores_below_its_quota(folder):
    m = backed_up(folder, PODS)
    dense = defragmented_size(m, "--store-compression=zstd")
    quota = dense * 10 // 9
    restore(m)
    assert os.path.getsize(db(m)) > quota, "the restore does not know the quota"
    m.flags = (f"--quota-backend-bytes={quota}",)
    m.start().ctl("put", "still", "writable")
    expect((metric(m, SIZE) < quota, get_all(m) == PODS), (True, True))


def a_conversion_beyond_the_quota_changes_nothing(folder):
    m = backed_up(folder, PODS)
    quota = defragmented_size(m) * 6 // 5
    m.flags, before = (f"--quota-backend-bytes={quota}", "--store-format=2"), tree(m.data)
    expect_in("does not check whether the result fits",
              tool("etcd-utl", "defrag", m.data, *m.flags, "--dry-run").stderr)
    done = tool("etcd-utl", "defrag", m.data, *m.flags)
    expect_in("more than its quota", done.stderr)
    expect((done.returncode, tree(m.data)), (1, before))
    m.start()
    until(lambda: "more than its quota" in m.log(), "a conversion that is given up")
    m.ctl("put", "still", "writable")
    expect((metric(m, FORMAT), get_all(m) == PODS), (3, True))


def earlier_releases_open_what_was_converted_back(folder):
    m = backed_up(folder, fixture_pairs())
    ours = m.program
    for programs in releases(2):
        for offline in (True, False):
            utl("defrag", m.data, "--store-format=3")
            if offline:
                utl("defrag", m.data, "--store-format=2")
            else:
                m.program, m.flags = ours, ("--store-format=2",)
                m.start()
                until(lambda: metric(m, FORMAT) == 2, "format 2")
                m.stop()
            m.program = f"{programs}/etcd-server"
            expect(get_all(m.start()), fixture_pairs(), programs)
            m.stop()


def register(tap):
    for case in (
        new_restored_and_converted_stores_follow_the_variable,
        a_store_of_0_5_0_keeps_its_format_until_asked,
        a_rebuild_from_the_wal_keeps_the_format,
        a_restore_is_no_larger_than_in_format_2,
        json_fills_a_quota_no_sooner_than_in_format_2,
        a_restore_from_a_wal_or_a_directory_is_as_small,
        a_defragmentation_recompresses_above_half_the_quota,
        a_backup_of_a_nearly_full_store_restores_below_its_quota,
        a_conversion_beyond_the_quota_changes_nothing,
    ):
        tap.case("formats: " + case.__name__.replace("_", " "), case)
    for number, others in ((2, 3), (3, 2)):
        tap.case(f"formats: a snapshot and a repair keep format {number}",
                 a_snapshot_and_a_repair_keep_the_format, number, others)
    tap.long_case("formats: a restore is no larger than that of an earlier release",
                  lambda folder: a_restore_is_no_larger_than_in_format_2(folder, releases(2)[-1]))
    tap.long_case("formats: earlier releases open what was converted back",
                  earlier_releases_open_what_was_converted_back)
