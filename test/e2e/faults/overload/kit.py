"""What the cases share: sizes, metrics, and a client that sends many requests at once."""
import os
import random

from background import Background
from harness import until

KIB, MIB = 1 << 10, 1 << 20
STAGE = "etcd_server_quota_reserve_stage"
SIZE, IN_USE = "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"
QUOTA_COMPACTIONS = "etcd_server_quota_compactions_total"
EXHAUSTED = "etcd_server_quota_compaction_exhausted"
QUICK = ("--auto-defrag-delay=1s", "--backend-batch-interval=5ms")
NO_SPACE = "etcdserver: mvcc: database space exceeded"


def noise(count):
    return random.Random(count).randbytes(count)


def flood(member, path, request, *flags):
    """Starts h2load, which repeats one unary request as `flags` say."""
    body = os.path.join(member.folder, "request")
    with open(body, "wb") as file:
        file.write(b"\0" + len(request).to_bytes(4, "big") + request)
    return Background(member.folder, ["h2load", *flags, "-d", body, "-H", "te: trailers", "-H",
                                      "content-type: application/grpc",
                                      f"http://{member.endpoint}{path}"])


def await_stage(member, stage):
    until(lambda: member.metric(STAGE) == stage, f"stage {stage} of the reserve", pause_s=0.05)
