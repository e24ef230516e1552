"""The machines of one story, with their clients and their supervisor."""
import datetime
import signal
import sys
import threading

from clients import ORIGIN, Client
from clock import Clock
from copies import Ledger
from lessee import Lessee, RoamingLessee
from supervised import Machine

REST_S = 2.5


class Violation(Exception):
    """Has the name of the check that failed, and a description."""


def note(*words):
    """Writes a line to the story's journal."""
    now = datetime.datetime.now(datetime.timezone.utc)
    print(f"{now:%H:%M:%S.%f}", *words, file=sys.stderr, flush=True)


class Fleet:
    def __init__(self, options, may_advise, patience_s):
        self.options, self.may_advise, self.patience_s = options, may_advise, patience_s
        self.clock, self.machines, self.clients = Clock(), [], {}
        self.ledger = Ledger(self.machines)
        self.lessees, self.has_lessees = [], False
        self.done = []  # the verbs that have taken effect, in order
        self.step_checks = []  # to be called before the next step
        self.unchecked_rows = set()  # damaged in a store without checksums
        self.damaged_rows = set()  # whose current value was damaged
        self.last_views = []  # of the members, for the verdict
        threading.Thread(target=self.supervise, daemon=True).start()

    def supervise(self):
        while True:
            self.clock.tick()
            for machine in self.machines:
                machine.supervise()

    def new_machine(self, name, version="current"):
        machine = Machine(name, self.options, version, self.clock)
        self.clients[machine] = Client(machine, self.ledger, "careful" in self.options)
        self.machines.append(machine)
        for kind in (Lessee, RoamingLessee) if self.has_lessees else ():
            self.lessees.append(kind(self, self.clients[machine]))
            self.lessees[-1].start()
        return machine

    def members(self):
        return [machine for machine in self.machines if not machine.removed]

    def serving(self, but=()):
        """Returns a member that serves the data, as an operator would choose one, or None."""
        recent = [m for m in self.members() if m not in but and m.child
                  and self.clients[m].served_at > self.clock.now - REST_S]
        recent.sort(key=lambda m: m in self.ledger.outcasts)
        return next((m for m in recent if m.api(1).read(ORIGIN)), None)

    def start(self, machines):
        for machine in machines:
            machine.start()

    def stop(self, machines, number=signal.SIGTERM):
        for machine in machines:
            machine.send(number)
        for machine in machines:
            machine.await_exit()
        if displaced := [machine for machine in machines if machine.displaced]:
            with self.ledger.destroying(displaced, unseen=True):
                for machine in displaced:
                    machine.displaced = None

    def rest(self, limit_s=REST_S):
        """Waits until every member that should run has served again; returns whether all have."""
        began = self.clock.now
        return self.clock.wait(lambda: all(self.clients[m].served_at > began
                                           for m in self.members() if m.enabled), limit_s)
