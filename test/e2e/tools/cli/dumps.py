#!/usr/bin/env python3
"""Compares what etcd-wal shows of recorded data directories with what etcd-dump-logs of 3.6.14 did; prints TAP.

Usage: BIN=FOLDER dumps.py [PATTERN...]     the directories whose path matches any pattern; none: all

The directories lie in $SHARED/golden. One case each: every recorded dump, byte for byte; the JSON
lines, which must parse and hold the same entries; the check, which must find nothing.
"""
import json
import lzma
import os
import re
import subprocess
import sys
import tempfile

from archives import unpack
from harness import ROOT, shared

TOOL = os.path.join(os.path.abspath(os.environ.get("BIN", os.path.join(ROOT, "build/gcc/bin"))), "etcd-wal")
GOLDEN = shared("golden")


def recorded(path):
    """The arguments, stdout and what stood on stderr of a recorded dump."""
    with (lzma.open if path.endswith(".xz") else open)(path, "rb") as file:
        first, _, rest = file.read().partition(b"\n")
    out, _, err = rest.partition(b"\nstderr: ") if b"\nstderr: " in rest else rest.partition(b"stderr: ")
    return first.decode().split()[2:], out + (b"\n" if err and out and not out.endswith(b"\n") else b""), err


def run(*arguments, name=TOOL):
    done = subprocess.run([name, *arguments], executable=TOOL, capture_output=True)
    return done.returncode, done.stdout, done.stderr


def without_time(text):
    return re.sub(rb"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ", b"", text.strip(), flags=re.M)


def compare_dump(path, data):
    arguments, out, err = recorded(path)
    _, seen, said = run(*[data if word == "DATADIR" else word for word in arguments], name="etcd-dump-logs")
    if seen.strip() != out.strip():
        for number, (want, got) in enumerate(zip(out.split(b"\n"), seen.split(b"\n")), 1):
            if want != got:
                return f"{os.path.basename(path)}, line {number}: expected {want[:300]!r}, seen {got[:300]!r}"
        return f"{os.path.basename(path)}: {len(out)} bytes expected, {len(seen)} seen"
    if without_time(said) != without_time(err):
        return f"{os.path.basename(path)}: expected on stderr {err[:300]!r}, seen {said[:300]!r}"
    return None


def compare_json(data):
    """The JSON lines hold the entries of the plain dump."""
    code, plain, _ = run("dump", data)
    status, lines, err = run("dump", "-w", "json", data)
    if code or status:
        return f"dump ends with {code}, with -w json {status}: {err!r}"
    rows = [json.loads(line) for line in lines.decode().splitlines()]
    want = re.findall(rb"^ *(\d+)\t *(\d+)\t(?:norm|conf)", plain, flags=re.M)
    got = [(b"%d" % row["term"], b"%d" % row["index"]) for row in rows[1:]]
    if got != want or rows[0]["entries"] != len(want):
        return f"JSON has {len(got)} entries, the dump {len(want)}"
    return None


def compare(folder):
    with tempfile.TemporaryDirectory(prefix="dumps") as temporary:
        unpack(os.path.join(folder, "data.tar.xz"), temporary)
        data = os.path.join(temporary, "data")
        dumps = [name for name in sorted(os.listdir(folder)) if name.startswith("dump-logs")]
        wrong = [found for found in (compare_dump(os.path.join(folder, name), data) for name in dumps) if found]
        found = compare_json(data)
        wrong += [found] if found else []
        code, out, err = run("verify", data)
        wrong += [f"verify ends with {code}: {out!r} {err!r}"] if code else []
        return wrong


def main():
    kinds = ("datadir", "restore") if GOLDEN else ()
    folders = sorted(folder for kind in kinds for folder, _, names in os.walk(f"{GOLDEN}/{kind}")
                     if "data.tar.xz" in names and any(name.startswith("dump-logs") for name in names))
    folders = [f for f in folders if len(sys.argv) == 1 or any(re.search(p, f) for p in sys.argv[1:])]
    if len(sys.argv) == 1 and not os.environ.get("LONG"):
        folders = folders[::5]
    if not folders:
        print("1..1\nok 1 - recorded dumps # SKIP no golden/datadir in $SHARED")
        return 0
    print(f"1..{len(folders)}", flush=True)
    failed = 0
    for number, folder in enumerate(folders, 1):
        wrong = compare(folder)
        for text in wrong:
            print(f"# {text}")
        print(f"{'not ok' if wrong else 'ok'} {number} - dumps of {os.path.relpath(folder, GOLDEN)}", flush=True)
        failed += bool(wrong)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
