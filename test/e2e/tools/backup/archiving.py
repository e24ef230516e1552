"""What an archive knows of its member and its history, and what backups report of it."""
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from datetime import datetime
from pathlib import Path

from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, last_release
from harness import expect, expect_in, until
from kit import add_cases, backup, flip, gauges, manifests, newest_file, restored, sequences
from restoring import now
from tool_runs import Background, member, put, records, refused, run, segments
from world import HOUR_MS, OUTAGE_TICKS, last_check_ms, machine, real_ms


def await_current(archive):
    since_ms = real_ms()
    until(lambda: last_check_ms(archive) > since_ms, "the member is known to be current")


def follow(source, archive):
    archiver = Background("etcd-wal", "archive", "--follow", source, archive)
    await_current(archive)
    return archiver


def not_restored(folder, text, *words):
    return refused(1, text, "etcd-utl", "snapshot", "restore", "--data-dir", f"{folder}/none",
                   *words).stderr


def one_archive_continues_both_sides_of_a_visit_to_upstream(folder):
    """The conversion, and not upstream's server, ends the lineage."""
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"
    archiver = follow(server.data, archive)
    put(server, "key", "before")
    backup(server, backups)
    between = put(server, "key", "between")
    server.stop()
    run("etcd-utl", "migrate", server.data, "--to-storage=bbolt")
    put(server.start(), "key", "back")
    backup(server, backups)
    put(server, "key", "last")
    await_current(archive)
    archiver.stop()
    expect(len({m["history_id"] for m in manifests(backups)}), 2)
    found, log = restored(folder, backups, "--replay", archive)
    expect((found, "warning" in log), ({"key": "last"}, False), log)
    expect_in(newest_file(backups), log)
    expect(restored(folder, backups, "--replay", archive, f"--to-revision={between}")[0],
           {"key": "between"})


def a_backup_reports_the_lag(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"

    def report(text):
        done = backup(server, backups, "--archive", archive, "--metrics-file", f"{folder}/metrics")
        expect_in(text, done.stdout + done.stderr)
        seen = gauges(f"{folder}/metrics")
        return (seen["archive_usable"], seen.get("archive_lag_entries"),
                seen.get("archive_lag_seconds", 0) > 0)
    put(server, "key")
    expect(report("it is missing"), (0, None, False))
    run("etcd-wal", "archive", server.data, archive)
    expect(report("is 0 entries and"), (1, 0, True))
    put(server, "key")
    expect(report(f"Warning: the archive {archive} is 1 entry"), (1, 1, True))
    server.stop()
    shutil.rmtree(server.data)
    server.start()
    for _ in range(2):
        put(server, "key")
    expect(report("it is of another lineage"), (0, None, False))


def copying_a_stuck_member_does_not_hide_the_lag(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"
    run("etcd-wal", "archive", server.data, f"{folder}/stuck")
    put(server, "key")
    Path(f"{folder}/offset").write_text(str(-HOUR_MS))
    Path(f"{folder}/boot_id").write_text("1")
    backup(server, backups, env=machine(folder))
    run("etcd-wal", "archive", f"{folder}/stuck", archive)
    backup(server, backups, "--archive", archive, "--metrics-file", f"{folder}/metrics")
    expect(gauges(f"{folder}/metrics")["archive_lag_seconds"] >= HOUR_MS / 1000, True)


def a_restart_without_writes_is_no_gap(folder):
    """The WAL has a directory of its own, so only the running member can name its history."""
    server = member(folder, "default", f"--wal-dir={folder}/wal")
    backups, archive = f"{folder}/backups", f"{folder}/archive"
    backup(server, backups)
    archiver = follow(f"{folder}/wal", archive)
    put(server, "key")
    await_current(archive)
    server.stop()
    expect(archiver.stop(), (0, ""))  # it could miss a quick restart
    moment = now()
    server.start()
    archiver = follow(f"{folder}/wal", archive)
    expect(archiver.stop(), (0, ""))
    keys, log = restored(folder, backups, "--replay", archive, "--to-time", moment)
    expect((keys, "has every write" in log, "warning" in log), ({"key": "v"}, True, False), log)
    expect_in("may lack the writes since", restored(folder, backups, "--replay", archive)[1])


def the_last_put_tells_histories_without_ids_apart(folder):
    server = member(folder)
    for _ in range(3):
        put(server, "key", "old")
    server.ctl("snapshot", "save", f"{folder}/old.db")
    expect_in("is unknown", restored(folder, f"{folder}/old.db", "--replay", server.data)[1])
    server.stop()
    shutil.rmtree(server.data)
    server.start()
    for _ in range(6):
        put(server, "key", "new")
    not_restored(folder, "the lineages differ", f"{folder}/old.db", "--replay", server.data)


def the_archiver_follows_its_archive_to_another_disk(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"
    backup(server, backups)
    archiver = follow(server.data, archive)
    shutil.copytree(archive, f"{folder}/copy")
    put(server, "before")
    await_current(archive)
    shutil.copytree(f"{archive}/times", f"{folder}/copy/times", dirs_exist_ok=True)
    os.symlink(f"{folder}/copy", f"{folder}/link")
    archiver.child.send_signal(signal.SIGSTOP)
    os.rename(archive, f"{folder}/old")
    os.rename(f"{folder}/link", archive)
    archiver.child.send_signal(signal.SIGCONT)
    put(server, "after")
    await_current(archive)
    expect(sorted(restored(folder, backups, "--replay", archive)[0]), ["after", "before"])
    refused(2, "in use by another", "etcd-wal", "archive", server.data, archive)
    status, log = archiver.stop()
    expect((status, "was moved, replaced or truncated" in log), (0, True), log)


def times_beyond_the_segments_claim_nothing(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/backups/wal"
    backup(server, backups)
    archiver = follow(server.data, archive)
    (segment,) = segments(archive)
    size = sum(map(len, records(segment)))
    put(server, "key")
    moment = now()
    await_current(archive)
    archiver.stop()
    os.truncate(segment, size)
    words = ("snapshot", "restore", backups, "--replay", archive, "--dry-run")
    log = run("etcd-utl", *words, status=1, cwd=folder).stderr
    expect_in("has been truncated", log)
    since = re.search(r"may lack the writes since (\S+)", log)[1]
    expect(datetime.fromisoformat(since) < datetime.fromisoformat(moment), True, log)
    refused(1, "has been truncated", "etcd-utl", *words, "--to-time", now())
    expect_in("has been truncated", run("etcd-snap", "verify", backups, status=3).stdout)


def a_time_after_the_cut_gets_a_command_that_works(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/backups/wal"
    backup(server, backups)
    archiver = follow(server.data, archive)
    for key in ("before", "after"):
        put(server, key)
        await_current(archive)
    moment = now()
    await_current(archive)
    archiver.stop()
    (segment,) = segments(archive)
    frames = records(segment)
    for lost, torn_bytes, wanted in ((b"after", 20, ["before"]), (b"after", 0, ["before"]),
                                     (b"before", 0, [])):
        kept = next(at for at, frame in enumerate(frames) if lost in frame)
        os.truncate(segment, sum(map(len, frames[:kept])) + torn_bytes)
        for source in (backups, newest_file(backups)):
            said = refused(1, "has been truncated", "etcd-utl", "snapshot", "restore", source,
                           "--replay", archive, "--to-time", moment, "--data-dir",
                           f"{folder}/restored").stderr
            run(*shlex.split(re.search(r"^  (etcd-utl .*)", said, re.M)[1]))
            expect(run("etcd-utl", "get", f"{folder}/restored", "", "--prefix",
                       "--keys-only").stdout.split(), wanted, said)
            shutil.rmtree(f"{folder}/restored")


def verify_covers_the_archive(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/backups/wal"
    backup(server, backups)
    archiver = follow(server.data, archive)
    server.stop()
    archiver.child.send_signal(signal.SIGSTOP)
    (segment,) = segments(archive)
    with open(segment, "ab") as file:
        file.write(records(segment)[-1][:-8])
    expect_in(f"{archive}: ok", run("etcd-snap", "verify", backups).stdout)
    archiver.kill()
    expect_in("no archiver is running", run("etcd-snap", "verify", backups, status=3).stdout)
    put(server.start(), "key")
    run("etcd-wal", "archive", server.data, archive)
    run("etcd-snap", "verify", backups)
    flip(segment, 30)
    expect_in(f"{archive}: corrupt", run("etcd-snap", "verify", backups, status=3).stdout)


def expect_verdict(backups, status, text):
    """A replay to the archive's end must agree with a plain "ok", and with a failure."""
    verdict = run("etcd-snap", "verify", backups, status=status).stdout.splitlines()[-1]
    expect_in(text, verdict)
    run("etcd-utl", "snapshot", "restore", backups, "--replay", f"{backups}/wal", "--dry-run",
        status=0 if verdict.endswith("/wal: ok") else 1)


def verify_fails_for_a_gap_after_the_newest_backup(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS).start()
    server, backups = cluster.followers()[0], f"{folder}/backups"
    backup(cluster, backups)
    server.stop()
    for number in range(SNAPSHOT_LAG):
        cluster.others(server)[0].insist("put", f"key{number}", "v")
    server.start().insist("put", "key", "v")
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    expect_verdict(backups, 3, "installed a snapshot")
    backup(server, backups)
    server.stop()
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    expect_verdict(backups, 0, "ok")


def verify_fails_for_the_archive_of_a_later_member(folder):
    cluster, backups = Cluster(folder, *QUICK_ELECTIONS, size=1).start(), f"{folder}/backups"
    backup(cluster, backups)
    server = cluster.add().start()
    server.insist("put", "key", "v")
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    expect_verdict(backups, 3, "not in the snapshot")


def verify_fails_for_an_archive_without_a_backup(folder):
    server, backups = member(folder), f"{folder}/backups"
    archive = ("etcd-wal", "archive", server.data, f"{backups}/wal")
    run(*archive)
    put(server, "key")
    backup(server, backups)
    expect_verdict(backups, 0, "ok: it does not reach")
    run(*archive)
    expect_verdict(backups, 0, "ok")
    server.stop()
    shutil.rmtree(server.data)
    backup(server.start(), f"{folder}/later")
    shutil.copytree(f"{backups}/wal", f"{folder}/later/wal")
    expect_verdict(f"{folder}/later", 3, "of another lineage")
    backup(server, backups, "--accept-shrink")
    expect_verdict(backups, 0, "ok: it is of an earlier lineage")


def verify_passes_if_the_wal_has_only_failed_transactions(folder):
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key")
    server.ctl("snapshot", "save", f"{folder}/saved.db")
    server.stop()
    shutil.rmtree(server.data)
    run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/saved.db", "--data-dir",
        server.data)
    expect_in("FAILURE", server.start().ctl("txn", input='create("key") = "0"\n\nput key 2\n\n\n'))
    backup(server, backups)
    server.stop()
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    expect_verdict(backups, 0, "ok: it may not continue")


def a_filter_beside_an_archive_is_warned_of(folder):
    server, backups = member(folder), f"{folder}/backups"

    def warns(*flags):
        return "in plain text" in backup(server, backups, *flags).stderr
    expect((warns("--filter=cat"), warns("--filter=cat", f"--archive={folder}/a")), (False, True))
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    expect((warns(), warns("--filter=cat")), (False, True))


def create(server, key, conditional=True):
    comparison = f'mod("{key}") = "0"\n' if conditional else ""
    server.ctl("txn", input=f"{comparison}\nput {key} v\n\n\n")


def a_volume_that_was_rolled_back_is_another_history(folder):
    """The IDs and the terms are the same on both sides, provided that no election is repeated."""
    server, backups = member(folder, "default", "--election-timeout=30000"), f"{folder}/backups"
    create(server, "shared")
    server.stop()
    subprocess.run(["cp", "-a", server.data, f"{folder}/copy"], check=True)

    def roll_back_and_write(prefix, count, conditional=True):
        shutil.rmtree(server.data)
        subprocess.run(["cp", "-a", f"{folder}/copy", server.data], check=True)
        server.start()
        for number in range(count):
            create(server, f"{prefix}{number}", conditional)
    roll_back_and_write("old", 3)
    create(server, "shared")  # fails
    server.ctl("lease", "grant", "600")
    backup(server, backups)
    server.stop()
    replay = ("--replay", server.data)
    expect("warning" in restored(folder, backups, *replay)[1], False)
    roll_back_and_write("new", 8)
    server.stop()
    log = not_restored(folder, "the lineages probably differ", backups, *replay)
    expect(log.count(f"snapshot restore {newest_file(backups)}"), 2, log)
    expect_in("warning: the lineages probably", restored(folder, newest_file(backups), *replay)[1])
    roll_back_and_write("new", 8, conditional=False)
    server.stop()
    not_restored(folder, "the lineages differ", newest_file(backups), *replay)


def manifests_without_the_newer_members_work(folder):
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key")
    backup(server, backups)
    server.ctl("del", "key")
    backup(server, backups, status=9)
    backup(server, backups, "--accept-shrink")
    for path in Path(backups).glob("*.json"):
        manifest = json.loads(path.read_text())
        del manifest["branch"], manifest["accepted"]
        path.write_text(json.dumps(manifest))
    expect_in("earlier releases did not record", backup(server, backups, "--keep=1").stderr)
    expect(sequences(backups), [1, 2, 4])


def the_last_release_and_this_one_read_each_other(folder):
    old = os.path.dirname(last_release())
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"
    backup(server, backups, ctl=f"{old}/etcd-ctl")
    put(server, "key", "1")
    subprocess.run([f"{old}/etcd-wal", "archive", server.data, archive], check=True,
                   capture_output=True)
    keys, log = restored(folder, backups, "--replay", archive, "--to-time", now())
    expect((keys, "is unknown" in log, "did not record" in log), ({"key": "1"}, False, False), log)
    backup(server, backups, "--keep=1", "--archive", archive)
    put(server, "key", "2")
    archiver = follow(server.data, archive)
    moment = now()
    put(server, "key", "3")
    expect((archiver.stop(), len(manifests(backups))), ((0, ""), 1))
    subprocess.run([f"{old}/etcd-utl", "-q", "snapshot", "restore", backups, "--replay", archive,
                    "--to-time", moment, "--data-dir", f"{folder}/old"], check=True,
                   capture_output=True)
    expect(run("etcd-utl", "get", f"{folder}/old", "key").stdout, "key\n2\n")


def a_member_that_is_cut_off_is_not_current(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS, proxied=True).start()
    server, backups, archive = cluster.leader(), f"{folder}/backups", f"{folder}/archive"
    backup(cluster, backups)
    follow(server.data, archive)
    cluster.isolate(server)
    cluster.leader(among=cluster.others(server)).insist("put", "key", "missed")
    moment = now()
    server.await_ticks(OUTAGE_TICKS)
    cluster.heal()
    await_current(archive)
    source = (newest_file(backups), "--replay", archive)
    log = not_restored(folder, "not known to be current", *source, "--to-time", moment)
    expect([restored(folder, *source, "--to-index", index)[0]
            for index in re.findall(r"--to-index (\d+)", log)], [{}, {"key": "missed"}], log)


def archiving_goes_on_after_a_forced_cluster(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    server, backups, archive = cluster[0], f"{folder}/backups", f"{folder}/archive"
    backup(cluster, backups)
    follow(server.data, archive)
    for each in cluster.members:
        each.kill()
    server.flags += ("--force-new-cluster",)
    backup(server.start(), backups, "--accept-shrink", "--archive", archive)
    put(server, "key")
    await_current(archive)
    expect(restored(folder, backups, "--replay", archive)[0], {"key": "v"})


def add(tap):
    add_cases(tap, "archiving",
              [a_backup_reports_the_lag, a_restart_without_writes_is_no_gap,
               the_last_put_tells_histories_without_ids_apart,
               a_volume_that_was_rolled_back_is_another_history,
               one_archive_continues_both_sides_of_a_visit_to_upstream,
               copying_a_stuck_member_does_not_hide_the_lag,
               the_archiver_follows_its_archive_to_another_disk,
               a_time_after_the_cut_gets_a_command_that_works,
               times_beyond_the_segments_claim_nothing, verify_covers_the_archive,
               verify_fails_for_a_gap_after_the_newest_backup,
               verify_fails_for_the_archive_of_a_later_member,
               verify_fails_for_an_archive_without_a_backup,
               verify_passes_if_the_wal_has_only_failed_transactions,
               a_filter_beside_an_archive_is_warned_of, manifests_without_the_newer_members_work],
              [a_member_that_is_cut_off_is_not_current, archiving_goes_on_after_a_forced_cluster])
    tap.long_case("archiving: the last release and this one read each other",
                  the_last_release_and_this_one_read_each_other)
