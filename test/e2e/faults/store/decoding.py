"""How much a member decompresses, by its own count: only values that it needs, and those once."""

import base64
import contextlib
import struct

import h2
from harness import Member, expect, until
from raw import Raw, all_of, kvs, message, one, op_range, txn
from sample import get_all, metric, noise, put_all, start_compressing, text

DECOMPRESSED = "etcd_mvcc_db_decompressed_bytes_total"
ALL = (1, "/"), (2, "0")
ASCEND, BY_VALUE, KEYS_ONLY = (5, 1), (6, 4), (8, True)
COPIES_MAX, PART = 256, 65536


def stored(folder, pairs, quota=None):
    """Returns a member that reads the pairs from its file; without a quota, all compressed."""
    m = Member(folder, "--io-threads=1", *([f"--quota-backend-bytes={quota}"] if quota else []))
    m = m.start() if quota else start_compressing(m)
    put_all(m, pairs, f"--batch={max(1, min(100, 500000 // max(map(len, pairs.values()))))}")
    m.stop()
    return m.start()


@contextlib.contextmanager
def decompressing(m, least, most=None):
    """Without `most`, allows for the tag and length of each value."""
    before = metric(m, DECOMPRESSED)
    yield
    count = metric(m, DECOMPRESSED) - before
    assert least <= count <= (most or least * 1.005), f"{count} bytes, not {least} to {most}"


def in_turn(links):
    """Reads one frame of each connection after the other. Returns the messages of each."""
    frames = {link: h2.frames(link.makefile("rb")) for link in links}
    data = {link: bytearray() for link in links}
    while frames:
        for link in list(frames):
            kind, flags, _, payload = next(frames[link])
            if kind == h2.DATA and payload:
                data[link] += payload
                room = struct.pack(">I", len(payload))
                link.sendall(b"".join(h2.frame(h2.WINDOW_UPDATE, 0, s, room) for s in (0, 1)))
            elif kind == h2.HEADERS and flags & h2.END_STREAM:
                del frames[link]
                link.close()
    return [list(messages_in(bytes(data[link]))) for link in links]


def messages_in(data):
    while data:
        end = 5 + int.from_bytes(data[1:5], "big")
        yield data[5:end]
        data = data[end:]


def values(response):
    return [one(kv, 5, b"") for kv in all_of(response, 2)]


def concurrent_large_responses_decompress_each_row_once(folder):
    pairs = {"/a": text(1000000), "/b": text(40000), "/c": text(PART), "/d": text(3000)}
    m, everything = stored(folder, pairs), list(pairs.values())
    for method, request, count, shown, unwrap in (
        ("Range", message((1, "/a")), 24, everything[:1], values),
        ("Range", message((1, "/b"), ALL[1]), 2, everything[1:], values),
        ("RangeStream", message(*ALL), 12, everything, lambda r: values(one(r, 1))),
        ("RangeStream", message((1, "/d")), 1, everything[3:], lambda r: values(one(r, 1))),
        ("Txn", txn(success=[op_range("/", "0")]), 2, everything,
         lambda r: values(one(one(r, 3), 1))),
        ("Put", message((1, "/a"), (4, True)), 1, everything[:1], values),
    ):
        with decompressing(m, count * sum(map(len, shown))):
            for responses in in_turn([h2.ask(m, f"KV/{method}", request) for _ in range(count)]):
                assert [v for r in responses for v in unwrap(r)] == shown, method


def stalled_clients_give_up_their_copies_and_cost_others_nothing(folder):
    value, get = text(300000), message((1, "/a"))
    m, stalled = stored(folder, {"/a": value}), []
    for count in (1, COPIES_MAX):
        stalled += [h2.ask(m, "KV/Range", get) for _ in range(count)]
        until(lambda held=stalled: metric(m, DECOMPRESSED) >= len(held) * PART, "all have a part")
    with decompressing(m, len(value)):
        assert values(in_turn([h2.ask(m, "KV/Range", get)])[0][0]) == [value]
    with decompressing(m, len(value)):  # its first part once more
        assert values(in_turn(stalled[:1])[0][0]) == [value]
    for link in stalled:
        link.close()


def what_needs_no_value_decompresses_none(folder):
    m = stored(folder, {f"/{n}": text(5000 + 100000 * n, n) for n in range(3)})
    has_no_lease = message((2, 4), (3, "/1"), (8, 0))
    with Raw(m.endpoint) as raw:
        with decompressing(m, 0):
            m.hash_kv()
            expect(raw.call("/etcdserverpb.Maintenance/Hash").code, 0)
            expect(one(raw.txn([has_no_lease]).body, 2), 1)
            expect(raw.put("/0", "new", (6, True)).code, 0)
        for value, equal, most in ((b"other", 0, 400), (text(205000, 2), 1, 206000 + PART),
                                   (text(205000, 2)[:-1], 0, 206000 + PART)):
            with decompressing(m, 1, most):
                expect(one(raw.txn([message((2, 3), (3, "/2"), (7, value))]).body, 2), equal)


def a_sort_by_value_decompresses_each_row_once_at_most(folder):
    count, size = 400, 8000
    pairs = {
        f"/{common}/{n}": text(size)[:common] + b"%03d" % (n * 37 % count) + text(size)[common:]
        for common in (100, 7000)
        for n in range(count)
    }
    m = stored(folder, pairs)
    with Raw(m.endpoint) as raw:
        for prefix, share in (("/100", 0.06), ("/7000", 1.06)):
            with decompressing(m, 1, share * count * size):
                response = raw.range(prefix + "/", prefix + "0", ASCEND, BY_VALUE, KEYS_ONLY)
            expect([kv[0] for kv in kvs(response.body)],
                   sorted((key for key in pairs if key.startswith(prefix)), key=pairs.get))


def base64_is_compressed_only_beyond_half_the_quota(folder):
    value = base64.b64encode(noise(450000))
    m = stored(folder, {"/a": value, "/b": value, "/c": value}, 3400000)
    put_all(m, {"/d": value})
    m.stop()
    m.start()
    for key, count in (("/a", 0), ("/d", len(value))):
        with decompressing(m, count):
            expect(m.ctl("get", key, "--print-value-only") == value.decode() + "\n", True)


def short_and_long_values_are_compressed_only_beyond_an_eighth_of_the_quota(folder):
    pairs = {"/short": text(900), "/medium": text(20000), "/long": text(40000),
             "/base64": base64.b64encode(noise(9000))}
    m = stored(folder, pairs, 4000000)

    def expect_compressed(*keys):
        with decompressing(m, sum(len(pairs[key]) for key in keys)):
            assert get_all(m) == pairs
    expect_compressed("/medium")
    m.ctl("defrag")
    expect_compressed("/medium")
    put_all(m, {"filler": noise(500000)})
    m.stop()
    m.start().ctl("defrag")
    expect_compressed("/short", "/medium", "/long")


def register(tap):
    for case in (
        concurrent_large_responses_decompress_each_row_once,
        stalled_clients_give_up_their_copies_and_cost_others_nothing,
        what_needs_no_value_decompresses_none,
        a_sort_by_value_decompresses_each_row_once_at_most,
        base64_is_compressed_only_beyond_half_the_quota,
        short_and_long_values_are_compressed_only_beyond_an_eighth_of_the_quota,
    ):
        tap.case("decoding: " + case.__name__.replace("_", " "), case)
