"""What controllers, the scheduler and kubelets send to an API server, for made-up workloads."""
import datetime
import random
import uuid

# name, namespace, image, containers, variables of each, volumes, whether a mesh adds its proxy
WORKLOADS = (
    ("overprovisioning", "kube-system", "pause:3.10", 0, 0, 0, False),
    ("report-cleanup", "billing", "tools/cleanup:2.4.1", 0, 2, 0, False),
    ("coredns", "kube-system", "coredns/coredns:v1.12.1", 1, 0, 1, False),
    ("storefront", "shop", "shop/storefront:5.18.0", 1, 6, 1, False),
    ("session-cache", "shop", "library/valkey:8.1.3", 1, 3, 2, False),
    ("image-resizer", "media", "media/resizer:0.9.7", 1, 12, 0, False),
    ("node-exporter", "monitoring", "prometheus/node-exporter:v1.9.1", 2, 2, 3, False),
    ("invoice-worker", "billing", "billing/worker:3.2.11", 2, 9, 2, False),
    ("search-api", "search", "search/api:7.0.3", 1, 10, 2, True),
    ("checkout", "shop", "shop/checkout:12.6.2", 1, 24, 4, True),
    ("log-shipper", "logging", "fluent/fluent-bit:4.0.5", 3, 7, 6, False),
    ("ledger-db", "billing", "library/postgres:17.5", 4, 9, 5, True),
)
WORDS = ("database cache queue auth tracing metrics storage upstream feature session payment "
         "search mail region worker export").split()
SETTINGS = "host port url timeout user password pool_size level enabled bucket retries".split()


def now(precision="seconds"):
    return datetime.datetime.now(datetime.UTC).isoformat(timespec=precision).replace("+00:00", "Z")


def suffix(dice, length=5):
    return "".join(dice.choices("bcdfghjklmnpqrstvwxz2456789", k=length))


def new_uid(dice):
    return str(uuid.UUID(int=dice.getrandbits(128), version=4))


def node_name(number):
    return f"pool-general-{suffix(random.Random(f'node {number}'))}"


def variables(dice, count, app):
    for word, setting in dice.sample([(w, s) for w in WORDS for s in SETTINGS], count):
        name = f"{word}_{setting}".upper()
        if setting in ("user", "password"):
            source = {"secretKeyRef": {"name": f"{app}-{word}", "key": setting}}
            yield {"name": name, "valueFrom": source}
        elif setting in ("host", "url"):
            yield {"name": name, "value": f"{word}-{suffix(dice)}.{app}.svc.cluster.local"}
        else:
            yield {"name": name, "value": str(dice.randrange(10000))}


def container(dice, name, image, variable_count, volumes):
    port = dice.randrange(3000, 9999)
    return {"name": name, "image": f"registry.example/{image}",
            "args": [f"--listen=:{port}", f"--{dice.choice(WORDS)}-config=/etc/{name}/main.yaml"],
            "env": list(variables(dice, variable_count, name)),
            "ports": [{"name": f"http-{port}", "containerPort": port}],
            "resources": {"requests": {"cpu": f"{dice.randrange(1, 20) * 50}m", "memory": "256Mi"},
                          "limits": {"memory": f"{dice.randrange(1, 9)}Gi"}},
            "readinessProbe": {"httpGet": {"path": "/ready", "port": port}},
            "livenessProbe": {"tcpSocket": {"port": port}, "initialDelaySeconds": 15},
            "securityContext": {"allowPrivilegeEscalation": False, "runAsNonRoot": True},
            "volumeMounts": [{"name": v["name"], "mountPath": f"/etc/{name}/{v['name']}"}
                             for v in volumes if dice.random() < 0.7]}


def pod(number):
    """A pod as its ReplicaSet creates it. Each number gives another."""
    dice = random.Random(number)
    app, namespace, image, containers, count, mounts, mesh = WORKLOADS[number % len(WORKLOADS)]
    revision = suffix(dice, 10)
    volumes = [{"name": word, **dice.choice(({"configMap": {"name": f"{app}-{word}"}},
                                             {"secret": {"secretName": f"{app}-{word}"}},
                                             {"emptyDir": {}}))}
               for word in dice.sample(WORDS, mounts)]
    spec = {"volumes": volumes, "containers": [
        container(dice, app if i == 0 else f"{word}-sidecar", image if i == 0 else f"{word}:1.{i}",
                  dice.randint(count // 2, count), volumes)
        for i, word in enumerate(dice.sample(WORDS, containers))]}
    labels, annotations = {"app.kubernetes.io/name": app, "pod-template-hash": revision}, {}
    if containers == 0:
        bare = {"name": app, "image": f"registry.example/{image}",
                "env": list(variables(dice, count, app))}
        spec = {"containers": [bare], "automountServiceAccountToken": count > 0}
    else:
        labels |= {"app.kubernetes.io/version": image.partition(":")[2], "team": namespace}
        annotations = {"checksum/config": dice.randbytes(32).hex(), "prometheus.io/scrape": "true"}
    if mesh:
        spec["containers"].append(container(dice, "mesh-proxy", "mesh/proxy:1.26.2", 14, volumes))
        spec["initContainers"] = [{"name": "mesh-init",
                                   "image": "registry.example/mesh/init:1.26.2",
                                   "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}}]
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": f"{app}-{revision}",
             "uid": new_uid(dice), "controller": True, "blockOwnerDeletion": True}
    return {"metadata": {"generateName": f"{app}-{revision}-", "namespace": namespace,
                         "labels": labels, "annotations": annotations, "ownerReferences": [owner]},
            "spec": spec}


def container_status(spec, done):
    identity = f"containerd://{random.randbytes(32).hex()}"
    digest = random.Random(spec["image"]).randbytes(32).hex()
    state = ({"terminated": {"exitCode": 0, "reason": "Completed", "startedAt": now(),
                             "finishedAt": now(), "containerID": identity}}
             if done else {"running": {"startedAt": now()}})
    return {"name": spec["name"], "ready": True, "started": not done, "restartCount": 0,
            "image": spec["image"], "imageID": f"{spec['image'].partition(':')[0]}@sha256:{digest}",
            "containerID": identity, "state": state, "resources": spec["resources"],
            "volumeMounts": [{"name": m["name"], "mountPath": m["mountPath"]}
                             for m in spec.get("volumeMounts", ())]}


def status(stored):
    """What the kubelet reports of a running pod."""
    host, own = (f"10.{net}.{random.randrange(256)}.{random.randrange(1, 255)}" for net in (0, 244))
    conditions = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady")
    return {"status": {
        "phase": "Running", "hostIP": host, "hostIPs": [{"ip": host}, {"$patch": "replace"}],
        "podIP": own, "podIPs": [{"ip": own}, {"$patch": "replace"}], "startTime": now(),
        "conditions": [{"type": c, "status": "True", "lastTransitionTime": now()}
                       for c in conditions],
        "initContainerStatuses": [container_status(c, True)
                                  for c in stored["spec"].get("initContainers", ())],
        "containerStatuses": [container_status(c, False) for c in stored["spec"]["containers"]]}}


def node_lease(number):
    name = node_name(number)
    owner = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": new_uid(random)}
    return {"metadata": {"name": name, "namespace": "kube-node-lease", "ownerReferences": [owner]},
            "spec": {"holderIdentity": name, "leaseDurationSeconds": 40,
                     "renewTime": now("microseconds")}}


def event(stored, node):
    meta, first = stored["metadata"], stored["spec"]["containers"][0]
    reason, message = random.choice((
        ("Pulled", f'Container image "{first["image"]}" already present on machine'),
        ("Created", f"Created container: {first['name']}"),
        ("Started", f"Started container {first['name']}"),
        ("Unhealthy", "Readiness probe failed: HTTP probe failed with statuscode: 503")))
    about = {key: meta[key] for key in ("name", "namespace", "uid", "resourceVersion")}
    return {"metadata": {"name": f"{meta['name']}.{random.getrandbits(64):016x}"},
            "involvedObject": {"kind": "Pod", "apiVersion": "v1", **about,
                               "fieldPath": f"spec.containers{{{first['name']}}}"},
            "reason": reason, "message": message, "count": 1,
            "type": "Warning" if reason == "Unhealthy" else "Normal",
            "source": {"component": "kubelet", "host": node}, "firstTimestamp": now(),
            "lastTimestamp": now(), "reportingComponent": "kubelet", "reportingInstance": node}
