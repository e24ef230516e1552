"""Long requests, with commits, compactions and other writes between their slices."""

import itertools
import random
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import h2
from harness import Member, Tap, expect
from raw import KV, Raw, all_of, message, one, op_delete, op_put

LEASE = "/etcdserverpb.Lease/"
LEASE_ID = 7
KEYS = 5000


def filled(folder: str, *flags: str) -> Member:
    """Returns a member whose keys all have one lease."""
    m = Member(folder, *flags).start()
    with Raw(m.endpoint) as raw:
        expect(raw.call(LEASE + "LeaseGrant", message((1, 3600), (2, LEASE_ID))).code, 0)
        for first in range(0, KEYS, 125):
            puts = [op_put(f"k{i}", "v", (3, LEASE_ID)) for i in range(first, first + 125)]
            expect(raw.txn(success=puts).code, 0)
    return m


def together(m: Member, *clients: Callable[[Raw], None]) -> None:
    def run(client: Callable[[Raw], None]) -> None:
        with Raw(m.endpoint) as raw:
            client(raw)

    with ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(run, clients))


def watch_responses(link: socket.socket) -> Iterator[bytes]:
    data = b""
    for kind, _, _, payload in h2.frames(link.makefile("rb")):
        data += payload if kind == h2.DATA else b""
        while len(data) >= (end := 5 + int.from_bytes(data[1:5], "big")):
            yield data[5:end]
            data = data[end:]


def txns_keep_values_and_leases_beside_commits(folder: str) -> None:
    m = filled(folder, "--backend-batch-interval", "1ms", "--max-txn-ops", "2000")
    ops = [op_put(f"k{i}", "", (5 + i % 2, True)) for i in range(KEYS)]
    seeds = iter(range(8))

    def write(raw: Raw) -> None:
        draw = random.Random(next(seeds))
        for _ in range(10):
            expect(raw.txn(success=draw.sample(ops, 1000)).status, (0, ""))

    together(m, *[write] * 8)
    expect("damaged" in m.log(), False)


def the_keys_of_a_lease_are_listed_at_one_moment(folder: str) -> None:
    m = filled(folder)
    m.ctl("put", "z", "", "--lease", str(LEASE_ID))
    asked = []

    def rename(raw: Raw) -> None:
        while not asked:
            for old, new in ("za", "az"):
                expect(raw.txn(success=[op_delete(old), op_put(new, "", (3, LEASE_ID))]).code, 0)

    def ask(raw: Raw) -> None:
        try:
            for _ in range(100):
                body = raw.call(LEASE + "LeaseTimeToLive", message((1, LEASE_ID), (2, True))).body
                expect(len(all_of(body, 5)), KEYS + 1)
        finally:
            asked.append(True)

    together(m, rename, ask)


def an_up_to_date_watcher_is_not_compacted(folder: str) -> None:
    """Requests that arrive together are applied in one slice."""
    m = Member(folder).start()
    streams = itertools.count(1, 2)
    put = message((1, "k"), (2, "v"))
    with (
        h2.ask(m, "Watch/Watch", message((1, message((1, "k")))), ends=False) as watch,
        h2.connect(m, h2.PREFACE + h2.frame(h2.SETTINGS)) as writer,
    ):
        responses = watch_responses(watch)
        expect(one(next(responses), 3), 1, "created")
        for revision in range(4, 35, 3):
            calls = [(KV + "Put", put)] * 3 + [(KV + "Compact", message((1, revision)))]
            writer.sendall(b"".join(h2.call(*call, next(streams)) for call in calls))
            for _ in range(3):
                expect(len(all_of(next(responses), 11)), 1, f"an event up to {revision}")


def a_put_waits_beside_responses_that_are_being_read(folder: str) -> None:
    """The gets queue 60 MB, which is more than a connection may hold."""
    gets, window = 2000, (2**31 - 1).to_bytes(4, "big")
    m = Member(folder).start()
    m.ctl("put", "k", "v" * 30_000)
    get = message((1, "k"), (7, True))
    calls = [h2.call(KV + "Range", get, 2 * i + 1) for i in range(gets)]
    calls.append(h2.call(KV + "Put", message((1, "put")), 2 * gets + 1))
    with h2.connect(m, h2.PREFACE + h2.frame(h2.SETTINGS) + b"".join(calls)) as link:
        link.sendall(
            h2.frame(h2.SETTINGS, payload=b"\0\4" + window)
            + h2.frame(h2.WINDOW_UPDATE, payload=(2**30).to_bytes(4, "big"))
        )
        ends = (
            kind
            for kind, flags, stream, _ in h2.frames(link.makefile("rb"))
            if stream != 0 and (kind not in (h2.DATA, h2.HEADERS) or flags & h2.END_STREAM)
        )
        expect(set(itertools.islice(ends, len(calls))), {h2.HEADERS}, "no call is reset")
    expect(m.ctl("get", "put", "--keys-only"), "put\n\n")


def previous_values_take_many_steps(folder: str) -> None:
    """A metered build aborts if the watcher, the response or the warning reads them all at once."""
    m = filled(folder, "--warning-apply-duration=1ns")
    m.stop()  # the rows are then in the store
    everything = (1, "k"), (2, "l")
    request = message((1, message(*everything, (6, True))))
    with h2.ask(m.start(), "Watch/Watch", request, ends=False) as watch, Raw(m.endpoint) as raw:
        more = (1 << 24).to_bytes(4, "big")
        watch.sendall(b"".join(h2.frame(h2.WINDOW_UPDATE, 0, stream, more) for stream in (0, 1)))
        responses = watch_responses(watch)
        expect(one(next(responses), 3), 1, "created")
        expect(len(all_of(raw.delete("k", "l", (3, True)).body, 3)), KEYS)
        expect(sum(len(all_of(event, 3)) for event in all_of(next(responses), 11)), KEYS)


def add(tap: Tap) -> None:
    tap.case("slices: previous values take many steps", previous_values_take_many_steps)
    tap.case(
        "slices: a put waits beside responses that are being read",
        a_put_waits_beside_responses_that_are_being_read,
    )
    tap.case(
        "slices: txns keep values and leases beside commits",
        txns_keep_values_and_leases_beside_commits,
    )
    tap.case(
        "slices: the keys of a lease are listed at one moment",
        the_keys_of_a_lease_are_listed_at_one_moment,
    )
    tap.case(
        "slices: an up-to-date watcher is not compacted", an_up_to_date_watcher_is_not_compacted
    )
