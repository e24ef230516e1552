"""The data of a story, and the client that keeps writing to each member."""
import itertools
import math
import threading
import time

from api import encoded
from story import NAMES

ORIGIN = "w/origin"  # the first key; a store without it was founded empty later
ROWS = {f"row/{name}": f"the current value of row {name}" for name in NAMES}  # to be damaged
OVERWRITTEN = {f"row/{name}": f"the former value of row {name}" for name in NAMES}
PAUSE_S = 0.3


def value_of(key):
    """Returns a value that copies.py can find in any kind of file."""
    return f"<<{key}>>"


class Client(threading.Thread):
    """A careful client writes only to a store in which it finds its data."""

    def __init__(self, machine, ledger, careful):
        super().__init__(daemon=True)
        self.machine, self.ledger, self.careful = machine, ledger, careful
        self.api = machine.api()
        self.keys = (f"w/{machine}{number}" for number in itertools.count())
        self.latest = None  # the key of the last acknowledged write
        self.written_at = []  # the real times of the writes to the store that has the origin
        self.served_at = self.empty_at = -math.inf  # when the last such request was sent

    def write(self):
        """Returns whether the store has the origin, or None if the member does not serve."""
        if self.careful and not (found := self.api.read(ORIGIN)):
            return None if found is None else False
        key = next(self.keys)
        self.ledger.attempt(key, self.machine)
        done = self.api.call("kv/txn", success=[
            {"request_range": encoded(key=ORIGIN)},
            {"request_put": encoded(key=key, value=value_of(key))}])
        if not done:
            return None
        has_origin = "kvs" in done["responses"][0]["response_range"]
        self.ledger.acknowledge(key, has_origin)
        self.latest = key
        return has_origin

    def run(self):
        while True:
            began = self.machine.clock.now
            has_origin = self.write() if self.machine.child else None
            if has_origin is not None:
                self.served_at = began
            if has_origin:
                self.written_at.append(time.monotonic())
            if has_origin is False:
                self.empty_at = began
            time.sleep(PAUSE_S)
