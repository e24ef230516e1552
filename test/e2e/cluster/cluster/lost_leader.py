"""A write that is lost with its leader succeeds, and is applied once.

The sender's link to the leader is blocked, leadership moves, and the blocked bytes then arrive."""
import json
import os
import subprocess

from cluster import Cluster, last_release, upstream
from harness import BIN, DEADLINE_S, expect, until

PENDING = "etcd_server_proposals_pending"
REPEATED = "etcd_server_proposals_repeated_total"
LONG_TIMEOUTS = ("--election-timeout=8000", )


def begin(member, *arguments):
    """Starts etcd-ctl, and returns it once the member has proposed its write."""
    pending = member.metric(PENDING)
    child = subprocess.Popen([os.path.join(BIN, "etcd-ctl"), f"--endpoints={member.endpoint}",
                              f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s",
                              *arguments], stdout=subprocess.DEVNULL)
    until(lambda: member.metric(PENDING) > pending, f"{member} proposes")
    return child


def writes_to(sender, receiver):
    marks = ("established", '"stream-writer-type":"stream Message"', receiver.hex_id)
    return any(all(mark in line for mark in marks) for line in sender.log().splitlines())


def block_sender(folder, program=None):
    """Returns a cluster whose first member leads, and gets nothing from the second."""
    cluster = Cluster(folder, *LONG_TIMEOUTS, programs=[program, None, None], proxied=True).start()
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


def not_repeated_without_the_promise(folder, program):
    cluster = block_sender(folder, program())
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
    for name, program in (("upstream", upstream), ("0.2.0", last_release)):
        tap.long_case(f"lost leader: {name} passes a write on, so it is not repeated",
                      not_repeated_without_the_promise, program)
