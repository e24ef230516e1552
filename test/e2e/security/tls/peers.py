"""TLS between members: the check of a peer's address, and whole clusters."""
import concurrent.futures
import os
import shutil
import signal
import threading

from cluster import QUICK_ELECTIONS, upstream
from harness import expect, expect_in, until
from pki import read, write
from tls_cluster import SecureCluster
from tls_members import (LOOPBACK, TlsMember, authority, client_context, connect,
                         ctl_flags, file_flags, get, hosts_env, identity, read_to_end, revoked,
                         served)

KUBEADM_FLAGS = ("--feature-gates=InitialCorruptCheck=true", "--snapshot-count=10000",
                 "--watch-progress-notify-interval=5s")


def named(name):
    return client_context(identity(name.replace("*", "any"), names=(name,)))


def dns_names_must_belong_to_the_address(folder):
    env = hosts_env(folder, f"m1.etcd.ns.test {LOOPBACK}", f"alias.test {LOOPBACK}",
                    "far.test 192.0.2.1")
    m = TlsMember(folder, env=env)
    m.add_flags(*m.peer_tls_flags()).start()
    for name, expected in (("alias.test", True), ("*.etcd.ns.test", True), ("*.ns.test", True),
                           ("far.test", False), ("unknown.test", False), ("*.other.test", False),
                           ("*.m1.etcd.ns.test", False)):
        expect(served(m.peer_port, named(name)), expected, name)
    m.wait_for_refusal('"127.0.0.1" does not match any of DNSNames [far.test]')
    m.kill()
    m.add_flags("--peer-skip-client-san-verification").start()
    expect(served(m.peer_port, named("far.test")), True)


def a_slow_lookup_delays_no_other_peer(folder):
    m = TlsMember(folder, env=hosts_env(folder, "slow.test hang"))
    m.add_flags("--io-threads=1", *m.peer_tls_flags()).start()
    other, slow = client_context(identity()), named("slow.test")

    def attempt():  # fails only if the machine stalls for longer than a handshake may take
        hosts_env(folder, "slow.test hang")
        with connect(m.peer_port, slow) as waiting:
            waiting.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            expect(served(m.peer_port, other), True)
            hosts_env(folder, f"slow.test {LOOPBACK}")
            return b"200 OK" in waiting.recv(100)
    until(attempt, "the waiting peer is served once its name resolves")


def expect_replication(cluster):
    for member in cluster.members:
        member.insist("put", member.name, "v")
    cluster.expect_equal_hashes()


def kubeadm_cluster(folder, programs=(None, None, None)):
    """Starts one member; the others join as learners, by snapshot, and are promoted."""
    cluster = SecureCluster(folder, *KUBEADM_FLAGS, "--snapshot-count=5",
                            "--snapshot-catchup-entries=1", programs=programs[:1]).start()
    for i in range(12):
        cluster[0].insist("put", f"k{i}", input="v" * 100000)
    for program in programs[1:]:
        member = cluster.add(learner=True, program=program).spawn().wait_ready()
        cluster[0].insist("member", "promote", member.hex_id)
    expect_replication(cluster)
    for member in cluster.members:
        for page in ("/livez", "/readyz"):
            until(lambda m=member, p=page: m.http(p, port=m.metrics_port)[0] == 200, page)


def mixed_with_upstream(folder, ours):
    kubeadm_cluster(folder, [None if own else upstream() for own in ours])


def three_members(folder, programs=(None, None, None)):
    cluster = SecureCluster(folder, *KUBEADM_FLAGS, programs=programs).start()
    expect_replication(cluster)
    for member in cluster.members:
        member.stop()


def a_wiped_member_rejoins(folder):
    """With auth, which the server has no credentials for."""
    cluster = SecureCluster(folder, "--auto-rejoin").start()
    cluster[0].insist("user", "add", "root:secret")
    cluster[0].insist("auth", "enable")
    for member in cluster.members:
        member.credentials = [*member.credentials, "--user=root:secret"]
    member, old = cluster[2], cluster[2].id
    member.insist("put", "key", "value")
    member.kill()
    shutil.rmtree(member.data)
    member.spawn().wait_ready().known_id = None
    expect((member.id == old, member.insist("get", "key")), (False, "key\nvalue\n"))
    expect_in("Authentication Status: true", member.insist("auth", "status"))
    expect_replication(cluster)


def a_member_that_waits_to_join_reloads(folder):
    cluster = SecureCluster(folder, "--auto-rejoin", *QUICK_ELECTIONS, size=2)
    late = cluster[1]
    late.install(identity("foreign", by="other"))
    for member in cluster.members:
        member.spawn()
    until(lambda: late.logged("auto-rejoin: waiting"), "it waits for the other member")
    for number in (signal.SIGHUP, signal.SIGUSR1):
        late.child.send_signal(number)
    late.install(identity(late.name))
    late.wait_ready().insist("put", "a", "b")


def peer_auto_tls(folder, with_upstream=False):
    cluster = SecureCluster(folder, programs=[None, upstream() if with_upstream else None])
    for member in cluster.members:
        member.peer_flags = ["--peer-auto-tls"]
    expect_replication(cluster.start())
    expect(os.path.exists(f"{cluster[0].data}/fixtures/peer/cert.pem"), True)


def separate_client_certificates_and_late_names(folder):
    cluster = SecureCluster(folder, size=2, env=hosts_env(folder, "m1.test 127.0.0.2"))
    client = identity("client-only", usage="clientAuth")
    for member in cluster.members:
        server = identity(f"{member}-server", names=("*.test",), usage="serverAuth")
        member.peer_host = f"{member}.test"
        member.peer_flags = [*file_flags(server, member.ca, "peer-"),
                             *file_flags(client, prefix="peer-client-")]
    for member in cluster.members:
        member.spawn()
    until(lambda: "no such host" in cluster[0].log(), "a name does not resolve")
    until(lambda: "127.0.0.2" in cluster[1].log(), "a name resolves to the wrong address")
    hosts_env(folder, f"m1.test {LOOPBACK}", f"m2.test {LOOPBACK}")
    expect_replication(cluster)


def a_revoked_member_is_kept_out_both_ways(folder):
    leaf, _, crl = revoked()
    cluster = SecureCluster(folder)
    outcast = cluster[2]
    outcast.peer_flags = file_flags(leaf, outcast.ca, "peer-")
    for member in cluster.others(outcast):
        member.peer_flags.append(f"--peer-crl-file={crl}")
        member.flags += ("--bootstrap-with-majority",)
    for member in cluster.members:
        member.spawn()
    cluster[0].wait_ready().insist("put", "a", "b")
    cluster[0].wait_for_refusal(f"revoked by {crl}")
    outcast.wait_for_refusal("remote error: tls: revoked certificate")
    expect_in("peer endpoint", outcast.logged("rejected connection")[0]["msg"])
    expect("ready to serve" in outcast.log(), False)


def a_member_with_a_foreign_name_is_told_why(folder):
    cluster = SecureCluster(folder, size=2, env=hosts_env(folder, "far.test 192.0.2.1"))
    stranger = identity("far.test", names=("far.test",))
    cluster[1].peer_flags += file_flags(stranger, prefix="peer-client-")
    for member in cluster.members:
        member.spawn()
    until(lambda: "does not match any of DNSNames [far.test]" in "".join(
        line for line in cluster[1].log().splitlines() if "status 400" in line), "the reason")


class Load:
    """Writes through the JSON gateway on a new connection each time; any failure is an error."""

    def __init__(self, cluster, context):
        self.context, self.done = context, 0
        self.stopping = threading.Event()
        self.pool = concurrent.futures.ThreadPoolExecutor(1)
        self.work = self.pool.submit(self.write, cluster)

    def write(self, cluster):
        body = '{"key":"aw==","value":"dg=="}'
        while not self.stopping.is_set():
            with connect(cluster[self.done % 3].port, self.context) as connection:
                connection.sendall(f"POST /v3/kv/put HTTP/1.0\r\nContent-Length: {len(body)}\r\n"
                                   f"\r\n{body}".encode())
                expect_in(b"200 OK", read_to_end(connection))
            self.done += 1

    def progress(self):
        goal = self.done + 7
        until(lambda: self.work.done() or self.done >= goal, "more writes")

    def finish(self):
        self.stopping.set()
        self.pool.shutdown()
        self.work.result()


def streams_read(cluster) -> int:
    return sum("stream-reader-type" in event for member in cluster.members
               for event in member.logged("established TCP streaming"))


def renew(cluster, member) -> None:
    """Waits until the member's four streams in each direction have been replaced."""
    goal = streams_read(cluster) + 8
    member.install(identity(member.name, by="next"))
    member.reload()
    until(lambda: streams_read(cluster) >= goal, f"new streams of {member}")


def a_refused_certificate_ends_no_stream(folder: str) -> None:
    cluster = SecureCluster(folder).start()
    expect_replication(cluster)
    until(lambda: streams_read(cluster) >= 12, "all streams")
    cluster[0].install(identity(cluster[0].name, by="next"))
    cluster[0].reload()
    until(lambda: cluster[0].logged("failed to open a stream"), "the refusal")
    cluster[1].ctl("put", "k", "v")
    expect([member.logged("lost TCP streaming") for member in cluster.members], [[]] * 3)


def rotate(cluster, load, both):
    """The three steps of doc/security.md."""
    for member in cluster.members:
        write(member.ca, read(both))
        member.reload()
    load.progress()
    for member in cluster.members:
        renew(cluster, member)
    load.context = client_context(identity("client", by="next"), both)
    load.progress()
    for member in cluster.members:
        write(member.ca, read(authority("next").cert))
        member.reload()
    load.progress()


def a_ca_is_rotated_under_load(folder):
    both = write(f"{folder}/both.crt", read(authority().cert) + read(authority("next").cert))
    cluster = SecureCluster(folder, "--election-timeout=3000").start()
    expect_replication(cluster)
    term = cluster.leader().status()["raftTerm"]
    load = Load(cluster, client_context(identity(), both))
    try:
        rotate(cluster, load, both)
    finally:
        load.finish()
    for member in cluster.members:
        member.credentials = ctl_flags(identity("client", by="next"), authority("next").cert)
        expect([served(port, client_context(identity(), both))
                for port in (member.port, member.peer_port)], [False, False], "the old CA")
    expect(cluster.leader().status()["raftTerm"], term)
    follower = cluster.followers()[0]
    follower.kill()  # its peers must now connect with the new certificates
    expect_replication(cluster.start())
    with connect(follower.port, load.context) as connection:
        expect_in("200 OK", get(connection))


def peer_tls_is_turned_on_in_a_running_cluster(folder):
    """The steps of doc/security.md."""
    cluster = SecureCluster(folder)
    for member in cluster.members:
        member.peer_scheme = "http"
    expect_replication(cluster.start())
    for member in cluster.members:
        member.peer_scheme = "https"
        member.insist("member", "update", member.hex_id, f"--peer-urls={member.peer_url}")
        member.stop()
        expect_replication(cluster.start())
    expect(cluster[0].ctl("member", "list").count("http://"), 0)


def register(tap):
    tap.case("peers: DNS names must belong to the address", dns_names_must_belong_to_the_address)
    tap.case("peers: a slow lookup delays no other peer", a_slow_lookup_delays_no_other_peer)
    tap.case("cluster: three members with kubeadm's flags", three_members)
    tap.case("cluster: separate client certificates, and names that resolve late",
             separate_client_certificates_and_late_names)
    tap.case("cluster: a revoked member is kept out", a_revoked_member_is_kept_out_both_ways)
    tap.case("cluster: a member with a foreign name is told why",
             a_member_with_a_foreign_name_is_told_why)
    tap.case("cluster: a member that waits to join reloads its files, and survives SIGHUP",
             a_member_that_waits_to_join_reloads)
    tap.long_case("cluster: --peer-auto-tls", peer_auto_tls)
    tap.long_case("cluster: a wiped member rejoins, with auth", a_wiped_member_rejoins)
    tap.long_case("cluster: learners join as with kubeadm", kubeadm_cluster)
    tap.long_case("cluster: a CA is rotated under load", a_ca_is_rotated_under_load)
    tap.long_case("cluster: a refused certificate ends no stream",
                  a_refused_certificate_ends_no_stream)
    tap.long_case("cluster: TLS is turned on while it runs",
                  peer_tls_is_turned_on_in_a_running_cluster)
    tap.long_case("mixed: we join upstream", mixed_with_upstream, (False, True, True))
    tap.long_case("mixed: upstream joins us", mixed_with_upstream, (True, False, False))
    tap.long_case("mixed: --peer-auto-tls", peer_auto_tls, True)
