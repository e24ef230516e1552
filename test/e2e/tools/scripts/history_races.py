"""history, with a compaction or a lost connection before each of its requests."""
import contextlib
import itertools
import json
import socket

from harness import expect
from hazards_read import ctl, started
from relay import Relay


def disturbed(member, prefix, step, disturb):
    """Returns the revisions that history prints, or None if it has no request `step`."""
    requests, fired = itertools.count(), []

    def on_request(data):
        if prefix.encode() in data and next(requests) == step:
            fired.append(step)
            disturb(relay)
        return data

    relay = Relay(member, on_request)
    done = ctl(relay.endpoint, "history", prefix, "--prefix", "-w", "jsonl")
    expect(done.returncode, 0, done.stderr)
    return [json.loads(line)["revision"] for line in done.stdout.splitlines()] if fired else None


def put(member, key):
    return json.loads(member.ctl("put", key, "v", "-w", "json"))["header"]["revision"]


def a_compaction_overtakes_it(folder):
    member = started(folder, "member")
    for step in itertools.count():
        prefix = f"/step{step}/"
        member.ctl("compaction", str(put(member, prefix + "key")))
        _, second, third = (put(member, prefix + "key") for _ in range(3))
        seen = disturbed(member, prefix, step,
                         lambda _, at=second: member.ctl("compaction", str(at)))
        if seen is None:
            break
        expect(seen, [second, third], f"request {step}")
    expect(step > 2, True, "requests were disturbed")


def its_connection_is_lost(folder):
    def disconnect(relay):
        for client in relay.clients:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    member = started(folder, "member")
    revisions = [put(member, "/lost/key") for _ in range(3)]
    member.ctl("compaction", str(revisions[0]))
    for step in itertools.count():
        if (seen := disturbed(member, "/lost/", step, disconnect)) is None:
            break
        expect(seen, revisions, f"request {step}")
    expect(step > 2, True, "requests were disturbed")


def add(tap):
    for case in (a_compaction_overtakes_it, its_connection_is_lost):
        tap.case(f"history: {case.__name__.replace('_', ' ')}", case)
