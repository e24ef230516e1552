"""Upstream's programs, and a running member of upstream that is driven through its JSON gateway."""
import base64
import json
import os
import signal
import subprocess
import urllib.request

from harness import DEADLINE_S, Member, until

UPSTREAM = os.path.abspath(os.environ.get("UPSTREAM", ""))
PROGRAMS = {"v37": UPSTREAM, "v36": f"{UPSTREAM}/3.6"}
STORAGE_VERSIONS = {"v37": "3.7.0", "v36": "3.6.0"}
# The store is then committed only for a snapshot or a stop, so a kill leaves it behind the WAL.
LAGGING = "--backend-batch-interval=1h"


def tool(version, name, *arguments, check=True, cwd=None):
    done = subprocess.run([f"{PROGRAMS[version]}/{name}", *arguments], capture_output=True,
                          text=True, cwd=cwd, check=False)
    if check and done.returncode != 0:
        raise AssertionError(f"{version}'s {name} {' '.join(arguments)}: {done.stderr}")
    return done


def encoded(**fields):
    return {name: base64.b64encode(value.encode("latin-1")).decode()
            for name, value in fields.items()}


class Server(Member):
    """`live` collects what the member has responded, for expected.json."""

    def __init__(self, folder, version, *flags, name="m1"):
        os.makedirs(folder)
        super().__init__(folder, "--bcrypt-cost=4", *flags, name=name)
        self.live = {}
        self.become(version)

    def become(self, version):
        self.version, self.program = version, f"{PROGRAMS[version]}/etcd"

    @property
    def peer_url(self):
        return f"http://127.0.0.1:{self.peer_port}"

    def start(self):
        return self.spawn().await_start()

    def await_start(self):
        """Waits for the cluster's version too, so that its entry precedes those of requests."""
        until(lambda: "serving client traffic" in self.log(), f"a start, in {self.log_path}")
        return self.await_storage_version(STORAGE_VERSIONS[self.version])

    def await_storage_version(self, version):
        def stored():
            if LAGGING in self.flags:
                self.call("maintenance/hash")  # commits the store
            return self.call("maintenance/status").get("storageVersion") == version

        until(stored, f"storage version {version}", pause_s=0.1)
        return self

    def crash(self):
        self.stop(signal.SIGKILL)

    def call(self, path, token=None, **fields):
        request = urllib.request.Request(f"http://{self.endpoint}/v3/{path}",
                                         json.dumps(fields).encode(),
                                         {"Authorization": token} if token else {})
        with urllib.request.urlopen(request, timeout=DEADLINE_S) as response:
            return json.load(response)

    def put(self, key, value, lease=0):
        return int(self.call("kv/put", **encoded(key=key, value=value),
                             lease=lease)["header"]["revision"])

    def puts(self, count, prefix="k", value="v"):
        for i in range(count):
            self.put(f"{prefix}{i:03}", f"{value}{i}")

    def delete(self, key, end=""):
        self.call("kv/deleterange", **encoded(key=key, range_end=end))

    def compact(self, revision):
        self.call("kv/compaction", revision=revision, physical=True)

    def etcdctl(self, *arguments):
        return tool(self.version, "etcdctl", f"--endpoints={self.endpoint}",
                    f"--command-timeout={DEADLINE_S}s", f"--dial-timeout={DEADLINE_S}s",
                    *arguments).stdout
