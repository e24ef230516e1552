"""The Debian packages, installed on bare systems."""
import re

from builds import call
from harness import expect, expect_in
from machine import Machine
from packaged import later_server, packages
from ports import free_ports
from sources import head, session

# Names, owners, modes, times and contents of the data.
DATA = ("find /var/lib/etcd -printf '%p %u %m %T@\\n' | sort\n"
        "find /var/lib/etcd -type f | sort | xargs sha256sum")


def serve(machine, *commands):
    """Runs etcdctl commands against a server on /var/lib/etcd/default; returns their output."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    return machine.run(
        "setpriv --reuid etcd --regid etcd --clear-groups etcd --data-dir /var/lib/etcd/default "
        f"--listen-client-urls {client} --advertise-client-urls {client} "
        f"--listen-peer-urls {peer} &\n"
        + "".join(f"etcdctl --endpoints {client} {command}\n" for command in commands)
        + "kill $!; wait")


def lintian(_folder):
    seen = call("lintian", "--fail-on=error", *packages())
    expect(re.findall(r"^E: .*", seen, re.M), [])
    for package in packages():
        expect_in("libssl3", call("dpkg-deb", "--field", package, "Depends"), package)


def install(folder):
    machine = Machine(folder)
    machine.put(*packages(), later_server(folder))
    machine.install("./etcd-c-tools_*.deb")
    machine.run("etcdctl version; etcdutl version")
    machine.run("command -v etcd || getent passwd etcd || test -e /var/lib/etcd", code=1)
    machine.install("./etcd-c-server_*.deb")
    expect(machine.run("stat -c '%U %G %a' /var/lib/etcd"), "etcd etcd 700\n")
    machine.run("ls /usr/share/etcd-c/{alerts.yml,dashboard.json} /etc/default/etcd")
    expect(session(machine), {head()})

    serve(machine, "put kept yes")
    machine.run("echo ETCD_NAME=edited >>/etc/default/etcd")
    data = machine.run(DATA)
    for step in ("install ./later.deb", "remove etcd-c-server"):
        machine.run(f"apt-get -qy {step}; grep -x ETCD_NAME=edited /etc/default/etcd")
        expect(machine.run(DATA), data, step)
    machine.run("apt-get -qy purge etcd-c-server; test ! -e /etc/default/etcd")
    expect(machine.run(DATA), data, "purge")
    machine.install("./etcd-c-server_*.deb")
    expect(serve(machine, "get kept"), "kept\nyes\n")


def interrupted_apt(machine):
    """apt stops at the question about the edited settings, and the user tries a purge."""
    machine.run("apt-get install -qy ./etcd-c-*.deb", code=100)
    machine.run("dpkg --purge etcd-server")


def unpack_without_apt(machine):
    machine.run("dpkg --unpack etcd-c-*.deb")


def replace_debians(folder, begin):
    machine = Machine(folder)
    machine.install("etcd-server etcd-client")
    serve(machine, "put kept yes")
    data = machine.run(DATA)
    machine.put(*packages())
    machine.run("echo ETCD_NAME=edited >>/etc/default/etcd")
    begin(machine)
    machine.install("--fix-broken -o Dpkg::Options::=--force-confold")
    expect_in("etcd in C", machine.run("etcd --version"))
    machine.run("dpkg --purge etcd-server etcd-client; grep -x ETCD_NAME=edited /etc/default/etcd")
    expect(machine.run(DATA), data, "after purging Debian's packages")
    expect(serve(machine, "get kept"), "kept\nyes\n")


def half_an_account(folder):
    machine = Machine(folder)
    machine.put(*packages())
    for prepare in ("useradd --system --gid nogroup etcd", "groupadd --gid 2000 etcd",
                    "groupadd --gid 2000 etcd; useradd --gid etcd etcd; groupdel --force etcd"):
        machine.run(prepare)
        machine.install("./etcd-c-*.deb")
        expect_in("etcd", machine.run("id -Gn etcd", code=None).split(), prepare)
        expect(serve(machine, "put key value"), "OK\n", prepare)
        machine.run("dpkg --purge etcd-c-server; rm -r /var/lib/etcd; userdel etcd\n"
                    "! getent group etcd || groupdel etcd")


def add(tap):
    tap.long_case("deb: lintian finds no error", lintian)
    tap.long_case("deb: install and use; upgrade, removal and purge keep the data", install)
    for how, begin in (("an interrupted apt", interrupted_apt), ("dpkg", unpack_without_apt)):
        tap.long_case(f"deb: {how} replaces Debian's packages, and their data is kept",
                      replace_debians, begin)
    tap.long_case("deb: the user etcd or its group exists already", half_an_account)
