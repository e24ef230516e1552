"""Authentication through the gateway, and the permissions of locks and elections."""

from harness import Member, expect, until
from web import Stream, WebSocket, add_cases, b64, call, grant, keys, post, send

DENIED = "etcdserver: permission denied"


def enable_auth(member):
    """Creates root, and a user who may read and write l/; returns the user's token."""
    permission = {"permType": "READWRITE", "key": b64("l/"), "range_end": b64("l0")}
    for route, body in (
        ("user/add", {"name": "root", "password": "r"}),
        ("user/grant", {"user": "root", "role": "root"}),
        ("user/add", {"name": "u", "password": "p"}),
        ("role/add", {"name": "locker"}),
        ("role/grant", {"name": "locker", "perm": permission}),
        ("user/grant", {"user": "u", "role": "locker"}),
        ("enable", {}),
    ):
        call(member, f"auth/{route}", body)
    return call(member, "auth/authenticate", {"name": "u", "password": "p"})["token"]


def a_token_is_taken_from_each_kind_of_header(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    token = enable_auth(m)
    request = {"key": b64("l/k")}
    expect(post(m, "kv/range", request)[1]["message"], "etcdserver: user name is empty")
    for name in ("Authorization", "Grpc-Metadata-Token", "Grpc-Metadata-Authorization"):
        call(m, "kv/range", request, {name: token})
    socket = WebSocket(m, "watch", f"Sec-WebSocket-Protocol: Bearer, {token}\r\n")
    expect(socket.headers["Sec-WebSocket-Protocol"], "Bearer")
    for key, refused in (("l/k", False), ("other", True)):
        socket.send({"create_request": {"key": b64(key)}})
        expect(socket.next()["result"].get("canceled", False), refused)
    socket = WebSocket(m, "watch", f"Cookie: token={token}\r\n")
    socket.send({"create_request": request})
    expect(socket.next()["result"]["canceled"], True)
    until(lambda: "ignored the cookie of a WebSocket" in m.log(), "the advice")


def locks_and_elections_have_the_permissions_of_the_caller(folder):
    m = Member(folder, "--bcrypt-cost=4").start()
    user = {"Authorization": enable_auth(m)}
    request = {"name": b64("l"), "lease": grant(m, user)}
    other = {"name": b64("other"), "lease": request["lease"], "key": b64("other/1")}
    for route in ("lock/lock", "lock/unlock", "election/campaign", "election/leader"):
        expect(post(m, route, other, user), (500, {"code": 2, "message": DENIED}), route)
    expect(Stream(m, "election/observe", other, user).next()["error"]["message"], DENIED)
    expect(post(m, "lock/lock", request)[1]["message"], "etcdserver: user name is empty")
    call(m, "lock/lock", request, user)
    waiter = send(m, "lock/lock", {"name": b64("l"), "lease": grant(m, user)}, user)
    until(lambda: len(keys(m, "l", user)) == 2, "the waiter's key")
    waiter.close()
    until(lambda: len(keys(m, "l", user)) == 1, "the deletion of the waiter's key")
    expect(m.ctl("--user=u:p", "lock", "l/inner", "--ttl=3600", "echo", "held"), "held\n")
    refused = m.ctl("--user=u:p", "--dial-timeout=60s", "lock", "other", "echo", check=False)
    expect((refused.returncode, refused.stderr), (1, f"Error: {DENIED}\n"))


def add(tap):
    add_cases(
        tap.case,
        a_token_is_taken_from_each_kind_of_header,
        locks_and_elections_have_the_permissions_of_the_caller,
    )
