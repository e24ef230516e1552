"""The last table of `faults`: what applications with Go's client notice of a bad network."""
import collections
import itertools
import time

from lib import fault_kinds as kinds, figures as table
from steady_client import SteadyClient, applied_twice

# Calls a second. Half of them are puts of 2 kB, so the leader sends 50 kB a second on each link.
RATE_ALL, RATE_ONE = 20, 10
HOLDERS = 9
THROTTLED_BYTES_PER_S = 16000
PACKET_BYTES_MAX = 1400
OUTAGE_S = 8
PREFIX = "Go: "
SIDES = ("ours", "release", "peer")
COLUMNS = {"failed": "all endpoints: failed calls", "failed_late": "of them, late",
           "leases": f"lost leases of {HOLDERS}", "watches": f"late watches of {HOLDERS}",
           "failed_healthy": "one healthy endpoint: failed calls",
           "failed_struck": "one struck endpoint: failed calls", "elections": "elections"}


def links(member, others):
    return [pair for other in others for pair in ((member, other), (other, member))]


def frozen(cluster, victim, pairs):
    victim.pause()


def cut(cluster, victim, pairs):
    cluster.network.block(pairs)


def throttled(cluster, victim, pairs):
    cluster.network.throttle(pairs, THROTTLED_BYTES_PER_S)


def narrowed(cluster, victim, pairs):
    cluster.network.limit(pairs, PACKET_BYTES_MAX)


def cut_for_a_while(cluster, victim, pairs):
    cluster.network.block(pairs)
    time.sleep(OUTAGE_S)
    cluster.heal()


def slow_disks(cluster, victim, pairs):
    for member in cluster.members:
        kinds.delay_syncs(member, 400)


# A failed call is late if it was sent `grace_s` after the fault began. `length` is in FAULT_S.
Row = collections.namedtuple("Row", "scope strike grace_s length", defaults=(4, 1.5))
ROWS = {
    "leader frozen": Row("leader", frozen),
    "leader cut off": Row("leader", cut),
    "leader throttled": Row("leader", throttled, grace_s=8),
    "leader drops large packets": Row("leader", narrowed, grace_s=8),
    "follower cut off": Row("follower", cut),
    "follower throttled": Row("follower", throttled),
    "follower drops large packets": Row("follower", narrowed),
    "one link cut": Row("link", cut),
    "one link throttled": Row("link", throttled),
    "one link drops large packets": Row("link", narrowed),
    f"all links cut for {OUTAGE_S} s": Row("all", cut_for_a_while, grace_s=OUTAGE_S),
    "all links throttled": Row("all", throttled, length=4.5),
    "all syncs take 400 ms": Row("all", slow_disks, length=4.5),
}


def aim(cluster, scope):
    """Returns the members that a fault strikes, and the directions of its links."""
    leader = cluster.leader()
    victim = leader if scope == "leader" else cluster.others(leader)[0]
    if scope == "all":
        return cluster.members, list(itertools.permutations(cluster.members, 2))
    return [victim], links(victim, [leader] if scope == "link" else cluster.others(victim))


def observe(cluster, row, fault_s):
    struck, pairs = aim(cluster, row.scope)
    everywhere = SteadyClient(cluster.members, RATE_ALL, HOLDERS)
    single = {member: SteadyClient([member], RATE_ONE) for member in cluster.members}
    time.sleep(fault_s / 6)
    first_term, begin = kinds.term(cluster.members), time.time()
    row.strike(cluster, struck[0], pairs)
    time.sleep(max(begin + row.length * fault_s - time.time(), 0))
    for client in (everywhere, *single.values()):
        client.stop()
    figures = {"failed": len(everywhere.errors()),
               "failed_late": len(everywhere.errors(begin + row.grace_s)),
               "leases": everywhere.report["LostLeases"],
               "watches": everywhere.report["LateWatches"],
               "failed_healthy": sum(len(single[m].errors()) for m in cluster.others(*struck)),
               "failed_struck": sum(len(single[m].errors()) for m in struck),
               "elections": kinds.term(cluster.members) - first_term}
    cluster.heal()
    struck[0].resume()
    struck[0].insist("put", "healed", "1")
    return figures | {"twice": applied_twice(struck[0])}


def is_met(f, name):
    """A frozen member cannot send its clients away, so only those of the others count there."""
    row = ROWS[name]
    ours, before = ({figure: f.middle(PREFIX + name, figure, side)
                     for figure in (*COLUMNS, "twice")} for side in SIDES[:2])
    if ours["twice"] or (row.strike in (frozen, cut) and ours["failed_healthy"]):
        return False
    if row.scope != "all":
        return row.strike is frozen or ours["failed_late"] == ours["leases"] == 0
    if row.strike is not cut_for_a_while and ours["elections"] > 1:
        return False
    if before["failed"] is None:
        return None
    # An election ends up to a second sooner or later by chance.
    return all(ours[figure] <= before[figure] + (rate if before[figure] else 0)
               for figure, rate in (("failed", RATE_ALL), ("failed_struck", 3 * RATE_ONE)))


def print_table(f):
    """A cell has a figure for each of SIDES that was measured."""
    print(f"| fault | {' | '.join(COLUMNS.values())} | met |\n|---{'|---:' * len(COLUMNS)}|---|")
    for name in [name for name in ROWS if PREFIX + name in f.values]:
        cells = [" / ".join(table.number(f.middle(PREFIX + name, figure, side))
                            for side in SIDES if f.get(PREFIX + name, figure, side))
                 for figure in COLUMNS]
        print(f"| {name} | {' | '.join(cells)} | {table.verdict(is_met(f, name))} |")
