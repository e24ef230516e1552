"""Snapshot transfers whose other end freezes or refuses, and calls forwarded over slow links."""
import asyncio
import concurrent.futures
import glob
import itertools
import os
import re
import shutil
import socket
import time

from catch_up import RECEIVED
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, Cluster
from harness import expect, expect_in, until
from lag import outrun
from peer_proxy import READ_BYTES, Network

FIRST_BYTES = 1 << 20
VALUE_BYTES = 50000  # for a store of 6 MB
RENEWALS = 4
SAVE_FAILED = "failed to save incoming database snapshot"


class Links(Network):
    """Can delay all bytes by `delay_s`, and stop the next snapshot after its first megabyte."""

    def __init__(self):
        super().__init__()
        self.delay_s, self.holds_next, self.held = 0, False, False

    async def _copy(self, source, sink, sender, receiver):
        queue, total = asyncio.Queue(maxsize=64), 0
        writer = self.loop.create_task(self._deliver(queue, sink, sender, receiver))
        try:
            while data := await self.loop.sock_recv(source, READ_BYTES):
                total += len(data)
                await queue.put((time.monotonic() + self.delay_s, data))
                if self.holds_next and total > FIRST_BYTES and self._dialled(source):
                    self.holds_next, self.held = False, True
                    await asyncio.Event().wait()
            await queue.put((time.monotonic() + self.delay_s, b""))
            await writer
        finally:
            writer.cancel()
            await asyncio.gather(writer, return_exceptions=True)

    async def _dialler(self, request, port, target):
        await asyncio.sleep(3 * self.delay_s)  # the handshake, and the first request
        return await super()._dialler(request, port, target)

    def _dialled(self, source):
        """Entries flow the other way: from the member that was dialled."""
        return any(m.advertised_port == source.getsockname()[1] for m in self.listeners)

    async def _deliver(self, queue, sink, sender, receiver):
        while True:
            due, data = await queue.get()
            await asyncio.sleep(due - time.monotonic())
            await self._passable(sender, receiver)
            if not data:
                sink.shutdown(socket.SHUT_WR)
                return
            await self.loop.sock_sendall(sink, data)


def linked_cluster(folder, *flags):
    cluster = Cluster(folder, *flags, proxied=True)
    cluster.network.close()
    cluster.network = Links()
    return cluster.start()


def held_transfer(folder):
    """Returns a cluster, a leader, and a follower to which its snapshot is stuck on the way."""
    cluster = linked_cluster(folder, *EARLY_SNAPSHOTS)
    behind = cluster.followers()[0]
    behind.kill()
    outrun(cluster.others(behind), size=VALUE_BYTES)
    leader = cluster.leader()
    cluster.network.holds_next = True
    behind.spawn()
    until(lambda: cluster.network.held and "receiving database" in behind.log(), "a transfer")
    return cluster, leader, behind


def received_files(member):
    snap = os.path.join(member.data, "member/snap")
    return glob.glob(f"{snap}/*.snap.db") + glob.glob(f"{snap}/db.tmp*")


def the_sender_freezes(folder):
    cluster, leader, behind = held_transfer(folder)
    leader.pause()
    cluster.others(leader, behind)[0].insist("put", "needs", "the follower")
    expect_in(SAVE_FAILED, behind.log())
    until(lambda: not received_files(behind), "the files of both transfers are gone")
    leader.resume()
    cluster.expect_equal_hashes()


def the_connection_falls_silent(folder):
    cluster, _, behind = held_transfer(folder)
    until(lambda: behind.metric(RECEIVED) > 0 if behind.status() else False, "a second transfer")
    expect_in(SAVE_FAILED, behind.log())
    cluster.expect_equal_hashes()


def the_receiver_freezes(folder):
    cluster, leader, behind = held_transfer(folder)
    behind.pause()
    until(lambda: re.search("the member does not respond|leadership has changed", leader.log()),
          "the leader gives the transfer up")
    expect(leader.metric("etcd_network_snapshot_send_inflights_total"), 0)
    behind.resume()
    cluster.expect_equal_hashes()


def longest_pause_s(member):
    lines = [line for line in member.log().splitlines() if "receiving database snapshot" in line]
    clocks = [re.search(r"T(\d+):(\d+):([\d.]+)", line).groups() for line in lines]
    times = [3600 * int(h) + 60 * int(m) + float(s) for h, m, s in clocks]
    return max((b - a for a, b in itertools.pairwise(times)), default=0)


def a_refused_sender_backs_off(folder):
    """Without a pause, it would try again after each heartbeat of 30 ms."""
    cluster = Cluster(folder, "--heartbeat-interval=30", *EARLY_SNAPSHOTS).start()
    behind = cluster.followers()[0]
    behind.kill()
    outrun(cluster.others(behind))
    for member in cluster.others(behind):
        member.pause()
    behind.spawn()
    until(lambda: "serving peer traffic" in behind.log(), "the follower has swept its directory")
    obstacle = os.path.join(behind.data, "member/snap/db.tmp.received")
    os.mkdir(obstacle)
    for member in cluster.others(behind):
        member.resume()
    until(lambda: longest_pause_s(behind) > 0.4, "a long pause between two attempts")
    os.rmdir(obstacle)
    cluster.expect_equal_hashes()


def a_left_over_body_is_deleted(folder):
    """A crash between the rename of the store and the deletion of the body leaves this."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS).start()
    behind, body = cluster[0], os.path.join(folder, "body")
    behind.kill()
    outrun(cluster.others(behind))
    cluster[1].ctl("snapshot", "save", body)
    cluster.start()
    found = until(lambda: re.search(r'"applied snapshot".*?snapshot-index":(\d+)', behind.log()),
                  "a snapshot")
    behind.kill()
    shutil.copy(body, os.path.join(behind.data, f"member/snap/{int(found[1]):016x}.snap.db"))
    cluster.start().expect_equal_hashes()
    expect(received_files(behind), [])


def leases_over_a_slow_link(folder):
    """A call on a new connection takes more than an election timeout, and is made once."""
    cluster = linked_cluster(folder)
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    lease = leader.insist("lease", "grant", "600").split()[1]
    leader.insist("put", "key", "1", "--lease", lease)
    cluster.network.delay_s = 0.275
    with concurrent.futures.ThreadPoolExecutor(RENEWALS) as pool:  # more than are kept alive
        for said in pool.map(lambda _: follower.ctl("lease", "keep-alive", "--once", lease),
                             range(RENEWALS)):
            expect_in("TTL(600)", said)
    expect(leader.metric("etcd_debugging_lease_renewed_total"), RENEWALS)
    expect_in("attached keys([key])", follower.ctl("lease", "timetolive", "--keys", lease))
    expect(follower.ctl("get", "key"), "key\n1\n")


def a_renewal_follows_the_leader(folder):
    """It does not wait for the frozen leader until the request timeout has passed."""
    cluster = Cluster(folder).start()
    leader = cluster.leader()
    lease = leader.insist("lease", "grant", "600").split()[1]
    for follower in cluster.others(leader):
        follower.insist("get", "wait-for-the-grant")
    leader.pause()
    expect_in("TTL(600)", follower.ctl("lease", "keep-alive", "--once", lease))


def register(tap):
    tap.case("transfer: the sender freezes, and writes go on", the_sender_freezes)
    tap.long_case("transfer: a refused sender backs off", a_refused_sender_backs_off)
    tap.case("transfer: a body that a crash has left is deleted", a_left_over_body_is_deleted)
    tap.long_case("transfer: the connection falls silent", the_connection_falls_silent)
    tap.long_case("transfer: the receiver freezes", the_receiver_freezes)
    tap.long_case("forwarding: leases at 550 ms of round trip", leases_over_a_slow_link)
    tap.long_case("forwarding: a renewal follows the leader", a_renewal_follows_the_leader)
