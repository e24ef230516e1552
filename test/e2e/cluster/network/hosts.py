"""Members that know each other by URLs of the test's choice."""
import os
import subprocess

import namespace
from cluster import READY
from harness import BIN, DEADLINE_S, Member, until

PATIENT = (f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s")


def own_address(address):
    """Makes `address` one of the namespace's."""
    namespace.require()
    subprocess.run(["ip", "address", "replace", address, "dev", "lo"], check=True)
    return address


def members(folder, hosts, *flags, scheme="http", listen="0.0.0.0", **options):
    """Returns a member for each host, which is the one of its peer URL."""
    made = []
    for i in range(len(hosts)):
        os.makedirs(f"{folder}/m{i}", exist_ok=True)
        made.append(Member(f"{folder}/m{i}", name=f"m{i}", **options))
    urls = [f"{scheme}://{host}:{m.peer_port}" for m, host in zip(made, hosts, strict=True)]
    cluster = ",".join(f"m{i}={url}" for i, url in enumerate(urls))
    for m, url in zip(made, urls, strict=True):
        m.flags = (f"--initial-cluster={cluster}", f"--initial-advertise-peer-urls={url}",
                   f"--listen-peer-urls={scheme}://{listen}:{m.peer_port}", "--unsafe-no-fsync",
                   *flags)
    return made


def await_cluster(cluster, deadline_s=DEADLINE_S):
    for m in cluster:
        until(lambda m=m: READY in m.log(), f"{m.name} serves", deadline_s)
    until(lambda: cluster[0].ctl("put", "a", "1", check=False).returncode == 0, "a put")


def ctl(endpoint, *arguments, env=None, program=None):
    return subprocess.run([program or f"{BIN}/etcd-ctl", f"--endpoints={endpoint}", *arguments],
                          env={**os.environ, **(env or {})}, capture_output=True, text=True,
                          timeout=2 * DEADLINE_S, check=False)
