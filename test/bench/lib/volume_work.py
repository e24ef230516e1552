"""The work of each row of `volumes`. A measurement returns its figures by name."""
import collections
import contextlib
import http.client
import math
import threading
import time

import emulated
from harness import until
from lib.kube import latencies
from lib.server import ENV, Fault, processors
from lib.volume_site import PODS, SCALE, Site, aged

SECONDS = float(ENV("VOLUME_SECONDS") or max(12 * min(SCALE, 1), 1.2))
WARM_S = SECONDS / 6
AFTER_S = SECONDS / 12  # A job's last writes can reach the device after its response.
JOB_S_MAX = 1800
RATES = {"gp3": 300, "P10": 50, "slow": 15}
PROBES, PROBE_S = ("/livez", "/readyz", "/health"), 5
PLOT_STEP_S = 0.25
STEAL_PERCENT_MAX, TRIES_MAX = 1, 4
FAILURES = ("failed", "overloaded", "failed_probes", "handovers")


class Row(collections.namedtuple("Row", "work volume size options")):
    @staticmethod
    def parse(name):
        work, volume, size, *options = name.split()
        return Row(work, volume, int(size), tuple(options))

    def __str__(self):
        return " ".join((self.work, self.volume, str(self.size), *self.options))

    @property
    def profile(self):
        return emulated.PROFILES[self.volume]._replace(flush_costs="flush" in self.options)

    @property
    def rate(self):
        given = [int(word[:-2]) for word in self.options if word.endswith("/s")]
        return given[0] if given else min(RATES[self.volume], PODS // 5)


# --- jobs beside Kubernetes' mix ------------------------------------------------------------------


def quiet(site, leader):
    time.sleep(SECONDS)


def compaction(site, leader):
    site.ctl_at(leader, "compaction", "--physical", str(site.revision(leader)))


def defrag(site, leader):
    site.ctl_at(leader, "defrag")


def scrub(site, leader):
    """A pass can take 20 minutes, so its duration is estimated, unless the next one begins."""
    def place():
        numbers = site.numbers(leader)
        return (numbers["etcd_server_scrub_started_timestamp_seconds"],
                numbers["etcd_server_scrub_progress_ratio"])
    began, before = place()
    time.sleep(SECONDS)
    later, after = place()
    share = 1 if later > began else after - before
    if share <= 0:
        raise Fault(f"{site.program} has not scrubbed")
    return {"seconds": SECONDS / share}


def backup(site, leader):
    site.ctl_at(leader, "snapshot", "save", f"{site.folder}/backup.db")


def learner(site, leader):
    new = site.members[-1].spawn()
    until(lambda: "ready to serve" in new.log(), "the learner serves", JOB_S_MAX, 0.05)


def large(site, leader):
    for _ in range(math.ceil(SECONDS / 3)):
        put = site.job("load", op="put", port=leader.port, count=1, keys=1, value_bytes=10**6)
        time.sleep(min(3, SECONDS))
        put.result()


JOBS = {job.__name__: job for job in (quiet, compaction, defrag, scrub, backup, learner, large)}


def is_healthy(member, path):
    connection = http.client.HTTPConnection("127.0.0.1", member.metrics_port, timeout=PROBE_S)
    with contextlib.suppress(OSError), contextlib.closing(connection):
        connection.request("GET", path)
        return connection.getresponse().status == 200
    return False


@contextlib.contextmanager
def watching(site, members, seen):
    """Probes the members twice a second, and counts the failures and the changes of leader."""
    def probe(member, path):
        while not over.wait(0.5):
            if not is_healthy(member, path):
                failures.append(path)

    def changes():
        return site.numbers(members[0])["etcd_server_leader_changes_seen_total"]
    over, failures, before = threading.Event(), [], changes()
    threads = [threading.Thread(target=probe, args=(m, path)) for m in members for path in PROBES]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()
    seen.update(failed_probes=len(failures), handovers=changes() - before)


def worst_by_step(writes):
    worst = collections.defaultdict(float)
    for due, ms in writes:
        step = math.floor(due / PLOT_STEP_S) * PLOT_STEP_S
        worst[step] = max(worst[step], round(ms, 1))
    return sorted(worst.items())


def beside_writes(stack, program, row, flags):
    """The figures are those of the writes that were due during the job, or just after it."""
    flags = [*flags, *["--scrub-interval=1s"] * (row.work == "scrub")]
    site = Site(stack, program, row.size, aged=aged(program, row.size), flags=flags).start()
    members, leader, seen = list(site.members), site.leader(), {}
    trace = f"{site.folder}/trace"
    site.cache_stores(0.5 if "uncached" in row.options else 1)
    revision, writes = site.revision(leader), site.writes(rate=row.rate, count=10**9, trace=trace)
    until(lambda: site.revision(leader) > revision, "the first write")
    if row.work == "learner":
        site.add(learner=True)
    site.limit(row.profile)
    time.sleep(WARM_S)
    with watching(site, members, seen):
        began, before = time.monotonic(), site.volumes[0].counts()
        with processors(seen):
            own = JOBS[row.work](site, leader) or {}
        seconds, used = time.monotonic() - began, site.volumes[0].counts() - before
        time.sleep(WARM_S)
        result = writes.finish()
    seen |= {name: result[name] for name in ("failed", "overloaded", "event_p99_ms")}
    everything = latencies(trace, began)
    during = sorted(ms for due, ms in everything if 0 <= due <= seconds + AFTER_S)
    if not during:
        raise Fault(f"{program} took no write during {row}")
    seen |= {"p50_ms": during[len(during) // 2], "p99_ms": during[len(during) * 99 // 100],
             "max_ms": during[-1], "plot": worst_by_step(everything)}
    if row.work != "quiet":
        return seen | {"seconds": seconds, "requests": used.requests} | own
    return seen | {"requests_per_write": used.requests / seconds / row.rate,
                   "kb_per_write": used.written_bytes / 1e3 / seconds / row.rate}


def megabytes(stack, program, row, flags):
    """Each compaction frees the scattered pages again, and waits until the store has caught up."""
    site = Site(stack, program, row.size, aged=aged(program, row.size), flags=flags).start()
    leader, count, puts, failed = site.leader(), max(int(40 * SCALE), 2), 0, 0
    site.cache_stores(1)
    compaction(site, leader)
    site.limit(row.profile)
    began, before = time.monotonic(), site.volumes[0].counts()
    while time.monotonic() - began < SECONDS:
        failed += site.job("load", op="put", port=leader.port, conns=8, count=count, keys=8,
                           value_bytes=10**6).result()["failed"]
        puts += count
        compaction(site, leader)
    seconds, used = time.monotonic() - began, site.volumes[0].counts() - before
    return {"rate": puts / seconds, "requests_per_put": used.requests / puts, "failed": failed}


# --- work on a new store --------------------------------------------------------------------------


def new_site(stack, program, row, flags, pods=0):
    site = Site(stack, program, row.size, pods, flags=flags).start()
    if pods:
        site.write_all()
    site.limit(row.profile)
    return site


def small_puts(conns, stack, program, row, flags):
    site = new_site(stack, program, row, flags)
    port, first = site.leader().port, 0
    for seconds in (WARM_S / 2, SECONDS / 3):
        puts = site.job("load", op="put", port=port, conns=conns, count=10**9, first=first)
        time.sleep(max(seconds, 0.5))
        result = puts.finish()
        first += result["requests"]
    return {"rate": result["rate"], "p99_ms": result["p99_us"] / 1e3, "failed": result["failed"]}


def burst(stack, program, row, flags):
    site, seen = new_site(stack, program, row, flags), {}
    with watching(site, site.members, seen):
        result = site.job("load", op="put", port=site.leader().port, value_bytes=500_000,
                          count=max(int(60 * SCALE), 2)).result()
        time.sleep(SECONDS / 1.5)
    return seen | {"seconds": result["seconds"], "failed": result["failed"]}


def growth(stack, program, row, flags):
    """The store is small and compacted often, so it grows if a compaction falls behind."""
    site = new_site(stack, program, row, flags, max(PODS // 10, 100))
    result = site.writes(rate=row.rate, count=int(3 * SECONDS * row.rate),
                         compact_ms=int(500 * SECONDS)).result()
    size = max(site.numbers(m)["etcd_mvcc_db_total_size_in_bytes"] for m in site.members)
    return {"store_mb": size / 1e6, "p99_ms": result["p99_ms"], "failed": result["failed"]}


WORK = {**dict.fromkeys(JOBS, beside_writes), "burst": burst, "growth": growth,
        "megabytes": megabytes,
        "writers": lambda *arguments: small_puts(64, *arguments),
        "writer": lambda *arguments: small_puts(1, *arguments)}


def least_disturbed(attempt):
    """Repeats attempt() while the host withholds CPU time, and returns the try that lost least.

    The choice never depends on a latency. A failure counts even if its try is not chosen.
    """
    tries = [attempt()]
    while tries[-1]["steal_percent"] > STEAL_PERCENT_MAX and len(tries) < TRIES_MAX:
        tries.append(attempt())
    chosen = min(tries, key=lambda seen: seen["steal_percent"])
    failures = {name: max(seen[name] for seen in tries) for name in FAILURES}
    return chosen | failures | {"tries": len(tries),
                                "worst_try_p99_ms": max(seen["p99_ms"] for seen in tries)}


def measure(program, row, flags=()):
    def attempt():
        with contextlib.ExitStack() as stack:
            return WORK[row.work](stack, program, row, flags)
    return least_disturbed(attempt) if row.work in JOBS else attempt()
