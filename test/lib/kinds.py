"""The kinds of cases. $KINDS lists those that a run takes; without it, a run takes all.

golden  needs upstream's data, or a Go as new as upstream's. These form the part `golden`.
timing  must keep pace with real timers. In the long run, these have the machine to themselves.
plain   is any other case.

Mark the function of a case, or one that the case gets as an argument. The mark must stand in a
file of the suite, where the Makefile finds it.
"""
import os

MARKED = {}


def golden(function):
    MARKED[function] = "golden"
    return function


def timing(function):
    MARKED[function] = "timing"
    return function


def is_wanted(kind):
    return kind in (os.environ.get("KINDS") or kind).split()


def kind_of(*things):
    return next((MARKED[each] for each in things if callable(each) and each in MARKED), "plain")
