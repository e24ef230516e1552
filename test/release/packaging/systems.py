"""Other systems than ours: the libraries of Debian unstable, and an arm64 member under qemu."""
import json
import os
import random

from builds import call, product, variable
from cluster import EARLY_SNAPSHOTS, SNAPSHOT_LAG, Cluster
from harness import expect
from machine import Machine
from tarball import MACHINES, emulator, unpack

SNAPSHOTS_RECEIVED = "etcd_network_snapshot_receive_success"


def on_debian_unstable(folder):
    """The unit tests are about the libraries here, so a quick build will do."""
    machine = Machine(folder, "unstable")
    machine.put(product("dist", f"etcd-c-{variable('VERSION')}.tar.gz"))
    machine.install("make libcmocka-dev libjson-c-dev python3 openssl procps xz-utils")
    machine.write("/etc/hosts", "127.0.0.1 localhost\n")
    machine.run("tar -xf etcd-c-*.tar.gz; mv etcd-c-*/ etcd-c; make -C etcd-c deps-build")
    flags = "-Og -g0 -DCMOCKA_DISABLE_DEPRECATION_WARNINGS"  # Debian 12 lacks the newer names
    make = f"make -sC etcd-c -j{os.cpu_count()} CFLAGS='{flags}'"
    for command in (f"{make} all unit",
                    "unset ${!ETCDCTL_*}; "  # the suite passes these timeouts as flags
                    "cd etcd-c; BUILD=$PWD/build/gcc BIN=$PWD/build/gcc/bin PYTHONPATH=test/lib "
                    "CASE='cluster: three members' test/run.py tls=test/e2e/security/tls/run"):
        print("#", machine.run(command).splitlines()[-1], flush=True)


def catch_up_by_snapshot(cluster, member, leader, values):
    """The values have each of the lengths that the store treats differently."""
    cluster.make_leader(leader)
    member.kill()
    for number in range(SNAPSHOT_LAG):
        draw, key = random.Random(len(values)), f"key/{len(values):04}"
        values[key] = json.dumps(draw.choices(range(100), k=(1, 1000, 30000)[number % 3]))
        leader.insist("put", key, input=values[key])
    cluster.start().expect_equal_hashes()
    expect(member.metric(SNAPSHOTS_RECEIVED) > 0, True, f"{member} has received a snapshot")


def arm64_beside_amd64(folder):
    tops = {name: unpack(folder, name) for name in MACHINES}
    cluster, values = Cluster(folder, *EARLY_SNAPSHOTS, "--election-timeout=5000"), {}
    for member, name in zip(cluster.members, ("arm64", "amd64", "amd64")):
        member.wrap, member.program = emulator(name), f"{tops[name]}/etcd"
    arm, amd, _ = cluster.start().members
    catch_up_by_snapshot(cluster, arm, amd, values)
    catch_up_by_snapshot(cluster, amd, arm, values)
    for member, other in ((arm, "amd64"), (amd, "arm64")):
        member.stop()
        utl = (*emulator(other), f"{tops[other]}/etcdutl")
        call(*utl, "check", member.data)
        expect(call(*utl, "get", member.data, "key/", "--prefix").splitlines(),
               [line for pair in values.items() for line in pair], f"{member} with {other}'s tools")
        call(*utl, "defrag", f"--data-dir={member.data}")
        cluster.start().expect_equal_hashes()


def add(tap):
    tap.long_case("systems: the unit tests and three members with TLS pass on Debian unstable",
                  on_debian_unstable)
    tap.long_case("systems: members for arm64 and amd64 share snapshots and tools",
                  arm64_beside_amd64)
