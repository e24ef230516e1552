"""Unusual chains that Go accepts, in each of our programs; and the comparison with Go."""
import json
import os

import kinds
from cluster import upstream
from harness import BIN, DEADLINE_S, expect, expect_in, go_build, until
from peers import expect_replication
from pki import CA_EXTENSIONS, Authority, Identity, openssl, read, write
from ports import free_port
from sizes import size
from tls_cluster import SecureCluster
from tls_members import (BUILD, LOOPBACK, Child, TlsMember, authority, client_context,
                         ctl_complaint, ctl_flags, file_flags, identity, run, scratch, served)

HERE = os.path.dirname(os.path.abspath(__file__))
NO_IDS = "authorityKeyIdentifier=none\nsubjectKeyIdentifier=none\n"
LEAF = f"subjectAltName=IP:{LOOPBACK}\n"


def join(path, *files):
    return write(path, b"".join(map(read, files)))


def reissue(ca, by, name, *options):
    """Returns another certificate with the subject and key of `ca`, signed by the CA `by`."""
    path, subject = ca.path(name), f"/CN={os.path.basename(ca.folder)}"
    openssl("req", "-new", "-x509", "-key", ca.own.key, "-subj", subject,
            "-addext", "basicConstraints=critical,CA:TRUE", "-set_serial", "77", "-out", path,
            *(["-CA", by.own.cert, "-CAkey", by.own.key] if by is not ca else []), *options)
    return path


def leaf_of(ca, subject="/O=leaf", extensions=""):
    return ca.sign("leaf", subject, LEAF + extensions, "ecdsa", (-1, 9))


def same_subject(folder):
    root = Authority(folder, "root")
    return root.cert, leaf_of(root, "/CN=root", NO_IDS)


def renewed_root(folder):
    root = Authority(folder, "root")
    leaf = leaf_of(root, extensions="authorityKeyIdentifier=keyid,issuer:always\n")
    return reissue(root, root, "renewed"), leaf


def two_roots_of_one_name(folder):
    old, new = Authority(f"{folder}/old", "root"), Authority(f"{folder}/new", "root")
    return join(f"{folder}/both", old.cert, new.cert), leaf_of(new, extensions=NO_IDS)


def expired_copy_is_trusted(folder):
    root = Authority(folder, "root")
    middle = Authority(folder, "middle", root)
    root.run_ca("-batch", "-notext", "-in", root.path("middle.csr"), "-out", f"{folder}/expired",
                "-extfile", write(f"{folder}/extensions", CA_EXTENSIONS.encode()),
                "-startdate", "20200101000000Z", "-enddate", "20210101000000Z")
    return join(f"{folder}/both", root.cert, f"{folder}/expired"), leaf_of(middle)


def cross_signed_intermediate(folder):
    root = Authority(folder, "root")
    middle = Authority(folder, "middle", root)
    cross, middle.chain = reissue(middle, Authority(folder, "untrusted"), "cross"), b""
    leaf = leaf_of(middle)
    join(leaf.cert, leaf.cert, cross, middle.cert)
    return root.cert, leaf


def common_name_outside_the_constraints(folder):
    root = Authority(folder, "root")
    limited = reissue(root, root, "limited", "-addext", "nameConstraints=permitted;DNS:etcd.test")
    return limited, leaf_of(root, "/CN=some.user")


def sha1_root_after_the_leaf(folder):
    root = Authority(folder, "root")
    leaf = leaf_of(root)
    join(leaf.cert, leaf.cert, reissue(root, Authority(folder, "old"), "cross", "-sha1"))
    return root.cert, leaf


UNUSUAL = (same_subject, renewed_root, two_roots_of_one_name, expired_copy_is_trusted,
           cross_signed_intermediate, common_name_outside_the_constraints, sha1_root_after_the_leaf)


def mutual_member(folder, make, program=None):
    ca, leaf = make(folder)
    m = TlsMember(folder, *file_flags(leaf, ca), program=program)
    m.credentials = ctl_flags(leaf, ca)
    return m.start(), ca, leaf


def server_and_ctl_accept(folder, make, with_upstream=False):
    m = mutual_member(folder, make, upstream() if with_upstream else None)[0]
    expect(m.ctl("put", "a", "b"), "OK\n")


def peers_accept(folder, make):
    ca, leaf = make(folder)
    cluster = SecureCluster(folder, size=2)
    for member in cluster.members:
        member.install(leaf)
        member.credentials = ctl_flags(leaf, write(member.ca, read(ca)))
    expect_replication(cluster.start())


def the_proxy_accepts(folder, make):
    ca, leaf = make(folder)
    m = TlsMember(folder, *file_flags(leaf), mutual=False).start()
    address = f"{LOOPBACK}:{free_port()}"
    Child([os.path.join(BIN, "etcd-server"), "grpc-proxy", "start", f"--endpoints={m.url}",
           f"--listen-addr={address}", f"--data-dir={folder}/proxy", f"--cacert={ca}",
           f"--cert-file={leaf.cert}", f"--key-file={leaf.key}", f"--trusted-ca-file={ca}"])
    put = [os.path.join(BIN, "etcd-ctl"), f"--endpoints=https://{address}", *ctl_flags(leaf, ca),
           f"--command-timeout={DEADLINE_S}s", "put", "a", "b"]
    until(lambda: run(put).stdout == "OK\n", "a put through the proxy")


def a_lookalike_of_the_ca_is_refused_and_explained(folder):
    m = TlsMember(folder).start()
    stranger = leaf_of(Authority(folder, "ca"), "/CN=ca", NO_IDS)
    expect(served(m.port, client_context(stranger)), False)
    m.wait_for_refusal(f'"CN=ca" is in {authority().cert}, but with another')
    # A client's certificate cannot issue further ones.
    client = Authority(folder, "client")
    client.own, client.chain = identity(), read(identity().cert)
    expect(served(m.port, client_context(leaf_of(client, "/CN=root"))), False)
    m.wait_for_refusal("not authorized to sign other certificates")


def a_weak_key_is_refused(folder):
    """The chain is valid, but anybody can factor the key."""
    ca, weak = authority().own, Identity(f"{folder}/crt", f"{folder}/key", 0)
    openssl("req", "-x509", "-newkey", "rsa:768", "-noenc", "-subj", "/CN=weak", "-CA", ca.cert,
            "-CAkey", ca.key, "-keyout", weak.key, "-out", weak.cert)
    m = TlsMember(folder).start()
    context = client_context()
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(weak.cert, weak.key)
    expect(served(m.port, context), False)
    m.wait_for_refusal("unsupported public key: RSA with 768 bits")


def the_system_store_has_plain_file_names(folder):
    m = TlsMember(folder, mutual=False).start()
    os.mkdir(f"{folder}/certs")
    write(f"{folder}/certs/our ca.txt", read(authority().cert))
    os.mkfifo(f"{folder}/certs/pipe")
    done = run([os.path.join(BIN, "etcd-ctl"), f"--endpoints={m.url}", "put", "a", "b",
                f"--command-timeout={DEADLINE_S}s"],
               env={**os.environ, "SSL_CERT_DIR": f"{folder}/none:{folder}/certs"})
    expect((done.stdout, done.stderr), ("OK\n", ""))
    expect_in("is not in the system's CA store", ctl_complaint(m.url))


@kinds.golden
def generated_chains_get_the_verdicts_of_go(_):
    count = int(os.environ.get("CHAINS", size(gate=400, release=2000, search=20000)))
    generator = go_build(os.path.join(HERE, "chains"), os.path.join(scratch(), "chains"))
    child = Child([generator, f"-seed={os.environ.get('SEED', 1)}", f"-count={count}",
                   os.path.join(BUILD, "test/e2e/security/tls/verdicts")],
                  timeout_s=25 * DEADLINE_S)
    *differences, last = child.process.stdout.readlines()
    expect("".join(differences), "", last)
    counts = json.loads(last)
    print(f"# {counts}")
    expect(sum(counts.values()), count)
    expect(min(counts["both accept"], counts["both refuse"]) > count / 4, True, "both are common")


def register(tap):
    for make in UNUSUAL:
        name = make.__name__.replace("_", " ")
        tap.case(f"chains: server and etcd-ctl: {name}", server_and_ctl_accept, make)
        tap.long_case(f"chains: upstream's server: {name}", server_and_ctl_accept, make, True)
        add = tap.case if make is same_subject else tap.long_case
        add(f"chains: peers: {name}", peers_accept, make)
        add(f"chains: proxy: {name}", the_proxy_accepts, make)
    tap.case("chains: a lookalike of the CA", a_lookalike_of_the_ca_is_refused_and_explained)
    tap.case("chains: a weak key is refused", a_weak_key_is_refused)
    tap.case("chains: SSL_CERT_DIR with plain names", the_system_store_has_plain_file_names)
    tap.case("chains: generated ones get Go's verdicts", generated_chains_get_the_verdicts_of_go)
