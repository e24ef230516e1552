"""When a member that was removed from the cluster stops."""
import glob
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import h2
from bad_disk import fault, with_shim
from cluster import QUICK_ELECTIONS, Cluster, upstream
from harness import BIN, DEADLINE_S, expect, expect_in, until
from raw import Raw, message, varint

REMOVED = "the member has been permanently removed from the cluster"
# Without a refusal, a removed member runs for 30 election timeouts: with this flag 25 minutes.
SLOW_ELECTIONS = "--election-timeout=50000"
LAX = "--strict-reconfig-check=false"  # the strict check refuses changes during the first 5 s
# Streams must outlast a partition, so that the messages in them arrive when it ends.
PATIENT_STREAMS = {"ETCD_RAFT_READ_TIMEOUT": "10m", "ETCD_RAFT_WRITE_TIMEOUT": "10m"}


def expect_stop(member):
    until(lambda: not member.running, f"{member} stops after its removal")
    expect(member.child.returncode, 0)
    expect_in(REMOVED, member.log())


def a_refusal_stops_the_member(folder, variable=None):
    cluster = Cluster(folder, LAX, programs=[variable and upstream(variable)]).start()
    removed = cluster.add(SLOW_ELECTIONS, learner=True).start()
    # Any other stop would wait for this call for longer than the case does.
    with h2.ask(removed, "Maintenance/Status", b"") as link:
        link.sendall(h2.call("/etcdserverpb.Maintenance/Status", b"", 3)[:-14])
        next(kind for kind, *_ in h2.frames(link.makefile("rb")) if kind == h2.DATA)
        cluster[0].insist("member", "remove", removed.hex_id)
        expect_stop(removed)


def wal_holds(member, data):
    for path in glob.glob(os.path.join(member.data, "member/wal/*.wal")):
        with open(path, "rb") as segment:
            if data in segment.read(1 << 20):
                return True
    return False


def remove_leader_unnoticed(cluster):
    """The leader of two applies its own removal; the follower does not hear of the commit."""
    leader, follower = cluster.members
    # The fields type = ConfChangeRemoveNode and node_id of a raftpb.ConfChange.
    entry = b"\x10\x01\x18" + varint(leader.id)
    remove = [os.path.join(BIN, "etcd-ctl"), f"--endpoints={leader.endpoint}",
              f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s",
              "member", "remove", leader.hex_id]
    # The read before the change needs the follower's answer, but not its disk.
    with fault("hung-wal", follower):
        command = subprocess.Popen(remove, stdout=subprocess.DEVNULL)
        until(lambda: wal_holds(leader, entry), f"{leader} has written the removal")
        cluster.isolate(follower, receiving=False)
    with command:
        until(lambda: wal_holds(follower, entry), f"{follower} has written the removal")
        cluster.isolate(follower, sending=False)
        expect(command.wait(DEADLINE_S), 0, "the status of member remove")


def the_member_runs_until_a_refusal(folder):
    # A sole member elects itself at once, and no election timer fires before the case ends.
    cluster = Cluster(folder, SLOW_ELECTIONS, LAX, size=1, env=PATIENT_STREAMS, proxied=True)
    leader = cluster.start()[0]
    follower = with_shim(cluster.add()).start()
    follower.insist("put", "a", "1")
    remove_leader_unnoticed(cluster)
    until(lambda: "it runs until a voter reports" in leader.log(), "the end of its grace time")
    for method, request in (("KV/Range", (1, "a")), ("Lease/LeaseKeepAlive", (1, 7))):
        with h2.ask(leader, method, message(request)) as link:
            ends = (data for kind, *_, data in h2.frames(link.makefile("rb")) if kind == h2.GOAWAY)
            expect_in(b"it was removed from the cluster", next(ends), method)
    expect(REMOVED in leader.log(), False, "the member has stopped without a refusal")
    cluster.heal()
    expect_stop(leader)
    follower.insist("put", "a", "2")


def a_forced_learner_advises_a_restore(folder):
    learner = Cluster(folder, LAX, size=1).start().add(learner=True).start()
    learner.stop()
    learner.flags += ("--force-new-cluster",)
    learner.spawn()
    until(lambda: not learner.running, f"{learner} exits")
    expect_in("this member is not a voter", learner.log())
    expect_in('"advice-code":"keep,force,restore"', learner.log())


def a_forced_member_at_a_learners_url_stops_the_others(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS).start()
    forced, *others = cluster.members
    old_id = forced.hex_id
    forced.stop()
    others[0].insist("member", "remove", old_id)
    others[0].insist("member", "add", forced.name, f"--peer-urls={forced.peer_url}", "--learner")
    forced.flags += ("--force-new-cluster",)
    forced.start()
    for member in others:
        expect_stop(member)
        expect_in("it runs until a voter reports", member.log())
    expect(REMOVED in forced.log(), False, "the others have stopped the forced member")
    forced.insist("put", "a", "1")


def a_removal_outlasts_an_election(folder):
    cluster = Cluster(folder, LAX).start()
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    leader.pause()
    expect_in("removed", follower.ctl("member", "remove", leader.hex_id))


def changes_without_a_leader_say_so(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, size=2).start()
    gone = cluster[1].hex_id
    cluster[1].kill()
    until(lambda: cluster[0].metric("etcd_server_has_leader") == 0, "the loss of the leader")
    for verb, error in (("promote", "etcdserver: no leader"), ("remove", "deadline exceeded")):
        done = cluster[0].ctl("--command-timeout=60s", "member", verb, gone, check=False)
        expect_in(error, done.stderr)


def a_change_does_not_wait_for_a_second_round_of_reads(folder):
    """Reads that arrive during a round share the next. The change is between two such reads."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, size=2).start()
    member, gone = cluster[0], cluster[1].hex_id
    cluster[1].kill()
    until(lambda: member.metric("etcd_server_has_leader") == 0, "the loss of the leader")
    reads = 'grpc_server_started_total{grpc_method="Range"'
    failed = 'grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Range"'

    def read():
        with Raw(member.endpoint) as raw:
            return raw.range("a").status
    with ThreadPoolExecutor() as pool:
        for _ in range(2):
            before = member.metric(reads)
            pool.submit(read)
            until(lambda count=before: member.metric(reads) > count, "the read arrives")
        done = member.ctl("--command-timeout=60s", "member", "remove", gone, check=False)
        expect_in("deadline exceeded", done.stderr)
        expect(member.metric(failed) < 2, True, "the second read still waits")


def register(tap):
    tap.long_case("removal: a change does not wait for a second round of reads",
                  a_change_does_not_wait_for_a_second_round_of_reads)
    tap.long_case("removal: errors without a leader", changes_without_a_leader_say_so)
    tap.long_case("removal: it outlasts an election", a_removal_outlasts_an_election)
    tap.long_case("removal: a forced member at a learner's URL stops the others",
                  a_forced_member_at_a_learners_url_stops_the_others)
    tap.case("removal: a forced learner advises a restore", a_forced_learner_advises_a_restore)
    tap.case("removal: a peer's refusal stops the member", a_refusal_stops_the_member)
    for variable in ("ETCD_PEER", "ETCD_36"):
        tap.long_case(f"removal: a refusal by {variable} stops the member",
                      a_refusal_stops_the_member, variable)
    tap.case("removal: the member runs until a peer refuses it", the_member_runs_until_a_refusal)
