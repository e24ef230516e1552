#!/usr/bin/env python3
"""Runs upstream's end-to-end tests (upstream.py) as a part of `make check-long`, and prints TAP.

UPSTREAM_SOURCE names a checkout of upstream, and CASE is a regular expression that selects tests.
The cases with mixed versions also need ETCD_36.
A case fails unless it passed or upstream_table.py can explain its failure. Explained failures and
the tests' own skips are printed as comments, and count as nothing.
"""
import json
import os
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "../lib"))
from harness import BIN, ROOT
from upstream_table import sort

NAMES = {"etcd": "etcd-server", "etcdctl": "etcd-ctl", "etcdutl": "etcd-utl"}
RESULTS = os.path.join(ROOT, "build/upstream-results.jsonl")


def run_tests(source):
    with tempfile.TemporaryDirectory() as links:
        for theirs, ours in NAMES.items():
            os.symlink(os.path.abspath(os.path.join(BIN, ours)), os.path.join(links, theirs))
        if os.environ.get("ETCD_36"):
            os.symlink(os.path.join(HERE, "last_release"), os.path.join(links, "etcd-last-release"))
        subprocess.run([os.path.join(HERE, "upstream.py"), source, links, RESULTS,
                        os.environ.get("CASE", ".")], check=True)
    with open(RESULTS) as lines:
        return [json.loads(line) for line in lines]


def main():
    source = os.environ.get("UPSTREAM_SOURCE")
    if not source:
        print("1..1\nok 1 - upstream's tests # SKIP needs a checkout, named by UPSTREAM_SOURCE")
        return
    count = 0
    for (suite, group), cases in sorted(sort(run_tests(source)).items()):
        for case in cases:
            if group == "failed":
                count += 1
                print(f"not ok {count} - {suite}: {case}")
                print(f"# details: test/interop/upstream_table.py {RESULTS} explain")
            elif group.startswith("passed"):
                count += 1
                print(f"ok {count} - {suite}: {case}")
            else:
                print(f"# {suite}: {case}: {group}")
    print(f"1..{count}")


if __name__ == "__main__":
    main()
