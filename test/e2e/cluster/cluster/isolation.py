"""An isolated member sends its clients to the others."""
import itertools
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

import h2
import kinds
from builds import Background, call
from cluster import QUICK_ELECTIONS, Cluster, upstream
from harness import BIN, expect, expect_in, until
from kube_apiserver import LEASES, KubeApiServer
from ports import free_port
from raw import CLUSTER, HEALTH, KV, Raw, message, one
from steady_client import SteadyClient, applied_twice

GO = {"user_agent": "grpc-go/1.80.0", "client_api_version": "3.7"}
RETRY = (14, "there is no connection available")
ASIDE = (14, "etcdserver: member has stepped aside; use another endpoint")
SERVING, NOT_SERVING = 1, 2
LOCK = "/v3lockpb.Lock/"
RST_STREAM = 3


def await_isolation(member):
    until(lambda: member.metric("etcd_server_is_isolated"), f"{member} is isolated", pause_s=0.1)


def cluster_with_one_candidate(folder):
    """Returns it, its leader and a follower. The third member never seeks an election, and ignores
    those of the follower, so a busy machine cannot move the leadership for good."""
    cluster = Cluster(folder, "--heartbeat-interval=30", proxied=True)
    leader, follower, third = cluster.members
    follower.flags += ("--election-timeout=300",)
    leader.flags += ("--election-timeout=40000",)
    third.flags += ("--election-timeout=40000",)
    cluster.start().make_leader(leader)
    return cluster, leader, follower


class Proxy:
    def __init__(self, folder, *members):
        self.endpoint = f"127.0.0.1:{free_port()}"
        Background(os.path.join(folder, self.endpoint), f"{BIN}/etcd-server", "grpc-proxy", "start",
                   f"--listen-addr={self.endpoint}", f"--data-dir={folder}",
                   "--endpoints=" + ",".join(m.endpoint for m in members))
        call(f"{BIN}/etcd-ctl", f"--endpoints={self.endpoint}", "--dial-timeout=60s",
             "--command-timeout=60s", "get", "a")


def behind_a_cut_link(folder):
    cluster, leader, follower = cluster_with_one_candidate(folder)
    alone, among = Proxy(folder, follower), Proxy(folder, follower, leader)
    cluster.network.block([(leader, follower), (follower, leader)])
    with Raw(follower.endpoint) as raw:
        def health():
            return one(raw.call(HEALTH + "Check").body, 1)
        until(lambda: health() == NOT_SERVING and not follower.status().get("leader"), "isolation")
        expect_in("this member is isolated", follower.log())
        for path in (KV + "Put", KV + "Range", KV + "DeleteRange", LOCK + "Lock",
                     "/v3electionpb.Election/Campaign", "/etcdserverpb.Auth/Authenticate"):
            expect(raw.call(path, message((1, "refused")), **GO).status, RETRY, path)
        for method in ("LeaseGrant", "LeaseTimeToLive"):
            expect(raw.call("/etcdserverpb.Lease/" + method, message((1, 9)), **GO).status, RETRY)
        expect(raw.put("refused", etcd_c_failover="true").status, ASIDE)
        expect(raw.range("a", b"", (7, True), **GO).code, 0, "a serializable read")
        expect(raw.call(CLUSTER + "MemberList", **GO).code, 0)
        expect(follower.http("/livez")[0], 200)
        waited = follower.ctl("get", "a", "--command-timeout=300ms", check=False)
        expect_in("context deadline exceeded", waited.stderr)
        with Raw(alone.endpoint) as first, Raw(among.endpoint) as second:
            expect(first.put("refused", **GO).status, RETRY)
            expect([second.put("a").code for _ in range(3)], [0] * 3)
        expect([cluster.ctl("put", "a", "1").stdout for _ in range(6)], ["OK\n"] * 6)
        cluster.isolate(follower)
        until(lambda: health() == SERVING, "no peer reports a leader")
        cluster.heal()
        until(lambda: raw.put("b", **GO).code == 0, "the member serves again")
    expect(leader.ctl("get", "refused", "--prefix"), "")
    expect(json.loads(leader.ctl("lease", "list", "-w", "json")).get("leases") or [], [])


def without_large_packets(folder):
    cluster, leader, follower = cluster_with_one_candidate(folder)
    lease = leader.insist("lease", "grant", "600").split()[1]
    cluster.network.limit([(leader, follower)], 30000)
    leader.ctl("put", "a", "v" * 100000)
    expect_in("etcdserver: no leader", follower.ctl("watch", "b", check=False).stderr)
    expect_in("TTL(600)", follower.insist("lease", "keep-alive", "--once", lease))
    expect(follower.metric("etcd_server_is_isolated"), 1)


def cancellations_during_a_pause(folder):
    member = Cluster(folder, size=1).start()[0]
    streams = range(1, 10001, 2)
    calls = b"".join(h2.call(KV + "Put", message((1, "a")), s) +
                     h2.frame(RST_STREAM, 0, s, (8).to_bytes(4, "big")) for s in streams)
    with h2.connect(member, h2.PREFACE + h2.frame(h2.SETTINGS) + calls) as link:
        until(lambda: member.metric("etcd_network_client_grpc_slowed_resets_total"), "the count")
        link.sendall(h2.call(KV + "Range", message((1, "a")), streams.stop))
        seen = (frame[::2] for frame in h2.frames(link.makefile("rb")))
        expect((h2.DATA, streams.stop) in seen, True, "a later call on that connection")


@kinds.timing
def go_with_all_endpoints(folder):
    cluster, leader, follower = cluster_with_one_candidate(folder)
    client = SteadyClient(cluster.members, holders=12, deadline_s=30)
    cluster.network.block([(leader, follower), (follower, leader)])
    await_isolation(follower)
    since = time.time()
    follower.await_ticks(400)
    expect(client.stop().errors(since), [])
    expect((client.report["LostLeases"], client.report["LateWatches"]), (0, 0))
    cluster.heal()
    expect(applied_twice(follower), 0)


@kinds.timing
def go_outlasts_an_election(folder):
    """A hundred held refusals would last for 9 s."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, proxied=True).start()
    clients = [SteadyClient(cluster.members[:count], rate=2, deadline_s=120) for count in (1, 3)]
    cluster.network.block(itertools.permutations(cluster.members, 2))
    for member in cluster.members:
        await_isolation(member)
    since = time.time()
    cluster[0].await_ticks(1000)
    healed = time.time()
    cluster.heal()
    for client in clients:
        calls = [c for c in client.stop().report["Calls"] if c["Sent"] >= since]
        expect([c for c in calls if c["End"] < healed or RETRY[1] in c["Error"]], [])
        # A put may time out just after it has been forwarded, but a get is repeated.
        expect("" in (calls[0]["Error"], calls[1]["Error"]), True, calls[:2])
    expect(applied_twice(cluster[0]), 0)


def a_lock_that_has_its_key_is_not_sent_away(folder):
    cluster, leader, follower = cluster_with_one_candidate(folder)
    with Raw(leader.endpoint) as owner, Raw(follower.endpoint) as raw, ThreadPoolExecutor() as pool:
        key = one(owner.call(LOCK + "Lock", message((1, "l"))).body, 2)
        until(lambda: raw.range("l", **GO).code == 0, "the follower serves")
        waiter = pool.submit(raw.call, LOCK + "Lock", message((1, "l")), **GO)
        until(lambda: follower.metric("etcd_debugging_mvcc_watcher_total"), "the wait")
        cluster.network.block([(leader, follower), (follower, leader)])
        await_isolation(follower)
        follower.await_ticks(50)
        cluster.heal()
        owner.call(LOCK + "Unlock", message((1, key)))
        expect(waiter.result().status, (0, ""))


@kinds.timing
def kube_apiserver_moves_on(folder):
    upstream("KUBERNETES")
    cluster = Cluster(folder, proxied=True).start()
    api = KubeApiServer(cluster.members, folder)
    leader, follower = cluster.leader(), cluster.followers()[0]
    cluster.network.block([(leader, follower), (follower, leader)])
    await_isolation(follower)
    for number in range(60):
        api.send("POST", LEASES + "?timeout=5s", {"metadata": {"name": f"n{number}"}})
    expect(len(json.loads(api.send("GET", LEASES))["items"]), 60)


def under_upstreams_leader(folder):
    cluster = Cluster(folder, programs=[upstream(), None, None], proxied=True).start()
    leader, follower, third = cluster.members
    cluster.make_leader(leader)
    cluster.network.block([(follower, leader)])
    await_isolation(follower)
    third.await_ticks(20)
    expect(third.metric("etcd_server_is_isolated"), 0)
    cluster.heal()
    until(lambda: not follower.metric("etcd_server_is_isolated"), "the end of the isolation")


def register(tap):
    tap.case("isolation: who is refused behind a cut link", behind_a_cut_link)
    tap.case("isolation: without large packets, watches end and leases go on",
             without_large_packets)
    tap.case("isolation: many cancellations close no connection", cancellations_during_a_pause)
    tap.long_case("isolation: Go's client with all endpoints moves on", go_with_all_endpoints)
    tap.long_case("isolation: Go's client outlasts 30 s without a leader", go_outlasts_an_election)
    tap.long_case("isolation: kube-apiserver moves on", kube_apiserver_moves_on)
    tap.long_case("isolation: upstream's leader answers the probes", under_upstreams_leader)
    tap.long_case("isolation: a Lock that has its key is not sent away",
                  a_lock_that_has_its_key_is_not_sent_away)
