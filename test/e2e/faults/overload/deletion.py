"""A deletion that does not fit into the cgroup is refused before it is proposed."""
import re
from pathlib import Path

from cluster import Cluster, upstream
from harness import expect, expect_in, until
from kit import MIB
from memory import in_cgroup, resize
from raw import Raw, message, op_delete, op_put, op_txn

KEYS, KEY_BYTES, LEASE = 3000, 1000, 7
REFUSAL = f"deleting {KEYS} keys at once needs 7 MiB, more than the member's cgroup has left"


def a_deletion_that_cannot_fit_is_refused(folder, mixed=False):
    cluster = Cluster(folder, "--unsafe-no-fsync", size=3 if mixed else 1,
                      programs=[None, upstream(), upstream()] if mixed else None)
    m = cluster[0]
    m.wrap = in_cgroup(folder, 2048 * MIB)
    for name in ("memory.stat", "memory/memory.stat"):  # files on tmpfs leave 2 MiB of that
        Path(folder, "groups", name).write_text(f"shmem {2046 * MIB}\ntotal_shmem {2046 * MIB}\n")
    cluster.start()
    revoke = ("/etcdserverpb.Lease/LeaseRevoke", message((1, LEASE)))
    with Raw(m.endpoint) as raw:
        def fill():
            raw.call("/etcdserverpb.Lease/LeaseGrant", message((1, 3600), (2, LEASE)))
            for n in range(0, KEYS, 100):
                puts = [op_put(f"/d/{k:04}".ljust(KEY_BYTES, "k"), "v", (3, LEASE))
                        for k in range(n, n + 100)]
                expect(raw.txn(success=puts).code, 0)

        fill()
        pieces = [op_delete(f"/d/{n:02}", f"/d/{n + 2:02}") for n in range(30)]
        for refused in (raw.delete("/d/", "\0"), raw.txn(success=pieces), raw.call(*revoke),
                        raw.txn(failure=[op_txn(success=[op_delete("/d/", "/e")])])):
            expect(refused.code, 8)
            expect_in(REFUSAL, refused.status[1])
        expect(m.metric("etcd_debugging_mvcc_keys_total"), KEYS)
        expect(raw.delete("/d/00", "/d/04").code, 0, "a piece")

        advice = m.ctl("del", "/d/", "--prefix", check=False).stderr.replace("PREFIX", "/d/")
        lister, deleter = re.search(r"in pieces: etcd-ctl (.*) \| etcd-ctl (.*)", advice).groups()
        m.ctl(*deleter.split(), input=m.ctl(*lister.split()))
        expect(m.ctl("get", "/d/", "--prefix", "--keys-only"), "")

        fill()
        resize(folder, 4096 * MIB)
        until(lambda: raw.call(*revoke).code == 0, "a larger cgroup", pause_s=0.2)
        expect(m.ctl("get", "/d/", "--prefix", "--keys-only"), "")


def register(tap):
    name = "deletion: one that cannot fit is refused"
    tap.case(name, a_deletion_that_cannot_fit_is_refused)
    tap.long_case(f"{name} among upstream", a_deletion_that_cannot_fit_is_refused, True)
