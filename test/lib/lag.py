"""Leaves a member so far behind that it needs a snapshot."""
import base64
import http.client
import json
import re

from cluster import SNAPSHOT_LAG
from harness import DEADLINE_S, until


def write(member, count, prefix="k", size=1):
    """Puts `count` keys, one entry each, without a process for each."""
    def put(key):
        body = {"key": base64.b64encode(key.encode()).decode(),
                "value": base64.b64encode(b"x" * size).decode()}
        connection.request("POST", "/v3/kv/put", json.dumps(body))
        response = connection.getresponse()
        response.read()
        return response.status == 200
    member.insist("put", "--command-timeout=1s", "first", "1")  # waits out an election
    connection = http.client.HTTPConnection("127.0.0.1", member.port, timeout=DEADLINE_S)
    for number in range(count):
        until(lambda key=f"{prefix}{number}": put(key), f"a put at {member}")
    connection.close()


def outrun(members, prefix="k", size=1):
    """Writes at the first of the members until any other member needs a snapshot from them."""
    def saved(member):
        indexes = re.findall(r'"saved snapshot".*?"snapshot-index":(\d+)', member.log())
        return max(map(int, indexes), default=0)
    start = max(until(m.status, f"the status of {m}")["raftIndex"] for m in members)
    write(members[0], SNAPSHOT_LAG, prefix, size)
    # A member saves a snapshot some time after it is due, and drops entries only then.
    until(lambda: min(map(saved, members)) > start + SNAPSHOT_LAG // 4 or write(members[0], 5),
          "snapshots that cover the new entries")
    write(members[0], 5)
