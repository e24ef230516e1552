"""The revision that a forced start raises: its joiners, its replay, and when it stays."""
import contextlib
import json
import os
import re
import subprocess
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster, last_release, upstream
from disks import revision, volume
from harness import expect, expect_in, until
from kit import add_cases, restored
from tool_runs import pairs, put, refused, run, values

FORCE = "--force-new-cluster"
RAISED = 10**13  # the clock's revisions are above this
UNRAISED = "cannot raise the revision after --force-new-cluster"


def left_alone(cluster):
    """Kills all members, after a write that the first one has only in its WAL."""
    survivor = cluster[0]
    survivor.insist("put", "kept", "1")
    for server in cluster.members:
        server.kill()
    cluster.members = [survivor]
    return survivor


def three(folder):
    return Cluster(folder, "--strict-reconfig-check=false", *QUICK_ELECTIONS)


def forced(survivor):
    survivor.flags += (FORCE,)
    return survivor.start()


def replayed_across(folder):
    """Returns the forced member, and the arguments that restore it from an earlier snapshot."""
    cluster = three(folder).start()
    cluster[0].insist("snapshot", "save", f"{folder}/before.db")
    survivor = forced(left_alone(cluster))
    compared = put(survivor, "compared")
    survivor.ctl("txn", input=f'mod("compared") = "{compared}"\n\nput branch right\n\n\n')
    return survivor, (f"{folder}/before.db", "--replay", survivor.data)


def a_replay_crosses_the_raised_revision(folder):
    survivor, source = replayed_across(folder)
    served = pairs(survivor.ctl("export"))
    survivor.ctl("snapshot", "save", f"{folder}/after.db")
    survivor.stop()
    expect(served[0]["mod_revision"] > RAISED, True, served)
    for snapshot in (source[0], f"{folder}/after.db"):
        keys, _ = restored(folder, snapshot, *source[1:])
        expect(keys, {"branch": "right", "compared": "v", "kept": "1"})
        expect(pairs(run("etcd-utl", "export", f"{folder}/restored").stdout), served)
    before = served[-1]["mod_revision"]
    expect(restored(folder, *source, f"--to-revision={before}")[0], {"kept": "1"})
    refused(1, "--force-new-cluster has skipped it", "etcd-utl", "snapshot", "restore", *source,
            "--to-revision=1000", f"--data-dir={folder}/none")


def the_last_release_replays_across_it(folder):
    utl = os.path.join(os.path.dirname(last_release()), "etcd-utl")
    survivor, source = replayed_across(folder)
    survivor.stop()
    subprocess.run([utl, "snapshot", "restore", *source, f"--data-dir={folder}/old"],
                   capture_output=True, check=True)
    expect_in("right", run("etcd-utl", "get", f"{folder}/old", "branch").stdout)


def upstream_and_the_last_release_join(folder):
    programs = (upstream(), last_release())
    cluster = three(folder).start()
    survivor = forced(left_alone(cluster))
    for program in programs:
        expect(revision(cluster.add(program=program).start()) > RAISED, True, "its revision")
    survivor.insist("put", "later", "1")
    cluster.expect_equal_hashes()


def a_start_without_the_flag_finishes_it(folder):
    """The marker is that of a start which has crashed before it could remove anybody."""
    survivor = left_alone(three(folder).start())
    verified = run("etcd-wal", "verify", "-w", "fields", survivor.data).stdout
    last = int(re.search(r'"LastIndex" : (\d+)', verified)[1])
    marker = Path(survivor.data, "member/raise")
    marker.write_text(f"{last + 2:020} {RAISED:020}\n")
    expect((revision(survivor.start()), values(survivor)), (RAISED, {"kept": "1"}))
    expect(marker.exists(), False)


def two_nodes_fail_over_twice(folder):
    """One other voter has no writes of its own, and neither has a member that never started."""
    cluster = Cluster(folder, "--strict-reconfig-check=false", *QUICK_ELECTIONS, size=2).start()
    survivor = forced(left_alone(cluster))
    cluster.add().start()
    left_alone(cluster).start()
    cluster.add()
    survivor.kill()
    cluster.members = [survivor]
    expect(len(survivor.start().insist("member", "list").splitlines()), 1)
    expect(json.loads(survivor.ctl("get", "kept", "--rev=2", "-w=json"))["count"], 1)


def without_space_it_starts_unraised(folder):
    with volume(folder, "tmpfs", 200) as path:
        cluster = three(folder)
        cluster[0].data = f"{path}/data"
        survivor = left_alone(cluster.start())
        for reserve in ("member/ballast", "member/wal/*.tmp"):  # with these, it has the space
            for file in Path(survivor.data).glob(reserve):
                file.unlink()
        with contextlib.suppress(OSError), open(f"{path}/filler", "wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 16))
        survivor.flags += (FORCE,)
        survivor.spawn()
        until(lambda: "now serving" in survivor.log() or not survivor.running, "the start")
        expect_in(UNRAISED, survivor.log())
        os.remove(f"{path}/filler")
        survivor.insist("put", "later", "1")
        survivor.kill()
        expect(revision(survivor.start()) < RAISED, True, "it is not raised later either")


def add(tap):
    add_cases(tap, "forcing",
              [a_replay_crosses_the_raised_revision, a_start_without_the_flag_finishes_it,
               two_nodes_fail_over_twice],
              [the_last_release_replays_across_it, upstream_and_the_last_release_join,
               without_space_it_starts_unraised])
