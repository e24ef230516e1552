"""--quota-reserve under the real kube-apiserver in $KUBERNETES."""
import base64
import itertools
import json
import os

from cluster import Cluster
from harness import Skip, expect, expect_in, until
from kit import KIB, MIB, NO_SPACE, QUICK, STAGE, await_stage, noise
from kube_apiserver import LEASES, KubeApiServer, Refusal

MAPS = "/api/v1/namespaces/default/configmaps"


class Tenants:
    """An offender that creates ConfigMaps, and a node that renews its Lease before each of them."""

    def __init__(self, api):
        self.api, self.numbers = api, itertools.count(1)
        api.send("POST", LEASES, {"metadata": {"name": "node"}})

    def create(self, size, **metadata):
        """Returns False if there is no space for it."""
        number = next(self.numbers)
        self.api.send("PATCH", f"{LEASES}/node", {"spec": {"leaseTransitions": number}})
        try:
            self.api.send("POST", MAPS, {
                "metadata": {"name": f"junk-{number}", **metadata},
                "binaryData": {"data": base64.b64encode(noise(size)).decode()}})
        except Refusal as refusal:
            expect_in(NO_SPACE, str(refusal))
            return False
        return True


def a_lease_renews_and_writes_return(folder):
    if not os.environ.get("KUBERNETES"):
        raise Skip("needs KUBERNETES")
    cluster = Cluster(folder, f"--quota-backend-bytes={48 * MIB}", "--quota-reserve=10",
                      *QUICK).start()
    api = KubeApiServer(cluster.members, folder, "--etcd-compaction-interval=2s")
    tenants = Tenants(api)
    assert tenants.create(100 * KIB, name="held", finalizers=["example.org/a", "example.org/b"])
    for stage, size in ((1, 500 * KIB), (2, 14 * KIB)):
        until(lambda stage=stage, size=size: not tenants.create(size) and
              all(m.metric(STAGE) >= stage for m in cluster.members), f"stage {stage}", 300)

    assert json.loads(api.send("DELETE", f"{MAPS}/held"))
    for finalizer in ("example.org/a", "example.org/b"):
        api.send("PATCH", f"{MAPS}/held",
                 {"metadata": {"$deleteFromPrimitiveList/finalizers": [finalizer]}})
    expect(cluster[0].ctl("get", "/registry/configmaps/default/held", "--keys-only"), "")
    expect(tenants.create(500 * KIB), False)

    api.send("DELETE", MAPS)
    until(lambda: tenants.create(500 * KIB), "large writes", pause_s=0.5)
    for member in cluster.members:
        await_stage(member, 0)
    expect(cluster[0].ctl("alarm", "list"), "")


def register(tap):
    tap.long_case("kube-apiserver: a Lease renews in the reserve, and writes return",
                  a_lease_renews_and_writes_return)
