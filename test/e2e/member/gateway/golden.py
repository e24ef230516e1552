"""The transcripts of HTTP exchanges, each replayed against a member of its own."""

import functools
import http.client
import json
import os
import re

from cluster import upstream
from exchanges import add_transcript, expect_json
from harness import DEADLINE_S, Member, expect, until
from ports import free_port
from web import b64, call, post

HERE = os.path.dirname(os.path.abspath(__file__))
FLAGS = {
    "base": (),
    "auth": ("--bcrypt-cost", "4"),
    "quota": ("--quota-backend-bytes", "200000"),
    "access": ("--host-whitelist", "127.0.0.1,good.example", "--cors", "http://ok.example:80"),
}


def expect_body(kind, response, wanted):
    if kind.startswith("jsonlines"):
        for line in wanted.splitlines():
            expect_json(response.readline(), line)
        return None
    body = response.read().decode()
    if kind.startswith("json"):
        expect_json(body, wanted)
    elif kind.startswith("lines-any-order"):
        expect(*(sorted(filter(None, lines.split("\n"))) for lines in (body, wanted)))
    elif "no-cors" not in kind:
        expect(body, wanted if "ends with newline" in kind else wanted.removesuffix("\n"))
    return body


class Replay:
    def __init__(self, folder, name, on_upstream):
        metrics_port = free_port()
        flags = ("--listen-metrics-urls", f"http://127.0.0.1:{metrics_port}", *FLAGS[name])
        if name == "quota" and not on_upstream:
            flags += ("--store-compression=none",)
        program = upstream() if on_upstream else None
        m = self.member = Member(folder, *flags, name="g1", program=program).start()
        self.ports = {"client": m.port, "peer": m.peer_port, "metrics": metrics_port}
        until(lambda: '"storage":"3.7.0"' in m.http("/version")[2], "the storage version")
        header = call(m, "maintenance/status", {})["header"]
        self.extra_revisions = 0
        self.bound = {
            "<MEMBER_ID>": header["member_id"],
            "<MEMBER_ID_HEX>": f"{int(header['member_id']):x}",
            "<CLUSTER_ID>": header["cluster_id"],
            "<CLUSTER_ID_HEX>": f"{int(header['cluster_id']):x}",
            "<CLIENT_URL>": f"http://{m.endpoint}",
            "<PEER_URL>": f"http://127.0.0.1:{m.peer_port}",
            "<BASE64 of 60000 zero bytes>": b64(bytes(60000)),
        }

    def bind(self, text):
        for name, value in self.bound.items():
            text = text.replace(name, value)
        return text

    def fill_store(self, e):
        """Sends one of the four large puts. Which is refused first depends on the store's file."""
        status, body = post(self.member, "kv/put", self.bind(e.body))
        if status != 200:
            expect((status, body["message"]), (429, "etcdserver: mvcc: database space exceeded"))
            expect(e.name.endswith("-0"), False, "the first put must fit")
        self.extra_revisions += (status == 200) - (e.status == 200)
        if status == 200:
            least = 60000 * (int(body["header"]["revision"]) - 1)
            until(lambda: self.store_bytes() >= least, "the commit of the put")

    def store_bytes(self):
        return int(call(self.member, "maintenance/status", {})["dbSizeInUse"])

    def expected(self, e):
        def shifted(match):
            return str(int(match[0]) + self.extra_revisions)

        return re.sub(r'(?<="revision":")\d+', shifted, self.bind(e.response))

    def exchange(self, e):
        if e.name.startswith("put-60000-bytes-"):
            self.fill_store(e)
            return
        conn = http.client.HTTPConnection("127.0.0.1", self.ports[e.port], timeout=DEADLINE_S)
        headers = {name: self.bind(value) for name, value in e.headers.items()}
        conn.request(e.method, self.bind(e.target), self.bind(e.body).strip() or None, headers)
        with conn.getresponse() as response:
            if response.status != e.status:
                expect(response.status, e.status, response.readline().decode())
            for name, value in e.response_headers.items():
                expect(response.getheader(name), self.bind(value), f"header {name}")
            body = expect_body(e.kind, response, self.expected(e))
        conn.close()
        if e.target == "/v3/auth/authenticate" and e.status == 200:
            self.bound[f"<TOKEN:{json.loads(e.body)['name']}>"] = json.loads(body)["token"]


def add(tap):
    for name in FLAGS:
        for add_case, title, on_upstream in ((tap.case, "transcript", False),
                                             (tap.long_case, "upstream: transcript", True)):
            add_transcript(add_case, f"{title} {name}", f"{HERE}/transcripts/{name}.txt",
                           functools.partial(Replay, name=name, on_upstream=on_upstream))
