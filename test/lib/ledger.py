"""The results of `make check-long`, each under a hash of what its part tests.

The hash covers the part's commands, the settings, the programs that the settings name, and the
source tree, less the other suites and, unless the part tests a release, the manual. The seed is
left out, so that a run with a new seed continues an interrupted one.
"""
import functools
import hashlib
import json
import os
import re

SUITE = re.compile(r"test/(?:e2e/\w+|upstream|release)/\w+/")
MANUAL = re.compile(r"(?!doc/spec/).*\.md")
NOT_SOURCE = re.compile(r"\.git|build|__pycache__|.*\.etcd")


@functools.cache
def file_hash(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


@functools.cache
def sources(top="."):
    found = []
    for base, folders, names in os.walk(top):
        folders[:] = [name for name in folders if not NOT_SOURCE.fullmatch(name)]
        found += (os.path.relpath(f"{base}/{name}") for name in names)
    return sorted(filter(os.path.isfile, found))


def named_files(value):
    """The files that a setting names, itself or as the content of a directory."""
    for word in filter(os.path.isabs, value.split()):
        yield from [word] if os.path.isfile(word) else sources(word)


def fingerprint(commands, settings):
    own = set(SUITE.findall(" ".join(commands)))
    reads_manual = any(suite.startswith("test/release/") for suite in own)

    def matters(path):
        if suite := SUITE.match(path):
            return suite[0] in own
        return reads_manual or not MANUAL.fullmatch(path)

    paths = [*filter(matters, sources()), *named_files(" ".join(settings.values()))]
    facts = [commands, settings, {path: file_hash(path) for path in paths}]
    return hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()[:16]


class Entry:
    """The place of one part's result."""

    def __init__(self, folder, part, commands, settings):
        self.path = f"{folder}/{part}-{fingerprint(commands, settings)}.json"

    def read(self):
        try:
            with open(self.path) as file:
                return json.load(file)
        except (FileNotFoundError, ValueError):  # a run may be killed while it writes
            return None

    def write(self, result):
        os.makedirs(os.path.dirname(self.path), exist_ok=True)
        with open(self.path, "w") as file:
            json.dump(result, file)


def verdict(result):
    if result is None:
        return "not run"
    if result["failed"]:
        return "FAILED"
    if result["skipped"]:
        return "incomplete" if result["passed"] else "not run"
    return "passed"


def table(results):
    """`results` maps each part to its result, or to None."""
    row = "{:<22}{:<12}{:>7}{:>7}{:>9}{:>12}  {}".format
    lines = [row("part", "result", "passed", "failed", "not run", "seed", "ended")]
    for part, r in results.items():
        figures = r and (r["passed"], r["failed"], len(r["skipped"]), r["seed"], r["ended"])
        lines.append(row(part, verdict(r), *(figures or "-----")))
    return "\n".join(lines)
