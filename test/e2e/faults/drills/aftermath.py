"""Goes on using a cluster whose data upstream has had, as every test of a hand-over does."""
import os

import access
import programs
import story
from cluster import Cluster, ClusterMember
from fleet import Violation
from handover import go_on


class SecurePeer(ClusterMember):
    """The members' peer URLs are in their data, so they keep TLS there."""

    @property
    def peer_url(self):
        return f"https://127.0.0.1:{self.peer_port}"

    def command(self):
        return [*super().command(), f"--listen-peer-urls={self.peer_url}", *access.peer_flags()]


class SecurePeers(Cluster):
    def new_member(self, *flags, program=None):
        self.made += 1
        self.members.append(SecurePeer(self, f"m{self.made}", program, flags))
        return self.members[-1]


def is_due(steps):
    return story.HANDED_OVER & story.options_of(steps)


def use(fleet, earlier):
    """Every member must serve. They leave their supervisor, so this is the end of the story.

    `earlier` has the versions with which the steps have left them; upstream's takes over again.
    """
    machines = fleet.members()
    if "auth" in fleet.options:
        fleet.clock.wait(lambda: machines[0].api().call("auth/disable"), fleet.patience_s)
    fleet.stop(fleet.machines)
    kind = SecurePeers if "tls" in fleet.options else Cluster
    cluster = kind(os.path.abspath("aftermath"), "--bcrypt-cost=4", size=len(machines))
    for member, machine in zip(cluster.members, machines):
        member.name, member.data = machine.name, machine.data
        member.flags = (*member.flags, *machine.places())
        member.peer_port = member.advertised_port = machine.port + 1
        if earlier.get(machine) == "upstream":
            member.program = programs.ETCD_PEER
            if not machine.convert_for_upstream():
                raise Violation("tool", f"the store of {machine} cannot be converted for upstream")
    try:
        go_on(cluster.start(), programs.ETCD_PEER)
    except AssertionError as error:
        raise Violation("handover", f"{error}\n{cluster.log_tails(5)}") from error
    finally:
        cluster.kill()
