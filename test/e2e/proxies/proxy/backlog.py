"""Node's etcd3 loses no event if its server restarts between two parts of a backlog."""
import os
import subprocess

import pinned
from harness import DEADLINE_S, expect
from proxied import CLIENTS, before_upstream, client, plain, setup

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "backlog.js")


def resumes(folder, through_proxy, count):
    m, proxy, direct, _ = setup(folder)
    server = proxy if through_proxy else m
    for n in range(count):
        direct.put(f"k/{n}", "v" * 3000)
    node = CLIENTS.enter_context(subprocess.Popen(
        [*pinned.etcd3s_node(folder), PROGRAM, server.endpoint],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    CLIENTS.callback(node.kill)
    expect(node.stdout.readline(), "paused\n")
    server.kill()
    server.start()
    expect(client(m).put("k/end").code, 0)
    expect(node.communicate("\n", DEADLINE_S)[0], f"{count}\n", "the number of events")


def register(tap):
    title = "backlog: Node's client resumes at"
    tap.long_case(f"{title} a member", plain, lambda folder: resumes(folder, False, 900))
    tap.long_case(f"{title} the proxy", plain, lambda folder: resumes(folder, True, 900))
    # Upstream's members split a backlog only after 1,000 revisions.
    tap.long_case(f"{title} the proxy before upstream", before_upstream,
                  lambda folder: resumes(folder, True, 1500))
