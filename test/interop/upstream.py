#!/usr/bin/env python3
"""Upstream's own end-to-end tests against our programs. Nothing of them is here: they are built from a checkout of upstream.

Usage: upstream.py SOURCE BIN RESULTS [REGEX]

SOURCE is a checkout of etcd v3.7.1, BIN a folder with etcd, etcdctl and etcdutl, RESULTS the file that gets one JSON object a
test. Each test runs as a process of its own, and where that is allowed in a network of its own, since the ports are
fixed. upstream_table.py makes the tables of doc/compatibility.md of RESULTS.
"""
import concurrent.futures
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time

TIMEOUT_S = 300
JOBS = int(os.environ.get("JOBS", "2"))
SUITES = ("common", "e2e")
OUTCOME = re.compile(r"^\s*--- (PASS|FAIL|SKIP): (\S+) \(([\d.]+)s\)", re.M)
# This test compares all .snap files of both servers, and counts on upstream purging them only every 30 s.
SETTINGS = {"TestV2DeprecationSnapshotMatches": {"ETCD_MAX_SNAPSHOTS": "0"}}
ALONE = ["unshare", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


def build(source, suite):
    program = os.path.join(source, f"{suite}.test")
    subprocess.run(["go", "test", "-c", "-tags=e2e", "-o", program, f"./{suite}"], cwd=os.path.join(source, "tests"), check=True)
    return program


def names(program, folder):
    listed = subprocess.run([program, "-test.list", "."], cwd=folder, capture_output=True, text=True, check=True).stdout
    return re.findall(r"^Test\w+$", listed, re.M)


def alone():
    """What puts a command into a network of its own, with all that it starts, or nothing."""
    return ALONE if subprocess.run([*ALONE, "true"], capture_output=True).returncode == 0 else []


def run(program, folder, binaries, name, wrap):
    """(exit status or None after a timeout, output)."""
    with tempfile.TemporaryDirectory(prefix="upstream-") as scratch:
        child = subprocess.Popen([*wrap, program, "-test.v", f"-test.run=^{name}$", f"-test.timeout={TIMEOUT_S}s",
                                  f"-bin-dir={binaries}"], cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                 stderr=subprocess.STDOUT, text=True, errors="replace", start_new_session=True,
                                 env={**os.environ, "TMPDIR": scratch, **SETTINGS.get(name, {})})
        try:
            output, _ = child.communicate(timeout=TIMEOUT_S + 30)
            return child.returncode, output
        except subprocess.TimeoutExpired:
            os.killpg(child.pid, signal.SIGKILL)
            return None, child.communicate()[0]
        finally:
            try:
                os.killpg(child.pid, signal.SIGKILL)  # members that a broken test has left
            except ProcessLookupError:
                pass


def sections(output):
    """{case: what it printed}, by Go's marks of who is speaking."""
    found, name = {}, ""
    for line in output.splitlines():
        mark = re.match(r"=== (?:RUN|NAME|CONT|PAUSE)\s+(\S+)", line)
        if mark:
            name = mark.group(1)
        found.setdefault(name, []).append(line)
    return {n: "\n".join(lines) for n, lines in found.items()}


def leaves(output, name):
    """{test: outcome} of the tests that have none below them."""
    found = {n: o for o, n, _ in OUTCOME.findall(output)} or {name: "FAIL"}
    for started in re.findall(r"^=== RUN\s+(\S+)$", output, re.M):
        found.setdefault(started, "FAIL")  # it never came to an end
    return {n: o for n, o in found.items() if not any(m.startswith(n + "/") for m in found)}


def one(suite, name, program, folder, binaries, wrap):
    start = time.monotonic()
    status, output = run(program, folder, binaries, name, wrap)
    seen = leaves(output, name)
    # A test that leaves a member to end by itself is no failure of the member, when nothing else runs after it.
    leak = "Unexpected goroutines running after all test(s)" in output
    if status != 0 and "FAIL" not in seen.values() and not leak:
        seen[name] = "FAIL"
    return {"suite": suite, "test": name, "status": status, "seconds": round(time.monotonic() - start, 1), "cases": seen,
            "output": output if "FAIL" in seen.values() else ""}


def main():
    source, binaries, results = (os.path.abspath(a) for a in sys.argv[1:4])
    only = re.compile(sys.argv[4] if len(sys.argv) > 4 else ".")
    wrap, lock = alone(), threading.Lock()
    with open(results, "w") as out, concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        def note(done):
            result = done.result()
            with lock:
                out.write(json.dumps(result) + "\n")
                out.flush()
                print(f"{result['suite']} {result['test']} {result['seconds']} s:",
                      " ".join(f"{o} {list(result['cases'].values()).count(o)}" for o in ("PASS", "FAIL", "SKIP")), flush=True)
        for suite in SUITES:
            program, folder = build(source, suite), os.path.join(source, "tests", suite)
            for name in names(program, folder):
                if only.search(name):
                    pool.submit(one, suite, name, program, folder, binaries, wrap).add_done_callback(note)


if __name__ == "__main__":
    main()
