"""Renewals at a follower, which forwards them to the leader, while names do not resolve or a URL
drops packets."""
import contextlib
import http.client
import json
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import kinds
import resolver
from cluster import Cluster
from harness import DEADLINE_S, expect, until
from hosts import await_cluster, members
from names import dropping
from resolver import DOMAIN

LEASES = 24
TTL_S = 600
RESTARTS = 40
CLIENTS = 12
DOWN_S = 0.3
DIAL_TIMEOUT_S = 2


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


def longest_renewal_s(m, lease, ended):
    """Renews five times a second. A renewal that fails is repeated, and its time goes on."""
    def renewed():
        connection.request("POST", "/v3/lease/keepalive", json.dumps({"ID": lease}))
        return b'"TTL"' in connection.getresponse().read()

    longest_s = 0
    with contextlib.closing(http.client.HTTPConnection(m.endpoint)) as connection:
        while not ended.wait(0.2):
            began = time.monotonic()
            until(renewed, f"a renewal at {m}")
            longest_s = max(longest_s, time.monotonic() - began)
    return longest_s


@kinds.timing
def leader_restarts_beside_dead_urls(folder):
    """It dies again about when a dial to its second URL times out. A follower that then only went
    round the URLs would be refused at the first one, and wait at the second once more."""
    cluster = Cluster(folder, "--unsafe-no-fsync").start()
    leader, ended = cluster.leader(), threading.Event()
    with contextlib.ExitStack() as stack:
        for m in cluster.members:
            stack.enter_context(dropping("127.0.0.2", m.peer_port))
            leader.insist("member", "update", m.hex_id,
                          f"--peer-urls={m.peer_url},http://127.0.0.2:{m.peer_port}")
        pool = stack.enter_context(ThreadPoolExecutor(CLIENTS))
        stack.callback(ended.set)
        waits = [pool.submit(longest_renewal_s, cluster.others(leader)[i % 2],
                             int(leader.ctl("lease", "grant", str(TTL_S)).split()[1], 16), ended)
                 for i in range(CLIENTS)]
        for _ in range(RESTARTS):
            leader.kill()
            time.sleep(DOWN_S)  # the fault itself
            cluster.make_leader(leader.start())
            leader.await_ticks(15)
    longest_s = max(wait.result() for wait in waits)
    print(f"# the longest renewal took {longest_s:.2f} s")
    expect(longest_s < DIAL_TIMEOUT_S, True, f"a renewal of {longest_s:.1f} s")


def add(tap):
    tap.case("a follower renews leases while the name server is silent", name_server_falls_silent)
    tap.long_case("renewals outlast restarts of a leader whose second URL drops packets",
                  leader_restarts_beside_dead_urls)
