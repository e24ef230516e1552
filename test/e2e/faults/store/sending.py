"""The form in which a store goes to another member: its rows as they are stored, or bbolt."""

import os
import re
import struct
from collections.abc import Callable

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, ClusterMember, upstream
from harness import Tap, expect, expect_in, until
from lag import outrun, write
from repair import REPAIRS, ROW, commit, meet_damage
from sample import db, fill, flip, get_all, noise, patch, put_all, read, text

PAIRS = 300
PLAIN_BYTES = PAIRS * 10000
REFUSED = "the received store is damaged"
HEAD_BYTES, REVISION_BYTES = 21, 17


def with_one_behind(folder: str, *flags: str, programs: list[str | None] | None = None,
                    proxied: bool = False) -> tuple[Cluster, ClusterMember]:
    """Returns a cluster whose first member leads, and its last, which is down and needs a store."""
    # With a shorter log, a slow founder gets a store, and the leader then keeps its log for 30 s.
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, *flags, programs=programs, proxied=proxied).start()
    behind = cluster[2]
    cluster.make_leader(cluster[0])
    behind.insist("put", "old", "1")
    behind.stop()
    fill(cluster[0])
    put_all(cluster[0], {f"/pod/{n}": text(500, n) * 20 for n in range(PAIRS)})
    if cluster[0].program.endswith("etcd-server"):
        outrun(cluster.others(behind))
    else:
        write(cluster[0], SNAPSHOT_LAG)
    return cluster, behind


def received_bytes(member: ClusterMember) -> int:
    pattern = r'received and saved database snapshot.*?size-bytes":(\d+)'
    return int(until(lambda: re.search(pattern, member.log()), f"{member} receives a store")[1])


def size_of(member: ClusterMember) -> int:
    member.insist("endpoint", "hashkv")
    return member.status()["dbSize"]


def expect_caught_up(cluster: Cluster, member: ClusterMember) -> None:
    cluster.expect_equal_hashes()
    expect(get_all(member), get_all(cluster.leader()))


def our_members_send_rows_as_they_are_stored(folder: str) -> None:
    cluster, behind = with_one_behind(folder)
    decompressed = cluster[0].metric("etcd_mvcc_db_decompressed_bytes_total")
    assert received_bytes(behind.start()) < min(size_of(cluster[0]), PLAIN_BYTES / 4)
    expect(cluster[0].metric("etcd_mvcc_db_decompressed_bytes_total"), decompressed)
    expect_caught_up(cluster, behind)
    behind.kill()
    expect_caught_up(cluster, behind.start())


def a_repair_carries_rows(folder: str) -> None:
    cluster, victim = with_one_behind(folder)
    received_bytes(victim.start())
    victim.stop()
    commit(victim.start())
    flip(db(victim), ROW)
    meet_damage(victim, "/noise/1")
    assert received_bytes(victim) < PLAIN_BYTES / 4
    until(lambda: victim.metric(REPAIRS) == 1, "the repair")
    expect_caught_up(cluster, victim)


def other_settings_get_rows_too(folder: str, flag: str) -> None:
    cluster, behind = with_one_behind(folder)
    behind.flags += (flag,)
    assert received_bytes(behind.start()) < PLAIN_BYTES / 4
    expect_caught_up(cluster, behind)
    expect(size_of(behind) > PLAIN_BYTES, flag.endswith("none"), "the rows are uncompressed")


def upstream_gets_and_sends_bbolt(folder: str, sends: bool) -> None:
    programs = [upstream(), upstream(), None] if sends else [None, None, upstream()]
    cluster, behind = with_one_behind(folder, programs=programs)
    if not sends:
        behind.start()
        until(lambda: "applied snapshot" in behind.log(), "upstream installs a store")
    else:
        assert received_bytes(behind.start()) > PLAIN_BYTES
    expect_caught_up(cluster, behind)


def a_store_that_fitted_the_quota_fits_an_equal_one(folder: str) -> None:
    quota = 3000000
    cluster, behind = with_one_behind(folder, f"--quota-backend-bytes={quota}")
    batch = 0
    while size_of(cluster[0]) < quota * 0.8:
        batch += 1
        put_all(cluster[0], {f"/more/{batch}/{n}": text(9000, n) for n in range(20)})
    for member in cluster.others(behind):
        member.ctl("defrag")
    assert received_bytes(behind.start()) < quota
    cluster.expect_equal_hashes()
    assert behind.status()["dbSizeInUse"] <= size_of(cluster[0])
    behind.ctl("put", "still", "fits")
    expect(behind.ctl("alarm", "list"), "")


def expect_old_store(member: ClusterMember) -> None:
    """The file is read, since a member that is behind may serve nothing."""
    content = read(db(member))
    expect((b"\x0a\x03old" in content, b"/pod/" in content), (True, False))
    assert "saved database snapshot" not in member.log()


def a_row_that_is_damaged_on_the_way_is_never_installed(folder: str) -> None:
    """A bbolt file would get through, so the receiver must not ask for one."""
    cluster, behind = with_one_behind(folder, proxied=True)
    cluster.network.replacements[behind] = (b"/pod/", b"/bad/")
    behind.spawn()
    until(lambda: behind.log().count("receiving database snapshot") > 3, "several transfers")
    expect_in(f"{REFUSED}: a frame fails its checksum", behind.log())
    expect_old_store(behind)
    cluster.network.replacements.clear()
    assert received_bytes(behind) < PLAIN_BYTES / 4
    expect_caught_up(cluster, behind.wait_ready())


def a_cut_stream_leaves_the_old_store(folder: str) -> None:
    cluster, behind = with_one_behind(folder, proxied=True)
    put_all(cluster[0], {f"/noise/{n}": noise(500000, n) for n in range(2, 8)})
    cluster.network.throttle([(m, behind) for m in cluster.others(behind)], 300000)
    behind.spawn()
    partial = f"{db(behind)}.tmp.received"
    until(lambda: os.path.exists(partial) and os.path.getsize(partial) > 0, "a part of the store")
    for member in cluster.others(behind):
        member.kill()
    cluster.network.reset(behind)  # the kernel's buffers can hold the whole rest
    cluster.heal()
    until(lambda: not os.path.exists(partial), "the part is deleted")
    expect_old_store(behind)
    behind.kill()
    expect_caught_up(cluster.start(), behind)


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def spoil_value(path: str, key: bytes) -> None:
    """Changes a short compressed row, and gives its record a valid checksum."""
    content = bytearray(read(path))
    for found in list(re.finditer(re.escape(bytes([0x0A, len(key)]) + key), content)):
        start = found.start() - HEAD_BYTES
        tag_at = found.start() + struct.unpack_from("<I", content, found.start() - 4)[0]
        content[tag_at - 1] ^= 1
        checksum = crc32c(content[start:tag_at + 1] + content[start - REVISION_BYTES:start])
        patch(path, start, content[start:tag_at + 1] + struct.pack("<I", checksum))


def a_sender_learns_of_a_value_that_does_not_decompress(folder: str) -> None:
    cluster, behind = with_one_behind(folder)
    sender = cluster[0]
    sender.insist("put", "/spoilt", "z" * 2000)
    until(lambda: size_of(sender) and b"/spoilt" in read(db(sender)), "a commit")
    cluster.make_leader(sender)
    spoil_value(db(sender), b"/spoilt")
    behind.spawn()
    until(lambda: sender.metric(REPAIRS) == 1, "the sender is repaired")
    expect_in("the value does not decompress", behind.log())
    expect_caught_up(cluster, behind.wait_ready())


def register(tap: Tap) -> None:
    def name(case: Callable[..., None]) -> str:
        return "sending: " + case.__name__.replace("_", " ")

    for case in (
        our_members_send_rows_as_they_are_stored,
        a_repair_carries_rows,
        a_store_that_fitted_the_quota_fits_an_equal_one,
        a_row_that_is_damaged_on_the_way_is_never_installed,
    ):
        tap.case(name(case), case)
    for case in (
        a_cut_stream_leaves_the_old_store,
        a_sender_learns_of_a_value_that_does_not_decompress,
    ):
        tap.long_case(name(case), case)
    for flag in ("--store-compression=none", "--quota-backend-bytes=99000000"):
        tap.long_case(f"{name(other_settings_get_rows_too)} ({flag})",
                      other_settings_get_rows_too, flag)
    for sends, role in enumerate(("receives", "sends")):
        tap.long_case(f"{name(upstream_gets_and_sends_bbolt)} (it {role})",
                      upstream_gets_and_sends_bbolt, bool(sends))
