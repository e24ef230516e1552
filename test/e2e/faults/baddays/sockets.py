"""Few descriptors, unusual HTTP/2 clients, and log output that nobody reads."""

import contextlib
import glob
import json
import os
import resource
import subprocess

from disks import logged
from h2 import DATA, HEADERS, PREFACE, SETTINGS, connect, frame, header
from harness import RUNNING, Member, expect, expect_in, until
from raw import KV, Raw, message
from threads import io_threads

PING, WINDOW_UPDATE = 6, 8
END_STREAM = ACK = 1
PADDED = 8


def idle_connections_leave_descriptors_for_files(folder, threads, limit):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    flags = ("--io-threads", str(threads), "--snapshot-count", "20")
    member = Member(folder, *flags, wrap=("prlimit", f"--nofile={limit}")).start()
    with Raw(member.endpoint) as raw, contextlib.ExitStack() as idle:
        raw.put("a", "b")
        for _ in range(limit):
            idle.enter_context(connect(member, PREFACE + frame(SETTINGS)))
        line = until(lambda: logged(member, "refusing new connections"), "the refusal is logged")
        expect(line[0]["file-descriptor-limit"], limit)
        for i in range(48):
            expect(raw.put("a", bytes([i]) * 1400000).status, (0, ""))
        expect(raw.call("/etcdserverpb.Maintenance/Defragment").status, (0, ""))
        until(lambda: len(glob.glob(member.data + "/member/wal/*.wal")) == 2, "a rotation")
    expect("too many open files" in member.log().lower(), False)
    expect(member.ctl("put", "a", "b"), "OK\n")


def a_limit_that_is_too_low_is_named(folder):
    member = Member(folder, "--io-threads", "1").start()
    needed = len(os.listdir(f"/proc/{member.child.pid}/fd"))
    member.stop()
    member.wrap = ["prlimit", f"--nofile={needed + 4}"]
    code, log = member.fails()
    expect(code, 1)
    expect_in(f"the limit of open files is {needed + 4}, but at least", log)


def a_start_that_runs_out_of_descriptors_anywhere_exits_cleanly(folder):
    member = Member(folder, "--io-threads=1", "--unsafe-no-fsync")
    for limit in range(12, 36):
        member.wrap = ["prlimit", f"--nofile={limit}"]
        status, log = member.fails()
        expect(status, 1, f"with {limit} descriptors: {log[-1000:]}")
    member.wrap = []
    member.start().ctl("put", "a", "b")


def threads_follow_the_affinity_mask(folder):
    cpu = str(min(os.sched_getaffinity(0)))
    expect(io_threads(Member(folder, wrap=("taskset", "-c", cpu)).start()), 1)


def threads_are_at_most_eight_by_default(folder):
    source = ("int sched_getaffinity(int p, long n, long *set) {"  # 4,096 possible processors
              "if (n < 512) return -1; set[0] = -1; return 0; }")
    build = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", folder + "/cpus.so"]
    subprocess.run(build, input=source, text=True, check=True)
    plain = Member(folder).start()
    usual = io_threads(plain)  # a CPU quota may allow only one
    plain.stop()
    count = io_threads(Member(folder, env={"LD_PRELOAD": folder + "/cpus.so"}).start())
    expect(min(2, usual) <= count <= 8, True, f"{count} threads for 64 processors")


def read_frame(stream):
    head = stream.read(9)
    expect(len(head), 9, "the connection stays open")
    body = stream.read(int.from_bytes(head[:3], "big"))
    return head[3], head[4], int.from_bytes(head[5:], "big"), body


def a_large_request_with_padding_is_served(folder, size):
    """The client sends only whole frames, and only when both windows allow it."""
    member = Member(folder).start()
    request = message((1, "padded"), (2, "v" * size))
    rest = b"\0" + len(request).to_bytes(4, "big") + request
    fields = {":method": "POST", ":scheme": "http", ":path": KV + "Put", "te": "trailers"}
    fields["content-type"] = "application/grpc"
    head = frame(HEADERS, 4, 1, b"".join(header(*field) for field in fields.items()))
    windows = [65535, 65535]
    with connect(member, PREFACE + frame(SETTINGS) + head) as s, s.makefile("rb") as stream:
        while rest:
            body = b"\xff" + rest[:1000] + bytes(255)
            while min(windows) < len(body):
                kind, _, number, payload = read_frame(stream)
                if kind == WINDOW_UPDATE:
                    windows[number] += int.from_bytes(payload, "big")
            rest = rest[1000:]
            s.sendall(frame(DATA, PADDED if rest else PADDED | END_STREAM, 1, body))
            windows = [window - len(body) for window in windows]
        until(lambda: read_frame(stream)[0] == DATA, "the response")
    expect(member.ctl("get", "padded", "--print-value-only"), "v" * size + "\n")


def a_keepalive_timeout_of_zero_is_off(folder):
    """A second member with a timeout shows that the interval has passed."""
    interval = ("--grpc-keepalive-interval", "100ms")
    os.mkdir(folder + "/on")
    off = Member(folder, *interval, "--grpc-keepalive-timeout", "0").start()
    on = Member(folder + "/on", *interval, "--grpc-keepalive-timeout", "400ms").start()
    hello = PREFACE + frame(SETTINGS)
    with connect(off, hello) as kept, connect(on, hello) as closed, kept.makefile("rb") as stream:
        until(lambda: closed.recv(65536) == b"", "the other member closes its connection")
        kept.sendall(frame(PING, payload=b"12345678"))
        until(lambda: read_frame(stream)[:2] == (PING, ACK), "the connection still works")


def flood_the_log(member):
    """Every request counts as slow and is logged with its key."""
    member.child = subprocess.Popen(member.command(), stderr=subprocess.PIPE)
    RUNNING.append(member)
    until(lambda: b"ready to serve" in member.child.stderr.readline(), "a member that serves")
    with Raw(member.endpoint) as raw:
        for i in range(500):
            expect(raw.put(f"{i}{'k' * 3000}", "v").status, (0, ""))


# Only at level debug does every slow request get its lines.
SLOW = ("--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns", "--log-level=debug")


def a_log_pipe_that_nobody_reads_stops_nothing(folder):
    member = Member(folder, *SLOW)
    flood_the_log(member)
    expect(member.stop(), -15)


def dropped_log_lines_are_counted(folder):
    member = Member(folder, *SLOW)
    flood_the_log(member)
    lines = []

    def read_until(part):
        while not lines or part not in str(lines[-1]):
            lines.append(json.loads(member.child.stderr.readline()))

    read_until("dropped log lines")
    member.ctl("put", "the last request", "v")
    read_until("the last request")
    dropped = sum(line["count"] for line in lines if line["msg"].startswith("dropped log lines"))
    written = sum("k" * 100 in str(line) for line in lines)
    expect(dropped > 0, True)
    expect(1500 <= written + dropped < 1520, True, f"{written} written, {dropped} dropped")


CASES = [
    (idle_connections_leave_descriptors_for_files, 48, 1024),
    a_limit_that_is_too_low_is_named,
    a_start_that_runs_out_of_descriptors_anywhere_exits_cleanly,
    threads_follow_the_affinity_mask,
    threads_are_at_most_eight_by_default,
    (a_large_request_with_padding_is_served, 1000000),
    (a_large_request_with_padding_is_served, 65000),
    a_keepalive_timeout_of_zero_is_off,
    a_log_pipe_that_nobody_reads_stops_nothing,
    dropped_log_lines_are_counted,
]
LONG = [
    (idle_connections_leave_descriptors_for_files, threads, limit)
    for threads, limit in ((1, 64), (2, 128), (8, 160), (16, 256), (64, 512), (64, 2048))
]
