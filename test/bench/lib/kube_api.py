"""A real kube-apiserver from $KUBERNETES on loopback, and the requests of its usual clients."""
import http.client
import json
import os
import secrets
import ssl
import subprocess
import threading

from lib import kube_objects as objects
from lib.server import ENV, RUNNING, START_S, Fault, free_ports, until

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PATCH = "application/strategic-merge-patch+json"


def in_namespace(stored, resource):
    return f"/api/v1/namespaces/{stored['metadata']['namespace']}/{resource}"


class ApiServer:
    """Ends with the members. Any thread may send requests."""

    def __init__(self, members, folder, *flags):
        self.port, self.token, self.local = free_ports(1)[0], secrets.token_hex(), threading.local()
        key, tokens, log = (os.path.join(folder, name) for name in ("key", "tokens", "api.log"))
        subprocess.run(["openssl", "genrsa", "-out", key], check=True, capture_output=True)
        with open(tokens, "w") as out:
            print(f"{self.token},bench,bench,system:masters", file=out)
        with open(log, "w") as out:
            self.child = subprocess.Popen([
                os.path.join(ENV("KUBERNETES"), "kube-apiserver"), f"--cert-dir={folder}",
                "--etcd-servers=" + ",".join(f"http://{m.endpoint}" for m in members),
                "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
                f"--secure-port={self.port}", "--endpoint-reconciler-type=none",
                "--service-cluster-ip-range=10.96.0.0/16", f"--token-auth-file={tokens}",
                f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
                "--service-account-issuer=https://kubernetes.default.svc", *flags],
                stdout=out, stderr=out)
        RUNNING.append(self)
        until(lambda: self.is_ready(log), "a ready kube-apiserver", START_S, pause_s=0.5)
        for name in {workload[1] for workload in objects.WORKLOADS}:
            if name != "kube-system":
                self.send("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
            self.send("POST", f"/api/v1/namespaces/{name}/serviceaccounts",
                      {"metadata": {"name": "default"}})

    def kill(self):
        self.child.kill()
        self.child.wait()
        RUNNING.remove(self)

    def is_ready(self, log):
        if self.child.poll() is not None:
            with open(log) as text:
                raise Fault(f"kube-apiserver has ended:\n{text.read()[-2000:]}")
        try:
            return self.send("GET", "/readyz") and self.send("GET", LEASES)
        except (OSError, Fault):
            self.local.connection = None
            return False

    def send(self, method, path, body=None, manager="kubelet"):
        if not getattr(self.local, "connection", None):
            own = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # its certificate is self-signed
            own.check_hostname, own.verify_mode = False, ssl.CERT_NONE
            self.local.connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=own)
        self.local.connection.request(method, path, body and json.dumps(body), {
            "Authorization": f"Bearer {self.token}", "User-Agent": manager,
            "Content-Type": PATCH if method == "PATCH" else "application/json"})
        response = self.local.connection.getresponse()
        text = response.read()
        if response.status >= 300:
            raise Fault(f"{method} {path}: {text.decode()}")
        return text

    def create_pod(self, number):
        """Creates, schedules and starts a pod, and returns it."""
        new = objects.pod(number)
        pods = in_namespace(new, "pods")
        stored = json.loads(self.send("POST", pods, new, "kube-controller-manager"))
        name = stored["metadata"]["name"]
        binding = {"metadata": {"name": name}, "target": {"name": objects.node_name(number // 30)}}
        self.send("POST", f"{pods}/{name}/binding", binding, "kube-scheduler")
        return json.loads(self.update_pod(stored))

    def update_pod(self, stored):
        path = f"{in_namespace(stored, 'pods')}/{stored['metadata']['name']}/status"
        return self.send("PATCH", path, objects.status(stored))

    def create_node_lease(self, number):
        self.send("POST", LEASES, objects.node_lease(number))

    def renew_node_lease(self, number):
        self.send("PATCH", f"{LEASES}/{objects.node_name(number)}",
                  {"spec": {"renewTime": objects.now("microseconds")}})

    def create_event(self, stored):
        event = objects.event(stored, stored["spec"]["nodeName"])
        self.send("POST", in_namespace(stored, "events"), event)
