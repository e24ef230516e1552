"""The manual's example cluster, with host names, a volume for each member, and authentication.

The case runs in namespaces of its own, which are the machine of the applications.
"""
import contextlib
import json
import os
import shutil
import subprocess

import resolver
import sanitizers
from builds import call, write
from disks import volume
from harness import SERVER, until
from manual import EXAMPLE, Page, checked, unattended_settings
from sites import STANDINS, A, B, C, Site, paste

OWN_ADDRESS = "10.0.0.100"
ADDRESSES = {"a": A, "b": B, "c": C}
MEMBERS = tuple(ADDRESSES)
VOLUME_MB = 1000
PROGRAM = "/var/lib/unit.program"  # what the stand-in for systemd runs
DATA_DIR = "/var/lib/etcd/default"
MEMORY_LIMIT = "96MiB"  # which a client can reach in seconds
# The gateway refuses a certificate that has a CommonName.
USERS = """issue app ca; issue kube ca
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /O=applications \\
    -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \\
    -keyout nameless.key -out nameless.crt
etcd-ctl user add kube --no-password; etcd-ctl user grant-role kube root
etcd-ctl user add app:app; etcd-ctl user grant-role app app
etcd-ctl user add jetcd:jetcd; etcd-ctl user grant-role jetcd app
etcd-ctl role grant-permission app readwrite /service/ --prefix
"""


def host(member):
    return f"{member}.{resolver.DOMAIN}"


def url(member):
    return f"https://{host(member)}:2379"


def reset_connections(member):
    """Those of the applications."""
    call("ss", "--kill", "--tcp", "dst", ADDRESSES[member])


def block(page, heading, number=0):
    """Returns commands of the manual, with names in the certificates. One names all members."""
    text = checked(Page(os.path.basename(page).removesuffix(".md")).block(heading, number))
    return text.replace("IP:$", "DNS:$").replace("IP:127", f"DNS:{resolver.DOMAIN},IP:127")


class Example:
    """`programs` is the directory of our tools, and `server` the program that the members begin
    with. Commands go to the members in `healthy`."""

    endpoints = ",".join(f"{host(member)}:2379" for member in MEMBERS)

    def __init__(self, folder, stack, programs, server):
        self.folder, self.programs, self.healthy = folder, programs, MEMBERS
        self.files = f"{folder}/files"  # the applications' certificates
        self.volumes = {m: stack.enter_context(volume(folder, "ext4", VOLUME_MB, f"volume-{m}"))
                        for m in MEMBERS}
        self.serve_names()
        self.site = Site(folder, BIN=programs, PATH=f"{STANDINS}:{programs}:{os.environ['PATH']}",
                         DATA_DIR=DATA_DIR, **sanitizers.inherited())
        call("ip", "link", "set", "hub-end", "netns", str(self.site.hub.pid))
        self.site.run("ip link set hub-end master hub up")
        self.site.run("mount -t proc proc /proc")  # where LeakSanitizer looks for its threads
        for member, address in ADDRESSES.items():
            os.symlink(address, f"{folder}/{host(member)}")
            os.rmdir(f"{folder}/{address}/lib/etcd")
            os.symlink(self.volumes[member], f"{folder}/{address}/lib/etcd")
            write(f"{folder}/{address}/etc/resolv.conf", f"nameserver {OWN_ADDRESS}\n")
            self.on(member, f"ln -s {server} {PROGRAM}")
        self.found()

    def serve_names(self):
        call("sh", "-ec", "ip link add name eth0 up type veth peer name hub-end\n"
             f"ip address add {OWN_ADDRESS}/24 dev eth0")
        resolver.private_files.cache_clear()  # those of an earlier case are in its namespace
        resolver.name_server(self.folder, f"--listen-address={OWN_ADDRESS}", *(
            f"--host-record={host(m)},{resolver.DOMAIN},{at}" for m, at in ADDRESSES.items()))
        resolver.configure(f"nameserver {OWN_ADDRESS}\n")

    def found(self):
        env = block("doc/running.md", EXAMPLE)
        for member, address in ADDRESSES.items():
            env = env.replace(address, host(member))
        env = env.replace("https://$2:2379,https://127.0.0.1:2379", "https://0.0.0.0:2379")
        for kind in ("PEER_URLS=https", "METRICS_URLS=http"):
            env = env.replace(f"LISTEN_{kind}://$2", f"LISTEN_{kind}://0.0.0.0")
        existing = "ETCD_INITIAL_CLUSTER_STATE=existing\n"
        settings = unattended_settings().replace(existing, "").replace("2GiB", MEMORY_LIMIT)
        self.site.run(env.replace("\n$3\n", f"\n{settings}$3\n"))
        self.paste(block("doc/running.md", EXAMPLE, 1)
                   + Page("security").steps("Authentication") + USERS)
        for member in MEMBERS:
            self.paste(f"tar -c ca.crt root.* env | ssh root@{host(member)} tar -x")
            self.on(member, f"cat >>/etc/default/etcd <<END\n{existing}END")
        shutil.copytree(f"{self.folder}/cluster", self.files)
        call("chmod", "-R", "a+rX", self.files)

    def on(self, member, script):
        return self.site.run(script, ADDRESSES[member])

    def paste(self, script):
        return paste(self.site, f"ETCDCTL_ENDPOINTS={','.join(map(url, self.healthy))}\n{script}")

    def log(self, member):
        with open(f"{self.folder}/{ADDRESSES[member]}/lib/unit.log", errors="replace") as file:
            return file.read()

    def is_running(self, member):
        lock = f"{self.folder}/{ADDRESSES[member]}/lib/unit.lock"
        return subprocess.run(["flock", "--nonblock", lock, "true"]).returncode != 0

    def process(self, member):
        """Returns the id of its process, or None if it has ended."""
        return self.on(member, "cat /var/lib/unit.pid") if self.is_running(member) else None

    def runs_current_server(self, member):
        return self.on(member, f"readlink -f {PROGRAM}").strip() == os.path.realpath(SERVER)

    def await_health(self):
        until(lambda: self.site.attempt("cd cluster; . ./env; etcd-ctl endpoint health")
              .returncode == 0, "three healthy members", pause_s=0.5)

    def leader(self):
        def named():
            states = [each["Status"] for each in json.loads(self.paste(
                "etcd-ctl endpoint status -w json | jq 'sort_by(.Endpoint)'"))]
            return next((member for member, state in zip(self.healthy, states)
                         if state.get("leader") == state["header"]["member_id"]), None)
        return until(named, "a leader")

    @contextlib.contextmanager
    def without(self, member):
        """Commands avoid the member. It is started afterwards, if it has ended."""
        self.healthy = tuple(other for other in MEMBERS if other != member)
        yield
        self.healthy = MEMBERS
        self.on(member, "systemctl start etcd")

    @contextlib.contextmanager
    def only_reachable(self, member):
        """The applications lose their connections to the other members."""
        for other in set(MEMBERS) - {member}:
            call("iptables", "-A", "OUTPUT", "-p", "tcp", "-d", ADDRESSES[other], "--syn",
                 "-j", "REJECT", "--reject-with=tcp-reset")
            reset_connections(other)
        yield
        call("iptables", "--flush")
