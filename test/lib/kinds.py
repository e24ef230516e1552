"""The kinds of cases. $KINDS lists those that a run takes; without it, a run takes all.

golden  needs upstream's data, or a Go as new as upstream's. These form the part `golden`.
timing  must keep pace with real timers. In the long run, these have the machine to themselves.
plain   is any other case.

Mark the function of a case, or one that the case gets as an argument. The mark must stand in a
file of the suite, where the Makefile finds it.

Whatever its kind, a run leaves out a case of the list that $SLOW_CASES names; see test/slow.
"""
import functools
import os
import sys

MARKED = {}


def golden(function):
    MARKED[function] = "golden"
    return function


def timing(function):
    MARKED[function] = "timing"
    return function


def is_wanted(kind):
    return kind in (os.environ.get("KINDS") or kind).split()


@functools.cache
def slow_cases():
    """Returns the names that the list has below the path of the running program."""
    names, is_ours = set(), False
    with open(os.environ.get("SLOW_CASES") or os.devnull) as lines:
        for line in lines:
            if not line.startswith(" "):
                is_ours = os.path.abspath(sys.argv[0]).endswith(f"/{line.strip()}")
            elif is_ours:
                names.add(line.strip())
    return names


def kind_of(*things):
    return next((MARKED[each] for each in things if callable(each) and each in MARKED), "plain")
