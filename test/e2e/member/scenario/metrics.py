"""/metrics against upstream's: every name, and what the numbers are after known work."""
import json
import os
import re
import signal
import time

from cluster import upstream
from harness import Member, expect, expect_in, shared, until
from raw import KV, MAINTENANCE, Raw, message, op_delete, op_put, op_range

LEASE = "/etcdserverpb.Lease/"

# Names of metrics.tsv that are not shown, by the start of the name, and why.
LEFT_OUT = {
    "go_": "there is no Go runtime",
    "etcd_debugging_store_reads": "appears with its first event, which the v2 API would bring",
    "etcd_debugging_store_writes": "appears with its first event, which the v2 API would bring",
    "etcd_network_active_peers": "appears with the first peer",
    "etcd_network_disconnected_peers_total": "appears with the first peer",
    "etcd_network_peer_": "appears with the first peer",
    "etcd_network_server_stream_failures_total": "appears with its first event, which TLS and peers would bring",
    "etcd_network_snapshot_": "appears with the first peer",
    "etcd_server_learner_promote_failures": "appears with its first event: there is no second member",
    "grpc_server_handling_seconds": "with --metrics=extensive only",
    "etcd_debugging_server_alarms": "appears with the first alarm",
}

# What upstream 3.7.1 said after work(), its start subtracted; by name and labels.
RECORDED = {
    "etcd_debugging_lease_granted_total": 2,
    "etcd_debugging_lease_renewed_total": 1,
    "etcd_debugging_lease_revoked_total": 1,
    "etcd_debugging_lease_ttl_total_count": 2,
    "etcd_debugging_lease_ttl_total_sum": 160,
    "etcd_debugging_mvcc_compact_revision": 5,
    "etcd_debugging_mvcc_current_revision": 26,
    "etcd_debugging_mvcc_keys_total": 14,
    "etcd_debugging_mvcc_total_put_size_in_bytes": 83,
    "etcd_mvcc_delete_total": 6,
    "etcd_mvcc_hash_duration_seconds_count": 1,
    "etcd_mvcc_hash_rev_duration_seconds_count": 1,
    "etcd_mvcc_put_total": 23,
    "etcd_mvcc_range_total": 27,
    "etcd_mvcc_txn_total": 7,
    "etcd_network_client_grpc_received_bytes_total": 438,
    'etcd_server_apply_duration_seconds_count{op="Alarm",success="true",version="v3"}': 1,
    'etcd_server_apply_duration_seconds_count{op="Compaction",success="true",version="v3"}': 2,
    'etcd_server_apply_duration_seconds_count{op="DeleteRange",success="true",version="v3"}': 3,
    'etcd_server_apply_duration_seconds_count{op="LeaseGrant",success="false",version="v3"}': 1,
    'etcd_server_apply_duration_seconds_count{op="LeaseGrant",success="true",version="v3"}': 2,
    'etcd_server_apply_duration_seconds_count{op="LeaseRevoke",success="false",version="v3"}': 1,
    'etcd_server_apply_duration_seconds_count{op="LeaseRevoke",success="true",version="v3"}': 1,
    'etcd_server_apply_duration_seconds_count{op="Put",success="false",version="v3"}': 2,
    'etcd_server_apply_duration_seconds_count{op="Put",success="true",version="v3"}': 20,
    'etcd_server_apply_duration_seconds_count{op="Txn",success="true",version="v3"}': 3,
    'etcd_server_client_requests_total{client_api_version="unknown",type="stream"}': 4,
    'etcd_server_client_requests_total{client_api_version="unknown",type="unary"}': 46,
    "etcd_server_health_success": 2,
    'etcd_server_healthchecks_total{name="data_corruption",status="success",type="readyz"}': 1,
    'etcd_server_healthchecks_total{name="linearizable_read",status="success",type="readyz"}': 1,
    'etcd_server_healthchecks_total{name="non_learner",status="success",type="readyz"}': 1,
    'etcd_server_healthchecks_total{name="serializable_read",status="success",type="livez"}': 1,
    'etcd_server_healthchecks_total{name="serializable_read",status="success",type="readyz"}': 1,
    'etcd_server_healthcheck{name="data_corruption",type="readyz"}': 1,
    'etcd_server_healthcheck{name="linearizable_read",type="readyz"}': 1,
    'etcd_server_healthcheck{name="non_learner",type="readyz"}': 1,
    'etcd_server_healthcheck{name="serializable_read",type="livez"}': 1,
    'etcd_server_healthcheck{name="serializable_read",type="readyz"}': 1,
    "etcd_server_proposals_applied_total": 36,
    "etcd_server_proposals_committed_total": 36,
    'etcd_server_range_duration_seconds_count{success="false"}': 2,
    'etcd_server_range_duration_seconds_count{success="true"}': 11,
    'etcd_server_request_duration_seconds_count{success="false",type="Range"}': 1,
    'etcd_server_request_duration_seconds_count{success="true",type="Alarm"}': 1,
    'etcd_server_request_duration_seconds_count{success="true",type="Compaction"}': 2,
    'etcd_server_request_duration_seconds_count{success="true",type="DeleteRange"}': 3,
    'etcd_server_request_duration_seconds_count{success="true",type="LeaseGrant"}': 3,
    'etcd_server_request_duration_seconds_count{success="true",type="LeaseRevoke"}': 2,
    'etcd_server_request_duration_seconds_count{success="true",type="Put"}': 22,
    'etcd_server_request_duration_seconds_count{success="true",type="Range"}': 7,
    'etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"}': 3,
    'etcd_server_request_duration_seconds_count{success="true",type="Txn"}': 3,
}

# The same of gRPC's own: calls by method and code.
CALLS = {
    ("LeaseGrant", "FailedPrecondition"): 1,
    ("Put", "InvalidArgument"): 2,
    ("Range", "InvalidArgument"): 1,
    ("LeaseRevoke", "NotFound"): 1,
    ("Put", "NotFound"): 1,
    ("Alarm", "OK"): 1,
    ("Compact", "OK"): 1,
    ("DeleteRange", "OK"): 3,
    ("Hash", "OK"): 1,
    ("HashKV", "OK"): 1,
    ("LeaseGrant", "OK"): 2,
    ("LeaseRevoke", "OK"): 1,
    ("LeaseKeepAlive", "OK"): 1,
    ("Put", "OK"): 20,
    ("Range", "OK"): 2,
    ("RangeStream", "OK"): 2,
    ("Txn", "OK"): 6,
    ("Compact", "OutOfRange"): 1,
    ("Range", "OutOfRange"): 1,
    ("RangeStream", "OutOfRange"): 1,
}


def samples(m):
    """name{labels} -> number of every sample."""
    text = m.http("/metrics")[2]
    return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1])
            for line in text.split("\n") if line and not line.startswith("#")}


def families(m):
    return dict(re.findall(r"^# TYPE (\S+) (\S+)$", m.http("/metrics")[2], re.M))


def table():
    rows = {}
    with open(shared("spec", "metrics.tsv")) as text:
        for line in text:
            if not line.startswith(("#", "name\t")):
                name, kind, labels, buckets = line.rstrip("\n").split("\t")[:4]
                rows[name] = (kind, labels, buckets)
    return rows


def compare_value(key, value):
    return message((1, 0), (2, 3), (3, key), (7, value))


def work(m):
    """A bit of everything that is counted by the store; the same bytes for every server."""
    with Raw(m.endpoint) as raw:
        for i in range(5):
            raw.put(f"k{i}", "v" * i)
        raw.put("k0", "w", (4, True))          # with the row before
        raw.put("absent", "", (5, True))       # keeps a value that is not there
        raw.put("", "")                        # refused before raft
        raw.put("l", "x", (3, 77777))          # a lease that does not exist
        raw.range("k0")
        raw.range("k", "l", (9, True))
        raw.range("k0", b"", (4, 1000))        # a revision to come
        raw.range("")
        raw.delete("k1")
        raw.delete("nothing")
        raw.delete("k2", "k4", (3, True))
        raw.txn([compare_value("k0", "w")], [op_put("t", "1"), op_range("k", "l"), op_delete("k4")], [])
        raw.txn([compare_value("k0", "no"), compare_value("k0", "no")], [], [op_put("t", "2")])
        raw.txn([compare_value("k0", "w"), compare_value("t", "2")], [op_put("t", "3", (4, True))])
        raw.txn([], [op_range("t"), op_range("k", "l")])
        raw.txn([], [op_range("t")])
        raw.txn([], [])
        raw.call(LEASE + "LeaseGrant", message((1, 60), (2, 5)))
        raw.call(LEASE + "LeaseGrant", message((1, 100), (2, 6)))
        raw.call(LEASE + "LeaseGrant", message((1, 100), (2, 6)))
        raw.put("a1", "1", (3, 5))
        raw.put("a2", "1", (3, 5))
        raw.call(LEASE + "LeaseRevoke", message((1, 5)))
        raw.call(LEASE + "LeaseRevoke", message((1, 4711)))
        raw.call(LEASE + "LeaseKeepAlive", message((1, 6)))
        for i in range(12):
            raw.put(f"s{i:02}", "v")
        raw.call(KV + "RangeStream", message((1, "s"), (2, "t")))            # in two parts
        raw.call(KV + "RangeStream", message((1, "s"), (2, "t"), (3, 3)))    # one, and a count of the rest
        raw.call(KV + "RangeStream", message((1, "s"), (4, 1000)))           # a revision to come
        raw.compact(4)
        raw.compact(4)
        raw.call(MAINTENANCE + "HashKV", message((1, 0)))
        raw.call(MAINTENANCE + "Hash")
        raw.call(MAINTENANCE + "Alarm")
    m.http("/health"), m.http("/health?serializable=true"), m.http("/readyz"), m.http("/livez")
    until(lambda: samples(m).get("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count", 0) > 0,
          "the end of the compaction")


def grown(m):
    """What work() adds to each number that does not depend on time or disk."""
    until(lambda: 'etcd_cluster_version{cluster_version="3.7"}' in samples(m), "the member's own last entry, its cluster's version")
    before = samples(m)
    work(m)
    after = samples(m)
    timed = re.compile(r"_bucket|seconds_sum|process_|os_fd|bytes_total\b|size_in_bytes|in_use|_last|^go_|open_read|"
                       r"memory_index|memory_resident|"
                       r"_disk_|_leader|in_flight|promhttp|raft|ClusterVersion"
                       r"|pause_duration|total_duration_mill|tick_late|uncompressed")
    put_size = "etcd_debugging_mvcc_total_put_size_in_bytes"
    return {name: after[name] - before.get(name, 0) for name in after
            if (not timed.search(name) or name == put_size or "grpc_received_bytes" in name or "ttl_total" in name)
            and "_bucket" not in name and after[name] != before.get(name, 0)}


def every_name_is_there(folder):
    m = Member(folder).start()
    seen = families(m)
    work(m)
    seen = {**seen, **families(m)}
    for name, (kind, _, _) in table().items():
        if any(name.startswith(start) for start in LEFT_OUT):
            continue
        expect(seen.get(name), kind, name)
    for start in LEFT_OUT:
        expect([name for name in seen if name.startswith(start)], [], LEFT_OUT[start])


def extensive_adds_times_of_methods(folder):
    m = Member(folder, "--metrics", "extensive").start()
    work(m)
    expect(families(m)["grpc_server_handling_seconds"], "histogram")
    text = m.http("/metrics")[2]
    bounds = re.findall(r'handling_seconds_bucket{grpc_method="Put",.*,le="(.*)"}', text)
    expect(" ".join(bounds), table()["grpc_server_handling_seconds"][2])
    expect(samples(m)['grpc_server_handling_seconds_count{grpc_method="Put",grpc_service="etcdserverpb.KV",'
                      'grpc_type="unary"}'], 23)


def buckets_are_upstreams(folder):
    m = Member(folder).start()
    work(m)
    text = m.http("/metrics")[2]
    seen = families(m)
    for name, (kind, _, buckets) in table().items():
        if kind != "histogram" or name not in seen:
            continue
        bounds = []
        for bound in re.findall(rf'^{name}_bucket{{.*le="(.*)"}}', text, re.M):
            if bound in bounds:
                break
            bounds.append(bound)
        expect(" ".join(bounds), buckets, name)


def check_numbers(m):
    seen = grown(m)
    calls, methods = {}, {}
    for name in [name for name in seen if name.startswith("grpc_")]:
        labels = dict(re.findall(r'(\w+)="(\w+)"', name))
        kind, number = name.split("{")[0], seen.pop(name)
        if kind == "grpc_server_handled_total":
            calls[labels["grpc_method"], labels["grpc_code"]] = number
        else:
            methods.setdefault(labels["grpc_method"], []).append(number)
    differing = {name for name in {*seen, *RECORDED} if seen.get(name) != RECORDED.get(name)}
    expect({name: seen.get(name) for name in differing}, {name: RECORDED.get(name) for name in differing})
    expect(calls, CALLS)
    for method, numbers in methods.items():
        all_calls = sum(number for (name, _), number in CALLS.items() if name == method)
        ends = all_calls if method == "LeaseKeepAlive" else 0  # a stream's end counts as a message received
        expect(numbers, [all_calls + ends, all_calls, all_calls], f"{method}: received, sent, started")


def numbers_are_upstreams(folder):
    check_numbers(Member(folder).start())


def recorded_numbers_are_the_peers(folder):
    """The record itself, against the peer when there is one."""
    check_numbers(Member(folder, program=upstream()).start())


# --- lines about slow requests ---------------------------------------------------------------------------------


def lines(m, msg):
    found = [json.loads(line) for line in m.log().splitlines() if f'"msg":"{msg}"' in line]
    return found


def slow_applies_are_told(folder):
    m = Member(folder, "--warning-apply-duration", "1ns").start()
    with Raw(m.endpoint) as raw:
        raw.put("key", "secret")
        raw.put("absent", "", (5, True))
        raw.range("key")
        raw.txn([], [op_range("key")])
    told = lines(m, "apply request took too long")
    puts = [line for line in told if "put:<key:" in line["request"]]
    expect_in('put:<key:"key" value_size:6>', puts[0]["request"])
    expect((puts[0]["level"], puts[0]["prefix"], puts[0]["expected-duration"]), ("warn", "", "1ns"))
    expect_in("size:", puts[0]["response"])
    expect(puts[1]["error"], "etcdserver: key not found")
    ranges = [line for line in told if line["prefix"] == "read-only range "]
    expect(ranges[0]["request"], 'key:"key"')
    expect_in("range_response_count:1 size:", ranges[0]["response"])
    txns = [line for line in told if line["prefix"] == "read-only txn "]
    expect_in('success:<request_range:<key:"key">>', txns[0]["request"])
    expect("secret" in m.log(), False, "no value in the log")
    expect(samples(m)["etcd_server_slow_apply_total"] >= 4, True)


def slow_calls_are_told(folder):
    m = Member(folder, "--warning-unary-request-duration", "1ns").start()
    with Raw(m.endpoint) as raw:
        raw.put("key", "secret")
        raw.range("key")
        raw.delete("key")
        raw.txn([], [op_put("a"), op_put("b")])
        raw.call(MAINTENANCE + "Status")
    told = {line["response type"]: line for line in lines(m, "request stats")}
    expect({kind: (line["request count"], line["response count"]) for kind, line in told.items()},
           {"/etcdserverpb.KV/Put": (1, 0), "/etcdserverpb.KV/Range": (0, 1), "/etcdserverpb.KV/DeleteRange": (0, 1),
            "/etcdserverpb.KV/Txn": (2, 0), "/etcdserverpb.Maintenance/Status": (-1, -1)})
    put = told["/etcdserverpb.KV/Put"]
    expect((put["level"], put["request size"], put["request content"]), ("warn", 13, 'key:"key" value_size:6'))
    expect(re.match(r"127\.0\.0\.1:\d+$", put["remote"]) is not None, True, put["remote"])
    expect(re.match(r"\d{4}-\d\d-\d\dT[\d:]+\.\d{6}Z$", put["start time"]) is not None, True, put["start time"])
    expect("secret" in m.log(), False, "no value in the log")


def every_call_is_told_at_level_debug(folder):
    m = Member(folder, "--log-level", "debug").start()
    with Raw(m.endpoint) as raw:
        raw.range("key")
    expect([(line["level"], line["response type"]) for line in lines(m, "request stats")],
           [("debug", "/etcdserverpb.KV/Range")])


def fast_calls_are_not_told(folder):
    m = Member(folder, "--warning-unary-request-duration", "1h", "--warning-apply-duration", "1h").start()
    work(m)
    expect(lines(m, "request stats") + lines(m, "apply request took too long"), [])
    expect(samples(m)["etcd_server_slow_apply_total"], 0)


def a_compaction_is_told_when_it_is_done(folder):
    m = Member(folder).start()
    for i in range(6):
        m.ctl("put", "k", str(i))
    m.ctl("compaction", "--physical", "5")
    line = until(lambda: lines(m, "finished scheduled compaction"), "the line about the compaction")[0]
    expect(line["compact-revision"], 5)
    expect(samples(m)["etcd_debugging_mvcc_db_compaction_keys_total"], 3)


def ticks_tell_how_late_they_are(folder):
    """A member that stands still shows it in its next tick."""
    m = Member(folder, "--heartbeat-interval", "20", "--election-timeout", "400").start()
    name = "etcd_server_tick_late_seconds"

    def ticks(at_most):
        return samples(m)[f'{name}_bucket{{le="{at_most}"}}']

    until(lambda: ticks("+Inf") >= 5, "some ticks")
    late = ticks("+Inf") - ticks("1")
    os.kill(m.child.pid, signal.SIGSTOP)
    end = time.monotonic() + 1.2
    until(lambda: time.monotonic() > end, "the end of the pause")
    os.kill(m.child.pid, signal.SIGCONT)
    until(lambda: ticks("+Inf") - ticks("1") > late, "a tick late by more than a second")
    expect(samples(m)[f"{name}_count"] > 5 and samples(m)[f"{name}_sum"] > 1, True)


def add(tap):
    if shared("spec") is not None:
        tap.case("metrics: every name of upstream's is there", every_name_is_there)
        tap.case("metrics: buckets are upstream's", buckets_are_upstreams)
        tap.case("metrics: extensive adds times of methods", extensive_adds_times_of_methods)
    tap.case("metrics: numbers after known work are upstream's", numbers_are_upstreams)
    tap.long_case("metrics: the peer has the recorded numbers", recorded_numbers_are_the_peers)
    tap.case("metrics: ticks tell how late they are", ticks_tell_how_late_they_are)
    tap.case("metrics: slow applies are told", slow_applies_are_told)
    tap.case("metrics: slow calls are told", slow_calls_are_told)
    tap.case("metrics: every call is told at level debug", every_call_is_told_at_level_debug)
    tap.case("metrics: fast calls are not told", fast_calls_are_not_told)
    tap.case("metrics: a compaction is told when it is done", a_compaction_is_told_when_it_is_done)
