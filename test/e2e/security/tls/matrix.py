"""Good and bad client certificates against each kind of listener, with each kind of client."""
import os
import ssl

from cluster import upstream
from harness import expect, go_build
from tls_members import (LOOPBACK, TlsMember, client_context, curl, identity, authority, revoked,
                         run, scratch, served)

HERE = os.path.dirname(os.path.abspath(__file__))
EVERYWHERE = {"client", "metrics", "peer"}


def certificates():
    """Returns name -> (identity, the listeners that accept it)."""
    leaf, orphan, _ = revoked()
    return {
        "ECDSA in PKCS#8": (identity(), EVERYWHERE),
        "ECDSA in SEC1": (identity("sec1", key="ecdsa-sec1"), EVERYWHERE),
        "RSA in PKCS#1": (identity("pkcs1", key="rsa-pkcs1"), EVERYWHERE),
        "Ed25519": (identity("ed25519", key="ed25519"), EVERYWHERE),
        "with a chain": (identity("chained", by="sub"), EVERYWHERE),
        "without names": (identity("nameless", names=()), EVERYWHERE),
        "any usage": (identity("any", usage="anyExtendedKeyUsage"), EVERYWHERE),
        "for another address": (identity("elsewhere", names=("192.0.2.1",)), {"client"}),
        "none": (None, set()),
        "expired": (identity("expired", days=(-9, -2)), set()),
        "not valid yet": (identity("early", days=(2, 9)), set()),
        "of an unknown CA": (identity("stranger", by="other"), set()),
        "for servers only": (identity("server-only", usage="serverAuth"), set()),
        "revoked": (leaf, set()),
        "of a revoked CA": (orphan, set()),
    }


def python(version):
    return lambda port, path, who: served(port, client_context(who, version=version), path)


def by_curl(port, path, who):
    return curl(who, "--fail", f"https://{LOOPBACK}:{port}{path}").returncode == 0


def s_client(port, path, who):
    own = ["-cert", who.cert, "-cert_chain", who.cert, "-key", who.key] if who else []
    done = run(["openssl", "s_client", "-quiet", "-connect", f"{LOOPBACK}:{port}", *own,
                "-verify_return_error", "-CAfile", authority().cert],
               input=f"GET {path} HTTP/1.0\r\n\r\n")
    return " 200 OK" in done.stdout


def go_program():
    program = os.path.join(scratch(), "probe")
    return program if os.path.exists(program) else go_build(os.path.join(HERE, "go"), program)


def by_go(port, path, who):
    own = ["-cert", who.cert, "-key", who.key] if who else []
    url = f"https://{LOOPBACK}:{port}{path}"
    return run([go_program(), "-ca", authority().cert, *own, url]).returncode == 0


def check_matrix(folder, client, program=None):
    crl = revoked()[2]
    m = TlsMember(folder, f"--client-crl-file={crl}", f"--peer-crl-file={crl}", program=program)
    m.add_flags(*m.peer_tls_flags()).start()
    listeners = {"client": (m.port, "/version"), "metrics": (m.metrics_port, "/livez"),
                 "peer": (m.peer_port, "/version")}
    for name, (who, expected) in certificates().items():
        seen = {kind for kind, (port, path) in listeners.items() if client(port, path, who)}
        expect(seen, expected, f"listeners that accept a certificate: {name}")


def upstream_agrees(folder):
    check_matrix(folder, python(None), upstream())


def server_keys_of_every_kind_work(folder):
    for who in (identity("sec1", key="ecdsa-sec1"), identity("pkcs1", key="rsa-pkcs1"),
                identity("pkcs8", key="rsa"), identity("ed25519", key="ed25519"),
                identity("chained", by="sub")):
        m = TlsMember(folder, f"--cert-file={who.cert}", f"--key-file={who.key}").start()
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            expect(served(m.port, client_context(identity(), version=version)), True, who.cert)
        m.ctl("put", "a", "b")
        m.kill()


def register(tap):
    tap.case("matrix: Python, TLS 1.2", check_matrix, python(ssl.TLSVersion.TLSv1_2))
    tap.case("matrix: Python, TLS 1.3", check_matrix, python(ssl.TLSVersion.TLSv1_3))
    tap.long_case("matrix: curl", check_matrix, by_curl)
    tap.long_case("matrix: openssl s_client", check_matrix, s_client)
    tap.long_case("matrix: Go", check_matrix, by_go)
    tap.long_case("matrix: upstream accepts and refuses the same", upstream_agrees)
    tap.case("matrix: server keys of every kind work", server_keys_of_every_kind_work)
