"""--experimental-leasing-prefix: linearizable reads from keys that a proxy owns."""
import concurrent.futures
import itertools

import cluster
from harness import expect, until
from proxied import SETTINGS, Proxy, client, pairs, rolled_back, setup, watches_at
from raw import kvs, message, one, op_put

FLAG = "--experimental-leasing-prefix=owner/"


def own(through, direct, key, prefix="owner/"):
    """Reads the key until the proxy has taken it."""
    until(lambda: through.range(key) and pairs(direct.range(prefix + key)) == [(prefix + key, "")],
          f"the ownership of {key}")


def an_owned_key_is_read_without_the_cluster(folder):
    m, proxy, direct, through = setup(folder, FLAG, "--namespace=ns/")
    through.put("k", "1")
    own(through, direct, "k", "ns/owner/")
    expect(through.put("k", "2").header[3] > 0, True)
    expected = direct.range("ns/k")
    expect(kvs(through.range("k").body), [("k", *kvs(expected.body)[0][1:])])
    m.kill()
    proxy.wait_for("lost the connection")
    expect(pairs(through.range("k")), [("k", "2")])


def a_write_through_another_proxy_revokes_the_key(folder):
    m, _, direct, owner = setup(folder, FLAG)
    other = client(Proxy(folder, [m], FLAG).start())
    many = [op_put(f"x{i}") for i in range(100)]
    for key, write, after in (("a", lambda: other.put("a", "new"), [("a", "new")]),
                              ("b", lambda: other.delete("b"), []),
                              ("c", lambda: other.delete("c", "d"), []),
                              ("e", lambda: other.txn([], [*many, op_put("e", "new")]),
                               [("e", "new")]),
                              ("y", lambda: other.delete("xz", b"\0"), [])):
        owner.put(key, "old")
        own(owner, direct, key)
        expect(write().status, (0, ""))
        expect(pairs(owner.range(key)), after)


def writes_respond_as_without_leasing(folder):
    _, _, direct, through = setup(folder, FLAG)
    through.put("k", "1")
    own(through, direct, "k")
    expect(one(one(through.put("k", "2", (4, True)).body, 2), 5), b"1")
    failed = through.txn([message((2, 3), (3, "k"), (7, "1"))], [op_put("k", "wrong")],
                         [op_put("k", "3")])
    expect((one(failed.body, 2), failed.header), (0, direct.range("k").header))
    expect(pairs(through.range("k")), [("k", "3")])
    expect(through.put("k", "", (3, 404)).status, (5, "etcdserver: requested lease not found"))
    expect(one(through.delete("a", "l").body, 2), 1)
    expect(pairs(through.range("k")), [])


def a_key_with_a_lease_is_not_served_locally(folder):
    _, _, direct, through = setup(folder, FLAG)
    lease = one(through.lease("Grant", (1, 600)).body, 2)
    own(through, direct, "owned")
    for key in ("owned", "other"):
        through.put(key, "v", (3, lease))
        expect(pairs(through.range(key)), [(key, "v")])
    direct.lease("Revoke", (1, lease))
    expect([pairs(through.range(key)) for key in ("owned", "other")], [[], []])


def a_proxy_that_stops_gives_up_its_keys(folder):
    _, proxy, direct, through = setup(folder, FLAG)
    own(through, direct, "k")
    proxy.stop()
    until(lambda: pairs(direct.range("owner/k")) == [], "the leasing key is deleted", 30)


def a_restore_ends_the_ownership_of_all_keys(folder):
    """The backup has the proxy's lease, and its leasing key for only one of the keys."""
    m, proxy, direct, through = setup(folder, FLAG)
    own(through, direct, "a")
    with rolled_back(m, proxy):
        for key in "ab" * 10:
            through.put(key, "lost")
            own(through, direct, key)
    expect([pairs(through.range(key)) for key in "ab"], [[], []])
    own(through, client(m), "b")
    other = client(Proxy(folder, [m], FLAG).start())
    for key in "ab":
        expect(other.put(key, "new").status, (0, ""))
        expect(pairs(through.range(key)), [(key, "new")])


def a_revocation_that_fails_is_repeated_before_the_next_lease(folder):
    """A second proxy in between accepts connections while the member is down."""
    m, between, direct, _ = setup(folder)
    through = client(Proxy(folder, [between], FLAG).start())
    own(through, direct, "old")
    m.stop()
    between.kill()
    between.start()
    started = 'grpc_server_started_total{grpc_method="LeaseRevoke"'
    until(lambda: between.metric(started) >= 2, "a second revocation")
    direct = client(m.start())
    own(through, direct, "new")
    expect(pairs(direct.range("owner/old")), [])


def an_isolated_member_does_not_keep_writers_waiting(folder):
    members = cluster.Cluster(folder, programs=[SETTINGS["member"]] * 3, proxied=True).start()
    proxy = Proxy(folder, members.members, FLAG).start().wait_for("connected to an endpoint", 3)
    watched = until(lambda: next(filter(watches_at, members.members), None), "the proxy's watch")
    others = members.others(watched)
    members.make_leader(others[0])
    owner, writer = client(proxy), client(Proxy(folder, others, FLAG).start())
    own(owner, client(others[0]), "k")
    members.isolate(watched)
    until(lambda: writer.put("k", "new", grpc_timeout="10S").code == 0, "a write to the key")
    members.heal()
    read = until(lambda: (answer := owner.range("k")).code == 0 and answer, "a read")
    expect(pairs(read), [("k", "new")])


def check_no_stale_reads(m, proxies, rounds):
    """A read must see each write that was acknowledged before it began."""
    acknowledged, done = [0], []

    def read(caller):
        while not done:
            least = acknowledged[0]
            expect(int(pairs(caller.range("k"))[0][1]) >= least, True, f"a read below {least}")

    direct, writers = client(m), [client(proxy) for proxy in proxies]
    writers[0].put("k", "0")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        readers = [pool.submit(read, client(proxy)) for proxy in proxies]
        try:
            for i, writer in zip(range(1, 20 * rounds), itertools.cycle(writers)):
                if i % 20 == 1:
                    until(lambda: pairs(direct.range("owner/k")), "an owner")
                expect(writer.put("k", str(i)).status, (0, ""))
                acknowledged[0] = i
        finally:
            done.append(True)
        for reader in readers:
            reader.result()


def reads_are_linearizable_across_proxies(folder):
    m, proxy, _, _ = setup(folder, FLAG)
    check_no_stale_reads(m, [proxy, Proxy(folder, [m], FLAG).start()], 3)


def upstreams_proxy_shares_the_prefix(folder):
    m, proxy, _, _ = setup(folder, FLAG)
    theirs = Proxy(folder, [m], FLAG)
    theirs.program = cluster.upstream()
    check_no_stale_reads(m, [proxy, theirs.start()], 3)
    theirs.kill()


SHORT = [an_owned_key_is_read_without_the_cluster, a_write_through_another_proxy_revokes_the_key,
         writes_respond_as_without_leasing, a_key_with_a_lease_is_not_served_locally,
         a_proxy_that_stops_gives_up_its_keys, a_restore_ends_the_ownership_of_all_keys]
LONG = [reads_are_linearizable_across_proxies, upstreams_proxy_shares_the_prefix,
        a_revocation_that_fails_is_repeated_before_the_next_lease,
        an_isolated_member_does_not_keep_writers_waiting]
