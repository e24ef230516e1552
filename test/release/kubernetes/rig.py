"""Kubernetes nodes with the real kubeadm, kubelet, containerd and runc, on the hosts of a Site.

Node N is nodeN at 10.0.0.N, with namespaces and cgroups of its own. Only node1 has a real control
plane; the pods of that name on the other nodes idle. There is no systemd and no kube-proxy.
"""
import json
import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path

import foreign
import harness
from builds import Background, call, read, variable
from harness import BIN, Skip, until
from manual import BLOCK, text_of
from registry import CONTROL_PLANE, Images
from sites import STANDINS, A, Site

HERE = os.path.dirname(os.path.abspath(__file__))
PROGRAMS = ("kubeadm", "kubelet", "kubectl", "coredns", "helm", *CONTROL_PLANE)
CONTROLLERS = ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids",
               "systemd")
PATIENCE_S = 600
API_SERVICE = "10.96.0.1"
OURS = "registry.example.org/etcd-c/etcd"
# The tag that every release has. In the rig, it names the image of the last release.
PLAIN_TAG = "3.7.5"
ENTER = """#!/bin/bash
exec nsenter --target="$(cat {root}/pid)" --mount --net --uts --ipc --cgroup \\
    {environment} bash -c "cd; $1"
"""
# The pipe also closes if the test is killed. A cgroup can be removed once its processes have ended.
CGROUP_PATIENCE_S = 60
REMOVE_CGROUPS = f"""cat
for try in $(seq {CGROUP_PATIENCE_S * 10}); do
    for top; do [ ! -d "$top" ] || find "$top" -depth -type d -exec rmdir {{}} + 2>/dev/null; done
    ls -d "$@" 2>/dev/null | grep -q . || exit 0
    sleep 0.1
done
exit 1
"""
TIMEOUTS = f"""timeouts: {{controlPlaneComponentHealthCheck: {PATIENCE_S}s,
           etcdAPICall: {PATIENCE_S}s, kubernetesAPICall: {PATIENCE_S}s}}
nodeRegistration: {{taints: []}}
"""
# This continues a ClusterConfiguration.
INIT = f"""controlPlaneEndpoint: {A}:6443
encryptionAlgorithm: ECDSA-P256
featureGates: {{ControlPlaneKubeletLocalMode: false}}
proxy: {{disabled: true}}
controllerManager:
  extraArgs: [{{name: leader-elect, value: "false"}},
              {{name: node-monitor-grace-period, value: 1h}}]
scheduler: {{extraArgs: [{{name: leader-elect, value: "false"}}]}}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
protectKernelDefaults: true
oomScoreAdj: {read("/proc/self/oom_score_adj").strip()}
makeIPTablesUtilChains: false
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {{memory.available: 1Mi, nodefs.available: 0%, imagefs.available: 0%}}
crashLoopBackOff: {{maxContainerRestartPeriod: 10s}}
featureGates: {{KubeletCrashLoopBackOffMax: true}}
syncFrequency: 10s
clusterDNS: [{A}]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
skipPhases: [preflight]
{TIMEOUTS}"""
JOINING = f"""apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {{}}
discovery: {{file: {{kubeConfigPath: discovery.conf}}}}
skipPhases: [preflight, wait-control-plane]
{TIMEOUTS}"""
SHOWN = {block: output for page in ("kubeadm", "kubernetes")
         for _, block, output in BLOCK.findall(text_of(page))}
# As kubeadm configures CoreDNS.
COREFILE = f""".:53 {{
    bind {A}
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig /etc/kubernetes/admin.conf kubernetes-admin@kubernetes
        ttl 30
    }}
    cache 30 {{
        denial 9984 1
    }}
}}
"""


def own_cgroups():
    """Returns this process's directory in the hierarchy of each controller."""
    found = {}
    for line in read("/proc/self/cgroup").splitlines():
        _, names, path = line.split(":", 2)
        found[names.removeprefix("name=")] = path
    lacking = [name for name in CONTROLLERS if name not in found
               or not os.access(f"/sys/fs/cgroup/{name}{found[name]}", os.W_OK)]
    if lacking:
        raise Skip(f"needs a writable hierarchy of cgroup v1 for each of: {', '.join(lacking)}")
    return [Path(f"/sys/fs/cgroup/{name}{found[name]}") for name in CONTROLLERS]


def check_machine(folder):
    if os.geteuid() != 0:
        raise Skip("needs root")
    for name in ("KUBERNETES", "ETCD_36", "RELEASES"):
        if not os.environ.get(name):
            raise Skip(f"needs {name}")
    lacking = [name for name in PROGRAMS if not os.path.exists(program(name))]
    if lacking:
        raise Skip(f"needs {', '.join(lacking)} in KUBERNETES")
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    if os.cpu_count() < 2 or memory < 7.5 * 2**30:
        raise Skip("needs two cores and 8 GiB of memory for the requests of the pods")
    overlay = ("mount -t tmpfs none /run; mkdir upper work\n"
               "mount -t overlay -o lowerdir=/etc,upperdir=upper,workdir=work overlay /run")
    trial = subprocess.run(["unshare", "--mount", "--cgroup", "sh", "-ec", overlay], cwd=folder,
                           capture_output=True, text=True)
    if trial.returncode != 0:
        raise Skip(f"cannot mount an overlay in {os.path.dirname(folder)}: "
                   + " ".join(trial.stderr.split()))


def program(name):
    return os.path.join(os.path.abspath(os.environ["KUBERNETES"]), name)


def release_tag():
    return f"{PLAIN_TAG}-c.{variable('VERSION')}"


def kubeadms_images():
    """Returns the name and tag of each image that kubeadm asks for, by its name."""
    version = call(program("kubeadm"), "version", "-o", "short").strip()
    listed = call(program("kubeadm"), "config", "images", "list", "--kubernetes-version", version)
    names = [line.split("/", 1)[1] for line in listed.split()]
    return {name.split(":")[0]: name for name in names}


class Cgroups:
    """They lie below the test's own, whose limits thus apply."""

    def __init__(self):
        self.tops = [path / f"etcd-test-{os.getpid()}" for path in own_cgroups()]
        self.remover = subprocess.Popen(["sh", "-c", REMOVE_CGROUPS, "-", *self.tops],
                                        stdin=subprocess.PIPE, start_new_session=True)
        harness.RUNNING.append(self)
        self.add("")
        # Otherwise all nodes together would get the share of one process.
        (self.tops[CONTROLLERS.index("cpu")] / "cpu.shares").write_text("4096")
        (self.tops[CONTROLLERS.index("memory")] / "memory.limit_in_bytes").write_text("7G")

    def add(self, name):
        """Returns the commands with which a shell enters the new cgroups."""
        paths = [top / name for top in self.tops]
        for path in paths:
            path.mkdir()
            for file in path.parent.glob("cpuset.[cm][pe][um]s"):
                (path / file.name).write_text(file.read_text())
        return "".join(f"echo $$ >{path}/cgroup.procs\n" for path in paths)

    def kill(self):
        harness.RUNNING.remove(self)
        self.remover.communicate()
        harness.expect(self.remover.returncode, 0, f"the removal of {self.tops[0]} and its like")


class Rig(Site):
    DEADLINE_S = 2 * PATIENCE_S

    def __init__(self, folder, hosts):
        check_machine(folder)
        self.cgroups = Cgroups()
        self.debian = foreign.unpacked("containerd", "runc", "containernetworking-plugins",
                                       "busybox-static")
        os.mkdir(f"{folder}/bin")
        for path in (f"{STANDINS}/ssh", f"{STANDINS}/etcd-ctl", f"{HERE}/systemctl"):
            os.symlink(path, f"{folder}/bin/{os.path.basename(path)}")
        path = (f"{folder}/bin:{BIN}:{program('')}:{self.debian}/usr/bin:{self.debian}/usr/sbin:"
                f"/usr/sbin:/usr/bin:/sbin:/bin:{self.debian}/bin")
        super().__init__(folder, hosts, PATH=path)
        self.run("mount -t proc proc /proc")
        self.serve_images()
        for host in hosts:
            self.boot(host)

    def environment(self, host):
        variables = {**self.env, "HOME": f"{self.folder}/{host}/home", "TMPDIR": "/var/tmp"}
        return ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]

    def add_host(self, host):
        self.run(f"ip netns add {host}; ip route add 10.1.{host[-1]}.0/24 via {host}")
        return ENTER.format(root=f"{self.folder}/{host}",
                            environment=shlex.join(self.environment(host)))

    def serve_images(self):
        images, wanted = Images(f"{self.folder}/images"), kubeadms_images()
        self.images = images
        busybox = next(Path(self.debian).glob("**/bin/busybox"))
        for name in ("pause", "coredns/coredns"):
            images.add(wanted[name], busybox, "pause")
        images.add(wanted["etcd"], os.environ["ETCD_36"])
        for name in CONTROL_PLANE:
            images.add(wanted[name], program(name))
            images.add(wanted[name].replace(":", "-idle:"), busybox, name)
        images.add_ours(BIN, variable("VERSION"), release_tag(), f"{release_tag()}.1")
        images.add_ours(os.environ["RELEASES"], "last", PLAIN_TAG)
        Background(f"{self.folder}/registry.log", *self.enter, sys.executable,
                   f"{HERE}/registry.py", images.folder).wait_for("the registry serves")

    def boot(self, host):
        Background(f"{self.folder}/{host}.log", *self.enter, "sh", "-ec",
                   self.cgroups.add(host) + 'exec "$@"', "-", "nsenter", f"--net=/run/netns/{host}",
                   "unshare", "--mount", "--uts", "--ipc", "--cgroup", *self.environment(host),
                   f"{HERE}/node", host[-1], f"{self.folder}/{host}", f"{self.debian}/usr/lib/cni",
                   *CONTROLLERS).wait_for("the node has booted")

    def log(self, host):
        return self.attempt("tail -n 3 /var/log/kubelet.log $(ls -t /var/log/pods/*_etcd*/*/* | "
                            "head -n 2) | cut -c-200", host).stdout

    def write(self, host, name, text):
        with open(f"{self.folder}/{host}/home/{name}", "a") as file:
            file.write(text)

    def init(self):
        """Runs `kubeadm init` on node1, with the ClusterConfiguration in its kubeadm.yaml.
        `kubeadm upgrade` needs the objects of CoreDNS, whose pods could not reach the API."""
        self.write(A, "kubeadm.yaml", INIT)
        self.run("kubeadm init --config kubeadm.yaml\n"
                 "install -D /etc/kubernetes/admin.conf .kube/config\n"
                 "kubectl -n kube-system scale deployment coredns --replicas 0", A)

    def await_api(self):
        """After its member's restart, the API server needs a while to reconnect or to restart."""
        self.eventually("kubectl get --raw /readyz")

    def join(self, host):
        self.await_api()
        self.write(host, "join.yaml", JOINING)
        self.run(f"ssh root@{A} 'tar -c /etc/kubernetes/pki/{{,etcd/,front-proxy-}}ca.* "
                 "/etc/kubernetes/pki/sa.*' | tar -xC /\n"
                 f"ssh root@{A} cat .kube/config >discovery.conf\n"
                 "kubeadm join --config join.yaml", host)

    def ignore_anti_affinity(self):
        """Pods can share a node that lacks the label with its host name. A kubelet restores that
        label when it starts, and kubeadm does not wait for the restart with which it ends."""
        unlabel = "kubectl label node node1 kubernetes.io/hostname-"
        self.eventually("kill -STOP $(cat /run/kubelet.pid)")
        self.run(f"{unlabel}; kill -KILL $(cat /run/kubelet.pid)", A)
        self.eventually("kubectl get node -l kubernetes.io/hostname -o name | grep node1")
        self.run(unlabel, A)

    def serve_applications(self, volume_count):
        """Gives the cluster DNS, and node1 volumes in /var/lib/volumes. A forwarder stands in for
        kube-proxy at the address of the API's Service."""
        self.ignore_anti_affinity()
        self.write(A, "Corefile", COREFILE)
        objects = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
                    "provisioner": "kubernetes.io/no-provisioner",
                    "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True,
                    "metadata": {"name": "local", "annotations": {
                        "storageclass.kubernetes.io/is-default-class": "true"}}}]
        on_node = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
        objects += [{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"v{n}"},
                     "spec": {"capacity": {"storage": "32Gi"}, "accessModes": ["ReadWriteOnce"],
                              "storageClassName": "local",
                              "local": {"path": f"/var/lib/volumes/v{n}"},
                              "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}}}}
                    for n in range(volume_count)]
        self.write(A, "volumes.json", "\n".join(map(json.dumps, objects)))
        self.run(f"""setsid coredns </dev/null >/var/log/coredns.log 2>&1 &
                 ip address add {API_SERVICE}/32 dev lo
                 setsid etcd-server gateway start --listen-addr {API_SERVICE}:443 \\
                     --endpoints {A}:6443 </dev/null >/var/log/gateway.log 2>&1 &
                 mkdir -p /var/lib/volumes/v{{0..{volume_count - 1}}}/lost+found
                 kubectl create -f volumes.json""", A)

    def try_blocks(self, host, *blocks):
        """Pastes blocks into one terminal, up to the first that fails."""
        return self.attempt(terminal(blocks), host)

    def paste(self, host, *blocks):
        """Returns the output, which must have the lines that the page shows for each block.
        For a block that it has edited, the caller compares with the original."""
        seen = self.run(terminal(blocks), host)
        for block in SHOWN.keys() & blocks:
            expect_shown(block, seen)
        return seen

    def eventually(self, script, host=A):
        """Returns the output of a script once it succeeds."""
        def succeeded():
            done = self.attempt(script, host)
            return done.returncode == 0 and done

        return until(succeeded, script, PATIENCE_S, pause_s=2).stdout

    def get(self, *words):
        return json.loads(self.eventually(f"kubectl get -o json {shlex.join(words)}"))


def terminal(blocks):
    """A reader's shell has neither errexit nor pipefail."""
    script = "".join(f"{block}\n[ $? = 0 ] || exit 1\n" for block in blocks)
    return f"bash -c {shlex.quote(script)} 2>&1"


def expect_shown(block, seen):
    """A word with a digit, such as an ID, matches any other such word, and ... any text."""
    def general(text):
        return re.sub(r"[ \t]+", " ", re.sub(r"\w*\d\w*(\.\w+)*", "0", text))

    missing = [line for line in SHOWN[block].splitlines()
               if not re.search(".*".join(map(re.escape, general(line).split("..."))),
                                general(seen))]
    harness.expect(missing, [], f"lines that the page shows, but that are not in:\n{seen}")


def follow(subject, *steps):
    """The steps share one cluster, since that takes a minute to make."""
    for step in steps:
        began = time.monotonic()
        step(subject)
        print(f"# {step.__name__}: {time.monotonic() - began:.0f} s", flush=True)
