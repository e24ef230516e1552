"""How a program hands its cases to the queue of test/run.py. harness.main() does it for a Tap.

    PROGRAM --list-cases     prints a line of JSON that describes the cases
    PROGRAM --cases NAME...  runs those in turn. Each prints TAP with a plan of its own, and a line
                             with its duration follows it. The exit code ignores their results.
"""
import collections
import json
import re
import sys
import time

LIST, RUN = "--list-cases", "--cases"
ENDED = re.compile(r"# the case took ([\d.]+) s")
# kinds.py explains `kind`. `files` are the modules that have added the case.
Case = collections.namedtuple("Case", "name run kind files", defaults=("plain", ()))


def by_name(cases):
    """A name that repeats gets a number."""
    found, seen = {}, collections.Counter()
    for case in cases:
        seen[case.name] += 1
        found[case.name + (f" ({seen[case.name]})" if seen[case.name] > 1 else "")] = case
    return found


def is_asked():
    return LIST in sys.argv or RUN in sys.argv


def serve(cases, parallel=True, modules=()):
    """Does what the arguments ask; without one of the two, runs all. Cases that are not `parallel`
    get one process. `modules` are all that add cases, even to other selections."""
    named = by_name(cases)
    if LIST in sys.argv:
        print(json.dumps({"parallel": parallel, "modules": sorted(modules),
                          "cases": [(name, c.kind, c.files) for name, c in named.items()]}))
        return
    for name in sys.argv[sys.argv.index(RUN) + 1:] if RUN in sys.argv else named:
        began = time.monotonic()
        named[name].run()
        print(f"# the case took {time.monotonic() - began:.2f} s", flush=True)


def listing_in(lines):
    return next((json.loads(line) for line in lines if line.startswith('{"parallel"')), None)


def split(lines):
    """Returns the lines and the seconds of each case that has ended, and the remaining lines."""
    ended, start = [], 0
    for at, line in enumerate(lines):
        if found := ENDED.fullmatch(line):
            ended.append((lines[start:at], float(found[1])))
            start = at + 1
    return ended, lines[start:]
