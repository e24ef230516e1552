"""What a learner serves, and how etcd-ctl treats ours and upstream's."""
import json
import os
import subprocess

from background import Background
from cluster import QUICK_ELECTIONS, Cluster, upstream
from harness import BIN, DEADLINE_S, expect, expect_in, until

ROOT = "--user=root:secret"
REFUSED = "etcdserver: rpc not supported for learner"


def with_a_learner(folder, *flags, program=None, **options):
    cluster = Cluster(folder, "--strict-reconfig-check=false", "--bcrypt-cost=4", *flags, size=1,
                      **options).start()
    return cluster, cluster[0], cluster.add(learner=True, program=program).start()


def enable_auth(voter):
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        voter.ctl(*command.split())


def expect_writes_move_on(cluster):
    for _ in range(20):
        done = cluster.ctl(ROOT, "put", "k", "v")
        expect(done.returncode, 0, done.stderr)
    lines = "".join(json.dumps({"key": f"i{n}", "value": "v"}) + "\n" for n in range(8))
    done = subprocess.run(cluster.ctl_command(ROOT, "import", "--batch=1"), input=lines,
                          capture_output=True, text=True, timeout=2 * DEADLINE_S, check=False)
    expect(done.returncode, 0, done.stderr)
    for _ in range(4):
        expect(cluster.ctl(ROOT, "get", "--stream", "k").stdout, "k\nv\n")
    expect(cluster.ctl(ROOT, "lock", "name", "--", "echo", "held").stdout, "held\n")


def a_learner_serves_reads_and_maintenance(folder):
    cluster, voter, learner = with_a_learner(folder)
    enable_auth(voter)
    expect_writes_move_on(cluster)
    expect(learner.ctl(ROOT, "get", "k", "--consistency=s"), "k\nv\n")
    expect(learner.ctl(ROOT, "watch", "k", "--rev=1", "--count=1"), "PUT\nk\nv\n")
    for command in ("defrag", "endpoint hashkv", "endpoint status", "endpoint health"):
        done = cluster.ctl(ROOT, *command.split(), "--cluster")
        expect((done.returncode, "Skipped" in done.stderr), (0, False), done.stderr)
        expect_in(learner.endpoint, done.stdout + done.stderr)
    for command in ("put k v", "get k", "del k", "lease grant 5", "compaction 1", "user list",
                    "endpoint health"):
        done = learner.ctl(ROOT, f"--dial-timeout={DEADLINE_S}s", *command.split(), check=False)
        expect((done.returncode != 0, REFUSED in done.stderr), (True, True), done.stderr)
    denied = learner.ctl("watch", "k", check=False)
    expect_in("user name is empty", denied.stderr)
    expect(learner.http("/readyz")[0], 503)


def a_watch_resumes_at_a_learner_that_lags(folder):
    """The learner refuses the read that would tell a lag from a restore."""
    _, voter, learner = with_a_learner(folder)
    now = json.loads(voter.ctl("put", "k", "v", "-w", "json"))["header"]["revision"]
    with open(f"{folder}/rev", "w") as file:
        file.write(f"{now + 1}\n")
    watch = Background(folder, [f"{BIN}/etcd-ctl", f"--endpoints={learner.endpoint}", "watch", "k",
                                "--resume-file=rev"])
    until(lambda: os.path.exists(f"{folder}/rev.identity") or watch.child.poll(), "its start")
    for value in ("skipped", "seen"):
        voter.ctl("put", "k", value)
    expect(watch.wait_for("seen"), "PUT\nk\nseen\n")


def a_learner_that_is_cut_off_feeds_no_watch(folder):
    cluster, voter, learner = with_a_learner(folder, *QUICK_ELECTIONS, proxied=True)
    voter.ctl("put", "k", "1")
    watch = Background(folder, [f"{BIN}/etcd-ctl", "--endpoints",
                                learner.endpoint, "watch", "k", "--rev=1"])
    watch.wait_for("PUT")
    cluster.isolate(learner)
    watch.wait_for("etcdserver: no leader")
    expect_in("no leader", cluster.ctl("endpoint", "health").stderr)
    for _ in range(50):
        newest = json.loads(voter.ctl("put", "k", "2", "-w", "json"))["header"]["revision"]
    cluster.heal()

    def created():
        request = json.dumps({"create_request": {"key": "aw=="}})
        done = subprocess.run(["curl", "-sN", "-m2", "-d", request,
                               f"http://{learner.endpoint}/v3/watch"],
                              capture_output=True, text=True, check=False)
        return '"created"' in done.stdout and json.loads(done.stdout.splitlines()[0])["result"]
    expect(int(until(created, "a watch")["header"]["revision"]), newest)


def the_tools_skip_upstreams_learner(folder):
    cluster, voter, learner = with_a_learner(folder, program=upstream())
    for credentials in ((), (ROOT,)):
        for command in ("defrag", "endpoint hashkv", "endpoint health"):
            done = cluster.ctl(*credentials, *command.split(), "--cluster")
            expect(done.returncode, 0, done.stderr)
            expect_in(f"Skipped http://{learner.endpoint}", done.stderr)
        expect_in(REFUSED, learner.ctl(*credentials, "defrag", check=False).stderr)
        if not credentials:
            enable_auth(voter)
    expect_writes_move_on(cluster)
    expect_in("was skipped", cluster.ctl(ROOT, "doctor").stdout)


def the_tools_skip_an_old_learner(folder, release):
    program = upstream(release)
    cluster = Cluster(folder, "--strict-reconfig-check=false", programs=[program], size=1).start()
    learner = cluster.add(learner=True, program=program).start()
    for command in ("defrag", "endpoint hashkv", "endpoint health"):
        done = cluster.ctl(*command.split(), "--cluster")
        expect(done.returncode, 0, done.stderr)
        expect_in(f"Skipped http://{learner.endpoint}", done.stderr)


def a_stopped_learner_is_not_promoted(folder):
    """Its log is long enough, but the new majority of two would need its vote."""
    cluster = Cluster(folder, size=1).start()
    voter, learner = cluster[0], cluster.add(learner=True).start()
    for _ in range(20):
        voter.ctl("put", "k", "v")
    last = until(voter.status, f"the status of {voter}")["raftIndex"]
    until(lambda: (learner.status() or {}).get("raftIndex", 0) >= last, "an equal log")
    learner.kill()
    until(lambda: voter.metric("etcd_network_active_peers") == 0, "the loss is noticed")
    refused = voter.ctl("member", "promote", learner.hex_id, "--command-timeout=60s", check=False)
    expect_in("in sync with leader", refused.stderr, refused.stdout)
    voter.ctl("put", "k", "w")
    learner.start()
    expect_in("promoted", voter.ctl("member", "promote", "--wait", learner.hex_id))


def register(tap):
    tap.case("learners: a stopped one is not promoted", a_stopped_learner_is_not_promoted)
    tap.case("learners: reads, watches and maintenance", a_learner_serves_reads_and_maintenance)
    tap.case("learners: a watch resumes at one that lags", a_watch_resumes_at_a_learner_that_lags)
    tap.long_case("learners: no watch while cut off", a_learner_that_is_cut_off_feeds_no_watch)
    tap.long_case("learners: the tools skip upstream's", the_tools_skip_upstreams_learner)
    for release in ("ETCD_34", "ETCD_35"):
        tap.long_case(f"learners: the tools skip one of {release}", the_tools_skip_an_old_learner,
                      release)
