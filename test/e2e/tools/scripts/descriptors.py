"""Standard input, output and error of all programs: non-blocking, cut by a kill, or endless."""
import contextlib
import os
import re
import socket
import subprocess
from pathlib import Path

from deliver import fill
from harness import DEADLINE_S, PATIENCE, RUNNING, Member, expect, expect_in, until


def with_keys(folder, pairs):
    """Returns the start of a command for a member that has the pairs, and a snapshot of it."""
    m, snapshot = Member(folder).start(), f"{folder}/saved.db"
    fill(m, pairs)
    m.ctl("snapshot", "save", snapshot)
    return ["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE], snapshot


def output_of(command, **options):
    return subprocess.run(command, capture_output=True, timeout=DEADLINE_S, check=False, **options)


# --- O_NONBLOCK -----------------------------------------------------------------------------------

def full_pipe():
    """Returns a file for reading, a non-blocking descriptor, and how many bytes fill the pipe."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    return open(reader, "rb"), writer, os.write(writer, bytes(1 << 20))


def await_standstill(child):
    """Returns once the child has ended, or sleeps, and not in its event loop."""
    def sleeps():
        process = Path(f"/proc/{child.pid}")
        with contextlib.suppress(OSError):
            return (all(") S " in path.read_text() for path in process.glob("task/*/stat"))
                    and not re.search("ep_?poll", (process / "wchan").read_text()))
    until(lambda: child.poll() is not None or sleeps(), f"{child.args} to wait")


def outputs_wait_for_their_reader(folder):
    ctl, snapshot = with_keys(folder, {f"p/{n}": "v" * 1000 for n in range(100)})
    Path(folder, "password").write_text("secret\n")
    for stream, command in (
            ("stdout", [*ctl, "get", "p/", "--prefix"]),
            ("stdout", [*ctl, "snapshot", "save", "-"]),
            ("stderr", [*ctl, "export", "p/1", "--user=root"]), ("stderr", [*ctl, "put"]),
            ("stdout", ["etcd-utl", "export", snapshot]), ("stdout", ["etcd-wal", "--version"]),
            ("stdout", ["etcd-snap", "--help"]), ("stdout", ["etcd-server", "--help"]),
            ("stderr", ["etcd-server", "--unknown"])):
        usual = output_of(command, input=b"secret\n")
        reader, writer, filler = full_pipe()
        streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, stream: writer}
        with open(f"{folder}/password") as password, subprocess.Popen(
                command, stdin=password, **streams) as child, reader:
            await_standstill(child)
            expect(os.get_blocking(writer), False, "the flag of the shared descriptor")
            os.close(writer)
            seen = reader.read()[filler:]
        expect((child.returncode, len(seen)), (usual.returncode, len(getattr(usual, stream))),
               str(command))


def inputs_wait_for_their_writer(folder):
    ctl, snapshot = with_keys(folder, {"key": "value"})
    for command, data in (
            ([*ctl, "put", "key"], b"new"), ([*ctl, "txn", "--json"], b"{}"),
            ([*ctl, "import", "--env", "--prefix=p/"], b"A=1\n"),
            ([*ctl, "auth", "apply", "-"], b'{"role":"r","permissions":[]}\n'),
            ([*ctl, "get", "key", "--user=root"], b"secret\n"),
            (["etcd-utl", "snapshot", "status", "-"], Path(snapshot).read_bytes()),
            (["etcd-snap", "verify", "-"], Path(snapshot).read_bytes())):
        reader, writer = os.pipe()
        os.set_blocking(reader, False)
        with subprocess.Popen(command, stdin=reader, stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE) as child, open(writer, "wb") as file:
            await_standstill(child)
            expect((child.poll(), os.get_blocking(reader)), (None, False), str(command))
            os.close(reader)
            file.write(data)
            file.close()
            error = child.communicate(timeout=DEADLINE_S)[1]
        expect(child.returncode, 0, f"{command}: {error}")


def log_lines_wait_for_their_reader(folder):
    """The member serves meanwhile."""
    m, (reader, writer, filler) = Member(folder), full_pipe()
    Path(m.log_path).touch()
    m.child, m.log_start = subprocess.Popen(m.command(), stderr=writer), 0
    RUNNING.append(m)
    os.close(writer)
    m.ctl("put", "key", "value")
    with reader:
        reader.read(filler)
        os.set_blocking(reader.fileno(), False)
        log = bytearray()
        until(lambda: log.extend(reader.read() or b"") or b"ready to serve" in log, "the log lines")


# --- kills ----------------------------------------------------------------------------------------

def each_write_has_whole_lines(folder):
    """A kill leaves the writes so far, since one of up to PIPE_BUF bytes is atomic. Records that
    `import --sync` reads must instead look incomplete until the last write."""
    ctl, snapshot = with_keys(folder, {f"p/{n:05}\\n{'k' * 80}": "v" for n in range(1500)})
    get, utl = [*ctl, "get", "p/", "--prefix"], ["etcd-utl", "get", snapshot, "p/", "--prefix"]
    for command, end, closes in (
            ([*ctl, "ls", "p/"], b"\n", True), ([*ctl, "ls", "p/", "-0"], b"\0", True),
            ([*ctl, "ls", "p/", "-wjsonl"], b"\n", True), (get, b"\n", True),
            ([*get, "--keys-only", "-0"], b"\0", True), ([*get, r"--format=%k\0"], b"\0", True),
            ([*ctl, "watch", "p/", "--prefix", "--rev=1", "--count=1500", "-wjsonl"], b"\n", True),
            ([*utl, "--keys-only", "-0"], b"\0", True), ([*utl, "-wjsonl"], b"}\n", False),
            ([*utl, "-0"], b"\0", False)):
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)  # keeps the writes apart
        with subprocess.Popen(command, stdout=theirs, stderr=subprocess.DEVNULL) as child, ours:
            theirs.close()
            writes = list(iter(lambda link=ours: link.recv(1 << 20), b""))
        expect((child.returncode, max(map(len, writes)) <= 4096, writes[-1].endswith(end),
                {part.endswith(end) for part in writes[:-1]}), (0, True, True, {closes}),
               str(command))


# --- endless input --------------------------------------------------------------------------------

def an_endless_quote_names_its_limit(folder, line):
    m = Member(folder).start()
    producer = ["sh", "-c", 'echo A=\\"; exec yes "$0"', line]
    with subprocess.Popen(producer, stdout=subprocess.PIPE) as child:
        done = output_of(["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, "import", "--env",
                          "--prefix=p/"], stdin=child.stdout, text=True)
    expect(done.returncode, 3)
    expect_in("line 1: the quote is not closed within 64 MiB, the limit", done.stderr)


def add(tap):
    for case in (outputs_wait_for_their_reader, inputs_wait_for_their_writer,
                 log_lines_wait_for_their_reader, each_write_has_whole_lines):
        tap.case("descriptors: " + case.__name__.replace("_", " "), case)
    tap.case("descriptors: an endless quote names its limit", an_endless_quote_names_its_limit,
             "v" * 1000)
    tap.long_case("descriptors: so does one whose lines add nothing",
                  an_endless_quote_names_its_limit, "\\")
