"""Names: slow ones, late ones, those with several addresses, and addresses with several names."""
import contextlib
import socket
import ssl

import resolver
from cluster import READY, upstream
from harness import BIN, DEADLINE_S, Member, Skip, expect, expect_in, until
from hosts import PATIENT, await_cluster, ctl, members, own_address
from pki import Authority
from ports import free_port
from process import Process, run
from resolver import DOMAIN

WAITS = "failed to resolve URL Host"


@contextlib.contextmanager
def silent_first_name_server(folder, delay_s, *records):
    resolver.name_server(folder, *records)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.2", 53))
        resolver.configure("nameserver 127.0.0.2\nnameserver 127.0.0.1\n"
                           f"options timeout:{delay_s}\n")
        yield


def slow_names(folder, delay_s, *flags, scheme="http"):
    cluster = members(folder, [f"m0.{DOMAIN}", f"m1.{DOMAIN}"], *flags, scheme=scheme)
    with silent_first_name_server(folder, delay_s):
        await_cluster([m.spawn() for m in cluster], 3 * DEADLINE_S)


def slow_login(folder):
    m = Member(folder).start()
    with silent_first_name_server(folder, 3):
        done = ctl(f"m0.{DOMAIN}:{m.port}", PATIENT[0], "--user=u:p", "put", "a", "1")
    expect(done.stdout, "OK\n", done.stderr)


def slow_srv_records(folder):
    m = Member(folder).start()
    record = f"--srv-host=_etcd-client._tcp.{DOMAIN},m0.{DOMAIN},{m.port}"
    with silent_first_name_server(folder, 3, record):
        done = run("etcd-ctl", f"--discovery-srv={DOMAIN}", *PATIENT, "put", "a", "1")
    expect(done.stdout, "OK\n", done.stderr)


def slow_names_with_tls(folder):
    """Each accepted connection waits for several lookups, longer than a handshake may take."""
    ca = Authority(folder, "ca")
    own = ca.issue("peer", [f"gone.{DOMAIN}", f"lost.{DOMAIN}", f"m0.{DOMAIN}", f"m1.{DOMAIN}"])
    slow_names(folder, 5, f"--peer-cert-file={own.cert}", f"--peer-key-file={own.key}",
               f"--peer-trusted-ca-file={ca.cert}", scheme="https")


def slow_join(folder):
    first, second = members(folder, [f"m0.{DOMAIN}", f"m1.{DOMAIN}"])
    first.flags += (f"--initial-cluster=m0=http://m0.{DOMAIN}:{first.peer_port}",)
    second.flags += ("--initial-cluster-state=existing",)
    with silent_first_name_server(folder, 11):
        first.start().ctl("member", "add", "m1", "--learner",
                          f"--peer-urls=http://m1.{DOMAIN}:{second.peer_port}")
        await_cluster([first, second.spawn()], 3 * DEADLINE_S)


# --- both families --------------------------------------------------------------------------------

@contextlib.contextmanager
def dropping(host, port):
    """Listens with a full backlog, so that the kernel drops every SYN."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, port), family=family, backlog=0) as listener, \
            socket.create_connection((host, port)):
        yield listener


def is_dialled(table, port):
    """Returns whether a socket in /proc/net/`table` waits for a SYN-ACK from `port`."""
    with open(f"/proc/net/{table}") as lines:
        return any(f":{port:04X} 02 " in line for line in lines)


def two_families(folder, *options):
    resolver.configure()
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError as error:
        raise Skip("needs IPv6") from error
    resolver.name_server(folder, f"--host-record=both.{DOMAIN},127.0.0.1,::1", *options)


def client_tries_both_families(folder):
    """The IPv6 address is silent at first too, as over a slow link."""
    two_families(folder)
    port = free_port()
    with dropping("127.0.0.1", port):
        with dropping("::1", port):
            client = Process(folder, "ctl", [f"{BIN}/etcd-ctl", f"--endpoints=both.{DOMAIN}:{port}",
                                             *PATIENT, "put", "a", "1"]).spawn()
            until(lambda: is_dialled("tcp6", port) and is_dialled("tcp", port), "two attempts")
        Member(folder, f"--listen-client-urls=http://[::1]:{port}").start()
        expect(client.child.wait(DEADLINE_S), 0, client.log())


def peers_try_both_families(folder):
    two_families(folder)
    first, second = members(folder, [f"both.{DOMAIN}"] * 2, listen="[::1]")
    with dropping("127.0.0.1", first.peer_port), dropping("127.0.0.1", second.peer_port):
        with dropping("::1", second.peer_port):
            first.spawn()
            until(lambda: is_dialled("tcp6", second.peer_port) and
                  is_dialled("tcp", second.peer_port), "two attempts")
        await_cluster([first, second.spawn()])


# --- reverse names --------------------------------------------------------------------------------

def admits_from(source, port, ca, who):
    context = ssl.create_default_context(cafile=ca.cert)
    context.load_cert_chain(who.cert, who.key)
    with contextlib.suppress(ssl.SSLError, ConnectionError), \
            socket.create_connection(("127.0.0.1", port), DEADLINE_S, (source, 0)) as plain, \
            context.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
        return connection.recv(100).startswith(b"HTTP/1.1 200")
    return False


def reverse_names(folder, program=None):
    """Wildcards match only by a reverse name."""
    by_dns, by_file = own_address("192.0.2.7"), own_address("192.0.2.8")
    resolver.name_server(folder, *(f"--ptr-record=7.2.0.192.in-addr.arpa,pod.{zone}.{DOMAIN}"
                              for zone in "abc"))
    resolver.configure(hosts=f"{by_file} pod.a.{DOMAIN} pod.b.{DOMAIN} # pod.d.{DOMAIN}\n"
                        f"192.0.2.9 pod.d.{DOMAIN}\n{by_file}\tpod.c.{DOMAIN}\n")
    ca = Authority(folder, "ca")
    own = ca.issue("own", ["127.0.0.1"])
    m, = members(folder, ["127.0.0.1"], f"--peer-cert-file={own.cert}",
                 f"--peer-key-file={own.key}", f"--peer-trusted-ca-file={ca.cert}", scheme="https",
                 program=program)
    m.start()
    for zone in "abcd":
        who = ca.issue(zone, [f"*.{zone}.{DOMAIN}"])
        expect([admits_from(source, m.peer_port, ca, who) for source in (by_dns, by_file)],
               [zone != "d"] * 2, zone)


# --- names that appear late -----------------------------------------------------------------------

def late_member(folder, **options):
    resolver.name_server(folder)
    m = Member(folder, **options)
    m.flags = (f"--initial-cluster=default=http://late.{DOMAIN}:{m.peer_port}",)
    return m


def appear(waiter):
    until(lambda: WAITS in waiter.log() or waiter.child.poll() is not None, "the wait")
    resolver.configure(hosts=f"127.0.0.1 late.{DOMAIN}\n")


def own_name_appears_late(folder):
    m = late_member(folder).spawn()
    appear(m)
    await_cluster([m])
    m.ctl("snapshot", "save", f"{folder}/db")
    resolver.configure()
    restore = Process(folder, "restore", [
        f"{BIN}/etcd-utl", "snapshot", "restore", f"{folder}/db", f"--data-dir={folder}/new",
        *m.flags, f"--initial-advertise-peer-urls=http://127.0.0.1:{m.peer_port}"]).spawn()
    appear(restore)
    expect(restore.child.wait(DEADLINE_S), 0, restore.log())


def joiner_name_appears_late(folder, program=None):
    resolver.name_server(folder)
    first, second = members(folder, ["127.0.0.1", f"late.{DOMAIN}"], program=program)
    first.flags += (f"--initial-cluster=m0=http://127.0.0.1:{first.peer_port}",)
    # As in upstream, a joiner's own URL flag is not compared with anything.
    second.flags += ("--initial-cluster-state=existing",
                     "--initial-advertise-peer-urls=http://192.0.2.1:1")
    first.start().ctl("member", "add", "m1", "--learner",
                      f"--peer-urls=http://127.0.0.1:{second.peer_port}")
    appear(second.spawn())
    until(lambda: READY in second.log(), "the learner serves")


def name_never_appears(folder):
    status, log = late_member(folder).fails()
    expect(status, 1, log)
    expect_in(f"lookup late.{DOMAIN}: no such host", log.splitlines()[-1])


def wrong_address_is_refused_at_once(folder):
    m = late_member(folder)
    resolver.configure(hosts=f"127.0.0.9 late.{DOMAIN}\n")
    log = m.fails()[1]
    expect(("but missing from" in log, WAITS in log), (True, False), log)


def named_name_server(folder):
    two_families(folder, "--listen-address=::1")
    resolver.configure("nameserver 127.0.0.2\nnameserver 127.0.0.3\n")  # nothing listens there
    m = Member(folder).start()
    for server in ("127.0.0.1:53", "127.0.0.1", "[::1]", "localhost"):
        endpoint = f"dns://{server}/m0.{DOMAIN}:{m.port}"
        expect(ctl(endpoint, *PATIENT, "put", "a", "1").stdout, "OK\n", endpoint)


def resolver_schemes(folder):
    resolver.name_server(folder)
    m = Member(folder)
    m.flags = (f"--listen-client-urls=http://{m.endpoint},http://127.0.0.1:443",)
    m.start()
    for endpoint in (f"dns:///m0.{DOMAIN}:{m.port}", f"passthrough:///{m.endpoint}",
                     f"dns:///m0.{DOMAIN}"):
        expect(ctl(endpoint, *PATIENT, "put", "a", "1").stdout, "OK\n", endpoint)
    with socket.socket(socket.AF_UNIX) as abstract:
        abstract.bind("\0etcd")
        abstract.listen()
        abstract.settimeout(DEADLINE_S)
        run("etcd-ctl", "--endpoints=unix-abstract:etcd", "--command-timeout=100ms", "get", "a")
        abstract.accept()[0].close()


def names_that_are_not_ascii(folder, program=None):
    """Only their "xn--" forms are known. Two members of ours need a lookup to reach each other."""
    names = [f"MÜLLER.{DOMAIN}", f"пример.{DOMAIN}"]
    resolver.configure(hosts="".join(f"127.0.0.1 {n.encode('idna').decode()}\n" for n in names))
    cluster = members(folder, names)
    for member in cluster:
        member.program = program or member.program
    await_cluster([m.spawn() for m in cluster])


def add(tap):
    tap.case("a name that is not ASCII is looked up in its xn-- form", names_that_are_not_ascii)
    tap.long_case("upstream looks up the same form",
                  lambda f: names_that_are_not_ascii(f, upstream()))
    tap.case("a silent name server delays a cluster", slow_names, 3)
    tap.long_case("so does one that is slower than a stream's deadline", slow_names, 9)
    tap.long_case("so does one that peers need for checking certificates", slow_names_with_tls)
    tap.long_case("a silent name server delays a join", slow_join)
    tap.long_case("a lookup does not count in the dial timeout of a login", slow_login)
    tap.long_case("a silent name server delays SRV discovery", slow_srv_records)
    tap.case("a client tries both families at once", client_tries_both_families)
    tap.case("peers try both families at once", peers_try_both_families)
    tap.case("every reverse name of a peer counts", reverse_names)
    tap.long_case("every reverse name counts in upstream", lambda f: reverse_names(f, upstream()))
    tap.case("a start and a restore wait for the member's name", own_name_appears_late)
    tap.case("a join waits for the member's name", joiner_name_appears_late)
    tap.long_case("so does upstream's", lambda f: joiner_name_appears_late(f, upstream()))
    tap.long_case("the wait for a name ends", name_never_appears)
    tap.case("a name with another address is refused at once", wrong_address_is_refused_at_once)
    tap.case("endpoints may have gRPC's schemes", resolver_schemes)
    tap.case("an endpoint may name its name server", named_name_server)
