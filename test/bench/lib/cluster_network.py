"""Three members with a delay between them, and with a follower that is slow or dead."""
import json
import signal
import subprocess

from lib.figures import below, line
from lib.server import tool

ROUND_TRIPS_MS = (1, 30)
WIDE = "--op put --conns 100 --inflight 10"
HANDICAPS = {"a stopped follower": signal.SIGSTOP, "a dead follower": signal.SIGKILL}


def measure_delay(bench, round_trip_ms, figures):
    """The floor of one put is one round trip and one sync. A full window is every request in flight
    completing once per round trip."""
    group, row = bench.group(3, round_trip_ms=round_trip_ms), f"{round_trip_ms} ms round trip"
    sync = json.loads(subprocess.check_output([tool("disk"), group.folder, "200"]))
    leader = group.find("leader")
    single = leader.load("--op put", bench.scaled(2000 // round_trip_ms))
    wide = leader.load(WIDE, bench.scaled(100000))
    for figure, value in (
            ("p50_us", single["p50_us"]),
            ("p50_by_floor", single["p50_us"] / (round_trip_ms * 1000 + sync["p50_us"])),
            ("rate", wide["rate"]), ("rate_by_window", wide["rate"] * round_trip_ms / 1e6)):
        figures.add(row, figure, bench.side, value)


def measure_handicaps(bench, figures):
    group, count = bench.group(3), bench.scaled(100000)
    leader, follower = group.find("leader"), group.find("follower")
    healthy = leader.load(WIDE, count)
    for row, signum in HANDICAPS.items():
        follower.child.send_signal(signum)
        result = leader.load(WIDE, count)
        for figure in ("rate", "p99_us"):
            figures.add(row, f"{figure}_by_healthy", bench.side, result[figure] / healthy[figure])


def measure(bench, figures):
    for round_trip_ms in ROUND_TRIPS_MS:
        measure_delay(bench, round_trip_ms, figures)
    measure_handicaps(bench, figures)


def show(figures):
    for row, its in figures.values.items():
        for figure in its:
            if figure == "p50_by_floor":
                below(figures, row, figure, 1.5)
            else:
                line(figures, row, figure)
