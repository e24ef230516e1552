"""What anybody can read without a login: /metrics, /debug/vars, the process list and the log."""
import fcntl
import os
import re
import subprocess

from harness import BIN, Member, expect, expect_in, until
from raw import Raw

SAMPLE = re.compile(r'\w+(\{(?:\w+="(?:[^"\\\n]|\\[\\"n])*",?)+\})? ([-+.e\d]+|\+Inf)')
CALLS = "etcd_server_client_requests_total{"
SECRET = "hunter2"


def parsed(text):
    """Returns the samples of a scrape, which must be well-formed and distinct."""
    found = {}
    for line in text.splitlines():
        if not line.startswith(("# HELP ", "# TYPE ")):
            expect(bool(SAMPLE.fullmatch(line)), True, line)
            series, value = line.rsplit(" ", 1)
            expect(series in found, False, line)
            found[series] = float(value)
    return found


def no_client_version_breaks_a_scrape(folder):
    m = Member(folder, "--io-threads=2", "--metrics=extensive").start()
    versions = ["x" * 100, "y" * 100] * 8 + ['"3.7"', "a\\", '"} 1', "other"]
    versions += [f"v{i}" for i in range(20)]
    for connection in range(2):
        with Raw(m.endpoint) as raw:
            for version in versions:
                raw.range("k", **{"client-api-version": f"{version}{'+' * connection}"})
    calls = {k: v for k, v in parsed(m.http("/metrics")[2]).items() if k.startswith(CALLS)}
    expect(sum(calls.values()), 2 * len(versions), "no call is lost")
    expect(len(calls) <= 8, True, str(calls))
    expect_in('client_api_version="\\"3.7\\"', "".join(calls))


def title(child):
    with open(f"/proc/{child.pid}/cmdline") as words:
        return words.read()


def a_member_shows_no_secret(folder):
    m = Member(folder, "--log-level=debug", f"--discovery-password={SECRET}", "-discovery-user",
               f"joe:{SECRET}", "--discovery-auth-token", SECRET)
    m.flags += (f"--advertise-client-urls=http://joe:{SECRET}@{m.endpoint}",)
    m.start()
    for shown in (title(m.child), m.http("/debug/vars")[2]):
        expect_in("joe:xxx", shown)
        expect(SECRET in shown, False, shown)
    expect(SECRET in m.log(), False, m.log())


def a_refusal_shows_no_secret(folder):
    for flag, env in ((f"--listen-metrics-urls=ftp://joe:{SECRET}@localhost:1", {}),
                      (f"--initial-cluster=default=http://joe:{SECRET}@localhost:1/path", {}),
                      ("--discovery-password=a", {"ETCD_DISCOVERY_PASSWORD": SECRET})):
        _, log = Member(folder, flag, env=env).fails()
        expect(SECRET in log, False, log)


def other_programs_show_no_secret(folder):
    m = Member(folder).start()
    url = f"http://joe:{SECRET}@{m.endpoint}"
    listen = f"--listen-addr=127.0.0.1:{Member(folder).port}"
    for words, ready in (
            (["etcd-server", "gateway", "start", listen, f"--endpoints={url}"], "error parsing"),
            (["etcd-server", "grpc-proxy", "start", listen, f"--endpoints={url}"], "started gRPC"),
            (["etcd-ctl", "watch", "k", "--debug", "--endpoints", url], "ETCDCTL_ENDPOINTS")):
        other = Member(folder, name=words[1])
        other.command = lambda words=words: [os.path.join(BIN, words[0]), *words[1:]]
        other.spawn()
        until(lambda other=other, ready=ready: ready in other.log(), ready)
        shown = title(other.child) + other.log()
        other.kill()
        expect_in("joe:xxx", shown)
        expect(SECRET in shown, False, shown)


def a_tool_shows_no_secret(folder):
    """The tool stays while it waits to print its error into a pipe that is full."""
    reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
    words = [os.path.join(BIN, "etcd-utl"), "snapshot", "restore", f"{folder}/missing",
             f"--initial-cluster=default=http://joe:{SECRET}@localhost:1"]
    with subprocess.Popen(words, stderr=writer) as restore, open(reader, "rb"):
        os.close(writer)
        until(lambda: "joe:xxx" in title(restore), "the title of etcd-utl")


def add(tap):
    for case in (no_client_version_breaks_a_scrape, a_member_shows_no_secret,
                 a_refusal_shows_no_secret, other_programs_show_no_secret,
                 a_tool_shows_no_secret):
        tap.case("exposed: " + case.__name__.replace("_", " "), case)
