"""Unary calls through the gateway: limits, errors, headers and large responses."""

import json
import os
import socket

from harness import LONG, SANITIZED, Member, expect, expect_in
from web import add_cases, b64, call, connect, grant, post, put, raw, read_all, receive, send


def malformed_json_is_refused_with_its_position(folder):
    m = Member(folder).start()
    status, error = post(m, "kv/put", '{\n  "key": "YQ==",\n  "lease": true}')
    expect((status, error["code"]), (400, 3))
    expect_in('(line 3:12): field "lease" must be a 64-bit integer', error["message"])
    expect(call(m, "kv/range", {"key": "YQ=="}).get("count"), None)


def sizes_are_limited_as_over_grpc(folder):
    m = Member(folder).start()
    put(m, "k", bytes(1_500_000))
    status, error = post(m, "kv/put", {"key": "YQ==", "value": b64(bytes(1_600_000))})
    expect((status, error["message"]), (400, "etcdserver: request is too large"))
    status, error = post(m, "kv/put", {"key": "YQ==", "value": b64(bytes(2_100_000))})
    expect((status, error["code"]), (429, 8))
    expect(error["message"], "grpc: received message larger than max (2100008 vs. 2097152)")


def an_oversized_body_is_refused_before_it_is_sent(folder):
    m = Member(folder).start()
    head = b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000000\r\n\r\n"
    response = read_all(raw(m, head))
    expect_in(b"HTTP/1.1 429 ", response)
    expect_in(b"--max-request-bytes", response)


def a_client_that_sends_all_of_an_oversized_body_sees_the_refusal(folder):
    m = Member(folder).start()
    body = b" " * 30_000_000  # more than the sockets' buffers take
    status, error = post(m, "kv/put", body)
    expect((status, error["code"]), (429, 8))
    head = b"POST /v3/%s HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n"
    expect_in(b"HTTP/1.1 413 ", read_all(raw(m, head % (b"kv/put", len(body)) + body)))


def nested_txn(depth):
    inner = '{"success":[{"request_put":{"key":"YQ=="}}]}'
    return '{"success":[{"request_txn":' * depth + inner + "}]}" * depth


def nesting_is_limited(folder):
    m = Member(folder).start()
    expect(json.dumps(call(m, "kv/txn", nested_txn(40))).count("response_txn"), 40)
    for body in (nested_txn(10_000), '{"unknown":' + "[" * 1_000_000):
        status, error = post(m, "kv/txn", body)
        expect(status, 400)
        expect_in("nested too deeply", error["message"])


def conflicting_length_headers_are_refused(folder):
    m = Member(folder).start()
    for route in (b"kv/put", b"watch"):
        for other in (b"Content-Length: 3", b"Transfer-Encoding: chunked"):
            head = b"POST /v3/%s HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n%s" % (route, other)
            expect_in(b"HTTP/1.1 400 ", read_all(raw(m, head + b'\r\n\r\n{"key":"YQ=="}')))
    expect(call(m, "kv/range", {"key": "YQ=="}).get("count"), None)


def pipelined_requests_are_answered_in_order_after_a_half_close(folder):
    m = Member(folder).start()
    head = b"POST /v3/kv/%s HTTP/1.1\r\nHost: x\r\n"
    sock = raw(
        m,
        head % b"put"
        + b'Transfer-Encoding: chunked\r\n\r\n7\r\n{"key":\r\n7\r\n"YQ=="}\r\n0\r\n\r\n'
        + b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n"
        + head % b"range"
        + b'Content-Length: 14\r\n\r\n{"key":"YQ=="}',
    )
    sock.shutdown(socket.SHUT_WR)
    responses = read_all(sock).split(b"HTTP/1.1 200 OK\r\n")[1:]
    bodies = [json.loads(response.split(b"\r\n\r\n")[1]) for response in responses]
    expect([list(body)[-1] for body in bodies], ["header", "storage", "count"])


def a_connection_is_reused_after_errors_and_streams(folder):
    m = Member(folder).start()
    conn, socks = connect(m), set()
    for route, body, status in (
        ("kv/put", "{", 400),
        ("nothing", "{}", 404),
        ("lease/keepalive", json.dumps({"ID": grant(m)}), 200),
        ("kv/lease/leases", "", 200),
    ):
        conn.request("POST", f"/v3/{route}", body)
        response = conn.getresponse()
        expect(response.status, status, response.read())
        socks.add(conn.sock)
    expect(len(socks - {None}), 1)


def grpc_timeout_sets_the_deadline(folder):
    m = Member(folder).start()
    call(m, "lock/lock", {"name": b64("l"), "lease": grant(m)})
    request = {"name": b64("l"), "lease": grant(m)}
    expect(
        post(m, "lock/lock", request, {"Grpc-Timeout": "20m"}),
        (504, {"code": 4, "message": "context deadline exceeded"}),
    )
    expect(
        post(m, "lock/lock", request, {"Grpc-Timeout": "5x"}),
        (400, {"code": 3, "message": "invalid grpc-timeout: 5x"}),
    )


def the_host_whitelist_and_cors_apply(folder):
    m = Member(folder, "--host-whitelist", "127.0.0.1", "--cors", "http://ok.example:80").start()
    refused = send(m, "kv/put", {"key": "YQ=="}, {"Host": "other.example"}).getresponse()
    expect(refused.status, 421)
    for origin, allowed in (("http://ok.example:80", True), ("http://other.example:80", False)):
        response = send(m, "kv/range", {"key": "YQ=="}, {"Origin": origin}).getresponse()
        expect(response.getheader("Access-Control-Allow-Origin"), origin if allowed else None)
        expect(response.status, 200 if allowed else 403)


def the_gateway_is_on_unless_turned_off(folder):
    m = Member(folder, "--enable-grpc-gateway=false").start()
    expect(m.http("/v3/kv/range", method="POST")[::2], (404, "404 page not found\n"))
    m.stop()
    client, peer = f"http://{m.endpoint}", f"http://127.0.0.1:{m.peer_port}"
    path = os.path.join(folder, "etcd.yaml")
    with open(path, "w") as file:
        file.write(f"data-dir: {m.data}\nlisten-peer-urls: {peer}\n")
        file.write(f"listen-client-urls: {client}\nadvertise-client-urls: {client}\n")
    m.command = lambda: [m.program, "--config-file", path]
    put(m.start(), "k", "v")


def anonymous_kib(member):
    with open(f"/proc/{member.child.pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon"))


def large_ranges_are_streamed_in_bounded_memory(folder):
    m = Member(folder).start()
    count = 16 if SANITIZED and not LONG else 40  # only the bound below needs so many
    values = [bytes([i]) * (500_000 + i) for i in range(count)]
    for i, value in enumerate(values):
        put(m, f"k{i:02}", value)
    m.stop()
    before_kib = anonymous_kib(m.start())
    request = {"key": b64("k"), "range_end": b64("l")}
    stalled = [send(m, "kv/range", request).getresponse() for _ in range(8)]
    status, response = receive(send(m, "kv/range", request))
    expect((status, response["count"]), (200, str(count)))
    expect([kv["value"] for kv in response["kvs"]] == list(map(b64, values)), True, "the values")
    grown_kib = anonymous_kib(m) - before_kib
    if not SANITIZED:
        expect(grown_kib < 80_000, True, f"8 unread responses of 26 MB each hold {grown_kib} KiB")
    expect(json.load(stalled[0]) == response, True, "a response that was read late")


def add(tap):
    add_cases(
        tap.case,
        malformed_json_is_refused_with_its_position,
        sizes_are_limited_as_over_grpc,
        an_oversized_body_is_refused_before_it_is_sent,
        a_client_that_sends_all_of_an_oversized_body_sees_the_refusal,
        nesting_is_limited,
        conflicting_length_headers_are_refused,
        pipelined_requests_are_answered_in_order_after_a_half_close,
        a_connection_is_reused_after_errors_and_streams,
        grpc_timeout_sets_the_deadline,
        the_host_whitelist_and_cors_apply,
        the_gateway_is_on_unless_turned_off,
        large_ranges_are_streamed_in_bounded_memory,
    )
