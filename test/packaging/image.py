"""The OCI image: its format and contents, and its server run unpacked."""
import json
import os

from commands import Background, call, make, product, variable, write
from harness import DEADLINE_S, Skip, expect, expect_in
from machine import DOMAIN, Network, needs_root, serve_names
from pki import Authority

READY = "ready to serve client requests"
PATIENCE = (f"--dial-timeout={DEADLINE_S}s", f"--command-timeout={DEADLINE_S}s")
PKI = "/etc/kubernetes/pki/etcd"
# The static pod that kubeadm writes, with a DNS name for the node.
KUBEADM = f"""etcd --advertise-client-urls=https://node.{DOMAIN}:2379 --cert-file={PKI}/server.crt
    --client-cert-auth=true --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true
    --initial-advertise-peer-urls=https://node.{DOMAIN}:2380
    --initial-cluster=node=https://node.{DOMAIN}:2380 --key-file={PKI}/server.key
    --listen-client-urls=https://127.0.0.1:2379 --listen-metrics-urls=http://127.0.0.1:2381
    --listen-peer-urls=https://127.0.0.1:2380 --name=node --peer-cert-file={PKI}/server.crt
    --peer-client-cert-auth=true --peer-key-file={PKI}/server.key
    --peer-trusted-ca-file={PKI}/etcd.crt --snapshot-count=10000 --trusted-ca-file={PKI}/etcd.crt
    --watch-progress-notify-interval=5s""".split()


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
    call("skopeo", "copy", f"oci-archive:{archive()}", f"docker-archive:{folder}/docker.tar")
    first = call("sha256sum", archive())
    make("image")
    expect(call("sha256sum", archive()), first, "a second build")


def small(folder):
    needs_root()
    if not os.environ.get("UPSTREAM"):
        raise Skip("UPSTREAM does not name upstream's programs")
    theirs = sum(os.path.getsize(f"{os.environ['UPSTREAM']}/{name}")
                 for name in ("etcd", "etcdctl", "etcdutl"))
    ours = int(call("du", "--bytes", "--summarize", unpack(folder)[0]).split()[0])
    print(f"# unpacked {ours}, archive {os.path.getsize(archive())}, upstream {theirs} bytes")
    expect(ours <= theirs / 2, True)


def runs(folder, user):
    network = Network(folder)
    root, process = unpack(folder)
    programs = call("find", root, "-type", "f", "-executable", "!", "-name", "*.so*").split()
    expect({os.path.dirname(path) for path in programs}, {f"{root}/usr/local/bin"})
    inside = [*network.enter, "env", "-i", *process["env"], "/usr/bin/unshare", "--mount-proc",
              f"--root={root}", f"--wd={process['cwd']}", f"--setuid={user}", f"--setgid={user}"]

    Authority(os.path.dirname(root + PKI), "etcd").issue("server", names=[DOMAIN, f"node.{DOMAIN}"])
    call("chown", "-R", str(user), root + PKI)
    write(f"{root}/etc/resolv.conf", "nameserver 127.0.0.1\n")
    serve_names(folder, network.pid,
                f"--srv-host=_etcd-client-ssl._tcp.{DOMAIN},node.{DOMAIN},2379")
    Background(f"{folder}/server.log", *inside, *KUBEADM).wait_for(READY)
    for probe in ("livez", "readyz"):
        url = f"http://127.0.0.1:2381/{probe}"
        expect(call(*network.enter, "curl", "-fsS", "--noproxy", "*", url), "ok\n")
    ctl = [*inside, "etcdctl", *PATIENCE,
           f"--cacert={PKI}/etcd.crt", f"--cert={PKI}/server.crt", f"--key={PKI}/server.key"]
    expect(call(*ctl, f"--discovery-srv={DOMAIN}", "put", "key", "value"), "OK\n")
    call(*ctl, f"--endpoints=https://node.{DOMAIN}:2379", "snapshot", "save", "/tmp/backup.db")
    call(*inside, "etcdutl", "snapshot", "restore", "/tmp/backup.db", "--data-dir=/tmp/restored")
    expect(call(*inside, "etcdutl", "get", "/tmp/restored", "key"), "key\nvalue\n")
    expect(os.stat(f"{root}/var/lib/etcd/member").st_uid, user)

    os.mkdir(f"{folder}/second")
    inside[:len(network.enter)] = Network(f"{folder}/second").enter
    Background(f"{folder}/default.log", *inside, *process["args"]).wait_for(READY)
    expect_in("OK", call(*inside, "etcdctl", *PATIENCE, "put", "key", "value"))


def add(tap):
    tap.long_case("image: skopeo accepts it, and a second build is identical", valid)
    tap.long_case("image: at most half the size of upstream's programs", small)
    for user in (0, 1001):
        tap.long_case(f"image: runs with kubeadm's arguments and with none, as user {user}",
                      runs, user)
