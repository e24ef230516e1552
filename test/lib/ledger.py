"""The results of `make check-long`, each under a hash of what its part tests.

The hash covers the part's commands, the settings, the programs that the settings name, and the
source tree, less the other suites and the pages of the manual that the part does not read. The
seed is left out, so that the replay of a failure counts.
"""
import functools
import hashlib
import json
import os
import re
from pathlib import Path

SUITE = re.compile(r"test/(?:e2e/\w+|upstream|release)/\w+/")
MANUAL = re.compile(r"(?!doc/spec/).*\.(?:md|svg)")
PAGE_NAME = re.compile(r'(doc/[\w/-]+\.md)"')
NOT_SOURCE = re.compile(r"\.git|build|__pycache__|\.\w+_cache|.*\.etcd")
# These settings name programs, data and compiler flags. Any other may narrow a run to fewer cases.
NOT_NARROWING = re.compile(r"KINDS|CC|CFLAGS|LDFLAGS|SHARED|ETCD.*|UPSTREAM.*|GOFAIL_.*|RELEASES"
                           r"|KUBERNETES|LAZYFS|PACKAGING_FILES|FAILPOINTS_BIN")
NOT_INPUTS = ("CASE", "CASES", "STORY", "UPSTREAM_TESTS")  # a run fills that directory itself


def file_hash(path):
    try:
        with open(path, "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except FileNotFoundError:
        return None


first_hash = functools.cache(file_hash)


@functools.cache
def sources(top="."):
    found, seen = [], set()
    for base, folders, names in os.walk(top, followlinks=True):
        seen.add(os.path.realpath(base))
        folders[:] = sorted(name for name in folders if not NOT_SOURCE.fullmatch(name)
                            and os.path.realpath(f"{base}/{name}") not in seen)
        found += (os.path.relpath(f"{base}/{name}") for name in names)
    return sorted(filter(os.path.isfile, found))


def named_files(settings):
    """The files that the settings name, themselves or as the content of a directory."""
    for name in settings.keys() - NOT_INPUTS:
        for word in settings[name].split():
            yield from [word] if os.path.isfile(word) else sources(word)


def tested_sources(commands):
    own = tuple(SUITE.findall(" ".join(commands)))
    reads_manual = any(suite.startswith("test/release/") for suite in own)
    pages = {page for path in sources() if path.startswith(own)
             for page in PAGE_NAME.findall(Path(path).read_text(errors="replace"))}

    def matters(path):
        if suite := SUITE.match(path):
            return suite[0] in own
        return reads_manual or path in pages or not MANUAL.fullmatch(path)

    return list(filter(matters, sources()))


def digest(*facts):
    return hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()[:16]


class Entry:
    """The place of one part's result, and of the seeds with which it has failed and not passed
    since. Those outlast changes of the sources, so that a fix meets them."""

    def __init__(self, folder, part, commands, settings):
        self.sources = tested_sources(commands)
        hashes = {path: first_hash(path) for path in (*self.sources, *named_files(settings))}
        self.path = Path(folder, f"{part}-{digest(commands, settings, hashes)}.json")
        narrowing = {name: value for name, value in settings.items()
                     if not NOT_NARROWING.fullmatch(name)}
        self.seeds = Path(folder, "failed", f"{part}-{digest(commands, narrowing)}")

    def failed_seed(self):
        return min((path.name for path in self.seeds.glob("*")), default=None)

    def read(self):
        try:
            return json.loads(self.path.read_text())
        except (FileNotFoundError, ValueError):  # a run may be killed while it writes
            return None

    def write(self, result):
        """Returns why the part must run again even if it has passed, or None."""
        self.seeds.mkdir(parents=True, exist_ok=True)
        failure = self.seeds / result["seed"]  # lists the cases that every failing run skipped
        skipped = set(result["skipped"])
        excused = set(failure.read_text().split("\n")) if failure.exists() else skipped
        if result["failed"]:
            failure.write_text("\n".join(skipped & excused))
        for path in self.sources:
            if file_hash(path) != first_hash(path):
                return f"{path} has changed during the run"
        self.path.write_text(json.dumps(result))
        if result["failed"]:
            return None
        if skipped <= excused:
            failure.unlink(missing_ok=True)
        seed = self.failed_seed()
        return seed and f"seed {seed} has failed, and not passed since"


def verdict(result):
    if result is None:
        return "not run"
    if result["failed"]:
        return "FAILED"
    if result.get("again"):
        return "run again"
    if result["skipped"]:
        return "incomplete" if result["passed"] else "not run"
    return "passed"


def table(results):
    """`results` maps each part to its result, or to None."""
    row = "{:<22}{:<12}{:>7}{:>7}{:>9}{:>9}{:>12}  {}".format
    lines = [row("part", "result", "passed", "failed", "not run", "minutes", "seed", "ended")]
    for part, r in results.items():
        figures = r and (r["passed"], r["failed"], len(r["skipped"]), f"{r['seconds'] / 60:.1f}",
                         r["seed"], r["ended"])
        lines.append(row(part, verdict(r), *(figures or "------")))
    return "\n".join(lines)
