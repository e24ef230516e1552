"""An OTLP receiver that needs no download. Usage: plain_collector.py PORT [CERT KEY [CA]]

It prints the spans of each export as one line of JSON, and rejects those whose key is "rejected".
A key "fail CODE [SECONDS]" fails the export with that gRPC code, and a RetryInfo of that delay.
With CA, it requires a client certificate.
"""
import base64
import collections
import contextlib
import json
import socket
import ssl
import sys

import h2
import raw


def decode(data):
    """Returns a protobuf message as {field number: [values]}."""
    fields = collections.defaultdict(list)
    for number, value in raw.fields(data):
        fields[number].append(value)
    return fields


def attributes(pairs):
    types = {1: bytes.decode, 2: bool, 3: lambda n: n - (n >> 63 << 64)}
    return {pair[1][0].decode(): types[kind](values[0])
            for pair in map(decode, pairs) for kind, values in decode(pair[2][0]).items()}


def describe(span, resource):
    status = decode(b"".join(span[15]))
    return {"trace": span[1][0].hex(), "id": span[2][0].hex(), "parent": b"".join(span[4]).hex(),
            "name": span[5][0].decode(), "kind": span[6][0],
            "start": int.from_bytes(span[7][0], "little"),
            "end": int.from_bytes(span[8][0], "little"),
            "attributes": attributes(span[9]), "resource": attributes(resource[1]),
            "events": [[e[2][0].decode(), int.from_bytes(e[1][0], "little")]
                       for e in map(decode, span[11])],
            "status": [sum(status[3]), b"".join(status[2]).decode()]}


def failure(stream, code, delay_s=None):
    def field(number, data):
        return bytes([number << 3 | 2, len(data)]) + data

    trailers = {":status": "200", "content-type": "application/grpc", "grpc-status": code}
    if delay_s is not None:
        info = (field(1, b"type.googleapis.com/google.rpc.RetryInfo")
                + field(2, field(1, bytes([8, int(delay_s)]))))
        details = bytes([8, int(code)]) + field(3, info)
        trailers["grpc-status-details-bin"] = base64.b64encode(details).decode().rstrip("=")
    return h2.headers(stream, trailers, h2.END_STREAM)


def export(stream, request):
    """Returns the frames of the response."""
    spans = [describe(decode(span), decode(group[1][0])) for group in map(decode, request[1])
             for scope in map(decode, group[2]) for span in scope[2]]
    print(json.dumps(spans), flush=True)
    for key in (s["attributes"].get("key", "") for s in spans):
        if key.startswith("fail "):
            return failure(stream, *key.split()[1:])
    rejected = sum(s["attributes"].get("key") == "rejected" for s in spans)
    return (h2.headers(stream, {":status": "200", "content-type": "application/grpc"})
            + h2.frame(h2.DATA, 0, stream, bytes([0, 0, 0, 0, 4, 10, 2, 8, rejected]))
            + h2.headers(stream, {"grpc-status": "0"}, h2.END_STREAM))


def serve(connection):
    reader, bodies = connection.makefile("rb"), collections.defaultdict(bytearray)
    reader.read(len(h2.PREFACE))
    window = (1 << 30).to_bytes(4, "big")
    connection.sendall(h2.frame(h2.SETTINGS, payload=b"\0\4" + window)
                       + h2.frame(h2.WINDOW_UPDATE, payload=window))
    for kind, flags, stream, payload in h2.frames(reader):
        if kind in (h2.SETTINGS, h2.PING) and not flags & h2.ACK:
            connection.sendall(h2.frame(kind, h2.ACK, 0, payload if kind == h2.PING else b""))
        elif kind == h2.DATA:
            bodies[stream] += payload
            if flags & h2.END_STREAM:
                connection.sendall(export(stream, decode(bytes(bodies.pop(stream)[5:]))))


def listen(port, cert=None, key=None, ca=None):
    plain = socket.create_server(("127.0.0.1", int(port)))
    if cert is None:
        return plain
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca)
    context.verify_mode = ssl.CERT_REQUIRED if ca else ssl.CERT_NONE
    context.load_cert_chain(cert, key)
    context.set_alpn_protocols(["h2"])
    return context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False)


with listen(*sys.argv[1:]) as listener:
    print("listening", flush=True)
    while True:
        with listener.accept()[0] as accepted, contextlib.suppress(ConnectionError, ssl.SSLError):
            serve(accepted)
