"""history, of etcd-ctl and etcd-utl."""
import base64
import json
import os
import random

from auth_api import CHEAP, ROOT, Api
from cluster import upstream
from harness import PATIENCE, Member, expect, expect_in, until
from raw import message, one, txn
from tool_runs import member, overwrite, refused, run, segments

KEYS = (b"/a", b"/a/1", b"/a/2", b"/a/\xff", b"/b", b"/c/1")
SELECTIONS = ((b"/a",), (b"/b",), (b"/none",), (b"/a/", "--prefix"), (b"/c/", "--prefix"),
              (b"", "--prefix"))
READ, READWRITE = 0, 2
READER = "--user=reader:reader-secret"
CUT = "compacted at revision {}: up to there, only the last put of each remaining key is left\n"


class Proxy(Member):
    def command(self):
        return [self.program, "grpc-proxy", "start", f"--listen-addr={self.endpoint}",
                f"--data-dir={self.data}", *self.flags]


def proxy_of(folder, server, program):
    os.makedirs(f"{folder}/proxy")
    proxy = Proxy(f"{folder}/proxy", f"--endpoints={server.endpoint}", program=program)
    proxy.spawn()
    until(lambda: "started gRPC proxy" in proxy.log(), "the proxy listens")
    return proxy


def changes(text):
    """Returns the lines, with bytes for keys, and the changes of a revision in key order."""
    lines = [json.loads(line) for line in text.splitlines()]
    revisions = [line["revision"] for line in lines]
    expect(revisions, sorted(revisions), "oldest first")
    for line in lines:
        coded = line.pop("key_b64", None)
        line["key"] = base64.b64decode(coded) if coded else line["key"].encode()
    return sorted(lines, key=lambda line: (line["revision"], line["key"]))


def online(server, key, *flags):
    return run("etcd-ctl", f"--endpoints={server.endpoint}", *PATIENCE, "history", key, *flags)


class Model:
    """Makes random requests, and keeps every change as `history -p -w jsonl` prints it."""

    def __init__(self, api, seed):
        self.api, self.rng = api, random.Random(seed)
        self.revision, self.compacted, self.lease = 1, 0, 0
        self.keys, self.log, self.causes = {}, [], {}

    def commit(self, puts=(), deletions=(), cause=None):
        deletions = [key for key in deletions if key in self.keys]
        self.revision += bool(puts or deletions)
        for key, value, lease in [*puts, *((key, None, 0) for key in deletions)]:
            line = {"revision": self.revision, "type": "DELETE", "key": key,
                    "before": self.revision - 1}
            if key in self.keys:
                line["prev_value"] = self.keys.pop(key)[0]
            if value is None:
                self.causes[self.revision] = cause
            else:
                self.keys[key] = value, lease
                line.update(type="PUT", size=len(value), value=value)
            self.log.append(line | ({"lease": f"{lease:x}"} if lease else {}))

    def put(self):
        key, value = self.rng.choice(KEYS), "v" * self.rng.randrange(9)
        lease = self.rng.choice((0, self.lease))
        expect(self.api.put(key, value, (3, lease)).code, 0)
        self.commit([(key, value, lease)])

    def delete(self):
        key = self.rng.choice(KEYS)
        expect(self.api.delete(key).code, 0)
        self.commit(deletions=[key], cause="key")

    def delete_range(self):
        expect(self.api.delete("/a/", "/a0").code, 0)
        self.commit(deletions=[key for key in KEYS if key.startswith(b"/a/")], cause="range")

    def rename(self):
        old, new = self.rng.sample(KEYS, 2)
        nested = message((4, txn(success=[message((3, message((1, old))))])))
        expect(self.api.txn(success=[message((2, message((1, new), (2, "new")))), nested]).code, 0)
        self.commit([(new, "new", 0)], [old], "key")

    def replace_lease(self):
        if self.lease:
            expect(self.api.lease("Revoke", (1, self.lease)).code, 0)
            self.commit(deletions=[k for k, v in self.keys.items() if v[1] == self.lease],
                        cause="lease")
        self.lease = one(self.api.lease("Grant", (1, 3600)).body, 2)

    def write(self, count):
        steps = (self.put, self.delete, self.delete_range, self.rename, self.replace_lease)
        for step in self.rng.choices(steps, (8, 2, 1, 2, 2), k=count):
            step()

    def compact(self):
        self.compacted = self.rng.randint(max(self.compacted + 1, self.revision - 9), self.revision)
        expect(self.api.compact(self.compacted).code, 0)

    def history(self, key, prefix=None, compacted=None):
        cut = self.compacted if compacted is None else compacted
        mine = [c for c in self.log if (c["key"].startswith(key) if prefix else c["key"] == key)]
        last = {c["key"]: c for c in mine if c["revision"] <= cut}
        left = [{name: c[name] for name in c.keys() - {"before", "prev_value"}}
                for c in last.values() if c["type"] == "PUT"]
        return sorted([*left, *(c for c in mine if c["revision"] > cut)],
                      key=lambda c: (c["revision"], c["key"]))


def compare(model, history):
    for key, *prefix in SELECTIONS:
        done = history(key.decode(), *prefix, "-p", "-w", "jsonl")
        expect(changes(done.stdout), model.history(key, *prefix), f"{key} {prefix}")
        expect(done.stderr, f"note: {CUT.format(model.compacted)}" if model.compacted else "")


def agrees_with_a_model(folder, variable=None, proxy_variable=False):
    server = member(folder, program=variable and upstream(variable))
    front = server
    if proxy_variable is not False:
        front = proxy_of(folder, server, proxy_variable and upstream(proxy_variable))
    with Api(server) as api:
        model = Model(api, seed=1)
        for round_number in range(3):
            model.write(40)
            if round_number > 0:
                model.compact()
                model.write(10 * (round_number - 1))
            compare(model, lambda *words: online(front, *words))
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    compare(model, lambda *words: run("etcd-utl", "history", f"{folder}/backup.db", *words))


def a_reader_gets_the_whole_history(folder, variable=None, proxy_variable=False):
    """The key is gone, so no read of the present shows its changes, and upstream sends them in
    several responses."""
    server = member(folder, "default", CHEAP, "--max-txn-ops=20", "--unsafe-no-fsync",
                    program=variable and upstream(variable))
    count = 600 if variable else 3
    with Api(server) as api:
        api.put("other")
        expect(api.compact(2).code, 0)
        for _ in range(count):
            expect((api.put("/a/1").code, api.delete("/a/1").code), (0, 0))
        for _ in range(100):
            expect(api.put("other").code, 0)
        api.add_user("reader", (READ, "/a/", "/a0"))
        api.enable()
    if proxy_variable is not False:
        server = proxy_of(folder, server, proxy_variable and upstream(proxy_variable))
    for words in (["/a/1"], ["/a/", "--prefix"]):
        lines = changes(online(server, *words, READER, "-w", "jsonl").stdout)
        expect([line["revision"] for line in lines], list(range(3, 3 + 2 * count)))
    refused(1, "permission denied", "etcd-ctl", f"--endpoints={server.endpoint}", *PATIENCE,
            "history", "/", "--prefix", READER)


def prints_lines_and_differences(folder):
    server = member(folder)
    expect(online(server, "k").stderr, "note: no change of this key was found\n")
    expect_in("add --prefix", online(server, "k/").stderr)
    for words in (("put", "k", "a\n"), ("put", "k", "b\n"), ("put", "k", "cc\n"), ("del", "k"),
                  ("put", "k\x1b", "v")):
        server.ctl(*words)
    head = "REVISION  CHANGE     SIZE  BEFORE    KEY\n"
    deletion = "5         delete        -  4         k\n"
    expect(online(server, "k", "--prefix", "-n", "2").stdout,
           f"{head}{deletion}6         put           1  5         k\\x1b\n")
    expect_in("--- /dev/null\n", online(server, "k", "-p").stdout)
    server.ctl("compaction", "3")
    lines = online(server, "k", "-p").stdout.splitlines(keepends=True)
    expect("".join(line for line in lines if line[:3] not in ("---", "+++", "@@ ")),
           f"{head}3         put           2  -         k\n-- {CUT.format(3)}"
           f"4         put           3  3         k\n-b\n+cc\n{deletion}-cc\n")
    expect(online(server, "k", "-n", "1", "-w", "jsonl").stdout,
           '{"revision":5,"type":"DELETE","key":"k","before":4}\n')
    server.ctl("put", "key", "v")
    expect_in("key\n", run("etcd-ctl", "__complete", f"--endpoints={server.endpoint}", *PATIENCE,
                           "history", "k").stdout)
    for status, text, *words in ((128, "one key", "a", "b"), (128, "is empty", ""),
                                 (128, "negative", "k", "-n", "-1"), (4, "jsonl", "k", "-w=table"),
                                 (6, "no change", "none", "--strict-exit")):
        refused(status, text, "etcd-ctl", f"--endpoints={server.endpoint}", *PATIENCE, "history",
                *words)
    server.stop()
    expect(run("etcd-utl", "history", server.data, "k", "-n", "1").stdout,
           f"REVISION  CHANGE     SIZE  BEFORE    USER  CAUSE  KEY\n-- {CUT.format(3)}"
           "5         delete        -  4         -     -      k\n")


def a_replay_adds_users_and_causes(folder):
    server, backups = member(folder, "default", CHEAP), f"{folder}/backups"
    with Api(server) as api:
        model = Model(api, seed=2)
        api.add_user("alice", (READWRITE, "/", "0"))
        api.enable()
        api.token = api.login("alice")
        model.write(20)
        server.ctl("backup", backups, ROOT)
        first = model.revision
        model.write(80)
        api.token = api.login("root")
        model.compact()
        server.ctl("backup", backups, "--accept-shrink", ROOT)
        expiring = one(api.lease("Grant", (1, 3600)).body, 2)
        api.put("x", "", (3, expiring))
        api.lease("Revoke", (1, expiring))
        api.put("x")
        api.txn(success=[message((3, message((1, "x"))))],
                failure=[message((3, message((1, "x"), (2, "y"))))])
    run("etcd-wal", "archive", server.data, f"{folder}/archive")
    wanted = model.history(b"/", prefix=True, compacted=0)
    for line in (line for line in wanted if line["revision"] > first):
        line["user"] = "alice"
        if line["type"] == "DELETE":
            line["cause"] = model.causes[line["revision"]]
    expect({line.get("cause") for line in wanted}, {None, "key", "range", "lease"})

    def history(wal, *words):
        return changes(run("etcd-utl", "history", backups, "--replay", wal, *words, "-w",
                           "jsonl").stdout)

    for wal in (f"{folder}/archive", server.data):
        expect(history(wal, "/", "--prefix", "-p"), wanted)
    expect([(line.get("user"), line.get("cause")) for line in history(server.data, "x")],
           [("root", None), (None, "lease"), ("root", None), ("root", None)],
           "neither root's revocation nor a txn with both kinds of deletion is told apart")
    stranger = member(folder, "stranger")
    refused(1, "no intact backup of the lineage", "etcd-utl", "history", backups, "x", "--replay",
            stranger.data)
    refused(1, "needs a backup", "etcd-utl", "history", server.data, "x", "--replay", server.data)


def a_directory_of_backups_brings_its_archive(folder):
    server, backups = member(folder), f"{folder}/backups"

    def history():
        done = run("etcd-utl", "history", backups, "k", "-w", "jsonl")
        return [(line["revision"], line.get("cause")) for line in changes(done.stdout)], done.stderr

    server.ctl("put", "k", "v")
    server.ctl("backup", backups)
    server.ctl("del", "k")
    server.ctl("put", "other", "commits it")
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    expect(history()[0], [(2, None), (3, "key")])
    server.ctl("put", "k", "v")
    server.ctl("backup", backups)
    lines, messages = history()
    expect(lines, [(2, None), (3, None), (5, None)], "the archive ends before the newest backup")
    expect_in(f"leaving out {backups}/wal: ", messages)
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    refused(1, "before the snapshot\n", "etcd-utl", "history", f"{folder}/backup.db", "k",
            "--replay", f"{backups}/wal")


def a_damaged_wal_is_read_up_to_the_damage(folder):
    server = member(folder)
    server.ctl("put", "k", "saved")
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    for value in ("intact", "commits it", "to be damaged", "later"):
        server.ctl("put", "k", value)
    server.stop()
    path, = segments(server.data)
    with open(path, "rb") as segment:
        overwrite(path, segment.read(1 << 20).index(b"to be damaged"), b"X")
    done = run("etcd-utl", "history", f"{folder}/backup.db", "k", "--replay", server.data, "-w",
               "jsonl")
    expect([line["revision"] for line in changes(done.stdout)], [2, 3, 4])
    expect_in("the changes after revision 4 are missing", done.stderr)


def add(tap):
    for case in (prints_lines_and_differences, agrees_with_a_model, a_replay_adds_users_and_causes,
                 a_directory_of_backups_brings_its_archive, a_damaged_wal_is_read_up_to_the_damage):
        tap.case(f"history: {case.__name__.replace('_', ' ')}", case)
    tap.case("history: a reader gets the whole history through the proxy",
             a_reader_gets_the_whole_history, None, None)
    for name, *programs in (("upstream", "ETCD_PEER"), ("etcd 3.4", "ETCD_34"),
                            ("our proxy before etcd 3.4", "ETCD_34", None),
                            ("upstream's proxy", "ETCD_PEER", "ETCD_PEER")):
        for case in (agrees_with_a_model, a_reader_gets_the_whole_history):
            tap.long_case(f"history: {name}: {case.__name__.replace('_', ' ')}", case, *programs)
