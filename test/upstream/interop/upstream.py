"""Runs the compiled end-to-end tests of etcd v3.7.5, one at a time.

Their ports are fixed, so each test gets a process and a network namespace of its own.
"""
import os
import re
import signal
import subprocess
import tempfile
import time

TIMEOUT_S = 600
SUITES = ("common", "e2e")
OUTCOME = re.compile(r"^\s*--- (PASS|FAIL|SKIP): (\S+) \(([\d.]+)s\)", re.M)
# A line of t.Log() or t.Error(), which look alike, but for the notice of upstream's BeforeTest().
OWN_LINE = re.compile(r"^\s+\w+\.go:\d+: (?!Changing working directory to: )", re.M)
# bbolt panics on our store in the first subtest, which is listed as a failure.
ENDS_EARLY = {"TestEtctlutlMigrate"}
# Upstream skips a test if a goroutine of its own set-up lasts 10 ms too long. No server has run.
NOT_BEGUN = "Found leaked goroutined BEFORE test"  # foreign text
STARTS_MAX = 3
# Shell commands that bring about what a test takes for granted; see test/upstream/README.md.
KEEP_WRITING = ('{ while sleep 0.5; do "$BINARIES/etcdctl" --endpoints=127.0.0.1:20000 put k v; '
                "done >/dev/null 2>&1 & }")
SETUP = {
    **dict.fromkeys(("TestEtcdPeerCNAuth", "TestEtcdPeerMultiCNAuth", "TestEtcdPeerNameAuth"),
                    "export ETCD_BOOTSTRAP_WITH_MAJORITY=true"),
    # Once the test has paused the follower, break the streams that the leader writes to.
    "TestIssue20271": "{ until ps -eo state | grep -q T; do sleep 0.02; done && "
                      "ss -K state established sport = :20001 & }",
    "TestLeaseRevoke_ClientSwitchToOtherMember": KEEP_WRITING,
    "TestLeaseRevoke_IgnoreOldLeader": KEEP_WRITING,
    # The test silences only streams that exist by the first election. Its proxy leaks a connection
    # to a member that does not listen yet, and that dial hangs until Go's collector closes it.
    "TestRecoverSnapshotBackend": "export ETCD_RAFT_READ_TIMEOUT=1m GOGC=1 "
                                  "ETCD_INITIAL_ELECTION_TICK_ADVANCE=false",
}


def names(program):
    listed = subprocess.run([program, "-test.list", "."], capture_output=True, text=True,
                            check=True).stdout
    return re.findall(r"^Test\w+$", listed, re.M)


def alone(*options):
    """Returns the prefix that gives a command namespaces of its own, or [] if that is forbidden."""
    prefix = ["unshare", *options, "--net", "--pid", "--fork", "--kill-child",
              "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    allowed = subprocess.run([*prefix, "true"], capture_output=True, check=False).returncode == 0
    return prefix if allowed else []


def working_directory(source, scratch):
    """Returns an empty directory from which the tests find their files; some write into it."""
    directory = os.path.join(scratch, "tests/suite")
    os.makedirs(directory)
    for path in ("tests/fixtures", "etcd.conf.yml.sample"):
        os.symlink(os.path.join(source, path), os.path.join(scratch, path))
    return directory


def run(source, program, binaries, name):
    """Returns the exit status, or None after a timeout, and the output."""
    prefix = alone("--mount-proc")
    assert prefix, "the tests' fixed ports and SETUP need namespaces"
    script = f'{SETUP.get(name, ":")} && exec "$@"'
    # With test2json each subtest's outcome is printed at once, and survives a later panic.
    options = ["-test.v=test2json", f"-test.run=^{name}$", f"-test.timeout={TIMEOUT_S}s",
               f"-bin-dir={binaries}"]
    env = {key: value for key, value in os.environ.items() if not key.endswith("_PEER")}
    with tempfile.TemporaryDirectory(prefix="upstream-") as scratch:
        child = subprocess.Popen(
            [*prefix, "sh", "-c", script, "sh", program, *options],
            cwd=working_directory(source, scratch),
            env={**env, "TMPDIR": scratch, "BINARIES": binaries},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            errors="replace")
        try:
            output, _ = child.communicate(timeout=TIMEOUT_S + 30)
            return child.returncode, output
        except subprocess.TimeoutExpired:
            child.send_signal(signal.SIGKILL)  # ends every process of its namespace
            return None, child.communicate()[0]


def sections(output):
    """Returns {case: its output}."""
    found, name = {}, ""
    for line in output.splitlines():
        mark = re.match(r"=== (?:RUN|NAME|CONT|PAUSE)\s+(\S+)", line)
        if mark:
            name = mark.group(1)
        found.setdefault(name, []).append(line)
    return {n: "\n".join(lines) for n, lines in found.items()}


def outcomes(output, name):
    """Returns {case: outcome} for the test and all its subtests."""
    found = {n: o for o, n, _ in OUTCOME.findall(output)} or {name: "FAIL"}
    for started in re.findall(r"^=== RUN\s+(\S+)$", output, re.M):
        found.setdefault(started, "FAIL")  # it never ended
    return found


def cases(output, name):
    """Returns {case: outcome} for those without subtests, and for parents that may have failed by
    themselves: a failed subtest explains its parent's failure only if the parent said nothing."""
    found, printed = outcomes(output, name), sections(output)

    def counts(case):
        below = [outcome for other, outcome in found.items() if other.startswith(case + "/")]
        explained = "FAIL" in below and not OWN_LINE.search(printed.get(case, ""))
        return not below or (found[case] == "FAIL" and not explained)
    return {case: outcome for case, outcome in found.items() if counts(case)}


def result_of(name, status, output):
    """A timeout, or a crash among subtests, is a case of its own, so no listed failure hides it."""
    output = re.sub("[\x0e\x0f\x16]", "", output)  # the marks of test2json
    seen = cases(output, name)
    # Some tests leave their own goroutines running, which is noticed when they run alone.
    leak = status == 1 and "Unexpected goroutines running after all test(s)" in output
    if status is None or re.search(r"^panic: test timed out after ", output, re.M):
        seen[f"{name} (timeout)"] = "FAIL"
    elif status not in (0, 1) and set(seen) != {name} and name not in ENDS_EARLY:
        seen[f"{name} (crash)"] = "FAIL"
    elif status != 0 and "FAIL" not in seen.values() and not leak:
        seen[name] = "FAIL"
    return {"test": name, "status": status, "cases": seen,
            "output": "" if set(seen.values()) == {"PASS"} else output}


def one(source, program, binaries, suite, name):
    """Runs one test, and returns its result in the form that upstream_table.py reads."""
    start = time.monotonic()
    for _ in range(STARTS_MAX):
        result = result_of(name, *run(source, program, binaries, name))
        if result["cases"] != {name: "SKIP"} or NOT_BEGUN not in result["output"]:
            break
    return {"suite": suite, **result, "seconds": round(time.monotonic() - start, 1)}
