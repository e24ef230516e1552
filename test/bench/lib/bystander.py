"""Small clients on every I/O thread of a member, and what they notice of one heavy request."""
import collections
import contextlib
import http.client
import threading
import time

from raw import KV, Raw, message, one

IO_THREADS = 4
TTL_S = 10
FIRST_LEASE = 1000
PAUSE_S = 0.01
PROBE_PAUSE_S, PROBE_TIMEOUT_S = 0.1, 1  # the timeout is the kubelet's
LEASE = "/etcdserverpb.Lease/"
SMALL = (1, "bystander")


def renew(raw, lease):
    answer = raw.call(LEASE + "LeaseKeepAlive", message((1, lease)))
    return answer.code == 0 and one(answer.body, 3) > 0


def get(raw, _):
    return raw.call(KV + "Range", message(SMALL, (7, True))).code == 0


def put(raw, _):
    return raw.call(KV + "Put", message(SMALL, (2, "value"))).code == 0


class Bystanders:
    """A member deals its connections out in turn, so each thread gets one of each kind."""

    def __init__(self, member):
        self.member, self.ended = member, threading.Event()
        self.leases = range(FIRST_LEASE, FIRST_LEASE + IO_THREADS)
        self.slowest, self.failures = collections.defaultdict(float), collections.Counter()
        self.lock = threading.Lock()

    def repeat(self, name, call, pause_s):
        """Calls at least once, or a request that is shorter than the pause would get 0 ms."""
        ended = False
        while not ended:
            ended = self.ended.wait(pause_s)
            began = time.monotonic()
            succeeded = call()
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
        clients = [("probe", self.probe, PROBE_PAUSE_S)]
        for kind in (renew, get, put):
            for lease in self.leases:
                raw = stack.enter_context(Raw(self.member.endpoint))
                kind(raw, lease)
                clients.append((kind.__name__, lambda k=kind, r=raw, n=lease: k(r, n), PAUSE_S))
        return clients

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
        kinds = ("renew", "get", "put")
        return {**{f"{kind}_ms": self.slowest[kind] for kind in kinds}, "lost_leases": lost,
                "failed_probes": self.failures["probe"],
                "failed_calls": sum(self.failures[kind] for kind in kinds)}
