"""A password is stored whole, or the request that sets it fails."""
import base64

from auth_api import CHEAP, DENIED, OK, ROOT, WRONG_PASSWORD, Api, secured
from builds import call
from cluster import Cluster, upstream
from corrections import corrects, judge, program
from harness import PATIENCE, Member, expect, expect_in, until
from raw import message
from replicated import Patient
from tool import KNOWN_HASH

INVALID_ARGUMENT, FAILED_PRECONDITION = 3, 9
FULL = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
# bcrypt of FULL + "chars after 72 are ignored", from the test vectors of crypt_blowfish.
TRUNCATED_HASH = "$2a$05$abcdefghijklmnopqrstuu5s2v8.iXieOjg/.AySBTTZIIVFJeBui"
EMPTY_HASH = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.7uG0VCzI2bS7j6ymqJi9CdcdxiRTWNy"  # of "", likewise
ARGON2_HASH = "$argon2id$v=19$m=8,t=1,p=1$c29tZXNhbHRzb21lc2FsdA$" + "A" * 43


def encoded(text):
    return base64.b64encode(text.encode())


@corrects("UserAdd ignores `hashedPassword`")
def a_given_hash_is_stored_or_refused(folder):
    with secured(folder) as (_, api):
        api.must("UserAdd", (1, "bob"), (4, encoded(KNOWN_HASH)))
        judge(api.try_login("bob", "").status, WRONG_PASSWORD, "a login without the password")
        api.must("UserAdd", (1, "dave"), (4, encoded(ARGON2_HASH)))
        bad = (encoded("secret"), KNOWN_HASH, encoded(KNOWN_HASH[:-1]), encoded(ARGON2_HASH[:30]),
               encoded(KNOWN_HASH.replace("05", "99")), encoded(KNOWN_HASH.replace(".", "!")))
        for password, hashed in (*(("", text) for text in bad), ("both", encoded(KNOWN_HASH))):
            for method, name, field in (("UserAdd", "carol", 4), ("UserChangePassword", "bob", 3)):
                status = api.auth(method, (1, name), (2, password), (field, hashed)).status
                expect(status[0], INVALID_ARGUMENT, hashed)
        expect([api.try_login(*login).status for login in (("bob", "U*U"), ("bob", ""),
                                                           ("dave", ""), ("carol", ""))],
               [OK, *[WRONG_PASSWORD] * 3])


@corrects("A user who was added without a password")
def an_empty_password_does_not_log_in(folder: str) -> None:
    with Api(Member(folder, CHEAP).start()) as api:
        api.must("UserAdd", (1, "bob"))
        api.must("UserAdd", (1, "old"), (4, encoded(EMPTY_HASH)))
        refusals = [api.auth("UserAdd", (1, "root"), (4, encoded(EMPTY_HASH)))]
        if refusals[0].status == OK:
            api.must("UserDelete", (1, "root"))
        api.enable()
        judge([api.try_login(user, "").status for user in ("bob", "old")], [WRONG_PASSWORD] * 2)
        refusals += [api.auth("UserChangePassword", (1, "root"), *more)
                     for more in ((), ((3, encoded(EMPTY_HASH)),))]
        for refusal in refusals:
            expect(refusal.code, INVALID_ARGUMENT)
            expect_in("root cannot have an empty password", refusal.text)
        api.must("UserChangePassword", (1, "root"), (3, encoded(KNOWN_HASH)))
        expect([api.try_login("root", text).status for text in ("", "U*U")], [WRONG_PASSWORD, OK])


def a_root_that_is_added_without_a_password_cannot_log_in(folder: str) -> None:
    """As pgEdge's control plane does it, which gives the role root to other users."""
    with Api(Member(folder, CHEAP).start()) as api:
        for user in (((1, "root"),), ((1, "admin"), (2, "secret"))):
            api.must("UserAdd", *user)
            api.must("UserGrantRole", user[0], (2, "root"))
        api.must("AuthEnable")
        expect(api.try_login("root", "").status, WRONG_PASSWORD)
        api.token = api.login("admin", "secret")
        api.must("UserChangePassword", (1, "root"), (2, "new"))
        expect(api.try_login("root", "new").status, OK)


def root_can_replace_an_empty_password(folder: str) -> None:
    cluster = Cluster(folder, CHEAP, programs=[upstream(), None]).start()
    with Patient(cluster[0]) as theirs, Patient(cluster[1]) as ours:
        ours.must("UserAdd", (1, "bob"))
        theirs.must("UserAdd", (1, "root"))
        theirs.must("UserGrantRole", (1, "root"), (2, "root"))
        theirs.must("AuthEnable")
        expect(theirs.try_login("bob", "").status, WRONG_PASSWORD, "a user that we have added")
        ours.token = ours.login("root", "")
        until(lambda: "root has logged in with an empty password" in cluster[1].log(), "the error")
        ours.must("UserChangePassword", (1, "root"), (2, "new"))
        expect([ours.try_login("root", text).status for text in ("", "new")], [WRONG_PASSWORD, OK])


@corrects("A login with 72 right bytes")
def a_longer_password_is_wrong_unless_it_may_have_been_stored(folder):
    with secured(folder) as (_, api):
        api.must("UserAdd", (1, "new"), (2, FULL))
        api.must("UserAdd", (1, "old"), (4, encoded(TRUNCATED_HASH)))
        longer = FULL + "chars after 72 are ignored"
        expect(api.try_login("new", FULL).status, OK)
        judge(api.try_login("new", longer).status, WRONG_PASSWORD)
        expect(api.try_login("old", longer).status, OK)


@corrects("`user passwd` reports success")
def a_user_without_a_password_gets_none(folder):
    with secured(folder) as (member, api):
        api.must("UserAdd", (1, "cert"), (3, message((1, True))))
        before = member.ctl(ROOT, "auth", "status")
        done = member.ctl(ROOT, "user", "passwd", "cert", "--interactive=false", input="new\n",
                          check=False)
        judge((done.returncode, done.stdout), (1, ""))
        expect_in("delete the user and add it again", done.stderr)
        status = api.auth("UserChangePassword", (1, "cert"), (3, encoded(KNOWN_HASH))).status
        expect((status[0], member.ctl(ROOT, "auth", "status")), (FAILED_PRECONDITION, before))
        expect(api.auth("UserChangePassword", (1, "cert"), (2, "new"),
                        token=api.login("alice")).status, DENIED)


@corrects("`user add --interactive=false`")
def the_tool_stores_a_whole_line_or_nothing(folder):
    member = Member(folder, CHEAP).start()
    call(program("etcd-ctl"), f"--endpoints={member.endpoint}", *PATIENCE, "user", "add", "bob",
         "--interactive=false", input="a long pass phrase\r\n")
    with Api(member) as api:
        judge(api.enable().try_login("bob", "a").status, WRONG_PASSWORD, "the first word")
        api.must("AuthDisable")
    rows = [(("add", "carol:"), "", "empty password")]
    for words in (("add", "carol"), ("passwd", "bob")):
        for flag in ("--interactive=false", "--interactive=true"):
            rows += [((*words, flag), "\n\n", "empty password"),
                     ((*words, flag), "", "empty password"),
                     ((*words, flag), " padded\n padded\n", "--new-password-file")]
    for words, lines, error in rows:
        done = member.ctl("user", *words, input=lines, check=False)
        expect(done.returncode, 128, words)
        expect_in(error, done.stderr)
    expect(member.ctl("user", "list"), "bob\nroot\n")
    with Api(member) as api:
        api.must("AuthEnable")
        expect(api.try_login("bob", "a long pass phrase").status, OK)


def register(tap):
    for case in (a_given_hash_is_stored_or_refused, a_user_without_a_password_gets_none,
                 a_longer_password_is_wrong_unless_it_may_have_been_stored,
                 the_tool_stores_a_whole_line_or_nothing, an_empty_password_does_not_log_in,
                 a_root_that_is_added_without_a_password_cannot_log_in):
        tap.case("passwords: " + case.__name__.replace("_", " "), case)
    tap.long_case("passwords: root can replace an empty password",
                  root_can_replace_an_empty_password)
