"""What a TLS port serves, and the flags that shape it."""
import base64
import json
import os
import socket
import ssl

from harness import BIN, DEADLINE_S, Member, expect, expect_in
from pki import read
from tls_members import (DATA, GOAWAY, LOOPBACK, PING, WINDOW_UPDATE, Child, Http2, TlsMember,
                         authority, client_context, ctl_flags, curl, curl_command, get, identity,
                         run, served)


def encode(text):
    return base64.b64encode(text.encode()).decode()


def fetch(url, protocol, *arguments, **options):
    """Returns (HTTP version, status, body)."""
    done = curl(identity(), protocol, "-w", "\n%{http_version} %{http_code}", *arguments, url,
                **options)
    body, _, summary = done.stdout.rpartition("\n")
    return (*summary.split(), body)


def grpc_and_both_http_versions_share_a_port(folder):
    m = TlsMember(folder, "--host-whitelist=only.test").start()
    for protocol, version in (("--http1.1", "1.1"), ("--http2", "2")):
        value = version * (900000 // len(version))  # many times a flow-control window
        request = json.dumps({"key": encode("k"), "value": encode(value)})
        put = fetch(f"{m.url}/v3/kv/put", protocol, "--data-binary", "@-", input=request)
        expect(put[:2], (version, "200"))
        expect(m.ctl("get", "k", "--print-value-only"), value + "\n")
        got = fetch(f"{m.url}/v3/kv/range", protocol, "-d", json.dumps({"key": encode("k")}))
        expect(json.loads(got[2])["kvs"][0]["value"], encode(value))
        expect(fetch(f"{m.url}/health", protocol),
               (version, "200", '{"health":"true","reason":""}'))
        expect(fetch(f"{m.url}/nothing", protocol), (version, "404", "404 page not found\n"))
        expect(fetch(f"{m.url}/metrics", protocol, "--head")[:2], (version, "200"))
        expect(fetch(f"https://{LOOPBACK}:{m.metrics_port}/readyz", protocol),
               (version, "200", "ok\n"))


def a_json_watch_streams_over_http2(folder):
    m = TlsMember(folder).start()
    request = json.dumps({"create_request": {"key": encode("k")}})
    watch = Child(curl_command(identity(), "--http2", "-N", "-d", request, f"{m.url}/v3/watch"))
    expect(json.loads(watch.line())["result"]["created"], True)
    for value in ("one", "two"):
        m.ctl("put", "k", value)
        expect(json.loads(watch.line())["result"]["events"][0]["kv"]["value"], encode(value))
    watch.kill()
    m.ctl("put", "k", "unwatched")
    expect(m.stop(), -15)


def too_large_a_body_is_refused_over_http2(folder):
    m = TlsMember(folder, "--max-request-bytes=1024").start()
    client, window, kind = Http2(m.port), 65535, None
    client.begin(1, "/health", "text/plain")
    while kind != DATA:
        while window >= 16000:
            client.send(DATA, bytes(16000), stream=1)
            window -= 16000
        kind, stream, payload = client.frame()
        if (kind, stream) == (WINDOW_UPDATE, 1):
            window += int.from_bytes(payload, "big")
    expect(payload, b"413 Request Entity Too Large")
    # The stream stays open for the rest of the request: curl drops a response that a reset follows.
    client.send(DATA, b"", stream=1, flags=1)
    while (frame := client.frame())[0] == WINDOW_UPDATE or frame[1] != 1:
        pass
    expect(frame, (DATA, 1, b""))
    expect(fetch(f"{m.url}/health", "--http2")[:2], ("2", "200"))


def pings_are_not_limited_on_a_shared_port(folder):
    client = Http2(TlsMember(folder).start().port)
    for _ in range(10):
        client.send(PING, bytes(8))
        while (kind := client.frame()[0]) != PING:
            expect(kind == GOAWAY, False, "GOAWAY")


def http_and_https_share_an_address(folder):
    m = TlsMember(folder)
    m.add_flags(f"--listen-client-urls=http://{m.endpoint},{m.url}").start()
    m.ctl("put", "a", "secure")
    expect(Member.ctl(m, "get", "a"), "a\nsecure\n")
    expect(m.http("/version")[0], 200)
    expect(served(m.port, client_context(identity())), True)
    expect(served(m.port, client_context()), False, "TLS still needs a certificate")


def http_can_have_a_port_of_its_own(folder):
    m = TlsMember(folder)
    url = f"https://{LOOPBACK}:{m.http_port}"
    m.add_flags(f"--listen-client-http-urls={url}").start()
    m.ctl("put", "a", "b")
    expect(fetch(f"{url}/version", "--http2")[:2], ("2", "200"))
    expect(fetch(f"{url}/version", "--http1.1")[:2], ("1.1", "200"))
    expect(served(m.http_port, client_context()), False, "without a certificate")
    expect(fetch(f"{m.url}/version", "--http2")[:2], ("2", "415"))
    expect(served(m.port, client_context(identity())), False, "HTTP/1 on the gRPC port")


def unixs_is_verified_by_the_file_name(folder):
    who = identity("socket", names=("member.test",))
    url = f"unixs://{folder}/member.test:0"
    TlsMember(folder, f"--listen-client-urls={url}", f"--cert-file={who.cert}",
              f"--key-file={who.key}").start()
    done = run([os.path.join(BIN, "etcd-ctl"), f"--endpoints={url}", *ctl_flags(identity()),
                f"--command-timeout={DEADLINE_S}s", "put", "a", "b"])
    expect((done.stdout, done.stderr), ("OK\n", ""))


def versions_can_be_limited(folder):
    for flag, expected in (("--tls-min-version=TLS1.3", [False, True]),
                           ("--tls-max-version=TLS1.2", [True, False])):
        m = TlsMember(folder, flag).start()
        expect([served(m.port, client_context(identity(), version=version))
                for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)], expected, flag)
        m.kill()


def cipher_suites_have_gos_names(folder):
    m = TlsMember(folder, "--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,"
                  "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_RC4_128_SHA").start()
    for suite, expected in (("CHACHA20-POLY1305", True), ("AES256-GCM-SHA384", True),
                            ("AES128-GCM-SHA256", False)):
        context = client_context(identity(), version=ssl.TLSVersion.TLSv1_2)
        context.set_ciphers(f"ECDHE-ECDSA-{suite}")
        expect(served(m.port, context), expected, suite)


def allowed_names_admit_only_those(folder):
    m = TlsMember(folder, "--client-cert-allowed-hostname=a.clients.test,192.0.2.1",
                  "--peer-cert-allowed-cn=nameless,any")
    m.add_flags(*m.peer_tls_flags()).start()
    for who, client, peer in ((identity(), False, False),
                              (identity("nameless", names=()), False, True),
                              (identity("elsewhere", names=("192.0.2.1",)), True, False),
                              (identity("wild", names=("*.clients.test",)), True, False),
                              (identity("too-wild", names=("*.test",)), False, False)):
        seen = [served(port, client_context(who)) for port in (m.port, m.peer_port)]
        expect(seen, [client, peer], who.cert)
    m.wait_for_refusal("client certificate authentication failed")


def without_a_ca_no_certificate_is_needed(folder):
    m = TlsMember(folder, mutual=False).start()
    expect(served(m.port, client_context()), True)
    m.kill()
    m.add_flags(f"--trusted-ca-file={authority().cert}").start()
    expect(served(m.port, client_context()), False, "a CA alone demands a certificate")


def auto_tls_keeps_its_certificate(folder):
    m = TlsMember(folder, "--cert-file=", "--key-file=", "--auto-tls", mutual=False).start()
    cert = os.path.join(m.data, "fixtures/client/cert.pem")
    first = read(cert)
    m.credentials = ctl_flags(None, cert)
    m.ctl("put", "a", "b")
    expect(os.stat(cert.replace("cert.pem", "key.pem")).st_mode & 0o777, 0o600)
    m.stop()
    m.start()
    expect((m.ctl("get", "a"), read(cert)), ("a\nb\n", first))
    expect(m.logged("found invalid file"), [])


def plain_http_gets_a_hint(folder):
    m = TlsMember(folder).start()
    with socket.create_connection((LOOPBACK, m.port), timeout=DEADLINE_S) as plain:
        expect_in("Client sent an HTTP request to an HTTPS server", get(plain))


def register(tap):
    tap.case("listeners: gRPC, HTTP/1.1 and HTTP/2 share a port",
             grpc_and_both_http_versions_share_a_port)
    tap.case("listeners: a JSON watch streams over HTTP/2", a_json_watch_streams_over_http2)
    tap.case("listeners: too large a body is refused", too_large_a_body_is_refused_over_http2)
    tap.case("listeners: pings are not limited", pings_are_not_limited_on_a_shared_port)
    tap.case("listeners: http and https share an address", http_and_https_share_an_address)
    tap.case("listeners: HTTP can have a port of its own", http_can_have_a_port_of_its_own)
    tap.case("listeners: unixs", unixs_is_verified_by_the_file_name)
    tap.case("listeners: versions can be limited", versions_can_be_limited)
    tap.case("listeners: cipher suites have Go's names", cipher_suites_have_gos_names)
    tap.case("listeners: allowed names admit only those", allowed_names_admit_only_those)
    tap.case("listeners: without a CA no certificate is needed",
             without_a_ca_no_certificate_is_needed)
    tap.case("listeners: auto-TLS keeps its certificate", auto_tls_keeps_its_certificate)
    tap.case("listeners: plain HTTP gets a hint", plain_http_gets_a_hint)
