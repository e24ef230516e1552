"""The auth state across restarts, backups and conversions."""
import json
import os
import shutil

import kinds
from auth_api import (CHEAP, DENIED, OK, READWRITE, ROOT, WRONG_PASSWORD, Api, expect_alice, run,
                      secured)
from cluster import Cluster, upstream
from foreign import debians_etcd
from handover import alone, go_on
from harness import LONG, Member, expect, expect_in, unpack_golden, until
from raw import kvs, op_put
from tool_runs import refused


def state_of(member):
    return member.ctl(ROOT, "auth", "status") + member.ctl(ROOT, "auth", "export")


def restarts_keep_the_state(folder):
    with secured(folder, "--backend-batch-interval=1h") as (member, _):
        before = state_of(member)
    member.kill()  # the state is in the WAL only
    expect(state_of(member.start()), before)
    member.stop()  # and now in the store
    expect(state_of(member.start()), before)
    expect_alice(member)
    revision = before.split("AuthRevision: ")[1].split()[0]
    expect(f"\netcd_debugging_auth_revision {revision}\n" in member.http("/metrics")[2], True)


def long_names_are_stored(folder):
    name = "n" * 2000
    with secured(folder) as (member, api):
        api.must("RoleAdd", (1, name))
        api.must("UserAdd", (1, name), (2, "x"))
        api.must("UserGrantRole", (1, name), (2, name))
        before = state_of(member)
    member.stop()
    expect(state_of(member.start()), before)


def a_restored_backup_has_the_state(folder):
    with secured(folder) as (member, _):
        before = state_of(member)
        member.ctl(ROOT, "snapshot", "save", f"{folder}/backup.db")
    member.stop()
    shutil.rmtree(member.data)
    run("etcd-utl", "snapshot", "restore", f"{folder}/backup.db", f"--data-dir={member.data}")
    expect(state_of(member.start()), before)
    expect_alice(member)


def leases_expire(folder):
    with secured(folder) as (_, api):
        def attached():
            api.lease("Grant", (1, 2), (2, 5))
            return api.put("z", "", (3, 5)).status == OK
        until(attached, "a key on a lease")
        until(lambda: not kvs(api.range("z").body), "the key goes with its lease")


@kinds.golden
def a_golden_directory_is_served(folder, name, keep_store):
    live = unpack_golden(folder, "datadir", name)["live"]
    if not keep_store:
        os.unlink(os.path.join(folder, "data/member/snap/db"))
    member = Member(folder, name="m1").start()
    for kind in ("role", "user"):
        for one, text in live[kind + "s"].items():
            expect(member.ctl("--user=root:rootpw", kind, "get", one), text)
    status = json.loads(member.ctl("auth", "status", "-w", "json"))
    expect(status["authRevision"], json.loads(live["auth_status"])["authRevision"])
    with Api(member) as api:
        expect(api.try_login("alice", "alicepw").status, WRONG_PASSWORD)
        api.token = api.login("alice", "newpw")
        expect((api.put("w").status, api.range("w").status), (OK, DENIED))
    if LONG and keep_store:
        member.ctl("--user=root:rootpw", "auth", "disable")
        go_on(alone(member))


def upstream_takes_over_and_hands_back(folder):
    """Each side verifies the hashes that the other one made."""
    with secured(folder, program=upstream()) as (member, _):
        member.stop()
    theirs, member.program = member.program, Member(folder).program
    expect_alice(member.start())
    member.ctl(ROOT, "user", "add", "bob:pässwörd")
    before = state_of(member)
    member.stop()
    run("etcd-utl", "migrate", f"--data-dir={member.data}", "--to-storage=bbolt")
    member.program, member.flags = theirs, (CHEAP,)
    expect(state_of(member.start()), before)
    with Api(member) as api:
        expect(api.try_login("bob", "pässwörd").status, OK)
    member.ctl(ROOT, "auth", "disable")
    go_on(alone(member))


def killed_34_with_a_new_password(folder, password):
    """3.4 proposes it in clear text, and only the WAL has it."""
    with secured(folder, program=debians_etcd()) as (member, api):
        store = os.path.join(member.data, "member/snap/db")
        member.stop()
    shutil.copy(store, f"{folder}/before")
    with Api(member.start()) as api:
        api.token = api.login("root")
        api.must("UserChangePassword", (1, "root"), (2, password))
    member.kill()
    shutil.copy(f"{folder}/before", store)  # the kill has come before the commit
    member.program = Member(folder).program
    return member


def expect_new_password(member, password):
    with Api(member.start()) as api:
        expect(api.try_login("root", password).status, OK)
        expect(api.try_login("root").status, WRONG_PASSWORD)
    expect_alice(member)
    member.stop()


def the_passwords_in_a_wal_of_34_are_kept(folder):
    """The first start applies one entry, and the second all."""
    password = "long" * 20
    member = killed_34_with_a_new_password(folder, password)
    for _ in range(2):
        expect_new_password(member, password)
        os.unlink(os.path.join(member.data, "member/snap/db"))


def a_tool_keeps_the_passwords_in_a_wal_of_34(folder):
    password = "long" * 20
    member = killed_34_with_a_new_password(folder, password)
    run("etcd-utl", "snapshot", "save", f"{folder}/saved.db", f"--data-dir={member.data}")
    member.data = f"{folder}/restored"
    run("etcd-utl", "snapshot", "restore", f"{folder}/saved.db", f"--data-dir={member.data}")
    expect_new_password(member, password)


def a_rebuild_reports_what_only_34_permitted(folder):
    """3.4 does not check the keys of a lease that a txn's put names."""
    def put_with_lease(api):
        api.token = api.login("alice")
        return api.txn([], [op_put("b", "1", (3, 1))]).status
    with secured(folder, program=debians_etcd()) as (member, api):
        api.lease("Grant", (1, 3600), (2, 1))
        api.put("z", "", (3, 1))
        expect(put_with_lease(api), OK)
    member.program = Member(folder).program
    member.stop()
    with Api(member.start()) as api:
        until(lambda: '"etcdcluster":"3.7' in member.http("/version")[2], "cluster version 3.7")
        expect(put_with_lease(api), DENIED)
    member.stop()
    os.unlink(os.path.join(member.data, "member/snap/db"))
    expect_alice(member.start())
    member.stop()
    expect(member.log().count("denied an entry that an older etcd may have permitted"), 1)


def an_unapplied_txn_stops_the_conversion(folder, program, leased):
    """`leased` is another key of the txn's lease. Only early releases let it be a foreign one."""
    with secured(folder, program=program) as (member, api):
        api.lease("Grant", (1, 3600), (2, 1))
        api.put(leased, "", (3, 1))
    member.stop()
    store = os.path.join(member.data, "member/snap/db")
    shutil.copy(store, f"{folder}/before")
    with Api(member.start()) as api:
        api.token = api.login("alice")
        expect(api.txn([], [op_put("b", "leased", (3, 1))]).status, OK)
    member.kill()
    shutil.copy(f"{folder}/before", store)  # the kill has come before the commit
    convert = ("etcd-utl", "migrate", member.data, "--to-storage=lmdb")
    refused(1, "put any key as root", *convert)
    refused(1, "put any key as root", "etcd-utl", "export", member.data)
    checked = refused(3, "", "etcd-utl", "check", member.data)
    expect_in("the server does not start: entry", checked.stdout)
    with Api(member.start()) as api:
        api.token = api.login("root")
        api.put("any", "")
    member.stop()
    run(*convert)
    member.program = Member(folder).program
    expect(member.start().ctl(ROOT, "get", "b"), "b\nleased\n")


def only_a_committed_txn_stops_a_member_of_36(folder):
    cluster = Cluster(folder, CHEAP, programs=[upstream("ETCD_36")] * 2).start()
    leader = cluster.leader()
    follower, = (m for m in cluster.members if m is not leader)
    store = os.path.join(follower.data, "member/snap/db")
    with Api(leader) as api:
        api.add_user("alice", (READWRITE, "a", "c"))
        api.enable()
        api.token = api.login("alice")
        follower.stop()
        shutil.copy(store, f"{folder}/before")
        follower.start()
        for _ in range(2):  # the second entry brings the commit of the first into the WAL
            until(lambda: api.txn([], [op_put("b", "1", (4, True))]).status == OK, "a txn")
    expect(follower.ctl(ROOT, "get", "b"), "b\n1\n")
    with Api(leader) as api:
        api.token = api.login("alice")
        follower.kill()
        expect(api.txn([], [op_put("b", "2", (4, True))]).code != 0, True, "without a quorum")
    leader.stop()
    shutil.copy(f"{folder}/before", store)  # the kill has come before the commit
    refused(1, "put any key as root", "etcd-utl", "migrate", follower.data, "--to-storage=lmdb")
    run("etcd-utl", "migrate", leader.data, "--to-storage=lmdb")


def register(tap):
    tap.long_case("durable: a txn that only the WAL of 3.4 has stops the conversion",
                  lambda f: an_unapplied_txn_stops_the_conversion(f, debians_etcd(), "z"))
    tap.long_case("durable: a txn that only the WAL of 3.6 has stops the conversion",
                  lambda f: an_unapplied_txn_stops_the_conversion(f, upstream("ETCD_36"), "a"))
    tap.long_case("durable: a member of a cluster of 3.6 is refused only for a committed txn",
                  only_a_committed_txn_stops_a_member_of_36)
    tap.long_case("durable: a rebuild reports what only 3.4 permitted",
                  a_rebuild_reports_what_only_34_permitted)
    tap.long_case("durable: the passwords in a WAL of 3.4 are kept",
                  the_passwords_in_a_wal_of_34_are_kept)
    tap.long_case("durable: a tool keeps the passwords in a WAL of 3.4",
                  a_tool_keeps_the_passwords_in_a_wal_of_34)
    for case in (restarts_keep_the_state, long_names_are_stored, a_restored_backup_has_the_state,
                 leases_expire):
        tap.case("durable: " + case.__name__.replace("_", " "), case)
    for name in ("v36-auth", "v37-auth"):
        tap.case(f"durable: {name} is served", a_golden_directory_is_served, name, True)
    tap.case("durable: v37-auth is rebuilt from its WAL", a_golden_directory_is_served, "v37-auth",
             False)
    tap.long_case("durable: upstream takes over and hands back", upstream_takes_over_and_hands_back)
