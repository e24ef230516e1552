"""The operations of `shapes`. Each arranges what it needs on a site, and then measures its work.

Requests are (field number, value) pairs of the messages in proto/. The work is at most
proportional to the shape's scale, so that a faster growth of its cost is the server's.
"""
import collections
import random

from lib.shape import Shape
from lib.shape_site import ALL, key
from harness import until
from ports import free_port
from raw import message

# `filled`: the store holds the shape's keys. `writes`: the next point needs a new copy.
Operation = collections.namedtuple("Operation", "run filled writes")
OPERATIONS = {}

SERIALIZABLE, KEYS_ONLY, COUNT_ONLY = (7, True), (8, True), (9, True)
ASCEND, DESCEND = (5, 1), (5, 2)
BY_VERSION, BY_CREATE, BY_MOD, BY_VALUE = ((6, target) for target in range(1, 5))
RANGE, PUT, DELETE, TXN = range(1, 5)
WATCH_PREV_KV = (6, True)
READ_MB, WRITE_MB, LIST_PASSES = 150, 24, 6


def operation(variants, filled=True, writes=False):
    """Registers a function under a name, or under several with further arguments for each."""
    def register(run):
        for name, more in ({variants: ()} if isinstance(variants, str) else variants).items():
            OPERATIONS[name] = Operation(lambda site, shape, more=more: run(site, shape, *more),
                                         filled, writes)
        return run
    return register


def picks(shape, count):
    """Returns the numbers of keys in a random order, which repeats when all have been used."""
    order = random.Random(2).sample(range(shape.keys), min(count, shape.keys))
    return [order[i % len(order)] for i in range(count)]


def reads(shape):
    return shape.requests(READ_MB // (10 if "gzip" in shape else 1))


def puts(shape, numbers, *fields):
    return [message((1, key(n)), (2, shape.value(i + 1)), *fields) for i, n in enumerate(numbers)]


def then(kind, request):
    """Returns a field of TxnRequest.success."""
    return 2, message((kind, request))


def grant(site, count):
    site.arrange("Lease/LeaseGrant", [message((1, 3600), (2, n + 1)) for n in range(count)])
    return range(1, count + 1)


# --- reading ---

@operation({"get": (), "get-serializable": (SERIALIZABLE,), "get-keys": (KEYS_ONLY,)})
def get(site, shape, *fields):
    count = shape.scaled(1000) if KEYS_ONLY in fields else reads(shape)
    site.measure("KV/Range", [message((1, key(n)), *fields) for n in picks(shape, count)])


def lists(shape, *fields):
    """Returns ranges that cover the keys several times. Concurrent ones take a part each."""
    passes = 1 if shape.options & {"gzip", "uncached"} else LIST_PASSES
    parts = min(shape.keys, -(-shape.width // passes))
    edges = [key(shape.keys * i // parts) for i in range(parts + 1)]
    return [message((1, a), (2, b), *fields) for a, b in zip(edges, edges[1:])] * passes


@operation({"list": (), "list-keys": (KEYS_ONLY,), "list-descending": (DESCEND,),
            "list-keys-descending": (KEYS_ONLY, DESCEND), "sort-value": (ASCEND, BY_VALUE),
            "sort-value-limit": (DESCEND, BY_VALUE, (3, 10)), "sort-mod": (DESCEND, BY_MOD),
            "sort-version": (ASCEND, BY_VERSION), "sort-create-limit": (ASCEND, BY_CREATE, (3, 1)),
            "sort-mod-keys": (ASCEND, BY_MOD, KEYS_ONLY)})
def list_all(site, shape, *fields):
    site.measure("KV/Range", lists(shape, *fields))


@operation({"list-past": (4,), "list-min-mod": (10,), "list-max-mod": (11,),
            "list-min-create": (12,), "list-max-create": (13,)})
def list_by_revision(site, shape, field):
    revision = site.revision() if "aged" in shape else site.revision() // 2 + 1
    site.measure("KV/Range", lists(shape, (field, revision)))


@operation({"count": (COUNT_ONLY,), "list-limit": ((3, 2),)})
def list_little(site, shape, *fields):
    site.measure("KV/Range", [message(*ALL, *fields)], count=60)


@operation("list-pages")
def list_pages(site, shape):
    page = max(1, min(500, 4000_000 // shape.size))
    pages = [message((1, key(n)), ALL[1], (3, page)) for n in range(0, shape.keys, page)]
    site.measure("KV/Range", pages * LIST_PASSES)


@operation({"stream": (), "stream-keys": (KEYS_ONLY,)})
def stream(site, shape, *fields):
    site.measure("KV/RangeStream", lists(shape, *fields))


@operation({"txn-list": (), "txn-list-keys": (KEYS_ONLY,)})
def txn_list(site, shape, *fields):
    site.measure("KV/Txn", [message(then(RANGE, r)) for r in lists(shape, *fields)])


@operation("txn-compare-range")
def txn_compare_range(site, shape):
    all_exist = message((1, 1), (2, 2), (3, ALL[0][1]), (6, 0), (64, ALL[1][1]))
    site.measure("KV/Txn", [message((1, all_exist))], count=LIST_PASSES)


@operation("txn-compare-value")
def txn_compare_value(site, shape):
    site.measure("KV/Txn", [message((1, message((2, 3), (3, key(n)), (7, "other"))))
                            for n in picks(shape, reads(shape))])


@operation("list-beside-gets", writes=True)
def list_beside_gets(site, shape):
    """The small gets use several connections, so that some share a thread with the list."""
    site.arrange("KV/Put", [message((1, "small"), (2, "value"))])
    with site.measured():
        gets = site.begin("KV/Range", [message((1, "small"))], count=10 ** 9, conns=4, inflight=1,
                          pause_us=1000).ready()
        site.send("KV/Range", lists(shape))
        site.figures["p90_ms"] = gets.result()["p90_ms"]
    del site.figures["cpu_ms"]  # the slower server gets more of them


# --- writing ---

def rewritten(shape):
    return picks(shape, shape.requests(WRITE_MB, 2400 // shape.members))


@operation({"put": (), "put-prev": ((4, True),), "put-lease": ((3, 1),),
            "put-ignore-lease": ((6, True),)}, writes=True)
def put(site, shape, *fields):
    grant(site, 1)
    site.measure("KV/Put", puts(shape, rewritten(shape), *fields))


@operation("put-large", writes=True)
def put_large(site, shape):
    """Incompressible megabytes go into the pages that the shape's own values have freed."""
    large = Shape("put 1MB random", shape.scale)
    site.measure("KV/Put", puts(large, range(large.requests(WRITE_MB // 2))))


@operation("put-ignore-value", writes=True)
def put_ignore_value(site, shape):
    site.measure("KV/Put", [message((1, key(n)), (5, True)) for n in rewritten(shape)])


@operation("txn-swap", writes=True)
def txn_swap(site, shape):
    numbers = rewritten(shape)
    site.measure("KV/Txn", [message((1, message((1, 1), (2, 2), (3, key(n)), (6, 0))), then(PUT, p))
                            for n, p in zip(numbers, puts(shape, numbers))])


@operation({"txn-puts": (False,), "txn-nested": (True,)}, writes=True)
def txn_puts(site, shape, nested):
    each = max(1, min(8 if nested else 128, 1000_000 // shape.size))
    steps = [then(PUT, request) for request in puts(shape, range(shape.keys))]
    if nested:
        steps = [then(TXN, message(step)) for step in steps]
    site.measure("KV/Txn", [message(*steps[i:i + each]) for i in range(0, len(steps), each)])


@operation({"txn-put-list": (), "txn-put-list-keys": (KEYS_ONLY,)}, writes=True)
def txn_put_list(site, shape, *fields):
    site.measure("KV/Txn", [message(then(PUT, message((1, "mark"))), then(RANGE, request))
                            for request in lists(shape, *fields)])


@operation({"delete": (), "delete-prev": ((3, True),)}, writes=True)
def delete(site, shape, *fields):
    site.measure("KV/DeleteRange", [message((1, key(n)), *fields) for n in rewritten(shape)])


@operation({"delete-all": (), "delete-all-prev": ((3, True),)}, writes=True)
def delete_all(site, shape, *fields):
    site.measure("KV/DeleteRange", [message(*ALL, *fields)])


# --- watching ---

def watch(site, watchers, events, **options):
    """Creates watchers, each given by its fields, and returns the client that awaits the events."""
    return site.begin("Watch/Watch", [message((1, message(*fields))) for fields in watchers],
                      streams=True, replies=len(watchers), events=events, **options).ready()


def history(site, numbers):
    """Writes the keys, and returns the field that starts a watcher before that."""
    start = site.revision() + 1
    site.write(numbers)
    return 3, start


@operation({"watch-resume": (False,), "watch-resume-prev": (False, WATCH_PREV_KV),
            "watch-reconnect": (True,)}, writes=True)
def watch_resume(site, shape, in_turn, *fields):
    """Each watcher has its own key. After a reconnect, Go's client creates them in turn."""
    count = min(shape.scaled(500), shape.keys)
    start = history(site, [n % count for n in range(shape.keys)])
    watchers = [((1, key(n)), start, *fields) for n in range(count)]
    with site.measured():
        site.finish(watch(site, watchers, shape.keys, in_turn=in_turn))


@operation({"watch-reconnect-far": (5000, False), "watch-reconnect-recent": (800, True),
            "watch-reconnect-far-1ms": (5000, False, 1000),
            "watch-reconnect-recent-1ms": (800, True, 1000)}, writes=True)
def watch_reconnect(site, shape, revisions, watched, round_trip_us=0):
    """The same in turn, with a revision for each put. Only while another client watches does the
    server keep the recent events in memory."""
    revisions = min(shape.scaled(revisions), 2 * shape.keys)  # Large values would fill gigabytes.
    count = min(shape.scaled(500), revisions)
    puts = [message((1, key(n % count)), (2, shape.value(n))) for n in range(revisions)]
    other = watched and watch(site, [ALL] * 4, 4 * (revisions + 1), conns=4)
    start = 3, site.revision() + 1
    watchers = [((1, key(n)), start) for n in range(count)]
    site.arrange("KV/Put", puts)
    with site.measured():
        site.finish(watch(site, watchers, revisions, in_turn=True, round_trip_us=round_trip_us))
    if other:
        site.arrange("KV/Put", puts[:1])
        other.result()


@operation("watch-resume-apart", writes=True)
def watch_resume_apart(site, shape):
    """The same, but each watcher has missed a different part of the history."""
    count = min(shape.scaled(500), shape.keys)
    rounds = min(20, shape.keys // count)
    starts = [history(site, range(count)) for _ in range(rounds)][::-1]
    watchers = [((1, key(n)), starts[n % rounds]) for n in range(count)]
    with site.measured():
        site.finish(watch(site, watchers, sum(n % rounds + 1 for n in range(count))))


@operation({"watch-quiet": (False,), "watch-history": (True,),
            "watch-history-prev": (True, WATCH_PREV_KV),
            "watch-history-fragments": (True, (8, True))}, writes=True)
def watch_history(site, shape, everything, *fields):
    """Watchers of all keys, or of the one that was written last, catch up one after another."""
    start = history(site, range(shape.keys))
    keys, events = (ALL, shape.keys) if everything else ([(1, key(shape.keys - 1))], 1)
    count = min(shape.width, 4)
    with site.measured():
        for _ in range(4 // count):
            site.finish(watch(site, [(*keys, start, *fields)] * count, events * count))


@operation({"watch-streams": (), "watch-streams-prev": (WATCH_PREV_KV,),
            "watch-streams-fragments": ((8, True),)}, writes=True)
def watch_streams(site, shape, *fields):
    """Each stream has a watcher of all keys, and all catch up at once on the same history."""
    events = min(shape.keys, shape.scaled(2 * READ_MB * 1000_000 // shape.size // shape.width))
    start = history(site, picks(shape, events))
    with site.measured():
        site.finish(watch(site, [(*ALL, start, *fields)] * shape.width, events * shape.width))


@operation("watch-history-deletions", writes=True)
def watch_history_deletions(site, shape):
    start = history(site, range(shape.keys))
    site.arrange("KV/DeleteRange", [message((1, key(0)))])
    with site.measured():
        for _ in range(4):
            site.finish(watch(site, [(*ALL, start, (5, 0))], 1))


@operation({"watch-deletion": (), "watch-deletion-prev": (WATCH_PREV_KV,)}, writes=True)
def watch_deletion(site, shape, *fields):
    """One request deletes all keys, each of which has a watcher."""
    client = watch(site, [((1, key(n)), *fields) for n in range(shape.keys)], shape.keys)
    with site.measured():
        site.arrange("KV/DeleteRange", [message(*ALL)])
        site.finish(client)


@operation("watch-deletion-unread", writes=True)
def watch_deletion_unread(site, shape):
    """Clients with `prev_kv` resume at a deletion of all keys, one after another, and stall."""
    request = message((1, message(*ALL, (3, site.revision() + 1), WATCH_PREV_KV)))
    site.arrange("KV/DeleteRange", [message(*ALL)])
    with site.measured():
        for _ in range(5):
            site.begin("Watch/Watch", [request], conns=1, inflight=1, streams=True,
                       stalled=True).ready()
            site.settle()


@operation({"watch-shared": (), "watch-shared-prev": (WATCH_PREV_KV,)}, writes=True)
def watch_shared(site, shape, *fields):
    """All watchers get all events."""
    count, writes = shape.scaled(100), max(2, min(300, 1500_000 // shape.size))
    client = watch(site, [(*ALL, *fields)] * count, count * writes)
    with site.measured():
        site.arrange("KV/Put", puts(shape, picks(shape, writes)))
        site.finish(client)


@operation({"watch-own": (False,), "watch-own-range": (True,)}, writes=True)
def watch_own(site, shape, ranged):
    numbers = rewritten(shape)
    client = watch(site, [((1, key(n)), (2, key(n + 1) if ranged else ""), (4, True))
                          for n in set(numbers)], len(numbers))
    with site.measured():
        site.arrange("KV/Put", puts(shape, numbers))
        site.finish(client)


@operation("watch-create-cancel", filled=False)
def watch_create_cancel(site, shape):
    numbers = range(1, 1 + shape.scaled(5000 // shape.width) * shape.width)
    requests = [message((1, message((1, key(n)), (7, n)))) for n in numbers]
    requests += [message((2, message((1, n)))) for n in numbers]
    site.measure("Watch/Watch", requests, streams=True, replies=len(requests))


@operation("watch-progress", filled=False)
def watch_progress(site, shape):
    """Upstream drops a notice when 128 responses wait, so a stream asks for fewer."""
    requests = [message((1, message(*ALL)))] * shape.width
    requests += [message((3, ""))] * (shape.width * min(100, shape.scaled(100)))
    site.measure("Watch/Watch", requests, streams=True, replies=len(requests))


# --- leases, locks and elections ---

@operation("lease-grant-revoke", filled=False, writes=True)
def lease_grant_revoke(site, shape):
    leases = range(1, 1 + shape.scaled(1500))
    with site.measured():
        site.send("Lease/LeaseGrant", [message((1, 3600), (2, n)) for n in leases])
        site.send("Lease/LeaseRevoke", [message((1, n)) for n in leases])


@operation("lease-keepalive", filled=False, writes=True)
def lease_keepalive(site, shape):
    requests = [message((1, n)) for n in grant(site, shape.scaled(500))] * 4
    site.measure("Lease/LeaseKeepAlive", requests, streams=True, replies=len(requests))


@operation("lease-list", filled=False, writes=True)
def lease_list(site, shape):
    grant(site, shape.scaled(2000))
    site.measure("Lease/LeaseLeases", [b""], count=100)


@operation({"lease-keys": ("LeaseTimeToLive", 50, (2, True)),
            "lease-revoke-keys": ("LeaseRevoke", 1)}, filled=False, writes=True)
def lease_with_keys(site, shape, method, count, *fields):
    site.write(range(shape.keys), (3, grant(site, 1)[0]))
    site.measure(f"Lease/{method}", [message((1, 1), *fields)], count=count)


@operation("lock", filled=False, writes=True)
def lock(site, shape):
    leases = grant(site, shape.scaled(400))
    with site.measured():
        site.send("v3lockpb.Lock/Lock", [message((1, key(n)), (2, n)) for n in leases])
        site.send("v3lockpb.Lock/Unlock", [message((1, f"{key(n)}/{n:x}")) for n in leases])


@operation("election", filled=False, writes=True)
def election(site, shape):
    """The campaigns go one at a time, so that their revisions are known."""
    service, leases = "v3electionpb.Election/", grant(site, shape.scaled(200))
    base, names = site.revision(), [message((1, key(n))) for n in leases]
    leaders = [(1, message((1, key(n)), (2, f"{key(n)}/{n:x}"), (3, base + n), (4, n)))
               for n in leases]
    with site.measured():
        site.send(service + "Campaign", [message((1, key(n)), (2, n)) for n in leases],
                  conns=1, inflight=1)
        site.send(service + "Proclaim", [message(who, (2, shape.value(0))) for who in leaders])
        site.send(service + "Leader", names)
        site.send(service + "Observe", names, conns=1, inflight=len(names), replies=len(names))
        site.send(service + "Resign", [message(who) for who in leaders])


# --- maintenance and membership ---

@operation({"hash": ("Hash", 6), "hash-kv": ("HashKV", 6), "backup": ("Snapshot", 2)})
def whole_store(site, shape, method, count):
    site.measure(f"Maintenance/{method}", [b""], count=1 if "uncached" in shape else count)


@operation("defragment", writes=True)
def defragment(site, _):
    site.measure("Maintenance/Defragment", [b""])


@operation("compact", writes=True)
def compact(site, shape):
    site.write(picks(shape, shape.keys // 2))
    site.measure("KV/Compact", [message((1, site.revision()), (2, True))])


@operation("start")
def start(site, _):
    site.stop()
    with site.measured():
        site.start()


@operation({"status": ("Maintenance/Status",), "alarms": ("Maintenance/Alarm",),
            "members": ("Cluster/MemberList", (1, True)), "auth-status": ("Auth/AuthStatus",),
            "health": ("grpc.health.v1.Health/Check",),
            "health-list": ("grpc.health.v1.Health/List",)}, filled=False)
def query(site, shape, method, *fields):
    site.measure(method, [message(*fields)], count=shape.scaled(1000))


@operation("health-watch", filled=False)
def health_watch(site, shape):
    site.measure("grpc.health.v1.Health/Watch", [b""], count=shape.width, replies=shape.width)


@operation("connect", filled=False)
def connect(site, shape):
    count = min(1000, shape.scaled(300))
    site.measure("KV/Range", [message((1, "a"))], count=count, conns=count, inflight=1)


@operation("downgrade-validate", filled=False)
def downgrade_validate(site, shape):
    until(lambda: '"etcdcluster":"3.7' in site.target.http("/version")[2], "a cluster version")
    site.measure("Maintenance/Downgrade", [message((2, "3.6"))], count=shape.scaled(1000))


@operation("member-changes", filled=False, writes=True)
def member_changes(site, shape):
    with site.measured():
        for _ in range(shape.scaled(20)):
            first, second = ([f"http://127.0.0.1:{free_port()}"] for _ in range(2))
            added = site.ask("cluster/member/add", peerURLs=first, isLearner=True)["member"]["ID"]
            site.ask("cluster/member/update", ID=added, peerURLs=second)
            site.ask("cluster/member/remove", ID=added)


@operation("member-promote", writes=True)
def member_promote(site, _):
    """A learner joins, catches up, and becomes a voter."""
    learner = site.cluster.add(learner=True, program=site.target.program)
    try:
        with site.measured():
            learner.start()
            site.target.insist("member", "promote", learner.hex_id)
    finally:
        learner.kill()
        site.cluster.members.remove(learner)


@operation("move-leader", filled=False, writes=True)
def move_leader(site, shape):
    with site.measured():
        for turn in range(shape.scaled(10)):
            site.cluster.make_leader(site.cluster[turn % shape.members])


# --- authentication ---

def enable_auth(site, user="root"):
    for name in {"root", user}:
        site.ask("auth/user/add", name=name, password="secret")
        site.ask("auth/user/grant", user=name, role=name)
    site.ask("auth/enable")
    site.token = site.ask("auth/authenticate", name=user, password="secret")["token"]


def permit(role, number):
    return message((1, role), (2, message((1, 2), (2, key(number)), (3, key(number) + "z"))))


@operation("users", filled=False, writes=True)
def users(site, shape):
    """Users with a role each, from creation to deletion. Upstream's cost is quadratic."""
    names = [f"tenant-{n}" for n in range(shape.scaled(250))]
    alone, pairs = [message((1, n)) for n in names], [message((1, n), (2, n)) for n in names]
    no_password = 3, message((1, True))  # a hash would be all of the cost
    enable_auth(site)
    with site.measured():
        for method, requests in {
                "RoleAdd": alone, "RoleGrantPermission": [permit(n, 0) for n in names],
                "UserAdd": [message((1, n), no_password) for n in names], "UserGrantRole": pairs,
                "UserChangePassword": alone,
                "UserGet": alone, "RoleGet": alone, "UserList": [b""] * 5, "RoleList": [b""] * 5,
                "RoleRevokePermission": [message((1, n), (2, key(0)), (3, key(0) + "z"))
                                         for n in names],
                "UserRevokeRole": pairs[::2], "RoleDelete": alone, "UserDelete": alone,
                "AuthDisable": [b""]}.items():
            site.send(f"Auth/{method}", requests)


@operation("get-permitted", writes=True)
def get_permitted(site, shape):
    numbers = range(min(shape.keys, shape.scaled(300)))
    site.ask("auth/role/add", name="reader")
    site.arrange("Auth/RoleGrantPermission", [permit("reader", n) for n in numbers])
    enable_auth(site, "reader")
    site.measure("KV/Range", [message((1, key(n))) for n in numbers], count=reads(shape))


@operation("authenticate", filled=False, writes=True)
def authenticate(site, shape):
    enable_auth(site)
    site.measure("Auth/Authenticate", [message((1, "root"), (2, "secret"))], count=shape.scaled(5))
