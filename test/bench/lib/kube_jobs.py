"""An operator's jobs on three large members, and what each does to Kubernetes' writes."""
import collections
import contextlib
import json
import os
import shutil
import subprocess
import threading
import time

from lib import kube
from lib.server import ENV, Fault, cpu_seconds, memory, processors, until

GB = float(ENV("KUBE_GB", "30"))
QUIET_S = float(ENV("KUBE_SECONDS", "30"))
CALM_S, DOWN_S, AFTER_S = QUIET_S / 6, QUIET_S / 3, QUIET_S / 30
PATIENCE_S = 3600
NEVER_MS = 10**12
COMPACTIONS = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"

# `revision` is that before the writes began.
Scene = collections.namedtuple("Scene", "cluster leader follower revision")


def row_name(gb, job):
    return f"{gb:g} GB {job}"


def quiet(_):
    time.sleep(QUIET_S)


def hash_check(s):
    hashes = {json.loads(m.ctl("endpoint", "hashkv", f"--rev={s.revision}", "-w", "json"))
              [0]["HashKV"]["hash"] for m in s.cluster.group.members}
    if len(hashes) != 1:
        raise Fault(f"the members have different hashes: {hashes}")


def backup(s):
    """It is discarded, since a real one goes to another disk."""
    s.leader.ctl("snapshot", "save", "-", stdout=subprocess.DEVNULL)


def crash(_, member):
    member.kill()
    time.sleep(DOWN_S)


def restart(s, member):
    s.cluster.group.start([member], "existing")
    s.cluster.group.settle()


def retire(s, member):
    old = member.status()["header"]["member_id"]
    member.kill()
    s.leader.ctl("member", "remove", f"{old:x}")
    shutil.rmtree(member.data)
    s.cluster.group.announce(s.leader, member)


def join(s):
    def promoted():  # refused until it has caught up
        with contextlib.suppress(Fault):
            return s.leader.ctl("member", "promote", f"{new:x}")
        return None
    s.cluster.group.start([s.follower], "existing")
    new = s.follower.status()["header"]["member_id"]
    until(promoted, "the new member is promoted", PATIENCE_S, 0.2)
    s.cluster.group.settle()


def compaction(s):
    before = {m: m.numbers()[COMPACTIONS] for m in s.cluster.group.members}
    s.leader.ctl("compaction", "--physical", str(s.revision))
    for member, count in before.items():
        until(lambda m=member, n=count: m.numbers()[COMPACTIONS] > n, "the end of the compaction",
              PATIENCE_S, 0.1)


# `workers` do the work. The `victim` is ended by `strike` before the work is timed.
Job = collections.namedtuple("Job", "label work workers victim strike", defaults=(None, None))
JOBS = {
    "quiet": Job("No job", quiet, ("all",)),
    "pages": Job("List by pages", lambda s: s.cluster.list("pages", s.leader), ("leader",)),
    "stream": Job("List by RangeStream", lambda s: s.cluster.list("stream", s.leader), ("leader",)),
    "hash": Job("Hash check of all members", hash_check, ("all",)),
    "backup": Job("Backup", backup, ("leader",)),
    "follower": Job("Killed follower", lambda s: restart(s, s.follower), ("follower",), "follower",
                    crash),
    "leader": Job("Killed leader", lambda s: restart(s, s.leader), ("leader",), "leader", crash),
    "replacement": Job("Replaced member", join, ("leader", "follower"), "follower", retire),
    "compaction": Job("Compaction", compaction, ("all",)),
    "defrag": Job("Defragmentation", lambda s: s.leader.ctl("defrag"), ("leader",)),
}


def cache_stores(members):
    """Reads their stores into the page cache, and returns True, if they fit."""
    available = int(kube.text_of("/proc/meminfo").split("MemAvailable:")[1].split()[0]) * 1024
    if sum(m.db_bytes() for m in members) > 0.8 * available:
        return False
    block = bytearray(1 << 20)
    for member in members:
        with open(os.path.join(member.data, "member/snap/db"), "rb", buffering=0) as store:
            while store.readinto(block):
                pass
    return True


@contextlib.contextmanager
def peak_memory(members, seen):
    """Notes the most anonymous memory that any of the members has, also after a restart."""
    def sample():
        while True:
            for member in members:
                with contextlib.suppress(OSError, AttributeError):  # it is down
                    seen["anon_mib"] = max(seen.get("anon_mib", 0), memory(member.pid, "RssAnon"))
            if over.wait(0.05):
                return
    over, thread = threading.Event(), threading.Thread(target=sample)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def use_by_pid(members):
    """Returns the CPU seconds and the bytes read of each member that runs."""
    return {m.pid: (cpu_seconds(m.pid), kube.read_bytes([m]))
            for m in members if m.child.poll() is None}


def timed(work, workers, calm):
    """`calm` has the CPU seconds per second that the writes alone cost each process."""
    seen, before, began = {}, use_by_pid(workers), time.monotonic()
    with processors(seen):
        work()
    seconds, after = time.monotonic() - began, use_by_pid(workers)
    cpu_s, read = (sum(use[i] - before.get(pid, (0, 0))[i] for pid, use in after.items())
                   for i in (0, 1))
    writes_cpu_s = seconds * sum(calm.get(pid, 0) for pid in after)
    return {"seconds": seconds, "cpu_s": cpu_s - writes_cpu_s, "writes_cpu_s": writes_cpu_s,
            "read_mb": read / 1e6, **seen}


def calm_cpu(members):
    time.sleep(AFTER_S)
    before = use_by_pid(members)
    time.sleep(CALM_S)
    return {pid: (use[0] - before[pid][0]) / CALM_S for pid, use in use_by_pid(members).items()}


def begin_writes(s, victim, trace):
    members = sorted(s.cluster.group.members, key=lambda m: m is victim)
    load = s.cluster.write(rate=kube.RATE, count=10**9, compact_ms=NEVER_MS, trace=trace,
                           ports=",".join(str(m.port) for m in members),
                           doomed_port=victim.port if victim else 0)
    until(lambda: s.leader.revision() > s.revision, "the first write")
    return load


def measure(cluster, job):
    """The latencies are those of the writes that were due during the job, or just after it."""
    group, trace = cluster.group, f"{cluster.group.folder}/trace"
    leader, term = group.find("leader"), group.term()
    s = Scene(cluster, leader, group.find("follower"), leader.revision())
    workers = group.members if "all" in job.workers else [getattr(s, role) for role in job.workers]
    victim, numbers = job.victim and getattr(s, job.victim), leader.numbers()
    seen = {"store_gb": numbers["etcd_mvcc_db_total_size_in_bytes"] / 1e9,
            "uncompressed_gb": numbers["etcd_mvcc_db_total_size_uncompressed_in_bytes"] / 1e9}
    with kube.locked_stores(workers if cache_stores(workers) and not victim else ()):
        load = begin_writes(s, victim, trace)
        try:
            calm, began = calm_cpu(workers), time.monotonic()
            with peak_memory(group.members, seen):
                if victim:
                    job.strike(s, victim)
                seen |= timed(lambda: job.work(s), workers, calm)
                time.sleep(AFTER_S)
        finally:
            result = load.finish()
    if job.work is quiet:
        del seen["cpu_s"]
    during = sorted(ms for due, ms in kube.latencies(trace, began) if due >= 0)
    return {**{name: result[name] for name in ("failed", "cut", "overloaded", "event_p99_ms")},
            "elections": group.term() - term, "p99_ms": during[len(during) * 99 // 100],
            "max_ms": during[-1], **seen}
