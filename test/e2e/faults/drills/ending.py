"""The demand on every story: after the logged advice, all listed members serve the wanted data."""
import checks
from advice import Round, advice_of
from fleet import Violation, note
from survey import Survey

STEADY_S = 4  # for which the same members must fail before the operator acts
WAIT_S = 40  # for the advice to wait: the pause before a member's fifth replacement is 32 s
ROUNDS_MAX = 8
CHANGES_MAX = 40


def take_listed(fleet, now):
    """A rollback of the others can undo a removal, or a promotion."""
    listed = now.keepers[0].listed if now.keepers else {}
    for machine in fleet.machines:
        if machine.peer_url in listed and not machine.unfinished:
            if machine.removed:
                machine.unfinished = "remove"
            elif listed[machine.peer_url].get("isLearner") and "rewind" in fleet.done:
                machine.unfinished = "promote"


def is_met(fleet, now):
    return not now.others() and not any(machine.unfinished for machine in fleet.machines)


def act(now, may_advise, taken):
    steps = now.follow() if may_advise else []
    taken += steps
    if now.finish_changes() or steps or (may_advise and now.leave_strays()):
        return True
    added = now.add_again() if may_advise else []
    taken += [f"replace {machine}" for machine in added]
    return bool(added)


def settle(fleet, may_advise):
    clock, taken, tried, states, rounds = fleet.clock, [], set(), [None], 0
    since, others, steady_since = clock.now, None, clock.now
    while True:
        survey = Survey(fleet)
        fleet.last_views = survey.views
        found = checks.violation(fleet, survey)
        now = Round(fleet, survey, tried)
        take_listed(fleet, now)
        if not found and is_met(fleet, now):
            return taken
        if now.others() != others:
            others, steady_since = now.others(), clock.now
        advised = {m: advice_of(m)[:1] for m in others}
        if (state := (found and found[0], advised)) not in states[-2:]:
            note("not yet:", found, advised)
            states.append(state)
            since = clock.now
        waits = [["wait"]] in advised.values()
        late = clock.now >= since + fleet.patience_s + (WAIT_S if waits else 0)
        if found and (late or found[0] == "wrong"):
            raise Violation(*found)
        if not found and clock.now >= steady_since + STEADY_S and rounds < ROUNDS_MAX \
                and act(now, may_advise, taken):
            rounds, since, steady_since = rounds + 1, clock.now, clock.now
        elif late or len(states) > CHANGES_MAX:
            stuck = others or [m for m in fleet.machines if m.unfinished]
            raise Violation("stuck", f"the wanted data is not served at {stuck}, " + (
                f"after the advice {taken}" if may_advise else "and no advice should be needed"))
        clock.let_pass(1)


def conclude(fleet):
    """Returns the advice that was followed, or raises a Violation.

    Members may serve on from memory what no start would accept, so all are restarted once.
    """
    taken = settle(fleet, fleet.may_advise)
    note("all serve, and are restarted")
    fleet.stop(fleet.members())
    fleet.start(fleet.members())
    fleet.rest()
    settle(fleet, may_advise=False)
    return taken
