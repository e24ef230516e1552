"""etcd-wal archive."""
import json
import os
import resource
import shutil
import signal

from bad_disk import fault, with_shim
from cluster import QUICK_ELECTIONS, Cluster, upstream
from harness import LONG, Member, expect, expect_in, tree, until
from tool_runs import Background, Wal, member, overwrite, put, records, refused, run, segments

MEGABYTE = "x" * 1_000_000


def content(folder):
    return {os.path.basename(path): b"".join(records(path)) for path in segments(folder)}


def expect_copy(source, archive):
    expect(content(archive) == content(source), True, "the archive has the source's records")
    run("etcd-wal", "verify", archive)


def caught_up(source, archive):
    until(lambda: content(archive) == content(source), "the archive has caught up")


def written(folder, name="source", member_id=1, value="v"):
    wal = Wal(f"{folder}/{name}", member_id).snapshot(0, 0)
    return wal.put(1, 1, "a", value).put(2, 1, "b").commit(2, 1)


def follows_a_member(folder, program=None):
    """Across a kill of the archiver and of the member, and in the long form a rotation."""
    server, archive = member(folder, program=program and upstream(program)), f"{folder}/archive"
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    follower = Background("etcd-wal", "archive", "--follow", server.data, archive)
    for number in range(66 if LONG else 4):
        put(server, "big", MEGABYTE)
        if number == 2:
            follower.kill()
            follower = Background("etcd-wal", "archive", "--follow", server.data, archive)
    server.kill()
    server.start()
    revision = put(server, "last")
    caught_up(server.data, archive)
    expect(len(segments(archive)), 2 if LONG else 1)
    server.stop()
    expect(follower.stop(), (0, ""))
    expect_copy(server.data, archive)
    done = run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db",
               "--replay", archive,
               "--dry-run", cwd=folder)
    expect_in(f'"revision":{revision},', done.stderr.replace(" ", ""))


def continues_and_reports(folder):
    wal, archive = written(folder), f"{folder}/new/archive"
    name = os.path.basename(wal.path)
    done = run("etcd-wal", "archive", wal.folder, archive)
    expect((done.stdout, done.stderr), (f"{name}, {os.path.getsize(wal.path)}, 2\n", ""))
    expect(run("etcd-wal", "archive", wal.folder, archive).stdout, "", "nothing is new")
    wal.put(3, 1, "lost").rotate(4).put(3, 2, "c").commit(3, 2)
    lines = run("etcd-wal", "archive", "-w", "json", wal.folder, archive).stdout.splitlines()
    expect([json.loads(line)["bytes"] for line in lines],
           [os.path.getsize(path) for path in segments(wal.folder)])
    expect_copy(wal.folder, archive)
    expect({os.stat(path).st_mode & 0o077 for path in [archive, *segments(archive)]}, {0})


def leaves_out_a_torn_write(folder):
    """The member truncates it at its next start, and writes other records there."""
    wal, archive = written(folder), f"{folder}/archive"
    size, crc = os.path.getsize(wal.path), wal.crc
    wal.put(3, 1, "torn", "x" * 100)
    os.truncate(wal.path, size + 40)
    run("etcd-wal", "archive", wal.folder, archive)
    expect(os.path.getsize(segments(archive)[0]), size)
    os.truncate(wal.path, size)
    wal.crc = crc
    wal.put(3, 2, "other")
    run("etcd-wal", "archive", wal.folder, archive)
    expect_copy(wal.folder, archive)


def repairs_an_interrupted_copy(folder):
    wal, archive = written(folder), f"{folder}/archive"
    run("etcd-wal", "archive", wal.folder, archive)
    os.truncate(segments(archive)[0], os.path.getsize(wal.path) - 5)
    with open(f"{archive}/segment.partial", "w") as leftover:
        leftover.write("x" * 1000)
    wal.rotate(3)
    run("etcd-wal", "archive", wal.folder, archive)
    copied = {name: sum_ for name, sum_ in tree(archive).items() if name.endswith(".wal")}
    expect((copied, sorted(os.listdir(archive))[len(copied):]), (tree(wal.folder), ["times"]))


def reports_a_failed_write(folder):
    """In the middle of a pass, to a new segment and to an existing one."""
    def small_files():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_FSIZE, (4096, 4096))
    wal = written(folder)
    run("etcd-wal", "archive", wal.folder, f"{folder}/old")
    wal.put(3, 1, "c", "x" * 8192).rotate(4).commit(3, 1)
    for archive in (f"{folder}/old", f"{folder}/new"):
        for flags in ([], ["--follow", "--set-aside"]):
            refused(2, "cannot write", "etcd-wal", "archive", *flags, wal.folder, archive,
                    preexec_fn=small_files)
        run("etcd-wal", "archive", wal.folder, archive)
        expect_copy(wal.folder, archive)


def accepts_a_purge_of_what_it_has(folder):
    wal, archive = written(folder), f"{folder}/archive"
    run("etcd-wal", "archive", wal.folder, archive)
    os.remove(wal.path)
    wal.rotate(3).put(3, 1, "c")
    run("etcd-wal", "archive", wal.folder, archive)
    expect(len(segments(archive)), 2)
    run("etcd-wal", "verify", archive)


def refuses_after_a_purge(folder, whole_segment):
    wal, archive = written(folder), f"{folder}/archive"
    run("etcd-wal", "archive", wal.folder, archive)
    before = tree(archive)
    (wal.rotate(3) if whole_segment else wal).put(3, 1, "missed").rotate(4).put(4, 1, "d")
    for path in segments(wal.folder)[:-1]:
        os.remove(path)
    done = refused(3, "was purged before it was copied", "etcd-wal", "archive", wal.folder, archive)
    expect_in("ends at index 2", done.stderr)
    expect(tree(archive), before)


def a_paused_follower_notices_a_purge(folder):
    server = member(folder, "default", "--max-wals=1", "--snapshot-count=10",
                    "--snapshot-catchup-entries=1")
    archive = f"{folder}/archive"
    follower = Background("etcd-wal", "archive", "--follow", server.data, archive)
    caught_up(server.data, archive)
    first = segments(server.data)[0]
    follower.child.send_signal(signal.SIGSTOP)
    for _ in range(90):
        put(server, "big", MEGABYTE)
    until(lambda: not os.path.exists(first), "the member purges its first segment")
    follower.child.send_signal(signal.SIGCONT)
    status, err = follower.wait()
    expect(status, 3)
    expect_in("was purged before it was copied", err)


def short_of_space(folder):
    """Returns a member that keeps one small segment, its archive, and the archiver."""
    server, archive = with_shim(Member(folder, *QUICK_ELECTIONS)), f"{folder}/archive"
    with open(f"{folder}/nearly-full", "w"):
        server.start().ctl("snapshot", "save", f"{folder}/backup.db")
    follower = Background("etcd-wal", "archive", "--follow", server.data, archive)

    def is_followed():  # the member has seen the archiver once that has recorded a beat
        words = ("snapshot", "restore", f"{folder}/backup.db", "--replay", archive, "--dry-run")
        return "may lack the writes since" in run("etcd-utl", *words, cwd=folder).stderr

    caught_up(server.data, archive)
    until(is_followed, "a beat in the archive")
    with fault("full", server):
        until(lambda: "keeping only the newest WAL segment" in server.log(), "a frugal member")
    until(lambda: server.ctl("put", "k", "v", check=False).returncode == 0, "a put")
    return server, archive, follower


def pass_segments(server):
    """Writes until the member has closed two more segments, and taken a snapshot after them."""
    def snapshot_index():
        names = os.listdir(f"{server.data}/member/snap")
        return max((int(name[17:33], 16) for name in names if name.endswith(".snap")), default=0)

    def newest():
        name = os.path.basename(segments(server.data)[-1])
        return int(name[:16], 16), int(name[17:33], 16)

    for _ in range(2):
        seq = newest()[0]
        until(lambda seq=seq: put(server, "big", MEGABYTE) and newest()[0] > seq, "a new segment")
        until(lambda: put(server, "small") and snapshot_index() >= newest()[1], "a snapshot")


def continues_when_space_is_short(folder, restarts):
    server, archive, follower = short_of_space(folder)
    if restarts:
        follower.kill()
    else:
        follower.child.send_signal(signal.SIGSTOP)
    pass_segments(server)
    if restarts:
        follower = Background("etcd-wal", "archive", "--follow", server.data, archive)
    follower.child.send_signal(signal.SIGCONT)
    revision = put(server, "last")
    until(lambda: len(segments(server.data)) == 1, "the purge of what was copied")
    server.stop()
    expect(follower.stop(), (0, ""))
    done = run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db",
               "--replay", archive,
               "--dry-run", cwd=folder)
    expect_in(f'"revision":{revision},', done.stderr.replace(" ", ""))


def a_full_disk_does_not_wait_for_an_archiver(folder):
    server, _, follower = short_of_space(folder)
    follower.child.send_signal(signal.SIGSTOP)
    pass_segments(server)
    expect(len(segments(server.data)) > 2, True, "segments that stay for the archiver")
    with fault("full", server):
        until(lambda: len(segments(server.data)) == 1, "the purge")


def refuses_a_different_history(folder):
    archive = f"{folder}/archive"
    run("etcd-wal", "archive", written(folder).folder, archive)
    before = tree(archive)
    others = (written(folder, "member", member_id=2), written(folder, "value", value="w"),
              Wal(f"{folder}/shorter", 1).snapshot(0, 0).put(1, 1, "a"),
              written(folder, "longer", value="w").rotate(3).put(3, 1, "c"))
    for other in others:
        text = "holds the WAL of member" if other is others[0] else "holds a different lineage"
        refused(3, text, "etcd-wal", "archive", other.folder, archive)
    expect(tree(archive), before)


def a_follower_notices_a_replaced_directory(folder):
    wal, archive = written(folder), f"{folder}/archive"
    follower = Background("etcd-wal", "archive", "--follow", wal.folder, archive)
    caught_up(wal.folder, archive)
    refused(2, "in use by another", "etcd-wal", "archive", wal.folder, archive)
    os.replace(written(folder, "other", value="w").path, wal.path)
    status, err = follower.wait()
    expect(status, 3)
    expect_in("holds a different lineage", err)


def sets_aside_the_archive_of_a_replaced_member(folder):
    """At its start, also after an interrupted move, and while it follows."""
    first, archive = written(folder).rotate(3).put(3, 1, "c"), f"{folder}/archive"
    run("etcd-wal", "archive", first.folder, archive)
    before = tree(archive)
    os.mkdir(f"{archive}/member-1")
    for path in (f"{archive}/times", segments(archive)[0]):
        shutil.move(path, f"{archive}/member-1")
    second, third = (written(folder, f"m{n}", member_id=n) for n in (2, 3))
    follower = Background("etcd-wal", "archive", "-f", "--set-aside", second.folder, archive)
    for wal, member_id in ((second, 1), (third, 2)):
        os.replace(wal.path, second.path)
        until(lambda n=member_id: segments(f"{archive}/member-{n}") and
              list(map(os.path.basename, segments(archive))) == [os.path.basename(second.path)],
              "a new archive")
        caught_up(second.folder, archive)
    status, err = follower.stop()
    expect((status, err.count("take a backup")), (0, 2), err)
    expect(tree(f"{archive}/member-1"), before)
    expect_copy(second.folder, archive)


def sets_aside_each_history_of_a_member(folder):
    archive = f"{folder}/archive"
    wals = [written(folder, value, value=value) for value in "uvw"]
    for wal in wals:
        run("etcd-wal", "archive", "--set-aside", wal.folder, archive)
    for wal, name in zip(wals, ("member-1", "member-1.2", ".")):
        expect_copy(wal.folder, f"{archive}/{name}")


def waits_for_a_wal_that_is_being_replaced(folder):
    wal, archive = written(folder), f"{folder}/archive"
    follower = Background("etcd-wal", "archive", "-f", "--set-aside", wal.folder, archive)
    caught_up(wal.folder, archive)
    os.truncate(wal.path, 0)
    follower.child.stdout.readline()  # it has closed its segment
    shutil.rmtree(wal.folder)
    os.rename(written(folder, "new", member_id=2).folder, wal.folder)
    until(lambda: segments(f"{archive}/member-1"), "the old archive is set aside")
    caught_up(wal.folder, archive)
    expect(follower.stop()[0], 0)


def both_archives_restore_after_a_rejoin(folder):
    cluster = Cluster(folder, "--auto-rejoin", *QUICK_ELECTIONS).start()
    server, archive = cluster.followers()[0], f"{folder}/archive"
    old_id, revisions = server.id, {}
    follower = Background("etcd-wal", "archive", "--follow", "--set-aside", server.data, archive)
    for name in ("old", "new"):
        server.insist("put", "before", name)
        server.ctl("snapshot", "save", f"{folder}/{name}.db")
        revisions[name] = put(server, "after", name)
        server.stop()
        until(lambda n=name: n == "old" or segments(f"{archive}/member-{old_id:x}"), "the move")
        caught_up(server.data, archive)
        if name == "old":
            shutil.rmtree(server.data)
            server.start()
    expect(follower.stop()[0], 0)
    for name, path in (("old", f"{archive}/member-{old_id:x}"), ("new", archive)):
        done = run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/{name}.db",
                   "--replay", path,
                   "--dry-run", cwd=folder)
        expect_in(f'"revision":{revisions[name]},', done.stderr.replace(" ", ""))


def refuses_damage(folder, damage):
    wal = written(folder)
    size = os.path.getsize(wal.path)
    wal.put(3, 1, "c", "x" * 100).put(4, 1, "d").commit(4, 1)
    overwrite(wal.path, *damage(size))
    refused(3, "is damaged", "etcd-wal", "archive", wal.folder, f"{folder}/archive")
    expect(os.path.getsize(segments(f"{folder}/archive")[0]), size, "the good part is kept")


def does_not_write_into_a_members_wal(folder):
    server = member(folder)
    wal = f"{server.data}/member/wal"
    refused(2, "the member's own WAL", "etcd-wal", "archive", server.data, wal)
    shutil.copytree(wal, f"{folder}/copy")
    refused(2, "lock", "etcd-wal", "archive", f"{folder}/copy", wal)
    refused(2, "lock", "etcd-wal", "archive", "--set-aside", written(folder).folder, wal)
    refused(128, "needs a data directory and a destination", "etcd-wal", "archive", server.data)
    refused(2, "no WAL found", "etcd-wal", "archive", folder, f"{folder}/archive")


def does_not_set_aside_what_another_archiver_writes(folder):
    """A hard link stands for NFS, where a lock on a directory does not reach other machines."""
    wal, archive, mounted = written(folder), f"{folder}/archive", f"{folder}/mounted"
    follower = Background("etcd-wal", "archive", "-f", wal.folder, archive)
    caught_up(wal.folder, archive)
    shutil.copytree(archive, mounted, copy_function=os.link,
                    ignore=shutil.ignore_patterns("times"))
    other = written(folder, "other", member_id=2)
    refused(2, "another archiver", "etcd-wal", "archive", "--set-aside", other.folder, mounted)
    expect_copy(wal.folder, mounted)
    expect(follower.stop()[0], 0)


def add(tap):
    for case in (follows_a_member, continues_and_reports, leaves_out_a_torn_write,
                 repairs_an_interrupted_copy, reports_a_failed_write,
                 accepts_a_purge_of_what_it_has,
                 refuses_a_different_history, a_follower_notices_a_replaced_directory,
                 sets_aside_the_archive_of_a_replaced_member, sets_aside_each_history_of_a_member,
                 waits_for_a_wal_that_is_being_replaced, does_not_write_into_a_members_wal,
                 does_not_set_aside_what_another_archiver_writes):
        tap.case("archive: " + case.__name__.replace("_", " "), case)
    tap.case("archive: refuses after the purge of a segment", refuses_after_a_purge, True)
    tap.case("archive: refuses after the purge of a segment's end", refuses_after_a_purge, False)
    tap.long_case("archive: refuses zeros that hide committed entries", refuses_damage,
                  lambda at: (at, bytes(16)))
    tap.case("archive: refuses a wrong checksum", refuses_damage, lambda at: (at + 60, b"!"))
    tap.case("archive: continues when space is short", continues_when_space_is_short, False)
    tap.long_case("archive: restarts when space is short", continues_when_space_is_short, True)
    tap.long_case("archive: a full disk does not wait for it",
                  a_full_disk_does_not_wait_for_an_archiver)
    tap.long_case("archive: a paused follower notices a purge", a_paused_follower_notices_a_purge)
    tap.long_case("archive: both restore after a rejoin", both_archives_restore_after_a_rejoin)
    tap.long_case("archive: follows upstream", follows_a_member, "ETCD_PEER")
