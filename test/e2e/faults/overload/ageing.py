"""Memory follows the data, with the threads of 64 cores: what work has needed goes back."""
import json
import random
import re
import socket
from contextlib import ExitStack
from pathlib import Path

from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster
from h2 import DATA, ask, frames
from harness import Member, expect, until
from kit import MIB, flood, noise
from memory import OK, in_cgroup, resize
from raw import KV, Raw, message, op_delete

IN_USE = "etcd_server_memory_in_use_bytes"


def start(folder, *flags):
    return Member(folder, "--unsafe-no-fsync", *flags).start()


def resident(m):
    status = Path(f"/proc/{m.child.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) << 10


def settles(m, most):
    try:
        until(lambda: resident(m) <= most, f"at most {most // MIB} MiB", pause_s=0.1)
    except AssertionError as error:
        raise AssertionError(f"{error}; it has {resident(m) // MIB}") from None


def fill(m, keys):
    m.ctl("import", "--null", input="".join(f"{key}\0v\0" for key in keys))


def sorted_lists_leave_nothing(folder):
    m = start(folder)
    fill(m, (f"k{n:06}" for n in range(100000)))
    m.stop()
    fresh = resident(m.start())
    by_modify = message((1, "k"), (2, "l"), (5, 1), (6, 3), (8, 1))
    for _ in range(10):  # each connection goes to the next thread
        load = flood(m, KV + "Range", by_modify, "-n1")
        until(lambda load=load: "1 succeeded" in load.output(), "the end of a list")
    settles(m, fresh + 16 * MIB)


def arenas(m):
    """glibc begins the memory of each further arena at a multiple of 64 MiB."""
    maps = Path(f"/proc/{m.child.pid}/maps").read_text()
    return 1 + len(re.findall(r"^\w+[048c]000000-\w+ rw-p 0+ 00:00 0 *$", maps, re.M))


def threads_share_a_few_arenas(folder):
    m = start(folder, "--io-threads=16")  # a CPU quota would leave fewer threads
    assert arenas(m) < 8, f"{arenas(m)} arenas"
    m.stop()
    m.env["MALLOC_ARENA_MAX"] = "16"
    m.start()
    until(lambda: arenas(m) >= 16, "as many arenas as the operator allows")


def idle_threads_keep_no_request(folder):
    m = Cluster(folder, "--unsafe-no-fsync", size=1).start()[0]
    used = m.metric(IN_USE)
    for _ in range(8):  # each connection goes to the next thread
        with Raw(m.endpoint) as raw:
            expect(raw.txn(success=[op_delete("k" * 900000)]).code, 0)
    until(lambda: m.metric(IN_USE) < used + 4 * MIB, "the buffers are freed", pause_s=0.5)


def idle_json_watchers_keep_no_event(folder):
    m = start(folder)
    body = json.dumps({"create_request": {"key": "YQ=="}})
    with ExitStack() as stack:
        readers = []
        for _ in range(40):
            link = stack.enter_context(socket.create_connection(("127.0.0.1", m.port), timeout=60))
            link.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: test\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
            readers.append(stack.enter_context(link.makefile("rb")))
            next(line for line in readers[-1] if b"created" in line)
        m.ctl("put", "a", input="v" * 1000000)
        for reader in readers:
            next(line for line in reader if line.endswith(b"}]}}\n"))
        settles(m, 28 * MIB)


def the_index_gives_its_holes_back(folder, every=4, most=48 * MIB):
    """It starts above the limit, and has a watcher. One key of `every` stays.

    A start with a quarter of the keys takes 26 MiB, so the rule of doc/decisions/load.md allows
    48 MiB. Large ranges are served again below 54 MiB.
    """
    m = Member(folder, "--unsafe-no-fsync", "--memory-limit=auto",
               wrap=in_cgroup(folder, "max")).start()
    keys = [f"{n:06}{'k' * 900}" for n in range(68000)]
    fill(m, random.Random(1).sample(keys, len(keys)))
    watch = message((1, message((1, "last"))))
    with Raw(m.endpoint) as raw, ask(m, "Watch/Watch", watch, ends=False) as link:
        messages = (data for kind, _, _, data in frames(link.makefile("rb")) if kind == DATA)
        next(messages)
        for first in range(0, len(keys), 100 * every):
            raw.txn(success=[op_delete(f"{n + 1:06}", f"{n + every:06}")
                             for n in range(first, first + 100 * every, every)])
        revision = raw.put("first").header[3]
        resize(folder, 64 * MIB)
        until(lambda: "has reached the limit" in m.log(), "the limit", pause_s=0.1)
        raw.compact(revision, physical=True)
        # A put would prove nothing, since the first after a compaction is served at the limit too.
        until(lambda: "accepting all requests" in m.log(), "the end of the refusals", pause_s=0.1)
        expect(raw.put("last", "event").status, OK)
        next(data for data in messages if b"event" in data)
        expect(m.ctl("get", "0", "a", "--keys-only").split() == keys[::every], True, "the keys")
        m.ctl("defrag")
        settles(m, most)


def send_a_snapshot(m):
    """A new leader has no entries on their way to the old one."""
    cluster, before = m.cluster, m.log().count("applied snapshot")

    def has_got_one():
        cluster.make_leader(m)
        cluster.isolate(m)
        leader = cluster.leader(among=cluster.others(m))
        for _ in range(SNAPSHOT_LAG):
            leader.insist("put", "z", "v")
        cluster.heal()
        m.insist("get", "z")
        return m.log().count("applied snapshot") > before

    until(has_got_one, f"{m} gets a snapshot", deadline_s=180)


def a_replaced_store_leaves_memory(folder, replace):
    """LMDB keeps the pages of a large deletion, and the members have nothing else to free.
    Each is tried, since glibc returns pages by itself that happen to lie at the top of an arena."""
    cluster = Cluster(folder, "--unsafe-no-fsync", "--memory-limit=auto", *EARLY_SNAPSHOTS,
                      "--election-timeout=3000", proxied=True)
    for m in cluster:
        m.wrap = in_cgroup(folder, "max")
    leader = cluster.start().leader()
    fill(leader, (f"k{n:0900}" for n in range(30000)))
    leader.ctl("del", "k", "l", "--command-timeout=60s")
    with Raw(leader.endpoint) as raw:
        raw.compact(raw.put("z").header[3], physical=True)
    until(lambda: all(m.metric(IN_USE) < 8 * MIB for m in cluster), "free buffers", pause_s=0.5)
    resize(folder, 1024 * MIB)  # the job that trims the heap notices this
    until(lambda: all("limit has changed" in m.log() for m in cluster), "a trim", pause_s=0.1)
    for m in cluster:
        replace(m)
        settles(m, 20 * MIB)


def old_entries_and_events_leave_memory(folder):
    leader = Cluster(folder, "--unsafe-no-fsync", size=2).start().leader()
    value = noise(MIB // 2).hex()
    with ask(leader, "Watch/Watch", message((1, message((1, "a")))), ends=False) as link:
        next(kind for kind, *_ in frames(link.makefile("rb")) if kind == DATA)
        for _ in range(12):
            leader.insist("put", "b", input=value)
        for m in leader.cluster:
            until(lambda m=m: m.metric(IN_USE) < 10 * MIB,
                  f"{m} has freed them", pause_s=0.5)


def compressed_lists_share_one_budget(folder):
    m = start(folder, "--memory-limit=64MiB")
    values = noise(10 * MIB).hex()
    m.ctl("import", "--null", input="".join(f"k{n}\0{values[n << 16:(n + 1) << 16]}\0"
                                              for n in range(320)))
    m.stop()
    m.start()
    load = flood(m, KV + "Range", message((1, "k"), (2, "l")), "-n8", "-c8", "-H",
                 "grpc-encoding: gzip", "-H", "grpc-accept-encoding: gzip")
    peak = 0

    def is_over():
        nonlocal peak
        peak = max(peak, resident(m))
        return "8 done" in load.output()

    until(is_over, "the end of the lists")
    assert peak <= 48 * MIB, f"a peak of {peak // MIB} MiB"
    assert int(re.search(r"\((\d+)\) data", load.output())[1]) > 8 * 10 * MIB, load.output()


def threads_share_a_large_deletion(folder, prev_kv, split=False):
    """Eight watchers leave their responses unread. Each has 8 MB, or 16 with previous values."""
    m = start(folder, "--memory-limit=256MiB", "--io-threads=8")
    fill(m, (f"k{n:0400}" for n in range(20000)))
    starts = ["k" if prev_kv else f"k{n:0400}" for n in range(8)]
    watches = [message((1, message((1, key), (2, "l"), (6, prev_kv)))) for key in starts]
    with ExitStack() as stack:
        links = [stack.enter_context(ask(m, "Watch/Watch", w, ends=False)) for w in watches]
        streams = [(data for kind, _, _, data in frames(link.makefile("rb")) if kind == DATA)
                   for link in links]
        for stream in streams:
            next(stream)
        if split:
            middle = f"k{10000:0400}"
            m.ctl("txn", "--command-timeout=60s",
                  input=f"\ndel k {middle}\nput z 1\ndel {middle} l\n\n\n")
        else:
            expect(m.ctl("del", "k", "l", "--command-timeout=60s").split(), ["20000"])
        for stream in streams:
            assert int.from_bytes(next(stream)[1:5], "big") > 8000000 * (1 + prev_kv)
        settles(m, 60 * MIB)


def watchers_of_a_small_part_keep_only_that(folder):
    """Two threads each watch 2 MB of a deletion of 20, and their clients do not read."""
    m = Cluster(folder, "--unsafe-no-fsync", "--io-threads=8", size=1).start()[0]
    fill(m, (f"k{n % 10}{n:01000}" for n in range(20000)))
    watch = message((1, message((1, "k3"), (2, "k4"))))
    with ExitStack() as stack:
        links = [stack.enter_context(ask(m, "Watch/Watch", watch, ends=False)) for _ in range(2)]
        streams = [(data for kind, _, _, data in frames(link.makefile("rb")) if kind == DATA)
                   for link in links]
        for stream in streams:
            next(stream)
        m.ctl("del", "k", "l", "--command-timeout=60s")
        for stream in streams:
            assert int.from_bytes(next(stream)[1:5], "big") > 2000000
        with Raw(m.endpoint) as raw:
            raw.compact(raw.put("z").header[3], physical=True)
        until(lambda: m.metric(IN_USE) < 20 * MIB, "the other events are freed", pause_s=0.2)


def only_equal_deletions_are_shared(folder):
    """The watchers' first and last events are the same, but not those between."""
    m = start(folder, "--io-threads=1")
    fill(m, (f"key-{c}" for c in "abcde"))
    wanted = {"bd": b"bbcc", "ad": b"bbaacc", "be": b"bbddcc", "af": b"bbaaeeddcc"}
    with ExitStack() as stack:
        streams = []
        for key, end in wanted:
            watch = message((1, message((1, f"key-{key}"), (2, f"key-{end}"), (6, 1))))
            link = stack.enter_context(ask(m, "Watch/Watch", watch, ends=False))
            streams.append(data for kind, _, _, data in frames(link.makefile("rb")) if kind == DATA)
            next(streams[-1])
        m.ctl("txn", input="\n" + "".join(f"del key-{c}\n" for c in "baedc") + "\n\n")
        expect([b"".join(re.findall(b"key-(.)", next(s))) for s in streams], list(wanted.values()))


def register(tap):
    for run in (sorted_lists_leave_nothing, threads_share_a_few_arenas,
                idle_threads_keep_no_request, idle_json_watchers_keep_no_event,
                the_index_gives_its_holes_back, old_entries_and_events_leave_memory,
                compressed_lists_share_one_budget, only_equal_deletions_are_shared,
                watchers_of_a_small_part_keep_only_that):
        tap.case("ageing: " + run.__name__.replace("_", " "), run)
    for prev_kv, more in enumerate(("", " with its previous values")):
        tap.case(f"ageing: threads share a large deletion{more}", threads_share_a_large_deletion,
                 prev_kv)
    tap.case("ageing: threads share a large deletion around another key's event",
             threads_share_a_large_deletion, 1, True)
    tap.long_case("ageing: the index gives back the holes of 19 keys in 20",
                  the_index_gives_its_holes_back, 20, 20 * MIB)
    for cause, replace in (("defragmentation", lambda m: m.ctl("defrag")),
                           ("snapshot", send_a_snapshot)):
        tap.long_case(f"ageing: a store that a {cause} replaces leaves memory",
                      a_replaced_store_leaves_memory, replace)
