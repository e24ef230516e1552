"""Failpoints that only a member of a cluster reaches."""
from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, Cluster, ClusterMember, flavour
from gofail import Gofail
from harness import expect, expect_in, until
from lag import outrun

# In the order in which a member that receives a snapshot passes them.
RECEIVING = ["snapDBRenameBeforeDirSync", "snapDBDirSyncError",
             "raftBeforeSaveSnap", "raftBeforeWALSaveSnaphot", "raftAfterSaveSnap",
             "raftBeforeApplySnap", "raftAfterApplySnap", "raftAfterWALRelease",
             "applyBeforeOpenSnapshot", "applyAfterOpenSnapshot"]
# The lease command at a follower that takes the leader to the failpoint.
FORWARDED = {"beforeServeHTTPLeaseRenew": ("keep-alive", "--once"),
             "beforeLookupWhenForwardLeaseTimeToLive": ("timetolive",)}
REACHED = {*RECEIVING, *FORWARDED, "raftDropHeartbeat"}


class FailingMember(Gofail, ClusterMember):
    pass


def failing_cluster(folder, *flags):
    cluster = Cluster(folder, *flags, size=0)
    for name in ("m1", "m2", "m3"):
        cluster.members.append(FailingMember(cluster, name, flavour("failpoints"), ()))
        cluster[-1].serve_failpoints()
    return cluster.start()


def a_snapshot_passes_each_in_order(folder):
    """test/e2e/cluster/cluster/catch_up.py and upstream's tests have crashes and errors."""
    cluster = failing_cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS)
    receiver = cluster[0]
    receiver.kill()
    outrun(cluster.others(receiver))
    receiver.flags += ("--snapshot-count=100000",)
    receiver.env["GOFAIL_FAILPOINTS"] = ";".join(f"{name}=1*print" for name in RECEIVING)
    cluster.start().expect_equal_hashes()
    printed = [line.split()[2] for line in receiver.log().splitlines()
               if line.startswith("failpoint print:")]
    expect(printed, RECEIVING)


def a_local_snapshot_is_not_a_received_one(folder):
    """Upstream's tests set these and then wait for a transfer."""
    cluster = failing_cluster(folder, *EARLY_SNAPSHOTS)
    leader = cluster.leader()
    for name in RECEIVING:
        leader.set(name, "off")
    outrun([leader])
    until(lambda: leader.hits("raftBeforeWALSaveSnaphot") > 0, "the record of a local snapshot")
    expect([name for name in RECEIVING if leader.hits(name) > 0], ["raftBeforeWALSaveSnaphot"])


def a_heartbeat_is_a_leaders_send(folder):
    cluster = failing_cluster(folder)
    leader = cluster.leader()
    leader.set("raftBeforeLeaderSend", "50*off->panic")  # more than the start's last entries
    leader.expect_panic("raftBeforeLeaderSend")
    cluster.start().expect_equal_hashes()


def a_crash_in_a_forwarded_request(folder, name):
    cluster = failing_cluster(folder)
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    lease = leader.insist("lease", "grant", "600").split()[1]
    leader.set(name, "panic")
    follower.ctl("lease", *FORWARDED[name], lease, check=False)
    leader.expect_panic(name)
    cluster.start()
    expect_in("granted with TTL(600s)", follower.insist("lease", "timetolive", lease))


def a_deaf_leader_is_replaced(folder):
    cluster = failing_cluster(folder, *QUICK_ELECTIONS)
    deaf = cluster.leader()
    deaf.set("raftDropHeartbeat", "return")
    cluster.leader(among=cluster.others(deaf)).insist("put", "k", "v")
    expect(deaf.ctl("get", "k", "--consistency=s"), "")
    deaf.unset("raftDropHeartbeat")
    expect(deaf.insist("get", "k"), "k\nv\n")


def register(tap):
    tap.case("cluster: a received snapshot passes each in order", a_snapshot_passes_each_in_order)
    tap.case("cluster: a local snapshot passes only one", a_local_snapshot_is_not_a_received_one)
    tap.case("cluster: an idle leader reaches raftBeforeLeaderSend", a_heartbeat_is_a_leaders_send)
    for name in FORWARDED:
        tap.case(f"cluster: a crash at {name}", a_crash_in_a_forwarded_request, name)
    tap.case("cluster: raftDropHeartbeat deposes a leader", a_deaf_leader_is_replaced)
