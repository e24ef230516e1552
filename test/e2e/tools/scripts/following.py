"""Positions, held output and locks, beyond the cells of hazards_read.py."""
import contextlib
import filecmp
import json
import os
import socket
import subprocess
import tempfile
from pathlib import Path

from background import Background
from cluster import QUICK_ELECTIONS, Cluster, upstream
from deliver import fill
from disks import copy_tree, revision
from harness import DEADLINE_S, PATIENCE, Member, expect, expect_in, until
from hazards_read import (Following, another_cluster, await_watchers, ctl, responses_of,
                          restore_and_catch_up, saved_in, started, with_a_backup)
from relay import Relay

LINEAGE_QUERY = bytes.fromhex("0000000003 d07d01")  # gRPC's message with StatusRequest.history
MALFORMED_QUERY = LINEAGE_QUERY[:-1] + b"\x80"
FRAME_HEADER_BYTES = 9


def a_script_may_replace_the_resume_file(folder):
    first, second, path = started(folder, "first"), started(folder, "second"), Path(folder, "rev")
    for member in (first, second):
        for value in "abcd":  # at the revisions 2 to 5
            member.ctl("put", "key", value)

    def watch(member, *flags):
        done = ctl(member.endpoint, "watch", "key", "--count=1", f"--resume-file={path}", *flags,
                   "--", "true")
        return done.returncode, path.read_text(), done.stderr

    expect(watch(first, "--rev=2"), (0, "2\n", ""))
    expect(watch(second)[:2], (8, "2\n"))
    expect(watch(first), (0, "3\n", ""), "back in its own cluster")
    expect(watch(second)[:2], (8, "3\n"))
    path.write_text("3\n")
    os.utime(path, (1, 1))  # the clock of a file system can be coarse
    expect(watch(second), (0, "4\n", ""), "started over at the same number")
    path.write_text("1\n")
    status, text, warning = watch(first)
    expect((status, text), (0, "2\n"))
    expect_in("was last used for another cluster", warning)
    expect_in("was last used for other keys", watch(first, "--prefix")[2])
    Path(f"{path}.identity").unlink()
    expect(watch(second), (0, "4\n", ""), "a file of an earlier release")
    path.unlink()
    expect(watch(first, "--rev=2"), (0, "2\n", ""))


def a_future_revision_is_no_restore(folder):
    m, path = started(folder, "member"), Path(folder, "rev")
    words = ["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, "watch", "key", "--count=1",
             f"--resume-file={path}"]
    first = Background(folder, [*words, "--rev=4"])
    until(path.exists, "the resume file")
    first.kill()
    await_watchers(m, 0)
    second = Background(folder, words)
    until(lambda: second.child.poll() is not None or Path(f"{path}.identity").read_text()
          .split()[2] == f"{3:016x}", "the second watch")
    for value in "abc":  # at the revisions 2 to 4
        m.ctl("put", "key", value)
    expect((second.child.wait(DEADLINE_S), path.read_text()), (0, "4\n"), second.output())
    expect_in("key\nc\n", second.output())


def with_a_copy(folder, column, last):
    """The command has received `last`, a change that the copy of the data directory lacks."""
    f = Following(folder, column)
    until(lambda: "recorded the cluster's lineage" in f.source.log(), "the lineage")
    f.source.stop()
    copy_tree(f.source.data, f"{folder}/copy")
    f.source.start().ctl(*last)
    f.await_source()
    f.reached = saved_in(f.position)
    if column == "mirror":  # which records its last event after the checkpoint
        until(lambda: f"\n{f.reached:016x}" in Path(f"{f.position}.lineage").read_text(),
              "the mark")
    return f


def copy_back_and_catch_up(f):
    f.source.kill()
    copy_tree(f"{f.folder}/copy", f.source.data)
    f.source.start()
    for value in "123":
        f.source.ctl("put", "p/a", value)


def a_directory_that_is_copied_back_is_noticed(folder, column, last):
    """By the command that runs, and again by the next."""
    f = with_a_copy(folder, column, last)
    with f.away():
        copy_back_and_catch_up(f)
    for _ in range(2):
        expect(f.outcome("has left the history").returncode, 8 if column == "watch" else 1)
        f.start()


def a_mirror_checks_the_newest_key_of_its_copy(folder):
    f = with_a_copy(folder, "mirror", ("put", "p/b", "x"))
    f.command.kill()
    f.position.unlink()
    f.start()
    until(lambda: f.position.exists() and not json.loads(f.position.read_text())["copying"]
          and "\n0" in Path(f"{f.position}.lineage").read_text(), "the end of the copy")
    f.command.kill()
    copy_back_and_catch_up(f)
    f.start()
    f.outcome("has left the history")


def a_plain_watch_ends_in_another_cluster(folder):
    """That cluster is behind, so upstream's watch would skip its next events."""
    f = Following(folder, "plain watch")
    other = another_cluster(folder, 0)
    with f.away():
        f.source = other
    done = f.result()
    expect(done.returncode, 5, done.stderr)
    expect_in("but this is cluster", done.stderr)


def a_plain_watch_is_canceled_as_compacted_after_a_raise(folder):
    """Scripts read the revision to continue at from that response."""
    f = Following(folder, "plain watch")
    other = another_cluster(folder, 5)
    other.ctl("compaction", "6")
    with f.away():
        f.source = other
    done = f.result()
    expect(done.returncode, 5, done.stderr)
    expect_in("required revision has been compacted", done.stderr)


def delete_extra_follows_into_another_cluster(folder):
    f = Following(folder, "mirror")
    f.command.kill()
    f.start("--delete-extra", "--max-deletes=3")
    f.source.ctl("put", "p/c", "old")
    f.await_source()
    other = another_cluster(folder, 5)
    with f.away():
        f.source = other
    f.await_source()
    f.command.kill()
    f.start()
    other.ctl("put", "p/d", "new")
    f.await_source()


def delete_extra_follows_a_restore_within_its_limit(folder):
    f = with_a_backup(folder, "mirror")
    f.command.kill()
    restore_and_catch_up(f)
    f.start("--delete-extra")
    expect(f.result().returncode, 9)
    f.start("--delete-extra", "--max-deletes=2")
    f.await_source()
    f.command.kill()
    f.start()
    f.source.ctl("put", "p/d", "new")
    f.await_source()


def delete_extra_needs_the_lineage(folder):
    f = with_a_backup(folder, "mirror")
    f.command.kill()
    restore_and_catch_up(f)
    before = revision(f.dest)
    f.relay.on_request = lambda data: data.replace(LINEAGE_QUERY, MALFORMED_QUERY)
    f.start("--delete-extra", "--once")
    done = f.result()
    expect((done.returncode, revision(f.dest)), (1, before), done.stderr)
    expect_in("cannot learn whether the source was restored", done.stderr)


def a_lost_query_lets_no_change_pass(folder, column):
    """A watch asks again. A mirror that starts has only --command-timeout for that."""
    f, lost = with_a_backup(folder, column), []

    def lose_a_query(data):
        if LINEAGE_QUERY not in data or lost:
            return data
        lost.append(data)
        before, _, after = data.partition(LINEAGE_QUERY)
        return before[:-FRAME_HEADER_BYTES] + after

    f.command.kill()
    restore_and_catch_up(f)
    f.source.ctl("put", "p/late", "new")
    f.relay.on_request = lose_a_query
    f.start("--command-timeout=2s")
    f.outcome("cannot learn whether" if f.dest else "another lineage")
    seen = f.dest.ctl("get", "", "--prefix") if f.dest else f.command.output()
    expect((len(lost), "late" in seen), (1, False))


def a_destination_that_becomes_the_source_ends_the_mirror(folder, server):
    """The next run copies the change that went astray."""
    source, dest = (Member(tempfile.mkdtemp(dir=folder), name=name, program=server()).start()
                    for name in ("source", "dest"))
    for _ in range(3):  # so that its revision does not give it away
        source.ctl("put", "p/a", "old")
    relay = Relay(dest)
    words = ["etcd-ctl", f"--endpoints={source.endpoint}", *PATIENCE, "make-mirror", relay.endpoint,
             "--prefix=p/", "--checkpoint-file=position"]
    mirror = Background(folder, words)
    await_watchers(source, 1)
    relay.member, old = source, relay.clients.copy()
    for client in old:
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)
    # A write on the old connection would end the mirror for another reason.
    until(lambda: len(relay.clients) > len(old), "a new connection")
    source.ctl("put", "p/a", "new")
    expect(mirror.child.wait(DEADLINE_S), 1, mirror.output())
    expect_in("would read its own writes", mirror.output())
    version = json.loads(source.ctl("get", "p/a", "-w", "json"))["kvs"][0]["version"]
    expect(version <= 5, True, f"at most one write has gone astray, but the version is {version}")
    relay.member = dest
    Background(folder, words)
    until(lambda: dest.ctl("get", "p/a") == "p/a\nnew\n", "the change")


def a_script_may_start_over_after_a_restore(folder):
    f = with_a_backup(folder, "watch")
    with f.away():
        restore_and_catch_up(f)
    expect(f.result().returncode, 8)
    f.position.write_text(f.position.read_text())
    os.utime(f.position, (1, 1))
    f.start()
    f.source.ctl("put", "p/later", "new")
    f.await_source()


def an_early_notice_moves_no_position(folder, column):
    """Upstream 3.4.23 responds to a progress request even if events are still to come."""
    f = Following(folder, column, Member(folder, program=upstream("ETCD_34")).start())
    f.source.ctl("put", "other", "v")
    before = responses_of(f.source, "Watch")
    until(lambda: responses_of(f.source, "Watch") >= before + 2, "two notices", pause_s=0.2)
    expect(saved_in(f.position), f.reached)
    f.source.ctl("put", "p/c", "new")
    f.await_source()


def elect_follows_into_another_cluster(folder):
    f = Following(folder, "elect")
    other = another_cluster(folder, 5)
    f.command.wait_for("p/a")
    with f.away():
        f.source = other
    f.command.wait_for("p/goal\n4")


def a_large_export_streams(folder):
    """135 MB exceed what is held back."""
    m = Member(folder).start()
    fill(m, {f"p/{n}": "v" * 1_000_000 for n in range(135)})
    export = " ".join(["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, "export"])
    subprocess.run(f"{export} >direct && {export} | cat >piped", shell=True, cwd=folder, check=True)
    expect(filecmp.cmp(f"{folder}/direct", f"{folder}/piped", shallow=False), True)


def a_key_without_its_lease_is_deleted(folder, words, server):
    m = Member(folder, program=server()).start()
    holder = Background(folder, ["etcd-ctl", f"--endpoints={m.endpoint}", *PATIENCE, *words])
    key = until(lambda: m.ctl("get", "l/", "--prefix", "--keys-only").strip(), "the holder's key")
    holder.wait_for("l/")
    m.ctl("put", key, "")
    before = revision(m)
    holder.child.terminate()
    holder.child.wait(DEADLINE_S)
    expect((m.ctl("get", "l/", "--prefix"), revision(m)), ("", before + 1), holder.output())


def try_ends_without_a_majority(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    for member in cluster.members[1:]:
        member.kill()
    for flags, status in (((), 1), (("--strict-exit",), 2)):
        done = subprocess.run(["etcd-ctl", f"--endpoints={cluster[0].endpoint}", *flags,
                               "--command-timeout=300ms", "--dial-timeout=300ms", "lock", "l",
                               "--try", "--ttl=1h", "--", "echo", "ran"],
                              capture_output=True, text=True, timeout=DEADLINE_S, check=False)
        expect((done.returncode, done.stdout), (status, ""), done.stderr)
        expect_in("deadline exceeded", done.stderr)


def add(tap):
    for case in (a_script_may_replace_the_resume_file, a_plain_watch_ends_in_another_cluster,
                 a_plain_watch_is_canceled_as_compacted_after_a_raise,
                 delete_extra_follows_into_another_cluster, elect_follows_into_another_cluster,
                 delete_extra_follows_a_restore_within_its_limit,
                 delete_extra_needs_the_lineage, a_script_may_start_over_after_a_restore,
                 try_ends_without_a_majority, a_future_revision_is_no_restore,
                 a_mirror_checks_the_newest_key_of_its_copy):
        tap.case("following: " + case.__name__.replace("_", " "), case)
    for column in ("watch", "mirror"):
        tap.case(f"following: {column}: a lost query lets no change pass",
                 a_lost_query_lets_no_change_pass, column)
        tap.long_case(f"following: {column}: an early notice moves no position",
                      an_early_notice_moves_no_position, column)
    for column, last in (("watch", ("put", "p/a", "x")), ("mirror", ("del", "p/a"))):
        tap.case(f"following: {column}: a directory that is copied back is noticed: {last[0]}",
                 a_directory_that_is_copied_back_is_noticed, column, last)
    name = "following: a destination that becomes the source ends the mirror"
    tap.case(name, a_destination_that_becomes_the_source_ends_the_mirror, lambda: None)
    tap.long_case(f"{name}: upstream", a_destination_that_becomes_the_source_ends_the_mirror,
                  upstream)
    tap.long_case("following: a large export streams", a_large_export_streams)
    command = ["lock", "l", "--ttl=3600", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; exec sleep 600"]
    for name, words in (("lock", ["lock", "l", "--ttl=3600"]), ("lock with a command", command),
                        ("elect", ["elect", "l", "v"])):
        tap.case(f"following: {name} deletes a key that has lost its lease",
                 a_key_without_its_lease_is_deleted, words, lambda: None)
    tap.long_case("following: lock deletes that key at upstream's server",
                  a_key_without_its_lease_is_deleted, command, upstream)
