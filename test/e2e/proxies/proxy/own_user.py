"""--user: the proxy's own calls work with authentication, and lend no right to a client."""
from auth_api import CHEAP, DENIED, READ, READWRITE
from harness import expect, expect_in, until
from proxied import Proxy, Watch, cached, client, member, metric, no_user, pairs
from raw import all_of, one

LEASING = "--experimental-leasing-prefix=owner/"
REGISTERS = ("--resolver-prefix=proxies", "--resolver-ttl=60")
ROOT = "--user=root:root-secret"
MEMBER_LIST = "/etcdserverpb.Cluster/MemberList"


def secured(folder, *flags):
    """The user "proxy" has rights on its own keys only."""
    m = member(folder, CHEAP, *flags)
    root = client(m)
    root.add_user("proxy", (READWRITE, "owner/", "owner0"), (READWRITE, "proxies/", "proxies0"))
    root.add_user("alice", (READWRITE, "k", "l"))
    root.add_user("bob", (READ, "k", "l"))
    root.add_user("carol", (READWRITE, "k", "l"), (READ, "owner/", "owner0"))
    root.add_user("nobody")
    return m, root.enable()


def own(through, root, key):
    name = "owner/" + key
    until(lambda: through.range(key) and pairs(root.range(name)) == [(name, "")], f"the key {name}")


def as_user(proxy, user):
    api = client(proxy)
    api.token = api.login(user)
    return api


def registration_and_sync_follow_a_changed_password(folder):
    m, root = secured(folder)
    with open(f"{folder}/password", "w") as file:
        file.write("proxy-secret\n")
    proxy = Proxy(folder, [m], *REGISTERS, "--endpoints-auto-sync-interval=50ms", "--user=proxy",
                  f"--password-file={folder}/password").start()
    proxy.wait_for("registered session").wait_for("set etcd endpoints by autoSync")
    expect([key for key, _ in pairs(root.range("proxies/", "proxies0"))],
           [f"proxies/{proxy.endpoint}"])
    expect("request denied" in m.log(), False, m.log())
    root.must("UserChangePassword", (1, "proxy"), (2, "changed"))
    proxy.wait_for("the proxy cannot log in")
    logins = 'grpc_server_handled_total{grpc_code="OK",grpc_method="Authenticate"'
    before = metric(m, logins)
    with open(f"{folder}/password", "w") as file:
        file.write("changed\r\n")
    until(lambda: metric(m, logins) > before, "a login with the new password")
    proxy.stop()
    expect(pairs(root.range("proxies/", "proxies0")), [], "the registration is revoked")
    expect("proxy-secret" in proxy.log(), False)


def the_proxy_logs_in_once_authentication_is_enabled(folder):
    m = member(folder)
    proxy = Proxy(folder, [m], *REGISTERS, ROOT).start().wait_for("registered session")
    root = client(m).enable()
    proxy.stop()
    expect(pairs(root.range("proxies/", "proxies0")), [], "the registration is revoked")


def even_root_lends_nothing(folder):
    m, root = secured(folder)
    root.put("k", "secret")
    Proxy(folder, [m], *REGISTERS, ROOT).start().wait_for("registered session")
    proxy = Proxy(folder, [m], LEASING, *REGISTERS, ROOT).start().wait_for("registered session")
    own(as_user(proxy, "alice"), root, "k")
    for caller, refusal in ((client(proxy), no_user()), (as_user(proxy, "nobody"), DENIED)):
        for answer in (caller.range("k"), cached(caller, "k"), caller.range("k2"),
                       caller.range("owner/k"), caller.put("k", "x"), caller.delete("k")):
            expect((answer.status, answer.messages), (refusal, []))
        expect(len(all_of(caller.call(MEMBER_LIST).body, 2)), 1, "the registry is not shown")
    expect(len(all_of(as_user(proxy, "root").call(MEMBER_LIST).body, 2)), 2)
    expect(as_user(proxy, "bob").put("k", "x").status, DENIED)
    expect(Watch(proxy).request("k").next().canceled, True)
    expect(pairs(root.range("owner/", "owner0")), [("owner/k", "")], "nothing taken or revoked")
    expect(pairs(root.range("k")), [("k", "secret")])
    with open(f"/proc/{proxy.child.pid}/cmdline") as title:
        expect("root-secret" in title.read() + proxy.log(), False)


def leasing_serves_users_and_sees_their_writes(folder):
    m, root = secured(folder)
    flags = (LEASING, "--user=proxy", "--password=proxy-secret")
    owner, other = (Proxy(folder, [m], *flags).start() for _ in range(2))
    reader, ranges = as_user(owner, "bob"), 'grpc_server_started_total{grpc_method="Range"'
    for key, writer in (("k1", "alice"), ("k2", "carol")):  # without and with the guard
        root.put(key, "old")
        own(reader, root, key)
        before = metric(m, ranges)
        expect(pairs(reader.range(key)), [(key, "old")])
        expect(metric(m, ranges), before, "the value comes from the proxy")
        written = as_user(other, writer).put(key, "new", (4, True))
        expect(one(one(written.body, 2), 5), b"old")
        expect(pairs(root.range("owner/" + key)), [], "given up before the write's response")
        expect(pairs(reader.range(key)), [(key, "new")])
    own(reader, root, "k3")
    root.put("k3", "around the proxies")
    expect(pairs(reader.range("k3")), [("k3", "around the proxies")])
    root.must("UserRevokeRole", (1, "bob"), (2, "bob"))
    expect(reader.range("k3").status, DENIED)


def credentials_are_checked(folder):
    m = member(folder)
    for flags in (["--user=a"], ["--user=a:"], ["--user=:b"], ["--password=b"],
                  ["--user=a", "--password=b", "--password-file=c"]):
        status, line = Proxy(folder, [m], *flags).refusal()
        expect((status, line[:16]), (1, "give --user NAME"), str(flags))
    with open(f"{folder}/wide", "w", encoding="utf-16") as file:
        file.write("secret\n")
    for path in (f"{folder}/missing", "/dev/null", f"{folder}/wide"):
        status, line = Proxy(folder, [m], "--user=a", f"--password-file={path}").refusal()
        expect(status, 1)
        expect_in(path, line)


SHORT = [registration_and_sync_follow_a_changed_password, even_root_lends_nothing,
         the_proxy_logs_in_once_authentication_is_enabled,
         leasing_serves_users_and_sees_their_writes, credentials_are_checked]
LONG = []
