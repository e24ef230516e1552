"""No part of a command line is dropped, and an exit code reports what has happened."""

import subprocess
from pathlib import Path

from harness import BIN, Member, expect, expect_in, until
from invocations import ctl, fails, run, succeeds
from auth_api import Api
from sanitizers import inherited

REFUSED = (
    ("put k two words", "at most 2 arguments"),
    ("get a b c", "at most 2 arguments"),
    ("watch a b c --count=1 --rev=1", "at most 2 arguments"),
    ("watch k --interactive", "from its lines only"),
    ("role grant-permission r read a b c", "at most 4 arguments"),
    ("role revoke-permission r a b c", "at most 3 arguments"),
    *((f"{command} other:2379", "takes no arguments") for command in (
        "defrag", "endpoint status", "endpoint health", "endpoint hashkv", "member list",
        "lease list", "downgrade cancel", "check perf", "check datascale")),
    ("member add m --peer-urls=http://a:1 --peer-urls=http://b:1", "given twice"),
    ("get k --rev=-1", "must not be negative"),
    ("get k --prefix --count-only --min-mod-rev=9", "counts the whole range"),
    ("get k --prefix --count-only --limit=1", "counts the whole range"),
    ("user add u --no-password --new-user-password=p", "give only one"),
    ("del k --skip=1", "needs keys from standard input"),
)


def a_line_that_would_be_cut_changes_nothing(folder):
    m = Member(folder).start()
    succeeds(ctl(m, "put", "k", "v", ""))
    for line, text in REFUSED:
        fails(ctl(m, *line.split()), 128, text)
    fails(ctl(m, "endpoint", "status", env=dict(inherited(), ETCDCTL_CLUSTER="yes")), 1,
          "ETCDCTL_CLUSTER is malformed")
    expect(succeeds(ctl(m, "get", "k", env=dict(inherited(), ETCDCTL_DEBUG="yes"))), b"k\nv\n")
    succeeds(ctl(m, "role", "add", "r"))
    succeeds(ctl(m, "role", "grant-permission", "r", "read", "", "m"))
    expect_in(", m)", succeeds(ctl(m, "role", "get", "r")).decode())
    m.stop()
    for command in (["defrag"], ["migrate", "--to-storage=bbolt"]):
        fails(run("etcd-utl", *command, "--data-dir", m.data, "other"), 1, "accepts 0 arg(s)")
    fails(run("etcd-utl", "export", m.data, "--prefix=a", "--prefix=k"), 128, "given twice")
    fails(run("etcd-snap", "get", m.data, "k", "--count-only", "--limit=1"), 128, "--limit")
    fails(run("etcd-wal", "dump", m.data, "--raw", "--end-index=2"), 128, "--end-index")
    fails(run("etcd-wal", "dump", m.data, "--entry-type=IRRPut,IRRDelete"), 128, '"IRRDelete"')


def a_change_prints_plainly_under_a_table_variable(folder):
    m = Member(folder).start()
    env = dict(inherited(), ETCDCTL_WRITE_OUT="table")
    for line, printed in (("put k v", b"OK\n"), ("put k w --if-value=v", b"OK\n"),
                          ("del k", b"1\n"), ("lock l true", b"")):
        expect(succeeds(ctl(m, *line.split(), env=env)), printed, line)
    expect_in("PEER ADDRS", succeeds(ctl(m, "member", "list", env=env)).decode())


def a_negative_lease_is_read_as_it_is_listed(folder):
    m = Member(folder).start()
    with Api(m) as api:
        api.lease("Grant", (1, 3600), (2, 2**64 - 123))
    lease = succeeds(ctl(m, "lease", "list")).split()[-1].decode()
    succeeds(ctl(m, "put", "k", "v", "--lease", lease))
    succeeds(ctl(m, "lease", "keep-alive", "--once", lease))
    succeeds(ctl(m, "lease", "revoke", lease))
    expect(succeeds(ctl(m, "get", "k")), b"")


def keep_alive_outlasts_an_outage_at_its_start(folder):
    m = Member(folder).start()
    lease = succeeds(ctl(m, "lease", "grant", "3600")).split()[1].decode()
    m.stop()
    printed = Path(folder, "printed")
    with printed.open("wb") as out, subprocess.Popen(
            [f"{BIN}/etcd-ctl", "--endpoints", m.endpoint, "--dial-timeout=0.5", "lease",
             "keep-alive", lease], stdout=out, stderr=out) as keeper:
        try:
            until(lambda: "trying again" in printed.read_text(), "the end of the first try")
            m.start()
            until(lambda: "keepalived with TTL(3600)" in printed.read_text(), "the renewal")
        finally:
            keeper.kill()


def register(tap):
    for case in (a_line_that_would_be_cut_changes_nothing,
                 a_change_prints_plainly_under_a_table_variable,
                 a_negative_lease_is_read_as_it_is_listed,
                 keep_alive_outlasts_an_outage_at_its_start):
        tap.case("dropped: " + case.__name__.replace("_", " "), case)
