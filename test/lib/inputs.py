"""What the result of a case depends on, as hashes that are the same in every clone.

A case depends on its own test code, on the sources of the programs, and on the settings with the
files that they name. Its test code is its suite and test/lib, less the Python modules that only
other cases use, plus the tests and pages whose paths that code quotes. The suites of test/release
and the lint depend on the whole tree, and on the files of the last commit, which some cases build.
"""
import functools
import hashlib
import json
import os
import re
import shlex
import subprocess
import time
from pathlib import Path

LIB = "test/lib/"
SUITE = re.compile(r"test/(?:(?:e2e/\w+|upstream|release|unit)/\w+|sim|fuzz|bench|lint)/")
LINT = "test/lint/"
READS_ALL = ("test/release/", LINT)
HAS_NO_COMMANDS = ("test/unit/", "test/sim/")
MANUAL = re.compile(r"(?!test/spec/)(doc/.*|.*\.md)")
NOT_SOURCE = re.compile(r"\.git|build|__pycache__|\.\w+_cache|.*\.etcd")
MODULE = re.compile(r"\b(?:from|import) +(\w+(?:, *\w+)*)|(\w+)\.py\b")
QUOTED_PATH = re.compile(r'\b(?:(?:doc|test)/[\w/.-]+|[A-Z]+\.md)(?=["${])')
DRAWS = re.compile(r"\bSEED\b|fresh_seed\(|lib/seed")
STAMP_OR_COMMENT = re.compile(rb"^(VERSION :=|#).*\n", re.M)
# These settings name programs, data and compiler flags. Any other may narrow what a case does.
NOT_NARROWING = re.compile(r"KINDS|CC|CFLAGS|LDFLAGS|SHARED|ETCD.*|UPSTREAM.*|GOFAIL_.*|RELEASES"
                           r"|ROBUSTNESS_TESTS|KUBERNETES|S3_PROGRAMS|LAZYFS|PACKAGING_FILES|FAILPOINTS_BIN"
                           r"|GITOPS")
NOT_PATHS = ("CASE", "CASES", "STORY")
EDITED = "+edits"  # follows the commit of a tree that differs from it


def digest(*facts):
    return hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()[:16]


def file_hash(path):
    try:
        with open(path, "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except FileNotFoundError:
        return None


def files_below(top):
    found, seen = [], set()
    for base, folders, names in os.walk(top, followlinks=True):
        seen.add(os.path.realpath(base))
        folders[:] = sorted(name for name in folders if not NOT_SOURCE.fullmatch(name)
                            and os.path.realpath(f"{base}/{name}") not in seen)
        found += (os.path.relpath(f"{base}/{name}", top) for name in names if name != ".git")
    return sorted(path for path in found if os.path.isfile(f"{top}/{path}"))


# --- settings -------------------------------------------------------------------------------------

@functools.cache
def content(word):
    """Stands for a word of a setting, wherever the file or the directory of that name lies."""
    if os.path.isdir(word):
        return digest({path: file_hash(f"{word}/{path}") for path in files_below(word)})
    return file_hash(word) if os.path.isfile(word) else word


@functools.cache
def release(programs):
    """Each clone builds our releases with its own paths, so their commit stands for them."""
    return subprocess.run(["sh", "-c", '"$0/etcd-server" --version', programs], check=False,
                          capture_output=True, text=True).stdout


def of_settings(settings):
    return {name: value if name in NOT_PATHS else
            [*map(release if name == "RELEASES" else content, value.split())]
            for name, value in settings.items()}


def narrowing(settings):
    return {name: value for name, value in settings.items() if not NOT_NARROWING.fullmatch(name)}


# --- sources --------------------------------------------------------------------------------------

def time_of(path):
    try:
        return os.stat(path).st_mtime_ns
    except FileNotFoundError:
        return None


@functools.cache
def tree():
    """Returns the time of each source when the run began."""
    return {path: time_of(path) for path in files_below(".")}


def edited_since(time_ns):
    """Returns such a source, or None. A time in the future comes from another clock."""
    times, now_ns = tree(), time.time_ns()
    return next((path for path, at in times.items() if at and time_ns < at <= now_ns), None)


@functools.cache
def git(arguments):
    """Returns the words that git prints; a source archive has none."""
    return subprocess.run(f"git --git-dir=.git {arguments}", shell=True, check=False,
                          capture_output=True, text=True).stdout.split()


def commit():
    return "".join(git("rev-parse HEAD")) + (EDITED if git("status --porcelain") else "")


def commits_since(first):
    """Returns the commits from HEAD back to `first`, or none if it is not in HEAD's history."""
    first = git(f"rev-parse --quiet --verify {shlex.quote(first)}'^{{commit}}'")
    if not first or git(f"merge-base HEAD {first[0]}") != first:
        return []
    return git(f"rev-list --topo-order --ancestry-path {first[0]}..HEAD") + first


@functools.cache
def changed_since(commit):
    return {*git(f"diff --name-only --no-renames {commit}"), *git("ls-files -o --exclude-standard")}


@functools.cache
def source_hash(path, whole):
    if not whole and (path == "Makefile" or path.endswith(".mk")):
        return hashlib.sha256(STAMP_OR_COMMENT.sub(b"", Path(path).read_bytes())).hexdigest()
    return file_hash(path)


@functools.cache
def text_of(path):
    return Path(path).read_text(errors="replace") if path in tree() else ""


@functools.cache
def modules_named_in(path):
    """A file that computes the names of modules may import any beside it."""
    named = re.findall(r"\w+", " ".join(map(" ".join, MODULE.findall(text_of(path)))))
    beside = Path(path).parent.glob("*.py") if "import_module(" in text_of(path) else ()
    return {*named, *(module.stem for module in beside)}


@functools.cache
def quoted_in(path):
    """Returns the beginnings of the paths that a file quotes. A built program means its suite."""
    return {quoted if quoted in tree() else (SUITE.match(quoted) or [quoted])[0]
            for quoted in QUOTED_PATH.findall(text_of(path))}


@functools.cache
def shared_by_all(with_commands):
    return {path for path in tree() if not SUITE.match(path) and not MANUAL.fullmatch(path)
            and not path.startswith(LIB) and (with_commands or not path.startswith("cmd/"))}


class Code:
    """The sources of the cases that the modules `own` have added to `program`. `others` are the
    modules that have added any case. Without `own`, it is the sources of the whole program."""

    def __init__(self, program, own=frozenset(), others=frozenset()):
        self.program, self.skipped = program, others if own else frozenset()
        suite = (SUITE.search(program) or [program])[0]
        near = [path for path in tree() if path.startswith((suite, LIB))]
        self.modules = [path for path in near if path.endswith(".py")]
        libraries = {path for path in self.modules if path.startswith(LIB)}
        used = self.reached(own | set(near) - libraries - self.skipped)
        self.draws = any(DRAWS.search(text_of(path)) for path in self.reached(own or {program})
                         if path != f"{LIB}harness.py")
        whole = suite.startswith(READS_ALL)
        quoted = ("",) if whole else tuple({each for path in used for each in quoted_in(path)})
        self.paths = (used | shared_by_all(not suite.startswith(HAS_NO_COMMANDS))
                      | {path for path in tree() if path.startswith(quoted)})
        # SINCE= excuses no change of these.
        self.own = (self.paths if suite == LINT else
                    {path for path in used if not path.startswith(LIB)})
        self.digest = digest({path: source_hash(path, whole) for path in self.paths},
                             whole and git("rev-parse 'HEAD^{tree}'"))

    def reached(self, roots):
        found, waiting = set(roots), list(roots)
        while waiting:
            path = waiting.pop()
            named = {module for module in self.modules
                     if os.path.basename(module)[:-3] in modules_named_in(path)}
            new = named - found - (self.skipped if path == self.program else set())
            found |= new
            waiting += new
        return found

    def changed_file(self):
        return next((path for path in self.paths if time_of(path) != tree()[path]), None)


code = functools.cache(Code)
