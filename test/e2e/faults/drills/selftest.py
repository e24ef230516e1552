"""The generator, the shrinker, and the checks against servers with planted faults."""
import os
import re
from unittest import mock

import advice
import judge
import lessee
import namespace
import programs
import story
from generate import WEIGHTS, generate
from harness import BIN, Skip, expect, expect_in
from shrink import shrink

MANUAL = os.path.join(os.path.dirname(__file__), "../../../../doc/reference/messages.md")
GO_ASTRAY = ('set -- "$@" --data-dir=volumes/other --initial-cluster=a=http://127.0.0.1:12001 '
             '--listen-peer-urls=http://127.0.0.1:12099')
REVOKE_ALL = ('c="$(dirname "$0")/etcd-ctl --endpoints=127.0.0.1:12000"; (while kill -0 $$; do '
              'for l in $($c lease list | tail -n +2); do $c lease revoke $l; done; done) &  :')


def refusal(error, code):
    return f"""echo '{{"level":"fatal","error":"{error}","advice-code":"{code}"}}'; exit 1"""


def without_a_wal(code):
    return f"ls volumes/a/member/wal/*.wal || {{ {refusal('no WAL', code)}; }}"


# The check, a story, members, and shell commands to run before each of their starts but the first.
PLANTED = [
    ("lost", "found a; stop a", "a", "mv volumes/a/member volumes/a/aside"),
    ("overwritten", "found a; stop a", "a", "rm -rf volumes/a/member; exit 1"),
    # Neither a copy after a restore of all members nor a late volume excuses a loss.
    ("overwritten", "found a; restore a; copy a", "a",
     "mkdir once 2>/dev/null || { rm -rf volumes/a/member; exit 1; }"),
    ("overwritten", "found a; unmount a; rewind a; mount a", "a",
     "mountpoint -q volumes/a && rm -rf volumes/a/member; exit 1"),
    # Nor does a rollback of the others, even if a snapshot has come.
    ("overwritten", "found a b c; start a; stop a; rewind b c", "a",
     "rm -rf volumes/a/member; exit 1"),
    ("crash", "found a; stop a", "a", "kill -ABRT $$"),
    ("stuck", "found a; stop a", "a", "exit 1"),
    ("lease", "found a +names; kill a; start a; mute a", "a", REVOKE_ALL),
    ("split", "found a b c; stop a", "a", GO_ASTRAY),
    # A step waits only briefly for a member to serve; the further starts prolong that.
    ("split", "found a b c; stop a; " + "start a; " * 60 + "stop a", "a",
     f"mkdir once 2>/dev/null && {GO_ASTRAY}"),
    # Correct steps need no advice, however good it is.
    ("stuck", "found a b c; restore a b c +token", "a b c",
     refusal("cluster ID mismatch", "keep,replace,restore")),
    ("stuck", "found a b c; add c", "c", refusal("has already been bootstrapped", "replace")),
    # Advice must help.
    ("advice", "grow a b c +rejoin; rewind a", "a", refusal("has lost data", "replace,rejoin")),
    ("stuck", "found a b c; wipe c", "c", refusal("has already been bootstrapped", "restart")),
    ("destroyed", "found a b c; start a; stop c; restore a b", "c", refusal("mismatch", "replace")),
    ("destroyed", "found a; copy a +no-wal", "a", without_a_wal("restore")),
    ("destroyed", "grow a; copy a +no-wal", "a", without_a_wal("empty,restore-store")),
    # The members serve, but their next start will be refused.
    ("stuck", "found a; kill a; start a", "a", "mkdir once 2>/dev/null || exit 1"),
    # The writes since the backup are only at b and c, which give no advice.
    ("stuck", "found a b c; stop a; start b; stop b c; rewind a", "a b c",
     f"[ $name = a ] || exit 1; {refusal('damaged', 'keep,rescue')}"),
]
# The check, a program, the arguments with which it fails, and words of the verdict. `etcd` is
# upstream's server.
FAILED_ROLLBACKS = [("tool", "etcd-utl", "migrate", "cannot be converted"),
                    ("stuck", "etcd", "--name=a", "after the rollback"),
                    ("handover", "etcd", "--name a", "a ended with 1")]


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
            "found a b c; damage b": False, "found a b c +upstream; damage b": True,
            "found a b c +rejoin; wipe b": False, "found a b c; wipe b": True,
            "found a b c +rejoin; wipe a b": True, "found a +upstream; fill a": True,
            "found a +release; fill a": False}.items():
        expect(not judge.needs_no_advice(story.parse(text)), allowed, text)


def the_operator_knows_the_codes_of_the_manual(_folder):
    with open(MANUAL) as manual:
        table = manual.read().partition("## Advice codes")[2].partition("\n## ")[0]
    cells = re.findall(r"^\| (`.*?) \|", table, re.M)
    expect(set(re.findall(r"`(.*?)`", "".join(cells))), {"wait", *advice.STEPS})


def a_lease_without_answers_is_lost(_folder):
    """The members never say that it is gone. Only the second acknowledges writes throughout."""
    def is_lost(kind, error, writes_until_s):
        def member(last_write_s, answer):
            api = mock.Mock(**{"call.return_value": answer})
            return mock.Mock(written_at=[*range(last_write_s)], **{"machine.api.return_value": api})

        first = member(writes_until_s, {"error": error})
        clients = {"a": first, "b": member(30, {"result": {"TTL": 10}})}
        with mock.patch.object(lessee, "time") as clock:
            holder = kind(mock.Mock(done=[], members=list, clients=clients), first)
            holder.lease = 7
            for now_s in range(1, lessee.TTL_S + 2):
                clock.monotonic.return_value = now_s
                holder.renew()
        return bool(holder.loss)

    expect([is_lost(lessee.Lessee, "request timed out", end_s) for end_s in (30, 1)], [True, False])
    expect([is_lost(lessee.RoamingLessee, error, 1) for error in ("request timed out", "stopped")],
           [True, False])


def expect_failure(folder, check, text, program, prelude):
    """Plays a story in which shell commands run before each start of one program."""
    namespace.require()
    real = {name: os.path.abspath(f"{BIN}/{name}")
            for name in ("etcd-server", "etcd-ctl", "etcd-utl")} | {"etcd": programs.ETCD_PEER}
    for name, path in real.items():
        with open(f"{folder}/{name}", "w") as script:
            script.write(f'#!/bin/sh\n{prelude if name == program else ""}\nexec "{path}" "$@"\n')
        os.chmod(script.name, 0o755)
    with mock.patch.object(judge, "BIN", folder), \
            mock.patch.dict(os.environ, ETCD_PEER=f"{folder}/etcd"):
        verdict = judge.judge(story.parse(text), f"{folder}/story")
    expect(verdict.failed, check, verdict)
    return verdict


def finds(folder, check, text, names, fault):
    expect_failure(folder, check, text, "etcd-server",
                   f'for name in {names}; do case "$*" in *--name=$name*)\n'
                   f'mkdir started-$name 2>/dev/null || {{ {fault}; }}\nesac; done')


def finds_in_a_rollback(folder, check, program, arguments, words):
    if not programs.ETCD_PEER:
        raise Skip("ETCD_PEER does not name the program for +upstream")
    verdict = expect_failure(folder, check, "found a; rollback a +upstream", program,
                             f'case "$*" in *"{arguments}"*) exit 1; esac')
    expect_in(words, verdict.summary)


def add(tap):
    for case in (seeds_give_every_step_and_can_be_replayed, a_story_shrinks_to_what_fails,
                 only_mishaps_allow_advice, the_operator_knows_the_codes_of_the_manual,
                 a_lease_without_answers_is_lost):
        tap.case(case.__name__.replace("_", " "), case)
    for planted in PLANTED:
        brief = "; ".join(dict.fromkeys(planted[1].split("; ")))
        tap.long_case(f"the check `{planted[0]}` finds a fault in `{brief}`", finds, *planted)
    for planted in FAILED_ROLLBACKS:
        tap.long_case(f"the check `{planted[0]}` finds a fault in a rollback", finds_in_a_rollback,
                      *planted)
