"""The rules by which a member may refuse to serve: its message, and when that message is true."""
import itertools
import re

from clients import ORIGIN

EMPTYING = {"wipe", "unmount", "no-wal", "rewind"}
FORGETTING = EMPTYING | {"old-wal", "restore"}


def anywhere(fleet, verbs):
    return any(machine.suffered & verbs for machine in fleet.machines)


def was_removed(fleet, machine):
    return "remove" in machine.suffered or \
        any("force" in other.suffered for other in fleet.machines if other is not machine)


def has_forgotten(fleet, machine):
    """With --auto-rejoin, it should be replaced instead."""
    return machine.suffered & FORGETTING and "rejoin" not in fleet.options


def has_unmatched_parts(_fleet, machine):
    return machine.suffered & {"no-wal", "no-snap", "no-db", "old-wal", "old-snap"}


def has_other_history(fleet, _machine):
    return anywhere(fleet, EMPTYING | {"restore", "force"})


def has_other_data(fleet, _machine):
    return fleet.unchecked_rows or anywhere(fleet, FORGETTING | {"force"})


def reads_intact_keys(fleet, machine):
    return "damage" in machine.suffered and not fleet.serving(but=[machine]) and \
        machine.api().read(ORIGIN, serializable=True)


def is_outdated_founder(fleet, machine):
    return machine.suffered & EMPTYING and len(fleet.machines) > 1


def has_lost_row(fleet, machine):
    return fleet.damaged_rows and "damage" in machine.suffered and not fleet.serving(but=[machine])


RULES = [
    ("the leader of a larger cluster lists it", is_outdated_founder),
    (r'"level":"fatal".*--skip-damaged', has_lost_row),
    ("permanently removed from the cluster", was_removed),
    ("has already been bootstrapped|Was the raft log corrupted, truncated, or lost", has_forgotten),
    ("is missing or damaged|the end of the WAL is missing|failed to find database snapshot file",
     has_unmatched_parts),
    ("cluster ID mismatch|belongs to another history|is of another cluster or history",
     has_other_history),
    ("data differs from that of a majority", has_other_data),
    ("no member can send a store for the repair", reads_intact_keys),
]


def has_true_reason(fleet, view):
    log = view.machine.log(runs=2)
    return any(re.search(message, log) and holds(fleet, view.machine) for message, holds in RULES)


def was_divided(survey):
    """The operator has forced two members that had the data, and so has asked for two clusters."""
    forced = [view for view in survey.serving
              if "force" in view.machine.suffered and ORIGIN in view.data]
    return any(one.listed.keys().isdisjoint(other.listed)
               for one, other in itertools.combinations(forced, 2))


def hopeless(fleet, survey):
    """Names the kind of the story if no design can save it; doc/drills.md lists them."""
    if not fleet.ledger.origin_exists:
        return "all copies were destroyed"
    return "two members were forced" if was_divided(survey) else None


def excused(fleet, survey):
    """Returns the members that a rule stops, and those that lack a majority without them."""
    idle = [view for view in survey.views if not view.serves]
    stopped = [view for view in idle if has_true_reason(fleet, view)]
    # A change of members that costs the majority should have been refused.
    if 2 * len(stopped) >= len(survey.views) and fleet.done[-1:] != ["change"]:
        return idle
    return stopped + [view for view in survey.serving if has_lost_row(fleet, view.machine)
                      and len(view.listed) == 1 and "the store is damaged" in view.machine.log()]
