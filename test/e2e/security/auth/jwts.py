"""JSON Web Tokens. Tokens are made here with Python's hmac and read with its json, and exchanged
with upstream for every signing method."""
import base64
import contextlib
import hashlib
import hmac
import json
import os
import subprocess
import time

from auth_api import BAD_TOKEN, DENIED, NO_USER, OK, OLD_REVISION, Api, secured
from cluster import upstream
from harness import Member, expect, expect_in, until
from raw import message, one, op_range

KEY_OPTIONS = {
    "RS": ("RSA",), "PS": ("RSA",), "Ed": ("ED25519",),
    "ES256": ("EC", "-pkeyopt", "ec_paramgen_curve:P-256"),
    "ES384": ("EC", "-pkeyopt", "ec_paramgen_curve:P-384"),
    "ES512": ("EC", "-pkeyopt", "ec_paramgen_curve:P-521"),
}
METHODS = [f"{family}{bits}" for family in ("HS", "RS", "PS", "ES") for bits in (256, 384, 512)]
METHODS.append("EdDSA")


def write(path, content):
    with open(path + ".new", "wb") as out:
        out.write(content)
    os.rename(path + ".new", path)
    return path


def key_flag(folder, method, more=",ttl=1h"):
    """Makes FOLDER/key, and key.pub unless the method has none; returns --auth-token for them."""
    key = os.path.join(folder, "key")
    if method.startswith("HS"):
        write(key, b"shared\n")
        return f"--auth-token=jwt,sign-method={method},priv-key={key}{more}"
    options = KEY_OPTIONS.get(method) or KEY_OPTIONS[method[:2]]
    for command in (("genpkey", "-algorithm", *options, "-out", key),
                    ("pkey", "-in", key, "-pubout", "-out", f"{key}.pub")):
        subprocess.run(["openssl", *command], check=True, capture_output=True)
    return f"--auth-token=jwt,sign-method={method},priv-key={key},pub-key={key}.pub{more}"


def part(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signed(claims, key=b"shared\n", alg="HS256", digest=hashlib.sha256):
    body = ".".join(part(json.dumps(x).encode()) for x in ({"alg": alg, "typ": "JWT"}, claims))
    return f"{body}.{part(hmac.digest(key, body.encode(), digest))}"


def subfolder(folder, name):
    os.mkdir(os.path.join(folder, name))
    return os.path.join(folder, name)


def claims_are_checked(folder):
    with secured(folder, key_flag(folder, "HS256")) as (_, api):
        revision, now = one(api.must("AuthStatus"), 3), int(time.time())
        good = {"username": "alice", "revision": revision}
        issued = api.login("alice")
        claims = json.loads(base64.urlsafe_b64decode(issued.split(".")[1] + "=="))
        expect(abs(claims.pop("exp") - now - 3600) < 600, True)
        lineage = claims.pop("history")
        expect(claims, good)
        for token, status in (
            (signed(good), OK),
            (signed({**good, "exp": now + 3600.5, "nbf": now - 60, "aud": ["x", {}]}), OK),
            (signed({**good, "exp": now - 1}), BAD_TOKEN),
            (signed({**good, "exp": "never"}), BAD_TOKEN),
            (signed({**good, "nbf": now + 3600}), BAD_TOKEN),
            (signed({**good, "revision": revision - 1}), OLD_REVISION),
            (signed({**good, "history": lineage}), OK),
            (signed({**good, "history": "of another issuer"}), OK),
            (signed({**good, "history": lineage ^ 1}), BAD_TOKEN),
            (signed({**good, "revision": 0}), NO_USER),
            (signed({**good, "username": "nobody"}), DENIED),
            (signed({**good, "username": "alice\0"}), DENIED),
            (signed({"username": "alice"}), BAD_TOKEN),
            (signed({"revision": revision}), BAD_TOKEN),
            (signed(good, key=b"other"), BAD_TOKEN),
            (signed(good, alg="HS384", digest=hashlib.sha384), BAD_TOKEN),
            (signed(good, alg="none"), BAD_TOKEN),
            (signed(good, alg="none").rsplit(".", 1)[0] + ".", BAD_TOKEN),
        ):
            for _ in range(2):  # the second use finds a verified token in the cache
                expect(api.range("a", token=token).status, status, token)
                expect(api.put("a", token=token).status, status, token)
        api.must("RoleAdd", (1, "any change"))
        expect(api.range("a", token=issued).status, OLD_REVISION)
        expect(api.call("/etcdserverpb.KV/Txn", token=issued).status, OLD_REVISION, "no keys")


def a_token_from_before_a_restore_cannot_read(folder, program=None):
    with secured(folder, key_flag(folder, "HS256"), program=program and program()) as (_, api):
        api.token = signed({"username": "alice", "revision": one(api.must("AuthStatus"), 3) + 9})
        expect(api.range("a").status, OLD_REVISION)
        expect(api.range("a", b"", (7, True)).status, OLD_REVISION, "serializable")
        expect(api.txn(success=[op_range("a")]).status, OLD_REVISION)
        expect(api.range("c").status, DENIED if program else OLD_REVISION)
        expect(api.put("a").status, OK if program else OLD_REVISION)


def tokens_of_other_revisions_cannot_watch_and_are_audited(folder):
    with secured(folder, key_flag(folder, "HS256"), f"--audit-log={folder}/audit") as (member, api):
        api.must("UserChangePassword", (1, "alice"), (2, "new"))
        revision = one(api.must("AuthStatus"), 3)
        for other in (revision - 1, revision + 1):
            api.token = signed({"username": "alice", "revision": other})
            watch = api.call("/etcdserverpb.Watch/Watch", message((1, message((1, "a")))), first=1)
            expect_in(OLD_REVISION[1], one(watch.messages[0], 6, b"").decode(), other)
            expect(api.range("a").status, OLD_REVISION)
    member.stop()
    with open(f"{folder}/audit") as audit:
        found = [(line["method"], line["outcome"], line["error"])
                 for line in map(json.loads, audit) if line["user"] == "alice"]
    expect(found, [(method, "denied", OLD_REVISION[1]) for method in ("Watch", "Range")] * 2)


def a_public_key_only_verifies(folder):
    with secured(folder, key_flag(folder, "RS256")) as (member, api):
        token = api.login("alice")
        claims = {"username": "root", "revision": one(api.must("AuthStatus"), 3)}
        member.stop()
    member.flags = (f"--auth-token=jwt,sign-method=RS256,pub-key={folder}/key.pub",)
    with Api(member.start()) as api, open(f"{folder}/key.pub", "rb") as public:
        expect(api.range("a", token=token).status, OK)
        expect(api.try_login("alice").status,
               (2, "auth: token signing attempted with verify-only key"))
        expect(api.range("a", token=signed(claims, key=public.read())).status, BAD_TOKEN)


def keys_are_reloaded(folder):
    with secured(folder, key_flag(folder, "HS256")) as (member, api):
        expect(api.range("a").status, OK)
        write(f"{folder}/key", b"")
        until(lambda: "missing key data" in member.log(), "the failed reload is logged")
        expect(api.range("a").status, OK)
        write(f"{folder}/key", b"next")
        until(lambda: api.range("a").status == BAD_TOKEN, "the old key is out of force")
        expect(api.range("a", token=api.login("alice")).status, OK)


def wrong_keys_are_refused(folder):
    flag = key_flag(folder, "ES256")
    other = subfolder(folder, "other")
    key_flag(other, "ES256")
    for wrong, text in ((flag.replace("ES256", "ES384"), "private key for ES384"),
                        (flag.replace(f"{folder}/key.pub", f"{other}/key.pub"), "don't match")):
        expect_in(text, Member(folder, wrong).fails()[1])


def exchange(folder, method, other):
    """Two servers with the same users and keys accept each other's tokens, unless altered. Two of
    ours would differ in their lineage, so one stands for both."""
    flag = key_flag(folder, method)
    with secured(subfolder(folder, "a"), flag) as (_, ours), \
            (secured(subfolder(folder, "b"), flag, program=other()) if other
             else contextlib.nullcontext((None, ours))) as (_, theirs):
        for issuer, verifier in ((ours, theirs), (theirs, ours)):
            token = issuer.login("alice")
            expect(verifier.put("a", token=token).status, OK)
            expect(verifier.put("z", token=token).status, DENIED)
            as_root = f"{issuer.token.rsplit('.', 1)[0]}.{token.rsplit('.', 1)[1]}"
            expect(verifier.put("z", token=as_root).status, BAD_TOKEN)


def register(tap):
    tap.case("jwt: a token from before a restore cannot read",
             a_token_from_before_a_restore_cannot_read)
    tap.long_case("jwt: upstream agrees: a token from before a restore cannot read",
                  a_token_from_before_a_restore_cannot_read, upstream)
    for case in (claims_are_checked, tokens_of_other_revisions_cannot_watch_and_are_audited,
                 a_public_key_only_verifies, keys_are_reloaded, wrong_keys_are_refused):
        tap.case("jwt: " + case.__name__.replace("_", " "), case)
    for method in ("PS384", "ES512", "EdDSA"):
        tap.case(f"jwt: {method} is signed and verified", exchange, method, None)
    for method in METHODS:
        tap.long_case(f"jwt: {method} with upstream", exchange, method, upstream)
