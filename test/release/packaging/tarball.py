"""The archive of static programs: its layout, and a cluster in an empty and in a foreign root."""
import os
import platform
import re
import signal
import subprocess
from pathlib import Path

from builds import BUILD, Background, call, product, read, variable, write
from harness import BIN, DEADLINE_S, Member, expect, expect_in
from image import PATIENCE, READY
from machine import DOMAIN, Machine, Network, child_of, serve_names
from pki import Authority
from tls_members import TlsMember

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
FILES = {"etcd-server": "etcd", "etcd-ctl": "etcdctl", "etcd-utl": "etcdutl"}
PORTS = {"a": 2379, "b": 2479, "c": 2579}  # for clients, in a private network; the next for peers
# No handshake works with this configuration, and the module belongs to the host's libcrypto.
FOREIGN_OPENSSL = """openssl_conf = init
[init]
providers = providers
[providers]
legacy = legacy
[legacy]
activate = 1
"""


def unpack(folder, architecture):
    name = f"etcd-v3.7.5-linux-{architecture}"
    call("tar", "-xf", product("tarball", f"{name}.tar.gz"), cwd=folder)
    return f"{folder}/{name}"


def emulator(architecture):
    machine = MACHINES[architecture]
    return [] if machine == platform.machine() else [f"qemu-{machine}"]


def three_files_alone(folder):
    """Beside each other, and then in two directories of PATH."""
    for ours, theirs in FILES.items():
        call("install", "-D", f"{BIN}/{ours}", f"{folder}/bin/{theirs}")
    member = Member(folder, program=f"{folder}/bin/etcd").start()
    member.ctl("put", "key", "value")
    ctl = (f"{folder}/bin/etcdctl", *PATIENCE, f"--endpoints={member.endpoint}")
    env = {"PATH": f"{folder}/none::{folder}"}
    call("install", "/bin/false", f"{folder}/bin/etcd-utl")  # left by an earlier installation
    call(*ctl, "backup", f"{folder}/backups", env=env)
    os.remove(f"{folder}/bin/etcd-utl")
    os.rename(f"{folder}/bin/etcdutl", f"{folder}/etcdutl")
    call(*ctl, "snapshot", "restore", f"{folder}/backups", f"--data-dir={folder}/new", env=env)
    expect(call(f"{folder}/etcdutl", "get", f"{folder}/new", "key"), "key\nvalue\n")
    call("install", "/bin/false", f"{folder}/bin/etcdutl")
    done = subprocess.run([*ctl, "backup", f"{folder}/backups"], env=env, text=True,
                          capture_output=True)
    expect_in("bin/etcdutl, which must be of this release", done.stderr)


def expect_service(folder, server, ctl, wrap=()):
    """With TLS, a name to look up, and a configuration of OpenSSL that must be ignored."""
    env = {"OPENSSL_CONF": write(f"{folder}/openssl.cnf", FOREIGN_OPENSSL)}
    member = TlsMember(folder, program=server, wrap=wrap, env=env)
    member.add_flags(f"--listen-peer-urls=http://localhost:{member.peer_port}").start()
    words = (*wrap, ctl, *PATIENCE, *member.credentials, f"--endpoints={member.url}")
    call(*words, "put", "key", "value" * 200, env=env)
    call(*words, "snapshot", "save", f"{folder}/backup.db", env=env)
    expect(call(f"{BIN}/etcd-utl", "get", f"{folder}/backup.db", "key"), f"key\n{'value' * 200}\n")


def links_statically(folder):
    expect_service(folder, f"{BUILD}/static/etcd-server", f"{BUILD}/static/etcd-ctl")


def complete(folder, architecture):
    top = unpack(folder, architecture)
    expect(os.listdir(folder), [os.path.basename(top)])
    for name in (*FILES.values(), "etcd-wal", "etcd-snap"):
        path = Path(top, name)
        expect((path.is_symlink(), path.stat().st_nlink), (False, 1), name)
        headers = call("readelf", "--wide", "--headers", "--dynamic", str(path))
        expect(re.findall(r"INTERP|NEEDED|\.symtab| RWE ", headers), [], name)
        expect_in("Position-Independent", headers)
    for name in (*FILES, "etcd-wal", "etcd-snap", "etcd-dump-logs"):
        expect_in("etcd in C: ", call(*emulator(architecture), f"{top}/{name}", "--version"))
    listed = re.findall(r"^\| (\S+) \| \d\S+ \| \S+ \d\S+ \|$", read(f"{top}/README.md"), re.M)
    expect(listed[1:], variable("LIBRARY_PACKAGES").split(), "after libgcc")
    for name in (*listed, "common-licenses/LGPL-2.1"):
        expect_in("copyright", read(f"{top}/licenses/{name}").lower())
    expect_service(folder, f"{top}/etcd", f"{top}/etcdctl", emulator(architecture))


class Root:
    """A directory with the three files, whose programs run in a private network with DNS."""

    def __init__(self, folder, root):
        self.folder, network = folder, Network(folder)
        top = unpack(folder, call("dpkg", "--print-architecture").strip())
        call("install", "-Dt", f"{root}/opt", *(f"{top}/{name}" for name in FILES.values()))
        ca = Authority(folder, "ca")
        own = ca.issue("own", names=[DOMAIN, *(f"{name}.{DOMAIN}" for name in PORTS)])
        call("cp", ca.cert, own.cert, own.key, root)
        serve_names(folder, network.pid, *(
            f"--srv-host=_etcd-{kind}-ssl._tcp.{DOMAIN},{name}.{DOMAIN},{port + offset}"
            for name, port in PORTS.items() for offset, kind in enumerate(("client", "server"))))
        os.makedirs(f"{root}/proc", exist_ok=True)
        self.enter = [*network.enter, "env", "-i", "/usr/bin/unshare", "--mount-proc",
                      f"--root={root}"]

    def ctl(self, *words):
        return call(*self.enter, "/opt/etcdctl", *PATIENCE, f"--discovery-srv={DOMAIN}",
                    "--cacert=/ca.crt", "--cert=/own.crt", "--key=/own.key", *words)

    def start(self, data):
        files = ("cert-file=/own.crt", "key-file=/own.key", "trusted-ca-file=/ca.crt")
        members = [Background(
            f"{self.folder}/{name}.log", *self.enter, "/opt/etcd", *member_flags(name, data),
            f"--discovery-srv={DOMAIN}", "--sandbox=required",
            f"--listen-peer-urls=https://127.0.0.1:{port + 1}",
            f"--listen-client-urls=https://127.0.0.1:{port}",
            f"--advertise-client-urls=https://{name}.{DOMAIN}:{port}",
            *(f"--{side}{flag}" for side in ("", "peer-") for flag in (*files, "client-cert-auth")))
            for name, port in PORTS.items()]
        return [member.wait_for(READY) for member in members]


def peer_url(name):
    return f"https://{name}.{DOMAIN}:{PORTS[name] + 1}"


def member_flags(name, data):
    return [f"--name={name}", f"--data-dir=/{data}/{name}",
            f"--initial-advertise-peer-urls={peer_url(name)}"]


def serve_and_restore(root):
    members = root.start("first")
    root.ctl("put", "key", "saved")
    root.ctl("backup", "/backups")
    root.ctl("put", "key", "later")
    root.ctl("defrag", "--cluster")
    for member in members:
        os.kill(child_of(member.child.pid), signal.SIGTERM)
        expect(member.child.wait(DEADLINE_S), -signal.SIGTERM, read(member.log))
    cluster = ",".join(f"{name}={peer_url(name)}" for name in PORTS)
    for name in PORTS:
        call(*root.enter, "/opt/etcdutl", "snapshot", "restore", "/backups",
             *member_flags(name, "second"), f"--initial-cluster={cluster}")
    root.start("second")
    expect(root.ctl("get", "key"), "key\nsaved\n")
    expect(root.ctl("member", "list").count(", started, "), len(PORTS))


def in_an_empty_root(folder):
    """It has /proc, but no /etc, /dev or /tmp."""
    serve_and_restore(Root(folder, f"{folder}/root"))


def in_debian_13(folder):
    machine = Machine(folder, "trixie")
    machine.install("libnss-myhostname openssl")
    machine.write("/etc/nsswitch.conf", "hosts: myhostname files dns\n")
    machine.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
    machine.write("/etc/ssl/openssl.cnf", FOREIGN_OPENSSL)
    serve_and_restore(Root(folder, machine.root))


def add(tap):
    tap.case("tarball: etcd, etcdctl and etcdutl work alone", three_files_alone)
    tap.case("tarball: the server and the client link statically", links_statically)
    for architecture in MACHINES:
        tap.long_case(f"tarball: complete and working for {architecture}", complete, architecture)
    tap.long_case("tarball: a cluster, a backup and a restore in an empty root", in_an_empty_root)
    tap.long_case("tarball: the same on Debian 13, with modules of NSS and OpenSSL", in_debian_13)
