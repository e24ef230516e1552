"""TLS towards clients and towards the cluster."""
import os
import shutil
import socket
import ssl
import subprocess

from harness import DEADLINE_S, expect, expect_in, free_ports, until
from pki import Authority, read
from proxied import Proxy, member

HOST = ["127.0.0.1"]


def flags_of(identity, cert="--cert", key="--key"):
    return [f"{cert}={identity.cert}", f"{key}={identity.key}"]


def served_by(identity):
    return flags_of(identity, "--cert-file", "--key-file")


def handshake(proxy, version=ssl.TLSVersion.MAXIMUM_SUPPORTED):
    """Returns the proxy's certificate and the cipher suite."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = version
    with socket.create_connection(("127.0.0.1", proxy.port), DEADLINE_S) as raw:
        with context.wrap_socket(raw) as secured:
            return secured.getpeercert(True), secured.cipher()[0]


def curl(url, *flags):
    return subprocess.run(["curl", "-sS", "--noproxy", "*", *flags, url], capture_output=True,
                          text=True, timeout=DEADLINE_S)


def both_sides_verify_certificates(folder):
    ca, (port, metrics) = Authority(folder, "ca"), free_ports(2)
    server, user = ca.issue("server", HOST), ca.issue("user")
    revoked = ca.revoke(ca.issue("revoked"))
    nameless = ca.sign("nameless", "/O=proxy", "extendedKeyUsage=clientAuth\n", "ecdsa", (-1, 1))
    url = f"https://127.0.0.1:{port}"
    member(folder, *served_by(server), f"--trusted-ca-file={ca.cert}",
           f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
    proxy = Proxy(folder, [f"127.0.0.1:{port}"], *flags_of(nameless), f"--cacert={ca.cert}",
                  *served_by(server), f"--trusted-ca-file={ca.cert}",
                  f"--client-crl-file={ca.crl()}",
                  f"--metrics-addr=https://127.0.0.1:{metrics}").start()
    expect(proxy.ctl(f"--cacert={ca.cert}", *flags_of(user), "put", "k", "v"), "OK\n")
    own = curl(f"https://127.0.0.1:{metrics}/proxy/metrics", "--cacert", ca.cert, "--cert",
               server.cert, "--key", server.key)
    expect_in(f'subject="CN=user"}} {user.expires}\n', own.stdout)
    trust = ["--cacert", ca.cert]
    own = [*trust, "--cert", user.cert, "--key", user.key]
    for version, at in (("--http1.1", proxy.port), ("--http2", proxy.port), ("--http2", metrics)):
        expect_in("etcd_mvcc_put_total 1", curl(f"https://127.0.0.1:{at}/metrics?x", version,
                                                *own).stdout)
    for flags in (trust, [*trust, "--cert", revoked.cert, "--key", revoked.key]):
        expect(curl(f"https://{proxy.endpoint}/proxy/metrics", *flags).returncode != 0, True)

    stranger = f"--cacert={Authority(folder, 'other').cert}"
    distrustful = Proxy(folder, [url], *flags_of(nameless), stranger).start()
    expect_in("certificate", distrustful.wait_for("cannot connect to an endpoint").log())
    careless = Proxy(folder, [url], *flags_of(nameless), stranger, "--insecure-skip-tls-verify")
    expect(careless.start().ctl("get", "k"), "k\nv\n")
    status, last = Proxy(folder, [url], *flags_of(user)).refusal()
    expect(status, 1)
    expect_in("Common Name", last, "clients must not become the user of the proxy's certificate")


def a_generated_certificate_is_kept(folder):
    proxy = Proxy(folder, [member(folder)], "--auto-tls", "--tls-max-version=TLS1.2",
                  "--listen-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384").start()
    path = os.path.join(proxy.data, "fixtures/proxy/cert.pem")
    expected = (ssl.PEM_cert_to_DER_cert(read(path).decode()), "ECDHE-ECDSA-AES256-GCM-SHA384")
    expect(handshake(proxy), expected)
    proxy.stop()
    expect(handshake(proxy.start()), expected)
    expect(proxy.ctl("--insecure-transport=false", "--insecure-skip-tls-verify", "put", "k", "v"),
           "OK\n")


def a_renewed_certificate_is_used(folder):
    ca = Authority(folder, "ca")
    old, new = ca.issue("old", HOST), ca.issue("new", HOST)
    proxy = Proxy(folder, [f"127.0.0.1:{free_ports(1)[0]}"], *served_by(old),
                  "--tls-min-version=TLS1.3").start()
    first = handshake(proxy)[0]
    shutil.copy(new.cert, old.cert)
    shutil.copy(new.key, old.key)
    until(lambda: handshake(proxy)[0] != first, "the new certificate", pause_s=0.1)
    try:
        handshake(proxy, ssl.TLSVersion.TLSv1_2)
    except OSError:
        return
    raise AssertionError("TLS 1.2 was accepted")


SHORT = [both_sides_verify_certificates, a_generated_certificate_is_kept,
         a_renewed_certificate_is_used]
LONG = []
