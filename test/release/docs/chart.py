"""The Helm chart, statefulset.yaml and the tags in the manual, without a cluster."""
import functools
import os
import re
import subprocess
import tempfile

import pinned
import yaml
from builds import BUILD, call, read, variable
from harness import ROOT, Skip, expect, expect_in
from manifests import documents

CHART = f"{ROOT}/doc/packaging/chart"
NEEDED = "--set=image.repository=registry.example.org/etcd-c/etcd,tls.existingSecret=etcd-tls"
EVERYTHING = ("--set=backup.enabled=true,monitoring.podMonitor=true,monitoring.rules=true,"
              "monitoring.dashboard=true,nodeSelector.disk=ssd,priorityClassName=high")
HELM = "4.2.0"
DOWNLOAD_S = 600
# Debian packages neither Helm nor a client of conda-forge. PyPI has the conda project's own.
INSTALL_HELM = f"""import asyncio, rattler
async def install():
    gateway = rattler.Gateway(cache_dir="index")
    records = await rattler.solve(["conda-forge"], ["kubernetes-helm =={HELM}"], gateway=gateway)
    await rattler.install(records, "root", cache_dir="packages", show_progress=False)
asyncio.run(install())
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


def rendered(*values, chart=CHART):
    done = helm("template", "etcd", chart, "--namespace=default", NEEDED, *values)
    expect(done.returncode, 0, done.stderr)
    return {each["kind"]: each for each in yaml.safe_load_all(done.stdout) if each}


def the_tags_are_the_releases(_folder):
    version = variable("VERSION")
    found = call("grep", "-rhoE", r"3\.7\.1-c\.[0-9]+\.[0-9]+\.[0-9]+", "doc", "README.md").split()
    expect(set(found), {f"3.7.1-c.{version}"}, "tags of the image; see doc/dev/releasing.md")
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
    expect(monitor["selector"]["matchLabels"], pod["metadata"]["labels"])
    expect_in({"name": monitor["podMetricsEndpoints"][0]["port"], "containerPort": 2381},
              pod["spec"]["containers"][0]["ports"])
    expect("Secret" in objects, False)


def wrong_values_are_refused(_folder):
    for value, text in (("tls.existingSecret=", "a new CA"), ("members=2", "members"),
                        ("image.repository=", "set image.repository"), ("replicas=3", "replicas"),
                        ("settings.ETCD_FORCE_NEW_CLUSTER=yes", "ETCD_FORCE_NEW_CLUSTER")):
        done = helm("template", "etcd", CHART, NEEDED, f"--set={value}")
        expect(done.returncode, 1, value)
        expect_in(text, done.stderr)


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
    ours, theirs = documents("statefulset.yaml")[-1]["spec"], chart["StatefulSet"]["spec"]
    expect(settings(ours["template"]), settings(theirs["template"]))
    expect(*(each["volumeClaimTemplates"][0]["spec"] for each in (ours, theirs)))
    ours, theirs = documents("cronjob.yaml")[-1]["spec"], chart["CronJob"]["spec"]
    expect(*(settings(each["jobTemplate"]["spec"].pop("template")) for each in (ours, theirs)))
    expect(ours, theirs)


def add(tap):
    tap.case("the manual and the manifests have this release's tag", the_tags_are_the_releases)
    tap.case("chart: its package lints and renders", the_package_lints_and_renders)
    tap.case("chart: wrong values are refused", wrong_values_are_refused)
    tap.case("chart: the plain files have its settings", the_plain_files_have_the_charts_settings)
