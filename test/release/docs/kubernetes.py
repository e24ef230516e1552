"""Follows doc/kubernetes.md with the real kubeadm, kubectl and kube-apiserver in $KUBERNETES.

There is no container engine: the kubelet's stand-in runs the static pods' commands, and the pods of
the StatefulSet are run from what the API server has stored. `packaging` runs the image itself.
"""
import base64
import json
import os
import re
from pathlib import Path

from harness import BIN, ROOT, Skip, expect, until
from sites import STANDINS, A, B, C, D, Site
from manifests import RECOVERIES
from manual import Page

NODES = (A, B, C)
PKI = "/etc/kubernetes/pki/etcd"
CTL = (f"export ETCDCTL_CACERT={PKI}/ca.crt ETCDCTL_CERT={PKI}/peer.crt "
       f"ETCDCTL_KEY={PKI}/peer.key\n")
KUBECTL = "export KUBECONFIG=/etc/kubernetes/super-admin.conf\n"
NODE = """---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {host}}}
nodeRegistration: {{name: node{n}, criSocket: "unix:///none"}}
"""
UPSTREAM_CLUSTER = """apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
etcd: {local: {extraArgs: [{name: initial-cluster, value: "%s"}]}}
""" % ",".join(f"node{host[-1]}=https://{host}:2380" for host in NODES)
DOMAIN = "etcd.default.svc.cluster.local"
PODS = {"etcd-0": B, "etcd-1": C, "etcd-2": D}


def new_site(folder):
    os.mkdir(folder)
    path = f"{STANDINS}:{BIN}:{os.environ['KUBERNETES']}:{os.environ['PATH']}"
    return Site(folder, (A, B, C, D), PATH=path, ETCD_36=os.environ["ETCD_36"])


def background(site, host, command):
    site.run(f"setsid {command} </dev/null >>/var/lib/unit.log 2>&1 &", host)


def init(site, host, *phases):
    """Runs the phases of `kubeadm init` that need no container engine."""
    site.run(f"cat >>kubeadm.yaml <<'EOF'\n{NODE.format(host=host, n=host[-1])}EOF", host)
    for phase in ("certs all", "kubeconfig super-admin", "etcd local", *phases):
        site.run(f"kubeadm init phase {phase} --config kubeadm.yaml", host)
    background(site, host, "kubelet")


def eventually(site, script, host):
    until(lambda: site.attempt(script, host).returncode == 0, script, 180, pause_s=1)


def api_works(site, name):
    """Waits until the API server stores a new object, and returns the names of all."""
    eventually(site, f"{KUBECTL}kubectl create configmap {name} --dry-run=client -o json | "
                     "kubectl apply -f -", A)
    return site.run(f"{KUBECTL}kubectl get configmap -o name", A).replace("configmap/", "").split()


def runs_ours(site, host):
    return "memory_limit_bytes" in site.run("curl -sS http://127.0.0.1:2381/metrics", host)


def configure(site, host, cluster):
    """Gives a node kubeadm's configuration, and the first node's certificate authority."""
    site.run(f"cat >kubeadm.yaml <<EOF\n{cluster}EOF", host)
    if host != A:
        site.run(f"ssh root@{A} tar -c {PKI}/ca.crt {PKI}/ca.key | ssh root@{host} tar -xC /")


def move_a_control_plane(site, page):
    for host in NODES:
        configure(site, host, UPSTREAM_CLUSTER)
        init(site, host, *(["control-plane apiserver"] if host == A else []))
    api_works(site, "before")
    for host in NODES:
        expect(runs_ours(site, host), False, host)
        site.run(page.block("Moving a control plane"), host)
        expect(runs_ours(site, host), True, host)
    site.run("{\n" + page.block("Moving a control plane") + "\n} || true", A)
    expect("etcd-c/etcd" in site.run("cat /etc/kubernetes/etcd-upstream.yaml", A), False,
           "a second run has replaced the saved manifest")
    expect(api_works(site, "moved"), ["before", "moved"])

    site.run(f"{CTL}etcd-ctl --endpoints https://{A}:2379 snapshot save "
             "/etc/kubernetes/etcd-backup.db", A)
    for name in ("lost", "lost-too"):
        expect(api_works(site, name), ["before", name, "moved"])
        site.run(page.steps("Restoring a control plane"), A)
        eventually(site, f"{KUBECTL}kubectl get configmap moved", A)

    status = f"{CTL}etcd-ctl --endpoints https://{A}:2379 endpoint status --cluster -w json | jq -e"
    eventually(site, f"{status} 'all(.Status.storageVersion == \"3.7.0\")'", A)
    site.run(f"{CTL}etcd-ctl --endpoints https://{A}:2379 downgrade enable 3.6", A)
    eventually(site, f"{status} 'all(.Status.storageVersion == \"3.6.0\")'", A)
    for host in NODES:
        site.run(CTL + page.block("Moving it back"), host)
        expect(runs_ours(site, host), False, host)
    expect(api_works(site, "returned"), ["before", "moved", "returned"])


def stored(site, name):
    text = site.run(f"{KUBECTL}kubectl get --ignore-not-found -o json {name}", A)
    return json.loads(text or "{}")


def container(site):
    return stored(site, "statefulset/etcd")["spec"]["template"]["spec"]["containers"][0]


def pod_command(site, pod):
    """Gives the pod's host its names and its Secret; returns its command with the variables."""
    etc = Path(site.folder, PODS[pod], "etc")
    (etc / "hosts").write_text("".join(f"{host} {name}.{DOMAIN}\n" for name, host in PODS.items()))
    (etc / "etcd").mkdir(exist_ok=True)
    for name, content in stored(site, "secret/etcd-tls")["data"].items():
        (etc / "etcd" / name).write_bytes(base64.b64decode(content))
    spec, fields = container(site), {"metadata.name": pod, "metadata.namespace": "default"}
    env = stored(site, f"configmap/{spec['envFrom'][0]['configMapRef']['name']}").get("data", {})

    def expand(text):
        return re.sub(r"\$\((\w+)\)", lambda name: env[name[1]], text)

    for each in spec["env"]:
        env[each["name"]] = (expand(each["value"]) if "value" in each
                             else fields[each["valueFrom"]["fieldRef"]["fieldPath"]])
    expect(spec["command"][0], "etcd")
    return " ".join(["env", *(f"{name}={value}" for name, value in env.items()), "etcd-server",
                     *map(expand, spec["command"][1:])])


def start_pods(site, *pods):
    for pod in pods:
        background(site, PODS[pod], f"sh -c 'echo $$ >pid; exec {pod_command(site, pod)}'")
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        get = container(site)[probe]["httpGet"]
        for pod in pods:
            eventually(site, f"curl -f http://{PODS[pod]}:{get['port']}{get['path']}", A)


def run_a_stateful_set(site, page):
    heading = "A new cluster with kubeadm"
    page.expect_output(heading, site.run(page.block(heading), A))
    init(site, A, "control-plane apiserver")
    api_works(site, "first")
    expect(runs_ours(site, A), True)

    issue = re.search(r"^issue\(\).*?^\)\n", Page("running").block("Three members with TLS"),
                      re.M | re.S)[0]
    site.run(f"cp {ROOT}/doc/packaging/statefulset.yaml .\n{KUBECTL}{issue}"
             + page.block("A StatefulSet"), A)
    start_pods(site, *PODS)
    ctl = ("etcd-ctl --cacert /etc/etcd/ca.crt --cert /etc/etcd/etcd.crt --key /etc/etcd/etcd.key "
           f"--endpoints https://etcd-0.{DOMAIN}:2379")
    site.run(f"{ctl} put key value", B)
    with Path(site.folder, A, "etc/hosts").open("a") as hosts:
        hosts.writelines(f"{host} etcd.default.svc\n" for host in PODS.values())
    expect(site.run(issue + page.block("A StatefulSet", 1), A), "OK\n")
    expect(sorted(container(site)["resources"]["requests"]), ["cpu", "memory"])

    site.run("kill -9 $(cat pid); rm -r /var/lib/etcd/default", D)
    start_pods(site, "etcd-2")
    expect(site.run(f"{ctl.replace('etcd-0', 'etcd-2')} get key", D), "key\nvalue\n")


def needs_programs():
    for variable in ("KUBERNETES", "ETCD_36"):
        if not os.environ.get(variable):
            raise Skip(f"needs {variable}")


def restores_with(folder, data_dir, has_wal_dir):
    """kubeadm mounts only the data directory into the pod, so a --wal-dir lies below it."""
    needs_programs()
    site = new_site(f"{folder}/site")
    settings = ("imageRepository: localhost/etcd-c, imageTag: 3.7.1, "
                f"dataDir: {data_dir}, extraArgs: [")
    flags = f"--data-dir {data_dir}"
    if has_wal_dir:
        settings += f"{{name: wal-dir, value: {data_dir}/wal}}, "
        flags += f" --wal-dir {data_dir}/wal"
    for host in NODES:
        configure(site, host, UPSTREAM_CLUSTER.replace("extraArgs: [", settings))
        init(site, host)
    ctl = f"{CTL}etcd-ctl --command-timeout 1m --endpoints https://{A}:2379"
    eventually(site, f"{ctl} put kept 1", A)
    site.run(f"{ctl} snapshot save /etc/kubernetes/etcd-backup.db", A)
    recipe = Page("kubernetes").steps("Restoring a control plane")
    for _ in range(2):
        site.run(f"{ctl} put lost 1", A)
        site.run(recipe.replace("--data-dir /var/lib/etcd", flags), A)
        for host in NODES:
            expect(site.run(f"{ctl.replace(A, host)} get '' --prefix", A), "kept\n1\n", host)


def the_page_works(folder):
    needs_programs()
    with Page("kubernetes") as page:
        for heading in RECOVERIES:  # they need pods, which manifests.py has
            page.steps(heading)
        for walk in (run_a_stateful_set, move_a_control_plane):
            site = new_site(f"{folder}/{walk.__name__}")
            walk(site, page)
            site.kill()


def add(tap):
    tap.long_case("kubeadm: every block of kubernetes.md works", the_page_works)
    for data_dir in ("/var/lib/etcd", "/var/lib/etcd/default", "/var/lib/other/data"):
        for has_wal_dir in (False, True):
            tap.long_case(f"kubeadm: the restore works with the data in {data_dir}"
                          + " and --wal-dir" * has_wal_dir, restores_with, data_dir, has_wal_dir)
