"""The units under a real systemd, with the commands of doc/backup.md."""
import re

from builds import make, read
from harness import ROOT, expect, expect_in, until
from machine import DOMAIN, serve_names
from packaged import packaged
from pki import Authority

MANUAL = read(f"{ROOT}/doc/backup.md")


def from_source(folder):
    """`make install`, with the libraries that the packages have pulled in."""
    machine = packaged(folder)
    machine.run("dpkg --purge etcd-c-server etcd-c-tools; rmdir /var/lib/etcd; userdel etcd")
    make("install", f"DESTDIR={machine.root}")
    return machine


def run(machine, script):
    """Runs commands as the manual shows them; a failure comes with the journal."""
    try:
        return machine.run('sudo() { "$@"; }\n' + script)
    except AssertionError as error:
        raise AssertionError(f"{error}\n{machine.run('journalctl -n 30 -o cat | cut -c -400')}")


def main_pid(machine):
    return int(machine.run("systemctl show --value -p MainPID etcd"))


def restore(folder, prepare):
    machine = prepare(folder)
    machine.boot()
    expect(machine.run("systemd-analyze verify --man=no etcd.service 2>&1"), "")
    expect(main_pid(machine), 0, "the server runs before it was enabled")
    run(machine, "systemctl enable --now etcd; etcdctl put key saved\n"
                 "etcdctl snapshot save backup.db; etcdctl put key later")
    expect(machine.run(f"stat -c %u /proc/{main_pid(machine)}") == "0\n", False, "it runs as root")
    section = MANUAL.split("### Restoring a single member")[1]
    recipe = "".join(re.findall(r"```sh\n(.*?)```", section, re.S)[:3])
    run(machine, f"touch /etc/default/etcd\n{recipe}")
    expect(run(machine, "etcdctl get key"), "key\nsaved\n")
    run(machine, "for _ in {1..6}; do systemctl restart etcd; done")  # above the default limit

    expect(machine.run("systemctl is-enabled etcd-backup.timer etcd-archive.service", code=None),
           "disabled\ndisabled\n")
    run(machine, "systemctl enable --now etcd-archive.service etcd-backup.timer\n"
                 "systemctl start etcd-backup.service; etcdctl put key archived")
    replay = ("rm -rf out; etcdutl snapshot restore /var/backups/etcd "
              "--data-dir out --replay /var/backups/etcd/wal; etcdutl get out key")
    until(lambda: machine.run(replay, code=None) == "key\narchived\n", "the archived write")
    machine.write("/etc/default/etcd-backup", "BACKUP_ARGS=--keep 1 --then 'cp \"$1\" /root/up'\n")
    run(machine, "systemctl start etcd-backup.service; cmp /root/up /var/backups/etcd/*.zst")
    if prepare is packaged:
        run(machine, "dpkg -r etcd-c-tools")
        seen = machine.run("systemctl is-active etcd-backup.timer etcd-archive.service", code=None)
        expect(seen, "inactive\ninactive\n", machine.run("journalctl -u etcd-archive -o cat"))
    expect_no_data_that_a_stop_deletes(machine, dynamic_user=prepare is from_source)


def expect_no_data_that_a_stop_deletes(machine, dynamic_user):
    for place, refused in (("/dev/shm", dynamic_user), ("/tmp", True), ("/var/tmp", True)):
        machine.run(f"echo ETCD_DATA_DIR={place}/etcd >/etc/default/etcd\n"
                    "systemctl restart etcd", code=int(refused))
        if not refused:
            run(machine, f"ls {place}/etcd/member/wal; touch {place}/etcd/kept\n"
                         f"systemctl restart etcd; ls {place}/etcd/kept")


def upgrade(folder):
    machine = packaged(folder)
    machine.boot()
    run(machine, "systemctl enable --now etcd; etcdctl put key value")
    before = main_pid(machine)
    run(machine, "dpkg -i later.deb")
    expect(main_pid(machine) in (0, before), False, "the upgrade did not restart the server")
    expect(run(machine, "etcdctl get key"), "key\nvalue\n")
    run(machine, "dpkg -r etcd-c-server")
    expect(main_pid(machine), 0, "the server runs after its removal")


def sandbox(folder):
    """The service is m1 of three members, with mutual TLS and discovery by SRV records."""
    machine = packaged(folder)
    ca = Authority(f"{machine.root}/etc", "pki")
    ca.issue("member", names=[f"m{n}.{DOMAIN}" for n in (1, 2, 3)] + [DOMAIN, "127.0.0.1"])
    machine.run("chown -R root:etcd /etc/pki; chmod 640 /etc/pki/*.key")
    for n in (1, 2, 3):
        settings = {
            "NAME": f"m{n}", "MEMORY_MLOCK": "true",
            "LISTEN_CLIENT_URLS": f"https://127.0.0.1:{n}2379",
            "ADVERTISE_CLIENT_URLS": f"https://m{n}.{DOMAIN}:{n}2379",
            "LISTEN_PEER_URLS": f"https://127.0.0.1:{n}2380",
            "INITIAL_ADVERTISE_PEER_URLS": f"https://m{n}.{DOMAIN}:{n}2380",
            "DISCOVERY_SRV": DOMAIN}
        for side in ("", "PEER_"):
            settings |= {f"{side}CERT_FILE": "/etc/pki/member.crt",
                         f"{side}KEY_FILE": "/etc/pki/member.key",
                         f"{side}TRUSTED_CA_FILE": "/etc/pki/pki.crt"}
        machine.write("/etc/default/etcd" if n == 1 else f"/etc/default/m{n}",
                      "".join(f"ETCD_{name}={value}\n" for name, value in settings.items()))
    # A forbidden system call now ends the server, instead of failing unnoticed.
    machine.write("/etc/systemd/system/etcd.service.d/strict.conf",
                  "[Service]\nSystemCallErrorNumber=\nRestart=no\n")
    machine.boot()
    serve_names(folder, machine.init, *(
        f"--srv-host=_etcd-server-ssl._tcp.{DOMAIN},m{n}.{DOMAIN},{n}2380" for n in (1, 2, 3)))
    for name in ("m2", "m3"):
        run(machine, f"systemd-run -u {name} -p EnvironmentFile=/etc/default/{name} etcd")
    ctl = (f"etcdctl --endpoints https://m1.{DOMAIN}:12379 --cacert /etc/pki/pki.crt "
           "--cert /etc/pki/member.crt --key /etc/pki/member.key")
    run(machine, f"systemctl start etcd; {ctl} put key value; {ctl} endpoint health --cluster\n"
                 f"{ctl} user add root:secret; {ctl} defrag; {ctl} snapshot save backup.db\n"
                 "systemctl reload etcd")
    until(lambda: "reloaded files" in machine.run("journalctl -u etcd"), "the reload", pause_s=0.2)
    status = machine.run(f"cat /proc/{main_pid(machine)}/status")
    expect_in("Seccomp:\t2", status)
    expect(int(re.search(r"VmLck:\s*(\d+)", status)[1]) > 0, True, "locked memory")
    expect(machine.run("systemctl show --value -p LimitMEMLOCK etcd"), "infinity\n")
    run(machine, "systemctl stop etcd")
    expect(machine.run("systemctl show --value -p Result etcd"), "success\n")


def add(tap):
    tap.long_case("systemd: the manual's restore and backups, packaged", restore, packaged)
    tap.long_case("systemd: the manual's restore and backups, from source", restore, from_source)
    tap.long_case("systemd: an upgrade restarts the server, and removal stops it", upgrade)
    tap.long_case("systemd: the sandbox allows a cluster, TLS, DNS and locked memory", sandbox)
