"""What a program finds on the disk, or is about to write beyond, is made durable first.

The suite `power` shows the consequences on real file systems; these cases read traces.
"""

import glob
import os
import random
import subprocess

from fault import SHIM, shim
from harness import BIN, Member, expect
from power_loss import read_trace
from raw import Raw


def a_start_syncs_every_file_that_it_finds(folder):
    member = Member(folder, "--snapshot-count=3").start()
    for number in range(5):
        member.ctl("put", "k", str(number))
    member.stop()
    top = f"{member.data}/member"
    (snap, *_), (segment,) = glob.glob(f"{top}/snap/*.snap"), glob.glob(f"{top}/wal/*.wal")
    wanted = {member.data, top, f"{top}/history", f"{top}/snap", f"{top}/snap/db", snap,
              f"{top}/wal", segment}
    trace = shim(folder, member, DIR=folder)
    member.start().kill()
    records = read_trace(trace)
    vote = max(r.seq for r in records if r.kind == "WRITE" and r.path == segment)
    expect(wanted - {r.path for r in records if "SYNC" in r.kind and r.seq < vote}, set())


def the_archiver_rewrites_its_last_batch(folder):
    member = Member(folder).start()
    member.ctl("put", "k", input="v" * 200000)
    member.stop()
    command = [f"{BIN}/etcd-wal", "archive", member.data, f"{folder}/archive"]
    subprocess.run(command, check=True, capture_output=True)
    (segment,) = glob.glob(f"{folder}/archive/*.wal")
    with open(segment, "rb") as file:
        content = file.read()
    env = {**os.environ, "LD_PRELOAD": SHIM, "IOTRACE_FILE": f"{folder}/trace"}
    subprocess.run(command, check=True, capture_output=True, env=env)
    *writes, last = [r for r in read_trace(f"{folder}/trace") if r.path == segment]
    expect(({r.kind for r in writes}, last.kind), ({"WRITE"}, "SYNC"))
    expect(b"".join(r.data for r in writes) == content, True, "the same bytes")


def the_store_is_lengthened_before_it_is_written(folder):
    member, rng = Member(folder, "--unsafe-no-fsync"), random.Random(1)
    member.start().stop()
    store = f"{member.data}/member/snap/db"
    length = durable = first = os.path.getsize(store)
    trace = shim(folder, member, DIR=f"{member.data}/member/snap")
    with Raw(member.start().endpoint) as raw:
        for number in range(300):
            raw.put(f"k{rng.randrange(200)}", rng.randbytes(rng.choice((20, 1100, 30000))).hex())
            if number % 100 == 99:
                member.ctl("compaction", "--physical", str(number))
    member.stop()
    for record in (r for r in read_trace(trace) if r.path == store):
        length = record.off if record.kind == "TRUNCATE" else length
        durable = length if record.kind == "SYNC" else durable
        end = record.off + len(record.data)
        assert record.kind != "WRITE" or end <= durable, f"a write up to {end} of {durable}"
    assert first + 2000000 < os.path.getsize(store) < durable, "a stop cuts the unused end off"


def add(tap):
    for case in (a_start_syncs_every_file_that_it_finds, the_archiver_rewrites_its_last_batch,
                 the_store_is_lengthened_before_it_is_written):
        tap.case("unconfirmed: " + case.__name__.replace("_", " "), case)
