"""Offline tools read the writes that only the WAL holds."""

import glob
import json
import os
import shutil
import signal
import subprocess

from disks import content, tool, utl
from harness import Member, expect, expect_in, tree

NEVER_COMMITS = ("--backend-batch-interval", "1h")


def crashed(folder, *flags):
    """A killed member with some writes in its store and more in its WAL; also what it held."""
    member = Member(folder, *NEVER_COMMITS, *flags).start()
    lease = member.ctl("lease", "grant", "3600").split()[1]
    member.ctl("put", "leased", "1", "--lease", lease)
    member.ctl("put", "old", "1")
    member.ctl("put", "gone", "1")
    member.stop()
    member.start()
    member.ctl("lease", "revoke", lease)
    member.ctl("del", "gone")
    member.ctl("txn", input='value("old") = "1"\n\nput old 2\n\nput old wrong\n\n')
    member.ctl("put", "last", "acknowledged")
    held = content(member), member.hash_kv()
    member.kill()
    return member, held


def keys(data, *flags):
    return utl("get", data, "", "--prefix", *flags).stdout.split()


ALL = ["last", "acknowledged", "old", "2"]
STORED = ["gone", "1", "leased", "1", "old", "1"]


def every_reader_applies_the_wal(folder):
    member, (held, hashed) = crashed(folder)
    before = tree(member.data)
    temp = os.path.join(folder, "temp")
    os.mkdir(temp)
    env = {**os.environ, "TMPDIR": temp}
    backup, store = folder + "/backup.db", folder + "/extracted.db"
    expect(utl("snapshot", "save", backup, "--data-dir", member.data, env=env).stderr, "")
    tool("etcd-snap", "extract", member.data, "-o", store)
    for source in (member.data, backup, store):
        expect(keys(source), ALL, source)
    for program in ("etcd-utl", "etcd-snap"):
        exported = tool(program, "export", member.data, env=env).stdout.splitlines()
        expect(json.loads(exported[0]), {"revision": held[0], "count": 2})
        seen = json.loads(tool(program, "hashkv", member.data, "-w", "json").stdout)
        expect((seen["hash"], seen["hashRevision"]), (hashed[0], hashed[2]))
        tool(program, "diff", member.data, backup)
    summary = json.loads(utl("snapshot", "status", member.data, "-w", "json").stdout)
    expect(summary["revision"], held[0])
    dumped = json.loads(tool("etcd-snap", "dump", member.data, "-w", "json").stdout)
    expect(dumped["revision"], held[0])
    expect(tree(member.data), before, "the data directory is not changed")
    expect(os.listdir(temp), [], "no temporary file is left")
    expect(content(member.start()), held)


# Sends the program a signal when the copy of the store and its lock file both exist, or when an
# output file has been written.
INTERRUPTER = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
static void interrupt(const char *place)
{
    if (strcmp(getenv("PLACE"), place) == 0) raise(atoi(getenv("SIGNAL")));
}
int mdb_txn_commit(void *txn)
{
    interrupt("copy");
    return ((int (*)(void *))dlsym(RTLD_NEXT, "mdb_txn_commit"))(txn);
}
int rename(const char *from, const char *to)
{
    interrupt("output");
    return ((int (*)(const char *, const char *))dlsym(RTLD_NEXT, "rename"))(from, to);
}
"""


def an_interrupted_reader_leaves_no_file(folder):
    member, _ = crashed(folder)
    data, temp, library = member.data, folder + "/temp", folder + "/interrupter.so"
    os.mkdir(temp)
    build = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", library]
    subprocess.run(build, input=INTERRUPTER, text=True, check=True)

    def interrupted(number, place, *command, handling="--default-signal"):
        settings = (f"TMPDIR={temp}", f"LD_PRELOAD={library}", f"SIGNAL={number:d}")
        done = tool(*command, status=None, wrap=("env", handling, *settings, f"PLACE={place}"))
        expect(os.listdir(temp), [], f"files left by {command}")
        return done

    for number, place, *command in (
        (signal.SIGINT, "copy", "etcd-utl", "get", data, "old"),
        (signal.SIGTERM, "copy", "etcd-utl", "export", data),
        (signal.SIGHUP, "copy", "etcd-snap", "export", data),
        (signal.SIGINT, "copy", "etcd-utl", "snapshot", "save", temp + "/db", "--data-dir", data),
        (signal.SIGTERM, "output", "etcd-snap", "extract", data, "-o", temp + "/db"),
    ):
        expect(interrupted(number, place, *command).returncode, -number, str(command))
    get = ("etcd-utl", "get", data, "old")
    under_nohup = interrupted(signal.SIGHUP, "copy", *get, handling="--ignore-signal=HUP")
    expect((under_nohup.returncode, under_nohup.stdout), (0, "old\n2\n"))


def a_store_file_is_read_alone(folder):
    member, _ = crashed(folder)
    expect(keys(member.data + "/member/snap/db"), STORED)
    expect(keys(member.data, "--store-only"), STORED)


def a_wal_elsewhere_is_named_or_missed(folder):
    wal = folder + "/wal"
    member, _ = crashed(folder, "--wal-dir", wal)
    missed = utl("get", member.data, "", "--prefix")
    expect(missed.stdout.split(), STORED)
    expect_in("warning: no WAL found", missed.stderr)
    expect(keys(member.data, "--wal-dir", wal), ALL)
    backup = folder + "/backup.db"
    utl("snapshot", "save", backup, "--data-dir", member.data, "--wal-dir", wal)
    utl("diff", backup, member.data, "--wal-dir", wal)
    utl("diff", member.data, member.data, "--wal-dir", wal, "--wal-dir2", wal)
    utl("diff", member.data, member.data, "--wal-dir", wal, status=1)


def segment_of(member):
    return glob.glob(member.data + "/member/wal/*.wal")[0]


def overwrite(path, found, new):
    with open(path, "r+b") as segment:
        segment.seek(segment.read(1 << 20).index(found))
        segment.write(new)


def a_damaged_wal_is_an_error(folder):
    member, _ = crashed(folder)
    overwrite(segment_of(member), b"wrong", b"right")
    backup = folder + "/backup.db"
    for command in (
        ("export", member.data),
        ("snapshot", "save", backup, "--data-dir", member.data),
    ):
        done = utl(*command, status=1)
        expect(done.stdout, "")
        expect_in("--store-only", done.stderr)
    expect(os.path.exists(backup), False)
    expect(keys(member.data, "--store-only"), STORED)


def a_wal_that_ends_before_the_store_is_an_error(folder):
    member, _ = crashed(folder)
    shutil.copytree(member.data + "/member/wal", folder + "/old")
    member.start().stop()
    done = utl("export", member.data, "--wal-dir", folder + "/old", status=1)
    expect_in("but the store has applied index", done.stderr)


def a_torn_write_is_left_out(folder):
    member = Member(folder, *NEVER_COMMITS).start()
    member.ctl("put", "whole", "1")
    member.ctl("put", "torn", "x" * 4000)
    member.kill()
    overwrite(segment_of(member), b"x" * 4000, b"x" * 1000 + bytes(8000))
    expect(keys(member.data), ["whole", "1"])


CASES = [
    every_reader_applies_the_wal,
    an_interrupted_reader_leaves_no_file,
    a_store_file_is_read_alone,
    a_wal_elsewhere_is_named_or_missed,
    a_damaged_wal_is_an_error,
    a_wal_that_ends_before_the_store_is_an_error,
    a_torn_write_is_left_out,
]
LONG = []
