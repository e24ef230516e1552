"""The requests of a kube-apiserver's usual clients."""
import json

from kube_apiserver import LEASES, KubeApiServer
from lib import kube_objects as objects


def in_namespace(stored, resource):
    return f"/api/v1/namespaces/{stored['metadata']['namespace']}/{resource}"


class ApiServer(KubeApiServer):
    """With the namespaces of the workloads."""

    def __init__(self, members, folder, *flags):
        super().__init__(members, folder, *flags)
        for name in {workload[1] for workload in objects.WORKLOADS}:
            if name != "kube-system":
                self.send("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
            self.send("POST", f"/api/v1/namespaces/{name}/serviceaccounts",
                      {"metadata": {"name": "default"}})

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
