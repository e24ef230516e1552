"""What must hold in every story. Each check returns a description of a violation."""
import itertools

from clients import value_of
from copies import usable
from volume import read_tree


def some(keys):
    return f"{len(keys)} acknowledged writes ({', '.join(sorted(keys)[:6])})"


def crash(fleet, _survey):
    return "; ".join(f"{m} has ended with {m.crashes[0]}" for m in fleet.machines if m.crashes)


def split(_fleet, survey):
    """A member can reach those that it lists. Other programs may have no way to report."""
    for one, other in itertools.permutations([v for v in survey.serving if v.machine.ours], 2):
        if other.machine.peer_url in one.listed and survey.differ(one, other) \
                and not (one.reports_split() or other.reports_split()):
            return f"{one.machine} and {other.machine} serve two lineages, and neither reports it"
    return None


def lost(fleet, survey):
    """A write is not lost while a member waits with it in another cluster than those that serve."""
    missing = survey.owed.difference(*(view.data for view in survey.serving))
    missing -= fleet.ledger.unguarded_writes()
    for view in survey.views:
        if missing and not view.serves and not survey.serving_with(view.machine):
            missing -= usable(read_tree(view.machine.volume.path))
    if all(view.machine in fleet.ledger.outcasts for view in survey.serving):
        missing -= fleet.ledger.since_force  # the forced member has failed before they heard of it
    return survey.serving and missing and f"the members that serve lack {some(missing)}"


def wrong(_fleet, survey):
    for view in survey.serving:
        keys = {key for key, value in view.data.items() if value != value_of(key)}
        if keys := keys | view.wrong_rows:
            return f"{view.machine} serves wrong values of {sorted(keys)}"
    return None


def overwritten(fleet, _survey):
    keys = fleet.ledger.overwritten()
    return keys and f"the last copy of {some(keys)} is gone"


def lease(fleet, _survey):
    return next((lessee.loss for lessee in fleet.lessees if lessee.loss), None)


AFTER_EACH_STEP = (crash, split, wrong, lease)
AT_THE_END = (crash, split, lost, wrong, overwritten, lease)


def violation(fleet, survey, checks=AT_THE_END):
    """Returns the name of the first check that fails and its description, or None."""
    for check in checks:
        if description := check(fleet, survey):
            return check.__name__, description
    return None
