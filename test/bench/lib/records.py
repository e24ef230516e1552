"""Measurements that are kept in REPORT_DIR, from which `report` makes the manual's tables.

A record has the figures of a benchmark, their circumstances, and whether it failed. A benchmark
whose rows take minutes keeps a record for each, so that a table can come from several runs.
"""
import json
import os
import re
import subprocess
import sys
import time
import traceback
from pathlib import Path

from lib.figures import Figures
from lib.server import ENV, OURS, PEER, TOP

KEPT = Path(ENV("REPORT_DIR") or f"{TOP}/build/report")


def version_of(program):
    return subprocess.check_output([program, "--version"], text=True)


def name_of(version, changelog):
    """Returns the words for the program whose --version says that. Between two releases, it has
    the number of the earlier one."""
    release, commit = re.search(r"etcd in C: (\S+)\nGit SHA: (\S+)", version).groups()
    is_released = "\n## Not yet released\n" not in changelog
    return f"release {release}" if is_released else f"commit {commit}, after release {release},"


def circumstances(peer=PEER):
    """Returns the words that name the programs and the machine of a measurement made now."""
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
    name = name_of(version_of(OURS), Path(TOP, "CHANGELOG.md").read_text())
    beside = f"{name} beside upstream {version_of(peer).split()[2]}" if peer else name.rstrip(",")
    scale = f", with `BENCH_SCALE={ENV('BENCH_SCALE')}`" if ENV("BENCH_SCALE") else ""
    return (f"of {beside}, on {os.cpu_count()} "
            f"{model[1] + ' ' if model else ''}cores{scale}")


def keep(path, values, failed=False, peer=PEER):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps({"figures": values, "circumstances": circumstances(peer),
                                "failed": failed}, indent=1))


def figures_of(records):
    figures = Figures()
    for record in records:
        figures.merge(record["figures"])
    return figures


class Rows:
    """The records of a benchmark's rows. `peer` is the program that they are compared with."""

    def __init__(self, benchmark, peer=PEER):
        self.folder, self.peer, self.failed = KEPT / benchmark, peer, []

    def path(self, name):
        return self.folder / f"{name.replace(' ', '-')}.json"

    def records(self):
        return [json.loads(path.read_text()) for path in sorted(self.folder.glob("*.json"))]

    def is_wanted(self, name):
        is_reused = ENV("REUSE") and self.path(name).exists()
        return bool(re.search(ENV("BENCH_ROWS", ""), name)) and not is_reused

    def measure(self, name, row, side, work):
        """Keeps the figures that `work` returns. If it fails, the other rows are still measured."""
        began = time.monotonic()
        self.path(name).unlink(missing_ok=True)
        try:
            seen = work()
        except Exception:
            traceback.print_exc()
            self.failed.append(name)
            return False
        keep(self.path(name), {row: {figure: {side: [value]} for figure, value in seen.items()}},
             peer=self.peer)
        print(f"{name}: done after {time.monotonic() - began:.0f} s", file=sys.stderr)
        return True

    def exit(self):
        sys.exit(f"these rows have failed: {', '.join(self.failed)}" if self.failed else 0)
