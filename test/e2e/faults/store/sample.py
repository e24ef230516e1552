"""What the cases of this suite share: a member with rows in all tables, and ways to look at it."""

import base64
import json
import os
import random
import re
import subprocess

from harness import BIN, DEADLINE_S, until

FORMAT = "etcd_mvcc_db_format"


def text(size, seed=0):
    """Returns a value that compresses to about a third."""
    words = random.Random(seed).choices([f"word{n}-of-a-pod " for n in range(150)], k=size // 12)
    return "".join(words).encode()[:size]


def noise(size, seed=0):
    return random.Random(seed).randbytes(size)


def put_all(member, pairs, *flags):
    lines = [
        json.dumps(
            {
                "key": base64.b64encode(key.encode()).decode(),
                "value": base64.b64encode(value).decode(),
            }
        )
        for key, value in pairs.items()
    ]
    member.ctl("import", "--base64", "--batch=10", *flags, input="\n".join(lines))


def start_compressing(member):
    """Starts the member with an eighth of its quota in use, so that it compresses values of any
    length. The key for that is outside "/"."""
    member.flags = (*member.flags, "--quota-backend-bytes=8000000")
    put_all(member.start(), {"filler": noise(1000000)})
    return member


def pairs_of(output):
    """Returns key -> value from the output of `get -w json`."""
    return {
        base64.b64decode(kv["key"]).decode(): base64.b64decode(kv.get("value", ""))
        for kv in json.loads(output).get("kvs", [])
    }


def get_all(member, *flags):
    return pairs_of(member.ctl("get", "--prefix", "/", "-w", "json", *flags))


def fill(member, count=2):
    """Writes `count` values of each shape, a lease, a user and a role. Returns the pairs."""
    shapes = (
        ("small", text, 40),
        ("text", text, 3000),
        ("long", text, 20000),
        ("noise", noise, 9000),
    )
    pairs = {f"/{name}/{n}": make(size, n) for n in range(count) for name, make, size in shapes}
    put_all(member, {"/gone": text(2000), "/text/0": b"old"})
    member.ctl("del", "/gone")
    member.ctl("compaction", "--physical", "2")
    put_all(member, pairs)
    lease = member.ctl("lease", "grant", "100000").split()[1]
    pairs["/leased"] = text(2500)
    member.ctl("put", f"--lease={lease}", "/leased", pairs["/leased"].decode())
    member.ctl("role", "add", "reader")
    member.ctl("user", "add", "alice", "--no-password")
    return pairs


def metric(member, name):
    lines = member.http("/metrics")[2].splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(name + " "))


def wait_for_format(member, number):
    until(lambda: metric(member, FORMAT) == number, f"a store in format {number}")


def db(member):
    return os.path.join(member.data, "member/snap/db")


def read(path):
    with open(path, "rb") as file:
        return file.read()


def patch(path, at, data):
    with open(path, "r+b") as file:
        file.seek(at)
        file.write(data)


def flip(path, part, offset=0):
    """Flips a bit at `offset` in every copy of `part` in the file."""
    content = read(path)
    at = content.index(part)
    while at >= 0:
        patch(path, at + offset, bytes([part[offset] ^ 1]))
        at = content.find(part, at + 1)


def format_of(member):
    """Returns the format of a stopped member's store: format 1 lacks this key and number."""
    found = re.search(rb"format([\2\3])\0\0\0", read(db(member)))
    return found[1][0] if found else 1


def tool(name, *arguments, programs=BIN):
    return subprocess.run(
        [os.path.join(programs, name), *arguments],
        capture_output=True,
        text=True,
        errors="replace",
        timeout=DEADLINE_S,
        check=False,
    )


def utl(*arguments):
    """Runs an etcd-utl command that must succeed."""
    done = tool("etcd-utl", *arguments)
    assert done.returncode == 0, f"etcd-utl {' '.join(arguments)}: {done.stderr}"
    return done
