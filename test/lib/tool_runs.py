"""What the cases of this suite share: running the tools, and reading and writing WAL records."""
import glob
import json
import os
import re
import struct
import subprocess
import tempfile

import harness
from cluster import QUICK_ELECTIONS
from harness import BIN, DEADLINE_S, Member, expect, expect_in
from raw import fields, message

METADATA, ENTRY, STATE, CRC, SNAPSHOT = 1, 2, 3, 4, 5


def run(program, *arguments, status=0, **options):
    """Runs one of our programs and checks its exit status; returns the completed process.

    It runs in an empty directory, since a restore would find the default.etcd of `make run`.
    """
    with tempfile.TemporaryDirectory() as empty:
        done = subprocess.run([os.path.abspath(f"{BIN}/{program}"), *map(str, arguments)],
                              capture_output=True, text=True, timeout=2 * DEADLINE_S, check=False,
                              **{"cwd": empty, **options})
    expect(done.returncode, status, f"{program} {arguments}: {done.stderr}")
    return done


def refused(status, text, program, *arguments, **options):
    done = run(program, *arguments, status=status, **options)
    expect_in(text, done.stderr)
    return done


def without_privilege(program, *arguments):
    """Runs one of our programs, to which the modes of files apply even if it is root's."""
    drop = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] * (os.geteuid() == 0)
    return subprocess.run([*drop, f"{BIN}/{program}", *arguments], capture_output=True, text=True,
                          timeout=2 * DEADLINE_S, check=False)


class Background:
    """One of our programs that runs until the case stops it or ends."""

    def __init__(self, program, *arguments, env=None):
        self.child = subprocess.Popen([f"{BIN}/{program}", *arguments], text=True, env=env,
                                      stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        harness.RUNNING.append(self)

    def wait(self):
        """Returns the exit status and standard error."""
        _, err = self.child.communicate(timeout=DEADLINE_S)
        harness.RUNNING.remove(self)
        return self.child.returncode, err

    def stop(self):
        self.child.terminate()
        return self.wait()

    def kill(self):
        self.child.kill()
        self.wait()


def member(folder, name="default", *flags, program=None):
    os.makedirs(f"{folder}/{name}")
    return Member(f"{folder}/{name}", *QUICK_ELECTIONS, *flags, name=name, program=program).start()


def put(server, key, value="v"):
    """Returns the revision of the put."""
    return json.loads(server.ctl("put", key, "-w", "json", input=value))["header"]["revision"]


def pairs(text):
    """Returns the keys of an export, with their revisions and leases."""
    lines = [json.loads(line) for line in text.splitlines()]
    return [line for line in lines if "key" in line or "key_b64" in line]


def values(server):
    return {pair["key"]: pair["value"] for pair in pairs(server.ctl("export"))}


def segments(folder):
    return sorted(glob.glob(f"{folder}/*.wal") + glob.glob(f"{folder}/member/wal/*.wal"))


def records(path):
    """Returns the frames of a segment, up to its preallocated part."""
    frames = []
    with open(path, "rb") as segment:
        while (word := segment.read(8)).strip(b"\0"):
            length, = struct.unpack("<Q", word)
            padding = length >> 56 & 7 if length >> 63 else 0
            frames.append(word + segment.read((length & (1 << 56) - 1) + padding))
    return frames


# --- writing a WAL, for histories that are hard to provoke ---


def crc32c(crc, data):
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


class Wal:
    """Appends records to a new WAL whose first segment begins at index `first`."""

    def __init__(self, folder, member_id, first=0):
        os.makedirs(folder)
        self.folder, self.member_id, self.crc, self.seq = folder, member_id, 0, -1
        self.rotate(first)

    def rotate(self, first):
        self.seq += 1
        self.path = f"{self.folder}/{self.seq:016x}-{first:016x}.wal"
        return self.record(CRC, b"").record(METADATA, message((1, self.member_id), (2, 7)))

    def record(self, kind, data):
        self.crc = crc32c(self.crc, data)
        body = message((1, kind), (2, self.crc), (3, data))
        padding = -len(body) % 8
        word = len(body) | ((0x80 | padding) << 56 if padding else 0)
        with open(self.path, "ab") as segment:
            segment.write(struct.pack("<Q", word) + body + bytes(padding))
        return self

    def put(self, index, term, key, value="v"):
        request = message((1, index), (4, message((1, key.encode()), (2, value.encode()))))
        return self.entry(index, term, request)

    def entry(self, index, term, data, kind=0):
        return self.record(ENTRY, message((1, kind), (2, term), (3, index), (4, data)))

    def commit(self, index, term):
        return self.record(STATE, message((1, term), (2, 0), (3, index)))

    def snapshot(self, index, term):
        return self.record(SNAPSHOT, message((1, index), (2, term)))


def reopen_wal(data):
    """Returns the WAL of a stopped member, to append to, and the fields of its last hard state."""
    wal = Wal.__new__(Wal)
    wal.path = segments(data)[-1]
    frames = records(wal.path)
    bodies = [dict(fields(f[8 : 8 + int.from_bytes(f[:7], "little")])) for f in frames]
    state = dict(fields([body for body in bodies if body[1] == STATE][-1][3]))
    os.truncate(wal.path, sum(map(len, frames)))
    wal.crc = bodies[-1][2]
    return wal, state


def last_entry(data):
    """Returns the index and the term of the last entry in a WAL."""
    report = run("etcd-wal", "verify", "-w", "fields", data).stdout
    return [int(re.search(rf'"Last{name}" : (\d+)', report)[1]) for name in ("Index", "Term")]


def set_commit(data, commit):
    """Changes the commit index of a stopped member's WAL. A crash can leave a lower one."""
    wal, state = reopen_wal(data)
    wal.record(STATE, message(*{**state, 3: commit}.items()))


def overwrite(path, offset, data):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)
