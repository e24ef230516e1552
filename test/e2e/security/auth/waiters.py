"""A waiter for a lock that loses its rights fails, and leaves no key that would take the lock."""
from concurrent.futures import ThreadPoolExecutor

from auth_api import CHEAP, OK, READWRITE, Api
from harness import DEADLINE_S, Member, expect, until
from jwts import key_flag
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


def register(tap):
    for path, loss, jwt in ((LOCK, change_the_password, None), (LOCK, change_the_password, "HS256"),
                            (LOCK, revoke_the_role, None), (LOCK, enable_authentication, None),
                            (CAMPAIGN, change_the_password, None)):
        name = f"{path.split('/')[-1]}, {loss.__name__.replace('_', ' ')}, {jwt or 'simple'}"
        tap.case(f"waiters: a key is withdrawn: {name}", its_key_is_withdrawn, path, loss, jwt)
