"""Entries or the store for a follower that is behind, and the WAL that is kept for it.

A running member sends 5,000 entries before its newest snapshot in any case. One that has restarted
does not, which lets the short cases decide with few entries."""
import base64
import concurrent.futures
import glob
import http.client
import json
import os
import subprocess

from catch_up import RECEIVED
from cluster import QUICK_ELECTIONS, READY, Cluster
from harness import BIN, DEADLINE_S, expect, until
from lag import outrun

MB = 1000 * 1000
CONNECTIONS = 8
MAX_WALS = 5  # and one more may have been begun since the last snapshot


def repeat(member, count, path, key, value_bytes=0):
    """Posts `count` requests of one entry each; `key` makes a key of a number."""
    value = base64.b64encode(os.urandom(value_bytes)).decode()  # so that it does not compress

    def run(first):
        connection = http.client.HTTPConnection("127.0.0.1", member.port, timeout=DEADLINE_S)

        def post(number):
            body = {"key": base64.b64encode(key(number)).decode(), "value": value}
            connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            return response.read() and response.status == 200
        for number in range(first, count, CONNECTIONS):
            until(lambda number=number: post(number), f"a request at {member}")
        connection.close()
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(run, range(CONNECTIONS)))


def grow_the_store(member, megabytes):
    repeat(member, megabytes, "/v3/kv/put", lambda number: b"large%d" % number, MB)


def grow_only_the_wal(member, megabytes):
    repeat(member, megabytes, "/v3/kv/deleterange", lambda _: b"x" * MB)


def snapshots_received(cluster, member):
    cluster.start().expect_equal_hashes()
    return member.log().count("receiving database snapshot")


def nothing(cluster):
    pass


def forget_the_floor(cluster):
    for member in cluster.members[1:]:
        os.unlink(os.path.join(member.data, "member/log-floor"))


def convert(cluster):
    """To bbolt, with the file put back as if upstream had found it there."""
    for member in cluster.members[1:]:
        subprocess.run([os.path.join(BIN, "etcd-utl"), "migrate", "--to-storage=bbolt",
                        "--data-dir", member.data], check=True, capture_output=True)
        with open(os.path.join(member.data, "member/log-floor"), "w") as floor:
            floor.write(f"{0:020}\n")


def after_a_restart(folder, while_away, while_stopped, gets_the_store):
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--snapshot-count=40").start()
    grow_the_store(cluster[1], 2)
    cluster.expect_equal_hashes()
    cluster[0].kill()
    while_away(cluster)
    outrun(cluster.members[1:])
    for member in cluster.members[1:]:
        member.stop()
    while_stopped(cluster)
    expect(snapshots_received(cluster, cluster[0]) > 0, gets_the_store)


def outweigh_the_store(cluster):
    grow_only_the_wal(cluster[1], 4)


def small_puts_beside_a_large_store(folder):
    cluster = Cluster(folder, "--unsafe-no-fsync").start()
    behind, leader = cluster.followers()[0], cluster.leader()
    grow_the_store(leader, 200)
    cluster.expect_equal_hashes()
    behind.stop()
    before = leader.metric("etcd_disk_wal_write_bytes_total")
    repeat(leader, 50000, "/v3/kv/put", lambda number: b"k%07d" % number, 150)
    expect(snapshots_received(cluster, behind), 0)
    entries = leader.metric("etcd_disk_wal_write_bytes_total") - before
    sent = behind.metric("etcd_network_peer_received_bytes_total")
    print(f"# {sent:.0f} bytes were sent for {entries:.0f} in the WAL")
    expect(50000 * 158 < sent < 1.5 * 50000 * 200, True, f"{sent} bytes")


def segments(member):
    return len(glob.glob(os.path.join(member.data, "member/wal/*.wal")))


def segments_are_kept(folder, *flags):
    """Not with --max-wals, and not once the member is back."""
    cluster = Cluster(folder, "--unsafe-no-fsync", "--election-timeout=5000", *flags).start()
    behind, leader = cluster.followers()[0], cluster.leader()
    grow_the_store(leader, 520)
    cluster.expect_equal_hashes()
    behind.stop()
    grow_only_the_wal(leader, 450)
    if flags:
        until(lambda: segments(leader) <= MAX_WALS + 1, "--max-wals is obeyed")
    else:
        expect(segments(leader) > MAX_WALS + 1, True, f"{segments(leader)} segments")
    behind.spawn()
    until(lambda: READY in behind.log(), f"{behind} has received 500 MB", deadline_s=5 * DEADLINE_S)
    expect(snapshots_received(cluster, behind) > 0, bool(flags))
    until(lambda: segments(leader) <= MAX_WALS + 1, "the segments are given up")
    expect(behind.metric(RECEIVED) > 0, bool(flags))


def register(tap):
    tap.case("retention: entries from before a snapshot and a restart", after_a_restart,
             nothing, nothing, False)
    tap.case("retention: the store, if the entries are more bytes", after_a_restart,
             outweigh_the_store, nothing, True)
    tap.long_case("retention: the store, below a converted snapshot", after_a_restart,
                  nothing, convert, True)
    tap.long_case("retention: the store, below an earlier release's snapshot", after_a_restart,
                  nothing, forget_the_floor, True)
    tap.long_case("retention: 50,000 small puts beside 200 MB", small_puts_beside_a_large_store)
    tap.long_case("retention: segments are kept for a member that is away", segments_are_kept)
    tap.long_case("retention: segments are not kept beyond --max-wals", segments_are_kept,
                  f"--max-wals={MAX_WALS}")
