"""Calls that pass through, namespaces, endpoints, registration, flags and the HTTP routes."""
import json
import os
import signal
import socket
import subprocess

import h2
from cluster import Cluster
from harness import BIN, DEADLINE_S, SANITIZED, expect, expect_in, free_ports, until
from proxied import (BUILD, CLIENTS, DELETE, Proxy, Stream, Watch, cached, client, member, metric,
                     pairs, paused, setup, three)
from raw import CLUSTER, KV, all_of, kvs, message, one, op_delete, op_put, op_range, op_txn, txn

LOAD = os.path.join(BUILD, "test/bench/load")
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"  # with empty SETTINGS


def errors_keep_their_code_and_text(folder):
    _, _, direct, through = setup(folder)
    for path, body in ((KV + "Put", b""), (KV + "Range", message((1, "k"), (4, 99))),
                       (KV + "Range", b"\x0a\x7f"), (KV + "Nothing", b""), ("/no.Such/Thing", b""),
                       ("/etcdserverpb.Lease/LeaseRevoke", message((1, 7))),
                       (CLUSTER + "MemberPromote", message((1, 7)))):
        status = direct.call(path, body).status
        expect(status[0] != 0, True, path)
        expect(through.call(path, body).status, status, path)


def range_stream_passes_through(folder):
    _, _, direct, through = setup(folder, "--namespace=ns/")
    for key in ("a", "ns/a", "ns/b", "z"):
        direct.put(key, "v")
    answer = through.call(KV + "RangeStream", message((1, b"\0"), (2, b"\0")))
    expect([kv[0] for chunk in answer.messages for kv in kvs(one(chunk, 1))], ["a", "b"])


def a_learner_is_promoted_through_the_proxy(folder):
    group = Cluster(folder, size=1).start()
    learner = group.add(learner=True).start()
    proxy = Proxy(folder, [learner, group[0]]).start().wait_for("connected to an endpoint", 2)
    through = client(proxy)
    for i in range(4):  # a learner rejects these, so they go to the other endpoint
        expect(through.put("k", str(i)).status, (0, ""))
    reader = client(Proxy(folder, [learner]).start())
    for _ in range(2):  # a learner cannot check the permission for a hit, but it can read
        expect(cached(reader, "k", token="ignored").status, (0, ""))
    until(lambda: proxy.ctl("member", "promote", learner.hex_id, check=False).returncode == 0,
          "the promotion")
    until(lambda: not learner.status().get("isLearner"), "the learner applies its promotion")


def locks_and_elections_pass_through(folder):
    m, proxy, _, through = setup(folder)
    lease = one(through.lease("Grant", (1, 600)).body, 2)
    observer = Stream(proxy, "/v3electionpb.Election/Observe")
    observer.send(message((1, "e")))
    observer.child.stdin.close()
    through.call("/v3electionpb.Election/Campaign", message((1, "e"), (2, lease), (3, "me")))
    expect(one(one(observer.receive(), 2), 5), b"me")
    key = one(through.call("/v3lockpb.Lock/Lock", message((1, "l"), (2, lease))).body, 2)
    waiter = Stream(proxy, "/v3lockpb.Lock/Lock")
    waiter.send(message((1, "l"), (2, one(through.lease("Grant", (1, 600)).body, 2))))
    until(lambda: len(pairs(through.range("l/", "l0"))) == 2, "the second contender")
    waiter.close()
    until(lambda: pairs(through.range("l/", "l0")) == [(key.decode(), "")],
          "the cancellation reaches the member")


def a_namespace_covers_every_key(folder):
    _, proxy, direct, through = setup(folder, "--namespace=ns/")
    lease = one(direct.lease("Grant", (1, 600)).body, 2)
    for key in ("ns", "ns0", "ns/a"):
        direct.put(key, "old", (3, lease))
    watch = Watch(proxy).create("", end=b"\0", prev_kv=True)
    expect(all_of(through.lease("TimeToLive", (1, lease), (2, True)).body, 5), [b"a"])
    expect(one(one(through.put("a", "new", (4, True)).body, 2), 1), b"a")
    everything_is_new = message((2, 3), (3, b"\0"), (7, "new"), (64, b"\0"))
    nested = op_txn([everything_is_new], [op_range(b"\0", b"\0")], [op_put("wrong")])
    inner = one(one(through.txn([], [nested]).body, 3), 4)
    expect([kv[:2] for kv in kvs(one(one(inner, 3), 1))], [("a", "new")])
    deleted = through.txn([], [op_delete(b"\0", b"\0", (3, True))]).body
    expect([one(kv, 1) for kv in all_of(one(one(deleted, 3), 3), 3)], [b"a"])
    expect(pairs(direct.range(b"\0", b"\0")), [("ns", "old"), ("ns0", "old")])
    expect([(e.type, e.key, e.previous) for e in watch.events(2)[0]],
           [(0, "a", (b"a", b"old")), (DELETE, "a", (b"a", b"new"))])
    deep = txn()
    for _ in range(200):
        deep = message((2, message((4, deep))))
    expect_in("nested too deeply", through.call(KV + "Txn", deep).text)


def elect_listens_inside_the_namespace(folder):
    _, proxy, direct, _ = setup(folder, "--namespace=ns/")
    direct.put("e/1", "outside")
    direct.put("ns/e/2", "first")
    command = [f"{BIN}/etcd-ctl", f"--endpoints={proxy.endpoint}",
               f"--command-timeout={DEADLINE_S}s", "elect", "--listen", "e"]
    listener = CLIENTS.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    CLIENTS.callback(listener.kill)

    def expect_leader(key, value):
        expect([listener.stdout.readline() for _ in range(2)], [key + "\n", value + "\n"])

    expect_leader("e/2", "first")
    direct.put("ns/e/1", "second")
    direct.put("ns/e/2", "proclaimed")
    expect_leader("e/2", "proclaimed")
    direct.delete("ns/e/2")
    expect_leader("e/1", "second")
    direct.delete("ns/e/1")
    direct.put("ns/e/3", "third")
    expect_leader("e/3", "third")


def an_empty_key_is_refused_in_a_namespace(folder):
    m, _, direct, plain = setup(folder, "--namespace=ns/")
    leasing = Proxy(folder, [m], "--namespace=ns/", "--experimental-leasing-prefix=own/").start()
    direct.put("ns/a", "v")
    for through in (direct, plain, client(leasing)):
        for end in (b"", b"z", b"\0"):
            answers = [through.delete("", end), through.range("", end), cached(through, "", end),
                       through.put("", "v"),
                       through.call(KV + "RangeStream", message((2, end))),
                       through.txn([], [op_delete("", end)]),
                       through.txn([], [], [op_txn([], [op_range("", end)])]),
                       through.txn([message((64, end))], [op_delete("a")])]
            expect([a.status for a in answers], [(3, "etcdserver: key is not provided")] * 8)
    expect(pairs(direct.range(b"\0", b"\0")), [("ns/a", "v")])


def message_limits_apply(folder):
    _, proxy, direct, through = setup(folder, "--max-send-bytes=1000", "--max-recv-bytes=2000")
    expect(through.put("k", "v" * 1000).status,
           (8, "trying to send message larger than max (1006 vs. 1000)"))
    watch = Watch(proxy).create("large").create("small")
    direct.put("large", "v" * 3000)
    expect(through.range("large").code, 8)
    canceled = watch.next()
    expect((canceled.id, canceled.canceled), (0, True))
    expect_in("larger than max", canceled.reason)
    direct.put("small", "1")
    expect(watch.values(1), ["1"], "the other watcher continues")


def large_responses_wait_for_a_slow_client(folder):
    m, proxy, _, _ = setup(folder)
    for i in range(40):
        m.ctl("put", f"k{i:02}", input="v" * 1000000)
    before = proxy.memory_mib()
    saved = os.path.join(folder, "saved.db")
    snapshot = Stream(proxy, "/etcdserverpb.Maintenance/Snapshot")
    snapshot.send(b"")
    snapshot.child.stdin.close()
    snapshot.receive()  # and no more
    unary = Stream(proxy, KV + "Range")
    unary.send(message((1, "k"), (2, "l")))
    expect([len(kv[1]) for kv in kvs(unary.receive())], [1000000] * 40)
    proxy.ctl("snapshot", "save", saved)
    expect(os.path.getsize(saved) > 40000000, True)
    if not SANITIZED:  # ASan keeps freed memory
        expect(proxy.memory_mib() - before < 20, True, f"{before} to {proxy.memory_mib()} MiB")
    expect(proxy.ctl("get", "--prefix", "k") == m.ctl("get", "--prefix", "k"), True)


def reads_wait_for_a_client_that_does_not_read(folder):
    m, proxy, _, through = setup(folder)
    m.ctl("put", "00000000", input="v" * 200000)
    with paused(m):
        load = subprocess.Popen([LOAD, "--op=get", f"--port={proxy.port}", "--conns=1", "--keys=1",
                                 "--inflight=2000", "--count=2000", "--stalled"],
                                stdout=subprocess.DEVNULL)
        CLIENTS.callback(load.wait)
        CLIENTS.callback(load.kill)
        until(lambda: proxy.metric('grpc_server_msg_received_total{grpc_method="Range"') == 2000,
              "the requests")
    until(lambda: proxy.metric('grpc_server_msg_sent_total{grpc_method="Range"') > 80,
          "responses that fill the queue")
    for _ in range(20):
        expect(through.range("other").status, (0, ""), "other clients are served")
    expect(metric(m, "etcd_mvcc_range_total") < 1000, True, "most reads have not begun")


def calls_wait_for_an_endpoint(folder):
    m = member(folder)
    m.stop()
    proxy = Proxy(folder, [f"127.0.0.1:{free_ports(1)[0]}", m], "--debug").start()
    proxy.wait_for('"level":"debug"')  # further attempts to connect
    status, _, body = proxy.http("/health")
    expect((status, json.loads(body)["health"]), (503, "false"))
    expect(proxy.http("/metrics")[0], 500)
    put = Stream(proxy, KV + "Put")
    put.send(message((1, "k"), (2, "v")))
    until(lambda: proxy.metric('grpc_server_msg_received_total{grpc_method="Put"'), "the put")
    m.start()
    put.receive()
    expect(put.end(), (0, ""))
    expect(m.ctl("get", "k"), "k\nv\n")


def endpoints_follow_the_members(folder):
    group = three(folder)
    proxy = Proxy(folder, [group[0]], "--endpoints-auto-sync-interval=50ms").start()
    proxy.wait_for("connected to an endpoint", 3)
    group[0].stop()
    group.leader()
    until(lambda: proxy.ctl("put", "k", "v", check=False).returncode == 0, "a put")


def listed(proxy):
    members = all_of(client(proxy).call(CLUSTER + "MemberList").body, 2)
    return sorted((one(m, 2).decode(), one(m, 4).decode()) for m in members)


def proxies_register_and_list_each_other(folder):
    m = member(folder)
    direct, host = client(m), socket.gethostname()
    expect(listed(Proxy(folder, [m], "--advertise-client-url=").start()),
           [("default", f"http://{m.endpoint}")])
    flags = ("--resolver-prefix=proxies", "--resolver-ttl=600")
    a, b = (Proxy(folder, [m], *flags).start().wait_for("registered session") for _ in range(2))
    direct.put("proxies/other", "not JSON")
    until(lambda: listed(a) == sorted([(host, a.endpoint), (host, b.endpoint)]), "both proxies")
    expect(json.loads(pairs(direct.range(f"proxies/{a.endpoint}"))[0][1]),
           {"Op": 0, "Addr": a.endpoint, "Metadata": f'{{"name":"{host}"}}'})
    expect(b.stop(), -signal.SIGTERM)
    until(lambda: listed(a) == [(host, a.endpoint)], "a proxy that stops is not listed")


def a_lost_registration_is_made_again(folder):
    _, proxy, direct, _ = setup(folder, "--resolver-prefix=proxies", "--resolver-ttl=3")

    def leases():
        return [kv[5] for kv in kvs(direct.range("proxies/", "proxies0").body)]

    (first,) = until(leases, "the registration")
    direct.lease("Revoke", (1, first))
    until(lambda: leases() not in ([], [first]), "another registration")


def both_listeners_serve_health_and_metrics(folder):
    (port,) = free_ports(1)
    _, proxy, _, through = setup(folder, f"--metrics-addr=http://127.0.0.1:{port}",
                                 "--enable-pprof")
    at_revision = (4, through.put("k", "v").header[3])  # such an entry does not expire
    for _ in range(3):
        cached(through, "k", b"", at_revision)
    for at in (proxy.port, port):
        for path in ("/health", "/proxy/health"):
            until(lambda p=path, n=at: proxy.http(p, port=n)[::2]
                  == (200, '{"health":"true","reason":""}'), path)
        expect_in("etcd_mvcc_put_total 1\n", proxy.http("/metrics", port=at)[2])
        own = proxy.http("/proxy/metrics", port=at)[2]
        for line in ("etcd_grpc_proxy_cache_hits_total 2", "etcd_grpc_proxy_cache_misses_total 1",
                     "etcd_grpc_proxy_cache_keys_total 1",
                     'grpc_server_handled_total{grpc_code="OK",grpc_method="Range",'
                     'grpc_service="etcdserverpb.KV",grpc_type="unary"} 3'):
            expect_in(f"\n{line}\n", own)
    expect([proxy.http(path)[0] for path in ("/version", "/debug/pprof/")], [404, 501])
    expect(proxy.http("/health", "POST")[0], 405)


def logged_calls_show_no_secrets(folder):
    _, proxy, _, through = setup(folder, "--experimental-enable-grpc-logging")
    through.put("public", "hidden-value")
    through.add_user("u")
    proxy.wait_for('"msg":"finished call","method":"/etcdserverpb.Auth/UserAdd","code":"OK"')
    expect_in('key:\\"public\\" value_size:12', proxy.log())
    expect([word for word in ("hidden-value", "u-secret") if word in proxy.log()], [])


def wrong_flags_are_refused(folder):
    nowhere = f"127.0.0.1:{free_ports(1)[0]}"
    taken = Proxy(folder, [nowhere]).start()
    for flags, text in (
            (["--resolver-prefix=p", "--resolver-ttl=1", "--advertise-client-url="],
             'invalid advertise-client-url ""'),
            (["--auto-tls", "--self-signed-cert-validity=0"], "-cert-validity must be greater"),
            (["--listen-cipher-suites=ROT13"], 'unexpected TLS cipher suite "ROT13"'),
            (["--trusted-ca-file=ca.crt"], "needs both --cert-file and --key-file"),
            (["--auto-tls", "--client-crl-file=crl"], "set --trusted-ca-file"),
            ([f"--cacert={folder}/absent"], "absent"),
            ([f"--metrics-addr=https://{nowhere}"], "needs TLS"),
            (["--endpoints=" + ",".join([nowhere] * 200)], "give 1 to 128"),
            ([f"--listen-addr={nowhere}"], f"the endpoint {nowhere} is the proxy's own address"),
            ([f"--listen-addr={taken.endpoint}"], "in use")):
        status, last = Proxy(folder, [nowhere], *flags).refusal()
        expect(status, 1, last)
        expect_in(text, last)


def a_revocation_list_without_a_ca_is_reported(folder):
    proxy = Proxy(folder, [f"127.0.0.1:{free_ports(1)[0]}"], "--client-crl-file=ca.crl").start()
    expect_in("--client-crl-file has no effect without TLS towards clients", proxy.log())


def frame(kind, payload=b"", flags=0, stream=0):
    return (len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big")
            + payload)


def unary_call(stream, path, body):
    """Returns the HEADERS and DATA frames of a call."""
    fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "proxy",
              "content-type": "application/grpc", "te": "trailers"}
    head = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items())
    return (frame(1, head.encode(), 4, stream)
            + frame(0, len(body).to_bytes(5, "big") + body, 1, stream))


def puts_with_previous_values_wait_for_a_client_that_does_not_read(folder):
    m, proxy, _, through = setup(folder, member_flags=["--unsafe-no-fsync"])
    m.ctl("put", "k", input="v" * 200000)
    put = message((1, "k"), (4, True), (5, True))  # prev_kv and ignore_value
    raw = CLIENTS.enter_context(socket.create_connection(("127.0.0.1", proxy.port), DEADLINE_S))
    raw.sendall(PREFACE + b"".join(unary_call(2 * i + 1, KV + "Put", put) for i in range(400)))
    until(lambda: proxy.metric('grpc_server_msg_received_total{grpc_method="Put"') == 400,
          "the requests")
    until(lambda: proxy.metric('grpc_server_msg_sent_total{grpc_method="Put"') > 80,
          "responses that fill the queue")
    until(lambda: through.put("other").code == 0, "another client's put")
    expect(metric(m, "etcd_mvcc_put_total") < 300, True, "the last puts have not begun")


def read_to_end(proxy, frames):
    with socket.create_connection(("127.0.0.1", proxy.port), DEADLINE_S) as raw:
        raw.sendall(PREFACE + frames)
        return raw.makefile("rb").read()


def connection_flags_reach_http2(folder):
    nowhere = f"127.0.0.1:{free_ports(1)[0]}"
    proxy = Proxy(folder, [nowhere], "--max-concurrent-streams=77", "--grpc-keepalive-interval=1s",
                  "--grpc-keepalive-timeout=10ms").start()
    received = read_to_end(proxy, b"")  # the proxy closes it when its ping gets no response
    expect_in(b"\0\x03" + (77).to_bytes(4, "big"), received, "SETTINGS_MAX_CONCURRENT_STREAMS")
    expect_in(frame(6, bytes(8))[:9], received, "a ping")
    expect_in(b"too_many_pings", read_to_end(proxy, frame(6, bytes(8)) * 5))


def a_member_that_hangs_is_given_up(folder):
    group = three(folder)
    first, second = group.followers()
    second.stop()
    proxy = Proxy(folder, [first, second], "--dial-keepalive-time=10s",
                  "--dial-keepalive-timeout=1s").start()
    watch = Watch(proxy).create("k")
    second.start()
    first.pause()
    second.insist("put", "k", "v")
    expect(watch.values(1), ["v"])


def an_idle_connection_is_pinged_on_request(folder):
    m, proxy, _, _ = setup(folder, "--dial-keepalive-time=10s", "--dial-keepalive-timeout=1s",
                           "--permit-without-stream")
    with paused(m):
        proxy.wait_for("lost the connection")


def waiters_that_give_up_together_leave_the_queue_at_once(folder):
    """The oldest waiter gives up last, beyond the rate at which other calls are cancelled."""
    _, proxy, direct, _ = setup(folder, member_flags=["--unsafe-no-fsync"])
    streams = range(1, 240, 2)
    holder = streams[-1] + 2
    for lease in (*streams, holder):
        direct.lease("Grant", (1, 600), (2, lease))
    for path in ("/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"):
        key = one(direct.call("/v3lockpb.Lock/Lock", message((1, "l"), (2, holder))).body, 2)
        with h2.connect(proxy, PREFACE) as link, link.makefile("rb") as reader:
            calls = [unary_call(i, path, message((1, "l"), (2, i))) for i in streams]
            resets = [frame(3, (8).to_bytes(4, "big"), stream=i) for i in reversed(streams)]
            # The member's response to each last call shows that it has received the frames before.
            for stream, frames in ((holder, calls), (holder + 2, resets)):
                link.sendall(b"".join(frames) + unary_call(stream, KV + "Range", message((1, "k"))))
                next(f for f in h2.frames(reader) if (f[0], f[2]) == (h2.DATA, stream))
            direct.delete(key)
            until(lambda: not pairs(direct.range("l/", "l0")), f"an empty queue after {path}")


def many_cancellations_do_not_cost_the_shared_connection(folder):
    m, proxy, _, through = setup(folder)
    watch = Watch(proxy).create("k")
    lease = one(through.lease("Grant", (1, 600)).body, 2)
    through.call("/v3lockpb.Lock/Lock", message((1, "l"), (2, lease)))
    contend = message((1, "l"), (2, one(through.lease("Grant", (1, 600)).body, 2)))
    for _ in range(2500):
        through.call("/v3lockpb.Lock/Lock", contend, grpc_timeout="1m")
    through.put("k", "v")
    expect(watch.values(1), ["v"])
    expect("lost the connection" in proxy.log(), False, proxy.log())


SHORT = [errors_keep_their_code_and_text, range_stream_passes_through,
         a_learner_is_promoted_through_the_proxy, locks_and_elections_pass_through,
         an_empty_key_is_refused_in_a_namespace, elect_listens_inside_the_namespace,
         a_namespace_covers_every_key, message_limits_apply, calls_wait_for_an_endpoint,
         endpoints_follow_the_members, proxies_register_and_list_each_other,
         both_listeners_serve_health_and_metrics, logged_calls_show_no_secrets,
         wrong_flags_are_refused, connection_flags_reach_http2,
         reads_wait_for_a_client_that_does_not_read, a_revocation_list_without_a_ca_is_reported,
         puts_with_previous_values_wait_for_a_client_that_does_not_read,
         waiters_that_give_up_together_leave_the_queue_at_once]
LONG = [large_responses_wait_for_a_slow_client, a_lost_registration_is_made_again,
        a_member_that_hangs_is_given_up, many_cancellations_do_not_cost_the_shared_connection,
        an_idle_connection_is_pinged_on_request]
