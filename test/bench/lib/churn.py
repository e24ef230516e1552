"""The cluster of `memory-soak` and its jobs. After a few rounds, the data stops growing."""
import base64
import contextlib
import gzip
import json
import os
import random
import shutil
import socket
import urllib.request

from lib.server import QUOTA, Job, cpu_seconds, memory, tool
from lib.shape_site import Client
from cluster import Cluster
from raw import message, op_delete, op_put, txn

KEYS, VALUE_BYTES, TXN_OPS = 100000, 256, 100
BATCH_KEYS, KEPT_EVERY, BATCHES_KEPT = 4000, 20, 5
WATCHED_KEYS, LARGE_BYTES = 100, 1000000
ALL = ((1, "k/"), (2, "k0"))


def key(number):
    return f"k/{number:08}"


class Site:
    """Three members, each with watchers that stay. The rounds go to one member after the other."""

    def __init__(self, folder, program, scale):
        self.scale, self.draw, self.highest_mib = scale, random.Random(1), 0
        self.cluster = Cluster(folder, f"--quota-backend-bytes={QUOTA}", "--bcrypt-cost=4",
                               "--election-timeout=5000", programs=[program] * 3).start()
        self.target, self.number, self.keys = self.cluster.leader(), 0, self.scaled(KEYS)
        self.write(map(key, self.draw.sample(range(self.keys), self.keys)))
        self.ask("auth/user/add", name="root", password="secret")
        self.ask("auth/role/add", name="root")
        self.ask("auth/user/grant", user="root", role="root")
        self.streams_ended = 0
        self.begin_watchers()

    def begin_watchers(self) -> None:
        self.watchers = [Job([tool("watch"), "--port", str(member.port), "--watchers", "100",
                              "--conns", "20", "--keys", str(WATCHED_KEYS), "--prefix", "w",
                              "--timeout", str(10**7)]).ready() for member in self.cluster]

    def round(self, number):
        self.number, self.target = number, self.cluster[number % 3]
        for job in (*LIGHT, HEAVY[number % len(HEAVY)]):
            job(self)
            self.highest_mib = max(self.highest_mib, *self.memory())

    def end_watchers(self):
        """Returns how many of their streams the members have ended, of all that there were."""
        self.streams_ended += sum(job.finish()["streams_ended"] for job in self.watchers)
        self.watchers = []
        return self.streams_ended

    def restart(self):
        for member in self.cluster:
            member.stop()
            member.start()

    def memory(self):
        return [memory(member.child.pid, "RssAnon") for member in self.cluster]

    def cpu_seconds(self):
        return sum(cpu_seconds(member.child.pid) for member in self.cluster)

    def scaled(self, count):
        return max(int(count * self.scale), 1)

    def ask(self, route, token=None, **request):
        """Makes one call through the JSON gateway."""
        call = urllib.request.Request(f"http://{self.target.endpoint}/v3/{route}",
                                      json.dumps(request).encode(),
                                      {"Authorization": token} if token else {})
        with urllib.request.urlopen(call, timeout=120) as response:
            return json.load(response)

    def begin(self, method, requests, **options):
        """`options` are those of play.c."""
        command = [tool("play"), "--path", f"/etcdserverpb.{method}"]
        for name, value in {"port": self.target.port, "count": len(requests), **options}.items():
            command += ["--" + name, str(int(value))]
        return Client(command, requests, {})

    def send(self, method, requests, **options):
        self.begin(method, requests, **{"inflight": 50, **options}).result()

    def apply(self, ops):
        self.send("KV/Txn", [txn(success=ops[i:i + TXN_OPS]) for i in range(0, len(ops), TXN_OPS)],
                  inflight=4)

    def write(self, keys):
        self.apply([op_put(name, self.draw.randbytes(VALUE_BYTES)) for name in keys])


# --- in every round ---

def updates(site):
    site.write(map(key, site.draw.sample(range(site.keys), site.scaled(2000))))
    Job([tool("load"), "--port", str(site.target.port), "--op", "put", "--prefix", "w", "--keys",
         str(WATCHED_KEYS), "--inflight", "50", "--count", str(site.scaled(200))]).result()


def batch(site):
    """Most of the new keys go at once, and the others some rounds later."""
    names = [f"b/{site.number:06}/{n:06}" for n in range(site.scaled(BATCH_KEYS))]
    site.write(names)
    old = f"b/{site.number - BATCHES_KEPT:06}"
    site.apply([op_delete(name + "\0", names[min(n + KEPT_EVERY, len(names) - 1)])
                for n, name in enumerate(names) if n % KEPT_EVERY == 0] +
               [op_delete(old + "/", old + "0")])


def connections(site):
    count = site.scaled(200)
    site.send("KV/Range", [message((1, key(n))) for n in range(count)], conns=count, inflight=1)


def watchers(site):
    """Their client leaves without cancelling them."""
    requests = [message((1, message((1, key(n))))) for n in range(site.scaled(3000))]
    site.send("Watch/Watch", requests, conns=30, inflight=2, streams=True, replies=len(requests))


def leases(site):
    """Half of them are revoked, and the others expire."""
    ids = [site.number * 10**6 + n + 1 for n in range(site.scaled(200))]
    site.send("Lease/LeaseGrant", [message((1, 30), (2, n)) for n in ids])
    site.apply([op_put(f"l/{n}", "v", (3, n)) for n in ids])
    site.send("Lease/LeaseKeepAlive", [message((1, n)) for n in ids], streams=True, inflight=1,
              replies=len(ids))
    site.send("Lease/LeaseRevoke", [message((1, n)) for n in ids[::2]])


def logins(site):
    """Authentication would end the anonymous watchers that stay, so they pause for it."""
    site.end_watchers()
    site.ask("auth/enable")
    site.send("Auth/Authenticate", [message((1, "root"), (2, "secret"))], count=site.scaled(20))
    site.ask("auth/disable", site.ask("auth/authenticate", name="root", password="secret")["token"])
    for member in site.cluster:
        member.ctl("get", "k")  # it has then applied that change
    site.begin_watchers()


def compaction(site):
    revision = site.ask("kv/range", key="AA==")["header"]["revision"]
    site.ask("kv/compaction", revision=revision, physical=True)


# --- one in each round ---

def backup(site):
    path = os.path.join(site.cluster.folder, "backup.db")
    site.target.ctl("snapshot", "save", path)
    os.unlink(path)


def defragmentation(site):
    site.target.ctl("defrag")


def learner(site):
    member = site.cluster.add(learner=True, program=site.target.program)
    member.start().stop()
    site.cluster.members.remove(member)
    site.target.insist("member", "remove", member.hex_id)
    shutil.rmtree(member.folder)


def lists(site):
    site.send("KV/Range", [message(*ALL, (5, 1), (6, 3), (8, 1))], count=2, conns=2)  # by MODIFY
    site.send("KV/Range", [gzip.compress(message(*ALL, (3, site.scaled(5000))))], count=2, conns=2,
              gzip=True)


def large_events(site):
    """Watchers of the JSON gateway each read one large event."""
    body = json.dumps({"create_request": {"key": base64.b64encode(b"large").decode()}})
    with contextlib.ExitStack() as stack:
        readers = []
        for _ in range(site.scaled(10)):
            link = stack.enter_context(socket.create_connection(("127.0.0.1", site.target.port)))
            link.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: soak\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
            readers.append(stack.enter_context(link.makefile("rb")))
            next(line for line in readers[-1] if b"created" in line)
        site.apply([op_put("large", site.draw.randbytes(LARGE_BYTES))])
        for reader in readers:
            next(line for line in reader if b'"}}]}}' in line)


def stalled_clients(site):
    client = site.begin("KV/Range", [message(*ALL, (3, site.scaled(3000)))], count=10, conns=10,
                        stalled=True).ready()
    updates(site)
    client.result()


def new_leader(site):
    site.cluster.make_leader(site.cluster.followers()[0])


LIGHT = (updates, batch, connections, watchers, leases, logins, compaction)
# Their number is no multiple of three, so each member gets each of them.
HEAVY = (backup, defragmentation, learner, lists, large_events, stalled_clients, new_leader)
