"""--discovery-token and --discovery-endpoints."""
import json
import shutil
import signal
import socket

from cluster import QUICK_ELECTIONS, READY, upstream
from harness import Member, expect, expect_in
from members import Seeker, expect_one_cluster
from pki import Authority, write
from ports import free_port

PREFIX = "/_etcd/registry/t"
WAITING = "waiting for peers from discovery service"
RETRY = "retry connecting to discovery service"


def service(folder, size, *flags, program=None):
    member = Member(folder, *flags, name="service", program=program).start()
    if size is not None:
        member.ctl("put", "--", f"{PREFIX}/_config/size", str(size))
    return member


def seeker(folder, name, at, *flags, program=None):
    return Seeker(folder, name, "--discovery-token=t", f"--discovery-endpoints={at.endpoint}",
                  *flags, program=program)


def three_members(folder, service_program=None, programs=(None, None, None)):
    at = service(folder, 3, program=service_program)
    members = [seeker(folder, f"m{i}", at, program=p).spawn() for i, p in enumerate(programs)]
    expect_one_cluster(members)
    listed = json.loads(members[0].ctl("member", "list", "-w", "json"))["members"]
    expect(at.ctl("get", "--prefix", f"{PREFIX}/members").split(),
           [word for key, m in sorted((f"{PREFIX}/members/{m['ID']:x}", m) for m in listed)
            for word in (key, f"{m['name']}={m['peerURLs'][0]}")])


def full(folder):
    at = service(folder, 1)
    seeker(folder, "first", at).start()
    seeker(folder, "late", at).expect_refusal("discovery: cluster is full")
    expect("late=" in at.ctl("get", "--prefix", PREFIX), False, "it has not registered")


def ports(folder):
    at = service(folder, 2)
    member = seeker(folder, "m", at)
    with socket.create_server(("127.0.0.1", member.port)):
        member.expect_refusal("address already in use")
    expect(at.ctl("get", "--prefix", f"{PREFIX}/members"), "", "it has not registered")
    member.flags += ("--auto-tls",
                     f"--listen-client-urls=http://{member.endpoint},https://{member.endpoint}")
    member.spawn().await_log(WAITING)
    with socket.create_connection(("127.0.0.1", member.port)):
        expect_one_cluster([member, seeker(folder, "other", at).spawn()])


def bad_size(folder):
    at = service(folder, None)
    seeker(folder, "m", at).expect_refusal(
        'size key not found","advice":"check --discovery-token, or run `etcd-ctl put '
        f"{PREFIX}/_config/size")
    for size in ("three", "0", "-1", "65", ""):
        at.ctl("put", "--", f"{PREFIX}/_config/size", size)
        seeker(folder, "m", at).expect_refusal("discovery: size key is bad")


def bad_flags(folder):
    at = service(folder, 1)
    for flags, message in (
            (["--initial-cluster-state=existing"], "should not be set when joining"),
            (["--initial-cluster=m=http://127.0.0.1:1"], "multiple discovery or bootstrap flags"),
            (["--discovery-srv=example.invalid"], "multiple discovery or bootstrap flags"),
            (["--discovery-token="], "both --discovery-token and --discovery-endpoints"),
            ([f"--discovery-endpoints={at.endpoint},"], "must not contain empty endpoints"),
            ([f"--discovery-token={'x' * 600}"], "--discovery-token is too long"),
            ([f"--discovery-cacert={folder}/none"], f"{folder}/none")):
        seeker(folder, "m", at, *flags).expect_refusal(message)


def restart(folder):
    at = service(folder, 1)
    member = seeker(folder, "m", at).start()
    member.ctl("put", "a", "1")
    member.stop()
    at.stop()
    expect(member.start().ctl("get", "a"), "a\n1\n")


def rejoin(folder):
    """With the state that the manual advises once the cluster has formed."""
    at = service(folder, 3)
    members = [seeker(folder, f"m{i}", at, "--auto-rejoin", *QUICK_ELECTIONS) for i in range(3)]
    expect_one_cluster([m.spawn() for m in members])
    wiped = members[-1]
    wiped.kill()
    shutil.rmtree(wiped.data)
    wiped.flags += ("--initial-cluster-state=existing",)
    wiped.spawn().await_log("auto-rejoin: joining the cluster")
    expect_one_cluster(members)


def interruptions(folder):
    at = service(folder, 2)
    at.ctl("put", f"{PREFIX}/members/junk", "not a member")
    first = seeker(folder, "first", at).spawn().await_log(WAITING)
    expect(first.stop(), -signal.SIGTERM)
    first.spawn().await_log(WAITING)
    at.kill()
    first.await_log(RETRY)
    at.start()
    expect_one_cluster([first, seeker(folder, "second", at).spawn()])


def with_auth(folder):
    at = service(folder, 1, "--bcrypt-cost=4")
    for command in ("user add root:secret", "role add root", "user grant-role root root",
                    "user add u --new-user-password=p:q", "user add nobody:p", "role add r",
                    "user grant-role u r",
                    f"role grant-permission r readwrite {PREFIX}/ --prefix", "auth enable"):
        at.ctl(*command.split())
    seeker(folder, "anonymous", at).spawn().await_log("user name is empty").kill()
    seeker(folder, "m", at, "--discovery-user=u:wrong").expect_refusal("authentication failed")
    early = seeker(folder, "early", at, "--discovery-user=nobody:p").spawn()
    early.await_log("permission denied")
    at.ctl("--user=root:secret", "user", "grant-role", "nobody", "r")
    early.await_log("ready to serve").kill()
    at.ctl("--user=root:secret", "del", "--prefix", f"{PREFIX}/members")
    hasty = seeker(folder, "m", at, "--discovery-user=u:p:q", "--discovery-dial-timeout=1ns")
    hasty.spawn().await_log(RETRY).kill()
    for name, flags in (("a", ["--discovery-user=u:p:q"]),
                        ("b", ["--discovery-user=u", "--discovery-password=p:q"])):
        expect("p:q" in seeker(folder, name, at, *flags).start().log(), False, "a logged password")
        at.ctl("--user=root:secret", "del", "--prefix", f"{PREFIX}/members")


def with_tls(folder):
    ca, port = Authority(folder, "ca"), free_port()
    own = ca.issue("own", ["127.0.0.1"])
    at = service(folder, 1)
    at.stop()
    at.flags = (f"--listen-client-urls=https://127.0.0.1:{port},http://{at.endpoint}",
                f"--cert-file={own.cert}", f"--key-file={own.key}", f"--trusted-ca-file={ca.cert}")
    at.start()
    secure = f"--discovery-endpoints=127.0.0.1:{port}"
    identity = (f"--discovery-cert={own.cert}", f"--discovery-key={own.key}")
    for name, flags, outcome in (
            ("a", ["--discovery-insecure-transport=false"], "unknown authority"),
            ("b", [f"--discovery-cacert={ca.cert}"], RETRY),
            ("c", [f"--discovery-cacert={ca.cert}", *identity], READY),
            ("d", ["--discovery-insecure-skip-tls-verify", *identity], READY)):
        seeker(folder, name, at, secure, "--discovery-request-timeout=500ms",
               *flags).spawn().await_log(outcome).kill()
        at.ctl("del", "--prefix", f"{PREFIX}/members")


def request_timeout(folder):
    hasty = seeker(folder, "m", service(folder, 1), "--discovery-request-timeout=1ns")
    expect_in("deadline exceeded", hasty.spawn().await_log(RETRY).log())


def keepalive(folder):
    """A watch on a frozen service ends only because a ping gets no response."""
    at = service(folder, 2)
    eager, *patient = [
        Seeker(folder, token, f"--discovery-token={token}", f"--discovery-endpoints={at.endpoint}",
               *flags)
        for token, flags in (("a", []), ("b", ["--discovery-keepalive-time=1h"]),
                             ("c", ["--discovery-keepalive-timeout=1h"]))]
    for member in (*patient, eager):
        at.ctl("put", f"/_etcd/registry/{member.name}/_config/size", "2")
        member.flags += ("--discovery-request-timeout=1h",) * (member is not eager)
        member.spawn().await_log(WAITING)
    at.child.send_signal(signal.SIGSTOP)
    eager.await_log(RETRY)
    expect([RETRY in member.log() for member in patient], [False, False])


def from_a_file(folder, program=None, short=False):
    at = service(folder, 1)
    member = Seeker(folder, "m", program=program)
    words = member.command()[1:]
    settings = {flag[2:]: value for flag, value in zip(words[::2], words[1::2], strict=True)}
    client = {"endpoints": [at.endpoint], "secure": {"insecure-transport": True}}
    settings["discovery-config"] = {"token": "t", **(client if short else {"client": client})}
    member.flags = ("--config-file", write(f"{folder}/etcd.yaml", json.dumps(settings).encode()))
    expect("unknown key" in member.start().log(), False, member.log())
    expect_in("m=http://", at.ctl("get", "--prefix", PREFIX))


def add(tap):
    tap.case("three members form a cluster through a discovery cluster", three_members)
    tap.case("a full cluster is refused", full)
    tap.case("a missing or bad size key is refused", bad_size)
    tap.case("bad discovery flags are refused", bad_flags)
    tap.case("a restart does not need the discovery cluster", restart)
    tap.case("a wiped member finds its cluster again with --auto-rejoin", rejoin)
    tap.case("discovery survives restarts of the member and of the service", interruptions)
    tap.case("a member holds its ports before it registers", ports)
    tap.case("discovery logs in", with_auth)
    tap.case("discovery uses TLS", with_tls)
    tap.case("a discovery request times out and is retried", request_timeout)
    tap.case("discovery is set in a file", from_a_file)
    tap.case("discovery is set in a file without the level `client`", from_a_file, None, True)
    tap.long_case("pings detect a frozen discovery cluster", keepalive)
    tap.long_case("upstream reads the same file", lambda f: from_a_file(f, upstream()))
    tap.long_case("upstream is the discovery cluster", lambda f: three_members(f, upstream()))
    tap.long_case("upstream is one of the discovered members",
                  lambda f: three_members(f, None, (None, upstream(), None)))
