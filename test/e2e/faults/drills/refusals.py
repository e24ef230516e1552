"""The rules by which a member may refuse to serve: its message, and when that message is true."""
import collections
import itertools
import re

import programs
from clients import ORIGIN
from copies import keys_in, visible
from founding import has_data
from recoveries import BUMP, STAGE
from volume import delete, read_tree, write_tree

EMPTYING = {"wipe", "unmount", "no-wal", "rewind"}
PARTIAL = {"no-wal", "no-snap", "no-db", "old-wal", "old-snap"}
FORGETTING = EMPTYING | {"old-wal", "restore"}
UNMATCHED = ("enough to rebuild it|the end of the WAL is missing"
             "|failed to find database snapshot file")
UNUSABLE = f"this member's data cannot be used|{UNMATCHED}|but the write-ahead log has term"


def anywhere(fleet, verbs):
    return any(machine.suffered & verbs for machine in fleet.machines)


def was_removed(fleet, machine):
    return "remove" in machine.suffered or \
        any("force" in other.suffered for other in fleet.machines if other is not machine)


def has_forgotten(fleet, machine):
    """With --auto-rejoin, it should be replaced instead."""
    return machine.suffered & FORGETTING and "rejoin" not in fleet.options


def has_lost_wal(fleet, machine):
    """Its votes were in it. Upstream begins a new WAL for the old store, and may vote twice."""
    return "no-wal" in machine.suffered and has_forgotten(fleet, machine)


def has_unmatched_parts(_fleet, machine):
    return machine.suffered & PARTIAL


def has_parts_of_two_times(_fleet, machine):
    return machine.suffered & {"old-wal", "old-snap"}


def has_other_lineage(fleet, machine):
    """A majority that has the data and one lineage must go on."""
    peers = [m for m in fleet.machines if m in machine.peers or not m.removed]
    allies = [m for m in peers if machine.lineage() and m.lineage() == machine.lineage()]
    return anywhere(fleet, EMPTYING | {"restore", "force"}) and \
        not (has_data(machine) and 2 * len(allies) > len(peers))


def had_other_lineage(fleet, machine):
    """The conversion for upstream deletes the record of its lineage."""
    return "upstream" in machine.suffered and has_other_lineage(fleet, machine)


def has_other_data(fleet, _machine):
    return fleet.unchecked_rows or anywhere(fleet, FORGETTING | {"force"})


def has_unchecked_damage(fleet, machine):
    """InitialCorruptCheck is meant to stop it. Where upstream's misses it, the value is wrong."""
    return fleet.unchecked_rows and "damage" in machine.suffered


def lacks_donor(fleet, machine):
    unfit = [m for m in fleet.machines if m is machine or m.is_foreign_to(machine)
             or "store_damaged" in str(m.api(1).call("maintenance/status"))]
    donor = fleet.serving(but=unfit)
    return not donor or machine.peer_url not in donor.api().members()


def reads_intact_keys(fleet, machine):
    """Damage to overwritten rows alone is no reason to stop."""
    return has_lost_row(fleet, machine) and machine.api().read(ORIGIN, serializable=True)


def has_lost_store(fleet, machine):
    return machine.suffered & {"no-snap", "no-db"} and lacks_donor(fleet, machine)


def is_outdated_founder(fleet, machine):
    return machine.suffered & EMPTYING and len(fleet.machines) > 1


def has_lost_row(fleet, machine):
    return fleet.damaged_rows and "damage" in machine.suffered and lacks_donor(fleet, machine)


def can_be_rescued(machine):
    """Follows the advice on a copy, and looks for all writes that the store has."""
    with machine.frozen():
        files, keys = read_tree(machine.volume.path), visible(machine)
    delete(STAGE)
    write_tree(STAGE, files)
    if not programs.run(programs.ours("etcd-utl"), "snapshot", "save", f"{STAGE}/rescued.db",
                        "--skip-damaged", *machine.places(STAGE)):
        return False
    return keys <= keys_in(read_tree(STAGE), re.compile("rescued"))


def has_lost_key(fleet, machine):
    """A checksum locates one bad byte. With two, the row's key cannot be verified."""
    return "wide" in machine.suffered and lacks_donor(fleet, machine) and can_be_rescued(machine)


def can_vote(machine):
    """Not if an action has left it with outdated or incomplete files, and it has noticed that."""
    return has_data(machine) and not (
        machine.suffered & (FORGETTING | PARTIAL) and not machine.api(1).term()
        and re.search(UNUSABLE, machine.log(runs=2)))


def has_lost_majority(fleet, machine):
    """It may have voted under its ID, and too few are left to give it another.

    Nobody has voted in a restored cluster that has yet to begin, so an empty member must join it.
    Data of its own may be newer than the backup, and is not given up for it.
    """
    voters = [m for m in fleet.members() if can_vote(m)]
    begins = voters and all("restore" in m.suffered and not m.lineage() for m in voters)
    if begins and not has_data(machine):
        return False
    return machine not in voters and all(
        2 * sum(not m.is_foreign_to(voter) for m in voters) <= len(fleet.members())
        for voter in voters)


RULES = [
    ("--initial-cluster names no other member", is_outdated_founder),
    ('auto-rejoin: waiting","reason":"no_(leader|majority)', has_lost_majority),
    ("the leader of a larger cluster lists it|with the same ID calls it", is_outdated_founder),
    ("--skip-damaged", has_lost_key),
    ("permanently removed from the cluster|it was removed, or never added", was_removed),
    ("has already been bootstrapped|Was the raft log corrupted, truncated, or lost", has_forgotten),
    ("contains data, but there is no WAL", has_lost_wal),
    (UNMATCHED, has_unmatched_parts),
    ("but the write-ahead log has term", has_parts_of_two_times),
    ("cluster ID mismatch|belongs to another history|is of another cluster or history",
     has_other_lineage),
    ("it had another history than its peers", had_other_lineage),
    ("this member's data differs from that of a majority", has_other_data),
    ("found data inconsistency with peers", has_unchecked_damage),
    ("no member can send a store for the repair", reads_intact_keys),
    ("no member can send a store for the repair", has_lost_store),
]


def has_alarm_of_unknown_cause(fleet, view):
    """An earlier release has raised it, or the leader has lost the record of its cause."""
    status = view.status
    if "alarm:NOSPACE" not in str(status.get("errors")) or "fill" not in fleet.done:
        return False
    leads = (m for m in fleet.members() for row in [view.listed.get(m.peer_url, {})]
             if row.get("ID") == status.get("leader"))
    later = set(fleet.done[fleet.done.index("fill"):]) & (FORGETTING | {"copy", "rollback"})
    return anywhere(fleet, {"release"}) or \
        any(m.suffered & (later | {"upstream"}) or "applying snapshot" in m.log() for m in leads)


def has_alarm_of_two_leaders(fleet, view):
    """Old files let a member vote twice. Raft then takes two leaders' entries for the same."""
    if "alarm:CORRUPT" not in str(view.status.get("errors")):
        return False
    log = "".join(machine.whole_log() for machine in fleet.machines)
    terms = re.findall(r"became leader at term (\d+)", log)
    lineages = set(re.findall(r'history","history-id":"(\w+)', log))
    return anywhere(fleet, {"rewind"}) and len(lineages) == 1 and len(set(terms)) < len(terms) \
        and "a peer's data differs" in view.machine.log()


def has_true_reason(fleet, view):
    if has_alarm_of_unknown_cause(fleet, view) or has_alarm_of_two_leaders(fleet, view):
        return True
    if view.status.get("leader") and "condition:" not in str(view.status.get("errors")):
        return False  # whatever it has logged, that has not stopped it
    log = view.machine.log(runs=2)
    return any(re.search(message, log) and holds(fleet, view.machine) for message, holds in RULES)


def was_divided(fleet, survey):
    """The operator has forced two members, and so has asked for two clusters.

    With --auto-rejoin, an empty member must ignore the flag.
    """
    forced = [view for view in survey.serving if "force" in view.machine.suffered
              and (ORIGIN in view.data or "rejoin" not in fleet.options)]
    return any(one.listed.keys().isdisjoint(other.listed)
               for one, other in itertools.combinations(forced, 2))


def began_apart(fleet, view, others):
    """The operator has made it a cluster of its own, and none of the `others` had to prevent that.

    They must if they have removed it, and have had one leader since before its restore.
    """
    machine = view.machine
    if ORIGIN not in view.data:
        return "force-files" in machine.suffered
    beside = machine.restored_beside
    if beside is None or any(other.machine.restored_beside is beside for other in others):
        return False  # no restore has separated them
    return not any(
        was_removed(fleet, machine) and other.machine.peer_url in view.listed
        and beside.get(other.machine.child) == other.status["raftTerm"]
        for other in others)


def are_strays(fleet, survey):
    """Several lineages serve, and none may close another. `split` requires the reports."""
    sides = collections.defaultdict(list)
    for view in survey.serving:
        sides[view.machine.lineage()].append(view)
    if len(sides) < 2 or None in sides or \
            any(survey.differ(side[0], view) for side in sides.values() for view in side):
        return False
    asked = [any(began_apart(fleet, view, set(survey.serving) - set(side)) for view in side)
             for side in sides.values()]
    return asked.count(False) <= 1


def no_majority_agrees(fleet, survey):
    """A member has lost the record of its lineage, and has joined restored ones. All report it."""
    kinds = collections.Counter((frozenset(view.data.keys() & survey.acknowledged),
                                 int(view.status["header"]["revision"]) > BUMP)
                                for view in survey.serving)
    return anywhere(fleet, {"restore"}) and any(m.lost_lineage for m in fleet.members()) and \
        len(kinds) > 1 and 2 * max(kinds.values()) <= len(fleet.members()) and \
        all(view.serves and view.reports_split()
            and "no majority says which is right" in view.machine.log() for view in survey.views)


def hopeless(fleet, survey):
    """Names the kind of the story if no design can save it; doc/drills.md lists them."""
    if not fleet.ledger.origin_exists:
        return "all copies were destroyed"
    if no_majority_agrees(fleet, survey):
        return "lineages were mixed, and no majority agrees"
    return "two members were forced" if was_divided(fleet, survey) else None


def lacks_majority(view, survey, stopped):
    """It runs without a leader, and half of the voters that it lists are stopped."""
    # A learner that stands in for a voter answers no client.
    rows = view.listed or next((other.listed for other in survey.views if other.listed.get(
        view.machine.peer_url, {}).get("isLearner")), {})
    listed = {url for url, row in rows.items() if not row.get("isLearner")} or \
        {other.machine.peer_url for other in survey.views}
    return view.machine.child and not view.status.get("leader") and \
        2 * sum(other.machine.peer_url in listed for other in stopped) >= len(listed)


def needs_a_store(view, views):
    """Another member fails to send one to its ID. It may not have opened its client port."""
    ids = re.findall(r"newRaft (\w+)", view.machine.log())[-1:]
    return any(re.search(f'failed to send database snapshot".*"{own}"', other.machine.log())
               for other in views for own in ids)


def all_copies_are_damaged(fleet, survey):
    """The others need a store to form a majority, and a damaged one is not sent."""
    copies = [view for view in survey.views if has_data(view.machine)]
    copies = [view for view in copies if not needs_a_store(view, copies)]
    return 0 < 2 * len(copies) <= len(fleet.members()) and all(
        "damage" in view.machine.suffered and "store_damaged" in str(view.status.get("errors"))
        and "--skip-damaged" in view.machine.log() and can_be_rescued(view.machine)
        and ("wide" in view.machine.suffered or view.machine.api().read(ORIGIN, serializable=True))
        for view in copies)


def promises_progress(machine):
    return "it continues by itself" in machine.log().rpartition("auto-rejoin: ")[2]


def excused(fleet, survey):
    """Returns the members that a rule stops, and those that lack a majority without them."""
    idle = [view for view in survey.views if not view.serves]
    if not survey.serving and all_copies_are_damaged(fleet, survey):
        return [view for view in idle if not promises_progress(view.machine)
                and (view.machine.child or has_true_reason(fleet, view))]
    stopped = [view for view in idle if has_true_reason(fleet, view)]
    # A change of members that costs the majority should have been refused by the strict check.
    if fleet.done[-1:] != ["change"] or "lax" in fleet.options:
        # A wiped member must not vote, whichever error stops it first. It is judged on its own.
        absent = [view for view in idle if view in stopped or has_forgotten(fleet, view.machine)
                  and not view.status and not has_data(view.machine)]
        stopped += [view for view in idle if lacks_majority(view, survey, absent)]
    return stopped + [view for view in survey.serving if has_lost_row(fleet, view.machine)
                      and re.search("the store is (missing or )?damaged", view.machine.log())]
