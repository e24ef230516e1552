"""A member that starts empty asks each peer whether its ID has run, before it votes."""
import contextlib
import http.client
import json
import os
import shutil
from pathlib import Path

from cluster import QUICK_ELECTIONS, READY, WITH_MAJORITY, Cluster, upstream
from divergence import DIVERGED, backup, lineage, restore
from empty import cover, expect_end_for_the_volume, expect_finding, expect_logged
from harness import expect, expect_in, until
from ports import free_port
from recovery import LAX, refusal
from unsynced import FOR_EVER_MS, Disk

KEYS = 20
PACKET_BYTES = 3000  # heartbeats are smaller
LARGE_VALUE = os.urandom(PACKET_BYTES).hex()


def record(member):
    return Path(member.data, "member/emptied")


def expect_emptied(member):
    until(record(member).exists, f"{member} records that it has lost its data")
    until(lambda: DIVERGED in lineage(member).get("errors", ()), f"{member} says so")
    expect(member.http("/readyz")[0], 503)


def expect_all_keys(member):
    expect(len(member.insist("get", "k", "--prefix", "--keys-only").split()), KEYS)


def start_alone(member):
    """Returns once it has found nobody to ask, has synced its first entries, and waits or
    campaigns."""
    member.spawn()
    until(lambda: '"verdict":"incomplete"' in member.log() or
          "is starting a new election" in member.log(), f"{member} runs alone")
    return member


def one_copy_is_left(folder, *flags, others=None):
    """b misses the writes, and c loses its directory. Returns them all stopped."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, *flags, programs=[others, others, None])
    a, b, c = cluster.start().members
    b.insist("put", "seen", c.hex_id)
    b.stop()
    for i in range(KEYS):
        a.insist("put", f"k{i}", "v")
    a.kill()
    c.kill()
    os.rename(c.data, f"{c.data}.volume")
    return a, b, c


def it_does_not_elect_an_outdated_peer(folder, others=lambda: None, *flags):
    a, b, c = one_copy_is_left(folder, *flags, others=others())
    start_alone(c)
    b.spawn()
    expect_emptied(c)
    expect_logged(c, '"verdict":"emptied"')
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", c.peer_port)) as peer:
        peer.request("GET", "/members")
        expect(peer.getresponse().status, 503, "its list would mislead a member that joins")
    b.kill()
    c.kill()
    expect_emptied(c.spawn())  # it remembers without b
    b.spawn()
    expect_all_keys(a.spawn())
    expect_all_keys(b)
    expect_finding(c, "has already been bootstrapped", "member remove")
    c.kill()
    shutil.rmtree(c.data)
    a.insist("member", "remove", c.hex_id)
    a.insist("member", "add", c.name, f"--peer-urls={c.peer_url}")
    c.state = "existing"
    expect_all_keys(c.start())


def the_peer_cannot_be_dialed_at_first(folder):
    _, b, c = one_copy_is_left(folder)
    start_alone(c)
    b.peer_port = free_port()
    b.flags += ("--election-timeout=50000",)  # c would elect it after 30 campaigns
    b.spawn()
    expect_logged(c, '"verdict":"late"')
    b.kill()
    b.peer_port = b.advertised_port
    b.spawn()
    expect_emptied(c)


def stopped_beside_b(folder, *flags):
    a, b, c = one_copy_is_left(folder, *flags)
    start_alone(c)
    b.spawn()
    expect_emptied(c)
    return a, b, c


def its_volume_appears(folder):
    _, b, c = stopped_beside_b(folder)
    cover(c)
    expect_end_for_the_volume(c)
    expect_all_keys(c.start())
    expect_all_keys(b)


def its_files_are_put_back_beside_the_record(folder):
    _, _, c = stopped_beside_b(folder)
    c.kill()
    for part in ("member/snap", "member/wal"):
        shutil.rmtree(f"{c.data}/{part}")
        os.rename(f"{c.data}.volume/{part}", f"{c.data}/{part}")
    expect_all_keys(c.start())
    until(lambda: not record(c).exists(), "the record is removed")


def it_rejoins_by_itself(folder):
    a, b, c = stopped_beside_b(folder)
    b.kill()
    c.kill()
    for member in (a, b, c):
        member.flags += ("--auto-rejoin",)
    expect_all_keys(a.cluster.start()[2])
    expect(record(c).exists(), False)


def a_late_founder_votes(folder, others=lambda: None):
    """It crashes at first, and then the survivor needs its vote."""
    program = others()
    a, b, c = Cluster(folder, *QUICK_ELECTIONS, programs=[program, program, None],
                      env=WITH_MAJORITY).members
    start_alone(c).kill()
    a.spawn()
    b.spawn()
    for i in range(KEYS):
        a.insist("put", f"k{i}", "v")
    a.kill()
    expect_all_keys(c.spawn())
    expect(record(c).exists(), False)


def a_crash_in_the_first_run(folder):
    """It hears the leader, but loses power before it has synced any of that one's entries."""
    a, b, c = Cluster(folder, *QUICK_ELECTIONS, env=WITH_MAJORITY).members
    disk = Disk(c, traced=True)
    start_alone(c)
    disk.slow(FOR_EVER_MS)
    a.spawn()
    b.spawn()
    for i in range(KEYS):
        a.insist("put", f"k{i}", "v")
    a.await_ticks(30)
    disk.lose_power()
    expect(c.endpoint in a.insist("member", "list"), False, "it has published its URLs")
    expect_all_keys(c.start())


def a_joiner_asks_every_peer(folder):
    """The first peer hears no leader, and so lists the wiped member as never started."""
    cluster = Cluster(folder, LAX, proxied=True).start()
    outdated = cluster[0]
    cluster.make_leader(cluster[1])
    joiner = cluster.add(learner=True)
    until(lambda: joiner.hex_id in outdated.insist("member", "list"), "it lists the new member")
    cluster.network.block([(voter, outdated) for voter in cluster[1:3]])
    joiner.start().kill()
    until(lambda: joiner.endpoint in cluster[1].insist("member", "list"), "its URLs are published")
    shutil.rmtree(joiner.data)
    expect_in("has already been bootstrapped", refusal(joiner))
    expect(os.path.exists(joiner.data), False)


def a_joiner_asks_a_peer_that_starts_later(folder, others=lambda: None):
    """b misses the first start of e, and c the writes. Together with e they would be a majority."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, size=4, programs=[others()] * 4).start()
    a, b, c, d = cluster.members
    e = cluster.add()
    b.insist("put", "seen", e.hex_id)
    b.stop()
    e.start()
    c.insist("put", "seen", e.endpoint)
    c.stop()
    for i in range(KEYS):
        a.insist("put", f"k{i}", "v")
    for member in (a, d, e):
        member.kill()
    shutil.rmtree(e.data)
    start_alone(b)
    expect_logged(e.spawn(), "serving peer traffic")
    c.spawn()
    expect_emptied(e)
    report = e.ctl("doctor", check=False)  # its list of members is empty
    expect_in("has already been bootstrapped", report.stdout)
    expect(report.returncode != 0, True, report.stdout)
    c.kill()
    e.kill()
    expect_emptied(e.spawn())  # it remembers without c, although its WAL is empty
    c.spawn()
    a.spawn()
    expect_all_keys(b)
    d.spawn()
    until(lambda: (e.status() or {}).get("leader"), f"{e} hears the leader")
    e.stop()
    expect_emptied(e.spawn())  # the leader's term changes nothing


def a_restarted_joiner_asks_at_the_second_url(folder):
    """It lists nobody, and only b knows that it has run. Nothing listens at b's first URL."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS)
    a, b, c = cluster.members
    second = f"http://127.0.0.2:{b.peer_port}"
    b.flags += (f"--initial-advertise-peer-urls={b.peer_url},{second}",
                f"--listen-peer-urls={second}")
    for member in cluster.members:
        member.initial_cluster = f"{cluster.initial_cluster()},{b}={second}"
    joiner = cluster.start().add()
    joiner.initial_cluster = f"{cluster.initial_cluster()},{b}={second}"
    a.insist("put", "seen", joiner.hex_id)
    a.stop()
    joiner.start()
    b.insist("put", "seen", joiner.endpoint)
    for member in (b, c, joiner):
        member.stop()
    shutil.rmtree(joiner.data)
    start_alone(a)
    expect_logged(joiner.spawn(), "serving peer traffic")
    a.kill()
    joiner.kill()
    joiner.spawn()
    b.spawn()
    until(lambda: record(joiner).exists() or "cast Msg" in joiner.log(), "it stops or votes")
    expect(record(joiner).exists(), True, "it has voted without an answer")


def a_joiner_follows_a_leader_that_it_cannot_dial(folder):
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS).start()
    leader = cluster[2]
    leader.insist("put", "a", "b")
    joiner = cluster.add(learner=True)
    leader.kill()
    leader.peer_port = free_port()
    for member in cluster[:2]:
        member.kill()
        member.flags += ("--election-timeout=50000", "--initial-election-tick-advance=false")
        member.spawn()
    leader.start()
    expect(joiner.start().insist("get", "a", "--consistency=s"), "a\nb\n")


def expect_upgrade_while_behind(member, peers, *read_flags):
    """The other program publishes its URLs when it hears the leader, but cannot get LARGE_VALUE."""
    peer = peers[0]
    member.cluster.network.limit([(sender, member) for sender in peers], PACKET_BYTES)
    member.spawn()
    until(lambda: member.endpoint in peer.insist("member", "list"), "its URLs are published")
    member.kill()
    member.cluster.heal()
    member.program = peer.program
    member.spawn()
    until(lambda: READY in member.log() or record(member).exists(), f"{member} serves or stops")
    expect(record(member).exists(), False)
    expect(member.insist("get", "a", *read_flags), f"a\n{LARGE_VALUE}\n")


def a_joiner_is_upgraded_before_it_catches_up(folder, earlier):
    program = earlier()
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, size=1, proxied=True).start()
    cluster[0].insist("put", "a", LARGE_VALUE)
    joiner = cluster.add(learner=True, program=program)
    expect_upgrade_while_behind(joiner, cluster[:1], "--consistency=s")


def a_late_founder_is_upgraded_before_it_catches_up(folder, earlier):
    a, b, late = Cluster(folder, programs=[None, None, earlier()], proxied=True,
                         env=WITH_MAJORITY).members
    a.spawn()
    b.spawn()
    a.insist("put", "a", LARGE_VALUE)
    expect_upgrade_while_behind(late, [a, b])


def a_refusal_is_no_sign_of_a_leader(folder):
    """b refuses the wiped member's requests for a vote, which then restarts."""
    _, b, c = one_copy_is_left(folder, others=upstream())  # it reports no data
    c.env |= WITH_MAJORITY  # or it would not campaign
    start_alone(c)
    b.flags += ("--election-timeout=50000", "--initial-election-tick-advance=false")
    b.spawn()
    until(lambda: b.log().count("rejected MsgPreVote") >= 3, f"{b} refuses")
    c.kill()
    b.kill()
    start_alone(c)
    b.flags += QUICK_ELECTIONS
    b.spawn()
    expect_emptied(c)


def doctor_names_a_late_founder(folder):
    """It has opened its client port while it was stopped beside the added member."""
    cluster = Cluster(folder, LAX, *QUICK_ELECTIONS, env=WITH_MAJORITY)
    a, b, late = cluster.members
    late.initial_cluster = cluster.initial_cluster()
    a.spawn()
    b.spawn()
    a.insist("put", "a", "b")
    added = cluster.add().start()
    added.insist("get", "a")
    for member in (a, b, added):
        member.kill()
    added.spawn()
    expect_logged(late.spawn(), '"verdict":"beside_added"')
    until(lambda: DIVERGED in lineage(late).get("errors", ()), f"{late} says so")
    added.kill()
    a.spawn()
    until(lambda: '"verdict":"late"' in late.log().rpartition("beside_added")[2], "the stop ends")
    report = json.loads(late.ctl("doctor", "-w", "json", check=False).stdout)
    found, = (f for f in report["findings"] if f["check"] == "history")
    expect(found["severity"], "warning", found)
    expect_in("has no data yet, and a peer has", found["message"])
    expect_in("mount its volume", found["next_step"])


def a_restore_is_no_loss(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    cluster[0].insist("put", "a", "saved")
    path = backup(cluster[0])
    for member in cluster.members:
        restore(member, path)
    first = cluster[2].spawn()
    for member in cluster[:2]:
        member.spawn()
    expect(first.insist("get", "a"), "a\nsaved\n")


def a_rebuild_beside_an_old_member(folder):
    """The way out is the one that the log advises."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    *new, old = cluster.members
    old.insist("put", "a", "old")
    for member in cluster.members:
        member.kill()
    shutil.rmtree(new[0].data)
    start_alone(new[0])
    old.spawn()
    expect_emptied(new[0])
    expect_logged(new[0], "One member has lost its data")
    old.kill()
    new[0].kill()
    for member in cluster.members:
        shutil.rmtree(member.data)
    expect(cluster.start()[0].insist("get", "a"), "")


def register(tap):
    tap.case("blank: a wiped founder does not elect an outdated peer",
             it_does_not_elect_an_outdated_peer)
    tap.case("blank: a late founder votes", a_late_founder_votes)
    for name, *case in (
            ("nor without pre-vote", it_does_not_elect_an_outdated_peer, lambda: None,
             "--pre-vote=false"),
            ("nor one of upstream's", it_does_not_elect_an_outdated_peer, upstream),
            ("a late founder votes for upstream's", a_late_founder_votes, upstream),
            ("the peer cannot be dialed at first", the_peer_cannot_be_dialed_at_first),
            ("the volume appears", its_volume_appears),
            ("the files are put back", its_files_are_put_back_beside_the_record),
            ("it rejoins by itself", it_rejoins_by_itself),
            ("a crash in the first run is no loss", a_crash_in_the_first_run),
            ("a joiner asks every peer", a_joiner_asks_every_peer),
            ("a joiner asks a peer that starts later", a_joiner_asks_a_peer_that_starts_later),
            ("a joiner asks upstream's later", a_joiner_asks_a_peer_that_starts_later, upstream),
            ("a restarted joiner asks at the second URL",
             a_restarted_joiner_asks_at_the_second_url),
            ("a joiner follows a leader that it cannot dial",
             a_joiner_follows_a_leader_that_it_cannot_dial),
            ("a joiner of upstream's is upgraded before it catches up",
             a_joiner_is_upgraded_before_it_catches_up, upstream),
            ("a late founder of upstream's is upgraded before it catches up",
             a_late_founder_is_upgraded_before_it_catches_up, upstream),
            ("a refusal is no sign of a leader", a_refusal_is_no_sign_of_a_leader),
            ("doctor names a late founder", doctor_names_a_late_founder),
            ("a restore is no loss", a_restore_is_no_loss),
            ("a rebuild beside an old member", a_rebuild_beside_an_old_member)):
        tap.long_case(f"blank: {name}", *case)
