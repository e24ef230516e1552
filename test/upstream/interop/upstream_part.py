#!/usr/bin/env python3
"""Runs upstream's tests/common and tests/e2e in one configuration, and prints TAP.

Usage: upstream_part.py upstream | upstream-failpoints | upstream-proxy

UPSTREAM_TESTS names the directory of the compiled tests, UPSTREAM_SOURCE a checkout with their
fixtures, and ETCD_36 the previous release. CASE is a regular expression that selects tests.
Each test is a case of the long run's queue. The failures and skips that upstream_table.py lists are
printed as comments, and count as nothing. The results are added to build/CONFIGURATION.jsonl.
"""
import functools
import json
import os
import re
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
import queued
import upstream
from harness import BIN, ROOT
from upstream_table import CAVEATS, NEED_FAILPOINTS, PASSED, WRONG, judge

CONFIGURATIONS = ("upstream", "upstream-failpoints", "upstream-proxy")
# It waits for a debug line of Go that only the FAILPOINTS=1 build imitates. It also expects a
# member to see the address that the client dialled, which no proxy allows.
TEST_BUILD_ONLY = {"TestAuthority"}
# These race a clock, and lose if another test takes the processors. See test/upstream/README.md.
# TestAlarm has 10 seconds to fill the quota, which takes about 90 of its values when compressed.
ALONE = re.compile(r"TestWatchDelay|TestCtlV3AuthFromKeyPerm|TestAlarm$"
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


def belongs_to(configuration, name):
    if configuration == "upstream-failpoints":
        return name in TEST_BUILD_ONLY or name in NEED_FAILPOINTS
    return name not in TEST_BUILD_ONLY


def report(configuration, *test):
    result = {**upstream.one(*test), "configuration": configuration}
    with open(os.path.join(ROOT, f"build/{configuration}.jsonl"), "ab", buffering=0) as kept:
        kept.write(f"{json.dumps(result)}\n".encode())
    count = 0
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
        print(f"{'ok' if group == PASSED else 'not ok'} {count} - {name}")
    print(f"1..{count}")


def cases(configuration, links):
    source = os.path.abspath(os.environ["UPSTREAM_SOURCE"])
    ending = "-proxy.test" if configuration == "upstream-proxy" else ".test"
    for suite in upstream.SUITES:
        program = os.path.abspath(os.path.join(os.environ["UPSTREAM_TESTS"], suite + ending))
        if not os.path.exists(program):
            sys.exit(f"{program} does not exist; doc/dev/testing.md lists upstream's programs")
        for name in upstream.names(program):
            if re.search(os.environ.get("CASE", "."), name) and belongs_to(configuration, name):
                run = functools.partial(report, configuration, source, program, links, suite, name)
                yield queued.Case(f"{suite}: {name}", run,
                                  "timing" if ALONE.match(name) else "plain")


def missing(configuration):
    """Returns what the configuration needs and does not have, or None."""
    if not os.environ.get("UPSTREAM_TESTS"):
        return "the compiled tests, named by UPSTREAM_TESTS"
    if not os.environ.get("UPSTREAM_SOURCE"):
        return "a checkout, named by UPSTREAM_SOURCE"
    if configuration != "upstream-proxy" and not os.environ.get("ETCD_36"):
        return "the previous release, named by ETCD_36"
    return None if upstream.alone("--mount-proc") else "root that may mount"


def main():
    if len(sys.argv) < 2 or (configuration := sys.argv[1]) not in CONFIGURATIONS:
        sys.exit(__doc__)
    if needed := missing(configuration):
        skip = f"1..1\nok 1 - upstream's tests # SKIP needs {needed}"
        queued.serve([queued.Case("upstream's tests", lambda: print(skip))])
        return
    with tempfile.TemporaryDirectory() as links:
        link_programs(configuration, links)
        queued.serve(cases(configuration, links))


if __name__ == "__main__":
    main()
