"""The scrubber finds damage that no request has met, and nothing where there is none."""

import glob
import os
import re
import resource
import signal
import subprocess

from bad_disk import fault, with_shim
from harness import DEADLINE_S, Member, expect, expect_in, until
from repair import ROW, expect_repaired, filled
from sample import db, fill, flip, metric, noise, put_all

CLEAN = "etcd_server_scrub_last_clean_timestamp_seconds"
PROGRESS = "etcd_server_scrub_progress_ratio"
OFTEN = "--scrub-interval=200ms"
INTACT = "finished a scrub; all is intact"


def pass_twice(member, line=INTACT):
    """Waits for a whole pass that begins after this call."""
    before = member.log().count(line)
    until(lambda: member.log().count(line) >= before + 2, line, deadline_s=5 * DEADLINE_S)


def it_finds_damage_in_the_wal_and_in_the_store(folder):
    m = Member(folder, OFTEN).start()
    fill(m)
    pass_twice(m)
    m.stop()
    clean = metric(m.start(), CLEAN)
    assert clean > 0, "the time of the last clean pass outlives a restart"
    (segment,) = glob.glob(f"{m.data}/member/wal/*.wal")
    flip(segment, ROW)
    until(lambda: metric(m, "etcd_server_scrub_wal_damaged") == 1, "damage in the WAL")
    line = until(lambda: re.search("WAL is damaged.*", m.log()), "a log line")[0]
    expect_in(os.path.basename(segment), line)
    flip(db(m), ROW)
    until(lambda: metric(m, "etcd_mvcc_db_damaged") == 1, "damage in the store")
    until(lambda: "/noise/1" in m.log(), "a line that names the key")


def failed_reads_are_no_lasting_damage(folder):
    m = Member(folder, OFTEN, "--sandbox=off")  # the shim removes the fault's file
    fill(with_shim(m).start())
    for once in (f"{folder}/bad-read-db", f"{folder}/bad-read-wal"):
        open(once, "w").close()
        until(lambda path=once: not os.path.exists(path), "a read that fails")
        until(lambda: m.log().rfind(INTACT) > m.log().rfind("reading again") > 0
              or "damage" in m.log(), "the end of the pass")
        expect(re.findall(".*damage.*", m.log()), [])
    with fault("bad-read", m):
        until(lambda: metric(m, "etcd_mvcc_db_damaged") == 1, "a verdict")
    until(lambda: "the store is intact again" in m.log(), "a recheck")
    until(lambda: m.http("/readyz")[0] == 200, "readiness")
    m.ctl("put", "after", "1")


def it_leads_to_a_repair(folder):
    cluster, pairs = filled(folder, OFTEN)
    flip(db(cluster[0]), ROW)
    expect_repaired(cluster, cluster[0], pairs)
    pass_twice(cluster[0])


def writes_compactions_and_defragmentations_are_no_damage(folder):
    m = Member(folder, "--scrub-interval=1s", "--snapshot-count=20", "--max-wals=2").start()
    for turn in range(10):
        put_all(m, {f"/{n}": noise(100 + n * 700, turn) for n in range(150)})
        m.ctl("lease", "grant", "2")
        if turn % 3 == 0:
            m.ctl("compaction", re.search(r'"revision":(\d+)', m.ctl("get", "a", "-w", "json"))[1])
        if turn % 7 == 0:
            m.ctl("defrag")
    pass_twice(m)
    expect(re.findall(".*(?:damage|cannot go on).*", m.log()), [])


def a_pass_ends_although_the_member_keeps_restarting(folder):
    m = Member(folder, "--scrub-interval=0").start()
    put_all(m, {f"/{n}": noise(100000, n) for n in range(40)})
    m.stop()
    expect(os.path.exists(f"{m.data}/member/scrub"), False, "it was off")
    m.flags = ("--scrub-interval=4s",)
    starts = 0
    while metric(m.start(), CLEAN) == 0:
        before, starts = metric(m, PROGRESS), starts + 1
        until(lambda before=before: metric(m, PROGRESS) != before, "a slice")
        m.stop()
        assert starts < 100
    assert starts > 1


def cached_bytes(path):
    command = ["fincore", "--bytes", "--noheadings", "--output=RES", path]
    return int(subprocess.run(command, capture_output=True, check=True).stdout)


def it_reads_the_disk_and_not_the_cache(folder):
    m = Member(folder, "--scrub-interval=1s").start()
    put_all(m, {f"/{n}": noise(100000, n) for n in range(100)})
    m.stop()
    m.start()
    with open(db(m), "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    before = cached_bytes(db(m))
    pass_twice(m)
    assert cached_bytes(db(m)) < before + 1000000, (before, cached_bytes(db(m)))


def a_fault_in_the_map_has_a_last_line(folder):
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    m = Member(folder).start()
    fill(m)
    m.stop()
    os.truncate(db(m.start()), 2 * 4096)
    m.ctl("--command-timeout=1s", "get", "/noise/1", check=False)
    expect(m.child.wait(), -signal.SIGBUS)
    expect_in(f"SIGBUS: the store {db(m)} cannot be read", m.log().splitlines()[-1])


def register(tap):
    for add, case in (
        (tap.case, it_finds_damage_in_the_wal_and_in_the_store),
        (tap.case, failed_reads_are_no_lasting_damage),
        (tap.case, a_fault_in_the_map_has_a_last_line),
        (tap.long_case, it_leads_to_a_repair),
        (tap.long_case, writes_compactions_and_defragmentations_are_no_damage),
        (tap.long_case, a_pass_ends_although_the_member_keeps_restarting),
        (tap.long_case, it_reads_the_disk_and_not_the_cache),
    ):
        add("scrub: " + case.__name__.replace("_", " "), case)
