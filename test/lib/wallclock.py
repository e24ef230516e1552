"""Gives a program a wrong wall clock."""
import os

import harness

SHIM = os.path.abspath(os.path.join(os.environ.get("BUILD", f"{harness.ROOT}/build/gcc"),
                                    "test/lib/programs/wallclock.so"))


def shifted(seconds):
    """Returns the environment of a program whose clock is that far ahead."""
    assert os.path.exists(SHIM), "make test-programs"
    return {"LD_PRELOAD": SHIM, "WALL_CLOCK_OFFSET_S": str(seconds)}
