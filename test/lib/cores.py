"""Gives servers the threads and the allocator arenas of a machine with 64 cores.

    cores.imitate()             for every member that this program starts, upstream's included
    with cores.for_cases(tap):  for the members of the cases that are added in the block

A CPU quota of the cgroup still lowers the number of our threads.
"""
import contextlib
import os

import harness

SHIM = os.path.abspath(os.path.join(os.environ.get("BUILD", os.path.dirname(harness.BIN)),
                                    "test/lib/programs/cores.so"))
# Unless a program limits its arenas, glibc makes MALLOC_ARENA_TEST of them before it counts cores.
OURS = {"LD_PRELOAD": SHIM, "MALLOC_ARENA_TEST": str(8 * 64)}


def imitate():
    harness.MACHINE.update(OURS, GOMAXPROCS="64")


def run_case(folder, run, *arguments):
    before = dict(harness.MACHINE)
    imitate()
    try:
        run(folder, *arguments)
    finally:
        harness.MACHINE = before


@contextlib.contextmanager
def for_cases(tap):
    first = len(tap.cases)
    yield
    tap.cases[first:] = [(name, run_case, (run, *arguments))
                         for name, run, arguments in tap.cases[first:]]
