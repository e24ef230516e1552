"""Every store gets format 3, and what has fitted a quota still fits it."""

import base64
import json
import os
import random
import shutil

from harness import Member, expect, expect_in, tree, until
from reformat import set_format
from released import unpack
from sample import (
    FORMAT,
    db,
    format_of,
    get_all,
    metric,
    noise,
    put_all,
    read,
    start_compressing,
    text,
    tool,
    utl,
)

HERE = os.path.dirname(os.path.abspath(__file__))
POD = read(os.path.join(HERE, "../../../bench/pod.pb"))
PODS = {f"/pod/{n}": POD for n in range(400)}
SIZE = "etcd_mvcc_db_total_size_in_bytes"
JSON_BYTES_IN_FORMAT_2 = 2228224  # with release 0.7.0 and --store-format=2


def records(size, seed):
    numbers = random.Random(seed).choices(range(10**6), k=size // 50)
    return json.dumps([{"id": n, "name": f"user{n % 999}", "ready": n % 2 == 0}
                       for n in numbers]).encode()


def restore(member):
    """Replaces the member's directory by its backup."""
    shutil.rmtree(member.data)
    utl("snapshot", "restore", f"{member.folder}/backup.db", f"--data-dir={member.data}")


def size_in_format_2(member):
    """Returns the size of a dense copy of the stopped member's store, which replaces it."""
    set_format(member.data, 2)
    return os.path.getsize(db(member))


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


def the_tools_keep_an_older_format_except_defrag_and_restore(folder):
    """The last write is only in the WAL."""
    for number, defragmented in ((1, 1), (2, 3)):
        os.mkdir(here := f"{folder}/{number}")
        m = backed_up(here, PODS)
        m.flags = ("--backend-batch-interval=1h",)
        put_all(m.start(), {"/new": POD})
        m.kill()
        set_format(m.data, number)
        utl("snapshot", "restore", m.data, f"--data-dir={here}/restored")
        utl("compact", m.data, "--rev=2")
        expect(format_of(m), number)
        utl("defrag", m.data)
        expect(format_of(m), defragmented)
        for data in (m.data, f"{here}/restored"):
            m.data = data
            expect(get_all(m.start()) == PODS | {"/new": POD}, True, m.data)
            m.stop()
        expect((format_of(m), "converting the store's" in m.log()), (3, False))


def a_rebuild_from_the_wal_has_format_3(folder):
    m = backed_up(folder, {"/pod": POD})
    set_format(m.data, 2)
    os.unlink(db(m))
    expect((get_all(m.start()), metric(m, FORMAT)), ({"/pod": POD}, 3))
    expect("converting the store's" in m.log(), False)


def an_offline_defragmentation_cures_an_oversized_store_of_0_6_0(folder):
    unpack("0.6.0-oversized", folder)
    m = Member(folder)
    m.data = f"{folder}/data"
    exported, before = utl("export", m.data).stdout, os.path.getsize(db(m))
    utl("defrag", m.data)
    after = os.path.getsize(db(m))
    expect(utl("export", m.data).stdout == exported, True, "the values")
    assert after <= size_in_format_2(m) < before, (before, after, os.path.getsize(db(m)))


def an_offline_defragmentation_keeps_the_smaller_form_of_a_value(folder):
    m = backed_up(folder, PODS)
    dense = defragmented_size(m, "--store-compression=zstd")
    utl("defrag", m.data)
    assert os.path.getsize(db(m)) <= dense


def a_restore_is_no_larger_than_in_format_2(folder):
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
        before = size_in_format_2(m)
        restore(m)
        assert os.path.getsize(db(m)) <= most * before, (name, os.path.getsize(db(m)), before)


def json_fills_a_quota_no_sooner_than_in_format_2(folder):
    """Below half the quota, where LZ4 is the first choice. A stop commits the store."""
    m = start_compressing(Member(folder))
    m.stop()
    put_all(m.start(), {f"/{n}": records(4500, n) for n in range(1000)})
    m.stop()
    size = metric(m.start(), "etcd_mvcc_db_total_size_in_use_in_bytes")
    assert size <= 1.05 * JSON_BYTES_IN_FORMAT_2, size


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
    quota = size_in_format_2(m) * 6 // 5
    m.flags, before = (f"--quota-backend-bytes={quota}", "--store-compression=none"), tree(m.data)
    expect_in("does not check whether the result fits",
              tool("etcd-utl", "defrag", m.data, *m.flags, "--dry-run").stderr)
    done = tool("etcd-utl", "defrag", m.data, *m.flags)
    expect_in("more than its quota", done.stderr)
    expect((done.returncode, tree(m.data)), (1, before))
    m.start()
    until(lambda: "would not fit the quota" in m.log(), "a conversion that is given up")
    m.ctl("put", "still", "writable")
    expect((metric(m, FORMAT), get_all(m) == PODS), (2, True))


def register(tap):
    for case in (
        the_tools_keep_an_older_format_except_defrag_and_restore,
        a_rebuild_from_the_wal_has_format_3,
        an_offline_defragmentation_cures_an_oversized_store_of_0_6_0,
        an_offline_defragmentation_keeps_the_smaller_form_of_a_value,
        a_restore_is_no_larger_than_in_format_2,
        a_restore_from_a_wal_or_a_directory_is_as_small,
        a_defragmentation_recompresses_above_half_the_quota,
        a_backup_of_a_nearly_full_store_restores_below_its_quota,
        a_conversion_beyond_the_quota_changes_nothing,
    ):
        tap.case("formats: " + case.__name__.replace("_", " "), case)
    tap.long_case("formats: json fills a quota no sooner than in format 2",
                  json_fills_a_quota_no_sooner_than_in_format_2)
