"""After a grant, the role has that range once, with the type that was granted."""
import json

from auth_api import DENIED, OK, READ, READWRITE, ROOT, secured
from builds import call
from corrections import corrects, judge, program
from harness import PATIENCE, expect, expect_in
from raw import all_of, message, one


def permissions(api):
    return [(one(p, 1), one(p, 2), one(p, 3, b""))
            for p in all_of(api.must("RoleGet", (1, "app")), 2)]


@corrects("A grant that lowers a permission")
def a_grant_that_would_not_replace_is_refused(folder):
    with secured(folder) as (member, api):
        def grant(kind, **metadata):
            perm = message((1, kind), (2, "/app/"), (3, "/app0"))
            return api.auth("RoleGrantPermission", (1, "app"), (2, perm), **metadata)

        api.add_user("app", (READWRITE, "/app/", ""), (READWRITE, "/app/", "/app0"))
        app, before = api.login("app"), permissions(api)
        expect(grant(READWRITE).status, OK, "a repeated grant")
        expect(grant(READWRITE, token=app).status, DENIED)
        expect(grant(READ, token=app).status, DENIED)
        judge(grant(READ).code, 9, permissions(api))
        expect_in("revoke the permission on this range, and then grant it again", grant(READ).text)
        expect(permissions(api), before)
        api.must("RoleRevokePermission", (1, "app"), (2, "/app/"), (3, "/app0"))
        expect(grant(READ).status, OK)
        expect(api.put("/app/k", token=app).status, DENIED)

        lines = [json.loads(line) for line in member.ctl(ROOT, "auth", "export").splitlines()]
        (role,) = (line for line in lines if line.get("role") == "app")
        member.ctl(ROOT, "auth", "apply", "-",
                   input=json.dumps(role).replace('"read"', '"readwrite"') + "\n")
        expect(permissions(api), before, "auth apply widens such a range")


@corrects("`role grant-permission`")
def a_range_from_the_empty_key_keeps_its_end(folder):
    with secured(folder) as (member, api):
        api.must("RoleAdd", (1, "app"))
        call(program("etcd-ctl"), f"--endpoints={member.endpoint}", *PATIENCE, ROOT, "role",
             "grant-permission", "app", "read", "", "z")
        judge(permissions(api), [(READ, b"\0", b"z")])
        member.ctl(ROOT, "role", "revoke-permission", "app", "", "z")
        expect(permissions(api), [])


def register(tap):
    for case in (a_grant_that_would_not_replace_is_refused,
                 a_range_from_the_empty_key_keeps_its_end):
        tap.case("grants: " + case.__name__.replace("_", " "), case)
