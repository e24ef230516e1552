"""Each read that doc/reference/guarantees.md calls current, at a member that has missed a change.

The simulator checks the order of reads in `node`. These cases check that each handler uses it:
once a change is acknowledged, a read gives the new response or fails, and never gives the old one.
"""
import os
import re
from concurrent.futures import ThreadPoolExecutor

from cluster import QUICK_ELECTIONS, Cluster, ClusterMember
from harness import expect, until
from ports import free_port
from raw import CLUSTER, KV, MAINTENANCE, Answer, Raw, fields, message, one, op_range, txn

GUARANTEES = os.path.join(os.path.dirname(__file__), "../../../../doc/reference/guarantees.md")
LEASE, AUTH, ELECTION = "/etcdserverpb.Lease/", "/etcdserverpb.Auth/", "/v3electionpb.Election/"
OLD_LEASE, NEW_LEASE = 6, 7
SERIALIZABLE = (7, True)
KEY_IS_ABSENT = message((3, "k"))
Request = tuple[str, bytes]

CURRENT: list[Request] = [
    (KV + "Range", message((1, "k"))),
    (KV + "RangeStream", message((1, "k"))),
    (KV + "Txn", txn([KEY_IS_ABSENT])),
    (KV + "Txn", txn(success=[op_range("k", b"", SERIALIZABLE)], failure=[op_range("k")])),
    (LEASE + "LeaseTimeToLive", message((1, OLD_LEASE))),
    (LEASE + "LeaseTimeToLive", message((1, NEW_LEASE), (2, True))),
    (LEASE + "LeaseLeases", b""),
    (LEASE + "LeaseKeepAlive", message((1, NEW_LEASE))),
    (CLUSTER + "MemberList", message((1, True))),
    (MAINTENANCE + "Alarm", b""),
    (MAINTENANCE + "Downgrade", message((2, "3.6"))),
    (AUTH + "AuthStatus", b""),
    (AUTH + "UserGet", message((1, "u"))),
    (AUTH + "UserList", b""),
    (AUTH + "RoleGet", message((1, "r"))),
    (AUTH + "RoleList", b""),
    (ELECTION + "Leader", message((1, "e")))]
# A member without a leader must give its snapshot, so old_copies.py cuts only one link.
TESTED_ELSEWHERE = ["Snapshot"]
# These show that the member really has missed the change.
LOCAL: list[Request] = [
    (KV + "Range", message((1, "k"), SERIALIZABLE)),
    (KV + "Txn", txn([KEY_IS_ABSENT], [op_range("k", b"", SERIALIZABLE)])),
    (CLUSTER + "MemberList", b"")]


def changes() -> list[Request]:
    """Returns writes that give every read another response."""
    return [(LEASE + "LeaseRevoke", message((1, OLD_LEASE))),
            (LEASE + "LeaseGrant", message((1, 600), (2, NEW_LEASE))),
            (KV + "Put", message((1, "k"))),
            (ELECTION + "Campaign", message((1, "e"), (2, NEW_LEASE))),
            (AUTH + "UserAdd", message((1, "u"), (3, message((1, True))))),
            (AUTH + "RoleAdd", message((1, "r"))),
            (MAINTENANCE + "Downgrade", message((1, 1), (2, "3.6"))),
            (CLUSTER + "MemberAdd", message((1, f"http://127.0.0.1:{free_port()}"), (2, True))),
            (MAINTENANCE + "Alarm", message((1, 1), (3, 2)))]


def call(member: ClusterMember, request: Request, **metadata: str) -> Answer:
    with Raw(member.endpoint) as raw:
        return raw.call(*request, **metadata)


def is_unanswered(answer: Answer) -> bool:
    """Canceled, DeadlineExceeded and Unavailable; the Election service has only their texts."""
    return answer.code in (1, 4, 14) or answer.code == 2 and answer.text != "election: no leader"


def outcome(member: ClusterMember, request: Request, **metadata: str) -> list | None:
    """Returns the response without what varies by member and time, or None if there is none."""
    answer = call(member, request, **metadata)
    if is_unanswered(answer):
        return None
    if answer.code != 0:
        return ["refused"]
    body = one(answer.body, 1) if request[0].endswith("RangeStream") else answer.body
    varying = (1, 3) if request[0].endswith("TimeToLive") else (1,)
    return ["answered", *(field for field in fields(body) if field[0] not in varying)]


def outcomes(member: ClusterMember, requests: list[Request]) -> list:
    """Repeats each of the concurrent requests until it has a response."""
    def insist(request: Request) -> list:
        return until(lambda: outcome(member, request), f"{request[0]} at {member}")
    with ThreadPoolExecutor(len(requests)) as pool:
        return list(pool.map(insist, requests))


def no_read_is_stale(folder: str, leads: bool) -> None:
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--strict-reconfig-check=false", proxied=True)
    member = cluster[0]
    if leads:
        member.flags += ("--election-timeout=30000",)  # so that it does not notice its successor
    cluster.start().make_leader(member if leads else cluster[1])
    until(member.has_cluster_version, "the cluster's version")
    outcomes(member, [(LEASE + "LeaseGrant", message((1, 600), (2, OLD_LEASE)))])
    old, old_local = outcomes(member, CURRENT), outcomes(member, LOCAL)

    cluster.isolate(member)
    leader = cluster.leader(among=cluster.others(member))
    for change in changes():
        outcomes(leader, [change])
    new = outcomes(leader, CURRENT)
    expect([request for request, a, b in zip(CURRENT, old, new) if a == b], [], "unchanged")

    expect(outcomes(member, LOCAL), old_local, "the local reads")
    with ThreadPoolExecutor(len(CURRENT)) as pool:
        cut_off = pool.map(lambda request: outcome(member, request, grpc_timeout="1S"), CURRENT)
        expect([request for request, seen in zip(CURRENT, cut_off) if seen], [], "stale reads")
        catching_up = pool.submit(outcomes, member, CURRENT)
        cluster.heal()
        for request, seen, expected in zip(CURRENT, catching_up.result(), new):
            expect(seen, expected, f"{request[0]} after the partition")


def the_list_is_that_of_the_manual(_folder: str) -> None:
    with open(GUARANTEES, encoding="utf-8") as page:
        rows = re.findall(r"^\| (.*) \| (.*) \|$", page.read().split("\n## ")[1], re.MULTILINE)
    promised = {name for names, guarantee in rows if "current" in guarantee.lower()
                for name in re.findall(r"(?:^|, )([A-Z]\w+)", names)}
    expect({path.rsplit("/", 1)[1] for path, _ in CURRENT} | {*TESTED_ELSEWHERE}, promised)


def register(tap) -> None:
    tap.case("current reads: the list is that of the manual", the_list_is_that_of_the_manual)
    tap.case("current reads: none is stale at a follower that is cut off", no_read_is_stale, False)
    tap.case("current reads: none is stale at a deposed leader", no_read_is_stale, True)
