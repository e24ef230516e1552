"""etcd-ctl make-mirror, beyond the recorded transcripts."""
import json
import os
import shutil

from cluster import Cluster, upstream
from disks import copy_tree, revision
from harness import BIN, DEADLINE_S, Member, expect, expect_in, until
from keys import fill
from ports import free_port
from raw import Raw, message, op_put
from tool_runs import Background, member, pairs, put, refused, run, values


class Pair:
    """A source and a destination."""

    def __init__(self, folder, *dest_flags, program=None, source_flags=()):
        program = program and upstream(program)
        self.source = member(folder, "source", *source_flags, program=program)
        self.dest = member(folder, "dest", *dest_flags, program=program)
        self.file = f"{folder}/checkpoint"
        self.checkpoint = f"--checkpoint-file={self.file}"

    def command(self, *flags):
        return ("etcd-ctl", f"--endpoints={self.source.endpoint}", "make-mirror",
                f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s",
                self.dest.endpoint, *flags)

    def once(self, *flags, **options):
        """Returns the number of keys written."""
        return int(run(*self.command("--once", *flags), **options).stdout.split()[-1])

    def saved(self):
        if not os.path.exists(self.file):
            return {}
        with open(self.file) as text:
            return json.load(text)

    def edit_checkpoint(self, **members):
        text = json.dumps({**self.saved(), **members}, indent=2, sort_keys=True)
        with open(self.file, "w") as file:
            file.write(text)

    def wait_for(self, expected):
        until(lambda: values(self.dest) == expected, f"the destination has {expected}")


class Namespace(Member):
    """A proxy that serves the keys of `server` under `prefix`."""

    def __init__(self, folder, server, prefix, *flags, program=None):
        os.makedirs(f"{folder}/{prefix}")
        super().__init__(f"{folder}/{prefix}", f"--endpoints={server.endpoint}",
                         f"--namespace={prefix}", *flags, program=program)
        self.spawn()
        until(lambda: "started gRPC proxy" in self.log(), "the proxy")

    def command(self):
        return [self.program, "grpc-proxy", "start", f"--listen-addr={self.endpoint}",
                f"--data-dir={self.data}", *self.flags]


ROOT_USER, WRITE_ONLY = "--user=root:secret", "--dest-user=writer:secret"


def enable_auth(server, *writable):
    """Adds root, and a user who may only write the keys that `writable` selects."""
    for name in ("root", "writer"):
        server.ctl("user", "add", f"{name}:secret")
        server.ctl("role", "add", name)
        server.ctl("user", "grant-role", name, name)
    server.ctl("role", "grant-permission", "writer", "write", *writable)
    server.ctl("auth", "enable")


def stored(server, *fields):
    """Returns those fields of each key of a server that has auth enabled."""
    return [tuple(pair.get(field) for field in fields)
            for pair in pairs(server.ctl(ROOT_USER, "export"))]


def follows_revision_by_revision(folder):
    """Also across a restart of the source, and within --max-txn-ops."""
    p = Pair(folder, "--max-txn-ops=3")
    put(p.source, "p/first")
    mirror = Background(*p.command("--prefix=p/", "--dest-prefix=q/", "--max-txn-ops=3"))
    p.wait_for({"q/first": "v"})
    p.source.kill()
    p.source.start()
    fill(p.source, {b"p/a": "1", b"p/b": "2", b"other": "3"})
    p.wait_for({"q/first": "v", "q/a": "1", "q/b": "2"})
    expect([pair["mod_revision"] for pair in pairs(p.dest.ctl("export"))], [3, 3, 2])
    fill(p.source, {b"p/%d" % i: "" for i in range(10)})
    p.source.ctl("del", "--prefix", "p/")
    put(p.source, "p/last")
    p.wait_for({"q/last": "v"})
    expect(mirror.stop()[0], -15)


def once_writes_only_what_differs(folder, program=None):
    p = Pair(folder, program=program)
    fill(p.source, {b"p/%d" % i: "x" * (400_000 if i < 5 else 1) for i in range(300)})
    fill(p.dest, {b"p/7": "x", b"p/8": "other", b"p/extra": "1", b"outside": "1"})
    expect(p.once("--prefix=p/"), 299)
    expect(values(p.dest), {**values(p.source), "p/extra": "1", "outside": "1"})
    expect(p.once("--prefix=p/", "--delete-extra", "--max-deletes=1"), 1)
    expect(values(p.dest), {**values(p.source), "outside": "1"})
    expect(p.once("--prefix=p/", "--delete-extra"), 0)


def a_checkpoint_resumes(folder, program=None):
    """Of upstream 3.4's progress notices, only the periodic ones can be trusted."""
    notices = ["--experimental-watch-progress-notify-interval=200ms"] * (program == "ETCD_34")
    p = Pair(folder, program=program, source_flags=notices)
    flags = ("--prefix=p/", p.checkpoint)
    fill(p.source, {b"p/a": "1", b"p/b": "2", b"p/c": "3"})
    mirror = Background(*p.command(*flags))
    p.wait_for(values(p.source))
    quiet = put(p.source, "outside")
    until(lambda: p.saved().get("revision") == quiet, "the checkpoint passes other keys' changes")
    mirror.kill()
    p.source.ctl("compaction", str(quiet))
    p.source.ctl("del", "p/a")
    put(p.source, "p/b", "new")
    last = put(p.source, "outside")
    expect(p.once(*flags), 2)
    expect((values(p.dest), p.saved()["revision"]), ({"p/b": "new", "p/c": "3"}, last))
    expect(p.once(*flags), 0)
    put(p.dest, "p/c", "changed by another client")
    refused(1, "differs from revision", *p.command("--once", *flags))


def a_revision_is_split_only_if_it_is_too_large(folder):
    """A transaction that keeps the values is small, but its events are not."""
    p = Pair(folder)
    fill(p.source, {b"%02d" % i: f"{i:<100000}" for i in range(30)})
    p.once(p.checkpoint)
    with Raw(p.source.endpoint) as raw:
        # Below the limit of a request, above it, and above that of a gRPC message.
        for count, transactions in ((12, 1), (20, 2), (30, 2)):
            touch = [op_put(f"{i:02}", "", (5, True)) for i in range(count)]
            expect(raw.txn([], touch).status, (0, ""))
            expect(p.once(p.checkpoint), count)
            written = pairs(p.dest.ctl("export"))[:count]
            expect(len({kv["mod_revision"] for kv in written}), transactions)


def an_interrupted_copy_sees_later_deletions(folder):
    p = Pair(folder, "--max-request-bytes=100000")
    fill(p.source, {b"a": "1", b"b": "x" * 200_000})
    refused(1, "too large", *p.command(p.checkpoint, "--max-txn-ops=1"))
    expect((values(p.dest), p.saved()["copying"]), ({"a": "1"}, True))
    p.source.ctl("del", "a")
    p.dest.stop()
    p.dest.flags = p.dest.flags[:-1]
    p.dest.start()
    p.once(p.checkpoint)
    expect(values(p.dest), values(p.source))


def delete_extra_recovers_from_a_compaction(folder):
    p = Pair(folder)
    fill(p.source, {b"a": "1", b"b": "2"})
    p.once(p.checkpoint)
    p.source.ctl("del", "a")
    p.source.ctl("compaction", str(put(p.source, "c")))
    compacted = "Error: etcdserver: mvcc: required revision has been compacted"
    expect(refused(1, compacted, *p.command("--rev=2")).stderr, compacted + "\n")
    expect_in("--delete-extra", refused(1, compacted, *p.command(p.checkpoint)).stderr)
    mirror = Background(*p.command(p.checkpoint, "--delete-extra", "--max-deletes=1"))
    p.wait_for({"b": "2", "c": "v"})
    port = p.source.port  # the source changes where the mirror cannot see it
    p.source.stop()
    p.source.port = free_port()
    p.source.start().ctl("del", "b")
    p.source.ctl("compaction", str(put(p.source, "d")))
    p.source.stop()
    p.source.port = port
    p.source.start()
    p.wait_for({"c": "v", "d": "v"})
    expect(mirror.stop()[0], -15)


def delete_extra_keeps_its_own_lock(folder):
    """Also a waiter's key, but not other keys below the lock's name."""
    p = Pair(folder)
    put(p.source, "p/a")
    lease = p.dest.ctl("lease", "grant", "3600").split()[1].lstrip("0")
    put(p.dest, "q/extra")
    script = (f'for key in {lease} extra; do etcd-ctl --endpoints={p.dest.endpoint} put q/lock/$key'
              f' v --lease={lease} --command-timeout={DEADLINE_S}s; done; exec "$@"')
    mirror = p.command("--prefix=p/", "--dest-prefix=q/", "--once", "--delete-extra",
                       "--max-deletes=2")
    done = run("etcd-ctl", f"--endpoints={p.dest.endpoint}", f"--dial-timeout={DEADLINE_S}s",
               "lock", "q/lock", "--ttl=3600", "--", "env", f"PATH={BIN}:{os.environ['PATH']}",
               "sh", "-ec", script, "sh", *mirror)
    expect(done.stdout.split(), ["OK", "OK", "3"])
    expect(values(p.dest), {"q/a": "v", f"q/lock/{lease}": "v"})


def a_restored_source_is_noticed(folder):
    """The mirror fails, or with --delete-extra and a limit copies again."""
    p = Pair(folder)
    put(p.source, "old")
    p.source.stop()
    copy_tree(p.source.data, f"{folder}/backup")
    p.source.start()

    def restore_under(*flags):
        put(p.source, "lost")
        put(p.source, "lost", "again")
        mirror = Background(*p.command(*flags))
        p.wait_for({"old": "v", "lost": "again"})
        put(p.source, "lost", "last")
        p.wait_for({"old": "v", "lost": "last"})
        p.source.kill()
        copy_tree(f"{folder}/backup", p.source.data)
        p.source.start()
        return mirror

    status, errors = restore_under().wait()
    expect(status, 1)
    expect_in("the source went back to 2", errors)
    status, errors = restore_under("--delete-extra").wait()
    expect((status, values(p.dest)), (9, {"old": "v", "lost": "last"}), errors)
    mirror = restore_under("--delete-extra", "--max-deletes=1")
    p.wait_for({"old": "v"})
    put(p.source, "new")
    p.wait_for({"old": "v", "new": "v"})
    expect(mirror.stop()[0], -15)


def a_source_that_lost_its_data_is_not_copied(folder):
    """Neither by the running mirror, nor after a supervisor has restarted it."""
    p = Pair(folder)
    put(p.source, "a")
    command = p.command(p.checkpoint, "--delete-extra")
    mirror = Background(*command)
    p.wait_for({"a": "v"})
    last = put(p.source, "b")
    until(lambda: p.saved().get("revision") == last, "the mirror follows")
    p.source.kill()
    shutil.rmtree(p.source.data)
    p.source.start()
    status, errors = mirror.wait()
    expect(status, 9)
    expect_in("the source has no keys", errors)
    refused(9, "the source has no keys", *command, "--max-deletes=2")
    put(p.source, "a")
    refused(9, "1 of 2 key(s) would be deleted", *command)
    expect(values(p.dest), {"a": "v", "b": "v"})


def delete_extra_checks_its_prefix(folder):
    p = Pair(folder)
    put(p.source, "/app/a")
    put(p.dest, "/apple/own")
    flags = ("--delete-extra", "--max-deletes=100%")
    refused(9, 'key "/apple/own"', *p.command("--prefix=/app", *flags))
    refused(128, "an empty `--prefix`", *p.command("--prefix=", *flags))
    refused(128, "`--dest-prefix`", *p.command("--prefix=/app/", "--dest-prefix=", *flags))
    refused(128, "`--allow-root`", *p.command("--prefix=/app/", "--dest-prefix=/", *flags))
    expect(values(p.dest), {"/apple/own": "v"})
    expect(p.once("--prefix=/", "--allow-root", *flags), 2)


def a_dry_run_writes_nothing(folder):
    """It fails where the mirror would, and skips unknown members of a checkpoint."""
    p = Pair(folder)
    fill(p.source, {b"a": "1", b"b": "2"})
    p.once(p.checkpoint)
    p.edit_checkpoint(source_went_back=True, later={"revision": 99})
    p.source.ctl("del", "a")
    put(p.source, "c")
    before, command = (p.saved(), revision(p.dest)), p.command("--dry-run")
    expect(run(*command).stdout, "+ c\n")
    for flag in (p.checkpoint, "--rev=2"):
        refused(128, "`--dry-run` shows the copy", *command, flag)
    command += (p.checkpoint, "--delete-extra")
    refused(9, "1 of 2 key(s) would be deleted", *command)
    done = run(*command, "--max-deletes=1")
    expect((done.stdout, done.stderr), ("- a\n+ c\n", "1 key(s) would be written and 1 deleted\n"))
    expect((p.saved(), revision(p.dest)), before)


def a_limit_stops_a_running_mirror(folder):
    """It applies to a comparison, and not to the deletions that the mirror follows."""
    p = Pair(folder)
    refused(128, "needs `--delete-extra`", *p.command("--max-deletes=1"))
    refused(128, "a number of keys", *p.command("--delete-extra", "--max-deletes="))
    fill(p.source, {b"a": "v", b"b": "v"})
    mirror = Background(*p.command(p.checkpoint, "--delete-extra", "--max-deletes=0"))
    p.wait_for({"a": "v", "b": "v"})
    p.source.ctl("del", "b")
    until(lambda: p.saved().get("revision") == 3, "the mirror follows")
    saved = p.saved()
    p.source.kill()
    shutil.rmtree(p.source.data)
    put(p.source.start(), "registered")
    expect((mirror.wait()[0], values(p.dest), p.saved()), (9, {"a": "v"}, saved))


def a_revision_may_have_a_key_twice(folder, program):
    p = Pair(folder, program=program)
    fill(p.source, {b"a": "1", b"b": "2"})
    p.once(p.checkpoint)
    run("etcd-ctl", f"--endpoints={p.source.endpoint}", "txn",
        input="\ndel a --from-key\nput a new\n\n\n")
    p.once(p.checkpoint)
    expect(values(p.dest), {"a": "new"})


def once_waits_for_the_events_of_its_backlog(folder, program=None):
    """Upstream 3.4.23 answers a progress request before it sends them."""
    p = Pair(folder, program=program)
    fill(p.source, {b"p/a": "1", b"p/b": "2"})
    p.once("--prefix=p/", p.checkpoint)
    for change in (("put", "p/a", "new"), ("put", "p/c", "3"), ("del", "p/c")):
        p.source.ctl(*change)
        last = put(p.source, "outside")
        start = f"--rev={last - 1}"
        expect(p.once("--prefix=p/", start, "--dest-prefix=q/"), 1)
        expect(p.once("--prefix=p/", p.checkpoint), 1)
    expect(values(p.dest), {"p/a": "new", "p/b": "2", "q/a": "new"})
    p.source.ctl("compaction", str(last), "--physical")
    expect(p.once("--prefix=p/", f"--rev={last}"), 0)
    refused(1, "has been compacted", *p.command("--once", "--prefix=p/", start))


def a_checkpoint_does_not_pass_a_failed_write(folder, program):
    p = Pair(folder, program=program)
    put(p.source, "a")
    p.once(p.checkpoint)
    put(p.source, "b", "x" * 2000)
    refused(1, "larger than max", *p.command(p.checkpoint, "--max-request-bytes=1000"))
    expect(p.saved()["revision"], 2)


def refusals_write_nothing(folder):
    p = Pair(folder)
    put(p.source, "p/a")
    p.once("--prefix=p/", p.checkpoint)
    put(p.source, "p/b")
    refused(1, "other clusters or prefixes", *p.command(p.checkpoint))
    with open(f"{p.file}.lineage", "w") as file:
        file.write("format 2\n")
    refused(1, ".lineage has format 2", *p.command("--prefix=p/", p.checkpoint))
    os.unlink(f"{p.file}.lineage")
    p.edit_checkpoint(format=2)
    refused(1, f"{p.file} has format 2", *p.command("--prefix=p/", p.checkpoint))
    p.edit_checkpoint(format=1, revision=99)
    refused(1, "the source is only at 3", *p.command("--prefix=p/", p.checkpoint))
    p.edit_checkpoint(revision="text")
    refused(1, "is not a checkpoint", *p.command("--prefix=p/", p.checkpoint))
    refused(1, "no such file", *p.command(f"--checkpoint-file={folder}/none/checkpoint"))
    refused(128, "needs the copy", *p.command("--rev=2", "--delete-extra"))
    refused(128, "need `--delete-extra`", *p.command("--keep-leased"))
    for flag in ("--once", f"--checkpoint-file={folder}/future"):
        refused(1, "at most 4", *p.command("--rev=5", flag))
    expect(os.path.exists(f"{folder}/future"), False)
    expect(p.once("--rev=4"), 0)
    expect(values(p.dest), {"p/a": "v"})
    p.dest = p.source
    refused(1, "would delete keys of the source",
            *p.command("--prefix=p/", "--no-dest-prefix", "--delete-extra"))
    expect(values(p.source), {"p/a": "v", "p/b": "v"})


def does_not_read_its_own_writes(folder):
    p = Pair(folder)
    p.dest = p.source
    put(p.source, "p/deleted")
    p.source.ctl("del", "p/deleted")
    for flags in (("--prefix=p/",), ("--rev=2",)):
        refused(1, "would read its own writes", *p.command(*flags))
    last = put(p.source, "p/a")
    for flags in ((), ("--prefix=p/", p.checkpoint), ("--rev=2",)):
        refused(1, "would read its own writes", *p.command(*flags))
    expect(p.source.ctl("lease", "list"), "found 0 leases\n")
    expect([pair["mod_revision"] for pair in pairs(p.source.ctl("export"))], [last])
    refused(1, "would read its own writes", *p.command("--prefix=p/", "--dest-prefix=p/copy/"))
    expect(values(p.source), {"p/a": "v"})


def a_namespace_hides_no_loop(folder):
    """One side is a namespace, so the prefixes do not show that the keys overlap."""
    p = Pair(folder)
    server, namespace = p.source, Namespace(folder, p.source, "a/")
    for key in "123":
        put(server, f"a/{key}")
    p.source, p.dest = namespace, server
    refused(1, "would read its own writes", *p.command("--dest-prefix=a/"))
    p.source, p.dest = server, namespace
    refused(1, "would read its own writes", *p.command())


def namespaces_that_look_alike_are_a_valid_pair(folder):
    p = Pair(folder)
    server = p.source
    with Raw(server.endpoint) as raw:
        raw.txn([], [op_put("a/k", "v"), op_put("b/k", "v")])
    p.source, p.dest = Namespace(folder, server, "a/"), Namespace(folder, server, "b/")
    Background(*p.command())
    for value in "123":
        put(p.source, "k", value)
        p.wait_for({"k": value})


def upstreams_proxies_start_it(folder):
    """They report errors with the code Unknown. With leasing, a deletion counts no key."""
    p = Pair(folder)
    server = p.source
    p.source = Namespace(folder, server, "a/", program=upstream())
    for _ in range(5):
        put(p.dest, "other")  # so the source lacks the destination's revision
    leasing = Namespace(folder, server, "b/", "--experimental-leasing-prefix=owners/",
                        program=upstream())
    for prefix, dest in {"p/": p.dest, "q/": leasing}.items():
        p.dest, p.file = dest, f"{folder}/checkpoint-{prefix[0]}"
        mirror = Background(*p.command(f"--prefix={prefix}", f"--checkpoint-file={p.file}"))
        until(lambda started=mirror: p.saved() or started.child.poll(), "the start")
        expect(mirror.child.poll(), None)
        put(p.source, f"{prefix}k")
        until(lambda key=f"{prefix}k": p.dest.ctl("get", key, "--prefix"), "the copy")
        expect(mirror.stop(), (-15, ""))


def a_write_only_user_does_not_loop(folder, program=None):
    """--rev would replay the old value, and the key that was deleted."""
    p = Pair(folder, program=program)
    p.dest = p.source
    put(p.source, "p/a", "old")
    put(p.source, "q/deleted")
    p.source.ctl("del", "q/deleted")
    lease = p.source.ctl("lease", "grant", "3600").split()[1]
    p.source.ctl("put", "p/a", "new", f"--lease={lease}")
    enable_auth(p.source, "p/", "r")
    before = stored(p.source, "key", "value", "lease")
    for flags in (("--prefix=p/",), ("--prefix=p/", "--rev=2"), ("--prefix=q/", "--rev=2"),
                  ("--prefix=p/", "--dest-prefix=p/copy/")):
        refused(1, "would read its own writes", *p.command(ROOT_USER, WRITE_ONLY, *flags))
        expect(stored(p.source, "key", "value", "lease"), before)
    refused(1, "cannot learn whether", *p.command(ROOT_USER, WRITE_ONLY, "--prefix=other/"))


def a_write_only_user_mirrors_between_namespaces(folder):
    """The destination is empty for the first run only."""
    p = Pair(folder)
    server = p.source
    p.source, p.dest = Namespace(folder, server, "a/"), Namespace(folder, server, "b/")
    enable_auth(server, "b/", "--prefix")
    keys = {}

    def change(key, value):
        server.ctl(ROOT_USER, "put", f"a/{key}", value)
        keys.update({f"a/{key}": value, f"b/{key}": value})

    for key in (None, "2", "1"):
        if key:
            change(key, "while stopped")
        until(lambda: "mvcc_watcher_total 0\n" in server.http("/metrics")[2], "no watch")
        mirror = Background(*p.command(ROOT_USER, WRITE_ONLY))
        until(lambda: "mvcc_watcher_total 1\n" in server.http("/metrics")[2], "the watch")
        change(key or "2", "while running")
        until(lambda: dict(stored(server, "key", "value")) == keys, f"the keys are {keys}")
        expect(mirror.stop(), (-15, ""))


def a_write_only_user_mirrors_to_another_cluster(folder, program=None):
    """The destination gets no write but those of the copy."""
    p = Pair(folder, program=program)
    for side in (p.source, p.dest):
        put(side, "p/a", side.name)
    enable_auth(p.dest, "p/", "--prefix")
    mirrors_without_a_probe(p)


def a_write_only_user_mirrors_to_a_twin(folder):
    p = twins(folder, "p/a")
    enable_auth(p.dest, "p/", "--prefix")
    mirrors_without_a_probe(p)


def mirrors_without_a_probe(p):
    put(p.source, "p/b")
    Background(*p.command("--prefix=p/", WRITE_ONLY))
    until(lambda: len(stored(p.dest)) == 2, "the copy")
    expect(stored(p.dest, "key", "mod_revision"), [("p/a", 3), ("p/b", 4)])


def twins(folder, key):
    """Returns a pair with the same ID, key and revisions."""
    p = Pair(folder)
    put(p.source, key)
    for side in (p.source, p.dest):
        side.stop()
    copy_tree(p.source.data, p.dest.data)
    for side in (p.source, p.dest):
        side.start()
    return p


def a_full_twin_still_gets_deletions(folder):
    """The deletion has the revision of the mirror's put, and the check of that needs a lease."""
    p = twins(folder, "p/a")
    put(p.dest, "other")
    Background(*p.command("--prefix=p/", "--dest-prefix=q/", "--rev=3"))
    put(p.source, "p/b")
    until(lambda: "q/b" in values(p.dest), "the copy")
    with Raw(p.dest.endpoint) as raw:
        member_id = raw.range("other").header[2]
        alarm = message((1, 1), (2, member_id), (3, 1))  # activates NOSPACE
        expect(raw.call("/etcdserverpb.Maintenance/Alarm", alarm).code, 0)
    p.source.ctl("del", "p/b")
    until(lambda: "q/b" not in values(p.dest), "the deletion")


def a_twin_of_the_source_is_another_cluster(folder):
    p = twins(folder, "a")
    Background(*p.command())
    until(lambda: revision(p.dest) > 2, "the copy")
    put(p.source, "b")
    p.wait_for({"a": "v", "b": "v"})


def a_restored_destination_is_copied_again(folder):
    """The first restore keeps the cluster ID, and the second changes it."""
    p = Pair(folder)
    put(p.source, "old")
    p.once(p.checkpoint)
    p.dest.ctl("backup", f"{folder}/backups")  # which waits until the cluster has a lineage

    def restore(*flags):
        url = f"http://127.0.0.1:{p.dest.peer_port}"
        p.dest.kill()
        shutil.rmtree(p.dest.data)
        run("etcd-utl", "snapshot", "restore", f"{folder}/backups", f"--data-dir={p.dest.data}",
            f"--name={p.dest.name}", f"--initial-cluster={p.dest.name}={url}",
            f"--initial-advertise-peer-urls={url}", *flags)
        p.dest.start()

    put(p.source, "lost")
    p.once(p.checkpoint)
    restore("--initial-cluster-token=etcd-cluster")
    mirror = Background(*p.command(p.checkpoint))
    p.wait_for({"old": "v", "lost": "v"})
    last = put(p.source, "lost again")
    until(lambda: p.saved()["revision"] == last, "the checkpoint")
    old_id = p.saved()["dest_cluster_id"]
    restore()
    p.wait_for(values(p.source))
    until(lambda: p.saved()["dest_cluster_id"] != old_id, "the checkpoint has the new ID")
    mirror.stop()
    p.once(p.checkpoint)


def a_member_that_missed_a_restore_causes_no_copy(folder):
    source, dest = member(folder, "source"), Cluster(folder).start()
    dest[0].ctl("backup", f"{folder}/backups")
    initial = ",".join(f"{m.name}={m.peer_url}" for m in dest.members)
    for m in dest.members:
        m.kill()
    for m in dest[:2]:
        shutil.rmtree(m.data)
        run("etcd-utl", "snapshot", "restore", f"{folder}/backups", f"--data-dir={m.data}",
            f"--name={m.name}", f"--initial-cluster={initial}",
            f"--initial-advertise-peer-urls={m.peer_url}")
        m.spawn()
    dest[0].insist("backup", f"{folder}/later")  # which waits for the new lineage
    dest[2].spawn()
    until(lambda: '"verdict"' in dest[2].log(), "the verdict")
    put(source, "a")
    calls = 'grpc_server_started_total{grpc_method="Status"'
    before = dest[2].metric(calls)
    mirror = Background("etcd-ctl", f"--endpoints={source.endpoint}", "make-mirror",
                        ",".join(m.endpoint for m in dest.members))
    until(lambda: dest[2].metric(calls) >= before + 2, "two checks at the outdated member")
    expect("was restored" in mirror.stop()[1], False)


def logs_in_at_the_destination(folder):
    p = Pair(folder)
    put(p.source, "a")
    p.dest.ctl("user", "add", "root:secret")
    p.dest.ctl("user", "grant-role", "root", "root")
    p.dest.ctl("auth", "enable")
    refused(1, "user name is empty", *p.command())
    refused(2, "authentication failed", *p.command("--dest-user=root:wrong"))
    expect(p.once("--dest-user=root:secret"), 1)
    expect(p.once("--dest-user=root", "--dest-password=secret"), 0)
    expect(p.once("--dest-user=root", input="secret\n"), 0)


def add(tap):
    for case in (follows_revision_by_revision, once_writes_only_what_differs, a_checkpoint_resumes,
                 an_interrupted_copy_sees_later_deletions, delete_extra_recovers_from_a_compaction,
                 a_restored_source_is_noticed, refusals_write_nothing, logs_in_at_the_destination,
                 a_revision_is_split_only_if_it_is_too_large, a_limit_stops_a_running_mirror,
                 a_source_that_lost_its_data_is_not_copied, delete_extra_keeps_its_own_lock,
                 once_waits_for_the_events_of_its_backlog, does_not_read_its_own_writes,
                 a_twin_of_the_source_is_another_cluster, a_restored_destination_is_copied_again,
                 a_full_twin_still_gets_deletions, delete_extra_checks_its_prefix,
                 a_dry_run_writes_nothing,
                 a_namespace_hides_no_loop, namespaces_that_look_alike_are_a_valid_pair,
                 a_write_only_user_does_not_loop, a_write_only_user_mirrors_between_namespaces,
                 a_write_only_user_mirrors_to_another_cluster, a_write_only_user_mirrors_to_a_twin):
        tap.case("mirror: " + case.__name__.replace("_", " "), case)
    tap.long_case("mirror: it starts behind upstream's proxies", upstreams_proxies_start_it)
    tap.long_case("mirror: a member that missed a restore causes no copy",
                  a_member_that_missed_a_restore_causes_no_copy)
    for case in (once_writes_only_what_differs, a_checkpoint_resumes,
                 a_revision_may_have_a_key_twice, a_write_only_user_does_not_loop,
                 a_write_only_user_mirrors_to_another_cluster):
        tap.long_case(f"mirror: upstream: {case.__name__.replace('_', ' ')}", case, "ETCD_PEER")
    for case in (once_waits_for_the_events_of_its_backlog, a_checkpoint_resumes,
                 a_checkpoint_does_not_pass_a_failed_write):
        tap.long_case(f"mirror: upstream 3.4: {case.__name__.replace('_', ' ')}", case, "ETCD_34")
