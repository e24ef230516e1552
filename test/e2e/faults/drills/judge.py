"""Gives the verdict on a story: plays it on our programs and, where that decides, on upstream's."""
import json
import os
import shutil
import subprocess
import sys
from typing import NamedTuple

import programs
import story
from harness import BIN, DEADLINE_S

PLAY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "play.py")
ISOLATED = ("unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc")
PATIENCE_S = {"strict": 2 * DEADLINE_S, "lenient": 10, "reference": 5}
PLAY_LIMIT_S = 900
# Elections decide some stories, so one good end of upstream's may be luck.
REFERENCE_RUNS = 3
# After these alone, every member must serve, whatever upstream does.
HARMLESS = {"found", "grow", "stop", "kill", "start", "fill", "free", "upgrade"}


class Verdict(NamedTuple):
    failed: str  # the name of a check, or empty
    summary: str
    members: list


def play(steps, mode, folder):
    os.makedirs(folder)
    environment = {name: value for name, value in os.environ.items()
                   if name == "ETCD_PEER" or not name.startswith("ETCD")}
    environment |= {"BIN": os.path.abspath(BIN)}
    command = [*ISOLATED, sys.executable, "-S", PLAY,
               story.text(steps), mode, str(PATIENCE_S[mode])]
    with open(f"{folder}/journal", "a+") as journal:
        try:
            return json.loads(subprocess.check_output(command, cwd=folder, env=environment,
                                                      stderr=journal, timeout=PLAY_LIMIT_S))
        except subprocess.SubprocessError as error:
            journal.seek(0)
            raise RuntimeError(journal.read()[-1500:]) from error


def compare(steps, names, folder):
    """Returns those of the machines at which upstream reliably ends up serving the right data."""
    for run in range(REFERENCE_RUNS):
        if names:
            outcome = play(steps, "reference", f"{folder}/upstream{run}")
            if outcome["violation"] and outcome["violation"][0] == "setup":
                raise RuntimeError(f"upstream: {outcome['violation'][1]}")
            names = [name for name in names if name in outcome["right"]]
    return names


def decide(steps, folder, strict):
    outcome = play(steps, "strict" if strict else "lenient", folder)
    names, members = outcome["open"], outcome["members"]
    if outcome["violation"]:
        return Verdict(*outcome["violation"], members)
    if outcome["hopeless"] and not names:
        return Verdict("", outcome["hopeless"], members)
    if not names:
        whole = len(outcome["right"]) == len(members)
        return Verdict("", "all members serve" if whole else "a rule stops members", members)
    if strict or all(step.verb in HARMLESS for step in steps):
        return Verdict("stuck", f"the right data is not served at {' '.join(names)}", members)
    if {"upstream", "etcdutl"} & set(programs.lacking()):
        return Verdict("", "safe, and not compared with upstream", members)
    if names := compare(steps, names, folder):
        return Verdict("worse", f"only upstream serves the data at {' '.join(names)}", members)
    return Verdict("", "upstream does no better", members)


def judge(steps, folder, strict=False):
    """Leaves the logs in `folder`. With `strict`, every member must end up serving the data."""
    shutil.rmtree(folder, ignore_errors=True)
    try:
        return decide(steps, folder, strict)
    except RuntimeError as error:
        return Verdict("error", "the story could not be played", str(error).splitlines())
