"""Four threads share one channel of grpcio, put keys of their own, and read the key `fresh`.

Usage: use_grpcio.py ENDPOINTS POLICY [CA CERTIFICATE KEY]. Prints a line for each call: `ok`,
`stale`, or an error."""
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

from raw import KV, message

ROUNDS, PAUSE_S = 50, 0.03


def work(channel, worker):
    put, get = (channel.unary_unary(KV + method) for method in ("Put", "Range"))
    for n in range(ROUNDS):
        try:
            put(message((1, f"steady/{os.getpid()}/{worker}/{n}")), timeout=60)
            seen = get(message((1, "fresh"), (7, n % 2 == 0)), timeout=60)
            yield from ("ok", "ok" if b"fresh" in seen else "stale")
        except grpc.RpcError as error:
            yield error.details()
        time.sleep(PAUSE_S)  # a pace, so that the run spans several reconnections


def main(endpoints, policy, *files):
    target, options = f"ipv4:{endpoints}", [("grpc.lb_policy_name", policy)]
    if files:
        ca, certificate, key = (Path(file).read_bytes() for file in files)
        options.append(("grpc.ssl_target_name_override", "127.0.0.1"))
        channel = grpc.secure_channel(target, grpc.ssl_channel_credentials(ca, key, certificate),
                                      options)
    else:
        channel = grpc.insecure_channel(target, options)
    with channel, ThreadPoolExecutor(4) as pool:
        for lines in pool.map(lambda worker: list(work(channel, worker)), range(4)):
            print(*lines, sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
