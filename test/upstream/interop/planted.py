"""The runner of upstream's suites must notice what goes wrong beside a listed failure."""
import os
import re
import shutil
import subprocess
from pathlib import Path

import upstream
from harness import DEADLINE_S, GO_ENV, ROOT, Skip, expect, needs_go
from upstream_table import WRONG, judge

SOURCE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "planted-go")
TEST = "TestNoMetricsMissing"


def wrong_cases(program, plant, killed=False):
    timeout_s = 0.5 if plant.endswith("hangs") else DEADLINE_S
    done = subprocess.run([program, "-test.v=test2json", f"-test.timeout={timeout_s}s"],
                          env={"PLANT": plant}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, check=False)
    result = upstream.result_of(TEST, None if killed else done.returncode, done.stdout)
    return [case for case, group, _ in judge({**result, "configuration": "upstream"})
            if group == WRONG]


# It stands for a compiled suite of upstream's. Without failpoints, all but one of its tests skip.
SUITE = """#!/bin/sh
[ "$1" = -test.list ] && exec printf '%s\\n' TestPlain TestIssue20271x TestDefragNoSpace
name=${2#-test.run=^}; name=${name%$}
echo "=== RUN   $name"
case $name$(readlink "$BINARIES/etcd") in
TestPlain* | *-failpoints/*) echo "--- PASS: $name (0.00s)" ;;
*) echo "please run 'make gofail-enable'"; echo "--- SKIP: $name (0.00s)" ;;
esac
"""


def only_tests_that_need_failpoints_are_repeated(folder):
    if not upstream.alone("--mount-proc"):
        raise Skip("needs root that may mount")
    for suite in upstream.SUITES:
        Path(folder, f"{suite}.test").write_text(SUITE)
        os.chmod(f"{folder}/{suite}.test", 0o755)
    shutil.copytree(f"{ROOT}/test/lib", f"{folder}/test/lib")  # its results go beside that
    os.mkdir(f"{folder}/build")
    env = {**os.environ, "UPSTREAM_SOURCE": folder, "UPSTREAM_TESTS": folder, "ETCD_36": "named",
           "PYTHONPATH": f"{folder}/test/lib", "CASE": ""}
    for part, expected in (("upstream", ["ok TestPlain", "not ok TestIssue20271x"]),
                           ("upstream-failpoints", ["ok TestDefragNoSpace"])):
        said = subprocess.check_output([f"{SOURCE}/../upstream_part.py", part], env=env, text=True)
        expect([*map(" ".join, re.findall(r"^(.*ok) 1 - e2e: (\w+)", said, re.M))], expected, said)


def failures_are_noticed(folder):
    needs_go(SOURCE)
    program = f"{folder}/planted.test"
    subprocess.run(["go", "test", "-c", "-vet=off", "-o", program], cwd=SOURCE, env=GO_ENV,
                   check=True)
    expect(wrong_cases(program, "nothing"), [])
    for plant, case in (("parent fails", TEST), ("inner parent fails", f"{TEST}/inner"),
                        ("parent panics", f"{TEST} (crash)"), ("parent hangs", f"{TEST} (timeout)"),
                        ("subtest hangs", f"{TEST} (timeout)")):
        expect(case in wrong_cases(program, plant), True, plant)
    expect(wrong_cases(program, "nothing", killed=True), [f"{TEST} (timeout)"])
