"""Authentication in clusters, also beside upstream members."""
import contextlib

from auth_api import CHEAP, DENIED, NO_USER, OK, READWRITE, ROOT, Api, expect_alice, run
from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, upstream
from harness import expect, until
from raw import all_of, kvs, message, one, op_put, op_range

# What a request may meet while a loaded machine lets the leader change.
UNAVAILABLE = 14


class Patient(Api):
    """Repeats a request that failed for want of a leader."""

    def call(self, path, body=b"", **metadata):
        def attempt():
            answer = Api.call(self, path, body, **metadata)
            return answer.code != UNAVAILABLE and answer
        return until(attempt, f"a response to {path}")


def start(folder, programs):
    """Sets up users on one member and then adds the others, which get them by a snapshot."""
    cluster = Cluster(folder, CHEAP, *EARLY_SNAPSHOTS, "--strict-reconfig-check=false",
                      programs=programs[:1]).start()
    with Patient(cluster[0]) as api:
        api.add_user("alice", (READWRITE, "a", "c"))
        api.enable()
        for _ in range(SNAPSHOT_LAG):
            expect(api.put("filler").status, OK)
        for program in programs[1:]:
            joining = cluster.new_member(program=program)
            joining.state = "existing"
            api.call("/etcdserverpb.Cluster/MemberAdd", message((1, joining.peer_url)))
            joining.start()
    return cluster


def every_member_enforces_the_same(folder, programs):
    cluster = start(folder, [program and program() for program in programs])
    with contextlib.ExitStack() as stack:
        apis = [stack.enter_context(Patient(member)) for member in cluster.members]
        for issuer in apis:
            for api in apis:
                # At once: the token's entry may not have reached this member yet.
                token = issuer.login("alice")
                if any(programs):
                    api.range("a")  # upstream waits only for the entry before the token's
                expect(api.range("a", token=token).status, OK)
                expect(api.put("a", token=token).status, OK)
                expect(api.put("z", token=token).status, DENIED)
                expect(api.put("a").status, NO_USER)
        root = apis[0].login("root")
        expect(apis[0].lease("Grant", (1, 3600), (2, 1), token=root).status, OK)
        expect(apis[0].put("z", "", (3, 1), token=root).status, OK)
        for api in apis:
            expect(len(kvs(api.range("z", token=root).body)), 1)
            expect(api.lease("KeepAlive", (1, 1), token=token).status, DENIED)
            expect(api.lease("TimeToLive", (1, 1), (2, True), token=token).status, DENIED)
            expect(one(api.lease("KeepAlive", (1, 1), token=root).body, 3), 3600)
            expect(all_of(api.lease("TimeToLive", (1, 1), (2, True), token=root).body, 5), [b"z"])
        hashes = {one(api.call("/etcdserverpb.Maintenance/HashKV", token=root).body, 2)
                  for api in apis}
        expect(len(hashes), 1)
    expect(len({m.insist(ROOT, "auth", "export") for m in cluster.members}), 1)
    cluster[-1].kill()
    expect_alice(cluster[-1].start())


def a_denied_txn_does_not_reach_36(folder, variable=None):
    """3.6 checks a txn's ranges only on the member whose client waits for the response."""
    cluster = Cluster(folder, CHEAP, programs=[None, variable and upstream(variable)]).start()
    ours = cluster[0]

    def has_version_36():
        if not variable:
            ours.ctl("downgrade", "enable", "3.6", check=False)
        return '"etcdcluster":"3.6' in ours.http("/version")[2]
    until(has_version_36, "cluster version 3.6", pause_s=0.2)
    with Patient(ours) as api, Patient(cluster[1]) as other:
        api.add_user("alice", (READWRITE, "a", "c"))
        other.token = api.token = api.enable().login("alice")
        put = op_put("a-denied")
        expect(api.txn([], [put, op_range("z")]).status, DENIED)
        expect(api.txn([], [put], [op_range("z")]).status, DENIED)
        expect(api.txn([], [op_put("a-permitted"), op_range("b")]).status, OK)
        other.range("a")  # upstream waits only for the entry before the token's
        expect([row[0] for row in kvs(other.range("a", "c").body)], ["a-permitted"])
    ours.kill()
    entries = run("etcd-wal", "dump", "--start-index=1", ours.data)
    expect(("a-permitted" in entries, "a-denied" in entries), (True, False))


def register(tap):
    tap.case("cluster: a denied txn is not proposed at version 3.6", a_denied_txn_does_not_reach_36)
    tap.long_case("cluster: a denied txn does not reach 3.6", a_denied_txn_does_not_reach_36,
                  "ETCD_36")
    tap.case("cluster: members that join by snapshot enforce the same",
             every_member_enforces_the_same, (None, None, None))
    tap.long_case("cluster: ours join upstream", every_member_enforces_the_same,
                  (upstream, None, None))
    tap.long_case("cluster: upstream joins ours", every_member_enforces_the_same,
                  (None, upstream, upstream))
