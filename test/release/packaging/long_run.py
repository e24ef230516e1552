"""The records of `make check-long`, and suites that wait for a build, on a tree of their own."""
import os
import re

from builds import call, read, write
from harness import ROOT, expect, expect_in

PASSES = "echo 1..1; echo ok 1"


def suite(folder, name, text):
    write(f"{folder}/test/upstream/{name}/run", f"echo {name} $SEED >>build/ran\n{text}\n")


def run(folder, *options, code=0, **env):
    """Runs the parts a and b. Returns the seeds of those that ran, and the table's results."""
    write(f"{folder}/build/ran", "")
    said = call(f"{ROOT}/test/run.py", "--long", "--records=build/records", *options,
                *(f"{name}=. test/upstream/{name}/run" for name in "ab"), cwd=folder, code=code,
                env={"SEED": "", "AGAIN": "", "ETCD_PEER": "", "STORIES": "", "CFLAGS": "",
                     "UPSTREAM": "", "SHARED": f"{folder}/build/shared", **env})
    return (dict(map(str.split, read(f"{folder}/build/ran").splitlines())),
            re.findall(r"^[ab]  +(\w+(?: run| again)?) ", said, re.M))


def a_part_runs_again_only_if_what_it_tests_has_changed(folder):
    for name in "ab":
        suite(folder, name, PASSES)
    expect([*run(folder)[0]], ["a", "b"])
    for path, parts in (("doc/page.md", ""), ("doc/plot.svg", ""),
                        ("test/upstream/b/x.py", "b"), ("libcore/x.c", "ab")):
        write(f"{folder}/{path}", "new")
        ran, results = run(folder)
        expect(("".join(ran), results), (parts, ["passed", "passed"]), path)
    expect(run(folder, SEED="7")[0], {"a": "7", "b": "7"})
    expect([*run(folder, AGAIN="1")[0]], ["a", "b"])
    expect([*run(folder, STORIES="7")[0]], ["a", "b"])
    for content, parts in (("one", "ab"), ("one", ""), ("two", "ab")):
        peer = write(f"{folder}/build/etcd", content)
        expect("".join(run(folder, ETCD_PEER=peer)[0]), parts)
        write(f"{folder}/build/checkout/tests/t", content)
        expect("".join(run(folder, UPSTREAM_SOURCE=f"{folder}/build/checkout")[0]), parts)


def pages_flags_and_linked_programs_count_too(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f'test -e "doc/page.md"; {PASSES}')
    run(folder, UPSTREAM="build/named")
    os.mkdir(f"{folder}/build/named")
    os.symlink("../elsewhere", f"{folder}/build/named/bin")
    for path, parts in (("doc/page.md", "b"), ("build/elsewhere/x", "ab"), ("build/other", "")):
        write(f"{folder}/{path}", "new")
        expect("".join(run(folder, UPSTREAM="build/named")[0]), parts, path)
    expect([*run(folder, UPSTREAM="build/named", CFLAGS="-O0")[0]], ["a", "b"])


def a_part_that_is_edited_while_it_runs_is_not_recorded(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f"echo mended >test/upstream/b/x; {PASSES}")
    for parts in ("ab", "b"):
        write(f"{folder}/test/upstream/b/x", "broken")
        ran, results = run(folder, code=1)
        expect(("".join(ran), results), (parts, ["passed", "run again"]))


def a_skipped_case_runs_once_its_cause_is_gone(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", "echo 1..1; echo ok 1 $(strace || echo '# SKIP strace may not trace')")
    for status, parts in ((1, "ab"), (1, ""), (0, "b")):
        os.chmod(write(f"{folder}/build/strace", f"#!/bin/sh\nexit {status}"), 0o755)
        ran, _ = run(folder, code=status, PATH=f"{folder}/build:{os.environ['PATH']}")
        expect("".join(ran), parts)


def a_failed_part_keeps_its_seed(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f"{PASSES}; echo 'Bail out!'")
    seed = run(folder, code=1)[0]["b"]
    expect(run(folder, code=1), ({"b": seed}, ["passed", "FAILED"]))
    run(folder, code=1, SEED="0", CFLAGS="-O0")
    suite(folder, "b", PASSES)
    expect(run(folder, code=1), ({"b": "0"}, ["passed", "run again"]))
    expect(run(folder), ({"b": seed}, ["passed", "passed"]), "the fix meets the seed")
    expect(run(folder)[0], {})


def a_narrower_run_does_not_clear_a_failure(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", """echo 1..1
        if [ -n "$STORIES" ] || [ -e build/fixed ]; then echo ok 1
        elif [ -z "$ETCD_PEER" ]; then echo 'ok 1 # SKIP needs ETCD_PEER'
        else echo not ok 1; fi""")
    run(folder, code=1, SEED="7", ETCD_PEER="etcd")
    run(folder, SEED="7", ETCD_PEER="etcd", STORIES="1")
    run(folder, code=1, SEED="7")
    write(f"{folder}/build/fixed", "")
    expect(run(folder, ETCD_PEER="etcd", AGAIN="1")[0], {"a": "1", "b": "7"})
    expect(run(folder, ETCD_PEER="etcd", AGAIN="1")[0], {"a": "1", "b": "1"})


def a_second_failure_excuses_no_more_skips(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", """echo 1..2
        [ -e build/fixed ] && echo ok 1 || echo not ok 1
        [ -n "$ETCD_PEER" ] && echo ok 2 || echo 'ok 2 # SKIP needs ETCD_PEER'""")
    run(folder, code=1, SEED="7", ETCD_PEER="etcd")
    run(folder, code=1, SEED="7")
    write(f"{folder}/build/fixed", "")
    run(folder, code=1, SEED="7")
    expect(run(folder, ETCD_PEER="etcd", AGAIN="1")[0]["b"], "7")


def one_directory_names_upstreams_programs(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f'echo "$ETCD_PEER,$ETCD_36,$ETCD_35,$ETCD_34" >build/seen; {PASSES}')
    peer, previous, _ = (write(f"{folder}/build/up/{at}etcd", "") for at in ("", "3.6/", "3.4/"))
    run(folder, UPSTREAM="build/up", ETCD_36="", ETCD_35="", ETCD_34="named")
    expect(read(f"{folder}/build/seen"), f"{peer},{previous},,named\n")


# The first two cases end only if they run at the same time. The machine is taken to be idle.
# getattr() hides the marks from the Makefile, which would take them for this suite's.
CASES = """
import os, time, harness, kinds, workers
workers.idle_seconds = time.monotonic
def meet(_, own, other):
    open(own, "w").close()
    harness.until(lambda: os.path.exists(other), other)
def timed(_):
    harness.expect((os.environ["CASE_JOBS"], os.path.exists("build/b")), ("1", True))
tap = harness.Tap()
tap.case("one", meet, "build/a", "build/b")
tap.case("two", meet, "build/b", "build/a")
tap.case("fails", lambda _: harness.expect("seen here", ""))
tap.case("dies", lambda _: os._exit(0))
tap.case("data", getattr(kinds, "golden")(lambda _: None))
tap.case("timed", getattr(kinds, "timing")(timed))
harness.main(tap)
"""


def cases_run_in_parallel_and_timing_cases_alone(folder):
    cases = f"python3 {write(f'{folder}/build/cases', CASES)}"
    said = call(f"{ROOT}/test/run.py", "--jobs=2", "--case-jobs=2", "--kinds=plain golden",
                "--alone=t", f"t=KINDS=timing {cases}", f"a={cases}", cwd=folder, code=1,
                env={"CASE": ""})
    expect(re.findall(r"^(\w): (\d) passed, (\d) failed", said, re.M),
           [("a", "3", "2"), ("t", "1", "0")], said)
    expect_in("seen here", said)
    expect_in("not ok - a: dies", said)


def the_gate_reports_the_golden_part_as_not_run(folder):
    cases = f"python3 {write(f'{folder}/build/cases', CASES)}"
    said = call(f"{ROOT}/test/run.py", "--gate", "--kinds=plain", "--not-run=golden=no data",
                f"a=CASE=data {cases}", f"b=KINDS=golden {cases}",
                f"c=KINDS=golden CASE=one {cases}", code=1)
    expect(re.findall(r"^(\w): (\d) passed", said, re.M), [("a", "0"), ("b", "1"), ("c", "0")])
    expect_in("golden: not run: no data", said)
    expect(said.splitlines()[-1], "1 passed, 2 failed, 0 skipped")


def only_a_search_draws_seeds(folder):
    for name in "ab":
        suite(folder, name, PASSES)
    seeds = [run(folder, *options)[0]["a"] for options in ((), ["--search"], ["--search"])]
    expect((seeds[0], len(set(seeds))), ("1", 3))


def an_interrupted_run_is_continued(folder):
    suite(folder, "a", PASSES)
    suite(folder, "b", f"mkdir build/once && kill $PPID && tail -f /dev/null\n{PASSES}")
    expect(run(folder, code=143)[1], ["passed", "not run"])
    expect([*run(folder)[0]], ["b"])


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


def add(tap):
    for case in (a_part_runs_again_only_if_what_it_tests_has_changed, a_failed_part_keeps_its_seed,
                 a_narrower_run_does_not_clear_a_failure, only_a_search_draws_seeds,
                 an_interrupted_run_is_continued, it_fails_while_upstream_is_not_named,
                 a_second_failure_excuses_no_more_skips, one_directory_names_upstreams_programs,
                 cases_run_in_parallel_and_timing_cases_alone,
                 the_gate_reports_the_golden_part_as_not_run,
                 pages_flags_and_linked_programs_count_too,
                 a_part_that_is_edited_while_it_runs_is_not_recorded,
                 a_skipped_case_runs_once_its_cause_is_gone,
                 only_the_late_suites_wait_for_the_build):
        tap.case("runner: " + case.__name__.replace("_", " "), case)
