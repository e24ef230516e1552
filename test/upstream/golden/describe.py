"""Records a data directory or a store, with what upstream's tools and libraries read from it."""
import collections
import contextlib
import functools
import glob
import json
import os
import shutil
import struct
import subprocess
import tempfile
from pathlib import Path

from harness import ROOT, go_build
from server import tool

HERE = os.path.dirname(os.path.abspath(__file__))
HASHED_REVISIONS = 14  # the newest ones
DUMPS = {"dump-logs.txt": (), "dump-logs-all.txt": ("-start-index", "0"),
         "dump-logs-raw.txt": ("-raw",)}
DUMPED_BYTES_MAX = 1 << 20


@functools.cache
def probe_program():
    return go_build(f"{HERE}/probe", f"{ROOT}/build/probe")


def probe(*arguments):
    return json.loads(subprocess.check_output([probe_program(), *arguments]))


def copy(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)
    return target


@contextlib.contextmanager
def scratch_copy(source):
    """Upstream's tools change what they read."""
    with tempfile.TemporaryDirectory(prefix="etcd-golden-") as folder:
        yield copy(source, f"{folder}/{os.path.basename(source)}")


def write_expected(place, expected):
    Path(place, "expected.json").write_text(json.dumps(expected, indent=1))


def status(db):
    done = tool("v37", "etcdutl", "snapshot", "status", db, "-w", "json", check=False)
    return {"exit_code": done.returncode} if done.returncode else json.loads(done.stdout)


def hash_at(db, revision):
    done = tool("v37", "etcdutl", "hashkv", db, f"--rev={revision}", "-w", "json", check=False)
    if done.returncode:
        return {"rev": revision, "error": done.stderr.splitlines()[-1]}
    return {"rev": revision, **json.loads(done.stdout)}


def hashes(db):
    """At the newest revisions, and at one compacted and one future revision."""
    newest = hash_at(db, 0)
    last = newest["hashRevision"]
    first = max(1, newest["compactRevision"] - 1, last - HASHED_REVISIONS)
    return [newest, *(hash_at(db, revision) for revision in range(first, last + 2))]


def current_meta(db):
    with open(db, "rb") as file:
        (page_bytes,) = struct.unpack_from("<24xI", file.read(28))
        file.seek(0)
        pages = [file.read(page_bytes) for _ in range(2)]
    metas = [dict(zip(("ps", "root", "free", "hwm", "txid"),
                      struct.unpack_from("<24xI4xQ8xQQQ", page), strict=True)) for page in pages]
    return max(metas, key=lambda meta: meta["txid"])


def describe_store(db, place):
    with scratch_copy(db) as changed:
        found = {"snapshot_status": status(db), "bbolt_meta": current_meta(db),
                 **probe("rows", changed, f"{place}/db.tsv")}
        return {**found, "hashkv": hashes(changed)}


def record_snapshot(path, place):
    os.makedirs(place)
    shutil.copyfile(path, f"{place}/snapshot.db")
    expected = {"db": describe_store(path, place), "file_size": os.path.getsize(path)}
    with tempfile.TemporaryDirectory(prefix="etcd-golden-") as folder:
        done = tool("v37", "etcdutl", "snapshot", "restore", path, f"--data-dir={folder}/data",
                    check=False)
    expected["restore_exit_code"] = done.returncode
    if done.returncode:  # the rest of the message has checksums, or names a flag
        expected["restore_error_prefix"] = " ".join(done.stderr.splitlines()[-1].split()[:3])
    write_expected(place, expected)


def read_wal(data):
    with scratch_copy(f"{data}/member") as changed:
        return probe("read", changed)


def pack(data, place):
    os.makedirs(place)
    with scratch_copy(data) as sparse:
        subprocess.run(["tar", "--sparse", "-I", "xz -1", "-cf", f"{place}/data.tar.xz",
                        "-C", os.path.dirname(sparse), "data"], check=True)


def record_dumps(data, place):
    """The tool of 3.7.1 prints addresses in place of numbers, so this is that of 3.6."""
    for name, flags in DUMPS.items():
        done = tool("v36", "etcd-dump-logs", *flags, data, check=False)
        Path(place, name).write_text(f"$ etcd-dump-logs {' '.join(flags)} DATADIR\n{done.stdout}"
                                     + (done.stderr and f"stderr: {done.stderr}"))


def record_directory(data, place, origin, live=None):
    """`origin` has the command line that made the directory, which some tests read."""
    pack(data, place)
    Path(place, "MANIFEST.md").write_text(f"{origin}\n")
    expected = probe("records", f"{data}/member", f"{place}/wal-records.tsv")
    expected["wal"].update(read_wal(data))
    expected.update(db=describe_store(f"{data}/member/snap/db", place), live=live or {})
    write_expected(place, expected)
    for path in glob.glob(f"{data}/member/snap/*.snap"):
        shutil.copy(path, place)
    if sum(record.data_bytes for record in wal_records(place)) <= DUMPED_BYTES_MAX:
        record_dumps(data, place)


Record = collections.namedtuple("Record", "segment offset type data_bytes")


def wal_records(place):
    rows = (line.split("\t") for line in Path(place, "wal-records.tsv").read_text().splitlines())
    return [Record(row[0], int(row[1]), int(row[2]), int(row[4])) for row in rows]
