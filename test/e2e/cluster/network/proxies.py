"""HTTPS_PROXY, HTTP_PROXY and NO_PROXY, against a proxy of the test's own."""
import base64
import contextlib
import os
import select
import socket
import socketserver
import threading

import resolver
from harness import BIN, RUNNING, Member, Skip, expect, expect_in, until
from hosts import PATIENT, await_cluster, ctl, members, own_address
from pki import Authority
from ports import free_port
from process import Process
from resolver import DOMAIN

FAR = f"far.{DOMAIN}"  # only the proxy knows it
BYPASSED = "the proxy has failed; connected directly"


class Tunnel(socketserver.StreamRequestHandler):
    rbufsize = 0

    def handle(self):
        head = b"".join(iter(lambda: self.rfile.readline().rstrip(b"\r\n") + b"|", b"|")).decode()
        self.server.requests.append(head)
        with contextlib.suppress(OSError, IndexError):
            if self.server.response is not None:
                self.wfile.write(self.server.response)
                if self.server.lingers:
                    self.rfile.read()
                return
            port = int(head.split()[1].rpartition(":")[2])
            source = (self.server.source, 0)
            with socket.create_connection(("127.0.0.1", port), source_address=source) as target:
                self.wfile.write(b"HTTP/1.0 200 Connection established\r\nVia: test\r\n\r\n")
                relay(self.connection, target)


def relay(a, b):
    while True:
        for source in select.select([a, b], [], [])[0]:
            if not (data := source.recv(1 << 16)):
                return
            (b if source is a else a).sendall(data)


class Proxy(socketserver.ThreadingTCPServer):
    """Connects every request to its port on loopback, or sends `response` instead."""
    daemon_threads = lingers = True
    source = "127.0.0.1"

    def __init__(self, folder, response=None):
        resolver.name_server(folder)
        super().__init__(("127.0.0.1", free_port()), Tunnel)
        self.response, self.requests = response, []
        self.place = f"127.0.0.1:{self.server_address[1]}"
        self.env = {"HTTPS_PROXY": f"http://{self.place}", "NO_PROXY": "", "no_proxy": ""}
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        RUNNING.append(self)

    def kill(self):
        self.shutdown()
        self.server_close()
        RUNNING.remove(self)


def open_member(folder, *flags, **options):
    m = Member(folder, **options)
    m.flags = (f"--listen-client-urls=http://0.0.0.0:{m.port}", *flags)
    return m.start()


def which_targets(folder, program=None):
    proxy, m, ip = Proxy(folder), open_member(folder), own_address("192.0.2.7")
    name = f"m0.{DOMAIN}"
    for host, exceptions, proxied in (
            (FAR, "", True), (ip, "", True), ("127.0.0.1", "", False), ("localhost", "", False),
            (name, "*", False), (name, f"x, {DOMAIN.upper()} ", False), (name, "tcd.test", True),
            (name, f".{DOMAIN}", False), (name, f"*.{DOMAIN}", False), (name, f".{name}", True),
            (name, f"{name}:{m.port}", False), (name, f"{name}:1", True), (ip, ip, False),
            (ip, "192.0.2.4/30", False), (ip, "192.0.2.0/30", True), (ip, "2.7,::/0", True)):
        proxy.requests.clear()
        done = ctl(f"{host}:{m.port}", *PATIENT, "put", "a", "1", program=program,
                   env={**proxy.env, "no_proxy": exceptions})
        until(lambda proxied=proxied: proxy.requests or not proxied, f"{host} {exceptions}")
        expect((done.stdout, [head.split("|")[0] for head in proxy.requests[:1]]),
               ("OK\n", [f"CONNECT {host}:{m.port} HTTP/1.1"] * proxied), f"{host} {exceptions}")


def upstreams_targets(folder):
    if not os.environ.get("ETCDCTL_PEER"):
        raise Skip("ETCDCTL_PEER is not set")
    which_targets(folder, os.environ["ETCDCTL_PEER"])


def tls_and_a_login(folder):
    proxy, ca, port = Proxy(folder), Authority(folder, "ca"), free_port()
    own = ca.issue("own", [FAR])
    open_member(folder, f"--listen-client-urls=https://127.0.0.1:{port}",
                f"--cert-file={own.cert}", f"--key-file={own.key}")
    done = ctl(f"https://{FAR}:{port}", f"--cacert={ca.cert}", *PATIENT, "put", "a", "1",
               env={**proxy.env, "HTTPS_PROXY": "", "https_proxy": f"u:p%40ss@{proxy.place}/"})
    expect((done.stdout, done.stderr), ("OK\n", ""))
    expect_in(f"|Proxy-Authorization: Basic {base64.b64encode(b'u:p@ss').decode()}|",
              proxy.requests[0])
    done = ctl(f"https://{FAR}:{port}", f"--cacert={ca.cert}", *PATIENT, "put", "a", "1",
               env={**proxy.env, "HTTPS_PROXY": f"https://{proxy.place}"})
    expect((done.stdout, done.stderr), ("OK\n", ""), "without a login, the scheme is ignored")


def failing_proxies(folder):
    proxy, m = Proxy(folder), open_member(folder)
    for url, response, reason in (
            (f"http://u:secret@{proxy.place}", b"HTTP/1.1 403 Forbidden\r\n\r\n", "403 Forbidden"),
            (proxy.place, b"", "no response in time"),
            (proxy.place, b"x" * 20000, "no complete response"),
            (f"127.0.0.1:{free_port()}", b"", "connection refused"),
            (f"gone.{DOMAIN}:1", b"", "no such host"),
            (f"socks5://u:secret@{proxy.place}", b"", "only http:// proxies")):
        proxy.response = response
        done = ctl(f"m0.{DOMAIN}:{m.port}", *PATIENT, "put", "a", "1",
                   env={**proxy.env, "HTTPS_PROXY": url})
        expect((done.stdout, "secret" in done.stderr), ("OK\n", False), done.stderr)
        # On a busy machine, the direct route may win before the proxy has failed.
        expect(reason in done.stderr or "no response in time" in done.stderr, True, done.stderr)


def a_refused_http_version(folder):
    peer, m = Proxy(folder, b"HTTP/1.1 505 No\r\nContent-Length: 7\r\n\r\nuse 1.1"), Member(folder)
    peer.lingers = False
    m.flags = (f"--initial-cluster={m.name}=http://127.0.0.1:{m.peer_port},"
               f"other=http://{peer.place}",)
    m.spawn()
    until(lambda: any("failed to open a stream" in line and "use 1.1" in line
                      for line in m.log().splitlines()), "the warning")


def both_routes_fail(folder):
    proxy = Proxy(folder, b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
    command = [f"{BIN}/etcd-server", "grpc-proxy", "start", f"--endpoints={FAR}:1",
               f"--listen-addr=127.0.0.1:{free_port()}", f"--data-dir={folder}/p"]
    log = Process(folder, "grpc-proxy", command, proxy.env).start("cannot connect").log()
    expect_in("no such host (proxy: the response to CONNECT is", log)


def peers_through_a_proxy(folder):
    proxy = Proxy(folder)
    env = {**proxy.env, "HTTPS_PROXY": "", "HTTP_PROXY": proxy.place}
    await_cluster([m.spawn() for m in members(folder, [FAR] * 2, env=env)])


def peers_around_a_proxy(folder):
    proxy, ca = Proxy(folder, b"HTTP/1.1 403 Forbidden\r\n\r\n"), Authority(folder, "ca")
    own = ca.issue("peer", [f"*.{DOMAIN}", "127.0.0.1"])
    cluster = members(folder, [f"m0.{DOMAIN}"] * 2, f"--peer-cert-file={own.cert}",
                      f"--peer-key-file={own.key}", f"--peer-trusted-ca-file={ca.cert}",
                      scheme="https", env=proxy.env)
    await_cluster([m.spawn() for m in cluster])
    for m in cluster:
        until(lambda m=m: BYPASSED in m.log(), "the warning")


def a_tunnel_that_leads_nowhere(folder):
    proxy, m = Proxy(folder, b"HTTP/1.1 200 OK\r\n\r\n"), open_member(folder)
    proxy.lingers = False
    done = ctl(f"m0.{DOMAIN}:{m.port}", *PATIENT, "put", "a", "1", env=proxy.env)
    expect(done.stdout, "OK\n", done.stderr)
    expect_in("directly", done.stderr)


def peers_that_refuse_the_proxys_address(folder, *names):
    """With a DNS name in the certificate, the refusal comes after the handshake."""
    proxy, ca, host = Proxy(folder), Authority(folder, "ca"), own_address("192.0.2.7")
    proxy.source = own_address("192.0.2.8")
    own = ca.issue("peer", [host, *names])
    first, second = members(folder, [host] * 2, f"--peer-cert-file={own.cert}",
                            f"--peer-key-file={own.key}", f"--peer-trusted-ca-file={ca.cert}",
                            scheme="https", env=proxy.env)
    first.flags += (f"--initial-cluster=m0=https://{host}:{first.peer_port}",)
    second.flags += ("--initial-cluster-state=existing",)
    first.start().ctl("member", "add", "m1", f"--peer-urls=https://{host}:{second.peer_port}")
    await_cluster([first, second.start()])
    expect_in(BYPASSED, second.log())


def the_servers_own_clients(folder):
    proxy, port = Proxy(folder), free_port()
    at = open_member(folder, name="service")
    at.ctl("put", "/_etcd/registry/t/_config/size", "1")
    m = Member(folder, "--initial-cluster=", "--discovery-token=t", f"--data-dir={folder}/m",
               f"--discovery-endpoints={FAR}:{at.port}", "--enable-distributed-tracing",
               "--distributed-tracing-sampling-rate=1000000",
               f"--distributed-tracing-address=dns:///{FAR}:{port}", env=proxy.env).start()
    m.ctl("put", "a", "1")
    until(lambda: any(f"CONNECT {FAR}:{port} " in head for head in proxy.requests), "an export")


def add(tap):
    tap.case("NO_PROXY and loopback decide which targets use the proxy", which_targets)
    tap.long_case("upstream uses the proxy for the same targets", upstreams_targets)
    tap.case("TLS goes through a proxy that needs a login", tls_and_a_login)
    tap.case("a client dials directly if the proxy fails", failing_proxies)
    tap.case("an error names the failures of both routes", both_routes_fail)
    tap.case("a peer's refusal of the HTTP version is logged", a_refused_http_version)
    tap.case("peers connect through a proxy", peers_through_a_proxy)
    tap.case("peers dial directly if the proxy fails", peers_around_a_proxy)
    tap.case("a client avoids a tunnel that leads nowhere", a_tunnel_that_leads_nowhere)
    tap.case("peers avoid a proxy whose address is refused", peers_that_refuse_the_proxys_address)
    tap.case("peers with names avoid a proxy whose address is refused",
             peers_that_refuse_the_proxys_address, f"gone.{DOMAIN}")
    tap.case("discovery and tracing use the proxy", the_servers_own_clients)
