"""Starting, serving on every member, losing the leader, and stopping."""
import json
import os
import signal
import socket

import h2
from background import watch_key
from cluster import QUICK_ELECTIONS, Cluster, ClusterMember, upstream
from harness import Skip, expect, expect_in, until
from raw import message


def sizes(folder, size):
    """The cluster works with a bare majority, and again after all have restarted."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=size).start()
    for member in cluster.members:
        member.insist("put", member.name, "1")
    for member in cluster.members[:(size - 1) // 2]:
        member.kill()
    cluster[-1].insist("put", "majority", "1")
    for member in cluster.members[(size - 1) // 2:]:
        member.kill()
    cluster.start()
    expect(len(cluster[0].insist("get", "m", "--prefix", "--keys-only").split()), size + 1)
    cluster.expect_equal_hashes()


def ids_are_upstreams(folder):
    cluster, identities = Cluster(folder, "--initial-cluster-token=t"), []
    for program in (upstream(), cluster[0].program):
        for member in cluster.members:
            member.program, member.data = program, f"{member.data}-next"
        cluster.start()
        listed = json.loads(cluster[0].insist("member", "list", "-w", "json"))
        identities.append((listed["header"]["cluster_id"], listed["members"]))
        for member in cluster.members:
            member.kill()
    expect(identities[1], identities[0])


class OtherUrl(ClusterMember):
    """A member that listens for peers at `listen_url` and advertises `advertised_url`."""

    @property
    def peer_url(self):
        return self.advertised_url

    def command(self):
        return [*super().command(), "--listen-peer-urls", self.listen_url]


def peer_urls(folder, listen, advertised=None):
    if "[" in listen:
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError as error:
            raise Skip(f"needs IPv6: {error}") from error
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=0)
    for name in ("m1", "m2", "m3"):
        member = OtherUrl(cluster, name, None, ())
        member.listen_url = listen.format(port=member.peer_port, folder=member.folder)
        member.advertised_url = (advertised or listen).format(port=member.peer_port,
                                                              folder=member.folder)
        cluster.members.append(member)
    cluster.start().followers()[0].insist("put", "a", "1")
    cluster.expect_equal_hashes()


def followers_serve_everything(folder):
    cluster = Cluster(folder).start()
    leader = cluster.leader()
    one, other = cluster.others(leader)
    watch = watch_key(other, "a")
    lease = one.insist("lease", "grant", "600").split()[1]
    one.insist("put", "a", "1", "--lease", lease)
    expect(other.insist("get", "a"), "a\n1\n")
    expect_in("keepalived with TTL(600)", other.insist("lease", "keep-alive", "--once", lease))
    expect_in("attached keys([a])", other.insist("lease", "timetolive", "--keys", lease))
    expect_in("SUCCESS", one.insist("txn", input='version("z") = "0"\n\nput b 2\n\n\n'))
    other.insist("lease", "revoke", lease)
    expect_in("already expired", one.insist("lease", "timetolive", lease))
    watch.wait_for("DELETE\na\n")
    one.insist("compaction", "3", "--physical")
    one.insist("defrag")
    one.insist("snapshot", "save", os.path.join(folder, "saved.db"))
    cluster.expect_equal_hashes()
    until(lambda: leader.metric("etcd_network_active_peers") == 2, "two active peers")
    expect(one.metric(f'etcd_network_peer_sent_bytes_total{{To="{leader.hex_id}"}}') > 0, True)


def without_a_leader(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    alone = cluster[0]
    alone.insist("put", "a", "1")

    def established():  # an election may cancel the watch too early
        watch = watch_key(alone, "a", resumes=False)
        return "PUT" in until(watch.output, "the watch prints something") and watch
    watch = until(established, "a watch")
    for member in cluster.others(alone):
        member.kill()
    watch.wait_for("etcdserver: no leader")
    until(lambda: (alone.status() or {"leader": 1}).get("leader", 0) == 0, "there is no leader")
    expect(alone.ctl("get", "a", "--consistency=s"), "a\n1\n")
    expect(alone.http("/livez")[0], 200)
    status, _, body = alone.http("/health")
    expect((status, json.loads(body)["reason"]), (503, "RAFT NO LEADER"))
    for command in (["get", "a"], ["put", "a", "2"]):
        failed = alone.ctl(*command, "--command-timeout=200ms", check=False)
        expect_in("context deadline exceeded", failed.stderr)
    cluster.start()
    alone.insist("put", "a", "3")


def server_timeouts_without_a_leader(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    alone = cluster[0]
    for member in cluster.others(alone):
        member.kill()
    until(lambda: alone.status().get("leader", 0) == 0, "the member has no leader")
    expect(alone.http("/readyz")[0], 503)
    failed = alone.ctl("put", "a", "1", "--command-timeout=60s", check=False)
    expect_in("deadline exceeded", failed.stderr)


def a_stopping_leader_hands_over(folder):
    """Only the first member times out, and the others ignore it while they have a leader."""
    cluster = Cluster(folder)
    for member in cluster.members[1:]:
        member.flags = ("--election-timeout=40000",)
    old = cluster.start()[1]
    cluster.make_leader(old)
    for member in cluster.members:
        member.insist("put", "a", "1")
    term = until(old.status, "the leader's status")["raftTerm"]
    old.stop()
    texts = (f"[term {term}] received MsgTimeoutNow", f"became leader at term {term + 1}")
    until(lambda: any(all(text in m.log() for text in texts) for m in cluster.others(old)),
          "a member takes over in the next term")
    cluster.kill()  # in an orderly stop, the leader could wait a whole election timeout


def a_stop_without_a_leader_ends_renewals_at_once(folder):
    """The unread range holds the stop for longer than the test waits."""
    cluster = Cluster(folder, size=2)
    m = cluster[1]
    m.flags = ("--election-timeout=40000", "--initial-election-tick-advance=false")
    cluster.start()
    expect(cluster.leader(), cluster[0])
    m.insist("put", "big", "v" * 100000)
    renewal = message((1, int(m.insist("lease", "grant", "600").split()[1], 16)))
    with (h2.ask(m, "KV/Range", message((1, "big"))) as unread,
          h2.ask(m, "Lease/LeaseKeepAlive", renewal, ends=False) as keeper):
        next(kind for kind, *_ in h2.frames(unread.makefile("rb")) if kind == h2.DATA)
        kinds = (kind for kind, *_ in h2.frames(keeper.makefile("rb")))
        next(kind for kind in kinds if kind == h2.DATA)
        cluster[0].kill()
        until(lambda: m.metric("etcd_server_has_leader") == 0, "no leader")
        m.child.send_signal(signal.SIGTERM)
        expect(h2.HEADERS in kinds, True, "the end of the stream")


def a_paused_leader_revokes_no_renewed_lease(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    old = cluster.leader()
    others = cluster.others(old)
    kept = old.insist("lease", "grant", "10").split()[1]
    old.insist("put", "kept", "1", "--lease", kept)
    # This lease is granted later and is not renewed. When it has expired, so has the other one by
    # the clock of the paused member.
    old.insist("put", "clock", "1", "--lease", old.insist("lease", "grant", "10").split()[1])
    old.pause()
    cluster.leader(among=others)

    def renewed_until_the_other_expires():
        others[0].insist("lease", "keep-alive", "--once", kept)
        return others[0].insist("get", "clock") == ""
    until(renewed_until_the_other_expires, "the lease that is not renewed expires", pause_s=0.2)
    old.resume()
    for _ in range(20):
        old.insist("lease", "keep-alive", "--once", kept)
        old.insist("put", "a", "1")
    expect(old.insist("get", "kept"), "kept\n1\n")


def register(tap):
    tap.case("serving: 2 members", sizes, 2)
    for size in (3, 4, 5, 6, 7):
        tap.long_case(f"serving: {size} members", sizes, size)
    tap.long_case("serving: member and cluster IDs are upstream's", ids_are_upstreams)
    tap.case("serving: peers on unix sockets", peer_urls, "unix://{folder}/peer.sock")
    tap.case("serving: peers by name", peer_urls, "http://127.0.0.1:{port}",
             "http://localhost:{port}")
    tap.long_case("serving: peers on IPv6", peer_urls, "http://[::1]:{port}")
    tap.case("serving: followers serve every request", followers_serve_everything)
    tap.case("serving: what works without a leader", without_a_leader)
    tap.long_case("serving: requests time out without a leader", server_timeouts_without_a_leader)
    tap.case("serving: a stopping leader hands over", a_stopping_leader_hands_over)
    tap.case("serving: a stop without a leader ends renewals at once",
             a_stop_without_a_leader_ends_renewals_at_once)
    tap.long_case("serving: a paused leader revokes no renewed lease",
                  a_paused_leader_revokes_no_renewed_lease)
