"""Probes: each runs a member with some flags, and observes what the defaults would not give."""
import contextlib
import glob
import json
import os
import re
import socket
import ssl
import subprocess

import h2
import namespace
from harness import DEADLINE_S, Member, Skip, expect, expect_in, until
from pki import DAY_S, Authority, read
from ports import free_port, free_ports
from process import run
from threads import io_threads

ALL, SLOW = [], set()
RST_STREAM, REFUSED_STREAM = 3, 7
WATCH = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.Watch/Watch",
         ":authority": "a", "content-type": "application/grpc", "te": "trailers"}


def probe(names, long=False):
    def register(function):
        ALL.append((names, function))
        if long:
            SLOW.add(function)
    return register


def metric(member, name):
    return float(re.search(rf"^{name} (\S+)$", member.http("/metrics")[2], re.M).group(1))


def members(member):
    return json.loads(member.ctl("member", "list", "-w", "json"))["members"]


def refusal(member, *arguments, **options):
    patience = f"--command-timeout={DEADLINE_S}s"
    return member.ctl(patience, *arguments, check=False, **options).stderr


def beside(folder, peer_url, *flags):
    """Returns a member whose only peer is at `peer_url`."""
    m = Member(folder)
    m.flags = (f"--initial-cluster=default=http://127.0.0.1:{m.peer_port},other={peer_url}", *flags)
    return m


@probe("version help")
def about(folder):
    expect_in("etcd Version: 3.7.5\n", run("etcd-server", "--version").stdout)
    expect_in("--listen-client-urls", run("etcd-server", "-h").stdout)


@probe("name listen-client-urls advertise-client-urls listen-peer-urls initial-advertise-peer-urls "
       "initial-cluster initial-cluster-token data-dir wal-dir")
def identity(folder):
    m = Member(folder, f"--wal-dir={folder}/log", name="one").start()
    own, = members(m)
    expect((own["name"], own["clientURLs"], own["peerURLs"]),
           ("one", [f"http://{m.endpoint}"], [f"http://127.0.0.1:{m.peer_port}"]))
    expect(m.http("/members", port=m.peer_port)[0], 200)
    expect((len(glob.glob(f"{folder}/log/*.wal")), os.path.isdir(f"{m.data}/member")), (1, True))
    m.stop()
    m.data, m.flags = f"{folder}/other", ("--initial-cluster-token=other",)
    expect(members(m.start())[0]["ID"] != own["ID"], True, "the token changes the ID")


@probe("listen-client-http-urls listen-metrics-urls enable-grpc-gateway cors host-whitelist "
       "metrics")
def http(folder):
    pages, metrics = free_ports(2)
    m = Member(folder, f"--listen-client-http-urls=http://127.0.0.1:{pages}",
               f"--listen-metrics-urls=http://127.0.0.1:{metrics}", "--enable-grpc-gateway=false",
               "--cors=http://a.test:1", "--host-whitelist=127.0.0.1", "--metrics=extensive")
    m.start().ctl("put", "a", "1")
    expect_in("grpc_server_handling_seconds", m.http("/metrics", port=metrics)[2])
    expect(m.http("/v3/maintenance/status", "POST", pages)[0], 404)
    expect(m.http("/version", port=pages, headers={"Host": "b.test"})[0], 421)
    for origin, allowed in (("http://a.test:1", "http://a.test:1"), ("http://b.test:1", None)):
        headers = m.http("/version", port=pages, headers={"Origin": origin})[1]
        expect(headers.get("Access-Control-Allow-Origin"), allowed)


@probe("max-txn-ops max-request-bytes quota-backend-bytes max-learners")
def limits(folder):
    m = Member(folder, "--max-txn-ops=1", "--max-request-bytes=1000", "--max-learners=0").start()
    expect_in("too many operations", refusal(m, "txn", input="\nget a\nget b\n\n\n"))
    expect_in("request is too large", refusal(m, "put", "a", "x" * 2000))
    expect_in("too many learner", refusal(m, "member", "add", "b", "--learner",
                                          f"--peer-urls=http://127.0.0.1:{free_port()}"))
    m.stop()
    m.flags = ("--quota-backend-bytes=1",)
    expect_in("database space exceeded", refusal(m.start(), "put", "a", "1"))


@probe("snapshot-count max-snapshots")
def snapshots(folder):
    m = Member(folder, "--snapshot-count=2", "--max-snapshots=1").start()
    until(lambda: m.ctl("put", "a", "1") and m.log().count("saved snapshot") >= 3, "snapshots")
    m.stop()
    m.flags = ("--max-snapshots=1",)
    m.start()
    until(lambda: len(glob.glob(f"{m.data}/member/snap/*.snap")) == 1, "one snapshot file")


@probe("backend-batch-interval backend-batch-limit")
def commits(folder):
    name = "etcd_disk_backend_commit_duration_seconds_count"
    m = Member(folder, "--backend-batch-interval=1h", "--backend-batch-limit=5").start()
    until(lambda: '"storage":"3.7.0"' in m.http("/version")[2], "the member has settled")
    before = metric(m, name)
    for i in range(5):
        m.ctl("put", f"k{i}", "v")
    until(lambda: metric(m, name) > before, "a commit by the limit")
    before = metric(m, name)
    m.ctl("put", "a", "1")
    ticks = metric(m, "etcd_server_tick_late_seconds_count")
    until(lambda: metric(m, "etcd_server_tick_late_seconds_count") > ticks + 3, "300 ms of ticks",
          pause_s=0.05)
    expect(metric(m, name), before, "no commit before the interval")


@probe("unsafe-no-fsync")
def no_fsync(folder):
    if subprocess.run(["strace", "-o", os.devnull, "true"], check=False).returncode != 0:
        raise Skip("strace may not trace here")
    for flags, synced in (([], True), (["--unsafe-no-fsync"], False)):
        calls = f"{folder}/calls-{synced}"
        m = Member(folder, *flags, wrap=("strace", "-Dfy", "-e", "trace=fdatasync", "-o", calls))
        m.start()
        for _ in range(10):
            m.ctl("put", "a", "1")
        m.kill()
        until(lambda c=calls, pid=m.child.pid: re.search(rb"(?m)^%d +\+\+\+" % pid, read(c)),
              "the end of the trace")
        expect(read(calls).count(b".wal>") >= 10, synced, "a sync for each put")


@probe("heartbeat-interval election-timeout pre-vote")
def elections(folder):
    """With the default timeouts, a hundred elections take longer than the deadline."""
    m = beside(folder, f"http://127.0.0.1:{free_port()}", "--heartbeat-interval=1",
               "--election-timeout=5", "--pre-vote=false", "--bootstrap-with-majority").spawn()
    until(lambda: "became candidate at term 100" in m.log(), "elections that raise the term")


@probe("auto-compaction-mode")
def compaction_mode(folder):
    """A duration is periodic in either mode, so the other mode gets a warning."""
    retention = "--auto-compaction-retention=10ms"
    m = Member(folder, retention).start()
    m.stop()
    expect("is a duration" in m.log(), False)
    m.flags = (retention, "--auto-compaction-mode=revision")
    expect_in("is a duration, so compaction is periodic", m.start().log())
    until(lambda: m.ctl("put", "a", "1") and m.ctl("get", "a", "--rev=1", check=False).returncode,
          "a compaction")


@probe("io-threads enable-v2")
def threads_and_v2(folder):
    for count, flags, status in ((1, [], 404), (3, ["--enable-v2"], 200)):
        m = Member(folder, f"--io-threads={count}", *flags).start()
        until(lambda m=m, count=count: io_threads(m) == count, f"{count} I/O threads")
        expect(m.http("/v2/keys")[0], status)
        m.stop()


@probe("socket-reuse-port")
def reuse_port(folder):
    m = Member(folder, "--socket-reuse-port").start()
    socket.create_server(("127.0.0.1", m.port), reuse_port=True).close()


@probe("max-concurrent-streams")
def streams(folder):
    m = Member(folder, "--max-concurrent-streams=2").start()
    with socket.create_connection(("127.0.0.1", m.port), DEADLINE_S) as connection:
        connection.sendall(h2.PREFACE + h2.frame(h2.SETTINGS)
                           + b"".join(h2.headers(stream, WATCH) for stream in (1, 3, 5)))
        resets = ((stream, payload[-1]) for kind, _, stream, payload
                  in h2.frames(connection.makefile("rb")) if kind == RST_STREAM)
        expect(next(resets), (5, REFUSED_STREAM))


def pings_answered(member):
    ping, count = h2.frame(h2.PING, payload=bytes(8)), 0
    with socket.create_connection(("127.0.0.1", member.port), DEADLINE_S) as connection, \
            contextlib.suppress(ConnectionError):
        connection.sendall(h2.PREFACE + h2.frame(h2.SETTINGS) + h2.headers(1, WATCH) + ping)
        for kind, flags, _, _ in h2.frames(connection.makefile("rb")):
            if kind == h2.PING and flags & h2.ACK:
                count += 1
                if count == 10:
                    break
                connection.sendall(ping)
    return count


@probe("grpc-keepalive-min-time")
def pings(folder):
    for least, tolerated in (("1h", False), ("1ns", True)):
        m = Member(folder, f"--grpc-keepalive-min-time={least}").start()
        expect(pings_answered(m) == 10, tolerated, least)
        m.stop()


@probe("watch-progress-notify-interval")
def progress(folder):
    m = Member(folder, "--watch-progress-notify-interval=100ms").start()
    body = b'{"create_request":{"key":"YQ==","progress_notify":true}}'
    with socket.create_connection(("127.0.0.1", m.port), DEADLINE_S) as connection:
        connection.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s"
                           % (len(body), body))
        results = (line for line in connection.makefile("rb") if b'"result"' in line)
        expect((b"created" in next(results), b"created" in next(results)), (True, False))


@probe("log-outputs log-level log-format warning-apply-duration warning-unary-request-duration")
def logging(folder):
    m = Member(folder, f"--log-outputs={folder}/out", "--log-level=warn", "--log-format=console",
               "--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns").spawn()
    until(lambda: m.ctl("put", "a", "1", check=False).returncode == 0, "a member that serves")
    for message in (b"took too long", b"request stats"):
        until(lambda m=message: re.search(rb"\twarn\t.*" + m, read(f"{folder}/out")), message)
    expect((m.log(), b"\tinfo\t" in read(f"{folder}/out")), ("", False))


@probe("bcrypt-cost")
def bcrypt(folder):
    m = Member(folder, "--bcrypt-cost=5").start()
    m.ctl("user", "add", "u:p")
    m.ctl("snapshot", "save", f"{folder}/db")
    expect(bool(re.search(rb"\$2.\$05\$", read(f"{folder}/db"))), True, "a hash of cost 5")


@probe("self-signed-cert-validity")
def validity(folder):
    m = Member(folder, "--peer-auto-tls", "--self-signed-cert-validity=3").start()
    valid = [subprocess.run(["openssl", "x509", "-checkend", str(years * 360 * DAY_S), "-in",
                             f"{m.data}/fixtures/peer/cert.pem"], capture_output=True,
                            check=False).returncode == 0 for years in (3, 4)]
    expect(valid, [True, False])


def admits(port, ca, who, path="/version"):
    context = ssl.create_default_context(cafile=ca.cert)
    if who:
        context.load_cert_chain(who.cert, who.key)
    with contextlib.suppress(ssl.SSLError, ConnectionError), \
            socket.create_connection(("127.0.0.1", port), DEADLINE_S) as plain, \
            context.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
        return connection.recv(100).startswith(b"HTTP/1.1 200")
    return False


@probe("cert-file key-file trusted-ca-file client-cert-auth peer-cert-file peer-key-file "
       "peer-trusted-ca-file peer-client-cert-auth peer-cert-allowed-hostname")
def certificates(folder):
    ca, clients = Authority(folder, "ca"), free_port()
    own, other = ca.issue("own", ["127.0.0.1", "own.test"]), ca.issue("other", ["127.0.0.1"])
    # The CA file alone demands a certificate. checking.py shows that the other flag needs it.
    for rule in ("client-cert-auth=false", "client-cert-auth"):
        m = Member(folder)
        m.flags = (f"--listen-client-urls=https://127.0.0.1:{clients}",
                   f"--listen-peer-urls=https://127.0.0.1:{m.peer_port}",
                   "--peer-cert-allowed-hostname=own.test",
                   *(f"--{side}{flag}" for side in ("", "peer-")
                     for flag in (f"cert-file={own.cert}", f"key-file={own.key}",
                                  f"trusted-ca-file={ca.cert}", rule)))
        m.start()
        expect([admits(port, ca, who) for port in (clients, m.peer_port)
                for who in (own, other, None)], [True, True, False, True, False, False], rule)
        m.stop()


@probe("peer-client-cert-file peer-client-key-file")
def dialling_certificate(folder):
    ca, port = Authority(folder, "ca"), free_port()
    own, dialler = ca.issue("own", ["127.0.0.1"]), ca.issue("dialler")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca.cert)
    context.load_cert_chain(own.cert, own.key)
    context.verify_mode = ssl.CERT_REQUIRED

    def subject():
        with contextlib.suppress(ssl.SSLError, ConnectionError), \
                context.wrap_socket(peer.accept()[0], server_side=True) as connection:
            return connection.getpeercert()["subject"]
        return None

    with socket.create_server(("127.0.0.1", port)) as peer:
        peer.settimeout(DEADLINE_S)
        beside(folder, f"https://127.0.0.1:{port}", f"--peer-trusted-ca-file={ca.cert}",
               f"--peer-cert-file={own.cert}", f"--peer-key-file={own.key}",
               f"--peer-client-cert-file={dialler.cert}",
               f"--peer-client-key-file={dialler.key}").spawn()
        expect(until(subject, "a handshake"), ((("commonName", "dialler"),),))


@probe("feature-gates gate:SetMemberLocalAddr")
def local_address(folder):
    namespace.require()
    own, port = "192.0.2.1", free_port()
    subprocess.run(["ip", "address", "add", f"{own}/32", "dev", "lo"], check=True)
    for gate, source in (("false", "127.0.0.1"), ("true", own)):
        m = Member(folder, f"--feature-gates=SetMemberLocalAddr={gate}",
                   f"--data-dir={folder}/{gate}", f"--initial-advertise-peer-urls=http://{own}:1",
                   f"--initial-cluster=default=http://{own}:1,other=http://127.0.0.1:{port}")
        with socket.create_server(("127.0.0.1", port)) as peer:
            peer.settimeout(DEADLINE_S)
            m.spawn()
            for _ in range(2):  # the request before the start, and one of the transport
                connection, (address, _) = peer.accept()
                connection.close()
                expect(address, source)
            m.kill()
