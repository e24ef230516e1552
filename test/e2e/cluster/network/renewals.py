"""Renewals at a follower, which forwards them to the leader, while names do not resolve."""
import json
import socket
import subprocess

import resolver
from harness import DEADLINE_S, expect, until
from hosts import await_cluster, members
from resolver import DOMAIN

LEASES = 24
TTL_S = 600


def follower_of(cluster):
    def find():
        return next((m for m in cluster if "\netcd_server_is_leader 0" in m.http("/metrics")[2]
                     and "\netcd_server_has_leader 1" in m.http("/metrics")[2]), None)
    return until(find, "a follower")


def renew(m, leases):
    """Returns the TTLs that one stream gets for the leases."""
    body = "".join(json.dumps({"ID": lease}) for lease in leases).encode()
    done = subprocess.run(["curl", "-sS", f"-m{DEADLINE_S}", "-d@-",
                           f"http://{m.endpoint}/v3/lease/keepalive"], input=body,
                          stdout=subprocess.PIPE, check=True)
    return [json.loads(line).get("result", {}).get("TTL") for line in done.stdout.splitlines()]


def name_server_falls_silent(folder):
    """The follower has a connection to the leader, and no further dial can succeed."""
    resolver.name_server(folder)
    cluster = members(folder, [f"m0.{DOMAIN}", f"m1.{DOMAIN}"], "--election-timeout=2000")
    await_cluster([m.spawn() for m in cluster])
    leases = [int(cluster[0].ctl("lease", "grant", str(TTL_S)).split()[1], 16)
              for _ in range(LEASES)]
    follower = follower_of(cluster)
    expect(renew(follower, leases[:1]), [str(TTL_S)])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.2", 53))
        resolver.configure("nameserver 127.0.0.2\noptions timeout:30 attempts:5\n")
        expect(renew(follower, leases), [str(TTL_S)] * LEASES)


def add(tap):
    tap.case("a follower renews leases while the name server is silent", name_server_falls_silent)
