#!/usr/bin/env python3
"""Judges the results of upstream's tests, and prints the counts of test/upstream/README.md.

Usage: upstream_table.py RESULTS [explain]

A case that does not pass must be listed below, and its own output must show the listed cause. A
listed failure that passes is an error too, unless the test loses a race of its own.
`explain` prints the end of each wrong case's output. If RESULTS has a test more than once, the last
run counts.
"""
import collections
import json
import re
import sys

from upstream import SUITES, sections

PASSED, WRONG = "passed", "wrong"
BBOLT = "opens the live store with bbolt"
BLOCKING = "asserts blocking that we removed"
NO_BBOLT_FILE = r"(?m)^\s+invalid database$|meta0: invalid database"

# `cases` matches whole names, `output` is searched for, and `configurations` matches whole names.
Rule = collections.namedtuple("Rule", "reason cases output configurations", defaults=[".*"])

FAILURES = (
    Rule("inspects Go's runtime", r"TestNoMetricsMissing/.*",
         r"Should be empty, but was \[(?:go_\w+ ?)+\]"),
    Rule(BBOLT, r"TestEtcdCorruptHash|TestPeriodicCheckDetectsCorruption", NO_BBOLT_FILE),
    Rule(BBOLT, r"TestCompactHashCheckDetectCorruption(WithFeatureGate)?", NO_BBOLT_FILE),
    Rule(BBOLT, r"TestForceNewCluster_MemberCount|TestEtctlutlMigrate/.*", NO_BBOLT_FILE),
    Rule(BBOLT, r"TestForceNewCluster_BackendConsistentIndexAheadOfWAL", NO_BBOLT_FILE),
    Rule(BBOLT, r"TestHTTPLivezReadyzHandler/corrupt", NO_BBOLT_FILE),
    Rule("needs an outside address", r"TestEtcdPeerLocalAddr", r"network is unreachable"),
    Rule(BLOCKING, r"TestFailoverOnDefrag/defrag_blocks_.*",
         r'is not greater than or equal to "0.25"'),
    Rule(BLOCKING, r"TestHTTP(Health|LivezReadyz)Handler/(raft_loop_deadlock|slow_buffer_.*)",
         r"actual  : 200"),
    Rule("sets an empty password",
         r"TestCtlV3AuthCertCN(AndUsername)?|TestUserAdd_Simple/\w+/no_password_without_\w+",
         r"Error: empty password"),
    Rule("gives the proxy a revocation list that it would not check",
         r".*ClientAutoTLS.*|TestClusterOf3UsingV3Discovery_\w+|"
         r"TestNoErrorLogsDuringNormalOperations/\w+_auto_tls_\((all|client)\)",
         r"--client-crl-file cannot keep strangers out", "upstream-proxy"),
    Rule("fails through upstream's proxy too", r"TestV3Metrics(Secure|Insecure)",
         r'expected "grpc_server_handled_total\{grpc_code=\\"Canceled', "upstream-proxy"),
)
# These tests fail now and then by their own fault.
RACES = (
    Rule("deletes the directory of a server that is still stopping", r"TestEtcdUnixPeers",
         r"\A=== RUN.*\n(?:(?!.*Error Trace:).*\n)*?.*TempDir RemoveAll cleanup: .* not empty"),
)
# Passes that show less than they seem to. Each is said where the pass is counted.
CAVEATS = {"TestAuthority":
           "passes because the test build imitates a debug line of Go's HTTP/2 library",
           "TestRecoverSnapshotBackend":
           "passes because the test build has upstream's window of 512 appends"}
# The part upstream-failpoints repeats these tests, and no other may skip for lack of failpoints.
NEED_FAILPOINTS = """
    TestCtlV3ConsistentMemberList TestCtlV3LinearizableRead TestCtlV3SerializableRead
    TestDefragNoSpace TestFailoverOnDefrag TestHTTPHealthHandler TestHTTPLivezReadyzHandler
    TestIssue20271 TestLeaseRevoke_ClientSwitchToOtherMember TestLeaseRevoke_IgnoreOldLeader
    TestLeaseRevokeDuringRenew TestRecoverSnapshotBackend TestReproduce17780 TestReproduce19406
    TestResumeCompactionOnTombstone TestSnapDBDirSyncErrorRecovery
    TestSnapDBReceiveCrashWindow""".split()
SKIPS = (
    Rule("skipped: an empty test", r"Test(Downgrade|MoveLeader|Snapshot)With\w*Auth",
         r"maintenance_auth_test.go:\d+: *\n"),
    Rule("skipped: compares members, and has one", r"TestVerifyHashKV.*",
         r"Skipping test for single-member cluster"),
    Rule("skipped: options that RangeStream does not have", r"TestKVGetStream/.*",
         r"options not supported by RangeStream"),
    Rule("skipped: 3.6 has no RangeStream", r"TestKVGetStream/\w+LastVersion",
         r"RangeStream is not supported by this cluster"),
    Rule("skipped: needs failpoints", f"({'|'.join(NEED_FAILPOINTS)})(/.*)?",
         r"make gofail-enable", "upstream|upstream-proxy"),
    Rule("skipped: needs the last release", r".*", r'etcd-last-release" does not exist',
         "upstream-proxy"),
)


def group_of(result, case, output):
    """Returns PASSED, WRONG or the reason of the rule that allows the case's outcome."""
    outcome = result["cases"][case]
    listed = {"SKIP": SKIPS, "PASS": FAILURES, "FAIL": FAILURES + RACES}[outcome]
    rules = [rule for rule in listed if re.fullmatch(rule.cases, case)
             and re.fullmatch(rule.configurations, result["configuration"])]
    if outcome == "PASS":
        return WRONG if rules else PASSED
    return next((rule.reason for rule in rules if re.search(rule.output, output)), WRONG)


def judge(result):
    """Yields (case, group, lines that explain a wrong outcome) for each case of one test."""
    printed = sections(result["output"])
    for case, outcome in sorted(result["cases"].items()):
        output = printed.get(case, result["output"])
        group = group_of(result, case, output)
        lines = [line.strip()[-300:] for line in output.splitlines() if "logger.go" not in line]
        why = lines[-20:] if outcome != "PASS" else ["passes, but is listed as a failure"]
        yield case, group, why if group == WRONG else []


def main():
    with open(sys.argv[1]) as lines:
        results = {(r["suite"], r["test"]): r for r in map(json.loads, lines)}
    counts, tests = collections.Counter(), collections.defaultdict(set)
    for (suite, test), result in sorted(results.items()):
        for case, group, why in judge(result):
            counts[group, suite] += 1
            tests[group].add(test)
            if why and "explain" in sys.argv:
                print(f"## {suite} {case}", *why, sep="\n    ")
    print("| outcome | tests/common | tests/e2e | tests |\n|---|---:|---:|---|")
    for group in sorted(tests, key=lambda name: (name != PASSED, name.startswith("skip"), name)):
        named = ", ".join(sorted(tests[group]))
        if group == PASSED:
            named = "; ".join(f"{test} {why}"
                              for test, why in CAVEATS.items() if test in tests[group])
        print(f"| {group}", *(counts[group, suite] for suite in SUITES), f"{named} |", sep=" | ")


if __name__ == "__main__":
    main()
