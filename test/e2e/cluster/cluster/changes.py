"""Changes of members beside faults: a fourth member is added, promoted, updated and removed."""
import http.client
import json
import random

from cluster import QUICK_ELECTIONS, Cluster, flavour
from faults import ALL, Run
from harness import expect, fresh_seed, until
from ports import free_port

# The strict check would refuse most changes for five seconds after each restart.
LENIENT = "--strict-reconfig-check=false"
# In the order in which a change passes them.
FAILPOINTS = ("raftBeforeSave", "walBeforeSync", "raftAfterSave", "beforeApplyOneConfChange",
              "beforeCommit", "afterCommit")


def listed(member):
    """Returns the linearizable member list, by each member's first peer URL."""
    rows = json.loads(member.insist("member", "list", "-w", "json"))["members"]
    return {min(row["peerURLs"]): row for row in rows}


def changes(cluster):
    """Yields (arguments of `etcd-ctl member`, a test of the member list), one change at a time."""
    guest = cluster.new_member()
    guest.state, guest.initial_cluster = "existing", cluster.initial_cluster()
    cluster.members.remove(guest)  # it must not be started before it is added
    url = guest.peer_url
    yield ("add", guest.name, "--learner", f"--peer-urls={url}"), lambda rows: url in rows
    cluster.members.append(guest.start())
    yield ("promote", guest.hex_id), lambda rows: not rows[url].get("isLearner")
    yield (("update", guest.hex_id, f"--peer-urls={url},http://localhost:{free_port()}"),
           lambda rows: len(rows[url]["peerURLs"]) == 2)
    cluster.make_leader(cluster[0])
    cluster.members.remove(guest)
    yield ("remove", guest.hex_id), lambda rows: url not in rows
    until(lambda: not guest.running, "the removed member stops")


def change(member, arguments, done):
    """A request that fails may still take effect, so the member list decides."""
    def attempt():
        member.ctl("--command-timeout=2s", "member", *arguments, check=False)
        return done(listed(member))
    until(attempt, f"member {' '.join(arguments)} at {member}")


def expect_equal_lists(cluster, done):
    until(lambda: all(listed(m) == listed(cluster[0]) for m in cluster[:3]), "equal lists")
    expect(done(listed(cluster[0])), True, "the change is lost")


def arm(member, failpoint):
    connection = http.client.HTTPConnection(member.env["GOFAIL_HTTP"])
    connection.request("PUT", f"/{failpoint}", "panic")
    expect(connection.getresponse().status, 204)
    connection.close()


def crash_in_each_change(folder, failpoint):
    """The leader crashes in each change, then a follower. No client writes meanwhile."""
    cluster = Cluster(folder, *QUICK_ELECTIONS, LENIENT, programs=[flavour("failpoints")] * 3)
    for member in cluster.members:
        member.env["GOFAIL_HTTP"] = f"127.0.0.1:{free_port()}"
    cluster.start()
    for victim in cluster[:2]:
        for arguments, done in changes(cluster):
            cluster.make_leader(cluster[0])
            arm(victim, failpoint)
            change(cluster[2], arguments, done)
            until(lambda victim=victim: not victim.running, f"{victim} reaches {failpoint}")
            expect_equal_lists(cluster.start(), done)
    cluster.leader().insist("put", "after", "1")
    cluster.expect_equal_hashes()


def changes_in_the_fault_run(folder, rounds):
    """Each change is sent just before a random fault, and completed after it."""
    seed = int(fresh_seed())
    print(f"# SEED={seed}", flush=True)
    choose = random.Random(seed).choice
    run = Run(folder, seed, flags=[LENIENT])
    for _ in range(rounds):
        for arguments, done in changes(run.cluster):
            member = choose(run.cluster[:3])
            member.ctl(f"--command-timeout={choose((2, 5, 10, 20))}ms", "member", *arguments,
                       check=False)
            run.inject(*choose(ALL))
            change(member, arguments, done)
            expect_equal_lists(run.cluster, done)
    run.finish()


def register(tap):
    for failpoint in FAILPOINTS:
        tap.long_case(f"changes: a crash at {failpoint}", crash_in_each_change, failpoint)
    tap.long_case("changes: in the fault run", changes_in_the_fault_run, 5)
