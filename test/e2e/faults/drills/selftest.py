"""The generator, the shrinker, and the checks against servers with planted faults."""
import os
import re
from unittest import mock

import advice
import judge
import namespace
import story
from generate import WEIGHTS, generate
from harness import BIN, expect
from shrink import shrink

MANUAL = os.path.join(os.path.dirname(__file__), "../../../../doc/troubleshooting.md")
GO_ASTRAY = ('set -- "$@" --data-dir=volumes/other --initial-cluster=a=http://127.0.0.1:12001 '
             '--listen-peer-urls=http://127.0.0.1:12099')


def refusal(error, code):
    return f"""echo '{{"level":"fatal","error":"{error}","advice-code":"{code}"}}'; exit 1"""


# The check, a story, members, and shell commands to run before each of their starts but the first.
PLANTED = [
    ("lost", "found a; stop a", "a", "mv volumes/a/member volumes/a/aside"),
    ("overwritten", "found a; stop a", "a", "rm -rf volumes/a/member; exit 1"),
    ("crash", "found a; stop a", "a", "kill -ABRT $$"),
    ("stuck", "found a; stop a", "a", "exit 1"),
    ("split", "found a b c; stop a", "a", GO_ASTRAY),
    # A step waits only briefly for a member to serve; the further starts prolong that.
    ("split", "found a b c; stop a; " + "start a; " * 8 + "stop a", "a",
     f"mkdir once 2>/dev/null && {GO_ASTRAY}"),
    # Correct steps need no advice, however good it is.
    ("stuck", "found a b c; restore a b c +token", "a b c",
     refusal("cluster ID mismatch", "keep,replace,restore")),
    ("stuck", "found a b c; add c", "c", refusal("has already been bootstrapped", "replace")),
    # Advice must help.
    ("advice", "grow a b c +rejoin; rewind a", "a", refusal("has lost data", "replace,rejoin")),
    ("stuck", "found a b c; wipe c", "c", refusal("has already been bootstrapped", "restart")),
    ("destroyed", "found a b c; start a; stop c; restore a b", "c", refusal("mismatch", "replace")),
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


def only_mishaps_allow_advice(_folder):
    for text, allowed in {
            "found a b c; stop a; add c d; remove b; fill c": False,
            "found a b c; restore a b c +token": False, "found a b c; restore a b": True,
            "found a b c; add d; restore a b c": True, "found a b c; restore a b c +live": True,
            "found a b c; damage b": False, "found a b c +format1; damage b": True,
            "found a b c +rejoin; wipe b": False, "found a b c; wipe b": True,
            "found a b c +rejoin; wipe a b": True, "found a +release; fill a": True}.items():
        expect(not judge.needs_no_advice(story.parse(text)), allowed, text)


def the_operator_knows_the_codes_of_the_manual(_folder):
    with open(MANUAL) as manual:
        table = manual.read().partition("## Advice codes")[2].partition("\n## ")[0]
    cells = re.findall(r"^\| (`.*?) \|", table, re.M)
    expect(set(re.findall(r"`(.*?)`", "".join(cells))), {"wait", *advice.STEPS})


def finds(folder, check, text, names, fault):
    namespace.require()
    with open(f"{folder}/etcd-server", "w") as script:
        script.write(f'#!/bin/sh\nfor name in {names}; do case "$*" in *--name=$name*)\n'
                     f'mkdir started-$name 2>/dev/null || {{ {fault}; }}\nesac; done\n'
                     f'exec "{os.path.abspath(BIN)}/etcd-server" "$@"\n')
    os.chmod(script.name, 0o755)
    for tool in ("etcd-ctl", "etcd-utl"):
        os.symlink(os.path.abspath(f"{BIN}/{tool}"), f"{folder}/{tool}")
    with mock.patch.object(judge, "BIN", folder):
        verdict = judge.judge(story.parse(text), f"{folder}/story")
    expect(verdict.failed, check, verdict)


def add(tap):
    for case in (seeds_give_every_step_and_can_be_replayed, a_story_shrinks_to_what_fails,
                 only_mishaps_allow_advice, the_operator_knows_the_codes_of_the_manual):
        tap.case(case.__name__.replace("_", " "), case)
    for planted in PLANTED:
        tap.long_case(f"the check `{planted[0]}` finds a fault in `{planted[1]}`", finds, *planted)
