"""/v2/keys on one member: what the recordings leave out, the limits, and the rows in the store."""

import concurrent.futures
import json
import os
import subprocess

from harness import BIN, HELPERS, Member, expect, expect_in, until
from v2_api import FORM, Client, add_cases, start


def rows(member, prefix):
    listed = json.loads(member.ctl("get", prefix, "--prefix", "--keys-only", "-w", "json",
                                   programs=HELPERS))
    return listed.get("count", 0)


def in_parallel(count, work):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, range(count)))


def without_the_flag_every_route_is_404(folder):
    client = Client(Member(folder).start())
    for path in ("keys", "keys/a", "members", "machines", "stats/self", "stats/store"):
        response = client.request("GET", f"/v2/{path}")
        expect((response.status, response.body), (404, "404 page not found\n"), path)


def other_routes_work_beside_v2(folder):
    client = Client(start(folder))
    expect(client.request("GET", "/health").status, 200)
    expect(client.request("GET", "/v2/keysx").status, 404)
    watch = Client(client.member).send("POST", "/v3/watch", '{"create_request":{"key":"YQ=="}}')
    expect_in(b'"created":true', watch.readline())
    expect(client.json("POST", "/v3/kv/put", {"key": "YQ=="}).status, 200)
    expect_in(b'"events"', watch.readline())


def paths_and_forms_are_decoded(folder):
    client = Client(start(folder, "--enable-grpc-gateway=false"))
    target = "/v2/keys//a/./x/../b%20c+%2Fd/?value=query&ttl=&value=second"
    node = client.request("PUT", target, "value=%00%3C+%C3%A9", FORM).body["node"]
    expect((node["key"], node["value"]), ("/a/b c+/d", "\0< é"))
    node = client.request("PUT", target, "value=body", {"Content-Type": "text/plain"}).body["node"]
    expect(node["value"], "query")
    expect(client.request("GET", "/v2/keys/../../a").body["node"]["key"], "/a")
    error = client.request("PUT", "/v2/keys/a", "value=%zz", FORM).body
    expect((error["errorCode"], error["cause"]), (210, 'invalid URL escape "%zz"'))


def deep_long_and_large_requests_are_refused(folder):
    client = Client(start(folder, "--max-request-bytes=50000"))
    deepest = "/d" * 64
    client.put(deepest, "x", ttl=1000)
    expect(client.tree()[deepest], "x")
    for method, path in (("PUT", "/e" * 65), ("POST", "/e" * 64), ("GET", "/e" * 65)):
        response = client.keys(method, path)
        expect((response.status, response.body["errorCode"]), (400, 209))
        expect_in("deeper than 64 levels", response.body["cause"])
    client.put("/" + "k" * 4095, "x", ttl=1000)
    expect_in("longer than 4096 bytes", client.keys("PUT", "/" + "k" * 4096).body["cause"])
    response = client.keys("PUT", "/big", value="x" * 50000)
    expect((response.status, response.body["cause"]), (413, "etcdserver: request is too large"))
    expect(client.code("GET", "/big"), 100)
    huge = {**FORM, "Content-Length": "100000000"}
    expect(client.request("PUT", "/v2/keys/big", None, huge).status, 413)


def a_listing_reads_only_the_children(folder):
    member = start(folder, "--unsafe-no-fsync")
    client = Client(member)
    for i in range(200):
        client.put(f"/top/d{i % 2}/{i}", "x" * 1000)

    def bytes_read(**parameters):
        def sent():
            lines = member.http("/metrics")[2].splitlines()
            name = "etcd_network_client_grpc_sent_bytes_total "
            return sum(float(line.split()[1]) for line in lines if line.startswith(name))

        before = sent()
        expect(len(client.get("/top", **parameters)["nodes"]), 2)
        return sent() - before

    expect((bytes_read() < 50000, bytes_read(recursive=True) > 200000), (True, True))


def siblings_with_a_common_prefix_stay_apart(folder):
    client = Client(start(folder))
    paths = ["/a/x", "/a-b/x", "/a.b", "/a0/x", "/ab/_h/x", "/ab/x/y"]
    for path in paths:
        client.put(path, path)
    names = [node["key"] for node in client.get("/", sorted=True)["nodes"]]
    expect(names, ["/a", "/a-b", "/a.b", "/a0", "/ab"])
    client.ok("DELETE", "/a", recursive=True)
    files = sorted(value for value in client.tree().values() if value)
    expect(files, ["/a-b/x", "/a.b", "/a0/x", "/ab/x/y"])
    expect(client.tree("/ab/_h"), {"/ab/_h/x": "/ab/_h/x"})


def nodes_expire_oldest_first_and_leave_no_rows(folder):
    member = start(folder)
    client = Client(member)
    events = client.wait("/", recursive=True, stream=True)
    client.put("/dir/child", "x", ttl=1000)
    client.put("/kept", "x", ttl=1000)
    client.put("/kept", "y", prevExist=True)
    client.put("/dir", prevExist=True, ttl=0)
    client.put("/file", "v", ttl=0)
    expired = []
    while len(expired) < 2:
        expired += [event for event in [events.next()] if event["action"] == "expire"]
    expect([event["node"]["key"] for event in expired], ["/dir", "/file"])
    expect((expired[0]["node"]["dir"], expired[1]["prevNode"]["value"]), (True, "v"))
    expect(client.tree(), {"/kept": "y"})
    # The row of /dir/child goes when it is due.
    expect((rows(member, "/_v2/keys"), rows(member, "/_v2/ttl/")), (1, 1))
    until(lambda: client.stats("store")["expireCount"] == 2, "two counted expiries")


def the_ttl_row_of_a_replaced_file_goes_without_the_file(folder):
    member = start(folder)
    client = Client(member)
    client.put("/kept", "x", ttl=1)
    client.put("/kept", "y")
    until(lambda: rows(member, "/_v2/ttl/") == 0, "the row is due")
    expect(client.tree(), {"/kept": "y"})


def many_nodes_expire_and_a_restart_keeps_the_time(folder):
    member = start(folder, "--unsafe-no-fsync")
    client = Client(member)
    expiration = client.put("/long", "x", ttl=2**64 - 1)["expiration"]
    for i in range(300):
        client.put(f"/short{i}", ttl=0)
    member.stop()
    client = Client(member.start())
    until(lambda: list(client.tree()) == ["/long"], "the expiry of all short TTLs")
    expect(client.get("/long")["expiration"], expiration)


def a_stale_ttl_row_does_not_delete_a_newer_node(folder):
    member = start(folder)
    client = Client(member)
    client.put("/d/a", "old", ttl=2)
    client.keys("DELETE", "/d", recursive=True)
    client.put("/d/a", "new")
    until(lambda: rows(member, "/_v2/ttl/") == 0, "the removal of the TTL row")
    expect(client.get("/d/a")["value"], "new")


def concurrent_writes_of_one_key_form_one_chain(folder):
    member = start(folder, "--io-threads=2", "--unsafe-no-fsync")
    first = Client(member).put("/k", "first")

    def write(n):
        client = Client(member)
        extra = {"prevExist": True} if n % 2 else {}
        return [client.ok("PUT", "/k", value=f"{n}.{i}", **extra) for i in range(25)]

    events = sorted(sum(in_parallel(8, write), []), key=lambda e: e["node"]["modifiedIndex"])
    expect([e["prevNode"] for e in events], [first] + [e["node"] for e in events[:-1]])
    for e in events:
        kept = e["prevNode"]["createdIndex"] if e["action"] == "update" else None
        expect(e["node"]["createdIndex"], kept or e["node"]["modifiedIndex"])


def a_plain_set_is_one_txn_that_checks_the_path(folder):
    member = start(folder, "--unsafe-no-fsync")
    client = Client(member)

    def txns():
        lines = member.http("/metrics")[2].splitlines()
        return sum(int(float(t.split()[-1])) for t in lines
                   if t.startswith("grpc_server_started_total") and '"Txn"' in t)

    client.put("/dir/file", "1", ttl=100000)
    before = txns()
    for path, status in (("/dir/file", 200), ("/dir/new", 201), ("/top", 201), ("/top", 200)):
        expect(client.keys("PUT", path, value="2").status, status, path)
    expect(txns() - before, 4)
    expect("ttl" in client.get("/dir/file"), False)
    for path, code in (("/dir", 102), ("/dir/file/x", 104), ("/top/x/y", 104)):
        expect(client.code("PUT", path, value="3"), code, path)
    client.put("/absent/parent/k", "3")
    expect(client.tree("/absent"), {"/absent/parent": None, "/absent/parent/k": "3"})


def a_full_store_still_deletes_and_expires(folder):
    member = start(folder)
    client = Client(member)
    client.put("/a", "x")
    client.put("/b", "x", ttl=1)
    member_id = str(int(client.stats("self")["id"], 16))
    alarm = {"action": "ACTIVATE", "memberID": member_id, "alarm": "NOSPACE"}
    expect(client.json("POST", "/v3/maintenance/alarm", alarm).status, 200)
    error = client.keys("PUT", "/c").body
    expect((error["errorCode"], error["cause"]), (300, "etcdserver: mvcc: database space exceeded"))
    expect(client.ok("DELETE", "/a")["prevNode"]["value"], "x")
    until(lambda: client.tree() == {}, "the expiry")


def rows_of_a_v3_client_do_no_harm(folder):
    member = start(folder)
    client = Client(member)
    events = client.wait("/", recursive=True, stream=True)
    for key in (
        "keys/",
        "keys//",
        "keys/x",
        "keys///y",
        "sequence",
        "deleted",
        "ttl/\x01",
        "keys//a",
    ):
        member.ctl("put", f"/_v2/{key}", "abc")
    expect(events.summary(), ("set", "/a"))
    expect(client.tree(), {"/a": "abc"})
    expect(client.ok("PUT", "/a", value="new")["prevNode"]["value"], "abc")
    expect(len(client.ok("POST", "/")["node"]["key"]), 21)
    until(lambda: rows(member, "/_v2/ttl/") == 0, "the removal of the malformed TTL row")


def a_backup_holds_the_tree_and_the_log_only_txns(folder):
    member = start(folder)
    client = Client(member)
    node = client.put("/d/a", "1", ttl=100000)
    backup, utl = os.path.join(folder, "backup.db"), os.path.join(BIN, "etcd-utl")
    member.ctl("snapshot", "save", backup)
    member.stop()
    dump = [os.path.join(BIN, "etcd-wal"), "dump", member.data]
    lines = [line for line in subprocess.check_output(dump).splitlines() if b"/d" in line]
    expect([b"txn:" in line for line in lines if b"_v2" in line], [True])
    member.data = os.path.join(folder, "restored")
    peer = f"http://127.0.0.1:{member.peer_port}"
    restore = [utl, "-q", "snapshot", "restore", backup, f"--data-dir={member.data}"]
    cluster = [f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}"]
    subprocess.run([*restore, *cluster], check=True, capture_output=True)
    expect({**Client(member.start()).get("/d/a"), "ttl": 0}, {**node, "ttl": 0})


def store_statistics_count_each_kind(folder):
    client = Client(start(folder))
    for _ in range(2):
        client.keys("PUT", "/a", value="1", prevExist=False)
    for _ in range(2):
        client.keys("PUT", "/a", value="2", prevValue="1")
    for path in ("/a", "/a/b"):
        client.keys("GET", path)
        client.keys("PUT", path, value="3", prevExist=True)
        client.keys("PUT", path, value="4")
    for _ in range(2):
        client.keys("DELETE", "/a", prevValue="4")
    client.put("/a")
    for _ in range(2):
        client.keys("DELETE", "/a")
    wait = client.wait("/a")
    stats = client.stats("store")
    expect(stats, {**dict.fromkeys(stats, 1), "setsSuccess": 2, "expireCount": 0})
    expect(len(stats), 16)
    wait.close()
    until(lambda: client.stats("store")["watchers"] == 0, "the end of the wait")


def add(tap):
    add_cases(
        tap.case,
        without_the_flag_every_route_is_404,
        other_routes_work_beside_v2,
        paths_and_forms_are_decoded,
        deep_long_and_large_requests_are_refused,
        a_listing_reads_only_the_children,
        siblings_with_a_common_prefix_stay_apart,
        nodes_expire_oldest_first_and_leave_no_rows,
        the_ttl_row_of_a_replaced_file_goes_without_the_file,
        many_nodes_expire_and_a_restart_keeps_the_time,
        concurrent_writes_of_one_key_form_one_chain,
        a_plain_set_is_one_txn_that_checks_the_path,
        a_full_store_still_deletes_and_expires,
        rows_of_a_v3_client_do_no_harm,
        a_backup_holds_the_tree_and_the_log_only_txns,
        store_statistics_count_each_kind,
    )
    add_cases(tap.long_case, a_stale_ttl_row_does_not_delete_a_newer_node)
