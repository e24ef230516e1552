#!/usr/bin/env python3
"""Replays the transcripts of the command lines that we share with upstream; prints TAP.

Usage: BIN=FOLDER golden.py [--upstream] [PATTERN...]

It replays the cases whose name matches any pattern, or all. With --upstream it plays them on the
programs in $UPSTREAM. transcripts/README.md describes the format.
"""
import concurrent.futures
import contextlib
import glob
import hashlib
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

from harness import LONG, ROOT, quick
from raw import fields
from ports import free_port
from sanitizers import inherited

ON_UPSTREAM = "--upstream" in sys.argv
BIN = os.path.abspath(os.environ.get("BIN", os.path.join(ROOT, "build/gcc/bin")))
CASES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "transcripts")
TOOLS = {"ctl": "etcd-ctl", "server": "etcd-server", "dump-logs": "etcd-wal", "utl": "etcd-utl"}
if ON_UPSTREAM:
    BIN = os.path.abspath(os.environ.get("UPSTREAM", ""))
    TOOLS = {"ctl": "etcdctl", "server": "etcd", "utl": "etcdutl"}
# What a program is called when it stands in for upstream's.
CALLED = {"dump-logs": "etcd-dump-logs"}
# Cases of a folder that are replayed once more, with another name for a program. The gate takes
# every fifth, and those that print the name.
AGAIN = {"etcdutl": {"utl": "etcdutl"}}
WORKERS = 8 if ON_UPSTREAM else 2  # upstream's servers take seconds to set their versions
# Only then do commands need as_user(), which costs a full fork of this process.
IN_BACKGROUND = signal.SIG_IGN in map(signal.getsignal, (signal.SIGINT, signal.SIGQUIT))
COMMAND_SECONDS_MAX = 60
SERVER_SECONDS_MAX = 60

PATTERNS = {
    "TERM": rb"\d+", "NUM": rb"\d+", "HEX": rb"[0-9a-f]+", "SP": rb" +", "ANY": rb".*?",
    "DUR": rb"(?:\d+h)?(?:\d+m)?[0-9.]+(?:ns|\xc2\xb5s|ms|s)", "SIZE": rb"[0-9.]+ (?:[kMGTPE]?B)",
    "TIME": rb"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d", "CTL": rb"(?:etcdctl|etcd-ctl)", "UTL": rb"(?:etcdutl|etcd-utl)",
    "VERSION": rb"3\.7\.5",
}
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE
OPENER = urllib.request.build_opener(urllib.request.HTTPSHandler(context=UNVERIFIED))
LOG_LINES = rb'(?:(?:\{"level":|stty: |\d{4}-\d\d-\d\dT\S+\t(?:debug|info|warn|error)\t).*\n)*'
LINES = rb"(?s:.*)"
HINT = rb"Usage:\n(?s:.*)" if ON_UPSTREAM else rb"Run '[a-z -]+ --help' for usage\.\n"
NAME = re.compile(rb"\{([A-Z][A-Z0-9]*)\}")


class Mismatch(Exception):
    pass


# --- case files ----------------------------------------------------------------------------------------------------

def decode(text):
    """Resolves the escapes of a text."""
    def one(match):
        what = match.group(1)
        return bytes([int(what[1:], 16)]) if what[:1] == b"x" else {b"n": b"\n", b"t": b"\t", b"r": b"\r", b"\\": b"\\"}[what]
    return re.sub(rb"\\(x[0-9A-Fa-f]{2}|[ntr\\])", one, text.encode())


def words(text):
    return [b"" if word == "''" else decode(word) for word in text.split(" ")] if text else []


class Block:
    def __init__(self, kind, command):
        self.kind, self.tool, self.rest = kind, command.split(" ", 1)[0], command.partition(" ")[2]
        self.command, self.env, self.stdin, self.hold, self.stop = command, {}, b"", False, None
        self.captures, self.out, self.err, self.pb, self.tab, self.exit = [], [], [], [], False, "0"

    def arguments(self):
        return [decode(self.rest)] if self.tool == "sh" else words(self.rest)


class Case:
    def __init__(self, group, text):
        self.group, self.name, self.called, self.differs = group, None, {}, False
        self.topology, self.server, self.env, self.blocks = "none", [], {}, []
        for line in filter(None, text.split("\n")):
            self.take(*line.partition(" ")[::2])

    def take(self, key, value):
        block = self.blocks[-1] if self.blocks else None
        if key in ("step", "run", "until", "bg"):
            self.blocks.append(Block(key, value))
        elif key == "env":
            name, _, text = value.partition("=")
            (block.env if block else self.env)[name] = text
        elif key == "topo":
            self.topology = value
        elif key == "server":
            self.server = value.split()
        elif key == "case":
            self.name = value
        elif key == "differs":
            self.differs = True
        elif key == "about":
            pass
        elif key in ("in", "in-"):
            block.stdin += decode(value[1:]) + (b"" if key == "in-" else b"\n")
        elif key in ("out", "out-", "tab", "tab-", "err", "err-"):
            block.tab |= key.startswith("tab")
            (block.err if key.startswith("err") else block.out).append((value[1:], key.endswith("-")))
        elif key == "pb":
            block.pb.append(value[1:])
        elif key == "exit":
            block.exit = value
        elif key == "hold":
            block.hold = True
        elif key == "stop":
            block.stop = dict(word.split("=") for word in value.split())
        elif key == "cap":
            block.captures.append(value.split(" ", 1))
        else:
            raise ValueError(f"{self.group}/{self.name}: a line begins with {key!r}")


def read_cases():
    for path in sorted(glob.glob(f"{CASES}/**/*.txt", recursive=True)):
        group = os.path.relpath(path, CASES).removesuffix(".txt")
        with open(path, encoding="utf-8") as file:
            texts = re.split(r"^(?=case )", file.read(), flags=re.M)[1:]
        called = None if ON_UPSTREAM else AGAIN.get(group.split(os.sep)[0])
        for number, text in enumerate(texts):
            yield Case(group, text)
            if called and (LONG or number % 5 == 0 or "{UTL}" in text):
                again = Case(group, text)
                again.called = called
                yield again


def upstream_can_play(case):
    """The log dumper of 3.7.1 crashes on every WAL."""
    return not case.differs and all(block.tool != "dump-logs" for block in case.blocks)


# --- servers ------------------------------------------------------------------------------------------------------------

def gives_long_ids(peer):
    """Foretells learn_ids() for a sole member: both IDs begin a SHA-1, as in upstream."""
    member = hashlib.sha1(f"http://{peer}etcd-cluster".encode()).digest()[:8]
    return min(member[0], hashlib.sha1(member).digest()[0]) >= 0x10


class World:
    """What one case runs in: a scratch directory, its servers, the values of placeholders."""

    def __init__(self):
        self.dir = tempfile.mkdtemp(prefix="golden")
        self.values = {"DIR": self.dir, "DEAD": self.address(), "DEAD2": self.address(), "PROXY": self.address()}
        self.servers, self.children = {}, []
        self.statuses = {}  # of each server, before the first command

    @staticmethod
    def address():
        return f"127.0.0.1:{free_port()}"

    def fill(self, text):
        if isinstance(text, str):
            text = text.encode()
        known = lambda m: self.values[m.group(1).decode()].encode() if m.group(1).decode() in self.values else m.group(0)
        return NAME.sub(known, text)

    def spawn(self, program, arguments, log):
        with open(os.path.join(self.dir, log), "ab") as output:
            child = subprocess.Popen([program, *arguments], stdout=output, stderr=output,
                                     stdin=subprocess.DEVNULL, cwd=self.dir,
                                     env=dict(inherited(), PATH=os.environ["PATH"], HOME=self.dir))
        self.children.append(child)
        return child

    def define_server(self, key, name, extra):
        client, peer = self.address(), next(filter(gives_long_ids, iter(self.address, None)))
        suffix = "" if key == "1" else key
        self.values.update({"EP" + suffix: client, "PEER" + key: peer, "DATA" + key: os.path.join(self.dir, "data" + key)})
        scheme = "https" if "--auto-tls" in extra else "http"
        self.servers[key] = [
            "--name", name, "--data-dir", self.values["DATA" + key],
            "--listen-client-urls", f"{scheme}://{client}", "--advertise-client-urls",
            f"{scheme}://{client}",
            "--listen-peer-urls", f"http://{peer}", "--initial-advertise-peer-urls", f"http://{peer}",
            "--initial-cluster", f"{name}=http://{peer}", "--heartbeat-interval", "20", "--election-timeout", "200",
            "--log-level", "warn", *(self.fill(flag).decode() for flag in extra)]

    def add_server(self, key, name, extra):
        self.define_server(key, name, extra)
        self.start(key)
        return self.learn_ids(key)

    def add_cluster(self, keys, learner, extra):
        """Starts members with an election timeout that a loaded machine does not reach."""
        for key in keys:
            self.define_server(key, "m" + key, ["--election-timeout", "2000", *extra])
        members = ",".join(f"m{key}=http://{self.values['PEER' + key]}" for key in keys)
        if learner:
            self.start("1")
            self.ctl("1", "member", "add", "m2", "--learner", "--peer-urls",
                     f"http://{self.values['PEER2']}")
        joining = keys[1:] if learner else keys
        for key in joining:
            self.servers[key] += ["--initial-cluster", members, "--initial-cluster-state",
                                  "existing" if learner else "new"]
        for key, child in [(key, self.spawn_server(key)) for key in joining]:
            self.wait_for(key, child)
        good = all([self.learn_ids(key) for key in keys])
        leader = self.status("1")["leader"]
        endpoints = {key: self.values["EP" + key.replace("1", "")] for key in keys}
        self.values["EPS"] = ",".join(endpoints.values())
        by_role = sorted(keys, key=lambda key: self.values[f"MID{key}D"] != str(leader))
        for role, key in zip(("LEADER", "FOLLOWER", "FOLLOWER2"), by_role):
            self.values.update({role + "EP": endpoints[key], role + "ID": self.values["MID" + key]})
        return good

    def spawn_server(self, key):
        child = self.spawn(quick(BIN, TOOLS["server"]), self.servers[key], f"log{key}")
        self.values["pid" + key] = str(child.pid)
        return child

    def start(self, key):
        self.wait_for(key, self.spawn_server(key))

    def url(self, key):
        return self.servers[key][self.servers[key].index("--listen-client-urls") + 1]

    def wait_for(self, key, child):
        end = time.monotonic() + SERVER_SECONDS_MAX
        while time.monotonic() < end and child.poll() is None:
            try:
                with OPENER.open(f"{self.url(key)}/version", timeout=1) as answer:
                    version = json.load(answer)
                if version.get("etcdcluster") == "3.7.0" and version.get("storage") == "3.7.0":
                    return
            except (OSError, ValueError):
                pass
            time.sleep(0.02)
        with open(os.path.join(self.dir, f"log{key}")) as log:
            said = log.read()
        raise Mismatch(f"server {key} does not serve:\n{said[-2000:]}")

    def stop(self, key):
        pid = int(self.values["pid" + key])
        self.end(next(child for child in self.children if child.pid == pid))

    def ctl(self, key, *arguments):
        return subprocess.run([quick(BIN, TOOLS["ctl"]), f"--endpoints={self.url(key)}",
                               "--command-timeout=60s",
                               "--insecure-skip-tls-verify", *arguments],
                              capture_output=True, env=inherited(), check=True).stdout

    def status(self, key):
        return json.loads(self.ctl(key, "endpoint", "status", "-w", "json"))[0]["Status"]

    def learn_ids(self, key):
        """Notes the ids; False when they are too short for messages that pad them."""
        self.statuses[key] = self.status(key)
        header = self.statuses[key]["header"]
        cluster = "CID" if key != "B" else "CIDB"
        for name, value in (("MID" + key, header["member_id"]), (cluster, header["cluster_id"])):
            self.values[name], self.values[name + "D"] = f"{value:x}", str(value)
        return min(header["member_id"], header["cluster_id"]) >= 1 << 60

    def build(self, case):
        if case.topology == "none":
            return True
        if case.topology in ("three", "learner"):
            learner = case.topology == "learner"
            return self.add_cluster("12" if learner else "123", learner, case.server)
        good = self.add_server("1", "m1", case.server)
        return self.add_server("B", "mb", []) and good if case.topology == "two" else good

    @staticmethod
    def end(child):
        if child.poll() is None:
            child.terminate()
            try:
                child.wait(SERVER_SECONDS_MAX)
            except subprocess.TimeoutExpired:
                child.kill()
                child.wait()

    def close(self):
        for child in self.children:
            if "EPS" in self.values:  # a leader that stops would first hand over
                child.kill()
                child.wait()
            self.end(child)
        shutil.rmtree(self.dir, ignore_errors=True)


# --- running a block ------------------------------------------------------------------------------------------------------

def as_user():
    """A job that a shell put into the background would ignore SIGINT; these do not."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)


def gather(stream, into, lines, seen):
    for piece in iter(lambda: os.read(stream.fileno(), 65536), b""):
        into.append(piece)
        if b"".join(into).count(b"\n") >= lines:
            seen.set()
    seen.set()


def await_mirror(world, case, block, child):
    """Waits until the next command, which reads the destination, prints what it should."""
    reader = case.blocks[case.blocks.index(block) + 1]
    end = time.monotonic() + COMMAND_SECONDS_MAX
    while child.poll() is None and time.monotonic() < end:
        if re.fullmatch(stream_pattern(world, reader.out), execute(world, case, reader)[1]):
            return
        time.sleep(0.01)


def with_patience(case, block, arguments, environment):
    """Lengthens the timeouts within which a member must respond, so that a busy machine gives the
    same result."""
    if block.tool != "ctl":
        return arguments
    # These wait for one endpoint in vain, but need the response of another.
    if f"{case.group}/{case.name}".endswith("one-down") or block.exit == "0":
        arguments = [re.sub(rb"^(--\w+-timeout)=(\d+ms|1s)$", rb"\1=10s", word)
                     for word in arguments]
    if block.exit == "0" and not re.search(r"timeout|debug|ETCDCTL_",
                                           f"{block.command} {environment}", re.I):
        environment.update(ETCDCTL_DIAL_TIMEOUT="60s", ETCDCTL_COMMAND_TIMEOUT="60s")
    return arguments


def execute(world, case, block):
    """Runs a command; returns its exit as the case files write it, stdout and stderr."""
    environment = {"PATH": os.environ["PATH"], "HOME": world.dir}
    for name, value in {**case.env, **block.env}.items():
        environment[name] = world.fill(value)
    arguments = with_patience(case, block, [world.fill(word) for word in block.arguments()],
                              environment)
    path = "/bin/sh" if block.tool == "sh" else os.path.join(BIN, TOOLS[block.tool])
    program = [path, "-c"] if block.tool == "sh" else [{**CALLED, **case.called}.get(block.tool, path)]
    child = subprocess.Popen([*program, *arguments], executable=path, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                             stderr=subprocess.PIPE, env=inherited() | environment, cwd=world.dir,
                             preexec_fn=as_user if IN_BACKGROUND else None)
    stop = block.stop or {}
    seen, out, err = threading.Event(), [], []
    readers = [threading.Thread(target=gather, args=(child.stdout, out, int(stop.get("lines", 0)), seen)),
               threading.Thread(target=gather, args=(child.stderr, err, 0, threading.Event()))]
    for reader in readers:
        reader.start()
    try:
        child.stdin.write(block.stdin)
        child.stdin.flush()
        if not block.hold:
            child.stdin.close()
    except BrokenPipeError:
        pass
    if stop:
        if "lines" in stop or block.out or block.pb:
            seen.wait(COMMAND_SECONDS_MAX)
        if "make-mirror" in arguments:
            await_mirror(world, case, block, child)
        else:
            time.sleep(int(stop.get("ms", 0)) / 1000)
        if child.poll() is None:
            child.send_signal(getattr(signal, "SIG" + stop.get("sig", "INT")))
    try:
        child.wait(COMMAND_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        child.kill()
        child.wait()
        err.append(b"(did not end)\n")
    for reader in readers:
        reader.join()
    for stream in (child.stdin, child.stdout, child.stderr):
        try:
            stream.close()
        except BrokenPipeError:
            pass
    code = child.returncode
    exit_text = str(code) if code >= 0 else "signal " + signal.Signals(-code).name[3:]
    return exit_text, b"".join(out), b"".join(err)


# --- comparing --------------------------------------------------------------------------------------------------------------

def line_pattern(world, text):
    """A regular expression for one expected line. Placeholders nobody knows stand for themselves."""
    out, at = b"", 0
    for match in NAME.finditer(text):
        name = match.group(1).decode()
        if name in world.values:
            pattern = re.escape(world.values[name].encode())
        elif name in PATTERNS:
            pattern = PATTERNS[name]
        else:
            continue
        out += re.escape(text[at:match.start()]) + pattern
        at = match.end()
    return out + re.escape(text[at:])


def stream_pattern(world, lines):
    out = b""
    for text, unfinished in lines:
        if text == "{LOG}":
            out += LOG_LINES
        elif text == "{LINES}":
            out += LINES
        elif text == "{HINT}":
            out += HINT
        else:
            out += line_pattern(world, decode(text)) + (b"" if unfinished else b"\n")
    return out


def squeeze(text):
    return re.sub("(?:─)+".encode(), "─".encode(), re.sub(rb" +", b" ", text))


def compare(world, what, expected, seen):
    if not re.fullmatch(stream_pattern(world, expected), seen):
        wanted = "\n".join(text for text, _ in expected)
        raise Mismatch(f"{what}: expected\n{wanted}\n{what}: seen\n{seen.decode(errors='backslashreplace')[:4000]}")


class Fields:
    """The wire fields of a protobuf message, taken one by one."""

    def __init__(self, data):
        self.left = fields(data)[::-1]

    def done(self):
        return not self.left

    def next(self):
        return self.left.pop()


def compare_pb(world, expected, data):
    """Walks expected lines and bytes together."""
    open_messages = [Fields(data)]
    for raw in expected:
        line = raw.strip()
        top = open_messages[-1]
        if line == ".":
            if not top.done():
                raise Mismatch("protobuf: a message has more fields than expected")
            open_messages.pop()
            continue
        number, kind, value = (line.split(" ", 2) + [""])[:3]
        if top.done():
            raise Mismatch(f"protobuf: expected {raw!r}, the message is at its end")
        got_number, got = top.next()
        if str(got_number) != number:
            raise Mismatch(f"protobuf: expected {raw!r}, seen field {got_number} = {got!r}")
        if kind == "m":
            open_messages.append(Fields(got))
            continue
        text = {"v": lambda: str(got).encode(), "b": lambda: got, "f": lambda: got.hex().encode(),
                "d": lambda: got.hex().encode()}[kind]()
        if not re.fullmatch(line_pattern(world, decode(value)), text):
            raise Mismatch(f"protobuf: expected {raw!r}, seen {got!r}")
    if len(open_messages) != 1 or not open_messages[0].done():
        raise Mismatch("protobuf: more fields than expected")


def capture(world, name, pattern, out):
    match = re.search(pattern.encode(), out)
    if not match:
        raise Mismatch(f"{name}: {pattern!r} does not match stdout: {out!r}")
    world.values[name] = match.group(1).decode()
    if re.fullmatch(r"[0-9a-fA-F]+", world.values[name]):
        world.values[name + "D"] = str(int(world.values[name], 16))


def check(world, case, block):
    code, out, err = execute(world, case, block)
    if code not in block.exit.split("|"):
        raise Mismatch(f"{block.command}: exit {code}, expected {block.exit}\nstdout: {out[-2000:]!r}\nstderr: {err[-2000:]!r}")
    for name, pattern in block.captures:
        capture(world, name, pattern, out)
    if block.kind == "step":
        return
    if block.pb:
        compare_pb(world, block.pb, out)
    else:
        compare(world, f"{block.command}: stdout", block.out, squeeze(out) if block.tab else out)
    compare(world, f"{block.command}: stderr", block.err, err)


def in_background(world, block):
    _, tool, *arguments = block.command.split(" ")
    host, port = world.fill(block.tool).decode().rsplit(":", 1)
    world.spawn(os.path.join(BIN, TOOLS[tool]), [world.fill(decode(word)) for word in arguments],
                "background")
    end = time.monotonic() + SERVER_SECONDS_MAX
    while time.monotonic() < end:
        try:
            socket.create_connection((host, int(port)), 1).close()
            return
        except OSError:
            time.sleep(0.02)
    raise Mismatch(f"{block.command}: does not listen")


def repeat(world, case, block):
    end = time.monotonic() + COMMAND_SECONDS_MAX
    while True:
        try:
            return check(world, case, block)
        except Mismatch:
            if time.monotonic() > end:
                raise
        time.sleep(0.05)


def run_block(world, case, block):
    if block.kind == "bg":
        in_background(world, block)
    elif block.kind == "until":
        repeat(world, case, block)
    elif block.tool == "stopserver":
        world.stop(block.rest)
    elif block.tool == "startserver":
        world.start(block.rest)
    else:
        check(world, case, block)


def new_world(case):
    for _ in range(40):
        with contextlib.ExitStack() as failure:
            world = World()
            failure.callback(world.close)
            if world.build(case):
                failure.pop_all()
                return world
    raise Mismatch("no ports give ids of 16 digits")


def may_change_nothing(case):
    """Steps prepare a state, and other tools reach the member's files or processes."""
    return case.topology == "one" and all(
        (block.kind, block.tool) == ("run", "ctl") for block in case.blocks)


def is_untouched(world):
    """Any write, even a refused one, advances the raft index in the status."""
    return (sorted(os.listdir(world.dir)) == ["data1", "log1"]
            and world.status("1") == world.statuses["1"])


def replay(case, spares):
    """None, or how the case differs. In the gate, a member that a case has left untouched serves
    another with the same flags; `spares` has a queue of such worlds for each set of flags."""
    queue = spares[case.topology, *case.server]
    with contextlib.ExitStack() as end:
        try:
            try:
                world = queue.pop()
            except IndexError:
                world = new_world(case)
            end.callback(world.close)
            values = dict(world.values)
            for block in case.blocks:
                run_block(world, case, block)
        except Mismatch as mismatch:
            return str(mismatch)
        if not (LONG or ON_UPSTREAM) and may_change_nothing(case) and is_untouched(world):
            end.pop_all()
            world.values = values
            queue.append(world)
    return None


# --- the suite --------------------------------------------------------------------------------------------------------------

def main():
    if ON_UPSTREAM and not os.environ.get("UPSTREAM"):
        print("1..1\nok 1 - transcripts on upstream # SKIP needs UPSTREAM")
        return 0
    wanted = "|".join(word for word in sys.argv[1:] if word != "--upstream")
    cases = [case for case in read_cases() if re.search(wanted, f"{case.group}/{case.name}")
             and (upstream_can_play(case) or not ON_UPSTREAM)]
    print(f"1..{len(cases)}", flush=True)
    failed, spares = 0, {(case.topology, *case.server): [] for case in cases}
    with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
        results = [pool.submit(replay, case, spares) for case in cases]
        for number, (case, result) in enumerate(zip(cases, results), 1):
            title = f"{number} - {'upstream: ' * ON_UPSTREAM}{case.group}/{case.name}"
            title += "".join(f" as {name}" for name in case.called.values())
            try:
                wrong = result.result()
            except Exception as error:  # of the runner itself; must not hide the other cases
                wrong = repr(error)
            for line in wrong.split("\n") if wrong else ():
                print(f"# {line}")
            print(f"{'not ok' if wrong else 'ok'} {title}", flush=True)
            failed += wrong is not None
    for queue in spares.values():
        for world in queue:
            world.close()
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
