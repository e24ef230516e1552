"""Every way to rewrite a cluster's history, against every kind of watcher.

A watcher follows some writes that the rewrite then abandons. It is frozen until the new history has
writes of its own: either fewer than were abandoned, or enough to pass the old revision. It must
then report an error, or come to have the cluster's keys. MISSES has the cells in which it does not.
"""
import base64
import itertools
import json
import os
import re
import shutil
import signal
import urllib.request

from background import Background
from cluster import QUICK_ELECTIONS, Cluster, upstream
from corrections import corrects, judge
from disks import copy_tree, revision
from harness import BIN, DEADLINE_S, PATIENCE, Skip, expect, until
from installing import INSTALL, prepare, undo
from kube_apiserver import KubeApiServer, Refusal
from ports import free_port
from tool_runs import member, run, values

PREFIX = "/registry/configmaps/default/"
CACHED_LIST = "/api/v1/namespaces/default/configmaps?resourceVersion=0"
LOST_WRITES, WRITES_MAX = 20, 1000
UPSTREAMS_BUMP = ("--bump-revision=1000000000", "--mark-compacted")


def write(cluster, name):
    """Stores a ConfigMap, which is a key like any other for the other watchers."""
    value = json.dumps({"apiVersion": "v1", "kind": "ConfigMap",
                        "metadata": {"name": name, "namespace": "default"}})
    body = json.dumps({"key": base64.b64encode(f"{PREFIX}{name}".encode()).decode(),
                       "value": base64.b64encode(value.encode()).decode()}).encode()

    def attempt():
        try:
            url = f"http://{serving(cluster)[0].endpoint}/v3/kv/put"
            with urllib.request.urlopen(url, body, DEADLINE_S) as response:
                return int(json.load(response)["header"]["revision"])
        except OSError:  # an election
            return None
    return until(attempt, f"the put of {name}")


def serving(cluster):
    return [server for server in cluster.members if server.running]


def names(text):
    return set(re.findall(rf"{PREFIX}((?:saved|lost|new|last)[-\d]*)", text))


def stop(cluster):
    for server in serving(cluster):
        server.kill()


# --- the ways: each runs up to its yield before the watcher starts, and leaves the cluster stopped


def saved(cluster):
    path = f"{cluster.folder}/saved.db"
    cluster.leader().insist("snapshot", "save", path)
    return path


def restore_in_one_run(cluster, path):
    """Returns what each installation has printed."""
    out = f"{cluster.folder}/out"
    stop(cluster)
    for server in cluster.members:
        server.known_id = None  # the new token changes it
    prepare(path, out, f"--initial-cluster={cluster.initial_cluster()}")
    return [run(*INSTALL, f"{out}/{server.name}", "--data-dir", server.data).stdout
            for server in cluster.members]


def restore_on_each_machine(cluster, path, *flags):
    stop(cluster)
    for server in cluster.members:
        shutil.rmtree(server.data)
        run("etcd-utl", "snapshot", "restore", path, f"--name={server.name}",
            f"--data-dir={server.data}", f"--initial-cluster={cluster.initial_cluster()}",
            f"--initial-advertise-peer-urls={server.peer_url}", *flags)


def a_default_restore(cluster):
    path = saved(cluster)
    yield
    restore_in_one_run(cluster, path)


def a_restore_on_each_machine(cluster):
    path = saved(cluster)
    yield
    restore_on_each_machine(cluster, path)


def a_restore_with_upstreams_bump(cluster):
    path = saved(cluster)
    yield
    restore_on_each_machine(cluster, path, *UPSTREAMS_BUMP)


def upstreams_bump_after_a_default_restore(cluster):
    path = saved(cluster)
    restore_in_one_run(cluster, path)
    cluster.start()
    yield
    restore_on_each_machine(cluster, path, *UPSTREAMS_BUMP)


def an_undone_restore(cluster):
    printed = restore_in_one_run(cluster, saved(cluster))
    cluster.start()
    yield
    stop(cluster)
    for text in printed:
        undo(text)


def a_forced_start(cluster):
    survivor = cluster[0]
    survivor.insist("get", "no-key")
    survivor.stop()
    yield
    stop(cluster)
    cluster.members = [survivor]
    survivor.flags += ("--force-new-cluster",)


def directories_copied_back(cluster):
    stop(cluster)
    for server in cluster.members:
        copy_tree(server.data, f"{server.folder}/copy")
    cluster.start()
    yield
    stop(cluster)
    for server in cluster.members:
        copy_tree(f"{server.folder}/copy", server.data)


# --- the watchers


class Watcher:
    """`process` is the one that is frozen. `ending` matches the error that it may end with."""
    ending = "required revision has been compacted"

    def __init__(self, cluster):
        self.cluster, self.start_at = cluster, f"--rev={revision(serving(cluster)[0]) + 1}"
        self.process = self.client = self.start(cluster.endpoints)

    def start(self, endpoints):
        raise NotImplementedError

    def ctl(self, program, endpoints, *arguments):
        return Background(self.cluster.folder,
                          [program, f"--endpoints={endpoints}", *PATIENCE, *arguments])

    def keys(self):
        return {"saved"} | names(self.client.output())

    def error(self):
        return self.client.child.poll() is not None and self.client.output()

    def freeze(self):
        self.process.child.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.child.pid, os.WSTOPPED)

    def thaw(self):
        self.process.child.send_signal(signal.SIGCONT)


class GoClient(Watcher):
    """Upstream's etcdctl, which leaves the resumption to clientv3."""

    def start(self, endpoints):
        return self.ctl(upstream("ETCDCTL_PEER"), endpoints, "watch", "--prefix", PREFIX,
                        self.start_at)


class GoClientOfTheProxy(GoClient):
    def __init__(self, cluster):
        super().__init__(cluster)
        self.process = self.proxy

    def start(self, endpoints):
        address = f"127.0.0.1:{free_port()}"
        self.proxy = Background(self.cluster.folder, [
            f"{BIN}/etcd-server", "grpc-proxy", "start", f"--listen-addr={address}",
            f"--advertise-client-url={address}", f"--endpoints={endpoints}"])
        self.proxy.wait_for("connected to an endpoint")
        return super().start(address)


class Watch(Watcher):
    ending = f"{Watcher.ending}|but this is cluster|as after a restore"

    def start(self, endpoints):
        return self.ctl(f"{BIN}/etcd-ctl", endpoints, "watch", "--prefix", PREFIX, self.start_at)


class WatchWithAResumeFile(Watcher):
    """It is stopped and started again, instead of frozen."""
    ending = "read the keys again and remove position"

    def start(self, endpoints):
        first = () if os.path.exists(f"{self.cluster.folder}/position") else (self.start_at,)
        return self.ctl(f"{BIN}/etcd-ctl", endpoints, "watch", "--prefix", PREFIX,
                        "--resume-file=position", *first)

    def freeze(self):
        self.client.child.terminate()
        self.client.child.wait(DEADLINE_S)

    def thaw(self):
        self.client = self.start(self.cluster.endpoints)


class Mirror(Watcher):
    ending = f"{Watcher.ending}|but this is cluster|--delete-extra"

    def start(self, endpoints):
        self.dest = member(self.cluster.folder, "dest")
        return self.ctl(f"{BIN}/etcd-ctl", endpoints, "make-mirror", f"--prefix={PREFIX}",
                        self.dest.endpoint)

    def keys(self):
        return names(" ".join(values(self.dest)))


class ApiServer(Watcher):
    """A list at resource version 0 comes from its cache."""

    def start(self, endpoints):
        if not os.environ.get("KUBERNETES"):
            raise Skip("needs KUBERNETES")
        return KubeApiServer(self.cluster.members, self.cluster.folder)

    def keys(self):
        try:
            listed = self.client.send("GET", CACHED_LIST)
        except (OSError, Refusal):  # while it fills its cache again
            self.client.local.connection = None
            return set()
        return {item["metadata"]["name"] for item in json.loads(listed)["items"]}

    def error(self):
        expect(self.client.child.poll(), None, "the exit status of kube-apiserver")


# --- the table

WAYS = (a_default_restore, a_restore_on_each_machine, a_restore_with_upstreams_bump,
        upstreams_bump_after_a_default_restore, an_undone_restore, a_forced_start,
        directories_copied_back)
WATCHERS = {"Go's client": GoClient, "the proxy": GoClientOfTheProxy, "kube-apiserver": ApiServer,
            "watch": Watch, "watch --resume-file": WatchWithAResumeFile, "make-mirror": Mirror}
BEHIND, PASSED = "before the old revision", "past the old revision"

# A member sees only a start revision, which a watch of its own history could have too.
# doc/reference/known-problems.md has these cells.
MISSES = {*itertools.product([a_restore_on_each_machine], [GoClient, ApiServer], [PASSED]),
          *itertools.product([directories_copied_back], [GoClient, ApiServer], [BEHIND, PASSED])}
SHORT = {(an_undone_restore, WatchWithAResumeFile, BEHIND)}


def write_past(cluster, old, topic):
    """A revision that has fallen by millions cannot be passed, and gets only some writes."""
    reached = write(cluster, f"{topic}-0")
    count = old - reached if 0 < old - reached < WRITES_MAX else 0
    for number in range(1, count + LOST_WRITES):
        write(cluster, f"{topic}-{number}")


def outcome(cluster, watcher):
    """Returns None while the watcher has neither ended nor received the last write."""
    if error := watcher.error():
        return "error" if re.search(watcher.ending, error) else error
    keys = watcher.keys()
    if "last" not in keys:
        return None
    stored = names(serving(cluster)[0].insist("get", "--prefix", "--keys-only", PREFIX))
    return "right" if keys == stored else "miss"


def rewrite_under(folder, way, kind, time):
    """Returns the cluster, the watcher, and the last revision of the abandoned history."""
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    write(cluster, "saved")
    steps = way(cluster)
    next(steps)
    cluster.leader()
    watcher = kind(cluster)
    old = max(write(cluster, f"lost-{number}") for number in range(LOST_WRITES))
    until(lambda: len(watcher.keys()) == 1 + LOST_WRITES, "the lost writes", pause_s=0.05)
    watcher.freeze()
    next(steps, None)
    cluster.start()
    if time == PASSED:
        write_past(cluster, old, "new")
    write(cluster, "last")
    watcher.thaw()
    return cluster, watcher, old


def the_watcher_learns_of_it(folder, *cell):
    cluster, watcher, _ = rewrite_under(folder, *cell)
    seen = until(lambda: outcome(cluster, watcher), "an error, or the last write", pause_s=0.1)
    judge(seen in ("error", "right"), True, seen)


def the_watcher_misses_it(folder, *cell):
    """Fails once the cell is fixed, so that the known problem goes too."""
    cluster, watcher, old = rewrite_under(folder, *cell)
    if cell[2] == BEHIND:
        until(lambda: watcher.error() or sum(
            server.metric("etcd_debugging_mvcc_watcher_total") for server in cluster.members),
            "the watcher is back", pause_s=0.1)
        write_past(cluster, old, "new")
        write(cluster, "last")
    expect(until(lambda: outcome(cluster, watcher), "the last write", pause_s=0.1), "miss")


@corrects("After `--force-new-cluster`, a watch that resumes")
def a_watch_that_resumes_at_a_forced_member_is_canceled(folder):
    cluster = Cluster(folder, *QUICK_ELECTIONS).start()
    write(cluster, "saved")
    steps = a_forced_start(cluster)
    next(steps)
    old = max(write(cluster, f"lost-{number}") for number in range(5))
    next(steps, None)
    write_past(cluster.start(), old, "new")
    watch = Background(folder, cluster.ctl_command("watch", "--prefix", PREFIX, f"--rev={old + 1}"))
    until(lambda: watch.child.poll() is not None or PREFIX in watch.output(), "a response")
    judge(Watcher.ending in watch.output(), True, watch.output())


def add(tap):
    tap.case("rewrites: a watch that resumes at a forced member is canceled",
             a_watch_that_resumes_at_a_forced_member_is_canceled)
    for way, (name, kind), time in itertools.product(WAYS, WATCHERS.items(), (BEHIND, PASSED)):
        cell = (way, kind, time)
        (tap.case if cell in SHORT else tap.long_case)(
            f"rewrites: {name}, {way.__name__.replace('_', ' ')}, {time}",
            the_watcher_misses_it if cell in MISSES else the_watcher_learns_of_it, *cell)
