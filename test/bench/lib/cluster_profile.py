"""Where the CPU time of a replicated put goes on our leader and on a follower, beside the floor.

perf gives the shares. The total comes from a run without it, because sampling has a cost.
"""
import collections
import glob
import os
import socket
import subprocess
import time

from lib.bare import nghttpd
from lib.server import BUILD, Fault, cpu_seconds, tool

WIDE = "--conns 100 --inflight 10"
ENTRY_BYTES = 310  # of a put with a key of 8 bytes and a value of 256
PARTS = {"HTTP/2 and gRPC": "libnghttp2 grpc",
         "decoding, checks and responses": "rpc pb libprotobuf-c gen",
         "raft and the peer protocol": "raft node peer http1 libhttp_parser libllhttp",
         "applying": "apply mvcc watch lease",
         "WAL and store": "wal storage backend liblmdb",
         "kernel: disk": "kernel:wal kernel:store kernel:worker",
         "kernel: network and scheduling": "kernel:io kernel:peer"}
REST = "allocation, copying and event loops"


def modules_by_symbol():
    objects = glob.glob(f"{BUILD}/libcore/**/*.o", recursive=True) + glob.glob(f"{BUILD}/gen/*.o")
    rows = subprocess.check_output(["nm", "-AP", "--defined-only", *objects], text=True)
    return {symbol: os.path.relpath(path, BUILD).removeprefix("libcore/").split("/")[0]
            for path, symbol, *_ in map(str.split, rows.splitlines())}


def shares(path, modules, parts=PARTS):
    """Returns the share of each part in a recording."""
    part_of = {name: part for part, names in parts.items() for name in names.split()}
    samples = subprocess.check_output(
        ["perf", "script", "-i", path, "-F", "comm,ip,sym,dso"], text=True).splitlines()
    counts = collections.Counter()
    for thread, _, symbol, *_, place in map(str.split, samples):
        library = os.path.basename(place.strip("()")).split(".")[0]
        name = f"kernel:{thread}" if "kernel" in place else (
            modules.get(symbol) if library == "etcd-server" else library)
        counts[part_of.get(name, REST)] += 1 / len(samples)
    return counts


def record(member, folder):
    """Returns a running perf, which ends with its standard input, and its file."""
    path = os.path.join(folder, f"{member.name}.perf")
    perf = subprocess.Popen(["perf", "record", "-qN", "-F", "2000", "-p", str(member.pid), "-o",
                             path, "sh", "-c", "echo; cat"],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    if not perf.stdout.readline():
        raise Fault("perf cannot record; see kernel.perf_event_paranoid")
    return perf, path


def cpu_us(work, times):
    before = time.process_time()
    for _ in range(times):
        work()
    return (time.process_time() - before) * 1e6 / times


def floor(folder, batch, count):
    """Returns the CPU per put of what no server can avoid, for puts that come `batch` at a time."""
    with nghttpd(folder) as (child, port):
        subprocess.run([tool("load"), *f"--op http --path /file {WIDE}".split(), "--port",
                        str(port), "--count", str(count)], stdout=subprocess.DEVNULL, check=True)
        http2 = cpu_seconds(child.pid) * 1e6 / count
    entries, times = bytes(batch * ENTRY_BYTES), max(count // batch, 10)
    with open(os.path.join(folder, "floor"), "wb", buffering=0) as log:
        os.posix_fallocate(log.fileno(), 0, len(entries) * times)
        sync = cpu_us(lambda: (log.write(entries), os.fdatasync(log.fileno())), times)
    with socket.create_server(("127.0.0.1", 0)) as listener, \
            socket.create_connection(listener.getsockname()) as a, listener.accept()[0] as b:
        def exchange():
            left = memoryview(entries)
            while left:
                sent = a.send(left, socket.MSG_DONTWAIT)
                left = left[len(b.recv(sent, socket.MSG_WAITALL)):]
            a.recv(b.send(b"ack"))
        a.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        loopback = cpu_us(exchange, times)
    return {"a bare HTTP/2 server": http2, "a write and a sync per batch": sync / batch,
            "a batch over loopback, both ends": loopback / batch}


def measure(bench, figures):
    if bench.side != "ours":
        return
    group, count, modules = bench.group(3), bench.scaled(300000), modules_by_symbol()
    roles = {role: group.find(role) for role in ("leader", "follower")}
    before = {role: cpu_seconds(member.pid) for role, member in roles.items()}
    roles["leader"].load(f"--op put {WIDE}", count)
    totals = {role: (cpu_seconds(m.pid) - before[role]) * 1e6 / count for role, m in roles.items()}
    syncs = roles["leader"].numbers()["etcd_disk_wal_fsync_duration_seconds_count"]
    recordings = {role: record(member, group.folder) for role, member in roles.items()}
    roles["leader"].load(f"--op put {WIDE}", count)
    for role, (perf, path) in recordings.items():
        perf.communicate()
        its = shares(path, modules)
        for part in (*PARTS, REST):
            figures.add(part, role, "ours", its[part] * totals[role])
        figures.add("total", role, "ours", totals[role])
    batch = max(round(count / syncs), 1)
    figures.add("puts per sync", "leader", "ours", batch)
    for part, cpu in floor(group.folder, batch, count).items():
        figures.add(f"floor: {part}", "leader", "ours", cpu)


def show(figures):
    print("\n| CPU per put, us | leader | follower |\n|---|---|---|")
    for row in figures.values:
        cells = (figures.middle(row, role, "ours") for role in ("leader", "follower"))
        print(f"| {row} | " + " | ".join("" if c is None else f"{c:.2f}" for c in cells) + " |")
