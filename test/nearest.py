#!/usr/bin/env python3
"""Prints the tests that `make quick` runs for the changed files: nearest.py FILE...

A changed module gets its own unit tests, those of each module that includes one of its headers,
and the simulators if they do. A program has no unit tests, so test/nearest names end-to-end cases
for it, and for some modules. A changed test gets its own suite.

Each word of the output is unit/MODULE, SUITE or SUITE/CASE.
"""
import glob
import os
import re
import sys
from pathlib import Path

OWN_SUITE = re.compile(r"test/(?:(unit/\w+)|(?:e2e/\w+|upstream|release)/(\w+)|(sim|fuzz))/")


def rows():
    lines = Path("test/nearest").read_text().splitlines()
    return {words[0]: words[1:] for words in map(str.split, lines) if words and words[0] != "#"}


def includes(directory, module):
    return any(f'#include "{module}/' in source.read_text()
               for source in Path(directory).rglob("*.[ch]"))


def of_module(module):
    users = [name for name in map(os.path.basename, glob.glob("test/unit/*")) if name == module
             or includes(f"libcore/{name}", module) or includes(f"test/unit/{name}", module)]
    return [f"unit/{name}" for name in users] + ["sim"] * includes("test/sim", module)


def nearest(paths):
    table, found = rows(), set()
    for path in paths:
        found.update(table.get(max(filter(path.startswith, table), key=len, default=""), ()))
        if own := OWN_SUITE.match(path):
            found.add(own[own.lastindex])
    modules = {path.split("/")[1] for path in paths if re.match(r"libcore/\w+/", path)}
    for module in modules | {"pb" for path in paths if path.startswith("proto/")}:
        found.update(of_module(module))
    return sorted(word for word in found if "/" not in word or word.split("/")[0] not in found)


if __name__ == "__main__":
    os.chdir(Path(__file__).parent.parent)
    print(*nearest(sys.argv[1:]))
