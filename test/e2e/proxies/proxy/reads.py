"""The cache of serializable reads, and ordering. An entry can expire on a busy machine, so a case
that needs a hit repeats its steps."""
import shutil

from harness import expect, until
from proxied import (Proxy, cached, client, hits_of, member, pairs, paused, revision, rolled_back,
                     setup)
from raw import message, op_put, op_range, op_txn


def writes_through_the_proxy_invalidate_what_they_touch(folder):
    _, _, direct, through = setup(folder)
    reads = (("a", ""), ("b", ""), ("a", "c"), ("b", b"\0"))
    value_of_b = message((2, 3), (3, "b"), (7, "x"))

    def stale_after(write):
        (filled,) = {revision(through.range(*read)) for read in reads}
        direct.put("0", "elsewhere")
        expect(write().status, (0, ""))
        return [revision(cached(through, *read)) == filled for read in reads]

    for write, stale in ((lambda: through.put("a", "x"), [False, True, False, True]),
                         (lambda: through.put("z", "x"), [True, True, True, False]),
                         (lambda: through.delete("b", b"\0"), [True, False, False, False]),
                         (lambda: through.txn([], [op_txn([], [op_put("a")])]),
                          [False, True, False, True]),
                         (lambda: through.txn([value_of_b]), [True, False, False, False])):
        until(lambda w=write, s=stale: stale_after(w) == s, f"the stale entries {stale}")


def requests_that_differ_have_their_own_entries(folder):
    _, _, direct, through = setup(folder)
    for key in "abc":
        direct.put(key, key)
    options = ((), ((3, 1),), ((4, 2),), ((5, 2),), ((8, True),), ((9, True),), ((10, 3),))
    for _ in range(2):
        for more in options:
            expect(cached(through, "a", "z", *more).body, direct.range("a", "z", *more).body)


def the_reads_of_a_transaction_are_cached(folder):
    _, _, direct, through = setup(folder)

    def is_served():
        direct.put("k", "old")
        expected = direct.range("k").body
        through.txn([], [op_range("k")])
        direct.put("k", "new")
        return cached(through, "k").body == expected

    until(is_served, "the transaction's response from the cache")
    through.txn([], [op_range("j"), op_put("j", "written")])
    expect(pairs(cached(through, "j")), [("j", "written")])


def compaction_ends_cached_reads_of_old_revisions(folder):
    _, proxy, _, through = setup(folder)
    old = revision(through.put("k", "old"))
    cached(through, "k", b"", (4, old))
    new = revision(through.put("k", "new"))
    expect(pairs(cached(through, "k", b"", (4, old))), [("k", "old")])
    expect(proxy.metric("etcd_grpc_proxy_cache_hits_total"), 1)
    through.compact(new)
    expect(cached(through, "k", b"", (4, old)).status,
           (11, "etcdserver: mvcc: required revision has been compacted"))


def a_first_page_is_not_served_from_a_compacted_revision(folder):
    _, proxy, direct, through = setup(folder)
    for key in "ab":
        direct.put(key, "v")
    page = ("a", "c", (3, 1))

    def hits():
        through.range(*page)
        latest = revision(direct.put("other"))
        before = hits_of(proxy, lambda: cached(through, *page))
        direct.compact(latest)
        expect(revision(cached(through, *page)), latest)
        return before, hits_of(proxy, lambda: cached(through, *page))

    until(lambda: hits() == (1, 1), "a hit before the compaction, and one of the replaced page")


def the_cache_serves_while_the_cluster_is_down(folder):
    m, proxy, _, through = setup(folder)
    through.put("k", "v")
    through.put("l", "v")
    through.range("k")
    through.range("k", "m", (3, 1))
    through.range("later")
    until(lambda: hits_of(proxy, lambda: cached(through, "later")) == 0, "entries that expire")
    m.kill()
    proxy.wait_for("lost the connection")
    expect(proxy.http("/health")[0], 503)
    expect(pairs(cached(through, "k")), [("k", "v")])
    expect(pairs(cached(through, "k", "m", (3, 1))), [("k", "v")], "a first page")


def a_write_that_was_given_up_is_seen_when_it_takes_effect(folder):
    """A direct put stands for its late commit."""
    m, proxy, direct, through = setup(folder)
    through.put("k", "old")
    with paused(m):
        keeps_the_value = (5, True)
        expect(through.put("k", "", keeps_the_value, grpc_timeout="500m").code in (1, 4), True)
    expect(pairs(cached(through, "k")), [("k", "old")])
    direct.put("k", "new")
    until(lambda: pairs(cached(through, "k")) == [("k", "new")], "the new value")
    hits = proxy.metric("etcd_grpc_proxy_cache_hits_total")
    until(lambda: cached(through, "k") and proxy.metric("etcd_grpc_proxy_cache_hits_total") > hits,
          "the cache still serves")


def a_member_that_lags_after_a_reconnection_does_not_hide_a_write(folder):
    """A member that has lost the write, and gets it again, stands for one that lags."""
    m, proxy, _, through = setup(folder)
    through.put("k", "new")
    m.kill()
    shutil.rmtree(m.data)
    m.start()
    proxy.wait_for("connected to an endpoint", 2)
    expect(pairs(cached(through, "k")), [])
    client(m).put("k", "new")
    until(lambda: pairs(cached(through, "k")) == [("k", "new")], "the new value")


def a_restore_empties_the_cache(folder):
    m, proxy, _, through = setup(folder)
    through.put("k", "saved")
    with rolled_back(m, proxy):
        at = (4, revision(through.put("k", "lost")))
        cached(through, "k")
        cached(through, "k", b"", at)
    expect(pairs(cached(through, "k")), [("k", "saved")])
    through.put("k", "new")
    expect(pairs(cached(through, "k", b"", at)), [("k", "new")])


def ordering_never_returns_a_lower_revision(folder):
    """Two unrelated members stand for a current one and one that lags."""
    ahead, behind = member(folder, name="ahead"), member(folder, name="behind")
    highest = revision(client(ahead).put("k", "v"))
    proxy = Proxy(folder, [ahead, behind], "--experimental-serializable-ordering").start()
    through = client(proxy.wait_for("connected to an endpoint", 2))
    seen = [revision(cached(through, f"k{i}")) for i in range(40)]
    expect(seen, sorted(seen))
    expect(seen[-1], highest)
    expect([revision(cached(through, f"k{i}")) for i in range(40)], [highest] * 40, "the cache")
    expect(revision(through.txn([], [op_range("k")])), highest)
    ahead.kill()
    proxy.wait_for("lost the connection")
    expect(cached(through, "other").status,
           (2, "etcdclient: no cluster members have a revision higher than the previously "
               "received revision"))


def ordering_waits_for_the_cluster(folder):
    m = member(folder)
    m.stop()
    proxy = Proxy(folder, [m], "--experimental-serializable-ordering").spawn()
    proxy.wait_for("ordering recovery failed")
    expect("started gRPC proxy" in proxy.log(), False)
    m.start()
    proxy.wait_for("started gRPC proxy")


SHORT = [writes_through_the_proxy_invalidate_what_they_touch,
         requests_that_differ_have_their_own_entries, the_reads_of_a_transaction_are_cached,
         compaction_ends_cached_reads_of_old_revisions, the_cache_serves_while_the_cluster_is_down,
         a_first_page_is_not_served_from_a_compacted_revision,
         a_write_that_was_given_up_is_seen_when_it_takes_effect,
         a_member_that_lags_after_a_reconnection_does_not_hide_a_write,
         a_restore_empties_the_cache, ordering_never_returns_a_lower_revision]
LONG = [ordering_waits_for_the_cluster]
