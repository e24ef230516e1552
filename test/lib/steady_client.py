"""Go's etcd client under the light load of go/steady.go."""
import functools
import json
import os
import subprocess

import harness
import outside


def program():
    """Builds it, which may download modules: call it before entering a network namespace."""
    return outside.go_client()


class SteadyClient:
    """Makes `rate` calls a second. Each of the `holders` is a client with a lease and a watch.
    The `user` has their name as the password. With a number of `calls`, it stops by itself."""

    def __init__(self, members, rate=10, holders=1, deadline_s=5, user="", calls=0):
        settings = {"RATE": str(rate), "HOLDERS": str(holders), "DEADLINE_S": str(deadline_s),
                    "CALLS": str(calls), "LOGIN": user, "ETCD_CLIENT_DEBUG": "error",
                    "GOMAXPROCS": "1"}
        self.child = subprocess.Popen([program(), ",".join(m.endpoint for m in members), "steady"],
                                      stdout=subprocess.PIPE, text=True, env=os.environ | settings)
        harness.RUNNING.append(self)
        harness.expect(self.child.stdout.readline(), "ready\n")

    def stop(self):
        """Makes no further calls."""
        self.child.terminate()
        return self

    @functools.cached_property
    def report(self):
        """Waits until it has stopped, and its last call has ended."""
        return json.loads(self.child.communicate()[0])

    def errors(self, since=0):
        """Returns the errors of the calls that were sent after that Unix time."""
        return [c["Error"] for c in self.report["Calls"] if c["Error"] and c["Sent"] >= since]

    def kill(self):
        self.child.kill()
        self.child.wait()
        harness.RUNNING.remove(self)


def applied_twice(member):
    """Returns how many puts of all such clients were applied more than once."""
    found = json.loads(member.insist("get", "steady/", "--prefix", "--keys-only", "-w", "json"))
    return sum(kv["version"] > 1 for kv in found["kvs"])
