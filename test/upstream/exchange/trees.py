"""Upstream's library can go on working with every tree that we write: it checks the file, and then
deletes all rows, from the end, from the start and at random."""
import os
import shutil
import struct
import subprocess

from cluster import upstream
from disks import copy_tree
from handover import alone, go_on
from harness import LONG, Member, expect, expect_in
from helpers import STORES, UTL, digest, go_program, output
from raw import Raw
from released import unpack
from rows import BRANCH, Bolt

BUCKETS = 10
WARNING = "a branch page has one child"


def branches(path):
    """Returns (offset, children, level above the leaves) of each branch page in the file."""
    with open(path, "rb") as file:
        bolt = Bolt(file.read())
    found, levels, number = [], {}, 2
    while (number + 1) * bolt.page_bytes <= len(bolt.data):
        flags, count, overflow = struct.unpack_from("<8xHHI", bolt.page(number))
        if flags == BRANCH:  # we write it after its children
            levels[number] = 1 + levels.get(struct.unpack_from("<24xQ", bolt.page(number))[0], 0)
            found.append((number * bolt.page_bytes, count, levels[number]))
        number += 1 + overflow
    return found


def has_lone_branch(path):
    return any(children == 1 for _, children, _ in branches(path))


def expect_usable(path, about=""):
    expect(digest(path), output(go_program(), "check", path), about)
    output(go_program(), "drain", path)
    expect(has_lone_branch(path), False, about)


def write_rows(folder, seed, page_bytes, sizes, count, buckets):
    path = os.path.join(folder, f"{count}-rows")
    output(STORES, "rows", str(seed), str(page_bytes), path, *map(str, (*sizes, count, buckets)))
    return path


def every_count(folder, seed, sizes, rows_max):
    """Long keys in small pages make deep trees of few rows. A file has ten successive counts, and
    the long form gives each count to each bucket."""
    for count in range(0, rows_max, 1 if LONG else BUCKETS):
        path = write_rows(folder, seed, 1024, sizes, count, BUCKETS)
        expect_usable(path, f"from {count} rows")
        levels = max((level for _, _, level in branches(path)), default=0)
        os.unlink(path)
    expect(levels >= 4, True, f"a page of the third level of branches has filled: {levels}")


def revisions(folder, leaves, buckets):
    """Four revisions of 900 bytes fill a leaf, and 123 children a branch."""
    for count in range(4 * leaves - 1, 4 * leaves + 9, buckets):
        path = write_rows(folder, 0, 4096, (17, 900), count, buckets)
        expect_usable(path, f"from {count} rows")
        os.unlink(path)


# --- files of earlier releases -------------------------------------------------------------------


def fill_124_leaves(member):
    """The last leaf has only revisions that a compaction removes. Returns the revision."""
    with Raw(member.endpoint) as raw:
        for number in range(496):
            raw.put(f"key{min(number, 469):03}", "v" * 900)
        raw.delete("key469")
    return 498


def orphan_all_but_one_child(path):
    """Cuts the last branch above the leaves down to its first child."""
    offset = [offset for offset, _, level in branches(path) if level == 1][-1]
    with open(path, "r+b") as file:
        file.seek(offset + 10)
        file.write(struct.pack("<H", 1))


def warnings(path):
    done = subprocess.run([UTL, "check", path], capture_output=True, text=True, check=True)
    return done.stdout + done.stderr


def each_command_rewrites_a_lone_branch(folder):
    member = Member(folder).start()
    fill_124_leaves(member)
    with Raw(member.endpoint) as raw:
        for number in range(20):
            raw.put(f"more{number}", "v" * 900)
    member.stop()
    output(UTL, "migrate", "--data-dir", member.data, "--to-storage", "bbolt")
    old, copy = (os.path.join(data, "member/snap/db") for data in (member.data, f"{folder}/copy"))
    orphan_all_but_one_child(old)
    expect_in(WARNING, warnings(member.data))
    received = os.path.join(os.path.dirname(copy), f"{1:016x}.snap.db")
    for result, command in (
            (copy, "migrate --data-dir {0}/copy --to-storage bbolt"),
            (received, "migrate --data-dir {0}/copy --to-storage bbolt"),
            (copy, "migrate --data-dir {0}/copy --target-version 3.6"),
            (copy, "defrag --data-dir {0}/copy"),
            (f"{folder}/saved", "snapshot save {0}/saved --data-dir {0}/copy"),
            (f"{folder}/new/member/snap/db", "snapshot restore {0}/copy/member/snap/db "
             "--skip-hash-check --bump-revision 0 --to-storage bbolt --data-dir {0}/new")):
        copy_tree(member.data, f"{folder}/copy")
        if result == received:
            shutil.copy(old, received)
        output(UTL, *command.format(folder).split())
        expect(has_lone_branch(result), False, command)
        expect(output(UTL, "hashkv", result), output(UTL, "hashkv", old), command)
    expect(WARNING in warnings(f"{folder}/saved"), False)


def upstream_compacts(folder, cure=None):
    """`cure` is the program that rewrites the backup of release 0.3.0."""
    theirs, member, backup = upstream(), Member(folder), f"{folder}/snapshot.db"
    if cure:
        revision = unpack("0.3.0-lone-branch", folder)["writes"][-1][0]
    else:
        revision = fill_124_leaves(member.start())
        member.ctl("snapshot", "save", backup)
        member.stop()
    expect(has_lone_branch(backup), cure is not None)
    etcdutl = os.path.join(os.path.dirname(theirs), "etcdutl")
    if cure == "etcd-utl":
        output(UTL, "snapshot", "save", f"{folder}/again.db", "--data-dir", backup)
        backup = f"{folder}/again.db"
    member.data, member.program = f"{folder}/restored", theirs
    output(etcdutl, "snapshot", "restore", backup, "--data-dir", member.data)
    if cure == "etcdutl":
        output(etcdutl, "defrag", "--data-dir", member.data)
    member.start().ctl("compaction", "--physical", str(revision))
    member.stop()
    expect(member.start().ctl("get", "key468"), f"key468\n{'v' * 900}\n")
    go_on(alone(member))


def register(tap):
    tap.case("trees: every count of equal rows", every_count, 0, (300, 170), 90)
    tap.case("trees: every count of mixed rows", every_count, 1, (1500, 1000), 120)
    for seed, sizes, rows_max in ((2, (700, 2000), 150), (3, (3000, 10), 100), (4, (600, 0), 250)):
        tap.long_case(f"trees: every count of rows of up to {sizes} bytes", every_count, seed,
                      sizes, rows_max)
    tap.case("trees: revisions that fill a branch", revisions, 123, BUCKETS)
    tap.long_case("trees: revisions that fill two branches", revisions, 2 * 123, BUCKETS)
    tap.long_case("trees: revisions that fill a branch of branches", revisions, 123 * 123, 1)
    tap.case("trees: each command rewrites a lone branch", each_command_rewrites_a_lone_branch)
    tap.long_case("trees: upstream compacts our backup", upstream_compacts)
    for cure in ("etcd-utl", "etcdutl"):
        tap.long_case(f"trees: upstream compacts a backup of 0.3.0 after {cure}", upstream_compacts,
                      cure)
