"""Calls, peer requests and jobs that end in rare ways. The sanitizers check what they release."""
import concurrent.futures
import contextlib
import os
import re
import signal
from pathlib import Path

import h2
from auth_api import CHEAP, WRONG_PASSWORD, Api
from bad_disk import fault
from cluster import Cluster
from condition import reads_hang, start
from harness import DEADLINE_S, expect, expect_in, until
from leaving import diverged, steady_cluster
from peer_port import ask
from ports import free_port
from raw import CLUSTER, Raw, message
from rejoin import wipe
from threads import of_each_thread

FIELDS_MAX, RUN_MEGABYTES = 256, 32
PATIENT = "--election-timeout=30000"  # requests and stops then wait longer than a case does
PENDING = "etcd_server_proposals_pending"
REFUSED = 'grpc_server_handled_total{grpc_code="Unknown",grpc_method="MemberPromote"'
HASH = ("GET", "/members/hashkv", b"{}")
TIME_TO_LIVE = message((1, message((1, 5))))
REJOIN = "/etcd-c/rejoin"
MALFORMED = (400, b"error unmarshalling request\n")


def with_a_patient_follower(folder, *flags):
    """The follower never campaigns during a case, so the roles stay."""
    cluster = Cluster(folder, *flags, size=2)
    cluster[1].flags += (PATIENT,)
    return cluster.start(), *cluster.members


def a_follower_and_the_lobby_refuse_wrong_requests(folder):
    _, leader, follower = with_a_patient_follower(folder, "--auto-rejoin")
    own = {"X-Etcd-Cluster-ID": f"{follower.status()['header']['cluster_id']:x}"}
    for path, body, status in (("/leases", message((1, 5)), 400),
                               ("/leases/internal", TIME_TO_LIVE, 500),
                               ("/members/promote/5", b"", 500)):
        expect(ask(follower, "POST", path, body)[0], status, path)
    expect(ask(follower, "POST", REJOIN, b"\xff", own), MALFORMED)

    leader.kill()
    wipe(follower)
    follower.flags = leader.flags
    follower.spawn()
    until(lambda: "auto-rejoin: waiting" in follower.log(), "the lobby")
    expect(ask(follower, "POST", REJOIN), (412, b"cluster ID mismatch\n"))
    expect(ask(follower, "POST", REJOIN, b"", {**own, "X-Raft-To": "5"})[0], 421)
    expect(ask(follower, "POST", REJOIN, b"\xff", own), MALFORMED)


def promotions_through_a_follower_are_limited(folder):
    """With a wrong URL of the leader, raft still works, but promotions keep their threads."""
    cluster, leader, follower = with_a_patient_follower(folder)
    promote = message((1, cluster.add(learner=True).start().id))
    with Raw(follower.endpoint) as raw:
        until(lambda: raw.call(CLUSTER + "MemberPromote", promote).code == 0, "the promotion")
    nowhere = f"http://127.0.0.1:{free_port()}"
    follower.insist("member", "update", leader.hex_id, f"--peer-urls={nowhere}")
    with contextlib.ExitStack() as links:
        def is_saturated():
            links.enter_context(h2.ask(follower, "Cluster/MemberPromote", promote))
            return follower.metric(REFUSED) and ask(follower, *HASH)[0] == 500
        until(is_saturated, "refusals of a promotion and of a hash", pause_s=0.1)
    expect(follower.stop(), -signal.SIGTERM)


def a_leader_that_cannot_apply_gives_no_time_to_live(folder):
    """Entries wait once both write buffers are full."""
    member = start(folder, PATIENT, size=1)[0]
    with fault("hung-store", member), Raw(member.endpoint) as raw:
        for _ in range(2 * RUN_MEGABYTES + 10):
            raw.put("a", "v" * 2**20, grpc_timeout="5S")
            if (status := ask(member, "POST", "/leases/internal", TIME_TO_LIVE)[0]) != 404:
                break
        expect(status, 408)


def logins_that_a_change_overtakes_fail(folder):
    """Each password is verified before the change, whose entry comes first, is applied."""
    member = start(folder, PATIENT, CHEAP, size=1)[0]
    changes = {"alice": ("UserChangePassword", (1, "alice"), (2, "new")),
               "bob": ("UserDelete", (1, "bob"))}
    with Api(member) as root, Api(member) as user, concurrent.futures.ThreadPoolExecutor(2) as pool:
        for name in changes:
            root.add_user(name)
        root.enable()
        for name, change in changes.items():
            with fault("hung-wal", member):
                changed = pool.submit(root.must, *change)
                until(lambda: member.metric(PENDING) == 1, "the change")
                login = pool.submit(user.try_login, name)
                until(lambda: member.metric(PENDING) == 2, "the login")
            changed.result()
            expect(login.result().status, WRONG_PASSWORD, name)


def a_diverged_member_resets_streams_and_gives_no_hash(folder):
    cluster, port = steady_cluster(folder), free_port()
    member = cluster[0]
    member.flags += ("--auto-tls",
                     f"--listen-client-urls=http://{member.endpoint},https://127.0.0.1:{port}")
    post = {":method": "POST", ":scheme": "https", ":path": "/v3/cluster/member/list",
            ":authority": "a"}

    def reset(fields):
        with h2.connect_tls(member, port) as link, link.makefile("rb") as reader:
            link.sendall(h2.headers(1, {**post, **fields})
                         + h2.frame(h2.DATA, h2.END_STREAM, 1, b'{"linearizable":true}'))
            first = next(frame for frame in h2.frames(reader) if frame[2] == 1)
            return first[0] == h2.RST_STREAM and h2.next_reset([first])

    with diverged(cluster):
        expect(reset({f"x{i}": "" for i in range(FIELDS_MAX + 1)}), h2.PROTOCOL_ERROR)
        until(lambda: reset({}) == h2.INTERNAL_ERROR, "a reset in place of a response")
        expect(ask(member, *HASH), (400, b"data is corrupt\n"))


def a_write_that_is_synced_during_the_stop_is_kept(folder):
    """Raft commits it when the WAL's thread takes no more records."""
    member = start(folder, PATIENT, size=1)[0]
    with fault("hung-wal", member):
        with h2.ask(member, "KV/Put", message((1, "a"), (2, "1"))):
            until(lambda: member.metric(PENDING) == 1, "the proposal")
        member.child.send_signal(signal.SIGTERM)
        until(lambda: "worker\n" not in of_each_thread(member, "comm"), "the end of the workers")
    expect(member.child.wait(DEADLINE_S), -signal.SIGTERM)
    expect(member.start().ctl("get", "a"), "a\n1\n")


def a_third_signal_does_not_wait_for_the_store(folder):
    member = start(folder, PATIENT, size=1)[0]
    with fault("hung-store", member):
        member.ctl("put", "a", "1")
        # Equal signals that are pending count as one, so exactly three might not do.
        until(lambda: member.child.terminate() or not member.running, "the end of the member")
    expect_in("the WAL contains every change", member.log())
    expect(member.start().ctl("get", "a"), "a\n1\n")


def a_stop_closes_connections_that_wait_for_a_thread(folder):
    member = start(folder, PATIENT, "--io-threads=1", size=1)[0]
    member.ctl("put", "a", "1")
    member.stop()  # empties the write buffers
    member.start()

    def await_wakeups(count):
        def wakeups():
            status = Path(f"/proc/{member.child.pid}/status").read_text()
            return int(re.search(r"\nvoluntary_ctxt_switches:\s+(\d+)", status)[1])
        end = wakeups() + count
        until(lambda: wakeups() >= end, "ticks of the control thread")

    with contextlib.ExitStack() as links, reads_hang(member):
        links.enter_context(h2.ask(member, "KV/Range", message((1, "a"), (7, True))))
        lock = f":{os.stat(f'{member.folder}/hung-read').st_ino} "
        until(lambda: Path("/proc/locks").read_text().count(lock) > 1, "the read that hangs")
        for _ in range(5):  # at least one comes after the tick that notices the stall
            links.enter_context(h2.connect(member))
            await_wakeups(3)
        member.child.send_signal(signal.SIGTERM)
        until(lambda: "shutting down" in member.log(), "the beginning of the stop")
    expect(member.child.wait(DEADLINE_S), -signal.SIGTERM)


def register(tap):
    for case in (a_follower_and_the_lobby_refuse_wrong_requests,
                 promotions_through_a_follower_are_limited,
                 a_leader_that_cannot_apply_gives_no_time_to_live,
                 logins_that_a_change_overtakes_fail,
                 a_diverged_member_resets_streams_and_gives_no_hash,
                 a_write_that_is_synced_during_the_stop_is_kept,
                 a_third_signal_does_not_wait_for_the_store,
                 a_stop_closes_connections_that_wait_for_a_thread):
        tap.long_case(f"departures: {case.__name__.replace('_', ' ')}", case)
