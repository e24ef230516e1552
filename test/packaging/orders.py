"""Our packages and Debian's replace each other, in the orders that apt and dpkg allow."""
import re

from commands import call, read
from debs import DATA, packages, serve
from harness import ROOT, expect, expect_in
from machine import Machine

APT = "apt-get -qy --no-install-recommends -o Dpkg::Options::=--force-confold"
SERVER, TOOLS = "./etcd-c-server_*.deb", "./etcd-c-tools_*.deb"
LINK = "/etc/systemd/system/multi-user.target.wants/etcd.service"
OURS, DEBIANS = "ours", "Debian's"
# Each command, and whose server the machine has after it. The walk starts with Debian's.
WALK = (
    (f"{APT} install {TOOLS}", DEBIANS),
    (f"{APT} install --reinstall {TOOLS}", DEBIANS),
    (f"{APT} purge etcd-c-tools", DEBIANS),
    (f"{APT} install {SERVER} {TOOLS}", OURS),
    (f"{APT} install etcd-server", DEBIANS),
    (f"{APT} purge etcd-c-server", DEBIANS),
    (f"{APT} install --purge {SERVER}", OURS),
    (f"{APT} install --purge etcd-server", DEBIANS),
    (f"{APT} install {SERVER}", OURS),
    (f"{APT} purge etcd-server", OURS),
    (f"{APT} install etcd-server etcd-client", DEBIANS),
    (f"{APT} install {SERVER} {TOOLS}", OURS),
    (f"{APT} remove etcd-c-server", None),
    (f"{APT} purge etcd-server etcd-client", None),
    (f"{APT} install {SERVER}", OURS),
)
# dpkg alone purges Debian's package before ours is configured.
DPKG_WALK = (
    (f"{APT} install etcd-server", DEBIANS),
    (f"dpkg --unpack {SERVER}; dpkg --purge etcd-server; dpkg --force-confold --configure -a",
     OURS),
    (f"{APT} install etcd-server", DEBIANS),
    (f"echo etcd-server purge | dpkg --set-selections; dpkg --force-confold -i {SERVER}", OURS),
)


def whose(machine, program):
    said = machine.run(f"! command -v {program} || {program} --version || echo other")
    return None if not said else OURS if "etcd in C" in said else DEBIANS


def walk(folder, suite):
    machine = Machine(folder, suite)
    machine.put(*packages())
    machine.install("systemd etcd-server etcd-client")
    serve(machine, "put kept yes")
    machine.run("echo ETCD_NAME=edited >>/etc/default/etcd")
    data, debians_utl = machine.run(DATA), whose(machine, "etcdutl")
    # Debian 12 has units in /lib and 13 in /usr/lib, which dpkg takes for different directories.
    native = "VERSION_CODENAME=" + suite in read("/etc/os-release")
    for command, server in WALK + (DPKG_WALK if native else ()):
        machine.run(command)
        expect(machine.run(DATA), data, command)
        expect(machine.run("dpkg --audit; tail -1 /etc/default/etcd"), "ETCD_NAME=edited\n",
               command)
        expect(whose(machine, "etcd"), server, command)
        if server:
            expect(machine.run(f"systemctl is-enabled etcd; ls {LINK}", code=None).split(),
                   ["enabled", LINK], command)
        utl = OURS if whose(machine, "etcd-utl") else debians_utl
        expect(whose(machine, "etcdutl"), utl, command)
    expect(serve(machine, "get kept"), "kept\nyes\n")

    machine.run(f"{APT} purge etcd-c-server etcd-c-tools")
    expect(machine.run("dpkg-divert --list '*etcd*'; find /etc/systemd -name etcd.service"), "")
    machine.run("id etcd; test -d /var/lib/etcd/default/member")


def go_back(folder, suite):
    machine = Machine(folder, suite)
    machine.put(*packages())
    machine.install(f"systemd {SERVER} {TOOLS}")
    # The booted machine has no network.
    machine.install("--download-only etcd-server etcd-client")
    call("sh", "-c", f"cp {machine.downloads}/etcd-*.deb {machine.root}/var/cache/apt/archives")
    machine.write("/etc/hosts", "127.0.0.1 localhost\n")  # only our server can do without
    machine.boot()
    machine.run("systemctl enable --now etcd; etcdctl put kept yes")
    block = re.search(r"```sh\n(etcdctl snapshot save back.*?)```",
                      read(f"{ROOT}/doc/installing.md"), re.S)[1]
    machine.run(f'sudo() {{ "$@"; }}; apt() {{ {APT} "$@"; }}\n{block}')
    machine.run(f"{APT} purge etcd-c-server etcd-c-tools; systemctl is-enabled etcd")
    expect(whose(machine, "etcd"), DEBIANS)
    expect_in("kept\nyes\n", machine.run("etcdctl get kept"))


def add(tap):
    for suite in ("bookworm", "trixie"):
        tap.long_case(f"deb: replacing and purging keep the data and the server on {suite}",
                      walk, suite)
        tap.long_case(f"deb: the manual's way back to Debian's server works on {suite}",
                      go_back, suite)
