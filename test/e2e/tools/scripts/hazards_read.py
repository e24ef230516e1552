"""The rows of hazards.py for the commands that read or follow keys."""
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

from background import Background
from cluster import QUICK_ELECTIONS
from deliver import files, fill
from disks import copy_tree, free_bytes, revision, volume
from harness import DEADLINE_S, PATIENCE, Member, expect, expect_in, until
from raw import Raw
from relay import Relay

# --- reading --------------------------------------------------------------------------------------

READERS = {"export": ["export", "p/"], "env": ["export", "p/", "--env"],
           "get": ["get", "p/", "--prefix", "-w", "jsonl"]}
MARKERS = {"export": '{"incomplete":true}\n', "env": "false the export is incomplete\n"}
KEYS = {f"p/K{n:03}": "v" * 5000 for n in range(100)}  # the first page exceeds a buffer


def ctl(endpoint, *words, under=(), **options):
    return subprocess.run([*under, "etcd-ctl", f"--endpoints={endpoint}", *PATIENCE, *words],
                          capture_output=True, text=True, timeout=2 * DEADLINE_S, check=False,
                          **options)


def failing_relay(member):
    """The revision is compacted once a page of values has been sent."""
    sent = []

    def on_request(data):
        if sent and b"p/K" in data:
            member.ctl("put", "other", "1")
            member.ctl("compaction", str(revision(member)))
        return data

    def on_response(data):
        sent.extend([True] if b"v" * 100 in data else [])
        return data
    return Relay(member, on_request, on_response)


def read_and_fail(folder, column, *flags, **options):
    """Checks that import takes none of the output."""
    m = Member(folder).start()
    fill(m, KEYS)
    relay = failing_relay(m)
    if column == "env":  # its first pass prints nothing
        passes, on_response = [], relay.on_response

        def count_passes(data):
            passes.extend([True] if b"p/K000" in data else [])
            return on_response(data) if len(passes) > 1 else data
        relay.on_response = count_passes
    done = ctl(relay.endpoint, *READERS[column], *flags, **options)
    form = ["--env"] if column == "env" else flags
    taken = ctl(m.endpoint, "import", "--sync", "--prefix=p/", "--allow-empty", *form,
                input=done.stdout)
    expect((taken.returncode, m.ctl("get", "p/", "--prefix", "--count-only")), (3, "100\n"))
    return done


def source_fails_midway(folder, column):
    """For what prints keys. No filter can make a part of the keys out of what export prints."""
    done = read_and_fail(folder, column)
    if column in MARKERS:
        expect(done.stdout, MARKERS[column])
    return done


def source_is_down(folder, column):
    """For export, whose marker keeps `import --sync --allow-empty` from deleting everything."""
    done = subprocess.run(["etcd-ctl", f"--endpoints={Member(folder).endpoint}",
                           "--command-timeout=50ms", *READERS[column]],
                          capture_output=True, text=True, check=False)
    expect(done.stdout, MARKERS[column])
    return done


def other_format_fails(folder, column):
    """As source_fails_midway, for the other formats of export that import reads."""
    for flag, marker in (("-0", "incomplete"), ("--escape", "\\"),
                         ("--write-out=json", MARKERS[column])):
        os.mkdir(f"{folder}/{flag}")
        done = read_and_fail(f"{folder}/{flag}", column, flag)
        expect(done.stdout, marker)
    return done


def key_is_refused(folder, column):
    """For the format that cannot hold every key. Its output must not pass for an empty prefix."""
    m = Member(folder).start()
    for name in ("not-a-name", "fish_function_path"):
        m.ctl("del", "p/", "--prefix")
        fill(m, {"p/A": "1", f"p/{name}": "2"})
        done = ctl(m.endpoint, *READERS[column])
        expect(done.stdout, MARKERS[column])
    return done


def no_temporary_space(folder, column):
    """For export, which then streams: all keys, or a part that import rejects."""
    m = Member(folder).start()
    fill(m, KEYS)
    whole = Path(folder, "whole")
    with whole.open("w") as file:
        subprocess.run(["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, *READERS[column]],
                       stdout=file, check=True)
    missing = ["env", f"TMPDIR={folder}/missing"]
    for under in ([], missing, ["prlimit", "--fsize=200000"]):
        done = ctl(m.endpoint, *READERS[column], under=under)
        expect((done.returncode, done.stdout == whole.read_text()), (0, True), str(under))
    os.mkdir(f"{folder}/failing")
    expect_in("K000", read_and_fail(f"{folder}/failing", column, under=missing).stdout)
    return done


def values_look_like_code(folder, column):
    """For what a shell reads."""
    m = Member(folder).start()
    values = {"A": "C:\\dir\\", "B": "; touch ran #", "C": "\\'; touch ran #", "D": "\\\\\\n\n\n",
              "E": "x[$(touch ran)](touch ran)=", "F": "\\\r\n'\\"}
    m.ctl("import", input="".join(json.dumps({"key": f"p/{name}", "value": value}) + "\n"
                                  for name, value in values.items()))
    command = ["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, *READERS[column]]
    text = subprocess.run(command, capture_output=True, check=True).stdout
    for shell in (["sh"], ["bash"], ["zsh", "-f"], ["fish", "--no-config"]):
        load = "source" if shell[0] == "fish" else 'eval "$(cat)"'
        seen = subprocess.run([*shell, "-c", f"{load}; printenv -0 {' '.join(values)}"], cwd=folder,
                              input=text, capture_output=True, check=False)
        expect((seen.stdout.decode().split("\0")[:-1], os.path.exists(f"{folder}/ran")),
               (list(values.values()), False), shell[0])
    unchanged = subprocess.run([*command[:-3], "import", "--env", "--prefix=p/", "--sync"],
                               input=text, capture_output=True, check=True)
    expect((unchanged.stdout, unchanged.stderr), (b"0\n", b""))


# --- following ------------------------------------------------------------------------------------

def started(folder, name):
    os.mkdir(f"{folder}/{name}")
    return Member(f"{folder}/{name}", *QUICK_ELECTIONS).start()


def saved_in(path):
    """Returns the revision of a resume file or a checkpoint, or None."""
    found = json.loads(path.read_text()) if path.exists() else None
    return found["revision"] if isinstance(found, dict) else found


def responses_of(member, method):
    return member.metric(f'grpc_server_msg_sent_total{{grpc_method="{method}"')


def await_watchers(member, count):
    until(lambda: f"mvcc_watcher_total {count}\n" in member.http("/metrics")[2],
          f"{count} watcher(s)")


class Following:
    """A command that follows p/ through a relay, and has seen p/a and p/b. `wait` awaits p/goal."""

    def __init__(self, folder, column, source=None):
        self.folder, self.column = folder, column
        self.source = source or started(folder, "source")
        self.dest = started(folder, "dest") if column == "mirror" else None
        self.relay = Relay(self.source)
        self.position = Path(folder, "position")
        self.source.ctl("put", "p/a", "old")
        self.start()
        await_watchers(self.source, 1)
        self.source.ctl("put", "p/b", "old")
        self.await_source()
        self.reached = saved_in(self.position)

    def start(self, *flags, resumes=True):
        words = {"mirror": ["make-mirror", self.dest and self.dest.endpoint, "--prefix=p/",
                            "--no-dest-prefix", *["--checkpoint-file=position"] * resumes],
                 "follow": ["export", "p/", "--dir=out", "--sync", "--follow"],
                 "watch": ["watch", "p/", "--prefix", "--resume-file=position"],
                 "plain watch": ["watch", "p/", "--prefix"],
                 "elect": ["elect", "--listen", "p"],
                 "wait": ["wait", "p/goal"]}[self.column]
        # With two endpoints, a watch outlasts an election.
        endpoints = f"--endpoints={self.relay.endpoint},{self.relay.endpoint}"
        self.command = Background(self.folder, ["etcd-ctl", endpoints, *PATIENCE, *words, *flags])

    def await_source(self):
        def pairs(member, prefix):
            lines = member.ctl("get", prefix, "--prefix", "--escape").splitlines()
            return dict(line.removeprefix(prefix).split("\t") for line in lines)
        wanted, last = pairs(self.source, "p/"), revision(self.source)
        if self.column in ("mirror", "watch"):
            until(lambda: saved_in(self.position) == last, f"the position {last}")
        if self.column == "mirror":
            until(lambda: pairs(self.dest, "") == wanted, f"the keys {wanted}")
        if self.column == "follow":
            until(lambda: files(f"{self.folder}/out") == wanted, f"the files {wanted}")
        if "watch" in self.column:
            self.command.wait_for("\n".join(max(wanted.items())))

    @contextlib.contextmanager
    def away(self):
        """The command has no connection meanwhile. Afterwards, the relay leads to `source`."""
        self.relay.member = Member(self.folder)
        for client in self.relay.clients:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)
        yield
        self.relay.member = self.source

    def result(self):
        status = self.command.child.wait(DEADLINE_S)
        return subprocess.CompletedProcess([], status, "", self.command.output())

    def outcome(self, reason):
        """--follow starts over. The others end, and say why."""
        if self.column == "follow":
            return self.await_source()
        done = self.result()
        expect_in(reason, done.stderr)
        expect(saved_in(self.position), self.reached)
        return done


def another_cluster(folder, writes):
    other = started(folder, "other")
    for n in range(writes):
        other.ctl("put", "p/goal", str(n))
    return other


def connection_is_lost(folder, column):
    """For all that follow, as are the next five. This one leaves no gap."""
    f = Following(folder, column)
    with f.away():
        f.source.ctl("del", "p/a")
        f.source.ctl("put", "p/goal", "new")
    return f.result() if column == "wait" else f.await_source()


def history_is_compacted(folder, column):
    f = Following(folder, column)
    with f.away():
        f.source.ctl("del", "p/a")
        f.source.ctl("put", "p/goal", "new")
        f.source.ctl("compaction", str(revision(f.source)))
    return f.outcome("compacted")


def source_is_restored(folder, column):
    source = started(folder, "source")
    source.stop()
    copy_tree(source.data, f"{folder}/backup")
    source.start().ctl("put", "lost", "1")
    f = Following(folder, column, source)
    with f.away():
        source.kill()
        copy_tree(f"{folder}/backup", source.data)
        source.start().ctl("put", "p/goal", "new")
    return f.outcome("restore")


def start_with_a_new_lineage(m):
    m.start()
    until(lambda: "recorded the cluster's lineage" in m.log(), "the lineage")


def with_a_backup(folder, column):
    source = started(folder, "source")
    source.ctl("backup", f"{folder}/backups")  # which waits until the cluster has a lineage
    before = responses_of(source, "Status")
    f = Following(folder, column, source)
    if column == "wait":  # which shows no progress of its own
        until(lambda: responses_of(source, "Status") > before, "the query of the lineage")
        f.await_source()
    return f


def restore_and_catch_up(f):
    """The source keeps its ID, and passes the position with changes that lie before that."""
    m, url = f.source, f"http://127.0.0.1:{f.source.peer_port}"
    m.kill()
    shutil.rmtree(m.data)
    subprocess.run(["etcd-utl", "snapshot", "restore", f"{f.folder}/backups", "--bump-revision=0",
                    f"--data-dir={m.data}", f"--name={m.name}", f"--initial-cluster={m.name}={url}",
                    f"--initial-advertise-peer-urls={url}"], capture_output=True, check=True)
    start_with_a_new_lineage(m)
    for key in ("p/goal", "p/c", "other"):
        m.ctl("put", key, "new")


def restore_has_caught_up(folder, column):
    f = with_a_backup(folder, column)
    with f.away():
        restore_and_catch_up(f)
    return f.outcome("another lineage")


def restore_precedes_a_run(folder, column):
    """As above, for those that keep a position or files. A second try fares no better."""
    f = with_a_backup(folder, column)
    f.command.kill()
    restore_and_catch_up(f)
    for _ in range(1 if column == "follow" else 2):
        f.start()
        done = f.outcome("another lineage")
    return done


def source_has_lost_all(folder, column):
    """No copy is emptied, and no position moves."""
    f = Following(folder, column)
    with f.away():
        f.source.kill()
        shutil.rmtree(f.source.data)
        f.source.start()
    if column == "follow":
        f.command.wait_for("the prefix has no keys")
        return expect(files(f"{folder}/out"), {"a": "old", "b": "old"})
    if column == "wait":
        f.command.wait_for("as after a restore")
        f.source.ctl("put", "p/goal", "new")
    return f.outcome("restore")


def cluster_is_replaced(folder, column):
    """The other cluster is ahead, so only its ID reveals it."""
    f = Following(folder, column)
    other = another_cluster(folder, 5)
    with f.away():
        f.source = other
    return f.outcome("but this is cluster")


def delete_extra_meets(f, other):
    """A mirror that keeps the prefix must end, and leave the destination as it is."""
    f.command.kill()
    await_watchers(f.source, 0)
    f.position.unlink()
    f.start("--delete-extra", "--no-dest-prefix=false")
    await_watchers(f.source, 1)
    before = revision(f.dest)
    with f.away():
        f.source = other
    done = f.result()
    expect(revision(f.dest), before, "the revision of the destination")
    return done


def other_cluster_is_empty(folder, column):
    """It has only other keys. For those that delete what the source lacks."""
    f, other = Following(folder, column), started(folder, "other")
    other.ctl("put", "health", "1")
    if column == "mirror":
        return delete_extra_meets(f, other)
    with f.away():
        f.source = other
    f.command.wait_for("the prefix has no keys")
    return expect(files(f"{folder}/out"), {"a": "old", "b": "old"})


def source_is_the_copy(folder, column):
    """A failover gives the source's address to the destination of a mirror."""
    f = Following(folder, column)
    done = delete_extra_meets(f, f.dest)
    expect_in("lead to the destination", done.stderr)
    return done


def plain_copy_is_source(folder, column):
    """The same for one that does not read its destination. --delete-extra would never end."""
    f = Following(folder, column)
    f.command.kill()
    await_watchers(f.source, 0)
    f.start(resumes=False)
    await_watchers(f.source, 1)
    f.source.ctl("put", "p/c", "new")
    until(lambda: f.dest.ctl("get", "c"), "the event")
    with f.away():
        f.source = f.dest
    done = f.result()
    expect(("do not restart" in done.stderr, "--delete-extra" in done.stderr), (True, False))
    return done


def resumes_elsewhere(folder, column):
    """For those that keep a position or files between runs. A second try fares no better."""
    f = Following(folder, column)
    f.command.kill()
    f.source = f.relay.member = another_cluster(folder, 5)
    for _ in range(1 if column == "follow" else 2):
        f.start()
        done = f.outcome("cluster")
    return done


def destination_is_lost(folder, column):
    """For those that keep a copy between runs."""
    f = Following(folder, column)
    f.command.kill()
    if column == "mirror":
        f.dest.ctl("del", "", "--prefix")
    else:
        shutil.rmtree(f"{folder}/out")
    f.source.ctl("put", "p/c", "new")
    f.start()
    f.await_source()
    expect("copying the keys again" in f.command.output(), column == "mirror")


def copy_is_lost_meanwhile(folder, column):
    """For those that keep a copy. The next change reveals the loss."""
    f = Following(folder, column)
    if column == "mirror":
        f.dest.kill()
        shutil.rmtree(f.dest.data)
        f.dest.start()
    else:
        shutil.rmtree(f"{folder}/out")
    f.source.ctl("put", "p/c", "new")
    f.await_source()


def first_copy_is_lost(folder, _column):
    """As above, for a mirror that never reads its destination, and has had no event yet."""
    source, dest = started(folder, "source"), started(folder, "dest")
    fill(source, {"p/a": "old", "p/b": "old"})
    Background(folder, ["etcd-ctl", f"--endpoints={source.endpoint}", *PATIENCE, "make-mirror",
                        dest.endpoint])
    await_watchers(source, 1)
    dest.kill()
    shutil.rmtree(dest.data)
    dest.start()
    source.ctl("put", "p/c", "new")
    until(lambda: dest.ctl("get", "p/", "--prefix") == source.ctl("get", "p/", "--prefix"),
          "the second copy")


def events_come_late(folder, column):
    """For those with a position, which must go back if a notice has overtaken events, as one of
    upstream 3.4 can. The relay has the watch begin at 3 instead of 5, and the event fails."""
    m, position = Member(folder).start(), Path(folder, "position")
    for value in ("1", "x" * 2000, "3"):
        m.ctl("put", "key", value)
    relay = Relay(m, lambda data: data.replace(b"kez\x18\x05", b"kez\x18\x03"))
    words = ["make-mirror", m.endpoint, "--prefix=key", "--dest-prefix=copy", "--rev=5",
             f"--checkpoint-file={position}", "--max-request-bytes=1000"]
    if column == "watch":
        position.write_text("4\n")
        words = ["watch", "key", "--prefix", f"--resume-file={position}", "--", "false"]
    done = ctl(relay.endpoint, *words)
    expect(saved_in(position), 2, done.stderr)
    return done


def reader_is_a_pipe(folder, _column):
    """For watch, whose position would pass what the reader of a pipe has yet to handle."""
    m, position = Member(folder).start(), Path(folder, "position")
    m.ctl("put", "key", "1")
    words = ("watch", "key", "--rev=1", "--count=1")
    for more in ((), (f"--resume-file={folder}/other", "--", "true")):
        expect(ctl(m.endpoint, *words, *more).stdout, "PUT\nkey\n1\n")
    done = ctl(m.endpoint, *words, f"--resume-file={position}")
    expect((done.stdout, saved_in(position)), ("", None))
    expect_in("`-- COMMAND`", done.stderr)
    return done


def reader_reopens_a_fifo(folder, _column):
    """For watch, as under `while read line <FIFO`. A pipe without a name gets no other reader, so
    its closing ends the watch at once."""
    m, fifo = Member(folder).start(), Path(folder, "fifo")
    os.mkfifo(fifo)
    words = ["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, "watch", "key"]
    with subprocess.Popen(["sh", "-c", 'exec "$@" >fifo', "-", *words, "--count=1"],
                          cwd=folder) as child:
        fifo.open().close()
        until(lambda: child.poll() or "watcher_total 1\n" in m.http("/metrics")[2], "the watcher")
        expect(child.poll(), None)
        with fifo.open() as reader:
            m.ctl("put", "key", "1")
            expect((reader.read(), child.wait(DEADLINE_S)), ("PUT\nkey\n1\n", 0))
    with subprocess.Popen(words, stdout=subprocess.PIPE) as child:
        child.stdout.close()
        return subprocess.CompletedProcess(words, child.wait(DEADLINE_S), "", "")


def command_reads_revision(folder, _column):
    """For watch, whose events of several revisions come in one response."""
    m = Member(folder).start()
    for value in "abc":
        m.ctl("put", "key", value)
    done = ctl(m.endpoint, "watch", "key", "--rev=1", "--count=3", "--",
               "sh", "-c", "echo $ETCD_WATCH_REVISION >&2")
    expect(done.stderr, "2\n3\n4\n")
    return done


def identity_is_anothers(folder, _column):
    """For watch, which may not write the identity that a run by root has left."""
    m, position = Member(folder).start(), Path(folder, "position")
    for value in "12":
        m.ctl("put", "key", value)
    words = ("watch", "key", "--rev=1", "--count=1", f"--resume-file={position}", "--", "true")
    ctl(m.endpoint, *words)
    Path(f"{position}.identity").chmod(0o444)
    plain = ["setpriv", "--bounding-set=-dac_override"] if os.geteuid() == 0 else []
    done = ctl(m.endpoint, *words, under=plain)
    expect((saved_in(position), f"{3:016x}" in Path(f"{position}.identity").read_text()), (3, True),
           done.stderr)
    return done


def sigchld_is_ignored(folder, column):
    """For those that run a command, whose failure must count all the same."""
    m = Member(folder).start()
    m.ctl("put", "p/a", "1")
    words = {"watch": ["watch", "p/a", "--rev=1", "--count=1", "--resume-file=position"],
             "files": ["export", "p/", "--dir=files", "--sync"]}[column]
    return ctl(m.endpoint, *words, "--", "false", under=["env", "--ignore-signal=CHLD"], cwd=folder)


def revision_repeats_a_key(folder, column):
    """As in upstream, whose txn may put a key that it deletes; here the relay renames one. For
    those that apply revisions to a copy."""
    f = Following(folder, column)
    with f.away():
        f.relay.on_response = lambda data: data.replace(b"p/twin", b"p/same")
    f.source.ctl("put", "p/c", "new")
    f.await_source()
    f.source.ctl("txn", input="\nput p/same first\nput p/twin second\n\n\n")
    until(lambda: "second" in (f.dest.ctl("get", "same") if column == "mirror"
                               else files(f"{folder}/out").get("same", "")), "the later value")


# --- slow readers ---------------------------------------------------------------------------------

LARGE = {f"p/{n:03}": f"{n:03}" * 30000 for n in range(300)}  # more than all buffers take


@contextlib.contextmanager
def unread(folder, column, *more, under=(), pairs=LARGE):
    """Gives a member with the pairs, and a command for them whose output is not read yet."""
    m = Member(folder).start()
    with Raw(m.endpoint) as raw:
        for key, value in pairs.items():
            raw.put(key, value)
    flags = ["--rev=1", f"--count={len(pairs)}"] if column == "watch" else []
    words = [*under, "etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, column, "p/", "--prefix"]
    with subprocess.Popen([*words, *flags, *more], stdout=subprocess.PIPE, text=True,
                          cwd=folder) as child:
        try:
            yield m, child
        finally:
            child.kill()


def await_all_sent(m):
    size = sum(map(len, LARGE.values()))
    sent = re.compile(r"^etcd_network_client_grpc_sent_bytes_total (\S+)", re.M)
    until(lambda: float(sent.search(m.http("/metrics")[2])[1]) > size, "all values")


def compact_when_sent(m):
    await_all_sent(m)
    m.ctl("del", "p/", "--prefix")
    m.ctl("compaction", "--physical", str(revision(m)))


def expect_output(child, form):
    output = child.communicate(timeout=DEADLINE_S)[0]
    expect((child.returncode, output), (0, "".join(form.format(*pair) for pair in LARGE.items())))


FORMS = {"get": "{}\n{}\n", "watch": "PUT\n{}\n{}\n"}


def reader_is_slow(folder, column):
    """For those that print while they read. The first value is larger than the pipe."""
    position = Path(folder, "position")
    flags = [f"--resume-file={position}", "--", "true"] if column == "watch" else []
    with unread(folder, column, *flags) as (m, child):
        compact_when_sent(m)
        expect(saved_in(position), None)
        expect_output(child, FORMS[column])
    expect(saved_in(position), len(LARGE) + 1 if flags else None)


def slow_reader_leaves(folder, column):
    """For the same. Without temporary space, they wait for their reader."""
    pairs = dict(list(LARGE.items())[:30])
    with unread(folder, column, under=["env", "TMPDIR=missing"], pairs=pairs) as (_, child):
        head = "".join(FORMS[column].format(*pair) for pair in list(pairs.items())[:20])
        expect(child.stdout.read(len(head)), head)
        child.stdout.close()
        expect(child.wait(DEADLINE_S), -signal.SIGPIPE)


def command_is_slow(folder, column):
    """For watch. The command waits at its second event, and fails at its fortieth."""
    os.mkfifo(f"{folder}/gate")
    script = "case $ETCD_WATCH_KEY_RAW in p/001) cat gate;; p/039) exit 1;; esac"
    position = Path(folder, "position")
    with unread(folder, column, f"--resume-file={position}", "--count=0", "--", "sh", "-c", script,
                under=["sh", "-c", 'exec "$@" >/dev/null', "-"]) as (m, child):
        with open(f"{folder}/gate", "w"):
            compact_when_sent(m)
            expect(saved_in(position), 2)
        expect((child.wait(DEADLINE_S), saved_in(position)), (1, 40))


def reader_shares_tmpdir(folder, column):
    """For those that spool. The reader copies 27 MB to the same 32 MiB, once the spool is full."""
    with volume(folder, "tmpfs", 32) as path:
        under = ["env", f"TMPDIR={path}"]
        with unread(folder, column, under=under) as (_, child):
            until(lambda: free_bytes(path) < 18 << 20, "a full spool")
            with open(f"{path}/copy", "w") as copy:
                shutil.copyfileobj(child.stdout, copy)
            expect(child.wait(DEADLINE_S), 0)
        expect(Path(path, "copy").read_text()
               == "".join(FORMS[column].format(*pair) for pair in LARGE.items()), True)


HAZARDS = (source_fails_midway, source_is_down, other_format_fails, key_is_refused,
           no_temporary_space, values_look_like_code, connection_is_lost, history_is_compacted,
           source_is_restored, restore_has_caught_up, restore_precedes_a_run, source_has_lost_all,
           cluster_is_replaced, other_cluster_is_empty, source_is_the_copy, plain_copy_is_source,
           resumes_elsewhere, destination_is_lost, copy_is_lost_meanwhile, first_copy_is_lost,
           events_come_late, reader_is_a_pipe, identity_is_anothers, sigchld_is_ignored,
           revision_repeats_a_key, reader_is_slow, slow_reader_leaves, command_is_slow,
           reader_reopens_a_fifo, command_reads_revision, reader_shares_tmpdir)
