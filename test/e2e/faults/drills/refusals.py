"""The rules by which a member may refuse to serve: its message, and when that message is true."""
import itertools
import re

from clients import ORIGIN
from founding import has_data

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


def lacks_donor(fleet, machine):
    return "force" in machine.suffered or not fleet.serving(but=[machine])


def reads_intact_keys(fleet, machine):
    return "damage" in machine.suffered and lacks_donor(fleet, machine) and \
        machine.api().read(ORIGIN, serializable=True)


def is_outdated_founder(fleet, machine):
    return machine.suffered & EMPTYING and len(fleet.machines) > 1


def has_lost_row(fleet, machine):
    return fleet.damaged_rows and "damage" in machine.suffered and lacks_donor(fleet, machine)


def has_lost_key(fleet, machine):
    """A checksum locates one bad byte. With two, the row's key cannot be verified."""
    return "wide" in machine.suffered and lacks_donor(fleet, machine)


def has_lost_majority(fleet, machine):
    """It may have voted under its ID, and too few are left to give it another."""
    holders = [m for m in fleet.members() if has_data(m)]
    return machine not in holders and 2 * len(holders) <= len(fleet.members()) and \
        not any("restore" in m.suffered for m in holders)


RULES = [
    ("--initial-cluster names no other member", is_outdated_founder),
    ('auto-rejoin: waiting","reason":"no_(leader|majority)', has_lost_majority),
    ("the leader of a larger cluster lists it", is_outdated_founder),
    ("--skip-damaged", has_lost_key),
    ("permanently removed from the cluster|it was removed, or never added", was_removed),
    ("has already been bootstrapped|Was the raft log corrupted, truncated, or lost", has_forgotten),
    ("is missing or damaged|the end of the WAL is missing|failed to find database snapshot file",
     has_unmatched_parts),
    ("cluster ID mismatch|belongs to another history|is of another cluster or history",
     has_other_history),
    ("this member's data differs from that of a majority", has_other_data),
    ("no member can send a store for the repair", reads_intact_keys),
]


def has_alarm_of_unknown_cause(fleet, view):
    """Its member has lost only the record of the cause, or all data while no leader watched."""
    status = view.status
    if "alarm:NOSPACE" not in str(status.get("errors")) or "fill" not in fleet.done:
        return False
    leads = (m for m in fleet.members() for row in [view.listed.get(m.peer_url, {})]
             if row.get("ID") == status.get("leader"))
    later = set(fleet.done[fleet.done.index("fill"):])
    return "copy" in later or anywhere(fleet, {"release", "upstream"}) or \
        later & FORGETTING and all(m.child not in fleet.saw_full_disk for m in leads)


def has_true_reason(fleet, view):
    if has_alarm_of_unknown_cause(fleet, view):
        return True
    if view.status.get("leader") and "condition:" not in str(view.status.get("errors")):
        return False  # whatever it has logged, that has not stopped it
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


def lacks_majority(view, survey, stopped):
    """It runs without a leader, and half of the members that it lists are stopped."""
    listed = view.listed.keys() or {other.machine.peer_url for other in survey.views}
    return view.machine.child and not view.status.get("leader") and \
        2 * sum(other.machine.peer_url in listed for other in stopped) >= len(listed)


def excused(fleet, survey):
    """Returns the members that a rule stops, and those that lack a majority without them."""
    idle = [view for view in survey.views if not view.serves]
    stopped = [view for view in idle if has_true_reason(fleet, view)]
    # A change of members that costs the majority should have been refused.
    if fleet.done[-1:] != ["change"]:
        stopped += [view for view in idle if lacks_majority(view, survey, stopped)]
    return stopped + [view for view in survey.serving if has_lost_row(fleet, view.machine)
                      and len(view.listed) == 1 and "the store is damaged" in view.machine.log()]
