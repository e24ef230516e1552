"""Small clients on every I/O thread of a member, and what they notice of one heavy request."""
import collections
import concurrent.futures
import contextlib
import functools
import http.client
import threading
import time

import h2
from raw import KV, Raw, all_of, message, one

IO_THREADS = 4
TTL_S = 10
FIRST_LEASE = 1000
PAUSE_S = 0.01
PROBE_PAUSE_S, PROBE_TIMEOUT_S = 0.1, 1  # the timeout is the kubelet's
LEASE = "/etcdserverpb.Lease/"
LOCK = "/v3lockpb.Lock/"
LOCK_LEASE, LOCK_TTL_S = 2000, 3600
WAITER_PAUSE_S = 0.1
CALLS, DELAYS = ("renew", "get", "put"), ("event", "prev_kv_event", "lock")
SMALL = (1, "bystander")


def renew(raw, lease):
    answer = raw.call(LEASE + "LeaseKeepAlive", message((1, lease)))
    return answer.code == 0 and one(answer.body, 3) > 0


def get(raw, _):
    return raw.call(KV + "Range", message(SMALL, (7, True))).code == 0


def put(raw, _):
    return raw.call(KV + "Put", message(SMALL, (2, "value"))).code == 0


class Watcher:
    """Waits for the event of its own put."""

    def __init__(self, stack, member, key, prev_kv):
        self.key = key
        create = message((1, message((1, key), (6, prev_kv))))
        self.link = stack.enter_context(h2.ask(member, "Watch/Watch", create, ends=False))
        window = (1 << 30).to_bytes(4, "big")
        self.link.sendall(b"".join(h2.frame(h2.WINDOW_UPDATE, 0, s, window) for s in (0, 1)))
        self.link.settimeout(None)
        self.responses = self.read(stack.enter_context(self.link.makefile("rb")))
        next(self.responses)

    @staticmethod
    def read(reader):
        data = b""
        for kind, _, _, payload in h2.frames(reader):
            data += payload if kind == h2.DATA else b""
            while len(data) >= (end := 5 + int.from_bytes(data[1:5], "big")):
                yield data[5:end]
                data = data[end:]

    def cause(self, raw):
        answer = raw.put(self.key, "value")
        return answer.code == 0 and (lambda: self.await_event(answer.header[3]))

    def await_event(self, revision):
        return any(one(one(event, 2), 3) == revision
                   for response in self.responses for event in all_of(response, 11))


class LockWaiter:
    """Waits for a lock that another lease has just released. Each round has a new lock."""

    def __init__(self, stack, member, name):
        self.name, self.rounds = name, 0
        self.pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1))
        self.raw = stack.enter_context(Raw(member.endpoint))
        get(self.raw, None)

    def cause(self, raw):
        self.rounds += 1
        name = f"{self.name}/{self.rounds}"
        held = raw.call(LOCK + "Lock", message((1, name), (2, LOCK_LEASE)))
        if held.code != 0:
            return False
        waiter = self.pool.submit(self.raw.call, LOCK + "Lock",
                                  message((1, name), (2, LOCK_LEASE + 1)))
        while not waiter.done() and not self.is_queued(raw, name):
            time.sleep(PAUSE_S)
        released = raw.call(LOCK + "Unlock", message((1, one(held.body, 2))))
        return released.code == 0 and (lambda: waiter.result().code == 0)

    @staticmethod
    def is_queued(raw, name):
        answer = raw.range(name + "/", name + "0", (7, True))
        return answer.code == 0 and one(answer.body, 4) == 2


class Bystanders:
    """A member deals its connections out in turn, so each thread gets one of each kind."""

    def __init__(self, member):
        self.member, self.ended = member, threading.Event()
        self.leases = range(FIRST_LEASE, FIRST_LEASE + IO_THREADS)
        self.slowest, self.failures = collections.defaultdict(float), collections.Counter()
        self.lock = threading.Lock()

    def repeat(self, name, prepare, pause_s):
        """Times the function that `prepare` returns unless it fails. It does so at least once, or a
        request that is shorter than the pause would get 0 ms."""
        ended = False
        while not ended:
            ended = self.ended.wait(pause_s)
            call = prepare()
            began = time.monotonic()
            succeeded = call and call()
            with self.lock:
                self.slowest[name] = max(self.slowest[name], (time.monotonic() - began) * 1e3)
                self.failures[name] += not succeeded

    def probe(self):
        link = http.client.HTTPConnection(self.member.endpoint, timeout=PROBE_TIMEOUT_S)
        with contextlib.closing(link), contextlib.suppress(OSError):
            link.request("GET", "/livez")
            return link.getresponse().status == 200
        return False

    def connect(self, stack):
        """Returns the arguments of repeat() for each client."""
        with Raw(self.member.endpoint) as raw:
            put(raw, None)
            for lease in self.leases:
                raw.call(LEASE + "LeaseGrant", message((1, TTL_S), (2, lease)))
            for lease in (LOCK_LEASE, LOCK_LEASE + 1):
                raw.call(LEASE + "LeaseGrant", message((1, LOCK_TTL_S), (2, lease)))
        clients = [("probe", lambda: self.probe, PROBE_PAUSE_S)]
        for kind in (renew, get, put):
            for lease in self.leases:
                raw = stack.enter_context(Raw(self.member.endpoint))
                kind(raw, lease)
                call = functools.partial(kind, raw, lease)
                clients.append((kind.__name__, lambda call=call: call, PAUSE_S))
        return clients + self.connect_waiters(stack)

    def connect_waiters(self, stack):
        """What they wait for is caused on another connection, and timed from its response."""
        waiters = [(name, kind(stack, self.member, f"bystander/{name}/{n}", *more))
                   for name, kind, *more in (("event", Watcher, False),
                                             ("prev_kv_event", Watcher, True), ("lock", LockWaiter))
                   for n in range(IO_THREADS)]
        return [(name, functools.partial(w.cause, stack.enter_context(Raw(self.member.endpoint))),
                 WAITER_PAUSE_S) for name, w in waiters]

    @contextlib.contextmanager
    def running(self):
        with contextlib.ExitStack() as stack:
            threads = [threading.Thread(target=self.repeat, args=c) for c in self.connect(stack)]
            for thread in threads:
                thread.start()
            try:
                yield
            finally:
                self.ended.set()
                for thread in threads:
                    thread.join()

    def figures(self):
        with Raw(self.member.endpoint) as raw:
            lost = sum(not renew(raw, lease) for lease in self.leases)
        kinds = (*CALLS, *DELAYS)
        return {**{f"{kind}_ms": self.slowest[kind] for kind in kinds}, "lost_leases": lost,
                "failed_probes": self.failures["probe"],
                "failed_calls": sum(self.failures[kind] for kind in kinds)}
