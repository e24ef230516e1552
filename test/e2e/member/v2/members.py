"""Several members: atomic requests, /v2/members, /v2/stats, and a cluster with upstream's etcd."""

import collections
import datetime
import time

import wallclock
from cluster import Cluster, upstream
from harness import expect, until
from keys import in_parallel
from v2_api import FORM, Client, add_cases, decode

FLAGS = ("--enable-v2", "--unsafe-no-fsync")
# No election may fail a request of these cases on a busy machine, but the first must not take long.
STEADY = ("--heartbeat-interval=50", "--election-timeout=5000")


def race(cluster, work):
    """Runs `work(client, n)` twice on each member at once, and joins the lists that it returns."""
    return sum(in_parallel(6, lambda n: work(Client(cluster[n % 3]), n)), [])


def count_up(client, n):
    won = []
    while len(won) < 10:
        node = client.get("/counter")
        guard = {"prevIndex": node["modifiedIndex"]} if n % 2 else {"prevValue": node["value"]}
        code = client.code("PUT", "/counter", value=int(node["value"]) + 1, **guard)
        expect(code in (None, 101), True, f"error {code}")
        won += [int(node["value"])] if code is None else []
    return won


def build_and_destroy(client, n):
    """Sends requests that need /t/I to be a file, a directory, or absent. Returns the events."""
    events = []
    for i in range(40):
        method, path, parameters = [
            ("PUT", f"/t/{i // 8}", {"value": n}),
            ("PUT", f"/t/{i // 8}/x/{n}", {"value": n}),
            ("DELETE", f"/t/{i // 8}", {"dir": True}),
            ("DELETE", f"/t/{i // 8}/x", {"recursive": True}),
            ("PUT", f"/t/{i // 8}", {"dir": True, "prevExist": False}),
        ][(i + n) % 5]
        body = client.keys(method, path, **parameters).body
        expect(body.get("errorCode", 0) < 200, True, str(body))
        events += [body] if "action" in body else []
    return events


def replay(events):
    """Returns the tree that the events build, and checks that each was possible in its turn."""
    tree = {}
    for e in sorted(events, key=lambda e: e["node"]["modifiedIndex"]):
        key = e["node"]["key"]
        parents = [key[:i] for i in range(1, len(key)) if key[i] == "/"]
        before = (e["prevNode"].get("value"),) if "prevNode" in e else ()
        expect((tree[key],) if key in tree else (), before, str(e))
        expect([tree.get(parent) for parent in parents], [None] * len(parents), str(e))
        if e["action"] == "delete":
            below = [path for path in tree if path.startswith(key + "/")]
            expect(bool(below) and not key.endswith("/x"), False, f"not empty: {e}")
            tree = {path: value for path, value in tree.items() if path not in [key, *below]}
        else:
            tree.update({**dict.fromkeys(parents), key: e["node"].get("value")})
    return tree


def conflicting_requests_at_three_members_are_atomic(folder):
    cluster = Cluster(folder, *FLAGS, *STEADY).start()
    client = Client(cluster[0])
    expect(replay(race(cluster, build_and_destroy)), client.tree())
    client.put("/counter", 0)
    for member in cluster.members:
        Client(member).get("/counter", quorum=True)
    expect(sorted(race(cluster, count_up)), list(range(60)))
    codes = race(cluster, lambda c, n: [c.code("PUT", f"/{i}", prevExist=False) for i in range(20)])
    expect(collections.Counter(codes), {None: 20, 105: 100})
    posts = race(cluster, lambda c, n: [c.ok("POST", "/queue")["node"] for _ in range(30)])
    expect(
        client.get("/queue", quorum=True)["nodes"], sorted(posts, key=lambda n: n["createdIndex"])
    )

    stream = Client(cluster[1]).wait("/short", stream=True)
    Client(cluster[2]).put("/short", ttl=0)
    expect([stream.summary()[0] for _ in range(2)], ["set", "expire"])
    cluster.expect_equal_hashes()


def statistics_follow_the_traffic(folder):
    cluster = Cluster(folder, *FLAGS, *STEADY).start()
    leader = cluster.leader()
    lost, kept = cluster.others(leader)
    client = Client(leader)

    def busy():
        client.put("/k", "x" * 100)
        return client.stats("self").get("sendBandwidthRate") and Client(kept).stats("self").get(
            "recvPkgRate"
        )

    until(busy, "rates")
    own, other = client.stats("self"), Client(kept).stats("self")
    expect((own["state"], own["name"], own["id"]), ("StateLeader", leader.name, leader.hex_id))
    expect((other["state"], other["leaderInfo"]["leader"]), ("StateFollower", leader.hex_id))
    expect(min(own["sendAppendRequestCnt"], other["recvAppendRequestCnt"]) > 0, True)
    refused = Client(kept).request("GET", "/v2/stats/leader")
    expect((refused.status, refused.body), (403, {"message": "not current leader"}))
    expect(set(client.stats("leader")["followers"]), {lost.hex_id, kept.hex_id})
    lost.kill()

    def follower(member):
        client.put("/k")
        return client.stats("leader")["followers"][member.hex_id]

    until(lambda: follower(lost)["counts"]["fail"] > 0, "a failed message")
    latency, counts = follower(kept)["latency"], follower(kept)["counts"]
    expect(0 < latency["minimum"] <= latency["average"] <= latency["maximum"], True, str(latency))
    expect(counts["success"] > 0, True)


def members_are_added_updated_and_removed(folder):
    cluster = Cluster(folder, *FLAGS, "--strict-reconfig-check=false", size=1).start()
    first, client = cluster[0], Client(cluster[0])
    second = cluster.new_member()
    second.state = "existing"
    added = client.json("POST", "/v2/members", {"peerURLs": [second.peer_url]})
    unstarted = {
        "id": added.body["id"],
        "name": "",
        "peerURLs": [second.peer_url],
        "clientURLs": [],
    }
    expect((added.status, added.body), (201, unstarted))
    second.start()
    target = f"/v2/members/{second.hex_id}"
    urls = ", ".join(sorted(f"http://{m.endpoint}" for m in cluster.members))
    until(lambda: client.request("GET", "/v2/machines").body == urls, "both client URLs")
    expect(client.request("GET", "/v2/members/leader").body["id"], cluster.leader().hex_id)
    expect(client.json("PUT", target, {"peerURLs": [first.peer_url]}).status, 409)
    expect(client.json("PUT", target, {"peerURLs": []}).body, {"message": "no valid URLs given"})
    expect(client.json("PUT", target, "text").status, 400)
    both = [second.peer_url, second.peer_url.replace("127.0.0.1", "localhost")]
    expect(client.json("PUT", target, {"peerURLs": both}).status, 204)
    listed = client.request("GET", "/v2/members").body["members"]
    expect({m["name"]: m["peerURLs"] for m in listed}, {"m1": [first.peer_url], "m2": both})
    cluster.make_leader(first)
    expect(client.request("DELETE", target).status, 204)
    gone = client.request("DELETE", target)
    expect(
        (gone.status, gone.body["message"]), (410, f"Member permanently removed: {second.hex_id}")
    )


def without_a_quorum_only_local_reads_work(folder):
    cluster = Cluster(folder, *FLAGS, size=2).start()
    client = Client(cluster[0])
    client.put("/k", "1")
    cluster[1].kill()
    until(lambda: client.request("GET", "/v2/members/leader").status == 503, "no leader")
    expect((client.get("/k")["value"], client.stats("self")["state"]), ("1", "StateCandidate"))
    requests = [("PUT", {}), ("GET", {"quorum": True}), ("PUT", {"prevExist": False})]
    responses = in_parallel(
        3, lambda n: Client(cluster[0]).keys(requests[n][0], "/k", **requests[n][1])
    )
    expect([(r.status, r.body["errorCode"]) for r in responses], [(500, 300)] * 3)


def seconds_left(node):
    expiry = datetime.datetime.fromisoformat(node["expiration"][:19] + "+00:00")
    return expiry.timestamp() - time.time()


def keys_expire_by_the_clock_of_the_leader(folder):
    """The followers' clocks are a day ahead and a day behind, and only they serve v2."""
    cluster = Cluster(folder, "--unsafe-no-fsync", *STEADY, size=1)
    followers = [cluster.new_member("--enable-v2") for _ in range(2)]
    for member, shift_s in zip(followers, (86400, -86400)):
        member.env = wallclock.shifted(shift_s)
    cluster.start().make_leader(cluster[0])
    clients = [Client(member) for member in followers]
    for n, (member, client) in enumerate(zip(followers, clients)):
        until(lambda m=member: any("high clock drift" in line and cluster[0].hex_id in line
                                   for line in m.log().splitlines()), "a probe of the leader")
        node = client.put(f"/lock{n}", "x", ttl=1000)
        expect(abs(seconds_left(node) - 1000) < 500, True, str(node))
        client.put(f"/brief{n}", "x", ttl=0)
    until(lambda: set(clients[0].tree()) <= {"/lock0", "/lock1"}, "the expiry of the brief keys")
    expect(set(clients[1].tree()), {"/lock0", "/lock1"})


def a_write_during_an_election_goes_by_the_last_leader(folder):
    """The follower's clock is a day behind, and it knows no leader when the request arrives."""
    cluster = Cluster(folder, *FLAGS, size=1)
    follower = cluster.new_member("--heartbeat-interval=100", "--election-timeout=3000")
    follower.env = wallclock.shifted(-86400)
    cluster.start()
    client = Client(follower)

    def stamps_by_the_leader():
        cluster.make_leader(cluster[0])
        node = client.keys("PUT", "/lock", value="x", ttl=1000).body.get("node")
        return node and seconds_left(node) > 0

    def write_across_an_election():
        until(stamps_by_the_leader, "a probe of the leader")
        cluster[0].pause()
        until(lambda: client.request("GET", "/v2/members/leader").status == 503, "no leader")
        client.conn.request("PUT", "/v2/keys/lock", "value=x&ttl=1000", FORM)
        Client(follower).stats("self")  # lets the write arrive first
        cluster[0].resume()
        return decode(client.conn.getresponse()).body.get("node")

    node = until(write_across_an_election, "a write that outlasts the election")
    expect(seconds_left(node) > 500, True, str(node))


def an_upstream_leader_replicates_the_tree(folder, variable):
    cluster = Cluster(folder, programs=[upstream(variable)])
    ours = [cluster.new_member("--enable-v2") for _ in range(2)]
    cluster.start().make_leader(cluster[0])
    stream = Client(ours[1]).wait("/d", recursive=True, stream=True)
    Client(ours[0]).ok("POST", "/d/e", value="1", ttl=0)
    expect([stream.summary()[0] for _ in range(2)], ["create", "expire"])
    Client(ours[0]).ok("DELETE", "/d", recursive=True)
    events = sum(in_parallel(4, lambda n: build_and_destroy(Client(ours[n % 2]), n)), [])
    expect(replay(events), Client(ours[0]).tree())
    cluster[0].stop()
    cluster.start().expect_equal_hashes()


def add(tap):
    add_cases(
        tap.case,
        conflicting_requests_at_three_members_are_atomic,
        statistics_follow_the_traffic,
        keys_expire_by_the_clock_of_the_leader,
        members_are_added_updated_and_removed,
    )
    add_cases(
        tap.long_case,
        without_a_quorum_only_local_reads_work,
        a_write_during_an_election_goes_by_the_last_leader,
    )
    for variable in ("ETCD_PEER", "ETCD_36"):
        name = f"an upstream leader replicates the tree ({variable})"
        tap.long_case(name, an_upstream_leader_replicates_the_tree, variable)
