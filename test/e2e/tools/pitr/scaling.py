"""Commands on many keys make few reads and requests, and print what they would one by one."""
import json
import os
import random
import re
import select
import subprocess
from pathlib import Path

from auth_api import Api, password_of
from harness import BIN, DEADLINE_S, PATIENCE, Member, Tap, expect, expect_in, until
from keys import fill, snapshot
from tool_runs import member


def reads_of(program: str, *arguments: str) -> int:
    """Returns how many read calls a run makes."""
    with subprocess.Popen([f"{BIN}/{program}", *arguments], stdout=subprocess.DEVNULL) as child:
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        reads = int(re.search(r"syscr: (\d+)", Path(f"/proc/{child.pid}/io").read_text())[1])
    expect(child.returncode, 0)
    return reads


def calls(server: Member, *methods: str) -> int:
    pattern = rf'^grpc_server_started_total{{grpc_method="(?:{"|".join(methods)})".* (\d+)$'
    return sum(map(int, re.findall(pattern, server.http("/metrics")[2], re.M)))


def from_file(server: Member, text: str, *arguments: str) -> tuple[int, str, str]:
    """Unlike a pipe, a file never makes the command wait."""
    path = Path(server.folder, "input")
    path.write_text(text)
    with path.open() as lines:
        done = subprocess.run([f"{BIN}/etcd-ctl", f"--endpoints={server.endpoint}", *PATIENCE,
                               *arguments], stdin=lines, capture_output=True, text=True,
                              timeout=DEADLINE_S, check=False)
    return done.returncode, done.stdout, done.stderr


def leased_lines(leases: list[int]) -> str:
    return "".join(json.dumps({"key": f"k{n}", "value": "", "lease": f"{lease:x}"}) + "\n"
                   for n, lease in enumerate(leases))


def grant(server: Member, count: int) -> None:
    with Api(server) as api:
        for lease in range(1, count + 1):
            api.lease("Grant", (1, 10**6), (2, lease))


def export_reads_no_page_for_a_short_row(folder: str) -> None:
    server = member(folder)
    fill(server, {b"%d" % n: "v" * 50 for n in random.Random(1).sample(range(20_000), 20_000)})
    reads = reads_of("etcd-utl", "export", snapshot(server, f"{folder}/backup.db"))
    expect(reads < 1000, True, f"{reads} reads")


def check_reads_no_page_for_a_lease(folder: str) -> None:
    server = member(folder, "default", "--unsafe-no-fsync")
    grant(server, 6000)
    expect(from_file(server, leased_lines([*range(1, 6001)]), "import")[0], 0)
    reads = reads_of("etcd-utl", "check", snapshot(server, f"{folder}/backup.db"))
    expect(reads < 300, True, f"{reads} reads")


def lines_share_requests(folder: str) -> None:
    server = member(folder)
    fill(server, {b"k%d" % n: f"v{n}" for n in range(0, 2000, 2)})
    before = calls(server, "Range", "Txn")
    expect(from_file(server, "".join(f"k{n}\n" for n in range(2000)), "get", "--lines"),
           (0, "".join(f"k{n}\nv{n}\n" for n in range(0, 2000, 2)), ""))
    made = calls(server, "Range", "Txn") - before
    expect(made < 30, True, f"{made} requests")


def lines_print_as_single_gets(folder: str, *server_flags: str) -> None:
    server = member(folder, "default", *server_flags)
    keys = [f"k{n}" for n in range(8)]
    fill(server, {key.encode(): "old" for key in keys[::2]})
    server.ctl("put", "k2", "new")
    for flags in (["-w=json"], ["-w=fields", "--count-only"], ["--rev=2"], ["--prefix"],
                  ["--keys-only", "--consistency=s"], ["-w=jsonl", "--min-mod-rev=3"]):
        expect(from_file(server, "\n".join(keys), "get", "--lines", *flags),
               (0, "".join(server.ctl("get", key, *flags) for key in keys), ""), str(flags))


def lines_end_at_the_first_failure(folder: str) -> None:
    server = member(folder)
    fill(server, {b"a": "1", b"secret": "2"})
    before, answers = "a\n" * 9, "a\n1\n" * 9
    for line, flags, text in (("absent", ["--must-exist"], "key not found"),
                              ("nul\0" * 200, [], "the key contains NUL")):
        padded = "\n" * 1000 + f"{before}{line}\n spaced\na\n"
        status, out, err = from_file(server, padded, "get", "--lines", *flags)
        expect((status != 0, out, "Warning" in err), (True, answers, False), err)
        expect_in(f"line 1010: {text}", err)
    expect_in("Warning: line 10: white", from_file(server, f"{before} a", "get", "--lines")[2])
    with Api(server) as api:
        api.add_user("alice", (0, "a", ""))
        api.enable()
    status, out, err = from_file(server, f"{before}secret\na\n", "get", "--lines",
                                 f"--user=alice:{password_of('alice')}")
    expect((status, out), (1, answers), err)
    expect_in("line 10: etcdserver: permission denied", err)


def a_line_does_not_wait_for_the_next(folder: str) -> None:
    server = member(folder)
    server.ctl("put", "a", "1")
    with subprocess.Popen([f"{BIN}/etcd-ctl", f"--endpoints={server.endpoint}", *PATIENCE, "get",
                           "--lines"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          bufsize=0) as child:
        for text in (b"a\n" * 20, b"a\n", b"a\n\na", b"\n"):
            child.stdin.write(text)
            seen, wanted = b"", b"a\n1\n" * (20 if len(text) == 40 else 1)
            while len(seen) < len(wanted) and select.select([child.stdout], [], [], DEADLINE_S)[0]:
                seen += child.stdout.read(1000) or b"end of output"
            expect(seen, wanted)


def a_dry_run_requests_each_lease_once(folder: str) -> None:
    server = member(folder)
    grant(server, 10)
    status, out, err = from_file(server, leased_lines([*range(1, 13)] * 100), "import", "--dry-run")
    expect((status, len(out.split())), (1, 1200), err)
    expect_in('200 key(s) would fail, such as key "k10"', err)
    expect(calls(server, "LeaseTimeToLive") <= 13, True, "the first one is requested twice")


def a_dry_run_reads_its_keys_together(folder: str) -> None:
    server = member(folder)
    fill(server, {b"k%d" % n: "v" for n in range(0, 2000, 2)})
    stored, absent = ([f"k{n}" for n in range(first, 2000, 2)] for first in (0, 1))
    lines = "".join(f"k{n}\n" for n in range(2000))
    pairs = "".join(json.dumps({"key": key, "value": ""}) + "\n" for key in lines.split())
    before = calls(server, "Range", "Txn")
    for text, command, status, listed in (
            (lines, ("del", "--lines"), 0, stored),
            (lines + "nul\0\n", ("del", "--lines"), 3, stored),
            (pairs, ("import", "--if-absent"), 0, absent)):
        seen = from_file(server, text, *command, "--dry-run")
        expect((seen[0], seen[1].split()), (status, listed), seen[2])
    made = calls(server, "Range", "Txn") - before
    expect(made < 90, True, f"{made} requests")


def pages_of_a_large_range_are_windows(folder: str) -> None:
    """`get` reads pages when the chunks of a stream are too large. The member logs each request."""
    def windows() -> int:
        return len(re.findall(r'range_end:\\"p/', server.log()))
    server = member(folder, "default", "--log-level=debug")
    keys = sorted(f"p/{n}" for n in range(60_000))
    fill(server, {key.encode(): "" for key in (*keys, "p", "p0")})
    expect(server.ctl("du", "p/"), f"{sum(map(len, keys))}\t60000\tp/\n")
    until(windows, "a request of du for a part of the range")
    paged = ("get", "p/", "--prefix", "--keys-only", "--max-recv-bytes=100000")
    before = windows()
    expect(server.ctl(*paged).split(), keys)
    until(lambda: windows() > before, "such a request of get")
    expect(server.ctl(*paged, "--limit=50001").split(), keys[:50_001])


def add(tap: Tap) -> None:
    for case in (export_reads_no_page_for_a_short_row, lines_share_requests,
                 lines_print_as_single_gets, lines_end_at_the_first_failure,
                 a_line_does_not_wait_for_the_next, a_dry_run_requests_each_lease_once,
                 a_dry_run_reads_its_keys_together,
                 pages_of_a_large_range_are_windows, check_reads_no_page_for_a_lease):
        tap.case("scaling: " + case.__name__.replace("_", " "), case)
    tap.case("scaling: lines print as single gets where transactions are short",
             lines_print_as_single_gets, "--max-txn-ops=2")
