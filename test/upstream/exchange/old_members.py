"""etcd 3.5 and older never read the store's members, so a takeover must not trust them."""
import json
import os
import random
import shutil
import signal
import urllib.error
import urllib.request

from cluster import QUICK_ELECTIONS, Cluster, upstream
from foreign import debians_etcd, debians_etcdctl
from handover import OURS, change, go_on, join, leave
from harness import DEADLINE_S, expect, expect_in, fresh_seed, until
from helpers import UTL, output
from logs import CHEAP_LOGINS, await_storage_version
from ports import free_port
from tool_runs import refused, run

UNCHECKED = "members may be out of date"
DOUBTED = "a store of etcd 3.5 or older may list the wrong members"


def members_of(member):
    listed = json.loads(member.insist("member", "list", "-w", "json"))["members"]
    return sorted((m["ID"], m["peerURLs"], m.get("isLearner", False)) for m in listed)


def convert_by_the_server(_):
    pass


def convert_by_the_tool(member):
    output(UTL, "migrate", "--data-dir", member.data, "--to-storage", "lmdb")


def interrupt_a_conversion(member):
    db = os.path.join(member.data, "member/snap/db")
    os.rename(db, db + ".upstream")


def stop_as_35(member):
    await_storage_version([member], "3.7.0")
    member.stop()
    output(UTL, "migrate", "--data-dir", member.data, "--to-storage", "bbolt",
           "--target-version", "3.5")


def replace_once(path, old, new):
    with open(path, "r+b") as file:
        content = file.read()
        expect(content.count(old), 1)
        file.seek(0)
        file.write(content.replace(old, new))


def members_that_cannot_be_checked_are_warned_of(folder):
    member = Cluster(folder, size=1).start()[0]
    stop_as_35(member)
    with open(f"{member.data}/member/snap/{9:016x}-{9:016x}.snap", "wb") as snap:
        snap.write(b"damaged")
    copy = shutil.copytree(member.data, f"{folder}/copy", ignore=lambda *_: ["ballast"])
    said = run("etcd-utl", "migrate", copy, "--to-storage=lmdb").stderr
    expect((said.count(UNCHECKED), said.count("`etcd-utl import-v2` before you start it")), (1, 1))
    expect_in(UNCHECKED, member.start().log())


def no_tool_records_them_without_the_wal(folder):
    member = Cluster(folder, size=1).start()[0]
    stop_as_35(member)
    restore = ("etcd-utl", "snapshot", "restore", "--bump-revision=auto", "--dry-run")
    expect(DOUBTED in run(*restore, member.data).stderr, False)
    os.rename(f"{member.data}/member/wal", f"{folder}/wal")
    expect_in(UNCHECKED, run("etcd-utl", "snapshot", "save", f"{folder}/s.db", member.data).stderr)
    expect_in(DOUBTED, run(*restore, f"{folder}/s.db").stderr)
    replace_once(f"{folder}/s.db", b'"name":', b'"none":')
    nameless = (*restore, f"{folder}/s.db", "--skip-hash-check")
    refused(1, f"Error: {DOUBTED}", *nameless)
    run(*nameless, "--initial-cluster=default=http://localhost:2380")
    migrate = ("etcd-utl", "migrate", member.data, "--to-storage=lmdb")
    refused(1, "name its directory with --wal-dir", *migrate)
    refused(1, "check --wal-dir", *migrate, f"--wal-dir={folder}/absent")
    expect(run(*migrate, f"--wal-dir={folder}/wal").stderr, "")


def a_stale_row_is_replaced(folder, convert):
    """The store lists a stranger in place of the member."""
    member = Cluster(folder, size=1).start()[0]
    before, own = members_of(member), member.id
    stop_as_35(member)
    row, stale = (b'%x{"id":%d,' % (id_, id_) for id_ in (own, own ^ 1))
    replace_once(f"{member.data}/member/snap/db", row, stale)
    dump = json.loads(run("etcd-snap", "dump", member.data, "-w", "json").stdout)
    expect([int(m["id"], 16) for m in dump["members"]], [own])
    convert(member)
    expect(members_of(member.start()), before)


def an_installation_knows_the_real_name(folder):
    member = Cluster(folder, size=1).start()[0]
    stop_as_35(member)
    replace_once(f"{member.data}/member/snap/db", b'"name":', b'"none":')
    replace_once(f"{member.data}/member/snap/db", b'"clientURLs":', b'"otherField":')
    run("etcd-utl", "snapshot", "restore", member.data, "--all", f"--output-dir={folder}/out",
        "--bump-revision=auto", "--to-storage=bbolt",
        f"--initial-cluster={member.name}={member.peer_url},other=http://127.0.0.1:{free_port()}")
    install = ("etcd-utl", "snapshot", "install", f"--data-dir={member.data}")
    refused(1, f'belongs to member "{member.name}"', *install, f"{folder}/out/other")
    run(*install, f"{folder}/out/{member.name}")


def restore_by_34(cluster, source):
    backup = os.path.join(cluster.folder, "backup.db")
    source.insist("snapshot", "save", backup)
    for member in source.cluster.members:
        member.kill()
        shutil.rmtree(member.data)
    for member in cluster.members:
        output(debians_etcdctl(), "snapshot", "restore", backup, f"--data-dir={member.data}",
               f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer_url}",
               f"--initial-cluster={cluster.initial_cluster()}")


def take_over(cluster):
    for member in cluster.members:
        if member.running:
            member.kill()
        member.program = OURS
    await_storage_version(cluster.start().members, "3.7.0")


def after_a_restore_by_34(folder, size, has_run):
    theirs = upstream("ETCD_34")
    old = Cluster(f"{folder}/old", programs=[theirs] * 3).start()
    old[0].insist("put", "key", "of 3.4")
    cluster = Cluster(folder, CHEAP_LOGINS, programs=[theirs] * size)
    restore_by_34(cluster, old[0])
    if has_run:
        cluster.start()
        leave(cluster, join(cluster, theirs))
        cluster[0].insist("defrag")  # the store has the removal, but the WAL lacks its commit
    take_over(cluster)
    expect([id_ for id_, _, _ in members_of(cluster[0])], sorted(m.id for m in cluster.members))
    expect(cluster[0].insist("get", "key"), "key\nof 3.4\n")
    go_on(cluster, upstream())


def a_restore_by_34_brings_a_removed_id_back(folder):
    theirs = upstream("ETCD_34")
    cluster = Cluster(folder, CHEAP_LOGINS, programs=[theirs] * 3).start()
    before = members_of(cluster[0])
    cluster.make_leader(cluster[0])
    cluster[0].insist("put", "key", "of 3.4")
    change(cluster[0], f"member remove {cluster[2].hex_id}", "member not found")
    restore_by_34(cluster, cluster[0])
    cluster.start()
    take_over(cluster)
    expect(members_of(cluster[0]), before)
    go_on(cluster)


def a_stale_removal_skips_no_write(folder):
    """The store has the removal from before the restore, and nothing of the second one or of the
    write before it."""
    theirs = upstream("ETCD_34")
    cluster = Cluster(folder, CHEAP_LOGINS, programs=[theirs] * 2).start()
    stays, gone = cluster.members
    remove = (stays, f"member remove {gone.hex_id}", "member not found")
    cluster.make_leader(stays)
    stays.insist("put", "key", "before the restore")
    change(*remove)
    restore_by_34(cluster, stays)
    for member in cluster.members:
        member.flags += ("--backend-batch-interval=1h",)
    cluster.start().make_leader(stays)
    stays.insist("put", "key", "acknowledged")
    change(*remove)
    gone.kill()
    cluster.members.remove(gone)
    take_over(cluster)
    expect(stays.insist("get", "key"), "key\nacknowledged\n")


def a_removed_voter_is_not_needed_again(folder):
    """The store has the removal, but the WAL lacks its commit. The changes before it are applied
    again."""
    theirs = upstream("ETCD_34")
    cluster = Cluster(folder, programs=[theirs] * 2).start()
    cluster[0].insist("put", "key", "of 3.4")
    expect_in("member not found", cluster[0].ctl("member", "remove", "1", check=False).stderr)
    cluster.members.remove(cluster.add(learner=True, program=theirs))
    leave(cluster, cluster[1])
    before = members_of(cluster[0])
    cluster[0].insist("defrag")
    cluster[0].kill()
    cluster[0].program = OURS
    expect(members_of(cluster[0].start()), before)
    cluster[0].insist("put", "key", "ours")


def v2_keys_of_34_on_our_backup(folder):
    """The store still has our storage version."""
    theirs = debians_etcd()
    cluster = Cluster(folder, "--enable-v2", size=1).start()
    await_storage_version(cluster.members, "3.7.0")
    member = cluster[0]
    restore_by_34(cluster, member)
    member.program = theirs
    member.start()
    until(lambda: member.http("/v2/keys/old?value=1", method="PUT")[0] < 300, "a v2 key")
    member.insist("put", "key", "of 3.4")
    member.stop()
    take_over(cluster)
    expect_in("holds v2 keys", member.log())


class Changes:
    """Changes the members around a sole voter. They go through the gateway, because etcd-ctl does
    not send what would be refused."""

    def __init__(self, folder, variable, *flags):
        self.cluster = Cluster(folder, "--strict-reconfig-check=false", *QUICK_ELECTIONS, *flags,
                               programs=[upstream(variable)]).start()
        self.member, self.url, self.learner = self.cluster[0], None, None
        until(self.member.has_cluster_version, "the cluster's version")

    def ask(self, verb, **body):
        """Upstream can answer a change before its raft counts it as applied, and then drops the
        next one without an answer. A linearizable read waits for raft, and adds no entry."""
        self.member.insist("get", "key")
        url = f"http://{self.member.endpoint}/v3/cluster/member/{verb}"
        try:
            with urllib.request.urlopen(url, json.dumps(body).encode(), DEADLINE_S) as answer:
                return json.load(answer)
        except urllib.error.HTTPError:
            return None

    def put(self):
        self.member.insist("put", "key", os.urandom(4).hex())

    def add(self):
        """A second learner is refused. The second URL gives each attempt its own ID."""
        self.url = self.url or f"http://127.0.0.1:{free_port()}"
        urls = [self.url, f"http://127.0.0.1:{free_port()}"]
        added = self.ask("add", peerURLs=urls, isLearner=True)
        self.learner = added["member"]["ID"] if added else self.learner

    def add_a_voter_at_a_used_url(self):
        if self.learner:
            expect(self.ask("add", peerURLs=[self.url]), None)

    def remove(self):
        self.ask("remove", ID=self.learner or 1)
        self.learner = None

    def restart(self):
        self.member.stop()
        self.member.start()

    def state(self):
        return members_of(self.member), self.member.insist("get", "key")

    def expect_the_same_after(self, steps, signum):
        for step in steps:
            getattr(self, step)()
        before = self.state()
        self.member.insist("defrag")  # commits the store, but not its index
        self.member.stop(signum)
        self.member.program = OURS
        for start in ("the takeover", "a restart"):
            self.member.start()
            expect(self.state(), before, f"{steps}, {signum!r}, {start}")
            self.member.kill()


def refused_changes_stay_refused(folder, steps, signum):
    Changes(folder, "ETCD_34").expect_the_same_after(["add", "put", *steps], signum)


def drawn_changes(folder, variable):
    seed = int(fresh_seed())
    print(f"# SEED={seed}", flush=True)
    dice = random.Random(seed)
    kinds = ["add", "add", "add_a_voter_at_a_used_url", "remove", "remove", "put", "restart"]
    for i in range(8):
        changes = Changes(f"{folder}/{i}", variable, f"--snapshot-count={dice.choice((5, 1000))}")
        changes.expect_the_same_after(dice.choices(kinds, k=dice.randrange(12)),
                                      dice.choice((signal.SIGTERM, signal.SIGKILL)))
        changes.cluster.kill()


def members_agree_on_an_updated_learner(folder, writes):
    """3.4 then lists it as a voter. Only one member has a .snap file from after that. Without a
    write, the other's index is from before it."""
    theirs = upstream("ETCD_34")
    cluster = Cluster(folder, programs=[theirs] * 2)
    cluster[0].flags += ("--snapshot-count=2",)
    learner = cluster.start().add(learner=True, program=theirs)
    cluster.members.remove(learner)
    cluster[0].insist("member", "update", learner.hex_id, f"--peer-urls={learner.peer_url}")
    for member in cluster.members * 3:
        member.insist(*(("put", "key", "value") if writes else ("del", "no-key")))
    before = members_of(cluster[0])
    for member in cluster.members:
        member.stop()
        member.program = OURS
    expect([members_of(member) for member in cluster.start().members], [before] * 2)


def running_34(folder):
    cluster = Cluster(folder, programs=[upstream("ETCD_34")] * 3).start()
    until(lambda: all(m.has_cluster_version() for m in cluster.members), "the cluster's version")
    return cluster


def expect_only_34_starts(cluster, member):
    member.program = OURS
    expect_in("runs etcd 3.4, which is too old", member.fails()[1])
    member.program = upstream("ETCD_34")
    member.start()
    for each in cluster.members:
        each.insist("put", "key", each.name)


def no_conversion_beside_34(folder):
    cluster = running_34(folder)
    cluster[0].stop()
    expect_only_34_starts(cluster, cluster[0])
    take_over(cluster)
    cluster.expect_equal_hashes()


def no_join_beside_34(folder):
    cluster = running_34(folder)
    expect_only_34_starts(cluster, cluster.add())


def register(tap):
    for name, steps in (("a voter", ["add_a_voter_at_a_used_url", "remove"]),
                        ("a learner that is added later", ["add", "remove", "add"])):
        for signum in (signal.SIGTERM, signal.SIGKILL):
            tap.long_case(f"old members: 3.4 has refused {name}, {signum.name}",
                          refused_changes_stay_refused, steps, signum)
    for variable, name in (("ETCD_34", "3.4"), ("ETCD_35", "3.5")):
        tap.long_case(f"old members: drawn changes by {name}", drawn_changes, variable)
    for convert in (convert_by_the_server, convert_by_the_tool, interrupt_a_conversion):
        tap.case(f"old members: a stale row is replaced: {convert.__name__.replace('_', ' ')}",
                 a_stale_row_is_replaced, convert)
    tap.case("old members: members that cannot be checked are warned of",
             members_that_cannot_be_checked_are_warned_of)
    tap.case("old members: no tool records them without the WAL",
             no_tool_records_them_without_the_wal)
    tap.case("old members: an installation knows the real name",
             an_installation_knows_the_real_name)
    for name, size, has_run in (("one member", 1, True), ("three members", 3, True),
                                ("three that never ran", 3, False)):
        tap.long_case(f"old members: after a restore by 3.4 of {name}", after_a_restore_by_34,
                      size, has_run)
    for case in (a_restore_by_34_brings_a_removed_id_back, v2_keys_of_34_on_our_backup,
                 a_stale_removal_skips_no_write, a_removed_voter_is_not_needed_again,
                 no_conversion_beside_34, no_join_beside_34):
        tap.long_case(f"old members: {case.__name__.replace('_', ' ')}", case)
    for name, writes in (("a write", True), ("no write", False)):
        tap.long_case(f"old members: members agree on an updated learner, {name} after it",
                      members_agree_on_an_updated_learner, writes)
