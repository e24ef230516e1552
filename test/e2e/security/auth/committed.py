"""Requests that must be stopped or rewritten before they become entries, for upstream's sake."""
import glob
import os

from auth_api import OK, Api, run
from harness import Member, expect, expect_in
from raw import MAINTENANCE, kvs, message, op_put, op_txn, txn

LEASE_ROW_KEY = (0x1122334455667788).to_bytes(8, "big")


def nested(depth):
    op = op_put("k", "deep")
    for _ in range(depth - 1):
        op = op_txn([], [op])
    return txn([], [op])


def depth_follows_max_txn_ops(folder):
    member = Member(folder, "--max-txn-ops=10000", "--log-level=debug").start()
    with Api(member) as api:
        expect(api.call("/etcdserverpb.KV/Txn", nested(4999)).status, OK)
        expect_in("too deep nesting", api.call("/etcdserverpb.KV/Txn", nested(5000)).text)
    member.kill()
    expect(member.start().ctl("get", "k"), "k\ndeep\n")


def an_unknown_alarm_action_is_not_proposed(folder):
    member = Member(folder).start()
    with Api(member) as api:
        expect(api.call(MAINTENANCE + "Alarm", message((1, 3))).status,
               (3, "etcdserver: unknown alarm action"))
    expect("alarm:" in run("etcd-wal", "dump", member.data), False)


def an_empty_range_end_is_not_proposed(folder):
    member = Member(folder).start()
    with Api(member) as api:
        expect(api.delete("the key", b"").status, OK)
    with open(glob.glob(f"{member.data}/member/wal/*.wal")[0], "rb") as wal:
        head = wal.read(1 << 20)
    expect((b"the key" in head, b"the key\x12\x00" in head), (True, False))


def keeping_an_unknown_lease_is_not_proposed(folder):
    """The damaged store is a backup in which the lease's row names another ID."""
    lease = int.from_bytes(LEASE_ROW_KEY, "big")
    member = Member(folder).start()
    with Api(member) as api:
        expect(api.lease("Grant", (1, 3600), (2, lease)).status, OK)
        expect(api.put("k", "old", (3, lease)).status, OK)
        expect(api.put("k", "kept", (6, True)).status, OK)
    member.ctl("snapshot", "save", f"{folder}/backup.db")
    member.stop()
    with open(f"{folder}/backup.db", "r+b") as backup:
        content = backup.read().replace(LEASE_ROW_KEY + message((1, lease)),
                                        LEASE_ROW_KEY + message((1, lease + 1)))
        backup.seek(0)
        backup.write(content)
    member.data = os.path.join(folder, "restored")
    run("etcd-utl", "snapshot", "restore", f"{folder}/backup.db", f"--data-dir={member.data}",
        "--skip-hash-check")
    with Api(member.start()) as api:
        not_found = (5, "etcdserver: requested lease not found")
        expect(api.put("k", "new", (6, True)).status, not_found)
        expect(api.txn([], [], [op_txn([], [op_put("k", "new", (6, True))])]).status, not_found)
        expect(kvs(api.range("k").body)[0][1], "kept")
        expect(api.put("k", "without the lease").status, OK)
        expect(api.put("k", "new", (6, True)).status, OK)


def register(tap):
    for case in (depth_follows_max_txn_ops, an_unknown_alarm_action_is_not_proposed,
                 an_empty_range_end_is_not_proposed, keeping_an_unknown_lease_is_not_proposed):
        tap.case("entries: " + case.__name__.replace("_", " "), case)
