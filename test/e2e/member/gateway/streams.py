"""Streams through the gateway: lines of JSON, chunked request bodies, and WebSocket."""

import base64
import hashlib
import json
import threading

from cluster import upstream
from harness import Member, expect, expect_in
from web import Stream, WebSocket, add_cases, await_watchers, b64, grant, post, put, text

WATCH_K = {"create_request": {"key": b64("k")}}


def requests_and_responses_of_a_watch_interleave(folder):
    m = Member(folder).start()
    watch = Stream(m, "watch")
    request = json.dumps({"create_request": {"key": b64("k"), "watch_id": 7, "x": '}"{'}})
    for character in request:
        watch.send(character)
    expect(watch.result()["created"], True)
    put(m, "k", "1")
    expect(text(watch.result()["events"][0]["kv"]["value"]), "1")
    watch.send('{"cancel_request":{"watch_id":7}}\n' + json.dumps(WATCH_K))
    expect([list(watch.result())[-1] for _ in range(2)], ["canceled", "created"])
    watch.send("")
    put(m, "k", "2")
    expect(text(watch.result()["events"][0]["kv"]["value"]), "2", "after the end of the body")


def keep_alive_answers_every_request_and_ends(folder):
    m = Member(folder).start()
    lease, count = grant(m), 30_000
    stream = Stream(m, "lease/keepalive")

    def send_all():
        for _ in range(count // 1000):
            stream.send(json.dumps({"ID": lease}) * 1000)
        stream.send("")

    sender = threading.Thread(target=send_all)
    sender.start()
    expect({stream.result()["TTL"] for _ in range(count)}, {"3600"})
    expect(stream.next(), None)
    sender.join()


def a_slow_watcher_misses_nothing(folder):
    m = Member(folder).start()
    watch = Stream(m, "watch", WATCH_K)
    watch.result()
    revisions = [put(m, "k", bytes(300_000))["header"]["revision"] for _ in range(40)]
    seen = []
    while len(seen) < len(revisions):
        seen += [event["kv"]["mod_revision"] for event in watch.result()["events"]]
    expect(seen, revisions)


def a_snapshot_arrives_whole(folder):
    m = Member(folder).start()
    put(m, "k", bytes(1_000_000))
    stream = Stream(m, "maintenance/snapshot", {})
    data = b"".join(base64.b64decode(line["result"]["blob"]) for line in iter(stream.next, None))
    expect(len(data) > 1_000_000, True)
    expect(hashlib.sha256(data[:-32]).digest(), data[-32:])


def a_bad_first_request_ends_a_stream_with_an_error(folder):
    m = Member(folder).start()
    status, line = post(m, "watch", '{"create_request":')
    expect((status, line["error"]["code"]), (400, 3))
    watch = Stream(m, "watch")
    watch.send('{"create_request":{"key":7}}')
    expect_in("(line 1:26)", watch.next()["error"]["message"])
    expect(watch.next(), None)
    await_watchers(m, 0)


def a_watch_outlasts_text_after_its_request(folder, program=None):
    m = Member(folder, program=program).start()
    socket = WebSocket(m, "watch")
    socket.send(WATCH_K)
    socket.send_frame(socket.TEXT, b"ping")
    streams = (socket, Stream(m, "watch", json.dumps(WATCH_K) + "}"))
    for stream in streams:
        expect(stream.next()["result"]["created"], True)
    put(m, "k", "v")
    for stream in streams:
        expect(text(stream.next()["result"]["events"][0]["kv"]["value"]), "v")
        stream.close()
    if program is None:
        await_watchers(m, 0)


def so_does_upstreams_watch(folder):
    a_watch_outlasts_text_after_its_request(folder, upstream())


def an_endless_request_in_a_stream_is_refused(folder):
    m = Member(folder).start()
    watch = Stream(m, "watch")
    watch.send('{"x":"' + "a" * (4 * 1024 * 1024 - 5))
    expect(watch.next()["error"]["code"], 8)


def streams_report_that_the_member_stops(folder):
    m = Member(folder).start()
    put(m, "e/1", "leader")
    watch = Stream(m, "watch", WATCH_K)
    observe = Stream(m, "election/observe", {"name": b64("e")})
    socket = WebSocket(m, "watch")
    socket.send(WATCH_K)
    for stream in (watch, observe, socket):
        expect(list(stream.next()), ["result"])
    await_watchers(m, 3)
    m.stop()
    for stream in (watch, observe, socket):
        expect(stream.next(), {"error": {"code": 14, "message": "etcdserver: server stopped"}})
    expect(watch.next(), None)
    socket.expect_close(1000)


def a_client_that_goes_away_frees_its_watchers(folder):
    m = Member(folder).start()
    clients = [Stream(m, "watch"), WebSocket(m, "watch")]
    for client in clients:
        client.send(WATCH_K)
    clients.append(Stream(m, "watch", WATCH_K))
    clients.append(Stream(m, "election/observe", {"name": b64("e")}))
    await_watchers(m, 4)
    clients[2].result()  # without unread data, its close is a FIN instead of a reset
    for client in clients:
        client.close()
    await_watchers(m, 0)


def a_websocket_carries_a_watch(folder):
    m = Member(folder).start()
    socket = WebSocket(m, "watch")
    request = json.dumps(WATCH_K).encode()
    socket.send_frame(socket.TEXT, request[:9], last=False)
    socket.send_frame(socket.PING, b"between")
    expect(socket.message(), (socket.PONG, b"between"))
    socket.send_frame(0, request[9:])
    expect(socket.next()["result"]["created"], True)
    for size in (1, 200, 70_000, 1_200_000):
        put(m, "k", "v" * size)
        expect(text(socket.next()["result"]["events"][0]["kv"]["value"]), "v" * size)
    socket.send_frame(socket.CLOSE, b"\x03\xe8")
    socket.expect_close(1000)
    await_watchers(m, 0)


def a_websocket_carries_a_large_unary_response(folder):
    m = Member(folder).start()
    for i in range(8):
        put(m, f"k{i}", bytes(200_000))
    socket = WebSocket(m, "kv/range")
    socket.send({"key": b64("k"), "range_end": b64("l")})
    expect([kv["value"] == b64(bytes(200_000)) for kv in socket.next()["kvs"]], [True] * 8)
    socket.expect_close(1000)


def a_range_beyond_the_budgets_comes_in_fragments(folder, *flags, count=27):
    m = Member(folder, *flags).start()
    value = bytes(1_000_000)
    for i in range(count):
        put(m, f"k{i}", value)
    socket = WebSocket(m, "kv/range")
    socket.send({"key": b64("k"), "range_end": b64("l")})
    frames = [socket.frame()]
    while not frames[-1][0] & 0x80:
        frames.append(socket.frame())
    expect([first for first, _ in frames], [socket.TEXT, *[0] * (len(frames) - 2), 0x80])
    found = json.loads(b"".join(payload for _, payload in frames))["kvs"]
    expect([kv["value"] for kv in found] == [b64(value)] * count, True, "the values")
    socket.expect_close(1000)
    return m


def a_websocket_gives_its_budget_back(folder):
    """An eighth of the limit is for such copies."""
    m = a_range_beyond_the_budgets_comes_in_fragments(folder, "--memory-limit=128MiB", count=14)
    socket = WebSocket(m, "kv/range")
    socket.send({"key": b64("k1"), "range_end": b64("k2")})
    expect(len(socket.next()["kvs"]), 5)


def a_watchers_frames_keep_to_the_budget(folder):
    """The budget holds one deletion of 8 MB at a time, and none of 14 MB."""
    m = Member(folder, "--memory-limit=128MiB").start()
    keys = {"key": b64("k"), "range_end": b64("l")}
    socket = WebSocket(m, "watch")
    socket.send({"create_request": {**keys, "prev_kv": True, "filters": ["NOPUT"]}})
    socket.next()
    for count, is_whole in ((8, True), (8, True), (14, False)):
        for i in range(count):
            put(m, f"k{i}", bytes(1_000_000))
        post(m, "kv/deleterange", keys)
        expect(socket.stream.peek(1)[0] & 0x80 != 0, is_whole, f"one frame for {count} MB")
        if is_whole:
            expect(len(socket.next()["result"]["events"]), count)


def a_huge_deletion_is_one_frame(folder):
    m = Member(folder).start()
    for i in range(5):
        put(m, f"k{i}", bytes([i]) * 1_000_000)
    keys = {"key": b64("k"), "range_end": b64("l")}
    socket = WebSocket(m, "watch")
    socket.send({"create_request": {**keys, "prev_kv": True}})
    socket.next()
    post(m, "kv/deleterange", keys)
    values = [event["prev_kv"]["value"] for event in socket.next()["result"]["events"]]
    expect(values == [b64(bytes([i]) * 1_000_000) for i in range(5)], True, "the previous values")
    put(m, "k", "next")
    expect(text(socket.next()["result"]["events"][0]["kv"]["value"]), "next")


def a_huge_deletion_is_one_chunk(folder):
    """Some clients parse each chunk by itself."""
    m = Member(folder).start()
    for i in range(5):
        put(m, f"k{i}", bytes([i]) * 1_000_000)
    keys = {"key": b64("k"), "range_end": b64("l")}
    watch = Stream(m, "watch", {"create_request": {**keys, "prev_kv": True}})
    response = watch.conn.getresponse()
    wire = response.fp

    def chunk():
        return json.loads(wire.read(int(wire.readline(), 16) + 2))["result"]

    expect(chunk()["created"], True)
    post(m, "kv/deleterange", keys)
    values = [event["prev_kv"]["value"] for event in chunk()["events"]]
    expect(values == [b64(bytes([i]) * 1_000_000) for i in range(5)], True, "the previous values")
    put(m, "k", "next")
    expect(text(chunk()["events"][0]["kv"]["value"]), "next")


def a_broken_websocket_is_refused(folder):
    m = Member(folder).start()
    socket = WebSocket(m, "watch")
    socket.sock.sendall(b"\x81\x02{}")  # not masked
    expect_in("invalid WebSocket frame", socket.next()["error"]["message"])
    socket.expect_close(1002)
    status, _, body = m.http("/v3/watch", headers={"Upgrade": "websocket"})
    expect(status, 501, f"without Connection: Upgrade it is a plain GET: {body}")
    status, line = post(m, "watch", "", {"Upgrade": "websocket", "Connection": "Upgrade"})
    expect(status, 400)
    expect_in("Sec-WebSocket-Key", line["error"]["message"])


def add(tap):
    add_cases(
        tap.case,
        requests_and_responses_of_a_watch_interleave,
        keep_alive_answers_every_request_and_ends,
        a_slow_watcher_misses_nothing,
        a_snapshot_arrives_whole,
        a_bad_first_request_ends_a_stream_with_an_error,
        a_watch_outlasts_text_after_its_request,
        an_endless_request_in_a_stream_is_refused,
        streams_report_that_the_member_stops,
        a_client_that_goes_away_frees_its_watchers,
        a_websocket_carries_a_watch,
        a_websocket_carries_a_large_unary_response,
        a_huge_deletion_is_one_frame,
        a_huge_deletion_is_one_chunk,
        a_broken_websocket_is_refused,
    )
    add_cases(tap.long_case, a_range_beyond_the_budgets_comes_in_fragments,
              a_websocket_gives_its_budget_back, a_watchers_frames_keep_to_the_budget,
              so_does_upstreams_watch)
