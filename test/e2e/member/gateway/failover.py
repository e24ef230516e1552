"""Locks in a cluster, while members fail."""

import itertools
import os
import signal

from cluster import Cluster, upstream
from commands import Ctl
from harness import expect, until
from locks import NAME, contend, key_of
from web import Stream, b64, call, keys, post, receive, text

# Not atomic: without mutual exclusion an increment is lost, or the tokens are out of order.
INCREMENT = 'n=$(cat "$0"); echo "$ETCD_LOCK_REV" >>"$0.tokens"; echo $((n + 1)) >"$0"'


def read(path):
    with open(path) as file:
        return file.read()


def a_counter_under_lock_is_exact_while_leaders_are_killed(folder, workers, kills):
    cluster = Cluster(folder).start()
    counter = os.path.join(folder, "counter")
    with open(counter, "w") as file:
        file.write("0")
    options = ("--command-timeout=3s", "--ttl=600")

    def start():
        return Ctl(cluster.endpoints, "lock", "l", *options, "--", "sh", "-c", INCREMENT, counter)

    running, ended = [start() for _ in range(workers)], []

    def run_until(count):
        for ctl in [ctl for ctl in running if ctl.child.poll() is not None]:
            running.remove(ctl)
            ended.append(ctl.end())
            expect(ended[-1], (0, ""))
            ctl.kill()
            running.append(start())
        return len(ended) >= count

    for _ in range(kills):
        goal = len(ended) + workers
        until(lambda goal=goal: run_until(goal), "increments before the kill")
        leader = cluster.leader()
        leader.kill()
        until(lambda goal=goal: run_until(goal + 2 * workers), "increments after the kill")
        leader.start()
    ended += [ctl.end() for ctl in running]
    expect(set(ended), {(0, "")})
    expect(int(read(counter)), len(ended))
    tokens = list(map(int, read(counter + ".tokens").split()))
    expect([(a, b) for a, b in itertools.pairwise(tokens) if a >= b], [], "tokens out of order")
    expect(cluster.leader().insist("get", "--prefix", "l/"), "")
    print(f"# {len(ended)} increments, {kills} leaders killed")


def waiters_on_followers_survive_the_leader(folder):
    cluster = Cluster(folder).start()
    first, second = cluster.followers()
    observer = Stream(second, "election/observe", {"name": NAME})
    (owner, _), (waiter, conn) = contend(first), contend(second)
    expect(text(observer.result()["kv"]["key"]), key_of(owner))
    cluster.leader().kill()
    unlock = {"key": b64(key_of(owner))}
    until(lambda: post(first, "lock/unlock", unlock, {"Grpc-Timeout": "3S"})[0] == 200, "unlock")
    expect(text(receive(conn)[1]["key"]), key_of(waiter))
    expect(text(observer.result()["kv"]["key"]), key_of(waiter))
    first.kill()
    has_leader = {"Grpc-Metadata-Hasleader": "true", "Grpc-Timeout": "1S"}
    refused = (503, {"code": 14, "message": "etcdserver: no leader"})
    until(lambda: post(second, "kv/range", unlock, has_leader) == refused, "the refusal")


def our_locks_and_upstreams_exclude_each_other(folder):
    program = upstream()
    cluster = Cluster(folder, programs=[None, program, None]).start()
    ours, theirs = cluster[0], cluster[1]
    etcdctl = Ctl(ours.endpoint, "lock", "l", program=upstream("ETCDCTL_PEER"))
    expect([etcdctl.line()], keys(ours, "l"))
    queue = [contend(member) for member in (ours, theirs, ours)]
    last = Ctl(theirs.endpoint, "lock", "l", "--", "sh", "-c", "echo $ETCD_LOCK_REV")
    until(lambda: len(keys(ours, "l")) == 5, "all contenders")
    released = int(call(ours, "kv/range", {"key": NAME})["header"]["revision"]) + 1
    expect(etcdctl.end(signal.SIGINT)[0], 0)
    for _, conn in queue:
        lock = receive(conn)[1]
        expect(int(lock["header"]["revision"]), released, "granted at the release")
        released = int(call(ours, "lock/unlock", {"key": lock["key"]})["header"]["revision"])
    expect((last.line(), last.end()), (str(released), (0, "")))


def add(tap):
    counter = a_counter_under_lock_is_exact_while_leaders_are_killed
    survival = waiters_on_followers_survive_the_leader
    tap.long_case("waiters on followers survive the leader", survival)
    tap.long_case("20 processes count under a lock while leaders are killed", counter, 20, 10)
    mixed = our_locks_and_upstreams_exclude_each_other
    tap.long_case("our locks and upstream's exclude each other", mixed)
