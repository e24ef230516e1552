"""What the cases of this suite share."""

import json

from cluster import QUICK_ELECTIONS, Cluster
from harness import until
from raw import Raw, op_put, op_range
from tool_runs import run

UNAVAILABLE = 14
NEVER_COMMITS = "--backend-batch-interval=1h"
FLAGS = (*QUICK_ELECTIONS, NEVER_COMMITS, "--strict-reconfig-check=false")


def utl(*arguments, **options):
    return run("etcd-utl", *arguments, **options)


def single(folder, *flags):
    """Returns a running cluster of one with revisions 2 to 11, which are in its store."""
    member = Cluster(folder, *FLAGS, *flags, size=1).start()[0]
    with Raw(member.endpoint) as client:
        for number in range(10):
            client.put("old", str(number))
    member.stop()
    return member.start()


def put_after_reading(member, revision, key):
    """Sends a transaction whose put depends on the revision being readable; returns its code."""

    def send():
        with Raw(member.endpoint) as client:
            answer = client.txn(success=[op_put(key, "v"), op_range("old", b"", (4, revision))])
        return answer.code != UNAVAILABLE and answer

    return until(send, "a response outside an election").code


def db(member):
    return f"{member.data}/member/snap/db"


def is_bbolt(path):
    with open(path, "rb") as file:
        return file.read(20)[16:] == b"\xed\xda\x0c\xed"


def exported(path, *flags):
    return [json.loads(line) for line in utl("export", path, *flags).stdout.splitlines()]


def keys(path, *flags):
    return [row["key"] for row in exported(path, *flags)[1:]]


def add_cases(add, *cases):
    for case in cases:
        add(case.__name__.replace("_", " "), case)
