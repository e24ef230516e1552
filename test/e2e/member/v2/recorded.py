"""The transcript of v2 exchanges, replayed against one member of ours or of etcd 3.4.

Each write takes one index on both sides, so the recorded indexes only differ by a constant.
"""

import json
import os
import re

from cluster import upstream
from exchanges import add_transcript, expect_json, same
from harness import Member, expect, until
from v2_api import Client

RECORDED_FIRST_INDEX = 3
INDEXES = r'(?<=[Ii]ndex":)\d+|(?<=waitIndex=)\d+|(?<=cleared \[)\d+(?=/)|(?<=\d/)\d+(?=\])'
COMPARED_INDEX = r"(?<=\[1 != )\d+"


class Replay:
    def __init__(self, folder, program=None):
        self.member = Member(folder, "--enable-v2", "--unsafe-no-fsync", name="g1", program=program)
        self.member.start()
        until(lambda: "not_decided" not in self.member.http("/version")[2], "the cluster's version")
        self.client = Client(self.member)
        first = int(self.client.keys("GET", "/").headers["X-Etcd-Index"])
        self.shift = first - RECORDED_FIRST_INDEX
        header = self.client.json("POST", "/v3/maintenance/status", {}).body["header"]
        member_id = f"{int(header['member_id']):x}"
        self.bound = {
            "<CLUSTER_ID_HEX>": f"{int(header['cluster_id']):x}",
            "<MEMBER_ID>": member_id,
            "<MEMBER_ID_HEX>": member_id,
            "<CLIENT_URL>": f"http://{self.member.endpoint}",
            "<PEER_URL>": f"http://127.0.0.1:{self.member.peer_port}",
        }

    def shifted(self, index):
        return str(int(index) + self.shift) if int(index) else index

    def bind(self, text, e):
        for name, value in self.bound.items():
            text = text.replace(name, value)
        indexes = f"{INDEXES}|{COMPARED_INDEX}" if "prevIndex" in e.target else INDEXES
        text = re.sub(indexes, lambda m: self.shifted(m[0]), text)
        return re.sub(r"\d{20}", lambda m: self.shifted(m[0]).zfill(20), text)

    def exchange(self, e):
        if "wait-cleared" in e.name:
            for value in range(1001):
                last = self.client.put("/fill", value)
            # The history is complete once it has the last event.
            self.client.wait("/fill", waitIndex=last["modifiedIndex"]).next()
        body = self.bind(e.body, e).strip() or None
        response = self.client.send(e.method, self.bind(e.target, e), body, e.headers)
        seen = response.read().decode()
        expect(response.status, e.status, seen)
        for name, value in e.response_headers.items():
            value = self.shifted(value) if name == "X-Etcd-Index" else self.bind(value, e)
            if not same(response.getheader(name, ""), value):
                expect(response.getheader(name), value, f"header {name}")
        wanted = self.bind(e.response, e)
        if e.kind == "json":
            expect_json(with_recorded_ttl(seen), wanted)
        else:
            expect(seen, wanted if "ends with newline" in e.kind else wanted.removesuffix("\n"))


def with_recorded_ttl(text):
    """Rounds the TTL of each prevNode up to a hundred: it falls while the test runs."""
    body = json.loads(text)
    if "ttl" in body.get("prevNode", {}):
        body["prevNode"]["ttl"] += -body["prevNode"]["ttl"] % 100
    return json.dumps(body)


def add(tap):
    path = os.path.join(os.path.dirname(os.path.abspath(__file__)), "transcript.txt")
    add_transcript(tap.case, "transcript", path, Replay)
    add_transcript(tap.long_case, "upstream: transcript", path,
                   lambda folder: Replay(folder, upstream("ETCD_34")))
