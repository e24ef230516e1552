"""A transaction that waits for pages of the store holds up no client that does not need them."""
import base64
import concurrent.futures
import contextlib
import glob
import json
import random
import signal
import subprocess
from pathlib import Path

import h2
from cluster import Cluster
from emulated import Profile, Volume
from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from page_cache import drop_store
from raw import Raw, message, one, op_delete, op_put, op_txn, txn
from sample import db, flip, noise

KEYS, KEYS_PER_TXN, VALUE_BYTES = 2000, 100, 8000
CRAWLING = Profile(20, 1e6, 50)
READS_TO_NOTICE, READS_TOGETHER = 40, 4
NO_VALUE_IS_X = message((1, 3), (2, 3), (3, "k/"), (7, "x"), (64, "k0"))
SERIALIZABLE, KEYS_ONLY = (7, True), (8, True)  # the latter needs no page of the store
WRITES = message((2, message((1, "mark"))))
READS = message((1, message((1, "small"), SERIALIZABLE)))
CANCELED = 'grpc_server_handled_total{grpc_code="Canceled",grpc_method="%s"'


def fill(raw, value_bytes=VALUE_BYTES):
    for first in range(0, KEYS, KEYS_PER_TXN):
        puts = [message((2, message((1, f"k/{n}"), (2, "v" * value_bytes))))
                for n in range(first, first + KEYS_PER_TXN)]
        expect(raw.txn(success=puts).code, 0)
    raw.put("small", "value")


@contextlib.contextmanager
def on_a_volume(folder, size):
    with Volume(folder) as volume:
        cluster = Cluster(folder, "--io-threads=1", "--store-compression=none", size=size)
        m = cluster[0]
        m.data = f"{volume.path}/data"
        cluster.start()
        with Raw(m.endpoint) as raw:
            fill(raw)
        m.stop()
        yield m.start(), volume


@contextlib.contextmanager
def stalled_in(m, volume, begin):
    """Gives what `begin` returns, once the reads that it has caused wait for the volume."""
    drop_store(m)
    volume.limit(CRAWLING)
    before = volume.counts()
    try:
        begun = begin()
        until(lambda: (volume.counts() - before).reads >= READS_TO_NOTICE, "reads")
        volume.stall()
        yield begun
    finally:
        volume.heal()


def a_txn_waits_aside(folder, size, operation):
    """A sole voter reads the rows before it proposes the txn, and others when they apply it."""
    with on_a_volume(folder, size) as (m, volume):
        with (Raw(m.endpoint) as heavy, Raw(m.endpoint) as bystander,
              concurrent.futures.ThreadPoolExecutor(2) as pool):
            with stalled_in(m, volume,
                            lambda: pool.submit(heavy.txn, [NO_VALUE_IS_X], [operation])) as call:
                asked = pool.submit(bystander.range, "small", b"", SERIALIZABLE, KEYS_ONLY)
                get = asked.result(DEADLINE_S)
                expect((get.code, one(get.body, 4)), (0, 1), "the get beside the txn")
            call.result()
            until(lambda: m.ctl("get", "mark", check=False).returncode == 0, "the txn's end")
        expect(m.ctl("get", "mark", "--keys-only").split(), ["mark"] * (operation is WRITES))


def a_txn_is_abandoned_aside(folder, size, operation):
    """Its client leaves and the member begins to stop while a worker holds the txn."""
    body = txn([NO_VALUE_IS_X], [operation])
    with on_a_volume(folder, size) as (m, volume):
        with stalled_in(m, volume, lambda: h2.ask(m, "KV/Txn", body)) as link, link:
            link.sendall(h2.cancel(1))
            until(lambda: m.metric(CANCELED % "Txn"), "the end of the call")
            m.child.send_signal(signal.SIGTERM)
        expect(m.child.wait(DEADLINE_S), -signal.SIGTERM)
        expect(m.start().insist("get", "mark", "--keys-only").split(), ["mark"] * (size > 1))


def a_watcher_leaves_while_previous_values_are_read(folder):
    create = message((1, message((1, "k/"), (2, "k0"), (6, True))))
    with on_a_volume(folder, 1) as (m, volume), Raw(m.endpoint) as raw:
        with h2.ask(m, "Watch/Watch", create, ends=False) as link:
            until(lambda: m.metric("etcd_debugging_mvcc_watcher_total"), "the watcher")
            with stalled_in(m, volume, lambda: raw.delete("k/", "k0")):
                link.sendall(h2.cancel(1))
                until(lambda: m.metric(CANCELED % "Watch"), "the end of the call")
        expect(m.stop(), -signal.SIGTERM)


def a_watcher_does_not_wait_for_the_previous_values_of_another(folder):
    """Both are on one connection, and the deletion is the earlier event of one revision."""
    creates = {1: message((1, "k/"), (2, "k0"), (6, True)), 3: message((1, "small"))}
    calls = [h2.call("/etcdserverpb.Watch/Watch", message((1, c)), n) for n, c in creates.items()]
    with (on_a_volume(folder, 1) as (m, _), Raw(m.endpoint) as raw,
          h2.connect(m, h2.PREFACE + h2.frame(h2.SETTINGS) + b"".join(calls)) as link,
          link.makefile("rb") as reader):
        streams = (stream for kind, _, stream, _ in h2.frames(reader) if kind == h2.DATA)
        expect({next(streams), next(streams)}, set(creates))
        drop_store(m)
        expect(raw.txn(success=[op_delete("k/10", "k/11"), op_put("small")]).code, 0)
        expect([next(streams), next(streams)], [3, 1], "the order of the responses")


@contextlib.contextmanager
def with_scattered_rows(folder):
    """No two neighbouring keys share a page, and each row lies in a leaf. The volume gets no
    writes, because the WAL is elsewhere and the store does not commit."""
    with Volume(folder) as volume:
        m = Cluster(folder, "--io-threads=1", f"--wal-dir={folder}/wal",
                    "--backend-batch-interval=1h", size=1)[0]
        m.data = f"{volume.path}/data"
        with Raw(m.start().endpoint) as raw:
            for first in range(0, KEYS, KEYS_PER_TXN):
                expect(raw.txn(success=[op_put(f"k/{n * 331 % KEYS:04}", noise(900, n))
                                        for n in range(first, first + KEYS_PER_TXN)]).code, 0)
        m.stop()
        yield m.start(), volume


def waits_of_io_threads(m):
    stats = (Path(task, "stat").read_text() for task in glob.glob(f"/proc/{m.child.pid}/task/*"))
    return sum(int(stat.split()[11]) for stat in stats if stat.split()[1] == "(io)")


def await_reads_together(volume):
    until(lambda: volume.counts().waiting >= READS_TOGETHER, "several reads at once")


def previous_values_of_events_are_read_together_and_aside(folder):
    """Each event is a revision of its own."""
    create, count = message((1, message((1, "k/"), (2, "k0"), (6, True)))), 300
    with (with_scattered_rows(folder) as (m, volume), Raw(m.endpoint) as raw,
          h2.ask(m, "Watch/Watch", create, ends=False)):
        until(lambda: m.metric("etcd_debugging_mvcc_watcher_total"), "the watcher")
        before = waits_of_io_threads(m)
        with stalled_in(m, volume, lambda: [raw.put(f"k/{n:04}", "") for n in range(count)]):
            await_reads_together(volume)
        until(lambda: m.metric("etcd_debugging_mvcc_events_total") == count, "all events")
        expect(waits_of_io_threads(m) - before < count / 20, True, "few waits of the I/O thread")


def previous_values_of_a_deletion_are_read_together(folder):
    request = message((1, "k/"), (2, "k/0300"), (3, True))
    with with_scattered_rows(folder) as (m, volume):
        with stalled_in(m, volume, lambda: h2.ask(m, "KV/DeleteRange", request)) as link, link:
            await_reads_together(volume)


@contextlib.contextmanager
def previous_values(m, prefix):
    """Gives (revision, key, previous value) of each event, which the client prints on demand."""
    def events():
        for line in child.stdout:
            for e in json.loads(line)["Events"] or ():
                key, value = e["kv"]["key"], e.get("prev_kv", {}).get("value", "")
                yield e["kv"]["mod_revision"], base64.b64decode(key), base64.b64decode(value)
    with subprocess.Popen([f"{BIN}/etcd-ctl", "--endpoints", m.endpoint, "watch", "--prefix",
                           prefix, "--prev-kv", "-w", "json"], stdout=subprocess.PIPE) as child:
        try:
            yield events()
        finally:
            child.kill()


def change_keys(raw, pick, values, count):
    """Yields the events of so many revisions, as previous_values() does."""
    for _ in range(count):
        keys = [b"k/%04d" % n for n in pick.sample(range(KEYS), pick.choice((1, 1, 1, 20)))]
        new = {key: b"" if key in values and pick.randrange(8) == 0 else
               pick.randbytes(pick.choice((10, 900, 5000))) for key in keys}
        answer = raw.txn(success=[op_put(k, v) if v else op_delete(k) for k, v in new.items()])
        for key, value in new.items():
            yield answer.header[3], key, values.pop(key, b"")
            if value:
                values[key] = value


def previous_values_are_right_while_the_store_changes(folder):
    """More ranges than there are lanes. Each client reads nothing until a round has ended."""
    prefixes = ["k/", "k/", "k/0", "k/1", *(f"k/0{n}" for n in range(8))]
    m, pick, values = Cluster(folder, "--io-threads=1", size=1)[0].start(), random.Random(1), {}
    with Raw(m.endpoint) as raw, contextlib.ExitStack() as stack:
        seen = list(change_keys(raw, pick, values, 600))[-1][0]
        watchers = [stack.enter_context(previous_values(m, prefix)) for prefix in prefixes]
        until(lambda: m.metric("etcd_debugging_mvcc_watcher_total") == len(prefixes), "watchers")
        for turn in range(6):
            if turn % 2:
                m.ctl("defrag")
            drop_store(m)
            expect(raw.compact(seen).code, 0)
            events = list(change_keys(raw, pick, values, 200))
            drop_store(m)
            for prefix, watcher in zip(prefixes, watchers, strict=True):
                for event in (e for e in events if e[1].startswith(prefix.encode())):
                    expect(next(watcher), event)
            seen = events[-1][0]


def a_probe_finds_a_damaged_row_on_a_worker(folder):
    m = Member(folder, "--store-compression=none").start()
    with Raw(m.endpoint) as raw:
        fill(raw, 10)
        raw.put("k/last", noise(9000, 1))
    m.stop()
    flip(db(m.start()), noise(9000, 1)[:16])
    with Raw(m.endpoint) as raw:
        expect_in("data is corrupt", raw.txn([NO_VALUE_IS_X], [WRITES]).text)
    expect(m.ctl("get", "mark"), "")


def a_sole_voter_probes_a_long_compare_in_short_steps(folder):
    """A sanitized member aborts if one step reads all these rows."""
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        fill(raw, 10)
    m.stop()
    with Raw(m.start().endpoint) as raw:
        answer = raw.txn([NO_VALUE_IS_X], [WRITES])
        expect((answer.code, one(answer.body, 2)), (0, 1))


def kept_leases_are_checked_in_short_steps(folder):
    """A sanitized member aborts if one step reads all these rows."""
    ignore_lease, per_level = (6, True), 50
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        fill(raw, 10)
    m.stop()
    puts = [op_put(f"k/{n}", "new", ignore_lease) for n in range(KEYS)]
    with Raw(m.start().endpoint) as raw:
        nested = [op_txn(success=puts[n:n + per_level]) for n in range(0, KEYS, per_level)]
        expect(raw.txn(success=nested).code, 0)


def long_keys_are_measured_in_short_steps(folder):
    """Even `keys_only` reads the rows of an old revision, since it shows their leases."""
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        for n in range(80):
            raw.put(f"k/{n % 40}" + "x" * 200000, "v")
    m.stop()
    with Raw(m.start().endpoint) as raw:
        answer = raw.range("k/", "k0", (4, 41), KEYS_ONLY)
        expect((answer.code, one(answer.body, 4)), (0, 40))


def register(tap):
    tap.long_case("uncached: long keys are measured in short steps",
                  long_keys_are_measured_in_short_steps)
    tap.long_case("uncached: kept leases are checked in short steps",
                  kept_leases_are_checked_in_short_steps)
    tap.long_case("uncached: a sole voter probes a long compare in short steps",
                  a_sole_voter_probes_a_long_compare_in_short_steps)
    for name, *arguments in (("reads", 1, READS), ("is probed", 1, WRITES),
                             ("is applied", 3, WRITES)):
        tap.long_case(f"uncached: a txn that {name} leaves the I/O thread", a_txn_waits_aside,
                      *arguments)
        tap.long_case(f"uncached: a txn that {name} outlasts its client", a_txn_is_abandoned_aside,
                      *arguments)
    tap.long_case("uncached: a probe finds a damaged row on a worker",
                  a_probe_finds_a_damaged_row_on_a_worker)
    tap.long_case("uncached: a watcher does not wait for the previous values of another",
                  a_watcher_does_not_wait_for_the_previous_values_of_another)
    tap.long_case("uncached: a watcher leaves while previous values are read",
                  a_watcher_leaves_while_previous_values_are_read)
    tap.long_case("uncached: the previous values of events are read together, and aside",
                  previous_values_of_events_are_read_together_and_aside)
    tap.long_case("uncached: the previous values of a deletion are read together",
                  previous_values_of_a_deletion_are_read_together)
    tap.long_case("uncached: previous values are right beside compactions and slow readers",
                  previous_values_are_right_while_the_store_changes)
