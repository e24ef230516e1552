"""A client of the v2 API, and Debian's etcd 3.4 as the server to compare with."""

import base64
import collections
import http.client
import json
import os
import urllib.parse

from foreign import debians_etcd
from harness import DEADLINE_S, Member, expect, until

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
Response = collections.namedtuple("Response", "status headers body")


def add_cases(register, *functions):
    for function in functions:
        register(function.__name__.replace("_", " "), function)


def start(folder, *flags):
    return Member(folder, "--enable-v2", *flags).start()


def decode(response):
    text = response.read().decode()
    is_json = text and response.getheader("Content-Type") == "application/json"
    return Response(response.status, response.headers, json.loads(text) if is_json else text)


class Client:
    """One connection. Keyword arguments of a request are its parameters."""

    def __init__(self, member, user=None):
        self.member, self.user = member, user
        self.conn = http.client.HTTPConnection("127.0.0.1", member.port, timeout=DEADLINE_S)

    def send(self, method, target, body=None, headers=None):
        headers = dict(headers or {})
        if self.user:
            headers["Authorization"] = "Basic " + base64.b64encode(self.user.encode()).decode()
        self.conn.request(method, target, body, headers)
        return self.conn.getresponse()

    def request(self, method, target, body=None, headers=None):
        return decode(self.send(method, target, body, headers))

    def begin(self, method, path, **parameters):
        target = "/v2/keys" + urllib.parse.quote(path)
        form = urllib.parse.urlencode(parameters).encode()
        if method in ("PUT", "POST"):
            return self.send(method, target, form, FORM)
        return self.send(method, f"{target}?{form.decode()}")

    def keys(self, method, path, **parameters):
        return decode(self.begin(method, path, **parameters))

    def ok(self, method, path, **parameters):
        """Returns the body of a request that must succeed."""
        response = self.keys(method, path, **parameters)
        expect(response.status // 100, 2, f"{method} {path} {parameters}: {response.body}")
        return response.body

    def code(self, method, path, **parameters):
        """Returns the error code of a request, or None."""
        return self.keys(method, path, **parameters).body.get("errorCode")

    def put(self, path, value="", **parameters):
        return self.ok("PUT", path, value=value, **parameters)["node"]

    def get(self, path, **parameters):
        return self.ok("GET", path, **parameters)["node"]

    def tree(self, path="/"):
        """Returns the visible nodes below a directory, as path: value (None for a directory)."""
        found, nodes = {}, [self.get(path, recursive=True, quorum=True)]
        while nodes:
            children = nodes.pop().get("nodes", [])
            found.update({child["key"]: child.get("value") for child in children})
            nodes += children
        return found

    def json(self, method, target, body):
        return self.request(method, target, json.dumps(body), {"Content-Type": "application/json"})

    def stats(self, name):
        return self.request("GET", f"/v2/stats/{name}").body

    def wait(self, path, **parameters):
        """Starts a wait on a connection of its own; it is registered when this returns."""
        return Wait(Client(self.member, self.user), path, parameters)


class Wait:
    def __init__(self, client, path, parameters):
        self.conn = client.conn
        self.response = client.begin("GET", path, wait=True, **parameters)
        if self.response.status != 200:
            raise AssertionError(f"wait on {path}: {decode(self.response)}")

    def next(self):
        """Returns the next event, or None at the end of the response."""
        line = self.response.readline()
        return json.loads(line) if line else None

    def summary(self):
        event = self.next()
        return event["action"], event["node"]["key"]

    def close(self):
        self.response.close()
        self.conn.close()


def start_34(folder, *flags):
    folder = os.path.join(folder, "3.4")
    os.makedirs(folder, exist_ok=True)
    member = Member(folder, "--enable-v2", *flags, program=debians_etcd()).start()
    until(lambda: '"etcdcluster":"3.4' in member.http("/version")[2], "the cluster version")
    return member
