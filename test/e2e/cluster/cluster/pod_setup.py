"""The chart's setup job, against a stand-in for Kubernetes' API on loopback."""
import base64
import http.server
import json
import os
import shutil
import signal
import ssl
import subprocess
import threading
from pathlib import Path

from builds import Background
from harness import BIN, DEADLINE_S, Tap, expect, expect_in, until
from machine import UNSHARE, child_of, needs_root
from pki import Authority

SECRETS, PODS = "/api/v1/namespaces/ns/secrets", "/api/v1/namespaces/ns/pods"
CLAIMS = "/api/v1/namespaces/ns/persistentvolumeclaims"
STATEFULSET = "/apis/apps/v1/namespaces/ns/statefulsets/etcd"
OWNER, MARK = (f"/api/v1/namespaces/ns/configmaps/etcd-{name}" for name in ("pod", "mark"))


def merged(old: object, patch: object) -> object:
    if not isinstance(old, dict) or not isinstance(patch, dict):
        return patch
    return old | {key: merged(old.get(key), value) for key, value in patch.items()}


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self) -> None:
        objects, path = self.server.objects, self.path
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])) or "{}")
        if self.command == "POST":
            path += f"/{body['metadata']['name']}"
        status = 200 if (path in objects) != (self.command == "POST") else 404
        if self.headers["Authorization"] != "Bearer token" or path in self.server.refused:
            status = 403 if self.command != "GET" else status
        patches = self.headers["Content-Type"] == "application/merge-patch+json"
        if patches != (self.command == "PATCH"):
            status = 415
        if status == 200 and body:
            objects[path] = merged(objects[path], body) if patches else body
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(objects[path] if status == 200 else {"message": "no"}).encode())
        if status == 200 and self.command == "DELETE":
            del objects[path]

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond

    def log_message(self, *_: object) -> None:
        pass


class Api(http.server.HTTPServer):
    def __init__(self, folder: str, ready: int | None = None) -> None:
        """With `ready`, it has that many ready pods, and no mark yet."""
        super().__init__(("127.0.0.1", 0), Handler)
        self.folder, self.refused = folder, set()
        self.objects = {STATEFULSET: {"metadata": {"generation": 2}, "status": {
            "observedGeneration": 2, "updateRevision": "new"}}, OWNER: {"metadata": {"uid": "u"}}}
        if ready is None:
            self.objects[MARK] = {"data": {"mark": "0"}}
        else:
            self.objects[STATEFULSET]["status"] |= {"replicas": ready, "readyReplicas": ready}
        ca = Authority(folder, "api")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*ca.issue("server", names=["127.0.0.1"])[:2])
        self.socket = context.wrap_socket(self.socket, server_side=True)
        shutil.copy(ca.cert, f"{folder}/ca.crt")
        Path(folder, "token").write_text("token")
        Path(folder, "namespace").write_text("ns")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def command(self, hosts: str, pod_dir: Path | None) -> list[str]:
        return ["env", "KUBERNETES_SERVICE_HOST=127.0.0.1",
                f"KUBERNETES_SERVICE_PORT={self.server_port}", f"{BIN}/etcd-server", "pod", "setup",
                "--name=etcd", "--members=3", "--common-name=member", f"--hosts={hosts}",
                f"--account-dir={self.folder}", f"--pod-dir={pod_dir or self.folder}"]

    def mark(self, key: str = "mark") -> str | None:
        return self.objects.get(MARK, {}).get("data", {}).get(key)

    def set_up(self, hosts: str = "", status: int = 0, pod_dir: Path | None = None) -> str:
        done = subprocess.run(self.command(hosts, pod_dir), capture_output=True, text=True,
                              check=False)
        expect(done.returncode, status, done.stderr)
        return done.stdout + done.stderr

    def file(self, secret: str, key: str) -> Path:
        path = Path(self.folder, f"{secret}-{key}")
        path.write_bytes(base64.b64decode(self.objects[f"{SECRETS}/etcd-{secret}"]["data"][key]))
        return path

    def verify(self, secret: str, key: str, *flags: str) -> None:
        subprocess.run(["openssl", "verify", "-x509_strict", "-CAfile", self.file("ca", "ca.crt"),
                        *flags, self.file(secret, key)], check=True, capture_output=True)


def certificates_are_made_once(folder: str) -> None:
    api = Api(folder)
    api.refused = {f"{SECRETS}/etcd-tls"}
    expect_in("Kubernetes has refused POST", api.set_up("*.a.test,a.test", status=1))
    authority = api.file("ca", "ca.key").read_text()
    api.refused = set()
    api.set_up("*.a.test,a.test")
    api.verify("tls", "etcd.crt", "-verify_hostname", "etcd-0.a.test", "-purpose", "sslserver")
    api.verify("client", "client.crt", "-purpose", "sslclient")
    before = dict(api.objects)
    api.set_up("*.a.test,a.test")
    expect(api.objects, before, "after a repeat")

    api.objects[STATEFULSET]["spec"] = {"peer": "etcd-0.a.test:2380"}
    expect_in("has no members under *.b.test", api.set_up("*.b.test,b.test", status=1))
    expect(api.objects, before, "after a change that the StatefulSet has not taken")

    api.objects[STATEFULSET]["spec"] = {"peer": "etcd-0.b.test:2380"}
    metadata = {"name": "etcd-tls", "annotations": {"copied-to": "apps"}, "labels": {"team": "a"}}
    api.objects[f"{SECRETS}/etcd-tls"]["metadata"] = metadata
    api.set_up("*.b.test,b.test")
    expect(api.objects[f"{SECRETS}/etcd-tls"]["metadata"], metadata, "beside a new certificate")
    api.verify("tls", "etcd.crt", "-verify_hostname", "etcd-0.b.test", "-purpose", "sslclient")
    expect(api.file("ca", "ca.key").read_text(), authority)

    del api.objects[f"{SECRETS}/etcd-ca"]
    before = dict(api.objects)
    api.set_up("c.test")
    expect(api.objects, before, "without the CA")


def only_a_stuck_roll_loses_pods(folder: str) -> None:
    api = Api(folder)
    api.objects |= {f"{PODS}/etcd-{n}": {"metadata": {"labels": {"controller-revision-hash": made}}}
                    for n, made in enumerate(("old", "old", "new"))}
    for change, status, left in (({"observedGeneration": 1}, 1, 3),
                                 ({"observedGeneration": 2, "readyReplicas": 1}, 0, 3),
                                 ({"readyReplicas": 0}, 0, 1)):
        api.objects[STATEFULSET]["status"] |= change
        api.set_up(status=status)
        expect(sum(path.startswith(PODS) for path in api.objects), left, f"pods after {change}")
    expect_in(f"{PODS}/etcd-2", api.objects)


def claims_are_kept_from_pruning(folder: str) -> None:
    api = Api(folder)
    api.objects |= {f"{CLAIMS}/data-etcd-{n}": {"metadata": {"annotations": {"owner": "a"}}}
                    for n in (0, 2)}
    api.set_up()
    for n in (0, 2):
        expect(api.objects[f"{CLAIMS}/data-etcd-{n}"]["metadata"]["annotations"],
               {"owner": "a", "helm.sh/resource-policy": "keep",
                "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
                "kustomize.toolkit.fluxcd.io/prune": "disabled"})


def the_mark_only_rises(folder: str) -> None:
    """Its creation and a consent wait for a ready pod, and a restore does not."""
    api = Api(folder, ready=0)
    status = api.objects[STATEFULSET]["status"]
    for consent, before in (("0", None), ("5", "0")):
        Path(folder, "new-cluster").write_text(consent)
        job = Background(f"{folder}/job.log", *api.command("", None))
        job.wait_for("waiting for ready")
        expect(api.mark(), before)
        status["readyReplicas"] = 1
        until(lambda job=job: job.child.poll() is not None, "the end of the job")
        expect((job.child.returncode, api.mark()), (0, consent))
        status["readyReplicas"] = 0
    for number, expected in (("7", "7"), ("6", "7")):
        Path(folder, "restore").write_text(number)
        api.set_up()
        expect(api.mark(), expected)
    expect(api.objects[MARK]["metadata"]["ownerReferences"],
           [{"apiVersion": "v1", "kind": "ConfigMap", "name": "etcd-pod", "uid": "u"}])
    api.objects[MARK]["data"] = {"mark": "x"}
    expect_in("has no number", api.set_up(status=1))


def the_mark_counts_the_pods(folder: str) -> None:
    """A higher number waits until all are ready, and a lower one does not."""
    api = Api(folder, ready=3)
    status = api.objects[STATEFULSET]["status"]
    status["readyReplicas"] = 2
    Path(folder, "members").write_text("3")
    job = Background(f"{folder}/job.log", *api.command("", None))
    job.wait_for("waiting for ready")
    expect(api.mark("current"), "0")
    status["readyReplicas"] = 3
    until(lambda: job.child.poll() is not None, "the end of the job")
    expect((job.child.returncode, api.mark("current")), (0, "3"))
    status["readyReplicas"] = 0
    Path(folder, "members").write_text("1")
    api.set_up()
    expect(api.mark("current"), "1")


def the_mark_begins_with_helms_count(folder: str) -> None:
    """The first pod is down during the upgrade from a release without a mark."""
    api = Api(folder, ready=2)
    for name in ("members", "first-members"):
        Path(folder, name).write_text("3")
    job = Background(f"{folder}/job.log", *api.command("", None))
    until(api.mark, "the mark")
    expect(api.mark("current"), "3")
    until(lambda: job.child.poll() == 0, "the end of the job")


def an_evicted_job_has_not_succeeded(folder: str) -> None:
    """It is process 1, as in a container. Kubernetes would not repeat a job that exits with 0."""
    needs_root()
    job = Background(f"{folder}/job.log", *UNSHARE, *Api(folder, ready=0).command("", None))
    job.wait_for("waiting for ready")
    os.kill(child_of(job.child.pid), signal.SIGTERM)
    expect(job.child.wait(DEADLINE_S), 128 + signal.SIGTERM)


def a_job_that_stays_uses_a_later_consent_up(folder: str) -> None:
    api = Api(folder, ready=3)
    job = Background(f"{folder}/job.log", *api.command("", None), "--stay")
    job.wait_for("wrote the mark")
    Path(folder, "next").write_text("5")
    Path(folder, "next").rename(f"{folder}/new-cluster")
    until(lambda: api.mark() == "5", "the consent in the mark")
    expect(job.child.poll(), None)
    job.kill()


def register(tap: Tap) -> None:
    tap.case("pods: the setup job keeps the claims from being pruned", claims_are_kept_from_pruning)
    tap.case("pods: the setup job makes the certificates once", certificates_are_made_once)
    tap.case("pods: the setup job only raises the mark", the_mark_only_rises)
    tap.case("pods: the setup job counts the pods in the mark", the_mark_counts_the_pods)
    tap.case("pods: the setup job begins with Helm's count", the_mark_begins_with_helms_count)
    tap.case("pods: an evicted setup job has not succeeded", an_evicted_job_has_not_succeeded)
    tap.long_case("pods: a setup job that stays uses a later consent up",
                  a_job_that_stays_uses_a_later_consent_up)
    tap.case("pods: the setup job replaces only the pods of a stuck roll",
             only_a_stuck_roll_loses_pods)
