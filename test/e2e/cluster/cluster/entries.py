"""Entries that every member must apply alike. A request is sent to an upstream member where
upstream survives it, and otherwise to ours. test/unit/apply/test_committed.c has the entries that
no current server proposes, such as v2 requests."""
import contextlib

from cluster import Cluster, upstream
from harness import DEADLINE_S, PATIENCE, expect, expect_in, until
from raw import (
    CLUSTER, KV, MAINTENANCE, Raw, message, op_delete, op_put, op_txn, txn)
from recovery import LAX, expect_error
from rows import rows_of

OK = (0, "")
UNAVAILABLE = 14
ACTIVATE, NOSPACE = 1, 1
MEMBERS_MAX = 64
# Each level of a txn is two messages, and 3.7 decodes messages up to a depth of 10,000.
DEPTHS = {"ETCD_PEER": 4999, "ETCD_36": 10000}


def call(member, path, body):
    with Raw(member.endpoint) as raw:
        return raw.call(path, body).status


@contextlib.contextmanager
def mixed(folder, variable, *flags):
    """Gives a cluster, its upstream member and one of ours. At the end ours must replay its WAL,
    and all members must have the same rows."""
    cluster = Cluster(folder, "--election-timeout=3000", *flags,
                      programs=[upstream(variable), None, None]).start()
    yield cluster, cluster[0], cluster[1]
    cluster[1].kill()
    cluster[1].start()
    for member in cluster.members:
        member.insist("put", "after", member.name)
    cluster.expect_equal_hashes()
    rows = [rows_of(member) for member in cluster.members]
    for table in ("key", "auth", "authUsers", "authRoles", "alarm", "members"):
        expect([r[table] for r in rows], [rows[0][table]] * len(rows), table)


def a_deeply_nested_txn(folder, variable):
    op = op_put("k", "deep")
    for _ in range(DEPTHS[variable] - 1):
        op = op_txn([], [op])
    with mixed(folder, variable, "--max-txn-ops=20000") as (_, theirs, ours):
        # 3.6 needs some 20 s of CPU time for it, and may give up waiting.
        expect_in(call(theirs, KV + "Txn", txn([], [op]))[0], (0, UNAVAILABLE))
        for member in (ours, theirs):
            until(lambda m=member: m.ctl("get", "k", check=False).stdout == "k\ndeep\n",
                  f"{member} applies the txn", 10 * DEADLINE_S, pause_s=0.5)


def auth_entries_with_auth_off_and_nul_in_names(folder, variable):
    with mixed(folder, variable, "--bcrypt-cost=4") as (_, theirs, ours):
        for method, fields in (("RoleAdd", ["r\0one"]), ("RoleAdd", ["r\0two"]),
                               ("UserAdd", ["u\0one", "secret"]),
                               ("UserGrantRole", ["u\0one", "r\0two"]), ("RoleDelete", ["r\0one"]),
                               ("UserList", []), ("AuthStatus", []), ("AuthDisable", [])):
            body = message(*enumerate(fields, 1))
            expect(call(theirs, f"/etcdserverpb.Auth/{method}", body), OK, method)
        ours.insist("get", "a")
        expect(list(rows_of(ours)["authRoles"]), [b"r\0two"])


def a_put_inside_a_range_deleted_from_a_key(folder, variable):
    theirs, ours = Cluster(folder, programs=[upstream(variable), None]).start().members
    request = txn([], [op_delete("a", b"\0"), op_put("k", "new")])
    theirs.insist("put", "k", "old")
    expect(call(ours, KV + "Txn", request), (3, "etcdserver: duplicate key given in txn request"))
    expect(call(theirs, KV + "Txn", request), OK)
    theirs.cluster.expect_equal_hashes()
    expect_in("HashKV", ours.log())
    theirs.insist("compaction", "--physical", "3")
    theirs.insist("put", "after", "1")
    expect(ours.insist("get", "k"), "k\nnew\n")
    theirs.stop()
    expect(theirs.start().insist("get", "k"), "", "upstream no longer loses the row")


def requests_that_would_crash_upstream(folder, variable):
    """test/e2e/security/auth/committed.py has the third one, ignore_lease with an unknown lease."""
    with mixed(folder, variable) as (_, theirs, ours):
        expect(call(ours, MAINTENANCE + "Alarm", message((1, 3))),
               (3, "etcdserver: unknown alarm action"))
        expect(call(ours, CLUSTER + "MemberUpdate", message((1, theirs.id), (2, "no url"))),
               (3, "etcdserver: given member URLs are invalid"))


def an_explicitly_empty_range_end(folder, variable):
    with mixed(folder, variable) as (cluster, theirs, ours):
        theirs.insist("put", "z", "kept")
        for member in (ours, theirs):
            for path, body in (("DeleteRange", message((1, "a"), (2, b""))),
                               ("Txn", txn([], [op_delete("a", b"")]))):
                member.insist("put", "a", "1")
                expect(call(member, KV + path, body), OK)
                expect([m.insist("get", "a", "--from-key") for m in cluster.members],
                       ["z\nkept\n"] * 3, f"{path} at {member}")


def the_alarm_of_a_removed_member(folder, variable):
    with mixed(folder, variable, LAX) as (cluster, theirs, ours):
        removed = cluster.add(learner=True)
        cluster.members.remove(removed)
        cluster.make_leader(theirs)
        for member_id in (0, removed.id):
            alarm = message((1, ACTIVATE), (2, member_id), (3, NOSPACE))
            expect(call(theirs, MAINTENANCE + "Alarm", alarm), OK)
        theirs.insist("member", "remove", removed.hex_id)
        expect(len(ours.insist("alarm", "list").splitlines()), 2, "apply drops no alarm")
        cluster.make_leader(ours)
        until(lambda: theirs.insist("alarm", "list") == "memberID:0 alarm:NOSPACE\n",
              "only the alarm of member ID 0 is left")
        theirs.insist("alarm", "disarm")


def add_learner(member, number):
    return member.ctl("--command-timeout=60s", "member", "add", f"l{number}", "--learner",
                      f"--peer-urls=unix://{member.folder}/absent-{number}", check=False)


def the_limits_are_enforced_before_proposing(folder):
    member = Cluster(folder, "--max-learners=100", "--max-request-bytes=100000000",
                     size=1).start()[0]
    for number in range(1, MEMBERS_MAX):
        expect(add_learner(member, number).stderr, "")
    expect(add_learner(member, MEMBERS_MAX).returncode, 1)
    expect_error(member, "too large", *PATIENCE, "put", "a", "--max-request-bytes=100000000",
                 input="v" * (63 << 20))
    member.kill()
    expect(len(member.start().ctl("member", "list").splitlines()), MEMBERS_MAX)


def register(tap):
    for variable, version in (("ETCD_PEER", "3.7"), ("ETCD_36", "3.6")):
        for case in (a_deeply_nested_txn, auth_entries_with_auth_off_and_nul_in_names,
                     a_put_inside_a_range_deleted_from_a_key, requests_that_would_crash_upstream,
                     an_explicitly_empty_range_end, the_alarm_of_a_removed_member):
            name = case.__name__.replace("_", " ")
            tap.long_case(f"entries: beside {version}, {name}", case, variable)
    tap.long_case("entries: the limits of members and of size",
                  the_limits_are_enforced_before_proposing)
