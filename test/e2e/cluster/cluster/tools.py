"""etcd-ctl and `make run-cluster` with several members."""
import json
import os
import re
import signal
import subprocess

from background import Background
from cluster import QUICK_ELECTIONS, Cluster
from harness import BIN, DEADLINE_S, ROOT, expect, expect_in, until
from ports import free_ports


def watch_follows_failovers(folder):
    """Each member dies once, so the one that serves the watch does too."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    watch = Background(folder, cluster.ctl_command("watch", "k", "--rev=1", "-w", "json"))
    for victim in [cluster.leader(), *cluster.members]:
        victim.kill()
        for _ in range(3):
            put = until(lambda: cluster.ctl("put", "k", "v", "-w", "json", "--command-timeout=2s")
                        .stdout, "a put with one endpoint down")
        newest = json.loads(put)["header"]["revision"]
        expect(cluster.ctl("get", "k").stdout, "k\nv\n")
        watch.wait_for(f'"mod_revision":{newest},')
        cluster.start()
    seen = [int(number) for number in re.findall(r'"mod_revision":(\d+),', watch.output())]
    expect(seen, list(range(2, max(newest, seen[-1]) + 1)))


def members_by_name(folder):
    cluster = Cluster(folder, "--strict-reconfig-check=false", size=1).start()
    first, learner = cluster[0], cluster.add(learner=True)
    refused = first.ctl("member", "promote", learner.hex_id, "--command-timeout=60s", check=False)
    expect_in("in sync with leader", refused.stderr)
    promote = Background(folder, cluster.ctl_command("member", "promote", "--wait", learner.hex_id))
    promote.wait_for(f"Waiting for member {learner.hex_id} to catch up")
    learner.start()
    promote.wait_for(f"{learner.hex_id} promoted in cluster")
    expect(promote.child.wait(DEADLINE_S), 0)

    moved = until(lambda: cluster.ctl("move-leader", "m2").stdout, "leadership moves")
    expect_in(f" to {learner.hex_id}\n", moved)
    urls = f"{first.peer_url},http://127.0.0.1:{free_ports(1)[0]}"
    updated = learner.insist("member", "update", "m1", "--peer-urls", urls, "-w", "jsonl")
    expect_in(json.dumps(sorted(urls.split(",")), separators=(",", ":")), updated)
    unknown = learner.ctl("member", "remove", "m3", "--command-timeout=60s", check=False)
    expect((unknown.returncode, "bad member ID arg" in unknown.stderr), (128, True))
    expect_in(f"{first.hex_id} removed from cluster", learner.ctl("member", "remove", "m1"))
    until(lambda: not first.running, "the removed member stops")
    expect_in("permanently removed", first.log())


def promote_waits_for_a_name(folder):
    cluster = Cluster(folder, "--strict-reconfig-check=false", size=1).start()
    learner = cluster.add(learner=True)
    promote = Background(folder, cluster.ctl_command("member", "promote", "--wait", "m2"))
    promote.wait_for("Waiting for a learner named m2 to start")
    learner.start()
    promote.wait_for(f"{learner.hex_id} promoted in cluster")


def changes_wait_for_health(folder):
    """With m3 down, removing m2 would cost the quorum, and no member can be added."""
    cluster = Cluster(folder).start()
    first, second, third = cluster.members
    cluster.make_leader(first)
    removed = second.hex_id
    third.kill()
    ctl = [os.path.join(BIN, "etcd-ctl"), "--endpoints", first.endpoint, "member"]
    url = f"--peer-urls=http://127.0.0.1:{free_ports(1)[0]}"
    late = first.ctl("member", "add", "--wait", "m4", url, "--command-timeout=1s", check=False)
    expect((late.returncode, late.stdout), (1, ""))
    add = Background(folder, [*ctl, "add", "--wait", "m4", "--learner", url])
    add.wait_for("Waiting for the cluster to accept the change (etcdserver: unhealthy cluster)")
    add.kill()
    remove = Background(folder, [*ctl, "remove", "--wait", "m2"])
    remove.wait_for("Waiting for the cluster")
    third.start()
    remove.wait_for(f"{removed} removed from cluster")
    expect(remove.child.wait(DEADLINE_S), 0)
    expect_in("added as learner", first.ctl("member", "add", "--wait", "m4", "--learner", url))


def run_cluster_shows_a_failover(folder):
    """Runs the commands that the script prints, and then presses Ctrl-C."""
    ports = {"CLUSTER_PORTS": " ".join(map(str, free_ports(6)))}
    env = {**ports, "ETCDCTL_ENDPOINTS": f"127.0.0.1:{free_ports(1)[0]}"}  # as after an earlier run
    script = Background(folder, [os.path.join(ROOT, ".ci/cluster"), BIN], env)
    commands = re.findall(r"^    (.*)", script.wait_for("Ctrl-C stops"), re.MULTILINE)
    expect(len(commands), 5)
    expect("conflicting environment variable" in script.output(), False)
    done = subprocess.run(["bash", "-ec", "\n".join(commands)], capture_output=True, text=True,
                          env={**os.environ, "ETCDCTL_COMMAND_TIMEOUT": f"{DEADLINE_S}s"},
                          check=False)
    expect((done.returncode, done.stdout[-15:]), (0, "greeting\nhello\n"), done.stderr)
    expect(os.path.exists(os.path.join(folder, "cluster.etcd/backup.db")), True)
    os.killpg(script.child.pid, signal.SIGINT)
    expect(script.child.wait(DEADLINE_S), 0)
    try:
        os.killpg(script.child.pid, 0)
    except ProcessLookupError:
        return
    os.killpg(script.child.pid, signal.SIGKILL)
    raise AssertionError("a member has outlived the script")


def register(tap):
    tap.case("tools: put, get and watch follow failovers", watch_follows_failovers)
    tap.case("tools: promote --wait, and members by name", members_by_name)
    tap.case("tools: promote --wait waits for a name", promote_waits_for_a_name)
    tap.case("tools: add --wait and remove --wait wait for health", changes_wait_for_health)
    tap.case("tools: run-cluster shows a failover and stops", run_cluster_shows_a_failover)
