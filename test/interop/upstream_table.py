#!/usr/bin/env python3
"""Makes the counts and tables of doc/compatibility.md of what upstream.py has found. Usage: upstream_table.py RESULTS... [explain]

A failure is explained only when its own output shows what it needs and is not there, by one of the
rules below; whatever no rule explains has failed. With `explain` the ends of those outputs are printed. Of a test that several
files have, the last one counts.
"""
import collections
import json
import re
import sys

from upstream import sections

# The reason, the cases that it may explain, and the output by which a case shows it. The first that fits counts.
RULES = (
    ("expects metrics of the Go runtime", r"TestNoMetricsMissing", r"Should be empty, but was \[(?:go_\w+ ?)+\]"),
    ("opens the live store with bbolt", r"", r"storage/backend\.newBackend|(?m:^\s+invalid database$)"),
    ("needs an outside address", r"TestEtcdPeerLocalAddr", r"network is unreachable"),
)


def reason(case, text):
    return next((name for name, cases, words in RULES if re.match(cases, case) and re.search(words, text)), None)


def sort(results):
    """{(suite, group): [case]}; the groups are passed, skipped, failed, and one for each thing that is missing."""
    groups = {}
    for result in results:
        said = sections(result["output"])
        for case, outcome in sorted(result["cases"].items()):
            group = {"PASS": "passed", "SKIP": "skipped by the test itself"}.get(outcome)
            if group is None:
                missing = reason(case, said.get(case, result["output"]))
                group = missing or "failed"
            groups.setdefault((result["suite"], group), []).append(case)
    return groups


def wrapped(cases, width=128):
    """Tests by name, with the number of their cases that are meant."""
    line, lines = "", []
    counts = collections.Counter(c.split("/")[0] for c in cases)
    for word in (f"`{name}`" + (f" {count}" if count > 1 else "") for name, count in sorted(counts.items())):
        if line and len(line) + len(word) + 2 > width:
            lines.append(line + ",")
            line = word
        else:
            line += (", " if line else "") + word
    return "\n".join([*lines, line])


def main():
    files, newest = [a for a in sys.argv[1:] if a != "explain"], {}
    for path in files:
        with open(path) as text:
            for result in map(json.loads, text):
                newest[result["suite"], result["test"]] = result
    results = list(newest.values())
    groups = sort(results)
    if "explain" in sys.argv:
        failed = {c for (_, g), cases in groups.items() if g == "failed" for c in cases}
        for result in results:
            said = sections(result["output"])
            for case in failed & set(result["cases"]):
                lines = [x.strip() for x in said.get(case, result["output"]).splitlines() if "logger.go" not in x]
                print(f"## {result['suite']} {case} ({result['seconds']} s, {result['status']})")
                print("\n".join("    " + x[-300:] for x in lines[-14:] if x))
        return
    order = sorted({g for _, g in groups}, key=lambda g: (not g.startswith("passed"), not g.startswith("failed"), g))
    print("| outcome | tests/common | tests/e2e |\n|---|---|---|")
    for group in order:
        print(f"| {group} | {len(groups.get(('common', group), []))} | {len(groups.get(('e2e', group), []))} |")
    for group in order:
        for suite in ("common", "e2e"):
            cases = groups.get((suite, group), [])
            if cases:
                print(f"\n**tests/{suite}, {group}** ({len(cases)}):\n{wrapped(cases)}")


if __name__ == "__main__":
    main()
