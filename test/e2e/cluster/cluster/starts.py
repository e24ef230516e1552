"""Starts that would lose data: without the volumes, or with a forgotten --force-new-cluster."""
import json
import os
from pathlib import Path

from cluster import QUICK_ELECTIONS, READY, Cluster, upstream
from corrections import corrects, judge
from divergence import backup, restore
from empty import FORCE, cover, expect_end_for_the_volume, expect_logged, wipe
from harness import SERVER, expect, expect_in, tree, until
from recovery import LAX, refusal

INCOMPLETE = '"verdict":"incomplete"'
LEFT_OVER = "--force-new-cluster may be left over"


def ours():
    return None


def expect_waiting(member, absent):
    until(lambda: INCOMPLETE in member.log() or READY in member.log(), f"the decision of {member}")
    judge(READY in member.log(), False, f"whether {member} serves an empty store")
    expect_logged(member, f'{INCOMPLETE},"waits-for":"{absent}={absent.peer_url}"')
    expect_in("set --bootstrap-with-majority", member.log())
    expect((READY in member.log(), "starting a new election" in member.log()), (False, False))


@corrects("A majority that starts without its volumes")
def two_start_without_their_volumes(folder, third=ours):
    cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[None, None, third()]).start()
    *empty, keeper = cluster.members
    keeper.insist("put", "a", "real")
    for member in empty:
        member.kill()
        os.rename(member.data, f"{member.data}.volume")
    keeper.stop()  # so that its store lists the others as started
    for _ in range(2):  # a restart does not end the wait
        for member in empty:
            if member.running:
                member.kill()
            member.spawn()
        for member in empty:
            expect_waiting(member, keeper)
    keeper.spawn()
    for member in empty:
        expect_logged(member, '"verdict":"emptied"')
        cover(member)
    for member in empty:
        expect_end_for_the_volume(member)
    expect(cluster.start()[0].insist("get", "a"), "a\nreal\n")


def the_third_was_restored(folder):
    """Its list of members has no client URLs."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    *empty, keeper = cluster.members
    keeper.insist("put", "a", "real")
    path = backup(keeper)
    for member in empty:
        wipe(member)
    restore(keeper, path)
    for member in [m.spawn() for m in cluster.members][:2]:
        expect_logged(member, '"verdict":"empty_lineage"')
    keeper.kill()
    for member in empty:  # once they have forgotten its data
        expect_waiting(member, keeper)


def no_vote_for_an_empty_upstream(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[upstream(), None, None])
    theirs, own, absent = cluster.members
    theirs.spawn()
    expect_waiting(own.spawn(), absent)
    campaigns = theirs.log().count("is starting a new election")
    until(lambda: theirs.log().count("is starting a new election") > campaigns + 5, "its campaigns")
    expect("became leader" in theirs.log(), False)
    cluster.start()[0].insist("put", "a", "1")


def a_majority_bootstraps_with_the_flag(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS)
    for member in cluster[:2]:
        member.flags += ("--bootstrap-with-majority",)
        member.spawn()
    cluster[0].insist("put", "a", "1")
    expect(cluster[2].start().insist("get", "a"), "a\n1\n")


def regrown(folder, program=None):
    """Returns a stopped member that has kept the flag while its cluster has grown again."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, programs=[program] * 2).start()
    first, lost = cluster.members
    first.insist("put", "a", "old")
    for member in cluster.members:
        member.kill()
    cluster.members.remove(lost)
    first.flags += (FORCE,)
    first.start().kill()
    first.start()  # alone, it may be forced again
    for _ in range(2):
        cluster.add(program=program).start()
    first.stop()
    if program:
        first.program = SERVER
    cluster[1].insist("put", "a", "new")
    return cluster, first


def member_count(member):
    return len(member.insist("member", "list").splitlines())


@corrects("A forgotten `--force-new-cluster`")
def the_flag_is_forgotten(folder, earlier=ours):
    cluster, first = regrown(folder, earlier())
    before = tree(f"{first.data}/member/wal")
    store = Path(first.data, "member/snap/db").read_bytes()
    first.spawn()
    until(lambda: not first.running or READY in first.log(), "the start's outcome")
    if first.running:
        judge(first.insist("get", "a"), "a\nnew\n", "the key at the forced member")
    for _ in range(2):
        line = refusal(first)
        for text in (LEFT_OVER, "remove --force-new-cluster", "--allow-repeated-force"):
            expect_in(text, line)
        expect(json.loads(line)["advice-code"], "unforce")
    expect(tree(f"{first.data}/member/wal"), before)
    expect(Path(first.data, "member/snap/db").read_bytes() == store, True, "the store is unchanged")
    forced, first.flags = first.flags, first.flags[:-1]
    expect(first.start().insist("get", "a"), "a\nnew\n")
    expect(member_count(first), 3)
    for member in cluster.members:
        member.kill()
    first.flags = forced  # after a start without it, the flag is meant
    expect(member_count(first.start()), 1)


def a_supervisor_forces_again(folder):
    _, first = regrown(folder)
    first.flags += ("--allow-repeated-force",)
    expect(member_count(first.start()), 1)


def a_cluster_of_upstreams_is_forced(folder):
    """A member was replaced, but a forced start would also have removed the second founder."""
    cluster = Cluster(folder, LAX, "--initial-cluster-token=own", *QUICK_ELECTIONS,
                      programs=[upstream()] * 3).start()
    survivor, _, replaced = cluster.members
    survivor.insist("member", "remove", replaced.hex_id)
    replaced.kill()
    cluster.members.remove(replaced)
    cluster.add(program=upstream()).start()
    survivor.insist("put", "a", "kept")
    for member in cluster.members:
        member.kill()
    survivor.program = SERVER
    survivor.flags += (FORCE,)
    expect(survivor.start().insist("get", "a"), "a\nkept\n")


def register(tap):
    tap.case("starts: two start without their volumes", two_start_without_their_volumes)
    tap.case("starts: a majority bootstraps with the flag", a_majority_bootstraps_with_the_flag)
    tap.case("starts: --force-new-cluster is forgotten", the_flag_is_forgotten)
    tap.case("starts: a supervisor forces again", a_supervisor_forces_again)
    for name, *case in (
            ("the third is upstream's", two_start_without_their_volumes, upstream),
            ("the third was restored", the_third_was_restored),
            ("no vote for an empty member of upstream's", no_vote_for_an_empty_upstream),
            ("the flag is left from upstream", the_flag_is_forgotten, upstream),
            ("a cluster of upstream's is forced", a_cluster_of_upstreams_is_forced)):
        tap.long_case(f"starts: {name}", *case)
