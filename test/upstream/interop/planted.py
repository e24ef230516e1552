"""The runner of upstream's suites must notice what goes wrong beside a listed failure."""
import os
import re
import shutil
import subprocess
from pathlib import Path

import robustness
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


def only_the_suites_own_faults_are_excused(_):
    cleanup = "    testing.go:1: TempDir RemoveAll cleanup: unlinkat /d: directory not empty\n"
    for outcome, output, is_wrong in (("PASS", "", False), ("FAIL", cleanup, False),
                                      ("FAIL", f"\tError Trace:\tx.go:1\n{cleanup}", True)):
        result = {"configuration": "upstream", "cases": {"TestEtcdUnixPeers": outcome},
                  "output": f"=== RUN   TestEtcdUnixPeers\n{output}"}
        expect([group == WRONG for _, group, _ in judge(result)], [is_wrong], output)

    valid = "Serializable validation success\n"
    copy = "    main_test.go:1: open member/snap/1-2.snap: no such file or directory\n"
    entries = "    main_test.go:1: mismatching entries on raft index {}, diff:\n"
    replaced = f'{robustness.MIXED}\nTriggering failpoint\t{{"failpoint": "MemberReplace"\n'
    for output, outcome in ((copy + valid, "void"), (copy, "failed"),
                            (f"{copy}{valid}    main_test.go:2: broke ordering\n", "failed"),
                            (replaced + entries.format(1), "void"), (entries.format(1), "failed"),
                            (replaced + entries.format(17), "failed")):
        expect(robustness.Run(1, output).outcome, outcome, output)
