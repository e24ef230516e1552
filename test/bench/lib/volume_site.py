"""A cluster with mutual TLS in which each member has an emulated volume, new or with an aged store.

Ageing takes minutes, so its images are kept in BENCH_CACHE. They hold the members' URLs, which is
why the ports are fixed, and the benchmark needs a network namespace of its own.
"""
import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import emulated
import ports
from lib import kube
from lib.server import BUILD, CTL, ENV, MIB, OURS, PEER, QUOTA, Fault, Job, tool
from page_cache import drop_store
from tls_cluster import SecureCluster

SCALE = float(ENV("BENCH_SCALE", "1"))
RELEASES = ENV("RELEASES", "")
SIDES = {side: program for side, program in (
    ("ours", OURS), ("peer", PEER), ("release", RELEASES and f"{RELEASES}/etcd-server"))
    if program}
CACHE = Path(ENV("BENCH_CACHE") or f"{BUILD}/aged")
PODS = max(int(10000 * SCALE), 100)
# Between two compactions: Kubernetes' five minutes, at 50 writes a second.
INTERVAL_WRITES, INTERVALS = 3 * PODS // 2, 3
AGEING_RATE = 2000
AGEING_FLAGS = ("--unsafe-no-fsync", "--heartbeat-interval=500", "--election-timeout=5000")
MEGABYTES = int(4096 * max(SCALE, 1))
NEVER_MS = 10**9


def version(program):
    said = subprocess.check_output([program, "--version"], text=True)
    ours = re.search(r"etcd in C: (\S+)", said)
    return f"ours-{ours[1]}" if ours else f"upstream-{said.split()[2]}"


class Site(SecureCluster):
    """`stack` ends the members and the volumes. The volumes have no limits until limit()."""

    def __init__(self, stack, program, size, pods=PODS, aged=None, flags=()):
        self.stack, self.program, self.pods, self.aged = stack, program, pods, aged
        self.volumes, self.profile = [], emulated.UNLIMITED
        folder = stack.enter_context(kube.scratch())
        if aged:
            shutil.copy(aged / "state", folder)
        super().__init__(folder, "--unsafe-no-fsync=false", f"--quota-backend-bytes={QUOTA}",
                         *flags, programs=[program] * size)

    def new_member(self, *flags, program=None):
        member = super().new_member(*flags, program=self.program)
        first = ports.FIRST + 3 * self.made
        member.port, member.peer_port, member.metrics_port = range(first, first + 3)
        if self.aged and (self.aged / member.name).exists():
            image = emulated.Image("ext4", 0)
            with open(self.aged / member.name, "rb") as kept:
                emulated.copy_sparse(kept.fileno(), image.fd)
        else:
            image = emulated.formatted(megabytes=MEGABYTES)
        self.stack.callback(image.file.close)
        self.volumes.append(self.stack.enter_context(
            emulated.Volume(member.folder, self.profile, image)))
        member.data = f"{self.volumes[-1].path}/data"
        return member

    def limit(self, profile):
        self.profile = profile
        for volume in self.volumes:
            volume.limit(profile)

    def numbers(self, member):
        lines = member.http("/metrics", port=member.metrics_port)[2].splitlines()
        return {name: float(value) for name, value in
                (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}

    def ctl_at(self, member, *arguments):
        """Runs etcd-ctl for as long as it takes."""
        done = subprocess.run([CTL, f"--endpoints={member.endpoint}", "--command-timeout=1h",
                               *member.credentials, *arguments], capture_output=True, text=True)
        if done.returncode != 0:
            raise Fault(f"{self.program}: {' '.join(arguments)}: {done.stderr}")
        return done.stdout

    def revision(self, member):
        return json.loads(self.ctl_at(member, "get", "absent", "-w", "json"))["header"]["revision"]

    def job(self, name, **options):
        job = Job([tool(name), *(word for key, value in options.items()
                                 for word in ("--" + key.replace("_", "-"), str(value)))])
        self.stack.callback(job.child.kill)
        return job

    def writes(self, compact_ms=NEVER_MS, **options):
        """Starts Kubernetes' mix or, without a rate, the creation of the pods."""
        return self.job("kube_write", objects=f"{self.folder}/objects", pods=self.pods,
                        state=f"{self.folder}/state", compact_ms=compact_ms,
                        ports=",".join(str(m.port) for m in self.members), **options)

    def write_all(self, **options):
        """Returns the number of writes."""
        result = self.writes(**options).result()
        if result["failed"]:
            raise Fault(f"{self.program} did not take every write: {result}")
        return result["requests"]

    def cache_stores(self, share):
        """Leaves that share of each store in the page cache, in pieces of 1 MiB."""
        for member in self.members:
            drop_store(member)
            with open(f"{member.data}/member/snap/db", "rb", buffering=0) as db:
                os.posix_fadvise(db.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
                for at in range(0, os.fstat(db.fileno()).st_size, int(MIB / share)):
                    os.pread(db.fileno(), MIB, at)


def age(site):
    """As under Kubernetes, each compaction leaves the history of one interval."""
    site.start().write_all()
    leader = site.leader()
    for _ in range(INTERVALS):
        revision, left = site.revision(leader), INTERVAL_WRITES
        while left > 0:  # The load ends early if the members fall behind.
            left -= site.write_all(rate=AGEING_RATE, count=left)
        site.ctl_at(leader, "compaction", "--physical", str(revision))
    for member in site.members:
        member.stop()


def aged(program, size):
    """Returns the directory with the images of aged members, and the state of their clients."""
    kept = CACHE / f"{version(program)}-{size}x{PODS}"
    if kept.exists():
        return kept
    CACHE.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        site, new = Site(stack, program, size, flags=AGEING_FLAGS), tempfile.mkdtemp(dir=CACHE)
        age(site)
        for member, volume in zip(site.members, site.volumes):
            volume.remount()
            with open(f"{new}/{member.name}", "wb") as file:
                emulated.copy_sparse(volume.image.fd, file.fileno())
                os.fsync(file)
        shutil.copy(f"{site.folder}/state", new)
    return Path(new).rename(kept)
