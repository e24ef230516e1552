"""A reloaded revocation list ends the connections that it revokes, and no others."""
import http.client
import json
import signal
import ssl

from harness import DEADLINE_S, expect, expect_in, until
from pki import Authority, read, write
from tls_members import LOOPBACK, TlsMember, client_context

KEY = "aw=="


def post(connection, path, body):
    connection.request("POST", path, json.dumps(body))
    return connection.getresponse()


def outcome(action):
    try:
        return action()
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


def register(tap):
    tap.case("revoking: open connections end", open_connections_end, False)
    tap.long_case("revoking: open connections end with their CA", open_connections_end, True)
