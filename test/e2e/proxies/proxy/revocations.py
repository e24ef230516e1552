"""Each way to take access away, against each kind of lasting access, at each place.

A victim and a bystander hold the same accesses. After the change the victim gets no later data and
renews nothing, while the bystander notices nothing."""
import functools
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

import outside
from auth_api import CHEAP, OK, READ, READWRITE, ROOT, WRITE
from cluster import Cluster
from harness import Member, expect, until
from keep_alives import KeepAlive, grant
from proxied import Proxy, Stream, Watch, client, metric, plain
from raw import message, one

UNAVAILABLE = 14
DENIALS = (3, 7, 16)  # InvalidArgument for an outdated JWT or no user, and the two proper codes
RENEWED = "etcd_debugging_lease_renewed_total"


def lower(kind):
    return lambda root, user: root.must("RoleGrantPermission", (1, user),
                                        (2, message((1, kind), (2, "k/"), (3, "k0"))))


# The change, and whether reading and writing outlast it.
WAYS = {
    "delete the user": (lambda root, user: root.must("UserDelete", (1, user)), False, False),
    "change the password":
        (lambda root, user: root.must("UserChangePassword", (1, user), (2, "new")), False, False),
    "revoke the role":
        (lambda root, user: root.must("UserRevokeRole", (1, user), (2, user)), False, False),
    "delete the role": (lambda root, user: root.must("RoleDelete", (1, user)), False, False),
    "revoke the permission":
        (lambda root, user: root.must("RoleRevokePermission", (1, user), (2, "k/"), (3, "k0")),
         False, False),
    "lower to write": (lower(WRITE), False, True),
    "lower to read": (lower(READ), True, False),
    "enable authentication": (lambda root, _: root.must("AuthEnable"), False, False),
}


class Place:
    """Changes are made at `leader`, and users are served by `front`."""

    def __init__(self, folder, where, flags):
        self.cluster, self.lags = None, where == "a lagging follower"
        if self.lags:
            self.cluster = Cluster(folder, *flags, proxied=True)
            self.leader, self.front, other = self.cluster.members
            for follower in (self.front, other):
                follower.flags += ("--election-timeout=40000",)
            self.cluster.start().make_leader(self.leader)
        else:
            self.leader = self.front = Member(folder, *flags).start()
        if where == "a proxy":
            self.front = Proxy(folder, [self.leader]).start()

    def lag(self):
        if self.lags:
            self.cluster.network.block([(self.leader, self.front)])

    def catch_up_after(self, calls):
        if self.lags:
            until(lambda: self.calls() >= calls, "the calls at the follower")
            self.cluster.heal()

    def calls(self):
        return metric(self.front, "grpc_server_msg_received_total") if self.lags else 0


class Holder:
    """The lasting accesses of one user, or of an anonymous caller."""

    def __init__(self, place, user):
        self.api = client(place.front)
        self.api.token = user and self.api.login(user)
        token = {"token": self.api.token} if user else {}
        expect(self.api.range("k/a").status, OK)  # the member has caught up
        self.watch = Watch(place.front, **token).create("k/", end="k0")
        self.observe = Stream(place.front, "/v3electionpb.Election/Observe", **token)
        self.observe.send(message((1, "k")))
        self.observe.child.stdin.close()
        self.observe.receive()
        self.renewals = KeepAlive(place.front, **token)
        expect(self.renewals.ask(1).next(), (1, 600))


def one_way(place, root, name, user, jwt):
    change, reads, writes = WAYS[name]
    anonymous = name == "enable authentication"
    if anonymous:
        root.must("AuthDisable")
    else:
        root.add_user(user, (READWRITE, "k/", "k0"))
    bystander = None if anonymous else Holder(place, "bystander")
    victim = Holder(place, None if anonymous else user)
    lister = client(place.front)
    place.lag()
    change(root, user)
    root.token = root.login("root")
    expect(root.put("k/a", user, (3, 1)).status, OK)
    renewed, calls = metric(place.leader, RENEWED), place.calls()
    with ThreadPoolExecutor() as pool:
        victim.renewals.ask(1)
        put = pool.submit(victim.api.put, "k/a", "stolen", (3, 1)) if not writes else None
        listed = pool.submit(lister.lease, "TimeToLive", (1, 1), (2, True), token=victim.api.token)
        place.catch_up_after(calls + 2 + (not writes))
    expect(put is None or put.result().code in DENIALS, True, f"{name}: a put")
    # Any change outdates a JWT for these two.
    expect(listed.result().code == 0, reads and not jwt, f"{name}: the keys of a lease")
    if writes and not jwt:
        expect(victim.renewals.next(), (1, 600), name)
    else:
        expect(victim.renewals.end()[0] in DENIALS, True, f"{name}: a renewal")
        expect(metric(place.leader, RENEWED), renewed, name)
    for holder in filter(None, [bystander, reads and victim]):
        expect(holder.watch.values(1), [user], name)
        expect(one(one(holder.observe.receive(), 2), 5).decode(), user, name)
    if not reads:
        expect((victim.watch.end()[0], victim.observe.end()[0]), (UNAVAILABLE,) * 2, name)
    if bystander and not jwt:
        expect(bystander.renewals.ask(1).next(), (1, 600), name)


def token_flags(folder, jwt):
    if not jwt:
        return [CHEAP]
    with open(os.path.join(folder, "key"), "w") as key:
        key.write("shared")
    return [CHEAP, f"--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={key.name}"]


def cells(where, jwt, ways):
    def case(folder):
        place = Place(folder, where, token_flags(folder, jwt))
        root = client(place.leader)
        grant(root, 1)
        root.put("k/a", "first", (3, 1))
        root.add_user("bystander", (READWRITE, "k/", "k0"))
        root.enable()
        for number, name in enumerate(ways):
            one_way(place, root, name, f"victim{number}", jwt)
    return case


def a_follower_has_missed_the_first_user(folder):
    place = Place(folder, "a lagging follower", [CHEAP])
    root = client(place.leader)
    grant(root, 1)
    expect(client(place.front).range("k").status, OK)  # the member has caught up
    place.lag()
    root.enable()
    calls = place.calls() + 1
    renewals = KeepAlive(place.front).ask(1)
    with ThreadPoolExecutor() as pool:
        done = [pool.submit(client(place.front).lease, *request, token=token) for token, *request in
                ((None, "Revoke", (1, 1)), (None, "Grant", (1, 600), (2, 2)),
                 ("made.1", "Grant", (1, 600), (2, 3)), (root.token, "Grant", (1, 600), (2, 4)))]
        place.catch_up_after(calls + len(done))
    expect([call.result().code for call in done], [3, 3, 16, 0])
    expect(renewals.end()[0], 3)
    expect(sorted(place.leader.ctl(ROOT, "lease", "list").splitlines()),
           [f"{1:016x}", f"{4:016x}", "found 2 leases"])


def an_expired_token_keeps_its_watch(folder: str, proxied: bool) -> None:
    """Two clients of alice outlast the deletion of bob, who was the first to watch the key."""
    member = Member(folder, CHEAP, "--auth-token-ttl=2").start()
    front = Proxy(folder, [member]).start() if proxied else member
    root, watches, tokens = client(member), [], []
    for user in ("alice", "bob"):
        root.add_user(user, (READ, "k", ""))
    root.enable()

    def as_root(method, *fields):
        until(lambda: root.call(method, message(*fields), token=root.login("root")).status == OK,
              method)

    def created(user):
        tokens.append(root.login(user))
        watch = Watch(front, token=tokens[-1])
        return not watch.request("k").next().canceled and watch
    for user in ("bob", "alice", "alice"):
        watches.append(until(lambda user=user: created(user), "a watch within the token's life"))
    until(lambda: all([root.range("k", token=token).code == 16 for token in tokens]),
          "the tokens expire", pause_s=2.1)
    as_root("/etcdserverpb.Auth/UserDelete", (1, "bob"))
    as_root("/etcdserverpb.KV/Put", (1, "k"), (2, "v"))
    expect([watches[0].end()[0], *(watch.values(1) for watch in watches[1:])],
           [UNAVAILABLE, ["v"], ["v"]])


def a_lagging_check_does_not_open_a_shared_feed(folder):
    """The proxy's calls go to its endpoints in turn. A copy of the member, which accepts every JWT
    from before the copying, stands for one that lags behind a change of the password."""
    flags = token_flags(folder, True)
    current, lagging = (Member(tempfile.mkdtemp(dir=folder), *flags) for _ in range(2))
    current.start()
    root = client(current)
    root.add_user("alice", (READ, "k", ""))
    old = root.enable().login("alice")
    current.stop()
    shutil.copytree(current.data, lagging.data)
    root = client(current.start())
    root.token = root.login("root")
    root.must("UserChangePassword", (1, "alice"), (2, "new"))
    root.token, new = root.login("root"), root.login("alice", "new")
    proxy = Proxy(folder, [current, lagging]).start()
    feed = Watch(proxy, token=new).create("k")
    lagging.start()
    proxy.wait_for("connected to an endpoint", 2)
    watches = (Watch(proxy, token=old) for _ in range(4))
    admitted = [watch for watch in watches if not watch.request("k").next().canceled]
    expect(metric(lagging, 'grpc_server_handled_total{grpc_code="OK",grpc_method="Txn"') > 0, True)
    root.put("k", "later")
    expect(feed.values(1), ["later"])
    lagging.ctl("--user=root:root-secret", "put", "k", "its own")
    for watch in admitted:
        expect(watch.values(1), ["its own"])


def go_loses_no_event(where, jwt):
    def case(folder):
        place = Place(folder, where, token_flags(folder, jwt))
        client(place.leader).enable()
        done = subprocess.run([outside.go_client(), place.front.endpoint, "access"],
                              capture_output=True, text=True, check=False)
        expect(done.returncode, 0, done.stderr[-2000:])
    return case


SHORT = (("a leader", False, ["delete the user", "lower to read", "enable authentication"]),
         ("a lagging follower", False, ["change the password"]),
         ("a proxy", True, ["revoke the role", "change the password"]))


def register(tap):
    for where, jwt, ways in SHORT:
        tap.case(f"revocations: some ways at {where}", plain, cells(where, jwt, ways))
        for each, kind in ((False, "simple tokens"), (True, "JWTs")):
            tap.long_case(f"revocations: every way at {where}, {kind}", plain,
                          cells(where, each, WAYS))
            steady = where.replace("lagging ", "")  # nothing holds the follower back here
            tap.long_case(f"revocations: Go loses no event at {steady}, {kind}", plain,
                          go_loses_no_event(where, each))
    for where, proxied in (("a member", False), ("a proxy", True)):
        tap.long_case(f"revocations: an expired token keeps its watch at {where}", plain,
                      functools.partial(an_expired_token_keeps_its_watch, proxied=proxied))
    tap.case("revocations: a follower has missed the first user", plain,
             a_follower_has_missed_the_first_user)
    tap.case("revocations: a lagging check does not open a shared feed", plain,
             a_lagging_check_does_not_open_a_shared_feed)
