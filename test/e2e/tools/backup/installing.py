"""`snapshot restore --all`, `snapshot install` and `snapshot confirm`."""
import glob
import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

from cluster import QUICK_ELECTIONS, Cluster, upstream
from disks import copy_tree, needs_root, revision, volume
from harness import BIN, DEADLINE_S, expect, expect_in, tree, until
from kit import add_cases, backup, flip, manifests, newest_file
from ports import free_port
from tool_runs import member, put, refused, run, segments, values
from world import HOUR_MS, machine, real_ms

INSTALL = ("etcd-utl", "snapshot", "install")
SET_ASIDE = ("etcd-utl", "set-aside")
AT_ONCE = "--timeout=1ms"


def prepare(source, out, *flags, **options):
    """Restores all members into `out`; returns the finished process."""
    return run("etcd-utl", "snapshot", "restore", source, "--all", "--output-dir", out, *flags,
               **options)


def receipt(out):
    return json.loads(Path(out, "restore.json").read_text())


def confirm(out, *servers, status=0, timeout_s=DEADLINE_S):
    endpoints = ",".join(server.endpoint for server in servers)
    return run("etcd-ctl", "snapshot", "confirm", out, f"--endpoints={endpoints}",
               f"--command-timeout={timeout_s}s", status=status).stdout


def saved_and_stopped(folder, *flags, server=None):
    """Returns a member that has the key "later" too, and a restore that has only "saved"."""
    server = server or member(folder, "default", *flags)
    put(server, "saved")
    backup(server, f"{folder}/backups")
    put(server, "later")
    server.stop()
    prepare(f"{folder}/backups", f"{folder}/out")
    return server, f"{folder}/out/default"


def keys(server):
    found = sorted(values(server.start()))
    server.stop()
    return found


def undo(printed, number=None):
    """Runs the command that is listed for a generation, by default the newest."""
    listed = printed if number is None else printed.split(f"Set aside as {number + 1}:")[0]
    run(*shlex.split(listed.splitlines()[-1]))


def a_cluster_is_restored_and_confirmed(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS)
    first, second, third = cluster.members
    first.flags += (f"--wal-dir={folder}/wal",)
    cluster.start().leader().insist("put", "key", "saved")
    backup(cluster, f"{folder}/backups")
    out, began_ms = f"{folder}/out", real_ms()
    refused(1, "in one run with --all", "etcd-utl", "snapshot", "restore", f"{folder}/backups",
            "--bump-revision=auto", f"--data-dir={folder}/one")
    expect(os.path.exists(f"{folder}/one"), False)
    printed = prepare(f"{folder}/backups", out).stdout
    expect(sorted(re.findall(r"--name=(\w+)", printed)), ["m1", "m2", "m3"])
    expect(began_ms * 30 <= receipt(out)["revision"] <= real_ms() * 30, True)
    expect(confirm(out, *cluster.members, status=1).count("belongs to cluster"), 3)

    refused(1, "is running", *INSTALL, AT_ONCE, f"{out}/m2", "--data-dir", second.data)
    for server in cluster.members:
        server.kill()
    refused(1, 'belongs to member "m2"', *INSTALL, f"{out}/m1", "--data-dir", second.data)
    refused(1, "--wal-dir", *INSTALL, f"{out}/m1", "--data-dir", first.data)
    run(*INSTALL, f"{out}/m1", "--data-dir", first.data, f"--wal-dir={folder}/wal")
    run(*INSTALL, f"{out}/m2", "--data-dir", second.data)
    first.spawn()
    confirm(out, first, status=1, timeout_s=1)
    second.spawn().wait_ready()
    first.wait_ready()
    confirm(out, first, second)
    other = member(folder, "other")
    expect_in(f"{other.endpoint} is not known", confirm(out, first, second, other, status=1))
    refused(1, "has no member", *INSTALL, f"{out}/m3", "--data-dir", f"{third.data}/default")
    run(*INSTALL, f"{out}/m3", "--data-dir", third.data)
    expect(confirm(out, *cluster.start().members).count("serves the restored data"), 3)
    expect((values(third), revision(third)), ({"key": "saved"}, receipt(out)["revision"]))
    expect_in("compacted", third.ctl("get", "key", "--rev=2", check=False).stderr)
    backup(cluster, f"{folder}/after")
    expect([(m["keys"], m["unleased_keys"]) for m in manifests(f"{folder}/after")], [(1, 1)])
    second.kill()
    refused(1, "has already run", *INSTALL, f"{out}/m2", "--data-dir", second.data)


def a_silent_endpoint_is_listed(folder):
    server, source = saved_and_stopped(folder)
    run(*INSTALL, source, "--data-dir", server.data)
    silent = member(folder, "silent")
    silent.stop()
    expect_in(f"{silent.endpoint} is silent",
              confirm(f"{folder}/out", server.start(), silent, timeout_s=10))


def a_refused_login_confirms_nothing(folder):
    server, source = saved_and_stopped(folder, "--bcrypt-cost=4")
    run(*INSTALL, source, "--data-dir", server.data)
    server.start()
    for command in ("user add root:pw", "user grant-role root root", "auth enable"):
        server.ctl(*command.split())
    expect_in("refuses the credentials", confirm(f"{folder}/out", server, status=1))
    server.ctl("--user=root:pw", "snapshot", "confirm", f"{folder}/out")


def the_old_token_does_not_confirm_the_old_data(folder):
    server, _ = saved_and_stopped(folder)
    out = f"{folder}/same"
    prepare(f"{folder}/backups", out, "--initial-cluster-token=etcd-cluster")
    expect_in("is below the restore's", confirm(out, server.start(), status=1))
    server.stop()
    run(*INSTALL, f"{out}/default", "--data-dir", server.data)
    confirm(out, server.start())


def a_receipt_may_have_more_members_but_no_higher_format(folder):
    server, source = saved_and_stopped(folder)
    out, file = f"{folder}/out", Path(folder, "out/restore.json")
    run(*INSTALL, source, "--data-dir", server.data)
    file.write_text(json.dumps({**receipt(out), "later": {"voters": 3}}))
    confirm(out, server.start())
    file.write_text(json.dumps({**receipt(out), "format": 2}))
    refused(1, "restore.json has format 2", "etcd-ctl", "snapshot", "confirm", out,
            f"--endpoints={server.endpoint}")


def the_revision_never_falls(folder):
    server, backups = member(folder), f"{folder}/backups"
    backup(server, backups)
    early = newest_file(backups)
    for _ in range(3):
        put(server, "key")
    backup(server, backups)
    log = run("etcd-utl", "snapshot", "restore", early, "--dry-run", "--bump-revision=2",
              "--mark-compacted", f"--data-dir={folder}/none").stderr
    expect_in("is below another backup's 4", log)
    server.stop()
    shutil.rmtree(server.data)
    run("etcd-utl", "snapshot", "restore", backups, "--bump-revision=auto", "--data-dir",
        server.data)
    backup(server.start(), backups)
    Path(f"{folder}/offset").write_text(str(-HOUR_MS))
    log = prepare(early, f"{folder}/out", env=machine(folder)).stderr
    expect_in("ahead of the clock", log)
    expect(receipt(f"{folder}/out")["revision"], manifests(backups)[-1]["revision"] + 10**9)
    Path(f"{folder}/offset").write_text(str(10**14 // 30 - real_ms()))
    late = (early, f"{folder}/late")
    expect_in("below 10^14",
              prepare(*late, "--bump-revision=auto", env=machine(folder), status=1).stderr)
    expect_in("cannot follow the clock", prepare(*late, env=machine(folder)).stderr)
    expect(receipt(f"{folder}/late")["revision"], receipt(f"{folder}/out")["revision"])
    refused(1, 'invalid argument "soon"', "etcd-utl", "snapshot", "restore", early,
            "--bump-revision=soon")


def directories_come_from_the_servers_files(folder):
    wal, settings = f"{folder}/the wal", Path(f"{folder}/settings")
    server, source = saved_and_stopped(folder, f"--wal-dir={wal}")
    Path(f"{folder}/yaml").write_text(f"data-dir: {server.data}\nwal-dir: {wal}\n")
    for flag, text in (
            ("--config-file", Path(f"{folder}/yaml").read_text()),
            ("--env-file", f"ETCD_CONFIG_FILE={folder}/yaml\n"),
            ("--env-file", f"# it's old\nETCD_DATA_DIR=/none\n ETCD_DATA_DIR = '{server.data}' \n"
                           f"DAEMON_ARGS=\"--name default \\\n --wal-dir '{wal}'\""),
            ("--env-file", f"NOTE=it's plain\nETCD_DATA_DIR={server.data}\n"
                           f"export ETCD_DATA_DIR=/none\nDAEMON_ARGS=--wal-dir '{wal}'\n")):
        settings.write_text(text)
        before = tree(f"{server.data}/member")
        undo(run(*INSTALL, source, flag, settings).stdout)
        expect(tree(f"{server.data}/member"), before)
    settings.write_text(f'ETCD_NAME=b\nETCD_DATA_DIR={server.data}\nETCD_WAL_DIR="{wal}"')
    refused(1, 'belongs to member "b"', *INSTALL, source, "--env-file", settings)
    settings.write_text("data-dir: relative\n")
    refused(1, "no absolute path", *INSTALL, source, "--config-file", settings)
    expect(keys(server), ["later", "saved"])


def damaged_files_are_set_aside_and_a_repeat_changes_nothing(folder):
    server, source = saved_and_stopped(folder)
    Path(f"{server.data}/member/snap/db").write_text("damaged")
    flip(segments(server.data)[0], 20)
    Path(f"{server.data}/member/diverged").write_text("")
    before = tree(f"{server.data}/member")
    printed = [run(*INSTALL, source, "--data-dir", server.data).stdout for _ in range(2)]
    expect(printed[1], printed[0])
    expect(sorted(os.listdir(server.data)), ["member", "member.replaced.1"])
    expect(tree(f"{server.data}/member.replaced.1"), before)
    expect(keys(server), ["saved"])


def only_an_intact_and_unused_restore_is_installed(folder):
    server, source = saved_and_stopped(folder)
    before, flags = tree(server.data), ("--data-dir", server.data)
    for wrong, text in ((f"{folder}/out", '"{}" does not contain a newly restored member'),
                        (server.data, 'the member in "{}" is not newly restored'),
                        (f"{folder}/nothing", 'cannot open the directory "{}": no such file')):
        refused(1, text.format(wrong), *INSTALL, wrong, *flags)

    def stream(command):
        script = f"set -o pipefail; {command} | {BIN}/etcd-utl snapshot install - {' '.join(flags)}"
        return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
    expect_in("ends early", stream(f"tar -cC {source} . | head -c 9999").stderr)
    expect_in("not a plain tar archive", stream(f"cat {source}/member/snap/db").stderr)
    deep = shutil.copytree(source, f"{folder}/{'long' * 20}", copy_function=os.link)
    expect_in("--format ustar", stream(f"tar -cP {deep}").stderr)
    segment = segments(source)[0]
    flip(glob.glob(f"{source}/member/snap/*.snap")[0], 20)
    refused(1, "is damaged", *INSTALL, source, *flags)
    flip(glob.glob(f"{source}/member/snap/*.snap")[0], 20)
    os.truncate(segment, 60)
    refused(1, "restore", *INSTALL, source, *flags)
    expect((tree(server.data), os.listdir(server.data)), (before, ["member"]))
    prepare(f"{folder}/backups", f"{folder}/again")
    expect(stream(f"tar --format=posix -cC {folder}/again default").returncode, 0)
    expect(keys(server), ["saved"])


def a_member_that_starts_during_the_copy_keeps_its_data(folder):
    server, source = saved_and_stopped(folder)
    with subprocess.Popen([f"{BIN}/{INSTALL[0]}", *INSTALL[1:], "-", "--data-dir", server.data,
                           AT_ONCE],
                          stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as install:
        until(lambda: os.path.exists(f"{server.data}/member.restore/wal"), "the copy begins")
        server.start()
        subprocess.run(["tar", "-cC", source, "."], stdout=install.stdin, check=True)
        expect_in("is running", install.communicate(timeout=DEADLINE_S)[1])
    expect((install.returncode, os.listdir(server.data)), (1, ["member"]))
    expect(sorted(values(server)), ["later", "saved"])


def writes_that_are_set_aside_are_not_forgotten(folder):
    server, source = saved_and_stopped(folder)
    flags = ("--data-dir", server.data)
    printed = run(*INSTALL, source, *flags).stdout
    put(server.start(), "acknowledged")
    server.stop()
    undo(printed)
    refused(1, "--undo 2", *INSTALL, source, *flags)
    run(*INSTALL, "--undo=2", *flags)
    expect(keys(server), ["acknowledged", "saved"])


def an_earlier_output_gets_a_warning(folder):
    server, source = saved_and_stopped(folder)
    prepare(f"{folder}/backups", f"{folder}/again")
    expect(run(*INSTALL, f"{folder}/again/default", "--data-dir", server.data).stderr, "")
    expect(keys(server), ["saved"])
    expect_in(f"the revision falls from {receipt(f'{folder}/again')['revision']} to",
              run(*INSTALL, source, "--data-dir", server.data).stderr)


def the_backup_is_described(folder):
    server, _ = saved_and_stopped(folder)
    (manifest,), file = manifests(f"{folder}/backups"), newest_file(f"{folder}/backups")
    alone = shutil.copy(file, f"{folder}/alone")
    os.utime(alone, (86400, 86400))
    taken = f"{file}, taken at {manifest['time']}"
    for number, (source, line) in enumerate((
            (f"{folder}/backups", taken), (file, taken),
            (alone, f"{alone}, last modified at 1970-01-02T00:00:00.000Z"))):
        out = f"{folder}/out{number}"
        expect(prepare(source, out).stderr.splitlines()[-3:],
               [f"Backup:   {line}", f"Revision: 2, raised to {receipt(out)['revision']}",
                f"Voters:   1, default=http://127.0.0.1:{server.peer_port}"])


def each_generation_is_listed_with_its_undo(folder):
    server, source = saved_and_stopped(folder)
    flags = ("--data-dir", server.data)
    os.utime(f"{server.data}/member/snap/db", (0, 0))
    os.utime(segments(server.data)[-1], (86400, 86400))
    run(*INSTALL, source, *flags)
    prepare(f"{folder}/backups", f"{folder}/again")
    done, first = run(*INSTALL, f"{folder}/again/default", *flags), receipt(f"{folder}/out")
    old, attempt = re.findall(r"^Set aside as (.*)", done.stdout, re.M)
    expect(old, f"1: cluster {manifests(f'{folder}/backups')[0]['cluster_id']}, revision 3, "
                "last written at 1970-01-02T00:00:00.000Z")
    expect_in(f"2: cluster {first['cluster_id']}, revision {first['revision']}, ", attempt)
    expect((attempt.endswith("never served"), done.stderr), (True, ""))
    undo(done.stdout, 2)
    expect(keys(server), ["saved"])
    undo(done.stdout, 1)
    expect(keys(server), ["later", "saved"])


def expect_unreached(cluster, out, finding):
    """Both commands fail, and print the cure."""
    for command in (["snapshot", "confirm", out], ["doctor"]):
        def finds_it(command=command):
            done = cluster.ctl(*command, "--command-timeout=1s", "--dial-timeout=1s")
            return (done.returncode == 1 and re.search(finding, done.stdout) and
                    "member update NAME" in done.stdout + done.stderr)
        until(finds_it, f"{command} reports that {finding}", pause_s=0.3)


def restored_but_for_one(folder, program=None):
    """Returns a restored cluster whose second member has not started yet, and the output."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, programs=[program] * 3).start()
    out = f"{folder}/out"
    backup(cluster, f"{folder}/backups")
    prepare(f"{folder}/backups", out, *["--to-storage=bbolt"] * bool(program))
    for server in cluster.members:
        server.kill()
        run(*INSTALL, f"{out}/{server.name}", "--data-dir", server.data)
    cluster[0].spawn()
    cluster[2].spawn().wait_ready()
    expect_in("Voter m1 serves\nVoter m2 is absent\nVoter m3 serves\n"
              "2 of 3 voters serve, so 0 more may fail.\n",
              confirm(out, cluster[0].wait_ready(), cluster[2]))
    return cluster, out


def move(server):
    """Gives a member another peer URL; returns the recorded one."""
    recorded = server.peer_url
    if server.running:
        server.kill()
    server.advertised_port = server.peer_port = free_port()
    server.spawn()
    return recorded


def moved_members_are_found_by_their_peers(folder):
    cluster, out = restored_but_for_one(folder)
    first, second, third = cluster.members
    expect_unreached(cluster, out, f"m1.* m3 cannot reach it at its peer URL {move(first)}")
    third.insist("member", "update", "m1", f"--peer-urls={first.peer_url}")
    # The leader and the second member then know only each other's old URL.
    cluster.make_leader(first)
    expect_unreached(cluster, out, f"m2.* m1, m3 cannot reach it at its peer URL {move(second)}")
    third.insist("member", "update", "m2", f"--peer-urls={second.peer_url}")
    expect_in("so 1 more may fail", confirm(out, first, second.wait_ready(), third))


def moved_members_of_upstream_are_found(folder):
    cluster, out = restored_but_for_one(folder, upstream())
    cluster.start().make_leader(cluster[2])
    recorded = move(cluster[0])
    cluster[0].wait_ready()
    move(cluster[1])
    expect_unreached(cluster, out, f"m1.* m2(, m3)? cannot reach it at its peer URL {recorded}")


def a_member_with_a_wal_dir_is_checked_and_set_aside(folder):
    wal = f"--wal-dir={folder}/wal"
    server, _ = saved_and_stopped(folder, wal)
    refused(2, "give --wal-dir", "etcd-wal", "verify", server.data)
    run("etcd-utl", "defrag", server.data, wal)
    expect(run("etcd-wal", "verify", server.data, wal).stderr, "")
    refused(1, "is running; stop this member first", *SET_ASIDE, AT_ONCE, server.start().data, wal)
    server.stop()
    refused(1, "has no WAL", *SET_ASIDE, "--data-dir", server.data)
    refused(1, "has no member, since it does not exist", *SET_ASIDE, f"{folder}/mistyped")
    refused(128, "one data directory", *SET_ASIDE, folder, "--data-dir", server.data, wal)
    printed = [run(*SET_ASIDE, "--data-dir", server.data, wal).stdout for _ in range(2)]
    expect((printed[1], keys(server)), (printed[0], []))
    undo(printed[0])
    expect(keys(server), ["later", "saved"])


def the_undo_of_a_mixed_cluster_works_on_each_member(folder):
    """Upstream's members record no lineage, so each kind prints another name."""
    server, source = saved_and_stopped(folder)
    other = f"{folder}/other"
    copy_tree(server.data, other)
    os.remove(f"{other}/member/history")
    directories = (server.data, other)
    names = [run(*INSTALL, source, "--data-dir", data).stdout.split()[-3] for data in directories]
    expect([name.count("-") for name in names], [2, 1])
    for server.data, name in zip(directories, reversed(names)):
        run(*INSTALL, "--undo", name, "--data-dir", server.data)
        refused(1, "back in place already", *INSTALL, "--undo", name, "--data-dir", server.data)
        expect(keys(server), ["later", "saved"])


def an_undo_does_not_guess_between_the_programs(folder):
    """A member without a lineage is replaced by one that has it, and a longer log."""
    server, _ = saved_and_stopped(folder)
    copy_tree(f"{server.data}/member", f"{folder}/member")
    os.remove(f"{server.data}/member/history")
    name = run(*SET_ASIDE, server.data).stdout.split()[-3]
    shutil.copytree(f"{folder}/member", f"{server.data}/member", dirs_exist_ok=True)
    put(server.start(), "latest")
    server.stop()
    printed = run(*SET_ASIDE, server.data).stdout
    refused(1, "more than one generation", *INSTALL, "--undo", name, "--data-dir", server.data)
    undo(printed)
    expect(keys(server), ["later", "latest", "saved"])


def a_missing_member_is_not_reported_as_set_aside(folder):
    settings, data = Path(f"{folder}/settings"), f"{folder}/data"
    for flag, text in (("--env-file", "ETCD_DATA_DIR="), ("--config-file", "data-dir: ")):
        settings.write_text(f"{text}{data}\n")
        command = (*SET_ASIDE, flag, settings)
        refused(1, "has no member", *command)
        expect(os.path.exists(data), False)
        os.mkdir(data)  # a mount point without its volume
        refused(1, "has no member", *command)
        os.mkdir(f"{data}/member")
        refused(1, "has no WAL", *command)
        expect_in("is now empty", run(*command, "--empty").stdout)
        shutil.rmtree(data)


def a_repeated_replay_offers_both_archives(folder):
    server, backups = member(folder), f"{folder}/backups"
    archive = ("etcd-wal", "archive", "--set-aside", server.data, f"{backups}/wal")

    def live(name, *flags):
        """Takes a backup, and archives some writes."""
        backup(server, backups, *flags)
        for number in range(6):
            put(server, "key", f"{name}{number}")
        server.stop()
        run(*archive)
    live("old")
    prepare(backups, f"{folder}/out", f"--replay={backups}/wal")
    run(*INSTALL, f"{folder}/out/default", "--data-dir", server.data)
    server.start()
    live("new", "--accept-shrink")
    index = max(manifest["index"] for manifest in manifests(backups)) + 1
    for target, wanted in ((f"--to-index={index}", ["old", "new"]), ("--to-revision=3", ["old"])):
        log = prepare(backups, f"{folder}/again", f"--replay={backups}/wal", target,
                      status=1).stderr
        found = []
        for command in re.findall(r"with the replay:\n  (.*)", log):
            run(*shlex.split(command))
            found += [run("etcd-utl", "get", f"{folder}/again/default", "key").stdout[4:7]]
            shutil.rmtree(f"{folder}/again")
        expect(found, wanted, log)
        expect(len(re.findall(r"an archive that ends at index \d+,", log)), 1, log)


def a_new_machine_needs_empty(folder):
    server, source = saved_and_stopped(folder, f"--wal-dir={folder}/wal")
    flags = ("--data-dir", server.data, f"--wal-dir={folder}/wal")
    for directory in (server.data, f"{folder}/wal"):
        shutil.rmtree(directory)
    refused(1, "--empty", *INSTALL, source, *flags)
    expect("undo" in run(*INSTALL, source, *flags, "--empty").stdout, False)
    expect(keys(server), ["saved"])


def a_wal_dir_inside_the_member_stays(folder):
    server = member(folder)
    server.stop()
    shutil.rmtree(server.data)
    wal_dir = f"--wal-dir={server.data}/member/wal/etcd"
    server.flags += (wal_dir,)
    server, source = saved_and_stopped(folder, server=server.start())
    printed = run(*INSTALL, source, "--data-dir", server.data, wal_dir).stdout
    expect(keys(server), ["saved"])
    undo(printed)
    expect(keys(server), ["later", "saved"])


def a_forgotten_wal_dir_is_made_up_for(folder):
    """A leftover member/wal hides that the member has another WAL."""
    server, source = saved_and_stopped(folder)
    copy_tree(f"{server.data}/member/wal", f"{folder}/wal")
    server.flags += (f"--wal-dir={folder}/wal",)
    expect(keys(server), ["later", "saved"])
    run(*INSTALL, source, "--data-dir", server.data)
    log = server.fails()[1]
    expect((f"{server.data}/member/wal" in log, f"{folder}/wal" in log), (True, True), log)
    run(*INSTALL, source, "--data-dir", server.data, f"--wal-dir={folder}/wal")
    expect(keys(server), ["saved"])


def volumes_and_owners_are_kept(folder):
    needs_root()
    with volume(folder, "tmpfs", 200, "data") as data, volume(folder, "tmpfs", 400, "wal") as wal:
        server = member(folder)
        server.stop()
        shutil.rmtree(server.data)
        server.data = data
        os.mkdir(f"{data}/member")
        os.symlink(wal, f"{data}/member/wal")
        server, source = saved_and_stopped(folder, server=server.start())
        subprocess.run(["chown", "-R", "1234:1234", data, wal], check=True)
        for full in (data, wal):
            space = os.statvfs(full)
            with open(f"{full}/filler", "wb") as filler:
                os.posix_fallocate(filler.fileno(), 0, (space.f_bavail - 2) * space.f_frsize)
            before = sorted(os.listdir(data) + os.listdir(wal))
            refused(1, "beside the old data", *INSTALL, source, "--data-dir", data)
            expect(sorted(os.listdir(data) + os.listdir(wal)), before)
            os.remove(filler.name)
        expect_in("member/wal/wal.replaced.1", run(*INSTALL, source, "--data-dir", data).stdout)
        owners = {path.lstat().st_uid for top in (data, wal) for path in Path(top).rglob("*")}
        expect((owners, keys(server)), ({1234}, ["saved"]))
        run(*SET_ASIDE, "--data-dir", data)
        expect(keys(server), [])


def a_kill_at_each_step_is_finished_by_a_repeat(folder):
    server, source = saved_and_stopped(folder, f"--wal-dir={folder}/wal")
    command = [*INSTALL, source, "--data-dir", server.data, f"--wal-dir={folder}/wal"]
    outcomes = set()
    for step in range(1, 100):
        strace = ["strace", "-o/dev/null", f"-einject=/^rename:signal=KILL:when={step}"]
        if subprocess.run([*strace, f"{BIN}/{command[0]}", *command[1:]], capture_output=True,
                          check=False).returncode == 0:
            break
        if os.path.exists(f"{server.data}/member/snap/db"):
            outcomes.add(" ".join(keys(server)))
        else:
            expect_in("has not finished", server.fails()[1])
            outcomes.add("refused")
        printed = run(*command).stdout
        expect(keys(server), ["saved"])
        undo(printed)
        expect(keys(server), ["later", "saved"])
        for aside in glob.glob(f"{server.data}/*.replaced.*") + glob.glob(f"{folder}/wal/*ced.*"):
            shutil.rmtree(aside)
    expect(outcomes, {"later saved", "refused"})


def upstream_is_restored_too(folder):
    server = member(folder, "default", f"--wal-dir={folder}/wal", program=upstream())
    put(server, "saved")
    backup(server, f"{folder}/backups")
    put(server, "later")
    prepare(f"{folder}/backups", f"{folder}/out", "--to-storage=bbolt")
    command = (*INSTALL, f"{folder}/out/default", "--data-dir", server.data,
               f"--wal-dir={folder}/wal")
    refused(1, "is running", *command, AT_ONCE)
    server.stop()
    run(*command)
    confirm(f"{folder}/out", server.start())
    expect(sorted(values(server)), ["saved"])


def add(tap):
    add_cases(tap, "installing",
              [a_cluster_is_restored_and_confirmed, the_old_token_does_not_confirm_the_old_data,
               a_receipt_may_have_more_members_but_no_higher_format,
               the_revision_never_falls, directories_come_from_the_servers_files,
               damaged_files_are_set_aside_and_a_repeat_changes_nothing,
               only_an_intact_and_unused_restore_is_installed, a_new_machine_needs_empty,
               a_forgotten_wal_dir_is_made_up_for, a_refused_login_confirms_nothing,
               a_member_that_starts_during_the_copy_keeps_its_data,
               writes_that_are_set_aside_are_not_forgotten, an_earlier_output_gets_a_warning,
               a_wal_dir_inside_the_member_stays, the_backup_is_described,
               each_generation_is_listed_with_its_undo,
               moved_members_are_found_by_their_peers,
               a_member_with_a_wal_dir_is_checked_and_set_aside,
               a_missing_member_is_not_reported_as_set_aside,
               the_undo_of_a_mixed_cluster_works_on_each_member,
               an_undo_does_not_guess_between_the_programs,
               a_repeated_replay_offers_both_archives],
              [a_silent_endpoint_is_listed, volumes_and_owners_are_kept,
               a_kill_at_each_step_is_finished_by_a_repeat, upstream_is_restored_too,
               moved_members_of_upstream_are_found])
