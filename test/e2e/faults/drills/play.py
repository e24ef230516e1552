"""Plays one story in the current directory, and prints its outcome as JSON.

judge.py runs it in namespaces of its own, with which all its processes and mounts end.
"""
import contextlib
import json
import os
import subprocess
import sys
import threading
import traceback

import aftermath
import checks
import membership
import mishaps
import recoveries
import refusals
import story
import volume
from clients import ORIGIN
from fleet import Fleet, Violation, note
from copies import visible
from supervised import TESTED
from survey import Survey

STEADY_S = 2  # for which an end must last, unless every member serves the right data
BACK_OFF_S = 32  # the pause before a member's fifth replacement
ACTIONS = {action.__name__: action for action in (
    mishaps.stop, mishaps.kill, mishaps.start, mishaps.wipe, mishaps.unmount, mishaps.mount,
    mishaps.rewind, mishaps.copy, mishaps.fill, mishaps.free, mishaps.damage, membership.remove,
    recoveries.restore, recoveries.force, recoveries.upgrade, recoveries.rollback)}


def prepare(fleet, steps):
    """Sets the cluster up, and takes the backup and the images to which later steps go back."""
    limit_s = membership.SETUP_LIMIT_S
    membership.set_up(fleet, steps[0])
    fleet.clock.wait(lambda: all(ORIGIN in visible(m) for m in fleet.machines), limit_s)
    if any(step.verb == "restore" for step in steps):
        fleet.clock.wait(lambda: recoveries.save_backup(fleet.machines[0]), limit_s)
    with contextlib.ExitStack() as stack:
        for machine in fleet.machines:
            stack.enter_context(machine.frozen())
        for machine in fleet.machines:
            machine.image = volume.read_tree(machine.volume.path)
    fleet.rest(limit_s)


def check_meanwhile(fleet):
    """A later step may hide a violation, so the story pauses for the members to report one."""
    def violation():
        return checks.violation(fleet, Survey(fleet, with_idle=False), checks.AFTER_EACH_STEP)

    end = fleet.clock.now + fleet.patience_s
    while found := violation():
        if found[0] != "split" or fleet.clock.now >= end:
            raise Violation(*found)
        fleet.clock.let_pass(0.5)


def perform(fleet, step):
    note("step:", step)
    if step.verb == "add":
        membership.add(fleet, step.names, step.options)
    elif machines := [machine for machine in fleet.members() if machine.name in step.names]:
        fleet.done.append(step.verb)
        for machine in machines:
            machine.suffered.add(step.verb)
        ACTIONS[step.verb](fleet, machines, step.options)
    if "hasty" not in step.options:
        fleet.rest()
        if not fleet.reference:
            check_meanwhile(fleet)
    while fleet.step_checks:
        fleet.step_checks.pop()()
    fleet.ledger.take_stock()


def await_retreat(fleet, machine):
    """A member whose files were taken away must stop acknowledging, unless it has new ones."""
    client = fleet.clients[machine]
    earlier = set(fleet.ledger.attempted)

    def has_retreated():
        return machine.child is not machine.robbed or client.served_at < fleet.clock.now - 1 or \
            visible(machine) - earlier

    if machine.ours and not fleet.clock.wait(has_retreated, fleet.patience_s):
        raise Violation("displaced", f"{machine} keeps serving without its files")


def end_causes(fleet):
    """Ends all that still lasts. No member is repaired or replaced."""
    note("the causes end")
    mishaps.free(fleet, fleet.machines, ())
    displaced = [machine for machine in fleet.machines if machine.displaced]
    for machine in displaced:
        await_retreat(fleet, machine)
    fleet.stop(displaced)
    mishaps.mount(fleet, fleet.members(), ())
    fleet.start(fleet.members())
    recoveries.upgrade(fleet, [m for m in fleet.members() if m.installed not in TESTED], ())
    fleet.rest(1)


def can_be_maintained(machine):
    """Compacts, and reads the whole store as a backup would."""
    api = machine.api(10)
    if written := api.put("compacted", "here"):
        api.call("kv/compaction", revision=written["header"]["revision"], physical=True)
    return api.call("maintenance/hash")


def assess(fleet, survey, lenient):
    right = [view for view in survey.right()
             if not view.machine.suffered & {"damage", "upstream"}
             or can_be_maintained(view.machine)]
    excused = refusals.excused(fleet, survey) if lenient else []
    if hopeless := lenient and refusals.hopeless(fleet, survey):
        excused = survey.views
    elif lenient and refusals.are_strays(fleet, survey):
        hopeless, excused = "the operator began a second cluster", excused + survey.serving
    return {"violation": None if fleet.reference else checks.violation(fleet, survey),
            "hopeless": hopeless,
            "right": [view.machine.name for view in right],
            "open": [view.machine.name for view in survey.views if view not in right + excused]}


def backs_off(machine):
    return machine.child and '"reason":"backs_off"' in machine.log().rpartition("auto-rejoin: ")[2]


def is_leaving(machine):
    return machine.child and "it runs until a voter confirms" in machine.log()


def await_end(fleet, lenient):
    """Returns the outcome as soon as it is good, and otherwise when it no longer changes."""
    clock = fleet.clock
    end, previous, since = clock.now + 3 * fleet.patience_s, None, clock.now
    latest = clock.now + BACK_OFF_S
    while True:
        survey = Survey(fleet)
        outcome = assess(fleet, survey, lenient)
        if (state := outcome | {"violation": bool(outcome["violation"])}) != previous:
            note(outcome)
            previous, since = state, clock.now
        steady = clock.now >= since + STEADY_S
        good = not outcome["violation"] and not outcome["open"]
        if not good and clock.now < latest and \
                (any(map(backs_off, fleet.members())) or any(map(is_leaving, fleet.machines))):
            end, since = clock.now + 3 * fleet.patience_s, clock.now
        final = outcome["violation"] and outcome["violation"][0] == "wrong"
        if final or good and (steady or len(outcome["right"]) == len(survey.views)) \
                or clock.now >= min(end, since + fleet.patience_s):
            return outcome | {"members": [str(view) for view in survey.views]}
        if "damage" in fleet.done:
            membership.promote_learners(survey)
        clock.let_pass(1)


def abort(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main(text, mode, patience_s):
    assert os.getpid() == 1, "a story needs namespaces of its own"
    threading.excepthook = abort
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.umask(0o077)
    os.mkdir("volumes")
    volume.mount("-t", "tmpfs", "tmpfs", "volumes")
    steps = story.parse(text)
    fleet = Fleet(steps[0].options, mode == "reference", float(patience_s))
    note("story:", text)
    try:
        prepare(fleet, steps)
        for step in steps[1:]:
            perform(fleet, step)
        end_causes(fleet)
        outcome = await_end(fleet, lenient=mode != "strict")
        if mode == "strict" and aftermath.is_due(steps) \
                and not outcome["violation"] and not outcome["open"]:
            aftermath.use(fleet)
    except Violation as violation:
        outcome = {"violation": violation.args, "right": [], "open": [], "members": []}
    note(*outcome["members"])
    mishaps.kill(fleet, fleet.machines, ())
    note("CPU seconds:", *os.times()[:4])
    print(json.dumps(outcome))


if __name__ == "__main__":
    main(*sys.argv[1:])
