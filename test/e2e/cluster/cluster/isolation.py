"""An isolated member sends its clients to the others."""
import json
import os
import time

import h2
from builds import Background, call
from cluster import QUICK_ELECTIONS, Cluster
from harness import BIN, expect, expect_in, until
from ports import free_port
from raw import CLUSTER, HEALTH, KV, Raw, message, one
from steady_client import SteadyClient, applied_twice

GO = {"user_agent": "grpc-go/1.80.0", "client_api_version": "3.7"}
RETRY = (14, "there is no connection available")
ASIDE = (14, "etcdserver: member has stepped aside; use another endpoint")
SERVING, NOT_SERVING = 1, 2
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
        for path in (KV + "Put", KV + "Range", KV + "DeleteRange", "/v3lockpb.Lock/Lock",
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
    streams = range(1, 4001, 2)
    calls = b"".join(h2.call(KV + "Put", message((1, "a")), s) +
                     h2.frame(RST_STREAM, 0, s, (8).to_bytes(4, "big")) for s in streams)
    with h2.connect(member, h2.PREFACE + h2.frame(h2.SETTINGS) + calls) as link:
        until(lambda: member.metric("etcd_network_client_grpc_slowed_resets_total"), "the count")
        link.sendall(h2.call(KV + "Range", message((1, "a")), streams.stop))
        seen = (frame[::2] for frame in h2.frames(link.makefile("rb")))
        expect((h2.DATA, streams.stop) in seen, True, "a later call on that connection")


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


def go_with_one_endpoint(folder):
    """A hundred held refusals would last for 9 s."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    client = SteadyClient(cluster.members[:1], rate=2, deadline_s=120)
    for member in cluster.members[1:]:
        member.kill()
    await_isolation(cluster[0])
    since = time.time()
    cluster[0].await_ticks(1000)
    cluster.start()
    expect(client.stop().errors(since), [])
    expect(applied_twice(cluster[0]), 0)


def register(tap):
    tap.case("isolation: who is refused behind a cut link", behind_a_cut_link)
    tap.case("isolation: without large packets, watches end and leases go on",
             without_large_packets)
    tap.case("isolation: many cancellations close no connection", cancellations_during_a_pause)
    tap.long_case("isolation: Go's client with all endpoints moves on", go_with_all_endpoints)
    tap.long_case("isolation: Go's client with one endpoint outlasts 30 s without a leader",
                  go_with_one_endpoint)
