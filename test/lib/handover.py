"""What a test does after a hand-over between upstream and us, in either direction.

Equal data right after the start proves little: a file can be harmless until the first compaction,
and a log until the next member joins.

    go_on(cluster, joiner=upstream())    # or go_on(alone(member)) for a harness.Member
"""
import contextlib
import json
import os

from cluster import READY, Cluster
from harness import BIN, expect, until
from rows import rows_of

OURS = os.path.join(BIN, "etcd-server")
ROOT = "--user=root:root"


def alone(member):
    """Restarts a running harness.Member as the only member of a Cluster, which is returned. Its
    ports change."""
    member.stop()
    folder = os.path.join(member.folder, f"cluster-{os.urandom(4).hex()}")
    cluster = Cluster(folder, "--bcrypt-cost=4", programs=[member.program])
    first = cluster[0]
    first.data, first.name, first.flags = member.data, member.name, (*first.flags, *member.flags)
    first.start().insist("member", "update", first.hex_id, f"--peer-urls={first.peer_url}")
    return cluster


def change(member, command, done):
    """Repeats a command that is not idempotent. `done` is in the error of a repetition."""
    def attempt():
        result = member.ctl("--command-timeout=30s", *command.split(), check=False)
        return result.returncode == 0 or done in result.stderr
    until(attempt, f"etcd-ctl {command} at {member}")


def compact_and_defragment(cluster):
    """Compacts before any further write, which would rearrange the pages."""
    read = json.loads(cluster[0].insist("get", "no-key", "-w", "json"))
    change(cluster[0], f"compaction --physical {read['header']['revision']}", "has been compacted")
    for member in cluster.members:
        member.insist("get", "no-key")
        member.insist("defrag")


def use_authentication(cluster):
    first = cluster[0]
    change(first, "user add root:root", "already exists")
    first.insist("user", "passwd", "root", "--interactive=false", input="root\n")
    first.insist("user", "grant-role", "root", "root")
    first.insist(ROOT, "auth", "enable")
    revisions = {}
    for member in cluster.members:
        member.insist(ROOT, "put", f"with-auth/{member.name}", "1")
        status = json.loads(member.insist(ROOT, "auth", "status", "-w", "json"))
        revisions[member] = status["authRevision"]
    expect(len(set(revisions.values())), 1, f"auth revisions: {revisions}")
    first.insist(ROOT, "auth", "disable")


def tables_of(member):
    """After a start, upstream 3.7 lists the IDs of confState in any order. Neither it nor 3.6
    reads that row."""
    member.insist("get", "no-key")
    tables = rows_of(member)
    conf = json.loads(tables["meta"][b"confState"])
    tables["meta"][b"confState"] = repr({k: sorted(v) if isinstance(v, list) else v
                                         for k, v in conf.items()})
    return tables


def expect_equal_tables(cluster):
    """The cluster must be idle. Compactions and storage versions are committed a little later."""
    different = {}

    def equal():
        # Upstream stores the index and term only of an entry that writes.
        cluster[0].insist("put", "compared", "1")
        first, *others = (tables_of(member) for member in cluster.members)
        different.clear()
        for member, tables in zip(cluster.members[1:], others):
            for table in {*first, *tables}:
                rows = set(first.get(table, {}).items()) ^ set(tables.get(table, {}).items())
                if rows or (table in first) != (table in tables):
                    different[member, table] = sorted(rows)[:6]
        return not different
    try:
        until(equal, "equal tables", pause_s=0.2)
    except AssertionError as error:
        raise AssertionError(f"rows that differ from {cluster[0]}'s: {different}") from error


def remove_absent_learners(cluster):
    """Recorded directories have one that never started, and a cluster admits only one learner."""
    for listed in json.loads(cluster[0].insist("member", "list", "-w", "json"))["members"]:
        if listed.get("isLearner") and not listed.get("name"):
            change(cluster[0], f"member remove {listed['ID']:x}", "member not found")


def join(cluster, program):
    """Adds a member, and returns it when it is a voter."""
    member = cluster.add(learner=True, program=program)
    if os.path.basename(member.program) == "etcd":
        member.env["ETCD_VERIFY"] = "assert"  # such as that a snapshot has the index of its message
    member.spawn()

    # After a snapshot, upstream counts itself as behind until it has applied one more entry. Above
    # index 5,000 it then proposes nothing, so in an idle cluster it would never become ready.
    def started():
        cluster[0].ctl("put", "joining", member.name, check=False)
        return READY in member.log() or not member.running
    until(started, f"{member} serves", pause_s=0.3)
    member.wait_ready()
    change(cluster[0], f"member promote {member.hex_id}", "can only promote a learner member")
    return member


def leave(cluster, member):
    stays = cluster.others(member)[0]
    cluster.make_leader(stays)
    change(stays, f"member remove {member.hex_id}", "member not found")
    member.kill()
    cluster.members.remove(member)


def restart(cluster):
    """Kills each member in turn, so that it replays its WAL."""
    for member in cluster.members:
        member.kill()
        member.start()


def go_on(cluster, joiner=None, idle=contextlib.nullcontext):
    """Uses the cluster as its owner will, and compares every table. Authentication must be off.
    `joiner` is the program of a member that joins for that time; by default it is ours. `idle` is
    a context in which the caller's load pauses."""
    compact_and_defragment(cluster)
    remove_absent_learners(cluster)
    joined = join(cluster, joiner)
    use_authentication(cluster)
    restart(cluster)
    for member in cluster.members:
        cluster.make_leader(member)
        member.insist("put", "leader", member.name)
    compact_and_defragment(cluster)
    with idle():
        expect_equal_tables(cluster)
    leave(cluster, joined)
