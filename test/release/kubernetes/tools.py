"""The tools that bring a chart and its values into the rig: Helm, Flux and Argo CD.

The controllers run on the node, with their default limits on retries, and read a git repository on
its loopback address. A release has the name of its namespace.
"""
import json
import os
import shlex
from pathlib import Path

from harness import Skip
from members import Members
from rig import Rig
from sites import A

GIT = "127.0.0.1:8418"
SERVE_GIT = f"""mkdir -p /var/lib/git/cgi-bin; cd /var/lib/git
printf '%s\\n' '#!/bin/sh' \\
    'GIT_PROJECT_ROOT=/var/lib/git GIT_HTTP_EXPORT_ALL=1 exec git http-backend' >cgi-bin/git
chmod +x cgi-bin/git
[ -e serves ] || busybox httpd -p {GIT} </dev/null >serves 2>&1"""
COMMIT = "git add -A; git -c user.name=a -c user.email=a@example.org commit -qm a --allow-empty"


def given(name: str) -> str:
    path = Path(os.environ.get("GITOPS", ""), name)
    if not os.environ.get("GITOPS") or not path.exists():
        raise Skip(f"needs {name} in GITOPS")
    return str(path.absolute())


def install_crds(rig: Rig) -> None:
    """Returns once they are established. kubectl's wait fails if one has no conditions yet."""
    rig.run(f"kubectl apply --server-side -f {given('crds')}", A)
    rig.eventually("kubectl wait crd --all --for condition=established")


def daemon(name: str, flags: str, variables: str = "") -> str:
    """Returns the command that starts a program of GITOPS."""
    return (f"KUBECONFIG=~/.kube/config PATH=$PATH:{given('')} {variables} setsid {name} {flags} "
            f"</dev/null >/var/log/{name}.log 2>&1 &\n")


def applying(*objects: dict) -> str:
    return f"kubectl apply -f - <<<{shlex.quote(''.join(map(json.dumps, objects)))}\n"


class Helm:
    NEEDS: tuple[str, ...] = ()
    SEES_CLUSTER = True  # whether the chart's `lookup` works

    def __init__(self, members: Members) -> None:
        self.members, self.release = members, members.namespace

    @staticmethod
    def start(rig: Rig) -> None:
        """Starts what all releases share."""

    def deploy(self, chart: str, values: dict) -> None:
        self.members.run(f"helm upgrade --install {self.release} {chart} -f - "
                         f"<<<{shlex.quote(json.dumps(values))}")

    def roll_back(self, _chart: str, _values: dict) -> None:
        """Returns to the revision before this one, which had that chart and those values."""
        self.members.run(f"helm rollback {self.release}")

    def forgive(self) -> None:
        """Does what the manual asks for after pods have crashed during a change."""

    def await_success(self) -> None:
        """Returns once the tool is content with the last change."""
        self.members.eventually("kubectl wait job --for condition=complete "
                                f"-l app.kubernetes.io/instance={self.release} --timeout 1m")


class Reconciler(Helm):
    @property
    def url(self) -> str:
        return f"http://{GIT}/cgi-bin/git/{self.release}/.git"

    def commit(self, chart: str, values: dict) -> str:
        """Returns the commit's ID. The chart's symbolic links stay links, as in a checkout."""
        return self.members.run(f"""git init -qb main /var/lib/git/{self.release}
            cd /var/lib/git/{self.release}; rm -rf packaging; cp -a {chart}/.. packaging
            cat >values.json <<<{shlex.quote(json.dumps(values))}
            {COMMIT}; git rev-parse HEAD""").strip()

    def roll_back(self, chart: str, values: dict) -> None:
        self.deploy(chart, values)

    def await_status(self, name: str, condition: str) -> None:
        self.members.eventually(f"kubectl get -o json {name} | jq -e {shlex.quote(condition)}")


class Flux(Reconciler):
    NEEDS = ("crds", "source-controller", "helm-controller")

    @staticmethod
    def start(rig: Rig) -> None:
        quiet = "--metrics-addr 0 --health-addr 0"
        install_crds(rig)
        rig.run(f"""{SERVE_GIT}
            mkdir -p /var/lib/artifacts\n"""
                + daemon("source-controller", f"{quiet} --storage-path /var/lib/artifacts "
                         "--storage-addr 127.0.0.1:9090 --storage-adv-addr 127.0.0.1:9090")
                + daemon("helm-controller", quiet), A)

    def deploy(self, chart: str, values: dict) -> None:
        commit = self.commit(chart, values)
        metadata = {"name": self.release}
        self.members.run(applying(
            {"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": "GitRepository",
             "metadata": metadata | {"annotations": {"reconcile.fluxcd.io/requestedAt": commit}},
             "spec": {"url": self.url, "ref": {"branch": "main"}, "interval": "1m"}},
            {"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease", "metadata": metadata,
             "spec": {"interval": "1m", "chart": {"spec": {
                 "chart": "packaging/chart", "reconcileStrategy": "Revision",
                 "valuesFiles": ["packaging/chart/values.yaml", "values.json"],
                 "sourceRef": {"kind": "GitRepository", **metadata}}}}}))
        self.await_status(f"helmrelease {self.release}",
                          f'.status.lastAttemptedRevision | endswith("{commit[:12]}.1") or '
                          f'endswith("{commit[:12]}")')

    def forgive(self) -> None:
        """As `flux reconcile helmrelease --reset`, once the attempt has ended."""
        self.await_status(f"helmrelease {self.release}",
                          '.status.conditions[] | select(.type == "Ready").status != "Unknown"')
        self.members.run(f"now=$(date +%s); kubectl annotate --overwrite helmrelease {self.release}"
                         " reconcile.fluxcd.io/{requested,reset}At=$now")

    def await_success(self) -> None:
        self.await_status(f"helmrelease {self.release}",
                          '.status.conditions[] | select(.type == "Ready").status == "True"')


class ArgoCD(Reconciler):
    """It tracks objects by their label, with which it prunes the most."""

    NEEDS = ("crds", "argocd-application-controller", "argocd-repo-server", "redis-server",
             "git-verify-wrapper.sh")
    SEES_CLUSTER = False

    @staticmethod
    def start(rig: Rig) -> None:
        def own(name: str) -> dict:
            return {"name": name, "namespace": "argocd",
                    "labels": {"app.kubernetes.io/part-of": "argocd"}}

        objects = applying(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": own("argocd-cm"),
             "data": {"application.resourceTrackingMethod": "label"}},
            {"apiVersion": "v1", "kind": "Secret", "metadata": own("argocd-secret"),
             "stringData": {"server.secretkey": "not a secret"}},
            {"apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": own("default"),
             "spec": {"sourceRepos": ["*"], "destinations": [{"server": "*", "namespace": "*"}]}})
        redis = "--redis 127.0.0.1:6379"
        install_crds(rig)
        rig.run(f"""{SERVE_GIT}
            kubectl create namespace argocd
            {objects}"""
                + daemon("redis-server", "--bind 127.0.0.1 --save ''")
                + daemon("argocd-repo-server", f"{redis} --address 127.0.0.1",
                         "ARGOCD_GPG_ENABLED=false ARGOCD_ASK_PASS_SOCK=/run/ask-pass")
                + daemon("argocd-application-controller",
                         f"{redis} --repo-server 127.0.0.1:8081 --namespace argocd",
                         "ARGOCD_GPG_ENABLED=false ARGOCD_FAKE_IN_CLUSTER=true"), A)

    def deploy(self, chart: str, values: dict) -> None:
        commit = self.commit(chart, values)
        self.members.run(applying(
            {"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
             "metadata": {"name": self.release, "namespace": "argocd",
                          "annotations": {"argocd.argoproj.io/refresh": "normal"}},
             "spec": {"project": "default",
                      "source": {"repoURL": self.url, "path": "packaging/chart",
                                 "helm": {"valueFiles": ["/values.json"]}},
                      "destination": {"name": "in-cluster", "namespace": self.release},
                      "syncPolicy": {"automated": {"prune": True, "selfHeal": True}}}}))
        self.await_status(f"-n argocd application {self.release}",
                          f'.status.sync | .revision == "{commit}" and .status == "Synced"')

    def await_success(self) -> None:
        self.await_status(f"-n argocd application {self.release}",
                          '.status | .sync.status == "Synced" and .health.status == "Healthy"')
