"""Runs cases side by side, since most of them only wait.

One case always runs. A further one starts only while the machine has idle time, so cases that
compute do not slow each other down.
"""
import collections
import concurrent.futures
import multiprocessing
import multiprocessing.connection
import os
import sys
import tempfile
import time

SAMPLE_S = 0.25
IDLE_CORES_MIN = 0.4


def idle_seconds():
    with open("/proc/stat") as figures:
        return int(figures.readline().split()[4]) / os.sysconf("SC_CLK_TCK")


class Capacity:
    def __init__(self):
        self.sampled, self.idle = time.monotonic(), idle_seconds()

    def is_left(self):
        """Whether a core has been idle since the last sample. It is true at most once for each."""
        if (seconds := time.monotonic() - self.sampled) < SAMPLE_S:
            return False
        before, self.sampled, self.idle = self.idle, time.monotonic(), idle_seconds()
        return self.idle - before >= IDLE_CORES_MIN * seconds


def run_queue(run, tasks, jobs_min, jobs_max, goes_on):
    """Calls `run` with each task in turn, in threads, as long as `goes_on()` is true. A task waits
    for those that it `excludes`. Returns when the last has ended."""
    waiting, busy, capacity = collections.deque(tasks), {}, Capacity()
    with concurrent.futures.ThreadPoolExecutor(max(jobs_min, jobs_max)) as pool:
        while (wanted := goes_on() and waiting) or busy:
            jobs = jobs_max if capacity.is_left() else 0
            if wanted and (not busy or len(busy) < max(jobs, jobs_min)
                           and not any(map(waiting[0].excludes, busy.values()))):
                task = waiting.popleft()
                busy[pool.submit(run, task)] = task
                continue
            for done in concurrent.futures.wait(busy, SAMPLE_S, "FIRST_COMPLETED").done:
                del busy[done]
                done.result()


class Worker:
    """A copy of this process that calls `run` with each number that it is sent."""

    def __init__(self, run):
        self.output, self.read_bytes, self.number = tempfile.TemporaryFile("a+b"), 0, None
        self.pipe, theirs = multiprocessing.Pipe()
        sys.stdout.flush()
        self.pid = os.fork()
        if self.pid == 0:
            self.pipe.close()
            for descriptor in (1, 2):
                os.dup2(self.output.fileno(), descriptor)
            while (number := theirs.recv()) is not None:
                passed = run(number)
                sys.stdout.flush()
                theirs.send(passed)
            sys.exit(0)
        theirs.close()

    def start(self, number):
        self.number = number
        self.pipe.send(number)

    def finish(self):
        """Prints the output of the case. Returns whether it passed, or None if the worker died."""
        try:
            passed = self.pipe.recv()
        except EOFError:
            passed = None
        size = os.fstat(self.output.fileno()).st_size
        text = os.pread(self.output.fileno(), size - self.read_bytes, self.read_bytes)
        self.read_bytes = size
        print(text.decode(errors="replace"), end="", flush=True)
        return passed

    def end(self):
        self.pipe.send(None)
        os.waitpid(self.pid, 0)


def run_all(run, names, jobs):
    """Calls `run` with the index of each name, `jobs` at a time. Returns whether all passed."""
    waiting, free, busy, passed = list(range(len(names))), [], {}, True
    capacity = Capacity()
    while waiting or busy:
        has_capacity = capacity.is_left() and len(busy) < jobs or not busy
        if waiting and has_capacity:
            worker = free.pop() if free else Worker(run)
            worker.start(waiting.pop(0))
            busy[worker.pipe] = worker
        for worker in map(busy.pop, multiprocessing.connection.wait([*busy], SAMPLE_S)):
            result = worker.finish()
            passed &= bool(result)
            if result is None:
                print("\n# its process has died")
                print(f"not ok {worker.number + 1} - {names[worker.number]}")
            else:
                free.append(worker)
    for worker in free:
        worker.end()
    return passed
