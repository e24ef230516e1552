"""Starts members, and checks that an empty one does not serve where it can know of the data."""
from clients import ORIGIN
from fleet import Violation
from copies import usable
from volume import read_tree


def has_data(machine):
    return ORIGIN in usable(read_tree(machine.volume.path))


def cluster_of(machine):
    return (machine.api(1).call("maintenance/status") or {}).get("header", {}).get("cluster_id")


def callers(fleet, founder):
    """Returns the members that run on the data and list a sole founder, with their processes."""
    if founder.peers != [founder] or founder.forced:
        return []
    return [(m, m.child) for m in fleet.members()
            if m.child and has_data(m) and founder.peer_url in m.api(1).members()]


def is_unrelated(founder, witness):
    """Its flags name another cluster, and not the witness: for it, the witness is a stray."""
    return witness not in founder.peers and cluster_of(founder) not in (None, cluster_of(witness))


def start(fleet, machines):
    empty = [m for m in machines if m.ours and not m.child and not read_tree(m.volume.path)]
    witness = fleet.serving(but=machines) if empty else None
    term, listed = (witness.api().term(), witness.api().members()) if witness else (None, {})
    calling = {machine: callers(fleet, machine) for machine in empty}
    began = fleet.clock.now
    fleet.start(machines)

    def check():
        for machine in (m for m in empty if fleet.clients[m].empty_at > began):
            holders = [m for m in machine.peers if has_data(m) and not m.removed]
            if holders and all(m.ours for m in machine.peers):
                raise Violation("empty", f"{machine} serves an empty store, "
                                f"although {holders} in its --initial-cluster have the data")
            if machine.peer_url in listed and fleet.clients[witness].served_at > began \
                    and term and witness.api().term() == term \
                    and not is_unrelated(machine, witness):
                raise Violation("empty", f"{machine} serves an empty store, although {witness} "
                                "lists it and has had one leader all the time")
            for peer, child in calling[machine]:
                if peer.child is child and (cluster_of(peer) or "") == cluster_of(machine):
                    raise Violation("empty", f"{machine} serves an empty store, although {peer} "
                                    "has the data and calls it")

    # An empty cluster that exists already may be joined; its founding was checked.
    if all(client.empty_at < 0 for client in fleet.clients.values()):
        fleet.step_checks.append(check)
