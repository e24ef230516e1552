"""Three plots of clusters, each with one curve per side. A point is the pair (x, y)."""
import collections
import os
import signal
import subprocess

from lib.cluster_rows import fail_over
from lib.server import BUILD, ENV

OUT = ENV("PLOTS_OUT") or os.path.join(BUILD, "plots")
RATES = (500, 1000, 2000, 4000, 6000, 8000, 12000, 16000, 24000, 32000, 48000, 64000, 96000)
WINDOW_MS = 20
STYLES = {"ours": ("ours", "#1f6fb2"), "peer": ("upstream", "#808690"),
          "older": ("upstream, previous release", "#b9bec6")}


def latency_by_load(bench):
    """Raises the offered load until the cluster falls behind it."""
    leader = bench.group(3).find("leader")
    for rate in RATES:
        result = leader.load("--op put --conns 100 --inflight 10", bench.scaled(2 * rate),
                             rate=rate)
        yield result["rate"], result["p99_us"] / 1000
        if result["rate"] < 0.85 * rate:
            return


def cost_by_members(bench):
    for size in (1, 3, 5, 7):
        group, count = bench.group(size), bench.scaled(50000)
        leader, before = group.find("leader"), group.cpu_seconds()
        leader.load("--op put --conns 100 --inflight 10", count)
        yield size, (group.cpu_seconds() - before) * 1e6 / count


def writes_through_failover(bench):
    ends = fail_over(bench.group(3), signal.SIGKILL, bench.scaled(1500), 3 * bench.scale)
    windows = collections.Counter(end // (WINDOW_MS * 10**6) for end in ends)
    for window in range(max(min(windows) + 1, -500 // WINDOW_MS), max(windows)):
        yield window * WINDOW_MS / 1000, windows[window] * 1000 / WINDOW_MS


# file: curve, labels of the axes, settings
PLOTS = {
    "cluster-latency": (latency_by_load, "puts per second", "p99 latency, ms",
                        "set logscale xy; set style data linespoints"),
    "cluster-members": (cost_by_members, "members", "CPU of all members per put, us",
                        "set yrange [0:*]; set xtics 1, 2; set style data linespoints"),
    "cluster-failover": (writes_through_failover, "seconds since the leader was killed",
                         "acknowledged writes per second", "set style data steps"),
}


def measure(bench, figures):
    for name, (curve, *_) in PLOTS.items():
        for point in curve(bench):
            figures.add(name, "points", bench.side, point)


def show(figures):
    os.makedirs(OUT, exist_ok=True)
    for name, (_, x_label, y_label, settings) in PLOTS.items():
        path, sides = os.path.join(OUT, name), figures.values[name]["points"]
        with open(f"{path}.csv", "w") as csv:
            csv.write("\n\n".join(
                f"# {STYLES[side][0]}\n" + "".join(f"{x:.5g},{y:.4g}\n" for x, y in points)
                for side, points in sides.items()))
        curves = ", ".join(f"'{path}.csv' index {index} title '{STYLES[side][0]}' linewidth 2 "
                           f"linecolor '{STYLES[side][1]}'" for index, side in enumerate(sides))
        subprocess.run(["gnuplot"], text=True, check=True, input=(
            f"set terminal svg size 640,400 font 'sans,12' background 'white'\n"
            f"set output '{path}.svg'; set datafile separator ','; set key outside below\n"
            f"set grid; set xlabel '{x_label}'; set ylabel '{y_label}'; {settings}\n"
            f"plot {curves}\n"))
        print(f"{path}.svg")
