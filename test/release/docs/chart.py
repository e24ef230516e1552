"""The Helm chart, statefulset.yaml and the tags in the manual, without a cluster."""
import functools
import json
import os
import re
import shutil
import subprocess
import tempfile

import pinned
import yaml
from builds import BUILD, call, read, variable
from harness import ROOT, Skip, expect, expect_in
from manifests import documents, plain

CHART = f"{ROOT}/doc/packaging/chart"
NEEDED = "--set=image.repository=registry.example.org/etcd-c/etcd,tls.existingSecret=etcd-tls"
EVERYTHING = ("--set=backup.enabled=true,monitoring.podMonitor=true,monitoring.rules=true,"
              "monitoring.dashboard=true,nodeSelector.disk=ssd,priorityClassName=high,"
              "service.enabled=true,networkPolicy.enabled=true,serviceAccount.create=true,"
              "auth.existingSecret=auth,auth.jwt.existingSecret=auth,backup.upload.image=up,"
              "restore.number=202701031210,restore.fetch.image=down,podLabels.team=a,"
              "jobs.podAnnotations.mesh=none")
NEW_VALUES = ("useGlobal", "auth", "podLabels", "extraVolumes", "extraVolumeMounts", "service",
              "securityContext", "serviceAccount", "networkPolicy", "jobs", "restore",
              "firstMembers")
HELM = "4.2.0"
DOWNLOAD_S = 600
# Debian packages neither Helm nor a client of conda-forge. PyPI has the conda project's own.
INSTALL_HELM = f"""import asyncio, os, rattler
async def install():
    gateway = rattler.Gateway(cache_dir="index")
    records = await rattler.solve(["conda-forge"], ["kubernetes-helm =={HELM}"], gateway=gateway)
    await rattler.install(records, "root", cache_dir="packages", show_progress=False)
asyncio.run(install())
os._exit(0)  # rattler's threads can crash an orderly exit
"""


@functools.cache
def find_helm():
    """Returns the program and None, or None and the reason why it cannot be installed."""
    for program in (f"{os.environ.get('KUBERNETES')}/helm", f"{BUILD}/helm-{HELM}"):
        if os.path.exists(program):
            return program, None
    with tempfile.TemporaryDirectory(dir=BUILD) as folder:
        try:
            python = f"{pinned.from_pypi('rattler', f'{folder}/venv')}/python"
            done = subprocess.run([python, "-c", INSTALL_HELM], cwd=folder, timeout=DOWNLOAD_S,
                                  capture_output=True, text=True)
        except subprocess.CalledProcessError:
            return None, "pip cannot install py-rattler"
        except subprocess.TimeoutExpired:
            return None, f"the download took over {DOWNLOAD_S} s"
        if done.returncode != 0:
            return None, " ".join(done.stderr.split())[-200:]
        os.rename(f"{folder}/root/bin/helm", program)
    return program, None


def helm(*words):
    program, reason = find_helm()
    if not program:
        raise Skip(f"needs helm in KUBERNETES, as conda-forge's cannot be installed: {reason}")
    return subprocess.run([program, *words], capture_output=True, text=True)


def all_objects(*values: str, chart: str = CHART) -> list[dict]:
    done = helm("template", "etcd", chart, "--namespace=default", NEEDED, *values)
    expect(done.returncode, 0, done.stderr)
    return [each for each in yaml.load_all(done.stdout, yaml.CSafeLoader) if each]


def rendered(*values, chart=CHART):
    """Returns one object of each kind: that with the shortest name."""
    found = sorted(all_objects(*values, chart=chart), key=lambda o: -len(o["metadata"]["name"]))
    return {each["kind"]: each for each in found if each["metadata"]["name"] != "etcd-pod"}


def pods_of(objects: list[dict]) -> list[dict]:
    specs = [each["spec"].get("jobTemplate", each)["spec"] for each in objects if "spec" in each]
    return ([spec["template"] for spec in specs if "template" in spec]
            + [each for each in objects if each["kind"] == "Pod"])


def containers_of(pod: dict) -> list[dict]:
    return pod["spec"].get("initContainers", []) + pod["spec"]["containers"]


def member(*values: str) -> dict:
    return rendered(*values)["StatefulSet"]["spec"]["template"]


def the_tags_are_the_releases(_folder):
    version = variable("VERSION")
    found = call("grep", "-rhoE", r"3\.7\.5-c\.[0-9]+\.[0-9]+\.[0-9]+", "doc", "README.md").split()
    expect(set(found), {f"3.7.5-c.{version}"}, "tags of the image; see doc/dev/releasing.md")
    expect(yaml.safe_load(read(f"{CHART}/Chart.yaml"))["version"], version, "the chart's version")


def the_package_lints_and_renders(folder):
    helm("version")
    call("doc/packaging/package-chart", f"{folder}/etcd.tgz", env={"SOURCE_DATE_EPOCH": "0"})
    done = helm("lint", "--strict", f"{folder}/etcd.tgz", NEEDED, EVERYTHING)
    expect(done.returncode, 0, done.stdout + done.stderr)
    objects = rendered(EVERYTHING, chart=f"{folder}/etcd.tgz")
    expect(objects["PrometheusRule"]["spec"], *documents("alerts.yml"))
    expect([*objects["ConfigMap"]["data"].values()], [read(f"{ROOT}/doc/packaging/dashboard.json")])
    pod = objects["StatefulSet"]["spec"]["template"]
    monitor = objects["PodMonitor"]["spec"]
    expect(monitor["selector"]["matchLabels"] | {"team": "a"}, pod["metadata"]["labels"])
    expect_in({"name": monitor["podMetricsEndpoints"][0]["port"], "containerPort": 2381},
              pod["spec"]["containers"][0]["ports"])
    expect("Secret" in objects, False)


def the_chart_needs_no_link(folder: str) -> None:
    """Flux leaves symbolic links out of the artifact of a git repository."""
    shutil.copytree(CHART, f"{folder}/chart", ignore=lambda top, names: [
        name for name in names if os.path.islink(f"{top}/{name}")])
    expect(all_objects(EVERYTHING, chart=f"{folder}/chart"), all_objects(EVERYTHING))


def the_service_lists_the_pods_ports(_folder: str) -> None:
    """A service mesh routes only those. Prometheus reaches the metrics by a pod's address."""
    ports = {port["containerPort"] for port in member()["spec"]["containers"][0]["ports"]}
    expect({port["port"] for port in rendered()["Service"]["spec"]["ports"]}, ports - {2381})


def wrong_values_are_refused(_folder):
    for value, text in (("tls.existingSecret=,jobs.omitSetup=true", "set tls.existingSecret"),
                        ("members=2", "members"), ("restore.number=1", "set restore.file"),
                        ("restore.number=1,restore.file=a,restore.fetch.image=b", "only one"),
                        ("restore.number=1,restore.file=a,restore.empty=true", "only one"),
                        ("tls.clients=plain", "clients"), ("backup.upload.name=a", "upload"),
                        ("image.repository=", "set image.repository"), ("replicas=3", "replicas"),
                        ("settings.ETCD_FORCE_NEW_CLUSTER=yes", "ETCD_FORCE_NEW_CLUSTER")):
        done = helm("template", "etcd", CHART, NEEDED, f"--set={value}")
        expect(done.returncode, 1, value)
        expect_in(text, done.stderr)


def every_object_suits_a_reconciler(_folder: str) -> None:
    objects = all_objects(EVERYTHING, "--set=tls.existingSecret=")
    expect(objects, all_objects(EVERYTHING, "--set=tls.existingSecret="), "a second rendering")
    expect({each["metadata"].get("namespace") for each in objects}, {"default"})
    (claim,) = (each for each in objects if each["kind"] == "PersistentVolumeClaim")
    expect_in("Prune=false", claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"])
    pods = pods_of(objects)
    expect(len(pods), 6, "members, setup, bind, backup, restore and test")
    for pod in pods:
        labels, annotations = pod["metadata"]["labels"], pod["metadata"].get("annotations", {})
        is_job = labels["app.kubernetes.io/component"] != "member"
        expect((labels["team"], "mesh" in annotations), ("a", is_job))
        for container in containers_of(pod):
            expect(sorted(container["resources"]), ["limits", "requests"], container["name"])
    expect(member(EVERYTHING), member(EVERYTHING, "--set=restore.number=0"), "a restore's roll")
    expect_in("202701031210", [each.get("data", {}).get("restore") for each in objects])


def an_earlier_fetch_can_be_removed(_folder: str) -> None:
    """With `--reuse-values`, null would bring the old container back."""
    pod = rendered(EVERYTHING, "--set=restore.file=a,restore.fetch.image=")["Deployment"]
    (verify,) = pod["spec"]["template"]["spec"]["initContainers"]
    expect_in("/restore/etcd/a", verify["command"])


def the_claim_template_never_changes(_folder: str) -> None:
    """Release 0.8.0 has recorded the members in this form."""
    def claims(values: str) -> list[dict]:
        return rendered(f"--set={values}")["StatefulSet"]["spec"]["volumeClaimTemplates"]
    (first,) = claims("members=1")
    expect(first["metadata"]["annotations"]["etcd-c/initial-cluster"],
           "etcd-0=https://etcd-0.etcd.default.svc.cluster.local:2380")
    expect(claims("members=5,firstMembers=1"), [first])


def a_consent_orders_no_restore(_folder: str) -> None:
    objects = all_objects("--set=restore.number=202701031210,restore.empty=true,members=5")
    (files,) = (each["data"] for each in objects if each["kind"] == "ConfigMap")
    expect([files[name] for name in ("restore", "new-cluster", "members")],
           ["0", "202701031210", "5"])
    expect("Deployment" in {each["kind"] for each in objects}, False)
    jobs = {each["metadata"]["name"] for each in objects + all_objects("--set=members=5")
            if each["kind"] == "Job"}
    expect(len(jobs), 2, "another job uses the consent up")


def only_claims_that_no_job_has_seen_are_vouched_for(folder: str) -> None:
    """A list of claims takes the place of `lookup`."""
    def first_members(chart: str) -> str | None:
        (files,) = (each["data"] for each in all_objects("--set=members=1", chart=chart)
                    if each["kind"] == "ConfigMap")
        return files.get("first-members")

    expect(first_members(CHART), None, "without a view of the cluster")
    own = rendered()["StatefulSet"]["spec"]["volumeClaimTemplates"][0]["metadata"]["annotations"]
    for more, expected in (({}, "3"), ({"helm.sh/resource-policy": "keep"}, None)):
        claims = json.dumps({"items": [{"metadata": {"annotations": own | more}}]})
        chart = shutil.copytree(CHART, f"{folder}/{expected}")
        for name in ("_helpers.tpl", "statefulset.yaml"):
            with open(f"{chart}/templates/{name}", "w") as file:
                file.write(read(f"{CHART}/templates/{name}").replace(
                    'lookup "v1" "PersistentVolumeClaim" .Release.Namespace ""',
                    f"fromJson `{claims}`"))
        expect(first_members(chart), expected)


def values_reach_the_pods(_folder: str) -> None:
    for pod in pods_of(all_objects(EVERYTHING, "--set=securityContext.omitIDs=true")):
        expect({"runAsUser", "runAsGroup", "fsGroup"} & set(pod["spec"]["securityContext"]), set())
    pod = member(EVERYTHING, "--set=securityContext.user=1000700000,extraVolumes[0].name=more,"
                 "extraVolumeMounts[0].name=more")["spec"]
    expect((pod["securityContext"]["runAsUser"], pod["serviceAccountName"], pod["volumes"][-1],
            pod["containers"][0]["volumeMounts"][-1]),
           (1000700000, "etcd", {"name": "more"}, {"name": "more"}))
    for use, image, kind in (("false", "registry.example.org/etcd-c/", None),
                             ("true", "mirror.example.org/etcd-c/", "fast")):
        spec = rendered("--set=global.imageRegistry=mirror.example.org,global.storageClass=fast,"
                        f"useGlobal.imageRegistry={use},useGlobal.storageClass={use}"
                        )["StatefulSet"]["spec"]
        expect_in(image, spec["template"]["spec"]["containers"][0]["image"])
        expect(spec["volumeClaimTemplates"][0]["spec"].get("storageClassName"), kind)
    policy = rendered(EVERYTHING, "--set=networkPolicy.clients[0].podSelector.matchLabels.app=a")
    expect([([port["port"] for port in rule["ports"]], "from" in rule)
            for rule in policy["NetworkPolicy"]["spec"]["ingress"]],
           [([2379, 2380, 2382], True), ([2379], True), ([2381], False)])


def clients_get_what_was_chosen(_folder: str) -> None:
    checks = {"ETCD_CERT_FILE", "ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CERT_AUTH"}
    for value, expected in (("tls.clients=mutual", checks), ("tls.clients=none", set()),
                            ("tls.clients=server", {"ETCD_CERT_FILE"}),
                            ("auth.existingSecret=a", checks - {"ETCD_CLIENT_CERT_AUTH"})):
        found = settings(member(f"--set={value}"))
        expect(checks & set(found), expected, value)
        expect((found["ETCD_LISTEN_CLIENT_URLS"].startswith("https"),
                "ETCD_PEER_TRUSTED_CA_FILE" in found), (bool(expected), True), value)


def no_setting_collides_with_a_flag(_folder: str) -> None:
    """The server refuses a flag beside its variable."""
    flags = {word.split("=")[0] for values in ((), (EVERYTHING,))
             for word in member(*values)["spec"]["containers"][0]["command"][1:]}
    for flag in flags:
        setting = f"--set-string=settings.ETCD_{flag[2:].upper().replace('-', '_')}=false"
        for values in ((), (EVERYTHING,)):
            done = helm("template", "etcd", CHART, NEEDED, setting, *values)
            expect(re.findall(rf"- {flag}(?:=.*)?$", done.stdout, re.M), [], setting)
    name = "ETCD_AUTO_COMPACTION_RETENTION"
    for value in ("", "null"):
        expect(name in settings(member(f"--set=settings.{name}={value}")), False)


def earlier_releases_values_suffice(folder: str) -> None:
    """`helm upgrade --reuse-values` puts them in the place of the chart's defaults."""
    shutil.copytree(CHART, f"{folder}/chart")
    with open(f"{folder}/chart/values.yaml", "w") as file:
        kept = yaml.safe_load(read(f"{CHART}/values.yaml"))
        del kept["tls"]["clients"], kept["backup"]["upload"], kept["backup"]["extraVolumes"]
        yaml.dump({key: value for key, value in kept.items() if key not in NEW_VALUES}, file)
    expect(*(pods_of(all_objects("--set=backup.enabled=true", chart=chart))
             for chart in (f"{folder}/chart", CHART)))


def settings(pod):
    """Returns a pod's settings, whether they are flags or variables, and what else must agree."""
    (container,) = pod["spec"]["containers"]
    found = {each["name"]: each["value"] for each in container.get("env", [])
             if each["name"].startswith("ETCD_")}
    for word in container["command"]:
        name, _, value = word.replace("$(DOMAIN)", "etcd.default.svc.cluster.local").partition("=")
        found[re.sub("^__", "ETCD_", name.upper().replace("-", "_"))] = value
    shared = ("image", "envFrom", "resources", "startupProbe", "livenessProbe", "readinessProbe")
    return found | {key: container.get(key) for key in shared}


def the_plain_files_have_the_charts_settings(_folder):
    chart = rendered("--set=backup.enabled=true")
    ours, theirs = plain("StatefulSet")["spec"], chart["StatefulSet"]["spec"]
    expect(settings(ours["template"]), settings(theirs["template"]))
    expect(*(each["volumeClaimTemplates"][0]["spec"] for each in (ours, theirs)))
    ours, theirs = documents("cronjob.yaml")[-1]["spec"], chart["CronJob"]["spec"]
    expect(*(settings(each["jobTemplate"]["spec"].pop("template")) for each in (ours, theirs)))
    expect(ours, theirs)
    theirs = rendered("--set=restore.number=1,restore.file=a")["Deployment"]["spec"]["template"]
    ours = documents("restore.yaml")[0]["items"][-1]["spec"]["template"]
    expect(*([[word.replace("$(NUMBER)", "1").replace("$(FILE)", "a") for word in each["command"]]
              + each["volumeMounts"] for each in containers_of(pod)] for pod in (ours, theirs)))


def add(tap):
    tap.case("the manual and the manifests have this release's tag", the_tags_are_the_releases)
    tap.case("chart: its package lints and renders", the_package_lints_and_renders)
    tap.case("chart: it needs no symbolic link", the_chart_needs_no_link)
    tap.case("chart: it vouches only for claims that no job has seen",
             only_claims_that_no_job_has_seen_are_vouched_for)
    tap.case("chart: its Service lists the pods' ports", the_service_lists_the_pods_ports)
    tap.case("chart: wrong values are refused", wrong_values_are_refused)
    tap.case("chart: every object suits a reconciler", every_object_suits_a_reconciler)
    tap.case("chart: an earlier fetch can be removed", an_earlier_fetch_can_be_removed)
    tap.case("chart: the claim template never changes", the_claim_template_never_changes)
    tap.case("chart: a consent orders no restore", a_consent_orders_no_restore)
    tap.case("chart: values reach the pods", values_reach_the_pods)
    tap.case("chart: clients get what was chosen", clients_get_what_was_chosen)
    tap.case("chart: no setting collides with a flag", no_setting_collides_with_a_flag)
    tap.case("chart: earlier releases' values suffice", earlier_releases_values_suffice)
    tap.case("chart: the plain files have its settings", the_plain_files_have_the_charts_settings)
