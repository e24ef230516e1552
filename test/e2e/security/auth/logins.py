"""Passwords, simple tokens, certificates, and what is logged of them."""
import base64
import http.client
import json
import os
import socket
import struct
import subprocess

from auth_api import (BAD_TOKEN, CHEAP, DENIED, NO_USER, OK, ROOT, WRONG_PASSWORD, Api, Background,
                      expect_alice, password_of, run, secured)
from harness import DEADLINE_S, Member, expect, expect_in, until
from raw import all_of, message, one


def tokens_end_with_their_cause(folder):
    with secured(folder) as (_, api):
        token = api.login("alice")
        expect(api.range("a", token=None, authorization=token).status, OK)
        expect(api.range("a", token="x.1", authorization=token).status, BAD_TOKEN)
        prefix, index = token.split(".")
        for forged in (f"{prefix.swapcase()}.{index}", f"{prefix[1:]}.{index}", f".{index}", prefix,
                       f"{prefix}.0{index}", f"{prefix}.{1 << 60}"):
            expect(api.range("a", token=forged).status, BAD_TOKEN, forged)
        api.must("UserChangePassword", (1, "alice"), (2, password_of("alice")))
        expect(api.range("a", token=token).status, BAD_TOKEN)
        token = api.login("alice")
        api.must("UserDelete", (1, "alice"))
        api.must("UserAdd", (1, "alice"), (2, "other"))
        expect(api.range("a", token=token).status, BAD_TOKEN)
        api.must("AuthDisable")
        expect(api.range("a", token="ignored").status, OK)
        api.must("AuthEnable")
        expect(api.range("a").status, BAD_TOKEN)


def an_unused_token_expires(folder):
    member = Member(folder, CHEAP, "--auth-token-ttl=1").start()
    with Api(member) as api:
        api.enable()
        until(lambda: api.range("a").status == BAD_TOKEN, "the token expires", pause_s=1.1)


def a_replayed_login_gives_no_token(folder):
    """After a kill the login is only in the WAL, and so is everything once the store is lost."""
    with secured(folder, "--backend-batch-interval=1h") as (member, api):
        token = api.login("alice")
    for loses_store in (False, True):
        member.kill()
        if loses_store:
            os.unlink(f"{member.data}/member/snap/db")
        with Api(member.start()) as api:
            expect(api.range("a", token=token).status, BAD_TOKEN)
            token = api.login("alice")
            expect(api.range("a", token=token).status, OK)


def passwords_at_the_edges(folder):
    with secured(folder) as (_, api):
        for user, password in (("long", "p" * 72), ("accents", "pässwörd✓")):
            api.must("UserAdd", (1, user), (2, password))
            expect(api.try_login(user, password).status, OK)
            expect(api.try_login(user, "q" + password).status, WRONG_PASSWORD)
        expect(api.auth("UserAdd", (1, "longer"), (2, "p" * 73)).status,
               (2, "bcrypt: password length exceeds 72 bytes"))
        api.must("UserAdd", (1, "none"), (3, message((1, True))))
        expect_in("no password user", api.try_login("none", "").text)
        api.must("UserChangePassword", (1, "alice"))
        expect(api.try_login("alice", "").status, WRONG_PASSWORD)
        expect(api.try_login("nobody").status, WRONG_PASSWORD)


def both_kinds_of_hash_verify(folder):
    with secured(folder) as (member, _):
        member.stop()
    member.flags = (CHEAP, "--auth-password-hash=argon2id")
    expect_alice(member.start())
    member.ctl(ROOT, "user", "add", "bob:" + "p" * 100)
    member.stop()
    expect_in(base64.b64encode(b"$argon2id").decode(),
              run("etcd-wal", "dump", "--show-secrets", member.data))
    member.flags = (CHEAP,)
    with Api(member.start()) as api:
        expect(api.try_login("bob", "p" * 100).status, OK)
        expect(api.try_login("bob", "p" * 99).status, WRONG_PASSWORD)


def bad_flags_are_refused(folder):
    for flag, text in (("--auth-password-hash=md5", "use bcrypt or argon2id"),
                       ("--auth-token=oauth", "use simple or jwt"),
                       ("--auth-token=jwt,ttl", "NAME=VALUE"),
                       ("--auth-token=jwt,sign-method=none", "sign-method must be one of"),
                       ("--auth-token=jwt,sign-method=HS256", "missing key data"),
                       (f"--auth-token=jwt,sign-method=ES256,pub-key={folder}/no", f"{folder}/no")):
        member = Member(folder, flag)
        status, log = member.fails()
        expect_in(text, log)
        expect((status, os.path.exists(member.data)), (1, False))


def no_secret_is_shown(folder):
    flags = ("--log-level=debug", "--warning-apply-duration=1ns")
    with secured(folder, *flags) as (member, api):
        token = api.login("alice")
        api.try_login("alice", "wrong-secret")
        api.must("UserAdd", (1, "none"), (2, "unused-secret"), (3, message((1, True))))
        api.must("UserChangePassword", (1, "root"), (2, password_of("root")))
        expect(api.range("z", token=token).status, DENIED)
        shown = member.http("/debug/vars")[2] + member.http("/metrics")[2]
        shown += member.ctl("--debug", ROOT, "--auth-jwt-token", token, "get", "a",
                            check=False).stderr
        member.stop()
    for options in (("dump",), ("dump", "--raw"), ("dump", "-w", "json"), ("tail", "-n", "-1"),
                    ("dump", "--raw", "-w", "json")):
        shown += run("etcd-wal", *options, member.data)
    revealed = run("etcd-wal", "dump", "--show-secrets", member.data)
    hashed = base64.b64encode(b"$2a$04").decode()
    for secret in ("-secret", "$2a$", hashed, token.split(".")[0]):
        expect(secret in shown + member.log(), False, secret)
    expect((hashed in revealed, "-secret" in revealed), (True, False))


def denials_and_changes_are_logged(folder):
    def logged(text):
        return [json.loads(line) for line in member.log().splitlines() if text in line]

    with secured(folder) as (member, api):
        token = api.login("alice")
        api.must("RoleAdd", (1, "auditors"))
        sent = 0

        def flood():
            nonlocal sent
            for _ in range(50):
                expect(api.put("z", token=token).status, DENIED)
            sent += 50
            return any(line["suppressed"] for line in logged("request denied"))
        until(flood, "a line that counts suppressed ones", pause_s=0.1)
        denials, change = logged("request denied"), logged("auditors")[0]
    expect(len(denials) < sent, True)
    expect((denials[0]["user-name"], denials[0]["method"]), ("alice", "Put"))
    expect((change["user-name"], change["method"]), ("root", "RoleAdd"))
    expect({line["remote"].split(":")[0] for line in (change, *denials)}, {"127.0.0.1"})


def begin_login(member, source, user):
    """Sends a login through the gateway from a chosen loopback address; returns the connection."""
    conn = http.client.HTTPConnection("127.0.0.1", member.port, DEADLINE_S, (source, 0))
    conn.request("POST", "/v3/auth/authenticate",
                 json.dumps({"name": user, "password": password_of(user)}))
    return conn


def a_login_overtakes_wrong_ones(folder, count):
    """Each wrong password queues a hash; the other address waits for at most about one of them."""
    def refused():
        return sum(float(line.split()[-1]) for line in member.http("/metrics")[2].splitlines()
                   if "InvalidArgument" in line and "Authenticate" in line)

    with secured(folder) as (member, api):
        costly = base64.b64encode(b"$2a$12$" + b"." * 53)
        api.must("UserChangePassword", (1, "alice"), (3, costly))
        wrong = [begin_login(member, "127.0.0.1", "alice") for _ in range(count)]
        until(refused, "the first wrong login is refused")
        with_password = begin_login(member, "127.0.0.2", "root")
        expect(with_password.getresponse().status, 200)
        expect(api.put("a").status, OK)
        expect(refused() < count * 3 / 4, True, "most wrong logins are still queued")
        for conn in (*wrong, with_password):
            # A reset cancels a queued login; after a plain close it would still be answered.
            conn.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            conn.close()
        expect(member.stop(), -15)


def certificate(folder, name):
    """Returns the flags of etcd-ctl for a self-signed certificate with this CommonName."""
    path = os.path.join(folder, name)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}", "-addext",
                    "subjectAltName=IP:127.0.0.1", "-keyout", f"{path}.key", "-out", f"{path}.crt"],
                   check=True, capture_output=True)
    with open(f"{path}.crt", "rb") as own, open(os.path.join(folder, "ca.crt"), "ab") as bundle:
        bundle.write(own.read())
    return f"--cert={path}.crt", f"--key={path}.key", f"--cacert={folder}/ca.crt"


def the_common_name_is_the_user(folder):
    with secured(folder) as (member, _):
        member.stop()
    alice, stranger, _ = (certificate(folder, name) for name in ("alice", "stranger", "server"))
    url = f"https://{member.endpoint}"
    tls = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
           f"--cert-file={folder}/server.crt", f"--key-file={folder}/server.key",
           f"--trusted-ca-file={folder}/ca.crt")
    member.flags = (*tls, "--client-cert-auth")
    member.start().ctl(*alice, "put", "a", "1")
    member.ctl(*alice, ROOT, "put", "z", "a token wins over the certificate")
    for flags, key in ((alice, "z"), (stranger, "a")):
        for command in (("get", key), ("put", key, "1")):
            done = member.ctl(*flags, f"--command-timeout={DEADLINE_S}s", *command, check=False)
            expect_in(DENIED[1], done.stderr)
    member.stop()
    member.flags = tls
    done = member.start().ctl(*alice, f"--command-timeout={DEADLINE_S}s", "get", "a", check=False)
    expect_in(NO_USER[1], done.stderr)


def a_watch_ends_with_its_right(folder):
    with secured(folder) as (member, api):
        expect(api.put("a", "before").status, OK)
        with Background(member, "--user=alice:alice-secret", "watch", "a", "--rev=1") as watch:
            watch.wait_for("before")
            api.must("UserRevokeRole", (1, "alice"), (2, "alice"))
            expect(api.put("a", "after").status, OK)
            watch.wait_for(DENIED[1])
            expect("after" in watch.output(), False)


def renewals_need_the_keys(folder):
    with secured(folder) as (_, api):
        token = api.login("alice")
        expect(api.lease("Grant", (1, 3600), (2, 1)).status, OK)
        for key in ("a", "a1", "b", "bz"):
            expect(api.put(key, "", (3, 1)).status, OK)
        expect(one(api.lease("KeepAlive", (1, 1), token=token).body, 3), 3600)
        expect(len(all_of(api.lease("Leases", token=token).body, 2)), 1)
        expect(api.put("c", "the first key after alice's range", (3, 1)).status, OK)
        expect(api.lease("KeepAlive", (1, 1), token=token).status, DENIED)
        expect(api.lease("Leases", token=token).status, DENIED)


def register(tap):
    for case in (tokens_end_with_their_cause, an_unused_token_expires, passwords_at_the_edges,
                 both_kinds_of_hash_verify, bad_flags_are_refused, no_secret_is_shown,
                 denials_and_changes_are_logged, the_common_name_is_the_user,
                 a_watch_ends_with_its_right, renewals_need_the_keys,
                 a_replayed_login_gives_no_token):
        tap.case("logins: " + case.__name__.replace("_", " "), case)
    tap.case("logins: a login overtakes wrong ones", a_login_overtakes_wrong_ones, 32)
    # A flood is hashed at the lowest priority, which is slow on a busy machine.
    tap.long_case("logins: a login overtakes a flood", a_login_overtakes_wrong_ones, 200)
