"""The queue and the record of the long runs, and suites that wait for a build, on a tree of their
own."""
import json
import os
import re
import shutil
import sys
import time
from argparse import Namespace

from builds import Background, call, make, read, write
from harness import ROOT, Skip, expect, expect_in
from ledger import Ledger, Name
from plan import Task
from ports import free_port

PASSES = "echo 1..1; echo ok 1"
UNSET = dict.fromkeys("SEED AGAIN ETCD_PEER STORIES CFLAGS UPSTREAM CASE KINDS RELEASES "
                      "UPSTREAM_SOURCE KUBERNETES SANITIZED PACKAGING_FILES GITOPS".split(), "")


def suite(folder, name, text, draws=False):
    """A suite in shell. Unless it `draws`, it hides from the runner that it reads the seed."""
    seed = "$SEED" if draws else "$(printenv SE''ED)"
    write(f"{folder}/test/upstream/{name}/run", f"echo {name} {seed} >>build/ran\n{text}\n")


# A suite in Python. Files in build/ name the cases that fail, die, hang or interrupt the runner.
# getattr() hides the marks from the Makefile, which would take them for this suite's.
PROGRAM = """
import harness, one, two
tap = harness.Tap()
one.add(tap)
two.add(tap)
harness.main(tap)
"""
STEP = """
import os, signal, harness, kinds
timing = getattr(kinds, "timing")
def step(_, name):
    with open("build/ran", "a") as ran:
        print(name, os.environ["SE" + "ED"], file=ran)
    assert not os.path.exists(f"build/fails/{name}")
    if os.path.exists(f"build/dies/{name}"):
        os._exit(0)
    if os.path.exists(f"build/hangs/{name}"):
        signal.pause()
    if os.path.exists(f"build/ends/{name}"):
        os.remove(f"build/ends/{name}")
        os.kill(os.getppid(), signal.SIGTERM)
        signal.pause()
"""
MODULE = """
from step import step
def add(tap):
    for name in {names!r}:
        tap.case(name, step, name)
"""


def python_suite(folder):
    """Makes `a` a suite with the cases p and q of one module, and r of another."""
    for name, text in (("run", PROGRAM), ("step.py", STEP), ("one.py", MODULE.format(names="pq")),
                       ("two.py", MODULE.format(names="r"))):
        write(f"{folder}/test/upstream/a/{name}", text)
    suite(folder, "b", PASSES)


def output(folder, *options, code=0, b="test/upstream/b/run", **env):
    """Runs the parts a and b."""
    write(f"{folder}/build/ran", "")
    # Python keeps the bytecode of a module that is rewritten in the same second with the same size.
    shutil.rmtree(f"{folder}/test/upstream/a/__pycache__", ignore_errors=True)
    a_is_python = os.path.exists(f"{folder}/test/upstream/a/step.py")
    commands = [f"{name}=BIN={folder}/build exec {command}" for name, command in (
        ("a", f"{'python3' if a_is_python else 'bash'} test/upstream/a/run"), ("b", f"bash {b}"))]
    return call(f"{ROOT}/test/run.py", "--long", "--record=build/record", *options, *commands,
                cwd=folder, code=code, env={**UNSET, "SHARED": f"{folder}/build/shared", **env})


def ran(folder):
    return [tuple(line.split()) for line in read(f"{folder}/build/ran").splitlines()]


def run(folder, *options, **how):
    """Returns the last seed of each part or case that ran, and the table's results."""
    said = output(folder, *options, **how)
    return dict(ran(folder)), re.findall(r"^[ab]  +(\w+(?: run| again)?) ", said, re.M)


def names(folder, *options, **how):
    return "".join(sorted(run(folder, *options, **how)[0]))


def a_part_runs_again_only_if_what_it_tests_has_changed(folder):
    for name in "ab":
        suite(folder, name, PASSES)
    write(f"{folder}/Makefile", "VERSION := 1\nall:\n")
    expect(names(folder), "ab")
    for path in ("doc/page.md", "doc/plot.svg", "test/unit/x/test_x.c", "test/lib/unused.py"):
        write(f"{folder}/{path}", "new")
    write(f"{folder}/Makefile", "# A comment.\nVERSION := 2\nall:\n")
    expect(run(folder), ({}, ["passed", "passed"]))
    for path, parts in (("test/upstream/b/x.py", "b"), ("libcore/x.c", "ab"), ("Makefile", "ab")):
        write(f"{folder}/{path}", "new")
        expect(names(folder), parts, path)
    expect(run(folder, SEED="7")[0], {"a": "7", "b": "7"})
    expect(names(folder, AGAIN="1"), "ab")
    expect(names(folder, STORIES="7"), "ab")
    expect(names(folder, "--system=another"), "ab")
    for content, parts in (("one", "ab"), ("one", ""), ("two", "ab")):
        peer = write(f"{folder}/build/etcd", content)
        write(f"{folder}/build/checkout/tests/t", "one")
        expect(names(folder, ETCD_PEER=peer, UPSTREAM_SOURCE=f"{folder}/build/checkout"), parts)
    write(f"{folder}/build/checkout/tests/t", "two")
    expect(names(folder, ETCD_PEER=peer, UPSTREAM_SOURCE=f"{folder}/build/checkout"), "ab")


def a_case_runs_again_only_if_its_own_code_has_changed(folder):
    python_suite(folder)
    os.mkdir(f"{folder}/test/lib")
    expect(names(folder, CASE="q"), "bq")
    expect(names(folder), "bpr")
    for path, more, cases in (("upstream/a/two.py", "\nif False: import helper", "r"),
                              ("lib/helper.py", "", "r"), ("upstream/a/step.py", "\n", "pqr")):
        with open(f"{folder}/test/{path}", "a") as file:
            file.write(more)
        expect(names(folder), cases, path)


def another_clone_can_use_the_record(folder):
    python_suite(f"{folder}/one")
    expect(names(f"{folder}/one", ETCD_PEER=write(f"{folder}/one/build/etcd", "same")), "bpqr")
    shutil.copytree(f"{folder}/one", f"{folder}/two")
    with open(f"{folder}/two/build/record", "a") as record:
        record.write('\n{"part": "cut o')
    said = output(f"{folder}/two", ETCD_PEER=f"{folder}/two/build/etcd")
    expect((ran(f"{folder}/two"), said.splitlines()[-1]), ([], "4 passed, 0 failed, 0 skipped"))


def pages_flags_and_linked_programs_count_too(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f'test -e "doc/page.md"; {PASSES}')
    run(folder, UPSTREAM="build/named")
    os.mkdir(f"{folder}/build/named")
    os.symlink("../elsewhere", f"{folder}/build/named/bin")
    for path, parts in (("build/elsewhere/x", "ab"), ("doc/page.md", "b"), ("build/other", "")):
        write(f"{folder}/{path}", "new")
        expect(names(folder, UPSTREAM="build/named"), parts, path)
    expect(names(folder, UPSTREAM="build/named", CFLAGS="-O0"), "ab")


def a_part_that_is_edited_while_it_runs_is_not_recorded(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f"echo mended >test/upstream/b/x; {PASSES}")
    for parts in ("ab", "b"):
        os.utime(write(f"{folder}/test/upstream/b/x", "broken"), (0, 0))
        seeds, results = run(folder, code=1)
        expect(("".join(sorted(seeds)), results), (parts, ["passed", "run again"]))


def a_source_that_is_edited_during_the_build_ends_the_run(folder):
    for name in "ab":
        suite(folder, name, PASSES)
    os.utime(write(f"{folder}/from-a-clock-that-is-ahead", ""), (2**32, 2**32))
    said = call("sh", "-c", f'"$0" --long --record=build/record --build-began=1 "a={PASSES}" 2>&1',
                f"{ROOT}/test/run.py", cwd=folder, code=1)
    expect_in("test/upstream/a/run has changed during the build", said)
    expect(names(folder, f"--build-began={time.time_ns()}"), "ab")


def a_smaller_size_does_not_stand_for_the_whole(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", PASSES)
    for setting in ("DURATION", "EVERY", "IMAGES", "E2E_TEST_MINIMAL"):
        expect(names(folder, **{setting: "1"}), "ab", setting)
    expect(names(folder), "ab")


def only_the_suites_of_a_release_depend_on_the_commit_and_its_files(folder):
    def parts(**env):
        write(f"{folder}/build/ran", "")
        call(f"{ROOT}/test/run.py", "--long", "--record=build/record", "a=bash test/upstream/a/run",
             "b=bash test/release/b/run", cwd=folder, env={**UNSET, **env})
        return "".join(sorted(dict(ran(folder))))

    suite(folder, "a", f'test -e "CHANGELOG.md"; {PASSES}')
    write(f"{folder}/test/release/b/run", f"echo b 1 >>build/ran; {PASSES}")
    expect(parts(), "ab")
    call("sh", "-ec", "git init; git add test; git -c user.name=a -c user.email=a@b commit -m a",
         cwd=folder, env={"GIT_CONFIG_GLOBAL": os.devnull})
    expect(parts(), "b")
    write(f"{folder}/CHANGELOG.md", "new")
    expect(parts(), "ab")
    expect(parts(PACKAGING_FILES="build/release"), "b")
    expect(parts(GITOPS="build/gitops"), "b")


def a_run_names_the_missing_programs_before_it_begins(folder):
    for name in "ab":
        suite(folder, name, PASSES)
    warning = re.search("^cases will be skipped if they need (.*)", output(folder), re.M)[1]
    for place in ("$UPSTREAM/etcd", "$KUBERNETES", "$GITOPS"):
        expect_in(place, warning.split(", "))


def commit(folder, path):
    """Commits a new file. Returns the commit as the table shows it."""
    write(f"{folder}/.gitignore", "build\n__pycache__\n")
    write(f"{folder}/{path}", "new")
    return call("sh", "-ec", "git init -q; git add .; git -c user.name=a -c user.email=a@b commit"
                " -qm a; git rev-parse HEAD", cwd=folder, env={"GIT_CONFIG_GLOBAL": os.devnull})[:8]


def table(folder, *options, **how):
    """Returns the result of each part, and the commits at which its cases have passed."""
    said = output(folder, *options, **how)
    return re.findall(r"^[ab]  +(\w+(?: run)?) [ \d]+\.\d  (.*)", said, re.M)


def after_a_fix_only_the_failed_part_is_repeated(folder):
    python_suite(folder)
    first = commit(folder, "libcore/x.c")
    write(f"{folder}/build/fails/r", "")
    output(folder, code=1)
    os.remove(f"{folder}/build/fails/r")
    fix = commit(folder, "libcore/fix.c")
    expect(table(folder, f"--since={first}", "--status", code=1),
           [("FAILED", ""), ("passed", first)])
    expect(table(folder, "--status", code=1), [("FAILED", ""), ("not run", "")])
    expect(ran(folder), [])
    expect(table(folder, f"--since={first}"), [("passed", fix), ("passed", first)])
    expect(sorted(dict(ran(folder))), [*"pqr"])
    commit(folder, "libcore/another.c")
    expect(table(folder, f"--since={first}", "--status"), [("passed", fix), ("passed", first)])
    expect(names(folder, f"--since={fix}"), "b")


def an_earlier_pass_does_not_excuse_changed_test_code_or_the_lint(folder):
    python_suite(folder)
    write(f"{folder}/test/lint/b", f"echo b 1 >>build/ran\n{PASSES}\n")
    first = commit(folder, "libcore/x.c")
    expect(names(folder, b="test/lint/b"), "bpqr")
    commit(folder, "libcore/y.c")
    expect(names(folder, f"--since={first}", b="test/lint/b"), "b")
    write(f"{folder}/test/upstream/a/two.py", MODULE.format(names="r") + "# changed")
    expect(names(folder, f"--since={first}", b="test/lint/b"), "br")


def an_earlier_pass_needs_a_commit_and_the_same_system(folder):
    for name in "ab":
        suite(folder, name, PASSES)
    first = commit(folder, "libcore/x.c")
    expect(names(folder, "--since=unknown", code=1), "")
    write(f"{folder}/libcore/uncommitted.c", "")
    expect(table(folder), [("passed", f"{first}+edits")] * 2)
    for number, (options, parts) in enumerate((([], "ab"), ([], ""), (["--system=other"], "ab"))):
        commit(folder, f"libcore/{number}.c")
        expect(names(folder, f"--since={first}", *options), parts, number)


def a_pass_after_a_failure_with_the_same_inputs_is_not_green(folder):
    python_suite(folder)
    write(f"{folder}/build/fails/r", "")
    output(folder, code=1)
    os.remove(f"{folder}/build/fails/r")
    for _ in range(2):
        expect(re.findall(r"passed only when repeated: (.*)", output(folder, code=1)), ["a: r"])
    write(f"{folder}/libcore/fix.c", "")
    expect("when repeated" in output(folder), False)


def a_failed_case_keeps_its_seed_and_runs_first(folder):
    python_suite(folder)
    write(f"{folder}/build/fails/r", "")
    expect_in("to replay: make check-long PARTS='a' SEED=7", output(folder, code=1, SEED="7"))
    expect(run(folder, code=1)[1], ["FAILED", "passed"])
    expect(ran(folder), [("r", "7"), ("b", "1"), ("p", "1"), ("q", "1"), ("r", "1")])
    os.remove(f"{folder}/build/fails/r")
    write(f"{folder}/libcore/fix.c", "")
    run(folder)
    expect(sorted(ran(folder)[:2]), [("r", "1"), ("r", "7")], "the fix meets the seed")
    expect(names(folder), "")


def a_narrower_run_does_not_clear_a_failure(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", """echo 1..2; echo ok 1
        if [ -n "$STORIES" ] || [ -e test/upstream/b/fixed ]; then echo ok 2
        elif [ -z "$ETCD_PEER" ]; then echo 'ok 2 # SKIP needs ETCD_PEER'
        else echo not ok 2; fi""")
    run(folder, code=1, SEED="7", ETCD_PEER="etcd")
    expect_in("failed with seed 7, and not replayed under these settings: b:",
              output(folder, SEED="7", ETCD_PEER="etcd", STORIES="1"))
    run(folder, code=1, SEED="7")
    write(f"{folder}/test/upstream/b/fixed", "")
    for seeds in ([("b", "7"), ("a", "1"), ("b", "1")], []):
        run(folder, ETCD_PEER="etcd")
        expect(ran(folder), seeds)


def the_first_parts_and_the_longest_cases_start_first(folder):
    python_suite(folder)
    run(folder)
    results = [json.loads(line) for line in read(f"{folder}/build/record").split("\n")[1:]]
    seconds = {"": 40, "p": 30, "q": 1, "r": 50}
    for options, order in (([], "rbpq"), (["--first=b"], "brpq"), (["--alone=b"], "rpqb"),
                           (["--first=a b", "--alone=b"], "brpq"),
                           (["--first=b", "--alone=b", "--filler=a"], "rpqb")):
        write(f"{folder}/build/record", "\n".join(
            json.dumps({**result, "seconds": seconds[result["case"]]}) for result in results))
        expect("".join(run(folder, *options, AGAIN="1")[0]), order, options)


def a_case_whose_process_ends_fails_alone(folder):
    python_suite(folder)
    write(f"{folder}/build/dies/q", "")
    expect_in("not ok - a: q: its process has ended", output(folder, code=1))
    os.remove(f"{folder}/build/dies/q")
    expect(names(folder, code=1), "qr")


def a_hung_case_ends_after_four_times_its_recorded_duration(folder):
    python_suite(folder)
    run(folder)
    results = [json.loads(line) for line in read(f"{folder}/build/record").split("\n")[1:]]
    seconds = {"": 15, "p": 15, "q": 4, "r": 0.01}
    write(f"{folder}/build/record", "\n".join(
        json.dumps({**result, "seconds": seconds[result["case"]]}) for result in results))
    write(f"{folder}/build/hangs/r", "")
    said = output(folder, "--hung-min=0", code=1, AGAIN="1")
    expect_in("not ok - a: r: its process has timed out after 0.04 s", said)
    expect(said.splitlines()[-1], "3 passed, 1 failed, 0 skipped")


def a_search_has_durations_of_its_own(folder):
    fixed = Name("a", "", "", "", "1")
    for seed, seconds in (("1", 2), ("1", 1), ("7", 30), ("8", 20)):
        Ledger(f"{folder}/record").write(fixed._replace(seed=seed), "", 1, 0, seconds)
    record = Ledger(f"{folder}/record")
    expect([record.slowest_pass(name) for name in
            (fixed, fixed._replace(seed="9"), fixed._replace(scope="larger"))], [2, 30, None])


def the_gate_names_the_suites_that_still_run(folder):
    os.mkfifo(f"{folder}/pipe")
    runner = Background(f"{folder}/log", f"{ROOT}/test/run.py", "--progress=0.05", f"a={PASSES}",
                        f"b=cat {folder}/pipe")
    runner.wait_for("1 of 2 suites are done; running: b\n")
    write(f"{folder}/pipe", "1..1\nok 1\n")
    expect(runner.child.wait(), 0)


def a_suite_that_lists_or_ends_badly_fails(folder):
    python_suite(folder)
    expect_in("ran no case", output(folder, code=1, CASE="none"))
    write(f"{folder}/test/upstream/a/two.py", "syntax error")
    expect_in("cannot list its cases", output(folder, code=1))
    write(f"{folder}/test/upstream/a/two.py", "import atexit, os, sys\ndef add(_):\n"
          "    if '--cases' in sys.argv: atexit.register(os._exit, 3)")
    for _ in range(2):
        expect_in("its process has failed (exit 3)", output(folder, code=1))
        expect(sorted(dict(ran(folder))), ["p", "q"])


def one_directory_names_upstreams_programs(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f'echo "$ETCD_PEER,$ETCD_36,$ETCD_35,$ETCD_34" >build/seen; {PASSES}')
    peer, previous, _ = (write(f"{folder}/build/up/{at}etcd", "") for at in ("", "3.6/", "3.4/"))
    run(folder, UPSTREAM="build/up", ETCD_36="", ETCD_35="", ETCD_34="named")
    expect(read(f"{folder}/build/seen"), f"{peer},{previous},,named\n")


# The first two cases end only if they run at the same time. The machine is taken to be idle.
CASES = """
import os, time, harness, kinds, workers
workers.idle_seconds = time.monotonic
def meet(_, own, other):
    open(own, "w").close()
    harness.until(lambda: os.path.exists(other), other)
tap = harness.Tap()
tap.case("one", meet, "build/a", "build/b")
tap.case("two", meet, "build/b", "build/a")
tap.case("fails", lambda _: harness.expect("seen here", ""))
tap.case("dies", lambda _: os._exit(0))
tap.case("data", getattr(kinds, "golden")(lambda _: None))
harness.main(tap)
"""


def the_cases_of_a_suite_run_in_parallel(folder):
    said = call(f"{ROOT}/test/run.py", "--gate", "--case-jobs=2",
                f"a=python3 {write(f'{folder}/build/cases', CASES)}", cwd=folder, code=1)
    expect(said.splitlines()[-1], "3 passed, 2 failed, 0 skipped", said)
    expect_in("seen here", said)
    expect_in("not ok - a: dies", said)


def suites_share_the_queue_and_timing_cases_run_alone(folder):
    python_suite(folder)
    os.mkfifo(f"{folder}/pipe")
    suite(folder, "b", f"cat pipe; {PASSES}; touch build/b")
    write(f"{folder}/test/upstream/a/two.py", """
import os, step
def add(tap):
    tap.case("timed", step.timing(lambda _: os.stat("build/b")))
    tap.case("meets b", lambda _: open("pipe", "w").close())
""")
    expect(run(folder, "--jobs=3", "--timeout=60")[1], ["passed", "passed"])


def a_filler_runs_beside_a_first_part_that_is_alone(folder):
    os.mkfifo(f"{folder}/pipe")
    suite(folder, "a", f"cat pipe; {PASSES}")
    suite(folder, "b", f": >pipe; {PASSES}")
    options = ("--jobs=2", "--timeout=60", "--alone=b", "--filler=a", "--first=b")
    expect(run(folder, *options)[1], ["passed", "passed"])


def a_filler_runs_beside_no_other_case_that_is_alone(_):
    options = Namespace(first=["both", "first"], alone=["both", "alone"], filler=["filler"])

    def task(part, alone):
        return Task(Namespace(part=part, options=options), [Namespace(alone=alone)])

    filler = task("filler", False)
    for part, excludes in (("both", False), ("first", True), ("alone", True), ("other", True)):
        other = task(part, True)
        expect((filler.excludes(other), other.excludes(filler)), (excludes, excludes), part)
    expect(task("other", False).excludes(task("both", True)), True)


# Each case finds no address but its own, although they share processes.
ADDRESSES = """
import subprocess, harness, namespace
def alone(_):
    namespace.require()
    subprocess.run("ip address add 10.1.1.1 dev lo".split(), check=True)
namespace.enter()
tap = namespace.tap()
for name in "abc":
    tap.case(name, alone)
harness.main(tap)
"""


def each_case_gets_a_network_of_its_own(folder):
    program = write(f"{folder}/test/upstream/a/run", ADDRESSES)
    for options, jobs in ((["--long", "--record=build/record"], ""), ([], "2")):
        said = call(f"{ROOT}/test/run.py", *options, f"a=python3 {program}", cwd=folder, code=None,
                    env={**UNSET, "CASE_JOBS": jobs})
        if skipped := re.search(r"^skipped a: a: (.*)", said, re.M):
            raise Skip(skipped[1])
        expect(said.splitlines()[-1], "3 passed, 0 failed, 0 skipped", said)


def the_gate_reports_the_golden_part_as_not_run(folder):
    cases = f"python3 {write(f'{folder}/build/cases', CASES)}"
    said = call(f"{ROOT}/test/run.py", "--gate", "--kinds=plain", "--not-run=golden=no data",
                f"a=CASE=data {cases}", f"b=KINDS=golden {cases}",
                f"c=KINDS=golden CASE=one {cases}", code=1)
    expect(re.findall(r"^(\w): (\d) passed", said, re.M), [("a", "0"), ("b", "1"), ("c", "0")])
    expect_in("golden: not run: no data", said)
    expect(said.splitlines()[-1], "1 passed, 2 failed, 0 skipped")


def the_gate_leaves_out_the_slow_cases(folder):
    def run_with(*lines, code=0):
        write(f"{folder}/build/ran", "")
        said = call(f"{ROOT}/test/run.py", "--gate", "a=python3 test/upstream/a/run", cwd=folder,
                    code=code, env={"SLOW_CASES": write(f"{folder}/slow", "\n".join(lines))})
        return "".join(dict(ran(folder))), said

    python_suite(folder)
    write(f"{folder}/test/upstream/a/step.py", STEP.replace('os.environ["SE" + "ED"]', "1"))
    expect(run_with("test/upstream/a/run", "    q", "test/upstream/b/run", "    p")[0], "pr")
    expect_in("['gone']", run_with("test/upstream/a/run", "    gone", code=1)[1])
    failing = PROGRAM.replace("harness.main", "tap.program('file.bats', 'false')\nharness.main")
    write(f"{folder}/test/upstream/a/run", failing)
    run_with(code=1)
    expect(run_with("test/upstream/a/run", "    file.bats")[0], "pqr")


def a_search_has_the_cases_that_depend_on_the_seed(folder):
    python_suite(folder)
    expect(names(folder, "--seeds=fresh", code=1), "")
    write(f"{folder}/test/upstream/a/two.py", MODULE.format(names="r") + "# It reads SEED.")
    run(folder, "--seeds=fixed fresh", "--search-only=b")
    fresh = ran(folder)[-1][1]
    expect(ran(folder), [("p", "1"), ("q", "1"), ("r", "1"), ("b", fresh), ("r", fresh)])
    seeds = run(folder, "--seeds=fresh")[0]
    expect(([*seeds], seeds["r"] in ("1", fresh)), (["r"], False))
    run(folder, "--seeds=fixed fresh", "--search-only=b", SEED="7")
    expect(sorted(ran(folder)), [(name, "7") for name in "bpqr"], "a replay runs each once")


def a_search_and_its_replay_have_the_large_size(folder):
    sizes = f"{ROOT}/test/lib/sizes.py"
    expect(call(sizes, "1", "2", "3", env={"LONG": "", "SEED": "7"}), "1\n")
    suite(folder, "a", f'''echo 1..1; size=$({sizes} 1 2 3); echo size $size >>build/ran
        [ $size = 2 ] || [ -e test/upstream/a/fixed ] && echo ok 1 || echo not ok 1''', draws=True)
    suite(folder, "b", PASSES)

    def sizes_of(*options, **more):
        output(folder, *options, **more)
        return sorted(size for name, size in ran(folder) if name == "size")
    expect(sizes_of("--seeds=fixed fresh", code=1), ["2", "3"])
    write(f"{folder}/test/upstream/a/fixed", "")
    expect(sizes_of(), ["2", "3"], "the release check replays the failure")


def a_search_finds_modules_that_are_imported_by_a_computed_name(folder):
    python_suite(folder)
    write(f"{folder}/test/upstream/a/more.py", "from step import step  # It reads SEED.")
    write(f"{folder}/test/upstream/a/run", """
import importlib, harness
tap = harness.Tap()
tap.case("m", importlib.import_module("more").step, "m")
harness.main(tap)
""")
    expect(names(folder, "--seeds=fresh"), "m")


def a_search_draws_seeds_until_its_time_is_over(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f"[ $(wc -l <build/ran) = 3 ] && kill $PPID && tail -f /dev/null\n{PASSES}",
          draws=True)
    run(folder, "--seeds=fresh", "--minutes=10", code=143)
    expect(len(set(ran(folder))), 3)
    expect(run(folder, "--seeds=fixed fresh", "--minutes=1e-9")[0], {"a": "1", "b": "1"})


def an_interrupted_run_is_continued(folder):
    python_suite(folder)
    write(f"{folder}/build/ends/q", "")
    expect(run(folder, code=143)[1], ["incomplete", "passed"])
    expect(names(folder), "qr")


def the_release_and_the_search_have_all_parts(folder):
    def parts(target, *more):
        said = make("-n", "SUBMAKE=:", "-o", "golden", f"{target}-now", "CASE=",
                    f"LEDGER={folder}/record", *more)
        return set(re.findall(r' ([a-z][\w-]*)=["b]', said[said.rindex("test/run.py"):]))

    expect({"fuzz-search", "mutants-search", "stories", "typos", "upstream-robustness-search"},
           parts("check-long", "PARTS=$(ALL_PARTS)") - parts("check-release", "PARTS=$(ALL_PARTS)"))
    expect(parts("check-long", "PARTS=fuzz cluster"),
           {"fuzz", "fuzz-search", "cluster", "cluster-timing"})
    record, name = Ledger(f"{folder}/record"), Name("fuzz-search", "", "", "", "7")
    for failed, more in ((1, {"fuzz-search"}), (0, set())):
        record.write(name, "", 1, failed, 1)
        expect(parts("check-release", "PARTS=fuzz"), {"fuzz", *more})


def the_release_replays_a_failure_of_the_search(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", "echo 1..1; [ -e test/upstream/b/fixed ] && echo ok 1 || echo not ok 1")
    run(folder, "--seeds=fixed fresh", "--search-only=b", code=1)
    seed = dict(ran(folder))["b"]
    expect(run(folder, "--search-only=b", code=1)[0], {"b": seed})
    write(f"{folder}/test/upstream/b/fixed", "")
    expect([run(folder, "--search-only=b")[0] for _ in range(2)], [{"b": seed}, {}])


def each_program_of_a_suite_is_resumed_alone(folder):
    python_suite(folder)
    write(f"{folder}/test/upstream/a/two.py", """
def add(tap):
    for name in "xy":
        tap.program(name, "sh", "-c", f"echo {name} 1 >>build/ran; echo 1..2; echo ok 1; echo ok 2;"
                                      f"test ! -e build/fails/{name}")
""")
    expect(names(folder, CASE="p"), "bpxy")
    write(f"{folder}/build/fails/y", "")
    expect(names(folder, code=1), "bqxy", "a narrower run does not stand for the whole")
    call("python3", "test/upstream/a/run", cwd=folder, code=1, env={**UNSET, "SEED": "1"})
    os.remove(f"{folder}/build/fails/y")
    expect(output(folder, code=1).splitlines()[-1], "7 passed, 0 failed, 0 skipped")
    expect(ran(folder), [("y", "1")])


def it_fails_while_upstream_is_not_named(folder):
    skip = "echo 1..1; echo 'ok 1 # SKIP needs ETCD_PEER'"
    suite(folder, "a", f"{PASSES}; {skip}")
    suite(folder, "b", skip)
    for _ in range(2):
        expect(run(folder, code=1)[1], ["incomplete", "not run"])


def only_the_late_suites_wait_for_the_build(folder):
    os.mkfifo(f"{folder}/pipe")
    runner = [f"{ROOT}/test/run.py", "--timeout=60", "--late=a"]
    said = call(*runner, "--build=cat pipe >built", f"a=grep -q x built && {{ {PASSES}; }}",
                f"b=echo x >pipe; {PASSES}", cwd=folder)
    expect(said.splitlines()[-1], "2 passed, 0 failed, 0 skipped")
    said = call(*runner, "--build=echo no compiler; false", f"a={PASSES}", f"b={PASSES}", code=1)
    expect_in("no compiler", said)
    expect(said.splitlines()[-1], "1 passed, 1 failed, 0 skipped")
    said = call(*runner, "--timeout=1e-9", "--build=python3 -c ''; echo built", "a=:", code=1)
    expect_in("built", said, "the build may take longer than a suite")


def a_case_keeps_its_port_when_the_counter_comes_round(_folder):
    script = f"import ports; print(ports.take({free_port()}))"
    expect(call(sys.executable, "-c", script, cwd=f"{ROOT}/test/lib"), "False\n")


SHORT = (a_part_runs_again_only_if_what_it_tests_has_changed,
         a_case_runs_again_only_if_its_own_code_has_changed, another_clone_can_use_the_record,
         a_failed_case_keeps_its_seed_and_runs_first, a_narrower_run_does_not_clear_a_failure,
         a_case_whose_process_ends_fails_alone, a_search_has_the_cases_that_depend_on_the_seed,
         an_interrupted_run_is_continued, it_fails_while_upstream_is_not_named,
         one_directory_names_upstreams_programs, the_cases_of_a_suite_run_in_parallel,
         suites_share_the_queue_and_timing_cases_run_alone,
         the_gate_reports_the_golden_part_as_not_run, pages_flags_and_linked_programs_count_too,
         a_part_that_is_edited_while_it_runs_is_not_recorded,
         only_the_late_suites_wait_for_the_build, the_gate_names_the_suites_that_still_run,
         a_hung_case_ends_after_four_times_its_recorded_duration, a_search_has_durations_of_its_own,
         a_case_keeps_its_port_when_the_counter_comes_round, the_gate_leaves_out_the_slow_cases,
         after_a_fix_only_the_failed_part_is_repeated)
LONG = (a_suite_that_lists_or_ends_badly_fails, the_first_parts_and_the_longest_cases_start_first,
        a_search_draws_seeds_until_its_time_is_over, each_case_gets_a_network_of_its_own,
        the_release_and_the_search_have_all_parts, a_smaller_size_does_not_stand_for_the_whole,
        a_source_that_is_edited_during_the_build_ends_the_run,
        only_the_suites_of_a_release_depend_on_the_commit_and_its_files,
        a_pass_after_a_failure_with_the_same_inputs_is_not_green,
        a_search_and_its_replay_have_the_large_size, the_release_replays_a_failure_of_the_search,
        each_program_of_a_suite_is_resumed_alone, a_filler_runs_beside_a_first_part_that_is_alone,
        a_filler_runs_beside_no_other_case_that_is_alone,
        a_search_finds_modules_that_are_imported_by_a_computed_name,
        an_earlier_pass_does_not_excuse_changed_test_code_or_the_lint,
        an_earlier_pass_needs_a_commit_and_the_same_system,
        a_run_names_the_missing_programs_before_it_begins)


def add(tap):
    for cases, register in ((SHORT, tap.case), (LONG, tap.long_case)):
        for case in cases:
            register("runner: " + case.__name__.replace("_", " "), case)
