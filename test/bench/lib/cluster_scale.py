"""Ten million keys and a store above 8 GiB on three members."""
import os
import time

from lib.figures import line
from lib.server import memory

ROW = "10,000,000 keys"
VALUE_BYTES = 800


def seconds_of(work):
    began = time.monotonic()
    work()
    return time.monotonic() - began


def measure(bench, figures):
    group, keys = bench.group(3), bench.scaled(10000000)
    leader, follower = group.find("leader"), group.find("follower")
    load = leader.load("--op put --conns 10 --inflight 100 --shuffled", keys, keys=keys,
                       value_bytes=VALUE_BYTES)
    seen = {"rate": load["rate"], "store_gib": leader.db_bytes() / 2**30,
            "anon_mib": memory(leader.pid, "RssAnon")}
    follower.end()
    seen["restart_s"] = follower.start()
    backup = os.path.join(group.folder, "backup.db")
    seen["backup_s"] = seconds_of(lambda: follower.ctl("snapshot", "save", backup))
    os.unlink(backup)
    new = group.add_learner()
    seen["catch_up_s"] = seconds_of(lambda: group.catch_up(new, leader.revision()))
    for figure, value in seen.items():
        figures.add(ROW, figure, bench.side, value)


def show(figures):
    for figure in figures.values[ROW]:
        line(figures, ROW, figure)
