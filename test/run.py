#!/usr/bin/env python3
"""Runs suites that print TAP, and ends with one line: N passed, N failed, N skipped.

Each SUITE=COMMAND is given to the shell; a suite may have several commands. A suite's counts and
times are printed when it is done. A failed case is shown with its output, and again briefly at
the end. These count as failures too: a command that exits with an error, stops before its plan
is done, runs no case or exceeds the timeout, a skip that test/skips does not allow, and a report
of a sanitizer.

With --record, the cases of all suites form one queue, and those that have passed are left out.
test/lib/plan.py makes the queue, and test/lib/ledger.py keeps the results.
"""
import argparse
import atexit
import collections
import concurrent.futures
import fcntl
import functools
import glob
import math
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
import inputs
import kernel
import ledger
import named
import plan
import queued
import sanitizers
import sizes
import workers
from harness import go_version, shared

LINE = re.compile(r"^(not )?ok\b\s*(\d+)?\s*(?:-\s*)?(.*?)(?:\s*#\s*(SKIP|TODO)\b\s*(.*))?$", re.I)
TIMEOUT_S, LONG_TIMEOUT_S = 1800, 4 * 3600
# A case of the queue hangs once it has taken this many times as long as its slowest recorded pass.
# The minimum leaves time for downloads and builds that the recorded pass found done.
HUNG_FACTOR, HUNG_MIN_S = 4, 600
UNRECORDED_TIMEOUT_S = 3600  # with the fixed seed
PROGRESS_S, LONG_PROGRESS_S = 60, 300
POLL_S = 1
BACKGROUND_JOBS = 2  # so the lint runs beside the build, and is not left to run alone at the end
SHOWN_LINES, TOLD_LINES = 80, 12
# Variables that select cases, sizes, seeds or other programs. The gate does not inherit them.
SETTINGS = re.compile(r"ETCD.*|UPSTREAM.*|LONG|(LIST_)?CASES?|.*SEEDS?|N|EVENTS|LEASES"
                      r"|SCRIPTS|FAULT_.*|DURATION|EVERY|IMAGES|AT_ONCE|E2E_TEST_MINIMAL"
                      r"|SERVER_PROGRAM|(COSTS|KUBE|SOAK|STEADY|VOLUME)_.*|SHAPES.*|VOLUMES"
                      r"|GODEBUG|[A-Z]+SAN_OPTIONS|MAKE(FLAGS|LEVEL)|MFLAGS|PLANT|WATCH_EVENTS"
                      r"|SANITIZED|GOFAIL_.*|NOTIFY_SOCKET|AUTH|BENCH_.*"
                      r"|CHAINS|STORY|STORIES|KINDS|CASE_JOBS")
# A recorded result holds only for the same values of those and of these.
LONG_SETTINGS = re.compile(r"RELEASES|KUBERNETES|LAZYFS|WEEK_.*|ROUNDS|MUTANTS|ROBUSTNESS_TESTS"
                           r"|S3_PROGRAMS|GITOPS"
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
    "not-debian12": lambda *_: not succeeds("grep -q '^12' /etc/debian_version"),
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
        self.seconds, self.cpu_seconds = 0.0, 0.0
        self.commands = 0  # that are still to end
        self.told = []  # of each failure, its name and the last that it printed
        self.failed_seeds = set()
        self.waiting = 0  # cases of the queue that have no result yet
        self.changed = None  # a source that was edited during the run
        self.commits = set()  # at which its cases have passed
        self.flaky = []  # cases that have failed and then passed with the same inputs

    def fail(self, what, noise):
        self.failed += 1
        text = f"not ok - {self.name}: {what}\n"
        print(text + "".join(f"    {n}\n" for n in noise[-SHOWN_LINES:]), end="", flush=True)
        self.told.append(text + "".join(f"    {n[:200]}\n" for n in noise[-TOLD_LINES:]))

    def skip(self, name, reason, options):
        if may_skip(reason, options):
            self.skipped.append(f"{self.name}: {name}: {reason}")
        else:
            self.fail(f"{name}: test/skips does not allow this skip here: {reason}", [])

    def end_command(self):
        self.commands -= 1
        if self.commands == 0 and not (self.passed or self.failed or self.skipped):
            self.fail("ran no case", [])
        if self.commands == 0:
            print(f"{self.name}: {self.passed} passed, {self.failed} failed, {len(self.skipped)}"
                  f" skipped ({self.seconds:.1f} s, {self.cpu_seconds:.1f} s of CPU)", flush=True)

    def is_empty(self):
        return not (any(counts(self)) or self.waiting)

    def verdict(self):
        if self.failed:
            return "FAILED"
        if self.flaky:
            return "FLAKY"
        if self.changed:
            return "run again"
        if self.skipped or self.waiting:
            return "incomplete" if self.passed else "not run"
        return "passed"


def read_tap(suite, lines, options):
    """Counts the cases of one command; returns (planned, seen, last lines).

    Some suites say why a case failed before its line, and some after it.
    """
    planned, seen, noise, reason, failed = None, 0, [], "", None
    for line in lines:
        count = re.match(r"^1\.\.(\d+)", line)
        case = LINE.match(line)
        if count:
            planned = (planned or 0) + int(count.group(1))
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


class Watchdog(threading.Thread):
    """Kills a command that stays in one case for too long. `limits` has the seconds of each case,
    and the command's output shows where a case ends. The last limit covers all the rest."""

    def __init__(self, group, output, limits):
        super().__init__()
        self.group, self.output, self.limits = group, output.fileno(), limits
        self.stopped = threading.Event()
        self.exceeded = None  # the limit at which it has killed the command
        self.start()

    def cases_ended(self):
        text = os.pread(self.output, os.fstat(self.output).st_size, 0).decode(errors="replace")
        return len(queued.ENDED.findall(text))

    def run(self):
        for number, limit in enumerate(self.limits, 1):
            deadline = time.monotonic() + limit
            while number == len(self.limits) or self.cases_ended() < number:
                if time.monotonic() >= deadline:
                    self.exceeded = limit
                    kill_group(self.group)
                    return
                if self.stopped.wait(min(POLL_S, limit)):
                    return

    def stop(self):
        self.stopped.set()
        self.join()


def execute(command, options, in_background, limits=None, **variables):
    """Returns (exit code, output lines, CPU seconds, the limit that it exceeded or None). Ends
    whatever the command left running."""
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
        # On a busy machine, a command in the background hardly advances.
        timeout = LONG_TIMEOUT_S if in_background else options.timeout
        watchdog = Watchdog(child.pid, output, limits or [timeout])
        _, status, usage = os.wait4(child.pid, 0)
        child.returncode = os.waitstatus_to_exitcode(status)
        watchdog.stop()
        kill_group(child.pid)
        RUNNING.discard(child.pid)
        output.seek(0)
        lines = output.read().decode(errors="replace").removesuffix("\n").split("\n")
    return child.returncode, lines, usage.ru_utime + usage.ru_stime, watchdog.exceeded


def build(options):
    """Runs --build in the time that the suites leave idle. Returns whether it succeeded."""
    if not options.build:
        return True
    start = time.monotonic()
    code, lines, cpu_seconds, _ = execute(options.build, options, True)
    with LOCK:
        print(*filter(None, lines), f"build for the late suites: {time.monotonic() - start:.0f} s,"
              f" {cpu_seconds:.0f} s of CPU", sep="\n", flush=True)
    return code == 0


Outcome = collections.namedtuple("Outcome", "code lines report seconds exceeded")


def observe(suite, command, options, limits=None, **variables):
    """Runs a command of a suite under the sanitizers' options, and logs it."""
    start = time.monotonic()
    in_background = suite.name == options.background
    with sanitizers.report_folder() as reports:
        code, lines, cpu_seconds, exceeded = execute(
            command, options, in_background, limits, **variables,
            **sanitizers.variables(reports), **({} if in_background else sanitizers.PERTURB))
        report = sanitizers.reports_in(reports).splitlines()
    seconds = time.monotonic() - start
    with LOCK:
        if options.logs:
            with open(os.path.join(options.logs, f"{suite.name}.log"), "a") as log:
                print(f"$ {command}", *lines, *report,
                      f"# {seconds:.1f} s, {cpu_seconds:.1f} s of CPU\n", sep="\n", file=log)
        suite.seconds += seconds
        suite.cpu_seconds += cpu_seconds
    return Outcome(code, lines, report, seconds, exceeded)


def judge(suite, command, outcome, options, may_be_empty=False):
    code, lines, report, _, exceeded = outcome
    failed_before = suite.failed
    planned, seen, noise = read_tap(suite, lines, options)
    if report:
        suite.fail(f"{command}: a sanitizer has reported an error", report[:SHOWN_LINES])
    wrong = None
    if exceeded:
        wrong = f"timed out after {exceeded:g} s and {seen} cases"
    elif planned is None:
        wrong = f"printed no plan after {seen} cases (exit {code})"
    elif seen < planned:
        wrong = f"stopped after {seen} of {planned} cases (exit {code})"
    elif any(line.startswith("Bail out!") for line in lines):
        wrong = f"bailed out after {seen} cases"
    elif seen == 0 and not may_be_empty and not command.startswith(SELECTIONS):
        wrong = "ran no case"
    elif code != 0 and suite.failed == failed_before:
        wrong = f"ended with exit {code} though no case failed"
    if wrong:
        suite.fail(f"{command}: {wrong}", noise)


def run(suite, command, options):
    if suite.name in options.late and not options.built.result():
        with LOCK:
            if not suite.failed:
                suite.fail("its programs did not build", [])
            suite.end_command()
        return
    outcome = observe(suite, command, options, CASE_JOBS=options.case_jobs)
    with LOCK:
        judge(suite, command, outcome, options)
        if suite.failed:
            suite.failed_seeds.add(options.environment.get("SEED"))
        suite.end_command()


def empty_logs(names, options):
    if options.logs:
        os.makedirs(options.logs, exist_ok=True)
        for name in names:
            open(os.path.join(options.logs, f"{name}.log"), "w").close()


def print_progress(futures, seconds):
    suites = set(futures.values())
    running = sorted({suite.name for future, suite in futures.items() if future.running()})
    with LOCK:
        print(f"minute {seconds / 60:.0f}: {sum(not suite.commands for suite in suites)} of"
              f" {len(suites)} suites are done; running: {', '.join(running)}", flush=True)


def run_commands(commands, options):
    for suite, _ in commands:
        suite.commands += 1
    empty_logs({suite.name for suite, _ in commands}, options)
    with (concurrent.futures.ThreadPoolExecutor(options.jobs) as pool,
          concurrent.futures.ThreadPoolExecutor(BACKGROUND_JOBS) as background):
        options.built = background.submit(build, options)
        pools = {options.background: background}
        futures = {pools.get(suite.name, pool).submit(run, suite, command, options): suite for
                   suite, command in sorted(commands, key=lambda c: c[0].name in options.late)}
        began = time.monotonic()
        while concurrent.futures.wait(futures, options.progress).not_done:
            print_progress(futures, time.monotonic() - began)
        for done in futures:
            done.result()


# --- the queue of a long run ----------------------------------------------------------------------

class LongRun:
    def __init__(self, commands, options):
        self.options, self.ledger = options, ledger.Ledger(options.record)
        self.suites = {suite.name: suite for suite, _ in commands}
        settings = {name: value for name, value in options.environment.items()
                    if (SETTINGS.fullmatch(name) or LONG_SETTINGS.fullmatch(name))
                    and value and name not in UNRECORDED}
        settings["SHARED"] = " ".join(filter(None, map(shared, ("golden", "raft-testdata"))))
        self.jobs = [plan.Job(suite.name, command, settings, options)
                     for suite, command in commands]
        self.taken = set()  # the names of the cases that this run has queued or found recorded
        self.logged = set()  # the suites whose logs it has begun
        self.commit = inputs.commit()
        self.earlier = inputs.commits_since(options.since) if options.since else []
        if options.since and not self.earlier:
            sys.exit(f"{options.since} is not a commit in the history of HEAD")
        self.signal = None
        self.began = self.told = time.monotonic()

    def list_cases(self, job, seed):
        listing = None
        if job.lists:
            code, lines, *_ = execute(f"{job.command} {queued.LIST}", self.options, False,
                                      [HUNG_MIN_S], SEED=seed)
            listing = None if code else queued.listing_in(lines)
            if not listing or not (listing["cases"] or job.command.startswith(SELECTIONS)):
                wrong = "ran no case" if listing else f"cannot list its cases (exit {code})"
                with LOCK:
                    self.suites[job.part].fail(f"{job.command}: {wrong}", [] if listing else lines)
                return []
        with LOCK:
            return job.cases(seed, listing, self.ledger)

    def recorded_pass(self, case):
        earlier = self.ledger.passed_earlier(case.name, case.setup, self.earlier)
        if earlier and case.code.own.isdisjoint(inputs.changed_since(earlier["commit"])):
            return earlier
        return self.ledger.passed(case.name, case.key)

    def tasks_of(self, job, seed, is_search):
        """Takes the cases that are due with `seed`, and those that have failed with any seed."""
        suite, tasks = self.suites[job.part], []
        only_searched = job.part in self.options.search_only
        resumes = not (is_search or os.environ.get("SEED") or os.environ.get("AGAIN"))
        seeds = {seed} if is_search or not only_searched else set()
        for each in sorted(seeds | self.ledger.failed_seeds(job.digest, job.scope)):
            due = []
            for case in self.list_cases(job, each):
                wanted = each in seeds and (not is_search or only_searched or case.code.draws)
                if case.name in self.taken or not (wanted or case.has_failed):
                    continue
                self.taken.add(case.name)
                if earlier := resumes and self.recorded_pass(case):
                    with LOCK:
                        suite.commits.add(earlier["commit"])
                        suite.passed += earlier["passed"]
                        suite.seconds += earlier["seconds"]
                else:
                    due.append(case)
            tasks += job.tasks(due)
        return tasks

    def record(self, suite, case, before, seconds):
        """Keeps what the suite has counted since `before`. A skip is no result."""
        passed, failed, skipped = (now - then for now, then in zip(counts(suite), before))
        changed = case.code.changed_file()
        suite.changed = suite.changed or changed
        suite.waiting -= 1
        if failed:
            suite.failed_seeds.add(case.name.seed)
        elif passed:
            suite.commits.add(self.commit)
        if failed or not (skipped or changed):
            self.ledger.write(case.name, case.key, passed, failed, seconds, case.setup, self.commit)

    def judge_cases(self, suite, task, outcome):
        """A case fails if its process ends in it. If the process fails later, all its cases do."""
        ended, rest = queued.split(outcome.lines)
        all_ended = len(ended) == len(task.cases)
        spoilt = outcome.report or all_ended and outcome.code and not self.signal
        for case, (lines, seconds) in zip(task.cases, ended):
            before, about = counts(suite), f"{task.job.command}: {case.name.case}"
            judge(suite, about, Outcome(0, lines, [], seconds, None), self.options,
                  may_be_empty=True)
            if spoilt:
                suite.fail(f"{about}: its process has failed (exit {outcome.code})",
                           outcome.report[:SHOWN_LINES] or rest)
            self.record(suite, case, before, seconds)
        if not all_ended and not self.signal:
            before, case = counts(suite), task.cases[len(ended)]
            how = f"timed out after {outcome.exceeded:g} s" if outcome.exceeded else "ended"
            suite.fail(f"{case.name.case}: its process has {how} (exit {outcome.code})",
                       rest + outcome.report[:SHOWN_LINES])
            self.record(suite, case, before, outcome.seconds)

    def limit_of(self, case):
        if (recorded := self.ledger.slowest_pass(case.name)) is not None:
            return max(HUNG_FACTOR * recorded, self.options.hung_min)
        is_fixed = case.name.seed == sizes.FIXED_SEED
        return min(self.options.timeout, UNRECORDED_TIMEOUT_S if is_fixed else math.inf)

    def run_task(self, task):
        suite = self.suites[task.job.part]
        case_jobs = 1 if task.alone else self.options.case_jobs
        outcome = observe(suite, task.command, self.options, [*map(self.limit_of, task.cases)],
                          SEED=task.seed, CASE_JOBS=case_jobs)
        with LOCK:
            if task.job.lists:
                self.judge_cases(suite, task, outcome)
            elif not self.signal:
                before = counts(suite)
                judge(suite, task.command, outcome, self.options)
                self.record(suite, task.cases[0], before, outcome.seconds)
            if not self.signal:
                suite.end_command()

    def goes_on(self, deadline):
        now = time.monotonic()
        if now - self.told >= self.options.progress:
            self.told = now
            print(f"after {(now - self.began) / 60:.0f} minutes,"
                  f" {sum(s.waiting for s in self.suites.values())} cases are left", flush=True)
        for group in list(RUNNING) if self.signal else ():
            kill_group(group)
        return not self.signal and now < deadline

    def run_seed(self, seed, is_search, deadline=math.inf):
        """Returns whether any case was due."""
        with concurrent.futures.ThreadPoolExecutor(self.options.jobs) as pool:
            tasks = sum(pool.map(lambda job: [] if self.signal else
                                 self.tasks_of(job, seed, is_search), self.jobs), [])
        for task in tasks:
            self.suites[task.job.part].commands += 1
            self.suites[task.job.part].waiting += len(task.cases)
        print(f"seed {seed}: {sum(len(task.cases) for task in tasks)} cases to run", flush=True)
        if self.options.status:
            self.count_failures(tasks)
            return False
        empty_logs({task.job.part for task in tasks} - self.logged, self.options)
        self.logged.update(task.job.part for task in tasks)
        workers.run_queue(self.run_task, plan.ordered(tasks, deadline < math.inf),
                          self.options.jobs, self.options.case_jobs or 1,
                          lambda: self.goes_on(deadline))
        return bool(tasks)

    def count_failures(self, tasks):
        """Counts the recorded failures as if their cases had run."""
        for task in tasks:
            suite = self.suites[task.job.part]
            for case in task.cases if task.has_failed else ():
                suite.fail(f"{case.name.case or task.command}: with seed {task.seed}", [])
                suite.waiting -= 1

    def run_fixed(self):
        self.run_seed(self.options.environment["SEED"], False)
        for suite in () if self.signal else self.suites.values():
            if suite.is_empty() and suite.name not in self.options.search_only:
                suite.fail("ran no case", [])

    def search(self):
        """Without --minutes, it has one seed. With it, the cases that it cuts off owe nothing."""
        given, minutes = os.environ.get("SEED"), self.options.minutes
        deadline = time.monotonic() + 60 * minutes if minutes else math.inf
        while self.run_seed(given or str(random.randrange(2, 2**31)), True, deadline):
            if given or not minutes or not self.goes_on(deadline):
                break
        for suite in self.suites.values() if minutes and not self.signal else ():
            suite.waiting = 0

    def run(self):
        """After a signal, it keeps the cases that have ended, and exits."""
        if edited := inputs.edited_since(self.options.build_began):
            sys.exit(f"{edited} has changed during the build; run the same command again")
        if missing := named.missing(self.options.environment):
            print(f"cases will be skipped if they need {', '.join(missing)}", flush=True)
        on_signals(lambda number, _: setattr(self, "signal", number))
        if "fixed" in self.options.seeds:
            self.run_fixed()
        if "fresh" in self.options.seeds and not self.signal:
            self.search()
        if self.signal:
            self.print_table()
            sys.exit(128 + self.signal)
        if all(suite.is_empty() for suite in self.suites.values()):
            sys.exit("no case has run: none of these parts has one that depends on the seed")

    def print_table(self):
        for name in sorted(filter(self.ledger.was_repeated, self.taken)):
            self.suites[name.part].flaky.append(name.case or "a whole program")
        for name in sorted(self.ledger.failures() - self.taken):
            if name.part in self.suites:
                print(f"failed with seed {name.seed}, and not replayed under these settings:"
                      f" {name.part}: {name.case or 'a whole program'}")
        row = "{:<28}{:<12}{:>7}{:>7}{:>9}{:>9}  {}".format
        print(row("part", "result", "passed", "failed", "not run", "minutes", "passed at"))
        for s in self.suites.values():
            if not s.is_empty():
                commits = sorted(re.sub(r"^(\w{8})\w*", r"\1", each) for each in s.commits)
                print(row(s.name, s.verdict(), s.passed, s.failed, len(s.skipped) + s.waiting,
                          f"{s.seconds / 60:.1f}", " ".join(commits)))
        print(f"this run took {(time.monotonic() - self.began) / 60:.1f} minutes", flush=True)


def counts(suite):
    return suite.passed, suite.failed, len(suite.skipped)


# --- the program ----------------------------------------------------------------------------------

@functools.cache
def python_folder():
    """A directory that has the system's interpreter as `python3`, and nothing else. That is the
    one whose modules `make deps` installs."""
    folder = tempfile.mkdtemp(prefix="etcd-python-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    os.chmod(folder, 0o755)
    os.symlink("/usr/bin/python3", os.path.join(folder, "python3"))
    return folder


def environment_for(options):
    found = {name: value for name, value in os.environ.items()
             if not (options.gate and SETTINGS.fullmatch(name))}
    found.update(CMOCKA_MESSAGE_OUTPUT="TAP", TZ="UTC", PYTHONPATH=os.path.join(HERE, "lib"))
    # The suites start Python thousands of times. A version manager's shim doubles that cost, and
    # its interpreter is often built without optimizations.
    found["PATH"] = os.pathsep.join((python_folder(), found.get("PATH", os.defpath)))
    found.pop("PYTHONDONTWRITEBYTECODE", None)  # so does compiling the modules each time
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
        found["SEED"] = found.get("SEED") or sizes.FIXED_SEED
    return found


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=1, help="commands that run at a time")
    parser.add_argument("--case-jobs", type=int,
                        help="cases that may run at a time while a core is idle")
    parser.add_argument("--kinds", help="set KINDS, which test/lib/kinds.py explains")
    parser.add_argument("--not-run", action="append", default=[], metavar="SUITE=REASON",
                        help="report a suite that cannot run here")
    parser.add_argument("--timeout", type=float, help="seconds that one command may take")
    parser.add_argument("--progress", type=float, help="seconds between two lines of progress")
    parser.add_argument("--gate", action="store_true", help="ignore the caller's test settings")
    parser.add_argument("--long", action="store_true", help="set LONG=1, and SEED if it is unset")
    parser.add_argument("--background", metavar="SUITE",
                        help="run its commands beside the jobs, at a low priority")
    parser.add_argument("--build", metavar="COMMAND", help="run it in the background")
    parser.add_argument("--late", type=str.split, default=[], metavar="SUITES",
                        help="these start last, and only after --build has succeeded")
    parser.add_argument("--logs", metavar="DIR", help="keep all output in DIR/SUITE.log")
    queue = parser.add_argument_group("the queue of a long run")
    queue.add_argument("--record", metavar="FILE",
                       help="with --long: keep results in FILE, resume, and fail after any skip")
    queue.add_argument("--system", default="", metavar="TEXT",
                       help="a result holds only for a system with the same description")
    queue.add_argument("--build-began", type=int, default=math.inf, metavar="NS",
                       help="stop at once if a source has changed since that time of day")
    queue.add_argument("--since", metavar="COMMIT", help="a pass at this commit or a later one"
                       " holds although the sources have changed, unless its own test code has, or"
                       " its part has failed since")
    queue.add_argument("--status", action="store_true", help="print the table, and run nothing")
    queue.add_argument("--hung-min", type=float, default=HUNG_MIN_S, metavar="SECONDS",
                       help="a case may take this long, however short its recorded passes")
    queue.add_argument("--seeds", type=str.split, default=["fixed"], metavar="'fixed fresh'",
                       help="fixed runs all cases; fresh runs those that depend on the seed")
    queue.add_argument("--minutes", type=float,
                       help="draw fresh seeds, and start cases with them, for this long")
    for name, meaning in (("first", "these run before the others"),
                          ("alone", "no other case runs beside one of these"),
                          ("filler", "but these do, if that one is also among the first"),
                          ("search-only", "these run only with fresh seeds")):
        queue.add_argument(f"--{name}", type=str.split, default=[], metavar="SUITES", help=meaning)
    parser.add_argument("commands", nargs="+", metavar="SUITE=COMMAND")
    options = parser.parse_args()
    options.timeout = options.timeout or (LONG_TIMEOUT_S if options.long else TIMEOUT_S)
    options.progress = options.progress or (LONG_PROGRESS_S if options.long else PROGRESS_S)
    options.environment = environment_for(options)
    options.skips = read_skips()
    return options


def on_signals(handler):
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, handler)


def interrupted(number, _):
    LOCK.acquire()  # for good: a command that is killed here has no result
    for group in list(RUNNING):
        kill_group(group)
    os._exit(128 + number)


def main():
    options = parse_options()
    by_name = {}
    suites = by_name.values()
    on_signals(interrupted)
    commands = [(by_name.setdefault(name, Suite(name)), command)
                for name, command in (argument.split("=", 1) for argument in options.commands)]
    if options.record:
        long_run = LongRun(commands, options)
        long_run.run()
    else:
        if options.long:
            print(f"seed {options.environment['SEED']}", flush=True)
        run_commands(commands, options)
    for name, reason in (text.split("=", 1) for text in options.not_run):
        print(f"{name}: not run: {reason}")
    print("".join(f"skipped {text}\n" for suite in suites for text in suite.skipped), end="")
    print("".join(text for suite in suites for text in suite.told), end="")
    failed = [suite for suite in suites if suite.failed]
    for suite in failed if options.long else ():
        for seed in sorted(suite.failed_seeds):
            print(f"to replay: make check-long PARTS='{suite.name}' SEED={seed}")
    if options.record:
        long_run.print_table()
    incomplete = options.record and any(suite.skipped for suite in suites)
    if incomplete:
        print("not green: the skipped cases above name what they need")
    for suite in suites:
        for case in suite.flaky:
            print(f"not green: passed only when repeated: {suite.name}: {case}")
        incomplete = incomplete or suite.flaky or suite.waiting
        if suite.changed:
            print(f"not green: run {suite.name} again: {suite.changed} has changed during the run")
            incomplete = True
    print(f"{sum(s.passed for s in suites)} passed, {sum(s.failed for s in suites)} failed, "
          f"{sum(len(s.skipped) for s in suites)} skipped")
    return 1 if failed or incomplete else 0


if __name__ == "__main__":
    sys.exit(main())
