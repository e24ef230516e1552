"""Every RPC against every kind of caller. matrix.tsv holds upstream's responses."""
import os
import re
import tempfile

import harness
from auth_api import CHEAP, OK, READ, READWRITE, WRITE, Api
from cluster import upstream
from harness import Member, expect
from raw import message as m, one, op_delete, op_put, op_range, op_txn, txn

HERE = os.path.dirname(os.path.abspath(__file__))
CALLERS = ("anonymous", "bad token", "no role", "read", "write", "partial", "both", "root")
# Leases: with a key inside the partial range, with one outside it, and without keys.
INSIDE, OUTSIDE, BARE = 1, 2, 3
SERVICES = {"Health": "grpc.health.v1", "Lock": "v3lockpb", "Election": "v3electionpb"}
LEADER_KEY = m((1, "e"), (2, "e/3"), (3, 1), (4, BARE))


def compare(key, end=b""):
    return m((3, key), (4, 0), (64, end))


def watch(key, end=b""):
    return m((1, m((1, key), (2, end))))


RANGES = {"key": ("b", ""), "range": ("b", "d"), "wider range": ("b", "x"), "gap": ("b", "zz"),
          "from a key": ("b", b"\0"), "all keys": (b"\0", b"\0")}
REQUESTS = [
    *((f"KV/{method}", name, m((1, key), (2, end))) for name, (key, end) in RANGES.items()
      for method in ("Range", "RangeStream", "DeleteRange")),
    *(("Watch/Watch", name, watch(*span)) for name, span in RANGES.items()),
    ("KV/Range", "future revision", m((1, "b"), (4, 1 << 40))),
    ("KV/Range", "serializable", m((1, "b"), (7, True))),
    ("KV/DeleteRange", "prev_kv", m((1, "b"), (3, True))),
    ("KV/Put", "key", m((1, "b"))),
    ("KV/Put", "other key", m((1, "x"))),
    ("KV/Put", "prev_kv", m((1, "b"), (4, True))),
    *(("KV/Put", f"lease {n}", m((1, "b"), (3, n))) for n in (INSIDE, OUTSIDE, BARE, 99)),
    ("KV/Txn", "empty", txn()),
    ("KV/Txn", "compare", txn([compare("x")])),
    ("KV/Txn", "compare from a key", txn([compare("b", b"\0")])),
    ("KV/Txn", "read in the other branch", txn([], [op_range("b")], [op_range("x")])),
    ("KV/Txn", "put in the other branch", txn([], [op_put("b")], [op_put("x")])),
    ("KV/Txn", "put with prev_kv", txn([], [op_put("b", "", (4, True))])),
    ("KV/Txn", "put with a lease", txn([], [op_put("b", "", (3, OUTSIDE))])),
    ("KV/Txn", "delete with prev_kv", txn([], [op_delete("b", "", (3, True))])),
    ("KV/Txn", "nested compare", txn([], [op_txn([compare("x")])])),
    ("KV/Txn", "nested read", txn([], [], [op_txn([], [], [op_range("x")])])),
    ("KV/Txn", "nested put", txn([], [], [op_txn([], [op_txn([], [], [op_put("x")])])])),
    ("KV/Txn", "nested delete", txn([], [op_txn([], [op_delete("b", "x")])])),
    ("KV/Compact", "future revision", m((1, 1 << 40))),
    ("Lease/LeaseGrant", "", m((1, 600))),
    *((f"Lease/Lease{method}", f"lease {n}", m((1, n), *more)) for n in (INSIDE, OUTSIDE, BARE, 99)
      for method, more in (("Revoke", ()), ("KeepAlive", ()), ("TimeToLive", ((2, True),)))),
    ("Lease/LeaseTimeToLive", "without keys", m((1, OUTSIDE))),
    ("Lease/LeaseLeases", "", b""),
    ("Cluster/MemberList", "", b""),
    ("Cluster/MemberAdd", "own URL", None),
    ("Cluster/MemberRemove", "unknown", m((1, 7))),
    ("Cluster/MemberUpdate", "unknown", m((1, 7), (2, "unix://unused:0"))),
    ("Cluster/MemberPromote", "unknown", m((1, 7))),
    ("Maintenance/Alarm", "get", b""),
    ("Maintenance/Alarm", "activate", m((1, 1))),
    ("Maintenance/Alarm", "deactivate", m((1, 2), (3, 1))),
    *((f"Maintenance/{method}", "", b"")
      for method in ("Status", "Defragment", "Hash", "HashKV", "Snapshot")),
    ("Maintenance/MoveLeader", "unknown", m((1, 7))),
    ("Maintenance/Downgrade", "validate", m((2, "3.6"))),
    *((f"Health/{method}", "", b"") for method in ("Check", "List", "Watch")),
    ("Lock/Lock", "", m((1, "l"), (2, BARE))),
    ("Lock/Unlock", "", m((1, "l/3"))),
    ("Election/Campaign", "", m((1, "e"), (2, BARE))),
    ("Election/Leader", "", m((1, "o"))),
    ("Election/Observe", "", m((1, "o"))),
    ("Election/Proclaim", "", m((1, LEADER_KEY))),
    ("Election/Resign", "", m((1, LEADER_KEY))),
    ("Auth/Authenticate", "", m((1, "read"), (2, "read-secret"))),
    ("Auth/Authenticate", "wrong password", m((1, "read"), (2, "x"))),
    ("Auth/UserAdd", "", m((1, "new"), (2, "x"))),
    ("Auth/UserChangePassword", "", m((1, "new"), (2, "y"))),
    ("Auth/UserChangePassword", "of the user both", m((1, "both"), (2, "both-secret"))),
    ("Auth/RoleAdd", "", m((1, "new"))),
    ("Auth/UserGrantRole", "", m((1, "new"), (2, "new"))),
    ("Auth/RoleGrantPermission", "", m((1, "new"), (2, m((2, "k"))))),
    ("Auth/UserGet", "the user read", m((1, "read"))),
    ("Auth/RoleGet", "the role read", m((1, "read"))),
    ("Auth/RoleRevokePermission", "", m((1, "new"), (2, "k"))),
    ("Auth/UserRevokeRole", "", m((1, "new"), (2, "new"))),
    *((f"Auth/{method}", "", m((1, "new"))) for method in ("RoleDelete", "UserDelete")),
    *((f"Auth/{method}", "", b"")
      for method in ("UserList", "RoleList", "AuthStatus", "AuthEnable", "AuthDisable")),
]


def set_up(api):
    api.add_user("no role")
    api.add_user("read", (READ, "a", "z"))
    api.add_user("write", (WRITE, "a", "z"))
    api.add_user("partial", (READWRITE, "a", "c"), (READWRITE, "c", "d"), (READWRITE, "z", b"\0"))
    api.add_user("both", (READWRITE, "a", b"\0"))
    api.enable()
    expect(api.put("o/1", "leader").status, OK)


def restore_leases(api):
    for lease, key in ((INSIDE, "c1"), (OUTSIDE, "y1"), (BARE, None)):
        api.lease("Revoke", (1, lease))
        expect(api.lease("Grant", (1, 3600), (2, lease)).status, OK)
        if key:
            expect(api.put(key, "", (3, lease)).status, OK)
    expect(api.put("o/1", "leader").status, OK)


def outcome(api, method, body, token):
    service = method.split("/")[0]
    path = f"/{SERVICES.get(service, 'etcdserverpb')}.{method}"
    endless = method.endswith(("/Watch", "/Observe"))
    answer = api.call(path, body, first=1 if endless else None, token=token)
    text = "" if endless and answer.messages else answer.text
    if method == "Watch/Watch" and answer.messages:
        return one(answer.messages[0], 6, b"ok").decode().replace("rpc error: code = ", "")
    if endless and answer.code == 0 and not any(answer.messages):
        return "ends without a response"
    return f"{answer.code} {text.replace('etcdserver: ', '')}" if text else "ok"


def measure(folder, program):
    """Returns the lines of matrix.tsv."""
    member = Member(folder, CHEAP, "--unsafe-no-fsync", program=program).start()
    lines = ["\t".join(("method", "request", *CALLERS))]
    with Api(member) as api:
        set_up(api)
        for method, name, body in REQUESTS:
            if body is None:
                body = m((1, f"http://127.0.0.1:{member.peer_port}"), (2, True))
            if method.startswith("Auth/") or len(lines) == 1:
                tokens = [None, "unknown.1", *(api.login(user) for user in CALLERS[2:])]
            row = []
            for token in tokens:
                if "lease" in name or method.startswith(("Lease", "Lock", "Election")):
                    restore_leases(api)
                row.append(outcome(api, method, body, token))
            lines.append("\t".join((method, name, *row)))
    return lines


def record():
    with tempfile.TemporaryDirectory() as folder:
        try:
            print("\n".join(measure(folder, upstream())))
        finally:
            harness.end_all()


def responses_match(folder, program):
    with open(os.path.join(HERE, "matrix.tsv"), encoding="utf-8") as table:
        expected = table.read().splitlines()
    seen = measure(folder, program and program())
    if program is None:  # see doc/reference/differences.md
        seen = [re.sub(r"\t\d+ [^\t]+", "\tends without a response", line)
                if line.startswith("Election/Observe") else line for line in seen]
    wrong = [f"\n- {want}\n+ {got}" for want, got in zip(expected, seen) if want != got]
    expect((len(wrong), len(seen)), (0, len(expected)), "".join(wrong))


def every_method_has_a_row(_folder):
    with open(os.path.join(harness.ROOT, "libcore/rpc/rpc.def"), encoding="utf-8") as table:
        served = re.findall(r'^RPC\("[\w.]*\.(\w+)", "(\w+)"', table.read(), re.M)
    expect({"/".join(pair) for pair in served}, {method for method, _, _ in REQUESTS})


def register(tap):
    tap.case("matrix: every method has a row", every_method_has_a_row)
    tap.case("matrix: every caller gets upstream's response", responses_match, None)
    tap.long_case("matrix: upstream still responds as recorded", responses_match, upstream)
