"""An abandoned Lock or Campaign never deletes a key that another call was told it holds: the writes
of one member wait behind a blocked link, and arrive after the repeat at another. And a call waits
for as long as its member may serve again; waiting.py compares that with upstream."""
import contextlib
import http.client
import json
import os
import subprocess

from bad_disk import fault, with_shim
from cluster import QUICK_ELECTIONS, Cluster
from contenders import b64, post
from harness import BIN, DEADLINE_S, expect, expect_in, until
from leaving import await_sending_away
from lost_leader import PENDING, begin_http, block_sender
from raw import Raw, kvs

ROUTES = ("lock/lock", "election/campaign")
CANCELED = 'grpc_server_handled_total{grpc_code="Canceled",grpc_method="%s"'
WATCHERS = "etcd_debugging_mvcc_watcher_total"
WITH_LEADER = {"Grpc-Metadata-hasleader": "true"}
UNAVAILABLE = 14


class Queue:
    """A name with a holder, and the lease of the caller who repeats."""

    def __init__(self, cluster, route, name):
        self.cluster, self.route, self.name = cluster, route, f"{name}-{route[0]}"
        self.near, self.far = cluster[:2]
        self.holder, self.lease = (self.call("lease/grant", TTL=3600)["ID"] for _ in range(2))
        self.call(route, name=b64(self.name), lease=self.holder)

    def call(self, route, **body):
        return until(lambda: post(self.near, route, body), route)

    @property
    def key(self):
        return f"{self.name}/{int(self.lease):x}"

    def keys(self):
        """Returns (create revision, version) of each key of the caller's lease."""
        with Raw(self.near.endpoint) as raw:
            found = kvs(raw.range(self.key).body)
        return [(kv[2], kv[4]) for kv in found]

    def body(self):
        return json.dumps({"name": b64(self.name), "lease": self.lease})

    def wait_at(self, member, **headers):
        """Returns the connection of a call, once it waits for its turn."""
        watchers = member.metric(WATCHERS)
        connection = http.client.HTTPConnection(member.endpoint, timeout=DEADLINE_S)
        connection.request("POST", f"/v3/{self.route}", self.body(), headers)
        until(lambda: member.metric(WATCHERS) == watchers + 2, f"a waiter at {member}")
        return connection

    def begin_late(self):
        return begin_http(self.far, "POST", f"/v3/{self.route}", self.body())

    def block(self):
        self.cluster.network.block([(self.far, self.near)])

    def abandon(self, connection):
        """Closes a waiting call at the far member, whose withdrawal then waits."""
        pending = self.far.metric(PENDING)
        connection.close()
        until(lambda: self.far.metric(PENDING) > pending, "the withdrawal")

    def heal(self):
        self.cluster.heal()
        for _ in range(3):  # what a late write has started is then applied too
            self.far.insist("del", "nothing")

    def release(self):
        self.call("lease/revoke", ID=self.holder)

    def expect_told(self, connection):
        with contextlib.closing(connection):
            response = connection.getresponse()
            expect(response.status, 200, response.read())
        until(lambda: self.near.metric(WATCHERS) + self.far.metric(WATCHERS) == 0, "no waiter")


def a_late_withdrawal(q):
    first = q.wait_at(q.far)
    (created, _), = q.keys()
    q.block()
    q.abandon(first)
    q.release()
    q.call(q.route, name=b64(q.name), lease=q.lease)
    q.heal()
    expect(q.keys(), [(created, 2)])


def a_late_enqueue(q):
    q.block()
    canceled = CANCELED % q.route.split("/")[1].title()
    before = q.far.metric(canceled)
    q.begin_late().close()
    until(lambda: q.far.metric(canceled) > before, "the member sees that the client has gone")
    repeat = q.wait_at(q.near)
    untouched = q.keys()
    q.heal()
    expect(q.keys(), untouched)
    q.release()
    q.expect_told(repeat)


def a_late_call_that_waits(q):
    repeat = q.wait_at(q.near)
    late = q.wait_at(q.far)
    q.block()
    q.abandon(late)
    q.release()
    q.expect_told(repeat)
    q.heal()
    expect(len(q.keys()), 1)


def a_withdrawal_between_the_steps_of_the_repeat(q):
    first = q.wait_at(q.far)
    withdrawn = q.keys()
    q.block()
    repeat = q.begin_late()
    q.abandon(first)
    q.heal()
    until(lambda: q.keys() not in ([], withdrawn), "a new key")
    q.release()
    q.expect_told(repeat)


def a_withdrawal_while_the_repeat_waits(q):
    first = q.wait_at(q.far)
    (withdrawn, _), = q.keys()
    q.block()
    q.abandon(first)
    repeat = q.wait_at(q.near)
    q.heal()
    until(lambda: [key for key in q.keys() if key[0] > withdrawn], "a new key")
    q.release()
    q.expect_told(repeat)


def a_repeat_whose_lease_ends(q):
    calls = [q.wait_at(q.near), q.wait_at(q.near)]
    q.call("lease/revoke", ID=q.lease)
    for call in calls:
        with contextlib.closing(call):
            expect_in("session is expired", call.getresponse().read().decode())
    until(lambda: q.near.metric(WATCHERS) == 0, "no waiter")


def a_key_that_another_has_put(q):
    waiter = q.wait_at(q.far)
    q.call("kv/put", key=b64(q.key), value=b64("without a lease"))
    waiter.close()
    until(lambda: not q.keys(), "the withdrawal")


def a_key_that_another_has_put_gets_its_turn(q):
    waiter = q.wait_at(q.far)
    q.call("kv/put", key=b64(q.key), lease=q.lease)
    q.block()
    q.abandon(waiter)
    q.release()
    q.heal()
    until(lambda: not q.keys(), "the withdrawal")


def a_repeat_that_has_waited(q):
    """Its first write looks like the put of the story above."""
    first = q.wait_at(q.far)
    (created, _), = q.keys()
    q.block()
    q.abandon(first)
    repeat = q.wait_at(q.near)
    q.release()
    q.expect_told(repeat)
    q.heal()
    expect(q.keys(), [(created, 3)])


def a_call_with_the_lease_of_a_command(q):
    words = ("lock", q.name, "--ttl=3600") if q.route == ROUTES[0] else ("elect", q.name, "v")
    with subprocess.Popen([f"{BIN}/etcd-ctl", f"--endpoints={q.near.endpoint}",
                           f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s",
                           *words], stdout=subprocess.PIPE, text=True) as command:
        try:
            until(lambda: q.near.metric(WATCHERS) == 2, "the command waits")
            with Raw(q.near.endpoint) as raw:
                found = kvs(raw.range(f"{q.name}/", f"{q.name}0").body)
            key, *_, q.lease = max(found, key=lambda kv: kv[2])
            other = q.wait_at(q.far)
            q.block()
            q.abandon(other)
            q.release()
            expect(command.stdout.readline(), key + "\n")
            q.heal()
            expect(len(q.keys()), 1)
        finally:
            command.terminate()
    until(lambda: q.near.metric(WATCHERS) == 0, "the end of the command's watch")


def late_withdrawals_behind_another_name(q):
    """The older key of that name must not pass for a contender that is still ahead."""
    for story in (a_late_withdrawal, a_late_call_that_waits, a_repeat_that_has_waited):
        q = Queue(q.cluster, q.route, f"{q.name}-")
        q.call("kv/put", key=b64(f"{q.name}/other/1"))
        story(q)


def late_writes(folder):
    cluster = block_sender(folder)
    cluster.heal()
    for story in (a_late_withdrawal, a_late_enqueue, a_late_call_that_waits,
                  a_withdrawal_between_the_steps_of_the_repeat, a_withdrawal_while_the_repeat_waits,
                  a_repeat_whose_lease_ends, a_key_that_another_has_put,
                  a_key_that_another_has_put_gets_its_turn, a_repeat_that_has_waited,
                  a_call_with_the_lease_of_a_command, late_withdrawals_behind_another_name):
        for route in ROUTES:
            try:
                story(Queue(cluster, route, story.__name__))
            except AssertionError as error:
                raise AssertionError(f"{story.__name__}, {route}: {error}") from error


def cut_off(folder):
    """The partition outlasts the first tries of the withdrawals, and loses them."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, proxied=True).start()
    cluster.make_leader(cluster[0])
    repeated, given_up = (Queue(cluster, ROUTES[0], name) for name in ("repeated", "given-up"))
    calls = [q.wait_at(q.far) for q in (repeated, given_up)]
    cluster.isolate(cluster[1])
    for call in calls:
        call.close()
    repeated.release()
    repeated.call(ROUTES[0], name=b64(repeated.name), lease=repeated.lease)
    failed = "etcd_server_proposals_failed_total"
    until(lambda: cluster[1].metric(failed) >= 2 * 3, "three tries of each", pause_s=0.2)
    cluster.network.reset(cluster[1])
    repeated.heal()
    until(lambda: not given_up.keys(), "the withdrawal")
    until(lambda: cluster[1].metric(PENDING) == 0, "the other withdrawal")
    expect(len(repeated.keys()), 1)


def queues(cluster, name):
    return [Queue(cluster, route, name) for route in ROUTES]


def expect_all_told(waiters):
    for q, _ in waiters:
        q.release()
    for q, call in waiters:
        with contextlib.closing(call):
            response = call.getresponse()
            expect(response.status, 200, f"{q.route}: {response.read()}")


def code_of(call):
    with contextlib.closing(call):
        return json.load(call.getresponse())["code"]


def calls_outlast_the_leader_but_not_their_member(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    near, far = cluster.members
    waiters = [(q, q.wait_at(far, **WITH_LEADER)) for q in queues(cluster, "leaderless")]
    watch = http.client.HTTPConnection(far.endpoint, timeout=DEADLINE_S)
    watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("a")}}),
                  WITH_LEADER)
    events = watch.getresponse()
    near.pause()
    expect_in(b"no leader", events.read())
    near.resume()
    expect_all_told(waiters)
    calls = [q.wait_at(far) for q in queues(cluster, "stopped")]
    far.stop()
    expect([code_of(call) for call in calls], [UNAVAILABLE] * 2)


def calls_outlast_a_stall(folder, outlasts_watches):
    cluster = Cluster(folder)
    far = with_shim(cluster[1])
    cluster.start()
    waiters = [(q, q.wait_at(far)) for q in queues(cluster, "kept")]
    given_up = Queue(cluster, ROUTES[0], "given-up")
    call = given_up.wait_at(far)
    cluster.make_leader(far)  # a follower would keep up without its syncs
    with fault("hung-wal", far):
        until(lambda: given_up.call("kv/put", key=b64("a")) and "cannot keep up" in far.log(),
              "a refusal", pause_s=0.2)
        call.close()
        until(lambda: far.metric(WATCHERS) <= (0 if outlasts_watches else 4), "the end of watches",
              pause_s=0.1)
    until(lambda: not given_up.keys(), "the withdrawal")
    expect_all_told(waiters)


def calls_begin_in_a_stall(folder):
    """Calls begin one after the other until the member refuses, so some have a write in flight."""
    cluster = Cluster(folder)
    far = with_shim(cluster[1])
    cluster.start()
    lease = Queue(cluster, ROUTES[0], "unused").lease
    cluster.make_leader(far)
    calls = []

    def begin_one():
        calls.append(http.client.HTTPConnection(far.endpoint, timeout=DEADLINE_S))
        calls[-1].request("POST", "/v3/lock/lock",
                          json.dumps({"name": b64(f"late/{len(calls):04}"), "lease": lease}))
        return "cannot keep up" in far.log()

    def is_told(call):
        with contextlib.suppress(ConnectionError):  # a member that refuses also disconnects
            return call.getresponse().status == 200

    with fault("hung-wal", far):
        until(begin_one, "a refusal", pause_s=0.1)
        expect(far.ctl("put", "a", "b", check=False).returncode != 0, True, "a refused write")
    told = [f"late/{n:04}" for n, call in enumerate(calls, 1) if is_told(call)]
    keys = cluster[0].insist("get", "late/", "--prefix", "--keys-only").split()
    expect([key.rpartition("/")[0] for key in keys], told)


def calls_leave_a_member_that_stays_aside(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    far = cluster[1]
    repeated, given_up = queues(cluster, "aside")
    calls = [q.wait_at(far) for q in (repeated, given_up)]
    os.rename(f"{far.data}/member", f"{folder}/away")
    expect([code_of(call) for call in calls], [UNAVAILABLE] * 2)
    await_sending_away(far)
    repeated.release()
    repeated.call(repeated.route, name=b64(repeated.name), lease=repeated.lease)
    os.rename(f"{folder}/away", f"{far.data}/member")
    until(lambda: not given_up.keys(), "the withdrawal", pause_s=0.1)
    repeated.far.insist("del", "nothing")
    expect(len(repeated.keys()), 1)


def register(tap):
    tap.case("locks: a call outlasts the leader, and can be repeated when its member stops",
             calls_outlast_the_leader_but_not_their_member)
    tap.case("locks: calls and withdrawals outlast a stalled disk", calls_outlast_a_stall, False)
    tap.long_case("locks: they also outlast one that ends all watches", calls_outlast_a_stall, True)
    tap.long_case("locks: a call that begins in a stall leaves no key", calls_begin_in_a_stall)
    tap.long_case("locks: a call leaves a member that stays aside, and is withdrawn at its return",
                  calls_leave_a_member_that_stays_aside)
    tap.case("locks: late writes of abandoned calls leave the holder its key", late_writes)
    tap.long_case("locks: a waiter that was cut off is withdrawn unless it has repeated", cut_off)
