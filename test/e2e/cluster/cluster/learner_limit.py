"""Histories of --max-learners, and reads beside a learner."""
import concurrent.futures
import http.client
import json

from cluster import Cluster, upstream
from harness import DEADLINE_S, expect, expect_in, until
from ports import free_port
from removal import LAX, wal_holds

TOO_MANY = "too many learner members"


def server_of(variable):
    return variable and upstream(variable)


def listed(member):
    rows = json.loads(member.http("/members", port=member.peer_port)[2])
    return sorted((row["id"], row.get("isLearner", False)) for row in rows)


def expect_equal_lists(cluster):
    members = [m for m in cluster.members if m.running]
    until(lambda: all(listed(m) == listed(members[0]) for m in members), "equal lists of members")
    expect([row[0] for row in listed(members[0])], sorted(m.id for m in cluster.members))


def restart_all(cluster, limit):
    for member in cluster.members:
        member.stop()
        member.flags = (*cluster.flags, f"--max-learners={limit}")
    cluster.start()


def add_learner(cluster, *flags, port=None):
    """Returns a learner that is not started, or the error of `member add`."""
    learner = cluster.new_member(*flags)
    learner.state = "existing"
    if port:
        learner.peer_port = learner.advertised_port = port
    done = cluster[0].ctl("--command-timeout=60s", "member", "add", learner.name, "--learner",
                          f"--peer-urls={learner.peer_url}", "-w", "json", check=False)
    if done.returncode != 0:
        cluster.members.remove(learner)
        return done.stderr
    learner.known_id = json.loads(done.stdout)["member"]["ID"]
    return learner


def refuse_raise_and_add_again(folder, variable=None):
    cluster = Cluster(folder, LAX, programs=[server_of(variable)]).start()
    add_learner(cluster).start()
    port = free_port()
    expect_in(TOO_MANY, add_learner(cluster, port=port))
    expect(wal_holds(cluster[0], f"127.0.0.1:{port}".encode()), bool(variable),
           "the refusal is in the log")
    restart_all(cluster, 2)
    second = add_learner(cluster, "--max-learners=2", port=port).start()
    cluster[0].insist("member", "promote", "--wait", second.hex_id)
    expect_equal_lists(cluster)


def a_joiner_with_a_lower_limit(folder, variable=None):
    """Two learners at a time, of which the second is gone when the joiner reads the log."""
    cluster = Cluster(folder, LAX, programs=[server_of(variable)])
    cluster[0].flags += ("--max-learners=2",)
    cluster.start()
    first = add_learner(cluster).start()
    second = add_learner(cluster, "--max-learners=2").start()
    expect_equal_lists(cluster)  # the first has accepted it above its own limit
    cluster[0].insist("member", "promote", "--wait", first.hex_id)
    cluster[0].insist("member", "remove", second.hex_id)
    cluster.members.remove(second)
    add_learner(cluster).start()
    expect_equal_lists(cluster)


def a_member_that_missed_a_learner_names_the_flag(folder):
    """It has refused the learner as upstream, by a lower limit than the leader's."""
    cluster = Cluster(folder, LAX, programs=[upstream()] * 3)
    for member in cluster[:2]:
        member.flags += ("--max-learners=2",)
    cluster.start().make_leader(cluster[0])
    missed = cluster[2]
    add_learner(cluster).start()
    second = add_learner(cluster, "--max-learners=2")
    missed.insist("put", "a", "1")
    missed.stop()
    missed.program = second.program
    missed.start()
    second.start()
    expect(missed.child.wait(DEADLINE_S), 1)
    expect_in("--max-learners", missed.log().splitlines()[-1])
    cluster[0].insist("put", "a", "2")


def post(link, path, **request):
    link.request("POST", f"/v3/kv/{path}", json.dumps(request))
    return json.load(link.getresponse())


def a_learners_revision_is_never_in_the_voters_future(folder):
    """Each transaction takes long to apply, and longer at the voter, which must also answer it."""
    cluster = Cluster(folder, "--max-txn-ops=20000", size=1).start()
    voter, learner = cluster[0], cluster.add(learner=True).start()
    writer, at_voter, at_learner = (http.client.HTTPConnection(m.endpoint)
                                    for m in (voter, voter, learner))
    puts = [{"request_put": {"key": f"{n:08}", "prev_kv": True}} for n in range(20000)]
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        written = pool.submit(lambda: [post(writer, "txn", success=puts)["succeeded"]
                                       for _ in range(10)])
        while not written.done():
            seen = post(at_learner, "range", key="YQ==", serializable=True)["header"]["revision"]
            expect(post(at_voter, "range", key="YQ==", revision=seen).get("message"), None)
    expect(written.result(), [True] * 10)


def register(tap):
    for name, case in (("refused, raised and added again", refuse_raise_and_add_again),
                       ("a joiner with a lower limit", a_joiner_with_a_lower_limit)):
        tap.case(f"learner limit: {name}", case)
        for variable in ("ETCD_PEER", "ETCD_36"):
            tap.long_case(f"learner limit: {name}, led by {variable}", case, variable)
    tap.long_case("learner limit: a member that missed a learner names the flag",
                  a_member_that_missed_a_learner_names_the_flag)
    tap.long_case("learner: its revision is never in the voter's future",
                  a_learners_revision_is_never_in_the_voters_future)
