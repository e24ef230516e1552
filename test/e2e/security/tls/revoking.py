"""A reloaded revocation list or CA file ends the connections that it rejects, and no others."""
import http.client
import json
import signal
import ssl
from concurrent.futures import ThreadPoolExecutor

from corrections import corrects, judge
from harness import DEADLINE_S, expect, expect_in, until
from pki import CA_EXTENSIONS, DAY_S, Authority, openssl, read, write
from tls_members import LOOPBACK, TlsMember, authority, client_context

KEY = "aw=="


def post(connection, path, body):
    connection.request("POST", path, json.dumps(body))
    return connection.getresponse()


def outcome(action):
    """Python 3.13 leaves an EPIPE in OpenSSL's queue of errors, and reports it again for the
    thread's next read of any connection. So each action gets a thread."""
    try:
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(action).result()
    except (ssl.SSLError, ConnectionError, http.client.HTTPException):
        return b""


class Holder:
    """One connection that writes, and one that only receives the events of a watch."""

    def __init__(self, member, who):
        self.writer, watcher = (
            http.client.HTTPSConnection(LOOPBACK, member.port, context=client_context(who),
                                        timeout=DEADLINE_S) for _ in range(2))
        self.writer.connect()
        self.writer.auto_open = False
        self.events = post(watcher, "/v3/watch", {"create_request": {"key": KEY}})
        expect_in(b"created", self.events.readline())

    def put(self):
        return outcome(lambda: post(self.writer, "/v3/kv/put", {"key": KEY}).read())


def open_connections_end(folder, of_intermediate):
    root = Authority(folder, "root")
    middle = Authority(folder, "middle", parent=root)
    thief = middle.issue("thief")
    crl = write(f"{folder}/crl", read(root.crl()))
    m = TlsMember(folder, f"--trusted-ca-file={root.cert}", f"--client-crl-file={crl}").start()
    revoked, kept = Holder(m, thief), Holder(m, root.issue("honest"))
    issuer = root if of_intermediate else middle
    issuer.revoke(middle if of_intermediate else thief)
    write(crl, read(issuer.crl()))
    m.child.send_signal(signal.SIGHUP)
    until(lambda: m.logged("reloaded files"), "the reload")
    expect(revoked.put(), b"")
    expect_in(b'"revision":"2"', kept.put(), "the first write")
    expect_in(b"events", kept.events.readline())
    expect(outcome(revoked.events.readline), b"")
    expect(len(m.logged("closing a connection whose certificate has been revoked")), 2)


@corrects("A connection keeps writing after its certificate has been revoked")
def no_put_follows_a_refused_handshake(folder: str) -> None:
    """Without SIGHUP, which ends upstream's server."""
    root = Authority(folder, "root")
    thief = root.issue("thief")
    crl = write(f"{folder}/crl", read(root.crl()))
    # Upstream's JSON gateway connects to its own member, with the member's certificate.
    trusted = write(f"{folder}/trusted", read(root.cert) + read(authority().cert))
    m = TlsMember(folder, f"--trusted-ca-file={trusted}", f"--client-crl-file={crl}").start()
    revoked = Holder(m, thief)
    root.revoke(thief)
    write(crl, read(root.crl()))
    until(lambda: not outcome(lambda: Holder(m, thief)), "a refused connection", pause_s=0.2)
    judge(revoked.put(), b"")


def reload(m: TlsMember) -> None:
    for _ in range(2):  # the first line may be that of a poll that was in flight
        before = len(m.logged("reloaded files"))
        m.child.send_signal(signal.SIGHUP)
        until(lambda old=before: len(m.logged("reloaded files")) > old, "the reload")


def issued_again(ca: Authority) -> bytes:
    """Returns another certificate for the key of a root CA, which is valid from now on."""
    openssl("x509", "-req", "-in", ca.cert.replace(".crt", ".csr"), "-key", ca.own.key, "-extfile",
            write(ca.path("extensions"), CA_EXTENSIONS.encode()), "-out", ca.path("again.crt"))
    return read(ca.path("again.crt"))


def connections_end_with_their_ca(folder: str) -> None:
    """The first file has a damaged certificate, without which no such file would be loaded."""
    old, other = Authority(folder, "old"), Authority(folder, "other")
    ours, half = read(authority().cert), read(old.cert)[:200] + b"\n"
    trusted = write(f"{folder}/trusted", ours + read(other.cert) + read(old.cert) + half)
    m = TlsMember(folder, f"--trusted-ca-file={trusted}").start()
    removed, kept = Holder(m, old.issue("thief")), Holder(m, other.issue("honest"))
    write(trusted, ours + read(other.cert) + half)
    reload(m)
    expect_in(b'"revision":"2"', removed.put(), "a write while the file is incomplete")
    for holder in (removed, kept):
        expect_in(b"events", holder.events.readline())
    write(trusted, ours + issued_again(other))
    reload(m)
    expect(removed.put(), b"")
    expect_in(b'"revision":"3"', kept.put())
    expect_in(b"events", kept.events.readline())
    expect(outcome(removed.events.readline), b"")
    expect(len(m.logged("closing a connection whose CA is no longer trusted")), 2)


def an_expiry_ends_nothing(folder: str) -> None:
    """The file changes from a root to the intermediate CA, so the chain is verified again."""
    root = Authority(folder, "root")
    middle = Authority(folder, "middle", parent=root)
    trusted = write(f"{folder}/trusted", read(authority().cert) + read(root.cert))
    m = TlsMember(folder, f"--trusted-ca-file={trusted}").start()

    def connected() -> tuple | bytes:
        who = middle.issue("brief", days=(-1, 3 / DAY_S))
        return outcome(lambda: (who, Holder(m, who)))
    who, holder = until(connected, "a connection within the certificate's life")
    until(lambda: not outcome(lambda: Holder(m, who)), "the expiry", pause_s=0.5)
    write(trusted, read(authority().cert) + read(middle.cert))
    reload(m)
    expect_in(b'"revision":"2"', holder.put())


def register(tap):
    tap.case("revoking: connections end when their CA is removed", connections_end_with_their_ca)
    tap.long_case("revoking: an expiry ends nothing", an_expiry_ends_nothing)
    tap.case("revoking: open connections end", open_connections_end, False)
    tap.long_case("revoking: no put follows a refusal", no_put_follows_a_refused_handshake)
    tap.long_case("revoking: open connections end with their CA", open_connections_end, True)
