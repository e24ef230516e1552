"""Short pauses and outages cost clients no more than they do on upstream."""
import itertools
import time

import kinds
from cluster import Cluster
from harness import expect
from isolation import await_isolation, cluster_with_one_candidate
from steady_client import SteadyClient, applied_twice

PAUSE_S = 6  # above the read timeout of peer streams, and below the request timeout
LONG_PAUSE_S = 20  # so that the dials of the others time out too


@kinds.timing
def puts_outlast_a_pause(folder, everyone, pause_s):
    cluster = Cluster(folder).start()
    follower = cluster.followers()[0]
    client = SteadyClient([follower], holders=0, deadline_s=60)
    follower.await_ticks(5)
    paused = cluster.members if everyone else [follower]
    for member in paused:
        member.pause()
    since = time.time()
    time.sleep(pause_s)  # the fault itself
    for member in paused:
        member.resume()
    follower.await_ticks(5)
    expect(client.stop().errors(since), [])
    expect(applied_twice(follower), 0)
    if everyone:
        expect([m for m in paused if "i/o timeout" in m.log() or "steps aside" in m.log()], [])


@kinds.timing
def leases_with_a_password_outlast_an_outage(folder):
    cluster = Cluster(folder, "--bcrypt-cost=4", proxied=True).start()
    cluster[0].insist("user", "add", "root:root")
    cluster[0].insist("auth", "enable")
    client = SteadyClient(cluster.members, rate=1, holders=20, deadline_s=60, user="root")
    cluster[0].await_ticks(10)
    cluster.network.block(itertools.permutations(cluster.members, 2))
    cluster[0].await_ticks(32)  # raft has been without a leader for less than three timeouts
    ended = 'grpc_server_handled_total{grpc_code="Unavailable",grpc_method="LeaseKeepAlive"'
    expect([m.metric(ended) for m in cluster.members], [0] * 3)
    cluster.heal()
    cluster[0].await_ticks(100)
    expect(client.stop().report["LostLeases"], 0)


@kinds.timing
def a_watch_with_a_needless_password_stays(folder):
    cluster, leader, follower = cluster_with_one_candidate(folder)
    client = SteadyClient([follower], deadline_s=1, user="root")
    cluster.network.block([(leader, follower), (follower, leader)])
    await_isolation(follower)
    follower.await_ticks(100)
    expect(follower.metric("etcd_debugging_mvcc_watcher_total"), 1)
    cluster.heal()
    follower.await_ticks(200)
    expect(client.stop().report["LateWatches"], 0)


def register(tap):
    for who, everyone in (("all members", True), ("a follower", False)):
        for pause_s in (PAUSE_S, LONG_PAUSE_S):
            tap.long_case(f"short outages: puts outlast a pause of {who} for {pause_s} s",
                          puts_outlast_a_pause, everyone, pause_s)
    tap.long_case("short outages: leases with a password outlast an outage",
                  leases_with_a_password_outlast_an_outage)
    tap.long_case("short outages: a watch with a needless password stays",
                  a_watch_with_a_needless_password_stays)
