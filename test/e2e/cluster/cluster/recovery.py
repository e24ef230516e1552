"""Operators' mistakes, disaster recovery, corruption checks and downgrades."""
import glob
import json
import os
import random
import shutil
import socket
import subprocess

from cluster import (EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, WITH_MAJORITY, Cluster,
                     upstream)
from harness import BIN, DEADLINE_S, expect, expect_in, tree, until
from reformat import change_unnoticed

LAX = "--strict-reconfig-check=false"  # the strict check refuses changes during the first 5 s


def refusal(member):
    """Starts a member that must exit with status 1; returns its last log line."""
    status, log = member.fails()
    expect(status, 1, log)
    return log.splitlines()[-1]


def expect_error(member, text, *arguments, **options):
    """Other errors, such as a timeout during an election, are retried."""
    def failed():
        done = member.ctl(*arguments, check=False, **options)
        expect(done.returncode != 0, True, f"{arguments} succeeds")
        return text in done.stderr
    until(failed, f"{arguments} fails with {text!r}")


def put_many(member, count):
    for i in range(count):
        member.insist("put", f"k{i}", "v")


def a_wiped_member_is_refused(folder):
    cluster = Cluster(folder).start()
    wiped = cluster.followers()[0]
    wiped.insist("put", "a", "1")
    cluster.expect_equal_hashes()
    wiped.stop()
    shutil.rmtree(wiped.data)
    for state in ("new", "existing"):
        wiped.state = state
        line = refusal(wiped)
        expect_in("has already been bootstrapped", line)
        expect_in("member remove", line)
        expect(os.path.exists(wiped.data), False)
    cluster.leader().insist("put", "a", "2")


def a_wrong_member_list_is_refused(folder):
    cluster = Cluster(folder, size=1).start()
    joiner = cluster.add(learner=True)
    right = cluster.initial_cluster()
    joiner.initial_cluster = right + ",x=http://127.0.0.1:1"
    expect_in("member count is unequal", refusal(joiner))
    joiner.initial_cluster, joiner.advertised_port = None, 1
    expect_in("no match found for existing member", refusal(joiner))
    joiner.advertised_port = joiner.peer_port
    cluster[0].stop()
    expect_in("cannot fetch cluster info from peer urls", refusal(joiner))
    expect(os.path.exists(joiner.data), False)
    cluster[0].start()
    joiner.start()
    expect_error(joiner, "rpc not supported for learner", "put", "a", "1")
    expect(joiner.ctl("get", "a", "--consistency=s"), "")


def an_added_member_does_not_bootstrap(folder):
    cluster = Cluster(folder, size=1).start()
    joiner = cluster.add(learner=True)
    joiner.state = "new"
    expect_in("start it with --initial-cluster-state=existing", refusal(joiner))
    expect(os.path.exists(joiner.data), False)


def short_stream_timeouts_are_raised(folder):
    cluster = Cluster(folder, "--raft-read-timeout=1ms", "--raft-write-timeout=1ms", size=2).start()
    cluster[0].insist("put", "a", "1")
    for flag in ("raft-read-timeout", "raft-write-timeout"):
        expect_in(f"{flag} increased to minimum value: 5s", cluster[0].log())


def election_ticks_are_advanced_unless_turned_off(folder):
    cluster = Cluster(folder, "--election-timeout=3000", size=2)
    cluster[1].flags += ("--initial-election-tick-advance=false",)
    cluster.start()
    expect(["fast-forwarding election ticks" in m.log() for m in cluster.members], [True, False])


def a_wrong_token_harms_nobody(folder):
    """The member waits for 30 of its election timeouts before it gives up."""
    cluster = Cluster(folder, env=WITH_MAJORITY)
    wrong = cluster[2]
    wrong.flags = ("--initial-cluster-token=other", "--heartbeat-interval=10",
                   "--election-timeout=50")
    for member in [m.spawn() for m in cluster.members][:2]:
        member.wait_ready()
    expect(wrong.child.wait(DEADLINE_S), 1)
    line = wrong.log().splitlines()[-1]
    expect_in("cluster ID mismatch: 2 of the 3 voters", line)
    expect_in("at a first start, compare --initial-cluster and --initial-cluster-token", line)
    cluster[0].insist("put", "a", "1")
    shutil.rmtree(wrong.data)
    wrong.flags = ()
    wrong.start()
    cluster.expect_equal_hashes()


def the_other_of_two_outlasts_a_wrong_token(folder):
    cluster = Cluster(folder, "--heartbeat-interval=10", "--election-timeout=50", size=2,
                      env=WITH_MAJORITY)
    right, wrong = cluster.members
    wrong.flags += ("--initial-cluster-token=other",)
    for member in cluster.members:
        member.spawn()
    until(lambda: '"error":"cluster ID mismatch","advice":' in right.log(), "the warning")
    elections = right.log().count("is starting a new election")
    until(lambda: right.log().count("is starting a new election") > elections + 40, "40 timeouts")
    expect(right.child.poll(), None)


def data_of_another_cluster_is_refused(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, env=WITH_MAJORITY).start()
    for member in cluster.members:
        member.stop()
    for member in cluster[:2]:
        shutil.rmtree(member.data)
        member.flags += ("--initial-cluster-token=next",)
        member.spawn()
    expect_in("cluster ID mismatch: 2 of the 3 voters", refusal(cluster[2]))
    cluster[0].insist("put", "a", "1")


def repeated_names_and_urls_are_refused(folder):
    first, second = Cluster(folder, size=2).members
    for pairs, advice in (((first.peer_url, "m1", second.peer_url), "each member its own name"),
                          ((first.peer_url, "m2", first.peer_url), "each member its own URL"),
                          ((second.peer_url, "m2", first.peer_url), "the same peer URLs in both")):
        first.initial_cluster = "m1={},{}={}".format(*pairs)
        expect_in(advice, refusal(first))
        expect(os.path.exists(first.data), False)


def a_url_in_use_cannot_be_added(folder):
    member = Cluster(folder, size=1).start()[0]
    expect_error(member, "Peer URLs already exists", "member", "add", "m2", "--learner",
                 f"--peer-urls={member.peer_url}")
    until(lambda: "remove the member that has the URL first" in member.log(), "the remedy")


def a_removed_member_stops_and_stays_out(folder):
    cluster = Cluster(folder, LAX).start()
    removed = cluster.leader()
    removed.insist("member", "remove", removed.hex_id)
    expect(removed.child.wait(DEADLINE_S), 0)
    expect_in("the member has been permanently removed from the cluster", removed.log())
    expect_in("in reference/messages.md", removed.log())
    removed.kill()
    refused = refusal(removed)
    expect_in("data-dir used by this member must be removed", refused)
    expect_in("in reference/messages.md", refused)
    cluster.leader().insist("put", "a", "1")


def old_data_at_a_successors_url_stops_nobody(folder, program=None):
    """The others send the new member's messages to the removed one, which has the same URL."""
    cluster = Cluster(folder, LAX, programs=[None, None, program]).start()
    old = cluster[2]
    old_id = old.hex_id
    old.stop()
    cluster[0].insist("member", "remove", old_id)
    cluster[0].insist("member", "add", old.name, "--learner", "--peer-urls", old.peer_url)
    old.spawn().child.wait(DEADLINE_S)
    for member in cluster[:2]:
        member.insist("put", "a", "1")
        expect("permanently removed" in member.log(), False)


def force_new_cluster(folder):
    cluster = Cluster(folder, LAX, *EARLY_SNAPSHOTS).start()
    cluster.add(learner=True)
    survivor = cluster.followers()[0]
    put_many(survivor, SNAPSHOT_LAG // 2)
    before = survivor.status()["header"]  # with a last write whose commit is not in the WAL yet
    keys = survivor.ctl("export").splitlines()[1:]
    for member in [m for m in cluster.members if m.running]:
        member.kill()
    cluster.members = [survivor]
    survivor.flags += ("--force-new-cluster",)
    survivor.start()
    expect(len(survivor.ctl("member", "list").splitlines()), 1)
    after = survivor.status()["header"]
    for field in ("cluster_id", "member_id"):
        expect(after[field], before[field], field)
    expect(survivor.ctl("export").splitlines()[1:], keys)
    expect(after["revision"] > 10**13, True, "the revision is raised")
    cluster.add().start()
    cluster[1].insist("put", "grown", "again")
    cluster.expect_equal_hashes()


def damage_a_value(member):
    """Changes a stored value behind the member's back; it is left stopped."""
    member.stop()
    change_unnoticed(member.data, b"right-value", b"wrong-value")


def with_a_damaged_follower(folder, *flags):
    cluster = Cluster(folder, LAX, *flags).start()
    damaged = cluster.followers()[0]
    damaged.insist("put", "a", "right-value")
    cluster.expect_equal_hashes()
    expect(cluster.leader().insist("alarm", "list"), "")
    expect(damaged.id != 0, True)  # known from here on
    damage_a_value(damaged)
    return cluster, damaged


def the_initial_check_stops_the_damaged_member(folder):
    cluster, damaged = with_a_damaged_follower(folder, "--feature-gates=InitialCorruptCheck=true")
    error = refusal(damaged)
    expect_in(f"{damaged.hex_id} found data inconsistency with peers", error)
    expect_in('"advice-code":"keep,replace"', error)
    intact = cluster.leader()
    intact.stop()
    expect_in("initial corruption checking passed", intact.start().log())


def the_initial_check_passes_after_all_keys_were_deleted(folder, peers=lambda: None):
    """The others have compacted at the deletion, which changes their hash of that revision."""
    cluster = Cluster(folder, "--feature-gates=InitialCorruptCheck=true",
                      programs=[None, peers(), peers()]).start()
    absent = cluster[0]
    cluster.make_leader(cluster[1])
    absent.ctl("put", "a", "1")
    absent.ctl("put", "a", "2")
    absent.ctl("compaction", "--physical", "3")
    absent.ctl("del", "a")
    absent.stop()
    cluster[1].ctl("compaction", "--physical", "4")

    def compact_revision(member):
        answer = json.loads(member.ctl("endpoint", "hashkv", "--rev=4", "-w", "json"))[0]["HashKV"]
        return answer["compact_revision"]
    cluster[2].ctl("get", "a")  # it has applied the compaction
    for member in cluster.others(absent):
        until(lambda m=member: compact_revision(m) == 3, "the hash of the compaction")
    expect_in('no corruption","peers-checked":2', absent.start().log())


def a_check_raises_the_alarm(folder, *flags):
    cluster, damaged = with_a_damaged_follower(folder, *flags)
    leader = cluster.leader()
    # As upstream's, the periodic check cannot compare a revision that has just been compacted.
    if any("CompactHashCheck" in flag for flag in flags):
        leader.insist("compaction", "2")  # the damaged member applies it before it steps aside
    damaged.spawn()
    alarms = until(lambda: leader.insist("alarm", "list"), "an alarm", pause_s=0.1)
    expect(alarms.split(), [f"memberID:{damaged.id}", "alarm:CORRUPT"])
    expect_error(leader, "corrupt cluster", "put", "b", "1")
    expect([leader.http(page)[0] for page in ("/livez", "/readyz")], [200, 503])
    leader.insist("member", "remove", damaged.hex_id)
    until(lambda: leader.insist("alarm", "list") == "", "the removed member's alarm is cleared")
    leader.insist("put", "b", "1")


def an_interrupted_compaction_raises_no_alarm(folder):
    cluster = Cluster(folder, "--feature-gates=CompactHashCheck=true",
                      "--compact-hash-check-time=200ms", "--compaction-batch-limit=1").start()
    slow = cluster.followers()[0]
    slow.stop()
    slow.flags += ("--compaction-sleep-interval=1h",)
    slow.start()
    for _ in range(2):
        slow.insist("txn", input="\n" + "".join(f"put k{i} v\n" for i in range(100)) + "\n\n")
    slow.insist("compaction", "3")
    with socket.create_connection(("127.0.0.1", slow.port)) as idle:  # makes the stop take longer
        idle.sendall(b"GET /version HTTP/1.1\r\n")
        slow.status()
        slow.stop()
    expect("finished scheduled compaction" in slow.log(), False, "a stop ignores the pauses")
    slow.flags = slow.flags[:-1]
    slow.start()
    until(lambda: "finished scheduled compaction" in slow.log(), "the compaction is resumed")
    checked = "finished compaction hash check"
    before = sum(m.log().count(checked) for m in cluster.members)
    until(lambda: sum(m.log().count(checked) for m in cluster.members) > before + 1, "a check")
    expect(slow.insist("alarm", "list"), "")
    slow.insist("put", "after", "1")
    cluster.expect_equal_hashes()


def nospace_applies_to_every_member(folder):
    cluster = Cluster(folder)
    cluster[0].flags += ("--quota-backend-bytes=300000",)
    cluster.start()
    value = random.Random(1).randbytes(50000).hex()  # the quota counts compressed bytes
    until(lambda: "space exceeded" in cluster[0].ctl("put", "a", value, check=False).stderr,
          "the small member is full")
    for member in cluster.members:
        expect_error(member, "database space exceeded", "put", "b", "1")
    cluster.expect_equal_hashes()


def versions_of(member):
    version = json.loads(member.http("/version")[2])
    return version["etcdcluster"], version["storage"]


def wait_for_version(cluster, version):
    for member in cluster.members:
        until(lambda m=member: versions_of(m) == (version, version), f"{member} at {version}")


def a_downgrade_and_its_cancellation(folder):
    cluster = Cluster(folder).start()
    member = cluster.followers()[0]
    wait_for_version(cluster, "3.7.0")
    expect_error(member, "invalid downgrade target version", "downgrade", "validate", "3.5")
    expect(member.ctl("downgrade", "enable", "3.6"),
           "Downgrade enable success, cluster version 3.7\n")
    wait_for_version(cluster, "3.6.0")
    expect(member.http("/downgrade/enabled", port=member.peer_port)[2], "true")
    expect_error(member, "future revision", "txn", input="\nput a 1\n\nget a --rev=99\n\n")
    expect(member.ctl("get", "a"), "")
    expect_in("Downgrade cancel success", member.ctl("downgrade", "cancel"))
    wait_for_version(cluster, "3.7.0")


def repair_keeps_a_voters_entries(folder):
    cluster = Cluster(folder).start()
    member = cluster[0]
    member.insist("put", "a", "right-value")
    member.insist("put", "b", "2")
    member.stop()
    with open(glob.glob(os.path.join(member.data, "member/wal/*.wal"))[0], "r+b") as segment:
        segment.seek(segment.read(1 << 20).index(b"right-value"))
        segment.write(b"wrong")
    before = tree(member.data)
    done = subprocess.run([os.path.join(BIN, "etcd-wal"), "repair", "--force", member.data],
                          capture_output=True, text=True, check=False)
    expect(done.returncode != 0, True)
    expect_in("member remove", done.stderr)
    expect(tree(member.data), before)


def register(tap):
    tap.case("recovery: a wiped member is refused", a_wiped_member_is_refused)
    tap.case("recovery: a wrong member list is refused", a_wrong_member_list_is_refused)
    tap.case("recovery: an added member does not bootstrap", an_added_member_does_not_bootstrap)
    tap.case("start: short stream timeouts are raised", short_stream_timeouts_are_raised)
    tap.long_case("start: election ticks are advanced",
                  election_ticks_are_advanced_unless_turned_off)
    tap.case("recovery: a wrong token harms nobody", a_wrong_token_harms_nobody)
    tap.long_case("recovery: a wrong token does not stop the other of two members",
                  the_other_of_two_outlasts_a_wrong_token)
    tap.long_case("recovery: old data at a successor's URL stops nobody",
                  old_data_at_a_successors_url_stops_nobody)
    tap.long_case("recovery: the same with upstream on the old data",
                  lambda folder: old_data_at_a_successors_url_stops_nobody(folder, upstream()))
    tap.long_case("recovery: data of another cluster is refused",
                  data_of_another_cluster_is_refused)
    tap.case("recovery: repeated names and URLs are refused", repeated_names_and_urls_are_refused)
    tap.case("recovery: a URL in use cannot be added", a_url_in_use_cannot_be_added)
    tap.case("recovery: a removed member stops and stays out", a_removed_member_stops_and_stays_out)
    tap.case("recovery: --force-new-cluster, and growing again", force_new_cluster)
    tap.case("recovery: repair --force keeps a voter's entries", repair_keeps_a_voters_entries)
    tap.case("integrity: the initial check", the_initial_check_stops_the_damaged_member)
    tap.case("integrity: the initial check after all keys were deleted",
             the_initial_check_passes_after_all_keys_were_deleted)
    tap.long_case("integrity: the same among upstream members",
                  the_initial_check_passes_after_all_keys_were_deleted, upstream)
    tap.case("integrity: the periodic check", a_check_raises_the_alarm,
             "--corrupt-check-time=200ms")
    tap.case("integrity: the compaction check", a_check_raises_the_alarm,
             "--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=200ms")
    tap.case("integrity: an interrupted compaction raises no alarm",
             an_interrupted_compaction_raises_no_alarm)
    tap.case("integrity: NOSPACE applies to every member", nospace_applies_to_every_member)
    tap.case("versions: a downgrade and its cancellation", a_downgrade_and_its_cancellation)
