"""Faults of upstream in watches, locks, elections and the proxy. Each case judges by what the API
promises."""
import os
import random
import re
import shutil
import signal
import struct
import time

import cluster
import harness
from auth_api import OK, run
from background import Background
from corrections import corrects, judge, program
from departures import Barrier
from harness import DEADLINE_S, PATIENCE, expect, until
from keep_alives import RECEIVED, KeepAlive
from leasing import FLAG as LEASING
from leasing import own
from proxied import (Ended, Proxy, Stream, Watch, cached, client, member, pairs, paused, plain,
                     revision, watches_at)
from raw import kvs, message, one, op_delete, op_put, op_range, op_txn, varint

LOCK, ELECTION = "/v3lockpb.Lock/", "/v3electionpb.Election/"
INVALID_ARGUMENT = 3
EXPIRED = (2, "mutex: session is expired")
IGNORE_VALUE = (5, True)
PAGE_BYTES = 4096
SEARCH_PAGE_KEYS = 256
BACKLOG_MIB = 24  # more than the buffers between a member and a client hold


def alone(folder):
    m = member(folder)
    return m, client(m)


def behind_proxy(folder, *flags):
    """As proxied.setup(), but it waits for no log line that only our proxy has."""
    m, direct = alone(folder)
    proxy = Proxy(folder, [m], *flags).start()
    until(lambda: proxy.ctl("get", "k", check=False).returncode == 0, "a proxy that serves")
    return m, proxy, direct, client(proxy)


# --- watches --------------------------------------------------------------------------------------


def expect_progress(watch, direct):
    """The stream watches "k". Two more requests and an event show that no response will come."""
    now = revision(direct.range("k"))
    watch.progress().request("other")
    seen = [watch.next()]
    while not seen[-1].created:
        seen.append(watch.next())
    direct.put("k")
    while not seen[-1].events:
        seen.append(watch.next())
    judge([r.revision for r in seen if r.id == -1], [now], "the progress responses")


@corrects("A progress request gets no response if")
def progress_is_reported_to_a_watcher_of_the_next_revision(folder):
    m, direct = alone(folder)
    expect_progress(Watch(m).create("k", start=revision(direct.put("k")) + 1), direct)


@corrects("A progress request gets no response beside")
def progress_is_reported_beside_a_compacted_watcher(folder):
    m, direct = alone(folder)
    direct.put("k")
    compacted = revision(direct.put("k"))
    direct.compact(compacted)
    watch = Watch(m).create("k").create("k", start=1)
    expect(watch.next().compacted, compacted)
    expect_progress(watch, direct)


@corrects("A watch at the compacted revision")
def a_watch_at_the_compacted_revision_misses_no_event(folder):
    m, proxy, direct, _ = behind_proxy(folder)
    twice = revision(direct.txn([], [op_txn([], [op_put("k")]), op_txn([], [op_delete("k")])]))
    direct.put("k", "next")
    expect(len(Watch(m).create("k", start=twice).next().events), 3)
    direct.compact(twice, physical=True)
    for server in (m, proxy):
        response = Watch(server).create("k", start=twice).next()
        judge((response.events, response.compacted), ([], twice + 1))
        expect(Watch(server).create("k", start=twice + 1).values(1), ["next"])


@corrects("A watcher that reuses the ID")
def a_reused_watch_id_gets_no_event_of_the_canceled_watcher(folder):
    m, direct = alone(folder)
    watch = Watch(m).create("old", id=1)
    with paused(watch):
        for _ in range(BACKLOG_MIB):
            direct.put("old", bytes(1 << 20))
        watch.cancel(1)
        watch.request("new", id=1, start=revision(direct.put("new")))
    while not watch.next().created:
        pass
    judge([event.key for event in watch.next().events], ["new"])


def outdate_a_page(m):
    """Takes the last record off a leaf in the middle of the history, as it was before a write."""
    is_bbolt = m.program == os.environ.get("ETCD_PEER")
    flags_at, length_at, record = (8, 10, 1) if is_bbolt else (10, 12, 2)
    with open(os.path.join(m.data, "member/snap/db"), "r+b", buffering=0) as file:
        data, leaves = file.read(), {}
        for at in range(0, len(data), PAGE_BYTES):
            keys = re.findall(rb"\0{6}(..)_\0{8}", data[at:at + PAGE_BYTES], re.DOTALL)
            if struct.unpack_from("<H", data, at + flags_at) == (2,) and len(keys) > 1:
                leaves[at] = keys
        middle = sorted(set().union(*leaves.values()))
        for at in (at for at, keys in leaves.items() if middle[len(middle) // 2] in keys):
            length, = struct.unpack_from("<H", data, at + length_at)
            file.seek(at + length_at)
            file.write(struct.pack("<H", length - record))


@corrects("A watch skips the events of a page")
def a_watch_does_not_skip_an_outdated_page(folder):
    m, direct = alone(folder)
    values = random.Random(1)
    last = max(revision(direct.put(f"k{i}", values.randbytes(150).hex())) for i in range(200))
    m.stop()
    outdate_a_page(m.start())
    watch, seen = Watch(m).create("k", end="l", start=2), []
    try:
        while last not in seen:
            seen += [event.revision for event in watch.next().events]
    except Ended:
        pass
    judge(seen, list(range(2, 2 + len(seen))), "the events before the end")
    expect("missing or outdated" in m.log(), True, m.log()[-2000:])


def the_revisions_that_a_restore_skips_are_not_damage(folder):
    """Not a fault of upstream, but one that the check for missing revisions could cause."""
    m, direct = alone(folder)
    backup, peer = os.path.join(folder, "backup.db"), f"http://127.0.0.1:{m.peer_port}"
    direct.put("k", "saved")
    m.ctl("snapshot", "save", backup)
    m.kill()
    shutil.rmtree(m.data)
    run("etcd-utl", "snapshot", "restore", backup, f"--data-dir={m.data}",
        f"--initial-cluster={m.name}={peer}", f"--initial-advertise-peer-urls={peer}")
    raised = revision(client(m.start()).put("k", "next")) - 1
    expect(raised > 2, True, "a raised revision")
    for step in (lambda: None, lambda: m.ctl("defrag"), lambda: (m.stop(), m.start())):
        step()
        expect(Watch(m).create("k", end="l", start=raised).values(1), ["next"])


# --- locks and elections --------------------------------------------------------------------------


def grant(caller):
    return one(caller.lease("Grant", (1, 3600)).body, 2)


def campaign(caller, name, value=""):
    """Returns the LeaderKey of a campaign that need not wait."""
    request = message((1, name), (2, grant(caller)), (3, value))
    return one(caller.call(ELECTION + "Campaign", request).body, 2)


def resign(caller, leader):
    return caller.call(ELECTION + "Resign", message((1, leader)))


def begin(server, path, *fields):
    call = Stream(server, path)
    call.send(message(*fields))
    call.child.stdin.close()
    return call


def command(server, *words, ctl=None):
    ctl = ctl or program("etcd-ctl")
    return Background(server.folder, [ctl, f"--endpoints={server.endpoint}", *PATIENCE, *words])


def await_waiter(m, begins):
    """Returns the result of `begins`, once that contender watches its predecessor."""
    until(lambda: watches_at(m) == 0, "the end of earlier watches")
    waiter = begins()
    until(lambda: watches_at(m) > 0, "a contender that waits")
    return waiter


def crowd(direct):
    """Puts keys of other names around those of "svc", for several pages of a search."""
    for names in ([f"svc/!{i}/1" for i in range(SEARCH_PAGE_KEYS + 9)],
                  [f"svc/~/{i}" for i in range(SEARCH_PAGE_KEYS + 9)]):
        for at in range(0, len(names), 128):
            expect(direct.txn([], [op_put(key, "other") for key in names[at:at + 128]]).status, OK)


@corrects("Leader and Observe of `svc`")
def an_election_ignores_the_names_below_it(folder):
    m, direct = alone(folder)
    campaign(direct, "svc/shard1", "other")
    crowd(direct)
    judge(direct.call(ELECTION + "Leader", message((1, "svc"))).status, (2, "election: no leader"))
    observer = begin(m, ELECTION + "Observe", (1, "svc"))
    listener = command(m, "elect", "-l", "svc")
    until(lambda: watches_at(m) == 2, "both observers")
    campaign(direct, "svc/shard2", "other")
    first = campaign(direct, "svc", "first")
    expect(one(one(direct.call(ELECTION + "Leader", message((1, "svc"))).body, 2), 5), b"first")
    expect(one(one(observer.receive(), 2), 5), b"first")
    listener.wait_for("first")
    second = command(m, "elect", "svc", "second")
    until(lambda: watches_at(m) == 4, "the second candidate")
    resign(direct, first)
    second.wait_for("second")
    expect(one(one(observer.receive(), 2), 5), b"second")
    expect(listener.wait_for("second").split()[1::2], ["first", "second"])


@corrects("The only contender for `svc`")
def a_lock_ignores_the_names_below_it(folder):
    m, direct = alone(folder)
    campaign(direct, "svc/shard1")
    request = ((1, "svc"), (2, grant(direct)))
    call = begin(m, LOCK + "Lock", *request)
    until(lambda: watches_at(m) > 0 or call.child.poll() is not None, "a response or a wait")
    judge(watches_at(m), 0, "the only contender waits")
    key = one(call.receive(), 2)
    expect(one(direct.call(LOCK + "Lock", message(*request)).body, 2), key, "a repeat")
    expect(m.ctl("lock", "--try", "svc", "true", check=False).returncode, 9)
    direct.delete(key)
    m.ctl("lock", "--try", "svc", "true")


def a_waiter_finds_the_holder_behind_another_name(folder):
    """Not a fault of upstream, but one that ignoring those names could cause."""
    m, direct = alone(folder)
    holder = campaign(direct, "svc")
    campaign(direct, "svc/shard1")
    crowd(direct)
    for path in (LOCK + "Lock", ELECTION + "Campaign"):
        lease = grant(direct)
        waiter = await_waiter(m, lambda p=path, n=lease: begin(m, p, (1, "svc"), (2, n)))
        direct.put(f"svc/{lease:x}", "", (3, lease))  # so its withdrawal must find the holder too
        direct.compact(revision(direct.put("later")))
        waiter.close()
        until(lambda n=lease: not pairs(direct.range(f"svc/{n:x}")), "the withdrawal")
    waiter = await_waiter(m, lambda: command(m, "lock", "svc"))
    expect(waiter.output(), "")
    resign(direct, holder)
    waiter.wait_for("svc/")


def locks_exclude_upstreams_behind_another_name(folder):
    """Upstream's etcdctl uses Go's Mutex. Each kind of contender waits for each kind of holder."""
    group = cluster.Cluster(folder, size=2, programs=[harness.SERVER, cluster.upstream()]).start()
    ours, theirs = group.members
    direct, etcdctl = client(ours), cluster.upstream("ETCDCTL_PEER")
    kinds = [lambda name, m=m: begin(m, LOCK + "Lock", (1, name), (2, grant(direct)))
             for m in (ours, theirs)]
    kinds += [lambda name: command(ours, "lock", name),
              lambda name: command(ours, "lock", name, ctl=etcdctl)]

    def watches():
        return watches_at(ours) + watches_at(theirs)

    def await_grant(contender):
        return contender.receive() if isinstance(contender, Stream) else contender.wait_for("svc")

    for n, (holds, waits) in enumerate((a, b) for a in kinds for b in kinds):
        name = f"svc{n}"
        await_grant(holder := holds(name))
        other = campaign(direct, f"{name}/shard1")
        waiter = waits(name)
        until(lambda s=name: len(pairs(direct.range(f"{s}/", f"{s}0"))) == 3, "the waiter's key")
        until(lambda: watches() > 0, "a watch")
        resign(direct, other)
        key = min(kvs(direct.range(f"{name}/", f"{name}0").body), key=lambda kv: kv[2])[0]
        if isinstance(waiter, Background):
            expect(name in waiter.output(), False, f"pair {n}")
        released = revision(direct.delete(key))
        granted = await_grant(waiter)
        if isinstance(waiter, Stream):
            expect(one(one(granted, 1), 3) >= released, True, f"pair {n}")
        for contender in (holder, waiter):
            (contender.close if isinstance(contender, Stream) else contender.kill)()
        until(lambda: watches() == 0, "the end of their watches")


@corrects("Observe and `elect --listen` skip")
def a_slow_observer_sees_every_value_of_a_successor(folder):
    m, direct = alone(folder)
    direct.put("e/1")
    observer = begin(m, ELECTION + "Observe", (1, "e"))
    observer.receive()
    observer.child.send_signal(signal.SIGSTOP)
    for _ in range(BACKLOG_MIB):
        direct.put("e/1", bytes(1 << 20))
    direct.put("e/2", "first")
    direct.delete("e/1")
    direct.put("e/2", "second")
    observer.child.send_signal(signal.SIGCONT)
    for _ in range(BACKLOG_MIB):
        observer.receive()
    for value in (b"first", b"second"):
        judge(one(one(observer.receive(), 2), 5), value)


@corrects("Observe and `elect --listen` skip")
def a_listener_prints_every_value_of_a_successor(folder):
    m, direct = alone(folder)
    direct.put("e/1", "old")
    listener = command(m, "elect", "-l", "e")
    listener.wait_for("old")
    with paused(listener):
        direct.put("e/2", "first")
        direct.delete("e/1")
        direct.put("e/2", "second")
    judge(listener.wait_for("second").split()[-5::2], ["old", "first", "second"])


@corrects("Proclaim without a revision")
def a_deposed_leader_cannot_proclaim_without_a_revision(folder):
    _, direct = alone(folder)
    leader = campaign(direct, "e")
    resign(direct, leader)
    for more in ((), ((4, one(leader, 4)),)):
        request = message((1, message((1, "e"), (2, one(leader, 2)), *more)), (2, "again"))
        judge(direct.call(ELECTION + "Proclaim", request).code, INVALID_ARGUMENT)
    expect(pairs(direct.range("e/", "e0")), [])


@corrects("Resign without a revision")
def resign_without_a_revision_is_refused(folder):
    _, direct = alone(folder)
    leader = campaign(direct, "e")
    without = message((1, "e"), (2, one(leader, 2)), (4, one(leader, 4)))
    judge(resign(direct, without).code, INVALID_ARGUMENT)


@corrects("A read at the revision of Campaign's response")
def campaign_has_the_revision_of_the_election(folder):
    m, direct = alone(folder)
    leader = campaign(direct, "e")
    waiter = await_waiter(m, lambda: begin(m, ELECTION + "Campaign", (1, "e"), (2, grant(direct))))
    direct.put("state", "last")
    resign(direct, leader)
    elected = one(one(waiter.receive(), 1), 3)
    judge(pairs(direct.range("state", b"", (4, elected))), [("state", "last")])


def judge_expired(waiter: Stream) -> None:
    try:
        judge(waiter.receive(), None, "a grant")
    except Ended as ended:
        expect(ended.args, EXPIRED)


@corrects("A candidate whose lease has ended")
def a_candidate_whose_lease_has_ended_is_not_elected(folder):
    m, direct = alone(folder)
    leader, lease = campaign(direct, "e"), grant(direct)
    waiter = await_waiter(m, lambda: begin(m, ELECTION + "Campaign", (1, "e"), (2, lease)))
    direct.lease("Revoke", (1, lease))
    resign(direct, leader)
    judge_expired(waiter)


@corrects("A waiter whose key was deleted")
def a_waiter_whose_key_was_created_again_does_not_get_the_lock(folder):
    m, direct = alone(folder)
    holder, lease = campaign(direct, "l"), grant(direct)
    waiter = await_waiter(m, lambda: begin(m, LOCK + "Lock", (1, "l"), (2, lease)))
    direct.delete(f"l/{lease:x}")
    direct.put("l/1", "the next holder")
    direct.put(f"l/{lease:x}", "", (3, lease))  # as a second call with that lease does
    resign(direct, holder)
    judge_expired(waiter)


def waiter_without_a_lease(m, direct):
    """Returns the holder, the waiter, and a function for the TTL of the waiter's lease."""
    holder = campaign(direct, "l")
    waiter = await_waiter(m, lambda: begin(m, LOCK + "Lock", (1, "l")))
    lease = max(kvs(direct.range("l/", "l0").body), key=lambda kv: kv[2])[5]
    return holder, waiter, lambda: one(direct.lease("TimeToLive", (1, lease)).body, 3)


@corrects("The lease of a Lock without a lease")
def a_lock_without_a_lease_is_held_for_a_whole_ttl(folder):
    m, direct = alone(folder)
    holder, waiter, ttl = waiter_without_a_lease(m, direct)
    until(lambda: ttl() <= 57, "two seconds of waiting", pause_s=0.1)
    released = time.monotonic()
    resign(direct, holder)
    waiter.receive()
    left = ttl()
    judge(left + time.monotonic() - released >= 59, True, f"{left} s are left")


@corrects("The lease of a Lock without a lease")
def a_lock_without_a_lease_keeps_it_while_it_waits(folder):
    m, direct = alone(folder)
    _, _, ttl = waiter_without_a_lease(m, direct)
    seen = [ttl()]
    until(lambda: seen.append(ttl()) or not 30 < seen[-1] <= seen[-2], "a renewal", pause_s=0.5)
    judge(seen[-1] > seen[-2], True, f"the remaining TTLs: {seen}")


# --- the proxy ------------------------------------------------------------------------------------


@corrects("The proxy applies no namespace")
def locks_and_elections_stay_inside_the_namespace(folder):
    _, proxy, direct, through = behind_proxy(folder, "--namespace=ns/")
    for name in ("l", ""):
        lease = grant(through)
        key = one(through.call(LOCK + "Lock", message((1, name), (2, lease))).body, 2)
        expect(key.decode(), f"{name}/{lease:x}")
        judge(pairs(direct.range(b"\0", b"\0")), [(f"ns/{name}/{lease:x}", "")])
        expect(proxy.ctl("lock", "--try", name, "true", check=False).returncode, 9)
        expect(through.call(LOCK + "Unlock", message((1, key))).status, OK)
    campaign(direct, "e", "outside")
    leader = campaign(through, "e", "first")
    expect((one(leader, 1), one(leader, 2).decode()), (b"e", f"e/{one(leader, 4):x}"))
    observer = begin(proxy, ELECTION + "Observe", (1, "e"))
    first = one(through.call(ELECTION + "Leader", message((1, "e"))).body, 2)
    expect((one(first, 1), one(first, 5)), (one(leader, 2), b"first"))
    expect(one(observer.receive(), 2), first)
    expect(through.call(ELECTION + "Proclaim", message((1, leader), (2, "second"))).status, OK)
    expect(one(one(observer.receive(), 2), 5), b"second")
    resign(through, leader)
    expect([value for _, value in pairs(direct.range(b"\0", b"\0"))], ["outside"])


@corrects("A leasing proxy executes")
def a_leasing_proxy_executes_a_write_once(folder):
    _, _, direct, through = behind_proxy(folder, LEASING)
    through.put("a")
    judge([kv[4] for kv in kvs(direct.range("a").body)], [1], "the versions")
    expect(one(through.delete("a").body, 2), 1, "the number of deleted keys")


@corrects("A leasing proxy compares")
def a_leasing_proxy_compares_an_absent_key_as_a_member_does(folder):
    _, _, direct, through = behind_proxy(folder, LEASING)
    own(through, direct, "a")
    has_version_3 = message((3, "a"), (4, 3))
    judge(one(through.txn([has_version_3], [op_range("a")]).body, 2), 0, "succeeded")


@corrects("A leasing proxy serves")
def a_leasing_proxy_keeps_the_value_that_a_put_ignores(folder):
    _, _, direct, through = behind_proxy(folder, LEASING)
    direct.put("a", "kept")
    own(through, direct, "a")
    expect(through.put("a", "", IGNORE_VALUE).status, OK)
    judge(pairs(through.range("a")), [("a", "kept")])


@corrects("A leasing proxy reports")
def a_leasing_proxy_sees_the_key_of_a_lock(folder):
    _, _, direct, through = behind_proxy(folder, LEASING)
    lease = grant(direct)
    key = f"l/{lease:x}"
    until(lambda: not pairs(through.range(key)) and pairs(direct.range(f"owner/{key}")), "an owner")
    through.call(LOCK + "Lock", message((1, "l"), (2, lease)))
    judge(pairs(through.range(key)), [(key, "")])


class ResponseBarrier(Barrier):
    def copy(self, source, target, inspects):
        super().copy(source, target, not inspects)


@corrects("A keep-alive after a revocation")
def a_keep_alive_after_a_revocation_gets_no_earlier_response(folder):
    m, direct = alone(folder)
    lease = grant(direct)
    barrier = ResponseBarrier(m, varint(lease))
    proxy = Proxy(folder, [barrier]).start()
    stream = KeepAlive(proxy).ask(lease)
    expect(barrier.reached.wait(DEADLINE_S), True)
    direct.lease("Revoke", (1, lease))
    stream.ask(lease)
    until(lambda: proxy.metric(RECEIVED) == 2, "the second request")
    barrier.opened.set()
    judge([stream.next()[1] for _ in range(2)], [3600, 0])


@corrects("The cache serves an old value")
def the_cache_shows_a_write_past_the_proxy_within_a_second(folder):
    _, _, direct, through = behind_proxy(folder)
    direct.put("k", "old")
    cached(through, "k")
    direct.put("k", "new")
    written = time.monotonic()

    def is_new():
        asked = time.monotonic()
        new = pairs(cached(through, "k")) == [("k", "new")]
        judge(new or asked < written + 1, True, "the old value, in a read a second later")
        return new

    until(is_new, "the new value", pause_s=0.05)


@corrects("A put through the proxy")
def a_put_ends_the_cached_read_of_an_open_range(folder):
    _, _, _, through = behind_proxy(folder)
    cached(through, "a", b"\0")
    through.put("k", "new")
    judge(pairs(cached(through, "a", b"\0")), [("k", "new")])


SHORT = [progress_is_reported_to_a_watcher_of_the_next_revision,
         progress_is_reported_beside_a_compacted_watcher,
         a_watch_at_the_compacted_revision_misses_no_event, a_watch_does_not_skip_an_outdated_page,
         an_election_ignores_the_names_below_it, a_lock_ignores_the_names_below_it,
         a_listener_prints_every_value_of_a_successor,
         a_deposed_leader_cannot_proclaim_without_a_revision, resign_without_a_revision_is_refused,
         campaign_has_the_revision_of_the_election, a_lock_without_a_lease_is_held_for_a_whole_ttl,
         locks_and_elections_stay_inside_the_namespace, a_leasing_proxy_sees_the_key_of_a_lock,
         a_keep_alive_after_a_revocation_gets_no_earlier_response,
         the_cache_shows_a_write_past_the_proxy_within_a_second,
         a_put_ends_the_cached_read_of_an_open_range,
         a_candidate_whose_lease_has_ended_is_not_elected,
         a_waiter_whose_key_was_created_again_does_not_get_the_lock,
         a_leasing_proxy_executes_a_write_once,
         a_leasing_proxy_compares_an_absent_key_as_a_member_does,
         a_leasing_proxy_keeps_the_value_that_a_put_ignores]
LONG = [a_lock_without_a_lease_keeps_it_while_it_waits,
        a_slow_observer_sees_every_value_of_a_successor,
        a_reused_watch_id_gets_no_event_of_the_canceled_watcher]


def register(tap):
    def title(case):
        return f"corrected: {case.__name__.replace('_', ' ')}"

    for case in (*SHORT, *LONG):
        (tap.case if case in SHORT else tap.long_case)(title(case), plain, case)
    for case in (a_waiter_finds_the_holder_behind_another_name,
                 the_revisions_that_a_restore_skips_are_not_damage):
        tap.case(title(case), plain, case)
    case = locks_exclude_upstreams_behind_another_name
    tap.long_case(title(case), plain, case)
