"""An application on grpcio, whose certificate names its user. followers.py describes its output.

Usage: on_grpcio.py NAME, which has the addresses of all members."""
import itertools
import os
import sys
import threading
import time
from pathlib import Path

import grpc

from raw import all_of, message, one

TTL_S, TIMEOUT_S = 15, 3
RANGE = (1, "/app/"), (2, "/app0")
NEEDS_A_LEADER = [("hasleader", "true")]
ROUNDS = itertools.count(1)


def say(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def call(channel, method, *fields):
    return channel.unary_unary(f"/etcdserverpb.{method}")(message(*fields), timeout=TIMEOUT_S)


def stream(channel, method, request, **options):
    return channel.stream_stream(f"/etcdserverpb.{method}")(
        iter([request]), metadata=NEEDS_A_LEADER, **options)


def write(channel):
    number = next(ROUNDS)
    key = f"/app/grpcio/{number}"
    call(channel, "KV/Put", (1, key), (2, "v"))
    say("wrote", key)
    if number % 2 == 0:
        call(channel, "KV/DeleteRange", (1, key))


def events(channel, revision):
    """Yields (kind, revision, key), and resumes after each error until the member cancels."""
    while True:
        responses = stream(channel, "Watch/Watch", message((1, message(*RANGE, (3, revision + 1)))))
        try:
            for response in responses:
                if one(response, 4):
                    responses.cancel()
                    return
                for event in all_of(response, 11):
                    revision = one(one(event, 2), 3)
                    yield ("put", "delete")[one(event, 1)], revision, one(one(event, 2), 1).decode()
        except grpc.RpcError as error:
            say("error in the watch:", error.details())
        time.sleep(1)


def follow(channel):
    listed = call(channel, "KV/Range", *RANGE)
    revision = one(one(listed, 1), 3)
    say("list", revision, *(f"{one(kv, 1).decode()}={one(kv, 3)}" for kv in all_of(listed, 2)))
    for event in events(channel, revision):
        say(*event)


def hold(channel):
    lease = one(call(channel, "Lease/LeaseGrant", (1, TTL_S)), 2)
    call(channel, "KV/Put", (1, "/app/grpcio/lease"), (3, lease))
    while True:
        try:
            (renewal,) = stream(channel, "Lease/LeaseKeepAlive", message((1, lease)),
                                timeout=TIMEOUT_S)
            if one(renewal, 3) == 0:
                break
            say("renewed", lease)
        except grpc.RpcError as error:
            say("error in a renewal:", error.details())
        time.sleep(1)
    say("lost", lease)


def forever(step, channel):
    while True:
        try:
            step(channel)
        except grpc.RpcError as error:
            say("error", error.details())
        time.sleep(1)


def main(name):
    files = (Path(file).read_bytes() for file in ("ca.crt", "app.key", "app.crt"))
    channel = grpc.secure_channel(f"dns:///{name}:2379", grpc.ssl_channel_credentials(*files),
                                  [("grpc.lb_policy_name", "round_robin")])
    for step in (write, follow):
        threading.Thread(target=forever, args=(step, channel), daemon=True).start()
    forever(hold, channel)


if __name__ == "__main__":
    main(*sys.argv[1:])
