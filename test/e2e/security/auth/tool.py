"""What etcd-ctl adds to upstream's commands; the golden transcripts cover the rest."""
import hashlib
import json
import os
import subprocess

from auth_api import BAD_TOKEN, CHEAP, OK, ROOT, WRONG_PASSWORD, Api, Background, secured
from cluster import upstream
from harness import BIN, DEADLINE_S, PATIENCE, Member, expect, expect_in, until
from jwts import key_flag, subfolder, write

ALICE = "--user=alice:alice-secret"
TTL_S = 3
# bcrypt of "U*U", from the test vectors of crypt_blowfish.
KNOWN_HASH = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"


def lines(*objects):
    return "".join(json.dumps(o) + "\n" for o in objects)


def passwords_come_from_files(folder):
    with secured(folder) as (member, _):
        path = write(f"{folder}/password", b"alice-secret\r\nrest\n")
        member.ctl("--user=alice", f"--password-file={path}", "put", "a", "1")
        member.ctl("--user=alice", "--password-fd=0", "put", "b", "value", input="alice-secret\n")
        expect(member.ctl(ALICE, "get", "b"), "b\nvalue\n")
        for flags, text in (((f"--password-file={path}",), "needs --user"),
                            (("--user=a", "--password-fd=99"), "not an open descriptor"),
                            (("--user=a", "--password-file=/dev/null"), "first line is empty"),
                            (("--user=a", f"--password-file={path}x"), f"open {path}x"),
                            (("--user=a", "--password=b", "--password-fd=0"), "only one of")):
            done = member.ctl(*flags, "get", "a", check=False)
            expect_in(text, done.stderr)
            expect(done.returncode, 128)


def a_password_file_is_read_at_each_login(folder):
    with secured(folder) as (member, api):
        path, copy = write(f"{folder}/password", b"alice-secret\n"), f"{folder}/copy"
        expect(api.put("a/first").status, OK)
        with Background(member, "--user=alice", f"--password-file={path}", "export", "a/",
                        f"--dir={copy}", "--follow"):
            until(lambda: os.path.exists(f"{copy}/first"), "the first file")
            api.must("UserChangePassword", (1, "alice"), (2, "rotated"))
            member.stop()
            member.start().ctl(ROOT, "put", "a/second", "")
            until(lambda: "authentication failed" in member.log(), "a login that fails")
            write(path, b"rotated\n")
            until(lambda: os.path.exists(f"{copy}/second"), "the second file")


def a_prompt_stays_out_of_our_outputs(folder):
    def prompted(*words):
        done = subprocess.run([f"{BIN}/etcd-ctl", f"--endpoints={member.endpoint}", *PATIENCE,
                               "--user=root", *words], input=b"root-secret\n", capture_output=True,
                              timeout=DEADLINE_S, check=False)
        expect(done.returncode, 0, done.stderr)
        return done

    with secured(folder) as (member, api):
        expect(api.put("a/k", "v").status, OK)
        snapshot = prompted("snapshot", "save", "-").stdout
        expect(hashlib.sha256(snapshot[:-32]).digest(), snapshot[-32:])
        for words in (["export"], ["export", "a/", "--env"], ["ls"], ["du"], ["auth", "export"],
                      *(["get", "a/k", flag] for flag in ("--raw", "-0", "--escape", "-wjsonl"))):
            done = prompted(*words)
            expect((done.stdout.decode(), done.stderr),
                   (member.ctl(ROOT, *words), b"Password: \n"), str(words))
        expect(prompted("export", "--error-format=json").stderr, b"")
        expect(prompted("get", "a/k").stdout, b"Password: \na/k\nv\n", "as upstream")


def a_record_is_not_taken_for_the_password(folder):
    pairs = lines({"key": "a", "value": "1"}, {"key": "b", "value": "2"})
    inputs = ((["import"], pairs), (["import", "--atomic"], pairs), (["put", "--jsonl"], pairs),
              (["import", "--escape"], "a\t\nb\t2\n"))
    member = Member(folder, CHEAP).start()
    for words, text in inputs:
        done = member.ctl(*PATIENCE, "--user=root", *words, input=text, check=False)
        expect_in("that line is a record", done.stderr)
        expect(done.returncode, 128)
    expect(member.ctl("get", "--prefix", ""), "")
    for words, text in inputs:
        member.ctl("--user=root", *words, input="password\n" + text)
    done = member.ctl(*PATIENCE, "--user=root", "import", "/dev/null", input=pairs, check=False)
    expect(done.returncode, 0, "a file is the input")
    with Api(member) as api:
        api.enable().must("UserChangePassword", (1, "root"), (2, "A=1"))
    done = member.ctl(*PATIENCE, "--user=root", "import", "--env", "--prefix=q/",
                      input="A=1\nB=2\n", check=False)
    expect((done.returncode, done.stderr), (0, "Password: \n"))
    expect(member.ctl("--user=root:A=1", "get", "--prefix", "q/"), "q/B\n2\n")
    done = member.ctl(*PATIENCE, "--user=root", "import", input=pairs, check=False)
    expect_in("that line is a record", done.stderr)


def the_process_list_shows_no_password(folder):
    def command_line(child):
        with open(f"/proc/{child.pid}/cmdline", "rb") as words:
            return words.read()

    with secured(folder) as (member, api):
        expect(api.put("a", "seen").status, OK)
        for flags in ((ALICE,), ("--user", "alice", "--password", "alice-secret"),
                      ("--auth-jwt-token", api.token)):
            with Background(member, *flags, "watch", "a", "--rev=1") as watch:
                watch.wait_for("seen")
                shown = command_line(watch.child)
                expect((b"secret" in shown, api.token.encode() in shown), (False, False))
        with Background(member, "--user=root", "user", "add", "bob:bob@secret") as prompting:
            prompting.wait_for("Password: ")
            expect_in(b"bob:xxxxxxxxxx", command_line(prompting.child))


def invalidate(api):
    """Makes alice's tokens useless, of either kind."""
    api.token = api.login("root")
    api.must("UserChangePassword", (1, "alice"), (2, "alice-secret"))
    api.token = api.login("root")


def a_watch_logs_in_again(folder):
    with secured(folder) as (member, api):
        expect(api.put("a", "first").status, OK)
        with Background(member, ALICE, "watch", "a", "--rev=1") as watch:
            watch.wait_for("first")
            member.stop()
            member.start().ctl(ALICE, "put", "a", "second")
            watch.wait_for("second")
            expect(watch.output(), "PUT\na\nfirst\nPUT\na\nsecond\n")


def keep_alive_logs_in_again(folder):
    """The renewal after the invalidation is the proof; a lease lost to a stall is granted again."""
    def renewed():
        expect(api.lease("Grant", (1, 3), (2, 7)).code in (0, 9), True)
        with Background(member, ALICE, "lease", "keep-alive", "7") as keeper:
            def reaches(count):
                until(lambda: keeper.child.poll() is not None or
                      keeper.output().count("keepalived") >= count, "a renewal")
                expect("Error" in keeper.output(), False, keeper.output())
                return keeper.output().count("keepalived") >= count
            if not reaches(1):
                return False
            invalidate(api)
            return reaches(keeper.output().count("keepalived") + 2)

    with secured(folder) as (member, api):
        until(renewed, "two renewals after the token was invalidated")


def an_import_logs_in_again(folder, method):
    flags = (key_flag(folder, method),) if method else ()
    with secured(folder, *flags) as (member, api), Background(member, ALICE, "import") as bulk:
        bulk.send(lines({"key": "a", "value": "1"}))
        until(lambda: member.ctl(ROOT, "get", "a"), "the first key")
        invalidate(api)
        bulk.send(lines(*({"key": f"b{i}", "value": ""} for i in range(1000))))
        bulk.child.stdin.close()
        expect(bulk.child.wait(DEADLINE_S), 0, bulk.output())
        expect(len(member.ctl(ROOT, "get", "b", "--prefix", "--keys-only").split()), 1000)


def an_import_logs_in_once_authentication_is_enabled(folder):
    """Several batches are in flight without a token."""
    member = Member(folder, CHEAP).start()
    with Api(member) as api, Background(member, ROOT, "import", "--batch=1") as bulk:
        bulk.send(lines(*({"key": f"a{i}", "value": ""} for i in range(30))))
        until(lambda: member.ctl("get", "a", "--prefix", "--count-only") == "30\n", "some keys")
        api.enable()
        bulk.send(lines(*({"key": f"b{i}", "value": ""} for i in range(30))))
        bulk.child.stdin.close()
        expect(bulk.child.wait(DEADLINE_S), 0, bulk.output())
    expect(len(member.ctl(ROOT, "get", "b", "--prefix", "--keys-only").split()), 30)


def outlive_tokens(api):
    """Returns when a new token has expired, and with it every earlier one that is not in use."""
    token = api.login("alice")
    until(lambda: api.range("a", token=token).status == BAD_TOKEN, "expiry", pause_s=TTL_S + 0.1)
    api.token = api.login("root")


def commands_outlive_their_token(folder, method):
    flag = key_flag(folder, method, f",ttl={TTL_S}s") if method else f"--auth-token-ttl={TTL_S}"
    with secured(folder, flag) as (member, api):
        with Background(member, ALICE, "import") as bulk:
            bulk.send(lines({"key": "a", "value": "first"}))
            until(lambda: member.ctl(ROOT, "get", "a"), "the first key")
            outlive_tokens(api)
            bulk.send(lines({"key": "b", "value": "second"}))
            bulk.child.stdin.close()
            expect(bulk.child.wait(DEADLINE_S), 0, bulk.output())
        with Background(member, ALICE, "watch", "--interactive") as watch:
            watch.send("watch a --rev=1\n")
            watch.wait_for("first")
            outlive_tokens(api)
            watch.send("watch b --rev=1\n")
            watch.wait_for("second")
        # Renewals come every third of the lease's TTL, so each finds its token expired.
        api.token = api.login("root")
        expect(api.lease("Grant", (1, 3 * (TTL_S + 1)), (2, 7)).status, OK)
        with Background(member, ALICE, "lease", "keep-alive", "7") as keeper:
            keeper.wait_for("keepalived", 3)


def export_and_apply_move_everything(folder):
    with secured(subfolder(folder, "from")) as (source, api):
        api.add_user("bob", (0, b"\xff\xfe", b"\0"), (1, "k", ""), (2, b"\0", "a"))
        exported = source.ctl(ROOT, "auth", "export")
    target = Member(subfolder(folder, "to"), CHEAP).start()
    path = write(f"{folder}/users.jsonl", exported.encode())
    planned = target.ctl("auth", "apply", "--dry-run", path)
    expect(target.ctl("auth", "export"), "")
    expect(target.ctl("auth", "apply", path), planned)
    expect_in('role grant-permission bob read "\\xff\\xfe" "\\x00"\n', planned)
    expect(target.ctl("auth", "export"), exported)
    expect(target.ctl("auth", "apply", path), "")
    target.ctl("auth", "enable")
    with Api(target) as api:
        expect(api.try_login("alice", "").status, WRONG_PASSWORD)


def apply_narrows_and_sets_passwords(folder):
    wanted = [{"role": "alice", "permissions": [{"type": "read", "key": "a", "range_end": "c"}]},
              {"user": "alice", "roles": []},
              {"user": "bob", "roles": ["alice"], "password": "bob-secret"},
              {"user": "carol", "roles": [], "password_hash": KNOWN_HASH},
              {"user": "dave", "roles": [], "no_password": True}]
    with secured(folder) as (member, api):
        member.ctl(ROOT, "auth", "apply", "-", input=lines(*reversed(wanted)))
        exported = [json.loads(line) for line in member.ctl(ROOT, "auth", "export").splitlines()]
        expect(exported[:-1], [{k: v for k, v in o.items() if "password" not in k} for o in wanted])
        for user, password in (("alice", None), ("bob", None), ("carol", "U*U")):
            expect(api.try_login(user, password).status, OK)
        expect_in("no password user", api.try_login("dave").text)


def apply_sends_no_hash_to_an_old_server(folder):
    """It would set an empty password."""
    member = Member(folder, program=upstream("ETCD_34")).start()
    user = {"user": "carol", "roles": []}
    hashed = lines({**user, "password_hash": KNOWN_HASH})
    done = member.ctl("auth", "apply", "-", input=hashed, check=False)
    expect_in('line 1: "password_hash" needs etcd 3.5', done.stderr)
    expect((done.returncode, member.ctl("user", "list")), (1, ""))
    member.ctl("auth", "apply", "-", input=lines({**user, "password": "secret"}))
    expect(member.ctl("auth", "apply", "-", input=hashed), "")


def a_bad_file_changes_nothing(folder):
    member = Member(folder).start()
    first = {"role": "first", "permissions": []}
    for line, text in (({"role": "r", "permission": []}, '"permission" is unknown'),
                       ({"role": "r"}, "either role and permissions"),
                       ({"user": "u", "roles": ["missing"]}, "neither in the file nor"),
                       ({"user": "u", "roles": [], "password": "x", "no_password": True}, "only"),
                       ({"role": "r", "permissions": [{"type": "all", "key": "k"}]}, "the type"),
                       ({"role": "r", "permissions": [{"type": "read"}]}, "needs a key"),
                       (first, "already on line 1"), ([], "not a JSON object")):
        done = member.ctl(f"--command-timeout={DEADLINE_S}s", "auth", "apply", "-",
                          input=lines(first, line), check=False)
        expect_in("line 2: ", done.stderr)
        expect_in(text, done.stderr)
        expect(done.returncode, 3)
    expect(member.ctl("role", "list"), "")


def register(tap):
    for case in (passwords_come_from_files, the_process_list_shows_no_password,
                 a_password_file_is_read_at_each_login, a_prompt_stays_out_of_our_outputs,
                 a_record_is_not_taken_for_the_password,
                 an_import_logs_in_once_authentication_is_enabled,
                 a_watch_logs_in_again, keep_alive_logs_in_again, export_and_apply_move_everything,
                 apply_narrows_and_sets_passwords, a_bad_file_changes_nothing):
        tap.case("ctl: " + case.__name__.replace("_", " "), case)
    tap.case("ctl: an import logs in again", an_import_logs_in_again, None)
    tap.case("ctl: an import replaces an old JWT", an_import_logs_in_again, "HS256")
    tap.long_case("ctl: apply sends no hash to upstream 3.4", apply_sends_no_hash_to_an_old_server)
    tap.long_case("ctl: commands outlive a simple token", commands_outlive_their_token, None)
    tap.long_case("ctl: commands outlive a JWT", commands_outlive_their_token, "HS256")
