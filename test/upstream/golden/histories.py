"""The histories that upstream's servers go through. Each leaves stopped members.

A history takes a function that makes its members, and one that saves a member's snapshot.
The tests know keys and revisions of `basic`, and the users of `auth`.
"""
import os
import urllib.error

from describe import probe
from harness import until
from ports import free_port
from server import LAGGING, encoded

SNAPSHOTS = ("--snapshot-count=10", "--snapshot-catchup-entries=5")
LAX = "--strict-reconfig-check=false"


def unused_url():
    return f"http://127.0.0.1:{free_port()}"


def mixed_requests(m):
    """39 entries that end at revision 35, with 21 keys."""
    for key, value in ("a1", "b2", "a3"):
        m.put(key, value)
    for lease in (1001, 1002, 1003):
        m.call("lease/grant", ID=lease, TTL=5 * lease)
    m.put("c", "leased", 1001)
    m.put("d", "leased", 1003)
    m.delete("b")
    m.call("kv/txn", compare=[{**encoded(key="a"), "target": "VERSION", "version": 2}],
           success=[{"request_put": encoded(key="t1", value="x")},
                    {"request_put": encoded(key="t2", value="y")},
                    {"request_delete_range": encoded(key="a")}])
    m.call("lease/revoke", ID=1003)
    m.puts(20)
    m.delete("k005", "k010")
    m.compact(30)  # at a deletion
    m.put("b", "back")
    m.delete("b")
    m.put("empty", "")
    m.put("\0\1\xff", "".join(map(chr, range(256))))
    m.put("big", "B" * 5000)
    m.compact(33)


def fresh(new, _):
    new().start().stop()


def basic(new, save):
    m = new().start()
    mixed_requests(m)
    save(m)
    m.stop()


def snapcount(new, _):
    m = new(*SNAPSHOTS).start()
    mixed_requests(m)
    m.stop()
    return m


def upgraded(new, save):
    m = snapcount(new, save)
    m.become("v37")
    m.start().puts(12, "later")
    m.stop()


def auth(new, save):
    m = new().start()
    m.puts(5)
    for step in ("user add root:rootpw", "user add alice:alicepw", "user add bob --no-password",
                 "role add root", "role add writer", "role add reader", "user grant-role root root",
                 "role grant-permission writer write w x",
                 "role grant-permission writer readwrite app/ --prefix",
                 "role grant-permission reader read y --from-key",
                 "role grant-permission reader read k", "role revoke-permission reader k",
                 "user grant-role alice writer", "user grant-role alice reader",
                 "user grant-role bob reader", "auth enable",
                 "--user=alice:alicepw put app/a 1"):
        m.etcdctl(*step.split())
    root = "--user=root:rootpw"
    token = m.call("auth/authenticate", name="root", password="rootpw")["token"]
    m.call("auth/user/changepw", token, name="alice", password="newpw")
    m.etcdctl(root, "user", "add", "gone:pw")
    m.etcdctl(root, "user", "delete", "gone")
    for kind in ("user", "role"):
        m.live[f"{kind}s"] = {name: m.etcdctl(root, kind, "get", name)
                              for name in m.etcdctl(root, kind, "list").split()}
    m.live["auth_status"] = m.etcdctl(root, "auth", "status", "-w", "json")
    save(m, root)
    m.stop()


def alarm(new, _):
    m = new("--quota-backend-bytes=1000000").start()
    try:
        m.puts(1000, value="A" * 300000)
    except urllib.error.HTTPError:
        (raised,) = m.call("maintenance/alarm")["alarms"]
    m.call("maintenance/alarm", action="ACTIVATE", memberID=raised["memberID"], alarm="CORRUPT")
    m.stop()


def downgrade(new, _):
    m = new(*SNAPSHOTS).start()
    target = {"v37": "3.6", "v36": "3.5"}[m.version]
    m.puts(15)
    m.etcdctl("downgrade", "enable", target)
    m.await_storage_version(f"{target}.0").stop()


def kill9(new, _):
    m = new(*SNAPSHOTS, LAGGING).start()
    m.puts(37)
    m.live["hashkv"] = m.call("maintenance/hashkv")
    m.crash()


def learner(new, save):
    m = new(*SNAPSHOTS).start()
    m.call("cluster/member/add", peerURLs=[unused_url()], isLearner=True)
    m.puts(25)
    m.live["hashkv"] = m.call("maintenance/hashkv")
    save(m)
    m.stop()


def await_revision(members, revision):
    until(lambda: all(int(m.call("maintenance/status")["header"]["revision"]) == revision
                      for m in members), f"revision {revision} on all members")


def cluster3(new, save):
    """n1 leads in term 2, and takes its last snapshot at index 44."""
    members = [new(*SNAPSHOTS, LAX, f"--election-timeout={timeout_ms}",
                   "--initial-election-tick-advance=false", "--initial-cluster-token=golden3",
                   name=name)
               for name, timeout_ms in (("n1", 3000), ("n2", 50000), ("n3", 50000))]
    for m in members:
        m.flags += ("--initial-cluster", ",".join(f"{o.name}={o.peer_url}" for o in members))
        m.spawn()
    for m in members:
        m.await_start()
    leader = members[0]
    leader.puts(15)
    leader.call("cluster/member/add", peerURLs=[unused_url()], isLearner=True)
    leader.put("between", "changes")
    added = leader.call("cluster/member/add", peerURLs=[unused_url(), unused_url()])
    leader.live["member_add_voter"] = added
    leader.put("between", "changes")
    leader.call("cluster/member/update", ID=added["member"]["ID"], peerURLs=[unused_url()])
    leader.put("between", "changes")
    leader.call("cluster/member/remove", ID=added["member"]["ID"])
    leader.delete("k003", "k006")
    leader.compact(18)
    leader.puts(16, "later")
    await_revision(members, leader.put("last", "one"))
    save(leader)
    for m in reversed(members):
        m.stop()


def promote(new, _):
    """m2 joins as a learner, and gets the store in a snapshot."""
    m1 = new(*SNAPSHOTS, name="m1").start()
    m1.puts(40)
    m2 = new(*SNAPSHOTS, "--initial-cluster-state=existing", name="m2")
    m2.flags += ("--initial-cluster", f"m1={m1.peer_url},m2={m2.peer_url}")
    added = m1.call("cluster/member/add", peerURLs=[m2.peer_url], isLearner=True)
    m2.start()
    m1.puts(10, "learner")

    def promoted():
        try:
            return m1.call("cluster/member/promote", ID=added["member"]["ID"])
        except urllib.error.HTTPError:
            return None

    until(promoted, "the promotion", pause_s=0.2)
    m1.puts(10, "voter")
    await_revision([m2], m1.put("last", "one"))
    m2.stop()
    m1.stop()


def restarts(new, _):
    m = new(*SNAPSHOTS)
    for run, end in enumerate((m.stop, m.crash) * 2):
        m.start().puts(7, f"run{run}/")
        end()


def manykeys(new, save):
    """Trees of several levels, with sub-revisions and free pages."""
    m = new().start()

    def fill(numbers):
        for n in numbers:
            puts = (encoded(key=f"{n:02}/{i:02}", value=f"{n * i}") for i in range(100))
            m.call("kv/txn", success=[{"request_put": put} for put in puts])

    fill(range(80))
    for n in range(0, 80, 4):
        m.delete(f"{n:02}/05", f"{n:02}/95")
    m.compact(90)
    fill(range(40, 50))
    m.compact(104)
    save(m)
    m.stop()


def smallseg(new, _):
    m = new(*SNAPSHOTS).start()
    for i in range(60):
        m.put(f"k{i:03}", "s" * 200 * i)
    m.stop()
    probe("resegment", f"{m.data}/member")
    return m


def purged(new, save):
    m = smallseg(new, save)
    m.flags += ("--max-wals=2", "--max-snapshots=2")
    m.start().puts(3, "later")
    until(lambda: not os.path.exists(f"{m.data}/member/wal/{0:016x}-{0:016x}.wal"), "a purge")
    m.stop()


def smallseg_nosnap(new, _):
    """The store lacks the entries of the last segments."""
    m = new().start()
    m.puts(30, value="n" * 9000)
    m.stop()
    m.flags += (LAGGING,)
    m.start().puts(30, "later", "n" * 9000)
    m.crash()
    probe("resegment", f"{m.data}/member")


def walcut(new, _):
    """Two rotations of segments of the real size."""
    m = new("--snapshot-count=20", "--snapshot-catchup-entries=5", "--unsafe-no-fsync").start()
    m.compact(max(m.put(f"k{i % 10}", "W" * 1400000) for i in range(100)))
    m.stop()


OF_BOTH = (fresh, basic, snapcount, auth, alarm, downgrade, kill9, learner, cluster3, promote)
OF_37 = (*OF_BOTH, restarts, manykeys, smallseg, purged, smallseg_nosnap, walcut)
# name: (the version that it starts with, history)
HISTORIES = {**{f"{version}-{history.__name__.replace('_', '-')}": (version, history)
                for version, histories in (("v36", OF_BOTH), ("v37", OF_37))
                for history in histories},
             "v36to37": ("v36", upgraded)}
