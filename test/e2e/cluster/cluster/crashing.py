"""Entries that we apply, and that end upstream's process when it does. Only upstream and our first
release propose them, so the test forwards them to the leader as such a member would."""
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

from auth_api import CHEAP, Api
from cluster import Cluster, upstream
from divergence import utl
from handover import go_on
from harness import expect_in, until
from raw import KV, Raw, message, op_delete, op_put, op_range, op_txn, txn
from recovery import LAX, wait_for_version
from values import HEADER, STEADY, forward, snapshots

PUT, TXN = 4, 6
IGNORE_VALUE, IGNORE_LEASE = (5, True), (6, True)
LEASE = 0x1122334455667788
REQUESTS = {
    "ignore_value after a deletion":
        (TXN, txn([], [op_delete("a", b"\0"), op_txn([], [op_put("k", "", IGNORE_VALUE)])])),
    "ignore_lease with an unknown lease": (PUT, message((1, "k"), (2, "new"), IGNORE_LEASE)),
}


def restore_without_the_lease(cluster):
    """In the backup, the row of the key's lease names another ID."""
    source, backup = Cluster(f"{cluster.folder}/source", size=1).start()[0], f"{cluster.folder}/db"
    with Raw(source.endpoint) as raw:
        raw.call("/etcdserverpb.Lease/LeaseGrant", message((1, 3600), (2, LEASE)))
        raw.put("k", "old", (3, LEASE))
    source.ctl("snapshot", "save", backup)
    source.kill()
    with open(backup, "r+b") as file:
        key = LEASE.to_bytes(8, "big")
        content = file.read().replace(key + message((1, LEASE)), key + message((1, LEASE + 1)))
        file.seek(0)
        file.write(content)
    for member in cluster.members:
        storage = "bbolt" if os.path.basename(member.program) == "etcd" else "lmdb"
        utl("snapshot", "restore", "--bump-revision=0", backup, "--skip-hash-check",
            f"--data-dir={member.data}",
            f"--name={member}", f"--initial-cluster={cluster.initial_cluster()}",
            f"--initial-advertise-peer-urls={member.peer_url}", f"--to-storage={storage}")


def miss(folder, kind, program):
    """Returns a member that runs `program`, and is down while the others commit the entry."""
    cluster = Cluster(folder, STEADY, LAX, "--bcrypt-cost=4", programs=[None, None, program])
    if "lease" in kind:
        restore_without_the_lease(cluster)
    cluster.start().make_leader(cluster[0])
    if "lease" not in kind:
        cluster[0].insist("put", "k", "old")
    cluster[2].insist("get", "k")
    cluster[2].stop()
    forward(cluster, message((4, message((HEADER, message((1, 1))), REQUESTS[kind]))), lambda: True)
    return cluster[2]


def restart_the_others(absent):
    for member in absent.cluster.others(absent):
        member.kill()
    for member in [member.spawn() for member in absent.cluster.others(absent)]:
        member.wait_ready()


def the_store_is_sent(folder, kind, restarts):
    absent = miss(folder, kind, None)
    until(lambda: all(snapshots(m) for m in absent.cluster.others(absent)), "snapshots")
    if restarts:
        restart_the_others(absent)
    absent.start().insist("get", "k")
    expect_in("applied snapshot", absent.log())


def upstream_never_reads_it(folder, kind):
    """One member has missed the entry, one gets a directory that has it, and one joins."""
    absent = miss(folder, kind, upstream())
    absent.start().insist("get", "k")
    taker = absent.cluster[1]
    taker.kill()
    utl("migrate", "--to-storage=bbolt", f"--data-dir={taker.data}")
    taker.program = upstream()
    taker.start()
    go_on(absent.cluster, upstream())


def upstream_alone_never_recovers(folder):
    """So a cluster in which only an absent member can get that entry is better off."""
    cluster = Cluster(folder, STEADY, programs=[upstream()] * 3)
    restore_without_the_lease(cluster)
    cluster.start().make_leader(cluster[0])
    cluster[2].stop()
    with Raw(cluster[0].endpoint) as raw, contextlib.suppress(OSError, AssertionError):
        raw.put("k", "new", IGNORE_LEASE)

    def crashes(member):
        if not member.running:
            member.spawn()
        return member.whole_log().count("panic: unexpected error from lease Attach")
    # Once two members crash at each start, the third may never learn that the entry is committed.
    until(lambda: sum(crashes(m) >= 2 for m in cluster.members) >= 2, "two crashes of a majority",
          pause_s=0.5)


def a_follower_that_lags_still_checks(folder):
    """By the follower's permissions the caller is denied, but the leader has disabled auth."""
    cluster = Cluster(folder, CHEAP, proxied=True)
    restore_without_the_lease(cluster)
    leader, follower, other = cluster.members
    for member in (follower, other):
        member.flags += ("--election-timeout=40000",)
    cluster.start().make_leader(leader)
    wait_for_version(cluster, "3.7.0")
    leader.insist("downgrade", "enable", "3.6")
    wait_for_version(cluster, "3.6.0")
    with Api(leader) as root, Raw(follower.endpoint) as raw, ThreadPoolExecutor() as pool:
        root.enable()
        for method, request, error in (
                ("Put", REQUESTS["ignore_lease with an unknown lease"][1], "lease not found"),
                ("Txn", txn([], [op_put("k", "new", IGNORE_LEASE)]), "lease not found"),
                ("Txn", txn([], [op_put("a")], [op_range("a", b"", (4, 99))]), "future revision")):
            follower.insist("--user=root:root-secret", "get", "k")
            expect_in("user name is empty", raw.call(KV + method, request).text)
            cluster.network.block([(leader, follower)])
            root.token = root.login("root")
            root.must("AuthDisable")
            started = f'grpc_server_started_total{{grpc_method="{method}"'
            before = follower.metric(started)
            outcome = pool.submit(raw.call, KV + method, request)
            until(lambda: follower.metric(started) > before, "the call")  # noqa: B023
            cluster.heal()
            expect_in(error, outcome.result().text)
            root.token = None
            root.must("AuthEnable")


def register(tap):
    tap.case("crashing: a follower whose permissions lag still checks",
             a_follower_that_lags_still_checks)
    tap.long_case("crashing: upstream alone never recovers", upstream_alone_never_recovers)
    for kind in REQUESTS:
        tap.case(f"crashing: the store is sent in place of {kind}", the_store_is_sent, kind, False)
        if "lease" not in kind:
            tap.long_case(f"crashing: a start finds {kind}", the_store_is_sent, kind, True)
        tap.long_case(f"crashing: upstream never reads {kind}", upstream_never_reads_it, kind)
