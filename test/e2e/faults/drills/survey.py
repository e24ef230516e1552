"""What the members serve and report at one moment."""
import re
from concurrent.futures import ThreadPoolExecutor

from api import values
from clients import ORIGIN, ROWS
from copies import trees, usable, visible

ALERTS = re.compile(r"^etcd_server_(data_differs|other_history_peers) [1-9]", re.M)
PROBLEM = re.compile(r'"level":"(?:warn|error|fatal|panic)".*?"msg":'
                     r'(?!"request stats|"apply request|"prober)(.*)')
RECENT_S = 1.5


def is_active(fleet, machine):
    return fleet.clients[machine].served_at > fleet.clock.now - RECENT_S


class View:
    """`data` has the result of a linearizable read, or None."""

    def __init__(self, fleet, machine):
        api = machine.api()
        self.machine, self.error = machine, fleet.clients[machine].api.error
        self.status = machine.api(1).call("maintenance/status") or {}
        kvs = api.range("w/") if self.status.get("leader") else None
        self.data = values(kvs)
        self.revisions = {(key, kv["mod_revision"]) for key, kv in (kvs or {}).items()}
        self.serves = self.data is not None and is_active(fleet, machine)
        self.listed = api.members() if self.status else {}
        self.rows = api.read("row/") if self.serves else None
        self.wrong_rows = {key for key, value in (self.rows or {}).items()
                           if ROWS[key] != value} - fleet.unchecked_rows

    def reports_split(self):
        return ALERTS.search(self.machine.api().fetch("/metrics") or "") or \
            "CORRUPT" in str(self.status.get("errors")) or \
            "cluster ID mismatch" in self.machine.log()

    def __str__(self):
        if self.serves:
            origin = "" if ORIGIN in self.data else " of a store that was founded empty"
            return f"{self.machine} serves {len(self.data)} keys{origin}"
        lines = PROBLEM.findall(self.machine.log(runs=2))
        return f"{self.machine} does not serve: {self.status.get('errors', self.error)}; " \
               f"{''.join(lines[-1:])[:400]}"


class Survey:
    def __init__(self, fleet, with_idle=True):
        # Every read begins after these writes were acknowledged, so it must find them.
        self.acknowledged, self.owed = set(fleet.ledger.acknowledged), fleet.ledger.owed()
        machines = [m for m in fleet.machines if with_idle and not m.removed or is_active(fleet, m)]
        with ThreadPoolExecutor(len(fleet.machines)) as pool:
            self.views = list(pool.map(lambda machine: View(fleet, machine), machines))
        self.serving = [view for view in self.views if view.serves]
        for machine in filter(self.waits_apart, fleet.machines if with_idle else ()):
            served = set().union(*(view.data for view in self.serving))
            self.owed -= set().union(*map(usable, trees(machine))) - served - machine.restored_keys
        if with_idle and self.serving and all(ORIGIN in view.data for view in self.serving):
            # Old files have brought the first cluster back, after an empty one had taken its place.
            for machine in set(fleet.machines) - {view.machine for view in self.serving}:
                self.owed -= fleet.ledger.refounded & visible(machine)

    def waits_apart(self, machine):
        """It was restored, and is idle or removed. Another lineage cannot have its later writes."""
        return machine.restored_in and all(
            machine.removed if view.machine is machine else machine.is_foreign_to(view.machine)
            for view in self.serving)

    def serving_with(self, machine):
        """Returns the other members that serve, and are of the same cluster."""
        return [view for view in self.serving if view.machine is not machine
                and machine.peer_url in view.listed and not machine.is_foreign_to(view.machine)]

    def differ(self, one, other):
        """A member that has applied another lineage's log may have the same keys and values."""
        return {key for key, _ in one.revisions ^ other.revisions} & self.acknowledged

    def agree(self, one, other):
        """Returns true if both serve the same data as members of one cluster."""
        def ids(view):
            return {url: row["ID"] for url, row in view.listed.items()}
        return not self.differ(one, other) and one.rows == other.rows and ids(one) == ids(other)
