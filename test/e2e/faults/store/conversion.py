"""The conversion of an older store to format 3 while its member serves."""

import contextlib
import itertools
import os
import subprocess

import lag
from bad_disk import fault, with_shim
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, upstream
from disks import copy_tree, copy_without_ballast, logged
from handover import go_on
from harness import BIN, DEADLINE_S, Member, Skip, expect, expect_in, until
from reformat import set_format
from sample import (
    FORMAT,
    db,
    fill,
    flip,
    format_of,
    get_all,
    metric,
    noise,
    patch,
    put_all,
    text,
    utl,
    wait_for_format,
)

KEEPS = "the store keeps its format for now"
MB = 1 << 20
SMALL_QUOTA = (f"--quota-backend-bytes={4 * MB}", "--auto-defrag=false", "--backend-batch-limit=1")
TICKS = "etcd_server_tick_late_seconds_count"


def old_member(folder, number, *flags):
    """Returns a stopped member whose store has that format, its pairs and its hash."""
    m = Member(folder, *flags).start()
    pairs, hashed = fill(m, 10), m.hash_kv()
    m.stop()
    set_format(m.data, number)
    return m, pairs, hashed


@contextlib.contextmanager
def converting(*members):
    """Starts the members, whose conversions do not end before the block does."""
    with fault("hung-copy", *map(with_shim, members)):
        for m in [m.spawn() for m in members]:
            until(lambda m=m: os.path.exists(f"{db(m)}.tmp.defrag") and "ready to serve" in m.log(),
                  "a member that serves and copies")
        yield


def await_ticks(member, count):
    end = metric(member, TICKS) + count
    until(lambda: metric(member, TICKS) >= end, f"{count} ticks", pause_s=0.1)


def a_member_serves_while_it_converts(folder, number):
    m, pairs, hashed = old_member(folder, number)
    with converting(m):
        expect((get_all(m), m.hash_kv()), (pairs, hashed))
        pairs["/later"] = text(5000)
        put_all(m, {"/later": pairs["/later"]})
        m.ctl("del", "/text/1")
        del pairs["/text/1"]
        m.ctl("snapshot", "save", f"{folder}/backup.db")  # which commits the store
        hashed = m.hash_kv()
        expect(metric(m, FORMAT), number)
    wait_for_format(m, 3)
    expect((get_all(m), m.hash_kv()), (pairs, hashed))
    m.stop()
    expect(format_of(m), 3)
    utl("check", m.data)


def a_clients_defragmentation_goes_first(folder):
    m, pairs, _ = old_member(folder, 2)
    with converting(m):
        client = subprocess.Popen([f"{BIN}/etcd-ctl", "--endpoints", m.endpoint, "defrag",
                                   f"--command-timeout={DEADLINE_S}s"], stdout=subprocess.DEVNULL)
        until(lambda: any(line.startswith("grpc_server_started_total") and "Defragment" in line
                          and line.endswith(" 1") for line in m.http("/metrics")[2].splitlines()),
              "the request")
        await_ticks(m, 3)
    expect(client.wait(DEADLINE_S), 0)
    wait_for_format(m, 3)
    expect_in("has given way", logged(m, KEEPS)[0]["error"])
    expect(get_all(m), pairs)


def it_gives_up_before_the_disk_is_full(folder: str) -> None:
    """It begins again once there is space."""
    m, _, _ = old_member(folder, 2)
    with contextlib.ExitStack() as disk:
        with converting(m):
            disk.enter_context(fault("full", m))
        expect_in("more free disk space", until(lambda: logged(m, KEEPS), "its end")[0]["error"])
        expect((metric(m, FORMAT), os.path.exists(f"{db(m)}.tmp.defrag")), (2, False))
    wait_for_format(m, 3)


def history_that_is_compacted_meanwhile_fills_no_quota(folder: str) -> None:
    m, _, _ = old_member(folder, 2, *SMALL_QUOTA)
    with converting(m):
        for n in range(24):
            put_all(m, {"/hot": noise(MB // 4, n)})
            revision = m.ctl("put", "/hot", "1", "-w", "fields").split('"Revision" : ')[1]
            m.ctl("compaction", revision.split()[0])
    wait_for_format(m, 3)
    expect((m.ctl("alarm", "list"), m.log().count(KEEPS)), ("", 0))


def unconverted_members_send_a_snapshot_and_a_repair(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS).start()
    behind, others = cluster[0], cluster[1:]
    pairs = fill(behind)
    cluster.expect_equal_hashes()
    for m, number in zip(cluster.members, (1, 2, 2), strict=True):
        m.stop()
        set_format(m.data, number)
    with converting(*others):
        lag.write(cluster.leader(among=others), SNAPSHOT_LAG)
        behind.start()
        until(lambda: "applied snapshot" in behind.log(), "a snapshot")
        wait_for_format(behind, 3)
        behind.stop()
        patch(db(behind), 8192, bytes(os.path.getsize(db(behind)) - 8192))
        behind.start()
        until(lambda: behind.metric("etcd_server_store_repairs_total") == 1, "a repair")
        expect([metric(m, FORMAT) for m in cluster.members], [3, 2, 2])
    cluster.expect_equal_hashes()
    expect({key: get_all(behind)[key] for key in pairs}, pairs)


def upgraded_with_damage(folder, size):
    cluster = Cluster(folder, size=size).start()
    damaged = cluster.followers()[0]
    put_all(damaged, {"/noise": noise(3000)})
    cluster.expect_equal_hashes()
    for m in [damaged, *cluster.others(damaged)]:
        m.stop()
        set_format(m.data, 1)
    flip(db(damaged), noise(3000)[100:116])
    for m in cluster.members:
        m.spawn()
    return cluster, damaged


def old_damage_steps_aside_unconverted(folder):
    cluster, damaged = upgraded_with_damage(folder, 3)
    for m in cluster.others(damaged):
        wait_for_format(m.wait_ready(), 3)
    until(lambda: '"reason":"diverged"' in damaged.log(), "the damaged member steps aside")
    expect(metric(damaged, FORMAT), 1)


def old_damage_gets_no_checksum(folder):
    """Of two members, neither is outvoted."""
    _, damaged = upgraded_with_damage(folder, 2)
    until(lambda: "hash differs from that of others" in damaged.log(), "a refusal")
    damaged.ctl("defrag")
    damaged.insist("put", "still", "writable")
    expect(metric(damaged, FORMAT), 1)
    damaged.stop()
    utl("defrag", damaged.data)
    expect(format_of(damaged), 1)


def a_kill_at_any_step_loses_nothing(folder, number):
    if subprocess.run(["strace", "-o", "/dev/null", "true"], check=False).returncode != 0:
        raise Skip("strace may not trace")
    m = Member(folder).start()
    pairs, hashed = fill(m, 40), m.hash_kv()
    m.stop()
    set_format(m.data, number)
    saved, kills = f"{folder}/saved", 0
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
            wait_for_format(m, 3)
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


def register(tap):
    for number in (1, 2):
        tap.case(f"conversion: a member serves while it converts format {number}",
                 a_member_serves_while_it_converts, number)
        tap.long_case(f"conversion: a kill at any step from format {number} loses nothing",
                      a_kill_at_any_step_loses_nothing, number)
    for case in (
        a_clients_defragmentation_goes_first,
        it_gives_up_before_the_disk_is_full,
        history_that_is_compacted_meanwhile_fills_no_quota,
        unconverted_members_send_a_snapshot_and_a_repair,
        old_damage_gets_no_checksum,
        old_damage_steps_aside_unconverted,
    ):
        tap.case("conversion: " + case.__name__.replace("_", " "), case)
    tap.long_case("upstream: a mixed cluster agrees", a_mixed_cluster_agrees_on_compressed_values)
