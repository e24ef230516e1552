"""An etcd-ctl that runs beside a case."""
import os
import signal
import subprocess

import harness
from harness import BIN, expect_in, until


class Background:
    """A program in a process group of its own, with its output in a file."""

    def __init__(self, folder, command, env=None):
        self.path = os.path.join(folder, f"output-{len(harness.RUNNING)}")
        with open(self.path, "w") as output:
            self.child = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
                cwd=folder, env={**os.environ, **(env or {})}, start_new_session=True)
        harness.RUNNING.append(self)

    def output(self):
        with open(self.path) as output:
            return output.read()

    def wait_for(self, text):
        until(lambda: text in self.output() or self.child.poll() is not None, repr(text))
        expect_in(text, self.output())
        return self.output()

    def kill(self):
        if self.child.poll() is None:
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        harness.RUNNING.remove(self)


def watch_key(member, key, resumes=True):
    """Watches the key's whole history at one member. Naming it twice makes etcd-ctl resume the
    watch after an election."""
    endpoints = ",".join([member.endpoint] * (2 if resumes else 1))
    return Background(member.folder, [os.path.join(BIN, "etcd-ctl"), "--endpoints", endpoints,
                                      "watch", key, "--rev=1"])
