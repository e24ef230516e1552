"""Restores beside a leftover setting, an absent volume or unreadable files."""
import os
import re
import shutil
import subprocess
import urllib.request
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster
from disks import copy_tree
from harness import BIN, DEADLINE_S, expect, expect_in, tree, until
from installing import INSTALL, confirm, keys, move, prepare, receipt, saved_and_stopped, undo
from kit import add_cases, backup
from tool_runs import member, put, refused, run, without_privilege


def installed(folder, *flags, size=2):
    """Returns a stopped cluster that has got a restore, and the restore's output."""
    saved_and_stopped(folder)
    cluster, out = Cluster(folder, *QUICK_ELECTIONS, *flags, size=size), f"{folder}/all"
    voters = ",".join(f"{server.name}={server.peer_url}" for server in cluster.members)
    prepare(f"{folder}/backups", out, f"--initial-cluster={voters}")
    for server in cluster.members:
        run(*INSTALL, f"{out}/{server.name}", "--data-dir", server.data, "--empty")
    return cluster, out


def forced_members_are_not_one_cluster(folder):
    cluster, out = installed(folder, "--force-new-cluster")
    settings = Path(f"{folder}/settings")
    settings.write_text(f"ETCD_DATA_DIR={cluster[0].data}\nETCD_FORCE_NEW_CLUSTER=true\n")
    warned = run(*INSTALL, f"{out}/m1", "--env-file", settings).stderr
    for server in cluster.members:
        server.start()
    cause = "as after --force-new-cluster"
    expect_in(cause, confirm(out, *cluster.members, status=1))
    expect_in(cause, run("etcd-ctl", "doctor", f"--endpoints={cluster.endpoints}", status=2).stdout)
    expect_in(cause, backup(cluster, f"{folder}/after", status=1).stderr)
    expect_in("the settings have --force-new-cluster", warned)
    command = ("etcd-ctl", "snapshot", "confirm", out)
    refused(1, "delete --force-new-cluster", *command, f"--endpoints={cluster.endpoints}")


def a_forced_member_is_not_the_restored_cluster(folder):
    cluster, out = installed(folder)
    cluster[0].flags += ("--force-new-cluster",)
    command = ("etcd-ctl", "snapshot", "confirm", out, f"--endpoints={cluster[0].start().endpoint}")
    expect_in("the restore had 2 voters", run(*command).stderr)
    refused(1, "is still a member", *command[:-1], f"--endpoints={cluster.endpoints}")


def a_forced_member_is_noticed_beside_a_newer_majority(folder):
    cluster, out = installed(folder, size=3)
    forced, second, third = cluster.members
    second.spawn()
    third.spawn().wait_ready()
    for _ in range(10):
        second.wait_ready().insist("put", "key", "majority")
    forced.flags += ("--force-new-cluster",)
    move(forced)  # or the others would learn of their removal, and exit
    forced.wait_ready()
    for given in (cluster.members, (second, third, forced)):
        expect_in(f"{forced.endpoint} serves as a separate", confirm(out, *given, status=1))
    expect_in("as after --force-new-cluster", backup(cluster, f"{folder}/after", status=1).stderr)


def a_vote_is_not_forgotten(folder):
    cluster, out = installed(folder, "--pre-vote=false")
    server = cluster[0].spawn()
    until(lambda: re.search(r"term=[2-9]", run("etcd-wal", "dump", server.data).stdout), "it votes",
          pause_s=0.1)
    server.stop()
    refused(1, "has already run", *INSTALL, f"{out}/m1", "--data-dir", server.data)


def traced(options, *command):
    return subprocess.run(["strace", "-o/dev/null", *options, f"{BIN}/{command[0]}", *command[1:]],
                          capture_output=True, text=True, check=False)


def a_repeat_waits_for_an_absent_volume(folder):
    server, source = saved_and_stopped(folder)
    volume, command = f"{folder}/volume", (*INSTALL, source, "--data-dir", server.data)
    for place in ("wal", "snap"):
        link = Path(server.data, "member", place)
        link.rename(volume)
        link.symlink_to(volume)
        traced(["-einject=/^rename:signal=KILL:when=3"], *command)
        os.rename(volume, f"{volume}.away")
        os.mkdir(volume)
        error = run(*command, status=1).stderr
        shutil.rmtree(volume)
        os.rename(f"{volume}.away", volume)
        undo(run(*command).stdout)
        expect(keys(server), ["later", "saved"], place)
        expect_in(f"mount the volume of {link}", error)
        link.unlink()
        os.rename(volume, link)


def an_undo_needs_the_store_and_the_wal(folder):
    server, source = saved_and_stopped(folder)
    snap, flags = Path(server.data, "member/snap"), ("--data-dir", server.data)
    snap.rename(f"{folder}/volume")
    snap.symlink_to(f"{folder}/volume")
    copy_tree(f"{server.data}/member/wal", f"{folder}/wal")
    wal = f"--wal-dir={folder}/wal"
    server.flags += (wal,)
    keys(server)
    printed = run(*INSTALL, source, *flags, wal).stdout
    refused(1, "give the server's --wal-dir", *INSTALL, "--undo=1", *flags)
    os.rename(f"{folder}/volume", f"{folder}/away")
    os.mkdir(f"{folder}/volume")
    refused(1, "its volume is not mounted", *INSTALL, "--undo=1", *flags, wal)
    os.rename(f"{folder}/away", f"{folder}/volume")
    undo(printed)
    expect(keys(server), ["later", "saved"])


def an_undo_accepts_a_lost_wal(folder):
    server, source = saved_and_stopped(folder)
    command = (*INSTALL, source, "--data-dir", server.data)
    printed = run(*command).stdout
    shutil.rmtree(f"{server.data}/member/wal")
    undo(printed)
    expect(keys(server), ["later", "saved"])


def a_generation_without_snap_comes_back(folder):
    """Release 0.4.0 has left such generations."""
    server, source = saved_and_stopped(folder)
    printed = run(*INSTALL, source, "--data-dir", server.data).stdout
    shutil.rmtree(f"{server.data}/member.replaced.1/snap")
    undo(printed)
    expect(keys(server), ["later", "saved"])


def a_failed_listing_hides_no_write(folder):
    server, source = saved_and_stopped(folder)
    command = (*INSTALL, source, "--data-dir", server.data)
    printed = run(*command).stdout
    put(server.start(), "acknowledged")
    server.stop()
    undo(printed)
    before = tree(server.data)
    done = traced(["-P", server.data, "-einject=/^getdents:error=EIO"], *command)
    expect((done.returncode, tree(server.data)), (1, before), done.stderr)
    expect_in("list directory", done.stderr)


def an_unreadable_member_may_be_running(folder):
    server, source = saved_and_stopped(folder)
    server.start()
    for path in Path(server.data).glob("member/*/*"):
        path.chmod(0)
    done = without_privilege(*INSTALL, source, "--data-dir", server.data)
    expect((done.returncode, os.listdir(server.data)), (1, ["member"]), done.stderr)
    expect_in("cannot tell whether", done.stderr)


def an_undo_warns_of_the_falling_revision(folder):
    server, source = saved_and_stopped(folder)
    flags = ("--data-dir", server.data)
    run(*INSTALL, source, *flags)
    keys(server)
    expect_in(f"the revision falls from {receipt(f'{folder}/out')['revision']} to 3, so watchers "
              "may miss events; restart all clients", run(*INSTALL, "--undo=1", *flags).stderr)
    expect(run(*INSTALL, "--undo=2", *flags).stderr, "")


def has_lineage(server):
    url = f"http://{server.endpoint}/v3/maintenance/status"
    with urllib.request.urlopen(url, b'{"history":true}', DEADLINE_S) as status:
        return b"historyId" in status.read()


def the_printed_undo_is_right_on_every_machine(folder):
    """The second machine is new at the first restore, so its numbers are one lower. Both restores
    have the same cluster ID."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, size=2).start()
    old, new = cluster.members
    old.insist("snapshot", "save", f"{folder}/saved.db")

    def write_and_stop(value):
        for server in cluster.members:
            server.insist("put", "key", value)
            until(lambda s=server: has_lineage(s), "the lineage")
        for server in cluster.members:
            server.stop()

    def install(bump):
        run("etcd-utl", "snapshot", "restore", f"{folder}/saved.db", "--all", "--mark-compacted",
            f"--output-dir={folder}/{bump}", f"--bump-revision={bump}",
            f"--initial-cluster={cluster.initial_cluster()}")
        printed = [run(*INSTALL, f"{folder}/{bump}/{s.name}", "--data-dir", s.data, "--empty")
                   for s in cluster.members]
        return re.findall(r"--undo (\S+)", "".join(done.stdout for done in printed))

    def value_after_undo(name, server):
        run(*INSTALL, "--undo", name, "--data-dir", server.data)
        refused(1, "back in place already", *INSTALL, "--undo", name, "--data-dir", server.data)
        return run("etcd-utl", "get", server.data, "key").stdout.split()[1]
    write_and_stop("original")
    shutil.rmtree(new.data)
    original, = install(100)
    cluster.start()
    write_and_stop("restored")
    *_, name = install(200)
    expect([value_after_undo(name, server) for server in (old, new)], ["restored"] * 2)
    refused(1, "nothing is set aside as", *INSTALL, "--undo", original, "--data-dir", new.data)
    expect(value_after_undo(original, old), "original")


def passwords_that_upstream_cannot_check_are_named(folder):
    server = member(folder, "default", "--auth-password-hash=argon2id")
    backups = f"{folder}/backups"
    server.ctl("user", "add", "app:pw")
    backup(server, backups)
    for storage, warns in (("bbolt", True), ("lmdb", False)):
        log = prepare(backups, f"{folder}/{storage}", f"--to-storage={storage}").stderr
        expect('user "app" has a password that upstream cannot check' in log, warns, log)
    expect_in("Revision: 1, raised", log)


def a_damaged_store_is_not_a_wrong_path(folder):
    server, source = saved_and_stopped(folder)
    os.truncate(f"{source}/member/snap/db", 100)
    refused(1, "is damaged", *INSTALL, source, "--data-dir", server.data)


def add(tap):
    add_cases(tap, "restore guards",
              [forced_members_are_not_one_cluster, a_vote_is_not_forgotten,
               an_unreadable_member_may_be_running, an_undo_warns_of_the_falling_revision,
               the_printed_undo_is_right_on_every_machine,
               passwords_that_upstream_cannot_check_are_named,
               a_damaged_store_is_not_a_wrong_path, an_undo_needs_the_store_and_the_wal,
               a_forced_member_is_not_the_restored_cluster, an_undo_accepts_a_lost_wal],
              [a_repeat_waits_for_an_absent_volume, a_failed_listing_hides_no_write,
               a_forced_member_is_noticed_beside_a_newer_majority,
               a_generation_without_snap_comes_back])
