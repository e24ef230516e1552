"""With authentication, no user gets from the proxy what only another may read."""
from auth_api import BAD_TOKEN, DENIED, NO_USER, READ, READWRITE
from harness import expect, until
from keep_alives import RECEIVED, KeepAlive, grant
from proxied import (SETTINGS, Proxy, Watch, cached, client, member, metric, no_user, pairs, paused,
                     setup, watches_at)
from raw import KV, op_range, txn

REFUSED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


def with_users(folder, *flags):
    """Alice and Carol may read "secret", and Bob may write "public". Also returns their tokens."""
    m, proxy, root, through = setup(folder, *flags)
    root.add_user("alice", (READ, "secret", ""), (READ, "large", ""))
    root.add_user("carol", (READ, "secret", ""))
    root.add_user("bob", (READWRITE, "public", ""))
    root.enable().put("secret", "1")
    return m, proxy, root, through, [through.login(user) for user in ("alice", "bob", "carol")]


def revoke(root, user):
    root.must("UserRevokeRole", (1, user), (2, user))


def the_cache_checks_every_reader(folder):
    _, proxy, root, through, (alice, bob, carol) = with_users(folder)
    for fill in (lambda: through.range("secret", token=alice),
                 lambda: through.call(KV + "Txn", txn([], [op_range("secret")]), token=alice)):
        expect(fill().status, (0, ""))
        expect(cached(through, "secret", token=bob).status, DENIED)
        expect(cached(through, "secret", token="forged.1").status, BAD_TOKEN)
        expect(cached(through, "secret").status, no_user())
    expect(proxy.metric("etcd_grpc_proxy_cache_hits_total"), 0)

    def read_after_alice():
        through.range("secret", token=alice)
        expect(pairs(cached(through, "secret", token=carol)), [("secret", "1")])
        return proxy.metric("etcd_grpc_proxy_cache_hits_total")

    until(read_after_alice, "a hit before the entry expires")
    revoke(root, "alice")
    expect(cached(through, "secret", token=alice).status, DENIED)


def a_lagging_member_does_not_open_newer_entries(folder):
    """An unrelated member stands for one that has not yet applied the change of permissions."""
    current, lagging = member(folder, name="current"), member(folder, name="lagging")
    root = client(current).enable()
    root.put("secret", "1")
    proxy = Proxy(folder, [current, lagging]).start().wait_for("connected to an endpoint", 2)
    through = client(proxy)
    until(lambda: pairs(through.range("secret", token=root.token)), "a read at the current member")
    answer = cached(through, "secret")  # in turn, its check goes to the lagging member
    expect((answer.status, answer.messages), (no_user(), []))


def enabling_authentication_closes_the_cache(folder):
    _, _, direct, through = setup(folder)
    through.range("old")
    token = direct.enable().token
    direct.put("new", "secret")
    through.range("new", token=token)
    expect(cached(through, "new").status, no_user(), "what only a user has read, at once")
    expect(cached(through, "old").status, no_user(), "what was public before")
    direct.must("AuthDisable")
    through.range("old")
    through.must("AuthEnable")
    expect(cached(through, "old").status, no_user(), "at once if the proxy sees the change")


def the_first_read_after_enabling_authentication_is_refused(folder):
    for flags in ((), ("--experimental-leasing-prefix=owner/",)):
        m = member(folder, name=f"m{len(flags)}")
        direct, through = client(m), client(Proxy(folder, [m], *flags).start())
        read = through.range if flags else lambda key, through=through: cached(through, key)
        direct.add_user("root")
        direct.must("UserGrantRole", (1, "root"), (2, "root"))
        expect([read("k").status for _ in range(2)], [(0, "")] * 2)
        direct.must("AuthEnable")
        expect(read("k").status, no_user())


def an_outage_does_not_reopen_the_cache(folder):
    """No client tells the proxy that authentication is on."""
    m, proxy, direct, through = setup(folder)
    through.range("k")
    direct.enable()
    code = "InvalidArgument" if no_user() == NO_USER else "PermissionDenied"
    refused = f'grpc_server_handled_total{{grpc_code="{code}",grpc_method="Txn"'
    until(lambda: metric(m, refused), "the proxy's own check")
    expect(through.call("/etcdserverpb.Maintenance/Status", token=direct.token).status, (0, ""))
    m.kill()
    proxy.wait_for("lost the connection")
    expect(cached(through, "k", grpc_timeout="300m").messages, [])


def the_cache_opens_again_without_authentication(folder):
    m, _, direct, through = setup(folder)
    through.range("k")
    direct.enable()
    expect(cached(through, "k").status, no_user())
    direct.must("AuthDisable")
    checks = 'grpc_server_handled_total{grpc_code="OK",grpc_method="Txn"'
    before = metric(m, checks)
    through.range("k")
    for key in "ab":
        direct.put(key, "v")
    first_page = ("a", "c", (3, 1))
    through.range(*first_page)
    until(lambda: metric(m, checks) >= before + 2, "checks in the background")
    with paused(m):
        expect(cached(through, *first_page, grpc_timeout="30S").status, (0, ""), "a first page")
        expect(cached(through, "k").status, (0, ""), "also while the member hangs")


def a_member_that_hangs_neither_blocks_nor_opens_the_cache(folder):
    hung, other = member(folder, name="hung"), member(folder, name="other")
    through = client(Proxy(folder, [hung, other]).start().wait_for("connected to an endpoint", 2))
    through.range("k")
    with paused(hung):
        expect([cached(through, "k").status for _ in range(4)], [(0, "")] * 4)
        client(other).enable()
        expect([cached(through, "k", grpc_timeout="1S").messages for _ in range(4)], [[]] * 4)


def a_shared_watch_checks_every_watcher(folder):
    m, proxy, root, through, (alice, bob, carol) = with_users(folder)
    allowed = [Watch(proxy, token=token).create("secret")
               for token in (alice, through.login("alice"), carol)]
    expect(watches_at(m), 1 if SETTINGS["member"] else 2,
           "one watch for each user, unless the member is upstream's and names none")
    denied = Watch(proxy, token=bob)
    for options in ({}, {"start": 1}):
        refusal = denied.request("secret", **options).next()
        expect((refusal.id, refusal.created, refusal.canceled, refusal.reason),
               (-1, True, True, REFUSED))
    expect(Watch(proxy).request("secret").next().canceled, True, "without a token")
    denied.create("public")
    root.put("secret", "2")
    root.put("public", "3")
    expect([watch.values(1) for watch in (*allowed, denied)], [["2"], ["2"], ["2"], ["3"]])
    revoke(root, "alice")
    expect(Watch(proxy, token=alice).request("secret").next().reason, REFUSED,
           "also the first watcher's token")


def watchers_resume_each_with_its_own_permission(folder):
    """An event above --max-recv-bytes breaks the proxy's stream, and leaves the tokens valid."""
    _, proxy, root, _, (alice, bob, carol) = with_users(folder, "--max-recv-bytes=1000")
    root.must("UserGrantRole", (1, "bob"), (2, "carol"))
    Watch(proxy, token=alice).create("large")
    revoked, allowed = (Watch(proxy, token=token).create("secret") for token in (alice, carol))
    deleted = Watch(proxy, token=bob).create("secret")
    revoke(root, "alice")
    root.must("UserDelete", (1, "bob"))
    root.put("large", "v" * 2000)
    expect(revoked.end()[0], 14)
    expect(deleted.end()[0], 14, "a client gets a new token when its stream is Unavailable")
    root.put("secret", "2")
    expect(allowed.values(1), ["2"])


def a_denied_keep_alive_ends_only_its_stream(folder):
    m, proxy, root, _, (_, bob, _) = with_users(folder)
    grant(root, 1, 2, 3)
    root.put("secret", "", (3, 2))
    streams = [KeepAlive(proxy, token=bob) for _ in range(3)]
    with paused(m):
        for lease, stream in enumerate(streams, 1):
            stream.ask(lease)
            until(lambda n=lease: proxy.metric(RECEIVED) == n, "the request")
    expect((streams[0].next(), streams[1].end(), streams[2].next()), ((1, 600), DENIED, (3, 600)))


def health_and_ordering_work_with_authentication(folder):
    _, proxy, _, _, (alice, _, _) = with_users(folder, "--experimental-serializable-ordering")
    proxy.stop()
    proxy.start()
    until(lambda: proxy.http("/proxy/health")[0] == 200, "health")
    expect(pairs(cached(client(proxy), "secret", token=alice)), [("secret", "1")])


def leasing_serves_no_user_from_its_keys(folder):
    _, _, direct, through = setup(folder, "--experimental-leasing-prefix=owner/")
    through.put("secret", "1")
    through.range("secret")
    direct.add_user("bob", (READWRITE, "public", ""))
    direct.enable()
    bob = through.login("bob")
    expect(through.range("secret", token=bob).status, DENIED)
    until(lambda: through.range("secret").status == no_user(), "a refusal without a token")
    expect(through.put("public", "2", token=bob).status, (0, ""), "without access to owner/")
    expect(through.put("secret", "2", token=bob).status, DENIED)


SHORT = [the_cache_checks_every_reader, enabling_authentication_closes_the_cache,
         a_shared_watch_checks_every_watcher, watchers_resume_each_with_its_own_permission,
         a_denied_keep_alive_ends_only_its_stream, health_and_ordering_work_with_authentication,
         leasing_serves_no_user_from_its_keys, a_lagging_member_does_not_open_newer_entries,
         the_first_read_after_enabling_authentication_is_refused,
         an_outage_does_not_reopen_the_cache]
LONG = [the_cache_opens_again_without_authentication,
        a_member_that_hangs_neither_blocks_nor_opens_the_cache]
