"""A real kube-apiserver from $KUBERNETES on loopback."""
import http.client
import json
import os
import secrets
import ssl
import subprocess
import threading

from harness import RUNNING, free_ports, until

START_S = 180
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PATCH = "application/strategic-merge-patch+json"


class Refusal(Exception):
    """The API server has responded with an error."""


class KubeApiServer:
    """Ends with the members. Any thread may send requests."""

    def __init__(self, members, folder, *flags):
        self.port, self.token, self.local = free_ports(1)[0], secrets.token_hex(), threading.local()
        key, tokens, log = (os.path.join(folder, name) for name in ("key", "tokens", "api.log"))
        subprocess.run(["openssl", "genrsa", "-out", key], check=True, capture_output=True)
        with open(tokens, "w") as out:
            print(f"{self.token},bench,bench,system:masters", file=out)
        with open(log, "w") as out:
            self.child = subprocess.Popen([
                os.path.join(os.environ["KUBERNETES"], "kube-apiserver"), f"--cert-dir={folder}",
                "--etcd-servers=" + ",".join(f"http://{m.endpoint}" for m in members),
                "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
                f"--secure-port={self.port}", "--endpoint-reconciler-type=none",
                "--service-cluster-ip-range=10.96.0.0/16", f"--token-auth-file={tokens}",
                f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
                "--service-account-issuer=https://kubernetes.default.svc", *flags],
                stdout=out, stderr=out)
        RUNNING.append(self)
        until(lambda: self.is_ready(log), "a ready kube-apiserver", START_S, pause_s=0.5)

    def kill(self):
        self.child.kill()
        self.child.wait()
        RUNNING.remove(self)

    def is_ready(self, log):
        if self.child.poll() is not None:
            with open(log) as text:
                raise AssertionError(f"kube-apiserver has ended:\n{text.read()[-2000:]}")
        try:
            return self.send("GET", "/readyz") and self.send("GET", LEASES)
        except (OSError, Refusal):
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
            raise Refusal(f"{method} {path}: {text.decode()}")
        return text
