"""Follows doc/kubernetes.md: the same recipes with statefulset.yaml and with the Helm chart."""
import re
import tempfile

from builds import call, variable
from harness import ROOT, expect, expect_in, until
from manual import Page
from members import ISSUE, Members, one_node
from rig import OURS, PLAIN_TAG, Rig, expect_shown, follow, release_tag
from sites import A

PLAIN, CHART, RENEW = "A StatefulSet", "The Helm chart", "Renewing the certificates"
TWO, NOW, FETCH = "Two volumes are lost", "Taking a backup now", "Fetching a backup"
ALL_LOST, RESIZE = "All volumes are lost", "Changing the number of members"
UPGRADE, BY_VALUES, GROW = "Upgrading and uninstalling", "Restoring a backup", "Growing the volumes"
PASSWORDS = "Passwords, and clients without certificates"
HELM_UPGRADE = "helm upgrade etcd doc/packaging/chart --reuse-values"
SMALL = "--set resources.requests.cpu=10m,resources.requests.memory=100Mi"


def expect_rolled(members, script, tag):
    """Each member runs the image and keeps its ID, while the writer runs. All restart, unless the
    pods' template is the same, as it can be in two releases of the chart."""
    def template():
        return members.rig.get("statefulset", "etcd")["spec"]["template"]

    before, processes, voters = template(), set(members.processes().values()), members.voters()
    seen = members.rig.paste(A, script)
    members.check()
    expect(processes.intersection(members.processes().values()),
           processes if template() == before else set(), "not restarted")
    expect(members.voters(), voters)
    for pod in members.pods:
        expect(members.rig.get("pod", pod)["spec"]["containers"][0]["image"], f"{OURS}:{tag}")
    members.await_a_write()
    return seen


def expect_refusal(members, script, text):
    done = members.rig.attempt(script, A)
    expect(done.returncode, 1, script)
    expect_in(text, done.stderr)


def metrics(members):
    return members.run(f"curl {members.url('etcd-0', 2381).replace('https', 'http')}/metrics")


def served_certificates(members):
    return {members.eventually(f"openssl s_client -connect {members.url(pod)[8:]} -cert own.crt "
                               "-key own.key </dev/null | openssl x509") for pod in members.pods}


def apply_the_last_release(members):
    """The registry has its image under the plain tag."""
    for name in ("statefulset.yaml", "cronjob.yaml"):
        text = call("git", "show", f"{variable('RELEASE_COMMIT')}:doc/packaging/{name}")
        members.rig.write(A, name, re.sub(rf"{OURS}:\S+", f"{OURS}:{PLAIN_TAG}", text))
    members.rig.paste(A, ISSUE, members.page.block(PLAIN))
    members.rig.paste(A, ISSUE, members.page.block(PLAIN, 1))
    members.run("cp ~/ca.crt .; cp ~/app.crt own.crt; cp ~/app.key own.key")
    members.write()


def apply_this_release(members):
    expect_rolled(members, f"cd {ROOT}/doc/packaging; kubectl apply -f statefulset.yaml "
                  "-f cronjob.yaml", release_tag())


def guard_the_ports(members):
    for port, code in ((2379, 0), (2380, 56)):
        curl = f"curl --cacert ca.crt --cert own.crt --key own.key {members.url('etcd-0', port)}"
        seen = members.rig.attempt(members.at_home(f"{curl}/version"), A).returncode
        expect(seen in (35, 52, 55, 56) if code else seen == 0, True, f"exit {seen} at {port}")
    limit = metrics(members).split("\netcd_server_memory_limit_bytes ")[1].split()[0]
    expect(float(limit), 0.75 * 2**31, "--memory-limit auto")


def lose_a_volume(members):
    before = members.voters()
    members.lose_volumes("etcd-0")
    members.eventually(f"{members.ctl('etcd-0')} endpoint health")
    members.check()
    after = members.voters()
    expect([pod for pod in before if after[pod] != before[pod]], ["etcd-0"], "new IDs")


def lose_two_volumes(members):
    members.pause()
    members.lose_volumes("etcd-1", "etcd-2")
    members.eventually("kubectl logs etcd-1 | grep no_leader")
    members.eventually("kubectl wait statefulset etcd "
                       "--for 'jsonpath={.status.availableReplicas}=0'")
    members.follow(members.page.block(TWO))
    members.write()
    processes = members.processes()
    expect(members.rig.try_blocks(A, *members.blocks(members.page.block(TWO))).returncode, 1,
           "a second run")
    expect(members.processes(), processes)
    members.delete_pods("etcd-0")  # it must not force a new cluster again
    members.check()


def expiry(members):
    dates = re.findall(r"\netcd_server_tls_certificate_expiry.* (.*)", metrics(members))
    return min(map(float, dates))


def renew(members, *first):
    processes, old_expiry = members.processes(), expiry(members)
    members.follow(*first, members.page.block(RENEW, 1), "cp etcd.crt ~/renewed.crt")
    members.take_certificate("etcd-client", "client")
    for pod in members.pods:
        members.eventually(f"openssl s_client -connect {members.url(pod)[8:]} -cert own.crt "
                           "-key own.key </dev/null | openssl x509 | cmp - ~/renewed.crt")
    until(lambda: expiry(members) > old_expiry, "a later date in the metrics", pause_s=1)
    members.await_a_write()
    expect(members.processes(), processes)


def run_the_schedule(members, name):
    """Starts a job as the CronJob would; returns whether it has succeeded, and its output."""
    members.run(f"kubectl create job {name} --from cronjob/etcd-backup")
    ended = members.eventually(f"kubectl get job {name} -o json | jq -er "
                               "'.status.conditions[].type | select(IN(\"Complete\", \"Failed\"))'")
    return ended == "Complete\n", members.run(f"kubectl logs job/{name}")


def back_up(members: Members) -> str:
    """Returns the name of the new backup."""
    return re.search(r"saved at /backups/etcd/(\S+)", members.follow(members.page.block(NOW)))[1]


def restore_by_manifest(members: Members, file: str) -> None:
    members.follow(f"cd doc/packaging; file={file}", members.page.block(BY_VALUES, 1),
                   "kubectl delete -f restore.yaml")


def restore_by_values(members: Members, file: str) -> None:
    members.follow(f"file={file}", members.page.block(BY_VALUES))
    members.run("helm rollback etcd")


def back_up_and_restore(members, restore=restore_by_manifest):
    """The cluster grows after the backup, so the restored one looks wiped."""
    members.saved, acknowledged = members.pause(), members.acknowledged()
    file = back_up(members)
    members.write()
    members.run("seq 9999 | jq -c '{key: \"more/\\(.)\", value: \"v\"}' | "
                f"{members.ctl()} import --command-timeout 1m")
    expect(run_the_schedule(members, "grown")[0], True)
    expect_in(file, members.follow(members.page.block(FETCH)))
    members.follow(f"file={file}", members.page.block(FETCH, 1))
    members.pause()
    restore(members, file)
    members.run("cat >acknowledged <<END\n" + "\n".join(acknowledged) + "\nEND")
    expect(members.check(), members.saved, "the restored keys")
    members.write()

    succeeded, output = run_the_schedule(members, "shrunk")
    expect((succeeded, "the cluster may have been wiped" in output), (False, True), output)
    members.follow(members.page.block(NOW))
    expect(run_the_schedule(members, "accepted")[0], True)


def back_up_and_restore_by_values(members: Members) -> None:
    back_up_and_restore(members, restore_by_values)


def last_releases_chart(rig: Rig) -> str:
    """Returns its directory. It asks for the tag that the last release's image has in the rig."""
    top = tempfile.mkdtemp(dir=rig.folder)
    call("sh", "-c", f"git archive {variable('RELEASE_COMMIT')} doc/packaging | tar -xC {top}")
    call("sed", "-i", f"s/^appVersion:.*/appVersion: {PLAIN_TAG}/",
         f"{top}/doc/packaging/chart/Chart.yaml")
    return f"{top}/doc/packaging/chart"


def install_the_last_release(members):
    members.rig.run(f"helm install etcd {last_releases_chart(members.rig)} --set "
                    f"image.repository={OURS},image.tag={PLAIN_TAG},backup.enabled=true", A)
    members.take_certificate("etcd-client", "client")
    members.write()
    members.check()


def upgrade_with_the_same_values(members: Members) -> None:
    members.rig.run(f"{HELM_UPGRADE} --dry-run=server", A)
    block = members.page.block(UPGRADE)
    expect_shown(block, expect_rolled(members, block, PLAIN_TAG))


def upgrade_the_chart(members):
    retention = "settings.ETCD_AUTO_COMPACTION_RETENTION"
    expect_rolled(members, f"{HELM_UPGRADE} --set image.tag=,{retention}=720h", release_tag())
    for value in ("fullnameOverride=other", "clusterDomain=other"):
        expect_refusal(members, f"{HELM_UPGRADE} --set {value}", "belongs to the members")
    reset = HELM_UPGRADE.replace("--reuse", "--reset-then-reuse") + " --dry-run=server"
    expect_refusal(members, f"{reset} --set {retention}=null", "would discard history")
    members.rig.run(f"{reset} --set {retention}=1h; {reset} --set {retention}=", A)
    for flags in ("", f"--endpoints {members.url('etcd-1')} --cacert /etc/etcd/ca.crt"):
        seen = members.run(f"kubectl exec etcd-0 -- etcdctl member list {flags}")
        expect(seen.count(", started, "), 3)


def grow_the_volumes(members: Members) -> None:
    """A claim that is replaced afterwards must get the new size too."""
    processes = members.processes()
    members.rig.paste(A, members.page.block(GROW), f"{HELM_UPGRADE} --set persistence.size=16Gi")
    members.check()
    expect(members.processes(), processes)
    lose_a_volume(members)
    expect([members.rig.get("pvc", f"data-{pod}")["spec"]["resources"]["requests"]["storage"]
            for pod in members.pods], ["16Gi"] * 3)


def roll_back_across_a_renewal(members):
    renew(members, members.page.block(RENEW))
    renewed = served_certificates(members)
    expect_rolled(members, "helm rollback etcd 1", PLAIN_TAG)
    expect(served_certificates(members), renewed)
    expect_rolled(members, "helm rollback etcd 3", release_tag())


def share_the_namespace(members):
    """The second release has one member, and a Secret in cert-manager's layout."""
    other = Members(members.rig, members.page, "other-etcd", 1)
    other.run(f"""{ISSUE}issue ca; issue own ca
        issue tls ca 'DNS:*.other-etcd.default.svc.cluster.local'
        kubectl create secret generic mine --from-file={{ca.crt,tls.crt,tls.key}}
        helm install other ~/doc/packaging/chart --set image.repository={OURS},members=1 {SMALL} \\
            --set tls.existingSecret=mine,tls.layout=cert-manager,tls.commonName=tls \\
            --set monitoring.dashboard=true,backup.enabled=true --wait --timeout 10m""")
    other.write()
    expect(other.pause() & members.check(), set(), "keys in both clusters")
    other.run("helm test other; helm uninstall other --wait")
    members.await_a_write()


def renew_with_other_values(members):
    """The objects of others are not taken over. The rig's DNS lacks this release's domain."""
    third = Members(members.rig, members.page, "third-etcd", 1)
    install = (f"helm install third doc/packaging/chart --set image.repository={OURS},members=1 "
               f"{SMALL} --set clusterDomain=example.org,tls.commonName=member")
    third.run("kubectl create secret generic third-etcd-client")
    expect_refusal(third, install, "the chart would replace it")
    third.rig.run(f"kubectl delete secret third-etcd-client; {install}", A)
    names = ("kubectl get secret third-etcd-tls -o jsonpath='{.data.etcd\\.crt}' | base64 -d | "
             "openssl x509 -noout -serial -subject -ext subjectAltName")
    before = third.run(names).splitlines()
    done = third.rig.try_blocks(A, *third.blocks(*(third.page.block(RENEW, n) for n in (0, 1))))
    expect(done.returncode, 0, done.stdout)
    after = third.run(names).splitlines()
    expect((after[0] == before[0], after[1:]), (False, before[1:]), "the renewed certificate")
    third.rig.run("helm uninstall third --wait; kubectl delete pvc data-third-etcd-0\n"
                  f"{install} --set clusterDomain=cluster.local\n"
                  "helm test third --timeout 10m; helm uninstall third", A)


def correct_a_typo(members: Members) -> None:
    chart = f"typo doc/packaging/chart --set image.repository={OURS} {SMALL}"
    members.rig.run(f"helm install {chart} --set settings.ETCD_MEMORY_LIMIT=atuo", A)
    members.eventually("kubectl logs typo-etcd-0 | grep atuo")
    members.rig.run(f"""helm upgrade {chart}
        kubectl rollout status statefulset typo-etcd --timeout 10m
        helm uninstall typo""", A)


def reinstall(members):
    voters, install = members.voters(), members.page.block(CHART)
    members.rig.run("helm uninstall etcd --wait\n"
                    "kubectl wait pod -l app.kubernetes.io/component=member --for delete "
                    "--timeout 5m", A)
    members.eventually("kubectl wait configmap etcd-mark --for delete")
    members.run("kubectl get secret etcd-tls -o json >kept.json; kubectl delete secret etcd-tls")
    expect_refusal(members, install.split(" &&")[0], "a new CA would lock all clients out")
    members.run("jq 'del(.metadata.resourceVersion)' kept.json | kubectl create -f -")
    notes = members.rig.paste(A, install)
    (by_hand,) = (line for line in notes.split("helm uninstall")[0].splitlines()
                  if line.startswith("  kubectl"))
    expect(members.run(by_hand).count(", started, "), 3)
    members.await_a_write()
    members.check()
    expect(members.voters(), voters)
    expect_in("000001.db.zst", members.follow(members.page.block(FETCH),
                                              "kubectl delete job etcd-fetch"))


def change_the_size(members: Members) -> None:
    """Five pods fit the node only with smaller requests."""
    voters, block = members.voters(), members.page.block(RESIZE)
    expect_shown(block, members.follow(block.replace("members=5", f"members=5 {SMALL}")))
    members.give_endpoints(5)
    members.check()
    members.give_endpoints(3)
    members.follow(members.page.block(RESIZE, 1))
    members.await_a_write()
    members.check()
    expect(members.voters(), voters)


def consent(members: Members, *blocks: str) -> None:
    members.pause()
    members.lose_all_volumes()
    members.follow(*blocks)
    members.run("rm acknowledged")
    expect(members.check(), set(), "the keys of the new cluster")


def consent_by_manifest(members: Members) -> None:
    consent(members, members.page.block(ALL_LOST, 1))


def consent_by_values(members: Members) -> None:
    consent(members, members.page.block(ALL_LOST))


def plain(folder):
    follow(Members(one_node(folder), Page("kubernetes")), apply_the_last_release,
           apply_this_release, guard_the_ports, lose_a_volume, lose_two_volumes, renew,
           back_up_and_restore, consent_by_manifest)


def chart(folder):
    with Page("kubernetes") as page:
        for heading in (PLAIN, PASSWORDS):
            page.steps(heading)  # the other cases run these
        for heading in (BY_VALUES, ALL_LOST):
            page.block(heading, 1)
        follow(Members(one_node(folder), page), install_the_last_release,
               upgrade_with_the_same_values, upgrade_the_chart, guard_the_ports,
               roll_back_across_a_renewal, share_the_namespace, renew_with_other_values,
               correct_a_typo, grow_the_volumes, lose_two_volumes, back_up_and_restore_by_values,
               reinstall, change_the_size, consent_by_values)


def add(tap):
    tap.long_case("statefulset.yaml: it applies over the last release's, and the recipes work",
                  plain)
    tap.long_case("chart: every block of kubernetes.md works, and no command of Helm loses a write",
                  chart)
