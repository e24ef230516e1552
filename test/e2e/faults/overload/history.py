"""--quota-compaction. Its minute is a real one, so most cases are long. test/unit/maintenance has
the exact amounts and times, and the simulator the faults."""
import itertools
import json
import os
import time
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster, upstream
from corrections import corrects, judge
from harness import PATIENCE, SERVER, Member, expect, expect_in, until
from kit import EXHAUSTED, IN_USE, KIB, MIB, NO_SPACE, QUICK, QUOTA_COMPACTIONS
from raw import Raw, message, op_put

QUOTA = f"--quota-backend-bytes={32 * MIB}"
SETTING = {"ETCD_QUOTA_COMPACTION": "70"}
COMPACTED, REVISION = "etcd_debugging_mvcc_compact_revision", "etcd_debugging_mvcc_current_revision"
ALARMS = "etcd_debugging_server_alarms"
WARNING = "only the last minute of history is left"
ROOT = "--user=root:secret"
MINUTE_S, OK = 60, (0, "")


def put_noise(member, keys, count=None):
    """Makes `count` puts, or as many as are accepted."""
    with Raw(member.endpoint) as raw:
        for key in itertools.islice(keys, count):
            status = raw.put(key, os.urandom(500 * KIB)).status
            if status == (8, NO_SPACE) and count is None:
                return
            assert status == OK or status[0] == 14, status  # unavailable, in an election


def fill_with_history(member):
    put_noise(member, itertools.cycle("abcdefgh"))
    until(lambda: "NOSPACE" in member.insist("alarm", "list"), "the alarm")


def enable_auth(member):
    member.ctl("user", "add", "root:secret")
    member.ctl("user", "grant-role", "root", "root")
    member.ctl("auth", "enable")


def await_writes(cluster, deadline_s, *flags):
    def accepted():
        return all(m.ctl(*flags, "put", "after", "1", check=False).returncode == 0
                   for m in cluster.members)

    until(lambda: not any(m.metric(ALARMS) for m in cluster.members) and accepted(),
          "accepted writes", deadline_s, pause_s=1)


def doctors_line(member):
    findings = json.loads(member.ctl(*PATIENCE, "doctor", "-w", "json", check=False).stdout)
    return str([f for f in findings["findings"] if f["check"] == "quota"])


def wrong_settings_are_named(folder):
    _, log = Member(folder, "--quota-compaction=81").fails()
    expect_in("--quota-compaction=81 is too large; give a percentage from 0 to 80", log)
    m = Member(folder, "--quota-compaction=80", "--quota-backend-bytes=-1").start()
    expect_in("--quota-compaction has no effect, because there is no quota", m.log())


def it_implies_auto_disarm_unless_that_is_given(folder):
    m = Cluster(folder, *QUICK, "--auto-disarm=false", size=1, env=SETTING).start()[0]
    with Raw(m.endpoint) as raw:
        raised = raw.call("/etcdserverpb.Maintenance/Alarm", message((1, 1), (2, m.id), (3, 1)))
        expect(raised.status, OK)
    m.await_ticks(4)
    expect_in("NOSPACE", m.ctl("alarm", "list"))
    m.kill()
    m.flags = QUICK
    m.start()
    until(lambda: m.ctl("alarm", "list") == "", "the alarm is cleared")


def a_burst_raises_an_alarm_that_ends_by_itself(folder):
    """One halving suffices, so three members must make no second one."""
    cluster = Cluster(folder, QUOTA, *QUICK, "--auto-compaction-retention=1h", env=SETTING).start()
    began = time.monotonic()
    fill_with_history(cluster[0])
    revision = cluster[0].metric(REVISION)
    until(lambda: cluster[0].metric(COMPACTED) > 0, "a compaction", 3 * MINUTE_S, pause_s=0.2)
    assert time.monotonic() - began >= MINUTE_S
    await_writes(cluster, 3 * MINUTE_S)
    compacted = cluster[0].metric(COMPACTED)
    assert compacted <= (revision + 1) // 2, (compacted, revision)
    counted = sum(m.metric(QUOTA_COMPACTIONS) for m in cluster.members)
    assert counted >= 1
    until(lambda: sum(m.log().count("completed quota compaction") for m in cluster.members)
          == counted, "a line for each compaction")
    expect_in(f"history: {cluster[2].metric(REVISION) - compacted:.0f} revision",
              doctors_line(cluster[2]))
    cluster.expect_equal_hashes()


def a_stuck_cluster_accepts_writes_within_four_minutes(folder, size, before):
    """It has authentication, and the default times of defragmentation. Upstream's store shrinks by
    the conversion, so a smaller quota keeps it full."""
    cluster = Cluster(folder, QUOTA, "--bcrypt-cost=4",
                      programs=[upstream() if before == "upstream" else None] * size).start()
    fill_with_history(cluster[0])
    enable_auth(cluster[0])
    for member in cluster.members:
        member.stop()
        member.program = SERVER
        member.env.update(SETTING)
        if before == "upstream":
            member.flags += (f"--quota-backend-bytes={28 * MIB}",)
    began = time.monotonic()
    cluster.start()
    expect_in(NO_SPACE, cluster[0].ctl(*PATIENCE, ROOT, "put", "k", "v", check=False).stderr)
    revision = cluster[0].metric(REVISION)
    await_writes(cluster, 4 * MINUTE_S - (time.monotonic() - began), ROOT)
    print(f"# writes were accepted {time.monotonic() - began:.0f} s after the restart")
    expect(cluster[0].metric(COMPACTED), (revision + 1) // 2)


def small_values_leave_every_page_in_use(folder):
    """Every third write creates a key, so a compaction frees no page. The times are the default."""
    m = Cluster(folder, f"--quota-backend-bytes={4 * MIB}", "--unsafe-no-fsync", size=1).start()[0]
    with Raw(m.endpoint) as raw:
        for n in itertools.count():
            if raw.put(f"/hot/{n % 60}" if n % 3 else f"/live/{n}", os.urandom(500)).status != OK:
                break
    until(lambda: "NOSPACE" in m.insist("alarm", "list"), "the alarm")
    m.stop()
    m.env.update(SETTING)
    began = time.monotonic()
    m.start()
    until(lambda: m.ctl("put", "after", "1", check=False).returncode == 0, "accepted writes",
          4 * MINUTE_S, pause_s=1)
    print(f"# writes were accepted {time.monotonic() - began:.0f} s after the restart")
    expect(m.metric("etcd_server_auto_defrags_total"), 1)


def a_follower_compacts_under_an_upstream_leader(folder):
    """Only our member has the small quota, which decides for all."""
    cluster = Cluster(folder, "--bcrypt-cost=4", programs=[upstream()] * 2, env=SETTING)
    ours = cluster.new_member(QUOTA)
    cluster.start().make_leader(cluster[0])
    put_noise(cluster[0], itertools.cycle("abcdefgh"), 49)
    enable_auth(cluster[0])
    until(lambda: ours.metric(QUOTA_COMPACTIONS) > 0, "a compaction", 3 * MINUTE_S, pause_s=1)
    expect(ours.metric("etcd_server_is_leader"), 0)
    for member in cluster.members:
        expect_in("has been compacted",
                  member.ctl(*PATIENCE, ROOT, "get", "a", "--rev=1", check=False).stderr)
        member.ctl(ROOT, "get", "a", "--rev=40", "--keys-only")


def live_keys_fill_the_store(folder):
    """A client goes on writing a little. In the end the keys are deleted."""
    def compacts(times):
        m.ctl("put", "trickle", "1")
        return m.metric(QUOTA_COMPACTIONS) >= times

    m = Cluster(folder, QUOTA, *QUICK, size=1, env=SETTING).start()[0]
    put_noise(m, (f"/live/{n}" for n in itertools.count()), 49)
    until(lambda: compacts(1) and m.metric(EXHAUSTED), "the warning", 4 * MINUTE_S, pause_s=0.5)
    expect_in("find the largest keys with `du`", doctors_line(m))
    began, count = time.monotonic(), m.metric(QUOTA_COMPACTIONS)
    until(lambda: compacts(count + 2), "two more compactions", 3 * MINUTE_S, pause_s=0.5)
    assert time.monotonic() - began >= MINUTE_S
    after = m.log().partition(WARNING)[2]
    assert after and WARNING not in after, "it is logged once"

    m.ctl("del", "/live/", "--prefix")
    until(lambda: not m.metric(EXHAUSTED), "relief", 4 * MINUTE_S, pause_s=0.5)
    assert "`du`" not in doctors_line(m)


def restarts_do_not_stop_compaction_by_age(folder):
    """Each process is killed once it has saved its schedule, after a tenth of the retention."""
    m = Cluster(folder, "--auto-compaction-retention=2s", size=1)[0]
    schedule = Path(m.data, "member", "auto-compaction")

    def compacts_in_a_short_life():
        m.start().insist("put", "a", "1")
        before = schedule.exists() and schedule.read_bytes()
        until(lambda: schedule.exists() and schedule.read_bytes() != before, "a saved schedule")
        compacted = m.metric(COMPACTED)
        m.kill()
        return compacted > 0
    until(compacts_in_a_short_life, "a compaction")


def compacts_during_a_lease(member: Member, ttl_s: int) -> bool:
    """The lease serves as a clock that upstream has too."""
    lease = member.insist("lease", "grant", str(ttl_s)).split()[1]
    member.insist("put", "a", "1")
    until(lambda: member.metric(COMPACTED) > 0
          or "expired" in member.insist("lease", "timetolive", lease), "its end", pause_s=0.2)
    return member.metric(COMPACTED) > 0


@corrects("A member that restarts more often than its retention")
def short_lives_add_up_to_the_retention(folder: str) -> None:
    m = Cluster(folder, "--auto-compaction-retention=8s", *QUICK_ELECTIONS, size=1)[0]
    for _ in range(16):
        if compacted := compacts_during_a_lease(m.start(), 1):
            break
        m.kill()
    judge(compacted, True, "whether the member has compacted")


@corrects("A duration as the retention")
def a_duration_compacts_in_revision_mode(folder: str) -> None:
    m = Cluster(folder, "--auto-compaction-mode=revision", "--auto-compaction-retention=1s", size=1)
    judge(compacts_during_a_lease(m.start()[0], 10), True, "whether the member has compacted")


def fill_with_small_keys(member, key_bytes):
    """Neighbours in the store belong to three directories. The keys do not compress."""
    with Raw(member.endpoint) as raw:
        for n in itertools.count(0, 100):
            puts = [op_put(f"/s/{k % 3}/{k:07}".encode() + os.urandom(key_bytes - 12), "1")
                    for k in range(n, n + 100)]
            status = raw.txn(success=puts).status
            if status == (8, NO_SPACE):
                break
    until(lambda: "NOSPACE" in member.insist("alarm", "list"), "the alarm")


def all_keys_are_deleted_and_their_tombstones_go(folder, key_bytes):
    """The longer the keys, the less the tombstones free."""
    cluster = Cluster(folder, f"--quota-backend-bytes={8 * MIB}", *QUICK, env=SETTING).start()
    fill_with_small_keys(cluster[0], key_bytes)
    cluster[0].insist("del", "/s/", "--prefix")
    await_writes(cluster, 8 * MINUTE_S)
    until(lambda: all(m.metric(IN_USE) < MIB for m in cluster.members), "empty stores",
          4 * MINUTE_S, pause_s=1)
    cluster.expect_equal_hashes()


def small_keys_are_deleted_beside_compressed_values(folder):
    """The keys are deleted after a copy that has not helped."""
    cluster = Cluster(folder, f"--quota-backend-bytes={8 * MIB}", *QUICK, size=1, env=SETTING)
    m = cluster.start()[0]
    with Raw(m.endpoint) as raw:
        while m.metric(IN_USE) < 4 * MIB:
            expect(raw.put(os.urandom(8), os.urandom(20 * KIB) + bytes(400 * KIB)).status, OK)
    fill_with_small_keys(m, 70)
    until(lambda: m.metric(EXHAUSTED) and m.metric("etcd_server_auto_defrags_total"), "a copy",
          5 * MINUTE_S, pause_s=1)
    m.ctl("del", "/s/0", "/s/2")
    m.ctl("del", "/s/2/0000002", "--prefix")  # so that the first deletion leaves no tombstones
    await_writes(cluster, 5 * MINUTE_S)


def register(tap):
    for case in (wrong_settings_are_named, it_implies_auto_disarm_unless_that_is_given,
                 restarts_do_not_stop_compaction_by_age):
        tap.case(f"history: {case.__name__.replace('_', ' ')}", case)
    for case in (a_burst_raises_an_alarm_that_ends_by_itself, small_values_leave_every_page_in_use,
                 a_follower_compacts_under_an_upstream_leader, live_keys_fill_the_store,
                 small_keys_are_deleted_beside_compressed_values,
                 short_lives_add_up_to_the_retention, a_duration_compacts_in_revision_mode):
        tap.long_case(f"history: {case.__name__.replace('_', ' ')}", case)
    for key_bytes in (70, 1000):
        tap.long_case(f"history: all keys of {key_bytes} bytes are deleted, and tombstones go",
                      all_keys_are_deleted_and_their_tombstones_go, key_bytes)
    for size, before in ((1, "ours"), (3, "ours"), (3, "upstream")):
        tap.long_case(f"history: a stuck cluster of {size}, {before}, writes within four minutes",
                      a_stuck_cluster_accepts_writes_within_four_minutes, size, before)
