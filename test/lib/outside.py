"""Client programs of others that print TAP themselves, run against a member: built here, and looked up case by case."""
import functools
import os
import re
import subprocess
import threading

from harness import Member, expect_in, fresh_seed, go_build

HERE = os.path.dirname(os.path.abspath(__file__))
BUILD = os.path.join(os.environ.get("BUILD", os.path.join(HERE, "../../build/gcc")), "test/lib")
os.makedirs(BUILD, exist_ok=True)


class Outside:
    """A client program that prints TAP itself: run once against one member, its lines looked up case by case."""

    def __init__(self, prepare, arguments, *flags, **environment):
        self.prepare, self.arguments, self.flags, self.output = prepare, arguments, flags, None
        self.environment = {**os.environ, **environment}
        self.restarts = 0

    def case(self, folder, name):
        if self.output is None:
            self.output = self.run(folder)
        if isinstance(self.output, Exception):
            raise self.output
        found = re.search(rf"((?:^# .*\n)*)^(not )?ok \d+ - {re.escape(name)}$", self.output, re.M)
        if found is None or found.group(2):
            raise AssertionError(f"{found.group(1) if found else 'the case did not run'}\n{self.output[-4000:]}")

    def run(self, folder):
        try:
            command = self.prepare()
            m = Member(folder, *self.flags).start()
            done = subprocess.run([*command, *self.arguments(m)], capture_output=True, text=True, errors="replace", timeout=4000,
                                  env=self.environment)
            return done.stdout + "".join("# " + line + "\n" for line in done.stderr.splitlines()[-20:])
        except Exception as error:  # told by every case of this client
            return error


class Restarted(Outside):
    """The same, where each line "now" restarts the member, by a signal and by SIGKILL in turn."""

    def run(self, folder):
        try:
            command = self.prepare()
            m = Member(folder, *self.flags).start()
            with subprocess.Popen([*command, *self.arguments(m)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                  stderr=subprocess.DEVNULL, text=True, errors="replace", env=self.environment) as child:
                timer = threading.Timer(4000, child.kill)
                timer.start()
                output = "".join(self.lines(m, child))
                timer.cancel()
            return output + f"# {self.restarts} restarts\n"
        except Exception as error:  # told by every case of this client
            return error

    def lines(self, m, child):
        for line in child.stdout:
            if line != "now\n":
                yield line
                continue
            self.restarts += 1
            if self.restarts % 2 == 0:
                m.kill()
            else:
                m.stop()
            m.start()
            child.stdin.write("again\n")
            child.stdin.flush()


@functools.cache
def go_client():
    return go_build(os.path.join(HERE, "go"), os.path.join(BUILD, "go-client"))


def go_program():
    return [go_client()]


def watch_model(folder, events, mode, planted=None):
    """The long form has $EVENTS events. Small requests make small messages: histories come in fragments."""
    kind = Restarted if mode == "model-restart" else Outside
    run = kind(go_program, lambda m: [m.endpoint, mode], "--max-request-bytes=65536", SEED=fresh_seed(),
               EVENTS=os.environ.get("EVENTS", str(events)), **({"PLANT": planted} if planted else {}))
    output = run.run(folder)
    if isinstance(output, Exception):
        raise output
    print("".join(line + "\n" for line in output.splitlines() if line.startswith("# watch model")), end="", flush=True)
    expect_in("not ok 1 - go: watch model" if planted else "\nok 1 - go: watch model", output)
    if planted:
        expect_in("expected", output)
