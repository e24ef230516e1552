"""Clients that renew a lease, and decide whether its loss has an excuse.

A lease is lost when a member says so, or when a TTL has passed since the last answer. A real client
gives it up then, even if an election has extended it. The loss is excused unless the members that
the client could have used have acknowledged writes all that time.
"""
import itertools
import threading
import time

TTL_S = 10
PAUSE_S = 0.5
GAP_S = 3  # without an acknowledged write, the client counts as cut off from a working majority
# After any other step, a lease may go with the data that had it.
HARMLESS = {"stop", "kill", "start", "fill", "free", "upgrade", "damage", "remove", "mute", "stale",
            "skew"}


def has_gap(times, start, end):
    within = [start, *sorted(at for at in times if start < at < end), end]
    return any(later - earlier > GAP_S for earlier, later in itertools.pairwise(within))


class Lessee(threading.Thread):
    """Has one endpoint, through which `client` writes. Times are real, as the lease's are."""

    def __init__(self, fleet, client):
        super().__init__(daemon=True)
        self.fleet, self.client, self.api = fleet, client, client.machine.api()
        self.lease, self.sent_at, self.answered_at = None, 0, 0
        self.loss = None  # describes the first that has no excuse

    def is_judged(self):
        return HARMLESS.issuperset(self.fleet.done) and all(m.ours for m in self.fleet.members())

    def reachable_writes(self):
        return self.client.written_at

    def call(self, method, **request):
        return self.api.call(method, **request) if self.client.machine.child else None

    def grant(self):
        if self.client.written_at and self.is_judged():
            self.sent_at = time.monotonic()
            granted = self.call("lease/grant", TTL=TTL_S)
            self.lease, self.answered_at = granted and granted["ID"], time.monotonic()

    def give_up(self, how):
        self.lease, end = None, min(time.monotonic(), self.answered_at + TTL_S)
        if self.is_judged() and not has_gap(self.reachable_writes(), self.sent_at, end):
            self.loss = self.loss or (
                f"a lease at {self.client.machine} {how} {end - self.answered_at:.1f} s after its "
                "last renewal, although writes were acknowledged all the time")

    def renew(self):
        began = time.monotonic()
        result = (self.call("lease/keepalive", ID=self.lease) or {}).get("result")
        if time.monotonic() - self.answered_at > TTL_S:
            self.give_up("had no answer")
        elif result and "TTL" in result:
            self.sent_at, self.answered_at = began, time.monotonic()
        elif result:
            self.give_up("was gone")

    def run(self):
        while True:
            (self.renew if self.lease else self.grant)()
            time.sleep(PAUSE_S)


class RoamingLessee(Lessee):
    """Has all endpoints. Like a keepalive stream, it has no timeout of its own, and stays at a
    member until that refuses it. It returns once its first member acknowledges writes again."""

    def __init__(self, fleet, client):
        super().__init__(fleet, client)
        self.home, self.moved_at = client, 0
        self.move_to(client)

    def reachable_writes(self):
        return [at for client in list(self.fleet.clients.values()) for at in client.written_at]

    def move_to(self, client):
        self.api.connection.close()
        self.client, self.api, self.moved_at = client, client.machine.api(TTL_S), time.monotonic()

    def call(self, method, **request):
        if self.client is not self.home and self.home.written_at[-1:] > [self.moved_at]:
            self.move_to(self.home)
        self.api.error = ""
        # gRPC uses no connection to a member that listens, but does not accept yet.
        accepts = self.api.connection.sock or self.client.machine.api(1).fetch("/version")
        answer = super().call(method, **request) if accepts else None
        has_failed = answer is None or "error" in answer
        if has_failed and "request timed out" not in f"{answer} {self.api.error}":
            self.move_to(max(self.fleet.clients.copy().values(), key=lambda c: c.written_at[-1:]))
        return answer
