"""du and diff, of etcd-ctl and etcd-utl."""
import base64
import collections
import json
import os
import random
import shutil
import subprocess
import tempfile

from cluster import upstream
from harness import BIN, DEADLINE_S, expect, expect_in
from sanitizers import inherited
from tool_runs import member, put, refused, run


def fill(server, pairs):
    """Up to 128 pairs make one revision: unlike a pipe, a file never makes import wait."""
    with tempfile.TemporaryFile("w+") as lines:
        for key, value in pairs.items():
            record = {"key_b64": base64.b64encode(key).decode(), "value": value}
            print(json.dumps(record), file=lines)
        lines.seek(0)
        run("etcd-ctl", f"--endpoints={server.endpoint}", f"--command-timeout={DEADLINE_S}s",
            "import", "--batch=128", stdin=lines)


def snapshot(server, path):
    server.ctl("snapshot", "save", path)
    return path


def rows(text):
    return [json.loads(line) for line in text.splitlines()]


def prefix_of(row):
    return row["prefix"].encode() if "prefix" in row else base64.b64decode(row["prefix_b64"])


def du_prints_sizes(folder):
    server = member(folder)
    fill(server, {b"/a/x/1": "12345", b"/a/y": "1", b"/b/1": "x" * 100, b"/top": "", b"c:1": "22"})
    expect(server.ctl("du"), "129\t5\ttotal\n104\t1\t/b/\n16\t2\t/a/\n")
    expect(server.ctl("du", "/a/"), "16\t2\t/a/\n11\t1\t/a/x/\n")
    expect(server.ctl("du", "--separator=:", "-0"), "129\t5\t\0" "5\t1\tc:\0")
    expect(server.ctl("du", "--depth=0", "/none"), "0\t0\t/none\n")
    put(server, "/a/y", "22")
    server.ctl("del", "/b/1")
    server.ctl("put", "/top", "")
    expect(server.ctl("du", "--depth=0", "--rev=2"), "129\t5\ttotal\n")
    path = snapshot(server, f"{folder}/backup.db")
    expect(run("etcd-utl", "du", path).stdout,
           "26\t4\t117\t4\ttotal\n17\t2\t5\t1\t/a/\n0\t0\t108\t2\t/b/\n")
    expect_in("108 B", run("etcd-utl", "du", "-w", "table", path).stdout)
    expect_in("17 B", server.ctl("du", "-w", "table"))
    for status, text, flag in ((128, "--depth must", "--depth=65"), (4, "only", "-w=fields"),
                               (128, "one byte", "--separator=")):
        refused(status, text, "etcd-utl", "du", path, flag)
    refused(1, "no such file", "etcd-utl", "du", f"{folder}/none")


def du_agrees_with_a_model(folder):
    server, rng = member(folder), random.Random(1)
    pairs = {bytes(rng.choices(b"//ab\0\xff", k=rng.randrange(1, 9))): "v" * rng.randrange(50)
             for _ in range(3000)}
    fill(server, dict.fromkeys(list(pairs)[::3], "old"))
    fill(server, pairs)
    server.ctl("del", "--prefix", "b")
    model = collections.defaultdict(lambda: [0, 0])
    for key in (key for key in pairs if not key.startswith(b"b")):
        for end in [0, *[i + 1 for i in range(1, len(key)) if key[i] == ord("/")][:3]]:
            model[key[:end]][0] += len(key) + len(pairs[key])
            model[key[:end]][1] += 1
    path = snapshot(server, f"{folder}/backup.db")
    online = rows(server.ctl("du", "--depth=3", "-w", "jsonl"))
    offline = rows(run("etcd-utl", "du", "--depth=3", "-w", "jsonl", path).stdout)
    for seen in (online, offline):
        expect({prefix_of(r): [r["bytes"], r["keys"]] for r in seen if r["keys"]}, dict(model))
        expect([r["bytes"] for r in seen], sorted((r["bytes"] for r in seen), reverse=True))
    revision = rows(run("etcd-utl", "snapshot", "status", "-w", "json", path).stdout)[0]["revision"]
    compacted = rows(run("etcd-utl", "compact", path, "--rev", revision, "-w", "json").stdout)[0]
    expect(offline[0]["history_rows"], compacted["droppedRows"])
    expect(rows(run("etcd-utl", "du", "-w", "json", path).stdout)[0]["history_bytes"], 0)


def write(path, text):
    with open(path, "w") as file:
        file.write(text)
    return path


def diff(*arguments, **options):
    return run("etcd-ctl", "diff", f"--command-timeout={DEADLINE_S}s", *arguments, **options)


def diff_compares_every_kind_of_side(folder, program=None):
    server = member(folder, program=program and upstream(program))
    fill(server, {b"gone": "1", b"changed": "1", b"touched": "1", b"\xff\n": "1",
                  **{b"same/%d" % i: "1" for i in range(100)}})
    old = [snapshot(server, f"{folder}/old.db"), write(f"{folder}/old.jsonl", server.ctl("export"))]
    server.ctl("del", "gone")
    fill(server, {b"changed": "2", b"touched": "1", b"new": "1", b"\xff\n": "2"})
    new = [server.endpoint, f"http://{server.endpoint},{server.endpoint}",
           snapshot(server, f"{folder}/new.db")]
    new.append(write(f"{folder}/new.jsonl", run("etcd-utl", "export", new[-1]).stdout))
    lines = "! changed\n- gone\n+ new\n! touched\n! \\xff\\n\n"
    as_json = run("etcd-utl", "diff", "-w", "json", old[0], new[2], status=1).stdout
    for a in old:
        for b in new:
            expect(diff(a, b, status=1).stdout, lines, f"{a} {b}")
            expect(diff("-w", "json", a, b, status=1).stdout, as_json)
            expect(diff("--prefix=same/", a, b).stdout, "")
    expect(diff("--values-only", "-", server.endpoint, status=1,
                input=run("etcd-utl", "export", old[0]).stdout).stdout,
           lines.replace("! touched\n", ""))
    expect(diff("--rev=2", new[0], new[0], status=1).stdout, lines)
    diff("--rev=2", "--rev2=2", new[0], new[2])
    diff("--prefix=new", "-", new[0], input='{"key":"new","value":"1"}\n')
    server.stop()
    diff(server.data, new[3])


def diff_reports_trouble(folder):
    """An input that cannot be read to its end is never taken for missing keys."""
    server = member(folder)
    fill(server, {b"a": "1", b"b": "2"})
    good = snapshot(server, f"{folder}/good.db")
    export = run("etcd-utl", "export", good).stdout.splitlines(keepends=True)
    os.truncate(shutil.copy(good, f"{folder}/cut.db"), 9000)
    for text, side, *flags in (
            ("first line counts 2", write(f"{folder}/short", "".join(export[:2]))),
            ("it has 3 keys", write(f"{folder}/twice", "".join(export) + export[1])),
            ("line 1: invalid JSON", write(f"{folder}/text", "text\n")),
            ('no "value"', write(f"{folder}/keys", server.ctl("export", "--keys-only"))),
            ("no other revisions", f"{folder}/short", "--rev=2"),
            ("etcd-utl cannot read it", f"{folder}/cut.db"),
            ("no such file", f"{folder}/none.db"),
            ("future revision", server.endpoint, "--rev=99"),
            ("deadline exceeded", f"unix:{folder}/none.sock", "--command-timeout=50ms")):
        done = refused(2, text, "etcd-ctl", "diff", side, good, *flags)
        expect((done.stdout, side in done.stderr), ("", True))
    with open("/dev/full", "w") as full:
        done = subprocess.run([f"{BIN}/etcd-ctl", "diff", good, os.devnull], stdout=full,
                              stderr=subprocess.PIPE, text=True, check=False)
    expect((done.returncode, "no space left" in done.stderr), (2, True))
    refused(128, "two endpoints or files", "etcd-ctl", "diff", good)
    alone = subprocess.run([shutil.copy(f"{BIN}/etcd-ctl", folder), "diff", good, good],
                           env=dict(inherited(), PATH=folder), capture_output=True, text=True,
                           check=False)
    expect((alone.returncode, "needs etcd-utl" in alone.stderr), (2, True))


def the_client_loads_no_storage_library(_folder):
    needed = subprocess.check_output(["readelf", "-d", f"{BIN}/etcd-ctl"], text=True)
    expect([name for name in ("libuv", "liblmdb", "libsodium") if name in needed], ["libuv"])


def add(tap):
    for case in (du_prints_sizes, du_agrees_with_a_model, diff_compares_every_kind_of_side,
                 diff_reports_trouble, the_client_loads_no_storage_library):
        tap.case("keys: " + case.__name__.replace("_", " "), case)
    tap.long_case("keys: diff reads upstream", diff_compares_every_kind_of_side, "ETCD_PEER")
