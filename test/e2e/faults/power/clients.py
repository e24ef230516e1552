"""Writers that note when each write was acknowledged, and what a member must hold afterwards."""

import base64
import collections
import concurrent.futures
import contextlib
import http.client
import json
import random

from harness import DEADLINE_S, expect
from images import SEED

WRITERS, KEYS = 4, 150
SMALL, LARGE = (10, 200, 700, 3000, 9000), (200, 20_000, 70_000, 200_000)

# A deletion has no value. `position` is the volume's, after the response.
Write = collections.namedtuple("Write", "key value position")


def encoded(data):
    return base64.b64encode(data).decode()


def connect(member):
    return contextlib.closing(http.client.HTTPConnection(member.endpoint, timeout=DEADLINE_S))


def call(connection, method, **request):
    connection.request("POST", f"/v3/kv/{method}", json.dumps(request))
    response = connection.getresponse()
    body = response.read()
    expect(response.status, 200, f"{method}: {body[:200]}")
    return json.loads(body)


def content(member):
    """Returns the revision, and key -> (value, revision of its last change)."""
    with connect(member) as connection:
        seen = call(connection, "range", key="AA==", range_end="AA==")
    return int(seen["header"]["revision"]), {
        kv["key"]: (kv["value"], int(kv["mod_revision"])) for kv in seen.get("kvs", [])}


class History:
    def __init__(self, position=lambda: 0):
        self.position, self.writes, self.rng = position, {}, random.Random(SEED)

    def write(self, connection, key, value):
        key = encoded(key)
        if value is None:
            response = call(connection, "deleterange", key=key)
            if "deleted" not in response:
                return
        else:
            value = encoded(value)
            response = call(connection, "put", key=key, value=value)
        self.writes[int(response["header"]["revision"])] = Write(key, value, self.position())

    def writer(self, member, rng, sizes, count, job):
        with connect(member) as connection:
            while count > 0 or not job.done():
                size, count = rng.choice(sizes), count - 1
                value = rng.choice((None, *[rng.randbytes(size), rng.randbytes(2) * size] * 4))
                self.write(connection, b"k/%d" % rng.randrange(KEYS), value)

    def load(self, member, count, sizes=SMALL, job=lambda: None):
        """Makes at least `count` writes, and goes on until the job has returned."""
        with concurrent.futures.ThreadPoolExecutor(WRITERS + 1) as pool:
            tasks = [pool.submit(job)]
            tasks += [pool.submit(self.writer, member, random.Random(self.rng.random()), sizes,
                                  count // WRITERS, tasks[0]) for _ in range(WRITERS)]
        for task in tasks:
            task.result()

    @property
    def revision(self):
        return max(self.writes, default=1)

    def at(self, revision):
        keys = {}
        for number in range(2, revision + 1):
            keys[self.writes[number].key] = (self.writes[number].value, number)
        return {key: state for key, state in keys.items() if state[0] is not None}

    def check(self, member, position):
        """The member must have a prefix of the history, with all that was acknowledged by then."""
        revision, keys = content(member)
        owed = max((n for n, write in self.writes.items() if write.position <= position), default=1)
        assert revision >= owed, f"revision {owed} was acknowledged, but the member has {revision}"
        assert revision <= self.revision, f"revision {revision} was never written"
        wanted = self.at(revision)
        expect([key for key in {*keys, *wanted} if keys.get(key) != wanted.get(key)], [],
               f"keys that are wrong at revision {revision}")
        return revision

    def continue_from(self, revision, lost_at, served_at, position):
        """Moves to the volume of a member that lost power at `lost_at`, and has recovered up to
        `revision`. What it has served since then must stay too."""
        self.position = position
        self.writes = {n: write._replace(position=0 if write.position <= lost_at else served_at)
                       for n, write in self.writes.items() if n <= revision}
