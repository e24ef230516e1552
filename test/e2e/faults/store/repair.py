"""A member of a cluster replaces a damaged store by a healthy member's, under its own ID."""

import json
import os
import random
import subprocess
import time

from auth_api import CHEAP, NO_USER, OK, Api
from cluster import QUICK_ELECTIONS, Cluster, upstream
from handover import go_on
from harness import DEADLINE_S, Member, expect, expect_in, until
from sample import db, fill, flip, get_all, noise, pairs_of, put_all, read, tool, utl

SHORT_LOG = ("--snapshot-count=5", "--snapshot-catchup-entries=1")
ROW = noise(9000, 1)[5000:5016]  # a part of the value of /noise/1
ROUND_MB, MOST_MB = 4, 400  # what is written, at a time and in all, to leave a member behind
REPAIRS = "etcd_server_store_repairs_total"
DAMAGED = 'etcd_server_condition{reason="store_damaged"}'


def commit(member):
    """Makes the member write all that it has applied to its store's file."""
    member.insist("get", "/")
    member.insist("endpoint", "hashkv")
    until(lambda: ROW in read(db(member)), f"{member} commits")


def filled(folder, *flags):
    """Returns a cluster that was restored, so that no WAL can rebuild its store, and the pairs."""
    first, backup = Member(folder).start(), f"{folder}/backup.db"
    pairs = fill(first)
    first.ctl("snapshot", "save", backup)
    first.kill()
    cluster = Cluster(folder, *QUICK_ELECTIONS, *SHORT_LOG, *flags)
    for m in cluster.members:
        peers = [f"--initial-cluster={cluster.initial_cluster()}"]
        peers += [f"--name={m.name}", f"--initial-advertise-peer-urls={m.peer_url}"]
        utl("snapshot", "restore", "--bump-revision=0", backup, f"--data-dir={m.data}", *peers)
    cluster.start().leader()
    assert all(m.id for m in cluster.members)
    return cluster, pairs


def mixed(folder, *programs):
    cluster = Cluster(folder, *QUICK_ELECTIONS, *SHORT_LOG, programs=[None, *programs]).start()
    pairs = fill(cluster.leader())
    commit(cluster[0])
    return cluster, pairs


def meet_damage(member, key):
    """A read may time out before it reaches the row, as during an election."""
    def has_met():
        member.ctl("--command-timeout=1s", "get", key, "-w", "json", check=False)
        return "the store is damaged" in member.log()
    until(has_met, f"{member} meets the damage in {key}")


def expect_repaired(cluster, member, pairs, count=1):
    until(lambda: member.metric(REPAIRS) == count, f"{member} is repaired")
    until(lambda: member.http("/readyz?exclude=non_learner")[0] == 200, f"{member} is ready")
    expect((member.metric(DAMAGED), member.metric("etcd_mvcc_db_damaged ")), (0, 0))
    expect(member.status()["header"]["member_id"], member.id)
    cluster.leader().insist("put", "after", "the repair")
    cluster.expect_equal_hashes()
    expect(get_all(member, "--consistency=s"), pairs)


def expect_aside(member):
    until(lambda: member.metric(DAMAGED) == 1, f"{member} steps aside")
    expect([member.http(path)[0] for path in ("/livez", "/readyz", "/health")], [200, 503, 503])
    expect_in("condition:store_damaged", member.status()["errors"])
    done = member.ctl("--command-timeout=1s", "get", "/small/0", check=False)
    expect((done.returncode > 0, done.stdout), (True, ""))


def a_leader_repairs_itself_and_no_read_fails(folder):
    cluster, pairs = filled(folder)
    victim = cluster[0]
    cluster.make_leader(victim)
    flip(db(victim), ROW)

    def repaired():
        done = cluster.ctl(f"--command-timeout={DEADLINE_S}s", "get", "--prefix", "/", "-w", "json")
        expect((done.returncode, done.stderr), (0, ""))
        expect(pairs_of(done.stdout), pairs)
        return victim.metric(REPAIRS) == 1

    until(repaired, "a read meets the damage")
    expect_repaired(cluster, victim, pairs)
    expect_in("stepping aside; transferring leadership", victim.log())
    expect(ROW in read(db(victim) + ".broken"), False, "the damaged file is kept")


def a_start_without_the_members_table_waits_for_a_donor(folder):
    cluster, pairs = filled(folder)
    victim = cluster[0]
    cluster.leader().insist("member", "update", victim.hex_id, f"--peer-urls={victim.peer_url}")
    for member in cluster.members:
        member.stop()
    flip(db(victim), b'"peerURLs"')
    victim.spawn()
    until(lambda: "serving client traffic" in victim.log() or not victim.running, "its client port")
    expect_aside(victim)
    until(lambda: "no member can send a store" in victim.log(), "it gives up waiting")
    victim.await_ticks(3)
    done = victim.ctl("--command-timeout=1s", "get", "/small/0", "--consistency=s", check=False)
    assert done.returncode > 0, "it has answered from an empty store"
    for member in cluster.others(victim):
        member.spawn()
    expect_repaired(cluster, victim.wait_ready(), pairs)
    victim.stop()
    expect("repairing" in victim.start().log(), False)


def without_a_donor_each_serves_its_intact_keys(folder):
    cluster, pairs = filled(folder)
    bad = dict(zip(cluster.members, ("/small/0", "/text/1", "/long/0")))
    cluster[0].stop()
    for member, key in bad.items():
        flip(db(member), key.encode())
    cluster[0].spawn()  # the others find their damage when it asks them
    until(lambda: "serving client traffic" in cluster[0].log(), "its client port")
    value_of = ("get", "--consistency=s", "--print-value-only")
    for member in cluster.members:
        until(lambda m=member: m.metric(DAMAGED) == 1, f"{member} steps aside")
    for member, key in bad.items():
        for other in cluster.others(member):
            expect(other.insist(*value_of, key).encode(), pairs[key] + b"\n")
    cluster[0].insist("put", "writes", "go on")
    done = cluster[0].ctl("--command-timeout=1s", *value_of, "/small/0", check=False)
    expect((done.returncode > 0, done.stdout), (True, ""))
    expect_in("--skip-damaged", cluster[0].log())
    for member in cluster.members:
        member.insist("get", "writes")
    for member in cluster.members:
        member.stop()
    saved = [f"{folder}/a.db", f"{folder}/b.db"]
    for member, path in zip(cluster.members, saved):
        utl("snapshot", "save", path, f"--data-dir={member.data}", "--skip-damaged")
    expect(tool("etcd-utl", "diff", *saved).stdout, "+ /small/0\n- /text/1\n")


def without_its_users_it_shows_only_its_condition(folder):
    cluster, _ = filled(folder, "--bcrypt-cost=4", "--enable-v2")
    victim, root = cluster[0], "--user=root:secret"
    victim.insist("user", "add", "root:secret")
    victim.insist("auth", "enable")
    for member in cluster.members:
        member.insist(root, "get", "a")
    for member in cluster.members:
        member.stop()
    flip(db(victim), b"$2a$04$")
    victim.spawn()
    until(lambda: "serving client traffic" in victim.log(), "its client port")
    status = json.loads(victim.http("/v3/maintenance/status", "POST")[2])
    expect(set(status.pop("header")), {"cluster_id", "member_id"})
    expect(status, {"errors": ["condition:store_damaged"], "dbSize": "1", "dbSizeInUse": "1"},
           "etcdctl divides by the size")
    for path in ("/v2/members", "/v2/machines", "/v2/stats/self"):
        expect(victim.http(path)[0], 503, path)
    expect(victim.http("/v3/cluster/member/list", "POST")[0], 503)
    expect(victim.http("/livez")[0], 200)
    for login in ((), (root,)):
        until(lambda flags=login: "has stepped aside: its store" in
              victim.ctl(*flags, "doctor", check=False).stdout, f"doctor {login} names the damage")
    passed = [line.split()[1] for line in victim.ctl("doctor", check=False).stdout.splitlines()
              if line.startswith("ok ")]
    expect(set(passed) - {"memory"}, {"certificates"}, "nothing else is known")
    cluster.start()
    until(lambda: victim.http_status("/v2/members") == 401, "the repair")
    expect_in("version", victim.insist(root, "endpoint", "status", "-w", "json"))


def a_replayed_login_gives_no_token_before_the_member_is_ready(folder):
    """A damaged member applies the login again, halts at a later entry, and has clients."""
    cluster, _ = filled(folder, CHEAP, "--unsafe-no-fsync", "--snapshot-count=100000",
                        "--backend-batch-interval=1h")
    victim = cluster[0]
    victim.insist("user", "add", "root:root-secret")
    victim.insist("auth", "enable")
    for member in cluster.members:
        member.insist("--user=root:root-secret", "get", "a")
        member.stop()
        member.start()
    with Api(victim) as api:
        until(lambda: api.try_login("root").status == OK, "a login")
        token = api.login("root")
    victim.insist("--user=root:root-secret", "put", "--ignore-value", "/noise/1")
    for member in cluster.members:
        member.kill()
        flip(db(member), ROW)
    for member in cluster.members:
        member.spawn()
    until(lambda: "halted inside an entry" in victim.log(), "it halts at the put")
    with Api(victim) as api:
        def read_with(secret):
            return api.range("/small/0", b"", (7, 1), token=secret).status
        until(lambda: read_with(None) == NO_USER, "it serves the intact keys")
        expect(read_with(token) == OK, False, "the token works again")


def an_outdated_member_is_no_donor(folder):
    cluster, pairs = filled(folder)
    damaged, outdated, gone = cluster.members
    outdated.stop()
    for n in range(30):
        damaged.insist("put", "later", str(n))
    gone.kill()
    damaged.stop()
    flip(db(damaged), ROW)
    outdated.spawn()
    damaged.spawn()
    until(lambda: "asking a member for its store" in damaged.log(), "the request")
    value = damaged.insist("get", "--consistency=s", "--print-value-only", "/small/0")
    expect(value.encode(), pairs["/small/0"] + b"\n")
    expect_in("start a healthy member", damaged.log())
    gone.start()
    expect_repaired(cluster, damaged, pairs)


def all_damaged(folder):
    """In a row that is overwritten; the first member also in a current one."""
    cluster, pairs = filled(folder)
    pairs["/noise/1"] = b"new"
    cluster[0].insist("put", "/noise/1", "new")
    for member in cluster.members:
        flip(db(member), ROW)
    flip(db(cluster[0]), noise(9000, 0)[5000:5016])
    meet_damage(cluster[0], "/noise/0")
    for member in cluster.members:
        until(lambda m=member: "going on with the damaged one" in m.log(), f"{member} goes on")
        until(lambda m=member: m.http("/readyz")[0] == 200, f"{member} is ready")
    return cluster, pairs


def a_damaged_cluster_goes_on_and_a_compaction_heals_it(folder):
    def a_read_advises_it():
        cluster[0].ctl("--command-timeout=1s", "get", "/noise/0", check=False)
        return any("the store is damaged" in line and "keep,compact,rescue" in line
                   for line in cluster[0].log().splitlines())

    cluster, pairs = all_damaged(folder)
    until(a_read_advises_it, "a read of the row advises the compaction", pause_s=0.2)
    lease = cluster[0].insist("lease", "grant", "1").split()[1]
    until(lambda: lease not in cluster[0].insist("lease", "list"), "the lease expires")
    cluster[1].insist("put", "--ignore-value", "/noise/0")
    until(lambda: "data_integrity" in cluster[0].http("/readyz")[2], "the entry halts the first")
    until(lambda: "or else restart the member" in cluster[0].log(), "it advises a restart")
    revision = str(cluster[1].status()["header"]["revision"])
    until(lambda: "been compacted" in cluster[1].ctl("compaction", revision, check=False).stderr,
          "a compaction")
    for member in cluster.members:
        until(lambda m=member: m.metric(DAMAGED) == 0, f"{member} is intact")
    expect_repaired(cluster, cluster[0], pairs)


def a_damaged_member_can_be_forced(folder):
    cluster, pairs = all_damaged(folder)
    for member in cluster.members:
        member.kill()
    cluster[1].flags += ("--force-new-cluster",)
    cluster[1].start().insist("put", "alone", "1")
    expect(get_all(cluster[1]), pairs)


def an_entry_that_needs_the_row_waits_for_the_repair(folder):
    cluster, pairs = filled(folder)
    victim = cluster[0]
    cluster.make_leader(cluster[1])
    flip(db(victim), ROW)
    cluster[1].ctl("put", "--ignore-value", "/noise/1")
    expect_repaired(cluster, victim, pairs)


def a_repair_uses_the_second_peer_url(folder):
    """The members restart without the network of their first URLs."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, *SHORT_LOG)
    urls = {m: [m.peer_url, f"http://127.0.0.2:{m.peer_port}"] for m in cluster.members}
    for m, own in urls.items():
        m.initial_cluster = ",".join(f"{peer}={url}" for peer in urls for url in urls[peer])
        m.flags += (f"--initial-advertise-peer-urls={','.join(own)}",)
    pairs = fill(cluster.start().leader())
    victim = cluster[0]
    commit(victim)
    for m, own in urls.items():
        m.stop()
        m.flags += (f"--listen-peer-urls={own[1]}",)
    cluster.start()
    flip(db(victim), ROW)
    meet_damage(victim, "/noise/1")
    expect_repaired(cluster, victim, pairs)


def a_write_whose_response_meets_the_row_is_not_repeated(folder):
    cluster, _ = filled(folder)
    victim = cluster[0]
    cluster.make_leader(cluster[1])
    flip(db(victim), ROW)
    request = "\nput count 1\nget /noise/1\n\n\n"
    twice = f"--endpoints={victim.endpoint},{victim.endpoint}"
    done = victim.ctl(twice, "txn", "-w", "json", input=request, check=False)
    until(lambda: victim.metric(REPAIRS) == 1, "the repair")
    found = json.loads(cluster[1].insist("get", "count", "-w", "json"))
    expect(found["kvs"][0]["version"], 1, done.stderr)


def a_compaction_that_meets_the_row_leads_to_a_repair(folder):
    cluster, pairs = filled(folder)
    victim = cluster[0]
    flip(db(victim), noise(9000, 1)[:16])
    pairs["/noise/1"] = b"new"
    put_all(cluster[1], {"/noise/1": b"new"})
    cluster[1].ctl("compaction", str(cluster[1].status()["header"]["revision"]))
    expect_repaired(cluster, victim, pairs)


def a_learner_and_a_member_without_a_store_file_are_repaired(folder):
    cluster, pairs = filled(folder)
    learner = cluster.add(learner=True).start()
    for member in (learner, cluster[0]):
        assert member.id
        member.stop()
        os.unlink(db(member))
        expect_repaired(cluster, member.start(), pairs)


def upstreams_client_sees_no_failed_read(folder):
    etcdctl = upstream("ETCDCTL_PEER")
    cluster, pairs = filled(folder)
    big = {f"/big/{n}": noise(200000, 100 + n) for n in range(20)}
    put_all(cluster[1], big, "--batch=1")
    for count, part in enumerate((ROW, big["/big/9"][150000:150016]), 1):
        commit(cluster[0])
        flip(db(cluster[0]), part)

        def repaired(count=count):
            command = [etcdctl, "--endpoints", cluster.endpoints, "get", "--prefix", "/", "-wjson"]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            expect(done.returncode, 0, done.stderr)
            assert pairs_of(done.stdout) == pairs | big
            return cluster[0].metric(REPAIRS) == count

        until(repaired, "a read meets the damage")
        expect_repaired(cluster, cluster[0], pairs | big, count)


def without_a_donor_it_stays_aside_and_still_votes(folder):
    cluster, _ = mixed(folder, upstream(), upstream())
    victim = cluster[0]
    flip(db(victim), ROW)
    expect(victim.ctl("--command-timeout=1s", "get", "/noise/1", check=False).stdout, "")
    expect_aside(victim)
    until(lambda: "replace this member" in victim.log(), "its advice")
    cluster[1].kill()
    cluster[2].insist("put", "a majority", "with the damaged member")


def the_leaders_ordinary_snapshot_repairs_too(folder):
    cluster, pairs = mixed(folder, upstream(), upstream())
    victim = cluster[0]
    flip(db(victim), ROW)
    meet_damage(victim, "/noise/1")
    expect_aside(victim)

    def repaired(megabytes):
        """It stops taking entries at some point, and so falls behind the leader's log."""
        # With so short a log the other follower may get a snapshot too, and drop its requests.
        big = {f"big{n}": b"v" * 1000000 for n in range(megabytes)}
        try:
            put_all(cluster[1], big | {f"small{n}": b"v" for n in range(100)}, "--batch=1")
        except AssertionError as error:
            if "may or may not have been written" not in str(error):
                raise
        return victim.metric(REPAIRS) == 1

    if not any(repaired(ROUND_MB) for _ in range(MOST_MB // ROUND_MB)):
        # Upstream's leader keeps its whole log for 30 seconds after it has sent a snapshot.
        until(lambda: repaired(0), f"a snapshot after {MOST_MB} MB")
    expect_repaired(cluster, victim, pairs)
    cluster[1].insist("del", "big", "--prefix")  # they would make each transfer slow
    go_on(cluster, upstream())


def a_follower_is_the_donor_under_upstreams_leader(folder):
    cluster, pairs = mixed(folder, None, upstream())
    cluster.make_leader(cluster[2])
    flip(db(cluster[0]), ROW)
    cluster[0].ctl("get", "/noise/1", "-w", "json", check=False)
    expect_repaired(cluster, cluster[0], pairs)
    expect_in("sending the store to a member whose own is damaged", cluster[1].log())
    go_on(cluster, upstream())


def a_kill_at_any_moment_leaves_a_member_that_repairs_itself(folder):
    cluster, pairs = filled(folder)
    victim, dice = cluster[0], random.Random(os.environ.get("SEED", 1))
    steps = ("steps aside", "asking a member", "saved database", "applying snap", "kept the dam")
    for step in steps * 3:
        commit(victim)
        victim.stop()
        flip(db(victim), ROW)
        victim.spawn()
        until(lambda step=step: step in victim.log(), step, pause_s=0.0002)
        time.sleep(dice.random() / 1000)
        victim.kill()
        expect(get_all(victim.start()), pairs, step)
        cluster.leader().insist("put", "after", step)
    cluster.expect_equal_hashes()


def register(tap):
    def name(case):
        return "repair: " + case.__name__.replace("_", " ")

    for case in (
        a_leader_repairs_itself_and_no_read_fails,
        a_start_without_the_members_table_waits_for_a_donor,
        an_entry_that_needs_the_row_waits_for_the_repair,
        a_repair_uses_the_second_peer_url,
        without_a_donor_each_serves_its_intact_keys,
        without_its_users_it_shows_only_its_condition,
        a_damaged_cluster_goes_on_and_a_compaction_heals_it,
        a_write_whose_response_meets_the_row_is_not_repeated,
    ):
        tap.case(name(case), case)
    for case in (
        a_compaction_that_meets_the_row_leads_to_a_repair,
        a_learner_and_a_member_without_a_store_file_are_repaired,
        a_damaged_member_can_be_forced,
        a_replayed_login_gives_no_token_before_the_member_is_ready,
        an_outdated_member_is_no_donor,
        upstreams_client_sees_no_failed_read,
        a_follower_is_the_donor_under_upstreams_leader,
        a_kill_at_any_moment_leaves_a_member_that_repairs_itself,
    ):
        tap.long_case(name(case), case)
    for case in (
        without_a_donor_it_stays_aside_and_still_votes,
        the_leaders_ordinary_snapshot_repairs_too,
    ):
        tap.long_case(f"{name(case)} (upstream)", case)
