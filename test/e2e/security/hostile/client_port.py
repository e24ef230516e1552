"""What clients can do to the client port. Frames are written by hand, as no library sends these."""
import contextlib
import socket

from harness import expect, expect_in
from target import (CROWD, MIB, REFUSED, add_cases, in_parallel, oversized_http1_heads,
                    reset_connections, send_until_refused, status_of, trickle_handshakes)
from tls_members import DATA, GOAWAY, HEADERS, PING, SETTINGS, Http2, connect, field

RST_STREAM, CONTINUATION = 3, 9
FRAME_BYTES = 16384
PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
JSON_PATHS = ("/v3/kv/put", "/v3/watch")
JSON_PUT = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n"


def http2(target, path=PUT):
    context = target.context_for_json if path.startswith("/v3") else target.context_for_grpc
    client = Http2(target.leader.port, context)
    target.keep(client.connection).setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    target.keep(client.input)
    return client


def wait_for(client, *kinds):
    """Returns the first frame of one of these kinds, or None at the end of the connection."""
    with contextlib.suppress(IndexError, *REFUSED):
        while (frame := client.frame())[0] not in kinds:
            pass
        return frame
    return None


def ten_thousand_connections(target):
    def open_and_ask(_):
        client = http2(target)
        client.call(1, RANGE, field(1, b"observed"))
        return wait_for(client, DATA) is not None
    expect(set(in_parallel(open_and_ask, CROWD)), {True})


def a_flood_of_connection_resets(target):
    reset_connections(target, target.leader.port)


def a_flood_of_stream_resets(target):
    def flood(_):
        client = http2(target)
        with contextlib.suppress(*REFUSED):
            for stream in range(1, 10000, 2):
                client.call(stream, PUT, field(1, b"k") + field(2, b"v"))
                client.send(RST_STREAM, (8).to_bytes(4, "big"), stream)
            client.send(PING, bytes(8))
        last = wait_for(client, GOAWAY, PING)
        expect(last and last[0], PING, "the connection stays open")
    in_parallel(flood, 24)


def floods_of_control_frames_whose_replies_are_not_read(target):
    frames = [b"\0\0\x08" + bytes([PING]) + bytes(13), b"\0\0\0" + bytes([SETTINGS]) + bytes(5)]

    def flood(number):
        connection = http2(target).connection
        connection.settimeout(2)  # a server that has stopped reading has passed
        with contextlib.suppress(TimeoutError):
            send_until_refused(connection, b"", frames[number % 2] * 10000, 100)
    in_parallel(flood, 8)


def slow_handshakes(target):
    trickle_handshakes(target, target.leader.port)


def slow_readers_of_ranges_and_watches(target):
    """Asks for 5 GiB of ranges and as much of events, and reads none of it."""
    for number in range(8):
        target.leader.ctl("put", f"bulk{number}", input="v" * MIB)
    for _ in range(100):
        client = http2(target)
        client.call(1, "/etcdserverpb.Watch/Watch", field(1, field(1, b"watched")), end=False)
        wait_for(client, DATA)
        for stream in range(3, 15, 2):
            client.call(stream, RANGE, field(1, b"bulk") + field(2, b"bulk9"))
    for _ in range(50):
        target.leader.ctl("put", "watched", input="v" * MIB)


def oversized_headers(target):
    oversized_http1_heads(target, target.leader.port)
    block = b"\0\1x\x64" + b"a" * 100

    def send(_):
        client = http2(target)
        with contextlib.suppress(*REFUSED):
            client.send(HEADERS, block, 1)
            for _ in range(1000):
                client.send(CONTINUATION, block * (FRAME_BYTES // len(block)), 1)
            client.send(CONTINUATION, block, 1, flags=4)
        refusal = wait_for(client, GOAWAY, RST_STREAM, HEADERS, DATA)
        expect(refusal is None or refusal[0] != DATA, True)
    in_parallel(send, 16)


def oversized_bodies(target):
    def send(_):
        client = http2(target)
        client.begin(1, PUT, "application/grpc")
        client.send(DATA, b"\0" + (1 << 31).to_bytes(4, "big") + bytes(1000), 1)
        expect(wait_for(client, HEADERS, DATA)[:2], (HEADERS, 1))
        with connect(target.leader.port, target.context) as connection:
            head = JSON_PUT.format(1 << 40).encode()
            send_until_refused(connection, head, b" " * MIB, 16)
            expect_in(status_of(connection), (413, 429, None))
    in_parallel(send, 50)


def send_unfinished(client, stream, path):
    """Sends most of a request of 1 MiB, as far as the server's windows allow."""
    grpc = path == PUT
    client.begin(stream, path, "application/grpc" if grpc else "application/json")
    client.send(DATA, b"\0" + MIB.to_bytes(4, "big") if grpc else b'{"key":"', stream)
    window = 65535 - 8
    for _ in range(MIB // FRAME_BYTES - 1):
        while window < FRAME_BYTES:
            kind, about, payload = client.frame()
            if about == stream and kind in (HEADERS, RST_STREAM):
                return False
            window += int.from_bytes(payload, "big") if about == stream else 0
        client.send(DATA, b"A" * FRAME_BYTES, stream)
        window -= FRAME_BYTES
    return True


def unfinished_json_requests_on_one_connection(target):
    for path in JSON_PATHS:
        client = http2(target, path)
        taken = [send_unfinished(client, stream, path) for stream in range(1, 300, 2)]
        expect((taken[0], taken[-1]), (True, False), path)


def unfinished_requests_on_many_connections(target):
    """They would hold 600 MiB. Under the limit, a fifth gRPC request would wait for its turn."""
    def send(number):
        with contextlib.suppress(IndexError, *REFUSED):
            if number % 4 == 3:
                head = JSON_PUT.format(4 * MIB).encode()
                for _ in range(4):
                    send_until_refused(target.connect(target.leader.port), head, b" " * MIB, 3)
                return
            path = (PUT, *JSON_PATHS)[number % 4]
            client = http2(target, path)
            for stream in range(1, 8 if path == PUT else 24, 2):
                send_unfinished(client, stream, path)
    in_parallel(send, 60, threads=4)


def register(tap):
    add_cases(tap, "client port", [
        (ten_thousand_connections, 640),
        (a_flood_of_connection_resets, 64),
        (a_flood_of_stream_resets, 64),
        (floods_of_control_frames_whose_replies_are_not_read, 32),
        (slow_handshakes, 160),
        (slow_readers_of_ranges_and_watches, 256),
        (oversized_headers, 32),
        (oversized_bodies, 32),
        (unfinished_json_requests_on_one_connection, 128),
        (unfinished_requests_on_many_connections, 256, 128),
    ])
