"""The peer port outside the raft streams: its routes, and snapshots that need checking."""
import http.client
import json
import os

from cluster import Cluster
from harness import DEADLINE_S, expect, expect_in, until
from raw import message, one

MSG_SNAP = 7


def ask(member, method, path, body=b"", headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", member.peer_port, timeout=DEADLINE_S)
    connection.request(method, path, body, headers or {})
    response = connection.getresponse()
    result = response.status, response.read()
    connection.close()
    return result


def routes(folder):
    member = Cluster(folder, size=1).start()[0]
    member.ctl("put", "a", "1")
    lease = int(member.ctl("lease", "grant", "1000").split()[1], 16)
    member.ctl("put", "b", "2", f"--lease={lease:x}")
    for method, path, body, expected in (
            ("GET", "/health", b"", (404, b"404 page not found\n")),
            ("POST", "/members", b"", (405, b"Method Not Allowed\n")),
            ("GET", "/downgrade/enabled", b"", (200, b"false")),
            ("GET", "/members/hashkv", b"{", (400, b"error unmarshalling request\n")),
            ("GET", "/members/hashkv", b'{"revision":9}',
             (400, b"mvcc: required revision is a future revision\n")),
            ("POST", "/leases", b"\xff", (400, b"error unmarshalling request\n")),
            ("POST", "/leases/internal", b"\xff", (400, b"error unmarshalling request\n")),
            ("POST", "/leases", message((1, 5)), (404, b"lease not found\n")),
            ("POST", "/leases/internal", message((1, message((1, 5)))),
             (404, b"lease not found\n")),
            ("POST", "/members/promote/x", b"", (404, b"member x not found in cluster\n")),
            ("POST", "/members/promote/5", b"", (404, b"membership: ID not found\n")),
            ("POST", f"/members/promote/{member.id}", b"",
             (412, b"membership: can only promote a learner member\n"))):
        expect(ask(member, method, path, body), expected, f"{method} {path} {body}")
    expect(ask(member, "GET", "/members/hashkv", b"{}", {"X-Etcd-Cluster-ID": "1"}),
           (412, b"cluster ID mismatch\n"))
    expect(json.loads(ask(member, "GET", "/members/hashkv", b'{"revision":2}')[1]),
           {"header": {"revision": 3}, "hash": member.hash_kv(2)[0], "compact_revision": -1,
            "hash_revision": 2})
    member.ctl("compaction", "--physical", "0")
    recalled = json.loads(ask(member, "GET", "/members/hashkv", b"{}")[1])
    expect((recalled["compact_revision"], recalled.get("hash_revision", 0)), (-1, 0))
    expect(one(ask(member, "POST", "/leases", message((1, lease)))[1], 3), 1000)
    left = ask(member, "POST", "/leases/internal", message((1, message((1, lease), (2, True)))))[1]
    expect((one(one(left, 1), 4), one(one(left, 1), 5)), (1000, b"b"))


class Sender:
    """Plays the leader towards a follower that is cut off and has missed some writes."""

    def __init__(self, folder):
        self.cluster = Cluster(folder, proxied=True).start()
        self.follower = self.cluster.followers()[0]
        self.ids = sorted(member.id for member in self.cluster.members)
        self.cluster.isolate(self.follower)
        self.leader = self.cluster.leader(among=self.cluster.others(self.follower))
        for value in "12345":
            self.leader.insist("put", "a", value)
        self.status = self.leader.status()
        path = os.path.join(folder, "backup.db")
        self.leader.ctl("snapshot", "save", path)
        with open(path, "rb") as backup:
            self.database = backup.read()[:-32]

    def send(self, index_offset, database):
        term, index = self.status["raftTerm"], self.status["raftAppliedIndex"] + index_offset
        metadata = message((1, message(*((1, i) for i in self.ids))), (2, index), (3, term))
        head = message((1, MSG_SNAP), (2, self.follower.id), (3, self.leader.id), (4, term),
                       (9, message((1, "{}"), (2, metadata))))
        headers = {"X-Etcd-Cluster-ID": f"{self.status['header']['cluster_id']:x}",
                   "X-Server-Version": "3.7.5", "X-Min-Cluster-Version": "3.0.0",
                   "X-Server-From": self.leader.hex_id}
        body = len(head).to_bytes(8, "big") + head + database
        return ask(self.follower, "POST", "/raft/snapshot", body, headers)

    def value(self):
        return self.follower.ctl("get", "a", "--consistency=s")


def snapshots_are_checked(folder):
    sender = Sender(folder)
    for offset, database in ((0, sender.database[:9000]), (0, b""), (1000, sender.database)):
        status, text = sender.send(offset, database)
        expect(status, 500, text)
        expect_in(b"failed to save KV snapshot", text)
    expect(sender.value(), "")
    names = os.listdir(os.path.join(sender.follower.data, "member/snap"))
    expect(sorted(names), ["db", "db-lock"])
    # As from an upstream leader that has just restarted: the database is ahead of the message.
    expect(sender.send(-3, sender.database), (204, b""))
    until(lambda: sender.value() == "a\n5\n", "the snapshot is installed")
    sender.follower.kill()
    sender.cluster.heal()
    sender.follower.start().insist("put", "a", "6")
    sender.cluster.expect_equal_hashes()


def register(tap):
    tap.case("peer port: its routes", routes)
    tap.case("peer port: snapshots are checked", snapshots_are_checked)
