"""Settings that are seen from outside: what each does to a running member."""
import email.utils
import glob
import gzip
import json
import os
import re
import signal
import socket
import subprocess
import urllib.request

from background import Background
from disks import MB, fill_under, member_on, status, volume
from h2 import frame, header
from harness import BIN, Member, expect, expect_in, free_ports, until
from metrics import lines, samples
from raw import MAINTENANCE, Raw, message


def history_is_compacted_by_itself(folder):
    m = Member(folder, "--auto-compaction-retention", "1s").start()
    for i in range(5):
        m.ctl("put", "k", str(i))
    done = until(lambda: [line for line in lines(m, "completed auto periodic compaction") if line["revision"] >= 6],
                 "a compaction of what was put")
    expect(done[0]["compact-period"], "1s")
    expect(samples(m)["etcd_debugging_mvcc_compact_revision"] >= 6, True)
    expect_in("has been compacted", m.ctl("get", "k", "--rev", "4", check=False).stderr)
    expect(m.ctl("get", "k"), "k\n4\n")


def nothing_is_compacted_by_default(folder):
    m = Member(folder).start()
    m.ctl("put", "k", "v")
    expect((lines(m, "starting auto periodic compaction"), samples(m)["etcd_debugging_mvcc_compact_revision"]), ([], -1))


def a_compaction_goes_by_batches_with_pauses(folder):
    """100 revisions in batches of 10, half a second apart: not done at once, and a stop does not wait for it."""
    m = Member(folder, "--compaction-batch-limit", "10", "--compaction-sleep-interval", "500ms").start()
    with Raw(m.endpoint) as raw:
        for i in range(101):
            raw.put("k", str(i))
        raw.compact(101)
    until(lambda: samples(m)["etcd_debugging_mvcc_db_compaction_keys_total"] >= 10, "the first batch")
    seen = samples(m)
    expect(seen["etcd_debugging_mvcc_db_compaction_keys_total"] <= 30, True)
    expect(seen["etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_count"],
           seen["etcd_debugging_mvcc_db_compaction_keys_total"] / 10)
    expect(m.stop(), -15)
    m.flags = ("--compaction-batch-limit", "50")
    m.start()
    until(lambda: '"msg":"finished scheduled compaction"' in m.whole_log(), "the end of the compaction")
    expect((m.hash_kv()[1], m.ctl("get", "k")), (101, "k\n100\n"))


def pauses_beside_a_busy_process(folder, *flags, physical=False, then=None, megabytes=1000):
    """`then` gets the member once the history is written. The store is on a real file system,
    since portions that never sync are too short to wait for the processor."""
    pinned = ("taskset", "-c", str(min(os.sched_getaffinity(0))))
    with volume(folder, "ext4", megabytes) as path:
        m = member_on(folder, path, "--compaction-batch-limit=2", *flags, wrap=pinned).start()
        with Raw(m.endpoint) as raw:
            for i in range(80):
                raw.put("k", str(i))
        if then:
            then(m)
        busy = Background(folder, [*pinned, "sh", "-c", "echo busy; while :; do :; done"])
        busy.wait_for("busy")
        revision = status(m)["header"]["revision"]
        with Raw(m.endpoint) as raw:
            expect(raw.compact(revision, physical).code, 0)
        (line,) = until(lambda: [line for line in lines(m, "finished scheduled compaction")
                                 if line["compact-revision"] == revision], "its end")
    return line["paused"] != "0s"


def put_megabytes(m, keys):
    with Raw(m.endpoint) as raw:
        for key in keys:
            expect(raw.put(key, os.urandom(1100000)).code, 0)


def a_compaction_yields_a_busy_processor(folder):
    def pauses(name, *flags, **how):
        os.mkdir(f"{folder}/{name}")
        return pauses_beside_a_busy_process(f"{folder}/{name}", *flags, **how)
    expect(pauses("ordinary"), True)
    expect(pauses("awaited", physical=True), False)
    quota = "--quota-backend-bytes=2000000"
    expect(pauses("half", quota, then=lambda m: put_megabytes(m, "a")), False)


def a_compaction_hurries_on_a_small_disk(folder):
    def crowd(m):
        put_megabytes(m, "abcdefghijlmnop")
        m.ctl("snapshot", "save", f"{folder}/backup.db")  # waits for the store's commit
        fill_under(m, os.path.dirname(m.data), 10 * MB)
        until(lambda: 0 < samples(m)["etcd_server_disk_room_bytes"] < 15 * MB, "little room")
    expect(pauses_beside_a_busy_process(folder, then=crowd, megabytes=250), False)


def a_compaction_hurries_if_memory_is_short(folder):
    def grow_index(m):
        def sheds():
            for _ in range(10):
                raw.put(os.urandom(15000).hex(), "v")
            return samples(m)["etcd_server_memory_shedding"] > 0
        with Raw(m.endpoint) as raw:
            until(sheds, "a shortage of memory", 60, 0)
    expect(pauses_beside_a_busy_process(folder, "--memory-limit=64MiB", then=grow_index), False)


def a_batch_counts_the_revisions_that_stay(folder):
    m = Member(folder, "--compaction-batch-limit", "5").start()
    with Raw(m.endpoint) as raw:
        for i in range(20):
            raw.put(f"k{i}", "v")
        raw.compact(21, True)
    seen = samples(m)
    expect(seen["etcd_debugging_mvcc_db_compaction_keys_total"], 0)
    expect(seen["etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_count"], 5,
           "four full batches and the last one")


def snap_files(m):
    return len(glob.glob(os.path.join(m.data, "member/snap/*.snap")))


def take_snapshots(m):
    with Raw(m.endpoint) as raw:
        until(lambda: raw.put("k", "v") and snap_files(m) >= 3, "three .snap files at once")


def snap_files_are_purged_at_the_start(folder):
    m = Member(folder, "--snapshot-count", "2", "--max-snapshots", "1").start()
    take_snapshots(m)
    m.stop()
    m.flags = ("--max-snapshots", "1")
    m.start()
    until(lambda: snap_files(m) == 1, "one .snap file")


def snap_files_are_purged_periodically(folder):
    m = Member(folder, "--snapshot-count", "2", "--max-snapshots", "1").start()
    for _ in range(2):  # the first round may meet the purge at the start
        take_snapshots(m)
        until(lambda: snap_files(m) <= 2, "a purge", pause_s=0.2)


def a_start_defragments_when_it_is_worth_it(folder):
    m = Member(folder, "--store-compression=none").start()
    with Raw(m.endpoint) as raw:
        for i in range(40):
            raw.put(f"k{i % 4}", "v" * 200000)
        raw.compact(41, True)
    m.stop()
    m.flags = ("--bootstrap-defrag-threshold-megabytes", "1000")
    m.start()
    expect(len(lines(m, "Skipping defragmentation")), 1)
    before = samples(m)["etcd_mvcc_db_total_size_in_bytes"]
    content = m.hash_kv()
    m.stop()
    m.flags = ("--bootstrap-defrag-threshold-megabytes", "1")
    m.start()
    expect(len(lines(m, "finished defragmenting directory")), 1)
    expect(samples(m)["etcd_mvcc_db_total_size_in_bytes"] < before / 2, True)
    expect(m.hash_kv(), content)


def the_level_changes_while_it_runs(folder):
    m = Member(folder).start()
    m.ctl("put", "a", "1")
    expect(lines(m, "request stats"), [])
    m.child.send_signal(signal.SIGUSR1)
    until(lambda: '"level":"debug"' in m.log(), "the word about the level")
    m.ctl("put", "a", "2")
    until(lambda: lines(m, "request stats"), "a line of level debug")
    m.child.send_signal(signal.SIGUSR1)
    until(lambda: len(lines(m, "changed the log level")) == 2, "the second word about the level")
    before = len(lines(m, "request stats"))
    m.ctl("put", "a", "3")
    expect(len(lines(m, "request stats")), before)


def debug_vars_are_upstreams(folder):
    m = Member(folder).start()
    m.ctl("put", "a", "1")
    status, headers, body = m.http("/debug/vars")
    seen = json.loads(body)
    raft = seen["raft.status"]
    expect((status, headers["Content-Type"]), (200, "application/json; charset=utf-8"))
    expect(seen["cmdline"], m.command())
    expect(isinstance(seen["file_descriptor_limit"], int), True)
    expect(isinstance(seen["memstats"], dict), True)
    expect(sorted(raft), ["applied", "commit", "id", "lead", "leadtransferee", "progress", "raftState", "term", "vote"])
    expect((raft["raftState"], raft["lead"], raft["vote"]), ("StateLeader", raft["id"], raft["id"]))
    expect(raft["progress"], {raft["id"]: {"match": raft["commit"], "next": raft["commit"] + 1, "state": "StateReplicate"}})
    expect(m.http("/debug/vars", "POST")[0], 405)
    expect(m.http("/config/local/log")[0], 404)


def metrics_are_compressed_on_request(folder):
    m = Member(folder).start()
    until(lambda: "etcd_cluster_version" in m.http("/metrics")[2], "the last metric of the start")
    plain = m.http("/metrics")[2]
    for accepts, zipped in (("gzip", True), ("deflate, GZIP;q=0.5", True), ("br ,gzip", True), ("gzip;q=0", False),
                            ("gzip;q=0.0,deflate", False), ("identity", False), ("xgzip", False), ("gzipx", False)):
        request = urllib.request.Request(f"http://127.0.0.1:{m.port}/metrics", headers={"Accept-Encoding": accepts})
        with urllib.request.urlopen(request, timeout=20) as answer:
            body = answer.read()
            expect(answer.headers.get("Content-Encoding"), "gzip" if zipped else None, accepts)
            email.utils.parsedate_to_datetime(answer.headers["Date"])
        text = (gzip.decompress(body) if zipped else body).decode()
        expect([line for line in text.splitlines() if line.startswith("# TYPE")],
               [line for line in plain.splitlines() if line.startswith("# TYPE")], accepts)
    expect(m.http("/metrics", "POST")[0], 200)


def metrics_have_a_listener_of_their_own(folder):
    port, = free_ports(1)
    m = Member(folder, "--listen-metrics-urls", f"http://127.0.0.1:{port}").start()
    for path, wanted in (("/metrics", 200), ("/health", 200), ("/livez", 200), ("/readyz/serializable_read", 200),
                         ("/version", 404), ("/debug/vars", 404)):
        expect(m.http(path, port=port)[0], wanted, path)
    expect("Access-Control-Allow-Origin" in m.http("/metrics", port=port)[1], False)


def lines_take_the_form_of_a_console(folder):
    m = Member(folder, "--log-format", "console", "--log-outputs", f"stderr,{folder}/extra.log").start()
    line = [line for line in m.log().splitlines() if "ready to serve client requests" in line][0]
    expect(line.split("\t")[1], "info")
    with open(f"{folder}/extra.log") as extra:
        expect_in(line, extra.read())


def a_log_is_rotated(folder):
    """A file that is full at the start becomes a copy, which is compressed; lines go on in a new one, and to stderr."""
    log = f"{folder}/member.log"
    with open(log, "w") as old:
        old.write("x" * (1 << 20))
    m = Member(folder, "--enable-log-rotation", "--log-outputs", f"stderr,{log}",
               "--log-rotation-config-json", '{"maxsize": 1, "maxbackups": 1, "compress": true}').start()
    # The plain copy goes once the compressed one is whole.
    def only_copy():
        copies = [name for name in os.listdir(folder) if name.startswith("member-")]
        return copies if len(copies) == 1 and copies[0].endswith(".gz") else None

    zipped = until(only_copy, "a copy that is compressed")
    expect(re.fullmatch(r"member-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log\.gz", zipped[0]) is not None, True, zipped)
    with gzip.open(f"{folder}/{zipped[0]}", "rt") as copy:
        expect(copy.read(), "x" * (1 << 20))
    with open(log) as new:
        line = [line for line in new if "ready to serve client requests" in line][0]
    expect_in(line, m.log())
    expect(m.stop(), -15)


def memory_is_locked(folder):
    """With no right to lock it, a start says so."""
    m = Member(folder, "--memory-mlock",
               wrap=("prlimit", "--memlock=4096", "setpriv", "--bounding-set", "-ipc_lock",
                                               "--inh-caps", "-ipc_lock", "--reuid", "65534", "--clear-groups"))
    os.chmod(folder, 0o777)
    if os.getuid() != 0:
        m.wrap = ["prlimit", "--memlock=4096"]
    status, log = m.fails()
    expect(status, 1)
    expect_in("(--memory-mlock): the limit is 4096 bytes", log)


def half_a_header_is_dropped(folder):
    """A client that sends half a request and then nothing is dropped in seconds, not kept for ever."""
    m = Member(folder).start()
    sockets = []
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    for first in (b"GET /health HTT", b"GET /health HTTP/1.1\r\nHost: a\r\nX-Slow: ", preface[:-5],
                  preface + frame(4) + frame(1, 0, 1, header(":method", "POST"))):
        s = socket.create_connection(("127.0.0.1", m.port))
        s.settimeout(60)
        s.sendall(first)
        sockets.append(s)
    for s in sockets:
        try:
            while s.recv(4096):
                pass
        except ConnectionResetError:
            pass
    expect(m.http("/health")[0], 200)


def a_version_names_both(folder):
    out = subprocess.run([os.path.join(BIN, "etcd-server"), "--version"], capture_output=True, text=True)
    expect((out.returncode, out.stdout.splitlines()[0]), (0, "etcd Version: 3.7.5"))


def probes_tell_each_check(folder):
    m = Member(folder).start()
    _, headers, body = m.http("/readyz?verbose")
    expect(sorted(body.splitlines()), sorted(["[+]data_corruption ok", "[+]serializable_read ok",
                                              "[+]linearizable_read ok", "[+]non_learner ok", "ok"]))
    expect((headers["Content-Type"], headers["X-Content-Type-Options"]), ("text/plain; charset=utf-8", "nosniff"))
    with Raw(m.endpoint) as raw:
        raw.call(MAINTENANCE + "Alarm", message((1, 1), (2, 99), (3, 2)))
    status, _, body = m.http("/readyz")
    expect((status, body), (503, "[-]data_corruption failed: alarm activated: CORRUPT\n"
                            "[+]serializable_read ok\n[+]linearizable_read ok\n"
                            "[+]non_learner ok\n\n"))
    for path, status in (("/livez", 200), ("/readyz?exclude=data_corruption", 200), ("/readyz/data_corruption", 503),
                         ("/readyz/linearizable_read", 200), ("/livez/data_corruption", 404), ("/livez/", 404), ("/health", 503),
                         ("/health?exclude=CORRUPT", 200), ("/readyz?exclude=nonsense&exclude=data_corruption", 200)):
        expect(m.http(path)[0], status, path)


def an_unclean_path_leads_to_the_clean_one(folder):
    """As an address that ends in a slash makes it: http://HOST:PORT//health"""
    m = Member(folder).start()
    for path, clean in (("//health", "/health"), ("/./livez//serializable_read?verbose", "/livez/serializable_read?verbose"),
                        ("/a/../version", "/version"), ("/..", "/"), ("/a//b/", "/a/b/")):
        status, headers, _ = m.http(path, "POST")
        expect((status, headers.get("Location")), (307, clean), path)
    expect((m.http("//health")[0], m.http("/nothing/")[0], m.http("/a/..b/...")[0]), (200, 404, 404))


def odd_values_that_upstream_runs_with(folder):
    m = Member(folder, "--max-concurrent-streams=0", "--feature-gates=LeaseCheckpoint=true, InitialCorruptCheck = true,,").start()
    expect(m.ctl("put", "a", "1"), "OK\n")


def a_load_of_puts_logs_nothing_of_raft(folder):
    m = Member(folder).start()
    m.ctl("check", "perf", "--duration=1s", "--load=l", check=False)
    expect(m.log().count("ignoring"), 0)


def add(tap):
    for name, run in (("history is compacted by itself", history_is_compacted_by_itself),
                      ("nothing is compacted by default", nothing_is_compacted_by_default),
                      ("a batch counts the revisions that stay",
                       a_batch_counts_the_revisions_that_stay),
                      (".snap files are purged at the start", snap_files_are_purged_at_the_start),
                      ("a start defragments when it is worth it", a_start_defragments_when_it_is_worth_it),
                      ("the level changes while it runs", the_level_changes_while_it_runs),
                      ("/debug/vars is upstream's", debug_vars_are_upstreams),
                      ("metrics are compressed on request", metrics_are_compressed_on_request),
                      ("metrics have a listener of their own", metrics_have_a_listener_of_their_own),
                      ("lines take the form of a console", lines_take_the_form_of_a_console),
                      ("odd values that upstream runs with", odd_values_that_upstream_runs_with),
                      ("a load of puts logs nothing of raft", a_load_of_puts_logs_nothing_of_raft),
                      ("a log is rotated", a_log_is_rotated),
                      ("memory is locked, or the start fails", memory_is_locked),
                      ("a version names both", a_version_names_both),
                      ("probes tell each check", probes_tell_each_check),
                      ("an unclean path leads to the clean one", an_unclean_path_leads_to_the_clean_one)):
        tap.case(f"settings: {name}", run)
    tap.long_case("settings: a compaction goes by batches, with pauses",
                  a_compaction_goes_by_batches_with_pauses)
    tap.long_case("settings: a compaction yields a busy processor, unless it is urgent",
                  a_compaction_yields_a_busy_processor)
    tap.long_case("settings: a compaction hurries on a small disk",
                  a_compaction_hurries_on_a_small_disk)
    tap.long_case("settings: a compaction hurries if memory is short",
                  a_compaction_hurries_if_memory_is_short)
    tap.long_case("settings: .snap files are purged periodically",
                  snap_files_are_purged_periodically)
    tap.long_case("settings: half a header is dropped in seconds", half_a_header_is_dropped)
