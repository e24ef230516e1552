"""--discovery-srv, against dnsmasq. Queries cannot leave the suite's network namespace."""
import os
import select
import socket
from unittest import mock

from backend import Backend, reached
from cluster import QUICK_ELECTIONS, READY, upstream
from resolver import DOMAIN, configure, name_server
from harness import DEADLINE_S, SERVER, Member, expect, expect_in, until
from members import Seeker, expect_one_cluster
from pki import Authority
from ports import free_port
from process import Process, gateway, run

BY_DNS = f"--discovery-srv={DOMAIN}"
PATIENT = ("--command-timeout=60s", "--dial-timeout=60s")


def record(service, host, port, priority=0, weight=0, domain=DOMAIN):
    return f"--srv-host=_{service}._tcp.{domain},{host}.{DOMAIN},{port},{priority},{weight}"


def secure_member(folder, ca, name, names):
    """Returns the https port of a new member whose certificate has `names`."""
    own, port = ca.issue(name, names), free_port()
    os.mkdir(f"{folder}/{name}")
    Member(f"{folder}/{name}", f"--listen-client-urls=https://127.0.0.1:{port}",
           f"--cert-file={own.cert}", f"--key-file={own.key}").start()
    return port


# --- members --------------------------------------------------------------------------------------

def seekers(folder, scheme, *flags, programs=(None, None, None)):
    members = [Seeker(folder, f"m{i}", BY_DNS, *flags, program=p) for i, p in enumerate(programs)]
    for m in members:
        m.flags += (f"--listen-peer-urls={scheme}://127.0.0.1:{m.peer_port}",
                    f"--initial-advertise-peer-urls={scheme}://{m.name}.{DOMAIN}:{m.peer_port}")
    return members


def three_members(folder, programs=(None, None, None)):
    members = seekers(folder, "http", programs=programs)
    dns = name_server(folder, *(record("etcd-server", m.name, m.peer_port) for m in members),
                      record("etcd-server", "gone", free_port()))
    expect_one_cluster([m.spawn() for m in members])
    expect_in(f"lookup gone.{DOMAIN}: no such host", members[0].log())
    dns.kill()
    name_server(folder)
    members[0].kill()
    expect_one_cluster([members[0].spawn(), *members[1:]])


def a_search_domain_fails(folder, program=None):
    """The name server refuses every domain but its own."""
    for name, domain in (("m0", DOMAIN), ("m1", "short")):
        m = Seeker(folder, name, f"--discovery-srv={domain}", program=program)
        m.flags += (f"--initial-advertise-peer-urls=http://m0.{DOMAIN}:{m.peer_port}",)
        full = DOMAIN if domain == DOMAIN else f"{domain}.{DOMAIN}"
        dns = name_server(folder, record("etcd-server", "m0", m.peer_port, domain=full))
        configure(f"nameserver 127.0.0.1\nsearch refused.test {DOMAIN}\noptions ndots:5\n")
        m.start().kill()
        dns.kill()


def rejoining_seekers(folder):
    members = seekers(folder, "http", *QUICK_ELECTIONS)
    name_server(folder, *(record("etcd-server", m.name, m.peer_port) for m in members))
    return members


def slow_founder(folder):
    """The others have a leader before it asks again; their own queries count as answers."""
    slow, *others = members = rejoining_seekers(folder)
    slow.flags += ("--election-timeout=20000",)
    for m in members:
        m.flags += ("--auto-rejoin",)
    with socket.create_server(("127.0.0.1", others[0].peer_port)) as listener:
        listener.settimeout(DEADLINE_S)
        slow.spawn()
        unanswered = listener.accept()[0]
    with unanswered:
        for m in [m.spawn() for m in others]:
            m.await_log(READY)
    expect_one_cluster(members)
    expect_in("bootstrapping the cluster", slow.log())


def late_founder(folder):
    """The others list it under a number until it has started."""
    late, *others = rejoining_seekers(folder)
    for m in others:
        m.flags += ("--bootstrap-with-majority",)
    for m in [m.spawn() for m in others]:
        m.await_log(READY)
    for m in (*others, late):
        m.flags += ("--auto-rejoin",)
    for m in others:
        m.kill()
        m.spawn()
    expect_one_cluster([*others, late.spawn()])


def nobody_to_ask(folder):
    m = Seeker(folder, "m", BY_DNS, "--auto-rejoin", "--initial-cluster-state=existing")
    name_server(folder, record("etcd-server", "m0", m.peer_port), record("etcd-server", "gone", 1))
    m.expect_refusal("discovery has found no other member")


def with_tls_and_a_name(folder):
    ca = Authority(folder, "ca")
    own = ca.issue("peer", [f"*.{DOMAIN}", "127.0.0.1"])
    members = seekers(folder, "https", "--discovery-srv-name=blue", f"--peer-cert-file={own.cert}",
                      f"--peer-key-file={own.key}", f"--peer-trusted-ca-file={ca.cert}",
                      programs=(None, None))
    name_server(folder, *(record("etcd-server-ssl-blue", m.name, m.peer_port) for m in members),
                record("etcd-server-ssl", "m2", free_port()))
    expect_one_cluster([m.spawn() for m in members])


def system_ca_needs_the_domain(folder):
    ca = Authority(folder, "ca")
    own = ca.issue("peer", [DOMAIN])
    members = seekers(folder, "https", f"--peer-cert-file={own.cert}",
                      f"--peer-key-file={own.key}", programs=(None, None))
    name_server(folder, *(record("etcd-server-ssl", m.name, m.peer_port) for m in members))
    for m in members:
        m.env = {"SSL_CERT_FILE": ca.cert}
    expect_one_cluster([m.spawn() for m in members])


def member_refusals(folder):
    m = Seeker(folder, "m", BY_DNS)
    own = record("etcd-server", "m0", m.peer_port)
    for records, message in (
            ([], f"lookup _etcd-server._tcp.{DOMAIN}: no such host"),
            ([f"--srv-host=_etcd-server._tcp.{DOMAIN}"], "no such host"),
            ([record("etcd-server", "m0", free_port())], "cannot find local etcd member"),
            ([record("etcd-server-ssl", "m0", m.peer_port)], "its scheme differs"),
            ([own, record("etcd-server", "gone", 1)], "1 of the 2 SRV records do not exist"),
            ([own, f"--srv-host=_etcd-server._tcp.{DOMAIN},refused.test,1"], "all SRV targets")):
        dns = name_server(folder, *records)
        m.expect_refusal(message)
        dns.kill()
    m.expect_refusal("Could not contact DNS servers")


# --- etcd-ctl -------------------------------------------------------------------------------------

def ctl_finds_endpoints(folder):
    m = Member(folder).start()
    name_server(folder, record("etcd-client", "m0", m.port),
                record("etcd-client-blue", "m1", m.port),
                record("etcd-client", "m2", m.port, domain=f"short.{DOMAIN}"),
                record("etcd-client", "m1", m.port, domain="lab.invalid"))
    for flags, host in (([BY_DNS], "m0"), ([BY_DNS, "--discovery-srv-name=blue"], "m1"),
                        (["-d", "short"], "m2"), (["-d", "lab.invalid"], "m1")):
        done = run("etcd-ctl", *flags, *PATIENT, "endpoint", "health")
        expect_in(f"http://{host}.{DOMAIN}.:{m.port} is healthy", done.stdout + done.stderr)
    done = run("etcd-ctl", BY_DNS, "--discovery-srv-name=red", "get", "a")
    expect(done.returncode, 1)
    expect_in(f"Error: dns lookup errors: lookup _etcd-client-ssl-red._tcp.{DOMAIN}: no such host "
              f"and lookup _etcd-client-red._tcp.{DOMAIN}: no such host", done.stderr)


def ctl_distrusts_dns(folder):
    ca = Authority(folder, "ca")
    name_server(folder, record("etcd-client-good", "m0", 1),
                record("etcd-client-ssl-good", "m0", secure_member(folder, ca, "a", [DOMAIN])),
                record("etcd-client-ssl", "m1", secure_member(folder, ca, "b", [f"m1.{DOMAIN}"])))
    flags = (BY_DNS, f"--cacert={ca.cert}", "put", "a", "1")
    done = run("etcd-ctl", *flags, *PATIENT, "--insecure-discovery=false",
               "--discovery-srv-name=good")
    expect((done.stdout, done.stderr),
           ("OK\n", f'ignoring discovered insecure endpoint "http://m0.{DOMAIN}.:1"\n'))
    done = run("etcd-ctl", *flags, "--dial-timeout=1ms", "--user=a:b", "--discovery-srv-name=good")
    expect_in("ignoring discovered insecure endpoint", done.stderr, "a password keeps TLS")
    expect(run("etcd-ctl", *flags, *PATIENT).stdout, "OK\n", "the host's own name is enough")
    strict = (*flags, "--insecure-discovery=false", "--command-timeout=300ms")
    until(lambda: f"not {DOMAIN}" in run("etcd-ctl", *strict).stderr, "a refused certificate")


def many_records(folder):
    """The response is too large for UDP."""
    a = Backend("a").start()
    others = [record("etcd-client", "m1", 1 + i, priority=9) for i in range(127)]
    name_server(folder, *others, record("etcd-client", "m0", a.port),
                *(record("etcd-client-more", "m1", 1 + i) for i in range(129)))
    g = gateway(folder, BY_DNS, "--insecure-discovery")
    expect((reached(g.port), g.log().count(f"m1.{DOMAIN}")), ("a", 127))
    expect_in("too many SRV records",
              run("etcd-ctl", BY_DNS, "--discovery-srv-name=more", "get", "a").stderr)


# --- the gateway and proxy ------------------------------------------------------------------------

def priorities_and_weights(folder):
    a, b, c = (Backend(name).start() for name in "abc")
    name_server(folder, record("etcd-client", "m0", a.port, 1, 60000),
                record("etcd-client", "m1", b.port, 1, 1), record("etcd-client", "m2", c.port, 2))
    g = gateway(folder, BY_DNS, "--insecure-discovery")
    names = reached(g.port, 20)
    expect((names.count("a") > 15, "c" in names), (True, False), names)
    a.stop()
    expect(reached(g.port, 3), "bbb")
    b.stop()
    expect(reached(g.port, 3), "ccc")


def gateway_checks_endpoints(folder):
    ca, other = Authority(folder, "ca"), Authority(folder, "other")
    plain = Backend("p").start()
    good = [secure_member(folder, ca, "a", [DOMAIN]),
            secure_member(folder, ca, "b", [f"m0.{DOMAIN}"])]
    bad = [secure_member(folder, ca, "c", ["elsewhere.test"]),
           secure_member(folder, other, "d", [DOMAIN])]
    name_server(folder, *(record("etcd-client-ssl", "m0", p) for p in (*good, *bad, free_port())),
                record("etcd-client", "m0", plain.port), record("etcd-client-x", "m0", plain.port))
    for flags, ports in (([f"--trusted-ca-file={ca.cert}"], good), ([], good + bad)):
        listed = ",".join(f'"m0.{DOMAIN}.:{port}"' for port in sorted(ports))
        expect_in(f'"endpoints":[{listed}]', gateway(folder, BY_DNS, *flags).log())
    fallback = Backend("f").start()
    g = gateway(folder, BY_DNS, "--discovery-srv-name=x", f"--endpoints={fallback.address}")
    expect(reached(g.port), "f")
    expect_in("pass --insecure-discovery", g.log())
    for flags, message in (([BY_DNS, "--discovery-srv-name=none"], "dns lookup errors"),
                           ([f"--endpoints=gone.{DOMAIN}:1"], "failed to resolve endpoint host")):
        done = run("etcd-server", "gateway", "start", f"--listen-addr=127.0.0.1:{free_port()}",
                   *flags)
        expect(done.returncode, 1)
        expect_in(message, done.stdout + done.stderr)


def proxy_finds_endpoints(folder):
    m, port = Member(folder).start(), free_port()
    name_server(folder, record("etcd-client-blue", "m0", m.port))
    proxy = Process(folder, "proxy", [
        m.program, "grpc-proxy", "start", f"--listen-addr=127.0.0.1:{port}", BY_DNS,
        "--discovery-srv-name=blue", "--insecure-discovery", f"--data-dir={folder}/proxy"])
    proxy.port = port
    proxy.start("discovered cluster from SRV").ctl("put", "a", "1")
    expect(m.ctl("get", "a"), "a\n1\n")


def no_record_drops_tls(folder):
    """The http record names a socket of the test, which must get no connection."""
    ca, port = Authority(folder, "ca"), free_port()
    secure = secure_member(folder, ca, "a", [f"m0.{DOMAIN}"])
    with socket.create_server(("127.0.0.1", 0)) as clear:
        name_server(folder, record("etcd-client", "m0", clear.getsockname()[1]),
                    record("etcd-client-ssl", "m0", secure))
        proxy = Process(folder, "proxy", [
            SERVER, "grpc-proxy", "start", f"--listen-addr=127.0.0.1:{port}", BY_DNS,
            "--insecure-discovery", f"--cacert={ca.cert}", f"--data-dir={folder}/proxy"])
        proxy.port = port
        proxy.start("discovered cluster from SRV").ctl("put", "a", "1")
        expect(select.select([clear], [], [], 0)[0], [], "the proxy")
        expect_in("ignoring a discovered endpoint", proxy.log())
        with mock.patch.dict(os.environ, SSL_CERT_FILE=ca.cert):
            done = run("etcd-ctl", BY_DNS, *PATIENT, "--user=a:b", "get", "a")
        expect(done.stdout, "a\n1\n", done.stderr)
        expect_in("ignoring discovered insecure endpoint", done.stderr, "without a TLS flag")


def add(tap):
    tap.case("SRV: three members form a cluster, and restart without records", three_members)
    tap.case("SRV: --auto-rejoin lets a slow member take part in the founding", slow_founder)
    tap.case("SRV: --auto-rejoin takes in a founder that starts late", late_founder)
    tap.case("SRV: --auto-rejoin does not wait if no other member resolves", nobody_to_ask)
    tap.case("SRV: the search goes on after a domain that fails", a_search_domain_fails)
    tap.long_case("SRV: upstream's search goes on too",
                  lambda f: a_search_domain_fails(f, upstream()))
    tap.case("SRV: members use TLS and a service name", with_tls_and_a_name)
    tap.case("SRV: without a CA file, peers must prove the domain", system_ca_needs_the_domain)
    tap.case("SRV: missing and wrong records are refused", member_refusals)
    tap.case("SRV: etcd-ctl finds its endpoints", ctl_finds_endpoints)
    tap.case("SRV: etcd-ctl --insecure-discovery=false", ctl_distrusts_dns)
    tap.case("SRV: many records", many_records)
    tap.case("SRV: the gateway follows priorities and weights", priorities_and_weights)
    tap.case("SRV: the gateway checks its endpoints", gateway_checks_endpoints)
    tap.case("SRV: the gRPC proxy finds its endpoints", proxy_finds_endpoints)
    tap.case("SRV: no http record gets passwords beside an https one", no_record_drops_tls)
    tap.long_case("SRV: upstream is one of the members",
                  lambda f: three_members(f, (None, upstream(), None)))
