"""Many leases that expire together. The simulator checks the pace exactly."""
import time

import kinds
from cluster import Cluster
from harness import until
from kit import flood
from raw import message

COUNT = 40000
UPSTREAM_PER_S = 1000


@kinds.timing
def a_lock_does_not_wait_for_them(folder):
    leader = Cluster(folder).start().leader()
    flood(leader, "/etcdserverpb.Lease/LeaseGrant", message((1, 3)), f"-n{COUNT}",
          "-m500").wait_for(f"{COUNT} done")
    leader.ctl("put", "lock", "1", "--lease", leader.ctl("lease", "grant", "3").split()[1])
    began = time.monotonic()
    until(lambda: not leader.ctl("get", "lock"), "the lock's end", COUNT / UPSTREAM_PER_S / 2, 0.2)
    print(f"# the lock of 3 s lasted {time.monotonic() - began:.1f} s")
    assert leader.metric("etcd_debugging_lease_granted_total") > COUNT


def register(tap):
    tap.long_case("leases: a lock does not wait for 40,000 that expire",
                  a_lock_does_not_wait_for_them)
