"""etcd-utl snapshot restore --replay."""
import glob
import json
import os
import random
import re
import shlex
import shutil

from cluster import EARLY_SNAPSHOTS, QUICK_ELECTIONS, SNAPSHOT_LAG, Cluster, upstream
from handover import alone, go_on
from harness import LONG, Member, expect, expect_in, until
from raw import message
from rows import Bolt, rows_of
from sizes import size
from tool_runs import (Background, Wal, member, overwrite, pairs, put, records, refused, run,
                       segments, values)


def restored(folder, wal, *flags):
    """Returns the keys after a restore of FOLDER/backup.db, and the restore's standard error."""
    target = f"{folder}/restored"
    shutil.rmtree(target, ignore_errors=True)
    done = run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db",
               "--data-dir", target,
               "--replay", wal, *flags)
    return pairs(run("etcd-utl", "export", target).stdout), done.stderr


def restored_keys(folder, wal, *flags):
    return [pair["key"] for pair in restored(folder, wal, *flags)[0]]


def expect_refusal(folder, wal, cause, possible, *flags):
    os.makedirs(f"{folder}/tmp", exist_ok=True)
    done = refused(1, cause, "etcd-utl", "snapshot", "restore", f"{folder}/backup.db", "--data-dir",
                   f"{folder}/refused", "--replay", wal, *flags,
                   env={**os.environ, "TMPDIR": f"{folder}/tmp"})
    expect_in(possible, done.stderr)
    expect((os.path.exists(f"{folder}/refused"), os.listdir(f"{folder}/tmp")), (False, []))


def revision_of(server):
    return json.loads(server.insist("get", "no-key", "-w", "json"))["header"]["revision"]


# --- random load ---


class Load:
    """Random requests. Some fail; what counts is what the cluster then has at each revision."""

    def __init__(self, cluster, seed):
        self.cluster, self.random = cluster, random.Random(seed)
        self.leases, self.states, self.next = [], {}, None

    def key(self):
        return f"/{self.random.choice('abc')}/{self.random.randrange(8)}"

    def request(self, server):
        def send(*arguments, **options):
            return server.ctl("--command-timeout=1s", *arguments, check=False, **options).stdout

        kind, value = self.random.randrange(12), str(self.random.random())
        if kind < 4:
            send("put", self.key(), value)
        elif kind < 6 and self.leases:
            send("put", self.key(), value, "--lease", self.random.choice(self.leases))
        elif kind < 7:
            self.leases += send("lease", "grant", self.random.choice(("1", "600"))).split()[1:2]
        elif kind < 8 and self.leases:
            send("lease", "revoke", self.leases.pop(0))
        elif kind < 9:
            send("del", "--prefix", self.key()[:self.random.choice((3, 4, 4))])
        else:
            send("txn", input=f'version("{self.key()}") > "0"\n\n'
                 f"put {self.key()} {value}\ndel {self.key()}\n\nput {self.key()} no\n\n")

    def record(self):
        """Reads the keys of each revision since the last call; returns the last revision."""
        server = self.cluster.leader()
        last = revision_of(server)
        for revision in range(self.next, last + 1):
            self.states[revision] = pairs(server.insist("export", f"--rev={revision}"))
        self.next = last + 1
        return last

    def change_leader(self, kind):
        cluster = self.cluster
        leader = cluster.leader()
        if kind == 0:  # the old leader's WAL gets entries that are replaced later
            cluster.isolate(leader)
            for _ in range(2):
                leader.ctl("put", self.key(), "uncommitted", "--command-timeout=50ms", check=False)
            cluster.leader(among=cluster.others(leader)).insist("put", self.key(), "replacement")
            cluster.heal()
        elif kind == 1:
            leader.kill()
            leader.start()
        else:
            cluster.make_leader(self.random.choice(cluster.others(leader)))


def any_revision_is_restored(folder, programs=(None, None, None)):
    seed = int(os.environ.get("SEED", "1"))
    programs = [program and upstream(program) for program in programs]
    cluster = Cluster(folder, *QUICK_ELECTIONS, "--snapshot-count=30", programs=programs,
                      proxied=True).start()
    archivers = [Background("etcd-wal", "archive", "-f", m.data, f"{m.folder}/archive")
                 for m in cluster.members]
    load = Load(cluster, seed)
    for _ in range(size(gate=10, release=20, search=20)):
        load.request(cluster[0])
    revision_of(cluster[0])
    cluster[0].insist("snapshot", "save", f"{folder}/backup.db")
    status = run("etcd-utl", "snapshot", "status", "-w", "json", f"{folder}/backup.db").stdout
    load.next = max(json.loads(status)["revision"], 1)
    for number in range(size(release=3, search=9)):
        load.change_leader(number % 3)
        cluster.leader()
        for _ in range(size(gate=12, release=35, search=35)):
            load.request(load.random.choice(cluster.members))
        cluster.leader().insist("put", "round", str(number))
        cluster.leader().ctl("compaction", str(load.record()), check=False)
    cluster.leader().insist("put", "end", "1")
    last = load.record()
    for server in cluster.members:  # a later entry makes the member write its commit index
        server.insist("put", "after", "1")
    cluster.expect_equal_hashes()
    expect([archiver.stop() for archiver in archivers], [(0, "")] * 3)
    for revision, state in list(load.states.items())[::-1 if LONG else -5]:
        for server in cluster.members if revision == last else [cluster[revision % 3]]:
            seen = restored(folder, f"{server.folder}/archive", "--to-revision", revision)[0]
            expect(seen, state, f"seed {seed}, revision {revision}, WAL of {server}")
    if any(programs):
        cluster.kill()
        restored(folder, f"{cluster[0].folder}/archive")
        server = Member(folder)
        server.data = f"{folder}/restored"
        go_on(alone(server.start()), os.environ.get("ETCD_PEER"))


# --- a real member ---


def the_result_serves(folder):
    """With its leases, its users, and without the history that was compacted."""
    server = member(folder)
    put(server, "old")
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    lease = server.ctl("lease", "grant", "600").split()[1]
    server.ctl("put", "leased", "1", "--lease", lease)
    server.ctl("user", "add", "alice:secret")
    for _ in range(20):
        revision = put(server, "big", "x" * 1_000_000)
    server.ctl("compaction", str(revision))
    revision = put(server, "big", "small")
    server.ctl("del", "--prefix", "")
    os.makedirs(f"{folder}/new")
    new = Member(f"{folder}/new", *QUICK_ELECTIONS)
    peer = f"http://127.0.0.1:{new.peer_port}"
    run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db", "--replay",
        server.data,
        "--to-revision", revision, "--data-dir", new.data, "--initial-cluster", f"default={peer}",
        "--initial-advertise-peer-urls", peer)
    expect(os.path.getsize(f"{new.data}/member/snap/db") < 5_000_000, True, "a compacted store")
    run("etcd-utl", "check", new.data)
    new.start()
    expect(values(new), {"old": "v", "leased": "1", "big": "small"})
    expect(new.hash_kv(revision), server.hash_kv(revision))
    expect(new.ctl("user", "list"), "alice\n")
    new.ctl("lease", "revoke", lease)
    expect((put(new, "next"), "leased" in values(new)), (revision + 2, False))


def every_compaction_is_run(folder):
    """History that stays in the result counts towards the new cluster's quota."""
    server = member(folder)
    put(server, "key")
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    for _ in range(20):  # more than a store queues one by one
        server.ctl("compaction", "--physical", str(put(server, "key")))
    restored(folder, server.data, "--to-storage=bbolt")
    with open(f"{folder}/restored/member/snap/db", "rb") as store:
        expect(Bolt(store.read()).buckets()["key"], rows_of(server)["key"])


def a_sole_voter_commits_what_it_writes(folder):
    server = member(folder)
    server.ctl("snapshot", "save", f"{folder}/backup.db")
    revision = put(server, "acknowledged")
    server.kill()
    expect(restored_keys(folder, server.data), ["acknowledged"])
    restored(folder, server.data, "--bump-revision=100", "--mark-compacted")
    header = run("etcd-utl", "export", f"{folder}/restored").stdout.splitlines()[0]
    expect(json.loads(header)["revision"], revision + 100)


def a_truncated_archive_is_not_taken_for_the_end(folder, of_directory, torn_bytes):
    server, backups, target = member(folder), f"{folder}/backups", f"{folder}/restored"
    put(server, "saved")
    server.ctl("backup", backups)
    source = backups if of_directory else min(glob.glob(f"{backups}/*.db*"), key=len)
    revision = put(server, "before")
    put(server, "after")
    server.stop()
    run("etcd-wal", "archive", server.data, f"{backups}/wal")
    segment = segments(f"{backups}/wal")[0]
    frames = records(segment)
    restore = ("etcd-utl", "snapshot", "restore", "--bump-revision=0", source, "--replay",
               f"{backups}/wal",
               "--data-dir", target)

    def keys_after_the_advice(key, cause):
        kept = next(at for at, frame in enumerate(frames) if key in frame)
        os.truncate(segment, sum(map(len, frames[:kept])) + torn_bytes)
        expect_in("truncated", run("etcd-snap", "verify", backups, status=3).stdout)
        said = refused(1, cause, *restore).stderr
        expect(os.path.exists(target), False)
        command, = (line for line in said.splitlines() if line.startswith("  etcd-utl "))
        run(*shlex.split(command))
        keys = [pair["key"] for pair in pairs(run("etcd-utl", "export", target).stdout)]
        shutil.rmtree(target)
        return keys

    expect(keys_after_the_advice(b"after", "it has been truncated"), ["before", "saved"])
    refused(1, "it has been truncated", *restore, "--to-revision", revision + 1)
    run(*restore, "--to-revision", revision, "--dry-run")
    expect(keys_after_the_advice(b"saved", "without a replay"), ["saved"])


def an_installed_snapshot_is_a_gap(folder, programs=(None, None, None)):
    cluster = Cluster(folder, *QUICK_ELECTIONS, *EARLY_SNAPSHOTS,
                      programs=[program and upstream(program) for program in programs]).start()
    lagging = cluster.followers()[0]
    lagging.insist("put", "before", "1")
    lagging.insist("snapshot", "save", f"{folder}/backup.db")
    lagging.stop()
    for number in range(SNAPSHOT_LAG):
        cluster.others(lagging)[0].insist("put", "missed", str(number))
    lagging.start().insist("put", "after", "1")
    lagging.stop()
    expect_refusal(folder, lagging.data, "installed a snapshot", "can be restored")


# --- written histories ---


def backup_of_three(folder):
    """Saves a snapshot at revision 2 with three voters; returns a member ID, its index and term."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    server = cluster[0]
    until(lambda: server.ctl("put", "base", "v", check=False).returncode == 0, "a put")
    server.insist("snapshot", "save", f"{folder}/backup.db")
    member_id = server.id
    cluster.kill()
    probe = Wal(f"{folder}/probe", member_id).put(1, 1000, "k")
    for index in range(2, 100):
        probe.put(index, 1000, "k")
    done = run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{folder}/backup.db",
               "--replay", probe.folder,
               status=1, cwd=folder)
    found = re.search(r"term (\d+) in the snapshot; only revision (\d+) \(index (\d+)", done.stderr)
    return member_id, *map(int, found.groups())


class Histories:
    """WALs that continue one snapshot, which has the key "base" at `revision` and index `at`."""

    def __init__(self, folder):
        self.folder, self.made = folder, 0
        self.member_id, self.term, self.revision, self.at = backup_of_three(folder)
        self.only_snapshot = f"only revision {self.revision} (index {self.at}) can be restored"

    def empty(self, first, member_id=None):
        self.made += 1
        return Wal(f"{self.folder}/wal{self.made}", member_id or self.member_id, first)

    def begun(self, member_id=None):
        """Has the snapshot's last entry, and the committed key "one"."""
        wal = self.empty(self.at, member_id).put(self.at, self.term, "base")
        return wal.put(self.at + 1, self.term, "one").commit(self.at + 1, self.term)

    def up_to(self, count):
        return f"revisions {self.revision} to {self.revision + count} "

    def expect_keys(self, wal, keys, *flags):
        expect(restored_keys(self.folder, wal.folder, *flags), sorted(["base", *keys]))

    def expect_gap_after_one(self, wal, cause):
        expect_refusal(self.folder, wal.folder, cause, self.up_to(1))
        expect_refusal(self.folder, wal.folder, cause, self.up_to(1), "--to-revision",
                       self.revision + 2)
        self.expect_keys(wal, ["one"], "--to-revision", self.revision + 1)

    def a_later_record_replaces_an_entry_and_all_after_it(self):
        at, term = self.at, self.term
        wal = self.begun().put(at + 2, term, "stale").put(at + 3, term, "stale2").rotate(at + 4)
        wal.put(at + 4, term, "stale3").put(at + 3, term + 1, "stale4")
        wal.put(at + 2, term + 2, "two").commit(at + 2, term + 2)
        self.expect_keys(wal, ["one", "two"])
        wal.put(at + 3, term + 2, "forced out").put(at + 3, term + 2, "three")
        self.expect_keys(wal.commit(at + 3, term + 2), ["one", "two", "three"])
        self.expect_keys(wal, ["one", "two"], "--to-index", at + 2)
        self.expect_keys(wal, [], "--to-revision", self.revision)

    def no_uncommitted_write_is_left_out(self):
        wal = self.begun().put(self.at + 2, self.term, "uncommitted")
        self.expect_keys(wal, ["one", "uncommitted"])
        expect_in("are included (1)", restored(self.folder, wal.folder)[1])
        self.expect_keys(wal, ["one"], "--to-revision", self.revision + 1)
        os.truncate(wal.path, os.path.getsize(wal.path) - 9)
        self.expect_keys(wal, ["one"])

    def a_target_out_of_reach_is_refused(self):
        wal = self.begun().put(self.at + 2, self.term, "uncommitted").folder
        for flag, value, cause in (("--to-revision", self.revision + 2, "entries end before it"),
                                   ("--to-revision", self.revision - 1, "older than the snapshot"),
                                   ("--to-index", self.at + 2, "entries end before it"),
                                   ("--to-index", self.at - 1, "older than the snapshot")):
            expect_refusal(self.folder, wal, cause, self.up_to(1), flag, value)

    def a_missing_segment_is_refused(self):
        wal = self.begun().rotate(self.at + 2).put(self.at + 2, self.term, "two")
        wal.rotate(self.at + 3).put(self.at + 3, self.term, "three").commit(self.at + 3, self.term)
        os.remove(segments(wal.folder)[1])
        self.expect_gap_after_one(wal, "segment 0000000000000001 is missing")
        os.remove(segments(wal.folder)[0])
        expect_refusal(self.folder, wal.folder, f"begins at index {self.at + 3}",
                       self.only_snapshot)

    def missing_entries_are_refused(self):
        wal = self.begun().put(self.at + 3, self.term, "three").commit(self.at + 3, self.term)
        self.expect_gap_after_one(wal, f"entry {self.at + 3} follows entry {self.at + 1}")

    def an_installed_snapshot_is_refused(self):
        """Its commit index does not commit the entries that it replaces."""
        for index in (self.at + 2, self.at + 9):
            wal = self.begun().put(self.at + 2, self.term, "stale").snapshot(index, self.term + 1)
            wal.commit(index, self.term + 1).put(index + 1, self.term + 1, "later")
            self.expect_gap_after_one(wal.commit(index + 1, self.term + 1), "installed a snapshot")

    def other_snapshot_records_are_no_gap(self):
        at, term = self.at, self.term
        installed = self.empty(0).put(1, 1, "old").snapshot(at, term).commit(at, term)
        self.expect_keys(installed.put(at + 1, term, "one").commit(at + 1, term), ["one"])
        own_then_abandoned = self.begun().snapshot(at + 1, term).snapshot(at + 9, term)
        own_then_abandoned.put(at + 2, term, "two").commit(at + 2, term)
        self.expect_keys(own_then_abandoned, ["one", "two"])

    def damage_is_refused(self):
        for offset, data in ((0, bytes(16)), (60, b"!"), (2, b"\x7f")):
            wal = self.begun()
            size = os.path.getsize(wal.path)
            wal.put(self.at + 2, self.term, "two", "x" * 100).commit(self.at + 2, self.term)
            overwrite(wal.path, size + offset, data)
            self.expect_gap_after_one(wal, "is damaged")

    def another_member_is_refused(self):
        expect_refusal(self.folder, self.begun(0xabc).folder,
                       "member abc, which is not in the snapshot", self.only_snapshot)

    def another_term_is_refused(self):
        wal = self.empty(self.at).put(self.at, self.term, "base")
        wal.put(self.at, self.term + 1, "other").commit(self.at, self.term + 1)
        expect_refusal(self.folder, wal.folder, f"has term {self.term + 1} in the WAL",
                       self.only_snapshot)

    def a_forced_removal_in_place_of_the_last_entry_is_refused(self):
        at, term, removal = self.at, self.term, message((2, 1), (3, self.member_id))
        wal = self.empty(at - 1).put(at - 1, term, "base").entry(at, term, removal, 1)
        wal.put(at + 1, term + 1, "one").commit(at + 1, term + 1)
        expect_refusal(self.folder, wal.folder, "--force-new-cluster", self.only_snapshot)
        replaced = self.empty(at).entry(at, term, removal, 1).put(at, term, "base")
        self.expect_keys(replaced.put(at + 1, term, "one").commit(at + 1, term), ["one"])

    def a_wal_that_ends_early_is_refused(self):
        expect_refusal(self.folder, self.empty(0).put(1, 1, "old").folder,
                       "ends at index 1, before the snapshot", self.only_snapshot)

    def a_learner_that_upstream_refused_is_left_out(self):
        """The entries name no limit. 11 and 12 were learners at once, which left no room for 13."""
        def change(kind, member_id, **context):
            text = json.dumps({"id": member_id, **context}).encode()
            return message((2, kind), (3, member_id), (4, text)), 1

        def added(member_id, port):
            return change(3, member_id, peerURLs=[f"http://127.0.0.1:{port}"], isLearner=True)

        def joined(member_id):
            name = message((1, f"n{member_id}".encode()))
            return [(message((1, member_id), (1301, message((1, member_id), (2, name)))), 0),
                    change(0, member_id, isPromote=True)]

        entries = [added(11, 1), added(12, 2), added(13, 3), *joined(11), *joined(12),
                   added(14, 3), *joined(14)]
        wal, out = self.begun(), f"{self.folder}/members"
        for index, entry in enumerate(entries, self.at + 2):
            wal.entry(index, self.term, *entry).commit(index, self.term)
        run("etcd-utl", "snapshot", "restore", "--bump-revision=0", f"{self.folder}/backup.db",
            "--replay", wal.folder,
            "--all", "--output-dir", out, "--bump-revision=auto")
        expect(sorted(os.listdir(out)), ["m1", "m2", "m3", "n11", "n12", "n14", "restore.json"])

    def bad_flags_are_refused(self):
        restore = ("etcd-utl", "snapshot", "restore", f"{self.folder}/backup.db", "--dry-run")
        replay = f"--replay={self.begun().folder}"
        for text, *flags in (("needs --replay", "--to-revision=2"), ("is empty", "--replay="),
                             ("1 or more", replay, "--to-revision=0"),
                             ("only one", replay, "--to-revision=2", "--to-index=9")):
            refused(128, text, *restore, *flags)
        refused(1, "no WAL segment", *restore, "--replay", self.folder)


def add_histories(tap):
    """The cases share one snapshot, which the first of them makes."""
    shared = {}

    def case(folder, name):
        if not shared:
            shared["histories"] = Histories(folder)
            with open(f"{folder}/backup.db", "rb") as backup:
                shared["backup"] = backup.read()
        with open(f"{folder}/backup.db", "wb") as backup:
            backup.write(shared["backup"])
        shared["histories"].folder = folder
        getattr(shared["histories"], name)()

    for name in vars(Histories):
        if name.endswith(("_refused", "_left_out", "_after_it", "_no_gap")):
            tap.case("replay: " + name.replace("_", " "), case, name)


def add(tap):
    tap.case("replay: any revision of a random load is restored", any_revision_is_restored)
    tap.case("replay: the result serves", the_result_serves)
    tap.case("replay: every compaction is run", every_compaction_is_run)
    tap.case("replay: a sole voter commits what it writes", a_sole_voter_commits_what_it_writes)
    tap.case("replay: an archive that is cut between records",
             a_truncated_archive_is_not_taken_for_the_end, True, 0)
    tap.case("replay: an archive that is cut inside a record",
             a_truncated_archive_is_not_taken_for_the_end, False, 20)
    add_histories(tap)
    tap.long_case("replay: a member that installed a snapshot", an_installed_snapshot_is_a_gap)
    for variable in ("ETCD_PEER", "ETCD_36"):
        tap.long_case(f"replay: random load on {variable}", any_revision_is_restored,
                      [variable] * 3)
    tap.long_case("replay: random load on a mixed cluster", any_revision_is_restored,
                  ["ETCD_PEER", None, None])
