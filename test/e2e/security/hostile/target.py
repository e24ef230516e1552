"""The cluster under test, what it must withstand, and the clients that both ports share."""
import concurrent.futures
import contextlib
import re
import select
import socket
import ssl
import struct
import threading

from harness import DEADLINE_S, expect, until
from tls_cluster import SecureCluster
from tls_members import LOOPBACK, authority, client_context, connect, identity

MIB = 1 << 20
USER = "good"  # the CommonName of identity()
CROWD = 10000
REFUSED = (ConnectionError, ssl.SSLError)


class Target:
    """Three members with authentication. What is given to keep() is closed at the end."""

    def __init__(self, folder, *flags):
        self.cluster = SecureCluster(folder, *flags).start()
        self.leader = self.cluster.leader()
        for command in ("user add root --no-password", "user grant-role root root",
                        f"user add {USER} --no-password", f"user grant-role {USER} root",
                        "auth enable"):
            self.leader.insist(*command.split())
        self.kept = contextlib.ExitStack()
        self.keep = self.kept.enter_context
        # With authentication, the JSON gateway refuses certificates that have a CommonName.
        nameless = authority().sign("nameless", "/O=test", f"subjectAltName=IP:{LOOPBACK}\n",
                                    "ecdsa", (-1, 365))
        self.context = client_context(nameless)
        self.context_for_json = client_context(nameless, alpn=["h2"])
        self.context_for_grpc = client_context(identity(), alpn=["h2"])

    def connect(self, port):
        return self.keep(connect(port, self.context))

    def memory_mib(self):
        """Returns the most that any running member has."""
        most = 0
        for child in [member.child for member in self.cluster.members]:
            # A case may kill a member at any moment.
            with contextlib.suppress(OSError, AttributeError, TypeError), \
                    open(f"/proc/{child.pid}/status") as status:
                most = max(most, int(re.search(r"RssAnon:\s+(\d+)", status.read())[1]) // 1024)
        expect(most > 0, True, "a member runs")
        return most

    def terms(self):
        return [until(member.status, "a status")["raftTerm"] for member in self.cluster.members]


class Observer:
    """Notes the members' peak memory, and sends requests to the leader without any retry."""

    def __init__(self, target, writes):
        self.target, self.over = target, threading.Event()
        self.peak_mib = self.served = 0
        self.pool = concurrent.futures.ThreadPoolExecutor(2)
        self.jobs = [self.pool.submit(self.measure), self.pool.submit(self.ask, writes)]

    def measure(self):
        while not self.over.wait(0.02):
            self.peak_mib = max(self.peak_mib, self.target.memory_mib())

    def ask(self, writes):
        request = ("put", "observed", "v") if writes else ("get", "observed")
        while not self.over.wait(0.1):
            self.target.leader.ctl(*request)
            self.served += 1

    def finish(self):
        """Waits for one more whole request, and raises what any has raised."""
        enough = self.served + 2
        until(lambda: self.served >= enough or self.jobs[1].done(), "the well-behaved client")
        self.over.set()
        for job in self.jobs:
            job.result()


def withstands(folder, load, growth_mib, memory_limit_mib=None):
    """At a memory limit puts are rejected by design, so the well-behaved client then reads."""
    target = Target(folder, *([f"--memory-limit={memory_limit_mib}MiB"] * bool(memory_limit_mib)))
    terms, before_mib = target.terms(), target.memory_mib()
    observer = Observer(target, writes=memory_limit_mib is None)
    with target.kept:
        try:
            load(target)
            observer.finish()
        finally:
            observer.over.set()
    grown_mib = observer.peak_mib - before_mib
    print(f"# memory grew by {grown_mib} MiB; {observer.served} well-behaved requests")
    expect(grown_mib <= growth_mib, True, f"growth of {grown_mib} MiB, at most {growth_mib}")
    expect(target.terms(), terms, "no election")
    target.leader.insist("put", "afterwards", "v")
    target.cluster.expect_equal_hashes()


def add_cases(tap, port_name, rows):
    for load, *bounds in rows:
        tap.case(f"{port_name}: {load.__name__.replace('_', ' ')}", withstands, load, *bounds)


def in_parallel(function, count, threads=8):
    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        return list(pool.map(function, range(count)))


def plain_socket(target, port):
    """Starts to connect, without waiting for a place in the listener's queue."""
    plain = target.keep(socket.socket())
    plain.setblocking(False)
    plain.connect_ex((LOOPBACK, port))
    return plain


def send_until_refused(connection, head, piece, count):
    """Returns whether the server has ended the connection before all was sent."""
    try:
        connection.sendall(head)
        for _ in range(count):
            connection.sendall(piece)
    except REFUSED:
        return True
    return False


def status_of(connection):
    """Returns the HTTP status of the next response, or None if the connection is closed."""
    try:
        line = connection.recv(100)
    except REFUSED:
        return None
    return int(line.split()[1]) if line else None


def reset_connections(target, port):
    """Resets connections before, during and after their handshake."""
    def reset(number):
        with socket.create_connection((LOOPBACK, port), timeout=DEADLINE_S) as plain:
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if number % 10 == 0:
                with target.context.wrap_socket(plain, server_hostname=LOOPBACK) as secure:
                    secure.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
            elif number % 2:
                plain.sendall(b"\x16\x03\x01\x02\x00\x01")
    in_parallel(reset, CROWD)


def trickle_handshakes(target, port):
    """Sends a byte at a time of a ClientHello that never ends, until the server gives up on all."""
    waiting, poll = {}, select.poll()
    for _ in range(2000):
        plain = target.keep(socket.create_connection((LOOPBACK, port), timeout=DEADLINE_S))
        with contextlib.suppress(ConnectionError):
            plain.sendall(b"\x16\x03\x01\x3f\x00\x01")
        waiting[plain.fileno()] = plain
        poll.register(plain, select.POLLIN)

    def all_closed():
        for descriptor, _ in poll.poll(0):
            poll.unregister(waiting.pop(descriptor))
        for plain in waiting.values():
            with contextlib.suppress(ConnectionError):
                plain.send(b"\0")
        return not waiting
    until(all_closed, "the server closes every slow handshake", pause_s=0.5)


def oversized_http1_heads(target, port):
    heads = [(b"GET /", b"a" * 65536, 414), (b"GET / HTTP/1.1\r\nX: ", b"a" * 65536, 431),
             (b"GET / HTTP/1.1\r\n", b"X: a\r\n" * 10000, 431)]

    def send(number):
        head, piece, status = heads[number % len(heads)]
        with connect(port, target.context) as connection:
            refused = send_until_refused(connection, head, piece, 256)
            expect(refused or status_of(connection) in (status, None), True, head)
    in_parallel(send, 120)
