#!/usr/bin/env python3
"""Gives several hundred command lines to etcd-ctl and to upstream's etcdctl and compares stdout, stderr and exit code; prints TAP.

Usage: ETCDCTL_PEER=/path/to/etcdctl BIN=FOLDER peer.py [PATTERN]     PATTERN: only command lines that match
       ETCD_PEER=/path/to/etcd                                        the same against that server, too

Command lines that only read are given to both clients against one server, so that nothing needs to be made alike. Those that
write go to two servers with the same history, one for each client; ids of cluster, member and leases are then replaced by names. At
the end both servers must have the same hash. Help and usage are our own words: of them only their stream, the error above them
and the exit code count. Log lines of upstream's client are left out.
"""
import os
import re
import shutil
import select
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

from harness import ROOT
from ports import free_port
from sanitizers import inherited

BIN = os.path.abspath(os.environ.get("BIN", os.path.join(ROOT, "build/gcc/bin")))
PEER = os.environ.get("ETCDCTL_PEER")
SERVERS = [("ours", os.path.join(BIN, "etcd-server"))] + ([("upstream", os.environ["ETCD_PEER"])] if "ETCD_PEER" in os.environ else [])
FORMATS = ("simple", "json", "fields", "protobuf", "table", "yaml")
LOG_LINE = re.compile(rb'^(?:\{"level":|stty: |\d{4}-\d\d-\d\dT\S+\t(?:debug|info|warn|error)\t)[^\n]*\n', re.M)
CORRECTED_ERRORS = {
    b"only for `--write-out=fields`": b"only for `--write-out=fields`, simple or jsonl",
    b"getMinCreateRev(=5) > getMaxCreateRev(=4)": b"--min-create-rev=5 is above --max-create-rev=4",
    b"getMinModRev(=5) > getMaxModRev(=4)": b"--min-mod-rev=5 is above --max-mod-rev=4",
    b'consistency flag "l"': b'consistency flag "q"'}
DURATION = re.compile(rb"(?:\d+h)?(?:\d+m)?[0-9.]+(?:ns|\xc2\xb5s|ms|s)\b")


# --- command lines ------------------------------------------------------------------------------------------------------

class Line:
    """One command line: its words, what it reads, its variables, and how its outputs are compared."""

    def __init__(self, *words, stdin="", env=None, writes=False, help=False, steps=(),
                 endpoints=True, durations=False):
        self.words, self.stdin, self.env, self.writes = list(words), stdin, env or {}, writes
        self.help, self.steps, self.endpoints, self.durations = help, steps, endpoints, durations

    def title(self):
        shown = " ".join(word if word and " " not in word else repr(word) for word in self.words)
        stdin = self.stdin + "".join(self.steps)
        return " ".join([*(f"{k}={v}" for k, v in self.env.items()), shown,
                         *([f"< {stdin!r}"] if stdin else [])])


def formats(*words, **how):
    return [Line(*words, **how)] + [Line(*words, "-w", name, **how) for name in FORMATS] + [
        Line(*words, "--hex", **how), Line(*words, "-w=fields", "--hex", **how), Line("--hex", "--write-out", "json", *words, **how)]


def gets():
    flags = ([], ["--prefix"], ["--from-key"], ["--keys-only"], ["--prefix", "--keys-only"], ["--prefix", "--limit=3"],
             ["--prefix", "--order=DESCEND"], ["--prefix", "--sort-by=VALUE"], ["--prefix", "--sort-by=create", "--order=ascend"],
             ["--prefix", "--rev=5"], ["--prefix", "--count-only"], ["--print-value-only"], ["--prefix", "--print-value-only"],
             ["--prefix", "--min-mod-rev=6"], ["--prefix", "--max-create-rev=7"], ["--prefix", "--stream"], ["--prefix", "--limit", "20"],
             ["--consistency=s"], ["--prefix", "--limit=-1"])
    out = []
    for key in ("a", "p/", "many/", "none", ""):
        for some in flags:
            out += [Line("get", key, *some), Line("get", key, *some, "-w", "json"), Line("get", key, *some, "-w", "fields")]
    for words in (["a", "c"], ["a", ""], ["", "\0"[:0]], ["a", "c", "d"], ["bin", "--hex"], ["\xe9", "--hex"], ["many/", "many0"]):
        out += formats("get", *words)
    for words in ([], ["a", "--prefix", "--from-key"], ["a", "--keys-only", "--count-only"], ["a", "--consistency=x"],
                  ["a", "b", "--prefix"], ["a", "b", "--from-key"], ["a", "--order=UP"], ["a", "--sort-by=SIZE"],
                  ["a", "--min-create-rev=5", "--max-create-rev=4"], ["a", "--min-mod-rev=5", "--max-mod-rev=4"], ["a", "--rev=999"],
                  ["a", "--rev=1"], ["a", "--rev=-3"], ["a", "--limit=x"], ["a", "--limit=0x2", "--prefix"], ["a", "--prefix=2"],
                  ["a", "--prefix=F"], ["a", "--stream", "--sort-by=KEY", "--order=DESCEND", "--prefix"],
                  ["a", "--stream", "--min-mod-rev=2", "--prefix"], ["--", "--prefix"], ["-"], ["--", "-x"], ["a", "--limit="]):
        out.append(Line("get", *words))
    return out


def puts():
    out = formats("put", "w", "1", writes=True) + formats("put", "w", "2", "--prev-kv", writes=True)
    for words in (["x"], ["x", "y"], [], ["x", ""], ["", "x"],
                  ["x", "--ignore-value"], ["x", "y", "--ignore-value"],
                  ["x", "y", "--ignore-lease"], ["new", "--ignore-value"], ["new", "v", "--ignore-lease"], ["x", "y", "--lease=zz"],
                  ["x", "y", "--lease=7fffffff"], ["x", "y", "--lease", "-1"], ["x", "y", "--lease=0x1"], ["x", "-v"], ["x", "--", "-v"],
                  ["--", "-k", "-v"], ["x", "y", "--lease=99999999999999999"]):
        out.append(Line("put", *words, writes=True))
    out += [Line("put", "in", stdin="from a pipe\n", writes=True), Line("put", "in", "--prev-kv", stdin="a\0b\n\n", writes=True),
            Line("put", "in", stdin="x", env={"ETCDCTL_WRITE_OUT": "json"}, writes=True)]
    return out


def dels():
    out = []
    for words in (["w"], ["none"], ["x", "--prev-kv"], ["many/1", "--prefix"], ["many/2", "--prefix", "--prev-kv"], ["q", "r", "--range"],
                  ["many/3", "many/4", "--range", "--prev-kv"], ["zz", "--from-key"], ["", "--from-key", "--prefix"], [], ["a", "b", "c"], [""],
                  ["a", "b", "--prefix"], ["a", "b", "--from-key"]):
        out += [Line("del", *words, writes=True), Line("del", *words, "-w", "json", writes=True), Line("del", *words, "-w", "fields", writes=True)]
    out += [Line("del", "in", "-w", name, writes=True) for name in FORMATS] + [Line("del", "y1", "y2", writes=True)]
    return out


def txns():
    inputs = ('\n\n\n', 'mod("a") > "0"\n\nget a\n\nput a never\n\n', 'ver("none") = "0"\n\nput t1 "a b"\nput t2 \'c d\'\nget t1\n\n\n',
              'value("a") = "1"\n\nget a --keys-only\n\nget p/ --prefix --limit=2\n\n', 'c("a") != "0"\nm("a") < "100"\n\ndel t1\n\n\n',
              'val("a") = `1`\n\nput t3 "tab\\there"\nget t3\ndel t2 --prev-kv\n\n\n', 'create("a") = "x"\n\n\n\n', 'foo("a") = "1"\n\n\n\n',
              'a = 1\n\n\n\n', 'mod(a) = "1"\n\n\n\n', '\nfoo bar\n\n\n', '\nput\n\n\n',
              '\nput k\n\n\n', '\nput k v\nput k w\n\n\n',
              '\nget a --nope\n\n\n', '\ndel\n\n\n', '\nput "bad \\q" v\n\n\n',
              '  mod("a")  >  "0"  \n\n  get   a \n\n\n',
              '\nput t4 --lease=zz v\n\n\n', '\nget p/ --prefix --order=DESCEND\n\n\n',
              'mod("a") > "0"\n\nget a\nget b\nput t5 v --prev-kv\n\n\n')
    out = [Line("txn", stdin=text, writes=True) for text in inputs]
    for text in inputs[1:6]:
        out += [Line("txn", "-w", name, stdin=text, writes=True) for name in FORMATS]
    return out + [Line("txn", "x"), Line("txn", "-i", stdin=inputs[1], writes=True), Line("txn", "--interactive=false", stdin=inputs[0], writes=True)]


def leases():
    out = formats("lease", "grant", "1000", writes=True)
    out += formats("lease", "timetolive", "abcdef0123") + formats("lease", "timetolive", "abcdef0123", "--keys")
    out += [Line("lease", *words) for words in (
        ["grant"], ["grant", "x"], ["grant", "1", "2"], ["grant", "9000000001"], ["revoke"], ["revoke", "zz"], ["revoke", "1"],
        ["timetolive"], ["timetolive", "zz"], ["timetolive", "1", "2"], ["keep-alive"], ["keep-alive", "zz"], ["keep-alive", "1"],
        ["keep-alive", "--once", "1"], ["revoke", "10000000000000000"], ["timetolive", "--keys", "1", "-w", "json"], ["grant", "-1"])]
    return out + formats("lease", "list")


def clusters():
    out = formats("member", "list") + formats("alarm", "list") + formats("endpoint", "hashkv") + formats("endpoint", "status")
    out += formats("endpoint", "health", durations=True) + formats("alarm", "disarm") + [
        Line("endpoint", "status", "--cluster"), Line("endpoint", "hashkv", "--cluster", "-w", "json"), Line("endpoint", "hashkv", "--rev=3"),
        Line("endpoint", "hashkv", "--rev=99999"), Line("endpoint", "health", "--cluster", durations=True), Line("defrag", durations=True),
        Line("defrag", "--cluster", durations=True), Line("defrag", "-w", "json", durations=True), Line("endpoint", "status", "x"),
        Line("alarm", "list", "x"), Line("alarm", "disarm", "x"), Line("member", "list", "--consistency=s"),
        Line("member", "list", "--consistency=q"), Line("member", "list", "x"), Line("defrag", "x", durations=True)]
    for words in (["get", "a"], ["endpoint", "status"], ["endpoint", "hashkv"], ["endpoint", "health"], ["lease", "list", "--command-timeout=1s"],
                  ["put", "a", "b"], ["defrag"], ["snapshot", "save", "/nonexistent"], ["member", "list"], ["alarm", "list"]):
        if words[0] != "lease":
            out.append(Line("--endpoints=127.0.0.1:1", "--command-timeout=300ms", *words, endpoints=False, durations=True))
    out += [Line("compaction", *words, writes=True) for words in (["x"], [], ["1", "2"], ["99999"], ["3"], ["3"], ["0"], ["4", "--physical"],
                                                                  ["5", "-w", "json"], ["6", "-w", "yaml"], ["-1"])]
    return out + [Line("get", "a", "--rev=3"), Line("watch", "a", "--rev=2"), Line("watch", "a", "--rev=2", "-w", "json"),
                  Line("watch", "a", "--rev=2", "-w", "fields"), Line("check", "perf", "--load=huge"), Line("check", "datascale", "--load=huge"),
                  Line("snapshot", "save"), Line("snapshot", "save", "a", "b")]


def shapes():
    out = [Line(*words, endpoints=False, help=True) for words in (
        [], ["help"], ["-h"], ["--help"], ["get", "--help"], ["help", "get"], ["lease"],
        ["lease", "grant", "-h"], ["endpoint"],
        ["member"], ["snapshot"], ["alarm"], ["check"], ["options"], ["options", "x"],
        ["help", "foo"], ["help", "lease", "grant"], ["completion", "bash"], ["completion", "zsh"], ["completion", "fish"],
        ["completion", "powershell"], ["lease", "--help"], ["get", "-h", "a"], ["watch", "--help"],
        ["lea"], ["mem"], ["txn", "--help"])]
    out += [Line(*words, endpoints=False) for words in (
        # Commands that only upstream has yet make some prefixes ambiguous and are suggested: such words are not here.
        ["version"], ["version", "x", "y"], ["version", "-w", "json"], ["vers"], ["version", "-w", "nope"], ["foo"], ["gett"], ["geet", "a"],
        ["Get"], ["comp"], ["compactoin"], ["endpont"], ["membr", "list"], ["snapsht"], ["wathc"],
        ["--nope"], ["--nope", "get", "zz"], ["get", "--nope"], ["get", "-x"], ["get", "-xyz"], ["get", "--=x"], ["get", "--write-out"],
        ["get", "-w"], ["get", "a", "--limit"], ["get", "a", "--limit", "1.5"], ["get", "a", "--limit=99999999999999999999"],
        ["get", "a", "--hex=maybe"], ["get", "a", "--command-timeout=5x"],
        ["get", "a", "--command-timeout=abc"], ["get", "a", "--dial-timeout=", ], ["get", "a", "---x"], ["completion"], ["completion", "x"],
        ["completion", "bash", "x"], ["mk", "a"], ["--endpoints"],
        ["get", "a", "--max-request-bytes=x"], ["lease", "--nope"], ["lease", "grant", "--nope", "1"], ["endpoint", "health", "--cluster=x"],
        ["watch"], ["watch", "--"], ["watch", "a", "--"], ["watch", "a", "b", "--prefix"], ["watch", "--rev=x", "a"], ["check", "foo"])]
    out[-1].help = True
    out += [Line("get", "a", "--command-timeout=5"), Line("get", "a", "--keepalive-time=1")]
    out += [Line("get", "a", "--cert=", endpoints=False), Line("get", "a", "--key=", endpoints=False), Line("get", "a", "--cacert=", endpoints=False),
            Line("get", "a", "--cert=/no", endpoints=False), Line("get", "a", "--key=/no", endpoints=False),
            Line("get", "a", "--cacert=/no", endpoints=False), Line("get", "a", "--cert=/no", "--key=/no", endpoints=False),
            Line("get", "a", "--endpoints=", endpoints=False), Line("--endpoints", "", "get", "a", endpoints=False),
            Line("get", "a", '--endpoints="a', endpoints=False), Line("get", "a", "--max-request-bytes=5"), Line("put", "a", "long", "--max-request-bytes=5"),
            Line("get", "many/", "--prefix", "--order=DESCEND", "--max-recv-bytes=100", "--command-timeout=1s"), Line("get", "a", "--command-timeout=0"), Line("get", "a", "--command-timeout=-1s"),
            Line("ge", "a"), Line("mem", "li"), Line("endp", "hash"), Line("get", "a", "-w", "json", "-w", "simple"), Line("-w", "json", "get", "a"),
            Line("get", "-wjson", "a"), Line("get", "--write-out", "fields", "a"), Line("get", "a", "--", "--prefix"), Line("get", "--", "a", "-w"),
            Line("get", "a", "--hex=true"), Line("get", "a", "--hex=0"), Line("get", "a", "--hex", "true"), Line("get", "--user=", "a"),
            Line("get", "--user=u:", "a"), Line("get", "--user=u:p", "a"), Line("get", "--user=u", "--password=p", "a"), Line("get", "--user=u", "a", stdin="pw\n"),
            Line("get", "--user=u", "a"), Line("get", "--auth-jwt-token=t", "a"), Line("get", "a", "--keepalive-time=1ms", "--keepalive-timeout=1ms"),
            Line("get", "a", "--dial-timeout=1ns"), Line("get", "a", "--debug=false"), Line("get", "a", "--insecure-transport=true")]
    return out


def variables():
    out = []
    # Only ours honours a timeout by variable (doc/reference/differences.md), so it is not here.
    for name, value in (("HEX", "true"), ("HEX", "maybe"), ("WRITE_OUT", "json"), ("WRITE_OUT", "nope"), ("WRITE_OUT", ""), ("COMMAND_TIMEOUT", "60s"),
                        ("MAX_RECV_BYTES", "x"), ("PREFIX", "true"), ("API", "2"), ("NOSUCH", "1"), ("CACERT", "/no"), ("CERT", "/no"), ("USER", "u:"),
                        ("MAX_RECV_BYTES", "10"), ("MAX_REQUEST_BYTES", "3"), ("CLUSTER", "true"), ("DIAL_TIMEOUT", "1s"), ("LIMIT", "1")):
        out += [Line("get", "a", env={f"ETCDCTL_{name}": value}), Line("member", "list", env={f"ETCDCTL_{name}": value})]
        out.append(Line("endpoint", "hashkv", env={f"ETCDCTL_{name}": value}))
    out += [Line("version", "--hex", env={"ETCDCTL_HEX": "true"}), Line("get", env={"ETCDCTL_WRITE_OUT": "nope"}),
            Line("watch", env={"ETCDCTL_WATCH_RANGE_END": "z"}), Line("watch", "a", env={"ETCDCTL_WATCH_KEY": "a"}),
            Line("watch", "--prefix", env={"ETCDCTL_WATCH_KEY": "a", "ETCDCTL_WATCH_RANGE_END": "z"}),
            Line("watch", "--rev=2", "--", "sh", "-c", "exit 7", env={"ETCDCTL_WATCH_KEY": "a"}),
            Line("watch", "--rev=2", "a", "--", "/no/such"), Line("watch", "--rev=2", "a", "--", "nosuchprogram"),
            # ETCD_WATCH_REVISION is that of the event here, and of the header upstream.
            Line("watch", "--rev=2", "a", "--", "sh", "-c",
                 "env | grep -E '^ETCD_WATCH_(EVENT_TYPE|KEY|VALUE)=' | sort; exit 3")]
    return out


def watches():
    out = []
    for words in (["a", "--rev=1"], ["p/", "--prefix", "--rev=1"], ["a", "c", "--rev=1"], ["p/", "--prefix", "--rev=1", "--prev-kv"],
                  ["", "--prefix", "--rev=15"], ["a", "--rev=1", "--hex"]):
        out += [Line("watch", *words, "-w", name, steps=[""])
                for name in ("simple", "json", "fields", "protobuf")]
        out.append(Line("watch", *words, "-w", "table"))
    typed = "watch a --rev=1\nprogress\nfoo\n\nwatch\nwatch b c --prefix\n"
    return out + [Line("watch", "-i", steps=typed.splitlines(keepends=True)),
                  Line("watch", "-i", stdin='watch "a\n'), Line("watch", "-i", stdin="watch --nope a\n")]


def command_lines():
    return [*gets(), *watches(), *variables(), *shapes(), *puts(), *txns(), *leases(), *dels(), *clusters()]


# --- servers --------------------------------------------------------------------------------------------------------------

class Server:
    def __init__(self, program, folder, name):
        self.endpoint, peer = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        self.names = {}
        with open(os.path.join(folder, name + ".log"), "w") as log:
            self.child = subprocess.Popen(
                [program, "--name", "m1", "--data-dir", os.path.join(folder, name), "--listen-client-urls", f"http://{self.endpoint}",
                 "--advertise-client-urls", f"http://{self.endpoint}", "--listen-peer-urls", f"http://{peer}",
                 "--initial-advertise-peer-urls", f"http://{peer}", "--initial-cluster", f"m1=http://{peer}", "--log-level", "error"],
                stdout=log, stderr=log)
        end = time.monotonic() + 20
        while time.monotonic() < end:
            try:
                with urllib.request.urlopen(f"http://{self.endpoint}/version", timeout=1) as answer:
                    if b'"storage":"3.7.0"' in answer.read():
                        return
            except OSError:
                pass
            time.sleep(0.01)
        raise SystemExit(f"{program} does not serve")

    def close(self):
        self.child.terminate()
        self.child.wait()

    def learn(self, client):
        """Ids of this server, to be replaced by names."""
        shown = subprocess.run([client, "--endpoints", self.endpoint, "member", "list", "-w", "fields"], capture_output=True, text=True).stdout
        for name in ("ClusterID", "MemberID"):
            number = re.search(rf'"{name}" : (\d+)', shown).group(1)
            self.names[number.encode()] = self.names[b"%x" % int(number)] = f"<{name}>".encode()
        self.names[self.endpoint.encode()] = b"<endpoint>"

    def note_lease(self, text, hexadecimal):
        """The id of a lease that was just granted, in any form."""
        found = re.search(rb'lease ([0-9a-f]{16}) granted|"ID" ?: ?([0-9a-f]+)', text)
        if found:
            number = int(found.group(1) or found.group(2), 16 if found.group(1) or hexadecimal else 10)
            self.names[b"%d" % number] = self.names[b"%016x" % number] = b"<lease>"

    def name_all(self, text):
        for raw in sorted(self.names, key=len, reverse=True):
            text = text.replace(raw, self.names[raw])
        return text


def seed(client, server):
    def run(*words, stdin=b""):
        subprocess.run([client, "--endpoints", server.endpoint, *words], input=stdin, check=True, capture_output=True)
    run("put", "a", "1")
    run("put", "a", "2")
    run("put", "b", "two words")
    run("put", "c", stdin=b"line\n")
    run("put", "bin", stdin=b"\x00\xff\n\t\"\\<>&\xe2\x80\xa8")
    run("put", "\xe9", "\u20ac\u0301\u200b")
    for i in range(5):
        run("put", f"p/{i}", str(9 - i))
    run("del", "b")
    run("put", "b", "again")
    run("put", "a", "1")
    run("put", "--jsonl", stdin="".join('{"key":"many/%d","value":"v%d"}\n' % (i, i) for i in range(40)).encode())


# --- running and comparing ----------------------------------------------------------------------------------------------------

def as_user():
    signal.signal(signal.SIGINT, signal.SIG_DFL)


def start(client, server, line, folder):
    words = [client, *(["--endpoints", server.endpoint] if line.endpoints else []), *line.words]
    environment = dict(inherited(), PATH=os.environ["PATH"], HOME=folder) | line.env
    return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, env=environment, cwd=folder, preexec_fn=as_user)


def run(client, server, line, folder):
    child = start(client, server, line, folder)
    out, err = child.communicate(line.stdin.encode(), timeout=60)
    return child.returncode, out, err


def await_same_news(children, said):
    """Reads into `said` until both clients have printed the same, and more than before. A client
    that ends, or a minute without agreement, is left to the comparison."""
    def shown(child):
        return said[child.stdout], LOG_LINE.sub(b"", said[child.stderr])

    before, deadline = shown(children[0]), time.monotonic() + 60
    while not before != shown(children[0]) == shown(children[1]):
        ready = select.select([*said], [], [], max(0, deadline - time.monotonic()))[0]
        news = {pipe: os.read(pipe.fileno(), 1 << 16) for pipe in ready}
        for pipe, text in news.items():
            said[pipe] += text
        if not (news and all(news.values())):
            return


def run_until_interrupted(clients, servers, line, folder):
    """Runs both clients side by side. Each step is an input that they answer with one output. A
    last event follows, so that any surplus output comes before the end."""
    children = [start(client, servers[0], line, folder) for client in clients]
    said = {pipe: b"" for child in children for pipe in (child.stdout, child.stderr)}
    for step in line.steps:
        for child in children if step else ():
            os.write(child.stdin.fileno(), step.encode())
        await_same_news(children, said)
    for server in servers:  # their histories stay equal
        subprocess.run([clients[0], "--endpoints", server.endpoint, "txn"], check=True,
                       input=b"\nput a 1\nput p/0 9\n\n\n", capture_output=True)
    await_same_news(children, said)
    for child in children:
        child.send_signal(signal.SIGINT)
        child.wait(60)  # its input must not end before the signal has come
    return [(child.returncode, *(said[pipe] + pipe.read() for pipe in (child.stdout, child.stderr)))
            for child in children]


def without_ids(message):
    """A response without the ids in its header, which stands first; lease commands print the header alone."""
    ids = re.compile(rb"\A(?:\n.)?\x08[\x80-\xff]*[\x00-\x7f]\x10[\x80-\xff]*[\x00-\x7f]", re.S)
    return ids.sub(b"<ids>", message)


def cleaned(line, server, out, err):
    """What is to be equal. Usage and help are words of our own."""
    err = LOG_LINE.sub(b"", err)
    err = re.sub(rb"(?m)^(Usage:|Run '.* --help' for usage\.)\n(?s:.*)", b"(usage)", err)
    if line.help:
        out = b"(help)" if out else b""
    if line.durations:
        out, err = DURATION.sub(b"<took>", out), DURATION.sub(b"<took>", err)
        if "table" in line.words:
            out = re.sub("(?:\u2500)+".encode(), "\u2500".encode(), re.sub(rb" +", b" ", out))
    both = [text.replace(b"etcd-ctl", b"etcdctl") for text in (out, err)]
    if line.writes:
        server.note_lease(out, "--hex" in line.words and "json" not in line.words)
        both = [server.name_all(text) for text in both]
        if "protobuf" in line.words:
            both[0] = without_ids(both[0])
    return both


def on_purpose(line, ours, theirs):
    """Whether the difference is a documented one: get has tables and counts, an
    unknown subcommand fails, a watch's command has more variables, and errors name the real input.
    A duration needs no unit. What upstream drops is refused, and no change fails by its format.
    """
    if re.search(rb"takes (no|at most \d) arguments|must not be negative", ours[2]):
        return ours[0] == 128 and theirs[0] in (0, 4)
    if theirs[0] == 4 and b"not supported as output format" in theirs[2] and (
            line.writes or line.words[:2] == ["alarm", "disarm"]):
        return ours[0] == 0
    if line.words[:1] == ["watch"]:
        return (ours[0], re.sub(rb"ETCD_WATCH_(KEY_RAW|VALUE_RAW|MOD_REVISION)=.*\n", b"", ours[1]),
                ours[2]) == theirs
    if line.words == ["check", "foo"]:
        return (ours[0], theirs[0]) == (1, 0) and b'unknown command "foo"' in ours[2]
    if line.words[:1] == ["get"] and "table" in line.words:
        return (ours[0], theirs[0]) == (0, 4) and b" KEY " in ours[1]
    if line.words[2:] in (["--command-timeout=5"], ["--keepalive-time=1"]):
        return ours[0] == 0 and b"missing unit in duration" in theirs[2]
    if b"--count-only is only for" in theirs[2] and ours[0] == 0:
        return ours[1].strip().isdigit()
    said = theirs[2]
    for upstreams, corrected in CORRECTED_ERRORS.items():
        said = said.replace(upstreams, corrected)
    return ours == (theirs[0], theirs[1], said)


class Differ:
    def __init__(self, ours, theirs, servers, folder):
        self.clients, self.servers, self.folder = (ours, theirs), servers, folder

    def compare(self, line):
        """None, or how they differ."""
        servers = self.servers if line.writes else self.servers[:1] * 2
        if line.steps:
            ends = run_until_interrupted(self.clients, self.servers, line, self.folder)
        else:
            ends = [run(client, server, line, self.folder)
                    for client, server in zip(self.clients, servers)]
        seen = [(code, *cleaned(line, server, out, err))
                for server, (code, out, err) in zip(servers, ends)]
        if seen[0] == seen[1] or on_purpose(line, *seen):
            return None
        parts = [f"{name}: ours {a!r:.1500}, upstream's {b!r:.1500}" for name, a, b in zip(("exit", "stdout", "stderr"), *seen) if a != b]
        return "; ".join(parts)


def hashes(differ):
    shown = [subprocess.run([differ.clients[0], "--endpoints", s.endpoint, "endpoint", "hashkv", "-w", "json"], capture_output=True).stdout
             for s in differ.servers]
    found = [re.search(rb'"hash":\d+,"compact_revision":-?\d+,"hash_revision":\d+', text) for text in shown]
    return None if found[0] and found[1] and found[0].group() == found[1].group() else f"hashes differ: {shown}"


def with_server(name, program, lines, ours, number):
    folder = tempfile.mkdtemp(prefix="peerctl")
    servers, failed = [], 0
    try:
        servers += [Server(program, folder, "one"), Server(program, folder, "two")]
        for server in servers:
            seed(ours, server)
            server.learn(ours)
        differ = Differ(ours, PEER, servers, folder)
        for line in lines:
            wrong = differ.compare(line)
            number += 1
            if wrong:
                failed += 1
                print("# " + wrong.replace("\n", "\n# "))
            print(f"{'not ok' if wrong else 'ok'} {number} - {name}: {line.title()!a}", flush=True)
        wrong = hashes(differ)
        number += 1
        failed += bool(wrong)
        if wrong:
            print("# " + wrong)
        print(f"{'not ok' if wrong else 'ok'} {number} - {name}: both histories are equal", flush=True)
    finally:
        for server in servers:
            server.close()
        shutil.rmtree(folder, ignore_errors=True)
    return failed, number


def main():
    if not PEER:
        print("1..1\nok 1 - both clients # SKIP ETCDCTL_PEER names no other etcdctl")
        return 0
    if len(SERVERS) == 1:
        print("1..1\nok 1 - both clients against upstream's server # SKIP needs ETCD_PEER")
    lines = [line for line in command_lines() if len(sys.argv) == 1 or re.search(sys.argv[1], line.title())]
    print(f"1..{(len(lines) + 1) * len(SERVERS)}", flush=True)
    failed = number = 0
    for name, program in SERVERS:
        more, number = with_server(name, program, lines, os.path.join(BIN, "etcd-ctl"), number)
        failed += more
    print(f"# {number} compared, {failed} differ")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
