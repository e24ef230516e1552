"""Valid calls on every front, whose clients cancel, stall and disconnect.

Meanwhile members and proxies stop, reload, compact and are removed. The sanitizers judge the run;
this file checks only that no process dies, and that the members agree in the end.
"""
import base64
import collections
import contextlib
import json
import random
import signal
import socket
import struct
import threading

import h2
import harness
import process
from cluster import EARLY_SNAPSHOTS, Cluster
from harness import DEADLINE_S, expect, expect_in, until
from raw import message, op_put, op_range, txn
from sizes import size
from tls_cluster import SecureCluster
from tls_members import LOOPBACK, authority, client_context, ctl_flags, file_flags, identity

RST_STREAM, CANCEL = 3, (8).to_bytes(4, "big")
CLIENTS, STALLED_MAX, VISITS_PER_EVENT = 4, 12, 30
PATIENCE_S = 0.05  # of a client that waits for the first bytes; it may get none
LEASE = 7
KEYS = message((1, "k"), (2, "l"))
FLAGS = ("--enable-v2", "--bcrypt-cost=4", "--unsafe-no-fsync", "--memory-limit=64MiB",
         "--auth-token-ttl=3600", *EARLY_SNAPSHOTS)

# Path: (request, whether it is the client's last).
GRPC = {
    "etcdserverpb.KV/Put": (message((1, "k-put"), (2, "v" * 9000), (4, True)), True),
    "etcdserverpb.KV/Range": (KEYS, True),
    "etcdserverpb.KV/RangeStream": (KEYS, True),
    "etcdserverpb.KV/DeleteRange": (message((1, "k-put"), (3, True)), True),
    "etcdserverpb.KV/Txn": (txn(success=[op_put("k-txn", "v"), op_range("k", "l")]), True),
    "etcdserverpb.Watch/Watch": (message((1, KEYS + message((6, True), (8, True)))), False),
    "etcdserverpb.Lease/LeaseGrant": (message((1, 2)), True),
    "etcdserverpb.Lease/LeaseKeepAlive": (message((1, LEASE)), False),
    "etcdserverpb.Lease/LeaseTimeToLive": (message((1, LEASE), (2, True)), True),
    "etcdserverpb.Cluster/MemberList": (message((1, True)), True),
    "etcdserverpb.Maintenance/Status": (b"", True),
    "etcdserverpb.Maintenance/HashKV": (b"", True),
    "etcdserverpb.Maintenance/Snapshot": (b"", True),
    "v3lockpb.Lock/Lock": (message((1, "lock"), (2, LEASE)), True),
    "v3electionpb.Election/Campaign": (message((1, "vote"), (2, LEASE), (3, "v")), True),
    "v3electionpb.Election/Observe": (message((1, "vote")), True),
    "grpc.health.v1.Health/Watch": (b"", True),
}
LOGIN = {"etcdserverpb.Auth/Authenticate": (message((1, "root"), (2, "secret")), True)}
JSON_KEYS = {"key": "aw==", "range_end": "bA=="}
WATCH = json.dumps({"create_request": JSON_KEYS})
UPGRADE = ("Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
           "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n")
# (request line, body, further headers).
HTTP = [
    ("POST /v3/kv/put", '{"key": "ay1qc29u", "value": "dg=="}', ""),
    ("POST /v3/kv/range", json.dumps(JSON_KEYS), ""),
    ("POST /v3/watch", WATCH, ""),
    ("POST /v3/lease/keepalive", json.dumps({"ID": LEASE}), ""),
    ("POST /v3/maintenance/snapshot", "{}", ""),
    ("GET /v3/watch", "", UPGRADE),
    ("PUT /v2/keys/d/a?value=v&ttl=2", "", ""),
    ("GET /v2/keys/?recursive=true&quorum=true", "", ""),
    ("GET /v2/keys/d?wait=true&recursive=true&stream=true", "", ""),
    ("GET /health", "", ""),
    ("GET /readyz", "", ""),
    ("GET /metrics", "", ""),
]
PEER = [("GET /members", "", ""), ("GET /version", "", ""), ("GET /raft/probing", "", "")]


class World:
    """With `secure`, TLS is on every port. Otherwise, authentication is on."""

    def __init__(self, folder, secure):
        self.secure, self.token = secure, ""
        self.cluster = (SecureCluster if secure else Cluster)(folder, *FLAGS).start()
        self.first = self.cluster[0]
        self.first.ctl("import", "--null", "--batch=1",
                       input="".join(f"k{i}\0{i:<100000}\0" for i in range(8)))
        self.proxy = self.new_proxy(folder)
        self.relay = process.gateway(folder, f"--endpoints={self.cluster.endpoints}")
        self.contexts = {alpn: client_context(identity(), alpn=[alpn])
                         for alpn in ("h2", "http/1.1") if secure}
        self.calls = GRPC if secure else {**GRPC, **LOGIN}
        self.grant()
        if not secure:
            self.first.ctl("user", "add", "root:secret")
            self.first.ctl("user", "grant-role", "root", "root")
            self.first.ctl("auth", "enable")
            login = {"name": "root", "password": "secret"}
            self.token = self.post("/v3/auth/authenticate", login)["token"]
        self.user = () if secure else ("--user=root:secret",)

    def new_proxy(self, folder):
        proxy = process.Process(folder, "proxy", [])
        nameless = authority().sign("proxy", "/O=proxy", "extendedKeyUsage=clientAuth\n", "ecdsa",
                                    (-1, 365))
        tls = [*file_flags(identity()), *ctl_flags(nameless)]
        proxy.words = [harness.SERVER, "grpc-proxy", "start", f"--listen-addr={proxy.endpoint}",
                       f"--endpoints={self.cluster.endpoints}", f"--data-dir={folder}/proxy",
                       *(tls if self.secure else ())]
        return proxy.start("started gRPC proxy")

    def connect(self, port, protocol):
        link = socket.create_connection((LOOPBACK, port), timeout=DEADLINE_S)
        if not self.secure:
            return link
        return self.contexts[protocol].wrap_socket(link, server_hostname=LOOPBACK)

    def post(self, path, body, harmless=b"HTTP/1.1 200"):
        """Repeats a request to the first member until its response has `harmless` or succeeds."""
        def attempt():
            with self.connect(self.first.port, "http/1.1") as link:
                link.sendall(self.http(f"POST {path}", json.dumps(body), "Connection: close\r\n"))
                response = link.makefile("rb").read()
            return (response.startswith(b"HTTP/1.1 200") or harmless in response) and response
        response = until(attempt, path)
        return json.loads(response[response.index(b"{"):response.rindex(b"}") + 1])

    def grant(self):
        self.post("/v3/lease/grant", {"ID": LEASE, "TTL": 3600}, harmless=b"already exists")

    def grpc(self, path, **more):
        body, last = self.calls[path]
        token = {"token": self.token} if self.token else {}
        fields = {":method": "POST", ":scheme": "http", ":path": f"/{path}", ":authority": "test",
                  "content-type": "application/grpc", **token, **more}
        return (h2.PREFACE + h2.frame(h2.SETTINGS) + h2.headers(1, fields)
                + h2.frame(h2.DATA, last, 1, struct.pack(">BI", 0, len(body)) + body))

    def http(self, line, body, headers):
        if self.token:
            basic = "Basic " + base64.b64encode(b"root:secret").decode()
            headers += f"Authorization: {basic if '/v2/' in line else self.token}\r\n"
        headers += f"Content-Length: {len(body)}\r\n"
        return f"{line} HTTP/1.1\r\nHost: test\r\n{headers}\r\n{body}".encode()

    def check_that_calls_are_valid(self):
        for path in self.calls:
            with self.connect(self.first.port, "h2") as link:
                link.sendall(self.grpc(path))
                ends = (kind for kind, flags, stream, _ in h2.frames(link.makefile("rb"))
                        if stream == 1 and (kind in (h2.DATA, RST_STREAM) or flags & h2.END_STREAM))
                expect(next(ends), h2.DATA, path)
        for port, requests in ((self.first.port, HTTP), (self.first.peer_port, PEER)):
            for request in requests:
                with self.connect(port, "http/1.1") as link:
                    link.sendall(self.http(*request))
                    response = link.recv(4096)
                    expect_in(response.split()[1], (b"101", b"200", b"201"), (request, response))


# --- clients --------------------------------------------------------------------------------------

def choose(world, dice):
    """Returns a port, a protocol and a request."""
    member = dice.choice(world.cluster.members)
    front = dice.choice(("grpc", "grpc", "proxy", "http", "http", "relay", "peer"))
    if front == "peer":
        return member.peer_port, "http/1.1", world.http(*dice.choice(PEER))
    if front == "http":
        request = dice.choice(HTTP)
        return member.port, "http/1.1", world.http(*request) * (1 if request[2] else 2)
    port = {"grpc": member, "proxy": world.proxy, "relay": world.relay}[front].port
    deadline = {"grpc-timeout": f"{dice.randrange(1, 9)}m"} if dice.random() < 0.2 else {}
    return port, "h2", world.grpc(dice.choice([*world.calls]), **deadline)


def visit(world, dice, stalled):
    port, protocol, request = choose(world, dice)
    link = world.connect(port, protocol)
    stalled.append(link)
    link.settimeout(PATIENCE_S)
    link.sendall(request if dice.random() < 0.9 else request[:dice.randrange(len(request))])
    with contextlib.suppress(TimeoutError):
        if request.startswith(b"GET /v3/watch"):
            link.recv(4096)
            link.sendall(bytes([0x81, 0x80 | len(WATCH), 0, 0, 0, 0]) + WATCH.encode())
        for _ in range(dice.randrange(3)):
            link.recv(1 << 16)
    end = dice.choice(("cancel", "stall", "close", "reset", "half-close"))
    if end == "cancel" and protocol == "h2":
        link.sendall(h2.frame(RST_STREAM, 0, 1, CANCEL))
    elif end == "half-close":
        link.shutdown(socket.SHUT_WR)
    elif end != "stall":
        link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", end == "reset", 0))
        stalled.pop().close()


class Client(threading.Thread):
    def __init__(self, world, seed):
        super().__init__(daemon=True)
        self.world, self.dice, self.visits, self.ending = world, random.Random(seed), 0, False
        self.start()

    def run(self):
        stalled = collections.deque()
        while not self.ending:
            with contextlib.suppress(OSError):  # its server may be stopping
                visit(self.world, self.dice, stalled)
            self.visits += 1
            while len(stalled) > (0 if self.ending else STALLED_MAX):
                stalled.popleft().close()
        for link in stalled:
            link.close()


# --- events ---------------------------------------------------------------------------------------

def stop(server):
    """The second signal ends the wait for stalled clients."""
    server.child.send_signal(signal.SIGINT)
    expect_in(server.stop(), (-signal.SIGINT, -signal.SIGTERM), server.log()[-3000:])


def put(world):
    return int(world.post("/v3/kv/put", {"key": "eA=="})["header"]["revision"])


def compact(world, _dice):
    world.first.ctl(*world.user, "compaction", "--physical", str(put(world)), check=False)


def defragment(world, dice):
    dice.choice(world.cluster.members).ctl(*world.user, "defrag", check=False)


def reload(world, _dice):
    for member in world.cluster.members:
        if world.secure:
            member.install(identity(f"{member.name}-{world.cluster.made}"))
        member.child.send_signal(signal.SIGHUP)


def restart_a_member(world, dice):
    """It misses enough entries to need a snapshot."""
    member = dice.choice(world.cluster.others(world.first))
    stop(member)
    enough = put(world) + 60
    while put(world) < enough:  # the clients' writes count too
        pass
    world.cluster.start()


def crash_a_member(world, dice):
    """Its peers and the proxies lose their connections in the middle of calls."""
    dice.choice(world.cluster.others(world.first)).kill()
    put(world)
    world.cluster.start()


def move_the_leader(world, dice):
    target = dice.choice(world.post("/v3/cluster/member/list", {})["members"])
    for member in world.cluster.members:
        member.ctl(*world.user, "move-leader", f"{int(target['ID']):x}", check=False)


def revoke_the_lease(world, _dice):
    """This ends the calls that wait for the lock and the election."""
    world.first.ctl(*world.user, "lease", "revoke", f"{LEASE:x}", check=False)
    world.grant()


def restart_the_proxies(world, _dice):
    for server, ready in ((world.proxy, "started gRPC proxy"), (world.relay, "ready to proxy")):
        stop(server)
        server.start(ready)


def remove_a_member(world, _dice):
    member = world.cluster[-1]
    world.first.ctl(*world.user, "member", "remove", "--wait", member.name)
    expect(member.child.wait(DEADLINE_S), 0, member.log()[-3000:])
    member.kill()
    world.cluster.members = world.cluster.others(member)


EVENTS = [compact, reload, restart_a_member, restart_the_proxies]
LONG_EVENTS = [*EVENTS, defragment, crash_a_member, move_the_leader, revoke_the_lease]


def run(folder, secure):
    seed = harness.fresh_seed() if harness.LONG else 1
    world, dice = World(folder, secure), random.Random(seed)
    events = EVENTS
    if harness.LONG:
        events = LONG_EVENTS * size(release=1, search=4)
        events = [*dice.sample(events, len(events)), remove_a_member]
    world.check_that_calls_are_valid()
    clients = [Client(world, f"{seed}-{number}") for number in range(CLIENTS)]
    try:
        for event in events:
            enough = sum(client.visits for client in clients) + VISITS_PER_EVENT
            until(lambda n=enough: sum(client.visits for client in clients) >= n, "visits")
            event(world, dice)
        expect([client.is_alive() for client in clients], [True] * CLIENTS)
    finally:
        for client in clients:
            client.ending = True
    for client in clients:
        client.join()
    revision = put(world)
    until(lambda: agree(world, revision), "equal hashes")


def agree(world, revision):
    done = [member.ctl(*world.user, "endpoint", "hashkv", f"--rev={revision}", check=False)
            for member in world.cluster.members]
    hashes = {each.stdout.split(",")[1] if each.returncode == 0 else None for each in done}
    return len(hashes) == 1 and None not in hashes
