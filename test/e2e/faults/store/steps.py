"""Commits reach the device in steps. This relies on how LMDB writes, so the server is traced."""

import os
import pathlib
import re
import subprocess

from bad_disk import SHIM
from disks import member_on
from disks import volume as mounted
from emulated import UNLIMITED, Profile, Volume
from harness import ROOT, Member, Skip, expect, expect_in, until
from sample import db

UNIT, UNITS_MAX, PAGE = 64 * 1024, 64, 4096
# Another thread's event can split a call over two lines; the second begins with "<...".
CALL = re.compile(r"(?m)^\d+ +(?:<\.+ )?(pwrite64|writev|sync_file_range|fdatasync)\b.* = (\d+)")
LARGE_REQUESTS = "--max-request-bytes=40000000"
VALUE = "v" * 1000000


def traced(folder, *options, **more):
    """Returns a member whose calls on the store are traced, and the file with the trace."""
    if subprocess.run(["strace", "-o", os.devnull, "true"], check=False).returncode != 0:
        raise Skip("strace may not trace")
    m = Member(folder, "--store-compression=none", LARGE_REQUESTS, **more)
    trace = f"{folder}/trace"
    m.wrap = ["strace", "-Df", "-s0", f"-o{trace}", f"-P{db(m)}",
              "-etrace=pwrite64,writev,sync_file_range,fdatasync", *options]
    return m.start(), pathlib.Path(trace)


def calls_after_stop(m, trace):
    m.stop()
    until(lambda: re.search(rf"(?m)^{m.child.pid} +\+\+\+", trace.read_text()), "the trace's end")
    return [(name, int(result)) for name, result in CALL.findall(trace.read_text())]


def check_steps(calls, bytes_max):
    """No more is written between two waits, and each meta record follows a sync of all pages."""
    waiting = unsynced = 0
    for name, size in calls:
        if name in ("sync_file_range", "fdatasync"):
            waiting, unsynced = 0, unsynced if name == "sync_file_range" else 0
        elif size < PAGE:
            expect(unsynced, 0, "unsynced bytes before a meta record")
        else:
            waiting, unsynced = waiting + size, unsynced + size
            assert waiting <= bytes_max, calls


def put_megabytes(m, count=6, check=True):
    txn = "\n" + "".join(f"put k{i} {VALUE}\n" for i in range(count)) + "\n\n"
    m.ctl("txn", "--interactive=false", LARGE_REQUESTS, input=txn, check=check)


def a_large_commit_shows_progress(folder):
    m, trace = traced(folder)
    put_megabytes(m)
    calls = calls_after_stop(m, trace)
    assert sum(size for _, size in calls) > 6 * len(VALUE), calls
    check_steps(calls, UNITS_MAX * UNIT)
    expect(m.start().ctl("get", "k5", "--print-value-only"), VALUE + "\n")


def metric(m, name):
    return float(re.search(rf"(?m)^{name} (\S+)", m.http("/metrics")[2])[1])


def commits_yield_on_a_slow_disk(folder):
    """Commits yield only while entries commit, which a busy machine may interrupt."""
    shim = SHIM.replace("baddisk", "slowsync")
    m, trace = traced(folder, env={"LD_PRELOAD": shim, "SLOWSYNC_MS": "2"})
    until(lambda: m.ctl("put", "a", check=False, input=VALUE)
          and metric(m, "etcd_disk_background_yield_seconds_total") > 0,
          "a commit that yields", pause_s=0.2)
    calls = calls_after_stop(m, trace)
    assert ("sync_file_range", 0) in calls, calls
    check_steps(calls, UNITS_MAX * UNIT)


def on_a_fast_disk_large_values_do_not_yield_to_late_syncs(folder):
    late = pathlib.Path(folder, "late")
    env = {"LD_PRELOAD": SHIM.replace("baddisk", "slowsync"), "SLOWSYNC_FILE": str(late)}

    def yielded_s():
        return metric(m, "etcd_disk_background_yield_seconds_total")

    def commit_large():
        size = metric(m, "etcd_mvcc_db_total_size_in_bytes")
        m.ctl("put", "large", input=VALUE)
        until(lambda: metric(m, "etcd_mvcc_db_total_size_in_bytes") > size + 0.9 * len(VALUE),
              "its commit")

    with mounted(folder, "tmpfs", 1024) as path:
        m = member_on(folder, path, "--store-compression=none", env=env).start()
        for _ in range(30):
            m.ctl("put", "small", "v")
        commit_large()
        late.touch()
        before = yielded_s()
        commit_large()
        commit_large()
        expect(yielded_s(), before)
        until(lambda: m.ctl("put", "smaller", input=VALUE[:60000]) and yielded_s() > before,
              "a commit of smaller values that yields")
        m.stop()


def a_failed_step_ends_the_member_and_loses_nothing(folder):
    m, _ = traced(folder, "-einject=sync_file_range:error=EIO:when=1")
    put_megabytes(m, check=False)
    until(lambda: m.child.poll() is not None, "its end")
    expect_in("cannot commit the store", m.log())
    m.kill()
    m.wrap = []
    expect(m.start().ctl("get", "k5", "--print-value-only"), VALUE + "\n")


def a_system_that_refuses_steps_commits_all_the_same(folder):
    m, trace = traced(folder, "-einject=sync_file_range:error=ENOSYS")
    put_megabytes(m)
    calls_after_stop(m, trace)
    expect_in("ENOSYS", trace.read_text())


def a_disk_that_makes_progress_is_not_hung(folder):
    """The WAL and the commit each take ten seconds, which is more than the request timeout."""
    with Volume(folder) as volume:
        m = member_on(folder, volume.path, "--store-compression=none", LARGE_REQUESTS).start()
        volume.limit(Profile(0, 3e6, 0))
        put_megabytes(m, 30, check=False)
        until(lambda: metric(m, "etcd_mvcc_db_total_size_in_bytes") > 30e6, "the commit", 120, 0.2)
        volume.limit(UNLIMITED)
        assert "_hung" not in m.log(), m.log()


def a_packagers_flags_leave_the_wrappers_visible_to_lmdb(folder):
    flags = ("-D_GNU_SOURCE", "-D_FILE_OFFSET_BITS=64", "-fvisibility=hidden", f"-I{ROOT}/libcore")
    source, built = f"{ROOT}/cmd/etcd-server/writes.c", f"{folder}/writes.o"
    subprocess.run(["gcc", *flags, "-c", source, "-o", built], check=True)
    symbols = subprocess.check_output(["readelf", "--symbols", "--wide", built], text=True)
    expect(sorted(re.findall(r"FUNC +GLOBAL +DEFAULT +\d+ (\w+)", symbols)),
           ["pwrite", "pwrite64", "writev"])


def register(tap):
    tap.long_case("steps: a disk that makes progress is not hung",
                  a_disk_that_makes_progress_is_not_hung)
    for case in (a_large_commit_shows_progress, commits_yield_on_a_slow_disk,
                 on_a_fast_disk_large_values_do_not_yield_to_late_syncs,
                 a_failed_step_ends_the_member_and_loses_nothing,
                 a_system_that_refuses_steps_commits_all_the_same,
                 a_packagers_flags_leave_the_wrappers_visible_to_lmdb):
        tap.case("steps: " + case.__name__.replace("_", " "), case)
