"""A watch from a revision of an abandoned history is canceled as compacted."""
import json
import os
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster, ClusterMember, upstream
from corrections import corrects, judge
from divergence import backup, restore, start_alone, utl
from harness import DEADLINE_S, Tap, expect, until
from recovery import LAX

FAR = 10**9


def responses(member: ClusterMember, start: int) -> Iterator[dict]:
    """Watches the key `a`."""
    request = json.dumps({"create_request": {"key": "YQ==", "start_revision": start}}).encode()
    with urllib.request.urlopen(f"http://{member.endpoint}/v3/watch", request, DEADLINE_S) as lines:
        for line in lines:
            yield json.loads(line)["result"]


def revision(member: ClusterMember) -> int:
    return int(json.loads(member.insist("get", "a", "-w", "json"))["header"]["revision"])


def is_canceled(member: ClusterMember, ahead: int = 2) -> bool:
    """The read follows that of the member, and the writes reach the watch's start."""
    watch = responses(member, revision(member) + ahead)
    expect(next(watch).get("created"), True)
    revision(member)
    for _ in range(ahead):
        member.insist("put", "a", "new")
    return "compact_revision" in next(watch)


def restored(folder: str, *flags: str) -> Cluster:
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, size=1).start()
    cluster[0].insist("put", "a", "old")
    restore(cluster[0], backup(cluster[0]), *flags)
    return cluster.start()


@corrects("After a restore that has not raised the revision")
def after_a_restore_that_was_not_raised(folder: str) -> None:
    cluster = restored(folder, "--to-storage=bbolt")
    first = cluster[0]
    judge(is_canceled(first), True, "a watch beyond the next revision")
    expect(is_canceled(first, ahead=1), False, "a watch from the next revision")
    first.kill()
    expect(is_canceled(first.start()), True, "after a restart")
    added = cluster.add().start()
    until(Path(added.data, "member/restored").exists, "the new member learns of the restore")
    expect(is_canceled(added), True, "at a member that has joined")


def only_for_an_hour(folder: str) -> None:
    member = restored(folder)[0]
    member.stop()
    Path(member.data, "member/restored").write_text(f"{(int(time.time()) - 3601) * 1000}\n")
    expect(is_canceled(member.start()), False)


def not_after_a_raise(folder: str) -> None:
    """The next backup still ends with the row of that raise."""
    member = restored(folder, "--bump-revision=1000", "--mark-compacted")[0]
    until(lambda: "finished scheduled compaction" in member.log(), "the raise's compaction")
    path = backup(member)
    expect(is_canceled(member), False)
    restore(member, path)
    expect(is_canceled(member.start()), True, "after a restore of the next backup")


def a_restart_before_the_first_leader(folder: str) -> None:
    """The first start finishes the compaction by which it has recognized a raise."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    first = cluster[0]
    first.insist("put", "a", "old")
    path = backup(first)
    for flags, canceled in ((("--bump-revision=1000", "--mark-compacted"), False), ((), True)):
        for member in cluster.members:
            restore(member, path, *flags)
        for member in cluster.members:
            start_alone(member)
        expect(is_canceled(cluster.start()[0]), canceled, f"after a restore with {flags}")


def far_ahead_in_any_cluster(folder: str) -> None:
    member = Cluster(folder, size=1).start()[0]
    expect(is_canceled(member), False, "a near future")
    watch = responses(member, FAR)
    expect([next(watch).get("compact_revision") for _ in range(2)], [None, "1"])
    watch = responses(member, 1)
    expect(["events" in next(watch) for _ in range(2)], [False, True])


def restored_by_upstream(folder: str, flags: tuple, canceled: bool) -> None:
    program = os.path.join(os.path.dirname(upstream()), "etcdutl")
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS).start()
    cluster[0].insist("put", "a", "old")
    path = backup(cluster[0])
    for member in cluster.members:
        member.kill()
        member.data += ".restored"
        utl("snapshot", "restore", path, f"--name={member.name}", f"--data-dir={member.data}",
            f"--initial-cluster={cluster.initial_cluster()}",
            f"--initial-advertise-peer-urls={member.peer_url}", *flags, program=program)
    expect([is_canceled(member) for member in cluster.start().members], [canceled] * 3)


def register(tap: Tap) -> None:
    for case in (after_a_restore_that_was_not_raised, only_for_an_hour, not_after_a_raise,
                 far_ahead_in_any_cluster):
        tap.case(f"abandoned watches: {case.__name__.replace('_', ' ')}", case)
    tap.long_case("abandoned watches: a restart before the first leader",
                  a_restart_before_the_first_leader)
    tap.long_case("abandoned watches: restored by upstream", restored_by_upstream, (), True)
    tap.long_case("abandoned watches: raised by upstream", restored_by_upstream,
                  (f"--bump-revision={FAR}", "--mark-compacted"), False)
