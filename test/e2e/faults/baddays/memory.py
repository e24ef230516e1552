"""Memory at a restart, address space, locked memory, and what other LMDB users leave behind."""

import glob
import os
import subprocess
import sys

from disks import MB, content, logged, needs_root, status
from harness import ROOT, Member, expect, expect_in, tree, until
from raw import Raw

GB = 1 << 30


def proc_bytes(member, field):
    with open(f"/proc/{member.child.pid}/status") as lines:
        return next(int(line.split()[1]) * 1024 for line in lines if line.startswith(field + ":"))


def overwrite(member, count):
    with Raw(member.endpoint) as raw:
        for i in range(count):
            revision = raw.put("k", bytes([i % 256]) * 1000000).header[3]
            expect(raw.compact(revision).code, 0)


def a_restart_does_not_load_applied_entries(folder):
    member = Member(folder).start()
    overwrite(member, 60)
    expect(logged(member, "saved snapshot"), [], "the WAL has to be read from its start")
    held = content(member)
    member.kill()
    expect(content(member.start()), held)
    peak = proc_bytes(member, "VmHWM")
    expect(peak < 50 * MB, True, f"peak of {peak} bytes")
    overwrite(member, 1)
    held = content(member)
    member.stop()
    os.truncate(member.data + "/member/snap/db", 8192)
    expect(content(member.start()), held, "a damaged store is rebuilt from all entries")


def snapshots_bound_the_wal_by_bytes(folder):
    member = Member(folder, "--max-wals", "2").start()
    overwrite(member, 300)
    wal = member.data + "/member/wal/*.wal"
    until(lambda: len(glob.glob(wal)) <= 2, "old segments are removed")
    held = content(member)
    member.kill()
    expect(content(member.start()), held)
    expect(proc_bytes(member, "VmHWM") < 50 * MB, True)


def it_works_with_little_address_space(folder, gigabytes):
    member = Member(folder, wrap=("prlimit", f"--as={gigabytes * GB}")).start()
    member.ctl("put", "a", "1")
    for _ in range(3):
        member.ctl("defrag")
    expect(member.ctl("get", "a"), "a\n1\n")


def a_store_outgrows_its_first_map(folder):
    """Under this limit the map starts far below the size that the store reaches."""
    flags = ("--quota-backend-bytes", "-1", "--io-threads", "1")
    wrap = ("env", "MALLOC_ARENA_MAX=1", "prlimit", f"--as={GB}")
    member = Member(folder, *flags, wrap=wrap).start()
    with Raw(member.endpoint) as raw:
        for i in range(450):
            expect(raw.put(f"k{i}", bytes(1000000)).code, 0, member.log()[-2000:])
    member.stop()
    member.wrap[-1] = f"--as={400 * MB}"
    code, log = member.fails()
    expect(code, 1)
    expect_in("cannot map 5", log)
    expect_in(f"the address space limit is {400 * MB} bytes", log)


def limited_locking(limit):
    """Root may exceed the limit, unless it gives that capability up."""
    drop = ("setpriv", "--bounding-set=-ipc_lock") if os.geteuid() == 0 else ()
    return (*drop, "prlimit", f"--memlock={limit}")


def mlock_needs_only_the_size_of_the_store(folder):
    needs_root()
    member = Member(folder, "--memory-mlock", wrap=limited_locking(8 * MB)).start()
    overwrite(member, 1)
    member.ctl("defrag")
    size = status(member)["dbSize"]
    expect(size <= proc_bytes(member, "VmLck") < 2 * size, True)
    member.stop()
    member.wrap = list(limited_locking(65536))
    code, log = member.fails()
    expect(code, 1)
    expect_in(f"cannot lock {size} bytes", log)
    expect_in("the limit is 65536 bytes", log)


READER = """
import ctypes, os, sys
lmdb = ctypes.CDLL("liblmdb.so.0")
env, txn = ctypes.c_void_p(), ctypes.c_void_p()
RDONLY, NOSUBDIR = 0x20000, 0x4000
assert lmdb.mdb_env_create(ctypes.byref(env)) == 0
if lmdb.mdb_env_open(env, sys.argv[1].encode(), RDONLY | NOSUBDIR, 0o600) != 0:
    sys.exit(3)
assert lmdb.mdb_txn_begin(env, None, RDONLY, ctypes.byref(txn)) == 0
print("reading", flush=True)
sys.stdin.read()
os.kill(os.getpid(), 9)
"""


def a_killed_reader_does_not_stop_page_reuse(folder):
    member = Member(folder).start()
    command = [sys.executable, "-c", READER, member.data + "/member/snap/db"]
    expect(subprocess.run(command, input="").returncode, 3, "a running member's store is refused")
    member.stop()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader:
        expect(reader.stdout.readline(), b"reading\n")
        member.start()
    expect(reader.returncode, -9)
    until(lambda: logged(member, "cleared store readers"), "the reader is cleared")
    with Raw(member.endpoint) as raw:
        for _ in range(40):
            expect(raw.compact(raw.put("k", bytes(100000)).header[3], physical=True).code, 0)
    expect(status(member)["dbSize"] < 2 * MB, True)


def a_store_of_another_lmdb_format_is_refused_untouched(folder):
    member = Member(folder).start()
    member.ctl("put", "a", "1")
    member.stop()
    path = member.data + "/member/snap/db"
    with open(path, "rb") as store:
        pages = store.read()
    metas = (pages[:4096], pages[4096:8192])
    version_2 = [page[:20] + b"\2" + page[21:] for page in metas]
    longer_header = [page[:8] + bytes(8) + page[8:20] + b"\3" + page[21:-8] for page in metas]
    for changed in (version_2, longer_header):
        with open(path, "r+b") as store:
            store.write(b"".join(changed))
        before = tree(member.data)
        code, log = member.fails()
        expect(code, 1)
        expect_in("LMDB", log)
        expect(tree(member.data), before)


def another_lmdb_library_is_refused(folder):
    source = "char *mdb_version(int *a, int *b, int *c) { *a = 1; *b = *c = 0; return 0; }"
    build = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", folder + "/lmdb.so"]
    subprocess.run(build, input=source, text=True, check=True)
    member = Member(folder, env={"LD_PRELOAD": folder + "/lmdb.so"})
    code, log = member.fails()
    expect(code, 1)
    expect_in("LMDB 1.0.0 is not supported", log)
    expect(os.path.exists(member.data), False)


def another_lmdb_header_is_refused_at_build(folder):
    """Preprocesses a file of the store with an lmdb.h that has nothing but a version."""
    libcore = os.path.join(ROOT, "libcore")
    command = ["cc", "-E", "-I", folder, "-I", libcore, libcore + "/backend/backend_lmdb.c"]
    for version, accepted in (
        ((0, 9, 14), True),
        ((0, 9, 70), True),
        ((0, 9, 90), False),
        ((0, 8, 0), False),
        ((1, 0, 0), False),
        ((1, 9, 0), False),
    ):
        with open(folder + "/lmdb.h", "w") as header:
            for part, number in zip(("MAJOR", "MINOR", "PATCH"), version, strict=True):
                header.write(f"#define MDB_VERSION_{part} {number}\n")
        done = subprocess.run(command, capture_output=True, text=True)
        refused = "LMDB 0.9.x with data format 1 is required" in done.stderr
        expect((done.returncode == 0, refused), (accepted, not accepted), done.stderr)


CASES = [
    a_restart_does_not_load_applied_entries,
    (it_works_with_little_address_space, 16),
    (it_works_with_little_address_space, 2),
    a_killed_reader_does_not_stop_page_reuse,
    a_store_of_another_lmdb_format_is_refused_untouched,
    another_lmdb_library_is_refused,
    another_lmdb_header_is_refused_at_build,
]
LONG = [
    snapshots_bound_the_wal_by_bytes,
    a_store_outgrows_its_first_map,
    mlock_needs_only_the_size_of_the_store,
]
