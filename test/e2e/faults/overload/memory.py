"""Large writes under --memory-limit, and its value `auto`."""
import contextlib
import json
import os
import re
import socket
import subprocess
from pathlib import Path

from cluster import Cluster
from h2 import END_STREAM, HEADERS, PREFACE, SETTINGS, ask, call, connect, frame, frames
from harness import Member, Skip, expect, expect_in, until
from kit import KIB, MIB, flood, noise
from raw import KV, Raw, message, op_put, op_range, op_txn
from tls_members import DATA, WINDOW_UPDATE, Http2, TlsMember, curl, identity
from v2_api import Client

LIMIT = "--memory-limit=64MiB"
REFUSED = "etcd_server_memory_refused_total"
OK, EXCEEDED = (0, ""), (8, "etcdserver: memory limit exceeded")


def a_write_that_cannot_fit_is_refused(folder):
    longest = f"--max-request-bytes={30 * MIB}"
    m = Cluster(folder, LIMIT, longest, size=1).start()[0]
    done = m.ctl(longest, "--command-timeout=60s", "--dial-timeout=60s", "put", "large",
                 input="v" * (20 * MIB), check=False)
    expect_in("etcdserver: memory limit exceeded", done.stderr)
    expect(m.metric(REFUSED), 1)
    for _ in range(6):  # together they exceed what may be in flight
        m.insist(longest, "put", "large", input="v" * (4 * MIB))


def kept_values_count(folder):
    m = Cluster(folder, LIMIT, "--unsafe-no-fsync", size=1).start()[0]
    m.ctl("import", "--null", input="".join(f"{n}\0{'v' * MIB}\0" for n in range(20)))
    puts = [op_put(str(n), "", (5, True)) for n in range(20)]
    with Raw(m.endpoint) as raw:
        expect(raw.txn(success=puts).status, EXCEEDED)
        until(lambda: raw.txn(success=puts[:2]).status == OK, "a part of it")


def only_values_that_can_be_written_count(folder):
    m = Cluster(folder, "--memory-limit=128MiB", "--unsafe-no-fsync", size=1).start()[0]
    with Raw(m.endpoint) as raw:
        until(lambda: raw.put("k", "v" * MIB).status == OK, "a put")
        put = op_put("k", "", (5, True))
        with_each = [put]
        for _ in range(6):  # 64 branches, of which one is taken
            with_each = [op_txn(success=with_each, failure=with_each)]
        expect(raw.txn(success=with_each).status, OK)
        expect(raw.txn(success=[put] * 129).status,
               (3, "etcdserver: too many operations in txn request"))


def a_single_put_counts_with_its_kept_value(folder):
    m = Cluster(folder, f"--max-request-bytes={30 * MIB}", "--unsafe-no-fsync", size=1).start()[0]
    m.ctl(f"--max-request-bytes={30 * MIB}", "put", "k", input="v" * (20 * MIB))
    m.stop()
    m.flags += (LIMIT,)
    with Raw(m.start().endpoint) as raw:
        expect(raw.put("k", "", (5, True)).status, EXCEEDED)


def a_json_upload_that_cannot_fit_gets_the_error(folder):
    m = TlsMember(folder, LIMIT, f"--max-request-bytes={30 * MIB}").start()
    body = json.dumps({"key": "YQ==", "value": "A" * (30 * MIB)})
    error = '{"code":8,"message":"etcdserver: memory limit exceeded"}'
    done = curl(identity(), "--http1.1", "-w%{http_code}", "-d@-", f"{m.url}/v3/kv/put", input=body)
    expect(done.stdout, error + "429", done.stderr)

    client = Http2(m.port)
    client.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.begin(1, "/v3/kv/put", "application/json")
    kind, window = None, 65535
    while kind != DATA:
        while window >= 16 * KIB:
            client.send(DATA, b" " * (16 * KIB), 1)
            window -= 16 * KIB
        kind, stream, payload = client.frame()
        window += int.from_bytes(payload, "big") if (kind, stream) == (WINDOW_UPDATE, 1) else 0
    expect(payload.decode(), error)
    client.call(3, KV + "Range", message((1, "a")))
    until(lambda: client.frame()[:2] == (DATA, 3), "a response on the same connection")


def large_requests_are_received_in_turn(folder):
    """The connection has room for 2 MiB, so the third request would fit beside the first."""
    client = Http2(TlsMember(folder, LIMIT).start().port)
    for stream, size in ((1, MIB), (3, MIB * 3 // 2), (5, MIB * 3 // 4)):
        client.begin(stream, KV + "Put", "application/grpc")
        client.send(DATA, b"\0" + size.to_bytes(4, "big"), stream)
    invited = (stream for kind, stream, _ in iter(client.frame, None)
               if kind == WINDOW_UPDATE and stream != 0)
    for stream in (1, 3, 5):
        expect(next(invited), stream)
        client.send(DATA, b"", stream, flags=1)


def tiny_puts_pass_a_flood(folder, size, *shape):
    cluster = Cluster(folder, LIMIT, size=size).start()
    leader = cluster.leader()
    load = flood(leader, KV + "Put", message((1, "junk"), (2, noise(MIB))), "-n512", *shape)
    with Raw(leader.endpoint) as near, Raw(cluster.others(leader)[0].endpoint if size > 1
                                           else leader.endpoint) as far:
        def is_over():
            expect([raw.put("tiny", "1").status for raw in (near, far)], 2 * [(0, "")])
            return "512 done" in load.output()

        until(is_over, "the end of the flood")
    assert leader.metric(REFUSED) > 0
    expect(leader.ctl("get", "junk", "--keys-only").split(), ["junk"])
    leader.insist("put", "large", input="v" * MIB)


def an_import_of_large_values_slows_down(folder):
    m = Cluster(folder, LIMIT, size=1).start()[0]
    value = noise(700000).hex()
    m.ctl("import", "--null", input="".join(f"{n}\0{value}\0" for n in range(60)))
    expect(len(m.ctl("get", "", "--prefix", "--keys-only").split()), 60)


def in_cgroup(folder, limit):
    """Returns a wrapper whose program sees a directory of the test as /sys/fs/cgroup."""
    groups = Path(folder, "groups")
    os.makedirs(groups / "memory", exist_ok=True)
    wrap = ("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /sys/fs/cgroup && exec "$@"',
            str(groups))
    if subprocess.run([*wrap, "true"], capture_output=True, check=False).returncode != 0:
        raise Skip("needs the right to mount")
    resize(folder, limit)
    return wrap


def resize(folder, limit):
    for name in ("memory.max", "memory/memory.limit_in_bytes"):
        Path(folder, "limit").write_text(f"{limit}\n")
        Path(folder, "limit").rename(Path(folder, "groups", name))


def with_a_large_index(folder, *flags):
    """Returns a member without a limit, whose key index takes more than 64 MiB."""
    m = Cluster(folder, "--memory-limit=auto", "--unsafe-no-fsync", *flags, size=1)[0]
    m.wrap = in_cgroup(folder, "max")
    m.start().ctl("import", "--null", "--batch=20",
                  input="".join(f"{n}{'k' * 20000}\0v\0" for n in range(3500)))
    return m


def auto_follows_a_resized_cgroup(folder):
    m = with_a_large_index(folder)
    for given, taken, stage in ((70 * MIB, 64 * MIB, 2), (400 * MIB, 300 * MIB, 0),
                                (70 * MIB, 64 * MIB, 2), ("max", 0, 0)):
        resize(folder, given)
        until(lambda taken=taken, stage=stage: (taken, stage) == (
            m.metric("etcd_server_memory_limit_bytes"), m.metric("etcd_server_memory_shedding")),
            f"a limit of {taken} and stage {stage}", pause_s=0.2)
        done = m.ctl("put", "a", "--command-timeout=60s", input="v" * MIB, check=False)
        expect("memory limit exceeded" in done.stderr, stage > 0, done.stderr)
        expect(done.returncode == 0, stage == 0, done.stderr)


def a_compaction_ends_the_refusals(folder, announced):
    """The keys are deleted at the last revision, whose tombstones a compaction keeps."""
    m = with_a_large_index(folder)
    with Raw(m.endpoint) as raw:
        deleted = raw.delete("\0", "\0").header[3]
        resize(folder, 70 * MIB)
        until(lambda: m.metric("etcd_server_memory_shedding") == 2, "the limit", pause_s=0.2)
        expect(raw.put("a").status, EXCEEDED)
        if announced:
            write = raw.txn([message((3, "compact_rev_key"))], [op_put("compact_rev_key", "1")],
                            [op_range("compact_rev_key")])
        else:
            expect(raw.compact(deleted, True).status, OK)
            write = raw.put("a")
        expect((write.status, raw.put("b").status), (OK, EXCEEDED))
        expect(raw.compact(write.header[3], True).status, OK)
        until(lambda: m.metric("etcd_server_memory_shedding") == 0, "relief", pause_s=0.2)
        expect([raw.put(key).status for key in "cd"], [OK, OK])


def a_large_deletion_needs_no_operator(folder, count, key_bytes, *flags):
    """The index fits the limit, but not together with the pages that LMDB keeps of the deletion."""
    m = Cluster(folder, "--unsafe-no-fsync", "--store-compression=none", *flags, size=1).start()[0]
    m.ctl("import", "--null", input="".join(f"{n:k<{key_bytes}}\0v\0" for n in range(count)))
    m.stop()
    m.flags += (LIMIT,)
    expect(m.start().ctl("del", "", "--prefix"), f"{count}\n")
    until(lambda: "finished defragmenting" in m.log(), "a defragmentation", pause_s=0.2)
    until(lambda: m.metric("etcd_server_memory_shedding") == 0, "relief", pause_s=0.2)
    expect(m.ctl("put", "a", "b"), "OK\n")


def v2_keys_are_deleted_and_expire(folder):
    m = with_a_large_index(folder, "--enable-v2")
    client = Client(m)
    client.put("/dir/a", "1")
    client.put("/b", "1")
    client.put("/live", "1", ttl=1000)
    client.put("/large", "v" * (100 * KIB), ttl=1000)
    # The keys expire one after the other, so that one does after the limit has fallen.
    for ttl in range(1, 180):
        client.put(f"/ttl/{ttl}", "1", ttl=ttl)
    resize(folder, 70 * MIB)
    until(lambda: m.metric("etcd_server_memory_shedding") == 2, "the limit", pause_s=0.2)
    for refused in ("b?value=2", "live?value=2&ttl=999", "new?value=1&ttl=999",
                    "new?refresh=true&prevExist=false&ttl=999", "large?refresh=true&ttl=999"):
        expect_in(EXCEEDED[1], m.http(f"/v2/keys/{refused}", "PUT")[2], refused)
    for renewal in ("live?refresh=true", "live?value=1", "live?value=1&prevValue=1",
                    "dir?dir=true&prevExist=true"):
        expect(m.http(f"/v2/keys/{renewal}&ttl=999", "PUT")[0], 200, renewal)
    for method, path, status in (("GET", "absent", 404), ("DELETE", "b", 200), ("GET", "b", 404),
                                 ("DELETE", "dir?recursive=true", 200), ("GET", "dir/a", 404)):
        expect(m.http(f"/v2/keys/{path}", method)[0], status, f"{method} {path}")
    with Raw(m.endpoint) as raw:
        before = raw.range("a").header[3]
        until(lambda: raw.range("a").header[3] > before, "an expiry", pause_s=0.2)


def waiters_keep_their_places(folder):
    m = with_a_large_index(folder)
    leases = [m.ctl("lease", "grant", "3600").split()[1] for _ in range(4)]
    with contextlib.ExitStack() as stack:
        def begin(path, watchers, *fields):
            """Returns the call's messages, once the member has that many watchers."""
            head = PREFACE + frame(SETTINGS) + call(path, message((1, "l"), *fields))
            received = frames(stack.enter_context(connect(m, head)).makefile("rb"))
            await_watchers(watchers)
            return (data for kind, flags, _, data in received
                    if kind == DATA or (kind == HEADERS and flags & END_STREAM))

        def await_watchers(count):
            until(lambda: m.metric("etcd_debugging_mvcc_watcher_total") == count, "the watchers")

        def expect_key(messages, n):
            expect_in(f"l/{int(leases[n], 16):x}".encode(), next(messages))

        locks = []
        for n, lease in enumerate(leases):
            locks.append(begin("/v3lockpb.Lock/Lock", 2 * n, (2, int(lease, 16))))
            if n == 0:
                expect_key(locks[0], 0)
        observer = begin("/v3electionpb.Election/Observe", 7)
        expect_key(observer, 0)
        resize(folder, 70 * MIB)
        until(lambda: m.metric("etcd_server_memory_shedding") == 2, "the limit", pause_s=0.2)
        m.ctl("lease", "revoke", leases[1])
        await_watchers(5)
        for holder, successor in ((0, 2), (2, 3)):
            m.ctl("lease", "revoke", leases[holder])
            expect_key(locks[successor], successor)
            expect_key(observer, successor)
        expect(m.metric(REFUSED), 0)
        with Raw(m.endpoint) as raw:
            late = raw.call("/v3lockpb.Lock/Lock", message((1, "m"), (2, int(leases[3], 16))))
            expect(late.status[1], EXCEEDED[1])


def auto_takes_a_share_of_the_cgroups_limit(folder):
    for given, taken in ((400 * MIB, 300 * MIB), (70 * MIB, 64 * MIB), ("max", 0)):
        m = Member(folder, "--memory-limit=auto", wrap=in_cgroup(folder, given)).start()
        limit = re.search(r"\netcd_server_memory_limit_bytes (.*)", m.http("/metrics")[2])[1]
        m.stop()
        expect((float(limit), "auto has no effect" in m.log()), (taken, taken == 0))


def nameless_bytes(member):
    total = 0
    for fd in Path(f"/proc/{member.child.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if re.search(r"/snap/(#\d+|\.etcd-temp\.\w+) \(deleted\)$", os.readlink(fd)):
                total += fd.stat().st_size
    return total


def an_unread_list_is_not_copied_beyond_the_cgroups_limit(folder):
    m = Member(folder, wrap=in_cgroup(folder, 8 * MIB)).start()
    m.ctl("import", "--null", input="".join(f"k{n}\0{'v' * MIB}\0" for n in range(8)))
    with ask(m, "KV/Range", message((1, "k"), (2, "l"))) as link, Raw(m.endpoint) as raw:
        next(kind for kind, *_ in frames(link.makefile("rb")) if kind == DATA)
        raw.compact(raw.delete("k", "l").header[3])
        m.ctl("defrag")
        expect(nameless_bytes(m) > 4 * MIB, True, "the rest of the list is in a file")
    until(lambda: nameless_bytes(m) == 0, "the file is closed")


def register(tap):
    tap.case("memory: a write that cannot fit is refused", a_write_that_cannot_fit_is_refused)
    tap.case("memory: values that ignore_value keeps count", kept_values_count)
    tap.case("memory: kept values count only if they can be written",
             only_values_that_can_be_written_count)
    tap.case("memory: kept values count in a single put", a_single_put_counts_with_its_kept_value)
    tap.case("memory: a JSON upload that cannot fit gets the error",
             a_json_upload_that_cannot_fit_gets_the_error)
    tap.case("memory: large requests are received in turn", large_requests_are_received_in_turn)
    tap.case("memory: auto takes a share of the cgroup's limit",
             auto_takes_a_share_of_the_cgroups_limit)
    tap.case("memory: auto follows a resized cgroup", auto_follows_a_resized_cgroup)
    for whose, announced in (("kube-apiserver's", True), ("a second", False)):
        tap.case(f"memory: {whose} compaction ends the refusals", a_compaction_ends_the_refusals,
                 announced)
    tap.case("memory: a large deletion needs no operator", a_large_deletion_needs_no_operator,
             40000, 900, "--auto-defrag-delay=1s")
    tap.long_case("memory: a large deletion needs no operator, with the real times",
                  a_large_deletion_needs_no_operator, 140000, 200)
    tap.case("memory: v2 keys are renewed, deleted and expire at the limit",
             v2_keys_are_deleted_and_expire)
    tap.case("memory: waiters for a lock keep their places", waiters_keep_their_places)
    tap.case("memory: an unread list is not copied beyond the cgroup's limit",
             an_unread_list_is_not_copied_beyond_the_cgroups_limit)
    tap.long_case("memory: an import of large values slows down",
                  an_import_of_large_values_slows_down)
    for name, *how in (("on one connection", 1, "-c1", "-m64"), ("on many", 1, "-c64", "-m2"),
                       ("in a cluster", 3, "-c4", "-m16")):
        tap.long_case(f"memory: tiny puts pass a flood {name}", tiny_puts_pass_a_flood, *how)
