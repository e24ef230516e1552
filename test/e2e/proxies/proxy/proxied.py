"""A proxy under test, and clients for its streams."""
import collections
import contextlib
import os
import select
import shutil
import signal
import subprocess
from unittest import mock

import auth_api as api
import cluster
import harness
from corrections import program
from harness import BIN, DEADLINE_S, HELPERS, Member, expect, until
from pki import Authority
from ports import free_port
from raw import all_of, kvs, message, one

BUILD = os.environ.get("BUILD", os.path.dirname(BIN))
STREAM = os.path.join(BUILD, "test/e2e/proxies/proxy/stream")
SERIALIZABLE = (7, True)
NO_LEADER = (14, "etcdserver: no leader")
PUT, DELETE = 0, 1
# The member's program (None: ours), and the certificates towards it (None: no TLS).
SETTINGS = {"member": None, "authority": None}
CLIENTS = contextlib.ExitStack()


def plain(folder, case):
    """Runs the case, and then stops its proxies, which assert that they have freed everything."""
    with CLIENTS:
        case(folder)
        for proxy in [p for p in harness.RUNNING if isinstance(p, Proxy)]:
            expect(proxy.stop(), -signal.SIGTERM, proxy.log()[-6000:])


def before_upstream(folder, case):
    with mock.patch.dict(SETTINGS, member=cluster.upstream()):
        plain(folder, case)


Certificates = collections.namedtuple("Certificates", "ca server nameless")


def certified(folder, case):
    """Members also listen with TLS, and proxies reach them there, with a client certificate."""
    ca = Authority(folder, "between")
    nameless = ca.sign("nameless", "/O=proxy", "extendedKeyUsage=clientAuth\n", "ecdsa", (-1, 1))
    files = Certificates(ca.cert, ca.issue("server", ["127.0.0.1"]), nameless)
    with mock.patch.dict(SETTINGS, authority=files):
        plain(folder, case)


def no_user():
    """Returns the status of a call without a token, which may have the proxy's certificate."""
    return api.DENIED if SETTINGS["authority"] else api.NO_USER


def certify(m):
    if files := SETTINGS["authority"]:
        m.secure_url = f"https://127.0.0.1:{free_port()}"
        urls = f"http://{m.endpoint},{m.secure_url}"
        m.flags = (f"--listen-client-urls={urls}", f"--advertise-client-urls={urls}",
                   f"--cert-file={files.server.cert}", f"--key-file={files.server.key}",
                   f"--trusted-ca-file={files.ca}", "--client-cert-auth", *m.flags)
    return m


def metric(server, name, path="/metrics"):
    """Returns the sum of the samples whose line starts with `name`."""
    lines = server.http(path)[2].splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


def watches_at(server):
    return metric(server, "etcd_debugging_mvcc_watcher_total")


@contextlib.contextmanager
def paused(server):
    server.child.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, server.child.pid, os.WSTOPPED)
    try:
        yield
    finally:
        server.child.send_signal(signal.SIGCONT)


class Proxy(Member):
    """`members` are servers or endpoints."""

    def __init__(self, folder, members, *flags):
        super().__init__(folder, *flags)
        self.log_path = os.path.join(folder, f"proxy-{self.port}.log")
        self.members = ",".join(getattr(m, "secure_url", getattr(m, "endpoint", m))
                                for m in members)
        if "https" in self.members and (files := SETTINGS["authority"]):
            self.flags = (f"--cacert={files.ca}", f"--cert={files.nameless.cert}",
                          f"--key={files.nameless.key}", *flags)

    def command(self):
        return [self.program, "grpc-proxy", "start", f"--listen-addr={self.endpoint}",
                f"--advertise-client-url={self.endpoint}", f"--endpoints={self.members}",
                f"--data-dir={self.data}", *self.flags]

    def wait_for(self, text, count=1):
        until(lambda: self.log().count(text) >= count or self.child.poll() is not None, text)
        expect(self.child.poll(), None, self.log())
        return self

    def start(self):
        return self.spawn().wait_for("started gRPC proxy")

    def refusal(self):
        """Returns the exit status and the last line of a proxy that must not start."""
        self.spawn().child.wait(DEADLINE_S)
        self.kill()
        return self.child.returncode, self.log().splitlines()[-1]

    def metric(self, name):
        return metric(self, name, "/proxy/metrics")

    def memory_mib(self):
        with open(f"/proc/{self.child.pid}/status") as status:
            return next(int(s.split()[1]) for s in status if s.startswith("VmHWM")) / 1024


def member_program():
    return SETTINGS["member"] or program("etcd-server", HELPERS)


def member(folder, *flags, name="default"):
    os.makedirs(os.path.join(folder, name))
    return certify(Member(os.path.join(folder, name), api.CHEAP, *flags, name=name,
                          program=member_program())).start()


def three(folder, *flags, env=None):
    group = cluster.Cluster(folder, *flags, programs=[member_program()] * 3, env=env)
    for m in group.members:
        certify(m)
    return group.start()


def client(server):
    return CLIENTS.enter_context(api.Api(server))


def setup(folder, *flags, member_flags=()):
    """Returns a member, a proxy for it, and a client of each."""
    m = member(folder, *member_flags)
    proxy = Proxy(folder, [m], *flags).start().wait_for("connected to an endpoint")
    return m, proxy, client(m), client(proxy)


def await_lineage(m):
    until(lambda: "recorded the cluster's lineage" in m.log(), "the lineage")


@contextlib.contextmanager
def rolled_back(m, proxy, puts=0):
    """Backs the member up, and restores it after the block, with its IDs and its old revision.
    The restored member gets `puts` writes before the proxy reaches it."""
    backup, peer = os.path.join(m.folder, "backup.db"), f"http://127.0.0.1:{m.peer_port}"
    m.ctl("snapshot", "save", backup)
    yield
    with paused(proxy):
        m.kill()
        shutil.rmtree(m.data)
        api.run("etcd-utl", "snapshot", "restore", "--bump-revision=0", backup,
                f"--data-dir={m.data}", "--to-storage=bbolt", f"--initial-cluster={m.name}={peer}",
                f"--initial-advertise-peer-urls={peer}")
        m.start()
        for _ in range(puts):
            await_lineage(m)
            m.ctl("put", "other", "v")
    proxy.wait_for("connected to an endpoint", 2)


def pairs(answer):
    return [kv[:2] for kv in kvs(answer.body)]


def cached(caller, key, end=b"", *more, **metadata):
    return caller.range(key, end, SERIALIZABLE, *more, **metadata)


def hits_of(proxy, reads):
    """Returns the cache hits during `reads`. A caller repeats them if an entry has expired."""
    before = proxy.metric("etcd_grpc_proxy_cache_hits_total")
    reads()
    return proxy.metric("etcd_grpc_proxy_cache_hits_total") - before


def revision(answer):
    return answer.header[3]


class Ended(Exception):
    """A stream has ended; the arguments are its code and text."""


class Stream:
    def __init__(self, server, path, **metadata):
        words = [f"{name}={value}" for name, value in metadata.items()]
        self.child = subprocess.Popen([STREAM, server.endpoint, path, *words],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.lines, self.partial = collections.deque(), []
        CLIENTS.callback(self.close)

    def close(self):
        self.child.kill()
        self.child.wait()
        self.child.stdout.close()
        self.child.stdin.close()

    def send(self, *requests):
        self.child.stdin.write(b"".join(request.hex().encode() + b"\n" for request in requests))
        self.child.stdin.flush()

    def receive(self):
        while not self.lines:
            ready = select.select([self.child.stdout], [], [], DEADLINE_S)[0]
            data = os.read(self.child.stdout.fileno(), 1 << 20) if ready else b""
            expect(bool(data), True, "a response on the stream")
            *complete, rest = data.split(b"\n")
            if complete:
                complete[0] = b"".join([*self.partial, complete[0]])
                self.partial = []
            self.lines.extend(complete)
            self.partial.append(rest)
        line = self.lines.popleft().decode()
        if line.startswith("end "):
            _, code, text = line.split(" ", 2)
            raise Ended(int(code), text)
        return bytes.fromhex(line)

    def end(self):
        """Returns the status, which must come next."""
        try:
            raise AssertionError(f"the end of the stream was expected: {self.receive()}")
        except Ended as ended:
            return ended.args


Event = collections.namedtuple("Event", "type key value revision previous")


class Response:
    """A WatchResponse."""

    def __init__(self, data):
        self.revision = one(one(data, 1, b""), 3)
        self.id = (one(data, 2) + (1 << 63)) % (1 << 64) - (1 << 63)
        self.created, self.canceled, self.fragment = (bool(one(data, n)) for n in (3, 4, 7))
        self.compacted, self.reason = one(data, 5), one(data, 6, b"").decode()
        self.events = []
        for event in all_of(data, 11):
            kv, previous = one(event, 2), one(event, 3, None)
            self.events.append(Event(one(event, 1), one(kv, 1, b"").decode(),
                                     one(kv, 5, b"").decode(), one(kv, 3),
                                     previous and (one(previous, 1), one(previous, 5))))

    def __repr__(self):
        return harness.told(vars(self))


class Watch(Stream):
    OPTIONS = {"end": 2, "start": 3, "progress": 4, "filter": 5, "prev_kv": 6, "id": 7,
               "fragment": 8}

    def __init__(self, server, **metadata):
        super().__init__(server, "/etcdserverpb.Watch/Watch", **metadata)

    def next(self):
        return Response(self.receive())

    def request(self, key, **options):
        fields = [(self.OPTIONS[name], value) for name, value in options.items()]
        self.send(message((1, message((1, key), *fields))))
        return self

    def create(self, key, **options):
        response = self.request(key, **options).next()
        expect((response.created, response.canceled), (True, False), repr(response))
        return self

    def cancel(self, watch_id):
        self.send(message((2, message((1, watch_id)))))

    def progress(self):
        self.send(message((3, b"")))
        return self

    def events(self, count):
        """Returns the next `count` events, by the IDs of their watchers."""
        found = collections.defaultdict(list)
        while sum(map(len, found.values())) < count:
            response = self.next()
            expect(bool(response.events), True, repr(response))
            found[response.id] += response.events
        return dict(found)

    def values(self, count):
        """Returns the values of the next events of the stream's only watcher."""
        (events,) = self.events(count).values()
        return [event.value for event in events]
