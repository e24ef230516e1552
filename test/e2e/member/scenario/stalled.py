"""What clients cost that ask for much and read nothing."""
import contextlib
import glob
import hashlib
import http.client
import json
import os
import re
import signal
import socket
import subprocess
import time

from cluster import EARLY_SNAPSHOTS, Cluster
from h2 import DATA, END_STREAM, HEADERS, WINDOW_UPDATE, ask, frame, frames
from harness import BIN, Member, expect, expect_in, until
from lag import outrun
from metrics import samples
from raw import Raw, kvs, message, op_range

MIB = 1 << 20
RST_STREAM = 3


def memory_mib(m):
    with open(f"/proc/{m.child.pid}/status") as status:
        return int(re.search(r"RssAnon:\s+(\d+)", status.read())[1]) / 1024


def filled(folder, count, value_bytes, *flags):
    """With keys below "k", and restarted, so that nothing of the filling is in memory."""
    m = Member(folder).start()
    m.ctl("import", "--null", "--batch", str(min(100, MIB // value_bytes)),
          input="".join(f"k{i:07d}\0{'v' * value_bytes}\0" for i in range(count)))
    m.stop()
    return Member(folder, *flags).start()


def cost_little(m, links, owed_mib, most_mib):
    until(lambda: samples(m)["etcd_network_client_grpc_sent_bytes_total"] >= len(links) * owed_mib * MIB, "all answers are begun")
    expect(memory_mib(m) < most_mib, True, f"{memory_mib(m)} MiB")
    for link in links:
        link.close()


def streams_hold_no_chunks(folder):
    """The chunks would be 300 MiB. Allowed: a part of a row each."""
    m = filled(folder, 30, MIB, "--io-threads", "1")
    links = [ask(m, "KV/RangeStream", message((1, "k"), (2, "l"))) for _ in range(30)]
    cost_little(m, links, 10, 48)
    listing = "".join(f"k{i:07d}\n{'v' * MIB}\n" for i in range(30))
    expect(m.ctl("get", "--prefix", "k") == listing, True, "all chunks")


def a_list_leaves_no_memory_behind(folder):
    """The stalled streams leave holes in the heap, which keeps their pages."""
    m = filled(folder, 1000, 100000, "--io-threads", "1")
    before = memory_mib(m)
    links = [ask(m, "KV/RangeStream", message((1, "k"), (2, "l"))) for _ in range(30)]
    cost_little(m, links, 1, 48)
    expect(m.ctl("get", "--prefix", "k").count("\n"), 2 * 1000)
    until(lambda: memory_mib(m) < before + 3, "the chunks' memory is given back")


def watchers_share_previous_values(folder, fragments):
    m = filled(folder, 1024, 8192, "--io-threads", "1")
    create = message((1, message((1, "k"), (2, "l"), (6, True), (8, fragments))))
    links = [ask(m, "Watch/Watch", create, ends=False) for _ in range(30)]
    until(lambda: samples(m)["etcd_debugging_mvcc_watcher_total"] == len(links), "the watchers")
    m.ctl("del", "--prefix", "k")
    cost_little(m, links, 1, 64)


def at_the_limit_unread_answers_end(folder):
    m = filled(folder, 1024, 8192, "--memory-limit", "64MiB")
    links = [ask(m, "Watch/Watch", message((1, message((1, f"k{i:07d}"), (2, "l"), (6, True)))), ends=False) for i in range(16)]
    until(lambda: samples(m)["etcd_debugging_mvcc_watcher_total"] == len(links), "the watchers")
    m.ctl("del", "--prefix", "k")
    until(lambda: "memory use is well below the limit again" in m.log(), "relief", 60)
    m.ctl("put", "a", "1")
    ended = len(links) - samples(m)["etcd_debugging_mvcc_watcher_total"]
    expect(ended >= len(links) // 2, True, f"{ended} have ended")


def at_the_limit_a_txn_is_given_up(folder):
    m = filled(folder, 100000, 1, "--memory-limit", "64MiB")
    with Raw(m.endpoint) as raw:
        expect(raw.txn(success=[op_range("k", "l")] * 128).text, "etcdserver: memory limit exceeded")


def deleted_files(m):
    names = []
    for fd in glob.glob(f"/proc/{m.child.pid}/fd/*"):
        with contextlib.suppress(FileNotFoundError):
            names.append(os.path.basename(os.readlink(fd)))
    return {name for name in names if name.endswith("(deleted)")}


def the_old_store_goes_with_its_last_reader(folder, repeated):
    m = filled(folder, 20, MIB)
    with ask(m, "Maintenance/Snapshot", b""):
        until(lambda: "sending database snapshot" in m.log(), "a snapshot under way")
        m.ctl("defrag")
        expect("db (deleted)" in deleted_files(m), True)
        if repeated:
            done = m.ctl("--command-timeout=60s", "defrag", check=False)
            if "of a slow client" not in m.log():  # a busy machine may have let it become one
                expect_in("when running backups have ended", done.stderr)
    until(lambda: "db (deleted)" not in deleted_files(m), "the old file is let go")


def read_response(link):
    """Gives the call of `link` all the room that it wants, and returns its message."""
    more = (1 << 30).to_bytes(4, "big")
    link.sendall(frame(WINDOW_UPDATE, 0, 0, more) + frame(WINDOW_UPDATE, 0, 1, more))
    parts = []
    for kind, flags, _, payload in frames(link.makefile("rb")):
        if kind == DATA:
            parts.append(payload)
        if kind == RST_STREAM or (kind == HEADERS and flags & END_STREAM):
            break
    return b"".join(parts)[5:]


def a_defragmentation_passes_an_unread_list(folder):
    m = filled(folder, 2000, 4000, "--store-compression", "none")
    with ask(m, "KV/Range", message((1, "k"), (2, "l"))) as link, Raw(m.endpoint) as raw:
        until(lambda: samples(m)["etcd_network_client_grpc_sent_bytes_total"] > MIB, "the list")
        raw.compact(raw.delete("k", "l").header[3])
        expect(raw.call("/etcdserverpb.Maintenance/Defragment").code, 0)
        expect(samples(m)["etcd_mvcc_db_total_size_in_bytes"] < MIB, True, "the space is free")
        rows = [row[:2] for row in kvs(read_response(link))]
        expect(rows == [(f"k{i:07d}", "v" * 4000) for i in range(2000)], True, f"{len(rows)} rows")


def spool_files(m):
    return [name for name in deleted_files(m) if "db (deleted)" not in name]


def a_defragmentation_passes_lists_beyond_the_memory_for_copies(folder):
    """Of three lists, one is read afterwards, one is given up, and one is left at the stop."""
    m = filled(folder, 3000, 4000, "--store-compression=none", "--memory-limit=64MiB")
    links = [ask(m, "KV/Range", message((1, "k"), (2, "l"))) for _ in range(3)]
    with links[0], links[1], links[2], Raw(m.endpoint) as raw:
        until(lambda: samples(m)["etcd_network_client_grpc_sent_bytes_total"] > 30 * MIB, "lists")
        raw.compact(raw.delete("k", "l").header[3])
        expect(raw.call("/etcdserverpb.Maintenance/Defragment").code, 0)
        expect(samples(m)["etcd_mvcc_db_total_size_in_bytes"] < MIB, True, "the space is free")
        expect(len(spool_files(m)), 3)
        rows = [row[:2] for row in kvs(read_response(links[0]))]
        expect(rows == [(f"k{i:07d}", "v" * 4000) for i in range(3000)], True, f"{len(rows)} rows")
        links[1].close()
        until(lambda: len(spool_files(m)) == 1, "two files are closed")
        expect(m.stop(), -signal.SIGTERM)


def small_rows_are_copied_in_short_steps(folder):
    """A sanitized member aborts if one step reads a whole chunk of these rows."""
    count = 30000
    m = filled(folder, count, 1)
    with ask(m, "KV/Range", message((1, "k"), (2, "l"))) as link, Raw(m.endpoint) as raw:
        until(lambda: samples(m)["etcd_network_client_grpc_sent_bytes_total"] > count, "the list")
        revision = raw.delete("k", "l").header[3]
        expect(raw.call("/etcdserverpb.KV/Compact", message((1, revision), (2, True))).code, 0)
        rows = [row[:2] for row in kvs(read_response(link))]
        expect(rows == [(f"k{i:07d}", "v") for i in range(count)], True, f"{len(rows)} rows")


def small_rows_are_copied_to_files(folder):
    """The lists exceed the memory for copies, and a file's buffer is filled over several turns."""
    count = 30000
    m = filled(folder, count, 1, "--memory-limit=64MiB")
    with contextlib.ExitStack() as stack, Raw(m.endpoint) as raw:
        links = [stack.enter_context(ask(m, "KV/Range", message((1, "k"), (2, "l"))))
                 for _ in range(16)]
        until(lambda: samples(m)["etcd_network_client_grpc_sent_bytes_total"] > 10 * MIB, "lists")
        revision = raw.delete("k", "l").header[3]
        expect(raw.call("/etcdserverpb.KV/Compact", message((1, revision), (2, True))).code, 0)
        expect(len(spool_files(m)) > 0, True, "a list is in a file")
        responses = {read_response(link) for link in links}
    expect(len(responses), 1, "all lists are alike")
    rows = [row[:2] for row in kvs(responses.pop())]
    expect(rows == [(f"k{i:07d}", "v") for i in range(count)], True, f"{len(rows)} rows")


def a_stop_interrupts_copies_to_files(folder):
    """When a worker has written a part of a copy, the completion of its job submits the next."""
    m = filled(folder, 20, MIB, "--memory-limit=64MiB", "--election-timeout=30000")
    with contextlib.ExitStack() as links, Raw(m.endpoint) as raw:
        for _ in range(6):
            link = links.enter_context(ask(m, "KV/Range", message((1, "k"), (2, "l"))))
            next(kind for kind, *_ in frames(link.makefile("rb")) if kind == DATA)
        revision = raw.delete("k", "l").header[3]
        links.enter_context(ask(m, "KV/Compact", message((1, revision), (2, True))))
        until(lambda: spool_files(m), "a copy", pause_s=0.001)
        m.child.send_signal(signal.SIGINT)
        expect(m.stop() in (-signal.SIGINT, -signal.SIGTERM), True, m.log()[-3000:])
    expect("have not finished" in m.log(), False, m.log()[-3000:])
    expect(m.start().ctl("get", "--prefix", "k"), "")


SLOW_S = 65  # after which a member takes any client that has read nothing for slow


def unread_json_list(m, limit):
    """As urllib and nginx do, it asks for the connection to be closed after the response."""
    link = http.client.HTTPConnection("127.0.0.1", m.port, timeout=60)
    link.connect()
    link.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    link.request("POST", "/v3/kv/range", json.dumps({"key": "aw==", "range_end": "bA==",
                                                     "limit": limit}), {"Connection": "close"})
    return link.getresponse()


@contextlib.contextmanager
def paused_backup(m):
    """Its reader pauses during the block, and must get the whole file afterwards."""
    save = [f"{BIN}/etcd-ctl", f"--endpoints={m.endpoint}", "snapshot", "save", "-"]
    with subprocess.Popen(save, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as backup:
        first = backup.stdout.read(MIB)
        yield
        file = first + backup.stdout.read()
    expect((backup.returncode, hashlib.sha256(file[:-32]).digest()), (0, file[-32:]))


def paused_readers_lose_nothing(folder):
    """Some of the lists end just beyond what the socket takes."""
    m = filled(folder, 3000, 10000)
    lists = {limit: unread_json_list(m, limit) for limit in (*range(100, 400, 10), 3000)}
    with paused_backup(m):
        with Raw(m.endpoint) as raw:
            raw.compact(raw.delete("k", "l").header[3])
        time.sleep(SLOW_S + 10)
        m.ctl("defrag")
    for limit, response in lists.items():
        expect(len(json.load(response)["kvs"]), limit)


def a_paused_backup_outlasts_its_store(folder):
    """The leader's snapshot replaces the store, and two defragmentations follow."""
    cluster = Cluster(folder, *EARLY_SNAPSHOTS, proxied=True).start()
    m, other = cluster.followers()
    for n in range(24):
        m.insist("put", f"k{n}", input="v" * MIB)
    with paused_backup(m):
        other.insist("del", "--prefix", "k")
        time.sleep(SLOW_S)
        logged = len(m.log())
        cluster.isolate(m)
        other.insist("put", "a", "new")
        outrun(cluster.others(m))
        cluster.network.reset(m)
        cluster.heal()
        expect(m.insist("get", "a"), "a\nnew\n")
        expect_in("opened snapshot backend", m.log()[logged:])
        m.ctl("defrag")
        m.ctl("defrag")
        expect("db (deleted)" in deleted_files(m), True)
    until(lambda: "db (deleted)" not in deleted_files(m), "the old files are closed")


def absent_readers_stop_nothing(folder):
    """Each member has downloads of a snapshot whose clients never return."""
    def member(name, downloads, *flags):
        os.mkdir(f"{folder}/{name}")
        m = filled(f"{folder}/{name}", 4, MIB, "--store-compression=none", *flags)
        links.extend(ask(m, "Maintenance/Snapshot", b"") for _ in range(downloads))
        until(lambda: m.log().count("sending database snapshot") == downloads, "the downloads")
        return m

    def overwrite(m, mib):
        with Raw(m.endpoint) as raw:
            for _ in range(mib):
                expect(raw.compact(raw.put("k", bytes(MIB)).header[3], physical=True).code, 0)

    links, quota = [], f"--quota-backend-bytes={64 * MIB}"
    crowded, mapped = member("crowded", 32), member("mapped", 1, quota)
    time.sleep(SLOW_S)
    crowded.ctl("snapshot", "save", f"{folder}/backup")
    crowded.ctl("defrag")
    expect(crowded.log().count("of a slow client") <= 1, True, crowded.log()[-3000:])
    crowded.ctl("defrag")
    expect_in("its snapshot blocks a defragmentation", crowded.log())
    overwrite(mapped, 230)
    expect_in("keeps the store's map from growing", mapped.log())


def add(tap):
    tap.long_case("stalled: paused readers lose nothing", paused_readers_lose_nothing)
    tap.long_case("stalled: a paused backup outlasts its store", a_paused_backup_outlasts_its_store)
    tap.long_case("stalled: absent readers stop nothing", absent_readers_stop_nothing)
    tap.long_case("stalled: small rows are copied in short steps",
                  small_rows_are_copied_in_short_steps)
    tap.long_case("stalled: small rows are copied to files", small_rows_are_copied_to_files)
    tap.case("stalled: a stop interrupts copies to files", a_stop_interrupts_copies_to_files)
    tap.case("stalled: a defragmentation passes lists beyond the memory for copies",
             a_defragmentation_passes_lists_beyond_the_memory_for_copies)
    tap.case("stalled: a defragmentation passes an unread list, which stays whole",
             a_defragmentation_passes_an_unread_list)
    tap.case("stalled: RangeStreams hold no chunks", streams_hold_no_chunks)
    tap.long_case("stalled: a list leaves no memory behind", a_list_leaves_no_memory_behind)
    tap.case("stalled: watchers share previous values", watchers_share_previous_values, False)
    tap.case("stalled: watchers share fragments", watchers_share_previous_values, True)
    tap.long_case("stalled: at the memory limit unread answers end",
                  at_the_limit_unread_answers_end)
    tap.case("stalled: at the memory limit a txn of many lists is given up", at_the_limit_a_txn_is_given_up)
    tap.case("stalled: the old store goes with its last reader, on an idle member",
             the_old_store_goes_with_its_last_reader, False)
    tap.case("stalled: the old store goes with its last reader, after a refused defragmentation",
             the_old_store_goes_with_its_last_reader, True)
