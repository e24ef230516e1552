"""Calls that end in rare ways. Each must release what it holds, which the sanitizers check."""
import concurrent.futures
import contextlib
import functools
import random
import signal
import types

import h2
from auth_api import CHEAP, OK, Api, secured
from cluster import QUICK_ELECTIONS, Cluster
from harness import Member, expect, expect_in, until
from ports import free_port
from raw import CLUSTER, HEALTH, KV, MAINTENANCE, Raw, all_of, message, one, op_range

LARGE = "v" * 900_000
ROOM = (1 << 30).to_bytes(4, "big")
OPEN_CONNECTION = h2.frame(h2.WINDOW_UPDATE, 0, 0, ROOM)
OPEN_WINDOWS = OPEN_CONNECTION + h2.frame(h2.WINDOW_UPDATE, 0, 1, ROOM)
HELLO = h2.PREFACE + h2.frame(h2.SETTINGS)
LOCK = "/v3lockpb.Lock/Lock"
SNAPSHOT_STREAMS_MAX = 32
SORT_HERE_MAX = 4096
DEADLINE_EXCEEDED, EXHAUSTED, UNAVAILABLE = 4, 8, 14


def await_end(m, method, code, count=1):
    line = f'grpc_server_handled_total{{grpc_code="{code}",grpc_method="{method}"'
    until(lambda: count == sum(float(s.split()[-1]) for s in m.http("/metrics")[2].splitlines()
                               if s.startswith(line)), f"{count} of {line}")


def receive(link, count):
    """Reads without a buffer, so that each caller begins at a frame."""
    data = b""
    while len(data) < count and (got := link.recv(count - len(data))):
        data += got
    return data


def frames(link):
    return h2.frames(types.SimpleNamespace(read=functools.partial(receive, link)))


def await_data(link, part):
    next(data for kind, _, _, data in frames(link) if kind == h2.DATA and part in data)


def last_frames(link):
    return (stream for _, flags, stream, _ in frames(link) if stream and flags & h2.END_STREAM)


def a_watcher_leaves_between_fragments(folder):
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        for i in range(7):
            raw.put(f"k{i}", LARGE)
        revision = raw.delete("k", "l").header[3]
    create = message((1, "k"), (2, "l"), (3, revision), (6, True), (8, True))
    with h2.ask(m, "Watch/Watch", message((1, create)), ends=False) as link:
        await_data(link, b"vvvv")
    await_end(m, "Watch", "Canceled")


def a_compaction_ends_a_range_stream_between_chunks(folder):
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        for i in range(60):
            raw.put(f"k{i}", LARGE[:100_000])
        with h2.ask(m, "KV/RangeStream", message((1, "k"), (2, "l"))) as link:
            await_data(link, b"vvvv")
            expect(raw.compact(raw.put("other").header[3]).status, OK)
            link.sendall(OPEN_WINDOWS)
            next(last_frames(link))
            await_end(m, "RangeStream", "OutOfRange")


def a_stop_ends_a_health_watch(folder):
    m = Member(folder).start()
    with h2.connect(m, HELLO + h2.call(HEALTH + "Watch", b"")) as link:
        await_data(link, b"\0\0\0\0\2\x08\1")  # SERVING
        m.child.send_signal(signal.SIGTERM)
        await_data(link, b"\0\0\0\0\2\x08\2")
    expect(m.stop(), -signal.SIGTERM)


def a_snapshot_too_many_is_refused(folder):
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        for i in range(4):
            raw.put(f"k{i}", random.Random(i).randbytes(900_000))
        links = [h2.ask(m, "Maintenance/Snapshot", b"") for _ in range(SNAPSHOT_STREAMS_MAX + 1)]
        await_end(m, "Snapshot", "Unknown")
        for link in links:
            link.close()
        await_end(m, "Snapshot", "Canceled", SNAPSHOT_STREAMS_MAX)


def slow_observers_go_on_or_leave(folder):
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        raw.put("e/1", "first")
        observe = h2.call("/v3electionpb.Election/Observe", message((1, "e")))
        with h2.connect(m, HELLO + observe) as staying, h2.connect(m, HELLO + observe) as leaving:
            for link in (staying, leaving):
                await_data(link, b"first")
            for value in (*[LARGE] * 4, "last"):
                raw.put("e/1", value)
            staying.sendall(OPEN_WINDOWS)
            await_data(staying, b"last")
    await_end(m, "Observe", "Canceled", 2)


def a_lock_without_a_lease_gets_one(folder):
    with Raw(Member(folder).start().endpoint) as raw:
        key = one(raw.call(LOCK, message((1, "l"))).body, 2)
        (lease,) = all_of(raw.call("/etcdserverpb.Lease/LeaseLeases").body, 2)
        expect(key, b"l/%x" % one(lease, 1))


def waiters_leave_that_cannot_delete_their_keys(folder):
    """One has lost the permission, and the other meets an alarm that refuses all writes."""
    with secured(folder) as (m, root), concurrent.futures.ThreadPoolExecutor(1) as pool:
        @contextlib.contextmanager
        def waiter(token):
            with Raw(m.endpoint) as raw:
                called = pool.submit(raw.call, LOCK, message((1, "b")), token=token)
                try:
                    until(lambda: "mvcc_watcher_total 2\n" in m.http("/metrics")[2], "the wait")
                    yield
                finally:
                    raw.child.kill()
                    called.exception()

        root.put("b/holder")
        with waiter(root.login("alice")):
            root.must("RoleRevokePermission", (1, "alice"), (2, "a"), (3, "c"))
        until(lambda: one(root.range("b/", "b0").body, 4) == 1, "the withdrawal")
        with waiter(root.token):
            expect(root.call(MAINTENANCE + "Alarm", message((1, 1), (2, 1), (3, 2))).status, OK)
        await_end(m, "Txn", "DataLoss")


def clients_leave_while_a_long_list_of_leases_is_sorted(folder):
    m = Member(folder).start()
    count = SORT_HERE_MAX + 1
    grants = [h2.call("/etcdserverpb.Lease/LeaseGrant", message((1, 600)), 1 + 2 * i)
              for i in range(count)]
    with h2.connect(m, HELLO + b"".join(grants) + OPEN_CONNECTION) as link, Api(m) as api:
        ends = last_frames(link)
        for _ in range(count):
            next(ends)
        for _ in range(20):
            h2.ask(m, "Lease/LeaseLeases", b"").close()
        expect(len(all_of(api.lease("Leases").body, 2)), count)


def oversized_calls_are_refused(folder):
    m = Member(folder).start()
    expect(m.http("/health?" + "a" * 5000)[0], 414)
    with Api(m) as api:
        expect_in("request is too large", api.try_login("a", "p" * 70_000).text)
        for i in range(20):
            api.put(f"k{i}", LARGE)
        answer = api.txn(success=[op_range("k", "l")] * 128)
        expect(answer.code, EXHAUSTED)
        expect_in("trying to send message larger than max", answer.text)


def unfinished_posts(folder, *flags):
    """Returns the frames that answer 600 POSTs of HTTP/2 over TLS that stop after 64 kB each."""
    port = free_port()
    m = Member(folder, "--auto-tls", *flags)
    m.flags += (f"--listen-client-urls=http://{m.endpoint},https://127.0.0.1:{port}",)
    post = {":method": "POST", ":scheme": "https", ":path": "/v3/kv/put", ":authority": "a"}
    with h2.connect_tls(m.start(), port) as link:
        for stream in range(1, 1200, 2):
            link.sendall(h2.headers(stream, post) + h2.frame(h2.DATA, 0, stream, b" " * 16000) * 4)
        yield from frames(link)


def unfinished_posts_of_one_connection_are_limited(folder):
    expect(h2.next_reset(unfinished_posts(folder)), h2.REFUSED_STREAM)


def unfinished_posts_are_refused_at_the_memory_limit(folder):
    answers = unfinished_posts(folder, "--memory-limit=64MiB")
    expect_in(b"memory limit exceeded", next(data for kind, *_, data in answers if kind == h2.DATA))


def calls_that_need_a_read_end_without_a_quorum(folder):
    group = Cluster(folder, *QUICK_ELECTIONS, CHEAP, size=2).start()
    m, other = group.members
    with Api(group.leader()) as api:
        token = api.enable().token
        expect(api.call(MAINTENANCE + "Alarm", message((1, 1), (2, m.id), (3, 1))).status, OK)
    until(lambda: "NOSPACE" in m.http("/health?serializable=true")[2], "the alarm")
    until(lambda: call_once(m, KV + "Range", message((1, "k")), token).code == 0, "the token")
    other.kill()
    until(lambda: m.metric("etcd_server_has_leader") == 0, "no leader")
    calls = [(CLUSTER + "MemberList", message((1, True)), token),
             (MAINTENANCE + "Alarm", b"", token),
             (KV + "Range", message((1, "k")), "a" * 16 + ".999999"),
             (KV + "Put", message((1, "k")), token)]  # the alarm may have been disarmed
    with concurrent.futures.ThreadPoolExecutor(len(calls) + 2) as pool:
        ready = pool.submit(m.http, "/readyz")
        downgrade = pool.submit(m.http, "/downgrade/enabled", port=m.peer_port)
        answers = pool.map(lambda call: call_once(m, *call), calls)
        expect([answer.code for answer in answers],
               [UNAVAILABLE, DEADLINE_EXCEEDED, UNAVAILABLE, UNAVAILABLE])
        expect((ready.result()[0], downgrade.result()[0]), (503, 500))


def call_once(m, path, body, token):
    with Raw(m.endpoint) as raw:
        return raw.call(path, body, token=token)


def add(tap):
    short = (a_watcher_leaves_between_fragments, a_compaction_ends_a_range_stream_between_chunks,
             a_stop_ends_a_health_watch, a_lock_without_a_lease_gets_one)
    for case in (*short, a_snapshot_too_many_is_refused, slow_observers_go_on_or_leave,
                 waiters_leave_that_cannot_delete_their_keys,
                 clients_leave_while_a_long_list_of_leases_is_sorted,
                 oversized_calls_are_refused, unfinished_posts_of_one_connection_are_limited,
                 unfinished_posts_are_refused_at_the_memory_limit,
                 calls_that_need_a_read_end_without_a_quorum):
        register = tap.case if case in short else tap.long_case
        register(f"departures: {case.__name__.replace('_', ' ')}", case)
