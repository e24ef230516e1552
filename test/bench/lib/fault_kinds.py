"""The faults of `faults`. Each is a generator: it prepares the cluster, yields, strikes the victim,
and yields again. Whatever follows cleans up."""
import contextlib
import glob
import os
import subprocess
import threading

import namespace
from cluster import EARLY_SNAPSHOTS
from lib.server import MIB, Fault, Job, tool, until

FOREVER_MS = 3600 * 1000
FLAP_EVERY_S, FLAP_S = 2, 0.03


def term(members):
    return max((m.status() or {}).get("raftTerm", 0) for m in members)


def control_file(member):
    """Returns the file with which baddisk delays the member's syncs."""
    return os.path.join(member.folder, "syncs")


def delay_syncs(member, ms, path="/"):
    with open(control_file(member) + ".new", "w") as rule:
        rule.write(f"{ms} {path}")
    os.rename(rule.name, control_file(member))


def begin_puts(member, count, value_bytes, prefix, *options):
    return Job([tool("load"), *f"--op put --inflight 20 --port {member.port} --count {count} "
                f"--keys {count} --value-bytes {value_bytes} --prefix {prefix}".split(), *options])


def put_many(member, count, value_bytes, prefix):
    result = begin_puts(member, count, value_bytes, prefix).result()
    if result["failed"]:
        raise Fault(f"{result['failed']} of {count} puts failed")


def killed(cluster, victim):
    yield
    victim.kill()
    yield


def frozen(cluster, victim):
    yield
    victim.pause()
    yield


def cut_off(cluster, victim):
    yield
    cluster.isolate(victim)
    yield


def flapping(cluster, victim):
    """A proxy before the victim's peer port restarts again and again."""
    over = threading.Event()

    def flap():
        while not over.is_set():
            cluster.network.refuse(victim)
            cluster.network.reset(victim, dialled_by_it=False)
            over.wait(FLAP_S)
            cluster.network.listen(victim)
            over.wait(FLAP_EVERY_S - FLAP_S)
    yield
    thread = threading.Thread(target=flap)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def slow_disk(cluster, victim):
    yield
    delay_syncs(victim, 400)
    yield


def hung_disk(cluster, victim):
    yield
    delay_syncs(victim, FOREVER_MS)
    yield


def hung_store(cluster, victim):
    """Large puts, 13 MB a second, fill the victim's write buffers."""
    yield
    delay_syncs(victim, FOREVER_MS, "/member/snap")
    large = begin_puts(cluster.others(victim)[0], 10**6, 64 * 1024, "large", "--rate", "200")
    try:
        yield
    finally:
        large.kill()


def full_disk(cluster, victim):
    """The victim's directory moves to a small file system, which another program fills."""
    namespace.require()
    leader, kept = cluster.leader(), victim.data + ".kept"
    victim.stop()
    os.rename(victim.data, kept)
    os.mkdir(victim.data)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g,mode=700", "none", victim.data],
                   check=True)
    try:
        subprocess.run(["cp", "-a", kept + "/.", victim.data], check=True)
        victim.start()
        cluster.make_leader(leader)
        yield
        with open(os.path.join(victim.data, "other"), "wb", buffering=0) as other:
            free = os.statvfs(victim.data)
            os.posix_fallocate(other.fileno(), 0, max(free.f_bavail * free.f_frsize - 8 * MIB, 1))
            other.seek(0, os.SEEK_END)
            with contextlib.suppress(OSError):
                while other.write(bytes(4096)):
                    pass
        yield
    finally:
        subprocess.run(["umount", "--lazy", victim.data], check=True)


def frozen_in_transfer(cluster, victim):
    """The leader is frozen as the sender of a snapshot, any other member as its receiver."""
    leader = cluster.leader()
    receiver = cluster.others(leader)[0] if victim is leader else victim

    def received_bytes():
        sizes = [0]
        for path in glob.glob(os.path.join(receiver.data, "member/snap/*")):
            with contextlib.suppress(OSError):
                sizes.append(os.path.getsize(path) if os.path.basename(path) != "db" else 0)
        return max(sizes)
    receiver.kill()
    put_many(leader, 1000, 64 * 1024, "large")
    yield
    receiver.spawn()
    until(lambda: received_bytes() > MIB, "a part of the snapshot", pause_s=0.001)
    victim.pause()
    yield


def all_slow_and_killed(cluster, victim):
    yield
    for member in cluster.members:
        delay_syncs(member, 1200)
    victim.kill()
    yield


ROLES = ("leader", "follower", "learner")
# name, fault, the roles that it strikes, flags of the members
KINDS = [
    ("killed", killed, ROLES, ()),
    ("frozen", frozen, ROLES, ()),
    ("cut off", cut_off, ROLES, ()),
    ("peer port flaps", flapping, ROLES, ()),
    ("syncs take 400 ms", slow_disk, ROLES, ()),
    ("disk hangs", hung_disk, ROLES, ()),
    ("store hangs", hung_store, ROLES, ()),
    ("disk full", full_disk, ROLES, ()),
    ("frozen in a snapshot", frozen_in_transfer, ROLES, EARLY_SNAPSHOTS),
    ("killed, all syncs take 1.2 s", all_slow_and_killed, ROLES[:1], ()),
]
