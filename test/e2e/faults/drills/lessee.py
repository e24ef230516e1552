"""A client that renews a lease at one member, and decides whether its loss has an excuse."""
import itertools
import threading
import time

TTL_S = 10
PAUSE_S = 0.5
GAP_S = 3  # without an acknowledged write, the member counts as cut off from a working majority
# After any other step, a lease may go with the data that had it.
HARMLESS = {"stop", "kill", "start", "fill", "free", "upgrade", "damage", "remove", "mute", "stale",
            "skew"}


def has_gap(times, start, end):
    within = [start, *(at for at in times if start < at < end), end]
    return any(later - earlier > GAP_S for earlier, later in itertools.pairwise(within))


class Lessee(threading.Thread):
    """Times are real, as the lease's are. `client` writes through the same member."""

    def __init__(self, fleet, client):
        super().__init__(daemon=True)
        self.fleet, self.client, self.api = fleet, client, client.machine.api()
        self.lease, self.renewed_at, self.attempts = None, 0, []
        self.loss = None  # describes the first that has no excuse

    def is_judged(self):
        return HARMLESS.issuperset(self.fleet.done) and all(m.ours for m in self.fleet.members())

    def grant(self):
        began = time.monotonic()
        if self.client.written_at and self.is_judged():
            granted = self.api.call("lease/grant", TTL=TTL_S)
            self.lease, self.renewed_at, self.attempts = granted and granted["ID"], began, []

    def renew(self):
        began = time.monotonic()
        self.attempts.append(began)
        result = (self.api.call("lease/keepalive", ID=self.lease) or {}).get("result")
        if result is None:
            return
        if "TTL" in result:
            self.renewed_at, self.attempts = began, []
            return
        self.lease = None
        span = self.renewed_at, min(began, self.renewed_at + TTL_S)
        excused = has_gap(self.attempts, *span) or has_gap(self.client.written_at, *span)
        if self.is_judged() and not excused:
            self.loss = self.loss or (
                f"a lease was gone {began - self.renewed_at:.1f} s after its last renewal at "
                f"{self.client.machine}, which has acknowledged writes all the time")

    def run(self):
        while True:
            if self.client.machine.child:
                (self.renew if self.lease else self.grant)()
            time.sleep(PAUSE_S)
