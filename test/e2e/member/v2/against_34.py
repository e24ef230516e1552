"""The same random requests to Debian's etcd 3.4 and to this server."""

import collections
import itertools
import os
import random
import re

from harness import expect
from random_requests import random_request
from sizes import size
from v2_api import Client, add_cases, start, start_34

REQUESTS = int(os.environ.get("N", size(release=5000, search=50000)))
HEADERS = ("Content-Type", "Allow")
PRESENT = ("X-Etcd-Cluster-Id", "X-Raft-Index", "X-Raft-Term")


class Side:
    """One server. Its indexes, and the names that POST makes, are replaced by their ranks."""

    def __init__(self, member):
        self.client = Client(member)
        self.indexes, self.ranks, self.names = [], {0: -1}, {}
        self.note(int(self.client.keys("GET", "/").headers["X-Etcd-Index"]))

    def note(self, index):
        if index not in self.ranks:
            expect(index > max(self.indexes[-1:], default=0), True, "indexes must grow")
            self.ranks[index] = len(self.indexes)
            self.indexes.append(index)

    def rank_of_name(self, match):
        if match[0] not in self.names:
            expect(match[0] > next(reversed(self.names), ""), True, "names must grow")
        return f"#{self.names.setdefault(match[0], len(self.names))}"

    def plain(self, value, name=None):
        if isinstance(value, dict):
            return [(key, self.plain(item, key)) for key, item in value.items()]
        if isinstance(value, list):
            return [self.plain(item) for item in value]
        if name in ("index", "modifiedIndex", "createdIndex"):
            return self.ranks[value]
        if name == "cause":
            pair = r"\[(\d{1,19}) != (\d+)\]$"
            ranked = lambda m: f"[{[self.ranks[int(n)] for n in m.groups()]}]"  # noqa: E731
            return re.sub(pair, ranked, value) if self.index_differs(value) else value
        if name == "key":
            return re.sub(r"\d{20}", self.rank_of_name, value)
        return {"ttl": lambda: round(value, -4), "expiration": lambda: "TIME"}.get(
            name, lambda: value
        )()

    def index_differs(self, cause):
        return self.prev_index and f"[{self.prev_index} != " in cause

    def request(self, method, path, parameters, rank=None):
        self.prev_index = None if rank is None else self.indexes[rank]
        extra = {} if rank is None else {"prevIndex": self.prev_index}
        r = self.client.keys(method, path, **{**parameters, **extra})
        index = int(r.headers["X-Etcd-Index"])
        self.note(index)
        headers = [r.headers[name] for name in HEADERS], [name in r.headers for name in PRESENT]
        return r.status, self.ranks[index], headers, self.plain(r.body)

    def history(self, path, recursive, rank):
        wait = self.client.wait(path, recursive=recursive, waitIndex=self.indexes[rank])
        event = self.plain(wait.next())
        wait.close()
        return event


def compare_history(rng, sides, path):
    """Waits from a recent index on a path that has just had an event, or on its parent."""
    recursive = rng.random() < 0.5
    watched = os.path.dirname(path) if recursive else path
    rank = max(1, len(sides[0].indexes) - rng.randint(1, 300))
    theirs, ours = (side.history(watched, recursive, rank) for side in sides)
    expect(ours, theirs, f"wait on {watched} from rank {rank}")


def random_requests_get_the_responses_of_etcd_34(folder):
    seed = int(os.environ.get("SEED", "1"))
    rng, outcomes, written = random.Random(seed), collections.Counter(), {}
    sides = [Side(begin(folder, "--unsafe-no-fsync")) for begin in (start_34, start)]
    watched = [("/", True), ("/a", True), ("/a/b", False), ("/b/_h", True)]
    streams = []
    for n in range(REQUESTS):
        if n % 500 == 0:
            streams = [open_streams(side, watched) for side in sides]
        method, path, parameters = random_request(rng)
        rank = None
        # Indexes 1 and 2 would look like the values of the same names in a cause.
        if method in ("PUT", "DELETE") and rng.random() < 0.15 and n > 100:
            rank = max(written.get(path, 0) if rng.random() < 0.6 else 0, 5)
        theirs, ours = (side.request(method, path, parameters, rank) for side in sides)
        expect(ours, theirs, f"seed {seed}, request {n}: {method} {path} {parameters} {rank}")
        body = dict(ours[3])
        outcomes[body.get("action") or body.get("errorCode")] += 1
        if method == "PUT" and ours[0] < 300:
            written[path] = ours[1]
            if "refresh" not in parameters and rng.random() < 0.05:
                compare_history(rng, sides, path)
        if n % 500 == 60:
            theirs, ours = (drain(*pair, watched) for pair in zip(sides, streams, strict=True))
            for pair in itertools.zip_longest(ours, theirs):
                expect(*pair, f"seed {seed}: streams up to request {n}")
    print(f"# seed {seed}, {REQUESTS} requests: {dict(outcomes)}")
    expect(len(outcomes) >= 21, True, "every action and error occurs")


def open_streams(side, watched):
    return [side.client.wait(path, recursive=deep, stream=True) for path, deep in watched]


def drain(side, streams, watched):
    """Ends each stream with a marked write, and returns the events before it."""
    events = []
    for top in ("/a", "/b"):
        side.request("DELETE", top, {"recursive": True})
    for stream, (path, deep) in zip(streams, watched, strict=True):
        side.request("PUT", path.rstrip("/") + ("/end" if deep else ""), {"value": "end"})
        previous = None
        for event in iter(stream.next, None):
            # etcd 3.4 sends the deletion of the watched path twice.
            if event != previous or side.client.member.program.endswith("etcd-server"):
                events.append(side.plain(event))
            previous = event
            if event["node"].get("value") == "end":
                break
        stream.close()
    return events


def add(tap):
    add_cases(tap.long_case, random_requests_get_the_responses_of_etcd_34)
