"""Follows doc/kubeadm.md on three nodes, and on a single one with other directories."""
import json
import re

from harness import expect, expect_in, until
from manual import Page
from rig import (
    OURS,
    PATIENCE_S,
    PLAIN_TAG,
    Rig,
    expect_shown,
    follow,
    kubeadms_images,
    release_tag,
)
from sites import A, B, C

ENV = ". /etc/kubernetes/etcd.env\n"
EXISTING = "initial-cluster-state=existing"
MOVE, BACK, UPGRADE = "Moving a control plane", "Moving it back", "Upgrading"
LOST, QUORUM, RESTORE = "A member is lost", "The quorum is lost", "Restoring a control plane"
MEMBER = r"$(ss -Hltnp 'sport = 2380' | grep -oP 'pid=\K\d+' | head -n 1)"
# Linux truncates the names of processes.
CACHES = "pgrep --ns $$ --nslist net -x 'kubelet|kube-controller|kube-scheduler|kube-apiserver'"
# `kubeadm upgrade` gives a Job only 15 seconds, but runs none if no node is schedulable.
CORDON = "kubectl cordon --selector kubernetes.io/os"
OTHER_DIRECTORIES = """apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
etcd:
  local:
    dataDir: /var/lib/other/data
    extraArgs: [{name: wal-dir, value: /var/lib/other/data/wal}]
"""


class ControlPlane:
    """`objects` has the names of the ConfigMaps that the cluster must have, and `saved` those of
    the backup."""

    def __init__(self, rig, page):
        self.rig, self.page, self.objects = rig, page, {"kube-root-ca.crt"}
        self.saved = None
        for host in rig.hosts:
            self.follow(host, "Preparing the nodes")

    def run(self, script, host=A):
        return self.rig.run(ENV + script, host)

    def block(self, heading, number=0, tag=None):
        return self.page.block(heading, number).replace(release_tag(), tag or release_tag())

    def follow(self, host, *block, **changes):
        seen = self.rig.paste(host, self.block(*block, **changes))
        expect_shown(self.block(*block), seen)
        return seen

    def follow_with_api(self, *block, **changes):
        self.rig.await_api()
        self.follow(*block, **changes)

    def store(self, name):
        """Creates an object, and checks that every member has it and the earlier ones."""
        self.rig.await_api()
        self.rig.eventually("kubectl get configmap kube-root-ca.crt\n"
                            f"kubectl create configmap {name} --dry-run=client -o json | "
                            "kubectl apply -f -")
        self.objects.add(name)
        expect({each["metadata"]["name"] for each in self.rig.get("configmap")["items"]},
               self.objects)
        expect(len(self.voters(A)), len(self.rig.hosts), "voters")
        for host in self.rig.hosts:
            keys = self.run("etcd-ctl get /registry/configmaps/default/ --prefix --keys-only "
                            "--command-timeout 1m", host)
            expect({key.split("/")[-1] for key in keys.split()}, self.objects, host)

    def voters(self, host):
        listed = json.loads(self.run("etcd-ctl member list -w json --command-timeout 1m", host))
        return {m["name"]: m["ID"] for m in listed["members"] if not m.get("isLearner")}

    def expect_running(self, image):
        for host in self.rig.hosts:
            expect(self.run("image", host), f"{image}\n", host)
            process = self.run(f"cat /proc/{MEMBER}/{{cmdline,environ}}", host)
            for setting in (EXISTING, "ETCD_QUOTA_RESERVE=10", "ETCD_QUOTA_COMPACTION=70"):
                expect(process.count(setting), 1, f"{setting} on {host}")
            expect("force-new-cluster" in process, False, host)
            metrics = self.run("curl -sS http://127.0.0.1:2381/metrics", host)
            expect("etcd_server_memory_limit_bytes" in metrics, image.startswith(OURS), "ours")

    def expect_configured(self, image, *settings):
        """Checks the manifest that kubeadm would write."""
        manifest = self.run("""kubectl -n kube-system get configmap kubeadm-config \\
                -o jsonpath='{.data.ClusterConfiguration}' >~/seen.yaml
            kubeadm init phase etcd local --config ~/seen.yaml --dry-run""")
        for text in (f"image: {image}\n", EXISTING, "ETCD_QUOTA_COMPACTION", *settings):
            expect_in(text, manifest)

    def expect_no_change(self, host, block):
        """The block must fail, and leave the member running."""
        state = f"manifest; echo {MEMBER}"
        before = self.run(state, host)
        done = self.rig.try_blocks(host, block)
        expect((done.returncode, self.run(state, host)), (1, before), block)
        return done.stdout

    def lose_volume(self, host):
        """As at a boot without the volume, the member starts in an empty directory, and exits."""
        self.run(f"""member={MEMBER}; kill -STOP $member
                 mv $(flag data-dir)/* $(mktemp -d); kill -KILL $member""", host)
        self.rig.eventually("grep -E 'cannot fetch cluster info|has already been bootstrapped' "
                            "$(ls -t /var/log/pods/*_etcd-node*/etcd/* | head -n 1)", host)
        expect(self.rig.attempt("curl -f http://127.0.0.1:2381/readyz", host).returncode, 7)

    def set_aside(self, host):
        """As the page says, this is repeated until the kubelet has ended the member."""
        block = self.block(LOST, 1)
        expect_shown(block, self.rig.eventually(block, host))

    def replace(self, host):
        before = self.voters(C)
        self.follow(host, LOST)
        self.set_aside(host)
        self.follow(host, LOST, 2)
        after = self.voters(C)
        expect([name for name in before if after[name] != before[name]], [f"node{host[-1]}"])


def bootstrap(plane):
    heading = "A new cluster"
    plane.page.expect_output(heading, plane.follow(A, heading))
    plane.rig.init()
    plane.follow(A, heading, 1)
    for host in (B, C):
        plane.rig.join(host)
    plane.store("bootstrapped")
    plane.expect_running(f"{OURS}:{release_tag()}")


def upgrade(plane):
    plane.run(CORDON)
    later = f"{release_tag()}.1"
    for host in plane.rig.hosts:
        before = plane.run("cat pki/etcd/server.crt", host)
        plane.follow_with_api(host, UPGRADE, int(host != A), tag=later)
        expect(plane.run("cat pki/etcd/server.crt", host) == before, False, "the old certificate")
    plane.store("upgraded")
    plane.expect_running(f"{OURS}:{later}")


def lose_the_second_member(plane):
    expect(plane.run("flag initial-cluster", B), f"node2=https://{B}:2380\n", "after an upgrade")
    plane.lose_volume(B)
    plane.expect_no_change(A, plane.block(MOVE))
    plane.expect_no_change(A, plane.block(QUORUM, 2))
    plane.replace(B)
    plane.store("replaced")
    expect_in("is running", plane.expect_no_change(B, plane.block(LOST, 1)))
    plane.expect_no_change(B, plane.block(LOST, 2))


def monitor(plane):
    for host in plane.rig.hosts:
        scrape = f"curl -sS http://{host}:2381/metrics"
        expect(plane.rig.attempt(scrape).returncode, 7, "a refused connection")
        plane.follow_with_api(host, "Monitoring")
        expect_in("\netcd_server_has_leader 1\n", plane.rig.run(scrape))
    plane.store("monitored")
    plane.expect_configured(plane.run("image").strip(), "metrics-urls=http://0.0.0.0:2381")


def back_up(plane):
    for host in plane.rig.hosts:
        plane.follow(host, "Scheduled backups")
    plane.saved = set(plane.objects)


def restore(plane):
    """The backup's kubeadm-config names another image than the nodes have."""
    nodes = " ".join(f"node{host[-1]}={host}" for host in plane.rig.hosts)
    first, *others = (plane.block(RESTORE, number) for number in range(4))
    first = first.replace(f"node1={A} node2={B} node3={C}", nodes)
    expect_in("set it to the backup", plane.rig.try_blocks(A, first).stdout)
    image, caches = plane.run("image").strip(), set(plane.run(CACHES).split())
    expect(len(caches), 4, "processes that cache")
    plane.rig.paste(A, "backup=/var/backups/etcd", first, *others)
    expect(set(plane.run(CACHES).split()) & caches, set(), "processes that were not restarted")
    plane.objects = set(plane.saved)
    plane.store("restored")
    plane.expect_running(image)
    plane.expect_configured(image)
    plane.run("systemctl start etcd-backup")


def lose_the_first_member(plane):
    expect(plane.run("flag initial-cluster"), f"node1=https://{A}:2380\n")
    plane.lose_volume(A)
    plane.replace(A)
    plane.store("first-replaced")


def bootstrap_a_second_cluster(plane):
    """The alert EtcdTwoClusters fires, whether a peer's call or a write reaches it first."""
    def alert_holds():
        metrics = plane.rig.run(f"curl -sS http://{A}:2381/metrics")
        return any(re.search(rf'known_peers.*Remote="{peer}"}} 1', metrics)
                   for peer in re.findall(r'cluster_id_mismatch{To="(\w+)"} 1', metrics))

    expect(alert_holds(), False)
    plane.run(f"""prepare $(image) initial-cluster=node2=https://{B}:2380
              sed -i /initial-cluster-state/d etcd-next.yaml; stop""", B)
    plane.set_aside(B)
    plane.run("start", B)
    until(alert_holds, "the alert", PATIENCE_S, pause_s=1)
    plane.replace(B)
    plane.store("reunited")
    expect(alert_holds(), False)


def lose_the_quorum(plane):
    for host in (B, C):
        plane.lose_volume(host)
    for host in plane.rig.hosts:
        plane.follow(host, QUORUM)
    expect(len(plane.follow(A, QUORUM, 1).splitlines()), 2, "the last term and index")
    plane.follow(A, QUORUM, 2)
    for host in (B, C):
        plane.set_aside(host)
        plane.rig.paste(host, plane.block(LOST, 2).replace(C, A))
    plane.store("survived")
    plane.expect_running(plane.run("image").strip())


def move_back(plane):
    status = "etcd-ctl endpoint status --cluster -w json | jq -e"
    plane.rig.eventually(f"{ENV}{status} 'all(.Status.storageVersion == \"3.7.0\")'")
    plane.run("etcd-ctl downgrade enable 3.6 --command-timeout 1m")
    plane.rig.eventually(f"{ENV}{status} 'all(.Status.storageVersion == \"3.6.0\")'")
    for host in plane.rig.hosts:
        plane.follow_with_api(host, BACK)
    plane.follow_with_api(A, BACK, 1)
    plane.store("upstream")
    image = f"registry.k8s.io/{kubeadms_images()['etcd']}"
    plane.expect_running(image)
    plane.expect_configured(image)


def move(plane, tag=None):
    for host in plane.rig.hosts:
        plane.follow_with_api(host, MOVE, tag=tag)
    plane.follow_with_api(A, MOVE, 1)
    plane.store(f"moved-to-{tag or 'release'}")
    plane.expect_running(f"{OURS}:{tag or release_tag()}")
    plane.expect_configured(f"{OURS}:{tag or release_tag()}")


def leave_the_plain_tag(plane):
    move(plane, PLAIN_TAG)
    back_up(plane)
    missing = plane.block(BACK).replace("etcd:", "missing:")
    expect_in("timed out", plane.expect_no_change(A, missing))
    plane.run(CORDON)
    expect_in("Skipping etcd upgrade", plane.expect_no_change(A, plane.block(UPGRADE)))
    move(plane)


def three_nodes(folder):
    with Page("kubeadm") as page:
        follow(ControlPlane(Rig(folder, (A, B, C)), page), bootstrap, back_up, upgrade,
               lose_the_second_member, monitor, restore, lose_the_first_member,
               bootstrap_a_second_cluster, lose_the_quorum, move_back, move)


def bootstrap_with_upstream(plane):
    plane.rig.run(f"cat >kubeadm.yaml <<EOF\n{OTHER_DIRECTORIES}EOF", A)
    plane.rig.init()
    plane.store("bootstrapped")


def keep_other_arguments(plane):
    """An administrator may have added flags without `=` to the manifest."""
    added = r"    - --debug\n    - --log-level\n    - warn"
    expect_in(added.replace(r"\n", "\n"), plane.run(
        f"manifest() {{ sed 's/^    - etcd$/&\\n{added}/' manifests/etcd.yaml; }}\n"
        "prepare $(image); cat etcd-next.yaml"))


def one_node(folder):
    follow(ControlPlane(Rig(folder, (A,)), Page("kubeadm")), bootstrap_with_upstream,
           keep_other_arguments, leave_the_plain_tag, restore, move_back)


def add(tap):
    tap.long_case("kubeadm: every block of kubeadm.md works on three nodes", three_nodes)
    tap.long_case("kubeadm: one node with other directories leaves upstream and the plain tag",
                  one_node)
