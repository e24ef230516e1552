"""The record of the long runs: one file with a line of JSON for each result of a case.

A later line replaces an earlier one of the same case and seed. A pass holds for the key of
inputs.py under which it ran, or on request for later commits too. A failure outlasts changes of
the sources, so that a fix meets it.
`python3 ledger.py FILE` prints the parts that have such a failure.

With SINCE=COMMIT, a pass at that commit or a later one holds while the settings, the system and the
files of the case's own suite stay the same. It is not carried over if a case of its part has failed
at that commit or later, if the tree had uncommitted changes, or if it is the lint's.

The release check also replays the failures of the parts that only a search has. A failure under
other settings, or of a renamed case, is named but not replayed. A case is not recorded if one of
its sources was edited during the run. The file has no paths, so another clone on the same system
can use a copy.
"""
import collections
import itertools
import json
import os
import sys
from pathlib import Path

from inputs import EDITED
from sizes import FIXED_SEED

# `job` is a hash of the command, and `scope` one of the settings that may narrow the case.
Name = collections.namedtuple("Name", "part job scope case seed")


def size_of(name):
    """Results with the same value have done as much work. A search plays more rounds."""
    return name._replace(seed=name.seed == FIXED_SEED)


class Ledger:
    def __init__(self, path):
        self.path, self.results, self.seconds = Path(path), {}, {}
        self.longest = {}  # size_of(name) -> the seconds of its slowest pass
        self.failed_at = set()  # (part, commit), even if the case has passed since
        os.makedirs(self.path.parent, exist_ok=True)
        self.path.touch()
        for line in self.path.read_text(errors="replace").splitlines():
            try:
                self.remember(json.loads(line))
            except ValueError:  # a run may be killed while it writes
                continue

    def remember(self, result):
        name = Name(*(result[field] for field in Name._fields))
        self.results[name] = result
        if result["failed"]:
            self.failed_at.add((name.part, result.get("commit", "").removesuffix(EDITED)))
            return
        self.longest[size_of(name)] = max(result["seconds"], self.slowest_pass(name) or 0)
        if name.seed == FIXED_SEED:
            self.seconds[name.job, name.case] = result["seconds"]

    def slowest_pass(self, name):
        """Returns its seconds, or None if the case has never passed at this size."""
        return self.longest.get(size_of(name))

    def passed(self, name, key):
        """Returns the result if the case has passed with these inputs."""
        result = self.results.get(name)
        return result if result and not result["failed"] and result["key"] == key else None

    def passed_earlier(self, name, setup, commits):
        """Returns the result if the case has passed with this setup at one of `commits`, newest
        first, and no case of its part has failed at that commit or a later one."""
        result = self.results.get(name, {})
        clean = itertools.takewhile(lambda each: (name.part, each) not in self.failed_at, commits)
        return result if result.get("setup") == setup and result["commit"] in clean else None

    def has_failed(self, name):
        return name in self.results and self.results[name]["failed"] > 0

    def was_repeated(self, name):
        """Whether the case has passed after it had failed with the same inputs."""
        return self.results.get(name, {}).get("repeated", False)

    def failures(self):
        return {name for name, result in self.results.items() if result["failed"]}

    def failed_seeds(self, job, scope):
        return {name.seed for name in self.failures() if (name.job, name.scope) == (job, scope)}

    def write(self, name, key, passed, failed, seconds, setup="", commit=""):
        """A pass with another seed than the fixed one is kept only if it ends a failure, or is
        the slowest so far."""
        if not (failed or name.seed == FIXED_SEED or self.has_failed(name)
                or seconds > (self.slowest_pass(name) or 0)):
            return
        result = {**name._asdict(), "key": key, "setup": setup, "commit": commit,
                  "passed": passed, "failed": failed, "seconds": round(seconds, 2)}
        has_wavered = self.has_failed(name) or self.was_repeated(name)
        if not failed and has_wavered and self.results[name]["key"] == key:
            result["repeated"] = True
        self.remember(result)
        with self.path.open("a") as file:
            file.write("\n" + json.dumps(result))  # ends a line that was cut off


if __name__ == "__main__":
    print(*{name.part for name in Ledger(sys.argv[1]).failures()})
