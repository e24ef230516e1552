"""Shared watches: what each watcher gets, how many watches the cluster has, and failures."""
import os
import random
from itertools import islice

import h2
from cluster import Cluster, upstream
from disks import copy_tree
from harness import Member, expect, expect_in, until
from proxied import (CLIENTS, DELETE, NO_LEADER, PUT, SETTINGS, Proxy, Response, Watch,
                     await_lineage, client, metric, paused, revision, rolled_back, setup, three,
                     watches_at)
from raw import KV, message, op_delete, op_put, op_txn, txn


def watchers_of_one_key_share_one_watch(folder):
    m, proxy, direct, _ = setup(folder)
    direct.put("k", "before")
    streams = [Watch(proxy).create("k").create("k") for _ in range(3)]
    expect(watches_at(m), 1)
    direct.put("k", "v")
    for stream in streams:
        expect({i: [e.value for e in got] for i, got in stream.events(2).items()},
               {0: ["v"], 1: ["v"]})
    expect([proxy.metric(f"etcd_grpc_proxy_{n}_coalescing_total") for n in ("watchers", "events")],
           [5, 5])
    for stream in streams:
        stream.close()
    until(lambda: watches_at(m) == 0, "the shared watch ends with its last watcher")


def a_watcher_from_the_past_catches_up_and_then_shares(folder):
    m, proxy, direct, _ = setup(folder)
    live = Watch(proxy).create("k")
    revisions = [revision(direct.put("k", str(i))) for i in range(4)]
    expect(live.values(4), list("0123"))
    past = Watch(proxy).create("k", start=revisions[1])
    future = Watch(proxy).create("k", start=revisions[-1] + 2)
    expect(past.values(3), list("123"))
    until(lambda: watches_at(m) == 2, "the shared watch, and that of the future start")
    for value in "45":
        direct.put("k", value)
    expect([past.values(2), live.values(2), future.values(1)], [list("45"), list("45"), ["5"]])
    until(lambda: watches_at(m) == 1, "one watch at the cluster")


def each_watcher_has_its_own_options(folder):
    _, proxy, direct, _ = setup(folder)
    watch = Watch(proxy).create("k", id=1).create("k", prev_kv=True).create("k", filter=PUT)
    watch.create("k", filter=bytes([DELETE]))
    direct.put("k", "v")
    direct.delete("k")
    expect({i: [(e.type, e.previous) for e in got] for i, got in watch.events(6).items()},
           {1: [(PUT, None), (DELETE, None)], 0: [(PUT, None), (DELETE, (b"k", b"v"))],
            2: [(DELETE, None)], 3: [(PUT, None)]})


def control_responses_equal_the_members(folder):
    m, proxy, direct, _ = setup(folder)
    direct.put("k", "1")
    direct.compact(revision(direct.put("k", "2")), physical=True)

    def transcript(server):
        watch, seen = Watch(server), []
        for key, options in (("k", {"id": 5}), ("k", {"id": 5}), ("b", {"end": "a"}),
                             ("k", {"start": -1}), ("", {}), ("k", {"start": 2})):
            seen.append(watch.request(key, **options).next())
        seen.append(watch.next())
        watch.cancel(99)
        watch.cancel(5)
        seen.append(watch.next())
        return [(r.id, r.created, r.canceled, r.compacted, r.reason) for r in seen]

    expect(transcript(proxy), transcript(m))


def progress_requests_pass_through(folder):
    _, proxy, direct, _ = setup(folder)
    first = revision(direct.put("a", "1"))
    watch = Watch(proxy).create("b")
    for _ in range(2):
        latest = revision(direct.put("unwatched"))
        response = watch.progress().next()
        expect((response.id, response.revision, response.events), (-1, latest, []))
    watch.request("a", start=first).progress()
    expect(watch.next().created, True)
    expect(watch.values(1), ["1"], "progress is reported only after the events before it")
    expect(watch.next().revision, latest)


def periodic_progress_goes_only_to_watchers_that_ask(folder):
    _, proxy, direct, _ = setup(folder, member_flags=["--watch-progress-notify-interval=100ms"])
    watch = Watch(proxy).create("k").create("k", progress=True)
    latest = revision(direct.put("other"))
    while (response := watch.next()).revision < latest:
        expect((response.id, response.events), (1, []))
    expect((response.id, response.events), (1, []))


def large_responses_are_fragmented_on_request(folder):
    _, proxy, direct, _ = setup(folder)
    for i in range(3):
        direct.put(f"k{i}", "v" * 900000)
    whole, parts = (Watch(proxy).create("k", end="l", prev_kv=True, fragment=f) for f in (0, 1))
    direct.delete("k", "l")
    expect(len(whole.next().events), 3)
    expect([(len(r.events), r.fragment) for r in (parts.next(), parts.next())],
           [(2, True), (1, False)])


def watchers_resume_when_the_member_restarts(folder):
    m, proxy, direct, _ = setup(folder)
    watches = [Watch(proxy).create("k") for _ in range(2)]
    direct.put("k", "0")
    expect([watch.values(1) for watch in watches], [["0"]] * 2)
    with paused(proxy):  # so that it misses the next events
        m.kill()
        direct = client(m.start())
        direct.put("k", "1")
        direct.put("k", "2")
    direct.put("k", "3")
    expect([watch.values(3) for watch in watches], [list("123")] * 2)
    until(lambda: watches_at(m) == 1, "one watch at the cluster")


def a_restore_cancels_the_watches_that_were_ahead_of_it(folder):
    m, proxy, direct, _ = setup(folder)
    with rolled_back(m, proxy):
        busy = Watch(proxy).create("k")
        direct.put("k", "lost")
        expect(busy.values(1), ["lost"])
        quiet = Watch(proxy).create("quiet")
    expect([(r.canceled, r.compacted) for r in (busy.next(), quiet.next())], [(True, 1)] * 2)


def a_restore_cancels_the_watches_that_it_has_passed(folder):
    m, proxy, direct, _ = setup(folder)
    await_lineage(m)
    with rolled_back(m, proxy, puts=2):
        watch = Watch(proxy).create("k")
        direct.put("k", "lost")
        expect(watch.values(1), ["lost"])
    ended = watch.next()
    expect((ended.canceled, ended.compacted), (True, 3))


def a_copied_directory_cancels_the_watches_whose_last_event_it_lacks(folder):
    m, proxy, direct, _ = setup(folder, "--namespace=in/")
    watches = {key: Watch(proxy).create(key).create(key) for key in ("put", "del", "a", "b")}
    for key in watches:
        direct.put(f"in/{key}", "saved")
    direct.delete("in/b")
    with paused(proxy):
        m.stop()
        copy_tree(m.data, f"{folder}/copy")
        direct = client(m.start())
    filtered = Watch(proxy).create("put", filter=DELETE).create("del", filter=PUT)
    direct.put("in/put", "lost")
    direct.delete("in/del")
    filtered.events(2)
    for key, watch in watches.items():
        watch.events(2 if key == "a" else 4)
    with paused(proxy):
        m.kill()
        copy_tree(f"{folder}/copy", m.data)
        direct = client(m.start())
        last = max(revision(direct.put(f"in/{key}", "new")) for key in ("put", "x", "a", "b"))
    for watch in (watches["put"], watches["del"], filtered):
        expect({(r.id, r.compacted) for r in (watch.next(), watch.next())}, {(0, last), (1, last)})
    for key in "ab":
        expect({e.value for got in watches[key].events(2).values() for e in got}, {"new"})


def a_key_that_one_txn_has_put_and_deleted_is_no_restore(folder):
    m, proxy, direct, _ = setup(folder)
    watch = Watch(proxy).create("k").create("k", filter=PUT).create("k", filter=DELETE)
    steps = [op_txn(success=[op]) for op in (op_put("k", "v"), op_delete("k"))]
    expect(direct.call(KV + "Txn", txn(success=steps)).code, 0)
    watch.events(4)
    with paused(proxy):
        m.kill()
        direct = client(m.start())
        direct.put("k", "new")
        direct.delete("k")
    expect({i: [e.type for e in got] for i, got in watch.events(4).items()},
           {0: [PUT, DELETE], 1: [DELETE], 2: [PUT]})


def a_restore_cancels_the_watches_that_were_not_read(folder):
    m, proxy, _, _ = setup(folder)
    with rolled_back(m, proxy):
        for i in range(30):
            m.ctl("put", "k", input=f"{i:<300000}")
        unread = [Watch(proxy).create("k", start=2, end=f"l{i}") for i in range(16)]
        until(lambda: watches_at(m) <= 16 + 8, "watchers without a watch at the cluster")
    for watch in unread:
        response = watch.next()
        while response.events:
            response = watch.next()
        expect((response.canceled, response.compacted), (True, 1))


def a_watcher_of_a_future_revision_survives_a_restart(folder):
    m, proxy, direct, _ = setup(folder)
    watch = Watch(proxy).create("k", start=revision(direct.put("k")) + 2)
    with paused(proxy):
        m.kill()
        direct = client(m.start())
    until(lambda: watches_at(m) == 2, "the shared watch resumes, and that of the start")
    for value in "12":
        direct.put("k", value)
    expect(watch.values(1), ["2"])
    until(lambda: watches_at(m) == 1, "only the shared watch is left")


def a_watcher_of_an_abandoned_history_is_canceled(folder):
    m, proxy, direct, _ = setup(folder)
    with rolled_back(m, proxy):
        seen = revision(direct.put("k", "lost"))
    watch = Watch(proxy).create("k").create("k", start=(1 << 63) - 3)
    for watch_id, start in ((2, seen + 1), (3, 10**9)):
        ended = watch.create("k", start=start).next()
        expect((ended.id, ended.canceled, ended.compacted), (watch_id, True, 1))
    client(m).put("k", "new")
    expect(watch.values(1), ["new"])


def a_member_that_lags_is_not_taken_for_a_restored_one(folder):
    """Two proxies in between decide which member is reachable."""
    group = Cluster(folder, programs=[SETTINGS["member"]] * 3, proxied=True).start()
    leader = group.leader()
    lagging = group.others(leader)[0]
    first, second = Proxy(folder, [leader]).start(), Proxy(folder, [lagging])
    proxy = Proxy(folder, [first, second]).start()
    watch = Watch(proxy).create("k")
    group.isolate(lagging)
    until(lambda: client(leader).put("k", "0").code == 0, "a write")
    expect(watch.values(1), ["0"])
    second.start()
    proxy.wait_for("connected to an endpoint", 2)
    first.kill()
    checks = 'grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Txn"'
    for failed in range(6):  # all five attempts of one check, and one of the next
        until(lambda n=failed: second.metric(checks) > n, "a linearizable check fails")
    group.heal()
    until(lambda: client(leader).put("k", "1").code == 0, "a write")
    until(lambda: watch.next().events[-1].value == "1", "its event")


def watchers_that_cannot_resume_are_canceled(folder):
    m, proxy, direct, _ = setup(folder)
    watches = [Watch(proxy).create("k") for _ in range(2)]
    with paused(proxy):
        m.kill()
        direct = client(m.start())
        direct.put("k", "1")
        compacted = revision(direct.put("k", "2"))
        direct.compact(compacted, physical=True)
    expect([(r.id, r.canceled, r.compacted) for r in (watch.next() for watch in watches)],
           [(0, True, compacted)] * 2)


def an_idle_watcher_resumes_after_a_compaction(folder):
    m, proxy, direct, _ = setup(folder)
    watch = Watch(proxy).create("k")
    direct.put("other")
    direct.compact(revision(direct.put("other")), physical=True)
    sent = 'grpc_server_msg_sent_total{grpc_method="Watch"'
    target = metric(m, sent) + 1
    until(lambda: metric(m, sent) >= target, "a progress response", pause_s=0.2)
    until(lambda: proxy.http("/health")[0] == 200, "a response that follows it")
    with paused(proxy):
        m.kill()
        client(m.start()).put("k", "v")
    expect(watch.values(1), ["v"])


def a_quiet_watcher_that_falls_behind_needs_no_older_revision(folder):
    m, proxy, direct, _ = setup(folder)
    slow = Watch(proxy).create("quiet").create("busy", end="busz")
    fast = Watch(proxy).create("quiet")
    direct.put("other")
    direct.compact(revision(direct.put("other")), physical=True)

    def pass_by(count):
        m.ctl("import", "--null", "--batch=1",
              input="".join(f"busy{i}\0{'v' * 1_000_000}\0" for i in range(count)))
        direct.put("quiet", str(count))
        expect(fast.values(1), [str(count)])

    pass_by(4)
    pass_by(10)
    events = slow.events(16)
    expect(([e.value for e in events[0]], len(events[1])), (["4", "10"], 14))


def clients_that_do_not_read_keep_few_watches(folder):
    m, proxy, _, _ = setup(folder)
    for i in range(30):
        m.ctl("put", "k", input=f"{i:<300000}")
    unread = [Watch(proxy).create("k", start=2 + i % 2, end=f"l{i}") for i in range(16)]
    until(lambda: watches_at(m) <= 16 + 8, "few watches that catch up")
    for i in (0, 15):
        expect([int(v) for v in unread[i].values(30 - i % 2)], list(range(i % 2, 30)))


def clients_that_do_not_read_keep_no_other_out(folder):
    """Each revision fills a response from history. Five clients stall at the first, the proxy
    keeps the second, and the member the third, a deletion. Those 45 MB are more than its limit
    for one connection, but a stream counts only with a part of them."""
    m, proxy, direct, through = setup(folder)
    start = revision(direct.put("a", "0")) + 10
    pairs = [(f"k{i}", 1_000_000) for i in range(9)] + [(f"ka{i}", 1_100_000) for i in range(2)]
    m.ctl("import", "--null", "--batch=1",
          input="".join(f"{key}\0{'v' * size}\0" for key, size in pairs))
    direct.delete("k0", "k:")
    for i in range(5):
        create = message((1, message((1, "k"), (2, f"l{i}"), (3, start), (6, True))))
        CLIENTS.enter_context(h2.ask(proxy, "Watch/Watch", create, ends=False))
    sent = "etcd_network_client_grpc_sent_bytes_total"
    until(lambda: SETTINGS["member"] or metric(m, sent) > 45_000_000, "the deletions are queued")
    expect(through.put("a", "1").status, (0, ""))
    expect("on which the member refuses calls" in proxy.log(), False, "a second connection")
    expect(Watch(proxy).create("a", start=start - 10).values(2)[:2], ["0", "1"])


def streams_end_when_the_cluster_stays_away(folder):
    m, proxy, _, _ = setup(folder)
    watch, led = Watch(proxy).create("k"), Watch(proxy, hasleader="true").create("k")
    m.kill()
    expect(watch.end(), (14, "grpc-proxy: no endpoint of the cluster is reachable"))
    expect(led.end(), NO_LEADER)


def raw_connection(proxy):
    link = CLIENTS.enter_context(h2.connect(proxy, h2.PREFACE + h2.frame(h2.SETTINGS)))
    return link, h2.frames(CLIENTS.enter_context(link.makefile("rb")))


def await_end_of_stream(received):
    next(flags for kind, flags, _, _ in received if kind == h2.HEADERS and flags & h2.END_STREAM)


def positions_that_no_client_takes_over_make_room_for_new_ones(folder):
    m, proxy, _, _ = setup(folder, "--memory-limit=64MiB")
    link, received = raw_connection(proxy)
    link.sendall(h2.headers(1, {":method": "POST", ":scheme": "http",
                                ":path": "/etcdserverpb.Watch/Watch",
                                "content-type": "application/grpc"}))
    for i in range(1200):  # 18 MiB of requests; 8 MiB may stay, beside 4 MiB of idle buffers
        create = message((1, message((1, "a"), (2, f"b{i:<16000}"))))
        link.sendall(h2.frame(h2.DATA, 0, 1, len(create).to_bytes(5, "big") + create))
        next(kind for kind, _, _, _ in received if kind == h2.DATA)
    m.kill()
    await_end_of_stream(received)
    until(lambda: proxy.metric("etcd_grpc_proxy_held_bytes") < 15 << 20, "positions are dropped")
    m.start()
    proxy.wait_for("connected to an endpoint", 2)
    expect_check_after_the_end_of_a_stream(folder, m, proxy)


def a_client_that_resumes_after_its_stream_has_ended_is_checked(folder):
    expect_check_after_the_end_of_a_stream(folder, *setup(folder)[:2])


def expect_check_after_the_end_of_a_stream(folder, m, proxy):
    with paused(proxy):
        m.stop()
        copy_tree(m.data, f"{folder}/copy")
        m.start()
    lost = revision(client(m).put("k", "lost"))
    link, received = raw_connection(proxy)

    def watch(stream, start):
        """Returns the response after that of the creation."""
        create = message((1, message((1, "k"), (3, start))))
        link.sendall(h2.call("/etcdserverpb.Watch/Watch", create, stream))
        body = (byte for kind, _, _, data in received if kind == h2.DATA for byte in data)
        responses = (Response(bytes(islice(body, int.from_bytes(islice(body, 5), "big"))))
                     for _ in range(2))
        expect(next(responses).created, True)
        return next(responses)

    expect(watch(1, lost).events[0].value, "lost")
    m.kill()
    await_end_of_stream(received)
    copy_tree(f"{folder}/copy", m.data)
    with paused(proxy):
        direct = client(m.start())
        last = max(revision(direct.put("k", "new")) for _ in range(2))
    expect(watch(3, lost + 1).compacted, last)
    expect(watch(5, last).events[0].value, "new")


def only_streams_that_require_a_leader_end_without_one(folder):
    group = three(folder)
    proxy = Proxy(folder, [group[0]]).start()
    watch, led = Watch(proxy).create("k"), Watch(proxy, hasleader="true").create("k")
    for other in group.others(group[0]):
        other.kill()
    expect(led.end(), NO_LEADER)
    expect(Watch(proxy, hasleader="true").request("k").end(), NO_LEADER)
    group.start()[0].insist("put", "k", "v")
    expect(watch.values(1), ["v"])


def check_slow_watcher(folder, count):
    m, proxy, direct, _ = setup(folder)
    slow, fast = Watch(proxy).create("k"), Watch(proxy).create("k")
    before = proxy.memory_mib()
    for i in range(count):
        direct.put("k", f"{i:<500000}")
        expect(int(fast.values(1)[0]), i, "a slow watcher delays no other")
    expect([int(value) for value in slow.values(count)], list(range(count)))
    until(lambda: watches_at(m) == 1, "one watch at the cluster")
    return proxy.memory_mib() - before


def a_slow_watcher_loses_nothing(folder):
    check_slow_watcher(folder, 30)


def a_slow_watcher_costs_bounded_memory(folder):
    growth = check_slow_watcher(folder, 200)
    # Upstream's server sends the whole history as one response.
    if not SETTINGS["member"]:
        expect(growth < 80, True, f"{growth} MiB for 100 MB of events")


def many_watchers_on_one_stream_get_every_event(folder):
    _, proxy, direct, _ = setup(folder)
    watch = Watch(proxy)
    for _ in range(300):
        watch.request("k")
    expect([watch.next().id for _ in range(300)], list(range(300)))
    for i in range(10):
        direct.put("k", f"{i:<2000}")
    expect({i: [int(e.value) for e in got] for i, got in watch.events(3000).items()},
           {i: list(range(10)) for i in range(300)})


def random_watchers_get_the_exact_history_across_kills(folder):
    """Watchers begin at random revisions while members die. Each must get what one watcher at a
    member gets afterwards."""
    rng = random.Random(os.environ.get("SEED", "1"))
    group = three(folder)
    proxy = Proxy(folder, group.members).start()
    through, streams, latest = client(proxy), [], 1
    for step in range(300):
        ops = [op_put(key, str(step)) for key in rng.sample("abcd", rng.randint(1, 3))]
        answer = through.txn([], ops)
        latest = revision(answer) if answer.code == 0 else latest
        if step % 10 == 0:
            key, end = rng.choice((("a", ""), ("b", ""), ("a", "e"), ("a", "c")))
            start = rng.randint(max(1, latest - 50), latest + 3)
            streams.append((Watch(proxy).request(key, end=end, start=start), key, end, start))
        if step % 60 == 30:
            rng.choice(group.members).kill()
            group.leader()
        if step % 60 == 59:
            group.start()
    last = revision(until(lambda: (a := through.txn([], [op_put(k, "last") for k in "abcd"])).code
                          == 0 and a, "the last write"))
    history, reference = [], Watch(group[0]).create("a", end="e", start=1)
    while not history or history[-1].revision < last:
        history += reference.next().events
    for watch, key, end, start in streams:
        wanted = [e for e in history if e.revision >= start and key <= e.key < (end or key + "\0")]
        expect(watch.next().created, True)
        expect(watch.events(len(wanted)), {0: wanted}, f"{key} {end} from {start}")


def progress_that_overtakes_events_loses_none(folder):
    """Upstream 3.4.23 responds to a progress request before it sends past events."""
    m = Member(folder, program=upstream("ETCD_34")).start()
    proxy = Proxy(folder, [m]).start()
    direct = client(m)
    first, *_ = [revision(direct.put("k", str(i))) for i in range(3)]
    direct.put("other")
    watches = [Watch(proxy).create("k", start=first) for _ in range(2)]
    watches[0].progress()
    direct.put("k", "3")
    for watch in watches:
        seen = []
        while "3" not in seen:
            response = watch.next()
            seen += [event.value for event in response.events]
            if not response.events:
                expect(min(response.revision, first + 2) < first + len(seen), True, repr(response))
        expect(seen, list("0123"))
    until(lambda: watches_at(m) == 1, "the watchers share one watch")


def a_malformed_request_ends_only_its_stream(folder):
    _, proxy, direct, _ = setup(folder)
    good, bad = Watch(proxy).create("k"), Watch(proxy).create("k")
    bad.send(b"\x0a\x7f")
    expect_in("not valid protobuf", bad.end()[1])
    good.child.stdin.close()  # a watch continues without the client's side
    direct.put("k", "v")
    expect(good.values(1), ["v"])


SHORT = [watchers_of_one_key_share_one_watch, a_watcher_from_the_past_catches_up_and_then_shares,
         each_watcher_has_its_own_options, control_responses_equal_the_members,
         progress_requests_pass_through, periodic_progress_goes_only_to_watchers_that_ask,
         large_responses_are_fragmented_on_request, watchers_resume_when_the_member_restarts,
         watchers_that_cannot_resume_are_canceled, a_slow_watcher_loses_nothing,
         many_watchers_on_one_stream_get_every_event, a_malformed_request_ends_only_its_stream,
         clients_that_do_not_read_keep_no_other_out,
         a_restore_cancels_the_watches_that_were_ahead_of_it,
         a_restore_cancels_the_watches_that_it_has_passed,
         a_key_that_one_txn_has_put_and_deleted_is_no_restore,
         a_copied_directory_cancels_the_watches_whose_last_event_it_lacks,
         a_watcher_of_a_future_revision_survives_a_restart,
         a_watcher_of_an_abandoned_history_is_canceled,
         a_quiet_watcher_that_falls_behind_needs_no_older_revision]
LONG = [streams_end_when_the_cluster_stays_away, only_streams_that_require_a_leader_end_without_one,
        a_slow_watcher_costs_bounded_memory, random_watchers_get_the_exact_history_across_kills,
        an_idle_watcher_resumes_after_a_compaction, clients_that_do_not_read_keep_few_watches,
        progress_that_overtakes_events_loses_none,
        a_member_that_lags_is_not_taken_for_a_restored_one,
        a_client_that_resumes_after_its_stream_has_ended_is_checked,
        positions_that_no_client_takes_over_make_room_for_new_ones,
        a_restore_cancels_the_watches_that_were_not_read]
NEED_OUR_MEMBERS = [a_restore_cancels_the_watches_that_it_has_passed,  # upstream's have no lineage
                    a_watcher_of_an_abandoned_history_is_canceled]
