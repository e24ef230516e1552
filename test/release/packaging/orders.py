"""Our packages and Debian's replace each other, in the orders that apt and dpkg allow."""
import re

from builds import call, read
from debs import DATA, serve
from harness import ROOT, expect, expect_in
from machine import Machine
from packaged import packages
from sources import built_on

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
    # dpkg alone purges Debian's package before ours is configured.
    (f"{APT} install etcd-server", DEBIANS),
    (f"dpkg --unpack {SERVER}; dpkg --purge etcd-server; dpkg --force-confold --configure -a",
     OURS),
    (f"{APT} install etcd-server", DEBIANS),
    (f"echo etcd-server purge | dpkg --set-selections; dpkg --force-confold -i {SERVER}", OURS),
)
# Debian's package is purged while it is the installed one, which takes the settings along.
LAST_WALK = (
    (f"{APT} install etcd-server", DEBIANS),
    (f"{APT} install --reinstall etcd-server", DEBIANS),
    (f"{APT} purge etcd-server", None),
    (f"{APT} install {SERVER}", OURS),
    (f"{APT} install --purge etcd-server", DEBIANS),
    (f"{APT} purge etcd-server", None),
    (f"{APT} install {SERVER}", OURS),
)


def with_packages(folder, suite):
    """Debian 12 has units in /lib and 13 in /usr/lib, so each gets packages of its own."""
    machine = Machine(folder, suite)
    native = f"VERSION_CODENAME={suite}" in read("/etc/os-release")
    machine.put(*(packages() if native else built_on(suite)))
    return machine


def whose(machine, program):
    said = machine.run(f"! command -v {program} || {program} --version || echo other")
    return None if not said else OURS if "etcd in C" in said else DEBIANS


def walk(folder, suite):
    machine = with_packages(folder, suite)
    machine.install("systemd etcd-server etcd-client")
    serve(machine, "put kept yes")
    machine.run("echo ETCD_NAME=edited >>/etc/default/etcd")
    data, debians_utl = machine.run(DATA), whose(machine, "etcdutl")
    for step, (command, server) in enumerate(WALK + LAST_WALK):
        machine.run(command)
        expect(machine.run(DATA), data, command)
        expect(machine.run("dpkg --audit"), "", command)
        if step < len(WALK):
            expect(machine.run("tail -1 /etc/default/etcd"), "ETCD_NAME=edited\n", command)
        expect(whose(machine, "etcd"), server, command)
        if server:
            expect(machine.run(f"systemctl is-enabled etcd; ls {LINK}", code=None).split(),
                   ["enabled", LINK], command)
        utl = OURS if whose(machine, "etcd-utl") else debians_utl
        expect(whose(machine, "etcdutl"), utl, command)
    expect(serve(machine, "get kept"), "kept\nyes\n")

    machine.run(f"{APT} purge etcd-c-server etcd-c-tools")
    expect(machine.run("dpkg-divert --list '*etcd*'; find /etc/systemd -name etcd.service"), "")
    machine.run("id etcd; test -d /var/lib/etcd/default/member; ! ls /etc/dpkg/dpkg.cfg.d/etcd*")
    expect(machine.run("find /etc/apt -name '*etcd*'"), "")


def go_back(folder, suite):
    machine = with_packages(folder, suite)
    machine.install(f"systemd {SERVER} {TOOLS}")
    # The booted machine has no network.
    machine.install("--download-only etcd-server etcd-client")
    call("sh", "-c", f"cp {machine.downloads}/etcd-*.deb {machine.root}/var/cache/apt/archives")
    machine.write("/etc/hosts", "127.0.0.1 localhost\n")  # only our server can do without
    machine.boot()
    machine.run("systemctl enable --now etcd; etcdctl put kept yes")

    # Without the manual, apt refuses, wherever the settings put the store.
    refused = f"{APT} install etcd-server 2>&1"
    expect_in("cannot open /var/lib/etcd/default/", machine.run(refused, code=100))
    expect((whose(machine, "etcd"), machine.run("etcdctl get kept")), (OURS, "kept\nyes\n"))
    machine.run("ln -s /var/lib/etcd/default /srv/data\n"
                "echo -e '\\tETCD_DATA_DIR = \"/srv/data\" \\r' >>/etc/default/etcd")
    expect_in("cannot open /srv/data/", machine.run(refused, code=100))
    machine.run("sed -i '$d' /etc/default/etcd")

    # The user insists, finds that Debian's server does not start, and purges it.
    expect_in("cannot open", machine.run(f"{APT} remove etcd-c-server; {APT} install etcd-server"))
    machine.run(f"! systemctl is-active etcd || exit 1; {APT} purge etcd-server\n"
                f"{APT} install {SERVER}; systemctl start etcd")
    expect(machine.run("etcdctl get kept"), "kept\nyes\n")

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
