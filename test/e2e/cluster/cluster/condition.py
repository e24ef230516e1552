"""A member with a full, hung or slow disk steps aside, says so, and returns by itself."""
import base64
import contextlib
import fcntl
import json
import os
import random
import signal
import subprocess
import time
import urllib.error
import urllib.request

import kinds
from bad_disk import fault, with_shim
from cluster import QUICK_ELECTIONS, Cluster, last_release, upstream
from disks import fill, fill_under, logged, volume
from harness import BIN, expect, expect_in, until
from isolation import GO, RETRY
from peer_port import ask
from raw import HEALTH, Raw, message, one

ASIDE = (14, "etcdserver: member has stepped aside; use another endpoint")
SENT_AWAY = (14, "the connection is draining")
SERVING, NOT_SERVING = 1, 2
MEGABYTE = base64.b64encode(random.Random(1).randbytes(750000)).decode()  # hardly compresses


def start(folder, *flags, **options):
    cluster = Cluster(folder, *flags, **options)
    for member in cluster.members:
        with_shim(member)
    return cluster.start()


def reasons(member):
    errors = until(member.status, f"the status of {member}").get("errors", [])
    return [e.split(":")[1] for e in errors if e.startswith("condition:")]


def grpc_health(member):
    with Raw(member.endpoint) as raw:
        return one(raw.call(HEALTH + "Check").body, 1)


def put(member, key):
    """Repeats a put that an election has cost, but not one that a full disk has."""
    def attempt():
        answer = raw.put(key, "v")
        expect(answer.code in (0, 4, 14), True, answer.text)
        return answer.code == 0
    with Raw(member.endpoint) as raw:
        until(attempt, f"a put through {member}")


def findings(through):
    done = through.ctl("doctor", "-w", "json", check=False)
    return [(f["check"], f["severity"], f.get("member"))
            for f in json.loads(done.stdout)["findings"]]


def expect_reported(cluster, member, reason):
    until(lambda: reason in reasons(member), f"{member} reports {reason}")
    expect(member.metric(f'etcd_server_condition{{reason="{reason}"}}'), 1)
    paths = until(lambda: [line["path"] for line in logged(member, "this member steps aside")
                           if line["reason"] == reason], "its log line")
    expect(paths[0], member.data + "/member/snap/db" if reason != "wal_hung" else
           member.data + "/member/wal")
    until(lambda: ("condition", "broken", member.name) in findings(cluster.others(member)[0]),
          "doctor's finding")


def expect_returns(cluster, member):
    try:
        until(lambda: member.http("/readyz?exclude=non_learner")[0] == 200, f"{member} is ready")
    except AssertionError as error:
        raise AssertionError(f"{error}\n{cluster.log_tails(12)}") from error
    expect(member.metric('etcd_server_condition{reason="disk_full"}'), 0)
    expect(cluster.leader().insist("alarm", "list"), "")


def another_leader(cluster, member):
    return cluster.leader(among=[m for m in cluster.others(member) if m.running])


def victim_of(cluster, role):
    """Returns the first member as a leader or a follower, or a new learner."""
    cluster.make_leader(cluster[0 if role == "the leader" else 1])
    return cluster[0] if role != "a learner" else cluster.add(learner=True)


# --- full ---


def a_low_disk(folder, role):
    cluster = start(folder, *QUICK_ELECTIONS, "--strict-reconfig-check=false")
    low = with_shim(victim_of(cluster, role))
    cluster.start()
    with fault("full", low):
        expect_reported(cluster, low, "disk_full")
        leader = another_leader(cluster, low)
        for i in range(20):
            put(leader, f"k{i}")
        expect(leader.insist("alarm", "list"), "")
        expect_in("[-]disk_space failed: its disk is full", low.http("/readyz")[2])
        expect([low.http(path)[0] for path in ("/readyz", "/health", "/livez")], [503, 503, 200])
        if role != "a learner":
            put(low, "it keeps up")
            expect(grpc_health(low), NOT_SERVING)
            for path in ("/readyz", "/health"):
                until(lambda p=path: low.http(p + "?exclude=NOSPACE")[0] == 200, path + " passes")
    expect_returns(cluster, low)


def two_low_disks_raise_the_alarm(folder):
    cluster = start(folder, *QUICK_ELECTIONS)
    with fault("full", cluster[0], cluster[1]):
        until(lambda: "NOSPACE" in cluster[2].insist("alarm", "list"), "the alarm")
        cluster[0].insist("del", "a")


def a_disk_that_another_program_fills(folder, role, programs=None):
    cluster = Cluster(folder, "--strict-reconfig-check=false",
                      programs=programs and [None, upstream(programs), upstream(programs)])
    with volume(folder, "tmpfs", 200) as path:
        if role != "a learner":
            cluster[0].data = path + "/data"
        full = victim_of(cluster.start(), role)
        full.data = path + "/data"
        cluster.start()
        filler = fill_under(full, path)
        until(lambda: "disk_full" in reasons(full), "it steps aside")
        leader = another_leader(cluster, full)
        for i in range(200):
            leader.ctl("put", f"k{i % 10}", input=MEGABYTE)
            fill(path)
        until(lambda: ASIDE[1] in full.http("/health?exclude=NOSPACE")[2], "it does not serve")
        expect(leader.insist("alarm", "list"), "")
        os.unlink(filler)
        subprocess.run(["mount", "-o", "remount,size=1g", path], check=True)
        expect_returns(cluster, full)
        until(lambda: full.status()["header"]["revision"] == 201, "it has caught up")


def a_disk_fills_while_a_commit_is_held(folder, stops):
    """The member has applied entries for which it then finds no space."""
    cluster = Cluster(folder)
    full, leader = with_shim(cluster[0]), cluster[1]
    with volume(folder, "tmpfs", 200) as path:
        full.data = path + "/data"
        full.flags += ("--wal-dir", full.folder + "/wal")  # or the WAL would make room
        cluster.start().make_leader(leader)
        with fault("hung-wal", full):
            for _ in range(20):
                leader.ctl("put", "k", input=MEGABYTE)
            filler = fill_under(full, path)
        until(lambda: "the reserve is spent" in full.log(), "its WAL waits for space")
        if stops:
            expect(full.stop(), -signal.SIGTERM)
            expect_in("stopping before the store has committed", full.log())
        os.unlink(filler)
        subprocess.run(["mount", "-o", "remount,size=1g", path], check=True)
        expect_returns(cluster.start(), full)
        cluster.expect_equal_hashes()


def among_members_of_the_last_release(folder):
    cluster = start(folder, *QUICK_ELECTIONS, programs=[None, last_release(), last_release()])
    ours = cluster[0]
    for name, reason in (("full", "disk_full"), ("hung-store", "store_hung"),
                         ("hung-wal", "wal_hung")):
        cluster.make_leader(ours)
        with fault(name, ours):
            put(cluster[1], name)
            until(lambda r=reason: r in reasons(ours), f"it reports {reason}")
            put(another_leader(cluster, ours), "a")
        expect_returns(cluster, ours)
    for _ in range(4):
        cluster.leader().kill()
        put(cluster.leader(), "a")
        cluster.start()
    cluster.expect_equal_hashes()


# --- hung ---


@contextlib.contextmanager
def child(member, *arguments):
    command = [os.path.join(BIN, "etcd-ctl"), "--endpoints", member.endpoint, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def rss_mb(member):
    with open(f"/proc/{member.child.pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon")) // 1024


def expect_leases_work(through, renewing_at):
    kept, dropped = (through.insist("lease", "grant", ttl).split()[1] for ttl in ("600", "1"))
    expect_in("keepalived with TTL(600)", renewing_at.insist("lease", "keep-alive", "--once", kept))
    until(lambda: dropped not in through.insist("lease", "list"), "a lease expires")


def the_leaders_store_hangs(folder):
    cluster = start(folder, *QUICK_ELECTIONS)
    hung = cluster.leader()
    with fault("hung-store", hung):
        put(hung, "a")
        expect_reported(cluster, hung, "store_hung")
        leader = another_leader(cluster, hung)
        put(hung, "it keeps up")
        expect_leases_work(leader, hung)
        expect_in("[-]disk_io failed: a read or write of its store", hung.http("/readyz")[2])
        expect((hung.http("/health")[0], grpc_health(hung)), (503, NOT_SERVING))
    expect_returns(cluster, hung)
    expect(grpc_health(hung), SERVING)


@contextlib.contextmanager
def frozen(path):
    subprocess.run(["fsfreeze", "--freeze", path], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", path], check=True)


def a_frozen_store_under_load(folder):
    cluster = Cluster(folder)
    hung, other = cluster[0], cluster[1]
    with volume(folder, "ext4", 1500) as path:
        hung.data = path + "/data"
        hung.flags += ("--wal-dir", hung.folder + "/wal")
        cluster.start().make_leader(hung)
        with frozen(path), Raw(hung.endpoint) as watch:
            watch.child.stdin.write("/etcdserverpb.Watch/Watch " +
                                    message((1, message((1, "none")))).hex() + "\n")
            watch.child.stdin.flush()
            for _ in range(80):
                other.insist("put", "k", input=MEGABYTE)
            expect_reported(cluster, hung, "store_hung")
            expect_leases_work(another_leader(cluster, hung), hung)
            for _ in range(150):
                other.insist("put", "k", input=MEGABYTE)
            before = rss_mb(hung)
            for _ in range(150):
                other.insist("put", "k", input=MEGABYTE)
            print(f"# anonymous memory of the hung member: {before} MB, then {rss_mb(hung)} MB")
            expect(rss_mb(hung) < before + 20, True, "its memory is bounded")
            expect(reasons(hung), ["store_hung"])
            expect_in(ASIDE[1], watch.child.stdout.readline())
            for method in ("KV/Put", "KV/Range", "Watch/Watch"):
                with Raw(hung.endpoint) as raw:
                    expect(raw.call(f"/etcdserverpb.{method}", message((1, "a"))).status, SENT_AWAY)
            with Raw(hung.endpoint) as raw:
                expect(raw.put("a", **GO).status, RETRY)
            with Raw(hung.endpoint) as raw:
                expect(raw.range("a", b"", (7, True)).status, SENT_AWAY, "a serializable read")
            for _ in range(10):
                expect(cluster.ctl("put", "a client", "moves on").stderr, "")
        expect_returns(cluster, hung)
        cluster.expect_equal_hashes()


def a_frozen_store_is_named_before_it_commits(folder):
    """The first call to hang is the WAL thread's, which grows the ballast."""
    cluster = Cluster(folder, "--backend-batch-interval=1h")
    hung = cluster[0]
    with volume(folder, "ext4", 1500) as path:
        hung.data = path + "/data"
        hung.flags += ("--wal-dir", hung.folder + "/wal")
        cluster.start().make_leader(hung)
        with frozen(path):
            for _ in range(12):
                cluster[1].insist("put", "k", input=MEGABYTE)
            expect_reported(cluster, hung, "store_hung")
            expect(reasons(hung), ["store_hung"])
            another_leader(cluster, hung)
        expect_returns(cluster, hung)


def a_frozen_disk_stops_no_read_and_no_probe(folder):
    cluster = Cluster(folder)
    hung = cluster[0]
    with volume(folder, "ext4", 600) as path:
        hung.data = path + "/data"
        cluster.start().make_leader(hung)
        hung.insist("put", "a", "1")
        hung.ctl("defrag")  # the row is now in a file, and that has been replaced
        with frozen(path):
            expect(hung.ctl("--command-timeout=20s", "get", "a"), "a\n1\n")
            put(hung, "b")
            expect_reported(cluster, hung, "wal_hung")
            for _ in range(8):  # on every I/O thread
                with Raw(hung.endpoint) as raw:
                    expect_in(raw.range("a", b"", (7, True)).status, ((0, ""), SENT_AWAY),
                              "by whether it has fallen behind another leader yet")
            expect([hung.http(page)[0] for page in ("/readyz", "/health")], [503, 503])
        expect_returns(cluster, hung)


@contextlib.contextmanager
def reads_hang(member):
    path = os.path.join(member.folder, "hung-read")
    with open(path + ".new", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        os.rename(path + ".new", path)
        yield
        os.unlink(path)


def probe(member, page):
    """Returns the status, or None if the probe has landed on a thread that was about to block."""
    try:
        urllib.request.urlopen(f"http://{member.endpoint}{page}", timeout=3).close()
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None
    return 200


def expect_alive(member):
    expect([member.http(page)[0] for page in ("/livez", "/health?serializable=true")], [200, 200])


def leader_with_a_row_on_disk(folder, *flags):
    cluster = start(folder, *QUICK_ELECTIONS, *flags)
    cluster[0].insist("put", "a", "1")
    cluster[0].stop()  # empties the write buffers
    cluster.start().make_leader(cluster[0])
    return cluster, cluster[0]


def reads_of_the_store_hang(folder, threads):
    cluster, hung = leader_with_a_row_on_disk(folder, f"--io-threads={threads}")
    with reads_hang(hung), child(hung, "--command-timeout=5m", "get", "a", "--consistency=s"):
        until(lambda: probe(hung, "/readyz") == 503, "/readyz fails")
        for _ in range(4):
            expect_in("a read or write of its store has not returned", hung.http("/health")[2])
            expect(grpc_health(hung), NOT_SERVING)
        expect(reasons(hung), ["store_hung"])
        if threads == 1:
            with Raw(hung.endpoint) as raw:
                answer = raw.range("a")
            expect_in(answer.status, (ASIDE, SENT_AWAY), "by whether the others have a leader yet")
        put(another_leader(cluster, hung), "b")
        expect_alive(hung)
    expect_returns(cluster, hung)
    expect(hung.insist("get", "a"), "a\n1\n")
    expect(hung.stop(), -signal.SIGTERM)


def a_read_hangs_in_apply(folder):
    cluster, hung = leader_with_a_row_on_disk(folder)
    with reads_hang(hung), child(hung, "put", "a", "--ignore-value"):
        until(lambda: probe(hung, "/readyz?exclude=linearizable_read") == 503, "/readyz fails")
        expect([hung.http(page)[0] for page in ("/readyz", "/health") * 2], [503] * 4)
        expect_alive(hung)
        put(cluster.others(hung)[0], "b")
    expect_returns(cluster, hung)


def the_disk_hangs_at_the_end_of_a_defragmentation(folder):
    cluster = start(folder, *QUICK_ELECTIONS)
    hung = cluster.leader()
    with fault("hung-rename", hung), child(hung, "defrag"):
        expect_reported(cluster, hung, "store_hung")
        another_leader(cluster, hung)
    expect_returns(cluster, hung)


def a_followers_wal_hangs(folder):
    cluster = start(folder, *QUICK_ELECTIONS)
    hung = cluster.followers()[0]
    with fault("hung-wal", hung):
        put(cluster.others(hung)[0], "a")
        expect_reported(cluster, hung, "wal_hung")
        expect_in("a write to its WAL has not returned", hung.http("/health")[2])
        expect_in("[-]disk_io failed", hung.http("/readyz")[2])
        expect_in(ASIDE[1], hung.ctl("snapshot", "save", folder + "/backup", check=False).stderr)
        expect_alive(hung)
    expect_returns(cluster, hung)


def all_disks_hang(folder, size):
    """A kubelet would otherwise kill every member at once."""
    cluster = start(folder, *QUICK_ELECTIONS, size=size)
    leader = cluster.leader()
    with fault("hung-wal", *cluster), fault("hung-store", *cluster):
        with Raw(leader.endpoint) as raw:
            expect(raw.put("a", "1").code != 0, True, "a put fails after the request timeout")
        for member in cluster:
            until(lambda m=member: "[-]disk_io" in m.http("/readyz")[2], "/readyz fails")
            expect_alive(member)
    leader.insist("put", "b", "2")


@kinds.timing
def a_probe_that_waits_fails_after_the_request_timeout(folder):
    cluster = start(folder, *QUICK_ELECTIONS)
    leader = cluster.leader()
    for member in cluster.others(leader):
        member.pause()
    until(lambda: not leader.status().get("leader"), "the leader steps down")
    ranges = 'grpc_server_started_total{grpc_method="Range"'
    before = leader.metric(ranges)
    with child(leader, "get", "the probe waits for the round after this one"):
        until(lambda: leader.metric(ranges) > before, "the read arrives")
        leader.await_ticks(30)  # so that its round fails well before the probe's own deadline
        began = time.monotonic()
        code, _, body = leader.http("/readyz")
        took_s = time.monotonic() - began
    expect((code, 5.5 < took_s < 8), (503, True), f"after {took_s} s")
    expect_in("[-]linearizable_read failed: etcdserver: request timed out", body)
    expect(leader.http("/livez")[0], 200)


# --- slow ---


def a_slow_leader(folder):
    cluster = start(folder, *QUICK_ELECTIONS)
    slow = cluster.leader()

    def after_a_write():
        put(cluster.others(slow)[0], "a")
        return slow.metric('etcd_server_condition{reason="disk_slow"}')
    with fault("slow-wal", slow):
        until(after_a_write, "it is slow")
        expect(reasons(slow), [], "a slow member has no error")
        until(lambda: after_a_write() and ("condition", "warning", slow.name) in findings(slow),
              "doctor's finding")
        expect(logged(slow, "this member steps aside")[0]["reason"], "disk_slow")
        until(lambda: slow.http("/readyz")[0] == 200, "it stays ready")
        expect(grpc_health(slow), SERVING)
    until(lambda: not after_a_write(), "it returns")


def all_disks_are_slow(folder):
    cluster = start(folder)
    leader = cluster.leader()
    term = leader.status()["raftTerm"]
    with fault("slow-wal", *cluster.members):
        for i in range(25):
            put(leader, f"k{i}")
    expect([logged(m, "this member steps aside") for m in cluster.members], [[], [], []])
    expect(leader.status()["raftTerm"], term)


def reports_are_checked(folder):
    member = Cluster(folder, size=1).start()[0]
    own = {"X-Etcd-Cluster-ID": f"{member.status()['header']['cluster_id']:x}"}
    report = message((1, 7), (2, member.id))
    for headers, body, status in ((own, report, 204), (own, b"\x08", 400), ({}, report, 412),
                                  ({"X-Etcd-Cluster-ID": "1"}, report, 412)):
        expect(ask(member, "POST", "/etcd-c/condition", body, headers)[0], status)
    expect(ask(member, "POST", "/etcd-c/unknown", report, own)[0], 404)


def register(tap):
    tap.case("condition: a report needs the cluster's ID", reports_are_checked)
    tap.case("condition: the leader's disk is low", a_low_disk, "the leader")
    tap.case("condition: a learner's disk is low", a_low_disk, "a learner")
    tap.case("condition: two low disks raise the alarm", two_low_disks_raise_the_alarm)
    tap.case("condition: the leader's store hangs", the_leaders_store_hangs)
    tap.case("condition: a read blocks the only I/O thread", reads_of_the_store_hang, 1)
    tap.long_case("condition: a read blocks one I/O thread of two", reads_of_the_store_hang, 2)
    tap.long_case("condition: a read blocks apply", a_read_hangs_in_apply)
    tap.long_case("condition: among members of the last release", among_members_of_the_last_release)
    for stops, name in ((False, "it returns"), (True, "it stops on request")):
        tap.long_case(f"condition: the disk fills while a commit is held; {name}",
                      a_disk_fills_while_a_commit_is_held, stops)
    tap.case("condition: a member with a hung disk stays alive", all_disks_hang, 1)
    tap.long_case("condition: three members with hung disks stay alive", all_disks_hang, 3)
    tap.long_case("condition: a follower's WAL hangs", a_followers_wal_hangs)
    tap.long_case("condition: the disk hangs at the end of a defragmentation",
                  the_disk_hangs_at_the_end_of_a_defragmentation)
    tap.long_case("condition: the leader's disk is slow", a_slow_leader)
    tap.long_case("condition: all disks are slow", all_disks_are_slow)
    tap.long_case("condition: a probe that waits fails after the request timeout",
                  a_probe_that_waits_fails_after_the_request_timeout)
    tap.long_case("condition: the leader's store is frozen under load", a_frozen_store_under_load)
    tap.long_case("condition: a frozen store is named before it commits",
                  a_frozen_store_is_named_before_it_commits)
    tap.long_case("condition: a frozen disk stops no read and no probe",
                  a_frozen_disk_stops_no_read_and_no_probe)
    for role in ("a follower", "the leader", "a learner"):
        tap.long_case(f"condition: another program fills the disk of {role}",
                      a_disk_that_another_program_fills, role)
    tap.long_case("condition: another program fills our disk, among upstream's members",
                  a_disk_that_another_program_fills, "a follower", "ETCD_PEER")
