"""Requests and streams that end in rare ways. Each must release what it holds."""
import contextlib
import socket
import struct
import threading

import h2
from auth_api import READ
from harness import DEADLINE_S, expect, expect_in, until
from keep_alives import RECEIVED, KeepAlive, grant
from leasing import FLAG as LEASING
from leasing import own
from proxied import CLIENTS, Proxy, Watch, client, member, metric, paused, setup

FETCHES_MAX = 16
GET_METRICS = b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n"
CANCELED = 'grpc_server_handled_total{grpc_code="Canceled",grpc_method="%s"'


class Listener:
    """Stands in for a member's address."""

    def __init__(self):
        self.socket = CLIENTS.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.socket.settimeout(DEADLINE_S)
        self.endpoint = f"127.0.0.1:{self.socket.getsockname()[1]}"

    def accept(self):
        link = CLIENTS.enter_context(self.socket.accept()[0])
        link.settimeout(DEADLINE_S)
        return link

    def fetch(self):
        """Returns the next connection that asks for /metrics."""
        while not (link := self.accept()).recv(4096).startswith(b"GET /metrics"):
            pass
        return link


class Barrier(Listener):
    """Relays to a member, but holds back the `nth` request with `mark` until `opened` is set."""

    def __init__(self, m, mark, nth=1):
        super().__init__()
        self.mark, self.left = mark, nth
        self.reached, self.opened = threading.Event(), threading.Event()
        CLIENTS.callback(self.opened.set)
        threading.Thread(target=self.serve, args=(m,), daemon=True).start()

    def serve(self, m):
        with contextlib.suppress(OSError):
            while near := self.socket.accept()[0]:
                far = socket.create_connection(("127.0.0.1", m.port))
                for ends in ((near, far, True), (far, near, False)):
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source, target, inspects):
        with contextlib.suppress(OSError), source:
            while data := source.recv(65536):
                self.left -= inspects and self.mark in data
                if inspects and self.left == 0:
                    self.reached.set()
                    self.opened.wait()
                target.sendall(data)


def clients_leave_while_the_metrics_are_fetched(folder):
    silent = Listener()
    proxy = Proxy(folder, [silent]).start()
    get = {":method": "GET", ":scheme": "http", ":path": "/metrics", ":authority": "a"}
    for request in (GET_METRICS,
                    h2.PREFACE + h2.frame(h2.SETTINGS) + h2.headers(1, get, h2.END_STREAM)):
        with h2.connect(proxy, request) as link:
            fetch = silent.fetch()
            link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        expect(fetch.recv(1), b"", "the fetch ends with its client")


def fetches_are_limited_and_end_at_a_bad_response(folder):
    broken = Listener()
    proxy = Proxy(folder, [broken]).start()
    waiting = [(CLIENTS.enter_context(h2.connect(proxy, GET_METRICS)), broken.fetch())
               for _ in range(FETCHES_MAX)]
    expect(proxy.http("/metrics")[0], 503)
    link, fetch = waiting[0]
    fetch.sendall(b"this is not HTTP\r\n\r\n")
    expect_in(b"HTTP/1.1 500", link.recv(4096))


def a_fetch_without_a_response_times_out(folder):
    expect_in("no response in time", Proxy(folder, [Listener()]).start().http("/metrics")[2])


def a_health_check_ends_when_its_watch_gets_no_response(folder):
    barrier = Barrier(member(folder), b"\x0a\3\x0a\1a")  # the creation of a watch of "a"
    proxy = Proxy(folder, [barrier]).start()
    until(lambda: "WATCH TIMEOUT" in proxy.http("/proxy/health")[2], "the reason")


def a_keep_alive_stream_may_end_without_a_request(folder):
    stream = KeepAlive(setup(folder)[1])
    stream.child.stdin.close()
    expect(stream.end(), (0, ""))


def a_renewal_whose_client_has_left_is_not_repeated(folder):
    m, proxy, direct, _ = setup(folder)
    grant(direct, 1, 2)
    staying, leaving = KeepAlive(proxy), KeepAlive(proxy)
    expect(staying.ask(1).next(), (1, 600))
    with paused(m):
        leaving.ask(2)
        until(lambda: proxy.metric(RECEIVED) == 2, "the request")
        leaving.close()
        until(lambda: proxy.metric(CANCELED % "LeaseKeepAlive"), "its end")
        with paused(proxy):
            m.kill()
            m.start()
    expect(staying.ask(1).next(), (1, 600))
    expect(metric(m, "etcd_debugging_lease_renewed_total"), 1)


def watch_that_will_be_refused(folder):
    """The permission goes after the proxy's check, and before the member sees the watch."""
    m = member(folder)
    direct = client(m)
    direct.add_user("alice", (READ, "marked", ""), (READ, "o", "p"))
    token = direct.enable().login("alice")
    barrier = Barrier(m, b"marked", nth=2)
    proxy = Proxy(folder, [barrier]).start()
    Watch(proxy, token=token).create("open")  # keeps the stream to the member open
    watch = Watch(proxy, token=token).request("marked")
    expect(barrier.reached.wait(DEADLINE_S), True)
    direct.must("RoleRevokePermission", (1, "alice"), (2, "marked"))
    return proxy, barrier, watch, token


def a_watch_that_the_member_refuses_is_refused(folder):
    _, barrier, watch, _ = watch_that_will_be_refused(folder)
    barrier.opened.set()
    expect_in("permission denied", watch.next().reason)


def a_client_leaves_before_the_member_refuses_its_watch(folder):
    proxy, barrier, watch, token = watch_that_will_be_refused(folder)
    watch.close()
    until(lambda: proxy.metric(CANCELED % "Watch"), "the end of the stream")
    barrier.opened.set()
    Watch(proxy, token=token).create("other")


def a_refused_watch_of_the_leasing_keys_ends_the_session(folder):
    m, proxy, direct, through = setup(folder, LEASING)
    own(through, direct, "k")
    direct.enable()
    with paused(proxy):
        m.kill()
        m.start()
    proxy.wait_for("the watch of the leasing keys was cancelled")


SHORT = [clients_leave_while_the_metrics_are_fetched, fetches_are_limited_and_end_at_a_bad_response,
         a_keep_alive_stream_may_end_without_a_request, a_watch_that_the_member_refuses_is_refused]
LONG = [a_fetch_without_a_response_times_out, a_health_check_ends_when_its_watch_gets_no_response,
        a_renewal_whose_client_has_left_is_not_repeated,
        a_client_leaves_before_the_member_refuses_its_watch,
        a_refused_watch_of_the_leasing_keys_ends_the_session]
