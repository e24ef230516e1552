#!/usr/bin/env python3
"""The Python client etcd3 from PyPI against a member. Usage: python.py HOST PORT
[restart | user CA_FILE]. Output is TAP."""
import sys
import threading
import time

import etcd3
import grpc


def expect(seen, expected):
    if seen != expected:
        raise AssertionError(f"expected {expected!r}, seen {seen!r}")


def put_and_get(client):
    client.put("py/a", b"\x00\xffbytes")
    value, meta = client.get("py/a")
    expect(value, b"\x00\xffbytes")
    expect(meta.version, 1)
    expect(client.get("py/none"), (None, None))
    expect(client.delete("py/a"), True)
    expect(client.delete("py/a"), False)


def ranges(client):
    for i in range(30):
        client.put(f"py/r/{i:02}", str(i))
    pairs = [(meta.key, value) for value, meta in client.get_prefix("py/r/", sort_order="descend")]
    expect(pairs, [(f"py/r/{i:02}".encode(), str(i).encode()) for i in reversed(range(30))])
    expect(client.delete_prefix("py/r/").deleted, 30)


def transactions(client):
    client.put("py/t", "1")
    good, answers = client.transaction(compare=[client.transactions.value("py/t") == "1"],
                                       success=[client.transactions.put("py/t", "2"), client.transactions.get("py/t")],
                                       failure=[client.transactions.get("py/t")])
    expect((good, answers[1][0][0]), (True, b"2"))
    expect(client.replace("py/t", "1", "3"), False)
    expect(client.replace("py/t", "2", "3"), True)


def threads_share_a_client(client):
    def write(n):
        for i in range(50):
            client.put(f"py/w/{n}/{i}", "x")

    writers = [threading.Thread(target=write, args=(n,)) for n in range(8)]
    for w in writers:
        w.start()
    for w in writers:
        w.join()
    expect(sum(1 for _ in client.get_prefix("py/w/")), 400)


def status_and_members(client):
    status = client.status()
    expect(status.version, "3.7.5")
    expect([m.id for m in client.members], [status.leader.id])


def compaction(client):
    client.put("py/c", "1")
    revision = client.get("py/c")[1].mod_revision
    client.put("py/c", "2")
    client.compact(revision)
    try:
        client.compact(revision)
    except Exception as error:
        if "has been compacted" not in str(error):
            raise
    else:
        raise AssertionError("expected a refusal of the second compaction")


def leases(client):
    lease = client.lease(30)
    client.put("py/l", "1", lease)
    expect((lease.granted_ttl, 0 < lease.remaining_ttl <= 30, list(lease.keys)),
           (30, True, [b"py/l"]))
    lease.revoke()
    expect(client.get("py/l")[0], None)
    expect(client.get_lease_info(lease.id).TTL, -1)


def until_gone(client, key, meanwhile=lambda: None):
    end = time.monotonic() + 30
    while client.get(key)[0] is not None:
        expect(time.monotonic() < end, True)
        meanwhile()
        time.sleep(0.05)


def a_lease_that_is_kept(client):
    """It outlives two in a row that are not kept."""
    lease = client.lease(2)
    client.put("py/k", "1", lease)
    for _ in range(2):
        client.put("py/left", "1", client.lease(2))
        until_gone(client, "py/left", lambda: expect([(a.ID, a.TTL) for a in lease.refresh()], [(lease.id, 2)]))
    expect(client.get("py/k")[0], b"1")
    until_gone(client, "py/k")
    expect([a.TTL for a in lease.refresh()], [0])


def watches(client):
    events, cancel = client.watch_prefix("py/watch/")
    first = client.put("py/watch/a", "1").header.revision
    client.put("py/watch/b", "2")
    client.delete("py/watch/a")
    expect([(type(e).__name__, e.key, e.value) for e in (next(events), next(events), next(events))],
           [("PutEvent", b"py/watch/a", b"1"), ("PutEvent", b"py/watch/b", b"2"), ("DeleteEvent", b"py/watch/a", b"")])
    cancel()
    expect(list(events), [])
    again, cancel = client.watch("py/watch/a", start_revision=first, prev_kv=True)
    expect([(e.mod_revision, e.prev_value) for e in (next(again), next(again))], [(first, b""), (first + 2, b"1")])
    cancel()
    expect(client.watch_prefix_once("py/watch/b", timeout=5, start_revision=first).value, b"2")


def restart():
    """The caller restarts the member at this line, and tells when it serves again."""
    print("now", flush=True)
    sys.stdin.readline()


def insist(run):
    """Repeats what a restart may break off."""
    end = time.monotonic() + 30
    while True:
        try:
            return run()
        except etcd3.exceptions.Etcd3Exception:
            expect(time.monotonic() < end, True)
            time.sleep(0.05)


def watches_over_a_restart(client):
    """A watch that breaks is made again from the revision behind its last event: nothing is lost or seen twice."""
    seen, count = [], 300
    first = client.put("py/restart/0", "0").header.revision

    def write():
        for i in range(1, count):
            insist(lambda: client.transaction(compare=[client.transactions.version(f"py/restart/{i}") == 0],
                                              success=[client.transactions.put(f"py/restart/{i}", str(i))], failure=[]))
            if i == count // 2:
                restart()

    writer = threading.Thread(target=write)
    writer.start()
    next_revision, end = first, time.monotonic() + 60
    while len(seen) < count and time.monotonic() < end:
        try:
            events, cancel = client.watch_prefix("py/restart/", start_revision=next_revision)
            for event in events:
                seen.append(event.value)
                next_revision = event.mod_revision + 1
                if len(seen) == count:
                    break
            cancel()
        except etcd3.exceptions.Etcd3Exception:
            time.sleep(0.05)
    writer.join()
    expect(seen, [str(i).encode() for i in range(count)])


def leases_over_a_restart(client):
    kept, left = client.lease(60), client.lease(2)
    client.put("py/kept", "1", kept)
    client.put("py/left", "1", left)
    restart()
    expect([a.TTL for a in insist(lambda: list(kept.refresh()))], [60])
    expect((kept.granted_ttl, 50 < kept.remaining_ttl <= 60, list(kept.keys)), (60, True, [b"py/kept"]))
    until_gone(client, "py/left")
    expect(client.get("py/kept")[0], b"1")
    kept.revoke()
    expect(client.get("py/kept")[0], None)


def a_user(_):
    """The caller has enabled authentication; this user may use the keys under py/."""
    address = {"host": sys.argv[1], "port": int(sys.argv[2]), "ca_cert": sys.argv[4], "timeout": 20}
    with etcd3.client(**address, user="snake", password="secret") as user, \
            etcd3.client(**address) as anonymous:
        for case in (put_and_get, transactions, watches):
            case(user)
        for who, key, text in ((user, "other", "permission denied"),
                               (anonymous, "py/a", "user name is empty")):
            try:
                who.put(key, "x")
                raise AssertionError(f"{key} was written")
            except grpc.RpcError as error:
                expect(error.details(), f"etcdserver: {text}")


def main():
    client = etcd3.client(host=sys.argv[1], port=int(sys.argv[2]), timeout=20)
    cases = [put_and_get, ranges, transactions, threads_share_a_client, status_and_members, compaction, leases,
             a_lease_that_is_kept, watches]
    if sys.argv[3:] == ["restart"]:
        cases = [watches_over_a_restart, leases_over_a_restart]
    if sys.argv[3:4] == ["user"]:
        cases = [a_user]
    print(f"1..{len(cases)}")
    failed = 0
    for number, case in enumerate(cases, 1):
        name = "python: " + case.__name__.replace("_", " ")
        try:
            case(client)
            print(f"ok {number} - {name}", flush=True)
        except Exception as error:
            failed += 1
            print(f"# {type(error).__name__}: {error}\nnot ok {number} - {name}", flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
