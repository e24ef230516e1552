"""Unusual certificates with which upstream connects."""
import os

from cluster import upstream
from harness import BIN, expect, until
from pki import CA_EXTENSIONS, Authority, read
from process import Process
from tls_members import (LOOPBACK, TlsMember, authority, client_context, ctl_flags, file_flags,
                         hosts_env, identity, run, served)

# certificatePolicies: 1.2.3.4, with a user notice whose text is a PrintableString.
PRINTABLE_NOTICE = "2.5.29.32=DER:301b301906032a03043012301006082b06010505070202300413026869\n"
OURS = f"{BIN}/etcd-ctl"


def put_command(member, *flags, ctl=OURS, host=LOOPBACK):
    return [ctl, "--dial-timeout=1m", "--command-timeout=1m", *ctl_flags(identity()),
            f"--endpoints=https://{host}:{member.port}", *flags, "put", "a", "b"]


def put(member, *flags, ctl):
    done = run(put_command(member, *flags, ctl=ctl))
    return done.stdout or done.stderr


def a_name_with_a_final_dot(folder):
    env = hosts_env(folder, *(f"{name}.test{dot} {LOOPBACK}"
                              for name in ("etcd", "plain") for dot in ("", ".")))
    who = identity("dotted", names=("etcd.test.", "plain.test"))
    m = TlsMember(folder, *file_flags(who)).start()
    for host, text in (("etcd.test.", "OK\n"), ("plain.test.", "OK\n"),
                       ("etcd.test", "valid for etcd.test., plain.test, not etcd.test ")):
        client = Process(folder, host, put_command(m, host=host), env).spawn()
        until(lambda c=client, t=text: t in c.log(), f"{host}: {text}")


def many_names(folder, server=None, ctl=OURS):
    """They exceed the 100 KiB that OpenSSL allows by default."""
    names = [".".join([f"{number:060}"] * 4) for number in range(500)]
    who = identity("many", names=(*names, LOOPBACK))
    m = TlsMember(folder, *file_flags(who), program=server).start()
    expect(put(m, ctl=ctl), "OK\n")


def many_names_of_a_peer(folder):
    m = TlsMember(folder, env=hosts_env(folder, f"last.test {LOOPBACK}"))
    m.add_flags(*m.peer_tls_flags()).start()
    names = [f"*.{number:060}.test" for number in range(500)]
    for last, expected in (("last.test", True), ("*.other.test", False)):
        who = identity(f"many-{expected}", names=(*names, last))
        expect(served(m.peer_port, client_context(who)), expected, last)


def a_policy_notice_of_the_wrong_type(folder, server=None, ctl=OURS):
    ca = Authority(folder, "noticed")
    ca.own = authority().sign("noticed", "/CN=noticed", CA_EXTENSIONS + PRINTABLE_NOTICE, "ecdsa",
                              (-1, 365))
    ca.chain = read(ca.own.cert)
    who = ca.issue("leaf", names=[LOOPBACK])
    # It is a root for the server, and an intermediate for the client.
    m = TlsMember(folder, *file_flags(who, ca.own.cert), program=server).start()
    expect(put(m, *ctl_flags(who), ctl=ctl), "OK\n")


def no_digital_signature_with_tls_12(folder, server=None, ctl=OURS):
    extensions = f"keyUsage=critical,keyEncipherment\nsubjectAltName=IP:{LOOPBACK}\n"
    who = authority().sign("unsigning", "/CN=unsigning", extensions, "ecdsa", (-1, 365))
    m = TlsMember(folder, *file_flags(who), "--tls-max-version=TLS1.2", program=server).start()
    for flags in ((), ("--insecure-skip-tls-verify",)):
        expect(put(m, *ctl_flags(who), *flags, ctl=ctl), "OK\n")


def with_upstream(folder, case):
    for role, program in (("server", upstream("ETCD_PEER")), ("ctl", upstream("ETCDCTL_PEER"))):
        os.mkdir(f"{folder}/{role}")
        case(f"{folder}/{role}", **{role: program})


def register(tap):
    mixed = (many_names, a_policy_notice_of_the_wrong_type, no_digital_signature_with_tls_12)
    for case in (a_name_with_a_final_dot, many_names_of_a_peer, *mixed):
        name = f"odd certificates: {case.__name__.replace('_', ' ')}"
        tap.case(name, case)
        if case in mixed:
            tap.long_case(f"{name}, with upstream on each side", with_upstream, case)
