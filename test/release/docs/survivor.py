"""Chooses among survivors as "Losing the majority" in recovery.md does, and loses no write."""
import contextlib
import re

import h2
from cluster import QUICK_ELECTIONS, Cluster
from harness import expect, until
from manual import text_of
from raw import message
from tool_runs import run, values

UNCOMMITTED = 20


def rank(member):
    """Returns the fields that the page compares, in the order in which it names them."""
    step = re.search(r"\*\*2\. Choose the survivor(.*?)\n\*\*3\. ", text_of("recovery"), re.S)[1]
    command = re.search(r"^(etcd-wal .*) /var/lib/\S+$", step, re.M)[1].split()
    fields = dict(re.findall(r'"(\w+)" : (\d+)', run(*command, member.data).stdout))
    return [int(fields[name]) for name in re.findall(r"`(Last\w+)`", step)]


def an_old_leader_is_not_chosen(folder):
    """The old leader has the longest log, and after some elections alone the highest term."""
    cluster = Cluster(folder)
    old, survivor, lost = cluster.members
    old.flags += (*QUICK_ELECTIONS, "--election-timeout=50000")  # it stays leader for that long
    for member in (survivor, lost):
        member.flags += QUICK_ELECTIONS
    cluster.start().make_leader(old)
    old.insist("put", "early", "1")
    for member in (survivor, lost):
        member.kill()

    end = rank(old)[-1] + UNCOMMITTED
    with contextlib.ExitStack() as puts:
        for _ in range(UNCOMMITTED):
            puts.enter_context(h2.ask(old, "KV/Put", message((1, "uncommitted"))))
        until(lambda: rank(old)[-1] >= end, "uncommitted entries")
    old.stop()
    for member in [m.spawn() for m in (survivor, lost)]:
        member.wait_ready()
    survivor.insist("put", "acknowledged", "1")
    term = survivor.status()["raftTerm"]
    for member in (survivor, lost):
        member.kill()
    old.flags = (*QUICK_ELECTIONS, "--pre-vote=false")
    old.spawn()
    until(lambda: f"became candidate at term {term + 2}" in old.log(), "elections")
    old.kill()

    expect(rank(old)[-1] > rank(survivor)[-1], True, "the old leader's log is longer")
    chosen = max((old, survivor), key=rank)
    chosen.flags += ("--force-new-cluster",)
    expect(sorted(values(chosen.start())), ["acknowledged", "early"])


def add(tap):
    tap.case("recovery.md does not choose an old leader as the survivor",
             an_old_leader_is_not_chosen)
