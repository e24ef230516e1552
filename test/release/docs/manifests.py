"""Runs the command lines of the Compose file, each member on a host of its own under the name that
Compose would give it. There is no container engine."""
import json
import os
import shlex
import subprocess
from pathlib import Path

import yaml
from cluster import QUICK_ELECTIONS, Cluster
from harness import BIN, ROOT, expect, expect_in, until
from manual import Page
from pki import Authority
from ports import free_port
from sites import A, B, C, Site

HOSTS = {"etcd-0": A, "etcd-1": B, "etcd-2": C}


def documents(name):
    return list(yaml.safe_load_all(Path(ROOT, "doc/packaging", name).read_text()))


def plain(kind: str) -> dict:
    (found,) = (each for each in documents("statefulset.yaml") if each["kind"] == kind)
    return found


def command_line(env, command):
    """The image has the server under upstream's name too."""
    expect(command[0], "etcd", "no start script")
    return shlex.join(["env", *(f"{name}={value}" for name, value in env.items()), "etcd-server",
                       *command[1:]])


class Deployment:
    """`commands` and `probes` have a command line for each member; `ctl` reaches the first."""

    def __init__(self, site, commands, probes, ctl):
        self.site, self.commands, self.probes, self.ctl = site, commands, probes, ctl

    def publish(self, *names):
        """Only members that were started have a name."""
        for host in HOSTS.values():
            Path(self.site.folder, host, "etc/hosts").write_text(
                "".join(f"{HOSTS[name]} {name}\n" for name in names))

    def start(self, name):
        script = shlex.quote(f"echo $$ >pid; exec {self.commands[name]}")
        self.site.run(f"setsid sh -c {script} </dev/null >/var/lib/unit.log 2>&1 &", HOSTS[name])

    def wipe(self, name):
        self.site.run("kill -9 $(cat pid)", HOSTS[name])
        until(lambda: not self.site.run("ss -Hltn", HOSTS[name]), f"{name} has closed its ports")
        self.site.run("rm -r /var/lib/etcd/*", HOSTS[name])

    def passes(self, name, probe):
        return self.site.attempt(probe, HOSTS[name]).returncode == 0

    def wait_until_ready(self, *names):
        for name in names:
            for probe in self.probes:
                try:
                    until(lambda n=name, p=probe: self.passes(n, p), f"{probe} at {name}",
                          pause_s=0.2)
                except AssertionError as error:
                    raise AssertionError(f"{error}\n{self.site.log(HOSTS[name])[-3000:]}") from None

    def expect_waiting(self, name, reason):
        until(lambda: f'"reason":"{reason}"' in self.site.log(HOSTS[name]), f"{name}: {reason}")
        expect(self.passes(name, self.probes[-1]), False, f"{name} is ready")

    def voters(self):
        members = json.loads(self.site.run(f"{self.ctl} member list -w json", A))["members"]
        return {m["name"]: m["ID"] for m in members if not m.get("isLearner")}

    def live(self):
        """Starts with a late member, loses one volume, and then two."""
        self.publish("etcd-0", "etcd-1")
        for name in ("etcd-0", "etcd-1"):
            self.start(name)
            self.expect_waiting(name, "silent")
        self.publish(*HOSTS)
        self.start("etcd-2")
        self.wait_until_ready(*HOSTS)
        self.site.run(f"{self.ctl} put key value", A)
        before = self.voters()

        self.wipe("etcd-0")
        self.start("etcd-0")
        self.wait_until_ready("etcd-0")
        expect(self.site.run(f"{self.ctl} get key --consistency=s", A), "key\nvalue\n")
        after = self.voters()
        expect({name: after[name] == before[name] for name in after},
               {"etcd-0": False, "etcd-1": True, "etcd-2": True}, "IDs that are kept")

        for name in ("etcd-1", "etcd-2"):
            self.wipe(name)
        for name in ("etcd-1", "etcd-2"):
            self.start(name)
            self.expect_waiting(name, "no_leader")


def the_objects_allow_a_bootstrap(_folder):
    service, budget, members = (plain(kind)["spec"]
                                for kind in ("Service", "PodDisruptionBudget", "StatefulSet"))
    expect((members["podManagementPolicy"], service["publishNotReadyAddresses"]),
           ("Parallel", True), "no member is ready before all have answered")
    expect((members["replicas"], budget["maxUnavailable"]), (len(HOSTS), 1))
    labels = members["template"]["metadata"]["labels"]
    expect([service["selector"], budget["selector"]["matchLabels"]], [labels] * 2)
    (compose,) = documents("compose.yaml")
    expect([each["restart"] for each in compose["services"].values()], ["unless-stopped"] * 3)


def a_cluster_with_a_leader_is_not_forced(folder):
    """The stand-in for kubectl runs etcd-ctl, fetches the metrics, reports the number of ready
    pods, and exits with 42 at any other request."""
    block = Page("kubernetes").block("Two volumes are lost")

    def goes_on(member, ready=0, flags="", url=None):
        kubectl = f"""kubectl() {{ case "$*" in
            exec*) shift 6; {BIN}/etcd-ctl --endpoints {url or member.endpoint} {flags} "$@" ;;
            "get --raw"*) curl -s http://{member.endpoint}/metrics ;;
            "get statefulset"*) jq -n '.status.availableReplicas = {ready}' ;;
            *) exit 42 ;;
        esac; }}\n"""
        script = kubectl + block.replace("timeout 10s", "timeout 1s")
        return subprocess.run(["bash", "-c", script], capture_output=True,
                              check=False).returncode == 42

    cluster = Cluster(folder, *QUICK_ELECTIONS, "--strict-reconfig-check=false",
                      "--quota-backend-bytes=65536", size=1).start()
    voter, learner = cluster[0], cluster.add(learner=True).start()
    expect((goes_on(voter), goes_on(learner)), (False, False), "with a leader")
    voter.ctl("put", "k", "v" * 70000, check=False)
    expect_in("NOSPACE", until(lambda: voter.ctl("alarm", "list"), "the alarm"))
    expect(goes_on(voter), False, "with an alarm")
    cluster.add()
    until(lambda: voter.metric("etcd_server_has_leader") == 0, "the loss of the quorum")
    expect(goes_on(voter), True, "without a leader")
    expect(goes_on(voter, ready=2), False, "while other pods are ready")
    voter.kill()
    expect(goes_on(voter), False, "while the survivor is down")

    ca = Authority(folder, "ca")
    own, url = ca.issue("root", names=["127.0.0.1"]), f"https://127.0.0.1:{free_port()}"
    os.mkdir(f"{folder}/auth")
    cluster = Cluster(f"{folder}/auth", *QUICK_ELECTIONS, "--strict-reconfig-check=false",
                      f"--cert-file={own.cert}", f"--key-file={own.key}", "--client-cert-auth",
                      f"--trusted-ca-file={ca.cert}", size=1)
    voter = cluster[0]
    voter.flags += (f"--listen-client-urls=http://{voter.endpoint},{url}",)
    cluster.start()
    for words in ("user add root:pw", "auth enable",
                  f"--user root:pw member add lost --peer-urls http://127.0.0.1:{free_port()}"):
        voter.ctl(*words.split())
    until(lambda: voter.metric("etcd_server_has_leader") == 0, "the loss of the quorum")
    for identity, expected in ((own, True), (ca.issue("etcd"), False)):
        flags = f"--cacert {ca.cert} --cert {identity.cert} --key {identity.key}"
        expect(goes_on(voter, flags=flags, url=url), expected, identity.cert)


def kubeadms_functions_find_the_loopback_address(folder: str) -> None:
    (block, *_) = (piece[3] for pieces in Page("kubeadm").blocks.values() for piece in pieces
                   if "cat >/etc/kubernetes/etcd.env" in piece[3])
    os.mkdir(f"{folder}/manifests")
    for host in ("127.0.0.1", "[::1]"):
        Path(folder, "manifests/etcd.yaml").write_text(
            f"    - --listen-client-urls=https://{host}:2379,https://node:2379\n")
        script = f'{block}. /etc/kubernetes/etcd.env; echo "$ETCDCTL_ENDPOINTS"'
        seen = subprocess.check_output(["bash", "-c", script.replace("/etc/kubernetes", folder)])
        expect(seen.decode(), f"https://{host}:2379\n")


def the_compose_file(folder):
    services = documents("compose.yaml")[0]["services"]
    kind, *check = services["etcd-0"]["healthcheck"]["test"]
    expect(kind, "CMD", "the image has no shell")
    commands = {name: command_line(each["environment"], each["command"])
                for name, each in services.items()}
    Deployment(Site(folder), commands, [shlex.join(check)], "etcd-ctl").live()


def add(tap):
    tap.case("manifests: the objects allow a bootstrap", the_objects_allow_a_bootstrap)
    tap.case("manifests: a cluster with a leader is not forced",
             a_cluster_with_a_leader_is_not_forced)
    tap.case("manifests: kubeadm's functions find the loopback address",
             kubeadms_functions_find_the_loopback_address)
    tap.long_case("manifests: the Compose file bootstraps, rejoins and refuses", the_compose_file)
