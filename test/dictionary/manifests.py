"""Manifests of made-up applications, for the dictionary's samples.

Each application draws its kind, its labels and its optional fields with its own dice, roughly as
often as clusters use them. Names are random letters, so that no two applications share one and
the selection leaves them out. What remains is Kubernetes' vocabulary and common conventions.
"""
import json

REGISTRIES = ("docker.io/library", "registry.k8s.io", "quay.io", "ghcr.io", "gcr.io", "docker.io")
ROLES = ("controller server operator manager worker agent exporter webhook proxy frontend backend "
         "database gateway service metrics").split()
VOLUMES = (("config", "/etc/config"), ("data", "/var/lib/data"), ("tmp", "/tmp"),
           ("certs", "/etc/ssl/certs"), ("logs", "/var/log"), ("cache", "/var/cache"),
           ("config-volume", "/usr/share"), ("plugins", "/var/lib/kubelet/plugins"))
FIELDS = (("POD_NAME", "metadata.name"), ("POD_NAMESPACE", "metadata.namespace"),
          ("NODE_NAME", "spec.nodeName"), ("POD_IP", "status.podIP"))
SETTINGS = (("LOG_LEVEL", "info"), ("ENABLED", "true"), ("DEBUG", "false"), ("PORT", "8080"),
            ("TIMEOUT", "30s"), ("ENVIRONMENT", "production"), ("HOST", "localhost"),
            ("ENDPOINT", "https://{}"), ("SERVICE_URL", "http://{}.svc.cluster.local:8080"),
            ("CONFIG_PATH", "/etc/{}/config.yaml"), ("ADDRESS", "0.0.0.0"), ("VERSION", "{}"))
ARGUMENTS = ("--log-level=info", "--leader-elect", "--metrics-bind-address=:8080", "--v=2",
             "--health-probe-bind-address=:8081", "--namespace=$(POD_NAMESPACE)", "--enable-{}",
             "--config=/etc/{}.yaml", "--listen-address=0.0.0.0:9090", "--log-format=json")
KINDS = ("Deployment",) * 7 + ("StatefulSet", "DaemonSet", "Job", "CronJob")


def word(dice):
    return "".join(dice.choices("abcdefghijklmnopqrstuvwxyz", k=dice.randint(4, 11)))


def version(dice):
    return ".".join(str(dice.randrange(30)) for _ in range(3))


def some(dice, **fields):
    """Returns some of the fields, which are given as (probability, value)."""
    return {name: value for name, (chance, value) in fields.items() if dice.random() < chance}


def few(dice, choices, most):
    return dice.sample(choices, dice.randint(0, most))


def variables(dice):
    for name, path in few(dice, FIELDS, 2):
        yield {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}
    for name, value in few(dice, SETTINGS, 6):
        name = dice.choice(("", f"{word(dice).upper()}_")) + name
        key = {"name": word(dice), "key": word(dice), **some(dice, optional=(0.3, True))}
        source = dice.choice(({"configMapKeyRef": key}, {"secretKeyRef": key}) * 3
                             + ({"resourceFieldRef": {"resource": "limits.memory"}},))
        yield {"name": name, **(some(dice, value=(0.75, value.format(word(dice))))
                                or {"valueFrom": source})}


def command(dice):
    return dice.choice((["/bin/sh", "-c", word(dice)], ["/bin/bash", "-c", word(dice)],
                        [f"/usr/local/bin/{word(dice)}"], [f"/{word(dice)}"]))


def probe(dice, port):
    path = dice.choice(("/healthz", "/readyz", "/health", "/ready", "/"))
    get = {"httpGet": {"path": path, "port": dice.choice((port, "http"))}}
    how = dice.choice((get,) * 6 + ({"tcpSocket": {"port": port}}, {"grpc": {"port": port}},
                                    {"exec": {"command": command(dice)}}))
    return how | some(dice, initialDelaySeconds=(0.6, dice.choice((5, 10, 15, 30))),
                      timeoutSeconds=(0.3, 5), periodSeconds=(0.3, dice.choice((5, 20, 30))))


def resources(dice):
    def amounts(cpus, memories):
        return some(dice, cpu=(0.8, dice.choice(cpus)), memory=(1, dice.choice(memories)),
                    **{"ephemeral-storage": (0.05, "1Gi")})

    return some(dice, requests=(0.9, amounts(("10m", "50m", "100m"), ("64Mi", "100Mi", "128Mi"))),
                limits=(0.7, amounts(("200m", "500m", "1"), ("256Mi", "512Mi", "1Gi"))))


def user(dice):
    number = dice.choice((1000, 1001, 65532, 65534))
    return some(dice, runAsNonRoot=(0.7, True), runAsUser=(0.6, number), runAsGroup=(0.4, number),
                seccompProfile=(0.4, {"type": "RuntimeDefault"}))


def container(dice, volumes, serves=True):
    port = dice.choice((80, 443, 3000, 8000, 8080, 8443, 9090, dice.randrange(1024, 9000)))
    ports = [{"containerPort": port, **some(dice, name=(0.7, dice.choice(("http", "https"))))},
             {"containerPort": port + 1, "name": "metrics"}]
    capabilities = {"drop": ["ALL"], **some(dice, add=(0.2, ["NET_BIND_SERVICE", "NET_ADMIN"]))}
    confined = user(dice) | some(dice, allowPrivilegeEscalation=(0.9, False),
                                 capabilities=(0.8, capabilities), privileged=(0.2, False),
                                 readOnlyRootFilesystem=(0.6, True))
    mounts = [{"name": name, "mountPath": path + dice.choice(("", f"/{word(dice)}")),
               **some(dice, readOnly=(0.4, True), subPath=(0.1, word(dice)),
                      mountPropagation=(0.05, "HostToContainer"))} for name, path in volumes]
    tag = dice.choice((version(dice), f"v{version(dice)}") * 3 + ("latest",))
    source = {dice.choice(("configMapRef", "secretRef")): {"name": word(dice)}}
    return {"name": word(dice), "image": f"{dice.choice(REGISTRIES)}/{word(dice)}:{tag}", **some(
        dice, args=(0.5, [a.format(word(dice)) for a in few(dice, ARGUMENTS, 4)]),
        command=(0.35, command(dice)), env=(0.7, list(variables(dice))), envFrom=(0.15, [source]),
        resources=(0.75, resources(dice)), securityContext=(0.55, confined),
        volumeMounts=(0.85, mounts), workingDir=(0.05, "/app"),
        terminationMessagePolicy=(0.1, "FallbackToLogsOnError"),
        ports=(0.8 * serves, ports[:dice.randint(1, 2)]),
        livenessProbe=(0.55 * serves, probe(dice, port)),
        readinessProbe=(0.6 * serves, probe(dice, port)),
        startupProbe=(0.15 * serves, probe(dice, port)),
        lifecycle=(0.1 * serves, {"preStop": {"exec": {"command": command(dice)}}}))}


def volume(dice, name, path):
    more = some(dice, items=(0.2, [{"key": word(dice), "path": word(dice)}]), optional=(0.2, True))
    usual = ({"configMap": {"name": word(dice), **more}}, {"emptyDir": {}},
             {"secret": {"secretName": word(dice), **more}},
             {"hostPath": {"path": path, **some(dice, type=(0.4, "DirectoryOrCreate"))}})
    labels = {"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}
    rare = ({"emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}},
            {"downwardAPI": {"items": [labels]}},
            {"projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}})
    return {"name": name, **dice.choice(usual * 4 + rare)}


def placement(dice, selector):
    apart = {"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"}
    term = {"key": "kubernetes.io/arch", "operator": "In", "values": ["amd64", "arm64"]}
    affinity = dice.choice((
        {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
            {"weight": 100, "podAffinityTerm": apart}]}},
        {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {
            "nodeSelectorTerms": [{"matchExpressions": [term]}]}}}))
    spread = {"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "labelSelector": selector,
              "whenUnsatisfiable": dice.choice(("ScheduleAnyway", "DoNotSchedule"))}
    taint = dice.choice(("node-role.kubernetes.io/control-plane", "CriticalAddonsOnly", word(dice)))
    return some(dice, affinity=(0.25, affinity), topologySpreadConstraints=(0.12, [spread]),
                nodeSelector=(0.3, {"kubernetes.io/os": "linux"}),
                tolerations=(0.25, [{"key": taint, "operator": "Exists", "effect": "NoSchedule"}]),
                priorityClassName=(0.15, f"system-{dice.choice(('node', 'cluster'))}-critical"))


def schema(dice):
    """The schema of a custom resource, as generators for operators write it."""
    def field(kind, **more):
        verb = dice.choice(("is the name of the", "specifies the", "defines the desired state of",
                            "is a list of", "indicates whether the", "is the configuration for"))
        end = dice.choice(("Defaults to", "If not specified, the", "This field is required for"))
        return {"description": f"{word(dice)} {verb} {word(dice)}. {end} {word(dice)}.",
                "type": kind, **more}

    text = {"type": "string"}
    fields = {"name": field("string", maxLength=253, minLength=1), word(dice): field("boolean"),
              word(dice): field("integer", format="int32", minimum=0),
              word(dice): field("array", items=text, **{"x-kubernetes-list-type": "atomic"}),
              word(dice): field("object", additionalProperties=text),
              word(dice): field("string", format="date-time"),
              word(dice): {"anyOf": [{"type": "integer"}, text],
                           "x-kubernetes-int-or-string": True}}
    free = {"x-kubernetes-preserve-unknown-fields": True}
    return field("object", required=["spec"], properties={
        "apiVersion": field("string"), "kind": field("string"), "metadata": {"type": "object"},
        "spec": field("object", properties=fields, **free), "status": field("object", **free)})


class Application:
    """One workload and what goes with it, in a namespace of its own."""

    def __init__(self, dice):
        self.dice, self.namespace = dice, word(dice)
        self.name = word(dice) + dice.choice(("", f"-{dice.choice(ROLES)}"))
        self.manager = dice.choice(("helm", "kubectl-client-side-apply") * 2 + (word(dice),))
        standard = {"name": self.name, **some(
            dice, instance=(0.7, word(dice)), component=(0.6, dice.choice(ROLES)),
            version=(0.5, version(dice)), **{"part-of": (0.4, word(dice))})}
        self.labels = {f"app.kubernetes.io/{key}": value for key, value in standard.items()}
        if self.manager == "helm":
            self.labels |= {"app.kubernetes.io/managed-by": "Helm",
                            "helm.sh/chart": f"{self.name}-{version(dice)}"}
        elif dice.random() < 0.6:
            self.labels = {dice.choice(("app", "app", "k8s-app")): self.name,
                           **some(dice, version=(0.3, "v1"), component=(0.3, word(dice)))}
        self.selector = {"matchLabels": dict(list(self.labels.items())[:2])}

    def manifest(self, api, kind, name=None, **fields):
        """Adds the annotations that the application's installer would."""
        notes = {}
        result = {"apiVersion": api, "kind": kind, **fields, "metadata": {
            "name": name or self.name, "namespace": self.namespace, "labels": self.labels,
            "annotations": notes}}
        if self.manager == "helm":
            notes |= {"meta.helm.sh/release-name": self.name,
                      "meta.helm.sh/release-namespace": self.namespace}
        elif self.manager.startswith("kubectl"):
            notes["kubectl.kubernetes.io/last-applied-configuration"] = json.dumps(
                result, sort_keys=True, separators=(",", ":")) + "\n"
        return result

    def template(self):
        dice = self.dice
        volumes = few(dice, VOLUMES, 3)
        notes = some(dice, **{"checksum/config": (0.2, dice.randbytes(32).hex()),
                              "kubectl.kubernetes.io/default-container": (0.1, word(dice)),
                              "kubectl.kubernetes.io/restartedAt": (0.1, word(dice))})
        if dice.random() < 0.2:
            notes |= {"prometheus.io/scrape": "true", "prometheus.io/port": "9090",
                      "prometheus.io/path": "/metrics"}
        return {"metadata": {"labels": self.labels, "annotations": notes}, "spec": {
            "containers": [container(dice, volumes) for _ in range(dice.choice((1, 1, 1, 2)))],
            "volumes": [volume(dice, *v) for v in volumes], **placement(dice, self.selector),
            **some(dice, serviceAccountName=(0.7, self.name), hostNetwork=(0.05, True),
                   initContainers=(0.25, [container(dice, volumes, serves=False)]),
                   securityContext=(0.45, user(dice) | some(dice, fsGroup=(0.6, 1000))),
                   imagePullSecrets=(0.15, [{"name": word(dice)}]),
                   automountServiceAccountToken=(0.2, dice.random() < 0.6))}}

    def workload(self):
        kind, spec = self.dice.choice(KINDS), {"template": self.template()}
        if kind.endswith("Job"):
            spec["template"]["spec"]["restartPolicy"] = self.dice.choice(("Never", "OnFailure"))
            if kind == "CronJob":
                spec = {"schedule": "* * * * *", "jobTemplate": {"spec": spec}}
            return self.manifest("batch/v1", kind, spec=spec)
        if kind == "StatefulSet":
            spec |= {"serviceName": self.name, "volumeClaimTemplates": [
                {"metadata": {"name": "storage"}, "spec": {
                    "accessModes": ["ReadWriteOnce"], "storageClassName": self.name,
                    "resources": {"requests": {"storage": "10Gi"}}}}]}
        return self.manifest("apps/v1", kind, spec=spec | {"selector": self.selector})

    def custom_resource(self):
        """Returns a definition, and an object of it."""
        dice = self.dice
        group, kind = f"{word(dice)}.io", word(dice) + "e"
        served = dice.choice(("v1", "v1alpha1", "v1beta1"))
        column = {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}
        definition = self.manifest(
            "apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{kind}s.{group}", spec={
                "group": group, "scope": "Namespaced",
                "names": {"kind": kind.title(), "plural": f"{kind}s"},
                "versions": [{"name": served, "served": True, "storage": True,
                              "subresources": {"status": {}}, "additionalPrinterColumns": [column],
                              "schema": {"openAPIV3Schema": schema(dice)}}]})
        spec = {word(dice): word(dice), **some(
            dice, selector=(0.4, self.selector), replicas=(0.4, 1), enabled=(0.3, True),
            resources=(0.3, resources(dice)), template=(0.2, self.template()),
            interval=(0.3, "30s"), version=(0.3, version(dice)),
            targetRef=(0.4, {"kind": "Service", "name": self.name, "namespace": self.namespace}))}
        resource = self.manifest(f"{group}/{served}", kind.title(), spec=spec)
        resource["metadata"] |= some(dice, finalizers=(0.5, [f"{group}/finalizer"]))
        return definition, resource

    def manifests(self):
        dice, workload = self.dice, self.workload()
        yield self.manifest("v1", "Namespace", self.namespace)
        yield self.manifest("v1", "ServiceAccount")
        if workload["kind"] == "StatefulSet":
            yield self.manifest("v1", "PersistentVolume", spec={
                "accessModes": ["ReadWriteOnce"], "storageClassName": self.name,
                "capacity": {"storage": "10Gi"},
                "csi": {"driver": word(dice), "volumeHandle": word(dice), "fsType": "ext4"}})
        yield workload
        if dice.random() < 0.3:
            yield self.manifest("v1", "Service", spec={
                "selector": self.selector["matchLabels"],
                "ports": [{"name": "http", "port": 80, "targetPort": 8080}]})
            yield self.manifest("v1", "ConfigMap", data={"config.yaml": word(dice)})
