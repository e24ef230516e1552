"""Upstream's data directory is converted only if the member can rejoin its cluster."""
import contextlib
import json
import os
import shutil
import socketserver
import ssl
import threading

from cluster import QUICK_ELECTIONS, upstream
from handover import go_on
from harness import BIN, expect, expect_in, tree, until
from peers import expect_replication
from pki import Identity, read, write
from ports import free_port
from tls_cluster import SecureCluster
from tls_members import LOOPBACK, authority, ctl_flags, file_flags, identity, run

CONVERTED = "converted the store from bbolt to LMDB"


def stop_as_upstream(member):
    member.stop()
    run([os.path.join(BIN, "etcd-utl"), "migrate", f"--data-dir={member.data}",
         "--to-storage=bbolt"]).check_returncode()
    return member


def expect_refusal(member, flags, *parts):
    before, usual = tree(member.data), member.peer_flags
    member.peer_flags = usual + flags
    status, log = member.fails()
    member.peer_flags = usual
    expect(status, 1, log)
    for part in parts:
        expect_in(part, log)
    expect(tree(member.data), before, f"the directory after a start with {flags}")


def a_member_that_peers_refuse_keeps_its_directory(folder):
    cluster = SecureCluster(folder, *QUICK_ELECTIONS).start()
    member = stop_as_upstream(cluster[0])
    cluster[1].kill()
    refused = "TLS fails with every peer that can be reached"
    expect_refusal(member, file_flags(identity("stranger", by="other"), prefix="peer-"),
                   refused, f"{cluster[2].peer_port}: remote error: tls: unknown certificate")
    expect_refusal(member, [f"--peer-trusted-ca-file={authority('other').cert}"],
                   refused, "unknown authority")
    expect_refusal(member, ["--auto-compaction-retention=soon"], "soon")
    expect_refusal(member, ["--auth-token=jwt"], "auth")
    member.start()
    expect(len(member.logged(CONVERTED)), 1)
    member.insist("put", "a", "b")


def without_peers_its_own_chain_decides(folder):
    cluster = SecureCluster(folder, *QUICK_ELECTIONS, size=2).start()
    member = stop_as_upstream(cluster[0])
    cluster[1].kill()
    alone = "no peer can be reached"
    for flags, reason in (
            (file_flags(identity("expired", days=(-9, -2)), prefix="peer-"), "it expired at"),
            (file_flags(identity("server-only", usage="serverAuth"), prefix="peer-"), "clientAuth"),
            ([f"--listen-peer-urls=http://{LOOPBACK}:{member.peer_port}"], "--listen-peer-urls")):
        expect_refusal(member, flags, alone, reason)
    cluster.start()
    expect(len(member.logged(CONVERTED)), 1)


def members_may_have_different_cas(folder):
    """Each member trusts only the other one's CA. One moves beside its peer, then both at once."""
    cluster = SecureCluster(folder, *QUICK_ELECTIONS, size=2)
    cluster[0].peer_flags = file_flags(identity(), authority("other").cert, "peer-")
    cluster[1].peer_flags = file_flags(identity("stranger", by="other"), authority().cert, "peer-")
    member = stop_as_upstream(cluster.start()[0]).start()
    expect(len(member.logged("peers with this member's TLS settings would refuse it")), 1)
    expect_replication(cluster)
    for m in cluster.members:
        stop_as_upstream(m)
    before = tree(member.data)
    member.spawn()
    until(lambda: member.logged("waiting for a peer before"), "the wait")
    member.stop()
    expect(tree(member.data), before)
    member.spawn()
    expect_replication(cluster.start())


def another_program_may_end_tls(folder):
    """While its member is stopped, such a proxy closes each connection after the handshake."""
    cluster = SecureCluster(folder, *QUICK_ELECTIONS, size=2).start()
    member = stop_as_upstream(cluster[0])
    cluster[1].kill()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity().cert, identity().key)

    class Proxy(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

        def finish_request(self, request, _):
            with context.wrap_socket(request, server_side=True) as connection:
                connection.recv(1000)

    member.peer_flags += [f"--listen-peer-urls=http://{LOOPBACK}:{free_port()}"]
    with contextlib.ExitStack() as stack:
        for m in cluster.members:
            proxy = stack.enter_context(Proxy((LOOPBACK, m.peer_port), None))
            threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
            stack.callback(proxy.shutdown)
        member.spawn()
        until(lambda: member.logged(CONVERTED) or not member.running, "the conversion")
        expect(len(member.logged(CONVERTED)), 1, member.log())


def a_sole_voter_needs_no_peer_certificate(folder):
    member = SecureCluster(folder, *QUICK_ELECTIONS, size=1).start()[0]
    member.insist("member", "add", "l", "--learner", f"--peer-urls=https://{LOOPBACK}:{free_port()}")
    stop_as_upstream(member)
    member.peer_flags += file_flags(identity("expired", days=(-9, -2)), prefix="peer-")
    expect(len(member.start().logged(CONVERTED)), 1)


def upstream_drops_a_wrong_address(folder):
    cluster = SecureCluster(folder, programs=[upstream()] * 2).start()
    member = cluster[0]
    member.stop()
    member.program = os.path.join(BIN, "etcd-server")
    elsewhere = identity("elsewhere", names=("192.0.2.1",))
    expect_refusal(member, file_flags(elsewhere, prefix="peer-"), "closed the connection after")
    member.program = upstream()
    expect_replication(cluster.start())


def cfssl(folder, name, *arguments):
    """Issues a certificate as the guides do that use one subject for the CA and the members."""
    request = {"CN": "Kubernetes", "key": {"algo": "rsa", "size": 2048},
               "names": [{"C": "US", "O": "Kubernetes"}]}
    done = run(["cfssl", "gencert", *arguments, "-"], input=json.dumps(request), cwd=folder)
    expect(done.returncode, 0, done.stderr)
    made = json.loads(done.stdout)
    return Identity(*(write(f"{folder}/{name}.{part}", made[part].encode())
                      for part in ("cert", "key")), 0)


def upstream_with_cfssl_certificates_moves_to_ours(folder):
    theirs, ca = upstream(), cfssl(folder, "ca", "-initca")

    class CfsslCluster(SecureCluster):
        def new_member(self, *flags, program=None):
            member = super().new_member(*flags, program=program)
            own = cfssl(folder, member.name, f"-ca={ca.cert}", f"-ca-key={ca.key}",
                        f"-hostname={LOOPBACK}")
            member.install(own)
            member.credentials = ctl_flags(own, shutil.copy(ca.cert, member.ca))
            return member

    cluster = CfsslCluster(folder, "--bcrypt-cost=4", programs=[theirs] * 3)
    shown = run(["openssl", "verify", "-CAfile", ca.cert], input=read(cluster[0].own.cert).decode())
    expect_in("self-signed", shown.stderr, "OpenSSL alone mistakes such a certificate")
    expect_replication(cluster.start())
    for member in cluster.members:
        member.stop()
        member.program = os.path.join(BIN, "etcd-server")
        expect(len(member.start().logged(CONVERTED)), 1)
        expect_replication(cluster)
    go_on(cluster, theirs)


def register(tap):
    for add, cases in (
            (tap.case, (a_member_that_peers_refuse_keeps_its_directory,
                        without_peers_its_own_chain_decides,
                        members_may_have_different_cas, another_program_may_end_tls,
                        a_sole_voter_needs_no_peer_certificate)),
            (tap.long_case, (upstream_drops_a_wrong_address,
                             upstream_with_cfssl_certificates_moves_to_ours))):
        for case in cases:
            add(f"conversion: {case.__name__.replace('_', ' ')}", case)
