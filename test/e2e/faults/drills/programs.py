"""The programs that a story can run."""
import os
import subprocess

ETCD_PEER = os.environ.get("ETCD_PEER", "")
ETCDUTL = os.path.join(os.environ.get("UPSTREAM") or os.path.dirname(ETCD_PEER), "etcdutl")
RELEASES = os.environ.get("RELEASES", "")
VARIABLES = {"upstream": "ETCD_PEER", "etcdutl": "UPSTREAM", "release": "RELEASES"}


def lacking():
    """Returns the options of steps that need a program which is not available."""
    found = {"upstream": ETCD_PEER, "etcdutl": os.path.exists(ETCDUTL), "release": RELEASES}
    return [option for option, available in found.items() if not available]


def ours(name):
    return os.path.join(os.environ["BIN"], name)


def server(version):
    if version == "release":
        return os.path.join(RELEASES, "etcd-server")
    return ETCD_PEER if version == "upstream" else ours("etcd-server")


def run(*command):
    """Runs a tool, with its output in the story's journal. Returns whether it has succeeded."""
    return subprocess.run(command, stdout=2, stdin=subprocess.DEVNULL, check=False).returncode == 0
