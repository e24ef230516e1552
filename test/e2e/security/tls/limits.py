"""Floods, silent clients and bulk transfers. The unit tests of net check the limits themselves."""
import concurrent.futures
import socket
import time

from harness import DEADLINE_S, HELPERS, expect
from tls_cluster import SecureCluster
from tls_members import (DATA, LOOPBACK, Http2, TlsMember, client_context, field, get, identity,
                         served)

MIB = 1 << 20


def a_watch_overtakes_bulk_reads(folder):
    m = TlsMember(folder).start()
    for i in range(8):
        m.ctl("put", f"bulk{i}", input="v" * MIB, programs=HELPERS)
    client = Http2(m.port)
    client.call(1, "/etcdserverpb.Watch/Watch", field(1, field(1, b"watched")), end=False)
    while client.frame()[:2] != (DATA, 1):
        pass
    for stream in range(3, 35, 2):  # 128 MiB, far more than the sockets hold
        client.call(stream, "/etcdserverpb.KV/Range", field(1, b"bulk") + field(2, b"bulk9"))
    while client.frame()[0] != DATA:
        pass
    m.ctl("put", "watched", "event")
    before = 0
    while (frame := client.frame())[:2] != (DATA, 1):
        before += len(frame[2])
    expect(b"event" in frame[2], True)
    expect(before < 64 * MIB, True, f"{before} bytes of ranges came before the event")


def established_clients_work_during_a_flood(folder):
    m = TlsMember(folder, "--io-threads=1").start()
    client, context = Http2(m.port), client_context(identity())
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        flood = [pool.submit(served, m.port, context) for _ in range(64)]
        stream = 1
        while stream == 1 or not all(attempt.done() for attempt in flood):
            client.call(stream, "/etcdserverpb.KV/Put", field(1, b"k") + field(2, b"v"))
            while client.frame()[:2] != (DATA, stream):
                pass
            stream += 2
    expect({attempt.result() for attempt in flood}, {True})


def a_flood_on_both_ports_causes_no_election(folder):
    cluster = SecureCluster(folder, "--io-threads=1").start()
    leader, context = cluster.leader(), client_context(identity())
    before = [member.status()["raftTerm"] for member in cluster.members]
    with concurrent.futures.ThreadPoolExecutor(64) as pool:
        flood = [pool.submit(served, port, context)
                 for _ in range(250) for port in (leader.port, leader.peer_port)]
        while not all(attempt.done() for attempt in flood):
            leader.insist("put", "k", "v")
    expect({attempt.result() for attempt in flood}, {True})
    expect([member.status()["raftTerm"] for member in cluster.members], before)


def refusals_are_logged_at_a_limited_rate(folder):
    m = TlsMember(folder, "--io-threads=1").start()
    began = time.monotonic()
    for _ in range(200):
        with socket.create_connection((LOOPBACK, m.port), timeout=DEADLINE_S) as plain:
            get(plain)
    m.stop()
    lines, allowed = len(m.logged("rejected connection")), 11 + time.monotonic() - began
    expect(10 <= lines <= allowed, True, f"{lines} lines")


def a_silent_client_is_dropped(folder):
    m = TlsMember(folder).start()
    with socket.create_connection((LOOPBACK, m.port), timeout=DEADLINE_S) as silent:
        silent.sendall(b"\x16\x03\x01")
        expect(silent.recv(1), b"")
    m.wait_for_refusal("TLS handshake timeout")


def register(tap):
    tap.case("limits: a watch overtakes bulk reads", a_watch_overtakes_bulk_reads)
    tap.case("limits: established clients work during a flood",
             established_clients_work_during_a_flood)
    tap.case("limits: refusals are logged at a limited rate", refusals_are_logged_at_a_limited_rate)
    tap.long_case("limits: a flood on both ports causes no election",
                  a_flood_on_both_ports_causes_no_election)
    tap.long_case("limits: a silent client is dropped", a_silent_client_is_dropped)
