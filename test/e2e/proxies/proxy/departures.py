"""Requests and streams that end in rare ways. Each must release what it holds."""
import contextlib
import socket
import struct
import threading

import h2
from auth_api import DENIED, OK, READ
from harness import DEADLINE_S, expect, expect_in, until
from keep_alives import RECEIVED, KeepAlive, grant
from leasing import FLAG as LEASING
from leasing import own
from own_user import REGISTERS, as_user, secured
from proxied import CLIENTS, Proxy, Watch, client, member, metric, pairs, paused, revision, setup
from raw import message

FETCHES_MAX = 16
YOUNG_CANCELS_PER_S = 50
HELLO = h2.PREFACE + h2.frame(h2.SETTINGS)
GET_METRICS = b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n"
STARTED = 'grpc_server_started_total{grpc_method="%s"'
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
    for request in (GET_METRICS, HELLO + h2.headers(1, get, h2.END_STREAM)):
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


def a_keep_alive_stream_that_requires_a_leader_survives_restarts(folder):
    m, proxy, direct, _ = setup(folder)
    grant(direct, 1)
    stream = KeepAlive(proxy, hasleader="true")
    expect(stream.ask(1).next(), (1, 600))
    for _ in range(4):  # the proxy repeats that stream's call twice before it starts another
        with paused(proxy):
            m.kill()
            m.start()
        until(lambda: metric(m, STARTED % "Watch"), "the stream that notices a lost leader")
        expect(stream.ask(1).next(), (1, 600))


def calls_that_are_cancelled_at_once_all_end_at_the_member(folder):
    """Beyond a rate, the proxy passes such cancellations on later."""
    m, proxy, _, _ = setup(folder)
    streams = range(1, 8 * YOUNG_CANCELS_PER_S, 2)
    calls = [h2.call("/v3electionpb.Election/Observe", message((1, "vacant")), stream)
             for stream in streams]
    with h2.connect(proxy, HELLO + b"".join(calls)) as link:
        until(lambda: metric(m, STARTED % "Observe"), "the first call at the member")
        link.sendall(b"".join(map(h2.cancel, streams)))
        until(lambda: proxy.metric(CANCELED % "Observe") == len(streams), "the cancellations")
        until(lambda: metric(m, CANCELED % "Observe") == metric(m, STARTED % "Observe"),
              "their ends at the member")


def watch_that_will_be_refused(folder, nth=2, **options):
    """The permission goes after the proxy's check, and before the member sees the watch."""
    m = member(folder)
    direct = client(m)
    direct.add_user("alice", (READ, "marked", ""), (READ, "o", "p"))
    token = direct.enable().login("alice")
    barrier = Barrier(m, b"marked", nth)
    proxy = Proxy(folder, [barrier]).start()
    Watch(proxy, token=token).create("open")  # keeps the stream to the member open
    watch = Watch(proxy, token=token).request("marked", **options)
    expect(barrier.reached.wait(DEADLINE_S), True)
    direct.must("RoleRevokePermission", (1, "alice"), (2, "marked"))
    return proxy, barrier, watch, token


def a_watch_that_the_member_refuses_is_refused(folder):
    _, barrier, watch, _ = watch_that_will_be_refused(folder)
    barrier.opened.set()
    expect_in("permission denied", watch.next().reason)


def a_stream_ends_if_the_member_refuses_the_past_of_its_watch(folder):
    _, barrier, watch, _ = watch_that_will_be_refused(folder, nth=3, start=1)
    barrier.opened.set()
    expect(watch.next().canceled, False)
    expect(watch.end(), (14, "grpc-proxy: access has changed; authenticate and watch again"))


def a_compaction_cancels_only_the_watchers_that_need_its_revisions(folder):
    """Both resume at once, and so share one watch from the older revision."""
    m, proxy, direct, _ = setup(folder)
    later = revision(direct.put("k")) + 3
    watch = Watch(proxy).create("k").create("k", start=later)
    with paused(proxy):
        m.kill()
        direct = client(m.start())
        for value in "1234":
            direct.put("k", value)
        direct.compact(later, physical=True)
    seen = []
    while len(seen) < 3:
        response = watch.next()
        seen += [(response.id, e.value) for e in response.events] or [(0, response.compacted)]
    expect(sorted(seen), [(0, later), (1, "3"), (1, "4")])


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


def keys_that_were_given_up_are_forgotten(folder):
    """A key is not taken again for a while, and after that its entry is freed."""
    m, _, direct, owner = setup(folder, LEASING)
    other = client(Proxy(folder, [m], LEASING).start())
    for key in "abbb":
        own(owner, direct, key)
        expect(other.put(key, "new").status, OK)
    expect(pairs(owner.range("a")), [("a", "new")])


def a_session_that_has_expired_meanwhile_is_replaced(folder):
    _, proxy, direct, _ = setup(folder, "--resolver-prefix=proxies", "--resolver-ttl=3")
    proxy.wait_for("registered session")
    with paused(proxy):
        until(lambda: not pairs(direct.range("proxies/", "proxies0")), "the end of its lease")
    proxy.wait_for("session expired").wait_for("registered session", 2)


def refused_writes_of_the_proxy_end_their_calls(folder):
    """Neither carol nor a proxy that logs in as her may register or revoke a key."""
    m, root = secured(folder)
    root.put("owner/k")
    anonymous = Proxy(folder, [m], LEASING).start()
    expect(as_user(anonymous, "carol").put("k", "1").status, DENIED)
    proxy = Proxy(folder, [m], LEASING, *REGISTERS, "--user=carol:carol-secret").start()
    proxy.wait_for("failed to register the proxy")
    expect(as_user(proxy, "alice").put("k", "2").status, OK, "it was written without the guard")
    expect(pairs(root.range("k")), [("k", "2")])


SHORT = [clients_leave_while_the_metrics_are_fetched, fetches_are_limited_and_end_at_a_bad_response,
         a_keep_alive_stream_may_end_without_a_request, a_watch_that_the_member_refuses_is_refused]
LONG = [a_fetch_without_a_response_times_out, a_health_check_ends_when_its_watch_gets_no_response,
        a_renewal_whose_client_has_left_is_not_repeated,
        a_client_leaves_before_the_member_refuses_its_watch,
        a_refused_watch_of_the_leasing_keys_ends_the_session,
        a_keep_alive_stream_that_requires_a_leader_survives_restarts,
        calls_that_are_cancelled_at_once_all_end_at_the_member,
        a_stream_ends_if_the_member_refuses_the_past_of_its_watch,
        a_compaction_cancels_only_the_watchers_that_need_its_revisions,
        keys_that_were_given_up_are_forgotten, a_session_that_has_expired_meanwhile_is_replaced,
        refused_writes_of_the_proxy_end_their_calls]
