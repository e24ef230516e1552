"""Ties each corrected fault in doc/reference/differences.md to a case that fails on upstream.

    @corrects("A range with `keys_only` reports lease 0")  # the beginning of the row
    def keys_only_reports_leases(folder):
        ...
        judge(leases, [7], "the leases")

The long form runs such a case a second time, with upstream's server as the default of each member,
and with its tools as the result of program(). There the case must fail in judge(): any other
failure would not show that it sees the fault. `make docs-check` compares the marks with the rows.
"""
import os
from collections.abc import Callable
from unittest import mock

import harness
from cluster import upstream

TRIES = 5  # some faults need a race
REPLACED: dict[str, str] = {}


class Wrong(AssertionError):
    """The program has the fault."""


def judge(seen: object, expected: object, about: object = "") -> None:
    """As expect(), for the observation that shows the fault."""
    try:
        harness.expect(seen, expected, about)
    except AssertionError as error:
        raise Wrong(error) from None


def program(name: str, ours: str = harness.BIN) -> str:
    """Returns the path of our program in the directory `ours`, or of upstream's in its place."""
    return REPLACED.get(name) or os.path.join(ours, name)


def fails_on_upstream(folder: str, run: Callable, arguments: tuple) -> None:
    programs = {"etcd-server": upstream(), "etcd-ctl": upstream("ETCDCTL_PEER"),
                "etcd-utl": os.path.join(upstream("UPSTREAM"), "etcdutl")}
    with mock.patch.object(harness, "SERVER", upstream()), mock.patch.dict(REPLACED, programs):
        for attempt in range(TRIES):
            os.mkdir(place := f"{folder}/{attempt}")
            try:
                run(place, *arguments)
            except Wrong as wrong:
                print(f"# upstream: {' '.join(str(wrong).split())[:300]}")
                return
            harness.end_all()
    raise AssertionError("upstream no longer has this fault")


def corrects(_row: str) -> Callable:
    """Marks a case, or a function that a case gets as an argument. See Tap.case()."""
    def mark(function: Callable) -> Callable:
        function.on_upstream = fails_on_upstream
        return function
    return mark
