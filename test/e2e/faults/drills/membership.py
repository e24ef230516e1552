"""The steps that set a cluster up and change its members."""
import access
from clients import ORIGIN, OVERWRITTEN, ROWS, value_of
from fleet import REST_S, Violation, note
from generate import EARLIER

SETUP_LIMIT_S = 90
CHANGE_LIMIT_S = 8  # members count as healthy after 5 s


def find_guide(fleet, machine):
    """Returns another member, through which the operator can add or remove `machine`, or None."""
    return fleet.members() != [machine] and \
        fleet.clock.wait(lambda: fleet.serving(but=[machine]), REST_S)


def change(fleet, guide, machine, verb, limit_s=CHANGE_LIMIT_S, **request):
    """Repeats a change of members at `guide` until its list shows it; returns whether it does."""
    api = guide.api()

    def attempt():
        if api.read(ORIGIN) is None or not (members := api.members()):
            return False
        row = members.get(machine.peer_url)
        if {"add": row, "remove": not row, "promote": row and not row.get("isLearner")}[verb]:
            return True
        return api.call(f"cluster/member/{verb}", **request, **({"ID": row["ID"]} if row else {}))

    done = bool(fleet.clock.wait(attempt, limit_s, pause_s=0.4))
    note(f"member {verb} {machine} at {guide}:", "done" if done else api.error)
    return done


def join(fleet, guide, machine, voter, limit_s=CHANGE_LIMIT_S):
    urls = {machine.peer_url, *fleet.clock.wait(guide.api().members, limit_s)}
    added = change(fleet, guide, machine, "add", limit_s,
                   peerURLs=[machine.peer_url], isLearner=not voter)
    if not added and machine.peer_url not in guide.api().members():
        return False
    machine.peers = [m for m in fleet.machines if m.peer_url in urls]
    machine.state, machine.token, machine.removed = "existing", guide.token, False
    if guide not in fleet.ledger.outcasts:
        fleet.ledger.outcasts.discard(machine)
    machine.start()
    if "listed" in fleet.options:
        for peer in machine.peers:
            peer.peers = machine.peers
    machine.unfinished = None if voter else "promote"
    return voter or promote(fleet, guide, machine, limit_s)


def promote(fleet, guide, machine, limit_s=CHANGE_LIMIT_S):
    """A restore or a forced start may have dropped the learner, which is then added again."""
    if (listed := guide.api().members()) and machine.peer_url not in listed:
        machine.unfinished = "add"
    elif change(fleet, guide, machine, "promote", limit_s):
        machine.unfinished = None
    return not machine.unfinished


def set_up(fleet, step):
    """Founds the cluster, or grows it from its first member as kubeadm does."""
    def require(done, what):
        if not done:
            raise Violation("setup", f"the new cluster does not {what}")

    version = next((option for option in step.options if option in EARLIER), "current")
    machines = [fleet.new_machine(name, version) for name in step.names]
    founders = machines if step.verb == "found" else machines[:1]
    for machine in founders:
        machine.peers = founders
        machine.start()
    api = machines[0].api(SETUP_LIMIT_S)
    for pair in [(ORIGIN, value_of(ORIGIN)), *OVERWRITTEN.items(), *ROWS.items()]:
        require(fleet.clock.wait(lambda pair=pair: api.put(*pair), SETUP_LIMIT_S), "take writes")
    if "auth" in step.options:
        require(fleet.clock.wait(lambda: access.enable_authentication(api), SETUP_LIMIT_S),
                "enable authentication")
    fleet.ledger.attempt(ORIGIN, machines[0])
    fleet.ledger.acknowledge(ORIGIN, True)
    for machine in machines:
        if machine not in founders:
            require(join(fleet, machines[0], machine, False, SETUP_LIMIT_S), f"take {machine}")
        fleet.clients[machine].start()
    require(fleet.rest(SETUP_LIMIT_S), "serve at every member")
    for machine in machines if "existing" in step.options else ():
        machine.state = "existing"


def remove(fleet, machines, _options):
    """The supervisor of a removed member keeps restarting it."""
    for machine in machines:
        guide = find_guide(fleet, machine)
        machine.removed = bool(guide) and change(fleet, guide, machine, "remove")
        machine.unfinished = None if machine.removed else "remove"


def add(fleet, names, options):
    """Adds new machines, and replaces the members of known ones as the manual says."""
    for name in names:
        machine = next((m for m in fleet.machines if m.name == name), None)
        if not machine:
            machine = fleet.new_machine(name)
            machine.removed = True
            fleet.clients[machine].start()
        # A restore or a rollback of the others may have undone its removal.
        if not machine.removed or (guide := find_guide(fleet, machine)) and \
                machine.peer_url in guide.api().members():
            remove(fleet, [machine], ())
        machine.unfinished = "add"
        if machine.removed and (guide := find_guide(fleet, machine)):
            fleet.stop([machine])
            with fleet.ledger.destroying([machine]):
                machine.volume.replace({})
            join(fleet, guide, machine, "voter" in options)
