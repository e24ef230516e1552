"""Programs that run beside the members of a case, and end with it."""
import os
import subprocess

import harness
from harness import BIN, DEADLINE_S, until
from ports import free_port


class Process(harness.Member):
    """Runs any command with the log, stop() and kill() of a member."""

    def __init__(self, folder, name, command, env=None):
        super().__init__(folder, name=name, env=env)
        self.words = command

    def command(self):
        return self.words

    def start(self, ready):
        self.spawn()
        until(lambda: ready in self.log() or self.child.poll() is not None, f"{self.name} starts")
        if self.child.poll() is not None:
            raise AssertionError(f"{self.name} ended with {self.child.returncode}:\n{self.log()}")
        return self


def gateway(folder, *flags, env=None, wrap=()):
    """Starts `etcd-server gateway`; its ctl() goes through it."""
    port = free_port()
    command = [*wrap, harness.SERVER, "gateway", "start", f"--listen-addr=127.0.0.1:{port}"]
    process = Process(folder, f"gateway-{port}", [*command, *flags], env)
    process.port = port
    return process.start("ready to proxy client requests")


def run(program, *arguments):
    """Runs one of our programs to its end."""
    return subprocess.run([os.path.join(BIN, program), *arguments], capture_output=True, text=True,
                          timeout=2 * DEADLINE_S, check=False)
