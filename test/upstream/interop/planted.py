"""The runner of upstream's suites must notice what goes wrong beside a listed failure."""
import os
import subprocess

import upstream
from harness import DEADLINE_S, GO_ENV, expect, needs_go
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
