#!/usr/bin/env python3
"""The cases of this suite that need more than a shell. `run` starts it."""
import guards
import harness

tap = harness.Tap()
for module in (guards,):
    module.add(tap)
harness.main(tap)
