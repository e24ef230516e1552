"""When access changes, each watcher of Node's etcd3 gets its events or an error."""
import functools
import os
import subprocess

import pinned
from auth_api import OK, READ
from harness import expect, until
from pki import read
from proxied import CLIENTS, client, plain
from revocations import Place, token_flags

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "resuming.js")


def no_watcher_is_lost(folder: str, where: str, jwt: bool) -> None:
    place = Place(folder, where, token_flags(folder, jwt))
    root = client(place.leader)
    root.add_user("alice", *((READ, key, "") for key in "abcd"))
    root.enable()
    with open(f"{folder}/node.out", "wb") as out:
        node = CLIENTS.enter_context(subprocess.Popen(
            [*pinned.etcd3s_node(folder), PROGRAM, place.front.endpoint], stdout=out))
    CLIENTS.callback(node.kill)
    expected: list[str] = []

    def printed(*lines: str) -> None:
        expected.extend(lines)
        until(lambda: read(out.name).count(b"\n") >= len(expected), f"the lines {lines}")
        expect(sorted(read(out.name).decode().splitlines()), sorted(expected))

    def change(method: str, *fields: tuple) -> None:
        root.must(method, (1, "alice"), *fields)
        root.token = root.login("root")

    printed("refused", "watching")
    for lost, kept in (("a", "bcd"), ("c", "bd")):
        change("RoleRevokePermission", (2, lost))
        printed(f"{lost} error")
        for key in kept:
            expect(root.put(key, f"without {lost}").status, OK)
            printed(f"{key} without {lost}")
    change("UserChangePassword", (2, "new"))
    printed("b error", "d error")


def register(tap) -> None:
    for where, jwt in (("a member", False), ("a member", True), ("a proxy", False)):
        tap.long_case(f"resuming: Node loses no watcher at {where}, {'JWT' if jwt else 'simple'}",
                      plain, functools.partial(no_watcher_is_lost, where=where, jwt=jwt))
