"""Data directories of etcd 3.4 with v2 keys: the take-over and `etcd-utl import-v2`."""

import glob
import json
import os
import random
import shutil
import subprocess
import urllib.request

import harness
from cluster import Cluster, upstream
from foreign import debians_etcd
from handover import go_on
from harness import BIN, expect, expect_in, until
from ports import free_port
from random_requests import random_request
from tool_runs import set_commit
from v2_api import Client, add_cases, start, start_34

WARNING = "holds v2 keys that are not served"


def utl(*arguments, status=0):
    command = [os.path.join(BIN, "etcd-utl"), *arguments]
    done = subprocess.run(command, capture_output=True, text=True)
    expect(done.returncode, status, done.stderr)
    return done.stdout + done.stderr


def fill(member, count=400):
    client = Client(member)
    client.put("/gone/child", "x")
    client.put("/gone", prevExist=True, ttl=0)
    until(lambda: client.code("GET", "/gone") == 100, "the expiry")
    return fill_at_random(client, count)


def fill_at_random(client, count):
    """Sends random requests; returns what must survive of the resulting tree."""
    rng = random.Random(1)
    for _ in range(count):
        method, path, parameters = random_request(rng)
        client.keys(method, path, **parameters)
    node = client.put("/_last/k", "old", ttl=100000)
    client.put("/_last/k", "new", prevIndex=node["modifiedIndex"], ttl=200000)
    client.ok("POST", "/queue", value="old")
    return content(client)


def content(client):
    return client.tree(), client.tree("/_last"), client.get("/_last/k")["expiration"]


def as_ours(member):
    member.program, member.flags = os.path.join(BIN, "etcd-server"), ("--enable-v2",)
    return member


def a_directory_without_v2_keys_is_left_alone(folder):
    member = start(folder)
    expect_in("in use by a running server",
              utl("import-v2", "--timeout=1ms", "--data-dir", member.data, status=1))
    member.stop()
    before = harness.tree(member.data)
    expect_in("Imported 0 of 0", utl("import-v2", "--data-dir", member.data))
    expect(harness.tree(member.data), before)
    expect_in("no such file", utl("import-v2", "--data-dir", f"{folder}/absent", status=1))


def unapplied_requests_stop_the_start_until_the_import(folder, flags):
    member = start_34(folder, *flags)
    member.ctl("put", "v3", "kept")
    wanted = fill(member)
    if flags:  # a snapshot at the last request would leave none unapplied
        until(lambda: glob.glob(f"{member.data}/member/snap/*.snap"), "a snapshot")
        member.stop()
        member.flags = ("--enable-v2",)
        Client(member.start()).put("/later", "1")
        wanted = content(Client(member))
    member.kill()
    before = harness.tree(member.data)
    expect_in(f"etcd-utl import-v2 --data-dir {member.data}", as_ours(member).fails()[1])
    expect_in("the server does not start", utl("check", member.data, status=3))
    expect_in("holds v2 keys", utl("compact", member.data, "--rev=2", status=1))
    expect(harness.tree(member.data), before)
    utl("import-v2", "--data-dir", member.data)
    utl("check", member.data)
    client = Client(member.start())
    expect((content(client), member.ctl("get", "v3")), (wanted, "v3\nkept\n"))
    expect(WARNING in member.log(), False)
    client.ok("POST", "/queue", value="new")
    expect([node["value"] for node in client.get("/queue", sorted=True)["nodes"]], ["old", "new"])


def the_import_has_what_the_last_release_served(folder, versions, snapshot):
    """etcd 3.5 refuses to update a directory, also in a WAL of 3.4, and so counts other indexes."""
    member = harness.Member(folder)
    programs = {"3.4": debians_etcd(), "3.5": upstream("ETCD_35")}

    def run(version, *flags):
        member.program, member.flags = programs[version], ("--enable-v2", *flags)
        member.start()
        until(lambda: f'"etcdcluster":"{version}' in member.http("/version")[2], "the version")
        return Client(member)

    if snapshot:  # which then has the version instead of the WAL
        client = run(versions[0], "--snapshot-count=10")
        until(lambda: client.put("/k") and glob.glob(f"{member.data}/member/snap/*.snap"), "a snap")
        member.stop()
    for version in versions:
        client = run(version)
        client.put(f"/{version}", dir=True)
        client.keys("PUT", f"/{version}", dir=True, prevExist=True, ttl=100000)
        client.ok("DELETE", client.ok("POST", "/queue", value="done")["node"]["key"])
        wanted = fill_at_random(client, 100)
        member.stop()
    utl("import-v2", member.data)
    expect(content(Client(as_ours(member).start())), wanted)


def a_snapshot_at_the_last_request_leaves_none_unapplied(folder):
    member, wanted = start_34(folder, "--snapshot-count=10"), {}
    until(lambda: "not_decided" not in member.http("/version")[2], "the cluster's version")
    status = json.loads(member.ctl("endpoint", "status", "-w", "json"))[0]["Status"]
    for index in range(status["raftIndex"] + 1, 12):
        wanted[f"/{index}"] = Client(member).put(f"/{index}", "old")["value"]
    until(lambda: glob.glob(f"{member.data}/member/snap/*-{11:016x}.snap"), "the snapshot")
    member.stop()
    expect_in(WARNING, as_ours(member).start().log())
    member.stop()
    utl("import-v2", "--data-dir", member.data)
    expect(Client(member.start()).tree(), wanted)


def applied_keys_are_saved_and_each_start_warns(folder):
    cluster = Cluster(folder, programs=[debians_etcd()])
    member = cluster[0]
    member.flags = ("--enable-v2",)
    cluster.start()
    Client(member).put("/d/old", "1")
    Client(member).put("/both", "old")
    member.ctl("put", "v3", "kept")  # moves the consistent index past the v2 requests
    member.stop()
    as_ours(member).flags += ("--snapshot-count=5", "--max-snapshots=1")
    expect_in(WARNING, member.start().log())
    for _ in range(20):
        Client(member).put("/both", "new")
    member.stop()
    expect_in(WARNING, member.start().log())
    until(lambda: len(glob.glob(f"{member.data}/member/snap/*.snap")) <= 1, "a purge")
    member.stop()
    expect_in("Imported 2 of 3", utl("import-v2", "--data-dir", member.data))
    expect_in("Imported 0 of 0", utl("import-v2", "--data-dir", member.data))
    expect(WARNING in member.start().log(), False)
    second = cluster.add("--enable-v2").start()
    expect(Client(second).tree(), {"/d": None, "/d/old": "1", "/both": "new"})
    cluster.expect_equal_hashes()
    go_on(cluster, os.environ.get("ETCD_PEER"))


def v2_users_stop_a_compaction_but_not_an_import(folder):
    member = start_34(folder)
    for path, body in (("users/root", '{"user":"root","password":"x"}'), ("enable", "")):
        url = f"http://{member.endpoint}/v2/auth/{path}"
        urllib.request.urlopen(urllib.request.Request(url, body.encode(), method="PUT")).close()
    member.ctl("put", "v3", "kept")
    member.stop()
    expect_in("holds v2 keys or users", utl("compact", member.data, "--rev=2", status=1))
    Client(member.start()).put("/old", "1")
    member.stop()
    expect_in("Imported 1 of 1", utl("import-v2", member.data))


def a_replay_stops_at_an_import(folder):
    member = start_34(folder)
    Client(member).put("/old", "1")
    member.ctl("put", "v3", "kept")
    member.stop()
    as_ours(member).start().ctl("put", "v3", "ours")
    member.stop()
    utl("snapshot", "save", f"{folder}/before.db", member.data)
    utl("import-v2", member.data)
    utl("snapshot", "save", f"{folder}/after.db", member.data)
    member.start().ctl("put", "v3", "later")
    member.stop()
    replay = ("snapshot", "restore", "--bump-revision=0", "--replay", member.data, "--data-dir")
    said = utl(*replay, f"{folder}/before", f"{folder}/before.db", status=1)
    expect_in("import-v2", said)
    expect_in("revisions 3 to 3", said)
    utl(*replay, f"{folder}/before", f"{folder}/before.db", "--to-revision=3")
    utl(*replay, f"{folder}/after", f"{folder}/after.db")
    expect(utl("hashkv", f"{folder}/after"), utl("hashkv", member.data))


def migrate_warns_and_deep_keys_need_force(folder):
    member = start_34(folder)
    Client(member).put("/d" * 65, "deep")
    member.stop()
    expect_in("holds v2 keys", utl("migrate", "--data-dir", member.data, "--to-storage=lmdb"))
    expect_in("etcd-utl import-v2", as_ours(member).fails()[1])
    expect_in("add --force", utl("import-v2", "--data-dir", member.data, status=1))
    expect_in("Imported 64 of 65", utl("import-v2", "--data-dir", member.data, "--force"))
    expect(len(Client(member.start()).tree()), 64)


def a_cluster_is_restored_from_the_output(folder):
    cluster = Cluster(folder, "--enable-v2", programs=[debians_etcd()] * 3).start()
    wanted = fill(cluster[0], 50)
    cluster[0].ctl("put", "v3", "kept")
    for member in cluster.members:
        member.kill() if member is not cluster[0] else member.stop()
    source, output = ("--data-dir", cluster[0].data), os.path.join(folder, "with-v2.db")
    expect_in("add --output", utl("import-v2", *source, status=1))
    utl("import-v2", *source, "--output", output)
    for m in cluster.members:
        as_ours(m).data += ".new"
        names = f"--name={m.name}", f"--initial-cluster={cluster.initial_cluster()}"
        url = f"--initial-advertise-peer-urls={m.peer_url}"
        utl("snapshot", "restore", "--bump-revision=0", output, "--data-dir", m.data, *names, url)
    cluster.start()
    expect((content(Client(cluster[2])), cluster[1].ctl("get", "v3")), (wanted, "v3\nkept\n"))


def a_write_after_the_take_over_does_not_hide_the_saved_keys(folder):
    cluster = Cluster(folder, "--enable-v2", programs=[upstream("ETCD_35")] * 3).start()
    old, new, output = cluster[0], cluster[2], f"--output={folder}/with-v2.db"
    cluster.make_leader(old)
    Client(old).put("/before", "1")
    new.insist("put", "v3", "kept")
    new.stop()
    utl("migrate", new.data, "--to-storage=lmdb")  # the server does not convert beside 3.5
    as_ours(new).spawn()
    until(lambda: "saved snapshot" in new.log(), "a snapshot without v2 keys")
    cluster[1].kill()  # or the new member may end at the write before its WAL has the entry
    Client(old).put("/after", "2")
    until(lambda: new.child.poll() is not None, "the end of the new member")
    old.kill()
    expect_in("only the old release", utl("import-v2", new.data, output, status=1))
    expect_in("Imported 2 of 2", utl("import-v2", old.data, output))


def keys_past_the_commit_index_of_the_wal_are_not_lost(folder):
    cluster = Cluster(folder, "--enable-v2", programs=[debians_etcd()] * 3).start()
    member = cluster[0]
    until(lambda: '"etcdcluster":"3.4' in member.http("/version")[2], "the cluster version")
    Client(member).put("/first", "1")
    commit = json.loads(member.ctl("endpoint", "status", "-wjson"))[0]["Status"]["raftIndex"]
    Client(member).put("/applied", "2")
    member.ctl("put", "v3", "kept")  # the store's index shows that /applied is committed
    Client(member).put("/unsure", "3")
    for other in cluster.members:
        other.stop() if other is member else other.kill()
    set_commit(member.data, commit)
    said = utl("import-v2", member.data, "--output", f"{folder}/with-v2.db")
    expect_in("Imported 3 of 3", said)
    expect_in("does not know to be committed are included", said)
    copy = shutil.copytree(member.data, f"{folder}/copy")
    utl("migrate", copy, "--to-storage=lmdb")
    as_ours(member).spawn()
    until(lambda: WARNING in member.log(), "the take-over")
    for data in (copy, member.data):
        with open(f"{data}/member/v2-keys", "rb") as saved:
            expect(b"/applied" in saved.read(), True, data)


def an_output_has_the_writes_past_the_commit_index(folder):
    cluster = Cluster(folder, "--backend-batch-interval=1h", size=2).start()
    member, output = cluster[0], f"{folder}/with-v2.db"
    member.insist("put", "early", "v")
    member.stop()
    member.start().insist("get", "early")
    commit = json.loads(member.ctl("endpoint", "status", "-wjson"))[0]["Status"]["raftIndex"]
    member.insist("put", "late", "acknowledged")
    cluster.kill()
    set_commit(member.data, commit)
    expect_in("are included", utl("import-v2", member.data, "--output", output))
    expect(utl("get", output, "late"), "late\nacknowledged\n")


def a_learner_that_3_4_has_updated_counts_as_a_voter(folder):
    member = start_34(folder, "--strict-reconfig-check=false")
    ids = []
    for name in ("first", "second"):
        old, new = (f"--peer-urls=http://127.0.0.1:{free_port()}" for _ in range(2))
        added = json.loads(member.ctl("member", "add", name, old, "--learner", "-wjson"))
        ids.append(f"{added['member']['ID']:x}")
        member.ctl("member", "update", ids[-1], new)
    for id_ in ids:
        member.ctl("member", "remove", id_)
    member.ctl("put", "v3", "kept")
    wanted = fill_at_random(Client(member), 0)
    member.stop()
    utl("import-v2", member.data)
    expect(content(Client(as_ours(member).start())), wanted)


def names_that_a_snapshot_made_equal_keep_the_last_node(folder):
    member = start_34(folder, "--snapshot-count=10")
    for path in ("k%ff", "k%fe", "d%fe/a", "d%ff/b", "e%fe/a", "e%ff", "f%fe", "f%ff/b"):
        url = f"http://{member.endpoint}/v2/keys/{path}?value={path.replace('%', '')}"
        urllib.request.urlopen(urllib.request.Request(url, method="PUT")).close()
    client = Client(member)
    until(lambda: client.put("/k") and glob.glob(f"{member.data}/member/snap/*.snap")[1:], "snaps")
    member.stop()
    wanted = Client(member.start()).tree()
    member.ctl("put", "v3", "kept")
    member.stop()
    expect_in(WARNING, as_ours(member).start().log())
    member.stop()
    utl("import-v2", member.data)
    expect(Client(member.start()).tree(), wanted)


def add(tap):
    add_cases(
        tap.case,
        a_directory_without_v2_keys_is_left_alone,
        an_output_has_the_writes_past_the_commit_index,
    )
    for name, flags in (("the WAL", ()), ("a snapshot", ("--snapshot-count=150",))):
        title = f"old keys in {name} stop the start until the import"
        tap.long_case(title, unapplied_requests_stop_the_start_until_the_import, flags)
    for versions, snapshot in ((["3.5"], False), (["3.5"], True), (["3.4", "3.5"], True)):
        title = f"the import has what {' and then '.join(versions)} served"
        title += " after a snapshot" if snapshot else ""
        tap.long_case(title, the_import_has_what_the_last_release_served, versions, snapshot)
    add_cases(
        tap.long_case,
        a_learner_that_3_4_has_updated_counts_as_a_voter,
        names_that_a_snapshot_made_equal_keep_the_last_node,
        a_snapshot_at_the_last_request_leaves_none_unapplied,
        applied_keys_are_saved_and_each_start_warns,
        v2_users_stop_a_compaction_but_not_an_import,
        a_replay_stops_at_an_import,
        migrate_warns_and_deep_keys_need_force,
        a_cluster_is_restored_from_the_output,
        a_write_after_the_take_over_does_not_hide_the_saved_keys,
        keys_past_the_commit_index_of_the_wal_are_not_lost,
    )
