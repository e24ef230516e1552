"""What a member admits before it has caught up, and where it takes renewals."""
import json
import os
import re
import select
import socket

from auth_api import CHEAP, NO_USER, OK, ROOT
from cluster import QUICK_ELECTIONS, Cluster
from empty import expect_logged
from harness import ROOT as TOP
from harness import expect, expect_in, until
from ports import free_port
from raw import HEALTH, Raw, message, one
from recovery import LAX

ASIDE = (14, "etcdserver: member has stepped aside; use another endpoint")
SERVING, NOT_SERVING = 1, 2
WATCH_ALL = message((1, message((1, b"\0"), (2, b"\0"))))
V2_REQUESTS = (("GET", "keys/a"), ("GET", "keys/a?wait=true"), ("PUT", "keys/a"),
               ("DELETE", "keys/a"), ("GET", "members"), ("DELETE", "members/1"),
               ("GET", "machines"), ("GET", "stats/self"), ("GET", "stats/store"))


def methods():
    """Returns the path and the JSON routes of each row of rpc.def."""
    with open(os.path.join(TOP, "libcore/rpc/rpc.def"), encoding="utf-8") as table:
        rows = re.findall(r'^RPC\("(.*?)", "(\w+)",[^"]*?(?:"(.*?)"|NULL), RPC_RULE', table.read(),
                          re.M)
    expect(len(rows) > 50, True)
    return [(f"/{service}/{name}", routes.split()) for service, name, routes in rows]


def expect_only_its_state(member):
    with Raw(member.endpoint) as raw:
        for path, routes in methods():
            tells = path.startswith(HEALTH) or path.endswith("/Status")
            answer = raw.call(path, WATCH_ALL if path.endswith("Watch/Watch") else b"", first=1)
            expect(bool(answer.messages) if tells else answer.status, tells or ASIDE, path)
            for route in routes:
                expect(member.http(f"/v3/{route}", "POST")[0], 200 if tells else 503, route)
        expect(one(raw.call(HEALTH + "Check").body, 1), NOT_SERVING)
    for method, path in V2_REQUESTS:
        expect_in(ASIDE[1], member.http(f"/v2/{path}", method)[2], path)
    pages = ("/livez", "/health?serializable=true", "/metrics", "/readyz", "/health",
             "/readyz/serializable_read")
    expect([member.http(page)[0] for page in pages], [200, 200, 200, 503, 503, 503])


def a_late_founder_admits_nobody(folder):
    cluster = Cluster(folder, LAX, CHEAP, "--enable-v2", "--bootstrap-with-majority",
                      *QUICK_ELECTIONS)
    a, b, late = cluster.members
    late.initial_cluster = cluster.initial_cluster()
    late.flags += ("--election-timeout=50000",)  # so that its wait does not count as long
    a.spawn()
    b.spawn()
    a.insist("put", "a", "protected")
    added = cluster.add().start()
    for command in ("user add root:root-secret", "user grant-role root root", "auth enable"):
        a.insist(*command.split())
    added.insist(ROOT, "get", "a")
    for member in (a, b, added):
        member.kill()

    added.spawn()
    expect_logged(late.spawn(), '"verdict":"beside_added"')
    expect_logged(late, "serving client traffic")
    expect_only_its_state(late)
    added.kill()
    a.spawn()
    until(lambda: '"verdict":"late"' in late.log().rpartition("beside_added")[2], "the stop ends")
    expect_only_its_state(late)
    expect_in("[-]caught_up failed", late.http("/readyz")[2])

    cluster.start()
    late.wait_ready()
    with Raw(late.endpoint) as raw:
        expect(raw.range("a", b"", (7, True)).status, NO_USER)
        expect(raw.compact(1).status, NO_USER)
        refusal = raw.call("/etcdserverpb.Watch/Watch", WATCH_ALL, first=1).messages[0]
        expect_in(NO_USER[1].encode(), refusal)
        health = raw.call(HEALTH + "Check")
        expect((health.status, one(health.body, 1)), (OK, SERVING))
    expect(late.http("/v2/members")[0], 401)
    expect(late.insist(ROOT, "get", "a"), "a\nprotected\n")
    lines = map(json.loads, late.log().splitlines())
    expect([line for line in lines if line["level"] == "error"], [], "a healthy late start")


def renewals_take_the_url_that_works(folder):
    """The leader's first URL accepts connections, but never responds."""
    port = free_port()
    cluster = Cluster(folder, LAX, size=1).start()
    leader, follower = cluster[0], cluster.add().start()
    lease = follower.insist("lease", "grant", "600").split()[1]
    follower.insist("member", "update", leader.hex_id,
                    f"--peer-urls=http://127.0.0.1:{port},{leader.peer_url}")
    follower.stop()
    follower.start()
    # It can be ready before it has dialled the second URL, since the leader also posts messages.
    until(lambda: '"stream-reader-type"' in follower.log(), "a stream from the leader")
    cluster.make_leader(leader)
    with socket.create_server(("127.0.0.1", port)) as silent:
        expect_in("TTL(600)", follower.insist("lease", "keep-alive", "--once", lease))
        follower.kill()
        while select.select([silent], [], [], 0)[0]:
            with silent.accept()[0] as link:
                expect(b"/leases" in link.recv(100), False, "a renewal at the silent URL")


def register(tap):
    tap.case("admission: renewals take the URL that works", renewals_take_the_url_that_works)
    tap.case("admission: a late founder admits nobody until it has caught up",
             a_late_founder_admits_nobody)
