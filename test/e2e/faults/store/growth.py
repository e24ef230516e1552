"""A copy of the store is no larger than it must be, and a larger one does not stop the writes."""

import itertools
import os
import random
import struct
import zlib

from automatic import DEFRAGS, IN_USE, QUICK, compact
from conversion import await_ticks
from disks import volume
from formats import POD, PODS, backed_up, restore, size_in_format_2
from harness import Member, expect, expect_in, until
from raw import Raw, message, op_put
from reformat import set_format
from sample import db, get_all, metric, noise, put_all, text, wait_for_format

REFUSED = "is left as it is"


def rising(count, seed):
    steps = random.Random(seed).choices(range(1 << 24), k=count)
    return list(itertools.accumulate(steps, initial=1_700_000_000 * 10**9 + seed * 10**12))


def integers(size, seed):
    return b"".join(struct.pack("<q", n) for n in rising(size // 8, seed))


def floats(size, seed):
    return b"".join(struct.pack("<d", n % 4000 / 4) for n in rising(size // 8, seed))


def message_pack(size, seed):
    return b"".join(b"\x82\xa1t\xcf" + struct.pack(">Q", n) + b"\xa1v" + bytes([n % 100])
                    for n in rising(size // 15, seed))


def protobuf(size, seed):
    return b"".join(message((1, message((1, n), (2, n % 1000)))) for n in rising(size // 15, seed))


SHAPES = {"integers": integers, "floats": floats, "MessagePack": message_pack, "protobuf": protobuf,
          "compressed files": lambda size, n: zlib.compress(text(8 * size, n)),
          "a pod before integers": lambda size, n: POD + integers(size, n)}


def numbers_take_no_more_than_in_format_2(folder):
    """A restore and a start with a small quota write the densest store, as a new member does.
    The start's commits add up to two pages."""
    for name, make in SHAPES.items():
        os.mkdir(here := f"{folder}/{name}")
        pairs = {f"/{n}": make(size, n) for n, size in enumerate([1500, 12000] * 15 + [80000])}
        m = backed_up(here, pairs)
        before = size_in_format_2(m)
        restore(m)
        m.flags = (f"--quota-backend-bytes={before * 4 // 3}",)
        expect(get_all(m.start()) == pairs, True, name)
        expect_in("compressing it harder", m.log())
        assert metric(m, IN_USE) <= before + 2 * 4096, (name, metric(m, IN_USE), before)
        m.stop()


def a_copy_that_would_stop_writes_is_refused(folder):
    """Without compression, the copy reaches the quota or its reserve."""
    m = backed_up(folder, PODS)
    m.flags = ("--store-compression=none",)
    plain = int(metric(m.start(), "etcd_mvcc_db_total_size_uncompressed_in_bytes"))
    m.stop()
    before = os.path.getsize(db(m))
    for quota, reserve, limit in ((plain // 2, 0, "quota"), (plain * 2, 50, "quota's reserve")):
        m.flags = ("--store-compression=none", f"--quota-backend-bytes={quota}",
                   f"--quota-reserve={reserve}")
        expect_in(f"more than its {limit} allows", m.start().ctl("defrag", check=False).stderr)
        m.ctl("put", "/large", "x" * 20000)
        m.stop()
        assert os.path.getsize(db(m)) < 1.5 * before


def mostly_free(folder):
    """Returns a stopped member whose file is mostly free, and yet smaller than its plain rows."""
    m = Member(folder, "--auto-defrag=false").start()
    put_all(m, {f"/text/{n}": b"repeated " * 3000 for n in range(200)} | {"/hot": b"1"})
    put_all(m, {f"/gone/{n}": noise(100000, n) for n in range(16)})
    m.stop()
    m.start().ctl("del", "/gone/", "--prefix")
    compact(m)
    m.stop()
    quota = os.path.getsize(db(m)) * 6 // 5
    m.flags = ("--store-compression=none", f"--quota-backend-bytes={quota}")
    return m


def a_start_goes_on_without_a_copy_that_would_stop_writes(folder):
    m = mostly_free(folder)
    m.flags += ("--bootstrap-defrag-threshold-megabytes=1", "--auto-defrag=false")
    m.start().ctl("put", "/still", "writable")
    expect_in(REFUSED, m.log())


def refused_once(member):
    """Each of these would have been tried again within the ticks."""
    until(lambda: REFUSED in member.log(), "a refusal")
    await_ticks(member, 20)
    expect(member.log().count(REFUSED), 1)
    member.ctl("put", "/still", "writable")
    member.ctl("del", "/text/", "--prefix")
    compact(member)


def a_refused_automatic_copy_waits_until_the_store_has_shrunk(folder):
    m = mostly_free(folder)
    m.flags += (QUICK,)
    refused_once(m.start())
    until(lambda: metric(m, DEFRAGS) == 1, "a defragmentation")


def a_refused_conversion_waits_until_the_store_has_shrunk(folder):
    m = mostly_free(folder)
    set_format(m.data, 2)
    m.flags += ("--auto-defrag=false",)
    refused_once(m.start())
    wait_for_format(m, 3)


def a_conversion_to_format_3_needs_no_space_for_the_plain_rows(folder):
    with volume(folder, "tmpfs", 150) as path:
        m = Member(folder, f"--wal-dir={folder}/wal")
        m.data = f"{path}/data"
        with Raw(m.start().endpoint) as raw:
            for batch in range(130):  # 175 MB
                puts = [op_put(f"/{batch}/{n}", b"repeated " * 3000) for n in range(50)]
                expect(raw.txn(success=puts).status, (0, ""))
        m.stop()
        set_format(m.data, 2)
        wait_for_format(m.start(), 3)
        m.stop()


def register(tap):
    for case in (
        numbers_take_no_more_than_in_format_2,
        a_copy_that_would_stop_writes_is_refused,
        a_start_goes_on_without_a_copy_that_would_stop_writes,
        a_refused_automatic_copy_waits_until_the_store_has_shrunk,
        a_refused_conversion_waits_until_the_store_has_shrunk,
    ):
        tap.case("growth: " + case.__name__.replace("_", " "), case)
    tap.long_case("growth: a conversion to format 3 needs no space for the plain rows",
                  a_conversion_to_format_3_needs_no_space_for_the_plain_rows)
