"""Real clients beside a member that has stepped aside for good (see leaving.py)."""
import collections
import contextlib
import itertools
import os
import select
import socket
import subprocess
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor

import harness
import pinned
import steady_client
from cluster import Cluster, upstream
from harness import DEADLINE_S, expect, expect_in, until
from leaving import (ASIDE, REASONS, STEADY, await_sending_away, disk_full, files_gone,
                     steady_cluster)
from patroni_node import Patroni, await_true, debians
from ports import free_port
from process import Process, gateway
from steady_client import SteadyClient, applied_twice
from tls_cluster import SecureCluster
from tls_members import authority, identity

CLIENTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "clients")
POLICIES = ("pick_first", "round_robin")


class Balancer:
    """Passes each TCP connection to the next member, and counts them."""

    def __init__(self, *members):
        self.ports, self.count = itertools.cycle(m.port for m in members), 0
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.endpoint = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()
        harness.RUNNING.append(self)

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                near = self.listener.accept()[0]
                self.count += 1
                threading.Thread(target=self.carry, args=(near, next(self.ports)),
                                 daemon=True).start()

    @staticmethod
    def carry(near, port):
        with contextlib.suppress(OSError), near, socket.create_connection(
                ("127.0.0.1", port)) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for source in select.select([near, far], [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    (far if source is near else near).sendall(data)

    def kill(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        harness.RUNNING.remove(self)


def grpcio():
    return [pinned.grpcios_python(), f"{CLIENTS}/use_grpcio.py"]


def jetcd():
    return [*pinned.jetcds_java(), f"{CLIENTS}/UseJetcd.java"]


def outcomes(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=5 * DEADLINE_S)
    expect(done.returncode, 0, done.stdout + done.stderr)
    return done.stdout.splitlines()


def go_outcomes(endpoints, user=""):
    members = [types.SimpleNamespace(endpoint=e) for e in endpoints.split(",")]
    # The calls span more than the 3 s after which an event counts as late.
    report = SteadyClient(members, rate=100, deadline_s=DEADLINE_S, user=user, calls=350).report
    expect((report["LostLeases"], report["LateWatches"]), (0, 0))
    return [call["Error"] or "ok" for call in report["Calls"]]


def expect_served(name, lines):
    """A client with a connection to each member may read from the frozen one now and then."""
    seen = collections.Counter(lines)
    print(f"# {name}: {dict(seen)}", flush=True)
    failed = len(lines) - seen["ok"] - seen["stale"]
    expect((failed <= len(lines) / 100, seen["stale"] <= len(lines) / 20), (True, True), name)


def with_all_endpoints(name, cluster, run):
    """The member that has stepped aside comes first."""
    counter, began = Balancer(cluster[0]), time.monotonic()
    expect_served(name, run(",".join(m.endpoint for m in (counter, *cluster[1:]))))
    channels = 2 if name.startswith("Go") else 1
    took_s = time.monotonic() - began
    print(f"# {counter.count} connections in {took_s:.1f} s")
    expect(counter.count <= channels * (1 + 3 * took_s), True, "reconnections")


@contextlib.contextmanager
def beside(reason, cluster):
    with reason(cluster):
        await_sending_away(cluster[0])
        cluster[1].insist("put", "fresh", "v")
        yield cluster
        await_sending_away(cluster[0])
        expect(applied_twice(cluster[1]), 0)


def a_library_moves(folder, reason, library, policies):
    command = library()
    with beside(reason, steady_cluster(folder)) as cluster:
        for policy in policies:
            with_all_endpoints(policy, cluster, lambda to, p=policy: outcomes(*command, to, p))
        balanced = outcomes(*command, Balancer(*cluster).endpoint, "pick_first")
        expect_served("behind a balancer", balanced)


def gos_client_moves(folder, reason):
    steady_client.program()
    with beside(reason, steady_cluster(folder)) as cluster:
        with_all_endpoints("Go", cluster, go_outcomes)
        expect_served("behind a balancer", go_outcomes(Balancer(*cluster).endpoint))


def etcdctl_moves(folder, reason):
    program = upstream("ETCDCTL_PEER")

    def etcdctl(endpoint, *words):
        command = [program, f"--endpoints={endpoint}", *harness.PATIENCE, *words]
        done = subprocess.run(command, capture_output=True, text=True)
        return "ok" if done.returncode == 0 else done.stderr.splitlines()[-1]
    with beside(reason, steady_cluster(folder)) as cluster:
        through = gateway(folder, f"--endpoints={cluster.endpoints}").endpoint
        commands = [("put", f"steady/{n}", "v") for n in range(9)]
        commands += [("get", "fresh"), ("member", "list"), ("lease", "grant", "60")] * 2
        expect_served("through a gateway", [etcdctl(through, *words) for words in commands])
        with ThreadPoolExecutor() as pool:
            alone = cluster[0].endpoint
            for error in pool.map(lambda words: etcdctl(alone, *words), commands[8:10]):
                expect_in(ASIDE[1], error, "at its only endpoint")


def the_proxy_moves(folder):
    with beside(files_gone, steady_cluster(folder)) as cluster:
        port = free_port()
        Process(folder, "proxy", [f"{harness.BIN}/etcd-server", "grpc-proxy", "start",
                                  f"--endpoints={Balancer(*cluster).endpoint}",
                                  f"--listen-addr=127.0.0.1:{port}"]).start("started gRPC proxy")
        expect_served("behind a balancer", go_outcomes(f"127.0.0.1:{port}"))


def clients_with_a_password_move(folder):
    command, cluster, root = jetcd(), steady_cluster(folder).start(), "--user=root:root"
    cluster.make_leader(cluster[1])
    for words in ("user add root:root", "user grant-role root root", "auth enable"):
        cluster[1].insist(*words.split())
    cluster[0].insist(root, "get", "a")
    os.rename(f"{cluster[0].data}/member", f"{folder}/away")
    await_sending_away(cluster[0])
    cluster[1].insist(root, "put", "fresh", "v")
    with_all_endpoints("jetcd", cluster, lambda to: outcomes(*command, to, "default", "root"))
    with_all_endpoints("Go", cluster, lambda to: go_outcomes(to, "root"))


def grpcio_moves_with_tls(folder):
    command, who = grpcio(), identity()
    cluster = SecureCluster(folder, *STEADY)
    aside, files = cluster[0], (authority().cert, who.cert, who.key)
    with files_gone(cluster):
        cluster[1].insist("put", "fresh", "v")
        for policy in POLICIES:
            with_all_endpoints(policy, cluster,
                               lambda to, p=policy: outcomes(*command, to, p, *files))
        done = subprocess.run(["curl", "-sS", "--http2", "--cacert", files[0], "--cert", who.cert,
                               "--key", who.key, "-d", '{"key":"YQ=="}',
                               f"https://{aside.endpoint}/v3/kv/put"],
                              capture_output=True, text=True)
        expect((done.returncode != 0, done.stdout), (True, ""), "JSON over HTTP/2 gets no response")


def patroni_fails_over(folder, debians_version):
    """Both nodes use the member that then steps aside, since it is the only one at their start."""
    os.chmod(folder, 0o755)
    root = debians(folder, *(["patroni", "python3-etcd"] if debians_version else []))
    programs = f"{root}/usr/bin" if debians_version else pinned.patroni(folder)
    cluster, nodes = Cluster(folder), []
    with disk_full(cluster, lambda: nodes.extend(start_patroni(cluster, root, programs))):
        await_sending_away(cluster[0])
        primary, replica = nodes
        seen = time.time()
        await_true(lambda: primary.status()["dcs_last_seen"] > seen + 2, "the primary goes on")
        primary.kill()
        began = time.monotonic()
        try:
            until(lambda: replica.sql("insert into t values (2)") == "", "a failover", pause_s=0.5)
        except AssertionError as error:
            raise AssertionError(replica.log()[-6000:]) from error
        print(f"# the failover took {time.monotonic() - began:.0f} s")
        replica.kill()


def start_patroni(cluster, root, programs):
    only_first = types.SimpleNamespace(endpoints=cluster[0].endpoint)
    nodes = [Patroni(cluster.folder, root, programs, name, only_first) for name in ("pg1", "pg2")]
    await_true(lambda: any(n.sql("create table t as select 1") == "" for n in nodes), "a primary")
    nodes.sort(key=lambda n: n.sql("select pg_is_in_recovery()") != "f")
    await_true(lambda: nodes[1].sql("select count(*) from t") == "1", "a replica")
    return nodes


def register(tap):
    for reason in REASONS:
        name = f"libraries: {reason.__name__}"
        tap.long_case(f"{name}: grpcio", a_library_moves, reason, grpcio, POLICIES)
        tap.long_case(f"{name}: jetcd", a_library_moves, reason, jetcd, ["default"])
        tap.long_case(f"{name}: Go's client", gos_client_moves, reason)
        tap.long_case(f"{name}: etcdctl", etcdctl_moves, reason)
    tap.long_case("libraries: our proxy behind a balancer", the_proxy_moves)
    tap.long_case("libraries: with a password", clients_with_a_password_move)
    tap.long_case("libraries: with TLS", grpcio_moves_with_tls)
    tap.long_case("libraries: Patroni 4.0.5 fails over", patroni_fails_over, False)
    tap.long_case("libraries: Debian's Patroni fails over", patroni_fails_over, True)
