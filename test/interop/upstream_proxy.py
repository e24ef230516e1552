#!/usr/bin/env python3
"""Runs upstream's tests/common with a grpc-proxy in front of each member, and prints TAP.

UPSTREAM_SOURCE names a checkout of upstream, UPSTREAM a directory with its programs, and CASE is a
regular expression that selects tests. PROXY_TESTS may name the test program if it is already built.
Some cases cannot pass through any proxy. A test with a failure is therefore run again with
upstream's programs; cases that fail there too are printed as comments, and count as nothing.
"""
import concurrent.futures
import os
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../lib"))
import upstream
from harness import BIN
from upstream_part import NAMES

# It expects the member to see the authority that the client sent to the proxy, and then hangs.
LEFT_OUT = {"TestAuthority"}


def build(tests, scratch):
    program = os.path.join(scratch, "common.test")
    subprocess.run(["go", "test", "-c", "-tags=e2e,cluster_proxy", "-o", program, "./common"],
                   cwd=tests, check=True)
    return program


def compare(name, program, folder, ours, wrap):
    """Returns our result, and the outcomes with upstream's programs if we had a failure."""
    result = upstream.one("common", name, program, folder, ours, wrap)
    if "FAIL" not in result["cases"].values():
        return result, {}
    theirs = os.path.abspath(os.environ["UPSTREAM"])
    return result, upstream.one("common", name, program, folder, theirs, wrap)["cases"]


def report(results):
    count = 0
    for result, theirs in results:
        printed = upstream.sections(result["output"])
        for case, outcome in sorted(result["cases"].items()):
            if outcome == "SKIP":
                print(f"# {case}: skipped by the test itself")
            elif outcome == "FAIL" and theirs.get(case) == "FAIL":
                print(f"# {case}: fails through upstream's proxy too")
            else:
                count += 1
                details = printed.get(case, result["output"]) if outcome == "FAIL" else ""
                for line in [x for x in details.splitlines() if "logger.go" not in x][-20:]:
                    print(f"# {line[-300:]}")
                print(f"{'ok' if outcome == 'PASS' else 'not ok'} {count} - {case}", flush=True)
    print(f"1..{count}")


def main():
    if not os.environ.get("UPSTREAM_SOURCE") or not os.environ.get("UPSTREAM"):
        print("1..1\nok 1 - upstream's tests # SKIP needs a checkout, named by UPSTREAM_SOURCE")
        return
    tests = os.path.join(os.path.abspath(os.environ["UPSTREAM_SOURCE"]), "tests")
    folder, wrap = os.path.join(tests, "common"), upstream.alone()
    with tempfile.TemporaryDirectory() as links:
        for theirs, ours in NAMES.items():
            os.symlink(os.path.abspath(os.path.join(BIN, ours)), os.path.join(links, theirs))
        program = os.environ.get("PROXY_TESTS") or build(tests, links)
        names = [name for name in upstream.names(program, folder)
                 if re.search(os.environ.get("CASE", "."), name) and name not in LEFT_OUT]
        # The ports are fixed, so tests run side by side only in networks of their own.
        with concurrent.futures.ThreadPoolExecutor(upstream.JOBS if wrap else 1) as pool:
            report(pool.map(lambda name: compare(name, program, folder, links, wrap), names))


if __name__ == "__main__":
    main()
