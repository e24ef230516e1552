"""The work of each row of `quiet`. Each member has ext4 on a loop device of its own."""
import base64
import collections
import contextlib
import http.client
import json
import multiprocessing
import os
import subprocess
import time
from pathlib import Path

import emulated
from harness import RUNNING, until
from kube_apiserver import LEASES
from lib import kube, kube_objects
from lib.cluster_rows import Group
from lib.kube_api import ApiServer
from lib.server import ENV, PROGRAMS, START_S, Fault, Job, tool

SCALE = float(ENV("BENCH_SCALE", "1"))
PODS = max(int(3000 * SCALE), 30)
SECONDS = {"renewals": 120, "mix": 60, "control-plane": 600, "idle": 3600}
WARM_S = 40  # A member saves its schedules for 30 s after its start.
BARE_BYTES = {"renewals": 500, "mix": 2900}  # of an average write
IDLE_FLAGS = ["--scrub-interval=10m", "--auto-compaction-retention=24h"]
NODE_LEASES = b"/registry/leases/kube-node-lease/"
DAY_S = 86400
STARTING = multiprocessing.get_context("fork").Lock()  # a start is the only costly part of a row


class Row(collections.namedtuple("Row", "work size block_bytes rate")):
    @staticmethod
    def parse(name):
        work, size, block_bytes, *rate = name.split()
        return Row(work, int(size), int(block_bytes), float(rate[0][:-2]) if rate else 0)

    def __str__(self):
        return f"{self.work} {self.size} {self.block_bytes}" + f" {self.rate:g}/s" * bool(self.rate)

    @property
    def seconds(self):
        return max(SECONDS[self.work] * SCALE, 1)


def new_volume(stack, path, block_bytes):
    image = emulated.formatted()
    stack.callback(image.file.close)
    device = stack.enter_context(emulated.loop_device(image.fd, block_bytes=block_bytes))
    return stack.enter_context(emulated.mount_point(device, path, image.kind, ""))


class Members(Group):
    """Their log output is on another device."""

    def __init__(self, stack, row, side):
        self.stack, self.block_bytes, self.volumes = stack, row.block_bytes, []
        flags = ENV("BENCH_FLAGS", "").split() if side == "ours" else []
        flags += IDLE_FLAGS * (row.work == "idle")
        super().__init__(side, PROGRAMS[side], stack.enter_context(kube.scratch()), row.size,
                         flags=flags)

    def new_member(self):
        member = super().new_member()
        self.volumes.append(new_volume(self.stack, f"{member.folder}/volume", self.block_bytes))
        member.data = f"{self.volumes[-1]}/data"
        return member

    def writes(self, **options):
        """Runs Kubernetes' mix or, without options, creates the pods and the node leases."""
        options |= {"objects": f"{self.folder}/objects", "state": f"{self.folder}/state",
                    "pods": PODS, "ports": ",".join(str(m.port) for m in self.members)}
        words = (word for name, value in options.items()
                 for word in ("--" + name.replace("_", "-"), str(value)))
        result = Job([tool("kube_write"), *words]).result()
        if result["failed"] or result["overloaded"]:
            raise Fault(f"{self.side} did not take every write: {result}")
        return result["requests"]


def written(volumes):
    """Returns the mean of the devices' write requests, which include flushes, and of their kB."""
    requests = sectors = 0
    for path in volumes:
        device = os.stat(path).st_dev
        stat = kube.text_of(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").split()
        requests, sectors = requests + int(stat[4]), sectors + int(stat[6])
    return requests / len(volumes), sectors * kube.SECTOR_BYTES / 1e3 / len(volumes)


def cost(volumes, seconds, work):
    """Warms up, and returns the requests, the kB and the result of `work(seconds)`."""
    work(max(WARM_S * min(SCALE, 1), 1))
    subprocess.run(["sync", "--file-system", *volumes], check=True)
    before = written(volumes)
    result = work(seconds)
    return *(now - then for now, then in zip(written(volumes), before)), result


def per_write(requests, kb, writes):
    return {"requests_per_write": requests / writes, "kb_per_write": kb / writes}


def at_rate(rate, write):
    def work(seconds):
        began, count = time.monotonic(), max(int(rate * seconds), 1)
        for number in range(count):
            write(number)
            time.sleep(max(began + (number + 1) / rate - time.monotonic(), 0))
        return count
    return work


def bare_appends(stack, row):
    """Appends to a preallocated file, with a sync after each."""
    volume = new_volume(stack, f"{stack.enter_context(kube.scratch())}/volume", row.block_bytes)
    file = stack.enter_context(open(f"{volume}/log", "wb", buffering=0))
    os.posix_fallocate(file.fileno(), 0, 64000000)

    def append(_):
        file.write(b"r" * BARE_BYTES[row.work])
        os.fdatasync(file)
    return per_write(*cost([volume], row.seconds, at_rate(row.rate, append)))


def renewals(stack, row, side):
    with STARTING:
        group = Members(stack, row, side)
        group.writes()
    connection = http.client.HTTPConnection("127.0.0.1", group.members[0].port)

    def call(method, **body):
        connection.request("POST", f"/v3/kv/{method}", json.dumps(body))
        response = connection.getresponse()
        if response.status != 200:
            raise Fault(f"{side}: {method}: {response.read()}")
        return json.load(response)

    def renew(number):
        call("put", **{field: leases[number % len(leases)][field] for field in ("key", "value")})
    leases = call("range", key=base64.b64encode(NODE_LEASES).decode(),
                  range_end=base64.b64encode(NODE_LEASES + b"\xff").decode())["kvs"]
    return per_write(*cost(group.volumes, row.seconds, at_rate(row.rate, renew)))


def mix(stack, row, side):
    with STARTING:
        group = Members(stack, row, side)
        group.writes()
    return per_write(*cost(group.volumes, row.seconds, lambda seconds: group.writes(
        rate=int(row.rate), count=int(row.rate * seconds), compact_ms=10**9)))


class Component:
    """A client of the API server that elects a leader, and ends with the members."""

    def __init__(self, name, api, folder):
        self.name, self.api, self.log = name, api, Path(folder, f"{name}.log")
        config = Path(folder, f"{name}.conf")
        config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "bench",
            "clusters": [{"name": "bench", "cluster": {"server": f"https://127.0.0.1:{api.port}",
                                                       "insecure-skip-tls-verify": True}}],
            "users": [{"name": "bench", "user": {"token": api.token}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}]}))
        with open(self.log, "w") as out:
            self.child = subprocess.Popen([os.path.join(ENV("KUBERNETES"), name), "--secure-port=0",
                                           f"--kubeconfig={config}"], stdout=out, stderr=out)
        RUNNING.append(self)
        until(self.leads, f"a {name} that leads", START_S, pause_s=0.5)

    def leads(self):
        if self.child.poll() is not None:
            raise Fault(f"{self.name} has ended:\n{self.log.read_text()[-2000:]}")
        leases = self.api.send("GET", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases")
        return self.name in [lease["metadata"]["name"] for lease in json.loads(leases)["items"]]

    def kill(self):
        self.child.kill()
        self.child.wait()
        RUNNING.remove(self)


def control_plane(stack, row, side):
    """A node for each member renews its lease every 10 s, as a kubelet does."""
    with STARTING:
        group = Members(stack, row, side)
        api = ApiServer(group.members, group.folder)
        components = [Component(name, api, group.folder)
                      for name in ("kube-controller-manager", "kube-scheduler")]
        for number in range(row.size):
            lease = kube_objects.node_lease(number)
            del lease["metadata"]["ownerReferences"]  # or it is collected, for lack of a node
            api.send("POST", LEASES, lease)

    def work(seconds):
        first, began = group.members[0].revision(), time.monotonic()
        at_rate(row.size / 10, lambda number: api.renew_node_lease(number % row.size))(seconds)
        return group.members[0].revision() - first, time.monotonic() - began
    requests, kb, (writes, seconds) = cost(group.volumes, row.seconds, work)
    if not all(component.leads() for component in components):
        raise Fault(f"{side}: a component has lost its lease")
    return per_write(requests, kb, writes) | {"writes_per_s": writes / seconds,
                                              "gb_per_day": kb / 1e6 * DAY_S / seconds}


def idle(stack, row, side):
    with STARTING:
        group = Members(stack, row, side)
        group.writes()
    requests, kb, _ = cost(group.volumes, row.seconds, time.sleep)
    group.settle()
    return {"requests": requests, "kb": kb}


def empty(stack, row, side):
    """A member may allocate more once it is idle."""
    with STARTING:
        group = Members(stack, row, side)
    time.sleep(max(5 * SCALE, 1))
    files = Path(group.members[0].data).rglob("*")
    return {"mb": sum(file.stat().st_blocks for file in files) * kube.SECTOR_BYTES / 1e6}


WORK = {work.__name__.replace("_", "-"): work
        for work in (renewals, mix, control_plane, idle, empty)}


def measure(row, side):
    with contextlib.ExitStack() as stack:
        return bare_appends(stack, row) if side == "bare" else WORK[row.work](stack, row, side)
