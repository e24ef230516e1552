"""Who may use the v2 API: users and their permissions, TLS, CORS and the host whitelist."""

import http.client
import json
import ssl
import subprocess

from harness import DEADLINE_S, HELPERS, expect
from pki import Authority
from ports import free_port
from v2_api import Client, add_cases, start

ROOT = "--user=root:secret"
ROUTES = ("keys", "keys/a?wait=true", "members", "members/leader", "machines", "stats/self",
          "stats/leader", "stats/store")  # fmt: skip


def with_users(folder, *flags, **permissions):
    """Starts a member with authentication. Each user has the password "pw" and one permission."""
    member = start(folder, "--bcrypt-cost=4", *flags)

    def ctl(*arguments):
        member.ctl(*arguments, programs=HELPERS)

    ctl("user", "add", "root:secret")
    ctl("user", "grant-role", "root", "root")
    for name, permission in permissions.items():
        ctl("user", "add", f"{name}:pw")
        ctl("role", "add", name)
        ctl("role", "grant-permission", name, *permission.split())
        ctl("user", "grant-role", name, name)
    ctl("auth", "enable")
    return member, Client(member, "root:secret")


def nothing_is_open_without_credentials(folder):
    member, root = with_users(folder)
    root.put("/a", "1")
    for user in (None, "root:wrong", "root:", "root", "nobody:secret", ":", "root:secret\0x"):
        client = Client(member, user)
        for route in ROUTES:
            expect(client.request("GET", f"/v2/{route}").status, 401, f"{user} {route}")
        for method in ("PUT", "POST", "DELETE"):
            expect(client.code(method, "/a"), 110)
        expect(client.request("DELETE", "/v2/members/1").status, 401)
    denied = {"errorCode": 110, "message": "The request requires user authentication"}
    expect(
        client.keys("GET", "/a").body, {**denied, "cause": "Insufficient credentials", "index": 0}
    )
    expect(root.tree(), {"/a": "1"})
    for route in ROUTES[2:]:
        expect(root.request("GET", f"/v2/{route}").status, 200, route)


def a_denial_has_its_audit_line(folder):
    member, _ = with_users(folder, f"--audit-log={folder}/audit", app="read /_v2/keys/a")
    expect(Client(member, "app:pw").code("PUT", "/a"), 110)
    expect(Client(member).code("GET", "/b", wait=True), 110)
    member.stop()
    with open(f"{folder}/audit") as audit:
        denied = [line for line in map(json.loads, audit) if line["outcome"] == "denied"]
    expect(
        [(line["user"], line["method"], line["keys"][0]["key"]) for line in denied],
        [("app", "v2 PUT", "/a"), ("", "v2 GET", "/b")],
    )
    expect(member.log().count("request denied"), 2)


def a_prefix_permission_covers_a_subtree(folder):
    member, root = with_users(folder, app="readwrite /_v2/keys/apps/a/ --prefix")
    app = Client(member, "app:pw")
    events = app.wait("/apps/a", recursive=True, stream=True)
    root.put("/apps/a", "a secret in a file")
    expect(app.code("GET", "/apps/a"), 110)
    root.ok("DELETE", "/apps", recursive=True)
    app.put("/apps/a/x/y", "1", ttl=0)
    expect([events.summary()[0] for _ in range(3)], ["delete", "set", "expire"])
    app.ok("POST", "/apps/a", value="2")
    app.ok("DELETE", "/apps/a/x", recursive=True)
    expect(list(app.tree("/apps/a").values()), ["2"])
    root.put("/apps/ab", "other")
    for method, path in (("GET", "/"), ("GET", "/apps"), ("GET", "/apps/ab"), ("GET", "/absent"),
                         ("PUT", "/apps/ab"), ("POST", "/apps"), ("DELETE", "/apps/a"),
                         ("PUT", "/apps/a/../ab")):  # fmt: skip
        expect(app.code(method, path, recursive=True), 110, f"{method} {path}")
    expect(app.code("GET", "/apps", wait=True, recursive=True), 110)
    expect(app.request("GET", "/v2/members").status, 200)
    expect(app.json("POST", "/v2/members", {"peerURLs": ["http://127.0.0.1:9"]}).status, 401)


def reading_and_writing_are_separate_rights(folder):
    member, root = with_users(
        folder,
        reader="read /_v2/keys/ --prefix",
        writer="write /_v2/keys/ --prefix",
        one="readwrite /_v2/keys/d",
    )
    reader, writer, one = (Client(member, f"{name}:pw") for name in ("reader", "writer", "one"))
    root.put("/d/k", "secret")
    expect(reader.tree(), {"/d": None, "/d/k": "secret"})
    expect([reader.code(method, "/d/k") for method in ("PUT", "DELETE")], [110, 110])
    for revealing in ({"prevValue": "guess"}, {"refresh": True, "ttl": 1000}):
        expect(writer.code("PUT", "/d/k", **revealing), 110)
    expect(writer.code("GET", "/d/k"), 110)
    expect("prevNode" in writer.ok("PUT", "/d/k", value="new"), False)
    expect(one.code("GET", "/d"), 110)
    expect(one.code("DELETE", "/d", recursive=True), 110)
    expect(one.code("PUT", "/d", prevExist=True, ttl=0), 110)
    expect(root.tree(), {"/d": None, "/d/k": "new"})


def a_password_is_hashed_once_until_it_changes(folder):
    member, _ = with_users(folder, app="readwrite /_v2/keys/ --prefix")
    app = Client(member, "app:pw")

    def logins():
        lines = member.http("/metrics")[2].splitlines()
        wanted = 'grpc_server_started_total{grpc_method="Authenticate"'
        return sum(float(line.split()[-1]) for line in lines if line.startswith(wanted))

    before = logins()
    for _ in range(5):
        app.put("/k")
    expect(logins() - before, 1)
    member.ctl(ROOT, "role", "revoke-permission", "app", "/_v2/keys/", "--prefix")
    expect((app.code("PUT", "/k"), app.request("GET", "/v2/members").status), (110, 200))
    member.ctl(ROOT, "user", "passwd", "app", "--interactive=false", input="other\n")
    expect(app.request("GET", "/v2/members").status, 401)
    app.user = "app:other"
    expect(app.request("GET", "/v2/members").status, 200)
    member.ctl(ROOT, "user", "delete", "app")
    expect(app.request("GET", "/v2/members").status, 401)
    member.ctl(ROOT, "auth", "disable")
    app.put("/k")


def a_stream_ends_when_its_right_is_gone(folder):
    everything = "read /_v2/keys/ --prefix"
    names = ("kept", "revoked", "deleted", "changed")
    member, root = with_users(folder, **dict.fromkeys(names, everything))
    member.ctl(ROOT, "auth", "disable")
    anonymous = Client(member).wait("/d/k", stream=True)
    member.ctl("auth", "enable")
    kept, revoked, deleted, changed = (
        Client(member, f"{name}:pw").wait("/d", recursive=True, stream=True) for name in names
    )
    member.ctl(ROOT, "user", "passwd", "changed", "--interactive=false", input="new\n")
    member.ctl(ROOT, "role", "revoke-permission", "revoked", "/_v2/keys/", "--prefix")
    member.ctl(ROOT, "user", "delete", "deleted")
    root.put("/d/k", "secret")
    expect(kept.summary(), ("set", "/d/k"))
    expect([wait.next() for wait in (anonymous, revoked, deleted, changed)], [None] * 4)


def cors_and_the_host_whitelist_apply(folder):
    client = Client(start(folder, "--cors=http://ok.example:80", "--host-whitelist=127.0.0.1"))
    for route in ("keys/a", "members", "machines", "stats/self"):
        response = client.request("GET", f"/v2/{route}", None, {"Host": "evil.example"})
        expect(response.status, 421, route)
    for origin, allowed in (("http://ok.example:80",) * 2, ("http://evil.example:80", None)):
        for method in ("OPTIONS", "PUT", "GET"):
            response = client.request(method, "/v2/keys/a", None, {"Origin": origin})
            expect(response.status // 100, 2 if allowed else 4)
            expect(response.headers["Access-Control-Allow-Origin"], allowed)


def tls_carries_v2_over_both_versions_of_http(folder):
    ca, port = Authority(folder, "ca"), free_port()
    own = ca.issue("server", names=["127.0.0.1"])
    flags = (f"--cert-file={own.cert}", f"--key-file={own.key}", f"--trusted-ca-file={ca.cert}")
    urls = f"--listen-client-urls=https://127.0.0.1:{port}"
    start(folder, *flags, "--client-cert-auth", urls)
    url = f"https://127.0.0.1:{port}/v2/keys/a"
    curl = [
        "curl",
        "-sS",
        "--noproxy",
        "*",
        "--cacert",
        ca.cert,
        "--cert",
        own.cert,
        "--key",
        own.key,
    ]
    for index, version in enumerate(("--http1.1", "--http2"), 2):
        put = subprocess.check_output([*curl, version, "-XPUT", "-dvalue=1", url])
        wait = subprocess.check_output([*curl, version, f"{url}?wait=true&waitIndex={index}"])
        expect((json.loads(put)["node"]["modifiedIndex"], wait), (index, put))
    context = ssl.create_default_context(cafile=ca.cert)
    anonymous = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=DEADLINE_S)
    try:
        anonymous.request("GET", "/v2/keys/a")
        status = anonymous.getresponse().status
    except OSError:
        status = None
    expect(status, None, "a client without a certificate")


def add(tap):
    add_cases(
        tap.case,
        nothing_is_open_without_credentials,
        a_denial_has_its_audit_line,
        a_prefix_permission_covers_a_subtree,
        reading_and_writing_are_separate_rights,
        a_password_is_hashed_once_until_it_changes,
        a_stream_ends_when_its_right_is_gone,
        cors_and_the_host_whitelist_apply,
        tls_carries_v2_over_both_versions_of_http,
    )
