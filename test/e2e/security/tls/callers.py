"""Who is calling, with mutual TLS and authentication."""
import json
import os

import patroni_node
from cluster import upstream
from harness import HELPERS, expect, expect_in
from patroni_node import await_true
from pki import read
from tls_cluster import SecureCluster
from tls_members import (LOOPBACK, TlsMember, authority, client_context, connect, ctl_flags,
                         file_flags, identity, read_to_end, run)

EMPTY, DENIED = "user name is empty", "permission denied"


def nameless():
    return authority().sign("no-cn", "/O=etcd", f"subjectAltName=IP:{LOOPBACK}\n", "ecdsa", (-1, 9))


def member_with_auth(folder, *flags, program=None):
    """Returns a member whose etcd-ctl has a certificate without a CommonName, and that one."""
    who = nameless()
    m = TlsMember(folder, *file_flags(who), "--bcrypt-cost=4", *flags, program=program).start()
    m.credentials = ctl_flags(who)
    m.ctl("user", "add", "root:pw", programs=HELPERS)
    m.ctl("auth", "enable", programs=HELPERS)
    return m, who


def post(m, who, path, body="{}", header=""):
    """Sends no Accept header, like Patroni. Returns the status and the body."""
    with connect(m.port, client_context(who)) as connection:
        connection.sendall(f"POST /v3/{path} HTTP/1.0\r\nHost: {LOOPBACK}\r\n{header}"
                           f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
        head, text = read_to_end(connection).decode().split("\r\n\r\n", 1)
    return int(head.split()[1]), text


def no_common_name_is_a_caller_without_rights(folder, with_upstream=False):
    m, who = member_with_auth(folder, program=upstream() if with_upstream else None)
    for command in ("member list", "alarm list", "endpoint status", "endpoint health",
                    "lease grant 600", "lease list"):
        m.ctl(*command.split(), programs=HELPERS)
    lease = m.ctl("lease", "grant", "600").split()[1]
    m.ctl("--user=root:pw", "put", "a", "b", f"--lease={lease}")
    for command, error in (("get a", DENIED), ("put a c", DENIED), ("del a", DENIED),
                           ("watch a", DENIED), ("lock a true", DENIED), ("lease list", DENIED),
                           (f"lease revoke {lease}", DENIED),
                           (f"lease keep-alive --once {lease}", DENIED),
                           (f"lease timetolive --keys {lease}", DENIED),
                           ("user list", EMPTY), ("auth disable", EMPTY), ("compaction 1", EMPTY),
                           ("defrag", EMPTY), ("member remove 1", EMPTY),
                           (f"snapshot save {folder}/db", EMPTY)):
        done = m.ctl("--command-timeout=60s", *command.split(), check=False, programs=HELPERS)
        expect_in(error, done.stderr, command)
    for path in ("cluster/member/list", "maintenance/alarm", "maintenance/status"):
        expect(post(m, who, path)[0], 200, path)
    for path, body, error in (("kv/range", '{"key":"YQ=="}', DENIED),
                              ("kv/put", '{"key":"YQ=="}', DENIED),
                              ("lock/lock", '{"name":"YQ=="}', DENIED),
                              ("maintenance/alarm", '{"action":1,"alarm":1}', EMPTY)):
        expect_in(error, post(m, who, path, body)[1], path)
    expect(post(m, identity(), "maintenance/status")[0], 400, "with a CommonName")
    for path, body in (("kv/put", '{"key":"YQ=="}'), ("maintenance/status", "{}")):
        expect_in(EMPTY, post(m, who, path, body, "Accept: */*\r\n")[1], f"{path} with Accept")


def a_websocket_ignores_accept(folder, with_upstream=False):
    m, who = member_with_auth(folder, program=upstream() if with_upstream else None)
    request = b'{"create_request":{"key":"YQ=="}}'
    with connect(m.port, client_context(who)) as connection, connection.makefile("rb") as stream:
        connection.sendall(f"GET /v3/watch HTTP/1.1\r\nHost: {LOOPBACK}\r\nAccept: */*\r\n"
                           "Upgrade: websocket\r\nConnection: Upgrade\r\n"
                           f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n"
                           "\r\n".encode())
        expect_in(" 101 ", stream.readline().decode())
        while stream.readline().strip():
            pass
        connection.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
        expect(stream.read(2), b"\x81\x7e", "a text frame with a length of two bytes")
        expect_in(DENIED, stream.read(int.from_bytes(stream.read(2), "big")).decode())


def it_takes_client_cert_auth(folder, with_upstream=False):
    m, who = member_with_auth(folder, "--client-cert-auth=false",
                              program=upstream() if with_upstream else None)
    expect_in(EMPTY, m.ctl("--command-timeout=60s", "member", "list", check=False).stderr)
    expect_in(EMPTY, post(m, who, "maintenance/status")[1])


def white_space_may_follow_a_token(folder, with_upstream=False):
    m, who = member_with_auth(folder, program=upstream() if with_upstream else None)
    token = json.loads(post(m, who, "auth/authenticate", '{"name":"root","password":"pw"}')[1])
    for header in ("Authorization: {} ", "Authorization: Bearer {}\t ", "Grpc-Metadata-Token: {} "):
        line = header.format(token["token"]) + "\r\n"
        expect(post(m, who, "kv/range", '{"key":"YQ=="}', line)[0], 200, header)


def debians_patroni_runs(folder):
    """Up to 4.1.0 it lists the members before it logs in."""
    os.chmod(folder, 0o755)
    m, who = member_with_auth(folder)
    run(["install", "-m644", authority().cert, who.cert, who.key, folder]).check_returncode()
    ca, cert, key = (f"{folder}/{os.path.basename(p)}" for p in (authority().cert, *who[:2]))
    for command in ("user add patroni:pw", "role add patroni", "user grant-role patroni patroni",
                    "role grant-permission patroni readwrite /service/ --prefix"):
        m.ctl("--user=root:pw", *command.split())

    class Patroni(patroni_node.Patroni):
        def settings(self, cluster):
            return {**super().settings(cluster),
                    "etcd3": {"hosts": m.endpoint, "protocol": "https", "cacert": ca, "cert": cert,
                              "key": key, "username": "patroni", "password": "pw"}}

    m.endpoints = m.endpoint
    root = patroni_node.debians(folder, "patroni", "python3-etcd")
    node = Patroni(folder, root, f"{root}/usr/bin", "pg1", m)
    await_true(lambda: node.sql("create table t ()") == "" or "Error" in node.log(),
               "a primary")
    leader = ["--user=root:pw", "get", "/service/test/leader", "--print-value-only"]
    expect("Error" in node.log(), False, node.log())
    await_true(lambda: m.ctl(*leader) == "pg1\n", "the leader key")


def root_promotes_through_a_follower(folder):
    cluster = SecureCluster(folder, "--client-cert-auth", "--strict-reconfig-check=false",
                            size=2).start()
    learner = cluster.add(learner=True).start()
    for member in cluster.members:
        member.credentials = ctl_flags(identity("root"))
    cluster[0].insist("user", "add", "root", "--no-password")
    cluster[0].insist("auth", "enable")
    follower = cluster.others(learner, cluster.leader(among=cluster.others(learner)))[0]
    follower.insist("get", "a")
    expect_in("promoted", follower.ctl("member", "promote", "--wait", learner.hex_id))


def refused_certificates_are_audited(folder):
    m, _ = member_with_auth(folder, "--client-cert-auth", f"--audit-log={folder}/audit")
    m.credentials = ctl_flags(identity("stranger"))
    expect(post(m, identity("stranger"), "kv/range")[0], 400)
    expect_in("user name not found", m.ctl("defrag", check=False).stderr)
    m.stop()
    found = [json.loads(line) for line in read(f"{folder}/audit").splitlines()]
    expect([(line["user"], line["method"]) for line in found if line["outcome"] == "denied"],
           [("stranger", "Range"), ("stranger", "Defragment")])


def register(tap):
    tap.case("callers: root promotes through a follower", root_promotes_through_a_follower)
    tap.case("callers: refused certificates are audited", refused_certificates_are_audited)
    for case in (no_common_name_is_a_caller_without_rights, it_takes_client_cert_auth,
                 a_websocket_ignores_accept, white_space_may_follow_a_token):
        name = case.__name__.replace("_", " ")
        tap.case(f"callers: {name}", case)
        tap.long_case(f"callers: upstream agrees: {name}", case, True)
    tap.long_case("callers: Debian's Patroni with mutual TLS and auth", debians_patroni_runs)
