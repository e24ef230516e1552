"""The tables of performance.md: the benchmarks behind each, and its rows, the head first."""
import re
import statistics
from collections.abc import Iterator

from lib import kube_jobs
from lib.figures import Figures
from lib.server import ENV
from lib.shape_report import ratios


def rounded(value):
    """Two digits are all that the noise allows."""
    value = float(f"{value:.2g}")
    return f"{value:,.0f}" if value >= 10 else f"{value:g}"


def pair(f, row, figure):
    values = [f.middle(row, figure, side) for side in ("ours", "peer")]
    return " / ".join(rounded(value) for value in values if value is not None)


def with_ratio(f, row, figure):
    ratio = f.ratio(row, figure)
    return (pair(f, row, figure), rounded(ratio[0])) if ratio else ("", "")


def small(f):
    keys = f"{int(ENV('BENCH_KEYS', '1000000')):,} keys"
    yield "", "ours / upstream", "ratio"
    for label, row, figure in (
            ("Puts per second", "h2load, 1 member: put 100x10", "rate"),
            ("The same, three members", "h2load, 3 members: put 100x10", "rate"),
            ("Linearizable gets per second", "h2load, 1 member: get l 100x10", "rate"),
            ("The same, three members", "h2load, 3 members: get l 100x10", "rate"),
            ("One put at a time, median, µs", "put 1x1", "p50_us"),
            ("Events per second, 1,000 watchers", "1,000 watchers, 2,000 puts flat out", "rate"),
            (f"Memory after writing {keys}, MiB", f"load of {keys}", "anon_mib"),
            ("Start with those keys, s", "start after a clean stop", "seconds")):
        yield label, *with_ratio(f, row, figure)


def kubernetes(f):
    rows = ("1 member", "3 members", "1 member, encrypted")
    yield "", "one member", "ratio", "three members", "ratio", "one member, encrypted", "ratio"
    for label, figure in (("CPU per write, µs", "cpu_us"), ("Peak memory, MiB", "anon_peak_mib"),
                          ("Written per write, kB", "device_kb"), ("Store, MB", "store_mb"),
                          ("List by pages, ms", "list_pages_ms"),
                          ("List by RangeStream, ms", "list_stream_ms"),
                          ("List with `keys_only`, ms", "list_keys_only_ms")):
        yield label, *(cell for row in rows for cell in with_ratio(f, row, figure))


def rate(f):
    def cells(part, mix, figure, is_compared=True):
        for size in (1, 3):
            row = f"{part} {size} {mix}"
            ratio, has_ours = f.ratio(row, figure), f.get(row, figure, "ours")
            yield pair(f, row, figure) if has_ours else ""
            yield rounded(ratio[0]) if ratio and is_compared else ""
    yield "", "one member", "ratio", "three members", "ratio"
    for mix, name in (("usual", "the usual mix"), ("leases", "the mix of node leases")):
        yield f"Writes per second with {name}, in short runs", *cells("search", mix, "rate")
        if any(held := list(cells("hold", mix, "rate"))):
            yield "The same, held through two compactions", *held
            yield "Seconds between those", *cells("hold", mix, "interval_s", False)
        for label, figure in (("CPU per write, µs", "cpu_us"),
                              ("Of that, the leader's store thread", "leader_store_us"),
                              ("Its WAL thread", "leader_wal_us"),
                              ("Its peer thread", "leader_peer_us")):
            yield label, *cells("search", mix, figure)
        yield ("The load generator's share of the cores, %",
               *cells("search", mix, "generator_percent", False))


def large(f):
    def cell(job, figure):
        values = (f.middle(kube_jobs.row_name(gb, job), figure, "ours") for gb in sizes)
        return " → ".join("-" if value is None else rounded(value) for value in values)
    whole = kube_jobs.GB
    sizes = (whole / 10, whole)
    columns = {"failed writes": "failed", "elections": "elections", "p99 of writes, ms": "p99_ms",
               "p99 of events, ms": "event_p99_ms", "duration, s": "seconds", "CPU, s": "cpu_s",
               "memory, MiB": "anon_mib", "read from the device, MB": "read_mb"}
    yield f"{whole / 10:g} GB → {whole:g} GB", *columns
    for name, job in kube_jobs.JOBS.items():
        if any(kube_jobs.row_name(gb, name) in f.values for gb in sizes):
            yield job.label, *(cell(name, figure) for figure in columns.values())


# A point counts for the first kind whose pattern matches the start of its name.
KINDS = {"Gets": "get", "Lists and sorts": "list|stream|sort|count|txn-(put-)?list",
         "Writes": "put|delete|txn", "Watches": "watch", "Leases and locks": "lease|lock|election",
         "Maintenance": "hash|backup|compact|defragment|start|member-|move", "Others": ""}


def shapes(f):
    cpu, memory = ratios(f, "cpu_ms"), ratios(f, "memory_mib")
    yield "kind of work", "points", "median CPU", "highest CPU", "at", "highest memory"
    for kind, pattern in KINDS.items():
        if its := {name: cpu.pop(name) for name in list(cpu) if re.match(pattern, name)}:
            worst = max(its, key=its.get)
            yield (kind, str(len(its)), rounded(statistics.median(its.values())),
                   rounded(its[worst]), f"`{worst}`", rounded(max(memory.get(n, 0) for n in its)))


FAULTS = {"leader: killed": "Leader killed", "leader: frozen": "Leader frozen",
          "leader: syncs take 400 ms": "Leader's syncs take 400 ms",
          "leader: disk hangs": "Leader's disk hangs", "Go: leader cut off": "Leader cut off",
          "Go: leader throttled": "Leader throttled", "Go: one link cut": "One link cut",
          "Go: one link drops large packets": "One link drops large packets"}


def faults(f):
    yield "fault", "clients", "failed calls", "longest gap, ms", "lost leases"
    for row, label in FAULTS.items():
        clients = "Go" if row.startswith("Go") else "others"
        yield label, clients, *(pair(f, row, figure) for figure in ("failed", "gap_ms", "leases"))


def moves(f: Figures) -> Iterator[tuple[str, ...]]:
    yield "", "pods", "ratio", "encrypted pods", "ratio", "small keys", "ratio"
    for label, job, figure in (("A new member serves, s", "new member", "seconds"),
                               ("Bytes sent to it, per byte of the store", "new member",
                                "sent_by_store"),
                               ("`snapshot save`, s", "snapshot save", "seconds"),
                               ("`snapshot restore`, s", "snapshot restore", "seconds"),
                               ("Its CPU time, s", "snapshot restore", "cpu_s")):
        yield label, *(cell for store in ("pods", "encrypted", "keys")
                       for cell in with_ratio(f, f"{store}: {job}", figure))


def quiet(f):
    def cell(row, figure):
        bare = f.middle(row, figure, "bare")
        return pair(f, row, figure) + (f" ({rounded(bare)})" if bare else "")
    yield "", "512 bytes: requests", "kB", "GB a day", "4 KiB: requests", "kB", "GB a day"
    for label, row in (("Idle control plane, one member", "control-plane 1 {}"),
                       ("The same, each of three members", "control-plane 3 {}"),
                       *((f"{rate} renewals a second", f"renewals 1 {{}} {rate}/s")
                         for rate in (1.5, 5, 50)),
                       ("100 of Kubernetes' writes a second", "mix 1 {} 100/s")):
        yield label, *(cell(row.format(block), figure) for block in (512, 4096)
                       for figure in ("requests_per_write", "kb_per_write", "gb_per_day"))


VOLUME_PLACES = {"P10 1": "500 IOPS, one member", "P10 3": "500 IOPS, three members",
                 "gp3 1": "3,000 IOPS, one member", "gp3 3": "3,000 IOPS, three members"}
VOLUMES_SHOWN = r"^(?!growth|megabytes)\w+ (P10|gp3) \d$|^compaction.*uncached|^quiet gp3.*uncached"
VOLUME_ROWS = [
    ("Median write, ms", "quiet", "p50_ms"),
    ("The same during a compaction", "compaction", "p50_ms"),
    ("p99 of writes, ms", "quiet", "p99_ms"),
    ("The same during a compaction", "compaction", "p99_ms"),
    ("The same, half of the store uncached", "compaction uncached", "p99_ms"),
    ("During a defragmentation", "defrag", "p99_ms"),
    ("During a scrub", "scrub", "p99_ms"),
    ("During a backup", "backup", "p99_ms"),
    ("While a new member gets the store", "learner", "p99_ms"),
    ("Beside a put of 1 MB every 3 s", "large", "p99_ms"),
    ("p99 of events, half of the store uncached, ms", "quiet uncached", "event_p99_ms"),
    ("The same during a compaction", "compaction uncached", "event_p99_ms"),
    ("Duration of the compaction, s", "compaction", "seconds"),
    ("Duration of the defragmentation, s", "defrag", "seconds"),
    ("Device requests per write, of one member", "quiet", "requests_per_write"),
    ("Written per write by one member, kB", "quiet", "kb_per_write"),
    ("Small puts per second, 64 writers", "writers", "rate"),
    ("The same, one writer", "writer", "rate")]


def volumes(f):
    def cell(work, place, figure):
        first, *options = work.split()
        return pair(f, " ".join((first, place, *options)), figure)
    places = [place for place in VOLUME_PLACES if f"compaction {place}" in f.values]
    yield "emulated volumes", *(VOLUME_PLACES[place] for place in places)
    for label, work, figure in VOLUME_ROWS:
        if any(cells := [cell(work, place, figure) for place in places]):
            yield label, *cells


def bystanders(f):
    columns = {"renewal or get, ms": (max, "renew_ms", "get_ms"),
               "put, ms": (max, "put_ms"),
               "event or lock, ms": (max, "event_ms", "prev_kv_event_ms", "lock_ms"),
               "lost leases": (sum, "lost_leases"),
               "failed calls and probes": (sum, "failed_calls", "failed_probes")}

    def cell(row, combine, *figures):
        return " / ".join(rounded(combine(f.middle(row, figure, side) for figure in figures))
                          for side in ("ours", "peer"))
    yield "beside", *columns
    for row in f.values:
        label = re.sub(r" (\w*cached)$", r", \1", row).replace("prev_kv", "`prev_kv`")
        yield label[0].upper() + label[1:], *(cell(row, *how) for how in columns.values())


KEEP_ROWS = ("kubernetes-rate", "kubernetes-large")
TABLES = {
    "volumes": ({"volumes": {"BENCH_ROWS": VOLUMES_SHOWN}}, volumes),
    "quiet": ({"quiet": {"BENCH_ROWS": "^(?!idle|empty)"}}, quiet),
    "small": ({"h2load": {"BENCH_ROWS": "(put|get l) 100x10"},
               "run": {"BENCH_ROWS": "^put 1x1$|flat out|^start", "BENCH_STEADY": "0"}}, small),
    "kubernetes": ({"kubernetes": {"BENCH_ROWS": "^1 member|members$", "BENCH_ROUNDS": "3",
                                   "KUBE_SECONDS": "45"}}, kubernetes),
    "rate": ({"kubernetes-rate": {}}, rate),
    "large": ({"kubernetes-large": {}}, large),
    "shapes": ({"shapes": {}}, shapes),
    "bystanders": ({"bystanders": {}}, bystanders),
    "faults": ({"faults": {"BENCH_ROWS": f"^({'|'.join(FAULTS)})$"}}, faults),
    "moves": ({"moves": {}}, moves),
}
