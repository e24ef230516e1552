"""Rows of differences.md, and rules of the lockstep comparison, that touch replicated state or
files. Each case takes upstream through the code that later reads the difference."""
import contextlib
import http.client
import json
import os
import shutil
import subprocess

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster, upstream
from contenders import b64, post
from disks import volume
from handover import expect_equal_tables, go_on, join, leave
from harness import BIN, expect, expect_in, until
from raw import KV, MAINTENANCE, Raw, message, one, op_delete, op_put, txn
from recovery import LAX
from rows import rows_of

ACTIVATE, UNKNOWN_ACTION, UNKNOWN_ALARM = 1, 3, 7


def call(member, path, body=b""):
    with Raw(member.endpoint) as raw:
        return raw.call(path, body).body


def whole_hashes(cluster):
    for member in cluster.members:
        member.insist("get", "no-key")
    return [one(call(member, MAINTENANCE + "Hash"), 2) for member in cluster.members]


def fill_the_log(member):
    """Afterwards a member that joins gets the store."""
    with Raw(member.endpoint) as raw:
        for number in range(SNAPSHOT_LAG):
            raw.put(f"k{number % 20:02}", str(number))


def a_missing_auth_revision_is_hashed(folder, variable=None):
    """The joiner has the row from its snapshot, and the founder has none."""
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, size=1).start()
    fill_the_log(cluster[0])
    joiner = join(cluster, variable and upstream(variable))
    expect_in("applied snapshot", joiner.log())
    founders, joiners = whole_hashes(cluster)
    expect(founders, joiners)
    if variable:
        go_on(cluster)


def every_table_and_the_whole_hash_are_equal(folder):
    """The lockstep comparison masks Hash, since its two servers have different members."""
    cluster = Cluster(folder, LAX, "--bcrypt-cost=4", "--feature-gates=LeaseCheckpoint=true",
                      programs=[upstream(), None]).start()
    for member in cluster.members:
        cluster.make_leader(member)
        lease = member.insist("lease", "grant", "5000").split()[1]
        member.insist("put", member.name, "leased", f"--lease={lease}")
        member.insist("lease", "keep-alive", "--once", lease)
        member.insist("user", "add", f"{member.name}:secret")
        member.insist("user", "add", f"{member.name}-cn", "--no-password")
        member.insist("role", "add", member.name)
        member.insist("role", "grant-permission", member.name, "readwrite", "a", "--from-key")
        member.insist("user", "grant-role", member.name, member.name)
        call(member, MAINTENANCE + "Alarm", message((1, ACTIVATE), (2, member.id),
                                                    (3, UNKNOWN_ALARM)))
        learner = cluster.add(learner=True)
        cluster.members.remove(learner)
        member.insist("member", "remove", learner.hex_id)
        member.insist("compaction", "--physical", str(member.status()["header"]["revision"]))
    expect_equal_tables(cluster)
    theirs, ours = whole_hashes(cluster)
    expect(ours, theirs, "Hash")


def a_compaction_at_zero_raises_no_alarm(folder, variable):
    cluster = Cluster(folder, programs=[upstream(variable), None])
    theirs, ours = cluster.members
    theirs.flags += ("--corrupt-check-time=200ms",) if variable == "ETCD_PEER" else (
        "--experimental-corrupt-check-time=200ms",)
    cluster.start().make_leader(ours)
    ours.insist("put", "a", "1")
    ours.insist("compaction", "--physical", "0")
    until(lambda: "finished scheduled compaction" in theirs.log(), "upstream's compaction")
    cluster.make_leader(theirs)
    checks = theirs.log().count("finished peer corruption check")
    until(lambda: theirs.log().count("finished peer corruption check") > checks + 1, "two checks")
    expect(ours.insist("alarm", "list"), "")


def to_upstream(member, program, *options):
    subprocess.run([os.path.join(BIN, "etcd-utl"), "migrate", "--to-storage=bbolt",
                    f"--data-dir={member.data}", *options], check=True, capture_output=True)
    member.program = program
    return member.start()


def a_put_that_only_we_keep_goes_to_upstream(folder):
    """Upstream loses a put after a deletion in one txn, if it compacts at that revision."""
    cluster = Cluster(folder, LAX, *EARLY_SNAPSHOTS, programs=[upstream(), None]).start()
    theirs, ours = cluster.members
    theirs.insist("put", "k", "old")
    call(theirs, KV + "Txn", txn([], [op_delete("a", b"\0"), op_put("k", "new")]))
    ours.insist("compaction", "--physical", "3")
    ours.stop()
    to_upstream(ours, upstream())
    expect(ours.insist("get", "k"), "k\nnew\n")
    ours.insist("put", "after", "1")
    ours.insist("compaction", "--physical", "4")
    ours.insist("defrag")
    ours.stop()
    expect(ours.start().insist("get", "k"), "k\nnew\n")
    leave(cluster, theirs)  # which has lost the row
    fill_the_log(ours)  # a joiner would lose it too, if it applied the entries
    go_on(cluster, upstream())


def upstream_starts_on_what_a_kill_leaves(folder):
    """We write the commit index late, and keep files that upstream does not know."""
    member = Cluster(folder, "--snapshot-count=5", "--backend-batch-limit=1", size=1).start()[0]
    for number in range(12):
        member.ctl("put", "a", str(number))
    member.kill()
    for name in ("snap/snap.tmp", "snap/db.broken", "wal/0000000000000000-0.wal.broken.1"):
        with open(os.path.join(member.data, "member", name), "wb") as left:
            left.write(b"left over")
    member.env["ETCD_VERIFY"] = "all"
    to_upstream(member, upstream())
    expect(member.insist("get", "a"), "a\n11\n")
    member.insist("put", "a", "upstream")
    member.stop()
    member.program = os.path.join(BIN, "etcd-server")
    expect(member.start().insist("get", "a"), "a\nupstream\n")
    go_on(member.cluster, upstream())


def upstream_finishes_our_compaction(folder, variable):
    """We delete rows in other batches. Upstream gets the half-compacted store as a snapshot, and
    as a directory."""
    theirs = upstream(variable)
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, "--bcrypt-cost=4", programs=[theirs]).start()
    first = cluster[0]
    ours = cluster.add("--compaction-batch-limit=70", "--compaction-sleep-interval=1h").start()
    cluster.make_leader(ours)
    fill_the_log(ours)
    ours.insist("del", "k1", "--prefix")
    kept, rows = ours.insist("get", "k", "--prefix"), len(rows_of(ours)["key"])
    first.insist("compaction", str(ours.status()["header"]["revision"]))
    until(lambda: len(rows_of(ours)["key"]) < rows, "the first batch")
    joiner = join(cluster, theirs)
    expect_in("resume scheduled compaction", joiner.log())
    ours.kill()
    ours.flags = first.flags
    expect_in("resume scheduled compaction", to_upstream(ours, theirs).log())
    expect([member.insist("get", "k", "--prefix") for member in cluster.members], [kept] * 3)
    go_on(cluster)


def upstream_takes_a_cluster_that_we_have_forced(folder, variable):
    """We keep entries that upstream would drop, and write the removals after them."""
    theirs = upstream(variable)
    cluster = Cluster(folder, "--bcrypt-cost=4", programs=[None, theirs]).start()
    ours, lost = cluster.members
    cluster.make_leader(ours)
    lost.kill()
    cluster.members.remove(lost)
    ours.ctl("--command-timeout=200ms", "put", "uncommitted", "1", check=False)
    ours.kill()
    usual, ours.flags = ours.flags, (*ours.flags, "--force-new-cluster")
    keys = ours.start().insist("get", "", "--prefix")
    ours.kill()
    ours.flags = usual
    to_upstream(ours, theirs, *(["--target-version=3.6"] if variable == "ETCD_36" else []))
    expect(ours.insist("get", "", "--prefix"), keys)
    go_on(cluster, theirs)


def founders_disagree_on_blanks_around_a_name(folder):
    """Each founder writes the first entries itself, and we trim the names in them."""
    cluster = Cluster(folder, programs=[upstream(), None])
    for member in cluster.members:
        member.initial_cluster = cluster.initial_cluster().replace(",", ", ")
    theirs, ours = cluster.start().members
    theirs.stop()
    theirs.start().insist("put", "a", "1")
    ours.insist("get", "a")
    expect(rows_of(ours)["members"], rows_of(theirs)["members"])


def upstream_stores_a_hash_that_it_cannot_verify(folder):
    cluster = Cluster(folder, programs=[upstream(), None])
    theirs, ours = cluster.members
    ours.flags += ("--auth-password-hash=argon2id",)
    cluster.start()
    ours.insist("user", "add", "root:secret")
    ours.insist("user", "grant-role", "root", "root")
    ours.insist("auth", "enable")
    theirs.stop()
    refused = theirs.start().ctl("--command-timeout=60s", "--user=root:secret", "get", "a",
                                 check=False)
    expect("authentication failed" in refused.stderr, True, refused.stderr)
    ours.insist("--user=root:secret", "auth", "disable")
    theirs.insist("get", "a")
    expect(rows_of(theirs)["authUsers"], rows_of(ours)["authUsers"])
    ours.stop()
    ours.flags = theirs.flags  # so that root gets a password that all members can verify
    ours.start()
    go_on(cluster, upstream())


def an_unknown_alarm_action_ends_only_its_proposer(folder, variable):
    """So the entry needs no barrier: the proposer replays it, and a joiner gets it from us."""
    cluster = Cluster(folder, "--election-timeout=3000", programs=[upstream(variable), None])
    theirs, ours = cluster.start().members
    with contextlib.suppress(OSError, AssertionError):
        call(theirs, MAINTENANCE + "Alarm", message((1, UNKNOWN_ACTION)))
    until(lambda: not theirs.running, "upstream ends")
    expect_in("nil pointer", theirs.log())
    theirs.start()
    cluster.make_leader(ours)
    joiner = join(cluster, upstream(variable))
    expect("applied snapshot" in joiner.log(), False)
    go_on(cluster)


def upstream_starts_on_short_segments(folder, variable):
    """On a small disk we write segments of 4 MiB, and keep none from before the last snapshot."""
    cluster = Cluster(folder, "--bcrypt-cost=4", size=1)
    member = cluster[0]
    usual_data, usual_flags = member.data, member.flags
    with volume(folder, "tmpfs", 110) as path:
        member.data, member.flags = f"{path}/data", (*usual_flags, "--snapshot-count=20")
        member.start()

        def is_purged():
            with Raw(member.endpoint) as raw:
                for _ in range(10):
                    raw.compact(raw.put("k", "v" * 500000).header[3], physical=True)
            segments = [name for name in os.listdir(f"{member.data}/member/wal") if ".wal" in name]
            return int(min(segments).split("-")[0], 16) > 1
        expect(any(is_purged() for _ in range(60)), True, "the first two segments are deleted")
        expect_in("keeping only the newest WAL segment", member.log())
        member.insist("put", "k", "last")
        member.kill()
        shutil.copytree(member.data, usual_data)
    member.data, member.flags = usual_data, usual_flags
    to_upstream(member, upstream(variable),
                *(["--target-version=3.6"] if variable == "ETCD_36" else []))
    expect(member.insist("get", "k"), "k\nlast\n")
    go_on(cluster, upstream(variable))


def upstream_applies_the_requests_that_only_we_make(folder, variable):
    cluster = Cluster(folder, LAX, "--bcrypt-cost=4", programs=[upstream(variable), None]).start()
    ours = cluster[1]
    call(ours, "/etcdserverpb.Auth/UserAdd",
         message((1, "none"), (2, "dropped"), (3, message((1, True)))))
    lease = post(ours, "lease/grant", {"TTL": 3600})["ID"]
    for _ in range(2):  # the repeat adopts the key
        leader = post(ours, "election/campaign", {"name": b64("e"), "lease": lease})["leader"]
    post(ours, "election/proclaim", {"leader": {**leader, "lease": 0}, "value": b64("v")})
    other = post(ours, "lease/grant", {"TTL": 3600})["ID"]
    with contextlib.closing(http.client.HTTPConnection(ours.endpoint)) as waiter:
        waiter.request("POST", "/v3/lock/lock", json.dumps({"name": b64("e"), "lease": other}))
        until(lambda: ours.insist("get", f"e/{int(other):x}"), "a waiter")
    until(lambda: not ours.insist("get", f"e/{int(other):x}"), "its withdrawal")
    for _ in range(2):  # within a second, upstream would derive the same ID again
        added = ours.insist("member", "add", "l", "--learner", f"--peer-urls=unix://{folder}/l")
        ours.insist("member", "remove", added.split()[1])
    expect_equal_tables(cluster)
    go_on(cluster, upstream(variable))


def upstream_follows_a_rejoin(folder, variable):
    cluster = Cluster(folder, "--bcrypt-cost=4", programs=[None, None, upstream(variable)])
    leader, wiped, _ = cluster.members
    for member in (leader, wiped):
        member.flags += ("--auto-rejoin",)
    cluster.start().make_leader(leader)
    leader.insist("put", "k", "v")
    old = wiped.id
    wiped.kill()
    shutil.rmtree(wiped.data)
    wiped.known_id = None
    expect(wiped.start().id != old, True, "a new ID")
    go_on(cluster, upstream(variable))


def register(tap):
    tap.case("stored differences: a missing auth revision is hashed",
             a_missing_auth_revision_is_hashed)
    tap.long_case("stored differences: a missing auth revision is hashed as upstream's",
                  a_missing_auth_revision_is_hashed, "ETCD_PEER")
    for case in (every_table_and_the_whole_hash_are_equal, a_put_that_only_we_keep_goes_to_upstream,
                 upstream_starts_on_what_a_kill_leaves, founders_disagree_on_blanks_around_a_name,
                 upstream_stores_a_hash_that_it_cannot_verify):
        tap.long_case("stored differences: " + case.__name__.replace("_", " "), case)
    for variable, version in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        for case in (a_compaction_at_zero_raises_no_alarm, upstream_finishes_our_compaction,
                     upstream_takes_a_cluster_that_we_have_forced,
                     an_unknown_alarm_action_ends_only_its_proposer,
                     upstream_starts_on_short_segments, upstream_follows_a_rejoin,
                     upstream_applies_the_requests_that_only_we_make):
            name = case.__name__.replace("_", " ")
            tap.long_case(f"stored differences: beside {version}, {name}", case,
                          variable)
