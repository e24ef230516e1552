#!/usr/bin/env python3
"""The cases of this suite. `run` starts it."""
import os

import bats
import contract
import deliver
import descriptors
import doctor
import following
import guards
import harness
import hazards
import interactive
import history_races
import killed_lock
import top
import vocabulary
from cluster import upstream

HERE = os.path.dirname(os.path.abspath(__file__))
EVERYDAY_JOBS = ("jobs", "transfer", "follow", "easy_mistakes", "failover")

tap = harness.Tap()
# The bats files start etcd-ctl so often that the gate gives them the ordinary one.
FIRST_IN_PATH = f"{harness.BIN}:" if os.environ.get("SLOW_CASES") else ""
bats.add_files(tap, HERE, PATH=FIRST_IN_PATH + os.environ["PATH"])
if not os.environ.get("ETCD_PEER"):
    tap.long_case("upstream: the everyday jobs", lambda _: upstream())
elif harness.LONG:
    for name in EVERYDAY_JOBS:
        bats.add_file(tap, f"{HERE}/{name}.bats", prefix="upstream: ", SERVER_PROGRAM=upstream())
for module in (guards, contract, hazards, following, killed_lock, descriptors, deliver, doctor, top,
               history_races, vocabulary, interactive):
    module.add(tap)
harness.main(tap)
