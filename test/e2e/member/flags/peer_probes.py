"""Probes of the flags that concern other members."""
import contextlib
import select
import socket

from cluster import Cluster
from harness import DEADLINE_S, Member, expect, expect_in, until
from ports import free_port
from probes import beside, probe, refusal


@probe("initial-cluster-state")
def joining(folder):
    """A new member would wait for its peer, and an existing one must ask it for the members."""
    absent = f"http://127.0.0.1:{free_port()}"
    status, log = beside(folder, absent, "--initial-cluster-state=existing").fails()
    expect(status, 1, log)
    expect_in("cannot fetch cluster info", log)


@probe("strict-reconfig-check")
def reconfiguration(folder):
    """One of three members never starts, and a fourth would cost the quorum."""
    cluster = Cluster(folder, "--bootstrap-with-majority")
    strict, lenient, _ = cluster.members
    lenient.flags += ("--strict-reconfig-check=false",)
    for member in (strict.spawn(), lenient.spawn()):
        member.wait_ready()
    url = f"http://127.0.0.1:{free_port()}"
    add = ("member", "add", "d", f"--peer-urls={url}")
    expect_in("unhealthy cluster", refusal(strict, *add))
    # An election may lose the request, and without a quorum its response may not come.
    until(lambda: url in lenient.ctl("member", "list", "--consistency=s")
          or lenient.ctl(*add, check=False) is None, "a fourth member")


def unanswered(stack, folder, request, *flags):
    """Starts a member whose peer is silent; returns its first connection that sends `request`."""
    port = free_port()
    peer = stack.enter_context(socket.create_server(("127.0.0.1", port)))
    peer.settimeout(DEADLINE_S)
    beside(folder, f"http://127.0.0.1:{port}", f"--data-dir={folder}/{port}",
           "--bootstrap-with-majority", *flags).spawn()

    def accept():
        connection = stack.enter_context(peer.accept()[0])
        connection.settimeout(DEADLINE_S)
        if connection.recv(65536).startswith(request):
            return connection
        connection.close()
        return None
    return until(accept, request)


def is_closed(connection):
    try:
        return bool(select.select([connection], [], [], 0)[0]) and not connection.recv(65536)
    except ConnectionError:
        return True


def outlasts_the_default(folder, request, flag):
    """The member with the default begins later, and gives up while the other still waits."""
    with contextlib.ExitStack() as stack:
        patient = unanswered(stack, folder, request, flag)
        usual = unanswered(stack, folder, request)
        until(lambda: is_closed(usual), "the default timeout")
        expect([is_closed(patient) for _ in range(2)], [False, False])


@probe("raft-read-timeout", long=True)
def read_timeout(folder):
    outlasts_the_default(folder, b"GET /raft/stream/", "--raft-read-timeout=1h")


@probe("raft-write-timeout", long=True)
def write_timeout(folder):
    outlasts_the_default(folder, b"POST /raft ", "--raft-write-timeout=1h")


@probe("compact-hash-check-time")
def compaction_check(folder):
    """By default the first check comes after a minute, and the second after the deadline."""
    m = Member(folder, "--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=50ms")
    m.start()
    until(lambda: m.log().count("starting compact hash check") >= 3, "three checks")
