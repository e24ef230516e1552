"""Data that our releases have written. released-data/README.md describes the files."""
import json
import os
import subprocess

from archives import unpacked
from raw import all_of, fields

DATA = os.path.join(os.path.dirname(os.path.abspath(__file__)), "released-data")


def content(name):
    return unpacked(f"{DATA}/{name}.tar.xz")


def files_in(name):
    return sorted(os.listdir(content(name)))


def unpack(name, folder):
    """Unpacks NAME.tar.xz into `folder`, and returns its expected.json."""
    subprocess.run(["cp", "-a", *(f"{content(name)}/{each}" for each in files_in(name)), folder],
                   check=True)
    with open(f"{folder}/expected.json") as file:
        return json.load(file)


def keys_at(writes, revision):
    """Returns key -> (value, create revision, mod revision, version, lease) after those writes."""
    keys = {}
    for at, key, value, lease in writes:
        if at <= revision and value is None:
            del keys[key]
        elif at <= revision:
            _, created, _, version, _ = keys.get(key, (None, at, at, 0, 0))
            keys[key] = (value, created, at, version + 1, lease)
    return keys


def keys_of(raw, revision=0, **metadata):
    """Returns the same from a member. Each character of a key or value stands for one byte."""
    response = raw.range(b"\0", b"\0", (4, revision), **metadata)
    assert response.code == 0, f"revision {revision}: {response.text}"
    rows = [dict(fields(row)) for row in all_of(response.body, 2)]
    return {row[1].decode("latin-1"):
            (row.get(5, b"").decode("latin-1"), row[2], row[3], row[4], row.get(6, 0))
            for row in rows}
