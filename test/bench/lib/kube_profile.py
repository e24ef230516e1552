"""Where the CPU time of a write goes under Kubernetes' load, without lists, beside the floor.

perf gives each member's shares. The totals come from a run without it, because sampling has a cost.
"""
import collections

from lib import cluster_profile, kube
from lib.server import cpu_seconds

SIZES = (1, 3)
PARTS = {part: names for part, names in cluster_profile.PARTS.items() if "kernel" not in part} | {
    "compression": "libzstd liblz4",
    "kernel: WAL thread": "kernel:wal",
    "kernel: store and workers": "kernel:store kernel:worker",
    "kernel: I/O threads": "kernel:io",
    "kernel: peer thread": "kernel:peer"}


def measure(size, pods, seconds, modules):
    """Returns the microseconds per write of each part, summed over the members."""
    def load():
        return cluster.checked(cluster.interval(seconds))["requests"]
    with kube.scratch() as folder:
        cluster, seen = kube.Cluster("ours", folder, size, pods), collections.Counter()
        members = cluster.group.members
        load()
        before = [cpu_seconds(m.pid) for m in members]
        writes = load()
        totals = [(cpu_seconds(m.pid) - was) * 1e6 / writes for m, was in zip(members, before)]
        recordings = [cluster_profile.record(m, folder) for m in members]
        load()
        for perf, _ in recordings:
            perf.communicate()
        for (_, path), total in zip(recordings, totals):
            for part, share in cluster_profile.shares(path, modules, PARTS).items():
                seen[part] += share * total
    seen["total"], seen["floor"] = sum(totals), kube.floor(size, seconds)["cpu_us"]
    return seen


def show(pods, seconds):
    modules = cluster_profile.modules_by_symbol()
    columns = [measure(size, pods, seconds, modules) for size in SIZES]
    print("\n| CPU per write, us | one member | three members |\n|---|---:|---:|")
    for part in (*PARTS, cluster_profile.REST, "total", "floor"):
        print(f"| {part} | " + " | ".join(f"{seen[part]:.0f}" for seen in columns) + " |")
