"""What a member does when memory or the store is nearly full: --memory-limit, and the quota."""
import re
import subprocess
import threading

from harness import Member, expect, expect_in, until
from metrics import samples

REFUSED = "etcdserver: memory limit exceeded"
USE = r"uses \d\d MB: \d\d MB for the index of \d+ keys; .* for 0 watchers"
MIB = 1 << 20
LONG = "k" * 2000  # a key is in memory, its value is not


def pairs(first, count, value="v"):
    return "".join(f"{i:08d}{LONG}\0{value}\0" for i in range(first, first + count))


def refused(m, *arguments, input=None):
    """What is not refused at once, for memory was freed, is when the writer beside it has used that up."""
    def is_refused():
        done = m.ctl("--command-timeout", "1s", *arguments, check=False, input=input)
        return done.returncode != 0 and REFUSED in done.stderr
    until(is_refused, f"{arguments[:2]} is refused")


class Writer:
    """Puts keys of its own, and takes up what is free again, until its end."""

    def __init__(self, m):
        self.m, self.over, self.wrong = m, threading.Event(), []
        self.thread = threading.Thread(target=self.work, daemon=True)

    def work(self):
        for first in range(0, 10000000, 4000):
            if self.over.is_set():
                return
            done = self.m.ctl("import", "--null", "--batch", "50", check=False,
                              input=pairs(first, 4000))
            if done.returncode != 0 and REFUSED not in done.stderr:
                self.wrong.append(done)

    def __enter__(self):
        self.thread.start()
        until(lambda: shedding(self.m) == 2, "memory at its limit")
        return self

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()
        expect(self.wrong, [])


def shedding(m):
    return samples(m)["etcd_server_memory_shedding"]


def what_needs_memory_is_refused(folder):
    m = Member(folder, "--memory-limit", "64MiB").start()
    lease = m.ctl("lease", "grant", "1000").split()[1]
    for key in ("a", "last"):
        m.ctl("put", key, "1")
    with Writer(m):
        for command in (("put", "b", "1"), ("lease", "grant", "60"), ("watch", "a"), ("get", "0", "--prefix"),
                        ("get", "0", "--prefix", "--limit", "5"), ("snapshot", "save", folder + "/copy")):
            refused(m, *command)
        refused(m, "txn", input='\nput b "1"\n\n\n')
        until(lambda: re.search(r"broken +memory .* limit of .* " + USE,
                                m.ctl("doctor", check=False).stdout), "doctor's finding")
        until(lambda: re.search(r"\(short of memory\)\ndefault " + USE, m.ctl("top", "--count=1")),
              "the mark in top")
        assert samples(m)["etcd_server_memory_in_use_bytes"] > 16 * MIB
        # What tells, frees or keeps goes on.
        expect(m.ctl("get", "a"), "a\n1\n")
        counted = m.ctl("get", "0", "--prefix", "--count-only", "-w", "fields")
        expect(int(counted.split('"Count" : ')[1]) > 1000, True, counted)
        for command in (("endpoint", "status"), ("alarm", "list"), ("member", "list"), ("endpoint", "health"), ("defrag",),
                        ("lease", "keep-alive", "--once", lease), ("lease", "revoke", lease), ("del", "b")):
            m.ctl(*command)
        m.ctl("txn", input="\ndel a\n\n\n")
    seen = samples(m)
    expect(seen["etcd_server_memory_limit_bytes"], 64 * MIB)
    expect(seen["etcd_server_memory_refused_total"] >= 7, True, "refusals are counted")
    cure(m)


def cure(m):
    """Deletes, compacts and defragments: everything goes again. A compaction keeps the tombstones of its own revision, so what
    was deleted last must be small; the store's pages of a large commit go with the old file."""
    m.ctl("del", "0", "--prefix")
    m.ctl("del", "last")
    revision = m.ctl("get", "x", "-w", "fields").split('"Revision" : ')[1].split("\n")[0]
    m.ctl("compact", revision, "--physical")
    m.ctl("defrag")
    until(lambda: shedding(m) == 0, "memory below its limit")
    m.ctl("put", "b", "1")
    expect(m.ctl("get", "", "--prefix"), "b\n1\n")
    expect_in("memory use is well below the limit again", m.log())
    told = re.findall(r"memory use (?:is approaching|has reached|is well below)", m.log())
    expect((told[0], "memory use has reached" in told), ("memory use is approaching", True), told)


def a_watch_that_stands_goes_on(folder):
    m = Member(folder, "--memory-limit", "64MiB").start()
    watch = subprocess.Popen([m.program.replace("etcd-server", "etcd-ctl"), "--endpoints", m.endpoint, "watch", "a"],
                             stdout=subprocess.PIPE, text=True)
    try:
        until(lambda: samples(m)["etcd_debugging_mvcc_watcher_total"] == 1, "a watcher")
        m.ctl("put", "a", "1")
        with Writer(m):
            m.ctl("del", "a")
        expect([watch.stdout.readline() for _ in range(5)], ["PUT\n", "a\n", "1\n", "DELETE\n", "a\n"])
    finally:
        watch.kill()
        watch.communicate()


def without_a_limit_nothing_is_refused(folder):
    m = Member(folder).start()
    m.ctl("import", "--null", "--batch", "50", input=pairs(0, 15000))
    seen = samples(m)
    expect((seen["etcd_server_memory_limit_bytes"], seen["etcd_server_memory_shedding"]), (0, 0))
    expect("memory" in m.log(), False, "a line about memory")


def bad_limits_are_told(folder):
    for value, why in (("1MiB", "is too small; the minimum is 67108864"),
                       ("5 MiB", "expected a number of bytes"),
                       ("MiB", "expected a number of bytes"), ("-1", "expected a number of bytes"),
                       ("9999999999GiB", "expected a number of bytes")):
        status, log = Member(folder, "--memory-limit", value).fails()
        expect(status != 0, True, value)
        expect_in(why, log)


# --- the quota ---------------------------------------------------------------------------------------------------


def store(m, name="size"):
    return samples(m)[f"etcd_mvcc_db_total_{name}_in_bytes"]


def fill_store(m, first, last, mib):
    """Puts values of 64 KiB until the store has so many MiB."""
    value = "v" * 65000
    for i in range(first, last):
        m.ctl("put", f"{i:04d}", value)
        if store(m) >= mib * MIB:
            return i + 1
    raise AssertionError(f"{store(m)} bytes only")


def warnings(m):
    warning = r'approaching its quota; compact and defragment it","percent":(\d+)'
    return [int(n) for n in re.findall(warning, m.log())]


def the_quota_warns_at_80_and_90_percent(folder):
    m = Member(folder, "--quota-backend-bytes", str(4 * MIB), "--backend-batch-interval", "10ms",
               "--store-compression=none").start()
    expect(warnings(m), [])
    at = fill_store(m, 0, 100, 3.3)
    until(lambda: 80 in warnings(m), "a warning at 80 %")
    expect(samples(m)["etcd_server_quota_warning_percent"], 80)
    fill_store(m, at, 100, 3.62)
    until(lambda: 90 in warnings(m), "a warning at 90 %")
    expect(warnings(m), [80, 90])
    m.stop()
    m.start()
    expect(warnings(m), [90])  # a start tells where it stands


def churn(m):
    """Fills most of the quota with history that is then compacted: free pages inside of the file."""
    fill_store(m, 0, 100, 3.7)
    m.ctl("del", "", "--prefix")
    revision = m.ctl("get", "x", "-w", "fields").split('"Revision" : ')[1].split("\n")[0]
    m.ctl("compact", revision, "--physical")
    until(lambda: store(m, "size_in_use") < MIB, "free pages")


def the_quota_counts_no_free_pages(folder):
    m = Member(folder, "--quota-backend-bytes", str(4 * MIB), "--backend-batch-interval", "10ms",
               "--store-compression=none").start()
    churn(m)
    m.ctl("put", "large", input="v" * 500000)
    expect(samples(m)["etcd_server_quota_warning_percent"], 0)
    m.stop()
    m.flags += ("--quota-backend-in-use=false",)
    m.start()
    m.ctl("put", "large", input="v" * 500000)
    m.stop()


def add(tap):
    tap.long_case("memory: what needs more is refused, what frees it goes on",
                  what_needs_memory_is_refused)
    tap.long_case("memory: a watch that stands goes on", a_watch_that_stands_goes_on)
    tap.case("memory: without a limit nothing is refused", without_a_limit_nothing_is_refused)
    tap.case("memory: bad limits are told", bad_limits_are_told)
    tap.case("quota: warnings at 80 and 90 %", the_quota_warns_at_80_and_90_percent)
    tap.case("quota: free pages do not count", the_quota_counts_no_free_pages)
