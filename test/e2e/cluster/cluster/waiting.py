"""Each waiting call (go/waits.go) meets each mishap, on upstream and here. No client may fare worse
here. The first member leads when the mishap begins."""
import collections
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import harness
import kinds
import pinned
import steady_client
from background import Background
from cluster import Cluster, upstream
from contenders import b64, post
from harness import DEADLINE_S, expect, expect_in, until
from libraries import CLIENTS
from locks import WATCHERS

DOWN_S = 2
STALL_S = 5
PARTITION_S = 7  # upstream has ended the streams that require a leader after 5 s
NO_LEADER = "etcdserver: no leader"
KEY_LEFT = ", and its key is left"


# --- the mishaps; each sleep is the fault itself ---


def killed(cluster):
    cluster[0].kill()
    time.sleep(DOWN_S)
    cluster[0].start()


def stopped(cluster):
    cluster[0].stop()
    time.sleep(DOWN_S)
    cluster[0].start()


def removed(cluster):
    leader = cluster[0]
    until(lambda: cluster[1].ctl("member", "remove", leader.hex_id, check=False).returncode == 0
          or not leader.running, "the removal", pause_s=0.5)
    leader.child.wait(DEADLINE_S)


def paused(indexes, pause_s, cluster):
    for i in indexes:
        cluster[i].pause()
    time.sleep(pause_s)
    for i in indexes:
        cluster[i].resume()


def stalled(index, cluster):
    """Upstream makes its system calls itself, so no preloaded library could delay them."""
    def has_lasted():
        """Our leader must come to refuse calls, which can take longer on a busy machine."""
        post(cluster[2], "kv/put", {"key": b64("load")}, timeout_s=1)
        refuses = index > 0 or member.program != harness.SERVER or "cannot keep up" in member.log()
        return refuses and time.monotonic() >= end

    member = cluster[index]
    command = ["strace", "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e",
               f"inject=fsync,fdatasync:delay_enter={DEADLINE_S}s", "-p", str(member.child.pid)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
        expect_in("attached", tracer.stderr.readline())
        end = time.monotonic() + STALL_S
        try:
            until(has_lasted, "the effect of the stall", pause_s=0.2)
        finally:
            tracer.terminate()


def cut_off(index, cluster):
    cluster.isolate(cluster[index])
    time.sleep(PARTITION_S)
    cluster.heal()


# With `leaderless`, upstream is sure to end some streams that require a leader.
Mishap = collections.namedtuple("Mishap", "name play leaderless", defaults=[False])
GROUPS = {
    "the leader is lost": [Mishap(f"the leader is {play.__name__}", play)
                           for play in (killed, stopped, removed)],
    **{f"{who} are away": [Mishap(f"{who} pause for {s} s", partial(paused, indexes, s), s > 2)
                           for s in (2, 6, 20)]
       for who, indexes in (("m1 and m2", (0, 1)), ("m2 and m3", (1, 2)))},
    "a disk stalls": [Mishap(f"the disk of m{i + 1} stalls", partial(stalled, i)) for i in (0, 1)],
    "a member is cut off": [Mishap(f"m{i + 1} is cut off", partial(cut_off, i), True)
                            for i in (0, 1)],
}


# --- the table ---


class Waiters:
    def __init__(self, cluster):
        self.child = subprocess.Popen([steady_client.program(), cluster.endpoints, "waits"],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                      env=os.environ | {"ETCD_CLIENT_DEBUG": "error"})
        harness.RUNNING.append(self)
        expect(self.child.stdout.readline(), "ready\n")

    def outcomes(self, members):
        return json.loads(self.child.communicate(",".join(m.endpoint for m in members) + "\n")[0])

    def kill(self):
        self.child.kill()
        self.child.wait()
        harness.RUNNING.remove(self)


def harm(outcome):
    """Libraries repeat a call after Unavailable, unless it says that there is no leader."""
    if outcome == "kept":
        return 0
    return 1 if outcome.startswith("Unavailable") and NO_LEADER not in outcome else 2


def column(folder, mishap, program):
    """Returns the outcome of each call. Equal clients share a cell, which has their worst."""
    cluster = Cluster(f"{folder}/{mishap.name}/{'upstream' if program else 'ours'}",
                      programs=[program] * 3, proxied="cut off" in mishap.name).start()
    cluster.make_leader(cluster[0])
    waiters = Waiters(cluster)
    expect(cluster.leader(), cluster[0], "the leader before the mishap")
    mishap.play(cluster)
    cluster.leader()
    outcomes = waiters.outcomes(m for m in cluster.members if m.running)
    cluster.kill()
    return {call.split(" #")[0]: outcomes[call]
            for call in sorted(outcomes, key=lambda call: harm(outcomes[call]))}


def is_worse(mishap, call, ours, theirs):
    must_end = mishap.leaderless and NO_LEADER in theirs and "anywhere" not in call
    if must_end or harm(ours) > harm(theirs):
        return not must_end or ours in ("kept", "stuck")
    return ours.endswith(KEY_LEFT) and not theirs.endswith(KEY_LEFT)


@kinds.timing
def no_call_fares_worse(folder, mishaps):
    programs = (None, upstream())
    steady_client.program()
    with ThreadPoolExecutor(2 * len(mishaps)) as pool:
        columns = [[pool.submit(column, folder, m, p) for p in programs] for m in mishaps]
    worse = []
    for mishap, pair in zip(mishaps, columns, strict=True):
        ours, theirs = (future.result() for future in pair)
        print(f"# {mishap.name}: {len(ours)} cells, in which both keep the call, except:")
        for call in sorted(ours):
            row = f"{call}: {ours[call]} | upstream: {theirs[call]}"
            if (ours[call], theirs[call]) != ("kept", "kept"):
                print(f"#   {row}")
            if is_worse(mishap, call, ours[call], theirs[call]):
                worse.append(f"{mishap.name}: {row}")
    assert not worse, "\n".join(["worse than upstream:", *worse])


def jetcds_standby_takes_over(folder, play):
    """It waits at the first member, which leads."""
    java, cluster = pinned.jetcds_java(), Cluster(folder).start()
    cluster.make_leader(cluster[0])
    for name in ("lock", "election"):
        cluster[0].insist("put", f"{name}/holder", "")
    standby = Background(folder, [*java, f"{CLIENTS}/StandbyJetcd.java", cluster[0].endpoint])
    until(lambda: cluster[0].metric(WATCHERS) == 4, "two waiters", 5 * DEADLINE_S, 0.2)
    play(cluster)
    for name in ("lock", "election"):
        cluster[0].insist("del", f"{name}/holder")
    expect(standby.child.wait(DEADLINE_S), 0)
    expect_in("ok\nok\n", standby.output())


def register(tap):
    for name, play in (("a pause of the others", partial(paused, (1, 2), 6)),
                       ("a stalled disk", partial(stalled, 0))):
        tap.long_case(f"waiting: jetcd's standby takes over after {name}",
                      jetcds_standby_takes_over, play)
    for name, mishaps in GROUPS.items():
        tap.long_case(f"waiting: no call fares worse than on upstream when {name}",
                      no_call_fares_worse, mishaps)
