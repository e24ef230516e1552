"""Decides which cases a long run still needs, and in which order and groups it starts them.

The cases of all parts form one queue, in which earlier failures come first. Cases that must keep
pace with real timers run one at a time. A program that does not use Tap counts as one case.
"""
import dataclasses
import os
import random
import re
import shlex

import inputs
import queued
from ledger import Name

# A program that has this text lists its cases. Any other counts as one case.
LISTS_CASES = re.compile(r"\b(Tap|namespace\.tap|queued\.serve)\(|--list-cases")
# Starting Python takes longer than many cases do, so short ones share a process for this long.
TASK_S = 20
UNKNOWN_CASE_S, UNKNOWN_PROGRAM_S = 2, 60
# Such a program may read the golden data.
WHOLE_PROGRAM = {"parallel": False, "modules": (), "cases": [("", "golden", ())]}
# These only select among the cases of a program that lists them.
NOT_INPUTS_OF_A_CASE = ("CASE", "KINDS")


@dataclasses.dataclass
class Case:
    name: Name
    setup: str  # a hash of the settings and the system
    code: inputs.Code
    alone: bool
    seconds: float
    has_failed: bool

    @property
    def key(self):
        return inputs.digest(self.code.digest, self.setup)


@dataclasses.dataclass
class Task:
    """Cases with one seed, which one process runs in turn."""
    job: "Job"
    cases: list

    @property
    def seed(self):
        return self.cases[0].name.seed

    @property
    def alone(self):
        return any(case.alone for case in self.cases)

    @property
    def is_first(self):
        return self.job.part in self.job.options.first

    @property
    def is_filler(self):
        return self.job.part in self.job.options.filler

    @property
    def bears_filler(self):
        return self.is_first and self.job.part in self.job.options.alone

    def excludes(self, other):
        """Whether the two must not run at the same time."""
        return any(one.alone and not (one.bears_filler and two.is_filler)
                   for one, two in ((self, other), (other, self)))

    @property
    def seconds(self):
        return sum(case.seconds for case in self.cases)

    @property
    def has_failed(self):
        return any(case.has_failed for case in self.cases)

    @property
    def command(self):
        names = [queued.RUN, *(case.name.case for case in self.cases)]
        return self.job.command + (f" {shlex.join(names)}" if self.job.lists else "")


class Job:
    """One command of a part."""

    def __init__(self, part, command, settings, options):
        self.part, self.command, self.options = part, command, options
        portable = command.replace(os.getcwd(), ".").replace(os.path.expanduser("~/"), "~/")
        self.digest = inputs.digest(part, portable)
        self.program = next((os.path.normpath(word) for word in shlex.split(portable)
                             if os.path.isfile(word)), "")
        self.lists = bool(LISTS_CASES.search(inputs.text_of(self.program)))
        self.settings = {name: value for name, value in settings.items()
                         if not (self.lists and name in NOT_INPUTS_OF_A_CASE)}
        self.scope = inputs.digest(inputs.narrowing(self.settings))
        self.parallel = True

    def setup(self, kind):
        is_release = self.program.startswith("test/release/")
        reads = {"SHARED": kind == "golden", "PACKAGING_FILES": is_release, "GITOPS": is_release}
        settings = {name: value for name, value in self.settings.items() if reads.get(name, True)}
        return inputs.digest(inputs.of_settings(settings), self.options.system)

    def modules_among(self, files):
        return frozenset(path for path in map(os.path.relpath, files) if path != self.program
                         and path.startswith(os.path.dirname(self.program) + "/"))

    def cases(self, seed, listing, ledger):
        """`listing` is what the command has printed for queued.LIST, if it lists its cases."""
        listed = listing or WHOLE_PROGRAM
        self.parallel = listed["parallel"]
        others, found = self.modules_among(listed["modules"]), []
        for title, kind, files in listed["cases"]:
            name = Name(self.part, self.digest, self.scope, title, seed)
            code = inputs.code(self.program, self.modules_among(files), others)
            unknown = UNKNOWN_CASE_S if self.lists else UNKNOWN_PROGRAM_S
            found.append(Case(name, self.setup(kind), code,
                              kind == "timing" or self.part in self.options.alone,
                              ledger.seconds.get((self.digest, title), unknown),
                              ledger.has_failed(name)))
        return found

    def tasks(self, cases):
        if not self.parallel:
            return [Task(self, cases)] if cases else []
        found = []
        for case in sorted(cases, key=lambda c: (c.has_failed, c.alone, -c.seconds)):
            last = found[-1] if found else None
            if (last and (last.has_failed, last.alone) == (case.has_failed, case.alone)
                    and last.seconds + case.seconds <= TASK_S):
                last.cases.append(case)
            else:
                found.append(Task(self, [case]))
        return found


def ordered(tasks, is_cut_short):
    """Earlier failures come first, and then the parts of --first. The longest task of each group
    starts first, so that all end together. Tasks that run alone begin or end the queue, since in
    its middle they would wait for the longest other one. A filler starts just before the tasks that
    bear it. A search that is cut short takes a random sample."""
    def place(task):
        if is_cut_short:
            return not task.has_failed, random.random()
        early = (task.is_first and task.alone and not task.bears_filler, task.is_filler,
                 task.bears_filler, task.is_first, not task.alone, True)
        return not task.has_failed, early.index(True), -task.seconds

    return sorted(tasks, key=place)
