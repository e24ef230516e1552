"""The change of a store's format while its member serves, and earlier releases."""

import itertools
import os
import re
import shutil
import signal
import subprocess

from cluster import Cluster, upstream
from disks import copy_tree, copy_without_ballast
from handover import go_on
from harness import Member, Skip, expect, expect_in, tree, until
from sample import (
    FORMAT,
    db,
    fill,
    flip,
    format_of,
    get_all,
    metric,
    noise,
    put_all,
    releases,
    text,
    tool,
    utl,
    wait_for_format,
)
from workload import Workload

KEEPS = "the store keeps its format for now"


def a_member_converts_both_ways(folder):
    m = Member(folder, "--store-format=1").start()
    pairs, hashed = fill(m), m.hash_kv()
    m.ctl("defrag")
    expect(metric(m, FORMAT), 1)
    for number in (2, 3, 2, 1, 3, 1):
        m.stop()
        m.flags = (f"--store-format={number}",)
        wait_for_format(m.start(), number)
        expect((get_all(m), m.hash_kv()), (pairs, hashed))
        pairs["/later"] = text(5000, number)
        put_all(m, {"/later": pairs["/later"]})
        hashed = m.hash_kv()
    m.stop()
    expect(format_of(m), 1)
    utl("check", m.data)


def the_way_back_does_not_exceed_the_quota(folder):
    quota = f"--quota-backend-bytes={1 << 20}"
    m = Member(folder, "--store-format=2").start()
    put_all(m, {f"/pod/{n}": text(8000, n) for n in range(200)})
    m.stop()
    m.flags = (quota, "--store-format=1")
    m.start()
    until(lambda: KEEPS in m.log(), "a conversion that is given up")
    expect_in("more than its quota", m.log())
    expect(metric(m, FORMAT), 2)
    m.ctl("put", "/still", "writable")


def the_way_back_converts_a_received_store(folder):
    m = Member(folder).start()
    fill(m)
    m.stop()
    received = shutil.copy(db(m), f"{m.data}/member/snap/{100:016x}.snap.db")
    utl("defrag", "--store-format=1", f"--data-dir={m.data}")
    expect(utl("export", received).stdout, utl("export", db(m)).stdout)
    os.replace(received, db(m))
    expect(format_of(m), 1)


def upgraded_with_damage(folder, size):
    cluster = Cluster(folder, "--store-format=1", size=size).start()
    damaged = cluster.followers()[0]
    put_all(damaged, {"/noise": noise(3000)})
    cluster.expect_equal_hashes()
    for m in [damaged, *cluster.others(damaged)]:
        m.stop()
        m.flags = ()
    flip(db(damaged), noise(3000)[100:116])
    for m in cluster.members:
        m.spawn()
    return cluster, damaged


def old_damage_steps_aside_unconverted(folder):
    cluster, damaged = upgraded_with_damage(folder, 3)
    for m in cluster.others(damaged):
        wait_for_format(m.wait_ready(), 2)
    until(lambda: '"reason":"diverged"' in damaged.log(), "the damaged member steps aside")
    expect(metric(damaged, FORMAT), 1)


def old_damage_gets_no_checksum(folder):
    """Of two members, neither is outvoted."""
    _, damaged = upgraded_with_damage(folder, 2)
    until(lambda: "hash differs from that of others" in damaged.log(), "a refusal")
    damaged.ctl("defrag")
    expect(metric(damaged, FORMAT), 1)


def a_kill_at_any_step_loses_nothing(folder, old, new):
    if subprocess.run(["strace", "-o", "/dev/null", "true"], check=False).returncode != 0:
        raise Skip("strace may not trace")
    m = Member(folder, f"--store-format={old}").start()
    pairs, hashed = fill(m, 40), m.hash_kv()
    m.stop()
    m.flags, saved, kills = (f"--store-format={new}",), f"{folder}/saved", 0
    copy_without_ballast(m.data, saved)
    paths = [f"-P{db(m)}.tmp.defrag", f"-P{db(m)}.tmp.defrag-lock", f"-P{m.data}/member/snap"]
    for call in (
        "openat",
        "fallocate",
        "pwrite64",
        "fdatasync",
        "ftruncate",
        "pread64",
        "mmap",
        "/^rename",
        "fsync",
    ):
        for nth in itertools.count(1):
            copy_tree(saved, m.data)
            m.wrap = [
                "strace",
                "-Df",
                "-o/dev/null",
                *paths,
                f"-einject={call}:signal=KILL:when={nth}",
            ]
            m.spawn()
            until(
                lambda: m.child.poll() is not None or "converted the store's" in m.log(), "an end"
            )
            killed = m.child.poll() is not None
            m.kill()
            m.wrap = []
            expect((get_all(m.start()), m.hash_kv()), (pairs, hashed), f"{call} {nth}")
            wait_for_format(m, new)
            expect((get_all(m), m.hash_kv()), (pairs, hashed), f"{call} {nth}")
            m.stop()
            kills += killed
            if not killed:
                break
    print(f"# {kills} kills")
    assert kills > 15, kills


def a_mixed_cluster_agrees_on_compressed_values(folder):
    """Each side also gets the other's store as a snapshot."""
    flags = ("--snapshot-count=10", "--snapshot-catchup-entries=5")
    cluster = Cluster(folder, *flags, programs=[None, None, upstream()]).start()
    pairs = {}
    for turn, (leader, behind) in enumerate(((0, 2), (2, 1))):
        cluster.make_leader(cluster[leader])
        cluster[behind].stop()
        more = {f"/{turn}/{n}": text(300 * n, n) for n in range(150)}
        put_all(cluster[leader], more, "--batch=1")
        pairs |= more
        cluster.start().expect_equal_hashes()
        expect_in("applied snapshot", cluster[behind].log())
    cluster.leader().insist("compaction", "--physical", "200")
    cluster.expect_equal_hashes()
    for m in cluster.members:
        expect(get_all(m), pairs)
    go_on(cluster, upstream())


# --- earlier releases ----------------------------------------------------------------------------


def their_directories_open_whole(folder):
    for n, (release, how) in enumerate(
        itertools.product(releases(), (signal.SIGTERM, signal.SIGKILL))
    ):
        os.mkdir(f"{folder}/{n}")
        m = Member(f"{folder}/{n}", program=f"{release}/etcd-server").start()
        pairs, hashed = fill(m, 10), m.hash_kv()
        users = m.ctl("user", "list", check=False).stdout
        m.stop(how)
        theirs, m.program = m.program, Member(folder).program
        expect((get_all(m.start()), m.hash_kv()), (pairs, hashed), release)
        wait_for_format(m, 2)
        m.stop(how)
        expect((get_all(m.start()), m.hash_kv()), (pairs, hashed), release)
        expect(m.ctl("user", "list"), users)
        m.stop()
        utl("migrate", f"--data-dir={m.data}", "--to-storage=bbolt")
        m.program = theirs
        expect((get_all(m.start()), m.hash_kv()), (pairs, hashed), release)
        m.stop()


def they_refuse_a_later_format_and_change_nothing(folder, number):
    m = Member(folder)
    ours = m.program
    for release, how in itertools.product(releases(number - 1), (signal.SIGTERM, signal.SIGKILL)):
        shutil.rmtree(m.data, ignore_errors=True)
        m.program, m.flags = ours, (f"--store-format={number}",)
        fill(m.start())
        m.stop(how)
        before = tree(m.data)
        m.program, m.flags = f"{release}/etcd-server", ()
        refusal = "unknown table|names no table of ours|store format 3 is not supported"
        assert re.search(refusal, m.fails()[1]), m.log()
        expect(tree(m.data), before, release)
        for command in (
            ["defrag", f"--data-dir={m.data}"],
            ["compact", m.data, "--rev=4"],
            ["migrate", f"--data-dir={m.data}", "--to-storage=bbolt"],
            ["export", m.data],
        ):
            expect(tool("etcd-utl", *command, programs=release).returncode > 0, True, command)
            expect(tree(m.data), before, f"{release} {command}")


def a_cluster_rolls_forward_and_back_under_load(folder):
    theirs, ours = f"{releases()[-1]}/etcd-server", Member(folder).program
    cluster = Cluster(folder, programs=[theirs] * 3).start()
    load = Workload(cluster)

    def swap(m, program, *flags, offline=()):
        load.wait_for_progress()
        m.stop()
        if offline:
            utl(*offline, f"--data-dir={m.data}")
        m.program, m.flags = program, flags
        return m.spawn().wait_ready()

    for m in cluster.members:
        wait_for_format(swap(m, ours), 2)
    swap(cluster[0], theirs, offline=("migrate", "--to-storage=bbolt"))
    swap(cluster[1], theirs, offline=("defrag", "--store-format=1"))
    wait_for_format(swap(cluster[2], ours, "--store-format=1"), 1)
    swap(cluster[2], theirs)
    load.wait_for_progress()
    load.finish()
    cluster.expect_equal_hashes()


def register(tap):
    for case in (
        a_member_converts_both_ways,
        the_way_back_does_not_exceed_the_quota,
        the_way_back_converts_a_received_store,
        old_damage_gets_no_checksum,
        old_damage_steps_aside_unconverted,
    ):
        tap.case("conversion: " + case.__name__.replace("_", " "), case)
    tap.long_case("upstream: a mixed cluster agrees", a_mixed_cluster_agrees_on_compressed_values)
    for old, new in ((1, 2), (2, 3), (3, 2)):
        tap.long_case(f"conversion: a kill at any step from format {old} to {new} loses nothing",
                      a_kill_at_any_step_loses_nothing, old, new)
    for number in (2, 3):
        tap.long_case(f"releases: they refuse format {number} and change nothing",
                      they_refuse_a_later_format_and_change_nothing, number)
    for case in (
        their_directories_open_whole,
        a_cluster_rolls_forward_and_back_under_load,
    ):
        tap.long_case("releases: " + case.__name__.replace("_", " "), case)
