"""Clients of the JSON gateway: unary calls, streams with a chunked body, and WebSocket."""

import base64
import http.client
import json
import re
import socket
import struct

from harness import DEADLINE_S, expect, until


def b64(value):
    return base64.b64encode(value.encode() if isinstance(value, str) else value).decode()


def text(value):
    return base64.b64decode(value).decode()


def add_cases(register, *functions):
    for function in functions:
        register(function.__name__.replace("_", " "), function)


def connect(member):
    return http.client.HTTPConnection("127.0.0.1", member.port, timeout=DEADLINE_S)


def send(member, route, body, headers=None):
    """Sends a request and returns its connection, without waiting for the response."""
    conn = connect(member)
    data = body if isinstance(body, (str, bytes)) else json.dumps(body)
    conn.request("POST", f"/v3/{route}", data, headers or {})
    return conn


def receive(conn):
    """Returns the status and the JSON body of a response, and closes the connection."""
    response = conn.getresponse()
    body = response.read()
    conn.close()
    return response.status, json.loads(body)


def post(member, route, body, headers=None):
    return receive(send(member, route, body, headers))


def call(member, route, body, headers=None):
    """Returns the response to a request that must succeed."""
    status, response = post(member, route, body, headers)
    expect(status, 200, f"{route}: {response}")
    return response


def put(member, key, value):
    return call(member, "kv/put", {"key": b64(key), "value": b64(value)})


def grant(member, headers=None):
    return call(member, "lease/grant", {"TTL": 3600}, headers)["ID"]


def keys(member, name, headers=None):
    """Returns the keys of a lock's contenders, oldest first."""
    request = {"key": b64(name + "/"), "range_end": b64(name + "0"), "sort_target": "CREATE"}
    return [text(kv["key"]) for kv in call(member, "kv/range", request, headers).get("kvs", [])]


def metric(member, name):
    """Returns the sum of the samples whose name and labels start with the pattern `name`."""
    lines = member.http("/metrics")[2].splitlines()
    return sum(float(line.split()[-1]) for line in lines if re.match(name, line))


def await_watchers(member, count):
    name = "etcd_debugging_mvcc_watcher_total"
    until(lambda: metric(member, name) == count, f"{count} watchers")


def raw(member, data):
    """Sends bytes and returns the socket."""
    sock = socket.create_connection(("127.0.0.1", member.port), timeout=DEADLINE_S)
    sock.sendall(data)
    return sock


def read_all(sock):
    with sock, sock.makefile("rb") as stream:
        return stream.read()


class Stream:
    """A stream of responses. Without a `body`, the requests follow in chunks."""

    def __init__(self, member, route, body=None, headers=None):
        self.response = None
        if body is not None:
            self.conn = send(member, route, body, headers)
        else:
            self.conn = connect(member)
            self.conn.putrequest("POST", f"/v3/{route}")
            self.conn.putheader("Transfer-Encoding", "chunked")
            self.conn.endheaders()
        self.sock = self.conn.sock

    def send(self, request):
        """Sends one chunk; an empty string ends the body."""
        data = (request if isinstance(request, str) else json.dumps(request)).encode()
        self.sock.sendall(b"%x\r\n%s\r\n" % (len(data), data))

    def next(self):
        """Returns the next object, or None at the regular end of the response."""
        self.response = self.response or self.conn.getresponse()
        line = self.response.readline()
        return json.loads(line) if line else None

    def result(self):
        line = self.next()
        expect(list(line or {}), ["result"], str(line))
        return line["result"]

    def close(self):
        if self.response is not None:
            self.response.close()
        self.conn.close()


class WebSocket:
    TEXT, CLOSE, PING, PONG = 1, 8, 9, 10

    def __init__(self, member, route, headers=""):
        # The key and its digest are the example of RFC 6455, 1.3.
        handshake = (
            f"GET /v3/{route} HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n"
            "Connection: keep-alive, Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            f"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
        )
        self.sock = raw(member, handshake.encode())
        self.stream = self.sock.makefile("rb")
        expect(self.stream.readline(), b"HTTP/1.1 101 Switching Protocols\r\n")
        self.headers = http.client.parse_headers(self.stream)
        expect(self.headers["Sec-WebSocket-Accept"], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")

    def send_frame(self, opcode, payload, last=True):
        mask = b"\x01\x82\x03\x84"
        head = struct.pack("!BBH", last << 7 | opcode, 0x80 | 126, len(payload))
        if len(payload) < 126:
            head = struct.pack("!BB", last << 7 | opcode, 0x80 | len(payload))
        self.sock.sendall(head + mask + bytes(b ^ mask[i % 4] for i, b in enumerate(payload)))

    def send(self, request):
        self.send_frame(self.TEXT, json.dumps(request).encode())

    def frame(self):
        """Returns the first byte and the payload of the next frame."""
        first, length = self.stream.read(2)
        if length >= 126:
            length = int.from_bytes(self.stream.read(2 if length == 126 else 8), "big")
        return first, self.stream.read(length)

    def message(self):
        """Returns the opcode and the payload of the next message, which must be one frame: some
        clients take each frame for a message."""
        first, payload = self.frame()
        expect(first & 0x80, 0x80, "the message's last frame")
        return first & 0x0F, payload

    def next(self):
        opcode, payload = self.message()
        expect(opcode, self.TEXT, str(payload))
        return json.loads(payload)

    def expect_close(self, status):
        expect(self.message(), (self.CLOSE, struct.pack("!H", status)))
        expect(self.stream.read(), b"")

    def close(self):
        self.stream.close()
        self.sock.close()
