"""A release changes its size and is restored, beside a writer, readers and a lock holder."""
import json
import shlex
from collections.abc import Callable

from applications import GROW, RESIZE, back_up, last_releases_chart
from harness import ROOT, Tap, expect, expect_in
from manual import Page
from members import Members, one_node
from rig import OURS, Rig, follow
from sites import A
from tools import ArgoCD, Flux, Helm, given

CHART = f"{ROOT}/doc/packaging/chart"
# It reads the member's own copy, which needs no quorum. The pause only limits the load.
READER = """while [ -e reading ]; do
    value=$({ctl} get mark --consistency s --print-value-only --command-timeout 3s) &&
        echo "${{value:-empty}}" >>reads
    sleep 1
done"""
# The lines with which the new pod and the leader log the steps of a growth.
STEPS = ("auto-rejoin: waiting", "adding a new member as a learner", "joining the cluster",
         "clients are served after the promotion", "promoting a learner")
KILLER = """until grep -sh "$2" /var/log/pods/{namespace}_etcd-[0-9]_*/etcd/*.log |
    awk -v since=$1 '$1 > since {{found = 1}} END {{exit !found}}'; do sleep 0.1; done
until kill -KILL $(pgrep -f "^etcd --name=$({victim}) .*[.]{namespace}[.]svc"); do sleep 0.1; done
echo "$2" >>killed"""


class Release(Members):
    """It has a namespace of its own. Its clients get the endpoints of `count` members."""

    def __init__(self, rig: Rig, tool: type[Helm], namespace: str) -> None:
        super().__init__(rig, Page("kubernetes"), count=1)
        self.namespace = namespace
        self.tool, self.file, self.lock = tool(self), "", ""
        self.revisions = [(CHART, {
            "fullnameOverride": "etcd", "image": {"repository": OURS}, "members": 1,
            "resources": {"requests": {"cpu": "10m", "memory": "100Mi"}},
            "backup": {"enabled": True}, "monitoring": {"dashboard": True}})]
        rig.run(f"""kubectl create namespace {namespace}; mkdir {namespace}
            cp .kube/config {namespace}/kubeconfig
            kubectl --kubeconfig {namespace}/kubeconfig config set-context --current \\
                --namespace {namespace}""", A)

    def at_home(self, script: str) -> str:
        return f"cd ~/{self.namespace}; export KUBECONFIG=$PWD/kubeconfig\n{script}"

    def blocks(self, *blocks: str) -> tuple[str, ...]:
        return self.at_home(""), *super().blocks(*blocks)

    def change(self, chart: str = CHART, **changes: object) -> None:
        self.revisions.append((chart, self.revisions[-1][1] | changes))
        self.tool.deploy(*self.revisions[-1])

    def roll_back(self) -> None:
        self.revisions.append(self.revisions[-2])
        self.tool.roll_back(*self.revisions[-1])

    def resize(self, count: int) -> None:
        self.give_endpoints(count)
        self.change(members=count, **({} if self.tool.SEES_CLUSTER else {"firstMembers": 1}))

    def settle(self) -> None:
        self.tool.await_success()
        self.await_a_write()
        self.check()
        self.expect_reads("here")

    def start_clients(self) -> None:
        self.eventually("kubectl get secret etcd-tls")
        self.take_certificate("etcd-client", "client")
        self.eventually(f"{self.ctl()} put mark here")
        self.write()
        self.start_readers()

    def start_readers(self) -> None:
        loops = "".join(f"({READER.format(ctl=self.ctl(f'etcd-{n}'))}) &\n" for n in range(5))
        self.background("reading", f"{loops}wait")

    def expect_reads(self, *values: str) -> None:
        """A reader gets an answer again, and none has got another one since the last call."""
        count = self.run("touch reads; wc -l <reads").strip()
        self.eventually(f"[ $(wc -l <reads) -gt {count} ]")
        seen = set(self.run("mv reads read; cat read").split())
        expect(seen - set(values), set(), "what the readers have got")

    def expect_lock(self) -> None:
        self.run("kill -0 $(cat holder)")
        expect(self.eventually(f"{self.ctl()} get held/ --prefix --keys-only"), self.lock)

    def kill_at_each_step(self, victim: str, start: Callable[[], object]) -> None:
        """`victim` is a command that prints a pattern of pods' names."""
        script = shlex.quote(KILLER.format(namespace=self.namespace, victim=victim))
        self.run(f""": >killed; for step in {shlex.join(STEPS)}; do
            setsid bash -c {script} - $(date -u +%FT%T.%N) "$step" </dev/null >>kill.log 2>&1 &
        done""")
        start()
        self.eventually(f"[ $(wc -l <killed) = {len(STEPS)} ]")
        self.check()
        self.tool.forgive()

    def save(self) -> None:
        """Takes a backup, and then makes the cluster differ from it."""
        self.saved = self.pause()
        self.file = back_up(self)
        self.eventually(f"{self.ctl()} put mark late")

    def restore(self, number: int) -> None:
        """Restores the backup, and sets the number back."""
        self.change(restore={"number": number, "file": self.file})
        self.eventually(f"kubectl logs etcd-0 | grep 'restore: installed.*{number}'")
        self.run("cat >acknowledged <<END\n" + "\n".join(self.saved) + "\nEND")
        expect(self.check(), self.saved, "the restored keys")
        self.tool.await_success()
        self.expect_reads("here", "late")
        self.change(restore={"number": 0})
        self.write()
        self.settle()


def install_one(r: Release) -> None:
    r.change()
    r.start_clients()
    r.settle()
    dashboard = r.run("kubectl get configmap etcd-dashboard -o jsonpath='{.data.*}'")
    expect_in("panels", json.loads(dashboard))


def take_a_lock(r: Release) -> None:
    r.run(f"setsid {r.ctl('etcd-0', 'etcd-1', 'etcd-2')} lock held --ttl 120 -- "
          "sh -c 'echo $PPID >holder; exec sleep infinity' </dev/null >lock.log 2>&1 &")
    r.eventually("test -s holder")
    r.lock = r.eventually(f"{r.ctl()} get held/ --prefix --keys-only")


def grow(r: Release, count: int) -> None:
    voters = r.voters()
    r.resize(count)
    r.settle()
    expect(voters.items() - r.voters().items(), set(), "members that have lost their ID")
    r.expect_lock()


def grow_to_three(r: Release) -> None:
    grow(r, 3)


def grow_to_five(r: Release) -> None:
    failures = r.failures()
    grow(r, 5)
    expect(r.failures(), failures, "calls that have failed")


def shrink_to_three(r: Release) -> None:
    """The claims stay for the next step."""
    failures = r.failures()
    r.give_endpoints(3)
    r.await_a_write()
    r.run(r.page.block(RESIZE, 1).split(" &&\nhelm")[0])
    r.resize(3)
    r.settle()
    r.expect_lock()
    expect(r.failures(), failures, "calls that have failed")


def roll_back_to_five(r: Release) -> None:
    """The removed members stay out until their claims go. Then each step kills a new pod."""
    r.roll_back()
    for pod in ("etcd-3", "etcd-4"):
        r.eventually(f"kubectl get pod {pod} -o json | "
                     "jq -e '.status.containerStatuses[0].restartCount > 1'")
    expect(sorted(r.voters()), r.pods)
    r.give_endpoints(5)
    r.kill_at_each_step("echo 'etcd-[34]'", lambda: r.lose_volumes("etcd-3", "etcd-4"))
    r.settle()
    r.expect_lock()
    r.run("kill $(cat holder)")


def restore_without_two_members(r: Release) -> None:
    """They are not removed, so their volumes have a cluster that has every write."""
    r.save()
    r.resize(3)
    r.tool.await_success()
    r.eventually("kubectl rollout status statefulset etcd --timeout 1m")
    expect(len(r.voters()), 5)
    r.restore(1)


def raise_the_number_again(r: Release) -> None:
    """The old volumes must not serve. Each step kills the leader."""
    metrics = r.url("etcd-$n", 2381).replace("https", "http") + "/metrics"
    leader = (f"for n in 0 1 2 3 4; do curl -sm 2 {metrics} | grep -qx 'etcd_server_is_leader 1' "
              "&& echo etcd-$n && break; done")
    r.kill_at_each_step(leader, lambda: r.resize(5))
    r.settle()
    for pod in ("etcd-3", "etcd-4"):
        expect_in("late", r.run(f"kubectl exec {pod} -- etcd-utl get "
                                "/var/lib/etcd/default.replaced.1 mark"))


def lose_all_volumes(r: Release) -> None:
    r.save()
    r.lose_all_volumes()
    r.restore(2)


def upgrade_the_last_release(r: Release) -> None:
    r.change(last_releases_chart(r.rig))
    r.start_clients()
    r.settle()
    voters, processes = r.voters(), r.processes()
    r.change()
    r.settle()
    expect((r.voters(), r.processes() == processes), (voters, False))


def free_the_old_data(r: Release) -> None:
    r.save()
    r.restore(1)
    expect(r.run("kubectl exec etcd-0 -- etcd pod delete-old-data"),
           "Deleted /var/lib/etcd/default.replaced.1\n")
    r.delete_pods("etcd-0")
    r.settle()


def consent_once(r: Release) -> None:
    r.pause()
    r.lose_all_volumes()
    r.end("reading")
    expect_in(r.run("touch reads; sort -u reads"), "here\n", "what the readers have got")
    r.change(restore={"number": 2, "empty": True})
    r.run("rm acknowledged")
    r.start_clients()
    r.settle()
    r.save()
    r.lose_all_volumes()
    r.restore(3)


def grow_while_the_only_voter_dies(r: Release) -> None:
    r.kill_at_each_step("echo etcd-0", lambda: r.resize(3))
    r.settle()


def roll_back_to_one(r: Release) -> None:
    """One of three voters has no quorum, until the number is raised again."""
    voters = r.voters()
    r.roll_back()
    r.eventually("kubectl wait pod etcd-1 etcd-2 --for delete")
    r.eventually("kubectl wait statefulset etcd --for 'jsonpath={.status.availableReplicas}=0'")
    r.roll_back()
    r.settle()
    expect(r.voters(), voters)


def grow_the_volumes(r: Release) -> None:
    uids = "kubectl get pvc,pod -l app.kubernetes.io/component=member -o jsonpath={..metadata.uid}"
    before = r.run(uids)
    r.follow(r.page.block(GROW))
    r.change(persistence={"size": "16Gi"})
    r.settle()
    expect(r.run(uids), before, "the claims and the pods")


def roll_back_a_late_failure(r: Release) -> None:
    """The upgrade succeeds, and later no pod of it can start, as with too little memory."""
    r.run("kubectl create configmap needed")
    r.change(extraVolumes=[{"name": "needed", "configMap": {"name": "needed"}}],
             extraVolumeMounts=[{"name": "needed", "mountPath": "/needed"}])
    r.settle()
    r.run("kubectl delete configmap needed")
    r.delete_pods(*r.pods)
    r.eventually(f"kubectl get pod {' '.join(r.pods)}")
    r.roll_back()
    r.settle()


def keep_a_secrets_annotation(r: Release) -> None:
    """Another Service needs another certificate."""
    r.run("kubectl annotate secret etcd-tls copied-to=apps")
    r.change(service={"enabled": True})
    r.eventually("kubectl get secret etcd-tls -o jsonpath='{.data.etcd\\.crt}' | base64 -d | "
                 "openssl x509 -noout -ext subjectAltName | grep etcd-client")
    expect_in("copied-to", r.run("kubectl get secret etcd-tls -o jsonpath={.metadata.annotations}"))


SIZES = (install_one, take_a_lock, grow_to_three, grow_to_five, shrink_to_three, roll_back_to_five,
         restore_without_two_members, raise_the_number_again, lose_all_volumes)
MISHAPS = (upgrade_the_last_release, free_the_old_data, consent_once,
           grow_while_the_only_voter_dies, roll_back_to_one, grow_the_volumes,
           roll_back_a_late_failure, keep_a_secrets_annotation)


def tell(folder: str, tool: type[Helm], story: tuple) -> None:
    for name in tool.NEEDS:
        given(name)
    rig = one_node(folder)
    tool.start(rig)
    follow(Release(rig, tool, "story"), *story)


def add(tap: Tap) -> None:
    for name, tool in (("Helm", Helm), ("Flux", Flux), ("Argo CD", ArgoCD)):
        tap.long_case(f"{name}: a cluster grows, shrinks and is restored", tell, tool, SIZES)
        tap.long_case(f"{name}: the last release upgrades, and survives mishaps", tell, tool,
                      MISHAPS)
