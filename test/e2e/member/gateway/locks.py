"""The Lock and Election services, called through the gateway."""

import resource

from harness import Member, expect, until
from sizes import size
from web import (
    Stream,
    add_cases,
    await_watchers,
    b64,
    call,
    grant,
    keys,
    metric,
    post,
    put,
    receive,
    send,
    text,
)

NAME = b64("l")


def key_of(lease):
    return f"l/{int(lease):x}"


def acquire(member):
    """Takes the free lock and returns the owner's lease."""
    lease = grant(member)
    call(member, "lock/lock", {"name": NAME, "lease": lease})
    return lease


def contend(member, route="lock/lock", **fields):
    """Starts a contender and waits for its key; returns its lease and its connection."""
    lease = grant(member)
    conn = send(member, route, {"name": NAME, "lease": lease, **fields})
    until(lambda: key_of(lease) in keys(member, "l"), "the contender's key")
    return lease, conn


def a_lock_passes_on_in_order_with_rising_revisions(folder):
    m = Member(folder).start()
    contenders = [contend(m) for _ in range(4)]
    released = 0
    for lease, conn in contenders:
        status, lock = receive(conn)
        expect((status, text(lock["key"])), (200, key_of(lease)))
        expect(int(lock["header"]["revision"]) >= released, True, "granted after the release")
        expect(call(m, "lock/lock", {"name": NAME, "lease": lease})["key"], lock["key"], "again")
        released = int(call(m, "lock/unlock", {"key": lock["key"]})["header"]["revision"])
    expect(keys(m, "l"), [])
    await_watchers(m, 0)


def a_lock_without_a_lease_gets_one(folder):
    m = Member(folder).start()
    lease = int(text(call(m, "lock/lock", {})["key"]).removeprefix("/"), 16)
    expect(call(m, "lease/timetolive", {"ID": lease})["grantedTTL"], "60")
    call(m, "lease/grant", {"ID": -31, "TTL": 3600})
    expect(text(call(m, "lock/lock", {"name": NAME, "lease": -31})["key"]), "l/-1f")


def a_waiter_whose_lease_ends_is_never_granted_the_lock(folder):
    m = Member(folder).start()
    for route in ("lock/lock", "election/campaign"):
        (owner, _), (waiter, conn), (last, last_conn) = (contend(m, route) for _ in range(3))
        call(m, "lease/revoke", {"ID": waiter})
        expect(receive(conn), (500, {"code": 2, "message": "mutex: session is expired"}))
        revision = call(m, "lease/revoke", {"ID": owner})["header"]["revision"]
        status, response = receive(last_conn)
        expect(status, 200)
        if route == "lock/lock":
            expect(response["header"]["revision"], revision, "not before the owner has gone")
        call(m, "lease/revoke", {"ID": last})


def a_waiter_that_loses_its_key_with_the_owner_is_not_granted_the_lock(folder):
    m = Member(folder).start()
    acquire(m)
    _, conn = contend(m)
    call(m, "kv/deleterange", {"key": b64("l/"), "range_end": b64("l0")})
    expect(receive(conn)[1]["message"], "mutex: session is expired")


def a_waiter_that_disconnects_leaves_no_key(folder):
    m = Member(folder).start()
    owner = acquire(m)
    for route in ("lock/lock", "election/campaign"):
        contend(m, route)[1].close()
    for _ in range(20):  # these go before or while their keys are written
        send(m, "lock/lock", {"name": NAME, "lease": grant(m)}).close()
    ended = 'grpc_server_handled_total{grpc_code="Canceled",grpc_method="(Lock|Campaign)"'
    until(lambda: metric(m, ended) == 22, "the end of all calls")
    put(m, "barrier", "")
    until(lambda: keys(m, "l") == [key_of(owner)], "only the owner's key")
    await_watchers(m, 0)


def a_repeat_outlasts_the_first_call_and_is_withdrawn_in_its_turn(folder):
    m = Member(folder).start()
    owner = acquire(m)
    for route in ("lock/lock", "election/campaign"):
        lease, first = contend(m, route)
        last, last_conn = contend(m, route)
        repeat = send(m, route, {"name": NAME, "lease": lease})
        await_watchers(m, 6)
        first.close()
        again = [key_of(owner), key_of(last), key_of(lease)]
        until(lambda queue=again: keys(m, "l") == queue, "the repeat joins the queue again")
        await_watchers(m, 4)
        repeat.close()
        last_conn.close()
        until(lambda: keys(m, "l") == [key_of(owner)], "only the owner's key")


def a_member_with_waiters_stops(folder):
    m = Member(folder).start()
    acquire(m)
    _, conn = contend(m)
    await_watchers(m, 2)
    expect(m.stop(), -15)
    expect(receive(conn), (503, {"code": 14, "message": "etcdserver: server stopped"}))


def a_release_wakes_one_of_many_waiters(folder):
    count = size(gate=100, release=1000, search=1000)
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    m = Member(folder, "--unsafe-no-fsync").start()
    acquire(m)
    waiters = {}
    for _ in range(count):
        lease = grant(m)
        waiters[key_of(lease)] = send(m, "lock/lock", {"name": NAME, "lease": lease})
    await_watchers(m, 2 * count)
    queue = keys(m, "l")
    counters = ('grpc_server_started_total{grpc_method="Txn"', "etcd_debugging_mvcc_events_total")
    before = [metric(m, name) for name in counters]
    for owner, successor in zip(queue[:10], queue[1:]):
        call(m, "lock/unlock", {"key": b64(owner)})
        expect(text(receive(waiters[successor])[1]["key"]), successor)
    expect([metric(m, name) for name in counters], [value + 10 for value in before])


def an_election_is_won_proclaimed_observed_and_resigned(folder):
    m = Member(folder).start()
    observer = Stream(m, "election/observe", {"name": NAME})
    await_watchers(m, 1)
    lease, conn = contend(m, "election/campaign", value=b64("a"))
    leader = receive(conn)[1]["leader"]
    expect(leader, {"name": NAME, "key": b64(key_of(lease)), "rev": "2", "lease": lease})
    _, second = contend(m, "election/campaign", value=b64("next"))
    call(m, "election/proclaim", {"leader": leader, "value": b64("b")})
    for value in ("b", "c"):  # a repeat writes the key again
        request = {"name": NAME, "lease": lease, "value": b64(value)}
        expect(call(m, "election/campaign", request)["leader"], leader)
    kv = call(m, "election/leader", {"name": NAME})["kv"]
    expect((text(kv["value"]), kv["version"]), ("c", "4"))
    call(m, "election/resign", {"leader": {**leader, "rev": 1}})
    expect(keys(m, "l")[0], key_of(lease), "another revision resigns nothing")
    call(m, "election/resign", {"leader": leader})
    expect(receive(second)[0], 200)
    expect([text(observer.result()["kv"]["value"]) for _ in range(5)], [*"abbc", "next"])
    expect(
        post(m, "election/proclaim", {"leader": leader}),
        (500, {"code": 2, "message": "election: not leader"}),
    )


def a_slow_observer_sees_every_value(folder):
    m = Member(folder).start()
    put(m, "l/1", "first")
    observer = Stream(m, "election/observe", {"name": NAME})
    observer.result()
    revisions = [put(m, "l/1", bytes(300_000))["header"]["revision"] for _ in range(40)]
    expect([observer.result()["kv"]["mod_revision"] for _ in revisions], revisions)


def add(tap):
    add_cases(
        tap.case,
        a_lock_passes_on_in_order_with_rising_revisions,
        a_lock_without_a_lease_gets_one,
        a_waiter_whose_lease_ends_is_never_granted_the_lock,
        a_waiter_that_loses_its_key_with_the_owner_is_not_granted_the_lock,
        a_waiter_that_disconnects_leaves_no_key,
        a_repeat_outlasts_the_first_call_and_is_withdrawn_in_its_turn,
        a_member_with_waiters_stops,
        a_release_wakes_one_of_many_waiters,
        an_election_is_won_proclaimed_observed_and_resigned,
        a_slow_observer_sees_every_value,
    )
