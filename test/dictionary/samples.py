"""Collects what a real control plane stores for the made-up applications.

kube-apiserver, kube-controller-manager and kube-scheduler run on one member, and agents.py plays
the kubelets. The store is read while the pods are pending, and again once they run. Only the
objects of our applications and nodes become samples. No Secret is ever created, and the
controller that would publish the cluster's certificate is turned off.
"""
import base64
import json
import os
import random
import subprocess

import agents
from harness import Member, until
from kube_apiserver import KubeApiServer, Refusal
from manifests import Application, word

APPLICATIONS, OPERATORS, NODES = 160, 24, 4
WAIT_S = 600
WITHOUT_NAMESPACE = ("Namespace", "Node", "PersistentVolume", "CustomResourceDefinition")


def collection(manifest):
    api, kind = manifest["apiVersion"], manifest["kind"]
    within = "" if kind in WITHOUT_NAMESPACE else f"/namespaces/{manifest['metadata']['namespace']}"
    return f"/{'api' if api == 'v1' else 'apis'}/{api}{within}/{kind.lower()}s"


class ControlPlane:
    def __init__(self, folder):
        self.folder, self.children, self.dice = folder, [], random.Random("agents")
        self.member = Member(folder).start()
        self.api = KubeApiServer([self.member], folder)

    def spawn(self, program, *flags):
        server = {"server": f"https://127.0.0.1:{self.api.port}", "insecure-skip-tls-verify": True}
        with open(config := f"{self.folder}/{program}.json", "w") as out:
            json.dump({"clusters": [{"name": "a", "cluster": server}], "current-context": "a",
                       "users": [{"name": "a", "user": {"token": self.api.token}}],
                       "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}]}, out)
        with open(f"{self.folder}/{program}.log", "w") as log:
            self.children.append(subprocess.Popen(
                [os.path.join(os.environ["KUBERNETES"], program), f"--kubeconfig={config}",
                 "--leader-elect=false", "--secure-port=0", *flags], stdout=log, stderr=log))

    def close(self):
        for child in self.children:
            child.kill()
            child.wait()
        self.api.kill()
        self.member.kill()

    def create(self, manifest, manager="kubelet"):
        return json.loads(self.api.send("POST", collection(manifest), manifest, manager))

    def report(self, stored, status, manager="kubelet"):
        path = f"{collection(stored)}/{stored['metadata']['name']}/status"
        self.api.send("PUT", path, json.loads(self.api.send("GET", path)) | {"status": status},
                      manager)

    def serves(self, manifest):
        try:
            return self.api.send("GET", collection(manifest))
        except Refusal:
            return False

    def scheduled_pods(self):
        found = json.loads(self.api.send("GET", "/api/v1/pods?fieldSelector=spec.nodeName!="))
        return [pod | {"apiVersion": "v1", "kind": "Pod"} for pod in found["items"]]

    def add_node(self):
        stored = self.create(agents.node(self.dice))
        self.report(stored, agents.node_status(self.dice, stored["metadata"]["name"]))
        self.create(agents.node_lease(self.dice, stored))
        return stored["metadata"]["name"]

    def add_operator(self, app):
        definition, resource = app.custom_resource()
        self.create(definition, app.manager)
        until(lambda: self.serves(resource), "a custom resource", WAIT_S)
        if self.dice.random() < 0.4:
            stored = self.create(agents.leader_lease(self.dice, app.namespace), word(self.dice))
            resource["metadata"]["ownerReferences"] = [
                agents.owner(stored) | {"controller": True, "blockOwnerDeletion": True}]
        self.report(self.create(resource, app.manager), agents.resource_status(self.dice),
                    word(self.dice))
        return definition["metadata"]["name"]

    def run_pod(self, pod):
        phase = "Succeeded" if pod["spec"]["restartPolicy"] == "Never" else "Running"
        self.report(pod, agents.pod_status(self.dice, pod, phase))
        for event in agents.events(self.dice, pod):
            self.create(event)

    def stored(self, origins):
        listed = json.loads(self.member.ctl("get", "--prefix", "/registry/", "-w", "json"))
        for kv in listed["kvs"]:
            path = base64.b64decode(kv["key"]).decode().split("/")[2:]
            if origin := next((part for part in path if part in origins), None):
                yield path[0], origin, base64.b64decode(kv["value"])


def play(plane):
    apps = [Application(random.Random(number)) for number in range(APPLICATIONS)]
    origins = {name for app in apps for name in (app.namespace, app.name)}
    origins |= {plane.add_node() for _ in range(NODES)}
    for app in apps:
        for manifest in app.manifests():
            plane.create(manifest, app.manager)
    plane.spawn("kube-scheduler")
    plane.spawn("kube-controller-manager", "--controllers=*,-root-ca-cert-publisher",
                "--node-monitor-grace-period=1h", "--allocate-node-cidrs",
                "--cluster-cidr=10.244.0.0/16")
    origins |= {plane.add_operator(app) for app in apps[:OPERATORS]}
    # A few pods ask for the same port of a node, and are never scheduled.
    until(lambda: len({p["metadata"]["namespace"] for p in plane.scheduled_pods()})
          > 0.95 * len(apps), "scheduled pods", WAIT_S, pause_s=5)
    for pod in plane.scheduled_pods()[::3]:
        plane.report(pod, agents.pod_status(plane.dice, pod, "Pending"))
    early = set(plane.stored(origins))
    for pod in plane.scheduled_pods():
        plane.run_pod(pod)
    return sorted(early | set(plane.stored(origins)))


def collect(folder):
    """Returns a list of (resource, the application or node that it belongs to, stored value)."""
    plane = ControlPlane(folder)
    try:
        return play(plane)
    finally:
        plane.close()
