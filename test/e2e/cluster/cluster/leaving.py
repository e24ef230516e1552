"""A member that has stepped aside sends its clients away, while the others have a leader."""
import contextlib
import http.client
import itertools
import json
import os
import struct
from types import SimpleNamespace

import h2
from auth_api import CHEAP
from bad_disk import fault, with_shim
from cluster import QUICK_ELECTIONS, Cluster, upstream
from condition import ASIDE, MEGABYTE, SENT_AWAY, reasons
from disks import fill, fill_under, volume
from divergence import cluster_with_a_backup, restore_without_the_third
from empty import grown, wipe
from harness import Member, expect, expect_in, until
from isolation import GO, RETRY, RST_STREAM
from ports import free_port
from process import gateway
from raw import KV, Raw, fields, message, op_put, txn
from reformat import change_unnoticed
from sizes import size

REFUSED_STREAM = 7
# A busy machine must not make the others seem to have no leader.
STEADY = ("--heartbeat-interval=30", "--election-timeout=3000")
STREAMS = ("POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n",
           "GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
           "Sec-WebSocket-Key: a\r\nSec-WebSocket-Version: 13\r\n\r\n")


def closes(member, method, path):
    """Returns whether the member closes an HTTP/1 connection in place of a response."""
    with contextlib.closing(http.client.HTTPConnection(member.endpoint)) as connection:
        body = b'{"key":"YQ==","serializable":true}' if "range" in path else b'{"key":"YQ=="}'
        connection.request(method, path, body if method == "POST" else None)
        try:
            connection.getresponse().read()
        except http.client.RemoteDisconnected:
            return True
    return False


def await_sending_away(member):
    until(lambda: closes(member, "POST", "/v3/kv/put"), f"{member} sends its clients away")


# --- the reasons, each for good; they yield once the first member has stepped aside ---


@contextlib.contextmanager
def files_gone(cluster, before=lambda: None):
    cluster.start().make_leader(cluster[1])
    before()
    own = f"{cluster[0].data}/member"
    os.rename(own, f"{cluster.folder}/away")
    until(lambda: "files_gone" in cluster[0].log(), "it steps aside")
    yield
    os.rename(f"{cluster.folder}/away", own)


def outrun_its_wal(cluster):
    """The first member catches up by a snapshot, so its WAL can no longer rebuild its store."""
    for member in cluster.members:
        member.flags += ("--snapshot-count=2", "--snapshot-catchup-entries=1")
    behind = cluster.start()[0]

    def has_received_one():
        behind.stop()
        for _ in range(5):
            cluster[1].insist("put", "ahead", "1")
        behind.start().insist("get", "ahead")
        return "receiving database snapshot" in behind.log()
    until(has_received_one, f"{behind} receives a snapshot")


def restart_with_a_flipped_bit(cluster, unnoticed=False):
    odd, part = cluster[0], os.urandom(8).hex().encode()
    cluster.start().make_leader(cluster[1])
    odd.insist("put", "a", part.decode())
    odd.stop()
    if unnoticed:
        change_unnoticed(odd.data, part, b"x" + part[1:])
        return
    with open(f"{odd.data}/member/snap/db", "r+b") as store:
        content = store.read().replace(part, b"x" + part[1:])
        store.seek(0)
        store.write(content)


@contextlib.contextmanager
def diverged(cluster):
    restart_with_a_flipped_bit(cluster, unnoticed=True)
    cluster[0].spawn()
    until(lambda: "diverged" in reasons(cluster[0]), "it steps aside")
    yield


@contextlib.contextmanager
def store_damaged(cluster):
    """Its disk has no space for the repair."""
    outrun_its_wal(cluster)
    restart_with_a_flipped_bit(cluster)
    with fault("full", with_shim(cluster[0])):
        cluster[0].spawn()
        until(lambda: "store_damaged" in reasons(cluster[0]), "it steps aside")
        yield


@contextlib.contextmanager
def disk_full(cluster, before=lambda: None, *flags):
    with volume(cluster.folder, "tmpfs", 200) as path:
        cluster[0].data = path + "/data"
        cluster.start().make_leader(cluster[1])
        before()
        fill_under(cluster[0], path)

        def has_fallen_behind():
            cluster[1].insist(*flags, "put", "k", input=MEGABYTE)
            fill(path)
            return "the reserve is spent" in cluster[0].log()
        until(has_fallen_behind, "it steps aside")
        yield


REASONS = (files_gone, diverged, store_damaged, disk_full)


def steady_cluster(folder, *flags):
    cluster = Cluster(folder, CHEAP, *STEADY, *flags)
    cluster[2].flags += QUICK_ELECTIONS  # for the first election; it then hands over
    return cluster


# --- on the wire ---


def exchange(member, requests):
    """Sends the frames. Returns the GOAWAYs as (last stream, debug data), and the streams that were
    answered and refused, once the member has closed the connection."""
    goaways, answered, refused = [], set(), set()
    with h2.connect(member, h2.PREFACE + h2.frame(h2.SETTINGS) + requests) as link:
        for kind, flags, stream, payload in h2.frames(link.makefile("rb")):
            if kind == h2.GOAWAY:
                goaways.append((struct.unpack(">I", payload[:4])[0], payload[8:].decode()))
            elif kind == h2.HEADERS and flags & h2.END_STREAM:
                answered.add(stream)
            elif kind == RST_STREAM and payload == struct.pack(">I", REFUSED_STREAM):
                refused.add(stream)
    return goaways, answered, refused


def every_front_sends_away(folder):
    cluster = steady_cluster(folder, "--enable-v2")
    aside = cluster[0]
    lease = cluster.start()[1].insist("lease", "grant", "600").split()[1]
    with files_gone(cluster):
        await_sending_away(aside)
        calls = (("/etcdserverpb.Maintenance/Status", b""), (KV + "Put", message((1, "a"))),
                 (KV + "Put", message((1, "b"))))
        frames = b"".join(h2.call(*call, 1 + 2 * i) for i, call in enumerate(calls))
        reason = f"{ASIDE[1]} (its files were deleted, moved or replaced)"
        expect(exchange(aside, frames), ([(1, reason)], {1}, set()))
        with Raw(aside.endpoint) as raw:
            expect(raw.put("a", **GO).status, RETRY)
            raw.child.stdin.write("wait\n")
            raw.child.stdin.flush()
            expect(raw.child.stdout.readline(), "closed\n")
        for request in ("POST /v3/kv/put", "POST /v3/watch", "POST /v3/lock/lock", "PUT /v2/keys/a",
                        "POST /v3/kv/range", "GET /v2/keys/a", "GET /v2/keys/a?wait=true"):
            expect(closes(aside, *request.split()), True, request)
        for head in STREAMS:
            with h2.connect(aside, head.encode()) as link:
                expect(link.recv(100), b"", head)
        for request in ("GET /readyz", "GET /metrics", "POST /v3/maintenance/status"):
            expect(closes(aside, *request.split()), False, request)
        expect_in("TTL(600)", aside.ctl("lease", "keep-alive", "--once", lease))

        balancer = gateway(folder, f"--endpoints={cluster.endpoints}")
        for _ in range(3):
            expect(balancer.ctl("put", "once", "v"), "OK\n")
        expect(json.loads(cluster[1].insist("get", "once", "-w", "json"))["kvs"][0]["version"], 3)
        done = aside.ctl("--command-timeout=60s", "put", "a", "v", check=False)
        expect_in(ASIDE[1], done.stderr, "at its only endpoint")
        brief = ("--command-timeout=900ms", "put", "a", "v")
        until(lambda: ASIDE[1] in aside.ctl(*brief, check=False).stderr, "with time for one try")


def frozen_data_decides_no_answer(folder):
    """The store is within the quota's reserve, and the calls begin while the member serves."""
    cluster = steady_cluster(folder, "--quota-backend-bytes=1000000", "--quota-reserve=50")
    aside, lease = cluster[0], "/etcdserverpb.Lease/Lease"
    with Raw(cluster.start()[1].endpoint) as raw:
        until(lambda: raw.put(os.urandom(8), os.urandom(8000)).code != 0 and
              aside.metric("etcd_server_quota_reserve_stage") > 0, "the reserve")
    calls = ((KV + "Txn", txn(success=[op_put("new", "v" * 16200)])),
             (KV + "Txn", txn(success=[op_put("a", "v", (6, True))])),
             (lease + "Leases", b""), (lease + "TimeToLive", message((1, 7), (2, True))),
             ("/etcdserverpb.Watch/Watch", message((1, message((1, "a"))))))
    with contextlib.ExitStack() as stack:
        begun = []
        for path, request in calls:
            head = h2.PREFACE + h2.frame(h2.SETTINGS) + h2.call(path, b"")[:-14]
            link = stack.enter_context(h2.connect(aside, head + h2.frame(h2.PING, 0, 0, bytes(8))))
            frames = h2.frames(link.makefile("rb"))
            next(kind for kind, *_ in frames if kind == h2.PING)
            begun.append((path, request, link, frames))
        with files_gone(cluster):
            await_sending_away(aside)
            for path, request, link, frames in begun:
                link.sendall(h2.frame(h2.DATA, h2.END_STREAM, 1,
                                      struct.pack(">BI", 0, len(request)) + request))
                answers = (data for kind, _, _, data in frames if kind in (h2.HEADERS, h2.GOAWAY))
                expect_in(bytes(8) + ASIDE[1].encode(), next(answers), f"a GOAWAY for {path}")


def old_data_and_old_users_serve_nobody(folder, reason, mixed=False):
    """A user is deleted after the member has stopped applying, and still has a token there."""
    cluster = steady_cluster(folder)
    aside, other, root = cluster[0], cluster[1], "--user=root:r"
    for member in cluster.others(aside) if mixed else ():
        member.program = upstream()
    user = SimpleNamespace()

    def log_in():
        for command in ("put a old", "user add root:r", "user grant-role root root", "user add u:p",
                        "user grant-role u root", "lease grant 3600", "auth enable"):
            printed = other.insist(*command.split())
            if command.startswith("lease"):
                user.renewal = message((1, int(printed.split()[1], 16)))
        with Raw(aside.endpoint) as raw:
            login = raw.call("/etcdserverpb.Auth/Authenticate", message((1, "u"), (2, "p")))
        user.token = dict(fields(login.messages[0]))[2].decode()

    def status_of(method, request):
        with Raw(aside.endpoint) as raw:
            return raw.call(f"/etcdserverpb.{method}", request, token=user.token).status

    with files_gone(cluster, log_in) if reason is files_gone else disk_full(cluster, log_in, root):
        await_sending_away(aside)
        other.insist(root, "user", "delete", "u")
        read = message((1, "a"), (7, True))
        for call in (("KV/Range", read), ("Lease/LeaseKeepAlive", user.renewal)):
            until(lambda call=call: status_of(*call) == SENT_AWAY, f"{call[0]} is sent away")
        expect(aside.http("/readyz/serializable_read")[0], 503)
        backup = status_of("Maintenance/Snapshot", b"")
        expect(backup, (0, "") if reason is files_gone else SENT_AWAY)
        for member in cluster.others(aside):
            member.kill()
        until(lambda: status_of("KV/Range", read) == (0, ""), "the last copy is readable")


def renewals_that_reach_no_leader_are_sent_away(folder):
    """With a wrong URL of the leader, raft still works, but no renewal can be forwarded."""
    cluster = steady_cluster(folder)
    aside, leader = cluster[0], cluster[1]
    cluster.start().make_leader(leader)
    aside.insist("member", "update", leader.hex_id, f"--peer-urls=http://127.0.0.1:{free_port()}")
    with files_gone(cluster):
        await_sending_away(aside)
        with h2.ask(aside, "Lease/LeaseKeepAlive", message((1, 7)), ends=False) as link:
            expect_in(h2.GOAWAY, (kind for kind, *_ in h2.frames(link.makefile("rb"))))
        expect(closes(aside, "POST", "/v3/lease/keepalive"), True)


def a_sole_member_shows_the_keys_of_a_lease(folder):
    m = Cluster(folder, size=1).start()[0]
    lease = m.ctl("lease", "grant", "3600").split()[1]
    m.ctl("put", "--lease", lease, "held", "1")
    os.rename(f"{m.data}/member", f"{folder}/away")
    until(lambda: "files_gone" in m.log(), "it steps aside")
    with Raw(m.endpoint) as raw:
        until(lambda: raw.put("a").status == ASIDE, "a refused write")
    expect_in("[held]", m.ctl("lease", "timetolive", "--keys", lease))
    os.rename(f"{folder}/away", f"{m.data}/member")


def the_status_goes_on_after_an_unanswered_login(folder):
    m = Cluster(folder, CHEAP, size=1).start()[0]
    for command in ("user add root:r", "user grant-role root root", "auth enable"):
        m.ctl(*command.split())
    down = f"127.0.0.1:{free_port()}"
    first = SimpleNamespace(endpoint=f"{down},{m.endpoint}")

    def shows_the_other():
        done = Member.ctl(first, "--user=root:r", "--dial-timeout=1s", "endpoint", "status",
                          check=False)
        expect(done.returncode, 2)
        expect_in(f"Failed to get the status of endpoint {down} (context deadline", done.stderr)
        expect(done.stderr.splitlines()[-1], "Error: context deadline exceeded")
        return done.stdout.startswith(m.endpoint)
    until(shows_the_other, "a login within the second")
    done = m.ctl("--user=root:wrong", "--dial-timeout=60s", "endpoint", "status", check=False)
    expect((done.returncode, "Failed to get" in done.stderr), (2, False))


def nobody_is_sent_to_members_without_a_leader(folder):
    cluster = steady_cluster(folder)
    aside = cluster[0]
    with files_gone(cluster):
        await_sending_away(aside)
        for member in cluster.others(aside):
            member.kill()
        until(lambda: not closes(aside, "POST", "/v3/kv/put"), "the others have no leader")
        with Raw(aside.endpoint) as raw:
            expect([raw.put("a").status, raw.put("a").status], [ASIDE, ASIDE])


def put_until_sent_away(member, keys):
    """Keeps puts in flight on one connection; each second one's message overtakes the one before.
    Returns the keys that were declared unprocessed."""
    sent, last, refused = {}, None, set()
    with h2.connect(member, h2.PREFACE + h2.frame(h2.SETTINGS)) as link:
        def send_pair():
            streams = (2 * len(sent) + 1, 2 * len(sent) + 3)
            sent.update((stream, next(keys)) for stream in streams)
            heads, bodies = [], []
            for stream in streams:
                body = message((2, message((2, message((1, sent[stream]))))))
                whole = h2.call(KV + "Txn", body, stream)
                heads.append(whole[:-len(body) - 14])
                bodies.append(whole[-len(body) - 14:])
            link.sendall(b"".join(heads + bodies[::-1]))
        for _ in range(8):
            send_pair()
        yield
        for kind, flags, stream, payload in h2.frames(link.makefile("rb")):
            if kind == h2.GOAWAY:
                last = struct.unpack(">I", payload[:4])[0]
            elif kind == RST_STREAM and payload == struct.pack(">I", REFUSED_STREAM):
                refused.add(stream)
            elif kind == h2.HEADERS and flags & h2.END_STREAM and stream % 4 == 1 and last is None:
                link.sendall(h2.frame(h2.WINDOW_UPDATE, 0, 0, struct.pack(">I", 1000)))
                send_pair()
    yield [key for stream, key in sent.items() if stream > last or stream in refused]


def no_write_is_applied_twice(folder, rounds):
    cluster = steady_cluster(folder, "--unsafe-no-fsync").start()
    aside, leader, repeated = cluster[0], cluster[1], 0
    keys = (f"n/{n}" for n in itertools.count())
    cluster.make_leader(leader)
    for _ in range(rounds):
        until(lambda: aside.http("/readyz")[0] == 200, "it serves")
        writer = put_until_sent_away(aside, keys)
        next(writer)
        os.rename(f"{aside.data}/member", f"{folder}/away")
        unprocessed = next(writer)
        os.rename(f"{folder}/away", f"{aside.data}/member")
        for key in unprocessed:
            leader.ctl("put", key, "again")
        repeated += len(unprocessed)
    found = json.loads(leader.insist("get", "n/", "--prefix", "-w", "json"))["kvs"]
    print(f"# {len(found)} keys, of which {repeated} were sent again")
    expect(({kv["version"] for kv in found}, repeated >= rounds), ({1}, True))


def a_member_of_another_lineage(folder, first_wiped):
    """It hears no leader, but the others' reports, or their leader's call."""
    if first_wiped:
        _, odd = grown(folder, *QUICK_ELECTIONS)
        wipe(odd)
        odd.spawn()
        until(lambda: "diverged" in reasons(odd), "it steps aside")
    else:
        cluster, path = cluster_with_a_backup(folder)
        restore_without_the_third(cluster, path)
        odd = cluster[2]
    await_sending_away(odd)


def register(tap):
    tap.case("leaving: every front sends its clients away", every_front_sends_away)
    tap.case("leaving: frozen data decides no answer", frozen_data_decides_no_answer)
    old = "leaving: old data and old users serve nobody"
    tap.case(f"{old}, without files", old_data_and_old_users_serve_nobody, files_gone)
    tap.long_case(f"{old}, on a full disk", old_data_and_old_users_serve_nobody, disk_full)
    tap.long_case(f"{old}, among upstream", old_data_and_old_users_serve_nobody, disk_full, True)
    tap.long_case("leaving: renewals that reach no leader are sent away",
                  renewals_that_reach_no_leader_are_sent_away)
    tap.case("leaving: a sole member shows the keys of a lease",
             a_sole_member_shows_the_keys_of_a_lease)
    tap.case("leaving: the status goes on after an unanswered login",
             the_status_goes_on_after_an_unanswered_login)
    tap.case("leaving: no write is applied twice", no_write_is_applied_twice,
             size(gate=2, release=6, search=32))
    tap.long_case("leaving: nobody is sent to members without a leader",
                  nobody_is_sent_to_members_without_a_leader)
    tap.long_case("leaving: a member from before a restore", a_member_of_another_lineage, False)
    tap.long_case("leaving: a wiped first member", a_member_of_another_lineage, True)
