"""Contenders for a lock and an election, who time out and repeat their calls with the same lease.

No lease ends, and a holder releases by Resign, which cannot delete a later key. So a holder must be
alone, and must still have its key when it releases.
"""
import base64
import collections
import http.client
import json
import random
import threading

import harness
from harness import DEADLINE_S, expect, until
from workload import CONTENDED

CALLERS = 3  # for each of the two names
TIMEOUTS_MS = (5, 10, 20, 40, 80, 500)
HOLD_S_MAX = 0.04


def b64(text):
    return base64.b64encode(text.encode()).decode()


def post(member, route, body, timeout_s=DEADLINE_S, **headers):
    """Returns the JSON response, or None if the call has failed."""
    connection = http.client.HTTPConnection(member.endpoint, timeout=timeout_s)
    try:
        connection.request("POST", f"/v3/{route}", json.dumps(body),
                           {name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return json.loads(response.read()) if response.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


class Contenders:
    def __init__(self, members, seed):
        self.members, self.stopping = list(members), threading.Event()
        self.holders = collections.defaultdict(set)
        self.faults, self.calls = [], []  # the calls are (route, whether it acquired)
        self.threads = [
            threading.Thread(target=self.contend, args=(route, random.Random(f"{seed}{route}{i}")))
            for route in ("lock/lock", "election/campaign") for i in range(CALLERS)]
        harness.RUNNING.append(self)
        for thread in self.threads:
            thread.start()

    def kill(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        harness.RUNNING.remove(self)

    def insist(self, draw, route, body):
        """Returns the response of any member, or None if the run is over first."""
        while not self.stopping.is_set():
            if response := post(draw.choice(self.members), route, body, 0.5):
                return response
            self.stopping.wait(0.02)
        return None

    def contend(self, route, draw):
        name = CONTENDED + route.split("/")[0]
        lease = self.insist(draw, "lease/grant", {"TTL": 86400})
        while not self.stopping.is_set():
            timeout_ms = draw.choice(TIMEOUTS_MS)
            request = {"name": b64(name), "lease": lease["ID"]}
            if route == "election/campaign":
                request["value"] = b64(draw.choice("ab"))
            told = post(draw.choice(self.members), route, request, 0.1 + timeout_ms / 1000,
                        Grpc_Timeout=f"{timeout_ms}m",
                        Grpc_Metadata_hasleader=draw.choice(("true", "false")))
            self.calls.append((route, told is not None))
            if told:
                self.hold(draw, name, told)
            else:
                self.stopping.wait(draw.choice((0, 0.02)))

    def hold(self, draw, name, told):
        key = told.get("leader", told)["key"]
        self.holders[name].add(key)
        if len(self.holders[name]) > 1:
            self.faults.append(f"two holders: {told} beside {self.holders[name]}")
        self.stopping.wait(draw.uniform(0, HOLD_S_MAX))
        found = self.insist(draw, "kv/range", {"key": key})
        self.holders[name].remove(key)
        if not found:
            return
        created = int(found.get("kvs", [{}])[0].get("create_revision", 0))
        if not 0 < created <= int(told["header"]["revision"]):
            self.faults.append(f"a holder has lost its key: {told}, and then {found}")
        self.insist(draw, "election/resign", {"leader": {"key": key, "rev": created}})

    def finish(self):
        """Waits until both names are acquired once more, and returns a summary."""
        start = len(self.calls)
        until(lambda: len({route for route, won in self.calls[start:] if won}) == 2 or self.faults,
              "the lock and the election pass on")
        expect([thread.is_alive() for thread in self.threads], [True] * len(self.threads))
        self.kill()
        expect(self.faults, [])
        won = sum(won for _, won in self.calls)
        return f"{won} locks and elections won, {len(self.calls) - won} calls repeated"
