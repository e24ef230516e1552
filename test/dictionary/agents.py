"""What kubelets and operators would report, for the dictionary's samples.

No container runs, so these functions write the statuses, leases and events with the fields that
the real programs set. Addresses, identifiers and times are random, and so are never selected.
"""
import datetime
import uuid

from manifests import REGISTRIES, some, version, word

NODE_CONDITIONS = (
    ("MemoryPressure", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
    ("Ready", "KubeletReady", "kubelet is posting ready status"))


def moment(dice, fraction=""):
    time = datetime.datetime.fromtimestamp(dice.randrange(17 * 10**8, 20 * 10**8), datetime.UTC)
    return time.strftime(f"%Y-%m-%dT%H:%M:%S{fraction}Z")


def address(dice):
    return "10." + ".".join(str(dice.randrange(1, 255)) for _ in range(3))


def uid(dice):
    return str(uuid.UUID(int=dice.getrandbits(128), version=4))


def digest(dice, image):
    return f"{image.partition(':')[0]}@sha256:{dice.randbytes(32).hex()}"


def node(dice):
    name, size = word(dice), word(dice)
    labels = {"kubernetes.io/hostname": name, "node.kubernetes.io/instance-type": size,
              "beta.kubernetes.io/instance-type": size, "topology.kubernetes.io/zone": word(dice),
              "topology.kubernetes.io/region": word(dice)}
    for prefix in ("", "beta."):
        labels |= {f"{prefix}kubernetes.io/os": "linux", f"{prefix}kubernetes.io/arch": "amd64"}
    notes = {"volumes.kubernetes.io/controller-managed-attach-detach": "true",
             "csi.volume.kubernetes.io/nodeid": word(dice)}
    return {"apiVersion": "v1", "kind": "Node", "spec": {"providerID": word(dice)},
            "metadata": {"name": name, "labels": labels, "annotations": notes}}


def node_status(dice, name):
    capacity = {"cpu": "64", "memory": f"{dice.randrange(10**8, 10**9)}Ki", "pods": "110",
                "ephemeral-storage": f"{dice.randrange(10**8, 10**9)}Ki", "hugepages-1Gi": "0",
                "hugepages-2Mi": "0"}
    images = [f"{registry}/{word(dice)}:v{version(dice)}" for registry in REGISTRIES]
    features = {"recursiveReadOnlyMounts": True, "userNamespaces": True}
    return {
        "capacity": capacity, "allocatable": capacity,
        "conditions": [{"type": kind, "status": str(kind == "Ready"), "reason": reason,
                        "message": message, "lastHeartbeatTime": moment(dice),
                        "lastTransitionTime": moment(dice)}
                       for kind, reason, message in NODE_CONDITIONS],
        "addresses": [{"type": "InternalIP", "address": address(dice)},
                      {"type": "Hostname", "address": name}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        "nodeInfo": {"machineID": dice.randbytes(16).hex(), "systemUUID": uid(dice),
                     "bootID": uid(dice), "kernelVersion": version(dice), "osImage": word(dice),
                     "containerRuntimeVersion": f"containerd://{version(dice)}",
                     "kubeletVersion": f"v{version(dice)}", "operatingSystem": "linux",
                     "architecture": "amd64"},
        "images": [{"names": [digest(dice, image), image], "sizeBytes": dice.randrange(10**9)}
                   for image in images],
        "runtimeHandlers": [{"name": "runc", "features": features}],
        "features": {"supplementalGroupsPolicy": True}}


def owner(stored):
    return {"apiVersion": stored["apiVersion"], "kind": stored["kind"],
            "name": stored["metadata"]["name"], "uid": stored["metadata"]["uid"]}


def lease(dice, metadata, **spec):
    return {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata,
            "spec": {"renewTime": moment(dice, f".{dice.randrange(10**6):06}"), **spec}}


def node_lease(dice, stored):
    name = stored["metadata"]["name"]
    metadata = {"name": name, "namespace": "kube-node-lease", "ownerReferences": [owner(stored)]}
    return lease(dice, metadata, holderIdentity=name, leaseDurationSeconds=40)


def leader_lease(dice, namespace):
    return lease(dice, {"name": word(dice), "namespace": namespace}, leaseDurationSeconds=15,
                 holderIdentity=f"{word(dice)}_{uid(dice)}", leaseTransitions=dice.randrange(9),
                 acquireTime=moment(dice, ".000000"))


def container_status(dice, spec, phase, recent):
    identity = f"containerd://{dice.randbytes(32).hex()}"
    ended = {"exitCode": 0, "reason": "Completed", "startedAt": moment(dice),
             "finishedAt": moment(dice), "containerID": identity}
    states = {"Pending": {"waiting": {"reason": dice.choice(("ContainerCreating",
                                                             "PodInitializing"))}},
              "Running": {"running": {"startedAt": moment(dice)}},
              "Succeeded": {"terminated": ended}}
    status = {"name": spec["name"], "image": spec["image"], "state": states[phase],
              "ready": phase == "Running", "started": phase == "Running", "restartCount": 0}
    if recent:
        status["volumeMounts"] = [
            {"name": m["name"], "mountPath": m["mountPath"],
             **({"readOnly": True, "recursiveReadOnly": "Disabled"} if m.get("readOnly") else {})}
            for m in spec.get("volumeMounts", ())]
    if phase == "Pending":
        return status
    if recent:
        status |= {"resources": spec["resources"],
                   "allocatedResources": spec["resources"].get("requests"),
                   "user": {"linux": {"uid": 0, "gid": 0, "supplementalGroups": [0]}}}
    crashed = {"terminated": ended | {"exitCode": 1, "reason": "Error"}}
    return status | {"containerID": identity, "imageID": digest(dice, spec["image"]),
                     **some(dice, lastState=(0.1, crashed))}


def pod_status(dice, pod, phase):
    """A third of the pods get the fewer fields of an older kubelet."""
    spec, recent = pod["spec"], len(pod["metadata"]["namespace"]) % 3 > 0
    host = pod["status"].get("hostIP") or address(dice)
    own = host if spec.get("hostNetwork") else address(dice)
    observed = {"observedGeneration": 1} if recent else {}
    unready = {"Pending": {"status": "False", "reason": "ContainersNotReady",
                           "message": f"containers with unready status: [{word(dice)}]"},
               "Running": {}, "Succeeded": {"status": "False", "reason": "PodCompleted"}}[phase]
    conditions = [{"type": kind, "status": "True", "lastTransitionTime": moment(dice), **observed,
                   **(unready if kind.endswith("Ready") else {})}
                  for kind in ("PodReadyToStartContainers", "Initialized", "Ready",
                               "ContainersReady")]
    conditions += [c | observed for c in pod["status"]["conditions"] if c["type"] == "PodScheduled"]
    pending = phase == "Pending"
    addresses = {} if pending else {"podIP": own, "podIPs": [{"ip": own}]}
    return pod["status"] | observed | addresses | {
        "phase": phase, "conditions": conditions, "hostIP": host, "hostIPs": [{"ip": host}],
        "startTime": moment(dice),
        "initContainerStatuses": [
            container_status(dice, c, phase if pending else "Succeeded", recent)
            for c in spec.get("initContainers", ())],
        "containerStatuses": [container_status(dice, c, phase, recent) for c in spec["containers"]]}


def events(dice, pod):
    meta, first, host = pod["metadata"], pod["spec"]["containers"][0], pod["spec"]["nodeName"]
    name, image, took = first["name"], first["image"], f"{dice.random() * 9:.3f}s"
    about = {**owner(pod), "namespace": meta["namespace"],
             "fieldPath": f"spec.containers{{{name}}}", "resourceVersion": meta["resourceVersion"]}
    for reason, message in dice.sample((
            ("Pulling", f'Pulling image "{image}"'),
            ("Pulled", f'Successfully pulled image "{image}" in {took} ({took} including waiting). '
                       f"Image size: {dice.randrange(10**9)} bytes."),
            ("Pulled", f'Container image "{image}" already present on machine'),
            ("Created", f"Created container: {name}"), ("Started", f"Started container {name}"),
            ("Killing", f"Stopping container {name}"),
            ("BackOff", f"Back-off restarting failed container {name} in pod {meta['name']}"),
            ("Unhealthy", f"Readiness probe failed: dial tcp {address(dice)}:8080: connect: "
                          "connection refused")), 2):
        yield {"apiVersion": "v1", "kind": "Event", "involvedObject": about, "reason": reason,
               "metadata": {"name": f"{meta['name']}.{dice.randbytes(8).hex()}",
                            "namespace": meta["namespace"]},
               "message": message, "count": 1, "source": {"component": "kubelet", "host": host},
               "type": "Warning" if reason in ("BackOff", "Unhealthy") else "Normal",
               "firstTimestamp": moment(dice), "lastTimestamp": moment(dice),
               "reportingComponent": "kubelet", "reportingInstance": host}


def resource_status(dice):
    conditions = [{"type": kind, "status": dice.choice(("True", "True", "False")),
                   "reason": dice.choice(("Succeeded", "Reconciled", word(dice))),
                   "message": word(dice), "lastTransitionTime": moment(dice),
                   **some(dice, observedGeneration=(0.6, 1))}
                  for kind in dice.sample(("Ready", "Available", "Progressing", "Synced"), 2)]
    return {"conditions": conditions,
            **some(dice, observedGeneration=(0.6, 1), phase=(0.3, "Running"))}
