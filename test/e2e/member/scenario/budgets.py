"""Budgets for the allocations, copies and system calls of a put and a get.

Requests go one at a time, so batching plays no part. A busy machine can only add to a count, by
timers and by actors that run out of time, so one short round within the budget is enough.
"""
import os
import pathlib
import re
import struct
import subprocess

from harness import BIN, Member, Skip, expect
from raw import Raw

BUILD = os.environ.get("BUILD", os.path.dirname(BIN))
FLAGS = ("--io-threads=1", "--heartbeat-interval=1000", "--election-timeout=10000",
         "--backend-batch-interval=10s")
ROUNDS_MAX, REQUESTS = 200, 8
SMALL, LARGE = 256, 8000
# (request, bytes of the value): the most of each count, per request
MEMORY = {("put", SMALL): {"heap blocks": 0.5, "pool blocks": 10.5},
          ("get", SMALL): {"heap blocks": 0.5, "pool blocks": 0.5},
          ("put", LARGE): {"heap blocks": 1.7, "copies": 4.9},
          ("get", LARGE): {"heap blocks": 0.5, "copies": 3.5}}
CALLS = {("put", SMALL): {"work": 4.5, "hand-overs": 12},
         ("get", SMALL): {"work": 2.5, "hand-overs": 2.5}}
# Their number depends on which thread runs first. `read` and `write` are those of an eventfd.
HAND_OVERS = {"futex", "epoll_wait", "epoll_pwait", "read", "write"}
# These depend on the machine's clock source, or on time: polls of files and of page faults.
IGNORED = {"clock_gettime", "gettimeofday", "time", "stat", "newfstatat", "statfs", "getrusage"}


def check(member, budgets, counts):
    """`counts` returns the totals so far, by name."""
    def one_round(request, size):
        before = counts()
        for _ in range(REQUESTS):
            expect((raw.put("k", "v" * size) if request == "put" else raw.range("k")).code, 0)
        return {name: (total - before[name]) / REQUESTS for name, total in counts().items()}
    with Raw(member.endpoint) as raw:
        for (request, size), budget in budgets.items():
            for _ in range(ROUNDS_MAX):
                seen = one_round(request, size)
                over = {name: seen[name] for name, most in budget.items() if seen[name] > most}
                if not over:
                    break
            expect(over, {}, f"a {request} of {size} bytes has the budget {budget}")
    expect([name for name, total in counts().items() if total == 0], [], "not counted at all")


def allocations_and_copies(folder):
    def counts():
        heap, pool, copied = struct.unpack("3Q", path.read_bytes())
        return {"heap blocks": heap, "pool blocks": pool / 2, "copies": copied / LARGE}
    path = pathlib.Path(folder, "counts")
    path.write_bytes(bytes(struct.calcsize("3Q")))
    env = {"LD_PRELOAD": f"{BUILD}/test/e2e/member/scenario/counts.so", "COUNTS": str(path)}
    check(Member(folder, *FLAGS, env=env).start(), MEMORY, counts)


def system_calls(folder):
    def counts():
        names = re.findall(r"^\d+ +(\w+)\(", path.read_text(), re.M)
        return {"work": sum(name not in HAND_OVERS | IGNORED for name in names),
                "hand-overs": sum(name in HAND_OVERS for name in names)}
    if subprocess.run(["strace", "-o", "/dev/null", "true"], check=False).returncode != 0:
        raise Skip("strace may not trace")
    path = pathlib.Path(folder, "calls")
    wrap = ("strace", "-Df", "-e", "raw=all", "-o", str(path))
    check(Member(folder, *FLAGS, wrap=wrap).start(), CALLS, counts)


def add(tap):
    tap.case("budgets: allocations and copies of a put and a get", allocations_and_copies)
    tap.case("budgets: system calls of a put and a get", system_calls)
