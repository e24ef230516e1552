"""All that a proxy does at once, crossed with how it reaches the cluster and what happens there."""
import contextlib
import itertools
import os
import subprocess
from unittest import mock

from auth_api import CHEAP, ROOT, Background
from cluster import QUICK_ELECTIONS
from harness import BIN, PATIENCE, expect, expect_in, until
from keep_alives import KeepAlive, grant
from own_user import LEASING, own
from process import gateway
from proxied import (BUILD, CLIENTS, NO_LEADER, SERIALIZABLE, SETTINGS, Proxy, Watch, cached,
                     certified, client, member, no_user, pairs, paused, plain, three)
from raw import kvs, message, one

SLOW_SYNCS = {"LD_PRELOAD": os.path.join(BUILD, "test/lib/programs/slowsync.so"),
              "SLOWSYNC_MS": "30"}
REFUSED = 'grpc_server_handled_total{grpc_code="Unavailable",grpc_method="%s"'
LOCK = "/v3lockpb.Lock/Lock"
SYNCS = "--endpoints-auto-sync-interval=30ms"


def insist(call):
    return until(lambda: (answer := call()).code == 0 and answer, "a call that succeeds")


@contextlib.contextmanager
def stepped_aside(m):
    """For a follower, which sends its clients away within the block."""
    os.rename(f"{m.data}/member", f"{m.folder}/away")
    until(lambda: m.http_status("/v3/lock/unlock", "POST") is None, "it sends its clients away")
    yield
    os.rename(f"{m.folder}/away", f"{m.data}/member")


class Scene:
    """A proxy with every feature, and clients of it that hold streams."""

    def __init__(self, folder):
        self.group = three(folder, CHEAP, env=SLOW_SYNCS)
        self.proxy = Proxy(folder, [self.group[0]], ROOT, LEASING, SYNCS, "--resolver-ttl=6",
                           "--resolver-prefix=proxies").start()
        self.proxy.wait_for("registered session").wait_for("connected to an endpoint", 3)
        self.through, self.serial = client(self.proxy), 0
        grant(self.through, 1)
        self.open_streams()

    def open_streams(self):
        token = {"token": self.through.token} if self.through.token else {}
        self.watches = [Watch(self.proxy, hasleader="true", **token).create("k") for _ in range(2)]
        self.keeper = KeepAlive(self.proxy, hasleader="true", **token)
        expect(self.keeper.ask(1).next(), (1, 600))

    def enable_authentication(self):
        self.through.token = client(self.group.leader()).enable().token
        CLIENTS.enter_context(mock.patch.dict(os.environ, ETCDCTL_USER="root:root-secret"))
        self.group.expect_equal_hashes()  # each member knows of it
        expect(cached(client(self.proxy), "k").status, no_user())
        self.open_streams()

    def kill_the_leader(self):
        """Several times, since the streams may be at another member."""
        for _ in range(3):
            self.group.leader().kill()
            self.group.leader()
            self.check()
            self.group.start()
            # A restarted member may not know the simple tokens of before.
            if self.through.token:
                self.through.token = one(insist(lambda: self.through.try_login("root")).body,
                                         2).decode()
                self.open_streams()

    def step_aside(self):
        for m in self.group.members:
            self.group.make_leader(self.group.others(m)[0])
            with stepped_aside(m):
                for _ in range(3):
                    self.check()
            until(lambda m=m: m.http("/readyz")[0] == 200, "it serves again")

    def check(self):
        self.serial += 1
        value = str(self.serial)
        insist(lambda: self.through.put("k", value))
        for watch in self.watches:
            until(lambda w=watch: w.next().events[-1].value == value, "the event")
        expect(self.keeper.ask(1).next(), (1, 600))
        expect(pairs(insist(lambda: self.through.range("k"))), [("k", value)])
        expect(pairs(insist(lambda: cached(self.through, "k"))), [("k", value)])
        key = one(insist(lambda: self.through.call(LOCK, message((1, value), (2, 1)))).body, 2)
        expect(key, f"{value}/1".encode())
        until(lambda: self.proxy.http("/proxy/health")[0] == 200, "a healthy proxy")

    def check_own_calls(self):
        """The proxy needs its own user to register again, and to take a key."""
        root = client(self.group.leader())
        root.token = self.through.token

        def leases():
            return [kv[5] for kv in kvs(insist(lambda: root.range("proxies/", "proxies0")).body)]

        (first,) = until(leases, "the registration")
        root.lease("Revoke", (1, first))
        until(lambda: leases() not in ([], [first]), "another registration")
        own(self.through, root, "leased")


def everything_works_after(folder, *events):
    scene = Scene(folder)
    scene.check()
    for event in events:
        event(scene)
        scene.check()
    scene.check_own_calls()
    if SETTINGS["authority"]:
        expect([m for m in scene.group.members if m.endpoint in scene.proxy.log()], [])


def no_advertised_endpoint_drops_tls(folder):
    m = member(folder)
    proxy = Proxy(folder, [m], SYNCS).start().wait_for("set etcd endpoints by autoSync")
    expect_in(f'"endpoints":["{m.secure_url}"]', proxy.log())
    bare = member(folder, "--advertise-client-urls=http://127.0.0.1:1", name="bare")
    proxy = Proxy(folder, [bare], SYNCS).start().wait_for("advertises a client URL with TLS")
    expect(client(proxy).put("k").status, (0, ""), "the given endpoint stays")


def neither_does_one_that_etcd_ctl_finds(folder):
    group, files = three(folder), SETTINGS["authority"]
    command = [f"{BIN}/etcd-ctl", f"--endpoints={group[0].secure_url}", f"--cacert={files.ca}",
               f"--cert={files.nameless.cert}", f"--key={files.nameless.key}", ROOT, *PATIENCE]
    shown = subprocess.check_output([*command, "top", "--count=1", "-w", "jsonl"], text=True)
    expect([(m.secure_url in shown, m.endpoint in shown) for m in group.members],
           [(True, False)] * 3, shown)


def ordering_starts_with_authentication(folder):
    m = member(folder)
    client(m).enable()
    expect(Proxy(folder, [m], "--experimental-serializable-ordering").start().ctl(ROOT, "get", "k"),
           "")


def clients_log_in_once_authentication_is_enabled(folder):
    m = member(folder)
    proxy = Proxy(folder, [m]).start()
    direct = client(m)
    direct.put("k", "before")
    with Background(proxy, ROOT, "watch", "k", "--rev=1") as watch:
        watch.wait_for("before")
        direct.enable()
        with paused(proxy):
            m.kill()
            m.start().ctl(ROOT, "put", "k", "after")
        watch.wait_for("after")


def wait_for_refusals(m):
    """A follower that names no leader still admits calls that require one, for an election timeout
    after it last heard the leader."""
    direct = client(m)
    until(lambda: direct.range("k", b"", SERIALIZABLE, hasleader="true").status == NO_LEADER,
          "a member that refuses calls for lack of a leader")


def streams_outlast_an_election(folder):
    """The streams lose their member, and the other one has no leader until it has refused them. A
    proxy in between decides when that one is reachable, and counts its refusals."""
    group = three(folder, *QUICK_ELECTIONS)
    first, second, third = group.members
    between = Proxy(folder, [second])
    proxy = Proxy(folder, [first, between]).start()
    lease = one(insist(lambda: client(first).lease("Grant", (1, 600))).body, 2)
    watch = Watch(proxy, hasleader="true").create("k")
    keeper = KeepAlive(proxy, hasleader="true")
    expect(keeper.ask(lease).next(), (lease, 600))
    with paused(proxy):
        first.kill()
        third.pause()
        wait_for_refusals(second)
        between.start()
    keeper.ask(lease)
    for method in ("Txn", "LeaseKeepAlive"):
        until(lambda m=method: between.metric(REFUSED % m) > 0, f"a refusal of {method}")
    with paused(proxy):
        third.resume()
        second.insist("put", "k", "v")
    expect(watch.values(1), ["v"])
    expect(keeper.next(), (lease, 600))


def the_watch_of_etcd_ctl_outlasts_an_election(folder):
    group = three(folder, *QUICK_ELECTIONS)
    group[0].insist("put", "k", "before")
    proxy = Proxy(folder, [group[0]]).start()
    watch = CLIENTS.enter_context(Background(proxy, "watch", "k", "--rev=1"))
    watch.wait_for("before")
    proxy.kill()
    for other in group.others(group[0]):
        other.pause()
    wait_for_refusals(group[0])
    proxy.start()
    until(lambda: proxy.metric(REFUSED % "Watch") > 0, "a refusal")
    with paused(watch):
        for other in group.others(group[0]):
            other.resume()
        group[0].insist("put", "k", "after")
    watch.wait_for("after")


def calls_leave_a_member_that_has_stepped_aside(folder):
    """One proxy knows all members; the other has one endpoint, which first leads to that member."""
    group = three(folder, "--election-timeout=3000")  # a busy machine must not hide the leader
    aside = group.followers()[0]
    with stepped_aside(aside):
        knowing = Proxy(folder, group.members).start().wait_for("connected to an endpoint", 3)
        balancer = gateway(folder, "--endpoints=" + ",".join(
            m.endpoint for m in (aside, *group.others(aside))))
        for key, proxy in (("a", knowing), ("b", Proxy(folder, [balancer]).start())):
            through = client(proxy)
            expect([through.put(key).status for _ in range(6)], [(0, "")] * 6)
            expect(kvs(through.range(key).body)[0][4], 6, "each is applied once")
            proxy.wait_for("on which the member refuses calls")
            expect("lost the connection" in proxy.log(), False, "that would empty the cache")
        for _ in range(6):
            expect(group.ctl("put", "c", "").stderr, "")
        expect(kvs(through.range("c").body)[0][4], 6)


def register(tap):
    for case in (no_advertised_endpoint_drops_tls, neither_does_one_that_etcd_ctl_finds,
                 ordering_starts_with_authentication,
                 clients_log_in_once_authentication_is_enabled):
        tap.case(f"crossed: certificates: {case.__name__.replace('_', ' ')}", certified, case)
    tap.case("crossed: streams outlast an election", plain, streams_outlast_an_election)
    tap.case("crossed: calls leave a member that has stepped aside", plain,
             calls_leave_a_member_that_has_stepped_aside)
    tap.long_case("crossed: the watch of etcd-ctl outlasts an election", plain,
                  the_watch_of_etcd_ctl_outlasts_an_election)
    enable, elect, aside = Scene.enable_authentication, Scene.kill_the_leader, Scene.step_aside
    stories = ([enable], [elect], [enable, elect], [elect, enable], [enable, aside])
    for way, events in itertools.product((plain, certified), stories):
        names = ", ".join(event.__name__.replace("_", " ") for event in events)
        tap.long_case(f"crossed: {way.__name__}: {names}", way,
                      lambda folder, e=events: everything_works_after(folder, *e))
