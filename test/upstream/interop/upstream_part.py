#!/usr/bin/env python3
"""Runs upstream's tests/common and tests/e2e in one configuration, and prints TAP.

Usage: upstream_part.py upstream | upstream-failpoints | upstream-proxy

UPSTREAM_SOURCE names a checkout of upstream, and ETCD_36 the previous release. CASE is a regular
expression that selects tests, and JOBS the number that run at once. UPSTREAM_TESTS may name a
directory that keeps the built test programs. The failures and skips that upstream_table.py lists
are printed as comments, and count as nothing. The results are kept in build/CONFIGURATION.jsonl.
"""
import concurrent.futures
import json
import os
import re
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
import upstream
from harness import BIN, ROOT
from upstream_table import CAVEATS, PASSED, WRONG, judge

CONFIGURATIONS = ("upstream", "upstream-failpoints", "upstream-proxy")
# It waits for a debug line of Go that only the FAILPOINTS=1 build imitates. It also expects a
# member to see the address that the client dialled, which no proxy allows.
TEST_BUILD_ONLY = {"TestAuthority"}
# These race a clock, and lose if another test takes the processors. See doc/dev/upstream-tests.md.
ALONE = re.compile(r"TestWatchDelay|TestNoMetricsMissing|TestCtlV3AuthFromKeyPerm"
                   r"|TestCtlV3AuthCertCNWithWithConcurrentOperation")


def link_programs(configuration, directory):
    """Gives our programs the names under which upstream's tests look for them."""
    ours = os.path.abspath(BIN)
    links = {"etcd": f"{ours}/etcd-server", "etcdctl": f"{ours}/etcd-ctl",
             "etcdutl": f"{ours}/etcd-utl"}
    if configuration == "upstream-failpoints":
        links["etcd"] = os.path.dirname(ours) + "-failpoints/bin/etcd-server"
    if configuration != "upstream-proxy":
        links["etcd-last-release"] = os.path.join(HERE, "last_release")
    for name, program in links.items():
        os.symlink(program, os.path.join(directory, name))


def run_tests(configuration, directory):
    """Yields the result of each selected test."""
    source = os.path.abspath(os.environ["UPSTREAM_SOURCE"])
    built = os.path.abspath(os.environ.get("UPSTREAM_TESTS", directory))
    proxy = configuration == "upstream-proxy"
    link_programs(configuration, directory)
    left_out = set() if configuration == "upstream-failpoints" else TEST_BUILD_ONLY
    for name in sorted(left_out):
        print(f"# {name}: not run; it needs the build of the part upstream-failpoints")
    tests = []
    for suite in upstream.SUITES:
        program = upstream.build(source, suite, proxy, built)
        tests += [(source, program, directory, suite, name) for name in upstream.names(program)
                  if re.search(os.environ.get("CASE", "."), name)
                  and name not in left_out]
    for alone, jobs in ((False, int(os.environ.get("JOBS", "2"))), (True, 1)):
        chosen = [test for test in tests if bool(ALONE.match(test[-1])) == alone]
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            for result in pool.map(lambda test: upstream.one(*test), chosen):
                yield {**result, "configuration": configuration}


def missing(configuration):
    """Returns what the configuration needs and does not have, or None."""
    if not os.environ.get("UPSTREAM_SOURCE"):
        return "a checkout, named by UPSTREAM_SOURCE"
    if configuration != "upstream-proxy" and not os.environ.get("ETCD_36"):
        return "the previous release, named by ETCD_36"
    return None if upstream.alone("--mount-proc") else "root that may mount"


def main():
    if len(sys.argv) != 2 or sys.argv[1] not in CONFIGURATIONS:
        sys.exit(__doc__)
    configuration, count = sys.argv[1], 0
    if needed := missing(configuration):
        print(f"1..1\nok 1 - upstream's tests # SKIP needs {needed}")
        return
    with (tempfile.TemporaryDirectory() as directory,
          open(os.path.join(ROOT, f"build/{configuration}.jsonl"), "w") as kept):
        for result in run_tests(configuration, directory):
            print(json.dumps(result), file=kept, flush=True)
            for case, group, why in judge(result):
                name = f"{result['suite']}: {case}"
                if group not in (PASSED, WRONG):
                    print(f"# {name}: {group}")
                    continue
                count += 1
                if group == PASSED and result["test"] in CAVEATS:
                    name += f" ({CAVEATS[result['test']]})"
                for line in why:
                    print(f"# {line}")
                print(f"{'ok' if group == PASSED else 'not ok'} {count} - {name}", flush=True)
    print(f"1..{count}")


if __name__ == "__main__":
    main()
