"""--quota-compaction under the real kube-apiserver in $KUBERNETES, which updates objects steadily.

At QUOTA_SCALE=1, there are 1,000 updates a second of 10,000 objects, and a quota of 2 GiB. History
reaches the threshold after four minutes at every scale, long before kube-apiserver's own compactor
discards anything. QUOTA_MINUTES is the duration. The inputs of the alert rules are read every two
seconds, and their extremes printed; QUOTA_RECORD names a directory for all the readings."""
import base64
import concurrent.futures
import itertools
import json
import os
import threading
import time

import kinds
from background import Background
from cluster import Cluster
from harness import Skip, expect, expect_in
from kit import EXHAUSTED, IN_USE, MIB, QUOTA_COMPACTIONS, SIZE
from kube_apiserver import LEASES, KubeApiServer

SCALE = float(os.environ.get("QUOTA_SCALE", "0.1"))
SECONDS = 60 * float(os.environ.get("QUOTA_MINUTES", "7"))
RATE, OBJECTS, QUOTA = 1000 * SCALE, int(10000 * SCALE), int(2048 * MIB * SCALE)
OBJECT_BYTES, WRITERS, TTL_S, READING_S = 5000, max(16, int(64 * SCALE)), 15, 2
MAPS = "/api/v1/namespaces/default/configmaps"

# Any other value makes a rule of doc/packaging/alerts.yml fire, or shows a defragmentation.
ZERO = ("etcd_server_quota_warning_percent", "etcd_server_quota_reserve_stage",
        "etcd_server_quota_reserve_refused_total", "etcd_debugging_server_alarms",
        "etcd_server_is_isolated", "etcd_server_condition", "etcd_server_data_differs",
        "etcd_server_other_history_peers", "etcd_mvcc_db_damaged", "etcd_server_scrub_wal_damaged",
        "etcd_server_memory_shedding", "etcd_server_memory_refused_total",
        "etcd_server_auto_defrags_total", EXHAUSTED)
LEADER, ELECTIONS = "etcd_server_has_leader", "etcd_server_leader_changes_seen_total"
SHOWN = (SIZE, IN_USE, QUOTA_COMPACTIONS, LEADER, ELECTIONS,
         "etcd_disk_wal_fsync_recent_p99_seconds", "etcd_debugging_mvcc_compact_revision",
         "etcd_debugging_mvcc_current_revision")


def reading(member):
    values = dict.fromkeys(ZERO + SHOWN, 0.0)
    for line in member.http("/metrics")[2].splitlines():
        name = line.split("{")[0].split(" ")[0]
        if name in values:
            values[name] += float(line.split()[-1])
    return values


def config_map(number):
    return {"metadata": {"name": f"object-{number % OBJECTS}"},
            "binaryData": {"data": base64.b64encode(os.urandom(OBJECT_BYTES)).decode()}}


def update(api, numbers, began, failed):
    """Any refusal raises."""
    while not failed.is_set() and (number := next(numbers)) < RATE * SECONDS:
        failed.wait(max(began + number / RATE - time.monotonic(), 0))
        api.send("PUT", f"{MAPS}/object-{number % OBJECTS}", config_map(number))


def run_load(api, members):
    """Returns the readings, and the seconds that all updates took."""
    readings, numbers, failed = [], itertools.count(), threading.Event()
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(lambda n: api.send("POST", MAPS, config_map(n)), range(OBJECTS)))
        began = time.monotonic()
        writers = [pool.submit(update, api, numbers, began, failed) for _ in range(WRITERS)]
        try:
            while True:
                done, running = concurrent.futures.wait(writers, READING_S)
                for writer in done:
                    writer.result()
                api.send("PATCH", f"{LEASES}/node", {"spec": {"leaseTransitions": len(readings)}})
                at_s = round(time.monotonic() - began, 1)
                readings += [{"member": m.name, "at_s": at_s, **reading(m)} for m in members]
                if not running:
                    return readings, at_s
        finally:
            failed.set()


def report(readings, size, took_s):
    print(f"# {size} member(s), quota {QUOTA}: {RATE * SECONDS:.0f} updates in {took_s:.0f} s")
    for name in SHOWN + ZERO:
        print(f"# {name}: {min(r[name] for r in readings):g} to {max(r[name] for r in readings):g}")
    if os.environ.get("QUOTA_RECORD"):
        with open(os.path.join(os.environ["QUOTA_RECORD"], f"steady-{size}.jsonl"), "w") as out:
            out.writelines(json.dumps(r) + "\n" for r in readings)


@kinds.timing
def history_never_fills_the_store(folder, size):
    if not os.environ.get("KUBERNETES"):
        raise Skip("needs KUBERNETES")
    cluster = Cluster(folder, f"--quota-backend-bytes={QUOTA}", size=size,
                      env={"ETCD_QUOTA_COMPACTION": "70", "ETCD_QUOTA_RESERVE": "10"}).start()
    api = KubeApiServer(cluster.members, folder)
    api.send("POST", LEASES, {"metadata": {"name": "node"}})
    lease = cluster[0].ctl("lease", "grant", str(TTL_S)).split()[1]
    Background(folder, cluster.ctl_command("lease", "keep-alive", lease))
    cluster[0].ctl("put", "/leased", "alive", f"--lease={lease}")

    readings, took_s = run_load(api, cluster.members)
    report(readings, size, took_s)
    expect_in("alive", cluster[0].ctl("get", "/leased"))
    expect([name for name in ZERO if any(r[name] for r in readings)], [], "are not 0")
    assert all(r[LEADER] == 1 and r[ELECTIONS] <= 4 for r in readings)
    assert sum(r[QUOTA_COMPACTIONS] for r in readings[-size:]) > 0, "no compaction was needed"
    assert took_s < 1.1 * SECONDS, "this machine cannot keep the rate; lower QUOTA_SCALE"
    cluster.expect_equal_hashes()


def register(tap):
    for size, name in ((1, "one member"), (3, "three members")):
        tap.long_case(f"steady: kube-apiserver's history never fills {name}",
                      history_never_fills_the_store, size)
