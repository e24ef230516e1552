"""Ways to damage a data directory, by the names under which the tests know them.

Each takes a Victim. One that breaks the WAL returns the record at which a reader must stop.
"""
import glob
import os
import shutil
from pathlib import Path

from describe import current_meta

SECTOR_BYTES = 512
LENGTH_BYTES = 8  # before each record of a WAL
ENTRY = 2
META_ROOT_OFFSET = 32


class Victim:
    def __init__(self, data, records, foreign):
        """`foreign` is the data directory of another member, with small segments."""
        self.wal, self.snap = f"{data}/member/wal", f"{data}/member/snap"
        self.db, self.records, self.foreign = f"{self.snap}/db", records, foreign
        self.heads = [record for record in records if record.offset == 0]
        self.snaps = sorted(glob.glob(f"{self.snap}/*.snap"))

    def path(self, record):
        return f"{self.wal}/{record.segment}"

    def length(self, record):
        return int.from_bytes(read(self.path(record), record.offset, 7), "little")

    def last_entry(self, head):
        return [r for r in self.records if (r.segment, r.type) == (head.segment, ENTRY)][-1]


def read(path, offset, count):
    with open(path, "rb") as file:
        file.seek(offset)
        return file.read(count)


def write(path, offset, content):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(content)


def flip(path, offset):
    write(path, offset, bytes([read(path, offset, 1)[0] ^ 1]))


def zero_from(path, offset):
    size = os.path.getsize(path)
    os.truncate(path, offset)
    os.truncate(path, size)


def flip_last_byte(v, record):
    flip(v.path(record), record.offset + LENGTH_BYTES + v.length(record) - 1)
    return record


def zero_sector(v, entry):
    middle = entry.offset + entry.data_bytes // 2
    write(v.path(entry), middle - middle % SECTOR_BYTES, bytes(SECTOR_BYTES))
    return entry


def flip_metas(v, *pages):
    page_bytes = current_meta(v.db)["ps"]
    for page in pages:
        flip(v.db, page * page_bytes + META_ROOT_OFFSET)


def remove_snaps(v):
    for path in v.snaps:
        os.remove(path)


def leave_files(v):
    for path in (f"{v.wal}/0.tmp", f"{v.wal}/1.tmp", f"{v.wal}/notes", f"{v.snap}/tmp4711",
                 f"{v.snap}/db.tmp.4711", f"{v.snaps[0]}.broken", f"{v.snap}/notes"):
        Path(path).write_text("left over")


def add_orphan(v):
    shutil.copy(v.snaps[-1], f"{v.snap}/{2:016x}-{255:016x}.snap")


def break_checksum_record(v):
    flip(v.path(v.heads[1]), LENGTH_BYTES + 4)
    return v.heads[1]


def take_foreign_segment(v):
    shutil.copy(max(glob.glob(f"{v.foreign}/member/wal/*.wal")), v.path(v.heads[-1]))
    return v.heads[-1]


def remove_segment(v, number):
    os.remove(v.path(v.heads[number]))
    return v.heads[number + 1]


def tear_last_record(v):
    zero_from(v.path(v.records[-1]), v.records[-1].offset + LENGTH_BYTES)
    return v.records[-1]


def tear_last_entry(v):
    entry = zero_sector(v, v.last_entry(v.heads[-1]))
    zero_from(v.path(entry), entry.offset + LENGTH_BYTES + v.length(entry))
    return entry


OF_BOTH = {
    "db-both-metas-corrupt": lambda v: flip_metas(v, 0, 1),
    "db-meta0-corrupt": lambda v: flip_metas(v, 0),
    "db-missing": lambda v: os.remove(v.db),
    "db-truncated": lambda v: os.truncate(v.db, 2 * current_meta(v.db)["ps"]),
    "snap-all-missing": remove_snaps,
    "snap-newest-missing": lambda v: os.remove(v.snaps[-1]),
}
# The directory that is damaged: {name: damage}
DAMAGES = {
    "v36-snapcount": {
        **{f"{name}-v36": damage for name, damage in OF_BOTH.items()},
        "db-meta1-corrupt-v36": lambda v: flip_metas(v, 1),
        "snap-newest-corrupt-v36": lambda v: flip(v.snaps[-1], os.path.getsize(v.snaps[-1]) // 2),
        "snap-orphan-v36": add_orphan,
    },
    "v37-snapcount": {
        **{f"{name}-v37": damage for name, damage in OF_BOTH.items()},
        "leftover-files": leave_files,
        "snap-newest-empty-v37": lambda v: os.truncate(v.snaps[-1], 0),
        "wal-flipped-byte-last-record": lambda v: flip_last_byte(v, v.records[-1]),
        "wal-flipped-byte-middle": lambda v: flip_last_byte(v, v.records[len(v.records) // 2]),
        "wal-torn-last-record": tear_last_record,
        "wal-zero-length-word-then-garbage":
            lambda v: write(v.path(v.records[-1]), v.records[-1].offset, bytes(LENGTH_BYTES)),
        "wal-zeroed-tail-at-boundary":
            lambda v: zero_from(v.path(v.records[-3]), v.records[-3].offset),
    },
    "v37-smallseg-nosnap": {
        "wal-bad-crc-record-segment1": break_checksum_record,
        "wal-empty-last-segment": lambda v: os.truncate(v.path(v.heads[-1]), 0),
        "wal-foreign-last-segment": take_foreign_segment,
        "wal-missing-first-segment": lambda v: remove_segment(v, 0),
        "wal-missing-last-segment": lambda v: os.remove(v.path(v.heads[-1])),
        "wal-missing-middle-segment": lambda v: remove_segment(v, 3),
        "wal-torn-sector-last-entry": tear_last_entry,
        "wal-zero-sector-in-earlier-segment": lambda v: zero_sector(v, v.last_entry(v.heads[2])),
    },
}
