"""The generator, the shrinker, and the checks against servers with planted faults."""
import os
from unittest import mock

import judge
import namespace
import refusals
import story
from generate import WEIGHTS, generate
from harness import BIN, expect
from shrink import shrink

GO_ASTRAY = ('set -- "$@" --data-dir=volumes/other --initial-cluster=a=http://127.0.0.1:13001 '
             '--listen-peer-urls=http://127.0.0.1:13099')
# The check, a story, and shell commands that run before each start of member a but its first.
PLANTED = [
    ("lost", "found a; stop a", "mv volumes/a/member volumes/a/aside"),
    ("overwritten", "found a; stop a", "rm -rf volumes/a/member; exit 1"),
    ("crash", "found a; stop a", "kill -ABRT $$"),
    ("stuck", "found a; stop a", "exit 1"),
    ("split", "found a b c; stop a", GO_ASTRAY),
    # A step waits only briefly for a member to serve; the further starts prolong that.
    ("split", "found a b c; stop a; " + "start a; " * 8 + "stop a",
     f"mkdir once 2>/dev/null && {GO_ASTRAY}"),
]


def seeds_give_every_step_and_can_be_replayed(_folder):
    stories = [generate(seed) for seed in range(500)]
    expect([story.parse(story.text(generate(seed))) for seed in range(500)], stories)
    expect({len(steps[0].names) for steps in stories}, {1, 2, 3, 4, 5})
    expect({sum(step.verb in WEIGHTS for step in steps) for steps in stories}, {2, 3, 4, 5, 6})
    for verb, options in story.OPTIONS.items():
        drawn = [step.options for steps in stories for step in steps if step.verb == verb]
        expect((bool(drawn), set().union(*drawn) - {"hasty"}), (True, set(options)), verb)


def a_story_shrinks_to_what_fails(_folder):
    def fails(steps):
        return "rejoin" in steps[0].options and \
            any(step.verb == "wipe" and "b" in step.names for step in steps)

    steps = story.parse("grow a b c +rejoin +lax; stop c; wipe a b +live; start c; force a")
    *_, shortest = shrink(steps, lambda stories: next(filter(fails, stories), None))
    expect(story.text(shortest), "found a b +rejoin; wipe b")


def a_corrupt_alarm_needs_old_files_and_two_leaders_of_one_term(_folder):
    def excuses(verb="rewind", term=4, lineage="f2", finding="a peer's data differs"):
        machine = mock.Mock(suffered={verb})
        machine.log.return_value = finding
        machine.whole_log.return_value = "".join(
            f'history","history-id":"{of}" became leader at term {at}"'
            for of, at in (("f2", 4), (lineage, term)))
        view = mock.Mock(machine=machine, status={"leader": 1, "errors": ["alarm:CORRUPT"]})
        return refusals.has_true_reason(mock.Mock(machines=[machine]), view)

    expect(excuses(), True)
    for other in ({"verb": "kill"}, {"term": 5}, {"lineage": "e1"}, {"finding": ""}):
        expect(excuses(**other), False, other)


def finds(folder, check, text, fault):
    namespace.require()
    with open(f"{folder}/etcd-server", "w") as script:
        script.write(f'#!/bin/sh\ncase "$*" in *--name=a*)\n'
                     f'mkdir started 2>/dev/null || {{ {fault}; }}\nesac\n'
                     f'exec "{os.path.abspath(BIN)}/etcd-server" "$@"\n')
    os.chmod(script.name, 0o755)
    with mock.patch.object(judge, "BIN", folder):
        verdict = judge.judge(story.parse(text), f"{folder}/story")
    expect(verdict.failed, check, verdict)


def add(tap):
    for case in (seeds_give_every_step_and_can_be_replayed, a_story_shrinks_to_what_fails,
                 a_corrupt_alarm_needs_old_files_and_two_leaders_of_one_term):
        tap.case(case.__name__.replace("_", " "), case)
    for planted in PLANTED:
        tap.long_case(f"the check `{planted[0]}` finds a fault in `{planted[1]}`", finds, *planted)
