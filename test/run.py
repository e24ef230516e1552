#!/usr/bin/env python3
"""Runs suites that print TAP, and ends with one line: N passed, N failed, N skipped.

Each SUITE=COMMAND is given to the shell; a suite may have several commands. A suite's counts and
times are printed when it is done. A failed case is shown with its output, and again briefly at
the end. These count as failures too: a command that exits with an error, stops before its plan
is done, runs no case or exceeds the timeout, a skip that test/skips does not allow, and a report
of a sanitizer.
"""
import argparse
import atexit
import concurrent.futures
import fcntl
import functools
import glob
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "lib"))
import kernel
import ledger
import named
import sanitizers
from harness import go_version, shared

LINE = re.compile(r"^(not )?ok\b\s*(\d+)?\s*(?:-\s*)?(.*?)(?:\s*#\s*(SKIP|TODO)\b\s*(.*))?$", re.I)
TIMEOUT_S, LONG_TIMEOUT_S = 1800, 4 * 3600
FIXED_SEED = 1
SHOWN_LINES, TOLD_LINES = 80, 12
# Variables that select cases, sizes, seeds or other programs. The gate does not inherit them.
SETTINGS = re.compile(r"ETCD.*|UPSTREAM.*|LONG|(LIST_)?CASES?|.*SEEDS?|N|EVENTS|LEASES"
                      r"|SCRIPTS|FAULT_.*"
                      r"|GODEBUG|[A-Z]+SAN_OPTIONS|MAKE(FLAGS|LEVEL)|MFLAGS|PLANT|WATCH_EVENTS"
                      r"|SANITIZED|GOFAIL_.*|NOTIFY_SOCKET|AUTH|BENCH_.*"
                      r"|CHAINS|STORY|STORIES|KINDS|CASE_JOBS")
# A recorded result holds only for the same values of those and of these.
LONG_SETTINGS = re.compile(r"RELEASES|KUBERNETES|LAZYFS|ROUNDS|MUTANTS|ROBUSTNESS_TESTS"
                           r"|PACKAGING_FILES|SETS|KEYS|FAILPOINTS_BIN|CC|CFLAGS|LDFLAGS")
# A command that begins so may run no case, because another command of its suite has them all.
SELECTIONS = ("KINDS=", "SANITIZED=")
UNRECORDED = ("SEED", "CASE_JOBS", "MAKEFLAGS", "MAKELEVEL", "MFLAGS")
TMPDIR_LENGTH_MAX = 32  # the path of a unix socket below it must fit in 108 bytes

LOCK = threading.RLock()  # guards the totals and the output
RUNNING = set()  # the process groups of the commands


# --- allowed skips --------------------------------------------------------------------------------

@functools.cache
def succeeds(command):
    return subprocess.run(command, shell=True, capture_output=True).returncode == 0


def go_is_old():
    said = subprocess.run("go version", shell=True, capture_output=True, text=True).stdout
    with open(os.path.join(HERE, "lib/go/go.mod")) as module:
        return go_version(said, r"\bgo") < go_version(module.read(), r"\ngo ")


def has_acls():
    with tempfile.NamedTemporaryFile() as file:
        try:
            os.setxattr(file.name, "user.test", b"")
            os.setxattr(file.name, "system.posix_acl_access", b"\2\0\0\0")
        except OSError:
            return False
    return True


def has_file_leases():
    with tempfile.NamedTemporaryFile() as file:
        try:
            return fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK) == 0
        except OSError:
            return False


# Each takes the text that the pattern matched and the environment of the suites.
CONDITIONS = {
    "no-shared": lambda *_: shared() is None,
    "not-root": lambda *_: os.geteuid() != 0,
    "old-go": lambda *_: go_is_old(),
    "no-mount": lambda *_: not succeeds("unshare --mount mount -t tmpfs none /tmp"),
    "no-ptrace": lambda *_: not succeeds("strace -o /dev/null true"),
    "no-ipv6": lambda *_: not succeeds("grep -q ' lo$' /proc/net/if_inet6"),
    "no-dev-full": lambda *_: not os.access("/dev/full", os.W_OK),
    "no-policies": lambda *_: not succeeds("chrt --idle 0 true"),
    "no-leases": lambda *_: not has_file_leases(),
    "no-acls": lambda *_: not has_acls(),
    "no-seccomp": lambda *_: not kernel.has_seccomp(),
    "no-landlock": lambda *_: not kernel.has_landlock(),
    "no-core-files": lambda *_: not kernel.writes_core_files(),
    "no-apt": lambda *_: shutil.which("apt-get") is None,
    "no-history": lambda commit, _: not succeeds(
        f"git --git-dir={shlex.quote(HERE)}/../.git cat-file -e {commit}"),
    "unnamed": lambda variable, environment: not environment.get(variable),
}


def read_skips():
    rules = []
    for path in sorted(glob.glob(f"{HERE}/**/skips", recursive=True)):
        with open(path) as lines:
            rows = [line.strip().split(None, 1) for line in lines if line.partition("#")[0].strip()]
        for row in rows:
            if len(row) != 2 or row[0] not in CONDITIONS:
                sys.exit(f"{path}: '{row[0]}' needs a pattern and must be one of {[*CONDITIONS]}")
            rules.append((CONDITIONS[row[0]], re.compile(row[1])))
    return rules


def may_skip(reason, options):
    return any(holds(found.group(0), options.environment)
               for holds, pattern in options.skips for found in pattern.finditer(reason))


# --- results --------------------------------------------------------------------------------------

class Suite:
    def __init__(self, name):
        self.name, self.passed, self.failed, self.skipped = name, 0, 0, []
        self.reasons = []  # of the skips
        self.seconds, self.cpu_seconds = 0.0, 0.0
        self.commands = 0  # that are still to end
        self.told = []  # of each failure, its name and the last that it printed
        self.seed, self.entry, self.result = None, None, None  # the last two: of the ledger

    def resume(self, commands, options):
        """Takes over a recorded result that a run cannot improve. A failed part keeps its seed."""
        settings = {name: value for name, value in options.environment.items()
                    if (SETTINGS.fullmatch(name) or LONG_SETTINGS.fullmatch(name))
                    and value and name not in UNRECORDED}
        settings["SHARED"] = " ".join(filter(None, map(shared, ("golden", "raft-testdata"))))
        self.entry = ledger.Entry(options.records, self.name, commands, settings)
        if os.environ.get("SEED"):
            return
        earlier = None if options.search or os.environ.get("AGAIN") else self.entry.read()
        if seed := self.entry.failed_seed():
            self.seed = seed
        elif earlier and not earlier["failed"] and all(may_skip(reason, options)
                                                       for reason in earlier["reasons"]):
            self.result, self.passed, self.skipped = earlier, earlier["passed"], earlier["skipped"]

    def fail(self, what, noise):
        self.failed += 1
        text = f"not ok - {self.name}: {what}\n"
        print(text + "".join(f"    {n}\n" for n in noise[-SHOWN_LINES:]), end="", flush=True)
        self.told.append(text + "".join(f"    {n[:200]}\n" for n in noise[-TOLD_LINES:]))

    def skip(self, name, reason, options):
        if may_skip(reason, options):
            self.skipped.append(f"{self.name}: {name}: {reason}")
            self.reasons.append(reason)
        else:
            self.fail(f"{name}: test/skips does not allow this skip here: {reason}", [])

    def end_command(self):
        self.commands -= 1
        if self.commands == 0 and not (self.passed or self.failed or self.skipped):
            self.fail("ran no case", [])
        if self.commands == 0:
            print(f"{self.name}: {self.passed} passed, {self.failed} failed, {len(self.skipped)}"
                  f" skipped ({self.seconds:.1f} s, {self.cpu_seconds:.1f} s of CPU)", flush=True)
        if self.commands == 0 and self.entry:
            self.result = {"passed": self.passed, "failed": self.failed, "skipped": self.skipped,
                           "reasons": self.reasons, "seed": self.seed, "seconds": self.seconds,
                           "ended": time.strftime("%F %R")}
            self.result["again"] = self.entry.write(self.result)


def read_tap(suite, lines, options):
    """Counts the cases of one command; returns (planned, seen, last lines).

    Some suites say why a case failed before its line, and some after it.
    """
    planned, seen, noise, reason, failed = None, 0, [], "", None
    for line in lines:
        plan = re.match(r"^1\.\.(\d+)", line)
        case = LINE.match(line)
        if plan:
            planned = (planned or 0) + int(plan.group(1))
        elif case:
            seen += 1
            if failed:
                suite.fail(failed[0], failed[1] + noise)
            failed = None
            bad, _, name, directive, why = case.groups()
            if directive and directive.upper() == "SKIP":
                suite.skip(name or why, reason or why or "no reason given", options)
            elif bad or directive:
                failed = (name, noise)
            else:
                suite.passed += 1
            noise, reason = [], ""
        else:
            said = re.search(r"SKIP: (.*)", line)
            reason = said.group(1) if said else reason
            noise.append(line)
    if failed:
        suite.fail(failed[0], failed[1] + noise)
    return planned, seen, noise


# --- commands -------------------------------------------------------------------------------------

def kill_group(group):
    try:
        os.killpg(group, signal.SIGKILL)
    except ProcessLookupError:
        pass


def execute(command, options, in_background, **variables):
    """Returns (exit code, output lines, CPU seconds). Ends whatever the command left running."""
    # A shell ignores SIGINT in a background job, and the programs under test would inherit that.
    arguments = ["env", "--default-signal",
                 *(f"{name}={value}" for name, value in variables.items() if value),
                 "/bin/bash", "-c", command]
    if in_background:
        arguments = ["nice", "-n", "19", *arguments]
    with tempfile.TemporaryFile("a+b") as output:
        child = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                                 env=options.environment, start_new_session=True, umask=0o022)
        RUNNING.add(child.pid)
        timer = threading.Timer(options.timeout, kill_group, [child.pid])
        timer.start()
        _, status, usage = os.wait4(child.pid, 0)
        child.returncode = os.waitstatus_to_exitcode(status)
        timer.cancel()
        kill_group(child.pid)
        RUNNING.discard(child.pid)
        output.seek(0)
        lines = output.read().decode(errors="replace").removesuffix("\n").split("\n")
    return child.returncode, lines, usage.ru_utime + usage.ru_stime


def build(options):
    """Runs --build in the time that the suites leave idle. Returns whether it succeeded."""
    if not options.build:
        return True
    start = time.monotonic()
    code, lines, cpu_seconds = execute(options.build, options, True)
    with LOCK:
        print(*filter(None, lines), f"build for the late suites: {time.monotonic() - start:.0f} s,"
              f" {cpu_seconds:.0f} s of CPU", sep="\n", flush=True)
    return code == 0


def run(suite, command, options):
    if suite.name in options.late and not options.built.result():
        with LOCK:
            if not suite.failed:
                suite.fail("its programs did not build", [])
            suite.end_command()
        return
    start = time.monotonic()
    case_jobs = 1 if suite.name in options.alone else options.case_jobs
    in_background = suite.name == options.background
    with sanitizers.report_folder() as reports:
        code, lines, cpu_seconds = execute(
            command, options, in_background, SEED=suite.seed, CASE_JOBS=case_jobs,
            **sanitizers.variables(reports), **({} if in_background else sanitizers.PERTURB))
        report = sanitizers.reports_in(reports).splitlines()
    seconds = time.monotonic() - start
    with LOCK:
        if options.logs:
            with open(os.path.join(options.logs, f"{suite.name}.log"), "a") as log:
                print(f"$ {command}", *lines, *report,
                      f"# {seconds:.1f} s, {cpu_seconds:.1f} s of CPU\n", sep="\n", file=log)
        failed_before = suite.failed
        planned, seen, noise = read_tap(suite, lines, options)
        if report:
            suite.fail(f"{command}: a sanitizer has reported an error", report[:SHOWN_LINES])
        wrong = None
        if code == -signal.SIGKILL and seconds >= options.timeout:
            wrong = f"timed out after {options.timeout:g} s and {seen} cases"
        elif planned is None:
            wrong = f"printed no plan after {seen} cases (exit {code})"
        elif seen < planned:
            wrong = f"stopped after {seen} of {planned} cases (exit {code})"
        elif any(line.startswith("Bail out!") for line in lines):
            wrong = f"bailed out after {seen} cases"
        elif seen == 0 and not command.startswith(SELECTIONS):
            wrong = "ran no case"
        elif code != 0 and suite.failed == failed_before:
            wrong = f"ended with exit {code} though no case failed"
        if wrong:
            suite.fail(f"{command}: {wrong}", noise)
        suite.seconds += seconds
        suite.cpu_seconds += cpu_seconds
        suite.end_command()


@functools.cache
def python_folder():
    """A directory that has this interpreter as `python3`, and nothing else."""
    folder = tempfile.mkdtemp(prefix="etcd-python-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    os.chmod(folder, 0o755)
    os.symlink(sys.executable, os.path.join(folder, "python3"))
    return folder


def environment_for(options):
    found = {name: value for name, value in os.environ.items()
             if not (options.gate and SETTINGS.fullmatch(name))}
    found.update(CMOCKA_MESSAGE_OUTPUT="TAP", TZ="UTC", PYTHONPATH=os.path.join(HERE, "lib"))
    # The suites start Python thousands of times, and a version manager's shim doubles that cost.
    found["PATH"] = os.pathsep.join((python_folder(), found.get("PATH", os.defpath)))
    if len(found.get("TMPDIR", "")) > TMPDIR_LENGTH_MAX:
        del found["TMPDIR"]
    # No program under test may use this machine's proxy. They prefer NO_PROXY, while pip, curl and
    # apt, which may need the proxy for downloads, prefer no_proxy.
    exceptions = found.get("no_proxy") or found.get("NO_PROXY")
    found["no_proxy"] = ",".join(filter(None, (exceptions, "127.0.0.1", "localhost")))
    found["NO_PROXY"] = "*"
    if options.kinds:
        found["KINDS"] = options.kinds
    if options.long:
        found.update(named.derived(found), LONG="1")
        seed = random.randrange(1, 2**31) if options.search else FIXED_SEED
        found["SEED"] = found.get("SEED") or str(seed)
        print(f"seed {found['SEED']}", flush=True)
    return found


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=1, help="commands that run at a time")
    parser.add_argument("--case-jobs", type=int, help="cases of a command that may run at a time")
    parser.add_argument("--alone", type=str.split, default=[], metavar="SUITES",
                        help="these run last, one case at a time")
    parser.add_argument("--kinds", help="set KINDS, which test/lib/kinds.py explains")
    parser.add_argument("--not-run", action="append", default=[], metavar="SUITE=REASON",
                        help="report a suite that cannot run here")
    parser.add_argument("--timeout", type=float, help="seconds that one command may take")
    parser.add_argument("--gate", action="store_true", help="ignore the caller's test settings")
    parser.add_argument("--long", action="store_true", help="set LONG=1, and SEED if it is unset")
    parser.add_argument("--search", action="store_true",
                        help="with --long: draw a fresh SEED, and repeat parts that have passed")
    parser.add_argument("--background", metavar="SUITE",
                        help="run its commands beside the jobs, in turn and at a low priority")
    parser.add_argument("--build", metavar="COMMAND", help="run it first in the background")
    parser.add_argument("--late", type=str.split, default=[], metavar="SUITES",
                        help="these start last, and only after --build has succeeded")
    parser.add_argument("--records", metavar="DIR",
                        help="with --long: keep results in DIR, resume, and fail after any skip")
    parser.add_argument("--logs", metavar="DIR", help="keep all output in DIR/SUITE.log")
    parser.add_argument("commands", nargs="+", metavar="SUITE=COMMAND")
    options = parser.parse_args()
    options.timeout = options.timeout or (LONG_TIMEOUT_S if options.long else TIMEOUT_S)
    options.environment = environment_for(options)
    options.skips = read_skips()
    return options


def print_table(suites):
    if any(suite.entry for suite in suites):
        print(ledger.table({suite.name: suite.result for suite in suites}), flush=True)


def interrupted(suites, number, _):
    LOCK.acquire()  # for good: a command that is killed here has no result
    for group in list(RUNNING):
        kill_group(group)
    print_table(suites)
    os._exit(128 + number)


def main():
    options = parse_options()
    by_name, commands = {}, []
    suites = by_name.values()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, functools.partial(interrupted, suites))
    for argument in options.commands:
        name, command = argument.split("=", 1)
        by_name.setdefault(name, Suite(name)).commands += 1
        commands.append((by_name[name], command, options))
    for suite in suites:
        suite.seed = options.environment.get("SEED")
        if options.records:
            suite.resume([command for of, command, _ in commands if of is suite], options)
    commands = sorted((each for each in commands if each[0].result is None),
                      key=lambda each: each[0].name in options.late)
    if options.records and (missing := named.missing(options.environment)):
        print(f"cases will be skipped if they need {', '.join(missing)}", flush=True)
    if options.logs:
        os.makedirs(options.logs, exist_ok=True)
        for name in {each[0].name for each in commands}:
            open(os.path.join(options.logs, f"{name}.log"), "w").close()
    with (concurrent.futures.ThreadPoolExecutor(options.jobs) as pool,
          concurrent.futures.ThreadPoolExecutor(1) as background):
        options.built = background.submit(build, options)
        pools = {options.background: background}
        for done in [pools.get(each[0].name, pool).submit(run, *each) for each in commands
                     if each[0].name not in options.alone]:
            done.result()
        for each in commands:
            if each[0].name in options.alone:
                pool.submit(run, *each).result()
    for name, reason in (text.split("=", 1) for text in options.not_run):
        print(f"{name}: not run: {reason}")
    print("".join(f"skipped {text}\n" for suite in suites for text in suite.skipped), end="")
    print("".join(text for suite in suites for text in suite.told), end="")
    failed = [suite for suite in suites if suite.failed]
    for suite in failed if options.long else ():
        print(f"to replay: make check-long PARTS='{suite.name}' SEED={suite.seed}")
    print_table(suites)
    incomplete = options.records and any(suite.skipped for suite in suites)
    if incomplete:
        print("not green: the skipped cases above name what they need")
    for suite in suites:
        if suite.result and suite.result.get("again"):
            print(f"not green: run {suite.name} again: {suite.result['again']}")
            incomplete = True
    print(f"{sum(s.passed for s in suites)} passed, {sum(s.failed for s in suites)} failed, "
          f"{sum(len(s.skipped) for s in suites)} skipped")
    return 1 if failed or incomplete else 0


if __name__ == "__main__":
    sys.exit(main())
