"""How the cost of requests grows with what a server holds: one CSV a curve, its first column being what grows.

Costs are the server's processor microseconds a request (client and others do not disturb that), times are medians of one
request at a time. `cap` bounds what grows, so that small machines and quick tests can have the first points of each curve.
"""
import os

from lib.server import OURS, Server, cpu_seconds, memory

REQUESTS = 20000
VALUES = (8, 64, 512, 4096, 32768, 262144, 1000000)  # bytes
IN_FLIGHT_MAX = 3000  # with 5,000 entries committed and not applied puts are refused, as by upstream


def cpu_us(result):
    """Of a request, from CPU-s per 100,000."""
    return result["server_cpu"] * 10


def powers(base, least, most, cap):
    n = least
    while n <= min(most, cap):
        yield n
        n *= base


def fresh(folder, name, *flags):
    m = Server(name, OURS, folder, *flags)
    m.start()
    return m


def requests(cap):
    return max(min(REQUESTS, cap), 100)


BIG = "--conns 100 --inflight 10 --shuffled"


def by_keys(folder, cap):
    """Puts, watched puts, gets, ranges, questions whose answer is small, and the start, by the number of keys."""
    m, held = fresh(folder, "keys"), 0
    n = requests(cap)
    for keys in powers(10, 10 ** 4 if cap >= 10 ** 4 else 100, 10 ** 7, cap):
        m.load("--op put --conns 10 --inflight 100 --value-bytes 64", keys - held, first=held, keys=keys)
        held, row = keys, [keys]
        m.end()
        row.append(m.start() * 1000)
        row.append(cpu_seconds(m.pid) * 1000)
        row.append(memory(m.pid, "RssAnon"))
        row.append(cpu_us(m.load(f"--op put --value-bytes 64 {BIG}", n, keys=keys)))
        row.append(cpu_us(m.load(f"--op get {BIG}", n, keys=keys)))
        row.append(cpu_us(m.load(f"--op range --range-keys 100 {BIG}", max(n // 10, 100), keys=keys)))
        for options in ("--count-only", "--limit 10", "--limit 100 --keys-only"):
            row.append(m.load(f"--op range --all {options}", max(n // 20, 100))["p50_us"])
        watchers = m.watchers("--watchers 100 --conns 10 --keys 100", events=n)
        m.load("--op put --value-bytes 64 --conns 10 --inflight 100 --keys 100", n)
        yield row + [cpu_us(watchers.result())]
    m.end()


def by_connections(folder, cap):
    m = fresh(folder, "connections")
    m.load("--op put --conns 10 --inflight 100", 1000, keys=1000)
    for conns in powers(10, 1, 1000, cap):
        n = max(requests(cap), conns * 50)
        each = min(10, max(IN_FLIGHT_MAX // conns, 1))
        put = m.load(f"--op put --inflight {each} --conns {conns} --keys 1000", n)
        get = m.load(f"--op get --inflight {each} --conns {conns} --keys 1000", n)
        yield [conns, cpu_us(put), cpu_us(get), put["rate"], get["rate"], memory(m.pid, "RssAnon")]
    m.end()


def by_watchers(folder, cap):
    """A put beside watchers of other keys; an event that goes to all watchers of one key."""
    n = requests(cap)
    for count in powers(10, 1, 10 ** 5, cap):
        m = fresh(folder, f"watchers-{count}")
        spread = f"--watchers {count} --conns {min(count, 100)} --streams {10 if count >= 1000 else 1}"
        before = memory(m.pid, "RssAnon")
        others = m.watchers(f"{spread} --prefix other --keys {count}")
        grown = memory(m.pid, "RssAnon") - before
        put = m.load("--op put --conns 10 --inflight 10 --keys 1000", n)
        others.finish()
        puts = max(min(10 ** 5 // count, n), 10)
        crowd = m.watchers(f"{spread} --keys 1", events=puts * count)
        m.load("--op put --keys 1", puts)
        seen = crowd.result()
        yield [count, cpu_us(put), cpu_us(seen), seen["p50_us"], seen["p99_us"], grown]
        m.end()


def by_leases(folder, cap):
    m, held = fresh(folder, "leases"), 0
    n = requests(cap)
    for leases in powers(10, 1, 10 ** 6, cap):
        grant = m.load("--op grant --conns 100 --inflight 10 --ttl 100000", leases - held, lease_first=1 + held)
        held = leases
        renewed = m.load("--op keepalive --conns 100 --inflight 10", n, leases=leases)
        put = m.load("--op put --conns 100 --inflight 10 --keys 1000", n, leases=leases)
        yield [leases, cpu_us(grant), cpu_us(renewed), cpu_us(put), memory(m.pid, "RssAnon")]
    m.end()


def by_value(folder, cap):
    m = fresh(folder, "values")
    for size in [s for s in VALUES if s <= cap]:
        n = max(min(requests(cap), (256 << 20) // size), 100)
        keys = min(n, 1000)
        options = f"--conns 10 --inflight 10 --prefix v{size:07d} --keys {keys}"
        put = m.load(f"--op put {options}", n, value_bytes=size)
        get = m.load(f"--op get {options}", n)
        yield [size, cpu_us(put), cpu_us(get), put["rate"] * size / 1e6, get["rate"] * size / 1e6]
    m.end()


def by_io_threads(folder, cap):
    for count in range(1, min(4, cap) + 1):
        m = fresh(folder, f"io-{count}", "--io-threads", str(count))
        n = max(requests(cap) * 5, 1000)
        put = m.load("--op put --conns 100 --inflight 10 --keys 1000", n)
        get = m.load("--op get --conns 100 --inflight 10 --keys 1000", n)
        yield [count, cpu_us(put), cpu_us(get), put["rate"], get["rate"]]
        m.end()


# name, what makes its rows, greatest value that grows, columns; then what is drawn: title, axis of y, columns from the second
CURVES = {
    "keys": (by_keys, "keys", ("keys", "start_ms", "start_cpu_ms", "anon_mib", "put_cpu_us", "get_cpu_us",
                               "range_100_cpu_us", "count_us", "limit_10_us", "keys_only_100_us", "watched_put_cpu_us")),
    "connections": (by_connections, "connections", ("connections", "put_cpu_us", "get_cpu_us", "put_rate", "get_rate",
                                                    "anon_mib")),
    "watchers": (by_watchers, "watchers", ("watchers", "put_beside_cpu_us", "event_cpu_us", "delay_p50_us",
                                           "delay_p99_us", "growth_mib")),
    "leases": (by_leases, "leases", ("leases", "grant_cpu_us", "keepalive_cpu_us", "put_cpu_us", "anon_mib")),
    "values": (by_value, "bytes of a value", ("value_bytes", "put_cpu_us", "get_cpu_us", "put_mb_s", "get_mb_s")),
    "io-threads": (by_io_threads, "--io-threads", ("io_threads", "put_cpu_us", "get_cpu_us", "put_rate", "get_rate")),
}

# file: curve, label of y, columns that are drawn
PLOTS = {
    "keys-cost": ("keys", "processor time of a request, us",
                  ("put_cpu_us", "watched_put_cpu_us", "get_cpu_us", "range_100_cpu_us")),
    "keys-small": ("keys", "time of an answer, us", ("count_us", "limit_10_us", "keys_only_100_us")),
    "keys-start": ("keys", "ms, MiB", ("start_ms", "start_cpu_ms", "anon_mib")),
    "connections": ("connections", "processor time of a request, us", ("put_cpu_us", "get_cpu_us")),
    "watchers": ("watchers", "us", ("put_beside_cpu_us", "event_cpu_us", "delay_p99_us")),
    "leases": ("leases", "processor time of a request, us", ("grant_cpu_us", "keepalive_cpu_us", "put_cpu_us")),
    "values": ("values", "processor time of a request, us", ("put_cpu_us", "get_cpu_us")),
    "io-threads": ("io-threads", "requests a second", ("put_rate", "get_rate")),
}


def write(name, folder, out, cap):
    """Measures a curve into OUT/NAME.csv; gives how many points it has."""
    rows, _, columns = CURVES[name]
    points = 0
    with open(os.path.join(out, f"{name}.csv"), "w") as csv:
        print(*columns, sep=",", file=csv)
        for row in rows(folder, cap):
            print(*(f"{v:.4g}" if isinstance(v, float) else v for v in row), sep=",", file=csv, flush=True)
            points += 1
    return points


def script(plot, out):
    """What gnuplot is told to draw OUT/PLOT.svg from its CSV."""
    curve, label, drawn = PLOTS[plot]
    _, grows, columns = CURVES[curve]
    csv = os.path.join(out, f"{curve}.csv")
    log = "y" if curve == "io-threads" else "xy"
    lines = ", ".join(f"'{csv}' using 1:{columns.index(c) + 1} with linespoints title '{c.replace('_', ' ')}'"
                      for c in drawn)
    ranges = "set yrange [0:*]\n" if log == "y" else f"set logscale {log}\n"
    return (f"set terminal svg size 640,400 font 'sans,12'\nset output '{os.path.join(out, plot)}.svg'\n"
            f"set datafile separator ','\nset key autotitle columnhead outside below\nset grid\n{ranges}"
            f"set xlabel '{grows}'\nset ylabel '{label}'\nplot {lines}\n")
