"""Gives the verdict on a story, which it plays in namespaces of its own."""
import json
import os
import shutil
import subprocess
import sys
from typing import NamedTuple

import story
from harness import BIN, DEADLINE_S

PLAY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "play.py")
ISOLATED = ("unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc")
DRAWN_PATIENCE_S, FIXED_PATIENCE_S = 15, 2 * DEADLINE_S
PLAY_LIMIT_S = 900
CORRECT = {"stop", "kill", "start", "fill", "free", "upgrade", "rollback", "add", "remove",
           "mute", "stale", "skew"}
REJOINED = {"wipe", "unmount", "mount", "rewind", "copy"}


class Verdict(NamedTuple):
    failed: str  # the name of a check, or empty
    summary: str
    members: list


def is_correct(steps):
    """A restore is correct if it replaces the data of all machines while they are stopped."""
    names = set(steps[0].names)
    for step in steps[1:]:
        names.update(step.names)
        whole = step.verb == "restore" and names == set(step.names) and "live" not in step.options
        if step.verb not in CORRECT and not whole:
            return False
    return True


def heals_itself(steps):
    """One mishap strikes one member of three or more, and the members can mend it."""
    setup, *rest = steps
    mishaps = [step for step in rest if step.verb not in ("stop", "kill", "start", "mount")]
    if len(setup.names) < 3 or len(mishaps) != 1 or len(mishaps[0].names) != 1:
        return False
    return mishaps[0].verb == "damage" or \
        mishaps[0].verb in REJOINED and setup.verb == "found" and "rejoin" in setup.options


def needs_no_advice(steps):
    """Upstream has no checksums, and leaves the alarm of a full disk to the operator."""
    if "upstream" not in story.options_of(steps):
        return is_correct(steps) or heals_itself(steps)
    return is_correct(steps) and all(step.verb != "fill" for step in steps)


def play(steps, folder, may_advise, patience_s):
    os.makedirs(folder)
    environment = {name: value for name, value in os.environ.items()
                   if name == "ETCD_PEER" or not name.startswith("ETCD")}
    environment |= {"BIN": os.path.abspath(BIN)}
    command = [*ISOLATED, sys.executable, "-S", PLAY, story.text(steps),
               "advised" if may_advise else "unadvised", str(patience_s)]
    with open(f"{folder}/journal", "a+") as journal:
        try:
            return Verdict(*json.loads(subprocess.check_output(
                command, cwd=folder, env=environment, stderr=journal, timeout=PLAY_LIMIT_S)))
        except subprocess.SubprocessError:
            journal.seek(0)
            return Verdict("error", "the story could not be played",
                           journal.read()[-1500:].splitlines())


def judge(steps, folder, unadvised=False, patience_s=DRAWN_PATIENCE_S):
    """Leaves the logs in `folder`. With `unadvised`, the story must end well without advice."""
    shutil.rmtree(folder, ignore_errors=True)
    return play(steps, folder, not (unadvised or needs_no_advice(steps)), patience_s)
