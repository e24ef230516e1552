#!/usr/bin/env python3
"""How many random rounds a case plays in the gate, in the release check and in a search.

The seed decides between the last two: a long run with any but the fixed one is a search. So the
replay of a failed seed has the size with which it failed. In shell: `sizes.py GATE RELEASE SEARCH`.

Random volume belongs to the search. The release check plays few random rounds, but each kind of
fault at least once, and every enumerated position of a cut or of damage. Only two suites sample:
`power` takes nine of the flushes of a phase, and the stories of `dirs` draw a few failpoints.
"""
import os
import sys

FIXED_SEED = "1"


def size(*, gate=None, release, search):
    """`release` must leave room for each kind of event. Only a long case may omit `gate`."""
    if not os.environ.get("LONG"):
        return release if gate is None else gate
    return release if (os.environ.get("SEED") or FIXED_SEED) == FIXED_SEED else search


if __name__ == "__main__":
    print(size(gate=sys.argv[1], release=sys.argv[2], search=sys.argv[3]))
