"""What happens to the cluster. Each event yields when the applications are to be judged.

It gets the leader, at which all applications have their streams. A fault of that member lasts until
the judgement has ended.
"""
import base64
import contextlib
import http.client
import json
import os
import random
import ssl
import subprocess
import time
from collections.abc import Iterator

from cluster import upstream
from disks import fill
from example import ADDRESSES, DATA_DIR, MEMBERS, PROGRAM, Example, block, host, reset_connections
from harness import DEADLINE_S, expect, expect_in, until
from manual import restore_steps

KILL = "kill -9 $(cat /var/lib/unit.pid); flock /var/lib/unit.lock true"
SHORT_OF_MEMORY = "memory limit exceeded"
OUTAGE_S = 25  # how long the memory is short, or all members are down: longer than any lease lasts


def in_place(cluster, heading, step, own_step):
    """Moves each member. A host shares /usr/local with this machine, so one step is replaced."""
    recipe = "".join(block("doc/migration.md", heading, number) for number in range(2))
    expect_in(step, recipe)
    for member in MEMBERS:
        cluster.await_health()
        cluster.on(member, ". ./env\n" + recipe.replace(step, own_step))


def the_move_from_upstream(cluster, _leader):
    in_place(cluster, "In place", "make install",
             f"ln -sf {cluster.programs}/etcd-server {PROGRAM}")
    expect(["converted" in cluster.log(member) for member in MEMBERS], [True] * 3)
    yield


def a_killed_leader(cluster, leader):
    with cluster.without(leader):
        cluster.on(leader, KILL)
        yield


def a_cut_off_leader(cluster, leader):
    """A firewall drops what the leader and its peers send to each other. Clients reach it."""
    iptables = f"ip netns exec {ADDRESSES[leader]} iptables"
    with cluster.without(leader):
        peers = ",".join(ADDRESSES[member] for member in cluster.healthy)
        cluster.site.run(f"{iptables} -A INPUT -s {peers} -j DROP\n"
                         f"{iptables} -A OUTPUT -d {peers} -j DROP")
        cluster.leader()
        yield
        cluster.site.run(f"{iptables} --flush")


def a_full_disk(cluster, leader):
    """Another program takes all space, and also what the member releases. Other servers than the
    current one may exit."""
    def has_run_out():
        fill(cluster.volumes[leader])
        cluster.paste("for _ in {1..8}; do etcd-ctl put /large <large || true; done")
        return "the reserve is spent" in cluster.log(leader) or not cluster.is_running(leader)

    cluster.paste("head -c 1000000 /dev/zero | tr '\\0' x >large")
    with cluster.without(leader):
        until(has_run_out, "the member has no space left", 3 * DEADLINE_S)
        yield
        os.unlink(f"{cluster.volumes[leader]}/filler")


def a_hung_disk(cluster, leader):
    """The volume thaws when the pipe closes, so also if this process is killed."""
    script = 'fsfreeze --freeze "$0"; echo frozen; cat; fsfreeze --unfreeze "$0"'
    with cluster.without(leader), subprocess.Popen(
            ["sh", "-ec", script, cluster.volumes[leader]], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, start_new_session=True) as freezer:
        expect(freezer.stdout.readline(), b"frozen\n")
        cluster.leader()
        yield


def a_repaired_store(cluster, leader):
    """A byte of a value changes in the file of the running member."""
    value = os.urandom(16).hex()
    cluster.paste(f"etcd-ctl put /damaged {value}")

    def is_noticed():
        with open(f"{cluster.volumes[leader]}/default/member/snap/db", "r+b") as store:
            content, place = store.read(), 0
            while (place := content.find(value.encode(), place + 1)) > 0:
                os.pwrite(store.fileno(), b"x", place)
        cluster.paste(f"ETCDCTL_ENDPOINTS=https://{host(leader)}:2379 "
                      "etcd-ctl get /damaged --command-timeout 3s || true")
        return "the store is damaged" in cluster.log(leader)

    until(is_noticed, "the member notices the damage", pause_s=0.5)
    until(lambda: "repaired the store" in cluster.log(leader), "the repair", pause_s=0.5)
    yield


def a_wiped_member(cluster, leader):
    """It rejoins by itself."""
    def voters():
        members = json.loads(cluster.paste("etcd-ctl member list -w json"))["members"]
        return {member["ID"] for member in members if not member.get("isLearner")}

    before = voters()
    with cluster.without(leader):
        cluster.on(leader, f"{KILL}; rm -r {DATA_DIR}; systemctl start --no-block etcd")
        until(lambda: voters() - before, "a new voter", pause_s=0.5)
    yield


def rotated_certificates(cluster, _leader):
    """Afterwards all connections are reset, so that clients and peers meet the new files."""
    recipe = "".join(block("doc/security.md", "Issuing a member's certificates", number)
                     for number in range(2))
    for member in MEMBERS:
        cluster.paste(recipe.replace(f"name=a address={ADDRESSES['a']}",
                                     f"name={member} address={host(member)}"))
        cluster.on(member, block("doc/security.md", "Rotating certificates"))
        served = (f"openssl s_client -connect ${member}:2379 -cert root.crt -key root.key |"
                  f" openssl x509 | cmp - {member}/server.crt && echo new || true")
        until(lambda served=served: cluster.paste(served) == "new\n", "the new certificate")
    for member, address in ADDRESSES.items():
        reset_connections(member)
        cluster.site.run(f"ip netns exec {address} ss --kill --tcp dport 2380")
    yield


def for_each_application(cluster: Example, commands: str) -> None:
    """Runs the commands with each user of the applications in $user."""
    cluster.paste("for user in $(etcd-ctl user list | grep -E '^(app|jetcd|pg[0-9]+)$'); do\n"
                  f"{commands}\ndone")


def changed_roles(cluster: Example, _leader: str) -> Iterator[None]:
    """The users move to another role with the same permissions, and back."""
    cluster.paste("etcd-ctl role add interim\n" + "".join(
        f"etcd-ctl role grant-permission interim readwrite {prefix} --prefix\n"
        for prefix in ("/app/", "/service/")))
    for_each_application(cluster, "etcd-ctl user grant-role $user interim\n"
                                  "etcd-ctl user revoke-role $user app")
    for_each_application(cluster, "etcd-ctl user grant-role $user app")
    cluster.paste("etcd-ctl role delete interim")
    yield


def rotated_passwords(cluster: Example, _leader: str) -> Iterator[None]:
    """Each password is set again, which ends tokens and watches as a new one would. That stands for
    an application that gets its new password at the same moment."""
    for_each_application(cluster, "etcd-ctl user passwd $user --interactive=false <<<$user")
    yield


def steps_for_a_full_quota():
    """Returns the compaction, the defragmentation and the end of the alarm."""
    return "".join(block("doc/troubleshooting.md", "The quota is full", n) for n in (1, 2, 3))


def a_defragmentation(cluster, _leader):
    """The recipe first compacts at the current revision."""
    done = cluster.paste(steps_for_a_full_quota())
    expect(done.count("Finished defragmenting"), 3, done)
    yield


def fill_memory(cluster, member):
    """Puts ever shorter keys, which the index keeps in memory, until the member refuses any."""
    tls = ssl.create_default_context(cafile=f"{cluster.files}/ca.crt")
    tls.load_cert_chain(f"{cluster.files}/nameless.crt", f"{cluster.files}/nameless.key")
    headers, noise = {}, random.Random(1)
    with contextlib.closing(http.client.HTTPSConnection(host(member), 2379, context=tls)) as link:
        def post(path, **request):
            link.request("POST", f"/v3/{path}", json.dumps(request), headers)
            return json.load(link.getresponse())

        headers["Authorization"] = post("auth/authenticate", name="app", password="app")["token"]
        for size in (200_000, 15_000, 1000):
            response = {"header": None}
            while "header" in response:
                key = b"/service/hog/" + noise.randbytes(8).hex().encode() + bytes(size)
                response = post("kv/put", key=base64.b64encode(key).decode())
            expect_in(SHORT_OF_MEMORY, response["message"])


def the_memory_limit(cluster, _leader):
    """A client keeps every member at the limit. The operator deletes its keys in pieces."""
    fill_memory(cluster, MEMBERS[0])
    end = time.monotonic() + OUTAGE_S
    while time.monotonic() < end:
        for member in MEMBERS:
            fill_memory(cluster, member)
        time.sleep(1)
    recipe = steps_for_a_full_quota()
    cluster.paste("for piece in {0..9} {a..f}; do etcd-ctl del /service/hog/$piece --prefix; done\n"
                  f"{recipe}etcd-ctl put /after v\n{recipe}")
    yield


def a_full_stop(cluster, _leader):
    for member in MEMBERS:
        cluster.on(member, KILL)
    time.sleep(OUTAGE_S)
    for member in MEMBERS:
        cluster.on(member, "systemctl start --no-block etcd")
    cluster.await_health()
    yield


def a_restore(cluster, leader):
    cluster.paste(block("doc/backup.md", "Taking a backup"))
    steps = restore_steps()
    if cluster.on(leader, f"readlink {PROGRAM}").endswith("/etcd\n"):  # upstream's
        steps = steps.replace("--all", "--all --to-storage bbolt")
    cluster.paste(f"etcd-ctl put /later v\n{steps}")
    expect(cluster.paste("etcd-ctl get /later"), "")
    yield


def the_way_back(cluster, _leader):
    in_place(cluster, "Back in place", 'install "$UPSTREAM_ETCD" /usr/local/bin/etcd',
             f"ln -sf {upstream()} {PROGRAM}")
    yield


def name_of(event):
    """Returns the name of its row in the manual's table."""
    return event.__name__.replace("cut_off", "cut-off").replace("_", " ")


EVENTS = (the_move_from_upstream, a_killed_leader, a_cut_off_leader, a_full_disk, a_hung_disk,
          a_repaired_store, a_wiped_member, rotated_certificates, changed_roles, rotated_passwords,
          a_defragmentation, the_memory_limit, a_full_stop, a_restore, the_way_back)
ONLY_CONVERGENCE = (a_full_stop, a_restore)


def stopped_by(event, leader):
    """Returns the members that the event itself stops."""
    if event in (the_move_from_upstream, a_full_stop, a_restore, the_way_back):
        return MEMBERS
    return (leader,) if event in (a_killed_leader, a_wiped_member) else ()
