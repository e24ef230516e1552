"""Bad files at the start, reloading, and expiry."""
import os
import re
import signal
import ssl

from harness import Member, expect, expect_in, until
from pki import Authority, Identity, openssl, read, write
from tls_members import (LOOPBACK, TlsMember, authority, client_context, connect, file_flags, get,
                         identity, revoked, served)

FAILED = "cannot reload files"


def until_reloaded(condition, about):
    """Each attempt costs handshakes, and a member reads its files only once a second."""
    until(condition, about, pause_s=0.25)


def bad_files_are_named(folder):
    good, other = identity(), identity("nameless", names=())
    truncated = write(f"{folder}/truncated", read(good.cert)[:300])
    cut_crl = write(f"{folder}/cut-crl", read(revoked()[2]) + read(revoked()[2])[:50])
    openssl("pkey", "-in", good.key, "-aes128", "-passout", "pass:x", "-out", f"{folder}/locked")
    for flag, message in (
            (f"--cert-file={folder}/no", f"open {folder}/no: no such file or directory"),
            (f"--cert-file={folder}", f"read {folder}: not a regular file"),
            (f"--cert-file={good.key}", f"{good.key} contains no PEM certificate"),
            (f"--key-file={good.cert}", f"{good.cert} contains no valid PEM private key"),
            (f"--key-file={other.key}", f"{other.key} is not the key of {good.cert}"),
            (f"--key-file={folder}/locked", f"{folder}/locked is encrypted"),
            ("--key-file=", "KeyFile and CertFile must both be present"),
            (f"--trusted-ca-file={truncated}", f"{truncated} contains no usable PEM certificate"),
            (f"--client-crl-file={good.cert}", f"{good.cert} contains no revocation list"),
            (f"--client-crl-file={cut_crl}", f"{cut_crl}: revocation list number 2 is damaged"),
            (f"--peer-client-cert-file={good.cert}", "--peer-client-key-file must both be")):
        m = TlsMember(folder, flag)
        status, log = m.fails()
        expect(status, 1, flag)
        expect_in(message, log)
        expect(os.path.exists(m.data), False, "a data directory was made")


def tls_urls_need_a_certificate(folder):
    for kind, message in (("client", "must be provided for client url"),
                          ("metrics", "must be provided for metrics secure url"),
                          ("peer", "set --peer-cert-file")):
        m = Member(folder)
        m.flags = [f"--listen-{kind}-urls=https://{m.endpoint}"]
        expect_in(message, m.fails()[1])


def presented(m):
    """Returns the CommonName of the member's certificate."""
    with connect(m.port, client_context(identity())) as connection:
        return connection.getpeercert()["subject"][0][0][1]


def a_half_replaced_pair_leaves_the_old_one(folder):
    old, new = identity(), identity("renewed")
    own = Identity(write(f"{folder}/crt", read(old.cert)), write(f"{folder}/key", read(old.key)), 0)
    m = TlsMember(folder, *file_flags(own)).start()
    with connect(m.port, client_context(identity())) as established:
        write(own.cert, read(new.cert))
        until(lambda: m.logged(FAILED), "the mismatch is logged")
        expect_in(f"{own.key} is not the key of {own.cert}", m.logged(FAILED)[0]["error"])
        expect(presented(m), "good")
        with open(own.key, "wb") as in_place:
            in_place.write(read(new.key))
        until_reloaded(lambda: presented(m) == "renewed", "the new certificate is in force")
        expect_in("200 OK", get(established))


def a_bad_file_holds_back_no_other(folder, *bad):
    ca, old, new = Authority(folder, "clients"), identity(), identity("renewed")
    thief, former = ca.revoke(ca.issue("thief")), identity("stranger", by="other")
    cas, crl = read(authority().cert) + read(ca.cert), read(revoked()[2])
    versions = {"cert": (read(old.cert), read(new.cert)), "key": (read(old.key), read(new.key)),
                "trusted-ca": (cas + read(authority("other").cert), cas),
                "client-crl": (crl, crl + read(ca.crl()))}
    m = TlsMember(folder, *(f"--{name}-file={write(f'{folder}/{name}', before)}"
                            for name, (before, _) in versions.items())).start()

    def updated():
        return {"key": presented(m) == "renewed",
                "trusted-ca": not served(m.port, client_context(former)),
                "client-crl": not served(m.port, client_context(thief))}

    for name in bad:
        os.remove(f"{folder}/{name}")
        until(lambda name=name: f"open {folder}/{name}" in m.log(), f"{name} is reported")
    for name in sorted(versions.keys() - bad):
        write(f"{folder}/{name}", versions[name][1])
    until_reloaded(lambda: all(done != (name in bad) for name, done in updated().items()),
                   "only the other files are updated")
    expect([served(m.port, client_context(who)) for who in (old, revoked()[0], None)],
           [True, False, False])
    for name in bad:
        write(f"{folder}/{name}", versions[name][1])
    m.child.send_signal(signal.SIGHUP)
    until_reloaded(lambda: all(updated().values()), "all files are updated")


def damage_is_skipped_unless_it_is_new(folder):
    ours, other = read(authority().cert), read(authority("other").cert)
    cut, stranger = other[:300] + b"\n", client_context(identity("stranger", by="other"))
    ca, chain = write(f"{folder}/ca", cut + ours), write(f"{folder}/c", read(identity().cert) + cut)
    m = TlsMember(folder, f"--trusted-ca-file={ca}", f"--cert-file={chain}").start()
    expect({line["file"] for line in m.logged("ignoring a part of a TLS file")}, {ca, chain})
    expect([served(m.port, who) for who in (client_context(identity()), stranger)], [True, False])
    write(ca, cut + ours + other)
    until_reloaded(lambda: served(m.port, stranger), "the added CA is in force")
    for content, error in ((cut + ours + cut, "number 3 is damaged"), (b"", "it is empty")):
        write(ca, content)
        until(lambda error=error: error in str(m.logged(FAILED)), error)
        expect(served(m.port, stranger), True)


def an_empty_ca_file_trusts_nobody(folder):
    ca = write(f"{folder}/ca", b"")
    m = TlsMember(folder, f"--trusted-ca-file={ca}")
    m.env["SSL_CERT_FILE"] = authority().cert
    expect(m.start().logged("a CA file trusts nobody")[0]["file"], ca)
    expect([served(m.port, client_context(who)) for who in (identity(), None)], [False, False])
    write(ca, read(authority().cert))
    until_reloaded(lambda: served(m.port, client_context(identity())), "the CA is in force")


def a_client_may_present_a_bundle(folder):
    m, own = TlsMember(folder).start(), identity()
    for count, accepted in ((255, True), (256, False)):
        chain = write(f"{folder}/{count}", read(own.cert) + read(authority("other").cert) * count)
        expect(served(m.port, client_context(Identity(chain, own.key, 0))), accepted)


def a_bad_file_is_logged_once(folder):
    ca = write(f"{folder}/ca", read(authority().cert))
    peer_ca = write(f"{folder}/peer-ca", read(authority().cert))
    m = TlsMember(folder, f"--trusted-ca-file={ca}", f"--peer-trusted-ca-file={peer_ca}").start()
    write(ca, b"nonsense")
    until(lambda: len(m.logged(FAILED)) == 2, "the client and metrics listeners complain")
    for count in (1, 2):  # a reload of another file proves that a further poll has happened
        write(peer_ca, read(peer_ca))
        until(lambda count=count: len(m.logged("reloaded files")) == count, "another poll")
    expect(len(m.logged(FAILED)), 2)
    expect(served(m.port, client_context(identity())), True)


def a_swapped_link_replaces_the_ca(folder):
    """As Kubernetes updates a secret: the files are links into a linked directory."""
    for version, name in (("v1", "ca"), ("v2", "other")):
        os.mkdir(f"{folder}/{version}")
        write(f"{folder}/{version}/ca.crt", read(authority(name).cert))
    os.symlink("v1", f"{folder}/..data")
    os.symlink("..data/ca.crt", f"{folder}/ca.crt")
    m = TlsMember(folder, f"--trusted-ca-file={folder}/ca.crt").start()
    old, new = client_context(identity()), client_context(identity("stranger", by="other"))
    expect([served(m.port, old), served(m.port, new)], [True, False])
    os.symlink("v2", f"{folder}/..next")
    os.replace(f"{folder}/..next", f"{folder}/..data")
    until_reloaded(lambda: served(m.port, new), "the new CA is in force")
    expect(served(m.port, old), False)


def resumption_does_not_bypass_a_new_crl(folder):
    ca = authority("revoking")
    who = identity("victim", by="revoking")
    crl = write(f"{folder}/crl", read(ca.crl("PEM")))
    m = TlsMember(folder, f"--trusted-ca-file={ca.cert}", f"--client-crl-file={crl}").start()
    sessions = {}
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context = client_context(who, version=version)
        for _ in range(2):
            with connect(m.port, context, session=sessions.get(context)) as connection:
                expect(connection.session_reused, False)
                expect_in("200 OK", get(connection))
                sessions[context] = connection.session
    ca.revoke(who)
    write(crl, read(ca.crl("PEM")))
    until_reloaded(lambda: not served(m.port, client_context(who)), "the new CRL is in force")
    for context, session in sessions.items():
        try:
            with connect(m.port, context, session=session) as connection:
                response = get(connection)
        except (ssl.SSLError, ConnectionError):
            response = ""
        expect(response, "")


def every_crl_of_a_file_applies(folder):
    """While a CA is replaced, one file holds the lists of both CAs."""
    thief, _, crl = revoked()
    both = write(f"{folder}/crl", read(authority("other").crl()) + read(crl))
    m = TlsMember(folder, f"--client-crl-file={both}").start()
    expect([served(m.port, client_context(who)) for who in (identity(), thief)], [True, False])


def a_crl_does_not_revoke_the_root(folder):
    """A root and the first certificate that it issues often both have the serial number 1."""
    ca = Authority(folder, "root")
    write(ca.path("index"), b"")
    write(ca.path("serial"), read(ca.path("serial.old")))
    first, second = ca.revoke(ca.issue("first")), ca.issue("second")
    m = TlsMember(folder, f"--trusted-ca-file={ca.cert}", f"--client-crl-file={ca.crl()}").start()
    expect([served(m.port, client_context(who)) for who in (first, second)], [False, True])


def client_certificates_need_a_ca(folder):
    m = TlsMember(folder, "--client-cert-auth", mutual=False)
    m.fails()
    expect_in("set --trusted-ca-file", m.log())


def sighup_reloads(folder):
    m = TlsMember(folder).start()
    m.child.send_signal(signal.SIGHUP)
    until(lambda: m.logged("reloaded files"), "unchanged files are loaded again")
    m.kill()
    plain = Member(folder).start()
    plain.child.send_signal(signal.SIGHUP)
    plain.ctl("put", "a", "b")
    expect(plain.stop(), -signal.SIGTERM)


def expiry_is_a_metric_and_a_warning(folder):
    soon, later = identity("soon", days=(-1, 29)), identity("later", days=(-1, 31))
    m = TlsMember(folder, *file_flags(soon), *file_flags(later, prefix="peer-")).start()
    with connect(m.metrics_port, client_context(identity())) as connection:
        lines = get(connection, "/metrics").splitlines()
    name = "etcd_server_tls_certificate_expiry_timestamp_seconds"
    expect(sorted(line for line in lines if line.startswith(name)),
           sorted(f'{name}{{file="{who.cert}",index="0",subject="CN={cn}"}} {who.expires}'
                  for who, cn in ((soon, "soon"), (later, "later"), (authority().own, "ca"))))
    m.stop()
    expect([event["file"] for event in m.logged("certificate expires soon")], [soon.cert])


def clients_expiry_is_a_metric_and_a_finding(folder):
    name = "etcd_server_tls_client_certificate_expiry_timestamp_seconds"
    m = TlsMember(folder).start()

    def reported():
        with connect(m.metrics_port, client_context(identity())) as connection:
            text = get(connection, "/metrics")
        return dict(re.findall(name + r'{listener="client",subject="CN=(\w+)"} (\d+)', text))

    middle = Authority(folder, "middle", authority(), days=(-356, 9))
    old, foreign = authority().issue("app", days=(-360, 5)), identity(by="other")
    for who, accepted in ((old, True), (middle.issue("below"), True), (foreign, False)):
        expect(bool(served(m.port, client_context(who))), accepted)
    expect(reported(), {"app": str(old.expires), "below": str(middle.own.expires)})
    findings = m.ctl("doctor", f"--endpoints=https://{m.endpoint}", check=False).stdout
    expect(sorted(re.findall(r"a client's certificate expires.*CN=(\w+)", findings)),
           ["app", "below"], findings)
    new = authority().issue("app")
    assert served(m.port, client_context(new))
    until(lambda: reported()["app"] == str(new.expires), "the renewed certificate")


def certificates_that_are_renewed_in_time_are_no_finding(folder):
    m = TlsMember(folder)
    m.add_flags(*m.peer_tls_flags()).start()

    def warns_after(port, name, days):
        assert served(port, client_context(authority().issue(name, (LOOPBACK,), days=days)))
        findings = m.ctl("doctor", f"--endpoints={m.url}", check=False).stdout
        expect_in("certificates", findings)
        return "a client's certificate" in findings

    expect([warns_after(m.peer_port, "rotated", (-360, 5)), warns_after(m.port, "daily", (0, 1)),
            warns_after(m.port, "monthly", (-29, 1))], [False, False, True])
    until(lambda: not warns_after(m.port, "monthly", (0, 30)), "the renewed certificate")


def register(tap):
    tap.case("files: certificates that are renewed in time are no finding",
             certificates_that_are_renewed_in_time_are_no_finding)
    tap.case("files: clients' expiry is a metric and a finding",
             clients_expiry_is_a_metric_and_a_finding)
    tap.case("files: a bad file at the start is named", bad_files_are_named)
    tap.case("files: TLS URLs need a certificate", tls_urls_need_a_certificate)
    tap.case("files: a half-replaced pair leaves the old", a_half_replaced_pair_leaves_the_old_one)
    for bad in (("key",), ("client-crl",), ("key", "trusted-ca")):
        tap.case(f"files: a missing {' and '.join(bad)} file holds back no other",
                 a_bad_file_holds_back_no_other, *bad)
    tap.case("files: damage is skipped unless it is new", damage_is_skipped_unless_it_is_new)
    tap.case("files: an empty CA file trusts nobody", an_empty_ca_file_trusts_nobody)
    tap.case("files: a client may present a bundle", a_client_may_present_a_bundle)
    tap.case("files: a bad file is logged once", a_bad_file_is_logged_once)
    tap.case("files: a swapped link replaces the CA", a_swapped_link_replaces_the_ca)
    tap.case("files: resumption does not bypass a new CRL", resumption_does_not_bypass_a_new_crl)
    tap.case("files: every CRL of a file applies", every_crl_of_a_file_applies)
    tap.case("files: a CRL does not revoke the root", a_crl_does_not_revoke_the_root)
    tap.case("files: trusting system CAs is a warning", client_certificates_need_a_ca)
    tap.case("files: SIGHUP reloads", sighup_reloads)
    tap.case("files: expiry is a metric and a warning", expiry_is_a_metric_and_a_warning)
