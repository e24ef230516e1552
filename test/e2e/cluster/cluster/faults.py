"""The fault run: one fault after another, under writers, readers, watchers and holders of locks.

A fault lasts until the members that should still work have shown progress, and is over when all
members have. Nothing depends on how long that takes. Our members must compare their data, and never
find a difference.

Partitions go through proxies of the test, so they need no root. A checker compares every response
with the events that the watchers saw. The gate injects each kind of fault once. The long runs
inject more, and repeat the run under TSan and in mixed clusters, where no write may be applied
twice.
"""
import os
import random
import signal

import cores
from cluster import (EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, flavour,
                     last_release, upstream)
from contenders import Contenders
from divergence import expect_agreement, utl
from handover import go_on
from harness import BIN, LONG, expect, fresh_seed, until
from lost_leader import REPEATED
from sizes import size
from workload import Workload, check

RECEIVED = "etcd_network_snapshot_receive_success"


def stop(member):
    status = member.stop()
    if status not in (0, -signal.SIGTERM):  # upstream ends by the signal
        raise AssertionError(f"{member} stopped with {status}:\n{member.log()[-6000:]}")


class Run:
    def __init__(self, folder, seed, programs=None, flags=(), locks=True):
        self.random = random.Random(seed)
        self.cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS, *flags,
                               programs=programs, proxied=True).start()
        self.load = Workload(self.cluster, seed)
        # Upstream's members may withdraw the key of a repeated call.
        self.contenders = Contenders(self.ours(), seed) if locks else None

    def ours(self):
        return [m for m in self.cluster.members if m.program.endswith("/etcd-server")]

    def leader(self):
        return self.cluster.leader()

    def follower(self):
        return self.random.choice(self.cluster.followers())

    def others_work(self, victim, writes=20):
        self.load.wait_for_progress([m for m in self.load.members if m is not victim], writes)

    def kill(self, victim):
        victim.kill()
        self.others_work(victim)
        self.cluster.start()

    def terminate(self, victim):
        stop(victim)
        self.others_work(victim)
        self.cluster.start()

    def transfer(self, successor):
        self.cluster.make_leader(successor)

    def swap(self, victim, program):
        stop(victim)
        if program == upstream() != victim.program:
            utl("migrate", "--data-dir", victim.data, "--to-storage", "bbolt")
        victim.program = program
        self.cluster.start()

    def pause(self, victim):
        victim.pause()
        self.others_work(victim, 100)
        victim.resume()

    def isolate(self, victim, **directions):
        self.cluster.isolate(victim, **directions)
        self.others_work(victim, 100)
        if self.random.random() < 0.5:
            self.cluster.network.reset(victim)
        self.cluster.heal()

    def mute(self, victim):
        self.isolate(victim, receiving=False)

    def deafen(self, victim):
        self.isolate(victim, sending=False)

    def kill_all(self, first):
        for member in [first, *self.cluster.others(first)]:
            member.child.kill()
        for member in self.cluster.members:
            member.kill()
        self.cluster.start()

    def catch_up(self, victim):
        """Keeps the victim down until it needs a snapshot. A leader that has just sent one may keep
        its log for a while, so this is repeated until one has arrived."""
        def received():
            victim.kill()
            self.others_work(victim, 2 * SNAPSHOT_LAG)
            self.cluster.start()
            self.load.wait_for_progress()
            return victim.metric(RECEIVED) > 0
        until(received, f"{victim} receives a snapshot", deadline_s=180)

    def inject(self, fault, role):
        try:
            victim = role(self) if callable(role) else role
            fault(self, victim)
            self.load.wait_for_progress()
        except AssertionError as error:
            logs = self.cluster.log_tails()
            raise AssertionError(f"{fault.__name__}: {error}\n{logs}") from error

    def finish(self, handed_over=False):
        if self.contenders:
            print(f"# {self.contenders.finish()}", flush=True)
        print(f"# {self.load.finish()}", flush=True)
        expect_agreement(self.cluster, self.ours())
        if handed_over:
            go_on(self.cluster)
        for member in self.cluster.members:
            stop(member)


EACH_ONCE = [(Run.catch_up, Run.follower), (Run.kill, Run.leader), (Run.kill, Run.follower),
             (Run.kill_all, Run.leader), (Run.pause, Run.leader), (Run.isolate, Run.leader),
             (Run.mute, Run.leader), (Run.deafen, Run.leader), (Run.deafen, Run.follower),
             (Run.terminate, Run.leader), (Run.transfer, Run.follower)]
ALL = [*EACH_ONCE, (Run.pause, Run.follower), (Run.isolate, Run.follower), (Run.mute, Run.follower)]


def fault_run(folder, count, programs=None):
    """Injects `count` faults: first those of ALL in their order, and then random ones."""
    seed = int(fresh_seed()) if LONG else 1
    print(f"# SEED={seed}", flush=True)
    run = Run(folder, seed, programs)
    for fault, role in (ALL + run.random.choices(ALL, k=count))[:count]:
        run.inject(fault, role)
    run.finish(handed_over=len(run.ours()) < len(run.cluster.members))


def sanitized_run(folder, count, build):
    fault_run(folder, count, [flavour(build)] * 3)


def mixed_programs(ours):
    return [None] * ours + [upstream()] * (3 - ours)


def mixed_run(folder, ours):
    fault_run(folder, size(release=len(ALL), search=30), mixed_programs(ours))


def swapping_run(folder):
    """Leaders are lost, and restart as programs that do and do not pass marked proposals on.

    A search pairs each program with each loss. The release check ends once each of both has
    occurred, and some write has been repeated.
    """
    seed = int(fresh_seed())
    print(f"# SEED={seed}", flush=True)
    ours = os.path.join(BIN, "etcd-server")
    programs = [upstream(), ours, last_release(), ours]
    run, repeated = Run(folder, seed, locks=False), False
    losses = run.random.sample([Run.isolate, Run.deafen, Run.kill], 3)
    pairs = len(programs) * len(losses)
    for turn in range(pairs):
        if repeated and turn >= size(release=len(programs), search=pairs):
            break
        victim = run.leader()
        run.swap(victim, programs[turn % len(programs)])
        for fault in (Run.pause, losses[turn % len(losses)]):
            run.inject(Run.transfer, victim)
            run.inject(fault, victim)
        repeated = repeated or any(m.metric(REPEATED) for m in run.cluster.members)
    expect(repeated, True, "some write was repeated")
    run.finish(handed_over=True)


def mixed_snapshots(folder, ours):
    """Each kind leads, with the other kind following, and sends it a snapshot."""
    run = Run(folder, 1, mixed_programs(ours))
    for sender, receiver in ((run.cluster[0], run.cluster[2]), (run.cluster[2], run.cluster[0])):
        def sent(sender=sender, receiver=receiver):
            run.cluster.make_leader(sender)
            run.inject(Run.catch_up, receiver)
            return receiver.metric(f'{RECEIVED}{{From="{sender.hex_id}"}}') > 0
        until(sent, f"{sender} sends a snapshot to {receiver}", deadline_s=300)
    run.finish(handed_over=True)


GOOD_JOURNAL = """put 0 10 20 k/1 a 2
event 0 k/1 a 2
put 0 30 40 k/1 b 3
event 0 k/1 b 3
put 0 41 42 k/1 c 0
get 0 50 60 k/1 b 3
event 1 k/1 a 2
event 1 k/1 b 3"""
PLANTED = [("get 0 50 60 k/1 b 3", "get 0 50 60 k/1 a 2", "stale"),
           ("get 0 50 60 k/1 b 3", "get 0 50 60 k/1 a 3", "wrong value"),
           ("put 0 41 42 k/1 c 0", "put 0 35 42 k/1 c 3", "a write is lost"),
           ("put 0 41 42 k/1 c 0", "put 0 41 42 k/1 c 4", "a write is lost"),
           ("event 1 k/1 a 2\n", "", "a gap or a repeat"),
           ("event 1 k/1 b 3", "event 1 k/1 a 2", "a gap or a repeat"),
           ("event 1 k/1 b 3", "event 1 k/1 c 3", "watchers disagree"),
           ("event 1 k/1 b 3", "event 1 k/1 b 3\nevent 1 k/1 a 4", "applied twice"),
           ("event 1 k/1 b 3", "event 1 k/1 b 3\nevent 1 k/1 - 4", "never sent"),
           ("event 1 k/1 b 3", "canceled 1 3", "canceled")]


def checker_finds_planted_faults(_):
    check(GOOD_JOURNAL.splitlines(), 2)
    for good, bad, message in PLANTED:
        try:
            found = check(GOOD_JOURNAL.replace(good, bad).splitlines(), 2)
        except AssertionError as error:
            found = str(error)
        expect(message in found, True, f"{bad!r} gives {found!r}")


def register(tap):
    tap.case("faults: the checker finds planted faults", checker_finds_planted_faults)
    with cores.for_cases(tap):
        tap.case("faults: each kind once", fault_run, len(EACH_ONCE))
        tap.long_case("faults: at random", fault_run, size(release=20, search=300))
        tap.long_case("faults: under ThreadSanitizer", sanitized_run,
                      size(release=len(ALL), search=40), "thread")
    tap.long_case("faults: while members swap programs", swapping_run)
    for ours in (1, 2):
        mix = f"mixed, {ours} of ours and {3 - ours} of upstream's"
        tap.long_case(f"{mix}: each kind leads and sends a snapshot", mixed_snapshots, ours)
        tap.long_case(f"{mix}: faults", mixed_run, ours)
