"""Wildcard listeners, the advertised client URL, and the advice when a start fails.
Wildcards and routes are confined to a network namespace of the case."""
import json
import os
import subprocess
from pathlib import Path

import namespace
from harness import BIN, SERVER, Member, Skip, expect, expect_in

BUILD = os.environ.get("BUILD", os.path.dirname(BIN))
NO_IPV6 = {"LD_PRELOAD": f"{BUILD}/test/e2e/member/host/no_ipv6.so"}
DEFAULT = "http://localhost:2379"


def ip(*commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def add_link():
    ip("link add near type veth peer name far", "link set near up", "link set far up")


def urls_of(member, kind="clientURLs"):
    return ",".join(json.loads(member.ctl("member", "list", "-wjson"))["members"][0][kind])


def advertised(folder, program, host="0.0.0.0", url=DEFAULT):
    """Restarts the member in `folder`, and returns its client URLs."""
    m = Member(folder, "--unsafe-no-fsync", f"--advertise-client-urls={url}", program=program)
    m.flags += (f"--listen-client-urls=http://{host}:{m.port}",)
    seen = urls_of(m.start())
    m.stop()
    return seen if seen == url else seen.replace(f":{m.port}", ":PORT")


def the_default_route_gives_the_url(folder, program):
    if not program:
        raise Skip("needs ETCD_PEER")
    with namespace.own():
        add_link()
        ip("address add 192.0.2.5/24 dev near", "address add 192.0.2.6/24 dev near",
           "route add default dev near table 7")
        expect(advertised(folder, program), DEFAULT, "without a default route")
        ip("route add default via 192.0.2.1")
        expect(advertised(folder, program), "http://192.0.2.5:PORT")
        for url in ("http://127.0.0.1:2379", "http://localhost:2479", f"{DEFAULT},http://z:1"):
            expect(advertised(folder, program, url=url), url)
        for host in ("127.0.0.1", "[::]"):
            expect(advertised(folder, program, host), DEFAULT, host)
        ip("route add default via 192.0.2.1 src 192.0.2.6 metric 9")
        expect(advertised(folder, program), "http://192.0.2.6:PORT")


def defaults_with_an_ipv6_route(folder):
    if not os.path.exists("/proc/net/if_inet6"):
        raise Skip("needs IPv6")
    with namespace.own():
        add_link()
        ip("address add 2001:db8::5/64 dev near nodad", "route add ::/0 dev near")
        m = Member(folder, f"--config-file={folder}/etcd.yml")
        Path(folder, "etcd.yml").write_text(
            f"data-dir: {m.data}\nlisten-client-urls: http://0.0.0.0:{m.port}\n"
            f"listen-peer-urls: http://0.0.0.0:{m.peer_port}\n")
        expect(urls_of(m.start()), f"http://[2001:db8::5]:{m.port}")
        expect(urls_of(m, "peerURLs"), "http://localhost:2380")
        m.ctl("endpoint", "health", "--cluster")


def wildcards_without_ipv6(folder):
    with namespace.own():
        m = Member(folder, env=NO_IPV6)
        m.flags = (f"--listen-client-urls=http://[::]:{m.port}",
                   f"--listen-peer-urls=http://0.0.0.0:{m.peer_port}")
        expect(m.start().ctl("put", "a", "b"), "OK\n")


def advice_follows_the_step(folder):
    with namespace.own():
        for flag, advice in (("--listen-client-urls=http://[::1]:2379", "enable this version"),
                             ("--listen-client-urls=http://127.0.0.1:80", "choose a port above"),
                             (f"--listen-client-urls=unix://{folder}/none/s", "check the path"),
                             (f"--audit-log={folder}", "name a file instead")):
            status, log = Member(folder, flag, env=NO_IPV6,
                                 wrap=("setpriv", "--bounding-set=-net_bind_service")).fails()
            expect(status, 1)
            expect_in(f'"advice":"{advice}', log)


def a_first_start_has_lost_no_wal(folder):
    os.makedirs(f"{folder}/wal/notes")
    _, log = Member(folder, f"--wal-dir={folder}/wal").fails()
    expect_in("cannot create a WAL", log)
    expect("If the WAL is lost" in log, False, log)


def register(tap):
    tap.case("addresses: the default route gives the client URL", the_default_route_gives_the_url,
             SERVER)
    tap.long_case("addresses: upstream advertises the same", the_default_route_gives_the_url,
                  os.environ.get("ETCD_PEER"))
    tap.case("addresses: default URLs with only an IPv6 route", defaults_with_an_ipv6_route)
    tap.case("addresses: wildcards serve IPv4 where IPv6 is disabled", wildcards_without_ipv6)
    tap.case("addresses: advice follows from the step that failed", advice_follows_the_step)
    tap.case("addresses: a first start gets no advice on a lost WAL", a_first_start_has_lost_no_wal)
