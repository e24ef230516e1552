"""A client of a member's JSON gateway, on one connection. A request that fails returns None."""
import base64
import http.client
import json

import access

HANDSHAKE_S = 5


def encoded(**fields):
    return {name: base64.b64encode(value.encode()).decode() for name, value in fields.items()}


def decoded(field):
    return base64.b64decode(field).decode("latin-1")


def values(kvs):
    return kvs and {key: decoded(kv["value"]) for key, kv in kvs.items()}


class SecureConnection(http.client.HTTPSConnection):
    """On a busy machine, clients that give handshakes up and repeat them would never get one."""

    def connect(self):
        timeout_s, self.timeout = self.timeout, HANDSHAKE_S
        try:
            super().connect()
            self.sock.settimeout(timeout_s)
        finally:
            self.timeout = timeout_s


class Api:
    def __init__(self, port, timeout_s, tls):
        self.connection = SecureConnection(
            "127.0.0.1", port, timeout=timeout_s, context=access.client_context()) if tls else \
            http.client.HTTPConnection("127.0.0.1", port, timeout=timeout_s)
        self.headers = {}
        self.error = ""  # of the last request that failed

    def fetch(self, path, body=None):
        try:
            self.connection.request("POST" if body else "GET", path, body, self.headers)
            response = self.connection.getresponse()
            content = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            self.error = str(error)
            return None
        if response.status != 200:
            self.error = content.strip()
            return None
        return content

    def call(self, method, **request):
        """Logs in if the member wants a user. After a failure, the token may be outdated."""
        content = self.post(method, request)
        if not content and "user name is empty" in self.error and \
                (login := self.post("auth/authenticate", access.ROOT)):
            self.headers = {"Authorization": login["token"]}
            content = self.post(method, request)
        if not content:
            self.headers = {}
        return content

    def post(self, method, request):
        content = self.fetch(f"/v3/{method}", json.dumps(request).encode())
        return json.loads(content.partition("\n")[0]) if content else None  # a stream's first

    def put(self, key, value):
        return self.call("kv/put", **encoded(key=key, value=value))

    def range(self, prefix, **options):
        """Returns the keys that have a prefix, with all their fields."""
        found = self.call("kv/range", **encoded(key=prefix, range_end=prefix + "~"), **options)
        return found and {decoded(kv["key"]): kv for kv in found.get("kvs", [])}

    def read(self, prefix, **options):
        return values(self.range(prefix, **options))

    def members(self):
        """Returns the members by peer URL; none if the request fails."""
        listed = self.call("cluster/member/list") or {}
        return {member["peerURLs"][0]: member for member in listed.get("members", [])}

    def term(self):
        return (self.call("maintenance/status") or {}).get("raftTerm")
