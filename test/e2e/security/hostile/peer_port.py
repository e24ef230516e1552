"""What the holder of a member's certificate can do to the peer port."""
import contextlib

from harness import expect_in, until
from target import (CROWD, MIB, REFUSED, add_cases, in_parallel, oversized_http1_heads,
                    plain_socket, reset_connections, send_until_refused, status_of,
                    trickle_handshakes)
from tls_members import connect


def raft_post(target, length):
    cluster_id = until(target.leader.status, "a status")["header"]["cluster_id"]
    return (f"POST /raft HTTP/1.1\r\nHost: a\r\nX-Etcd-Cluster-ID: {cluster_id:x}\r\n"
            f"X-Server-Version: 3.7.5\r\nX-Min-Cluster-Version: 3.0.0\r\n"
            f"Content-Length: {length}\r\n\r\n").encode()


def ten_thousand_connections(target):
    """Each sends a request and stays, so older ones have to make room."""
    def open_and_ask(_):
        with contextlib.suppress(*REFUSED):
            connection = target.connect(target.leader.peer_port)
            connection.sendall(b"GET /raft/probing HTTP/1.1\r\nHost: a\r\n\r\n")
            return status_of(connection)
    statuses = in_parallel(open_and_ask, CROWD)
    expect_in(statuses.count(200), range(CROWD * 9 // 10, CROWD + 1), "those that were served")


def a_member_restarts_behind_ten_thousand_silent_connections(target):
    follower = target.cluster.others(target.leader)[0]
    follower.kill()
    for _ in range(CROWD):
        plain_socket(target, target.leader.peer_port)
    follower.spawn().wait_ready().insist("put", "back", "v")
    until(lambda: follower.log().count("established TCP streaming connection") >= 8, "its streams")


def a_flood_of_connection_resets(target):
    reset_connections(target, target.leader.peer_port)


def slow_handshakes(target):
    trickle_handshakes(target, target.leader.peer_port)


def slow_readers(target):
    def ask(_):
        connection = target.connect(target.leader.peer_port)
        connection.settimeout(2)  # a server that has stopped reading has passed
        with contextlib.suppress(TimeoutError):
            requests = b"GET /members HTTP/1.1\r\nHost: a\r\n\r\n" * 1000
            send_until_refused(connection, b"", requests, 1000)
    in_parallel(ask, 16)


def oversized_headers(target):
    oversized_http1_heads(target, target.leader.peer_port)


def oversized_bodies(target):
    heads = [(raft_post(target, 1 << 40), 400),
             (b"POST /leases HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000000\r\n\r\n", 413)]

    def send(number):
        head, status = heads[number % 2]
        with connect(target.leader.peer_port, target.context) as connection:
            send_until_refused(connection, head, bytes(MIB), 130 if status == 400 else 2)
            expect_in(status_of(connection), (status, None))
    in_parallel(send, 6, threads=2)


def unfinished_messages_on_many_connections(target):
    """They would hold 1 GiB."""
    head = raft_post(target, 17 * MIB)
    for _ in range(64):
        send_until_refused(target.connect(target.leader.peer_port), head, bytes(MIB), 16)


def register(tap):
    add_cases(tap, "peer port", [
        (ten_thousand_connections, 160),
        (a_member_restarts_behind_ten_thousand_silent_connections, 160),
        (a_flood_of_connection_resets, 64),
        (slow_handshakes, 160),
        (slow_readers, 96),
        (oversized_headers, 32),
        (oversized_bodies, 256),
        (unfinished_messages_on_many_connections, 384),
    ])
