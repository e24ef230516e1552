#!/usr/bin/env python3
"""Runs upstream's tests/robustness on the FAILPOINTS=1 build, and prints TAP.

  ROBUSTNESS_TESTS      the compiled test program
  UPSTREAM_SOURCE       a checkout of upstream, in which that program runs
  GOFAIL_36, GOFAIL_37  upstream's servers, built with gofail: adds mixed clusters and downgrades
  LAZYFS                the LazyFS program: adds power loss, and crashes in a compaction
  ROUNDS                how often each exploratory scenario runs in each setup; default 4
  CASE                  a regular expression that selects runs by "SETUP SCENARIO"

The suite draws a failpoint for each exploratory run, and omits without notice those that the server
does not list. So after the rounds it draws again, until each failpoint has had a run. Its draws
have no seed; the output and the suite's report of a failed run are kept in build/robustness.
Each regression scenario and each setup is a case of the long run's queue.
"""
import collections
import dataclasses
import itertools
import os
import re
import shutil
import signal
import subprocess
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
import queued
import upstream
from cluster import flavour
from harness import BIN, ROOT

REPORTS = os.path.join(ROOT, "build/robustness")
TIMEOUT_S = 600  # the suite gives its linearizability check 300
VOID_RUNS_MAX = 3  # of one scenario in a row
DRAWS_MAX = 1500  # the rarest failpoint is drawn once in about a hundred times
# Go marks errors and log lines alike; these files only log, and so does the wait for a leader.
ERROR = re.compile(r"^\s+(?!logger|network|testing|downgrade)\w+\.go:\d+: "
                   r"(?!members agree on a leader)(.*)", re.M)
# gofail does not name the failpoint. If a fatal error while unwinding replaces its text, the stack
# trace still has its function.
GOFAIL_PANIC = r"failpoint panic: \{\}|gofail/runtime\.actPanic\("
# Patterns in the members' command lines, which show the configuration that the suite has drawn.
SPAWNED = '"--name='
MIXED = r'etcd-last-release", "--name='
EARLY_SNAPSHOTS = r'--snapshot-count=(50|100)".*--snapshot-catchup-entries=100"'
OURS_WITHOUT_SNAPSHOTS = rf'(?s)\A(?!.*({MIXED}|--snapshot-catchup-entries=100"))'
# The suite's blackhole drops only the connections to a member. When those streams time out, our
# member sends through new connections and stays current. Upstream's timeout has no effect, and the
# suite can need longer than the default 5 s to make the member need a snapshot.
PATIENT_STREAMS = {"ETCD_RAFT_READ_TIMEOUT": "2m"}
# Errors that are no fault of a member, in a run whose history was found valid. Such a run is void:
# it does not count, and is repeated.
VOID_ERRORS = {
    "below the suite's minimal QPS": r"Requiring minimal",
    # Ours and upstream's both remove old .snap files every 30 s.
    "the suite copied the directory of a running member":
        r"(open|lstat|stat) \S*member/snap/\S+: no such file or directory"}
# Each initial member writes the entries of term 1 itself. 3.6 begins them with an ID of 0, which
# 3.7 omits. If a replaced member lacks them, the suite finds no majority, and validates nothing.
FIRST_ENTRIES_DIFFER = r"mismatching entries on raft index [123],"

TRAFFIC = ("EtcdHighTraffic", "EtcdTrafficDeleteLeases", "KubernetesHighTraffic",
           "KubernetesLowTraffic")
ONE, THREE, LAZY = ([f"{traffic}/{size}" for traffic in TRAFFIC]
                    for size in ("ClusterOfSize1", "ClusterOfSize3", "ClusterOfSize1/LazyFS"))


def panics(names):
    return [f"{name}=panic" for name in names.split()]


# After a failed write, a client waits for a read to succeed. A single member of ours serves reads
# while its WAL stalls, so 40 or more writes time out instead of 8, and the suite's checker cannot
# search their possible orders in time. These therefore run only in clusters.
WAL_STALLS = ("raftBeforeSave=sleep", "raftAfterSave=sleep")
OF_ANY_MEMBER = ["Kill", "beforeSendWatchResponse=sleep", *panics("""
    beforeCommit afterCommit raftBeforeSave raftAfterSave raftBeforeLeaderSend defragBeforeCopy
    defragBeforeRename commitBeforePreCommitHook commitAfterPreCommitHook beforeStartDBTxn
    afterStartDBTxn beforeWritebackBuf afterWritebackBuf""")]
OF_SNAPSHOTS = panics("""
    raftBeforeSaveSnap raftAfterSaveSnap raftBeforeApplySnap raftAfterApplySnap raftAfterWALRelease
    applyBeforeOpenSnapshot""")
OF_CLUSTERS = ["blackholePeerNetwork", "delayPeerNetwork", "dropPeerNetwork", "MemberReplace",
               "beforeApplyOneConfChange=sleep", "raftBeforeFollowerSend=panic", *WAL_STALLS,
               *OF_SNAPSHOTS]
# The suite draws these only for traffic without compactions, which only LazyFS scenarios have.
OF_COMPACTIONS = panics("""
    compactBeforeCommitScheduledCompact compactAfterCommitScheduledCompact compactBeforeCommitBatch
    compactAfterCommitBatch compactBeforeSetFinishedCompact compactAfterSetFinishedCompact""")
DOWNGRADES = ["MemberDowngrade", "MemberDowngradeUpgrade"]


@dataclasses.dataclass
class Setup:
    name: str
    scenarios: list
    failpoints: list  # each must have had a run in the end
    variable: str = ""  # names the further program that it needs
    link: str = ""  # what the suite calls that program
    impossible: tuple = ()  # failpoints that must not run


SETUPS = [Setup("one", ONE, OF_ANY_MEMBER, impossible=WAL_STALLS),
          Setup("three", THREE, OF_CLUSTERS),
          Setup("lazyfs", LAZY, OF_COMPACTIONS, "LAZYFS", "lazyfs", WAL_STALLS),
          Setup("3.6", THREE, DOWNGRADES, "GOFAIL_36", "etcd-last-release"),
          Setup("3.7", THREE, [], "GOFAIL_37", "etcd-last-release", tuple(DOWNGRADES))]


def link_programs(setup, links):
    """Fills the suite's directory of programs; returns the variables that they need."""
    programs = {"etcd": flavour("failpoints"), "etcdctl": os.path.join(BIN, "etcd-ctl"),
                "etcdutl": os.path.join(BIN, "etcd-utl")}
    env = {}
    if setup.variable:
        programs[setup.link] = os.path.abspath(os.environ[setup.variable])
    if setup.name == "3.6":  # a downgrade starts it on our store, which needs converting
        env["ETCD_36"] = programs[setup.link]
        programs[setup.link] = os.path.join(HERE, "last_release")
    for name, program in programs.items():
        os.symlink(os.path.abspath(program), os.path.join(links, name))
    return env


def pattern(test, scenario):
    return "/".join(f"^{part}$" for part in [test, *scenario.split("/")])


def any_of(names):
    return f"^({'|'.join(names)})$"


def read_start(output):
    """Returns the output up to the command line of the third member."""
    start = ""
    while start.count(SPAWNED) < 3 and (line := output.readline()):
        start += line
    return start


@dataclasses.dataclass
class Run:
    status: int
    output: str

    @property
    def failpoint(self):
        found = re.search(r'Triggering failpoint\t\{"failpoint": "(.*?)"', self.output)
        return found.group(1) if found else None

    @property
    def mixed(self):
        """Whether the cluster began with members of upstream."""
        return re.search(MIXED, self.output.split("Start traffic")[0]) is not None

    @property
    def void_because(self):
        """Returns the reason if the run has failed by the suite's own fault, and otherwise None."""
        errors = ERROR.findall(self.output)
        if (errors and re.match(FIRST_ENTRIES_DIFFER, errors[0]) and self.mixed
                and self.failpoint == "MemberReplace"):
            return "the suite compared the first entries of 3.6 and 3.7"
        reasons = [next((why for why, text in VOID_ERRORS.items() if re.match(text, error)), None)
                   for error in errors]
        is_valid = "Serializable validation success" in self.output
        return reasons[0] if is_valid and reasons and all(reasons) else None

    @property
    def outcome(self):
        """Returns "passed", "not drawn", "void", or the reason for a failure."""
        if "--- SKIP" in self.output:
            return "skipped by the suite: a server lacks gofail"
        if self.status != 0:
            return "void" if self.void_because else "failed"
        if self.failpoint is None:
            return "not drawn"
        if "Watch validation success" not in self.output:  # foreign text
            return "the history was not validated"
        # The suite accepts any exit of the member for the panic that it has asked for.
        name, _, action = self.failpoint.partition("=")
        reached = re.search(f"failpoint panic: {name} |{GOFAIL_PANIC}", self.output)
        if action == "panic" and not reached:
            return f"the member did not end at {name}"
        return "passed"


class Suite:
    def __init__(self, program, source, scratch):
        self.program, self.scratch = program, scratch
        self.folder = os.path.join(source, "tests/robustness")
        alone = upstream.alone()
        self.wrap = alone and ["unshare", "--mount", *alone]  # LazyFS's mounts end with the run
        self.links, self.env = None, {}
        self.count, self.tally = 0, collections.Counter()
        self.passed = collections.Counter()  # by failpoint, in clusters that began as ours alone

    def case(self, name, play, setup, scenarios):
        """Returns a case of the queue, whose runs have a plan of their own."""
        def run():
            self.count, self.tally = 0, collections.Counter()
            if setup.variable and not os.environ.get(setup.variable):
                self.tap(True, f"{setup.name} # SKIP {setup.variable} does not name its program")
            else:
                self.links = tempfile.mkdtemp(dir=self.scratch)
                self.env = link_programs(setup, self.links)
                play(self, setup, scenarios)
            for (group, outcome), count in sorted(self.tally.items()):
                print(f"# {group}: {count} {outcome}")
            print(f"1..{self.count}", flush=True)
        return queued.Case(name, run)

    def execute(self, flags, needs):
        """Runs the test program once. EXPECT_DEBUG adds the members' logs to its output."""
        # The members of a killed run may still create files; those go with the scratch directory.
        with tempfile.TemporaryDirectory(dir=self.scratch, ignore_cleanup_errors=True) as tmp:
            reports = os.path.join(tmp, "reports")
            with subprocess.Popen(
                    [*self.wrap, self.program, "-test.v", f"-test.timeout={TIMEOUT_S}s",
                     f"-bin-dir={self.links}", *flags], cwd=self.folder, stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                    env={**os.environ, **self.env, **PATIENT_STREAMS, "TMPDIR": tmp,
                         "EXPECT_DEBUG": "true", "RESULTS_DIR": reports},
                    start_new_session=True) as child:
                start = read_start(child.stdout) if needs and self.wrap else ""
                if start.count(SPAWNED) == 3 and not re.search(needs, start):
                    os.killpg(child.pid, signal.SIGKILL)  # its namespace takes the members along
                    child.stdout.read()
                    return Run(0, "")
                output = start + child.stdout.read()
            run = Run(child.returncode, output)
            if run.outcome not in ("passed", "not drawn", "void"):
                self.keep(run, reports)
            return run

    def keep(self, run, reports):
        os.makedirs(REPORTS, exist_ok=True)
        kept = tempfile.mkdtemp(prefix=f"{self.count + 1}-", dir=REPORTS)
        with open(os.path.join(kept, "output"), "w") as output:
            output.write(run.output)
        if os.path.exists(reports):
            shutil.move(reports, kept)
        print(f"# the output and the suite's report are in {kept}")

    def tap(self, ok, name):
        self.count += 1
        print(f"{'ok' if ok else 'not ok'} {self.count} - {name}", flush=True)

    def run(self, setup, scenario, flags, needs=None):
        """Runs a scenario and reports it. Returns None if the flags exclude the failpoint that the
        suite has drawn, or if its three members' command lines do not match `needs`."""
        for _ in range(VOID_RUNS_MAX):
            run = self.execute(flags, needs)
            if run.outcome == "not drawn":
                return None
            group = f"{setup.name}, mixed" if run.mixed else setup.name
            self.tally[group, run.outcome] += 1
            name = f"{group}: {scenario}: {run.failpoint}"
            if run.outcome != "void":
                break
            print(f"# {name}: {run.void_because}; not counted", flush=True)
        ok = run.outcome == "passed"
        self.tap(ok, name if ok else f"{name}: {run.outcome}")
        self.passed[run.failpoint] += ok and not run.mixed and setup.name != "regression"
        return run

    def explore(self, setup, scenario, wanted=(), needs=None):
        """Lets the suite draw a failpoint, and runs the scenario if it is among `wanted`."""
        test = pattern("TestRobustnessExploratory", scenario)
        flags = [f"-test.run={test}/{any_of(wanted)}" if wanted else f"-test.run={test}"]
        if setup.impossible:
            flags.append(f"-test.skip={test}/{any_of(setup.impossible)}")
        return self.run(setup, scenario, flags, needs)


def selected(setup):
    wanted = os.environ.get("CASE", "")
    return [s for s in setup.scenarios if re.search(wanted, f"{setup.name} {s}")]


def regress(suite, setup, scenarios):
    for scenario in scenarios:
        flag = f"-test.run={pattern('TestRobustnessRegression', scenario)}"
        if suite.run(setup, scenario, [flag]) is None:
            suite.tap(False, f"regression: {scenario} did not run")


def precondition(failpoints):
    """Returns what a cluster needs for any of them to be drawn, which saves starting others."""
    if set(failpoints) <= set(OF_SNAPSHOTS):
        return EARLY_SNAPSHOTS
    return OURS_WITHOUT_SNAPSHOTS if set(failpoints) <= set(DOWNGRADES) else None


def explore(suite, setup, scenarios):
    needs = MIXED if setup.link == "etcd-last-release" else None
    for scenario in scenarios * int(os.environ.get("ROUNDS", "4")):
        if not any(suite.explore(setup, scenario, needs=needs) for _ in range(DRAWS_MAX)):
            suite.tap(False, f"{setup.name}: {scenario} did not run")
    missing = [name for name in setup.failpoints if suite.passed[name] == 0]
    for scenario in itertools.islice(itertools.cycle(scenarios), DRAWS_MAX):
        if not missing:
            break
        run = suite.explore(setup, scenario, missing, precondition(missing))
        if run and run.failpoint is None:
            break  # the cluster does not start
        if run and not run.mixed:
            missing.remove(run.failpoint)
    for name in missing:
        suite.tap(False, f"{setup.name}: the suite never drew {name}")


def cases(suite):
    """A name lists the scenarios if CASE has left out some, so that it does not stand for all."""
    with open(os.path.join(suite.folder, "scenarios/scenarios.go")) as source:
        regression = Setup("regression", re.findall(r'Name:\s+"(Issue\d+)"', source.read()), [])
    assert regression.scenarios, "scenarios.go names no scenario"
    for scenario in selected(regression):
        yield suite.case(f"regression: {scenario}", regress, regression, [scenario])
    for setup in SETUPS:
        if scenarios := selected(setup):
            narrowed = f": {' '.join(scenarios)}" if scenarios != setup.scenarios else ""
            yield suite.case(setup.name + narrowed, explore, setup, scenarios)


def main():
    variables = ("ROBUSTNESS_TESTS", "UPSTREAM_SOURCE")
    if unset := [name for name in variables if not os.environ.get(name)]:
        skip = f"1..1\nok 1 - upstream's tests # SKIP needs what {unset[0]} names"
        queued.serve([queued.Case("upstream's tests", lambda: print(skip))])
        return
    with tempfile.TemporaryDirectory(prefix="robustness-") as scratch:
        suite = Suite(*(os.path.abspath(os.environ[name]) for name in variables), scratch)
        queued.serve(cases(suite), parallel=False)
    for failpoint, count in sorted((+suite.passed).items()):
        print(f"# {failpoint}: {count} passed")


if __name__ == "__main__":
    main()
