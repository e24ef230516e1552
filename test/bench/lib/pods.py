"""Real pods as the values of a store."""
import lzma
import struct
from collections.abc import Sequence

from lib import kube
from lib.server import ENV, Fault, Server
from raw import Raw, all_of, one, op_put

BATCH = 20


def read_pods() -> list[bytes]:
    """Returns the pods of the file CODEC_PODS, or else those of kubernetes.pb.xz."""
    with lzma.open(ENV("CODEC_PODS") or kube.FIXTURE) as file:
        if not ENV("CODEC_PODS"):
            return [one(kv, 5) for kv in all_of(file.read(), 2) if b"/pods/" in one(kv, 1)]
        pods = []
        while lengths := file.read(8):
            key_bytes, value_bytes = struct.unpack("<II", lengths)
            pods.append(file.read(key_bytes + value_bytes)[key_bytes:])
        return pods


def put(m: Server, pods: list[bytes], numbers: Sequence[int]) -> None:
    """Each value is compressed alone, so it does not matter that they repeat."""
    with Raw(m.endpoint) as raw:
        for at in range(0, len(numbers), BATCH):
            done = raw.txn(success=[
                op_put(f"/registry/pods/namespace-{n % 100}/application-5d8f7c9b64-{n:05}",
                       pods[n % len(pods)]) for n in numbers[at:at + BATCH]])
            if done.code != 0:
                raise Fault(f"{m.side}: a put has failed: {done.text}")
