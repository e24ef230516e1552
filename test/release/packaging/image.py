"""The OCI image: its format and contents, and its server run unpacked."""
import json
import os
import re

from builds import Background, call, make, product, read, variable, write
from harness import DEADLINE_S, Skip, expect, expect_in
from machine import DOMAIN, Network, needs_root, serve_names

READY = "ready to serve client requests"
PATIENCE = (f"--dial-timeout={DEADLINE_S}s", f"--command-timeout={DEADLINE_S}s")
PKI = "/etc/kubernetes/pki/etcd"
NAME = "localhost/etcd-c/etcd:3.7.5"
NODE = "192.0.2.1"
KUBEADM = f"""apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {NODE}}}
nodeRegistration: {{name: node, criSocket: "unix:///none"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
etcd:
  local:
    imageRepository: localhost/etcd-c
    imageTag: %s
    serverCertSANs: [{DOMAIN}, node.{DOMAIN}]
"""


def archive():
    return product("image", f"etcd-c-{variable('VERSION')}.oci.tar")


def unpack(folder):
    """Returns the root directory and the process of the runtime configuration."""
    call("skopeo", "copy", f"oci-archive:{archive()}", f"oci:{folder}/layout:test")
    call("umoci", "unpack", "--image", f"{folder}/layout:test", f"{folder}/bundle")
    with open(f"{folder}/bundle/config.json") as config:
        return f"{folder}/bundle/rootfs", json.load(config)["process"]


def valid(folder):
    config = json.loads(call("skopeo", "inspect", "--config", f"oci-archive:{archive()}"))
    expect(config["os"], "linux")
    expect(sorted(config["config"]["ExposedPorts"]), ["2379/tcp", "2380/tcp"])
    expect(config["config"]["Cmd"], ["/usr/local/bin/etcd"])
    (manifest,) = json.loads(call("tar", "-xOf", archive(), "./index.json"))["manifests"]
    expect(manifest["annotations"],
           {"org.opencontainers.image.ref.name": NAME, "io.containerd.image.name": NAME})
    call("skopeo", "copy", f"oci-archive:{archive()}", f"docker-archive:{folder}/docker.tar")
    tag = f"-c.{variable('VERSION')}"
    tagged = product("image", f"etcd-3.7.5{tag}.oci.tar")
    expect(json.loads(call("tar", "-xOf", tagged, "./index.json"))["manifests"],
           [{**manifest, "annotations": dict.fromkeys(manifest["annotations"], NAME + tag)}])
    first = call("sha256sum", archive(), tagged)
    make("image")
    expect(call("sha256sum", archive(), tagged), first, "a second build")


def small(folder):
    needs_root()
    if not os.environ.get("UPSTREAM"):
        raise Skip("UPSTREAM does not name upstream's programs")
    theirs = sum(os.path.getsize(f"{os.environ['UPSTREAM']}/{name}")
                 for name in ("etcd", "etcdctl", "etcdutl"))
    ours = int(call("du", "--bytes", "--summarize", unpack(folder)[0]).split()[0])
    print(f"# unpacked {ours}, archive {os.path.getsize(archive())}, upstream {theirs} bytes")
    expect(ours <= theirs / 2, True)


def enter(network, root, process, user):
    return [*network.enter, "env", "-i", *process["env"], "/usr/bin/unshare", "--mount-proc",
            f"--root={root}", f"--wd={process['cwd']}", f"--setuid={user}", f"--setgid={user}"]


def static_pod(network, root, tag):
    """Has kubeadm write its certificates and manifest below root; returns the image and command."""
    kubeadm = [*network.enter, f"{os.environ['KUBERNETES']}/kubeadm"]
    write(f"{root}/kubeadm.yaml", KUBEADM % (call(*kubeadm, "version", "-o", "short").strip(), tag))
    for phase in ("certs etcd-ca", "certs etcd-server", "certs etcd-peer", "etcd local"):
        call(*kubeadm, "init", "phase", *phase.split(), "--config=/kubeadm.yaml",
             f"--rootfs={root}")
    manifest = read(f"{root}/etc/kubernetes/manifests/etcd.yaml")
    command = re.search(r"- command:\n((?:    - .*\n)+)", manifest)[1]
    return re.search(r" image: (.*)", manifest)[1], re.findall(r"    - (.*)", command)


def runs_for_kubeadm(folder, user):
    if not os.environ.get("KUBERNETES"):
        raise Skip("needs KUBERNETES")
    network = Network(folder)
    call(*network.enter, "ip", "address", "add", NODE, "dev", "lo")
    root, process = unpack(folder)
    inside = enter(network, root, process, user)
    tag = NAME.split(":")[1]
    image, command = static_pod(network, root, tag)
    expect(image, NAME)
    expect([flag for flag in command if flag.startswith("--experimental")], [], "flags of 3.5")
    expect(static_pod(network, root, f"{tag}-c.0.7.0")[1], command, "a release's tag")

    call("chown", "-R", str(user), f"{root}/etc/kubernetes", f"{root}/var/lib/etcd")
    write(f"{root}/etc/resolv.conf", "nameserver 127.0.0.1\n")
    serve_names(folder, network.pid,
                f"--srv-host=_etcd-client-ssl._tcp.{DOMAIN},node.{DOMAIN},2379")
    Background(f"{folder}/server.log", *inside, *command).wait_for(READY)
    for probe in ("livez", "readyz"):
        url = f"http://127.0.0.1:2381/{probe}"
        expect(call(*network.enter, "curl", "-fsS", "--noproxy", "*", url), "ok\n")
    ctl = [*inside, "etcdctl", *PATIENCE,
           f"--cacert={PKI}/ca.crt", f"--cert={PKI}/peer.crt", f"--key={PKI}/peer.key"]
    expect(call(*ctl, f"--discovery-srv={DOMAIN}", "put", "key", "value"), "OK\n")
    call(*ctl, f"--endpoints=https://node.{DOMAIN}:2379", "snapshot", "save", "/tmp/backup.db")
    call(*inside, "etcdutl", "snapshot", "restore", "/tmp/backup.db", "--data-dir=/tmp/restored")
    expect(call(*inside, "etcdutl", "get", "/tmp/restored", "key"), "key\nvalue\n")
    expect(os.stat(f"{root}/var/lib/etcd/member").st_uid, user)


def runs_by_default(folder, user):
    network = Network(folder)
    root, process = unpack(folder)
    programs = call("find", root, "-type", "f", "-executable", "!", "-name", "*.so*").split()
    expect({os.path.dirname(path) for path in programs}, {f"{root}/usr/local/bin"})
    inside = enter(network, root, process, user)
    Background(f"{folder}/default.log", *inside, *process["args"]).wait_for(READY)
    expect_in("OK", call(*inside, "etcdctl", *PATIENCE, "put", "key", "value"))


def add(tap):
    tap.long_case("image: skopeo accepts it, and a second build is identical", valid)
    tap.long_case("image: at most half the size of upstream's programs", small)
    for user in (0, 1001):
        tap.long_case(f"image: runs with kubeadm's arguments as user {user}",
                      runs_for_kubeadm, user)
        tap.long_case(f"image: runs without arguments as user {user}", runs_by_default, user)
