"""Takes the applications through the events, and judges each of them in each event."""
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

import namespace
from database import Database
from disks import needs_root
from events import ONLY_CONVERGENCE, name_of, stopped_by
from example import MEMBERS, Example
from followers import Cjson, Etcd3, Grpcio, Jetcd, Kubernetes
from harness import Skip, expect

APPLICATIONS = {kind.name: kind for kind in (Database, Kubernetes, Jetcd, Grpcio, Etcd3, Cjson)}
MAX_GATHERINGS = 3


class Week:
    def __init__(self, cluster, applications):
        self.cluster, self.applications = cluster, applications

    def each(self, function):
        """Calls it for all applications at once; returns the results by their names."""
        with ThreadPoolExecutor(len(self.applications)) as pool:
            return dict(zip(self.applications, pool.map(function, self.applications.values())))

    def gather(self):
        """Returns the leader, once all applications use it. Otherwise chance would decide which of
        them meet its fault."""
        for _ in range(MAX_GATHERINGS):
            self.cluster.await_health()
            self.each(lambda app: app.prepare())
            leader = self.cluster.leader()
            with self.cluster.only_reachable(leader):
                for name, rules in self.each(lambda app: app.converge()).items():
                    expect(rules, set(), f"{name} at the leader\n{self.applications[name].story()}")
            self.each(lambda app: app.begin())
            if self.cluster.leader() == leader:
                return leader
        raise AssertionError("the leader keeps changing although nothing has failed")

    def play(self, event):
        """Returns the rules that each application breaks in the event."""
        began, leader = time.monotonic(), self.gather()
        survivors = {member: self.cluster.process(member) for member in MEMBERS
                     if member not in stopped_by(event, leader)
                     and self.cluster.runs_current_server(member)}
        with contextlib.contextmanager(event)(self.cluster, leader):
            broken = self.each(lambda app: set() if event in ONLY_CONVERGENCE else app.judge())
        self.expect_alive(survivors)
        self.cluster.await_health()
        for name, rules in self.each(lambda app: app.converge()).items():
            broken[name] |= rules
            if event not in ONLY_CONVERGENCE:
                broken[name] |= self.applications[name].losses()
            self.report(event, name, broken[name])
        self.expect_alive(survivors)
        if event in ONLY_CONVERGENCE:
            self.each(lambda app: app.forget())
        print(f"# {name_of(event)} took {time.monotonic() - began:.0f} s", flush=True)
        return broken

    def expect_alive(self, processes):
        for member, process in processes.items():
            if self.cluster.process(member) != process:
                raise AssertionError(f"{member} has crashed:\n{self.cluster.log(member)[-4000:]}")

    def report(self, event, name, rules):
        lines = [f"{name_of(event)}, {name}: {', '.join(sorted(rules)) or 'ok'}"]
        if rules or os.environ.get("WEEK_VERBOSE"):
            lines += (f"    {line}" for line in self.applications[name].story().splitlines())
        print(*(f"# {line}" for line in lines), sep="\n", flush=True)


@contextlib.contextmanager
def running(folder, programs, server, names=APPLICATIONS):
    """Yields a Week of the named applications. See Example for the other arguments."""
    needs_root()
    if Kubernetes.name in names and not os.environ.get("KUBERNETES"):
        raise Skip("KUBERNETES does not name kube-apiserver")
    os.chmod(folder, 0o755)
    applications = {name: APPLICATIONS[name](folder) for name in names}
    with namespace.own(), contextlib.ExitStack() as volumes:
        week = Week(Example(folder, volumes, programs, server), applications)
        week.each(lambda app: app.start(week.cluster))
        yield week
        for member in MEMBERS:  # leaks show at an orderly exit
            week.cluster.on(member, "systemctl stop etcd")
