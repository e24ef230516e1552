"""A waiter for a lock outlasts its token. If it loses its rights or its password, it fails, and
leaves no key that would take the lock."""
from concurrent.futures import ThreadPoolExecutor

from auth_api import BAD_TOKEN, CHEAP, OK, READWRITE, Api, secured
from corrections import corrects, judge
from harness import DEADLINE_S, Member, expect, until
from jwts import key_flag
from lagging import PADDING, stall_large_packets, with_follower
from raw import kvs, message

LOCK, CAMPAIGN = "/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"


def change_the_password(root):
    root.must("UserChangePassword", (1, "alice"), (2, "another"))


def revoke_the_role(root):
    root.must("UserRevokeRole", (1, "alice"), (2, "alice"))


def enable_authentication(root):
    root.enable()


def its_key_is_withdrawn(folder, path, loss, jwt=None):
    member = Member(folder, CHEAP, *([key_flag(folder, jwt)] if jwt else [])).start()
    with Api(member) as root, Api(member) as alice, ThreadPoolExecutor() as pool:
        def queue():
            return [kv[0] for kv in kvs(root.range("l/", "l0").body)]

        root.add_user("alice", (READWRITE, "l/", "l0"))
        if loss is not enable_authentication:
            alice.token = root.enable().login("alice")
        for lease in (1, 2):
            expect(root.lease("Grant", (1, 600), (2, lease)).status, OK)
        expect(root.call(path, message((1, "l"), (2, 1))).status, OK)
        waiter = pool.submit(alice.call, path, message((1, "l"), (2, 2)),
                             grpc_timeout=f"{DEADLINE_S}S")
        until(lambda: queue() == ["l/1", "l/2"], "the waiter's key")
        loss(root)
        root.token = root.login("root")
        expect(root.delete("l/1").status, OK)
        expect(waiter.result().code, 2, waiter.result().text)
        expect(queue(), [])


@corrects("A waiting Lock or Campaign fails at its turn")
def it_outlasts_its_token(folder: str, path: str, jwt: bool) -> None:
    flag = key_flag(folder, "HS256") if jwt else "--auth-token-ttl=2"
    with secured(folder, flag) as (member, root), Api(member) as alice, \
            ThreadPoolExecutor() as pool:
        def as_root(method: str, *fields: tuple) -> bytes:
            def attempt() -> list[bytes]:
                return root.call(method, message(*fields), token=root.login("root")).messages
            return until(attempt, method)[0]

        for lease in (1, 2):
            as_root("/etcdserverpb.Lease/LeaseGrant", (1, 600), (2, lease))
        as_root(path, (1, "a"), (2, 1))
        token = root.login("alice")
        waiter = pool.submit(alice.call, path, message((1, "a"), (2, 2)), token=token,
                             grpc_timeout=f"{DEADLINE_S}S")
        until(lambda: kvs(as_root("/etcdserverpb.KV/Range", (1, "a/2"))), "the waiter's key")
        if jwt:
            as_root("/etcdserverpb.Auth/UserAdd", (1, "bob"), (2, "bob-secret"))
        else:
            until(lambda: root.range("a", token=token).status == BAD_TOKEN, "its end", pause_s=3.1)
        as_root("/etcdserverpb.KV/DeleteRange", (1, "a/1"))
        judge(waiter.result().status, OK)


def a_step_is_repeated_after_another_users_change(folder: str) -> None:
    """The campaign grants its own lease, and then writes a value that the link holds back."""
    with with_follower(folder) as (cluster, root, follower), Api(follower) as api, \
            ThreadPoolExecutor() as pool:
        stall_large_packets(cluster, (follower, cluster[0]))
        waiter = pool.submit(api.call, CAMPAIGN, message((1, "e"), (3, PADDING)), token=root.token,
                             grpc_timeout=f"{DEADLINE_S}S")
        until(lambda: follower.metric("etcd_debugging_lease_granted_total") == 1 and
              follower.metric("etcd_server_proposals_pending") == 1, "the write")
        root.add_user("bob")
        stall_large_packets(cluster)
        expect(waiter.result().status, OK)


def register(tap):
    for path in (LOCK, CAMPAIGN):
        name = f"waiters: {path.split('/')[-1]} outlasts"
        (tap.case if path == CAMPAIGN else tap.long_case)(
            f"{name} a JWT that is too old", it_outlasts_its_token, path, True)
        tap.long_case(f"{name} an expired token", it_outlasts_its_token, path, False)
    tap.long_case("waiters: a step is repeated after another user's change",
                  a_step_is_repeated_after_another_users_change)
    for path, loss, jwt in ((LOCK, change_the_password, None), (LOCK, change_the_password, "HS256"),
                            (LOCK, revoke_the_role, None), (LOCK, enable_authentication, None),
                            (CAMPAIGN, change_the_password, None)):
        name = f"{path.split('/')[-1]}, {loss.__name__.replace('_', ' ')}, {jwt or 'simple'}"
        tap.case(f"waiters: a key is withdrawn: {name}", its_key_is_withdrawn, path, loss, jwt)
