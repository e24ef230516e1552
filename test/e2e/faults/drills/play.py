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
import ending
import membership
import mishaps
import names
import recoveries
import story
import volume
from clients import ORIGIN
from fleet import Fleet, Violation, note
from copies import visible
from survey import Survey

ACTIONS = {action.__name__: action for action in (
    mishaps.stop, mishaps.kill, mishaps.start, mishaps.wipe, mishaps.unmount, mishaps.mount,
    mishaps.rewind, mishaps.copy, mishaps.fill, mishaps.free, mishaps.damage, membership.remove,
    mishaps.skew, names.mute, names.stale,
    recoveries.restore, recoveries.force, recoveries.upgrade, recoveries.rollback)}


def prepare(fleet, steps):
    """Sets the cluster up, and takes the backup and the images to which later steps go back."""
    limit_s = membership.SETUP_LIMIT_S
    membership.set_up(fleet, steps[0])
    fleet.clock.wait(lambda: all(ORIGIN in visible(m) for m in fleet.machines), limit_s)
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
    fleet = Fleet(steps[0].options, mode == "advised", float(patience_s))
    fleet.has_lessees = not aftermath.is_due(steps)  # expiries would disturb its comparisons
    if "names" in fleet.options:
        names.set_up()
    note("story:", text)
    try:
        prepare(fleet, steps)
        for step in steps[1:]:
            perform(fleet, step)
        end_causes(fleet)
        earlier = recoveries.end_rollbacks(fleet)
        taken = ending.conclude(fleet)
        if aftermath.is_due(steps):
            aftermath.use(fleet, earlier)
        codes = dict.fromkeys(step.split()[0] for step in taken)
        verdict = "", f"all serve after the advice {', '.join(codes)}" if taken else "all serve"
    except Violation as violation:
        verdict = violation.args
    members = [str(view) for view in fleet.last_views]
    note(*members)
    mishaps.kill(fleet, fleet.machines, ())
    note("CPU seconds:", *os.times()[:4])
    print(json.dumps([*verdict, members]))


if __name__ == "__main__":
    main(*sys.argv[1:])
