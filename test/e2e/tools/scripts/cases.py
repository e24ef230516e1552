#!/usr/bin/env python3
"""The cases of this suite that need more than a shell. `run` starts it."""
import deliver
import doctor
import following
import guards
import harness
import hazards
import top
import vocabulary

tap = harness.Tap()
for module in (guards, hazards, following, deliver, doctor, top, vocabulary):
    module.add(tap)
harness.main(tap)
