"""etcd-ctl over TLS, and the reason that each side gives when a connection is refused."""
import os
import select
import socket
import time

from harness import BIN, DEADLINE_S, PATIENCE, Member, expect, expect_in
from ports import free_port
from tls_members import (TlsMember, authority, ctl_complaint, ctl_flags, file_flags, identity,
                         revoked, run)


def date(who):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(who.expires))


def expect_reasons(m, flags, at_client, at_server, endpoint=None):
    complaint = ctl_complaint(endpoint or m.url, *flags)
    for part in at_client:
        expect_in(part, complaint)
    m.wait_for_refusal(at_server)


def a_refused_client_is_explained(folder):
    expired = identity("expired", days=(-9, -2))
    m = TlsMember(folder, f"--client-crl-file={revoked()[2]}")
    for who, at_client, at_server in (
            (None, ["certificate required", "no client certificate"], "didn't provide"),
            (expired, ["expired certificate", date(expired)], f"expired at {date(expired)}"),
            (identity("stranger", by="other"), ["unknown certificate authority", "CN=stranger"],
             'unknown authority: "CN=other"'),
            (revoked()[0], ["revoked certificate"], "revoked by"),
            (identity("server-only", usage="serverAuth"), ["key usage"], "lacks clientAuth")):
        expect_reasons(m.start(), ctl_flags(who), at_client, at_server)
        m.kill()


def a_refused_server_is_explained(folder):
    expired = identity("expired", days=(-9, -2))
    for who, at_client, at_server in (
            (expired, [f"expired at {date(expired)}"], date(expired)),
            (identity("far", names=("a.test", "192.0.2.1")),
             ["x509: certificate is valid for a.test, 192.0.2.1, not 127.0.0.1"],
             "remote error: tls: bad certificate"),
            (identity("127.0.0.1", names=()), ["no subject alternative name"], "bad certificate"),
            (identity("stranger", by="other"), ["unknown authority"], "unknown certificate"),
            (identity("client-only", usage="clientAuth"), ["lacks serverAuth"], "key usage")):
        m = TlsMember(folder, *file_flags(who)).start()
        expect_reasons(m, ctl_flags(identity()), at_client, at_server)
        expect(m.ctl("--insecure-skip-tls-verify", "put", "a", "b"), "OK\n")
        m.kill()


def the_wrong_scheme_is_explained(folder):
    m = TlsMember(folder).start()
    expect_reasons(m, [], ["use https://"], "plain text to a TLS address", m.endpoint)
    m.kill()
    m.add_flags(f"--listen-client-urls=http://{m.endpoint}").start()
    expect_reasons(m, [], ["try http://"], "TLS handshake on a plain-text address")


def the_peer_port_is_explained(folder):
    m = TlsMember(folder)
    m.add_flags(*m.peer_tls_flags()).start()
    complaint = ctl_complaint(f"https://127.0.0.1:{m.peer_port}", *ctl_flags(identity()))
    expect_in("use a client URL", complaint)


def ctl(*arguments, **environment):
    return run([os.path.join(BIN, "etcd-ctl"), f"--command-timeout={DEADLINE_S}s", *arguments],
               env={**os.environ, **environment})


def variables_and_the_system_store_work(folder):
    m = TlsMember(folder).start()
    own = {"ETCDCTL_CERT": identity().cert, "ETCDCTL_KEY": identity().key}
    for trust in ({"ETCDCTL_CACERT": authority().cert}, {"SSL_CERT_FILE": authority().cert}):
        done = ctl(f"--endpoints={m.endpoint}", "put", "a", "b", **own, **trust)
        expect((done.stdout, done.stderr), ("OK\n", ""))
    expect_in("unknown authority", ctl_complaint(m.endpoint, "--insecure-transport=false"))
    expect_in("is healthy", m.ctl("endpoint", "health", "--cluster", check=True))


def a_cluster_shares_one_tls_context(folder: str) -> None:
    """The key is in a pipe, which can be read only once."""
    m, who = TlsMember(folder).start(), identity()
    done = run(["bash", "-c", 'exec "$@" --key <(cat "$0")', who.key, os.path.join(BIN, "etcd-ctl"),
                f"--endpoints={m.url}", *PATIENCE, f"--cacert={authority().cert}",
                f"--cert={who.cert}", "endpoint", "health", "--cluster"])
    expect(done.returncode, 0, done.stderr)


def http_drops_tls(folder):
    m = Member(folder).start()
    done = ctl(f"--endpoints=http://{m.endpoint}", *ctl_flags(identity()), "put", "a", "b")
    expect((done.stdout, done.stderr), ("OK\n", ""))


def bad_files_are_bad_arguments(folder):
    m = Member(folder)  # never started
    other = identity("nameless", names=())
    for flags, message in (([f"--cacert={folder}/no"], f"open {folder}/no: no such file"),
                           ([f"--cacert={other.key}"], "contains no PEM certificate"),
                           ([f"--cert={identity().cert}", f"--key={other.key}"], "does not match")):
        done = ctl(f"--endpoints={m.endpoint}", *flags, "get", "a")
        expect(done.returncode, 128, done.stderr)
        expect_in(message, done.stderr)


def a_password_prefers_an_advertised_https_url(folder):
    """Its http URL is at first a socket of the test, which must get no connection."""
    with socket.create_server(("127.0.0.1", 0)) as clear:
        plain, user = f"http://127.0.0.1:{clear.getsockname()[1]}", "--user=root:secret"
        m = TlsMember(folder)
        m.add_flags(f"--advertise-client-urls={plain},{m.url}").start()
        done = m.ctl(*PATIENCE, user, "endpoint", "status", "--cluster", check=False)
        expect((done.returncode, [line.split(",")[0] for line in done.stdout.splitlines()]),
               (0, [m.url]), done.stderr)
        m.stop()
        m.add_flags(f"--advertise-client-urls={plain}").start()
        for words in (("endpoint", "status"), ("endpoint", "health"), ("defrag",)):
            done = m.ctl(*PATIENCE, user, *words, "--cluster", check=False)
            expect((done.returncode, plain in done.stdout), (0, False), done.stderr)
        expect(select.select([clear], [], [], 0)[0], [])
    m.stop()
    plain = f"http://127.0.0.1:{free_port()}"
    m.add_flags(f"--listen-client-urls={plain},{m.url}", f"--advertise-client-urls={plain}").start()
    for flags in ([], [user, f"--endpoints={plain}"]):
        done = m.ctl(*PATIENCE, *flags, "endpoint", "status", "--cluster", check=False)
        expect((done.returncode, plain in done.stdout), (0, True), done.stderr)


def libssl_is_loaded_on_demand(_):
    needed = run(["readelf", "--dynamic", os.path.join(BIN, "etcd-ctl")]).stdout
    expect_in("libc.so", needed)
    expect("libssl" in needed, False, "add the new function to cmd/etcd-ctl/libssl.c")
    expect("libm.so" in needed, False, "libm slows every start")


def register(tap):
    tap.case("ctl: a refused client is explained on both sides", a_refused_client_is_explained)
    tap.case("ctl: a refused server is explained on both sides", a_refused_server_is_explained)
    tap.case("ctl: the wrong scheme is explained on both sides", the_wrong_scheme_is_explained)
    tap.case("ctl: the peer port is explained", the_peer_port_is_explained)
    tap.case("ctl: variables and the system's CA store work", variables_and_the_system_store_work)
    tap.case("ctl: --cluster shares one TLS context", a_cluster_shares_one_tls_context)
    tap.case("ctl: http:// drops TLS", http_drops_tls)
    tap.case("ctl: a password prefers an advertised https URL",
             a_password_prefers_an_advertised_https_url)
    tap.case("ctl: bad files are bad arguments", bad_files_are_bad_arguments)
    tap.case("ctl: libssl is loaded on demand", libssl_is_loaded_on_demand)
