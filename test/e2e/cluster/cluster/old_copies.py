"""Neither an empty member nor one that lags passes its copy off as the cluster's."""
import os
from collections.abc import Callable
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster, ClusterMember, upstream
from corrections import corrects, judge
from divergence import DIVERGED, lineage
from empty import expect_logged, grown, wipe
from harness import Tap, expect, expect_in, until
from ports import free_port
from recovery import LAX


def restart_alone(member: ClusterMember) -> ClusterMember:
    wipe(member)
    member.initial_cluster, member.state = f"{member.name}={member.peer_url}", "new"
    return member.spawn()


def the_second_member_names_only_itself(folder: str, others: Callable = lambda: None) -> None:
    cluster, first = grown(folder, *QUICK_ELECTIONS, others=others())
    second, ours = cluster[1], first.program
    caller = cluster[2]
    caller.insist("get", "a")
    first.kill()
    second.program = ours
    expect_logged(restart_alone(second), '"verdict":"called"')
    for text in (f'"remote-peer-urls":"{caller.peer_url}"', "remote-peer-cluster-id",
                 "on its own data", "remove its address"):
        expect_in(text, second.log())
    until(lambda: DIVERGED in lineage(second).get("errors", ()) and second.refuses_json(),
          "it refuses clients")


def await_calls(member: ClusterMember) -> None:
    """The calls are logged once a second."""
    until(lambda: member.log().count("request cluster ID mismatch") >= 2, "calls")


def a_cluster_with_data_ignores_the_call(folder: str) -> None:
    cluster, first = grown(folder, *QUICK_ELECTIONS, size=2)
    first.kill()
    second = restart_alone(cluster[1]).wait_ready()
    second.insist("put", "a", "own")
    first.spawn()
    await_calls(second)
    expect((second.insist("get", "a"), '"verdict"' in second.log()), ("a\nown\n", False))


def a_call_for_another_url_stops_nobody(folder: str) -> None:
    cluster, _ = grown(folder, *QUICK_ELECTIONS, size=2)
    second = cluster[1]
    second.advertised_port = free_port()
    await_calls(restart_alone(second).wait_ready())
    expect((second.insist("put", "a", "own"), '"verdict"' in second.log()), ("OK\n", False))


@corrects("`snapshot save` at a follower that is cut off from the leader")
def a_backup_has_every_acknowledged_write(folder: str) -> None:
    cluster = Cluster(folder, proxied=True).start()
    leader = cluster.leader()
    follower, other = cluster.others(leader)
    path = Path(folder, "backup.db")
    cluster.network.block([(leader, follower), (follower, leader)])
    leader.insist("put", "a", "acknowledged")
    done = follower.ctl("snapshot", "save", str(path), check=False)
    judge(done.returncode == 0 and b"acknowledged" not in path.read_bytes(), False, "an old backup")
    expect_in("cannot catch up with the leader", done.stderr)
    cluster.heal()
    follower.insist("snapshot", "save", str(path))
    expect(b"acknowledged" in path.read_bytes(), True)
    os.remove(path)
    leader.kill()
    other.kill()
    follower.ctl("snapshot", "save", str(path))
    expect(b"acknowledged" in path.read_bytes(), True, "the copy without a quorum")


def the_leader_counts_the_started_voters(folder: str) -> None:
    """A follower without the check stands for one whose check has preceded the first addition."""
    cluster = Cluster(folder, size=2)
    leader, follower = cluster.members
    follower.flags += (LAX,)
    cluster.start().make_leader(leader)
    follower.insist("member", "add", "c", f"--peer-urls=http://127.0.0.1:{free_port()}")

    def is_rejected() -> bool:
        done = follower.ctl("member", "add", "d", f"--peer-urls=http://127.0.0.1:{free_port()}",
                            "--command-timeout=1s", check=False)
        expect(done.returncode != 0, True, "the second addition fails")
        return "rejected a membership change" in leader.log()
    until(is_rejected, "the leader's count")
    expect(len(leader.insist("member", "list").splitlines()), 3)


def register(tap: Tap) -> None:
    for case in (the_second_member_names_only_itself, the_leader_counts_the_started_voters):
        tap.case(f"old copies: {case.__name__.replace('_', ' ')}", case)
    tap.long_case("old copies: upstream calls the second member",
                  the_second_member_names_only_itself, upstream)
    for case in (a_cluster_with_data_ignores_the_call, a_call_for_another_url_stops_nobody,
                 a_backup_has_every_acknowledged_write):
        tap.long_case(f"old copies: {case.__name__.replace('_', ' ')}", case)
