"""What suites in Python share: TAP, scratch folders, a member that is started, asked and ended.

Programs are found in $BIN, golden data in $SHARED. Nothing here waits for a time: it waits for
a condition until a deadline.
"""
import collections
import contextlib
import errno
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import types
import urllib.error
import urllib.request

import archives
import kinds
import queued
import sanitizers
from ports import free_ports, release_ports

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BIN = os.environ.get("BIN", os.path.join(ROOT, "build/gcc/bin"))
LONG = bool(os.environ.get("LONG"))  # set by the long runs
SANITIZED = os.environ.get("SANITIZED") == "1"  # see sanitizers.py
SERVER = os.path.join(BIN, "etcd-server")  # of a Member that names no other
# The programs that only serve a case, such as an etcd-ctl that polls or a member behind a proxy.
# A sanitized one is slow to start, so the short form takes the ordinary ones.
HELPERS = BIN
if SANITIZED and not LONG and os.environ.get("BUILD"):
    HELPERS = os.path.join(os.environ["BUILD"], "bin")
DEADLINE_S = 60
# For an etcd-ctl that is to fail for another reason than a timeout; a login has 2 s by default.
PATIENCE = (f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s")
TOLD_BYTES = 8000  # of a value that a failure shows


def quick(programs: str, name: str) -> str:
    """Returns the path of a program in `programs`. The gate replaces an ordinary one with the
    static one, which has the same objects and starts in half the time, but ignores LD_PRELOAD."""
    static = os.environ.get("STATIC_BIN")
    is_replaced = static and os.path.dirname(programs) == os.path.dirname(static)
    return os.path.join(static if is_replaced else programs, name)


def shared(*parts):
    """A path in the golden data, or None where there is none. "spec" is in test/."""
    top = os.path.join(ROOT, "test") if parts[:1] == ("spec",) else os.environ.get("SHARED")
    path = top and os.path.join(top, *parts)
    return path if path and os.path.exists(path) else None


class Skip(Exception):
    pass


def told(value):
    text = repr(value)
    return text if len(text) <= TOLD_BYTES else f"{text[:TOLD_BYTES // 2]} ... {text[-TOLD_BYTES // 2:]}"


def expect(seen, expected, about=""):
    if seen != expected:
        raise AssertionError(f"{about}\nexpected: {told(expected)}\nseen:     {told(seen)}")


def expect_in(part, whole, about=""):
    if part not in whole:
        raise AssertionError(f"{about}\nexpected in it: {told(part)}\nseen:           {told(whole)}")


def until(condition, about, deadline_s=DEADLINE_S, pause_s=0.01):
    """The first true answer of `condition`; an AssertionError when the deadline passes."""
    end = time.monotonic() + deadline_s
    while time.monotonic() < end:
        answer = condition()
        if answer:
            return answer
        time.sleep(pause_s)
    raise AssertionError(f"not within {deadline_s} s: {about}")


class Tap:
    """Runs named cases, each in a folder of its own, and prints TAP.

    Up to $CASE_JOBS run at a time, in separate processes, and a long run also divides them among
    processes. `isolate` is then called before each case. A suite whose cases share a result, an
    address or a directory passes parallel=False.
    """

    def __init__(self, parallel=True, isolate=lambda: None):
        self.cases, self.sampled, self.parallel = [], collections.Counter(), parallel
        self.isolate, self.added_by = isolate, collections.defaultdict(set)
        self.programs, self.program_names = [], set()

    def case(self, name, run, *arguments):
        self.cases.append((name, run, arguments))
        callers = traceback.walk_stack(sys._getframe())
        self.added_by[name].update(frame.f_code.co_filename for frame, _ in callers)
        for each in (run, *arguments):  # the first case of a function that corrections.py marks
            if type(each) is types.FunctionType and (second := vars(each).pop("on_upstream", None)):
                self.long_case(f"fails on upstream, {name}", second, run, arguments)

    def long_case(self, name, run, *arguments):
        """A case of the long runs only: it is slow, or needs root or upstream's programs."""
        if LONG:
            self.case(name, run, *arguments)

    def sampled_case(self, name, run, *arguments):
        """One of many cases that share `run`. The short form has the first and every fifth after
        it."""
        if LONG or self.sampled[run] % 5 == 0:
            self.case(name, run, *arguments)
        self.sampled[run] += 1

    def program(self, name, *command, kind="plain", env=None):
        """A program that prints TAP with a plan of its own; in the queue it is one case. $CASE is
        left to the program, and so becomes part of the name."""
        def run():
            code = subprocess.run(command, env={**os.environ, **(env or {})}).returncode
            if code and queued.is_asked():
                print(f"Bail out! {name} has ended with {code}", flush=True)
            return code == 0

        self.program_names.add(name)
        if kinds.is_wanted(kind) and name not in kinds.slow_cases():
            only = os.environ.get("CASE")
            self.programs.append(queued.Case(f"{name}: {only}" if only else name, run, kind))

    def chosen(self, only=None):
        return [(name, run, arguments) for name, run, arguments in self.cases
                if (only or "") in name and kinds.is_wanted(kinds.kind_of(run, *arguments))
                and sanitizers.is_wanted(name)]

    def for_queue(self, name, run, arguments):
        def run_alone():
            print("1..1", flush=True)
            self.isolate()
            run_case(1, name, run, arguments)

        return queued.Case(name, run_alone, kinds.kind_of(run, *arguments),
                           sorted(self.added_by[name]))

    def run(self, only=None):
        if LONG and os.environ.get("SANITIZED") == "0":
            expect(sanitizers.stale_patterns([case[0] for case in self.cases]), [],
                   "patterns of test/unsanitized that match no case")
        expect(sorted(kinds.slow_cases() - {case[0] for case in self.cases} - self.program_names),
               [], "names in test/slow that no case has")
        chosen = [case for case in self.chosen(only) if case[0] not in kinds.slow_cases()]
        if queued.is_asked():
            queued.serve([*(self.for_queue(*case) for case in chosen), *self.programs],
                         self.parallel, set().union(*self.added_by.values()))
            return 0
        print(f"1..{len(chosen)}", flush=True)
        jobs = int(os.environ.get("CASE_JOBS") or 1) if self.parallel else 1
        names = [case[0] for case in (*self.programs, *chosen)]

        def run_one(index):
            if index < len(self.programs):
                return self.programs[index].run()
            if jobs > 1:
                self.isolate()
            index -= len(self.programs)
            return run_case(index + 1, *chosen[index])

        if jobs > 1:
            import workers  # slow to import
            passed = workers.run_all(run_one, names, jobs)
        else:
            passed = all([*map(run_one, range(len(names)))])
        return 0 if passed else 1


def run_case(number, name, run, arguments):
    """Prints the result; returns False if the case has failed."""
    folder, began, passed = tempfile.mkdtemp(prefix="etcd-test-"), time.monotonic(), True
    cpu_before = sum(os.times()[:4])
    measures = sanitizers.builds_of(name) or kinds.kind_of(run, *arguments) == "timing"
    try:
        with sanitizers.watching(folder, RUNNING, perturbs=not measures):
            run(folder, *arguments)
        print(f"ok {number} - {name}", flush=True)
    except Skip as skip:
        print(f"# SKIP: {skip}\nok {number} - {name} # SKIP {skip}", flush=True)
    except Exception:
        passed = False
        for line in traceback.format_exc().splitlines():
            print(f"# {line}")
        print(f"not ok {number} - {name}", flush=True)
    finally:
        end_all()
        release_ports()
        shutil.rmtree(folder, ignore_errors=True)
    seconds, cpu_seconds = time.monotonic() - began, sum(os.times()[:4]) - cpu_before
    if seconds >= 1 or cpu_seconds >= 0.2:
        print(f"# case {number} took {seconds:.1f} s, {cpu_seconds:.1f} s of CPU", flush=True)
    return passed


# Programs under test use no proxy, as in test/run.py; Go's downloads keep the machine's exceptions.
os.environ.setdefault("no_proxy", os.environ.get("NO_PROXY") or "127.0.0.1,localhost")
os.environ["NO_PROXY"] = "*"
GO_FLAGS = "-mod=readonly -buildvcs=false"
GO_ENV = {**os.environ, "NO_PROXY": os.environ["no_proxy"],
          "GOFLAGS": GO_FLAGS, "GOTOOLCHAIN": "local"}
if not LONG:  # the short form spends far more time compiling its Go programs than running them
    GO_ENV.update(GOFLAGS=f"{GO_FLAGS} '-gcflags=all=-l -dwarf=false -c=1' -ldflags=-w", GOGC="400")


def go_version(text, before):
    found = re.search(before + r"(\d+)\.(\d+)", text)
    return (int(found.group(1)), int(found.group(2))) if found else (0, 0)


def builds_with_debians_go(folder):
    with open(os.path.join(folder, "go.mod")) as module:
        return (go_version(module.read(), r"\ngo ") <= (1, 19)
                or os.path.exists(os.path.join(folder, "go-1.19.mod")))


def installed_go():
    done = subprocess.run(["go", "version"], capture_output=True, text=True)
    return go_version(done.stdout, r"\bgo")


def go_module_file(folder, seen):
    """Returns go.mod or, if Go is too old for that, the module's file for Debian's Go."""
    for name in ("go.mod", "go-1.19.mod"):
        if os.path.exists(os.path.join(folder, name)):
            with open(os.path.join(folder, name)) as module:
                wanted = go_version(module.read(), r"\ngo ")
            if seen >= wanted:  # old ones would try all the same
                return name
    raise Skip(f"needs Go {wanted[0]}.{wanted[1]}, not {seen[0]}.{seen[1]}")


def needs_go(folder):
    """Downloads what the module in `folder` needs. Returns the environment for its go commands."""
    if shutil.which("go") is None:
        raise Skip("needs Go")
    seen = installed_go()
    module = os.path.abspath(os.path.join(folder, go_module_file(folder, seen)))
    flags = GO_ENV["GOFLAGS"] if seen >= (1, 21) else GO_FLAGS  # Debian 12's Go reads no quotes
    env = {**GO_ENV, "GOFLAGS": f"{flags} -modfile={module}"}
    for _ in range(3):
        done = subprocess.run(["go", "mod", "download"], cwd=folder, env=env, capture_output=True,
                              text=True)
        if done.returncode == 0:
            return env
    raise AssertionError(f"cannot download the Go modules of {folder}:\n{done.stderr}")


@contextlib.contextmanager
def making(path):
    """Keeps other cases from making `path` at the same time."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(f"{path}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def go_build(folder, program):
    """Builds the module in `folder`; gives `program`."""
    with making(program):
        subprocess.run(["go", "build", "-o", program, "."], cwd=folder, env=needs_go(folder),
                       check=True)
    return program


def fresh_seed():
    return subprocess.check_output([os.path.join(os.path.dirname(os.path.abspath(__file__)), "seed")], text=True).strip()


RUNNING = []
MACHINE = {}  # variables for every member; see cores.py


def member_env(own):
    assert all(map(os.path.exists, MACHINE.get("LD_PRELOAD", "").split())), "make test-programs"
    env = {**MACHINE, **os.environ, **own}
    if "LD_PRELOAD" in MACHINE and env["LD_PRELOAD"] != MACHINE["LD_PRELOAD"]:
        env["LD_PRELOAD"] += ":" + MACHINE["LD_PRELOAD"]
    return env


def end_all():
    while RUNNING:
        RUNNING[-1].kill()


class Member:
    """One etcd-server on loopback ports of its own."""

    def __init__(self, folder, *flags, name="default", env=None, program=None, wrap=(),
                 ports=None):
        self.folder, self.flags, self.name, self.env = folder, flags, name, env or {}
        self.program = program or SERVER
        self.wrap = list(wrap)
        self.data = os.path.join(folder, "data")
        self.log_path = os.path.join(folder, f"{name}.log")
        self.port, self.peer_port = ports or free_ports(2)
        self.child = None

    @property
    def endpoint(self):
        return f"127.0.0.1:{self.port}"

    def command(self):
        client, peer = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{self.peer_port}"
        return [*self.wrap, self.program, "--name", self.name, "--data-dir", self.data, "--listen-client-urls", client,
                "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                "--initial-cluster", f"{self.name}={peer}", *self.flags]

    def spawn(self):
        log = open(self.log_path, "ab")
        self.log_start = log.tell()
        self.child = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                      env=member_env(self.env))
        RUNNING.append(self)
        return self

    def log(self):
        """What this run has logged."""
        with open(self.log_path, "rb") as log:
            log.seek(self.log_start)
            return log.read().decode(errors="replace")

    def whole_log(self):
        """What all runs have logged."""
        with open(self.log_path, "rb") as log:
            return log.read().decode(errors="replace")

    def start(self):
        self.spawn()
        try:
            until(lambda: "ready to serve client requests" in self.log()
                  or self.child.poll() is not None, "a member that serves")
        except AssertionError as error:
            raise AssertionError(f"{self.name} has logged:\n{self.log()[-TOLD_BYTES:]}") from error
        if self.child.poll() is not None:
            raise AssertionError(f"the member ended with {self.child.returncode}:\n{self.log()}")
        return self

    def fails(self):
        """Starts a member that must refuse to; gives exit status and log."""
        self.spawn()
        until(lambda: self.child.poll() is not None or "ready to serve" in self.log(), "a member that ends by itself")
        if self.child.poll() is None:
            raise AssertionError(f"the member serves:\n{self.log()}")
        RUNNING.remove(self)
        return self.child.returncode, self.log()

    def stop(self, signum=signal.SIGTERM):
        self.child.send_signal(signum)
        status = self.child.wait(DEADLINE_S)
        RUNNING.remove(self)
        return status

    def kill(self):
        if self.child.poll() is None:
            self.child.kill()
        self.child.wait()
        RUNNING.remove(self)

    def ctl(self, *arguments, check=True, input=None, programs=None):
        """Runs etcd-ctl against this member; gives its stdout, or the whole result with check=False."""
        patience = PATIENCE if check else ()
        done = subprocess.run([quick(programs or BIN, "etcd-ctl"), "--endpoints",
                               self.endpoint, *patience, *arguments],
                              capture_output=True, text=True, input=input, timeout=2 * DEADLINE_S)
        if not check:
            return done
        if done.returncode != 0:
            raise AssertionError(f"etcd-ctl {' '.join(arguments)}: {done.returncode}: {done.stderr}\n{self.log()[-2000:]}")
        return done.stdout

    def hash_kv(self, revision=0, *flags):
        """(hash, compact revision, hash revision), or the error's text."""
        done = self.ctl(*flags, "endpoint", "hashkv", "--rev", str(revision), "-w", "json",
                        check=False, programs=HELPERS)
        try:
            answer = json.loads(done.stdout)[0]["HashKV"]
        except (ValueError, TypeError, IndexError):
            return done.stderr
        return answer["hash"], answer.get("compact_revision", 0), answer.get("hash_revision", 0)

    def http(self, path, method="GET", port=None, headers=None):
        """(status, headers, body) of a plain request."""
        request = urllib.request.Request(f"http://127.0.0.1:{port or self.port}{path}", method=method,
                                         headers=headers or {})
        try:
            with urllib.request.urlopen(request, timeout=DEADLINE_S) as answer:
                return answer.status, dict(answer.headers), answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, dict(error.headers), error.read().decode()

    def metric(self, series):
        """Returns the sum of the samples of /metrics whose line starts with `series`."""
        lines = self.http("/metrics")[2].splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(series))


def unpack_golden(folder, *parts):
    """Unpacks a golden data.tar.xz to FOLDER/data; gives its expected.json."""
    place = shared("golden", *parts)
    if place is None:
        raise Skip("needs the golden data")
    archives.unpack(os.path.join(place, "data.tar.xz"), folder)
    with open(os.path.join(place, "expected.json")) as text:
        return json.load(text)


def content_hash(path):
    """Equal for equal bytes. It does not read holes, which are most of a WAL's 64 MB."""
    block_bytes, blocks, at = 1 << 16, [], 0
    with open(path, "rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        # Read-ahead would make preallocated space count as data.
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        while at < size:
            try:
                at = file.seek(at, os.SEEK_DATA) // block_bytes * block_bytes
            except OSError as error:
                if error.errno != errno.ENXIO:
                    raise
                break
            block = os.pread(file.fileno(), block_bytes, at)
            if block != bytes(len(block)):
                blocks.append((at, hash(block)))
            at += block_bytes
    return hash((size, *blocks))


def tree(folder):
    """What a folder holds: path -> content, for telling that nothing was changed (but LMDB's table of readers)."""
    found = {}
    for base, _, names in os.walk(folder):
        for name in set(names) - {"db-lock"}:
            path = os.path.join(base, name)
            found[os.path.relpath(path, folder)] = content_hash(path)
    return found


def main(tap):
    if os.environ.get("LIST_CASES"):
        print(*(case[0] for case in (*tap.programs, *tap.chosen())), sep="\n")
        sys.exit(0)
    sys.exit(tap.run(os.environ.get("CASE")))
