"""Goes on using a cluster whose data upstream has had, as every test of a hand-over does."""
import os

import programs
from cluster import Cluster
from fleet import Violation
from handover import go_on


def is_due(steps):
    return any({"upstream", "etcdutl"} & set(step.options) for step in steps)


def use(fleet):
    """Every member must serve. They leave their supervisor, so this is the end of the story."""
    machines = fleet.members()
    fleet.stop(machines)
    cluster = Cluster(os.path.abspath("aftermath"), "--bcrypt-cost=4", size=len(machines))
    for member, machine in zip(cluster.members, machines):
        member.name, member.data, member.flags = machine.name, machine.data, machine.places()
        member.peer_port = member.advertised_port = machine.port + 1
    try:
        go_on(cluster.start(), programs.ETCD_PEER)
    except AssertionError as error:
        raise Violation("handover", f"{error}\n{cluster.log_tails()}") from error
    finally:
        cluster.kill()
