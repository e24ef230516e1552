"""The options of the sanitizers, their reports, and the cases that run without them.

test/run.py watches every command in this way, and harness.py every case. A report of any process
fails it, even if nobody looks at the exit code of that process.

$SANITIZED=1 says that $BIN has the programs under ASan and UBSan, and leaves out the cases that
test/unsanitized lists. $SANITIZED=0 runs only those. Without the variable, all cases run.

Sanitized servers are stopped in order at the end of a case, so that leaks show; a process under
strace looks for none. In the short form, programs that only serve a case are the ordinary ones
(harness.HELPERS). Ordinary programs run with MALLOC_PERTURB_, except in the cases that measure
memory or time. The slabs and the table of leases reuse a freed place at once, so ASan can miss a
stale pointer into them.
"""
import contextlib
import functools
import glob
import os
import re
import signal
import sys
import tempfile
from pathlib import Path

TABLE = Path(__file__).resolve().parent.parent / "unsanitized"
OPTIONS = {
    # The shims of LD_PRELOAD come before the sanitizer's library.
    "ASAN_OPTIONS": "detect_leaks=1:detect_stack_use_after_return=1:verify_asan_link_order=0",
    # Beside ASan, gcc's UBSan writes only its summary to log_path, and the rest to standard error.
    "UBSAN_OPTIONS": "print_summary=1:print_stacktrace=1",
    "TSAN_OPTIONS": "second_deadlock_stack=1",
}
# In the ordinary build, glibc overwrites new and freed blocks.
PERTURB = {"MALLOC_PERTURB_": "165"}
# A panic of upstream's programs has the same words as UBSan.
REPORT = re.compile(rb"ERROR: \w+Sanitizer|WARNING: ThreadSanitizer|(?<!panic): runtime error: ")
# LeakSanitizer's tracer says this if a case kills a process during the check at its exit.
INTERRUPTED = re.compile(rb"(?m)^==\d+==Unable to get registers from thread \d+\.\n")
SERVER = re.compile(r"-(address|thread)[\w-]*/bin/etcd-server$")
TOLD_BYTES = 8000
STOP_S = 60


# --- cases that run without sanitizers ------------------------------------------------------------

@functools.cache
def rows():
    """Returns (builds, pattern) for each row of the table that names the running suite."""
    suite = Path(sys.argv[0]).resolve().parent.name
    lines = [line for line in TABLE.read_text().splitlines() if line and line[0] != "#"]
    return [(builds, pattern)
            for name, builds, pattern, _reason in (re.split(r"  +", line) for line in lines)
            if name == suite]


def builds_of(case):
    """Returns "plain" or "both" for a case of the table, and None for any other."""
    return next((builds for builds, pattern in rows() if re.search(pattern, case)), None)


def is_wanted(case):
    builds = builds_of(case)
    return {"1": builds != "plain", "0": builds is not None}.get(os.environ.get("SANITIZED"), True)


def stale_patterns(cases):
    return [pattern for _, pattern in rows() if not any(re.search(pattern, c) for c in cases)]


# --- reports --------------------------------------------------------------------------------------

@contextlib.contextmanager
def report_folder():
    """Gives a directory into which a process of any user may write."""
    with tempfile.TemporaryDirectory(prefix="etcd-reports-", ignore_cleanup_errors=True) as folder:
        os.chmod(folder, 0o777)
        yield folder


def variables(reports):
    return {name: f"{options}:log_path={reports}/report" for name, options in OPTIONS.items()}


def inherited():
    """Returns the variables that a process with an environment of its own must keep."""
    return {name: os.environ[name] for name in (*OPTIONS, *PERTURB) if name in os.environ}


def reports_in(reports):
    text = b"".join(path.read_bytes() for path in sorted(Path(reports).iterdir()))
    return INTERRUPTED.sub(b"", text)[:TOLD_BYTES].decode(errors="replace")


def report_in_logs(folder):
    """Finds the details of UBSan, and the report of a process that had no options."""
    for path in filter(os.path.isfile, glob.glob(f"{folder}/**/*.log", recursive=True)):
        text = Path(path).read_bytes()
        if found := REPORT.search(text):
            line = text.rfind(b"\n", 0, found.start()) + 1
            return f"{path}:\n" + text[line:line + TOLD_BYTES].decode(errors="replace")
    return ""


def is_sanitized_server(child):
    try:
        return child.poll() is None and SERVER.search(os.readlink(f"/proc/{child.pid}/exe"))
    except OSError:
        return False


def stop_in_order(running):
    """Leaks are reported at an orderly exit only."""
    servers = [each.child for each in running
               if getattr(each, "child", None) and is_sanitized_server(each.child)]
    for child in servers:
        child.send_signal(signal.SIGCONT)
        child.terminate()
    for child in servers:
        child.wait(STOP_S)


@contextlib.contextmanager
def setting(values):
    """Sets variables of the environment for the block; None unsets one."""
    def assign(new):
        for name, value in new.items():
            os.environ.pop(name, None)
            os.environ.update({name: value} if value else {})

    before = {name: os.environ.get(name) for name in values}
    assign(values)
    try:
        yield
    finally:
        assign(before)


@contextlib.contextmanager
def watching(folder, running, perturbs=True):
    """Surrounds a case that logs into `folder`, and whose processes are in the list `running`."""
    heap = PERTURB if perturbs else dict.fromkeys(PERTURB)
    with report_folder() as reports, setting({**variables(reports), **heap}):
        try:
            yield
            stop_in_order(running)
        finally:
            said = reports_in(reports)
            if said or os.environ.get("SANITIZED") == "1":
                said += report_in_logs(folder)
            if said:  # also if the case has failed, because the report is the cause
                raise AssertionError(said)
