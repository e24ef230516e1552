"""What --keep, --keep-for and --archive delete, and what they must not."""
import json
import os
import shutil
from pathlib import Path

from harness import expect, expect_in, until
from kit import add_cases, backup, leftovers, manifests, restored, sequences
from raw import message
from tool_runs import Background, Wal, member, put, refused, run, segments
from world import HOUR_MS, machine


def only_own_old_backups_are_deleted(folder):
    server, other, backups = member(folder), member(folder, "other"), f"{folder}/backups"
    backup(other, backups)
    foreign = ["backup.db", "etcd-20200101T000000Z-000001.db.zst", "notes.json", "x.db.part"]
    for name in foreign:
        Path(f"{backups}/{name}").write_text("foreign")
    for _ in range(3):
        done = backup(server, backups, "--keep=2")
    expect_in("Deleted ", done.stdout)
    expect(sequences(backups), [1, 3, 4])
    backup(server, backups, "--keep=1", "--keep-for=7d")
    expect(sequences(backups), [1, 3, 4, 5])
    backup(server, backups, "--keep-for=1ns")
    expect((sequences(backups), leftovers(backups)), ([1, 6], foreign))


def a_changed_backup_is_kept_with_a_warning(folder):
    server, backups = member(folder), f"{folder}/backups"
    backup(server, backups)
    changed = Path(backups, manifests(backups)[0]["file"])
    changed.write_text("changed")
    expect_in("is never deleted", backup(server, backups, "--keep=1").stderr)
    expect((sequences(backups), changed.read_text()), ([1, 2], "changed"))


def an_age_may_be_given_in_days(folder):
    server, backups = member(folder), f"{folder}/backups"
    for hours, age, kept in ((0, "7d", [1]), (167, "7d", [1, 2]), (169, "7d2h", [1, 2, 3]),
                             (170, "7d", [2, 3, 4])):
        Path(f"{folder}/offset").write_text(str(hours * HOUR_MS))
        backup(server, backups, "--keep-for", age, env=machine(folder))
        expect(sequences(backups), kept)
    for age in ("7", "d", "7days", "9999999d", ""):
        expect_in("such as 7d", backup(server, backups, "--keep-for", age, status=1).stderr)


def keys_that_expire_are_no_shrink_and_hide_none(folder):
    server, backups = member(folder), f"{folder}/backups"

    def put_events():
        lease = server.ctl("lease", "grant", "3600").split()[1]
        for number in range(3):
            server.ctl("put", f"event{number}", "v", "--lease", lease)
        return lease
    for key in ("pod", "event0"):
        put(server, key)
    lease = put_events()
    backup(server, backups)
    server.ctl("lease", "revoke", lease)
    backup(server, backups)
    put_events()
    server.ctl("del", "pod")
    expect_in("it has 0 keys without a lease", backup(server, backups, status=9).stderr)
    expect([(m["keys"], m["unleased_keys"]) for m in manifests(backups)], [(4, 1), (1, 1), (3, 0)])


def a_shrunk_cluster_fails_until_that_is_accepted(folder):
    server, backups = member(folder), f"{folder}/backups"
    for key in "abcd":
        put(server, key)
    backup(server, backups)
    server.ctl("del", "a", "c", "--range")
    for _ in range(2):
        expect_in("may have been wiped", backup(server, backups, "--keep=1", status=9).stderr)
    expect([m["suspect"] for m in manifests(backups)], [False, True, True])
    keys, log = restored(folder, backups)
    expect((len(keys), log.count("warning: skipping")), (4, 2))
    backup(server, backups, "--keep=1", "--accept-shrink")
    backup(server, backups, "--keep=1")
    expect(sequences(backups), [5])

    server.stop()
    shutil.rmtree(server.data)
    server.start()
    for key in "abcd":
        put(server, key)
    server.ctl("lease", "grant", "600")  # reaches the old backup's index, but not its revision
    expect_in("at revision 5", backup(server, backups, "--keep=1", status=9).stderr)
    expect(sequences(backups), [5, 6])
    backup(server, backups, "--keep=1", "--accept-shrink")
    old, new = manifests(backups)
    expect((old["sequence"], new["sequence"], old["cluster_id"]), (5, 7, new["cluster_id"]))
    expect(len({old["history_id"], new["history_id"], "0"}), 3)
    keys, log = restored(folder, backups, "--replay", server.data)
    expect((len(keys), f"skipping {old['file']}: it is of another lineage" in log), (4, True), log)
    refused(1, "different lineages", "etcd-utl", "snapshot", "restore", f"{backups}/{old['file']}",
            "--replay", server.data, "--data-dir", f"{folder}/none")


def a_wiped_cluster_with_another_id_fails_too(folder):
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key")
    backup(server, backups)
    wiped = member(folder, "wiped", "--initial-cluster-token=another")
    for _ in range(2):
        expect_in("may have been wiped", backup(wiped, backups, "--keep=1", status=9).stderr)
    expect(restored(folder, backups)[0], {"key": "v"})
    backup(wiped, backups, "--keep=1", "--accept-shrink")
    backup(wiped, backups, "--keep=1")
    expect(sequences(backups), [1, 5])


class ClusterWal(Wal):
    """A WAL of the cluster of a manifest."""

    def __init__(self, folder, manifest, cluster_id=None):
        self.cluster_id = cluster_id or int(manifest["cluster_id"], 16)
        super().__init__(folder, int(manifest["member_id"], 16))

    def record(self, kind, data):
        metadata = message((1, self.member_id), (2, self.cluster_id))
        return super().record(kind, metadata if kind == 1 else data)


def archived(folder, name, manifest, term=None, cluster_id=None):
    """Returns an archive with a segment for each entry up to ten after the manifest's."""
    wal = ClusterWal(f"{folder}/{name}.source", manifest, cluster_id)
    term = term or manifest["term"]
    for index in range(1, manifest["index"] + 10):
        wal.put(index, term, "key").commit(index, term).rotate(index + 1)
    run("etcd-wal", "archive", wal.folder, f"{folder}/{name}")
    return f"{folder}/{name}"


def first_index(archive):
    return int(segments(archive)[0][-20:-4], 16)


def the_archive_keeps_what_the_kept_backups_need(folder):
    server, backups = member(folder), f"{folder}/backups"
    put(server, "key")
    first = json.loads(backup(server, backups, "-w", "json").stdout)
    archive = archived(folder, "archive", first)
    put(server, "key")
    backup(server, backups, "--keep=1", "--archive", archive, "--then=false", status=1)
    expect(first_index(archive), 0)
    backup(server, backups, "--archive", archive)
    expect(first_index(archive), first["index"])
    backup(server, backups, "--keep=1", "--archive", archive)
    expect(first_index(archive), manifests(backups)[0]["index"])
    expect(min(os.listdir(f"{archive}/times")), os.path.basename(segments(archive)[0]) + ".times")
    run("etcd-wal", "archive", f"{archive}.source", archive)

    for kept, status, text in (
            (f"{archive}.source", 1, "no subdirectory times"),
            (archived(folder, "cluster", first, cluster_id=7), 1, "it is of cluster 7"),
            (archived(folder, "history", first, term=99), 0, "continues none")):
        expect_in(text, backup(server, backups, "--archive", kept, status=status).stderr)
        expect(first_index(kept), 0)
    Path(f"{backups}/etcd-20200101T000000Z-000001.json").write_text("{")
    expect_in("repair or delete it", backup(server, backups, "--archive", archive).stderr)
    expect_in("is not a JSON object", refused(3, "", "etcd-snap", "verify", backups).stdout)


def a_live_archive_is_pruned_and_still_restores(folder):
    server, backups, archive = member(folder), f"{folder}/backups", f"{folder}/archive"
    archiver = Background("etcd-wal", "archive", "--follow", server.data, archive)
    for round_number in range(3):
        for number in range(70):
            put(server, f"key{number}", str(round_number) * 1_000_000)
        until(lambda: len(segments(archive)) > 1, "the archiver has the next segment")
        backup(server, backups, "--keep=2", "--archive", archive)
    put(server, "last")
    expect(archiver.stop(), (0, ""))
    expect(first_index(archive) > 0, True, "segments were deleted")
    for manifest in manifests(backups):
        keys, _ = restored(folder, f"{backups}/{manifest['file']}", "--replay", archive)
        expect((len(keys), keys["key0"][0]), (71, "2"))


def add(tap):
    add_cases(tap, "pruning",
              [only_own_old_backups_are_deleted, a_shrunk_cluster_fails_until_that_is_accepted,
               a_wiped_cluster_with_another_id_fails_too, an_age_may_be_given_in_days,
               keys_that_expire_are_no_shrink_and_hide_none,
               a_changed_backup_is_kept_with_a_warning,
               the_archive_keeps_what_the_kept_backups_need],
              [a_live_archive_is_pruned_and_still_restores])
