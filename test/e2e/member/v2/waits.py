"""wait, waitIndex and stream."""

import signal

from harness import expect, until
from v2_api import Client, add_cases, start


def a_wait_gets_the_response_of_the_write(folder):
    client = Client(start(folder))
    writes = [
        ("PUT", {"value": "1", "prevExist": False}),
        ("PUT", {"value": "2", "ttl": 1000}),
        ("PUT", {"value": "3", "prevExist": True}),
        ("PUT", {"value": "4", "prevValue": "3"}),
        ("DELETE", {"prevValue": "4"}),
        ("PUT", {"dir": True}),
        ("PUT", {"prevExist": True, "ttl": 1000}),
        ("PUT", {"prevExist": True}),
        ("DELETE", {"dir": True}),
    ]
    stream = client.wait("/d/k", stream=True)
    for method, parameters in writes:
        once = client.wait("/d", recursive=True)
        event = client.ok(method, "/d/k", **parameters)
        replay = client.wait("/d/k", waitIndex=event["node"]["modifiedIndex"])
        expect((stream.next(), once.next(), replay.next()), (event, event, event))
        expect((once.next(), replay.next()), (None, None))


def waits_skip_what_they_do_not_cover(folder):
    client = Client(start(folder))
    client.put("/d/k", "1")
    plain, recursive = client.wait("/d"), client.wait("/d", recursive=True)
    hidden, key = client.wait("/d/_h", recursive=True), client.wait("/d/k")
    client.put("/dd/k")
    client.put("/d/k", refresh=True, ttl=1000)
    client.put("/d/_h/x")
    client.put("/d/e/f")
    client.ok("DELETE", "/d", recursive=True)
    expect((hidden.summary(), recursive.summary()), (("set", "/d/_h/x"), ("set", "/d/e/f")))
    expect((plain.summary(), key.summary()), (("delete", "/d"), ("delete", "/d")))


def a_future_index_waits_for_it(folder):
    client = Client(start(folder))
    index = client.put("/k")["modifiedIndex"]
    wait, never = client.wait("/k", waitIndex=index + 3), client.wait("/k", waitIndex=2**64 - 1)
    expect(wait.response.getheader("X-Etcd-Index"), str(index))
    for value in "abcd":
        client.put("/k", value)
    expect(wait.next()["node"]["value"], "c")
    expect(client.member.stop() in (0, -signal.SIGTERM), True)
    expect(never.next(), None)


def a_stream_replays_one_event_and_then_follows(folder):
    client = Client(start(folder))
    first = client.put("/k", "a")["modifiedIndex"]
    client.put("/k", "b")
    stream = client.wait("/k", stream=True, waitIndex=first)
    client.put("/k", "c")
    expect([stream.next()["node"]["value"] for _ in range(2)], ["a", "c"])


def the_history_survives_a_restart_but_not_a_compaction(folder):
    member = start(folder)
    client = Client(member)
    first = client.put("/k", "a")["modifiedIndex"]
    client.put("/k", "b")
    deleted = client.ok("DELETE", "/k", prevValue="b")
    member.ctl("compact", str(first + 1))
    member.stop()
    client = Client(member.start())
    expect(client.wait("/k", waitIndex=first + 2).next(), deleted)
    error = client.keys("GET", "/k", wait=True, waitIndex=first).body
    cause = f"the requested history has been cleared [{first + 2}/{first}]"
    expect((error["errorCode"], error["cause"], error["index"]), (401, cause, first + 2))


def a_stream_that_is_not_read_ends_without_a_gap(folder):
    client = Client(start(folder, "--unsafe-no-fsync"))
    stream = client.wait("/k", stream=True)

    def dropped():
        for _ in range(20):
            client.put("/k", "x" * 30000)
        return client.stats("store")["watchers"] == 0

    until(dropped, "the end of the stream")
    indexes = [event["node"]["modifiedIndex"] for event in iter(stream.next, None)]
    expect(indexes, list(range(2, 2 + max(len(indexes), 1))))


def the_largest_backlogs_end_when_all_are_too_large(folder):
    client = Client(start(folder, "--unsafe-no-fsync", "--io-threads=1"))
    small = client.wait("/small", stream=True)
    large = [client.wait("/large", stream=True) for _ in range(6)]
    last = client.wait("/last")
    # An event has two values, so no stream reaches its own limit of 32 MiB.
    written = [client.put("/small", "x" * 1000000)["modifiedIndex"] for _ in range(4)]
    for _ in range(16):
        client.put("/large", "x" * 1000000)
    client.put("/last")
    expect(last.summary(), ("set", "/last"))
    watchers = client.stats("store")["watchers"]
    expect(3 <= watchers <= len(large), True, f"{watchers} watchers")
    expect([small.next()["node"]["modifiedIndex"] for _ in written], written)


def add(tap):
    add_cases(
        tap.case,
        a_wait_gets_the_response_of_the_write,
        waits_skip_what_they_do_not_cover,
        a_future_index_waits_for_it,
        a_stream_replays_one_event_and_then_follows,
        the_history_survives_a_restart_but_not_a_compaction,
        a_stream_that_is_not_read_ends_without_a_gap,
        the_largest_backlogs_end_when_all_are_too_large,
    )
