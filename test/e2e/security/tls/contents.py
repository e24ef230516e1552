"""What certificate, key, CA and CRL files hold is used or reported."""
import base64
import functools
import json
import os

from harness import BIN, Member, expect, expect_in, until
from pki import Authority, Identity, openssl, read, write
from tls_members import (TlsMember, authority, client_context, ctl_flags, file_flags, identity,
                         revoked, run, served)

BOM = b"\xef\xbb\xbf"
UNUSED = "ignoring a part of a TLS file"
REFUSED_BY_SOME = "some clients and peers will refuse this certificate"


def indented(pem):
    return b"".join(b"  " + line for line in pem.splitlines(keepends=True))


def relabel(pem, label):
    return pem.replace(pem.split(b"-----")[1][len(b"BEGIN "):], label)


def one_line(pem):
    first, *body, last = pem.splitlines()
    return b"\n".join([first, b"".join(body), last])


LAYOUTS = {
    "empty lines": lambda pem: pem.replace(b"\n", b"\n\n"),
    "CRLF and trailing blanks": lambda pem: pem.replace(b"\n", b" \t\r\n"),
    "one long line without an end": one_line,
    "a BOM": lambda pem: BOM + pem,
    "commentary": lambda pem: b"Bag Attributes\n  0 caf\xc3\xa9\n0500\n" + pem + b"the end\n\0",
    "headers": lambda pem: pem.replace(b"-----\n", b"-----\nComment: x\n\n", 1),
}


def ctl(m, *flags):
    """Returns the result of a put, with these flags in place of the usual ones."""
    return m.ctl("--command-timeout=60s", *flags, "put", "a", "b", check=False)


def pem_variants_work(folder):
    m, good = TlsMember(folder).start(), identity("sec1", key="ecdsa-sec1")
    cert, ca = read(good.cert), read(authority().cert)
    key = b"-----BEGIN EC PRIV" + read(good.key).split(b"-----BEGIN EC PRIV")[1]
    variants = {name: list(map(change, (cert, key, ca))) for name, change in LAYOUTS.items()}
    variants["labels"] = [cert, relabel(key, b"ECDSA PRIVATE KEY"), relabel(ca, b"ROOT CA")]
    variants["misleading labels"] = [cert, relabel(key, b"PRIVATE KEY"),
                                     relabel(ca, b"TRUSTED CERTIFICATE")]
    for name, contents in variants.items():
        done = ctl(m, *(f"--{flag}={write(f'{folder}/{flag}', content)}"
                        for flag, content in zip(("cert", "key", "cacert"), contents)))
        expect((done.stdout, done.stderr), ("OK\n", ""), name)
    both = write(f"{folder}/both", read(good.key) + cert)
    expect(ctl(m, f"--cert={both}", f"--key={both}").stderr, "")


@functools.cache
def der_of(path):
    return base64.b64decode(b"".join(read(path).splitlines()[1:-1]))


def unused_parts_are_reported(folder):
    other, first = read(authority("other").cert), read(authority().cert)
    stranger = client_context(identity("stranger", by="other"))
    line = first.count(b"\n") + 1
    m = TlsMember(folder).start()
    for part, reason in (
            (indented(other), "indented"),
            (b"# " + other.replace(b"\n", b"\n# "), "commented out"),
            (der_of(authority("other").cert), "DER"),
            (other.decode().encode("utf-16"), "UTF-16"),
            (other.split(b"\n", 1)[1], "without a valid BEGIN line"),
            (base64.b64encode(other), "without a valid BEGIN line"),
            (base64.b64encode(b"\x30\x81\xd0" + bytes(208)), "without a valid BEGIN line"),
            (read(identity().key), '"PRIVATE KEY" has no use')):
        ca = write(f"{folder}/ca", first + part)
        done = ctl(m, f"--cacert={ca}")
        warning = json.loads(done.stderr.splitlines()[0])
        expect((done.stdout, warning["msg"], warning["file"]), ("OK\n", UNUSED, ca))
        expect_in(f"line {line}: ", warning["reason"])
        expect_in(reason, warning["reason"])
    m.kill()
    m.add_flags(f"--trusted-ca-file={write(ca, first + indented(other))}").start()
    expect_in("indented", m.logged(UNUSED)[0]["reason"])
    expect(served(m.port, stranger), False)


def wrong_files_are_recognized(folder):
    good = identity()
    openssl("pkcs12", "-export", "-in", good.cert, "-inkey", good.key, "-passout", "pass:",
            "-out", f"{folder}/p12")
    openssl("crl2pkcs7", "-nocrl", "-certfile", good.cert, "-out", f"{folder}/p7")
    for flag, content, kind in (
            ("cacert", read(good.cert).decode().encode("utf-16"), "it is UTF-16"),
            ("key", read(good.key).decode().encode("utf-16-be"), "it is UTF-16"),
            ("cert", der_of(good.cert), "it is in DER"),
            ("key", der_of(good.key), "it is a private key in DER"),
            ("cert", read(f"{folder}/p12"), "it is a PKCS#12 archive"),
            ("key", read(f"{folder}/p12"), "it is a PKCS#12 archive"),
            ("cacert", read(f"{folder}/p7"), "it is a PKCS#7 bundle"),
            ("cert", read(good.key), "it is a private key"),
            ("key", read(good.cert), "it is a certificate"),
            ("cert", read(authority().path("good.csr")), "it is a certificate request"),
            ("cacert", base64.b64encode(read(good.cert)), "in base64 once more"),
            ("cacert", indented(read(good.cert)), "line 1: its BEGIN or END is indented"),
            ("cert", b"", "it is empty"),
            ("key", b"\n", "it is empty")):
        path = write(f"{folder}/wrong", content)
        done = run([os.path.join(BIN, "etcd-ctl"), f"--endpoints={Member(folder).endpoint}",
                    *ctl_flags(good), f"--{flag}={path}", "get", "a"])
        expect(done.returncode, 128, done.stderr)
        expect_in(f"{path} contains no", done.stderr)
        expect_in(kind, done.stderr)


def with_key(folder, *options):
    ca, who = authority().own, Identity(f"{folder}/crt", f"{folder}/key", 0)
    openssl("req", "-x509", "-newkey", *options, "-noenc", "-subj", "/CN=odd", "-CA", ca.cert,
            "-CAkey", ca.key, "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", who.key,
            "-out", who.cert)
    return TlsMember(folder, *file_flags(who))


def curve(name):
    return ["ec", "-pkeyopt", f"ec_paramgen_curve:{name}"]


def keys_that_nobody_can_use_stop_the_start(folder):
    for options, named in ((curve("secp256k1"), "secp256k1"), (curve("P-224"), "secp224r1"),
                           (curve("brainpoolP256r1"), "brainpoolP256r1"),
                           ([*curve("P-256"), "-pkeyopt", "ec_param_enc:explicit"], "unnamed"),
                           (["rsa:512"], "RSA with 512 bits")):
        status, log = with_key(folder, *options).fails()
        expect(status, 1)
        expect_in("has a key that cannot be used for TLS", log)
        expect_in(named, log)


def keys_that_go_cannot_use_are_a_warning(folder):
    m = with_key(folder, "rsa-pss").start()
    expect_in("RSASSA-PSS", m.logged(REFUSED_BY_SOME)[0]["reason"])
    expect(m.ctl("put", "a", "b"), "OK\n")
    m.kill()
    for options, reason in ((["-sha1"], "SHA1"), (["-set_serial", "-5"], "negative serial number"),
                            (["-addext", "keyUsage=keyEncipherment"], "only with TLS 1.3")):
        m = with_key(folder, *curve("P-256"), *options).start()
        expect_in(reason, m.logged(REFUSED_BY_SOME)[0]["reason"])
        m.kill()


def a_rare_key_works_or_stops_the_start(folder):
    """Some versions of OpenSSL cannot shake hands with Ed448."""
    m = with_key(folder, "ed448").spawn()
    until(lambda: m.child.poll() is not None or m.logged("ready to serve"), "the outcome")
    if m.child.poll() is None:
        expect(m.ctl("put", "a", "b"), "OK\n")
    else:
        expect_in("cannot be used for TLS (ED448", m.log())
    m.kill()


def every_form_of_a_second_crl_applies(folder):
    thief = revoked()[0]
    first, first_der = (read(authority("other").crl(form)) for form in ("PEM", "DER"))
    pem, der = (read(authority().crl(form)) for form in ("PEM", "DER"))
    for name, content in (("indented", first + indented(pem)), ("DER", first + der),
                          ("after a BOM", first + b"\n" + BOM + pem),
                          ("after DER", first_der + pem),
                          ("on the same line", first.rstrip() + pem),
                          ("another label", first + relabel(pem, b"CRL"))):
        m = TlsMember(folder, f"--client-crl-file={write(f'{folder}/crl', content)}").start()
        expect([served(m.port, client_context(who)) for who in (identity(), thief)],
               [True, False], name)
        m.kill()
    for content in (pem.decode().encode("utf-16"), pem.split(b"\n", 1)[1], indented(pem)[:-30]):
        m = TlsMember(folder, f"--client-crl-file={write(f'{folder}/crl', first + content)}")
        expect_in("revocation list number 2 is damaged", m.fails()[1])


def a_ca_does_not_revoke_itself(folder):
    """Each CA counts from the same number, so its first client has the CA's own serial number."""
    root = Authority(folder, "root")
    middle = Authority(folder, "middle", root)
    write(middle.path("serial"), read(root.path("serial.old")))
    first, second = middle.revoke(middle.issue("first")), middle.issue("second")
    alone = second._replace(cert=write(f"{folder}/alone", read(second.cert)[:-len(middle.chain)]))
    crl = write(f"{folder}/crl", read(middle.crl()))
    for ca, who in ((middle.cert, alone), (root.cert, second)):
        m = TlsMember(folder, f"--trusted-ca-file={ca}", f"--client-crl-file={crl}").start()
        expect([served(m.port, client_context(one)) for one in (first, who)], [False, True])
        m.kill()
    root.revoke(middle.own)
    write(crl, read(crl) + read(root.crl()))
    for ca, who in ((middle.cert, alone), (root.cert, second)):
        m = TlsMember(folder, f"--trusted-ca-file={ca}", f"--client-crl-file={crl}").start()
        expect(served(m.port, client_context(who)), False)
        m.kill()


def a_pinned_md5_certificate_gets_a_warning(folder):
    cert, key = f"{folder}/md5.crt", f"{folder}/md5.key"
    openssl("req", "-x509", "-newkey", "rsa:2048", "-noenc", "-md5", "-subj", "/CN=pinned",
            "-keyout", key, "-out", cert)
    m = TlsMember(folder, f"--cert-file={cert}", f"--key-file={key}").start()
    expect_in("md5", m.logged("some clients and peers will refuse")[0]["reason"])


def an_empty_generated_key_is_made_again(folder):
    m = TlsMember(folder, "--cert-file=", "--key-file=", "--auto-tls", mutual=False)
    m.start().kill()
    key = write(f"{m.data}/fixtures/client/key.pem", b"")
    expect(m.start().ctl("--insecure-skip-tls-verify", "put", "a", "b"), "OK\n")
    expect_in(b"PRIVATE KEY", read(key))


def jwt_keys_are_read_alike(folder):
    who = identity()
    key = write(f"{folder}/key", LAYOUTS["empty lines"](relabel(read(who.key), b"KEY")))
    m = TlsMember(folder, f"--auth-token=jwt,sign-method=ES256,priv-key={key},pub-key={who.cert}")
    m.start()
    write(key, b"")
    until(lambda: m.logged("the JWT private key is empty"), "the warning at a reload")
    m.kill()
    expect(m.start().logged("the JWT private key is empty")[0]["file"], key)
    m.kill()
    write(key, der_of(who.key))
    expect_in("it is a private key in DER", m.fails()[1])


def a_jwt_key_that_cannot_sign_is_a_warning(folder):
    """The padding of PS512 does not fit into 1024 bits."""
    openssl("genrsa", "-out", f"{folder}/key", "1024")
    m = TlsMember(folder, f"--auth-token=jwt,sign-method=PS512,priv-key={folder}/key")
    expect_in("use a longer key", m.start().logged("the JWT private key cannot sign")[0]["advice"])


def register(tap):
    for case in (pem_variants_work, unused_parts_are_reported, wrong_files_are_recognized,
                 keys_that_nobody_can_use_stop_the_start, keys_that_go_cannot_use_are_a_warning,
                 a_rare_key_works_or_stops_the_start,
                 every_form_of_a_second_crl_applies, a_ca_does_not_revoke_itself,
                 a_pinned_md5_certificate_gets_a_warning,
                 an_empty_generated_key_is_made_again, jwt_keys_are_read_alike,
                 a_jwt_key_that_cannot_sign_is_a_warning):
        tap.case(f"contents: {case.__name__.replace('_', ' ')}", case)
