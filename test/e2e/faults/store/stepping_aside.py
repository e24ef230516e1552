"""A member that has stepped aside counts for nothing, and an alarm ends with its cause."""

import pathlib

from bad_disk import fault, with_shim
from cluster import QUICK_ELECTIONS, Cluster
from disks import NO_SPACE
from harness import Member, expect, expect_in, until
from ports import free_port
from reformat import change_unnoticed
from sample import utl

CHECKS = ("--feature-gates=InitialCorruptCheck=true", "--corrupt-check-time=200ms")
CHECKED = "finished peer corruption check"


def with_a_diverged_member(folder):
    """Returns a cluster and its member that has other data."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    odd = cluster[2]
    odd.insist("put", "a", "the-right-value")
    assert all(m.id for m in cluster.members)
    odd.stop()
    change_unnoticed(odd.data, b"right-value", b"wrong-value")
    odd.spawn()
    until(pathlib.Path(odd.data, "member/diverged").exists, "the verdict")
    return cluster, odd


def the_hash_of_a_diverged_member_is_not_given_or_used(folder):
    cluster, odd = with_a_diverged_member(folder)
    for member in reversed(cluster.members):
        member.stop()
        member.flags += CHECKS
    odd.spawn()
    until(lambda: "serving client traffic" in odd.log(), "its client port")
    cluster[0].spawn()
    until(lambda: "checking passed" in cluster[0].log() or not cluster[0].running, "its check")
    assert cluster[0].running, cluster[0].log()
    cluster[1].start()
    until(lambda: any(m.log().count(CHECKED) > 2 for m in cluster.members), "periodic checks")
    expect((cluster[0].insist("alarm", "list"), odd.running), ("", True))


def only_the_diverged_member_may_be_removed(folder):
    cluster, odd = with_a_diverged_member(folder)
    first = cluster[0]
    # This passes once the members have been connected for long enough.
    learner = cluster.add(learner=True)
    first.insist("member", "remove", learner.hex_id)
    first.await_ticks(50)
    url = f"--peer-urls=http://127.0.0.1:{free_port()}"
    for change in (("remove", cluster[1].hex_id), ("remove", first.hex_id), ("add", "new", url)):
        expect_in("unhealthy cluster", first.ctl("member", *change, check=False).stderr, change)
    first.insist("member", "remove", odd.hex_id)
    first.insist("put", "b", "2")


def a_learner_that_has_stepped_aside_is_not_promoted(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=1).start()
    learner = with_shim(cluster.add(learner=True)).start()
    with fault("full", learner):
        until(lambda: "disk_full" in learner.log(), "it steps aside")
        learner.await_ticks(30)
        done = cluster[0].ctl("member", "promote", learner.hex_id, check=False)
        expect_in("in sync with leader", done.stderr)
    cluster[0].insist("member", "promote", learner.hex_id)


def the_alarm_for_full_disks_ends_with_them(folder, size):
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=size)
    members = [with_shim(m) for m in cluster.members]
    m = cluster.start().leader()
    for _ in range(2):
        with fault("full", *members):
            until(lambda: NO_SPACE in m.ctl("put", "a", "1", check=False).stderr, "a refusal")
            until(lambda: "NOSPACE" in m.insist("alarm", "list"), "the alarm")
        until(lambda: m.insist("alarm", "list") == "", "its end", pause_s=0.2)
        m.insist("put", "a", "2")


def the_cause_of_an_alarm_survives_a_restart(folder):
    """After a kill only the WAL has the alarm, and after a stop the store."""
    m = with_shim(Member(folder, "--backend-batch-interval=1h"))
    for end in (m.kill, m.stop):
        m.start()
        with fault("full", m):
            until(lambda: NO_SPACE in m.ctl("put", "a", "1", check=False).stderr, "a refusal")
            end()
        m.start()
        until(lambda: m.ctl("alarm", "list") == "", "the end of the alarm", pause_s=0.2)
        m.stop()
        expect(pathlib.Path(m.data, "member/disk-alarm").exists(), False)


def restarted_members_clear_the_alarm_of_a_dead_one(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS)
    *others, dead = [with_shim(m) for m in cluster.members]
    cluster.start().leader()
    with fault("full", *cluster.members):
        until(lambda: dead.insist("alarm", "list").count("NOSPACE") == 3, "the alarms")
        for member in others:
            until(pathlib.Path(member.data, "member/disk-alarm-of-others").exists, "the record")
        for member in cluster.members:
            member.stop()
    for member in [m.spawn() for m in others]:
        until(lambda m=member: m.insist("alarm", "list") == "", "their end", pause_s=0.2)
        member.insist("put", "a", "1")
        until(lambda m=member: not list(pathlib.Path(m.data).glob("member/disk-*")), "no record")


def auto_disarm_clears_the_alarm_of_a_restored_backup(folder):
    old = Cluster(folder, "--quota-backend-bytes=100000", size=1).start()[0]
    expect_in(NO_SPACE, old.ctl("put", "a", "v" * 100000, check=False).stderr)
    old.await_ticks(15)
    old.ctl("snapshot", "save", f"{folder}/backup.db")
    new = Member(folder)
    utl("snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db", f"--data-dir={new.data}")
    expect_in(f"memberID:{old.id} alarm:NOSPACE", new.start().ctl("alarm", "list"))
    new.stop()
    new.flags += ("--auto-disarm",)
    new.start()
    until(lambda: new.ctl("put", "a", "1", check=False).returncode == 0, "a put")


def register(tap):
    tap.case("stepping aside: restarted members clear the alarm of a dead one",
             restarted_members_clear_the_alarm_of_a_dead_one)
    for add, case, *arguments in (
        (tap.case, the_hash_of_a_diverged_member_is_not_given_or_used),
        (tap.long_case, only_the_diverged_member_may_be_removed),
        (tap.case, the_alarm_for_full_disks_ends_with_them, 1),
        (tap.long_case, the_alarm_for_full_disks_ends_with_them, 3),
        (tap.long_case, a_learner_that_has_stepped_aside_is_not_promoted),
        (tap.case, the_cause_of_an_alarm_survives_a_restart),
        (tap.case, auto_disarm_clears_the_alarm_of_a_restored_backup),
    ):
        name = " ".join(["stepping aside:", *case.__name__.split("_"), *map(str, arguments)])
        add(name, case, *arguments)
