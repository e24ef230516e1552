"""A write that is lost with its leader succeeds, and is applied once.

The sender's link to the leader is blocked, leadership moves, and the blocked bytes then arrive."""
import http.client
import json
import os
import socket
import subprocess

from cluster import Cluster, upstream
from harness import BIN, DEADLINE_S, expect, expect_in, until

PENDING = "etcd_server_proposals_pending"
REPEATED = "etcd_server_proposals_repeated_total"
LONG_TIMEOUTS = ("--election-timeout=8000", "--raft-read-timeout=2m", "--raft-write-timeout=2m")


def begin(member, *arguments):
    """Starts etcd-ctl, and returns it once the member has proposed its write."""
    pending = member.metric(PENDING)
    child = subprocess.Popen([os.path.join(BIN, "etcd-ctl"), f"--endpoints={member.endpoint}",
                              f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s",
                              *arguments], stdout=subprocess.DEVNULL)
    until(lambda: member.metric(PENDING) > pending, f"{member} proposes")
    return child


def begin_http(member, method, path, body, half_closes=False):
    """Likewise for an HTTP request; returns its connection."""
    pending = member.metric(PENDING)
    connection = http.client.HTTPConnection(member.endpoint, timeout=DEADLINE_S)
    connection.connect()
    # Corked, the request and the end of the stream arrive together.
    connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, half_closes)
    connection.request(method, path, body)
    if half_closes:
        connection.sock.shutdown(socket.SHUT_WR)
    until(lambda: member.metric(PENDING) > pending, f"{member} proposes")
    return connection


def writes_to(sender, receiver):
    marks = ("established", '"stream-writer-type":"stream Message"', receiver.hex_id)
    return any(all(mark in line for mark in marks) for line in sender.log().splitlines())


def block_sender(folder, *flags, program=None):
    """Returns a cluster whose first member leads, and gets nothing from the second."""
    cluster = Cluster(folder, *LONG_TIMEOUTS, *flags, programs=[program, None, None],
                      proxied=True).start()
    cluster.make_leader(cluster[0])
    until(lambda: writes_to(cluster[1], cluster[0]), "a stream to the leader")
    cluster[1].insist("del", "nothing")
    cluster.network.block([(cluster[1], cluster[0])])
    return cluster


def versions(cluster):
    """Returns the version of each key, after the blocked bytes have arrived."""
    cluster.heal()
    cluster.make_leader(cluster[0])
    cluster[1].insist("del", "nothing")
    found = json.loads(cluster[1].insist("get", "", "--prefix", "-w", "json"))
    return [kv["version"] for kv in found.get("kvs", [])]


def repeated_unless_canceled(folder):
    cluster = block_sender(folder)
    _, sender, successor = cluster.members
    canceled = begin(sender, "put", "canceled", "1")
    canceled.kill()
    canceled.wait()
    until(lambda: sender.metric('grpc_server_handled_total{grpc_code="Canceled",grpc_method="Put"'),
          "the member sees that the client has gone")
    calls = [begin(sender, "put", "kept", "1"), begin(sender, "lease", "grant", "600")]
    cluster.make_leader(successor)
    expect([call.wait(DEADLINE_S) for call in calls], [0, 0])
    expect(sender.metric(REPEATED), 2)
    expect(versions(cluster), [1])


def repeated_over_http(folder):
    cluster = block_sender(folder, "--enable-v2")
    _, sender, successor = cluster.members
    gone = [begin_http(sender, "POST", "/v3/kv/put", '{"key":"YQ=="}'),
            begin_http(sender, "POST", "/v3/lock/unlock", '{"key":"YQ=="}'),
            begin_http(sender, "PUT", "/v2/keys/gone?value=1", "")]
    sender.await_ticks(10)
    for connection in gone:
        connection.close()
    calls = [begin_http(sender, "POST", "/v3/kv/put", '{"key":"Yg=="}'),
             begin_http(sender, "POST", "/v3/lock/lock", '{"name":"Yw=="}'),
             begin_http(sender, "PUT", "/v2/keys/d?value=1&prevExist=false", "")]
    cluster.make_leader(successor)
    expect([call.getresponse().status for call in calls], [200, 200, 201])
    expect(sender.metric(REPEATED), 3)
    expect(set(versions(cluster)), {1})


def repeated_after_a_half_close(folder):
    cluster = block_sender(folder, "--enable-v2")
    _, sender, successor = cluster.members
    calls = [begin_http(sender, "POST", "/v3/kv/put", '{"key":"YQ=="}', half_closes=True),
             begin_http(sender, "PUT", "/v2/keys/b?value=1&prevExist=false", "", half_closes=True)]
    cluster.make_leader(successor)
    cluster.heal()
    expect([call.getresponse().status for call in calls], [200, 201])


def a_leader_that_loses_large_packets(folder):
    cluster = Cluster(folder, proxied=True).start()
    leader = cluster.leader()
    followers = cluster.others(leader)
    cluster.network.limit([(leader, follower) for follower in followers], 8000)
    followers[0].insist("put", "large", "x" * 20000)
    expect_in("entries do not reach the followers in time", leader.log())


def not_repeated_without_the_promise(folder):
    cluster = block_sender(folder, program=upstream())
    _, sender, successor = cluster.members
    call = begin(sender, "put", "passed-on", "1")
    cluster.make_leader(successor)
    sender.insist("del", "nothing")
    cluster.heal()
    expect(call.wait(DEADLINE_S), 0)
    expect(sender.metric(REPEATED), 0)
    expect(versions(cluster), [1])


def register(tap):
    tap.case("lost leader: a write is repeated, unless it was canceled", repeated_unless_canceled)
    tap.long_case("lost leader: JSON, lock and v2 requests are repeated", repeated_over_http)
    tap.long_case("lost leader: requests are repeated for a client that half-closes",
                  repeated_after_a_half_close)
    tap.long_case("lost leader: it steps down if its links lose large packets",
                  a_leader_that_loses_large_packets)
    tap.long_case("lost leader: upstream passes a write on, so it is not repeated",
                  not_repeated_without_the_promise)
