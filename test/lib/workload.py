"""Runs load.c against a cluster and checks its journal.

Revisions order all writes, and the watchers report the write of each revision. So the check needs
no search: each response must agree with that history, and must not be older than a response that
had arrived before its request was sent.
"""
import bisect
import collections
import contextlib
import itertools
import os
import signal
import subprocess

import harness
from harness import BIN, DEADLINE_S, expect, until

PROGRAM = os.path.join(os.environ.get("BUILD", os.path.dirname(BIN)), "test/lib/programs/load")

# Keys with this prefix are watched, but written by others.
CONTENDED = "k/contended/"
STEP_WRITES = 20

Operation = collections.namedtuple("Operation", "kind endpoint begin end key value revision")


class Workload:
    def __init__(self, cluster, seed=1, pause_us=5000, env=None):
        """`env` has the variables that load.c describes."""
        self.cluster, self.members = cluster, list(cluster.members)
        self.journal = os.path.join(cluster.folder, "journal")
        self.child = subprocess.Popen(
            [PROGRAM, self.journal, str(seed), str(pause_us), *(m.endpoint for m in self.members)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            env={**os.environ, **(env or {})})
        harness.RUNNING.append(self)

    def kill(self):
        self.child.kill()
        self.child.wait()
        harness.RUNNING.remove(self)

    @contextlib.contextmanager
    def paused(self):
        self.child.send_signal(signal.SIGSTOP)
        yield
        self.child.send_signal(signal.SIGCONT)

    def counts(self):
        """Returns member -> (acknowledged writes, reads)."""
        self.child.stdin.write("\n")
        self.child.stdin.flush()
        numbers = [int(word) for word in self.child.stdout.readline().split()]
        expect(len(numbers), 2 * len(self.members), "the load generator has ended")
        return dict(zip(self.members, zip(numbers[::2], numbers[1::2])))

    def wait_for_progress(self, members=None, writes=STEP_WRITES):
        """Waits until each member has served writes and reads, and all together `writes`. The
        deadline is for each STEP_WRITES, since a busy machine takes long for many."""
        members, before = members or self.members, self.counts()

        def progressed(goal):
            for member in self.members:
                if member in harness.RUNNING and not member.running:
                    raise AssertionError(f"{member} ended with {member.child.returncode}")
            now = self.counts()
            gains = [(now[m][0] - before[m][0], now[m][1] - before[m][1]) for m in members]
            return min(map(min, gains)) >= 5 and sum(gain[0] for gain in gains) >= goal
        for goal in (*range(STEP_WRITES, writes, STEP_WRITES), writes):
            until(lambda goal=goal: progressed(goal), f"{goal} writes, and reads, at {members}")

    def finish(self):
        """Ends the load, checks its journal and the members' hashes; returns a summary."""
        self.child.stdin.close()
        expect(self.child.wait(DEADLINE_S), 0, "exit status of the load generator")
        with open(self.journal) as lines:
            summary = check(lines, len(self.members))
        self.cluster.expect_equal_hashes()
        return summary


def parse(lines, watcher_count):
    """Returns the operations, and the history as a list of (key, value) from revision 2 on."""
    operations, history, counts = [], [], [0] * watcher_count
    for line in lines:
        words = line.split()
        if words[0] == "canceled":
            raise AssertionError(f"a watcher was canceled: {line}")
        if words[0] != "event":
            operations.append(
                Operation(words[0], *map(int, words[1:4]), *words[4:6], int(words[6])))
            continue
        watcher, event, position = int(words[1]), tuple(words[2:4]), int(words[4]) - 2
        expect(position, counts[watcher], f"a watch has a gap or a repeat: {line}")
        counts[watcher] += 1
        if position == len(history):
            history.append(event)
        expect(event, history[position], f"watchers disagree: {line}")
    newest = max(o.revision for o in operations)
    expect([c + 1 >= newest for c in counts], [True] * watcher_count,
           f"a write is lost: not every watcher has reached revision {newest}")
    return operations, history


def check_values(operations, history):
    sent = {(o.key, o.value) for o in operations if o.kind == "put"}
    revisions = collections.defaultdict(list)
    for revision, event in enumerate(history, 2):
        if event[0].startswith(CONTENDED):
            continue
        if event not in sent:
            raise AssertionError(f"revision {revision} was never sent, or applied twice: {event}")
        sent.remove(event)
        if event[0].startswith("k/lease/") and event[1] != "-":
            sent.add((event[0], "-"))
        revisions[event[0]].append(revision)
    for o in operations:
        if o.kind == "put" and o.revision:
            expect(history[o.revision - 2], (o.key, o.value), f"a write is lost: {o}")
        elif o.kind == "get":
            count = bisect.bisect_right(revisions[o.key], o.revision)
            value = history[revisions[o.key][count - 1] - 2][1] if count else "-"
            expect(o.value, value, f"a read has the wrong value: {o}")


def check_order(operations):
    done = sorted((o for o in operations if o.revision), key=lambda o: o.end)
    ends = [o.end for o in done]
    newest = list(itertools.accumulate(done, lambda a, b: a if a.revision >= b.revision else b))
    for o in done:
        count = bisect.bisect_left(ends, o.begin)
        if count and o.revision < newest[count - 1].revision + (o.kind == "put"):
            raise AssertionError(f"stale: {o} began after the end of {newest[count - 1]}")


def check(lines, watcher_count):
    operations, history = parse(lines, watcher_count)
    check_values(operations, history)
    check_order(operations)
    kinds = collections.Counter((o.kind, o.revision > 0) for o in operations)
    ended = sum(value == "-" for key, value in history if not key.startswith(CONTENDED))
    return (f"{kinds['put', True]} acknowledged writes, {kinds['put', False]} of unknown outcome, "
            f"{kinds['get', True]} reads, {ended} keys deleted with their lease, "
            f"{len(history)} events for each watcher")
