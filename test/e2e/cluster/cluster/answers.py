"""Answers that upstream gets wrong (doc/reference/guarantees.md)."""
import base64
import hashlib
import itertools
import json
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from cluster import QUICK_ELECTIONS, Cluster
from corrections import corrects, judge
from harness import DEADLINE_S, Member, expect, until
from raw import (KV, MAINTENANCE, Raw, all_of, kvs, message, one, op_delete, op_put, op_range,
                 op_txn, txn)

LEASE = "/etcdserverpb.Lease/"
OK, INVALID_ARGUMENT, RESOURCE_EXHAUSTED, UNIMPLEMENTED = 0, 3, 8, 12
RESPONSE_FAILED = (2, "etcdserver: the request was applied, but its response failed")
NO_SPACE = (8, "etcdserver: mvcc: database space exceeded")
LIMIT, REVISION, SORT_TARGET, KEYS_ONLY = 3, 4, 6, 8  # fields of RangeRequest
BY_CREATION = (SORT_TARGET, 2)
RESULT, TARGET, KEY, VERSION, CREATE_REVISION, MOD_REVISION, VALUE = range(1, 8)  # of Compare
TARGET_MOD, TARGET_VALUE = (TARGET, 2), (TARGET, 3)
GONE = (1 << 64) - 1  # a TTL of -1
IGNORE_VALUE = (5, True)
CLIENTS = 12


def alone(folder, *flags):
    return Cluster(folder, *flags, size=1).start()[0]


def insist(member, path, *fields):
    """Returns the response to a request that may be repeated, as across an election."""
    def attempt():
        with Raw(member.endpoint) as raw:
            answer = raw.call(path, message(*fields))
        return answer.code == OK and answer
    return until(attempt, f"{path} at {member}").body


def grant(member, ttl_s=600):
    return one(insist(member, LEASE + "LeaseGrant", (1, ttl_s)), 2)


def keys(body):
    return [row[0] for row in kvs(body)]


def first_range(body):
    """Returns the RangeResponse that a TxnResponse begins with, at any depth."""
    while nested := one(all_of(body, 3)[0], 4):
        body = nested
    return one(all_of(body, 3)[0], 1)


# --- a read is current ----------------------------------------------------------------------------


def deposed_leader(folder, before):
    """Returns the cluster, a member that still believes that it leads, and its successor.
    `before(member)` runs while it does lead."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, proxied=True)
    old = cluster[0]
    old.flags += ("--election-timeout=30000",)
    cluster.start().make_leader(old)
    before(old)
    cluster.isolate(old)
    return cluster, old, cluster.leader(among=cluster.others(old))


def judge_reads(cluster, old, reads):
    """Each read is a path, its fields, a function of the response, and that function's value."""
    with Raw(old.endpoint) as raw:
        for path, fields, seen, expected in reads:
            answer = raw.call(path, message(*fields), grpc_timeout="1S")
            if answer.code == OK:
                judge(seen(answer.body), expected, f"{path} at a member that is cut off")
    cluster.heal()
    for path, fields, seen, expected in reads:
        judge(seen(insist(old, path, *fields)), expected, f"{path} after the partition")


@corrects("A transaction with only comparisons")
def a_comparison_without_operations_is_current(folder):
    cluster, old, new = deposed_leader(folder, lambda m: m.insist("put", "owner", "a"))
    new.insist("put", "owner", "b")
    owner_is_a = (1, message(TARGET_VALUE, (KEY, "owner"), (VALUE, "a")))
    judge_reads(cluster, old, [(KV + "Txn", [owner_is_a], lambda body: one(body, 2), 0)])


def after_one_lease_replaced_another(folder):
    """Returns the cluster, the deposed leader, and the IDs of a revoked and of a new lease."""
    leases = []
    cluster, old, new = deposed_leader(folder, lambda m: leases.append(grant(m)))

    def revoked():
        with Raw(new.endpoint) as raw:
            raw.call(LEASE + "LeaseRevoke", message((1, leases[0])))
        return one(insist(new, LEASE + "LeaseTimeToLive", (1, leases[0])), 3) == GONE
    until(revoked, "the revocation")
    return cluster, old, leases[0], grant(new)


@corrects("A deposed leader reports a live lease as gone")
def time_to_live_is_current(folder):
    cluster, old, revoked, granted = after_one_lease_replaced_another(folder)
    judge_reads(cluster, old, [
        (LEASE + "LeaseTimeToLive", [(1, lease)], lambda body: one(body, 3) == GONE, gone)
        for lease, gone in ((granted, False), (revoked, True))])


@corrects("The list of leases")
def the_list_of_leases_is_current(folder):
    cluster, old, revoked, granted = after_one_lease_replaced_another(folder)

    def listed(body):
        return {one(lease, 1) for lease in all_of(body, 2)} & {revoked, granted}
    judge_reads(cluster, old, [(LEASE + "LeaseLeases", [], listed, {granted})])


@corrects("An overdue lease")
def an_overdue_lease_is_not_reported_as_gone(folder):
    """The alarm CORRUPT keeps leases from being revoked. A longer lease serves as the clock."""
    member = alone(folder, *QUICK_ELECTIONS)

    def left(lease):
        return insist(member, LEASE + "LeaseTimeToLive", (1, lease))

    def kept():
        insist(member, MAINTENANCE + "Alarm", (1, 2), (3, 2))
        leases = grant(member, 1), grant(member, 4)
        insist(member, MAINTENANCE + "Alarm", (1, 1), (3, 2))
        return one(left(leases[0]), 4) != 0 and leases
    overdue, clock = until(kept, "a lease that outlasts the start of the alarm")
    until(lambda: one(left(clock), 3) not in range(1, 5), "three seconds", pause_s=0.1)
    judge(one(left(overdue), 3), 0, "the TTL")


@corrects("A RangeStream at a negative revision")
def a_stream_at_a_negative_revision_shows_one_state(folder):
    member = alone(folder, "--unsafe-no-fsync")
    done = threading.Event()

    def write():
        with Raw(member.endpoint) as raw:
            while not done.is_set():
                expect(raw.txn(success=[op_put("a"), op_put("z")]).code, OK)
    with Raw(member.endpoint) as raw, ThreadPoolExecutor() as pool:
        raw.txn(success=[op_put(key) for key in ("a", "z", *(f"k{i}" for i in range(120)))])
        writer = pool.submit(write)
        try:
            revisions = set()
            while len(revisions) < 100 and not writer.done():
                stream = raw.call(KV + "RangeStream", message((1, "a"), (2, "zz"), (REVISION, -1)))
                rows = [row for chunk in stream.messages for row in kvs(one(chunk, 1))]
                judge(rows[-1][3], rows[0][3], "the revisions of two keys that change together")
                revisions.add(rows[0][3])
        finally:
            done.set()
        writer.result()


# --- an error means that nothing happened ---------------------------------------------------------


@corrects("A put that fails with `database space exceeded`")
def a_put_that_lacks_space_is_not_stored(folder):
    member = alone(folder, "--quota-backend-bytes=2000000", "--backend-batch-limit=1")

    def fill(client):
        with Raw(member.endpoint) as raw:
            for number in itertools.count():
                key = f"k/{client}/{number}"
                answer = raw.put(key, hashlib.shake_128(key.encode()).digest(50000))
                if answer.status == NO_SPACE:
                    return key
                expect(answer.status, (OK, ""))
    with ThreadPoolExecutor(CLIENTS) as pool:
        refused = set(pool.map(fill, range(CLIENTS)))
    stored = keys(insist(member, KV + "Range", (1, "k/"), (2, "k0"), (KEYS_ONLY, True)))
    judge(refused & set(stored), set(), "refused keys that are stored")
    until(lambda: all_of(insist(member, MAINTENANCE + "Alarm"), 2), "the alarm")


def a_write_with_a_response_above_2_gib_is_reported_as_applied(folder):
    """Upstream would build that response in memory, so this case does not run there."""
    with Raw(alone(folder).endpoint) as raw:
        for number in range(18):
            expect(raw.put(f"large/{number}", bytes(1 << 20)).code, OK)
        reads = [op_range("large/", "large0")] * 127
        expect(raw.txn(success=reads).code, RESOURCE_EXHAUSTED)
        expect(raw.txn(success=[op_put("k"), *reads]).status, RESPONSE_FAILED)
        expect(keys(raw.range("k").body), ["k"])


@corrects("Members whose IDs end in the same 16 bits")
def members_with_similar_ids_draw_from_different_ranges(folder):
    """A lease ID that the member picks is one of its request IDs. Members whose IDs have the same
    prefix are told apart only by when they started and how many requests they have had."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2)

    def low_bits(member, token):
        return hashlib.sha1(f"{member.peer_url}{token}".encode()).digest()[6:8]
    token = next(t for t in itertools.count() if low_bits(cluster[0], t) == low_bits(cluster[1], t))
    for member in cluster.members:
        member.flags += (f"--initial-cluster-token={token}",)
    first, second = cluster.start().members
    expect(first.id & 0xffff, second.id & 0xffff)
    judge(grant(first) >> 48 == grant(second) >> 48, False, "whether the prefixes are equal")
    for member in cluster.members:
        member.kill()
    cluster.start()
    judge(grant(first) >> 48 == grant(second) >> 48, False, "the same after a restart")


# --- a request means what it says -----------------------------------------------------------------


@corrects("With a sort target and no order")
def an_implied_order_comes_before_the_limit(folder):
    with Raw(alone(folder).endpoint) as raw:
        for key in "cba":
            raw.put(key)
        oldest = ("a", "z", BY_CREATION, (LIMIT, 1))
        judge(keys(raw.range(*oldest).body), ["c"], "a range")
        for op in (op_range(*oldest), op_txn(success=[op_range(*oldest)])):
            judge(keys(first_range(raw.txn(success=[op]).body)), ["c"], "a transaction")


@corrects("A RangeStream with a sort target")
def a_stream_refuses_an_implied_order(folder):
    with Raw(alone(folder).endpoint) as raw:
        judge(raw.call(KV + "RangeStream", message((1, "a"), (2, "z"), BY_CREATION)).code,
              UNIMPLEMENTED, "the status")


@corrects("A comparison with an unknown result")
def a_malformed_comparison_is_refused(folder):
    with Raw(alone(folder).endpoint) as raw:
        for fields in ([(RESULT, 4), (VERSION, 7)], [(RESULT, -1)], [(TARGET, 5)], [(VALUE, "v")],
                       [(VALUE, "1")], [(VALUE, "00")], [(VALUE, "0\0")], [(MOD_REVISION, 7)],
                       [TARGET_MOD, (CREATE_REVISION, -7)]):
            compare = message((KEY, "absent"), *fields)
            for request in (txn([compare], [op_put("k")]), txn([compare]),
                            txn(failure=[op_txn([compare], [op_put("k")])])):
                judge(raw.call(KV + "Txn", request).code, INVALID_ARGUMENT, fields)
        expect(keys(raw.range("k").body), [])
        for zero in ((VERSION, 0), (VALUE, "")):
            expect(one(raw.txn([message((KEY, "absent"), TARGET_MOD, zero)]).body, 2), 1)
        for key, target in (("by version", ()), ("by revision", (TARGET_MOD,))):
            absent = message((KEY, key), *target, (VALUE, "0"))
            answers = [raw.txn([absent], [op_put(key)]) for _ in range(2)]
            expect([(a.code, bool(one(a.body, 2))) for a in answers], [(OK, True), (OK, False)])


@corrects("A range at a negative revision")
def a_negative_revision_in_a_transaction_is_the_current_one(folder):
    with Raw(alone(folder).endpoint) as raw:
        raw.put("k")
        expect(raw.compact(2).code, OK)
        read = op_range("k", b"", (REVISION, -1))
        for ops in ([read], [read, op_put("other")], [op_txn(success=[read])]):
            answer = raw.txn(success=ops)
            judge(answer.status, (OK, ""), "the status")
            expect(keys(first_range(answer.body)), ["k"])


@corrects("HashKV at a negative revision")
def the_hash_at_a_negative_revision_is_the_current_one(folder):
    with Raw(alone(folder).endpoint) as raw:
        raw.put("k")
        current, negative = (raw.call(MAINTENANCE + "HashKV", message((1, revision))).body
                             for revision in (0, -1))
        judge(negative, current, "the response")


@corrects("After a compaction at revision 0")
def the_hash_stays_current_after_a_compaction_at_0(folder: str) -> None:
    member = alone(folder)
    insist(member, KV + "Compact", (1, 0), (2, True))
    insist(member, KV + "Put", (1, "k"))
    judge(*(insist(member, MAINTENANCE + "HashKV", (1, revision)) for revision in (0, 2)))


def judge_survival(member: Member, path: str, request: bytes) -> None:
    with Raw(member.endpoint) as raw:
        code = raw.call(path, request).code
    until(lambda: code == INVALID_ARGUMENT or member.child.poll() is not None, f"status {code}")
    judge(member.child.poll(), None, "the member's exit status")


@corrects("A transaction that deletes from a key onwards")
def a_put_of_a_deleted_value_is_refused(folder: str) -> None:
    member = alone(folder)
    insist(member, KV + "Put", (1, "k"))
    judge_survival(member, KV + "Txn",
                   txn(success=[op_delete("a", b"\0"), op_put("k", "", IGNORE_VALUE)]))


@corrects("A name of a user or role above 32,768 bytes")
def a_long_name_is_refused(folder: str) -> None:
    judge_survival(alone(folder), "/etcdserverpb.Auth/RoleAdd", message((1, "r" * 32769)))


@corrects("A range with `keys_only`")
def keys_only_reports_leases(folder):
    """The list is too long for one piece. Old revisions mix rows of the index and of the store."""
    member = alone(folder)
    leases = [0, grant(member), grant(member)]

    def judge_lists(raw):
        for end, revision in itertools.product(("k0003", "l"), (0, *revisions)):
            span = ("k", end, (REVISION, revision))
            expected = [(row[0], "", *row[2:]) for row in kvs(raw.range(*span).body)]
            span += ((KEYS_ONLY, True),)
            stream = raw.call(KV + "RangeStream", message((1, "k"), (2, end), *span[2:]))
            judge(kvs(raw.range(*span).body), expected, "a range")
            judge(kvs(first_range(raw.txn(success=[op_range(*span)]).body)), expected, "a txn")
            judge([row for m in stream.messages for row in kvs(one(m, 1))], expected, "a stream")
    with Raw(member.endpoint) as raw:
        revisions = []
        for step in (1, 2, 7):
            for first in range(0, 2400, 100 * step):
                answer = raw.txn(success=[op_put(f"k{i:04}", "v", (3, leases[(i + step) % 3]))
                                          for i in range(first, first + 100 * step, step)])
            revisions.append(answer.header[3])
        judge_lists(raw)
        expect(raw.compact(revisions[1], physical=True).code, OK)
        del revisions[0]
        judge_lists(raw)
    member.stop()
    with Raw(member.start().endpoint) as raw:
        judge_lists(raw)


def post(member, route, body):
    """Returns the status and the JSON objects of the response."""
    data = body if isinstance(body, str) else json.dumps(body)
    request = urllib.request.Request(f"http://{member.endpoint}/v3/{route}", data.encode())
    try:
        response = urllib.request.urlopen(request, timeout=DEADLINE_S)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, [json.loads(line) for line in response]


def b64(text):
    return base64.b64encode(text.encode()).decode()


@corrects("In JSON, names in another letter case")
def json_names_may_have_any_letter_case(folder):
    member = alone(folder)
    judge(post(member, "lease/grant", {"ttl": 600, "unknown": 1})[1][0]["TTL"], "600", "the TTL")
    post(member, "auth/role/add", {"name": "r"})
    post(member, "auth/role/grant", {"name": "r", "perm": {"permType": "write", "key": b64("k")}})
    judge(post(member, "auth/role/get", {"role": "r"})[1][0]["perm"][0].get("permType"), "WRITE",
          "the permission")


@corrects("In JSON, an unknown enum name")
def an_unknown_enum_name_is_refused(folder):
    status, _ = post(alone(folder), "kv/txn", {
        "compare": [{"key": b64("k"), "result": "NOTEQUAL"}],
        "success": [{"request_put": {"key": b64("k")}}]})
    judge(status, 400, "the status")


@corrects("A second JSON object")
def a_second_json_object_is_refused(folder):
    member = alone(folder)
    put = json.dumps({"key": b64("k")})
    for rest in (put, ',"lease":7}'):
        judge(post(member, "kv/put", put + rest)[0], 400, rest)
    expect(keys(insist(member, KV + "Range", (1, "k"))), [])
    expect(post(member, "kv/put", put + "}\n")[0], 200)


@corrects("A JSON stream drops")
def a_json_stream_drops_no_request(folder):
    member = alone(folder)
    renewal = json.dumps({"ID": grant(member)})
    judge(len(post(member, "lease/keepalive", f"{renewal},{renewal}")[1]), 2, "the responses")
    last = post(member, "lease/keepalive", renewal + '{"ID":"seven"}')[1][-1]
    judge(last.get("error", {}).get("code"), INVALID_ARGUMENT, "the end of the stream")


CASES = (a_comparison_without_operations_is_current, time_to_live_is_current,
         the_list_of_leases_is_current, an_overdue_lease_is_not_reported_as_gone,
         a_stream_at_a_negative_revision_shows_one_state, a_put_that_lacks_space_is_not_stored,
         members_with_similar_ids_draw_from_different_ranges,
         an_implied_order_comes_before_the_limit, a_stream_refuses_an_implied_order,
         a_malformed_comparison_is_refused, a_negative_revision_in_a_transaction_is_the_current_one,
         the_hash_at_a_negative_revision_is_the_current_one, keys_only_reports_leases,
         the_hash_stays_current_after_a_compaction_at_0, a_put_of_a_deleted_value_is_refused,
         a_long_name_is_refused, json_names_may_have_any_letter_case,
         an_unknown_enum_name_is_refused, a_second_json_object_is_refused,
         a_json_stream_drops_no_request)
# These have a unit test too, and take seconds.
SLOW = (the_list_of_leases_is_current, an_overdue_lease_is_not_reported_as_gone)


def register(tap):
    tap.case("answers: a write with a response above 2 GiB is reported as applied",
             a_write_with_a_response_above_2_gib_is_reported_as_applied)
    for case in CASES:
        name = case.__name__.replace("_", " ")
        (tap.long_case if case in SLOW else tap.case)(f"answers: {name}", case)
