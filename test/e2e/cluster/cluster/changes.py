"""What every member logs and reports about its cluster and its own release."""
import json
import re
import subprocess
import urllib.request

from cluster import READY, Cluster, upstream
from harness import BIN, expect, expect_in, until


def lines(member, message):
    return [line for line in map(json.loads, re.findall(r"^\{.*\}$", member.log(), re.M))
            if line["msg"] == message]


def all_log(members, message, fields):
    for member in members:
        until(lambda m=member: any(fields.items() <= line.items() for line in lines(m, message)),
              f"{member} logs {message} with {fields}")


def each_change_is_logged_everywhere(folder):
    cluster = Cluster(folder).start()
    members = list(cluster)
    all_log(members, "updated cluster version", {"to": "3.7.0"})
    leader = cluster.followers()[0]
    cluster.make_leader(leader)
    all_log(members, "elected leader", {"leader-id": leader.hex_id, "leader-name": leader.name})

    learner = cluster.add(learner=True)
    all_log(members, "added member", {"peer-urls": learner.peer_url, "is-learner": True})
    learner.start()
    all_log(members, "updated member", {"member-name": learner.name})
    leader.insist("member", "promote", learner.hex_id)
    all_log(members, "promoted member", {"member-id": learner.hex_id})
    leader.insist("member", "remove", learner.hex_id)
    all_log(members, "removed member", {"member-id": learner.hex_id})

    leader.insist("downgrade", "enable", "3.6")
    all_log(members, "enabled a downgrade", {"target-version": "3.6.0"})
    all_log(members, "updated cluster version", {"from": "3.7.0", "to": "3.6.0"})
    leader.insist("downgrade", "cancel")
    all_log(members, "a downgrade has ended or was canceled", {"target-version": "3.6.0"})

    alarm = {"alarm": "NOSPACE", "member-id": leader.hex_id}
    request = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": str(leader.id)}
    urllib.request.urlopen(f"http://{leader.endpoint}/v3/maintenance/alarm",
                           json.dumps(request).encode()).close()
    all_log(members, "alarm raised", alarm)
    restarted = cluster.others(leader, learner)[0]
    restarted.stop()
    all_log([restarted.start()], "an alarm is active", alarm)
    leader.insist("alarm", "disarm")
    all_log(members, "alarm cleared", alarm)

    survivors = cluster.others(leader, learner)
    leader.kill()
    survivors[0].kill()
    all_log(survivors[1:], "lost leader", {"leader-name": leader.name})


def own_build():
    text = subprocess.run([f"{BIN}/etcd-ctl", "--version"], capture_output=True, text=True,
                          check=True).stdout
    return re.search(r"etcd in C: (.*)\nGit SHA: (.*)", text).groups()


def reported(member):
    """Returns doctor's message about versions, and the release of each member as top has it."""
    done = subprocess.run([f"{BIN}/etcd-ctl", "doctor", "-w", "json", "--command-timeout=60s",
                           f"--endpoints={member.endpoint}"], capture_output=True, check=False)
    message, = [f["message"] for f in json.loads(done.stdout)["findings"]
                if f["check"] == "versions" and f["severity"] == "ok"]
    rows = map(json.loads, member.ctl("top", "-w", "jsonl", "--count=1").splitlines())
    return message, [(row.get("release"), row.get("commit")) for row in rows]


def the_release_is_reported(folder):
    member = Cluster(folder, size=1).start()[0]
    release, commit = own_build()
    all_log([member], "starting an etcd server",
            {"release": release, "git-sha": commit, "etcd-version": "3.7.5",
             "initial-advertise-peer-urls": member.peer_url,
             "advertise-client-urls": f"http://{member.endpoint}"})
    expect(member.metric(f'etcd_server_build_info{{commit="{commit}",release="{release}"}}'), 1)
    expect(reported(member),
           (f"all serve etcd 3.7.5; release {release} ({commit})", [(release, commit)]))
    expect_in(f"  {release} ({commit})", member.ctl("top", "--count=1"))


def another_release_is_unknown(folder):
    cluster = Cluster(folder, size=2, programs=[None, upstream()]).start()
    release, commit = own_build()
    expect(reported(cluster[0]),
           (f"all serve etcd 3.7.5; releases: m1 {release} ({commit}), m2 unknown",
            [(release, commit), (None, None)]))


def a_new_cluster_serves_with_its_version(folder):
    """The wait for the version ends after an election timeout, so that is a long one."""
    (member,) = Cluster(folder, "--election-timeout=50000", size=1).start()
    expect_in("updated cluster version", member.log().partition(READY)[0])
    expect(json.loads(member.http("/version")[2])["etcdcluster"], "3.7.0")


def register(tap):
    tap.case("changes: a new cluster serves with its version",
             a_new_cluster_serves_with_its_version)
    tap.case("changes: each is logged by every member", each_change_is_logged_everywhere)
    tap.case("changes: the release is logged and reported", the_release_is_reported)
    tap.long_case("changes: upstream's release is shown as unknown", another_release_is_unknown)
