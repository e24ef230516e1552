"""The harness notices each kind of report, from a process that nobody looks at."""
import os
import signal
import subprocess

import harness
import sanitizers
from builds import BUILD, read, write
from harness import ROOT, expect, expect_in

PLANTED = f"{BUILD}-address-undefined/test/lib/programs/planted"
SERVER = f"{BUILD}-address-undefined/bin/etcd-server"
REPORTS = {"free": "heap-use-after-free", "return": "stack-use-after-return",
           "leak": "detected memory leaks", "overflow": "UndefinedBehaviorSanitizer"}


def report_of(folder, run):
    try:
        with sanitizers.watching(folder, []):
            run()
    except AssertionError as failure:
        return str(failure)
    raise AssertionError("the report went unnoticed")


def a_report_fails_its_case(folder, error):
    expect_in(REPORTS[error], report_of(
        folder, lambda: subprocess.run([PLANTED, error], capture_output=True, check=False)))


def an_abort_fails_its_case(folder):
    """That is how a failed assertion ends, and the member is in its sandbox."""
    m = harness.Member(folder, program=SERVER)
    expect_in("ABRT", report_of(folder, lambda: m.start().stop(signal.SIGABRT)))


def a_report_without_options_has_its_own_exit_code(folder):
    m = harness.Member(folder, program=SERVER, wrap=("env", "-i")).start()
    expect(m.stop(signal.SIGSEGV), 86)
    os.remove(m.log_path)


def a_report_fails_its_command(folder):
    script = write(f"{folder}/suite", f"{PLANTED} free; echo 1..1; echo ok 1\n")
    done = subprocess.run([f"{ROOT}/test/run.py", f"a=bash {script}"], capture_output=True,
                          text=True, check=False)
    expect(done.returncode, 1, done.stdout)
    expect_in(REPORTS["free"], done.stdout)


def servers_stop_in_order_and_the_heap_is_perturbed(folder):
    with sanitizers.watching(folder, harness.RUNNING):
        m = harness.Member(folder, program=SERVER).start()
        expect_in("MALLOC_PERTURB_", read(f"/proc/{m.child.pid}/environ"))
    expect_in("received signal", m.log())
    with sanitizers.watching(folder, [], perturbs=False):
        expect(os.environ.get("MALLOC_PERTURB_"), None)


CASES = [*((f"a planted {error} fails its case", a_report_fails_its_case, error)
           for error in REPORTS),
         ("an abort fails its case", an_abort_fails_its_case),
         ("one without options has its own exit code",
          a_report_without_options_has_its_own_exit_code),
         ("one outside any case fails its command", a_report_fails_its_command),
         ("servers stop in order, and the heap is perturbed",
          servers_stop_in_order_and_the_heap_is_perturbed)]
